// How servers that have never seen each other become one cluster of streams, once and for all. One of them asks the others to
// begin with it; each either begins that group or declares it void, for ever. A group that most of its founders declared void
// can never have a leader, and only then another one may be founded. It has no clock, disk or network.

import { assert } from "../../base/assert.ts";
import type { PeerId, ReplicaId } from "../../replication/replica-id.ts";

/** So many ticks a promise is kept without a word, before it is asked whether the group came to be. */
const promiseTimeoutTicks = 20;
const askTicks = 5;

export interface Bootstrap {
  /** Of the group. */
  readonly id: string;
  /** Exactly these found it. */
  readonly peers: readonly PeerId[];
}

export interface FoundGroup extends Bootstrap {
  readonly replicas: readonly ReplicaId[];
}

/** What must not be forgotten. */
export interface SavedBootstrap {
  /** The group that has a leader, and this server a place in it; "" until then. */
  readonly group: string;
  /** It will begin this group, or declare it void. */
  readonly promised: Bootstrap | null;
  /** It has a replica of this one. */
  readonly begun: FoundGroup | null;
  /** Groups that it never begins. */
  readonly voided: readonly string[];
}

export const notBootstrapped: SavedBootstrap = {
  group: "",
  promised: null,
  begun: null,
  voided: [],
};

export type BootstrapMessage =
  | { readonly kind: "ask" }
  /** `group` is the one that it belongs to; "" is none. */
  | {
      readonly kind: "tell";
      readonly group: string;
      readonly isFree: boolean;
      /** It has a group of its own, with nobody else. */
      readonly isAlone: boolean;
    }
  | { readonly kind: "propose"; readonly bootstrap: Bootstrap }
  | { readonly kind: "promise"; readonly id: string; readonly replica: ReplicaId }
  | { readonly kind: "found"; readonly group: FoundGroup }
  | { readonly kind: "askVoid"; readonly bootstrap: Bootstrap }
  | { readonly kind: "voided"; readonly id: string };

export type BootstrapAction =
  /** Durable before anything behind it is done. */
  | { readonly kind: "save"; readonly saved: SavedBootstrap }
  | { readonly kind: "send"; readonly to: PeerId; readonly message: BootstrapMessage }
  | { readonly kind: "begin"; readonly group: FoundGroup }
  /** The others belong to a group: this server is to become a member of it. */
  | { readonly kind: "join"; readonly group: string; readonly through: PeerId }
  /** The group never came to be: its replica here is for nothing. */
  | { readonly kind: "abandon"; readonly group: FoundGroup }
  /** There are two groups: they are never merged, and somebody has to decide. */
  | { readonly kind: "conflict"; readonly groups: readonly string[] };

export interface BootstrapDeps {
  readonly self: PeerId;
  readonly saved: SavedBootstrap;
  /** The name of the replica that this server would have. */
  readonly replica: ReplicaId;
  /** Names for groups, none of which was ever used. */
  newId(): string;
  /** Nobody else belongs to its group, nor has anything that depends on it. */
  isAlone(): boolean;
}

type Announced = Omit<Extract<BootstrapMessage, { kind: "tell" }>, "kind">;

export class MetaBootstrap {
  readonly #self: PeerId;
  readonly #replica: ReplicaId;
  readonly #newId: () => string;
  readonly #isAlone: () => boolean;
  #saved: SavedBootstrap;
  #actions: BootstrapAction[] = [];
  #announced: Map<PeerId, Announced> = new Map();
  /** Of the group that it proposed. */
  #promises: Map<PeerId, ReplicaId> = new Map();
  #voids: Set<PeerId> = new Set();
  #ticks = 0;
  #quietTicks = 0;

  constructor({ self, saved, replica, newId, isAlone }: BootstrapDeps) {
    this.#self = self;
    this.#saved = saved;
    this.#replica = replica;
    this.#newId = newId;
    this.#isAlone = isAlone;
  }

  /** The group that it belongs to; "" is none yet. */
  get group(): string {
    return this.#saved.group;
  }

  /**
   * The group has a leader that knows this server: nothing is left to be founded. Also when this server did not want to found it, unless
   * it is the only one there, and gave the group up.
   */
  settled(group: string, hasOthers: boolean): void {
    if (this.group === "" && (hasOthers || !this.#saved.voided.includes(group))) {
      this.#save({ group, promised: null });
    }
  }

  /** `others`: everybody whom this server knows of; null while somebody of them cannot be reached. */
  tick(others: readonly PeerId[] | null): void {
    this.#ticks++;
    this.#quietTicks++;
    this.look(others);
    const { promised, begun } = this.#saved;
    const open = begun ?? promised;
    // Who knows nobody has nobody to wait for.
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

  /** Something may be known now that it waited for: all others are there and free, and it is its turn to ask them. */
  look(others: readonly PeerId[] | null): void {
    const { group, promised, begun } = this.#saved;
    const isFree = group === "" && promised === null && begun === null;
    const isFirst = (peer: PeerId): boolean =>
      this.#self < peer && this.#announced.get(peer)?.isFree === true;
    if (isFree && others !== null && others.length > 0 && others.every(isFirst)) {
      this.#propose([this.#self, ...others]);
    }
  }

  receive(from: PeerId, message: BootstrapMessage): void {
    const { promised, begun, voided } = this.#saved;
    switch (message.kind) {
      case "ask":
        this.#send(from, {
          kind: "tell",
          group: this.group,
          isFree: this.group === "" && promised === null && begun === null,
          isAlone: this.group !== "" && this.#isAlone(),
        });
        break;
      case "tell":
        this.#announced.set(from, message);
        this.#compare(from, message);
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

  /** Two groups are never merged, but one that nobody else knows of can be given up. */
  #compare(from: PeerId, { group, isAlone }: Extract<BootstrapMessage, { kind: "tell" }>): void {
    const own = this.group;
    const isOther = own !== "" && group !== "" && own !== group;
    if (isOther && this.#isAlone() && (!isAlone || group < own)) {
      const voided = [...this.#saved.voided, own];
      this.#save({ group: "", promised: null, begun: null, voided });
      this.#actions.push({ kind: "join", group, through: from });
    }
  }

  // --- nobody has promised anything

  #consider(others: readonly PeerId[]): void {
    const announced = others.map((peer) => this.#announced.get(peer));
    this.#announced = new Map();
    for (const peer of others) {
      this.#send(peer, { kind: "ask" });
    }
    // A group with one server goes into another one by itself; of several such the first by name stays.
    const known = announced.filter((one) => one !== undefined && one.group !== "");
    const firm = new Set(known.filter((one) => !one?.isAlone).map((one) => one?.group ?? ""));
    const [group = known.map((one) => one?.group ?? "").sort()[0]] = firm;
    if (firm.size > 1) {
      this.#actions.push({ kind: "conflict", groups: [...firm] });
    } else if (group !== undefined) {
      const through = others[announced.findIndex((one) => one?.group === group)];
      assert(through !== undefined, "no server reported the group to join");
      this.#actions.push({ kind: "join", group, through });
    } else if (announced.every((one) => one?.isFree) && others.every((peer) => this.#self < peer)) {
      this.#propose([this.#self, ...others]);
    }
  }

  #propose(peers: readonly PeerId[]): void {
    const bootstrap = { id: this.#newId(), peers };
    this.#announced = new Map();
    this.#save({ promised: bootstrap });
    this.#promises = new Map([[this.#self, this.#replica]]);
    this.#broadcast(bootstrap, { kind: "propose", bootstrap });
    this.#found(bootstrap);
  }

  // --- somebody wants to found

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
    this.#send(from, { kind: "promise", id: bootstrap.id, replica: this.#replica });
  }

  /** All have promised: it begins, and tells the others. */
  #found(bootstrap: Bootstrap): void {
    const replicas = bootstrap.peers.flatMap((peer) => this.#promises.get(peer) ?? []);
    if (replicas.length === bootstrap.peers.length) {
      this.#begin({ ...bootstrap, replicas });
    }
  }

  /** It came to be. Who declared it void is no founder any more, and joins it like others. */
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

  /** Until there is a leader nobody knows whether all heard of it. */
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

  // --- it may never have come to be

  /** One or the other, for ever: it begins the group, or never will. */
  #handleVoidRequest(from: PeerId, bootstrap: Bootstrap): void {
    const { begun } = this.#saved;
    if (begun?.id === bootstrap.id) {
      this.#send(from, { kind: "found", group: begun });
      return;
    }
    this.#void(bootstrap);
  }

  /** All founders hear of it, so that all know at the same time when the group is dead. */
  #void(bootstrap: Bootstrap): void {
    const { id } = bootstrap;
    const { voided } = this.#saved;
    if (!voided.includes(id)) {
      this.#save({ voided: [...voided, id] });
    }
    this.#broadcast(bootstrap, { kind: "voided", id });
    this.#noteVoid(this.#self, id);
  }

  /** With most of its founders against it the group is dead. */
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
      this.#actions.push({ kind: "abandon", group: begun });
    }
  }

  // --- inside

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
