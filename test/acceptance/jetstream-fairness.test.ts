// Tests fair consumers with the official client against a server process: turns, status, metrics,
// who sees the keys, and backups.

import { afterAll, beforeAll, expect, test } from "bun:test";
import { AckPolicy, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, headers, type NatsConnection } from "@nats-io/transport-node";
import { backUp, restore } from "../support/jetstream/backup-client.ts";
import { readFixture } from "../support/release-fixtures.ts";
import { eventually, field, Probe } from "../support/renaming/probe.ts";
import { ServerCluster } from "../support/server-cluster.ts";
import { runProgram, ServerProcess } from "../support/server-process.ts";

const config = `
  jetstream { store_dir: "js" }
  accounts {
    APP { jetstream: enabled, users: [{ user: app, password: app }] }
    SYS { users: [{ user: sys, password: sys }] }
  }
  system_account: SYS`;
const metadata = { "midge.fair.key": "tokens:2" };
const durable = { durable_name: "C", ack_policy: AckPolicy.Explicit, metadata };

let server: ServerProcess;
let connection: NatsConnection;

beforeAll(async () => {
  server = await ServerProcess.start({ config, monitoring: true });
  connection = await connect({ servers: server.url, user: "app", pass: "app" });
}, 30_000);

afterAll(async () => {
  await connection.close();
  await server[Symbol.asyncDispose]();
});

/** Creates a stream with five jobs of "flooder" and then two of "modest", and a fair consumer. */
async function fill(name: string): Promise<void> {
  const manager = await jetstreamManager(connection);
  await manager.streams.add({ name, subjects: [`${name}.*`] });
  for (const tenant of [...Array(5).fill("flooder"), "modest", "modest"]) {
    await jetstream(connection).publish(`${name}.${tenant}`);
  }
  await manager.consumers.add(name, durable);
}

async function finish(stream: string, count: number): Promise<readonly (number | undefined)[]> {
  const consumer = await jetstream(connection).consumers.get(stream, "C");
  const sequences: (number | undefined)[] = [];
  while (sequences.length < count) {
    const job = await consumer.next();
    await job?.ackAck();
    sequences.push(job?.seq);
  }
  return sequences;
}

test("the keys are shown to their account and the system account, and ranked elsewhere", async () => {
  await fill("SHOWN");
  const consumer = await jetstream(connection).consumers.get("SHOWN", "C");
  await consumer.next();
  const shown = (await consumer.info()).config.metadata;
  expect(shown).toMatchObject({ "midge.fair.status": "active", "midge.fair.waiting_keys": "2" });
  expect(JSON.parse(shown?.["midge.fair.top_keys"] ?? "")).toEqual([
    { key: "flooder", waiting: 4, in_flight: 1 },
    { key: "modest", waiting: 2, in_flight: 0 },
  ]);
  // The client sends the status back with its update.
  await (await jetstreamManager(connection)).consumers.update("SHOWN", "C", { max_deliver: 5 });

  const system = await connect({ servers: server.url, user: "sys", pass: "sys" });
  const wanted = JSON.stringify({ accounts: true, consumer: true, config: true });
  const jsz = await system.request("$SYS.REQ.SERVER.PING.JSZ", wanted, { timeout: 10_000 });
  await system.close();
  expect(jsz.string()).toContain('"key":"flooder"');

  const monitoring = `http://127.0.0.1:${server.monitoringPort}`;
  const get = async (path: string): Promise<string> => (await fetch(monitoring + path)).text();
  const [metrics, page] = [await get("/metrics"), await get("/jsz?consumers=1&config=1")];
  const series = metrics.matchAll(
    /^midge_consumer_fair_(\w+)\{.*"SHOWN".*?(?:rank="(\d)")?\} (\d+)$/gm,
  );
  expect([...series].map(([, name, rank = "", value]) => `${name}${rank}=${value}`)).toEqual([
    "waiting_keys=2",
    "limit_reached=0",
    "key_waiting_messages1=4",
    "key_waiting_messages2=2",
    "key_in_flight_messages1=1",
    "key_in_flight_messages2=0",
  ]);
  expect(page).toContain("top_keys");
  const { stdout } = await runProgram(["doctor", monitoring], server.directory);
  expect(metrics + page + stdout).not.toMatch(/flooder|modest/);
}, 60_000);

test("a backup keeps the passed jobs, also after fairness is turned off", async () => {
  const manager = await jetstreamManager(connection);
  const replaceByBackup = async (): Promise<void> => {
    const backup = await backUp(connection, "SAVED");
    await manager.streams.delete("SAVED");
    await restore(connection, "SAVED", backup);
  };
  await fill("SAVED");
  expect(await finish("SAVED", 2)).toEqual([1, 6]);
  await replaceByBackup();
  expect(await finish("SAVED", 2)).toEqual([2, 7]);
  await manager.consumers.update("SAVED", "C", { metadata: { "midge.fair.key": "" } });
  await replaceByBackup();
  expect(await manager.consumers.info("SAVED", "C")).toMatchObject({
    num_pending: 3,
    passed_messages: 3,
  });
  expect(await finish("SAVED", 3)).toEqual([3, 4, 5]);
}, 60_000);

test.each(["flooder", "modest", "nobody"])(
  "after the restore of a filter for %s, a wider one repeats and skips no job",
  async (tenant) => {
    const manager = await jetstreamManager(connection);
    await fill(tenant);
    expect(await finish(tenant, 2)).toEqual([1, 6]);
    await manager.consumers.update(tenant, "C", { filter_subject: `${tenant}.${tenant}` });
    const backup = await backUp(connection, tenant);
    await manager.streams.delete(tenant);
    await restore(connection, tenant, backup);
    const info = await manager.consumers.update(tenant, "C", { filter_subject: `${tenant}.*` });
    expect([info.num_pending, await finish(tenant, 5)]).toEqual([5, [2, 7, 3, 4, 5]]);
  },
  60_000,
);

// The fixture is a backup of `fill`, after the jobs 1 and 6 were finished.
test("a stored backup with midge_fair_state is restored exactly", async () => {
  const files = await readFixture("backup-fair-state");
  const head = JSON.parse(new TextDecoder().decode(files.get("backup.json")));
  await restore(connection, "OLD", { ...head, bytes: files.get("stream.tar.s2") });
  const info = await (await jetstreamManager(connection)).consumers.info("OLD", "C");
  expect(info).toMatchObject({ num_pending: 5, num_ack_pending: 0 });
  expect(await finish("OLD", 5)).toEqual([2, 7, 3, 4, 5]);
}, 60_000);

test("a long backlog on disk is read exactly, past deleted jobs and other subjects", async () => {
  await using cluster = new ServerCluster({ names: ["n0"] });
  const start = async (): Promise<NatsConnection> => {
    await cluster.stopAll("SIGTERM");
    await cluster.startAll();
    return await connect({ servers: cluster.urls });
  };
  const keys = { T: "tokens:3", H: "header:Tenant" };
  const expectBacklog = async (client: Probe): Promise<void> => {
    for (const name of Object.keys(keys)) {
      const info = await eventually("the last key", async () => {
        const reply = await client.api(`CONSUMER.INFO.LONG.${name}`);
        return field(reply, "fair.waiting_keys") === 3 && reply;
      });
      expect(info).toMatchObject({
        num_pending: 7099,
        fair: {
          top_keys: [
            { key: "t1", waiting: 4438 },
            { key: "t0", waiting: 2660 },
            { key: "last", waiting: 1 },
          ],
        },
      });
    }
  };
  {
    await using first = await start();
    const client = new Probe(first);
    await client.api("STREAM.CREATE.LONG", { name: "LONG", subjects: ["long.>"] });
    for (let job = 0; job < 9000; job++) {
      const isOther = job % 5 === 4 || (job >= 5000 && job < 5125);
      const tenant = `t${job % 10 < 3 ? 0 : 1}`;
      const fields = headers();
      fields.set("Tenant", tenant);
      first.publish(`long.${isOther ? "other" : "job"}.${tenant}`, "x".repeat(50), {
        headers: fields,
      });
    }
    await client.request("long.job.last", "", { Tenant: "last", "Nats-Msg-Id": "last" });
    await client.api("STREAM.MSG.DELETE.LONG", { seq: 3001 });
    await client.api("STREAM.MSG.DELETE.LONG", { seq: 3006, no_erase: true });
  }
  {
    await using second = await start();
    const client = new Probe(second);
    for (const [name, key] of Object.entries(keys)) {
      const wanted = { name, filter_subject: "long.job.*", metadata: { "midge.fair.key": key } };
      await client.api(`CONSUMER.CREATE.LONG.${name}`, {
        stream_name: "LONG",
        config: { ...durable, ...wanted, durable_name: name },
      });
    }
    await expectBacklog(client);
  }
  await using third = await start();
  await expectBacklog(new Probe(third));
}, 120_000);
