// Counts the port calls and turns that everyday operations cost all servers together. The bounds
// are the current counts: lower them after an improvement, and raise them only for work that the
// protocol needs.

import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { ReplicatedStream } from "../../../../src/jetstream/replica/replicated-stream.ts";
import { CheckpointWriter } from "../../../../src/storage/log/checkpoint-file.ts";
import type { Received } from "../../host/simulated-client.ts";
import { SimulatedSocket } from "../../host/simulated-socket.ts";
import { untilReplicasAgree } from "../support/replica-comparison.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success, Watcher } from "../support/watcher.ts";

interface Costs {
  /** Each buffer of a vectored write counts. */
  diskWrites: number;
  syncs: number;
  socketWrites: number;
  /** The turns that left a server with work for their end. */
  turns: number;
}

const kinds = ["diskWrites", "syncs", "socketWrites", "turns"] as const;

afterEach(() => mock.restore());

/** Returns counters that keep running. Syncs and the network take no time from now on. */
function count(cluster: StreamCluster): Costs {
  const costs = { diskWrites: 0, syncs: 0, socketWrites: 0, turns: 0 };
  const { time } = cluster.simulation;
  const addresses = cluster.alive.map((at) => cluster.machine(at).address);
  cluster.limitSyncs(1);
  for (const at of cluster.alive) {
    cluster.machine(at).disk.fault = (action) => {
      costs.diskWrites += action === "write" ? 1 : 0;
      costs.syncs += action === "sync" ? 1 : 0;
      return null;
    };
  }
  const { write } = SimulatedSocket.prototype;
  spyOn(SimulatedSocket.prototype, "write").mockImplementation(function (
    this: SimulatedSocket,
    ...args
  ) {
    costs.socketWrites += addresses.includes(this.localAddress) ? 1 : 0;
    return write.apply(this, args);
  });
  const [endOfTurn, turn] = [time.endOfTurn.bind(time), time.turn.bind(time)];
  let hasWork = false;
  time.endOfTurn = (action) => {
    hasWork = true;
    endOfTurn(action);
  };
  time.turn = () => {
    turn();
    costs.turns += hasWork ? 1 : 0;
    hasWork = false;
  };
  return costs;
}

/**
 * The median of several runs on quiet servers, so that a heartbeat which falls into one of them
 * does not count.
 */
async function costsOf(cluster: StreamCluster, operation: () => Promise<unknown>): Promise<Costs> {
  const costs = count(cluster);
  const runs: Costs[] = [];
  for (let run = 0; run < 7; run++) {
    await cluster.pause(70.3);
    Object.assign(costs, { diskWrites: 0, syncs: 0, socketWrites: 0, turns: 0 });
    await operation();
    await cluster.pause(0.1);
    runs.push({ ...costs });
  }
  const median = { ...costs };
  for (const kind of kinds) {
    median[kind] = runs.map((run) => run[kind]).sort((a, b) => a - b)[3] ?? Number.NaN;
  }
  return median;
}

function expectWithin(costs: Costs, bounds: Costs): void {
  expect(costs.socketWrites * costs.turns).toBeGreaterThan(0);
  for (const kind of kinds) {
    expect(costs[kind], kind).toBeLessThanOrEqual(bounds[kind]);
  }
}

function clusterFor(replicas: number): StreamCluster {
  return replicas === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);
}

test.each([
  [1, { diskWrites: 1, syncs: 1, socketWrites: 1, turns: 2 }],
  [3, { diskWrites: 6, syncs: 3, socketWrites: 9, turns: 12 }],
])("one publish with %d replicas", async (replicas, bounds) => {
  const cluster = clusterFor(replicas);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: replicas });
    const costs = await costsOf(cluster, () =>
      cluster.ask(leader, "k.a", "x".repeat(1024), success),
    );
    expectWithin(costs, bounds);
    expect(costs.syncs).toBeGreaterThanOrEqual(replicas === 1 ? 1 : 2);
  });
});

test("a steady publisher with 3 replicas keeps only a quorum busy", async () => {
  const cluster = clusterFor(3);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3 });
    // The traffic that follows the start of the servers and the stream must not count.
    await cluster.pause(5000);
    cluster.delayAll(0.2);
    const costs = count(cluster);
    const apply = spyOn(ReplicatedStream.prototype, "apply");
    const publishes = 200;
    for (let number = -50; number < publishes; number++) {
      if (number === 0) {
        Object.assign(costs, { diskWrites: 0, syncs: 0, socketWrites: 0, turns: 0 });
        apply.mockClear();
      }
      await cluster.ask(leader, "k.a", "x".repeat(1024), success);
    }
    for (const kind of kinds) {
      costs[kind] /= publishes;
    }
    expectWithin(costs, { diskWrites: 4.4, syncs: 2.1, socketWrites: 3.1, turns: 5.2 });
    expect(apply.mock.calls.length / publishes).toBeLessThan(1.15);
  });
});

test("a busy leader does not delay a message deletion until its next entry", async () => {
  const cluster = clusterFor(3);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3 });
    cluster.delayAll(0.2);
    cluster.limitSyncs(1);
    const clock = cluster.simulation.time;
    const simulatedMillis = async (subject: string): Promise<number> => {
      const start = clock.monotonicMillis();
      for (let seq = 1; seq <= 100; seq++) {
        await cluster.ask(leader, subject, { seq, no_erase: true }, success);
      }
      return clock.monotonicMillis() - start;
    };
    const publishing = await simulatedMillis("k.a");
    expect(await simulatedMillis("$JS.API.STREAM.MSG.DELETE.S")).toBeLessThan(2 * publishing);
  });
});

test("an API request in a cluster leaves no pending response behind", async () => {
  const cluster = clusterFor(3);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3 });
    using _inboxes = cluster.client(leader).subscribe(">", () => undefined);
    const watcher = new Watcher(cluster, leader);
    await watcher.open();
    await watcher.close();
    await cluster.pause(10);
    expect(cluster.server(leader)?.broker.imports.services.pending.count).toBe(0);
  });
});

test.each([
  [1, "memory", { diskWrites: 0, syncs: 0, socketWrites: 2, turns: 5 }],
  [3, "memory", { diskWrites: 0, syncs: 0, socketWrites: 20, turns: 23 }],
  [3, "file", { diskWrites: 0, syncs: 0, socketWrites: 20, turns: 23 }],
])("with %d replicas, a watch in %s that reads 100 keys", async (replicas, storage, bounds) => {
  const cluster = clusterFor(replicas);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: replicas });
    const keys = Array.from({ length: 100 }, (_, key) => `k.${key}`);
    await Promise.all(keys.map((key) => cluster.ask(leader, key, "value", success)));
    await cluster.pause(3000);
    const costs = await costsOf(cluster, async () => {
      const watcher = new Watcher(cluster, leader);
      await watcher.open({ mem_storage: storage === "memory" });
      await cluster.pause(0.1);
      expect(watcher.deliveries).toHaveLength(100);
      await watcher.close();
    });
    expectWithin(costs, bounds);
  });
});

test("an open watch adds no sync to a replicated publish", async () => {
  const cluster = clusterFor(3);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3 });
    const watcher = new Watcher(cluster, leader);
    await watcher.open();
    await cluster.pause(500);
    const costs = await costsOf(cluster, () => cluster.ask(leader, "k.a", "value", success));
    expect(watcher.deliveries).toHaveLength(7);
    expectWithin(costs, { diskWrites: 6, syncs: 3, socketWrites: 9, turns: 12 });
  });
});

test("a consumer in memory adds no sync to a replicated publish that it acknowledges", async () => {
  const cluster = clusterFor(3);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3 });
    const watcher = new Watcher(cluster, leader);
    await watcher.open({ ack_policy: "explicit" });
    await cluster.pause(500);
    const costs = await costsOf(cluster, async () => {
      await cluster.ask(leader, "k.a", "value", success);
      await watcher.acknowledge();
    });
    expect(watcher.deliveries).toHaveLength(7);
    expectWithin(costs, { diskWrites: 6, syncs: 3, socketWrites: 10, turns: 13 });
  });
});

test("every replica frees a large entry when its log is compacted", async () => {
  const cluster = clusterFor(3);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3 });
    const apply = spyOn(ReplicatedStream.prototype, "apply");
    await cluster.ask(leader, "k.a", "x".repeat(50_000), success);
    await cluster.pause(100);
    const entries = apply.mock.calls.flatMap(([applied]) => applied.map(({ bytes }) => bytes));
    expect(entries.map(({ length }) => length > 50_000)).toEqual([true, true, true]);
    await cluster.pause(13_000);
    expect(entries.map(({ length }) => length)).toEqual([0, 0, 0]);
    expect(await untilReplicasAgree(cluster, "S")).toHaveLength(1);
  });
});

test("a job in a busy unreplicated work queue takes one sync to publish and one to acknowledge", async () => {
  const cluster = clusterFor(1);
  await cluster.play(async () => {
    await createBucket(cluster, { retention: "workqueue" });
    const create = { stream_name: "S", config: { durable_name: "W", ack_policy: "explicit" } };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.W", create, success);
    const client = cluster.client(0);
    let worker = (_message: Received): void => undefined;
    client.subscribe("worker", (message) => worker(message));
    const job = async (): Promise<void> => {
      await cluster.ask(0, "k.a", "x".repeat(1024), success);
      const { promise, resolve } = Promise.withResolvers<Received>();
      worker = resolve;
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.W", "1", "worker");
      await cluster.ask(0, (await promise).reply, "+ACK", () => true);
    };
    for (let done = 0; done < 20; done++) {
      await job();
    }
    const costs = await costsOf(cluster, job);
    expectWithin(costs, { diskWrites: 4, syncs: 2, socketWrites: 3, turns: 5 });
    expect(costs.syncs).toBe(2);
  });
});

test.each([
  ["a stop", 1],
  ["a deletion", 0],
])("%s writes %d final checkpoints of a stream", async (event, checkpoints) => {
  const cluster = clusterFor(1);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { name: "S" }, success);
    await cluster.ask(0, "S", "x", success);
    await cluster.pause(3000);
    const complete = spyOn(CheckpointWriter.prototype, "complete");
    if (event === "a stop") {
      await cluster.stop(0);
    } else {
      await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", success);
    }
    expect(complete).toHaveBeenCalledTimes(checkpoints);
  });
});

test("among many workers in memory, another one costs a work queue no write", async () => {
  const cluster = clusterFor(1);
  await cluster.play(async () => {
    const queue = { name: "S", subjects: ["s.>"], retention: "workqueue" };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", queue, success);
    let workers = 0;
    const addWorker = (): Promise<unknown> => {
      const name = `W${workers++}`;
      const config = {
        name,
        filter_subject: `s.${name}`,
        ack_policy: "explicit",
        mem_storage: true,
      };
      return cluster.ask(
        0,
        `$JS.API.CONSUMER.CREATE.S.${name}`,
        { stream_name: "S", config },
        success,
      );
    };
    while (workers < 300) {
      await addWorker();
    }
    expect(await costsOf(cluster, addWorker)).toMatchObject({ diskWrites: 0, syncs: 0 });
  });
});

test.each([
  ["one filter", () => "s.same"],
  ["different filters", (worker: number) => `s.${worker}`],
])("workers with %s that come and go cost a work queue no additional sync", async (_, filterOf) => {
  const syncsWith = async (retention: string): Promise<number> => {
    const cluster = clusterFor(1);
    let syncs = Number.NaN;
    await cluster.play(async () => {
      await cluster.ask(
        0,
        "$JS.API.STREAM.CREATE.S",
        { name: "S", subjects: ["s.>"], retention },
        success,
      );
      let workers = 0;
      const comeAndGo = async (): Promise<void> => {
        const config = {
          durable_name: "W",
          filter_subject: filterOf(workers++),
          ack_policy: "explicit",
        };
        await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.W", { stream_name: "S", config }, success);
        await cluster.ask(0, "$JS.API.CONSUMER.DELETE.S.W", "", success);
      };
      while (workers < 40) {
        await comeAndGo();
      }
      ({ syncs } = await costsOf(cluster, comeAndGo));
    });
    mock.restore();
    return syncs;
  };
  expect(await syncsWith("workqueue")).toBeLessThanOrEqual(await syncsWith("limits"));
});
