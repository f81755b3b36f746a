// Tests JetStream in the server's lifecycle: the status it reports, startup, shutdown and refusal
// to start.

import { expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { RawJetStream } from "../support/jetstream-raw.ts";
import { RawClient } from "../support/raw-client.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

async function inDirectory(use: (directory: string) => Promise<void>): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "midge-js-"));
  try {
    await use(directory);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

test("INFO and the log report that JetStream is running", async () => {
  const config = 'jetstream { store_dir: "js", domain: hub, max_mem: 1MB, max_file: 2GB }\n';
  await using server = await ServerProcess.start({ config });
  const client = await connect({ servers: server.url });
  expect(client.info).toMatchObject({ jetstream: true, api_lvl: 5, domain: "hub" });
  await client.close();
  for (const line of [
    "Starting JetStream",
    "  Max Memory:      1.00 MB",
    "  Max Storage:     2.00 GB",
    "  Sync:            always (acknowledged means synced)",
    "  Domain:          hub",
    "  API Level:       5",
  ]) {
    expect(server.log()).toContain(`[INF] ${line}`);
  }
});

test("a stream and a consumer with the longest names survive a kill, whatever their characters", async () => {
  await inDirectory(async (directory) => {
    const names = ["日".repeat(85), "%".repeat(255)];
    const config = `jetstream { store_dir: "${directory}" }`;
    for (const isNew of [true, false]) {
      await using server = await ServerProcess.start({ config });
      const client = await connect({ servers: server.url, reconnect: false });
      const api = async (subject: string, body: object): Promise<object> =>
        (
          await client.request(`$JS.API.${subject}`, JSON.stringify(body), { timeout: 10_000 })
        ).json();
      for (const [index, name] of names.entries()) {
        if (isNew) {
          await api(`STREAM.CREATE.${name}`, { name, subjects: [`s${index}`] });
          const consumer = { stream_name: name, config: { durable_name: name } };
          await api(`CONSUMER.CREATE.${name}.${name}`, consumer);
          await jetstream(client).publish(`s${index}`, "x");
        }
        expect(await api(`STREAM.INFO.${name}`, {})).toMatchObject({
          state: { messages: 1, consumer_count: 1 },
        });
      }
      await client.close();
      server.signal("SIGKILL");
      await server.exited();
    }
  });
});

test("without JetStream, INFO omits it and API requests have no responders", async () => {
  await using server = await ServerProcess.start();
  const client = await connect({ servers: server.url });
  expect(client.info?.jetstream).toBeUndefined();
  await expect(client.request("$JS.API.INFO")).rejects.toThrow(/no responders/);
  await client.close();
});

test("the system account sees other accounts' requests, their senders and the responses", async () => {
  const config = `jetstream { store_dir: "js" }
    accounts {
      SYS { users: [ { user: sys, password: sys } ] }
      APP { jetstream: enabled, users: [ { user: app, password: app } ] }
    }
    system_account: SYS`;
  await using server = await ServerProcess.start({ config });
  const system = await connect({ servers: server.url, user: "sys", pass: "sys" });
  const seen = system.subscribe("$JS.API.STREAM.>", { max: 1 });
  const answers = system.subscribe("_R_.>");
  await system.flush();
  const app = await connect({ servers: server.url, user: "app", pass: "app", name: "asker" });
  await (await jetstreamManager(app)).streams.add({ name: "S", subjects: ["s"] });
  for await (const { subject, reply, headers } of seen) {
    expect(subject).toBe("$JS.API.STREAM.CREATE.S");
    expect(JSON.parse(headers?.get("Nats-Request-Info") ?? "")).toMatchObject({
      acc: "APP",
      user: "app",
      name: "asker",
    });
    for await (const answer of answers) {
      if (answer.subject === reply) {
        expect(answer.json()).toMatchObject({ config: { name: "S" } });
        break;
      }
    }
  }
  // No server sent a second response.
  const { api } = await (await jetstreamManager(app)).getAccountInfo();
  expect(api.errors).toBe(0);
  await Promise.all([system.close(), app.close()]);
});

test("a store directory is used by one server at a time", async () => {
  await inDirectory(async (directory) => {
    const flags = ["-js", "-sd", directory];
    await using server = await ServerProcess.start({ flags });
    const second = ServerProcess.start({ flags });
    await expect(second).rejects.toThrow(/Can't start JetStream: .*in use/);
    expect(server.isRunning).toBe(true);
  });
});

test("a second server without store_dir or a fixed port uses its own directory, which is removed on exit", async () => {
  const temporary = mkdtempSync(join(tmpdir(), "midge-default-"));
  const command = ["env", `TMPDIR=${temporary}`, ...serverCommand()];
  try {
    await using first = await ServerProcess.start({ command, flags: ["-js"] });
    const second = await ServerProcess.start({ command, flags: ["-js"] });
    const directories = (): readonly string[] => readdirSync(join(temporary, "nats")).sort();
    for (const { port } of [first, second]) {
      using js = await RawJetStream.open(port);
      await js.addStream({ name: "S", subjects: ["s"] });
    }
    expect(second.log()).toContain("is in use by another server: streams are stored in ");
    expect(directories()).toEqual(["jetstream", expect.stringMatching(/^server-\w{16}$/)]);
    second.signal("SIGTERM");
    await second.exited();
    expect(directories()).toEqual(["jetstream"]);
    await second[Symbol.asyncDispose]();
  } finally {
    rmSync(temporary, { recursive: true, force: true });
  }
}, 30_000);

test("startup fails if the store directory is unusable", async () => {
  await inDirectory(async (directory) => {
    writeFileSync(join(directory, "jetstream"), "not a folder");
    const start = ServerProcess.start({ flags: ["-js", "-sd", directory] });
    await expect(start).rejects.toThrow(
      "Can't start JetStream: storage directory is not a directory",
    );
  });
});

test("startup fails if accounts reserve more than is available, or the system account has JetStream", async () => {
  const greedy = `jetstream { store_dir: "js", max_mem: 1MB }
    accounts { A { jetstream { max_mem: 2MB } } }\n`;
  await expect(ServerProcess.start({ config: greedy })).rejects.toThrow(
    "insufficient memory resources available",
  );
  const system = `jetstream { store_dir: "js" }
    accounts { S { jetstream: enabled } }\nsystem_account: S\n`;
  await expect(ServerProcess.start({ config: system })).rejects.toThrow(
    "Not allowed to enable JetStream on the system account",
  );
});

test("a stop notifies waiting pulls, and acknowledged messages survive a kill", async () => {
  await inDirectory(async (directory) => {
    const flags = ["-js", "-sd", directory];
    const first = await ServerProcess.start({ flags });
    const client = await connect({ servers: first.url, reconnect: false });
    const manager = await jetstreamManager(client);
    await manager.streams.add({ name: "S", subjects: ["s.>"] });
    await manager.consumers.add("S", { durable_name: "C", ack_policy: "explicit" });
    await jetstream(client).publish("s.1", "one");
    first.signal("SIGKILL");
    await first.exited();
    await client.close();

    const second = await ServerProcess.start({ flags });
    const raw = await RawClient.open(second.port, { headers: true, no_responders: true });
    raw.send("SUB in 1\r\n");
    raw.send("PUB $JS.API.CONSUMER.MSG.NEXT.S.C in 33\r\n");
    raw.send('{"batch":5,"expires":60000000000}\r\nPING\r\n');
    await waitUntil("the message", () => raw.received.includes("one"));
    second.signal("SIGTERM");
    await waitUntil("the farewell", () => raw.received.includes("NATS/1.0 409 Server Shutdown"));
    expect(await second.exited()).toBe(0);
    await first[Symbol.asyncDispose]();
    await second[Symbol.asyncDispose]();
  });
});

test("streams of an account that is not configured stay on disk, and are counted", async () => {
  await inDirectory(async (directory) => {
    const flags = ["-js", "-sd", directory];
    const first = await ServerProcess.start({ flags });
    const client = await connect({ servers: first.url, reconnect: false });
    await (await jetstreamManager(client)).streams.add({ name: "S", subjects: ["s"] });
    await client.close();
    first.signal("SIGTERM");
    await first.exited();
    await using other = await ServerProcess.start({
      flags,
      config: "accounts { A { jetstream: enabled, users: [{user: a, password: a}] } }\n",
    });
    expect(other.log()).toContain('1 streams of account "$G" remain on disk');
    await first[Symbol.asyncDispose]();
  });
});

test("a damaged stream is offline without affecting others, and healthz reports it", async () => {
  await inDirectory(async (directory) => {
    const flags = ["-js", "-sd", directory];
    const first = await ServerProcess.start({ flags });
    const client = await connect({ servers: first.url, reconnect: false });
    const manager = await jetstreamManager(client);
    for (const name of ["A", "B", "C"]) {
      await manager.streams.add({ name, subjects: [name] });
    }
    await client.close();
    first.signal("SIGTERM");
    await first.exited();
    writeFileSync(join(directory, "jetstream", "$G", "streams", "B", "meta"), "not a description");
    mkdirSync(join(directory, "jetstream", "$G", "streams", "D"));

    await using second = await ServerProcess.start({ flags, monitoring: true });
    const again = await connect({ servers: second.url });
    const found = await jetstreamManager(again);
    expect((await found.streams.info("A")).config.name).toBe("A");
    expect((await found.streams.info("C")).config.name).toBe("C");
    await expect(found.streams.info("B")).rejects.toThrow("stream is offline");
    const health = await fetch(`http://127.0.0.1:${second.monitoringPort}/healthz`);
    expect(health.status).toBe(503);
    const error = expect.stringContaining("'$G > B' could not be recovered");
    expect(await health.json()).toMatchObject({ error });
    expect(await found.streams.delete("B")).toBe(true);
    expect((await fetch(`http://127.0.0.1:${second.monitoringPort}/healthz`)).status).toBe(200);
    await again.close();
    await first[Symbol.asyncDispose]();
  });
});

test("a burst through a stream import is stored under the importer's subjects", async () => {
  const config = `jetstream { store_dir: "js" }
    accounts {
      A { users: [{ user: a, password: a }], exports: [{ stream: "out.>" }] }
      B {
        jetstream: enabled
        users: [{ user: b, password: b }]
        imports: [{ stream: { account: A, subject: "out.>" }, prefix: in }]
      }
    }`;
  await using server = await ServerProcess.start({ config });
  const exporter = await connect({ servers: server.url, user: "a", pass: "a" });
  const importer = await connect({ servers: server.url, user: "b", pass: "b" });
  const { streams } = await jetstreamManager(importer);
  await streams.add({ name: "S", subjects: ["in.out.>"] });
  for (const name of "aaabbbba") {
    exporter.publish(`out.${name}`, name);
  }
  await exporter.flush();
  const { state } = await streams.info("S", { subjects_filter: ">" });
  expect(state.subjects).toEqual({ "in.out.a": 4, "in.out.b": 4 });
  await Promise.all([exporter.close(), importer.close()]);
});
