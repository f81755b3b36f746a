// Chooses the queue group in which the servers of a leaf cluster advertise service imports and
// mappings to their hub. The hub serves one member, which passes the result on over routes, so only
// servers that are routed to each other may share a group, whatever their cluster names.
//
// Each server starts with a token of its own, and adopts the lowest token of its peers. Tokens
// begin with their creation time, so a restart does not rename the group of the running servers.
// A server that loses its routes keeps the token: it cannot know whether its peers still serve.

import type { Host } from "../../ports/host.ts";
import { importGroupPrefix } from "../../wasm/fabric-links.ts";

const timeDigits = 9;
const idCharacters = 8;
/** Stands for the group that is named after the cluster. Releases before 1.9 know no other. */
const clusterToken = "";

export interface ImportGroupDeps extends Pick<Host, "clock"> {
  readonly serverId: string;
  readonly clusterName: () => string;
  /**
   * Whether this server runs JetStream with other servers. In a group of its own, it
   * would get a second copy of each request to its domain, and execute that once it has routes.
   */
  readonly isJetStreamMember: () => boolean;
  readonly onRenamed: () => void;
}

export class ImportGroup {
  readonly #deps: ImportGroupDeps;
  #token: string;

  constructor(deps: ImportGroupDeps) {
    this.#deps = deps;
    this.#token = this.#newToken();
  }

  /** Sent to the other servers of the cluster. */
  get token(): string {
    return this.#deps.isJetStreamMember() ? clusterToken : this.#token;
  }

  get name(): string {
    const { token } = this;
    return `${importGroupPrefix}${token === clusterToken ? this.#deps.clusterName() : token}`;
  }

  /** Call this after every change of the mesh, with the tokens of all routed Midge servers. */
  update(tokens: readonly string[]): void {
    const valid = tokens.filter((token) => /^[0-9A-Za-z]{0,64}$/.test(token));
    this.#rename([this.#token, ...valid].sort()[0] ?? this.#token);
  }

  /** Call this when a reload has moved the server to another cluster, and closed its routes. */
  leave(): void {
    this.#rename(this.#newToken());
  }

  #rename(token: string): void {
    if (token !== this.#token) {
      this.#token = token;
      this.#deps.onRenamed();
    }
  }

  #newToken(): string {
    const { clock, serverId } = this.#deps;
    const time = Math.floor(clock.wallMillis()).toString(36).padStart(timeDigits, "0");
    return `${time}${serverId.slice(-idCharacters)}`;
  }
}
