// The `tier` command lists the streams in the bucket, and restores one after its servers were lost,
// or next to them.

import { describe, expect, test } from "bun:test";
import { emptyAccount, unlimitedJetStream } from "../../../src/config/options/options.ts";
import { seeds } from "../../support/seeds.ts";
import { copies, fill, loseAll, tier } from "./tier-operator.ts";
import { bodyOf, keepNothing, numbers, TierWorld, tierOptions } from "./tier-world.ts";

function play(
  servers: number,
  story: (world: TierWorld) => Promise<void>,
  jetStream: object = {},
): Promise<void> {
  const world = TierWorld.of(servers, 1, jetStream);
  return world.cluster.play(async () => {
    await world.create({ num_replicas: servers, compression: "s2" });
    await fill(world, 3, servers);
    await story(world);
  });
}

describe.each([1, 3])("with %i replicas", (replicas) => {
  test("a stream is restored from its indexes, without its removed messages", () =>
    play(replicas, async (world) => {
      await world.api("STREAM.PURGE.S", { seq: 13 });
      await world.api("STREAM.MSG.DELETE.S", { seq: 15, no_erase: true });
      await world.api("STREAM.MSG.DELETE.S", { seq: 30, no_erase: true });
      await world.update({ description: "changed" });
      // By then, the index file of the purged object is deleted.
      await world.cluster.pause(15_000);
      const before = JSON.parse(await world.api("STREAM.INFO.S"));
      const indexes = world.tiers[0]?.objects.map(({ indexSize }) => indexSize);
      await loseAll(world);
      expect(await tier(world, "list")).toMatch(/^0 STREAM .*\nS +\w{16} +\S+ +16 +\S+ K?B +30 /);
      world.bucket.requests.length = 0;
      expect(await tier(world, "restore S")).toContain("16 messages up to sequence 30\n");
      const downloads = world.bucket.requests.filter(({ method }) => method === "getRange");
      expect(downloads.map(({ bytes }) => bytes)).toEqual(indexes ?? []);
      await world.untilRemote(replicas);
      const after = JSON.parse(await world.api("STREAM.INFO.S"));
      expect([after.config, after.created]).toEqual([before.config, before.created]);
      expect(after.state).toMatchObject({ first_seq: 13, bytes: before.state.bytes });
      await world.publish(2);
      await world.untilRemote(replicas);
      await world.restartAll();
      await world.expectMessages([13, 14, ...numbers(16, 29), 31, 32]);
      expect(await tier(world, "restore S")).toContain("1 the bucket has several copies");
    }));

  test("an emptied stream continues after its last sequence", () =>
    play(replicas, async (world) => {
      await world.api("STREAM.PURGE.S");
      await world.cluster.pause(3000);
      await loseAll(world);
      expect(await tier(world, "restore S")).toContain("0 messages up to sequence 30\n");
      expect(JSON.parse(await world.api("STREAM.INFO.S")).state.first_seq).toBe(31);
    }));

  test("a restore is invisible until it ends, and can be repeated after a crash", () =>
    play(replicas, async (world) => {
      const { cluster, bucket } = world;
      await loseAll(world);
      let reads = 0;
      bucket.onRequest = ({ method }) => (method === "getRange" && ++reads === 3 ? "stall" : null);
      cluster.client(0).publish("$JS.API.STREAM.TIER.RESTORE.S", "", "unused");
      await world.until("an index is being read", () => reads >= 3);
      await cluster.pause(500);
      expect(await world.refusal("STREAM.INFO.S", {})).toBe("stream not found");
      expect((await cluster.client(0).request("s.1", "early"))?.body ?? "").toBe("");
      for (const at of cluster.alive) {
        cluster.losePower(at);
        cluster.start(at);
      }
      expect(await world.api("STREAM.NAMES")).not.toContain('"S"');
      expect(await tier(world, "restore S")).toContain("30 messages up to sequence 30\n");
      await world.expectMessages(numbers(1, 30));
      expect(await copies(world)).toHaveLength(2);
    }));

  test("the lost copy keeps its objects until it is released", () =>
    play(replicas, async (world) => {
      const [{ copy: lost } = { copy: "" }] = await copies(world);
      await loseAll(world);
      await tier(world, "restore S");
      await world.untilRemote(replicas);
      await world.api("STREAM.PURGE.S", { seq: 11 });
      await world.cluster.pause(3000);
      expect(world.objectKeys).toHaveLength(3);
      const own = world.tiers[0]?.archive?.owner;
      for (const at of world.cluster.alive) {
        expect(await tier(world, `release S --copy ${own} --force`, at)).toContain(
          "belongs to the running stream",
        );
      }
      expect(await tier(world, `release S --copy ${lost}`)).toContain("1 the copy may be in use");
      expect(await tier(world, `release S --copy ${lost} --force`)).toStartWith("0 ");
      await world.untilSwept();
      await world.expectMessages(numbers(11, 30));
      await world.api("STREAM.DELETE.S");
      await world.until("the bucket is empty", () => world.bucket.objects.size === 0);
    }));

  test("the lost copy of a protected stream can be released", () =>
    play(replicas, async (world) => {
      await world.update({ metadata: { ...keepNothing, "midge.protected": "true" } });
      await world.cluster.pause(3000);
      const [{ copy: lost } = { copy: "" }] = await copies(world);
      await loseAll(world);
      await tier(world, "restore S");
      await world.untilRemote(replicas);
      expect(await tier(world, `release S --copy ${lost} --force`)).toStartWith("0 ");
      await world.untilSwept();
      expect((await copies(world)).map(({ copy }) => copy === lost)).toEqual([false]);
      await world.expectMessages(numbers(1, 30));
      expect(await world.refusal("STREAM.DELETE.S", {})).toContain("midge.protected");
    }));

  test("a copy can be released without a restore", () =>
    play(replicas, async (world) => {
      await loseAll(world);
      const [{ copy } = { copy: "" }] = await copies(world);
      expect(await tier(world, `release S --copy ${copy} --force`)).toStartWith("0 ");
      await world.until("the bucket is empty", () => world.bucket.objects.size === 0);
      expect(await tier(world, "restore S")).toBe("1 the bucket has no stream of this name");
    }));
});

test("a slow restore prints each step of its progress once", () =>
  play(1, async (world) => {
    await fill(world, 9);
    await loseAll(world);
    world.bucket.latencyMillis = 2500;
    const lines = (await tier(world, "restore S")).match(/read \d+ of \d+ indexes/g);
    expect(lines).toEqual(["read 8 of 12 indexes", "read 12 of 12 indexes"]);
  }));

test("a replicated stream is restored on a standalone server, through a faulty bucket", () =>
  play(3, async (world) => {
    const { cluster } = world;
    for (const at of cluster.alive) {
      cluster.wipe(at);
    }
    cluster.start(0, { cluster: null });
    await world.api("STREAM.NAMES");
    Object.assign(world.bucket, { faultOneIn: 4, latencyMillis: 400 });
    expect(await tier(world, "restore S")).toMatch(/^0 (?!.*read 0 of).*30 messages/s);
    await world.expectMessages(numbers(1, 30));
  }));

test.each([0, 1])(
  "two servers that share objects do not damage each other (server %i deletes first)",
  (first) =>
    play(1, async (world) => {
      const { cluster } = world;
      const ask = (at: number, subject: string, body: object | string = ""): Promise<string> =>
        cluster.ask(at, subject, body, (reply) =>
          /^$|"error"/.test(reply.body) ? null : reply.body,
        );
      cluster.start(1);
      await ask(1, "$JS.API.STREAM.NAMES");
      expect(await tier(world, "restore S", 1)).toStartWith("0 ");
      await ask(0, "s.0", "only at 0");
      await ask(1, "s.0", "only at 1");
      await cluster.pause(3000);
      await ask(first, "$JS.API.STREAM.PURGE.S", { seq: 21 });
      await cluster.pause(40_000);
      await ask(first, "$JS.API.STREAM.DELETE.S");
      await cluster.pause(40_000);
      expect(world.objectKeys).toHaveLength(4);
      for (const [seq, body] of [
        [1, bodyOf(1)],
        [25, bodyOf(25)],
        [31, `only at ${1 - first}`],
      ] as const) {
        const { message } = JSON.parse(await ask(1 - first, "$JS.API.STREAM.MSG.GET.S", { seq }));
        expect(atob(message.data)).toBe(body);
      }
      await ask(1 - first, "$JS.API.STREAM.DELETE.S");
      await world.until("the bucket is empty", () => world.bucket.objects.size === 0);
    }),
);

test("objects that the source deletes during a restore are left out", () =>
  play(1, async (world) => {
    const { cluster, bucket } = world;
    cluster.start(1);
    await cluster.pause(100);
    bucket.onRequest = ({ method, from }) => {
      if (method === "put" && from === cluster.machine(1).address) {
        bucket.onRequest = () => null;
        void world.api("STREAM.PURGE.S", { seq: 15 });
        return "stall";
      }
      return null;
    };
    expect(await tier(world, "restore S", 1)).toContain("16 messages up to sequence 30\n");
    cluster.kill(0);
    await world.expectMessages(numbers(15, 30));
  }));

test("an encrypted stream needs its key, as key or as prev_key", () =>
  play(
    1,
    async (world) => {
      expect(world.objectsWith("s.>")).toEqual([]);
      await loseAll(world, { key: "other" });
      expect(await tier(world, "list")).toContain("matches neither key nor prev_key");
      expect(await tier(world, "restore S")).toMatch(
        /^1 restore failed: .* matches neither key nor prev_key/,
      );
      await loseAll(world, { key: null });
      expect(await tier(world, "restore S")).toContain("no JetStream key is configured");
      await loseAll(world, { key: "other", previousKey: "original" });
      expect(await tier(world, "restore S")).toStartWith("0 ");
      await world.expectMessages(numbers(1, 30));
    },
    { key: "original" },
  ));

test("a damaged index fails the restore and leaves nothing, unless it may be skipped", () =>
  play(1, async (world) => {
    await loseAll(world);
    const before = world.bucket.keys();
    const key = world.objectKeys.find((one) => one.includes("-11-")) ?? "";
    world.bucket.corrupt(key, -20);
    expect(await tier(world, "restore S")).toContain("with the sequences 11 to 20, is damaged");
    await world.cluster.pause(1000);
    // The list of owners stays as long as the archive.
    expect(world.bucket.keys().filter((one) => !one.endsWith("/owners"))).toEqual(before);
    expect(await tier(world, "restore S --skip-damaged")).toContain("without 1 damaged object");
    await world.expectMessages([...numbers(1, 10), ...numbers(21, 30)]);
  }));

test("a damaged manifest and an outage are not reported as an absent stream", () =>
  play(1, async (world) => {
    await loseAll(world);
    world.bucket.isDown = true;
    expect(await tier(world, "list")).toMatch(/^1 cannot list .*503/);
    expect(await tier(world, "restore S")).toMatch(/^1 cannot list .*503/);
    world.bucket.isDown = false;
    for (const kind of ["/page-", "/root-"]) {
      world.bucket.corrupt(world.bucket.keys(kind)[0] ?? "", 30);
      expect(await tier(world, "restore S")).toMatch(new RegExp(`^1 .*${kind}.* is damaged`));
    }
  }));

test("an account sees and restores only its own streams", () =>
  play(1, async (world) => {
    const { cluster } = world;
    const users = [
      { name: "b", password: "b", nkey: null, permissions: null, allowedConnectionTypes: [] },
    ];
    cluster.wipe(0);
    cluster.start(0, {
      accounts: [{ ...emptyAccount("B"), users, jetStream: unlimitedJetStream }],
    });
    await cluster.pause(100);
    const login = "--user b --password b";
    expect(await tier(world, `list ${login}`)).toBe(
      "0 s3://bucket/p has no streams of this account\n",
    );
    expect(await tier(world, `restore S ${login}`)).toBe("1 the bucket has no stream of this name");
  }));

test.each([
  ["mirror", { mirror: { name: "O" } }],
  ["sources", { sources: [{ name: "O" }] }],
])(
  "a restored stream continues from its %s without a gap or a repeated message",
  async (_, origin) => {
    const world = TierWorld.of(1);
    const { cluster, bucket } = world;
    await cluster.play(async () => {
      await world.api("STREAM.CREATE.O", { name: "O", subjects: ["s.>"] });
      await world.create({ subjects: [], ...origin });
      await fill(world, 2);
      await world.api("STREAM.PURGE.S");
      await cluster.pause(2000);
      // The manifest is written again, but these messages are not uploaded.
      bucket.onRequest = ({ method, key }) =>
        method === "put" && key.includes("/objects/") ? "denied" : null;
      await world.publish(10);
      await cluster.pause(2000);
      await world.update({ description: "changed" });
      await cluster.pause(2000);
      const saved = [...bucket.objects];
      await world.api("STREAM.DELETE.S");
      await cluster.pause(1000);
      cluster.kill(0);
      cluster.machine(0).disk.remove("/data/jetstream/.deletions");
      for (const [key, bytes] of saved) {
        bucket.objects.set(key, bytes);
      }
      cluster.start(0);
      await world.api("STREAM.NAMES");
      expect(await tier(world, "restore S")).toContain("up to sequence");
      await cluster.pause(5000);
      await world.expectMessages(numbers(21, 30));
    });
  },
);

test("a sealed stream with unusual characters in its name is restored", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    const name = "a=41%+&";
    const config = { name, subjects: ["s.>"], metadata: keepNothing };
    await world.api(`STREAM.CREATE.${name}`, config);
    await world.publish(10);
    await world.api(`STREAM.UPDATE.${name}`, { ...config, sealed: true });
    await world.cluster.pause(4000);
    await loseAll(world);
    expect(await copies(world)).toMatchObject([{ name }]);
    expect(await tier(world, `restore ${name}`)).toStartWith("0 ");
    expect(JSON.parse(await world.api(`STREAM.INFO.${name}`)).config.sealed).toBe(true);
    await world.expectMessages(numbers(1, 10), name);
  });
});

test("a position that is not recorded is found in more remote messages than the cache can store", async () => {
  const world = TierWorld.of(1, 1, tierOptions({ cacheBytes: 1 }));
  const { cluster } = world;
  await cluster.play(async () => {
    await world.api("STREAM.CREATE.O", { name: "O", subjects: ["s.>"] });
    await world.create({ subjects: ["own"], sources: [{ name: "O" }] });
    await world.publish(1);
    await cluster.pause(1000);
    for (let count = 0; count < 20; count++) {
      await cluster.client(0).request("own", "x".repeat(500_000));
    }
    await world.untilRemote(1);
    await cluster.stop(0);
    const { disk } = cluster.machine(0);
    for (const [path] of [...disk.files()].filter(([name]) => name.includes("/S/origins"))) {
      disk.remove(path);
    }
    cluster.start(0);
    await world.api("STREAM.INFO.S");
    await cluster.pause(100);
    await world.until("the positions are known", () => world.leader[1].origins.encoded() !== null);
    expect(world.leader[1].origins.state()?.[1]).toMatchObject([
      [expect.any(String), 1, expect.any(String), 0, 0, { history: undefined }],
    ]);
    expect(world.downloads).toBeGreaterThan(10);
  });
});

test.each(seeds(6))(
  "a restore beside a source that purges and rewrites, through faults, is readable (seed %i)",
  async (seed) => {
    const world = TierWorld.of(1, seed);
    const { cluster, bucket } = world;
    const { random } = cluster.simulation;
    await cluster.play(async () => {
      await world.create();
      await fill(world, 6);
      cluster.start(1);
      await cluster.pause(100);
      const latencyMillis = 10 + random.below(300);
      Object.assign(bucket, {
        faultOneIn: 8,
        timeoutMillis: 700,
        maxLateMillis: 5000,
        latencyMillis,
      });
      const changes = (async (): Promise<void> => {
        for (let step = 1; step <= 4; step++) {
          await cluster.pause(random.below(2500));
          await world.api("STREAM.PURGE.S", { seq: 8 * step });
          const erasure = JSON.stringify({ seq: 35 + 5 * step });
          cluster.client(0).publish("$JS.API.STREAM.MSG.DELETE.S", erasure, "unused");
        }
      })();
      expect(await tier(world, "restore S", 1)).toStartWith("0 ");
      await changes;
      bucket.faultOneIn = 0;
      await world.api("STREAM.DELETE.S");
      await cluster.pause(40_000);
      cluster.kill(0);
      const store = world.replicas.get(1)?.store;
      const present = numbers(1, 60).filter((sequence) => store?.isPresent(sequence));
      expect(present).toContainValues(
        numbers(32, 60).filter((n) => n < 40 || n === 60 || n % 5 !== 0),
      );
      await world.expectMessages(present);
      await world.api("STREAM.DELETE.S");
      await world.until("the bucket is empty", () => bucket.objects.size === 0);
    });
  },
);

test("the command waits for a slow bucket, but not for a server that ignores its requests", async () => {
  const world = TierWorld.of(1);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.api("INFO");
    let stalls = 2;
    bucket.onRequest = () => (stalls-- > 0 ? "stall" : null);
    expect(await tier(world, "list")).toContain("has no streams");
    await cluster.stop(0);
    cluster.start(0, { jetStream: { ...cluster.options(0).jetStream, isEnabled: false } });
    await cluster.pause(3000);
    using _ = cluster.client(0).subscribe("$JS.API.>", () => undefined);
    await cluster.pause(100);
    expect(await tier(world, "list")).toContain("a release without this command");
  });
});
