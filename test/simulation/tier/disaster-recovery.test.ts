// After the loss of all servers, one command brings back an account's tiered streams and their
// durable consumers, whatever the bucket allows.

import { describe, expect, test } from "bun:test";
import { copies, fill, loseAll, start, tier } from "./tier-operator.ts";
import { inquiryMillis, keepNothing, numbers, TierWorld, tierOptions } from "./tier-world.ts";

function play(servers: number, story: (world: TierWorld) => Promise<void>): Promise<void> {
  const world = TierWorld.of(servers, 1, { key: "secret" });
  return world.cluster.play(async () => {
    await world.create({ num_replicas: servers });
    await fill(world, 2, servers);
    await story(world);
  });
}

async function addConsumer(world: TierWorld, name: string, more: object = {}): Promise<void> {
  const config = { durable_name: name, ack_policy: "explicit", ack_wait: 3600e9, ...more };
  await world.api(`CONSUMER.CREATE.S.${name}`, { stream_name: "S", config });
}

/**
 * Pulls what the consumer has, acknowledges the chosen messages, and returns the stream sequences
 * in ascending order.
 */
async function drain(
  { cluster }: TierWorld,
  consumer: string,
  isAcked: (sequence: number) => boolean = () => true,
): Promise<readonly number[]> {
  const client = cluster.client(0);
  const sequences: number[] = [];
  using _ = client.subscribe("pulled", ({ reply }) => {
    const sequence = Number(reply.split(".").at(-4));
    if (sequence > 0) {
      sequences.push(sequence);
      if (isAcked(sequence)) {
        client.publish(reply, "+ACK");
      }
    }
  });
  const pull = JSON.stringify({ batch: 1000, expires: 1e9 });
  client.publish(`$JS.API.CONSUMER.MSG.NEXT.${consumer}`, pull, "pulled");
  await cluster.pause(1500);
  return sequences.sort((one, other) => one - other);
}

function refuseObjects({ bucket }: TierWorld): void {
  bucket.onRequest = ({ method, key }) =>
    method === "put" && key.includes("/objects/") ? "denied" : null;
}

describe.each([1, 3])("with %i servers", (servers) => {
  test("one command restores all streams with their durable consumers and positions", () =>
    play(servers, async (world) => {
      const { cluster } = world;
      await world.api("STREAM.CREATE.T", { name: "T", subjects: ["t"], metadata: keepNothing });
      await cluster.client(0).request("t", "of T");
      await addConsumer(world, "gaps", { num_replicas: servers });
      await addConsumer(world, "filtered", { filter_subject: "s.0" });
      await addConsumer(world, "deleted");
      await addConsumer(world, "new", { deliver_policy: "new" });
      const ephemeral = { ack_policy: "none", inactive_threshold: 3600e9 };
      await world.api("CONSUMER.CREATE.S", { stream_name: "S", config: ephemeral });
      await drain(world, "S.gaps", (sequence) => sequence % 7 !== 0);
      await drain(world, "S.filtered");
      await world.api("CONSUMER.DELETE.S.deleted");
      await fill(world, 1, servers);
      await cluster.pause(2000);
      expect(world.bucket.keys("/consumers-")).toHaveLength(1);
      expect(world.objectsWith("filtered")).toEqual([]);
      const before = JSON.parse(await world.api("CONSUMER.INFO.S.gaps"));
      await loseAll(world);
      expect(await tier(world, "restore --all")).toMatch(
        /^0 .*restored S .* 3 consumers, 30 messages.*restored T .* 0 consumers, 1 message /s,
      );
      await world.untilRemote(servers);
      await world.restartAll();
      const after = JSON.parse(await world.api("CONSUMER.INFO.S.gaps"));
      expect([after.config, after.created]).toEqual([before.config, before.created]);
      expect(await drain(world, "S.gaps")).toEqual([7, 14, ...numbers(21, 30)]);
      expect(await drain(world, "S.filtered")).toEqual([21, 24, 27, 30]);
      expect(await drain(world, "S.new")).toEqual(numbers(21, 30));
      expect(await tier(world, "restore --all")).toStartWith("0 S exists already\nT exists");

      // The restored streams save their consumers too.
      await cluster.pause(inquiryMillis + 3000);
      await loseAll(world);
      expect(await tier(world, "restore --all")).toMatch(/^1 .*--latest.*2 of 2 streams/s);
      expect(await tier(world, "restore --all --latest")).toStartWith("0 ");
      expect(await drain(world, "S.gaps")).toEqual([]);
    }));

  test("a consumer that was ahead of the uploads receives the messages that reuse those sequences", () =>
    play(servers, async (world) => {
      await addConsumer(world, "C");
      refuseObjects(world);
      await world.publish(10);
      await drain(world, "S.C", (sequence) => sequence % 9 !== 0);
      await world.cluster.pause(3000);
      await loseAll(world);
      world.bucket.onRequest = () => null;
      expect(await tier(world, "restore --all")).toContain("20 messages up to sequence 20");
      await world.publish(10);
      expect(await drain(world, "S.C")).toEqual([9, 18, ...numbers(21, 30)]);
    }));

  test("a stream is restored under another name next to its original, and again from that copy", () =>
    play(servers, async (world) => {
      await addConsumer(world, "C");
      await drain(world, "S.C", (sequence) => sequence !== 3);
      await world.cluster.pause(3000);
      expect(await tier(world, "restore S --as R")).toMatch(/^1 subjects overlap.*--subjects/);
      expect(await tier(world, "restore S --as R --subjects r,q")).toMatch(
        /restored R as copy.*keep their filters/s,
      );
      expect((await world.cluster.client(0).request("q", "own"))?.body).toContain('"seq":21');
      await world.api("STREAM.DELETE.S");
      await world.cluster.pause(5000);
      expect(await copies(world)).toMatchObject([{ name: "R", last_seq: 21 }]);
      await loseAll(world);
      expect(await tier(world, "restore S")).toContain("no stream of this name");
      expect(await tier(world, "restore R")).toContain("1 consumer, 21 messages");
      expect(await drain(world, "R.C")).toEqual([3, 21]);
    }));

  test("a protected stream is restored with its protection, and a renamed copy without it", () =>
    play(servers, async (world) => {
      await world.update({ metadata: { ...keepNothing, "midge.protected": "true" } });
      await world.cluster.pause(3000);
      await loseAll(world);
      expect(await tier(world, "restore S")).toStartWith("0 ");
      expect(await world.refusal("STREAM.DELETE.S", {})).toContain("midge.protected");
      expect(await tier(world, "restore S --as R --subjects r --latest")).toStartWith("0 ");
      expect(await world.refusal("STREAM.DELETE.R", {})).toBe("no error");
    }));

  test("a restore under another name warns of the original's messages that are not uploaded", () =>
    play(servers, async (world) => {
      expect(await tier(world, "restore S --as Q --subjects q")).toMatch(/^0 (?!.*warning)/s);
      refuseObjects(world);
      await world.publish(10);
      expect(await tier(world, "restore S --as R --subjects r")).toMatch(
        /^0 .*up to sequence 20\nwarning: S is at sequence 30;/s,
      );
    }));

  test("an upload on request includes the latest messages and acknowledgements", () =>
    play(servers, async (world) => {
      await addConsumer(world, "C");
      await world.publish(3);
      await drain(world, "S.C", (sequence) => sequence !== 22);
      await world.publish(1);
      expect(await tier(world, "upload S")).toBe("0 uploaded S up to sequence 24\n");
      expect(await copies(world)).toMatchObject([{ last_seq: 24 }]);
      await loseAll(world);
      expect(await tier(world, "restore S")).toContain("1 consumer, 24 messages");
      expect(await drain(world, "S.C")).toEqual([22, 24]);
    }));

  test("an upload on request fails with a reason, and the stream continues", () =>
    play(servers, async (world) => {
      await world.api("STREAM.CREATE.L", { name: "L" });
      expect(await tier(world, "upload L")).toMatch(/^1 .*not tiered/);
      expect(await tier(world, "upload M")).toMatch(/^1 .*not found/);
      world.bucket.isDown = true;
      await world.publish(1);
      expect(await tier(world, "upload S")).toStartWith("1 cannot upload to the bucket: ");
      world.bucket.isDown = false;
      await world.publish(1);
      expect(await tier(world, "upload S")).toContain("up to sequence 22");
    }));

  test("a key-value store is not restored as another store, in which clients would find no keys", () =>
    play(servers, async (world) => {
      await world.api("STREAM.CREATE.KV_a", {
        name: "KV_a",
        subjects: ["$KV.a.>"],
        metadata: keepNothing,
      });
      await world.cluster.pause(1000);
      expect(await tier(world, "upload KV_a")).toContain("up to sequence 0");
      expect(await tier(world, "restore KV_a --as KV_b --subjects b")).toMatch(
        /^1 .*cannot be renamed/,
      );
      expect(await tier(world, "restore KV_a --as B --subjects b")).toStartWith("0 ");
    }));

  test("a restore needs only read access, and the stream uploads once it may write", () =>
    play(servers, async (world) => {
      const { bucket } = world;
      await loseAll(world);
      bucket.onRequest = ({ method }) => (["put", "delete"].includes(method) ? "denied" : null);
      expect(await tier(world, "restore S")).toMatch(/^0 .*20 messages.*read-only/s);
      await world.publish(10);
      await world.restartAll();
      await world.expectMessages(numbers(1, 30));
      bucket.onRequest = () => null;
      await world.untilRemote(servers);
      await world.cluster.pause(3000);
      expect((await copies(world)).map((copy) => copy.last_seq).sort()).toEqual([20, 30]);
    }));

  test("a stream that is restored in a bucket that refuses deletions uploads", () =>
    play(servers, async (world) => {
      world.bucket.onRequest = ({ method }) => (method === "delete" ? "denied" : null);
      await addConsumer(world, "C");
      await drain(world, "S.C");
      await fill(world, 1, servers);
      await world.cluster.pause(15_000);
      await loseAll(world);
      expect(await tier(world, "restore S")).toContain("1 consumer, 30 messages");
      await fill(world, 1, servers);
      expect(await drain(world, "S.C")).toEqual(numbers(21, 40));
    }));
});

test("a restore outlasts ten seconds of 503 at any of its requests", () =>
  play(1, async (world) => {
    const { bucket, cluster } = world;
    await addConsumer(world, "C");
    await cluster.pause(2000);
    await loseAll(world);
    const { time } = cluster.simulation;
    // The first request of each kind begins an outage.
    const seen = new Set<string>();
    let endMillis = 0;
    bucket.onRequest = ({ method, key }) => {
      const kind = `${method} ${/root-|page-|consumers-|objects/.exec(key)}`;
      if (time.monotonicMillis() >= endMillis && !seen.has(kind)) {
        seen.add(kind);
        endMillis = time.monotonicMillis() + 10_000;
      }
      return time.monotonicMillis() < endMillis ? "unavailable" : null;
    };
    expect(await tier(world, "restore --all")).toMatch(/^0 .*1 consumer, 20 messages/s);
    expect(seen.size).toBeGreaterThan(6);
  }));

test("a consumer receives a restored message whose replacement it had acknowledged, but which was lost", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await world.create({ max_msgs_per_subject: 1 });
    await addConsumer(world, "C");
    await fill(world, 1);
    refuseObjects(world);
    await world.publish(3);
    expect(await drain(world, "S.C")).toEqual([11, 12, 13]);
    await world.cluster.pause(15_000);
    await loseAll(world);
    await tier(world, "restore S");
    expect(await drain(world, "S.C")).toEqual([8, 9, 10]);
  });
});

test("positions advance while publishers keep replacing messages", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await world.create({ max_msgs: 40 });
    await addConsumer(world, "C");
    let isPublishing = true;
    const publishing = (async (): Promise<void> => {
      while (isPublishing) {
        await world.publish(1);
        await world.cluster.pause(50);
      }
    })();
    for (let round = 0; round < 10; round++) {
      await drain(world, "S.C");
    }
    const saved = new Map(world.bucket.objects);
    isPublishing = false;
    await publishing;
    await loseAll(world);
    world.bucket.objects.clear();
    for (const [key, bytes] of saved) {
      world.bucket.objects.set(key, bytes);
    }
    await tier(world, "restore S");
    const { ack_floor: floor } = JSON.parse(await world.api("CONSUMER.INFO.S.C"));
    expect(floor.stream_seq).toBeGreaterThan(world.published / 2);
  });
});

test("a clean stop saves the positions", async () => {
  const world = TierWorld.of(1, 1, tierOptions({ maxUploadDelayMillis: 300_000 }));
  await world.cluster.play(async () => {
    await world.create();
    await world.publish(10);
    await world.cluster.pause(2000);
    await addConsumer(world, "C");
    await drain(world, "S.C", (sequence) => sequence !== 4);
    await world.cluster.stop(0);
    start(world, 1);
    await world.cluster.pause(1000);
    expect(await tier(world, "restore --all", 1)).toContain("1 consumer, 10 messages");
    const info = JSON.parse(await world.api("CONSUMER.INFO.S.C"));
    expect(info).toMatchObject({
      num_ack_pending: 1,
      ack_floor: { stream_seq: 3 },
      num_pending: 0,
    });
  });
});

test("a consumer with too many unacknowledged messages restarts at its ack floor", () =>
  play(1, async (world) => {
    const { cluster } = world;
    await addConsumer(world, "C", { max_ack_pending: -1 });
    await drain(world, "S.C", (sequence) => sequence <= 5);
    for (let count = 0; count < 10_100; count++) {
      cluster.client(0).publish("s.0", "");
    }
    using _ = cluster.client(0).subscribe("unread", () => undefined);
    cluster.client(0).publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "10100", "unread");
    await cluster.pause(5000);
    expect(await world.api("CONSUMER.INFO.S.C")).toContain('"num_ack_pending":10115');
    await loseAll(world);
    await tier(world, "restore S");
    const info = JSON.parse(await world.api("CONSUMER.INFO.S.C"));
    expect(info).toMatchObject({ delivered: { stream_seq: 5 }, num_pending: 10_115 });
  }));

test("damaged consumers fail the restore, unless they are left out", () =>
  play(1, async (world) => {
    await addConsumer(world, "C");
    await world.cluster.pause(2000);
    await loseAll(world);
    world.bucket.corrupt(world.bucket.keys("/consumers-")[0] ?? "", 40);
    expect(await tier(world, "restore S")).toMatch(/^1 .*consumers, is damaged/);
    expect(await tier(world, "restore S --no-consumers")).toContain("0 consumers, 20 messages");
  }));

test("the consumers are saved again if their file has vanished", () =>
  play(1, async (world) => {
    await addConsumer(world, "C");
    await drain(world, "S.C", (sequence) => sequence !== 4);
    await world.cluster.pause(2000);
    expect(world.bucket.objects.delete(world.bucket.keys("/consumers-")[0] ?? "")).toBe(true);
    await world.cluster.pause(40_000);
    await loseAll(world);
    expect(await tier(world, "restore S")).toContain("1 consumer, 20 messages");
    expect(await drain(world, "S.C")).toEqual([4]);
  }));

test("a stream whose root is missing from a listing is not left out silently", () =>
  play(1, async (world) => {
    await world.api("STREAM.CREATE.T", { name: "T", metadata: keepNothing });
    await world.cluster.pause(2000);
    await loseAll(world);
    world.bucket.hidesEntry = (key) => /\/S\/.*\/root-/.test(key);
    expect(await tier(world, "restore --all")).toMatch(
      /^1 cannot restore S: .*no root.*restored T /s,
    );
    world.bucket.hidesEntry = () => false;
    expect(await tier(world, "restore --all")).toMatch(/^0 restored S .*20 messages/);
  }));

test("a stream that cannot be restored does not stop the others", () =>
  play(1, async (world) => {
    await world.api("STREAM.CREATE.T", { name: "T", metadata: keepNothing });
    await world.cluster.pause(2000);
    await loseAll(world);
    await world.create();
    expect(await tier(world, "restore --all")).toMatch(
      /^1 cannot restore S: .* created again.*restored T .*1 of 2 streams are not restored: S$/s,
    );
  }));

test("a copy that has missed a key rotation opens with the key of one that has not", () =>
  play(1, async (world) => {
    const [{ copy } = { copy: "" }] = await copies(world);
    await loseAll(world, { key: "new", previousKey: "secret" });
    await tier(world, "restore S");
    await fill(world, 1);
    start(world, 1, { key: "new" });
    await world.cluster.pause(1000);
    expect(await tier(world, `restore S --copy ${copy}`, 1)).toContain("20 messages");
  }));
