// Checks that a cluster routes around a server with a bad disk or a partial partition, and that
// nothing moves without such a cause.

import { expect, spyOn, test } from "bun:test";
import { IncomingSnapshot } from "../../../../src/replication/incoming-snapshot.ts";
import { SnapshotTransfers } from "../../../../src/replication/snapshot-transfers.ts";
import type { Application } from "../support/application.ts";
import {
  clientsAt,
  leaderOf,
  prepare,
  runDuring,
  storedBodies,
} from "../support/maintained-stream.ts";
import { untilReplicasAgree } from "../support/replica-comparison.ts";
import { healthOf, termsOf, untilHealthy } from "../support/server-health.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const all = [0, 1, 2];

/** Runs a story in a cluster in which one server leads both the stream S and the meta group. */
function play(
  story: (cluster: StreamCluster, leader: number) => Promise<void>,
  cachesWrites = false,
): Promise<void> {
  const cluster = new StreamCluster(7400, all, { cachesWrites });
  return cluster.play(async () => {
    await prepare(cluster, {}, { ack_wait: 30e9 });
    const leader = await leaderOf(cluster);
    const placement = { preferred: cluster.options(leader).serverName };
    await cluster
      .administrator(0)
      .request("$JS.API.META.LEADER.STEPDOWN", JSON.stringify({ placement }));
    await cluster.pause(1000);
    await story(cluster, leader);
  });
}

/** How long a request takes that must succeed at the first attempt. */
async function timed(
  cluster: StreamCluster,
  at: number,
  subject: string,
  body = "",
): Promise<number> {
  const { time } = cluster.simulation;
  const since = time.monotonicMillis();
  const reply = await cluster.client(at).request(subject, body, "", 20_000);
  expect(reply?.body).toMatch(/./);
  expect(reply?.body).not.toContain('"error"');
  return time.monotonicMillis() - since;
}

function create(cluster: StreamCluster, at: number, name: string, replicas = 3): Promise<number> {
  return timed(
    cluster,
    at,
    `$JS.API.STREAM.CREATE.${name}`,
    JSON.stringify({ name, num_replicas: replicas }),
  );
}

async function expectFastService(cluster: StreamCluster): Promise<void> {
  for (const at of all) {
    expect(await timed(cluster, at, "s.a", "a")).toBeLessThan(100);
    expect(await timed(cluster, at, "$JS.API.DIRECT.GET.S.s.a")).toBeLessThan(100);
    expect(await create(cluster, at, `R3-${at}`)).toBeLessThan(400);
    expect(await create(cluster, at, `R1-${at}`, 1)).toBeLessThan(400);
  }
}

async function expectUnharmed(
  cluster: StreamCluster,
  applications: readonly Application[],
): Promise<void> {
  const stored = await storedBodies(cluster, cluster.client(0));
  for (const { errors, published, pauses } of applications) {
    expect(errors).toEqual([]);
    expect(pauses.filter(({ millis }) => millis > 3000)).toEqual([]);
    expect(stored.filter((body) => published.includes(body))).toEqual(published);
  }
  expect(applications.flatMap(({ jobs }) => jobs).sort()).toEqual(stored.slice(1).sort());
}

async function publishFor(cluster: StreamCluster, millis: number): Promise<void> {
  for (let left = millis; left > 0; left -= 100) {
    cluster.client(0).publish("s.a", "a");
    await cluster.pause(100);
  }
}

test.each([false, true])(
  "a leader with a hung disk hands over without an error for any client (write caching: %p)",
  (cachesWrites) =>
    play(async (cluster, leader) => {
      const applications = await runDuring(cluster, clientsAt(cluster, all), async () => {
        cluster.machine(leader).disk.hang();
        await cluster.pause(3000);
      });
      await expectUnharmed(cluster, applications);
      await expectFastService(cluster);
      expect(await healthOf(cluster, leader)).toContain("storage is stalled");
      expect(await healthOf(cluster, leader, { "js-enabled-only": true })).toBe("ok");
      cluster.machine(leader).disk.resume();
      await untilHealthy(cluster);
    }, cachesWrites),
);

test.each([400, 2000])(
  "a leader whose syncs take %d ms hands over without an error for any client",
  (millis) =>
    play(async (cluster, leader) => {
      const applications = await runDuring(cluster, clientsAt(cluster, all), async () => {
        cluster.machine(leader).disk.extraSyncMillis = millis;
        await cluster.pause(millis < 1000 ? 6000 : 3000);
      });
      await expectUnharmed(cluster, applications);
      await expectFastService(cluster);
      expect(
        cluster.complaintsOf(leader).filter((line) => line.includes("transfers its")),
      ).toHaveLength(1);
    }),
);

test("a stream is created although the disk of an idle meta leader hangs", () =>
  play(async (cluster, leader) => {
    cluster.machine(leader).disk.hang();
    expect(await create(cluster, (leader + 1) % 3, "T")).toBeLessThan(3000);
  }));

test.each([400, 60_000])(
  "a meta leader in a cluster of two hands over if its syncs take %d ms",
  (millis) => {
    const regions = ["east", "east", "east", "west", "west"];
    const cluster = new StreamCluster(7400, [...regions.keys()], {}, regions);
    return cluster.play(async () => {
      await untilHealthy(cluster);
      const body = JSON.stringify({ placement: { preferred: "four" } });
      await cluster.administrator(0).request("$JS.API.META.LEADER.STEPDOWN", body);
      await cluster.pause(1000);
      expect(cluster.server(0)?.jetStream.engine?.cluster?.meta()).toMatchObject({
        leader: "four",
      });
      cluster.machine(3).disk.extraSyncMillis = millis;
      for (let count = 0; count < 6; count++) {
        expect(await create(cluster, 0, `T${count}`)).toBeLessThan(3000);
        await cluster.pause(1000);
      }
      expect(await create(cluster, 0, "U")).toBeLessThan(400);
    });
  },
);

test("a leader resigns if its hung disk blocks the handover", () =>
  play(async (cluster, leader) => {
    cluster.machine(leader).disk.hang();
    void cluster.client(0).request("$JS.API.STREAM.MSG.DELETE.S", '{"seq":1}');
    await cluster.pause(2500);
    expect(await timed(cluster, 0, "s.a", "a")).toBeLessThan(100);
  }));

test("a follower fetches a snapshot only after its hung disk has recovered", () =>
  play(async (cluster, leader) => {
    using wanted = spyOn(SnapshotTransfers.prototype, "want");
    using received = spyOn(SnapshotTransfers.prototype, "receive");
    const { disk } = cluster.machine((leader + 1) % 3);
    disk.hang();
    for (let sent = 0; sent < 150 && wanted.mock.calls.length < 2; sent++) {
      await timed(cluster, leader, "s.a", "a".repeat(500_000));
      await cluster.pause(300);
    }
    expect(wanted.mock.calls.length).toBeGreaterThan(0);
    expect(received.mock.calls.length).toBe(0);
    disk.resume();
    await cluster.pause(3000);
    await untilHealthy(cluster);
    expect(received.mock.calls.length).toBeGreaterThan(0);
  }));

test.each([1500, 12_000])(
  "a running snapshot writes nothing during a stall of %d ms, and then completes",
  (millis) =>
    play(async (cluster, leader) => {
      const follower = (leader + 1) % 3;
      for (let sent = 0; sent < 6; sent++) {
        await timed(cluster, leader, "s.a", "a".repeat(500_000));
      }
      await cluster.pause(12_000);
      using taken = spyOn(IncomingSnapshot.prototype, "take");
      const written = (): number =>
        taken.mock.calls.filter(([{ bytes }]) => bytes.length > 100_000).length;
      cluster.delayAll(1);
      cluster.wipe(follower);
      cluster.start(follower);
      while (written() === 0) {
        await cluster.pause(1);
      }
      const stall = cluster.pause(millis);
      const queue = {
        isStalled: true,
        failure: null,
        whenWritten: (onDone: (failure: null) => void) => stall.then(() => onDone(null)),
      };
      Object.assign(cluster.machine(follower).disk, { queue });
      const before = written();
      await stall;
      queue.isStalled = false;
      expect(written()).toBe(before);
      await untilHealthy(cluster);
      await untilReplicasAgree(cluster, "S");
      expect(written()).toBeGreaterThan(before);
    }),
);

test("disks that hang one after another are each routed around", () =>
  play(async (cluster) => {
    for (let round = 0; round < 3; round++) {
      const { disk } = cluster.machine(await leaderOf(cluster));
      disk.hang();
      expect(await timed(cluster, 0, "s.a", "a")).toBeLessThan(3000);
      await cluster.pause(8000);
      disk.resume();
      await untilHealthy(cluster);
    }
  }));

test("in a partial partition, the server that reaches all others leads", () =>
  play(async (cluster, leader) => {
    const addressOf = (at: number): string => cluster.machine(at % 3).address;
    cluster.simulation.network.cut(addressOf(leader), addressOf(leader + 1));
    await cluster.pause(7000);
    await expectFastService(cluster);
    expect(await leaderOf(cluster)).toBe((leader + 2) % 3);
    const terms = await termsOf(cluster, (leader + 2) % 3);
    await publishFor(cluster, 30_000);
    expect(await termsOf(cluster, (leader + 2) % 3)).toBe(terms);
  }));

test.each([
  ["all syncs take 400 ms", [400, 400, 400]],
  ["all syncs take 3 s", [3000, 3000, 3000]],
  ["all disks hang", [20_000, 20_000, 20_000]],
  ["every quorum has a slow disk", [1500, 1500, 0]],
  ["the leader's disk is only somewhat slower", [300, 100, 100]],
])("no leader moves and all servers stay ready if %s", (_, delays) =>
  play(async (cluster, leader) => {
    const terms = await termsOf(cluster, leader);
    for (const [at, millis] of delays.entries()) {
      cluster.machine((leader + at) % 3).disk.extraSyncMillis = millis;
    }
    await publishFor(cluster, 15_000);
    for (const at of all) {
      expect(await healthOf(cluster, at)).toBe("ok");
      cluster.machine(at).disk.resume();
    }
    await publishFor(cluster, 10_000);
    expect(await termsOf(cluster, leader)).toBe(terms);
  }),
);

test("a leader with long turns keeps its leaderships", () =>
  play(async (cluster, leader) => {
    const terms = await termsOf(cluster, leader);
    for (let turn = 0; turn < 40; turn++) {
      cluster.machine(leader).freeze("running");
      await publishFor(cluster, 400);
      cluster.machine(leader).thaw();
      await cluster.pause(1);
    }
    expect(await termsOf(cluster, leader)).toBe(terms);
  }));

test("a chosen leader gets its stream back only after its idle disk has recovered", () =>
  play(async (cluster, leader) => {
    const chosen = (leader + 1) % 3;
    const placement = { preferred: cluster.options(chosen).serverName };
    await cluster.ask(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", { placement }, succeeded);
    await cluster.pause(1000);
    cluster.machine(chosen).disk.extraSyncMillis = 400;
    await publishFor(cluster, 6000);
    await cluster.pause(60_000);
    expect(await leaderOf(cluster)).not.toBe(chosen);
    cluster.machine(chosen).disk.resume();
    await cluster.pause(40_000);
    expect(await leaderOf(cluster)).toBe(chosen);
  }));
