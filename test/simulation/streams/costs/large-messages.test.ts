// Tests the copies and the disk work that large messages cause in a cluster, its order relative to
// the replies, and their durability.

import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { utf8Text } from "../../../../src/base/bytes.ts";
import { checksumModule } from "../../../../src/host/wasm-modules.ts";
import { fragmentBuffers } from "../../../../src/replication/fragments.ts";
import { Checksum } from "../../../../src/wasm/checksum.ts";
import { seeds } from "../../../support/seeds.ts";
import { SimulatedDisk } from "../../host/simulated-disk.ts";
import { SimulatedSocket } from "../../host/simulated-socket.ts";
import { untilReplicasAgree } from "../support/replica-comparison.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success } from "../support/watcher.ts";

const bodyBytes = 300_000;
const body = "x".repeat(bodyBytes);

afterEach(() => {
  mock.restore();
  Reflect.deleteProperty(Uint8Array.prototype, "set");
  Reflect.deleteProperty(Uint8Array.prototype, "slice");
});

/**
 * Lists a server's large writes to its journal, store and sockets, and its publish
 * acknowledgements. Each is listed when it first occurs.
 */
function stepsOf(cluster: StreamCluster, at: number): Set<string> {
  const { disk, address } = cluster.machine(at);
  const steps = new Set<string>();
  const writeTo = disk.writeTo.bind(disk);
  disk.writeTo = (file, path, bytes, position) => {
    if (bytes.length >= bodyBytes) {
      steps.add(path.endsWith(".raft") ? "journal" : "store");
    }
    writeTo(file, path, bytes, position);
  };
  const { write } = SimulatedSocket.prototype;
  spyOn(SimulatedSocket.prototype, "write").mockImplementation(function (
    this: SimulatedSocket,
    bytes,
    offset,
    length,
  ) {
    const isOwn = this.localAddress === address;
    if (isOwn && length > 100_000) {
      steps.add("frame");
    } else if (isOwn && utf8Text(bytes.subarray(offset, offset + length)).includes('"seq":')) {
      steps.add("reply");
    }
    return write.call(this, bytes, offset, length);
  });
  return steps;
}

/**
 * Counts the bytes of the server's long copies by source file. It watches the array methods, which
 * the simulated copy port uses too, so that a copy which bypasses the port is also counted. Copies
 * inside the fabric are the subject of its contract tests.
 */
function watchCopies(): Map<string, number> {
  const copied = new Map<string, number>();
  const count = (length: number): void => {
    if (length >= 4096) {
      const callers = new Error("a copy").stack?.match(/[\w./-]+\.ts/g) ?? [];
      const caller = callers.find((path) => !/(\.test|simulated-host|\/bytes)\.ts$/.test(path));
      const file = caller?.match(/\/src\/(.*)/)?.[1];
      if (file !== undefined && !file.includes("test/")) {
        copied.set(file, (copied.get(file) ?? 0) + length);
      }
    }
  };
  const { set, slice } = Uint8Array.prototype;
  // Own properties hide the methods that all typed arrays inherit.
  Object.assign(Uint8Array.prototype, {
    set(this: Uint8Array, from: ArrayLike<number>, offset?: number): void {
      count(from.length);
      set.call(this, from, offset);
    },
    slice(this: Uint8Array, start?: number, end?: number): Uint8Array {
      const copy = slice.call(this, start, end);
      count(copy.length);
      return copy;
    },
  });
  return copied;
}

test("a replicated large publish is copied once per hop", async () => {
  // The servers that earlier tests killed may still occupy all of the shared instance's memory.
  spyOn(Checksum, "shared").mockReturnValue(new Checksum(checksumModule()));
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3 });
    await cluster.ask(leader, "k.a", body, success);
    await cluster.pause(200);
    const copied = watchCopies();
    const count = 10;
    for (let sent = 0; sent < count; sent++) {
      await cluster.ask(leader, "k.a", body, success);
    }
    await cluster.pause(200);
    const copies = [...copied].map(([file, bytes]) => [
      file,
      Math.round((10 * bytes) / count / bodyBytes) / 10,
    ]);
    expect(Object.fromEntries(copies.filter(([, times]) => times !== 0))).toEqual({
      // Into each server's fabric.
      "wasm/ingress.ts": 3,
      // Into the leader's log, and into each follower's.
      "formats/varint-writer.ts": 1,
      "base/buffer-pool.ts": 2,
      // Into the buffer that each follower's outbox borrows.
      "wasm/staged-text.ts": 2,
      // Into the aligned buffer of each journal.
      "storage/wal/wal-writer.ts": 3,
      // Into each replica's block.
      "storage/log/record.ts": 3,
    });
  });
});

test("long and short runs of one turn are stored intact and in order", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3, max_msgs: 9 });
    const sizes = [
      10, 70_000, 10, 20_000, 40_000, 40_000, 66_000, 900, 140_000, 66_000, 10, 20_000,
    ];
    const bodies = sizes.map((size, index) => index.toString(16).repeat(size));
    const client = cluster.client(leader);
    const done = Promise.withResolvers<void>();
    client.subscribe("done", () => done.resolve());
    for (const [index, text] of bodies.entries()) {
      client.publish("k.a", text, index === bodies.length - 1 ? "done" : "other");
    }
    await done.promise;
    for (let seq = bodies.length - 8; seq <= bodies.length; seq++) {
      const stored = await cluster.ask(leader, "$JS.API.STREAM.MSG.GET.S", { seq }, success);
      expect(atob(JSON.parse(stored).message.data) === bodies[seq - 1]).toBeTrue();
    }
    expect((await untilReplicasAgree(cluster, "S")).length).toBe(9);
  });
});

test("messages that travel in fragments arrive intact, and their buffers are given back", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3 });
    const joined = spyOn(fragmentBuffers, "concat");
    await Promise.all(
      [..."abc"].map((letter) => cluster.ask(leader, "k.a", letter.repeat(900_000), success)),
    );
    expect((await untilReplicasAgree(cluster, "S")).length).toBe(3);
    const lengths = joined.mock.results.map(({ value }) => (value as Uint8Array).length);
    expect(lengths).toContain(0);
    expect(lengths.filter((length) => length >= 16 * 1024)).toEqual([]);
  });
});

test("a busy leader replies to a large publish before it writes its store", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3 });
    cluster.limitSyncs(1);
    cluster.delayAll(0.2);
    // These open the window to each follower, so that a large entry is sent whole.
    for (let count = 0; count < 3; count++) {
      await cluster.ask(leader, "k.a", body, success);
    }
    await cluster.pause(110);
    for (let count = 0; count < 2; count++) {
      await cluster.ask(leader, "k.a", "small", success);
      await cluster.pause(110);
    }
    const steps = stepsOf(cluster, leader);
    await cluster.ask(leader, "k.a", body, success);
    await cluster.pause(200);
    expect([...steps]).toEqual(["frame", "journal", "reply", "store"]);
  });
});

test.each([
  [1, 1],
  [3, 6],
])(
  "with %d replicas, a large message is written %d times and not read when a limit removes it",
  async (replicas, writes) => {
    const cluster = replicas === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);
    await cluster.play(async () => {
      const leader = await createBucket(cluster, { num_replicas: replicas, max_msgs: 12 });
      // On a slow device, an unreplicated stream would also use the redo log.
      cluster.limitSyncs(1);
      const overwritten = spyOn(SimulatedDisk.prototype, "overwrite");
      const written = spyOn(SimulatedDisk.prototype, "writeTo");
      const read = spyOn(SimulatedDisk.prototype, "readFrom");
      const count = 20;
      for (let sent = 0; sent < count; sent++) {
        await cluster.ask(leader, "k.a", body, success);
      }
      await cluster.pause(150);
      const large = [...written.mock.calls, ...overwritten.mock.calls].filter(
        ([, , bytes]) => bytes.length >= bodyBytes,
      );
      expect(large.length).toBe(count * writes);
      expect(read.mock.calls.filter(([path]) => path.includes("/messages/"))).toEqual([]);
    });
  },
);

test.each(seeds(3))(
  "acknowledged large messages survive a power failure of all servers, seed %d",
  async (seed) => {
    const cluster = new StreamCluster(seed);
    await cluster.play(async () => {
      const leader = await createBucket(cluster, { num_replicas: 3 });
      const client = cluster.client(leader);
      const acknowledged: number[] = [];
      const enough = Promise.withResolvers<void>();
      client.subscribe("reply", (reply) => {
        acknowledged.push(JSON.parse(reply.body).seq);
        if (acknowledged.length > seed % 4) {
          enough.resolve();
        }
      });
      for (let sequence = 1; sequence <= 8; sequence++) {
        client.publish("k.a", `${sequence}${body}`, "reply");
      }
      await enough.promise;
      const last = Math.max(...acknowledged);
      for (const at of [0, 1, 2]) {
        cluster.losePower(at);
      }
      for (const at of [0, 1, 2]) {
        cluster.start(at);
      }
      const stored = await cluster.ask(0, "$JS.API.STREAM.MSG.GET.S", { seq: last }, success);
      expect(atob(JSON.parse(stored).message.data) === `${last}${body}`).toBeTrue();
      expect((await untilReplicasAgree(cluster, "S")).length).toBeGreaterThanOrEqual(last);
    });
  },
);
