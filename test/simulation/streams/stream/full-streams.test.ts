// Purges and lowered limits use the stored heads on every replica. They read little, and the
// consumers' counts stay exact.

import { describe, expect, spyOn, test } from "bun:test";
import type { StoreState } from "../../../../src/jetstream/store/message-store.ts";
import { SimulatedPageCache } from "../../host/simulated-page-cache.ts";
import { MonitoredConsumers } from "../support/monitored-consumers.ts";

const count = 8000;
const burstSize = 250;
const body = "x".repeat(967);
/** With the subject and nats-server's overhead. */
const messageBytes = 1001;

/**
 * Returns restarted servers with 20 subjects in turn. The last 3,000 messages are newer. They
 * include the segment that was active at the restart, which has no heads.
 */
async function filled(replicas: number): Promise<MonitoredConsumers> {
  const world = await MonitoredConsumers.with({ duplicate_window: 1e9 }, replicas);
  const client = world.client(0, "a");
  for (let first = 0; first < count; first += burstSize) {
    await world.run(first === 5000 ? 20_000 : 300);
    const subjectOf = (at: number): string => `t.${`${(first + at) % 20}`.padStart(2, "0")}`;
    client.publishAll(
      Array.from({ length: burstSize }, (_, at) => subjectOf(at)),
      body,
    );
  }
  await world.run(3000);
  for (const at of world.servers) {
    await world.finish(world.at(at).stop());
    world.startMember(at);
    await world.run(5000);
  }
  return world;
}

function states(world: MonitoredConsumers): (StoreState | undefined)[] {
  return world.servers.map(
    (at) => world.at(at).jetStream.engine?.account("A")?.stream("T")?.stream?.store.state,
  );
}

/** Expects that each server reads under a fifth of the stream, and what it then has. */
async function expectCheap(
  world: MonitoredConsumers,
  [subject, request]: readonly [string, object],
  firstSequence: number,
  messages: number,
): Promise<void> {
  const caches = world.servers.map((at) => world.host(at).disk.dropPageCache(1));
  using read = spyOn(SimulatedPageCache.prototype, "read");
  await world.api(subject, request);
  await world.run(1000);
  for (const cache of caches) {
    const own = read.mock.calls.filter((_, at) => read.mock.contexts[at] === cache);
    const bytes = own.reduce((sum, [, , length]) => sum + length, 0);
    expect(bytes / (count * messageBytes)).toBeWithin(Number.EPSILON, 0.2);
  }
  for (const state of states(world)) {
    expect(state).toMatchObject({ firstSequence, messages, bytes: messages * messageBytes });
  }
}

function update(world: MonitoredConsumers, limits: object): [string, object] {
  const config = { name: "T", subjects: ["t.*"], num_replicas: world.servers.length };
  return ["STREAM.UPDATE.T", { ...config, duplicate_window: 1e9, ...limits }];
}

async function pendingOf(world: MonitoredConsumers, name: string): Promise<unknown> {
  return await world.request(0, `$JS.API.CONSUMER.INFO.T.${name}`, {});
}

describe.each([1, 3])("with %d replicas", (replicas) => {
  test("purges by subject and up to a sequence read little", async () => {
    const world = await filled(replicas);
    await world.consumer("c", { filter_subject: "t.07" });
    await expectCheap(world, ["STREAM.PURGE.T", { filter: "t.07", seq: 4001 }], 1, count - 200);
    expect(await pendingOf(world, "c")).toMatchObject({ num_pending: 200 });
    await expectCheap(world, ["STREAM.PURGE.T", { seq: 5001 }], 5001, 3000);
    expect(await pendingOf(world, "c")).toMatchObject({ num_pending: 150 });
  });

  test.each([
    ["max_msgs", 3000],
    ["max_bytes", 3000 * messageBytes + 1000],
  ])("lowering %s reads little, and consumers count what they miss", async (limit, max) => {
    const world = await filled(replicas);
    await world.consumer("all");
    await world.consumer("some", { filter_subject: "t.07" });
    await world.take("all", 10, (at) => at < 6);
    await expectCheap(world, update(world, { [limit]: max }), 5001, 3000);
    const missed = [(await world.missed("all")).at(-1), (await world.missed("some")).at(-1)];
    expect(missed).toEqual([4994, 250]);
    expect(await pendingOf(world, "all")).toMatchObject({ num_pending: 3000, num_ack_pending: 0 });
    expect(await pendingOf(world, "some")).toMatchObject({ num_pending: 150 });
    expect((await world.problems("consumer_missed")).join()).toContain(`the stream's ${limit}`);
  });

  test("expiry reads little", async () => {
    const world = await filled(replicas);
    await world.consumer("some", { filter_subject: "t.07" });
    const ageMillis =
      world.host(0).clock.wallMillis() - (states(world)[0]?.lastTimeMicros ?? 0) / 1000;
    const maxAge = Math.round(ageMillis + 14_000) * 1e6;
    await expectCheap(world, update(world, { max_age: maxAge }), 5001, 3000);
    expect((await world.missed("some")).at(-1)).toBe(250);
  });
});
