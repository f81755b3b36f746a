// Tests the `dev` command: its listeners, which pages and hosts it accepts, and its ports and data.

import { expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { connect as connectTcp } from "node:net";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, wsconnect } from "@nats-io/transport-node";
import { connectAsync } from "mqtt";
import { BunHost } from "../../src/host/bun-host.ts";
import { createServer } from "../../src/index.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { commandResult } from "../support/run-command.ts";

const host: BunHost = new BunHost("midge");
const freePorts = ["-p", "-m", "--http_gateway", "--websocket", "--mqtt"].flatMap((flag) => [
  flag,
  "-1",
]);

async function startDev(...flags: readonly string[]) {
  const [printed, interrupt] = [Promise.withResolvers<string>(), Promise.withResolvers<void>()];
  const ended = commandResult(host, ["dev", ...freePorts, ...flags], {
    print: printed.resolve,
    interrupted: () => interrupt.promise,
  });
  const text = await Promise.race([printed.promise, ended.then((result) => result.text)]);
  return {
    text,
    urlOf: (name: string): string => text.split(`  ${name} `)[1]?.trim().split("\n")[0] ?? "",
    [Symbol.asyncDispose]: async (): Promise<void> => {
      interrupt.resolve();
      await ended;
    },
  };
}

/** Sends a request with any Host header to the server at `url`, and returns its status. */
function statusOf(
  url: string,
  start: string,
  headers: Readonly<Record<string, string>>,
): Promise<number> {
  const { hostname, port } = new URL(url);
  const lines = Object.entries({ Host: `localhost:${port}`, ...headers }).map(
    ([name, value]) => `${name}: ${value}\r\n`,
  );
  return new Promise((resolve, reject) => {
    const socket = connectTcp(Number(port), hostname, () =>
      socket.write(`${start} HTTP/1.1\r\n${lines.join("")}\r\n`),
    );
    socket.once("error", reject).once("data", (data) => {
      socket.destroy();
      resolve(Number(String(data).split(" ")[1]));
    });
  });
}

test("the README's requests work, and WebSocket and MQTT clients reach each other", async () => {
  await using dev = await startDev();
  const requests = [
    ...readFileSync("README.md", "utf8").matchAll(
      /^curl (?:-X (\w+) )?localhost:8080(\S+)(?: -d (\w+))?/gm,
    ),
  ];
  let last = "";
  for (const [, method = "GET", path, body = null] of requests) {
    last = await (await fetch(`${dev.urlOf("HTTP gateway")}${path}`, { method, body })).text();
  }
  expect(last).toBe("hello");
  const client = await wsconnect({ servers: dev.urlOf("WebSocket") });
  const messages = client.subscribe("room.temp", { max: 1 });
  await client.flush();
  const sensor = await connectAsync(dev.urlOf("MQTT"));
  await sensor.publishAsync("room/temp", "21", { qos: 1 });
  expect((await Array.fromAsync(messages)).map((message) => message.string())).toEqual(["21"]);
  await Promise.all([sensor.endAsync(), client.close()]);
}, 30_000);

test("every HTTP listener accepts local pages, and rejects other origins and hosts", async () => {
  await using dev = await startDev();
  const upgrade = {
    Upgrade: "websocket",
    Connection: "Upgrade",
    "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
    "Sec-WebSocket-Version": "13",
  };
  const statuses = (headers: Readonly<Record<string, string>>): Promise<number[]> =>
    Promise.all([
      statusOf(dev.urlOf("WebSocket"), "GET /", { ...upgrade, ...headers }),
      statusOf(dev.urlOf("HTTP gateway"), "GET /v1/kvm/buckets", headers),
      statusOf(dev.urlOf("Dashboard"), "GET /varz", headers),
    ]);
  for (const Origin of ["http://localhost:5173", "https://127.0.0.1", "http://[::1]:3000"]) {
    expect(await statuses({ Origin })).toEqual([101, 200, 200]);
  }
  for (const name of ["site.test", "localhost.site.test", "127.0.0.1.site.test", "intranet"]) {
    expect(await statuses({ Origin: `http://${name}` })).toEqual([403, 403, 403]);
    expect(await statuses({ Host: name })).toEqual([403, 403, 403]);
  }
  expect(await statuses({ Origin: "null" })).toEqual([403, 403, 403]);
});

test("the gateway of a server without JetStream names the missing flag", async () => {
  await using server = await createServer({ httpGatewayPort: 0 });
  const post = async (path: string): Promise<string> =>
    (await fetch(`${server.httpGatewayUrl}/v1/${path}`, { method: "POST" })).text();
  expect(await post("kvm/buckets/demo")).toContain("start the server with -js");
  expect(await post("nats/subjects/service")).not.toContain("JetStream");
});

test("a port in use is reported with its flag, also by the cluster command", async () => {
  await using other = await createServer();
  await using dev = await startDev("--mqtt", `${other.port}`);
  expect(dev.text).toContain(
    `port ${other.port} is already in use: choose another with --mqtt PORT`,
  );
  const { text, code } = await commandResult(host, ["cluster", "-p", "-1", "-m", `${other.port}`]);
  expect([text, code]).toEqual([expect.stringContaining("with -m PORT"), 1]);
});

test("a leaf node port listens on loopback, unless its block names a host", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/dev.conf`;
  const leafnodesWith = async (block: string): Promise<unknown> => {
    writeFileSync(file, `leafnodes { ${block} }`);
    await using dev = await startDev("--mqtt", "0", "-c", file);
    return await (await fetch(new URL("/varz", dev.urlOf("Dashboard")))).json();
  };
  expect(await leafnodesWith("port: -1")).toMatchObject({ leaf: { host: "127.0.0.1" } });
  expect(await leafnodesWith("host: localhost, port: -1")).toMatchObject({
    leaf: { host: "localhost" },
  });
}, 30_000);

test("streams are kept only with a store directory", async () => {
  using directory = temporaryDirectory();
  const bucketsIn = async (...flags: readonly string[]): Promise<unknown> => {
    await using dev = await startDev("--mqtt", "0", ...flags);
    const url = `${dev.urlOf("HTTP gateway")}/v1/kvm/buckets`;
    const before = await (await fetch(url)).json();
    await fetch(`${url}/demo`, { method: "POST" });
    return before;
  };
  const kept = ["-sd", directory.path];
  expect([await bucketsIn(), await bucketsIn()]).toEqual([[], []]);
  expect([await bucketsIn(...kept), await bucketsIn(...kept)]).toEqual([[], ["demo"]]);
}, 30_000);

test("an edited definitions file is applied where that is safe, with one replica", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/definitions.json`;
  const start = (jobs: object, logs: object): ReturnType<typeof startDev> => {
    const consumers = [{ name: "worker", num_replicas: 3 }];
    const streams = [
      { name: "JOBS", num_replicas: 3, consumers, ...jobs },
      { name: "LOGS", ...logs },
    ];
    writeFileSync(path, JSON.stringify({ streams }));
    return startDev("-sd", `${directory.path}/data`, "--definitions", path);
  };
  {
    await using first = await start({ subjects: ["jobs.>"], max_msgs: 10 }, {});
    expect(first.text).toStartWith(
      "Definitions: using one replica for stream JOBS, consumer JOBS > worker\nThe development",
    );
  }
  await using dev = await start(
    { subjects: ["jobs.>", "mail.>"], max_msgs: 5 },
    { storage: "memory" },
  );
  expect(dev.text).toContain("updated stream JOBS: subjects: ");
  expect(dev.text).toMatch(/JOBS was not updated: max_msgs is 10, not 5 .*--force/);
  expect(dev.text).toContain("stream LOGS was not updated: storage is file, not memory");
  const client = await connect({ servers: dev.urlOf("NATS") });
  const { config } = await (await jetstreamManager(client)).streams.info("JOBS");
  await client.close();
  expect(config).toMatchObject({ subjects: ["jobs.>", "mail.>"], max_msgs: 10, num_replicas: 1 });
});
