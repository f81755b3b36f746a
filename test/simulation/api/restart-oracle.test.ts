// A restart, a snapshot or a leader change between two calls must not change the result of any
// history, whatever its settings.

import { expect, test } from "bun:test";
import { allSettings } from "../../../src/formats/metadata-settings.ts";
import {
  consumerConfigJson,
  consumerConfigKind,
  decodeConsumerRequest,
} from "../../../src/jetstream/consumer/config/consumer-config-json.ts";
import {
  decodeStreamRequest,
  streamConfigJson,
} from "../../../src/jetstream/stream/config/stream-config-json.ts";
import { pickedSeeds } from "../../support/seeds.ts";
import { drawLine } from "../host/drawn-line.ts";
import { runWithHistory } from "../streams/runs/stories.ts";
import { tierSettings } from "../tier/tier-workload.ts";
import type { Json } from "./api-script.ts";
import { deployments, RestartOracle } from "./restart-oracle.ts";
import { consumerSettings, followerSettings, leftOut, streamSettings } from "./settings.ts";

const scope = { replicas: 3, isTimed: true };
const strict = { isStrict: true };
const streamPatches = [...streamSettings(scope), ...followerSettings].flat();
const consumerPatches = (["pull", "push", "unread"] as const)
  .flatMap((kind) => consumerSettings(scope, kind))
  .flat();

/**
 * The paths of all fields, including those that are undefined. The items of a list share its path.
 */
function pathsIn(value: unknown, path: string): readonly string[] {
  if (Array.isArray(value)) {
    return value.flatMap((item) => pathsIn(item, path));
  }
  const isRecord = typeof value === "object" && value !== null && !path.endsWith(".metadata");
  return Object.entries(isRecord ? value : {}).flatMap(([name, member]) => [
    `${path}.${name}`,
    ...pathsIn(member, `${path}.${name}`),
  ]);
}

/**
 * The server writes every field of its tables, also the unset ones, so a round trip lists them all.
 */
function writtenStream(patch: Json): object {
  const decoded = decodeStreamRequest(JSON.stringify(patch), strict);
  if (!decoded.ok) {
    throw new Error(`${JSON.stringify(patch)} is not a stream configuration`);
  }
  return streamConfigJson(decoded.value.config);
}

test("the histories use every field of the stream and consumer configurations", () => {
  const malformed = consumerPatches.filter(
    (config) => !decodeConsumerRequest(JSON.stringify({ config }), strict).ok,
  );
  expect(malformed).toEqual([]);
  const fields = new Set([
    ...pathsIn(streamPatches.map(writtenStream), "stream"),
    ...pathsIn(consumerConfigJson(consumerConfigKind.zero), "consumer"),
  ]);
  const used = new Set([
    ...pathsIn(streamPatches, "stream"),
    ...pathsIn(consumerPatches, "consumer"),
  ]);
  const unused = [...fields].filter((path) => !used.has(path));
  expect(unused.sort()).toEqual(Object.keys(leftOut).sort());
});

// The tier's settings need a bucket, so the histories of test/simulation/tier/ use them.
test("the histories use every midge.* metadata setting", () => {
  const keys = allSettings.map(({ key }) => `"${key}"`);
  const used = JSON.stringify([streamPatches, consumerPatches, tierSettings]);
  expect(keys).toContain('"midge.reads"');
  expect(keys.filter((key) => !used.includes(key))).toEqual([]);
});

// Seeds 7 and 9 with one replica, and 10 with three, restart a server whose meta snapshot predates
// an edit.
for (const deployment of deployments) {
  test.each(pickedSeeds([7, 9, 10]))(
    `${deployment}: disturbances do not change the result of a history (seed %i)`,
    async (seed) => {
      await runWithHistory(new RestartOracle(seed, deployment, null));
    },
    120_000,
  );
}

test.each(pickedSeeds([2]))(
  "disturbances do not change the result of a history over a line (seed %i)",
  async (seed) => {
    await runWithHistory(new RestartOracle(seed, "R3", drawLine(seed, 3)));
  },
  120_000,
);
