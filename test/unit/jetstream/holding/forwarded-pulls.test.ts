// Counts the interest lookups with which a server sweeps and ends the pull requests that it has forwarded.

import { expect, test } from "bun:test";
import { utf8Bytes } from "../../../../src/base/bytes.ts";
import type { InternalClient } from "../../../../src/broker/internal-client.ts";
import { ForwardedPulls } from "../../../../src/jetstream/holding/forwarded-pulls.ts";
import type { HoldingDeps } from "../../../../src/jetstream/holding/holding-deps.ts";

const body: Uint8Array = utf8Bytes('{"batch":10}');

function depsOf(client: InternalClient, turns: (() => void)[]): HoldingDeps {
  return {
    clock: { monotonicMillis: () => 0 },
    timers: { after: (_: number, turn: () => void) => turns.push(turn) },
    clientOf: () => client,
  } as unknown as HoldingDeps;
}

/** The first token of a reply subject says whether it has its `own` subscription, a `wildcard` or `none`. */
function addAndExpire(replies: readonly string[]) {
  const ended: string[] = [];
  let lookups = 0;
  const lookupsOf = (work: () => void): number => {
    lookups = 0;
    work();
    return lookups;
  };
  const client = {
    hasListener: (reply: string) => {
      lookups++;
      return reply.startsWith("own.");
    },
    hasInterest: (reply: string) => !reply.startsWith("none."),
    publish: (reply: string) => ended.push(reply),
  } as unknown as InternalClient;
  const pulls = new ForwardedPulls(client);
  const perAdd = replies.map((reply) => lookupsOf(() => pulls.add(reply, body, 0, body.length, 0)));
  const turns: (() => void)[] = [() => pulls.expire(0, deps, "A")];
  const deps = depsOf(client, turns);
  return { perAdd, perTurn: Array.from(turns, lookupsOf), ended };
}

const repliesOf = (inbox: string, length: number): string[] =>
  Array.from({ length }, (_, at) => `${inbox}.${at}`);

test("many waiting requests are checked in steps, and all are ended in order", () => {
  const replies = repliesOf("own", 20_000);
  const { perAdd, perTurn, ended } = addAndExpire(replies);
  expect([Math.max(...perAdd), Math.max(...perTurn)]).toEqual([4, 1024]);
  expect(ended).toEqual(replies);
});

test("requests without interest and the older ones of a wildcard are forgotten while new ones arrive", () => {
  const wildcard = repliesOf("wildcard", 5000);
  const { perTurn, ended } = addAndExpire(["own.0", ...wildcard, ...repliesOf("none", 5000)]);
  expect(ended).toEqual(["own.0", ...wildcard.slice(-8)]);
  expect(Math.max(...perTurn)).toBeLessThan(100);
});

test("the oldest requests are forgotten beyond the limit", () => {
  const replies = repliesOf("own", 70_000);
  expect(addAndExpire(replies).ended).toEqual(replies.slice(-65_536));
});

test("reachable requests are found in steps, and the others are kept until they are reachable", () => {
  const replies = repliesOf("own", 5000);
  const ended: string[] = [];
  let lookups = 0;
  let unreachable = "own.0";
  const client = {
    hasListener: () => true,
    hasInterest: (reply: string) => ++lookups > 0 && reply !== unreachable,
    publish: (reply: string) => ended.push(reply),
  } as unknown as InternalClient;
  const pulls = new ForwardedPulls(client);
  const turns: (() => void)[] = [() => pulls.expireReachable(0, deps, "A")];
  const deps = depsOf(client, turns);
  for (const reply of replies) {
    pulls.add(reply, body, 0, body.length, 0);
  }
  for (const turn of turns) {
    lookups = 0;
    turn();
    expect(lookups).toBeLessThanOrEqual(1024);
  }
  unreachable = "";
  pulls.expireReachable(0, deps, "A");
  expect(ended).toEqual([...replies.slice(1), "own.0"]);
});
