// One simulated run of planned stops and step-downs with drawn subjects and subscribers, in a
// cluster with leaf nodes or a gateway. No subscription, queue group or stream may get a core
// message twice.

import { hasLastingFailure } from "../host/partial-failure.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import { runSeeds } from "../run-seeds.ts";
import { failLastingly, witnessed } from "../streams/support/lasting-failure.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const hub = [0, 1, 2];
const outer = [3, 4];
const subjectsPerRun = 10;
const eventsPerRun = 2;
/** Longer than a message needs for the longest path. */
const slowReconnectMillis = 200;
const prefixes = ["_INBOX", "_INBOX", "_INBOX_app", "_R_", "till"];
const layouts = ["cluster", "leaf nodes", "leaf cluster", "gateway"] as const;
type Layout = (typeof layouts)[number];

/** Account B sees the messages of account A under the prefix `_INBOX`. */
const accounts = `
  lame_duck_grace_period: "100ms"
  system_account: SYS
  accounts {
    SYS {}
    A { jetstream: enabled, users: [{ user: a, password: a }], exports: [{ stream: "*.*.*" }] }
    B { users: [{ user: b, password: b }], imports: [{ stream: { account: A, subject: "*.*.*" }, prefix: _INBOX }] }
  }`;

function configOf(layout: Layout, at: number): string {
  const urls = (servers: readonly number[], port: number, login = ""): string =>
    servers.map((one) => `"nats://${login}${ip(one)}:${port}"`).join();
  const [name, members] = hub.includes(at) ? ["hub", hub] : ["outer", outer];
  const cluster = `cluster { name: ${name}, port: 6222, routes: [${urls(members, 6222)}] }`;
  const gateway = `gateway { name: ${name}, port: 7222, gateways: [{ name: hub, urls: [${urls(hub, 7222)}] }] }`;
  const remote = `leafnodes { remotes: [{ account: A, urls: [${urls(hub, 7422, "a:a@")}] }] }`;
  const ofLeaves = name === "hub" ? "leafnodes { port: 7422 }" : remote;
  return [
    accounts,
    name === "hub" ? 'jetstream { store_dir: "/data" }' : "",
    name === "hub" || layout !== "leaf nodes" ? cluster : "",
    layout === "gateway" ? gateway : ofLeaves,
  ].join("\n");
}

export class DrainRun {
  readonly history: string[] = [];
  readonly #servers: ConfiguredServers;
  readonly #random: ConfiguredServers["simulation"]["random"];
  readonly #layout: Layout;
  readonly #hasLastingFailure: boolean;
  readonly #places: readonly number[];
  readonly #subjects: readonly string[];
  readonly #streams: string[] = [];
  /** The bodies that each subscription, queue group and stream has received. */
  readonly #received: Map<string, string[]> = new Map();

  constructor(seed: number) {
    this.#servers = new ConfiguredServers(seed);
    const { random } = this.#servers.simulation;
    this.#random = random;
    this.#layout = layouts[seed % layouts.length] ?? "cluster";
    this.#hasLastingFailure = hasLastingFailure(Math.ceil(seed / layouts.length));
    this.#places = this.#layout === "cluster" ? hub : [...hub, ...outer];
    this.#subjects = Array.from({ length: subjectsPerRun }, (_, at) => {
      const id = `${at}`.padEnd(random.pick([3, 22, 22]), "x");
      return `${random.pick(prefixes)}.${id}.last${at}`;
    });
    this.#note(`drain, seed ${seed}: ${this.#layout}`);
  }

  async run(): Promise<void> {
    const [servers, random] = [this.#servers, this.#random];
    await this.#start();
    const operator = this.#client(1);
    for (const subject of this.#subjects.filter((_, at) => at === 0 || random.below(6) === 0)) {
      await this.#addStream(operator, subject);
    }
    const publishers = this.#places.map((at) => this.#client(at));
    let published = 0;
    const load = servers.simulation.time.every(10, () => {
      for (const subject of this.#subjects) {
        const publisher = random.pick(publishers);
        publisher.publish(subject, `${published++} of ${publisher.name} at ${this.#millis} ms`);
      }
    });
    for (let event = 0; event < eventsPerRun; event++) {
      await this.#restart(random.pick(this.#places), operator);
    }
    load[Symbol.dispose]();
    if (this.#hasLastingFailure) {
      const failing = failLastingly(witnessed(servers, "a"), {
        servers: this.#places,
        victim: random.pick(hub),
        account: "A",
        onFailure: ({ description }) => this.#note(description),
      });
      (await servers.finish(failing)).repair();
    }
    for (const name of this.#streams) {
      const subject = `stored.${name}`;
      this.#record(operator, subject, `stream ${name}`);
      const config = { name: "reader", deliver_subject: subject, ack_policy: "none" };
      await this.#ask(operator, `CONSUMER.CREATE.${name}.reader`, { stream_name: name, config });
    }
    await servers.run(1000);
    this.#check();
  }

  async #start(): Promise<void> {
    for (const from of this.#places) {
      for (const to of this.#places) {
        const link = this.#servers.simulation.network.link(ip(from), ip(to));
        link.delayMillis = this.#random.pick([1, 1, 1, 5, 40]);
      }
      this.#servers.start(from, configOf(this.#layout, from));
    }
    await this.#servers.run(4000);
  }

  async #addStream(operator: SimulatedClient, subject: string): Promise<void> {
    const [prefix, id, last] = subject.split(".");
    const name = `S${this.#streams.length}`;
    // The subjects of two streams may not overlap.
    const patterns =
      name === "S0" ? [`${prefix}.${id}.*`, `${prefix}.${id}.>`, `${prefix}.*.${last}`] : [subject];
    const config = { name, subjects: [this.#random.pick(patterns)], num_replicas: 3 };
    this.#note(JSON.stringify(config));
    this.#streams.push(name);
    await this.#ask(operator, `STREAM.CREATE.${name}`, config);
  }

  /**
   * Each subject has a subscriber that the stop may affect. Others come and go before and during
   * the stop.
   */
  async #restart(at: number, operator: SimulatedClient): Promise<void> {
    const [servers, random] = [this.#servers, this.#random];
    const { time } = servers.simulation;
    using subscribers = new DisposableStack();
    for (const subject of this.#subjects) {
      const inbox = random.pick([
        subject,
        subject.replace(/\w+$/, "*"),
        subject.replace(/\w+$/, "*"),
      ]);
      subscribers.use(this.#subscribe(random.pick([at, at, random.pick(this.#places)]), inbox, ""));
      for (let others = random.below(3); others > 0; others--) {
        const join = (): void => {
          const pattern = random.pick([inbox, this.#patternOf(subject), this.#patternOf(subject)]);
          const queue = random.pick(["", "", "q"]);
          const other = subscribers.use(this.#subscribe(random.pick(this.#places), pattern, queue));
          time.after(random.pick([random.below(100), random.below(1500), 60_000]), () =>
            other[Symbol.dispose](),
          );
        };
        subscribers.use(time.after(random.pick([0, 700 + random.below(800)]), join));
      }
    }
    for (const name of this.#streams) {
      time.after(
        random.below(1500),
        () => void operator.request(`$JS.API.STREAM.LEADER.STEPDOWN.${name}`),
      );
    }
    await servers.run(200);
    if (random.below(3) === 0) {
      this.#note(`lame duck mode of s${at}`);
      servers.at(at).lameDuck();
      await servers.run(random.below(1000));
    }
    this.#note(`stop of s${at}`);
    await servers.finish(servers.at(at).stop());
    servers.kill(at);
    servers.start(at);
    await servers.run(1500);
  }

  /** A wildcard for all subjects is rare, because nothing is kept while it exists. */
  #patternOf(subject: string): string {
    const [prefix, id, last] = subject.split(".");
    return this.#random.pick(
      this.#random.below(15) === 0
        ? [">", `${prefix}.>`]
        : [subject, `${prefix}.${id}.*`, `${prefix}.${id}.>`, `*.${id}.*`, `${prefix}.*.${last}`],
    );
  }

  #subscribe(at: number, pattern: string, queue: string): Disposable {
    const isImported = queue === "" && this.#random.below(5) === 0;
    const client = this.#client(at, isImported ? "b" : "a");
    const subject = isImported ? `_INBOX.${pattern}` : `${pattern} ${queue}`.trim();
    // A message may reach a member of the same group in each cluster.
    const name = queue === "" ? client.name : `${queue}${hub.includes(at) ? "" : client.name}`;
    this.#note(`${client.name} subscribes to ${subject}`);
    this.#record(client, subject, name);
    return { [Symbol.dispose]: (): void => client.close() };
  }

  #record(client: SimulatedClient, subject: string, name: string): void {
    const bodies = this.#received.get(name) ?? [];
    this.#received.set(name, bodies);
    // As with nats-server, a client that reconnects faster than a message spreads can meet that
    // message on both servers.
    const mayOvertake = name === client.name && client.reconnectMillis < slowReconnectMillis;
    client.subscribe(subject, ({ body }) => {
      if (/^\d+ of /.test(body)) {
        bodies.push(mayOvertake ? `${body}, on connection ${client.connections}` : body);
      }
    });
  }

  /** The client fails over within the hub, or within the outer servers. */
  #client(first: number, user = "a"): SimulatedClient {
    const random = this.#random;
    let name = "";
    const client = this.#servers.client(() => {
      const at = name === "" ? first : random.pick(hub.includes(first) ? hub : outer);
      this.#note(`${name || "a new client"} dials s${at}`);
      return at;
    }, user);
    name = client.name;
    client.reconnectMillis = random.pick([1, 10, slowReconnectMillis]);
    client.language = random.pick(["go", "go", "nats.js"]);
    return client;
  }

  async #ask(client: SimulatedClient, api: string, body: object): Promise<void> {
    for (let attempt = 0; attempt < 20; attempt++) {
      const reply = await this.#servers.finish(
        client.request(`$JS.API.${api}`, JSON.stringify(body)),
      );
      if (reply?.body.includes('"created"') === true) {
        return;
      }
      await this.#servers.run(500);
    }
    throw new Error(`${api} does not succeed`);
  }

  #check(): void {
    for (const [name, bodies] of this.#received) {
      const repeated = bodies.toSorted().filter((body, at, sorted) => body === sorted[at - 1]);
      if (repeated.length > 0) {
        throw new Error(`${name} got ${repeated.length} messages twice, such as ${repeated[0]}`);
      }
      if (name.startsWith("stream") && bodies.length === 0) {
        throw new Error(`${name} has stored nothing`);
      }
    }
  }

  get #millis(): number {
    return Math.round(this.#servers.simulation.time.monotonicMillis());
  }

  #note(text: string): void {
    this.history.push(`${this.#millis} ms: ${text}`);
  }
}

if (import.meta.main) {
  process.exit(await runSeeds((seed) => new DrainRun(seed)));
}
