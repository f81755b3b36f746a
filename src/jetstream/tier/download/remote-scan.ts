// Recognizes readers that move forward through a stream's remote messages, and chooses the blocks
// to download ahead of them. Only blocks with a present message that matches the reader's filter
// are chosen.

import { sealedBlockBytes } from "../../../storage/block/block.ts";
import type { Archive, RemoteObject } from "../../store/store-tier.ts";
import type { SubjectFilter } from "../../store/subject-filter.ts";
import type { ObjectIndex } from "../format/object-index.ts";

/** The distance that is read ahead starts here, and doubles whenever the reader has to wait. */
const minWindowBytes = 4 * sealedBlockBytes;
const maxWindowBytes = 16 * 1024 * 1024;
const maxRangeBytes = 2 * 1024 * 1024;
/** The number of readers that are tracked for each stream. */
const maxScans = 256;
/** Limits the work of one search for blocks. A message or a subject costs one step. */
const maxSteps = 32 * 1024;
const objectSteps = 8 * 1024;
const spanSteps = 256;

/** The parts of a file store that reading from the bucket needs. */
export interface RemoteSource {
  /** Identifies the stream in log lines. */
  readonly name: string;
  readonly archive: Archive | null;
  readonly firstLocalSequence: number;
  /** Returns the first object whose last sequence is at least `sequence`. */
  objectFrom(sequence: number): RemoteObject | null;
  /** Throws UnreadableError. */
  decodedIndex(object: RemoteObject): ObjectIndex;
  /** Returns Infinity if there is no message at or after `from`. */
  nextPresent(from: number): number;
  /** See `StoreTier.isCurrentAt`. */
  isCurrentAt(millis: number): boolean;
}

/** The blocks of an object from `first` up to, but not including, `end`. */
export interface BlockSpan {
  readonly object: RemoteObject;
  readonly index: ObjectIndex;
  readonly first: number;
  readonly end: number;
}

/** Returns the first sequence after a span. */
export function sequenceAfter({ object, index, end }: BlockSpan): number {
  return index.blocks.firstSequences[end] ?? object.lastSequence + 1;
}

export class RemoteScan {
  readonly filter: SubjectFilter;
  /** The sequence that the reader was last seen at. */
  position: number;
  /** The blocks before this sequence have been considered. */
  frontier: number;
  /** 0 until the reader has needed a second block. */
  windowBytes = 0;
  /** The size of the records that were requested for the reader and that it has not reached. */
  aheadBytes = 0;
  readonly #source: RemoteSource;
  #steps = 0;
  /** For each subject of the object with the name `#matchedName`, 1 if the filter matches it. */
  #matched: Uint8Array | null = null;
  #matchedName = "";

  constructor(source: RemoteSource, filter: SubjectFilter, sequence: number) {
    this.#source = source;
    this.filter = filter;
    this.position = sequence;
    this.frontier = sequence;
  }

  /**
   * Whether a read at `sequence` continues this scan. A filter belongs to one reader, so it
   * identifies a reader that skips blocks.
   */
  isContinuedBy(filter: SubjectFilter, sequence: number): boolean {
    if (sequence <= this.position || filter.isAll !== this.filter.isAll) {
      return false;
    }
    return filter.isAll
      ? sequence <= this.#source.nextPresent(this.frontier)
      : filter === this.filter;
  }

  widen(maxBytes: number): void {
    const doubled = Math.max(minWindowBytes, this.windowBytes * 2);
    this.windowBytes = Math.min(doubled, maxWindowBytes, maxBytes);
  }

  /**
   * Passes spans to `request` until the window is full or it returns false. Throws UnreadableError.
   */
  fill(request: (span: BlockSpan) => boolean): void {
    this.#steps = maxSteps;
    while (this.aheadBytes < this.windowBytes) {
      const span = this.#nextSpan();
      this.#steps -= spanSteps;
      if (span === null || !request(span)) {
        return;
      }
    }
  }

  #nextSpan(): BlockSpan | null {
    const source = this.#source;
    while (this.#steps > 0) {
      const from = source.nextPresent(this.frontier);
      const object = from < source.firstLocalSequence ? source.objectFrom(from) : null;
      if (object === null) {
        return null;
      }
      const index = source.decodedIndex(object);
      this.frontier = this.#nextWanted(object, index, from);
      if (this.frontier <= object.lastSequence && this.#steps > 0) {
        return this.frontier < source.firstLocalSequence ? this.#spanFrom(object, index) : null;
      }
    }
    return null;
  }

  #spanFrom(object: RemoteObject, index: ObjectIndex): BlockSpan {
    const { count, firstSequences, recordBytes } = index.blocks;
    const max = Math.min(this.windowBytes / 4, maxRangeBytes);
    const first = index.blockOf(this.frontier);
    let end = first + 1;
    for (let bytes = recordBytes[first] ?? 0; end < count; end++) {
      bytes += recordBytes[end] ?? 0;
      const wanted = this.#nextWanted(object, index, firstSequences[end] ?? 0);
      const isRemote = wanted <= object.lastSequence && wanted < this.#source.firstLocalSequence;
      if (bytes > max || !isRemote || index.blockOf(wanted) !== end) {
        break;
      }
    }
    return { object, index, first, end };
  }

  /**
   * Returns the next present and matching sequence, or one after the object. When the steps are
   * used up, it returns a lower bound.
   */
  #nextWanted(object: RemoteObject, index: ObjectIndex, from: number): number {
    const source = this.#source;
    const after = object.lastSequence + 1;
    const matched = this.#matchedIn(object, index);
    if (matched === null) {
      return Math.min(source.nextPresent(from), after);
    }
    const end = matched.length === 0 ? 0 : index.messages;
    for (let position = index.findFrom(from); position < end; position++) {
      const sequence = index.sequenceAt(position);
      const isMatch = matched[index.subjectAt(position)] === 1;
      if (--this.#steps <= 0 || (isMatch && source.nextPresent(sequence) === sequence)) {
        return sequence;
      }
    }
    return after;
  }

  /** Returns null if every subject matches, and an empty array if none does. */
  #matchedIn({ name }: RemoteObject, index: ObjectIndex): Uint8Array | null {
    if (name !== this.#matchedName && !this.filter.isAll) {
      const { count } = index.subjects;
      const matched = new Uint8Array(count);
      for (let id = 0; id < count; id++) {
        matched[id] = index.subjectMatches(id, this.filter) ? 1 : 0;
      }
      this.#matched = matched.includes(0)
        ? matched.slice(0, matched.includes(1) ? count : 0)
        : null;
      this.#matchedName = name;
      this.#steps -= count + objectSteps;
    }
    return this.#matched;
  }
}

/** The scans of one stream, most recently used last. */
export class RemoteScans {
  readonly #source: RemoteSource;
  readonly #scans: RemoteScan[] = [];

  constructor(source: RemoteSource) {
    this.#source = source;
  }

  /**
   * Returns the scan that a read of an uncached block continues, with a wider window, or else a new
   * one.
   */
  afterMiss(filter: SubjectFilter, sequence: number, maxWindow: number): RemoteScan {
    const scans = this.#scans;
    const at = scans.findLastIndex((known) => known.isContinuedBy(filter, sequence));
    const [continued] = at < 0 ? [] : scans.splice(at, 1);
    continued?.widen(maxWindow);
    const scan = continued ?? new RemoteScan(this.#source, filter, sequence);
    if (scans.push(scan) > maxScans) {
      scans.shift();
    }
    return scan;
  }
}
