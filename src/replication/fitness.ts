// Measures how fit this server is to lead, from its disk, its clock, and the servers and the bucket
// that it reaches, and keeps what the other servers report in their heartbeats. A server is unfit
// only in comparison with the others of its cluster (decision 0083).

import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";
import type { DiskProgress, DiskStatus } from "../storage/file/disk-progress.ts";
import { BucketFitness, bucketState } from "./bucket-fitness.ts";
import { ClockFitness } from "./clock-fitness.ts";
import type { PeerId } from "./replica-id.ts";
import { RestartTurns } from "./restart-turns.ts";

/** A disk is stalled after this long without progress, and slow if its syncs take this long. */
const stalledMillis = 1000;
const slowMillis = 100;
/**
 * A disk that is known to be slow gets more time, up to this, so that its state does not alternate.
 */
const maxStalledMillis = 4000;
/** Another disk is better only if it is this many times faster. */
const betterRatio = 4;
const minBetterServers = 2;
/**
 * Slow syncs and missing peers must last this long. Servers notice a crash or a restart of another
 * at different times.
 */
const confirmMillis = 3000;
/**
 * A disk that has recovered counts as slow for this long. The time doubles with each relapse within
 * `relapseMillis`.
 */
const minProbationMillis = 5000;
const maxProbationMillis = 320_000;
const relapseMillis = 600_000;
/**
 * An idle disk is probed this often while it is compared with a suspect one, and this often while
 * it is unfit itself.
 */
const compareProbeMillis = 250;
const recoveryProbeMillis = 1000;

/**
 * "failed" means that the journal cannot be written. Heartbeats carry the position in this list.
 */
const diskStates = ["ok", "slow", "stalled", "failed"] as const;
type DiskState = (typeof diskStates)[number];

/**
 * A leader with a slow disk serves all clients, one that misses servers serves some, and one
 * without a disk serves none.
 */
const diskHandicaps: Readonly<Record<DiskState, number>> = {
  ok: 0,
  slow: 1,
  stalled: 2 ** 20,
  failed: 2 ** 20,
};
const unreachedHandicap = 2;
/** A leader with a full disk serves only consumers. */
const fullHandicap = 2 ** 10;
/**
 * The clock and bucket handicaps are below `minDelayingHandicap` even together, because they do not
 * delay replication.
 */
const clockHandicap = 0.25;
const bucketHandicap = 0.5;
/**
 * A server in lame duck mode replicates at full speed, and is the worst leader of those that do.
 */
const lameDuckHandicap = 0.875;

export interface Fitness extends DiskStatus {
  readonly disk: DiskState;
  /** How many more servers of the cluster another server reaches. */
  readonly unreached: number;
  /** One of `bucketState`. */
  readonly bucket: number;
}

/**
 * The numbers in a heartbeat. While no server is suspect, only the first is sent. New ones go at
 * the end.
 */
const reportFields = [
  "reached",
  "state",
  "unreached",
  "waitMillis",
  "syncMillis",
  "delayMillis",
  "peakMillis",
  "sinceSyncMillis",
  "restartPhase",
  "bucket",
  "full",
  "lameDuck",
] as const;
const maxReportedNumber = 2 ** 30;

type Numbers = Readonly<Record<(typeof reportFields)[number], number>>;

/**
 * Stands for the numbers that a heartbeat omits. Its disk is neither suspect nor better than
 * another.
 */
const omitted: Numbers = {
  reached: 0,
  state: 0,
  unreached: 0,
  waitMillis: 0,
  syncMillis: 0,
  delayMillis: maxReportedNumber,
  peakMillis: maxReportedNumber,
  sinceSyncMillis: maxReportedNumber,
  restartPhase: 0,
  bucket: bucketState.unknown,
  full: 0,
  lameDuck: 0,
};

interface Report extends Fitness, Numbers {
  readonly receivedMillis: number;
  /**
   * The heartbeat had only the first number. Such a report does not age, so an equal one need not
   * replace it.
   */
  readonly isBrief: boolean;
}

export interface FitnessDeps {
  readonly self: PeerId;
  readonly storage: {
    readonly clock: Clock;
    readonly log: Log;
    readonly progress: DiskProgress;
  };
  /** The other servers of this cluster whose heartbeats arrive. */
  readonly neighbours: () => readonly PeerId[];
  readonly journal: () => { readonly failure: string | null; probe(): void };
}

export class ServerFitness {
  /** Called when this server's handicap has changed. */
  onChanged: () => void = () => undefined;
  isMetaLeader: () => boolean = () => false;
  /**
   * Set when the streams have no space left. The journal may still work, because it overwrites its
   * own files.
   */
  isDiskFull = false;
  readonly restarts: RestartTurns;
  readonly bucket: BucketFitness;
  readonly clocks: ClockFitness;
  readonly #deps: FitnessDeps;
  readonly #reports: Map<PeerId, Report> = new Map();
  /** The servers, including this one, that have only the reserve of their disk left. */
  readonly #full: Set<PeerId> = new Set();
  #isLameDuck = false;
  #disk: DiskState = "ok";
  /** This server's handicap at the last review. */
  #handicap = 0;
  #reached = 0;
  #unreached = 0;
  /** Since when the condition has been true at every review, or infinity. */
  #slowSince = Number.POSITIVE_INFINITY;
  #unreachedSince = Number.POSITIVE_INFINITY;
  /** When the disk was last found stalled or slow. */
  #unfitMillis = Number.NEGATIVE_INFINITY;
  #probationMillis = minProbationMillis;

  constructor(deps: FitnessDeps) {
    this.#deps = deps;
    this.restarts = new RestartTurns(deps.self);
    this.clocks = new ClockFitness(deps.self, deps.storage.clock, deps.storage.log);
    this.bucket = new BucketFitness(deps.storage.clock, deps.storage.log);
  }

  get own(): Fitness {
    const { waitMillis, syncMillis } = this.#deps.storage.progress;
    return {
      disk: this.#disk,
      unreached: this.#unreached,
      bucket: this.bucket.state,
      waitMillis,
      syncMillis,
    };
  }

  /**
   * Null for a server that is down. Another server's times may be 0
   * while they are short.
   */
  of(peer: PeerId): Fitness | null {
    return peer === this.#deps.self ? this.own : (this.#reports.get(peer) ?? null);
  }

  diskOf(peer: PeerId): DiskState {
    return peer === this.#deps.self ? this.#disk : (this.#reports.get(peer)?.disk ?? "ok");
  }

  get hasFullPeers(): boolean {
    return this.#full.size > 0;
  }

  isFull(peer: PeerId): boolean {
    return this.#full.has(peer);
  }

  /** Returns whether this is a change. */
  setFull(isFull: boolean, peer: PeerId = this.#deps.self): boolean {
    const isChanged = isFull !== this.isFull(peer);
    if (isChanged && !this.#full.delete(peer)) {
      this.#full.add(peer);
    }
    return isChanged;
  }

  enterLameDuckMode(): void {
    this.#isLameDuck = true;
  }

  isLameDuck(peer: PeerId): boolean {
    return peer === this.#deps.self ? this.#isLameDuck : this.#reports.get(peer)?.lameDuck === 1;
  }

  /**
   * 0 for a server that is not known to be unfit. The lower the number, the better the server is as
   * a leader.
   */
  handicapOf(peer: PeerId): number {
    const report = this.#reports.get(peer);
    const reported =
      peer === this.#deps.self
        ? handicapFor(this.#disk, this.#unreached, this.bucket.state)
        : handicapFor(report?.disk ?? "ok", report?.unreached ?? 0, report?.bucket ?? 0);
    const ofSpace = this.isFull(peer) ? fullHandicap : 0;
    const ofClock = this.clocks.offsetOf(peer) === 0 ? 0 : clockHandicap;
    return reported + ofSpace + ofClock + (this.isLameDuck(peer) ? lameDuckHandicap : 0);
  }

  /** True while the disk may be about to count as stalled, so that reviews should be frequent. */
  get isAlert(): boolean {
    return this.#disk !== "stalled" && this.#deps.storage.progress.waitMillis >= slowMillis;
  }

  encodeFor(peer: PeerId): readonly number[] {
    const isFull = this.isFull(this.#deps.self);
    if (!(isFull || this.#isLameDuck || isSuspect(this.own) || isSuspect(this.of(peer)))) {
      return [this.#reached];
    }
    const { delayMillis, peakMillis, sinceSyncMillis } = this.#deps.storage.progress;
    const state = diskStates.indexOf(this.#disk);
    const all = {
      ...this.own,
      state,
      reached: this.#reached,
      delayMillis,
      peakMillis,
      sinceSyncMillis,
      restartPhase: this.restarts.phase,
      full: Number(isFull),
      lameDuck: Number(this.#isLameDuck),
    };
    return reportFields.map((name) => Math.min(Math.round(all[name]), maxReportedNumber));
  }

  /** Takes the numbers of a heartbeat. Without any, the peer's fitness is unknown. */
  receive(peer: PeerId, numbers: readonly number[]): void {
    const known = this.#reports.get(peer);
    if (numbers.length === 1 && known?.isBrief && known.reached === numbers[0]) {
      return;
    }
    this.setFull(numbers[reportFields.indexOf("full")] === 1, peer);
    const disk = diskStates[numbers[reportFields.indexOf("state")] ?? 0];
    if (disk === undefined || numbers.length === 0) {
      this.#reports.delete(peer);
      return;
    }
    const receivedMillis = this.#deps.storage.clock.monotonicMillis();
    if (numbers.length === 1) {
      this.#reports.set(peer, {
        ...omitted,
        reached: numbers[0] ?? 0,
        disk,
        receivedMillis,
        isBrief: true,
      });
      return;
    }
    const named = Object.fromEntries(
      reportFields.map((name, at) => [name, numbers[at] ?? omitted[name]]),
    );
    const report = { ...(named as Numbers), disk, receivedMillis, isBrief: false };
    this.#reports.set(peer, report);
    this.restarts.receive(peer, report.restartPhase);
    if (report.bucket >= bucketState.failing) {
      this.bucket.check();
    }
    // An idle disk proves nothing, so this server measures its own for the sender to compare with.
    const suspectMillis = Math.max(report.waitMillis, disk === "ok" ? report.syncMillis : 0);
    const { syncMillis } = this.#deps.storage.progress;
    if (disk !== "stalled" && suspectMillis >= Math.max(slowMillis, betterRatio * syncMillis)) {
      this.#probe(compareProbeMillis);
    }
  }

  /**
   * Called on every tick, or batch of ticks. Returns whether this server's handicap has changed.
   */
  review(now: number): boolean {
    const neighbours = this.#deps.neighbours();
    this.#reached = neighbours.length;
    this.clocks.review();
    if (this.bucket.state >= bucketState.failing) {
      const reaches = (peer: PeerId): boolean => this.of(peer)?.bucket === bucketState.reached;
      this.bucket.review(neighbours.some(reaches), now);
    }
    const formerDisk = this.#disk;
    if (this.#isBeyondSuspicion(now)) {
      this.#slowSince = Number.POSITIVE_INFINITY;
      this.#unreachedSince = Number.POSITIVE_INFINITY;
    } else {
      this.#compareWith(neighbours, now);
    }
    const handicap = this.handicapOf(this.#deps.self);
    if (handicap === this.#handicap && this.#disk === formerDisk) {
      return false;
    }
    this.#handicap = handicap;
    this.onChanged();
    return true;
  }

  /** True if this server is fit, and no comparison with the others could change that. */
  #isBeyondSuspicion(now: number): boolean {
    for (const { reached } of this.#reports.values()) {
      if (reached > this.#reached) {
        return false;
      }
    }
    const isOnProbation = now - this.#unfitMillis < this.#probationMillis;
    return !(isOnProbation || this.#hasFailed || isSuspect(this.own));
  }

  get #hasFailed(): boolean {
    return this.isDiskFull || this.#deps.journal().failure !== null;
  }

  #compareWith(neighbours: readonly PeerId[], now: number): void {
    const reports = neighbours.flatMap((peer) => this.#reports.get(peer) ?? []);
    // A cluster of one or two servers cannot rate a disk, but the other clusters must not wait for
    // its meta leader.
    const isRatedByAll = neighbours.length < minBetterServers && this.isMetaLeader();
    const compared = isRatedByAll ? [...this.#reports.values()] : reports;
    const disk = this.#hasFailed ? "failed" : this.#reviewDisk(compared, now);
    const missing = reports.reduce((max, { reached }) => Math.max(max, reached - this.#reached), 0);
    this.#unreachedSince = since(missing > 0, this.#unreachedSince, now);
    const unreached = now - this.#unreachedSince >= confirmMillis ? missing : 0;
    if (disk === this.#disk && unreached === this.#unreached) {
      return;
    }
    this.#logChange(disk, unreached);
    this.#disk = disk;
    this.#unreached = unreached;
  }

  /**
   * Compares what is certainly this disk's fault with all that the others have observed, so any
   * doubt leaves this server fit.
   */
  #reviewDisk(reports: readonly Report[], now: number): DiskState {
    const { waitMillis, syncMillis, delayMillis } = this.#deps.storage.progress;
    const isSlow =
      syncMillis >= slowMillis &&
      this.#isOutdone(reports, (other) => betterRatio * other.delayMillis <= syncMillis);
    const isStalled =
      this.#disk === "stalled"
        ? delayMillis >= stalledMillis &&
          this.#isOutdone(reports, (other) => other.delayMillis < stalledMillis, 1)
        : this.#hasStalled(reports, waitMillis, now);
    this.#slowSince = since(isSlow, this.#slowSince, now);
    if (isSlow || isStalled) {
      this.#probe(this.#disk === "ok" ? compareProbeMillis : recoveryProbeMillis);
    }
    if (isStalled || (isSlow && (this.#disk !== "ok" || now - this.#slowSince >= confirmMillis))) {
      this.#noteUnfit(now);
    }
    const rest = now - this.#unfitMillis < this.#probationMillis ? "slow" : "ok";
    return isStalled ? "stalled" : rest;
  }

  /**
   * The other disks must have completed a sync during the wait. If all of them have had such waits
   * lately, the load is the cause.
   */
  #hasStalled(reports: readonly Report[], waitMillis: number, now: number): boolean {
    const hasAdvanced = ({ delayMillis, receivedMillis, sinceSyncMillis }: Report): boolean =>
      betterRatio * delayMillis <= waitMillis &&
      now - receivedMillis + sinceSyncMillis < waitMillis - compareProbeMillis;
    const usualMillis = this.#disk === "slow" ? this.#deps.storage.progress.syncMillis : 0;
    return (
      waitMillis >= Math.min(stalledMillis + betterRatio * usualMillis, maxStalledMillis) &&
      this.#isOutdone(reports, hasAdvanced) &&
      reports.some(({ peakMillis }) => betterRatio * peakMillis <= waitMillis)
    );
  }

  /**
   * By default, at least two and half of the servers must be better. With fewer, the quorums would
   * be no faster without this one.
   */
  #isOutdone(
    reports: readonly Report[],
    isBetter: (other: Report) => boolean,
    needed: number = Math.max(minBetterServers, (Math.max(this.#reached, reports.length) + 1) / 2),
  ): boolean {
    return reports.filter((other) => other.disk !== "failed" && isBetter(other)).length >= needed;
  }

  #noteUnfit(now: number): void {
    if (this.#disk === "ok") {
      this.#probationMillis =
        now - this.#unfitMillis < relapseMillis
          ? Math.min(2 * this.#probationMillis, maxProbationMillis)
          : minProbationMillis;
    }
    this.#unfitMillis = now;
  }

  #probe(idleMillis: number): void {
    const { isSyncing, sinceSyncMillis } = this.#deps.storage.progress;
    if (!isSyncing && sinceSyncMillis >= idleMillis) {
      this.#deps.journal().probe();
    }
  }

  /** The journal logs its own failure. */
  #logChange(disk: DiskState, unreached: number): void {
    const { log, progress } = this.#deps.storage;
    const warn = (cause: string): void =>
      log.warn(`JetStream cluster: ${cause}; this server transfers its leaderships where possible`);
    if (disk === "stalled" && this.#disk !== "stalled") {
      warn(`the disk has completed no sync for ${progress.waitMillis} ms`);
    } else if (disk === "slow" && this.#disk === "ok") {
      warn(`disk syncs take ${progress.syncMillis} ms, much longer than on the other servers`);
    } else if (disk === "ok" && unreached === 0) {
      log.notice("JetStream cluster: this server accepts leaderships again");
    }
    if (unreached > this.#unreached) {
      warn(`partial network partition, no contact with ${unreached} of the running servers`);
    }
  }
}

function isSuspect(fitness: Fitness | null): boolean {
  return (
    fitness !== null &&
    (handicapFor(fitness.disk, fitness.unreached, fitness.bucket) > 0 ||
      fitness.bucket === bucketState.failing ||
      Math.max(fitness.waitMillis, fitness.syncMillis) >= slowMillis)
  );
}

function handicapFor(disk: DiskState, unreached: number, bucket: number): number {
  const ofBucket = bucket === bucketState.unfit ? bucketHandicap : 0;
  return diskHandicaps[disk] + ofBucket + unreached * unreachedHandicap;
}

function since(isMet: boolean, sinceMillis: number, now: number): number {
  return isMet ? Math.min(sinceMillis, now) : Number.POSITIVE_INFINITY;
}
