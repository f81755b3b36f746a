// Exchanges inventories between the servers of a cluster, in the system account. Every clustered server responds, with an empty
// inventory if it imported nothing, and keeps responding after its own import, because another server may have to start over.

import { concatBytes, utf8Text } from "../../base/bytes.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { ApiContext } from "../api/api-context.ts";
import { bytes, type Codec, decode, encode, number, record, text } from "../meta-group/codec.ts";
import type { ServerInventory } from "./cluster-plan.ts";
import { type Inventory, inventoryCodec } from "./inventory.ts";

/** A request names an offset in the inventory. It goes to all servers, or to one if that server's ID is appended. */
const requestSubject = "$MIDGE.IMPORT.GET";
/** Followed by the requester's ID. */
const replyPrefix = "$MIDGE.IMPORT.PART.";
const partBytes = 256 * 1024;
const retryMillis = 250;
const retriesPerLogLine = 40;

interface Part {
  readonly peer: string;
  readonly serverName: string;
  readonly offset: number;
  readonly total: number;
  readonly content: Uint8Array;
}

const partCodec: Codec<Part> = record<Part>({
  peer: text(/^[0-9A-Za-z]+$/),
  serverName: text(),
  offset: number,
  total: number,
  content: bytes,
});

export interface ExchangeDeps
  extends Pick<ApiContext, "systemClient" | "timers" | "log" | "serverName"> {
  /** The ID that nats-server derives from the server's name. */
  readonly peer: string;
}

/** `inventory` returns this server's encoded inventory. */
export function offerInventory(
  { systemClient, peer, serverName }: ExchangeDeps,
  inventory: () => Uint8Array,
): Disposable {
  const deliver = ({ reply, body }: PassingMessage): void => {
    const offset = Number(utf8Text(body));
    if (reply.startsWith(replyPrefix) && Number.isSafeInteger(offset) && offset >= 0) {
      const all = inventory();
      const content = all.subarray(offset, offset + partBytes);
      systemClient.publish(
        reply,
        encode(partCodec, { peer, serverName, offset, total: all.length, content }),
      );
    }
  };
  const subscriptions = new DisposableStack();
  subscriptions.use(systemClient.subscribe(requestSubject, { deliver }));
  subscriptions.use(systemClient.subscribe(`${requestSubject}.${peer}`, { deliver }));
  return subscriptions;
}

/** Collects the inventories of all servers that nats-server's meta group had. It waits for them without a time limit. */
export class InventoryCollector implements Disposable {
  readonly #deps: ExchangeDeps;
  readonly #own: Inventory;
  readonly #onComplete: (inventories: readonly ServerInventory[]) => void;
  readonly #resources: DisposableStack = new DisposableStack();
  readonly #complete: Map<string, ServerInventory> = new Map();
  readonly #partial: Map<string, { readonly parts: Uint8Array[]; length: number }> = new Map();
  #retries = 0;

  constructor(
    deps: ExchangeDeps,
    own: Inventory,
    onComplete: (inventories: readonly ServerInventory[]) => void,
  ) {
    const { systemClient, timers, peer, serverName } = deps;
    this.#deps = deps;
    this.#own = own;
    this.#onComplete = onComplete;
    this.#complete.set(peer, { ...own, peer, serverName });
    this.#resources.use(
      systemClient.subscribe(replyPrefix + peer, { deliver: ({ body }) => this.#receive(body) }),
    );
    this.#resources.use(timers.every(retryMillis, () => this.#retry()));
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #retry(): void {
    const { peers } = this.#own;
    // The overlap of the peer lists recognizes a renamed server, and excludes another cluster that shares the system account.
    const members = [...this.#complete.values()].filter(
      (one) =>
        one.peer === this.#deps.peer ||
        [one.peer, ...one.peers].some((peer) => peers.includes(peer)),
    );
    if (members.length >= peers.length) {
      this[Symbol.dispose]();
      this.#onComplete(members);
      return;
    }
    if (this.#retries++ % retriesPerLogLine === 0) {
      const missing = peers.filter((peer) => !this.#complete.has(peer)).join(", ");
      const found = members.map(({ serverName }) => serverName).join(", ");
      this.#deps.log.notice(
        `JetStream import is waiting for all ${peers.length} servers of the nats-server cluster to start as Midge: found ${found}; the node IDs ${missing} are missing. If such a server no longer exists, start Midge with its server_name and an empty store_dir, or go back to nats-server and remove that peer`,
      );
    }
    this.#request(requestSubject, 0);
    for (const [peer, { length }] of this.#partial) {
      this.#request(`${requestSubject}.${peer}`, length);
    }
  }

  #request(subject: string, offset: number): void {
    this.#deps.systemClient.publish(subject, String(offset), {
      reply: replyPrefix + this.#deps.peer,
    });
  }

  #receive(body: Uint8Array): void {
    const part = decode(partCodec, body);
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
