// Runs one random topology beside a single server with the same accounts. Every client has a twin
// on that server, which shows what the client should receive. Rounds of traffic alternate with
// reloads, restarts and partitions. The run ends with a lasting partial failure.

import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import { partitionLastingly } from "../cluster/lasting-partition.ts";
import { type DrawnLine, layLine, lineOfSeed } from "../host/drawn-line.ts";
import type { Received, SimulatedClient } from "../host/simulated-client.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { failLastingly, witnessed } from "../streams/support/lasting-failure.ts";
import {
  checkDeliveries,
  checkNoDuplicates,
  checkSharing,
  describeSubscriber,
  type Message,
  type Party,
  type Receipt,
  type Subscriber,
} from "./topology-checks.ts";
import {
  oracleConfig,
  pullSubject,
  restrictedKey,
  secretKey,
  serverConfig,
  userOf,
} from "./topology-config.ts";
import {
  describePlan,
  describeTopic,
  innerSubject,
  makePlan,
  outerSubject,
  type Plan,
  pickNaming,
  type Site,
  serversOf,
  subjectIn,
  type Topic,
} from "./topology-plan.ts";
import { relaysBetween } from "./topology-rules.ts";

const rounds = 3;
/**
 * After a start, a restart or a healed partition, every link and all interest must be in place
 * within this time.
 */
const healMillis = 2000;
/** Enough for a request and its response to cross the longest path. */
const settleMillis = 120;
/**
 * Over a line, each of the two times grows by this many round trips. A path may cross the line at
 * every hop.
 */
const lineRoundTrips = 8;
const burstSize = 120;
const keys = ["a", "a", restrictedKey, secretKey];

interface Client extends Party {
  readonly real: SimulatedClient;
  readonly twin: SimulatedClient;
}

export class TopologyRun {
  readonly history: string[] = [];
  readonly #servers: ConfiguredServers;
  /**
   * Independent of the simulation's numbers, so that a seed is the same scenario on every version
   * of the server.
   */
  readonly #random: SimulatedRandom;
  readonly #plan: Plan;
  readonly #clients: Map<string, Client> = new Map();
  readonly #subscribers: Map<Subscriber, readonly Disposable[]> = new Map();
  readonly #messages: Map<number, Message> = new Map();
  readonly #line: DrawnLine | null;
  readonly #settleMillis: number;
  readonly #healMillis: number;
  #lastNumber = 0;

  constructor(seed: number) {
    this.#servers = new ConfiguredServers(seed);
    this.#random = new SimulatedRandom(seed).fork();
    this.#plan = makePlan(this.#random);
    this.#line = lineOfSeed(seed, this.#plan.serverCount);
    const lineMillis = lineRoundTrips * (this.#line?.roundTripMillis ?? 0);
    this.#settleMillis = settleMillis + lineMillis;
    this.#healMillis = healMillis + lineMillis;
    this.history.push(...describePlan(this.#plan));
  }

  async play(): Promise<void> {
    const plan = this.#plan;
    // Without any delay, a forwarding loop would stop the clock instead of failing a check.
    this.#servers.delay(
      plan.serverCount,
      Math.max(1, this.#random.below(3)),
      this.#random.below(4),
    );
    const addresses = Array.from({ length: plan.serverCount }, (_, index) => ip(index));
    this.history.push(layLine(this.#servers.simulation.network, addresses, this.#line));
    this.#servers.start(this.#oracle, oracleConfig(plan));
    this.#forEachServer((index, site) =>
      this.#servers.start(index, serverConfig(plan, site, index)),
    );
    this.#changeSubscribers(12);
    await this.#awaitMesh();
    await this.#exchange();
    await this.#burst();
    if (plan.puller !== null) {
      await this.#pull(plan.puller);
    }
    for (let round = 0; round < rounds; round++) {
      this.#changeSubscribers(4);
      await (this.#random.isOne(2) ? this.#reload() : this.#fail());
      await this.#exchange();
    }
    await this.#failLastingly();
    await this.#awaitMesh();
    await this.#exchange();
  }

  get #oracle(): number {
    return this.#plan.serverCount;
  }

  #forEachServer(act: (index: number, site: Site) => void): void {
    for (const site of this.#plan.sites) {
      for (const index of serversOf(site)) {
        act(index, site);
      }
    }
  }

  // --- clients

  #clientIn(account: string, isRestricted = false): Client {
    const site = this.#random.pick(
      this.#plan.sites.filter((one) => one.accounts.includes(account)),
    );
    const server = this.#random.pick(serversOf(site));
    const user = userOf(account, isRestricted);
    return this.#clients.getOrInsertComputed(`${server} ${user}`, () => ({
      site,
      account,
      server,
      real: this.#servers.client(server, user),
      twin: this.#servers.client(this.#oracle, user),
    }));
  }

  #changeSubscribers(added: number): void {
    const random = this.#random;
    for (const subscriber of [...this.#subscribers.keys()].filter(() => random.isOne(4))) {
      this.#unsubscribe(subscriber);
    }
    for (let left = added; left > 0; left--) {
      const topic = random.pick(this.#plan.topics);
      const account = random.pick([...topic.accounts, ...topic.accounts.slice(-1)]);
      const isWide = random.isOne(6);
      const pattern = isWide
        ? random.pick([">", "*.*", "*.*.*"])
        : subjectIn(topic, account, random.pick(["*", "*", ...keys]));
      // Across a stream import, queue groups of one name are one group; across a service import
      // they are not.
      const isCommon = topic.kind === "stream" && !isWide && random.isOne(2);
      const queue = isCommon
        ? `common${topic.number}`
        : `${random.pick(["q", "q", "r"])}${account}`;
      const isPlain = random.isOne(2);
      const client = this.#clientIn(account, isPlain && random.isOne(5));
      this.#subscribe(client, pattern, isPlain ? "" : queue);
    }
  }

  #subscribe(client: Client, pattern: string, queue: string): Subscriber {
    const number = ++this.#lastNumber;
    const subscriber = { number, party: client, pattern, queue, received: [], receivedByTwin: [] };
    const real = client.real.subscribe(`${pattern} ${queue}`.trim(), (message) => {
      if (note(subscriber.received, message) && message.reply !== "") {
        client.real.publish(message.reply, `response ${number}`);
      }
    });
    const twin = client.twin.subscribe(pattern, (message) =>
      note(subscriber.receivedByTwin, message),
    );
    this.#subscribers.set(subscriber, [real, twin]);
    this.history.push(`added ${describeSubscriber(subscriber)}`);
    return subscriber;
  }

  #unsubscribe(subscriber: Subscriber): void {
    for (const subscription of this.#subscribers.get(subscriber) ?? []) {
      subscription[Symbol.dispose]();
    }
    this.#subscribers.delete(subscriber);
    this.history.push(`removed subscriber ${subscriber.number}`);
  }

  // --- traffic

  #publish(publisher: Client, topic: Topic, key: string, isRequest: boolean): Message {
    const id = ++this.#lastNumber;
    const subject = topic.kind === "service" ? outerSubject(topic, key) : innerSubject(topic, key);
    const message: Message = { id, topic, key, subject, publisher, isRequest, responders: [] };
    const reply = isRequest ? `_INBOX.request.${id}` : "";
    if (isRequest) {
      publisher.real.subscribe(reply, ({ body }) => {
        if (body !== "") {
          message.responders.push(Number(body.split(" ")[1]));
        }
      });
    }
    const headers = id % 5 === 0 ? "Kind: test\r\n" : "";
    publisher.real.publish(subject, `message ${id}`, reply, headers);
    publisher.twin.publish(subject, `message ${id}`, "", headers);
    this.#messages.set(id, message);
    return message;
  }

  /** Publishes a few messages on every topic, from up to two servers each. */
  async #publishSome(): Promise<void> {
    const random = this.#random;
    const senders = this.#plan.topics.flatMap((topic) => {
      const clients = [0, 1].map(() => this.#clientIn(topic.accounts[0] ?? "", random.isOne(8)));
      const distinct = new Map(clients.map((client) => [client.server, client]));
      return [...distinct.values()].map((client) => ({ client, topic }));
    });
    await this.#servers.run(this.#settleMillis);
    for (const { client, topic } of [...senders, ...senders, ...senders]) {
      this.#publish(client, topic, random.pick(keys), random.isOne(3));
    }
  }

  async #exchange(): Promise<void> {
    await this.#publishSome();
    await this.#servers.run(this.#settleMillis);
    this.#check(checkDeliveries);
  }

  #check(check: typeof checkDeliveries): void {
    const subscribers = [...this.#subscribers.keys()];
    check([...this.#messages.values()], subscribers);
    this.#messages.clear();
    for (const { received, receivedByTwin } of subscribers) {
      received.length = 0;
      receivedByTwin.length = 0;
    }
  }

  /** Sends enough messages to a new queue group to see whether its members share them. */
  async #burst(): Promise<void> {
    const topic = this.#random.pick(this.#plan.topics);
    const account = topic.accounts.at(-1) ?? "";
    const pattern = subjectIn(topic, account, "a");
    const members = Array.from({ length: 2 + this.#random.below(2) }, () =>
      this.#subscribe(this.#clientIn(account), pattern, "workers"),
    );
    const publisher = this.#clientIn(topic.accounts[0] ?? "");
    await this.#servers.run(this.#settleMillis);
    const sent = Array.from({ length: burstSize }, () =>
      this.#publish(publisher, topic, "a", false),
    );
    await this.#servers.run(this.#settleMillis);
    for (const first of sent.slice(0, 1)) {
      checkSharing(first, members);
    }
    this.#check(checkDeliveries);
  }

  /** A pull request whose client has unsubscribed must take no message from the next client. */
  async #pull(account: string): Promise<void> {
    const servers = this.#servers;
    const owner = servers.client(0, "A");
    const [first, second] = [this.#clientIn(account).real, this.#clientIn(account).real];
    await servers.run(this.#settleMillis);
    const stream = JSON.stringify({ name: "S", subjects: ["stored"], storage: "memory" });
    const config = { durable_name: "w", ack_policy: "explicit" };
    await servers.finish(owner.request("$JS.API.STREAM.CREATE.S", stream));
    const consumer = JSON.stringify({ stream_name: "S", config });
    await servers.finish(owner.request("$JS.API.CONSUMER.CREATE.S.w", consumer));
    // Any subscription that matches a pull's reply subject keeps the request alive.
    for (const subscriber of [...this.#subscribers.keys()].filter(({ pattern }) =>
      /^[*>]/.test(pattern),
    )) {
      this.#unsubscribe(subscriber);
    }
    const abandoned = first.subscribe("abandoned", () => undefined);
    first.publish(pullSubject, '{"batch":2}', "abandoned");
    await servers.run(this.#settleMillis);
    abandoned[Symbol.dispose]();
    await servers.run(this.#settleMillis);
    owner.publishAll(["stored", "stored", "stored"], "stored");
    let count = 0;
    second.subscribe("pulled", () => count++);
    second.publish(pullSubject, '{"batch":3}', "pulled");
    await servers.run(this.#settleMillis);
    if (count !== 3) {
      throw new Error(
        `a pull through an import got ${count} of 3 messages after an abandoned pull`,
      );
    }
  }

  // --- changes

  async #reload(): Promise<void> {
    const plan = this.#plan;
    const changed = plan.topics.filter(() => this.#random.isOne(2));
    for (const topic of changed) {
      topic.naming = pickNaming(this.#random, topic.kind);
      this.history.push(`reloaded ${describeTopic(topic)}`);
    }
    this.#servers.reload(this.#oracle, oracleConfig(plan));
    this.#forEachServer((index, site) => {
      if (changed.some(({ sites }) => sites.includes(site))) {
        this.#servers.reload(index, serverConfig(plan, site, index));
      }
    });
    await this.#servers.run(this.#settleMillis);
  }

  async #fail(): Promise<void> {
    const servers = this.#servers;
    const repair = this.#breakSomething();
    await this.#publishSome();
    await servers.run(this.#random.below(this.#random.isOne(4) ? 4000 : 300));
    repair();
    for (const { real } of this.#clients.values()) {
      // A client notices a rebooted machine only when it sends.
      real.ping();
    }
    await this.#awaitMesh();
    this.#check(checkNoDuplicates);
  }

  /**
   * A root cluster of three restarts with JetStream, and must serve the clients of all sites. Other
   * topologies have no majority.
   */
  async #failLastingly(): Promise<void> {
    const [servers, { sites }] = [this.#servers, this.#plan];
    const served = sites.filter(({ accounts }) => accounts.includes("A")).flatMap(serversOf);
    const [root] = sites;
    if (root?.clusters[0]?.length === 3) {
      const hub = serversOf(root);
      for (const index of hub) {
        servers.kill(index);
        servers.start(index, serverConfig({ ...this.#plan, hasJetStream: true }, root, index));
      }
      await this.#awaitMesh();
      const failing = failLastingly(witnessed(servers, "A"), {
        servers: served,
        victim: this.#random.pick(hub),
        cuttable: hub,
        account: "A",
        onFailure: ({ description }) => this.history.push(`lasting: ${description}`),
      });
      (await servers.finish(failing)).repair();
    } else if (served.length > 1) {
      this.history.push("lasting partition");
      const clients = new Map(served.map((at) => [at, servers.client(at, "A")]));
      await partitionLastingly(servers.simulation, clients, (from, to) =>
        relaysBetween(sites, from, to),
      );
    }
  }

  /** Returns the function that ends the failure. */
  #breakSomething(): () => void {
    const servers = this.#servers;
    const { network } = servers.simulation;
    const { serverCount, failsOver } = this.#plan;
    const victim = this.#random.below(serverCount);
    const others = Array.from({ length: serverCount }, (_, index) => ip(index)).filter(
      (address) => address !== ip(victim) && !this.#random.isOne(3),
    );
    const wanted = this.#random.pick(["kill", "power loss", "partition", "reset"] as const);
    // A hub keeps the link of a leaf node that vanished and came back elsewhere until a ping fails.
    const failure = wanted === "power loss" && failsOver ? "kill" : wanted;
    this.history.push(`${failure} of server ${victim}`);
    if (failure === "kill" || failure === "power loss") {
      servers[failure === "kill" ? "kill" : "losePower"](victim);
      return () => void servers.start(victim);
    }
    for (const other of others) {
      network[failure === "reset" ? "breakConnections" : "cut"](ip(victim), other);
    }
    return () => network.healAll();
  }

  async #awaitMesh(): Promise<void> {
    await this.#servers.run(this.#healMillis);
    this.#forEachServer((index, site) => {
      const missing = this.#missingLink(index, site);
      if (missing !== null) {
        const log = this.#servers.complaints(index).slice(-3).join("; ");
        throw new Error(`server ${index} lacks ${missing} after ${this.#healMillis} ms: ${log}`);
      }
    });
  }

  #missingLink(index: number, site: Site): string | null {
    const { gateways, leafnodes } = this.#servers.at(index);
    const hubLinks = [...leafnodes.leafnodes.joined].filter(({ isDialled }) => isDialled);
    if (!this.#servers.isMeshed(site.clusters.find((servers) => servers.includes(index)) ?? [])) {
      return "a route";
    }
    if (
      new Set(gateways.mesh.outbound.map(({ cluster }) => cluster)).size <
      site.clusters.length - 1
    ) {
      return "a gateway";
    }
    return hubLinks.length < site.linked.length ? "a link to its hub" : null;
  }
}

/**
 * Records a message of the run. Returns false for anything else that a wide subscription receives.
 */
function note(receipts: Receipt[], { subject, body }: Received): boolean {
  const isOfRun = body.startsWith("message ");
  if (isOfRun) {
    receipts.push({ id: Number(body.split(" ")[1]), subject });
  }
  return isOfRun;
}
