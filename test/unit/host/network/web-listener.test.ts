import { expect, test } from "bun:test";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { NodeWebListener } from "../../../../src/host/network/web-listener.ts";
import type { WebHandler } from "../../../../src/ports/http.ts";
import { patterned, rawExchange } from "../../../support/http-gateway.ts";

const anyPort = { host: "127.0.0.1", port: 0, tls: null };

test("the idle timeout ends a silent response, but not an older one that sends", async () => {
  let hasSilentEnded = false;
  const sending = new ReadableStream<Uint8Array>({
    pull: async (controller) => {
      await Bun.sleep(10);
      controller.enqueue(new Uint8Array(1));
      if (hasSilentEnded) {
        controller.close();
      }
    },
  });
  const silent = new ReadableStream<Uint8Array>({
    start: (controller) => controller.enqueue(new Uint8Array(1)),
    cancel: () => {
      hasSilentEnded = true;
    },
  });
  using listener = new NodeWebListener(
    anyPort,
    async ({ path }) => ({ status: 200, headers: {}, body: path === "/silent" ? silent : sending }),
    2000,
  );
  const responses = await Array.fromAsync(["sending", "silent"], (path) =>
    fetch(`http://127.0.0.1:${listener.port}/${path}`),
  );
  const results = await Promise.allSettled(responses.map((response) => response.bytes()));
  expect(results.map(({ status }) => status)).toEqual(["fulfilled", "rejected"]);
}, 30_000);

test("a port in use is refused at once, and a released one is not", () => {
  const handler = async () => ({ status: 200, headers: {}, body: null });
  const first = new NodeWebListener(anyPort, handler);
  const address = { ...anyPort, port: first.port };
  expect(() => new NodeWebListener(address, handler)).toThrow("address already in use");
  first[Symbol.dispose]();
  using second = new NodeWebListener(address, handler);
  expect(second.port).toBe(first.port);
});

/** Responds with the URL, the caller and the checksum of the body. */
const describing: WebHandler = async (request) => {
  const { path, query, remoteAddress, isHttp10 } = request;
  if (path === "/early") {
    return { status: 401, headers: {}, body: "log in" };
  }
  let checksum = 0;
  for (let part = await request.read(); part !== null; part = await request.read()) {
    checksum = Bun.hash.crc32(part, checksum);
  }
  const url = decodeURIComponent(`${path}?${query}`);
  return { status: 200, headers: {}, body: `${url} ${remoteAddress} ${isHttp10} ${checksum}` };
};

test("unescaped UTF-8 in a URL is accepted with every kind of body", async () => {
  using listener = new NodeWebListener(anyPort, describing);
  const send = (rest: string): Promise<string> =>
    rawExchange(`http://127.0.0.1:${listener.port}`, `POST /é?filter=上海 HTTP/${rest}`);
  const checksum = Bun.hash.crc32("ü\n");
  expect(await send("1.1\r\nHost: a\r\n\r\n")).toEndWith("/é?filter=上海 127.0.0.1 false 0");
  expect(await send("1.0\r\nConnection: keep-alive\r\nContent-Length: 3\r\n\r\nü\n")).toEndWith(
    `true ${checksum}`,
  );
  expect(
    await send("1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nü\n\r\n0\r\n\r\n"),
  ).toEndWith(`false ${checksum}`);
  expect(await send("1.1\r\nHost: a\r\nContent-Length: x\r\n\r\n")).toStartWith("HTTP/1.1 400");
});

test.each(["a", "é"])("a chunked request for /%s cannot also declare a length", async (path) => {
  using listener = new NodeWebListener(anyPort, describing);
  const head = `PUT /${path} HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nTransfer-Encoding: chunked`;
  const url = `http://127.0.0.1:${listener.port}`;
  expect(await rawExchange(url, `${head}\r\n\r\n0\r\n\r\n`)).toStartWith("HTTP/1.1 400");
});

test("a large upload to an unescaped URL can follow a rejected request on its connection", async () => {
  using listener = new NodeWebListener(anyPort, describing);
  const socket = connect(listener.port, "127.0.0.1");
  const responseTo = async (bytes: string | Uint8Array): Promise<string> => {
    socket.write(bytes);
    return String(await once(socket, "data"));
  };
  expect(
    await responseTo("PUT /early HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx"),
  ).toEndWith("log in");
  const body = patterned(4_000_000);
  const head = `PUT /é HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: ${body.length}\r\n\r\n`;
  expect(await responseTo(head)).toStartWith("HTTP/1.1 100");
  socket.write(body);
  expect((await socket.toArray()).join("")).toEndWith(`false ${Bun.hash.crc32(body)}`);
});

test("a quiet response to an unescaped URL outlasts the runtime's timeout for a first request", async () => {
  const cancelled = Promise.withResolvers<void>();
  await using plain = createServer().on("clientError", () => undefined);
  await once(plain.listen(0, "127.0.0.1"), "listening");
  using listener = new NodeWebListener(anyPort, async () => {
    // The plain server ignores the same request, so that timeout closes this connection.
    const ignored = connect((plain.address() as AddressInfo).port, "127.0.0.1");
    ignored.write("GET /é HTTP/1.1\r\nHost: a\r\n\r\n");
    const timedOut = ignored.toArray().catch(() => undefined);
    const body = new ReadableStream<Uint8Array>({
      start: (controller) => timedOut.then(() => controller.enqueue(Buffer.from("late"))),
      cancel: () => cancelled.resolve(),
    });
    return { status: 200, headers: {}, body };
  });
  const socket = connect(listener.port, "127.0.0.1");
  socket.write("GET /é HTTP/1.1\r\nHost: a\r\n\r\n");
  expect(await socket.some((part) => String(part).includes("late"))).toBe(true);
  socket.destroy();
  await cancelled.promise;
}, 60_000);

test("a closing connection accepts the whole body after an early response", async () => {
  using listener = new NodeWebListener(anyPort, async () => ({
    status: 401,
    headers: {},
    body: "log in",
  }));
  const body = new Uint8Array(20_000_000);
  const head = `PUT / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n`;
  const socket = connect(listener.port, "127.0.0.1");
  const received = socket.toArray();
  socket.write(head);
  expect(await new Promise((resolve) => socket.write(body, resolve))).toBeFalsy();
  expect((await received).join("")).toEndWith("log in");
  // A caller that stops sending is disconnected.
  expect(await rawExchange(`http://127.0.0.1:${listener.port}`, head)).toEndWith("log in");
}, 30_000);
