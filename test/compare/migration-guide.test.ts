// Follows "Swap the binary" of docs/migrating.md with real nats-servers, running the commands as
// the guide prints them.

import { describe, expect, test } from "bun:test";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "@nats-io/transport-node";
import { HeldPorts } from "../support/held-ports.ts";
import { ApiSession, type Json } from "../support/nats-stores/api-session.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { runProgram, ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const limitMillis = 90_000;
const guide: string = readFileSync(join(import.meta.dir, "../../docs/migrating.md"), "utf8");

interface Member {
  readonly cluster: string;
  readonly tags?: string;
  readonly maxFileStore?: string;
  /** A leaf node that extends the JetStream of the first server's cluster. */
  readonly isLeaf?: boolean;
}

/** The servers are named nats-0, nats-1 and so on. */
class Site implements AsyncDisposable {
  readonly servers: Map<number, ServerProcess> = new Map();
  /** The servers that are part of the configuration. */
  present: readonly number[];
  readonly #root = temporaryDirectory();
  readonly #members: readonly (Member & { route: number; gateway: number; leaf: number })[];

  constructor(members: readonly Member[]) {
    using held = new HeldPorts();
    this.#members = members.map((one) => ({
      ...one,
      route: held.take(),
      gateway: held.take(),
      leaf: held.take(),
    }));
    this.present = [...members.keys()];
  }

  get url(): string {
    return this.servers.get(0)?.url ?? "";
  }

  #storeOf(index: number): string {
    return join(this.#root.path, `store-${index}`);
  }

  #configOf(index: number): string {
    const { cluster, route, gateway, tags = "", maxFileStore = "1GB" } = this.#members[index] ?? {};
    const clusters = Map.groupBy(
      this.#members.filter((one, at) => this.present.includes(at) && !one.isLeaf),
      (one) => one.cluster,
    );
    const routes = clusters.get(cluster ?? "")?.map((one) => `"nats://127.0.0.1:${one.route}"`);
    const gateways = [...clusters].map(
      ([name, [first]]) => `{ name: ${name}, url: "nats://127.0.0.1:${first?.gateway}" }`,
    );
    const { leaf, isLeaf } = this.#members[index] ?? {};
    const remoteOf = (user: string): string =>
      `{ url: "nats://${user}:secret@127.0.0.1:${this.#members[0]?.leaf}", account: ${user.toUpperCase()} }`;
    const links = isLeaf
      ? `leafnodes { remotes: [${["sys", "app"].map(remoteOf)}] }`
      : `cluster { name: ${cluster}, listen: "127.0.0.1:${route}", routes: [${routes}] }
         leafnodes { listen: "127.0.0.1:${leaf}" }`;
    return `
      server_name: nats-${index}
      server_tags: [${tags}]
      jetstream { store_dir: "${this.#storeOf(index)}", max_file_store: ${maxFileStore}, max_mem: 1GB${isLeaf ? ", extension_hint: will_extend" : ""} }
      accounts {
        APP { jetstream: enabled, users: [{ user: app, password: secret }, { user: a, password: a }] }
        SYS { users: [{ user: sys, password: secret }] }
      }
      system_account: SYS
      ${links}
      ${clusters.size > 1 ? `gateway { name: ${cluster}, listen: "127.0.0.1:${gateway}", gateways: [${gateways}] }` : ""}`;
  }

  /** Runs the command of the guide that begins with these words, on one server. */
  async run(start: string, index = 0): Promise<{ code: number | null; stdout: string }> {
    const line = guide.split("\n").find((one) => one.trim().startsWith(start)) ?? "";
    const command = line
      .trim()
      .replaceAll("localhost:4222", this.url.slice("nats://".length))
      .replaceAll("/var/lib/nats", this.#storeOf(index));
    const [program, ...args] = command.split(" ");
    if (program !== "midge") {
      return { code: await Bun.spawn(["sh", "-c", command]).exited, stdout: "" };
    }
    writeFileSync(join(this.#root.path, "nats-server.conf"), this.#configOf(index));
    const { path } = this.#root;
    mkdirSync(join(path, "nats/context"), { recursive: true });
    for (const user of ["app", "sys"]) {
      const context = JSON.stringify({ user, password: "secret" });
      writeFileSync(join(path, `nats/context/${user}.json`), context);
    }
    const variables = { XDG_CONFIG_HOME: path };
    const { code, stdout, stderr } = await runProgram(args, path, limitMillis, variables);
    return { code, stdout: stdout + stderr };
  }

  async runEverywhere(start: string): Promise<void> {
    for (const index of this.present) {
      expect(await this.run(start, index)).toMatchObject({ code: 0 });
    }
  }

  async start(command?: readonly string[]): Promise<void> {
    const start = async (index: number): Promise<void> => {
      const options = { config: this.#configOf(index), monitoring: true, limitMillis };
      this.servers.set(
        index,
        await ServerProcess.start(command ? { ...options, command } : options),
      );
    };
    await Promise.all(this.present.map(start));
  }

  async logs(text: string): Promise<void> {
    for (const server of this.servers.values()) {
      await waitUntil(text, () => server.log().includes(text), limitMillis);
    }
  }

  /** Waits until every server is healthy and every stream has all its replicas. */
  async settled(): Promise<void> {
    for (const server of this.servers.values()) {
      const isHealthy = async (): Promise<boolean> =>
        (await server.page("/healthz"))["status"] === "ok";
      await waitUntil("a healthy server", isHealthy, limitMillis).catch((cause: unknown) => {
        throw new Error(server.log(), { cause });
      });
    }
    await using session = await ApiSession.open(this.url, "a");
    const isCurrent = ({ config, cluster }: Json): boolean =>
      (cluster?.replicas ?? []).filter(({ current }: Json) => current).length ===
      config.num_replicas - 1;
    const areCurrent = async (): Promise<boolean> => {
      const { streams, missing } = await session.require("STREAM.LIST");
      return missing === undefined && (streams ?? []).every(isCurrent);
    };
    await waitUntil("current replicas", areCurrent, limitMillis);
  }

  /** Starts nats-server, and waits until its meta leader knows every server. */
  async startOld(): Promise<void> {
    await this.start(referenceCommand);
    await this.settled();
    await using system = await connect({ servers: this.url, user: "sys", pass: "secret" });
    const isComplete = async (): Promise<boolean> => {
      const reply = await system
        .request("$SYS.REQ.SERVER.PING.JSZ", '{"leader_only":true}')
        .catch(() => null);
      const members: Json[] = reply?.json<Json>().data.meta_cluster.replicas ?? [];
      return (
        members.filter(({ current, offline }) => current && !offline).length ===
        this.present.length - 1
      );
    };
    await waitUntil("the meta group", isComplete, limitMillis);
  }

  async stop(indexes: readonly number[] = this.present): Promise<void> {
    const stop = async (index: number): Promise<void> => {
      await using server = this.servers.get(index);
      this.servers.delete(index);
      server?.signal("SIGTERM");
      await server?.exited(limitMillis);
    };
    await Promise.all(indexes.map(stop));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.servers.values()].map((one) => one[Symbol.asyncDispose]()));
    this.#root[Symbol.dispose]();
  }
}

/** Adds a stream of about 200 KB, and a consumer with one unacknowledged message. */
async function addStream(session: ApiSession, name: string, settings: Json): Promise<void> {
  const create = async (): Promise<boolean> =>
    (await session.api(`STREAM.CREATE.${name}`, { name, ...settings })).error === undefined;
  await waitUntil("a placement", create, limitMillis);
  const config = { durable_name: "C", ack_policy: "explicit", ack_wait: 3600e9 };
  await session.require(`CONSUMER.CREATE.${name}.C`, { stream_name: name, config });
  for (let at = 0; at < 10; at++) {
    await session.publish(name, `${at}`.repeat(20_000), { "Nats-Msg-Id": `${at}` });
  }
  await session.next(name, "C");
}

const east: Member = { cluster: "east" };
const west: Member = { cluster: "west" };

describe.skipIf(!hasReference)(`the migration guide${skipNote}`, () => {
  test.each([
    ["a cluster", [east, east, east, east]],
    ["a supercluster", [east, east, east, west, west, west]],
  ])(
    "%s keeps every message, consumer and placement",
    async (_, members) => {
      await using site = new Site(members);
      await site.startOld();
      const clusters = new Set(members.map(({ cluster }) => cluster));
      for (const cluster of clusters) {
        const at = members.findIndex((one) => one.cluster === cluster);
        await using session = await ApiSession.open(site.servers.get(at)?.url ?? "", "a");
        for (const storage of ["file", "memory"]) {
          for (const [replicas, retention] of [
            [1, "limits"],
            [2, "workqueue"],
            [2, "interest"],
            [3, "limits"],
          ]) {
            const name = `${cluster}_${storage}_${replicas}_${retention}`;
            await addStream(session, name, { storage, retention, num_replicas: replicas });
          }
        }
      }
      await site.settled();
      const recorded = await site.run("midge verify record");
      expect(recorded.stdout).toContain(
        `the import will wait for ${members.length} servers: nats-0`,
      );
      expect(recorded.stdout).toContain(": 0 errors");
      await site.stop();
      await site.runEverywhere("midge import --check");
      await site.start();
      await site.settled();
      const compared = await site.run("midge verify compare");
      expect(compared.stdout).toContain(
        `compared ${8 * clusters.size} streams with ${40 * clusters.size} messages`,
      );
      expect(compared).toEqual({ code: 0, stdout: expect.stringContaining(": 0 differences") });
      await site.runEverywhere("test ! -d");
      await site.stop();
      await site.start();
      await site.settled();
      const restarted = await site.run("midge verify compare");
      expect(restarted.stdout).toContain(`with ${40 * clusters.size} messages`);
      expect(restarted.stdout).not.toMatch(/^difference: (stream|.*_file_)/m);
    },
    600_000,
  );

  test("a leaf node that extends the cluster keeps its stream", async () => {
    await using site = new Site([east, east, { cluster: "", isLeaf: true, tags: "edge" }]);
    await site.startOld();
    {
      await using session = await ApiSession.open(site.servers.get(2)?.url ?? "", "a");
      await addStream(session, "EDGE", { placement: { tags: ["edge"] } });
    }
    await site.settled();
    expect((await site.run("midge verify record")).stdout).toContain(
      "10 messages, 1 consumer, on nats-2",
    );
    await site.stop();
    await site.start();
    await site.settled();
    expect((await site.run("midge verify compare")).stdout).toContain(": 0 differences");
  }, 600_000);

  test("a lost server is reported, and its replicas go to servers with enough space", async () => {
    await using site = new Site([
      { ...east, tags: "shared, other" },
      { ...east, maxFileStore: "100KB" },
      { ...east, tags: "other" },
      { ...east, tags: "shared, alone" },
    ]);
    await site.startOld();
    {
      await using session = await ApiSession.open(site.url, "a");
      await addStream(session, "SHARED", { num_replicas: 2, placement: { tags: ["shared"] } });
      await session.require("STREAM.UPDATE.SHARED", { name: "SHARED", num_replicas: 2 });
      await addStream(session, "OTHER", { num_replicas: 2, placement: { tags: ["other"] } });
      await addStream(session, "ALONE", { placement: { tags: ["alone"] } });
    }
    await site.settled();
    expect((await site.run("midge verify record")).stdout).toContain(": 0 errors");
    await site.stop();
    site.present = [0, 1, 2];
    const lost = /nats-3 \(peer ID \w+, 2 streams, the only replica of 'APP > ALONE'\)/;
    expect((await site.run("midge import --check")).stdout).toMatch(lost);
    await site.start();
    await site.logs("missing nats-3");
    expect((await site.run("midge import --without", 1)).stdout).toMatch(lost);
    await site.logs("need a decision");
    await site.runEverywhere("midge import --accept");
    await site.stop();
    await site.start();
    await site.settled();
    const { stdout, code } = await site.run("midge verify compare");
    expect(stdout.match(/^difference: .*/gm)).toEqual([
      "difference: stream 'APP > ALONE': it is missing (10 messages)",
      "difference: stream 'APP > SHARED': it was on nats-0, nats-3, and is on nats-0, nats-2",
    ]);
    expect(code).toBe(1);
  }, 600_000);
});
