// Tests how the HTTP gateway treats proxies, and runs the manual's configuration of nginx.

import { describe, expect, test } from "bun:test";
import { jetstreamManager } from "@nats-io/jetstream";
import { createUser } from "@nats-io/nkeys";
import { basic, patterned, rawExchange, TestGateway } from "../support/http-gateway.ts";
import { lacksNginx, startNginx } from "../support/nginx.ts";
import { signToken, TestOperator } from "../support/tokens.ts";

const publish = "PUT /nats/subjects/a";
const local = "authorization { users: [{ user: ann, password: secret }] }, no_auth_user: ann\n";

test("the signs of a proxy exclude an anonymous caller", async () => {
  await using gateway = await TestGateway.startDirect(local, false);
  for (const name of ["x-real-ip", "x-forwarded-host", "x-forwarded-proto", "cf-connecting-ip"]) {
    expect(await gateway.status(publish, { [name]: "x" })).toBe(401);
  }
  for (const [version, status] of [
    ["1.0", 401],
    ["1.1", 200],
  ]) {
    const request = `PUT /v1/nats/subjects/a HTTP/${version}\r\nHost: localhost\r\nConnection: close\r\n\r\n`;
    expect(await rawExchange(gateway.url, request)).toStartWith(`HTTP/1.1 ${status}`);
  }
});

test.each([local, ""])("require_credentials refuses direct callers too", async (users) => {
  await using gateway = await TestGateway.startDirect(users, false);
  expect(await gateway.status(publish)).toBe(200);
  using events = await gateway.events("/nats/subjects/a");
  gateway.reload(`${users} http_gateway { require_credentials: true }`);
  expect((await events.next()).data["status"]).toBe(401);
  expect(await gateway.status(publish)).toBe(401);
  expect(await gateway.status(publish, basic("ann"))).toBe(users === "" ? 401 : 200);
});

test("only a trusted proxy can report the address for a JWT's src", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const config = operator.config({ [account.id]: account.token() });
  await using gateway = await TestGateway.startDirect(config, false);
  const authorization = signToken(account.keys, {
    kind: "user",
    subject: createUser().getPublicKey(),
    nats: { subs: -1, data: -1, payload: -1, bearer_token: true, src: ["127.0.0.7/32", "::1/128"] },
  });
  const trusted = 'trusted_proxies: ["127.0.0.1", "127.1.0.0/16"]';
  for (const [settings, name, value, status] of [
    ["", "x-forwarded-for", "127.0.0.7", 401],
    [trusted, "x-forwarded-for", "127.0.0.7", 200],
    [trusted, "x-forwarded-for", "::1", 200],
    [trusted, "x-forwarded-for", "x, 127.0.0.7:80, 127.1.2.3", 200],
    [trusted, "x-forwarded-for", "127.0.0.7, 127.0.0.8", 401],
    [trusted, "x-forwarded-for", "127.0.0.7, unknown", 401],
    [trusted, "x-real-ip", "127.0.0.7", 401],
    [`${trusted}, address_header: X-Real-IP`, "x-real-ip", "127.0.0.7", 200],
    [`${trusted}, address_header: Forwarded`, "forwarded", 'for=x, by=y;For="[::1]:80"', 200],
    ['trusted_proxies: "127.0.0.2"', "x-forwarded-for", "127.0.0.7", 401],
  ] as const) {
    gateway.reload(`${config}\nhttp_gateway { ${settings} }`);
    expect([
      settings,
      value,
      await gateway.status(publish, { authorization, [name]: value }),
    ]).toEqual([settings, value, status]);
  }
});

test("lockouts and monitoring use the forwarded address", async () => {
  await using gateway = await TestGateway.start(
    `${local} http_gateway { trusted_proxies: "127.0.0.1" }`,
    false,
  );
  const from = (address: string, password: string): Promise<number> =>
    gateway.status(publish, { ...basic("ann", password), "x-forwarded-for": address });
  await Array.fromAsync("0123456789", (guess) => from("127.0.0.2", guess));
  expect([await from("127.0.0.2", "secret"), await from("127.0.0.3", "secret")]).toEqual([
    429, 200,
  ]);
  expect(JSON.parse(await gateway.monitor("/connz")).connections).toMatchObject([
    { ip: "127.0.0.3" },
  ]);
});

describe.skipIf(lacksNginx())("behind nginx", () => {
  test.each(["bare", "recipe"] as const)("a caller needs credentials (%s)", async (kind) => {
    await using gateway = await TestGateway.startDirect(local, false);
    await gateway.useNginx(kind);
    expect(await gateway.status(publish)).toBe(401);
    using events = await gateway.events("/nats/subjects/a", basic("ann"));
    expect(await gateway.status(publish, basic("ann"))).toBe(200);
    expect((await events.next()).event).toBe("msg");
  });

  test("the recipe passes health checks, large objects and compressed compare-and-set", async () => {
    await using gateway = await TestGateway.startDirect(local);
    await gateway.useNginx("recipe", "gzip on; gzip_types *;");
    const ann = basic("ann");
    expect(await gateway.status("GET /healthz")).toBe(200);
    for (const [kind, bytes] of [
      ["kv", patterned(1000)],
      ["obj", patterned(3_000_000)],
    ] as const) {
      await gateway.call(`POST /${kind}m/buckets/b`, ann);
      await gateway.call(`PUT /${kind}/b/k`, ann, bytes);
      const got = await gateway.call(`GET /${kind}/b/k`, ann);
      const etag = got.headers.get("etag") ?? "";
      expect([got.bytes, etag.slice(0, 2)]).toEqual([bytes, "W/"]);
      const put = () => gateway.status(`PUT /${kind}/b/k`, { ...ann, "if-match": etag });
      expect([await put(), await put()]).toEqual([201, 412]);
    }
    await gateway.server.stop();
    expect((await fetch(`${gateway.url}/v1/healthz`)).ok).toBe(false);
  });

  test("an incomplete download fails", async () => {
    await using gateway = await TestGateway.startDirect(local);
    await gateway.call("POST /objm/buckets/o");
    await gateway.call("PUT /obj/o/x", {}, patterned(2_000_000));
    await (await jetstreamManager(await gateway.client())).streams.deleteMessage("OBJ_o", 9);
    await gateway.useNginx("bare");
    const response = await fetch(`${gateway.url}/v1/obj/o/x`, { headers: basic("ann") });
    expect(response.headers.get("content-length")).toBe("2000000");
    expect(await response.bytes().catch(() => "failed")).toBe("failed");
  });

  test("the dashboard needs credentials", async () => {
    await using gateway = await TestGateway.startDirect(local, false);
    const direct = `${gateway.server.monitorUrl}`;
    await using proxy = await startNginx(direct, "bare");
    const post = (url: string, body: string): Promise<string> =>
      rawExchange(
        url,
        `POST /dashboard/login HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\nConnection: close\r\n\r\n${body}`,
      );
    const logIn = async (url: string): Promise<string> =>
      post(url, `{${/"login": ?"[^"]+"/.exec(await post(url, "{}"))}}`);
    expect(await logIn(direct)).toContain('"session"');
    expect(await logIn(proxy.url)).toContain("only through the server's own address");
  });
});
