// Runs every command of docs/backups.md on three servers, beside an application that never stops.
// After each mistake and its procedure, the stream must have every order that the point had and
// every one that was acknowledged after the mistake, once, and the worker must have received them.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { AckPolicy, type JetStreamManager, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";
import { root } from "../architecture/source-files.ts";
import { ServerCluster } from "../support/server-cluster.ts";
import { waitUntil } from "../support/wait-until.ts";
import { canRunProcedures, maxProcedureMillis, Shell } from "./procedure.ts";
import { ShopApplication } from "./shop-application.ts";

const limitMillis = 120_000;
const maxCommands = 4;
/** Without restic, the repository is a plain copy. */
const repository =
  Bun.which("restic") === null
    ? 'restic() { mkdir -p recovered; [ "$1" = restore ] || cp -r backups recovered/; }'
    : "export RESTIC_REPOSITORY=repository RESTIC_PASSWORD=secret; restic init";

/** The shell blocks of the page, by heading. */
const sections: ReadonlyMap<string, readonly string[]> = new Map(
  readFileSync(join(root, "docs", "backups.md"), "utf8")
    .split(/^#+ /m)
    .map((text) => {
      const blocks = [...text.matchAll(/```sh\n([^`]*)```/g)].map(([, script = ""]) => script);
      return [text.slice(0, text.indexOf("\n")), blocks] as const;
    })
    .filter(([, blocks]) => blocks.length > 0),
);

test("the page has one procedure of at most four commands for each mistake", () => {
  expect([...sections.keys()]).toEqual([
    "Schedule a backup",
    "A lost cluster",
    "A deleted or recreated stream",
    "A purge",
    "A lowered limit",
    "A deleted consumer",
    "Bad values in a bucket",
  ]);
  for (const blocks of sections.values()) {
    expect(blocks.join("").trim().split("\n").length).toBeLessThanOrEqual(maxCommands);
  }
});

let cluster: ServerCluster;
let shell: Shell;
let shop: ShopApplication;
let manager: JetStreamManager;

function run(script: string): Promise<void> {
  return shell.run([{ procedure: "", script, isRetried: false, expected: "" }]);
}

function follow(heading: string, block = 0, time = ""): Promise<void> {
  const script = sections.get(heading)?.[block] ?? "false";
  return run(script.replaceAll(/\d{4}-\d\d-\d\dT[\d:]+Z/g, time));
}

async function createOrders(at: JetStreamManager): Promise<void> {
  await at.streams.add({ name: "ORDERS", subjects: ["orders.>"], num_replicas: 3 });
  await at.consumers.add("ORDERS", { durable_name: "billing", ack_policy: AckPolicy.Explicit });
}

/** Returns orders that the new point has. */
async function takePoint(): Promise<readonly string[]> {
  await shop.progress();
  const saved = await shop.stored();
  await follow("Schedule a backup");
  return saved;
}

/** Returns the log line that the mistake causes, and its instant. */
async function logged(
  form: RegExp,
  mistake: () => Promise<unknown>,
): Promise<{ readonly line: string; readonly time: string }> {
  const starts = cluster.servers.map((server) => server.log().length);
  await mistake();
  const find = (): string | undefined =>
    cluster.servers
      .flatMap((server, at) => server.log().slice(starts[at]).split("\n"))
      .find((text) => form.test(text));
  const line = await waitUntil(`a log line that matches ${form}`, find, limitMillis);
  return { line, time: /\d{4}-\d\d-\d\dT[\d:.]+Z/.exec(line)?.[0] ?? "missing" };
}

/** Call it directly after the mistake. */
async function expectRecovery(
  saved: readonly string[],
  procedure: () => Promise<void>,
): Promise<void> {
  // A publish that is in flight now may have been stored before the mistake.
  const acknowledged = shop.fromNow();
  const isWatchCut = !cluster.servers.some((server) => server.isRunning);
  await procedure();
  await shop.progress();
  const { orders, ticks } = acknowledged();
  const needed = [...saved, ...orders];
  const stored = await shop.stored();
  expect([...new Set(needed).difference(new Set(stored))]).toEqual([]);
  expect(new Set(stored).size).toBe(stored.length);
  await waitUntil(
    "the worker",
    () => new Set(needed).isSubsetOf(new Set(shop.worked)),
    limitMillis,
  );
  // After a lost cluster, the watcher skips the revisions that it had seen beyond the point.
  const hasWatched = (): boolean =>
    isWatchCut
      ? acknowledged()
          .ticks.slice(ticks.length)
          .some((tick) => shop.watched.has(tick))
      : ticks.every((tick) => shop.watched.has(tick));
  await waitUntil("the watcher", hasWatched, limitMillis);
}

describe.if(canRunProcedures)("the backups page recovers from", () => {
  const resources = new AsyncDisposableStack();
  const recovery = (name: string, story: () => Promise<void>): void =>
    test(name, story, maxProcedureMillis);

  beforeAll(async () => {
    cluster = resources.use(new ServerCluster());
    shell = resources.use(new Shell([]));
    await cluster.startAll();
    await cluster.untilHealthy();
    const connection = resources.use(await connect({ servers: cluster.urls }));
    const first = await jetstreamManager(connection, { timeout: limitMillis });
    await createOrders(first);
    const bucket = await new Kvm(connection).create("flags", { replicas: 3 });
    await bucket.put("checkout.color", "good");
    await connection.close();
    shop = resources.use(await ShopApplication.start(cluster.urls));
    manager = await jetstreamManager(shop.connection, { timeout: limitMillis });
    await run(`export NATS_URL=${cluster.urls[0]}; ${repository}`);
  }, maxProcedureMillis);

  afterAll(() => resources.disposeAsync(), maxProcedureMillis);

  recovery("a purge", async () => {
    await shop.burst(60);
    const saved = await takePoint();
    const { time } = await logged(/purge/i, () =>
      manager.streams.purge("ORDERS", { filter: "orders.eu.>" }),
    );
    await expectRecovery(saved, async () => {
      // The schedule takes another point before the mistake is noticed.
      expect(await takePoint()).not.toEqual(expect.arrayContaining(saved));
      await follow("A purge", 0, time);
    });
  });

  recovery("a deleted consumer", async () => {
    await shop.progress();
    const saved = await shop.stored();
    const { line } = await logged(/billing.*ack floor/, () =>
      manager.consumers.delete("ORDERS", "billing"),
    );
    const floor = Number(/ack floor (\d+)/.exec(line)?.[1]);
    await expectRecovery(saved, async () => {
      await shop.progress();
      await run(
        sections.get("A deleted consumer")?.[0]?.replace("1042", `${floor + 1}`) ?? "false",
      );
    });
    expect(shop.worked.filter((order) => order === saved[0])).toHaveLength(1);
  });

  recovery("bad values in a bucket", async () => {
    const saved = await takePoint();
    const time = new Date().toISOString();
    const bucket = await new Kvm(shop.connection).open("flags");
    await bucket.put("checkout.color", "bad");
    await bucket.put("checkout.added", "bad");
    await bucket.put("search.added", "good");
    await expectRecovery(saved, () => follow("Bad values in a bucket", 0, time));
    expect(
      Object.fromEntries([...shop.watched].filter(([key]) => !key.startsWith("tick."))),
    ).toEqual({
      "checkout.color": "good",
      "search.added": "good",
    });
  });

  for (const isRecreated of [false, true]) {
    recovery(`a ${isRecreated ? "recreated" : "deleted"} stream`, async () => {
      const saved = await takePoint();
      const { time } = await logged(/delet.*ORDERS|ORDERS.*delet/i, () =>
        manager.streams.delete("ORDERS"),
      );
      await expectRecovery(saved, async () => {
        if (isRecreated) {
          await createOrders(manager);
          await shop.progress();
        }
        await follow("A deleted or recreated stream", Number(isRecreated), time);
      });
    });
  }

  recovery("a lowered limit", async () => {
    // The limit leaves the publisher half a minute before its new orders are removed too.
    await shop.burst(700);
    const saved = await takePoint();
    const { time } = await logged(/max_msgs/, () =>
      manager.streams.update("ORDERS", { max_msgs: 600 }),
    );
    await expectRecovery(saved, async () => {
      await shop.progress();
      expect(await shop.stored()).not.toContain(saved[0]);
      await follow("A lowered limit", 0, time);
    });
  });

  recovery("a lost cluster", async () => {
    const saved = await takePoint();
    await shop.progress();
    await cluster.stopAll("SIGKILL");
    await expectRecovery(saved, async () => {
      // The daily commands need no server.
      await follow("Schedule a backup", 1);
      await follow("Schedule a backup", 2);
      rmSync(cluster.directory, { recursive: true });
      await run("rm -r backups");
      await cluster.startAll();
      await cluster.untilHealthy();
      await follow("A lost cluster");
    });
    const bucket = await new Kvm(shop.connection).open("flags");
    expect((await bucket.get("checkout.color"))?.string()).toBe("good");
  });
});
