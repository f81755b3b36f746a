// Sends the requests that a browser on the server's machine sends for the pages of other sites.

import { describe, expect, test } from "bun:test";
import { once } from "node:events";
import { connect } from "node:net";
import { createServer, type EmbeddedServer } from "../../src/index.ts";
import { handshake, RawWebsocket } from "../support/raw-websocket.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

type Headers = Readonly<Record<string, string>>;

const site = "https://site.example";
const publicOrigins = [site, "http://203.0.113.1", "http://localhost.example", "null"];
const privateOrigins = [
  "http://localhost:5173",
  "http://[::1]:3000",
  "http://192.168.1.5:8000",
  "http://100.64.0.7",
  "http://grafana",
  "https://ops.internal",
];

describe("the monitoring port", () => {
  const details = [
    "/connz?auth=T",
    "/connz?subs=Detail",
    "/connz?acc=$G&filter_subject=a",
    "/connz?user=a",
    "/subsz?test=a",
    "/routez?subs=1",
    "/accountz?acc=$G",
    "/jsz?config=true",
    "/jsz?consumers=true",
  ];
  const summaries = ["/varz", "/connz?auth=false&subs=0", "/accountz", "/jsz?streams=true"];
  const get = (server: EmbeddedServer, path: string, headers: Headers): Promise<Response> =>
    fetch(`${server.monitorUrl}${path}`, { headers });

  test("shares users, subjects and configurations only with private origins", async () => {
    await using server = await createServer({ httpPort: 0, jetStream: true });
    const shared = async (paths: readonly string[], headers: Headers): Promise<string[]> => {
      const responses = await Promise.all(paths.map((path) => get(server, path, headers)));
      return paths.filter((_, at) => responses[at]?.headers.has("access-control-allow-origin"));
    };
    for (const origin of publicOrigins) {
      expect(await shared([...details, ...summaries], { origin })).toEqual(summaries);
    }
    for (const origin of privateOrigins) {
      expect(await shared(details, { origin })).toEqual(details);
    }
    expect(await shared(details, { origin: site, host: "site.example" })).toEqual(details);
    expect((await get(server, "/connz?auth=1", {})).headers.get("vary")).toBe("Origin");
  });

  test("refuses them under a public name with its own port, whatever a page adds", async () => {
    await using server = await createServer({ httpPort: 0, jetStream: true });
    const { port } = new URL(server.monitorUrl ?? "");
    const statuses = async (paths: readonly string[], host: string): Promise<number[]> => {
      const headers = { host, "x-forwarded-for": "192.0.2.1" };
      const responses = await Promise.all(paths.map((path) => get(server, path, headers)));
      return [...new Set(responses.map(({ status }) => status))];
    };
    const all = [...details, "/dashboard/connections", "/dashboard/streams", "/debug/vars"];
    expect(await statuses(all, `site.example:${port}`)).toEqual([403]);
    expect(await statuses(summaries, `site.example:${port}`)).toEqual([200]);
    for (const host of ["site.example", `host.docker.internal:${port}`, `localhost:${port}`]) {
      expect(await statuses(all, host)).toEqual([200]);
    }
  });

  test.each([
    ["User-Agent: Go-http-client/1.1", 200],
    ["Connection: keep-alive", 403],
    ["Accept-Language: en", 403],
  ])("responds to %j under a public name with %d", async (header, status) => {
    await using server = await createServer({ httpPort: 0 });
    const port = Number(new URL(server.monitorUrl ?? "").port);
    const socket = connect(port, "127.0.0.1");
    using _closing = { [Symbol.dispose]: () => socket.destroy() };
    socket.write(`GET /connz?auth=1 HTTP/1.1\r\nHost: nats.prod:${port}\r\n${header}\r\n\r\n`);
    expect(String(await once(socket, "data"))).toStartWith(`HTTP/1.1 ${status} `);
  });

  test("tells the views apart under a base path", async () => {
    await using server = await createServer({ httpPort: 0, config: 'http_base_path: "/a/b"' });
    const host = `site.example:${new URL(server.monitorUrl ?? "").port}`;
    const paths = ["/a/b", "/a/b/varz", "/a/b/connz?auth=1", "/a/b/dashboard/streams"];
    const responses = await Promise.all(paths.map((path) => get(server, path, { host })));
    expect(responses.map(({ status }) => status)).toEqual([200, 200, 403, 403]);
  });
});

describe("a WebSocket listener", () => {
  const websocket = (more = ""): string => `websocket { port: -1, no_tls: true, ${more} }\n`;
  const portOf = ({ websocketUrl }: EmbeddedServer): string => new URL(websocketUrl ?? "").port;

  async function upgrades(server: EmbeddedServer, headers: Headers, path = "/"): Promise<boolean> {
    using peer = await RawWebsocket.request(Number(portOf(server)), handshake(headers, path));
    return peer.isUpgraded;
  }

  test("without a login refuses public pages that reach it directly", async () => {
    await using server = await createServer({ config: websocket() });
    const refused: readonly Headers[] = [
      ...publicOrigins.map((origin) => ({ origin })),
      { origin: site, host: "localhost:1", connection: "keep-alive, Upgrade" },
      { origin: site, host: `site.example:${portOf(server)}`, "user-agent": "Mozilla/5.0" },
      { origin: site, host: `site.example:${portOf(server)}`, "user-agent": " " },
      { origin: site, host: `other.example:${portOf(server)}` },
    ];
    const allowed: readonly Headers[] = [
      ...[...privateOrigins, "", "tauri://localhost", "file://"].map((origin) => ({ origin })),
      { origin: site, host: "nats.example" },
      { origin: site, "x-forwarded-for": "192.0.2.1" },
      { origin: site, connection: "upgrade" },
      // Paho and websocket-client for Python send these, and no User-Agent.
      ...["http", "https"].map((scheme) => ({
        origin: `${scheme}://nats.default.svc:${portOf(server)}`,
        host: `nats.default.svc:${portOf(server)}`,
      })),
    ];
    for (const headers of [...refused, ...allowed]) {
      expect([headers, await upgrades(server, headers)]).toEqual([
        headers,
        allowed.includes(headers),
      ]);
    }
  });

  test.each([
    [websocket(`allowed_origins: ["${site}"]`), true],
    [websocket("authorization { token: t }"), true],
    [`${websocket()}authorization { users: [{ user: a, password: p }] }`, true],
    [`${websocket("no_auth_user: a")}authorization { users: [{ user: a }] }`, false],
    [`${websocket()}accounts { $SYS { users: [{ user: s, password: p }] } }`, false],
  ])("with %j accepts a public page: %p", async (config, isAccepted) => {
    await using server = await createServer({ config });
    expect(await upgrades(server, { origin: site })).toBe(isAccepted);
  });

  test.each([
    [site, `add ${site} to allowed_origins, or require a login`],
    ["null", "serve the page from localhost (its origin is null), or require a login"],
  ])("logs a cure that works for the origin %s", async (origin, cure) => {
    await using server = await ServerProcess.start({ config: websocket() });
    using _refused = await RawWebsocket.request(server.websocketPort, handshake({ origin }));
    await waitUntil("the refusal is logged", () => server.log().includes("origin not allowed"));
    expect(server.log()).toContain(`origin not allowed: ${cure}; if a proxy`);
    expect(server.log()).toContain("X-Forwarded-For");
  });

  test("applies the login of the protocol that the page asks for", async () => {
    const config = `${websocket("authorization { token: t }")}mqtt { port: -1 }\nleafnodes { port: -1 }`;
    await using server = await createServer({ config, jetStream: true });
    const results = ["/", "/mqtt", "/leafnode"].map((path) =>
      upgrades(server, { origin: site }, path),
    );
    expect(await Promise.all(results)).toEqual([true, false, false]);
  });
});
