// Checks which forwarded pull requests a server remembers and resumes, and that it does so in
// steps.

import { expect, test } from "bun:test";
import { utf8Bytes } from "../../../../../src/base/text.ts";
import type { InternalClient } from "../../../../../src/broker/internal-client.ts";
import type { PassingMessage } from "../../../../../src/broker/message.ts";
import type { HoldingDeps } from "../../../../../src/jetstream/failover/hold/holding-deps.ts";
import { ForwardedPulls } from "../../../../../src/jetstream/failover/pulls/forwarded-pulls.ts";
import { readPull } from "../../../../../src/jetstream/failover/pulls/resumed-pull.ts";

const bytes: Uint8Array = utf8Bytes('{"batch":10}');

/**
 * The first token of a reply subject says whether its request is `open`, is `served` at once, or
 * has no subscriber. Each request takes 100 ms.
 */
function addAndResume(replies: readonly string[]) {
  const resumed: string[] = [];
  const tallies: Map<string, { messages: number }> = new Map();
  let [lookups, now] = [0, 0];
  const deps = {
    clock: { monotonicMillis: () => now },
    meshPeerOf: () => "",
    self: () => ({ id: "SELF" }),
  } as unknown as HoldingDeps;
  const hasInterest = (reply: string): boolean => ++lookups > 0 && !reply.startsWith("none.");
  const client = {
    hasInterest,
    connectionIdAt: () => 1,
    isImportedReply: () => false,
    fabric: { match: (_: number, reply: string) => (hasInterest(reply) ? [{ slot: 1 }] : []) },
    openTally: (reply: string) => {
      const tally = {
        messages: 0,
        bytes: 0,
        lastAck: "",
        deliveredMillis: 0,
        close: () => tallies.delete(reply),
      };
      tallies.set(reply, tally);
      return tally;
    },
    messageOf: (message: object) => message,
    release: ({ reply }: { reply: string }) => resumed.push(reply),
  } as unknown as InternalClient;
  const pulls = new ForwardedPulls(client, deps);
  const maxLookups = { add: 0, step: 0 };
  for (const reply of replies) {
    pulls.add(
      { subject: "next", reply, body: bytes, headers: bytes.subarray(0, 0) } as PassingMessage,
      false,
    );
    now += 100;
    if (reply.startsWith("served.")) {
      Object.assign(tallies.get(reply) ?? {}, { messages: 0 });
    }
    [maxLookups.add, lookups] = [Math.max(maxLookups.add, lookups), 0];
  }
  const remembered = tallies.size;
  for (const _ of pulls.resume(
    1,
    { noticedMillis: now, delayMillis: 0, replacedMillis: now },
    false,
  )) {
    [maxLookups.step, lookups] = [Math.max(maxLookups.step, lookups), 0];
  }
  pulls.clear();
  expect(tallies.size).toBe(0);
  return { maxLookups, resumed, remembered };
}

const repliesOf = (inbox: string, length: number): string[] =>
  Array.from({ length }, (_, at) => `${inbox}.${at}`);

test("many waiting requests are checked in steps, and all are resumed in order", () => {
  const replies = repliesOf("open", 20_000);
  const { maxLookups, resumed } = addAndResume(replies);
  expect(maxLookups).toEqual({ add: 4, step: 128 });
  expect(resumed).toEqual(replies);
});

test("requests that are served or have no subscriber are forgotten while new ones arrive", () => {
  const { resumed, remembered } = addAndResume([
    "open.0",
    ...repliesOf("served", 5000),
    ...repliesOf("none", 5000),
  ]);
  // The subscribers of the last 1.5 seconds may be reconnecting.
  expect(resumed).toEqual(["open.0", ...repliesOf("none", 5000).slice(-15)]);
  expect(remembered).toBeLessThan(150);
});

test("the oldest requests are forgotten beyond the limit", () => {
  const replies = repliesOf("open", 70_000);
  expect(addAndResume(replies).resumed).toEqual(replies.slice(-65_536));
});

test("an oversized request is not remembered", () => {
  const pullWith = (id: string): unknown => {
    const body = utf8Bytes(JSON.stringify({ batch: 1, id }));
    return readPull({ subject: "next", reply: "inbox", headers: new Uint8Array(0), body }, 0);
  };
  expect(pullWith("x".repeat(4000))).not.toBeNull();
  expect(pullWith("x".repeat(5000))).toBeNull();
});
