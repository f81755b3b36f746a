// Provides a test fixture for the JetStream API: one account with an engine of plain maps, an
// account client that records its calls, a fixed clock, and turns that the test ends.

import { RecentRejections } from "../../../../src/base/recent-rejections.ts";
import { Scheduler } from "../../../../src/base/scheduler.ts";
import { SequenceSet } from "../../../../src/base/sequence-set.ts";
import { defaultJetStreamOptions } from "../../../../src/config/options/jetstream-options.ts";
import type { Writable } from "../../../../src/config/sections/block-keys.ts";
import {
  type AccountBytes,
  type AccountUsage,
  type ApiAccount,
  type ApiConsumer,
  type ApiContext,
  ApiCounts,
  type ApiStream,
  type ConsumerChanges,
  type OnApiDone,
  type OnStream,
} from "../../../../src/jetstream/api/api-context.ts";
import { ApiExecutor } from "../../../../src/jetstream/api/api-executor.ts";
import { ApiRouter } from "../../../../src/jetstream/api/api-router.ts";
import { ApiWatch } from "../../../../src/jetstream/api/api-watch.ts";
import { type ApiError, apiErrors } from "../../../../src/jetstream/api-error.ts";
import { Advisories } from "../../../../src/jetstream/client/advisories.ts";
import type { ConsumerConfig } from "../../../../src/jetstream/consumer/config/consumer-config.ts";
import type { ConsumerStatus } from "../../../../src/jetstream/consumer/consumer-status.ts";
import { LocalCatalog } from "../../../../src/jetstream/control/local-catalog.ts";
import { RemovalLog } from "../../../../src/jetstream/removal-log.ts";
import type { BoundsVisit } from "../../../../src/jetstream/store/index/message-index.ts";
import { MemoryStore } from "../../../../src/jetstream/store/memory/memory-store.ts";
import type { StreamConfig } from "../../../../src/jetstream/stream/config/stream-config.ts";
import { Scans } from "../../../../src/jetstream/stream/scans.ts";
import type { SourceStatus } from "../../../../src/jetstream/stream/source/source-reader.ts";
import type { OnPurged, StreamAccess } from "../../../../src/jetstream/stream/stream-access.ts";
import type { Log } from "../../../../src/ports/log.ts";
import type { WalkPosition } from "../../../../src/subjects/subject-walk.ts";
import { s2 } from "../../../support/compression.ts";
import { passing, StageAccountClient } from "./stage-account-client.ts";

export const nowNanos = 1_700_000_000_123_456_789n;

const newId = (): string => "0123456789ABCDEFGHIJKL";

const encoder = new TextEncoder();

const noStatus: ConsumerStatus = {
  delivered: { consumerSequence: 0, streamSequence: 0, lastActiveNanos: null },
  ackFloor: { consumerSequence: 0, streamSequence: 0, lastActiveNanos: null },
  ackPending: 0,
  redelivered: 0,
  waiting: 0,
  pending: 0,
  isPushBound: false,
  pauseRemainingNanos: 0n,
  priorityGroups: [],
};

export class StageConsumer implements ApiConsumer {
  readonly name: string;
  readonly createdNanos: bigint = nowNanos;
  config: ConsumerConfig;
  offlineReason = "";
  current: ConsumerStatus = noStatus;

  constructor(config: ConsumerConfig) {
    this.name = config.name === "" ? "abcdefgh" : config.name;
    this.config = config;
  }

  status(): ConsumerStatus {
    return this.current;
  }

  backup(): never {
    throw new Error("nothing is backed up on this stage");
  }

  unpin(group: string): boolean {
    return this.config.priorityGroups.includes(group);
  }

  reset(sequence: bigint, onDone: (failure: string | null, startsFrom: number) => void): void {
    if (sequence > 100n) {
      onDone("too far", 0);
    } else {
      onDone(null, Number(sequence));
    }
  }
}

const emptyState = {
  messages: 0,
  bytes: 0,
  firstSequence: 1,
  lastSequence: 0,
  firstTimeMicros: 0,
  firstRestNanos: 0,
  lastTimeMicros: 0,
  lastRestNanos: 0,
  subjects: 0,
  deleted: 0,
};

export class StageStream implements ApiStream {
  readonly all: Map<string, StageConsumer> = new Map();
  readonly access: StreamAccess;
  offlineReason = "";
  mirror: SourceStatus | null = null;
  /** How many messages the next purge finds, and whether it is durable at once. */
  purges = { count: 0, isDurable: true };
  onPurged: (() => void) | null = null;
  subjects: readonly (readonly [string, number])[] = [];

  constructor(account: string, config: StreamConfig) {
    this.access = {
      account,
      name: config.name,
      config,
      createdNanos: nowNanos,
      visibleSequence: 0,
      scans: Scans.immediate(),
      store: {
        search: new MemoryStore({ firstSequence: 1, cost: "memory", onWritten: () => undefined })
          .search,
        state: emptyState,
        lost: null,
        failure: null,
        read: () => false,
        next: () => false,
        previous: () => false,
        sequenceAt: () => 1,
        index: {
          addedSubjects: 0,
          copyGaps: () => {
            const gaps = new SequenceSet();
            gaps.addRange(3, 5);
            gaps.add(9);
            return gaps;
          },
          eachBounds: (_filter: unknown, position: WalkPosition, visit: BoundsVisit) => {
            const wanted = this.subjects.filter(([subject]) => subject > position.after);
            for (const [text, messages] of wanted.slice(0, position.nodesLeft)) {
              visit(messages, 1, 1, { text });
              position.after = text;
            }
            position.isComplete = wanted.length <= position.nodesLeft;
          },
        },
      },
      removeMessage: (sequence: number, _erases: boolean, onDone: OnApiDone) => {
        if (sequence !== 1) {
          return false;
        }
        onDone(null);
        return true;
      },
      purge: (_request: unknown, onDone: OnPurged) => {
        const { count, isDurable } = this.purges;
        if (isDurable) {
          onDone(null, count);
        } else {
          this.onPurged = (): void => onDone(null, count);
        }
      },
    } as unknown as StreamAccess;
  }

  readonly consumerSet: ConsumerChanges = {
    create: (config, action, _isPedantic, onDone) => {
      if (action === "update" && !this.all.has(config.name)) {
        onDone(apiErrors.consumerDoesNotExist, null);
        return;
      }
      const consumer = new StageConsumer(config);
      this.all.set(consumer.name, consumer);
      onDone(null, consumer);
    },
    reconfigure: (name, config, onDone) => {
      const consumer = this.all.get(name);
      if (consumer !== undefined) {
        consumer.config = config;
      }
      onDone(null);
    },
    remove: (name, _reason, onDone) => {
      this.all.delete(name);
      onDone(null);
    },
    replace: ({ name, config }, onDone) => {
      this.all.set(name, new StageConsumer(config));
      onDone(null);
    },
    all: { [Symbol.iterator]: () => this.all.values() },
  };

  /** The callbacks that wait for stored data to become durable, or null if it already is. */
  waiting: (() => void)[] | null = null;

  whenDurable(onDone: () => void): void {
    if (this.waiting === null) {
      onDone();
    } else {
      this.waiting.push(onDone);
    }
  }

  mirrorStatus(): SourceStatus | null {
    return this.mirror;
  }

  sourceStatus(): readonly SourceStatus[] {
    return [];
  }

  consumer(name: string): ApiConsumer | null {
    return this.all.get(name) ?? null;
  }

  consumers(): Iterable<ApiConsumer> {
    return this.all.values();
  }

  get consumerCount(): number {
    return this.all.size;
  }

  isOfflineFor(): boolean {
    return false;
  }

  deleteConsumer(name: string, onDone: OnApiDone): void {
    this.consumerSet.remove(name, "asked", onDone);
  }
}

export class StageAccount implements ApiAccount {
  readonly rejections: RecentRejections = new RecentRejections({ monotonicMillis: () => 0 });
  readonly name: string;
  readonly accountClient: StageAccountClient;
  readonly counts: ApiCounts = new ApiCounts();
  readonly advisories: Advisories;
  readonly all: Map<string, StageStream> = new Map();
  isSystem = false;
  isEnabled = true;
  /** If set, creates fail with this error. */
  refusal: ApiError | null = null;

  constructor(name: string) {
    this.name = name;
    this.accountClient = new StageAccountClient();
    const clock = { wallNanos: () => nowNanos, wallMillis: () => 0, monotonicMillis: () => 0 };
    const { accountClient } = this;
    this.advisories = new Advisories({ accountClient, clock, domain: "", newId });
  }

  usage(): AccountUsage {
    return {
      ...this.bytesUsed(),
      reservedMemory: 0,
      reservedStorage: 0,
      streams: this.all.size,
      consumers: 0,
    };
  }

  bytesUsed(): AccountBytes {
    const limits = {
      maxMemory: -1,
      maxStorage: -1,
      maxStreams: -1,
      maxConsumers: -1,
      maxAckPending: -1,
      memoryMaxStreamBytes: -1,
      storageMaxStreamBytes: -1,
      maxBytesRequired: false,
    };
    return { memory: 0, storage: 0, limits };
  }

  stream(name: string): StageStream | null {
    return this.all.get(name) ?? null;
  }

  streams(): Iterable<StageStream> {
    return this.all.values();
  }

  createStream(config: StreamConfig, _isPedantic: boolean, onDone: OnStream): void {
    if (this.refusal !== null) {
      onDone(this.refusal, null);
      return;
    }
    const stream = new StageStream(this.name, config);
    this.all.set(config.name, stream);
    onDone(null, stream);
  }

  updateStream(config: StreamConfig, _: boolean, onDone: OnStream): void {
    const former = this.stream(config.name);
    if (former === null) {
      onDone(apiErrors.streamNotFound, null);
    } else if (former.offlineReason !== "") {
      onDone(apiErrors.streamOfflineReason(former.offlineReason), null);
    } else {
      this.createStream(config, false, onDone);
    }
  }

  restoreStream(): void {
    throw new Error("nothing is restored on this stage");
  }

  deleteStream(name: string, onDone: OnApiDone): void {
    onDone(this.all.delete(name) ? null : apiErrors.streamNotFound);
  }
}

export class Stage {
  readonly account: StageAccount = new StageAccount("A");
  readonly system: StageAccount = new StageAccount("$SYS");
  /** Whether a client of the system account is connected. */
  hasWatchers = false;
  readonly warnings: string[] = [];
  /** The API counters of the whole server. */
  readonly counts: ApiCounts = new ApiCounts();
  readonly router: ApiRouter;
  settings: Writable<ApiContext["settings"]> = {
    isStrict: true,
    domain: "",
    options: defaultJetStreamOptions,
    requestQueueLimit: 10,
    infoQueueLimit: 10,
  };
  monotonicMillis = 0;
  /** The time that passes with each clock reading. 0 freezes the clock. */
  lookMillis = 0;
  #endings: (() => void)[] = [];
  #timers: (() => void)[] = [];

  constructor(domain = "") {
    this.system.isSystem = true;
    this.system.isEnabled = false;
    this.settings.domain = domain;
    const context = this.#context();
    this.router = new ApiRouter(context, new ApiExecutor(context, false));
    this.router.open(this.account);
    this.router.open(this.system);
  }

  /**
   * Returns the reply to a request, or null if there is none yet. Throws if the subject has no
   * subscriber.
   */
  ask(
    subject: string,
    body: string | Uint8Array = "",
    headers = "",
  ): Record<string, unknown> | null {
    return this.askAs(this.account, subject, body, headers);
  }

  askAs(
    account: StageAccount,
    subject: string,
    body: string | Uint8Array = "",
    headers = "",
  ): Record<string, unknown> | null {
    const bytes = typeof body === "string" ? encoder.encode(body) : body;
    const heard = account.accountClient.arrive(passing(subject, bytes, "inbox", headers));
    if (heard !== 1) {
      throw new Error(`${heard} receivers of ${subject}`);
    }
    return this.takeAnswer(account);
  }

  takeAnswer(account: StageAccount = this.account): Record<string, unknown> | null {
    const { published } = account.accountClient;
    const at = published.findIndex(({ subject }) => subject === "inbox");
    const [answer] = at < 0 ? [] : published.splice(at, 1);
    return answer === undefined ? null : JSON.parse(answer.body);
  }

  errCode(subject: string, body: string | Uint8Array = "", headers = ""): number {
    const error = this.ask(subject, body, headers)?.["error"] as { err_code: number } | undefined;
    return error?.err_code ?? 0;
  }

  endTurn(): void {
    const endings = this.#endings;
    this.#endings = [];
    for (const ending of endings) {
      ending();
    }
  }

  fireTimers(): void {
    const timers = this.#timers;
    this.#timers = [];
    for (const timer of timers) {
      timer();
    }
  }

  #context(): ApiContext {
    const log = { notice: () => undefined, warn: (text: string) => this.warnings.push(text) };
    const clock = {
      wallMillis: (): number => Number(nowNanos / 1_000_000n),
      wallNanos: (): bigint => nowNanos,
      monotonicMillis: (): number => {
        this.monotonicMillis += this.lookMillis;
        return this.monotonicMillis;
      },
    };
    const endOfTurn = (action: () => void): void => void this.#endings.push(action);
    const scheduler = new Scheduler(clock, { endOfTurn });
    const context: ApiContext = {
      catalog: new LocalCatalog(
        () => context,
        () => false,
      ),
      removals: new RemovalLog(log as unknown as Log, { after: () => new DisposableStack() }),
      configOf: () => null,
      serverName: "S1",
      serverId: "SID",
      version: "2.14.0",
      apiLevel: 4,
      settings: this.settings,
      systemAdvisories: this.system.advisories,
      clock,
      work: scheduler.requests,
      timers: {
        scheduler,
        after: (_millis, action) => {
          this.#timers.push(action);
          return { [Symbol.dispose]: () => undefined };
        },
        every: () => ({ [Symbol.dispose]: () => undefined }),
        endOfTurn,
      },
      s2,
      hashOf: (name) => `#${name.length}`,
      log: log as unknown as Log,
      counts: this.counts,
      systemAccount: this.system.name,
      systemClient: this.system.accountClient,
      watch: new ApiWatch(this.system.accountClient, () => this.hasWatchers, "WATCH"),
      newId,
      account: (name) => [this.account, this.system].find((each) => each.name === name) ?? null,
      requester: () => null,
    };
    return context;
  }
}
