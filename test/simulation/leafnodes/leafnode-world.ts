// Runs a hub cluster and its leaf nodes on simulated machines, with one client for each server.
// Some leaf nodes connect to other leaf nodes.

import { defaultClusterOptions } from "../../../src/config/options/cluster-options.ts";
import {
  defaultLeafnodeOptions,
  defaultLeafnodeRemote,
} from "../../../src/config/options/leafnode-options.ts";
import type { LinkUrl } from "../../../src/config/options/link-options.ts";
import { defaultOptions, type Options } from "../../../src/config/options/options.ts";
import { Server } from "../../../src/server/server.ts";
import { addressOf, type World } from "../cluster/cluster-world.ts";
import { SimulatedClient } from "../host/simulated-client.ts";
import type { SimulatedRandom } from "../host/simulated-random.ts";
import { Simulation } from "../host/simulation.ts";

const [clientPort, routePort, leafnodePort] = [4222, 6222, 7422];

export class LeafnodeWorld implements World {
  readonly simulation: Simulation;
  readonly random: SimulatedRandom;
  readonly size: number;
  readonly hasLeafNodes: boolean = true;
  readonly clients: readonly SimulatedClient[];
  readonly #servers: (Server | null)[];
  readonly #hubs: number;
  /** The server that each leaf node connects to. */
  readonly #above: readonly number[];

  constructor(seed: number) {
    this.simulation = new Simulation(seed);
    const { random } = this.simulation;
    this.random = random;
    this.#hubs = 1 + random.below(2);
    this.size = this.#hubs + 1 + random.below(3);
    const indexes = Array.from({ length: this.size }, (_, index) => index);
    this.#above = indexes.map((index) => random.below(Math.max(1, index)));
    this.#servers = indexes.map(() => null);
    for (const index of indexes) {
      this.start(index);
    }
    this.clients = indexes.map((index) => this.#client(index));
  }

  /** A leaf node may be connected to either hub. */
  relays(from: number, to: number): readonly number[] {
    const hubs = Array.from({ length: this.#hubs }, (_, index) => index);
    const lineage = (at: number): readonly number[] =>
      at < this.#hubs ? hubs : [at, ...lineage(this.#above[at] ?? 0)];
    return [from, to].filter((at) => at >= this.#hubs).flatMap(lineage);
  }

  hubOf(index: number): string | undefined {
    const above = this.#above[index] ?? 0;
    if (index < this.#hubs) {
      return `s${index}`;
    }
    if (above >= this.#hubs) {
      return this.hubOf(above);
    }
    const links = [...(this.#servers[index]?.leafnodes.leafnodes.joined ?? [])];
    return links
      .map(({ remoteName }) => remoteName)
      .find((name) => Number(name.slice(1)) < this.#hubs);
  }

  start(index: number): void {
    if (this.#servers[index] === null) {
      const host = this.simulation.machine(addressOf(index)).begin();
      const server = new Server(this.#options(index), host);
      this.#servers[index] = server;
      void server.start();
    }
  }

  kill(index: number): void {
    this.simulation.machine(addressOf(index)).kill();
    this.#servers[index] = null;
  }

  /**
   * Whether every link is connected and no silently dead link is still counted. A leaf node may
   * have failed over to the other hub.
   */
  get isWhole(): boolean {
    const links = this.#servers.map((server) =>
      server === null ? 0 : [...server.leafnodes.leafnodes.joined].length,
    );
    const belowHubs = this.#above.filter((above, at) => at >= this.#hubs && above < this.#hubs);
    const atHubs = links.slice(0, this.#hubs).reduce((sum, count) => sum + count, 0);
    return (
      atHubs === belowHubs.length &&
      this.#servers.every((server, index) => {
        const below = this.#above.filter((above, at) => at >= this.#hubs && above === index);
        const routes = server === null ? [] : [...server.cluster.mesh.servers];
        const isHub = index < this.#hubs;
        return (
          (isHub || links[index] === below.length + 1) &&
          routes.length === (isHub ? this.#hubs - 1 : 0)
        );
      })
    );
  }

  #client(index: number): SimulatedClient {
    const { network, timers } = this.simulation.machine(`10.0.1.${index + 1}`).begin();
    const server = { host: addressOf(index), port: clientPort };
    return new SimulatedClient(`c${index}`, { network, timers, server });
  }

  #options(index: number): Options {
    const isHub = index < this.#hubs;
    const remote = {
      ...defaultLeafnodeRemote,
      urls: [urlOf(this.#above[index] ?? 0, leafnodePort)],
    };
    return {
      ...defaultOptions,
      serverName: `s${index}`,
      pingIntervalMillis: 5000,
      clusterName: isHub ? "hubs" : null,
      client: { host: "0.0.0.0", port: clientPort },
      cluster: isHub
        ? {
            ...defaultClusterOptions,
            listen: { host: "0.0.0.0", port: routePort },
            routes: [urlOf(0, routePort)],
          }
        : null,
      leafnodes: {
        ...defaultLeafnodeOptions,
        listen: { host: "0.0.0.0", port: leafnodePort },
        remotes: isHub ? [] : [remote],
      },
    };
  }
}

function urlOf(index: number, port: number): LinkUrl {
  return { scheme: "nats", host: addressOf(index), port, user: "", password: "" };
}
