// Represents another server of the cluster and the routes to it: the shared pool, by index, and one
// dedicated route for each account that has its own.

import type { LinkUrl } from "../../config/options/link-options.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import type { AnnouncedServer } from "./route-dials.ts";
import type { RouteSession } from "./route-session.ts";

export class RoutedServer {
  readonly id: string;
  /** The INFO that the server sent when it first connected. */
  readonly info: LinkInfo;
  /** Without a pool, one connection carries all accounts. */
  readonly hasPool: boolean;
  /** The server is in lame duck mode, so it is not advertised to clients. */
  isLeaving = false;
  /** Where other servers can dial it. */
  readonly address: Pick<LinkUrl, "host" | "port">;
  /** The servers that it has routes to, as it reported last. */
  peers: readonly AnnouncedServer[] = [];
  /** The token of its import group, as it reported last. */
  importToken: string;
  /** The peer list that it was sent last. */
  sentPeers = "";
  readonly #shared: (RouteSession | undefined)[] = [];
  readonly #ofAccounts: Map<string, RouteSession> = new Map();
  /** The intended size of the shared pool. */
  #poolSize: number;

  constructor(
    info: LinkInfo,
    address: RoutedServer["address"],
    hasPool: boolean,
    poolSize: number,
  ) {
    this.address = address;
    this.id = info.serverId;
    this.info = info;
    this.importToken = info.importToken;
    this.hasPool = hasPool;
    this.#poolSize = poolSize;
  }

  get routes(): readonly RouteSession[] {
    return [...this.shared, ...this.#ofAccounts.values()];
  }

  /** The connections of the shared pool. */
  get shared(): readonly RouteSession[] {
    return this.#shared.filter((route) => route !== undefined);
  }

  get poolSize(): number {
    return this.#poolSize;
  }

  get isComplete(): boolean {
    return this.shared.length >= this.#poolSize;
  }

  /** The two sides may be configured with different pool sizes. The larger one applies. */
  growPool(poolSize: number): void {
    this.#poolSize = Math.max(this.#poolSize, poolSize);
  }

  /** Returns -1 if the pool is full. */
  freePoolIndex(): number {
    for (let poolIndex = 0; poolIndex < this.#poolSize; poolIndex++) {
      if (this.#shared[poolIndex] === undefined) {
        return poolIndex;
      }
    }
    return -1;
  }

  at(poolIndex: number): RouteSession | undefined {
    return this.#shared[poolIndex];
  }

  ofAccount(account: string): RouteSession | undefined {
    return this.#ofAccounts.get(account);
  }

  put(route: RouteSession, poolIndex: number, account: string): void {
    if (account === "") {
      this.#shared[poolIndex] = route;
    } else {
      this.#ofAccounts.set(account, route);
    }
  }

  /** Returns false if the route was not registered here. */
  remove(route: RouteSession): boolean {
    const poolIndex = this.#shared.indexOf(route);
    if (poolIndex >= 0) {
      this.#shared[poolIndex] = undefined;
      return true;
    }
    const found = [...this.#ofAccounts].find(([, other]) => other === route);
    return found !== undefined && this.#ofAccounts.delete(found[0]);
  }
}
