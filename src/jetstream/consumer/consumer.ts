// Assembles a consumer from its components and manages its lifecycle. It uses its stream only through stream-access.ts.

import { nanosPerMilli } from "../../base/time-units.ts";
import type { ApiError } from "../api-error.ts";
import { firstExisting } from "../store/message-reads.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import type { StreamListener } from "../stream/stream-listener.ts";
import { AckHandler } from "./ack/ack-handler.ts";
import { ackPattern, ackPrefix } from "./ack/ack-subject.ts";
import { RedeliveryTimer } from "./ack/redelivery-timer.ts";
import { applySettings } from "./config/apply-settings.ts";
import type { ConsumerConfig } from "./config/consumer-config.ts";
import { filtersOf } from "./config/consumer-config-check.ts";
import { checkConsumerUpdate } from "./config/consumer-update-check.ts";
import { ConsumerCore, type CoreOwner } from "./consumer-core.ts";
import type { ConsumerDeps } from "./consumer-deps.ts";
import type { ConsumerStatus, PriorityGroupStatus } from "./consumer-status.ts";
import { Delivery } from "./delivery.ts";
import { Inactivity } from "./inactivity.ts";
import { Pacing } from "./pacing.ts";
import { Pause } from "./pause.ts";
import { NextHandler, nextSubject } from "./receive/next-handler.ts";
import { PullReceiver, type StopReason } from "./receive/pull-receiver.ts";
import { PushLifecycle } from "./receive/push-lifecycle.ts";
import { releaseUnwanted, startOfReset } from "./restart.ts";
import { backupOf, type ConsumerBackup } from "./state/consumer-backup.ts";

/** Why a consumer is deleted: by request, for inactivity, or together with its stream. */
export type DeleteReason = "asked" | "inactive" | "stream";

/** The longest that a new consumer delays delivery until its create request is answered. There may be no such request. */
const beginAtLatestMillis = 1000;

export class Consumer implements StreamListener, CoreOwner {
  readonly name: string;
  readonly createdNanos: bigint;
  /** Always empty, because an offline consumer is not represented by this class. */
  readonly offlineReason = "";
  readonly #deps: ConsumerDeps;
  readonly #core: ConsumerCore;
  readonly #acks: AckHandler;
  readonly #requests: NextHandler;
  readonly #delivery: Delivery;
  readonly #push: PushLifecycle | null;
  readonly #redeliveryTimer: RedeliveryTimer;
  readonly #inactivity: Inactivity;
  readonly #pause: Pause;
  readonly #turn: () => void;
  #filter: SubjectFilter;
  /** The `resume` sequence from the stored state, or null if no state was recovered. */
  readonly #recovered: number | null;
  readonly #owned: Disposable[] = [];
  #listening: Disposable | null = null;
  #isRunning = false;
  #hasBegun = false;
  #beginTimer: Disposable | null = null;
  #isTouched = false;
  #wantsPump = false;
  #inactiveSince: number;

  /** Recovers the stored state. The consumer receives and sends nothing until `start` is called. */
  constructor(deps: ConsumerDeps) {
    this.name = deps.name;
    this.createdNanos = deps.createdNanos;
    this.#deps = deps;
    this.#filter = new SubjectFilter(filtersOf(deps.config));
    const core = new ConsumerCore(deps, this);
    this.#core = core;
    this.#turn = (): void => this.#endTurn();
    this.#requests = new NextHandler(core);
    this.#acks = new AckHandler(core, this.#requests);
    if (deps.config.deliverSubject === "") {
      this.#push = null;
      core.pull = new PullReceiver(core);
      this.#delivery = new Delivery(core, core.pull);
    } else {
      this.#push = new PushLifecycle(core, {
        onActive: (isActive): void => this.#onActive(isActive),
        onReceived: (stream, consumer): void => {
          this.#acks.acknowledge(stream, consumer, false);
        },
      });
      core.push = this.#push.receiver;
      this.#delivery = new Delivery(core, core.push);
    }
    this.#redeliveryTimer = new RedeliveryTimer(core);
    this.#inactivity = new Inactivity(deps.timers, deps.random, this);
    this.#pause = new Pause(deps.clock, deps.timers, () => this.#onResumed());
    this.#inactiveSince = core.now;
    this.#recovered = core.stateStore.recover((problem) =>
      deps.log.warn(`JetStream consumer ${core.where}: ${problem}`),
    );
  }

  get config(): ConsumerConfig {
    return this.#core.config;
  }

  get filter(): SubjectFilter {
    return this.#filter;
  }

  /** The reason why the state can no longer be persisted, or null if the store is healthy. */
  get failure(): string | null {
    return this.#core.stateStore.failure;
  }

  // --- lifecycle

  /** Subscribes to the stream, pull requests and acknowledgements. A new consumer chooses its start position and persists it. */
  start(): void {
    const core = this.#core;
    const { stream, name, timers } = this.#deps;
    this.#isRunning = true;
    this.#listening = stream.listen(this);
    this.#takePlace();
    core.stateStore.started();
    applySettings(core, this.#acks);
    const { accountClient } = stream;
    if (core.config.ackPolicy === "explicit" || core.config.ackPolicy === "all") {
      for (const parts of core.acceptedAckSubjects) {
        const subscriber = this.#acks.subscriberFor(ackPrefix(parts).length);
        this.#owned.push(accountClient.subscribe(ackPattern(parts), subscriber));
      }
    }
    this.#owned.push(accountClient.subscribe(nextSubject(stream.name, name), this.#requests));
    this.#push?.start();
    this.#inactivity.setThreshold(core.config.inactiveThresholdNanos, this.#push === null);
    this.#delivery.isPaused = this.#pause.set(core.config.pauseUntilNanos);
    this.#redeliveryTimer.arm();
    if (this.#recovered === null) {
      core.advisories.created();
      if (this.#delivery.isPaused) {
        core.advisories.paused(true, core.config.pauseUntilNanos);
      }
      this.#beginTimer = timers.after(beginAtLatestMillis, () => this.begin());
    } else {
      this.begin();
    }
  }

  /**
   * Calls `onDone` when the current state is durable. The response to a create or reset request waits for this. A new consumer
   * starts delivering only after that response, because it reports the number of pending messages.
   */
  whenDurable(onDone: (failure: string | null) => void): void {
    this.#core.stateStore.whenDurable((failure) => {
      onDone(failure);
      this.begin();
    });
  }

  /** Starts delivery. Called once the create request has been answered. */
  begin(): void {
    this.#beginTimer?.[Symbol.dispose]();
    this.#beginTimer = null;
    if (this.#isRunning && !this.#hasBegun) {
      this.#hasBegun = true;
      this.#delivery.start();
      this.#serve();
    }
  }

  /** Stops the consumer and persists its state. Waiting pull requests receive a status for `reason`, unless it is "none". */
  stop(reason: StopReason = "none"): Promise<void> {
    this.#core.pull?.endFor(reason);
    return this.#end();
  }

  /** Stops the consumer, ends waiting pull requests and sends the deletion advisory. The caller removes the files. */
  delete(reason: DeleteReason): Promise<void> {
    const core = this.#core;
    if (this.#isRunning) {
      core.advisories.deleted();
      core.pull?.endAll("409 Consumer Deleted", false);
      if (reason !== "stream") {
        this.#deps.stream.retire(this, core.ledger.firstNeeded);
      }
      core.stateStore.deleted();
    }
    return this.#end();
  }

  async #end(): Promise<void> {
    if (!this.#isRunning) {
      return;
    }
    this.#isRunning = false;
    const core = this.#core;
    core.hasEnded = true;
    this.#beginTimer?.[Symbol.dispose]();
    this.#delivery.stop();
    core.pull?.stop();
    core.pin?.clear("");
    this.#push?.stop();
    this.#redeliveryTimer.stop();
    core.deadLetters?.stop();
    this.#inactivity.stop();
    this.#pause.stop();
    for (const owned of this.#owned.splice(0)) {
      owned[Symbol.dispose]();
    }
    this.#listening?.[Symbol.dispose]();
    this.#listening = null;
    this.#acks.settle();
    await core.stateStore.close();
  }

  // --- API requests

  /** The caller has filled in defaults, validated the configuration (consumer-config-check.ts and `mayBecome`) and stored it. */
  update(config: ConsumerConfig): void {
    const core = this.#core;
    const old = core.config;
    core.config = config;
    if (!this.#isRunning) {
      return;
    }
    core.stateStore.configured();
    if (old.deliverSubject !== config.deliverSubject && this.#push !== null) {
      core.redeliverAll();
      this.#push.retarget();
    }
    applySettings(core, this.#acks);
    if (old.inactiveThresholdNanos !== config.inactiveThresholdNanos) {
      this.#inactivity.setThreshold(config.inactiveThresholdNanos, this.#push === null);
    }
    if (old.pauseUntilNanos !== config.pauseUntilNanos) {
      this.#delivery.isPaused = this.#pause.set(config.pauseUntilNanos);
      core.advisories.paused(this.#delivery.isPaused, config.pauseUntilNanos);
    }
    this.#refilter();
    if (config.sourcing) {
      this.reset(0n, () => undefined);
    }
    this.#redeliveryTimer.arm();
    this.wantPump();
  }

  /** Returns the reason why the consumer cannot be updated to this configuration, or null if it can. */
  mayBecome(config: ConsumerConfig): ApiError | null {
    const mayDeliver = this.#push !== null && !this.#push.isBarred;
    const isBound = mayDeliver && this.#core.hasInterest(this.config.deliverSubject);
    return checkConsumerUpdate(this.config, config, isBound);
  }

  /** Whether a push consumer's deliver subject has subscribers, or a pull consumer has waiting requests. */
  get isActive(): boolean {
    return this.#core.push?.isActive ?? (this.#core.pull?.waiting ?? 0) > 0;
  }

  status(): ConsumerStatus {
    return statusOf(this.#core);
  }

  backup(lastSequence: number): ConsumerBackup {
    return backupOf(this.#core.ledger, this.#core, lastSequence);
  }

  /** The current state, as the consumer log needs it. */
  get logged(): ConsumerCore["logged"] {
    return this.#core.logged;
  }

  /** Unpins the client that is pinned to this group. Returns false if the group does not exist. */
  unpin(group: string): boolean {
    const { config, pin } = this.#core;
    if (!config.priorityGroups.includes(group)) {
      return false;
    }
    pin?.clear("");
    this.#core.advisories.unpinned(group, "admin");
    this.wantPump();
    return true;
  }

  /**
   * Restarts delivery at this stream sequence, or after the ack floor if it is 0. `onDone` receives the new start sequence once
   * the reset is durable, or the reason why it failed.
   */
  reset(sequence: bigint, onDone: (failure: string | null, startsFrom: number) => void): void {
    const core = this.#core;
    const start = startOfReset(core, sequence);
    if (typeof start === "string") {
      onDone(start, 0);
      return;
    }
    const former = core.ledger.floorStream + 1;
    core.ledger.startAt(start);
    core.cursor.moveTo(start, 0);
    core.lastDelivered = 0;
    core.lastAcknowledged = 0;
    core.stateStore.moved();
    releaseUnwanted(core, this, former, ({ sequence: at }) => at < start);
    this.wantPump();
    core.stateStore.whenDurable((failure) => onDone(failure, start));
  }

  // --- stream events

  onStored(_lastSequence: number): void {
    this.#pumpInTime();
  }

  onRemoved(sequence: number, _subject: string, isPurged = false): void {
    const core = this.#core;
    core.cursor.removed(sequence);
    if (sequence <= core.ledger.deliveredStream) {
      const index = core.ledger.pending.find(sequence);
      if (index !== -1) {
        core.terminateDeleted(index, !isPurged);
      } else if (core.ledger.exceeded.has(sequence)) {
        core.ledger.forget(sequence);
        this.touch();
      }
    }
    if (isPurged) {
      core.purgeBelowFirst();
    }
  }

  onPurged(): void {
    const core = this.#core;
    core.dropPurged();
    core.cursor.recount();
    this.wantPump();
  }

  needs(sequence: number): boolean {
    return this.#core.ledger.needs(sequence, this.#core.isExplicit);
  }

  // --- events from the consumer's components

  touch(): void {
    if (!this.#isTouched) {
      this.#isTouched = true;
      this.#deps.turns.add(this.#turn);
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

  onNoInterest(): void {
    this.#push?.onNoInterest();
  }

  get now(): number {
    return this.#core.now;
  }

  /** The time of the last activity, or Infinity if the consumer is in use now. */
  get lastUsed(): number {
    const { pull, ledger } = this.#core;
    if (this.#push !== null) {
      return this.isActive || this.#push.isBarred ? Number.POSITIVE_INFINITY : this.#inactiveSince;
    }
    pull?.dropDead(this.now);
    let last = (pull?.waiting ?? 0) > 0 ? Number.POSITIVE_INFINITY : (pull?.lastUsed ?? 0);
    const { pending, redelivery } = ledger;
    for (let index = pending.first(); index !== -1; index = pending.after(index)) {
      last = Math.max(last, pending.time(index) + redelivery.waitAfter(pending.deliveries(index)));
    }
    return last;
  }

  onInactive(): void {
    this.#deps.events.onInactive();
  }

  /**
   * Serves waiting requests. The prioritized policy waits for the end of the turn, because a request with a higher priority may
   * follow in the same read.
   */
  #serve(): void {
    if (this.config.priorityPolicy === "prioritized") {
      this.wantPump();
    } else {
      this.#pumpInTime();
    }
  }

  /** Delivers immediately, or defers delivery if consumers have used up their time budget for this turn. */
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
    if (!this.#isRunning) {
      return;
    }
    if (core.hasAcknowledged) {
      core.hasAcknowledged = false;
      core.lastAcknowledged = core.now;
      if (core.pull !== null) {
        core.pull.lastUsed = core.lastAcknowledged;
      }
    }
    core.stateStore.settle();
    this.#acks.settle();
    this.#redeliveryTimer.arm();
    if (this.#wantsPump) {
      this.touch();
    }
  }

  #onActive(isActive: boolean): void {
    if (isActive) {
      this.wantPump();
    } else {
      this.#inactiveSince = this.now;
    }
  }

  #onResumed(): void {
    this.#delivery.isPaused = false;
    this.#core.advisories.paused(false, this.config.pauseUntilNanos);
    this.#pumpInTime();
  }

  // --- start position and filter changes

  #takePlace(): void {
    const core = this.#core;
    const { ledger, cursor, config } = core;
    const { store } = this.#deps.stream;
    if (this.#recovered === null) {
      const { isAdopted = false, log } = this.#deps;
      if (isAdopted) {
        log.warn(
          `JetStream consumer ${core.where} has lost its state; it starts again from where it was created`,
        );
      }
      ledger.startAt(cursor.begin(config, new MessageView(), isAdopted ? this.createdNanos : null));
      core.stateStore.moved();
    } else {
      const { lastSequence } = store.state;
      const isAhead = ledger.deliveredConsumer === 0 && config.optStartSequence > 0n;
      if (ledger.deliveredStream > lastSequence && !isAhead) {
        const what = `delivered sequence ${ledger.deliveredStream} past last stream sequence of ${lastSequence}`;
        this.#deps.log.warn(`JetStream consumer ${core.where} ${what}`);
        ledger.cutTo(lastSequence);
        core.stateStore.moved();
      }
      const firstSequence = firstExisting(store);
      if (ledger.deliveredStream < firstSequence - 1) {
        ledger.purgeBelow(firstSequence);
      } else {
        ledger.dropBelow(firstSequence);
      }
      core.dropMissing();
      cursor.moveTo(ledger.deliveredStream + 1, this.#recovered);
    }
    if (config.replay === "original") {
      core.pacing ??= new Pacing();
      core.pacing.replayUpTo(store.state.lastSequence);
    }
    if (config.sourcing) {
      this.reset(0n, () => undefined);
    }
  }

  #refilter(): void {
    const core = this.#core;
    const filter = new SubjectFilter(filtersOf(core.config));
    const former = this.#filter;
    if (sortedPatterns(filter) === sortedPatterns(former)) {
      return;
    }
    const { stream } = this.#deps;
    this.#filter = filter;
    this.#listening?.[Symbol.dispose]();
    this.#listening = stream.listen(this);
    core.cursor.recount();
    releaseUnwanted(
      core,
      this,
      core.ledger.floorStream + 1,
      ({ bytes, subjectStart: start, subjectLength: length }) =>
        former.matchesAt(bytes, start, length) && !filter.matchesAt(bytes, start, length),
    );
  }
}

function sortedPatterns(filter: SubjectFilter): string {
  return filter.isAll ? ">" : [...filter.patterns].sort().join(" ");
}

function statusOf(core: ConsumerCore): ConsumerStatus {
  const { ledger, config, pull, push, now } = core;
  pull?.dropDead(now);
  return {
    delivered: {
      consumerSequence: ledger.deliveredConsumer,
      streamSequence: ledger.deliveredStream,
      lastActiveNanos: wallNanosOf(core, core.lastDelivered),
    },
    ackFloor: {
      consumerSequence: ledger.floorConsumer,
      streamSequence: ledger.floorStream,
      lastActiveNanos: wallNanosOf(core, core.lastAcknowledged),
    },
    ackPending: ledger.pending.size,
    redelivered: config.maxDeliver === 1 ? 0 : ledger.redelivered,
    waiting: pull?.waiting ?? 0,
    pending: core.cursor.pending,
    isPushBound: push?.isActive ?? false,
    pauseRemainingNanos: pauseLeft(core),
    priorityGroups: priorityGroups(core),
    deadLetters: core.deadLetters?.status ?? null,
  };
}

/** Converts a monotonic time to wall time. Returns null for 0, which means never. */
function wallNanosOf(core: ConsumerCore, time: number): bigint | null {
  const ago = Math.round((core.now - time) * nanosPerMilli);
  return time === 0 ? null : core.deps.clock.wallNanos() - BigInt(Math.max(0, ago));
}

function pauseLeft(core: ConsumerCore): bigint {
  const { pauseUntilNanos } = core.config;
  const left = pauseUntilNanos === null ? 0n : pauseUntilNanos - core.deps.clock.wallNanos();
  return left > 0n ? left : 0n;
}

function priorityGroups(core: ConsumerCore): readonly PriorityGroupStatus[] {
  const [group] = core.config.priorityGroups;
  const { pin } = core;
  return group === undefined
    ? []
    : [{ group, pinnedClientId: pin?.id ?? "", pinnedNanos: pin?.pinnedNanos ?? null }];
}
