// Queues the gets of a stream that wait for the disk. Each connection has its own queue, which its
// later gets join, so that it receives the responses in order and delays no other connection. The
// messages of several gets are loaded at once.

import { required } from "../../../base/assert.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { Backlog } from "../../../broker/subscriber.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { AccountClient } from "../../client/account-client.ts";
import { isTimeCold, readMessage } from "../../store/message-reads.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";

/** The gets of one connection whose messages are loaded at once. */
const maxLoadingGets = 16;
/** With this many waiting gets on a stream, a connection is not read any further. */
const maxGetsBeforeStall = 2048;
/**
 * With this many waiting gets in a stream, each further one has an earlier one served by a blocking
 * read.
 */
const maxWaitingGets = 16_384;

/**
 * The slot of the connection that a direct get arrived on. The gets of the JetStream API share one
 * queue.
 */
export type GetOrigin = PassingMessage["origin"] | "api";

export interface WaitingGet {
  /** The message to load in advance, or 0. */
  readonly sequence: number;
  /**
   * Responds, or returns false directly after a cold read. It must not return false unless
   * `mayWait` is set.
   */
  attempt(mayWait: boolean): boolean;
}

interface WaitingGetsDeps {
  readonly store: MessageStore;
  readonly accountClient: AccountClient;
  readonly timers: Timers;
  guarded(work: () => unknown): () => unknown;
}

class GetQueue implements Backlog {
  readonly gets: WaitingGet[] = [];
  /** The number of leading gets whose messages have been requested. */
  requested = 0;

  get isHigh(): boolean {
    return this.gets.length >= maxGetsBeforeStall;
  }
}

/** All streams share these views, because each is only used within a call. */
const served: MessageView = new MessageView();
const probe: MessageView = new MessageView("background");

export class WaitingGets {
  readonly #stream: WaitingGetsDeps;
  /** By connection ID, because a new connection must not inherit the queue of its slot. */
  #queues: Map<number, GetQueue> | null = null;
  #count = 0;

  constructor(stream: WaitingGetsDeps) {
    this.#stream = stream;
  }

  has(origin: GetOrigin): boolean {
    return this.#count > 0 && this.#queues?.has(this.#keyOf(origin)) === true;
  }

  /** Call it while a request of this origin is being delivered. */
  applyBackPressure(origin: GetOrigin): void {
    const queue = this.#queues?.get(this.#keyOf(origin));
    if (queue?.isHigh === true) {
      this.#stream.accountClient.slowPublisher(queue);
    }
  }

  /**
   * `respond` receives the message even if it is removed meanwhile, or null if it cannot be read or
   * the sequence is 0.
   */
  addMessage(
    origin: GetOrigin,
    sequence: number,
    respond: (message: MessageView | null) => void,
  ): void {
    const { store } = this.#stream;
    const attempt = (mayWait: boolean): boolean => {
      served.coldMode = mayWait ? "background" : "blocking";
      served.isCold = false;
      const isFound =
        sequence > 0 &&
        (store.pins?.readCopy(sequence, served) === true ||
          readMessage(store, sequence, served) === "found");
      if (served.isCold) {
        return false;
      }
      store.pins?.unpin(sequence);
      respond(isFound ? served : null);
      return true;
    };
    store.pins?.pin(sequence);
    this.add(origin, { sequence, attempt });
  }

  /**
   * Returns false if a search for this time needs no load. Otherwise `respond` is called in its
   * turn, after those loads.
   */
  awaitsTime(origin: GetOrigin, nanos: bigint | null, respond: () => void): boolean {
    const { store } = this.#stream;
    const attempt = (mayWait: boolean): boolean => {
      const isReady = !(mayWait && isTimeCold(store, nanos, probe));
      if (isReady) {
        respond();
      }
      return isReady;
    };
    const isCold = isTimeCold(store, nanos, probe);
    if (isCold) {
      this.add(origin, { sequence: 0, attempt });
    }
    return isCold;
  }

  add(origin: GetOrigin, get: WaitingGet): void {
    this.#queues ??= new Map();
    const key = this.#keyOf(origin);
    const known = this.#queues.get(key);
    const queue = known ?? new GetQueue();
    queue.gets.push(get);
    this.#count++;
    if (known === undefined) {
      this.#queues.set(key, queue);
      this.#serve(key, queue);
    } else if (this.#count > maxWaitingGets) {
      this.#serveFirst(queue, false);
    } else {
      this.#loadAhead(queue);
    }
  }

  /** Serves all waiting gets with blocking reads, before the store is closed or replaced. */
  finish(): void {
    for (const [key, queue] of this.#queues ?? []) {
      while (queue.gets.length > 0) {
        this.#serveFirst(queue, false);
      }
      this.#queues?.delete(key);
    }
  }

  #keyOf(origin: GetOrigin): number {
    return origin === "api" ? -1 : (this.#stream.accountClient.connectionIdAt?.(origin) ?? 0);
  }

  /**
   * Serves gets until the queue is empty, or has to wait for the disk, the client or the next turn.
   */
  #serve(key: number, queue: GetQueue): void {
    const { store, accountClient, timers } = this.#stream;
    const { requests } = timers.scheduler;
    const resume = this.#stream.guarded(() => this.#serve(key, queue));
    while (queue.gets.length > 0) {
      if (!this.#serveFirst(queue, true)) {
        required(store.whenReadable(resume), "a cold read has no load");
        queue.requested ||= 1;
        this.#loadAhead(queue);
        return;
      }
      if (queue.gets.length > 0 && accountClient.mustWait(resume)) {
        return;
      }
      if (queue.gets.length > 0 && requests.isSpent) {
        requests.add("cold reads", resume);
        return;
      }
    }
    if (this.#queues?.get(key) === queue) {
      this.#queues.delete(key);
    }
  }

  #serveFirst(queue: GetQueue, mayWait: boolean): boolean {
    // A response can cause further requests at once, so the get must not be in the queue meanwhile.
    const get = required(queue.gets.shift(), "a waiting get");
    if (!get.attempt(mayWait)) {
      queue.gets.unshift(get);
      return false;
    }
    this.#count--;
    queue.requested = Math.max(0, queue.requested - 1);
    return true;
  }

  #loadAhead(queue: GetQueue): void {
    while (queue.requested < Math.min(queue.gets.length, maxLoadingGets)) {
      const sequence = queue.gets.at(queue.requested++)?.sequence ?? 0;
      if (sequence > 0) {
        readMessage(this.#stream.store, sequence, probe);
      }
    }
  }
}
