// Tests backup and restore of replicated streams. A failed restore must leave nothing on any
// server.

import { expect, spyOn, test } from "bun:test";
import { Origins } from "../../../../src/jetstream/stream/source/source-origins.ts";
import type { Received } from "../../host/simulated-client.ts";
import { untilHealthy } from "../support/server-health.ts";
import { type Backup, backUp, restore } from "../support/stream-backup.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const stream = { name: "S", subjects: ["s.*"], num_replicas: 3, storage: "file" };
const durable = { ack_policy: "explicit", durable_name: "D" };
const success = ({ body }: Received): string | null =>
  body === "" || body.includes('"error"') ? null : body;

test("a stream is restored with its replicas and consumers, and survives the loss of the server that received the backup", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    const consumer = { stream_name: "S", config: durable };
    await cluster.ask(1, "$JS.API.CONSUMER.CREATE.S.D", consumer, success);
    for (let next = 0; next < 50; next++) {
      await cluster.ask(next % 3, "s.a", `${next} ${"x".repeat(100)}`, success);
    }
    const backup = await backUp(cluster, 0);
    await cluster.ask(1, "$JS.API.STREAM.DELETE.S", "", success);
    const restored = JSON.parse(await restore(cluster, 2, backup));
    expect(restored).toMatchObject({ config: { num_replicas: 3 }, state: { messages: 50 } });
    // The other replicas must have the complete stream.
    const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", ({ body }) => {
      const { cluster: shown } = JSON.parse(body);
      const others: readonly { current: boolean }[] = shown?.replicas ?? [];
      return others.length === 2 && others.every(({ current }) => current) ? shown : null;
    });
    const leader = cluster.at(info.leader);
    cluster.kill(leader);
    const [next = 0] = cluster.alive;
    const after = JSON.parse(await cluster.ask(next, "s.a", "one more", success));
    expect(after.seq).toBe(51);
    const found = await cluster.ask(next, "$JS.API.CONSUMER.INFO.S.D", "", success);
    expect(JSON.parse(found).num_pending).toBe(51);
  });
}, 60_000);

test("a restore completes although the cluster is unavailable when the backup ends", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    await cluster.ask(0, "s.a", "kept", success);
    const { request, chunks } = await backUp(cluster, 0);
    await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", success);
    const answer = await cluster.ask(0, "$JS.API.STREAM.RESTORE.S", request, success);
    const { deliver_subject: to } = JSON.parse(answer);
    const clients = cluster.alive.map((at) => cluster.client(at));
    for (const chunk of chunks) {
      await cluster.client(0).request(to, chunk);
    }
    const { network } = cluster.simulation;
    for (const at of [1, 2, 3]) {
      network.cut(`10.0.0.${at}`, `10.0.0.${(at % 3) + 1}`);
    }
    // Only the request at the server that has received the backup arrives.
    const replies = clients.map((client) => client.request(to, "", "", 30_000));
    await cluster.pause(8000);
    network.healAll();
    const bodies = (await Promise.all(replies)).map((reply) => reply?.body).join("");
    expect(bodies).toMatch(/"messages":\s*1,/);
    const info = JSON.parse(await cluster.ask(1, "$JS.API.STREAM.INFO.S", "", success));
    expect(info).toMatchObject({ config: { num_replicas: 3 }, state: { messages: 1 } });
  });
}, 60_000);

test("a stream is restored in the client's cluster", async () => {
  const regions = ["east", "east", "west", "west"];
  const cluster = new StreamCluster(1, [0, 1, 2, 3], {}, regions);
  await cluster.play(async () => {
    // The meta leader uses another cluster while the servers of the nearest one have not joined.
    await untilHealthy(cluster);
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...stream, num_replicas: 2 }, success);
    await cluster.ask(0, "s.a", "kept", success);
    const backup = await backUp(cluster, 0);
    for (const at of [2, 0]) {
      await cluster.ask(1, "$JS.API.STREAM.DELETE.S", "", success);
      expect(JSON.parse(await restore(cluster, at, backup))).toMatchObject({
        state: { messages: 1 },
      });
      await cluster.ask(1, "$JS.API.STREAM.INFO.S", "", ({ body }) => {
        const { cluster: shown, config } = JSON.parse(body);
        const isThere = shown?.name === regions[at] && shown.replicas?.length === 1;
        return isThere && config.placement === undefined ? true : null;
      });
    }
  });
}, 60_000);

test("an invalid backup leaves nothing behind and frees the stream name", async () => {
  const cluster = new StreamCluster(2);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    await cluster.ask(0, "s.a", "x".repeat(5000), success);
    const { request, chunks } = await backUp(cluster, 0);
    const taken = await cluster.ask(1, "$JS.API.STREAM.RESTORE.S", request, ({ body }) => body);
    expect(taken).toContain("10130");
    await cluster.ask(1, "$JS.API.STREAM.DELETE.S", "", success);
    const broken = chunks.map((chunk) => "y".repeat(chunk.length));
    expect(await restore(cluster, 1, { request, chunks: broken })).toContain('"error"');
    const names = await cluster.ask(2, "$JS.API.STREAM.NAMES", "", success);
    expect(JSON.parse(names).streams).toBeNull();
    // Directories are removed in the background.
    await cluster.pause(1000);
    for (const at of [0, 1, 2]) {
      const { disk } = cluster.simulation.machine(`10.0.0.${at + 1}`);
      const directory = "/data/jetstream/$G/streams";
      expect(disk.exists(directory) ? disk.list(directory) : []).toEqual([]);
    }
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
  });
}, 60_000);

test("a server that dies while receiving a backup keeps none of it after restarting", async () => {
  const cluster = new StreamCluster(3);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    const { random } = cluster.simulation;
    for (let next = 0; next < 5; next++) {
      const body = Array.from({ length: 2000 }, () => String.fromCharCode(97 + random.below(26)));
      await cluster.ask(0, "s.a", body.join(""), success);
    }
    const { request, chunks } = await backUp(cluster, 0);
    await cluster.ask(1, "$JS.API.STREAM.DELETE.S", "", success);
    const answer = await cluster.ask(0, "$JS.API.STREAM.RESTORE.S", request, success);
    const { deliver_subject: to } = JSON.parse(answer);
    expect(chunks.length).toBeGreaterThan(3);
    for (const chunk of chunks.slice(0, 3)) {
      await cluster.client(0).request(to, chunk);
    }
    await cluster.pause(500);
    for (const at of [0, 1, 2]) {
      cluster.losePower(at);
    }
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    await cluster.pause(8000);
    const names = await cluster.ask(2, "$JS.API.STREAM.NAMES", "", success);
    expect(JSON.parse(names).streams).toBeNull();
    const restored = JSON.parse(await restore(cluster, 2, { request, chunks }));
    expect(restored).toMatchObject({ config: { num_replicas: 3 }, state: { messages: 5 } });
  });
}, 60_000);

test.each([
  ["unchanged", 1],
  ["unchanged", 3],
  ["restored", 1],
  ["restored", 3],
  ["recreated", 3],
])(
  "a restored stream takes only the new messages of a source that is %s (R%d)",
  async (fate, replicas) => {
    const cluster = new StreamCluster(3);
    await cluster.play(async () => {
      const api = (subject: string, body: object | string = ""): Promise<string> =>
        cluster.ask(0, `$JS.API.STREAM.${subject}`, body, success);
      const origin = { name: "O", subjects: ["o.*"] };
      const sources = [
        { name: "O", subject_transforms: [{ src: "o.*", dest: "s.{{wildcard(1)}}" }] },
      ];
      await api("CREATE.O", origin);
      await api("CREATE.S", {
        ...stream,
        num_replicas: replicas,
        max_msgs_per_subject: 1,
        sources,
      });
      await cluster.ask(0, "o.limit", "10", success);
      await cluster.pause(3000);
      await cluster.ask(0, "s.limit", "500", success);
      const [backup, originBackup] = [await backUp(cluster, 0), await backUp(cluster, 0, "O")];
      await api("DELETE.S");
      if (fate !== "unchanged") {
        await api("DELETE.O");
        await (fate === "restored"
          ? restore(cluster, 0, originBackup, "O")
          : api("CREATE.O", origin));
      }
      await cluster.ask(0, "o.a", "new", success);
      await cluster.ask(0, "o.b", "new", success);
      await restore(cluster, 1, backup);
      for (const at of cluster.alive) {
        cluster.losePower(at);
        cluster.start(at);
      }
      await cluster.pause(20_000);
      expect(JSON.parse(await api("INFO.S")).state).toMatchObject({
        messages: 3,
        first_seq: 2,
        last_seq: 4,
      });
    });
  },
  60_000,
);

/** Like a backup by nats-server or by Midge before 1.5. */
async function backUpWithoutPositions(cluster: StreamCluster): Promise<Backup> {
  using _omitted = spyOn(Origins.prototype, "backedUp").mockReturnValue(undefined);
  return await backUp(cluster, 0);
}

test.each([0, 1, 3])(
  "without positions in the backup or in headers, a source starts at the last message (%d replicas in a cluster)",
  async (replicas) => {
    const cluster = replicas === 0 ? StreamCluster.standalone(3) : new StreamCluster(3);
    await cluster.play(async () => {
      const api = (subject: string, body: object | string = ""): Promise<string> =>
        cluster.ask(0, `$JS.API.STREAM.${subject}`, body, success);
      const sourceOf = (name: string): object => ({
        name,
        subject_transforms: [{ src: `${name}.*`, dest: "s.{{wildcard(1)}}" }],
      });
      const expectLast = async (sequence: number): Promise<void> => {
        await cluster.pause(20_000);
        const { message } = JSON.parse(await api("MSG.GET.S", { last_by_subj: "s.limit" }));
        expect(atob(message.data)).toBe("500");
        expect(JSON.parse(await api("INFO.S")).state.last_seq).toBe(sequence);
      };
      const replaceWith = async (saved: Backup): Promise<void> => {
        await api("DELETE.S");
        await restore(cluster, 0, saved);
      };
      for (const name of ["replaced", "kept", "added"]) {
        await api(`CREATE.${name}`, { name, subjects: [`${name}.*`] });
      }
      const sources = ["replaced", "kept"].map(sourceOf);
      const config = { ...stream, num_replicas: replicas, max_msgs_per_subject: 1, sources };
      await api("CREATE.S", config);
      for (const subject of ["added.a", "replaced.limit", "kept.b"]) {
        await cluster.ask(0, subject, "10", success);
        await cluster.pause(3000);
      }
      await cluster.ask(0, "s.limit", "500", success);
      const backup = await backUpWithoutPositions(cluster);
      await replaceWith(backup);
      for (const at of cluster.alive) {
        cluster.losePower(at);
        cluster.start(at);
      }
      await expectLast(3);
      expect(JSON.parse(await api("INFO.S")).sources).toMatchObject([{ seq: 1 }, { seq: 1 }]);
      await replaceWith(await backUp(cluster, 0));
      await expectLast(3);
      await cluster.ask(0, "replaced.c", "after the backup", success);
      await replaceWith(backup);
      await expectLast(4);
      await api("UPDATE.S", { ...config, sources: [...sources, sourceOf("added")] });
      await expectLast(5);
    });
  },
  60_000,
);

test("a restore goes to the server that has the stream's tag, whichever server is the meta leader", async () => {
  const cluster = new StreamCluster(4, []);
  for (const at of [0, 1, 2]) {
    const { jetStream } = cluster.options(at);
    const isLarge = at === 2;
    cluster.start(at, {
      serverTags: isLarge ? ["large"] : [],
      jetStream: { ...jetStream, maxStore: isLarge ? 1_000_000 : 2000 },
    });
  }
  await cluster.play(async () => {
    await untilHealthy(cluster);
    const tagged = { ...stream, num_replicas: 1, placement: { tags: ["large"] } };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", tagged, success);
    await cluster.ask(0, "s.a", "x".repeat(5000), success);
    const backup = await backUp(cluster, 0);
    for (let round = 0; round < 3; round++) {
      await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", success);
      await cluster.ask(cluster.administrator(0), "$JS.API.META.LEADER.STEPDOWN", "", success);
      expect(JSON.parse(await restore(cluster, 0, backup))).toMatchObject({
        state: { messages: 1 },
        cluster: { leader: "three" },
      });
    }
  });
}, 60_000);

test("restored streams are spread over the servers, and keep their names until they exist", async () => {
  const cluster = new StreamCluster(5);
  await cluster.play(async () => {
    await untilHealthy(cluster);
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { name: "S" }, success);
    const { chunks } = await backUp(cluster, 0);
    await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", success);
    const subjects: string[] = [];
    for (const name of ["A", "B", "C"]) {
      const request = { config: { name }, state: {} };
      const reply = await cluster.ask(0, `$JS.API.STREAM.RESTORE.${name}`, request, success);
      subjects.push(JSON.parse(reply).deliver_subject);
    }
    const bytes = chunks.join("");
    for (const part of [bytes.slice(0, 5), bytes.slice(5, 10), bytes.slice(10)]) {
      await cluster.pause(3000);
      await Promise.all(subjects.map((to) => cluster.client(0).request(to, part)));
    }
    for (const name of ["A", "B", "C"]) {
      const reply = await cluster
        .client(1)
        .request(`$JS.API.STREAM.CREATE.${name}`, `{"name":"${name}"}`);
      expect(reply?.body).toContain("10058");
    }
    const replies = await Promise.all(subjects.map((to) => cluster.client(0).request(to, "")));
    const leaders = replies.map((reply) => JSON.parse(reply?.body ?? "").cluster.leader);
    expect(leaders.sort()).toEqual(["one", "three", "two"]);
  });
}, 60_000);

/** Backs up S, and calls `change` before it acknowledges each chunk. Resolves to the status. */
async function backUpWhile(
  cluster: StreamCluster,
  change: () => Promise<unknown>,
): Promise<Backup & { readonly status: string }> {
  const client = cluster.client(0);
  const chunks: string[] = [];
  const ended = Promise.withResolvers<string>();
  using _chunks = client.subscribe("backup", ({ body, reply, headers }) => {
    if (body === "") {
      ended.resolve(headers);
    } else {
      chunks.push(body);
      void (reply === "" ? null : change().then(() => client.publish(reply, "")));
    }
  });
  const request = { deliver_subject: "backup", chunk_size: 65_536, window_size: 65_536 };
  const { config, state } = JSON.parse(
    await cluster.ask(0, "$JS.API.STREAM.SNAPSHOT.S", request, success),
  );
  return { request: { config, state }, chunks, status: await ended.promise };
}

test.each([
  ["a bucket has every key", { max_msgs_per_subject: 1 }, 1, "204"],
  ["a bucket that changes too fast fails", { max_msgs_per_subject: 1 }, 12, "replaced faster"],
  [
    "a full log lacks only its oldest messages",
    { max_msgs: 40, allow_rollup_hdrs: true },
    12,
    "204",
  ],
])(
  "during a backup, %s",
  async (_, limits, writesPerChunk, expected) => {
    const cluster = StreamCluster.standalone(6);
    await cluster.play(async () => {
      const { random } = cluster.simulation;
      const put = (key: number): Promise<string> =>
        cluster.ask(0, `s.${key}`, random.bytes(8000).toBase64(), success);
      await cluster.ask(
        0,
        "$JS.API.STREAM.CREATE.S",
        { name: "S", subjects: ["s.*"], ...limits },
        success,
      );
      for (let key = 0; key < 40; key++) {
        await put(key);
      }
      let writes = 0;
      const backup = await backUpWhile(cluster, () =>
        Promise.all(Array.from({ length: writesPerChunk }, () => put(39 - (writes++ % 40)))),
      );
      expect(backup.status).toContain(expected);
      if (writesPerChunk === 1) {
        await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", success);
        await restore(cluster, 0, backup);
        const info = JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", success));
        expect(info.state).toMatchObject({ messages: 40, num_subjects: 40 });
      }
    });
  },
  60_000,
);

/** Creates S, and stores 40 messages that take several chunks. Returns a function that adds one. */
async function filledStream(
  cluster: StreamCluster,
  config: object,
): Promise<(key: number) => Promise<string>> {
  const put = (key: number): Promise<string> =>
    cluster.ask(0, `s.${key}`, cluster.simulation.random.bytes(8000).toBase64(), success);
  const whole = { name: "S", subjects: ["s.*"], ...config };
  await cluster.ask(0, "$JS.API.STREAM.CREATE.S", whole, success);
  for (let key = 0; key < 40; key++) {
    await put(key);
  }
  return put;
}

/** Replaces S with the backup, and resolves to its state once its sources have had time to run. */
async function restoredState(cluster: StreamCluster, backup: Backup): Promise<object> {
  await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", success);
  await restore(cluster, 0, backup);
  await cluster.pause(5000);
  return JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", success)).state;
}

test("the backup of a busy queue fits its limit, so that a restore keeps the oldest job", async () => {
  const cluster = StreamCluster.standalone(6);
  await cluster.play(async () => {
    const put = await filledStream(cluster, { retention: "workqueue", max_msgs: 40 });
    const finished = [2, 40, 3, 39];
    const backup = await backUpWhile(cluster, async () => {
      const seq = finished.shift();
      if (seq !== undefined) {
        await cluster.ask(0, "$JS.API.STREAM.MSG.DELETE.S", { seq, no_erase: true }, success);
        await put(0);
      }
    });
    expect(await restoredState(cluster, backup)).toMatchObject({ first_seq: 1 });
  });
}, 60_000);

test("the values that were replaced during a backup displace no key of a restored bucket", async () => {
  const cluster = StreamCluster.standalone(6);
  await cluster.play(async () => {
    const put = await filledStream(cluster, { max_msgs_per_subject: 1, max_msgs: 41 });
    const keys = [1, 39, 2, 38];
    const backup = await backUpWhile(cluster, () => Promise.all(keys.splice(0, 1).map(put)));
    expect(await restoredState(cluster, backup)).toMatchObject({ messages: 40, num_subjects: 40 });
  });
}, 60_000);

test("a restored bucket does not source again what it received during its backup", async () => {
  const cluster = StreamCluster.standalone(6);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.O", { name: "O", subjects: ["s.*"] }, success);
    const config = { subjects: [], sources: [{ name: "O" }], max_msgs_per_subject: 1 };
    const put = await filledStream(cluster, config);
    await cluster.pause(2000);
    const keys = [39, 38];
    const backup = await backUpWhile(cluster, () => Promise.all(keys.splice(0, 1).map(put)));
    expect(await restoredState(cluster, backup)).toMatchObject({ messages: 40, last_seq: 42 });
  });
}, 60_000);

test.each([1, 3])(
  "a restored bucket keeps a value that replaced a sourced one during its backup (R%d)",
  async (replicas) => {
    const cluster = replicas === 1 ? StreamCluster.standalone(6) : new StreamCluster(6);
    await cluster.play(async () => {
      await cluster.ask(0, "$JS.API.STREAM.CREATE.O", { name: "O", subjects: ["o.*"] }, success);
      const sources = [{ name: "O", subject_transforms: [{ src: "o.*", dest: "s.$1" }] }];
      const config = { sources, max_msgs_per_subject: 1, num_replicas: replicas };
      const put = await filledStream(cluster, config);
      const putInOrigin = async (key: string, value: string): Promise<void> => {
        await cluster.ask(0, `o.${key}`, value, success);
        await cluster.pause(2000);
      };
      await putInOrigin("first", "1");
      const changes = [
        async (): Promise<void> => {
          await putInOrigin("price", "100");
          await cluster.ask(0, "s.price", "80", success);
          await put(39);
        },
      ];
      const backup = await backUpWhile(cluster, async () => changes.shift()?.());
      await putInOrigin("later", "1");
      expect(await restoredState(cluster, backup)).toMatchObject({ messages: 43, last_seq: 45 });
      const request = { last_by_subj: "s.price" };
      expect(await cluster.ask(0, "$JS.API.STREAM.MSG.GET.S", request, success)).toContain(
        btoa("80"),
      );
    });
  },
  60_000,
);
