// Encodes and searches the index of a remote object, which has everything about its messages except
// their headers and bodies. All numbers are varints; docs/internals/tiered-storage.md describes the
// fields.
//
//   version | messages | tags | hasExpiries | block table | subject table | page table | pages

import { firstWhere } from "../../../base/lists.ts";
import { VarintReader } from "../../../formats/varint-reader.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import { checksumBytes } from "../../../storage/log/record.ts";
import { unknownNeighbour } from "../../store/index/message-index.ts";
import type { MessageView } from "../../store/message-view.ts";
import type { SubjectFilter } from "../../store/subject-filter.ts";
import { IndexPage, PageWriter, pageMessages } from "./index-page.ts";
import { SubjectDictionary } from "./subject-dictionary.ts";

export const objectVersion = 1;
/** The approximate memory use of an index's objects and of its decoded page. */
const indexOverhead = 16 * 1024;
/** A message's tags are in the low bits of a byte, and the traits of its headers in the others. */
const tagBits = 4;
const tagMask: number = (1 << tagBits) - 1;

/**
 * Describes the blocks of an object. Block n is the object's bytes from `offsets[n]` to
 * `offsets[n + 1]`.
 */
export interface BlockTable {
  readonly count: number;
  readonly firstSequences: Float64Array;
  readonly offsets: Float64Array;
  /** The size of each block's records after it is opened. */
  readonly recordBytes: Uint32Array;
  /** The XXH64 of each block as it is stored. */
  readonly checksums: BigUint64Array;
}

/** The subjects of an object, by ID, with totals over the messages that it was written with. */
export interface SubjectTable {
  readonly count: number;
  /** The positions of the subjects in the index's `bytes`. */
  readonly starts: Uint32Array;
  readonly lengths: Uint16Array;
  readonly messages: Uint32Array;
  /** The sums of `messageCost`. */
  readonly costs: Float64Array;
  readonly firstSequences: Float64Array;
  readonly lastSequences: Float64Array;
}

/**
 * A message's position is its number in the object, from 0 to `messages` - 1. Access by position
 * decodes one page and keeps it, so walking through neighbouring positions is cheap. The index does
 * not know which messages were removed after it was written.
 */
export class ObjectIndex {
  readonly bytes: Uint8Array;
  readonly messages: number;
  readonly blocks: BlockTable;
  readonly subjects: SubjectTable;
  /** The union of the messages' tags. */
  readonly tags: number;
  /** True if any message has a per-message TTL. */
  readonly hasExpiries: boolean;
  readonly #pageSequences: Float64Array;
  readonly #pageOffsets: Float64Array;
  readonly #page: IndexPage = new IndexPage();
  #pageNumber = -1;

  private constructor(bytes: Uint8Array, reader: VarintReader) {
    this.bytes = bytes;
    this.messages = reader.size();
    this.tags = reader.byte();
    this.hasExpiries = reader.byte() === 1;
    this.blocks = readBlocks(reader, bytes);
    this.subjects = readSubjects(reader);
    const pages = countOf(reader, Math.ceil(this.messages / pageMessages));
    this.#pageSequences = new Float64Array(pages);
    this.#pageOffsets = new Float64Array(pages + 1);
    for (let page = 0, sequence = 0, offset = 0; page < pages; page++) {
      sequence += reader.number();
      offset += reader.size();
      this.#pageSequences[page] = sequence;
      this.#pageOffsets[page + 1] = offset;
    }
    const start = reader.skip(this.#pageOffsets[pages] ?? 0);
    this.#pageOffsets = this.#pageOffsets.map((offset) => start + offset);
  }

  /**
   * Keeps a reference to `bytes`. Returns null for an unknown version or malformed tables;
   * `isSound` also checks the pages.
   */
  static decode(bytes: Uint8Array): ObjectIndex | null {
    const reader = new VarintReader(bytes);
    if (reader.byte() !== objectVersion) {
      return null;
    }
    const index = new ObjectIndex(bytes, reader);
    const isEmpty = index.messages === 0 || index.blocks.count === 0 || index.subjects.count === 0;
    return reader.isBroken || reader.bytesLeft > 0 || isEmpty ? null : index;
  }

  get memoryBytes(): number {
    return this.bytes.length + this.blocks.count * 28 + this.subjects.count * 34 + indexOverhead;
  }

  /**
   * Decodes every page. Call it once for an index that did not come from this server's own files.
   */
  isSound(): boolean {
    const counts = new Uint32Array(this.subjects.count);
    let previous = (this.blocks.firstSequences[0] ?? 0) - 1;
    for (let position = 0; position < this.messages; position++) {
      const sequence = this.sequenceAt(position);
      const subject = this.subjectAt(position);
      if (this.#page.isBroken || sequence <= previous || subject >= counts.length) {
        return false;
      }
      counts[subject] = (counts[subject] ?? 0) + 1;
      previous = sequence;
    }
    return counts.every((count, subject) => count === this.subjects.messages[subject]);
  }

  /** Returns the position of the message, or -1 if the object does not have it. */
  find(sequence: number): number {
    const position = this.findFrom(sequence);
    return position < this.messages && this.sequenceAt(position) === sequence ? position : -1;
  }

  /**
   * Returns the position of the first message at or after `sequence`, or `messages` if there is
   * none.
   */
  findFrom(sequence: number): number {
    const number = Math.max(0, lastAtMost(this.#pageSequences, sequence));
    const page = this.#pageOf(number * pageMessages);
    return number * pageMessages + page.findFrom(sequence);
  }

  sequenceAt(position: number): number {
    return this.#pageOf(position).sequences[position % pageMessages] ?? 0;
  }

  /** Returns the ID of the message's subject. */
  subjectAt(position: number): number {
    return this.#pageOf(position).subjects[position % pageMessages] ?? 0;
  }

  tagsAt(position: number): number {
    return (this.#pageOf(position).tags[position % pageMessages] ?? 0) & tagMask;
  }

  /**
   * Like `backPointer` for a record: the previous sequence on the subject, 0 if there was none, or
   * `unknownNeighbour`.
   */
  previousAt(position: number): number {
    const back = this.#pageOf(position).backs[position % pageMessages] ?? 0;
    return back === 0xffff_ffff ? unknownNeighbour : back && this.sequenceAt(position) - back;
  }

  /**
   * Fills the view with the message's metadata. Its subject can be read, but not its headers or
   * body.
   */
  describe(position: number, into: MessageView): void {
    const page = this.#pageOf(position);
    const at = position % pageMessages;
    const subject = page.subjects[at] ?? 0;
    into.sequence = page.sequenceOf(at);
    into.timeMicros = page.times[at] ?? 0;
    into.restNanos = page.restNanos[at] ?? 0;
    into.bytes = this.bytes;
    into.subjectStart = (this.subjects.starts[subject] ?? 0) | 0;
    into.subjectLength = this.subjects.lengths[subject] ?? 0;
    into.headerStart = 0;
    into.headerLength = page.headerLengths[at] ?? 0;
    into.bodyStart = 0;
    into.bodyLength = page.bodyLengths[at] ?? 0;
    into.expiresMicros = page.expiryOf(at);
    into.headerTraits = (page.tags[at] ?? 0) >> tagBits;
    into.recordStart = 0;
    into.recordsEnd = 0;
  }

  subjectMatches(id: number, filter: SubjectFilter): boolean {
    const { starts, lengths } = this.subjects;
    return filter.matchesAt(this.bytes, starts[id] ?? 0, lengths[id] ?? 0);
  }

  /** Returns the number of the block that contains the sequence, if the object has it. */
  blockOf(sequence: number): number {
    return Math.max(0, lastAtMost(this.blocks.firstSequences, sequence));
  }

  #pageOf(position: number): IndexPage {
    const number = (position / pageMessages) | 0;
    if (number !== this.#pageNumber) {
      const offsets = this.#pageOffsets;
      this.#pageNumber = number;
      this.#page.decode(
        this.bytes.subarray(offsets[number], offsets[number + 1]),
        this.#pageSequences[number] ?? 0,
        Math.min(pageMessages, this.messages - number * pageMessages),
      );
    }
    return this.#page;
  }
}

/** Returns the position of the last value that is at most `value`, or -1. */
function lastAtMost(ascending: Float64Array, value: number): number {
  return firstWhere(0, ascending.length, (at) => (ascending[at] ?? 0) > value) - 1;
}

/** Every table entry takes at least one byte, which bounds what malformed input can allocate. */
function countOf(reader: VarintReader, count: number): number {
  reader.isBroken ||= count > reader.bytesLeft;
  return reader.isBroken ? 0 : count;
}

function readBlocks(reader: VarintReader, bytes: Uint8Array): BlockTable {
  const count = countOf(reader, reader.size());
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const table = {
    count,
    firstSequences: new Float64Array(count),
    offsets: new Float64Array(count + 1),
    recordBytes: new Uint32Array(count),
    checksums: new BigUint64Array(count),
  };
  for (let block = 0, sequence = 0, offset = 0; block < count; block++) {
    sequence += reader.number();
    offset += reader.size();
    table.firstSequences[block] = sequence;
    table.offsets[block + 1] = offset;
    table.recordBytes[block] = reader.size();
    const at = reader.skip(checksumBytes);
    table.checksums[block] = reader.isBroken ? 0n : view.getBigUint64(at, true);
  }
  return table;
}

function readSubjects(reader: VarintReader): SubjectTable {
  const count = countOf(reader, reader.size());
  const table = {
    count,
    starts: new Uint32Array(count),
    lengths: new Uint16Array(count),
    messages: new Uint32Array(count),
    costs: new Float64Array(count),
    firstSequences: new Float64Array(count),
    lastSequences: new Float64Array(count),
  };
  for (let id = 0, first = 0; id < count; id++) {
    const length = reader.size();
    table.lengths[id] = length;
    table.starts[id] = reader.skip(length);
    table.messages[id] = reader.size();
    table.costs[id] = reader.number();
    first += reader.number();
    table.firstSequences[id] = first;
    table.lastSequences[id] = first + reader.number();
  }
  return table;
}

/** Builds the index of one object. */
export class IndexWriter {
  messages = 0;
  readonly #subjects: SubjectDictionary = new SubjectDictionary();
  readonly #pages: PageWriter = new PageWriter();
  readonly #blocks: VarintWriter = new VarintWriter();
  #blockCount = 0;
  #blockSequence = 0;
  #tags = 0;
  #hasExpiries = false;

  /** The approximate size of the encoded index. */
  get size(): number {
    return this.#subjects.size + this.#pages.size + this.#blocks.length;
  }

  /** `back` is the record's field, as an unsigned number. */
  addMessage(message: MessageView, tags: number, traits: number, back: number, cost: number): void {
    const subject = this.#subjects.add(message, cost);
    this.#pages.add(message, subject, (tags & tagMask) | (traits << tagBits), back);
    this.#tags |= tags;
    this.#hasExpiries ||= message.expiresMicros !== 0;
    this.messages++;
  }

  addBlock(firstSequence: number, size: number, recordBytes: number, checksum: bigint): void {
    const out = this.#blocks;
    out.number(firstSequence - this.#blockSequence);
    out.number(size);
    out.number(recordBytes);
    for (let shift = 0n; shift < 64n; shift += 8n) {
      out.byte(Number((checksum >> shift) & 0xffn));
    }
    this.#blockSequence = firstSequence;
    this.#blockCount++;
  }

  /** Returns the parts of the encoded index. */
  finish(): readonly Uint8Array[] {
    const head = new VarintWriter();
    head.byte(objectVersion);
    head.number(this.messages);
    head.byte(this.#tags);
    head.byte(this.#hasExpiries ? 1 : 0);
    head.number(this.#blockCount);
    return [head.bytes, this.#blocks.bytes, this.#subjects.encode(), ...this.#pages.finish()];
  }
}
