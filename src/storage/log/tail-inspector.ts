// Finds the real end of a log. After a power failure, any parts of the batch in flight may be on disk; that batch was never
// acknowledged and is truncated. Damage to data that was completely written is different, and is never truncated.

import { type LogPosition, markAt } from "../log-tail.ts";
import type { SegmentReader } from "../segment/segment-reader.ts";
import { fieldOffset, recordKind, recordOverhead, relaxedMark } from "./record.ts";
import type { RecordVisitor } from "./record-walk.ts";
import { type ByteRange, isTorn } from "./torn.ts";

interface DamagedStretch extends ByteRange {
  /** The start of the unfinished atomic batch that precedes this range, or -1 if there is none. */
  readonly openStart: number;
}

export class TailInspector implements RecordVisitor {
  readonly #segment: number;
  readonly #reader: SegmentReader;
  readonly #openTag: number;
  /** The file offset of the scanned bytes. */
  readonly #origin: number;
  readonly #damaged: DamagedStretch[] = [];
  /** The position in the last sync marker, or null if there is none. */
  mark: LogPosition | null = null;
  /** Everything before this offset was durable. */
  #durablePosition: number;
  /** The mode in the last sync marker, or the log's current mode until one is found. */
  #isRelaxed: boolean;
  #openStart = -1;
  /** The start of an atomic batch that is interrupted by damage, and the start of that damage; -1 if there is none. */
  #brokenStart = -1;
  #brokenAt = -1;

  /** A message with `openTag` must be followed by another. A run of such messages at the end of the log is discarded. */
  constructor(
    segment: number,
    reader: SegmentReader,
    promise: { readonly openTag: number; readonly isRelaxed: boolean },
    origin: number,
  ) {
    this.#isRelaxed = promise.isRelaxed;
    this.#segment = segment;
    this.#reader = reader;
    this.#openTag = promise.openTag;
    this.#origin = origin;
    this.#durablePosition = origin;
  }

  record(bytes: Uint8Array, view: DataView, at: number): void {
    const isOpen = this.#reader.each(bytes, view, at, (inner, innerView, place) => {
      this.#inner(inner, innerView, place, at);
    });
    if (!isOpen) {
      this.damaged(bytes, view, at, at + view.getUint32(at, true));
    }
  }

  damaged(_bytes: Uint8Array, _view: DataView, from: number, to: number): void {
    this.#damaged.push({ from, to, openStart: this.#openStart });
    if (this.#openStart >= 0) {
      this.#brokenStart = this.#openStart;
      this.#brokenAt = from;
    }
    this.#openStart = -1;
  }

  /** Returns the file offset at which to truncate, or -1 to keep the whole file. `bytes` are the scanned bytes. */
  cut(bytes: Uint8Array): number {
    const torn = this.#isRelaxed
      ? undefined
      : this.#damaged.find(
          (stretch) =>
            stretch.from + this.#origin >= this.#durablePosition &&
            isTorn(bytes, stretch, this.#origin, recordOverhead, () =>
              this.#reader.isSoundButLength(bytes, stretch.from, stretch.to),
            ),
        );
    const own = this.#isBroken ? this.#brokenStart : this.#openStart;
    const open = torn === undefined ? own : torn.openStart;
    if (open >= 0) {
      return this.#origin + open;
    }
    return torn === undefined ? -1 : this.#origin + torn.from;
  }

  /**
   * True if damage after the durable position interrupts an atomic batch. A relaxed log can keep such a batch's start without its
   * end.
   */
  get #isBroken(): boolean {
    const isOld = this.#brokenAt + this.#origin < this.#durablePosition;
    return this.#brokenStart >= 0 && this.#isRelaxed && !isOld;
  }

  #inner(bytes: Uint8Array, view: DataView, at: number, outer: number): void {
    const kind = bytes[at + fieldOffset.kind];
    const tags = bytes[at + fieldOffset.tags] ?? 0;
    const mark = markAt(bytes, view, at);
    if (mark !== null) {
      this.mark = mark;
      this.#durablePosition = mark.segment === this.#segment ? mark.place : this.#origin;
      this.#isRelaxed = (tags & relaxedMark) !== 0;
    } else if (kind === recordKind.message || kind === recordKind.erased) {
      const isOpen = (tags & this.#openTag) !== 0;
      if (!isOpen) {
        this.#openStart = -1;
      } else if (this.#openStart < 0) {
        // Start at the interrupted batch; otherwise truncation would leave it at the end of the log.
        this.#openStart = this.#isBroken ? this.#brokenStart : outer;
      }
      this.#brokenStart = -1;
    }
  }
}
