// Checks an account's limits on a tiered stream in a cluster, and the usage that the monitoring
// endpoints report.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";

const servers = [0, 1, 2];
const tib = 2 ** 40;
const byBytes = { "midge.tier.local_bytes": "10000" };

function configWith(limits: string): string {
  return `http: 8222
    cluster { name: c, port: 6222, routes: [${servers.map((at) => `"nats://${ip(at)}:6222"`)}] }
    jetstream { store_dir: /data, tiered_storage { url: "s3://bucket/p", max_upload_delay: "1s" } }
    accounts { A { jetstream { ${limits} }, users: [{ user: a, password: a }] } }`;
}

async function started(limits: string) {
  const world = new ConfiguredServers();
  for (const at of servers) {
    world.start(at, configWith(limits));
  }
  await world.run(8000);
  const client = world.client(0, "a");
  await world.run(100);
  const ask = async (subject: string, body = "") =>
    JSON.parse((await world.finish(client.request(subject, body, "", 5000)))?.body ?? "");
  return {
    world,
    ask,
    create: (config: object) =>
      ask("$JS.API.STREAM.CREATE.S", JSON.stringify({ name: "S", num_replicas: 3, ...config })),
    /** Publishes 50 kB, and waits for the uploads and the exchange of usage. */
    publish: async () => {
      for (let count = 0; count < 10; count++) {
        expect(await ask("S", "x".repeat(5000))).not.toHaveProperty("error");
      }
      await world.run(5000);
    },
    status: async (key: string) =>
      (await ask("$JS.API.STREAM.INFO.S")).config.metadata[`midge.tier.status.${key}`],
  };
}

test("a stream grows beyond max_file, and monitoring reports where its bytes are", async () => {
  const { world, create, publish, status } = await started("max_file: 250000");
  expect(await create({ max_bytes: tib, metadata: byBytes })).not.toHaveProperty("error");
  for (let round = 0; round < 6; round++) {
    await publish();
  }
  const remote = Number(await status("remote_bytes"));
  expect(remote).toBeWithin(300_000, 330_000);
  expect(await world.finish(world.fetchJson(1, "/jsz?streams=1&acc=A"))).toMatchObject({
    tiered_storage: { url: "s3://bucket/p", remote_bytes: remote },
    account_details: [
      {
        remote_bytes: remote,
        stream_detail: [{ tiered_storage: { remote_bytes: remote, lag_messages: 0 } }],
      },
    ],
  });
  const metrics = await world.get(2, "/metrics");
  expect(metrics).toMatch(new RegExp(`^midge_stream_tier_remote_bytes\\{.*\\} ${remote}$`, "m"));
  expect(metrics).toMatch(new RegExp(`^midge_tier_remote_bytes\\{.*\\} ${remote}$`, "m"));
});

test("uploads pause at the account's max_remote_bytes, until a reload raises it", async () => {
  const { world, create, publish, status } = await started("max_remote_bytes: 80000");
  await create({ metadata: byBytes });
  await publish();
  expect(await status("lag_messages")).toBe("0");
  await publish();
  expect(await status("upload_error")).toContain("account's max_remote_bytes of 80000 bytes");
  for (const at of servers) {
    world.reload(at, configWith("max_remote_bytes: 1MB"));
  }
  await world.run(15_000);
  expect([await status("lag_messages"), await status("upload_error")]).toEqual(["0", undefined]);
});

test("the limits on a stream's size apply to its local part", async () => {
  const { create } = await started("max_bytes_required: true, disk_max_stream_bytes: 20000");
  const errorOf = async (metadata: object, maxBytes = tib) =>
    (await create({ max_bytes: maxBytes, metadata })).error?.description;
  expect(await errorOf(byBytes, -1)).toContain("requires a stream config to have max bytes");
  expect(await errorOf({ "midge.tier.local_age": "1h" })).toContain("local_bytes");
  expect(await errorOf({ "midge.tier.local_bytes": "30000" })).toContain("exceeds account limit");
  expect(await errorOf(byBytes)).toBeUndefined();
});
