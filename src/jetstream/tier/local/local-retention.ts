// Decides which segments of a tiered store give up their local copy, by size and age, and finishes
// the newest segment if it is in the way. Segments leave in order, and only when the objects
// contain all of their messages.

import { microsPerMilli } from "../../../base/time-units.ts";
import { Timer } from "../../../base/timer.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import { recordOverhead } from "../../../storage/log/record.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import type { Segment } from "../../../storage/segment/segment.ts";
import { storedTimeIn } from "../../store/clock-shifts.ts";
import type { MessageIndex } from "../../store/index/message-index.ts";
import { messageCost } from "../../store/message-cost.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import type { SequenceView } from "../../store/store-integrity.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { RemoteMessages } from "./remote-messages.ts";

/** Changes accumulate for this long before the segments are reviewed. */
const reviewMillis = 100;
/**
 * The delay before a read that failed, or a request to delete that was not granted, is repeated.
 */
const retryMillis = 5000;
/**
 * The longest wait for a message to become old, which bounds the effect of a change of the clock.
 */
const maxAgeWaitMillis = 60_000;
/**
 * A segment may be finished at this part of the local size limit, but not below `minSegmentBytes`.
 */
const segmentShare = 1 / 4;
const minSegmentBytes = 4096;

export interface LocalRetentionDeps {
  readonly deps: LogDeps;
  readonly log: SegmentedLog;
  readonly index: MessageIndex;
  readonly remote: RemoteMessages;
  readonly store: Pick<MessageStore, "describe">;
  readonly awaited: SequenceView;
  readonly whenLogSynced: (onSynced: () => void) => void;
  /** See `StoreTier.beforeEviction`. */
  readonly ask: (below: number, proceed: () => void) => void;
  /** Takes this number of leading segments out of the log. */
  readonly evict: (count: number) => void;
}

/** The cost of a segment's live messages, without the few bytes that each header block adds. */
export function costOfSegment({ live, liveBytes }: Segment): number {
  return Math.max(0, liveBytes - live * (recordOverhead - messageCost("file", 0, 0, 0)));
}

export class LocalRetention {
  readonly #deps: LocalRetentionDeps;
  readonly #view: MessageView = new MessageView();
  #maxBytes = 0;
  #maxAgeMicros = 0;
  /** The owner has agreed that the messages below this sequence lose their local copy. */
  #grantedBelow = 0;
  #askedMillis = Number.NEGATIVE_INFINITY;
  readonly #soon = new Timer();
  readonly #later = new Timer();
  #isClosed = false;

  constructor(deps: LocalRetentionDeps) {
    this.#deps = deps;
  }

  setLimits(maxBytes: number, maxAgeMicros: number): void {
    const { log, deps } = this.#deps;
    const { segmentLimits } = deps;
    const wanted = Math.max(minSegmentBytes, maxBytes * segmentShare);
    const minBytes = Math.min(segmentLimits.minBytes, wanted);
    log.segmentLimits = maxBytes === 0 ? segmentLimits : { ...segmentLimits, minBytes };
    this.#maxBytes = maxBytes;
    this.#maxAgeMicros = maxAgeMicros;
    this.reviewSoon();
  }

  reviewSoon(): void {
    if (!this.#soon.isRunning && !this.#isClosed) {
      this.#soon.start(this.#deps.deps.timers, reviewMillis, () => this.#review());
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#soon.close();
    this.#later.stop();
  }

  #reviewLater(millis: number): void {
    this.#later.start(this.#deps.deps.timers, Math.ceil(millis), () => this.#review());
  }

  #review(): void {
    const { log, index, evict } = this.#deps;
    if (this.#isClosed || log.failure !== null || log.isBlocked || log.isPaused) {
      return;
    }
    const due = this.#countDue();
    const { segments } = log.list;
    const allowed = Math.max(this.#grantedBelow, index.state.firstSequence);
    // The owner has checked the bucket, which says nothing about a later time.
    this.#grantedBelow = 0;
    const count = segments.slice(1, due + 1).filter((next) => next.firstSequence <= allowed).length;
    const below = segments[due]?.firstSequence ?? 0;
    if (count > 0) {
      evict(count);
    }
    if (count < due) {
      this.#ask(below);
    }
  }

  #ask(below: number): void {
    const now = this.#deps.deps.clock.monotonicMillis();
    this.#reviewLater(retryMillis);
    if (now - this.#askedMillis >= retryMillis) {
      this.#askedMillis = now;
      this.#deps.ask(below, () => {
        this.#askedMillis = Number.NEGATIVE_INFINITY;
        this.#grantedBelow = Math.max(this.#grantedBelow, below);
        this.#deps.deps.timers.endOfTurn(() => this.#review());
      });
    }
  }

  /** Returns the number of leading segments that should go. */
  #countDue(): number {
    const { log, index, remote, awaited } = this.#deps;
    const { segments } = log.list;
    const { firstLocalSequence } = remote;
    const firstAwaited = awaited.nextPresent(firstLocalSequence);
    const uncovered = remote.firstUncovered(index, firstLocalSequence);
    const limit = firstAwaited < 0 ? uncovered : Math.min(firstAwaited, uncovered);
    let bytes = segments.reduce((sum, segment) => sum + sizeOf(segment), 0);
    for (const [count, segment] of segments.entries()) {
      const isOver = this.#maxBytes > 0 && bytes > this.#maxBytes;
      const isForced = isOver || segment.firstSequence < firstLocalSequence;
      const end = segments[count + 1]?.firstSequence;
      if (end === undefined) {
        this.#reviewActive(segment, isForced);
      }
      if (end === undefined || end > limit || log.isUnfinished(segment)) {
        return count;
      }
      const isEmpty = index.nextPresent(segment.firstSequence) >= end;
      if (!(isForced || isEmpty || this.#isOld(index.previousPresent(end - 1)))) {
        return count;
      }
      bytes -= sizeOf(segment);
    }
    return 0;
  }

  #reviewActive(segment: Segment, isForced: boolean): void {
    const { log, index, remote, whenLogSynced } = this.#deps;
    const hasUploaded = segment.firstSequence <= remote.uploadedSequence;
    if (hasUploaded && (isForced || this.#isOld(index.nextPresent(segment.firstSequence)))) {
      // The next segment must begin after all uploaded sequences, or it would be finished too.
      log.skipTo(index.state.lastSequence + 1);
      log.finish(segment);
      whenLogSynced(() => this.reviewSoon());
    }
  }

  /** Schedules a review for the time when the message becomes old. */
  #isOld(sequence: number): boolean {
    const { deps, store, index } = this.#deps;
    const isFound =
      this.#maxAgeMicros > 0 && attemptRead(() => store.describe(sequence, this.#view));
    if (isFound !== true) {
      if (isFound === "unavailable") {
        this.#reviewLater(retryMillis);
      }
      return false;
    }
    const storedMicros = storedTimeIn(index.shifts.periodOf(sequence), this.#view.timeMicros);
    const dueMillis = (storedMicros + this.#maxAgeMicros) / microsPerMilli;
    const leftMillis = dueMillis - deps.clock.wallMillis();
    // A time that is further ahead than the age limit comes from a wrong clock, and would delay all
    // later segments.
    const isOld = leftMillis <= 0 || leftMillis > (2 * this.#maxAgeMicros) / microsPerMilli;
    if (!isOld) {
      this.#reviewLater(Math.min(leftMillis, maxAgeWaitMillis));
    }
    return isOld;
  }
}

/**
 * The size limit bounds both the files and the stream's local bytes, which are larger if the files
 * are compressed.
 */
function sizeOf(segment: Segment): number {
  return Math.max(segment.end, costOfSegment(segment));
}
