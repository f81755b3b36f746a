// Searches an origin for the last message that a mirror or source has already copied. It is a pure
// state machine: the reader shows it the deliveries of its ordinary consumer, and moves that
// consumer as requested. The search therefore needs no further permission, and works with
// nats-server.

import { assert, required } from "../../../base/assert.ts";
import type { SubjectFilter } from "../../store/subject-filter.ts";
import { type Evidence, lastCommon } from "./last-common.ts";
import type { Likeness, MessageStamp, OriginHistory } from "./origin-history.ts";

/** A position that may apply to the origin, and the history that led to it. */
export interface Candidate {
  readonly sequence: number;
  /** "" if it is unknown. */
  readonly identity: string;
  /** Whether the position was reached under the origin's current name and API prefix. */
  readonly isSameName: boolean;
  /** The subjects that the position applies to. */
  readonly filter: SubjectFilter;
  readonly history: OriginHistory;
  /** Like the history's method, with any further evidence that the copy has. */
  compare(sequence: number, timeMicros: number): Likeness;
  /** False if the message precedes the start of the position, or now has another destination. */
  covers?(message: SeenMessage): boolean;
}

/** The result for one candidate. */
export interface Agreement<C extends Candidate = Candidate> {
  readonly candidate: C;
  /** The last common message that was found, or 0. */
  readonly common: number;
  /** The origin has nothing to copy up to this sequence, which may exceed the candidate's. */
  readonly settled: number;
  /** The part of the candidate's history that still applies. */
  readonly history: OriginHistory;
  /** Some later messages may have been copied before. */
  readonly mayRepeat: boolean;
}

export interface SearchedOrigin {
  readonly identity: string;
  /** "suspected" only makes the search thorough. "proven" means that no position is trusted. */
  readonly change: "none" | "suspected" | "proven";
  /** A durable consumer always starts at its first unacknowledged message. */
  readonly isDurable: boolean;
  /** Infinity if the origin does not report its time. */
  readonly nowMicros: number;
  /** The previous search did not finish, so the link may be too poor for a long one. */
  readonly wasInterrupted?: boolean;
}

/**
 * What the reader does next. A number requests a consumer that starts at that sequence, or for 0 at
 * the configured start. "changed" means that a message contradicts a trusted position.
 */
export type SearchStep = "read" | "done" | "changed" | number;

export interface SeenMessage extends MessageStamp {
  readonly subject: string;
}

/** A range of this many sequences is read instead of being halved again. */
const shortRange = 32;
/**
 * If the last copied message is deleted from a trusted origin, this many earlier ones are tried
 * before the whole origin is searched.
 */
const fallbackSamples = 8;
const noMessage: MessageStamp = { sequence: 0, timeMicros: 0 };

export class HistorySearch<C extends Candidate> {
  /** In the order of the candidates. */
  readonly agreements: Agreement<C>[] = [];
  readonly origin: SearchedOrigin;
  readonly #candidates: readonly C[];
  #current: Comparison<C> | null = null;
  #first: SeenMessage | null = null;
  /** The consumer has delivered the origin's first message and no other. */
  #isAfterFirst = false;

  /** The likeliest candidate comes last. The consumer must be at the configured start. */
  constructor(candidates: readonly C[], origin: SearchedOrigin) {
    this.#candidates = candidates;
    this.origin = origin;
  }

  /** Begins with the only candidate at this sequence instead, wherever the consumer is. */
  verify(from: number): SearchStep {
    const candidate = required(this.#candidates[0], "a position to verify");
    this.#current = new Comparison(candidate, this.origin, true);
    return this.origin.isDurable ? "read" : this.#current.seek(from);
  }

  /** The origin's first message, or null if the search has not seen it. */
  get first(): SeenMessage | null {
    return this.#first;
  }

  /** Whether all delivered messages were copied before, so that the origin may delete them. */
  get isConfirmed(): boolean {
    return this.#current?.isConfirmed ?? false;
  }

  /** The requested consumer is ready. */
  opened(pending: number): SearchStep {
    return pending === 0 && this.#current?.isAhead ? this.idle(false) : "read";
  }

  delivered(message: SeenMessage): SearchStep {
    this.#isAfterFirst = this.#current === null;
    if (this.#current === null) {
      this.#first = message;
      return this.#beginNext();
    }
    return this.#follow(this.#current.delivered(message));
  }

  /** The consumer has no more messages, or with `hasMore` it waits for acknowledgements. */
  idle(hasMore: boolean): SearchStep {
    this.#isAfterFirst = false;
    return this.#current === null ? "read" : this.#follow(this.#current.idle(hasMore));
  }

  #follow(step: SearchStep): SearchStep {
    if (step !== "done") {
      return step;
    }
    this.agreements.push(required(this.#current, "a comparison").agreement());
    return this.#beginNext();
  }

  /** The origin's first message rules out most unrelated candidates without another request. */
  #beginNext(): SearchStep {
    for (const candidate of this.#candidates.slice(this.agreements.length)) {
      const waits = candidate === this.#candidates.at(-1) && !isTrusted(candidate, this.origin);
      this.#current = new Comparison(candidate, this.origin, waits);
      const step = this.#current.delivered(required(this.#first, "the origin's first message"));
      if (step !== "done") {
        return step === "read" && !this.#isAfterFirst ? 0 : step;
      }
      this.agreements.push(this.#current.agreement());
    }
    return "done";
  }
}

function isTrusted({ isSameName, identity }: Candidate, origin: SearchedOrigin): boolean {
  return isSameName && origin.change !== "proven" && [origin.identity, ""].includes(identity);
}

/** The result for an origin that cannot be searched: a position applies under the same name. */
export function agreementByName<C extends Candidate>(candidate: C): Agreement<C> {
  const common = candidate.isSameName ? candidate.sequence : 0;
  const history = candidate.history.upTo(common);
  return { candidate, common, settled: common, history, mayRepeat: !candidate.isSameName };
}

/** Compares the origin with one candidate, by bisection if the consumer can be moved. */
class Comparison<C extends Candidate> {
  isConfirmed = false;
  readonly #candidate: C;
  readonly #origin: SearchedOrigin;
  readonly #kind: Evidence["origin"];
  /**
   * Whether to wait at the end of an origin that is shorter than the copy. It may be a mirror that
   * is catching up, and only its next message shows that.
   */
  readonly #waits: boolean;
  /** The history, and the messages after it that the origin has shown. */
  readonly #learned: OriginHistory;
  #same = noMessage;
  #plausible = noMessage;
  #last = 0;
  #hasOldClock: boolean;
  /** No message after this sequence is common. */
  #upper: number;
  /** The sequence at which the consumer started. */
  #from = 0;
  /** The origin has no message to copy between `#last` and this sequence. 0 if none is known. */
  #next = 0;
  #bisects: boolean;
  #hasTriedEnd = false;
  #hasSkipped = false;
  /** The origin has shown a message that must not be confirmed, because it was never copied. */
  #hasUncopied = false;

  constructor(candidate: C, origin: SearchedOrigin, waits: boolean) {
    const changed = candidate.identity === origin.identity ? "reset" : "other";
    this.#candidate = candidate;
    this.#origin = origin;
    this.#kind = isTrusted(candidate, origin) ? "unchanged" : changed;
    this.#waits = waits;
    this.#learned = candidate.history.upTo(candidate.sequence);
    this.#hasOldClock = origin.nowMicros < candidate.history.lastMicros;
    this.#upper = candidate.sequence;
    this.#bisects = !origin.isDurable;
  }

  /** Whether there may be unseen messages between the last accepted one and the consumer. */
  get isAhead(): boolean {
    return this.#from > this.#last + 1;
  }

  get #common(): number {
    const { sequence: plausible } = this.#plausible;
    return lastCommon({
      origin: this.#kind,
      last: this.#last,
      same: this.#same.sequence,
      plausible,
      windowMicros: this.#candidate.history.latestMicrosAt(plausible) - this.#same.timeMicros,
      hasOldClock: this.#hasOldClock,
    });
  }

  seek(sequence: number): SearchStep {
    this.#from = sequence;
    this.#hasTriedEnd ||= sequence >= this.#candidate.sequence;
    return sequence;
  }

  delivered(message: SeenMessage): SearchStep {
    const { sequence, timeMicros, subject } = message;
    const candidate = this.#candidate;
    this.isConfirmed = false;
    if (sequence > candidate.sequence) {
      return this.#passedPosition(message);
    }
    if (!candidate.filter.matches(subject)) {
      this.#hasUncopied = true;
      return this.#hasTriedEnd ? "read" : this.#narrow();
    }
    this.#hasUncopied ||= this.#origin.isDurable && candidate.covers?.(message) === false;
    if (sequence <= this.#last) {
      return "read";
    }
    const likeness = candidate.compare(sequence, timeMicros);
    if (likeness === "different") {
      return this.#kind === "unchanged" ? "changed" : this.#foundNew(message);
    }
    this.#hasSkipped ||= this.isAhead;
    this.#last = sequence;
    this.#learned.add(sequence, timeMicros);
    this.#plausible = likeness === "unknown" ? this.#plausible : message;
    this.#same = likeness === "same" ? message : this.#same;
    this.isConfirmed = likeness === "same" && !this.#hasUncopied;
    return sequence === candidate.sequence ? this.#finish(0) : this.#narrow();
  }

  idle(hasMore: boolean): SearchStep {
    if (this.isAhead) {
      return this.#stepBack();
    }
    this.isConfirmed = this.#common === this.#last && !this.#hasUncopied;
    if (this.isConfirmed && (this.#waits || hasMore)) {
      return "read";
    }
    return this.#finish(hasMore && this.#kind === "unchanged" ? this.#candidate.sequence + 1 : 0);
  }

  /** In a bucket, the last copied message is often deleted. A recent one saves a long search. */
  #passedPosition(message: MessageStamp): SearchStep {
    if (this.#kind !== "unchanged" || this.#origin.change !== "none" || this.#last > 0) {
      return this.#foundNew(message);
    }
    const earlier = this.#candidate.history.sequenceFromEnd(fallbackSamples);
    if (this.#from > earlier) {
      return this.seek(earlier);
    }
    return this.#origin.wasInterrupted ? this.#finish(message.sequence) : this.#foundNew(message);
  }

  #foundNew({ sequence, timeMicros }: MessageStamp): SearchStep {
    this.#hasOldClock ||= timeMicros <= this.#candidate.history.lastMicros;
    return this.isAhead ? this.#stepBack() : this.#finish(sequence);
  }

  #stepBack(): SearchStep {
    this.#upper = this.#from - 1;
    const step = this.#last === 0 ? "read" : this.#narrow();
    return step === "read" ? this.#seekAfterLast() : step;
  }

  #seekAfterLast(): SearchStep {
    return this.seek(this.#last === 0 ? 0 : this.#last + 1);
  }

  #narrow(): SearchStep {
    if (!this.#bisects || this.#upper - this.#last <= shortRange) {
      return "read";
    }
    const { history, sequence } = this.#candidate;
    return this.seek(this.#hasTriedEnd ? history.middleOf(this.#last + 1, this.#upper) : sequence);
  }

  #finish(next: number): SearchStep {
    if (this.#common < this.#last && this.#hasSkipped && this.#bisects) {
      // If the origin has deleted many messages, bisection can miss the remaining evidence.
      this.#bisects = false;
      this.#plausible = this.#same;
      this.#last = this.#same.sequence;
      return this.#seekAfterLast();
    }
    this.#next = next;
    return "done";
  }

  agreement(): Agreement<C> {
    const candidate = this.#candidate;
    const common = this.#common;
    assert(common <= candidate.sequence, "a common message is not after the copy's position");
    const isCertain = common === this.#last;
    const settled = isCertain ? Math.max(common, this.#next - 1) : common;
    const isRelated = candidate.isSameName || common > 0;
    // A new message with an old timestamp may be a copied one under another sequence.
    const isOldAgain = isRelated && this.#hasOldClock && settled < candidate.sequence;
    // Every earlier timestamp is plausible before the first sample, so those suggest no relation.
    const isSimilar = isRelated || this.#last >= candidate.history.firstSequence;
    const mayRepeat = (!isCertain && isSimilar) || isOldAgain;
    const history = this.#learned.upTo(settled);
    const last = common === this.#same.sequence ? this.#same : this.#plausible;
    history.add(last.sequence, last.timeMicros);
    return { candidate, common, settled, history, mayRepeat };
  }
}
