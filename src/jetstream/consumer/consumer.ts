// Assembles a consumer from its components and manages its lifecycle. It uses its stream only
// through stream-access.ts.

import { assert } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { utf8Length } from "../../base/text.ts";
import { bigNanosPerMicro, bigNanosPerMilli, nanosPerMilli } from "../../base/time-units.ts";
import type { Subscriber } from "../../broker/subscriber.ts";
import { ignoredKeyWarnings } from "../../formats/extension-keys.ts";
import { isMigrationCopy } from "../../protocol/migration-copy.ts";
import { type ApiError, unreadableNow } from "../api-error.ts";
import { deadlineNowNanos } from "../deadline-time.ts";
import { failoverActiveMillis } from "../failover/timing.ts";
import { firstExisting } from "../store/message-reads.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { attemptRead } from "../store/unreadable.ts";
import { type StreamLimit, streamLimit } from "../stream/limit-removals.ts";
import {
  type Inheritance,
  type ReceiverState,
  type Reportable,
  statesOf,
} from "../stream/receiver-state.ts";
import type { Backlog, StreamListener } from "../stream/stream-listener.ts";
import { holdOf } from "../stream/stream-name.ts";
import { AckHandler } from "./ack/ack-handler.ts";
import { ackPattern, ackPrefix } from "./ack/ack-subject.ts";
import { RedeliveryTimer } from "./ack/redelivery-timer.ts";
import { type ConsumerConfig, feedsCopy, filtersOf } from "./config/consumer-config.ts";
import { checkConsumerUpdate } from "./config/consumer-config-check.ts";
import { deadLetterSubjectOf } from "./config/dead-letter-config.ts";
import {
  type FormerFilter,
  formerFiltersOf,
  withFormerFilters,
  withReplacedFilter,
} from "./config/former-filters.ts";
import { checkKeyOrder, keyOrderOf } from "./config/key-order-config.ts";
import { type CoreOwner, OwnedCore } from "./consumer-core.ts";
import type { ConsumerDeps } from "./consumer-deps.ts";
import { type ConsumerStatus, storedStatus } from "./consumer-status.ts";
import { startSequenceOf } from "./cursor.ts";
import { DeadLetters } from "./dead-letters.ts";
import { Delivery } from "./delivery.ts";
import type { AckFailover, ConsumerFailover } from "./failover-hooks.ts";
import { LimitMeter, type LimitUse } from "./limit-use.ts";
import type { MissedMessages } from "./missed-messages.ts";
import { OneShotTimer } from "./one-shot-timer.ts";
import { KeyOrder } from "./order/key-order.ts";
import type { BusyKey } from "./order/order-status.ts";
import { Pacing } from "./pacing.ts";
import { NextHandler, nextSubject } from "./receive/next-handler.ts";
import { PullReceiver, type StopReason } from "./receive/pull-receiver.ts";
import { PushReceiver } from "./receive/push-receiver.ts";
import type { Receiver } from "./receive/receiver.ts";
import { backupOf, type ConsumerBackup } from "./state/consumer-backup.ts";
import type { ConsumerActivity } from "./state/consumer-state.ts";
import {
  applyMissedRemovals,
  applyPurge,
  applyPurgeProgress,
  applyRemoval,
  type CopiedPending,
} from "./state/removals.ts";

/** Why a consumer is deleted: by request, for inactivity, or together with its stream. */
export type DeleteReason = "asked" | "inactive" | "stream";

/**
 * The longest that a new consumer delays delivery until its create request is answered. There may
 * be no such request.
 */
const beginAtLatestMillis = 1000;
/**
 * Pull consumers get a random grace period, for clients whose requests arrive at intervals equal to
 * the inactive threshold.
 */
const graceMillis = 100;
const graceRangeMillis = 900;
/**
 * After a migration, an unused consumer outlasts its inactive threshold for this long, so that its
 * client can switch servers.
 */
const maxSwitchMillis = 300_000;
/** While the cluster has not confirmed the clock, a pause is checked at this interval. */
const unconfirmedPauseMillis = 250;
/** The longest timer of a pause, because the wall clock may be corrected in the meantime. */
const maxPauseSleepMillis = 30_000;

export class Consumer implements StreamListener, CoreOwner {
  formerFilterUpTo = 0;
  readonly name: string;
  readonly createdNanos: bigint;
  /** Always empty, because an offline consumer is not represented by this class. */
  readonly offlineReason = "";
  deadLetters: DeadLetters | null = null;
  readonly #deps: ConsumerDeps;
  readonly #core: OwnedCore;
  readonly #acks: AckHandler;
  readonly #ackFailover: AckFailover;
  readonly #requests: NextHandler;
  readonly #delivery: Delivery;
  /** Exactly one of these two is set. */
  readonly #pull: PullReceiver | null;
  readonly #push: PushReceiver | null;
  readonly #receiver: Receiver;
  readonly #redeliveryTimer: RedeliveryTimer;
  // Most consumers never need these timers, or only at first, so they are created on demand.
  #beginTimer: OneShotTimer | null = null;
  #activeUntil: number = Number.NEGATIVE_INFINITY;
  #inactivityTimer: OneShotTimer | null = null;
  /** Set while pending messages make the inactivity timer run for longer than the threshold. */
  #shortenInactivityTimer: (() => void) | null = null;
  #pauseTimer: OneShotTimer | null = null;
  #order: KeyOrder | null = null;
  #limitMeter: LimitMeter | null = null;
  /** The undelivered and the unacknowledged messages before a bulk removal for max_age. */
  #undeliveredBeforeExpiry = 0;
  #pendingBeforeExpiry = 0;
  readonly #turn: () => void;
  #filter: SubjectFilter;
  /** Read from the configuration on demand. */
  #formerFilters: readonly FormerFilter[] | null = null;
  /** The `resume` sequence from the stored state, or null if no state was recovered. */
  #recovered: number | null = null;
  readonly #owned: Disposable[] = [];
  #listening: Disposable | null = null;
  #isRunning = false;
  #hasBegun = false;
  #isTouched = false;
  #wantsPump = false;

  /** The consumer receives and sends nothing until `recover` has ended and `start` is called. */
  constructor(deps: ConsumerDeps, failover: ConsumerFailover) {
    this.name = deps.name;
    this.createdNanos = deps.createdNanos;
    this.#deps = deps;
    this.#filter = new SubjectFilter(filtersOf(deps.config));
    const core = new OwnedCore(deps, this);
    this.#core = core;
    this.#turn = deps.stream.guarded(() => this.#endTurn());
    this.#pull = deps.config.deliverSubject === "" ? new PullReceiver(core, failover) : null;
    this.#ackFailover = failover.forAcks(core);
    this.#requests = new NextHandler(core, this.#pull, this.#ackFailover);
    this.#acks = new AckHandler(core, this.#requests, this.#ackFailover);
    const receiver = this.#pull ?? new PushReceiver(core, this.#acks);
    this.#push = receiver instanceof PushReceiver ? receiver : null;
    this.#receiver = receiver;
    this.#delivery = new Delivery(core, receiver, this.#ackFailover);
    this.#redeliveryTimer = new RedeliveryTimer(core);
  }

  *recover(): Gradual<void> {
    const [core, deps] = [this.#core, this.#deps];
    assert(!this.#isRunning, "a consumer recovers before it starts");
    if (core.stateStore.recover !== undefined) {
      this.#recovered = yield* core.stateStore.recover((problem) =>
        deps.log.warn(`JetStream consumer ${core.where}: ${problem}`),
      );
    }
    const keyOrder = keyOrderOf(deps.config);
    this.#order = keyOrder && new KeyOrder(core, keyOrder.source);
    core.order = this.#order;
    core.cursor.order = this.#order;
  }

  get config(): ConsumerConfig {
    return this.#core.config;
  }

  get isSourcing(): boolean {
    return feedsCopy(this.config);
  }

  get filter(): SubjectFilter {
    return this.#filter;
  }

  /** The reason why the state can no longer be persisted, or null if the store is healthy. */
  get failure(): string | null {
    return this.#core.stateStore.failure;
  }

  // --- lifecycle

  /**
   * Subscribes to the stream, pull requests and acknowledgements. A new consumer chooses its start
   * position and persists it.
   */
  start(copied?: CopiedPending): void {
    const core = this.#core;
    assert(!this.#isRunning && !core.hasEnded, "a consumer starts once");
    if (copied !== undefined) {
      core.ledger.pending.adopt(copied.pending);
    }
    const { stream, name } = this.#deps;
    this.#isRunning = true;
    this.#listening = stream.listen(this);
    this.#choosePosition(copied?.areStored === true);
    core.stateStore.started();
    this.#applySettings();
    this.#warnOfIgnoredKeys();
    const unordered = checkKeyOrder(core.config);
    if (unordered !== null) {
      core.warn(`delivers without ordering per key: ${unordered.description}`);
    }
    this.#order?.start();
    this.#order?.onConfigured();
    if (core.awaitsAcks) {
      for (const names of core.acceptedAckSubjects) {
        const length = utf8Length(ackPrefix(names));
        this.#subscribe(ackPattern(names), (message) => {
          if (!core.isFenced) {
            this.#acks.deliver(message, length);
          }
        });
      }
    }
    this.#subscribe(nextSubject(stream.name, name), (message) => {
      if (!core.isFenced) {
        this.#requests.deliver(message);
      }
    });
    this.#push?.start();
    this.#watchInactivity();
    this.#applyPause();
    this.#redeliveryTimer.arm();
    if (this.#recovered === null) {
      core.advisories.created();
      if (this.#delivery.isPaused) {
        core.advisories.paused(true, core.config.pauseUntilNanos);
      }
      this.#beginTimer ??= new OneShotTimer(this.#deps);
      this.#beginTimer.after(beginAtLatestMillis, () => this.begin());
    } else {
      this.begin();
    }
  }

  #warnOfIgnoredKeys(): void {
    for (const warning of ignoredKeyWarnings("consumer", this.config.metadata)) {
      this.#core.warn(`ignores a setting: ${warning}`);
    }
  }

  #subscribe(subject: string, deliver: Subscriber["deliver"]): void {
    const { stream, settings } = this.#deps;
    const holding = holdOf({ domain: settings.domain, account: stream.account, name: stream.name });
    this.#owned.push(
      stream.accountClient.subscribe(subject, { deliver: stream.guarded(deliver), holding }),
    );
  }

  /**
   * Calls `onDone` when the current state is durable. The response to a create or reset request
   * waits for this. A new consumer starts delivering only after that response, because it reports
   * the number of pending messages.
   */
  whenDurable(onDone: (failure: string | null) => void): void {
    this.#core.stateStore.whenDurable((failure) => {
      onDone(failure);
      this.begin();
    });
  }

  /** Starts delivery. Called once the create request has been answered. */
  begin(): void {
    this.#beginTimer?.stop();
    this.#beginTimer = null;
    if (this.#isRunning && !this.#hasBegun) {
      this.#hasBegun = true;
      this.#delivery.start();
      this.#serve();
    }
  }

  /** See `PullReceiver.expireAll`. */
  expirePulls(): void {
    this.#pull?.expireAll();
  }

  get reportables(): readonly Reportable[] {
    return this.#receiver.reportables;
  }

  /** Whether deliveries wait for their commit. */
  get hasUnsent(): boolean {
    return this.#core.sender.deferred?.isEmpty === false;
  }

  /** Gives up the receiver state, for an instance that continues on this server. */
  detachReceivers(): readonly ReceiverState[] {
    return this.#pull?.detach() ?? statesOf(this.reportables);
  }

  inheritReceivers(inheritance: Inheritance): void {
    this.#receiver.inherit(inheritance);
    if (inheritance.settleMillis > 0) {
      this.#activeUntil = this.#core.now + failoverActiveMillis;
    }
    if (inheritance.states.length > 0) {
      this.wantPump();
    }
  }

  /** Stops the consumer and persists its state. */
  stop(reason: StopReason = "none"): Promise<void> {
    const { sender, stateStore } = this.#core;
    // Deferred deliveries are still sent if this server goes on to commit them, as when the stream
    // is scaled down.
    const mayCommit = reason !== "shutdown" && stateStore.lease?.hasEnded === false;
    if (!mayCommit && reason === "leadership") {
      this.#ackFailover.passOn();
    }
    const unserved = mayCommit ? undefined : sender.deferred?.discard();
    this.#pull?.endAll(reason, unserved);
    return this.#end();
  }

  /**
   * Stops the consumer, ends waiting pull requests and sends the deletion advisory. The caller
   * removes the files.
   */
  delete(reason: DeleteReason): Promise<void> {
    const core = this.#core;
    if (this.#isRunning) {
      core.advisories.deleted();
      const unserved = core.sender.deferred?.discard();
      this.#pull?.endAll("deleted", unserved);
      if (reason !== "stream") {
        this.#deps.stream.retire(this, core.ledger.firstNeeded);
      }
      core.stateStore.deleted();
    }
    return this.#end();
  }

  /** Stops the components that a closed fence does not silence. */
  stopBackgroundWork(): void {
    this.deadLetters?.stop();
    this.#order?.stop();
  }

  async #end(): Promise<void> {
    if (!this.#isRunning) {
      return;
    }
    this.#isRunning = false;
    const core = this.#core;
    core.hasEnded = true;
    this.#beginTimer?.stop();
    this.#delivery.stop();
    this.#pull?.stop();
    this.#push?.stop();
    this.#redeliveryTimer.stop();
    this.stopBackgroundWork();
    this.#inactivityTimer?.stop();
    this.#pauseTimer?.stop();
    this.#limitMeter?.stop();
    core.missed?.stop();
    for (const owned of this.#owned.splice(0)) {
      owned[Symbol.dispose]();
    }
    this.#listening?.[Symbol.dispose]();
    this.#listening = null;
    this.#delivery.settle();
    this.#acks.settle();
    await core.stateStore.close();
  }

  // --- API requests

  /**
   * Returns the configuration to store for an update. If a work queue's filter changes, that
   * includes the consumer's position, so delivery waits for `update` or `cancelUpdate`.
   */
  prepareUpdate(wanted: ConsumerConfig): ConsumerConfig {
    const { config, cursor, ledger } = this.#core;
    const { stream } = this.#deps;
    if (stream.config.retention !== "workqueue" || this.#hasFilterOf(wanted)) {
      return withFormerFilters(wanted, config);
    }
    this.#delivery.isRefiltering = true;
    // A search in the background would move the cursor.
    cursor.recount();
    const passed = Math.max(cursor.next, ledger.nextInStream) - 1;
    return withReplacedFilter(wanted, config, passed, firstExisting(stream.store));
  }

  /** The result of `prepareUpdate` could not be stored. */
  cancelUpdate(): void {
    this.#delivery.isRefiltering = false;
    this.wantPump();
  }

  /**
   * The caller has filled in defaults, validated the configuration (consumer-config-check.ts and
   * `mayBecome`) and stored it.
   */
  update(config: ConsumerConfig): void {
    const core = this.#core;
    const old = core.config;
    core.config = config;
    this.#formerFilters = null;
    this.#delivery.isRefiltering = false;
    if (!this.#isRunning) {
      return;
    }
    core.stateStore.configured();
    this.#warnOfIgnoredKeys();
    if (old.deliverSubject !== config.deliverSubject && this.#push !== null) {
      core.redeliverAll();
      this.#push.retarget();
    }
    this.#applySettings();
    this.#order?.onConfigured();
    if (config.maxDeliver > 0 && (old.maxDeliver <= 0 || config.maxDeliver < old.maxDeliver)) {
      core.applyLowerMaxDeliver();
    }
    if (old.inactiveThresholdNanos !== config.inactiveThresholdNanos) {
      this.#watchInactivity();
    }
    if (old.pauseUntilNanos !== config.pauseUntilNanos) {
      this.#applyPause();
      core.advisories.paused(this.#delivery.isPaused, config.pauseUntilNanos);
    }
    this.#refilter();
    if (config.sourcing) {
      this.reset(0n, () => undefined);
    }
    this.#redeliveryTimer.arm();
    this.wantPump();
  }

  paceFor(reader: string | null): void {
    this.#push?.paceFor(reader);
  }

  /**
   * Returns the reason why the consumer cannot be updated to this configuration, or null if it can.
   */
  mayBecome(config: ConsumerConfig): ApiError | null {
    const mayDeliver = this.#push !== null && !this.#push.isBarred;
    const isBound = mayDeliver && this.#core.accountClient.hasInterest(this.config.deliverSubject);
    return checkConsumerUpdate(this.config, config, isBound);
  }

  /**
   * Takes over the times of activity under the previous stream leader. `resetMillis` is when the
   * consumer was last created or reset.
   */
  inherit({ lastDelivered, lastAcknowledged }: ConsumerActivity, resetMillis: number): void {
    this.#noteReset(resetMillis);
    this.#core.lastDelivered ||= lastDelivered;
    this.#core.lastAcknowledged ||= lastAcknowledged;
  }

  advanceCount(): boolean {
    return this.#core.cursor.advanceCount();
  }

  #noteReset(millis: number): void {
    this.#ackFailover.onReset(millis);
    this.#pull?.failover.onReset(millis);
  }

  whenCounted(onCounted: (isStopped: boolean) => void): void {
    this.#core.cursor.whenCounted(onCounted);
  }

  status(): ConsumerStatus {
    const { config, ledger, cursor, now } = this.#core;
    const wallNanos = deadlineNowNanos(this.#deps.clock);
    const pin = this.#pull?.pin;
    this.#pull?.dropDead(now);
    const stored = storedStatus(config, ledger, cursor.pending, wallNanos, this.#core);
    return {
      ...stored,
      isCounting: cursor.isCounting,
      waiting: this.#pull?.waiting ?? 0,
      isPushBound: this.#push?.isActive ?? false,
      priorityGroups: stored.priorityGroups.map(({ group }) => ({
        group,
        pinnedClientId: pin?.id ?? "",
        pinnedNanos: pin?.pinnedNanos ?? null,
      })),
      deadLetters: this.deadLetters?.status ?? null,
      keyOrder: stored.keyOrder ? { ...stored.keyOrder, ...this.#order?.status } : null,
    };
  }

  get missed(): MissedMessages | null {
    return this.#core.missed;
  }

  limitUse(minShare: number): Gradual<LimitUse | null> {
    this.#limitMeter ??= new LimitMeter(this.#core);
    return this.#limitMeter.measure(minShare);
  }

  backup(lastSequence: number, maxListed?: number): ConsumerBackup {
    return backupOf(this.#core, this.#core, lastSequence, maxListed);
  }

  /** The current state, as the consumer log needs it. */
  get logged(): OwnedCore["logged"] {
    return this.#core.logged;
  }

  blockedKeyFrom(sequence: number): BusyKey | null {
    return this.#order?.blockedKeyFrom(sequence) ?? null;
  }

  /** Unpins the client that is pinned to this group. Returns false if the group does not exist. */
  unpin(group: string): boolean {
    if (!this.config.priorityGroups.includes(group)) {
      return false;
    }
    this.#pull?.pin?.clear();
    this.#core.advisories.unpinned(group, "admin");
    this.wantPump();
    return true;
  }

  /**
   * Restarts delivery at this stream sequence, or at `startOfPlainReset` if it is 0. `onDone`
   * receives the new start sequence once the reset is durable, or the reason why it failed.
   */
  reset(sequence: bigint, onDone: (failure: string | null, startsFrom: number) => void): void {
    const core = this.#core;
    const start = startOfReset(core, sequence);
    if (typeof start === "string") {
      onDone(start, 0);
      return;
    }
    const { firstNeeded, trackedFrom } = core.ledger;
    this.#noteReset(core.now);
    core.ledger.startAt(start, (exceeded) => this.deadLetters?.isOwed(exceeded) === true);
    // A migration or a source resets its consumer to continue where it was, and must skip nothing.
    const isContinued =
      sequence > 0n || core.config.sourcing || core.config.ackPolicy === "flow_control";
    core.cursor.startAt(start, core.config, isContinued ? 0 : this.#deps.stream.visibleSequence);
    core.lastDelivered = 0;
    core.lastAcknowledged = 0;
    core.stateStore.writeSnapshot();
    this.#order?.start();
    // A sourcing consumer also resets itself at startup, when the other consumers may not be
    // listening yet.
    if (start > firstNeeded && this.#hasBegun) {
      this.#releaseFrom(firstNeeded);
    }
    this.wantPump();
    const reply = (): void => core.stateStore.whenDurable((failure) => onDone(failure, start));
    const { store, config } = this.#deps.stream;
    const losesProof = config.retention === "workqueue" && core.ledger.trackedFrom > trackedFrom;
    if (losesProof && !core.stateStore.isReplicated && store.failure === null) {
      // Recovery can no longer repeat the removals of the jobs that were acknowledged so far.
      store.whenSynced(reply);
    } else {
      reply();
    }
  }

  /**
   * Gives up the proof of the acknowledgements so far, so that they cause no further removal from a
   * work queue. The promise resolves when that is durable, or when it has failed.
   */
  forgetAcknowledged(): Promise<unknown> {
    const { ledger, stateStore } = this.#core;
    const first = Math.max(ledger.trackedFrom, firstExisting(this.#deps.stream.store));
    if (this.#isRunning && first <= ledger.floorStream) {
      ledger.trackedFrom = ledger.floorStream + 1;
      stateStore.writeSnapshot();
    }
    return new Promise((resolve) => stateStore.whenDurable(resolve));
  }

  // --- stream events

  onStored(_lastSequence: number): void {
    this.#pumpInTime();
  }

  onRemoved(sequence: number, isPurged = false, limit: StreamLimit | null = null): void {
    const core = this.#core;
    if (core.isFenced) {
      return;
    }
    const isAhead = core.cursor.removed(sequence);
    if (limit !== null && (isAhead || core.ledger.isUnfinished(sequence))) {
      core.noteMissed(limit, 1);
    }
    // Each publish to a full stream comes here for every lagging consumer, whose ledger does not
    // know the message.
    if (isAhead && !isPurged && this.#order === null) {
      return;
    }
    const { store } = this.#deps.stream;
    if (isPurged || this.#order !== null) {
      core.removedTicket = store.written;
    }
    if (isPurged && core.isUndelivered(sequence)) {
      this.#order?.onPurged();
    }
    if (applyRemoval(core.ledger, store, sequence, isPurged, core)) {
      this.touch();
    }
  }

  /**
   * A bulk removal may empty the store without naming its messages, so the missed ones are the
   * difference between two counts.
   */
  onExpiring(below: number): void {
    const { cursor, ledger } = this.#core;
    const hasAny = cursor.next < below || ledger.order !== null;
    this.#undeliveredBeforeExpiry = hasAny ? (cursor.exactPending ?? 0) : 0;
    this.#pendingBeforeExpiry = ledger.pendingBelow(below);
  }

  onExpired(below: number): void {
    const core = this.#core;
    const before = this.#undeliveredBeforeExpiry;
    const undelivered = before === 0 ? 0 : Math.max(0, before - core.cursor.pending);
    const missed = undelivered + this.#pendingBeforeExpiry - core.ledger.pendingBelow(below);
    if (missed > 0 && !core.isFenced) {
      core.noteMissed(streamLimit.maxAge, missed);
    }
  }

  get backlog(): Backlog {
    return this.#core.cursor;
  }

  onPurging(from: number, below: number): void {
    const core = this.#core;
    const { store } = this.#deps.stream;
    // With order per key, a dropped message would free its key before the purge is durable.
    if (!core.isFenced && this.#order === null && core.ledger.pending.size > 0) {
      core.removedTicket = store.written;
      applyPurgeProgress(core.ledger, store, from, below);
    }
  }

  onPurged(isPrefix = false, isReported = false): void {
    const core = this.#core;
    const { store } = this.#deps.stream;
    if (core.isFenced) {
      return;
    }
    core.removedTicket = store.written;
    applyPurge(core.ledger, store, isPrefix, isReported);
    this.#order?.onPurged();
    core.cursor.purged();
    this.wantPump();
  }

  needs(sequence: number): boolean {
    return this.#core.ledger.needs(sequence, this.#core.awaitsAcks);
  }

  provesAcknowledged(message: MessageView): boolean {
    const { ledger, config, awaitsAcks } = this.#core;
    const { sequence } = message;
    this.#formerFilters ??= formerFiltersOf(config);
    return (
      ledger.provesAcknowledged(sequence, awaitsAcks) &&
      // This policy passes matching messages without delivering them.
      config.deliverPolicy !== "last_per_subject" &&
      this.#formerFilters.every(
        ({ upTo, filter }) => sequence > upTo || filter?.matches(message.subject) === true,
      )
    );
  }

  // --- events from the consumer's components

  touch(): void {
    if (!this.#isTouched) {
      this.#isTouched = true;
      this.#deps.turns.add("delivery", this.#turn);
    }
  }

  wantPump(): void {
    this.#wantsPump = true;
    this.touch();
  }

  onRequest(): void {
    this.begin();
    this.#serve();
  }

  /**
   * Serves waiting requests. The prioritized policy waits for the end of the turn, because a
   * request with a higher priority may follow in the same read.
   */
  #serve(): void {
    if (this.config.priorityPolicy === "prioritized") {
      this.wantPump();
    } else {
      this.#pumpInTime();
    }
  }

  /**
   * Delivers immediately, or defers delivery if consumers have used up their time budget for this
   * turn.
   */
  #pumpInTime(): void {
    if (this.#deps.turns.isSpent) {
      this.wantPump();
    } else {
      this.#delivery.pump();
    }
  }

  #endTurn(): void {
    const core = this.#core;
    if (this.#isRunning && this.#wantsPump) {
      this.#wantsPump = false;
      this.#delivery.pump();
    }
    this.#isTouched = false;
    if (!this.#isRunning || core.isFenced) {
      return;
    }
    if (core.hasAcknowledged) {
      core.hasAcknowledged = false;
      core.lastAcknowledged = core.now;
      if (this.#pull !== null) {
        this.#pull.lastUsed = core.lastAcknowledged;
        this.#shortenInactivityTimer?.();
      }
    }
    core.stateStore.settle();
    // A redelivery is sent before the confirmation of an acknowledgement that followed it.
    this.#delivery.settle();
    this.#order?.endTurn();
    this.#acks.settle();
    this.#redeliveryTimer.arm();
    if (this.#wantsPump) {
      this.touch();
    }
  }

  // --- updatable settings

  #applySettings(): void {
    const core = this.#core;
    const { config, deps } = core;
    const { maxMessageSize } = deps.stream.config;
    const burst = maxMessageSize > 0 ? maxMessageSize : deps.settings.maxPayload;
    if (config.rateLimitBitsPerSecond > 0n || core.pacing !== null) {
      core.pacing ??= new Pacing();
      core.pacing.setRate(Number(config.rateLimitBitsPerSecond), burst, core.now);
    }
    core.setWaits();
    this.#acks.setSampling(config.sampleFrequency);
    this.#pull?.reconfigure();
    const subject = deadLetterSubjectOf(config);
    if (subject === "") {
      this.deadLetters?.stop();
      this.deadLetters = null;
    } else {
      this.deadLetters ??= new DeadLetters(core, subject);
      this.deadLetters.sendTo(subject);
    }
  }

  /** Starts the timer that reports the consumer as inactive, if it has an inactive threshold. */
  #watchInactivity(): void {
    const { random, events } = this.#deps;
    const { inactiveThresholdNanos } = this.config;
    const grace = this.#pull === null ? 0 : graceMillis + random.below(graceRangeMillis);
    const threshold = Number(inactiveThresholdNanos) / nanosPerMilli + grace;
    const watchedSince = this.#core.now;
    const millisLeft = (): number => {
      const idleSince = Math.max(this.#receiver.idleSince, this.#activeUntil);
      const isInUse = idleSince === Number.POSITIVE_INFINITY || this.#awaitsSwitch(watchedSince);
      const left = isInUse ? threshold : idleSince + threshold - this.#core.now;
      this.#shortenInactivityTimer = left > threshold ? countDown : null;
      return left;
    };
    const countDown = (): void => {
      this.#shortenInactivityTimer = null;
      this.#inactivityTimer ??= new OneShotTimer(this.#deps);
      this.#inactivityTimer.countDown(threshold, millisLeft, () => {
        // A client may have arrived while a quorum was confirming the leadership.
        const end = (): void => (millisLeft() > 0 ? this.#watchInactivity() : events.onInactive());
        this.#core.whenLeading(() => {
          if (this.#isRunning) {
            end();
          }
        });
      });
    };
    this.#inactivityTimer?.stop();
    this.#shortenInactivityTimer = null;
    if (inactiveThresholdNanos > 0n) {
      countDown();
    }
  }

  /**
   * Whether a migration has moved this consumer, and its client may still be connected to the
   * origin.
   */
  #awaitsSwitch(watchedSince: number): boolean {
    const { stream, clock } = this.#deps;
    if (isMigrationCopy(stream.config.metadata)) {
      // Watches, and the readers with which the command verifies the copy, have not moved.
      const { durable, ackPolicy, memoryStorage } = this.config;
      return durable !== "" || ackPolicy !== "none" || !memoryStorage;
    }
    const { migratedMillis = 0 } = stream;
    const openMillis = clock.wallMillis() - migratedMillis;
    if (
      openMillis > maxSwitchMillis ||
      Number(this.createdNanos / bigNanosPerMilli) >= migratedMillis
    ) {
      return false;
    }
    const usedAt = this.#pull?.lastUsed ?? this.#receiver.idleSince;
    return usedAt <= Math.max(watchedSince, this.#core.now - openMillis);
  }

  /** Pauses delivery until `pause_until`, or resumes it if that time is not set or has passed. */
  #applyPause(): void {
    const { pauseUntilNanos: until } = this.config;
    const { clock } = this.#deps;
    // No advisory is due if only an unconfirmed clock has prolonged a pause that had ended.
    let wasAhead = false;
    // Checked again when the timer fires, because long timers are capped and the wall clock may
    // have been adjusted.
    const millisLeft = (): number => {
      const left = until === null || until <= 0n ? null : until - deadlineNowNanos(clock);
      const millis = left === null ? Number.NEGATIVE_INFINITY : Number(left) / nanosPerMilli;
      wasAhead ||= millis > 0;
      if (
        clock.agreement === "pending" ? left !== null : clock.agreement === "none" && millis > 0
      ) {
        return unconfirmedPauseMillis;
      }
      return millis > 0 ? Math.min(Math.floor(millis) + 1, maxPauseSleepMillis) : 0;
    };
    const millis = millisLeft();
    this.#delivery.isPaused = millis > 0;
    this.#pauseTimer?.stop();
    if (millis > 0) {
      this.#pauseTimer ??= new OneShotTimer(this.#deps);
      this.#pauseTimer.countDown(millis, millisLeft, () => {
        this.#delivery.isPaused = false;
        if (wasAhead) {
          this.#core.advisories.paused(false, until);
        }
        this.#pumpInTime();
      });
    }
  }

  // --- start position and filter changes

  #choosePosition(arePendingStored: boolean): void {
    const core = this.#core;
    const { ledger, cursor, config } = core;
    const { store } = this.#deps.stream;
    if (this.#recovered === null) {
      const { isAdopted = false } = this.#deps;
      if (isAdopted) {
        core.warn("has lost its state; it starts again from where it was created");
      }
      cursor.begin(config, new MessageView(), isAdopted ? this.createdNanos : null, (start) => {
        ledger.startAt(start);
        core.stateStore.writeSnapshot();
      });
    } else {
      const { lastSequence } = store.state;
      // A replicated stream cannot have lost messages that its consumers' state refers to, so the
      // position is that of a reset.
      const mayBeAhead = config.optStartSequence > 0n || core.stateStore.isReplicated;
      const isAhead = ledger.deliveredConsumer === 0 && mayBeAhead;
      if (ledger.nextInStream - 1 > lastSequence && !isAhead) {
        core.warn(
          `delivered sequence ${ledger.deliveredStream} past last stream sequence of ${lastSequence}`,
        );
        ledger.cutTo(lastSequence);
        core.stateStore.writeSnapshot();
      }
      applyMissedRemovals(ledger, store, arePendingStored);
      cursor.moveTo(ledger.nextInStream, this.#recovered);
      this.formerFilterUpTo = ledger.deliveredStream;
    }
    if (config.replay === "original") {
      core.pacing ??= new Pacing();
      core.pacing.replayUpTo(store.state.lastSequence);
    }
    if (config.sourcing) {
      this.reset(0n, () => undefined);
    }
  }

  #hasFilterOf(config: ConsumerConfig): boolean {
    return sortedPatterns(new SubjectFilter(filtersOf(config))) === sortedPatterns(this.#filter);
  }

  #refilter(): void {
    const core = this.#core;
    if (this.#hasFilterOf(core.config)) {
      return;
    }
    const { stream } = this.#deps;
    const former = this.#filter;
    this.formerFilterUpTo = core.ledger.deliveredStream;
    this.#filter = new SubjectFilter(filtersOf(core.config));
    this.#listening?.[Symbol.dispose]();
    this.#listening = stream.listen(this);
    core.cursor.recount();
    this.#order?.onRefiltered();
    this.#releaseFrom(core.ledger.floorStream + 1, former);
  }

  /**
   * Removes the matching messages at or after `from` that were kept only for this consumer: those
   * of an interest stream, or a work queue's finished jobs that waited for a copy.
   */
  #releaseFrom(from: number, filter?: SubjectFilter): void {
    const { stream } = this.#deps;
    if (stream.config.retention === "interest" || this.isSourcing) {
      stream.reconcile(from, undefined, filter);
    }
  }
}

function sortedPatterns(filter: SubjectFilter): string {
  return filter.isAll ? ">" : [...filter.patterns].sort().join(" ");
}

/**
 * A reset without a sequence continues after the ack floor. On a work queue it also passes the jobs
 * that were given up before the first pending one, which the floor may not have passed yet. With
 * ordering per key, it has.
 */
function startOfPlainReset({ ledger, deps }: OwnedCore): number {
  const { pending, exceeded, order } = ledger;
  if (deps.stream.config.retention !== "workqueue" || exceeded.size === 0 || order !== null) {
    return ledger.floorStream + 1;
  }
  return pending.size === 0 ? ledger.nextInStream : pending.sequence(pending.first());
}

/** Returns the start sequence for a reset, or the reason why the deliver policy forbids it. */
function startOfReset(core: OwnedCore, sequence: bigint): number | string {
  if (sequence === 0n) {
    return startOfPlainReset(core);
  }
  const { config } = core;
  const { store } = core.deps.stream;
  const wanted = startSequenceOf(sequence);
  switch (config.deliverPolicy) {
    case "all":
      return wanted;
    case "by_start_sequence":
      return sequence < config.optStartSequence ? "below start seq" : wanted;
    case "by_start_time": {
      const micros = Number((config.optStartTimeNanos ?? 0n) / bigNanosPerMicro);
      const first = attemptRead(() => store.sequenceAt(micros));
      if (first === "unavailable") {
        return unreadableNow;
      }
      return wanted < first ? "below start time" : wanted;
    }
    default:
      // No other request could give such a consumer the position that it had at the origin of a
      // migration.
      return isMigrationCopy(core.deps.stream.config.metadata) ? wanted : "not allowed";
  }
}
