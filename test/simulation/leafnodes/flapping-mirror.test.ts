// Tests leaf node streams that copy a stream of the hub while the hub flaps or has a long outage.
// They must end up complete.

import { expect, test } from "bun:test";
import {
  defaultLeafnodeOptions,
  defaultLeafnodeRemote,
} from "../../../src/config/options/leafnode-options.ts";
import { defaultOptions, type Options } from "../../../src/config/options/options.ts";
import { Server } from "../../../src/server/server.ts";
import { SimulatedClient } from "../host/simulated-client.ts";
import { Simulation } from "../host/simulation.ts";

const [hub, leaf] = ["10.0.0.1", "10.0.0.2"];
const [clientPort, leafnodePort] = [4222, 7422];
const dayMillis = 86_400_000;

function optionsOf(name: string): Options {
  const url = { scheme: "nats", host: hub, port: leafnodePort, user: "", password: "" };
  const isHub = name === "hub";
  return {
    ...defaultOptions,
    serverName: name,
    client: { host: "0.0.0.0", port: clientPort },
    jetStream: { ...defaultOptions.jetStream, isEnabled: true, storeDir: "/data", domain: name },
    leafnodes: {
      ...defaultLeafnodeOptions,
      listen: isHub ? { host: "0.0.0.0", port: leafnodePort } : null,
      remotes: isHub ? [] : [{ ...defaultLeafnodeRemote, urls: [url] }],
    },
  };
}

class Pair {
  readonly simulation: Simulation = new Simulation(7);
  readonly atHub: SimulatedClient;
  readonly atLeaf: SimulatedClient;
  #stored = 0;

  constructor() {
    for (const [address, name] of [[hub, "hub"] as const, [leaf, "leaf"] as const]) {
      void new Server(optionsOf(name), this.simulation.machine(address).begin()).start();
    }
    this.atHub = this.#client("10.0.1.1", hub);
    this.atLeaf = this.#client("10.0.1.2", leaf);
  }

  #client(address: string, host: string): SimulatedClient {
    const { network, timers } = this.simulation.machine(address).begin();
    return new SimulatedClient(address, { network, timers, server: { host, port: clientPort } });
  }

  pass(millis: number): Promise<void> {
    return this.simulation.time.run(millis);
  }

  /** Sends a request and advances time until the reply arrives. */
  async ask(client: SimulatedClient, subject: string, body: object): Promise<string> {
    const answer = client.request(subject, JSON.stringify(body));
    await this.pass(2500);
    return (await answer)?.body ?? "";
  }

  publish(count: number): void {
    for (let left = count; left > 0; left--) {
      this.#stored += 1;
      this.atHub.publish("s", String(this.#stored));
    }
  }

  async expectComplete(): Promise<void> {
    for (const copy of ["MIRROR", "SOURCED"]) {
      const answer = await this.ask(this.atLeaf, `$JS.API.STREAM.INFO.${copy}`, {});
      expect([copy, JSON.parse(answer).state]).toMatchObject([
        copy,
        { messages: this.#stored, first_seq: 1, last_seq: this.#stored },
      ]);
    }
  }
}

test("a mirror and a source catch up completely over a flapping link and after a day-long outage", async () => {
  const pair = new Pair();
  const { network } = pair.simulation;
  await pair.pass(3000);
  const [name, subjects] = ["S", ["s"]];
  await pair.ask(pair.atHub, "$JS.API.STREAM.CREATE.S", { name, subjects });
  const origin = { name, external: { api: "$JS.hub.API", deliver: "" } };
  const mirror = { name: "MIRROR", mirror: origin };
  await pair.ask(pair.atLeaf, "$JS.API.STREAM.CREATE.MIRROR", mirror);
  const sourced = { name: "SOURCED", sources: [origin] };
  await pair.ask(pair.atLeaf, "$JS.API.STREAM.CREATE.SOURCED", sourced);
  pair.publish(10);
  await pair.pass(3000);
  await pair.expectComplete();
  for (let second = 0; second < 60; second++) {
    network.breakConnections(hub, leaf);
    pair.publish(5);
    await pair.pass(1000);
  }
  await pair.pass(10_000);
  await pair.expectComplete();
  network.cut(hub, leaf);
  for (let part = 0; part < 4; part++) {
    pair.publish(100);
    await pair.pass(dayMillis / 4);
  }
  pair.publish(100);
  network.healAll();
  await pair.pass(10_000);
  await pair.expectComplete();
}, 120_000);
