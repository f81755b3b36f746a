// Restores a protected stream from a point, under its own name and as a copy.

import { expect, test } from "bun:test";
import { BackupWorld } from "./backup-world.ts";

test.each([1, 3])("a restore keeps the protection, and a copy drops it (R%d)", (replicas) =>
  BackupWorld.play(replicas, 1, async (world) => {
    await world.addStream("S", { metadata: { "midge.protected": "true" } });
    await world.put("s.a", "saved");
    const { time } = await world.create();
    await world.put("s.a", "later");
    await world.create();
    await world.done("restore S --as COPY");
    expect((await world.api("STREAM.DELETE.COPY")).success).toBe(true);
    await world.api("STREAM.UPDATE.S", { name: "S", metadata: { "midge.protected": "" } });
    await world.api("STREAM.DELETE.S");
    await world.done(`restore S --at ${time}`);
    expect((await world.api("STREAM.INFO.S")).config).toMatchObject({
      num_replicas: replicas,
      metadata: { "midge.protected": "true" },
    });
    expect(await world.put("s.a", "new")).toBe(3);
  }),
);
