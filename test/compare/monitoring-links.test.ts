// Compares monitoring with nats-server on a supercluster with JWT accounts, JetStream and a leaf
// node. Every endpoint, system request and event must have the same fields and types, except for
// the differences in docs/compatibility.md.

import { expect, test } from "bun:test";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { DeafListener } from "../support/deaf-listener.ts";
import { leafnodePortOf } from "../support/leafnode-pair.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { Supercluster } from "../support/supercluster.ts";
import { TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";
import {
  differences,
  type SystemRequest,
  shapeOfText,
  type Told,
  tellPages,
  tellRequests,
} from "./told.ts";

const limitMillis = 60_000;
const operator = new TestOperator();
const app = operator.account("APP");
const guest = operator.account("GUEST");
const jetStream = { mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 };
const accounts = operator.config({
  [app.id]: app.token({
    tags: ["team:a"],
    limits: jetStream,
    exports: [
      { subject: "news.>", type: "stream" },
      { subject: "help", type: "service", service_latency: { sampling: 100, results: "latency" } },
    ],
    mappings: { old: [{ subject: "new" }] },
  }),
  [guest.id]: guest.token({
    imports: [
      { account: app.id, subject: "news.>", type: "stream" },
      { account: app.id, subject: "help", type: "service" },
    ],
  }),
});
const credentials = {
  s: operator.system.credentials({}, { name: "sys" }),
  a: app.credentials({ tags: ["role:x"], pub: { deny: ["no"] } }, { name: "ann" }),
  g: guest.credentials({}, { name: "gus" }),
};

const pages: readonly string[] = [
  "/varz",
  "/connz?subs=detail&auth=1",
  "/connz?state=closed&auth=1&subs=1",
  "/routez?subs=1",
  "/routez?subs=detail",
  "/gatewayz",
  `/gatewayz?acc_name=${app.id}&subs=detail`,
  "/gatewayz?accs=1&subs=1",
  "/leafz?subs=1",
  `/subsz?subs=1&acc=${app.id}`,
  "/accountz",
  `/accountz?acc=${app.id}`,
  `/accountz?acc=${guest.id}`,
  "/accstatz?unused=1",
  "/jsz?accounts=1&streams=1&consumers=1&config=1&raft=1",
  "/healthz?details=1",
  "/raftz",
];

const requests: readonly SystemRequest[] = [
  ...["IDZ", "STATSZ", "VARZ", "ROUTEZ", "GATEWAYZ", "LEAFZ", "ACCOUNTZ", "JSZ", "HEALTHZ"].map(
    (page) => [`SERVER.ID.${page}`, "s", ""] as const,
  ),
  ["SERVER.ID.CONNZ", "s", { auth: true }],
  ...["SUBSZ", "CONNZ", "LEAFZ", "INFO", "STATZ", "CONNS"].map(
    (page) => [`ACCOUNT.${app.id}.${page}`, "s", { server_name: "east1" }] as const,
  ),
  ["ACCOUNT.PING.CONNZ", "a", { server_name: "east1", auth: true }],
  ["ACCOUNT.PING.STATZ", "a", { server_name: "east1" }],
];

/** A leaf node of nats-server responds to these too, so they are sent before it connects. */
const userRequests: readonly SystemRequest[] = [
  ["USER.INFO", "a", ""],
  ["USER.INFO", "g", ""],
];

/** Fields that differ on purpose, by their path in any response. */
const meant: readonly RegExp[] = [
  /\.git_commit\b/,
  // Midge does not report the algorithms of its keys.
  /\.key_algorithms\b/,
  /\.(?:jwt|decoded_jwt|trusted_operators_jwt|trusted_operators_claim)\b/,
  /\.(?:sync_always|oldest_unfinished)\b/,
  // Only Midge opens a second gateway connection.
  /\.system_connection\b/,
  // These depend on timing, or on which server was elected.
  /\.(?:rtt|inflight|leader_since|last_seen|last_replicated_index|lag|pending\w*)\b/,
  /\.(?:replicas|streams_leader|consumers_leader|last_active|last_duration|voted_for)\b/,
];

/**
 * nats-server also announces the connections of the system account when servers request them. The
 * fields of a STATSZ event depend on when it was sent, so only the response to the request is
 * compared.
 */
const notCompared = new RegExp(`^event .*(?:${operator.system.id}|STATSZ)`);

function join(server: ServerProcess, user: keyof typeof credentials): Promise<NatsConnection> {
  const authenticator = credsAuthenticator(credentials[user]);
  return connect({ servers: server.url, authenticator, name: user, reconnect: false });
}

/**
 * Collects the fields of the events, by subject and by the kind of connection that they describe.
 */
function gatherEvents(client: NatsConnection, subjects: string, events: Told): void {
  client.subscribe(subjects, {
    callback: (_error, message) => {
      const subject = message.subject.replace(/\bN[A-Z2-7]{55}\b/, "ID");
      const kind = /"kind":"(\w+)"/.exec(message.string())?.[1] ?? "";
      const name = `event ${subject} ${kind}`.trim();
      events.set(name, [
        ...new Set([...(events.get(name) ?? []), ...shapeOfText(message.string())]),
      ]);
    },
  });
}

async function startLeafnode(
  command: readonly string[],
  hub: ServerProcess,
): Promise<ServerProcess> {
  const port = await leafnodePortOf(hub);
  return await ServerProcess.start({
    command,
    limitMillis,
    monitoring: true,
    files: { "app.creds": new TextDecoder().decode(credentials.a) },
    config: `server_name: edge
      leafnodes { remotes: [{ url: "nats://127.0.0.1:${port}", credentials: app.creds }] }`,
  });
}

/** Repeats a request until it gets a response without an error. */
async function untilAnswered(client: NatsConnection, subject: string, body = ""): Promise<void> {
  await waitUntil(
    `a response to ${subject}`,
    () =>
      client.request(subject, body, { timeout: 2000 }).then(
        (reply) => !reply.string().includes('"error"'),
        () => false,
      ),
    limitMillis,
  );
}

async function useJetStream(client: NatsConnection): Promise<void> {
  const stream = { name: "S", subjects: ["s"], num_replicas: 2 };
  const consumer = { stream_name: "S", config: { durable_name: "C", ack_policy: "explicit" } };
  await untilAnswered(client, "$JS.API.STREAM.CREATE.S", JSON.stringify(stream));
  await untilAnswered(client, "$JS.API.CONSUMER.CREATE.S.C", JSON.stringify(consumer));
  await untilAnswered(client, "s", "stored");
  const pull = { timeout: limitMillis, noMux: true };
  const delivery = await client.request("$JS.API.CONSUMER.MSG.NEXT.S.C", "", pull);
  await untilAnswered(client, delivery.reply ?? "", "+ACK");
}

async function observe(command: readonly string[], route: string): Promise<Told> {
  const east = `${accounts}\njetstream { store_dir: data }\nleafnodes { listen: "127.0.0.1:-1" }`;
  await using all = await Supercluster.start([
    { name: "east", commands: [command, command], config: east, route },
    { name: "west", commands: [command], config: accounts },
  ]);
  const hub = all.at("east", 1);
  const events: Told = new Map();
  const system = await join(hub, "s");
  gatherEvents(system, "$SYS.ACCOUNT.>", events);
  gatherEvents(system, "$SYS.SERVER.>", events);
  await system.flush();
  const [local, visitor] = [await join(hub, "a"), await join(hub, "g")];
  const clients = new Map(Object.entries({ s: system, a: local, g: visitor }));
  const told: Told = new Map();
  await tellRequests(clients, userRequests, told, limitMillis);
  await using edge = await startLeafnode(command, hub);
  const remotes = {
    route: await join(all.at("east", 0), "a"),
    gateway: await join(all.at("west"), "a"),
    leaf: await connect({ servers: edge.url, reconnect: false }),
    help: local,
  };
  for (const [subject, client] of Object.entries(remotes)) {
    client.subscribe(subject, { callback: (_error, message) => void message.respond("ok") });
    client.subscribe(`${subject}.work`, { queue: "q" });
    await untilAnswered(subject === "help" ? visitor : local, subject, "ping");
  }
  await useJetStream(local);
  await (await join(hub, "g")).close();
  await connect({ servers: hub.url, reconnect: false }).catch(() => undefined);
  const awaited = (name: string): Promise<unknown> =>
    waitUntil(name, () => events.has(`event $SYS.${name}`), limitMillis);
  await awaited(`ACCOUNT.${guest.id}.DISCONNECT Client`);

  const health = `http://127.0.0.1:${hub.monitoringPort}/healthz`;
  await waitUntil("a healthy hub", async () => (await fetch(health)).ok, limitMillis);
  await tellPages(hub, pages, told);
  await tellRequests(clients, requests, told, limitMillis);
  for (const [name, server] of Object.entries({ edge, west: all.at("west") })) {
    const own: Told = new Map();
    await tellPages(server, ["/varz", "/leafz?subs=1", "/gatewayz", "/accstatz", "/jsz"], own);
    for (const [page, fields] of own) {
      told.set(`${name} ${page}`, fields);
    }
  }

  await Promise.all(Object.values(remotes).map((client) => client.close()));
  edge.signal("SIGTERM");
  await awaited(`ACCOUNT.${app.id}.DISCONNECT Leafnode`);
  all.at("east", 0).signal("SIGTERM");
  await awaited("SERVER.ID.SHUTDOWN");
  await Promise.all([system.close(), visitor.close()]);
  return new Map([...told, ...events]);
}

test.skipIf(!hasReference)(
  `monitoring of a supercluster with a leaf node has the fields of nats-server${skipNote}`,
  async () => {
    // nats-server runs JetStream in a cluster only if a route is configured. Midge would wait for
    // that server.
    using unused = new DeafListener();
    const theirs = await observe(referenceCommand, `nats://127.0.0.1:${unused.port}`);
    const ours = await observe(serverCommand(), "");
    expect(differences(ours, theirs, meant, notCompared)).toEqual([]);
  },
  5 * limitMillis,
);
