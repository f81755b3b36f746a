// Every stream that a rig opens is followed by a replica, which knows nothing but the entries that the stream gives away.
// When the test is over, both must be the same in everything that a client can see; and again, when some of the entries were
// applied once more. A rig calls follow(); tests do nothing.

import { onTestFinished } from "bun:test";
import { TurnWork } from "../../../src/base/turn-work.ts";
import type { AccountStream } from "../../../src/jetstream/account/account-stream.ts";
import { NullAccountClient } from "../../../src/jetstream/client/null-account-client.ts";
import { Consumer } from "../../../src/jetstream/consumer/consumer.ts";
import type { ConsumerDeps } from "../../../src/jetstream/consumer/consumer-deps.ts";
import type { StateClock } from "../../../src/jetstream/consumer/state/consumer-state.ts";
import type { OpenConsumerStore } from "../../../src/jetstream/consumer/state/consumer-store.ts";
import { JournalConsumerStore } from "../../../src/jetstream/consumer/state/journal-consumer-store.ts";
import type { Engine } from "../../../src/jetstream/engine.ts";
import type { ConsumerRecorder } from "../../../src/jetstream/replica/consumer-recorder.ts";
import { StreamReplica } from "../../../src/jetstream/replica/stream-replica.ts";
import { MemoryStore } from "../../../src/jetstream/store/memory-store.ts";
import { type MessageStore, messageTag } from "../../../src/jetstream/store/message-store.ts";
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

/** Entries are kept to be applied again, the newest so many, and bytes. */
const keptEntries = 2000;
const keptBytes = 8 * 2 ** 20;
const rewinds = 3;

const noBudget = { mayStore: (): null => null, room: (): number => 0, changed: (): void => {} };
const noEvents = { onFailed: (): void => {}, onBatchAbandoned: (): void => {} };

type FollowedDeps = Omit<StreamDeps, "entries">;

class Follower {
  readonly log: EntryRecorder;
  /** Who writes the entries of the consumers. */
  consumerLog: ConsumerRecorder;
  /** By name, those that run or have stopped; none that were deleted. */
  readonly consumers: Map<string, Consumer> = new Map();
  /** The one that is followed now. */
  stream: Stream | null = null;
  readonly #deps: FollowedDeps;
  #replica: StreamReplica;
  #entries: Uint8Array[] = [];
  /** Before those that are kept. */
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
    const { makeFeatures: _features, openIds: _ids, ...others } = this.#deps;
    return new StreamReplica(
      new Stream({
        ...others,
        config,
        store,
        accountClient: new NullAccountClient(),
        budget: noBudget,
        events: noEvents,
      }),
      new ReplicaClock(others.clock),
    );
  }

  /** Another one goes on over what is stored, and is given what is in its store already. */
  #restart(): void {
    const { stream } = this.#replica;
    const consumers = this.#replica.entries();
    this.#replica = this.#open(stream.config, stream.store);
    this.#replica.take(consumers, this.#dropped + this.#entries.length);
    this.#rewind(0);
  }

  /** A stream that opens what is stored may have another configuration. */
  configure(config: StreamConfig): void {
    if (this.#replica.stream.config !== config) {
      this.log.add({ kind: "configure", config });
    }
  }

  /** Those that are kept. */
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

  /** Null: the replica is as the stream. */
  #difference(stream: Stream): string | null {
    let found = this.#now(stream);
    if (found === null) {
      this.#restart();
      found = this.#now(stream);
      found = found && `after a restart: ${found}`;
    }
    for (let count = 0; count < rewinds && found === null; count++) {
      this.#rewind(count === 0 ? 0 : this.#below(this.#entries.length));
      found = this.#now(stream);
      found = found && `after entries were applied again: ${found}`;
    }
    return found;
  }

  #now(stream: Stream): string | null {
    let found = streamDifference(stream, this.#replica.stream);
    for (const name of this.#replica.consumers.keys()) {
      found ??= this.consumers.has(name) ? null : `consumer ${name} is there no more`;
    }
    for (const [name, consumer] of this.consumers) {
      const replica = this.#replica.consumers.get(name);
      if (this.consumerLog.has(name) || replica !== undefined) {
        found ??= consumerDifference(consumer, replica, this.#replica.clock);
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

/** What is made outside of tests, to be asked in many of them, is not compared. */
function atEndOfTest(check: () => void): void {
  try {
    onTestFinished(check);
  } catch {
    // There is no test.
  }
}

/** A stream whose replica is compared with it at the end of the test. One that opens the same store again takes its place. */
export function followed(deps: FollowedDeps): Stream {
  const known = followers.get(deps.store);
  const follower = known ?? new Follower(deps);
  if (known === undefined) {
    followers.set(deps.store, follower);
    atEndOfTest(() => follower.check());
  } else {
    follower.configure(deps.config);
  }
  const stream = new Stream({ ...deps, entries: follower.log });
  follower.stream = stream;
  return stream;
}

/** For a stream over a store that is followed, whose entries come another way: they are to be given to this. */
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

/** All that happened to a stream that is followed, and to its consumers, unless that is very much. */
export function entriesOf(stream: Stream): readonly Uint8Array[] {
  return followers.get(stream.store)?.entries ?? [];
}

/** The stream, or a consumer of it, has stopped for good: there is nothing to compare. */
export function endFollowing(stream: Stream): void {
  const follower = followers.get(stream.store);
  if (follower !== undefined) {
    follower.stream = null;
  }
}

/** A consumer whose replica is compared with it, when its stream is followed. */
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
  const consumer = new Consumer({ ...deps, openStore });
  follower?.consumers.set(deps.name, consumer);
  return consumer;
}

/** For whole engines: compares the replicas of all streams that it has when the test is over. */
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
    const { clock, timers } = this.#deps;
    const follower = new Follower({
      ...this.#deps,
      longWork: new TurnWork(clock, (run) => timers.endOfTurn(run)),
      place: { account, stream: name },
      config,
      createdNanos,
      store,
      accountClient: new NullAccountClient(),
      budget: noBudget,
      events: noEvents,
      settings: defaultStreamSettings,
    });
    followers.set(store, follower);
    return follower.log;
  };
}

function checkHosted({ stream, local }: AccountStream): void {
  const follower = stream === null ? undefined : followers.get(stream.store);
  if (follower !== undefined) {
    follower.stream = stream;
    for (const consumer of local.all) {
      if (consumer instanceof Consumer) {
        follower.consumers.set(consumer.name, consumer);
      }
    }
    follower.check();
  }
}

/** What a stream was restored with, or had before it was followed. */
function copyMessages(from: MessageStore, to: MessageStore): void {
  const view = new MessageView();
  for (let next = 1; from.next(SubjectFilter.all, next, view); next = view.sequence + 1) {
    to.append({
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
    });
  }
  to.removeBelow(from.state.firstSequence);
  to.skipTo(from.state.lastSequence + 1);
}
