// Damages the message files of one replica in various ways, and checks that every replica ends up
// with exactly the acknowledged messages, without a client reading them in between.

import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { FileStore } from "../../../../src/jetstream/store/file/file-store.ts";
import { runOfOne } from "../../../../src/jetstream/store/message-store.ts";
import type { Received } from "../../host/simulated-client.ts";
import type { SimulatedDisk } from "../../host/simulated-disk.ts";
import { agreedReplica } from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const names = ["one", "two", "three", "four", "five"] as const;
const count = 30;
const removed: readonly number[] = [3, 20];
const all = Array.from({ length: count }, (_, at) => at + 1);
const kept = all.filter((sequence) => !removed.includes(sequence));
const done = ({ body }: Received): string | null =>
  body === "" || body.includes('"error"') ? null : body;
const bodyOf = (sequence: number): string => `<message ${sequence}>`.padEnd(90_000, "x");

afterEach(() => mock.restore());

async function create(cluster: StreamCluster, replicas = 3): Promise<void> {
  const stream = { name: "S", subjects: ["s.*"], num_replicas: replicas };
  await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
}

/** Fills three segments. */
async function publish(cluster: StreamCluster, sequences: readonly number[]): Promise<void> {
  for (const sequence of sequences) {
    await cluster.ask(0, `s.${sequence % 4}`, bodyOf(sequence), done);
    await cluster.pause(150);
  }
}

/** Then waits until the Raft log has been trimmed, so that only the stores have the messages. */
async function remove(cluster: StreamCluster): Promise<void> {
  for (const seq of removed) {
    await cluster.ask(0, "$JS.API.STREAM.MSG.DELETE.S", { seq, no_erase: true }, done);
  }
  await cluster.pause(15_000);
}

async function lead(cluster: StreamCluster, at: number): Promise<void> {
  const placement = JSON.stringify({ placement: { preferred: names[at] } });
  for (let tries = 0; tries < 20; tries++) {
    const info = await cluster.ask(at, "$JS.API.STREAM.INFO.S", "", done);
    if (info.includes(`"leader":"${names[at]}"`)) {
      return;
    }
    await cluster.client(at).request("$JS.API.STREAM.LEADER.STEPDOWN.S", placement);
    await cluster.pause(500);
  }
  throw new Error(`${names[at]} does not become the leader`);
}

function segments(disk: SimulatedDisk): readonly string[] {
  return [...disk.files().keys()].filter((path) => /messages\/\d+\.log$/.test(path)).sort();
}

/** The sequences whose bodies are intact in a server's segment files. */
function onDisk(cluster: StreamCluster, at: number): readonly number[] {
  const { disk } = cluster.machine(at);
  const files = segments(disk).map((path) => Buffer.from(disk.readBytes(path)).toString("latin1"));
  const starts = files.flatMap((text) =>
    [...text.matchAll(/<message (\d+)>/g)]
      .filter((match) => text.startsWith(bodyOf(Number(match[1])), match.index))
      .map((match) => Number(match[1])),
  );
  return starts.filter((sequence) => !removed.includes(sequence)).sort((a, b) => a - b);
}

function flip(disk: SimulatedDisk, sequence: number): void {
  for (const path of segments(disk)) {
    const at = Buffer.from(disk.readBytes(path)).indexOf(`<message ${sequence}>`);
    if (at >= 0) {
      const file = disk.openFile(path, "update");
      file.write(Uint8Array.of(0x79), 0, 1, at + 100);
      file.syncNow();
    }
  }
}

function truncate(disk: SimulatedDisk, at: number, length: (size: number) => number): void {
  const file = disk.openFile(segments(disk).at(at) ?? "", "update");
  file.truncate(length(file.size()));
  file.syncNow();
}

function removeIndex(disk: SimulatedDisk): void {
  disk.remove((segments(disk)[0] ?? "").replace(/\d+\.log$/, "index"));
}

async function health(cluster: StreamCluster, at: number): Promise<string> {
  const admin = cluster.administrator(at);
  const filter = { server_name: names[at], exact_match: true };
  const reply = await cluster.ask(
    admin,
    "$SYS.REQ.SERVER.PING.HEALTHZ",
    filter,
    ({ body }) => body,
  );
  return JSON.stringify(JSON.parse(reply).data);
}

async function expectRepaired(cluster: StreamCluster): Promise<void> {
  await cluster.pause(18_000);
  expect(await agreedReplica(cluster, "S")).toBe(`${kept.length} messages, 1 to ${count}`);
  for (const at of cluster.alive) {
    expect([at, onDisk(cluster, at)]).toEqual([at, kept]);
    expect(await health(cluster, at)).not.toContain("messages");
  }
}

const half = (size: number): number => size >> 1;
const damages: Readonly<Record<string, (disk: SimulatedDisk) => void>> = {
  "a flipped bit": (disk) => flip(disk, 17),
  "a flipped bit in the first message": (disk) => flip(disk, 1),
  "a flipped bit in the last message": (disk) => flip(disk, count),
  "a truncated segment": (disk) => truncate(disk, 1, half),
  "a deleted first segment": (disk) => disk.remove(segments(disk)[0] ?? ""),
  "a deleted first segment and index": (disk) => {
    removeIndex(disk);
    disk.remove(segments(disk)[0] ?? "");
  },
  "a truncated last segment": (disk) => truncate(disk, -1, half),
  "a deleted last segment": (disk) => disk.remove(segments(disk).at(-1) ?? ""),
};

test.each(Object.keys(damages))("%s does not spread through a snapshot", async (name) => {
  const cluster = new StreamCluster(51);
  await cluster.play(async () => {
    await create(cluster);
    await publish(cluster, all.slice(0, 2));
    await cluster.pause(1000);
    cluster.kill(2);
    await publish(cluster, all.slice(2));
    await remove(cluster);
    await cluster.stop(0);
    await cluster.stop(1);
    damages[name]?.(cluster.machine(0).disk);
    // The only complete replica is down while the lagging one catches up from the damaged one.
    cluster.start(0);
    cluster.start(2);
    await cluster.pause(10_000);
    expect(onDisk(cluster, 2)).toEqual(expect.arrayContaining([1, 2]));
    // The lagging replica has the first messages, and the Raft log may still have the last ones.
    for (const at of [0, 2]) {
      const isComplete = Bun.deepEquals(onDisk(cluster, at), kept);
      expect(isComplete && !/first message|last/.test(name)).toBe(false);
      expect(await health(cluster, at)).toContain(isComplete ? '"ok"' : "is fetching");
    }
    // What is lost is still known after a crash.
    cluster.kill(2);
    cluster.start(2);
    cluster.start(1);
    await expectRepaired(cluster);
  });
});

test.each([
  "a flipped bit",
  "a truncated segment",
  "a deleted first segment",
  "a deleted last segment",
])("%s on a running leader is found and repaired", async (name) => {
  const cluster = new StreamCluster(52);
  await cluster.play(async () => {
    await create(cluster);
    await publish(cluster, all);
    await remove(cluster);
    // A restart empties the cache, from which the messages could otherwise be repaired.
    await cluster.stop(0);
    cluster.start(0);
    await lead(cluster, 0);
    damages[name]?.(cluster.machine(0).disk);
    await expectRepaired(cluster);
    expect(cluster.complaintsOf(0).join()).toContain("damage");
    await cluster.stop(0);
    cluster.start(0);
    await expectRepaired(cluster);
    expect(cluster.complaintsOf(0).join()).not.toContain("damage");
  });
});

test.each([0, 1])(
  "tombstones cut off without a trace are repaired on server %d",
  async (leader) => {
    const cluster = new StreamCluster(53);
    await cluster.play(async () => {
      await create(cluster);
      await publish(cluster, all);
      const { disk } = cluster.machine(0);
      const before = disk.size(segments(disk).at(-1) ?? "");
      await remove(cluster);
      await cluster.stop(0);
      removeIndex(cluster.machine(0).disk);
      truncate(cluster.machine(0).disk, -1, () => before);
      cluster.start(0);
      await lead(cluster, leader);
      await expectRepaired(cluster);
      expect(cluster.complaintsOf(0).join()).toContain("2 messages are present here but removed");
    });
  },
);

/** The sequences that a server's replica has. */
function present(cluster: StreamCluster, at: number): readonly number[] {
  const store = cluster.server(at)?.jetStream.engine?.account("$G")?.stream("S")?.stream?.store;
  return all.filter((sequence) => store?.isPresent(sequence));
}

/**
 * Creates the stream on `replicas` servers, and stops the first `faulty` of those with their
 * tombstones cut off.
 */
async function loseTombstones(
  cluster: StreamCluster,
  replicas: number,
  faulty: number,
): Promise<readonly number[]> {
  await untilHealthy(cluster);
  await create(cluster, replicas);
  await publish(cluster, all);
  const replicaServers = cluster.alive.filter((at) => onDisk(cluster, at).length > 0);
  const disks = replicaServers.slice(0, faulty).map((at) => cluster.machine(at).disk);
  const sizes = disks.map((disk) => disk.size(segments(disk).at(-1) ?? ""));
  await remove(cluster);
  for (const [index, at] of replicaServers.slice(0, faulty).entries()) {
    await cluster.stop(at);
    removeIndex(cluster.machine(at).disk);
    truncate(cluster.machine(at).disk, -1, () => sizes[index] ?? 0);
  }
  return replicaServers;
}

test.each([
  [1, 2, [0, 1, 2]],
  [2, 5, [0, 1, 2, 3, 4]],
])("tombstones that %d of %d replicas lost are restored", async (faulty, replicas, servers) => {
  const cluster = new StreamCluster(59, servers);
  await cluster.play(async () => {
    const replicaServers = await loseTombstones(cluster, replicas, faulty);
    for (const at of replicaServers.slice(0, faulty)) {
      cluster.start(at);
    }
    await cluster.pause(45_000);
    expect(replicaServers.map((at) => present(cluster, at))).toEqual(
      replicaServers.map(() => kept),
    );
  });
});

test("two replicas that disagree and are both damaged stay as they are, and report it", async () => {
  const cluster = new StreamCluster(60);
  await cluster.play(async () => {
    const [faulty = 0, intact = 0] = await loseTombstones(cluster, 2, 1);
    await cluster.stop(intact);
    flip(cluster.machine(intact).disk, 17);
    cluster.start(intact);
    cluster.start(faulty);
    await cluster.pause(45_000);
    expect([present(cluster, faulty), present(cluster, intact)]).toEqual([all, kept]);
    expect(cluster.complaintsOf(intact).join()).toContain(
      "2 messages are removed here but present",
    );
  });
});

test("five replicas repair different damage on four of them", async () => {
  const cluster = new StreamCluster(61, [0, 1, 2, 3, 4]);
  await cluster.play(async () => {
    await untilHealthy(cluster);
    await create(cluster, 5);
    await publish(cluster, all);
    await remove(cluster);
    const kinds = [
      "a flipped bit",
      "a flipped bit",
      "a truncated segment",
      "a deleted first segment",
    ];
    for (const at of kinds.keys()) {
      await cluster.stop(at);
    }
    for (const [at, kind] of kinds.entries()) {
      damages[kind]?.(cluster.machine(at).disk);
      cluster.start(at);
    }
    await cluster.pause(30_000);
    for (const at of cluster.alive) {
      expect([at, present(cluster, at), onDisk(cluster, at)]).toEqual([at, kept, kept]);
      expect(await health(cluster, at)).toContain('"ok"');
    }
  });
});

test("a consumer waits for a lost message while the replica that has it is down", async () => {
  const cluster = new StreamCluster(54);
  await cluster.play(async () => {
    await create(cluster);
    const config = { durable_name: "C", ack_policy: "none" };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.C", { stream_name: "S", config }, done);
    cluster.kill(2);
    await publish(cluster, all);
    await cluster.stop(0);
    await cluster.stop(1);
    flip(cluster.machine(0).disk, 2);
    cluster.start(0);
    cluster.start(2);
    const taken: string[] = [];
    const pull = async (times: number): Promise<void> => {
      for (let left = times; left > 0 && taken.length < 3; left--) {
        const request = '{"batch":1,"expires":1000000000}';
        await cluster.client(0).pull("$JS.API.CONSUMER.MSG.NEXT.S.C", request, ({ body }) => {
          taken.push(...(body.match(/<message \d+>/) ?? []));
          return true;
        });
        await cluster.pause(500);
      }
    };
    await pull(50);
    expect(taken).toEqual(["<message 1>"]);
    cluster.start(1);
    await pull(20);
    expect(taken).toEqual(["<message 1>", "<message 2>", "<message 3>"]);
  });
});

test("a new consumer does not start after a lost first message", async () => {
  const cluster = new StreamCluster(58);
  await cluster.play(async () => {
    await create(cluster);
    cluster.kill(2);
    await publish(cluster, all);
    await cluster.stop(0);
    await cluster.stop(1);
    flip(cluster.machine(0).disk, 1);
    cluster.start(0);
    cluster.start(2);
    await cluster.pause(10_000);
    const request = { stream_name: "S", config: { durable_name: "C", ack_policy: "none" } };
    const subject = "$JS.API.CONSUMER.CREATE.S.C";
    expect(await cluster.ask(0, subject, request, ({ body }) => body)).toContain(
      '"err_code":10012',
    );
    cluster.start(1);
    expect(JSON.parse(await cluster.ask(0, subject, request, done)).num_pending).toBe(count);
  });
});

test("damage in an unreplicated stream is reported, and the server stays healthy", async () => {
  const cluster = new StreamCluster(55);
  await cluster.play(async () => {
    await create(cluster, 1);
    await publish(cluster, all.slice(0, 5));
    const at = [0, 1, 2].find((one) => onDisk(cluster, one).length > 0) ?? 0;
    await cluster.stop(at);
    flip(cluster.machine(at).disk, 4);
    cluster.start(at);
    await cluster.pause(20_000);
    const { status, warnings } = JSON.parse(await health(cluster, at));
    expect([status, warnings[0].error]).toEqual([
      "ok",
      "JetStream stream '$G > S' has lost 1 messages to damaged files",
    ]);
  });
});

test("a message with a valid checksum but different contents is replaced", async () => {
  const { append } = FileStore.prototype;
  let appends = 0;
  spyOn(FileStore.prototype, "append").mockImplementation(function (this: FileStore, run) {
    const message = run.select(0);
    if (message.sequence === 7 && ++appends === 2) {
      append.call(
        this,
        runOfOne({ ...message, subject: run.subject.text, bodyStart: message.bodyStart - 1 }),
      );
    } else {
      append.call(this, run);
    }
  });
  const cluster = new StreamCluster(57);
  await cluster.play(async () => {
    await create(cluster);
    await publish(cluster, all);
    await remove(cluster);
    await cluster.pause(30_000);
    await expectRepaired(cluster);
    const complaints = [0, 1, 2].flatMap((at) => cluster.complaintsOf(at));
    expect(complaints.filter((line) => line.includes("replica comparison"))).toEqual([
      expect.stringContaining("1 messages differ from those of a quorum"),
    ]);
  });
});
