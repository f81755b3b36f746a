// Models a file of the simulated disk: its current contents, its durable contents and the
// operations since the last sync. After a power loss, each sector may be in any state that it had
// since that sync.

import { assert } from "../../../src/base/assert.ts";
import type { SimulatedRandom } from "./simulated-random.ts";

export const sectorBytes = 512;

interface Write {
  readonly position: number;
  readonly bytes: Uint8Array;
}

/** Truncates or extends the file. */
interface Cut {
  readonly length: number;
}

type Operation = Write | Cut;

export class SimulatedFile {
  #bytes: Uint8Array = new Uint8Array(0);
  #size = 0;
  /** The durable contents. Like `#bytes`, the array may be longer than the file. */
  #durable: Uint8Array = new Uint8Array(0);
  #durableSize = 0;
  /** The operations since the last successful sync. */
  readonly #operations: Operation[] = [];
  /** The number of operations made durable before those in `#operations`. */
  #settled = 0;
  readonly #overwrites: Set<Write> = new Set();

  static durable(bytes: Uint8Array): SimulatedFile {
    const file = new SimulatedFile();
    file.#bytes = bytes.slice();
    file.#size = bytes.length;
    file.#durable = bytes;
    file.#durableSize = bytes.length;
    return file;
  }

  get size(): number {
    return this.#size;
  }

  get contents(): Uint8Array {
    return this.#bytes.slice(0, this.#size);
  }

  /** The number of operations that a sync starting now will cover. */
  get mark(): number {
    return this.#settled + this.#operations.length;
  }

  read(into: Uint8Array, start: number, length: number, position: number): number {
    const count = Math.max(0, Math.min(length, this.#size - position));
    into.set(this.#bytes.subarray(position, position + count), start);
    return count;
  }

  write(bytes: Uint8Array, position: number): void {
    this.#do({ position, bytes: bytes.slice() });
  }

  truncate(length: number): void {
    this.#do({ length });
  }

  /** Begins a direct write. No sync covers it, and reads do not see it until it ends. */
  beginOverwrite(write: Write): void {
    const end = write.position + write.bytes.length;
    assert(write.position % 4096 === 0 && end % 4096 === 0, "a direct write is not aligned");
    assert(end <= this.#durableSize, "a direct write extends the file");
    for (const { position, bytes } of this.#overwrites) {
      assert(position >= end || position + bytes.length <= write.position, "direct writes collide");
    }
    this.#overwrites.add(write);
  }

  /** Ends a direct write. With `tearing`, only some of its sectors reach the disk. */
  endOverwrite(write: Write, tearing: SimulatedRandom | null): void {
    this.#overwrites.delete(write);
    const lostInEight = tearing?.pick([0, 0, 1, 4, 8]) ?? 0;
    const step = lostInEight === 0 ? write.bytes.length : sectorBytes;
    for (let at = 0; at < write.bytes.length; at += step) {
      if ((tearing?.below(8) ?? 0) >= lostInEight) {
        const piece = write.bytes.subarray(at, at + step);
        this.#bytes.set(piece, write.position + at);
        this.#durable.set(piece, write.position + at);
      }
    }
  }

  /**
   * Tears each direct write in flight, independently of the others. Returns true if that leaves
   * their sectors mixed with old data.
   */
  interrupt(random: SimulatedRandom): boolean {
    let [hasNew, hasOld] = [false, false];
    for (const write of this.#overwrites) {
      this.endOverwrite(write, random);
      for (let at = 0; at < write.bytes.length; at += sectorBytes) {
        const sector = this.#durable.subarray(write.position + at).subarray(0, sectorBytes);
        const isNew = Buffer.compare(sector, write.bytes.subarray(at, at + sectorBytes)) === 0;
        hasNew ||= isNew;
        hasOld ||= !isNew && sector.some((byte) => byte !== 0);
      }
    }
    return hasNew && hasOld;
  }

  /** A sync that began at `mark` succeeded. */
  synced(mark: number): void {
    const count = mark - this.#settled;
    if (count <= 0) {
      return;
    }
    for (const operation of this.#operations.splice(0, count)) {
      [this.#durable, this.#durableSize] = applied(this.#durable, this.#durableSize, operation);
    }
    this.#settled = mark;
  }

  /**
   * Records a failed sync. Only part of the data reached the disk, but the kernel marks all of it
   * clean: it remains readable, and no later sync writes it.
   */
  syncFailed(mark: number, random: SimulatedRandom): void {
    const count = mark - this.#settled;
    if (count > 0) {
      this.#durable = this.#someOf(count, random);
      this.#durableSize = this.#durable.length;
      this.#operations.splice(0, count);
      this.#settled = mark;
    }
  }

  /** Returns the file as it is found after a power loss. */
  afterPowerLoss(random: SimulatedRandom): SimulatedFile {
    return SimulatedFile.durable(this.#someOf(this.#operations.length, random));
  }

  /**
   * Returns contents in which each sector reflects a random prefix of the first `count` operations.
   */
  #someOf(count: number, random: SimulatedRandom): Uint8Array {
    if (count === 0) {
      return this.#durable.slice(0, this.#durableSize);
    }
    const size = this.#after(random.below(count + 1))[1];
    const found = new Uint8Array(size);
    // Sometimes all operations survive in every sector, or none do.
    const fixed = random.pick([0, count, -1, -1, -1, -1]);
    const states = new Map<number, Uint8Array>();
    for (let sector = 0; sector * sectorBytes < size; sector++) {
      const kept = fixed >= 0 ? fixed : random.below(count + 1);
      const state = states.get(kept) ?? this.#after(kept)[0];
      states.set(kept, state);
      const start = sector * sectorBytes;
      found.set(state.subarray(start, Math.min(start + sectorBytes, size)), start);
    }
    return found;
  }

  #do(operation: Operation): void {
    this.#operations.push(operation);
    [this.#bytes, this.#size] = applied(this.#bytes, this.#size, operation);
  }

  /** Returns the contents and size after the first `count` operations. */
  #after(count: number): readonly [Uint8Array, number] {
    let bytes: Uint8Array = this.#durable.slice(0, this.#durableSize);
    let size = this.#durableSize;
    for (const operation of this.#operations.slice(0, count)) {
      [bytes, size] = applied(bytes, size, operation);
    }
    return [bytes, size];
  }
}

function applied(
  before: Uint8Array,
  size: number,
  operation: Operation,
): readonly [Uint8Array, number] {
  if ("length" in operation) {
    const { length } = operation;
    const bytes = grown(before, length);
    bytes.fill(0, length);
    return [bytes, length];
  }
  const end = operation.position + operation.bytes.length;
  const bytes = grown(before, end);
  bytes.set(operation.bytes, operation.position);
  return [bytes, Math.max(size, end)];
}

function grown(bytes: Uint8Array, min: number): Uint8Array {
  if (bytes.length >= min) {
    return bytes;
  }
  const larger = new Uint8Array(Math.max(min, bytes.length * 2));
  larger.set(bytes);
  return larger;
}
