// Tests that `migrate` carries the state that the messages do not show, and that applications
// continue at the target.

import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { connect, type Msg } from "@nats-io/transport-node";
import {
  type Deployment,
  deleteStreams,
  isOpen,
  migrate,
  publishMany,
  requireMigrate,
  startDeployment,
} from "../support/migrate/deployment.ts";
import { intercept, withOlderTarget } from "../support/migrate/interception.ts";
import {
  addConsumer,
  addStream,
  consume,
  contentsOf,
  reached,
  retry,
} from "../support/migrate/varied-account.ts";
import { ApiSession, type Json } from "../support/nats-stores/api-session.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

let from: Deployment;
let to: Deployment;

beforeAll(async () => {
  [from, to] = await Promise.all([startDeployment(1), startDeployment(1)]);
});
afterAll(() => Promise.all([from, to].map((side) => side[Symbol.asyncDispose]())));
beforeEach(() => deleteStreams([from, to]));

/** SITE has replaced the only message that it took from BASE. */
async function addOverride(): Promise<void> {
  await addStream(from, "BASE", { allow_direct: true });
  await from.session.publish("BASE.limit", "10");
  const sources = [{ name: "BASE", subject_transforms: [{ src: "BASE.>", dest: "SITE.>" }] }];
  await addStream(from, "SITE", { max_msgs_per_subject: 1, sources });
  await reached(from, "SITE", "last_seq", 1);
  await from.session.publish("SITE.limit", "500");
}

async function limitAtTarget(): Promise<string> {
  await to.session.publish("BASE.later", "1");
  await reached(to, "SITE", "messages", 2);
  return atob(
    (await to.session.require("STREAM.MSG.GET.SITE", { last_by_subj: "SITE.limit" })).message.data,
  );
}

async function differences(): Promise<Json[]> {
  const [text = ""] = (await migrate(from, to, "plan --json")).split("\n");
  return JSON.parse(text).streams.flatMap((stream: Json) => stream.differences);
}

async function stateOf({ session }: Deployment, consumer: string): Promise<Json> {
  const info = await session.require(`CONSUMER.INFO.S.${consumer}`);
  return JSON.parse(JSON.stringify(info), (key, value) =>
    ["ts", "last_active", "oldest_unfinished"].includes(key) ? undefined : value,
  );
}

test("a source continues after messages that its stream has replaced, and a direct mirror follows", async () => {
  await addOverride();
  await addStream(from, "NEAR", { subjects: [], mirror: { name: "BASE" }, mirror_direct: true });
  expect(await requireMigrate(from, to, "cutover")).toContain(
    "the streams and mirrors were paused for",
  );
  expect(await limitAtTarget()).toBe("500");
  await reached(to, "NEAR", "last_seq", 2);
});

test("a target that cannot take source positions needs a flag, and the plan counts the consequences", async () => {
  using _older = withOlderTarget();
  await addOverride();
  await addStream(from, "S");
  await addConsumer(from, "S", "worker");
  await publishMany(from, 6, () => "S.a");
  await consume(from, "S", "worker", "+-+++");
  const found = await differences();
  expect(found).toContainEqual(expect.objectContaining({ kind: "source_rereads", count: 1 }));
  expect(found).toContainEqual(
    expect.objectContaining({ kind: "repeated_jobs", consumer: "worker", count: 3 }),
  );
  expect(await migrate(from, to, "cutover")).toMatch(/SITE cannot move: .* --allow-duplicates/);
  expect(await isOpen(from, "SITE.a")).toBe(true);
  await requireMigrate(from, to, "cutover --allow-duplicates");
  expect(await limitAtTarget()).toBe("10");
  expect(await consume(to, "S", "worker", "++++++")).toEqual([2, 3, 4, 5, 6]);
});

test("the plan counts the guard's byte beside reservations that fill the target", async () => {
  await using full = await startDeployment(1, undefined, "enabled", "max_file_store: 10MB");
  await addStream(from, "S", { max_bytes: 10 * 2 ** 20 });
  await publishMany(from, 2, () => "S.a");
  expect(await migrate(from, full, "plan")).toMatch(/no byte for .* --no-guard\nexit 1/);
  await requireMigrate(from, full, "cutover --no-guard");
});

test("the plan creates no trials that its user may not delete", async () => {
  const config = `
    jetstream { store_dir: "store" }
    authorization { users: [{ user: a, password: a, permissions: { publish: { deny: "$JS.API.STREAM.DELETE.*" } } }] }`;
  await using server = await ServerProcess.start({ config });
  const address = `127.0.0.1:${server.port}`;
  await using session = await ApiSession.open(address, "a");
  await addStream(from, "S", { max_bytes: 1000 });
  expect(await migrate(from, { ...to, url: `nats://a:a@${address}` }, "plan")).toContain(
    "may not delete streams",
  );
  expect((await session.require("STREAM.NAMES")).total).toBe(0);
});

test("the plan refuses consumers that its user may not reset", async () => {
  const config = `
    jetstream { store_dir: "store" }
    authorization { users: [{ user: a, password: a, permissions: { publish: { deny: "$JS.API.CONSUMER.RESET.>" } } }] }`;
  await using server = await ServerProcess.start({ config });
  const target = { ...to, url: `nats://a:a@127.0.0.1:${server.port}` };
  await addStream(from, "S");
  await requireMigrate(from, target, "plan");
  await addConsumer(from, "S", "worker");
  expect(await migrate(from, target, "plan")).toMatch(/may not reset consumers.*exit 1/s);
});

test("a reader in another account is named if the creation time cannot move, and cannot read a copy", async () => {
  await addStream(from, "S");
  await publishMany(from, 3, () => "S.a");
  const config = {
    deliver_subject: "far",
    direct: true,
    inactive_threshold: 600e9,
    metadata: { "_nats.src.acc": "B" },
  };
  await from.session.require("CONSUMER.CREATE.S", { stream_name: "S", config });
  expect(await differences()).toEqual([]);
  await requireMigrate(from, to, "copy");
  expect(
    (await to.session.api("CONSUMER.CREATE.S", { stream_name: "S", config })).error.description,
  ).toContain("still being migrated");
  using _older = withOlderTarget();
  expect(await differences()).toContainEqual(
    expect.objectContaining({ kind: "reader_rereads", count: 3 }),
  );
});

test.each(["limits", "interest", "workqueue"])(
  "a consumer of a %s stream keeps its acknowledgements, delivery counts and delays",
  async (retention) => {
    const settings = { ack_wait: 3600e9, max_deliver: 3 };
    const { created } = await addStream(from, "S", { retention, first_seq: 101 });
    await addConsumer(from, "S", "worker", settings);
    await publishMany(from, 6, () => "S.a");
    for (const answer of [
      "-NAK",
      "-NAK",
      "-NAK",
      "-NAK",
      '-NAK {"delay":86400000000000}',
      "+ACK",
      "+ACK",
    ]) {
      await from.session.connection.request(
        (await from.session.next("S", "worker"))?.reply ?? "",
        answer,
        { timeout: 10_000 },
      );
    }
    const [contents, state] = [await contentsOf(from.session), await stateOf(from, "worker")];
    expect(state).toMatchObject({ num_ack_pending: 1, num_redelivered: 2, num_pending: 2 });
    await requireMigrate(from, to, "cutover");
    expect([await contentsOf(to.session), await stateOf(to, "worker")]).toEqual([contents, state]);
    // An application declares both at its start.
    expect((await addStream(to, "S", { retention, first_seq: 101 })).created).toBe(created);
    await to.session.require("CONSUMER.CREATE.S.worker", {
      stream_name: "S",
      action: "create",
      config: { durable_name: "worker", ack_policy: "explicit", ...settings },
    });
    expect(await consume(to, "S", "worker", "+++")).toEqual([105, 106]);
    await retry(to, "S", "worker", 102);
    expect((await to.session.next("S", "worker"))?.reply).toContain(".S.worker.3.102.");
  },
);

test.each([
  ["limits", true],
  ["limits", false],
  ["workqueue", false],
])(
  "a consumer of a %s stream keeps the jobs that fairness has passed (still fair: %p)",
  async (retention, isFair) => {
    await addStream(from, "S", { retention });
    await addConsumer(from, "S", "worker", { metadata: { "midge.fair.key": "subject" } });
    await publishMany(from, 6, (at) => (at <= 4 ? "S.a" : "S.b"));
    expect(await consume(from, "S", "worker", "++")).toEqual([1, 5]);
    if (!isFair) {
      await addConsumer(from, "S", "worker");
    }
    await requireMigrate(from, to, "cutover");
    expect(await consume(to, "S", "worker", "+++++")).toEqual(isFair ? [2, 6, 3, 4] : [2, 3, 4, 6]);
  },
);

test("a target that cannot take the state skips no job that fairness has passed", async () => {
  using _older = withOlderTarget();
  await addStream(from, "S");
  await addConsumer(from, "S", "worker", { metadata: { "midge.fair.key": "subject" } });
  await publishMany(from, 4, (at) => (at <= 3 ? "S.a" : "S.b"));
  expect(await consume(from, "S", "worker", "++")).toEqual([1, 4]);
  await addConsumer(from, "S", "worker");
  expect(await differences()).toContainEqual(expect.objectContaining({ kind: "repeated_jobs" }));
  await requireMigrate(from, to, "cutover --allow-duplicates");
  expect(await consume(to, "S", "worker", "++++")).toEqual([2, 3, 4]);
});

test("a consumer of the last message of each subject still skips the older ones", async () => {
  await addStream(from, "S");
  for (const key of "abbcc") {
    await from.session.publish(`S.${key}`, "x");
  }
  await addConsumer(from, "S", "last", {
    deliver_policy: "last_per_subject",
    filter_subject: "S.>",
  });
  expect(await consume(from, "S", "last", "+")).toEqual([1]);
  await publishMany(from, 2, () => "S.d");
  expect(await differences()).toMatchObject([{ kind: "last_messages", count: 4 }]);
  await requireMigrate(from, to, "cutover");
  expect(await consume(to, "S", "last", "+++++")).toEqual([3, 5, 6, 7]);
});

test("schedules that fire throughout the pause each fire once, also in a mirror and a source", async () => {
  await addStream(from, "S", {
    allow_msg_schedules: true,
    allow_msg_ttl: true,
    subject_delete_marker_ttl: 3600e9,
  });
  await addStream(from, "MIRROR", { subjects: [], mirror: { name: "S" } });
  await addStream(from, "SOURCED", { sources: [{ name: "S", filter_subject: "S.run" }] });
  await requireMigrate(from, to, "copy");
  const jobs = 150;
  let hasScheduled = false;
  using _spy = intercept(async ({ subject, payload }) => {
    if (
      !hasScheduled &&
      subject.endsWith(".UPDATE.S") &&
      new TextDecoder().decode(payload).includes("migrate.closed")
    ) {
      hasScheduled = true;
      await Promise.all(
        Array.from({ length: jobs }, (_, at) =>
          from.session.publish(`S.later.${at}`, `${at}`, {
            "Nats-Schedule": `@at ${new Date(Date.now() + 10 * at).toISOString()}`,
            "Nats-Schedule-Target": "S.run",
          }),
        ),
      );
    }
  });
  await requireMigrate(from, to, "cutover");
  await to.session.publish("S.run", "direct");
  await reached(to, "MIRROR", "last_seq", 2 * jobs + 1);
  await reached(to, "SOURCED", "last_seq", jobs + 1);
  for (const { messages } of Object.values<Json>(await contentsOf(to.session))) {
    const ran = messages
      .filter((one: Json) => one.subject === "S.run")
      .map((one: Json) => one.data);
    expect([ran.length, new Set(ran).size]).toEqual([jobs + 1, jobs + 1]);
  }
});

test("a key that expires during the pause gets its delete marker at the target", async () => {
  await addStream(from, "S", { subject_delete_marker_ttl: 3600e9, max_msgs_per_subject: 1 });
  await addConsumer(from, "S", "worker");
  await from.session.publish("S.a", "x", { "Nats-TTL": "1s" });
  using _spy = intercept(async ({ subject }) => {
    if (subject.includes(".RESET.")) {
      await reached(from, "S", "last_seq", 2);
    }
  });
  await requireMigrate(from, to, "cutover");
  await reached(to, "S", "last_seq", 2);
  expect((await contentsOf(to.session)).S.messages[0].hdrs).toContain("Nats-Marker-Reason: MaxAge");
});

test("a client with both addresses continues its ephemeral consumer when the origin stops, however late", async () => {
  await using old = await startDeployment(1);
  await addStream(old, "S");
  const servers = [old, to].map((side) => `127.0.0.1:${side.servers[0]?.port}`);
  await using client = await connect({
    servers,
    user: "a",
    pass: "a",
    noRandomize: true,
    reconnectTimeWait: 50,
  });
  const received: string[] = [];
  client.subscribe("pushed", {
    callback: (_error, message) => {
      received.push(message.string());
      message.respond("+ACK");
    },
  });
  await client.flush();
  const config = { deliver_subject: "pushed", ack_policy: "explicit", inactive_threshold: 0.2e9 };
  await old.session.require("CONSUMER.CREATE.S", { stream_name: "S", config });
  await old.session.publish("S.a", "before");
  await requireMigrate(old, to, "cutover");
  // A newer consumer with a longer threshold expires meanwhile.
  await addConsumer(to, "S", "newer", { inactive_threshold: 0.5e9 });
  await reached(to, "S", "consumer_count", 1);
  await to.session.publish("S.a", "after");
  old.servers[0]?.signal("SIGTERM");
  await waitUntil("the second message", () => received.length === 2, 30_000);
  expect(received).toEqual(["before", "after"]);
  await client.close();
  await reached(to, "S", "consumer_count", 0);
});

test("a stream with only external sources and a sealed counter stream keep their settings", async () => {
  const { config } = await addStream(from, "COUNTER", { allow_msg_counter: true });
  await from.session.require("STREAM.UPDATE.COUNTER", { ...config, sealed: true });
  await addStream(from, "S", { sources: [{ name: "FAR", external: { api: "far" } }] });
  const before = await contentsOf(from.session);
  await requireMigrate(from, to, "cutover");
  expect(await contentsOf(to.session)).toEqual(before);
});

test("a mirror of a work queue in another domain cannot move", async () => {
  const callback = (_error: unknown, message: Msg): void => {
    message.respond('{"config":{"retention":"workqueue"}}');
  };
  from.session.connection.subscribe("far.STREAM.INFO.JOBS", { max: 1, callback });
  await addStream(from, "S", { subjects: [], mirror: { name: "JOBS", external: { api: "far" } } });
  expect(await migrate(from, to, "plan")).toContain("S cannot move: it consumes the messages");
});

test("a sealed stream that accepts no update is refused before anything closes", async () => {
  await addStream(from, "S", { subject_delete_marker_ttl: 60e9 });
  const { config } = await from.session.require("STREAM.INFO.S");
  await from.session.require("STREAM.UPDATE.S", { ...config, sealed: true });
  expect(await migrate(from, to, "plan")).toContain("S cannot move: it is sealed");
});

async function addExhausted(): Promise<void> {
  await addStream(from, "S", { retention: "interest" });
  await addConsumer(from, "S", "worker", { max_deliver: 1 });
  await publishMany(from, 3, () => "S.a");
  await consume(from, "S", "worker", "-");
  await retry(from, "S", "worker", 1);
  expect(await consume(from, "S", "worker", "+")).toEqual([2]);
}

test("a message that had its only delivery stays stored, and is not delivered again", async () => {
  await addExhausted();
  await requireMigrate(from, to, "cutover");
  expect((await contentsOf(to.session)).S.messages).toHaveLength(2);
  expect(await consume(to, "S", "worker", "++")).toEqual([3]);
});

test("an interest stream keeps an exhausted message although the consumer's state cannot move", async () => {
  using _older = withOlderTarget();
  await addExhausted();
  expect(await differences()).toContainEqual(
    expect.objectContaining({ kind: "repeated_jobs", count: 2 }),
  );
  await requireMigrate(from, to, "cutover");
  expect(await consume(to, "S", "worker", "+++")).toEqual([1, 3]);
});
