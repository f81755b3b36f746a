// Servers read messages that are in no cache. The event loop must not wait for the device, and
// clients must see what they would see with a warm cache.

import { describe, expect, test } from "bun:test";
import { required } from "../../../../src/base/assert.ts";
import type { Received, SimulatedClient } from "../../host/simulated-client.ts";
import type { SimulatedPageCache } from "../../host/simulated-page-cache.ts";
import { leaderOf } from "../support/maintained-stream.ts";
import { untilHealthy } from "../support/server-health.ts";
import { createStream, lead, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const messages = 600;
const direct = "$JS.API.DIRECT.GET.S";
const range = (count: number, first = 1, step = 1): number[] =>
  Array.from({ length: count }, (_, at) => first + at * step);
const scattered: number[] = range(60).map((at) => 1 + ((at * 211) % messages));

type Request = readonly [subject: string, body?: object | string];
const bySequence = (seq: number): Request => [direct, { seq }];

/** Every hundredth message has the same subject, and the others have their own. */
const subjectOf = (sequence: number): string =>
  sequence % 100 === 0 ? "s.rare.x" : `s.${sequence}`;

/**
 * The number that a message's body begins with, the sequence of an acknowledgement, or the negated
 * status.
 */
function summaryOf({ headers, body }: Received): number {
  if (body.startsWith('{"stream"')) {
    return JSON.parse(body).seq;
  }
  const text = body.startsWith("{") ? atob(JSON.parse(body).message.data) : body;
  return text === "" ? -Number(headers.slice(9, 12)) : Number.parseInt(text, 10);
}

class ColdStream {
  readonly cluster: StreamCluster;
  readonly caches: SimulatedPageCache[];
  #inboxes = 0;

  constructor(cluster: StreamCluster) {
    this.cluster = cluster;
    this.caches = cluster.alive.map((at) => cluster.machine(at).disk.dropPageCache(10));
  }

  total(field: "blockingReads" | "loads" | "loadedBytes" | "maxConcurrentLoads"): number {
    return this.caches.reduce((sum, cache) => sum + cache[field], 0);
  }

  /** The blocking reads of the stream's leader, or of the only server. */
  async blockingReadsOfLeader(): Promise<number> {
    const at = this.caches.length === 1 ? 0 : await leaderOf(this.cluster);
    return required(this.caches[at], "the leader has no page cache").blockingReads;
  }

  change(settings: Partial<SimulatedPageCache>): void {
    for (const cache of this.caches) {
      Object.assign(cache, settings);
    }
  }

  /**
   * Sends the requests in one write, followed by `after`, and collects `count` responses to the
   * former.
   */
  send(
    requests: readonly Request[],
    count: number = requests.length,
    after: readonly Request[] = [],
    client: SimulatedClient = this.cluster.client(0),
  ): Promise<number[]> {
    const { promise, resolve } = Promise.withResolvers<number[]>();
    const inbox = `inbox.${this.#inboxes++}`;
    const received: number[] = [];
    client.inOneWrite(() => {
      client.subscribe(inbox, (message) => {
        if (received.push(summaryOf(message)) === count) {
          resolve(received);
        }
      });
      for (const [at, [subject, body = ""]] of [...requests, ...after].entries()) {
        client.publish(
          subject,
          typeof body === "string" ? body : JSON.stringify(body),
          at < requests.length ? inbox : "ignored",
        );
      }
    });
    return promise;
  }

  async consume(config: object, count: number): Promise<number[]> {
    const consumer = { stream_name: "S", config: { name: "C", ack_policy: "explicit", ...config } };
    await this.cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.C", consumer, succeeded);
    return this.send([["$JS.API.CONSUMER.MSG.NEXT.S.C", { batch: 1000, no_wait: true }]], count);
  }
}

async function play(config: object, story: (stream: ColdStream) => Promise<void>): Promise<void> {
  // The simulated page cache does not know the prefetches of the scrubber, and would count its
  // reads as blocking.
  const cluster =
    "num_replicas" in config
      ? new StreamCluster(1, [0, 1, 2], { scrubRate: 0 })
      : StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { subjects: ["s.>"], allow_direct: true, ...config });
    for (const sequence of range(messages)) {
      await cluster.ask(0, subjectOf(sequence), `${sequence}`.padEnd(5000, "x"), succeeded);
      // A simulated publish can take no time, and the searches by time need distinct timestamps.
      await cluster.pause(1);
    }
    const { alive } = cluster;
    await Promise.all(alive.map((at) => cluster.stop(at)));
    for (const at of alive) {
      cluster.start(at);
    }
    await untilHealthy(cluster);
    await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
    await cluster.pause(1000);
    await story(new ColdStream(cluster));
  });
}

describe.each([
  ["a plain stream", {}],
  ["a compressed stream", { compression: "s2" }],
  ["a replicated stream", { num_replicas: 3 }],
])("%s", (_name, config) => {
  test("answers all kinds of direct get in order, without blocking", () =>
    play(config, async (stream) => {
      const requests: Request[] = [
        ...scattered.map(bySequence),
        bySequence(9999),
        [direct, "{}"],
        [`${direct}.s.77`],
        [direct, { seq: 150, batch: 3, next_by_subj: "s.>" }],
        [direct, { last_by_subj: "s.rare.x" }],
        [direct, { multi_last: ["s.33", "s.444"] }],
        [direct, { seq: 250, next_by_subj: "s.>" }],
        [direct, { next_by_subj: "s.351" }],
      ];
      const expected = [
        ...scattered,
        -404,
        -408,
        77,
        150,
        151,
        152,
        -204,
        600,
        33,
        444,
        -204,
        250,
        351,
      ];
      expect(await stream.send(requests, expected.length)).toEqual(expected);
      expect(stream.total("blockingReads")).toBe(0);
      expect(stream.total("maxConcurrentLoads")).toBeGreaterThan(1);
    }));

  test("gives a no-wait pull all messages, and reads ahead for it", () =>
    play(config, async (stream) => {
      expect(await stream.consume({}, messages + 1)).toEqual([...range(messages), -404]);
      expect(stream.total("blockingReads")).toBe(0);
      expect(stream.total("loads")).toBeWithin(1, 30);
    }));

  test("answers gets of the JetStream API without blocking", () =>
    play(config, async (stream) => {
      const received = await stream.send(
        scattered.map((seq) => ["$JS.API.STREAM.MSG.GET.S", { seq }]),
      );
      expect(new Set(received)).toEqual(new Set(scattered));
      expect(stream.total("blockingReads")).toBe(0);
    }));
});

test.each(["s.rare.x", "s.rare.*"])("a consumer searches for %s without blocking", (filter) =>
  play({}, async (stream) => {
    expect(await stream.consume({ filter_subject: filter }, 7)).toEqual([
      ...range(6, 100, 100),
      -404,
    ]);
    expect(stream.total("blockingReads")).toBe(0);
  }),
);

describe("searches do not block", () => {
  async function timeOf(stream: ColdStream, seq: number): Promise<string> {
    const found = await stream.cluster.ask(0, "$JS.API.STREAM.MSG.GET.S", { seq }, succeeded);
    return JSON.parse(found).message.time;
  }

  test("by time, and gets keep their order", () =>
    play({}, async (stream) => {
      const requests: Request[] = [
        [direct, { start_time: await timeOf(stream, 40) }],
        [direct, { start_time: await timeOf(stream, 170), batch: 2 }],
        bySequence(40),
      ];
      expect(await stream.send(requests, 5)).toEqual([40, 170, 171, -204, 40]);
      const get = { start_time: await timeOf(stream, 333) };
      expect(await stream.send([["$JS.API.STREAM.MSG.GET.S", get]])).toEqual([333]);
      const config = { deliver_policy: "by_start_time", opt_start_time: await timeOf(stream, 555) };
      expect(await stream.consume(config, 47)).toEqual([...range(46, 555), -404]);
      expect(stream.total("blockingReads")).toBe(0);
    }));

  test("by subject, forwards and backwards", () =>
    play({}, async (stream) => {
      expect(await stream.send([[direct, { seq: 120, next_by_subj: "s.rare.*" }]])).toEqual([200]);
      expect(await stream.send([[direct, { last_by_subj: "*.444" }]])).toEqual([444]);
      expect(stream.total("blockingReads")).toBe(0);
    }));

  test("for a count from the middle", () =>
    play({}, async (stream) => {
      const config = {
        filter_subject: "s.rare.*",
        deliver_policy: "by_start_sequence",
        opt_start_seq: 250,
      };
      const request = { stream_name: "S", config: { name: "C", ...config } };
      const created = await stream.cluster.ask(
        0,
        "$JS.API.CONSUMER.CREATE.S.C",
        request,
        succeeded,
      );
      expect([JSON.parse(created).num_pending, stream.total("blockingReads")]).toEqual([4, 0]);
    }));
});

test("a replica that has lost its disk catches up without blocking the leader", () =>
  play({ num_replicas: 3 }, async (stream) => {
    const { cluster } = stream;
    await lead(cluster, 0, "S");
    const leader = cluster.machine(0).disk.dropPageCache(10);
    cluster.wipe(2);
    cluster.start(2);
    await untilHealthy(cluster);
    await lead(cluster, 2, "S");
    const info = await cluster.ask(2, "$JS.API.STREAM.INFO.S", "", succeeded);
    expect(JSON.parse(info).state.messages).toBe(messages);
    expect(leader.loadedBytes).toBeGreaterThan(2_000_000);
    expect(leader.blockingReads).toBe(0);
  }));

test("a consumer of the last messages loads several at once", () =>
  play({}, async (stream) => {
    const config = {
      deliver_policy: "last_per_subject",
      filter_subjects: ["s.50", "s.250", "s.450", "s.rare.x"],
    };
    expect(await stream.consume(config, 5)).toEqual([50, 250, 450, 600, -404]);
    expect(stream.total("blockingReads")).toBe(0);
    expect(stream.total("maxConcurrentLoads")).toBeGreaterThan(1);
  }));

test("gets load only their blocks and the block tables, however slow the device is", () =>
  play({}, async (stream) => {
    stream.change({ loadMillis: 4500 });
    expect(await stream.send([50, 52, 54].map(bySequence))).toEqual([50, 52, 54]);
    expect(stream.total("loadedBytes")).toBeWithin(15_000, 34_000);
  }));

test.each<[string, object | string]>([
  ["s.77", "0"],
  ["$JS.API.STREAM.MSG.DELETE.S", { seq: 77 }],
  ["$JS.API.STREAM.PURGE.S", ""],
  ["$JS.API.STREAM.PURGE.S", { seq: 300 }],
  ["$JS.API.STREAM.DELETE.S", ""],
])("waiting gets are not affected by a later %s %j", (subject, body) =>
  play({ max_msgs_per_subject: 1 }, async (stream) => {
    const requests: Request[] = [
      bySequence(333),
      [`${direct}.s.77`],
      [direct, { seq: 76, batch: 3 }],
      [direct, { multi_last: ["s.77"] }],
      [`${direct}.s.new`],
    ];
    const expected = [333, 77, 76, 77, 78, -204, 77, -204, -404];
    expect(
      await stream.send(requests, expected.length, [
        ["s.new", "0"],
        [subject, body],
      ]),
    ).toEqual(expected);
  }),
);

test("a get that follows a write sees it, although earlier gets still wait", () =>
  play({ max_msgs_per_subject: 1 }, async (stream) => {
    const before = stream.send([bySequence(333), [`${direct}.s.77`]], 2, [["s.77", "7777"]]);
    const after = stream.send([[`${direct}.s.77`]]);
    expect([await before, await after]).toEqual([[333, 77], [7777]]);
  }));

describe("replacing cold messages", () => {
  // Removing the first message reads the following ones.
  const keys = scattered.slice(1).filter((key) => key % 100 !== 0);
  const puts = keys.map((key): Request => [`s.${key}`, `${1000 + key}`]);
  const gets = keys.map((key): Request => [`${direct}.s.${key}`]);
  const values = keys.map((key) => 1000 + key);
  const stateOf = async ({ cluster }: ColdStream): Promise<object> =>
    JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded)).state;

  test.each([{}, { compression: "s2" }, { num_replicas: 3 }])(
    "blocks no server and keeps the order, with %j",
    (config) =>
      play({ ...config, max_msgs_per_subject: 1 }, async (stream) => {
        const all = puts.flatMap((put): Request[] => [put, ["s.warm", "1"]]);
        expect(await stream.send(all)).toEqual(range(all.length, messages + 1));
        await stream.cluster.pause(1000);
        expect(stream.total("blockingReads")).toBe(0);
        for (const cache of stream.caches) {
          expect(cache.maxConcurrentLoads).toBeGreaterThan(1);
        }
        expect(new Set(await stream.send(gets))).toEqual(new Set(values));
        expect(await stateOf(stream)).toMatchObject({ messages: 596 });
      }),
  );

  test("loads the history of a subject", () =>
    play({ max_msgs_per_subject: 6 }, async (stream) => {
      expect(await stream.send([["s.rare.x", "1"]])).toEqual([601]);
      expect(stream.total("blockingReads")).toBe(0);
      expect(await stream.send([100, 200].map(bySequence))).toEqual([-404, 200]);
    }));

  test("is not overtaken by gets or a purge", () =>
    play({ max_msgs_per_subject: 1 }, async (stream) => {
      void stream.send(puts);
      const read = stream.send(gets, gets.length, [["$JS.API.STREAM.PURGE.S"], ["s.77", "1"]]);
      expect(await read).toEqual(values);
      await stream.cluster.pause(1000);
      expect(await stateOf(stream)).toMatchObject({ messages: 1, last_seq: 601 + keys.length });
    }));

  test("suspends a publisher that floods the stream, and rejects nothing", () =>
    play({ max_msgs_per_subject: 1 }, async (stream) => {
      const all = range(100).flatMap(() => puts);
      expect(await stream.send(all)).toEqual(range(all.length, messages + 1));
    }));

  test("is completed by a shutdown", () =>
    play({ max_msgs_per_subject: 1 }, async (stream) => {
      const { cluster } = stream;
      stream.change({ loadMillis: 2000 });
      void stream.send(puts);
      await cluster.pause(100);
      expect(await stateOf(stream)).toMatchObject({ last_seq: messages });
      await cluster.stop(0);
      cluster.start(0);
      await untilHealthy(cluster);
      expect(await stream.send(gets)).toEqual(values);
    }));

  test.each([{}, { num_replicas: 3 }])("advances if loaded pages are dropped, with %j", (config) =>
    play({ ...config, max_msgs_per_subject: 1 }, async (stream) => {
      stream.change({ keepsPages: false });
      expect(await stream.send(puts)).toEqual(range(puts.length, messages + 1));
    }),
  );

  test("continues after a read error", () =>
    play({ max_msgs_per_subject: 1 }, async (stream) => {
      const { disk } = stream.cluster.machine(0);
      disk.fault = (action) => (action === "read" ? "EIO" : null);
      expect(await stream.send(puts)).toEqual(range(puts.length, messages + 1));
      disk.fault = () => null;
      await stream.cluster.pause(10_000);
      expect(await stateOf(stream)).toMatchObject({ messages: 595 });
    }));

  test("loses nothing if the leader is lost while its followers are loading", () =>
    play({ max_msgs_per_subject: 1, num_replicas: 3 }, async (stream) => {
      const { cluster } = stream;
      await lead(cluster, 2, "S");
      cluster.machine(0).disk.dropPageCache(1500);
      cluster.machine(1).disk.dropPageCache(1500);
      await stream.send(puts);
      cluster.wipe(2);
      await cluster.pause(15_000);
      expect(await stateOf(stream)).toMatchObject({ messages: 595, last_seq: 600 + keys.length });
      expect(new Set(await stream.send(gets))).toEqual(new Set(values));
    }));
});

describe.each([{}, { compression: "s2" }, { num_replicas: 3 }])(
  "purging cold messages with %j",
  (config) => {
    const purge = "$JS.API.STREAM.PURGE.S";
    const countOf = async ({ cluster }: ColdStream): Promise<number> =>
      JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded)).state.messages;

    test.each([
      [{ filter: "s.*" }, 594, true],
      [{ filter: "s.*" }, 594, false],
      [{ filter: "s.*", keep: 100 }, 494, true],
      [{ seq: 490 }, 489, true],
      [{ keep: 120 }, 480, false],
    ])("%j removes all %d matches (the page cache keeps pages: %p)", (request, count, keepsPages) =>
      play(config, async (stream) => {
        stream.change({ keepsPages, loadMillis: 1 });
        const { purged } = JSON.parse(await stream.cluster.ask(0, purge, request, succeeded));
        expect([purged, await countOf(stream)]).toEqual([count, messages - count]);
        // The leader reads the new first message. Followers read the range of each entry.
        const ofLeader = await stream.blockingReadsOfLeader();
        expect(ofLeader <= 1).toBe(keepsPages);
      }),
    );

    test("scattered matches of a large purge block no server", () =>
      play(config, async (stream) => {
        // These later matches make the purge too large for one entry.
        await stream.send(range(300).map((at) => [`s.rare.${at}`, "0"]));
        const request = { filter: "s.rare.*", seq: messages };
        const { purged } = JSON.parse(await stream.cluster.ask(0, purge, request, succeeded));
        await stream.cluster.pause(1000);
        expect([purged, stream.total("blockingReads")]).toEqual([5, 0]);
      }));

    test.each(["s.333", "*.333"])("%s blocks no server, and spares a later publish", (filter) =>
      play(config, async (stream) => {
        void stream.send([], 0, [[purge, { filter }]]);
        expect(await stream.send([["s.333", "601"]])).toEqual([601]);
        await stream.cluster.pause(1000);
        expect(stream.total("blockingReads")).toBe(0);
        expect(await countOf(stream)).toBe(messages);
      }),
    );
  },
);

test.each([{}, { num_replicas: 3 }])(
  "a purge that waits for a load fails when its stream is deleted, with %j",
  (config) =>
    play(config, async (stream) => {
      const { cluster } = stream;
      const replies: string[] = [];
      stream.change({ loadMillis: 500 });
      cluster.client(0).subscribe("purged", ({ body }) => void replies.push(body));
      cluster.client(0).publish("$JS.API.STREAM.PURGE.S", '{"filter":"s.*"}', "purged");
      await cluster.pause(200);
      await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", succeeded);
      await cluster.pause(3000);
      expect(replies).toEqual([expect.stringContaining('"error"')]);
    }),
);

describe.each([{}, { num_replicas: 3 }])(
  "lowering a limit over cold messages with %j",
  (config) => {
    const update = (limit: object): object => ({
      name: "S",
      subjects: ["s.>"],
      allow_direct: true,
      ...config,
      ...limit,
    });

    test.each([
      [{ max_msgs: 10 }, true],
      [{ max_msgs: 10 }, false],
      [{ max_bytes: 51_000 }, true],
    ])("%j keeps the last ten (the page cache keeps pages: %p)", (limit, keepsPages) =>
      play(config, async (stream) => {
        stream.change({ keepsPages, loadMillis: 1 });
        const { cluster } = stream;
        const response = await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", update(limit), succeeded);
        expect(JSON.parse(response).state).toMatchObject({ messages: 10, first_seq: 591 });
        // The leader blocks only in the first step, and for the new first message.
        const ofLeader = await stream.blockingReadsOfLeader();
        expect(ofLeader <= 2 || !keepsPages).toBe(true);
      }),
    );

    test("lets the stream be deleted while a step waits for its load", () =>
      play(config, async (stream) => {
        const { cluster } = stream;
        stream.change({ loadMillis: 500 });
        cluster
          .client(0)
          .publish("$JS.API.STREAM.UPDATE.S", JSON.stringify(update({ max_msgs: 10 })), "ignored");
        await cluster.pause(200);
        const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
        expect(JSON.parse(info).state.messages).toBeWithin(11, messages);
        await cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", succeeded);
        await cluster.pause(3000);
        await createStream(cluster, "S", update({}));
      }));
  },
);

test("expiring many cold messages blocks only in the first step", () => {
  const cluster = StreamCluster.standalone(1);
  return cluster.play(async () => {
    const config = { name: "S", subjects: ["s.>"] };
    const subjects = range(1000).map((at) => `s.${at % 100}`);
    await createStream(cluster, "S", config);
    for (const round of range(61)) {
      await cluster.pause(round === 61 ? 30_000 : 100);
      cluster.client(0).publishAll(subjects, "x".repeat(512));
    }
    await cluster.pause(1000);
    await cluster.stop(0);
    cluster.start(0);
    await untilHealthy(cluster);
    await cluster.pause(1000);
    const stream = new ColdStream(cluster);
    const update = { ...config, max_age: 20e9, duplicate_window: 1e9 };
    const response = await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", update, succeeded);
    expect(JSON.parse(response).state).toMatchObject({ messages: 1000, first_seq: 60_001 });
    // The first step finds its end with a binary search in 5,000 messages.
    expect(stream.total("blockingReads")).toBeLessThanOrEqual(20);
  });
});

test("a purge reads ahead while it searches backwards for the messages to keep", () =>
  play({}, async (stream) => {
    const request = { filter: "s.*", keep: 590 };
    const response = await stream.cluster.ask(0, "$JS.API.STREAM.PURGE.S", request, succeeded);
    expect(JSON.parse(response).purged).toBe(4);
    expect(stream.total("loads")).toBeWithin(1, 30);
  }));

test("a connection does not wait for the gets of another, even of one that had its slot", () =>
  play({}, async (stream) => {
    const { cluster } = stream;
    await stream.send([bySequence(5)]);
    stream.change({ loadMillis: 3_600_000 });
    void stream.send(scattered.map(bySequence));
    await cluster.pause(100);
    cluster.client(0).close();
    await cluster.pause(100);
    expect(await cluster.ask(cluster.deafClient(0), direct, { seq: 5 }, summaryOf)).toBe(5);
  }));

test("more gets than may wait are all answered in order", () =>
  play({}, async (stream) => {
    stream.change({ loadMillis: 20_000 });
    const sequences = range(18_000).map((at) => (at % 1000 === 1 ? 50 + (at % 499) : 9999));
    expect(await stream.send(sequences.map(bySequence))).toEqual(
      sequences.map((seq) => (seq === 9999 ? -404 : seq)),
    );
  }));

test("reads advance although loaded pages are dropped at once", () =>
  play({}, async (stream) => {
    stream.change({ keepsPages: false });
    expect(await stream.send(scattered.map(bySequence))).toEqual(scattered);
    expect(await stream.consume({}, messages)).toEqual(expect.arrayContaining(range(messages)));
  }));

test("a read error after a load fails that get, and later gets succeed", () =>
  play({}, async (stream) => {
    const { disk } = stream.cluster.machine(0);
    disk.fault = (action) => (action === "read" ? "EIO" : null);
    expect(await stream.send([bySequence(50), [direct, { seq: 70, batch: 2 }]])).toEqual([
      -500, -500,
    ]);
    disk.fault = () => null;
    expect(await stream.send([bySequence(50)])).toEqual([50]);
  }));

describe("acknowledging cold messages of an unreplicated work queue", () => {
  const jobs = scattered.filter((job) => job > 20 && job % 100 !== 0);
  const acks = jobs.map((job): Request => [`$JS.ACK.S.C.1.${job}.${job}.1.0`]);
  const playDelivered = (story: (stream: ColdStream) => Promise<void>): Promise<void> =>
    play({ retention: "workqueue" }, async (delivered) => {
      const { cluster } = delivered;
      await delivered.consume({ durable_name: "C", ack_wait: 600e9 }, messages);
      await cluster.stop(0);
      cluster.start(0);
      await untilHealthy(cluster);
      await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
      await cluster.pause(1000);
      await story(new ColdStream(cluster));
      const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
      expect(JSON.parse(info).state.messages).toBe(messages - jobs.length);
    });

  test("blocks nothing, and is confirmed after their removal", () =>
    playDelivered(async (stream) => {
      stream.change({ loadMillis: 500 });
      await stream.send(acks);
      expect(stream.total("blockingReads")).toBe(0);
      expect(stream.total("maxConcurrentLoads")).toBeGreaterThan(1);
    }));

  test.each(["a crash", "the consumer's deletion"])("removes them despite %s", (event) =>
    playDelivered(async (stream) => {
      const { cluster } = stream;
      stream.change({ loadMillis: 5000 });
      void stream.send(acks);
      await cluster.pause(2000);
      if (event === "a crash") {
        cluster.losePower(0);
        cluster.start(0);
        await untilHealthy(cluster);
      } else {
        await cluster.ask(0, "$JS.API.CONSUMER.DELETE.S.C", "", succeeded);
      }
    }),
  );
});
