// Plays a sample of the sequences of test/compare/sequences.ts on simulated servers.

import { expect, test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { variants } from "../../support/sequences/breaks.ts";
import type { Script } from "../../support/sequences/script.ts";
import { failuresOf, playBoth, scriptOf, variantOf } from "../../support/sequences/sequence-run.ts";
import { runSequence, simulatedServers } from "./simulated-sequences.ts";

const batches = [...Map.groupBy(seeds(4 * variants.length), variantOf)];

test.each(batches.map(([variant, batch]) => [variant.name, batch, variant] as const))(
  "breaks change no message, consumer state or delivery (%s, seeds %j)",
  async (_, batch, variant) => {
    const scripts = [false, true].flatMap((isQueueCopy) =>
      batch.map((seed) => scriptOf(seed, variant, { isQueueCopy })),
    );
    const players = await playBoth(simulatedServers(batch[0] ?? 0), scripts, variant);
    for (const [at, player] of players.entries()) {
      const title = `seed ${batch[at % batch.length]}${at < batch.length ? "" : " with --copies"}`;
      expect(failuresOf(player), [title, ...player.history].join("\n")).toEqual([]);
      expect(player.trace).toHaveLength(player.script.length);
    }
  },
  300_000,
);

test.each([49_669_531, 74_839_323, 74_839_357])(
  "a scale-down keeps the messages that wait for redelivery (seed %d)",
  async (seed) => expect(await runSequence(seed)).toBeUndefined(),
  60_000,
);

test.each(variants.filter(({ name }) => name === "stop" || name === "kill"))(
  "an interest stream keeps an atomic batch whose last message no consumer wants ($name)",
  async (variant) => {
    const messages = [..."aab"].map((subject, id) => ({ subject, id, headers: {} }));
    const script: Script = [
      { kind: "create", settings: { retention: "interest", allow_atomic: true } },
      { kind: "add", consumer: "x", settings: { filters: ["a"] } },
      { kind: "batch", messages },
      { kind: "break" },
      { kind: "drain" },
    ];
    const [player] = await playBoth(simulatedServers(1), [script], variant);
    expect(player?.findings).toEqual([]);
    expect(player?.trace[3]).toMatchObject({ stored: "[1,2]", last: "3" });
  },
  60_000,
);

test.each([
  ["stop", true],
  ["stop", false],
  ["restore", true],
  ["restore", false],
] as const)(
  "a deleted worker is not forgotten (%s, with a copy: %p)",
  async (kind, hasCopy) => {
    const copy = { kind: "copy", isMirror: true, isWorkQueue: false, filters: [] } as const;
    const script: Script = [
      { kind: "create", settings: { retention: "workqueue" } },
      { kind: "add", consumer: "x", settings: { filters: ["a"] } },
      ...(hasCopy ? [copy] : []),
      { kind: "delete", consumer: "x" },
      { kind: "break" },
      copy,
      { kind: "publish", messages: [{ subject: "a", id: 1, headers: {} }] },
    ];
    const variant = { name: "", servers: 1, replicas: 1, breaks: [kind] };
    const [player] = await playBoth(simulatedServers(1), [script], variant);
    expect(player?.findings).toEqual([]);
  },
  60_000,
);

test("a consumer's creation can be repeated after every scaling and restore", async () => {
  const script: Script = [
    { kind: "create", settings: { retention: "workqueue" } },
    { kind: "add", consumer: "x", settings: { namesReplicas: true } },
    { kind: "break" },
    { kind: "break" },
    { kind: "break" },
    { kind: "drain" },
  ];
  const variant = {
    name: "",
    servers: 3,
    replicas: 3,
    breaks: ["scale", "scale", "restore"],
  } as const;
  const [player] = await playBoth(simulatedServers(1), [script], variant);
  expect(player?.findings).toEqual([]);
}, 60_000);
