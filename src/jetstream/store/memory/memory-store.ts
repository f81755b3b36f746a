// Stores a stream's messages in memory. Changes count as durable at the end of the turn, when the
// store's creator calls `settle`. There is no object per message: records are packed in blocks, and
// those of one subject are linked to each other.

import { assert } from "../../../base/assert.ts";
import { type CopyBytes, copyBytes } from "../../../base/bytes.ts";
import { type RecordRange, recordLayout } from "../../../base/delivery-batch.ts";
import { atOnce } from "../../../base/gradual.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import type { WalkPosition } from "../../../subjects/subject-walk.ts";
import { MessageIndex, unknownNeighbour } from "../index/message-index.ts";
import { MessageSearch } from "../index/message-search.ts";
import { maxBatchSpan, RemovalBatch } from "../index/removal-batch.ts";
import { sequenceAtTime } from "../index/time-search.ts";
import { messageCost, runCost } from "../message-cost.ts";
import type {
  LostMessages,
  MessageRun,
  MessageStore,
  StoreState,
  SubjectTotals,
} from "../message-store.ts";
import { MessageView } from "../message-view.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import { BlockSlabs, type Pages } from "./block-slabs.ts";
import { farAway } from "./memory-block.ts";
import { MemoryBlocks } from "./memory-blocks.ts";

export interface MemoryStoreOptions {
  readonly firstSequence: number;
  /** How message sizes are accounted. A memory store can be used in place of a file store. */
  readonly cost: "file" | "memory";
  /** The fastest byte copy that the runtime offers. */
  readonly copyBytes?: CopyBytes;
  /** The host's page control (`Host.memory`), if it has one. */
  readonly pages?: Pages | null;
  /** Requests a `settle` call at the end of this turn, after a write. */
  readonly onWritten: (store: MemoryStore) => void;
}

/**
 * Limits the back links followed from a subject's last message to find the next one. A waiting
 * consumer is rarely far behind.
 */
const stepsBack = 16;

export class MemoryStore implements MessageStore {
  wasPurged = false;
  readonly lost: LostMessages | null = null;
  failure: string | null = null;
  onDurable: () => void = () => {};
  onFailed: (reason: string) => void = () => {};
  readonly index: MessageIndex;
  readonly search: MessageSearch = new MessageSearch(this);
  readonly #blocks: MemoryBlocks;
  readonly #options: MemoryStoreOptions;
  /** A scratch view for internal reads. */
  readonly #own: MessageView = new MessageView();
  readonly #subject: TextBytes = new TextBytes();
  readonly #waiting: (() => void)[] = [];
  #written = 0;
  #durable = 0;

  constructor(options: MemoryStoreOptions) {
    this.#options = options;
    const slabs = new BlockSlabs(options.pages ?? null);
    this.#blocks = new MemoryBlocks(options.copyBytes ?? copyBytes, slabs);
    this.index = new MessageIndex(this.search, Math.max(1, options.firstSequence));
  }

  get state(): StoreState {
    return this.index.state;
  }

  get written(): number {
    return this.#written;
  }

  get durable(): number {
    return this.#durable;
  }

  get memoryBytes(): number {
    return this.index.memoryBytes + this.#blocks.overheadBytes;
  }

  whenSynced(onDone: () => void): void {
    this.#waiting.push(onDone);
    this.#options.onWritten(this);
  }

  fail(reason: string): void {
    if (this.failure === null) {
      this.failure = reason;
      this.onFailed(reason);
    }
  }

  /** Called at the end of the turn to mark all changes as durable. */
  settle(): void {
    if (this.#durable < this.#written && this.failure === null) {
      this.#durable = this.#written;
      this.onDurable();
      this.#blocks.settle();
    }
    for (const onDone of this.#waiting.splice(0)) {
      onDone();
    }
  }

  // --- writing

  append(run: MessageRun): void {
    const first = run.select(0);
    const cost = runCost(this.#options.cost, first.headerLength > 0, run.count, run.contentBytes);
    const { subject } = run;
    let previous = this.index.added(first, subject, cost, run.count);
    if (previous > 0) {
      this.#link(previous, first.sequence);
    }
    const last = run.count - 1;
    for (let index = 0; index <= last; index++) {
      const message = run.select(index);
      this.#blocks.append(message, subject, previous, index === last ? 0 : 1);
      previous = message.sequence;
    }
    this.#note();
  }

  skipTo(next: number): void {
    if (next > this.index.state.lastSequence + 1) {
      this.index.skipTo(next);
      this.#note();
    }
  }

  remove(sequence: number, erases: boolean): boolean {
    if (!this.index.isPresent(sequence)) {
      return false;
    }
    this.#removePresent(sequence, erases);
    this.#note();
    return true;
  }

  removeBelow(first: number): number {
    const { state } = this.index;
    const before = state.messages;
    if (first > state.lastSequence) {
      this.#blocks.clear();
      this.index.clear(first);
      this.wasPurged = true;
    } else {
      while (state.firstSequence < first) {
        this.#removeOldest(first);
      }
    }
    this.#note();
    return before - state.messages;
  }

  // --- reading

  isPresent(sequence: number): boolean {
    return this.index.isPresent(sequence);
  }

  nextPresent(from: number): number {
    const next = this.index.nextPresent(from);
    return next > this.state.lastSequence ? Number.POSITIVE_INFINITY : next;
  }

  read(sequence: number, into: MessageView): boolean {
    into.sequence = 0;
    return this.index.isPresent(sequence) && this.describePresent(sequence, into);
  }

  next(filter: SubjectFilter, from: number, into: MessageView, upTo?: number): boolean {
    return this.search.next(filter, from, into, upTo);
  }

  describe(sequence: number, into: MessageView): boolean {
    return this.read(sequence, into);
  }

  describeNext(filter: SubjectFilter, from: number, into: MessageView, upTo?: number): boolean {
    return this.next(filter, from, into, upTo);
  }

  describePrevious(filter: SubjectFilter, upTo: number, into: MessageView): boolean {
    return this.previous(filter, upTo, into);
  }

  whenReadable(): null {
    return null;
  }

  readRecords(first: MessageView, maxBytes: number, into: RecordRange): void {
    first.exposeBlock(recordLayout.memory, maxBytes, into);
  }

  lastAt(bytes: Uint8Array, start: number, length: number): number {
    return this.index.lastAt(bytes, start, length);
  }

  previous(filter: SubjectFilter, upTo: number, into: MessageView): boolean {
    return this.search.previous(filter, upTo, into);
  }

  sequenceAt(timeMicros: number, from = 0, view?: MessageView, limit?: number): number {
    return sequenceAtTime(this, timeMicros, from, view, limit);
  }

  subjectTotals(subject: string): SubjectTotals | null {
    return this.index.totals(subject);
  }

  nextOf(subject: TextBytes, from: number): number {
    return this.search.nextOf(subject, from);
  }

  firstAbove(subject: TextBytes, max: number): number {
    return this.index.firstAbove(subject, max);
  }

  eachSubject(
    filter: SubjectFilter,
    visit: (subject: string, totals: SubjectTotals) => boolean | undefined,
    position?: WalkPosition,
  ): void {
    this.index.eachSubject(filter, visit, position);
  }

  count(filter: SubjectFilter, from: number): number {
    return this.index.countAtOnce(filter, from) ?? atOnce(this.search.count(filter, from));
  }

  close(): Promise<void> {
    this.settle();
    return Promise.resolve();
  }

  // --- used by the search

  describePresent(sequence: number, into: MessageView): boolean {
    const block = this.#blocks.blockOf(sequence);
    block?.read(sequence, block.find(sequence), into);
    return true;
  }

  backLink(_subject: TextBytes, sequence: number): number {
    const block = this.#blocks.blockOf(sequence);
    const distance = block?.previousAt(block.find(sequence)) ?? farAway;
    return distance === farAway ? unknownNeighbour : distance && sequence - distance;
  }

  // --- internals

  /** Links the previous message of a subject to the new one. */
  #link(previous: number, sequence: number): void {
    const block = this.#blocks.blockOf(previous);
    block?.setNext(block.find(previous), sequence - previous);
  }

  #note(): void {
    this.#written++;
    if (this.#written === this.#durable + 1) {
      this.#options.onWritten(this);
    }
  }

  #removePresent(sequence: number, erases: boolean): void {
    const view = this.#own;
    const block = this.#blocks.blockOf(sequence);
    if (block === null) {
      return;
    }
    const at = block.find(sequence);
    block.read(sequence, at, view);
    const before = block.previousAt(at);
    const after = block.nextAt(at);
    const previous = before === farAway ? unknownNeighbour : before && sequence - before;
    const next = after === farAway ? unknownNeighbour : after && sequence + after;
    this.#joinNeighbours(previous, next);
    const { cost: kind } = this.#options;
    const cost = messageCost(kind, view.subjectLength, view.headerLength, view.bodyLength);
    const isHeadMoved = this.index.removed(view, cost, previous, next);
    const { firstSequence } = this.index.state;
    this.#blocks.drop(sequence, erases, firstSequence);
    if (isHeadMoved) {
      this.describePresent(firstSequence, view);
      this.index.setFirstTime(view.timeMicros, view.restNanos);
    }
  }

  /** Removes some or all messages below `below`. */
  #removeOldest(below: number): void {
    const { index } = this;
    const [view, blocks] = [this.#own, this.#blocks];
    const from = index.state.firstSequence;
    const end = Math.min(below, from + maxBatchSpan);
    const batch = RemovalBatch.begin(from, null, this.#options.cost);
    for (let at = from; at < end && !batch.isFull; at = index.nextPresent(batch.next)) {
      batch.next = at;
      blocks.blockOf(at)?.addTo(batch, end);
      assert(batch.next > at, "the message to remove has no record");
    }
    index.removedBatch(batch, (sequence) => {
      const block = blocks.blockOf(sequence);
      const after = block?.nextAt(block.find(sequence)) ?? farAway;
      const next = after === farAway ? unknownNeighbour : after && sequence + after;
      this.#joinNeighbours(0, next);
      return next;
    });
    const { firstSequence, messages } = index.state;
    blocks.dropBelow(from, firstSequence);
    if (messages > 0) {
      this.describePresent(firstSequence, view);
      index.setFirstTime(view.timeMicros, view.restNanos);
    }
  }

  /** Links the neighbours of a removed message on its subject to each other. */
  #joinNeighbours(previous: number, next: number): void {
    const areKnown = previous !== unknownNeighbour && next !== unknownNeighbour;
    const between = areKnown && previous > 0 && next > 0 ? next - previous : 0;
    const distance = areKnown ? between : farAway;
    const before = previous > 0 ? this.#blocks.blockOf(previous) : null;
    before?.setNext(before.find(previous), distance);
    const after = next > 0 ? this.#blocks.blockOf(next) : null;
    after?.setPrevious(after.find(next), distance);
  }

  /**
   * Returns the subject's first message at or after `from`: 0 if there is none, or
   * `unknownNeighbour` if a scan is needed.
   */
  nextLinked(subject: string, from: number): number {
    const { index } = this;
    const into = this.#own;
    const last = index.lastOf(subject);
    if (last <= from) {
      return last === from ? last : 0;
    }
    const before = from - 1;
    if (index.isPresent(before)) {
      const block = this.#blocks.blockOf(before);
      const at = block?.find(before) ?? -1;
      block?.read(before, at, into);
      const distance = block?.nextAt(at) ?? 0;
      if (distance > 0 && distance < farAway && into.subject === subject) {
        return before + distance;
      }
    }
    const key = this.#subject.set(subject);
    const first = index.firstAbove(key, 0);
    return first >= from ? first : this.#backFrom(key, last, from);
  }

  /**
   * Follows the links from a subject's last message back to its first one at or after `from`, for
   * at most `stepsBack` steps.
   */
  #backFrom(subject: TextBytes, last: number, from: number): number {
    let sequence = last;
    for (let left = stepsBack; left > 0; left--) {
      const previous = this.backLink(subject, sequence);
      if (previous === unknownNeighbour) {
        break;
      }
      if (previous === 0 || previous < from) {
        return sequence;
      }
      sequence = previous;
    }
    return unknownNeighbour;
  }
}
