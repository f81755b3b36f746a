// Tests what the backup commands transfer, refuse and report.

import { expect, spyOn, test } from "bun:test";
import { BackupApi } from "../../../src/backup/backup-api.ts";
import { bytesAsLatin1 } from "../../../src/base/latin1-text.ts";
import { keyValueConfig } from "../../../src/client/bucket-config.ts";
import { readFixture, writtenMillisOf } from "../../support/release-fixtures.ts";
import { commandResult } from "../../support/run-command.ts";
import { fill } from "../tier/tier-operator.ts";
import { numbers, TierWorld } from "../tier/tier-world.ts";
import { BackupWorld, directory, jsonIn, spare } from "./backup-world.ts";

const limitMillis = 60_000;
const formatOneFiles: ReadonlyMap<string, Uint8Array> = await readFixture("backup-format-1");
const releaseFiles: ReadonlyMap<string, Uint8Array> = await readFixture("88190f24-backup");

function scenario(name: string, story: (world: BackupWorld) => Promise<void>, replicas = 1): void {
  test(name, () => BackupWorld.play(replicas, 1, story), limitMillis);
}

/** With the usual window, a bucket would have to be a hundred times as large. */
function smallWindow(): Disposable {
  const { request } = BackupApi.prototype;
  return spyOn(BackupApi.prototype, "request").mockImplementation(function (
    this: BackupApi,
    name,
    body,
    headers,
  ) {
    const window = name.includes("SNAPSHOT") && { window_size: 65_536, chunk_size: 65_536 };
    return request.call(this, name, { ...body, ...window }, headers);
  });
}

async function valuesOf(world: BackupWorld, stream: string, at = 0): Promise<readonly string[]> {
  const messages = await world.messages(stream, at);
  return messages.map(({ subject, data }) => `${subject}=${atob(data ?? "")}`).sort();
}

scenario("an increment stores only the new messages, and an idle one is silent", async (world) => {
  await world.addStream("S");
  await world.addWorker("S");
  for (let count = 0; count < 100; count++) {
    await world.put("s.a", world.noise(10_000));
  }
  const first = await world.create();
  await world.put("s.a", world.noise(10_000));
  const events: string[] = [];
  using _events = world.cluster.client(0).subscribe("$JS.EVENT.>", ({ body }) => events.push(body));
  expect((await world.create()).stored_bytes).toBeLessThan(first.stored_bytes * 0.015);
  expect((await world.create()).stored_bytes).toBe(0);
  expect(events.filter((event) => /snapshot/i.test(event))).toEqual([]);
});

scenario("a point of a busy bucket has every key, each with one value", async (world) => {
  const { cluster, machine } = world;
  await world.addStream("KV_b", keyValueConfig("b"));
  for (let key = 0; key < 40; key++) {
    await world.put(`$KV.b.${key}`, world.noise(10_000));
  }
  cluster.simulation.network.link(machine.address, cluster.machine(0).address).delayMillis = 200;
  using _window = smallWindow();
  let isRunning = true;
  const writer = (async (): Promise<void> => {
    for (let count = 0; isRunning; count++) {
      await Promise.all([world.put(`$KV.b.${(count * 7) % 40}`, "new"), cluster.pause(100)]);
    }
  })();
  const point = await world.create();
  isRunning = false;
  await writer;
  expect(point).toMatchObject({ warnings: [], streams: [{ exact: true, messages: 40 }] });
  await world.restore(point.time);
  expect((await world.api("STREAM.INFO.KV_b", "", spare)).state.num_subjects).toBe(40);
});

scenario(
  "a point of a bucket that changes too fast is inexact, and not the only one kept",
  async (world) => {
    const { cluster, machine } = world;
    await world.addStream("KV_b", keyValueConfig("b"));
    const replaceAll = (): Promise<unknown> =>
      Promise.all(
        [0, 1, 2, 3, 4, 5, 6, 7].map((key) => world.put(`$KV.b.${key}`, world.noise(40_000))),
      );
    await world.put("$KV.b.0", "exact");
    const exact = await world.create();
    await replaceAll();
    cluster.simulation.network.link(machine.address, cluster.machine(0).address).delayMillis = 200;
    using _window = smallWindow();
    let isRunning = true;
    const writer = (async (): Promise<void> => {
      while (isRunning) {
        await Promise.all([replaceAll(), cluster.pause(400)]);
      }
    })();
    expect(await world.failed("create --allow-inexact KV_other")).toMatch(
      /error: stream KV_b is inexact: \d of its 8 messages were replaced.*\ncreated /,
    );
    const point = jsonIn(await world.done("create --allow-inexact KV_b --json"));
    isRunning = false;
    await writer;
    expect(await world.points()).toHaveLength(3);
    expect(point.streams).toMatchObject([{ exact: false }]);
    expect(point.warnings.join()).toContain("KV_b is inexact");
    expect(await world.failed("rollback b --at 0s")).toContain(`try --at ${exact.time}`);
    await world.done("prune --keep 0s");
    expect((await world.points()).map(({ time }) => time)).toEqual([exact.time, point.time]);
    expect(await world.done("restore", spare)).toContain(
      `KV_b is inexact: ${8 - point.streams[0].messages} of its 8 messages were replaced`,
    );
  },
);

scenario("a full log that drops its oldest messages is inexact, but no failure", async (world) => {
  const { cluster, machine } = world;
  await world.addStream("LOG", { max_msgs: 8, allow_rollup_hdrs: true });
  const replaceAll = (): Promise<unknown> =>
    Promise.all(numbers(1, 8).map(() => world.put("log.a", world.noise(40_000))));
  await replaceAll();
  cluster.simulation.network.link(machine.address, cluster.machine(0).address).delayMillis = 200;
  using _window = smallWindow();
  let isRunning = true;
  const writer = (async (): Promise<void> => {
    while (isRunning) {
      await Promise.all([replaceAll(), cluster.pause(400)]);
    }
  })();
  const { warnings } = await world.create();
  isRunning = false;
  await writer;
  expect(warnings.join()).toMatch(/LOG is inexact: \d of its 8 messages were removed/);
});

scenario("a stream that has vanished is named once, and so is its last copy", async (world) => {
  await world.addStream("AUDIT");
  await world.addStream("OTHER");
  await world.create();
  await world.cluster.pause(60_000);
  const last = await world.create();
  await world.api("STREAM.DELETE.AUDIT");
  expect(await world.done("create --streams OTHER")).not.toContain("AUDIT");
  expect(await world.done("create")).toContain(
    `no longer has stream AUDIT: its last copy is in the point from ${last.time}`,
  );
  expect((await world.create()).warnings).toEqual([]);
  expect(await world.done("prune --keep 30s")).toStartWith("removed 1 point,");
  expect(jsonIn(await world.done("prune --keep 0s --json")).warnings).toEqual([
    `removed the last copy of stream AUDIT, in the point from ${last.time}`,
  ]);
});

scenario("a prune refuses an age that could be months", async (world) => {
  await world.addStream("S");
  await world.create();
  await world.cluster.pause(200_000);
  await world.create();
  expect(await world.failed("prune --keep 3m")).toContain(
    "write 93d for 3 months, or 3m0s for 3 minutes",
  );
  expect(await world.done("prune --keep 3m0s")).toContain("removed 1 point,");
});

scenario("a time after both the clock and the newest point is refused", async (world) => {
  const { cluster, machine } = world;
  await world.addStream("S");
  const { time } = await world.create();
  const later = (seconds: number): string => `${Temporal.Instant.from(time).add({ seconds })}`;
  for (const words of ["restore", "rollback b"]) {
    expect(await world.failed(`${words} --at ${later(70)}`, spare)).toContain("is in the future");
  }
  expect((await world.api("STREAM.NAMES", "", spare)).total).toBe(0);
  machine.wallOffsetMillis = -3_600_000;
  expect(await world.done(`restore --at ${later(59)}`, spare)).toStartWith(
    `--at is ${later(59)}\nusing the point from ${time}\n`,
  );
  machine.wallOffsetMillis = 0;
  await cluster.pause(20_000);
  expect(await world.restore(later(70))).toEqual(["S"]);
});

scenario("every name that the server accepts is saved and restored", async (world) => {
  const names = ["注文\u3000東京", "a\u00a0b", "end\u3000", "a,b", "a\vb\x01\x7f\x85"];
  for (const name of names) {
    await world.api(
      `STREAM.CREATE.${bytesAsLatin1(name)}`,
      bytesAsLatin1(JSON.stringify({ name })),
    );
  }
  await world.done("create");
  for (const name of names) {
    await world.done(`create --streams ${name}`);
    await world.done(`restore ${name}`, spare);
  }
  const { streams } = await world.api("STREAM.NAMES", "", spare);
  expect(new Set(streams)).toEqual(new Set(names.map(bytesAsLatin1)));
});

scenario(
  "a stream that is down is reported, and the others are saved",
  async (world) => {
    const { cluster } = world;
    await world.addStream("UP");
    await world.addStream("DOWN", { num_replicas: 1 });
    const whole = await world.create();
    cluster.kill(cluster.at((await world.api("STREAM.INFO.DOWN")).cluster.leader));
    await cluster.pause(10_000);
    expect(await world.failed("create", cluster.alive[0])).toContain("cannot save stream DOWN");
    expect((await world.points()).at(-1)).toMatchObject({ missing: ["DOWN"] });
    const text = await world.failed("restore --replicas 1", spare);
    expect(text).toContain(`has no stream DOWN: try --at ${whole.time}`);
    expect(text).toContain("restored UP");
  },
  3,
);

scenario(
  "a restore replaces no stream, and names the last point that has a missing one",
  async (world) => {
    await world.addStream("A");
    await world.addStream("B");
    await world.put("a.a", "saved");
    const whole = await world.create();
    await world.put("a.a", "newer");
    await world.api("STREAM.DELETE.B");
    await world.done("create --streams A");
    expect(await world.failed("create --streams A,C")).toContain("the account has no stream C");
    expect(await world.failed("restore B")).toContain(`try --at ${whole.time}`);
    expect(await world.failed("restore --at 1h")).toContain(`the oldest is from ${whole.time}`);
    await world.done("prune --keep 0s");
    expect(await world.failed(`restore --at ${whole.time}`)).toMatch(
      /stream A: it exists.*restored B/s,
    );
    expect(await valuesOf(world, "A")).toEqual(["a.a=newer", "a.a=saved"]);
  },
);

scenario("a restore warns of expired messages and schedules, and can keep both", async (world) => {
  await world.addStream("OLD", { max_age: 60e9, duplicate_window: 1e9 });
  await world.addStream("TTL", { allow_msg_ttl: true, allow_msg_schedules: true });
  await world.put("old.a", "aged");
  await world.put("ttl.a", "short", "Nats-TTL: 30s");
  await world.put("ttl.b", "never", "Nats-TTL: never");
  await world.put("ttl.c", "due", "Nats-Schedule: @every 10s\r\nNats-Schedule-Target: ttl.d");
  await world.create();
  await world.cluster.pause(61_000);
  const text = await world.done("restore", spare);
  expect(text).toMatch(/1 of the 1 message of stream OLD.*1 of the 3 .*1 schedule.*restored/s);
  for (const name of ["OLD", "TTL"]) {
    await world.api(`STREAM.DELETE.${name}`, "", spare);
  }
  expect(await world.done("restore --keep-expired --no-schedules", spare)).not.toContain("warning");
  await world.cluster.pause(20_000);
  expect(await valuesOf(world, "OLD", spare)).toEqual(["old.a=aged"]);
  expect(await valuesOf(world, "TTL", spare)).toEqual(["ttl.a=short", "ttl.b=never", "ttl.c=due"]);
});

scenario("a copy has the messages, but neither takes nor sends any", async (world) => {
  const { cluster } = world;
  await world.addStream("ORIGIN");
  const republish = { src: ">", dest: "out.>" };
  await world.addStream("S", { retention: "interest", sources: [{ name: "ORIGIN" }], republish });
  const config = { durable_name: "P", deliver_subject: "out.push", ack_policy: "explicit" };
  await world.api("CONSUMER.CREATE.S.P", { stream_name: "S", config });
  await world.put("s.a", "saved");
  await world.create();
  await world.api("STREAM.DELETE.S");
  const sent: string[] = [];
  using _sent = cluster.client(0).subscribe("out.>", ({ body }) => sent.push(body));
  await world.done("restore S --as COPY");
  await world.put("origin.a", "later");
  cluster.client(0).publishAll(["s.a", "COPY"], "later");
  await cluster.pause(3000);
  expect([await valuesOf(world, "COPY"), sent]).toEqual([["s.a=saved"], []]);
});

scenario("a rollback reports a key that changes meanwhile, and keeps its value", async (world) => {
  const { cluster, machine } = world;
  await world.addStream("KV_b", keyValueConfig("b"));
  await world.put("$KV.b.gone", "", "KV-Operation: DEL");
  for (const key of ["same", "changed", "purged", "raced"]) {
    await world.put(`$KV.b.${key}`, "good", `Nats-Msg-Id: ${key}`);
  }
  const { time } = await world.create();
  for (const key of ["gone", "changed", "raced", "added"]) {
    await world.put(`$KV.b.${key}`, "bad");
  }
  await world.api("STREAM.PURGE.KV_b", { filter: "$KV.b.purged" });
  const before = await world.messages("KV_b");
  const { keys } = jsonIn(await world.done(`rollback b --at ${time} --dry-run --json`));
  expect([keys.length, await world.messages("KV_b")]).toEqual([5, before]);
  cluster.simulation.network.link(machine.address, cluster.machine(0).address).delayMillis = 200;
  using _race = cluster
    .client(0)
    .subscribe("$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.*", () =>
      world.put("$KV.b.raced", "new"),
    );
  expect(await world.failed(`rollback b --at ${time}`)).toContain(
    "cannot put key raced: it was changed during the rollback",
  );
  expect(await valuesOf(world, "KV_b")).toEqual(
    ["added=", "changed=good", "gone=", "purged=good", "raced=new", "same=good"].map(
      (one) => `$KV.b.${one}`,
    ),
  );
});

scenario("a clock that is set back does not reorder the points", async (world) => {
  await world.addStream("S");
  await world.create();
  world.machine.wallOffsetMillis = -3_600_000;
  await world.put("s.a", "newest");
  await world.create();
  await world.done("prune --keep 60s");
  await world.done("restore", spare);
  expect(await valuesOf(world, "S", spare)).toEqual(["s.a=newest"]);
});

scenario("a directory of a later format is neither read nor changed", async (world) => {
  const bytes = Bun.zstdCompressSync('{"version":2}');
  const path = `points/00000001-1-${Bun.SHA256.hash(bytes, "hex")}.point`;
  world.setFiles(
    new Map([
      [path, bytes],
      [`packs/${"0".repeat(32)}.pack`, bytes],
    ]),
  );
  for (const words of ["create", "prune --keep 0s", "restore"]) {
    expect(await world.failed(words)).toContain("format version 2");
  }
  expect(world.machine.disk.list(`${directory}/packs`)).toHaveLength(1);
});

scenario("a directory of format 1 is verified, restored and pruned", async (world) => {
  world.setFiles(formatOneFiles);
  await world.done("verify");
  const [first, second] = await world.points();
  expect(await world.restore(first?.time ?? "")).toEqual(["JOBS", "KV_b", bytesAsLatin1("名前")]);
  expect(await valuesOf(world, "KV_b", spare)).toEqual(["$KV.b.a=1", "$KV.b.b=1", "$KV.b.c=1"]);
  world.machine.wallOffsetMillis = Date.parse(second?.time ?? "");
  await world.done("prune --keep 0s");
  await world.restore(second?.time ?? "");
  expect(await valuesOf(world, "KV_b", spare)).toEqual(["$KV.b.a=1", "$KV.b.b=2", "$KV.b.c=1"]);
  expect(await valuesOf(world, bytesAsLatin1("名前"), spare)).toEqual(["name.a=one", "name.a=two"]);
  const worker = await world.api("CONSUMER.INFO.JOBS.W", "", spare);
  expect(worker).toMatchObject({ ack_floor: { stream_seq: 1 }, num_pending: 1 });
});

scenario("a directory of commit 88190f24 is verified, restored and continued", async (world) => {
  world.setFiles(releaseFiles);
  world.machine.wallOffsetMillis =
    writtenMillisOf("88190f24-backup") + 60_000 - world.cluster.simulation.time.wallMillis();
  await world.done("verify");
  const [first, second] = await world.points();
  const expectStored = async (stream: string, sequences: readonly number[]): Promise<void> => {
    const messages = await world.messages(stream, spare);
    expect(messages.map(({ seq, data }) => [seq, atob(data ?? "")])).toEqual(
      sequences.map((at) => [at, `m${at}|${"x".repeat(2000)}`]),
    );
  };
  expect(await world.restore(first?.time ?? "")).toEqual(["EDITED", "KV_B", "LOG", "ONE", "WORK"]);
  await expectStored("LOG", numbers(1, 10));
  expect(await valuesOf(world, "KV_B", spare)).toEqual(["$KV.B.deleted=value", "$KV.B.kept=first"]);

  await world.restore(second?.time ?? "");
  await expectStored("LOG", numbers(1, 12));
  await expectStored("WORK", [3, ...numbers(6, 12)]);
  const worker = await world.api("CONSUMER.INFO.WORK.C", "", spare);
  expect(worker).toMatchObject({
    ack_floor: { stream_seq: 2 },
    num_ack_pending: 2,
    num_pending: 6,
  });

  const third = await world.create(spare);
  await world.done("prune --keep 0s");
  await world.done("verify");
  await world.restore(third.time);
  await expectStored("LOG", numbers(1, 12));
});

test(
  "the remote messages of a tiered stream are saved and restored",
  async () => {
    const world = TierWorld.of(1);
    const { cluster } = world;
    const run = (action: string): Promise<unknown> => {
      const args = ["backup", action, directory, "-s", cluster.machine(0).address];
      return commandResult(cluster.simulation.machine("10.0.9.9").begin(), args);
    };
    await cluster.play(async () => {
      await world.create();
      for (let round = 0; round < 2; round++) {
        await fill(world, 2);
        expect(await run("create")).toEqual({ code: 0, text: expect.stringMatching(/^created/) });
      }
      await world.api("STREAM.DELETE.S");
      expect(await run("restore")).toMatchObject({ code: 0 });
      await world.expectMessages(numbers(1, 40));
    });
  },
  limitMillis,
);
