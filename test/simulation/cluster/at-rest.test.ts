// Pins what the servers of a cluster do while no client uses them, and checks that they still
// notice a failure in time.

import { expect, spyOn, test } from "bun:test";
import { UnassignedStreams } from "../../../src/jetstream/control/hosting/unassigned-streams.ts";
import { Announcements } from "../../../src/jetstream/meta-group/former-identities.ts";
import { ReplicaGroup } from "../../../src/replication/replica-group.ts";
import { ConfiguredServers, ip, monitorPort } from "./configured-servers.ts";

const all = [0, 1, 2];
const config = `
  http: ${monitorPort}
  jetstream { store_dir: "/store" }
  cluster { name: c, port: 6222, routes: [${all.map((index) => `"nats://${ip(index)}:6222"`)}] }`;
const seconds = 60;

/** Three servers with a replicated stream, a consumer and one message. */
async function restingCluster(): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers();
  servers.delay(3, 1);
  for (const index of all) {
    servers.start(index, config);
    await servers.run(130);
  }
  const client = servers.client(0);
  await servers.run(5000);
  for (const [subject, body] of Object.entries({
    "$JS.API.STREAM.CREATE.S": { name: "S", num_replicas: 3 },
    "$JS.API.CONSUMER.CREATE.S.c": { stream_name: "S", config: { durable_name: "c" } },
    S: {},
  })) {
    const reply = await servers.finish(client.request(subject, JSON.stringify(body)));
    expect(JSON.parse(reply?.body ?? "")).not.toHaveProperty("error");
  }
  await servers.run(30_000);
  return servers;
}

/**
 * Counts the PINGs, and the messages by the first two tokens of their subjects, that server 1 sends
 * to server 2.
 */
function countSent({ simulation }: ConfiguredServers): Record<string, number> {
  const counts: Record<string, number> = {};
  simulation.network.onBytes = (bytes, to, from) => {
    if (from.address === ip(1) && to.address === ip(2)) {
      const text = new TextDecoder().decode(bytes);
      for (const [line, kind = line] of text.matchAll(/^PING|^[RH]MSG (\S+?\.\w+)/gm)) {
        counts[kind] = (counts[kind] ?? 0) + 1;
      }
    }
  };
  return counts;
}

test("a server at rest sends heartbeats and a few reports, and changes no file", async () => {
  const servers = await restingCluster();
  const sent = countSent(servers);
  const diskActions = new Set<string>();
  servers.host(1).disk.fault = (action) => {
    diskActions.add(action);
    return null;
  };
  const { flushList } = servers.at(1).broker;
  const flushesBefore = flushList.flushes;
  using endOfTurn = spyOn(servers.host(1).timers, "endOfTurn");
  await servers.run(seconds * 1000);
  // Without heartbeats in their place, the probes alone would be two PINGs a second.
  const limits = {
    "$MIDGE.REPLICA": 170,
    PING: 20,
    "$MIDGE.USAGE": 4,
    "$MIDGE.LOAD": 2,
    "$SYS.SERVER": 6,
  };
  expect(sent).toContainAllKeys(Object.keys(limits));
  for (const [kind, limit] of Object.entries(limits)) {
    expect(sent[kind], kind).toBeLessThanOrEqual(limit);
  }
  expect(sent["$MIDGE.REPLICA"]).toBeGreaterThanOrEqual(2.5 * seconds);
  // The scrubber reads the stream's files.
  expect(diskActions.difference(new Set(["open", "read"]))).toBeEmpty();
  expect(flushList.flushes - flushesBefore).toBeLessThan(11 * seconds);
  expect(endOfTurn.mock.calls.length).toBeLessThan(18 * seconds);
});

test("a cluster at rest plans no transfers, and reviews its members only once one is silent", async () => {
  const servers = await restingCluster();
  using transferChecks = spyOn(ReplicaGroup.prototype, "canTransferLeadership");
  using voterReviews = spyOn(Announcements.prototype, "deadVoters");
  await servers.run(seconds * 1000);
  expect(transferChecks).not.toHaveBeenCalled();
  expect(voterReviews).not.toHaveBeenCalled();
  servers.simulation.network.cut(ip(1), ip(2));
  await servers.run(5000);
  expect(voterReviews).toHaveBeenCalled();
});

test("many streams are checked against their assignments rarely, but soon after a change", async () => {
  const servers = await restingCluster();
  const client = servers.client(0);
  const create = (name: string): Promise<unknown> =>
    client.request(`$JS.API.STREAM.CREATE.${name}`, JSON.stringify({ name, storage: "memory" }));
  for (let batch = 0; batch < 10; batch++) {
    await servers.finish(
      Promise.all(Array.from({ length: 36 }, (_, at) => create(`m${batch}-${at}`))),
    );
  }
  await servers.run(2000);
  using rechecks = spyOn(UnassignedStreams.prototype, "recheck");
  await servers.run(12_000);
  expect(rechecks.mock.calls.length).toBeWithin(3 * all.length, 5 * all.length);
  for (const name of ["a", "b", "c"]) {
    rechecks.mockClear();
    await servers.finish(create(name));
    await servers.run(1500);
    expect(new Set(rechecks.mock.contexts).size).toBe(all.length);
  }
});

test("a server is found silent two seconds after its last heartbeat, whenever it fails", async () => {
  const servers = await restingCluster();
  const { network, time } = servers.simulation;
  const { cluster, broker } = servers.at(1);
  for (let round = 0; round < 10; round++) {
    // Server 1 has dialled one of them, and accepted the other.
    const peer = 2 * (round % 2);
    const links = cluster.mesh.routes
      .filter(({ remoteName }) => remoteName === `s${peer}`)
      .map(({ connection }) => connection);
    const isSilent = (): boolean => links.some((link) => broker.silentPeers.has(link));
    expect(isSilent()).toBe(false);
    network.cut(ip(1), ip(peer));
    await servers.millisUntil(isSilent);
    const heardMillis = Math.max(...links.map(({ lastInMillis }) => lastInMillis));
    expect(time.monotonicMillis() - heardMillis).toBeWithin(2000, 2100);
    network.healAll();
    await servers.run(10_070);
  }
});

test("a route is probed again while it carries more than heartbeats", async () => {
  const servers = await restingCluster();
  const client = servers.client(1);
  servers.client(2).subscribe("news", () => undefined);
  await servers.run(100);
  const sent = countSent(servers);
  for (let count = 0; count < 100; count++) {
    client.publish("news", "x".repeat(10_000));
    await servers.run(100);
  }
  expect(sent["PING"]).toBeGreaterThanOrEqual(8);
});
