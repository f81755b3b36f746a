// API requests in a cluster take effect at most once and get exactly one reply, and concurrent
// requests keep the rules that sequential ones do.

import { expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

interface Reply {
  readonly error?: { readonly err_code: number; readonly description: string };
  readonly streams?: readonly string[] | null;
  readonly config?: { readonly max_msgs: number };
  readonly state?: { readonly messages: number };
  readonly cluster?: { readonly leader: string };
  readonly delivered?: { readonly consumer_seq: number; readonly stream_seq: number };
  readonly ack_floor?: { readonly consumer_seq: number; readonly stream_seq: number };
  readonly num_ack_pending?: number;
}

const succeeded = ({ body }: Received): Reply | null =>
  body.includes('"error"') ? null : JSON.parse(body);
const codesOf = (replies: readonly (readonly Reply[])[]): readonly number[] =>
  replies
    .flat()
    .map(({ error }) => error?.err_code ?? 0)
    .sort();

/** Sends each request once, and keeps every reply to it. */
class Requests {
  readonly #cluster: StreamCluster;
  #sent = 0;

  constructor(cluster: StreamCluster) {
    this.#cluster = cluster;
  }

  /** The list fills as replies arrive. */
  send(at: number, subject: string, body: object | "" = ""): readonly Reply[] {
    const replies: Reply[] = [];
    const inbox = `replies.${this.#sent++}`;
    const client = this.#cluster.client(at);
    client.subscribe(inbox, (reply) => replies.push(JSON.parse(reply.body)));
    client.publish(`$JS.API.${subject}`, body === "" ? "" : JSON.stringify(body), inbox);
    return replies;
  }

  /** Six requests at the same instant, two through each server. */
  async together(
    request: (index: number) => readonly [string, object | ""],
  ): Promise<readonly (readonly Reply[])[]> {
    const replies = [0, 1, 2, 3, 4, 5].map((index) => this.send(index % 3, ...request(index)));
    await this.#cluster.pause(1500);
    expect(replies.map(({ length }) => length)).toEqual([1, 1, 1, 1, 1, 1]);
    return replies;
  }

  /** Repeats a request until it succeeds. */
  ask(subject: string, body: object | "" = "", at = 0): Promise<Reply> {
    return this.#cluster.ask(at, `$JS.API.${subject}`, body, succeeded);
  }
}

function scenario(
  name: string,
  story: (cluster: StreamCluster, requests: Requests) => Promise<void>,
  seed = 31,
): void {
  test(name, async () => {
    const cluster = new StreamCluster(seed, [0, 1, 2], { maxStore: 10_000_000 });
    await cluster.play(async () => {
      const requests = new Requests(cluster);
      await requests.ask("STREAM.CREATE.S", { name: "S", subjects: ["s"], num_replicas: 3 });
      await story(cluster, requests);
    });
  }, 60_000);
}

function stepDownMeta(cluster: StreamCluster): Promise<Reply> {
  return cluster.ask(cluster.administrator(0), "$JS.API.META.LEADER.STEPDOWN", "", succeeded);
}

scenario(
  "a deleted stream stays deleted when the meta leader steps down",
  async (cluster, requests) => {
    for (let round = 0; round < 3; round++) {
      for (const name of ["A", "B", "C", "D"].map((letter) => letter + round)) {
        await requests.ask(`STREAM.CREATE.${name}`, { name });
        await requests.ask(`STREAM.DELETE.${name}`);
      }
      await stepDownMeta(cluster);
      await cluster.pause(2000);
      expect((await requests.ask("STREAM.NAMES")).streams).toEqual(["S"]);
    }
  },
);

for (const delayMillis of [1, 7]) {
  scenario(
    `requests around step-downs run once and get one reply, with links of ${delayMillis} ms`,
    async (cluster, requests) => {
      cluster.delayAll(delayMillis);
      const replies: (readonly Reply[])[] = [];
      for (let index = 0; index < 150; index++) {
        if (index % 50 === 5) {
          replies.push(requests.send(index % 3, "STREAM.LEADER.STEPDOWN.S"));
        } else if (index % 50 === 15) {
          void stepDownMeta(cluster);
        }
        // A second execution would fail: the consumer or stream is gone by then.
        const name = `N${index}`;
        const consumer = {
          stream_name: "S",
          config: { durable_name: name, ack_policy: "explicit" },
        };
        const isStream = index % 5 === 0;
        const asset = isStream ? ["STREAM", name] : ["CONSUMER", `S.${name}`];
        const created = requests.send(
          index % 3,
          `${asset[0]}.CREATE.${asset[1]}`,
          isStream ? { name } : consumer,
        );
        replies.push(created, requests.send(index % 3, "STREAM.PURGE.S"));
        void cluster
          .pause(1000)
          .then(() => replies.push(requests.send(0, `${asset[0]}.DELETE.${asset[1]}`)));
        await cluster.pause(3);
      }
      await cluster.pause(6000);
      expect(replies.filter(({ length }) => length !== 1)).toEqual([]);
      expect(new Set(codesOf(replies))).toEqual(new Set([0]));
      expect((await requests.ask("STREAM.NAMES")).streams).toEqual(["S"]);
      expect(await requests.ask("CONSUMER.NAMES.S")).toMatchObject({ consumers: [] });
    },
  );
}

scenario(
  "a purge that reaches a server late does not run again when that server leads",
  async (cluster, requests) => {
    const leader = cluster.at((await requests.ask("STREAM.INFO.S")).cluster?.leader ?? "");
    const [origin, next] = [(leader + 1) % 3, (leader + 2) % 3];
    const link = cluster.simulation.network.link(`10.0.0.${origin + 1}`, `10.0.0.${next + 1}`);
    link.delayMillis = 900;
    const replies = requests.send(origin, "STREAM.PURGE.S");
    await cluster.pause(50);
    await cluster.ask(leader, "s", "newer", succeeded);
    const preferred = ["one", "two", "three"][next];
    await requests.ask("STREAM.LEADER.STEPDOWN.S", { placement: { preferred } }, leader);
    await cluster.pause(3000);
    const { state, cluster: group } = await requests.ask("STREAM.INFO.S", "", next);
    expect([group?.leader, state?.messages, replies.length]).toEqual([preferred, 1, 1]);
  },
);

for (const fault of ["kill", "cutOff"] as const) {
  scenario(
    `a change whose leader fails (${fault}) still gets one reply`,
    async (cluster, requests) => {
      cluster.delayAll(5);
      const leader = cluster.at((await requests.ask("STREAM.INFO.S")).cluster?.leader ?? "");
      const config = { durable_name: "C", ack_policy: "explicit" };
      const replies = [
        requests.send((leader + 1) % 3, "CONSUMER.CREATE.S.C", { stream_name: "S", config }),
      ];
      await cluster.pause(12);
      cluster[fault](leader);
      replies.push(
        requests.send((leader + 1) % 3, "STREAM.PURGE.S"),
        requests.send((leader + 2) % 3, "STREAM.CREATE.T", { name: "T" }),
      );
      await cluster.pause(15_000);
      expect(replies.map(({ length }) => length)).toEqual([1, 1, 1]);
    },
  );
}

scenario("concurrent changes give the result of a serial order", async (_cluster, requests) => {
  const create = (name: string, config: object): readonly [string, object] => [
    `STREAM.CREATE.${name}`,
    { name, num_replicas: 3, ...config },
  ];
  const oneOf = (code: number): readonly number[] => [0, code, code, code, code, code];
  const subject = await requests.together((index) => create(`O${index}`, { subjects: ["o.>"] }));
  expect(codesOf(subject)).toEqual(oneOf(10_065));
  const sameName = await requests.together((index) => create("T", { max_msgs: index + 1 }));
  expect(codesOf(sameName)).toEqual(oneOf(10_058));
  const room = await requests.together((index) => create(`R${index}`, { max_bytes: 8_000_000 }));
  expect(codesOf(room)).toEqual(oneOf(10_005));
  const updates = await requests.together((index) => [
    "STREAM.UPDATE.T",
    { name: "T", num_replicas: 3, max_msgs: 10 + index },
  ]);
  expect(updates.map(([reply]) => reply?.config?.max_msgs)).toEqual([10, 11, 12, 13, 14, 15]);
  expect(codesOf(await requests.together(() => ["STREAM.DELETE.T", ""]))).toEqual(oneOf(10_059));
});

for (const replicas of [1, 3]) {
  scenario(
    `an update of an R${replicas} stream is checked and takes effect as on a standalone server`,
    async (cluster, requests) => {
      const stream = { name: "U", subjects: ["u"], num_replicas: replicas, max_bytes: 1_000_000 };
      const attempt = async (subject: string, body: object): Promise<Reply | undefined> => {
        const replies = requests.send(1, subject, body);
        await cluster.pause(500);
        return replies[0];
      };
      await requests.ask("STREAM.CREATE.U", stream);
      const config = { durable_name: "C", ack_policy: "explicit", max_ack_pending: 100 };
      await requests.ask("CONSUMER.CREATE.U.C", { stream_name: "U", config });
      const narrowed = await attempt("STREAM.UPDATE.U", {
        ...stream,
        consumer_limits: { max_ack_pending: 10 },
      });
      expect(narrowed?.error?.description).toBe("change to limits violates consumers: C");
      await requests.ask("CONSUMER.DELETE.U.C");
      await cluster.ask(0, "u", "unwanted", succeeded);
      const interest = await attempt("STREAM.UPDATE.U", { ...stream, retention: "interest" });
      expect(interest?.state?.messages).toBe(0);
      const tooLarge = await attempt("STREAM.UPDATE.U", {
        ...stream,
        retention: "interest",
        max_bytes: 11_000_000,
      });
      expect(tooLarge?.error?.err_code).toBe(10_047);
    },
  );
}

const removals = [
  ["STREAM.PURGE.S", ""],
  ["STREAM.PURGE.S", { keep: 1 }],
  ["STREAM.MSG.DELETE.S", { seq: 1 }],
] as const;

for (const [subject, body] of removals) {
  scenario(
    `replicas keep running when a consumer delivers a message while ${subject} ${JSON.stringify(body)} commits`,
    async (cluster, requests) => {
      const leader = cluster.at((await requests.ask("STREAM.INFO.S")).cluster?.leader ?? "");
      const client = cluster.client(leader);
      const config = { durable_name: "C", ack_policy: "explicit" };
      await requests.ask("CONSUMER.CREATE.S.C", { stream_name: "S", config });
      for (const text of ["a", "b", "c", "d"]) {
        await cluster.ask(leader, "s", text, succeeded);
      }
      const pulled: Received[] = [];
      client.subscribe("pulled", (message) => pulled.push(message));
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "", "pulled");
      await cluster.pause(100);
      cluster.delayAll(20);
      const replies = requests.send(leader, subject, body);
      await cluster.pause(5);
      // One redelivery and two first deliveries, all of which the log has after the removal.
      client.publish(pulled[0]?.reply ?? "", "-NAK");
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", '{"batch":3,"no_wait":true}', "pulled");
      await cluster.pause(1000);
      expect(codesOf([replies])).toEqual([0]);
      const position = async (): Promise<readonly unknown[]> => {
        const { delivered, ack_floor, num_ack_pending } = await requests.ask("CONSUMER.INFO.S.C");
        return [
          delivered?.consumer_seq,
          delivered?.stream_seq,
          ack_floor?.stream_seq,
          num_ack_pending,
        ];
      };
      const onLeader = await position();
      expect(onLeader[0]).toBe(4);
      await requests.ask("STREAM.LEADER.STEPDOWN.S");
      await cluster.pause(1000);
      expect(await position()).toEqual(onLeader);
      expect([0, 1, 2].flatMap((at) => cluster.complaintsOf(at)).join()).not.toContain("entry");
    },
  );
}

for (const storage of ["file", "memory"]) {
  scenario(
    `a ${storage} stream that is scaled down keeps the limits of its last update`,
    async (cluster, requests) => {
      const stream = { name: "D", subjects: ["d"], storage, num_replicas: 3, max_msgs: 2 };
      await requests.ask("STREAM.CREATE.D", stream);
      await requests.ask("STREAM.UPDATE.D", { ...stream, max_msgs: 10 });
      for (const text of ["a", "b", "c", "d", "e"]) {
        await cluster.ask(0, "d", text, succeeded);
      }
      await requests.ask("STREAM.UPDATE.D", { ...stream, max_msgs: 10, num_replicas: 1 });
      await cluster.pause(6000);
      const before = await requests.ask("STREAM.INFO.D");
      expect(before.state?.messages).toBe(5);
      await cluster.pause(3000);
      expect((await requests.ask("STREAM.INFO.D")).cluster).toEqual(before.cluster);
    },
  );
}

scenario(
  "a consumer and an update whose limits forbid it do not both succeed",
  async (cluster, requests) => {
    cluster.delayAll(5);
    for (const lagMillis of [1, 8, 15, 22, 29]) {
      const name = `L${lagMillis}`;
      const stream = { name, num_replicas: 3 };
      await requests.ask(`STREAM.CREATE.${name}`, stream);
      const update = requests.send(0, `STREAM.UPDATE.${name}`, {
        ...stream,
        consumer_limits: { max_ack_pending: 10 },
      });
      await cluster.pause(lagMillis);
      const config = { durable_name: "C", ack_policy: "explicit", max_ack_pending: 100 };
      const create = requests.send(1, `CONSUMER.CREATE.${name}.C`, { stream_name: name, config });
      await cluster.pause(500);
      expect(codesOf([update, create]).map((code) => code === 0)).toEqual([true, false]);
    }
  },
);

scenario(
  "a stream without messages shows first_seq 1 after a purge",
  async (_cluster, requests) => {
    expect(await requests.ask("STREAM.INFO.S")).toMatchObject({ state: { first_seq: 0 } });
    await requests.ask("STREAM.PURGE.S");
    expect(await requests.ask("STREAM.INFO.S")).toMatchObject({
      state: { first_seq: 1, last_seq: 0 },
    });
  },
);

scenario(
  "a restarted server creates an unreplicated stream while the meta group is never idle",
  async (cluster, requests) => {
    cluster.delayAll(7);
    await cluster.stop(2);
    let isBusy = true;
    const update = async (name: string): Promise<void> => {
      for (let round = 1; isBusy; round++) {
        await requests.ask(`STREAM.UPDATE.${name}`, { name, max_msgs: round });
      }
    };
    const updates: Promise<void>[] = [];
    await cluster.pause(3000);
    for (let index = 0; index < 10; index++) {
      await requests.ask(`STREAM.CREATE.U${index}`, { name: `U${index}` });
    }
    for (let index = 0; index < 10; index++) {
      updates.push(update(`U${index}`));
      await cluster.pause(3);
    }
    cluster.start(2, { serverTags: ["restarted"] });
    await cluster.pause(1500);
    const config = { name: "N", placement: { tags: ["restarted"] } };
    const replies = requests.send(0, "STREAM.CREATE.N", config);
    await cluster.pause(300);
    isBusy = false;
    expect(codesOf([replies])).toEqual([0]);
    await Promise.all(updates);
  },
);

scenario(
  "a subject is free again once its stream drops it or is deleted",
  async (_cluster, requests) => {
    const create = async (name: string, subjects: readonly string[]): Promise<number> => {
      const replies = await requests.together(() => [`STREAM.CREATE.${name}`, { name, subjects }]);
      return codesOf(replies)[0] ?? -1;
    };
    expect(await create("A", ["a.*", "b.>"])).toBe(0);
    await requests.ask("STREAM.UPDATE.A", { name: "A", subjects: ["a.>"] });
    expect(await create("B", ["a.x.y"])).toBe(10_065);
    expect(await create("B", ["b.x"])).toBe(0);
    await requests.ask("STREAM.DELETE.A");
    expect(await create("C", ["a.x.y"])).toBe(0);
    expect(await create("A", ["b.*"])).toBe(10_065);
  },
);
