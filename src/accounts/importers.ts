// Who imports from whom, by name, whether it may or not: which accounts must be looked at again when others change.

import type { Gradual } from "../base/gradual.ts";
import type { AccountOptions } from "../config/options/options.ts";

export class Importers {
  readonly #byExporter: Map<string, Set<string>> = new Map();

  add({ name, imports }: AccountOptions): void {
    for (const { account: exporter } of imports) {
      const importers = this.#byExporter.get(exporter);
      if (importers === undefined) {
        this.#byExporter.set(exporter, new Set([name]));
      } else {
        importers.add(name);
      }
    }
  }

  remove({ name, imports }: AccountOptions): void {
    for (const { account: exporter } of imports) {
      const importers = this.#byExporter.get(exporter);
      importers?.delete(name);
      if (importers?.size === 0) {
        this.#byExporter.delete(exporter);
      }
    }
  }

  /** These accounts and all that import from them, be it through others. */
  *withImportersOf(names: Iterable<string>): Gradual<Set<string>> {
    const found = new Set(names);
    // What is added meanwhile is looked at too.
    for (const name of found) {
      for (const importer of this.#byExporter.get(name) ?? []) {
        found.add(importer);
      }
      yield;
    }
    return found;
  }
}
