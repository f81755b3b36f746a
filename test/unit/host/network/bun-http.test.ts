import { describe, expect, test } from "bun:test";
import { createConnection } from "node:net";
import { NetworkError } from "../../../../src/base/server-error.ts";
import { BunHttp } from "../../../../src/host/network/bun-http.ts";
import { targetOf } from "../../../../src/host/network/request-target.ts";
import type { HttpRequest } from "../../../../src/ports/http.ts";

const anyPort = { host: "127.0.0.1", port: 0, tls: null };

describe("HTTP", () => {
  test("passes path, query and peer to the handler, and sends its response", async () => {
    const seen: HttpRequest[] = [];
    using listener = new BunHttp().serve(anyPort, (request) => {
      seen.push(request);
      return {
        status: 404,
        contentType: "application/json",
        body: '{"a":1}',
        headers: { "access-control-allow-origin": "*" },
      };
    });
    const response = await fetch(
      `http://127.0.0.1:${listener.port}/a%20b/connz?sort=cid&limit=2&limit=3`,
    );
    expect(response.status).toBe(404);
    expect(response.headers.get("content-type")).toBe("application/json");
    expect(response.headers.get("access-control-allow-origin")).toBe("*");
    expect(await response.text()).toBe('{"a":1}');
    const [first] = seen;
    expect(first?.method).toBe("GET");
    expect(first?.path).toBe("/a b/connz");
    expect(first?.query).toBe("sort=cid&limit=2&limit=3");
    expect(first?.remoteAddress).toBe("127.0.0.1");
  });

  test("a long response is produced over many turns, intact, and only as fast as it is read", async () => {
    const line = `${"line ".repeat(100)}\u00e9\n`;
    let made = 0;
    let wanted = 3;
    function* lines(): Generator<string> {
      for (; made < wanted; made++) {
        yield line;
      }
    }
    using listener = new BunHttp().serve(anyPort, () => {
      made = 0;
      return { status: 200, contentType: "text/plain", body: lines() };
    });
    const url = `http://127.0.0.1:${listener.port}/`;
    const short = await fetch(url);
    expect(short.headers.get("content-length")).toBe(`${3 * (line.length + 1)}`);
    expect(await short.text()).toBe(line.repeat(3));
    wanted = 20_000;
    expect((await (await fetch(url)).text()) === line.repeat(wanted)).toBe(true);
    wanted = 10_000_000;
    for (let leaving = 0; leaving < 20; leaving++) {
      const given = new AbortController();
      const endless = await fetch(url, { signal: given.signal });
      await endless.body?.getReader().read();
      given.abort();
      expect(made).toBeLessThan(wanted);
    }
    expect((await fetch(url, { method: "HEAD" })).status).toBe(200);
  });

  test.each(["client", "listener"])(
    "a response that has no text yet ends when its %s closes",
    async (closing) => {
      const [begun, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      function* search(): Generator<string> {
        begun.resolve();
        try {
          for (;;) {
            yield "";
          }
        } finally {
          ended.resolve();
        }
      }
      using listener = new BunHttp().serve(anyPort, () => ({
        status: 200,
        contentType: "text/plain",
        body: search(),
      }));
      const client = new AbortController();
      const response = fetch(`http://127.0.0.1:${listener.port}/`, { signal: client.signal }).catch(
        () => null,
      );
      await begun.promise;
      if (closing === "client") {
        client.abort();
      } else {
        listener[Symbol.dispose]();
      }
      await ended.promise;
      expect(await response).toBeNull();
    },
  );

  test("responses that wait for their readers do not overwrite each other", async () => {
    const piecesOf = (path: string): string[] =>
      Array.from({ length: path.length % 2 === 0 ? 100 : 1000 }, () => `${path}µ`.repeat(400));
    using listener = new BunHttp().serve(anyPort, ({ path }) => ({
      status: 200,
      contentType: "text/plain",
      body: piecesOf(path),
    }));
    const paths = ["/a", "/bb", "/ccc", "/dddd", "/e", "/f"];
    const responses = await Promise.all(
      paths.map((path) => fetch(`http://127.0.0.1:${listener.port}${path}`)),
    );
    const texts = await Promise.all(responses.map((response) => response.text()));
    expect(paths.filter((path, at) => texts[at] !== piecesOf(path).join(""))).toEqual([]);
  });

  test("reaches a wildcard listener over IPv4, and reports the peer as IPv4", async () => {
    let remote = "";
    using listener = new BunHttp().serve({ ...anyPort, host: "0.0.0.0" }, (request) => {
      remote = request.remoteAddress;
      return { status: 200, contentType: "text/plain", body: "" };
    });
    expect(listener.host).toBe("0.0.0.0");
    await fetch(`http://127.0.0.1:${listener.port}/`);
    expect(remote).toBe("127.0.0.1");
  });

  test("a port in use is refused with a code and the system's message", () => {
    const answer = () => ({ status: 200, contentType: "text/plain", body: "" });
    using first = new BunHttp().serve(anyPort, answer);
    let failure: unknown;
    try {
      new BunHttp().serve({ ...anyPort, port: first.port }, answer);
    } catch (thrown) {
      failure = thrown;
    }
    expect(failure).toBeInstanceOf(NetworkError);
    expect((failure as NetworkError).code).toBe("EADDRINUSE");
    expect((failure as NetworkError).message).toContain("address already in use");
  });
});

describe("a request is answered", () => {
  const rows: readonly (readonly [string, string, string])[] = [
    ["without a host, as load balancers ask", "GET /healthz?a=1 HTTP/1.0\r\n", "/healthz a=1"],
    ["with an empty host", "GET /healthz HTTP/1.1\r\nHost:\r\n", "/healthz "],
    ["with a host that is not valid in a URL", "GET /a HTTP/1.1\r\nHost: a b\r\n", "/a "],
    ["with half an address as its host", "GET /a HTTP/1.1\r\nHost: [\r\n", "/a "],
    ["with an invalid port", "GET /a HTTP/1.1\r\nHost: a:99999\r\n", "/a "],
    ["with a whole URL", "GET http://x/a?b HTTP/1.1\r\nHost: c\r\n", "/a b"],
    ["with invalid escapes", "GET /%zz?%zz=% HTTP/1.1\r\nHost: a\r\n", "/%zz %zz=%"],
    ["with escapes that are no text", "GET /%ff HTTP/1.0\r\n", "/%ff "],
    ["for no path at all", "CONNECT b:80 HTTP/1.1\r\nHost: b\r\n", "b:80 "],
  ];
  test.each(rows)("%s", async (_, head, seen) => {
    using listener = new BunHttp().serve(anyPort, ({ path, query }) => ({
      status: 200,
      contentType: "text/plain",
      body: `${path} ${query}`,
    }));
    const answer = await rawAnswer(listener.port, `${head}Connection: close\r\n\r\n`);
    expect(answer).toStartWith("HTTP/1.1 200 OK\r\n");
    expect(answer).toEndWith(`\r\n\r\n${seen}`);
  });
});

/** Returns everything that the server sends until it closes the connection. */
function rawAnswer(port: number, request: string): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>();
  let text = "";
  const socket = createConnection(port, "127.0.0.1", () => socket.write(request, "latin1"));
  socket.on("data", (chunk) => {
    text += chunk.toString("latin1");
  });
  socket.on("close", () => resolve(text));
  return promise;
}

const rows: readonly (readonly [string, string, string])[] = [
  ["http://127.0.0.1:8222/connz?limit=1&x=%", "/connz", "limit=1&x=%"],
  ["http://127.0.0.1:8222", "/", ""],
  ["http://[/varz", "/varz", ""],
  ["http://a:99999/varz?a=http://b/c?d", "/varz", "a=http://b/c?d"],
  ["/healthz", "/healthz", ""],
  ["//a//b?#c", "//a//b", ""],
  ["/%zz#?x", "/%zz", ""],
  ["b:80", "b:80", ""],
  ["", "/", ""],
];

test.each(rows)("of %j the path is %j and the query %j", (url, path, query) => {
  expect(targetOf(url)).toEqual({ path, query });
});
