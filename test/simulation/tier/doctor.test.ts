// Runs the doctor command on the store directory of a tiered stream.

import { expect, test } from "bun:test";
import { defaultJetStreamOptions } from "../../../src/config/options/jetstream-options.ts";
import { examineStore } from "../../../src/doctor/store-examination.ts";
import { filesOf } from "../streams/support/stored-files.ts";
import { TierWorld } from "./tier-world.ts";

test("it reports the bytes, the lag and pending erasures, without a request to the bucket", async () => {
  const world = TierWorld.of(1);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create();
    await world.publish(20);
    await world.untilRemote(1);
    bucket.isDown = true;
    await world.publish(3);
    expect(await world.refusal("STREAM.MSG.DELETE.S", { seq: 5 })).toContain("pending");
    cluster.kill(0);
    const requests = bucket.requests.length;
    const directory = `${cluster.options(0).jetStream.storeDir}/jetstream`;
    const store = { directory, options: defaultJetStreamOptions, isThorough: true };
    const found = await Array.fromAsync(examineStore(cluster.machine(0).begin(), store));
    expect(
      found.filter(({ subject }) => subject !== "store").map(({ problem }) => problem),
    ).toEqual([
      expect.stringMatching(
        /^it is tiered: .* local, .* in 1 object .* 3 messages .* not uploaded$/,
      ),
      "1 erased message is still in the bucket",
    ]);
    expect(bucket.requests).toHaveLength(requests);
  });
});

test("it does not blame the disk for an index file that the server can download again", async () => {
  const world = TierWorld.of(1);
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create();
    await world.publish(20);
    await world.untilRemote(1);
    await cluster.stop(0);
    for (const path of filesOf(cluster, 0, /\/tier\/.*\.index$/).keys()) {
      using file = cluster.machine(0).disk.openFile(path, "create");
      file.write(new Uint8Array(64), 0, 64, 0);
    }
    const directory = `${cluster.options(0).jetStream.storeDir}/jetstream`;
    const store = { directory, options: defaultJetStreamOptions, isThorough: true };
    const found = await Array.fromAsync(examineStore(cluster.machine(0).begin(), store));
    expect(found.filter(({ severity }) => severity === "error")).toMatchObject([
      { advice: "start the server with access to the bucket, and it downloads the index again" },
    ]);
  });
});
