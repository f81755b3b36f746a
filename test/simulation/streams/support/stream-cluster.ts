// Simulates a JetStream cluster of three complete servers, with clients. More servers can be added
// later, also in other clusters that join the first through gateways or as leaf nodes.

import type { Gradual } from "../../../../src/base/gradual.ts";
import { defaultClusterOptions } from "../../../../src/config/options/cluster-options.ts";
import { defaultGatewayOptions } from "../../../../src/config/options/gateway-options.ts";
import {
  defaultLeafnodeOptions,
  defaultLeafnodeRemote,
} from "../../../../src/config/options/leafnode-options.ts";
import type { LinkUrl } from "../../../../src/config/options/link-options.ts";
import {
  defaultOptions,
  emptyAccount,
  type Options,
} from "../../../../src/config/options/options.ts";
import { Server } from "../../../../src/server/server.ts";
import { type Received, SimulatedClient } from "../../host/simulated-client.ts";
import type { LineConditions, SimulatedLine } from "../../host/simulated-line.ts";
import { type SimulatedMachine, Simulation } from "../../host/simulation.ts";

const clientPort = 4222;
const routePort = 6222;
const gatewayPort = 7222;
const leafnodePort = 7422;
const names = ["one", "two", "three", "four", "five", "six"] as const;
const initialMembers = 3;
const administrator = "sys";
const maxMillis = 300_000;

/** The name of each server's cluster. */
type Regions = readonly string[];
const oneRegion: Regions = names.map(() => "C");

/**
 * How the clusters are joined. The hub of leaf nodes is the cluster H, or else the first. With
 * "domains", each is also a JetStream domain of the same name. A standalone server has no links at
 * all.
 */
export type Joint = "gateways" | "leafnodes" | "domains" | "standalone";

export class StreamCluster {
  readonly simulation: Simulation;
  readonly #servers: (Server | null)[] = names.map(() => null);
  readonly #clients: Map<string, SimulatedClient> = new Map();
  /** The warnings and errors logged by the most recently started processes. */
  readonly #complaints: (readonly string[])[] = [];

  /** The latest options of each server. */
  readonly #options: Options[] = [];
  readonly #jetStream: Partial<Options["jetStream"]>;
  readonly #regions: Regions;
  readonly #joint: Joint;

  /**
   * `begun` lists the servers that run from the start. `jetStream` overrides JetStream options on
   * all servers.
   */
  constructor(
    seed: number,
    begun: readonly number[] = [0, 1, 2],
    jetStream: Partial<Options["jetStream"]> = {},
    regions: Regions = oneRegion,
    joint: Joint = "gateways",
  ) {
    this.#joint = joint;
    this.simulation = new Simulation(seed);
    this.#jetStream = jetStream;
    this.#regions = regions;
    for (const at of begun) {
      this.start(at);
    }
    for (let at = 0; at < (joint === "standalone" ? 1 : initialMembers); at++) {
      this.client(at);
    }
  }

  static standalone(seed: number, jetStream: Partial<Options["jetStream"]> = {}): StreamCluster {
    return new StreamCluster(seed, [0], jetStream, oneRegion, "standalone");
  }

  /** `change` overrides options for this start. */
  start(at: number, change: Partial<Options> = {}): void {
    const host = this.simulation.machine(addressOf(at)).begin();
    this.#complaints[at] = host.log.complaints;
    const begun = { ...this.options(at), ...change };
    this.#options[at] = begun;
    const server = new Server(begun, host, () => given(this.#options[at] ?? begun));
    this.#servers[at] = server;
    void server.start();
  }

  options(at: number): Options {
    const options = optionsOf(at, this.#regions);
    const byLeafnodes = { gateway: null, leafnodes: leafnodesOf(at, this.#regions) };
    const ownDomain = this.#joint === "domains" && { domain: this.#regions[at] ?? "" };
    return {
      ...options,
      ...(this.#joint === "leafnodes" || ownDomain ? byLeafnodes : {}),
      ...(this.#joint === "standalone" ? { cluster: null } : {}),
      jetStream: { ...options.jetStream, ...ownDomain, ...this.#jetStream },
    };
  }

  complaintsOf(at: number): readonly string[] {
    return this.#complaints[at] ?? [];
  }

  /** Reloads the server with changed options. */
  reload(at: number, change: Partial<Options>): void {
    this.#options[at] = { ...this.options(at), ...change };
    this.#servers[at]?.reloads.now();
  }

  /** Null while the server is down. */
  server(at: number): Server | null {
    return this.#servers[at] ?? null;
  }

  machine(at: number): SimulatedMachine {
    return this.simulation.machine(addressOf(at));
  }

  kill(at: number): void {
    this.simulation.machine(addressOf(at)).kill();
    this.#servers[at] = null;
  }

  losePower(at: number): void {
    this.simulation.machine(addressOf(at)).losePower();
    this.#servers[at] = null;
  }

  /** Partitions the server from the other servers, but not from its clients. */
  cutOff(at: number): void {
    for (const other of names.keys()) {
      if (other !== at) {
        this.simulation.network.cut(addressOf(at), addressOf(other));
      }
    }
  }

  /**
   * Like `cutOff`, but the other servers see their connections reset at once, while this one sees
   * only silence.
   */
  cutOffUnaware(at: number): void {
    for (const other of names.keys()) {
      if (other !== at) {
        this.simulation.network.resetOneSide(addressOf(at), addressOf(other));
      }
    }
  }

  /** Sets the one-way latency between clusters. */
  delay(millis: number): void {
    for (const [from, to] of this.#crossings) {
      this.simulation.network.link(addressOf(from), addressOf(to)).delayMillis = millis;
    }
  }

  /** Puts one line between these servers and all others. Returns its direction towards them. */
  moveAway(distant: readonly number[], conditions: LineConditions): SimulatedLine {
    const near = [...names.keys()].filter((at) => !distant.includes(at));
    const { network } = this.simulation;
    return network.connectSites(near.map(addressOf), distant.map(addressOf), conditions)[0];
  }

  /** Makes every sync of the running servers take less than this. */
  limitSyncs(millis: number): void {
    for (const at of this.alive) {
      this.machine(at).disk.maxSyncMillis = millis;
    }
  }

  /** Sets the latency from one server to another. */
  delayFrom(from: number, to: number, millis: number): void {
    this.simulation.network.link(addressOf(from), addressOf(to)).delayMillis = millis;
  }

  /** Sets the one-way latency between all servers. */
  delayAll(millis: number): void {
    for (const from of names.keys()) {
      for (const to of names.keys()) {
        this.simulation.network.link(addressOf(from), addressOf(to)).delayMillis = millis;
      }
    }
  }

  cutOffCluster(region: string): void {
    for (const [from, to] of this.#crossings) {
      if (this.#regions[from] === region) {
        this.simulation.network.cut(addressOf(from), addressOf(to));
      }
    }
  }

  /** All ordered pairs of servers that are in different clusters. */
  get #crossings(): readonly (readonly [number, number])[] {
    const all = [...this.#regions.keys()];
    return all.flatMap((from) =>
      all
        .filter((to) => this.#regions[to] !== this.#regions[from])
        .map((to) => [from, to] as const),
    );
  }

  /**
   * Kills the server and flips one bit in a file that `isMeant` selects, within `text` if the file
   * contains it. Returns the location.
   */
  damage(at: number, isMeant: (path: string) => boolean, text = ""): string {
    this.kill(at);
    const { random } = this.simulation;
    const { disk } = this.simulation.machine(addressOf(at));
    const found = [...disk.files()].filter(([name, { length }]) => length > 0 && isMeant(name));
    if (found.length === 0) {
      return "nothing";
    }
    const [path, bytes] = random.pick(found);
    const known = text === "" ? -1 : Buffer.from(bytes).indexOf(text);
    const place = known < 0 ? random.below(bytes.length) : known;
    const file = disk.openFile(path, "update");
    file.write(Uint8Array.of((bytes[place] ?? 0) ^ (1 << random.below(8))), 0, 1, place);
    file.syncNow();
    return `${path} at ${place}`;
  }

  /** Kills the server and replaces its disk with an empty one. */
  wipe(at: number): void {
    this.kill(at);
    const { disk } = this.machine(at);
    disk.removeDirectory("/data");
    disk.syncDirectoryNow("/");
  }

  stop(at: number): Promise<void> {
    const server = this.#servers[at];
    this.#servers[at] = null;
    return server?.stop() ?? Promise.resolve();
  }

  client(at: number): SimulatedClient {
    return this.#clientOf(`${names[at]}`, at, {});
  }

  /** A separate client, for tests that make it stop reading. */
  deafClient(at: number): SimulatedClient {
    return this.#clientOf(`deaf-${names[at]}`, at, {});
  }

  /** A separate client, for tests that move it between servers. */
  roamingClient(at: number): SimulatedClient {
    return this.#clientOf(`roaming-${names[at]}`, at, {});
  }

  /** A client of the system account. */
  administrator(at: number): SimulatedClient {
    return this.#clientOf(`${administrator}-${names[at]}`, at, { user: administrator });
  }

  /** A client of this user, whose password equals its name. */
  user(at: number, user: string): SimulatedClient {
    return this.#clientOf(`${user}-${names[at]}`, at, { user });
  }

  #clientOf(name: string, at: number, login: { readonly user?: string }): SimulatedClient {
    const known = this.#clients.get(name);
    if (known !== undefined) {
      return known;
    }
    const { network, timers } = this.simulation.machine(`10.0.1.${this.#clients.size + 1}`).begin();
    const server = { host: addressOf(at), port: clientPort };
    const client = new SimulatedClient(name, { network, timers, server, ...login });
    this.#clients.set(name, client);
    return client;
  }

  /** The indexes of the running servers. */
  get alive(): readonly number[] {
    return [...names.keys()].filter((at) => this.#servers[at] !== null);
  }

  at(name: string): number {
    return names.indexOf(name as (typeof names)[number]);
  }

  pause(millis: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.simulation.time.after(millis, resolve);
    return promise;
  }

  /** Retries the request until the callback accepts the response. */
  async ask<T>(
    who: number | SimulatedClient,
    subject: string,
    body: object | string,
    take: (answer: Received) => T | null,
  ): Promise<T> {
    const client = typeof who === "number" ? this.client(who) : who;
    const text = typeof body === "string" ? body : JSON.stringify(body);
    let last = "nothing";
    for (let tries = 0; tries < 40; tries++) {
      const answer = await client.request(subject, text);
      const taken = answer === null ? null : take(answer);
      if (taken !== null) {
        return taken;
      }
      last = answer === null ? last : `${answer.headers}${answer.body}`;
      await this.pause(250);
    }
    throw new Error(`${subject}: ${last}`);
  }

  /** Advances time while the story runs. */
  async play(story: () => Promise<void>): Promise<void> {
    const { time } = this.simulation;
    const end = time.monotonicMillis() + maxMillis;
    const outcome: { isOver: boolean; failure: unknown } = { isOver: false, failure: null };
    story().then(
      () => {
        outcome.isOver = true;
      },
      (failure: unknown) => {
        outcome.isOver = true;
        outcome.failure = failure;
      },
    );
    await time.until(() => outcome.isOver || time.monotonicMillis() > end);
    if (outcome.failure !== null || !outcome.isOver) {
      throw outcome.failure ?? new Error("the story does not come to an end");
    }
  }
}

// biome-ignore lint/correctness/useYield: it is read at once.
function* given(options: Options): Gradual<Options> {
  return options;
}

/** Options for a server without configured routes. */
export const noRoutes: Partial<Options> = {
  cluster: { ...defaultClusterOptions, listen: { host: "0.0.0.0", port: routePort } },
};

export function addressOf(at: number): string {
  return `10.0.0.${at + 1}`;
}

function optionsOf(at: number, regions: Regions): Options {
  const own = regions[at] ?? "";
  const members = [...regions.keys()].filter((other) => regions[other] === own);
  const others = members.slice(0, initialMembers).filter((other) => other !== at);
  const sys = { name: administrator, password: administrator, nkey: null, permissions: null };
  return {
    ...defaultOptions,
    serverName: names[at] ?? "",
    clusterName: own,
    client: { host: "0.0.0.0", port: clientPort },
    accounts: [{ ...emptyAccount("$SYS"), users: [{ ...sys, allowedConnectionTypes: [] }] }],
    cluster: {
      ...defaultClusterOptions,
      listen: { host: "0.0.0.0", port: routePort },
      routes: others.map((other) => urlOf(other, routePort)),
    },
    gateway: gatewayOf(at, regions),
    jetStream: {
      ...defaultOptions.jetStream,
      isEnabled: true,
      storeDir: "/data",
      syncIntervalMillis: 0,
    },
  };
}

function gatewayOf(at: number, regions: Regions): Options["gateway"] {
  const own = regions[at] ?? "";
  const others = [...new Set(regions)].filter((region) => region !== own);
  return others.length === 0
    ? null
    : {
        ...defaultGatewayOptions,
        name: own,
        listen: { host: addressOf(at), port: gatewayPort },
        gateways: others.map((name) => {
          const urls = [...regions.keys()]
            .filter((other) => regions[other] === name)
            .map((other) => urlOf(other, gatewayPort));
          return { name, urls, tls: null };
        }),
      };
}

/** Links the global account and the system account. */
function leafnodesOf(at: number, regions: Regions): Options["leafnodes"] {
  const center = regions.includes("H") ? "H" : regions[0];
  const hubs = [...regions.keys()].filter((other) => regions[other] === center);
  if (hubs.includes(at)) {
    return { ...defaultLeafnodeOptions, listen: { host: addressOf(at), port: leafnodePort } };
  }
  const urls = hubs.map((hub) => urlOf(hub, leafnodePort));
  const ofSystem = urls.map((url) => ({ ...url, user: administrator, password: administrator }));
  const remotes = [
    { ...defaultLeafnodeRemote, urls: ofSystem, account: "$SYS" },
    { ...defaultLeafnodeRemote, urls },
  ];
  return { ...defaultLeafnodeOptions, remotes };
}

function urlOf(at: number, port: number): LinkUrl {
  return { scheme: "nats", host: addressOf(at), port, user: "", password: "" };
}
