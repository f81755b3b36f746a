// Tests that `midge apply` accepts the definitions that the dashboard copies, finds no difference
// on the server that they came from, and creates the same on another server.

import { expect, test } from "bun:test";
import { join } from "node:path";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { definitionText } from "../../frontend/jetstream/definition-text.ts";
import { extensionKeys, tierStatusPrefix } from "../../src/formats/extension-keys.ts";
import { runProgram, ServerProcess } from "../support/server-process.ts";

type Config = Record<string, unknown>;

const timeout = 30_000;
const streams: readonly Config[] = [
  { name: "PLAIN" },
  {
    name: "Größe",
    description: 'A "quote", a \\, a\nline, $HOME, \u0001 and 注文',
    subjects: ["a.>", "b,c"],
    retention: "interest",
    storage: "memory",
    discard: "new",
    max_age: 90_061_001_000_000,
    max_bytes: 1_000_001,
    duplicate_window: 1_500_000_001,
    consumer_limits: { inactive_threshold: 3600e9 },
    republish: { src: "a.>", dest: "copy.>" },
    metadata: { owner: "", "a.b": "c" },
  },
  { name: "SOURCED", sources: [{ name: "PLAIN", opt_start_seq: 3 }], compression: "s2" },
  { name: "KV_mirror", mirror: { name: "KV_carts" }, max_msgs_per_subject: 1 },
  { name: "KV_bare", subjects: ["$KV.bare.>"], max_msgs_per_subject: 2 },
  { name: "KV_endless", subjects: ["$KV.endless.>"] },
];
const consumers: Readonly<Record<string, Config>> = {
  PLAIN: {
    ack_policy: "none",
    deliver_subject: "push",
    idle_heartbeat: 5e9,
    deliver_policy: "new",
  },
  Größe: { ack_policy: "explicit", filter_subjects: ["a.x", "b,c"], backoff: [1e9, 120e9] },
  SOURCED: { ack_policy: "explicit", metadata: { "midge.order.key": "subject" } },
  KV_carts: { ack_policy: "all", max_ack_pending: -1, filter_subject: "$KV.carts.a" },
};
const names = [...streams.map(({ name }) => String(name)), "KV_carts", "OBJ_files"];

async function configOf(client: NatsConnection, operation: string, body?: Config): Promise<Config> {
  const reply = await client.request(`$JS.API.${operation}`, JSON.stringify(body), { timeout });
  const { config, error } = reply.json<{ config: Config; error?: unknown }>();
  expect(error).toBeUndefined();
  return config;
}

function configsOf(client: NatsConnection): Promise<(readonly [Config, Config | null])[]> {
  return Promise.all(
    names.map(async (name) => [
      await configOf(client, `STREAM.INFO.${name}`),
      name in consumers ? await configOf(client, `CONSUMER.INFO.${name}.one`) : null,
    ]),
  );
}

test("midge apply finds no difference in copied definitions, and re-creates them", async () => {
  const config =
    "jetstream { store_dir: streams }, accounts { A { jetstream: enabled, users: [{ user: a, password: p }] }, B { jetstream: enabled, users: [{ user: b, password: p }] } }";
  await using server = await ServerProcess.start({ config });
  await using origin = await connect({ port: server.port, user: "a", pass: "p" });
  await using other = await connect({ port: server.port, user: "b", pass: "p" });
  await new Kvm(origin).create("carts", { history: 5, ttl: 60_000, markerTTL: 2000 });
  await new Objm(origin).create("files", { description: "reports" });
  for (const stream of streams) {
    await configOf(origin, `STREAM.CREATE.${stream["name"]}`, stream);
  }
  for (const [name, consumer] of Object.entries(consumers)) {
    const body = { stream_name: name, config: { durable_name: "one", ...consumer } };
    await configOf(origin, `CONSUMER.CREATE.${name}.one`, body);
  }
  const configs = await configsOf(origin);
  for (const [at, [stream, consumer]] of configs.entries()) {
    await Bun.write(join(server.directory, `${at}.json`), definitionText(stream, consumer));
  }
  const includes = configs.map((_, at) => `include "${at}.json"\n`);
  await Bun.write(join(server.directory, "all.conf"), includes.join(""));
  const apply = (user: string, ...flags: readonly string[]): Promise<unknown> =>
    runProgram(
      ["apply", "all.conf", "-s", `nats://${user}:p@127.0.0.1:${server.port}`, ...flags],
      server.directory,
      timeout,
    );
  expect(await apply("a", "--dry-run")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("12 unchanged"),
  });
  expect(await apply("b")).toMatchObject({ code: 0, stderr: "" });
  expect(await configsOf(other)).toEqual(configs);
}, 60_000);

test("the definition of a sealed stream omits the seal, with which it cannot be created", () => {
  expect(JSON.parse(definitionText({ name: "A", sealed: true, deny_purge: true }, null))).toEqual({
    streams: [{ name: "A", deny_purge: true }],
  });
});

test("a definition has the settings in the metadata, and no status", () => {
  const { stream, consumer, ...status } = extensionKeys;
  const metadataOf = (...groups: readonly object[]): Config =>
    Object.fromEntries(groups.flatMap(Object.values).map((key) => [key, "1"]));
  const others = [`${tierStatusPrefix}objects`, "_nats.ver"];
  const metadata = metadataOf(stream, consumer, ...Object.values(status), others);
  expect(JSON.parse(definitionText({ name: "A", metadata }, null))).toEqual({
    streams: [{ name: "A", metadata: metadataOf(stream, consumer) }],
  });
});
