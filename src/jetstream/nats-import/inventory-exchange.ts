// Exchanges inventories between the servers of a cluster, in the system account. Every clustered
// server responds, with an empty inventory if it imported nothing, and keeps responding after its
// own import, because another server may have to start over.

import { concatBytes, utf8Text } from "../../base/bytes.ts";
import { failureOf } from "../../base/server-error.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { ApiContext } from "../api/api-context.ts";
import {
  appendedList,
  bytes,
  type Codec,
  configuredName,
  decode,
  encode,
  number,
  record,
  text,
} from "../codec.ts";
import { isRenamed, type ServerInventory } from "./cluster-plan.ts";
import {
  byRecency,
  describePeer,
  type Inventory,
  inventoryCodec,
  namesByPeer,
} from "./inventory.ts";

/**
 * A request names an offset in the inventory. It goes to all servers, or to one if that server's ID
 * is appended.
 */
const requestSubject = "$MIDGE.IMPORT.GET";
/** Followed by the requester's ID. */
const replyPrefix = "$MIDGE.IMPORT.PART.";
const partBytes = 256 * 1024;
const retryMillis = 250;
const retriesPerLogLine = 40;
/** The servers that are running have responded by then. */
const firstLoggedRetry = 8;

interface Part {
  readonly peer: string;
  readonly serverName: string;
  readonly offset: number;
  readonly total: number;
  readonly content: Uint8Array;
  /** The servers that the sender imports without. */
  readonly lostPeers: readonly string[];
}

const partCodec: Codec<Part> = record<Part>({
  peer: text(/^[0-9A-Za-z]+$/),
  serverName: configuredName,
  offset: number,
  total: number,
  content: bytes,
  lostPeers: appendedList(text()),
});

export interface ExchangeDeps
  extends Pick<ApiContext, "systemClient" | "timers" | "log" | "serverName"> {
  /** The ID that nats-server derives from the server's name. */
  readonly peer: string;
  readonly hashOf: (serverName: string) => string;
  /** Possible names of the other servers. */
  readonly nameHints: readonly string[];
}

/** What the operator has decided on this server. The methods throw ServerError. */
export interface OperatorDecisions {
  /** Whether the operator has accepted a plan that may lose messages. */
  isAccepted(): boolean;
  /** The peer IDs of the servers that are declared lost. */
  declaredLost(): readonly string[];
  withdrawLost(peer: string): void;
}

export interface Collection {
  readonly own: Inventory;
  /** The servers that the import does not wait for. The collector adds to the set. */
  readonly lostPeers: Set<string>;
  readonly decisions: OperatorDecisions;
  readonly onComplete: (inventories: readonly ServerInventory[]) => void;
}

/** `inventory` returns this server's encoded inventory. */
export function offerInventory(
  { systemClient, peer, serverName }: ExchangeDeps,
  inventory: () => Uint8Array,
  lostPeers: ReadonlySet<string>,
): Disposable {
  const deliver = ({ reply, body }: PassingMessage): void => {
    const offset = Number(utf8Text(body));
    if (reply.startsWith(replyPrefix) && Number.isSafeInteger(offset) && offset >= 0) {
      const all = inventory();
      const content = all.subarray(offset, offset + partBytes);
      systemClient.publish(
        reply,
        encode(partCodec, {
          peer,
          serverName,
          offset,
          total: all.length,
          content,
          lostPeers: [...lostPeers],
        }),
      );
    }
  };
  const subscriptions = new DisposableStack();
  subscriptions.use(systemClient.subscribe(requestSubject, { deliver }));
  subscriptions.use(systemClient.subscribe(`${requestSubject}.${peer}`, { deliver }));
  return subscriptions;
}

interface Membership {
  /**
   * The IDs of the meta group's servers. Empty if no inventory lists them; the only member is then
   * the server itself.
   */
  readonly peers: readonly string[];
  readonly members: readonly ServerInventory[];
}

/**
 * Selects the inventories to plan with, as seen by the server `own`. The most recent ones list the
 * members, because a server that was down does not know which were added or removed since.
 */
export function membershipOf(own: string, all: readonly ServerInventory[]): Membership {
  // The overlap of the lists recognizes a renamed server, and excludes another cluster that shares
  // the system account.
  const overlapping = (ids: readonly string[]): readonly ServerInventory[] =>
    all.filter((one) => [one.peer, ...one.peers].some((id) => id === own || ids.includes(id)));
  const known = overlapping([]).flatMap((one) => one.peers);
  // A removed server may have no list, and be on none.
  const related = known.length === 0 ? all : overlapping(known);
  const sorted = related.filter((one) => one.peers.length > 0).sort(byRecency);
  const latest = sorted.filter((one) => byRecency(one, sorted[0] ?? one) === 0);
  const peers = [...new Set(latest.flatMap((one) => one.peers))];
  const isMember = (one: ServerInventory): boolean =>
    peers.length === 0 ? one.peer === own : peers.includes(one.peer) || isRenamed(one);
  return { peers, members: related.filter(isMember) };
}

/**
 * Collects the inventories of all servers that nats-server's meta group had. It waits for each
 * without a time limit, unless the operator declares it lost. The servers adopt that decision from
 * each other, so that all plan with the same inventories.
 */
export class InventoryCollector implements Disposable {
  readonly #deps: ExchangeDeps;
  readonly #collection: Collection;
  readonly #resources: DisposableStack = new DisposableStack();
  readonly #complete: Map<string, ServerInventory> = new Map();
  readonly #partial: Map<string, { readonly parts: Uint8Array[]; length: number }> = new Map();
  #retries = 0;

  constructor(deps: ExchangeDeps, collection: Collection) {
    const { systemClient, timers, peer, serverName } = deps;
    this.#deps = deps;
    this.#collection = collection;
    this.#complete.set(peer, { ...collection.own, peer, serverName });
    this.#resources.use(
      systemClient.subscribe(replyPrefix + peer, { deliver: ({ body }) => this.#receive(body) }),
    );
    this.#resources.use(timers.every(retryMillis, () => this.#retry()));
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #retry(): void {
    const { lostPeers, decisions, onComplete } = this.#collection;
    // If the declarations cannot be read now, the next retry reads them again.
    failureOf(() => this.#adoptDeclarations());
    if (lostPeers.has(this.#deps.peer)) {
      this[Symbol.dispose]();
      this.#deps.log.error(
        "JetStream import: this server was declared lost, and the cluster was imported without it: to join the cluster, restart it with an empty store_dir",
      );
      return;
    }
    const { peers, members } = this.#membership();
    const needed = peers.filter((peer) => !lostPeers.has(peer)).length;
    if (peers.length === 0 ? decisions.isAccepted() : members.length >= needed) {
      this[Symbol.dispose]();
      for (const lost of this.#describe([...lostPeers])) {
        this.#deps.log.warn(`JetStream import continues without ${lost}`);
      }
      onComplete(members);
      return;
    }
    if (this.#retries++ % retriesPerLogLine === firstLoggedRetry) {
      const missing = peers.filter((peer) => !this.#complete.has(peer) && !lostPeers.has(peer));
      const found = members.map(({ serverName }) => serverName).join(", ");
      this.#deps.log.notice(
        peers.length === 0
          ? 'JetStream import is waiting for a server that has the meta group of the nats-server cluster. If none has it, run "import --accept" to add the streams of this server to the cluster as they are'
          : `JetStream import is waiting for all ${peers.length} servers of the nats-server cluster to start as Midge: found ${found}; missing ${this.#describe(missing).join(", ")}. If a server no longer exists, run "import --without" with its name or peer ID (see "import --help")`,
      );
    }
    this.#request(requestSubject, 0);
    for (const [peer, { length }] of this.#partial) {
      this.#request(`${requestSubject}.${peer}`, length);
    }
  }

  #membership(): Membership {
    const { lostPeers } = this.#collection;
    const all = [...this.#complete.values()].filter(({ peer }) => !lostPeers.has(peer));
    return membershipOf(this.#deps.peer, all);
  }

  #adoptDeclarations(): void {
    const { own, lostPeers, decisions } = this.#collection;
    for (const peer of decisions.declaredLost().filter((one) => !lostPeers.has(one))) {
      if (this.#complete.has(peer) || this.#partial.has(peer)) {
        decisions.withdrawLost(peer);
        this.#deps.log.warn(
          `JetStream import: ${this.#describe([peer])} has responded, so it is not treated as lost`,
        );
      } else if (own.peers.includes(peer)) {
        lostPeers.add(peer);
      }
    }
  }

  #describe(peers: readonly string[]): readonly string[] {
    const { nameHints, hashOf } = this.#deps;
    const found = [...this.#complete.values()].map(({ serverName }) => serverName);
    const names = namesByPeer([...nameHints, ...found], hashOf);
    return peers.map((peer) => describePeer(peer, names, this.#collection.own.assignments));
  }

  #request(subject: string, offset: number): void {
    this.#deps.systemClient.publish(subject, String(offset), {
      reply: replyPrefix + this.#deps.peer,
    });
  }

  #receive(body: Uint8Array): void {
    const part = decode(partCodec, body);
    const { own, lostPeers } = this.#collection;
    const isKnown = (id: string): boolean =>
      own.peers.includes(id) || this.#membership().peers.includes(id);
    for (const peer of part?.lostPeers.filter(isKnown) ?? []) {
      lostPeers.add(peer);
    }
    const received = this.#partial.get(part?.peer ?? "") ?? { parts: [], length: 0 };
    if (part === null || this.#complete.has(part.peer) || part.offset !== received.length) {
      return;
    }
    const { peer, serverName, content, total } = part;
    received.parts.push(content);
    received.length += content.length;
    if (received.length < total && content.length > 0) {
      this.#partial.set(peer, received);
      this.#request(`${requestSubject}.${peer}`, received.length);
      return;
    }
    this.#partial.delete(peer);
    const inventory = decode(inventoryCodec, concatBytes(received.parts));
    if (inventory !== null) {
      this.#complete.set(peer, { ...inventory, peer, serverName });
    }
  }
}
