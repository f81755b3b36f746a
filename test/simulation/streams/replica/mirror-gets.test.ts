// Tests which of a mirror and its origin serves the origin's direct gets within one cluster.

import { expect, test } from "bun:test";
import { untilHealthy } from "../support/server-health.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const origin = { name: "S", subjects: ["s.*"], allow_direct: true };

function api(cluster: StreamCluster, subject: string, body: object | string = ""): Promise<string> {
  return cluster.ask(cluster.alive[0] ?? 0, `$JS.API.${subject}`, body, succeeded);
}

async function addStreams(cluster: StreamCluster, replicas: number, ofMirror: number) {
  await api(cluster, "STREAM.CREATE.S", { ...origin, num_replicas: replicas });
  await cluster.ask(0, "s.a", "first", succeeded);
  const mirror = { name: "M", mirror: { name: "S" }, num_replicas: ofMirror };
  await api(cluster, "STREAM.CREATE.M", mirror);
  await cluster.pause(4000);
}

/** The responding stream and the value. */
async function get(cluster: StreamCluster, at: number): Promise<string> {
  const reply = await cluster.client(at).request("$JS.API.DIRECT.GET.S.s.a", "", "", 5000);
  return `${/Nats-Stream: (\w+)/.exec(reply?.headers ?? "")?.[1] ?? "none"} ${reply?.body ?? ""}`;
}

async function expectOwnWrites(cluster: StreamCluster): Promise<void> {
  for (let count = 0; count < 45; count++) {
    const at = cluster.alive[count % cluster.alive.length] ?? 0;
    await cluster.ask(at, "s.a", `m${count}`, succeeded);
    expect(await get(cluster, at)).toBe(`S m${count}`);
  }
}

async function leaderOf(cluster: StreamCluster, name: string): Promise<number> {
  return cluster.at(JSON.parse(await api(cluster, `STREAM.INFO.${name}`)).cluster.leader);
}

test("on one server, the mirror serves the gets only while the origin does not", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await addStreams(cluster, 1, 1);
    await expectOwnWrites(cluster);
    await api(cluster, "STREAM.UPDATE.S", { ...origin, allow_direct: false });
    await cluster.pause(1500);
    expect(await get(cluster, 0)).toBe("M m44");
    // The mirror is still subscribed, and forwards the request that it receives.
    await api(cluster, "STREAM.UPDATE.S", origin);
    await expectOwnWrites(cluster);
  });
});

test.each([
  [1, 1],
  [1, 3],
  [3, 1],
  [3, 3],
])(
  "with %d replicas and a mirror with %d, clients read their own writes",
  async (own, ofMirror) => {
    const cluster = new StreamCluster(2);
    await cluster.play(async () => {
      await addStreams(cluster, own, ofMirror);
      await expectOwnWrites(cluster);
    });
  },
);

test.each(["kill", "stop"] as const)(
  "the mirror serves the gets from a %s of the origin's server until its return",
  async (ending) => {
    const cluster = new StreamCluster(3);
    await cluster.play(async () => {
      await addStreams(cluster, 1, 3);
      const home = await leaderOf(cluster, "S");
      await cluster[ending](home);
      await cluster.pause(5000);
      for (const at of cluster.alive) {
        expect(await get(cluster, at)).toBe("M first");
      }
      cluster.start(home);
      await untilHealthy(cluster);
      await expectOwnWrites(cluster);
    });
  },
);

test.each(["kill", "stop"] as const)(
  "the mirror serves a get that was held since a %s of the origin's server",
  async (ending) => {
    const cluster = new StreamCluster(3);
    await cluster.play(async () => {
      await addStreams(cluster, 1, 3);
      await cluster[ending](await leaderOf(cluster, "S"));
      const replies = await Promise.all(cluster.alive.map((at) => get(cluster, at)));
      expect(replies).toEqual(["M first", "M first"]);
    });
  },
);

test.each([1500, 6000])(
  "no get is refused while the origin's server returns after %d ms",
  async (downMillis) => {
    const cluster = new StreamCluster(3);
    await cluster.play(async () => {
      await addStreams(cluster, 1, 3);
      const home = await leaderOf(cluster, "S");
      await cluster.kill(home);
      const readers = cluster.alive.map(async (at) => {
        const replies = new Set<string>();
        for (let count = 0; count < 5000 && !replies.has("S first"); count++) {
          replies.add(await get(cluster, at));
          await cluster.pause(5);
        }
        return [...replies];
      });
      await cluster.pause(downMillis);
      cluster.start(home);
      for (const replies of await Promise.all(readers)) {
        expect(replies).toEqual(["M first", "S first"]);
      }
    });
  },
);

test("a mirror beside a cut-off replica of its origin returns no outdated value", async () => {
  const cluster = new StreamCluster(4);
  await cluster.play(async () => {
    await addStreams(cluster, 3, 1);
    const home = await leaderOf(cluster, "M");
    cluster.cutOff(home);
    await cluster.ask((home + 1) % 3, "s.a", "second", succeeded);
    await cluster.pause(15_000);
    for (let count = 0; count < 10; count++) {
      expect(await get(cluster, home)).toBe("none ");
    }
  });
});
