// Manifests, saved consumers and local retention do not wait for the listings of a sweep, which are
// slow among the delete markers of a versioned bucket.

import { expect, test } from "bun:test";
import { TierWorld } from "./tier-world.ts";

const isSwept = (key: string): boolean => /\/(?:objects\/|manifests\/\w+\/|consumers-)$/.test(key);

test.each([
  [1, "slow"],
  [3, "slow"],
  [1, "failing"],
])("with %i servers, messages leave the disk while listings are %s", async (servers, how) => {
  const world = TierWorld.of(servers);
  const { bucket, cluster } = world;
  if (how === "slow") {
    bucket.extraMillis = ({ method, key }) => (method === "list" && isSwept(key) ? 50_000 : 0);
  } else {
    bucket.onRequest = ({ method, key }) => (method === "list" && isSwept(key) ? "stall" : null);
  }
  await cluster.play(async () => {
    await world.create({ num_replicas: servers });
    await world.api("CONSUMER.CREATE.S.C", { stream_name: "S", config: { durable_name: "C" } });
    for (let round = 0; round < 12; round++) {
      await world.publish(2);
      await cluster.pause(10_000);
      expect(world.tiers.map(({ localBytes }) => localBytes)).toEqual(Array(servers).fill(0));
      expect(bucket.keys("/consumers-")).toHaveLength(1);
    }
  });
});
