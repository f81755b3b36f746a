// Provides a test rig for the JetStream engine: accounts on the plain fabric, memory stores that
// survive a restart and whose completions can be delayed, and a clock that the test advances.

import { InterestFeed } from "../../../src/broker/interest-feed.ts";
import { InternalClient } from "../../../src/broker/internal-client.ts";
import type { KeptMessage } from "../../../src/broker/message.ts";
import { Router } from "../../../src/broker/router.ts";
import { defaultJetStreamOptions } from "../../../src/config/options/jetstream-options.ts";
import type { ApiConsumer, ConsumerAction } from "../../../src/jetstream/api/api-context.ts";
import type { ApiError } from "../../../src/jetstream/api-error.ts";
import type { AccountAssets } from "../../../src/jetstream/assets/account-assets.ts";
import type { Tenant } from "../../../src/jetstream/assets/account-deps.ts";
import type { AccountStream } from "../../../src/jetstream/assets/account-stream.ts";
import type { ConsumerConfig } from "../../../src/jetstream/consumer/config/consumer-config.ts";
import { Engine } from "../../../src/jetstream/engine.ts";
import type { EngineSettings } from "../../../src/jetstream/engine-settings.ts";
import { type AccountUsageLimits, noAccountLimits } from "../../../src/jetstream/resources.ts";
import { MemoryStores } from "../../../src/jetstream/store/memory/memory-stores.ts";
import type { OnDone, StreamLocation } from "../../../src/jetstream/store/stores.ts";
import type { StreamConfig } from "../../../src/jetstream/stream/config/stream-config.ts";
import { defaultStreamSettings } from "../../../src/jetstream/stream/stream-deps.ts";
import { PlainFabric } from "../../reference/plain-fabric.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { s2 } from "../../support/compression.ts";
import { EngineFollower } from "../../support/jetstream/replica-gate.ts";
import { natsHashOf } from "../../support/nats-hash.ts";
import { CountingRandom, KeptLog } from "../broker/broker-rig.ts";
import { askedConfig } from "./consumer/consumer-rig.ts";
import { plainConfig } from "./stream/stream-rig.ts";

const gigabyte = 2 ** 30;

export const plainSettings: EngineSettings = {
  options: defaultJetStreamOptions,
  maxMemory: gigabyte,
  maxStore: gigabyte,
  domain: "",
  isStrict: true,
  requestQueueLimit: 100,
  infoQueueLimit: 100,
  namesDomainInAcks: false,
  maxAckPending: 0,
  maxRequestBatch: 0,
  defaultMaxConsumers: 0,
  duplicateWindowNanos: 0n,
  syncsEveryWrite: true,
  stream: defaultStreamSettings,
};

/** Memory stores that can delay durability notifications, or fail to save a configuration. */
class DelayingStores extends MemoryStores {
  delaysWrites = false;
  refusal: string | null = null;
  readonly #delayed: (() => void)[] = [];

  override describeStream(location: StreamLocation, description: Uint8Array, onDone: OnDone): void {
    if (this.refusal === null) {
      super.describeStream(location, description, (failure) => this.#later(() => onDone(failure)));
    } else {
      onDone(this.refusal);
    }
  }

  override removeStream(location: StreamLocation, onDone: OnDone): void {
    super.removeStream(location, (failure) => this.#later(() => onDone(failure)));
  }

  release(): void {
    this.delaysWrites = false;
    for (const done of this.#delayed.splice(0)) {
      done();
    }
  }

  #later(done: () => void): void {
    if (this.delaysWrites) {
      this.#delayed.push(done);
    } else {
      done();
    }
  }
}

export interface Outcome<T> {
  isDone: boolean;
  failure: ApiError | null;
  value: T | null;
}

export class EngineRig {
  readonly time: SimulatedTime = new SimulatedTime();
  readonly log: KeptLog = new KeptLog();
  readonly stores: DelayingStores;
  readonly settings: EngineSettings;
  outOfStorage = 0;
  isStorageFull = true;
  engine: Engine;
  isReady = false;
  readonly #fabric: PlainFabric = new PlainFabric(1);
  readonly #router: Router = new Router(this.#fabric);
  readonly #interests: InterestFeed = new InterestFeed(this.#fabric, () => this.#want());
  readonly #clients: Map<string, InternalClient> = new Map();
  readonly #hooks: Set<(isEnd: boolean) => void> = new Set();
  readonly #follower: EngineFollower;
  #isWanted = false;
  limits: Readonly<Record<string, AccountUsageLimits | null>>;

  constructor(
    limits: Readonly<Record<string, Partial<AccountUsageLimits> | null>> = { A: {} },
    settings: Partial<EngineSettings> = {},
  ) {
    this.limits = Object.fromEntries(
      Object.entries(limits).map(([name, some]) => [name, some && { ...noAccountLimits, ...some }]),
    );
    this.settings = { ...plainSettings, ...settings };
    this.stores = new DelayingStores({ wake: () => this.#want() });
    const { time, log } = this;
    this.#follower = new EngineFollower(
      { clock: time, timers: time, random: new CountingRandom(), log },
      () => this.engine,
    );
    this.engine = this.#make();
  }

  start(): this {
    this.engine.start(() => {
      this.isReady = true;
    });
    return this;
  }

  /** Starts a new engine on the same stores. */
  async restart(): Promise<void> {
    const stopped = this.engine.stop();
    this.turn();
    await stopped;
    this.isReady = false;
    this.engine = this.#make();
    this.start();
    this.turn();
  }

  turn(): void {
    this.time.turn();
  }

  account(name = "A"): AccountAssets {
    const found = this.engine.account(name);
    if (found === null) {
      throw new Error(`there is no account ${name}`);
    }
    return found;
  }

  client(name = "A"): InternalClient {
    let client = this.#clients.get(name);
    if (client === undefined) {
      client = new InternalClient(this.#delivery(), this.#fabric.openAccount());
      this.#clients.set(name, client);
    }
    return client;
  }

  /** Collects the messages published on a subject in the account from now on. */
  heard(subject: string, account = "A"): KeptMessage[] {
    const messages: KeptMessage[] = [];
    this.client(account).subscribe(subject, { deliver: (one) => messages.push(one.keep()) });
    return messages;
  }

  /**
   * Requests a stream. The outcome is set after one turn, unless the stores are delaying
   * completions.
   */
  create(config: Partial<StreamConfig>, account = "A"): Outcome<AccountStream> {
    const outcome = pending<AccountStream>();
    const whole = { ...plainConfig, ...config };
    this.account(account).createStream(whole, false, (failure, stream) => {
      const local = stream && this.account(account).stream(stream.access.name);
      settle(outcome, failure, local);
    });
    this.turn();
    return outcome;
  }

  update(name: string, config: Partial<StreamConfig>): Outcome<AccountStream> {
    const outcome = pending<AccountStream>();
    const stream = this.stream(name);
    const whole = { ...stream.access.config, ...config };
    this.account().updateStream(whole, false, (failure) =>
      settle(outcome, failure, this.account().stream(name)),
    );
    this.turn();
    return outcome;
  }

  remove(name: string): Outcome<null> {
    const outcome = pending<null>();
    this.account().deleteStream(name, (failure) => settle(outcome, failure, null));
    return outcome;
  }

  addConsumer(
    stream: string,
    config: Partial<ConsumerConfig>,
    action: ConsumerAction = "",
  ): Outcome<ApiConsumer> {
    const outcome = pending<ApiConsumer>();
    const whole = { ...askedConfig, ...config };
    const local = this.stream(stream);
    local.consumerSet.create(whole, action, false, (failure, consumer) =>
      settle(outcome, failure, consumer),
    );
    this.turn();
    return outcome;
  }

  stream(name: string): AccountStream {
    const found = this.account().stream(name);
    if (found === null) {
      throw new Error(`there is no stream ${name}`);
    }
    return found;
  }

  #want(): void {
    if (!this.#isWanted) {
      this.#isWanted = true;
      this.time.endOfTurn(() => {
        this.#isWanted = false;
        this.#router.route();
        this.#interests.turnEnded();
        for (const hook of this.#hooks) {
          hook(true);
        }
        this.#router.route();
      });
    }
  }

  #delivery(): ConstructorParameters<typeof InternalClient>[0] {
    return {
      fabric: this.#fabric,
      router: this.#router,
      timers: this.time,
      random: new CountingRandom(),
      interests: this.#interests,
      wantFlush: () => this.#want(),
      whenWritable: () => undefined,
    };
  }

  #make(): Engine {
    return new Engine({
      settings: this.settings,
      openStores: () => this.stores,
      clock: this.time,
      timers: this.time,
      random: new CountingRandom(),
      isAudited: true,
      log: this.log,
      serverName: "eyes",
      serverId: "NID",
      version: "2.14.0",
      tenants: this.tenants(),
      systemClient: this.client("$SYS"),
      hasWatchers: () => false,
      turnEnd: {
        want: () => this.#want(),
        beforeFlush: (action) => {
          this.#hooks.add(action);
          return { [Symbol.dispose]: () => this.#hooks.delete(action) };
        },
      },
      s2,
      hashOf: (name) => `${name}HASHHASH`.slice(0, 8),
      natsHashOf,
      requester: () => null,
      isStorageFull: () => this.isStorageFull,
      recorderOf: this.#follower.recorderOf,
      onOutOfStorage: () => {
        this.outOfStorage += 1;
      },
    });
  }

  tenants(): readonly Tenant[] {
    return Object.entries(this.limits).map(([name, limits]) => ({
      name,
      isSystem: false,
      accountClient: this.client(name),
      limits,
      isServedElsewhere: false,
    }));
  }
}

function pending<T>(): Outcome<T> {
  return { isDone: false, failure: null, value: null };
}

function settle<T>(outcome: Outcome<T>, failure: ApiError | null, value: T | null): void {
  outcome.isDone = true;
  outcome.failure = failure;
  outcome.value = value;
}
