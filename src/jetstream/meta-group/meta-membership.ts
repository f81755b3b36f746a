// Keeps the members of the meta group, and their server records, in step with the servers of the
// cluster. Each server asks to join and reports its record. The meta leader admits, promotes,
// renames and retires them.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import { diverged } from "../../replication/replicated-state.ts";
import { Announcements, formerIdentities, retire } from "./former-identities.ts";
import { isSameServer, type MetaEntry, type MetaServer } from "./meta-entry.ts";
import type { MetaGroupDeps } from "./meta-group-deps.ts";
import {
  admit,
  demoteLeaving,
  dropLeft,
  isDismissal,
  isMember,
  isOf,
  mayReport,
  promote,
} from "./meta-members.ts";
import type { MemberMessage, MetaMessage } from "./meta-message.ts";
import type { MetaHistory } from "./meta-replica.ts";
import type { MetaState } from "./meta-state.ts";
import { nameToRegister, renamedServers, type ServerNames } from "./registered-name.ts";
import type { MetaRescue } from "./rescue.ts";

/** This server's replica of the meta group. */
interface LocalMeta {
  readonly group: ReplicaGroup | null;
  readonly state: MetaState | null;
  readonly isLeading: boolean;
  readonly isCurrent: boolean;
  history(): MetaHistory | null;
  propose(entry: MetaEntry): boolean;
  report(entry: MetaEntry): void;
}

export interface MetaMembershipDeps extends MetaGroupDeps {
  readonly rescue: Pick<MetaRescue, "isActive">;
  /** Every peer that has connected since this server started. */
  readonly peers: ReadonlySet<PeerId>;
  readonly send: (to: PeerId, message: MetaMessage) => void;
}

export class MetaMembership {
  readonly #meta: LocalMeta;
  readonly #deps: MetaMembershipDeps;
  readonly #peer: PeerId;
  readonly #announcements: Announcements = new Announcements();
  /** On the leader: join requests that wait for an earlier membership change. */
  readonly #joining: Map<PeerId, ReplicaId> = new Map();
  /** The servers of the voters, as of the last check. */
  #voting: { readonly voters: readonly ReplicaId[]; readonly peers: ReadonlySet<PeerId> } | null =
    null;

  constructor(meta: LocalMeta, deps: MetaMembershipDeps) {
    this.#meta = meta;
    this.#deps = deps;
    this.#peer = deps.replicator.peer;
  }

  tick(): void {
    this.#announcements.tick();
  }

  receive(group: ReplicaGroup, from: PeerId, message: MemberMessage): void {
    if (message.kind === "voter") {
      this.#onOtherVoter(group);
      return;
    }
    if (message.kind === "join" && peerOf(message.replica) === from) {
      this.#announcements.noteReplica(from, message.replica);
    } else if (
      message.kind === "report" &&
      message.entry.kind === "server" &&
      isOf(message.entry, from)
    ) {
      this.#announcements.noteName(from, message.entry.server.name);
    }
    if (message.kind === "report" && isDismissal(message.entry, this.#peer)) {
      this.#deps.listener.dismissed();
      return;
    }
    if (!this.#meta.isLeading) {
      const isCalled = message.kind === "report" && isOf(message.entry, this.#peer);
      if (isCalled) {
        this.#deps.send(from, { kind: "join", group: group.name, replica: group.id });
      }
      return;
    }
    if (message.kind === "join") {
      // A member that asks to join does not know the leader, and may have lost its log.
      group.withNode((node) => node.onPeerActive(message.replica));
      this.#joining.set(from, message.replica);
      this.admitJoining(group);
    } else if (mayReport(from, message.entry)) {
      this.#meta.report(message.entry);
    }
  }

  askToJoin(): void {
    const group = this.#meta.group;
    if (group === null) {
      return;
    }
    const entry = { kind: "server", server: this.#self } as const;
    for (const peer of this.#deps.peers) {
      if (group.members.voters.includes(group.id) && group.log.lastIndex > 0) {
        this.#deps.send(peer, { kind: "voter", group: group.name });
      }
      this.#deps.send(peer, { kind: "report", group: group.name, entry });
      this.#deps.send(peer, { kind: "join", group: group.name, replica: group.id });
    }
  }

  /**
   * Another server has been a voter of this group. If this server leads the group alone and has no
   * record of any other server, its store is a copy from before the cluster grew. Admitting that
   * voter would replace the cluster's state with the copy's.
   */
  #onOtherVoter(group: ReplicaGroup): void {
    const hasAlwaysBeenAlone = this.#meta.state?.knowsOthers === false;
    if (this.#meta.isLeading && hasAlwaysBeenAlone && group.members.voters.length === 1) {
      group.halt(diverged);
    }
  }

  /** Only one membership change can be in progress, so this runs again after each. */
  admitJoining(group: ReplicaGroup): void {
    for (const [peer, replica] of this.#joining) {
      admit(group, replica, peer);
      if (isMember(group, replica)) {
        this.#joining.delete(peer);
      }
    }
    this.#updateVotes(group);
  }

  #updateVotes(group: ReplicaGroup): void {
    const { replicator, isVotingCluster } = this.#deps;
    if (this.#meta.state !== null) {
      demoteLeaving(group, this.#meta.state);
      promote(
        group,
        this.#meta.state,
        isVotingCluster,
        (peer) => replicator.silenceOf(peer).isSilent,
      );
    }
  }

  /** A server that still wants to join repeats its request. */
  forgetJoining(): void {
    this.#joining.clear();
  }

  /**
   * Whether every registered server is running and has exactly one vote, and none is joining or
   * leaving.
   */
  #isSteady({ members, log }: ReplicaGroup): boolean {
    const { state } = this.#meta;
    const { voters, leaving, learners } = members;
    const isChanging = leaving.length + learners.length + log.deadMembers.length > 0;
    if (isChanging || !this.#announcements.isEmpty || state?.servers.size !== voters.length) {
      return false;
    }
    if (this.#voting?.voters !== voters) {
      this.#voting = { voters, peers: new Set(voters.map(peerOf)) };
    }
    for (const peer of state.servers.keys()) {
      const isRunning = this.#deps.replicator.isActive(peer);
      if (
        !isRunning ||
        !this.#voting.peers.has(peer) ||
        state.left.has(peer) ||
        state.leaving.has(peer)
      ) {
        return false;
      }
    }
    return true;
  }

  /** The leader's periodic work. */
  maintain(group: ReplicaGroup): void {
    if (this.#isSteady(group)) {
      return;
    }
    dropLeft(group, (peer) => this.#meta.state?.left.has(peer) === true);
    this.#promptToRejoin(group);
    this.#updateMembers(group);
  }

  /**
   * A server that returned while it was being removed may not know that it is no longer a member.
   * This prompts it to rejoin.
   */
  #promptToRejoin(group: ReplicaGroup): void {
    for (const server of this.#meta.state?.servers.values() ?? []) {
      if (!group.peers.some((id) => peerOf(id) === server.peer) && server.peer !== this.#peer) {
        this.#deps.send(server.peer, {
          kind: "report",
          group: group.name,
          entry: { kind: "server", server },
        });
      }
    }
  }

  /** On the leader: promotes learners, completes changes of name, and retires former identities. */
  #updateMembers(group: ReplicaGroup): void {
    const { replicator, storage } = this.#deps;
    const { state } = this.#meta;
    if (state === null) {
      return;
    }
    this.#updateVotes(group);
    for (const server of renamedServers(state.servers.values(), this.#names())) {
      this.#meta.propose({ kind: "server", server });
    }
    for (const pair of formerIdentities(state, replicator)) {
      for (const entry of retire(pair, state, group, storage.random)) {
        this.#meta.propose(entry);
      }
    }
  }

  /**
   * Tells the group which voters are dead, and from which members it must hear before it may vote
   * while recovering.
   */
  reviewVoters(group: ReplicaGroup, isRepeatDue: boolean): void {
    const { replicator, others } = this.#deps;
    if (isRepeatDue && !this.#isSteady(group)) {
      for (const peer of this.#meta.state?.servers.keys() ?? []) {
        replicator.watch(peer);
      }
      group.setDeadMembers(this.#announcements.deadVoters(group, () => this.#names(), replicator));
    }
    if (group.isRecovering) {
      const { voters, leaving } = group.members;
      const living = [...voters, ...leaving].filter((id) => !group.log.deadMembers.includes(id));
      // The truncated log may lack membership changes, so it must at least list every server that
      // is known now.
      const isListed = (peer: PeerId): boolean => group.peers.some((id) => peerOf(id) === peer);
      const complete = others()?.every(isListed) === true ? living : null;
      group.electorate = this.#deps.rescue.isActive
        ? living.filter((id) => !replicator.silenceOf(peerOf(id)).isSilent)
        : complete;
    }
  }

  #names(): ServerNames {
    const { replicator, describeServer } = this.#deps;
    const registered = new Map(this.#meta.isCurrent ? [] : this.#meta.history()?.serverNames);
    for (const { peer, name } of this.#meta.state?.servers.values() ?? []) {
      registered.set(peer, name);
    }
    return this.#announcements.namesOf(registered, replicator, describeServer().name);
  }

  /** On the leader: proposes a server's record if it has changed. */
  register(reported: MetaServer): void {
    const known = this.#meta.state?.servers.get(reported.peer);
    const server = {
      ...reported,
      name: nameToRegister(reported.peer, reported.name, this.#names()),
    };
    if (known === undefined || !isSameServer(known, server)) {
      this.#meta.propose({ kind: "server", server });
    }
  }

  get #self(): MetaServer {
    return { peer: this.#peer, ...this.#deps.describeServer() };
  }

  /**
   * Reports this server's record to the meta leader if the meta state lacks it or has an outdated
   * one.
   */
  introduce(): void {
    const known = this.#meta.state?.servers.get(this.#peer);
    const server = this.#self;
    if (known === undefined || !isSameServer(known, server)) {
      this.#meta.report({ kind: "server", server });
    }
  }
}
