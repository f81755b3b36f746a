// Runs the consumers of a replicated stream while this server is its leader. Each period of
// leadership starts new consumers from the replicated state, and stops them when it ends.

import { assert, required } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { bigNanosPerMilli } from "../../base/time-units.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ReplicaMessage } from "../../replication/frame.ts";
import type { Lease } from "../../replication/lease.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import type { ApiConsumer } from "../api/api-context.ts";
import { Pending, stepPending } from "../consumer/ack/pending.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import { type ConsumerStatus, storedStatus } from "../consumer/consumer-status.ts";
import { backupOf, type ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import type { ConsumerLedger, LedgerRecorder } from "../consumer/state/consumer-ledger.ts";
import { copyPending, type StateClock } from "../consumer/state/consumer-state.ts";
import type { ConsumerLog, LoggedConsumer, LoggedPart } from "../consumer/state/consumer-store.ts";
import { areAllStored } from "../consumer/state/removals.ts";
import { LeaderPause } from "../failover/leader-pause.ts";
import { type FailoverLeadership, ReplicaPulls } from "../failover/pulls/replica-pulls.ts";
import { unsentPollMillis } from "../failover/timing.ts";
import type { ConsumerReplica } from "../replica/consumer-replica.ts";
import type { ConsumerHost } from "../replica/replicated-stream.ts";
import type { StreamReplica } from "../replica/stream-replica.ts";
import { type ReceiverState, statesOf } from "../stream/receiver-state.ts";
import type { AccountConsumers } from "./account-consumers.ts";

/**
 * A new leader starts this many small consumers however long that takes, so most streams serve at
 * once.
 */
const startBatchSize = 32;

export interface LeaderConsumersDeps {
  readonly clock: Clock;
  /** Creates an empty consumer set. */
  readonly make: (log: ConsumerLog) => AccountConsumers;
  /** Called when consumers have changes in this turn, which are appended to the log at its end. */
  readonly onTurnEnded: () => void;
  readonly group: () => ReplicaGroup | null;
}

type Announcer = Required<Pick<ConsumerLog, "announce" | "withdraw">>;

interface Leadership {
  readonly log: LeadershipLog;
  readonly consumers: AccountConsumers;
  readonly failover: FailoverLeadership;
  /** Identifies the running handover, if any. */
  onHandedOver: (() => void) | null;
}

export class LeaderConsumers implements ConsumerHost {
  readonly failover: ReplicaPulls;
  readonly #deps: LeaderConsumersDeps;
  #leadership: Leadership | null = null;
  /** The number of earlier periods of leadership whose consumers are still being stopped. */
  #stopping = 0;
  /** The replica that follows the log. */
  replica: StreamReplica | null = null;

  constructor(deps: LeaderConsumersDeps) {
    this.#deps = deps;
    this.failover = new ReplicaPulls({
      clock: deps.clock,
      timers: () => this.replica?.stream.timers ?? null,
      group: deps.group,
      isLogged: (name) => this.replica?.consumers.has(name) === true,
      adopt: (description, snapshot) => {
        const { current } = this;
        const { name } = description;
        const exists = current?.find(name) !== null || this.replica?.consumers.has(name) === true;
        if (current?.closedError === null && !exists) {
          const { failover } = required(this.#leadership, "the leadership");
          current.adopt(description, snapshot).inheritReceivers(failover.inheritanceOf(name));
        }
      },
    });
  }

  /** Null unless this server is the stream leader. */
  get current(): AccountConsumers | null {
    return this.#leadership?.consumers ?? null;
  }

  /**
   * On a follower, the consumers that clients see, from the replicated state. Null on the leader.
   */
  get followed(): readonly FollowerConsumer[] | null {
    const { replica } = this;
    return this.#leadership !== null || replica === null
      ? null
      : [...replica.consumers].flatMap(([name, consumer]) => {
          const { config } = consumer;
          return config === null || config.direct
            ? []
            : new FollowerConsumer(name, config, consumer, replica.clock);
        });
  }

  /** One of `followed`, or null. */
  findFollowed(name: string): FollowerConsumer | null {
    const replica = this.#leadership === null ? this.replica : null;
    const consumer = replica?.consumers.get(name);
    return replica && consumer?.config?.direct === false
      ? new FollowerConsumer(name, consumer.config, consumer, replica.clock)
      : null;
  }

  /** The length of `followed`, without building the list, because it is requested often. */
  get followedCount(): number | null {
    if (this.#leadership !== null || this.replica === null) {
      return null;
    }
    let count = 0;
    for (const { config } of this.replica.consumers.values()) {
      count += config === null || config.direct ? 0 : 1;
    }
    return count;
  }

  lead(replica: StreamReplica, entries: ConsumerLog, lease: Lease, onStarted: () => void): void {
    const group = required(this.#deps.group(), "the leader's Raft group");
    const pause = new LeaderPause(lease, () => consumers.running.wake());
    replica.stream.publishing.pause = pause;
    const start = (): void => this.#start(leadership, replica, onStarted);
    const failover = this.failover.lead({
      group,
      stream: replica.stream,
      wantTurnEnd: this.#deps.onTurnEnded,
      pause,
      onCopyFetched: start,
      all: () => consumers.running.reportables(),
    });
    const log = new LeadershipLog(
      entries,
      { lease, reporter: failover.reporter },
      this.failover.announced,
      this.#deps.onTurnEnded,
    );
    const consumers: AccountConsumers = this.#deps.make(log);
    const leadership: Leadership = { log, consumers, failover, onHandedOver: null };
    this.#leadership = leadership;
    if (replica.consumers.size === 0 || !failover.fetchCopy()) {
      start();
    }
  }

  #start(leadership: Leadership, replica: StreamReplica, onStarted: () => void): void {
    const { consumers, log } = leadership;
    const jobs = replica.stream.timers.scheduler.recovery;
    const waiting = takeOverAll(leadership, replica);
    const firstBatch = replica.consumers.values().take(startBatchSize);
    let untimed = firstBatch.some(({ ledger }) => isLarge(ledger)) ? 0 : startBatchSize;
    const startSome = replica.stream.guarded(() => {
      for (; consumers.closedError === null; untimed--) {
        if (this.#stopping > 0 || (untimed <= 0 && jobs.isSpent)) {
          return true;
        }
        if (waiting.next().done === true) {
          this.failover.announced.lead();
          log.reporter.start();
          onStarted();
          break;
        }
      }
      return false;
    });
    if (startSome() === true) {
      jobs.add("consumer takeover", startSome);
    }
  }

  /**
   * Suspends the consumers and sends their receiver state to the followers. `onSent` is not called
   * if `resume` or the end of the leadership comes first.
   */
  handOver(onSent: () => void): void {
    const leadership = this.#leadership;
    if (leadership === null) {
      onSent();
      return;
    }
    const { consumers, log } = leadership;
    const proceed = (): void => {
      if (leadership.onHandedOver === onSent && leadership === this.#leadership) {
        if (
          consumers.running.hasUnsent ||
          (log.reporter.isStarting && this.replica?.stream.failure === null)
        ) {
          this.replica?.stream.timers.after(unsentPollMillis, proceed);
        } else {
          log.reporter.handOver(onSent);
        }
      }
    };
    leadership.onHandedOver = onSent;
    consumers.running.setSuspended(true);
    proceed();
  }

  /** The receiver state that no other server is known to continue. */
  get untakenStates(): readonly ReceiverState[] {
    if (this.#leadership?.log.reporter.isStarting === false) {
      return statesOf([...this.#leadership.consumers.running.reportables()]);
    }
    return this.failover.untakenStates;
  }

  resume(): void {
    if (this.#leadership?.onHandedOver) {
      this.#leadership.onHandedOver = null;
      this.#leadership.consumers.running.setSuspended(false);
      this.#leadership.log.reporter.abandonHandover();
    }
  }

  turnEnded(): void {
    this.#leadership?.log.reporter.turnEnded();
  }

  maintain(): void {
    this.failover.maintain();
  }

  receive(received: ReplicaMessage): boolean {
    return this.failover.receive(received);
  }

  stopLeading(): void {
    const leadership = this.#leadership;
    this.#leadership = null;
    if (leadership !== null) {
      this.failover.stopLeading();
      leadership.log.end();
      this.#stopping++;
      leadership.consumers.stopInSteps(() => this.#stopping--);
    }
  }
}

/** Each step starts a consumer, or copies some of the pending messages of one that has many. */
function* takeOverAll(
  { log, consumers, failover }: Leadership,
  { consumers: replicas, clock, stream, hasSentAhead, forgotten }: StreamReplica,
): Gradual<void> {
  for (const description of forgotten) {
    if (!replicas.has(description.name) && consumers.find(description.name) === null) {
      consumers.adopt(description, null);
    }
    yield;
  }
  for (const replica of replicas.values()) {
    const { name, config, createdNanos, ledger } = replica;
    const pending = isLarge(ledger) ? new Pending() : undefined;
    if (pending !== undefined) {
      yield* copyPending(ledger.pending, pending, clock.now);
    }
    const copied = pending && { pending, areStored: yield* areAllStored(pending, stream.store) };
    // An announced consumer may have been started and logged between two steps.
    if (config !== null && consumers.find(name) === null) {
      log.takenOver = hasSentAhead ? "diverged" : ledger;
      const inheritance = failover.inheritanceOf(name);
      const consumer = consumers.adopt(
        { name, config, createdNanos },
        replica.snapshot(pending === undefined),
        copied,
        inheritance.states.length > 0,
      );
      consumer.inherit(replica.activity, replica.resetMillis);
      consumer.inheritReceivers(inheritance);
      log.takenOver = null;
    }
    yield;
  }
}

/**
 * A new leader logs each consumer's state again, because starting may have dropped removed messages
 * from it. That would stall all replicas if the state is large, so such a state is logged only if
 * it has changed or a replica may differ.
 */
function loggedPartOf(started: ConsumerLedger, logged: LeadershipLog["takenOver"]): LoggedPart {
  if (logged === null) {
    return "nothing";
  }
  const isKept =
    logged !== "diverged" && isLarge(started) && summaryOf(started) === summaryOf(logged);
  return isKept ? "everything" : "configuration";
}

function isLarge({ pending }: ConsumerLedger): boolean {
  return pending.size > stepPending;
}

function summaryOf(ledger: ConsumerLedger): string {
  const { pending, exceeded, order } = ledger;
  const sizes = [pending.size, exceeded.size, order?.backlogged.size, order?.blocked.size];
  const delivered = [ledger.deliveredConsumer, ledger.deliveredStream, ledger.nextInStream];
  return [sizes, delivered, ledger.floorConsumer, ledger.floorStream].join();
}

/**
 * Gives monitoring a read-only view of a consumer on a follower, from the state that the log has
 * replicated.
 */
export class FollowerConsumer implements ApiConsumer {
  readonly name: string;
  readonly config: ConsumerConfig;
  readonly offlineReason: string = "";
  readonly isFollower: boolean = true;
  readonly #replica: ConsumerReplica;
  readonly #clock: StateClock;

  constructor(name: string, config: ConsumerConfig, replica: ConsumerReplica, clock: StateClock) {
    this.name = name;
    this.config = config;
    this.#replica = replica;
    this.#clock = clock;
  }

  get createdNanos(): bigint {
    return this.#replica.createdNanos;
  }

  status(countsOnFollower = true): ConsumerStatus {
    const { ledger, activity } = this.#replica;
    const pending = countsOnFollower ? this.#replica.pending : 0;
    const wallNanos = BigInt(Math.round(this.#clock.wallMillis)) * bigNanosPerMilli;
    const stored = storedStatus(this.config, ledger, pending, wallNanos, {
      ...activity,
      now: this.#clock.now,
    });
    return { ...stored, isCounting: countsOnFollower && !this.#replica.hasCounted };
  }

  backup(lastSequence: number, maxListed?: number): ConsumerBackup {
    return backupOf(this.#replica, this.#clock, lastSequence, maxListed);
  }

  unpin(): boolean {
    return false;
  }

  reset(_sequence: bigint, onDone: (failure: string | null, startsFrom: number) => void): void {
    onDone("this server is not the stream leader", 0);
  }
}

/**
 * Wraps the log of a stream's consumers for one period of leadership. After that period ends, their
 * changes are discarded and their commit callbacks never run, even if this server becomes the
 * leader again. A callback also waits until the lease confirms the leadership, because a replaced
 * leader with nothing to commit would otherwise vouch for an outdated state.
 */
class LeadershipLog implements ConsumerLog {
  readonly lease: Lease;
  readonly reporter: FailoverLeadership["reporter"];
  /**
   * The logged state of the consumer that begins next, unless that one is new or its replicas may
   * differ.
   */
  takenOver: ConsumerLedger | "diverged" | null = null;
  /** Null once the leadership has ended. */
  #log: ConsumerLog | null;
  readonly #announced: Announcer;
  readonly #onTurnEnded: () => void;

  constructor(
    log: ConsumerLog,
    { lease, reporter }: Pick<LeadershipLog, "lease" | "reporter">,
    announced: Announcer,
    onTurnEnded: () => void,
  ) {
    this.#announced = announced;
    this.lease = lease;
    this.reporter = reporter;
    this.#log = log;
    this.#onTurnEnded = onTurnEnded;
  }

  end(): void {
    this.#log = null;
  }

  began(consumer: LoggedConsumer): LedgerRecorder {
    assert(this.#log !== null, "a consumer cannot start after leadership has ended");
    return this.#log.began(consumer, loggedPartOf(consumer.ledger, this.takenOver));
  }

  writeSnapshot(consumer: LoggedConsumer): void {
    this.#log?.writeSnapshot(consumer);
  }

  configured(consumer: LoggedConsumer): void {
    this.#log?.configured(consumer);
  }

  ended(name: string): void {
    this.#log?.ended(name);
  }

  postpone(write: () => void): void {
    this.#log?.postpone(write);
  }

  catchUp(write: () => void): void {
    this.#log?.catchUp(write);
  }

  announce(consumer: LoggedConsumer): void {
    if (this.#log !== null) {
      this.#announced.announce(consumer);
    }
  }

  withdraw(name: string): void {
    if (this.#log !== null) {
      this.#announced.withdraw(name);
    }
  }

  turnEnded(): void {
    if (this.#log !== null) {
      this.#onTurnEnded();
    }
  }

  whenCommitted(onDone: () => void, name?: string, onLate?: () => void): void {
    const { lease } = this;
    const sinceMillis = lease.nowMillis;
    const confirm = (): unknown => this.#log !== null && lease.whenConfirmed(sinceMillis, onDone);
    this.#log?.whenCommitted(confirm, name, onLate);
  }
}
