// Counts the messages that match a filter, in steps and by the cheapest method: the totals in the
// subject tree, the back links of the subjects with messages on both sides of the start, or a scan
// of the records before it, after it, or between it and a kept count.

import type { Gradual } from "../../../base/gradual.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import { WalkPosition } from "../../../subjects/subject-walk.ts";
import type { KeptCount } from "../kept-counts.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import type { BoundsVisit } from "./message-index.ts";
import type { MessageSource } from "./message-source.ts";
import { RunningCount, type RunningCounts } from "./running-counts.ts";
import {
  averageRecordCost,
  linkCost,
  maxStepCost,
  maxStepNodes,
  nodeCost,
} from "./search-costs.ts";
import { followChain } from "./subject-chains.ts";

/** What one count has found out about its costs. */
interface Effort {
  /**
   * The estimated number of messages after the start, on the subjects that have some on both sides
   * of it.
   */
  divided: number;
  /** The work since the last pause, and whether there was one. */
  cost: number;
  hasPaused: boolean;
  /** So many counts have begun after this one that it starts again, to share their scan. */
  mustScan: boolean;
}

/** `sequences` are the first matches from `from` on. */
type OnFound = (filter: SubjectFilter, from: number, sequences: Float64Array) => void;

/**
 * Matches that are closer together than this are found quickly again, so their sequences are not
 * kept.
 */
const minKeptGap = 256;

export class MatchCounter {
  readonly #onFound: OnFound;
  readonly #isCold: (sequence: number) => boolean;
  readonly #source: MessageSource;
  readonly #running: RunningCounts;

  constructor(
    source: MessageSource,
    running: RunningCounts,
    onFound: OnFound,
    isCold: (sequence: number) => boolean,
  ) {
    this.#isCold = isCold;
    this.#onFound = onFound;
    this.#source = source;
    this.#running = running;
  }

  /** See `StoreSearch.count`. */
  *count(filter: SubjectFilter, from: number): Gradual<number> {
    const { index } = this.#source;
    const effort: Effort = { divided: 0, cost: 0, hasPaused: false, mustScan: false };
    for (;;) {
      const start = Math.max(from, index.state.firstSequence);
      const known = index.countAtOnce(filter, start);
      if (known !== null) {
        return known;
      }
      const count = new RunningCount(filter, start);
      using _running = this.#running.add(count);
      const kept = this.#running.kept.nearest(filter, start);
      const near = this.#costFrom(kept, start) <= maxStepCost ? kept : undefined;
      yield* near === undefined ? this.#measure(count, effort) : this.#scan(count, effort, near);
      if (!count.isStale) {
        if (effort.hasPaused || near !== undefined) {
          this.#running.kept.keep(filter, { from: start, value: count.value }, near);
        }
        return count.value;
      }
    }
  }

  *#measure(count: RunningCount, effort: Effort): Gradual<void> {
    const { index } = this.#source;
    const { state } = index;
    const { from } = count;
    const isWalked = yield* this.#walkTotals(count, effort);
    if (count.isStale || (isWalked && effort.divided === 0)) {
      return;
    }
    const { total } = count;
    if (isWalked && total === state.messages) {
      count.value = index.countBetween(from, state.lastSequence);
      return;
    }
    const costAfter = this.#passCost(from, state.lastSequence);
    const costBefore = isWalked
      ? this.#passCost(state.firstSequence, from - 1)
      : Number.POSITIVE_INFINITY;
    const chainCost = isWalked ? effort.divided * linkCost : Number.POSITIVE_INFINITY;
    if (Math.min(costAfter, costBefore, chainCost) > maxStepCost && !effort.hasPaused) {
      // Counts that begin in the same turn can share a pass, so the method is chosen after them.
      yield* pause(effort);
    }
    const kept = this.#running.kept.nearest(count.filter, from);
    const keptCost = this.#costFrom(kept, from);
    const scanCost = Math.min(costAfter, costBefore, keptCost);
    if (!effort.mustScan && chainCost < scanCost / this.#running.size) {
      if (!(yield* this.#followChains(count, effort))) {
        yield* this.#scan(count, effort);
      }
    } else if (scanCost === costAfter) {
      yield* this.#scan(count, effort);
    } else {
      const whole = { from: Math.min(state.firstSequence, from), value: count.total };
      yield* this.#scan(count, effort, scanCost === keptCost ? kept : whole);
    }
  }

  /**
   * Adds up the subjects that lie wholly after the start. Returns false as soon as its share of a
   * scan would have cost less.
   */
  *#walkTotals(count: RunningCount, effort: Effort): Gradual<boolean> {
    const { index } = this.#source;
    const { filter, from } = count;
    const walk = new WalkPosition();
    const visit: BoundsVisit = (messages, first, last) => {
      count.total += messages;
      if (first >= from || from <= index.state.firstSequence) {
        count.value += messages;
      } else if (last >= from) {
        effort.divided += Math.ceil((messages * (last - from + 1)) / (last - first + 1));
      }
      return true;
    };
    count.walk = walk;
    effort.divided = 0;
    const { lastSequence } = index.state;
    for (let nodes = maxStepNodes; !count.isStale; nodes += maxStepNodes) {
      index.eachBounds(filter, walk.allow(maxStepNodes), visit);
      if (walk.isComplete) {
        return true;
      }
      const keptCost = this.#costFrom(this.#running.kept.nearest(filter, from), from);
      const scanCost = Math.min(this.#scanCost(from, lastSequence), keptCost);
      // If the whole tree costs more than the scan, the walk is less likely to be of use.
      const share = this.#running.size * (index.state.subjects * nodeCost > scanCost ? 8 : 1);
      if (nodes * nodeCost * share > scanCost) {
        break;
      }
      yield* pause(effort);
    }
    return false;
  }

  /**
   * Walks the subjects again, and follows the back links of the divided ones. Returns false if a
   * chain is broken.
   */
  *#followChains(count: RunningCount, effort: Effort): Gradual<boolean> {
    const { index } = this.#source;
    const { filter, from } = count;
    const walk = new WalkPosition();
    const visit: BoundsVisit = (messages, first, last, subject) => {
      count.value += first >= from ? messages : 0;
      count.chainSubject = first < from && last >= from ? subject.text : "";
      return count.chainSubject === "";
    };
    count.walk = walk;
    count.value = 0;
    const scanCost = this.#scanCost(from, index.state.lastSequence);
    while (!walk.isComplete && !count.isStale) {
      if (effort.divided * linkCost > scanCost / this.#running.size) {
        effort.mustScan = true;
        count.isStale = true;
        break;
      }
      index.eachBounds(filter, walk.allow(maxStepNodes), visit);
      effort.cost += (maxStepNodes - walk.nodesLeft) * nodeCost + linkCost;
      if (count.chainSubject !== "" && !(yield* this.#followChain(count, effort))) {
        return false;
      }
      if (effort.cost >= maxStepCost) {
        yield* pause(effort);
      }
    }
    return true;
  }

  *#followChain(count: RunningCount, effort: Effort): Gradual<boolean> {
    const { index } = this.#source;
    const subject = new TextBytes().set(count.chainSubject);
    const last = index.lastOf(count.chainSubject);
    count.chainFrom = last + 1;
    const visit = (sequence: number): void => {
      count.value++;
      count.chainFrom = sequence;
      effort.cost += linkCost;
    };
    const messages = index.messagesOf(subject);
    const isWhole = yield* followChain(
      this.#source,
      subject,
      last,
      count.from,
      messages,
      visit,
      this.#isCold,
    );
    count.chainSubject = "";
    return isWhole;
  }

  /** Scans the records between the start and that of a known count, or else all after the start. */
  *#scan(count: RunningCount, effort: Effort, known?: KeptCount): Gradual<void> {
    const end = known?.from ?? this.#source.index.state.lastSequence + 1;
    count.walk = null;
    count.value = known?.value ?? 0;
    count.next = Math.min(count.from, end);
    count.below = Math.max(count.from, end);
    count.found = known === undefined ? [] : null;
    if (count.isScanning && this.#scanCost(count.next, count.below - 1) <= maxStepCost) {
      this.#running.scan([count], count.next, count.below);
    }
    while (count.isScanning) {
      yield* pause(effort);
      if (count.isScanning) {
        this.#running.step();
      }
    }
    const { found, filter, from } = count;
    if (
      found !== null &&
      !count.isStale &&
      (found.at(-1) ?? 0) - from > found.length * minKeptGap
    ) {
      this.#onFound(filter, from, Float64Array.from(found));
    }
  }

  #scanCost(first: number, last: number): number {
    const { index } = this.#source;
    return index.countBetween(first, last) * averageRecordCost(index.state);
  }

  /**
   * Like `#scanCost`, for the shared pass, which takes the totals of whole ranges instead of
   * reading their records.
   */
  #passCost(first: number, last: number): number {
    const { ranges, state } = this.#source.index;
    const whole = ranges.within(first, last);
    const skipped = whole.reduce((sum, range) => sum + range.last - range.first + 1, 0);
    const readCost = this.#scanCost(first, last) - skipped * averageRecordCost(state);
    return Math.max(0, readCost) + whole.length * ranges.subjects.length;
  }

  #costFrom(known: KeptCount | undefined, from: number): number {
    return known === undefined
      ? Number.POSITIVE_INFINITY
      : this.#passCost(Math.min(from, known.from), Math.max(from, known.from) - 1);
  }
}

function* pause(effort: Effort): Gradual<void> {
  effort.cost = 0;
  effort.hasPaused = true;
  yield;
}
