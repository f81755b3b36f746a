// Identifies an import by its effect, so that two servers can tell whether they define the same one.

import type { ServiceImport, StreamImport } from "../../accounts/imports.ts";

export type ImportKind = "stream" | "service";

/** `exporter` replaces the exporting account's name, which may differ between a leaf node and its hub. */
export function importKey(
  kind: ImportKind,
  one: StreamImport | ServiceImport,
  exporter: string = one.exporter,
): string {
  return JSON.stringify([kind, exporter, one.from, one.to, one.transform?.destination ?? ""]);
}
