// Runs several clusters on simulated machines, joined by gateways, with one client for each server.
// The first cluster has no remote gateways configured. The others are configured with its first
// server, and sometimes with each other.

import { defaultClusterOptions } from "../../../src/config/options/cluster-options.ts";
import {
  defaultGatewayOptions,
  type RemoteGatewayOptions,
} from "../../../src/config/options/gateway-options.ts";
import type { LinkUrl } from "../../../src/config/options/link-options.ts";
import { defaultOptions, type Options } from "../../../src/config/options/options.ts";
import { Server } from "../../../src/server/server.ts";
import { SimulatedClient } from "../host/simulated-client.ts";
import type { SimulatedRandom } from "../host/simulated-random.ts";
import { Simulation } from "../host/simulation.ts";
import { addressOf, type World } from "./cluster-world.ts";
import { GatewayCrossings } from "./gateway-crossings.ts";

const clientPort = 4222;
const routePort = 6222;
const gatewayPort = 7222;

export class SuperclusterWorld implements World {
  readonly simulation: Simulation;
  readonly random: SimulatedRandom;
  readonly size: number;
  readonly clients: readonly SimulatedClient[];
  readonly #crossings: GatewayCrossings;
  readonly #servers: (Server | null)[];
  /** The cluster of each server. */
  readonly #regions: readonly number[];
  readonly #remotes: readonly (readonly RemoteGatewayOptions[])[];

  constructor(seed: number) {
    this.simulation = new Simulation(seed);
    const { random, network } = this.simulation;
    this.random = random;
    this.#crossings = new GatewayCrossings(network, gatewayPort);
    const sizes = Array.from({ length: 2 + random.below(2) }, () => 1 + random.below(3));
    this.#regions = sizes.flatMap((size, region) => Array.from({ length: size }, () => region));
    this.size = this.#regions.length;
    this.#remotes = sizes.map((_, own) =>
      sizes.flatMap((_size, region) =>
        region !== own && (region === 0 || random.below(4) === 0)
          ? [
              {
                name: nameOf(region),
                urls: [urlOf(this.#regions.indexOf(region), gatewayPort)],
                tls: null,
              },
            ]
          : [],
      ),
    );
    this.#servers = this.#regions.map(() => null);
    for (const index of this.#regions.keys()) {
      this.start(index);
    }
    this.clients = this.#regions.map((_, index) => this.#client(index));
  }

  clusterOf(index: number): number {
    return this.#regions[index] ?? 0;
  }

  relays(from: number, to: number): readonly number[] {
    const there = [...this.#regions.keys()].filter(
      (at) => this.clusterOf(at) === this.clusterOf(to),
    );
    return there.includes(from) ? [] : there;
  }

  crossings(): readonly { readonly cluster: number; readonly body: string }[] {
    const clusters = new Map(
      this.#regions.map((region, index) => [addressOf(index), region] as const),
    );
    return this.#crossings
      .take()
      .map(({ address, body }) => ({ cluster: clusters.get(address) ?? 0, body }));
  }

  start(index: number): void {
    if (this.#servers[index] === null) {
      const machine = this.simulation.machine(addressOf(index));
      const server = new Server(this.#options(index), machine.begin());
      this.#servers[index] = server;
      void server.start();
    }
  }

  kill(index: number): void {
    this.simulation.machine(addressOf(index)).kill();
    this.#servers[index] = null;
  }

  /**
   * Whether every server has routes to its cluster's other servers and a gateway to every other
   * cluster.
   */
  get isWhole(): boolean {
    return this.#servers.every((server, index) => {
      const region = this.#regions[index];
      const neighbours = this.#regions.filter((other) => other === region).length - 1;
      const others = server === null ? [] : [...server.cluster.mesh.servers];
      const ways = server?.gateways.mesh.outbound.map(({ cluster }) => cluster) ?? [];
      return (
        others.length === neighbours &&
        others.every(({ isComplete }) => isComplete) &&
        new Set(ways).size === new Set(this.#regions).size - 1
      );
    });
  }

  #client(index: number): SimulatedClient {
    const { network, timers } = this.simulation.machine(`10.0.1.${index + 1}`).begin();
    const server = { host: addressOf(index), port: clientPort };
    return new SimulatedClient(`c${index}`, { network, timers, server });
  }

  #options(index: number): Options {
    const region = this.clusterOf(index);
    const first = this.#regions.indexOf(region);
    return {
      ...defaultOptions,
      serverName: `s${index}`,
      clusterName: nameOf(region),
      client: { host: "0.0.0.0", port: clientPort },
      cluster: {
        ...defaultClusterOptions,
        listen: { host: addressOf(index), port: routePort },
        routes: first === index ? [] : [urlOf(first, routePort)],
      },
      gateway: {
        ...defaultGatewayOptions,
        name: nameOf(region),
        listen: { host: addressOf(index), port: gatewayPort },
        gateways: this.#remotes[region] ?? [],
      },
    };
  }
}

function nameOf(region: number): string {
  return `region${region}`;
}

function urlOf(index: number, port: number): LinkUrl {
  return { scheme: "nats", host: addressOf(index), port, user: "", password: "" };
}
