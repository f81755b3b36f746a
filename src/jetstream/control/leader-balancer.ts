// Spreads stream leaderships over the servers of a cluster. Each server measures the traffic of its
// streams and publishes its load. The most loaded server that can improve the balance transfers a
// few leaderships, and then waits for the new loads. No transfer may make a stream slower
// (leader-distance.ts).

import type { PassingMessage } from "../../broker/message.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import type { AccountStream } from "../assets/account-stream.ts";
import type { LocalReplica } from "../assets/local-replica.ts";
import { appendedList, decode, encode, flag, list, number, record, text } from "../codec.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import { LeastDistances, transferEffect } from "./leader-distance.ts";
import { type LeaderMove, type MovableLeadership, planLeaderMoves } from "./leader-plan.ts";

const subject = "$MIDGE.LOAD";
const roundMillis = 2000;
/** An unchanged report is repeated after this many rounds, in case a server missed it. */
const repeatRounds = 15;
/** A load that changed by less than this share is not published. */
const minChange = 0.02;
/** The share of the newest sample in a stream's rate, which thus covers about 20 seconds. */
const smoothing = 0.1;
/**
 * A stream becomes busy at the first rate, in operations per second, and idle again below the
 * second. Only busy streams count towards the load, and move to balance it.
 */
const busyRate = 10;
const idleRate = 2;
/**
 * A server with fewer operations per second than this has no load worth the pause of a transfer.
 */
const minLoad = 1000;
/** A server accepts leaderships once it has been current, and a suitable leader, for this long. */
const settleMillis = 10_000;
/** An imbalance must last this many rounds before the first transfer. */
const confirmRounds = 3;
/** The time after transfers until all servers have published their new loads. */
const pauseMillis = 3000;
/**
 * One step transfers this share of the server's leaderships, but at least the first and at most the
 * second number.
 */
const shareOfStep = 0.1;
const minMovesPerStep = 4;
const maxMovesPerStep = 32;
/** A stream stays this long with the server that the balancer gave it to. */
const movedPinMillis = 300_000;
/** A stream is left alone this long after a step-down that named no server. */
const longPinMillis = 3_600_000;
const maxPinsPerReport = 1000;

/**
 * A reason not to balance a stream. Of two pins for one stream, the one from the later Raft term
 * applies.
 */
interface Pin {
  readonly group: string;
  readonly term: number;
  /** The pin applies while this server leads; "" means any server. */
  readonly leader: PeerId | "";
  /**
   * An operator chose the leader. The pin does not expire, and the leadership returns there after a
   * failover.
   */
  readonly isChosen: boolean;
  /** In a report, the remaining time. Otherwise, the time of expiry on the monotonic clock. */
  readonly millis: number;
}

interface Distance {
  readonly peer: PeerId;
  readonly millis: number;
}

interface Report {
  readonly peer: PeerId;
  /** Changes with each start of the server. */
  readonly serverId: string;
  /**
   * The sum of the rates of the busy streams that the server leads, including unreplicated ones.
   */
  readonly load: number;
  /** The number of idle replicated streams that it leads. */
  readonly idle: number;
  readonly isAccepting: boolean;
  /** The server has leaderships to transfer. */
  readonly isShedding: boolean;
  /** The server has just begun the transfers that `pins` describes. */
  readonly hasMoved: boolean;
  readonly pins: readonly Pin[];
  /** The round trips to the other servers of the cluster. */
  readonly distances: readonly Distance[];
}

type Status = Pick<Report, "load" | "idle" | "isAccepting" | "isShedding">;

const unavailable: Status = { load: 0, idle: 0, isAccepting: false, isShedding: false };

const reportCodec = record<Report>({
  peer: text(),
  serverId: text(),
  load: number,
  idle: number,
  isAccepting: flag,
  isShedding: flag,
  hasMoved: flag,
  pins: list(
    record<Pin>({ group: text(), term: number, leader: text(), isChosen: flag, millis: number }),
  ),
  distances: appendedList(record<Distance>({ peer: text(), millis: number })),
});

/**
 * What this server has observed of one stream. Followers measure too, so a new leader knows the
 * stream's weight at once.
 */
interface Meter {
  /**
   * Stored messages plus applied Raft entries, which stand for deliveries and acknowledgements.
   * Null while catching up.
   */
  operations: number | null;
  /** Operations per second; null before the first sample. */
  rate: number | null;
  isBusy: boolean;
  /**
   * The applied index in this round and the one before. A transferee must have reached the earlier
   * one.
   */
  applied: number;
  appliedBefore: number;
  /**
   * The last transfer from here. If the leadership comes back, or never left, it is not offered to
   * the same process again soon.
   */
  offered: { readonly serverId: string; readonly until: number } | null;
}

interface Leadership extends MovableLeadership {
  readonly replica: LocalReplica;
  readonly group: ReplicaGroup;
  readonly meter: Meter;
}

const noMoves: readonly LeaderMove<Leadership>[] = [];

export interface LeaderBalancerDeps extends ControlDeps {
  readonly replicas: () => Iterable<LocalReplica>;
  readonly transfer: (replica: LocalReplica, to: ReplicaId) => boolean;
}

export class LeaderBalancer implements Disposable {
  readonly #deps: LeaderBalancerDeps;
  readonly #resources: DisposableStack = new DisposableStack();
  readonly #meters: WeakMap<AccountStream, Meter> = new WeakMap();
  /** The latest report of each other server, without its pins. */
  readonly #reports: Map<PeerId, Report> = new Map();
  /** Keyed by group. Servers pass them on to each other, so they outlast a rolling restart. */
  readonly #pins: Map<string, Pin> = new Map();
  /** When each other server last began to accept leaderships. */
  readonly #acceptingSince: Map<PeerId, number> = new Map();
  readonly #distances: LeastDistances = new LeastDistances();
  /** As last published. */
  #status: Status = unavailable;
  #measuredAt: number;
  #acceptsFrom: number;
  #pausedUntil = 0;
  #imbalancedRounds = 0;
  #roundsUntilRepeat = 0;

  constructor(deps: LeaderBalancerDeps) {
    this.#deps = deps;
    this.#measuredAt = this.#now;
    this.#acceptsFrom = this.#now + settleMillis;
    const deliver = ({ body }: PassingMessage): void => this.#receive(decode(reportCodec, body));
    this.#resources.use(deps.systemClient.subscribe(subject, { deliver }));
    this.#resources.use(
      deps.timers.every(roundMillis, (planned) => this.#round(planned), "shared"),
    );
  }

  /** Call before the server transfers its leaderships to stop, so that it is not given new ones. */
  [Symbol.dispose](): void {
    this.#resources.dispose();
    this.#status = unavailable;
    this.#publish([]);
  }

  /** Called repeatedly while this server is a poor leader. */
  decline(): void {
    this.#acceptsFrom = this.#now + settleMillis;
  }

  /**
   * An operator has made this server step down. `to` is null if the request left the choice to the
   * group.
   */
  steppedDown({ name, term }: ReplicaGroup, to: ReplicaId | null): void {
    const leader = to === null ? "" : peerOf(to);
    const millis = this.#now + longPinMillis;
    const pin = { group: name, term, leader, isChosen: to !== null, millis } as const;
    this.#pins.set(name, pin);
    this.#publish([pin], true);
  }

  get #now(): number {
    return this.#deps.clock.monotonicMillis();
  }

  #round(plannedMillis = roundMillis): void {
    const { meta, replicator, balancesLeaders } = this.#deps;
    if (!meta.isSettled || replicator.fitness.handicapOf(replicator.peer) > 0) {
      this.decline();
    }
    const isAccepting = balancesLeaders() && this.#now >= this.#acceptsFrom;
    this.#measureDistances(plannedMillis);
    const { load, idle } = this.#measure();
    const hasReasonToMove =
      load >= minLoad || this.#pins.size > 0 || this.#distances.hasDistantPeer;
    const moves = isAccepting && hasReasonToMove ? this.#plan(load, this.#leaderships()) : noMoves;
    this.#imbalancedRounds = moves.length > 0 ? this.#imbalancedRounds + 1 : 0;
    const isDue = this.#imbalancedRounds >= confirmRounds && this.#hasTurn;
    const before = this.#status;
    const status = { load: Math.round(load), idle, isAccepting, isShedding: moves.length > 0 };
    const isChanged =
      Math.abs(status.load - before.load) > before.load * minChange ||
      status.idle !== before.idle ||
      status.isAccepting !== before.isAccepting ||
      status.isShedding !== before.isShedding;
    if (isDue) {
      this.#carryOut(moves);
    } else if (--this.#roundsUntilRepeat < 0 && meta.isCurrent) {
      this.#roundsUntilRepeat = repeatRounds;
      this.#status = status;
      this.#publish(this.#currentPins());
    } else if (isChanged) {
      this.#status = status;
      this.#publish([]);
    }
  }

  // --- measuring

  #measureDistances(plannedMillis: number): void {
    this.#distances.noteTimerDelay(Math.abs(this.#now - this.#measuredAt - plannedMillis));
    for (const { peer, isAccepting } of this.#reports.values()) {
      if (!this.#isNeighbour(peer)) {
        continue;
      }
      const millis = this.#deps.replicator.roundTripMillis(peer);
      // Until both servers have settled, 0 may mean that nothing was measured.
      if (millis > 0 || (isAccepting && this.#status.isAccepting)) {
        this.#distances.noteRoundTrip(peer, millis);
      }
    }
  }

  /** Samples the rates of all local streams. */
  #measure(): Pick<Status, "load" | "idle"> {
    const { accounts, replicas } = this.#deps;
    const seconds = Math.max(this.#now - this.#measuredAt, roundMillis) / 1000;
    this.#measuredAt = this.#now;
    let idle = 0;
    let load = 0;
    for (const account of accounts()) {
      for (const local of account.streams()) {
        load += local.isReplicated ? 0 : loadOf(this.#sample(local, null, seconds));
      }
    }
    for (const replica of replicas()) {
      const { group, isLeading } = replica.replicated;
      const meter = group && this.#sample(replica.local, group, seconds);
      if (meter !== null && isLeading) {
        idle += meter.isBusy ? 0 : 1;
        load += loadOf(meter);
      }
    }
    return { load, idle };
  }

  #sample(local: AccountStream, group: ReplicaGroup | null, seconds: number): Meter {
    const meter = this.#meters.get(local) ?? newMeter();
    this.#meters.set(local, meter);
    const applied = group?.applied ?? 0;
    const isCurrent = group === null || (group.hasCaughtUp && group.isServed);
    const operations = isCurrent ? local.access.store.state.lastSequence + applied : null;
    if (operations !== null && meter.operations !== null) {
      const rate = Math.max(operations - meter.operations, 0) / seconds;
      meter.rate = meter.rate === null ? rate : meter.rate + (rate - meter.rate) * smoothing;
      meter.isBusy = meter.rate >= (meter.isBusy ? idleRate : busyRate);
    }
    meter.operations = operations;
    meter.appliedBefore = meter.applied;
    meter.applied = applied;
    return meter;
  }

  // --- transfers

  /** The reports of the running servers of this cluster. */
  get #neighbours(): readonly Report[] {
    return [...this.#reports.values()].filter(({ peer }) => this.#isNeighbour(peer));
  }

  #isNeighbour(peer: PeerId): boolean {
    const { meta, replicator, clusterName } = this.#deps;
    return (
      meta.state?.servers.get(peer)?.cluster === clusterName() &&
      !meta.state.leaving.has(peer) &&
      !replicator.silenceOf(peer).isSilent
    );
  }

  /** The replicated streams that this server leads. */
  #leaderships(): readonly Leadership[] {
    const led: Leadership[] = [];
    for (const replica of this.#deps.replicas()) {
      const { group, isLeading } = replica.replicated;
      const meter = this.#meters.get(replica.local);
      if (group !== null && meter !== undefined && isLeading) {
        led.push({ replica, group, meter, weight: loadOf(meter), targets: [] });
      }
    }
    return led;
  }

  /** One server transfers at a time. Otherwise several would fill the same idle server. */
  get #hasTurn(): boolean {
    const { load, idle } = this.#status;
    const precedes = (other: Report): boolean =>
      (other.load - load || other.idle - idle || Number(other.peer < this.#deps.replicator.peer)) >
      0;
    const isFirst = !this.#neighbours.some((other) => other.isShedding && precedes(other));
    return isFirst && this.#now >= this.#pausedUntil;
  }

  #plan(load: number, led: readonly Leadership[]): readonly LeaderMove<Leadership>[] {
    const accepting = this.#neighbours.filter(({ isAccepting }) => isAccepting);
    const step = Math.floor(led.length * shareOfStep);
    const maxMoves = Math.min(Math.max(step, minMovesPerStep), maxMovesPerStep);
    const returning: LeaderMove<Leadership>[] = [];
    const movable: Leadership[] = [];
    const planned = new Map<PeerId, number>();
    const plannedFor = (peer: PeerId): number => planned.get(peer) ?? 0;
    for (const leadership of led) {
      const pin = this.#pinOf(leadership.group);
      const able = this.#targetsOf(leadership, accepting);
      const effects = able.map((peer) => this.#effectOf(leadership.group, peer));
      const targets = able.filter((_, at) => effects[at] !== "slower");
      const faster = able.filter((_, at) => effects[at] === "faster");
      const [nearer] = faster.sort((one, other) => plannedFor(one) - plannedFor(other));
      if (pin === null && nearer !== undefined) {
        planned.set(nearer, plannedFor(nearer) + 1);
        returning.push({ leadership, to: nearer });
      } else if (pin === null) {
        movable.push({ ...leadership, targets });
      } else if (pin.leader !== "" && able.includes(pin.leader)) {
        returning.push({ leadership, to: pin.leader });
      } else if (pin.leader !== "" && !pin.isChosen) {
        // The earlier move could not consider a server that has become available since.
        const isNew = (peer: PeerId): boolean =>
          (this.#acceptingSince.get(peer) ?? 0) > pin.millis - movedPinMillis;
        movable.push({ ...leadership, targets: targets.filter(isNew) });
      }
    }
    if (returning.length > 0 || load < minLoad) {
      return returning.slice(0, maxMoves);
    }
    const busy = movable.filter(({ meter }) => meter.isBusy);
    return planLeaderMoves(
      load,
      busy,
      new Map(accepting.map((one) => [one.peer, one.load])),
      maxMoves,
    );
  }

  #effectOf({ members }: ReplicaGroup, to: PeerId): ReturnType<typeof transferEffect> {
    const { replicator } = this.#deps;
    // An unreported distance is at most that of the way through this server.
    const roundTrip = (from: PeerId, other: PeerId): number =>
      replicator.silenceOf(other).isSilent
        ? Number.MAX_SAFE_INTEGER
        : (this.#reports.get(from)?.distances.find(({ peer }) => peer === other)?.millis ??
          replicator.roundTripMillis(from) + replicator.roundTripMillis(other));
    return transferEffect(members.voters.map(peerOf), replicator.peer, to, roundTrip, (other) =>
      replicator.silenceOf(other).isSilent ? Number.MAX_SAFE_INTEGER : this.#distances.to(other),
    );
  }

  /** Returns null if the stream, which this server leads, may be balanced. */
  #pinOf({ name, members }: ReplicaGroup): Pin | null {
    const pin = this.#pins.get(name);
    const applies = pin?.isChosen
      ? members.voters.some((id) => peerOf(id) === pin.leader)
      : pin !== undefined &&
        pin.millis > this.#now &&
        ["", this.#deps.replicator.peer].includes(pin.leader);
    return applies ? (pin ?? null) : null;
  }

  #targetsOf({ group, meter }: Leadership, accepting: readonly Report[]): readonly PeerId[] {
    const placed = this.#deps.meta.state?.streams.get(group.name);
    const isStable = placed?.origin === null && placed.leaving.length === 0;
    if (!isStable || group.refusal !== null) {
      return [];
    }
    const { offered, appliedBefore } = meter;
    const refusedBy = offered !== null && offered.until > this.#now ? offered.serverId : "";
    return group.members.voters
      .filter((id) => group.canTransferLeadership(id) && group.matchOf(id) >= appliedBefore)
      .filter((id) => group.paths.handicapOf(id) === 0)
      .map(peerOf)
      .filter((peer) => accepting.some((one) => one.peer === peer && one.serverId !== refusedBy));
  }

  #carryOut(moves: readonly LeaderMove<Leadership>[]): void {
    const { meta, log, transfer } = this.#deps;
    const until = this.#now + movedPinMillis;
    const pins: Pin[] = [];
    for (const { leadership, to } of moves) {
      const { replica, group, meter } = leadership;
      const id = group.members.voters.find((voter) => peerOf(voter) === to);
      meter.offered = { serverId: this.#reports.get(to)?.serverId ?? "", until };
      if (id !== undefined && transfer(replica, id)) {
        const { name, term } = group;
        const isChosen = this.#pinOf(group)?.isChosen === true;
        const pin = { group: name, term, leader: to, isChosen, millis: until };
        pins.push(pin);
        this.#pins.set(name, pin);
        const stream = `'${replica.local.access.account} > ${replica.local.name}'`;
        const isNearer = this.#effectOf(group, to) === "faster";
        const reason = isNearer ? ", which is nearer to a quorum" : " to balance the load";
        const why = isChosen ? ", which an operator chose" : reason;
        const server = meta.state?.servers.get(to)?.name ?? to;
        log.notice(`JetStream cluster: moving the leader of ${stream} to "${server}"${why}`);
      }
    }
    this.#pausedUntil = this.#now + pauseMillis;
    this.#publish(pins, true);
  }

  // --- reports

  /**
   * Also forgets the pins that have expired or whose stream was deleted, and the reports of removed
   * servers.
   */
  #currentPins(): readonly Pin[] {
    const { state } = this.#deps.meta;
    for (const { group, isChosen, millis } of this.#pins.values()) {
      if (state?.streams.has(group) !== true || (!isChosen && millis <= this.#now)) {
        this.#pins.delete(group);
      }
    }
    for (const peer of this.#reports.keys()) {
      if (state?.servers.has(peer) !== true) {
        this.#reports.delete(peer);
        this.#acceptingSince.delete(peer);
        this.#distances.forget(peer);
      }
    }
    return [...this.#pins.values()];
  }

  #publish(pins: readonly Pin[], hasMoved = false): void {
    const { systemClient, replicator, serverId } = this.#deps;
    const distances = this.#neighbours.map(({ peer }) => ({
      peer,
      millis: Math.round(replicator.roundTripMillis(peer)),
    }));
    const head = { ...this.#status, peer: replicator.peer, serverId, hasMoved, distances };
    for (let first = 0; first === 0 || first < pins.length; first += maxPinsPerReport) {
      const some = pins
        .slice(first, first + maxPinsPerReport)
        .map((pin) => ({ ...pin, millis: Math.max(Math.round(pin.millis - this.#now), 0) }));
      systemClient.publish(subject, encode(reportCodec, { ...head, pins: some }));
    }
  }

  #receive(report: Report | null): void {
    if (report === null || report.peer === this.#deps.replicator.peer) {
      return;
    }
    const before = this.#reports.get(report.peer);
    if (
      report.isAccepting &&
      (before?.isAccepting !== true || before.serverId !== report.serverId)
    ) {
      this.#acceptingSince.set(report.peer, this.#now);
    }
    if (before?.serverId !== report.serverId) {
      // The sender has just started, and knows neither this server's load nor the pins.
      this.#roundsUntilRepeat = 0;
    }
    this.#reports.set(report.peer, { ...report, pins: [] });
    if (report.hasMoved) {
      this.#pausedUntil = this.#now + pauseMillis;
    }
    for (const pin of report.pins) {
      const knownTerm = this.#pins.get(pin.group)?.term ?? -1;
      if (pin.term > knownTerm || (pin.term === knownTerm && report.hasMoved)) {
        this.#pins.set(pin.group, { ...pin, millis: this.#now + pin.millis });
      }
    }
  }
}

function loadOf({ isBusy, rate }: Meter): number {
  return isBusy ? (rate ?? 0) : 0;
}

function newMeter(): Meter {
  return {
    operations: null,
    rate: null,
    isBusy: false,
    applied: 0,
    appliedBefore: 0,
    offered: null,
  };
}
