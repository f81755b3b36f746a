// The replicas of streams on this server, as the meta group orders them: those that are wanted are made or go on, those that are to
// go are erased, and groups that are led here get the members that they should have, one step after the other.

import { assert } from "../../base/assert.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import type { ReplicatedState } from "../../replication/replicated-state.ts";
import type { Replicator } from "../../replication/replicator.ts";
import { formerIdentities } from "./former-identities.ts";
import { nextMembership } from "./membership-step.ts";
import type { MetaStream } from "./meta-entry.ts";
import type { MetaGroup } from "./meta-group.ts";
import {
  assignmentsIn,
  type MetaState,
  type PlacedStream,
  type ReplicaAssignment,
} from "./meta-state.ts";
import { quorumOfRest } from "./rescue.ts";

/** Entries that a newcomer may be behind. */
const near = 50;

/** Who has the streams themselves. */
export interface ReplicaHost {
  /**
   * This replica is to be the only one: it runs by itself, and a group that it has is of no use. False: it goes on with that, or is to
   * have one. It is called again and again.
   */
  serve(replica: ReplicaId, stream: MetaStream, hasGroup: boolean): boolean;
  /** It runs by itself, as it should. */
  isSettled(replica: ReplicaId, stream: MetaStream): boolean;
  /** It leads a group of one. `onReady` when it has all that there is and needs no group any more; perhaps never. */
  separate(replica: ReplicaId, onReady: () => void): void;
  /** What this replica has stored, which may be nothing, or all that it had when it was the only one. Null: not now, it is asked for again. */
  open(replica: ReplicaId, stream: MetaStream): ReplicatedState | null;
  /** It has its place in the group, before anything happens to it. */
  placed(group: ReplicaGroup): void;
  /** It is not a member any more. `onDone` when nothing of it is left, also if there was nothing. */
  erase(replica: ReplicaId, onDone: () => void): void;
}

export interface PlacedReplicasDeps {
  readonly replicator: Replicator;
  readonly meta: MetaGroup;
  readonly host: ReplicaHost;
  /** `obey` is to be called before long. */
  readonly lookSoon: () => void;
}

export class PlacedReplicas {
  readonly #deps: PlacedReplicasDeps;
  /** Whether nothing of them is left. */
  readonly #erased: Map<ReplicaId, boolean> = new Map();
  #state: MetaState | null = null;
  /** Groups that want something done. */
  readonly #open: Set<string> = new Set();
  /** Who is to come for those that may have lost their votes. */
  readonly #successors: Map<ReplicaId, ReplicaId> = new Map();
  /** Former identities of servers, as of the last look. */
  #former: ReadonlyMap<PeerId, PeerId> = new Map();

  constructor(deps: PlacedReplicasDeps) {
    this.#deps = deps;
  }

  /** One look at what is new, or at all. What is not done by now is done in one of the next. */
  obey(isAll: boolean): void {
    const { replicator, meta } = this.#deps;
    const { state } = meta;
    if (state === null) {
      return;
    }
    this.#erase(state);
    const hasLost = meta.isCurrent && state.left.size > 0;
    const isEach = isAll || hasLost || state !== this.#state;
    this.#state = state;
    this.#former = formerIdentities(state, replicator);
    for (const group of isEach ? state.streams.keys() : state.changed) {
      this.#open.add(group);
    }
    state.changed.clear();
    for (const name of [...this.#open]) {
      const placed = state.streams.get(name);
      const assignments = placed === undefined ? [] : assignmentsIn(placed, replicator.peer);
      const done = assignments.map(
        (assignment) => placed && this.#carryOut(assignment, placed, state, hasLost),
      );
      if (!done.includes(false)) {
        this.#open.delete(name);
      }
    }
    if (!replicator.isComplete && meta.group?.hasCaughtUp && this.#hasAllReplicas(state)) {
      replicator.confirmGroups();
    }
  }

  #hasAllReplicas(state: MetaState): boolean {
    const { replicator } = this.#deps;
    return [...state.streams.values()].every(
      (placed) =>
        isOnly(placed) ||
        assignmentsIn(placed, replicator.peer).every(
          ({ group }) => replicator.replicaOf(group) !== undefined,
        ),
    );
  }

  /** Tells the group which members are dead, and from which it must hear before it may vote while recovering. */
  #reviewMembers(group: ReplicaGroup, { replicas, leaving }: PlacedStream, state: MetaState): void {
    const isDead = (id: ReplicaId): boolean =>
      this.#former.has(peerOf(id)) ||
      replicas.some((other) => other !== id && peerOf(other) === peerOf(id));
    group.setDeadMembers(leaving.filter(isDead));
    if (group.isRecovering) {
      // The assignment covers every voter, even if the log lost membership changes.
      const living = [...replicas, ...leaving].filter(
        (id) => !isDead(id) && !state.left.has(peerOf(id)),
      );
      group.electorate = this.#deps.meta.group?.hasCaughtUp ? living : null;
    }
  }

  /** False: it is to be looked at again before long. */
  #carryOut(
    assignment: ReplicaAssignment,
    placed: PlacedStream,
    state: MetaState,
    hasLost: boolean,
  ): boolean {
    const { replicator, host } = this.#deps;
    const group = replicator.group(assignment.group) ?? this.#begin(assignment, placed, state);
    if (group === null) {
      return host.isSettled(assignment.replica, placed.stream);
    }
    this.#reviewMembers(group, placed, state);
    if (hasLost || group.log.loweredQuorum > 0) {
      // Those on servers that were taken out of the cluster do not hold up the rest.
      group.lowerQuorum(quorumOfRest(group, (id) => state.left.has(peerOf(id))));
    }
    if (!group.isLeading) {
      return group.leader.length > 0;
    }
    const isDone = this.#lead(group, placed);
    if (isOnly(placed) && isLeftAlone(group, state)) {
      host.separate(assignment.replica, () => {
        this.#leave(assignment.group, () => undefined);
        this.#deps.lookSoon();
      });
    }
    return isDone && !isOnly(placed);
  }

  #begin(
    assignment: ReplicaAssignment,
    placed: PlacedStream,
    state: MetaState,
  ): ReplicaGroup | null {
    const { replicator, host, meta } = this.#deps;
    const hasGroup = replicator.replicaOf(assignment.group) !== undefined;
    if (!hasGroup && isInherited(placed, state)) {
      return null;
    }
    if (!isOnly(placed) || !host.serve(assignment.replica, placed.stream, hasGroup)) {
      return this.#place(assignment, placed, state);
    }
    if (hasGroup) {
      this.#leave(assignment.group, () => undefined);
    }
    if (placed.origin !== null) {
      meta.report({ kind: "settled", group: assignment.group, placement: placed.placement });
    }
    return null;
  }

  /** A server that forgot why would make the replica anew, without the votes that it gave. */
  #erase(state: MetaState): void {
    const { replicator, meta } = this.#deps;
    for (const replica of this.#erased.keys()) {
      if (!state.erasing.has(replica)) {
        this.#erased.delete(replica);
      }
    }
    const erasing = state.erasingAt(replicator.peer);
    if (erasing.length === 0 || !meta.settle()) {
      return;
    }
    for (const replica of erasing) {
      const isDone = this.#erased.get(replica);
      if (isDone === undefined) {
        this.#eraseOne(replica, state.erasing.get(replica) ?? "");
      } else if (isDone) {
        meta.report({ kind: "erased", replica });
      }
    }
  }

  /** First its place in the group, then its data: after a restart in between only data is left, and erased again. */
  #eraseOne(replica: ReplicaId, group: string): void {
    const { replicator, host } = this.#deps;
    const onErased = (): void => {
      this.#erased.set(replica, true);
      this.#deps.lookSoon();
    };
    const eraseData = (): void => host.erase(replica, onErased);
    this.#erased.set(replica, false);
    if (replicator.replicaOf(group) === replica) {
      this.#leave(group, eraseData);
    } else {
      eraseData();
    }
  }

  /** If the stream still exists, its messages may be erased later, and that erasure would not reach this server's journal. */
  #leave(group: string, onGone: () => void): void {
    const { replicator, meta } = this.#deps;
    replicator.remove(group, onGone);
    if (meta.state?.streams.has(group)) {
      replicator.purgeRemoved();
    }
  }

  #place(
    assignment: ReplicaAssignment,
    placed: PlacedStream,
    state: MetaState,
  ): ReplicaGroup | null {
    const { replicator, host } = this.#deps;
    const { group: name, replica } = assignment;
    const there = replicator.replicaOf(name);
    if (there !== undefined && state.erasing.has(there)) {
      return null;
    }
    const isKnown = there === replica;
    if (!isKnown && there !== undefined && ![...this.#successors.values()].includes(replica)) {
      this.#replace(replica, placed);
      return null;
    }
    const opened = host.open(replica, placed.stream);
    if (opened === null) {
      return null;
    }
    const isIntact = opened.durableIndex >= replicator.markedIndex(name);
    const group = isKnown
      ? replicator.resume(name, opened, isIntact)
      : this.#create(assignment, opened);
    assert(typeof group !== "string", "the replica is missing from the journal");
    host.placed(group);
    return group;
  }

  /** Begins a replica that the journal does not list. */
  #create(
    { group, replica, initialMembers }: ReplicaAssignment,
    opened: ReplicatedState,
  ): ReplicaGroup {
    const { replicator } = this.#deps;
    if (replicator.isComplete) {
      return replicator.begin(
        group,
        replica,
        opened.durableIndex > 0 ? [replica] : initialMembers,
        opened,
      );
    }
    // A state at index 1 is that of an unreplicated stream which is being scaled up. A later state belongs to the lost log.
    const origin =
      opened.durableIndex === 1
        ? { initialMembers: [replica], index: 1 }
        : { initialMembers, index: 0 };
    return replicator.beginRecovering(group, replica, opened, origin);
  }

  /** The journal lists another replica of the group than the assigned one, so the assigned one may have voted and forgotten it. */
  #replace(replica: ReplicaId, { stream, replicas }: PlacedStream): void {
    const { replicator, meta } = this.#deps;
    if (replicas.includes(replica)) {
      const by = this.#successors.get(replica) ?? replicator.newReplica();
      this.#successors.set(replica, by);
      meta.report({ kind: "replaced", group: stream.group, replica, by });
    }
  }

  /** False: it has not the members that it should have, or that is not known yet. */
  #lead(group: ReplicaGroup, placed: PlacedStream): boolean {
    const { replicas, leaving, placement, origin } = placed;
    const hasCaughtUp = (id: ReplicaId): boolean => group.matchOf(id) + near > group.log.lastIndex;
    const step = nextMembership(group.members, replicas, hasCaughtUp);
    if (step.kind === "change") {
      group.changeMembers(step.voters, step.learners);
    } else if (step.kind === "done" && group.committed >= group.log.membersIndex) {
      for (const replica of leaving) {
        this.#deps.meta.report({ kind: "release", group: group.name, replica, placement });
      }
      if (leaving.length === 0 && origin !== null) {
        this.#deps.meta.report({ kind: "settled", group: group.name, placement });
      }
    }
    return step.kind === "done" && leaving.length === 0 && origin === null;
  }
}

function isOnly({ replicas, leaving }: PlacedStream): boolean {
  return replicas.length === 1 && leaving.length === 0;
}

/** An unreplicated stream is passing from a server's former identity to its new one. There is no group to join. */
function isInherited({ replicas, leaving }: PlacedStream, { servers }: MetaState): boolean {
  const [only] = replicas;
  if (only === undefined || replicas.length > 1 || leaving.length === 0) {
    return false;
  }
  const nameOf = (id: ReplicaId): string | undefined => servers.get(peerOf(id))?.name;
  return leaving.every((id) => peerOf(id) !== peerOf(only) && nameOf(id) === nameOf(only));
}

/** Nobody is left anywhere who could still take part in the group. */
function isLeftAlone(
  { name, id, members, committed, log }: ReplicaGroup,
  state: MetaState,
): boolean {
  const { voters, learners, leaving } = members;
  const isAlone = voters.length === 1 && voters[0] === id && learners.length + leaving.length === 0;
  return isAlone && committed >= log.membersIndex && ![...state.erasing.values()].includes(name);
}
