// Restores a cluster from copies of different ages. The server with the newest copy starts last, so
// that its data contradicts the others'.

import { describe, expect, test } from "bun:test";
import { required } from "../../../../src/base/assert.ts";
import { seeds } from "../../../support/seeds.ts";
import { ip } from "../../cluster/configured-servers.ts";
import { VolumeRun } from "../runs/volume-run.ts";
import { memberConfig, three } from "../support/diagnosed-cluster.ts";
import { VolumeCluster } from "../support/volume-cluster.ts";

type Work = (world: VolumeCluster) => Promise<unknown>;

/** Only the copy of s2 has the `abandoned` work. s0 and s1 are running when this returns. */
async function restored(abandoned: Work): Promise<VolumeCluster> {
  const world = await new VolumeCluster().form();
  await world.run(1500);
  const copies = [world.volumeOf(0), world.volumeOf(1)];
  await abandoned(world);
  await world.run(1500);
  world.kill(2);
  for (const [index, copy] of copies.entries()) {
    world.kill(index);
    world.mount(index, copy);
  }
  world.forgetAcknowledgements();
  world.start(0);
  world.start(1);
  expect(await world.becomesHealthy()).toBe(true);
  return world;
}

function setAside(world: VolumeCluster, index: number): readonly string[] {
  return world.complaints(index).filter((line) => line.includes("was set aside in"));
}

async function electThrice(world: VolumeCluster): Promise<void> {
  for (const index of three) {
    await world.lead(index);
    await world.publish(index, 1);
  }
}

const abandonedWork: readonly (readonly [string, Work])[] = [
  ["messages", (world) => world.publish(0, 5)],
  ["finished jobs", (world) => world.publish(0, 5).then(() => world.takeJobs(0, 100))],
  ["only acknowledgements", (world) => world.takeJobs(0, 2)],
  ["only a purge", (world) => world.request(0, "$JS.API.STREAM.PURGE.JOBS")],
  ["later terms", electThrice],
  ["a compacted log", (world) => world.compactLogs(0)],
];

describe.each<readonly [string, Work]>([
  ["entries", (world) => world.publish(0, 2)],
  ["a snapshot", (world) => world.publish(0, 20).then(() => world.compactLogs(0))],
])("when the leader would send %s", (_, later) => {
  test.each([...abandonedWork])(
    "a copy with %s is set aside and rebuilt",
    async (_name, abandoned) => {
      const world = await restored(abandoned);
      await later(world);
      world.start(2);
      expect(await world.becomesHealthy()).toBe(true);
      expect(setAside(world, 2)).toContainEqual(expect.stringContaining("'A > JOBS'"));
      await world.expectConsistent();
      expect([...setAside(world, 0), ...setAside(world, 1)]).toEqual([]);
    },
  );

  test("a server that only lags, or has uncommitted entries, keeps its data", async () => {
    const world = await restored(async (before) => {
      await before.lead(2);
      before.simulation.network.cut(ip(2), ip(0));
      before.simulation.network.cut(ip(2), ip(1));
      expect(await before.publish(2, 1)).toBe(false);
      before.kill(2);
      before.simulation.network.healAll();
    });
    await later(world);
    world.start(2);
    expect(await world.becomesHealthy()).toBe(true);
    await world.expectConsistent();
    expect(setAside(world, 2)).toEqual([]);
  });
});

test("a copy with later terms cannot win an election against what was acknowledged after the restore", async () => {
  const world = await restored(electThrice);
  expect(await world.publish(0, 2)).toBe(true);
  world.kill(0);
  world.kill(1);
  world.start(2);
  world.start(1);
  expect(await world.becomesHealthy()).toBe(true);
  world.start(0);
  expect(await world.becomesHealthy()).toBe(true);
  await world.expectConsistent();
});

test.each([[[0]], [[0, 1, 2]], [[1, 0, 2]]])(
  "a copy from when s0 was alone yields to the grown cluster when %p restart",
  async (restarted) => {
    const world = new VolumeCluster();
    world.registerNames();
    world.start(0, memberConfig("", []));
    await world.run(1000);
    await world.request(0, "$JS.API.STREAM.CREATE.SCALED", { name: "SCALED" });
    const copy = world.volumeOf(0);
    world.start(1, memberConfig());
    world.start(2, memberConfig());
    expect(await world.becomesHealthy()).toBe(true);
    await world.scale(0, 3);
    await world.createStreams();
    await world.run(2000);
    expect(await world.publish(0, 2)).toBe(true);
    for (const index of restarted) {
      world.kill(index);
    }
    world.mount(0, copy);
    await world.run(3000);
    for (const index of restarted) {
      world.start(index);
      await world.run(5000);
    }
    expect(await world.becomesHealthy()).toBe(true);
    await world.expectConsistent();
    expect([...setAside(world, 1), ...setAside(world, 2)]).toEqual([]);
  },
);

test("a meta state that contradicts the meta leader is rebuilt", async () => {
  const world = await restored(async (before) => {
    await before.createStream(0, "NEW");
    await before.deleteStream(0, "LOG");
  });
  await world.createStream(0, "NEW");
  world.start(2);
  expect(await world.becomesHealthy()).toBe(true);
  expect(setAside(world, 2)).toContainEqual(expect.stringContaining("meta state"));
  await world.expectConsistent();
});

test.each([200, 600, 1000, 1020, 1100, 2000])(
  "a rebuild survives a power cut after %d ms",
  async (millis) => {
    const world = await restored((before) => before.compactLogs(0));
    await world.publish(0, 2);
    world.start(2);
    await world.run(millis);
    world.losePower(2);
    world.start(2);
    expect(await world.becomesHealthy()).toBe(true);
    await world.expectConsistent();
  },
);

test("the doctor names the data that was set aside, and a standalone server reads it", async () => {
  const world = await restored((before) => before.publishTo(0, "LOG"));
  world.start(2);
  expect(await world.becomesHealthy()).toBe(true);
  const advice = await world.adviceFor(2, /^replica_diverged .*LOG.* restore/);
  expect(advice).toContain("deleting the stream also deletes it");
  const [directory = ""] = /\/data\/\S*\d/.exec(advice) ?? [];
  world.copyStore(2, 3);
  world.start(
    3,
    `jetstream { store_dir: "${directory}" }\naccounts { A { jetstream: enabled, users: [{ user: a, password: a }] } }`,
  );
  await world.run(500);
  expect(await world.request(3, "$JS.API.STREAM.INFO.LOG")).toMatchObject({
    state: { messages: 5 },
  });
  world.simulation.machine(ip(2)).disk.removeDirectory(directory);
  expect(await world.checks(2)).toEqual([]);
});

describe("when a stream is deleted, its diverged data", () => {
  /** s2 has set aside a replica of LOG and one of SCALED. */
  async function diverged(): Promise<VolumeCluster> {
    const world = await restored(async (before) => {
      await before.publishTo(0, "LOG");
      await before.publishTo(0, "SCALED");
    });
    world.start(2);
    expect(await world.becomesHealthy()).toBe(true);
    expect(streamsAside(world)).toEqual(["LOG", "SCALED"]);
    return world;
  }

  function pathsAside(world: VolumeCluster): readonly string[] {
    const { disk } = world.simulation.machine(ip(2));
    return [...disk.files().keys()].filter((path) => /\/aside\/.*\.log$/.test(path));
  }

  function streamsAside(world: VolumeCluster): readonly string[] {
    return [...new Set(pathsAside(world).map((path) => path.split("/").at(-3) ?? ""))].sort();
  }

  function directoryOfLog(world: VolumeCluster): string {
    const path = pathsAside(world).find((one) => one.includes("/LOG/"));
    return /.*\/aside\/[^/]+/.exec(path ?? "")?.[0] ?? "";
  }

  test("is deleted too, but not after a purge", async () => {
    const world = await diverged();
    await world.request(0, "$JS.API.STREAM.PURGE.SCALED");
    await world.deleteStream(0, "LOG");
    await world.run(30_000);
    expect(streamsAside(world)).toEqual(["SCALED"]);
  });

  test("is deleted by a server that was down, also if 1.11 has named the directory", async () => {
    const world = await diverged();
    world.kill(2);
    const directory = directoryOfLog(world);
    world.simulation.machine(ip(2)).disk.rename(directory, directory.replace(/-S-R3F-[^-]+/, ""));
    await world.run(5000);
    await world.deleteStream(0, "LOG");
    world.start(2);
    await world.run(10_000);
    expect(streamsAside(world)).toEqual(["SCALED"]);
  });

  test("is deleted by a server that the stream has left", async () => {
    const world = await diverged();
    await world.scale(0, 1);
    await world.run(10_000);
    expect([world.replicaOf(2, "SCALED"), streamsAside(world)]).toEqual([null, ["LOG", "SCALED"]]);
    await world.deleteStream(0, "SCALED");
    await world.run(1000);
    expect(streamsAside(world)).toEqual(["LOG"]);
  });

  test("stays while a standalone server has it open", async () => {
    const world = await diverged();
    const { disk } = world.simulation.machine(ip(2));
    using _lock = disk.lock(`${directoryOfLog(world)}/jetstream/.lock`);
    await world.deleteStream(0, "LOG");
    await world.run(1000);
    expect(streamsAside(world)).toEqual(["LOG", "SCALED"]);
    expect(world.complaints(2)).toContainEqual(expect.stringContaining("and was kept"));
  });
});

test.each([0, 2])(
  "a replica that diverged without a trace in its log is found after a restart, while s%d leads",
  async (leader) => {
    const world = await new VolumeCluster().form();
    await world.lead(0);
    await world.takeJobs(0, 100);
    required(world.replicaOf(2, "JOBS"), "the replica").replay({ kind: "skip", next: 100 });
    await world.stop(2);
    world.start(2);
    await world.run(300);
    await world.lead(leader);
    await world.run(6000);
    expect(setAside(world, 2)).toEqual([expect.stringContaining("'A > JOBS'")]);
    await world.expectConsistent();
  },
);

/** In this seed, a meta leader that has rebuilt a replica must replace an emptied server. */
const rebuiltLeaderSeed = 49_668_395;

test.each([...seeds(30), rebuiltLeaderSeed])(
  "drawn volumes lead to one consistent cluster, seed %d",
  async (seed) => {
    const run = new VolumeRun(seed);
    await run.run().catch((cause: unknown) => {
      throw new Error(`${cause}\n${run.history.join("\n")}`, { cause });
    });
  },
);
