// Keeps a server busy in ten different ways, beside a client that sends many cheap messages. In the
// output of `midge top`, each cause must come first.

import { expect, test } from "bun:test";
import { connect, type Msg, type NatsConnection } from "@nats-io/transport-node";
import { BunHost } from "../../src/host/bun-host.ts";
import { RawClient } from "../support/raw-client.ts";
import { commandResult } from "../support/run-command.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const host: BunHost = new BunHost("midge");
const limitMillis = 120_000;
const config = `jetstream { store_dir: js }
accounts {
  $SYS { users: [{ user: admin, password: p }] }
  A { jetstream: enabled, users: [{ user: a, password: p }] }
  QUIET { users: [{ user: quiet, password: p }] }
}`;
const subjects = 30_000;
const options = { timeout: limitMillis };

/** The first row of each table that the cause must lead. */
interface Leaders {
  readonly kind?: string;
  readonly account?: string;
  readonly connection?: string;
  readonly stream?: string;
}

type Step = () => Promise<unknown>;

function join({ url }: ServerProcess, name: string, user = "a"): Promise<NatsConnection> {
  return connect({ servers: url, user, pass: "p", name, reconnect: false, timeout: limitMillis });
}

async function api(
  client: NatsConnection,
  subject: string,
  body: object | "" = "",
  timeout = limitMillis,
): Promise<Record<string, unknown>> {
  const text = body === "" ? "" : JSON.stringify(body);
  const reply = (await client.request(`$JS.API.${subject}`, text, { timeout })).json<
    Record<string, unknown>
  >();
  expect(reply["error"]).toBeUndefined();
  return reply;
}

async function store(client: NatsConnection, count: number, from = 0): Promise<void> {
  for (let number = from; number < from + count; number++) {
    client.publish(`s.${number}.x`, "x");
  }
  await client.request("s.last.x", "x", options);
}

async function addStream(server: ServerProcess, count: number, more: object = {}): Promise<void> {
  await using setup = await join(server, "setup");
  const stream = { name: "S", subjects: ["s.>"], allow_direct: true, ...more };
  const create = (): Promise<unknown> =>
    api(setup, "STREAM.CREATE.S", stream, 5000).catch(() => null);
  await waitUntil("the stream", create, limitMillis, 200);
  await store(setup, count);
}

async function leadersOn({ monitoringPort }: ServerProcess, ...flags: string[]): Promise<Leaders> {
  const { text } = await commandResult(host, ["top", `127.0.0.1:${monitoringPort}`, ...flags]);
  const [, kind = "", account = "", connection = "", stream = ""] = text
    .split("\n\n")
    .map((table) => table.split("\n")[1]?.trim().split(/ {2,}/)[1]);
  return { kind, account, connection, stream };
}

/** Repeats the step until the work of the set-up no longer hides it. */
async function expectFirst(
  server: ServerProcess,
  step: Step,
  wanted: Leaders,
  ...flags: string[]
): Promise<void> {
  await using ticker = await join(server, "ticker", "quiet");
  let isRunning = true;
  const repeat = async (work: Step): Promise<void> => {
    while (isRunning) {
      await work();
    }
  };
  const tick = async (): Promise<void> => {
    for (let sent = 0; sent < 100; sent++) {
      ticker.publish("tick", "x");
    }
    await ticker.flush();
    await Bun.sleep(20);
  };
  const loops = Promise.all([repeat(step), repeat(tick)]);
  let leaders: Leaders = {};
  const isFirst = async (): Promise<boolean> => {
    leaders = await leadersOn(server, ...flags);
    return ticker.stats().outMsgs >= 5000 && Bun.deepMatch(wanted, leaders);
  };
  try {
    await Promise.race([
      loops,
      waitUntil("the cause", isFirst, limitMillis / 2, 1000).catch(() => undefined),
    ]);
  } finally {
    isRunning = false;
    await loops;
  }
  expect(leaders).toMatchObject(wanted);
}

async function snapshotOf(
  server: ServerProcess,
): Promise<{ request: object; chunks: Uint8Array[] }> {
  await using setup = await join(server, "setup");
  const messages = setup.subscribe("chunks");
  const { config: stream, state } = await api(setup, "STREAM.SNAPSHOT.S", {
    deliver_subject: "chunks",
  });
  const chunks: Uint8Array[] = [];
  for await (const message of messages) {
    if (message.data.length === 0) {
      break;
    }
    chunks.push(message.data.slice());
    message.respond();
  }
  return { request: { config: stream, state }, chunks };
}

const ofCulprit = { account: "A", connection: "culprit", stream: "S" };
const listing = (culprit: NatsConnection): Promise<unknown> =>
  api(culprit, "STREAM.INFO.S", { subjects_filter: "s.*.x", offset: subjects - 10 });

interface Stage {
  readonly server: ServerProcess;
  readonly culprit: NatsConnection;
  readonly resources: DisposableStack;
}

const causes: readonly (readonly [string, Leaders, (stage: Stage) => Promise<Step> | Step])[] = [
  [
    "a listing",
    { ...ofCulprit, kind: "API STREAM.INFO" },
    async ({ server, culprit }) => {
      await addStream(server, subjects);
      return () => listing(culprit);
    },
  ],
  [
    "a login storm",
    { kind: "logins", account: "A" },
    ({ server }) =>
      () =>
        Promise.all(
          Array.from({ length: 20 }, async () => {
            using _client = await RawClient.open(server.port, { user: "a", pass: "p" });
          }),
        ),
  ],
  [
    "a wide fan-out",
    { kind: "messaging", account: "A", connection: "culprit" },
    async ({ server, culprit, resources }) => {
      for (let count = 0; count < 200; count++) {
        const client = resources.use(await RawClient.open(server.port, { user: "a", pass: "p" }));
        client.send("SUB news 1\r\n");
        await client.roundTrip(limitMillis);
        client.countOnly();
      }
      return () => {
        culprit.publish("news", "x");
        return culprit.flush();
      };
    },
  ],
  [
    "a slow filter",
    { ...ofCulprit, kind: "API CONSUMER.CREATE" },
    async ({ server, culprit }) => {
      await addStream(server, subjects);
      let count = 0;
      return async () => {
        const consumer = { name: "c", filter_subject: `s.*.none${count++}`, mem_storage: true };
        await api(culprit, "CONSUMER.CREATE.S.c", { stream_name: "S", config: consumer });
        await api(culprit, "CONSUMER.DELETE.S.c");
      };
    },
  ],
  [
    "a restore",
    { ...ofCulprit, kind: "API STREAM.RESTORE" },
    async ({ server, culprit }) => {
      await addStream(server, subjects);
      const { request, chunks } = await snapshotOf(server);
      return async () => {
        await api(culprit, "STREAM.DELETE.S");
        const { deliver_subject: subject } = await api(culprit, "STREAM.RESTORE.S", request);
        for (const chunk of [...chunks, new Uint8Array(0)]) {
          await culprit.request(String(subject), chunk, options);
        }
      };
    },
  ],
  [
    "a scraper",
    { kind: "monitoring", connection: "scraper" },
    ({ server }) =>
      async () => {
        const headers = { "User-Agent": "scraper" };
        await (
          await fetch(`http://127.0.0.1:${server.monitoringPort}/metrics`, { headers })
        ).text();
      },
  ],
  [
    "a bulk publisher",
    { ...ofCulprit, kind: "storing" },
    async ({ server, culprit }) => {
      await addStream(server, 0, { max_msgs: subjects });
      let rounds = 0;
      return () => store(culprit, 2000, 2000 * rounds++);
    },
  ],
  [
    "a replay",
    { ...ofCulprit, kind: "delivering" },
    async ({ server, culprit, resources }) => {
      await addStream(server, subjects);
      const reader = resources.use(await RawClient.open(server.port, { user: "a", pass: "p" }));
      reader.send("SUB replayed 1\r\n");
      await reader.roundTrip(limitMillis);
      reader.countOnly();
      const consumer = { durable_name: "c", ack_policy: "explicit", max_ack_pending: -1 };
      await api(culprit, "CONSUMER.CREATE.S.c", { stream_name: "S", config: consumer });
      const isRead = async (): Promise<boolean> =>
        (await api(culprit, "CONSUMER.INFO.S.c"))["num_pending"] === 0;
      return async () => {
        await api(culprit, "CONSUMER.RESET.S.c", { seq: 1 });
        culprit.publish("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"batch":${subjects + 1}}`, {
          reply: "replayed",
        });
        await waitUntil("the replay", isRead, limitMillis, 50);
      };
    },
  ],
  [
    "gets with a wildcard",
    { ...ofCulprit, kind: "API DIRECT.GET" },
    async ({ server, culprit }) => {
      await addStream(server, subjects);
      let count = 0;
      return (): Promise<Msg> =>
        culprit.request("$JS.API.DIRECT.GET.S", `{"last_by_subj":"s.*.none${count++}"}`, options);
    },
  ],
];

test.each(causes)(
  "%s comes first",
  async (_name, wanted, prepare) => {
    await using server = await ServerProcess.start({ config, monitoring: true, limitMillis });
    await using culprit = await join(server, "culprit");
    using resources = new DisposableStack();
    await expectFirst(server, await prepare({ server, culprit, resources }), wanted);
  },
  2 * limitMillis,
);

test(
  "replication comes first on a follower, and a request across a route names its client",
  async () => {
    await using mesh = await ServerMesh.start([{ config }, { config }]);
    await addStream(mesh.at(0), subjects, { num_replicas: 2, max_msgs_per_subject: 1 });
    await using setup = await join(mesh.at(0), "setup");
    const { leader } = (await api(setup, "STREAM.INFO.S"))["cluster"] as { leader: string };
    const follower = leader === "s0" ? 1 : 0;
    await using culprit = await join(mesh.at(follower), "culprit");
    const replicating = { kind: "replication", account: "A", stream: "S" };
    await expectFirst(
      mesh.at(follower),
      () => store(culprit, 2000),
      replicating,
      "--name",
      `s${follower}`,
    );
    const remote = { ...ofCulprit, kind: "API STREAM.INFO" };
    await expectFirst(mesh.at(follower), () => listing(culprit), remote, "--name", leader);
  },
  3 * limitMillis,
);
