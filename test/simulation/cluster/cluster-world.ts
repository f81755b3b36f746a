// Runs a cluster on simulated machines, with one client for each server. Each server is configured
// with routes to some others.

import { defaultClusterOptions } from "../../../src/config/options/cluster-options.ts";
import type { LinkUrl } from "../../../src/config/options/link-options.ts";
import { defaultOptions, type Options } from "../../../src/config/options/options.ts";
import { Server } from "../../../src/server/server.ts";
import { SimulatedClient } from "../host/simulated-client.ts";
import type { SimulatedRandom } from "../host/simulated-random.ts";
import { Simulation } from "../host/simulation.ts";

const clientPort = 4222;
const routePort = 6222;

/** Servers that pass messages to each other, however they are linked. */
export interface World {
  readonly simulation: Simulation;
  readonly random: SimulatedRandom;
  readonly size: number;
  /** One client for each server. */
  readonly clients: readonly SimulatedClient[];
  /** Whether all links are connected. */
  readonly isWhole: boolean;
  /** A hub that has just lost a leaf node passes its queue messages on to another member. */
  readonly hasLeafNodes?: boolean;
  /**
   * Queue groups prefer members in the publisher's cluster. If this is omitted, all servers are in
   * one cluster.
   */
  clusterOf?(index: number): number;
  /** The messages that reached each cluster over a gateway since the last call. */
  crossings?(): readonly { readonly cluster: number; readonly body: string }[];
  /**
   * The servers that a message may pass through. If this is omitted, all servers have routes to
   * each other.
   */
  relays?(from: number, to: number): readonly number[];
  /** The name of the hub server that this server is, or is connected to through leaf node links. */
  hubOf?(index: number): string | undefined;
  start(index: number): void;
  kill(index: number): void;
}

export class ClusterWorld implements World {
  readonly simulation: Simulation;
  readonly random: SimulatedRandom;
  readonly size: number;
  readonly clients: readonly SimulatedClient[];
  readonly #servers: (Server | null)[];
  readonly #routes: readonly (readonly LinkUrl[])[];
  readonly #poolSizes: readonly number[];
  readonly #clusterName: string | null;

  constructor(seed: number) {
    this.simulation = new Simulation(seed);
    const { random } = this.simulation;
    this.random = random;
    this.size = 2 + random.below(4);
    this.#clusterName = random.below(3) === 0 ? null : "mesh";
    const indexes = Array.from({ length: this.size }, (_, index) => index);
    // Every other server has a route to the first, plus a random selection of further routes.
    this.#routes = indexes.map((own) =>
      indexes.filter((other) => (other === 0 && own !== 0) || random.below(4) === 0).map(urlOf),
    );
    this.#poolSizes = indexes.map(() => random.below(5) - 1);
    this.#servers = indexes.map(() => null);
    for (const index of indexes) {
      this.start(index);
    }
    this.clients = indexes.map((index) => this.#client(index));
  }

  at(index: number): Server | null {
    return this.#servers[index] ?? null;
  }

  start(index: number): void {
    if (this.#servers[index] !== null) {
      return;
    }
    const server = new Server(
      this.#options(index),
      this.simulation.machine(addressOf(index)).begin(),
    );
    this.#servers[index] = server;
    void server.start();
  }

  kill(index: number): void {
    this.simulation.machine(addressOf(index)).kill();
    this.#servers[index] = null;
  }

  /**
   * Whether all servers are running and fully meshed, with the negotiated number of connections per
   * pair.
   */
  get isWhole(): boolean {
    return this.#servers.every((server) => {
      const others = server === null ? [] : [...server.cluster.mesh.servers];
      return others.length === this.size - 1 && others.every(({ isComplete }) => isComplete);
    });
  }

  #client(index: number): SimulatedClient {
    const machine = this.simulation.machine(`10.0.1.${index + 1}`);
    const { network, timers } = machine.begin();
    const server = { host: addressOf(index), port: clientPort };
    return new SimulatedClient(`c${index}`, { network, timers, server });
  }

  #options(index: number): Options {
    return {
      ...defaultOptions,
      serverName: `s${index}`,
      clusterName: this.#clusterName,
      client: { host: "0.0.0.0", port: clientPort },
      cluster: {
        ...defaultClusterOptions,
        listen: { host: "0.0.0.0", port: routePort },
        routes: this.#routes[index] ?? [],
        poolSize: this.#poolSizes[index] ?? 1,
      },
    };
  }
}

export function addressOf(index: number): string {
  return `10.0.0.${index + 1}`;
}

function urlOf(index: number): LinkUrl {
  return { scheme: "nats", host: addressOf(index), port: routePort, user: "", password: "" };
}
