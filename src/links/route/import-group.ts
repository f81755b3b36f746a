// Chooses the queue group in which the servers of a leaf cluster advertise service imports and
// mappings to their hub. The hub serves one member, which passes the result on over routes, so only
// servers that are routed to each other may share a group, whatever their cluster names.
//
// Each server starts with a token of its own, and adopts the lowest token of its peers. Tokens
// begin with their creation time, so a restart does not rename the group of the running servers.
// A server that loses its routes keeps the token, because its peers may still serve. It takes a new
// one only if a reload has removed its routes or renamed its cluster.

import { Timer } from "../../base/timer.ts";
import type { Host } from "../../ports/host.ts";
import { importGroupPrefix } from "../../wasm/fabric-links.ts";

/** A detached server stays in the group for this long without routes, as its peers may redial. */
const leaveAfterMillis = 3000;
const timeDigits = 9;
const idCharacters = 8;
/** Stands for the group that is named after the cluster. */
const clusterToken = "";

export interface ImportGroupDeps extends Pick<Host, "clock" | "timers"> {
  readonly serverId: string;
  readonly clusterName: () => string;
  /**
   * Whether this server runs JetStream with other servers. In a group of its own, it
   * would get a second copy of each request to its domain, and execute that once it has routes.
   */
  readonly isJetStreamMember: () => boolean;
  /** `isNew`: the group has no other member that the hub could serve meanwhile. */
  readonly onRenamed: (isNew: boolean) => void;
}

export class ImportGroup implements Disposable {
  /** A reload has removed the last configured route to another server. */
  isDetached = false;
  readonly #deps: ImportGroupDeps;
  readonly #leaveTimer = new Timer();
  #token: string;
  /** Another server may have the same token. */
  #isShared = false;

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
    if (tokens.length > 0) {
      this.#isShared = true;
      this.#leaveTimer.stop();
      const valid = tokens.filter((token) => /^[0-9A-Za-z]{0,64}$/.test(token));
      this.#rename([this.#token, ...valid].sort()[0] ?? this.#token, false);
    } else if (this.#isShared && this.isDetached) {
      this.#leaveTimer.ensure(this.#deps.timers, leaveAfterMillis, () => {
        if (this.isDetached) {
          this.#isShared = false;
          this.#rename(this.#newToken(), true);
        }
      });
    }
  }

  /** Call this when a reload has moved the server to another cluster, and closed its routes. */
  leave(): void {
    this.#rename(this.#newToken(), false);
  }

  #rename(token: string, isNew: boolean): void {
    if (token !== this.#token) {
      this.#token = token;
      this.#deps.onRenamed(isNew);
    }
  }

  #newToken(): string {
    const { clock, serverId } = this.#deps;
    const time = Math.floor(clock.wallMillis()).toString(36).padStart(timeDigits, "0");
    return `${time}${serverId.slice(-idCharacters)}`;
  }

  [Symbol.dispose](): void {
    this.#leaveTimer.close();
  }
}
