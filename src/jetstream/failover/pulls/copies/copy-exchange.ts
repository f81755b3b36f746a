// Gives a new leader the best copy of the receiver state that the other replicas have. Raft elects
// a replica by its log, so the winner may have restarted, or missed the last reports of its
// predecessor.

import type { Gradual } from "../../../../base/gradual.ts";
import { Timer } from "../../../../base/timer.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Timers } from "../../../../ports/timers.ts";
import type { ReplicaMessage } from "../../../../replication/frame.ts";
import type { ReplicaGroup } from "../../../../replication/replica-group.ts";
import type { ReceiverState } from "../../../stream/receiver-state.ts";
import { maxCopyMillis, maxCopyPartMillis } from "../../timing.ts";
import type { ReceiverCopy } from "./receiver-copy.ts";
import { type CopyPart, type CopyRequest, encodeReport } from "./receiver-report.ts";

type Peer = ReplicaMessage["from"];

const partStates = 256;

export interface CopyExchangeDeps {
  readonly group: ReplicaGroup;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly copy: ReceiverCopy;
}

export function sendCopy(deps: CopyExchangeDeps, to: Peer, request: CopyRequest): void {
  const { group, timers, copy } = deps;
  const whole = copy.responseTo(request, group.term);
  timers.scheduler.recovery.run(
    "receiver copy",
    sendParts(deps, to, whole),
    () => group.term === whole.leaderTerm,
  );
}

function* sendParts({ group, clock }: CopyExchangeDeps, to: Peer, whole: CopyPart): Gradual<void> {
  for (let at = 0; at === 0 || at < whole.states.length; at += partStates) {
    const part = { ...whole, states: whole.states.slice(at, at + partStates) };
    group.sendToReplica("response", to, encodeReport(part, clock.monotonicMillis()));
    yield;
  }
}

export class CopyFetch implements Disposable {
  readonly #deps: CopyExchangeDeps;
  readonly #onDone: () => void;
  readonly #timer = new Timer();
  /** The replicas whose responses are incomplete, with the states that they have sent. */
  readonly #awaited: Map<Peer, ReceiverState[]> = new Map();
  #needed = 0;
  #startMillis = 0;

  constructor(deps: CopyExchangeDeps, onDone: () => void) {
    this.#deps = deps;
    this.#onDone = onDone;
  }

  /**
   * Requests the other replicas' copies. Returns false, and never calls `onDone`, if there is
   * nothing to wait for.
   */
  start(): boolean {
    const { group, clock, copy } = this.#deps;
    const { request } = copy;
    const peers = group.peers.filter((peer) => group.isUp(peer));
    // A failed leader does not respond. But the first response may be outdated, and after a
    // transfer the best copy is the former leader's.
    const awaitsAll = group.isTransferee || !request.isComplete;
    this.#needed = Math.min(peers.length, awaitsAll ? peers.length : group.quorum - 1);
    if (this.#needed === 0 || copy.isExactIn(group.term)) {
      return false;
    }
    for (const peer of peers) {
      this.#awaited.set(peer, []);
      group.sendToReplica("response", peer, encodeReport(request, clock.monotonicMillis()));
    }
    this.#startMillis = clock.monotonicMillis();
    this.#wait();
    return true;
  }

  receive(from: Peer, part: CopyPart): void {
    const { group, copy } = this.#deps;
    const states = this.#awaited.get(from);
    if (states === undefined || part.leaderTerm !== group.term) {
      return;
    }
    for (const state of part.states) {
      states.push(state);
    }
    if (states.length < (part.total ?? 0)) {
      this.#wait();
      return;
    }
    this.#awaited.delete(from);
    if (states.length === part.total) {
      copy.replace({ ...part, states });
    }
    if (--this.#needed === 0 || copy.isExactIn(group.term)) {
      this.#finish();
    }
  }

  #wait(): void {
    const { group, clock, timers } = this.#deps;
    const leftMillis = this.#startMillis + maxCopyMillis - clock.monotonicMillis();
    const waitMillis =
      Math.min(maxCopyPartMillis, leftMillis) + 2 * group.paths.maxAwaitedDelayMillis;
    this.#timer.start(timers, Math.max(0, waitMillis), () => this.#finish());
  }

  #finish(): void {
    this[Symbol.dispose]();
    this.#onDone();
  }

  [Symbol.dispose](): void {
    this.#timer.close();
    this.#awaited.clear();
  }
}
