// Tests what the monitoring port serves to browsers, in addition to the endpoints for tools.

import { describe, expect, test } from "bun:test";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { createServer, type EmbeddedServer } from "../../src/index.ts";

const browser = {
  accept: "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
};

function start(more: Parameters<typeof createServer>[0] = {}): Promise<EmbeddedServer> {
  return createServer({ httpPort: 0, jetStream: true, ...more });
}

async function json(server: EmbeddedServer, path: string): Promise<Record<string, unknown>> {
  const answer = await fetch(`${server.monitorUrl}${path}`);
  return (await answer.json()) as Record<string, unknown>;
}

describe("the root of the monitoring port", () => {
  test("is the dashboard for browsers, and the plain list for tools", async () => {
    await using server = await start();
    const page = await fetch(`${server.monitorUrl}/`, { headers: browser });
    expect(page.status).toBe(200);
    expect(page.headers.get("content-security-policy")).toContain("default-src 'none'");
    expect(await page.text()).toContain('<div id="app">');
    const list = await fetch(`${server.monitorUrl}/`);
    expect(await list.text()).toContain('<a href="./varz">General <code>/varz</code></a>');
    expect(list.headers.get("content-security-policy")).toBeNull();
  });

  test("is served under the base path", async () => {
    await using server = await start({ config: 'http: "127.0.0.1:-1", http_base_path: /a/nats' });
    const page = await fetch(`${server.monitorUrl}/a/nats`, { headers: browser });
    expect(await page.text()).toContain('data-root="./nats/"');
    expect(await json(server, "/a/nats/dashboard/streams")).toEqual({ total: 0, streams: [] });
    expect((await fetch(`${server.monitorUrl}/dashboard/streams`)).status).toBe(404);
  });
});

describe("streams", () => {
  test("are listed page by page in the requested order, with their consumers' progress", async () => {
    await using server = await start();
    const connection = await connect({ servers: server.url });
    const manager = await jetstreamManager(connection);
    for (const name of ["A", "B", "C"]) {
      await manager.streams.add({ name, subjects: [`${name}.>`] });
    }
    for (const subject of ["B.1", "B.2", "C.1"]) {
      await jetstream(connection).publish(subject, "secret");
    }
    await manager.consumers.add("B", { durable_name: "late", ack_policy: "explicit" });
    const names = async (query: string): Promise<readonly unknown[]> => {
      const { streams } = await json(server, `/dashboard/streams?${query}`);
      return (streams as readonly { name: string }[]).map(({ name }) => name);
    };
    expect(await names("")).toEqual(["A", "B", "C"]);
    expect(await names("sort=messages")).toEqual(["B", "C", "A"]);
    expect(await names("sort=-messages")).toEqual(["A", "C", "B"]);
    expect(await names("sort=-name&limit=2")).toEqual(["C", "B"]);
    expect(await names("sort=messages&offset=1&limit=1")).toEqual(["C"]);
    expect(await names("search=b")).toEqual(["B"]);
    expect(await names("account=other")).toEqual([]);
    const page = await json(server, "/dashboard/stream?account=$G&name=B");
    expect(page).toMatchObject({
      state: { messages: 2 },
      consumers: [{ name: "late", num_pending: 2, num_ack_pending: 0 }],
    });
    expect(JSON.stringify(page)).not.toContain("secret");
    expect((await fetch(`${server.monitorUrl}/dashboard/stream?account=$G&name=X`)).status).toBe(
      404,
    );
    await connection.close();
  });

  test("are selected by a prefix, which a search does not cover", async () => {
    await using server = await start();
    await using connection = await connect({ servers: server.url });
    const manager = await jetstreamManager(connection);
    for (const name of ["KV_keys", "KV_users", "kv_other", "OLD_KV_keys"]) {
      await manager.streams.add({ name });
    }
    expect(await json(server, "/dashboard/streams?prefix=KV_")).toMatchObject({ total: 2 });
    expect(await json(server, "/dashboard/streams?prefix=KV_&search=k")).toMatchObject({
      total: 1,
      streams: [{ name: "KV_keys" }],
    });
  });
});

describe("http_auth", () => {
  const basic = (text: string): { readonly authorization: string } => ({
    authorization: `Basic ${btoa(text)}`,
  });

  test.each([
    ["plain", "s:cret"],
    ["bcrypt", Bun.password.hashSync("s:cret", { algorithm: "bcrypt", cost: 4 })],
  ])("rejects requests without the password (stored as %s)", async (_, password) => {
    const config = `http: "127.0.0.1:-1", http_auth { user: ops, password: '${password}' }`;
    await using server = await start({ config });
    const status = async (headers: Readonly<Record<string, string>>): Promise<number> =>
      (await fetch(`${server.monitorUrl}/varz`, { headers })).status;
    const refused = await fetch(`${server.monitorUrl}/`, { headers: browser });
    expect(refused.status).toBe(401);
    expect(refused.headers.get("www-authenticate")).toStartWith("Basic ");
    expect(await status(basic("ops:wrong"))).toBe(401);
    expect(await status(basic("other:s:cret"))).toBe(401);
    expect(await status({ authorization: "Basic %" })).toBe(401);
    expect(await status(basic("ops:s:cret"))).toBe(200);
    expect(await status(basic("ops:wrong"))).toBe(401);
    expect(await status(basic("ops:s:cret"))).toBe(200);
  });

  test("needs a user and a password", async () => {
    const config = 'http: "127.0.0.1:-1", http_auth { user: ops }';
    await expect(start({ config })).rejects.toThrow("http_auth needs a user and a password");
  });
});
