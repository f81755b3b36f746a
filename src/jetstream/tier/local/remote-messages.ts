// Lists a store's remote objects, and answers questions about their messages from the local
// indexes. Nothing here downloads a message. Methods that need an object's index throw
// UnreadableError if it cannot be read.

import { firstWhere } from "../../../base/lists.ts";
import type { SequenceSet } from "../../../base/sequence-set.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import type { MessageIndex } from "../../store/index/message-index.ts";
import type { RemoteSearch, SubjectMatcher } from "../../store/index/message-source.ts";
import { noRecord } from "../../store/index/subject-chains.ts";
import { messageCost } from "../../store/message-cost.ts";
import { emptyMessage, type NewMessage } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import type { SequenceView } from "../../store/store-integrity.ts";
import type { Archive, RemoteObject } from "../../store/store-tier.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { ObjectIndex } from "../format/object-index.ts";
import { IndexFiles, type IndexFilesDeps } from "./index-files.ts";

/**
 * Fewer messages than this are removed one by one, which avoids a pass over all of an object's
 * subjects.
 */
const minBulkMessages = 256;

/** The subjects of one object that a filter matches. */
interface Matches {
  readonly matcher: SubjectMatcher;
  readonly object: RemoteObject;
  /** 1 for each matching subject ID. */
  readonly ids: Uint8Array;
  /** Totals over the matching messages that the object was written with. */
  messages: number;
  first: number;
  last: number;
}

/** Returns the position of the first object whose last sequence is at least `sequence`. */
export function positionOf(
  objects: readonly Pick<RemoteObject, "lastSequence">[],
  sequence: number,
): number {
  return firstWhere(0, objects.length, (at) => (objects[at]?.lastSequence ?? 0) >= sequence);
}

export class RemoteMessages implements RemoteSearch {
  archive: Archive | null = null;
  uploadedSequence = 0;
  /**
   * The messages below this sequence are read from the objects, even if a segment still has their
   * records.
   */
  firstLocalSequence = 0;
  /**
   * In order. An object without present messages stays for a while, because recovery may have to
   * repeat their removal.
   */
  objects: RemoteObject[] = [];
  readonly indexes: IndexFiles;
  readonly #view: MessageView = new MessageView();
  readonly #subject: TextBytes = new TextBytes();
  readonly #message: NewMessage = emptyMessage();
  #matches: Matches | null = null;

  constructor(deps: Omit<IndexFilesDeps, "archive">) {
    this.indexes = new IndexFiles({ ...deps, archive: () => this.archive });
  }

  /** Returns the first object whose last sequence is at least `sequence`. */
  objectFrom(sequence: number): RemoteObject | null {
    return this.objects[positionOf(this.objects, sequence)] ?? null;
  }

  /** Returns the objects that overlap the sequences from `first` to `last`. */
  *between(first: number, last: number): Generator<RemoteObject> {
    for (let at = positionOf(this.objects, first); first <= last; at++) {
      const object = this.objects[at];
      if (object === undefined || object.firstSequence > last) {
        return;
      }
      yield object;
    }
  }

  /** Whether an object has the message, even if it was removed. */
  contains(sequence: number): boolean {
    return (this.#indexWith(sequence)?.find(sequence) ?? -1) >= 0;
  }

  /** Returns false if no object has the message. */
  describe(sequence: number, into: MessageView): boolean {
    const contents = this.#indexWith(sequence);
    const position = contents?.find(sequence) ?? -1;
    if (position >= 0) {
      contents?.describe(position, into);
    }
    return position >= 0;
  }

  /** See `ChainSource.backLink`. */
  backLink(subject: TextBytes, sequence: number): number {
    const view = this.#view;
    const contents = this.#indexWith(sequence);
    const position = contents?.find(sequence) ?? -1;
    if (contents === null || position < 0) {
      return noRecord;
    }
    contents.describe(position, view);
    const isSame = subject.equalsAt(view.bytes, view.subjectStart, view.subjectLength);
    return isSame ? contents.previousAt(position) : noRecord;
  }

  // --- searching

  nextMatch(index: MessageIndex, matcher: SubjectMatcher, from: number, below: number): number {
    const upTo = Math.min(below, this.firstLocalSequence) - 1;
    for (const object of this.between(from, upTo)) {
      const start = index.nextPresent(Math.max(from, object.firstSequence));
      const matches = start <= object.lastSequence ? this.#matchesOf(object, matcher) : null;
      if (matches === null || matches.last < start) {
        continue;
      }
      const contents = this.indexes.get(object);
      for (
        let at = contents.findFrom(Math.max(start, matches.first));
        at < contents.messages;
        at++
      ) {
        if (matches.ids[contents.subjectAt(at)] === 1 && index.isPresent(contents.sequenceAt(at))) {
          return Math.min(contents.sequenceAt(at), upTo + 1);
        }
      }
    }
    return upTo + 1;
  }

  previousMatch(index: MessageIndex, matcher: SubjectMatcher, from: number, upTo: number): number {
    const { objects } = this;
    for (let next = Math.min(positionOf(objects, upTo), objects.length - 1); next >= 0; next--) {
      const object = objects[next];
      if (object === undefined || object.lastSequence < Math.max(from, index.state.firstSequence)) {
        break;
      }
      const start = index.previousPresent(Math.min(upTo, object.lastSequence));
      const found = start < object.firstSequence ? 0 : this.#lastIn(index, object, matcher, start);
      if (found > 0) {
        return found;
      }
    }
    return 0;
  }

  countMatches(index: MessageIndex, matcher: SubjectMatcher, from: number, to: number): number {
    let count = 0;
    for (const object of this.between(from, to)) {
      const first = Math.max(from, object.firstSequence);
      const last = Math.min(to, object.lastSequence);
      const present = index.countBetween(first, last);
      const matches = present === 0 ? null : this.#matchesOf(object, matcher);
      if (matches === null || matches.messages === 0) {
        continue;
      }
      if (present === object.messages || matches.messages === object.messages) {
        count += Math.min(present, matches.messages);
        continue;
      }
      const contents = this.indexes.get(object);
      for (
        let at = contents.findFrom(first);
        at < contents.messages && contents.sequenceAt(at) <= last;
        at++
      ) {
        const isMatch = matches.ids[contents.subjectAt(at)] === 1;
        count += isMatch && index.isPresent(contents.sequenceAt(at)) ? 1 : 0;
      }
    }
    return count;
  }

  /**
   * Returns the first present message from `from` on that is in no object's range, or a sequence
   * after the last one.
   */
  firstUncovered(index: MessageIndex, from: number): number {
    let next = index.nextPresent(from);
    for (const object of this.between(next, this.uploadedSequence)) {
      if (next < object.firstSequence) {
        break;
      }
      next = Math.max(next, index.nextPresent(object.lastSequence + 1));
    }
    return next;
  }

  // --- changing a store's index

  /**
   * Appends the objects' messages from `from` up to `below`, except for those in `removed`. The
   * messages of an object whose index is unreadable are added to `missing` instead.
   */
  appendTo(
    index: MessageIndex,
    from: number,
    below: number,
    removed: SequenceView,
    missing: SequenceSet,
  ): void {
    const start = Math.max(from, index.state.lastSequence + 1);
    for (const object of this.between(start, below - 1)) {
      const first = removed.nextAbsent(Math.max(start, object.firstSequence));
      const last = Math.min(object.lastSequence, below - 1);
      const contents = first > last ? null : attemptRead(() => this.indexes.get(object));
      if (contents === "unavailable") {
        missing.addRange(first, last);
        removed.eachRun((gap, end) => {
          missing.removeRange(gap, Math.min(end, last));
          return end < last;
        }, first);
      } else if (contents !== null) {
        this.appendContents(index, contents, first, last, removed);
      }
    }
    index.skipTo(below);
  }

  /** Appends one object's messages from `first` to `last`, except for those in `removed`. */
  appendContents(
    index: MessageIndex,
    contents: ObjectIndex,
    first: number,
    last: number,
    removed: SequenceView,
  ): void {
    for (
      let at = contents.findFrom(first);
      at < contents.messages && contents.sequenceAt(at) <= last;
      at++
    ) {
      if (!removed.has(contents.sequenceAt(at))) {
        index.added(this.#messageAt(contents, at), this.#subject, costOf(this.#view));
      }
    }
  }

  /** Adds a lost message back. Returns false if no object has it. */
  restoreTo(index: MessageIndex, sequence: number): boolean {
    const contents = this.#indexWith(sequence);
    const position = contents?.find(sequence) ?? -1;
    if (contents === null || position < 0) {
      return false;
    }
    const message = this.#messageAt(contents, position);
    index.restored({ ...message, subject: this.#subject.text }, costOf(this.#view));
    return true;
  }

  /**
   * Removes a present message. Returns false, and changes nothing, if no object has it. The first
   * time is left outdated.
   */
  removeFrom(index: MessageIndex, sequence: number): boolean {
    const contents = this.#indexWith(sequence);
    const position = contents?.find(sequence) ?? -1;
    if (contents === null || position < 0) {
      return false;
    }
    contents.describe(position, this.#view);
    index.removed(this.#view, costOf(this.#view), contents.previousAt(position));
    return true;
  }

  /**
   * Removes the first object's messages below `below` in one step, by their totals per subject.
   * Returns false if they have to be removed one by one. The first time is left outdated.
   */
  removeHeadFrom(index: MessageIndex, below: number): boolean {
    const { firstSequence } = index.state;
    const object = this.objectFrom(firstSequence);
    const end = Math.min(below, this.firstLocalSequence, (object?.lastSequence ?? 0) + 1);
    const present = index.countBetween(firstSequence, end - 1);
    if (object === null || firstSequence < object.firstSequence || present === 0) {
      return false;
    }
    // During recovery, the index may have messages that the object lacks, so equal counts prove
    // nothing unless there are no gaps.
    const span = object.lastSequence - object.firstSequence + 1;
    const isWhole = present === span && object.messages === span;
    if (index.isObserved || (!isWhole && present < minBulkMessages)) {
      return false;
    }
    const contents = this.indexes.get(object);
    const totals = isWhole ? contents.subjects : this.#totalsBelow(index, contents, end);
    if (totals.messages.reduce((sum, count) => sum + count, 0) !== present) {
      return false;
    }
    const { starts, lengths } = contents.subjects;
    for (const [id, count] of totals.messages.entries()) {
      if (count > 0) {
        const subject = this.#subject.point(contents.bytes, starts[id] ?? 0, lengths[id] ?? 0);
        index.uncountBelow(end, subject, count, totals.costs[id] ?? 0);
      }
    }
    index.removedBelow(end);
    return true;
  }

  // --- internals

  #indexWith(sequence: number): ObjectIndex | null {
    const object = this.objectFrom(sequence);
    return object === null || sequence < object.firstSequence ? null : this.indexes.get(object);
  }

  /** Also sets the scratch view and subject. */
  #messageAt(contents: ObjectIndex, position: number): NewMessage {
    const view = this.#view;
    const message = this.#message;
    contents.describe(position, view);
    message.sequence = view.sequence;
    message.timeMicros = view.timeMicros;
    message.restNanos = view.restNanos;
    message.expiresMicros = view.expiresMicros;
    message.tags = contents.tagsAt(position);
    this.#subject.point(view.bytes, view.subjectStart, view.subjectLength);
    return message;
  }

  #totalsBelow(
    index: MessageIndex,
    contents: ObjectIndex,
    below: number,
  ): { readonly messages: Uint32Array; readonly costs: Float64Array } {
    const messages = new Uint32Array(contents.subjects.count);
    const costs = new Float64Array(contents.subjects.count);
    let at = contents.findFrom(index.state.firstSequence);
    for (; at < contents.messages && contents.sequenceAt(at) < below; at++) {
      if (index.isPresent(contents.sequenceAt(at))) {
        const id = contents.subjectAt(at);
        contents.describe(at, this.#view);
        messages[id] = (messages[id] ?? 0) + 1;
        costs[id] = (costs[id] ?? 0) + costOf(this.#view);
      }
    }
    return { messages, costs };
  }

  #lastIn(
    index: MessageIndex,
    object: RemoteObject,
    matcher: SubjectMatcher,
    upTo: number,
  ): number {
    const matches = this.#matchesOf(object, matcher);
    const contents = this.indexes.get(object);
    const end = matches.first > upTo ? 0 : contents.findFrom(Math.min(upTo, matches.last) + 1);
    for (let at = end - 1; at >= 0; at--) {
      if (matches.ids[contents.subjectAt(at)] === 1 && index.isPresent(contents.sequenceAt(at))) {
        return contents.sequenceAt(at);
      }
    }
    return 0;
  }

  /** The last result is kept, because a consumer searches the same object many times. */
  #matchesOf(object: RemoteObject, matcher: SubjectMatcher): Matches {
    if (this.#matches?.object === object && this.#matches.matcher === matcher) {
      return this.#matches;
    }
    const { bytes, subjects } = this.indexes.get(object);
    const ids = new Uint8Array(subjects.count);
    const matches = { matcher, object, ids, messages: 0, first: Number.MAX_SAFE_INTEGER, last: 0 };
    for (let id = 0; id < subjects.count; id++) {
      if (matcher.matchesAt(bytes, subjects.starts[id] ?? 0, subjects.lengths[id] ?? 0)) {
        ids[id] = 1;
        matches.messages += subjects.messages[id] ?? 0;
        matches.first = Math.min(matches.first, subjects.firstSequences[id] ?? 0);
        matches.last = Math.max(matches.last, subjects.lastSequences[id] ?? 0);
      }
    }
    this.#matches = matches;
    return matches;
  }
}

function costOf(view: MessageView): number {
  return messageCost("file", view.subjectLength, view.headerLength, view.bodyLength);
}
