// Tests that the consumers of watches, whose state is logged lazily, continue after every kind of
// leader change.

import { expect, test } from "bun:test";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success, Watcher } from "../support/watcher.ts";

interface Scene {
  readonly cluster: StreamCluster;
  readonly leader: number;
  /** The server of the client, which is not the leader. */
  readonly at: number;
  readonly watcher: Watcher;
  put(key: string): Promise<unknown>;
  names(): Promise<string[]>;
}

/**
 * Opens a watch on a stream with one message, and plays the story as soon as that message has
 * arrived.
 */
function play(
  { stream = {}, consumer = {} }: { stream?: object; consumer?: object },
  story: (scene: Scene) => Promise<void>,
): Promise<void> {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3, ...stream });
    cluster.limitSyncs(2);
    const at = (leader + 1) % 3;
    const put = (key: string): Promise<unknown> => cluster.ask(at, `k.${key}`, "value", success);
    const names = async (): Promise<string[]> =>
      JSON.parse(await cluster.ask(at, "$JS.API.CONSUMER.NAMES.S", "", success)).consumers;
    const watcher = new Watcher(cluster, at);
    await watcher.open(consumer);
    await put("a");
    await cluster.pause(10);
    await story({ cluster, leader, at, watcher, put, names });
  });
}

const linearizable = { allow_direct: true, metadata: { "midge.reads": "linearizable" } };

const acked = { ack_policy: "explicit", ack_wait: 600e9 };

async function stateOf({ cluster, at }: Scene): Promise<object> {
  return JSON.parse(await cluster.ask(at, "$JS.API.CONSUMER.INFO.S.W", "", success));
}

function inOrder(count: number): [number, number][] {
  return Array.from({ length: count }, (_, at) => [at + 1, at + 1]);
}

const plannedChanges: Record<string, (scene: Scene) => Promise<unknown>> = {
  "a step-down": ({ cluster, at }) =>
    cluster.ask(at, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", success),
  "a shutdown": ({ cluster, leader }) => cluster.stop(leader),
  "scaling down": ({ cluster, at }) => {
    const config = { name: "S", subjects: ["k.*"], num_replicas: 1 };
    return cluster.ask(at, "$JS.API.STREAM.UPDATE.S", config, success);
  },
};

for (const [name, change] of Object.entries(plannedChanges)) {
  test.each([0, 2000])(`a watch that is %d ms old continues exactly after ${name}`, (age) =>
    play({}, async (scene) => {
      const { cluster, watcher, put, names } = scene;
      await cluster.pause(age);
      await put("b");
      await change(scene);
      await cluster.pause(2000);
      await put("c");
      await cluster.pause(100);
      expect(watcher.deliveries).toEqual(inOrder(3));
      expect(await names()).toEqual(["W"]);
    }),
  );
}

test.each(Object.keys(plannedChanges))(
  "after %s, a waiting pull request is served without a status",
  (name) =>
    play({}, async (scene) => {
      const { cluster, at, put } = scene;
      const config = { name: "P", ack_policy: "none", num_replicas: 1, mem_storage: true };
      await cluster.ask(at, "$JS.API.CONSUMER.CREATE.S.P", { stream_name: "S", config }, success);
      const client = cluster.client(at);
      const received: string[] = [];
      client.subscribe("pulled", ({ headers, subject }) => received.push(headers || subject));
      client.publish(
        "$JS.API.CONSUMER.MSG.NEXT.S.P",
        '{"batch":5,"expires":30000000000}',
        "pulled",
      );
      await cluster.pause(10);
      await plannedChanges[name]?.(scene);
      await cluster.pause(1000);
      await put("b");
      await cluster.pause(10);
      expect(received).toEqual(["k.a", "k.b"]);
    }),
);

const laterEvents: Record<string, (scene: Scene) => Promise<unknown>> = {
  ...plannedChanges,
  "a crash a second later": async ({ cluster, leader }) => {
    await cluster.pause(1200);
    cluster.kill(leader);
  },
};

test.each(Object.keys(laterEvents))(
  "a consumer in memory keeps its acknowledgements after %s",
  (name) =>
    play({ consumer: acked }, async (scene) => {
      const { cluster, watcher, put } = scene;
      await put("b");
      await cluster.pause(2000);
      await watcher.acknowledge();
      await laterEvents[name]?.(scene);
      await cluster.pause(3000);
      expect(await stateOf(scene)).toMatchObject({
        num_ack_pending: 1,
        ack_floor: { stream_seq: 0 },
      });
      await watcher.acknowledge(0);
      expect(await stateOf(scene)).toMatchObject({
        num_ack_pending: 0,
        ack_floor: { stream_seq: 2 },
      });
      expect(watcher.deliveries).toEqual(inOrder(2));
    }),
);

test("a consumer in memory commits every acknowledgement once it has a dead letter subject", () =>
  play({ consumer: acked }, async (scene) => {
    const { cluster, leader, watcher, put } = scene;
    const dead = { name: "D", subjects: ["dead"] };
    await cluster.ask(leader, "$JS.API.STREAM.CREATE.D", dead, success);
    await watcher.open({
      ...acked,
      max_deliver: 3,
      metadata: { "midge.dead_letter.subject": "dead" },
    });
    await put("b");
    await cluster.pause(10);
    await watcher.acknowledge();
    cluster.kill(leader);
    await cluster.pause(3000);
    expect(await stateOf(scene)).toMatchObject({
      num_ack_pending: 1,
      delivered: { stream_seq: 2 },
    });
  }));

test("after a crash, a watch that was idle continues exactly", () =>
  play({}, async ({ cluster, leader, watcher, put }) => {
    await cluster.pause(200);
    await put("b");
    await cluster.pause(1200);
    cluster.kill(leader);
    await put("c");
    await cluster.pause(100);
    expect(watcher.deliveries).toEqual(inOrder(3));
  }));

test("after a crash, a busy watch repeats its last messages with their consumer sequences", () =>
  play({}, async ({ cluster, leader, watcher, put }) => {
    await cluster.pause(200);
    await put("b");
    await cluster.pause(10);
    cluster.kill(leader);
    await put("c");
    await cluster.pause(100);
    expect(watcher.deliveries).toEqual([...inOrder(2), ...inOrder(3).slice(1)]);
  }));

test.each([
  [
    "a consumer with file storage",
    { consumer: { mem_storage: false, flow_control: false } },
    ["W"],
  ],
  ["a watch with file storage", { consumer: { mem_storage: false } }, ["W"]],
  ["a durable consumer", { consumer: { durable_name: "W" } }, ["W"]],
  [
    "a consumer with acknowledgements on file",
    { consumer: { ...acked, mem_storage: false } },
    ["W"],
  ],
  [
    "a consumer of an interest stream",
    { stream: { retention: "interest" }, consumer: { ...acked, num_replicas: 0 } },
    ["W"],
  ],
  ["a consumer of a linearizable stream", { stream: linearizable }, ["W"]],
  ["a consumer in memory", {}, ["W"]],
])("a crash right after creating %s", (_name, configs, expected) =>
  play(configs, async ({ cluster, leader, names }) => {
    expect(await names()).toEqual(["W"]);
    cluster.kill(leader);
    await cluster.pause(3000);
    expect(await names()).toEqual(expected);
  }),
);

test.each([1, 2, 3, 4])(
  "a new watch gets the next update after a crash, although one follower has not heard of it (seed %d)",
  async (seed) => {
    const cluster = new StreamCluster(seed);
    await cluster.play(async () => {
      const leader = await createBucket(cluster, { num_replicas: 3 });
      const at = (leader + 1) % 3;
      await cluster.ask(at, "k.a", "old", success);
      const watcher = new Watcher(cluster, at);
      await cluster.pause(1000);
      cluster.delayFrom(leader, (leader + 2) % 3, 60_000);
      await watcher.open({ deliver_policy: "new" });
      cluster.losePower(leader);
      await cluster.ask(at, "k.b", "new", success);
      await cluster.pause(1500);
      expect(watcher.deliveries).toEqual([[2, 1]]);
    });
  },
);

test("a watch that is deleted just before a crash does not return", () =>
  play({}, async ({ cluster, leader, watcher, names }) => {
    await watcher.close();
    cluster.kill(leader);
    await cluster.pause(3000);
    expect(await names()).toEqual([]);
  }));

test.each([0, 2000])("a watch that is deleted after %d ms does not return", (age) =>
  play({}, async ({ cluster, leader, watcher, put, names }) => {
    await cluster.pause(age);
    await put("b");
    await watcher.close();
    await cluster.pause(2000);
    cluster.kill(leader);
    await cluster.pause(3000);
    expect(await names()).toEqual([]);
  }),
);

test("an update is committed before its reply", () =>
  play({}, async ({ cluster, leader, at, watcher }) => {
    await watcher.open({ description: "changed" });
    cluster.kill(leader);
    await cluster.pause(3000);
    const info = await cluster.ask(at, "$JS.API.CONSUMER.INFO.S.W", "", success);
    expect(JSON.parse(info).config.description).toBe("changed");
  }));

test("a leader that has lost its quorum does not open a watch", () =>
  play({}, async ({ cluster, leader }) => {
    cluster.cutOffUnaware(leader);
    await cluster.pause(50);
    const config = { name: "X", ack_policy: "none", num_replicas: 1, mem_storage: true };
    const body = JSON.stringify({ stream_name: "S", config });
    const reply = await cluster.client(leader).request("$JS.API.CONSUMER.CREATE.S.X", body);
    expect(reply && success(reply)).toBeNull();
  }));
