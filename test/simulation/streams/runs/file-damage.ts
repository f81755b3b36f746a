// Damages a random file of a stopped server: flips a bit, zeroes a sector or truncates the file.

import type { SimulatedDisk } from "../../host/simulated-disk.ts";
import { sectorBytes } from "../../host/simulated-file.ts";
import type { SimulatedRandom } from "../../host/simulated-random.ts";

const segments = /\/messages\/.*\.log$/;
/** Any file can be hit, but those that contain messages and the Raft log are chosen more often. */
const targets: readonly RegExp[] = [segments, /\/journal\//, /./, /./];

const segmentHeaderBytes = 128;
const removalKinds: readonly number[] = [2, 3];

/**
 * Flips a bit in every record of a removal. These records are too small for random damage to hit.
 */
export function damageRemovals(disk: SimulatedDisk): string {
  let count = 0;
  for (const [path, bytes] of disk.files()) {
    if (!segments.test(path)) {
      continue;
    }
    using file = disk.openFile(path, "update");
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    for (let at = segmentHeaderBytes; at + 5 <= bytes.length && view.getUint32(at, true) > 0;) {
      const kind = view.getUint8(at + 4);
      at += view.getUint32(at, true);
      if (removalKinds.includes(kind) && at <= bytes.length) {
        file.write(Uint8Array.of(view.getUint8(at - 1) ^ 1), 0, 1, at - 1);
        count++;
      }
    }
    file.syncNow();
  }
  return `flip a bit in ${count} removal records`;
}

/** Returns a description for the history of the run. */
export function damageFile(disk: SimulatedDisk, random: SimulatedRandom): string {
  const target = random.pick(targets);
  const files = [...disk.files()].filter(([name, { length }]) => length > 0 && target.test(name));
  if (files.length === 0) {
    return "no file to damage";
  }
  const [path, bytes] = random.pick(files);
  // Space that was only preallocated is not worth damaging.
  const position = random.below(bytes.findLastIndex((byte) => byte !== 0) + 1);
  const kind = random.pick(["flip", "flip", "truncate", "truncate", "zero"] as const);
  using file = disk.openFile(path, "update");
  if (kind === "flip") {
    file.write(Uint8Array.of((bytes[position] ?? 0) ^ (1 << random.below(8))), 0, 1, position);
  } else if (kind === "zero") {
    const start = position - (position % sectorBytes);
    file.write(new Uint8Array(sectorBytes), 0, Math.min(sectorBytes, bytes.length - start), start);
  } else {
    file.truncate(position);
  }
  file.syncNow();
  return `${kind} ${path} at ${position} of ${bytes.length}`;
}
