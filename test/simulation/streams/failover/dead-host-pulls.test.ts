// Tests the pull requests of workers that a new leader cannot reach soon, because they are distant
// or their host has died.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import type { SimulatedClient } from "../../host/simulated-client.ts";
import { elect, linked, othersOf, play } from "../support/leader-failures.ts";
import { leaderOf } from "../support/maintained-stream.ts";
import { succeeded } from "../support/stored-files.ts";
import { addressOf, StreamCluster } from "../support/stream-cluster.ts";

/** Sends one request without an expiry. The result collects the jobs. */
function pull(worker: SimulatedClient, batch: number, consumer = "w"): readonly string[] {
  const jobs: string[] = [];
  const inbox = `_INBOX.jobs.${worker.name}`;
  worker.subscribe(inbox, ({ body, reply }) => {
    jobs.push(body);
    worker.publish(reply, "+ACK");
  });
  worker.publish(`$JS.API.CONSUMER.MSG.NEXT.S.${consumer}`, `${batch}`, inbox);
  return jobs;
}

test.each(["with", "without"].flatMap((grace) => seeds(3).map((seed) => [grace, seed] as const)))(
  "the other workers get all jobs at once, %s an election grace: seed %d",
  (grace, seed) =>
    play(new StreamCluster(seed), {}, async (cluster, leader) => {
      const others = othersOf(cluster, leader);
      const client = cluster.client(others[0] ?? 0);
      const jobs = pull(client, 500);
      client.subscribe("_INBOX.>", () => undefined);
      client.publish("s.a", "first", grace === "with" ? "" : "response");
      await cluster.pause(500);
      pull(cluster.client(leader), 500);
      await cluster.pause(2000);
      cluster.machine(leader).freeze("running");
      for (const expected of [21, 41]) {
        await Promise.all(Array.from({ length: 20 }, () => client.request("s.a", "job", "", 5000)));
        await cluster.pause(1000);
        expect(jobs.length).toBe(expected);
        const successor = await leaderOf(cluster, client);
        await elect(cluster, others.find((at) => at !== successor) ?? 0);
        await cluster.pause(1500);
      }
    }),
);

test.each([8, 100])("the request is served if its worker reconnects after %d seconds", (seconds) =>
  play(new StreamCluster(1), {}, async (cluster, leader) => {
    const [worker, other] = [cluster.roamingClient(leader), cluster.client((leader + 1) % 3)];
    await cluster.pause(200);
    const jobs = pull(worker, 1);
    await cluster.pause(2000);
    cluster.machine(leader).freeze("running");
    await other.request("s.a", "job", "", 5000);
    await cluster.pause(1000 * seconds);
    worker.moveTo(other.server);
    await cluster.pause(1000);
    expect(jobs).toEqual(["job"]);
  }),
);

test("the request does not displace a resumed one if max_waiting is 1", () =>
  play(new StreamCluster(1), {}, async (cluster, leader) => {
    const other = cluster.client((leader + 1) % 3);
    const config = {
      durable_name: "e",
      ack_policy: "explicit",
      deliver_policy: "new",
      max_waiting: 1,
    };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.e", { stream_name: "S", config }, succeeded);
    pull(cluster.client(leader), 1, "e");
    await cluster.pause(2000);
    cluster.machine(leader).freeze("running");
    const jobs = pull(other, 1, "e");
    await other.request("s.a", "job", "", 5000);
    await cluster.pause(2000);
    expect(jobs).toEqual(["job"]);
  }));

test("the request keeps its consumer active until the frozen server continues", () =>
  play(new StreamCluster(1), {}, async (cluster, leader) => {
    const config = { ack_policy: "explicit", deliver_policy: "new", inactive_threshold: 2e9 };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.e", { stream_name: "S", config }, succeeded);
    const jobs = pull(cluster.client(leader), 1, "e");
    await cluster.pause(2000);
    cluster.machine(leader).freeze("running");
    await cluster.pause(25_000);
    cluster.machine(leader).thaw();
    for (const body of ["first", "second"]) {
      await cluster.client((leader + 1) % 3).request("s.a", body);
    }
    await cluster.pause(3000);
    expect(jobs).toEqual(["first"]);
  }));

test.each([
  ["an expired request", 12_000],
  ["no request", 8000],
])("a consumer with %s outlasts a freeze of %d ms, and is deleted when unused", (kind, millis) =>
  play(new StreamCluster(1), {}, async (cluster, leader) => {
    const worker = cluster.client(leader);
    const info = async () => (await worker.request("$JS.API.CONSUMER.INFO.S.e", ""))?.body;
    const config = { ack_policy: "explicit", deliver_policy: "new", inactive_threshold: 2e9 };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.e", { stream_name: "S", config }, succeeded);
    worker.subscribe("jobs", () => undefined);
    if (kind !== "no request") {
      worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.e", '{"batch":1,"expires":3000000000}', "jobs");
    }
    await cluster.pause(1200);
    cluster.machine(leader).freeze("running");
    await cluster.pause(millis);
    cluster.machine(leader).thaw();
    await cluster.pause(500);
    expect(await info()).not.toContain('"error"');
    await cluster.pause(8000);
    expect(await info()).toContain("consumer not found");
  }),
);

test("a worker that pulls again after reconnecting leaves the others their share of max_waiting", () =>
  play(new StreamCluster(1), {}, async (cluster, leader) => {
    const config = {
      durable_name: "m",
      ack_policy: "explicit",
      deliver_policy: "new",
      max_waiting: 2,
    };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.m", { stream_name: "S", config }, succeeded);
    const [worker, other] = [cluster.client(leader), cluster.client((leader + 1) % 3)];
    const subject = "$JS.API.CONSUMER.MSG.NEXT.S.m";
    pull(worker, 500, "m");
    await cluster.pause(1200);
    cluster.machine(leader).freeze("running");
    await cluster.pause(3000);
    worker.moveTo(other.server);
    await cluster.pause(1000);
    worker.publish(subject, "500", `_INBOX.jobs.${worker.name}`);
    await cluster.pause(200);
    const responses = await Promise.all(
      [1, 2].map(() => other.request(subject, '{"batch":1,"expires":200000000}')),
    );
    expect(responses.map((one) => one?.headers.slice(9, 12))).toEqual(["408", "409"]);
  }));

test.each(seeds(3))(
  "a worker in a distant cluster gets exactly its batch after a crash: seed %d",
  (seed) =>
    play(linked(seed, "gateways"), {}, async (cluster, leader) => {
      for (const at of [1, 2, 3]) {
        cluster.simulation.network.link(addressOf(0), addressOf(at)).delayMillis = 120;
        cluster.simulation.network.link(addressOf(at), addressOf(0)).delayMillis = 120;
      }
      const jobs = pull(cluster.client(0), 200);
      await cluster.pause(5000);
      for (let count = 0; count < 400; count++) {
        if (count === 10) {
          await cluster.pause(500);
          cluster.kill(leader);
        }
        cluster.client((leader % 3) + 1).publish("s.a", "job");
        await cluster.pause(10);
      }
      expect(jobs.length).toBe(200);
    }),
);
