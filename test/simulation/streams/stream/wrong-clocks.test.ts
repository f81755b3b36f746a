// Messages live for their max_age, and are found by time, although clocks are wrong across restarts
// and differ between leaders.

import { describe, expect, test } from "bun:test";
import { localReplicas, messagesOf } from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import { createStream, lead, publish, succeeded } from "../support/stored-files.ts";
import { noRoutes, StreamCluster } from "../support/stream-cluster.ts";

const hour = 3_600_000;
const year = 8760 * hour;
/** A tenth of max_age. */
const tenth = 6000;
const config = { max_age: 10 * tenth * 1e6, duplicate_window: 0 };

function bodiesOf(cluster: StreamCluster): string[] {
  const stream = localReplicas(cluster, "S").get(0);
  return stream === undefined ? ["no stream"] : messagesOf(stream).map(({ body }) => body);
}

async function restart(cluster: StreamCluster, how: "stop" | "kill"): Promise<void> {
  await cluster[how](0);
  cluster.start(0, noRoutes);
  await untilHealthy(cluster);
}

async function setClock(cluster: StreamCluster, offsetMillis: number): Promise<void> {
  cluster.machine(0).wallOffsetMillis = offsetMillis;
  await cluster.pause(100);
}

test.each(["stop", "kill"] as const)(
  "messages from before the clock was set outlive a %s",
  async (how) => {
    const cluster = StreamCluster.standalone(1);
    await cluster.play(async () => {
      await setClock(cluster, -2 * hour);
      await createStream(cluster, "S", { ...config, num_replicas: 1 });
      await publish(cluster, 0, "S", ["early"]);
      await setClock(cluster, 0);
      await publish(cluster, 0, "S", ["set"]);
      await cluster.pause(1000);
      await restart(cluster, how);
      await cluster.pause(9 * tenth);
      expect(bodiesOf(cluster)).toEqual(["early", "set"]);
      await cluster.pause(2 * tenth);
      expect(bodiesOf(cluster)).toEqual([]);
    });
  },
);

test.each([
  ["early", "set"],
  ["set", "early"],
])(
  "a start with the clock ahead keeps the corrections of earlier steps (%s, %s)",
  (first, second) => {
    const bodies = [first, second];
    const cluster = StreamCluster.standalone(1);
    return cluster.play(async () => {
      await createStream(cluster, "S", { ...config, num_replicas: 1 });
      for (const body of bodies) {
        await setClock(cluster, body === "early" ? -2 * hour : 0);
        await publish(cluster, 0, "S", [body]);
      }
      const { time } = cluster.simulation;
      const dueMillis = time.monotonicMillis() + 10 * tenth;
      await setClock(cluster, 0);
      await cluster.pause(tenth);
      await cluster.stop(0);
      await setClock(cluster, 4 * tenth);
      cluster.start(0, noRoutes);
      await cluster.pause(2 * tenth);
      expect(bodiesOf(cluster)).toEqual(bodies);
      await setClock(cluster, 0);
      await cluster.pause(dueMillis - 1000 - time.monotonicMillis());
      expect(bodiesOf(cluster)).toEqual(bodies);
      await cluster.pause(2000);
      expect(bodiesOf(cluster)).toEqual([]);
    });
  },
);

test("a timestamp far ahead does not block expiry, however often the server restarts", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { ...config, num_replicas: 1 });
    for (const offset of [0, year, 0]) {
      await setClock(cluster, offset);
      await publish(cluster, 0, "S", [`${offset}`]);
    }
    for (const expected of [3, 3, 0]) {
      await restart(cluster, "stop");
      await cluster.pause(4 * tenth);
      expect(bodiesOf(cluster).length).toBe(expected);
    }
  });
});

test("a start time finds the messages before a step back, also after a restart", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { num_replicas: 1 });
    const time = new Date(cluster.simulation.time.wallMillis() - tenth).toISOString();
    for (const offset of [-hour, 0, -hour, -hour, -hour, -hour, 0]) {
      await setClock(cluster, offset);
      await publish(cluster, 0, "S", ["m"]);
    }
    for (const how of ["kill", "stop"] as const) {
      await restart(cluster, how);
      const get = await cluster.ask(0, "$JS.API.STREAM.MSG.GET.S", { start_time: time }, succeeded);
      expect(JSON.parse(get).message.seq).toBe(2);
    }
  });
});

test.each([2 * hour, 8 * tenth, -2 * hour, year])(
  "a leader whose clock differs by %i ms keeps each message for its max_age",
  async (offset) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      cluster.machine(1).wallOffsetMillis = offset;
      await createStream(cluster, "S", { ...config, num_replicas: 3 });
      for (const leader of [0, 1, 2, 1]) {
        await lead(cluster, leader, "S");
        await publish(cluster, leader, "S", [`${leader}`]);
      }
      await lead(cluster, offset > 0 ? 1 : 0, "S");
      await cluster.pause(9 * tenth);
      expect(bodiesOf(cluster)).toEqual(["0", "1", "2", "1"]);
      await cluster.pause(2 * tenth);
      expect(bodiesOf(cluster)).toEqual([]);
    });
  },
);

test("a follower whose clock is ahead remembers that after a crash", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    cluster.machine(1).wallOffsetMillis = 10 * tenth + 60_000;
    await createStream(cluster, "S", { ...config, num_replicas: 3 });
    await lead(cluster, 0, "S");
    await publish(cluster, 0, "S", ["a", "b"]);
    await cluster.pause(2000);
    cluster.kill(1);
    cluster.start(1);
    await untilHealthy(cluster);
    await lead(cluster, 1, "S");
    await cluster.pause(tenth);
    expect(bodiesOf(cluster)).toEqual(["a", "b"]);
  });
});

test("a server that restarts with its clock a day ahead removes nothing early as the leader", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { ...config, num_replicas: 3 });
    await publish(cluster, 0, "S", ["a"]);
    await cluster.pause(1000);
    await cluster.stop(1);
    cluster.machine(1).wallOffsetMillis = 24 * hour;
    cluster.start(1);
    await untilHealthy(cluster);
    await lead(cluster, 1, "S");
    await cluster.pause(8 * tenth);
    expect(bodiesOf(cluster)).toEqual(["a"]);
    await cluster.pause(2 * tenth);
    expect(bodiesOf(cluster)).toEqual([]);
  });
});

test("a message that is stamped just after the leader's clock stepped back outlives that leader", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { ...config, num_replicas: 3 });
    await lead(cluster, 0, "S");
    await setClock(cluster, -2 * hour);
    await publish(cluster, 0, "S", ["a"]);
    await cluster.pause(2000);
    await setClock(cluster, 0);
    await cluster.pause(2000);
    await lead(cluster, 1, "S");
    await cluster.pause(8 * tenth);
    expect(bodiesOf(cluster)).toEqual(["a"]);
  });
});

/** Each begins a fault of the second server, and returns the function that ends it. */
const lags: Record<string, (cluster: StreamCluster) => () => void> = {
  frozen: (cluster) => {
    cluster.machine(1).freeze();
    return () => cluster.machine(1).thaw();
  },
  "behind a slow link": (cluster) => {
    cluster.delayFrom(0, 1, 15_000);
    return () => cluster.delayFrom(0, 1, 1);
  },
  down: (cluster) => {
    cluster.kill(1);
    return () => cluster.start(1);
  },
};

describe.each([
  ["max_age", config, ""],
  ["a TTL", { allow_msg_ttl: true }, "Nats-TTL: 60s\r\n"],
])("with correct clocks, %s ends on time", (_, limit, headers) => {
  test.each(Object.entries(lags))("under a leader that was %s as a follower", (_name, begin) => {
    const cluster = new StreamCluster(1);
    const { time } = cluster.simulation;
    return cluster.play(async () => {
      await createStream(cluster, "S", { ...limit, subjects: ["lease"], num_replicas: 3 });
      await lead(cluster, 0, "S");
      await cluster.pause(2000);
      const end = begin(cluster);
      await cluster.client(0).request("lease", "mine", headers);
      const dueMillis = time.monotonicMillis() + 10 * tenth;
      await cluster.pause(3 * tenth);
      end();
      await cluster.pause(4 * tenth);
      await lead(cluster, 1, "S");
      await cluster.pause(dueMillis - 500 - time.monotonicMillis());
      expect(bodiesOf(cluster)).toEqual(["mine"]);
      await cluster.pause(1000);
      expect(bodiesOf(cluster)).toEqual([]);
    });
  });
});
