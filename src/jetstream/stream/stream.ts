// Assembles a stream from its components and manages its lifecycle. A stream knows consumers only as listeners, does not depend
// on the JetStream API, and changes only through apply.ts.

import { assert } from "../../base/assert.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { AccountClient } from "../client/account-client.ts";
import type { MessageStore } from "../store/message-store.ts";
import { Apply } from "./apply.ts";
import {
  type CommitTarget,
  type Committer,
  LocalCommitter,
  type OnCommitted,
} from "./committer.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import { Expiry } from "./expiry.ts";
import { FilterGroups } from "./filter-groups.ts";
import { GradualChanges } from "./gradual-changes.ts";
import { HeldMessages } from "./held-messages.ts";
import { LaterRemovals } from "./later-removals.ts";
import { LimitPlanner } from "./limit-planner.ts";
import { Ingest } from "./publish/ingest.ts";
import { MessageClock } from "./publish/message-clock.ts";
import { MessageDraft } from "./publish/message-draft.ts";
import { AckQueue } from "./publish/publish-ack.ts";
import { PublishRuns } from "./publish/publish-runs.ts";
import { type PublishedStream, Publishing, type PublishingDeps } from "./publish/publishing.ts";
import { purgeEntryOf } from "./purge-plan.ts";
import { DirectGet } from "./read/direct-get.ts";
import { recoverInto } from "./recovery.ts";
import { Removal } from "./removal.ts";
import { purgeRequested, removeRequested } from "./requested-removals.ts";
import { Retention } from "./retention.ts";
import { StoredView } from "./stored-view.ts";
import type { OnPurged, OnStreamDone, PurgeRequest } from "./stream-access.ts";
import type { StorageBudget, StreamDeps, StreamEvents, StreamSettings } from "./stream-deps.ts";
import type { Removed, RemoveEntry, StreamEntry } from "./stream-entry.ts";
import {
  type Admission,
  noFeatures,
  type StreamCore,
  type StreamFeatures,
} from "./stream-features.ts";
import type { StreamListener } from "./stream-listener.ts";
import type { StreamView } from "./stream-view.ts";
import { Visibility } from "./visibility.ts";

export class Stream implements StreamCore, PublishedStream {
  readonly features: StreamFeatures;
  readonly store: MessageStore;
  readonly #deps: StreamDeps;
  #settings: StreamSettings;
  readonly #clock: MessageClock;
  readonly #view: StoredView;
  readonly #groups: FilterGroups = new FilterGroups();
  readonly held: HeldMessages = new HeldMessages(this.#groups);
  readonly #visibility: Visibility;
  readonly #retention: Retention;
  readonly #limits: LimitPlanner;
  readonly committer: Committer;
  readonly #apply: Apply;
  readonly #later: LaterRemovals;
  readonly #publishing: Publishing;
  readonly #queue: AckQueue;
  readonly #expiry: Expiry;
  readonly ingest: Ingest;
  readonly direct: DirectGet;
  readonly #changes: GradualChanges;
  readonly #acknowledged: RemoveEntry = {
    kind: "remove",
    sequence: 0,
    erases: false,
    isAcknowledged: true,
  };
  /** The last configuration that the stream's components were updated for. */
  #followed: StreamConfig;
  #isRunning = false;
  #isClosed = false;
  /** True while the gradual changes of a lost leadership are being cancelled. */
  #isAbandoning = false;

  /** Recovers the stored state. The stream accepts no messages until `start` is called. */
  constructor(deps: StreamDeps) {
    const { config, store, accountClient, budget, settings } = deps;
    this.#deps = deps;
    this.#settings = settings;
    this.store = store;
    this.#clock = new MessageClock(deps.clock);
    this.#view = new StoredView(deps, this.#clock);
    this.#visibility = new Visibility(store.state.lastSequence);
    this.#followed = config;
    const commit = (entry: StreamEntry, onCommitted?: OnCommitted): Removed =>
      this.propose(entry, onCommitted);
    this.#changes = new GradualChanges(deps.longWork, (onDone) =>
      this.committer.whenApplied(onDone),
    );
    const removing = {
      store,
      stored: this.#view,
      changes: this.#changes,
      isAlive: () => this.isAlive,
    };
    this.#retention = new Retention({
      ...removing,
      groups: this.#groups,
      propose: commit,
      onUnreadable: (from) => this.#later.retryUnneeded(from),
    });
    this.#apply = new Apply({
      store,
      view: this.#view,
      groups: this.#groups,
      visibility: this.#visibility,
      removal: new Removal(store, this.#groups, this.#view.gone, (entry) => this.#later.add(entry)),
      budget,
    });
    this.#later = this.#makeLaterRemovals();
    const target = this.#commitTarget();
    this.committer =
      deps.makeCommitter?.(target) ?? new LocalCommitter(target, deps.entries ?? null);
    this.#limits = new LimitPlanner({
      ...removing,
      committer: this.committer,
      config,
      onUnreadable: () => this.#later.retry(),
    });
    this.#queue = new AckQueue(accountClient, config.name);
    this.#queue.setDomain(settings.domain);
    this.#expiry = this.#makeExpiry();
    const publishing: PublishingDeps = {
      stream: this,
      clock: this.#clock,
      visibility: this.#visibility,
      queue: this.#queue,
      expiry: this.#expiry,
      commit,
    };
    this.#publishing = new Publishing(publishing);
    this.ingest = new Ingest(
      new MessageDraft(),
      this.#publishing,
      new PublishRuns(publishing, this.#view),
    );
    this.direct = new DirectGet(this, this.#queue);
    this.#publishing.configure(config, this.#deps.random);
    this.features = deps.makeFeatures?.(this) ?? noFeatures;
    this.#apply.takeSchedules(this.features.schedules);
    this.#apply.origins = this.features.origins ?? null;
    store.onDurable = (): void => this.#onDurable();
    store.onFailed = (reason): void => this.#onFailed(reason);
    recoverInto(store, this.#view, this.#apply.schedules, deps.log);
  }

  #makeLaterRemovals(): LaterRemovals {
    return new LaterRemovals({
      store: this.store,
      timers: this.timers,
      apply: (entry) => this.#apply.apply(entry),
      enforce: () => this.#isRunning && this.#limits.enforce(),
      removeUnneeded: (from) => this.#isRunning && this.reconcile(from),
    });
  }

  #makeExpiry(): Expiry {
    return new Expiry({
      store: this.store,
      held: this.held,
      view: this.#view,
      clock: this.#clock,
      timers: this.timers,
      longWork: this.#deps.longWork,
      committer: this.committer,
      commit: (entry, onCommitted) => this.propose(entry, onCommitted),
      mark: (draft) => this.storeFromOrigin(draft) === null,
    });
  }

  get account(): string {
    return this.#deps.place.account;
  }

  get name(): string {
    return this.#deps.place.stream;
  }

  get config(): StreamConfig {
    return this.#view.config;
  }

  get createdNanos(): bigint {
    return this.#deps.createdNanos;
  }

  get accountClient(): AccountClient {
    return this.#deps.accountClient;
  }

  get clock(): Clock {
    return this.#deps.clock;
  }

  get timers(): Timers {
    return this.#deps.timers;
  }

  get random(): Random {
    return this.#deps.random;
  }

  get log(): Log {
    return this.#deps.log;
  }

  get settings(): StreamSettings {
    return this.#settings;
  }

  get isReplicated(): boolean {
    return this.#deps.makeCommitter !== undefined;
  }

  get events(): StreamEvents {
    return this.#deps.events;
  }

  get budget(): StorageBudget {
    return this.#deps.budget;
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

  get wasPurged(): boolean {
    return this.#apply.wasPurged;
  }

  get listenerCount(): number {
    return this.#groups.listenerCount;
  }

  /** The number of stored messages that are not durable yet. */
  get waitingMessages(): number {
    return this.#visibility.waitingMessages;
  }

  /** The message IDs in the duplicate window, and the journal for the IDs of removed messages. */
  get ids(): Pick<StoredView, "duplicates" | "gone"> {
    return this.#view;
  }

  // --- lifecycle

  /** Subscribes to publishes and direct gets. Called after the consumers have been recovered. */
  start(): void {
    if (this.#isRunning || this.#isClosed) {
      return;
    }
    this.#isRunning = true;
    this.#limits.enforceAll();
    this.#subscribe();
    for (const life of this.features.lifecycles) {
      life.start();
    }
    // Last, because sources read their positions from messages that may have expired while the server was down.
    this.#expiry.start();
  }

  /** Stops accepting messages and keeps the stored data. The stream can be started again. */
  stop(): void {
    if (!this.#isRunning) {
      return;
    }
    this.#isRunning = false;
    for (const life of this.features.lifecycles) {
      life.stop();
    }
    this.#expiry.stop();
    this.#subscribe();
  }

  /** Stops a stream that is being deleted and removes what its features created elsewhere. */
  abandon(): void {
    for (const life of this.features.lifecycles) {
      life.abandon?.();
    }
    this.stop();
  }

  /** The caller has validated and stored the configuration. `onDone` is called when it is applied and its limits are enforced. */
  update(config: StreamConfig, onDone: () => void = (): void => {}): void {
    this.propose({ kind: "configure", config });
    this.committer.whenApplied(() => this.#limits.whenEnforced(onDone));
  }

  /** Applies an entry that another leader committed, while the stream is not running here. No follow-up entries are proposed. */
  replay(entry: StreamEntry): void {
    assert(!this.#isRunning, "entries cannot be replayed into a running stream");
    this.#apply.apply(entry);
    this.#view.forgetBefore(this.store.state.lastTimeMicros);
    this.features.batches?.followed(entry);
    if (entry.kind === "configure") {
      this.#followed = entry.config;
      this.events.onConfigured?.(entry.config);
      this.#limits.configure(entry.config);
      this.#publishing.configure(entry.config, this.#deps.random);
    }
  }

  /** Applies the server settings after a configuration reload. */
  reconfigure(settings: StreamSettings): void {
    this.#settings = settings;
    this.#queue.setDomain(settings.domain);
  }

  /** After recovery of the consumers: removes what interest or work-queue retention would have removed. */
  reconcile(from = 1): void {
    if (this.config.retention !== "limits" && this.#groups.listenerCount > 0) {
      this.#retention.removeUnneeded(from, null);
    }
  }

  /** Stops the stream and closes the store. Publishes that become durable during the close are still acknowledged. */
  async close(): Promise<void> {
    this.stop();
    this.#isClosed = true;
    this.direct.end();
    this.#later[Symbol.dispose]();
    await this.store.close();
    const { lifecycles } = this.features;
    await Promise.all([this.#view.gone?.close(), ...lifecycles.map((life) => life.close?.())]);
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
    if (this.config.retention !== "limits" && this.#retention.isDone(sequence, listener)) {
      this.#acknowledged.sequence = sequence;
      this.propose(this.#acknowledged);
    }
  }

  retire(listener: StreamListener, from: number): void {
    if (this.config.retention === "interest") {
      this.#retention.removeUnneeded(from, listener);
    }
  }

  // --- requested removals

  removeMessage(sequence: number, erases: boolean, onDone: OnStreamDone): boolean {
    return removeRequested(this, sequence, erases, onDone);
  }

  purge(request: PurgeRequest, onDone: OnPurged): void {
    purgeRequested(this, this.#changes, request, onDone);
  }

  // --- operations for features

  isWanted(subject: string): boolean {
    return this.#groups.isWanted(subject);
  }

  admit(draft: MessageDraft, view: StreamView): Admission {
    return this.#publishing.admit(draft, view);
  }

  commit(draft: MessageDraft): void {
    this.#publishing.commit(draft);
  }

  commitBatch(drafts: readonly MessageDraft[]): void {
    this.#publishing.commitBatch(drafts);
  }

  storeFromOrigin(draft: MessageDraft): ApiError | null {
    return this.#publishing.storeFromOrigin(draft);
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

  reply(draft: MessageDraft, body: Uint8Array): void {
    this.#publishing.reply(draft, body);
  }

  replyError(draft: MessageDraft, error: ApiError): void {
    this.#publishing.replyError(draft, error);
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
    }
  }

  serveDirect(stream: string): Disposable {
    return this.direct.serve(stream);
  }

  // --- proposals and store events

  get isAlive(): boolean {
    return this.failure === null && !this.#isClosed && !this.#isAbandoning;
  }

  propose(entry: StreamEntry, onCommitted?: OnCommitted): Removed {
    if (this.failure !== null) {
      return 0;
    }
    const removed = this.committer.propose(entry, onCommitted);
    this.#limits.enforceAfter(entry);
    return removed;
  }

  #commitTarget(): CommitTarget {
    return {
      config: this.#view.config,
      store: this.store,
      stored: this.#view,
      apply: (entry) => this.#apply.apply(entry),
      follow: (entry) => this.#follow(entry),
      onSettled: () => this.#onDurable(),
      onAbandoned: () => {
        this.#queue.forget();
        this.#visibility.abandon(apiErrors.clusterNotAvail);
        this.#isAbandoning = true;
        this.#changes.cancel();
        this.#isAbandoning = false;
      },
    };
  }

  /** Runs on the leader after an entry is applied, and proposes any entries that result from it. */
  #follow(entry: StreamEntry): void {
    if (entry.kind === "configure") {
      const former = this.#followed;
      this.#followed = entry.config;
      this.#configured(former, entry.config);
    }
  }

  #onDurable(): void {
    const { settled } = this.committer;
    this.#queue.release(settled);
    if (this.#visibility.release(this.isReplicated ? this.store.written : this.store.durable)) {
      this.#groups.wake(this.visibleSequence);
    }
    this.#visibility.releaseWaiting(settled);
  }

  #onFailed(reason: string): void {
    this.#queue.fail(reason);
    this.#visibility.fail(apiErrors.streamStoreFailed(reason));
    this.events.onFailed(reason);
  }

  // --- configuration

  #configured(former: StreamConfig, current: StreamConfig): void {
    this.events.onConfigured?.(current);
    this.#limits.reconfigure(current);
    this.#publishing.configure(current, this.#deps.random);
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
    for (const life of this.features.lifecycles) {
      life.configured(former, current);
    }
  }

  /** Subscribes to the configured subjects while the stream is running, and unsubscribes otherwise. */
  #subscribe(): void {
    const { config, accountClient } = this;
    this.ingest.listenTo(accountClient, this.#isRunning ? config.subjects : []);
    this.direct.serveOwn(this.#isRunning && config.allowDirect);
  }
}
