// Checks what `backup replay` publishes, skips and refuses, and that it stores nothing twice after
// a repetition, a kill or an election.

import { describe, expect, test } from "bun:test";
import type { MappingOptions } from "../../../src/config/options/options.ts";
import { seeds } from "../../support/seeds.ts";
import { BackupWorld, directory, jsonIn } from "./backup-world.ts";

const limitMillis = 120_000;
const shortWindow = { duplicate_window: 5e9 };
/** Longer than that window. */
const longMillis = 8000;

async function bodies(world: BackupWorld, stream = "S"): Promise<readonly string[]> {
  return (await world.messages(stream)).map(({ data }) => atob(data ?? ""));
}

async function headersAt(world: BackupWorld, seq: number): Promise<string> {
  return atob((await world.api("STREAM.MSG.GET.S", { seq })).message.hdrs);
}

async function edit(world: BackupWorld, change: object): Promise<void> {
  const { config } = await world.api("STREAM.INFO.S");
  await world.api("STREAM.UPDATE.S", { ...config, ...change });
}

/** Returns the bodies. */
async function fill(world: BackupWorld, count: number): Promise<readonly string[]> {
  const all = Array.from({ length: count }, (_, at) => `${at}`);
  await Promise.all(all.map((body) => world.put("s.a", body)));
  return all;
}

/** Acknowledges all jobs, and returns their bodies. */
async function work(world: BackupWorld): Promise<readonly string[]> {
  const client = world.cluster.client(0);
  const pull = JSON.stringify({ batch: 10_000, expires: 1e9 });
  const jobs: { reply: string; body: string }[] = [];
  await client.pull("$JS.API.CONSUMER.MSG.NEXT.S.W", pull, (message) => {
    jobs.push(message);
    return message.reply === "";
  });
  jobs.pop();
  await Promise.all(jobs.map(({ reply }) => client.request(reply, "+ACK")));
  return jobs.map(({ body }) => body);
}

/** Calls `action` when a subscriber has seen this many messages of the stream's subjects. */
async function afterCopies(world: BackupWorld, count: number, action: () => void): Promise<void> {
  let seen = 0;
  world.cluster.client(0).subscribe("s.*", () => {
    if (++seen === count) {
      action();
    }
  });
  await world.cluster.pause(100);
}

describe.each([1, 3])("with %d replicas", (replicas) => {
  const story = (name: string, play: (world: BackupWorld) => Promise<void>): void =>
    test(name, () => BackupWorld.play(replicas, 1, play), limitMillis);

  story(
    "the missing messages follow the newer ones, once and with their headers",
    async (world) => {
      await world.addStream("S", { ...shortWindow, allow_atomic: true });
      await world.put("s.a", "1", "Nats-Msg-Id: one\r\nColor: red\r\nNats-Dead-Letter-Stream: J");
      await world.put("s.b", "2");
      await world.put("s.a", "3", "Nats-Expected-Last-Sequence: 2\r\nNats-Expected-Stream: S");
      const batch = "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 1\r\nNats-Batch-Commit: 1";
      await world.put("s.a", "4", batch);
      await world.create();
      await world.api("STREAM.PURGE.S", { filter: "s.a" });
      await world.put("s.a", "5");
      expect(await world.done("replay S --dry-run")).toContain("3 messages to replay; 1 present");
      expect(await bodies(world)).toEqual(["2", "5"]);
      expect(await world.done("replay S")).toContain("replayed 3 messages into S");
      expect(await headersAt(world, 6)).toMatch(
        /^NATS\/1.0\r\nColor: red\r\nNats-Dead-Letter-Stream: J\r\nNats-Msg-Id: replay\.\S+\r\nMidge-Replayed: 1 \d{19} \w+\r\nMidge-Original-Msg-Id: one\r\n\r\n$/,
      );
      await world.cluster.pause(longMillis);
      expect(await world.done("replay S")).toContain("0 messages to replay; 4 present");
      expect(await bodies(world)).toEqual(["2", "5", "1", "3", "4"]);
    },
  );

  story("copies return after each further purge, from an old or a new point", async (world) => {
    await world.addStream("S");
    await world.put("s.a", "1", "Nats-Msg-Id: one");
    const times = [(await world.create()).time];
    for (let round = 0; round < 3; round++) {
      await world.api("STREAM.PURGE.S");
      for (const time of round === 1 ? times.toReversed() : times) {
        await world.done(`replay S --at ${time}`);
        expect(await bodies(world)).toEqual(["1"]);
      }
      expect(await headersAt(world, round + 2)).toContain("Midge-Original-Msg-Id: one\r\n");
      times.push((await world.create()).time);
    }
  });

  story("a recreated stream's sequences do not count as the saved ones", async (world) => {
    await world.addStream("S");
    await world.put("s.a", "same");
    await world.put("s.a", "old");
    await world.create();
    await world.api("STREAM.DELETE.S");
    expect(await world.failed("replay S")).toContain("does not exist: use backup restore");
    await world.addStream("T", { ...shortWindow, subjects: ["s.*"] });
    await world.put("s.a", "same");
    await world.done("replay T --from S");
    await world.cluster.pause(longMillis);
    await world.done("replay T --from S");
    expect(await bodies(world, "T")).toEqual(["same", "same", "old"]);
  });

  story("a finished job is not replayed twice, even after the duplicate window", async (world) => {
    await world.addStream("S", { ...shortWindow, retention: "workqueue" });
    await world.addWorker("S");
    const jobs = await fill(world, 3);
    await world.create();
    await world.api("STREAM.PURGE.S");
    await world.done("replay S");
    expect(await work(world)).toEqual(jobs);
    await world.cluster.pause(longMillis);
    const text = await world.done("replay S");
    expect(text).toContain("0 messages to replay; 0 present, 3 replayed earlier");
    await world.done("verify");
    world.machine.disk.remove(/delete (\S+)/.exec(text)?.[1] ?? "");
    await world.done("replay S");
    expect(await work(world)).toEqual(jobs);
  });

  for (const retention of ["limits", "workqueue"]) {
    story(`a killed replay continues in order, with ${retention} retention`, async (world) => {
      await world.addStream("S", { ...shortWindow, retention });
      await world.addWorker("S");
      const jobs = await fill(world, 600);
      await world.create();
      await world.api("STREAM.PURGE.S");
      const killed = Promise.withResolvers<void>();
      await afterCopies(world, 300, () => {
        world.machine.kill();
        killed.resolve();
      });
      await Promise.race([killed.promise, world.run("replay S").catch(() => null)]);
      // Only the duplicate window protects the last round of a queue whose jobs are finished.
      const early = retention === "limits" ? [] : await work(world);
      await world.cluster.pause(retention === "limits" ? longMillis : 0);
      expect(jsonIn(await world.done("replay S --json")).replayed).toBeWithin(1, 300);
      expect([...early, ...(await work(world))]).toEqual([...jobs]);
      await world.cluster.pause(longMillis);
      expect(jsonIn(await world.done("replay S --json")).missing).toBe(0);
    });
  }
});

test.each(seeds(4))(
  "a replay keeps its order across a change of leader (seed %d)",
  (seed) =>
    BackupWorld.play(3, seed, async (world) => {
      const { cluster } = world;
      await world.addStream("S");
      await world.addWorker("S");
      const all = await fill(world, 600);
      await world.create();
      await world.api("STREAM.PURGE.S");
      const leader = cluster.at((await world.api("STREAM.INFO.S")).cluster.leader);
      await afterCopies(world, 1 + cluster.simulation.random.below(500), () =>
        seed % 2 === 0
          ? cluster.kill(leader)
          : cluster.client(0).publish("$JS.API.STREAM.LEADER.STEPDOWN.S", "", "_INBOX.none"),
      );
      expect(await world.done("replay S", (leader + 1) % 3)).toContain("replayed 600 messages");
      if (seed % 2 === 0) {
        cluster.start(leader);
      }
      await world.api("CONSUMER.INFO.S.W");
      expect(await work(world)).toEqual(all);
    }),
  limitMillis,
);

const standalone = (name: string, play: (world: BackupWorld) => Promise<void>): void =>
  test(name, () => BackupWorld.play(1, 1, play), limitMillis);

standalone("it names the receivers of the selected subjects first", async (world) => {
  await world.addStream("S", { republish: { src: "s.>", dest: "out.>" } });
  await world.addStream("M", { mirror: { name: "S" } });
  await world.addStream("ALL", { sources: [{ name: "S" }] });
  for (const name of ["a", "b"]) {
    const config = { durable_name: name, ack_policy: "explicit", filter_subject: `s.${name}` };
    await world.api(`CONSUMER.CREATE.S.${name}`, { stream_name: "S", config });
    await world.put(`s.${name}`, name);
  }
  await world.create();
  await world.api("STREAM.PURGE.S");
  expect(await world.done("replay S --subject *.a")).toEndWith(`1 message to replay; 0 present
they will be new messages for:
  the consumers of S: a
  its mirrors and sourcing streams: ALL, M
  the subscribers of its republished subject out.>
  every subscriber of their subjects, and any mirror or source in another account or domain
a job that was finished after the point may run again
replayed 1 message into S
`);
  expect(await bodies(world)).toEqual(["a"]);
});

standalone("it skips and counts rollups, schedules and expired messages", async (world) => {
  const allowed = { allow_rollup_hdrs: true, allow_msg_schedules: true, allow_msg_ttl: true };
  await world.addStream("S", allowed);
  await world.put("s.a", "rollup", "Nats-Rollup: all");
  await world.put("s.b", "schedule", "Nats-Schedule: @every 1h\r\nNats-Schedule-Target: s.c");
  await world.put("s.c", "short", "Nats-TTL: 5s");
  await world.put("s.c", "long", "Nats-TTL: 1h");
  await world.create();
  await world.api("STREAM.PURGE.S");
  await world.put("s.a", "newer");
  await world.cluster.pause(6000);
  expect(jsonIn(await world.done("replay S --json"))).toMatchObject({
    replayed: 1,
    skipped: 2,
    expired: 1,
  });
  expect(await bodies(world)).toEqual(["newer", "long"]);
});

standalone("a job that a schedule has fired returns, and ends no newer schedule", async (world) => {
  await world.addStream("S", { allow_msg_schedules: true });
  const schedule = (time: string): string =>
    `Nats-Schedule: @at ${time}\r\nNats-Schedule-Target: s.run`;
  await world.put("s.timer", "fired", schedule("2000-01-01T00:00:00Z"));
  await world.cluster.pause(2000);
  await world.create();
  await world.api("STREAM.PURGE.S");
  await world.put("s.timer", "waiting", schedule("2200-01-01T00:00:00Z"));
  expect(jsonIn(await world.done("replay S --json"))).toMatchObject({ replayed: 1, skipped: 0 });
  expect(await bodies(world)).toEqual(["waiting", "fired"]);
});

standalone("it skips the messages whose copies would cancel a schedule", async (world) => {
  await world.addStream("S", { allow_msg_schedules: true });
  const schedule = "Nats-Schedule: @at 2200-01-01T00:00:00Z\r\nNats-Schedule-Target: s.run";
  await world.put("s.timer", "cancelled");
  await world.put("s.free", "old");
  await world.create();
  await world.put("s.timer", "waiting", schedule);
  await world.api("STREAM.PURGE.S", { filter: "s.free" });
  expect(jsonIn(await world.done("replay S --json"))).toMatchObject({ replayed: 1, skipped: 1 });
  expect(await bodies(world)).toEqual(["waiting", "old"]);
});

standalone("a message with the copied headers of a copy is another message", async (world) => {
  await world.addStream("S");
  await world.put("s.a", "job");
  await world.create();
  await world.api("STREAM.PURGE.S");
  await world.done("replay S");
  await world.put("s.a", "result", /Midge-Replayed: .*/.exec(await headersAt(world, 2))?.[0]);
  await world.api("STREAM.MSG.DELETE.S", { seq: 2 });
  await world.done("replay S");
  expect(await bodies(world)).toEqual(["result", "job"]);
});

standalone("a subscriber's reply is no acknowledgement", async (world) => {
  await world.addStream("S", { max_msgs: 5, discard: "new" });
  await fill(world, 5);
  await world.create();
  await world.api("STREAM.PURGE.S");
  const client = world.cluster.client(0);
  client.subscribe("s.*", ({ reply }) => reply !== "" && client.publish(reply, '{"seq":1}'));
  await afterCopies(world, 1, () => client.publishAll(["s.b", "s.b", "s.b", "s.b"], "other"));
  expect(await world.failed("replay S")).toContain("stopped: maximum messages exceeded");
  await edit(world, { max_msgs: -1 });
  await world.done("replay S");
  expect((await bodies(world)).filter((body) => body !== "other").join("")).toBe("01234");
});

standalone("a read-only directory works, and the duplicate window protects it", async (world) => {
  await world.addStream("S", { retention: "workqueue" });
  await world.addWorker("S");
  const jobs = await fill(world, 3);
  await world.create();
  await world.api("STREAM.PURGE.S");
  world.machine.disk.fault = (action): string | null => (action === "write" ? "EROFS" : null);
  expect(await world.done("replay S")).toContain("cannot record this replay");
  expect(await work(world)).toEqual(jobs);
  expect(await world.done("replay S")).toContain("the stream dropped 3 messages");
  expect(await work(world)).toEqual([]);
});

standalone("a damaged file stops it before the first publish", async (world) => {
  await world.addStream("S");
  await fill(world, 2);
  await world.create();
  const early = world.files();
  await world.put("s.a", "later");
  await world.create();
  await world.api("STREAM.PURGE.S");
  for (const path of world.files().keys()) {
    const bytes = world.files().get(path) ?? new Uint8Array(0);
    const isNewPack = path.endsWith(".pack") && !early.has(path);
    if (isNewPack && Bun.zstdDecompressSync(bytes.subarray(0, -32)).includes("later")) {
      world.machine.disk.remove(`${directory}/${path}`);
    }
  }
  expect(await world.failed("replay S")).toContain("is missing");
  expect(await bodies(world)).toEqual([]);
});

const refusals: readonly [text: string, config: object, name?: string][] = [
  ["max_msgs of stream S is 2, so messages would be lost: raise it to at least 3", { max_msgs: 2 }],
  ["max_bytes of stream S is 200", { max_bytes: 200 }],
  ["max_msg_size of stream S is 50", { max_msg_size: 50 }],
  ["max_age of stream S is lower than in the point", { max_age: 1e9 }],
  ["would reject messages with a TTL", { allow_msg_ttl: false }],
  ["has max_msgs_per_subject", { max_msgs_per_subject: 10 }],
  ["does not capture the stored subject s.a", { subjects: ["s.b"] }],
  ["would change the stored subject s.a", { subject_transform: { src: ">", dest: "s.>" } }],
  ["would drop the messages on s.a: create their consumer", { retention: "interest" }],
  ["is a mirror", { subjects: [], mirror: { name: "OTHER" } }],
  ["has counters", { allow_msg_counter: true, allow_msg_ttl: false }],
  ["has no_ack", { no_ack: true }],
  ["is a key-value bucket", {}, "KV_b"],
  ["is an object store", {}, "OBJ_b"],
];

standalone("it refuses unsuitable streams before any change", async (world) => {
  await world.addStream("S", { allow_msg_ttl: true });
  await world.addStream("OTHER");
  await fill(world, 2);
  await world.put("s.a", "last", "Nats-TTL: 1h");
  await world.create();
  await world.api("STREAM.DELETE.S");
  await world.cluster.pause(2000);
  for (const [text, change, name = "S"] of refusals) {
    await world.addStream(name, { allow_msg_ttl: true, ...change });
    for (const flags of ["--dry-run --from S", "--from S"]) {
      expect(await world.failed(`replay ${name} ${flags}`)).toContain(text);
    }
    expect((await world.api(`STREAM.INFO.${name}`)).state.last_seq).toBe(0);
    await world.api(`STREAM.DELETE.${name}`);
  }
});

function mapping(source: string, weights: Readonly<Record<string, number>>): MappingOptions {
  const destinations = Object.entries(weights).map(([destination, weight]) => ({
    destination,
    weight,
    cluster: null,
  }));
  return { source, destinations };
}

test.each([1, 3])(
  "it refuses a subject that a mapping would change, before any change (%d replicas)",
  (replicas) =>
    BackupWorld.play(replicas, 1, async (world) => {
      await world.addStream("S");
      await Promise.all(Array.from({ length: 300 }, (_, at) => world.put(`s.${at}`, `${at}`)));
      await world.create();
      await world.api("STREAM.PURGE.S");
      for (const weights of [{ "s.new": 100 }, { "s.299": 90, "s.new": 10 }]) {
        world.cluster.reload(0, { mappings: [mapping("s.299", weights)] });
        expect(await world.failed("replay S")).toContain("the stored subject s.299 to s.new");
        expect(await bodies(world)).toEqual([]);
      }
      world.cluster.reload(0, {
        mappings: [mapping("s.1", { "s.1": 100 }), mapping("old.*", { "s.$1": 100 })],
      });
      const outcome = jsonIn(await world.done("replay S --json"));
      expect(outcome).toMatchObject({ replayed: 300, warnings: [] });
    }),
  limitMillis,
);

standalone("a user who may not request traces can replay, with a warning", async (world) => {
  await world.addStream("S");
  const all = await fill(world, 2);
  await world.create();
  await world.api("STREAM.PURGE.S");
  const permissions = {
    publish: { allow: ["$JS.>", "s.*"], deny: [] },
    subscribe: { allow: ["_INBOX.>"], deny: [] },
    responses: null,
  };
  const user = { name: "app", password: "app", nkey: null, allowedConnectionTypes: [] };
  const { authorization } = world.cluster.options(0);
  world.cluster.kill(0);
  world.cluster.start(0, {
    authorization: { ...authorization, users: [{ ...user, permissions }] },
    noAuthUser: "app",
  });
  await world.cluster.pause(1000);
  expect(await world.done("replay S")).toContain("cannot check for subject mappings");
  expect(await bodies(world)).toEqual(all);
});

standalone("it refuses a bucket by either name, and bad arguments", async (world) => {
  await world.addStream("KV_b", { subjects: ["$KV.b.>"] });
  await world.addStream("S", { subjects: ["$JS.EVENT.ADVISORY.other"] });
  await world.put("$JS.EVENT.ADVISORY.other", "event");
  await world.create();
  await world.api("STREAM.PURGE.S");
  expect(await world.failed("replay KV_b")).toContain("use backup rollback");
  expect(await world.failed("replay b")).toContain("use backup rollback");
  expect(await world.failed("replay S")).toContain("is reserved for the server");
  expect(await world.failed("replay T")).toContain("has no stream T");
  expect(await world.failed("replay S --subject a..b")).toContain("takes a subject filter");
  expect(await world.failed("replay S --js-api-prefix other")).toContain("imported API");
});
