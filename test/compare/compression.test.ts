// Tests compressed links with Midge and nats-server on either side.

import { describe, expect, test } from "bun:test";
import { connect, type Msg, type NatsConnection } from "@nats-io/transport-node";
import { startLeafnodePair, untilLinked } from "../support/leafnode-pair.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const midge = serverCommand();

/** The thresholds are so high that every round trip is below the first. */
const auto = '{ mode: s2_auto, rtt_thresholds: ["10s", "20s", "30s"] }';

/** The configured modes of the first and second server, and the mode that each then uses. */
const modes: readonly (readonly [string, string, readonly [string, string]])[] = [
  [auto, auto, ["s2_uncompressed", "s2_uncompressed"]],
  ["s2_fast", "s2_better", ["s2_fast", "s2_better"]],
  ["s2_best", "accept", ["s2_best", "s2_best"]],
  ["accept", auto, ["s2_fast", "s2_uncompressed"]],
  ["accept", "accept", ["off", "off"]],
  ["off", "s2_fast", ["off", "off"]],
];

/** Payloads that are short and long, compressible and random. */
const letters: readonly string[] = [
  "",
  "hello",
  "again and again ".repeat(20_000),
  Buffer.from(crypto.getRandomValues(new Uint8Array(50_000))).toString("base64"),
  ...Array.from({ length: 300 }, (_, index) => `{"id":${index},"state":"open"}`),
];

async function sendsLetters(from: NatsConnection, to: NatsConnection, subject: string) {
  const heard: string[] = [];
  to.subscribe(subject, {
    callback: (_error: Error | null, message: Msg) => void heard.push(message.string()),
  });
  await to.flush();
  return async (): Promise<void> => {
    for (const letter of letters) {
      from.publish(subject, letter);
    }
    await waitUntil(`all letters on ${subject}`, () => heard.length >= letters.length);
    expect(Bun.hash(heard.join("\n"))).toBe(Bun.hash(letters.join("\n")));
  };
}

interface Routes {
  readonly routes: readonly { readonly compression?: string }[];
}

const pairs = [
  ["midge, dialled by nats-server", midge, referenceCommand],
  ["nats-server, dialled by midge", referenceCommand, midge],
  ["midge, dialled by midge", midge, midge],
] as const;

describe.skipIf(!hasReference)(`routes with compression${skipNote}`, () => {
  for (const [name, first, second] of pairs) {
    test.each(modes)(`${name}: %s and %s`, async (one, other, used) => {
      await using mesh = await ServerMesh.start([
        { command: first, cluster: `compression: ${one}` },
        { command: second, cluster: `compression: ${other}` },
      ]);
      const [a, b] = await Promise.all(
        mesh.servers.map(({ port }) => connect({ port, ignoreClusterUpdates: true })),
      );
      const there = await sendsLetters(a as NatsConnection, b as NatsConnection, "there");
      const back = await sendsLetters(b as NatsConnection, a as NatsConnection, "back");
      await mesh.hear(1, "there");
      await mesh.hear(0, "back");
      await Promise.all([there(), back()]);
      for (const [index, mode] of used.entries()) {
        const { routes } = (await mesh.at(index).page("/routez")) as unknown as Routes;
        expect([...new Set(routes.map(({ compression }) => compression))]).toEqual([mode]);
      }
      await Promise.all([a?.close(), b?.close()]);
    });
  }
});

describe.skipIf(!hasReference)(`leaf nodes with compression${skipNote}`, () => {
  for (const [name, hubCommand, leafCommand] of pairs) {
    test.each(modes)(`${name}: %s and %s`, async (hub, leaf) => {
      await using pair = await startLeafnodePair({
        hubCommand,
        leafCommand,
        hubLeafnodes: `compression: ${hub}`,
        remote: `compression: ${leaf}`,
      });
      const { atHub, atLeaf } = pair;
      const up = await sendsLetters(atLeaf, atHub, "up");
      const down = await sendsLetters(atHub, atLeaf, "down");
      await untilLinked(atHub, atLeaf);
      await untilLinked(atLeaf, atHub);
      await Promise.all([up(), down()]);
    });
  }
});
