// Tests replicated streams as clients see them. They can be created, written, consumed and deleted
// through any server, and survive the loss of their leader.

import { expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

interface Info {
  readonly error?: { readonly description: string };
  readonly state: { readonly messages: number };
  readonly cluster: { readonly leader: string; readonly replicas: readonly object[] };
}

const stream = { name: "S", subjects: ["s.*"], num_replicas: 3, storage: "file" };
const durable = { ack_policy: "explicit", durable_name: "D", ack_wait: 5_000_000_000 };

const success = ({ body }: Received): Info | null => {
  const info = JSON.parse(body) as Info;
  return info.error === undefined ? info : null;
};

/** Publishes the messages, retrying each until it is acknowledged. */
async function publish(
  cluster: StreamCluster,
  at: number,
  from: number,
  below: number,
): Promise<void> {
  for (let next = from; next < below; next++) {
    await cluster.ask(at, "s.a", `m${next}`, ({ body }) =>
      /"seq":\s*[1-9]/.test(body) ? true : null,
    );
  }
}

/** Fetches and acknowledges the given number of messages. */
async function consume(
  cluster: StreamCluster,
  at: number,
  count: number,
): Promise<readonly string[]> {
  const bodies: string[] = [];
  const client = cluster.client(at);
  for (let tries = 0; tries < 60 && bodies.length < count; tries++) {
    const taken: Received[] = [];
    await client.pull(
      "$JS.API.CONSUMER.MSG.NEXT.S.D",
      '{"batch":1,"expires":1000000000}',
      (one) => {
        if (one.reply.startsWith("$JS.ACK")) {
          taken.push(one);
        }
        return true;
      },
    );
    for (const { reply, body } of taken) {
      bodies.push(body);
      await client.request(reply, "+ACK");
    }
  }
  return bodies;
}

test("a stream and its consumer fail over when their leader is killed", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    await cluster.ask(
      1,
      "$JS.API.CONSUMER.CREATE.S.D",
      { stream_name: "S", config: durable },
      success,
    );
    await publish(cluster, 2, 0, 10);
    expect(await consume(cluster, 0, 4)).toEqual(["m0", "m1", "m2", "m3"]);
    const before = await cluster.ask(1, "$JS.API.STREAM.INFO.S", "", success);
    expect(before.cluster.replicas).toHaveLength(2);
    const leader = cluster.at(before.cluster.leader);
    cluster.kill(leader);
    const [first = 0, second = 0] = cluster.alive;
    await publish(cluster, first, 10, 15);
    const rest = await consume(cluster, second, 11);
    expect(rest).toEqual(Array.from({ length: 11 }, (_, at) => `m${at + 4}`));
    cluster.start(leader);
    const after = await cluster.ask(second, "$JS.API.STREAM.INFO.S", "", success);
    expect(after.state.messages).toBe(15);
    expect(after.cluster.leader).not.toBe(before.cluster.leader);
  });
}, 60_000);

test("streams are listed and deleted through any server", async () => {
  const cluster = new StreamCluster(2);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    const names = await cluster.ask(1, "$JS.API.STREAM.NAMES", "", ({ body }) => body);
    expect(JSON.parse(names).streams).toEqual(["S"]);
    const list = await cluster.ask(2, "$JS.API.STREAM.LIST", "", ({ body }) => body);
    expect(JSON.parse(list).streams[0].config.num_replicas).toBe(3);
    const other = { ...stream, subjects: ["t.*"] };
    const refused = await cluster.ask(1, "$JS.API.STREAM.CREATE.S", other, ({ body }) => body);
    expect(refused).toContain("10058");
    await cluster.ask(2, "$JS.API.STREAM.DELETE.S", "", success);
    const gone = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", ({ body }) => body);
    expect(gone).toContain("10059");
    await cluster.ask(1, "$JS.API.STREAM.CREATE.S", other, success);
  });
}, 60_000);

test("a stream created while a server is about to join gets a replica on that server too", async () => {
  const cluster = new StreamCluster(6);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.T", { name: "T", subjects: ["t"] }, success);
    cluster.wipe(2);
    await cluster.pause(3000);
    cluster.start(2);
    while (!cluster.client(2).isConnected) {
      await cluster.pause(5);
    }
    await cluster.pause(50);
    const body = JSON.stringify(stream);
    const client = cluster.client(0);
    const answer = await client.request("$JS.API.STREAM.CREATE.S", body, "", 9000);
    expect(JSON.parse(answer?.body ?? "{}")).toMatchObject({ config: { num_replicas: 3 } });
  });
}, 60_000);

test("a request sent as soon as the last server of a new cluster is up gets a response", async () => {
  const cluster = new StreamCluster(7, [0, 1]);
  await cluster.play(async () => {
    await cluster.pause(5000);
    cluster.start(2);
    while (!cluster.client(2).isConnected) {
      await cluster.pause(5);
    }
    const body = JSON.stringify(stream);
    const answer = await cluster.client(0).request("$JS.API.STREAM.CREATE.S", body, "", 5000);
    expect(JSON.parse(answer?.body ?? "{}")).toMatchObject({ config: { num_replicas: 3 } });
  });
}, 60_000);

test("a request is answered once, even if the stream's leader changes later", async () => {
  const cluster = new StreamCluster(13);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.INFO", "", success);
    const answers: string[] = [];
    const client = cluster.client(1);
    client.subscribe("answers", ({ body }) => answers.push(body));
    client.publish("$JS.API.STREAM.CREATE.S", JSON.stringify(stream), "answers");
    await cluster.pause(2000);
    for (const at of [0, 1]) {
      await cluster.ask(at, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", success);
      await cluster.pause(1000);
    }
    expect(answers).toHaveLength(1);
  });
}, 60_000);

test("a server that lost its disk recovers all its data and counts towards the quorum", async () => {
  const cluster = new StreamCluster(4);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    await publish(cluster, 0, 0, 5);
    cluster.wipe(2);
    await cluster.pause(3000);
    cluster.start(2);
    await cluster.ask(1, "$JS.API.STREAM.INFO.S", "", ({ body }) => {
      const replicas = (JSON.parse(body) as Partial<Info>).cluster?.replicas ?? [];
      const isWhole = replicas.length === 2 && !/"current":false/.test(JSON.stringify(replicas));
      return isWhole ? true : null;
    });
    await cluster.pause(5000);
    cluster.kill(0);
    await publish(cluster, 2, 5, 6);
    const info = await cluster.ask(1, "$JS.API.STREAM.INFO.S", "", success);
    expect(info.state.messages).toBe(6);
    // The meta group still has a quorum without the dead server.
    await cluster.ask(2, "$JS.API.STREAM.DELETE.S", "", success);
  });
}, 60_000);

test("a replica that caught up by snapshot knows the ids of removed messages", async () => {
  const bytes = 10_000;
  const cluster = new StreamCluster(9);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    const client = cluster.client(0);
    for (const id of ["a", "b", "c", "d"]) {
      await client.request("s.a", id.repeat(bytes), `Nats-Msg-Id: ${id}\r\n`);
    }
    await cluster.ask(0, "$JS.API.STREAM.PURGE.S", { seq: 3 }, success);
    await cluster.ask(0, "$JS.API.STREAM.MSG.DELETE.S", { seq: 3 }, success);
    // Wait until the idle Raft log is trimmed.
    await cluster.pause(20_000);
    cluster.wipe(2);
    await cluster.pause(3000);
    cluster.start(2);
    await cluster.pause(8000);
    for (let leader = -1; leader !== 2; await cluster.pause(1000)) {
      const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", success);
      leader = cluster.at(info.cluster.leader);
      if (leader !== 2) {
        await cluster.ask(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", success);
      }
    }
    for (const [at, id] of ["a", "b", "c", "d"].entries()) {
      const answer = await client.request("s.a", id, `Nats-Msg-Id: ${id}\r\n`);
      expect(JSON.parse(answer?.body ?? "{}")).toMatchObject({ seq: at + 1, duplicate: true });
    }
  });
}, 60_000);

test("a memory stream exists again after all servers were down, and counts as memory usage", async () => {
  const cluster = new StreamCluster(5);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...stream, storage: "memory" }, success);
    await publish(cluster, 0, 0, 3);
    const bytes = async (): Promise<unknown> => {
      const info = await cluster.ask(1, "$JS.API.STREAM.INFO.S", "", success);
      return info.state;
    };
    const before = await bytes();
    expect(before).toMatchObject({ messages: 3, bytes: 3 * (16 + "s.a".length + "m0".length) });
    for (const at of cluster.alive) {
      cluster.losePower(at);
    }
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    expect(await bytes()).toEqual(before);
  });
}, 60_000);

test("an encrypted cluster with a domain stores no plaintext, and serves each request and pull once", async () => {
  const cluster = new StreamCluster(6, []);
  const start = (at: number): void => {
    const { jetStream } = cluster.options(at);
    cluster.start(at, { jetStream: { ...jetStream, key: "secret", domain: "hub" } });
  };
  await cluster.play(async () => {
    for (const at of [0, 1, 2]) {
      start(at);
    }
    const api = "$JS.hub.API";
    await cluster.ask(0, `${api}.STREAM.CREATE.S`, stream, success);
    const config = { stream_name: "S", config: durable };
    await cluster.ask(1, `${api}.CONSUMER.CREATE.S.D`, config, success);
    await publish(cluster, 0, 0, 3);
    const taken: string[] = [];
    const pull = '{"batch":1,"expires":1000000000}';
    await cluster.client(2).pull(`${api}.CONSUMER.MSG.NEXT.S.D`, pull, ({ body }) => {
      taken.push(body);
      return false;
    });
    expect(taken.filter((body) => body !== "")).toEqual(["m0"]);
    for (const at of cluster.alive) {
      cluster.losePower(at);
    }
    for (const at of [0, 1, 2]) {
      const { disk } = cluster.simulation.machine(`10.0.0.${at + 1}`);
      const directory = "/data/jetstream-cluster/journal";
      const texts = disk.list(directory).map((name) => disk.readText(`${directory}/${name}`));
      expect(texts.join()).toContain("S-R3F");
      expect(texts.join()).not.toContain("s.a");
      start(at);
    }
    await publish(cluster, 1, 3, 4);
    const { state } = await cluster.ask(2, `${api}.STREAM.INFO.S`, "", success);
    expect(state.messages).toBe(4);
  });
}, 60_000);
