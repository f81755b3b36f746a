// Assembles a consumer from its components, manages its lifecycle, and passes API requests and
// stream events on to them. It uses its stream only through stream-access.ts.

import { assert } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { accepted } from "../../base/result.ts";
import { utf8Length } from "../../base/text.ts";
import type { Subscriber } from "../../broker/subscriber.ts";
import { ignoredKeyWarnings } from "../../formats/extension-keys.ts";
import type { ApiError } from "../api-error.ts";
import { deadlineNowNanos } from "../deadline-time.ts";
import type { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import {
  type Inheritance,
  type ReceiverState,
  type Reportable,
  statesOf,
} from "../stream/receiver-state.ts";
import type { StreamLimit } from "../stream/removal/limit-removals.ts";
import type { Backlog, StreamListener } from "../stream/stream-listener.ts";
import { holdOf } from "../stream/stream-name.ts";
import { AckHandler } from "./ack/ack-handler.ts";
import { ackPattern, ackPrefix } from "./ack/ack-subject.ts";
import { RedeliveryTimer } from "./ack/redelivery-timer.ts";
import { type ConsumerConfig, feedsCopy, filtersOf } from "./config/consumer-config.ts";
import { checkConsumerUpdate } from "./config/consumer-config-check.ts";
import { deadLetterSubjectOf } from "./config/dead-letter-config.ts";
import { keyOrderOf, keyOrderWarning } from "./config/key-order-config.ts";
import { type CoreOwner, OwnedCore } from "./consumer-core.ts";
import type { ConsumerDeps } from "./consumer-deps.ts";
import { ConsumerPause } from "./consumer-pause.ts";
import { type ConsumerStatus, storedStatus } from "./consumer-status.ts";
import { DeadLetters } from "./dead-letters.ts";
import { Delivery } from "./delivery.ts";
import type { AckFailover, ConsumerFailover } from "./failover-hooks.ts";
import { InactivityWatch } from "./inactivity-watch.ts";
import { type LimitUse, limitUseOf } from "./limit-use.ts";
import type { MissedMessages } from "./missed-messages.ts";
import { OldestMessage, type OldestUnfinished } from "./oldest-message.ts";
import { OneShotTimer } from "./one-shot-timer.ts";
import { KeyOrder } from "./order/key-order.ts";
import type { BusyKey } from "./order/order-status.ts";
import { Pacing } from "./pacing.ts";
import { NextHandler, nextSubject } from "./receive/next-handler.ts";
import { PullReceiver, type StopReason } from "./receive/pull-receiver.ts";
import { PushReceiver } from "./receive/push-receiver.ts";
import type { Receiver } from "./receive/receiver.ts";
import {
  forgetAcknowledged,
  moveForReset,
  moveToStart,
  releaseFrom,
  startOfReset,
  whenResetIsDurable,
} from "./start-position.ts";
import { backupOf, type ConsumerBackup } from "./state/consumer-backup.ts";
import type { ConsumerActivity } from "./state/consumer-state.ts";
import type { CopiedPending } from "./state/removals.ts";
import {
  countBeforeExpiry,
  followExpiry,
  followPurge,
  followPurgeProgress,
  followRemoval,
  nothingUnfinished,
  type Unfinished,
} from "./stream-removals.ts";
import { provesAcknowledged } from "./work-queue/acknowledgement-proof.ts";
import {
  goesBack,
  hasFilter,
  type OnPrepared,
  prepareFilterChange,
  preparesFilterChange,
} from "./work-queue/filter-change.ts";
import {
  type FormerFilter,
  formerFiltersOf,
  withFormerFilters,
} from "./work-queue/former-filters.ts";
import { type PassedJobs, passedJobsOf } from "./work-queue/passed-jobs.ts";

/** Why a consumer is deleted: by request, for inactivity, or together with its stream. */
export type DeleteReason = "asked" | "inactive" | "stream";

/**
 * The longest that a new consumer delays delivery until its create request is answered. There may
 * be no such request.
 */
const beginAtLatestMillis = 1000;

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
  readonly #inactivity: InactivityWatch;
  // Most consumers never need these parts, or only at first, so they are created on demand.
  #beginTimer: OneShotTimer | null = null;
  #pause: ConsumerPause | null = null;
  #order: KeyOrder | null = null;
  #passedJobs: PassedJobs | null = null;
  #oldest: OldestMessage | null = null;
  #beforeExpiry: Unfinished = nothingUnfinished;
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
    this.#inactivity = new InactivityWatch(core, receiver, this.#pull);
  }

  *recover(): Gradual<void> {
    const [core, deps] = [this.#core, this.#deps];
    assert(!this.#isRunning, "a consumer recovers before it starts");
    if (core.stateStore.recover !== undefined) {
      this.#recovered = yield* core.stateStore.recover((problem) =>
        deps.log.warn(`JetStream consumer ${core.where}: ${problem}`),
      );
    }
    this.#chooseOrder();
    this.#passedJobs = passedJobsOf(core);
  }

  /**
   * Creates the part that chooses the first deliveries, unless the present one suits the
   * configuration. Returns whether it did. The caller must then start it.
   */
  #chooseOrder(): boolean {
    const core = this.#core;
    const config = keyOrderOf(core.config);
    const former = this.#order;
    if (config === null ? former === null : former?.adopt(config) === true) {
      return false;
    }
    former?.stop();
    this.#order = config && new KeyOrder(core, config);
    core.order = this.#order;
    core.cursor.order = this.#order;
    if (core.ledger.order !== null) {
      core.ledger.order.listener = this.#order;
    }
    this.#passedJobs = passedJobsOf(core);
    return true;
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
    moveToStart(core, this.#recovered, copied?.areStored === true);
    this.formerFilterUpTo = this.#recovered === null ? 0 : core.ledger.deliveredStream;
    if (core.config.sourcing) {
      this.reset(0n, () => undefined);
    }
    core.stateStore.started();
    this.#applySettings();
    this.#warnOfIgnoredKeys();
    const unordered = keyOrderWarning(core.config);
    if (unordered !== null) {
      core.warn(unordered);
    }
    this.#chooseOrder();
    this.#passedJobs?.start();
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
    this.#inactivity.restart();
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
      stream.accountClient.subscribe(subject, {
        deliver: stream.guarded(deliver),
        holding,
        loadLabel: stream.load?.delivering,
      }),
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
      this.#inactivity.onFailover();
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
    this.#inactivity.stop();
    this.#pause?.stop();
    this.#oldest?.stop();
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
   * Calls back with the configuration to store for an update. If the filter of a fair consumer or
   * a work queue's consumer changes, delivery waits for `update` or `cancelUpdate`.
   */
  prepareUpdate(wanted: ConsumerConfig, onPrepared: OnPrepared): void {
    if (!preparesFilterChange(this.#core) || hasFilter(wanted, this.#filter)) {
      onPrepared(accepted(withFormerFilters(wanted, this.config)));
    } else {
      this.#core.isRefiltering = true;
      prepareFilterChange(this.#core, wanted, onPrepared);
    }
  }

  /** `prepareUpdate` has failed, or its result could not be stored. */
  cancelUpdate(): void {
    this.#endRefiltering();
    this.#order?.onRefiltered();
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
    this.#endRefiltering();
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
      this.#inactivity.restart();
    }
    if (old.pauseUntilNanos !== config.pauseUntilNanos) {
      this.#applyPause();
      core.advisories.paused(this.#delivery.isPaused, config.pauseUntilNanos);
    }
    this.#refilter();
    // The keys are read with the new filter, which some backlogged messages need.
    if (this.#chooseOrder()) {
      this.#passedJobs?.start();
      this.#order?.start();
    }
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
      fair: this.#order?.isFair === true ? this.#order.fairStatus : null,
    };
  }

  get sizeProblem(): string {
    return this.#pull?.oversized?.problem ?? "";
  }

  get missed(): MissedMessages | null {
    return this.#core.missed;
  }

  limitUse(minShare: number): Gradual<LimitUse | null> {
    this.#oldest ??= new OldestMessage(this.#core);
    return limitUseOf(this.#core, this.#oldest, minShare);
  }

  oldestUnfinished(): OldestUnfinished | null {
    if (!this.#hasBegun || !this.#isRunning) {
      return null;
    }
    this.#oldest ??= new OldestMessage(this.#core);
    return this.#oldest.measure();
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
    moveForReset(core, start, sequence > 0n);
    this.#order?.start();
    // A sourcing consumer also resets itself at startup, when the other consumers may not be
    // listening yet.
    if (start > firstNeeded && this.#hasBegun) {
      releaseFrom(core, firstNeeded);
    }
    // The reply reports the consumer's position, from which a mirror or source continues.
    this.#delivery.unansweredResets++;
    whenResetIsDurable(core, trackedFrom, (failure) => {
      onDone(failure, start);
      this.#delivery.unansweredResets--;
      this.wantPump();
    });
  }

  /** See the function of this name. */
  forgetAcknowledged(): Promise<unknown> {
    return forgetAcknowledged(this.#core);
  }

  // --- stream events

  onStored(_lastSequence: number): void {
    this.#pumpInTime();
    this.#updateKeys();
  }

  /** A fair consumer follows its stream at the end of the turn, even if it delivers nothing. */
  #updateKeys(): void {
    if (this.#order?.isFair === true) {
      this.touch();
    }
  }

  onRemoved(sequence: number, isPurged = false, limit: StreamLimit | null = null): void {
    followRemoval(this.#core, sequence, isPurged, limit);
    this.#updateKeys();
  }

  onExpiring(below: number, limit: StreamLimit): void {
    this.#beforeExpiry = countBeforeExpiry(this.#core, below, limit);
  }

  onExpired(below: number, limit: StreamLimit): void {
    followExpiry(this.#core, below, this.#beforeExpiry, limit);
  }

  get backlog(): Backlog {
    return this.#core.cursor;
  }

  onPurging(from: number, below: number): void {
    followPurgeProgress(this.#core, from, below);
  }

  onPurged(isPrefix = false, isReported = false): void {
    followPurge(this.#core, isPrefix, isReported);
  }

  needs(sequence: number): boolean {
    return this.#core.ledger.needs(sequence, this.#core.awaitsAcks);
  }

  provesAcknowledged(message: MessageView): boolean {
    this.#formerFilters ??= formerFiltersOf(this.config);
    return provesAcknowledged(this.#core, this.#formerFilters, message);
  }

  get reservations(): ConsumerDeps["reservations"] {
    return this.#deps.reservations;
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
      this.#inactivity.onAcknowledged();
    }
    this.#passedJobs?.endTurn();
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

  #applyPause(): void {
    if (this.config.pauseUntilNanos !== null) {
      this.#pause ??= new ConsumerPause(this.#core, this.#delivery, () => this.#pumpInTime());
    }
    this.#pause?.apply();
  }

  #endRefiltering(): void {
    this.#core.isRefiltering = false;
    this.#passedJobs ??= passedJobsOf(this.#core);
    this.#passedJobs?.start();
  }

  #refilter(): void {
    const core = this.#core;
    if (hasFilter(core.config, this.#filter)) {
      return;
    }
    const { stream } = this.#deps;
    const former = this.#filter;
    this.formerFilterUpTo = core.ledger.deliveredStream;
    this.#filter = new SubjectFilter(filtersOf(core.config));
    this.#listening?.[Symbol.dispose]();
    this.#listening = stream.listen(this);
    const from = goesBack(core) ? core.ledger.nextInStream : core.cursor.next;
    core.cursor.moveTo(from, core.cursor.resume);
    this.#order?.onRefiltered();
    this.#passedJobs?.onRefiltered();
    releaseFrom(core, core.ledger.floorStream + 1, former);
  }
}
