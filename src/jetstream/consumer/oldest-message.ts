// Finds a consumer's oldest unfinished message, whether it is pending, backlogged or still ahead of
// the cursor, and measures its age. It runs only for monitoring, changes nothing in the consumer,
// and never downloads from the tier.

import type { Gradual } from "../../base/gradual.ts";
import { microsPerMilli, millisPerSecond } from "../../base/time-units.ts";
import { describeMessage } from "../store/message-reads.ts";
import { MessageView } from "../store/message-view.ts";
import type { SubjectFilter } from "../store/subject-filter.ts";
import { attemptRead } from "../store/unreadable.ts";
import type { Scan } from "../stream/scans.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { ConsumerCore } from "./consumer-core.ts";

/** A longer search continues in the background, and a later diagnosis uses its result. */
const maxSearchSteps = 32;

/**
 * Each search that needs more than two steps may read the whole stream, so a stream starts only
 * this many of them per period. The other consumers get their turn in later requests.
 */
const maxLongSearches = 8;
const shortSearchSteps = 2;
/** A step that ends at an uncached record has done less work than a full one. */
const coldStepShare = 0.25;
const searchPeriodMillis = 10_000;
const longSearches: WeakMap<StreamAccess, { sinceMillis: number; count: number }> = new WeakMap();

const none: number = Number.POSITIVE_INFINITY;
const unknown = 0;

/** All consumers in the process share one view, because it is only used within a call. */
const view: MessageView = new MessageView("background");

export interface OldestUnfinished {
  /** 0 if the consumer has finished all messages. */
  readonly sequence: number;
  /** The time since the stream stored the message. */
  readonly seconds: number;
}

const allFinished: OldestUnfinished = { sequence: 0, seconds: 0 };

/** No message from `from` up to `below` matches the filter. */
interface Searched {
  readonly filter: SubjectFilter;
  readonly from: number;
  readonly below: number;
  /** Whether the message at `below` matches. */
  readonly isFound: boolean;
}

export class OldestMessage {
  readonly #core: ConsumerCore;
  #searched: Searched | null = null;
  #search: Scan | null = null;
  #load: Disposable | null = null;
  /** The last message whose timestamp was read, so that a waiting message is read only once. */
  #timedSequence = 0;
  #timeMicros = 0;

  constructor(core: ConsumerCore) {
    this.#core = core;
  }

  /**
   * Returns null if the result needs the disk or a search. That work then starts in the background,
   * and a later call has its result.
   */
  measure(): OldestUnfinished | null {
    const sequence = this.#sequence();
    if (sequence === none) {
      return allFinished;
    }
    const { ages } = this.#core.deps.stream;
    if (sequence === unknown || ages === undefined || !this.#readTime(sequence)) {
      return null;
    }
    const micros = ages.clock.nowMicros() - ages.storedAt(sequence, this.#timeMicros);
    const millis = Math.max(0, Math.round(micros / microsPerMilli));
    return { sequence, seconds: millis / millisPerSecond };
  }

  /**
   * Returns the message's sequence, or null if there is none or it has not been found yet. Unlike
   * `measure`, it takes the first steps of a search itself, and these may wait for the disk.
   */
  *find(): Gradual<number | null> {
    const isNew = this.#search === null;
    let sequence = this.#sequence();
    if (sequence === unknown && isNew) {
      for (let step = 0; step <= maxSearchSteps && this.#search?.advance() === true; step++) {
        yield;
      }
      sequence = this.#knownSequence();
    }
    return sequence === unknown || sequence === none ? null : sequence;
  }

  stop(): void {
    this.#search?.[Symbol.dispose]();
    this.#search = null;
    this.#load?.[Symbol.dispose]();
    this.#load = null;
  }

  #sequence(): number {
    const sequence = this.#knownSequence();
    if (sequence !== unknown || this.#search !== null) {
      return sequence;
    }
    this.#startSearch();
    return this.#knownSequence();
  }

  #knownSequence(): number {
    const { ledger, cursor, owner, deps } = this.#core;
    const index = ledger.pending.first();
    const backlogged = ledger.order?.backlogged.nextPresent(0) ?? -1;
    const oldest = Math.min(
      index === -1 ? none : ledger.pending.sequence(index),
      backlogged < 0 ? none : backlogged,
    );
    if (oldest < none || cursor.pending === 0) {
      return oldest;
    }
    const { store } = deps.stream;
    const next = store.nextPresent(this.#searchStart);
    const known = this.#searched;
    const isMatch = known?.filter === owner.filter && known.isFound && known.below === next;
    return isMatch || next === none || owner.filter.isAll ? next : unknown;
  }

  /** The cursor of a filtered consumer may be far behind its next message. */
  get #searchStart(): number {
    const { cursor, owner, deps } = this.#core;
    const from = cursor.firstCandidate;
    const known = this.#searched;
    const start = known?.filter === owner.filter && known.from <= from ? known.below : from;
    const earliest = deps.stream.earliestFor(owner, Math.max(from, start));
    return Math.min(earliest, deps.stream.store.state.lastSequence + 1);
  }

  #startSearch(): void {
    const { cursor, owner, deps } = this.#core;
    const { store, scans } = deps.stream;
    const { filter } = owner;
    const from = cursor.firstCandidate;
    const start = this.#searchStart;
    const upTo = store.state.lastSequence;
    const onDone = (found: number | "unavailable"): void => {
      this.#search = null;
      if (found !== "unavailable" && found !== unknown) {
        this.#searched = { filter, from, below: Math.min(found, upTo + 1), isFound: found <= upTo };
        if (found <= upTo) {
          this.#readTime(found);
        }
      }
    };
    // A scan does not begin in a turn that is used up, so a match nearby is found without one.
    const nearby = attemptRead(() => store.search.firstNearby(filter, start, view));
    if (nearby === "unavailable" || nearby === unknown) {
      const search = store.search.seekNext(filter, start, upTo);
      this.#search = scans.run(this.#withinBudget(search), onDone, true);
    } else {
      onDone(nearby);
    }
  }

  *#withinBudget(search: Gradual<number>): Gradual<number> {
    const { stepView } = this.#core.deps.stream.store.search;
    for (let steps = 0; steps < shortSearchSteps; steps += stepView.isCold ? coldStepShare : 1) {
      if (steps > 0) {
        yield;
      }
      const part = search.next();
      if (part.done === true) {
        return part.value;
      }
    }
    if (!this.#admitsLongSearch()) {
      return unknown;
    }
    yield;
    return yield* search;
  }

  #admitsLongSearch(): boolean {
    const { stream, clock } = this.#core.deps;
    const now = clock.monotonicMillis();
    const known = longSearches.get(stream);
    const isCurrent = known !== undefined && now - known.sinceMillis < searchPeriodMillis;
    const period = isCurrent ? known : { sinceMillis: now, count: 0 };
    longSearches.set(stream, period);
    return ++period.count <= maxLongSearches;
  }

  /** Returns whether `#timeMicros` is this message's timestamp. */
  #readTime(sequence: number): boolean {
    const { stream } = this.#core.deps;
    const { store } = stream;
    if (sequence === this.#timedSequence) {
      return true;
    }
    const result = describeMessage(store, sequence, view);
    if (result === "found") {
      this.#timedSequence = sequence;
      this.#timeMicros = view.timeMicros;
    } else if (result === "unavailable") {
      const onLoaded = (): void => {
        this.#load = null;
        this.#readTime(sequence);
      };
      this.#load ??= store.whenReadable(stream.guarded(onLoaded));
    }
    return result === "found";
  }
}
