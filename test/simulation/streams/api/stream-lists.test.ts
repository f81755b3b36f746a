// Tests that a cluster's stream list has the same infos as single requests, whether the leaders
// return them in batches or not.

import { expect, spyOn, test } from "bun:test";
import { bytesAsLatin1 } from "../../../../src/base/latin1-text.ts";
import { MetaCatalog } from "../../../../src/jetstream/control/meta-catalog.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

interface Info {
  readonly config: { readonly name: string; readonly metadata: object };
  readonly cluster: { readonly leader: string };
  readonly state: object;
  readonly alternates?: readonly object[];
}

interface Page {
  readonly total: number;
  readonly streams: readonly Info[];
  readonly missing?: readonly string[];
}

/** The simulated client sends and receives byte text. */
const note = bytesAsLatin1("é\n<");

function api<Reply = Info>(cluster: StreamCluster, subject: string, body = {}): Promise<Reply> {
  return cluster.ask(cluster.alive[0] ?? 0, `$JS.API.STREAM.${subject}`, body, (reply) =>
    reply.body === "" || reply.body.includes("err_code") ? null : JSON.parse(reply.body),
  );
}

/** Returns the names in the order of a list. */
async function create(cluster: StreamCluster, count: number, config: object): Promise<string[]> {
  const names = Array.from({ length: count }, (_, at) => `S${100 + at}`);
  for (const name of names) {
    await api(cluster, `CREATE.${name}`, { name, ...config });
  }
  await cluster.pause(2000);
  return names;
}

const namesIn = ({ streams }: Page): string[] => streams.map(({ config }) => config.name);

function requestCount(cluster: StreamCluster): number {
  return cluster.alive.reduce(
    (sum, at) => sum + (cluster.server(at)?.jetStream.engine?.context.counts.total ?? 0),
    0,
  );
}

function metaFollowers(cluster: StreamCluster): readonly number[] {
  return cluster.alive.filter((at) => !cluster.server(at)?.jetStream.engine?.cluster?.isLeading);
}

test("a list is one API request, and has the infos of single requests, also over slow links", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const names = await create(cluster, 6, { num_replicas: 3, metadata: { note } });
    await cluster.ask(0, "S100", "a", ({ body }) => body || null);
    await api(cluster, "CREATE.T", { name: "T", mirror: { name: "S100" } });
    cluster.delayAll(150);
    await cluster.pause(5000);
    const before = requestCount(cluster);
    const page = await api<Page>(cluster, "LIST");
    expect(requestCount(cluster) - before).toBe(1);
    expect(namesIn(page)).toEqual([...names, "T"]);
    expect(page.streams[0]?.alternates).toHaveLength(2);
    for (const listed of page.streams.slice(0, -1)) {
      const info = await api(cluster, `INFO.${listed.config.name}`);
      const metadata = { note, "_nats.req.level": "0" };
      expect(["type", "total", "offset", "limit", ...Object.keys(listed)]).toEqual(
        Object.keys(info),
      );
      expect(listed.config).toEqual({ ...info.config, metadata });
      expect(listed.state).toEqual(info.state);
      expect(listed.cluster.leader).toBe(info.cluster.leader);
    }
  });
}, 60_000);

test("a page takes several batches from each leader, and the next page has the rest", async () => {
  const cluster = new StreamCluster(2);
  await cluster.play(async () => {
    const names = await create(cluster, 260, { storage: "memory" });
    const before = requestCount(cluster);
    for (const offset of [0, 256, 260]) {
      const page = await api<Page>(cluster, "LIST", { offset });
      expect([page.total, page.missing]).toEqual([260, undefined]);
      expect(namesIn(page)).toEqual(names.slice(offset, offset + 256));
    }
    expect(requestCount(cluster) - before).toBe(3);
  });
}, 120_000);

test("infos that do not fit into a batch are requested singly", async () => {
  const cluster = new StreamCluster(3);
  await cluster.play(async () => {
    const names = await create(cluster, 10, { metadata: { long: "x".repeat(90_000) } });
    const before = requestCount(cluster);
    expect(namesIn(await api(cluster, "LIST"))).toEqual(names);
    expect(requestCount(cluster) - before).toBeGreaterThan(1);
  });
}, 60_000);

test.each(["kill", "cutOff", "stop"] as const)(
  "a list is complete although a leader fails at that moment: %s",
  async (failure) => {
    const cluster = new StreamCluster(4);
    await cluster.play(async () => {
      const names = await create(cluster, 6, { num_replicas: 3 });
      const [entry = 0, failing = 0] = metaFollowers(cluster);
      const { streams } = await api<Page>(cluster, "LIST");
      expect(streams.map((info) => cluster.at(info.cluster.leader))).toContain(failing);
      void cluster[failure](failing);
      const reply = await cluster.client(entry).request("$JS.API.STREAM.LIST", "", "", 5000);
      expect(namesIn(JSON.parse(reply?.body ?? ""))).toEqual(names);
    });
  },
  60_000,
);

test("the unreplicated streams of a server that has just fallen silent are reported as missing in time", async () => {
  const cluster = new StreamCluster(5);
  await cluster.play(async () => {
    await create(cluster, 6, {});
    const [entry = 0, failing = 0] = metaFollowers(cluster);
    const { streams } = await api<Page>(cluster, "LIST");
    const lost = streams.filter((info) => cluster.at(info.cluster.leader) === failing);
    cluster.cutOff(failing);
    const reply = await cluster.client(entry).request("$JS.API.STREAM.LIST", "", "", 5000);
    const page: Page = JSON.parse(reply?.body ?? "");
    expect(page.missing).toEqual(lost.map(({ config }) => config.name));
    expect(page.streams).toHaveLength(6 - lost.length);
  });
}, 60_000);

test.each(["gateways", "leafnodes"] as const)(
  "a list finds the new leaders of streams in other clusters, over %s",
  async (joint) => {
    const cluster = new StreamCluster(6, [0, 1, 2, 3, 4, 5], {}, [..."AAABBB"], joint);
    await cluster.play(async () => {
      for (const name of "AB") {
        await api(cluster, `CREATE.${name}`, {
          name,
          num_replicas: 3,
          placement: { cluster: name },
        });
        await cluster.pause(1000);
        await api(cluster, `LEADER.STEPDOWN.${name}`);
      }
      await cluster.pause(2000);
      expect(namesIn(await api(cluster, "LIST"))).toEqual(["A", "B"]);
      const before = requestCount(cluster);
      expect(namesIn(await api(cluster, "LIST"))).toEqual(["A", "B"]);
      expect(requestCount(cluster) - before).toBe(1);
    });
  },
  60_000,
);

test("a lookup by subject follows edits and does not list the account's streams", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await api(cluster, "CREATE.B", { name: "B", subjects: ["s.b.>", "s.c"] });
    await api(cluster, "CREATE.A", { name: "A", subjects: ["s.old"] });
    await api(cluster, "UPDATE.A", { name: "A", subjects: ["s.a.*"] });
    using configs = spyOn(MetaCatalog.prototype, "configs");
    const expected = { "s.>": ["A", "B"], "s.*": ["B"], "s.a.1": ["A"], "s.old": null };
    for (const [subject, streams] of Object.entries(expected)) {
      expect(await api<object>(cluster, "NAMES", { subject })).toMatchObject({ streams });
    }
    expect(configs).not.toHaveBeenCalled();
  });
});
