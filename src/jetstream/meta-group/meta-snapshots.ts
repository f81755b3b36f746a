// Sends and receives snapshots of the meta state in pieces. The state can only be decoded whole, so
// both ends keep their pieces after a break, and the next transfer continues the same snapshot even
// if the state has changed since.

import { concatBytes } from "../../base/bytes.ts";
import type { SnapshotPoint, SnapshotSource } from "../../replication/replicated-state.ts";
import type { RecordChecksum } from "../../storage/log/record-checksum.ts";

const pieceBytes = 64 * 1024;
/** A sender keeps this many snapshots, each until the log has grown by `maxKeptEntries`. */
const maxKeptSnapshots = 2;
const maxKeptEntries = 1000;
/** A position is the number of received pieces times this, plus their checksum. */
const checksumRange: number = 2 ** 32;
/** The first piece of a continued snapshot. No encoded state is this short. */
const continuation: Uint8Array = Uint8Array.of(0);

interface Snapshot {
  readonly snapshotPoint: SnapshotPoint;
  readonly bytes: Uint8Array;
}

export class MetaSnapshots {
  readonly #checksum: RecordChecksum;
  #kept: readonly Snapshot[] = [];
  #pieces: Uint8Array[] = [];
  #mayResume = false;

  constructor(checksum: RecordChecksum) {
    this.#checksum = checksum;
  }

  /**
   * The log may have overtaken the received pieces. They stay, because their continuation may be on
   * its way.
   */
  applied(index: number): void {
    this.#mayResume = false;
    this.#kept = this.#kept.filter(
      ({ snapshotPoint }) => index - snapshotPoint.index < maxKeptEntries,
    );
  }

  open(current: Snapshot, position: number): SnapshotSource {
    const receivedBytes = Math.floor(position / checksumRange) * pieceBytes;
    const isBegun = (one: Snapshot): boolean =>
      position > 0 && this.#positionAfter(one.bytes.subarray(0, receivedBytes)) === position;
    const begun = [...this.#kept, current].find(isBegun);
    const snapshot = begun ?? current;
    this.#kept = [...new Set([snapshot, ...this.#kept])].slice(0, maxKeptSnapshots);
    const pieces = begun === undefined ? [] : [continuation];
    const { snapshotPoint, bytes } = snapshot;
    for (let at = begun === undefined ? 0 : receivedBytes; at < bytes.length; at += pieceBytes) {
      pieces.push(bytes.subarray(at, at + pieceBytes));
    }
    return {
      snapshotPoint,
      get remaining() {
        return pieces.length;
      },
      next: () => pieces.shift() ?? null,
      close: () => undefined,
    };
  }

  get position(): number {
    return this.#mayResume ? this.#positionAfter(concatBytes(this.#pieces)) : 0;
  }

  add(piece: Uint8Array, isFirst: boolean): void {
    this.#mayResume = true;
    if (!isFirst) {
      this.#pieces.push(piece);
    } else if (piece.length !== continuation.length) {
      this.#pieces = [piece];
    }
  }

  takeReceived(): Uint8Array {
    this.#mayResume = false;
    return concatBytes(this.#pieces.splice(0));
  }

  #positionAfter(bytes: Uint8Array): number {
    const checksum = Number(BigInt.asUintN(32, this.#checksum.ofLong(bytes)));
    return Math.ceil(bytes.length / pieceBytes) * checksumRange + checksum;
  }
}
