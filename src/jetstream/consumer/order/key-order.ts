// Orders a consumer's first deliveries per key. A message whose key is busy is backlogged, and a
// key is freed only when the change that ended its message is durable. The ledger persists which
// messages are backlogged; their keys are read from the stream.

import { assert } from "../../../base/assert.ts";
import { millisPerSecond } from "../../../base/time-units.ts";
import {
  describeMessage,
  isAwaited,
  type ReadResult,
  readMessage,
} from "../../store/message-reads.ts";
import { MessageView } from "../../store/message-view.ts";
import { ReadRetry } from "../../store/read-waits.ts";
import { attemptRead } from "../../store/unreadable.ts";
import { ackPrefix } from "../ack/ack-subject.ts";
import type { KeySource } from "../config/key-order-config.ts";
import type { ConsumerCore, CoreOrder } from "../consumer-core.ts";
import type { CursorOrder } from "../cursor.ts";
import { maxBackloggedSetBytes, type OrderState } from "../state/order-state.ts";
import { type Key, KeyQueues } from "./key-queues.ts";
import { MessageKey } from "./message-key.ts";
import { type BusyKey, type KeyOrderStatus, maxKeysShown, shownKey } from "./order-status.ts";

/**
 * The most keys that an ordered consumer tracks at once. A message with a further key waits until
 * one of them is finished.
 */
const maxKeys = 500_000;
/** The memory use of the backlogged messages is checked after this many additions. */
const memoryCheckInterval = 4096;
/** The most messages that an ordered consumer reads in one turn to find their keys. */
const maxReadsPerTurn = 8192;
/** The number of reads between checks of the turn's time budget. */
const readsAtATime = 512;
/** A key's backlog is checked for consecutive messages each time it has grown by this many. */
const burstCheckInterval = 4096;
const logIntervalMillis = 60_000;

/** All consumers in the process share this view for messages that they read only for their keys. */
const passing: MessageView = new MessageView();

export class KeyOrder implements CursorOrder, CoreOrder {
  readonly #core: ConsumerCore;
  readonly #state: OrderState;
  readonly #messageKey: MessageKey;
  readonly #retry: ReadRetry;
  #queues: KeyQueues;
  /** The messages that keep a key busy, oldest first. */
  readonly #occupants: Map<number, Key> = new Map();
  /** The messages that stopped being pending, blocked or given up in this turn. */
  readonly #left: number[] = [];
  /**
   * After a start, the recovered occupants whose keys have not been read yet, in descending order.
   */
  #unreadOccupants: number[] = [];
  /**
   * The keys of the backlogged messages from this sequence on have not been read yet. 0 if all
   * have.
   */
  #unreadFrom = 0;
  /** First deliveries wait until the recovered state, or a purge, is durable. */
  #phase: "readingOccupants" | "syncing" | "running" = "readingOccupants";
  #awaitsPurge = false;
  /** The number of groups of keys that wait to be freed. */
  #releases = 0;
  /** The key of the message that `read` returned: a ready key, or else the hash of a new one. */
  #offered: Key | null = null;
  #offeredHash = 0;
  #addedSinceCheck = 0;
  #limit = "";
  #loggedAt = Number.NEGATIVE_INFINITY;

  constructor(core: ConsumerCore, source: KeySource) {
    this.#core = core;
    this.#state = core.ledger.orderByKey();
    this.#messageKey = new MessageKey(source, core.deps.random);
    this.#retry = new ReadRetry(core.deps.timers);
    this.#queues = new KeyQueues(this.#state.backlogged);
    this.#state.onLeft = (sequence): void => this.onLeft(sequence);
  }

  get backlogged(): number {
    return this.#state.backlogged.size;
  }

  /** Derives the keys from the ledger, after it was recovered or reset. */
  start(): void {
    const { pending, exceeded } = this.#core.ledger;
    const occupants = [...exceeded.keys()];
    for (let index = pending.first(); index !== -1; index = pending.after(index)) {
      occupants.push(pending.sequence(index));
    }
    this.#unreadOccupants = occupants.sort((one, other) => other - one);
    this.#occupants.clear();
    this.#queues = new KeyQueues(this.#state.backlogged);
    this.#unreadFrom = this.backlogged > 0 ? 1 : 0;
    this.#phase = "readingOccupants";
    this.#work();
  }

  stop(): void {
    this.#retry[Symbol.dispose]();
  }

  // --- delivery

  read(view: MessageView): ReadResult | "later" {
    if (this.#phase !== "running" || this.#awaitsPurge) {
      return "later";
    }
    const { ledger, deps, owner } = this.#core;
    const queues = this.#queues;
    for (let key = queues.nextReady(); key !== null; key = queues.nextReady()) {
      const result = readMessage(deps.stream.store, queues.firstOf(key), view);
      if (result !== "absent") {
        this.#offered = key;
        return result;
      }
      ledger.dropBacklogged(queues.firstOf(key));
    }
    this.#offered = null;
    const result = this.#unreadFrom > 0 ? "later" : this.#readNew(view);
    if (queues.isStarved) {
      owner.touch();
    }
    // A request that does not wait must not end just before a key becomes free.
    const isFreeing = this.#releases > 0 || this.#left.length > 0;
    const isImminent = queues.isStarved || (isFreeing && this.backlogged > 0);
    return result === "absent" && isImminent ? "later" : result;
  }

  /** Reads on in the stream until a message has a free key, and adds the others to the backlog. */
  #readNew(view: MessageView): ReadResult | "later" {
    const { cursor, ledger, owner } = this.#core;
    const queues = this.#queues;
    this.#limit = "";
    for (let reads = 1; this.#mayRead(reads); reads++) {
      const result = cursor.readInSequence(view);
      if (result !== "found") {
        return result;
      }
      this.#offeredHash = this.#messageKey.hashOf(view);
      const key = queues.find(this.#offeredHash);
      if (key === undefined ? this.#hasTooManyKeys() : this.#isBacklogFull()) {
        return "absent";
      }
      if (key === undefined) {
        return "found";
      }
      cursor.advance(view.sequence);
      ledger.addToBacklog(view.sequence);
      queues.append(key, view.sequence);
      owner.touch();
      if (key.overflow % burstCheckInterval === 1) {
        this.#addBurstToBacklog(key, view);
      }
    }
    owner.wantPump();
    return "later";
  }

  /**
   * If the index shows that the messages on this subject are consecutive, adds the rest of them to
   * the backlog without reading them.
   */
  #addBurstToBacklog(key: Key, view: MessageView): void {
    const { cursor, ledger, deps } = this.#core;
    const { store, visibleSequence } = deps.stream;
    if (!this.#messageKey.followsFromSubject || cursor.resume > 0 || key.overflowFrom === 0) {
      return;
    }
    const { subject } = view;
    const totals = attemptRead(() => store.subjectTotals(subject));
    if (totals === null || totals === "unavailable" || isAwaited(store, 0)) {
      return;
    }
    const first = cursor.next;
    const count = Math.min(totals.last, visibleSequence) + 1 - first;
    if (count > 0 && totals.last - totals.first + 1 === totals.messages) {
      cursor.takeRange(first, count);
      ledger.addToBacklog(first, count);
      this.#queues.appendOverflow(key, first + count - 1, count);
    }
  }

  take(sequence: number): void {
    let key = this.#offered;
    if (key === null) {
      this.#core.cursor.advance(sequence);
      key = this.#queues.add(this.#offeredHash);
    } else {
      this.#queues.take(key);
    }
    this.#occupy(key, sequence, this.#core.lastDelivered);
  }

  #occupy(key: Key, sequence: number, since: number): void {
    key.occupants++;
    key.since = since;
    this.#occupants.set(sequence, key);
  }

  #mayRead(reads: number): boolean {
    return (
      reads % readsAtATime !== 0 || (reads < maxReadsPerTurn && !this.#core.deps.turns.isSpent)
    );
  }

  #hasTooManyKeys(): boolean {
    return this.#queues.size >= maxKeys && this.#reach(`${maxKeys} keys are in use`);
  }

  #isBacklogFull(): boolean {
    if (++this.#addedSinceCheck < memoryCheckInterval) {
      return false;
    }
    if (this.#state.backlogged.memoryBytes >= maxBackloggedSetBytes) {
      return this.#reach(`the set of held-back messages takes ${maxBackloggedSetBytes} bytes`);
    }
    this.#addedSinceCheck = 0;
    return false;
  }

  #reach(limit: string): true {
    const core = this.#core;
    this.#limit = limit;
    if (core.now - this.#loggedAt >= logIntervalMillis) {
      this.#loggedAt = core.now;
      core.warn(`has reached a limit of key ordering, so later messages wait: ${limit}`);
    }
    return true;
  }

  // --- freeing keys

  /** The message may no longer keep its key busy. This is checked at the end of the turn. */
  onLeft(sequence: number): void {
    this.#left.push(sequence);
    this.#core.owner.touch();
  }

  /**
   * Called at the end of a turn in which the consumer changed, before acknowledgements are
   * confirmed.
   */
  endTurn(): void {
    if (this.#left.length > 0) {
      this.#releaseLeft();
    }
    this.#work();
  }

  #releaseLeft(): void {
    const keys: Key[] = [];
    for (const sequence of this.#left) {
      const key = this.#occupants.get(sequence);
      if (key !== undefined && !this.#isOccupant(sequence)) {
        this.#occupants.delete(sequence);
        keys.push(key);
      }
    }
    this.#left.length = 0;
    if (keys.length === 0) {
      // A request that does not wait may have been kept for a key to become free.
      this.#core.owner.wantPump();
      return;
    }
    const queues = this.#queues;
    this.#releases++;
    this.#core.whenDurable(() => {
      this.#releases--;
      for (const key of keys) {
        queues.release(key);
      }
      this.#core.owner.wantPump();
    });
  }

  #isOccupant(sequence: number): boolean {
    const { ledger, owner } = this.#core;
    if (ledger.exceeded.has(sequence)) {
      return this.#state.blocked.has(sequence) || owner.deadLetters?.isOwed(sequence) === true;
    }
    return ledger.pending.find(sequence) !== -1;
  }

  /**
   * Messages were purged. A crash could bring them back, so no later message is delivered until the
   * purge is durable.
   */
  onPurged(): void {
    if (!this.#awaitsPurge) {
      this.#awaitsPurge = true;
      this.#core.deps.stream.whenDurable?.((failure) => {
        if (failure === null) {
          this.#awaitsPurge = false;
          this.#core.owner.wantPump();
        }
      });
    }
  }

  /** Delivers a blocked message again, with a new series of attempts. */
  retry(sequence: number): void {
    const key = this.#occupants.get(sequence);
    if (this.#state.blocked.has(sequence)) {
      this.#core.ledger.returnToBacklog(sequence);
      if (this.#phase === "readingOccupants") {
        this.#unreadFrom = 1;
      }
      const isReadLater = this.#unreadFrom > 0 && this.#unreadFrom <= sequence;
      if (key !== undefined && !isReadLater) {
        this.#queues.prepend(key, sequence);
      }
    }
  }

  /** Applies the settings for failed messages to the messages that have already failed. */
  onConfigured(): void {
    const core = this.#core;
    const { blocksOnFailure } = core;
    for (const sequence of core.ledger.exceeded.keys()) {
      if (!blocksOnFailure) {
        core.unblock(sequence, "max_deliver");
      }
      this.onLeft(sequence);
    }
  }

  /** The filter has changed, so some backlogged messages may no longer match. */
  onRefiltered(): void {
    this.#queues.clearLists();
    this.#unreadFrom = 1;
    this.#core.owner.touch();
  }

  // --- reading the keys of messages that the cursor has passed

  #work(): void {
    // During a change of filter, the backlog has messages that only the new filter matches.
    if (this.#retry.isBackingOff || this.#core.isRefiltering) {
      return;
    }
    const { owner, deps } = this.#core;
    for (let reads = 1; this.#mayRead(reads); reads++) {
      const result = this.#step();
      if (result === "unavailable") {
        this.#retry.again(deps.stream.store, () => owner.touch());
        if (reads > 1) {
          owner.wantPump();
        }
        return;
      }
      if (result === "done") {
        this.#retry.succeeded();
        if (reads === 1) {
          return;
        }
        break;
      }
    }
    owner.wantPump();
  }

  #step(): ReadResult | "done" {
    if (this.#phase === "readingOccupants") {
      return this.#readNextOccupant();
    }
    if (this.#unreadFrom > 0) {
      return this.#readNextBacklogged();
    }
    const { size } = this.#queues;
    const sequence = this.#queues.nextToRefill();
    if (sequence === 0) {
      // Requests may be waiting for a starved key that turned out to have no messages left.
      return this.#queues.size < size ? "absent" : "done";
    }
    const result = this.#readBacklogged(sequence);
    if (result === "found") {
      this.#queues.refill(this.#messageKey.hashOf(passing), sequence);
    }
    return result;
  }

  /** Marks the key of the next recovered message as busy. */
  #readNextOccupant(): ReadResult {
    const core = this.#core;
    const { ledger } = core;
    const sequence = this.#unreadOccupants.at(-1);
    if (sequence === undefined) {
      this.#sync();
      return "absent";
    }
    const isOccupant = this.#isOccupant(sequence);
    const result = isOccupant ? this.#readKey(sequence) : "absent";
    if (result === "found") {
      const hash = this.#messageKey.hashOf(passing);
      const key = this.#queues.find(hash);
      const index = ledger.pending.find(sequence);
      if (key !== undefined && index !== -1) {
        // A server that does not order by key has delivered this message too early.
        ledger.returnToBacklog(sequence);
        this.#unreadFrom = 1;
      } else {
        const since = index === -1 ? core.now : Math.min(core.now, ledger.pending.time(index));
        this.#occupy(key ?? this.#queues.add(hash), sequence, since);
      }
    }
    if (result !== "unavailable") {
      this.#unreadOccupants.pop();
    }
    return result;
  }

  /**
   * The recovered state may include acknowledgements that were written but never synced, so it is
   * written again.
   */
  #sync(): void {
    const queues = this.#queues;
    this.#phase = "syncing";
    this.#core.stateStore.writeSnapshot();
    this.#core.whenDurable(() => {
      if (queues === this.#queues) {
        assert(
          this.#phase !== "readingOccupants",
          "delivery by key begins after all keys are claimed",
        );
        this.#phase = "running";
        this.#core.owner.wantPump();
      }
    });
  }

  /** Queues the next unread backlogged message for its key. */
  #readNextBacklogged(): ReadResult {
    const sequence = this.#state.backlogged.nextPresent(this.#unreadFrom);
    const result = sequence < 0 ? "absent" : this.#readBacklogged(sequence);
    if (result === "found") {
      const hash = this.#messageKey.hashOf(passing);
      this.#queues.append(this.#queues.find(hash) ?? this.#queues.add(hash), sequence);
    }
    if (result !== "unavailable") {
      this.#unreadFrom = sequence + 1;
    }
    return result;
  }

  /**
   * Reads a backlogged message into `passing`, and drops it if it no longer exists or no longer
   * matches the filter.
   */
  #readBacklogged(sequence: number): ReadResult {
    const { ledger, owner } = this.#core;
    const result = this.#readKey(sequence);
    const { bytes, subjectStart, subjectLength } = passing;
    if (result === "absent") {
      ledger.dropBacklogged(sequence);
    } else if (result === "found" && !owner.filter.matchesAt(bytes, subjectStart, subjectLength)) {
      ledger.skipBacklogged(sequence);
      return "absent";
    }
    return result;
  }

  /** Fills `passing` with as much of a message as its key depends on. */
  #readKey(sequence: number): ReadResult {
    const read = this.#messageKey.followsFromSubject ? describeMessage : readMessage;
    return read(this.#core.deps.stream.store, sequence, passing);
  }

  // --- status

  /** The part of the status that only a running consumer knows. */
  get status(): Pick<KeyOrderStatus, "limit" | "longestBlocked"> {
    const { blocked } = this.#state;
    const shown: BusyKey[] = [];
    const show = (isWanted: (sequence: number, key: Key) => boolean): void => {
      for (const [sequence, key] of this.#occupants) {
        if (shown.length === maxKeysShown) {
          return;
        }
        if (isWanted(sequence, key) && this.#isOccupant(sequence)) {
          shown.push(this.#describe(sequence, key));
        }
      }
    };
    if (blocked.size > 0) {
      show((sequence) => blocked.has(sequence));
    }
    if (this.backlogged > 0) {
      show((sequence, key) => key.listed + key.overflow > 0 && !blocked.has(sequence));
    }
    return { limit: this.#limit, longestBlocked: shown };
  }

  /** Returns the first blocked key whose message has at least this sequence. */
  blockedKeyFrom(from: number): BusyKey | null {
    const sequence = this.#state.blocked.nextPresent(from);
    return sequence < 0 ? null : this.#describe(sequence, this.#occupants.get(sequence));
  }

  /** After a start, the key is unknown until it has been read. */
  #describe(sequence: number, key: Key | undefined): BusyKey {
    const { ledger, now, ackNames } = this.#core;
    const isRead = this.#readKey(sequence) === "found";
    const index = ledger.pending.find(sequence);
    const isBlocked = this.#state.blocked.has(sequence);
    const failed = isBlocked ? "blocked" : "dead_letter";
    const prefix = ackPrefix({ ...ackNames, namesDomain: false });
    return {
      key: isRead ? shownKey(this.#messageKey.textOf(passing)) : "",
      sequence,
      state: index === -1 ? failed : "in_flight",
      deliveries: ledger.exceeded.get(sequence) ?? ledger.pending.deliveries(index),
      backlogged: key === undefined ? 0 : this.#queues.backlogOf(key),
      seconds: Math.floor((now - (key?.since ?? now)) / millisPerSecond),
      // No worker has a subject with 0 deliveries, so a late -NAK is never mistaken for an
      // operator's.
      ackSubject: isBlocked ? `${prefix}0.${sequence}.0.0.0` : "",
    };
  }
}
