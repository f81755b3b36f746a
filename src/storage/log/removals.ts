// Accumulates tombstones into a set of removed sequences and a sequence below which all messages are removed.

import { SequenceSet } from "../../base/sequence-set.ts";
import { decodeFooter } from "../segment/segment-footer.ts";
import { fieldOffset, readUint64, recordKind } from "./record.ts";

export class Removals {
  readonly removed: SequenceSet = new SequenceSet();
  below = 0;

  /** Adds the removals in a record. Records without tombstones are ignored. */
  note(bytes: Uint8Array, view: DataView, at: number): void {
    const kind = bytes[at + fieldOffset.kind];
    const sequence = readUint64(view, at + fieldOffset.sequence);
    if (kind === recordKind.removed) {
      this.removed.addRange(sequence, readUint64(view, at + fieldOffset.timeMicros));
    } else if (kind === recordKind.removedBelow) {
      this.below = Math.max(this.below, sequence);
    } else if (kind === recordKind.footer) {
      // A footer repeats its segment's tombstones, which may have become unreadable.
      const end = at + view.getUint32(at + fieldOffset.length, true);
      const footer = decodeFooter(bytes.subarray(at, end), at);
      this.addAll(footer?.removed ?? null, footer?.removedBelow ?? 0);
    }
  }

  addAll(removed: SequenceSet | null, below: number): void {
    removed?.eachRun((first, last) => {
      this.removed.addRange(first, last);
      return true;
    });
    this.below = Math.max(this.below, below);
  }
}
