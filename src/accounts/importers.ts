// Records which accounts declare imports from which others, whether or not the imports are
// authorized. This determines the accounts to recompile when an exporter changes.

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

  /**
   * Returns these accounts and all that import from them, directly or indirectly. The search does
   * not enter the `skipped` importers.
   */
  *withImportersOf(names: Iterable<string>, skipped?: ReadonlySet<string>): Gradual<Set<string>> {
    const found = new Set(names);
    // The iteration also visits names that are added during the loop.
    for (const name of found) {
      for (const importer of this.#byExporter.get(name) ?? []) {
        if (!skipped?.has(importer)) {
          found.add(importer);
        }
      }
      yield;
    }
    return found;
  }
}
