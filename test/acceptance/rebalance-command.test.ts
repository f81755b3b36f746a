// Tests the `rebalance` command against a running cluster.

import { expect, test } from "bun:test";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { BunHost } from "../../src/host/bun-host.ts";
import { commandResult } from "../support/run-command.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { waitUntil } from "../support/wait-until.ts";

const host: BunHost = new BunHost("midge");
const accounts = `accounts {
  $SYS { users: [{ user: admin, password: secret }] }
  SHOP { jetstream: enabled, users: [{ user: shop, password: secret }] }
}
jetstream { store_dir: js }`;

async function run(...args: readonly string[]): Promise<string> {
  const { text, code } = await commandResult(host, ["rebalance", ...args]);
  return `${text.replace(/^.*still copying.*\n/gm, "")}exit ${code}`;
}

test("the plan is shown first, and --apply moves the replicas with their messages", async () => {
  await using mesh = await ServerMesh.start([
    { config: `${accounts}\nserver_tags: [first]` },
    { config: accounts },
  ]);
  const { url, port } = mesh.at(0);
  for (const server of mesh.servers) {
    await waitUntil(
      "health",
      async () => (await server.page("/healthz"))["status"] === "ok",
      30_000,
    );
  }
  await using connection = await connect({ servers: url, user: "shop", pass: "secret" });
  const manager = await jetstreamManager(connection, { timeout: 20_000 });
  const names = ["A", "B", "C", "D"];
  for (const name of names) {
    await manager.streams.add({ name, placement: { cluster: "", tags: ["first"] } });
    await jetstream(connection, { timeout: 20_000 }).publish(name, "x");
    await manager.streams.update(name, { placement: { cluster: "mesh", tags: [] } });
  }
  const as = (user: string, ...args: readonly string[]): Promise<string> =>
    run(...args, "-s", `${user}:secret@127.0.0.1:${port}`);
  const plan = "SHOP > A: s0 -> s1\nSHOP > B: s0 -> s1\n2 replicas to move";
  const shown = `${plan}; run again with --apply to move them\nexit 0`;
  await waitUntil("the second server", async () => (await as("admin")) === shown, 30_000);
  expect(await as("admin", "--apply")).toBe(
    `${plan}\n[1/2] SHOP > A: s0 -> s1: moved\n[2/2] SHOP > B: s0 -> s1: moved\nNo replica needs to move.\nexit 0`,
  );
  const infos = await Promise.all(names.map((name) => manager.streams.info(name)));
  expect(infos.map(({ cluster, state }) => `${cluster?.leader} ${state.messages}`)).toEqual([
    "s1 1",
    "s1 1",
    "s0 1",
    "s0 1",
  ]);
  expect(await as("shop")).toMatch(/^error: .*system account.*\nexit 1$/);
  expect(await as("admin", "--parallel", "0")).toMatch(/^Usage: midge rebalance[\s\S]*exit 1$/);
}, 120_000);
