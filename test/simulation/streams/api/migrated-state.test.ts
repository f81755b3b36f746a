// Tests the server's side of `midge migrate`: the state that a copy is given replicates and
// survives a power cut, and no other stream takes it.

import { expect, test } from "bun:test";
import { migrationCopyKey, migrationSourcesKey } from "../../../../src/protocol/migration-copy.ts";
import type { Json } from "../../../support/nats-stores/api-session.ts";
import { seeds } from "../../../support/seeds.ts";
import { DiagnosedCluster } from "../support/diagnosed-cluster.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const created = "2020-02-03T04:05:06.123456789Z";
const metadata = { [migrationCopyKey]: JSON.stringify({ origin: created }) };
const worker = { durable_name: "D", ack_policy: "explicit" };
const state = {
  delivered: { consumer_seq: 9, stream_seq: 4 },
  ack_floor: { consumer_seq: 1, stream_seq: 1 },
  pending: { 2: { Sequence: 2, Timestamp: 4e18 } },
  redelivered: { 2: 5 },
};
const imported = { config: {}, state, midge_created: created };

function api(cluster: StreamCluster, subject: string, body: object | string = ""): Promise<Json> {
  return cluster.ask(0, `$JS.API.${subject}`, body, (reply) =>
    reply.body === "" || reply.body.includes(":10008") ? null : JSON.parse(reply.body),
  );
}

async function addFilled(cluster: StreamCluster, config: Json): Promise<void> {
  await api(cluster, `STREAM.CREATE.${config.name}`, config);
  for (let count = 0; count < 5; count++) {
    await cluster.ask(0, config.name, "x", ({ body }) => body.includes('"seq"') || null);
  }
}

test.each([0, 1, 3])(
  "a copy keeps its origin's state through a power cut (%d replicas in a cluster)",
  async (replicas) => {
    const cluster = replicas === 0 ? StreamCluster.standalone(1) : new StreamCluster(1);
    await cluster.play(async () => {
      const config = { name: "S", subjects: ["S"], num_replicas: replicas };
      await addFilled(cluster, { name: "O" });
      await addFilled(cluster, { ...config, metadata });
      await api(cluster, "CONSUMER.CREATE.S.D", { stream_name: "S", config: worker });
      const positions = JSON.stringify({
        up_to: 5,
        positions: [{ source: { name: "O" }, seq: 4 }],
      });
      expect((await api(cluster, "CONSUMER.RESET.S.D", imported)).midge_imported).toBe(true);
      await api(cluster, "STREAM.UPDATE.S", {
        ...config,
        metadata: { ...metadata, [migrationSourcesKey]: positions },
      });
      await api(cluster, "STREAM.UPDATE.S", { ...config, sources: [{ name: "O" }] });
      for (const at of cluster.alive) {
        cluster.losePower(at);
        cluster.start(at);
      }
      for (let leaders = 0; leaders < Math.max(1, replicas); leaders++) {
        await cluster.pause(15_000);
        expect(await api(cluster, "STREAM.INFO.S")).toMatchObject({
          created,
          state: { messages: 6 },
        });
        const { delivered, ack_floor } = state;
        expect(await api(cluster, "CONSUMER.INFO.S.D")).toMatchObject({
          created,
          delivered,
          ack_floor,
          num_ack_pending: 1,
          num_redelivered: 1,
          num_pending: 2,
        });
        await api(cluster, "STREAM.LEADER.STEPDOWN.S");
      }
      expect((await api(cluster, "CONSUMER.RESET.S.D", imported)).error.description).toEndWith(
        "not allowed",
      );
    });
  },
);

test("an ephemeral consumer waits five minutes for its client, also under another leader", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const config = { name: "S", num_replicas: 3 };
    await addFilled(cluster, { ...config, metadata });
    await api(cluster, "CONSUMER.CREATE.S", {
      stream_name: "S",
      config: { ack_policy: "explicit" },
    });
    await cluster.pause(10_000);
    await api(cluster, "STREAM.UPDATE.S", config);
    await api(cluster, "STREAM.LEADER.STEPDOWN.S");
  });
  await cluster.simulation.time.run(290_000);
  await cluster.play(async () => {
    expect((await api(cluster, "CONSUMER.NAMES.S")).total).toBe(1);
    await cluster.pause(20_000);
    expect((await api(cluster, "CONSUMER.NAMES.S")).total).toBe(0);
  });
});

test("a copy that waits for the cutover is healthy", async () => {
  const world = await DiagnosedCluster.formed();
  const mirror = { name: "ABSENT", external: { api: "nowhere" } };
  await world.request(0, "$JS.API.STREAM.CREATE.COPY", { name: "COPY", mirror, metadata });
  await world.request(0, "$JS.API.STREAM.CREATE.PLAIN", { name: "PLAIN", mirror });
  await world.run(70_000);
  const findings = JSON.stringify(await world.doctor(0));
  expect(findings).toContain("PLAIN");
  expect(findings).not.toContain("COPY");
});

test.each(seeds(2))(
  "no state that a client gives a copy halts the stream (seed %d)",
  async (seed) => {
    const cluster = new StreamCluster(seed);
    await cluster.play(async () => {
      const { random } = cluster.simulation;
      const numbers = [
        "0",
        "1",
        "2",
        "3",
        "5",
        "6",
        "-1",
        "1.5",
        "9007199254740993",
        "18446744073709551615",
      ];
      const varied = (json: object): string =>
        JSON.stringify(json).replace(/\d+/g, (digits) =>
          random.isOne(8) ? random.pick(numbers) : digits,
        );
      await addFilled(cluster, { name: "O" });
      for (let round = 0; round < 20; round++) {
        const config = {
          name: "S",
          subjects: ["S"],
          num_replicas: random.pick([1, 3]),
          retention: random.pick(["limits", "workqueue"]),
        };
        const positions = varied({ up_to: 5, positions: [{ source: { name: "O" }, seq: 4 }] });
        await addFilled(cluster, {
          ...config,
          metadata: {
            [migrationCopyKey]: varied({ origin: created }),
            [migrationSourcesKey]: positions,
          },
        });
        const order = random.isOne(3) ? { "midge.order.key": "subject" } : {};
        await api(cluster, "CONSUMER.CREATE.S.D", {
          stream_name: "S",
          config: { ...worker, metadata: order },
        });
        await api(
          cluster,
          "CONSUMER.RESET.S.D",
          `{"config":{},"midge_created":"${created}","state":${varied(state)}}`,
        );
        await api(cluster, "STREAM.UPDATE.S", { ...config, sources: [{ name: "O" }] });
        await api(cluster, "STREAM.LEADER.STEPDOWN.S");
        await cluster.pause(1000);
        await cluster.ask(0, "S", "x", ({ body }) => /"seq":\s*[1-9]/.test(body) || null);
        const job = await cluster
          .client(0)
          .request("$JS.API.CONSUMER.MSG.NEXT.S.D", '{"no_wait":true}');
        if (job?.reply) {
          await cluster.client(0).request(job.reply, "+ACK");
        }
        expect((await api(cluster, "CONSUMER.INFO.S.D")).name).toBe("D");
        await api(cluster, "STREAM.DELETE.S");
      }
      expect(cluster.alive.flatMap((at) => cluster.complaintsOf(at)).join("\n")).not.toMatch(
        /halted|cannot be read/,
      );
    });
  },
);
