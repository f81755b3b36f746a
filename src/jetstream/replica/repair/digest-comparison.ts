// Compares a replica with its peers, one range of sequences at a time, and corrects this replica
// where it is the one in error. This finds differences that no checksum shows, such as a lost
// tombstone or files restored from an old backup.
//
// A shallow pass compares which messages are present and reads only the index. A deep pass also
// compares their contents. Replicas need not be at the same log index: a peer replies after it has
// applied every entry that the asker had, and the asker decides after it has applied every entry
// that the peers had.

import type { ReplicaId } from "../../../replication/replica-id.ts";
import type { SequenceState } from "../../store/store-integrity.ts";
import { readModeOf } from "../../stream/config/read-config.ts";
import {
  decide,
  deepInventoryBytes,
  digestOf,
  eachHash,
  HashCursor,
  takeInventory,
  uniformRanges,
} from "./range-inventory.ts";
import type { Compare, Compared, Inventory, RepairContext } from "./repair-message.ts";

const firstPassMillis = 5000;
const shallowPauseMillis = 15_000;
/** The pause after a deep pass grows with the square of its duration, like that of the scrubber. */
const minDeepPauseMillis = 30_000;
const maxDeepPauseMillis = 24 * 60 * 60 * 1000;
/**
 * A round is given up after this long, or longer on a slow line, for example because a peer is
 * down.
 */
const roundMillis = 4500;
/**
 * What a round and each hashed message count as, besides the bytes read, in the server's budget for
 * comparisons.
 */
const roundBytes = 16 * 1024;
const messageBytes = 200;
const maxDropsPerRound = 1000;

export interface LogPosition {
  readonly applied: number;
  /** The store reflects no entry after this one. After a restart it can be ahead of `applied`. */
  readonly lastIndex: number;
}

interface Pass {
  readonly isDeep: boolean;
  next: number;
  /** Messages that arrive during a pass are left for the next one. */
  below: number;
  startedMillis: number;
  dueMillis: number;
}

interface Round {
  readonly id: number;
  readonly pass: Pass;
  readonly own: Inventory;
  readonly replies: Map<ReplicaId, Compared>;
  readonly beganMillis: number;
}

export class DigestComparison {
  readonly #context: RepairContext;
  readonly #passes: readonly Pass[];
  /** Requests that wait until this replica has applied their index and prefetched their records. */
  readonly #requests: Map<ReplicaId, Compare> = new Map();
  /** The prefetch for the next deep inventory of each asker. Null stands for this replica. */
  readonly #prefetches: Map<ReplicaId | null, { readonly from: number; isDone: boolean }> =
    new Map();
  readonly #onPrefetched: () => void;
  #round: Round | null = null;
  #lastRoundId: number;
  #budgetMillis = 0;
  /**
   * False from a start with damaged files until a whole pass finds no message here that may have
   * been removed.
   */
  isVerified: boolean;
  /** The current shallow pass has found such a message. */
  #hasUnverifiedRange = false;

  constructor(context: RepairContext, onPrefetched: () => void) {
    this.#onPrefetched = onPrefetched;
    this.#context = context;
    this.isVerified = !context.hasSeenDamage();
    const now = context.stream.clock.monotonicMillis();
    // A reply to a request from before a restart must not match a new round.
    this.#lastRoundId = Math.floor(context.stream.clock.wallMillis());
    const dueMillis = now + firstPassMillis;
    this.#passes = [false, true].map((isDeep) => ({
      isDeep,
      next: 0,
      below: 0,
      startedMillis: 0,
      dueMillis,
    }));
  }

  /** Called once a second, and after `onPrefetched`, while the replica is up to date. */
  tick(position: LogPosition): void {
    for (const [peer, request] of this.#requests) {
      this.answer(peer, request, position);
    }
    this.isVerified ||= this.#context.peers().length === 0;
    const round = this.#round;
    if (round !== null) {
      this.#tryToFinish(round, position);
    }
    if (this.#round === null) {
      this.#begin(position);
    }
  }

  /** The store is being replaced: what was known about it is out of date. */
  interrupt(): void {
    this.#round = null;
    this.#requests.clear();
    this.#prefetches.clear();
  }

  answer(peer: ReplicaId, request: Compare, { applied, lastIndex }: LogPosition): void {
    const { integrity, stream, send, hasSeenDamage } = this.#context;
    if (applied < request.index || (request.isDeep && !this.#takePrefetch(peer, request.from))) {
      this.#requests.set(peer, request);
      return;
    }
    this.#requests.delete(peer);
    const end = Math.min(request.below, stream.store.state.lastSequence + 1);
    const taken = takeInventory(integrity, request.from, end, request.isDeep, this.#uploaded);
    if (taken !== null) {
      const { below, present, lost, hashes } = taken;
      send(peer, {
        kind: "compared",
        round: request.round,
        index: lastIndex,
        hasSeenDamage: hasSeenDamage(),
        inventory: digestOf(taken) === request.digest ? null : { below, present, lost, hashes },
      });
    }
  }

  take(peer: ReplicaId, reply: Compared): void {
    if (reply.round === this.#round?.id) {
      this.#round.replies.set(peer, reply);
    }
  }

  get #uploaded(): number {
    return this.#context.stream.store.tier?.uploadedSequence ?? 0;
  }

  /**
   * Returns true, once, if the records from this sequence on have been prefetched. Otherwise it
   * starts doing so.
   */
  #takePrefetch(asker: ReplicaId | null, from: number): boolean {
    let prefetch = this.#prefetches.get(asker);
    if (prefetch === undefined || (prefetch.isDone && prefetch.from !== from)) {
      const begun = { from, isDone: false };
      this.#context.integrity.prefetch(from, deepInventoryBytes, () => {
        begun.isDone = true;
        if (this.#prefetches.get(asker) === begun) {
          this.#onPrefetched();
        }
      });
      prefetch = begun;
      this.#prefetches.set(asker, begun);
    }
    return prefetch.isDone && this.#prefetches.delete(asker);
  }

  #begin({ lastIndex }: LogPosition): void {
    const { integrity, stream, peers, send } = this.#context;
    const now = stream.clock.monotonicMillis();
    // Linearizable reads are refused until the replica is verified, so that pass waits for neither
    // its time nor the budget.
    const isUrgent = !this.isVerified && readModeOf(stream.config) === "linearizable";
    const pass = this.#passes.find(({ dueMillis }) => isUrgent || dueMillis <= now);
    if (pass === undefined || (now < this.#budgetMillis && !isUrgent) || peers().length === 0) {
      return;
    }
    if (this.#budgetMillis === 0 && !isUrgent) {
      // The first round waits its turn too, or all streams of a server would start at once.
      this.#budgetMillis = now + integrity.reserve(roundBytes);
      return;
    }
    if (pass.next === 0) {
      pass.startedMillis = now;
      pass.below = stream.store.state.lastSequence + 1;
    }
    if (pass.isDeep) {
      pass.next = Math.max(pass.next, Math.min(this.#uploaded, pass.below));
    }
    const { isDeep, next: from } = pass;
    if (isDeep && !this.#takePrefetch(null, from)) {
      return;
    }
    const own = takeInventory(integrity, from, pass.below, isDeep, this.#uploaded);
    const bytes = own === null ? 0 : own.readBytes + own.hashes.length * messageBytes;
    // Each peer reads as much, and asks as much of this server.
    this.#budgetMillis = now + integrity.reserve(roundBytes + bytes * (peers().length + 1));
    if (own !== null) {
      const id = ++this.#lastRoundId;
      this.#round = { id, pass, own, replies: new Map(), beganMillis: now };
      const range = { from, below: own.below, isDeep, digest: digestOf(own) };
      for (const peer of peers()) {
        send(peer, { kind: "compare", round: id, index: lastIndex, ...range });
      }
    }
  }

  #tryToFinish(round: Round, { applied }: LogPosition): void {
    const { pass, own } = round;
    const replies = this.#context.peers().map((peer) => round.replies.get(peer));
    const ready = replies.filter((reply) => reply !== undefined);
    const now = this.#context.stream.clock.monotonicMillis();
    if (ready.length < replies.length || ready.some((reply) => reply.index > applied)) {
      const { peers, isOverdue } = this.#context;
      const isOver = (peer: ReplicaId): boolean =>
        isOverdue(peer, now - round.beganMillis, roundMillis);
      if (peers().every(isOver)) {
        this.#round = null;
        pass.dueMillis = now + firstPassMillis;
      }
      return;
    }
    this.#round = null;
    const inventories = ready.map((reply) => reply.inventory ?? own);
    let below = Math.min(own.below, ...inventories.map((one) => one.below));
    if (ready.some((reply) => reply.inventory !== null)) {
      const damage = ready.map((reply) => reply.hasSeenDamage);
      below = this.#correctPresence([own, ...inventories], damage, pass.next, below);
      this.#correctContents(own, inventories);
    }
    const isOver = below <= pass.next || below >= pass.below || ready.length === 0;
    if (isOver && !pass.isDeep) {
      this.isVerified ||= !this.#hasUnverifiedRange && below >= pass.below;
      this.#hasUnverifiedRange = false;
    }
    pass.next = isOver ? 0 : below;
    if (isOver) {
      const deepPause = (now - pass.startedMillis) ** 2 / minDeepPauseMillis;
      const pause = Math.min(maxDeepPauseMillis, Math.max(minDeepPauseMillis, deepPause));
      pass.dueMillis = now + (pass.isDeep ? pause : shallowPauseMillis);
    }
  }

  /**
   * This replica's inventory is the first. Returns the sequence below which the range has been
   * dealt with.
   */
  #correctPresence(
    inventories: readonly Inventory[],
    peerDamage: readonly boolean[],
    from: number,
    below: number,
  ): number {
    const { integrity, drop, hasSeenDamage } = this.#context;
    const damage = [hasSeenDamage(), ...peerDamage];
    let [missing, dropped, disputed, end] = [0, 0, 0, below];
    for (const { first, last, states } of uniformRanges(inventories, from, below)) {
      const action = actionFor(states, damage);
      if (action === "fetch") {
        missing += states[0] === "removed" ? last - first + 1 : 0;
        this.#fetch(first, last, states[0] === "removed");
      }
      disputed += action === "report" ? last - first + 1 : 0;
      let at = action === "drop" ? integrity.nextPresent(first) : Number.POSITIVE_INFINITY;
      for (; at <= last && dropped < maxDropsPerRound; at = integrity.nextPresent(at + 1)) {
        drop(at);
        dropped++;
      }
      end = at <= last ? Math.min(end, at) : end;
      // A leader's removal is only proposed so far, and the next pass confirms it.
      this.#hasUnverifiedRange ||=
        isDoubted(states, damage) && integrity.nextPresent(first) <= last;
    }
    this.#report(missing, "are missing here but present on other replicas; fetching them");
    this.#report(dropped, "are present here but removed on all other replicas; removing them");
    this.#report(
      disputed,
      "are removed here but present on other replicas, and no majority shows which is right",
    );
    return end;
  }

  /** Messages that were restored or removed since the inventory was taken are left alone. */
  #fetch(first: number, last: number, wereRemoved: boolean): void {
    const { integrity } = this.#context;
    const isUnchanged = wereRemoved
      ? integrity.nextPresent(first) > last
      : integrity.lost.countBetween(first, last) === last - first + 1;
    if (isUnchanged) {
      integrity.markLost(first, last);
    }
  }

  #correctContents(own: Inventory, inventories: readonly Inventory[]): void {
    const others = inventories.map((one) => new HashCursor(one));
    let [replaced, undecided] = [0, 0];
    const theirs: (number | undefined)[] = [];
    const quorum = Math.floor((others.length + 1) / 2) + 1;
    const isOfQuorum = (hash: number | undefined): boolean =>
      hash !== undefined && theirs.filter((one) => one === hash).length >= quorum;
    eachHash(own, (sequence, hash) => {
      for (let at = 0; at < others.length; at++) {
        theirs[at] = others[at]?.hashOf(sequence);
      }
      if (theirs.every((one) => one === hash || one === undefined)) {
        return;
      }
      if (theirs.some((one) => one !== hash && isOfQuorum(one))) {
        this.#context.integrity.discard(sequence);
        replaced++;
      } else if (!theirs.includes(hash)) {
        undecided++;
      }
    });
    this.#report(replaced, "differ from those of a quorum; replacing them");
    this.#report(undecided, "differ between replicas, and no majority shows which one is right");
  }

  #report(count: number, what: string): void {
    const { integrity, stream, where } = this.#context;
    if (count > 0) {
      integrity.counts.divergentMessages += count;
      stream.log.error(`${where}: replica comparison: ${count} messages ${what}`);
    }
  }
}

/**
 * Whether this replica, whose state is the first, has messages that others have removed, and is not
 * known to be right.
 */
function isDoubted(states: readonly SequenceState[], damage: readonly boolean[]): boolean {
  return states[0] === "present" && states.includes("removed") && decide(states, damage) !== "keep";
}

/** What this replica, whose state is the first, has to do. */
function actionFor(
  states: readonly SequenceState[],
  damage: readonly boolean[],
): "fetch" | "drop" | "report" | "nothing" {
  const [own] = states;
  if (!states.includes("present")) {
    return "nothing";
  }
  const result = states.includes("removed") ? decide(states, damage) : "keep";
  if (own === "present") {
    return result === "remove" ? "drop" : "nothing";
  }
  if (result === "keep" || own === "lost") {
    return "fetch";
  }
  // Only this side can report a difference: on the other side, the removal may simply be newer than
  // the inventory.
  return result === "undecided" ? "report" : "nothing";
}
