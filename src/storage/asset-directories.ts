// Gives every account, stream and consumer a directory of its own, even on a file system that
// ignores case or reserves names. An asset uses its usual directory name unless that name is taken
// or reserved. It then uses an alternate name, `%_<usual name>_<number>`.

import { failureOf } from "../base/server-error.ts";
import { utf8Bytes } from "../base/text.ts";
import type { Disk } from "../ports/disk.ts";

/** No usual name contains `%_`, because its percent signs start numeric escapes. */
const alternatePrefix = "%_";
/** Stands in for a name that the file system cannot store. Nothing is acknowledged under it. */
const unusablePrefix = "%-unusable-";
const maxEntryBytes = 255;
/** Windows reserves these device names, with any extension. */
const deviceName = /^(?:con|prn|aux|nul|com\d|lpt\d|conin\$|conout\$)(?:\.|$)/i;
/** Windows drops a final dot or space, and gives long names aliases such as `ORDERS~1`. */
const aliasName = /[. ]$|~\d/;
/** Windows and exFAT reject these. Only a name that is too long for escapes can contain them. */
const illegalCharacter = /[<>:"|?*\\\p{Cc}]/u;
const beyondAscii = /[^ -~]/;

/** The entries of one directory that exist or have been assigned, and that could clash. */
interface Siblings {
  readonly byUsualName: Map<string, { readonly entry: string; uses: number }>;
  readonly foldedEntries: Set<string>;
}

/** Runs before a directory's first use, and returns whether it has changed the entries. */
type Repair = (parent: string, entries: readonly string[]) => boolean;

export class AssetDirectories {
  readonly #disk: Disk;
  readonly #ignoresCase: boolean;
  readonly #repair: Repair;
  /** Null for a directory in which every asset has its usual name and none can clash. */
  readonly #byParent: Map<string, Siblings | null> = new Map();

  constructor(disk: Disk, ignoresCase: boolean, repair: Repair) {
    this.#disk = disk;
    this.#ignoresCase = ignoresCase;
    this.#repair = repair;
  }

  /** Returns the usual names of the entries of `parent`. Throws DiskError. */
  list(parent: string): readonly string[] {
    let entries = this.#disk.isDirectory(parent) ? this.#disk.list(parent) : [];
    if (!this.#byParent.has(parent)) {
      if (this.#repair(parent, entries)) {
        entries = this.#disk.list(parent);
      }
      this.#byParent.set(parent, null);
      for (const entry of entries.filter((one) => this.#mayClash(one))) {
        this.#assign(parent, usualNameOf(entry), entry);
      }
    }
    return entries.map(usualNameOf);
  }

  /**
   * Returns the path of an asset's directory, which stays the same until the asset is removed.
   * Throws DiskError if the name could clash and `parent` cannot be listed.
   */
  pathOf(parent: string, usualName: string): string {
    const failure = this.#byParent.has(parent) ? null : failureOf(() => this.list(parent));
    const known = this.#byParent.get(parent)?.byUsualName.get(usualName);
    if (known !== undefined) {
      known.uses++;
      return `${parent}/${known.entry}`;
    }
    if (!this.#mayClash(usualName)) {
      return `${parent}/${usualName}`;
    }
    if (failure !== null) {
      throw failure;
    }
    const entry = this.#freeEntry(parent, usualName);
    this.#assign(parent, usualName, entry);
    return `${parent}/${entry}`;
  }

  /**
   * Call when a removal starts, and call the result when it is durable. That frees the name and
   * those in the subdirectory `inner`, unless the asset has been used again in the meantime.
   */
  startRemoval(parent: string, usualName: string, inner: string): () => void {
    const path = this.pathOf(parent, usualName);
    const siblings = this.#byParent.get(parent);
    const known = siblings?.byUsualName.get(usualName);
    const uses = known?.uses;
    return (): void => {
      if (known === undefined || known.uses === uses) {
        this.#byParent.delete(`${path}/${inner}`);
      }
      if (known !== undefined && known.uses === uses) {
        siblings?.byUsualName.delete(usualName);
        siblings?.foldedEntries.delete(this.#folded(known.entry));
      }
    };
  }

  /** Whether `usualName` has no directory, and leads to that of `other`. Throws DiskError. */
  leadsTo(parent: string, usualName: string, other: string): boolean {
    return (
      this.#ignoresCase &&
      foldedCase(usualName) === foldedCase(other) &&
      this.#disk.list(parent).includes(other) &&
      !this.list(parent).includes(usualName)
    );
  }

  /** Whether an existing path below `root` has exactly this spelling. Throws DiskError. */
  isSpelledAs(root: string, path: string): boolean {
    let parent = root;
    for (const entry of path.slice(root.length + 1).split("/")) {
      if (this.#mayClash(entry) && !this.#disk.list(parent).includes(entry)) {
        return false;
      }
      parent += `/${entry}`;
    }
    return true;
  }

  #freeEntry(parent: string, usualName: string): string {
    const taken = this.#byParent.get(parent)?.foldedEntries;
    const isIllegal = this.#ignoresCase && illegalCharacter.test(usualName);
    const isReserved =
      this.#ignoresCase && (deviceName.test(usualName) || aliasName.test(usualName));
    for (let number = isReserved ? 1 : 0; ; number++) {
      const wanted = number === 0 ? usualName : alternateName(usualName, number);
      const isUsable = !isIllegal && fitsEntry(wanted);
      const entry = isUsable ? wanted : `${unusablePrefix}${number}`;
      if (taken?.has(this.#folded(entry)) !== true) {
        return entry;
      }
    }
  }

  #assign(parent: string, usualName: string, entry: string): void {
    const siblings: Siblings = this.#byParent.get(parent) ?? {
      byUsualName: new Map(),
      foldedEntries: new Set(),
    };
    this.#byParent.set(parent, siblings);
    siblings.byUsualName.set(usualName, { entry, uses: 0 });
    siblings.foldedEntries.add(this.#folded(entry));
  }

  /** APFS ignores Unicode normalization even if it is formatted to respect case. */
  #mayClash(entry: string): boolean {
    return this.#ignoresCase || entry.startsWith(alternatePrefix) || beyondAscii.test(entry);
  }

  #folded(entry: string): string {
    return this.#ignoresCase ? foldedCase(entry) : entry.normalize("NFD");
  }
}

/** Returns the reason why nothing may be stored in this asset directory, or null. */
export function directoryProblem(path: string): string | null {
  return path.includes(`/${unusablePrefix}`)
    ? "the file system of the store cannot hold a directory for this name: choose a shorter name"
    : null;
}

export function foldedCase(entry: string): string {
  return entry.normalize("NFD").toLowerCase().toUpperCase().normalize("NFD");
}

export function fitsEntry(entry: string): boolean {
  return utf8Bytes(entry).length <= maxEntryBytes;
}

export function alternateName(usualName: string, number: number): string {
  return `${alternatePrefix}${usualName}_${number}`;
}

export function usualNameOf(entry: string): string {
  return entry.startsWith(alternatePrefix)
    ? entry.slice(alternatePrefix.length, entry.lastIndexOf("_"))
    : entry;
}
