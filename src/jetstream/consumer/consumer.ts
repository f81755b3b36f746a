// One consumer: its parts, joined, and its life from start to stop. It knows a stream by what stream-access.ts says of it.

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

/** Why a consumer goes: asked for, for nobody used it, or with its stream. */
export type DeleteReason = "asked" | "inactive" | "stream";

/** A new consumer waits no longer for the answer to its creation: perhaps nobody asked. */
const beginAtLatestMillis = 1000;

export class Consumer implements StreamListener, CoreOwner {
  readonly name: string;
  readonly createdNanos: bigint;
  /** "" is online: what cannot be served is no Consumer. */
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
  /** What the journal said; null is a new consumer. */
  readonly #recovered: number | null;
  readonly #owned: Disposable[] = [];
  #listening: Disposable | null = null;
  #isRunning = false;
  #hasBegun = false;
  #beginTimer: Disposable | null = null;
  #isTouched = false;
  #wantsPump = false;
  #inactiveSince: number;

  /** Reads what its journal has; hears and says nothing before start(). */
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

  /** Why nothing gets durable any more; null is well. */
  get failure(): string | null {
    return this.#core.stateStore.failure;
  }

  // --- life

  /** Listens to the stream, to requests and acknowledgements. A new one chooses where it starts, and writes it down. */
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
   * onDone when all that the consumer knows by now is durable: before a creation or a reset is answered. A new one
   * delivers when its creation was answered: the answer says how many messages are to come.
   */
  whenDurable(onDone: (failure: string | null) => void): void {
    this.#core.stateStore.whenDurable((failure) => {
      onDone(failure);
      this.begin();
    });
  }

  /** Its creation was answered. */
  begin(): void {
    this.#beginTimer?.[Symbol.dispose]();
    this.#beginTimer = null;
    if (this.#isRunning && !this.#hasBegun) {
      this.#hasBegun = true;
      this.#delivery.start();
      this.#serve();
    }
  }

  /** Hears and says nothing any more; waiting pulls are told of a shutdown when asked. What it knows is written. */
  stop(reason: StopReason = "none"): Promise<void> {
    this.#core.pull?.endFor(reason);
    return this.#end();
  }

  /** Stops; waiting pulls are told, and the advisory is sent. The caller removes its files. */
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

  // --- by request

  /** What was checked by consumer-defaults.ts, consumer-config-check.ts and mayBecome(); the caller wrote it down. */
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

  /** Why the consumer cannot be changed to this; null is it can. */
  mayBecome(config: ConsumerConfig): ApiError | null {
    const mayDeliver = this.#push !== null && !this.#push.isBarred;
    const isBound = mayDeliver && this.#core.hasInterest(this.config.deliverSubject);
    return checkConsumerUpdate(this.config, config, isBound);
  }

  /** Whether somebody listens: for a push consumer that its deliver subject has receivers. */
  get isActive(): boolean {
    return this.#core.push?.isActive ?? (this.#core.pull?.waiting ?? 0) > 0;
  }

  status(): ConsumerStatus {
    return statusOf(this.#core);
  }

  backup(lastSequence: number): ConsumerBackup {
    return backupOf(this.#core.ledger, this.#core, lastSequence);
  }

  /** As it stands, for who keeps it elsewhere. */
  get logged(): ConsumerCore["logged"] {
    return this.#core.logged;
  }

  /** The client that is pinned to this group is so no longer. False: there is no such group. */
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
   * Starts again: from this sequence of the stream, 0 is behind the ack floor. A text says why it cannot; a number is
   * the sequence it starts from. onDone when it is durable.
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

  // --- what the stream tells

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

  // --- what its parts tell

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

  /** When somebody was last there; Infinity is now. */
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

  /** Somebody asks. Where priorities decide, a more important request may stand behind this one in the same chunk. */
  #serve(): void {
    if (this.config.priorityPolicy === "prioritized") {
      this.wantPump();
    } else {
      this.#pumpInTime();
    }
  }

  /** At once, unless consumers have taken all the time of this turn that is theirs. */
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

  // --- how it starts and changes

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

/** Null is never. */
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
