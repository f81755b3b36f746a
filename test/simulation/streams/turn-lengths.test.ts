// No turn does work in proportion to a stream. The records and tree nodes that one turn visits are counted for every API request,
// for recovery and for a leader change, at two sizes.

import { expect, test } from "bun:test";
import { routes } from "../../../src/jetstream/api/api-routes.ts";
import { keepNothing, tierOptions } from "../tier/tier-world.ts";
import { LargeStream, routeRequests, streamRequests } from "./large-stream.ts";
import { untilHealthy } from "./server-health.ts";
import { succeeded } from "./stored-files.ts";
import { StreamCluster } from "./stream-cluster.ts";
import { VisitMeter } from "./visit-meter.ts";

const sizes = [12_000, 48_000] as const;
/** A scan of a quarter of the larger stream, or of half of its subjects, exceeds this. */
const maxVisits = 11_000;

type Measure = (name: string, story: () => Promise<unknown>) => Promise<number>;

/** Plays the story at both sizes. `measure` checks the longest turn of a part, and returns the part's total visits. */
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
        const leaderOf = async (): Promise<number> => {
          const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
          return cluster.at(JSON.parse(info).cluster.leader);
        };
        while ((await leaderOf()) === 0) {
          await stream.api("STREAM.LEADER.STEPDOWN.S");
          await cluster.pause(1000);
        }
        const total = await measure("failover", async () => {
          cluster.kill(await leaderOf());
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
