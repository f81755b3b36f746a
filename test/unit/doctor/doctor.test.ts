import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defaultJetStreamOptions } from "../../../src/config/options/jetstream-options.ts";
import { examineServer } from "../../../src/doctor/server-examination.ts";
import { examineStore } from "../../../src/doctor/store-examination.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
import { emptyMessage, runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { encodeStreamDescription } from "../../../src/jetstream/stream/config/stream-config-json.ts";
import { type Diagnostic, formatRanges } from "../../../src/monitor/diagnosis/diagnostic.ts";
import { openStores } from "../../../src/server/jetstream-stores.ts";
import { plainConfig } from "../jetstream/stream/stream-rig.ts";

const host = new BunHost("midge");
let directory = "";

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "midge-doctor-"));
  const stores = openStores({
    host,
    directory,
    options: defaultJetStreamOptions,
    wake: () => host.timers.endOfTurn(() => stores.commitTurn()),
  });
  const location = { account: "A", stream: "S" };
  const options = {
    storage: "file",
    compression: "none",
    firstSequence: 1,
    isAsync: false,
  } as const;
  const store = stores.openMessages(location, options);
  const config = { ...plainConfig, name: "S" };
  const described = Promise.withResolvers<void>();
  const description = encodeStreamDescription({ config, createdNanos: 1n });
  stores.describeStream(location, description, () => described.resolve());
  const bodyBytes = new Uint8Array(1000).fill(120);
  for (let sequence = 1; sequence <= 100; sequence++) {
    store.append(
      runOfOne({ ...emptyMessage(), sequence, subject: "s", bodyBytes, bodyLength: 1000 }),
    );
  }
  stores.commitTurn();
  await described.promise;
  await store.close();
  await stores.close();
});

afterEach(() => {
  rmSync(directory, { recursive: true, force: true });
});

function filesIn(path: string): readonly string[] {
  return readdirSync(path, { recursive: true, encoding: "utf8" })
    .map((name) => join(path, name))
    .filter((file) => statSync(file).isFile())
    .sort();
}

function contents(): ReadonlyMap<string, string> {
  return new Map(filesIn(directory).map((file) => [file, readFileSync(file, "latin1")]));
}

function examined(isThorough: boolean): Promise<Diagnostic[]> {
  const store = { directory, options: defaultJetStreamOptions, isThorough };
  return Array.fromAsync(examineStore(host, store));
}

describe("a store", () => {
  test("that is healthy is reported as healthy", async () => {
    expect((await examined(true)).filter(({ subject }) => subject !== "disk")).toEqual([]);
  });

  test("is searched for lost messages without being modified", async () => {
    const log = filesIn(directory).find((file) => file.endsWith(".log")) ?? "";
    const bytes = readFileSync(log);
    bytes.writeUInt8(1, Math.floor(bytes.length / 2));
    writeFileSync(log, bytes);
    const before = contents();
    const errors = (await examined(true)).filter(({ severity }) => severity === "error");
    expect(errors).toEqual([
      {
        severity: "error",
        subject: "stream 'A > S'",
        problem: expect.stringMatching(/^1 of its messages is lost to damaged files: \d+$/),
        advice: expect.stringContaining("backup"),
      },
    ]);
    expect(contents()).toEqual(before);
  });

  test("that a server is using is not examined", async () => {
    using _lock = host.disk.lock(join(directory, ".lock"));
    await expect(examined(false)).rejects.toThrow("held by another process");
  });
});

describe("a server", () => {
  const now = Date.UTC(2026, 11, 20);
  const pages: Record<string, object> = {
    "/varz": {
      connections: 95,
      max_connections: 100,
      slow_consumers: 3,
      tls_cert_not_after: "2026-12-25T00:00:00Z",
      cluster: { urls: ["b:6222"] },
      jetstream: { config: { max_storage: 100 }, stats: { storage: 99 } },
    },
    "/healthz": {
      status: "error",
      errors: [{ error: "it is ill" }],
      warnings: [
        { type: "CONSUMER", error: "JetStream consumer 'A > S > C' is offline" },
        { type: "STREAM", error: "JetStream stream 'A > S' has lost 4 messages" },
      ],
    },
    "/jsz": {
      account_details: [
        {
          name: "A",
          stream_detail: [
            {
              name: "S",
              state: { messages: 95, lost: { msgs: [3, 4, 5, 9] } },
              config: { discard: "new", max_msgs: 100 },
              cluster: { raft_group: "g", replicas: [{ name: "b", offline: true }] },
              mirror: { name: "M", active: -1 },
              consumer_detail: [
                {
                  name: "stuck",
                  config: { max_ack_pending: 10 },
                  num_ack_pending: 10,
                  num_redelivered: 2,
                },
                { name: "idle", created: "2026-12-01T00:00:00Z", num_pending: 7 },
              ],
            },
          ],
        },
      ],
    },
  };

  async function ask(answers: Record<string, object>): Promise<readonly string[]> {
    const client = {
      get: (url: string) =>
        Promise.resolve({
          status: 200,
          body: JSON.stringify(answers[new URL(url).pathname] ?? {}),
        }),
    };
    const diagnostics = await Array.fromAsync(examineServer(client, "http://h:1/", now));
    return diagnostics.map(({ subject, problem }) => `${subject}: ${problem}`);
  }

  test("has its own problems and those of its streams and consumers reported", async () => {
    expect(await ask(pages)).toEqual([
      "health: it is ill",
      "health: JetStream consumer 'A > S > C' is offline",
      "connections: 95 clients are connected, close to the limit of 100",
      "connections: 3 clients were disconnected as slow consumers since the server started",
      "certificate: it expires in 5 days",
      "cluster: routes are configured, but none is connected",
      "JetStream: 99 B of 100 B disk are used: new messages are rejected at the limit",
      "stream 'A > S': 4 messages are lost to damaged files: 3-5, 9",
      "stream 'A > S': it has no leader and cannot accept messages",
      "stream 'A > S': it holds 95 of at most 100 messages, and rejects new messages at the limit",
      "stream 'A > S': its replica on b is unreachable",
      "stream 'A > S': its origin stream M has never responded",
      "consumer 'A > S > stuck': delivery is stalled: 10 messages are unacknowledged, which is the limit",
      "consumer 'A > S > stuck': 2 messages were redelivered and are still unacknowledged",
      expect.stringContaining(
        "consumer 'A > S > idle': no client has requested its 7 pending messages for ",
      ),
    ]);
  });

  test("that is healthy is reported as healthy, and anything that is not a server is rejected", async () => {
    expect(await ask({})).toEqual([]);
    const client = { get: () => Promise.resolve({ status: 404, body: "<html>" }) };
    await expect(Array.fromAsync(examineServer(client, "http://h:1", now))).rejects.toThrow(
      "/varz returned status 404 without a JSON body",
    );
  });
});

test("consecutive numbers are shown as ranges", () => {
  expect(formatRanges([1, 2, 3, 5, 8, 9])).toBe("1-3, 5, 8-9");
  expect(formatRanges([1, 3, 5], 2)).toBe("1, 3, and 1 more");
});
