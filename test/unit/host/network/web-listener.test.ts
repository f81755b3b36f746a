import { expect, test } from "bun:test";
import { connect } from "node:net";
import { NodeWebListener } from "../../../../src/host/network/web-listener.ts";
import { rawExchange } from "../../../support/http-gateway.ts";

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

test("unescaped UTF-8 in a URL is accepted without a body, and explained with one", async () => {
  using listener = new NodeWebListener(anyPort, async ({ query, remoteAddress, isHttp10 }) => ({
    status: 200,
    headers: {},
    body: new Blob([`${decodeURIComponent(query)} ${remoteAddress} ${isHttp10}`]).stream(),
  }));
  const send = (rest: string): Promise<string> =>
    rawExchange(`http://127.0.0.1:${listener.port}`, `POST /a?filter=上海 HTTP/${rest}`);
  expect(await send("1.1\r\nHost: a\r\n\r\n")).toContain("filter=上海 127.0.0.1 false");
  expect(await send("1.0\r\nContent-Length: 0\r\n\r\n")).toContain("filter=上海 127.0.0.1 true");
  expect(await send("1.0\r\nContent-Length: 1\r\n\r\n")).toContain("percent-encode");
});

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
