// Carries the guarantees in the metadata of a stream or consumer over to a request that omits them.
// An application that declares its streams at each start does not know what an operator has added.

import { allSettings, isKept, keptKeys } from "../formats/metadata-settings.ts";
import { restoreGapsKey } from "../protocol/restore-extension.ts";

type Metadata = Readonly<Record<string, string>> | null;

/** Returns the metadata that an update stores. Any explicit value replaces a guarantee, also "". */
export function updatedMetadata(wanted: Metadata, former: Metadata): Metadata {
  const kept = allSettings.flatMap((setting) => {
    const { key, keptWith } = setting;
    const value = former?.[key] ?? "";
    return isKept(setting, value) && (keptWith === null || wanted?.[keptWith])
      ? [[key, value] as const]
      : [];
  });
  const updated = kept.length === 0 ? wanted : { ...Object.fromEntries(kept), ...wanted };
  return withRestoreGapsOf(former, updated);
}

/** A request neither sets nor removes the restore gaps. `former` is null for a new stream. */
export function withRestoreGapsOf(former: Metadata, wanted: Metadata): Metadata {
  const gaps = former?.[restoreGapsKey];
  if (gaps === wanted?.[restoreGapsKey]) {
    return wanted;
  }
  const { [restoreGapsKey]: _, ...others } = wanted ?? {};
  return gaps === undefined ? others : { ...others, [restoreGapsKey]: gaps };
}

/**
 * Returns the metadata of a repeated create request, for the comparison with the stored one. The
 * empty value that has removed a guarantee equals an absent key.
 */
export function recreatedMetadata(wanted: Metadata, former: Metadata): Metadata {
  const updated = updatedMetadata(wanted, former);
  const isUnset = (key: string): boolean =>
    keptKeys.includes(key) && !updated?.[key] && !former?.[key];
  const entries = [
    ...Object.entries(updated ?? {}).filter(([key]) => !isUnset(key)),
    ...Object.entries(former ?? {}).filter(([key]) => isUnset(key)),
  ];
  return entries.length === 0 ? null : Object.fromEntries(entries);
}
