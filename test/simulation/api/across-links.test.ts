// Sends JetStream API requests into a supercluster through leaf nodes, and through a service import
// across a gateway. Each request must take effect once and get exactly one reply.

import { expect, test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";

const clusters = { east: [0, 1, 2], west: [3, 4] };
const [eastLeaf, westLeaf] = [5, 6];
const settleMillis = 5000;
const testMillis = 60_000;
const errors = { nameInUse: 10_058, notFound: 10_059, subjectOverlap: 10_065 };

interface Reply {
  readonly error?: { readonly err_code: number };
  readonly config?: { readonly max_msgs: number };
  readonly cluster?: { readonly name: string };
  readonly seq?: number;
  readonly purged?: number;
  readonly success?: boolean;
}

/** Account APP uses the JetStream of account STORE through imports. */
const accounts = `system_account: SYS
  accounts {
    SYS { users: [{ user: SYS, password: SYS }] }
    STORE {
      jetstream: enabled, users: [{ user: STORE, password: STORE }]
      exports: [{ service: "$JS.API.>" }, { service: "data.>" }]
    }
    APP {
      users: [{ user: APP, password: APP }]
      imports: [
        { service: { account: STORE, subject: "$JS.API.>" }, to: "JS.store.API.>" }
        { service: { account: STORE, subject: "data.>" } }
      ]
    }
  }\n`;

const withDomain = (domain: string): string =>
  `jetstream { store_dir: "/data"${domain === "" ? "" : `, domain: ${domain}`} }\n`;

function urls(indexes: readonly number[], port: number): string {
  return `[${indexes.map((index) => `"nats://${ip(index)}:${port}"`)}]`;
}

/** Starts both clusters, each with its JetStream configuration. */
function supercluster(seed: number, east: string, west: string): ConfiguredServers {
  const servers = new ConfiguredServers(seed);
  const gateways = Object.entries(clusters).map(
    ([name, members]) => `{ name: ${name}, urls: ${urls(members, 7222)} }`,
  );
  for (const [name, members] of Object.entries(clusters)) {
    for (const index of members) {
      const links = `cluster { name: ${name}, listen: "0.0.0.0:6222", routes: ${urls(members, 6222)} }
        gateway { name: ${name}, listen: "${ip(index)}:7222", gateways: [${gateways}] }
        leafnodes { listen: "0.0.0.0:7422", no_advertise: true }\n`;
      servers.start(index, accounts + links + (name === "east" ? east : west));
    }
  }
  servers.delay(westLeaf + 1, 1, 5);
  return servers;
}

/** Sends requests and keeps every reply to each. */
class Requester {
  readonly replies: Map<string, Reply[]> = new Map();
  readonly client: SimulatedClient;
  readonly #prefix: string;
  readonly #waiting: Map<string, (reply: Reply) => void> = new Map();

  constructor(client: SimulatedClient, prefix: string) {
    this.client = client;
    this.#prefix = prefix;
    client.subscribe(`replies.${client.name}.>`, ({ subject, headers, body }) => {
      const reply = JSON.parse(body || JSON.stringify({ error: headers })) as Reply;
      this.replies.get(subject)?.push(reply);
      this.#waiting.get(subject)?.(reply);
    });
  }

  request(subject: string, body = ""): Promise<Reply> {
    const inbox = `replies.${this.client.name}.${this.replies.size}.${subject}`;
    this.replies.set(inbox, []);
    this.client.publish(subject, body, inbox);
    return new Promise((resolve) => this.#waiting.set(inbox, resolve));
  }

  stream(verb: string, name: string, config?: object): Promise<Reply> {
    const body = config === undefined ? "" : JSON.stringify({ name, ...config });
    return this.request(`${this.#prefix}.STREAM.${verb}.${name}`, body);
  }
}

function errorCodes(replies: readonly Reply[]): readonly number[] {
  return replies.map(({ error }) => (error === undefined ? 0 : error.err_code)).sort();
}

/** Creates, updates, purges and deletes a stream, which must be placed in `cluster`. */
async function lifecycle(requester: Requester, replicas: number, cluster: string): Promise<void> {
  const name = `${requester.client.name}-R${replicas}`;
  const config = { subjects: [`data.${name}`], num_replicas: replicas };
  expect(await requester.stream("CREATE", name, config)).toMatchObject({
    cluster: { name: cluster },
  });
  expect(await requester.request(`data.${name}`, "one")).toMatchObject({ seq: 1 });
  expect(await requester.request(`data.${name}`, "two")).toMatchObject({ seq: 2 });
  expect(await requester.stream("UPDATE", name, { ...config, max_msgs: 7 })).toMatchObject({
    config: { max_msgs: 7 },
  });
  expect(await requester.stream("PURGE", name)).toMatchObject({ success: true, purged: 2 });
  expect(await requester.stream("DELETE", name)).toMatchObject({ success: true });
  expect(errorCodes([await requester.stream("INFO", name)])).toEqual([errors.notFound]);
}

/** Of two concurrent creates for one subject, or for one name, exactly one succeeds. */
async function race(requesters: readonly Requester[]): Promise<void> {
  const forSubject = requesters.map((one, at) =>
    one.stream("CREATE", `SUBJECT${at}`, { subjects: ["data.contested"] }),
  );
  const forName = requesters.map((one, at) =>
    one.stream("CREATE", "NAME", { subjects: [`data.name${at}`] }),
  );
  expect(errorCodes(await Promise.all(forSubject))).toEqual([0, errors.subjectOverlap]);
  expect(errorCodes(await Promise.all(forName))).toEqual([0, errors.nameInUse]);
}

/**
 * `westCluster` is where an R1 stream of the western client belongs. Only the east has enough
 * servers for R3.
 */
async function check(
  servers: ConfiguredServers,
  east: Requester,
  west: Requester,
  westCluster: string,
): Promise<void> {
  await servers.run(settleMillis);
  await servers.finish(lifecycle(east, 1, "east"));
  await servers.finish(lifecycle(west, 1, westCluster));
  await servers.finish(lifecycle(east, 3, "east"));
  await servers.finish(lifecycle(west, 3, "east"));
  await servers.finish(race([east, west]));
  await servers.run(settleMillis);
  const replies = [...east.replies, ...west.replies];
  expect(replies.filter(([, all]) => all.length !== 1)).toEqual([]);
}

const leafnodeCases = [
  {
    name: "with its own JetStream domain",
    hub: withDomain("hub"),
    leaf: withDomain("edge"),
    prefix: "$JS.hub.API",
  },
  {
    name: "without JetStream that names the hub's domain",
    hub: withDomain("hub"),
    leaf: "",
    prefix: "$JS.hub.API",
  },
  {
    name: "without JetStream whose hub has no domain",
    hub: `${withDomain("")}default_js_domain { STORE: "" }\n`,
    leaf: 'default_js_domain { STORE: "" }\n',
    prefix: "$JS.API",
  },
];

for (const { name, hub, leaf, prefix } of leafnodeCases) {
  test.each(seeds(1))(
    `requests through a leaf node ${name} get one reply, and place streams near it (seed %d)`,
    async (seed) => {
      const servers = supercluster(seed, hub, hub);
      const requesterAt = (index: number, hubIndex: number): Requester => {
        const remote = `{ url: "nats://STORE:STORE@${ip(hubIndex)}:7422", account: STORE }`;
        const account = `accounts { STORE { users: [{ user: STORE, password: STORE }] } }\n`;
        servers.start(index, `${account}${leaf}leafnodes { remotes: [${remote}] }`);
        return new Requester(servers.client(index, "STORE"), prefix);
      };
      await check(servers, requesterAt(eastLeaf, 1), requesterAt(westLeaf, 4), "west");
    },
    testMillis,
  );
}

for (const [name, west, westCluster] of [
  ["with", withDomain(""), "west"],
  ["without", "", "east"],
] as const) {
  test.each(seeds(1))(
    `requests through a service import, from a cluster ${name} JetStream, get one reply (seed %d)`,
    async (seed) => {
      const servers = supercluster(seed, withDomain(""), west);
      const requesterAt = (index: number): Requester =>
        new Requester(servers.client(index, "APP"), "JS.store.API");
      await check(servers, requesterAt(1), requesterAt(4), westCluster);
    },
    testMillis,
  );
}
