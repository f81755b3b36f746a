// Tests rolling restarts of two linked clusters while applications on one side use a stream on the
// other.

import { expect, spyOn, test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import type { LineConditions } from "../host/simulated-line.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const [hub, outer, edge] = [[0, 1, 2], [3, 4, 5], 6] as const;
const accounts = `no_auth_user: a, system_account: SYS
  accounts { SYS {}, A { jetstream: enabled, users: [
    { user: a, password: a }
    { user: inboxes, password: a, permissions { publish: "_INBOX.>", allow_responses: true } }
    { user: responses, password: a, permissions { allow_responses { max: -1 } } }
  ] } }`;
const urls = (servers: readonly number[], port: number, user = "a"): string =>
  `[${servers.map((at) => `"nats://${user}:a@${ip(at)}:${port}"`)}]`;
const remotes = (servers: readonly number[], user = "a", isIsolated = false): string =>
  `remotes: [{ account: A, urls: ${urls(servers, 7422, user)}, no_randomize: true, request_isolation: ${isIsolated} }]`;
const cluster = (name: string, servers: readonly number[]): string =>
  `${accounts}\ncluster { name: ${name}, port: 6222, routes: ${urls(servers, 6222)} }`;
const jetStream = 'jetstream { store_dir: "/data", domain: d }';
const listener = "leafnodes { port: 7422 }";
const toHub = `leafnodes { port: 7422, ${remotes(hub)} }`;

interface Layout {
  readonly ofHub: string;
  /** Null if the outer side is one leaf node with JetStream. */
  readonly ofOuter: string | null;
  /** One application uses these servers in turn, and the other a leaf node of theirs. */
  readonly entry: readonly number[];
  /** Of the one leaf node. If it is isolated, both applications use the hub. */
  readonly user?: string;
  readonly isIsolated?: boolean;
  /** It needs several slow turns to advertise its subscriptions. */
  readonly isBusy?: boolean;
}

const layouts = {
  "across a gateway": {
    ofHub: `${jetStream}, gateway { name: h, port: 7222 }`,
    ofOuter: `gateway { name: o, port: 7222, gateways: [{ name: h, urls: ${urls(hub, 7222)} }] }, ${listener}`,
    entry: outer,
  },
  "in the hub": { ofHub: `${jetStream}, ${listener}`, ofOuter: toHub, entry: outer },
  "in a leaf cluster": { ofHub: listener, ofOuter: `${jetStream}, ${toHub}`, entry: hub },
  "on a leaf node": { ofHub: listener, ofOuter: null, entry: hub },
  "on a busy leaf node": { ofHub: listener, ofOuter: null, entry: hub, isBusy: true },
  "on an isolated leaf node": { ofHub: listener, ofOuter: null, entry: hub, isIsolated: true },
  "on a leaf node that may send to inboxes": {
    ofHub: listener,
    ofOuter: null,
    entry: hub,
    user: "inboxes",
  },
  "on a leaf node that may only respond": {
    ofHub: listener,
    ofOuter: null,
    entry: hub,
    user: "responses",
  },
} satisfies Record<string, Layout>;

/** Publishes with a reply subject, and reads the stream with its own consumer. */
class Application {
  readonly client: SimulatedClient;
  readonly acks: number[] = [];
  readonly jobs: number[] = [];
  readonly responses: number[] = [];
  readonly errors: string[] = [];
  published = 0;

  constructor(client: SimulatedClient) {
    const { name } = client;
    this.client = client;
    client.subscribe(`_INBOX.acks${name}.*`, ({ subject, headers, body }) =>
      /"seq":[1-9]/.test(body)
        ? this.acks.push(Number(subject.split(".")[2]))
        : this.errors.push(headers + body),
    );
    client.subscribe(`_INBOX.jobs${name}`, ({ reply }) => {
      if (reply !== "") {
        this.jobs.push(Number(reply.split(".")[5]));
        client.publish(reply, "+ACK");
      }
    });
    client.subscribe(
      `_INBOX.api${name}.*`,
      ({ subject, headers }) =>
        headers.startsWith("NATS/1.0 503") || this.responses.push(Number(subject.split(".")[2])),
    );
  }

  step(): void {
    const { client } = this;
    if (client.isConnected) {
      client.publish("jobs", "job", `_INBOX.acks${client.name}.${++this.published}`);
      const request =
        this.published % 4 === 0 ? `CONSUMER.INFO.S.${client.name}` : "DIRECT.GET.S.jobs";
      client.publish(`$JS.d.API.${request}`, "", `_INBOX.api${client.name}.${this.published}`);
      this.pull();
    }
  }

  pull(batch = 8): void {
    const { name } = this.client;
    this.client.publish(
      `$JS.d.API.CONSUMER.MSG.NEXT.S.${name}`,
      `{"batch":${batch},"expires":300000000}`,
      `_INBOX.jobs${name}`,
    );
  }
}

/** The numbers up to `last` that do not occur exactly once, with their counts. */
function faultsOf(numbers: readonly number[], last: number): readonly string[] {
  const found = Map.groupBy(numbers, (number) => number);
  return Array.from(
    { length: last },
    (_, at) => `${at + 1}:${found.get(at + 1)?.length ?? 0}`,
  ).filter((one) => !one.endsWith(":1"));
}

/** The line between the hub and the outer side. The applications use about half of the thin one. */
const lines = {
  short: null,
  long: { roundTripMillis: 300 },
  thin: { roundTripMillis: 150, bitsPerSecond: 1_000_000 },
} satisfies Record<string, LineConditions | null>;

async function start(
  seed: number,
  { ofHub, ofOuter, entry, user = "a", isIsolated = false, isBusy }: Layout,
  line: LineConditions | null,
): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers(seed);
  for (let from = 0; from <= edge; from++) {
    for (let to = 0; to <= edge; to++) {
      const isNear = Math.floor(from / 3) === Math.floor(to / 3);
      const delayMillis = isNear ? 1 : 1 + ((seed * (from + to)) % 25);
      Object.assign(servers.simulation.network.link(ip(from), ip(to)), {
        delayMillis,
        jitterMillis: 3,
      });
    }
  }
  if (line !== null) {
    servers.simulation.network.connectSites(hub.map(ip), outer.map(ip), line);
  }
  for (const at of hub) {
    servers.start(at, `${cluster("h", hub)}\n${ofHub}`);
  }
  for (const at of ofOuter === null ? [outer[0]] : outer) {
    servers.start(
      at,
      ofOuter === null
        ? `${accounts}, ${jetStream}, leafnodes { ${remotes(hub, user, isIsolated)} }`
        : `${cluster("o", outer)}\n${ofOuter}`,
    );
  }
  servers.start(edge, `${accounts}\nleafnodes { ${remotes(entry)} }`);
  if (isBusy) {
    const { timers } = servers.host(outer[0]);
    spyOn(timers, "endOfTurn").mockImplementation((action) => void timers.after(3, action));
    const client = servers.client(outer[0]);
    for (let at = 0; at < 10_000; at++) {
      client.subscribe(`device.${at}`, () => undefined);
    }
  }
  await servers.run(line === null ? 4000 : 6000);
  return servers;
}

async function restartAll(
  servers: ConfiguredServers,
  restarted: readonly number[],
  { entry, ofOuter, isIsolated }: Layout,
  isShort: boolean,
): Promise<readonly Application[]> {
  let dials = 0;
  const clients = [
    servers.client(() => entry[dials++ % 3] ?? 0),
    servers.client(isIsolated ? () => entry[dials++ % 3] ?? 0 : edge),
  ];
  const applications = clients.map((client) => new Application(client));
  const stranger = servers.client(edge);
  const operator = servers.client(entry === hub ? outer[0] : hub[0]);
  await servers.run(50);
  const api = (subject: string, body: object): Promise<unknown> =>
    servers.finish(operator.request(`$JS.API.${subject}`, JSON.stringify(body), "", 10_000));
  await api("STREAM.CREATE.S", {
    name: "S",
    subjects: ["jobs"],
    allow_direct: true,
    num_replicas: ofOuter === null ? 1 : 3,
  });
  for (const { name } of clients) {
    await api(`CONSUMER.CREATE.S.${name}`, {
      stream_name: "S",
      config: { durable_name: name, ack_policy: "explicit", ack_wait: isShort ? 1.5e9 : 6e9 },
    });
  }
  await servers.run(1000);
  using _load = servers.simulation.time.every(isShort ? 10 : 25, () => {
    for (const application of applications) {
      application.step();
    }
    if (isIsolated) {
      // None of these may reach the stream.
      stranger.publish("jobs", "foreign");
      stranger.publish("$JS.d.API.STREAM.DELETE.S", "", "foreign");
    }
  });
  for (const at of restarted) {
    await servers.run(300);
    await servers.finish(servers.at(at).stop());
    servers.kill(at);
    servers.start(at);
    await servers.run(isShort ? 1500 : 3300);
  }
  return applications;
}

const restarts = [
  ["outer cluster", "across a gateway", outer],
  ["hub", "across a gateway", hub],
  ["outer cluster", "in the hub", outer],
  ["hub", "in the hub", hub],
  ["outer cluster", "in a leaf cluster", outer],
  ["hub", "in a leaf cluster", hub],
  ["hub", "on a leaf node", hub],
  ["hub", "on a busy leaf node", hub],
  ["hub", "on an isolated leaf node", hub],
  ["hub", "on a leaf node that may send to inboxes", hub],
  ["hub", "on a leaf node that may only respond", hub],
] as const;

const cases = Object.entries(lines).flatMap(([name, line]) =>
  restarts.map(([side, place, restarted]) => [side, place, name, { restarted, line }] as const),
);
/**
 * Several API requests are still on their way to a stopping server of the leaf cluster when a near
 * hub would have confirmed its move.
 */
const farLeaves = { restarted: outer, line: { roundTripMillis: 500 } };

test.each([...cases, ["outer cluster", "in a leaf cluster", "very long", farLeaves] as const])(
  "a restart of the %s loses and repeats no response or delivery of a stream %s, on a %s line",
  async (_side, place, _name, { restarted, line }) => {
    for (const seed of seeds(line === null ? 2 : 1)) {
      const servers = await start(seed, layouts[place], line);
      const applications = await restartAll(servers, restarted, layouts[place], line === null);
      const stored = applications.reduce((sum, { published }) => sum + published, 0);
      for (const application of applications) {
        application.pull(stored);
      }
      await servers.run(line === null ? 1000 : 9000);
      const found = applications.map(({ errors, acks, responses, jobs, published }) =>
        [
          errors,
          faultsOf(acks, published),
          faultsOf(responses, published),
          [...faultsOf(jobs, stored), ...jobs.filter((job) => job > stored)],
        ].map(String),
      );
      expect(found, `seed ${seed}`).toEqual([
        ["", "", "", ""],
        ["", "", "", ""],
      ]);
    }
  },
  600_000,
);
