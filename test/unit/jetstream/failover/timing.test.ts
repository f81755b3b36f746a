// Checks the failover timings against the values of modules that timing.ts cannot import. Loading
// timing.ts asserts its own order.

import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";
import { readConstant } from "../../../../scripts/limits.ts";
import {
  apiGiveUpTicks,
  assertShorter,
  failoverTravelMillis,
  maxDetectionMillis,
  maxHoldMillis,
  maxReconnectMillis,
  maxTakeoverMillis,
  maxTransferMillis,
  maxTravelMillis,
  slowElectionTicks,
} from "../../../../src/jetstream/failover/timing.ts";
import { silentPeerMillis } from "../../../../src/replication/peer-timeouts.ts";
import { raftTickMillis } from "../../../../src/replication/ticker.ts";

function sumOf(file: string, ...names: string[]): number {
  return names.reduce((sum, name) => sum + readConstant(name, `src/${file}`), 0);
}

const maxElectionTicks = sumOf(
  "raft/election-timeout.ts",
  "minElectionTicks",
  "electionJitterTicks",
);

test("a wrong order fails with the names, the sums and the consequence", () => {
  expect(() => assertShorter({ hold: 4500, late: 500 }, { client: 5000 }, "it times out")).toThrow(
    "hold + late (5000) must be less than client (5000), or it times out",
  );
  expect(() => assertShorter({ hold: 4499, late: 500 }, { client: 5000 }, "")).not.toThrow();
});

test("the allowance for distance grows with the round trip, up to its limit", () => {
  expect([0, 100, 60_000].map(failoverTravelMillis)).toEqual([0, 800, maxTravelMillis]);
});

test("a hold outlasts the detection of a silent leader, an election timeout and the takeover", () => {
  const maxElectionMillis = maxElectionTicks * raftTickMillis;
  assertShorter(
    { silentPeerMillis, maxElectionMillis, maxTakeoverMillis },
    { maxHoldMillis },
    "entry servers refuse their messages before a silent leader is replaced",
  );
});

test("API requests do not give up on a stream during one election timeout", () => {
  expect(maxElectionTicks).toBeLessThan(Math.min(slowElectionTicks, apiGiveUpTicks));
});

test("a handover does not fail while Raft still transfers the leadership", () => {
  expect(sumOf("raft/leadership.ts", "maxTransferTicks") * raftTickMillis).toBeLessThan(
    maxTransferMillis,
  );
});

test("a route's probe finds a silent server within the time that entry servers assume", () => {
  const probeMillis = sumOf(
    "links/peer-liveness.ts",
    "heartbeatMillis",
    "answerMillis",
    "confirmMillis",
  );
  expect(probeMillis).toBeLessThan(maxDetectionMillis);
});

test("a pull request stays parked while a stopping server drains its client and keeps the inbox", () => {
  const drainMillis = sumOf("server/shutdown-drain.ts", "maxDepartureMillis");
  const keptMillis = sumOf("broker/leaving/kept-inboxes.ts", "maxKeepMillis");
  expect(drainMillis + keptMillis).toBeLessThan(maxReconnectMillis);
});

test("no other file of failover/ defines a timing", () => {
  const directory = join(import.meta.dir, "../../../../src/jetstream/failover");
  const timing = /^(?:export )?const \w+(?:Millis|Seconds|Ticks)(?:: number)? = \d/m;
  const files = [...new Glob("**/*.ts").scanSync(directory)];
  expect(files.filter((file) => timing.test(readFileSync(join(directory, file), "utf8")))).toEqual([
    "timing.ts",
  ]);
});
