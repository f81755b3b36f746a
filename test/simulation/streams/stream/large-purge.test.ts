// Tests a purge by subject that takes many steps: while all messages await their acknowledgement,
// and while the leader changes.

import { expect, test } from "bun:test";
import { bytesAsLatin1 } from "../../../../src/base/latin1-text.ts";
import { ConfiguredServers, ip } from "../../cluster/configured-servers.ts";
import { LargeStream } from "../support/large-stream.ts";
import { lead, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const count = 20_000;
const indexes = [0, 1, 2];
const config = `jetstream { store_dir: "/data" }
  cluster { name: c, port: 6222, routes: [${indexes.map((at) => `nats://${ip(at)}:6222`)}] }`;

test.each([1, 3])(
  "with %d replicas, exactly the purged messages stop being pending",
  async (replicas) => {
    const servers = new ConfiguredServers();
    for (const index of indexes) {
      servers.start(index, config);
    }
    const client = servers.client(0);
    client.subscribe("out", () => undefined);
    await servers.run(3000);
    const api = async (subject: string, body?: object): Promise<unknown> => {
      const request = client.request(`$JS.API.${subject}`, JSON.stringify(body) ?? "", "", 20_000);
      return JSON.parse((await servers.finish(request))?.body ?? "");
    };
    await api("STREAM.CREATE.S", { name: "S", subjects: ["s.*"], num_replicas: replicas });
    const unlimited = { ack_policy: "explicit", ack_wait: 3600e9, max_ack_pending: -1 };
    await api("CONSUMER.CREATE.S.c", {
      stream_name: "S",
      config: { durable_name: "c", deliver_subject: "out", ...unlimited },
    });
    for (let at = 0; at < count; at++) {
      client.publish(`s.${at % 2}`, "");
    }
    await servers.run(3000);
    expect(await api("STREAM.PURGE.S", { filter: "s.0" })).toMatchObject({ purged: count / 2 });
    const state = { num_ack_pending: count / 2, num_pending: 0, ack_floor: { stream_seq: 1 } };
    for (const index of indexes) {
      expect(await api("CONSUMER.INFO.S.c")).toMatchObject(state);
      servers.kill(index);
      servers.start(index);
      await servers.run(3000);
    }
    expect(await api("CONSUMER.INFO.S.c")).toMatchObject(state);
  },
  120_000,
);

test.each([
  ["a step-down of the client's server", 0, 0],
  ["a step-down of another server", 1, 100],
  ["a stop", 1, 0],
])(
  "a purge continues after %s, with its boundary and its count",
  async (event, leader, keep) => {
    const stream = new LargeStream(new StreamCluster(1), 0, { num_replicas: 3 });
    const { cluster } = stream;
    const subjects = Array.from({ length: 2000 }, (_, at) => bytesAsLatin1(`s.${at % 2}.é`));
    await cluster.play(async () => {
      await stream.fill();
      for (let left = 3 * count; left > 0; left -= subjects.length) {
        cluster.client(0).publishAll(subjects, "x");
        await cluster.pause(100);
      }
      await lead(cluster, leader, "S");
      for (const index of indexes) {
        cluster.machine(index).disk.extraSyncMillis = 200;
      }
      const body = JSON.stringify({ filter: bytesAsLatin1("s.0.é"), keep });
      const reply = cluster.client(0).request("$JS.API.STREAM.PURGE.S", body, "", 60_000);
      await cluster.pause(300);
      await cluster.ask(0, bytesAsLatin1("s.0.é"), "later", succeeded);
      await (event === "a stop" ? cluster.stop(leader) : stream.api("STREAM.LEADER.STEPDOWN.S"));
      const purged = (3 * count) / 2 - keep;
      expect(JSON.parse((await reply)?.body ?? "")).toMatchObject({ success: true, purged });
      expect(await stream.api("STREAM.INFO.S")).toMatchObject({
        state: { messages: 3 * count - purged + 1 },
      });
    });
  },
  120_000,
);

test("a purge of scattered matches, with several entries in each step, leaves the same messages on every replica", async () => {
  const stream = new LargeStream(new StreamCluster(1), 0, { num_replicas: 3 });
  const { cluster } = stream;
  const subjects = Array.from({ length: 2000 }, (_, at) => `s.${at % 50}.${at % 7}`);
  await cluster.play(async () => {
    await stream.fill();
    for (let left = count; left > 0; left -= subjects.length) {
      cluster.client(0).publishAll(subjects, "x");
      await cluster.pause(100);
    }
    await cluster.pause(1000);
    const purged = count / 50 - 3;
    expect(await stream.api("STREAM.PURGE.S", { filter: "s.0.*", keep: 3 })).toMatchObject({
      purged,
    });
    await cluster.pause(1000);
    const expected = Array.from({ length: purged }, (_, at) => 50 * at + 1);
    const sequences = Array.from({ length: count }, (_, at) => at + 1);
    for (const index of indexes) {
      const store = cluster.server(index)?.jetStream.engine?.account("$G")?.stream("S")
        ?.access.store;
      expect(sequences.filter((sequence) => !store?.isPresent(sequence))).toEqual(expected);
    }
  });
}, 120_000);
