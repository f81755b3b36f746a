// A server that cannot prove that its copy of a stream is current serves no linearizable read: a
// mirror, a replica with damaged files, and a server that was cut off while the stream was
// replaced.

import { expect, test } from "bun:test";
import { untilHealthy } from "../support/server-health.ts";
import { filesOf, lead, overwrite, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const metadata = { "midge.reads": "linearizable" };
const stream = { name: "S", subjects: ["s.*"], allow_direct: true, metadata };
const gets = [
  ["DIRECT.GET.S.s.lock", ""],
  ["DIRECT.GET.S", '{"last_by_subj":"s.lock"}'],
  ["DIRECT.GET.S", '{"multi_last":["s.lock"]}'],
  ["DIRECT.GET.S", '{"next_by_subj":"s.lock","batch":1}'],
  ["STREAM.MSG.GET.S", '{"last_by_subj":"s.lock"}'],
] as const;

const api = (cluster: StreamCluster, at: number, subject: string, body: object | string) =>
  cluster.ask(at, `$JS.API.${subject}`, body, succeeded);

/** The values of the key that all forms of get return through this server. */
async function valuesAt(cluster: StreamCluster, at: number): Promise<readonly string[]> {
  const replies = await Promise.all(
    gets.map(([subject, body]) => cluster.client(at).request(`$JS.API.${subject}`, body, "", 600)),
  );
  const values = replies.map((reply) =>
    reply?.body.startsWith("{") ? atob(JSON.parse(reply.body).message?.data ?? "") : reply?.body,
  );
  return values.filter((value) => !!value) as string[];
}

async function valuesDuring(cluster: StreamCluster, at: number, millis: number) {
  const { time } = cluster.simulation;
  const values = new Set<string>();
  for (const end = time.monotonicMillis() + millis; time.monotonicMillis() < end;) {
    for (const value of await valuesAt(cluster, at)) {
      values.add(value);
    }
    await cluster.pause(100);
  }
  return [...values];
}

async function serversOf(cluster: StreamCluster, name: string): Promise<readonly number[]> {
  const { leader, replicas = [] } = JSON.parse(
    await api(cluster, 0, `STREAM.INFO.${name}`, ""),
  ).cluster;
  return [leader, ...replicas.map((one: { name: string }) => one.name)].map((one) =>
    cluster.at(one),
  );
}

/** The streams that respond to direct gets for S. */
async function responders(cluster: StreamCluster, servers: readonly number[]) {
  const names = new Set<string>();
  for (let count = 0; count < 60; count++) {
    const client = cluster.client(servers[count % servers.length] ?? 0);
    const reply = await client.request("$JS.API.DIRECT.GET.S.s.lock", "", "", 100);
    names.add(/Nats-Stream: (\w+)/.exec(reply?.headers ?? "")?.[1] ?? "none");
  }
  return [...names].sort();
}

test.each([false, true])(
  "a mirror whose server restarts while it is cut off does not respond (setting added while it was down: %p)",
  async (isEdited) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      const origin = { ...stream, num_replicas: 3 };
      await api(cluster, 0, "STREAM.CREATE.S", isEdited ? { ...origin, metadata: {} } : origin);
      await cluster.ask(0, "s.lock", "old", succeeded);
      await api(cluster, 0, "STREAM.CREATE.M", { name: "M", mirror: { name: "S" } });
      await cluster.pause(2000);
      const [home = 0] = await serversOf(cluster, "M");
      const other = (home + 1) % 3;
      await cluster.stop(home);
      cluster.cutOff(home);
      await api(cluster, other, "STREAM.UPDATE.S", origin);
      await cluster.ask(other, "s.lock", "new", succeeded);
      cluster.start(home);
      expect(await valuesDuring(cluster, home, 9000)).toEqual([]);
    });
  },
);

test("a mirror of an ordinary stream keeps responding while it is cut off from all its replicas", async () => {
  const cluster = new StreamCluster(2);
  await cluster.play(async () => {
    await api(cluster, 0, "STREAM.CREATE.S", { ...stream, metadata: {} });
    await cluster.ask(0, "s.lock", "old", succeeded);
    await api(cluster, 0, "STREAM.CREATE.M", { name: "M", mirror: { name: "S" } });
    await cluster.pause(2000);
    const [home = 0] = await serversOf(cluster, "M");
    cluster.cutOff(home);
    await cluster.pause(15_000);
    expect(await responders(cluster, [home])).toContain("M");
  });
});

test.each([1, 3])(
  "a mirror with %d replicas in another domain follows the setting of its origin",
  async (replicas) => {
    const regions = ["A", "A", "A", "B", "B", "B"];
    const cluster = new StreamCluster(3, [], {}, regions, "leafnodes");
    for (const [at, domain] of regions.entries()) {
      const { jetStream, leafnodes } = cluster.options(at);
      const remotes = leafnodes?.remotes.slice(1) ?? [];
      cluster.start(at, {
        jetStream: { ...jetStream, domain },
        leafnodes: leafnodes && { ...leafnodes, remotes },
      });
    }
    await cluster.play(async () => {
      await api(cluster, 0, "STREAM.CREATE.S", stream);
      await cluster.ask(0, "s.lock", "old", succeeded);
      const mirror = { name: "S", external: { api: "$JS.A.API" } };
      const config = { name: "M", mirror, mirror_direct: true, num_replicas: replicas };
      await api(cluster, 3, "STREAM.CREATE.M", config);
      const settled = async (): Promise<readonly string[]> => {
        await cluster.pause(3000);
        return responders(cluster, [3, 4, 5]);
      };
      await cluster.ask(3, "$JS.API.STREAM.MSG.GET.M", { seq: 1 }, succeeded);
      expect(await settled()).toEqual(["none"]);
      await api(cluster, 0, "STREAM.UPDATE.S", { ...stream, metadata: { "midge.reads": "" } });
      expect(await settled()).toEqual(["M"]);
      await api(cluster, 0, "STREAM.UPDATE.S", stream);
      expect(await settled()).toEqual(["none"]);
    });
  },
);

test.each([false, true])(
  "an unreplicated stream that was created again elsewhere does not respond (after a restart: %p)",
  async (isRestarted) => {
    const cluster = new StreamCluster(4);
    await cluster.play(async () => {
      await api(cluster, 0, "STREAM.CREATE.S", stream);
      await cluster.ask(0, "s.lock", "old", succeeded);
      const [home = 0] = await serversOf(cluster, "S");
      const other = (home + 1) % 3;
      // In a new cluster, the first get can wait until the meta leader's feature level is known.
      await api(cluster, home, "STREAM.MSG.GET.S", { seq: 1 });
      expect(await valuesAt(cluster, home)).toEqual(gets.map(() => "old"));
      cluster.cutOff(home);
      await cluster.pause(3000);
      await api(cluster, other, "STREAM.DELETE.S", "");
      await api(cluster, other, "STREAM.CREATE.S", stream);
      await cluster.ask(other, "s.lock", "new", succeeded);
      if (isRestarted) {
        cluster.kill(home);
        cluster.start(home);
      }
      expect(await valuesDuring(cluster, home, 8000)).toEqual([]);
      cluster.simulation.network.healAll();
      expect(await valuesDuring(cluster, home, 12_000)).toEqual(["new"]);
    });
  },
);

test("a quorum of replicas that is cut off from the meta leader does not respond", async () => {
  const cluster = new StreamCluster(5, [0, 1, 2, 3, 4]);
  await cluster.play(async () => {
    for (const at of cluster.alive) {
      await api(cluster, at, "INFO", "");
    }
    await cluster.pause(3000);
    const config = { ...stream, num_replicas: 3 };
    await api(cluster, 0, "STREAM.CREATE.S", config);
    await cluster.ask(0, "s.lock", "old", succeeded);
    const minority = (await serversOf(cluster, "S")).slice(0, 2);
    const [home = 0] = minority;
    const majority = cluster.alive.filter((at) => !minority.includes(at));
    expect(await valuesAt(cluster, home)).toEqual(gets.map(() => "old"));
    for (const at of minority) {
      for (const other of majority) {
        cluster.simulation.network.cut(`10.0.0.${at + 1}`, `10.0.0.${other + 1}`);
      }
    }
    await cluster.pause(3000);
    await api(cluster, majority[0] ?? 0, "STREAM.DELETE.S", "");
    expect(await valuesDuring(cluster, home, 3000)).toEqual([]);
  });
});

/** Flips a bit in the checksum of each tombstone, and returns their number. */
function damageRemovals(cluster: StreamCluster, at: number): number {
  let count = 0;
  for (const [path, bytes] of filesOf(cluster, at, /streams\/S\/messages\/.*\.log$/)) {
    const view = new DataView(bytes.buffer);
    for (let end = 128; end + 52 <= bytes.length && view.getUint32(end, true) > 0;) {
      const kind = bytes[end + 4];
      end += view.getUint32(end, true);
      if (kind === 2) {
        view.setUint8(end - 1, view.getUint8(end - 1) ^ 1);
        count++;
      }
    }
    overwrite(cluster, at, path, bytes);
  }
  return count;
}

test.each(["follower", "leader"])(
  "a %s that has lost a removal responds again only after it was compared with its peers",
  async (role) => {
    const cluster = new StreamCluster(6);
    await cluster.play(async () => {
      await api(cluster, 0, "STREAM.CREATE.S", { ...stream, num_replicas: 3 });
      await lead(cluster, 0, "S");
      for (const key of ["first", "lock", "other"]) {
        await cluster.ask(0, `s.${key}`, "old", succeeded);
      }
      await api(cluster, 0, "STREAM.PURGE.S", { filter: "s.lock" });
      for (let count = 0; count < 30; count++) {
        await cluster.ask(0, "s.other", "x".repeat(1000), succeeded);
      }
      await cluster.pause(14_000);
      await cluster.ask(0, "s.other", "after the sync", succeeded);
      await cluster.pause(1000);
      await cluster.stop(1);
      // Without its index, the replica reads its removals from the segments.
      for (const path of filesOf(cluster, 1, /streams\/S\/messages\/index/).keys()) {
        overwrite(cluster, 1, path, null);
      }
      expect(damageRemovals(cluster, 1)).toBe(1);
      // The comparison needs all replicas.
      await cluster.stop(2);
      cluster.start(1);
      await lead(cluster, role === "leader" ? 1 : 0, "S");
      expect(await valuesDuring(cluster, 1, 4000)).toEqual([]);
      const reply = await cluster.client(1).request("$JS.API.DIRECT.GET.S.s.first", "");
      expect(reply?.body).toBe("old");
      cluster.start(2);
      expect(await valuesDuring(cluster, 1, 8000)).toEqual([]);
      await untilHealthy(cluster);
      await lead(cluster, 1, "S");
      await api(cluster, 1, "STREAM.MSG.GET.S", { seq: 1 });
      expect(await valuesAt(cluster, 1)).toEqual([]);
    });
  },
);
