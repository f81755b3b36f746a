// Carries the guarantees in the metadata of a stream or consumer over to a request that omits them.
// An application that declares its streams at each start does not know what an operator has added.

import { extensionKeys } from "../formats/extension-keys.ts";

type Metadata = Readonly<Record<string, string>> | null;

const { stream, consumer } = extensionKeys;

/** For each key, says which values are a guarantee. */
const guarantees: Readonly<Record<string, (value: string, wanted: Metadata) => boolean>> = {
  [stream.reads]: (value) => value !== "",
  [stream.writeCaching]: (value) => value === "false",
  [consumer.deadLetterSubject]: (value) => value !== "",
  // A request without the order key is rejected, and its error must name that key.
  [consumer.orderOnFailure]: (value, wanted) => value === "block" && !!wanted?.[consumer.orderKey],
};

/** Returns the metadata that an update stores. Any explicit value replaces a guarantee, also "". */
export function updatedMetadata(wanted: Metadata, former: Metadata): Metadata {
  const kept = Object.entries(guarantees).flatMap(([key, isGuarantee]) => {
    const value = former?.[key];
    return value !== undefined && isGuarantee(value, wanted) ? [[key, value] as const] : [];
  });
  return kept.length === 0 ? wanted : { ...Object.fromEntries(kept), ...wanted };
}

/**
 * Returns the metadata of a repeated create request, for the comparison with the stored one. The
 * empty value that has removed a guarantee equals an absent key.
 */
export function recreatedMetadata(wanted: Metadata, former: Metadata): Metadata {
  const updated = updatedMetadata(wanted, former);
  const isUnset = (key: string): boolean =>
    Object.hasOwn(guarantees, key) && !updated?.[key] && !former?.[key];
  const entries = [
    ...Object.entries(updated ?? {}).filter(([key]) => !isUnset(key)),
    ...Object.entries(former ?? {}).filter(([key]) => isUnset(key)),
  ];
  return entries.length === 0 ? null : Object.fromEntries(entries);
}
