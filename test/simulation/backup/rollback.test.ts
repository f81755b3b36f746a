// Tests `backup rollback` on buckets that are full, values at the size limit, and chosen keys.

import { describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { KeyTable } from "../../../src/backup/key-table.ts";
import { keyValueConfig } from "../../../src/client/bucket-config.ts";
import { numbers } from "../tier/tier-world.ts";
import { BackupWorld, jsonIn } from "./backup-world.ts";

setDefaultTimeout(60_000);

/** The headers and the payload of each key that is not deleted. */
async function valuesOf(world: BackupWorld): Promise<Readonly<Record<string, string>>> {
  const values = new Map<string, string>();
  for (const message of await world.messages("KV_b")) {
    const headers = "hdrs" in message ? atob(String(message.hdrs)) : "";
    const own = headers.split("\r\n").filter((line) => /^(?!Nats-)[\w-]+:/.test(line));
    values.set(message.subject.slice("$KV.b.".length), [...own, atob(message.data ?? "")].join());
  }
  return Object.fromEntries([...values].filter(([, value]) => !value.startsWith("KV-Operation")));
}

async function flood(world: BackupWorld, value: string): Promise<number> {
  for (let count = 0; ; count++) {
    const reply = await world.cluster.client(0).request(`$KV.b.junk${count}`, value);
    if (reply?.body.includes("exceeded")) {
      return count;
    }
  }
}

function smallTable(): Disposable {
  return spyOn(KeyTable.prototype, "isOverfull").mockImplementation(function (this: KeyTable) {
    return this.size > 8;
  });
}

describe.each([1, 3])("a rollback (R%d)", (replicas) => {
  test.each([
    ["large values", { max_bytes: 8000 }, 500, false],
    ["large values, with history", { max_bytes: 8000, max_msgs_per_subject: 5 }, 200, true],
    ["values that are smaller than a marker", { max_bytes: 4000 }, 1, true],
    ["too many keys", { max_msgs: 20 }, 1, true],
  ])("empties a bucket that is flooded with %s", (_, limits, junkBytes, purges) =>
    BackupWorld.play(replicas, 1, async (world) => {
      await world.addStream("KV_b", { ...keyValueConfig("b"), num_replicas: replicas, ...limits });
      for (const key of numbers(1, 5)) {
        await world.put(`$KV.b.${key}`, world.noise(500));
      }
      const before = await valuesOf(world);
      const { time } = await world.create();
      await world.api("STREAM.PURGE.KV_b");
      const added = await flood(world, "x".repeat(junkBytes));
      const markers = new Set<string>();
      using _watcher = world.cluster.client(0).subscribe("$KV.b.>", ({ subject, headers }) => {
        if (headers.includes("DEL")) {
          markers.add(subject);
        }
      });
      const text = await world.done(`rollback b --at ${time}`);
      expect(text).toContain(`${added + 5} keys rolled back, 0 unchanged`);
      expect([text.includes("also purged"), markers.size]).toEqual([purges, added]);
      expect(await valuesOf(world)).toEqual(before);
      expect(await world.done(`rollback b --at ${time}`)).toContain("0 keys rolled back, 5 unch");
    }),
  );

  test("deletes the keys of every share before it puts any", () =>
    BackupWorld.play(replicas, 1, async (world) => {
      using _table = smallTable();
      await world.addStream("KV_b", {
        ...keyValueConfig("b"),
        num_replicas: replicas,
        max_msgs: 40,
      });
      for (const key of numbers(1, 20)) {
        await world.put(`$KV.b.${key}`, `${key}`);
      }
      const before = await valuesOf(world);
      const { time } = await world.create();
      await world.api("STREAM.PURGE.KV_b", { keep: 5 });
      await flood(world, "x");
      const actions = [...Array(35).fill("delete"), ...Array(15).fill("put")];
      for (const flags of ["--dry-run --json", "--json"]) {
        expect(jsonIn(await world.done(`rollback b --at ${time} ${flags}`))).toMatchObject({
          keys: actions.map((action) => ({ action, error: null })),
          unchanged: 5,
        });
      }
      expect(await valuesOf(world)).toEqual(before);
      expect(await world.done(`rollback b --at ${time}`)).toContain("0 keys rolled back, 20 unch");
    }));

  test("restores values at the size limit, and changed headers", () =>
    BackupWorld.play(replicas, 1, async (world) => {
      const config = { ...keyValueConfig("b"), num_replicas: replicas, max_msg_size: 100 };
      await world.addStream("KV_b", config);
      await world.put("$KV.b.large", "x".repeat(100));
      await world.cluster.client(0).request("$KV.b.purged", "x".repeat(83), "A:b\r\n");
      await world.put("$KV.b.typed", "1", "Type: number");
      await world.put("$KV.b.plain", "1");
      await world.put("$KV.b.same", "1", "Type: number");
      const before = await valuesOf(world);
      const { time } = await world.create();
      await world.put("$KV.b.large", "bad");
      await world.api("STREAM.PURGE.KV_b", { filter: "$KV.b.purged" });
      await world.put("$KV.b.typed", "1", "Type: text");
      await world.put("$KV.b.plain", "1", "Type: text");
      await world.put("$KV.b.same", "1", "Nats-Msg-Id: 1\r\nType: number");
      for (const result of ["4 keys rolled back, 1 unchanged", "0 keys rolled back, 5 unchanged"]) {
        expect(await world.done(`rollback b --at ${time}`)).toContain(result);
        expect(await valuesOf(world)).toEqual(before);
      }
    }));
});

test("a rollback does not overwrite a changed key with a value at the size limit", () =>
  BackupWorld.play(1, 1, async (world) => {
    const { cluster, machine } = world;
    await world.addStream("KV_b", { ...keyValueConfig("b"), max_msg_size: 100 });
    await world.put("$KV.b.a", "x".repeat(100));
    const { time } = await world.create();
    await world.put("$KV.b.a", "bad");
    cluster.simulation.network.link(machine.address, cluster.machine(0).address).delayMillis = 200;
    using _race = cluster
      .client(0)
      .subscribe("$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.*", () =>
        world.put("$KV.b.a", "new"),
      );
    expect(await world.failed(`rollback b --at ${time}`)).toContain("changed during the rollback");
    expect(await valuesOf(world)).toEqual({ a: "new" });
  }));

test("a rollback keeps a value that was put before the key's share was read", () =>
  BackupWorld.play(1, 1, async (world) => {
    using _table = smallTable();
    const { cluster, machine } = world;
    await world.addStream("KV_b", keyValueConfig("b"));
    await world.put("$KV.b.a", "good");
    const { time } = await world.create();
    for (const key of ["a", ...numbers(1, 20)]) {
      await world.put(`$KV.b.${key}`, "bad");
    }
    cluster.simulation.network.link(machine.address, cluster.machine(0).address).delayMillis = 200;
    const race = cluster
      .client(0)
      .subscribe("$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.*", () => {
        race[Symbol.dispose]();
        return world.put("$KV.b.a", "new");
      });
    expect(await world.failed(`rollback b --at ${time}`)).toContain("changed during the rollback");
    expect(await valuesOf(world)).toEqual({ a: "new" });
  }));

test("a long list of keys is printed in parts, which form one JSON object", () =>
  BackupWorld.play(1, 1, async (world) => {
    await world.addStream("KV_b", keyValueConfig("b"));
    const { time } = await world.create();
    for (const key of numbers(1, 10_000)) {
      world.cluster.client(0).publish(`$KV.b.${key}`, "");
    }
    await world.put("$KV.b.last", "");
    const { keys, unchanged } = jsonIn(
      await world.done(`rollback b --at ${time} --dry-run --json`),
    );
    expect([keys.length, keys.at(-1).key, unchanged]).toEqual([10_001, "last", 0]);
  }));

test("the errors lead from a deleted bucket to the command and the name that restore it", () =>
  BackupWorld.play(1, 1, async (world) => {
    await world.addStream("KV_b", keyValueConfig("b"));
    const { time } = await world.create();
    await world.api("STREAM.DELETE.KV_b");
    for (const [words, advice] of [
      ["rollback KV_b", "rollback takes the name of the bucket, which is b"],
      ["rollback b", "bucket b does not exist: use backup restore with its stream KV_b"],
      ["restore b", "has no stream b: the stream of that bucket is KV_b"],
    ] as const) {
      expect(await world.failed(`${words} --at ${time}`)).toContain(advice);
    }
    await world.done(`restore KV_b --at ${time}`);
  }));

test("a rollback with --keys changes no other key", () =>
  BackupWorld.play(1, 1, async (world) => {
    await world.addStream("KV_b", keyValueConfig("b"));
    await world.put("$KV.b.app.color", "good");
    await world.put("$KV.b.user.name", "old");
    const { time } = await world.create();
    for (const key of ["app.color", "app.added", "user.name", "user.added"]) {
      await world.put(`$KV.b.${key}`, "new");
    }
    expect((await world.run(`rollback b --at ${time} --keys >.a`)).text).toContain("--keys takes");
    expect(jsonIn(await world.done(`rollback b --at ${time} --keys app.> --json`)).keys).toEqual([
      { key: "app.added", action: "delete", error: null },
      { key: "app.color", action: "put", error: null },
    ]);
    expect(await valuesOf(world)).toEqual({
      "app.color": "good",
      "user.name": "new",
      "user.added": "new",
    });
  }));
