// Assembles a stream from its components and manages its lifecycle. A stream knows consumers only
// as listeners, does not depend on the JetStream API, and changes only through apply.ts.

import { assert } from "../../base/assert.ts";
import { atOnce } from "../../base/gradual.ts";
import { haltReason, traceUnlessFatal } from "../../base/input-guard.ts";
import { loadKind } from "../../base/load-cause.ts";
import type { LoadMeter } from "../../base/load-meter.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import type { TextBytes } from "../../base/text-bytes.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import { collectsSchedules, isMigrationCopy } from "../../protocol/migration-copy.ts";
import { apiErrors } from "../api-error.ts";
import type { AccountClient } from "../client/account-client.ts";
import type { MessageStore, StoreState } from "../store/message-store.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { StreamTiering, type TieringDeps } from "../tier/upload/stream-tiering.ts";
import { Apply } from "./apply.ts";
import { Batches } from "./batch/batch.ts";
import {
  type CommitTarget,
  type Committer,
  LocalCommitter,
  type OnCommitted,
} from "./committer.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import { ignoredTierReason, tierConfigOf } from "./config/tier-config.ts";
import { stateUpTo } from "./durable-state.ts";
import { FilterGroups } from "./filter-groups.ts";
import { Ingest } from "./publish/ingest.ts";
import type { MessageDraft } from "./publish/message-draft.ts";
import { AckQueue } from "./publish/publish-ack.ts";
import { Publishing } from "./publish/publishing.ts";
import { DirectGet } from "./read/direct-get.ts";
import { type ReadGate, unreplicatedGate } from "./read/read-gate.ts";
import { WaitingGets } from "./read/waiting-gets.ts";
import type { PullCluster } from "./receiver-state.ts";
import { type RecoveredStream, recoverStreamState } from "./recovery.ts";
import { Expiry } from "./removal/expiry.ts";
import { GradualChanges } from "./removal/gradual-changes.ts";
import { LaterRemovals } from "./removal/later-removals.ts";
import { LimitPlanner } from "./removal/limit-planner.ts";
import { LimitRemovals } from "./removal/limit-removals.ts";
import { MessageAges } from "./removal/message-ages.ts";
import { ProtectedMessages } from "./removal/protected-messages.ts";
import { purgeEntryOf } from "./removal/purge-plan.ts";
import { Removal } from "./removal/removal.ts";
import { probePurge, purgeRequested, removeRequested } from "./removal/requested-removals.ts";
import { Retention } from "./removal/retention.ts";
import { Scans } from "./scans.ts";
import { ScheduleTable } from "./schedule/schedule-table.ts";
import type { ScheduleTimes } from "./schedule/schedule-times.ts";
import { Origins } from "./source/source-origins.ts";
import { StoredView } from "./stored-view.ts";
import type { OnPurged, OnStreamDone, PurgeRequest } from "./stream-access.ts";
import type { StreamCore } from "./stream-core.ts";
import type { StorageBudget, StreamDeps, StreamEvents, StreamSettings } from "./stream-deps.ts";
import type { Removed, RemoveEntry, StreamEntry } from "./stream-entry.ts";
import type { StreamListener } from "./stream-listener.ts";
import { StreamLoad } from "./stream-load.ts";
import type { StreamView } from "./stream-view.ts";
import { Visibility } from "./visibility.ts";

export class Stream implements StreamCore {
  readonly account: string;
  readonly name: string;
  readonly createdNanos: bigint;
  readonly store: MessageStore;
  readonly accountClient: AccountClient;
  readonly load: StreamLoad;
  readonly #meter: LoadMeter;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly isAudited: boolean;
  readonly log: Log;
  readonly events: StreamEvents;
  readonly budget: StorageBudget;
  readonly isReplicated: boolean;
  readonly configOf: StreamCore["configOf"];
  readonly assignments: StreamCore["assignments"];
  /** Replaced by the stream's replica, if it has a Raft group. */
  readGate: ReadGate = unreplicatedGate(this);
  pullCluster: PullCluster | null = null;
  migratedMillis = 0;
  readonly batches: Batches;
  readonly origins: Origins;
  #tiering: StreamTiering | null = null;
  readonly #tierDeps: Pick<TieringDeps, "storage" | "obstacle" | "longWork">;
  /** Only `reconfigure` replaces them. */
  settings: StreamSettings;
  readonly scans: Scans;
  readonly waitingGets: WaitingGets = new WaitingGets(this);
  readonly ages: MessageAges;
  readonly #view: StoredView;
  readonly #groups: FilterGroups = new FilterGroups();
  readonly protectedMessages: ProtectedMessages = new ProtectedMessages(this.#groups);
  readonly #visibility: Visibility;
  readonly #retention: Retention;
  readonly #limits: LimitPlanner;
  readonly limitRemovals: LimitRemovals;
  readonly committer: Committer;
  readonly #removal: Removal;
  readonly #apply: Apply;
  readonly #later: LaterRemovals;
  readonly publishing: Publishing;
  readonly #queue: AckQueue;
  readonly #expiry: Expiry;
  readonly #scheduleTimes: ScheduleTimes;
  readonly ingest: Ingest;
  readonly direct: DirectGet;
  readonly #changes: GradualChanges;
  readonly #acknowledged: RemoveEntry = {
    kind: "remove",
    sequence: 0,
    erases: false,
    isAcknowledged: true,
  };
  /** The same for a job that another consumer may still count, and must be notified of. */
  readonly #sharedJob: RemoveEntry = { ...this.#acknowledged, isAcknowledged: false };
  /** The last configuration that the stream's components were updated for. */
  #followed: StreamConfig;
  #isRunning = false;
  #isClosed = false;
  #failedState: StoreState | null = null;
  /** True while the gradual changes of a lost leadership are being cancelled. */
  #isAbandoning = false;
  #unfinishedRollups: RecoveredStream["unfinishedRollups"] = [];

  /** Recovers the stored state. The stream accepts no messages until `start` is called. */
  constructor(
    deps: StreamDeps,
    recovered: RecoveredStream = atOnce(recoverStreamState(deps, deps.makeCommitter !== undefined)),
  ) {
    const { config, store, entries = null, tieredStorage: storage = null } = deps;
    const longWork = this.#guardedWork(deps.longWork);
    this.#meter = deps.timers.scheduler.load;
    this.scans = new Scans(longWork, store, this.#meter);
    this.account = deps.location.account;
    this.name = deps.location.stream;
    this.load = new StreamLoad(deps.accountClient.serverId, this.account, this.name);
    this.createdNanos = deps.createdNanos;
    this.store = store;
    this.accountClient = deps.accountClient;
    this.clock = deps.clock;
    this.timers = this.#guardedTimers(deps.timers);
    this.random = deps.random;
    this.isAudited = deps.isAudited === true;
    this.log = deps.log;
    this.events = deps.events;
    this.budget = deps.budget;
    this.settings = deps.settings;
    this.configOf = deps.configOf ?? ((): null => null);
    this.assignments = deps.assignments ?? ((): null => null);
    this.isReplicated = deps.makeCommitter !== undefined;
    this.#followed = config;
    this.#tierDeps = { storage, obstacle: deps.tierObstacle, longWork: deps.longWork };
    this.ages = this.#makeAges();
    const view = new StoredView(deps, this.ages, recovered);
    this.#view = view;
    this.#visibility = new Visibility(store.state.lastSequence);
    this.batches = new Batches(this, deps.batchTotals);
    this.origins = new Origins(this, deps);
    this.limitRemovals = new LimitRemovals(store);
    this.#removal = this.#makeRemoval();
    this.#apply = this.#makeApply();
    this.#later = this.#makeLaterRemovals();
    const target = this.#commitTarget();
    const committer = deps.makeCommitter?.(target) ?? new LocalCommitter(target, entries);
    this.committer = committer;
    this.#changes = new GradualChanges(longWork, committer, store.search);
    const removing = { store, stored: view, changes: this.#changes, isAlive: () => this.isAlive };
    this.#retention = new Retention({
      ...removing,
      groups: this.#groups,
      timers: this.timers,
      propose: this.propose.bind(this),
      budget: this.budget,
      view: () => this.view,
      lastSequence: () => this.view.lastSequence,
      onUnreadable: (from) => this.#later.retryUnneeded(from),
      guarded: (work) => this.guarded(work),
    });
    this.#limits = new LimitPlanner({
      ...removing,
      committer,
      config,
      scans: this.scans,
      limitRemovals: this.limitRemovals,
      listeners: () => [...this.#groups.listeners()],
      onUnreadable: () => this.#later.retry(),
    });
    this.#expiry = this.#makeExpiry(longWork);
    this.#queue = new AckQueue(deps.accountClient, config.name, deps.settings.domain);
    this.publishing = new Publishing({
      stream: this,
      clock: this.ages.clock,
      visibility: this.#visibility,
      queue: this.#queue,
      expiry: this.#expiry,
      retentionPauses: this.#retention.pauses,
    });
    this.publishing.configure(config, deps.random);
    this.ingest = new Ingest(this.publishing, this.load.storing);
    this.direct = new DirectGet(this, this.#queue);
    this.#scheduleTimes = recovered.schedules;
    this.#recover(recovered);
  }

  #guardedWork(work: JobQueue): Pick<JobQueue, "add" | "isSpent"> {
    return {
      add: (name, step) => work.add(name, this.guarded(step)),
      get isSpent(): boolean {
        return work.isSpent;
      },
    };
  }

  #guardedTimers(timers: Timers): Timers {
    return {
      scheduler: timers.scheduler,
      after: (millis, action) => timers.after(millis, this.guarded(action)),
      every: (millis, action) => timers.every(millis, this.guarded(action)),
      endOfTurn: (action) => timers.endOfTurn(this.guarded(action)),
    };
  }

  #recover(recovered: RecoveredStream): void {
    this.#unfinishedRollups = recovered.unfinishedRollups;
    const { store } = this;
    this.#openSchedules();
    store.onDurable = (): void => this.#onDurable();
    store.onFailed = (reason): void => this.#onFailed(reason);
    this.#configureTiering();
  }

  /** Null unless the stream moves old messages to an object store, or still has some there. */
  get tiering(): StreamTiering | null {
    return this.#tiering?.isInUse ? this.#tiering : null;
  }

  #makeAges(): MessageAges {
    return new MessageAges({
      store: this.store,
      clock: this.clock,
      lastSequence: () => this.view.lastSequence,
      onStep: () => this.#expiry.clockStepped(),
      warn: (text) => this.log.warn(`JetStream stream '${this.account} > ${this.name}': ${text}`),
    });
  }

  #makeRemoval(): Removal {
    return new Removal(this.store, this.#groups, this.#view.gone, this.limitRemovals, (entry) =>
      this.#later.add(entry),
    );
  }

  #makeExpiry(longWork: Pick<JobQueue, "add">): Expiry {
    return new Expiry({
      store: this.store,
      scans: this.scans,
      protectedMessages: this.protectedMessages,
      limitRemovals: this.limitRemovals,
      view: this.#view,
      ages: this.ages,
      timers: this.timers,
      longWork,
      committer: this.committer,
      commit: this.propose.bind(this),
      storeMarker: (draft: MessageDraft): unknown => this.publishing.storeFromOrigin(draft),
    });
  }

  #makeApply(): Apply {
    return new Apply({
      store: this.store,
      view: this.#view,
      groups: this.#groups,
      visibility: this.#visibility,
      removal: this.#removal,
      budget: this.budget,
      origins: this.origins,
      onConfigure: () => {
        if (isMigrationCopy(this.#followed.metadata)) {
          this.migratedMillis = this.clock.wallMillis();
        }
        this.#openSchedules();
        this.#configureTiering();
      },
    });
  }

  #makeLaterRemovals(): LaterRemovals {
    return new LaterRemovals({
      store: this.store,
      timers: this.timers,
      apply: (entry) => this.#applyOrHalt(entry),
      isRunning: () => this.#isRunning,
      enforce: () => this.#limits.enforce(),
      removeUnneeded: (from) => this.reconcile(from),
    });
  }

  get config(): StreamConfig {
    return this.#view.config;
  }

  get isMigrationCopy(): boolean {
    return isMigrationCopy(this.config.metadata);
  }

  /** Null unless the configuration allows schedules. */
  get schedules(): ScheduleTable | null {
    return this.#removal.schedules;
  }

  /** The stream including its entries in flight. */
  get view(): StreamView {
    return this.committer.inFlight ?? this.#view;
  }

  get visibleSequence(): number {
    return this.#visibility.visibleSequence;
  }

  get failure(): string | null {
    return this.store.failure;
  }

  get reportedState(): StoreState {
    if (this.failure !== null && this.failure !== haltReason && !this.isReplicated) {
      this.#failedState ??= stateUpTo(this.store, this.config.storage, this.visibleSequence);
    }
    return this.#failedState ?? this.store.state;
  }

  get listenerCount(): number {
    return this.#groups.listenerCount;
  }

  /** The number of stored messages that are not durable yet. */
  get waitingMessages(): number {
    return this.#visibility.waitingMessages;
  }

  get ids(): StreamCore["ids"] {
    return this.#view;
  }

  // --- lifecycle

  /** Subscribes to publishes and direct gets. Called after the consumers have been recovered. */
  start(): void {
    if (this.#isRunning || this.#isClosed) {
      return;
    }
    this.#isRunning = true;
    this.guarded(() => this.#start())();
  }

  #start(): void {
    this.ages.lead();
    if (this.isReplicated) {
      // Entries that were applied as a follower are committed, although the store may not have
      // written them yet.
      this.#onDurable();
    }
    for (const purge of this.#unfinishedRollups) {
      this.propose(purge);
    }
    this.#unfinishedRollups = [];
    this.#limits.enforceAll();
    this.#later.resumeUnneeded();
    this.#subscribe();
    this.batches.start();
    this.#openSchedules();
    this.origins.start();
    this.#configureTiering();
    // Last, because sources read their positions from messages that may have expired while the
    // server was down.
    this.#expiry.start();
  }

  /** Stops accepting messages and keeps the stored data. The stream can be started again. */
  stop(): void {
    if (!this.isReplicated) {
      this.guarded(() => this.publishing.waiting.finishLoads())();
      this.#retention.loading.finish();
    }
    this.#retention.cancelRemovals();
    this.#later.cancelUnneeded();
    if (!this.#isRunning) {
      return;
    }
    this.#isRunning = false;
    this.batches.stop();
    this.schedules?.stop();
    this.origins.stop();
    this.#tiering?.stop();
    this.#expiry.stop();
    this.#subscribe();
    this.publishing.waiting.rejectAll();
  }

  /** Stops a stream that is being deleted and deletes its consumers on its origins. */
  abandon(): void {
    this.origins.abandon();
    this.stop();
  }

  /**
   * The caller has validated and stored the configuration. `onDone` is called when it is applied
   * and its limits are enforced.
   */
  update(config: StreamConfig, onDone: () => void = (): void => {}): void {
    this.propose({ kind: "configure", config });
    this.#expiry.awaitConfiguration();
    // The update of a migration's copy may carry source positions. A replicated stream logs them
    // before its next update.
    const awaitsPositions = isMigrationCopy(config.metadata) && !this.isReplicated;
    const onEnforced = awaitsPositions ? (): void => this.origins.whenDurable(onDone) : onDone;
    this.committer.whenApplied(() =>
      this.#expiry.whenCaughtUp(() => this.#changes.whenDone(onEnforced)),
    );
  }

  /**
   * Applies an entry that another leader committed, while the stream is not running here. No
   * follow-up entries are proposed.
   */
  replay(entry: StreamEntry): void {
    assert(!this.#isRunning, "entries cannot be replayed into a running stream");
    this.ages.followed(entry, this.config.mirror === null);
    this.#apply.apply(entry);
    this.#view.forgetFollowed();
    this.batches.followed(entry);
    if (entry.kind === "configure") {
      this.#followed = entry.config;
      this.events.onConfigured?.(entry.config);
      this.#limits.configure(entry.config);
      this.publishing.configure(entry.config, this.random);
    }
  }

  /** Like `update` for a stopped stream, and for metadata on which no part of it depends. */
  relabel(config: StreamConfig): void {
    this.#view.config = config;
  }

  /** Applies the server settings after a configuration reload. */
  reconfigure(settings: StreamSettings): void {
    this.settings = settings;
    this.#queue.setDomain(settings.domain);
  }

  get retentionPauses(): Retention["pauses"] {
    return this.#retention.pauses;
  }

  /** See `Retention.suspend`. */
  suspendRetention(): void {
    this.#retention.suspend();
  }

  resumeRetention(keepsUnneeded = false): void {
    this.guarded(() => this.#retention.resume(keepsUnneeded))();
  }

  /**
   * After recovery of the consumers: removes what interest or work-queue retention would have
   * removed.
   */
  reconcile(from = 1, upTo?: number, filter?: SubjectFilter): void {
    if (this.config.retention !== "limits" && this.#groups.listenerCount > 0) {
      this.guarded(() => this.#retention.removeUnneeded(from, null, upTo, filter))();
    }
  }

  /**
   * Stops the stream and closes the store. Publishes that become durable during the close are still
   * acknowledged.
   */
  async close(): Promise<void> {
    this.stop();
    // A step of the clock that is noticed now is part of the store's last checkpoint.
    this.ages.clock.nowMicros();
    this.#isClosed = true;
    this.direct.end();
    this.readGate.stop?.();
    this.waitingGets.finish();
    this.scans.failAll();
    this.#changes.wake();
    this.#later[Symbol.dispose]();
    this.#tiering?.[Symbol.dispose]();
    await this.store.close();
    await Promise.all([this.#view.close(), this.origins.close()]);
    this.#queue[Symbol.dispose]();
  }

  // --- listeners

  storedFor(listener: StreamListener): number {
    return this.#groups.storedFor(listener);
  }

  earliestFor(listener: StreamListener, from: number): number {
    return this.#groups.earliestFor(listener, from);
  }

  listen(listener: StreamListener): Disposable {
    this.#groups.add(listener, this.store.state.lastSequence);
    return { [Symbol.dispose]: (): void => this.#groups.remove(listener) };
  }

  setAwake(listener: StreamListener, isAwake: boolean): void {
    this.#groups.setAwake(listener, isAwake, this.visibleSequence);
  }

  acknowledged(listener: StreamListener, sequence: number): void {
    if (
      this.config.retention !== "limits" &&
      this.#retention.isDone(sequence, listener) &&
      !this.#retention.pauses.keeps(sequence) &&
      (this.isReplicated || !this.#retention.loading.take(sequence))
    ) {
      const isShared =
        this.config.retention === "workqueue" && this.#groups.mayShareJob(listener, sequence);
      const entry = isShared ? this.#sharedJob : this.#acknowledged;
      entry.sequence = sequence;
      this.propose(entry);
    }
  }

  whenRemoved(onRemoved: () => void): void {
    this.#retention.loading.whenRemoved(onRemoved);
  }

  /**
   * Call this before a consumer's replica stops listening to its filter. Until then, an interest
   * stream has admitted messages for it, even if the consumer was already deleted or changed.
   */
  reconcileInFlight(): void {
    if (this.#isRunning && this.config.retention === "interest") {
      this.reconcile(this.store.state.lastSequence + 1);
    }
  }

  retire(listener: StreamListener, from: number): void {
    this.#retention.loading.finish();
    if (this.config.retention === "workqueue" && listener.isSourcing) {
      this.#retention.removeUnneeded(from, listener);
    }
    if (this.config.retention !== "interest") {
      return;
    }
    // The last consumer also releases the messages that it has skipped. In a replicated stream, its
    // replica is a second listener.
    if (this.#groups.listenerCount <= (this.isReplicated ? 2 : 1)) {
      this.#retention.removeUnneeded(1, listener, undefined, SubjectFilter.all);
    } else {
      this.#retention.removeUnneeded(from, listener);
    }
  }

  // --- requested removals

  removeMessage(sequence: number, erases: boolean, onDone: OnStreamDone): boolean {
    return removeRequested(this, sequence, erases, onDone);
  }

  purge(request: PurgeRequest, onDone: OnPurged): void {
    const loads = this.store.removalLoads;
    if (loads?.takeProbe() === true) {
      probePurge(this.store, request.filter);
    }
    this.publishing.waiting.afterLoads(
      request.filter.length,
      (isRunning) =>
        isRunning
          ? purgeRequested(this, this.#changes, request, onDone)
          : onDone(apiErrors.streamPurgeFailed("stream closed"), 0),
      loads?.takePending(),
    );
  }

  // --- operations for features

  isWanted(subject: TextBytes): boolean {
    return this.#groups.isWanted(subject);
  }

  skipTo(next: number): void {
    if (next > this.view.lastSequence + 1) {
      this.propose({ kind: "skip", next });
    }
  }

  purgeNow(request: PurgeRequest, onCommitted?: OnCommitted): Removed {
    const entry = purgeEntryOf(request, this.store, this.view.lastSequence);
    return entry === null ? 0 : this.propose(entry, onCommitted);
  }

  whenDurable(onDone: OnStreamDone): void {
    const { failure } = this;
    const { proposed, settled } = this.committer;
    if (failure !== null) {
      this.timers.endOfTurn(() => onDone(apiErrors.streamStoreFailed(failure)));
    } else if (settled >= proposed) {
      this.timers.endOfTurn(() => onDone(null));
    } else {
      this.#visibility.whenDurable(proposed, onDone);
      this.committer.expedite?.();
    }
  }

  serveDirect(stream: string): Disposable {
    return this.direct.serveAs(stream);
  }

  // --- proposals and store events

  get isAlive(): boolean {
    return this.failure === null && !this.#isClosed && !this.#isAbandoning;
  }

  propose(entry: StreamEntry, onCommitted?: OnCommitted): Removed {
    return this.failure === null ? this.#limits.propose(entry, onCommitted) : 0;
  }

  /**
   * Stops all changes after an exception, as after a disk failure, so that nothing half applied is
   * stored or acknowledged.
   */
  halt(error: unknown): void {
    const trace = traceUnlessFatal(error);
    this.log.error(
      `JetStream stream '${this.account} > ${this.name}' halted by an internal error: ${trace}`,
    );
    this.store.fail(haltReason);
    // The publish that failed has yet to queue its acknowledgement, which is then sent as an error.
    this.timers.endOfTurn(() => this.#queue.release(0));
  }

  guarded<Argument = void>(work: (argument: Argument) => unknown): (argument: Argument) => unknown {
    return (argument) => {
      const meter = this.#meter;
      const { kind, client, stream } = meter.current;
      const span = stream === this.load ? null : meter.nest(kind, client, this.load);
      try {
        return work(argument);
      } catch (error) {
        return this.halt(error);
      } finally {
        if (span !== null) {
          meter.end(span);
        }
      }
    };
  }

  /** Does not use `guarded`, because a closure would be an object per message. */
  #applyOrHalt(entry: StreamEntry): Removed {
    if (this.store.failure === haltReason) {
      return 0;
    }
    try {
      return this.#apply.apply(entry);
    } catch (error) {
      this.halt(error);
      return 0;
    }
  }

  #commitTarget(): CommitTarget {
    return {
      config: this.#view.config,
      store: this.store,
      stored: this.#view,
      apply: (entry) => this.#applyOrHalt(entry),
      follow: (entry) => this.#follow(entry),
      onSettled: () => this.#onDurable(),
      onAbandoned: () => {
        const replies = this.#queue.abandon(this.config.republish !== null);
        this.#visibility.abandon(apiErrors.clusterNotAvail);
        this.#isAbandoning = true;
        this.#changes.cancel();
        this.#isAbandoning = false;
        this.limitRemovals.clear();
        return replies;
      },
    };
  }

  /** Runs on the leader after an entry is applied, and proposes any entries that result from it. */
  #follow(entry: StreamEntry): void {
    if (entry.kind === "configure") {
      const former = this.#followed;
      this.#followed = entry.config;
      this.guarded(() => this.#configured(former, entry.config))();
    }
  }

  #onDurable(): void {
    const span = this.#meter.nest(loadKind.storing, this.#meter.current.client, this.load);
    const { settled } = this.committer;
    this.#queue.release(settled);
    if (this.#visibility.release(this.isReplicated ? this.store.written : this.store.durable)) {
      try {
        this.#groups.wake(this.visibleSequence);
      } catch (error) {
        this.halt(error);
      }
    }
    this.#visibility.releaseWaiting(settled);
    this.#tiering?.changed();
    this.#meter.end(span);
  }

  #onFailed(reason: string): void {
    this.#queue.fail(reason);
    this.timers.endOfTurn(() => this.scans.failAll());
    this.#tiering?.stop();
    this.#visibility.fail(apiErrors.streamStoreFailed(reason));
    this.events.onFailed(reason);
  }

  // --- configuration

  #configured(former: StreamConfig, current: StreamConfig): void {
    this.events.onConfigured?.(current);
    this.#limits.reconfigure(current);
    this.publishing.configure(current, this.random);
    this.#expiry.configured();
    if (former.retention !== current.retention) {
      this.reconcile();
      if (
        current.retention === "interest" &&
        this.listenerCount === 0 &&
        this.view.lastSequence > 0
      ) {
        this.purgeNow({ filter: "", sequence: 0, keep: 0 });
      }
    }
    if (this.#isRunning) {
      this.#subscribe();
    }
    this.batches.configured(former, current);
    this.origins.configured(current);
  }

  /** An update cannot disallow schedules again, so the table stays once it exists. */
  #openSchedules(): void {
    const { allowSchedules, metadata } = this.config;
    if (allowSchedules || collectsSchedules(metadata)) {
      this.#removal.schedules ??= new ScheduleTable(this, this.#scheduleTimes);
    }
    if (allowSchedules && this.#isRunning) {
      this.schedules?.start();
    }
  }

  /** A stream that was tiered earlier may still have objects to read or to delete. */
  #configureTiering(): void {
    const { tier } = this.store;
    const config = tierConfigOf(this.config);
    const ignored = this.#isRunning ? ignoredTierReason(this.config) : null;
    if (ignored !== null) {
      this.log.warn(
        `JetStream stream '${this.account} > ${this.name}': its midge.tier metadata has no effect: ${ignored}`,
      );
    }
    if (tier === undefined || (config === null && tier.archive === null && !this.#tiering)) {
      return;
    }
    this.#tiering ??= new StreamTiering({
      ...this.#tierDeps,
      stream: this,
      tier,
      budget: this.budget.remote,
      room: () => this.budget.room(),
      onLocalBytes: () => this.#apply.reportUsage(),
    });
    this.#tiering.configure(config);
    if (this.#isRunning) {
      this.#tiering.start();
    }
  }

  /**
   * Subscribes to the configured subjects while the stream is running, and unsubscribes otherwise.
   */
  #subscribe(): void {
    const { config, accountClient } = this;
    this.ingest.listenTo(accountClient, this.#isRunning ? config.subjects : null);
    this.direct.serveOwnName(this.#isRunning && config.allowDirect);
  }
}
