// Tests administrative requests to a three-server cluster, especially rejected ones. Each response
// must match that of nats-server and arrive once.

import { expect, test } from "bun:test";
import { connect, type NatsConnection, type Subscription } from "@nats-io/transport-node";
import { ServerMesh } from "../support/server-mesh.ts";
import { serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const accounts = `
accounts {
  SYS { users: [{ user: sys, password: sys }] }
  APP { jetstream: enabled, users: [{ user: app, password: app }] }
  LIM {
    jetstream: { max_file: 20M, max_streams: 2 }
    users: [{ user: lim, password: lim }]
  }
}
system_account: SYS`;

const stream = { name: "S", subjects: ["s.*"], num_replicas: 3 };
const alone = { name: "O", subjects: ["o.*"], num_replicas: 1 };
const consumer = { stream_name: "S", config: { durable_name: "C", ack_policy: "explicit" } };

const limited = (name: string, replicas: number, bytes: number): Request => {
  const config = { name, subjects: [name], num_replicas: replicas, max_bytes: bytes };
  return ["lim", `STREAM.CREATE.${name}`, JSON.stringify(config)];
};

type Request = readonly [user: "app" | "sys" | "lim", subject: string, body?: string];
const elsewhere = '{"placement":{"preferred":"nobody"}}';

const requests: readonly Request[] = [
  limited("A", 3, 8_000_000),
  limited("A", 3, 6_000_000),
  limited("B", 1, 3_000_000),
  limited("B", 1, 1_000_000),
  limited("C", 1, 0),
  ["lim", "INFO"],
  ["app", "STREAM.LEADER.STEPDOWN.X"],
  ["app", "STREAM.LEADER.STEPDOWN.S", elsewhere],
  ["app", "STREAM.LEADER.STEPDOWN.S", '{"placement":{"cluster":"other"}}'],
  ["app", "STREAM.LEADER.STEPDOWN.S", '{"placement":{"tags":["other"]}}'],
  ["app", "STREAM.LEADER.STEPDOWN.S", "{"],
  ["app", "STREAM.LEADER.STEPDOWN.O", elsewhere],
  ["app", "CONSUMER.LEADER.STEPDOWN.X.C"],
  ["app", "CONSUMER.LEADER.STEPDOWN.S.X"],
  ["app", "CONSUMER.LEADER.STEPDOWN.S.C"],
  ["app", "STREAM.PEER.REMOVE.S"],
  ["app", "STREAM.PEER.REMOVE.S", '{"peer":""}'],
  ["app", "STREAM.PEER.REMOVE.X", '{"peer":"s1"}'],
  ["app", "STREAM.PEER.REMOVE.S", '{"peer":"nobody"}'],
  ["app", "STREAM.PEER.REMOVE.S", '{"peer":"s1"}'],
  ["app", "STREAM.PEER.EVACUATE.S", '{"peer":"s1"}'],
  ["app", "CONSUMER.PEER.EVACUATE.X.C", '{"peer":"s1"}'],
  ["app", "CONSUMER.PEER.EVACUATE.S.X", '{"peer":"s1"}'],
  ["app", "CONSUMER.PEER.EVACUATE.S.C", '{"peer":"s1"}'],
  ["app", "CONSUMER.PEER.REMOVE.S.C", '{"peer":"nobody"}'],
  ["app", "CONSUMER.PEER.REMOVE.S.C"],
  ["app", "STREAM.CANCEL_MOVE.S"],
  ["app", "STREAM.CANCEL_MOVE.X"],
  ["app", "ACCOUNT.STREAM.MOVE.APP.S", "{}"],
  ["app", "ACCOUNT.STREAM.CANCEL_MOVE.APP.S"],
  ["sys", "ACCOUNT.STREAM.MOVE.NOBODY.S", "{}"],
  ["sys", "ACCOUNT.STREAM.MOVE.APP.X", "{}"],
  ["sys", "ACCOUNT.STREAM.MOVE.APP.S", '{"server":"nobody"}'],
  ["sys", "ACCOUNT.STREAM.CANCEL_MOVE.NOBODY.X"],
  ["sys", "SERVER.REMOVE"],
  ["sys", "SERVER.REMOVE", "{"],
  ["sys", "SERVER.REMOVE", '{"peer":"nobody"}'],
  ["sys", "SERVER.REMOVE", '{"peer_id":"nobody"}'],
  ["sys", "SERVER.EVACUATE"],
  ["sys", "SERVER.EVACUATE", '{"peer":"nobody"}'],
  ["sys", "ACCOUNT.PURGE.NOBODY"],
  ["sys", "META.LEADER.STEPDOWN", elsewhere],
  ["sys", "META.LEADER.STEPDOWN", '{"placement":{"tags":["other"]}}'],
  ["sys", "META.LEADER.STEPDOWN", "{"],
  ["sys", "INFO"],
  ["sys", "STREAM.NAMES"],
  ["sys", "META.LEADER.STEPDOWN"],
];

/** How long to wait for duplicate responses, which would follow the first immediately. */
const moreMillis = 50;

async function answersTo(client: NatsConnection, subject: string, body = ""): Promise<string[]> {
  const answers = await client.requestMany(`$JS.API.${subject}`, body, {
    strategy: "stall",
    maxWait: 5000,
    stall: moreMillis,
  });
  return (await Array.fromAsync(answers)).map((answer) => answer.string());
}

/** Returns all field names, including nested ones. For an array, uses its first element. */
function fieldsOf(value: unknown): unknown {
  if (Array.isArray(value)) {
    return value.slice(0, 1).map(fieldsOf);
  }
  return typeof value === "object" && value !== null
    ? Object.fromEntries(Object.entries(value).map(([name, inner]) => [name, fieldsOf(inner)]))
    : typeof value;
}

interface Shown {
  readonly cluster: { readonly leader: string; readonly replicas?: readonly object[] };
}

/**
 * Returns what info responses and monitoring endpoints report about the cluster once all servers
 * are current.
 */
async function shownBy(mesh: ServerMesh, app: NatsConnection): Promise<Record<string, unknown>> {
  const infoOf = async (subject: string): Promise<Shown["cluster"]> => {
    const [answer = "{}"] = await answersTo(app, subject);
    return (JSON.parse(answer) as Shown).cluster;
  };
  const replicated = await waitUntil("replicas without a lag", async () => {
    const cluster = await infoOf("STREAM.INFO.S");
    return JSON.stringify(cluster).includes('"lag"') ? null : cluster;
  });
  const at = mesh.at(Number(replicated.leader.slice(1)));
  const page = (await at.page("/jsz?streams=1&consumers=1&raft=1&acc=APP")) as {
    readonly meta_cluster: { readonly snapshot: object };
    readonly account_details: readonly { readonly stream_detail: readonly Shown[] }[];
  };
  const metaGroup = page.meta_cluster;
  const details = page.account_details[0]?.stream_detail ?? [];
  const groups = (await at.page("/raftz")) as { readonly SYS: Readonly<Record<string, object>> };
  const { _meta_: meta = {} } = groups.SYS;
  // Both servers omit these fields when they have no value.
  const {
    leader_since: _since,
    voted_for: _vote,
    peers: _peers,
    ...always
  } = meta as {
    readonly [name: string]: unknown;
  };
  const whole = details.find(({ cluster }) => cluster.replicas !== undefined);
  return {
    stream: fieldsOf(replicated),
    alone: fieldsOf(await infoOf("STREAM.INFO.O")),
    consumer: fieldsOf(await infoOf("CONSUMER.INFO.S.C")),
    page: fieldsOf({ ...whole, consumer_detail: null }),
    // `last_duration` is omitted until the first snapshot, whose time differs between the servers.
    meta: fieldsOf({ ...metaGroup, snapshot: { ...metaGroup.snapshot, last_duration: 0 } }),
    groups: fieldsOf(always),
    health: await at.page("/healthz"),
  };
}

interface Told {
  readonly request: string;
  readonly answers: readonly string[];
}

interface Transcript {
  readonly told: readonly Told[];
  readonly shown: Readonly<Record<string, unknown>>;
  readonly announced: readonly string[];
}

/**
 * Removes the values that differ between runs or servers: times, versions, leaders and request
 * counts.
 */
function withoutFacts(answer: string): string {
  return answer.includes('"created"') ? "made" : answer.replace(/"api":.*/, "");
}

/** Records each advisory with the names of its fields. */
function listen(who: string, client: NatsConnection, announced: Set<string>): Subscription {
  return client.subscribe("$JS.EVENT.ADVISORY.*.>", {
    callback: (_error, message) => {
      const fields = Object.keys(message.json<object>());
      announced.add(`${who} ${message.subject} ${fields.join(" ")}`);
    },
  });
}

async function transcriptOf(command: readonly string[]): Promise<Transcript> {
  const member = { command, config: `jetstream { store_dir: data }\n${accounts}` };
  // The first server has no routes, and nats-server requires routes for clustered JetStream.
  const first = { command, config: accounts };
  await using mesh = await ServerMesh.start([first, member, member, member]);
  const { port } = mesh.at(1);
  const login = (user: string): Promise<NatsConnection> =>
    connect({ port, user, pass: user, ignoreClusterUpdates: true });
  await using app = await login("app");
  await using sys = await login("sys");
  await using lim = await login("lim");
  const announced = new Set<string>();
  const listeners = [listen("app", app, announced), listen("sys", sys, announced)];
  const make = (subject: string, wanted: object): Promise<unknown> =>
    waitUntil(
      subject,
      async () => {
        const [answer = ""] = await answersTo(app, subject, JSON.stringify(wanted));
        return answer.includes('"created"');
      },
      20_000,
    );
  await make("STREAM.CREATE.S", stream);
  await make("STREAM.CREATE.O", alone);
  await make("CONSUMER.DURABLE.CREATE.S.C", consumer);
  const shown = await shownBy(mesh, app);
  const told: Told[] = [];
  for (const [user, subject, body] of requests) {
    const answers = await answersTo({ app, sys, lim }[user], subject, body);
    told.push({ request: `${subject} ${body ?? ""}`, answers: answers.map(withoutFacts) });
  }
  const leader = "sys $JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED";
  await waitUntil("another leader", () => [...announced].some((one) => one.startsWith(leader)));
  for (const listener of listeners) {
    listener.unsubscribe();
  }
  return { told, shown, announced: [...announced].sort() };
}

test.skipIf(!hasReference)(
  `administrative requests are answered as by nats-server${skipNote}`,
  async () => {
    const ours = await transcriptOf(serverCommand());
    const { told, ...rest } = await transcriptOf(referenceCommand);
    // nats-server sends some responses once from each server.
    const once = told.map(({ request, answers }) => ({ request, answers: [...new Set(answers)] }));
    expect(ours).toEqual({ told: once, ...rest });
  },
  90_000,
);
