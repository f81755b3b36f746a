// Tests that message IDs and schedules come from the checkpoint after a restart, and that no ID of
// a removed message is dropped.

import { expect, spyOn, test } from "bun:test";
import { ReplicatedStream } from "../../../../src/jetstream/replica/replicated-stream.ts";
import { FileStore } from "../../../../src/jetstream/store/file/file-store.ts";
import { OpenAssets } from "../../../../src/storage/file/clean-end.ts";
import { RecoveryProgress } from "../../../../src/storage/recovery-progress.ts";
import { createStream, filesOf, lead, overwrite, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const idHeader = (n: number): string => `Nats-Msg-Id: id${n}\r\n`;
const hourNanos = 3600e9;

/** Publishes the messages from `first` to `last`, and waits for the last one's acknowledgement. */
async function pour(
  cluster: StreamCluster,
  first: number,
  last: number,
  nth: (n: number) => readonly [subject: string, headers: string],
): Promise<void> {
  const client = cluster.client(0);
  for (let from = first; from <= last; from += 2000) {
    const to = Math.min(last, from + 1999);
    client.inOneWrite(() => {
      for (let n = from; n < to; n++) {
        client.publish(nth(n)[0], "", "", nth(n)[1]);
      }
    });
    expect((await client.request(nth(to)[0], "", nth(to)[1]))?.body).toContain('"seq"');
  }
}

async function expectDuplicates(cluster: StreamCluster, numbers: readonly number[]): Promise<void> {
  await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
  for (const n of numbers) {
    const reply = await cluster.client(0).request("s", "", idHeader(n));
    expect(JSON.parse(reply?.body ?? "{}")).toEqual({ stream: "S", seq: n, duplicate: true });
  }
}

/** Returns the number of messages that the server reads until it responds again. */
async function restart(cluster: StreamCluster, how: "stop" | "kill"): Promise<number> {
  await cluster[how](0);
  using reads = spyOn(FileStore.prototype, "read");
  cluster.start(0);
  await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
  await cluster.pause(500);
  return reads.mock.calls.length;
}

test("a restart reads only the messages with IDs that were stored after the checkpoint", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { duplicate_window: hourNanos });
    await pour(cluster, 1, 6000, (n) => ["s", idHeader(n)]);
    expect(await restart(cluster, "stop")).toBe(1);
    await pour(cluster, 6001, 6100, (n) => ["s", idHeader(n)]);
    expect(await restart(cluster, "kill")).toBe(101);
    await expectDuplicates(cluster, [1, 4097, 6000, 6001, 6100]);
  });
});

test("the IDs of 70,000 removed messages survive a crash and a clean restart", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { duplicate_window: hourNanos, max_msgs: 10 });
    await pour(cluster, 1, 70_000, (n) => ["s", idHeader(n)]);
    await cluster.pause(1500);
    for (const how of ["kill", "stop", "kill"] as const) {
      await restart(cluster, how);
      await expectDuplicates(cluster, [1, 3000, 69_980, 70_000]);
    }
  });
});

test("the IDs of purged messages survive a kill before any write of the purge", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { duplicate_window: hourNanos });
    // A recovery searches fewer removed messages than these for their IDs.
    await pour(cluster, 1, 70_000, (n) => ["s", idHeader(n)]);
    const allFiles = (): Map<string, Uint8Array> => filesOf(cluster, 0, /\/streams\/S\//);
    const moments: Map<string, Uint8Array>[] = [];
    cluster.machine(0).disk.fault = (action, path): null => {
      if (action === "write" && /\/ids\.\d$|\.log$/.test(path)) {
        moments.push(allFiles());
      }
      return null;
    };
    await cluster.ask(0, "$JS.API.STREAM.PURGE.S", "", succeeded);
    cluster.machine(0).disk.fault = (): null => null;
    expect(moments.length).toBeGreaterThan(1);
    for (const files of moments) {
      cluster.kill(0);
      for (const path of new Set([...allFiles().keys(), ...files.keys()])) {
        overwrite(cluster, 0, path, files.get(path) ?? null);
      }
      cluster.start(0);
      await expectDuplicates(cluster, [1, 70_000]);
    }
  });
});

test("a replica that is rebuilt from a snapshot has the IDs of 70,000 removed messages", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", {
      duplicate_window: hourNanos,
      max_msgs: 10,
      num_replicas: 3,
    });
    await pour(cluster, 1, 70_000, (n) => ["s", idHeader(n)]);
    await cluster.pause(30_000);
    cluster.wipe(0);
    cluster.start(0);
    await cluster.pause(30_000);
    await restart(cluster, "kill");
    await lead(cluster, 0, "S");
    await expectDuplicates(cluster, [1, 4097, 69_980, 70_000]);
  });
});

test.each(["interest", "limits"])(
  "with %s retention, the IDs of unstored or just purged messages survive a crash",
  async (retention) => {
    const cluster = StreamCluster.standalone(1);
    const padding = `Padding: ${"x".repeat(20_000)}\r\n`;
    await cluster.play(async () => {
      await createStream(cluster, "S", { duplicate_window: hourNanos, retention });
      await pour(cluster, 1, 100, (n) => ["s", idHeader(n) + padding]);
      await cluster.pause(1500);
      await cluster.ask(0, "$JS.API.STREAM.PURGE.S", "", succeeded);
      await cluster.pause(100);
      await restart(cluster, "kill");
      await expectDuplicates(cluster, [1, 100]);
    });
  },
);

test("a replica that saves its progress before it has replayed its whole log keeps the IDs of the rest", async () => {
  const cluster = new StreamCluster(1);
  const nth = (n: number): readonly [string, string] => ["s", idHeader(n)];
  const killAll = async (): Promise<void> => {
    for (const at of cluster.alive) {
      cluster.kill(at);
    }
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    await lead(cluster, 0, "S");
  };
  await cluster.play(async () => {
    const config = { duplicate_window: hourNanos, retention: "interest", num_replicas: 3 };
    await createStream(cluster, "S", config);
    await lead(cluster, 0, "S");
    let isSaving = true;
    // A long log is applied in slices, between which the group may ask for a save.
    const { apply } = ReplicatedStream.prototype;
    using slices = spyOn(ReplicatedStream.prototype, "apply");
    slices.mockImplementation(function (this: ReplicatedStream, entries, index) {
      for (const entry of entries) {
        apply.call(this, [entry], entry.index);
        if (isSaving) {
          this.makeDurable();
        }
      }
      return apply.call(this, [], index);
    });
    await pour(cluster, 1, 1, nth);
    await cluster.pause(500);
    isSaving = false;
    await pour(cluster, 2, 100, nth);
    await cluster.pause(200);
    isSaving = true;
    await killAll();
    await cluster.pause(1000);
    await pour(cluster, 101, 101, nth);
    await cluster.pause(15_000);
    await killAll();
    await expectDuplicates(cluster, [1, 50, 100, 101]);
  });
});

test("saved schedules are not read at a restart, and fire or stay cancelled as they would have without it", async () => {
  const cluster = StreamCluster.standalone(1);
  const schedule = (name: string, every: string): readonly [string, string] => [
    `s.${name}`,
    `Nats-Schedule: @every ${every}\r\nNats-Schedule-Target: s.due\r\n`,
  ];
  // The times are absolute, because the simulated clock can jump to the next timers while a server
  // stops.
  const untilSecond = (second: number): Promise<void> =>
    cluster.pause(second * 1000 - cluster.simulation.time.monotonicMillis());
  const fired = async (): Promise<number> => {
    const request = { subjects_filter: "s.due" };
    const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", request, succeeded);
    return JSON.parse(info).state.subjects?.["s.due"] ?? 0;
  };
  await cluster.play(async () => {
    await createStream(cluster, "S", { subjects: ["s.>"], allow_msg_schedules: true });
    await pour(cluster, 1, 3000, (n) => schedule(`${n}`, n <= 4 ? "100s" : "24h"));
    await untilSecond(110);
    expect(await fired()).toBe(4);
    expect(await restart(cluster, "stop")).toBe(0);
    await cluster.ask(0, "s.1", "replaces the schedule", succeeded);
    await cluster.ask(0, "$JS.API.STREAM.MSG.DELETE.S", { seq: 2, no_erase: true }, succeeded);
    await pour(cluster, 1, 1, () => schedule("new", "85s"));
    expect(await restart(cluster, "kill")).toBeLessThan(10);
    await untilSecond(190);
    expect(await fired()).toBe(4);
    await untilSecond(250);
    expect(await fired()).toBe(7);
  });
});

/**
 * Makes each step of a recovery that reports progress take 30 ms, and calls `onStep` in a later
 * turn.
 */
function slowRecovery(cluster: StreamCluster, onStep: () => void = () => {}): Disposable {
  const { time } = cluster.simulation;
  return spyOn(RecoveryProgress.prototype, "note").mockImplementation(() => {
    time.spend(30);
    time.endOfTurn(onStep);
  });
}

test.each([1, 3])(
  "with %d replicas, a recovery takes several turns and can be interrupted",
  async (replicas) => {
    const cluster = replicas === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);
    const isListed = (): boolean =>
      Boolean(cluster.server(0)?.jetStream.engine?.account("$G")?.stream("S"));
    await cluster.play(async () => {
      await createStream(cluster, "S", { duplicate_window: hourNanos, num_replicas: replicas });
      await pour(cluster, 1, 6000, (n) => ["s", idHeader(n)]);
      cluster.kill(0);
      const { promise: stopped, resolve } = Promise.withResolvers<boolean>();
      let isStopping = false;
      using slow = slowRecovery(cluster, () => {
        if (!isStopping) {
          isStopping = true;
          const wasListed = isListed();
          resolve(cluster.stop(0).then(() => wasListed));
        }
      });
      using opened = spyOn(OpenAssets.prototype, "opened");
      using closed = spyOn(OpenAssets.prototype, "closed");
      cluster.start(0);
      expect(await stopped).toBe(false);
      const ownOf = ({ contexts }: { contexts: unknown[] }): number =>
        contexts.filter((one) => one === opened.mock.contexts[0]).length;
      expect(ownOf(closed.mock)).toBe(ownOf(opened.mock));
      // Unreplicated streams that the recovery did not reach may still have unsynced data.
      expect(filesOf(cluster, 0, /jetstream\/\.clean$/).size).toBe(replicas === 1 ? 0 : 1);
      cluster.start(0);
      await cluster.pause(5000);
      slow[Symbol.dispose]();
      if (replicas > 1) {
        await lead(cluster, 0, "S");
      }
      await expectDuplicates(cluster, [1, 6000]);
    });
  },
);
