// Computes a fingerprint of a nats-server store, to detect that it has changed since it was
// imported. It covers the name, size and both ends of each file, where nats-server keeps its
// checksums and positions. Modification times are not used, because copying a volume changes them.

import { concatBytes } from "../../base/bytes.ts";
import { utf8Bytes } from "../../base/text.ts";
import { entriesIn, type NatsStoreDeps, namesIn } from "./nats-files.ts";
import { groupsDirectory } from "./nats-store.ts";

const endBytes = 256;
/** nats-server nests its directories less deeply. The limit ends a cycle of symbolic links. */
const maxDepth = 6;

/** A hash for each stream and each Raft group, by its path within the store. */
export type Fingerprint = Readonly<Record<string, string>>;

/** Stray files do not count, because looking at the store may create them. Throws DiskError. */
export function fingerprintOf(deps: NatsStoreDeps, directory: string): Fingerprint {
  const { disk } = deps;
  const paths = namesIn(disk, directory)
    .flatMap((account) => [`${account}/streams`, `${account}/${groupsDirectory}`])
    .flatMap((parent) =>
      namesIn(disk, `${directory}/${parent}`).map((name) => `${parent}/${name}`),
    );
  return Object.fromEntries(
    paths.map((path) => [path, hashOf(deps, `${directory}/${path}`, namesIn)]),
  );
}

/**
 * The streams and Raft groups that were added, removed or changed since `before` was taken. Throws
 * DiskError.
 */
export function changesSince(
  before: Fingerprint,
  deps: NatsStoreDeps,
  directory: string,
): readonly string[] {
  const now = fingerprintOf(deps, directory);
  return Object.keys({ ...before, ...now }).filter((path) => {
    const whole = `${directory}/${path}`;
    // The name of a stream or Raft group has no dot, except while nats-server deletes it.
    const name = path.slice(path.lastIndexOf("/") + 1);
    if (before[path] === now[path] || name.includes(".")) {
      return false;
    }
    if (before[path] === undefined) {
      return deps.disk.isDirectory(whole);
    }
    // A fingerprint from before version 1.10 includes stray files.
    return before[path] !== hashOf(deps, whole, entriesIn);
  });
}

function hashOf(deps: NatsStoreDeps, path: string, list: typeof namesIn, depth = maxDepth): string {
  const { disk, natsHashOf } = deps;
  const entryOf = (name: string): string =>
    `${name} ${hashOf(deps, `${path}/${name}`, list, depth - 1)}\n`;
  const content = disk.isDirectory(path)
    ? utf8Bytes(depth === 0 ? "" : list(disk, path).map(entryOf).join(""))
    : endsOf(deps, path);
  return natsHashOf("").of(content).toString(16);
}

function endsOf({ disk }: NatsStoreDeps, path: string): Uint8Array {
  if (!disk.exists(path)) {
    // A broken link, which the import reports.
    return new Uint8Array(0);
  }
  using file = disk.openFile(path, "read");
  const size = file.size();
  const ends = new Uint8Array(2 * endBytes);
  file.read(ends, 0, endBytes, 0);
  file.read(ends, endBytes, endBytes, Math.max(size - endBytes, 0));
  return concatBytes([utf8Bytes(String(size)), ends]);
}
