// Ends a meta group without streams when it meets another group, so that its servers can join that
// one. The end is a committed entry, and therefore cannot race with the creation of a stream.
// Members that have missed the entry learn of it from those that have left.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf } from "../../replication/replica-id.ts";
import type { Replicator } from "../../replication/replicator.ts";
import { maxDissolvedGroups } from "./bootstrap.ts";
import type { MetaEntry } from "./meta-entry.ts";
import type { DissolutionMessage } from "./meta-message.ts";
import type { MetaState } from "./meta-state.ts";

/** A member repeats its report of a hub several times within this many announcements. */
const maxHubReportAge = 3;

/** What a server of another meta group has advertised. */
export interface RivalGroup {
  readonly streamGroup: string;
  /** A hub never claims this, because only its leaf nodes can give way. */
  readonly isGroupEmpty: boolean;
  readonly dissolvedGroups: readonly string[];
}

interface LocalMeta {
  readonly group: ReplicaGroup | null;
  readonly state: MetaState | null;
  readonly isCurrent: boolean;
  readonly isObserver: boolean;
  readonly isLeading: boolean;
  report(entry: MetaEntry): void;
}

export interface DissolutionDeps {
  readonly replicator: Replicator;
  readonly send: (to: PeerId, message: DissolutionMessage) => void;
  /** The groups that this server left in earlier runs. */
  readonly dissolved: readonly string[];
}

export class Dissolution {
  readonly #meta: LocalMeta;
  readonly #deps: DissolutionDeps;
  #groups: readonly string[];
  /** The linked servers that last announced another group. */
  readonly #rivals: Set<PeerId> = new Set();
  /** On the leader: the members that have recently reported a link to a hub of another group. */
  readonly #hubs: Map<PeerId, { readonly group: string; age: number }> = new Map();
  /** The members that were running at some time while this server had a link to such a hub. */
  readonly #seenWithHub: Set<PeerId> = new Set();
  /** The leadership in which this server proposed the dissolution. */
  #proposal: { readonly group: ReplicaGroup; readonly term: number } | null = null;

  constructor(meta: LocalMeta, deps: DissolutionDeps) {
    this.#meta = meta;
    this.#deps = deps;
    this.#groups = deps.dissolved;
  }

  /** The groups that are known to be dissolved. */
  get groups(): readonly string[] {
    return this.#groups;
  }

  /**
   * Whether this server must leave its group. One that has streams stays, because the others may
   * have been restored from copies that predate them.
   */
  get isDue(): boolean {
    const { group, state } = this.#meta;
    if (group === null || state === null) {
      return false;
    }
    return (
      state.isDissolved ||
      (this.#groups.includes(group.name) &&
        state.streams.size === 0 &&
        this.#deps.replicator.names.every((name) => name === group.name))
    );
  }

  remember(group: string): void {
    if (!this.#groups.includes(group)) {
      this.#groups = [...this.#groups, group].slice(-maxDissolvedGroups);
    }
  }

  /**
   * Asks the leader for the dissolution if this group should give way. Of two empty groups, the one
   * with the lower name stays. The request may be lost, so callers repeat it.
   */
  meet(rival: RivalGroup): void {
    const { group } = this.#meta;
    const isLower = group !== null && rival.streamGroup < group.name;
    if (this.#mayGiveWayTo(rival) && (!rival.isGroupEmpty || isLower)) {
      this.#meta.report({ kind: "dissolved" });
    }
  }

  /**
   * Like `meet`, for this server's hub. A leaf node server reaches the hub's group only over its
   * own link, so the group gives way only when all its members have reported one. Members that have
   * been down since the hub appeared abstain: the first stream would otherwise keep the groups
   * separate permanently. One that stops later does not, because it may have no remotes.
   */
  meetHub(hub: RivalGroup): void {
    const { group, isLeading } = this.#meta;
    if (group === null || !this.#mayGiveWayTo(hub)) {
      return;
    }
    for (const peer of group.peers.map(peerOf)) {
      if (this.#deps.replicator.isActive(peer)) {
        this.#seenWithHub.add(peer);
      }
    }
    const message = { kind: "hub", group: hub.streamGroup } as const;
    if (isLeading) {
      this.receive(this.#deps.replicator.peer, message);
    } else if (group.leader !== "") {
      this.#deps.send(peerOf(group.leader), message);
    }
  }

  #mayGiveWayTo({ streamGroup: other, dissolvedGroups }: RivalGroup): boolean {
    const { group, state, isObserver } = this.#meta;
    if (group === null || other === group.name || this.#groups.includes(other)) {
      return false;
    }
    if (dissolvedGroups.includes(group.name)) {
      this.remember(group.name);
      return false;
    }
    return state?.isEmpty === true && !isObserver;
  }

  receive(from: PeerId, message: DissolutionMessage): void {
    if (message.kind === "dissolved") {
      this.remember(message.group);
    } else if (message.kind === "rival") {
      this.meet({ streamGroup: message.group, isGroupEmpty: message.isEmpty, dissolvedGroups: [] });
    } else {
      this.#noteHub(from, message.group);
    }
  }

  #noteHub(from: PeerId, hub: string): void {
    const { group, isLeading } = this.#meta;
    if (group === null || !isLeading) {
      return;
    }
    const { replicator } = this.#deps;
    const members = [replicator.peer, ...group.peers.map(peerOf)];
    if (members.includes(from)) {
      this.#hubs.set(from, { group: hub, age: 0 });
    }
    const required = members.filter(
      (peer) => this.#seenWithHub.has(peer) || !replicator.silenceOf(peer).isSilent,
    );
    if (required.every((peer) => this.#hubs.get(peer)?.group === hub)) {
      this.meet({ streamGroup: hub, isGroupEmpty: false, dissolvedGroups: [] });
    }
  }

  /**
   * Records a linked server's group. Returns false, and notifies that server, if it is dissolved.
   */
  noteGroupOf(peer: PeerId, group: string): boolean {
    const isDissolved = this.#groups.includes(group);
    this.#rivals.delete(peer);
    if (isDissolved) {
      this.#deps.send(peer, { kind: "dissolved", group });
    } else if (group !== "" && group !== (this.#meta.group?.name ?? group)) {
      this.#rivals.add(peer);
    }
    return !isDissolved;
  }

  /**
   * Called periodically. Only a group with a leader announces itself, so that one misplaced volume
   * cannot dissolve a new cluster.
   */
  announce(): void {
    for (const [peer, report] of this.#hubs) {
      if (++report.age > maxHubReportAge) {
        this.#hubs.delete(peer);
      }
    }
    const { group, state, isCurrent } = this.#meta;
    if (group === null || state === null || !isCurrent || group.leader === "") {
      return;
    }
    for (const peer of this.#rivals) {
      this.#deps.send(peer, { kind: "rival", group: group.name, isEmpty: state.isEmpty });
      if (state.servers.has(peer)) {
        this.#rivals.delete(peer);
      }
    }
  }

  /**
   * On the leader: whether the entry may be proposed now, which the caller must then do. The
   * dissolution follows only applied entries, and no entry follows it.
   */
  admits(group: ReplicaGroup, entry: MetaEntry): boolean {
    const { state } = this.#meta;
    const { term } = group;
    if (state?.isDissolved || (this.#proposal?.group === group && this.#proposal.term === term)) {
      return false;
    }
    if (entry.kind !== "dissolved") {
      return true;
    }
    const isPossible =
      state?.isEmpty === true && group.refusal === null && group.applied === group.log.lastIndex;
    this.#proposal = isPossible ? { group, term } : null;
    return isPossible;
  }
}
