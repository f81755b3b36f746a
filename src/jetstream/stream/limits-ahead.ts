// What has to go for the limits of a stream with replicas, all at once and as few entries: there nothing is removed before it is
// committed. It proposes nothing itself.

import { messageCost } from "../store/message-cost.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { StreamEntry } from "./stream-entry.ts";

export function isOverLimits(config: StreamConfig, messages: number, bytes: number): boolean {
  const { discard, maxMessages, maxBytes } = config;
  const isOver = (maxMessages > 0 && messages > maxMessages) || (maxBytes > 0 && bytes > maxBytes);
  return discard === "old" && messages > 0 && isOver;
}

export class LimitsAhead {
  readonly #store: MessageStore;
  readonly #config: StreamConfig;
  readonly #message: MessageView = new MessageView();
  /** Of subjects that have one too many, the oldest. */
  readonly #replaced: Set<number> = new Set();
  /** Of the others, below where they lose all. */
  readonly #cuts: Map<string, number> = new Map();
  /** That are left then; exact only while the stream is over its limits. */
  #messages: number;
  #bytes: number;

  constructor(store: MessageStore, config: StreamConfig) {
    this.#store = store;
    this.#config = config;
    this.#messages = store.state.messages;
    this.#bytes = store.state.bytes;
  }

  /** `isAll`: no other subject has too many. What subjects give up comes first, and may be all that the stream needs. */
  entriesFor(subjects: ReadonlySet<string>, isAll: boolean): readonly StreamEntry[] {
    for (const subject of this.#config.maxMessagesPerSubject > 0 ? subjects : []) {
      this.#takeExcessOf(subject);
    }
    const { firstSequence } = this.#store.state;
    let below = isAll ? this.#firstThatFits() : firstSequence;
    // Keys that are written in turn replace the oldest messages of the stream.
    while (this.#replaced.has(below)) {
      below++;
    }
    const entries = Array.from(this.#cuts, ([filter, cut]) => purgeOf(filter, cut));
    if (below > firstSequence) {
      entries.push(purgeOf("", below));
    }
    for (const sequence of this.#replaced) {
      if (sequence >= below) {
        entries.push({ kind: "remove", sequence, erases: false, isAcknowledged: false });
      }
    }
    return entries;
  }

  #takeExcessOf(subject: string): void {
    const store = this.#store;
    const message = this.#message;
    const { messages = 0, first = 0 } = store.subjectTotals(subject) ?? {};
    const excess = messages - this.#config.maxMessagesPerSubject;
    if (excess === 1) {
      this.#replaced.add(first);
      if (this.#isOver && store.read(first, message)) {
        this.#discount(message);
      }
    } else if (excess > 1) {
      const wanted = new SubjectFilter([subject]);
      let next = first;
      for (let left = excess; left > 0 && store.next(wanted, next, message); left--) {
        this.#discount(message);
        next = message.sequence + 1;
        this.#cuts.set(subject, next);
      }
    }
  }

  #firstThatFits(): number {
    const message = this.#message;
    let next = this.#store.state.firstSequence;
    while (this.#isOver && this.#store.next(SubjectFilter.all, next, message)) {
      const { sequence } = message;
      const cut = this.#cuts.size === 0 ? 0 : (this.#cuts.get(message.subject) ?? 0);
      if (sequence >= cut && !this.#replaced.has(sequence)) {
        this.#discount(message);
      }
      next = sequence + 1;
    }
    return next;
  }

  get #isOver(): boolean {
    return isOverLimits(this.#config, this.#messages, this.#bytes);
  }

  #discount({ subjectLength, headerLength, bodyLength }: MessageView): void {
    this.#messages--;
    this.#bytes -= messageCost(this.#config.storage, subjectLength, headerLength, bodyLength);
  }
}

function purgeOf(filter: string, below: number): StreamEntry {
  return { kind: "purge", filter, below, isFew: true };
}
