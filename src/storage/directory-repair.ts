// Restores the rule that each asset has one directory with its exact name. Releases before 1.7.0
// break it on a file system that ignores case: they store `W` in the directory of `w`, and after a
// rollback they create `aux` beside its alternate directory. No file is deleted.

import { failureOf } from "../base/server-error.ts";
import { alternateName, fitsEntry, foldedCase, usualNameOf } from "./asset-directories.ts";
import { directoryName } from "./asset-names.ts";
import type { LogDeps } from "./log/log-deps.ts";
import type { SmallFiles } from "./small-files.ts";

/** No release takes a directory with this prefix for an asset. */
const supersededPrefix = "%-superseded-";

export interface DirectoryRepairDeps extends Pick<LogDeps, "disk" | "log"> {
  readonly small: SmallFiles;
  /** Returns the name in a directory's stored configuration, or null. May throw DiskError. */
  readonly storedNameIn: (path: string) => string | null;
}

/** No asset in `parent` may be open. Returns whether its entries changed. Throws DiskError. */
export function repairDirectories(
  deps: DirectoryRepairDeps,
  parent: string,
  entries: readonly string[],
): boolean {
  const isAlternate = (entry: string): boolean => usualNameOf(entry) !== entry;
  const alternates = Map.groupBy(entries.filter(isAlternate), usualNameOf);
  let isChanged = false;
  for (const entry of entries.filter((one) => !isAlternate(one))) {
    const name = exactSpelling(deps, parent, entry);
    // Only a release that ignored the alternate directory can have stored the asset here.
    for (const alternate of alternates.get(name) ?? []) {
      setAside(deps, parent, alternate, name);
      isChanged = true;
    }
    if (name !== entry) {
      respell(deps, parent, entry, name);
      isChanged = true;
    }
  }
  return isChanged;
}

function exactSpelling(deps: DirectoryRepairDeps, parent: string, entry: string): string {
  let name = entry;
  // Recovery reports an unreadable configuration.
  failureOf(() => {
    name = directoryName(deps.storedNameIn(`${parent}/${entry}`) ?? "");
  });
  return foldedCase(name) === foldedCase(entry) ? name : entry;
}

function setAside(deps: DirectoryRepairDeps, parent: string, entry: string, name: string): void {
  const aside = freeEntry(deps, parent, (number) => `${supersededPrefix}${number}`);
  move(deps, parent, entry, aside);
  deps.log.warn(
    `JetStream: ${parent} had two directories for ${name}: using the one that a release before 1.7.0 wrote; ${entry} is kept as ${aside} until you delete it`,
  );
}

function respell(deps: DirectoryRepairDeps, parent: string, entry: string, name: string): void {
  // Some file systems ignore a rename that changes only case. After a crash between the two
  // renames, the asset is found under the alternate name.
  const alternate = freeEntry(deps, parent, (number) => alternateName(name, number));
  if (fitsEntry(alternate)) {
    move(deps, parent, entry, alternate);
    move(deps, parent, alternate, name);
  } else {
    move(deps, parent, entry, name);
  }
  deps.log.notice(`JetStream: renamed ${parent}/${entry} to ${name}, as in its configuration`);
}

function freeEntry(
  { disk }: DirectoryRepairDeps,
  parent: string,
  entryOf: (number: number) => string,
): string {
  const entries = new Set(disk.list(parent).map(foldedCase));
  let number = 1;
  while (entries.has(foldedCase(entryOf(number)))) {
    number++;
  }
  return entryOf(number);
}

function move(
  { disk, small }: DirectoryRepairDeps,
  parent: string,
  from: string,
  to: string,
): void {
  const path = `${parent}/${from}`;
  // Small files may be durable only in their journal, which must not recreate the old path.
  disk.syncVolumeNow(path);
  disk.rename(path, `${parent}/${to}`);
  disk.syncDirectoryNow(parent);
  small.forget(path, () => small.isGone(path));
}
