// Tests that the filters which a work queue treats as taken follow the changes of its consumers.

import { describe, expect, spyOn, test } from "bun:test";
import { WorkQueueFilters } from "../../../../src/jetstream/consumer/work-queue/work-queue-filters.ts";
import { ip } from "../../cluster/configured-servers.ts";
import { CopySites } from "../support/copy-sites.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success } from "../support/watcher.ts";

test.each([1, 3])(
  "a filter is taken exactly while a consumer has it, with %d replicas",
  async (replicas) => {
    const cluster = replicas === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);
    await cluster.play(async () => {
      const leader = await createBucket(cluster, {
        num_replicas: replicas,
        retention: "workqueue",
      });
      const put = async (name: string, filter: string): Promise<number> => {
        const config = { durable_name: name, ack_policy: "explicit", filter_subject: filter };
        const reply = await cluster.ask(
          leader,
          `$JS.API.CONSUMER.CREATE.S.${name}`,
          { stream_name: "S", config },
          ({ body }) => (/"config"|10100/.test(body) ? body : null),
        );
        return JSON.parse(reply).error?.err_code ?? 0;
      };
      expect([await put("A", "k.a"), await put("B", "k.*")]).toEqual([0, 10100]);
      expect([await put("A", "k.b"), await put("B", "k.b"), await put("B", "k.a")]).toEqual([
        0, 10100, 0,
      ]);
      expect([await put("A", "k.a"), await put("C", "k.b")]).toEqual([10100, 10100]);
      await cluster.ask(leader, "$JS.API.CONSUMER.DELETE.S.A", "", success);
      expect(await put("C", "k.b")).toBe(0);
      cluster.losePower(leader);
      cluster.start(leader);
      await cluster.pause(5000);
      expect([await put("D", "k.b"), await put("D", "k.d")]).toEqual([10100, 0]);
    });
  },
);

/** Creates or updates a consumer, and returns the error code, or 0. */
async function putWorker(sites: CopySites, name: string, settings: object): Promise<number> {
  const reply = await sites.request(
    0,
    `$JS.API.CONSUMER.CREATE.S.${name}`,
    requestOf(name, settings),
  );
  return (reply["error"] as { err_code: number } | undefined)?.err_code ?? 0;
}

function requestOf(name: string, settings: object): object {
  const config = { durable_name: name, ack_policy: "explicit", ...settings };
  return { stream_name: "S", config };
}

describe.each([1, 3])("a work queue with %d replicas", (replicas) => {
  async function withWorkers(...names: readonly string[]): Promise<CopySites> {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects: ["s.>"], retention: "workqueue" });
    for (const name of names) {
      expect(await putWorker(sites, name, { filter_subject: `s.${name}` })).toBe(0);
    }
    return sites;
  }

  test("lets only its last worker remove its filter, also beside a copy", async () => {
    const sites = await withWorkers("a", "b");
    await sites.create("COPY", { sources: [{ name: "S" }] });
    expect(await putWorker(sites, "a", {})).toBe(10099);
    await sites.restartHub();
    expect(await putWorker(sites, "a", {})).toBe(10099);
    await sites.api("CONSUMER.DELETE.S.b");
    expect(await putWorker(sites, "a", {})).toBe(0);
  });

  test("keeps stored workers that overlap, and lets them be updated and separated", async () => {
    const sites = await withWorkers("a", "b");
    {
      // Releases up to 2.0 accept this update.
      using _ = spyOn(WorkQueueFilters.prototype, "checkChanged").mockReturnValue(null);
      expect(await putWorker(sites, "a", {})).toBe(0);
    }
    await sites.restartHub();
    await sites.restore(await sites.backUp());
    expect(await sites.api("CONSUMER.NAMES.S")).toMatchObject({ consumers: ["a", "b"] });
    expect(await putWorker(sites, "a", { max_deliver: 5 })).toBe(0);
    expect(await putWorker(sites, "a", { filter_subject: "s.a" })).toBe(0);
  });

  test.each([
    ["a creation", [], {}],
    ["an update", ["b"], { filter_subject: "s.c" }],
  ])(
    "refuses %s that overlaps an update which is still being stored",
    async (_, more, settings) => {
      const sites = await withWorkers("a", ...more);
      const client = sites.client(0, "a");
      await sites.run(20);
      const put = (name: string, wanted: object) =>
        client.request(
          `$JS.API.CONSUMER.CREATE.S.${name}`,
          JSON.stringify(requestOf(name, wanted)),
          "",
          5000,
        );
      const replies = await sites.finish(
        Promise.all([put("a", settings), put("b", { filter_subject: "s.c" })]),
      );
      const codes = replies.map((reply) => JSON.parse(reply?.body ?? "").error?.err_code ?? 0);
      expect(codes).toEqual([0, 10100]);
    },
  );
});

test("the filter of an update that cannot be stored is free again", async () => {
  const sites = await CopySites.of(1);
  await sites.create("S", { subjects: ["s.>"], retention: "workqueue" });
  await putWorker(sites, "a", { filter_subject: "s.a" });
  const { disk } = sites.simulation.machine(ip(0));
  disk.fault = (action): string | null => (action === "write" ? "ENOSPC" : null);
  expect(await putWorker(sites, "a", { filter_subject: "s.b" })).not.toBe(0);
  disk.fault = (): null => null;
  expect(await putWorker(sites, "b", { filter_subject: "s.b" })).toBe(0);
  expect(await putWorker(sites, "c", { filter_subject: "s.a" })).toBe(10100);
});
