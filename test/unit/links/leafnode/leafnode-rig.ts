// Provides a server with leaf node support and fake peers, in one process and without latency.

import {
  defaultLeafnodeOptions,
  defaultLeafnodeRemote,
  type LeafnodeOptions,
  type LeafnodeRemote,
} from "../../../../src/config/options/leafnode-options.ts";
import { defaultOptions, type Options } from "../../../../src/config/options/options.ts";
import {
  emptyLinkConnect,
  type LinkConnect,
  linkConnectLine,
} from "../../../../src/links/link-connect.ts";
import { Server } from "../../../../src/server/server.ts";
import { SimulatedClient } from "../../../simulation/host/simulated-client.ts";
import type { SimulatedHost } from "../../../simulation/host/simulated-host.ts";
import { Simulation } from "../../../simulation/host/simulation.ts";
import { PlayedPeer } from "../route/played-peer.ts";

const here = "10.0.0.1";
const peers = "10.0.0.9";
const port = 7422;

export function remoteAt(host: string, more: Partial<LeafnodeRemote> = {}): LeafnodeRemote {
  const url = { scheme: "nats-leaf", host, port, user: "", password: "" };
  return { ...defaultLeafnodeRemote, urls: [url], ...more };
}

export class LeafnodeRig {
  readonly simulation: Simulation = new Simulation(1);
  readonly host: SimulatedHost;
  readonly server: Server;
  readonly #peers: SimulatedHost;

  constructor(leafnodes: Partial<LeafnodeOptions> = {}, options: Partial<Options> = {}) {
    this.#peers = this.simulation.machine(peers).begin();
    this.host = this.simulation.machine(here).begin();
    this.server = this.start(this.host, "own", leafnodes, options);
  }

  start(
    host: SimulatedHost,
    serverName: string,
    leafnodes: Partial<LeafnodeOptions>,
    options: Partial<Options> = {},
  ): Server {
    const listen = { host: "0.0.0.0", port };
    const server = new Server(
      {
        ...defaultOptions,
        serverName,
        client: { host: "0.0.0.0", port: 4222 },
        leafnodes: { ...defaultLeafnodeOptions, listen, ...leafnodes },
        ...options,
      },
      host,
    );
    void server.start();
    return server;
  }

  /** Connects as a leaf node, and sends CONNECT unless `connect` is null. */
  async dial(connect: Partial<LinkConnect> | null = {}): Promise<PlayedPeer> {
    const peer = new PlayedPeer("leaf");
    await this.run();
    this.#peers.network.dial(
      { host: here, port, timeoutMillis: 1000 },
      (socket) => peer.opened(socket),
      (error) => {
        throw error;
      },
    );
    await this.run();
    if (connect !== null) {
      const said = { name: "leaf", version: "2.14.0", headers: true, remoteAccount: "L" };
      peer.send(linkConnectLine({ ...emptyLinkConnect, ...said, ...connect }, true));
      await this.run();
    }
    return peer;
  }

  /** A hub that waits to be dialled. */
  hub(at: number = port): PlayedPeer {
    const peer = new PlayedPeer("hub", { clientId: 5, infoOnConnect: true, cluster: "" });
    this.#peers.network.listen({ host: peers, port: at }, (socket) => peer.opened(socket));
    return peer;
  }

  /** Waits until the server has connected or reconnected to the hub. */
  async dialled(hub: PlayedPeer): Promise<PlayedPeer> {
    while (hub.connections === 0 || hub.isClosed) {
      await this.run(10);
    }
    return hub;
  }

  client(name = "client"): SimulatedClient {
    const { network, timers } = this.#peers;
    return new SimulatedClient(name, { network, timers, server: { host: here, port: 4222 } });
  }

  run(millis = 5): Promise<void> {
    return this.simulation.time.run(millis);
  }

  get links(): string[] {
    return Array.from(this.server.leafnodes.leafnodes.joined, ({ remoteName }) => remoteName);
  }
}

/** Filters out the system and inbox interest that every server advertises. */
export function interesting(lines: readonly string[]): string[] {
  return lines
    .filter((line) => !/ \$SYS| _INBOX/.test(line))
    .map((line) => line.replace(/\$LDS\.\w+/, "$LDS.own"));
}
