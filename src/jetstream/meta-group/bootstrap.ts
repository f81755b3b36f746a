// Implements the protocol by which new servers form a meta group exactly once. One server proposes
// a group. Each initial member either starts its replica of that group or permanently declares the
// group void. A group that at least half of its initial members have voided can never elect a
// leader, and only then may another be proposed. This is a pure state machine: it has no clock,
// disk or network.

import type { PeerId, ReplicaId } from "../../replication/replica-id.ts";

/**
 * After this many ticks without progress, a server that promised asks the others to void the group
 * unless they have started it.
 */
const promiseTimeoutTicks = 20;
const askTicks = 5;
/**
 * After a dissolution, the servers have this many ticks to reach the other group before they may
 * bootstrap one of their own again.
 */
const rejoinTicks = 50;
/** A server remembers this many dissolved meta groups. */
export const maxDissolvedGroups = 16;

export interface Bootstrap {
  /** The name of the proposed group. */
  readonly id: string;
  /** The initial members. The first is the proposer. */
  readonly peers: readonly PeerId[];
}

export interface FoundGroup extends Bootstrap {
  readonly replicas: readonly ReplicaId[];
}

/** The bootstrap state that must survive a restart. */
export interface SavedBootstrap {
  /** The group that has elected a leader and has this server as a member; "" until then. */
  readonly group: string;
  /** The proposal that this server has promised to either start or declare void. */
  readonly promised: Bootstrap | null;
  /** The group whose replica this server has started. */
  readonly begun: FoundGroup | null;
  /** Groups that this server will never start. */
  readonly voided: readonly string[];
  /** The voided groups that this server has left because they were dissolved. */
  readonly dissolved?: readonly string[] | undefined;
}

export const notBootstrapped: SavedBootstrap = {
  group: "",
  promised: null,
  begun: null,
  voided: [],
};

export type BootstrapMessage =
  | { readonly kind: "ask" }
  /** The reply to `ask`. `group` is the sender's group, or "" if it has none. */
  | {
      readonly kind: "tell";
      readonly group: string;
      readonly isFree: boolean;
      /** The sender is the only member of its group. */
      readonly isAlone: boolean;
    }
  | { readonly kind: "propose"; readonly bootstrap: Bootstrap }
  | { readonly kind: "promise"; readonly id: string; readonly replica: ReplicaId }
  | { readonly kind: "found"; readonly group: FoundGroup }
  | { readonly kind: "askVoid"; readonly bootstrap: Bootstrap }
  | { readonly kind: "voided"; readonly id: string };

export type BootstrapAction =
  /** The state must be durable before any later action is carried out. */
  | { readonly kind: "save"; readonly saved: SavedBootstrap }
  | { readonly kind: "send"; readonly to: PeerId; readonly message: BootstrapMessage }
  | { readonly kind: "begin"; readonly group: FoundGroup }
  /** The other servers already have a group, which this server should join. */
  | { readonly kind: "join"; readonly group: string }
  /** The group was voided, so this server's replica of it should be removed. */
  | { readonly kind: "abandon" }
  /**
   * Two established groups exist. Unless one of them has no streams, an operator has to resolve the
   * conflict.
   */
  | { readonly kind: "conflict"; readonly groups: readonly string[] };

export interface BootstrapDeps {
  readonly self: PeerId;
  readonly saved: SavedBootstrap;
  /** The replica ID that this server would have in a new group. */
  readonly replica: ReplicaId;
  /** Returns a group name that has never been used. */
  newId(): string;
  /**
   * Whether this server is the only member of its group and no other server depends on the group.
   */
  isAlone(): boolean;
}

type Announced = Omit<Extract<BootstrapMessage, { kind: "tell" }>, "kind">;

export class MetaBootstrap {
  readonly #self: PeerId;
  readonly #deps: BootstrapDeps;
  #saved: SavedBootstrap;
  #actions: BootstrapAction[] = [];
  #announced: Map<PeerId, Announced> = new Map();
  /** The promises received for the group that this server proposed. */
  #promises: Map<PeerId, ReplicaId> = new Map();
  #voids: Set<PeerId> = new Set();
  #ticks = 0;
  #quietTicks = 0;
  /** This server takes no part in a new group before this tick. */
  #freeTick = 0;

  constructor(deps: BootstrapDeps) {
    this.#deps = deps;
    this.#self = deps.self;
    this.#saved = deps.saved;
  }

  /** The group that this server belongs to, or "" if it has none yet. */
  get group(): string {
    return this.#saved.group;
  }

  /**
   * Ends the bootstrap, because the group has a leader and this server is a member. This applies
   * even if this server voided the group, unless it is the only member.
   */
  settled(group: string, hasOthers: boolean): void {
    const isOver = (hasOthers ? this.dissolved : this.#saved.voided).includes(group);
    if (this.group === "" && !isOver) {
      this.#save({ group, promised: null });
    }
  }

  get dissolved(): readonly string[] {
    return this.#saved.dissolved ?? [];
  }

  /** Leaves a dissolved group permanently. The server then looks for a group as a new one does. */
  leaveDissolved(group: string): void {
    this.#announced = new Map();
    this.#freeTick = this.#ticks + rejoinTicks;
    this.#save({
      ...notBootstrapped,
      voided: [...this.#saved.voided, group],
      dissolved: [...this.dissolved, group].slice(-maxDissolvedGroups),
    });
    this.#actions.push({ kind: "abandon" });
  }

  /** `others` lists all other known servers, and is null while any of them is unreachable. */
  tick(others: readonly PeerId[] | null): void {
    this.#ticks++;
    this.#quietTicks++;
    this.proposeIfFirst(others);
    const { promised, begun } = this.#saved;
    const open = begun ?? promised;
    // A server that knows no other servers need not wait.
    const isDue = this.#ticks % askTicks === 0 || (others?.length === 0 && open === null);
    if (this.group !== "" || !isDue) {
      return;
    }
    if (open !== null) {
      this.#pursue(open);
    } else if (others !== null) {
      this.#consider(others);
    }
  }

  /**
   * Proposes a group if all other servers are reachable and have made no promise, and this server
   * has the lowest peer ID.
   */
  proposeIfFirst(others: readonly PeerId[] | null): void {
    const isFirst = (peer: PeerId): boolean =>
      this.#self < peer && this.#announced.get(peer)?.isFree === true;
    if (this.#isFree && others !== null && others.length > 0 && others.every(isFirst)) {
      this.#propose([this.#self, ...others]);
    }
  }

  receive(from: PeerId, message: BootstrapMessage): void {
    const { promised, voided } = this.#saved;
    switch (message.kind) {
      case "ask":
        this.#send(from, {
          kind: "tell",
          group: this.group,
          isFree: this.#isFree,
          isAlone: this.group !== "" && this.#deps.isAlone(),
        });
        break;
      case "tell":
        this.#announced.set(from, message);
        this.#compare(message);
        break;
      case "propose":
        this.#promise(from, message.bootstrap);
        break;
      case "promise":
        if (promised?.id === message.id && !voided.includes(message.id)) {
          this.#promises.set(from, message.replica);
          this.#found(promised);
        }
        break;
      case "found":
        this.#takeGroup(message.group);
        break;
      case "askVoid":
        this.#handleVoidRequest(from, message.bootstrap);
        break;
      case "voided":
        this.#noteVoid(from, message.id);
        break;
      default:
    }
  }

  takeActions(): readonly BootstrapAction[] {
    const actions = this.#actions;
    this.#actions = [];
    return actions;
  }

  /**
   * Two groups are never merged, but a server that is alone in its group can abandon it and join
   * the other.
   */
  #compare({ group, isAlone }: Announced): void {
    const own = this.group;
    const isOther = own !== "" && group !== "" && own !== group;
    if (isOther && this.#deps.isAlone() && (!isAlone || group < own)) {
      const voided = [...this.#saved.voided, own];
      this.#save({ group: "", promised: null, begun: null, voided });
      this.#actions.push({ kind: "join", group });
    }
  }

  // --- before any promise

  #consider(others: readonly PeerId[]): void {
    const announced = others.map((peer) => this.#announced.get(peer));
    this.#announced = new Map();
    for (const peer of others) {
      this.#send(peer, { kind: "ask" });
    }
    // A single-member group joins a larger one on its own. If all groups have a single member, the
    // lowest name wins.
    const known = announced.filter((one) => one !== undefined && one.group !== "");
    const firm = new Set(known.filter((one) => !one?.isAlone).map((one) => one?.group ?? ""));
    const [group = known.map((one) => one?.group ?? "").sort()[0]] = firm;
    if (firm.size > 1) {
      this.#actions.push({ kind: "conflict", groups: [...firm] });
    } else if (group !== undefined) {
      this.#actions.push({ kind: "join", group });
    } else if (
      this.#isFree &&
      announced.every((one) => one?.isFree) &&
      others.every((peer) => this.#self < peer)
    ) {
      this.#propose([this.#self, ...others]);
    }
  }

  #propose(peers: readonly PeerId[]): void {
    const bootstrap = { id: this.#deps.newId(), peers };
    this.#announced = new Map();
    this.#save({ promised: bootstrap });
    this.#promises = new Map([[this.#self, this.#deps.replica]]);
    this.#broadcast(bootstrap, { kind: "propose", bootstrap });
    this.#found(bootstrap);
  }

  // --- proposals

  #promise(from: PeerId, bootstrap: Bootstrap): void {
    const { promised, begun, voided } = this.#saved;
    const isKnown = promised?.id === bootstrap.id;
    if (
      this.group !== "" ||
      begun !== null ||
      voided.includes(bootstrap.id) ||
      (promised !== null && !isKnown)
    ) {
      return;
    }
    if (!isKnown) {
      this.#save({ promised: bootstrap });
    }
    this.#quietTicks = 0;
    this.#send(from, { kind: "promise", id: bootstrap.id, replica: this.#deps.replica });
  }

  /** Starts the group and notifies the other servers once all initial members have promised. */
  #found(bootstrap: Bootstrap): void {
    const replicas = bootstrap.peers.flatMap((peer) => this.#promises.get(peer) ?? []);
    if (replicas.length === bootstrap.peers.length) {
      this.#begin({ ...bootstrap, replicas });
    }
  }

  /**
   * The proposer has started the group. A server that voided it is no longer an initial member, and
   * joins it as a new server would.
   */
  #takeGroup(group: FoundGroup): void {
    const { promised, begun, voided } = this.#saved;
    if (promised?.id !== group.id || begun !== null) {
      return;
    }
    if (voided.includes(group.id)) {
      this.#save({ promised: null });
    } else {
      this.#begin(group);
    }
  }

  #begin(group: FoundGroup): void {
    this.#save({ promised: null, begun: group });
    this.#actions.push({ kind: "begin", group });
    this.#broadcast(group, { kind: "found", group });
  }

  /**
   * Repeats the messages of an unfinished bootstrap. Until a leader is elected, any server may have
   * missed them.
   */
  #pursue(bootstrap: Bootstrap): void {
    const { begun, voided } = this.#saved;
    if (begun !== null) {
      this.#broadcast(begun, { kind: "found", group: begun });
    } else if (bootstrap.peers[0] === this.#self && !voided.includes(bootstrap.id)) {
      this.#broadcast(bootstrap, { kind: "propose", bootstrap });
    }
    if (this.#quietTicks >= promiseTimeoutTicks) {
      this.#broadcast(bootstrap, { kind: "askVoid", bootstrap });
      if (begun === null) {
        this.#void(bootstrap);
      }
    }
  }

  // --- voiding a proposal

  /** A server either starts a group or voids it, and never changes that decision. */
  #handleVoidRequest(from: PeerId, bootstrap: Bootstrap): void {
    const { begun } = this.#saved;
    if (begun?.id === bootstrap.id) {
      this.#send(from, { kind: "found", group: begun });
      return;
    }
    this.#void(bootstrap);
  }

  /**
   * Notifies all initial members, so that they all learn at the same time that the group is dead.
   */
  #void(bootstrap: Bootstrap): void {
    const { id } = bootstrap;
    const { voided } = this.#saved;
    if (!voided.includes(id)) {
      this.#save({ voided: [...voided, id] });
    }
    this.#broadcast(bootstrap, { kind: "voided", id });
    this.#noteVoid(this.#self, id);
  }

  /** The group is dead once at least half of its initial members have voided it. */
  #noteVoid(from: PeerId, id: string): void {
    const { promised, begun } = this.#saved;
    const open = begun ?? promised;
    if (open?.id !== id) {
      return;
    }
    this.#voids.add(from);
    if (open.peers.filter((peer) => this.#voids.has(peer)).length * 2 < open.peers.length) {
      return;
    }
    this.#voids = new Set();
    this.#quietTicks = 0;
    const voided = [...this.#saved.voided.filter((one) => one !== id), id];
    this.#save({ promised: null, begun: null, voided });
    if (begun !== null) {
      this.#actions.push({ kind: "abandon" });
    }
  }

  // --- helpers

  get #isFree(): boolean {
    const { group, promised, begun } = this.#saved;
    return group === "" && promised === null && begun === null && this.#ticks >= this.#freeTick;
  }

  #save(change: Partial<SavedBootstrap>): void {
    this.#saved = { ...this.#saved, ...change };
    this.#actions.push({ kind: "save", saved: this.#saved });
  }

  #broadcast({ peers }: Bootstrap, message: BootstrapMessage): void {
    for (const peer of peers) {
      if (peer !== this.#self) {
        this.#send(peer, message);
      }
    }
  }

  #send(to: PeerId, message: BootstrapMessage): void {
    this.#actions.push({ kind: "send", to, message });
  }
}
