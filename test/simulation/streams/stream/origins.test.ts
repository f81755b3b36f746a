// Tests a replicated mirror and a replicated stream with a source. Both must store each message of
// their origin once and in order, even if leaders are killed or step down.

import { expect, test } from "bun:test";
import { bytesAsLatin1 } from "../../../../src/base/latin1-text.ts";
import { seeds } from "../../../support/seeds.ts";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const replicated = { num_replicas: 3, storage: "file" };
const success = ({ body }: Received): true | null => (body.includes('"error"') ? null : true);

interface Info {
  readonly cluster: { readonly leader: string };
  readonly state: { readonly last_seq: number; readonly messages: number };
}

async function infoOf(cluster: StreamCluster, stream: string): Promise<Info> {
  const at = cluster.alive[0] ?? 0;
  return cluster.ask(at, `$JS.API.STREAM.INFO.${stream}`, "", ({ body }) =>
    body.includes('"error"') ? null : (JSON.parse(body) as Info),
  );
}

async function bodiesOf(cluster: StreamCluster, stream: string): Promise<readonly string[]> {
  const { state } = await infoOf(cluster, stream);
  const bodies: string[] = [];
  for (let seq = 1; seq <= state.last_seq; seq++) {
    const subject = `$JS.API.STREAM.MSG.GET.${stream}`;
    const body = await cluster.ask(0, subject, { seq }, (one) => one.body);
    bodies.push(atob((JSON.parse(body) as { message: { data: string } }).message.data));
  }
  return bodies;
}

test.each(seeds(2))(
  "mirrors and sources have no missing or duplicate messages (seed %d)",
  async (seed) => {
    const cluster = new StreamCluster(seed);
    await cluster.play(async () => {
      const { random } = cluster.simulation;
      const create = (name: string, config: object): Promise<true> =>
        cluster.ask(
          random.below(3),
          `$JS.API.STREAM.CREATE.${name}`,
          { name, ...replicated, ...config },
          success,
        );
      await create("O", { subjects: ["o.*"] });
      await create("M", { mirror: { name: "O" } });
      await create("S", { sources: [{ name: "O" }] });
      const expected: string[] = [];
      const publish = async (count: number): Promise<void> => {
        for (let left = count; left > 0; left--) {
          const body = `m${expected.length}`;
          const id = `Nats-Msg-Id: ${body}\r\n`;
          const at = random.pick(cluster.alive);
          for (let isStored = false; !isStored;) {
            const answer = await cluster.client(at).request("o.a", body, id, 1000);
            isStored = /"seq":\s*[1-9]/.test(answer?.body ?? "");
            await cluster.pause(isStored ? 0 : 100);
          }
          expected.push(body);
        }
      };
      for (const stream of ["O", "M", "S", "M", "S"]) {
        await publish(20);
        const { cluster: shown } = await infoOf(cluster, stream);
        const leader = cluster.at(shown.leader);
        if (random.below(2) === 0) {
          await cluster.ask(leader, `$JS.API.STREAM.LEADER.STEPDOWN.${stream}`, "", success);
          await publish(5);
        } else {
          cluster.kill(leader);
          await publish(20);
          cluster.start(leader);
          await cluster.pause(3000);
        }
      }
      for (const stream of ["M", "S"]) {
        for (let tries = 0; tries < 60; tries++) {
          const { state } = await infoOf(cluster, stream);
          if (state.last_seq >= expected.length) {
            break;
          }
          await cluster.pause(1000);
        }
        expect(await bodiesOf(cluster, stream)).toEqual(expected);
      }
    });
  },
  60_000,
);

/**
 * Creates a stream and its mirror, led by the same server or by different ones, and stores one
 * message in both.
 */
async function mirrored(cluster: StreamCluster, areTogether: boolean): Promise<void> {
  await answered(cluster, 0, "$JS.API.STREAM.CREATE.O", {
    name: "O",
    subjects: ["o"],
    ...replicated,
  });
  const mirror = { name: "M", mirror: { name: "O" }, ...replicated };
  await answered(cluster, 0, "$JS.API.STREAM.CREATE.M", mirror);
  while (((await leaderOf(cluster, "M")) === (await leaderOf(cluster, "O"))) !== areTogether) {
    await answered(cluster, 0, "$JS.API.STREAM.LEADER.STEPDOWN.M");
    await cluster.pause(2000);
  }
  await answered(cluster, 0, "o", "1");
  await cluster.pause(2000);
}

function answered(
  cluster: StreamCluster,
  at: number,
  subject: string,
  body: object | string = "",
): Promise<true> {
  return cluster.ask(at, subject, body, (answer) => (answer.body === "" ? null : success(answer)));
}

async function leaderOf(cluster: StreamCluster, stream: string): Promise<number> {
  return cluster.at((await infoOf(cluster, stream)).cluster.leader);
}

/** Measures how long after the origin the mirror stores the second message. */
async function millisBehind(cluster: StreamCluster, at: number): Promise<number> {
  const { time } = cluster.simulation;
  await answered(cluster, at, "o", "2");
  const stored = time.monotonicMillis();
  while ((await infoOf(cluster, "M")).state.last_seq < 2) {
    await cluster.pause(50);
  }
  return time.monotonicMillis() - stored;
}

test.each(["stepdown", "kill"])(
  "a mirror resumes immediately after a %s at its origin",
  async (way) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      await mirrored(cluster, false);
      const at = await leaderOf(cluster, "M");
      const former = await leaderOf(cluster, "O");
      if (way === "kill") {
        cluster.kill(former);
      } else {
        await answered(cluster, former, "$JS.API.STREAM.LEADER.STEPDOWN.O");
      }
      expect(await millisBehind(cluster, at)).toBeLessThan(1000);
    });
  },
  60_000,
);

test("a mirror resumes quickly when its leader was also the origin's leader", async () => {
  const cluster = new StreamCluster(3);
  await cluster.play(async () => {
    await mirrored(cluster, true);
    cluster.kill(await leaderOf(cluster, "O"));
    expect(await millisBehind(cluster, cluster.alive[0] ?? 0)).toBeLessThan(5000);
  });
}, 60_000);

test("a new leader does not source again the messages that were dropped for lack of interest", async () => {
  const cluster = new StreamCluster(4);
  await cluster.play(async () => {
    await answered(cluster, 0, "$JS.API.STREAM.CREATE.O", {
      name: "O",
      subjects: ["o"],
      ...replicated,
    });
    const sourcing = { name: "I", retention: "interest", sources: [{ name: "O" }], ...replicated };
    await answered(cluster, 0, "$JS.API.STREAM.CREATE.I", sourcing);
    await cluster.pause(1000);
    for (let next = 0; next < 5; next++) {
      await answered(cluster, 0, "o", `unwanted ${next}`);
    }
    await cluster.pause(3000);
    const config = { durable_name: "D", ack_policy: "explicit" };
    await answered(cluster, 0, "$JS.API.CONSUMER.CREATE.I.D", { stream_name: "I", config });
    await answered(cluster, 0, "$JS.API.STREAM.LEADER.STEPDOWN.I");
    await cluster.pause(3000);
    await answered(cluster, 0, "o", "wanted");
    await cluster.pause(3000);
    expect((await infoOf(cluster, "I")).state.messages).toBe(1);
  });
}, 60_000);

test("purged messages are not sourced again after scaling down to one replica", async () => {
  const cluster = new StreamCluster(5);
  await cluster.play(async () => {
    await answered(cluster, 0, "$JS.API.STREAM.CREATE.O", {
      name: "O",
      subjects: ["o"],
      ...replicated,
    });
    const sourcing = { name: "W", sources: [{ name: "O" }], ...replicated };
    await answered(cluster, 0, "$JS.API.STREAM.CREATE.W", sourcing);
    // Wait until the stream has persisted its source state.
    await cluster.pause(3000);
    for (let next = 0; next < 5; next++) {
      await answered(cluster, 0, "o", `m${next}`);
    }
    while ((await infoOf(cluster, "W")).state.last_seq < 5) {
      await cluster.pause(100);
    }
    await answered(cluster, 0, "$JS.API.STREAM.PURGE.W");
    await answered(cluster, 0, "$JS.API.STREAM.UPDATE.W", { ...sourcing, num_replicas: 1 });
    await cluster.pause(10_000);
    await answered(cluster, 0, "o", "next");
    await cluster.pause(8000);
    expect((await infoOf(cluster, "W")).state).toMatchObject({ messages: 1, last_seq: 6 });
  });
}, 60_000);

test.each([
  ["were acknowledged just before a kill", { retention: "workqueue" }],
  ["expired while the server was down", { max_age: 2e9 }],
])(
  "an unreplicated stream does not source again the messages that %s",
  async (_what, config) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      const api = (subject: string, body: object): Promise<true> =>
        cluster.ask(0, `$JS.API.${subject}`, body, success);
      await api("STREAM.CREATE.O", { name: "O", subjects: ["o"], ...replicated });
      await api("STREAM.CREATE.W", { name: "W", sources: [{ name: "O" }], ...config });
      const consumer = { durable_name: "C", ack_policy: "explicit" };
      await api("CONSUMER.CREATE.W.C", { stream_name: "W", config: consumer });
      const host = cluster.at((await infoOf(cluster, "W")).cluster.leader);
      await cluster.pause(3000);
      await cluster.ask(0, "o", "job", success);
      const delivered = Promise.withResolvers<Received>();
      cluster.client(0).subscribe("jobs", delivered.resolve);
      cluster.client(0).publish("$JS.API.CONSUMER.MSG.NEXT.W.C", "1", "jobs");
      await cluster.ask(0, (await delivered.promise).reply, "+ACK", success);
      await cluster.pause(50);
      cluster.kill(host);
      await cluster.pause(3000);
      cluster.start(host);
      await cluster.pause(8000);
      expect((await infoOf(cluster, "W")).state).toMatchObject({ messages: 0, last_seq: 1 });
      await cluster.ask(0, "o", "next", success);
      await cluster.pause(500);
      expect((await infoOf(cluster, "W")).state).toMatchObject({ messages: 1, last_seq: 2 });
    });
  },
  60_000,
);

test("an origin's name and filters may have non-ASCII characters", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const create = (name: string, config: object): Promise<true> =>
      cluster.ask(
        0,
        bytesAsLatin1(`$JS.API.STREAM.CREATE.${name}`),
        bytesAsLatin1(JSON.stringify({ name, ...replicated, ...config })),
        success,
      );
    await create("café", { subjects: ["o.*"] });
    await create("M", { mirror: { name: "café", filter_subject: "o.é" } });
    const transforms = ["é", "ü"].map((key) => ({ src: `o.${key}`, dest: `s.${key}` }));
    await create("S", { sources: [{ name: "café", subject_transforms: transforms }] });
    for (const round of [1, 2]) {
      for (const key of ["é", "e", "ü"]) {
        await cluster.ask(
          0,
          bytesAsLatin1(`o.${key}`),
          `${key === "é" ? "a" : "b"}${round}`,
          success,
        );
      }
      await cluster.pause(3000);
      // The next leader finds its position in the headers of the sourced messages.
      await cluster.ask(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", success);
      await cluster.pause(1000);
    }
    expect(await bodiesOf(cluster, "S")).toEqual(["a1", "b1", "a2", "b2"]);
    expect((await infoOf(cluster, "M")).state.messages).toBe(2);
  });
});

test("deleting a replicated mirror or sourcing stream deletes its durable consumer on the origin", async () => {
  const cluster = new StreamCluster(1);
  const create = (name: string, config: object): Promise<true> =>
    cluster.ask(0, `$JS.API.STREAM.CREATE.${name}`, { name, ...replicated, ...config }, success);
  const consumers = async (): Promise<number> => {
    await cluster.pause(3000);
    return cluster.ask(0, "$JS.API.CONSUMER.NAMES.O", "", ({ body }) => JSON.parse(body).total);
  };
  await cluster.play(async () => {
    await create("O", { retention: "interest" });
    await create("M", { mirror: { name: "O" } });
    await create("S", { sources: [{ name: "O" }] });
    expect(await consumers()).toBe(2);
    await cluster.ask(0, "$JS.API.STREAM.DELETE.M", "", success);
    await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", success);
    expect(await consumers()).toBe(0);
  });
});
