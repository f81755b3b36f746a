// Provides the system account on a plain fabric, with a clock and timers that the test advances,
// and a client for requests.

import { InterestFeed } from "../../../src/broker/interest-feed.ts";
import { InternalClient } from "../../../src/broker/internal-client.ts";
import type { KeptMessage } from "../../../src/broker/message.ts";
import { Router } from "../../../src/broker/router.ts";
import type { Random } from "../../../src/ports/random.ts";
import { AccountCounts } from "../../../src/system/account-counts.ts";
import { Stamps } from "../../../src/system/envelope.ts";
import { EventIds } from "../../../src/system/event-id.ts";
import { Replies, type SystemChannel } from "../../../src/system/replies.ts";
import type {
  AccountTraffic,
  InterestStats,
  RequesterDetails,
  ServerIdentity,
  TrafficStats,
} from "../../../src/system/server-stats.ts";
import { ServerStatistics } from "../../../src/system/statistics.ts";
import type { SystemView } from "../../../src/system/system-view.ts";
import { PlainFabric } from "../../reference/plain-fabric.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { Loop } from "../base/loop.ts";

const startNanos = 1_795_390_340_000_000_000n;
export const startText = "2026-11-22T23:32:20Z";

/** Returns 0, 1, 2 and so on, so that generated names are the same in every run. */
class CountingRandom implements Random {
  #next = 0;

  bytes(length: number): Uint8Array {
    return new Uint8Array(length);
  }

  below(bound: number): number {
    this.#next += 1;
    return this.#next % bound;
  }
}

export const identity: ServerIdentity = {
  id: "NID",
  name: "ears",
  host: "127.0.0.1",
  version: "2.14.0",
  cluster: "",
  domain: "",
  tags: ["a:b", "c:d"],
  metadata: { zone: "z1", rack: "r1" },
  featureFlags: {},
};

export const idle: TrafficStats = {
  connections: 3,
  totalConnections: 5,
  activeAccounts: 2,
  subscriptions: 7,
  received: { messages: 10, bytes: 100 },
  sent: { messages: 20, bytes: 200 },
  slowConsumers: 0,
  staleConnections: 0,
  stalledClients: 0,
};

export function trafficOf(name: string, connections: number): AccountTraffic {
  return {
    name,
    nameTag: name,
    connections,
    leafnodes: 0,
    subscriptions: 4,
    received: { messages: 1, bytes: 2 },
    sent: { messages: 3, bytes: 4 },
    slowConsumers: 0,
  };
}

export class FakeSystemView implements SystemView {
  hasJetStream(): boolean {
    return false;
  }

  jetStreamStats(): null {
    return null;
  }

  readonly startNanos: bigint = startNanos;
  current: ServerIdentity = identity;
  now: TrafficStats = idle;
  readonly accounts: Map<string, AccountTraffic> = new Map();
  requesterDetails: RequesterDetails | undefined;
  readonly byConnection: Map<number, RequesterDetails> = new Map();
  interest: readonly InterestStats[] = [];
  asked: string[] = [];

  identity(): ServerIdentity {
    return this.current;
  }

  process(): { residentBytes: number; cores: number; cpuPercent: number; cpuSeconds: number } {
    return { residentBytes: 1000, cores: 2, cpuPercent: 1.5, cpuSeconds: 3 };
  }

  traffic(): TrafficStats {
    return this.now;
  }

  gatewayConnections(): readonly [] {
    return [];
  }

  routeConnections(): readonly [] {
    return [];
  }

  accountTraffic(name: string): AccountTraffic | undefined {
    return this.accounts.get(name);
  }

  requester(): RequesterDetails | undefined {
    return this.requesterDetails;
  }

  requesterOf(connection: number): RequesterDetails | undefined {
    return this.byConnection.get(connection);
  }

  matching(account: string, subject: string): readonly InterestStats[] {
    this.asked.push(`${account} ${subject}`);
    return this.interest;
  }

  interestIn(account: string): readonly InterestStats[] {
    this.asked.push(`all of ${account}`);
    return this.interest;
  }
}

export interface Heard {
  readonly subject: string;
  readonly body: EventBody;
}

export interface EventBody {
  readonly id?: unknown;
  readonly client?: unknown;
  readonly server?: unknown;
  readonly [key: string]: unknown;
}

const decoder = new TextDecoder();

export class SystemRig {
  readonly time: SimulatedTime = new SimulatedTime(0);
  /** The event loop on which long replies are built. */
  readonly loop: Loop = new Loop();
  readonly view: FakeSystemView = new FakeSystemView();
  readonly channel: SystemChannel;
  readonly stamps: Stamps;
  readonly ids: EventIds;
  readonly replies: Replies;
  readonly counts: AccountCounts;
  readonly statistics: ServerStatistics;
  /** Publishes and subscribes in the system account, as an operator's connection would. */
  readonly operator: InternalClient;

  constructor() {
    const fabric = new PlainFabric(1);
    const random = new CountingRandom();
    const { time, view } = this;
    const forwarder = {
      fabric,
      router: new Router(fabric),
      timers: time,
      random,
      interests: new InterestFeed(fabric, () => undefined),
      wantFlush: (): void => undefined,
      whenWritable: (): void => undefined,
    };
    const account = fabric.openAccount();
    const client = new InternalClient(forwarder, account);
    this.operator = new InternalClient(forwarder, account);
    this.channel = {
      publish: (subject, body, options): number => client.publish(subject, body, options),
      mustWait: (onWritable): boolean => client.mustWait(onWritable),
      subscribe: (subject, subscriber, queue): Disposable =>
        client.subscribe(subject, subscriber, queue),
      subscribeHere: (subject, subscriber): Disposable => client.subscribe(subject, subscriber),
      hasInterest: (subject): boolean => fabric.hasInterest(account, subject),
    };
    this.stamps = new Stamps(view, time);
    this.ids = new EventIds(random);
    const gzip = (bytes: Uint8Array): Uint8Array => Bun.gzipSync(new Uint8Array(bytes));
    this.replies = new Replies(this.channel, this.stamps, { gzip }, this.loop.work);
    const common = { channel: this.channel, stamps: this.stamps, view, clock: time, timers: time };
    this.counts = new AccountCounts({ ...common, ids: this.ids });
    this.statistics = new ServerStatistics({
      ...common,
      replies: this.replies,
      othersCount: () => 0,
    });
  }

  /** Collects the messages published on a subject from now on. */
  hear(subject: string): Heard[] {
    const heard: Heard[] = [];
    this.operator.subscribe(subject, {
      deliver: (message): void => {
        heard.push({ subject: message.subject, body: JSON.parse(message.bodyText()) });
      },
    });
    return heard;
  }

  /** Returns the response, or null if there is none. */
  ask(subject: string, body: string | object = "", headers?: Uint8Array): KeptMessage | null {
    const answers: KeptMessage[] = [];
    const inbox = this.operator.subscribe("inbox", {
      deliver: (message): void => {
        answers.push(message.keep());
      },
    });
    const text = typeof body === "string" ? body : JSON.stringify(body);
    this.operator.publish(subject, text, {
      reply: "inbox",
      ...(headers ? { headers } : {}),
    });
    inbox[Symbol.dispose]();
    return answers[0] ?? null;
  }

  /** Returns the response's JSON, or null if there is none. */
  askJson(subject: string, body: string | object = ""): Record<string, unknown> | null {
    const answer = this.ask(subject, body);
    return answer ? JSON.parse(decoder.decode(answer.body)) : null;
  }
}

/** The `server` field of the server's system messages, at the clock's initial time. */
export function stampOf(seq: number): Record<string, unknown> {
  return {
    name: "ears",
    host: "127.0.0.1",
    id: "NID",
    ver: "2.14.0",
    tags: ["a:b", "c:d"],
    metadata: { rack: "r1", zone: "z1" },
    jetstream: false,
    flags: 0,
    seq,
    time: startText,
  };
}
