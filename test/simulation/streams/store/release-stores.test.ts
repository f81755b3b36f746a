// Stores that earlier releases wrote open with all their messages, consumer state, message ids and
// buckets, and accept new writes. test/support/write-release-store.ts and write-release-files.ts
// generated them.

import { expect, spyOn, test } from "bun:test";
import { readFixture, writtenMillisOf } from "../../../support/release-fixtures.ts";
import type { Received } from "../../host/simulated-client.ts";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import { filesOf, filesWith, lead, publish } from "../support/stored-files.ts";
import { restore } from "../support/stream-backup.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { idOf, sequenceOf, success } from "../support/workload.ts";

const all = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12];
/** Six messages were delivered, and all but 3 and 6 were acknowledged. */
const unacknowledged = [3, 6, 7, 8, 9, 10, 11, 12];

/** Returns the backups that are kept with the store, by the names of their streams. */
async function unpack(
  cluster: StreamCluster,
  fixture: string,
  ageMillis = 60_000,
): Promise<Map<string, string>> {
  const wallMillis = writtenMillisOf(fixture) + ageMillis;
  const backups = new Map<string, string>();
  for (const [name, bytes] of await readFixture(fixture)) {
    const [server = "", ...parts] = name.split("/");
    if (server === "backups") {
      backups.set(parts.join(), new TextDecoder().decode(bytes));
      continue;
    }
    const machine = cluster.machine(cluster.at(server));
    machine.wallOffsetMillis = wallMillis - cluster.simulation.time.wallMillis();
    machine.disk.makeDirectory(["/data", ...parts.slice(0, -1)].join("/"));
    machine.disk.openFile(["/data", ...parts].join("/"), "create").write(bytes, 0, bytes.length, 0);
  }
  return backups;
}

async function checkStream(cluster: StreamCluster, name: string, replicas: number): Promise<void> {
  const info = JSON.parse(await cluster.ask(0, `$JS.API.CONSUMER.INFO.${name}.C`, "", success));
  expect(info).toMatchObject({ num_ack_pending: 2, num_pending: 6, ack_floor: { stream_seq: 2 } });
  const messages = await untilReplicasAgree(cluster, name);
  expect(localReplicas(cluster, name).size).toBe(replicas);
  // A MIX1 checkpoint lacks what a search by time needs.
  for (const { store } of localReplicas(cluster, name).values()) {
    expect(store.sequenceAt(1)).toBe(store.state.firstSequence);
  }
  expect(messages.map(({ sequence, body }) => [sequence, body])).toEqual(
    (name === "WORK" ? unacknowledged : all).map((at) => [at, `m${at}|${"x".repeat(2000)}`]),
  );
  const client = cluster.client(0);
  // Commit fae3a15 did not store the ids of consumed messages.
  const known = name === "WORK" && replicas === 1 ? unacknowledged : all;
  for (const sequence of [...known, 13]) {
    const reply = await client.request(name, `m${sequence}`, `Nats-Msg-Id: m${sequence}\r\n`);
    expect(sequenceOf(reply)).toBe(sequence);
  }
  const taken: Received[] = [];
  await client.pull(`$JS.API.CONSUMER.MSG.NEXT.${name}.C`, "9", (one) => taken.push(one) === 9);
  expect(taken.map(({ body }) => idOf(body))).toEqual(
    [...unacknowledged, 13].map((at) => `m${at}`),
  );
}

test.each([
  ["a killed cluster of commit 88190f24", "88190f24-queues", 3],
  ["a standalone server of commit 88190f24", "88190f24", 1],
  ["a killed cluster of commit a1602891", "a1602891-queues", 3],
  ["a standalone server of commit a1602891", "a1602891", 1],
  ["a cluster of commit 551bcc65", "551bcc65-queues", 3],
  ["a cluster of commit 7b1b5277", "7b1b5277-queues", 3],
  ["a cluster of commit 22491272, with term histories,", "22491272", 3],
  ["a cluster of commit 562eb900, with recycled logs,", "562eb900", 3],
  ["a cluster of commit 13f6a981", "13f6a981", 3],
  ["a cluster of commit 635b3c41, with MIX2 checkpoints,", "635b3c41", 3],
  ["a cluster of commit 8ef10403", "8ef10403", 3],
  ["a cluster of commit 6f5ed1f", "6f5ed1f", 3],
  ["a standalone server of commit fae3a15", "fae3a15", 1],
])("the store of %s opens with all its data", async (_, fixture, size) => {
  const cluster = new StreamCluster(1, []);
  await unpack(cluster, fixture);
  for (let at = 0; at < size; at++) {
    cluster.start(at, size === 1 ? { cluster: null } : {});
  }
  await cluster.play(async () => {
    await untilHealthy(cluster);
    await checkStream(cluster, "LOG", size);
    await checkStream(cluster, "ONE", 1);
    await checkStream(cluster, "WORK", size);
    const history = await untilReplicasAgree(cluster, "KV_B");
    expect(localReplicas(cluster, "KV_B").size).toBe(size);
    expect(history.map(({ body }) => body)).toEqual(["first", "value", "second", ""]);
    const get = (key: string): Promise<Received | null> =>
      cluster.client(0).request(`$JS.API.DIRECT.GET.KV_B.$KV.B.${key}`);
    expect((await get("kept"))?.body).toBe("second");
    expect((await get("deleted"))?.headers).toContain("KV-Operation: DEL");
    const logged = cluster.alive.flatMap((at) => cluster.complaintsOf(at));
    expect(logged.filter((line) => /JetStream|Replication/.test(line))).toEqual([]);
  });
});

test.each([
  ["7b1b5277", "7b1b5277-queues"],
  ["551bcc65", "551bcc65-queues"],
  ["a1602891", "a1602891-queues"],
  ["88190f24", "88190f24-queues"],
])(
  "the work queues and backups of commit %s keep exactly their unfinished jobs",
  async (_, fixture) => {
    const cluster = new StreamCluster(1, []);
    const backups = await unpack(cluster, fixture);
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    await cluster.play(async () => {
      await untilHealthy(cluster);
      const stored = async (name: string): Promise<readonly number[]> =>
        (await untilReplicasAgree(cluster, name)).map(({ sequence }) => sequence);
      const expectJobs = async (): Promise<void> => {
        for (const name of ["FILTERED1", "FILTERED3", "RESET1", "RESET3"]) {
          expect([name, await stored(name)]).toEqual([name, [1, 3]]);
        }
        expect(await stored("CRASHED")).toEqual([2, 4]);
        expect(await stored("SKIPPED")).toEqual([1, 2]);
        const info = await cluster.ask(0, "$JS.API.CONSUMER.INFO.SCALED.C", "", success);
        expect(JSON.parse(info)).toMatchObject({
          config: { num_replicas: 1 },
          delivered: { stream_seq: 2 },
        });
      };
      await expectJobs();
      expect([...backups.keys()].sort()).toEqual(["FILTERED3", "SCALED", "SKIPPED"]);
      for (const [name, backup] of backups) {
        await cluster.ask(0, `$JS.API.STREAM.DELETE.${name}`, "", success);
        expect(await restore(cluster, 0, JSON.parse(backup), name)).not.toContain('"error"');
      }
      for (const at of [0, 1, 2]) {
        await lead(cluster, at, "RESET3");
      }
      await expectJobs();
    });
  },
);

test.each([
  ["41ff6c01", "41ff6c01-sources"],
  ["a1602891", "a1602891-sources"],
])(
  "the edited sources of commit %s continue, and confirm only what they copied",
  async (_, fixture) => {
    const cluster = new StreamCluster(1, []);
    await unpack(cluster, fixture);
    cluster.start(0, { cluster: null });
    await cluster.play(async () => {
      await untilHealthy(cluster);
      const api = async (subject: string, body = ""): Promise<Record<string, unknown>> =>
        JSON.parse(await cluster.ask(0, `$JS.API.STREAM.${subject}`, body, success));
      const edit = async (name: string, changes: object): Promise<void> => {
        const { config } = await api(`INFO.${name}`);
        await api(`UPDATE.${name}`, JSON.stringify({ ...(config as object), ...changes }));
        await cluster.pause(5000);
      };
      const bodies = async (name: string): Promise<string> =>
        (await untilReplicasAgree(cluster, name)).map(({ body }) => body).join(" ");
      for (const origin of ["limits", "workqueue", "interest"]) {
        await cluster.client(0).request(`${origin}.a`, "m5");
      }
      await edit("limits_copy", { max_msgs: -1 });
      expect(await bodies("limits_copy")).toBe("m2 m4 m1 m3 m5");
      expect(await bodies("interest_copy")).toBe("m1 m2 m3 m4 m5");
      expect(await api("INFO.interest")).toMatchObject({
        state: { messages: 0, consumer_count: 1 },
      });
      expect(await bodies("workqueue_copy")).toBe("m3 m4 m5");
      await edit("workqueue_copy", { sources: [] });
      await edit("workqueue_copy", { sources: [{ name: "workqueue" }] });
      expect(await bodies("workqueue_copy")).toBe("m3 m4 m5 m1 m2");
    });
  },
);

test.each([1, 2, 3])(
  "replicas of commit 8ef10403 whose log has dropped an update open with the new limit (seed %d)",
  async (seed) => {
    const cluster = new StreamCluster(seed, []);
    await unpack(cluster, "8ef10403");
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    await cluster.play(async () => {
      await untilHealthy(cluster);
      for (const at of [0, 1, 2]) {
        await lead(cluster, at, "EDITED");
        const messages = await untilReplicasAgree(cluster, "EDITED");
        expect(messages.map(({ sequence }) => sequence)).toEqual(all);
      }
    });
  },
);

test("the scrubber resumes at the position that commit a1602891 saved", async () => {
  const cluster = new StreamCluster(1, []);
  await unpack(cluster, "a1602891-scrubbing");
  using prefetch = spyOn(cluster.machine(0).disk, "prefetch");
  cluster.start(0, { cluster: null });
  await cluster.play(() => cluster.pause(8000));
  expect(prefetch.mock.calls.map(([path]) => path)).toEqual([
    "/data/jetstream/$G/streams/B/messages/0000000002.log",
    "/data/jetstream/$G/streams/C/messages/0000000001.log",
  ]);
});

test.each([
  ["stopped", "a1602891-stopped-pulls"],
  ["killed", "a1602891-killed-pulls"],
])(
  "the pull requests of a %s cluster of commit a1602891 keep their counts and deadlines",
  async (_, fixture) => {
    const cluster = new StreamCluster(1, []);
    await unpack(cluster, fixture);
    // Both requests had 115 seconds left, and the stores are opened a minute later. The first
    // asked for 3 messages and had received one, and the second asked for 5.
    const received = ["first", "second"].map((inbox) => {
      const texts: string[] = [];
      cluster.client(0).subscribe(inbox, ({ headers, body }) => texts.push(body || headers));
      return texts;
    });
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    await cluster.play(async () => {
      const beforeDeadline = cluster.pause(50_000);
      await untilHealthy(cluster);
      await publish(cluster, 0, "S", [..."bcdef"]);
      await beforeDeadline;
      expect(received.map(({ length }) => length)).toEqual([2, 3]);
      expect(received.flat().sort()).toEqual([..."bcdef"]);
      await cluster.pause(10_000);
      expect(received[1]?.[3]).toContain("408 Request Timeout\r\nNats-Pending-Messages: 2\r\n");
    });
  },
);

test("the erasure of a purge that commit fedf8d0f began is completed", async () => {
  const cluster = new StreamCluster(1, []);
  await unpack(cluster, "fedf8d0f-purging");
  expect(filesWith(cluster, 0, "secret")).toHaveLength(1);
  cluster.start(0, { cluster: null });
  await cluster.play(async () => {
    await cluster.pause(30_000);
    expect(filesWith(cluster, 0, "secret")).toEqual([]);
    expect(filesOf(cluster, 0, /\/purged$/).size).toBe(0);
    expect(await untilReplicasAgree(cluster, "S")).toMatchObject([{ sequence: 3, body: "kept" }]);
  });
});

test("a filter that commit 0c232015 reserved keeps its jobs until the stored time", async () => {
  const cluster = new StreamCluster(1, []);
  // The server starts a minute before the reservation's hour ends.
  await unpack(cluster, "0c232015-reserving", 59 * 60_000);
  cluster.start(0, { cluster: null });
  await cluster.play(async () => {
    const jobs = async (name: string): Promise<readonly string[]> =>
      (await untilReplicasAgree(cluster, name)).map(({ body }) => body);
    await publish(cluster, 0, "a", ["reserved"]);
    await publish(cluster, 0, "b", ["other"]);
    await cluster.pause(40_000);
    expect([await jobs("Q"), await jobs("M")]).toEqual([["reserved"], ["reserved", "other"]]);
    await cluster.pause(30_000);
    expect(await jobs("Q")).toEqual([]);
  });
});
