// Provides a test rig for stream features: real streams on memory stores in one account of the plain fabric, with a client that
// publishes and collects the responses. The test advances the time, and every turn ends with a commit.

import { TurnWork } from "../../../../src/base/turn-work.ts";
import { InterestFeed } from "../../../../src/broker/interest-feed.ts";
import { InternalClient } from "../../../../src/broker/internal-client.ts";
import type { KeptMessage } from "../../../../src/broker/message.ts";
import { Router } from "../../../../src/broker/router.ts";
import { MemoryStores } from "../../../../src/jetstream/store/memory-stores.ts";
import { MessageView } from "../../../../src/jetstream/store/message-view.ts";
import type { StreamConfig } from "../../../../src/jetstream/stream/config/stream-config.ts";
import type { Stream } from "../../../../src/jetstream/stream/stream.ts";
import {
  type BatchTotals,
  defaultStreamSettings,
  type StreamDeps,
  type StreamSettings,
} from "../../../../src/jetstream/stream/stream-deps.ts";
import { headerBlock, headerEntries } from "../../../../src/protocol/headers.ts";
import { PlainFabric } from "../../../reference/plain-fabric.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";
import { followed } from "../../../support/jetstream/replica-gate.ts";
import { RoutingClient } from "../../../support/jetstream/routing-client.ts";
import { CountingRandom } from "../../broker/broker-rig.ts";

const decoder = new TextDecoder();

export type Headers = Readonly<Record<string, string>>;

export interface StoredMessage {
  readonly sequence: number;
  readonly subject: string;
  readonly headers: Headers;
  readonly body: string;
}

export const plainConfig: StreamConfig = {
  name: "S",
  description: "",
  subjects: ["s.>"],
  retention: "limits",
  maxConsumers: -1,
  maxMessages: -1,
  maxBytes: -1,
  maxAgeNanos: 0n,
  maxMessagesPerSubject: -1,
  maxMessageSize: -1,
  discard: "old",
  discardNewPerSubject: false,
  storage: "file",
  replicas: 1,
  noAck: false,
  duplicateWindowNanos: 120_000_000_000n,
  placement: null,
  mirror: null,
  sources: [],
  compression: "none",
  firstSequence: 0,
  subjectTransform: null,
  republish: null,
  allowDirect: false,
  mirrorDirect: false,
  sealed: false,
  denyDelete: false,
  denyPurge: false,
  allowRollup: false,
  consumerLimits: { inactiveThresholdNanos: 0n, maxAckPending: 0 },
  allowMessageTtl: false,
  subjectDeleteMarkerTtlNanos: 0n,
  allowCounter: false,
  allowAtomic: false,
  allowBatched: false,
  allowSchedules: false,
  persistMode: "default",
  metadata: null,
};

export class FeatureRig {
  readonly time: SimulatedTime = new SimulatedTime();
  readonly client: InternalClient;
  readonly accountClient: RoutingClient;
  readonly batchTotals: BatchTotals = { atomic: 0, fast: 0 };
  /** The id and reason of each abandoned batch. */
  readonly abandoned: string[] = [];
  readonly warnings: string[] = [];
  readonly #stores: MemoryStores;
  #inbox = 0;

  constructor() {
    const fabric = new PlainFabric(1);
    const random = new CountingRandom();
    const wantFlush = (): void => {};
    const whenWritable = (): void => {};
    const router = new Router(fabric);
    const interests = new InterestFeed(fabric, wantFlush);
    const wants = { interests, wantFlush, whenWritable };
    const forwarder = { fabric, router, timers: this.time, random, ...wants };
    const account = fabric.openAccount();
    this.client = new InternalClient(forwarder, account);
    this.accountClient = new RoutingClient(forwarder, account);
    const wake = (): void => this.time.endOfTurn(() => this.#stores.commitTurn());
    this.#stores = new MemoryStores({ wake });
  }

  /** Opens and starts a stream. If it was opened before, it recovers its stored messages. */
  open(config: Partial<StreamConfig>, settings: Partial<StreamSettings> = {}): Stream {
    return this.openWith(this.deps(config, settings));
  }

  openWith(deps: StreamDeps): Stream {
    const stream = followed(deps);
    stream.start();
    return stream;
  }

  /** Returns the dependencies for a stream in this rig. */
  deps(config: Partial<StreamConfig>, settings: Partial<StreamSettings> = {}): StreamDeps {
    const whole = { ...plainConfig, ...config };
    const location = { account: "A", stream: whole.name };
    return {
      location,
      config: whole,
      createdNanos: this.time.wallNanos(),
      store: this.#stores.openMessages(location, {
        storage: whole.storage,
        compression: "none",
        firstSequence: whole.firstSequence,
        isAsync: false,
      }),
      accountClient: this.accountClient,
      clock: this.time,
      timers: this.time,
      longWork: new TurnWork(this.time, (run) => this.time.endOfTurn(run)),
      random: new CountingRandom(),
      log: {
        isDebug: false,
        isTrace: false,
        notice: () => {},
        warn: (text) => this.warnings.push(text),
        error: (text) => this.warnings.push(text),
        fatal: () => {},
        debug: () => {},
        trace: () => {},
      },
      budget: { mayStore: () => null, room: () => Number.POSITIVE_INFINITY, changed: () => {} },
      events: {
        onFailed: () => {},
        onBatchAbandoned: (id, reason) => this.abandoned.push(`${id} ${reason}`),
      },
      settings: { ...defaultStreamSettings, ...settings },
      openIds: (isWanted) => this.#stores.openIds(location, whole.storage, isWanted),
      openOrigins: () => this.#stores.openOrigins(location, "file"),
      hashOf: (name) => `#${name.length}`,
      batchTotals: this.batchTotals,
    };
  }

  /** Publishes, ends the turn, and returns the response bodies in order. */
  publish(subject: string, headers: Headers, body = "", reply = ""): readonly string[] {
    return this.send(subject, headers, body, reply).map((answer) => decoder.decode(answer.body));
  }

  send(subject: string, headers: Headers, body = "", reply = ""): readonly KeptMessage[] {
    const answers: KeptMessage[] = [];
    this.#inbox++;
    const to = reply === "" ? `inbox.${this.#inbox}` : reply;
    const subscription = this.client.subscribe(to, {
      deliver: (message) => answers.push(message.keep()),
    });
    const entries = Object.entries(headers);
    this.client.publish(subject, body, {
      reply: to,
      ...(entries.length > 0 ? { headers: headerBlock(entries) } : {}),
    });
    this.time.turn();
    subscription[Symbol.dispose]();
    return answers;
  }

  /** Returns all messages in the stream. */
  stored(stream: Stream): readonly StoredMessage[] {
    const { firstSequence, lastSequence } = stream.store.state;
    const view = new MessageView();
    const messages: StoredMessage[] = [];
    for (let sequence = firstSequence; sequence <= lastSequence; sequence++) {
      if (stream.store.read(sequence, view)) {
        messages.push({
          sequence,
          subject: view.subject,
          headers: Object.fromEntries(headerEntries(view.headers)),
          body: decoder.decode(view.body),
        });
      }
    }
    return messages;
  }
}
