// Tests the pull requests of a worker that is connected to a leader whose host dies without closing its connections.

import { expect, test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import { elect, othersOf, play } from "./leader-failures.ts";
import { leaderOf } from "./maintained-stream.ts";
import { succeeded } from "./stored-files.ts";
import { StreamCluster } from "./stream-cluster.ts";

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
