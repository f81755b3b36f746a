// Linearizable reads: under partitions, crashes and scaling, no get returns a value older than one
// that was acknowledged or read before the get began.

import { expect, test } from "bun:test";
import { pickedSeeds } from "../../../support/seeds.ts";
import type { Received } from "../../host/simulated-client.ts";
import { LinearizableWorkload, reads } from "../runs/linearizable-workload.ts";
import { runOf, runWithHistory } from "../runs/stories.ts";
import { ClusterRun, plots } from "../runs/stream-cluster-run.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import type { Load } from "../support/workload.ts";

const metadata = { "midge.reads": "linearizable" };
const stream = { name: "S", subjects: ["s.*"], num_replicas: 3, allow_direct: true, metadata };
const servers = [0, 1, 2];
const success = ({ body }: Received): string | null =>
  body === "" || body.includes('"error"') ? null : body;

// These seeds read through an isolated mirror, a replica with damaged removal records, and the old
// copy of a re-created bucket.
for (const [story, picked] of [
  ["reads", [4, 9]],
  ["reads-unreplicated", [1, 2]],
] as const) {
  test.each(pickedSeeds(picked))(
    `${story}: no read is stale under faults (seed %d)`,
    (seed) => runWithHistory(runOf(seed, story)),
    120_000,
  );
}

class OrdinaryReads extends LinearizableWorkload {
  constructor(load: Load) {
    super(load, { metadata: {} });
  }
}

test("the same check finds stale reads on a stream without the setting", async () => {
  const plot = { ...plots.reads, workloads: [OrdinaryReads], faults: ["oneSidedReset"] as const };
  const runAll = async (): Promise<void> => {
    for (let seed = 1; seed <= 10; seed++) {
      await new ClusterRun(seed, "reads", plot).run();
    }
  };
  await expect(runAll()).rejects.toThrow("stale read");
}, 120_000);

test("a leader that has just been cut off fails every kind of get", async () => {
  const cluster = new StreamCluster(4);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    await cluster.ask(0, "s.a", "first", success);
    const info = JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", success));
    const leader = cluster.at(info.cluster.leader);
    const client = cluster.client(leader);
    expect(await Promise.all(reads.map((read) => read(client, "s.a")))).toEqual([1, 1, 1]);
    cluster.cutOff(leader);
    const [direct, get] = await Promise.all([
      client.request("$JS.API.DIRECT.GET.S", '{"multi_last":["s.*"]}', "", 5000),
      client.request("$JS.API.STREAM.MSG.GET.S", '{"seq":1}', "", 5000),
    ]);
    expect(direct?.headers).toStartWith("NATS/1.0 503");
    expect(JSON.parse(get?.body ?? "").error.err_code).toBe(10008);
  });
});

test("concurrent gets share a round trip, and each gets its own response", async () => {
  const cluster = new StreamCluster(5);
  await cluster.play(async () => {
    const { time } = cluster.simulation;
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    for (const key of ["a", "b", "c"]) {
      await cluster.ask(0, `s.${key}`, `value ${key}`, success);
    }
    await cluster.pause(2000);
    cluster.delayAll(20);
    const keys = Array.from({ length: 1500 }, (_, at) => "abc"[at % 3]);
    for (const at of servers) {
      const before = time.monotonicMillis();
      const replies = await Promise.all(
        keys.map((key, index) =>
          index % 2 === 0
            ? cluster.client(at).request(`$JS.API.DIRECT.GET.S.s.${key}`, "")
            : cluster.client(at).request("$JS.API.DIRECT.GET.S", `{"last_by_subj":"s.${key}"}`),
        ),
      );
      expect(replies.map((reply) => reply?.body)).toEqual(keys.map((key) => `value ${key}`));
      expect(time.monotonicMillis() - before).toBeWithin(40, 130);
    }
  });
});

test.each([1, 3])(
  "a mirror with %d replicas stops serving gets for an origin that becomes linearizable",
  async (replicas) => {
    const cluster = new StreamCluster(6);
    await cluster.play(async () => {
      const origin = { ...stream, num_replicas: 1 };
      const stale = { "midge.direct_get.allow_stale": "true" };
      await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...origin, metadata: stale }, success);
      await cluster.ask(0, "s.a", "first", success);
      const mirror = { name: "M", mirror: { name: "S" }, num_replicas: replicas };
      await cluster.ask(0, "$JS.API.STREAM.CREATE.M", mirror, success);
      const responders = async (): Promise<readonly string[]> => {
        await cluster.pause(3000);
        const names = new Set<string>();
        for (let count = 0; count < 60; count++) {
          const reply = await cluster.client(count % 3).request("$JS.API.DIRECT.GET.S.s.a", "");
          names.add(/Nats-Stream: (\w+)/.exec(reply?.headers ?? "")?.[1] ?? "none");
        }
        return [...names].sort();
      };
      expect(await responders()).toEqual(["M", "S"]);
      await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", origin, success);
      expect(await responders()).toEqual(["S"]);
      const removed = { ...stale, "midge.reads": "" };
      await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", { ...origin, metadata: removed }, success);
      expect(await responders()).toEqual(["M", "S"]);
    });
  },
);

test("settings that cannot give the guarantee are rejected with the reason", async () => {
  const cluster = new StreamCluster(7);
  await cluster.play(async () => {
    const reasonFor = (change: object): Promise<string> =>
      cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...stream, ...change }, ({ body }) =>
        body.includes("10052") ? JSON.parse(body).error.description : null,
      );
    expect(await reasonFor({ metadata: { "midge.reads": "linearisable" } })).toBe(
      'metadata midge.reads must be "linearizable" or empty',
    );
    expect(
      await reasonFor({ metadata: { ...metadata, "midge.direct_get.allow_stale": "true" } }),
    ).toContain("cannot be combined with midge.direct_get.allow_stale");
    expect(await reasonFor({ subjects: [], mirror: { name: "O" } })).toContain("on a mirror");
  });
});
