// Records which accounts declare imports of which subjects from which others, whether or not the
// imports are authorized. This determines the accounts to recompile when an exporter changes.

import type { Gradual } from "../base/gradual.ts";
import type { AccountOptions } from "../config/options/options.ts";

const noImports: ReadonlyMap<string, ReadonlySet<string>> = new Map();

export class Importers {
  readonly #byExporter: Map<string, Map<string, Set<string>>> = new Map();

  add({ name, imports }: AccountOptions): void {
    for (const { account: exporter, subject } of imports) {
      this.#byExporter
        .getOrInsertComputed(exporter, () => new Map())
        .getOrInsertComputed(subject, () => new Set())
        .add(name);
    }
  }

  remove({ name, imports }: AccountOptions): void {
    for (const { account: exporter, subject } of imports) {
      const bySubject = this.#byExporter.get(exporter);
      const importers = bySubject?.get(subject);
      importers?.delete(name);
      if (importers?.size === 0) {
        bySubject?.delete(subject);
      }
      if (bySubject?.size === 0) {
        this.#byExporter.delete(exporter);
      }
    }
  }

  /** Returns the importers by the subject that they import, as the exporter names it. */
  of(exporter: string): ReadonlyMap<string, ReadonlySet<string>> {
    return this.#byExporter.get(exporter) ?? noImports;
  }

  /**
   * Returns these accounts and all that import from them, directly or indirectly. The search does
   * not enter the `skipped` importers.
   */
  *withImportersOf(names: Iterable<string>, skipped?: ReadonlySet<string>): Gradual<Set<string>> {
    const found = new Set(names);
    // The iteration also visits names that are added during the loop.
    for (const name of found) {
      for (const importers of this.of(name).values()) {
        for (const importer of importers) {
          if (!skipped?.has(importer)) {
            found.add(importer);
          }
        }
      }
      yield;
    }
    return found;
  }
}
