// Tests the replies and reports that only a cluster gives, and that the API gate therefore cannot
// compare with those of a standalone server.

import { describe, expect, test } from "bun:test";
import { ConfiguredServers, ip, monitorPort } from "../cluster/configured-servers.ts";
import type { Json } from "./api-script.ts";
import { operatorConfig } from "./script-account.ts";

const all = [0, 1, 2] as const;
const storage = { mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 };
const watcher = { ack_policy: "none", num_replicas: 1, inactive_threshold: 3600e9 };

interface Reply {
  readonly error?: { readonly err_code: number };
  readonly cluster?: { readonly leader: string; readonly replicas: readonly { name: string }[] };
  readonly tiers?: Readonly<Record<string, { readonly consumers: number }>>;
}

interface Scene {
  readonly servers: ConfiguredServers;
  api(subject: string, body?: Json, at?: number): Promise<Reply>;
  /** Creates a consumer of the stream S, and returns the error code or 0. */
  create(name: string, config: Json): Promise<number>;
}

/** Starts a cluster with the replicated stream S. */
async function started(limits: Json = storage, stream: Json = {}, options = ""): Promise<Scene> {
  const servers = new ConfiguredServers();
  const routes = all.map((index) => `"nats://${ip(index)}:6222"`);
  const config = `http_port: ${monitorPort}\njetstream { store_dir: /data, ${options} }
    cluster { name: C, port: 6222, routes: [${routes}] }\n${operatorConfig(limits)}`;
  servers.delay(all.length, 1);
  for (const index of all) {
    servers.start(index, config);
  }
  await servers.run(3000);
  const clients = all.map((index) => servers.client(index));
  await servers.run(100);
  const api: Scene["api"] = async (subject, body, at = 0) => {
    const reply = clients[at]?.request(`$JS.API.${subject}`, JSON.stringify(body) ?? "");
    return JSON.parse((await servers.finish(Promise.resolve(reply)))?.body ?? "");
  };
  const created = await api("STREAM.CREATE.S", { name: "S", num_replicas: 3, ...stream });
  expect(created.error).toBeUndefined();
  const create: Scene["create"] = async (name, settings) => {
    const body = { stream_name: "S", action: "create", config: { name, ...settings } };
    return (await api(`CONSUMER.CREATE.S.${name}`, body)).error?.err_code ?? 0;
  };
  return { servers, api, create };
}

describe("with limits per tier", () => {
  const tier = (consumer: number): Json => ({ ...storage, consumer });

  /** Tries to create three watchers and then two durable consumers. */
  async function fill({ create }: Scene): Promise<readonly number[]> {
    const codes: number[] = [];
    for (const name of ["w1", "w2", "w3", "d1", "d2"]) {
      codes.push(await create(name, name.startsWith("w") ? watcher : { durable_name: name }));
    }
    return codes;
  }

  test("a consumer counts in the tier of its own replicas, also after a change of leader", async () => {
    const scene = await started({ tiered_limits: { R1: tier(2), R3: tier(1) } });
    const { servers, api } = scene;
    const counts = async (at: number): Promise<readonly unknown[]> => {
      const { tiers } = await api("INFO", undefined, at);
      return [tiers?.["R1"]?.consumers, tiers?.["R3"]?.consumers];
    };
    expect(await fill(scene)).toEqual([0, 0, 10026, 0, 10026]);
    await servers.run(2000);
    expect(await counts(0)).toEqual([2, 1]);
    const leader = Number((await api("STREAM.INFO.S")).cluster?.leader.slice(1));
    servers.kill(leader);
    await servers.run(10_000);
    expect(await counts((leader + 1) % all.length)).toEqual([2, 1]);
  });

  test("a consumer whose tier is missing counts in that of its stream", async () => {
    const scene = await started({ tiered_limits: { R3: tier(4) } });
    expect(await fill(scene)).toEqual([0, 0, 0, 0, 10026]);
  });

  test.each([1, 4, -1].flatMap((one) => [3, 4, -1].map((three) => [one, three])))(
    "an R1 limit of %d refuses no consumer that the stream's tier admits with %d",
    async (one, three) => {
      const codes = await fill(
        await started({ tiered_limits: { R1: tier(one), R3: tier(three) } }),
      );
      const admitted = three < 0 ? codes.length : three;
      expect(codes.slice(0, admitted)).not.toContain(10026);
      if (one === 1) {
        expect(codes.slice(admitted)).not.toContain(0);
      }
    },
  );

  test.each([
    [4, [0, 0, 0, 0, 0]],
    [-1, [0, 0, 10026, 10026, 10026]],
  ])(
    "default_max_consumers refuses no consumer that the stream's tier admits: R3 %d",
    async (three, codes) => {
      const limits = { tiered_limits: { R1: tier(-1), R3: tier(three) } };
      const scene = await started(limits, {}, "limits { default_max_consumers: 2 }");
      expect(await fill(scene)).toEqual(codes);
    },
  );

  test.each([
    [2, 4, 4],
    [4, 2, 4],
    [0, 2, 6],
  ])(
    "with default_max_consumers %d and an R3 limit of %d, %d watchers of an unlimited tier fit",
    async (byDefault, three, admitted) => {
      const limits = { tiered_limits: { R1: tier(-1), R3: tier(three) } };
      const option = byDefault > 0 ? `limits { default_max_consumers: ${byDefault} }` : "";
      const { create } = await started(limits, {}, option);
      for (let at = 0; at < 6; at++) {
        expect(await create(`w${at}`, watcher), `watcher ${at}`).toBe(at < admitted ? 0 : 10026);
      }
    },
  );

  test("the stream's limit counts the consumers of all tiers", async () => {
    const limits = { tiered_limits: { R1: tier(5), R3: tier(5) } };
    expect(await fill(await started(limits, { max_consumers: 4 }))).toEqual([0, 0, 0, 0, 10026]);
  });
});

test("the creation of a named ephemeral consumer can be repeated, but not with other settings", async () => {
  const { create } = await started();
  expect([await create("E", {}), await create("E", {})]).toEqual([0, 0]);
  expect(await create("E", { inactive_threshold: 60e9 })).toBe(10148);
  expect([await create("F", { inactive_threshold: 60e9 }), await create("F", {})]).toEqual([
    0, 10148,
  ]);
});

test("replicas are listed by name", async () => {
  const { api } = await started();
  for (const name of ["A", "B", "C", "D", "E", "F"]) {
    const { cluster } = await api(`STREAM.CREATE.${name}`, { name, num_replicas: 3 });
    const others = all.map((index) => `s${index}`).filter((one) => one !== cluster?.leader);
    expect(cluster?.replicas.map((one) => one.name)).toEqual(others);
  }
});

test.each(["shutdown", "power loss"])(
  "after a %s of all servers, the first one back reports its replicas without a quorum",
  async (how) => {
    const { servers } = await started();
    const client = servers.client(0);
    await servers.run(100);
    for (let count = 0; count < 10; count++) {
      await servers.finish(client.request("S", "m"));
    }
    if (how === "shutdown") {
      await servers.run(500);
      await servers.finish(Promise.all(all.map((index) => servers.at(index).stop())));
    } else {
      await servers.run(5000);
      for (const index of all) {
        servers.losePower(index);
      }
    }
    servers.start(0);
    await servers.run(1000);
    const { streams, messages } = await servers.finish(servers.fetchJson(0, "/jsz"));
    expect([streams, messages]).toEqual([1, 10]);
  },
);
