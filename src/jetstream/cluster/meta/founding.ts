// How servers that have never seen each other become one cluster of streams, once and for all. One of them asks the others to
// begin with it; each either begins that group or declares it void, for ever. A group that most of its founders declared void
// can never have a leader, and only then another one may be founded. It has no clock, disk or network.

import { assert } from "../../../base/assert.ts";
import type { PeerId, ReplicaId } from "../../../replication/replica-id.ts";

/** So many ticks a promise is kept without a word, before it is asked whether the group came to be. */
const patienceTicks = 20;
const askTicks = 5;

export interface Founding {
  /** Of the group. */
  readonly id: string;
  /** Exactly these found it. */
  readonly peers: readonly PeerId[];
}

export interface FoundGroup extends Founding {
  readonly replicas: readonly ReplicaId[];
}

/** What must not be forgotten. */
export interface SavedFounding {
  /** The group that has a leader, and this server a place in it; "" until then. */
  readonly group: string;
  /** It will begin this group, or declare it void. */
  readonly promised: Founding | null;
  /** It has a replica of this one. */
  readonly begun: FoundGroup | null;
  /** Groups that it never begins. */
  readonly voided: readonly string[];
}

export const nothingFounded: SavedFounding = {
  group: "",
  promised: null,
  begun: null,
  voided: [],
};

export type FoundingMessage =
  | { readonly kind: "ask" }
  /** `group` is the one that it belongs to; "" is none. */
  | {
      readonly kind: "tell";
      readonly group: string;
      readonly isFree: boolean;
      /** It has a group of its own, with nobody else. */
      readonly isAlone: boolean;
    }
  | { readonly kind: "propose"; readonly founding: Founding }
  | { readonly kind: "promise"; readonly id: string; readonly replica: ReplicaId }
  | { readonly kind: "found"; readonly group: FoundGroup }
  | { readonly kind: "askVoid"; readonly founding: Founding }
  | { readonly kind: "voided"; readonly id: string };

export type FoundingDuty =
  /** Durable before anything behind it is done. */
  | { readonly kind: "save"; readonly saved: SavedFounding }
  | { readonly kind: "send"; readonly to: PeerId; readonly message: FoundingMessage }
  | { readonly kind: "begin"; readonly group: FoundGroup }
  /** The others belong to a group: this server is to become a member of it. */
  | { readonly kind: "join"; readonly group: string; readonly through: PeerId }
  /** The group never came to be: its replica here is for nothing. */
  | { readonly kind: "abandon"; readonly group: FoundGroup }
  /** There are two groups: they are never merged, and somebody has to decide. */
  | { readonly kind: "conflict"; readonly groups: readonly string[] };

export interface FoundingParts {
  readonly self: PeerId;
  readonly saved: SavedFounding;
  /** The name of the replica that this server would have. */
  readonly replica: ReplicaId;
  /** Names for groups, none of which was ever used. */
  newId(): string;
  /** Nobody else belongs to its group, nor has anything that depends on it. */
  isAlone(): boolean;
}

type Told = Omit<Extract<FoundingMessage, { kind: "tell" }>, "kind">;

export class MetaFounding {
  readonly #self: PeerId;
  readonly #replica: ReplicaId;
  readonly #newId: () => string;
  readonly #isAlone: () => boolean;
  #saved: SavedFounding;
  #duties: FoundingDuty[] = [];
  #told: Map<PeerId, Told> = new Map();
  /** Of the group that it proposed. */
  #promises: Map<PeerId, ReplicaId> = new Map();
  #voids: Set<PeerId> = new Set();
  #ticks = 0;
  #quietTicks = 0;

  constructor({ self, saved, replica, newId, isAlone }: FoundingParts) {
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
      this.#self < peer && this.#told.get(peer)?.isFree === true;
    if (isFree && others !== null && others.length > 0 && others.every(isFirst)) {
      this.#propose([this.#self, ...others]);
    }
  }

  receive(from: PeerId, message: FoundingMessage): void {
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
        this.#told.set(from, message);
        this.#compare(from, message);
        break;
      case "propose":
        this.#promise(from, message.founding);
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
        this.#judgeVoid(from, message.founding);
        break;
      case "voided":
        this.#noteVoid(from, message.id);
        break;
      default:
    }
  }

  takeDuties(): readonly FoundingDuty[] {
    const duties = this.#duties;
    this.#duties = [];
    return duties;
  }

  /** Two groups are never merged, but one that nobody else knows of can be given up. */
  #compare(from: PeerId, { group, isAlone }: Extract<FoundingMessage, { kind: "tell" }>): void {
    const own = this.group;
    const isOther = own !== "" && group !== "" && own !== group;
    if (isOther && this.#isAlone() && (!isAlone || group < own)) {
      const voided = [...this.#saved.voided, own];
      this.#save({ group: "", promised: null, begun: null, voided });
      this.#duties.push({ kind: "join", group, through: from });
    }
  }

  // --- nobody has promised anything

  #consider(others: readonly PeerId[]): void {
    const told = others.map((peer) => this.#told.get(peer));
    this.#told = new Map();
    for (const peer of others) {
      this.#send(peer, { kind: "ask" });
    }
    // A group with one server goes into another one by itself; of several such the first by name stays.
    const known = told.filter((one) => one !== undefined && one.group !== "");
    const firm = new Set(known.filter((one) => !one?.isAlone).map((one) => one?.group ?? ""));
    const [group = known.map((one) => one?.group ?? "").sort()[0]] = firm;
    if (firm.size > 1) {
      this.#duties.push({ kind: "conflict", groups: [...firm] });
    } else if (group !== undefined) {
      const through = others[told.findIndex((one) => one?.group === group)];
      assert(through !== undefined, "no server reported the group to join");
      this.#duties.push({ kind: "join", group, through });
    } else if (told.every((one) => one?.isFree) && others.every((peer) => this.#self < peer)) {
      this.#propose([this.#self, ...others]);
    }
  }

  #propose(peers: readonly PeerId[]): void {
    const founding = { id: this.#newId(), peers };
    this.#told = new Map();
    this.#save({ promised: founding });
    this.#promises = new Map([[this.#self, this.#replica]]);
    this.#tellAll(founding, { kind: "propose", founding });
    this.#found(founding);
  }

  // --- somebody wants to found

  #promise(from: PeerId, founding: Founding): void {
    const { promised, begun, voided } = this.#saved;
    const isKnown = promised?.id === founding.id;
    if (
      this.group !== "" ||
      begun !== null ||
      voided.includes(founding.id) ||
      (promised !== null && !isKnown)
    ) {
      return;
    }
    if (!isKnown) {
      this.#save({ promised: founding });
    }
    this.#quietTicks = 0;
    this.#send(from, { kind: "promise", id: founding.id, replica: this.#replica });
  }

  /** All have promised: it begins, and tells the others. */
  #found(founding: Founding): void {
    const replicas = founding.peers.flatMap((peer) => this.#promises.get(peer) ?? []);
    if (replicas.length === founding.peers.length) {
      this.#begin({ ...founding, replicas });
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
    this.#duties.push({ kind: "begin", group });
    this.#tellAll(group, { kind: "found", group });
  }

  /** Until there is a leader nobody knows whether all heard of it. */
  #pursue(founding: Founding): void {
    const { begun, voided } = this.#saved;
    if (begun !== null) {
      this.#tellAll(begun, { kind: "found", group: begun });
    } else if (founding.peers[0] === this.#self && !voided.includes(founding.id)) {
      this.#tellAll(founding, { kind: "propose", founding });
    }
    if (this.#quietTicks >= patienceTicks) {
      this.#tellAll(founding, { kind: "askVoid", founding });
      if (begun === null) {
        this.#void(founding);
      }
    }
  }

  // --- it may never have come to be

  /** One or the other, for ever: it begins the group, or never will. */
  #judgeVoid(from: PeerId, founding: Founding): void {
    const { begun } = this.#saved;
    if (begun?.id === founding.id) {
      this.#send(from, { kind: "found", group: begun });
      return;
    }
    this.#void(founding);
  }

  /** All founders hear of it, so that all know at the same time when the group is dead. */
  #void(founding: Founding): void {
    const { id } = founding;
    const { voided } = this.#saved;
    if (!voided.includes(id)) {
      this.#save({ voided: [...voided, id] });
    }
    this.#tellAll(founding, { kind: "voided", id });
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
      this.#duties.push({ kind: "abandon", group: begun });
    }
  }

  // --- inside

  #save(change: Partial<SavedFounding>): void {
    this.#saved = { ...this.#saved, ...change };
    this.#duties.push({ kind: "save", saved: this.#saved });
  }

  #tellAll({ peers }: Founding, message: FoundingMessage): void {
    for (const peer of peers) {
      if (peer !== this.#self) {
        this.#send(peer, message);
      }
    }
  }

  #send(to: PeerId, message: FoundingMessage): void {
    this.#duties.push({ kind: "send", to, message });
  }
}
