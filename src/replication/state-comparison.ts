// Compares each replica's state with those of its peers once after a start. This finds a state that
// has diverged although its log shows no conflict, as after a restore under an earlier release.
// Only digests of the same log index are compared.

import { backoffMillis } from "../base/backoff.ts";
import { isQuorum, type MemberId } from "../raft/members.ts";
import type { DigestItem } from "./frame.ts";
import type { GroupOwner, ReplicaGroup } from "./replica-group.ts";

/** A comparison is repeated until a quorum has responded at the same index. */
const firstRetryMillis = 1000;
const maxRetryMillis = 30_000;
const maxComparisonsPerCall = 100;

interface Comparison {
  attempts: number;
  dueMillis: number;
  index: number;
  /** The digests at `index`, including the local one. */
  readonly digests: Map<MemberId, number>;
}

export class StateComparison {
  readonly #owner: Pick<GroupOwner, "post" | "monotonicMillis">;
  readonly #open: Map<ReplicaGroup, Comparison> = new Map();

  constructor(owner: Pick<GroupOwner, "post" | "monotonicMillis">) {
    this.#owner = owner;
  }

  add(group: ReplicaGroup): void {
    if (group.state.digest !== undefined) {
      this.#open.set(group, { attempts: 0, dueMillis: 0, index: 0, digests: new Map() });
    }
  }

  forget(group: ReplicaGroup): void {
    this.#open.delete(group);
  }

  /** Called about once a second. */
  requestDue(): void {
    if (this.#open.size === 0) {
      return;
    }
    const nowMillis = this.#owner.monotonicMillis;
    const due = this.#open
      .entries()
      .filter(([group, { dueMillis }]) => dueMillis <= nowMillis && isSettled(group));
    for (const [group, comparison] of due.take(maxComparisonsPerCall)) {
      comparison.dueMillis =
        nowMillis + backoffMillis(firstRetryMillis, maxRetryMillis, comparison.attempts++);
      this.#request(group, comparison);
    }
  }

  receive(group: ReplicaGroup, { kind, from, index, digest }: DigestItem): void {
    const comparison = this.#open.get(group);
    if (kind === "digestRequest") {
      const own = index === group.applied && isSettled(group) ? digestOf(group) : null;
      if (own !== null) {
        this.#send(group, "digest", from, own);
      }
    } else if (comparison?.index === index && group.peers.includes(from)) {
      this.#count(group, comparison, from, digest);
    }
  }

  #request(group: ReplicaGroup, comparison: Comparison): void {
    const digest = digestOf(group);
    if (digest === null) {
      return;
    }
    comparison.index = group.applied;
    comparison.digests.clear();
    for (const peer of group.peers) {
      if (group.isUp(peer)) {
        this.#send(group, "digestRequest", peer, 0);
      }
    }
    this.#count(group, comparison, group.id, digest);
  }

  #count(group: ReplicaGroup, { digests }: Comparison, from: MemberId, digest: number): void {
    digests.set(from, digest);
    if (!isQuorum(group.members, (id) => digests.get(id) === digest)) {
      return;
    }
    if (digests.get(group.id) === digest) {
      this.#open.delete(group);
    } else {
      group.diverge(from);
    }
  }

  #send(group: ReplicaGroup, kind: DigestItem["kind"], to: MemberId, digest: number): void {
    const { name, id, applied } = group;
    this.#owner.post(to, { kind, group: name, from: id, to, index: applied, digest });
  }
}

/**
 * Whether the state reflects exactly the applied entries. It can be ahead of them while the replica
 * replays its log or catches up.
 */
function isSettled(group: ReplicaGroup): boolean {
  return (
    group.isServed &&
    group.hasCaughtUp &&
    group.log.termAt(group.applied) === group.term &&
    group.applied === group.log.lastIndex &&
    group.currentSnapshotPoint() !== null
  );
}

function digestOf(group: ReplicaGroup): number | null {
  return group.state.digest?.() ?? null;
}
