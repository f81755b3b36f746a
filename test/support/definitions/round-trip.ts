// Checks the output of `midge definitions`: applying it to its own account changes nothing, and
// applying it to an empty one gives the same configurations.

import { expect } from "bun:test";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { Estate } from "../../compare/estates/estate.ts";
import type { Sessions } from "../../compare/estates/servers.ts";
import { drawAccountLimits } from "../../compare/estates/settings.ts";
import { Dice, hashOf } from "../../fuzz/delivery-dice.ts";
import { apply } from "../apply-scenario.ts";
import { ApiSession, type Json } from "../nats-stores/api-session.ts";
import { waitUntil } from "../wait-until.ts";
import { type Accounts, exported, startAccounts, waitMillis } from "./accounts.ts";

const estateAccounts = ["A", "B", "leaf"] as const;

/** The configurations of the streams and of the durable consumers that users created, by name. */
async function configsIn(session: ApiSession): Promise<Record<string, Json>> {
  const configs: Record<string, Json> = {};
  for (const { config: stream } of (await session.require("STREAM.LIST")).streams) {
    configs[stream.name] = stream;
    for (const { config } of (await session.require(`CONSUMER.LIST.${stream.name}`)).consumers) {
      if (config.durable_name && !/^JS_(?:SRC|MIRROR)_/.test(config.durable_name)) {
        configs[`${stream.name} > ${config.durable_name}`] = config;
      }
    }
  }
  return configs;
}

/** Returns the definitions. */
async function checkRoundTrip(accounts: Accounts, own: string, empty: string): Promise<string> {
  await using origin = await ApiSession.open(accounts.url, own);
  await using target = await ApiSession.open(accounts.url, empty);
  const configs = await configsIn(origin);
  const count = Object.keys(configs).length;
  const text = await exported(accounts.urlOf(own));
  expect(await apply(accounts.urlOf(own), text), text).toBe(
    `0 created, 0 updated, ${count} unchanged\nexit 0`,
  );
  expect(await apply(accounts.urlOf(empty), text), text).toEndWith(
    `${count} created, 0 updated, 0 unchanged\nexit 0`,
  );
  expect(await configsIn(target), text).toEqual(configs);
  expect(await exported(accounts.urlOf(empty))).toBe(text);
  return text;
}

export async function checkEstates(
  command: readonly string[],
  seeds: readonly number[],
  size = 1,
): Promise<void> {
  const limits = seeds.flatMap((seed) => {
    const drawn = drawAccountLimits(new Dice(hashOf(`accounts ${seed}`)));
    return estateAccounts.flatMap((name) =>
      ["own", "control", "empty"].map((side) => [`${side}${name}${seed}`, drawn]),
    );
  });
  await using accounts = await startAccounts(command, Object.fromEntries(limits), size);
  for (const seed of seeds) {
    await using resources = new AsyncDisposableStack();
    const open = async (user: string) => resources.use(await ApiSession.open(accounts.url, user));
    const sessionsOf = async (side: string): Promise<Sessions> => ({
      A: await open(`${side}A${seed}`),
      B: await open(`${side}B${seed}`),
      leaf: await open(`${side}leaf${seed}`),
    });
    const [origin, control] = [await sessionsOf("own"), await sessionsOf("control")];
    const estate = new Estate(new Dice(hashOf(`estate ${seed}`)), { origin, control, size });
    await estate.createStreams();
    for (const stream of estate.streams) {
      for (let left = estate.dice.below(4); left > 0; left--) {
        await estate.createConsumer(stream);
      }
    }
    expect(estate.streams).not.toBeEmpty();
    for (const name of estateAccounts) {
      await checkRoundTrip(accounts, `own${name}${seed}`, `empty${name}${seed}`);
    }
  }
}

const unusualStreams: readonly Json[] = [
  { name: "PLAIN" },
  { name: "$OWN", subjects: ["own"] },
  { name: "QUEUE", subjects: ["jobs.*"], retention: "workqueue", max_bytes: 2 ** 30 },
  { name: "TAKER", sources: [{ name: "QUEUE" }] },
  {
    name: "Größe",
    description: 'A "quote", a \\, a\nline, $HOME, \u0001 and 注文',
    subjects: ["a.>", "b,c"],
    max_age: 90_061_001_000_000,
    max_bytes: 1_000_001,
    duplicate_window: 1_500_000_001,
    metadata: { owner: "", "a.b": "c", include: "x" },
  },
  { name: "KV_mirror", mirror: { name: "KV_carts" }, max_msgs_per_subject: 1 },
  { name: "KV_bare", subjects: ["$KV.bare.>"], max_msgs_per_subject: 2 },
  { name: "KV_endless", subjects: ["$KV.endless.>"] },
  {
    name: "KV_mapped",
    subjects: ["$KV.mapped.>"],
    max_msgs_per_subject: 1,
    duplicate_window: 1e9,
    sources: [{ name: "PLAIN", subject_transforms: [{ src: "PLAIN", dest: "$KV.mapped.a" }] }],
  },
];

/** Covers what the estates lack: real buckets, Midge's own settings, and entries to omit. */
export async function checkUnusualEntries(command: readonly string[]): Promise<void> {
  await using accounts = await startAccounts(command, { own: {}, empty: {} });
  await using session = await ApiSession.open(accounts.url, "own");
  expect(await checkRoundTrip(accounts, "own", "empty")).toBe('{\n  "streams": []\n}\n');
  const buckets = new Kvm(session.connection);
  await buckets.create("carts", { history: 5, ttl: 60_000, markerTTL: 2000 });
  await new Objm(session.connection).create("files", { description: "reports" });
  const copies = [
    { name: "copy", mirror: { name: "carts" } },
    { name: "all", sources: [{ name: "carts" }] },
  ];
  expect(await apply(accounts.urlOf("own"), { buckets: copies })).toEndWith("exit 0");
  for (const stream of unusualStreams) {
    await session.require(`STREAM.CREATE.${stream.name}`, stream);
  }
  const metadata = { "midge.dead_letter.subject": "a.dead", "midge.order.key": "subject" };
  for (const config of [
    { name: "worker", durable_name: "worker", ack_policy: "explicit", metadata },
    { name: "ephemeral", inactive_threshold: 3600e9 },
  ]) {
    await session.require(`CONSUMER.CREATE.PLAIN.${config.name}`, { stream_name: "PLAIN", config });
  }
  const hasSourceConsumer = async () => (await session.api("CONSUMER.NAMES.QUEUE")).total > 0;
  await waitUntil("the consumer of a source", hasSourceConsumer, waitMillis);

  const file = JSON.parse(await checkRoundTrip(accounts, "own", "empty"));
  const worker = {
    name: "worker",
    metadata: { "midge.order.key": "subject" },
    dead_letter_subject: "a.dead",
  };
  const queue = { name: "QUEUE", subjects: ["jobs.*"], retention: "workqueue", max_bytes: "1GB" };
  expect(file.streams).toContainEqual({ name: "PLAIN", consumers: [worker] });
  expect(file.streams).toContainEqual(queue);
  expect(file.buckets).toEqual(expect.arrayContaining(copies));
  expect(file.buckets[2]).toMatchObject({ name: "carts", history: 5, ttl: "1m" });
  expect(file.object_stores).toEqual([{ name: "files", description: "reports" }]);
  expect(JSON.parse(await exported(accounts.urlOf("own"), "QUEUE"))).toEqual({ streams: [queue] });

  await session.require("STREAM.CREATE.$MQTT_msgs", { name: "$MQTT_msgs", subjects: ["mqtt"] });
  expect(JSON.parse(await exported(accounts.urlOf("own")))).toEqual(file);
}
