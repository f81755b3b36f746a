// Finds the open pull requests of a reply subject, and records how much of them each request's entry server does not count. A tally
// lacks the requests that a client sent before it reconnected, or while its own server was the leader.

import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import { ownEntry, type PullRequest } from "../../../consumer/receive/pull-queue.ts";
import { noEntry, type PullOrigin, unknownEntry } from "../../../stream/receiver-state.ts";
import type { Owed } from "../resumed-pull.ts";

/** A new request is compared with this many earlier ones of its reply subject. An entry server remembers no more. */
const maxComparedPulls = 512;
const minSweptPulls = 4;

/** The messages and bytes that the client still expects for these requests. */
export function owedTo(requests: readonly PullRequest[]): Owed {
  return {
    messages: requests.reduce((sum, { expected }) => sum + expected, 0),
    bytes: requests.reduce((sum, { expectedBytes }) => sum + expectedBytes, 0),
  };
}

/** Whether this entry server's tally is taken to count the request. */
export function mayHaveEnteredAt(entry: string, { origin }: PullRequest): boolean {
  return origin.entry === entry || origin.entry === unknownEntry;
}

export class InboxRequests {
  readonly #core: ConsumerCore;
  /** The newest request of each reply subject, which links to the older ones. Ended requests stay until the next sweep. */
  readonly #newest: Map<string, PullRequest> = new Map();
  #size = 0;
  #sweepAt = minSweptPulls;

  constructor(core: ConsumerCore) {
    this.#core = core;
  }

  /** Oldest first. */
  openOf(reply: string): readonly PullRequest[] {
    const open: PullRequest[] = [];
    for (let one = live(this.#newest.get(reply)); one !== null; one = olderOf(one)) {
      if (one.isOpen) {
        open.push(one);
      }
    }
    // A copy lists the requests in the order of the queue.
    return open.reverse().sort((one, other) => one.origin.ordinal - other.origin.ordinal);
  }

  /** Adds a request that a client has sent, or that its entry server has resumed. See `PullOrigin.entry`. */
  add(request: PullRequest, entry: string): void {
    const newest = this.#newest.get(request.reply);
    const previous = live(newest);
    if (newest === undefined || previous === null) {
      this.adopt(request, {
        entry,
        uncounted: 0,
        uncountedBytes: 0,
        ordinal: 1,
        sinceAt: this.#core.now,
      });
      return;
    }
    const { ordinal, sinceAt } = ((newest.isCopy && this.openOf(request.reply).at(-1)) || newest)
      .origin;
    const { messages, bytes } = this.#uncountedBy(entry, previous);
    this.adopt(request, {
      entry,
      uncounted: messages,
      uncountedBytes: bytes,
      ordinal: ordinal + 1,
      sinceAt,
    });
    request.isMixed = messages > 0;
    // The next leader needs a copy even of a short request, because the earlier ones will not show what it adds to.
    this.#core.deps.reporter?.changed(request, true);
  }

  /** Adds a request whose origin is known. */
  adopt(request: PullRequest, origin: PullOrigin): void {
    request.origin = origin;
    const older = live(this.#newest.get(request.reply));
    request.older = older;
    request.isSurplus = older !== null && (older.isCarriedOver || older.isSurplus);
    this.#newest.set(request.reply, request);
    if (++this.#size >= this.#sweepAt) {
      this.#sweep();
    }
  }

  /** The tally subtracts every delivery, but stops at zero. What it lacks is therefore never more than the earlier requests are owed. */
  #uncountedBy(entry: string, previous: PullRequest): Owed {
    const isCounted = (request: PullRequest): boolean => mayHaveEnteredAt(entry, request);
    if (entry === unknownEntry || (isCounted(previous) && previous.origin.uncounted === 0)) {
      return { messages: 0, bytes: 0 };
    }
    const earlier: PullRequest[] = [];
    for (
      let one: PullRequest | null = previous;
      one !== null && earlier.length < maxComparedPulls;
      one = olderOf(one)
    ) {
      earlier.push(one);
    }
    const others = earlier.filter((one) => !isCounted(one));
    for (const other of others.filter(({ isMixed }) => !isMixed)) {
      other.isMixed = true;
      this.#core.deps.reporter?.changed(other, true);
    }
    if (entry === noEntry || entry === ownEntry) {
      return { messages: 0, bytes: 0 };
    }
    const owed = owedTo(earlier);
    const [last] = earlier
      .filter(isCounted)
      .sort((one, other) => other.origin.ordinal - one.origin.ordinal);
    // A tally without messages also forgets its bytes.
    if (last === undefined || last.origin.uncounted >= owed.messages) {
      return owed;
    }
    const least = owedTo(others);
    return {
      messages: Math.max(least.messages, last.origin.uncounted),
      bytes: Math.max(least.bytes, Math.min(owed.bytes, last.origin.uncountedBytes)),
    };
  }

  #sweep(): void {
    this.#size = 0;
    for (const [reply, newest] of this.#newest) {
      if (live(newest) === null) {
        this.#newest.delete(reply);
        continue;
      }
      for (let one: PullRequest | null = newest; one !== null; one = olderOf(one)) {
        this.#size++;
      }
    }
    this.#sweepAt = 2 * this.#size + minSweptPulls;
  }
}

/** The request, or the next older one for which a client still expects something. */
function live(request: PullRequest | null = null): PullRequest | null {
  let one = request;
  while (one !== null && !one.hasState) {
    one = one.older;
  }
  return one;
}

/** Also unlinks the requests in between, which have ended. */
function olderOf(request: PullRequest): PullRequest | null {
  request.older = live(request.older);
  return request.older;
}
