// Provides the test rigs for streams: real streams in one account of the plain fabric, with a
// client that publishes and collects the responses. The test advances the time.

import { utf8Bytes } from "../../../../src/base/text.ts";
import type { TextBytes } from "../../../../src/base/text-bytes.ts";
import { InterestFeed } from "../../../../src/broker/interest-feed.ts";
import { InternalClient } from "../../../../src/broker/internal-client.ts";
import type { KeptMessage } from "../../../../src/broker/message.ts";
import { Router } from "../../../../src/broker/router.ts";
import {
  AccountResources,
  noAccountLimits,
  ServerResources,
  type StreamBudget,
} from "../../../../src/jetstream/resources.ts";
import { MemoryStore } from "../../../../src/jetstream/store/memory/memory-store.ts";
import { MemoryStores } from "../../../../src/jetstream/store/memory/memory-stores.ts";
import type { MessageStore, SubjectTotals } from "../../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../../src/jetstream/store/subject-filter.ts";
import { UnreadableError } from "../../../../src/jetstream/store/unreadable.ts";
import type { StreamConfig } from "../../../../src/jetstream/stream/config/stream-config.ts";
import type { Stream } from "../../../../src/jetstream/stream/stream.ts";
import {
  type BatchTotals,
  defaultStreamSettings,
  type StreamDeps,
  type StreamSettings,
} from "../../../../src/jetstream/stream/stream-deps.ts";
import type { StreamListener } from "../../../../src/jetstream/stream/stream-listener.ts";
import { headerBlock, headerEntries, statusOf } from "../../../../src/protocol/headers.ts";
import { noSlot } from "../../../../src/wasm/fabric-handles.ts";
import { PlainFabric } from "../../../reference/plain-fabric.ts";
import { rejectAssertion } from "../../../simulation/host/keeping-log.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";
import { followed } from "../../../support/jetstream/replica-gate.ts";
import { RoutingClient } from "../../../support/jetstream/routing-client.ts";
import { unsharedDeps } from "../../../support/jetstream/unshared-deps.ts";
import { CountingRandom } from "../../broker/broker-rig.ts";

const decoder = new TextDecoder();
const noBytes: Uint8Array = new Uint8Array(0);

export type Headers = Readonly<Record<string, string>>;

export interface StoredMessage {
  readonly sequence: number;
  readonly subject: string;
  readonly headers: Headers;
  readonly body: string;
}

export interface Answer {
  readonly status: string;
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

export interface TogetherPublished {
  readonly subject: string;
  readonly body: string;
  readonly headers?: Headers;
  readonly reply: string;
}

/** A memory store that can fail, or simulate temporary disk read errors. */
export class BreakableStore extends MemoryStore {
  override failure: string | null = null;
  isUnreadable = false;
  /** Also fails the queries that a file store usually, but not always, answers from its index. */
  failsQueries = false;
  readErrors = 0;

  override read(sequence: number, into: MessageView): boolean {
    this.#failIf(this.isPresent(sequence));
    return super.read(sequence, into);
  }

  override next(filter: SubjectFilter, from: number, into: MessageView, upTo?: number): boolean {
    this.#failIf(from <= this.state.lastSequence);
    return super.next(filter, from, into, upTo);
  }

  override previous(filter: SubjectFilter, upTo: number, into: MessageView): boolean {
    this.#failIf(this.state.messages > 0);
    return super.previous(filter, upTo, into);
  }

  override remove(sequence: number, erases: boolean): boolean {
    this.#failIf(this.isPresent(sequence));
    return super.remove(sequence, erases);
  }

  override removeBelow(first: number): number {
    this.#failIf(first > this.state.firstSequence && first <= this.state.lastSequence);
    return super.removeBelow(first);
  }

  override sequenceAt(...search: Parameters<MemoryStore["sequenceAt"]>): number {
    this.#failIf(this.state.messages > 0);
    return super.sequenceAt(...search);
  }

  override subjectTotals(subject: string): SubjectTotals | null {
    this.#failIf(this.failsQueries);
    return super.subjectTotals(subject);
  }

  override firstAbove(subject: TextBytes, max: number): number {
    this.#failIf(this.failsQueries);
    return super.firstAbove(subject, max);
  }

  override nextOf(subject: TextBytes, from: number): number {
    this.#failIf(this.failsQueries);
    return super.nextOf(subject, from);
  }

  override lastAt(bytes: Uint8Array, start: number, length: number): number {
    this.#failIf(this.failsQueries);
    return super.lastAt(bytes, start, length);
  }

  override count(filter: SubjectFilter, from: number): number {
    this.#failIf(this.failsQueries);
    return super.count(filter, from);
  }

  #failIf(needsDisk: boolean): void {
    if (this.isUnreadable && needsDisk) {
      this.readErrors++;
      throw new UnreadableError("input/output error");
    }
  }

  break(reason: string): void {
    this.failure = reason;
    this.onFailed(reason);
  }
}

/** The interval at which interest changes are reported. */
const turnMillis = 50;

/**
 * An account in which a test opens streams. Their writes become durable at the end of each turn.
 */
export class AccountRig {
  readonly time: SimulatedTime = new SimulatedTime();
  readonly client: InternalClient;
  readonly accountClient: RoutingClient;
  readonly failures: string[] = [];
  /** The id and reason of each abandoned batch. */
  readonly abandoned: string[] = [];
  readonly warnings: string[] = [];
  readonly batchTotals: BatchTotals = { atomic: 0, fast: 0 };
  readonly interests: InterestFeed;
  readonly #fabric: PlainFabric;
  readonly #router: Router;
  readonly #stores: MemoryStores = new MemoryStores({
    wake: () => this.time.endOfTurn(() => this.#stores.commitTurn()),
  });
  #inbox = 0;

  constructor() {
    const fabric = new PlainFabric(1);
    this.#fabric = fabric;
    this.#router = new Router(fabric);
    const interests = new InterestFeed(fabric, () => undefined);
    this.interests = interests;
    const forwarder = {
      fabric,
      interests,
      router: this.#router,
      timers: this.time,
      random: new CountingRandom(),
      wantFlush: (): void => {},
      whenWritable: (): void => {},
    };
    const account = fabric.openAccount();
    this.client = new InternalClient(forwarder, account);
    this.accountClient = new RoutingClient(forwarder, account);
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
    const { name, storage, firstSequence } = { ...plainConfig, ...config };
    const location = { account: "A", stream: name };
    const options = { storage, compression: "none", firstSequence, isAsync: false } as const;
    return {
      ...this.depsOn(this.#stores.openMessages(location, options), config),
      settings: { ...defaultStreamSettings, ...settings },
      openIds: (isWanted) => this.#stores.openIds(location, storage, isWanted),
      openOrigins: () => this.#stores.openOrigins(location, "file"),
      hashOf: (text) => `#${text.length}`,
      batchTotals: this.batchTotals,
    };
  }

  protected depsOn(store: MessageStore, config: Partial<StreamConfig>): StreamDeps {
    const whole = { ...plainConfig, ...config };
    const warn = (text: string): void => void this.warnings.push(text);
    return {
      location: { account: "A", stream: whole.name },
      config: whole,
      createdNanos: this.time.wallNanos(),
      store,
      accountClient: this.accountClient,
      clock: this.time,
      timers: this.time,
      longWork: this.time.scheduler.background,
      random: new CountingRandom(),
      isAudited: true,
      log: {
        ...silentLog,
        warn,
        error: (text: string) => {
          warn(text);
          rejectAssertion(text);
        },
      },
      budget: { mayStore: () => null, room: () => Number.POSITIVE_INFINITY, changed: () => {} },
      events: {
        onFailed: (reason) => this.failures.push(reason),
        onBatchAbandoned: (id, reason) => this.abandoned.push(`${id} ${reason}`),
      },
      settings: defaultStreamSettings,
      ...unsharedDeps(),
    };
  }

  /** Publishes, ends the turn, and returns the responses. */
  send(subject: string, body = "", headers: Headers = {}): readonly Answer[] {
    const heard = this.ask(subject, body, headers);
    this.time.turn();
    return heard;
  }

  /** Publishes and returns the response body, or "" if there is none. */
  publish(subject: string, body = "", headers: Headers = {}): string {
    return this.send(subject, body, headers)[0]?.body ?? "";
  }

  /**
   * Publishes, ends the turn, and returns the bodies of all responses. `reply` replaces the new
   * inbox.
   */
  repliesTo(subject: string, headers: Headers, body = "", reply = ""): readonly string[] {
    const heard: Answer[] = [];
    using _subscription = this.#request({ subject, body, headers, reply }, heard);
    this.time.turn();
    return heard.map((answer) => answer.body);
  }

  /** Publishes and returns a list that fills as responses arrive. */
  ask(subject: string, body = "", headers: Headers = {}): readonly Answer[] {
    const heard: Answer[] = [];
    this.#request({ subject, body, headers, reply: "" }, heard);
    return heard;
  }

  #request({ subject, body, headers = {}, reply }: TogetherPublished, heard: Answer[]): Disposable {
    this.#inbox++;
    const to = reply || `inbox.${this.#inbox}`;
    const subscription = this.client.subscribe(to, {
      deliver: (message) => heard.push(answerOf(message.keep())),
    });
    const entries = Object.entries(headers);
    this.client.publish(subject, body, {
      reply: to,
      ...(entries.length > 0 ? { headers: headerBlock(entries) } : {}),
    });
    return subscription;
  }

  /**
   * Publishes messages as one chunk from a client. Each reply goes to a separate inbox, and ""
   * requests no reply.
   */
  askTogether(publishes: readonly TogetherPublished[]): void {
    for (const { subject, body, headers = {}, reply } of publishes) {
      const entries = Object.entries(headers);
      this.#fabric.publish({
        account: this.client.account,
        origin: noSlot,
        subject,
        reply,
        headers: entries.length > 0 ? headerBlock(entries) : noBytes,
        body: utf8Bytes(body),
      });
    }
    this.#router.route();
  }

  /** Collects the messages published on the subject from now on. */
  listen(subject: string): readonly KeptMessage[] {
    const heard: KeptMessage[] = [];
    this.client.subscribe(subject, { deliver: (message) => heard.push(message.keep()) });
    return heard;
  }

  /** Returns all messages in the stream. */
  stored({ store }: Pick<Stream, "store">): readonly StoredMessage[] {
    const { firstSequence, lastSequence } = store.state;
    const view = new MessageView();
    const messages: StoredMessage[] = [];
    for (let sequence = firstSequence; sequence <= lastSequence; sequence++) {
      if (store.read(sequence, view)) {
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

/** One stream with a storage budget, on a store whose durability and failures the test controls. */
export class StreamRig extends AccountRig {
  readonly store: BreakableStore;
  /** The messages and bytes reported to the budget. */
  readonly usage: { messages: number; bytes: number } = { messages: 0, bytes: 0 };
  /** The account has no limits until a test sets them. */
  readonly account: AccountResources = new AccountResources(
    new ServerResources({ memory: Infinity, file: Infinity }, silentLog, this.time),
    noAccountLimits,
  );
  readonly budget: StreamBudget;
  /** While set, nothing becomes durable. */
  delaysWrites = false;
  readonly settings: StreamSettings;
  stream: Stream;

  constructor(config: Partial<StreamConfig> = {}, settings: Partial<StreamSettings> = {}) {
    super();
    this.time.every(turnMillis, () => this.interests.turnEnded());
    const whole = { ...plainConfig, ...config };
    this.store = new BreakableStore({
      firstSequence: whole.firstSequence,
      cost: whole.storage,
      onWritten: () => this.time.endOfTurn(() => this.#settle()),
    });
    this.budget = this.account.budgetFor(whole.storage);
    this.settings = { ...defaultStreamSettings, ...settings };
    this.stream = this.open(whole);
  }

  /** Opens a new stream on the same store, as after a restart. */
  override open(config: Partial<StreamConfig>): Stream {
    this.stream?.stop();
    this.stream = super.open(config);
    return this.stream;
  }

  override deps(config: Partial<StreamConfig>): StreamDeps {
    return {
      ...this.depsOn(this.store, config),
      budget: {
        mayStore: (...amounts) => this.budget.mayStore(...amounts),
        room: () => this.budget.room(),
        changed: (messages, bytes) => {
          this.budget.changed(messages, bytes);
          this.usage.messages += messages;
          this.usage.bytes += bytes;
        },
      },
      settings: this.settings,
    };
  }

  /** Makes the writes durable and stops delaying them. */
  release(): void {
    this.delaysWrites = false;
    this.#settle();
    this.time.turn();
  }

  override stored(): readonly StoredMessage[] {
    return super.stored(this);
  }

  get sequences(): readonly number[] {
    return this.stored().map(({ sequence }) => sequence);
  }

  #settle(): void {
    if (!this.delaysWrites) {
      this.store.settle();
    }
  }
}

/** A stream listener that records its notifications. */
export class TestListener implements StreamListener {
  readonly filter: SubjectFilter;
  readonly heard: string[] = [];
  readonly needed: Set<number> = new Set();
  needsAll = true;

  constructor(...patterns: readonly string[]) {
    this.filter = new SubjectFilter(patterns);
  }

  onStored(lastSequence: number): void {
    this.heard.push(`stored ${lastSequence}`);
  }

  onRemoved(sequence: number): void {
    this.heard.push(`removed ${sequence}`);
  }

  onPurged(): void {
    this.heard.push("purged");
  }

  needs(sequence: number): boolean {
    return this.needsAll || this.needed.has(sequence);
  }
}

const silentLog = {
  isDebug: false,
  isTrace: false,
  notice: (): void => {},
  warn: (): void => {},
  error: (): void => {},
  fatal: (): void => {},
  debug: (): void => {},
  trace: (): void => {},
};

function answerOf(message: KeptMessage): Answer {
  const { code, description } = statusOf(message.headers);
  return {
    status: code === 0 ? "" : `${code} ${description}`,
    headers: Object.fromEntries(headerEntries(message.headers)),
    body: decoder.decode(message.body),
  };
}
