// A server whose clock disagrees with the majority gives up its leaderships, and neither expires
// nor fires anything by that clock.

import { expect, test } from "bun:test";
import { ip } from "../../cluster/configured-servers.ts";
import { DiagnosedCluster, three } from "../support/diagnosed-cluster.ts";
import { localReplicas } from "../support/replica-comparison.ts";
import { createStream, lead, succeeded } from "../support/stored-files.ts";
import { noRoutes, StreamCluster } from "../support/stream-cluster.ts";

const day = 86_400_000;
const lifeMillis = 60_000;
const features = { allow_msg_ttl: true, allow_msg_schedules: true, allow_rollup_hdrs: true };

const api = async (cluster: StreamCluster, subject: string, body: object | string = "") =>
  JSON.parse(await cluster.ask(0, `$JS.API.${subject}`, body, succeeded));

async function put(cluster: StreamCluster, subject: string, ...headers: string[]): Promise<string> {
  const lines = headers.map((line) => `${line}\r\n`).join("");
  const body = (await cluster.client(0).request(subject, "m", lines))?.body ?? "";
  expect(body).toMatch(/"seq": ?[1-9]/);
  return body;
}

function has(cluster: StreamCluster, at: number, stream: string, subject: string): boolean {
  return Boolean(localReplicas(cluster, stream).get(at)?.store.subjectTotals(subject));
}

/** Each is called when the server's clock has just been changed. */
const onsets: Record<string, (cluster: StreamCluster, at: number) => Promise<void>> = {
  "after a jump": (cluster) => cluster.pause(1),
  "after a restart": async (cluster, at) => {
    await cluster.stop(at);
    cluster.start(at);
  },
  "when it starts before the others": async (cluster, at) => {
    for (const one of three) {
      cluster.kill(one);
    }
    cluster.start(at);
    await cluster.pause(4000);
    cluster.start((at + 1) % 3);
    await cluster.pause(3000);
    cluster.start((at + 2) % 3);
  },
};

test.each(
  Object.entries(onsets).flatMap(([name, onset]) =>
    [day, -day].flatMap((offset) => [1, 3].map((replicas) => ({ name, onset, offset, replicas }))),
  ),
)(
  "deadlines are kept with an offset of $offset ms $name (R$replicas)",
  ({ name, onset, offset, replicas }) => {
    const cluster = new StreamCluster(1);
    const { time } = cluster.simulation;
    return cluster.play(async () => {
      const config = { ...features, subjects: ["s.*"], max_age: 1.5 * lifeMillis * 1e6 };
      await createStream(cluster, "S", { ...config, num_replicas: replicas });
      const leader = async () => cluster.at((await api(cluster, "STREAM.INFO.S")).cluster.leader);
      const at = await leader();
      const dueMillis = time.wallMillis() + lifeMillis;
      const due = new Date(dueMillis).toISOString();
      await put(cluster, "s.aged", "Nats-Msg-Id: a");
      await put(cluster, "s.lease", "Nats-TTL: 60s");
      await put(cluster, "s.timer", `Nats-Schedule: @at ${due}`, "Nats-Schedule-Target: s.fired");
      const paused = { durable_name: "c", deliver_subject: "out", pause_until: due };
      await api(cluster, "CONSUMER.CREATE.S.c", { stream_name: "S", config: paused });
      cluster.machine(at).wallOffsetMillis = offset;
      await onset(cluster, at);
      const stateAt = async (millis: number) => {
        await cluster.pause(dueMillis + millis - time.wallMillis());
        return ["aged", "lease", "fired"].filter((key) => has(cluster, at, "S", `s.${key}`));
      };
      await stateAt(-5000);
      let deliveries = 0;
      using _ = cluster.client(0).subscribe("out", () => deliveries++);
      expect(await stateAt(-2000)).toEqual(["aged", "lease"]);
      expect(deliveries).toBe(0);
      expect(await put(cluster, "s.aged", "Nats-Msg-Id: a")).toContain("duplicate");
      expect((await leader()) === at).toBe(replicas === 1);
      // Downtime is not counted in full if the first servers to return disagree on the time.
      const lateMillis = offset < 0 && name.includes("before") ? 11_000 : 4000;
      expect(await stateAt(lateMillis)).toEqual(["aged", "fired"]);
      expect(deliveries).toBeGreaterThan(0);
      cluster.machine(at).wallOffsetMillis = 0;
      expect(await stateAt(lifeMillis / 2 - 2000)).toEqual(["aged", "fired"]);
      expect(await stateAt(lifeMillis / 2 + lateMillis)).toEqual(["fired"]);
    });
  },
);

/** Kills all servers, and starts those that have an offset for their clock. */
async function restartWith(cluster: StreamCluster, offsets: readonly number[]): Promise<void> {
  for (const at of cluster.alive) {
    cluster.kill(at);
  }
  for (const [at, offset] of offsets.entries()) {
    cluster.machine(at).wallOffsetMillis = offset;
    cluster.start(at, { serverTags: [`t${at}`] });
  }
  await cluster.pause(5000);
}

const onFirst = { ...features, subjects: ["s.*"], num_replicas: 1, placement: { tags: ["t0"] } };
const right = [0, 0, 0];

test.each([
  [[0, -day, -day], right],
  [[0, day, day], right],
  [[-day, 0, 0], right],
  [right, [0, day, day]],
  [
    [0, -day, -day],
    [0, day, day],
  ],
])("messages stored with the offsets %j outlive a restart with %j", (before, after) => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    await restartWith(cluster, before);
    await createStream(cluster, "S", { ...onFirst, max_age: 30e9 });
    await put(cluster, "s.aged");
    await put(cluster, "s.lease", "Nats-TTL: 20s");
    await restartWith(cluster, after);
    const left = () => ["aged", "lease"].filter((key) => has(cluster, 0, "S", `s.${key}`));
    await cluster.pause(13_000);
    expect(left()).toEqual(["aged", "lease"]);
    await cluster.pause(19_000);
    expect(left()).toEqual([]);
  });
});

test.each([day, -day])(
  "a server whose clock is off by %i ms expires new messages on time",
  (offset) => {
    const cluster = new StreamCluster(1);
    return cluster.play(async () => {
      await restartWith(cluster, [offset, 0, 0]);
      await createStream(cluster, "S", { ...onFirst, max_age: 50e9 });
      await put(cluster, "s.lease", "Nats-TTL: 2s", "Nats-Msg-Id: 149");
      for (const isKept of [true, false]) {
        await cluster.pause(1500);
        expect(has(cluster, 0, "S", "s.lease")).toBe(isKept);
      }
      for (let count = 0; count < 150; count++) {
        expect(await put(cluster, "s.aged", `Nats-Msg-Id: ${count}`)).not.toContain("duplicate");
        await cluster.pause(600);
        expect((await api(cluster, "STREAM.INFO.S")).state.messages).toBeWithin(
          Math.min(count, 80),
          88,
        );
      }
    });
  },
);

test.each([
  [
    [day, 0, 0],
    [day, 0, 0],
  ],
  [[day, 0, 0], right],
  [
    [-day, 0, 0],
    [-day, 0, 0],
  ],
  [[0, -day, -day], right],
])("messages stored with the offsets %j keep their ages in restarts with %j", (before, after) => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    await restartWith(cluster, before);
    await createStream(cluster, "S", { ...onFirst, max_age: 50e9 });
    await put(cluster, "s.aged");
    await put(cluster, "s.lease", "Nats-TTL: 48s");
    await cluster.pause(15_000);
    await put(cluster, "s.fresh");
    for (let count = 0; count < 2; count++) {
      await cluster.pause(9000);
      await cluster.stop(0);
      await restartWith(cluster, after);
    }
    const keys = ["aged", "lease", "fresh"];
    for (const [millis, left] of [
      [2000, keys],
      [9000, ["fresh"]],
      [15_000, []],
    ] as const) {
      await cluster.pause(millis);
      expect(keys.filter((key) => has(cluster, 0, "S", `s.${key}`))).toEqual([...left]);
    }
  });
});

test.each([
  ["another is behind", [0, -day]],
  ["it is alone", [0]],
  ["it is the first to be corrected", [-day, -day, day]],
])("without a majority, a server keeps deadlines by its own clock if %s", (_, offsets) => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    await restartWith(cluster, right);
    await createStream(cluster, "S", onFirst);
    const due = new Date(cluster.simulation.time.wallMillis() + 40_000).toISOString();
    await put(cluster, "s.timer", `Nats-Schedule: @at ${due}`, "Nats-Schedule-Target: s.fired");
    const paused = { durable_name: "c", deliver_subject: "out", pause_until: due };
    await api(cluster, "CONSUMER.CREATE.S.c", { stream_name: "S", config: paused });
    await restartWith(cluster, offsets);
    cluster.machine(0).wallOffsetMillis = 0;
    let deliveries = 0;
    using _out = cluster.client(0).subscribe("out", () => deliveries++);
    await cluster.pause(33_000);
    expect([has(cluster, 0, "S", "s.fired"), deliveries > 0]).toEqual([false, false]);
    await cluster.pause(3000);
    expect([has(cluster, 0, "S", "s.fired"), deliveries > 0]).toEqual([true, true]);
    expect(cluster.complaintsOf(0).join()).toContain(
      "no majority of the servers confirms the clock",
    );
  });
});

test("without a majority, a leader that is ahead never expires messages by its clock", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { max_age: 400e9, num_replicas: 3 });
    await put(cluster, "s");
    await cluster.stop(2);
    await cluster.stop(1);
    cluster.machine(1).wallOffsetMillis = day;
    cluster.start(1);
    await lead(cluster, 1, "S");
    await cluster.pause(200_000);
  });
  await cluster.play(async () => {
    await cluster.pause(160_000);
    expect(has(cluster, 0, "S", "s")).toBe(true);
    await cluster.pause(45_000);
    expect(has(cluster, 0, "S", "s")).toBe(false);
  });
});

test.each([
  ["@every 1s", "none"],
  ["@every 1s", "stop"],
  ["* * * * * *", "kill"],
] as const)("%s continues after the clock is set back (restart: %s)", (schedule, restart) => {
  const cluster = StreamCluster.standalone(1);
  return cluster.play(async () => {
    await createStream(cluster, "S", { ...features, subjects: ["s.*"] });
    await put(cluster, "s.timer", `Nats-Schedule: ${schedule}`, "Nats-Schedule-Target: s.tick");
    cluster.machine(0).wallOffsetMillis = day;
    await cluster.pause(3000);
    if (restart !== "none") {
      await cluster[restart](0);
    }
    cluster.machine(0).wallOffsetMillis = 0;
    if (restart !== "none") {
      cluster.start(0, noRoutes);
    }
    await expectTicks(cluster);
  });
});

test("a schedule continues under a new leader after all clocks were ahead", () => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    await createStream(cluster, "S", { ...features, subjects: ["s.*"], num_replicas: 3 });
    await lead(cluster, 1, "S");
    await put(cluster, "s.timer", "Nats-Schedule: @every 1s", "Nats-Schedule-Target: s.tick");
    for (const offset of [day, 0]) {
      await cluster.pause(5000);
      for (const at of three) {
        cluster.machine(at).wallOffsetMillis = offset;
      }
    }
    cluster.kill(1);
    await expectTicks(cluster);
    expect(cluster.complaintsOf(0).join()).not.toContain("clock");
  });
});

async function expectTicks(cluster: StreamCluster): Promise<void> {
  await cluster.pause(3000);
  const last = async () => (await api(cluster, "STREAM.INFO.S")).state.last_seq;
  const before = await last();
  await cluster.pause(10_000);
  expect((await last()) - before).toBeWithin(9, 12);
}

test.each([
  [day, /^clock_skew server 's0': its clock is 24h0m0s ahead of a majority/],
  [-20_000, /^clock_skew server 's0': its clock is 20s behind a majority/],
])("the doctor and a metric name a clock that is off by %i ms", async (offset, finding) => {
  const world = await DiagnosedCluster.formed();
  await world.request(0, "$JS.API.META.LEADER.STEPDOWN", { placement: { preferred: "s0" } }, "s");
  world.simulation.machine(ip(0)).wallOffsetMillis = offset;
  await world.run(6000);
  expect(world.at(0).jetStream.engine?.cluster?.isLeading).toBe(false);
  for (const index of three) {
    await world.adviceFor(index, finding);
    expect(await world.checks(index)).toEqual(["clock_skew"]);
    const metric = /^midge_clock_offset_seconds\S* (\S+)$/m.exec(
      await world.get(index, "/metrics"),
    );
    expect(Number(metric?.[1])).toBe(index === 0 ? offset / 1000 : 0);
  }
  world.simulation.machine(ip(0)).wallOffsetMillis = 0;
  await world.run(3000);
  await world.expectHealthy();
});
