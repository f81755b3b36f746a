// Tests replication over long and thin lines. All times are simulated, so rates are exact.

import { expect, test } from "bun:test";
import { required } from "../../../../src/base/assert.ts";
import { LocalDiagnosis } from "../../../../src/monitor/diagnosis/local-diagnosis.ts";
import { ServerStatus } from "../../../../src/server/server-status.ts";
import type { LineConditions, SimulatedLine } from "../../host/simulated-line.ts";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { sequenceOf, success } from "../support/workload.ts";

interface ClusterInfo {
  readonly leader?: string;
  readonly leader_since?: string;
  readonly replicas: readonly {
    name: string;
    current: boolean;
    active: number;
    lag?: number;
    pending?: boolean;
  }[];
}

const far = 2;
const api = "$JS.API.STREAM";

/** Servers "one" and "two" are in one place, and "three" is at the end of a line. */
class Stretched {
  readonly cluster: StreamCluster = new StreamCluster(1);
  readonly line: SimulatedLine;

  constructor(conditions: LineConditions) {
    this.line = this.cluster.moveAway([far], conditions);
  }

  get now(): number {
    return this.cluster.simulation.time.monotonicMillis();
  }

  async create(name = "S", leader: string | null = "one"): Promise<void> {
    const { cluster } = this;
    await untilHealthy(cluster);
    await cluster.ask(0, `${api}.CREATE.${name}`, { name, num_replicas: 3 }, success);
    while (leader !== null && (await this.info(name)).leader !== leader) {
      const body = JSON.stringify({ placement: { preferred: leader } });
      await cluster.client(0).request(`${api}.LEADER.STEPDOWN.${name}`, body);
      await cluster.pause(2000);
    }
  }

  async info(name = "S", at = 0): Promise<ClusterInfo> {
    return JSON.parse(await this.cluster.ask(at, `${api}.INFO.${name}`, "", success)).cluster;
  }

  /** Publishes without waiting, and expects all acknowledgements. */
  async publish(count: number, bytes: number, name = "S", at = 0): Promise<void> {
    const body = "x".repeat(bytes);
    const request = () => this.cluster.client(at).request(name, body, "", 200_000);
    const replies = await Promise.all(Array.from({ length: count }, request));
    expect(replies.filter((reply) => sequenceOf(reply) === 0)).toEqual([]);
  }

  stored(at: number): number {
    return localReplicas(this.cluster, "S").get(at)?.store.state.messages ?? 0;
  }

  /** Returns the time until the distant server has this many messages. */
  async untilStored(count: number): Promise<number> {
    const began = this.now;
    while (this.stored(far) < count) {
      await this.cluster.pause(10);
    }
    return this.now - began;
  }

  /** The distant server misses these messages, and the log no longer has them when it is back. */
  async miss(count: number, bytes: number): Promise<void> {
    await this.cluster.stop(far);
    await this.publish(count, bytes);
    await this.cluster.pause(3000);
    this.cluster.start(far);
  }
}

function story(
  name: string,
  conditions: LineConditions,
  play: (world: Stretched, cluster: StreamCluster) => Promise<void>,
): void {
  const run = (): Promise<void> => {
    const world = new Stretched(conditions);
    return world.cluster.play(() => play(world, world.cluster));
  };
  test(name, run, 120_000);
}

const thin = { roundTripMillis: 300, bitsPerSecond: 1_000_000 };

story(
  "a distant replica catches up with a busy stream",
  { roundTripMillis: 150 },
  async (world, cluster) => {
    await world.create();
    await cluster.stop(far);
    const publishes: Promise<void>[] = [];
    for (let millis = 0; millis < 8000; millis += 20) {
      if (millis === 3000) {
        cluster.start(far);
      }
      publishes.push(world.publish(1, 60_000));
      await cluster.pause(20);
    }
    expect(world.stored(0) - world.stored(far)).toBeLessThan(20);
    await Promise.all(publishes);
  },
);

for (const [roundTripMillis, bitsPerSecond, count] of [
  [600, 160_000, 24],
  [20, 2_000_000, 60],
  [150, 20_000_000, 150],
] as const) {
  story(
    `a snapshot fills a line of ${bitsPerSecond} bit/s and ${roundTripMillis} ms`,
    { roundTripMillis, bitsPerSecond },
    async (world) => {
      await world.create();
      await world.miss(count, 50_000);
      await world.untilStored(1);
      const bits = (count - world.stored(far)) * 50_000 * 8;
      const seconds = (await world.untilStored(count)) / 1000;
      expect(bits / seconds / bitsPerSecond).toBeGreaterThan(0.85);
    },
  );
}

story(
  "a snapshot carries the removals, but not the messages that the replica has",
  { roundTripMillis: 80 },
  async (world, cluster) => {
    await world.create();
    await world.publish(100, 50_000);
    await world.untilStored(100);
    await cluster.stop(far);
    for (const seq of [1, 40, 41, 100]) {
      await cluster.ask(0, `${api}.MSG.DELETE.S`, { seq, no_erase: true }, success);
    }
    const before = world.line.carriedBytes;
    await world.miss(40, 50_000);
    await world.untilStored(136);
    expect((await untilReplicasAgree(cluster, "S")).length).toBe(136);
    expect(world.line.carriedBytes - before).toBeLessThan(2_200_000);
    expect(cluster.complaintsOf(far).filter((line) => line.includes("comparison"))).toEqual([]);
  },
);

story(
  "a snapshot resumes after a broken connection, a restart and a leader change",
  thin,
  async (world, cluster) => {
    await world.create();
    await world.miss(120, 50_000);
    await world.untilStored(30);
    cluster.simulation.network.breakConnections(
      cluster.machine(0).address,
      cluster.machine(far).address,
    );
    await world.untilStored(60);
    await cluster.stop(far);
    cluster.start(far);
    await world.untilStored(90);
    await cluster.stop(0);
    await world.untilStored(120);
    expect(world.line.carriedBytes).toBeLessThan(7_200_000);
    await untilReplicasAgree(cluster, "S");
  },
);

story(
  "messages that take seconds on the line cross it once, and do not delay another stream",
  thin,
  async (world, cluster) => {
    await world.create();
    await world.create("T");
    await cluster.stop(1);
    await cluster.pause(3000);
    const [before, bytes] = [await world.info(), world.line.carriedBytes];
    const large = world.publish(3, 900_000);
    while (world.stored(far) < 3) {
      const began = world.now;
      await world.publish(1, 10, "T");
      expect(world.now - began).toBeLessThan(thin.roundTripMillis + 1000);
    }
    await large;
    expect((await world.info()).leader_since).toBe(before.leader_since ?? "");
    expect(world.line.carriedBytes - bytes).toBeLessThan(2_800_000);
  },
);

story(
  "pipelined publishes fill the line to a distant quorum",
  { roundTripMillis: 150, bitsPerSecond: 100_000_000 },
  async (world) => {
    await world.create("S", "three");
    const began = world.now;
    await world.publish(125, 100_000, "S", far);
    // The copies for both followers need two seconds, and the window a few round trips to open.
    expect(world.now - began).toBeLessThan(2800);
  },
);

story(
  "leaders move to the servers that are near a quorum, and stay there",
  { roundTripMillis: 150 },
  async (world, cluster) => {
    const names = ["A", "B", "C", "D", "E", "F"];
    for (const name of names) {
      await world.create(name, null);
    }
    await world.create("CHOSEN", "one");
    await cluster.ask(
      0,
      `${api}.LEADER.STEPDOWN.CHOSEN`,
      { placement: { preferred: "three" } },
      success,
    );
    const leaders = (): Promise<unknown[]> =>
      Promise.all(names.map(async (name) => (await world.info(name)).leader));
    // Either near server may win a first election that was meant for the distant one.
    const before = await leaders();
    await cluster.pause(30_000);
    const near = expect.stringMatching(/^(?:one|two)$/);
    expect(await leaders()).toEqual(before.map((leader) => (leader === "three" ? near : leader)));
    await cluster.stop(far);
    cluster.start(far);
    await cluster.pause(45_000);
    expect(await leaders()).not.toContain("three");
    expect((await world.info("CHOSEN")).leader).toBe("three");
  },
);

story(
  "a distant server divides its leaderships evenly, whatever the order of each stream's replicas",
  // At this distance, the server still wins the first election of a third of the streams.
  { roundTripMillis: 40 },
  async (world, cluster) => {
    const names = Array.from({ length: 24 }, (_, at) => `S${at}`);
    await Promise.all(names.map((name) => world.create(name, null)));
    const leaders = (): Promise<unknown[]> =>
      Promise.all(names.map(async (name) => (await world.info(name)).leader));
    const before = await leaders();
    await cluster.pause(30_000);
    const moved = (await leaders()).filter((_, at) => before[at] === "three");
    expect(moved.sort()).toEqual([...Array(4).fill("one"), ...Array(4).fill("two")]);
  },
);

story(
  "stream info and the diagnosis tell a slow replica from a stalled one",
  thin,
  async (world, cluster) => {
    const replica = async () => (await world.info()).replicas.find(({ name }) => name === "three");
    const problems = (): string => {
      const server = required(cluster.server(0), "the server is down");
      const found: string[] = [];
      const diagnosis = new LocalDiagnosis(new ServerStatus(server), cluster.simulation.time);
      Array.from(diagnosis.run(({ problem }) => found.push(problem)));
      return found.join("\n");
    };
    await world.create();
    await world.miss(50, 50_000);
    await world.untilStored(35);
    expect(await replica()).toMatchObject({ current: false, lag: expect.any(Number) });
    expect((await replica())?.active).toBeLessThan(1e9);
    expect(problems()).toMatch(/its replica on three is \d+ entr\w+ behind$/m);
    await untilHealthy(cluster);
    await cluster.pause(1000);
    expect(problems()).not.toContain("behind");
    cluster.machine(far).disk.maxSyncMillis = 1e9;
    await world.publish(1, 10);
    await cluster.pause(12_000);
    expect(await replica()).toMatchObject({ current: false, lag: 1 });
    expect((await replica())?.active).toBeGreaterThan(10e9);
    expect(problems()).toContain("is 1 entry behind and has made no progress for");
  },
);

for (const [conditions, count, maxMillis] of [
  [{ roundTripMillis: 300 }, 150, 3500],
  // The line needs 16.8 s for 2.1 copies, after up to 1 s for the next tick and 4 round trips.
  [thin, 20, 19_000],
] as const) {
  story(
    `${count} lost messages are fetched at the rate of the line, at most once from each peer`,
    conditions,
    async (world, cluster) => {
      await world.create();
      await world.publish(count, 50_000);
      await world.untilStored(count);
      const integrity = localReplicas(cluster, "S").get(far)?.store.integrity;
      for (let sequence = 1; sequence <= count; sequence++) {
        integrity?.discard(sequence);
      }
      const before = world.line.carriedBytes;
      expect(world.stored(far)).toBe(0);
      expect(await world.untilStored(count)).toBeLessThan(maxMillis);
      await untilReplicasAgree(cluster, "S");
      expect(world.line.carriedBytes - before).toBeLessThan(count * 50_000 * 2.1);
    },
  );
}

story(
  "a busy stream gains a replica behind a thin line, and its publisher notices nothing",
  thin,
  async (world, cluster) => {
    await world.create();
    const scale = (replicas: number): Promise<string> =>
      cluster.ask(0, `${api}.UPDATE.S`, { name: "S", num_replicas: replicas }, success);
    await scale(1);
    await cluster.pause(5000);
    await world.publish(40, 50_000);
    const [began, before] = [world.now, world.line.carriedBytes];
    await scale(3);
    while ((await world.info()).replicas?.filter(({ current }) => current).length !== 2) {
      const sent = world.now;
      await world.publish(1, 50_000);
      expect(world.now - sent).toBeLessThan(100);
      await cluster.pause(1000);
    }
    // 2 MB need 27 seconds on the 60% of the line that the publisher leaves.
    expect(world.now - began).toBeLessThan(33_000);
    expect(world.line.carriedBytes - before).toBeLessThan(world.stored(0) * 50_000 * 1.1);
  },
);

story(
  "a distant replica becomes a voter although many entries are always in flight",
  { roundTripMillis: 150 },
  async (world, cluster) => {
    await world.create();
    await cluster.ask(0, `${api}.UPDATE.S`, { name: "S", num_replicas: 1 }, success);
    await cluster.pause(5000);
    await cluster.ask(0, `${api}.UPDATE.S`, { name: "S", num_replicas: 3 }, success);
    const deadline = world.now + 3500;
    const publishes: Promise<void>[] = [];
    let voters = 0;
    while (voters < 2 && world.now < deadline) {
      for (let step = 0; step < 10; step++) {
        publishes.push(world.publish(5, 10));
        await cluster.pause(10);
      }
      voters = (await world.info()).replicas?.filter(({ pending }) => !pending).length ?? 0;
    }
    expect(voters).toBe(2);
    await Promise.all(publishes);
  },
);

story(
  "publishers get no error from a leadership transfer over 600 ms",
  { roundTripMillis: 600 },
  async (world, cluster) => {
    await world.create();
    await cluster.pause(1000);
    const body = JSON.stringify({ placement: { preferred: "three" } });
    const reply = cluster.client(0).request(`${api}.LEADER.STEPDOWN.S`, body, "", 5000);
    const publishes: Promise<void>[] = [];
    for (let count = 0; count < 120; count++) {
      publishes.push(world.publish(1, 10, "S", count % 3));
      await cluster.pause(50);
    }
    await Promise.all(publishes);
    expect((await reply)?.body).toContain('"success":true');
    expect([(await world.info()).leader, world.stored(far)]).toEqual(["three", 120]);
  },
);

story(
  "near voters wait for the distant candidate that they have elected",
  { roundTripMillis: 1000 },
  async (world, cluster) => {
    await world.create();
    await cluster.pause(5000);
    for (const preferred of ["three", "two", "three", "one", "three"]) {
      const body = JSON.stringify({ placement: { preferred } });
      await cluster.client(0).request(`${api}.LEADER.STEPDOWN.S`, body, "", 5000);
      await cluster.pause(5000);
      expect((await world.info()).leader).toBe(preferred);
    }
  },
);

story(
  "a replica's lag falls during a snapshot, also across a break",
  thin,
  async (world, cluster) => {
    await world.create();
    await cluster.stop(far);
    for (let count = 0; count < 60; count++) {
      await world.publish(1, 50_000);
    }
    await world.miss(0, 0);
    for (const stored of [12, 30, 48]) {
      await world.untilStored(stored);
      await cluster.pause(500);
      const { lag } = (await world.info()).replicas.find(({ name }) => name === "three") ?? {};
      expect(lag).toBeWithin(60 - stored, 63 - stored);
      cluster.simulation.network.breakConnections(
        cluster.machine(0).address,
        cluster.machine(far).address,
      );
    }
  },
);

story(
  "a meta snapshot resumes after each break, although the state changes",
  thin,
  async (world, cluster) => {
    const create = (name: string, bytes: number): Promise<string> => {
      const config = { name, storage: "memory", metadata: { text: "x".repeat(bytes) } };
      return cluster.ask(0, `${api}.CREATE.${name}`, config, success);
    };
    await untilHealthy(cluster);
    await cluster.stop(far);
    await cluster.pause(3000);
    for (let count = 0; count < 15; count++) {
      await create(`LARGE${count}`, 100_000);
    }
    await cluster.ask(0, `${api}.CREATE.S`, { name: "S" }, success);
    await cluster.pause(5000);
    const before = world.line.carriedBytes;
    cluster.start(far);
    for (const bytes of [500_000, 1_000_000]) {
      while (world.line.carriedBytes - before < bytes) {
        await cluster.pause(100);
      }
      await cluster.ask(0, `${api}.UPDATE.S`, { name: "S", max_msgs: bytes }, success);
      for (const near of [0, 1]) {
        cluster.simulation.network.breakConnections(
          cluster.machine(near).address,
          cluster.machine(far).address,
        );
      }
    }
    await untilHealthy(cluster);
    expect(world.line.carriedBytes - before).toBeWithin(1_500_000, 1_950_000);
  },
);

story("a new leader reports only the missing entries as lag", thin, async (world, cluster) => {
  await world.create();
  for (let count = 0; count < 100; count++) {
    await world.publish(1, 10);
  }
  await world.untilStored(100);
  await world.miss(40, 50_000);
  await cluster.ask(0, `${api}.LEADER.STEPDOWN.S`, { placement: { preferred: "two" } }, success);
  await world.untilStored(101);
  const { lag } = (await world.info()).replicas.find(({ name }) => name === "three") ?? {};
  expect(lag).toBeWithin(2, 45);
});

test("servers that are 1.2 seconds apart replace their leader in one election", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await cluster.ask(0, `${api}.CREATE.S`, { name: "S", num_replicas: 3 }, success);
    const { leader } = JSON.parse(await cluster.ask(0, `${api}.INFO.S`, "", success)).cluster;
    cluster.delayAll(600);
    await cluster.pause(65_000);
    cluster.kill(cluster.at(leader));
    await cluster.pause(7000);
    const reply = await cluster.client(cluster.alive[0] ?? 0).request("S", "x", "", 3000);
    expect(sequenceOf(reply)).toBe(1);
  });
}, 120_000);

test.each([
  ["kill", 250],
  ["losePower", 1800],
] as const)(
  "on a local network, a stream is writable after its leader's %s within %d ms",
  async (end, maxMillis) => {
    for (const seed of [1, 2]) {
      const cluster = new StreamCluster(seed);
      const { time } = cluster.simulation;
      await cluster.play(async () => {
        await cluster.ask(0, `${api}.CREATE.S`, { name: "S", num_replicas: 3 }, success);
        await cluster.pause(3000 + seed * 70);
        const { leader } = JSON.parse(await cluster.ask(0, `${api}.INFO.S`, "", success)).cluster;
        const began = time.monotonicMillis();
        cluster[end](cluster.at(leader));
        while (
          !localReplicas(cluster, "S")
            .values()
            .some(({ committer }) => committer.refusal === null)
        ) {
          await cluster.pause(5);
        }
        expect(time.monotonicMillis() - began).toBeLessThan(maxMillis);
      });
    }
  },
  120_000,
);
