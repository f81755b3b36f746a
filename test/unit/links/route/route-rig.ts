// Provides a clustered server and fake peers, in one process and without latency.

import type { Gradual } from "../../../../src/base/gradual.ts";
import {
  type ClusterOptions,
  defaultClusterOptions,
} from "../../../../src/config/options/cluster-options.ts";
import type { LinkUrl } from "../../../../src/config/options/link-options.ts";
import { defaultOptions, type Options } from "../../../../src/config/options/options.ts";
import { Server } from "../../../../src/server/server.ts";
import { SimulatedClient } from "../../../simulation/host/simulated-client.ts";
import type { SimulatedHost } from "../../../simulation/host/simulated-host.ts";
import { Simulation } from "../../../simulation/host/simulation.ts";
import { PlayedPeer } from "./played-peer.ts";

const here = "10.0.0.1";
const peers = "10.0.0.9";

export const peerUrl: LinkUrl = {
  scheme: "nats-route",
  host: peers,
  port: 6222,
  user: "",
  password: "",
};

export class RouteRig {
  readonly simulation: Simulation = new Simulation(1);
  readonly host: SimulatedHost;
  readonly server: Server;
  readonly #peers: SimulatedHost;
  #next: Options;

  constructor(cluster: Partial<ClusterOptions> = {}, options: Partial<Options> = {}) {
    this.host = this.simulation.machine(here).begin();
    this.#peers = this.simulation.machine(peers).begin();
    this.#next = clusterOptions(cluster, options);
    this.server = new Server(this.#next, this.host, () => this.#read());
    void this.server.start();
    this.simulation.time.advance(1);
  }

  *#read(): Gradual<Options> {
    yield;
    return this.#next;
  }

  /** Reloads the configuration with these changes. */
  async reload(changes: Partial<Options>): Promise<void> {
    this.#next = { ...this.#next, ...changes };
    this.server.reloads.now();
    await this.run();
  }

  /** Connects the peer to the cluster port, or to another port such as the client port. */
  async dial(peer: PlayedPeer, port = 6222): Promise<PlayedPeer> {
    this.#peers.network.dial(
      { host: here, port, timeoutMillis: 1000 },
      (socket) => peer.opened(socket),
      (error) => {
        throw error;
      },
    );
    await this.run();
    return peer;
  }

  /** Connects a peer as a cluster member. By default it uses one connection for all accounts. */
  async join(
    name: string,
    said: ConstructorParameters<typeof PlayedPeer>[1] = {},
  ): Promise<PlayedPeer> {
    const peer = await this.dial(new PlayedPeer(name, said));
    peer.introduce();
    await this.run();
    return peer;
  }

  /** Makes the peer listen for the server's connection. */
  listen(peer: PlayedPeer, port: number = peerUrl.port): void {
    this.#peers.network.listen({ host: peers, port }, (socket) => peer.opened(socket));
  }

  client(name: string): SimulatedClient {
    const { network, timers } = this.#peers;
    return new SimulatedClient(name, { network, timers, server: { host: here, port: 4222 } });
  }

  run(millis = 5): Promise<void> {
    return this.simulation.time.run(millis);
  }

  get complaints(): readonly string[] {
    return this.host.log.complaints;
  }

  get others(): string[] {
    return Array.from(this.server.cluster.mesh.servers, ({ info }) => info.serverName);
  }
}

export function clusterOptions(
  cluster: Partial<ClusterOptions> = {},
  options: Partial<Options> = {},
): Options {
  const listen = { host: "0.0.0.0", port: 6222 };
  return {
    ...defaultOptions,
    serverName: "own",
    clusterName: "c",
    client: { host: "0.0.0.0", port: 4222 },
    cluster: { ...defaultClusterOptions, listen, ...cluster },
    ...options,
  };
}
