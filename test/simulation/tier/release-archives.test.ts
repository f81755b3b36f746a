// The streams in a bucket that an earlier release wrote are restored with their messages, and
// continue there. test/support/write-release-archive.ts generated it.

import { expect, test } from "bun:test";
import { readFixture } from "../../support/release-fixtures.ts";
import { copies, loseAll, tier } from "./tier-operator.ts";
import { bodyOf, numbers, TierWorld } from "./tier-world.ts";

/** The first two messages were purged, 5 was deleted and 15 was erased. */
const present = numbers(3, 20).filter((number) => number !== 5 && number !== 15);

test.each([1, 3])("the bucket of commit 350c2c8a is restored on %i servers", async (servers) => {
  const world = TierWorld.of(servers, 1, { key: "secret" });
  const { cluster, bucket } = world;
  for (const [key, bytes] of await readFixture("350c2c8a-bucket")) {
    bucket.objects.set(key, bytes);
  }
  await cluster.play(async () => {
    await world.api("STREAM.NAMES");
    expect(await tier(world, `restore --all --replicas ${servers}`)).toStartWith("0 ");
    for (const name of ["PLAIN", "SECRET"]) {
      await world.expectMessages(present, name);
      await cluster.ask(0, `${name}.0`, bodyOf(21), ({ body }) => body.includes(":21") || null);
    }
    await cluster.pause(5000);
    await loseAll(world);
    const continued = (await copies(world)).filter((one) => one.last_seq === 21);
    expect(continued.map(({ name }) => name)).toEqual(["PLAIN", "SECRET"]);
    for (const { name, copy } of continued) {
      expect(await tier(world, `restore ${name} --copy ${copy}`)).toStartWith("0 ");
      await world.expectMessages([...present, 21], name);
    }
  });
});
