// Requests lost messages from one peer in ascending slices, of which several are in flight if the
// peer is distant and the line has space.

import type { ReplicaId } from "../../../replication/replica-id.ts";
import { eachRun, type Fetched, type RepairContext, type Runs } from "./repair-message.ts";

const maxRequestsInFlight = 32;
/** One more request may be in flight for each such part of the round trip. */
const requestMillis = 4;
/** A reply that takes this much longer than the round trip has waited in a queue. */
const queuedMillis = 250;
/** Requests are repeated after this long and two round trips without a reply. */
const retryMillis = 900;

interface Slice {
  readonly wanted: Runs;
  readonly below: number;
  readonly sentMillis: number;
}

/** Returns the first `count` wanted sequences from `from` on. */
export type Wanted = (from: number, count: number) => Runs;

export class FetchPipeline {
  readonly #context: RepairContext;
  readonly #peer: ReplicaId;
  readonly #wanted: Wanted;
  #inFlight: Slice[] = [];
  #maxInFlight = 1;
  /** The first sequence that this pass has not requested. */
  #next = 0;
  /** The number of sequences that probably fit in one reply. */
  #count = Number.POSITIVE_INFINITY;
  #progressMillis = 0;

  constructor(context: RepairContext, peer: ReplicaId, wanted: Wanted) {
    this.#context = context;
    this.#peer = peer;
    this.#wanted = wanted;
  }

  /** Begins a new pass, unless the current one is advancing. */
  tick(): void {
    const waitedMillis = this.#now - this.#progressMillis;
    if (
      this.#inFlight.length === 0 ||
      this.#context.isOverdue(this.#peer, waitedMillis, retryMillis)
    ) {
      this.#inFlight = [];
      this.#maxInFlight = 1;
      this.#next = 0;
      this.#count = Number.POSITIVE_INFINITY;
      this.#fill();
    }
  }

  /** `isSmall` means that the reply could have carried twice as much. */
  take({ next }: Fetched, isSmall: boolean): void {
    const slice = this.#inFlight.find(
      ({ wanted, below }) => (wanted[0] ?? 0) < next && next <= below,
    );
    if (slice === undefined) {
      return;
    }
    this.#inFlight = this.#inFlight.filter((one) => one !== slice);
    const roundTripMillis = this.#context.roundTripMillis(this.#peer);
    const step = this.#now - slice.sentMillis < roundTripMillis + queuedMillis ? 1 : -1;
    const max = Math.min(maxRequestsInFlight, 1 + Math.floor(roundTripMillis / requestMillis));
    this.#maxInFlight = Math.max(1, Math.min(max, this.#maxInFlight + step));
    const runs = [...eachRun(slice.wanted)];
    const answered = runs.reduce(
      (sum, [first, last]) => sum + Math.max(0, Math.min(last + 1, next) - first),
      0,
    );
    this.#count = next < slice.below ? answered : Math.max(this.#count, isSmall ? 2 * answered : 0);
    if (slice.below === this.#next) {
      this.#next = next;
    } else if (next < slice.below) {
      this.#request(
        runs.flatMap(([first, last]) => (last < next ? [] : [Math.max(first, next), last])),
      );
    }
    this.#fill();
  }

  get #now(): number {
    return this.#context.stream.clock.monotonicMillis();
  }

  #fill(): void {
    this.#progressMillis = this.#now;
    while (this.#inFlight.length < this.#maxInFlight) {
      const wanted = this.#wanted(this.#next, this.#count);
      if (wanted.length === 0) {
        return;
      }
      this.#next = this.#request(wanted);
    }
  }

  /** Returns the sequence after the last one requested. */
  #request(wanted: Runs): number {
    const below = (wanted.at(-1) ?? 0) + 1;
    this.#inFlight.push({ wanted, below, sentMillis: this.#now });
    this.#context.send(this.#peer, { kind: "fetch", wanted });
    return below;
  }
}
