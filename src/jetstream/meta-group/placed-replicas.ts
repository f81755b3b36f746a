// Carries out the meta group's assignments on this server. It creates or resumes assigned replicas,
// erases released ones, and changes the membership of the groups that this server leads, one step
// at a time.

import { assert } from "../../base/assert.ts";
import { TimeSlice } from "../../base/scheduler.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import { diverged, type ReplicatedState } from "../../replication/replicated-state.ts";
import type { Replicator } from "../../replication/replicator.ts";
import { formerIdentities } from "./former-identities.ts";
import type { MetaStream } from "./meta-entry.ts";
import type { MetaGroup } from "./meta-group.ts";
import { isPromotable } from "./meta-members.ts";
import {
  assignmentsIn,
  isFullyReplicated,
  type MetaState,
  type PlacedStream,
  type ReplicaAssignment,
} from "./meta-state.ts";
import { quorumOfRest } from "./rescue.ts";

/** Opens, runs and erases the streams behind the replicas. */
export interface ReplicaHost {
  /**
   * Called repeatedly for a replica that is assigned as its stream's only one. Returns true if it
   * runs without a Raft group, so that any existing group can be removed; false if it keeps its
   * group or needs one.
   */
  serve(replica: ReplicaId, stream: MetaStream, hasGroup: boolean): boolean;
  /** Whether the replica runs without a Raft group and matches its assignment. */
  isSettled(replica: ReplicaId, stream: MetaStream): boolean;
  /**
   * The replica leads a group of one. Calls `onReady` once it has applied everything and no longer
   * needs the group, which may be never.
   */
  separate(replica: ReplicaId, onReady: () => void): void;
  /**
   * The replica leads its group and is about to remove itself. Calls `onReady`, at once or later,
   * when that may happen.
   */
  prepareToLeave?(replica: ReplicaId, onReady: () => void): void;
  /** Whether the stream is being opened, or converted to or from an unreplicated one. */
  isInTransition(account: string, stream: string): boolean;
  /**
   * Opens the replica's stored state, which is empty for a new replica and complete for a stream
   * that was unreplicated. Returns null if that is not possible yet; the caller retries.
   */
  open(replica: ReplicaId, stream: MetaStream): ReplicatedState | null;
  /** Gives the replica its Raft group, before the group delivers any event to it. */
  placed(group: ReplicaGroup): void;
  /**
   * Erases a replica that is no longer a member. Calls `onDone` when no data is left, even if there
   * was none. `isDeleted` is true if the whole stream was deleted.
   */
  erase(replica: ReplicaId, onDone: () => void, isDeleted: boolean): void;
}

export interface PlacedReplicasDeps {
  readonly replicator: Replicator;
  readonly meta: MetaGroup;
  readonly host: ReplicaHost;
  /** Schedules a call of `reconcile`. */
  readonly scheduleReconcile: () => void;
}

export type ReconcileScope = "all" | "changed" | "rest";

type Members = ReplicaGroup["members"];

type MembershipStep =
  | { readonly kind: "done" }
  /** A membership change is in progress, or a new member has not caught up yet. */
  | { readonly kind: "wait" }
  | {
      readonly kind: "change";
      readonly voters: readonly ReplicaId[];
      readonly learners: readonly ReplicaId[];
    };

export class PlacedReplicas {
  readonly #deps: PlacedReplicasDeps;
  /** The replicas being erased, each with whether the erasure has finished. */
  readonly #erased: Map<ReplicaId, boolean> = new Map();
  #state: MetaState | null = null;
  /** The groups whose assignments are not fully carried out yet. */
  readonly #open: Set<string> = new Set();
  /** The groups in `#open` that the current pass has yet to visit. */
  readonly #due: Set<string> = new Set();
  /** The replacement for each replica that may have lost its votes. */
  readonly #successors: Map<ReplicaId, ReplicaId> = new Map();
  /** Former identities of servers, as of the last call of `reconcile`. */
  #former: ReadonlyMap<PeerId, PeerId> = new Map();

  constructor(deps: PlacedReplicasDeps) {
    this.#deps = deps;
  }

  /**
   * Carries out all assignments, the changed and unfinished ones, or the rest of the current pass.
   * Returns false if the turn's time is up before the pass has ended.
   */
  reconcile(scope: ReconcileScope): boolean {
    const { replicator, meta } = this.#deps;
    const { state } = meta;
    if (state === null) {
      return true;
    }
    this.#erase(state);
    const hasLost = meta.isCurrent && state.left.size > 0;
    const isEach = scope === "all" || (hasLost && scope !== "rest") || state !== this.#state;
    this.#state = state;
    this.#former = formerIdentities(state, replicator);
    for (const group of isEach ? state.streams.keys() : state.changed) {
      this.#open.add(group);
    }
    for (const name of scope === "rest" && !isEach ? state.changed : this.#open) {
      this.#due.add(name);
    }
    state.changed.clear();
    if (!this.#visitDue(state, hasLost)) {
      return false;
    }
    if (!replicator.isComplete && meta.group?.hasCaughtUp && this.#hasAllReplicas(state)) {
      replicator.confirmGroups();
    }
    return true;
  }

  #visitDue(state: MetaState, hasLost: boolean): boolean {
    const { replicator } = this.#deps;
    const slice = new TimeSlice(replicator.scheduler, "recovery");
    for (const name of this.#due) {
      if (slice.isSpent) {
        return false;
      }
      this.#due.delete(name);
      const placed = state.streams.get(name);
      const assignments = placed === undefined ? [] : assignmentsIn(placed, replicator.peer);
      const done = assignments.map(
        (assignment) => placed && this.#carryOut(assignment, placed, state, hasLost),
      );
      if (!done.includes(false)) {
        this.#open.delete(name);
      }
    }
    return true;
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

  /**
   * Tells the group which members are dead, and from which it must hear before it may vote while
   * recovering.
   */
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

  /** Returns false if work remains, so that the assignment is checked again soon. */
  #carryOut(
    assignment: ReplicaAssignment,
    placed: PlacedStream,
    state: MetaState,
    hasLost: boolean,
  ): boolean {
    const { replicator, host, meta } = this.#deps;
    const group = replicator.group(assignment.group) ?? this.#begin(assignment, placed, state);
    if (group === null) {
      return host.isSettled(assignment.replica, placed.stream);
    }
    this.#reviewMembers(group, placed, state);
    if (isOnly(placed) && group.peers.length > 0 && meta.currency.isCurrentFor(group)) {
      // A restored log can list members that the meta group has released or never assigned. They
      // will not respond.
      group.lowerQuorum(1);
    } else if (hasLost || group.log.loweredQuorum > 0) {
      // Members on servers that were removed from the cluster must not block the remaining members.
      group.lowerQuorum(quorumOfRest(group, (id) => state.left.has(peerOf(id))));
    }
    if (!group.isLeading) {
      return group.leader.length > 0;
    }
    if (!isOnly(placed) && host.isInTransition(placed.stream.account, placed.stream.name)) {
      // A scale-down is about to discard this log. A member that was added now would keep entries
      // that the next log contradicts.
      return false;
    }
    const isDone = this.#lead(group, placed);
    if (isOnly(placed) && isSoleMember(group, state) && meta.currency.isCurrentFor(group)) {
      host.separate(assignment.replica, () => {
        this.#leave(assignment.group, () => undefined);
        this.#deps.scheduleReconcile();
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
      return this.#openAssigned(assignment, placed, state);
    }
    if (hasGroup) {
      this.#leave(assignment.group, () => undefined);
    }
    if (placed.origin !== null) {
      meta.report({ kind: "settled", group: assignment.group, placement: placed.placement });
    }
    return null;
  }

  /**
   * Erases only once the meta state is durable. A server that forgot the reason would recreate the
   * replica without its votes.
   */
  #erase(state: MetaState): void {
    const { replicator, meta } = this.#deps;
    for (const replica of this.#erased.keys()) {
      if (!state.erasing.has(replica)) {
        this.#erased.delete(replica);
      }
    }
    // A stream that has moved away has no replica to erase, but may have left diverged data.
    for (const group of state.deleted) {
      meta.divergedData.erase(group, null);
    }
    state.deleted.clear();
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

  /**
   * Leaves the group first, then erases the data. After a restart between the two, only data is
   * left and is erased again.
   */
  #eraseOne(replica: ReplicaId, group: string): void {
    const { replicator, host, meta } = this.#deps;
    const onErased = (): void => {
      this.#erased.set(replica, true);
      this.#deps.scheduleReconcile();
    };
    const isDeleted = meta.state?.streams.has(group) === false;
    const eraseDiverged = (): void => meta.divergedData.erase(group, replica, onErased);
    const eraseData = (): void =>
      host.erase(replica, isDeleted ? eraseDiverged : onErased, isDeleted);
    this.#erased.set(replica, false);
    if (replicator.replicaOf(group) === replica) {
      this.#leave(group, eraseData);
    } else {
      eraseData();
    }
  }

  /**
   * If the stream still exists, its messages may be erased later, and that erasure would not reach
   * this server's journal.
   */
  #leave(group: string, onGone: () => void): void {
    const { replicator, meta } = this.#deps;
    replicator.remove(group, onGone);
    if (meta.state?.streams.has(group)) {
      replicator.purgeRemoved();
    }
  }

  #openAssigned(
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
    const isIntact = opened.durableIndex >= replicator.snapshotIndex(name);
    const group = isKnown
      ? replicator.resume(name, opened, isIntact)
      : this.#create(asJoining(assignment, placed), opened);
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
    // A state at index 1 is that of an unreplicated stream which is being scaled up. A later state
    // belongs to the lost log.
    const origin =
      opened.durableIndex === 1
        ? { initialMembers: [replica], index: 1 }
        : { initialMembers, index: 0 };
    return replicator.beginRecovering(group, replica, opened, origin);
  }

  /**
   * The journal lists another replica of the group than the assigned one, so the assigned one may
   * have voted and forgotten it.
   */
  #replace(replica: ReplicaId, { stream, replicas }: PlacedStream): void {
    const { replicator, meta } = this.#deps;
    if (replicas.includes(replica)) {
      const by = this.#successors.get(replica) ?? replicator.newReplica();
      this.#successors.set(replica, by);
      meta.report({ kind: "replaced", group: stream.group, replica, by });
    }
  }

  /** If the host is not ready at once, the step is computed again when it is. */
  #mayLeave(replica: ReplicaId): boolean {
    const { host, scheduleReconcile } = this.#deps;
    let isReady = host.prepareToLeave === undefined;
    let hasReturned = false;
    host.prepareToLeave?.(replica, () => {
      isReady = true;
      if (hasReturned) {
        scheduleReconcile();
      }
    });
    hasReturned = true;
    return isReady;
  }

  /**
   * Takes the next membership step as the group's leader. Returns false until the assignment is
   * known to be complete.
   */
  #lead(group: ReplicaGroup, placed: PlacedStream): boolean {
    const { replicas, leaving, placement, origin } = placed;
    const step = nextMembership(group.members, replicas, (id) => isPromotable(group, id));
    if (step.kind === "change" && this.#deps.meta.currency.isCurrentFor(group)) {
      if (group.members.voters.length === 1 && isFullyReplicated(placed)) {
        // The group has completed its scale-up, so this log is a restored copy from before that.
        group.halt(diverged);
      } else if (step.voters.includes(group.id) || this.#mayLeave(group.id)) {
        group.changeMembers(step.voters, step.learners);
      }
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

/**
 * A stream that began with one replica and has been scaled up has its group. That replica must not
 * bootstrap another one.
 */
function asJoining(assignment: ReplicaAssignment, placed: PlacedStream): ReplicaAssignment {
  const hasGrown = assignment.initialMembers.length === 1 && isFullyReplicated(placed);
  return hasGrown ? { ...assignment, initialMembers: [] } : assignment;
}

/**
 * An unreplicated stream is passing from a server's former identity to its new one. There is no
 * group to join.
 */
function isInherited({ replicas, leaving }: PlacedStream, { servers }: MetaState): boolean {
  const [only] = replicas;
  if (only === undefined || replicas.length > 1 || leaving.length === 0) {
    return false;
  }
  const nameOf = (id: ReplicaId): string | undefined => servers.get(peerOf(id))?.name;
  return leaving.every((id) => peerOf(id) !== peerOf(only) && nameOf(id) === nameOf(only));
}

/**
 * Whether this replica is the only member, and no former member is left that could still take part
 * in the group.
 */
function isSoleMember(
  { name, id, members, committed, log }: ReplicaGroup,
  state: MetaState,
): boolean {
  const { voters, learners, leaving } = members;
  const isAlone = voters.length === 1 && voters[0] === id && learners.length + leaving.length === 0;
  return isAlone && committed >= log.membersIndex && ![...state.erasing.values()].includes(name);
}

/**
 * Computes the next membership change that takes a Raft group towards its assigned members. Every
 * step leaves the group able to reach a quorum. The leader applies one step, waits for its result
 * and then asks for the next. `hasCaughtUp` says whether a replica is reachable and has nearly the
 * whole log.
 */
function nextMembership(
  { voters, learners, leaving }: Members,
  wanted: readonly ReplicaId[],
  hasCaughtUp: (id: ReplicaId) => boolean,
): MembershipStep {
  if (leaving.length > 0) {
    return { kind: "wait" };
  }
  const isIn = (id: ReplicaId): boolean => voters.includes(id) || learners.includes(id);
  const missing = wanted.filter((id) => !isIn(id));
  if (missing.length > 0) {
    // New members start as learners, so that they catch up before they vote.
    const kept = learners.filter((id) => wanted.includes(id));
    return { kind: "change", voters, learners: [...kept, ...missing] };
  }
  const isSame = voters.length === wanted.length && voters.every((id) => wanted.includes(id));
  if (isSame) {
    return learners.length === 0 ? { kind: "done" } : { kind: "change", voters, learners: [] };
  }
  return wanted.every((id) => voters.includes(id) || hasCaughtUp(id))
    ? { kind: "change", voters: wanted, learners: [] }
    : { kind: "wait" };
}
