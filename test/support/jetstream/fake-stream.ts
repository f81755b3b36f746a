// Implements a minimal stream from a memory store and its listeners. Stored messages become durable
// and visible at the end of the turn, or when the test says so.

import type { AccountClient } from "../../../src/jetstream/client/account-client.ts";
import { MemoryStore } from "../../../src/jetstream/store/memory/memory-store.ts";
import { runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import type { StreamConfig } from "../../../src/jetstream/stream/config/stream-config.ts";
import { Scans } from "../../../src/jetstream/stream/scans.ts";
import type { OnStreamDone, StreamAccess } from "../../../src/jetstream/stream/stream-access.ts";
import type { StreamListener } from "../../../src/jetstream/stream/stream-listener.ts";

const encoder = new TextEncoder();
const none = new Uint8Array(0);

interface Listening {
  stored: number;
  isAwake: boolean;
}

export class FakeStream implements StreamAccess {
  readonly account = "A";
  readonly name = "S";
  readonly createdNanos = 0n;
  readonly config: StreamConfig;
  readonly store: MemoryStore = new MemoryStore({
    firstSequence: 1,
    cost: "memory",
    onWritten: () => undefined,
  });
  readonly accountClient: AccountClient;
  readonly scans: Scans = Scans.immediate();
  visibleSequence = 0;
  readonly guarded: StreamAccess["guarded"] = (work) => work;
  readonly acknowledgements: number[] = [];
  readonly #listeners: Map<StreamListener, Listening> = new Map();
  readonly #view: MessageView = new MessageView();

  constructor(accountClient: AccountClient, config: StreamConfig) {
    this.accountClient = accountClient;
    this.config = config;
  }

  /** Stores a message. It is not visible until show() is called. */
  add(subject: string, timeMicros: number, body: Uint8Array = encoder.encode("x")): void {
    this.store.append(
      runOfOne({
        sequence: this.store.state.lastSequence + 1,
        timeMicros,
        restNanos: 0,
        subject,
        headerBytes: none,
        headerStart: 0,
        headerLength: 0,
        bodyBytes: body,
        bodyStart: 0,
        bodyLength: body.length,
        expiresMicros: 0,
        tags: 0,
      }),
    );
    for (const [listener, listening] of this.#listeners) {
      if (listener.filter.matches(subject)) {
        listening.stored++;
      }
    }
  }

  /** Makes all added messages available for delivery. */
  show(): void {
    const before = this.visibleSequence;
    this.store.settle();
    this.visibleSequence = this.store.state.lastSequence;
    for (const [listener, { isAwake }] of [...this.#listeners]) {
      const isWanted = this.store.next(listener.filter, before + 1, this.#view);
      if (isAwake && isWanted) {
        listener.onStored(this.visibleSequence);
      }
    }
  }

  remove(sequence: number): boolean {
    if (!this.store.read(sequence, this.#view)) {
      return false;
    }
    const { subject } = this.#view;
    this.store.remove(sequence, false);
    for (const listener of [...this.#listeners.keys()]) {
      if (listener.filter.matches(subject)) {
        listener.onRemoved(sequence);
      }
    }
    return true;
  }

  storedFor(listener: StreamListener): number {
    return this.#listeners.get(listener)?.stored ?? 0;
  }

  earliestFor(_listener: StreamListener, from: number): number {
    return from;
  }

  listen(listener: StreamListener): Disposable {
    this.#listeners.set(listener, { stored: 0, isAwake: false });
    return { [Symbol.dispose]: (): void => void this.#listeners.delete(listener) };
  }

  setAwake(listener: StreamListener, isAwake: boolean): void {
    const listening = this.#listeners.get(listener);
    if (listening !== undefined) {
      listening.isAwake = isAwake;
    }
  }

  acknowledged(_listener: StreamListener, sequence: number): void {
    this.acknowledgements.push(sequence);
  }

  reconcile(): void {}

  retire(): void {
    // This stream retains all messages.
  }

  removeMessage(sequence: number, _erases: boolean, onDone: OnStreamDone): boolean {
    const isThere = this.remove(sequence);
    onDone(null);
    return isThere;
  }

  /** Removes the messages that match the filter, or all messages if it is empty. */
  purge({ filter }: { readonly filter: string }): number {
    const wanted = new SubjectFilter(filter === "" ? [] : [filter]);
    let count = 0;
    for (let next = 1; this.store.next(wanted, next, this.#view); next++) {
      next = this.#view.sequence;
      const { subject } = this.#view;
      this.store.remove(next, false);
      for (const listener of this.#listeners.keys()) {
        listener.backlog?.removedMany(listener.filter.matches(subject) ? [next] : []);
      }
      count++;
    }
    for (const listener of [...this.#listeners.keys()]) {
      listener.onPurged();
    }
    return count;
  }
}
