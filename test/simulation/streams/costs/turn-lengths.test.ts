// No turn does work in proportion to a stream. The records and tree nodes that one turn visits are
// counted for every API request, for recovery and for a leader change, at two sizes. The total work
// of a job follows the live messages, however the stream changes meanwhile and however many
// sequences it has used.

import { expect, spyOn, test } from "bun:test";
import { SequenceSet } from "../../../../src/base/sequence-set.ts";
import { consumerTotals } from "../../../../src/dashboard/cluster/asset-history.ts";
import { routes } from "../../../../src/jetstream/api/api-routes.ts";
import { MessageIndex } from "../../../../src/jetstream/store/index/message-index.ts";
import { FilterGroups } from "../../../../src/jetstream/stream/filter-groups.ts";
import { Stream } from "../../../../src/jetstream/stream/stream.ts";
import { interleavedTurns } from "../../host/short-turns.ts";
import { keepNothing, tierOptions } from "../../tier/tier-world.ts";
import { LargeStream, routeRequests, streamRequests } from "../support/large-stream.ts";
import { untilHealthy } from "../support/server-health.ts";
import { lead, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { VisitMeter, visits } from "../support/visit-meter.ts";
import { changingJobs, countStored, keepChanging } from "./changing-stream.ts";

const sizes = [12_000, 48_000] as const;
/** A scan of a quarter of the larger stream, or of half of its subjects, exceeds this. */
const maxVisits = 11_000;

type Measure = (name: string, story: () => Promise<unknown>) => Promise<number>;

/**
 * Plays the story at both sizes. `measure` checks the longest turn of a part, and returns the
 * part's total visits.
 */
async function atBothSizes(
  open: () => StreamCluster,
  config: object,
  story: (stream: LargeStream, measure: Measure) => Promise<void>,
): Promise<void> {
  const tooLong: string[] = [];
  for (const size of sizes) {
    const stream = new LargeStream(open(), size, config);
    const { cluster } = stream;
    using meter = new VisitMeter(cluster.simulation.time);
    await cluster.play(async () => {
      await stream.fill();
      await stream.addConsumers();
      await story(stream, async (name, part) => {
        meter.reset();
        await part();
        await cluster.pause(500);
        if (meter.longest > maxVisits) {
          tooLong.push(`${name}: ${meter.longest} visits with ${size} messages ${meter.where}`);
        }
        return meter.total;
      });
    });
  }
  expect(tooLong).toEqual([]);
}

/**
 * Moves the leadership of stream S away from the first server, which the clients use, and returns
 * its server.
 */
async function remoteLeader(cluster: StreamCluster): Promise<number> {
  for (;;) {
    const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
    const leader = cluster.at(JSON.parse(info).cluster.leader);
    if (leader !== 0) {
      return leader;
    }
    await cluster.ask(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", succeeded);
    await cluster.pause(1000);
  }
}

test("every route of the API has a request that is measured", () => {
  expect(Object.keys(routeRequests).sort()).toEqual(routes.map(({ pattern }) => pattern).sort());
});

test.each(["file", "memory"])(
  "no request to a stream with %s storage makes a turn long",
  (storage) =>
    atBothSizes(
      () => new StreamCluster(1, [0, 1, 2, 3]),
      { storage, num_replicas: 3 },
      async (stream, measure) => {
        for (const [name, send] of Object.entries({ ...streamRequests, ...routeRequests })) {
          await measure(name, () => send(stream));
        }
      },
    ),
  300_000,
);

test(
  "a new leader counts for all of its consumers in one pass, in steps",
  () =>
    atBothSizes(
      () => new StreamCluster(1),
      { num_replicas: 3 },
      async (stream, measure) => {
        const { cluster, size } = stream;
        const leader = await remoteLeader(cluster);
        const total = await measure("failover", async () => {
          cluster.kill(leader);
          await stream.checkConsumers();
        });
        // Half of the records, and the subject tree once.
        expect(total).toBeLessThan(size * 2 + 40_000);
      },
    ),
  300_000,
);

test(
  "no search, count or purge of remote messages makes a turn long",
  () =>
    atBothSizes(
      () => StreamCluster.standalone(1, tierOptions()),
      { metadata: keepNothing },
      async (stream, measure) => {
        const searches =
          /^(DIRECT|CONSUMER.(MSG|CREATE|DURABLE|LIST|RESET)|STREAM.(INFO|MSG|PURGE))/;
        for (const [name, send] of Object.entries({ ...streamRequests, ...routeRequests })) {
          if (searches.test(name)) {
            await measure(name, () => send(stream));
          }
        }
        await measure("STREAM.TIER.LIST", () => stream.api("STREAM.TIER.LIST"));
      },
    ),
  300_000,
);

test.each(["stop", "kill"] as const)(
  "recovery after a %s runs in steps",
  (how) =>
    atBothSizes(
      () => StreamCluster.standalone(1),
      {},
      async (stream, measure) => {
        await stream.cluster[how](0);
        await measure("recovery", async () => {
          stream.cluster.start(0);
          await untilHealthy(stream.cluster);
          await stream.checkConsumers();
        });
      },
    ),
  300_000,
);

test.each([
  ["unfinished rollups", { allow_rollup_hdrs: true }, "", 24_000],
  ["many finished rollups", { allow_rollup_hdrs: true }, "Nats-Rollup: sub", 24_000],
  ["the IDs of removed messages", { max_msgs_per_subject: 1 }, "", 1000],
])(
  "after a kill, the search for %s runs in steps",
  async (_name, config, header, subjects) => {
    const stream = new LargeStream(StreamCluster.standalone(1), 0, config);
    const { cluster } = stream;
    const publish = (at: number): Promise<unknown> =>
      cluster.client(0).request(`s.${at}`, "x", header && `NATS/1.0\r\n${header}\r\n\r\n`);
    using meter = new VisitMeter(cluster.simulation.time);
    using proposals = spyOn(Stream.prototype, "propose");
    await cluster.play(async () => {
      await stream.fill();
      await publish(subjects);
      for (let first = 0; first < 24_000; first += 500) {
        await Promise.all(Array.from({ length: 500 }, (_, at) => publish((first + at) % subjects)));
      }
      cluster.kill(0);
      meter.reset();
      proposals.mockClear();
      cluster.start(0);
      await untilHealthy(cluster);
      expect((await stream.api("STREAM.INFO.S"))["state"]).toMatchObject({
        messages: subjects + 1,
      });
      expect(meter.longest, meter.where).toBeLessThan(maxVisits);
      expect(proposals.mock.calls.length).toBe(0);
    });
  },
  300_000,
);

test.each([1, 3])(
  "with %d replicas, a wildcard in an expected sequence is searched in steps, and publishes keep their order",
  async (replicas) => {
    const size = 24_000;
    const config = { num_replicas: replicas, allow_atomic: true };
    const stream = new LargeStream(new StreamCluster(1), size, config);
    const { cluster } = stream;
    using meter = new VisitMeter(cluster.simulation.time);
    const expecting = (last: number, filter: string): string =>
      `Nats-Expected-Last-Subject-Sequence: ${last}\r\nNats-Expected-Last-Subject-Sequence-Subject: ${filter}\r\n`;
    const ofBatch = (at: number): string => `Nats-Batch-Id: b\r\nNats-Batch-Sequence: ${at}\r\n`;
    const publish = async (subject: string, lines = ""): Promise<unknown> => {
      const reply = await cluster
        .client(0)
        .request(subject, "x", lines && `NATS/1.0\r\n${lines}\r\n`);
      const { error, seq } = JSON.parse(reply?.body || "{}");
      return error?.description ?? seq;
    };
    await cluster.play(async () => {
      await stream.fill();
      meter.reset();
      const replies = Promise.all([
        publish("s.a.b.new", expecting(0, "s.*.*.new")),
        publish("s.plain"),
        publish("s.a.c.new", expecting(0, "s.*.*.new")),
        publish("s.wrong", expecting(0, "s.*.*.early")),
        publish("s.first", ofBatch(1) + expecting(2, "*.*.*.early")),
        publish("s.last", `${ofBatch(2)}Nats-Batch-Commit: 1\r\n${expecting(0, "s.*.*.none")}`),
      ]);
      if (replicas > 1) {
        await stream.api("STREAM.LEADER.STEPDOWN.S");
      }
      expect(await replies).toEqual([
        size + 1,
        size + 2,
        `wrong last sequence: ${size + 1}`,
        "wrong last sequence: 2",
        undefined,
        size + 4,
      ]);
      expect(meter.longest).toBeLessThan(maxVisits);
    });
  },
  300_000,
);

test("many consumers are taken over, recovered and given up in steps, and keep their messages", async () => {
  const count = 600;
  const stream = new LargeStream(new StreamCluster(1), 0, {
    num_replicas: 3,
    retention: "interest",
  });
  const { cluster } = stream;
  using meter = new VisitMeter(cluster.simulation.time);
  await cluster.play(async () => {
    await stream.fill();
    for (let at = 0; at < count; at++) {
      await stream.consumer(`C${at}`, { filter_subject: `s.${at}` });
    }
    await cluster.ask(0, `s.${count - 1}`, "x", succeeded);
    const leader = await remoteLeader(cluster);
    // An idle replica saves its consumers.
    await cluster.pause(15_000);
    meter.reset();
    cluster.kill(leader);
    await cluster.pause(50);
    const [listed, fetched] = await Promise.all([
      stream.api("CONSUMER.NAMES.S"),
      stream.fetch(`C${count - 1}`, 1),
    ]);
    expect([listed["total"], fetched]).toEqual([count, [`s.${count - 1}`]]);
    cluster.start(leader);
    await untilHealthy(cluster);
    await stream.api("STREAM.LEADER.STEPDOWN.S");
    await cluster.ask(0, `s.${count - 2}`, "x", succeeded);
    expect(await stream.fetch(`C${count - 2}`, 1)).toEqual([`s.${count - 2}`]);
    // The slices of a takeover, and the first one of a replica's recovery, are longer than others.
    expect(meter.longest).toBeLessThan(2 * maxVisits);
  });
}, 300_000);

test.each([1, 3])(
  "with %d replicas, no scan follows from one acknowledgement or from the limit of a subject with a long pause",
  async (replicas) => {
    const [size, history] = [24_000, 260];
    const config = { num_replicas: replicas, retention: "interest", max_msgs_per_subject: history };
    const stream = new LargeStream(new StreamCluster(1), 0, config);
    const { cluster } = stream;
    using meter = new VisitMeter(cluster.simulation.time);
    const publish = async (count: number, subjectOf: (at: number) => string): Promise<void> => {
      cluster.client(0).publishAll(
        Array.from({ length: count }, (_, at) => subjectOf(at)),
        "x",
      );
      await cluster.pause(200);
    };
    const state = async (): Promise<unknown> => (await stream.api("STREAM.INFO.S"))["state"];
    await cluster.play(async () => {
      await stream.fill();
      await stream.consumer("C", { ack_policy: "all", max_ack_pending: -1 });
      await publish(1, () => "s.status");
      for (let first = 0; first < size; first += 1000) {
        await publish(1000, (at) => `s.${first + at}`);
      }
      await publish(history - 1, () => "s.status");
      meter.reset();
      await publish(3, () => "s.status");
      expect(await state()).toMatchObject({ messages: size + history, first_seq: 2 });
      expect(meter.longest).toBeLessThan(maxVisits);
      await stream.fetch("C", size);
      await cluster.pause(200);
      meter.reset();
      await cluster.client(0).request(`$JS.ACK.S.C.1.${size + 1}.${size}.0.0`, "");
      await cluster.pause(2000);
      expect(await state()).toMatchObject({ messages: history });
      expect(meter.longest).toBeLessThan(maxVisits);
    });
  },
  300_000,
);

test("the TTLs of removed messages are dropped in steps, and later ones still expire", async () => {
  const count = 24_000;
  const stream = new LargeStream(new StreamCluster(1), 0, { num_replicas: 3, allow_msg_ttl: true });
  const { cluster } = stream;
  using meter = new VisitMeter(cluster.simulation.time, [[MessageIndex.prototype, ["isPresent"]]]);
  await cluster.play(async () => {
    await stream.fill();
    for (let first = 0; first < count; first += 500) {
      const publish = (): Promise<unknown> =>
        cluster.client(0).request("s.a", "x", "NATS/1.0\r\nNats-TTL: 60s\r\n\r\n");
      await Promise.all(Array.from({ length: 500 }, publish));
    }
    meter.reset();
    expect(await stream.api("STREAM.PURGE.S", { keep: 1 })).toMatchObject({ purged: count - 1 });
    await stream.api("STREAM.LEADER.STEPDOWN.S");
    await cluster.pause(61_000);
    expect((await stream.api("STREAM.INFO.S"))["state"]).toMatchObject({ messages: 0 });
    expect(meter.longest, meter.where).toBeLessThan(maxVisits);
  });
}, 300_000);

test.each([1, 3])(
  "with %d replicas, a purge by subject drops its pending messages in steps",
  async (replicas) => {
    const [count, batch] = [80_000, 2000];
    const stream = new LargeStream(new StreamCluster(1), 0, { num_replicas: replicas });
    const { cluster } = stream;
    const subjects = Array.from({ length: batch }, (_, at) => `s.${at % 2}`);
    await cluster.play(async () => {
      await stream.fill();
      await stream.consumer("C", { max_ack_pending: -1, ack_wait: 3600e9 });
      for (let first = 0; first < count; first += batch) {
        cluster.client(0).publishAll(subjects, "x");
        await stream.fetch("C", batch);
      }
      using meter = new VisitMeter(cluster.simulation.time);
      await stream.api("STREAM.PURGE.S", { filter: "s.1" });
      expect(await stream.api("CONSUMER.INFO.S.C")).toMatchObject({ num_ack_pending: count / 2 });
      // A leader has two ledgers of the consumer: the running one and its replica's.
      expect(meter.longest, meter.where).toBeLessThan(2 * maxVisits);
    });
  },
  300_000,
);

test("many pending messages are saved, sent in a snapshot, recovered and taken over in steps", async () => {
  const [count, batch] = [30_000, 1000];
  const stream = new LargeStream(new StreamCluster(1), 0, { num_replicas: 3 });
  const { cluster } = stream;
  using meter = new VisitMeter(cluster.simulation.time);
  // Alternating subjects leave no consecutive sequences, which would be encoded together.
  const subjects = Array.from({ length: 2 * batch }, (_, at) => `s.${at % 2}`);
  await cluster.play(async () => {
    await stream.fill();
    await stream.consumer("C", { filter_subject: "s.0", max_ack_pending: -1, ack_wait: 3600e9 });
    for (let first = 0; first < count; first += batch) {
      cluster.client(0).publishAll(subjects, "x");
      await stream.fetch("C", batch);
    }
    meter.reset();
    await cluster.pause(30_000);
    for (const [at, how] of [
      [1, "wipe"],
      [2, "kill"],
    ] as const) {
      await cluster.ask(0, `$JS.ACK.S.C.1.${2 * at - 1}.${at}.0.0`, "", () => true);
      cluster[how](at);
      cluster.start(at);
      await cluster.pause(30_000);
      await lead(cluster, at, "S");
      expect(await stream.api("CONSUMER.INFO.S.C")).toMatchObject({
        num_ack_pending: count - at,
        delivered: { consumer_seq: count },
        ack_floor: { consumer_seq: at },
      });
    }
    // The slices of a takeover are longer than others.
    expect(meter.longest, meter.where).toBeLessThan(2 * maxVisits);
  });
}, 300_000);

test.each([
  ["file", 1, 0],
  ["memory", 3, 0],
  ["memory", 1, 200_000_000],
  ["file", 3, 200_000_000],
])(
  "with %s storage, %d replicas and gaps of %d sequences, the total work of each job is bounded while the stream changes",
  async (storage, replicas, gap) => {
    const size = 24_000;
    const config = { storage, num_replicas: replicas, allow_rollup_hdrs: true };
    const stream = new LargeStream(new StreamCluster(1), size, config);
    const { cluster } = stream;
    await cluster.play(async () => {
      await stream.fill(gap);
      using meter = new VisitMeter(cluster.simulation.time, [
        ...visits,
        [SequenceSet.prototype, ["add", "remove"]],
      ]);
      const measure = async (name: string, job: () => Promise<unknown>): Promise<void> => {
        meter.reset();
        await job();
        // Every replica removes and recovers for itself. The direct gets and a new leader make
        // several searches.
        const maxPasses = /purge|limit|recovery/.test(name)
          ? 6 * replicas
          : /direct|leader/.test(name)
            ? 4
            : 2;
        expect(meter.total, name).toBeLessThan(maxPasses * size);
        expect(meter.longest, `${name} ${meter.where}`).toBeLessThan(maxVisits);
      };
      for (const [name, job] of Object.entries(changingJobs)) {
        using _changes = keepChanging(stream);
        await measure(name, () => job(stream));
      }
      await cluster.pause(500);
      const expected = [countStored(stream, "s.*.*.paid"), countStored(stream, "s.>", true)];
      const checkCounts = async (): Promise<void> => {
        const infos = await Promise.all(
          ["ALL", "WATCH"].map((name) => stream.api(`CONSUMER.INFO.S.${name}`)),
        );
        expect(infos.map((info) => info["num_pending"])).toEqual(expected);
      };
      await checkCounts();
      if (replicas > 1) {
        await measure("a leader change", () =>
          stream.api("STREAM.LEADER.STEPDOWN.S").then(checkCounts),
        );
      }
      if (storage === "file") {
        await measure("recovery", async () => {
          for (const at of cluster.alive) {
            cluster.kill(at);
            cluster.start(at);
          }
          await untilHealthy(cluster);
          await checkCounts();
        });
      }
    });
  },
  300_000,
);

test.each([1, 3])(
  "with %d replicas, a large acknowledgement removes messages in steps while a dead letter waits",
  async (replicas) => {
    const size = 24_000;
    const stream = new LargeStream(new StreamCluster(1), size, { num_replicas: replicas });
    const { cluster } = stream;
    await cluster.play(async () => {
      await stream.fill();
      await stream.api("STREAM.CREATE.DEAD", { name: "DEAD", max_msg_size: 1 });
      const config = { ack_policy: "all", max_ack_pending: -1, dead_letter_subject: "DEAD" };
      await stream.consumer("C", config);
      await stream.api("STREAM.UPDATE.S", { ...stream.config, retention: "interest" });
      await stream.fetch("C", size);
      await cluster.client(0).request("$JS.ACK.S.C.1.1.1.0.0", "+TERM");
      // The ledger still drops its entries at once, which is much cheaper than a removal.
      using removedAtOnce = spyOn(Stream.prototype, "acknowledged");
      await cluster.client(0).request(`$JS.ACK.S.C.1.${size - 1}.${size - 1}.0.0`, "");
      await cluster.pause(2000);
      expect(stream.leader?.store.state).toMatchObject({ messages: 2, firstSequence: 1 });
      expect(removedAtOnce.mock.calls.length).toBeLessThan(maxVisits);
    });
  },
  300_000,
);

test.each([1, 3])(
  "with %d replicas, the total work of large acknowledgements and of deleted consumers does not multiply by the backlog",
  async (replicas) => {
    const [size, batch, rounds] = [48_000, 3000, 6];
    const stream = new LargeStream(new StreamCluster(1), size, { num_replicas: replicas });
    const { cluster } = stream;
    await cluster.play(async () => {
      await stream.fill();
      const leaving = Array.from({ length: 20 }, (_, at) => `L${at}`);
      await stream.consumer("C", {
        filter_subject: "s.*.*.*",
        ack_policy: "all",
        max_ack_pending: -1,
      });
      for (const name of leaving) {
        await stream.consumer(name, { filter_subject: "s.none" });
      }
      await stream.api("STREAM.UPDATE.S", { ...stream.config, retention: "interest" });
      using checks = spyOn(FilterGroups.prototype, "matching");
      for (let last = batch; last <= rounds * batch; last += batch) {
        await stream.fetch("C", batch);
        await cluster.client(0).request(`$JS.ACK.S.C.1.${last}.${last}.0.0`, "");
      }
      await cluster.pause(1000);
      const left = size - rounds * batch;
      expect(stream.leader?.store.state.messages).toBe(left);
      expect(checks.mock.calls.length).toBeLessThan(2 * rounds * batch);
      checks.mockClear();
      for (const name of leaving) {
        await stream.api(`CONSUMER.DELETE.S.${name}`);
      }
      await cluster.pause(1000);
      // Only a consumer whose filter matches the backlog causes a sweep.
      expect(checks.mock.calls.length).toBe(0);
      for (const name of leaving) {
        await stream.consumer(name, { filter_subject: "s.*.*.*" });
      }
      checks.mockClear();
      using _turns = interleavedTurns(cluster.simulation.time);
      using _time = new VisitMeter(cluster.simulation.time);
      await Promise.all(leaving.map((name) => stream.api(`CONSUMER.DELETE.S.${name}`)));
      await cluster.pause(2000);
      // The sweep of the first, one for all others, and the first step of each.
      expect(checks.mock.calls.length).toBeWithin(left, 3 * left);
      expect(stream.leader?.store.state.messages).toBe(left);
    });
  },
  300_000,
);

test("the dashboard reports no lag on any replica until a long count has ended", async () => {
  const stream = new LargeStream(new StreamCluster(1), sizes[0], { num_replicas: 3 });
  const { cluster } = stream;
  const { time } = cluster.simulation;
  await cluster.play(async () => {
    await stream.fill();
    using _turns = interleavedTurns(time);
    using _time = new VisitMeter(time);
    const shown = cluster.alive.map(() => new Set<number | undefined>());
    using _reading = time.every(1, () => {
      for (const at of cluster.alive) {
        const local = cluster.server(at)?.jetStream.engine?.account("$G")?.stream("S");
        if (local?.consumer("C")) {
          shown[at]?.add(consumerTotals(local)?.pending);
        }
      }
    });
    await stream.consumer("C", { filter_subject: "s.*.*.late" });
    await cluster.pause(200);
    expect(shown).toEqual(shown.map(() => new Set([undefined, 1])));
  });
});
