// Tests R1 streams in a cluster: those that a server had before it joined, those created with one
// replica, and those scaled up during publishing.

import { expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { noRoutes, StreamCluster } from "../support/stream-cluster.ts";

const stream = { name: "S", subjects: ["s.*"], storage: "file" };
const consumer = {
  stream_name: "S",
  config: { ack_policy: "explicit", durable_name: "D", ack_wait: 5_000_000_000 },
};

interface Info {
  readonly state: { readonly messages: number };
  readonly config: { readonly num_replicas: number };
  readonly cluster: { readonly leader: string; readonly replicas?: readonly object[] };
}

const success = ({ body }: Received): true | null => (body.includes('"error"') ? null : true);
const stored = ({ body }: Received): true | null => (/"seq":\s*[1-9]/.test(body) ? true : null);

async function publish(
  cluster: StreamCluster,
  at: number,
  from: number,
  below: number,
): Promise<void> {
  for (let next = from; next < below; next++) {
    await cluster.ask(at, "s.a", `m${next}`, stored);
  }
}

function infoOf(
  cluster: StreamCluster,
  at: number,
  isMeant: (info: Info) => boolean,
): Promise<Info> {
  return cluster.ask(at, "$JS.API.STREAM.INFO.S", "", ({ body }) => {
    const info = JSON.parse(body) as Info;
    return info.config !== undefined && isMeant(info) ? info : null;
  });
}

async function take(cluster: StreamCluster, at: number): Promise<string> {
  const taken: Received[] = [];
  for (let tries = 0; tries < 20 && taken.length === 0; tries++) {
    const pull = '{"batch":1,"expires":1000000000}';
    await cluster.client(at).pull("$JS.API.CONSUMER.MSG.NEXT.S.D", pull, (one) => {
      if (one.reply.startsWith("$JS.ACK")) {
        taken.push(one);
      }
      return true;
    });
  }
  await cluster.client(at).request(taken[0]?.reply ?? "", "+ACK");
  return taken[0]?.body ?? "";
}

test("a deleted stream is immediately not found, whichever server hosted it", async () => {
  const cluster = new StreamCluster(11);
  await cluster.play(async () => {
    for (let next = 0; next < 12; next++) {
      const name = `D${next}`;
      const config = { name, subjects: [`d${next}`], num_replicas: 1 };
      await cluster.ask(0, `$JS.API.STREAM.CREATE.${name}`, config, success);
      await cluster.ask(0, `$JS.API.STREAM.DELETE.${name}`, "", success);
      const info = await cluster.client(0).request(`$JS.API.STREAM.INFO.${name}`);
      expect(info?.body).toContain("10059");
    }
  });
}, 60_000);

test.each([1, 3])(
  "a re-created stream stores every message published after its creation (%d replicas)",
  async (replicas) => {
    const cluster = new StreamCluster(12);
    await cluster.play(async () => {
      const config = { name: "S", subjects: ["s.*"], num_replicas: replicas };
      const answers: string[] = [];
      cluster.client(0).subscribe("answers", ({ body }) => answers.push(body));
      for (let round = 0; round < 12; round++) {
        await cluster.ask(round % 3, "$JS.API.STREAM.CREATE.S", config, success);
        for (let next = 1; next < 4; next++) {
          answers.length = 0;
          cluster.client((round + next) % 3).publish("s.a", "x", "answers");
          await cluster.pause(100);
          expect(answers).toEqual([`{"stream":"S","seq":${next}}`]);
        }
        await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", success);
      }
    });
  },
  60_000,
);

test("a standalone server's streams and consumers join its cluster and can be scaled up", async () => {
  const cluster = new StreamCluster(1, []);
  await cluster.play(async () => {
    cluster.start(0, { cluster: null });
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.D", consumer, success);
    await publish(cluster, 0, 0, 4);
    expect(await take(cluster, 0)).toBe("m0");
    await cluster.stop(0);
    cluster.kill(0);
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    expect(await take(cluster, 1)).toBe("m1");
    const alone = await infoOf(cluster, 2, () => true);
    expect([alone.state.messages, alone.cluster.leader]).toEqual([4, "one"]);
    const names = await cluster.ask(1, "$JS.API.STREAM.NAMES", "", ({ body }) =>
      body.includes('"S"') ? body : null,
    );
    expect(JSON.parse(names).streams).toEqual(["S"]);
    const wider = { ...stream, num_replicas: 3 };
    const publishing = publish(cluster, 2, 4, 30);
    await cluster.ask(1, "$JS.API.STREAM.UPDATE.S", wider, success);
    await publishing;
    await infoOf(cluster, 1, (info) => {
      const replicas = info.cluster.replicas ?? [];
      return replicas.length === 2 && !JSON.stringify(replicas).includes('"current":false');
    });
    await cluster.pause(3000);
    cluster.kill(0);
    await publish(cluster, 1, 30, 31);
    expect((await infoOf(cluster, 2, () => true)).state.messages).toBe(31);
    expect(await take(cluster, 2)).toBe("m2");
  });
}, 60_000);

test("when two joining servers have a stream of the same name, one is served and the other is preserved", async () => {
  const cluster = new StreamCluster(2, []);
  await cluster.play(async () => {
    for (const at of [0, 1]) {
      cluster.start(at, { cluster: null });
      await cluster.ask(at, "$JS.API.STREAM.CREATE.S", stream, success);
      await publish(cluster, at, 0, at + 1);
      await cluster.stop(at);
      cluster.kill(at);
    }
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    await cluster.pause(10_000);
    const { state, cluster: where } = await infoOf(cluster, 2, () => true);
    const served = cluster.at(where.leader);
    const other = 1 - served;
    expect(state.messages).toBe(served + 1);
    const { disk } = cluster.simulation.machine(`10.0.0.${other + 1}`);
    const aside = "/data/jetstream-cluster/aside";
    const [kept] = disk.list(aside);
    await cluster.stop(other);
    cluster.kill(other);
    const { jetStream } = cluster.options(other);
    const storeDir = `${aside}/${kept}`;
    cluster.start(other, { cluster: null, jetStream: { ...jetStream, storeDir } });
    expect((await infoOf(cluster, other, () => true)).state.messages).toBe(other + 1);
  });
}, 60_000);

test("single-server clusters merge into one cluster with all their streams", async () => {
  const cluster = new StreamCluster(3, []);
  await cluster.play(async () => {
    for (const at of [0, 1]) {
      cluster.start(at, noRoutes);
      const own = { ...stream, name: `S${at}`, subjects: [`s${at}.*`] };
      await cluster.ask(at, `$JS.API.STREAM.CREATE.S${at}`, own, success);
      await cluster.ask(at, `s${at}.a`, "m", stored);
      await cluster.stop(at);
      cluster.kill(at);
    }
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    for (const at of [0, 1, 2]) {
      const names = await cluster.ask(at, "$JS.API.STREAM.NAMES", "", ({ body }) =>
        /"S0".*"S1"/.test(body) ? true : null,
      );
      expect(names).toBe(true);
      await cluster.ask(at, `s${at % 2}.a`, "m", stored);
    }
    await cluster.ask(1, "$JS.API.STREAM.CREATE.S", { ...stream, num_replicas: 3 }, success);
  });
}, 60_000);

test("a memory stream keeps its messages when it is scaled up", async () => {
  const cluster = new StreamCluster(4);
  await cluster.play(async () => {
    const inMemory = { ...stream, storage: "memory" };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", inMemory, success);
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.D", consumer, success);
    await publish(cluster, 0, 0, 5);
    expect(await take(cluster, 1)).toBe("m0");
    await cluster.ask(1, "$JS.API.STREAM.UPDATE.S", { ...inMemory, num_replicas: 3 }, success);
    const { state } = await infoOf(cluster, 1, (info) => info.cluster.replicas?.length === 2);
    expect(state.messages).toBe(5);
    expect(await take(cluster, 2)).toBe("m1");
  });
}, 60_000);

test("a stream goes from three replicas to one and back while it is written to", async () => {
  const cluster = new StreamCluster(6);
  await cluster.play(async () => {
    const wide = { ...stream, num_replicas: 3 };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", wide, success);
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.D", consumer, success);
    await publish(cluster, 0, 0, 5);
    expect(await take(cluster, 1)).toBe("m0");
    const publishing = publish(cluster, 2, 5, 60);
    await cluster.ask(1, "$JS.API.STREAM.UPDATE.S", stream, success);
    const { leader } = (await infoOf(cluster, 1, (info) => info.cluster.replicas === undefined))
      .cluster;
    await publishing;
    expect(await take(cluster, 1)).toBe("m1");
    const only = cluster.at(leader);
    cluster.kill(only);
    cluster.start(only);
    await publish(cluster, 2, 60, 61);
    expect(await take(cluster, 1)).toBe("m2");
    await cluster.ask(1, "$JS.API.STREAM.UPDATE.S", wide, success);
    await infoOf(cluster, 1, (info) => {
      const replicas = info.cluster.replicas ?? [];
      return replicas.length === 2 && !JSON.stringify(replicas).includes('"current":false');
    });
    await cluster.pause(3000);
    cluster.kill(only);
    const [first = 0] = cluster.alive;
    await publish(cluster, first, 61, 62);
    expect(await take(cluster, first)).toBe("m3");
    expect((await infoOf(cluster, first, () => true)).state.messages).toBe(62);
  });
}, 60_000);

test("publishers wait less than half a second while replicas are added and removed", async () => {
  const cluster = new StreamCluster(1);
  const { time } = cluster.simulation;
  await cluster.play(async () => {
    const wide = { ...stream, num_replicas: 3 };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", wide, success);
    const outcome = { longestMillis: 0, isOver: false };
    const publishing = (async (): Promise<void> => {
      for (let last = time.monotonicMillis(); !outcome.isOver; await cluster.pause(20)) {
        const answer = await cluster.client(2).request("s.a", "m", "", 200);
        if (answer !== null && /"seq":\s*[1-9]/.test(answer.body)) {
          const now = time.monotonicMillis();
          outcome.longestMillis = Math.max(outcome.longestMillis, now - last);
          last = now;
        }
      }
    })();
    for (const config of [stream, wide, stream, wide]) {
      await cluster.ask(1, "$JS.API.STREAM.UPDATE.S", config, success);
      await cluster.pause(3500);
    }
    outcome.isOver = true;
    await publishing;
    expect(outcome.longestMillis).toBeLessThan(500);
  });
}, 60_000);

test("a stream that was deleted while its server was down does not come back", async () => {
  const cluster = new StreamCluster(5);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    await publish(cluster, 0, 0, 3);
    const { leader } = (await infoOf(cluster, 1, () => true)).cluster;
    const gone = cluster.at(leader);
    const [first = 0, second = 0] = cluster.alive.filter((at) => at !== gone);
    cluster.kill(gone);
    await cluster.ask(first, "$JS.API.STREAM.DELETE.S", "", success);
    await cluster.ask(first, "$JS.API.STREAM.CREATE.S", stream, success);
    await publish(cluster, second, 0, 1);
    cluster.start(gone);
    await publish(cluster, gone, 1, 5);
    await cluster.pause(5000);
    const { state } = await infoOf(cluster, gone, () => true);
    expect(state.messages).toBe(5);
  });
}, 60_000);

test.each([
  ["acknowledged after it was created again are set aside", 2, false, 0],
  ["acknowledged after it was created again are set aside after a restart", 2, true, 0],
  ["acknowledged later are set aside although its clock is behind", 2, false, -8000],
  ["from before it was created again are erased", 0, false, 0],
  ["from before are erased although its clock is ahead", 0, false, 8000],
])(
  "a cut-off server's messages of a deleted stream %s",
  async (_, late, restarts, offsetMillis) => {
    const cluster = new StreamCluster(5);
    await cluster.play(async () => {
      await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
      const cut = cluster.at((await infoOf(cluster, 1, () => true)).cluster.leader);
      const other = (cut + 1) % 3;
      cluster.simulation.machine(`10.0.0.${cut + 1}`).wallOffsetMillis = offsetMillis;
      cluster.moveAway([cut], { roundTripMillis: 50, bitsPerSecond: 10_000_000 });
      cluster.cutOff(cut);
      await cluster.pause(10_000);
      await publish(cluster, cut, 0, 3);
      await cluster.ask(other, "$JS.API.STREAM.DELETE.S", "", success);
      // The deletion and the creation are far apart in the meta log.
      for (let next = 0; next < 5; next++) {
        const filler = { name: `F${next}`, metadata: { text: "x".repeat(100_000) } };
        await cluster.ask(other, `$JS.API.STREAM.CREATE.F${next}`, filler, success);
      }
      await cluster.ask(other, "$JS.API.STREAM.CREATE.S", stream, success);
      await cluster.pause(2000);
      await publish(cluster, cut, 3, 3 + late);
      if (restarts) {
        cluster.kill(cut);
        cluster.start(cut);
      }
      cluster.simulation.network.healAll();
      await infoOf(cluster, cut, ({ state }) => state.messages === 0);
      await publish(cluster, cut, 0, 1);
      await cluster.pause(5000);
      expect((await infoOf(cluster, other, () => true)).state.messages).toBe(1);
      const { disk } = cluster.simulation.machine(`10.0.0.${cut + 1}`);
      const aside = "/data/jetstream-cluster/aside";
      expect(disk.exists(aside)).toBe(late > 0);
      if (late > 0) {
        const storeDir = `${aside}/${disk.list(aside)[0]}`;
        await cluster.stop(cut);
        cluster.kill(cut);
        const { jetStream } = cluster.options(cut);
        cluster.start(cut, { cluster: null, jetStream: { ...jetStream, storeDir } });
        expect((await infoOf(cluster, cut, () => true)).state.messages).toBe(3 + late);
      }
    });
  },
  60_000,
);

test("a cut-off server's deleted mirror is erased although it has copied messages since", async () => {
  const cluster = new StreamCluster(5, []);
  for (const at of [0, 1, 2]) {
    cluster.start(at, { serverTags: [`t${at}`] });
  }
  await cluster.play(async () => {
    const placement = { tags: ["t0"] };
    const origin = { ...stream, name: "O", placement };
    const mirror = { name: "S", storage: "file", mirror: { name: "O" }, placement };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.O", origin, success);
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", mirror, success);
    cluster.moveAway([0], { roundTripMillis: 50, bitsPerSecond: 10_000_000 });
    cluster.cutOff(0);
    await cluster.pause(10_000);
    await cluster.ask(1, "$JS.API.STREAM.DELETE.S", "", success);
    await cluster.ask(1, "$JS.API.STREAM.CREATE.S", { name: "S", subjects: ["new"] }, success);
    await cluster.pause(2000);
    await publish(cluster, 0, 0, 2);
    await infoOf(cluster, 0, ({ state }) => state.messages === 2);
    cluster.simulation.network.healAll();
    await infoOf(cluster, 0, ({ state }) => state.messages === 0);
    await cluster.pause(5000);
    const { disk } = cluster.simulation.machine("10.0.0.1");
    expect(disk.exists("/data/jetstream-cluster/aside")).toBe(false);
  });
}, 60_000);

test("a stream's name can be reused immediately after deletion", async () => {
  const cluster = new StreamCluster(7, []);
  await cluster.play(async () => {
    cluster.start(0, noRoutes);
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    const { time } = cluster.simulation;
    const began = time.monotonicMillis();
    await cluster.client(0).request("$JS.API.STREAM.DELETE.S");
    const made = await cluster.client(0).request("$JS.API.STREAM.CREATE.S", JSON.stringify(stream));
    expect(made?.body).toContain('"did_create":true');
    // The response must not wait for a periodic check.
    expect(time.monotonicMillis() - began).toBeLessThan(500);
  });
}, 60_000);

test("a consumer with memory storage keeps its position when its stream is scaled to one replica", async () => {
  const cluster = new StreamCluster(6);
  await cluster.play(async () => {
    const inMemory = { ...consumer, config: { ...consumer.config, mem_storage: true } };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...stream, num_replicas: 3 }, success);
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.D", inMemory, success);
    await publish(cluster, 0, 0, 3);
    expect(await take(cluster, 1)).toBe("m0");
    await cluster.ask(1, "$JS.API.STREAM.UPDATE.S", stream, success);
    const info = await infoOf(cluster, 1, (one) => one.cluster.replicas === undefined);
    await cluster.pause(3000);
    expect(await take(cluster, 1)).toBe("m1");
    // Like any unreplicated consumer with memory storage, it starts again without its state after a
    // restart.
    const only = cluster.at(info.cluster.leader);
    await cluster.stop(only);
    cluster.start(only);
    await publish(cluster, 2, 3, 4);
    expect(await take(cluster, 2)).toBe("m0");
  });
}, 60_000);

test.each([false, true])(
  "an ordered consumer that an update has stored stays deleted, also if it was recovered (%p)",
  async (isRecovered) => {
    const cluster = new StreamCluster(6);
    await cluster.play(async () => {
      await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
      const only = cluster.at((await infoOf(cluster, 0, () => true)).cluster.leader);
      const restart = async (): Promise<void> => {
        await cluster.stop(only);
        cluster.start(only);
        await publish(cluster, (only + 1) % 3, 0, 1);
      };
      const ask = (request: string, body: object | string = ""): Promise<unknown> =>
        cluster.ask((only + 1) % 3, `$JS.API.CONSUMER.${request}.S.O`, body, success);
      const config = {
        name: "O",
        ack_policy: "none",
        mem_storage: true,
        inactive_threshold: 3600e9,
      };
      for (const maxDeliver of [1, 2, ...(isRecovered ? [] : [1])]) {
        await ask("CREATE", { stream_name: "S", config: { ...config, max_deliver: maxDeliver } });
      }
      const files = (): string[] =>
        [...cluster.machine(only).disk.files().keys()].filter((path) => path.includes("/O/"));
      await cluster.pause(3000);
      expect(files()).not.toEqual([]);
      if (isRecovered) {
        await restart();
      }
      await ask("DELETE");
      await restart();
      expect(files()).toEqual([]);
    });
  },
  60_000,
);
