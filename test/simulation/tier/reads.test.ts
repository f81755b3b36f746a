// Every kind of reader gets the same results from remote messages as from local ones, waits during
// an outage, and is told about damage.

import { describe, expect, test } from "bun:test";
import { isStatus, type Received, type SimulatedClient } from "../host/simulated-client.ts";
import { bodyOf, keepNothing, numbers, TierWorld, tierOptions } from "./tier-world.ts";

/** They fill five blocks. */
const count = 1000;
/** After this pause, the server's cache of downloads is empty. */
const idleMillis = 35_000;

type Reader = (world: TierWorld) => Promise<readonly unknown[]>;

const clientOf = (world: TierWorld): SimulatedClient => world.cluster.client(0);
const seen = ({ headers, body }: Received): string => `${headers}${body}`;

/** Collects what arrives on a subject, without flow control requests and heartbeats. */
function inboxOf(world: TierWorld, subject: string): Disposable & { readonly all: Received[] } {
  const all: Received[] = [];
  const subscription = clientOf(world).subscribe(subject, (message) => {
    if (message.headers.includes("FlowControl")) {
      clientOf(world).publish(message.reply, "");
    } else if (!message.headers.includes("Heartbeat")) {
      all.push(message);
    }
  });
  return { all, [Symbol.dispose]: () => subscription[Symbol.dispose]() };
}

async function createConsumer(world: TierWorld, config: object): Promise<number> {
  const whole = { durable_name: "C", ack_policy: "none", ...config };
  const created = await world.api("CONSUMER.CREATE.S.C", { stream_name: "S", config: whole });
  return JSON.parse(created).num_pending;
}

function consumer(
  config: object,
  wanted: number,
  onMessage?: (message: Received) => string,
): Reader {
  return async (world) => {
    using inbox = inboxOf(world, "in");
    using _ = clientOf(world).subscribe("in", (message) => {
      if (onMessage !== undefined && !isStatus(message)) {
        clientOf(world).publish(message.reply, onMessage(message));
      }
    });
    await createConsumer(world, config);
    if (!("deliver_subject" in config)) {
      const request = JSON.stringify({ batch: wanted, no_wait: onMessage === undefined });
      clientOf(world).publish("$JS.API.CONSUMER.MSG.NEXT.S.C", request, "in");
    }
    // A consumer that waited for retry timers instead of downloads would need longer.
    await world.until("all messages arrived", () => inbox.all.length >= wanted, 500);
    await world.api("CONSUMER.DELETE.S.C");
    return inbox.all.slice(0, wanted).map((one) => `${one.subject} ${one.reply} ${seen(one)}`);
  };
}

function get(subject: string, body: object | null, replies = 1): Reader {
  return async (world) => {
    using inbox = inboxOf(world, "in");
    clientOf(world).publish(`$JS.API.${subject}`, body === null ? "" : JSON.stringify(body), "in");
    await world.until("the get was answered", () => inbox.all.length >= replies, 5000);
    return inbox.all.map(seen);
  };
}

function copy(config: object): Reader {
  return async (world) => {
    await world.api("STREAM.CREATE.COPY", { name: "COPY", ...config });
    await world.cluster.pause(1500);
    await world.expectMessages(numbers(1, count), "COPY");
    return [await world.api("STREAM.DELETE.COPY")];
  };
}

/** Returns the final status of a backup, and its content. */
async function backUp(world: TierWorld): Promise<readonly [status: string, chunks: string[]]> {
  using inbox = inboxOf(world, "backup");
  using _ = clientOf(world).subscribe(
    "backup",
    ({ reply }) => reply !== "" && clientOf(world).publish(reply, ""),
  );
  const request = { deliver_subject: "backup", chunk_size: 1024, no_consumers: true };
  await world.api("STREAM.SNAPSHOT.S", request);
  await world.until("the backup has ended", () => inbox.all.at(-1)?.body === "");
  return [inbox.all.at(-1)?.headers ?? "", inbox.all.slice(0, -1).map(({ body }) => body)];
}

const deadLetters: Reader = async (world) => {
  await world.api("STREAM.CREATE.DEAD", { name: "DEAD", subjects: ["dead"] });
  const metadata = { "midge.dead_letter.subject": "dead" };
  await createConsumer(world, { ack_policy: "explicit", max_deliver: 1, ack_wait: 40e9, metadata });
  using inbox = inboxOf(world, "in");
  clientOf(world).publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "3", "in");
  await world.cluster.pause(42_000);
  await world.expectMessages([1, 2, 3], "DEAD");
  await world.api("CONSUMER.DELETE.S.C");
  await world.api("STREAM.DELETE.DEAD");
  return inbox.all.slice(0, 3).map(seen);
};

const push = { deliver_subject: "in" };
const acked = { ack_policy: "explicit", max_ack_pending: 50 };
const firstTime = (message: Received): string =>
  message.reply.split(".")[4] === "1" ? "-NAK" : "";

const readers: Readonly<Record<string, Reader>> = {
  "a pull consumer that does not wait": consumer({}, count),
  "a filtered consumer": consumer({ filter_subjects: ["s.0", "s.2"] }, 666),
  "a consumer from a sequence": consumer(
    { deliver_policy: "by_start_sequence", opt_start_seq: 700 },
    301,
  ),
  "a consumer from the last message": consumer(
    { deliver_policy: "last", filter_subject: "s.2" },
    1,
  ),
  "a consumer of each subject's last message": consumer(
    { deliver_policy: "last_per_subject", filter_subject: "s.>" },
    3,
  ),
  "an ordered push consumer": consumer({ ...push, flow_control: true, idle_heartbeat: 1e9 }, count),
  "a consumer of headers": consumer({ ...push, headers_only: true }, count),
  redeliveries: consumer({ ...acked, max_ack_pending: 1 }, 6, firstTime),
  "dead letters": deadLetters,
  "a get by sequence": get("STREAM.MSG.GET.S", { seq: 500 }),
  "a get of the next message": get("STREAM.MSG.GET.S", { seq: 500, next_by_subj: "s.1" }),
  "a get of the last message": get("STREAM.MSG.GET.S", { last_by_subj: "s.0" }),
  "a direct get by sequence": get("DIRECT.GET.S", { seq: 2 }),
  "a direct get by time": get("DIRECT.GET.S", { start_time: "2001-01-01T00:00:00.000000001Z" }),
  "a direct get of a key": get("DIRECT.GET.S.s.1", null),
  "a direct get with a wildcard": get("DIRECT.GET.S.s.*", null),
  "a batched direct get": get("DIRECT.GET.S", { seq: 100, batch: 250, next_by_subj: "s.1" }, 251),
  "a direct get of several keys": get("DIRECT.GET.S", { multi_last: ["s.*"], up_to_seq: 400 }, 4),
  "a mirror": copy({ mirror: { name: "S" } }),
  "a source": copy({ sources: [{ name: "S" }] }),
};

async function remoteStream(world: TierWorld, config: object = {}): Promise<void> {
  await world.create({ allow_direct: true, ...config });
  await world.publish(count);
  await world.untilRemote(1);
}

test.each([
  ["a standalone server", 1, {}],
  ["three replicas with compression and encryption", 3, { key: "secret" }],
])(
  "readers get the same results after the messages have moved to the bucket, on %s",
  async (_, replicas, options) => {
    const world = TierWorld.of(replicas, 1, options);
    const local = new Map<string, readonly unknown[]>();
    await world.cluster.play(async () => {
      const compression = replicas > 1 ? "s2" : "none";
      await world.create({ allow_direct: true, metadata: {}, num_replicas: replicas, compression });
      await world.publish(count);
      for (const [name, read] of Object.entries(readers)) {
        local.set(name, await read(world));
      }
      await world.update({ metadata: keepNothing });
      await world.untilRemote(replicas);
    });
    for (const [name, read] of Object.entries(readers)) {
      await world.cluster.play(async () => {
        await world.cluster.pause(idleMillis);
        const { downloads } = world;
        expect([name, await read(world)]).toEqual([name, local.get(name) ?? []]);
        expect([name, world.downloads > downloads]).toEqual([name, true]);
      });
    }
  },
);

test.each(["subject", "header:Nats-Msg-Id"])(
  "a consumer ordered by %s continues after a restart",
  async (key) => {
    const world = TierWorld.of(1);
    await world.cluster.play(async () => {
      await remoteStream(world);
      await createConsumer(world, {
        ...acked,
        ack_wait: 2e9,
        metadata: { "midge.order.key": key },
      });
      using inbox = inboxOf(world, "in");
      clientOf(world).publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "10", "in");
      await world.cluster.pause(1000);
      expect(inbox.all.length).toBe(key === "subject" ? 3 : 10);
      await world.restartAll();
      const bodies = new Set<string>();
      using _ = clientOf(world).subscribe("again", ({ body, reply }) => {
        bodies.add(body);
        clientOf(world).publish(reply, "");
      });
      clientOf(world).publish("$JS.API.CONSUMER.MSG.NEXT.S.C", `${count}`, "again");
      await world.until("all messages arrived", () => bodies.size === count);
      const own = new Set(numbers(1, 333).map((at) => bodyOf(at * 3)));
      const arrived = [...bodies].filter((body) => own.has(body));
      expect(key === "subject" ? arrived : arrived.sort()).toEqual(
        key === "subject" ? [...own] : [...own].sort(),
      );
    });
  },
);

test.each([
  ["subject", 0],
  ["header:Nats-Msg-Id", count],
])(
  "a consumer that is fair by %s reads remote keys, and waits through an outage",
  async (key, downloaded) => {
    const world = TierWorld.of(1);
    await world.cluster.play(async () => {
      await remoteStream(world);
      await world.cluster.pause(idleMillis);
      const waitingKeys = async (): Promise<number> =>
        JSON.parse(await world.api("CONSUMER.INFO.S.C")).fair.waiting_keys;
      world.bucket.isDown = true;
      await createConsumer(world, { ack_policy: "explicit", metadata: { "midge.fair.key": key } });
      await world.cluster.pause(2000);
      // Only a header key needs the bucket.
      expect(await waitingKeys()).toBe(downloaded === 0 ? 3 : 0);
      world.bucket.isDown = false;
      await world.cluster.pause(15_000);
      expect(await waitingKeys()).toBe(downloaded || 3);
      const bodies: string[] = [];
      for (const half of [500, count]) {
        using _ = clientOf(world).subscribe("in", ({ body, reply }) => {
          bodies.push(body);
          void clientOf(world).request(reply, "");
        });
        clientOf(world).publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "500", "in");
        await world.until("the messages arrived", () => bodies.length === half);
        await world.cluster.pause(1000);
        await world.restartAll();
      }
      expect(bodies.sort()).toEqual(numbers(1, count).map(bodyOf).sort());
    });
  },
);

test("a backup of remote messages waits through a short outage, and can be restored", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await remoteStream(world);
    const { config, state } = JSON.parse(await world.api("STREAM.INFO.S"));
    world.bucket.isDown = true;
    expect((await backUp(world))[0]).toContain("NATS/1.0 500");
    const backup = backUp(world);
    await world.cluster.pause(12_000);
    world.bucket.isDown = false;
    const [status, chunks] = await backup;
    expect(status).toContain("NATS/1.0 204");
    await world.api("STREAM.DELETE.S");
    const to = JSON.parse(await world.api("STREAM.RESTORE.S", { config, state })).deliver_subject;
    for (const chunk of [...chunks, ""]) {
      await clientOf(world).request(to, chunk);
    }
    await world.expectMessages(numbers(1, count));
  });
});

test("the last messages of subjects that are far apart are downloaded in parallel", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await world.create({ allow_direct: true });
    for (const key of numbers(1, 30)) {
      await clientOf(world).request(`s.key.${key}`, `${key}`);
      await clientOf(world).request("s.filler", "x".repeat(70_000));
    }
    await world.untilRemote(1);
    world.bucket.latencyMillis = 100;
    const watch = consumer({ deliver_policy: "last_per_subject", filter_subject: "s.key.*" }, 30);
    for (const read of [watch, get("DIRECT.GET.S", { multi_last: ["s.key.*"] }, 31)]) {
      await world.cluster.pause(idleMillis);
      const { time } = world.cluster.simulation;
      const start = time.monotonicMillis();
      expect((await read(world))[29]).toEndWith("30");
      expect(time.monotonicMillis() - start).toBeLessThan(500);
    }
  });
});

test("a consumer that waits for a download continues after a purge and an erasure", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await remoteStream(world);
    await createConsumer(world, {});
    using inbox = inboxOf(world, "in");
    world.bucket.isDown = true;
    clientOf(world).publish("$JS.API.CONSUMER.MSG.NEXT.S.C", `${count}`, "in");
    await world.cluster.pause(5000);
    await world.api("STREAM.PURGE.S", { seq: 401 });
    world.bucket.latencyMillis = 300;
    world.bucket.isDown = false;
    clientOf(world).publish("$JS.API.STREAM.MSG.DELETE.S", `{"seq":${count}}`, "erased");
    await world.until("all messages arrived", () => inbox.all.length === count - 401);
    expect(inbox.all.map(({ body }) => body)).toEqual(numbers(401, count - 1).map(bodyOf));
    await world.until("the message is erased", () => world.objectsWith(bodyOf(count)).length === 0);
    await world.expectMessages(numbers(401, count - 1));
    expect(world.tiers[0]?.reads.damaged).toEqual([]);
  });
});

test("many consumers finish with the smallest cache and a faulty bucket", async () => {
  const world = TierWorld.of(1, 1, tierOptions({ cacheBytes: 1 }));
  await world.cluster.play(async () => {
    await world.create();
    for (let round = 0; round < 6; round++) {
      await world.publish(count);
    }
    await world.untilRemote(1);
    world.bucket.faultOneIn = 6;
    await Promise.all(
      numbers(1, 5).map(async (at) => {
        await world.cluster.pause(at * 40);
        await world.expectMessages(numbers(1, 6 * count));
      }),
    );
  });
});

describe("during an outage", () => {
  test("gets fail without saying that the message does not exist, and consumers wait with heartbeats", async () => {
    const world = TierWorld.of(1);
    await world.cluster.play(async () => {
      await remoteStream(world);
      world.bucket.isDown = true;
      expect(await get("STREAM.MSG.GET.S", { seq: 5 })(world)).toEqual([
        expect.stringContaining('"code":500'),
      ]);
      for (const request of [{ seq: 5 }, { seq: 5, batch: 2 }, { multi_last: ["s.*"] }]) {
        expect(await get("DIRECT.GET.S", request)(world)).toEqual([
          expect.stringContaining("500 Message Can Not Be Read Now"),
        ]);
      }
      expect(
        await createConsumer(world, {
          deliver_policy: "by_start_time",
          opt_start_time: "2001-01-01T00:00:00Z",
        }),
      ).toBe(count);
      const statuses: string[] = [];
      using _ = clientOf(world).subscribe("in", ({ headers }) =>
        statuses.push(headers.slice(9, 12)),
      );
      using inbox = inboxOf(world, "noWait");
      const next = "$JS.API.CONSUMER.MSG.NEXT.S.C";
      clientOf(world).publish(next, '{"batch":2,"no_wait":true}', "noWait");
      clientOf(world).publish(
        next,
        '{"batch":1,"expires":3500000000,"idle_heartbeat":1000000000}',
        "in",
      );
      await world.cluster.pause(20_000);
      expect([statuses, inbox.all]).toEqual([["100", "100", "100", "408"], []]);
      world.bucket.isDown = false;
      await world.until("the messages arrived", () => inbox.all.length === 2, 5000);
      expect(inbox.all.map(({ body }) => body)).toEqual([bodyOf(1), bodyOf(2)]);
    });
  });

  test("removals and expiry give the same results as on a local stream, and request no download", async () => {
    const states: unknown[] = [];
    for (const metadata of [{}, keepNothing]) {
      const world = TierWorld.of(1);
      await world.cluster.play(async () => {
        const markers = { allow_msg_ttl: true, subject_delete_marker_ttl: 3600e9 };
        await world.create({ metadata, max_age: 60e9, allow_rollup_hdrs: true, ...markers });
        await world.publish(100);
        const client = clientOf(world);
        await client.request("s.kept", "", "Nats-TTL: never\r\n");
        await client.request("s.purged", "", "KV-Operation: PURGE\r\n");
        await client.request("s.aged", "", "A: b\r\n");
        await world.cluster.pause(10_000);
        expect(world.tiers[0]?.firstLocalSequence === 104).toBe(metadata === keepNothing);
        world.bucket.isDown = true;
        const record = async (): Promise<void> => {
          const request = { subjects_filter: ">", deleted_details: true };
          const { state } = JSON.parse(await world.api("STREAM.INFO.S", request));
          states.push([
            state.first_seq,
            state.last_seq,
            state.bytes,
            state.subjects,
            state.deleted,
          ]);
        };
        await world.api("STREAM.MSG.DELETE.S", { seq: 50, no_erase: true });
        await world.api("STREAM.PURGE.S", { filter: "s.1", keep: 4 });
        await client.request(
          "s.2",
          "",
          "Nats-Rollup: sub\r\nNats-Expected-Last-Subject-Sequence: 98\r\n",
        );
        await world.update({ max_msgs_per_subject: 10 });
        await record();
        await world.cluster.pause(55_000);
        await record();
        expect(world.downloads).toBe(0);
      });
    }
    expect(states.slice(2)).toEqual(states.slice(0, 2));
    expect(states[3]).toContainEqual({ "s.0": 1, "s.1": 1, "s.2": 1, "s.aged": 1, "s.kept": 1 });
  });
});

test("a missing object is an error for gets, and consumers continue once it is put back", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await remoteStream(world);
    const intact = new Map(world.bucket.objects);
    for (const key of world.objectKeys) {
      world.bucket.objects.delete(key);
    }
    expect(await get("STREAM.MSG.GET.S", { seq: 5 })(world)).toEqual([
      expect.stringContaining("missing or corrupt object"),
    ]);
    expect(await get("DIRECT.GET.S", { seq: 6 })(world)).toEqual([
      expect.stringContaining("500 Message Is In A Damaged Object"),
    ]);
    expect(world.cluster.complaintsOf(0).join()).toContain("is damaged: it is missing");
    const reading = world.expectMessages(numbers(1, count));
    await world.cluster.pause(20_000);
    for (const [key, bytes] of intact) {
      world.bucket.objects.set(key, bytes);
    }
    await reading;
    expect(world.tiers[0]?.reads.damaged).toEqual([]);
  });
});
