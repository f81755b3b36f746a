// Reads subscriptions and interest changes from the WASM module's memory.

import { textAt } from "../base/text.ts";
import type {
  InterestChange,
  InterestSource,
  InterestStatistics,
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

export class SubscriptionReader {
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  readonly #words: Int32Array;

  readonly #stage: Stage;

  constructor(exports: FabricExports, bytes: Uint8Array, words: Int32Array, stage: Stage) {
    this.#exports = exports;
    this.#stage = stage;
    this.#bytes = bytes;
    this.#words = words;
  }

  #text(start: number, length: number): string {
    return textAt(this.#bytes, start, length);
  }

  describe(ref: SubscriptionRef): SubscriptionDetail {
    const exports = this.#exports;
    const handle = ref | 0;
    const read = (which: number): number => exports.subscriptionField(handle, which);
    const subjectLength = exports.subscriptionSubject(handle);
    const subject = this.#text(unsigned(exports.subjectText()), subjectLength);
    const queue = this.#text(unsigned(exports.subscriptionQueue(handle)), read(field.queueLength));
    const isInternal = read(field.isInternal) !== 0;
    return {
      ref,
      slot: read(field.slot) as SlotIndex,
      account: read(field.account) as AccountIndex,
      subject,
      queue,
      sid: isInternal ? "" : this.#text(read(field.sidAddress), read(field.sidLength)),
      delivered: read(field.delivered),
      max: read(field.max),
      isShadow: read(field.isShadow) !== 0,
    };
  }

  /** The slot's own subscription with that sid, or 0. */
  find(slot: SlotIndex, sid: string): SubscriptionRef {
    const { start, length } = this.#stage.text(sid);
    const handle = this.#exports.findSubscription(slot, start | 0, length);
    this.#stage.clear();
    return unsigned(handle) as SubscriptionRef;
  }

  pageOf(slot: SlotIndex, { after, listed, max }: SubscriptionPage): readonly SubscriptionDetail[] {
    const exports = this.#exports;
    const isThere = after !== null && this.find(slot, after.sid) === after.ref;
    const details: SubscriptionDetail[] = [];
    // If the last listed subscription was removed, start from the first and skip the others that
    // were already listed.
    let left = isThere ? 0 : listed - 1;
    let ref = isThere
      ? exports.nextSubscriptionOf(after.ref | 0)
      : exports.firstSubscriptionOf(slot);
    for (; ref !== 0 && details.length < max; ref = exports.nextSubscriptionOf(ref)) {
      if (exports.subscriptionField(ref, field.isShadow) !== 0) {
        continue;
      }
      if (left > 0) {
        left--;
      } else {
        details.push(this.describe(unsigned(ref) as SubscriptionRef));
      }
    }
    return details;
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
    return Array.from(this.#collected(count), (ref) => this.describe(ref as SubscriptionRef));
  }

  #collected(count: number): Int32Array {
    const first = unsigned(this.#exports.collected()) / 4;
    return this.#words.slice(first, first + count);
  }
}
