// Measures the HTTP gateway on Linux: `bun run bench http-gateway [rates] [readers] [object]`.
// Rates are compared with a bare Bun.serve handler, also per second of the server's CPU time,
// because the load generator can be the limit.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { freePorts } from "../../test/support/held-ports.ts";
import { ServerProcess } from "../../test/support/server-process.ts";
import { waitUntil } from "../../test/support/wait-until.ts";

const connections = 64;
const requests = 100_000;
const readers = 5000;
const objectMegabytes = 1000;
const ticksPerSecond = 100;
const value = "x".repeat(128);
const authorization = "Bearer bench";
const [port = 0, barePort = 0] = freePorts(2);

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function call(
  method: string,
  path: string,
  body: RequestInit["body"] = null,
): Promise<Response> {
  const response = await fetch(`http://127.0.0.1:${port}/v1${path}`, {
    method,
    body,
    headers: { authorization },
  });
  if (!response.ok) {
    throw new Error(await response.text());
  }
  return response;
}

async function start(): Promise<ServerProcess> {
  const flags = ["-js", "-sd", "store", "--auth", "bench", "--http_gateway", `${port}`];
  const server = await ServerProcess.start({ flags, limitMillis: 60_000 });
  await call("POST", "/kvm/buckets/b");
  await call("PUT", "/kv/b/k", value);
  return server;
}

function requestText(method: string, path: string, body = ""): string {
  return `${method} /v1${path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${authorization}\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
}

function cpuSeconds(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(" ");
  return (Number(fields[13]) + Number(fields[14])) / ticksPerSecond;
}

/** Each connection sends its next request when a response begins. */
async function load(target: number, text: string, count: number): Promise<void> {
  let remaining = count;
  const run = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const send = (socket: Bun.Socket): void =>
        void (remaining-- > 0 ? socket.write(text) : socket.end());
      const data = (socket: Bun.Socket, chunk: Buffer): void => {
        const head = chunk.toString("latin1", 0, 12);
        if (head === "HTTP/1.1 200") {
          send(socket);
        } else if (head.startsWith("HTTP")) {
          reject(new Error(`${chunk}`));
        }
      };
      Bun.connect({
        hostname: "127.0.0.1",
        port: target,
        socket: { open: send, data, close: () => resolve() },
      }).catch(reject);
    });
  await Promise.all(Array.from({ length: connections }, run));
}

async function rateOf(
  pid: number,
  target: number,
  text: string,
): Promise<{ wall: number; cpu: number }> {
  await load(target, text, requests / 2);
  const [began, used] = [performance.now(), cpuSeconds(pid)];
  await load(target, text, requests);
  return {
    wall: (requests * 1000) / (performance.now() - began),
    cpu: requests / (cpuSeconds(pid) - used),
  };
}

async function measureRates(): Promise<void> {
  const program = `Bun.serve({ hostname: "127.0.0.1", port: ${barePort}, development: false,
    fetch: (request) => request.method === "GET" ? new Response("${value}") : request.bytes().then(() => new Response()) });
    console.log("ready")`;
  await using bare = Bun.spawn([process.execPath, "-e", program]);
  await bare.stdout.getReader().read();
  await using server = await start();
  for (const [name, text] of [
    ["publishes", requestText("PUT", "/nats/subjects/a", value)],
    ["gets", requestText("GET", "/kv/b/k")],
  ] as const) {
    const base = await rateOf(bare.pid, barePort, text);
    const own = await rateOf(server.pid, port, text);
    for (const kind of ["wall", "cpu"] as const) {
      print(
        `${name} per ${kind} second: ${own[kind].toFixed(0)}, bare ${base[kind].toFixed(0)}, ratio ${(own[kind] / base[kind]).toFixed(2)}`,
      );
    }
  }
}

async function measureReaders(path: string): Promise<void> {
  await using server = await start();
  const before = server.memoryBytes();
  const sockets: Socket[] = [];
  let reached = 0;
  const open = async (): Promise<void> => {
    while (sockets.length < readers) {
      const socket = connect(port, "127.0.0.1").on("data", (chunk) => {
        reached += Number(chunk.includes(btoa("final")));
      });
      sockets.push(socket);
      socket.write(requestText("GET", path));
      await once(socket, "data");
    }
  };
  await Promise.all(Array.from({ length: connections }, open));
  await call("PUT", "/kv/b/k", "final");
  await waitUntil("an event for every reader", () => reached === readers, 60_000);
  print(
    `${readers} readers of ${path}: ${((server.memoryBytes() - before) / readers / 1024).toFixed(1)} KiB each`,
  );
  for (const socket of sockets) {
    socket.destroy();
  }
}

async function measureObject(): Promise<void> {
  await using server = await start();
  await call("POST", "/objm/buckets/o");
  const before = server.memoryBytes();
  const report = (step: string): void => {
    const peak =
      Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${server.pid}/status`, "utf8"))?.[1]) * 1024;
    print(
      `${step} of ${objectMegabytes} MB: peak memory +${((peak - before) / 2 ** 20).toFixed(0)} MiB`,
    );
  };
  const part = new Uint8Array(1_000_000).map((_, at) => at % 251);
  let parts = 0;
  const body = new ReadableStream({
    pull: (controller) =>
      parts++ < objectMegabytes ? controller.enqueue(part) : controller.close(),
  });
  await call("PUT", "/obj/o/large", body);
  report("upload");
  let received = 0;
  for await (const chunk of (await call("GET", "/obj/o/large")).body ?? []) {
    received += chunk.length;
  }
  if (received !== part.length * objectMegabytes) {
    throw new Error(`the download has ${received} bytes`);
  }
  report("upload and download");
}

const isWanted = (name: string): boolean =>
  process.argv.length === 2 || process.argv.includes(name);
if (isWanted("rates")) {
  await measureRates();
}
if (isWanted("readers")) {
  await measureReaders("/nats/subjects/$KV.b.k");
  await measureReaders("/kvm/buckets/b/watch");
}
if (isWanted("object")) {
  await measureObject();
}
