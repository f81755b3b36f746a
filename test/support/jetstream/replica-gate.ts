// Shadows every stream that a test rig opens with a replica, which sees only the stream's log
// entries. At the end of the test, both must match in everything that a client can observe, and
// must still match after some entries are applied again. The rigs set this up, so tests need to do
// nothing.

import { onTestFinished } from "bun:test";
import { atOnce } from "../../../src/base/gradual.ts";
import type { AccountStream } from "../../../src/jetstream/assets/account-stream.ts";
import { nullAccountClient } from "../../../src/jetstream/client/account-client.ts";
import { Consumer } from "../../../src/jetstream/consumer/consumer.ts";
import type { ConsumerDeps } from "../../../src/jetstream/consumer/consumer-deps.ts";
import type { StateClock } from "../../../src/jetstream/consumer/state/consumer-state.ts";
import type { OpenConsumerStore } from "../../../src/jetstream/consumer/state/consumer-store.ts";
import { JournalConsumerStore } from "../../../src/jetstream/consumer/state/journal-consumer-store.ts";
import type { Engine } from "../../../src/jetstream/engine.ts";
import { consumerFailover } from "../../../src/jetstream/failover/pulls/consumer-failover.ts";
import type { ConsumerRecorder } from "../../../src/jetstream/replica/log/consumer-recorder.ts";
import { StreamReplica } from "../../../src/jetstream/replica/stream-replica.ts";
import { MemoryStore } from "../../../src/jetstream/store/memory/memory-store.ts";
import {
  type MessageStore,
  messageTag,
  runOfOne,
} from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import type { StateJournal } from "../../../src/jetstream/store/state-journal.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import type { StreamConfig } from "../../../src/jetstream/stream/config/stream-config.ts";
import { Stream } from "../../../src/jetstream/stream/stream.ts";
import {
  defaultStreamSettings,
  type RecorderOf,
  type StreamDeps,
} from "../../../src/jetstream/stream/stream-deps.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import { consumerDifference } from "./consumer-difference.ts";
import { EntryRecorder } from "./entry-recorder.ts";
import { journalAndLog } from "./followed-consumer-store.ts";
import { streamDifference } from "./stream-difference.ts";
import { unsharedDeps } from "./unshared-deps.ts";

/** The limits on the number and total size of the recent entries that are kept for replay. */
const keptEntries = 2000;
const keptBytes = 8 * 2 ** 20;
const rewinds = 3;

const noBudget = { mayStore: (): null => null, room: (): number => 0, changed: (): void => {} };
const noEvents = { onFailed: (): void => {}, onBatchAbandoned: (): void => {} };

type FollowedDeps = Omit<StreamDeps, "entries">;

class Follower {
  readonly log: EntryRecorder;
  /** Writes the log entries of the consumers. */
  consumerLog: ConsumerRecorder;
  /** The running and stopped consumers by name, excluding deleted ones. */
  readonly consumers: Map<string, Consumer> = new Map();
  /** The stream that is currently followed. */
  stream: Stream | null = null;
  /** The stream has replaced an earlier one on the same store. */
  isReopened = false;
  readonly #deps: FollowedDeps;
  #replica: StreamReplica;
  #entries: Uint8Array[] = [];
  /** The number of entries dropped before the first one that is kept. */
  #dropped = 0;
  #bytes = 0;
  #dice = 1;

  constructor(deps: FollowedDeps) {
    const { config } = deps;
    const store = new MemoryStore({
      firstSequence: config.firstSequence,
      cost: config.storage,
      onWritten: () => undefined,
    });
    copyMessages(deps.store, store);
    this.#deps = deps;
    this.#replica = this.#open(config, store);
    this.log = new EntryRecorder(deps.createdNanos, (entry) => this.take(entry));
    this.consumerLog = this.log.consumers;
  }

  #open(config: StreamConfig, store: MessageStore): StreamReplica {
    const { openIds: _ids, ...others } = this.#deps;
    return new StreamReplica(
      new Stream({
        ...others,
        ...unsharedDeps(),
        config,
        store,
        accountClient: nullAccountClient,
        budget: noBudget,
        events: noEvents,
      }),
      new ReplicaClock(others.clock),
    );
  }

  /**
   * Simulates a restart: opens a new replica on the same store and applies entries that the store
   * already contains.
   */
  #restart(): void {
    const { stream } = this.#replica;
    const consumers = this.#replica.entries();
    this.#replica = this.#open(stream.config, stream.store);
    atOnce(this.#replica.take(consumers, this.#dropped + this.#entries.length));
    this.#rewind(0);
  }

  /**
   * Logs a configuration change, because a stream may reopen its store with a different
   * configuration.
   */
  configure(config: StreamConfig): void {
    if (this.#replica.stream.config !== config) {
      this.log.add({ kind: "configure", config });
    }
  }

  /** The entries that are still kept. */
  get entries(): readonly Uint8Array[] {
    this.consumerLog.flush();
    return this.#entries;
  }

  check(): void {
    const { stream } = this;
    this.consumerLog.flush();
    const difference = stream && this.#difference(stream);
    if (difference !== null) {
      throw new Error(`the replica of stream ${stream?.name} differs: ${difference}`);
    }
  }

  /** Describes how the replica differs from the stream, or returns null if they match. */
  #difference(stream: Stream): string | null {
    // A purge that is applied again also moves a consumer past the messages that were removed
    // after it, as the recovery of a consumer does.
    const removedUpTo = stream.store.state.firstSequence - 1;
    let found = this.#now(stream, 0);
    if (found === null) {
      this.#restart();
      found = this.#now(stream, removedUpTo);
      found = found && `after a restart: ${found}`;
    }
    for (let count = 0; count < rewinds && found === null; count++) {
      this.#rewind(count === 0 ? 0 : this.#below(this.#entries.length));
      found = this.#now(stream, removedUpTo);
      found = found && `after entries were applied again: ${found}`;
    }
    return found;
  }

  #now(stream: Stream, removedUpTo: number): string | null {
    let found = streamDifference(stream, this.#replica.stream, this.isReopened);
    for (const name of this.#replica.consumers.keys()) {
      found ??= this.consumers.has(name) ? null : `consumer ${name} is there no more`;
    }
    for (const [name, consumer] of this.consumers) {
      const replica = this.#replica.consumers.get(name);
      if (this.consumerLog.has(name) || replica !== undefined) {
        found ??= consumerDifference(consumer, replica, this.#replica.clock, removedUpTo);
      }
    }
    return found;
  }

  take(entry: Uint8Array): void {
    this.#entries.push(entry);
    this.#bytes += entry.length;
    if (this.#entries.length > keptEntries || this.#bytes > keptBytes) {
      const half = this.#entries.length >> 1;
      this.#entries = this.#entries.slice(half);
      this.#dropped += half;
      this.#bytes = this.#entries.reduce((sum, { length }) => sum + length, 0);
    }
    this.#apply(this.#entries.length - 1);
    if (this.#below(64) === 0) {
      this.#rewind(Math.max(0, this.#entries.length - 1 - this.#below(64)));
    }
  }

  #rewind(to: number): void {
    for (let at = to; at < this.#entries.length; at++) {
      this.#apply(at);
    }
  }

  #apply(at: number): void {
    const entry = this.#entries[at] ?? new Uint8Array(0);
    if (!this.#replica.apply(this.#dropped + at + 1, entry)) {
      throw new Error(`an entry cannot be applied: ${entry.toHex()}`);
    }
  }

  #below(bound: number): number {
    this.#dice = (Math.imul(this.#dice, 1_103_515_245) + 12_345) >>> 0;
    return (this.#dice >>> 8) % Math.max(1, bound);
  }
}

class ReplicaClock implements StateClock {
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get now(): number {
    return this.#clock.monotonicMillis();
  }

  get wallMillis(): number {
    return this.#clock.wallMillis();
  }
}

const followers: WeakMap<MessageStore, Follower> = new WeakMap();

/**
 * Runs `check` when the current test ends. Streams created outside a test, to be shared by several,
 * are not compared.
 */
function atEndOfTest(check: () => void): void {
  try {
    onTestFinished(check);
  } catch {
    // No test is running.
  }
}

/**
 * Creates a stream that is compared with its replica at the end of the test. A stream that reopens
 * the same store replaces it.
 */
export function followed(deps: FollowedDeps): Stream {
  const known = followers.get(deps.store);
  const follower = known ?? new Follower(deps);
  if (known === undefined) {
    followers.set(deps.store, follower);
    atEndOfTest(() => follower.check());
  } else {
    follower.configure(deps.config);
    follower.isReopened = true;
  }
  const stream = new Stream({ ...deps, entries: follower.log });
  follower.stream = stream;
  return stream;
}

/**
 * For a stream on a followed store whose entries are produced elsewhere. Pass those entries to the
 * returned function.
 */
export function followEntries(
  stream: Stream,
  consumers: ConsumerRecorder,
): (entry: Uint8Array) => void {
  const follower = followers.get(stream.store);
  if (follower === undefined) {
    throw new Error(`nobody follows stream ${stream.name}`);
  }
  follower.stream = stream;
  follower.consumerLog = consumers;
  return (entry) => follower.take(entry);
}

/**
 * Returns the log entries of a followed stream and its consumers. The oldest are missing if the
 * limits were exceeded.
 */
export function entriesOf(stream: Stream): readonly Uint8Array[] {
  return followers.get(stream.store)?.entries ?? [];
}

/** Cancels the comparison, because the stream or one of its consumers has stopped permanently. */
export function endFollowing(stream: Stream): void {
  const follower = followers.get(stream.store);
  if (follower !== undefined) {
    follower.stream = null;
  }
}

/** Creates a consumer that is compared with its replica if its stream is followed. */
export function followedConsumer({
  journal,
  ...deps
}: Omit<ConsumerDeps, "openStore"> & { readonly journal: StateJournal }): Consumer {
  const follower = followers.get(deps.stream.store);
  const openStore: OpenConsumerStore =
    follower === undefined
      ? (stored) => new JournalConsumerStore(journal, stored)
      : journalAndLog(
          journal,
          follower.consumerLog,
          follower.consumerLog !== follower.log.consumers,
        );
  const consumer = new Consumer({ ...deps, openStore }, consumerFailover);
  atOnce(consumer.recover());
  follower?.consumers.set(deps.name, consumer);
  return consumer;
}

/** Compares all streams of an engine with their replicas at the end of the test. */
export class EngineFollower {
  readonly #deps: Pick<StreamDeps, "clock" | "timers" | "random" | "log">;

  constructor(deps: Pick<StreamDeps, "clock" | "timers" | "random" | "log">, engine: () => Engine) {
    this.#deps = deps;
    atEndOfTest(() => {
      for (const account of engine().accounts) {
        for (const local of account.streams()) {
          checkHosted(local);
        }
      }
    });
  }

  readonly recorderOf: RecorderOf = (recorded) => {
    const { account, name, config, createdNanos, store } = recorded;
    const known = followers.get(store);
    if (known !== undefined) {
      known.configure(config);
      return known.log;
    }
    const { timers } = this.#deps;
    const follower = new Follower({
      ...this.#deps,
      ...unsharedDeps(),
      longWork: timers.scheduler.background,
      location: { account, stream: name },
      config,
      createdNanos,
      store,
      accountClient: nullAccountClient,
      budget: noBudget,
      events: noEvents,
      settings: defaultStreamSettings,
    });
    followers.set(store, follower);
    return follower.log;
  };
}

function checkHosted({ stream, consumerSet }: AccountStream): void {
  const follower = stream === null ? undefined : followers.get(stream.store);
  if (follower !== undefined) {
    follower.stream = stream;
    for (const consumer of consumerSet.all) {
      if (consumer instanceof Consumer) {
        follower.consumers.set(consumer.name, consumer);
      }
    }
    follower.check();
  }
}

/** Copies the messages that a stream was restored with, or contained before it was followed. */
function copyMessages(from: MessageStore, to: MessageStore): void {
  const view = new MessageView();
  for (let next = 1; from.next(SubjectFilter.all, next, view); next = view.sequence + 1) {
    to.append(
      runOfOne({
        sequence: view.sequence,
        timeMicros: view.timeMicros,
        restNanos: view.restNanos,
        subject: view.subject,
        headerBytes: view.bytes,
        headerStart: view.headerStart,
        headerLength: view.headerLength,
        bodyBytes: view.bytes,
        bodyStart: view.bodyStart,
        bodyLength: view.bodyLength,
        expiresMicros: view.expiresMicros,
        tags: view.headerLength > 0 ? messageTag.messageId : 0,
      }),
    );
  }
  to.removeBelow(from.state.firstSequence);
  to.skipTo(from.state.lastSequence + 1);
}
