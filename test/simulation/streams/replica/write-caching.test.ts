// With write caching, a replicated stream acknowledges a message once a quorum has received it.

import { expect, test } from "bun:test";
import { required } from "../../../../src/base/assert.ts";
import { allSeeds, seeds } from "../../../support/seeds.ts";
import { CacheLossRun } from "../runs/cache-loss-run.ts";
import { runOf, runWithHistory } from "../runs/stories.ts";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import {
  createStream,
  expectMessages,
  filesWith,
  lead,
  publish,
  succeeded,
} from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { sequenceOf } from "../support/workload.ts";

const all = [0, 1, 2];
const slowMillis = 300;
const stalledMillis = 60_000;

function choice(value: string, others: object = {}): object {
  return { num_replicas: 3, metadata: { "midge.write_caching": value, ...others } };
}

/** Server 0 leads the stream S, which has the synced message "a". */
function withStream(
  config: object,
  story: (cluster: StreamCluster) => Promise<void>,
  jetStream: object = {},
): Promise<void> {
  const cluster = new StreamCluster(81, all, { balancesLeaders: false, ...jetStream });
  return cluster.play(async () => {
    await createStream(cluster, "S", config);
    await lead(cluster, 0, "S");
    await publish(cluster, 0, "S", ["a"]);
    await untilHealthy(cluster);
    await cluster.pause(500);
    await story(cluster);
  });
}

function delaySyncs(cluster: StreamCluster, millis: number, servers = all): void {
  for (const at of servers) {
    cluster.machine(at).disk.extraSyncMillis = millis;
  }
}

/** Whether a publish is acknowledged sooner than a slow disk can sync. */
async function isQuick(cluster: StreamCluster, body = "b", at = 0): Promise<boolean> {
  return sequenceOf(await cluster.client(at).request("s", body, "", slowMillis - 50)) > 0;
}

function restart(cluster: StreamCluster, servers: readonly number[]): void {
  delaySyncs(cluster, 0);
  for (const at of servers) {
    cluster.start(at);
  }
}

function lossWarnings(cluster: StreamCluster): readonly string[] {
  return all
    .flatMap((at) => cluster.complaintsOf(at))
    .filter((line) => line.includes("may be lost"));
}

function update(cluster: StreamCluster, config: object): Promise<string> {
  return cluster.ask(
    0,
    "$JS.API.STREAM.UPDATE.S",
    { name: "S", subjects: ["s"], ...config },
    succeeded,
  );
}

test.each<[string, object, object, boolean]>([
  ["a stream can choose write caching", choice("true"), {}, true],
  ["a memory stream can choose write caching", { ...choice("true"), storage: "memory" }, {}, true],
  [
    "a relaxed sync interval does not turn it on",
    { num_replicas: 3 },
    { syncIntervalMillis: 120_000 },
    false,
  ],
  [
    "the server default applies to streams that make no choice",
    { num_replicas: 3 },
    { cachesWrites: true },
    true,
  ],
  ["a stream can decline the server default", choice("false"), { cachesWrites: true }, false],
  [
    "the server default spares linearizable reads",
    { num_replicas: 3, metadata: { "midge.reads": "linearizable" } },
    { cachesWrites: true },
    false,
  ],
])("%s", (_name, config, jetStream, isCached) =>
  withStream(
    config,
    async (cluster) => {
      delaySyncs(cluster, slowMillis);
      expect(await isQuick(cluster)).toBe(isCached);
    },
    jetStream,
  ),
);

test("invalid values and combinations are rejected", () =>
  withStream(choice("true"), async (cluster) => {
    for (const [config, text] of [
      [choice("yes"), "midge.write_caching must be"],
      [choice("true", { "midge.reads": "linearizable" }), "combined with linearizable reads"],
      [{ ...choice("true"), mirror: { name: "S" } }, "combined with a mirror or sources"],
      [{ ...choice("true"), sources: [{ name: "S" }] }, "combined with a mirror or sources"],
    ] as const) {
      const reply = await cluster
        .client(0)
        .request("$JS.API.STREAM.CREATE.T", JSON.stringify({ name: "T", ...config }));
      expect(reply?.body).toContain(text);
    }
  }));

test("an update switches the mode, and after switching it off a quorum syncs every message", () =>
  withStream({ num_replicas: 3 }, async (cluster) => {
    await update(cluster, choice("true"));
    await cluster.pause(500);
    delaySyncs(cluster, slowMillis, [1, 2]);
    expect(await isQuick(cluster, "b")).toBe(true);
    await update(cluster, choice("false"));
    expect(await isQuick(cluster, "c")).toBe(false);
    await publish(cluster, 0, "S", ["d"]);
    await cluster.pause(3 * slowMillis);
    for (const at of all) {
      cluster.losePower(at);
    }
    restart(cluster, [1, 2]);
    await expectMessages(cluster, 1, "S", ["a", "b", "c", "d"]);
    expect(lossWarnings(cluster)).toEqual([]);
  }));

test("a replica that lost its tail does not elect a lagging one", () =>
  withStream(choice("true"), async (cluster) => {
    await cluster.stop(2);
    cluster.kill(2);
    delaySyncs(cluster, stalledMillis, [1]);
    await publish(cluster, 0, "S", ["b", "c"]);
    cluster.losePower(1);
    cluster.cutOff(0);
    restart(cluster, [1, 2]);
    await cluster.pause(10_000);
    const info = await cluster.client(2).request("$JS.API.STREAM.INFO.S");
    expect(info?.body ?? "").not.toContain('"leader"');
    cluster.simulation.network.healAll();
    await untilHealthy(cluster);
    await expectMessages(cluster, 1, "S", ["a", "b", "c"]);
    expect(lossWarnings(cluster)).toEqual([]);
  }));

test("after a quorum's crash, removing a server that stays down lets the stream resume", () =>
  withStream(choice("true"), async (cluster) => {
    cluster.start(3);
    await untilHealthy(cluster);
    for (const at of all) {
      cluster.losePower(at);
    }
    restart(cluster, [0, 1]);
    await cluster.pause(8000);
    expect(lossWarnings(cluster)).toEqual([]);
    const administrator = cluster.administrator(0);
    await cluster.ask(administrator, "$JS.API.SERVER.REMOVE", { peer: "three" }, succeeded);
    await untilHealthy(cluster);
    await expectMessages(cluster, 1, "S", ["a"]);
    expect(lossWarnings(cluster)).toEqual([expect.stringContaining("after sequence 1 ")]);
  }));

test("lost messages leave neither their ids nor their removals behind", () =>
  withStream({ ...choice("true"), max_msgs: 1 }, async (cluster) => {
    const send = async (id: string): Promise<string | undefined> =>
      (await cluster.client(0).request("s", id, `Nats-Msg-Id: ${id}\r\n`))?.body;
    await send("b");
    await send("c");
    await cluster.pause(2000);
    delaySyncs(cluster, stalledMillis);
    // A journal has at most twelve writes in flight, so the later messages wait for a sync.
    const overlapped = Array.from({ length: 12 }, (_, at) => `d${at}`);
    for (const id of overlapped) {
      await send(id);
      await cluster.pause(50);
    }
    await send("e");
    expect(await send("f")).toContain('"seq":17');
    await cluster.pause(1500);
    for (const at of all) {
      cluster.kill(at);
    }
    restart(cluster, all);
    await untilHealthy(cluster);
    const kept = await untilReplicasAgree(cluster, "S");
    // The kills can tear any unfinished write in all three journals.
    const sequence = kept[0]?.sequence ?? 0;
    expect(kept.map(({ body }) => body)).toEqual([["c", ...overlapped][sequence - 3] ?? "none"]);
    expect(lossWarnings(cluster)).toEqual([expect.stringContaining(`after sequence ${sequence} `)]);
    await lead(cluster, 0, "S");
    expect(await send("e")).not.toContain("duplicate");
    const stored = await untilReplicasAgree(cluster, "S");
    expect(stored).toMatchObject([{ sequence: sequence + 1, body: "e" }]);
  }));

test("after a clean stop of all servers, a quorum resumes with every message", () =>
  withStream(choice("true"), async (cluster) => {
    delaySyncs(cluster, slowMillis);
    await publish(cluster, 0, "S", ["b", "c"]);
    await Promise.all(all.map((at) => cluster.stop(at)));
    for (const at of all) {
      cluster.losePower(at);
    }
    restart(cluster, [1, 2]);
    await expectMessages(cluster, 1, "S", ["a", "b", "c"]);
    expect(lossWarnings(cluster)).toEqual([]);
  }));

test.each([
  ["two seconds", 1, 500, 5],
  ["8 MiB", 1_000_000, 0, 9],
])("stalled disks stop the acknowledgements within %s", (_name, bytes, pauseMillis, max) =>
  withStream(choice("true"), async (cluster) => {
    delaySyncs(cluster, stalledMillis, [1, 2]);
    let count = 0;
    while (count <= max && (await isQuick(cluster, "x".repeat(bytes)))) {
      count++;
      await cluster.pause(pauseMillis);
    }
    expect(count).toBeWithin(2, max);
  }),
);

test.each(["none", "s2"])(
  "no step of a job waits for a slow disk while files are written and a snapshot is sent; compression: %s",
  (compression) =>
    withStream({ ...choice("true"), retention: "workqueue", compression }, async (cluster) => {
      const config = { durable_name: "D", ack_policy: "explicit" };
      await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.D", { stream_name: "S", config }, succeeded);
      await cluster.stop(2);
      cluster.kill(2);
      delaySyncs(cluster, slowMillis, [0, 1]);
      const client = cluster.client(0);
      const request = async (subject: string, body = "", headers = ""): Promise<void> =>
        expect(await client.request(subject, body, headers, slowMillis / 3)).not.toBeNull();
      const delivered: string[] = [];
      client.subscribe("jobs", ({ reply }) => delivered.push(reply));
      for (let job = 0; job < 200; job++) {
        if (job === 140) {
          cluster.start(2);
        }
        await request("s", "x".repeat(50_000), `Nats-Msg-Id: ${job}\r\n`);
        client.publish("$JS.API.CONSUMER.MSG.NEXT.S.D", "", "jobs");
        await cluster.pause(50);
        await request(required(delivered.pop(), "a delivery"));
      }
      const replicas = localReplicas(cluster, "S");
      const { durable, written } = required(replicas.get(0), "the leader").store;
      expect(durable).toBeWithin(0.8 * written, written);
      expect(replicas.get(2)?.store.state.lastSequence).toBeGreaterThan(190);
    }),
);

test("a message reaches the files of no stream before a journal has synced it, not even through a snapshot", () =>
  withStream(choice("true"), async (cluster) => {
    await cluster.stop(2);
    cluster.kill(2);
    await publish(
      cluster,
      0,
      "S",
      Array.from({ length: 4 }, () => "x".repeat(600_000)),
    );
    await cluster.pause(8000);
    delaySyncs(cluster, 8000, [0]);
    await publish(cluster, 0, "S", ["unsynced"]);
    cluster.start(2);
    await cluster.pause(5000);
    const paths = [0, 2].flatMap((at) => filesWith(cluster, at, "unsynced"));
    expect(paths.filter((path) => !path.includes("/journal/"))).toEqual([]);
    delaySyncs(cluster, 0);
    expect((await untilReplicasAgree(cluster, "S")).at(-1)?.body).toBe("unsynced");
  }));

test("a leader keeps what it has applied when all journals fail and recover", () =>
  withStream(choice("true"), async (cluster) => {
    delaySyncs(cluster, 3 * slowMillis);
    await publish(cluster, 0, "S", ["b"]);
    await cluster.pause(slowMillis);
    await publish(cluster, 0, "S", ["c", "d"]);
    for (const at of all) {
      cluster.machine(at).disk.fault = (action, path) =>
        action === "write" && path.includes("/journal/") ? "ENOSPC" : null;
    }
    await cluster.pause(2000);
    delaySyncs(cluster, 0);
    for (const at of all) {
      cluster.machine(at).disk.fault = () => null;
    }
    await untilHealthy(cluster);
    await cluster.pause(500);
    const replicas = [...localReplicas(cluster, "S").values()];
    expect(replicas.map(({ store }) => store.state.messages)).toEqual([4, 4, 4]);
    expect(cluster.complaintsOf(0).join()).toContain("no space left");
    await publish(cluster, 0, "S", ["e"]);
    expect((await untilReplicasAgree(cluster, "S")).map(({ body }) => body).join("")).toBe("abcde");
  }));

test("a busy stream can erase a message, and can be deleted", () =>
  withStream(choice("true"), async (cluster) => {
    delaySyncs(cluster, 60);
    await publish(cluster, 0, "S", ["secret"]);
    using _load = cluster.simulation.time.every(40, () => cluster.client(0).publish("s", "load"));
    await cluster.ask(0, "$JS.API.STREAM.MSG.DELETE.S", { seq: 2 }, succeeded);
    await cluster.pause(10_000);
    expect(all.flatMap((at) => filesWith(cluster, at, "secret"))).toEqual([]);
    await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", succeeded);
    await cluster.pause(3000);
    expect(filesWith(cluster, 0, "load").filter((path) => path.includes("/messages/"))).toEqual([]);
    await untilHealthy(cluster);
  }));

test.each([
  ["the failure of any one server", "caching", 4],
  ["membership changes", "caching-orders", 2],
] as const)(
  "acknowledged messages survive %s",
  async (_what, story, count) => {
    for (const seed of seeds(count)) {
      await runWithHistory(runOf(seed, story));
    }
  },
  600_000,
);

test("after a quorum's power failure the replicas are identical, and a warning covers what is lost", async () => {
  let [lost, torn, recycled, consumed] = [0, 0, 0, 0];
  for (const seed of allSeeds(10)) {
    const run = new CacheLossRun(seed);
    await runWithHistory(run);
    lost += run.lostMessages;
    torn += run.tornOverlaps;
    recycled += run.tornRecycledFiles;
    consumed += run.consumedMessages;
  }
  expect([lost, torn, recycled, consumed]).not.toContain(0);
}, 600_000);

test("a partial copy of lost messages is discarded when their sequences are used again", () =>
  withStream(choice("true"), async (cluster) => {
    const large = (letter: string): string[] => new Array(4).fill(letter.repeat(600_000));
    cluster.start(3);
    await untilHealthy(cluster);
    await cluster.stop(2);
    cluster.kill(2);
    await publish(cluster, 0, "S", large("x"));
    await cluster.pause(8000);
    delaySyncs(cluster, stalledMillis, [1]);
    await publish(cluster, 0, "S", [...large("y"), ...large("y")]);
    cluster.delayFrom(2, 0, 1);
    cluster.start(2);
    const copied = (): number => localReplicas(cluster, "S").get(2)?.store.state.messages ?? 0;
    for (let left = 20_000; left > 0 && copied() < 8; left--) {
      await cluster.pause(1);
    }
    cluster.losePower(0);
    cluster.losePower(1);
    await cluster.pause(100);
    expect(copied()).toBeWithin(8, 13);
    restart(cluster, [1]);
    await cluster.ask(
      cluster.administrator(1),
      "$JS.API.SERVER.REMOVE",
      { peer: "one" },
      succeeded,
    );
    await untilHealthy(cluster);
    // A power failure can spare some of the unsynced messages.
    const keptCount = localReplicas(cluster, "S").get(1)?.store.state.messages ?? 0;
    expect(keptCount).toBeWithin(5, 8);
    const kept = ["a", ...large("x"), ...large("y")].slice(0, keptCount);
    await publish(cluster, 1, "S", ["new"]);
    await untilHealthy(cluster);
    expect((await untilReplicasAgree(cluster, "S")).at(-1)?.body).toBe("new");
    await cluster.pause(3000);
    cluster.losePower(2);
    cluster.start(2);
    await untilHealthy(cluster);
    await lead(cluster, 2, "S");
    await expectMessages(cluster, 2, "S", [...kept, "new"]);
  }));
