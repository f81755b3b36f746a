// Manages the stream replicas on a clustered server. It turns the meta group's assignments into the
// transitions of jetstream/control/hosting/replica-registry.ts. A stream with one replica runs
// without a Raft group, as on a standalone server.

import { equalBytes } from "../../../base/bytes.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { traceUnlessFatal } from "../../../base/input-guard.ts";
import { clearList } from "../../../base/lists.ts";
import type { ReplicaGroup } from "../../../replication/replica-group.ts";
import { peerOf, type ReplicaId } from "../../../replication/replica-id.ts";
import { diverged, type ReplicatedState } from "../../../replication/replicated-state.ts";
import { incompleteCopy } from "../../../replication/volatile-log.ts";
import type { AccountAssets } from "../../assets/account-assets.ts";
import { sameStreamConfig } from "../../assets/account-checks.ts";
import type { AccountStream } from "../../assets/account-stream.ts";
import type { LocalReplica } from "../../assets/local-replica.ts";
import type { MetaStream } from "../../meta-group/meta-entry.ts";
import { isFullyReplicated } from "../../meta-group/meta-state.ts";
import type { ReplicaHost } from "../../meta-group/placed-replicas.ts";
import type { OnDone } from "../../store/stores.ts";
import { type DecodedStream, descriptionOf } from "../cluster-streams.ts";
import type { LeadershipTransfer } from "./leadership-transfer.ts";
import {
  createStandalone,
  discardCopy,
  filesOf,
  memoryFilesOf,
  openReplicated,
  removeProgressFile,
} from "./replica-opening.ts";
import { rebuild } from "./replica-rebuild.ts";
import {
  isClosed,
  isIdle,
  type LocalReplicasDeps,
  type Recovered,
  type Replica,
  ReplicaRegistry,
  type Replicated,
  type Standalone,
} from "./replica-registry.ts";
import { demote, openDemoted, promote } from "./replica-scaling.ts";
import {
  closeUngrouped,
  closeUnlisted,
  hasLostAssignment,
  isOnlyCopy,
  isUnlisted,
  keepOnlyCopy,
} from "./retired-replicas.ts";
import { UnassignedStreams } from "./unassigned-streams.ts";

/**
 * The time that the other initial members get to open their replicas before the first one
 * campaigns.
 */
const campaignDelayMillis = 40;
/**
 * A campaign fails while the others have not opened their replicas. It is repeated sooner than an
 * election timeout would.
 */
const campaignRetryMillis = 100;
const campaignAttempts = 10;

/**
 * The search for unassigned streams runs in the round after a change of the meta state. Otherwise
 * it visits this many streams per round on average.
 */
const maxRechecksPerRound = 50;

export class LocalReplicas implements ReplicaHost {
  readonly unassigned: UnassignedStreams;
  readonly #transfer: LeadershipTransfer;
  readonly #deps: LocalReplicasDeps;
  readonly #registry: ReplicaRegistry;
  readonly #startNanos: bigint;
  #isMaintaining = false;
  #roundsSinceRecheck = 0;

  constructor(deps: LocalReplicasDeps, transfer: LeadershipTransfer) {
    this.#deps = deps;
    this.#registry = new ReplicaRegistry(deps);
    this.unassigned = new UnassignedStreams(this.#registry);
    this.#transfer = transfer;
    this.#startNanos = deps.storage.clock.wallNanos();
  }

  // --- lookups

  /** The replicas that have a Raft group. */
  *replicated(): Iterable<LocalReplica> {
    for (const { state } of this.#registry.all.values()) {
      if ("replicated" in state) {
        yield state;
      }
    }
  }

  /** The streams that run without a Raft group. */
  *standalone(): Iterable<AccountStream> {
    for (const { state } of this.#registry.all.values()) {
      if ("local" in state && !("replicated" in state)) {
        yield state.local;
      }
    }
  }

  has(id: ReplicaId): boolean {
    return this.#registry.all.has(id);
  }

  withGroup(id: ReplicaId | undefined): LocalReplica | null {
    const state = id === undefined ? undefined : this.#registry.all.get(id)?.state;
    return state !== undefined && "replicated" in state ? state : null;
  }

  /** The stream, if it takes messages here without a Raft group. */
  unreplicated(account: string, stream: string): AccountStream | null {
    const replica = this.#registry.named({ account, stream });
    const state = replica?.state.kind === "updating" ? replica.state.from : replica?.state;
    const isDeleted = replica && this.#deps.service().meta.state?.erasing.has(replica.id);
    return state?.kind === "standalone" && !isDeleted ? state.local : null;
  }

  isInTransition(account: string, stream: string): boolean {
    const state = this.#registry.named({ account, stream })?.state;
    if (state?.kind === "replicated") {
      return state.replicated.isStarting;
    }
    const kind = state?.kind;
    return kind === "opening" || kind === "promoting" || kind === "demoting";
  }

  /**
   * The stream, if this server leads it and has applied this assignment. With `mayBeProposed`, it
   * is enough that the assignment is proposed to the stream's group.
   */
  configured(
    { placed: { stream }, config }: DecodedStream,
    mayBeProposed: boolean,
  ): AccountStream | null {
    const state = this.#registry.named({ account: stream.account, stream: stream.name })?.state;
    if (state?.kind === "standalone") {
      return state.description === stream.description ? state.local : null;
    }
    if (state?.kind !== "replicated" || !state.replicated.isLeading) {
      return null;
    }
    const { local } = state;
    const present = mayBeProposed ? local.latestConfig : local.access.config;
    return sameStreamConfig(present, config) ? local : null;
  }

  /** No stream has this name here, and no files of one are left. */
  isFree(account: string, stream: string): boolean {
    const location = { account, stream };
    const isListed = (this.#deps.account(account)?.stream(stream) ?? null) !== null;
    return (
      !isListed &&
      this.#registry.named(location) === null &&
      this.#deps.markers.at(location) === null
    );
  }

  // --- assignments with one replica

  serve(id: ReplicaId, stream: MetaStream, hasGroup: boolean): boolean {
    const { markers, service } = this.#deps;
    const replica = this.#registry.get(id);
    if (replica !== null) {
      const { state } = replica;
      // The stored configuration may be newer than a meta state that is not current.
      if (isIdle(state) && service().meta.isCurrent) {
        this.#reconfigure(replica, state, stream);
      }
      return "local" in state ? !("replicated" in state) : !hasGroup;
    }
    const account = this.#deps.account(stream.account);
    const location = { account: stream.account, stream: stream.name };
    const marker = markers.at(location);
    const hadGroup = marker?.id === id && marker.isShared;
    if (hasGroup || (hadGroup && stream.isInMemory)) {
      return false;
    }
    if (account?.isEnabled && this.#registry.named(location) === null && service().meta.isCurrent) {
      if (hadGroup) {
        void openDemoted(
          this.#registry,
          this.#registry.add(id, account, stream.name, { kind: "opening" }),
          stream,
        );
      } else if (this.isFree(stream.account, stream.name)) {
        createStandalone(this.#registry, id, account, stream);
      }
    }
    return true;
  }

  isSettled(id: ReplicaId, { description }: MetaStream): boolean {
    const state = this.#registry.get(id)?.state;
    return state?.kind === "standalone" && state.description === description;
  }

  #reconfigure(replica: Replica, state: Standalone | Recovered, stream: MetaStream): void {
    const { local } = state;
    const config = descriptionOf(stream)?.config;
    if (state.description === stream.description || config === undefined) {
      return;
    }
    this.#registry.update(replica, { ...state, description: stream.description }, (settle) => {
      const done = (): void => {
        settle();
        if (state.kind === "recovered") {
          this.unassigned.recheck();
        }
      };
      if (local.stream === null || sameStreamConfig(local.access.config, config)) {
        done();
        return;
      }
      replica.account.host.reconfigure(local, config, (error) => {
        if (error !== null) {
          this.#registry.logError(replica.location, error.description);
        }
        done();
      });
    });
  }

  // --- assignments with several replicas

  open(id: ReplicaId, stream: MetaStream): ReplicatedState | null {
    const replica = this.#registry.get(id);
    if (replica !== null) {
      const { state } = replica;
      // A stream that could not be opened has no consumer state to start its group with. It is
      // promoted after a restart.
      const { isCurrent } = this.#deps.service().meta;
      if (isCurrent && isIdle(state) && state.local.stream !== null && this.#mayReopen(replica)) {
        this.#joinGroup(replica, state.local, stream);
      }
      return state.kind === "replicated" && state.replicated.group === null
        ? state.replicated
        : null;
    }
    const account = this.#deps.account(stream.account);
    const isNameFree =
      account?.stream(stream.name) === null &&
      this.#registry.named({ account: stream.account, stream: stream.name }) === null;
    const opened =
      account?.isEnabled && isNameFree ? openReplicated(this.#registry, id, account, stream) : null;
    if (account !== null && opened !== null) {
      this.#registry.add(id, account, stream.name, opened);
    }
    return opened?.replicated ?? null;
  }

  /**
   * An unreplicated stream starts its group. If that group exists already, the local files are a
   * restored copy from another time.
   */
  #joinGroup(replica: Replica, local: AccountStream, stream: MetaStream): void {
    const { state, currency } = this.#deps.service().meta;
    const placed = state?.streams.get(stream.group);
    if (placed === undefined || !isFullyReplicated(placed) || stream.isInMemory) {
      void promote(this.#registry, replica, local, stream);
    } else if (currency.isProven) {
      this.#rebuild(replica, local, stream);
    }
  }

  placed(group: ReplicaGroup): void {
    const replica = this.withGroup(group.id);
    const { stream } = this.#deps.service().meta.state?.streams.get(group.name) ?? {};
    const { voters } = group.members;
    if (replica !== null) {
      replica.replicated.group = group;
      if (replica.local.access.createdNanos < this.#startNanos) {
        group.mayBeRestored();
      }
    }
    if (voters.length === 1 && voters[0] === group.id) {
      group.withNode((node) => node.campaignWithoutLearners());
    } else if (stream?.initialMembers.includes(group.id) && group.term === 0) {
      this.#deps.storage.timers.after(campaignDelayMillis, () =>
        this.#electFirstLeader(group, stream.initialMembers, campaignAttempts),
      );
    }
  }

  /**
   * The first of the fittest initial members campaigns, unless an election with a live candidate is
   * under way.
   */
  #electFirstLeader(group: ReplicaGroup, members: readonly ReplicaId[], attempts: number): void {
    const { replicator } = this.#deps.service();
    if (attempts === 0 || group.leader.length > 0 || replicator.group(group.name) !== group) {
      return;
    }
    const live = members.filter(
      (id) => id === group.id || !replicator.silenceOf(peerOf(id)).isSilent,
    );
    live.sort((one, other) => group.paths.handicapOf(one) - group.paths.handicapOf(other));
    if (live[0] === group.id && !live.includes(group.vote)) {
      group.withNode((node) => node.campaign());
    }
    this.#deps.storage.timers.after(campaignRetryMillis, () =>
      this.#electFirstLeader(group, members, attempts - 1),
    );
  }

  /** The assignments of these groups changed; null is all groups. */
  assignmentsChanged(groups: Iterable<string> | null): void {
    this.#roundsSinceRecheck = Number.POSITIVE_INFINITY;
    const { meta, replicator } = this.#deps.service();
    const ids =
      groups === null
        ? this.#registry.all.keys()
        : [...groups].flatMap((group) => replicator.replicaOf(group) ?? []);
    for (const id of ids) {
      this.#registry.changed.add(id);
    }
    // A deleted stream stops taking messages at once, because another stream may soon have its
    // subjects.
    for (const id of meta.state?.erasingAt(replicator.peer) ?? []) {
      const state = this.#registry.all.get(id)?.state;
      if (state !== undefined && "local" in state) {
        // A stopped stream no longer knows its consumers on its origins. A stream that only moves
        // still needs them.
        const isDeleted = meta.state?.streams.has(meta.state.erasing.get(id) ?? "") === false;
        if (isDeleted) {
          state.local.stream?.abandon();
        } else if (!isOnlyCopy(this.#deps, id)) {
          state.local.stream?.stop();
        }
      }
    }
  }

  /**
   * Has each leader apply its assignment. Returns the replicas that became leader or whose
   * assignment changed.
   */
  followAssignments(): readonly LocalReplica[] {
    if (this.#registry.changed.size === 0) {
      return [];
    }
    const { meta } = this.#deps.service();
    const news = [...this.#registry.changed].flatMap((id) => this.#registry.all.get(id) ?? []);
    this.#registry.changed.clear();
    return news.flatMap(({ id, account, state }) => {
      if (state.kind !== "replicated") {
        return [];
      }
      const { local, replicated, followed } = state;
      const { group, isLeading } = replicated;
      const stream = group === null ? undefined : meta.state?.streams.get(group.name)?.stream;
      if (isLeading && group !== null && stream !== undefined) {
        const isDone =
          followed?.term === group.term && equalBytes(followed.description, stream.description);
        const config = isDone ? undefined : descriptionOf(stream)?.config;
        const differs = config !== undefined && !sameStreamConfig(local.latestConfig, config);
        if (differs && !meta.currency.isCurrentFor(group)) {
          this.#registry.changed.add(id);
          return state;
        }
        state.followed = { description: stream.description, term: group.term };
        if (differs) {
          account.host.reconfigure(local, config, () => this.#deps.onLead());
        }
      }
      return state;
    });
  }

  turnEnded(): void {
    for (const id of this.#registry.active) {
      this.withGroup(id)?.replicated.turnEnded();
    }
    clearList(this.#registry.active);
  }

  prepareToLeave(id: ReplicaId, onReady: () => void): void {
    const replica = this.withGroup(id);
    if (replica === null) {
      onReady();
    } else {
      this.#transfer.whenQuiet(replica, onReady);
    }
  }

  /** A memory stream keeps its group of one, because its messages are in the group's files. */
  separate(id: ReplicaId, onReady: () => void): void {
    const replica = this.#registry.get(id);
    const state = replica?.state;
    const isOnDisk = state?.kind === "replicated" && state.local.access.config.storage === "file";
    if (
      replica !== null &&
      isOnDisk &&
      this.#deps.markers.canBeUnreplicated(id) &&
      this.#mayReopen(replica)
    ) {
      void demote(this.#registry, replica, state, onReady);
    }
  }

  /**
   * While API requests are running, further ones are paused, and the assignment is checked again
   * when they have finished.
   */
  #mayReopen({ location }: Replica): boolean {
    const { pauses, storage, onChanged } = this.#deps;
    if (!(pauses.isDrained(location) || pauses.has(location))) {
      let isWanted = true;
      const onDrained = (): void => {
        onChanged();
        storage.timers.after(1, () => {
          isWanted = false;
        });
      };
      pauses.pause(location, () => isWanted, onDrained);
    }
    return pauses.isDrained(location);
  }

  // --- halting and erasing

  /** Call about once a second. */
  maintain(): void {
    this.#roundsSinceRecheck += 1;
    if (this.#roundsSinceRecheck * maxRechecksPerRound >= this.#registry.all.size) {
      this.#roundsSinceRecheck = 0;
      this.unassigned.recheck();
    }
    if (!this.#isMaintaining) {
      this.#isMaintaining = true;
      this.#registry.inTurns(this.#maintainEach());
    }
  }

  /** Each replica may hash some of its messages, to compare them with its peers. */
  *#maintainEach(): Gradual<void> {
    const { replicator } = this.#deps.service();
    for (const replica of this.#registry.all.values()) {
      const { state, location } = replica;
      if (state.kind === "replicated") {
        this.#maintainOne(replica, state);
      } else if (state.kind === "halted" && state.group !== null) {
        if (this.#deps.account(location.account)?.isEnabled && replicator.putBack(state.group)) {
          this.#registry.remove(replica);
        }
      }
      if (state.kind !== "standalone") {
        yield;
      }
    }
    yield* this.#registry.pulls.endRound();
    this.#isMaintaining = false;
  }

  #maintainOne(replica: Replica, state: Replicated): void {
    const { group } = state.replicated;
    if (isClosed(replica)) {
      this.#halt(replica, state);
    } else if (group === null && hasLostAssignment(this.#deps, replica)) {
      closeUngrouped(this.#registry, replica, state).catch((error: unknown) =>
        this.#registry.fail(replica, `it cannot be closed: ${traceUnlessFatal(error)}`),
      );
    } else if (group !== null && isUnlisted(this.#deps, group)) {
      closeUnlisted(this.#registry, replica, state, group.name).catch((error: unknown) =>
        this.#registry.fail(
          replica,
          `its obsolete replica cannot be closed: ${traceUnlessFatal(error)}`,
        ),
      );
    } else if (group?.error === diverged && !state.replicated.isVolatile) {
      // The assignment is missing while the meta state is being rebuilt too.
      const placed = this.#deps.service().meta.state?.streams.get(group.name);
      if (placed !== undefined && !state.replicated.isWritingProgress) {
        this.#rebuild(replica, state.local, placed.stream);
      }
    } else if (group?.error === incompleteCopy || group?.error === diverged) {
      discardCopy(this.#registry, replica, state, group.name).catch((error: unknown) =>
        this.#registry.fail(replica, `its copy cannot be discarded: ${traceUnlessFatal(error)}`),
      );
    } else {
      state.replicated.maintain();
      const copy = state.local.leaderConsumers?.failover.copy;
      this.#registry.pulls.note(replica.id, state.replicated.stream, copy);
    }
  }

  #rebuild(replica: Replica, local: AccountStream, stream: MetaStream): void {
    rebuild(this.#registry, replica, local, stream).catch((error: unknown) =>
      this.#registry.fail(replica, `it cannot be rebuilt: ${traceUnlessFatal(error)}`),
    );
  }

  /**
   * The account is about to be removed from this server. The other replicas continue without it.
   */
  haltAll(account: AccountAssets): void {
    this.#registry.finishOpenings();
    for (const replica of this.#registry.all.values()) {
      if (replica.account === account && "replicated" in replica.state) {
        this.#halt(replica, replica.state);
      }
    }
  }

  closePullCheckpoint(): Promise<void> {
    return this.#registry.pulls.close();
  }

  /** JetStream has stopped, so no stream that was being reopened will take its messages. */
  stopped(): void {
    this.#registry.stop();
    for (const { id, state } of this.#registry.all.values()) {
      if ("local" in state) {
        state.local.keptReplica = id;
      }
    }
  }

  #halt(replica: Replica, { replicated: { group } }: LocalReplica): void {
    if (group === null) {
      this.#registry.remove(replica);
    } else {
      replica.state = { kind: "halted", group: group.name };
      group.halt(
        "JetStream is not enabled for its account on this server; the replica resumes when it is enabled again",
      );
    }
  }

  /** Deletes a stream that the meta group does not know. False if there is none. */
  eraseUnassigned(account: string, stream: string, onDone: () => void): boolean {
    const replica = this.unreplicated(account, stream) && this.#registry.named({ account, stream });
    if (replica !== null) {
      this.#eraseNow(replica.id, onDone, true);
    }
    return replica !== null;
  }

  /**
   * Erases a local replica in any state: its stream, its files, its progress file and its marker.
   * Waits for a transition in progress. Calls `onDone` when no data is left, and not at all if some
   * cannot be removed. For `isDeleted`, see `Stores.removeStream`.
   */
  erase(id: ReplicaId, onDone: () => void, isDeleted: boolean): void {
    if (isDeleted && isOnlyCopy(this.#deps, id)) {
      // Entries that this server has not received yet may create the stream again.
      this.#deps.service().meta.currency.whenUpToDate(() => this.#eraseNow(id, onDone, isDeleted));
    } else {
      this.#eraseNow(id, onDone, isDeleted);
    }
  }

  #eraseNow(id: ReplicaId, onDone: () => void, isDeleted: boolean): void {
    const registry = this.#registry;
    const { storage, accountDeps, markers } = registry.deps;
    registry.endHold(id);
    const replica = registry.get(id);
    const state = replica?.state;
    if (replica !== null && state?.kind !== "halted" && !("local" in replica.state)) {
      replica.onSettled = (): void => this.erase(id, onDone, isDeleted);
      return;
    }
    if (!isDeleted && isOnlyCopy(this.#deps, id)) {
      keepOnlyCopy(registry, id, onDone);
      return;
    }
    if (replica !== null && isIdle(replica.state) && isDeleted) {
      const eraseRest = (): void => this.#eraseNow(id, onDone, isDeleted);
      if (this.unassigned.keepLateMessages(replica, replica.state.local, eraseRest)) {
        return;
      }
    }
    const isUnreplicated =
      replica !== null && "local" in replica.state && !("replicated" in replica.state);
    const files = isUnreplicated ? replica.location : (markers.locationOf(id) ?? filesOf(id));
    const onRemoved: OnDone = (kept) => {
      const reason = kept ?? removeProgressFile(registry, id);
      if (reason === undefined) {
        markers.forget(files);
        onDone();
      } else {
        storage.log.error(`JetStream: files of a replica cannot be removed: ${reason}`);
      }
      if (replica === null) {
        registry.deps.onChanged();
      } else {
        registry.settle(replica, null);
      }
    };
    if (replica !== null) {
      replica.state = { kind: "erasing" };
    }
    const removeRest: OnDone = (kept) =>
      kept === null
        ? accountDeps.stores.removeStream(memoryFilesOf(id), onRemoved)
        : onRemoved(kept);
    if (replica !== null && state !== undefined && "local" in state) {
      replica.account.host.erase(state.local, removeRest, isDeleted, files);
    } else {
      accountDeps.stores.removeStream(files, removeRest, isDeleted);
    }
  }
}
