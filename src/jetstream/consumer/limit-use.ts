// Measures how close a consumer's oldest unfinished message is to its removal by the stream's
// max_age, max_msgs or max_bytes. It runs only for a diagnosis, changes nothing in the consumer,
// and never downloads from the tier.

import type { Gradual } from "../../base/gradual.ts";
import { bigNanosPerMicro } from "../../base/time-units.ts";
import { MessageView } from "../store/message-view.ts";
import type { SubjectFilter } from "../store/subject-filter.ts";
import { attemptRead } from "../store/unreadable.ts";
import { describedTraitsOf, headerTrait } from "../stream/header-traits.ts";
import type { LimitName } from "../stream/removal/limit-removals.ts";
import type { Scan } from "../stream/scans.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { ConsumerCore } from "./consumer-core.ts";

/** A longer search continues in the background, and a later diagnosis uses its result. */
const maxSearchSteps = 32;

/**
 * Each search that needs more than two steps may read the whole stream, so a stream starts only
 * this many of them per period. The other consumers get their turn in later diagnoses.
 */
const maxLongSearches = 8;
const searchPeriodMillis = 10_000;
const longSearches: WeakMap<StreamAccess, { sinceMillis: number; count: number }> = new WeakMap();

const none: number = Number.POSITIVE_INFINITY;

export interface LimitUse {
  readonly limit: LimitName;
  /** The oldest unfinished message. */
  readonly sequence: number;
  /** The share of the limit that it has used. The message is removed at 1. */
  readonly share: number;
}

/** No message from `from` up to `below` matches the filter. */
interface Searched {
  readonly filter: SubjectFilter;
  readonly from: number;
  readonly below: number;
}

export class LimitMeter {
  readonly #core: ConsumerCore;
  #searched: Searched | null = null;
  #search: Scan | null = null;

  constructor(core: ConsumerCore) {
    this.#core = core;
  }

  /** Returns the limit that is used most, or null if none has reached `minShare`. */
  *measure(minShare: number): Gradual<LimitUse | null> {
    const { stream } = this.#core.deps;
    const { firstSequence, firstTimeMicros, messages } = stream.store.state;
    if (messages === 0 || mostUsed(stream, firstSequence, firstTimeMicros).share < minShare) {
      return null;
    }
    const sequence = yield* this.#oldestUnfinished();
    if (sequence === none || this.#core.hasEnded) {
      return null;
    }
    const use = mostUsed(stream, sequence, agingTimeOf(stream, sequence));
    return use.share < minShare ? null : use;
  }

  stop(): void {
    this.#search?.[Symbol.dispose]();
    this.#search = null;
  }

  *#oldestUnfinished(): Gradual<number> {
    const { ledger, cursor } = this.#core;
    const index = ledger.pending.first();
    const backlogged = ledger.order?.backlogged.nextPresent(0) ?? -1;
    const oldest = Math.min(
      index === -1 ? none : ledger.pending.sequence(index),
      backlogged < 0 ? none : backlogged,
    );
    return oldest < none || cursor.pending === 0 ? oldest : yield* this.#nextMatch();
  }

  /**
   * The cursor of a filtered consumer may be far behind its next message. Returns Infinity if that
   * message has not been found yet.
   */
  *#nextMatch(): Gradual<number> {
    const { cursor, owner, deps } = this.#core;
    const { store, scans } = deps.stream;
    const { filter } = owner;
    const from = cursor.firstCandidate;
    if (filter.isAll) {
      return store.nextPresent(from);
    }
    let match = none;
    if (this.#search === null) {
      const known = this.#searched;
      const start = known?.filter === filter && known.from <= from ? known.below : from;
      const upTo = store.state.lastSequence;
      const earliest = deps.stream.earliestFor(owner, Math.max(from, start));
      const search = store.search.seekNext(filter, Math.min(earliest, upTo + 1), upTo);
      const onDone = (found: number | "unavailable"): void => {
        this.#search = null;
        if (found !== "unavailable") {
          match = found;
          this.#searched = { filter, from, below: Math.min(found, upTo + 1) };
        }
      };
      this.#search = scans.run(search, onDone, true);
      if (this.#search?.advance() === true && !this.#admitsLongSearch()) {
        this.stop();
      }
      for (let step = 0; step < maxSearchSteps && this.#search?.advance() === true; step++) {
        yield;
      }
    }
    return match;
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
}

/** Returns the message's timestamp, or null if it is unreadable or max_age does not apply to it. */
function agingTimeOf({ store, config }: StreamAccess, sequence: number): number | null {
  const message = new MessageView();
  const ages = (): boolean =>
    store.describe(sequence, message) &&
    (describedTraitsOf(store, message) & headerTrait.neverExpires) === 0;
  return config.maxAgeNanos > 0n && attemptRead(ages) === true ? message.timeMicros : null;
}

/**
 * The messages of all subjects push a message out, so all later ones count, whatever the consumer's
 * filter is. Their size is estimated from the stream's average.
 */
function mostUsed(stream: StreamAccess, sequence: number, timeMicros: number | null): LimitUse {
  const { ages, config, store } = stream;
  const { messages, bytes, lastSequence } = store.state;
  const later = config.discard === "old" ? store.index.countBetween(sequence, lastSequence) : 0;
  const ageMicros =
    ages === undefined || timeMicros === null
      ? 0
      : ages.clock.nowMicros() - ages.agesFrom(sequence, timeMicros);
  const use = (limit: LimitName, used: number, max: number): LimitUse => ({
    limit,
    sequence,
    share: max > 0 ? used / max : 0,
  });
  return [
    use("max_age", ageMicros, Number(config.maxAgeNanos / bigNanosPerMicro)),
    use("max_msgs", later, config.maxMessages),
    use("max_bytes", (later * bytes) / Math.max(1, messages), config.maxBytes),
  ].reduce((most, other) => (other.share > most.share ? other : most));
}
