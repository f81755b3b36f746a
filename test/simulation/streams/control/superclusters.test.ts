// Tests streams in two clusters joined by gateways. One meta group of all servers places each
// stream within one cluster, and clients of both clusters can use it.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import type { Received } from "../../host/simulated-client.ts";
import { noRoutes, StreamCluster } from "../support/stream-cluster.ts";

const regions = ["east", "east", "east", "west", "west", "west"];
const farMillis = 50;

interface Info {
  readonly cluster: {
    readonly name: string;
    readonly leader: string;
    readonly desired?: { readonly name: string };
    readonly replicas?: readonly { readonly name: string; readonly current: boolean }[];
  };
  readonly state: { readonly messages: number };
}

const success = ({ body }: Received): Info | null =>
  body.includes('"error"') ? null : (JSON.parse(body) as Info);
const stored = ({ body }: Received): true | null => (/"seq":\s*[1-9]/.test(body) ? true : null);

function regionsOf(servers: StreamCluster, { cluster }: Info): readonly string[] {
  const names = [cluster.leader, ...(cluster.replicas ?? []).map(({ name }) => name)];
  return [...new Set(names.map((name) => regions[servers.at(name)] ?? "?"))];
}

test.each(seeds(1))(
  "a stream is placed in its client's cluster or in the requested one (seed %d)",
  async (seed) => {
    const servers = new StreamCluster(seed, [0, 1, 2, 3, 4, 5], {}, regions);
    servers.delay(farMillis);
    const create = async (at: number, name: string, config: object): Promise<string> => {
      const whole = { name, subjects: [`${name}.*`], ...config };
      const info = await servers.ask(at, `$JS.API.STREAM.CREATE.${name}`, whole, success);
      expect(regionsOf(servers, info)).toEqual([info.cluster.name]);
      return info.cluster.name;
    };
    const infoFrom = (at: number, name: string): Promise<Info> =>
      servers.ask(at, `$JS.API.STREAM.INFO.${name}`, "", success);
    await servers.play(async () => {
      expect(await create(1, "E", { num_replicas: 3 })).toBe("east");
      expect(await create(4, "W", { num_replicas: 3 })).toBe("west");
      expect(await create(5, "W1", { num_replicas: 1 })).toBe("west");
      const there = { num_replicas: 3, placement: { cluster: "east" } };
      expect(await create(4, "F", there)).toBe("east");
      for (const name of ["E", "W", "W1", "F"]) {
        await servers.ask(0, `${name}.a`, "from the east", stored);
        await servers.ask(3, `${name}.a`, "from the west", stored);
        expect((await infoFrom(2, name)).state.messages).toBe(2);
        expect((await infoFrom(5, name)).state.messages).toBe(2);
      }
    });
  },
);

async function publish(
  servers: StreamCluster,
  at: number,
  subject: string,
  body: string,
): Promise<void> {
  for (let isStored = false; !isStored;) {
    const answer = await servers
      .client(at)
      .request(subject, body, `Nats-Msg-Id: ${body}\r\n`, 1000);
    isStored = /"seq":\s*[1-9]/.test(answer?.body ?? "");
    await servers.pause(isStored ? 0 : 100);
  }
}

test.each(seeds(1))(
  "a stream moves to another cluster while it is written to (seed %d)",
  async (seed) => {
    const servers = new StreamCluster(seed, [0, 1, 2, 3, 4, 5], {}, regions);
    servers.delay(farMillis);
    await servers.play(async () => {
      const config = { name: "S", subjects: ["s.*"], num_replicas: 3 };
      await servers.ask(0, "$JS.API.STREAM.CREATE.S", config, success);
      for (let count = 0; count < 10; count++) {
        await publish(servers, count % 6, "s.a", `m${count}`);
      }
      const moved = { ...config, placement: { cluster: "west" } };
      const { cluster } = await servers.ask(1, "$JS.API.STREAM.UPDATE.S", moved, success);
      expect([cluster.name, cluster.desired?.name]).toEqual(["east", "west"]);
      for (let count = 10; count < 20; count++) {
        await publish(servers, count % 6, "s.a", `m${count}`);
      }
      const info = await servers.ask(2, "$JS.API.STREAM.INFO.S", "", (answer) => {
        const taken = success(answer);
        return taken !== null && regionsOf(servers, taken).join() === "west" ? taken : null;
      });
      expect(info.cluster.replicas).toHaveLength(2);
      expect(info.state.messages).toBe(20);
    });
  },
);

test("a stream leaves its cluster only for a new tag that too few of its servers have", async () => {
  const servers = new StreamCluster(7, [], {}, regions);
  const tags = [["ssd"], ["ssd", "new"], [], ["ssd", "new"], ["ssd", "new"], ["ssd", "new"]];
  for (const [at, serverTags] of tags.entries()) {
    servers.start(at, { serverTags });
  }
  await servers.play(async () => {
    const config = { name: "S", subjects: ["s.*"], placement: { tags: ["ssd"] } };
    const admin = servers.administrator(2);
    const update = (change: object): Promise<string> =>
      servers.ask(2, "$JS.API.STREAM.UPDATE.S", { ...config, ...change }, ({ body }) => body);
    const region = async (): Promise<readonly string[]> => {
      await servers.pause(5000);
      return regionsOf(servers, await servers.ask(2, "$JS.API.STREAM.INFO.S", "", success));
    };
    await servers.ask(2, "$JS.API.STREAM.CREATE.S", { ...config, num_replicas: 2 }, success);
    expect(await update({ num_replicas: 3 })).toContain("no suitable peers");
    const moved = await admin.request("$JS.API.ACCOUNT.STREAM.MOVE.$G.S", "{}");
    expect(moved?.body).toContain("no suitable peers");
    servers.kill(1);
    await servers.pause(8000);
    await servers.ask(2, "$JS.API.STREAM.CREATE.T", { name: "T" }, success);
    const tagged = { name: "T", placement: { tags: ["new"] } };
    expect(await servers.ask(2, "$JS.API.STREAM.UPDATE.T", tagged, ({ body }) => body)).toContain(
      "peer offline",
    );
    servers.start(1, { serverTags: tags[1] ?? [] });
    expect(await region()).toEqual(["east"]);
    const pinned = { cluster: "east", tags: ["new"] };
    expect(await update({ num_replicas: 2, placement: pinned })).toContain("no suitable peers");
    expect(await update({ num_replicas: 2, placement: { tags: ["new"] } })).not.toContain("error");
    expect(await region()).toEqual(["west"]);
    await servers.ask(admin, "$JS.API.SERVER.EVACUATE", { peer: "four" }, success);
    await servers.ask(admin, "$JS.API.SERVER.EVACUATE", { peer: "five" }, success);
    expect(await region()).toEqual(["west"]);
  });
}, 60_000);

test("a stream that lacks servers stays in its cluster, however its tags are edited", async () => {
  const servers = new StreamCluster(7, [], {}, regions);
  for (const at of regions.keys()) {
    servers.start(at, { serverTags: at === 2 ? ["prod"] : ["prod", "ssd"] });
  }
  await servers.play(async () => {
    const request = (verb: string, name: string, replicas: number, tags: readonly string[]) => {
      const config = { name, num_replicas: replicas, placement: { tags } };
      return servers.ask(0, `$JS.API.STREAM.${verb}.${name}`, config, ({ body }) => body);
    };
    await servers.pause(5000);
    for (const [name, former] of Object.entries({ A: [], B: ["ssd"], C: ["!ssd"] })) {
      expect(await request("CREATE", name, 1, former)).not.toContain("error");
      for (const tags of [["ssd"], ["SSD"], ["ssd", "prod"]]) {
        expect(await request("UPDATE", name, 3, tags)).toContain("no suitable peers");
      }
    }
    expect(await request("CREATE", "D", 3, [])).not.toContain("error");
    servers.kill(2);
    await servers.pause(8000);
    const admin = servers.administrator(0);
    await servers.ask(admin, "$JS.API.SERVER.REMOVE", { peer: "three" }, success);
    await servers.pause(5000);
    expect(await request("UPDATE", "D", 3, ["prod"])).toContain("no suitable peers");
  });
}, 60_000);

test.each(["reload", "restart"])(
  "a stream stays on a server that has just got its new tag by a %s",
  async (how) => {
    const servers = new StreamCluster(7, [], {}, regions);
    const names = ["a", "b", "c", "d"];
    for (const [at, region] of regions.entries()) {
      servers.start(at, { serverTags: region === "west" ? names : [`at:${at}`] });
    }
    await servers.play(async () => {
      for (const name of names) {
        const tagged = (tag: string): object => ({ name, placement: { tags: [tag] } });
        await servers.ask(0, `$JS.API.STREAM.CREATE.${name}`, tagged("at:1"), success);
        const change = { serverTags: ["at:1", name] };
        if (how === "reload") {
          servers.reload(1, change);
        } else {
          await servers.stop(1);
          servers.start(1, change);
          await servers.ask(1, `$JS.API.STREAM.INFO.${name}`, "", success);
        }
        await servers.pause(20);
        await servers.ask(0, `$JS.API.STREAM.UPDATE.${name}`, tagged(name), success);
        await servers.pause(3130);
        const { cluster } = await servers.ask(0, `$JS.API.STREAM.INFO.${name}`, "", success);
        expect(cluster.leader).toBe("two");
      }
    });
  },
  60_000,
);

test.each(seeds(1))(
  "a mirror in another cluster answers for its origin there (seed %d)",
  async (seed) => {
    const servers = new StreamCluster(seed, [0, 1, 2, 3, 4, 5], {}, regions);
    servers.delay(farMillis);
    await servers.play(async () => {
      const origin = { name: "O", subjects: ["o.*"], num_replicas: 3, allow_direct: true };
      await servers.ask(0, "$JS.API.STREAM.CREATE.O", origin, success);
      const mirror = { name: "M", num_replicas: 3, mirror: { name: "O" }, mirror_direct: true };
      expect((await servers.ask(4, "$JS.API.STREAM.CREATE.M", mirror, success)).cluster.name).toBe(
        "west",
      );
      for (let count = 0; count < 20; count++) {
        await publish(servers, count % 6, "o.a", `m${count}`);
      }
      await servers.ask(1, "$JS.API.STREAM.INFO.M", "", (answer) =>
        success(answer)?.state.messages === 20 ? true : null,
      );
      servers.cutOffCluster("west");
      const info = await servers.ask(3, "$JS.API.STREAM.INFO.M", "", success);
      // The followers of a new mirror begin to respond for its origin a little later than the
      // leader.
      await servers.pause(2000);
      // All replicas respond, so the loss of the leader goes unnoticed.
      servers.kill(servers.at(info.cluster.leader));
      const last = '{"last_by_subj":"o.a"}';
      for (const at of servers.alive.filter((one) => regions[one] === "west")) {
        const answer = await servers.client(at).request("$JS.API.DIRECT.GET.O", last, "", 500);
        expect(answer?.body).toBe("m19");
      }
    });
  },
);

test.each(seeds(1))(
  "a partitioned cluster does not block the others, and its own streams keep working (seed %d)",
  async (seed) => {
    const three = ["east", "east", "west", "west", "south", "south"];
    const servers = new StreamCluster(seed, [0, 1, 2, 3, 4, 5], {}, three);
    servers.delay(farMillis);
    const create = (at: number, name: string, replicas: number): Promise<Info> => {
      const config = { name, subjects: [`${name}.*`], num_replicas: replicas };
      return servers.ask(at, `$JS.API.STREAM.CREATE.${name}`, config, success);
    };
    await servers.play(async () => {
      expect((await create(5, "S", 2)).cluster.name).toBe("south");
      servers.cutOffCluster("south");
      await publish(servers, 4, "S.a", "while cut off");
      expect((await create(2, "W", 2)).cluster.name).toBe("west");
      await publish(servers, 0, "W.a", "meanwhile");
      await servers.pause(20_000);
      await publish(servers, 5, "S.a", "still");
      await publish(servers, 1, "W.a", "still");
      servers.simulation.network.healAll();
      const seen = (at: number, name: string): Promise<true> =>
        servers.ask(at, `$JS.API.STREAM.INFO.${name}`, "", (answer) =>
          success(answer)?.state.messages === 2 ? true : null,
        );
      await seen(4, "W");
      await seen(1, "S");
    });
  },
);

test("clusters that already have their own streams are not merged, and log the reason", async () => {
  const servers = new StreamCluster(1, [], {}, regions);
  await servers.play(async () => {
    const all = [...regions.keys()];
    const create = (at: number, name: string): Promise<Info> =>
      servers.ask(at, `$JS.API.STREAM.CREATE.${name}`, { name, num_replicas: 3 }, success);
    for (const at of all) {
      servers.start(at, { gateway: null });
    }
    await create(0, "S");
    await create(3, "S");
    await Promise.all(all.map((at) => servers.stop(at)));
    for (const at of all) {
      servers.start(at);
    }
    await servers.pause(10_000);
    for (const at of all) {
      const { cluster } = await servers.ask(at, "$JS.API.STREAM.INFO.S", "", success);
      expect(cluster.name).toBe(regions[at] ?? "");
      expect(servers.complaintsOf(at).join()).toContain("which are never merged");
    }
  });
});

test("the only server of a cluster keeps its streams when it joins a supercluster", async () => {
  const two = ["east", "west", "west", "west"];
  const servers = new StreamCluster(1, [], {}, two);
  await servers.play(async () => {
    for (const at of two.keys()) {
      servers.start(at, { gateway: null });
    }
    const create = (at: number, name: string): Promise<Info> => {
      const config = { name, subjects: [`${name}.*`] };
      return servers.ask(at, `$JS.API.STREAM.CREATE.${name}`, config, success);
    };
    await create(0, "E");
    await publish(servers, 0, "E.a", "before");
    await create(2, "W");
    await Promise.all([...two.keys()].map((at) => servers.stop(at)));
    for (const at of two.keys()) {
      servers.start(at);
    }
    const there = await servers.ask(3, "$JS.API.STREAM.INFO.E", "", success);
    expect([there.cluster.name, there.state.messages]).toEqual(["east", 1]);
    await servers.ask(0, "$JS.API.STREAM.INFO.W", "", success);
  });
});

test.each(seeds(1))(
  "clusters that start together form one meta group although their first servers have no routes (seed %d)",
  async (seed) => {
    const servers = new StreamCluster(seed, [], {}, regions);
    servers.delay(farMillis);
    await servers.play(async () => {
      for (const [at, region] of regions.entries()) {
        await servers.pause(servers.simulation.random.below(1500));
        servers.start(at, regions.indexOf(region) === at ? noRoutes : {});
      }
      await servers.ask(1, "$JS.API.STREAM.CREATE.E", { name: "E", num_replicas: 3 }, success);
      await servers.ask(4, "$JS.API.STREAM.CREATE.W", { name: "W", num_replicas: 3 }, success);
      expect((await servers.ask(1, "$JS.API.STREAM.INFO.W", "", success)).cluster.name).toBe(
        "west",
      );
      expect((await servers.ask(4, "$JS.API.STREAM.INFO.E", "", success)).cluster.name).toBe(
        "east",
      );
    });
  },
);
