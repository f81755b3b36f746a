// Generates whole definitions files: edits whose entries depend on each other, and ages that are
// written as plain numbers.

import { expect } from "bun:test";
import { Dice, hashOf } from "../../fuzz/delivery-dice.ts";
import { apply } from "../apply-scenario.ts";
import { ApiSession, type Json } from "../nats-stores/api-session.ts";
import { ServerProcess } from "../server-process.ts";
import { waitUntil } from "../wait-until.ts";
import { exported, startAccounts, waitMillis } from "./accounts.ts";

/**
 * Moves a subject from a full stream to a new one, which the full stream or an archive may copy.
 * In a cluster of `size` servers, the full stream is also scaled down to one replica.
 */
export function checkSplits(
  command: readonly string[],
  seeds: readonly number[],
  size = 1,
): Promise<void> {
  return checkSeeds(command, seeds, size, checkSplit);
}

/**
 * Adds a subject and its consumer to an interest stream, in a file that may also have a new origin
 * for that stream, a chain of mirrors, other consumer limits and an invalid stream.
 */
export function checkAdditions(
  command: readonly string[],
  seeds: readonly number[],
): Promise<void> {
  return checkSeeds(command, seeds, 1, checkAddition);
}

/** Each seed has its own account. */
export async function checkSeeds(
  command: readonly string[],
  seeds: readonly number[],
  size: number,
  check: typeof checkSplit,
): Promise<void> {
  const limits = Object.fromEntries(seeds.map((seed) => [`A${seed}`, { max_file: 100 * 2 ** 20 }]));
  await using accounts = await startAccounts(command, limits, size);
  const failures: string[] = [];
  for (const seed of seeds) {
    await using session = await ApiSession.open(accounts.url, `A${seed}`);
    const dice = new Dice(hashOf(`split ${seed}`));
    await check(dice, session, accounts.urlOf(`A${seed}`), size).catch((error) =>
      failures.push(`seed ${seed}: ${error}`),
    );
  }
  expect(failures.join("\n\n")).toBe("");
}

function drawSplit(dice: Dice): Json[] {
  const copy = dice.pick(["OLD", "OLD", "ARCHIVE", "ARCHIVE", null]);
  const consumed = (): Json => ({
    retention: dice.pick(["limits", "interest", "interest"]),
    consumers: [
      { name: "c", max_deliver: 3, ...(dice.onceIn(2) && { dead_letter_subject: "dead" }) },
    ],
  });
  return [
    { name: "NEW", subjects: ["moved"], max_bytes: dice.pick(["1MB", "40MB"]), ...consumed() },
    { name: "OLD", subjects: ["kept", "added"], max_bytes: "50MB", max_msgs: -1, num_replicas: 1 },
    { name: "ARCHIVE", subjects: ["dead"] },
    { name: "OTHER", ...consumed() },
  ].map((stream) => (stream.name === copy ? { ...stream, sources: [{ name: "NEW" }] } : stream));
}

async function checkSplit(
  dice: Dice,
  session: ApiSession,
  url: string,
  size: number,
): Promise<void> {
  const infoOf = (name: string): Promise<Json> => session.require(`STREAM.INFO.${name}`);
  const full = {
    name: "OLD",
    subjects: ["kept", "moved"],
    max_bytes: `${90 / size}MB`,
    num_replicas: size,
    max_msgs: 1,
  };
  expect(await apply(url, { streams: [full] })).toEndWith("exit 0");
  await session.publish("kept", "first");
  // The added subject gets a message after each step of the update.
  session.connection.subscribe("$JS.EVENT.ADVISORY.STREAM.UPDATED.OLD", {
    callback: () => session.connection.publish("added"),
  });
  await session.connection.flush();

  const streams = drawSplit(dice);
  const [origin, ...others] = streams;
  const copy = others.find(({ sources }) => sources !== undefined);
  if (dice.onceIn(4)) {
    const consumers = [{ name: "c", max_deliver: 1, backoff: ["1s", "2s"] }];
    const mistaken = [{ ...origin, consumers }, ...others];
    expect(await apply(url, { streams: mistaken }, "--force")).toEndWith("exit 1");
    const { retention } = (await infoOf("NEW")).config;
    expect(retention, "the retention after a rejected consumer").toBe("limits");
  }
  expect(await apply(url, { streams }, "--force")).toEndWith("exit 0");
  expect(await apply(url, { streams }, "--dry-run")).toEndWith("exit 0");
  expect((await infoOf("OLD")).state.first_seq, "the oldest message").toBe(1);
  if (copy && origin.retention === "interest") {
    const isCopied = async () => (await session.require("CONSUMER.NAMES.NEW")).total === 2;
    await waitUntil("the durable consumer of the source", isCopied, waitMillis);
  }
  await session.publish("moved", "second");
  expect((await session.next("NEW", "c"))?.string()).toBe("second");
}

function drawAddition(dice: Dice): { readonly old: Json; readonly others: Json[] } {
  const old = {
    name: "OLD",
    subjects: ["kept", "added"],
    allow_direct: true,
    consumers: [{ name: "c", filter_subject: "added" }],
    ...(dice.onceIn(2) && { sources: [{ name: "NEW" }] }),
    ...(dice.onceIn(4) && { consumer_limits: { max_ack_pending: 5 } }),
  };
  const consumers = [{ name: "c" }];
  const others = [
    { name: "NEW", retention: dice.pick(["limits", "interest", "interest"]), consumers },
    { name: "ALL", sources: [{ name: dice.pick(["NEW", "OLD"]) }], allow_direct: true },
    { name: "MIRROR", mirror: { name: dice.pick(["ALL", "OLD"]) } },
    { name: "INVALID", retention: "interest", allow_msg_counter: true, consumers },
  ];
  return { old, others: dice.onceIn(3) ? others : others.slice(0, -1) };
}

async function checkAddition(dice: Dice, session: ApiSession, url: string): Promise<void> {
  const existing = { name: "OLD", subjects: ["kept"], retention: "interest" };
  await session.require("STREAM.CREATE.OLD", existing);
  session.connection.subscribe("$JS.EVENT.ADVISORY.STREAM.UPDATED.OLD", {
    callback: () => session.connection.publish("added"),
  });
  await session.connection.flush();

  const { old, others } = drawAddition(dice);
  const code = others.some(({ name }) => name === "INVALID") ? 1 : 0;
  expect(await apply(url, { streams: [old, ...others] }, "--force")).toEndWith(`exit ${code}`);
  await session.publish("added", "last");
  if (old.consumer_limits) {
    const { config } = await session.require("CONSUMER.INFO.OLD.c");
    expect(config.max_ack_pending, "the inherited limit").toBe(5);
  }
  const { state } = await session.require("STREAM.INFO.OLD");
  expect(state.first_seq, "the oldest message").toBe(1);
  const mirror = await session.require("STREAM.INFO.MIRROR");
  expect(mirror.config.mirror_direct, "the inherited mirror_direct").toBe(true);
  expect((await session.require("STREAM.NAMES")).streams).not.toContain("INVALID");
}

/** Turns an interest stream into an archive, with an added subject and a new interest origin. */
export async function checkNewArchive(command: readonly string[]): Promise<void> {
  await using accounts = await startAccounts(command, { A: {} });
  await using session = await ApiSession.open(accounts.url, "A");
  await session.require("STREAM.CREATE.OLD", { name: "OLD", retention: "interest" });
  session.connection.subscribe("$JS.EVENT.ADVISORY.STREAM.UPDATED.OLD", {
    callback: () => session.connection.publish("added"),
  });
  await session.connection.flush();
  const streams: Json[] = [
    { name: "OLD", subjects: ["added"], retention: "limits", sources: [{ name: "NEW" }] },
    { name: "NEW", retention: "interest", consumers: [{ name: "c" }] },
  ];
  expect(await apply(accounts.urlOf("A"), { streams }, "--force")).toEndWith("exit 0");
  await session.publish("added", "last");
  expect((await session.require("STREAM.INFO.OLD")).state.first_seq).toBe(1);
}

/** Connects a mirror and a source to an interest stream that still waits for a consumer. */
export async function checkUndeclaredCopies(command: readonly string[]): Promise<void> {
  await using accounts = await startAccounts(command, { A: {} });
  await using session = await ApiSession.open(accounts.url, "A");
  const declare = (max_deliver: number): Promise<string> => {
    const consumers: Json[] = [{ name: "c", max_deliver, backoff: ["1s", "2s"] }];
    const origin: Json = { name: "NEW", retention: "interest", consumers };
    return apply(accounts.urlOf("A"), { streams: [origin] });
  };
  expect(await declare(1)).toEndWith("exit 1");
  await session.publish("NEW", "first");
  const copies = { M: { mirror: { name: "NEW" } }, S: { sources: [{ name: "NEW" }] } };
  for (const [name, config] of Object.entries(copies)) {
    await session.require(`STREAM.CREATE.${name}`, { name, ...config });
    const isCopied = async () => (await session.require(`STREAM.INFO.${name}`)).state.messages > 0;
    await waitUntil("the copied message", isCopied, waitMillis);
  }
  expect(await declare(5)).toEndWith("exit 0");
  expect((await session.require("CONSUMER.NAMES.NEW")).total).toBe(3);
}

/** Each seed declares one age in nanoseconds, and one in the milliseconds of hours or days. */
export async function checkPlainAges(
  command: readonly string[],
  seeds: readonly number[],
): Promise<void> {
  const drawn = seeds.map((seed) => {
    const dice = new Dice(hashOf(`ages ${seed}`));
    const nanos = (4 + dice.below(60)) * dice.pick([25e6, 250e6, 1e9]);
    const millis = (1 + dice.below(120)) * dice.pick([3_600_000, 86_400_000]);
    return {
      genuine: { name: `N${seed}`, max_age: nanos },
      mistaken: { name: `M${seed}`, max_age: millis },
    };
  });
  await using server = await ServerProcess.start({
    command,
    config: "jetstream { store_dir: store }",
    files: { "d.json": JSON.stringify({ streams: drawn.flatMap(Object.values) }) },
    flags: ["--definitions", "d.json"],
    limitMillis: waitMillis,
  });
  expect(await apply(server.url, { streams: drawn.map(({ genuine }) => genuine) })).toBe(
    `0 created, 0 updated, ${seeds.length} unchanged\nexit 0`,
  );
  expect(JSON.parse(await exported(server.url)).streams).toHaveLength(seeds.length);
}
