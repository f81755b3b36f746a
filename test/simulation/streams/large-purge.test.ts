// Tests a purge by subject that takes many steps while all messages await their acknowledgement.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";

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
