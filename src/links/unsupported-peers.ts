// Refuses the links of servers whose release of Midge is too old, and remembers these servers for
// /healthz and the doctor. A route or a hub names its release in INFO. A gateway or a leaf node
// does not, so it is recognised by its first replication heartbeat, and afterwards by its server
// ID.

import { goQuote } from "../formats/go-quote.ts";
import {
  isUnsupportedBuild,
  unsupportedRelease,
  upgradeAdvice,
} from "../formats/protocol-level.ts";
import type { Clock } from "../ports/clock.ts";
import { closedReason } from "../protocol/closed-reason.ts";
import type { LinkInfo } from "../protocol/server-info.ts";
import type { LinkSession } from "./link-session.ts";

/** A refused server that has not tried to connect for this long is forgotten. */
const forgetMillis = 60_000;
/** Beyond this many refused servers, the one with the oldest attempt is forgotten. */
const maxRefusedServers = 256;

export interface UnsupportedPeersDeps {
  readonly clock: Clock;
  /** The number of other servers that this one has a route to. */
  readonly routedCount: () => number;
}

interface Refusal {
  readonly name: string;
  readonly isRoute: boolean;
  readonly lastMillis: number;
}

type Server = Pick<LinkInfo, "serverId" | "serverName">;

export class UnsupportedPeers {
  readonly #deps: UnsupportedPeersDeps;
  /** By server ID, in the order of the last attempts. */
  readonly #refusals: Map<string, Refusal> = new Map();

  constructor(deps: UnsupportedPeersDeps) {
    this.#deps = deps;
  }

  /** The names of the servers that were refused recently. */
  get names(): readonly string[] {
    return [...new Set(this.#recent.map(({ name }) => name))].sort();
  }

  /** Whether the refusals leave this server without a majority of the servers of its cluster. */
  get isOutnumbered(): boolean {
    const refused = new Set(this.#recent.flatMap(({ name, isRoute }) => (isRoute ? [name] : [])));
    return refused.size > this.#deps.routedCount();
  }

  get #recent(): readonly Refusal[] {
    const now = this.#deps.clock.monotonicMillis();
    return [...this.#refusals.values()].filter(({ lastMillis }) => now - lastMillis < forgetMillis);
  }

  /** Closes the link and returns false if the server is known to be too old. */
  admits(link: LinkSession, server: Server, gitCommit = ""): boolean {
    if (isUnsupportedBuild(gitCommit) || this.#refusals.has(server.serverId)) {
      this.refuse(link, server);
      return false;
    }
    for (const [id, { name }] of this.#refusals) {
      if (name === server.serverName) {
        // The server has restarted, probably with another release.
        this.#refusals.delete(id);
      }
    }
    return true;
  }

  /** Both servers keep dialling, so only the first refusal of a process is logged as an error. */
  refuse(link: LinkSession, { serverId, serverName: name }: Server): void {
    const text = `Server ${goQuote(name)} was refused, because it runs ${unsupportedRelease}: ${upgradeAdvice}`;
    link.log(this.#refusals.delete(serverId) ? "debug" : "error", text);
    const [oldest] = this.#refusals.keys();
    if (oldest !== undefined && this.#refusals.size >= maxRefusedServers) {
      this.#refusals.delete(oldest);
    }
    const lastMillis = this.#deps.clock.monotonicMillis();
    this.#refusals.set(serverId, { name, isRoute: link.kind === "route", lastMillis });
    link.endWith(text, closedReason.minimumVersionRequired);
  }
}
