// Reads subscriptions and interest changes from the WASM module's memory.

import { textAt } from "../base/text.ts";
import type {
  InterestChange,
  InterestSource,
  InterestStatistics,
  SubjectPage,
  SubjectRun,
  SubscriptionPage,
} from "./fabric.ts";
import type {
  AccountIndex,
  SlotIndex,
  SubscriptionDetail,
  SubscriptionRef,
} from "./fabric-handles.ts";
import { type FabricExports, unsigned } from "./module.ts";
import type { Stage } from "./staged-text.ts";

/** The field numbers of `subscriptionField` in assembly/subject/inspect.ts. */
const field = {
  slot: 0,
  account: 1,
  sidLength: 2,
  delivered: 3,
  max: 4,
  isShadow: 5,
  sidAddress: 6,
  isInternal: 7,
  queueLength: 8,
} as const;

/** The word offsets of an InterestChange in assembly/subject/interest-feed.ts. */
const changeWord = {
  account: 0,
  source: 1,
  weight: 2,
  subject: 3,
  subjectLength: 4,
  queue: 5,
  queueLength: 6,
  isIncomplete: 7,
} as const;

/** The length of the key that a link's interest has in place of a sid (link-interest.ts). */
const linkKeyBytes = 8;
/** A run of subjects ends with the subject that reaches this length. */
const maxRunBytes = 8192;
const space = 0x20;

export class SubscriptionReader {
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  readonly #words: Int32Array;
  readonly #stage: Stage;
  readonly #subjectStart: number;
  /** The keys of the link interests at which pages have ended. */
  readonly #linkKeys: WeakMap<SubscriptionDetail, Uint8Array> = new WeakMap();
  /** Collects the subjects of a run, so that they are decoded together. */
  #runBytes: Uint8Array = new Uint8Array(0);

  constructor(exports: FabricExports, bytes: Uint8Array, words: Int32Array, stage: Stage) {
    this.#exports = exports;
    this.#stage = stage;
    this.#bytes = bytes;
    this.#words = words;
    this.#subjectStart = unsigned(exports.subjectText());
  }

  #text(start: number, length: number): string {
    return textAt(this.#bytes, start, length);
  }

  describe(ref: SubscriptionRef): SubscriptionDetail {
    const slot = this.#field(ref, field.slot) as SlotIndex;
    const isShadow = this.#field(ref, field.isShadow) !== 0;
    return this.#describe(ref, slot, isShadow, this.#field(ref, field.isInternal) !== 0);
  }

  #field(ref: SubscriptionRef, which: number): number {
    return this.#exports.subscriptionField(ref | 0, which);
  }

  #subjectOf(ref: SubscriptionRef): string {
    return this.#text(this.#subjectStart, this.#exports.subscriptionSubject(ref | 0));
  }

  /** Calls into the module are most of the cost of a list, so known fields are not read again. */
  #describe(
    ref: SubscriptionRef,
    slot: SlotIndex,
    isShadow: boolean,
    isInternal: boolean,
  ): SubscriptionDetail {
    const exports = this.#exports;
    const queueLength = this.#field(ref, field.queueLength);
    const sidLength = isInternal ? 0 : this.#field(ref, field.sidLength);
    return {
      ref,
      slot,
      account: this.#field(ref, field.account) as AccountIndex,
      subject: this.#subjectOf(ref),
      queue:
        queueLength === 0
          ? ""
          : this.#text(unsigned(exports.subscriptionQueue(ref | 0)), queueLength),
      sid: sidLength === 0 ? "" : this.#text(this.#field(ref, field.sidAddress), sidLength),
      delivered: this.#field(ref, field.delivered),
      max: this.#field(ref, field.max),
      isShadow,
    };
  }

  /** The slot's own subscription with that sid, or 0. */
  find(slot: SlotIndex, sid: string): SubscriptionRef {
    const { start, length } = this.#stage.text(sid);
    const handle = this.#exports.findSubscription(slot, start | 0, length);
    this.#stage.clear();
    return unsigned(handle) as SubscriptionRef;
  }

  /** Whether the last subscription of a page still exists. Its memory may have been reused. */
  #exists(slot: SlotIndex, last: SubscriptionDetail): boolean {
    const key = this.#linkKeys.get(last);
    if (key === undefined) {
      return this.find(slot, last.sid) === last.ref;
    }
    const start = this.#stage.allocate(key.length);
    this.#stage.put(start, key);
    const handle = this.#exports.findSubscription(slot, start | 0, key.length);
    this.#stage.clear();
    return unsigned(handle) === last.ref;
  }

  pageOf(slot: SlotIndex, page: SubscriptionPage): readonly SubscriptionDetail[] {
    const details: SubscriptionDetail[] = [];
    let ref = this.#firstOfPage(slot, page);
    while (ref !== 0 && details.length < page.max) {
      const next = this.#nextOwn(ref);
      const isLast = next === 0 || details.length === page.max - 1;
      details.push(isLast ? this.#endOfPage(slot, ref) : this.#describe(ref, slot, false, false));
      ref = next;
    }
    return details;
  }

  subjectsOf(slot: SlotIndex, page: SubscriptionPage): SubjectPage {
    const runs: SubjectRun[] = [];
    let ref = this.#firstOfPage(slot, page);
    let last = ref;
    let left = page.max;
    while (ref !== 0 && left > 0) {
      const account = this.#field(ref, field.account) as AccountIndex;
      let count = 0;
      let queueCount = 0;
      let end = 0;
      do {
        end = this.#appendSubject(ref, end);
        count++;
        queueCount += this.#field(ref, field.queueLength) === 0 ? 0 : 1;
        last = ref;
        ref = this.#nextOwn(ref);
      } while (
        ref !== 0 &&
        count < left &&
        end < maxRunBytes &&
        this.#field(ref, field.account) === account
      );
      runs.push({ account, subjects: textAt(this.#runBytes, 0, end - 1), count, queueCount });
      left -= count;
    }
    return { runs, last: left > 0 || last === 0 ? null : this.#endOfPage(slot, last) };
  }

  /** Writes the subject and a space into `#runBytes`, and returns the offset after them. */
  #appendSubject(ref: SubscriptionRef, offset: number): number {
    const length = this.#exports.subscriptionSubject(ref | 0);
    if (offset + length >= this.#runBytes.length) {
      const larger = new Uint8Array(2 * maxRunBytes + length);
      larger.set(this.#runBytes.subarray(0, offset));
      this.#runBytes = larger;
    }
    const from = this.#bytes;
    const start = this.#subjectStart;
    const to = this.#runBytes;
    for (let at = 0; at < length; at++) {
      to[offset + at] = from[start + at] ?? 0;
    }
    to[offset + length] = space;
    return offset + length + 1;
  }

  #endOfPage(slot: SlotIndex, ref: SubscriptionRef): SubscriptionDetail {
    const detail = this.#describe(ref, slot, false, false);
    if (detail.sid === "") {
      const key = this.#field(ref, field.sidAddress);
      this.#linkKeys.set(detail, this.#bytes.slice(key, key + linkKeyBytes));
    }
    return detail;
  }

  /** Returns 0 if the page is empty. */
  #firstOfPage(slot: SlotIndex, { after, listed }: SubscriptionPage): SubscriptionRef {
    if (after !== null && this.#exists(slot, after)) {
      return this.#nextOwn(after.ref);
    }
    // If the last listed subscription was removed, start from the first and skip the others that
    // were already listed.
    let ref = this.#skipShadows(this.#exports.firstSubscriptionOf(slot));
    for (let left = listed - 1; left > 0 && ref !== 0; left--) {
      ref = this.#nextOwn(ref);
    }
    return ref;
  }

  /** The slot's next subscription that is not a shadow, or 0. */
  #nextOwn(ref: SubscriptionRef): SubscriptionRef {
    return this.#skipShadows(this.#exports.nextSubscriptionOf(ref | 0));
  }

  #skipShadows(first: number): SubscriptionRef {
    let ref = first;
    while (ref !== 0 && this.#exports.subscriptionField(ref, field.isShadow) !== 0) {
      ref = this.#exports.nextSubscriptionOf(ref);
    }
    return unsigned(ref) as SubscriptionRef;
  }

  ofSlot(slot: SlotIndex): readonly SubscriptionDetail[] {
    const details: SubscriptionDetail[] = [];
    let ref = this.#exports.firstSubscriptionOf(slot);
    while (ref !== 0) {
      details.push(this.describe(unsigned(ref) as SubscriptionRef));
      ref = this.#exports.nextSubscriptionOf(ref);
    }
    return details;
  }

  /** Returns null if there are no more changes. */
  takeChange(): InterestChange | null {
    const first = unsigned(this.#exports.takeInterestChange()) / 4;
    return first === 0 ? null : this.#changeAt(first);
  }

  #changeAt(first: number): InterestChange {
    const word = (which: number): number => this.#words[first + which] ?? 0;
    return {
      account: word(changeWord.account) as AccountIndex,
      subject: this.#text(word(changeWord.subject), word(changeWord.subjectLength)),
      queue: this.#text(word(changeWord.queue), word(changeWord.queueLength)),
      source: word(changeWord.source) as InterestSource,
      weight: word(changeWord.weight),
      isIncomplete: word(changeWord.isIncomplete) !== 0,
    };
  }

  statistics(): InterestStatistics {
    const exports = this.#exports;
    return {
      subscriptions: exports.accountCounter(0, 4),
      cachedSubjects: exports.cachedSubjectCount(),
      inserts: exports.insertedCount(),
      removes: exports.removedCount(),
      matches: exports.matchedCount(),
      cacheHits: exports.cacheHits(),
      maxFanout: exports.largestFanout(),
      averageFanout: exports.averageFanout(),
    };
  }

  /** `handleOf` returns 0 if the account is closed. */
  *ofAccount(handleOf: () => number, limit: number): Generator<SubscriptionDetail> {
    const exports = this.#exports;
    let refs: Int32Array = new Int32Array();
    let removes = -1;
    for (let index = 0; index === 0 || index < refs.length; index++) {
      if (exports.removedCount() !== removes) {
        // The memory of removed subscriptions may have been reused, so collect the list again.
        removes = exports.removedCount();
        const handle = handleOf();
        refs = this.#collected(handle === 0 ? 0 : exports.walkAccount(handle, limit));
      }
      const ref = refs[index];
      if (ref !== undefined) {
        yield this.describe(ref as SubscriptionRef);
      }
    }
  }

  /** Describes the subscriptions collected by the module's last lookup. */
  found(count: number): readonly SubscriptionDetail[] {
    const first = unsigned(this.#exports.collected()) / 4;
    const details: SubscriptionDetail[] = [];
    for (let at = first; at < first + count; at++) {
      details.push(this.describe(this.#words[at] as SubscriptionRef));
    }
    return details;
  }

  #collected(count: number): Int32Array {
    const first = unsigned(this.#exports.collected()) / 4;
    return this.#words.slice(first, first + count);
  }
}
