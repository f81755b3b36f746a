// Lists the links to servers that have stopped answering, makes queue groups avoid them, and
// notifies listeners. The links decide which servers those are (src/links/peer-liveness.ts).

import { goQuote } from "../../formats/go-quote.ts";
import type { Log } from "../../ports/log.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { Connection } from "./connection.ts";

export interface SilenceChange {
  readonly serverName: string;
  /** All routes to that server, or one gateway or leaf node link. */
  readonly links: readonly Connection[];
  /** False if the server answers again. */
  readonly isSilent: boolean;
}

export class SilentPeers {
  /** The listeners are not called when a silent link closes. */
  readonly listeners: Set<(change: SilenceChange) => void> = new Set();
  readonly #fabric: Fabric;
  readonly #log: Log;
  readonly #links: WeakSet<Connection> = new WeakSet();

  constructor(fabric: Fabric, log: Log) {
    this.#fabric = fabric;
    this.#log = log;
  }

  has(link: Connection): boolean {
    return this.#links.has(link);
  }

  set(change: SilenceChange): void {
    const { serverName, links, isSilent } = change;
    for (const link of links) {
      this.#fabric.setAvoided(link.slot, isSilent);
      if (isSilent) {
        this.#links.add(link);
      } else {
        this.#links.delete(link);
      }
    }
    const state = isSilent
      ? "has stopped answering, queue groups prefer other members"
      : "is answering again";
    this.#log.notice(`Server ${goQuote(serverName)} ${state}`);
    for (const listener of this.listeners) {
      listener(change);
    }
  }
}
