// Tests JetStream leaf nodes that share the system account and domain with their hub. They extend
// the hub's JetStream, and only the hub's servers vote in the meta group.

import { describe, expect, test } from "bun:test";
import { emptyAccount, type Options } from "../../../src/config/options/options.ts";
import type { Received } from "../host/simulated-client.ts";
import { StreamCluster } from "../streams/support/stream-cluster.ts";

const regions = ["hub", "hub", "hub", "leaf", "leaf"];
const all = [...regions.keys()];
const [hub, leaf, otherLeaf] = [0, 3, 4];
const limitMillis = 60_000;

interface Answer {
  readonly streams?: readonly string[] | null;
  readonly cluster?: { readonly name: string };
  readonly state?: { readonly messages: number };
  readonly data?: { readonly meta_cluster?: Meta };
}

interface Meta {
  readonly leader?: string;
  readonly cluster_size: number;
  readonly replicas?: readonly { readonly name: string; readonly current: boolean }[];
}

const done = ({ body }: Received): Answer | null =>
  body === "" || body.includes('"error"') ? null : (JSON.parse(body) as Answer);

function serversOf(
  begun: readonly number[],
  jetStream: Partial<Options["jetStream"]> = {},
): StreamCluster {
  return new StreamCluster(1, begun, jetStream, regions, "leafnodes");
}

async function make(servers: StreamCluster, at: number, name: string, more = {}): Promise<string> {
  const config = { name, subjects: [`${name}.*`], allow_direct: true, ...more };
  const made = await servers.ask(at, `$JS.API.STREAM.CREATE.${name}`, config, done);
  return made.cluster?.name ?? "";
}

/** Waits until this server's clients see exactly these streams. */
async function sees(servers: StreamCluster, at: number, names: readonly string[]): Promise<void> {
  await servers.ask(at, "$JS.API.STREAM.NAMES", "", (answer) =>
    `${done(answer)?.streams}` === `${names}` ? true : null,
  );
}

/** Returns the meta group's state as its leader reports it. */
async function metaOf(servers: StreamCluster): Promise<Meta | undefined> {
  const admin = servers.administrator(hub);
  const page = await servers.ask(admin, "$SYS.REQ.SERVER.PING.JSZ", { leader_only: true }, done);
  return page.data?.meta_cluster;
}

/** Starts a leaf node that is not in a cluster. */
function startAlone(servers: StreamCluster, extensionHint: "" | "will_extend"): void {
  const jetStream = { ...servers.options(leaf).jetStream, extensionHint };
  servers.start(leaf, { cluster: null, clusterName: null, jetStream });
}

describe("a leaf node that extends its hub", () => {
  test.each(["", "one"])(
    "in domain '%s' has streams that both the hub and the leaf can use",
    async (domain) => {
      const servers = serversOf(all, { domain });
      await servers.play(async () => {
        expect(await make(servers, leaf, "BELOW", { num_replicas: 2 })).toBe("leaf");
        expect(await make(servers, hub, "ABOVE", { num_replicas: 3 })).toBe("hub");
        for (const [from, name] of [
          [hub, "BELOW"],
          [otherLeaf, "ABOVE"],
        ] as const) {
          await sees(servers, from, ["ABOVE", "BELOW"]);
          await servers.ask(from, `${name}.a`, "hello", done);
          const api = domain === "" ? "$JS.API" : `$JS.${domain}.API`;
          const info = await servers.ask(from, `${api}.STREAM.INFO.${name}`, "", done);
          expect(info.state?.messages).toBe(1);
          await servers.ask(from, `$JS.API.DIRECT.GET.${name}`, { seq: 1 }, ({ body }) =>
            body === "hello" ? true : null,
          );
        }
      });
    },
    limitMillis,
  );

  test(
    "replicates even when replication messages exceed max_payload",
    async () => {
      const servers = serversOf([]);
      const names = Array.from("ABCDEFGHIJKL");
      await servers.play(async () => {
        for (const index of [0, 1, 2]) {
          servers.start(index, { maxPayload: 2048 });
        }
        for (const name of names) {
          await make(servers, hub, name);
        }
        servers.start(leaf, { maxPayload: 2048 });
        servers.start(otherLeaf, { maxPayload: 2048 });
        expect(await make(servers, leaf, "M", { num_replicas: 2 })).toBe("leaf");
        await sees(servers, leaf, [...names, "M"]);
      });
    },
    limitMillis,
  );

  test(
    "has no vote: the hub's meta group works without it, and its own streams keep working meanwhile",
    async () => {
      const servers = serversOf(all);
      await servers.play(async () => {
        await make(servers, leaf, "BELOW", { num_replicas: 2 });
        await servers.pause(5000);
        const meta = await metaOf(servers);
        expect(meta?.cluster_size).toBe(3);
        expect(meta?.replicas?.filter(({ current }) => current)).toHaveLength(4);
        servers.cutOffCluster("leaf");
        // With the votes of the leaf node these two would be a minority.
        servers.kill(2);
        await servers.pause(5000);
        await make(servers, hub, "ABOVE");
        await servers.ask(leaf, "BELOW.a", "cut off", done);
        servers.simulation.network.healAll();
        await servers.pause(10_000);
        await sees(servers, leaf, ["ABOVE", "BELOW"]);
      });
    },
    limitMillis,
  );

  test(
    "rejoins after a restart, and as the same server after losing its disk",
    async () => {
      const servers = serversOf(all);
      await servers.play(async () => {
        await make(servers, leaf, "BELOW", { num_replicas: 2 });
        await servers.ask(leaf, "BELOW.a", "hello", done);
        servers.kill(otherLeaf);
        servers.start(otherLeaf);
        await servers.pause(5000);
        await servers.ask(leaf, "BELOW.a", "again", done);
        await make(servers, hub, "ABOVE");
        await servers.ask(hub, "$JS.API.STREAM.DELETE.BELOW", "", done);
        servers.wipe(otherLeaf);
        servers.start(otherLeaf);
        await servers.pause(15_000);
        expect(await make(servers, otherLeaf, "NEW", { num_replicas: 2 })).toBe("leaf");
        expect((await metaOf(servers))?.replicas).toHaveLength(4);
      });
    },
    limitMillis,
  );

  test(
    "keeps its standalone streams with will_extend, however late the hub starts",
    async () => {
      const servers = serversOf([]);
      await servers.play(async () => {
        startAlone(servers, "");
        await make(servers, leaf, "OLD");
        await servers.ask(leaf, "OLD.a", "before", done);
        await servers.stop(leaf);
        servers.kill(leaf);
        startAlone(servers, "will_extend");
        await servers.pause(30_000);
        await servers.ask(leaf, "OLD.a", "while it waits", done);
        for (const at of [0, 1, 2]) {
          servers.start(at);
        }
        await sees(servers, hub, ["OLD"]);
        const info = await servers.ask(hub, "$JS.API.STREAM.INFO.OLD", "", done);
        expect(info.state?.messages).toBe(2);
        expect(await make(servers, leaf, "NEW")).toBe("four");
      });
    },
    limitMillis,
  );
});

describe("a leaf node keeps its JetStream separate from the hub's", () => {
  async function areApart(servers: StreamCluster): Promise<void> {
    await make(servers, hub, "ABOVE");
    await make(servers, leaf, "BELOW");
    await servers.pause(5000);
    await sees(servers, hub, ["ABOVE"]);
    await sees(servers, leaf, ["BELOW"]);
  }

  test(
    "when extension_hint says not to extend",
    async () => {
      const servers = serversOf([0, 1, 2]);
      await servers.play(async () => {
        for (const at of [leaf, otherLeaf]) {
          const { jetStream } = servers.options(at);
          servers.start(at, { jetStream: { ...jetStream, extensionHint: "no_extend" } });
        }
        await areApart(servers);
      });
    },
    limitMillis,
  );

  test(
    "when it is not clustered and has no extension_hint",
    async () => {
      const servers = serversOf([0, 1, 2]);
      await servers.play(async () => {
        startAlone(servers, "");
        await areApart(servers);
      });
    },
    limitMillis,
  );

  test(
    "when it formed its own meta group before the hub started, and logs a warning",
    async () => {
      const servers = serversOf([leaf, otherLeaf], { domain: "one" });
      await servers.play(async () => {
        await servers.pause(12_000);
        await make(servers, leaf, "BELOW");
        for (const at of [0, 1, 2]) {
          servers.start(at);
        }
        await areApart(servers);
        expect(servers.complaintsOf(leaf).join()).toContain("Configure different domains");
      });
    },
    limitMillis,
  );

  test(
    "when its hub user lacks permission for replication subjects, and logs a warning",
    async () => {
      const servers = serversOf([leaf, otherLeaf]);
      await servers.play(async () => {
        const only = { allow: ["$SYS.>", "_INBOX.>"], deny: [] };
        const permissions = { publish: only, subscribe: only, responses: null };
        const user = { name: "sys", password: "sys", nkey: null, allowedConnectionTypes: [] };
        const accounts = [{ ...emptyAccount("$SYS"), users: [{ ...user, permissions }] }];
        for (const at of [0, 1, 2]) {
          servers.start(at, { accounts });
        }
        await areApart(servers);
        expect(servers.complaintsOf(leaf).join()).toContain("cannot be extended without");
      });
    },
    limitMillis,
  );
});
