// Provides a test rig for one consumer on a real memory stream (stream-rig.ts), with clients that
// pull, receive and acknowledge. The test advances the time, and the consumer's saved state
// survives a restart.

import type { JobQueue } from "../../../../src/base/scheduler.ts";
import type { PassingMessage } from "../../../../src/broker/message.ts";
import type { ConsumerConfig } from "../../../../src/jetstream/consumer/config/consumer-config.ts";
import { checkConsumerConfig } from "../../../../src/jetstream/consumer/config/consumer-config-check.ts";
import {
  type ConsumerLimits,
  withConsumerDefaults,
  withLifetime,
} from "../../../../src/jetstream/consumer/config/consumer-defaults.ts";
import type { Consumer } from "../../../../src/jetstream/consumer/consumer.ts";
import { InterestWatch } from "../../../../src/jetstream/consumer/receive/interest-watch.ts";
import { SharedWindows } from "../../../../src/jetstream/consumer/receive/shared-window.ts";
import { MemoryJournal } from "../../../../src/jetstream/store/memory/memory-stores.ts";
import type { StreamConfig } from "../../../../src/jetstream/stream/config/stream-config.ts";
import { headerEntries, statusOf } from "../../../../src/protocol/headers.ts";
import { followedConsumer } from "../../../support/jetstream/replica-gate.ts";
import { CountingRandom, KeptLog } from "../../broker/broker-rig.ts";
import { type Headers, StreamRig } from "../stream/stream-rig.ts";

export const noConsumerLimits: ConsumerLimits = {
  serverMaxAckPending: 0,
  serverMaxRequestBatch: 0,
  accountMaxAckPending: 0,
};

const decoder = new TextDecoder();

export const askedConfig: ConsumerConfig = {
  durable: "C",
  name: "C",
  description: "",
  deliverPolicy: "all",
  optStartSequence: 0n,
  optStartTimeNanos: null,
  ackPolicy: "explicit",
  ackWaitNanos: 0n,
  maxDeliver: 0,
  backoffNanos: [],
  filterSubject: "",
  filterSubjects: [],
  replay: "instant",
  rateLimitBitsPerSecond: 0n,
  sampleFrequency: "",
  maxWaiting: 0,
  maxAckPending: 0,
  flowControl: false,
  headersOnly: false,
  maxRequestBatch: 0,
  maxRequestExpiresNanos: 0n,
  maxRequestMaxBytes: 0,
  deliverSubject: "",
  deliverGroup: "",
  idleHeartbeatNanos: 0n,
  inactiveThresholdNanos: 0n,
  replicas: 0,
  memoryStorage: false,
  direct: false,
  sourcing: false,
  metadata: null,
  pauseUntilNanos: null,
  priorityGroups: [],
  priorityPolicy: "none",
  priorityTimeoutNanos: 0n,
};

export const seconds = (count: number): bigint => BigInt(Math.round(count * 1e9));

/** A message or status that a client received. */
export interface Received {
  /** Empty for an ordinary message. */
  readonly status: string;
  readonly subject: string;
  readonly body: string;
  readonly reply: string;
  readonly headers: Headers;
  /** The delivery count, parsed from the message's reply subject. */
  readonly deliveries: number;
  readonly stream: number;
  readonly consumer: number;
  readonly pending: number;
}

export interface Advice {
  readonly subject: string;
  readonly type: string;
  readonly event: Readonly<Record<string, unknown>>;
}

export class ConsumerRig {
  readonly rig: StreamRig;
  readonly turns: JobQueue;
  readonly interests: InterestWatch;
  readonly advice: Advice[] = [];
  readonly log: KeptLog = new KeptLog();
  readonly failures: string[] = [];
  inactive = 0;
  /** While set, writes do not become durable automatically. */
  delaysWrites = false;
  journal: MemoryJournal;
  consumer: Consumer;
  #config: ConsumerConfig;
  readonly #random: CountingRandom = new CountingRandom();

  constructor(
    config: Partial<ConsumerConfig> = {},
    stream: Partial<StreamConfig> = {},
    rig: StreamRig = new StreamRig(stream),
  ) {
    this.rig = rig;
    const { time } = this.rig;
    this.turns = time.scheduler.attach("delivery", () =>
      time.endOfTurn(() => this.turns.runTurn()),
    );
    this.interests = new InterestWatch();
    this.#config = this.settled(config);
    this.journal = this.#open(null);
    this.consumer = this.#make();
  }

  get time(): StreamRig["time"] {
    return this.rig.time;
  }

  get advised(): readonly string[] {
    return this.advice.map(({ subject }) => subject);
  }

  /** Fills in the defaults. The configuration must be valid. */
  settled(config: Partial<ConsumerConfig>): ConsumerConfig {
    const stream = this.rig.stream.config;
    const filled = withConsumerDefaults(
      { ...askedConfig, ...config },
      stream,
      noConsumerLimits,
      false,
    );
    if (!filled.ok) {
      throw new Error(filled.refusal.description);
    }
    const refusal = checkConsumerConfig(filled.value, stream, noConsumerLimits);
    if (refusal !== null) {
      throw new Error(refusal.description);
    }
    return withLifetime(filled.value);
  }

  start(): this {
    this.consumer.start();
    this.consumer.whenDurable(() => undefined);
    this.time.turn();
    return this;
  }

  /** Stores `count` messages, on "s.1", "s.2" and so on unless a subject is given. */
  store(count: number, subject = ""): this {
    for (let at = 1; at <= count; at++) {
      const last = this.rig.store.state.lastSequence;
      this.rig.ask(subject === "" ? `s.${last + 1}` : subject, `m${last + 1}`);
      this.time.turn();
    }
    return this;
  }

  /** Creates a subscriber on the subject. */
  inbox(subject: string): Inbox {
    return new Inbox(this, subject);
  }

  /** Sends a pull request whose responses go to the inbox. */
  pull(
    inbox: Inbox,
    wanted: string | Readonly<Record<string, unknown>> = "",
    headers?: Uint8Array,
  ): void {
    this.ask(inbox, wanted, headers);
    this.time.turn();
  }

  /** Like `pull`, but does not end the turn. */
  ask(
    inbox: Inbox,
    wanted: string | Readonly<Record<string, unknown>>,
    headers?: Uint8Array,
  ): void {
    const body = typeof wanted === "string" ? wanted : JSON.stringify(wanted);
    const { stream } = this.rig;
    this.rig.client.publish(
      `$JS.API.CONSUMER.MSG.NEXT.${stream.name}.${this.consumer.name}`,
      body,
      { reply: inbox.subject, ...(headers === undefined ? {} : { headers }) },
    );
  }

  /** Acknowledges a message. If an inbox is given, the confirmation goes there. */
  ack(message: Received | undefined, body = "", inbox: Inbox | null = null): void {
    this.say(message?.reply ?? "", body, inbox);
    this.time.turn();
  }

  say(subject: string, body: string, inbox: Inbox | null = null): void {
    this.rig.client.publish(subject, body, inbox === null ? {} : { reply: inbox.subject });
  }

  update(config: Partial<ConsumerConfig>): void {
    this.#config = this.settled(config);
    this.consumer.update(this.#config);
    this.time.turn();
  }

  /** Stops cleanly, and restarts from the saved state. */
  async restart(): Promise<void> {
    await this.consumer.stop();
    this.#reopen();
  }

  /** Simulates a crash, which loses any state not written at the end of a turn. */
  crash(): void {
    const { consumer } = this;
    const contents = this.journal.contents;
    void consumer.stop();
    this.journal = this.#open(contents);
    this.consumer = this.#make();
    this.start();
  }

  /**
   * Replaces the consumer with a new one on the current stream, starting from a replica's snapshot.
   */
  takeOver(snapshot: Uint8Array): void {
    void this.consumer.stop();
    this.journal = this.#open({ snapshot, changes: [] });
    this.consumer = this.#make();
    this.start();
  }

  settle(): void {
    this.delaysWrites = false;
    this.journal.settle();
    this.time.turn();
  }

  #reopen(): void {
    this.journal = this.#open(this.journal.contents);
    this.consumer = this.#make();
    this.start();
  }

  #open(recovered: MemoryJournal["contents"]): MemoryJournal {
    return new MemoryJournal({
      keeps: true,
      recovered,
      onWritten: (journal) =>
        this.time.endOfTurn(() => {
          if (!this.delaysWrites) {
            journal.settle();
          }
        }),
    });
  }

  #make(): Consumer {
    const { time } = this;
    return followedConsumer({
      stream: this.rig.stream,
      config: this.#config,
      name: this.#config.name,
      createdNanos: time.wallNanos(),
      journal: this.journal,
      clock: time,
      timers: time,
      random: this.#random,
      isAudited: true,
      log: this.log,
      turns: this.turns,
      writeLater: (write) => this.turns.add("write", write),
      interests: this.interests,
      windows: new SharedWindows(),
      settings: {
        domain: "",
        accountHash: "ACCTHASH",
        namesDomainInAcks: false,
        maxPayload: 1024 * 1024,
        apiLevel: 4,
      },
      events: {
        advise: (subject, type, event) => this.advice.push({ subject, type, event }),
        onInactive: () => {
          this.inactive++;
        },
        onFailed: (reason) => this.failures.push(reason),
      },
    });
  }
}

export class Inbox {
  readonly subject: string;
  readonly all: Received[] = [];
  readonly #rig: ConsumerRig;
  #subscription: Disposable | null = null;

  constructor(rig: ConsumerRig, subject: string) {
    this.#rig = rig;
    this.subject = subject;
    this.open();
  }

  open(queue = ""): void {
    this.#subscription ??= this.#rig.rig.client.subscribe(
      this.subject,
      { deliver: (message) => this.all.push(receivedOf(message)) },
      queue,
    );
  }

  /** Unsubscribes in a separate turn. */
  close(): void {
    this.#subscription?.[Symbol.dispose]();
    this.#subscription = null;
    this.#rig.rig.interests.turnEnded();
  }

  /** Returns everything received since the last call. */
  take(): readonly Received[] {
    return this.all.splice(0);
  }

  /** Returns the stream sequence of each message received, and each status. */
  brief(): readonly (number | string)[] {
    return this.take().map(({ stream, status }) => (status === "" ? stream : status));
  }
}

function receivedOf(message: PassingMessage): Received {
  const { code, description } = statusOf(message.headers);
  const { reply } = message;
  const numbers = reply.startsWith("$JS.ACK.") ? reply.split(".").slice(-5).map(Number) : [];
  const [deliveries = 0, stream = 0, consumer = 0, , pending = 0] = numbers;
  return {
    status: code === 0 ? "" : `${code} ${description}`,
    subject: message.displaySubject,
    body: decoder.decode(message.body),
    reply,
    headers: Object.fromEntries(headerEntries(message.headers)),
    deliveries,
    stream,
    consumer,
    pending,
  };
}
