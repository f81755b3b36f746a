// Runs JetStream on one server: enables accounts, recovers streams from disk, commits each turn's
// writes together, and shuts down in order. Streams, consumers and the API are implemented
// elsewhere.

import { atOnce, type Gradual, runWithin } from "../base/gradual.ts";
import type { HistogramView } from "../base/histogram.ts";
import { newNuid } from "../base/ids.ts";
import { haltReason } from "../base/input-guard.ts";
import type { JobQueue } from "../base/scheduler.ts";
import type { ClientInfo } from "../broker/imports/request-info.ts";
import type { PassingMessage } from "../broker/message.ts";
import type { Random } from "../ports/random.ts";
import { type ApiConsumer, type ApiContext, ApiCounts, type ApiStream } from "./api/api-context.ts";
import { ApiExecutor } from "./api/api-executor.ts";
import { ApiRouter } from "./api/api-router.ts";
import { ApiWatch } from "./api/api-watch.ts";
import { bucketProblem } from "./api/bucket-checks.ts";
import type { ClusterStatus } from "./api/cluster-status.ts";
import { AccountAssets } from "./assets/account-assets.ts";
import type { AccountDeps, AssetFailure, Tenant } from "./assets/account-deps.ts";
import { checkAccountSpelling, recoverStream } from "./assets/account-recovery.ts";
import type { AccountStream } from "./assets/account-stream.ts";
import { type KeptStream, keepMemoryStreams, reopenKeptStream } from "./assets/kept-streams.ts";
import type { NatsHashOf } from "./backup/message-block.ts";
import { Advisories } from "./client/advisories.ts";
import { delayedWrites } from "./consumer/delayed-writes.ts";
import { InterestWatch } from "./consumer/receive/interest-watch.ts";
import { SharedWindows } from "./consumer/receive/shared-window.ts";
import type { ClusteredEngineDeps } from "./control/cluster-deps.ts";
import type { EngineCluster } from "./control/engine-cluster.ts";
import { LocalCatalog } from "./control/local-catalog.ts";
import { apiLevel, type EngineSettings } from "./engine-settings.ts";
import { loadEngineCluster } from "./on-demand.ts";
import { RemovalLog } from "./removal-log.ts";
import { reservationError, ServerResources } from "./resources.ts";
import { isOutOfSpace, lacksSpace } from "./store/space-failures.ts";
import { type FoundStream, replicaFiles, type Stores } from "./store/stores.ts";
import type { StreamConfig } from "./stream/config/stream-config.ts";
import type { RecorderOf } from "./stream/stream-deps.ts";
import { ArchiveCatalog } from "./tier/archive/archive-catalog.ts";
import type { TieredStorage } from "./tier/tiered-storage.ts";
import { uploadBeforeStop } from "./tier/upload/final-uploads.ts";

/** Hooks into the end of a turn, when the broker flushes its output. */
interface TurnEnd {
  want(): void;
  beforeFlush(action: (isEnd: boolean) => void, afterwards: () => void): Disposable;
}

/** What the server provides to the JetStream engine. */
interface EngineDeps
  extends Pick<
    ApiContext,
    "timers" | "version" | "log" | "clock" | "serverId" | "systemClient" | "serverName"
  > {
  readonly settings: EngineSettings;
  /** `wake` requests an end of turn. Throws if the store directory cannot be opened. */
  readonly openStores: (wake: () => void) => Stores;
  /** Null or omitted on a server without `tiered_storage`. */
  readonly tieredStorage?: TieredStorage | null;
  readonly random: Random;
  /** See `Host.isAudited`. */
  readonly isAudited?: boolean;
  readonly tenants: readonly Tenant[];
  readonly isOperatorMode?: boolean;
  /** Whether any client is connected to the system account. */
  readonly hasWatchers: () => boolean;
  readonly turnEnd: TurnEnd;
  readonly hashOf: (name: string) => string;
  readonly s2: ApiContext["s2"];
  readonly copyBytes?: NonNullable<ApiContext["copyBytes"]>;
  readonly natsHashOf: NatsHashOf;
  readonly requester: (message: PassingMessage, account: string) => ClientInfo | null;
  /**
   * Fetches an account that is not loaded. It may exist once the promise resolves. Returns null if
   * there is no resolver to ask.
   */
  readonly fetchAccount?: ApiContext["fetchAccount"];
  readonly flushLinksTo?: ApiContext["flushLinksTo"];
  /** The memory streams of the previous engine. Recovery takes them out of the set. */
  readonly keptStreams?: Set<KeptStream>;
  /**
   * Called when a write has failed for lack of space. The engine keeps running, but only a restart
   * ends the failure.
   */
  readonly onOutOfStorage: () => void;
  /** Whether the store's volume is out of space for all streams. */
  readonly isStorageFull: () => boolean;
  /** If omitted, entries are not recorded. */
  readonly recorderOf?: RecorderOf;
  /** Called once the stores are open. Returns null on a standalone server. */
  readonly openCluster?: () => ClusteredEngineDeps | null;
}

export class Engine {
  readonly context: ApiContext;
  readonly counts: ApiCounts = new ApiCounts();
  readonly resources: ServerResources;
  readonly stores: Stores;
  readonly #deps: EngineDeps;
  readonly #accounts: Map<string, AccountAssets> = new Map();
  readonly #accountDeps: AccountDeps;
  readonly #turns: JobQueue;
  readonly #interests: InterestWatch = new InterestWatch();
  readonly #windows: SharedWindows = new SharedWindows();
  readonly #turnHook: Disposable;
  /** `local` is the stream that failed, or null if it was still being opened. */
  readonly #failures: Map<string, { failure: AssetFailure; local: AccountStream | null }> =
    new Map();
  readonly #systemAdvisories: Advisories;
  readonly #router: ApiRouter;
  readonly #executor: ApiExecutor;
  readonly #cluster: EngineCluster | null;
  readonly #journalTimes: HistogramView | null;
  readonly #recovered: PromiseWithResolvers<void> = Promise.withResolvers();
  /** Serializes changes to accounts. The first one waits until recovery is complete. */
  #changes: Promise<void> = this.#recovered.promise;
  /**
   * The accounts that the current change has yet to reach. One may be dropped while an earlier one
   * is being recovered.
   */
  #unapplied: Map<string, Tenant> = new Map();
  #settings: EngineSettings;
  /** On a standalone server: the replicas of a cluster in its store, by account and stream name. */
  #dormantReplicas: ReadonlySet<string> = new Set();
  /** The recovery at startup, or of an account that was enabled later, while it is in progress. */
  #recovery: Gradual<void> | null = null;
  #isRecovered = false;
  #isStopped = false;
  /** The first failure that a full disk caused. */
  #fullReason: string | null = null;
  readonly #newId = (): string => newNuid(this.#deps.random);

  /** Throws when the stores cannot be opened. */
  constructor(deps: EngineDeps) {
    const { settings, clock, log, turnEnd } = deps;
    this.#deps = deps;
    this.#settings = settings;
    const max = { memory: settings.maxMemory, file: settings.maxStore };
    this.resources = new ServerResources(max, log, clock);
    const wake = (): void => turnEnd.want();
    this.stores = deps.openStores(wake);
    this.#turns = deps.timers.scheduler.attach("delivery", wake);
    this.#accountDeps = this.#makeAccountDeps();
    const { serverName, serverId, systemClient } = deps;
    this.#systemAdvisories = new Advisories({
      ...this.#accountDeps,
      accountClient: systemClient,
      domain: settings.domain,
    });
    const cluster = deps.openCluster?.() ?? null;
    this.#journalTimes = cluster?.storage.group.syncTimes ?? null;
    this.#cluster =
      cluster &&
      new (loadEngineCluster().EngineCluster)({
        ...cluster,
        serverName,
        serverId,
        accountDeps: this.#accountDeps,
        systemClient,
        systemAdvisories: this.#systemAdvisories,
        context: () => this.context,
        execute: (request, execution) => this.#executor.execute(request, execution),
        wantTurnEnd: wake,
        checkSpace: (reason) => this.checkSpace(reason),
        account: (name) => (this.#isRecovered ? this.#accountOrFetch(name) : null),
        accounts: () => this.#accounts.values(),
        waiting: () => this.#executor.waiting,
      });
    this.context = this.#apiContext();
    this.#executor = new ApiExecutor(this.context, this.#cluster !== null);
    this.#router = new ApiRouter(this.context, this.#executor, this.#cluster?.dispatch);
    this.#turnHook = turnEnd.beforeFlush(
      (isEnd) => this.#beforeFlush(isEnd),
      () => this.#cluster?.outputFlushed(),
    );
    for (const tenant of deps.tenants) {
      this.#accounts.set(tenant.name, new AccountAssets(this.#accountDeps, tenant));
    }
  }

  #beforeFlush(isEnd: boolean): void {
    if (isEnd) {
      this.#turns.runTurn();
      this.#cluster?.turnEnded();
      this.stores.commitTurn();
    } else {
      this.stores.commitPart();
    }
  }

  get settings(): EngineSettings {
    return this.#settings;
  }

  get isRecovered(): boolean {
    return this.#isRecovered;
  }

  /** Streams and consumers that have failed and no longer acknowledge messages. */
  get failures(): readonly AssetFailure[] {
    this.#forgetEndedFailures();
    const own = Array.from(this.#failures.values(), ({ failure }) => failure);
    return [...own, ...(this.#cluster?.failures ?? [])];
  }

  /** Sync latencies of the streams' own files, and of the journal that replicas share. */
  get syncTimes(): readonly (readonly [files: string, times: HistogramView])[] {
    const journal = this.#journalTimes;
    const own = ["streams", this.stores.status.syncTimes] as const;
    return journal === null ? [own] : [own, ["journal", journal]];
  }

  /** Null on a standalone server. */
  get cluster(): ClusterStatus | null {
    return this.#cluster?.status ?? null;
  }

  get accounts(): Iterable<AccountAssets> {
    return this.#accounts.values();
  }

  account(name: string): AccountAssets | null {
    return this.#accounts.get(name) ?? null;
  }

  /**
   * Returns the configuration of the stream that stores this subject, on whichever server of the
   * cluster.
   */
  configOn(account: string, subject: string): StreamConfig | null {
    const index = this.#cluster?.configsOf(account) ?? this.account(account)?.host.claims;
    return index?.configs.get(index.ownerOf(subject)) ?? null;
  }

  configNamed(account: string, stream: string): StreamConfig | null {
    const index = this.#cluster?.configsOf(account) ?? this.account(account)?.host.claims;
    return index?.configs.get(stream) ?? null;
  }

  /** Also returns null while the account's streams are being recovered. */
  #accountOrFetch(name: string): AccountAssets | null {
    const account = this.account(name);
    if (account === null) {
      void this.#deps.fetchAccount?.(name);
    }
    return account?.recovery === null ? account : null;
  }

  *directConsumersOf({ access }: ApiStream): Iterable<ApiConsumer> {
    const local = this.account(access.account)?.stream(access.name);
    for (const consumer of local?.consumerSet.all ?? []) {
      if (consumer.config.direct) {
        yield consumer;
      }
    }
  }

  // --- lifecycle

  /**
   * Recovers all streams, then accepts messages and requests. `onReady` is called at that point,
   * possibly synchronously.
   */
  start(onReady: () => void): void {
    if (this.#cluster === null && !this.#deps.isOperatorMode) {
      this.#checkReservedStorage();
    }
    const all = this.stores.find();
    if (!this.#deps.isOperatorMode) {
      checkAccountSpelling(this.stores, all, this.#accounts);
    }
    const found = this.#unreplicated(all);
    if (this.#cluster === null && found.length < all.length) {
      const what = `${all.length - found.length} streams have replicas on other servers`;
      this.#deps.log.warn(`  ${what}: they remain on disk until this server rejoins their cluster`);
      const replicas = all.filter(({ replica }) => replica?.isShared === true);
      this.#dormantReplicas = new Set(
        replicas.map(({ location }) => `${location.account} ${location.stream}`),
      );
    }
    this.#reportUnknown(found);
    this.#recovery = this.#recoverAtStart(found);
    this.#recover(onReady);
  }

  /** Leaves out replicated streams, whose files are valid only together with their Raft log. */
  #unreplicated(found: readonly FoundStream[]): readonly FoundStream[] {
    const isOwn = ({ location, replica }: FoundStream): boolean =>
      location.account !== replicaFiles && replica?.isShared !== true;
    return this.#cluster?.found(found) ?? found.filter(isOwn);
  }

  /** Called before `stop`. Returns null if no tiered stream has anything to upload. */
  uploadBacklogs(): Promise<void> | null {
    const streams = [...this.#accounts.values()].flatMap((account) => [...account.streams()]);
    return uploadBeforeStop(
      streams.flatMap(({ stream }) => stream?.tiering ?? []),
      this.#deps,
    );
  }

  /** Tells the cluster to give this server no new replicas or leaderships. */
  enterLameDuckMode(): void {
    this.#cluster?.enterLameDuckMode();
  }

  /**
   * Transfers this server's leaderships where possible, while it keeps serving. Null on a
   * standalone server.
   */
  transferLeaderships(): Promise<void> | null {
    return this.#cluster?.transferLeaderships() ?? null;
  }

  /** Like `transferLeaderships`, as the first step of a stop. */
  handOver(): Promise<void> | null {
    return this.#cluster?.handOver() ?? null;
  }

  /**
   * Stops the consumers, makes all writes durable and closes the files. Unreplicated memory streams
   * are added to `kept`.
   */
  async stop(kept?: Set<KeptStream>): Promise<void> {
    if (this.#isStopped) {
      return;
    }
    this.#isStopped = true;
    this.#finishRecovery();
    if (this.#cluster !== null) {
      await this.#cluster.handOver();
    }
    for (const account of this.#accounts.values()) {
      this.#router.close(account);
    }
    this.context.archives?.[Symbol.dispose]();
    this.context.removals[Symbol.dispose]();
    if (this.#cluster !== null) {
      await this.#cluster.stop();
    }
    const closing = [...this.#accounts.values()].map((account) => {
      for (const stream of kept ? keepMemoryStreams(account) : []) {
        kept?.add(stream);
      }
      return account.close();
    });
    this.#turns.runTurn(true);
    this.#deps.timers.scheduler.detach(this.#turns);
    this.stores.commitTurn();
    await Promise.all(closing);
    await this.stores.close();
    this.#cluster?.closeFiles();
    this.#turnHook[Symbol.dispose]();
  }

  /** Applies reloaded settings. The server's limits may only grow while it runs. */
  applySettings(settings: EngineSettings): void {
    this.#settings = settings;
    this.resources.max.memory = settings.maxMemory;
    this.resources.max.file = settings.maxStore;
    for (const account of this.#accounts.values()) {
      for (const local of account.streams()) {
        local.stream?.reconfigure(settings.stream);
        local.checkRequirements();
      }
    }
  }

  /** Removes deleted accounts and their subscriptions in the broker. Their files stay on disk. */
  dropAccounts(names: Iterable<string>): Promise<void> {
    const dropped: Promise<void>[] = [];
    for (const name of names) {
      this.#unapplied.delete(name);
      const account = this.#accounts.get(name);
      if (account !== undefined) {
        this.#router.close(account);
        this.#accounts.delete(name);
        if (account.recovery !== null) {
          this.#finishRecovery();
        }
        this.#cluster?.leave(account);
        dropped.push(account.close());
      }
    }
    const closing = Promise.all(dropped);
    return this.#serially(async () => {
      await closing;
    });
  }

  /**
   * Opens new accounts and updates the limits of existing ones. Runs after startup recovery and
   * earlier account changes, including the closing of streams; `tenants` is evaluated only then.
   */
  applyTenants(tenants: () => readonly Tenant[]): Promise<void> {
    return this.#serially(async () => {
      if (!this.#isStopped) {
        await this.#apply(tenants());
      }
    });
  }

  #serially(work: () => Promise<void>): Promise<void> {
    const done = this.#changes.then(work);
    this.#changes = done.catch(() => undefined);
    return done;
  }

  async #apply(tenants: readonly Tenant[]): Promise<void> {
    const closing: Promise<void>[] = [];
    this.#unapplied = new Map(tenants.map((tenant) => [tenant.name, tenant]));
    for (const tenant of this.#unapplied.values()) {
      this.#unapplied.delete(tenant.name);
      const account =
        this.#accounts.get(tenant.name) ?? new AccountAssets(this.#accountDeps, tenant);
      const isFresh = !this.#accounts.has(tenant.name) || !account.isEnabled;
      this.#accounts.set(tenant.name, account);
      closing.push(account.configure(tenant.limits));
      this.#openApiOf(tenant);
      if (isFresh && account.isEnabled) {
        await this.#recoverAccount(account);
      }
      if (this.#isStopped) {
        break;
      }
    }
    await Promise.all(closing);
  }

  // --- recovery

  async #recoverAccount(account: AccountAssets): Promise<void> {
    const found = this.#unreplicated(this.stores.find(account.name));
    const { promise, resolve } = Promise.withResolvers<void>();
    account.recovery = found.length > 0 ? promise : null;
    const streams: AccountStream[] = [];
    try {
      this.#recovery = this.#recoverAll(found, streams);
      await this.#accountDeps.longWork.resultOf("account recovery", this.#recovery);
      if (!this.#isStopped) {
        await new Promise<void>((done) => this.stores.syncFound(done));
      }
    } finally {
      this.#recovery = null;
      // A server that stops has only some of the streams, so it must not answer the requests that
      // wait.
      if (!this.#isStopped) {
        account.recovery = null;
        resolve();
      }
    }
    for (const stream of this.#isOpen(account) ? streams : []) {
      this.#startStream(account, stream);
    }
  }

  #isOpen(account: AccountAssets): boolean {
    return !this.#isStopped && this.account(account.name) === account;
  }

  #startStream(account: AccountAssets, stream: AccountStream): void {
    if (this.#cluster === null) {
      stream.start();
    } else {
      this.#cluster.adopt(account, stream);
    }
  }

  /**
   * Only for configured accounts on a standalone server. A cluster has more storage, and a pushed
   * JWT must not prevent a start.
   */
  #checkReservedStorage(): void {
    const enabled = [...this.#accounts.values()].filter(({ isEnabled }) => isEnabled);
    const limits = enabled.map(({ resources }) => resources.granted);
    const error = reservationError(this.resources, limits);
    if (error !== null) {
      throw new Error(`Error enabling jetstream on configured accounts: ${error.description}`);
    }
  }

  #reportUnknown(found: readonly FoundStream[]): void {
    const counts = new Map<string, number>();
    for (const { location } of found) {
      if (!this.#accounts.get(location.account)?.isEnabled) {
        counts.set(location.account, (counts.get(location.account) ?? 0) + 1);
      }
    }
    for (const [account, count] of counts) {
      const what = `${count} streams of account ${JSON.stringify(account)} remain on disk`;
      this.#deps.log.warn(`  ${what}: JetStream is not enabled for the account`);
    }
  }

  *#recoverAtStart(found: readonly FoundStream[]): Gradual<void> {
    const { keptStreams } = this.#deps;
    for (const kept of keptStreams ?? []) {
      const account = this.account(kept.stream.account);
      if (account?.isEnabled) {
        yield* reopenKeptStream(account, kept);
      }
      keptStreams?.delete(kept);
      yield;
    }
    // A memory stream may have taken the name of a deleted stream whose files could not be removed.
    const isFree = ({ location }: FoundStream): boolean =>
      !this.account(location.account)?.stream(location.stream);
    yield* this.#recoverAll(found.filter(isFree), []);
  }

  *#recoverAll(found: readonly FoundStream[], opened: AccountStream[]): Gradual<void> {
    for (const stream of found) {
      const account = this.#accounts.get(stream.location.account);
      if (account?.isEnabled && !this.#isStopped) {
        opened.push(
          yield* recoverStream(account, stream, this.#accountDeps, () => this.#isOpen(account)),
        );
        yield;
      }
    }
  }

  #recover(onReady: () => void): void {
    const { recovery: jobs } = this.#deps.timers.scheduler;
    jobs.begin("stream recovery", () => {
      if (this.#isStopped) {
        return false;
      }
      const isDone = this.#recovery === null || runWithin(this.#recovery, jobs).done === true;
      if (isDone) {
        this.#syncRecovered(onReady);
      }
      return !isDone;
    });
  }

  #syncRecovered(onReady: () => void): void {
    this.#recovery = null;
    this.stores.syncFound(() => {
      if (!this.#isStopped) {
        this.#begin(onReady);
      }
    });
  }

  /**
   * A stream that is half open can be closed only once it is listed. The remaining consumers and
   * streams are skipped.
   */
  #finishRecovery(): void {
    if (this.#recovery !== null) {
      atOnce(this.#recovery);
    }
  }

  #begin(onReady: () => void): void {
    for (const tenant of this.#deps.tenants) {
      this.#openApiOf(tenant);
    }
    for (const account of this.#accounts.values()) {
      for (const stream of account.streams()) {
        this.#startStream(account, stream);
      }
    }
    this.#isRecovered = true;
    this.#recovered.resolve();
    if (this.#cluster === null) {
      onReady();
    } else {
      this.#cluster.start(onReady);
    }
  }

  #openApiOf({ name, isServedElsewhere }: Tenant): void {
    const account = this.#accounts.get(name);
    if (account === undefined) {
      return;
    }
    if (account.isEnabled || account.isSystem || !isServedElsewhere) {
      this.#router.open(account);
    } else {
      this.#router.close(account);
    }
  }

  /** Called when a link of the account to another server is connected again. */
  linked(account: string): void {
    for (const { stream } of this.#accounts.get(account)?.streams() ?? []) {
      stream?.origins.linked();
    }
  }

  /**
   * Called repeatedly while the account's hub is unreachable. Transfers the leadership of its
   * streams to other servers.
   */
  unlinked(account: string): void {
    this.#cluster?.transferLeadershipsOf(account);
  }

  // --- dependencies of the engine's components

  #makeAccountDeps(): AccountDeps {
    const { timers } = this.#deps;
    const settings = (): EngineSettings => this.#settings;
    return {
      ...this.#deps,
      stores: this.stores,
      removals: new RemovalLog(this.#deps.log, timers),
      turns: this.#turns,
      writeLater: delayedWrites(timers, this.#turns),
      longWork: timers.scheduler.background,
      interests: this.#interests,
      windows: this.#windows,
      batchTotals: { atomic: 0, fast: 0 },
      resources: this.resources,
      get settings(): EngineSettings {
        return settings();
      },
      recorderOf: this.#deps.recorderOf ?? ((): null => null),
      configOf: (account, stream) =>
        this.#cluster?.configOf(account, stream) ??
        this.account(account)?.stream(stream)?.access.config ??
        null,
      assignments: () => this.#cluster?.assignments ?? null,
      archives: () => this.context.archives ?? null,
      tierObstacle: () =>
        this.#cluster?.assignments.isCurrent === false
          ? "this server has not caught up with the meta group"
          : bucketProblem(this.context),
      newId: this.#newId,
      onFailed: (failure) => this.#onFailed(failure),
    };
  }

  #apiContext(): ApiContext {
    const { timers, systemClient, hasWatchers, tieredStorage } = this.#deps;
    const deletions = this.stores.archiveDeletions;
    const settings = (): EngineSettings => this.#settings;
    return {
      ...this.#deps,
      cluster: this.#cluster,
      catalog:
        this.#cluster?.catalog ??
        new LocalCatalog(
          () => this.context,
          (account, stream) => this.#dormantReplicas.has(`${account} ${stream}`),
        ),
      archives:
        tieredStorage && deletions ? new ArchiveCatalog(tieredStorage, deletions, timers) : null,
      apiLevel,
      get settings(): EngineSettings {
        return settings();
      },
      work: timers.scheduler.requests,
      removals: this.#accountDeps.removals,
      configOf: this.#accountDeps.configOf,
      counts: this.counts,
      systemAccount: this.#deps.tenants.find(({ isSystem }) => isSystem)?.name ?? "",
      systemAdvisories: this.#systemAdvisories,
      watch: new ApiWatch(systemClient, hasWatchers, this.#newId()),
      newId: this.#newId,
      account: (name) => this.account(name),
    };
  }

  /** A failure ends when its stream is deleted or closed. */
  #forgetEndedFailures(): void {
    for (const [key, { failure, local }] of this.#failures) {
      if (local !== null && this.#accounts.get(failure.account)?.stream(failure.stream) !== local) {
        this.#failures.delete(key);
      }
    }
  }

  #onFailed(failure: AssetFailure): void {
    const { account, stream, consumer, reason } = failure;
    const key = `${account}\0${stream}\0${consumer}`;
    const local = this.#accounts.get(account)?.stream(stream) ?? null;
    if (this.#failures.get(key)?.local === local) {
      return;
    }
    this.#failures.set(key, { failure, local });
    if (reason === haltReason) {
      // The stream has logged the exception.
      return;
    }
    const advice = lacksSpace(reason)
      ? ": JetStream restarts when there is space again"
      : ": fix the disk, then restart the server to accept messages again";
    this.#deps.log.error(
      consumer === ""
        ? `JetStream stream '${account} > ${stream}' stopped because its storage failed: ${reason}${advice}`
        : `JetStream consumer '${account} > ${stream} > ${consumer}' can no longer persist its state: storage failed: ${reason}`,
    );
    this.checkSpace(reason, stream);
  }

  /** Requests a restart if more space would cure this storage failure. */
  checkSpace(reason: string, stream = ""): void {
    const { log, isStorageFull, onOutOfStorage } = this.#deps;
    if (this.#isStopped || !lacksSpace(reason)) {
      return;
    }
    // A quota or a separate volume may be full for some streams only.
    if (this.#fullReason === null && isOutOfSpace(reason) && isStorageFull()) {
      this.#fullReason = reason;
      this.#cluster?.noteFullDisk();
      this.adviseFullDisk(stream);
      log.error("JetStream out of File resources: writes fail until the disk has space again");
    }
    onOutOfStorage();
  }

  adviseFullDisk(stream = ""): void {
    this.#systemAdvisories.outOfStorage(this.#deps.serverName, this.#deps.serverId, stream);
  }

  /**
   * The reason of a failure that more space would cure, or null. A full disk outlasts its stream,
   * because shared files fail too.
   */
  get spaceFailure(): string | null {
    return (
      this.#fullReason ?? this.failures.find(({ reason }) => lacksSpace(reason))?.reason ?? null
    );
  }

  get isDiskFull(): boolean {
    return this.#fullReason !== null;
  }

  /** See `EngineCluster.mayRestart`. */
  mayRestart(hasSpace: boolean): boolean {
    return this.#cluster?.mayRestart(hasSpace) ?? hasSpace;
  }

  /** Whether a restart would empty a volatile replica, although only a quota is exhausted. */
  get postponesRestart(): boolean {
    const isVolatile = (local: AccountStream): boolean =>
      local.isReplicated && local.budget.isResident;
    return (
      this.#fullReason === null &&
      this.#accounts.values().some((account) => [...account.streams()].some(isVolatile))
    );
  }
}
