// Reports the receiver state of a leader's consumers to the other replicas, outside the Raft log,
// so that no pull request waits for a disk. It sends changes while it leads, and the whole state
// when a follower lacks it or the leadership is handed over.

import { assert } from "../../../../base/assert.ts";
import type { PassingMessage } from "../../../../broker/message.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { ReplicaGroup } from "../../../../replication/replica-group.ts";
import type { ReplicaId } from "../../../../replication/replica-id.ts";
import { mayBeReplaced, type Reportable, type Reporter } from "../../../stream/receiver-state.ts";
import type { Stream } from "../../../stream/stream.ts";
import type { LeaderPause } from "../../leader-pause.ts";
import { termBefore } from "../../previous-term.ts";
import { pullReportIntervalMillis } from "../../timing.ts";
import { canHandOver } from "../handover-support.ts";
import type { ReceiverCopy } from "./receiver-copy.ts";
import { encodeReport, type Report, type ReportedChange } from "./receiver-report.ts";

const burstReports = 8;
/** The pull requests and other states in one report to the followers. */
const maxReportChanges = 256;
/**
 * A follower for which this many bytes of reports are queued gets no more. It gets the whole state
 * later.
 */
const maxQueuedReportBytes = 16 * 1024 * 1024;

export interface ReceiverReporterDeps {
  readonly group: ReplicaGroup;
  readonly clock: Clock;
  readonly stream: Pick<Stream, "timers" | "accountClient" | "guarded">;
  /** Requests a call of `turnEnded` before the next flush. */
  readonly wantTurnEnd: () => void;
  readonly pause: LeaderPause;
  /** The leader's own copy also gets each report, because this replica may be elected again. */
  readonly ownCopy: ReceiverCopy;
  readonly all: () => Iterator<Reportable>;
}

/** A report of the whole state, which may take several messages. */
interface Listing {
  readonly items: Iterator<Reportable>;
  readonly hasBegun: boolean;
  /** Called after the last report of a handover. Null for other listings. */
  readonly onSent: (() => void) | null;
}

export class ReceiverReporter implements Reporter {
  readonly term: number;
  readonly previousTerm: number;
  readonly #deps: ReceiverReporterDeps;
  /**
   * The items to report soon, each with the value of `WriteOrder.flushes` at their last change. The
   * followers must not count a delivery that a crash could keep in its outbox.
   */
  readonly #urgent: Map<Reportable, number> = new Map();
  /** The new items that `reportBefore` wants reported in this turn. */
  readonly #arrived: Reportable[] = [];
  /** The changed items that wait for the next call of `maintain`. */
  readonly #later: Set<Reportable> = new Set();
  readonly #queuedBytes: Map<ReplicaId, number> = new Map();
  /** The followers that may have missed a report. */
  readonly #absent: Set<ReplicaId> = new Set();
  #phase: "starting" | "reporting" | "handedOver" = "starting";
  #hasEnded = false;
  #listing: Listing | null = null;
  #isScheduled = false;
  #lastId = 0;
  #serial = 0;
  #nextReportAt = Number.NEGATIVE_INFINITY;

  constructor(deps: ReceiverReporterDeps) {
    this.#deps = deps;
    this.term = deps.group.term;
    this.previousTerm = termBefore(deps.group);
  }

  get hasHandedOver(): boolean {
    return this.#phase === "handedOver";
  }

  pausedSince(): number {
    return this.#deps.pause.since();
  }

  get isStarting(): boolean {
    return this.#phase === "starting";
  }

  /** Call this when all consumers have started. */
  start(): void {
    this.#list(null);
  }

  /**
   * The consumers must be suspended. `onSent` is not called if the leadership ends first, or the
   * handover is abandoned.
   */
  handOver(onSent: () => void): void {
    this.#list(onSent);
  }

  abandonHandover(): void {
    if (!this.isStarting) {
      this.#list(null);
    }
  }

  onIncomplete(): void {
    if (this.#phase === "reporting" && this.#listing === null) {
      this.#list(null);
    }
  }

  end(): void {
    this.#hasEnded = true;
  }

  /**
   * A leader that may have been replaced reports no new item, because it could not tell whether the
   * followers took it.
   */
  changed(item: Reportable, isUrgent: boolean): void {
    if (item.reportId === 0 && !item.hasState) {
      this.#urgent.delete(item);
      this.#later.delete(item);
    } else if (isUrgent && (item.reportId !== 0 || !mayBeReplaced(this))) {
      this.#urgent.set(item, this.#deps.stream.accountClient.writeOrder?.flushes ?? 0);
      this.#schedule();
    } else {
      this.#later.add(item);
    }
  }

  reportBefore(item: Reportable, link: PassingMessage["origin"]): void {
    if (this.#arrived.push(item) === 1) {
      this.#deps.wantTurnEnd();
    }
    this.#deps.stream.accountClient.writeOrder?.flushLast(link);
  }

  /**
   * The report includes earlier changes, so that the followers do not have both a worker's finished
   * request and its next one.
   */
  turnEnded(): void {
    while (this.#arrived.length > 0) {
      const open = this.#arrived.splice(0, maxReportChanges).filter((one) => this.#urgent.has(one));
      if (open.length > 0 && this.#isDue && !this.#listing?.onSent) {
        this.#report([...this.#flushed(), ...open]);
      }
    }
  }

  /** Call this once a second. */
  maintain(): void {
    this.#deps.pause.maintain();
    const due = [...this.#later];
    this.#later.clear();
    for (const item of due) {
      this.changed(item, true);
    }
    const { group } = this.#deps;
    for (const peer of group.peers) {
      if (!group.isUp(peer)) {
        this.#absent.add(peer);
      } else if (!group.paths.hasQueuedResponses(peer) && this.#absent.delete(peer)) {
        this.onIncomplete();
      }
    }
  }

  get #isDue(): boolean {
    const hasNews = this.#urgent.size > 0 || this.#listing !== null;
    return hasNews && this.#phase === "reporting" && !this.#hasEnded;
  }

  #list(onSent: (() => void) | null): void {
    this.#phase = "reporting";
    this.#listing = { items: this.#deps.all(), hasBegun: false, onSent };
    this.#schedule();
  }

  #schedule(): void {
    if (!this.#isScheduled) {
      const { stream, clock } = this.#deps;
      const waitMillis = this.#nextReportAt - clock.monotonicMillis();
      this.#isScheduled = true;
      if (waitMillis > 0) {
        stream.timers.after(waitMillis, this.#awaitFlush);
      } else {
        this.#awaitFlush();
      }
    }
  }

  readonly #awaitFlush = (): void => {
    const { stream } = this.#deps;
    const { writeOrder } = stream.accountClient;
    if (writeOrder) {
      writeOrder.whenFlushed(stream.guarded(this.#run));
    } else {
      stream.timers.endOfTurn(this.#run);
    }
  };

  readonly #run = (): void => {
    if (this.#step()) {
      this.#deps.stream.timers.scheduler.recovery.add("receiver report", () => this.#step());
    }
  };

  /** Returns whether there is more to report before the next flush. */
  #step(): boolean {
    const flushed = this.#listing === null ? this.#flushed() : firstOf(this.#urgent.keys());
    if (this.#isDue && this.#listing === null && flushed.length === 0) {
      this.#awaitFlush();
      return false;
    }
    if (this.#isDue) {
      this.#report(flushed);
    }
    this.#isScheduled = this.#isDue;
    return this.#isScheduled;
  }

  #flushed(): readonly Reportable[] {
    const flushes = this.#deps.stream.accountClient.writeOrder?.flushes;
    return firstOf(this.#urgent.keys()).filter((item) => this.#urgent.get(item) !== flushes);
  }

  #report(urgent: readonly Reportable[]): void {
    const listing = this.#listing;
    const listed = listing === null ? [] : firstOf(listing.items);
    const items = new Set([...listed, ...urgent]);
    const changes = [...items].flatMap((item) => this.#changeOf(item) ?? []);
    const onSent = listing?.onSent ?? null;
    const isListed =
      listed.length < maxReportChanges && (onSent === null || this.#urgent.size === 0);
    const isFinal = isListed && onSent !== null && canHandOver(this.#deps.group);
    const isFirst = listing?.hasBegun === false;
    this.#listing = listing === null || isListed ? null : { ...listing, hasBegun: true };
    this.#send(
      { kind: "report", term: this.term, serial: ++this.#serial, isFirst, isFinal, changes },
      onSent !== null,
    );
    this.#phase = isFinal ? "handedOver" : "reporting";
    if (isListed) {
      onSent?.();
    }
  }

  #changeOf(item: Reportable): ReportedChange | null {
    this.#urgent.delete(item);
    this.#later.delete(item);
    if (item.hasState) {
      if (item.reportId === 0) {
        item.reportId = ++this.#lastId;
      }
      return { id: item.reportId, state: item.state };
    }
    // The followers need to know of the item's end only if they have a copy.
    const id = item.reportId;
    item.reportId = 0;
    return id === 0 ? null : { id, state: null };
  }

  /**
   * Sends a report to the followers. In a handover it travels as a request, which stays in order
   * with the log and the leadership transfer. Otherwise it travels as a response, which does not
   * delay them.
   */
  #send(report: Report, isOfHandover: boolean): void {
    assert(this.#phase === "reporting", "a report follows the final one");
    const { group, clock, ownCopy } = this.#deps;
    const now = clock.monotonicMillis();
    const bytes = encodeReport(report, now);
    const earliest = now - (burstReports - 1) * pullReportIntervalMillis;
    this.#nextReportAt =
      Math.min(Math.max(this.#nextReportAt, earliest), now) + pullReportIntervalMillis;
    ownCopy.apply(report);
    for (const peer of group.peers) {
      const queued = group.paths.hasQueuedResponses(peer) ? (this.#queuedBytes.get(peer) ?? 0) : 0;
      this.#queuedBytes.set(peer, queued + bytes.length);
      if (group.isUp(peer) && (isOfHandover || queued < maxQueuedReportBytes)) {
        group.sendToReplica(isOfHandover ? "request" : "response", peer, bytes);
      } else {
        this.#absent.add(peer);
      }
    }
  }
}

/** Unlike `Iterator.take`, this leaves the iterator open. */
function firstOf(items: Iterator<Reportable>): readonly Reportable[] {
  const first: Reportable[] = [];
  for (let next = items.next(); next.done !== true; next = items.next()) {
    if (first.push(next.value) === maxReportChanges) {
      break;
    }
  }
  return first;
}
