// Runs this server's replica of the meta group and reports local events to the meta leader. The
// server bootstraps the group with its peers, joins an existing group, or resumes the group that it
// already belongs to.

import { newToken } from "../../base/ids.ts";
import { containedError } from "../../base/input-guard.ts";
import { failureOf } from "../../base/server-error.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf } from "../../replication/replica-id.ts";
import { diverged } from "../../replication/replicated-state.ts";
import { ReplacedFile } from "../../storage/file/replaced-file.ts";
import {
  type BootstrapAction,
  type BootstrapMessage,
  type FoundGroup,
  MetaBootstrap,
  notBootstrapped,
  type SavedBootstrap,
} from "./bootstrap.ts";
import { Dissolution } from "./dissolution.ts";
import { DivergedData } from "./diverged-data.ts";
import type { MetaEntry } from "./meta-entry.ts";
import type { MetaGroupDeps } from "./meta-group-deps.ts";
import { isMember, PendingChanges } from "./meta-members.ts";
import { MetaMembership } from "./meta-membership.ts";
import {
  encodeBootstrap,
  encodeMetaMessage,
  type MetaMessage,
  readMetaMessage,
  readSavedBootstrap,
} from "./meta-message.ts";
import { type MetaHistory, MetaReplica, metaHistory } from "./meta-replica.ts";
import type { MetaState } from "./meta-state.ts";
import { MetaRescue, type RescuedQuorum } from "./rescue.ts";
import { StateCurrency } from "./state-currency.ts";
import { StreamSurvey } from "./stream-survey.ts";
import { UnappliedDeletions } from "./unapplied-deletions.ts";

const groupNameLength = 12;
/** Requests and reports that had no effect are repeated at this interval. */
const repeatTicks = 5;
/** The server tries to join one group for this many ticks before it may try another. */
const joinTicks = 50;
/**
 * A follower's state counts as current after it has had a leader, and has been caught up, for this
 * many ticks.
 */
const currentTicks = 2;

/** The prefix of meta group names. No other group has it. */
const groupMark = "M-";
export const bootstrapFileName = "founding";

export class MetaGroup {
  readonly #deps: MetaGroupDeps;
  readonly #peer: PeerId;
  readonly #bootstrap: MetaBootstrap;
  readonly #rescue: MetaRescue;
  readonly #file: ReplacedFile;
  readonly #pendingChanges: PendingChanges = new PendingChanges();
  readonly #membership: MetaMembership;
  #saved: SavedBootstrap;
  readonly #actions: BootstrapAction[] = [];
  #isSaving = false;
  readonly #deletions: UnappliedDeletions = new UnappliedDeletions();
  #group: ReplicaGroup | null = null;
  #replica: MetaReplica | null = null;
  #ticks = 0;
  #conflict = "";
  #reportedGroup = "";
  #leaderTicks = 0;
  #openedTick = 0;
  /**
   * This server did not belong to the group before this run, so it has no outdated state to mistake
   * for the current one.
   */
  #isNewMember = false;
  #hasAskedForVote = false;
  /** Every peer that has connected since this server started. */
  readonly #peers: Set<PeerId> = new Set();
  readonly currency: StateCurrency;
  readonly dissolution: Dissolution;
  readonly divergedData: DivergedData;
  readonly survey: StreamSurvey;
  /**
   * This process has set aside a meta state, whose replicas may have messages that the present ones
   * lack.
   */
  wasRebuilt = false;

  /** Throws DiskError. */
  constructor(deps: MetaGroupDeps) {
    const { storage, directory, replicator, messages } = deps;
    this.#deps = deps;
    this.#peer = replicator.peer;
    this.divergedData = new DivergedData(storage, deps.clusterDirectory);
    this.currency = new StateCurrency(
      storage.timers,
      () => this.#group,
      () => deps.listener.changed(),
    );
    this.#rescue = new MetaRescue((peer) => replicator.silenceOf(peer).isSilent);
    this.#membership = new MetaMembership(this, {
      ...deps,
      rescue: this.#rescue,
      peers: this.#peers,
      send: (to, message) => this.#send(to, message),
    });
    this.#file = new ReplacedFile(storage, directory, bootstrapFileName, () =>
      encodeBootstrap(this.#peer, this.#saved),
    );
    this.#saved = this.#unlessUnrecoverable(savedBootstrap(deps, this.#file));
    this.#bootstrap = new MetaBootstrap({
      self: this.#peer,
      saved: this.#saved,
      replica: replicator.newReplica(),
      newId: () => `${groupMark}${newToken(storage.random, groupNameLength)}`,
      isAlone: () => this.#isAlone,
    });
    this.dissolution = new Dissolution(this, {
      replicator,
      send: (to, message) => this.#send(to, message),
      dissolved: this.#bootstrap.dissolved,
    });
    this.survey = new StreamSurvey(this, {
      ...deps,
      send: (to, message) => this.#send(to, message),
    });
    this.#resumeSaved(this.#saved);
    if (this.#saved.group !== "" && this.#file.read() === null) {
      this.#actions.push({ kind: "save", saved: this.#saved });
    }
    messages.listen(this.#peer, {
      frame: (from, bytes) => this.#onMessage(from, this.#decodeMetaMessage(bytes)),
      connected: (peer) => {
        this.#peers.add(peer);
        this.#ask([peer]);
        // The peer may not be able to send its own `ask` yet, so reply as if it had.
        this.#bootstrap.receive(peer, { kind: "ask" });
        this.#work();
        if (this.#group !== null && !isMember(this.#group, this.#group.id)) {
          this.#membership.askToJoin();
        }
      },
      refused: () => undefined,
    });
  }

  /** Null until this server has a replica of a meta group. */
  get state(): MetaState | null {
    return this.#replica?.state ?? null;
  }

  get group(): ReplicaGroup | null {
    return this.#group;
  }

  /** Whether the meta leader has deleted this stream, which is still in this follower's state. */
  isDeletionPending(streamGroup: string): boolean {
    return this.#group?.isLeading === false && this.#deletions.has(this.#group, streamGroup);
  }

  /** The name of this server's meta group, or "" if it has none yet. */
  get presentGroup(): string {
    return this.#bootstrap.group;
  }

  /**
   * Like `presentGroup`, but also "" for a single-member group, which the server abandons when it
   * meets another group.
   */
  get lastingGroup(): string {
    // Gateways connect right after a restart, before the only voter has elected itself.
    return this.#isOnlyMember ? "" : this.#bootstrap.group;
  }

  /**
   * Whether the state includes what was committed before this server started, not only what it had
   * stored.
   */
  get isCurrent(): boolean {
    return this.#replica?.hasBeenLeader === true || this.#leaderTicks >= currentTicks;
  }

  /**
   * Whether the bootstrap is over, the state is current, the leader is known and no caller waits
   * for it.
   */
  get isSettled(): boolean {
    const hasLeader = this.#bootstrap.group !== "" && this.#group?.leader !== "";
    return this.isCurrent && hasLeader && !this.currency.isAwaited;
  }

  /**
   * Whether this server never gets a vote, because it is a leaf node of the meta leader's cluster.
   */
  get isObserver(): boolean {
    const group = this.#group;
    const leader = group === null ? undefined : this.state?.servers.get(peerOf(group.leader));
    return leader !== undefined && !this.#deps.isVotingCluster(leader.cluster);
  }

  /** Replays the log on a copy of the state, so it is not for frequent use. */
  history(): MetaHistory | null {
    const replica = this.#replica;
    const entries = this.#deps.replicator.entriesOf(this.#group?.name ?? "");
    return (
      replica &&
      metaHistory(
        replica.state,
        entries.filter(({ index }) => index > replica.index),
      )
    );
  }

  /** Whether the group has members on other servers. */
  get isOfOthers(): boolean {
    const { voters, learners } = this.#group?.members ?? { voters: [], learners: [] };
    return [...voters, ...learners].some((id) => peerOf(id) !== this.#peer);
  }

  /** When the meta state was last saved. */
  get saved(): MetaReplica["saved"] {
    return this.#replica?.saved ?? null;
  }

  /** Whether this server is the meta leader and has applied all entries of earlier terms. */
  get isLeading(): boolean {
    return this.#replica?.isLeading === true;
  }

  /** Whether the server belongs to this server's cluster, and is not silent. */
  runsInOwnCluster(peer: PeerId): boolean {
    const servers = this.state?.servers;
    return (
      servers?.get(peer)?.cluster === servers?.get(this.#peer)?.cluster &&
      !this.#deps.replicator.silenceOf(peer).isSilent
    );
  }

  /**
   * Lowers the quorum at an operator's request, after most servers are permanently lost. A string
   * is the reason for a refusal.
   */
  rescue(quorum: number): RescuedQuorum | string {
    return this.#rescue.begin(this.#group, quorum);
  }

  /** Notifies a running server that it has been removed from the cluster. */
  dismiss(peer: PeerId): void {
    const { name: group = "" } = this.#group ?? {};
    this.#send(peer, { kind: "report", group, entry: { kind: "serverLeft", peer } });
  }

  /** Whether the current meta state is durable. If it is not, starts saving it. */
  settle(): boolean {
    this.#replica?.makeDurable();
    return this.#replica?.isDurable === true;
  }

  /**
   * Saves the meta state if it has changed. After a restart the log is not applied until there is a
   * meta leader, so until then the server opens and reports only the replicas of the saved state.
   */
  async save(): Promise<void> {
    if (this.#group?.error === null) {
      await this.#replica?.save();
    }
  }

  /**
   * Proposes an entry. Returns false if this server is not the leader or the proposal is refused.
   */
  propose(entry: MetaEntry): boolean {
    const atMillis = this.#deps.storage.clock.wallMillis();
    const dated = entry.kind === "replicas" ? { ...entry, atMillis } : entry;
    return (
      this.isLeading &&
      this.#group !== null &&
      this.dissolution.admits(this.#group, entry) &&
      this.#pendingChanges.propose(this.#group, dated)
    );
  }

  /**
   * Sends an entry to the meta leader. It may be lost, so the caller repeats it until the state
   * reflects it.
   */
  report(entry: MetaEntry): void {
    const group = this.#group;
    if (this.isLeading && entry.kind === "server") {
      this.#membership.register(entry.server);
    } else if (this.isLeading) {
      this.propose(entry);
    } else if (group !== null && group.leader.length > 0) {
      this.#send(peerOf(group.leader), { kind: "report", group: group.name, entry });
    }
  }

  tick(): void {
    if (
      this.#group?.error === diverged &&
      this.#replica?.isSaving === false &&
      this.#ticks % repeatTicks === 0
    ) {
      this.#rebuild(this.#group);
    }
    const group = this.#group;
    this.#ticks++;
    this.#rescue.tick(group);
    this.#membership.tick();
    if (group !== null) {
      this.#membership.reviewVoters(group, this.#ticks % repeatTicks === 0);
      group.readIndex.retry();
      this.currency.advance();
    }
    const isJoining = this.#bootstrap.group === "" || this.#leaderTicks < currentTicks;
    if (isJoining && group !== null && group.leader.length > 0 && isMember(group, group.id)) {
      this.#bootstrap.settled(group.name, this.isOfOthers);
      // While changes keep arriving, a follower's log always ends with entries that are not
      // committed yet.
      const hasAll = group.hasCaughtUp || (group.isWhole && group.applied === group.log.lastIndex);
      this.#leaderTicks += hasAll ? 1 : 0;
    }
    this.#bootstrap.tick(this.#bootstrap.group === "" ? this.#deps.others() : null);
    if (this.#ticks % repeatTicks === 0) {
      this.#maintainMembership();
    }
    this.#work();
  }

  /**
   * Called after entries were applied or leadership changed: takes the steps that would otherwise
   * wait for a tick.
   */
  advance(): void {
    const group = this.#group;
    const isRegistered = this.state?.servers.has(this.#peer) === true;
    this.currency.advance();
    if (!isRegistered || this.isLeading) {
      this.introduce();
    }
    if (group === null || group.leader.length === 0 || !isMember(group, group.id)) {
      return;
    }
    if (this.#bootstrap.group === "") {
      this.#bootstrap.settled(group.name, this.isOfOthers);
      // Servers that asked before the group had a leader can join now.
      for (const peer of this.#peers) {
        this.#bootstrap.receive(peer, { kind: "ask" });
      }
    }
    if (this.#isNewMember && isRegistered) {
      // Its own record was committed after it arrived, and it has applied everything up to that.
      this.#leaderTicks = currentTicks;
    }
    if (this.isLeading) {
      this.#membership.admitJoining(group);
    } else if (
      isRegistered &&
      !this.#hasAskedForVote &&
      group.members.learners.includes(group.id)
    ) {
      this.#hasAskedForVote = true;
      this.#send(peerOf(group.leader), { kind: "join", group: group.name, replica: group.id });
    }
    this.#work();
  }

  // --- bootstrap

  /**
   * A group of one whose snapshot is damaged has no peer to fetch it from. It is bootstrapped
   * again, and learns the streams from the disk.
   */
  #unlessUnrecoverable(saved: SavedBootstrap): SavedBootstrap {
    const { replicator, storage, directory, listener, sealer } = this.#deps;
    const { group, voided } = saved;
    if (!replicator.isOnlyMember(group) || !replicator.names.every(isMetaGroup)) {
      return saved;
    }
    const { durableIndex } = new MetaReplica(storage, `${directory}/${group}`, listener, sealer);
    if (durableIndex >= replicator.snapshotIndex(group)) {
      return saved;
    }
    storage.log.error(
      `JetStream cluster: the meta snapshot in ${directory}/${group} is damaged or missing; it is rebuilt from the streams on disk`,
    );
    return { ...notBootstrapped, voided: [...voided, group] };
  }

  /** Resumes the group recorded by the previous run, and removes the replicas of voided groups. */
  #resumeSaved({ group, begun, voided }: SavedBootstrap): void {
    const { replicator } = this.#deps;
    const known = replicator.names.filter(isMetaGroup);
    const name = group || begun?.id || known.find((one) => !voided.includes(one));
    if (name !== undefined) {
      this.#open(name, begun, false);
    }
    for (const dead of known.filter((one) => one !== name && voided.includes(one))) {
      replicator.remove(dead, () => undefined);
    }
  }

  /** `isFirst` means that this server has never had a replica of this group. */
  #open(name: string, begun: FoundGroup | null, isFirst: boolean): void {
    const { replicator, storage, directory, listener, sealer } = this.#deps;
    this.#leaderTicks = 0;
    this.#openedTick = this.#ticks;
    this.#isNewMember = this.#bootstrap.group === "" && !replicator.names.includes(name);
    this.#hasAskedForVote = false;
    const replica = new MetaReplica(storage, `${directory}/${name}`, listener, sealer);
    const isIntact = replica.durableIndex >= replicator.snapshotIndex(name);
    const resumed = isFirst ? "unknown" : replicator.resume(name, replica, isIntact);
    this.#replica = replica;
    const group =
      typeof resumed === "string"
        ? this.#beginReplica(
            name,
            replica,
            begun,
            isFirst || (resumed === "unknown" && replicator.isComplete),
          )
        : resumed;
    this.#group = group;
    if (group.members.voters.length === 1 && group.members.voters[0] === group.id) {
      group.withNode((node) => node.campaign());
    }
  }

  /**
   * Sets aside a meta state that contradicts the leader, and opens the same replica empty. After a
   * failure, a later tick tries again.
   */
  #rebuild(group: ReplicaGroup): void {
    const { replicator, storage, listener } = this.#deps;
    const { name } = group;
    const { begun } = this.#saved;
    const aside = this.divergedData.newDirectory(name);
    const failure = failureOf(() => this.#replica?.setAside(aside));
    if (failure !== null) {
      storage.log.error(
        `JetStream cluster: the diverged meta state cannot be set aside: ${failure.message}`,
      );
      return;
    }
    if (this.#isOnlyMember && this.state?.knowsOthers === false) {
      // No change is undone: the server reports its streams to the leader, as a new one does.
      storage.log.notice(
        `JetStream cluster: the meta state is from before this server had peers, and was moved to ${aside}`,
      );
    } else {
      this.divergedData.report({ subject: "meta state", directory: aside });
    }
    this.wasRebuilt = true;
    replicator.discardLog(group, begun?.id === name ? begun.replicas : []);
    this.currency.restart();
    this.#open(name, begun, false);
    listener.changed();
  }

  /** `isNew` means that this server has never had a replica of this group. */
  #beginReplica(
    name: string,
    replica: MetaReplica,
    begun: FoundGroup | null,
    isNew: boolean,
  ): ReplicaGroup {
    const { replicator } = this.#deps;
    const initialMember =
      begun?.id === name ? begun.replicas.find((id) => peerOf(id) === this.#peer) : null;
    return initialMember && isNew
      ? replicator.begin(name, initialMember, begun?.replicas ?? [], replica)
      : replicator.begin(name, replicator.newReplica(), [], replica);
  }

  /** Carries out the bootstrap actions in order. Actions after a save wait until it is durable. */
  #work(): void {
    this.#leaveIfDissolved();
    if (this.presentGroup !== this.#reportedGroup) {
      this.#reportedGroup = this.presentGroup;
      this.#deps.onGroupChanged();
    }
    this.#actions.push(...this.#bootstrap.takeActions());
    while (!this.#isSaving) {
      const action = this.#actions.shift();
      if (action === undefined) {
        return;
      }
      this.#do(action);
    }
  }

  #leaveIfDissolved(): void {
    const group = this.#group?.name ?? "";
    if (!this.dissolution.isDue || this.#bootstrap.dissolved.includes(group)) {
      return;
    }
    this.#deps.storage.log.notice(
      `JetStream cluster: meta group ${group} has no streams and is dissolved; this server joins the cluster that it is connected to`,
    );
    this.dissolution.remember(group);
    for (const peer of this.#peers) {
      this.#send(peer, { kind: "dissolved", group });
    }
    this.#bootstrap.leaveDissolved(group);
  }

  #do(action: BootstrapAction): void {
    switch (action.kind) {
      case "save":
        this.#save(action);
        break;
      case "send":
        this.#send(action.to, action.message);
        break;
      case "begin":
        this.#leave();
        this.#open(action.group.id, action.group, true);
        break;
      case "join":
        if (this.#group?.name !== action.group && this.#mayLeave) {
          this.#leave();
          this.#open(action.group, null, false);
          this.#membership.askToJoin();
        }
        break;
      case "abandon":
        this.#leave();
        this.#deps.listener.changed();
        break;
      case "conflict":
        this.#reportConflict(action.groups);
        break;
      default:
    }
  }

  /**
   * A server that asked to join a group may already have been added to it, so it waits before it
   * tries another.
   */
  get #mayLeave(): boolean {
    const { voided } = this.#saved;
    const isGivenUp = this.#group === null || voided.includes(this.#group.name);
    return isGivenUp || this.#ticks - this.#openedTick > joinTicks;
  }

  #save(action: Extract<BootstrapAction, { kind: "save" }>): void {
    this.#isSaving = true;
    this.#saved = action.saved;
    this.#file.replace((failure) => {
      this.#isSaving = false;
      if (failure === null) {
        this.#work();
      } else {
        // The save is retried on the next tick.
        this.#actions.unshift(action);
      }
    });
  }

  /** Removes this server's replica of a group that it abandons. */
  #leave(): void {
    if (this.#group !== null) {
      this.#deps.replicator.remove(this.#group.name, () => undefined);
      this.#group = null;
      this.#replica = null;
      this.#leaderTicks = 0;
      this.currency.restart();
    }
  }

  #reportConflict(groups: readonly string[]): void {
    const text = [...groups].sort().join(" and ");
    if (text !== this.#conflict) {
      this.#conflict = text;
      this.#deps.storage.log.error(
        `JetStream cluster: servers from two different clusters are connected; clusters that both have streams are never merged (${text}); if servers started without their volumes, restart them with their volumes`,
      );
    }
  }

  // --- messages

  #send(to: PeerId, message: MetaMessage): void {
    this.#deps.messages.send(to, [encodeMetaMessage(message)]);
  }

  #decodeMetaMessage(bytes: Uint8Array): MetaMessage | null {
    try {
      return readMetaMessage(bytes);
    } catch (error) {
      this.#deps.storage.log.error(`JetStream meta message: ${containedError(error)}`);
      return null;
    }
  }

  #onMessage(from: PeerId, message: MetaMessage | null): void {
    if (message?.kind === "join" || message?.kind === "report" || message?.kind === "voter") {
      if (this.#group?.name === message.group) {
        this.#membership.receive(this.#group, from, message);
      }
    } else if (
      message?.kind === "rival" ||
      message?.kind === "dissolved" ||
      message?.kind === "hub"
    ) {
      this.dissolution.receive(from, message);
      this.#work();
    } else if (message?.kind === "askStreams" || message?.kind === "localStreams") {
      this.survey.receive(from, message);
    } else if (message !== null) {
      this.#onBootstrapMessage(from, message);
    }
  }

  #onBootstrapMessage(from: PeerId, message: BootstrapMessage): void {
    if (message.kind === "tell" && !this.dissolution.noteGroupOf(from, message.group)) {
      return;
    }
    if (message.kind === "tell" && message.group !== "") {
      this.#onGroupDiscovered(message.group, message.isAlone);
    }
    this.#bootstrap.receive(from, message);
    if (message.kind === "tell" && this.#bootstrap.group === "") {
      this.#bootstrap.proposeIfFirst(this.#deps.others());
    }
    this.#work();
    if (message.kind === "found") {
      this.#lead(message.group);
    }
  }

  /**
   * Other servers have started the group too, so the proposer campaigns without waiting for an
   * election timeout.
   */
  #lead({ id, peers }: FoundGroup): void {
    const group = this.#group;
    if (peers[0] === this.#peer && group?.name === id && group.leader.length === 0) {
      group.withNode((node) => node.campaign());
    }
  }

  /**
   * A server that has promised nothing joins an existing group at once, without waiting for the
   * other servers.
   */
  #onGroupDiscovered(group: string, isAlone: boolean): void {
    const own = this.#bootstrap.group;
    const { promised, begun } = this.#saved;
    const isIdle = this.#actions.length === 0 && !this.#isSaving;
    if (own !== "" && own !== group) {
      if (!isAlone && !this.#isAlone) {
        this.#reportConflict([own, group]);
      }
    } else if (own === "" && promised === null && begun === null && isIdle) {
      this.#do({ kind: "join", group });
    }
  }

  /**
   * Whether this server leads a group of one and has no replicated stream, so that no other server
   * depends on the group.
   */
  get #isAlone(): boolean {
    return this.isLeading && this.#isOnlyMember;
  }

  get #isOnlyMember(): boolean {
    const group = this.#group;
    const isVoter = group?.members.voters.includes(group.id) === true;
    const hasOthers = this.isOfOthers || group?.members.leaving.length !== 0;
    return isVoter && !hasOthers && this.#deps.replicator.names.every(isMetaGroup);
  }

  #ask(peers: Iterable<PeerId>): void {
    for (const peer of peers) {
      this.#send(peer, { kind: "ask" });
    }
  }

  // --- members

  #maintainMembership(): void {
    const group = this.#group;
    this.#membership.forgetJoining();
    this.dissolution.announce();
    if (this.#isAlone) {
      this.#ask(this.#peers);
    }
    const isIn = group !== null && isMember(group, group.id);
    // A server that sees no leader may have been removed from the group while it was down.
    if (!isIn || group.leader.length === 0) {
      this.#ask(this.#peers);
      this.#membership.askToJoin();
      return;
    }
    if (this.isLeading) {
      this.#membership.maintain(group);
    }
    this.introduce();
  }

  /**
   * After a restart the snapshot may predate a server's record, and the log is not applied until
   * there is a leader.
   */
  nameOf(peer: PeerId): string | undefined {
    const applied = this.state?.servers.get(peer)?.name;
    return applied ?? (this.isCurrent ? undefined : this.history()?.serverNames.get(peer));
  }

  /**
   * Reports this server's record to the meta leader if the meta state lacks it or has an outdated
   * one.
   */
  introduce(): void {
    this.#membership.introduce();
  }
}

export function isMetaGroup(name: string): boolean {
  return name.startsWith(groupMark);
}

/**
 * Reads which meta group this server belongs to. The journal is a second source, used when the
 * bootstrap file (`founding`) is damaged or missing. Throws DiskError.
 */
function savedBootstrap(
  { storage, directory, replicator }: MetaGroupDeps,
  file: ReplacedFile,
): SavedBootstrap {
  const path = `${directory}/${bootstrapFileName}`;
  const groups = replicator.names.filter(isMetaGroup);
  const read = readSavedBootstrap(file.read() ?? new Uint8Array(0));
  if (read !== null) {
    // A server that lost its replica of the meta group looks for a group as a new server does.
    const isLost = read.saved.group !== "" && groups.length === 0;
    return read.owner === replicator.peer && !isLost ? read.saved : notBootstrapped;
  }
  if (storage.disk.exists(path)) {
    storage.log.warn(
      `JetStream cluster: ${path} is damaged; it is restored from the journal and from the other servers`,
    );
  }
  // A group with entries has had a leader, so its bootstrap is complete.
  const group = groups.find(
    (name) => replicator.snapshotIndex(name) > 0 || replicator.entriesOf(name).length > 0,
  );
  return { ...notBootstrapped, group: group ?? "" };
}
