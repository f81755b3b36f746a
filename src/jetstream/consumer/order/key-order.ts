// Chooses a consumer's first deliveries by key, for ordering per key and for fairness. The ledger
// persists which messages are backlogged; their keys are read from the stream.
//
// With ordering, a message whose key is busy is backlogged, and a key is freed only when the change
// that ended its message is durable. With fairness, every message is backlogged, and the key with
// the fewest messages in flight is served next.

import { assert } from "../../../base/assert.ts";
import { millisPerSecond } from "../../../base/time-units.ts";
import {
  DenseReader,
  describeMessage,
  isAwaited,
  minDenseReads,
  type ReadResult,
  readMessage,
} from "../../store/message-reads.ts";
import { MessageView } from "../../store/message-view.ts";
import { ReadRetry } from "../../store/read-waits.ts";
import { attemptRead } from "../../store/unreadable.ts";
import { ackPrefix } from "../ack/ack-subject.ts";
import { choosesAlike, type KeyOrderConfig } from "../config/key-order-config.ts";
import type { ConsumerCore, CoreOrder } from "../consumer-core.ts";
import type { CursorOrder } from "../cursor.ts";
import { maxBackloggedSetBytes, type OrderState } from "../state/order-state.ts";
import type { FairStatus } from "./fair-status.ts";
import { type Key, KeyQueues } from "./key-queues.ts";
import { MessageKey } from "./message-key.ts";
import { type BusyKey, type KeyOrderStatus, maxKeysShown, shownKey } from "./order-status.ts";
import { ReadAhead } from "./read-ahead.ts";
import { TopKeys } from "./top-keys.ts";

/**
 * The most keys that an ordered or fair consumer tracks at once. A message with a further key waits
 * until one of them is finished.
 */
const maxKeys = 500_000;
/** The memory use of the backlogged messages is checked after this many additions. */
const memoryCheckInterval = 4096;
/** The most messages that an ordered or fair consumer reads in one turn to find their keys. */
const maxReadsPerTurn = 8192;
/** The number of reads between checks of the turn's time budget. */
const readsAtATime = 512;
/** A key's backlog is checked for consecutive messages each time it has grown by this many. */
const burstCheckInterval = 4096;
/** The most consecutive messages that a fair consumer lists at once without reading them. */
const maxListedBurst = 32_768;
/** A fair consumer notes the text of a key with this many messages, while it has one in memory. */
const namedFromListed = 256;
/**
 * A fair consumer's key gets a message only while it has fewer in flight than this many times the
 * unused part of `max_ack_pending`. Otherwise the delayed retries of one key could stop all others.
 */
const headroomFactor = 8;
const logIntervalMillis = 60_000;

/** All consumers in the process share this view for messages that they read only for their keys. */
const passing: MessageView = new MessageView();
/** Fair consumers use this view instead, because they read far from their deliveries. */
const ahead: MessageView = new MessageView("ahead");
ahead.needsBody = false;

export class KeyOrder implements CursorOrder, CoreOrder {
  readonly isStrict: boolean;
  readonly isFair: boolean;
  #config: KeyOrderConfig;
  /** Null unless the consumer is fair. */
  readonly #readAhead: ReadAhead | null;
  #topKeys: TopKeys | null = null;
  readonly #keyView: MessageView;
  /** The consumer sequence of the last first delivery that went before a due redelivery. */
  #overtookAt = 0;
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
  /** Set only during a loop of reads, because any other read invalidates it. */
  #dense: DenseReader | null = null;
  /** First deliveries wait until the recovered state, or a purge, is durable. */
  #phase: "readingOccupants" | "syncing" | "running" = "readingOccupants";
  #awaitsPurge = false;
  /** The number of groups of keys that wait to be freed. */
  #releases = 0;
  /** The key of the message that `read` returned: a ready key, or else the hash of a new one. */
  #offered: Key | null = null;
  #offeredHash = 0;
  #addedSinceCheck = 0;
  #addedAhead = 0;
  #limit = "";
  #loggedAt = Number.NEGATIVE_INFINITY;

  constructor(core: ConsumerCore, config: KeyOrderConfig) {
    this.isStrict = config.isStrict;
    this.isFair = config.isFair;
    this.#config = config;
    this.#readAhead = config.isFair ? new ReadAhead(core, () => this.#readAllNew()) : null;
    this.#keyView = config.isFair ? ahead : passing;
    this.#core = core;
    this.#state = core.ledger.orderByKey();
    this.#messageKey = new MessageKey(config.source, core.deps.random);
    this.#retry = new ReadRetry(core.deps.timers);
    this.#queues = this.#newQueues();
  }

  #newQueues(): KeyQueues {
    return new KeyQueues(this.#state.backlogged, this.#config.maxInFlight, this.isFair);
  }

  /** Applies changed settings. Returns false if they need a new instance instead. */
  adopt(config: KeyOrderConfig): boolean {
    if (!choosesAlike(config, this.#config)) {
      return false;
    }
    this.#config = config;
    this.#queues.setCapacity(config.maxInFlight, this.#occupants.values());
    return true;
  }

  get backlogged(): number {
    return this.#state.backlogged.size;
  }

  /** Derives the keys from the ledger, after it was recovered or reset. */
  start(): void {
    const { pending, exceeded } = this.#core.ledger;
    const occupants = this.isStrict ? [...exceeded.keys()] : [];
    for (let index = pending.first(); index !== -1; index = pending.after(index)) {
      occupants.push(pending.sequence(index));
    }
    this.#unreadOccupants = occupants.sort((one, other) => other - one);
    this.#occupants.clear();
    this.#queues = this.#newQueues();
    this.#unreadFrom = this.backlogged > 0 ? 1 : 0;
    this.#phase = "readingOccupants";
    this.#work();
  }

  stop(): void {
    this.#retry[Symbol.dispose]();
    this.#readAhead?.stop();
  }

  // --- delivery

  read(view: MessageView): ReadResult | "later" {
    if (this.#phase !== "running" || this.#awaitsPurge) {
      return "later";
    }
    const { ledger, deps, owner } = this.#core;
    const queues = this.#queues;
    this.#readBeforeDelivery();
    for (let key = queues.nextReady(); key !== null; key = queues.nextReady()) {
      if (!this.#hasHeadroom(key)) {
        break;
      }
      const result = readMessage(deps.stream.store, queues.firstOf(key), view);
      if (result !== "absent") {
        this.#offered = key;
        return result;
      }
      ledger.dropBacklogged(queues.firstOf(key));
    }
    this.#offered = null;
    if (queues.isDroppingRemoved) {
      owner.wantPump();
      return "later";
    }
    const result = this.#readNext(view);
    if (queues.isStarved) {
      owner.touch();
    }
    // A request that does not wait must not end just before a key becomes free.
    const isFreeing = this.#releases > 0 || this.#left.length > 0;
    const isImminent = queues.isStarved || (isFreeing && this.backlogged > 0);
    return result === "absent" && isImminent ? "later" : result;
  }

  #readNext(view: MessageView): ReadResult | "later" {
    if (this.#unreadFrom > 0 || this.#readAhead?.isBehind === true) {
      return "later";
    }
    return this.isFair ? "absent" : this.#readNew(view);
  }

  /** New messages must be queued after the backlogged ones. */
  get #mayReadAhead(): boolean {
    return this.#phase === "running" && !this.#awaitsPurge && this.#unreadFrom === 0;
  }

  #readBeforeDelivery(): void {
    if (this.#limit === "" && this.#mayReadAhead) {
      this.#readAhead?.beforeDelivery();
    }
  }

  #hasHeadroom({ occupants }: Key): boolean {
    const { config, ledger } = this.#core;
    const free = config.maxAckPending - ledger.pending.size;
    return this.isStrict || config.maxAckPending <= 0 || occupants < free * headroomFactor;
  }

  /**
   * Whether `read` has a first delivery that goes before the redelivery of this message. One may
   * precede each redelivery, if its key has fewer messages in flight.
   */
  overtakes(sequence: number, view: MessageView): boolean {
    const core = this.#core;
    const { deliveredConsumer } = core.ledger;
    if (this.isStrict || core.isFull || deliveredConsumer === this.#overtookAt) {
      return false;
    }
    this.#readBeforeDelivery();
    const occupants = this.#occupants.get(sequence)?.occupants ?? 0;
    const hasFewer = (this.#queues.nextReady()?.occupants ?? occupants) < occupants;
    return hasFewer && this.read(view) === "found";
  }

  #readAllNew(): ReadResult | "later" {
    ahead.needsContent = !this.#messageKey.followsFromSubject;
    const result = this.#readNew(ahead);
    this.#dense = null;
    return result;
  }

  /**
   * Reads on in the stream and adds the messages to the backlog. Unless the consumer is fair, it
   * stops at a message whose key is free.
   */
  #readNew(view: MessageView): ReadResult | "later" {
    const { cursor, owner } = this.#core;
    const queues = this.#queues;
    this.#limit = "";
    for (let reads = 1; this.#mayRead(reads); reads++) {
      const result = this.#readInSequence(view);
      if (result !== "found") {
        return result;
      }
      this.#offeredHash = this.#messageKey.hashOf(view);
      const known = queues.find(this.#offeredHash);
      if (known === undefined && this.#hasTooManyKeys()) {
        return "absent";
      }
      if (known === undefined && !this.isFair) {
        return "found";
      }
      if (this.#isBacklogFull()) {
        return "absent";
      }
      this.#addToBacklog(known ?? queues.add(this.#offeredHash), view);
      if (this.isFair && reads % readsAtATime === 1) {
        this.#dense ??= cursor.denseReader(view);
      }
    }
    owner.wantPump();
    return "later";
  }

  #readInSequence(view: MessageView): ReadResult | "later" {
    const { cursor } = this.#core;
    const result = this.#dense === null ? "absent" : cursor.readDense(this.#dense, view);
    if (result !== "absent") {
      return result;
    }
    this.#dense = null;
    return cursor.readInSequence(view);
  }

  #addToBacklog(key: Key, view: MessageView): void {
    const { cursor, ledger, owner } = this.#core;
    cursor.advance(view.sequence);
    ledger.addToBacklog(view.sequence);
    this.#append(key, view);
    owner.touch();
    const added = this.isFair ? ++this.#addedAhead + 1 : key.overflow;
    if (added % burstCheckInterval === 1) {
      this.#addBurstToBacklog(key, view);
    }
  }

  #append(key: Key, view: MessageView): void {
    this.#queues.append(key, view.sequence);
    if (this.isFair && key.listed >= namedFromListed) {
      key.text ??= shownKey(this.#messageKey.textOf(view));
    }
  }

  /**
   * If the index shows that the messages on this subject are consecutive, adds the rest of them to
   * the backlog without reading them.
   */
  #addBurstToBacklog(key: Key, view: MessageView): void {
    const { cursor, ledger, deps } = this.#core;
    const { store, visibleSequence } = deps.stream;
    if (!this.#messageKey.followsFromSubject || cursor.resume > 0) {
      return;
    }
    const { subject } = view;
    this.#dense = null;
    const totals = attemptRead(() => store.subjectTotals(subject));
    if (totals === null || totals === "unavailable" || isAwaited(store, 0)) {
      return;
    }
    const first = cursor.next;
    const rest = Math.min(totals.last, visibleSequence) + 1 - first;
    const count = key.overflowFrom === 0 ? Math.min(rest, maxListedBurst) : rest;
    if (count > 0 && totals.last - totals.first + 1 === totals.messages) {
      cursor.takeRange(first, count);
      ledger.addToBacklog(first, count);
      this.#queues.appendRange(key, first, count);
    }
  }

  take(sequence: number): void {
    const { ledger } = this.#core;
    let key = this.#offered;
    this.#overtookAt = ledger.redelivery.queued > 0 ? ledger.deliveredConsumer + 1 : 0;
    if (key === null) {
      this.#core.cursor.advance(sequence);
      key = this.#queues.add(this.#offeredHash);
    } else {
      this.#queues.take(key);
    }
    this.#occupy(key, sequence, this.#core.lastDelivered);
  }

  #occupy(key: Key, sequence: number, since: number): void {
    this.#queues.occupy(key);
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
      const feature = this.isStrict ? "key ordering" : "fairness";
      core.warn(`has reached a limit of ${feature}, so later messages wait: ${limit}`);
    }
    return true;
  }

  // --- freeing keys

  /** The message may no longer occupy its key. Ordering checks that at the end of the turn. */
  onLeft(sequence: number): void {
    const { owner } = this.#core;
    if (this.isStrict) {
      this.#left.push(sequence);
      owner.touch();
      return;
    }
    // A pull request that follows an acknowledgement in the same turn must see its effect.
    const key = this.#occupants.get(sequence);
    if (key !== undefined && !this.#isOccupant(sequence)) {
      this.#occupants.delete(sequence);
      this.#queues.release(key);
      owner.wantPump();
    }
  }

  /**
   * Called at the end of a turn in which the consumer changed, before acknowledgements are
   * confirmed.
   */
  endTurn(): void {
    if (this.#left.length > 0) {
      this.#releaseLeft();
    }
    if (this.isFair && this.#queues.sweep()) {
      this.#core.owner.wantPump();
    }
    this.#work();
    if (this.#mayReadAhead) {
      this.#readAhead?.endTurn();
    }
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
    if (this.isStrict && ledger.exceeded.has(sequence)) {
      return this.#state.blocked.has(sequence) || owner.deadLetters?.isOwed(sequence) === true;
    }
    return ledger.pending.find(sequence) !== -1;
  }

  /**
   * Messages were purged. A crash could bring them back, so ordering delivers no later message
   * until the purge is durable.
   */
  onPurged(): void {
    if (this.isStrict && !this.#awaitsPurge) {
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
    this.#takeSteps();
    this.#dense = null;
  }

  #takeSteps(): void {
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
    this.#dense = null;
    const { size } = this.#queues;
    const sequence = this.#queues.nextToRefill();
    if (sequence === 0) {
      // Requests may be waiting for a starved key that turned out to have no messages left.
      return this.#queues.size < size ? "absent" : "done";
    }
    const result = this.#readBacklogged(sequence);
    if (result === "found") {
      this.#queues.refill(this.#messageKey.hashOf(this.#keyView), sequence);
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
      const hash = this.#messageKey.hashOf(this.#keyView);
      const key = this.#queues.find(hash);
      const index = ledger.pending.find(sequence);
      if (this.isStrict && key !== undefined && index !== -1) {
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
   * The recovered state may include acknowledgements that were written but never synced, and the
   * stored state of a consumer that has just become fair has no backlog, so it is written again.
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
    if (this.#dense === null && this.isFair && sequence > 0 && this.backlogged >= minDenseReads) {
      ahead.needsContent = !this.#messageKey.followsFromSubject;
      this.#dense = new DenseReader(this.#core.deps.stream.store, sequence, ahead);
    }
    const result = sequence < 0 ? "absent" : this.#readBacklogged(sequence);
    if (result === "found") {
      const hash = this.#messageKey.hashOf(this.#keyView);
      this.#append(this.#queues.find(hash) ?? this.#queues.add(hash), this.#keyView);
    }
    if (result !== "unavailable") {
      this.#unreadFrom = sequence + 1;
    }
    return result;
  }

  /**
   * Reads a backlogged message into `#keyView`, and drops it if it no longer exists or no longer
   * matches the filter.
   */
  #readBacklogged(sequence: number): ReadResult {
    const { ledger, owner } = this.#core;
    const result = this.#dense?.read(sequence) ?? this.#readKey(sequence);
    const { bytes, subjectStart, subjectLength } = this.#keyView;
    if (result === "absent") {
      ledger.dropBacklogged(sequence);
    } else if (result === "found" && !owner.filter.matchesAt(bytes, subjectStart, subjectLength)) {
      ledger.skipBacklogged(sequence);
      return "absent";
    }
    return result;
  }

  /** Fills the view with as much of a message as its key depends on. */
  #readKey(sequence: number, view: MessageView = this.#keyView): ReadResult {
    const read = this.#messageKey.followsFromSubject ? describeMessage : readMessage;
    return read(this.#core.deps.stream.store, sequence, view);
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

  get fairStatus(): FairStatus {
    this.#topKeys ??= new TopKeys((key) => this.#textOf(key));
    return { ...this.#topKeys.of(this.#queues, this.#core.now), limit: this.#limit };
  }

  #textOf(key: Key): string | null {
    for (const sequence of key.listed > 0 ? [key.last, key.first] : []) {
      if (key.text === null && this.#readKey(sequence) === "found") {
        key.text = shownKey(this.#messageKey.textOf(this.#keyView));
      }
    }
    return key.text;
  }

  /** Returns the first blocked key whose message has at least this sequence. */
  blockedKeyFrom(from: number): BusyKey | null {
    const sequence = this.#state.blocked.nextPresent(from);
    return sequence < 0 ? null : this.#describe(sequence, this.#occupants.get(sequence));
  }

  /** After a start, the key is unknown until it has been read. */
  #describe(sequence: number, key: Key | undefined): BusyKey {
    const { ledger, now, ackNames } = this.#core;
    const isRead = this.#readKey(sequence, passing) === "found";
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
