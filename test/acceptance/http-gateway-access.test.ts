// Tests that callers of the HTTP gateway have the logins, permissions and limits of NATS clients.

import { expect, spyOn, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Kvm } from "@nats-io/kv";
import { createAccount, createUser } from "@nats-io/nkeys";
import type { NatsConnection } from "@nats-io/transport-node";
import * as fc from "fast-check";
import { BunClock } from "../../src/host/bun-clock.ts";
import { authority, stranger } from "../contract/host/certificates.ts";
import { certificateFiles, serverFiles } from "../support/certificate-files.ts";
import { basic, TestGateway } from "../support/http-gateway.ts";
import { SigningKey, TestIssuer } from "../support/oidc-issuer.ts";
import { ServerProcess } from "../support/server-process.ts";
import { signToken, TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";

const publish = "PUT /nats/subjects/a";
const proxied = { "x-forwarded-for": "127.0.0.2" };
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
const users = (ann = ""): string =>
  `authorization { users: [{ user: admin, password: secret }, { user: ann, password: secret, ${ann} }] }\n`;

function advanceClock(millis: number): Disposable {
  return spyOn(BunClock.prototype, "monotonicMillis").mockImplementation(
    () => performance.now() + millis,
  );
}

/** Performs each kind of operation with the official client, and reports which were denied. */
async function deniedOverNats(client: NatsConnection, subject: string): Promise<boolean[]> {
  const bucket = await new Kvm(client).open("b", { allow_direct: true });
  const subscription = client.subscribe(subject);
  await client.flush();
  const isSubscriptionDenied = subscription.isClosed();
  subscription.unsubscribe();
  const isDenied = (work: Promise<unknown>): Promise<boolean> =>
    work.then(
      () => false,
      (error) => /Permissions Violation/.test(error),
    );
  const isPublishDenied = await isDenied(client.request(subject));
  return [
    isSubscriptionDenied,
    isPublishDenied,
    isPublishDenied,
    await isDenied(bucket.put(subject, "")),
    await isDenied(bucket.get(subject)),
  ];
}

async function deniedOverHttp(gateway: TestGateway, subject: string): Promise<boolean[]> {
  const lines = [
    `PUT /nats/subjects/${subject}`,
    `POST /nats/subjects/${subject}`,
    `PUT /kv/b/${subject}`,
    `GET /kv/b/${subject}`,
  ];
  using events = await gateway.events(`/nats/subjects/${subject}`, basic("ann"));
  const statuses = [
    events.status,
    ...(await Promise.all(lines.map((line) => gateway.status(line, basic("ann"))))),
  ];
  expect(statuses.filter((status) => ![200, 201, 403, 404].includes(status))).toEqual([]);
  return statuses.map((status) => status === 403);
}

test("any permissions allow the same operations over HTTP as over NATS", async () => {
  await using gateway = await TestGateway.start(users());
  const admin = await gateway.client({ user: "admin", pass: "secret" });
  const subjects = ["a", "b", "a.a", "a.b", "b.a"];
  for (const subject of subjects) {
    admin.subscribe(subject, { callback: (_, message) => void message.respond() });
  }
  await new Kvm(admin).create("b");
  const pattern = fc.constantFrom(...subjects, "*", "a.*", "*.a", "b.>");
  const prefix = fc.constantFrom("", "$KV.b.", "$JS.API.DIRECT.GET.KV_b.$KV.b.");
  const patterns = fc.array(fc.tuple(prefix, pattern).map((parts) => parts.join("")));
  const rule = fc.record(
    { allow: patterns.map((list) => [...list, "_INBOX.>"]), deny: patterns },
    { requiredKeys: [] },
  );
  const seen = new Set<string>();
  await fc.assert(
    fc.property(
      fc.record({ publish: rule, subscribe: rule, confined: fc.boolean() }),
      async (permissions) => {
        gateway.reload(users(`permissions: ${JSON.stringify(permissions)}`));
        const ann = await gateway.client({ user: "ann", pass: "secret" });
        const overHttp = await Promise.all(
          subjects.map((subject) => deniedOverHttp(gateway, subject)),
        );
        expect(overHttp).toEqual(
          await Array.fromAsync(subjects, (subject) => deniedOverNats(ann, subject)),
        );
        for (const entry of overHttp.flatMap((row) => [...row.entries()])) {
          seen.add(entry.join());
        }
        await ann.close();
      },
    ),
    { numRuns: 40 },
  );
  // Each of the five operations was both allowed and denied.
  expect(seen.size).toBe(10);
}, 60_000);

test("a reload revokes subscriptions and logins, and wrong passwords are throttled per user", async () => {
  await using gateway = await TestGateway.start(users());
  expect(await gateway.status(publish)).toBe(401);
  using events = await gateway.events(`/nats/subjects/a?${new URLSearchParams(basic("ann"))}`);
  gateway.reload(users('permissions { subscribe { deny: ">" } }'));
  expect(await events.next()).toMatchObject({ event: "closed", data: { status: 403 } });
  expect(await gateway.status(publish, basic("ann"))).toBe(200);
  expect(await gateway.status("POST /nats/subjects/a", basic("ann"))).toBe(403);
  gateway.reload(users("allowed_connection_types: [IN_PROCESS]"));
  await gateway.monitor("/healthz");
  expect(await gateway.status(publish, basic("ann"))).toBe(401);
  const guesses = await Promise.all(
    Array.from({ length: 20 }, (_, at) => gateway.status(publish, basic("ann", `${at}`))),
  );
  expect(guesses.sort()).toEqual([...Array(9).fill(401), ...Array(11).fill(429)]);
  expect(await gateway.status(publish, basic("admin"))).toBe(200);
});

test("an OIDC user reaches only the granted keys", async () => {
  using issuer = TestIssuer.serve();
  await using gateway = await TestGateway.start(
    `oidc: ${issuer.entry('{ match: { sub: admin } }, { buckets: { b: "{{sub}}.>" } }')}`,
  );
  const [admin, ann] = ["admin", "x|ann"].map((sub) => bearer(issuer.token({ sub })));
  await gateway.call("POST /kvm/buckets/b", admin);
  await gateway.call("PUT /kv/b/bob.k", admin);
  await gateway.call("PUT /kv/b/x=7Cann.k", ann, "own");
  expect((await gateway.call("GET /kv/b/x=7Cann.k", ann)).text).toBe("own");
  expect((await gateway.call("GET /kvm/buckets/b/keys", ann)).json).toEqual(["x=7Cann.k"]);
  using watch = await gateway.events("/kvm/buckets/b/watch", ann);
  await watch.next();
  expect((await watch.next()).data["key"]).toBe("x=7Cann.k");
  for (const line of [
    "GET /kv/b/bob.k",
    "PUT /kv/b/bob.k",
    "GET /kv/b/x=7Cann.k?revision=1",
    "GET /kvm/buckets/b/watch?filter=bob.*",
    "DELETE /kvm/buckets/b",
  ]) {
    expect([line, await gateway.status(line, ann)]).toEqual([line, 403]);
  }
  // These share a session and a subject, and only the header decides.
  const both = [{}, { "natsh-nats-rollup": "all" }, {}].map((more) =>
    gateway.status("PUT /kv/b/x=7Cann.k", { ...ann, ...more }),
  );
  expect(await Promise.all(both)).toEqual([201, 403, 201]);
});

test("a lockout does not reveal the password of an active user", async () => {
  await using gateway = await TestGateway.start(users(), false);
  expect(await gateway.status(publish, basic("ann"))).toBe(200);
  for (let guess = 0; guess < 10; guess++) {
    expect(await gateway.status(publish, basic("ann", `${guess}`))).toBe(401);
  }
  expect(await gateway.status(publish, basic("ann"))).toBe(429);
  using _later = advanceClock(60_000);
  expect(await gateway.status(publish, basic("ann"))).toBe(200);
});

test("an outdated token locks out only itself, but guessing tokens is limited", async () => {
  await using gateway = await TestGateway.start("authorization { token: right }", false);
  const statuses = (tokens: string[]): Promise<number[]> =>
    Array.fromAsync(tokens, (token) => gateway.status(publish, bearer(token)));
  expect(await statuses([...Array(11).fill("old"), "right"])).toEqual([
    ...Array(10).fill(401),
    429,
    200,
  ]);
  expect(await statuses([..."123456789", "right"])).toEqual([...Array(9).fill(401), 429]);
});

test("only callers other than browsers get a Basic challenge", async () => {
  await using gateway = await TestGateway.start(users(), false);
  const challenge = async (headers = {}) =>
    (await gateway.call(publish, headers)).headers.get("www-authenticate");
  expect(await challenge()).toStartWith("Basic realm=");
  expect(await challenge({ "sec-fetch-site": "none" })).toBe("Bearer");
  expect(await challenge({ "user-agent": "Mozilla/5.0 (X11)" })).toBe("Bearer");
});

test("a withdrawn key stops a token that is in use, and lets its request finish", async () => {
  using issuer = TestIssuer.serve();
  await using gateway = await TestGateway.start(`oidc: ${issuer.entry("{}")}`, false);
  const old = bearer(issuer.token());
  using events = await gateway.events("/nats/subjects/slow", old);
  const request = gateway.call("POST /nats/subjects/slow?timeout=60000", old);
  const { reply } = (await events.next()).data;
  issuer.keys = [new SigningKey("second")];
  using _later = advanceClock(30_000);
  const fresh = bearer(issuer.token());
  expect([await gateway.status(publish, fresh), await gateway.status(publish, old)]).toEqual([
    200, 401,
  ]);
  await gateway.call(`PUT /nats/subjects/${reply}`, fresh, "late");
  expect((await request).text).toBe("late");
});

test("a reduced grant applies to an open watch, which misses nothing else", async () => {
  using issuer = TestIssuer.serve();
  const config = (keys: string): string =>
    `oidc: ${issuer.entry(`{ match: { sub: admin } }, { buckets: { b: [${keys}] } }`)}`;
  await using gateway = await TestGateway.start(config("own, team"));
  const [admin, ann] = ["admin", "ann"].map((sub) => bearer(issuer.token({ sub })));
  await gateway.call("POST /kvm/buckets/b", admin);
  using all = await gateway.events("/kvm/buckets/b/watch", ann);
  using team = await gateway.events("/kvm/buckets/b/watch?filter=team", ann);
  await Promise.all([all.next(), team.next()]);
  gateway.reload(config("own"));
  await gateway.call("PUT /kv/b/team", admin);
  await gateway.call("PUT /kv/b/own", admin);
  expect((await all.next()).data["key"]).toBe("own");
  expect(await team.next()).toMatchObject({ event: "closed", data: { status: 403 } });
});

test("a bearer JWT has its limits, and ends with its expiry", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  await using gateway = await TestGateway.start(
    operator.config({ [account.id]: account.token() }),
    false,
  );
  const login = (nats: object, more = {}) =>
    bearer(
      signToken(account.keys, {
        kind: "user",
        subject: createUser().getPublicKey(),
        nats: { subs: -1, data: -1, payload: 4, ...nats },
        more,
      }),
    );
  expect(await gateway.status(publish, login({}))).toBe(401);
  expect(await gateway.status(publish, login({ bearer_token: true }), "four")).toBe(200);
  expect(await gateway.status(publish, login({ bearer_token: true }), "large")).toBe(413);
  const expiring = login({ bearer_token: true }, { exp: Math.ceil(Date.now() / 1000) + 2 });
  using events = await gateway.events("/nats/subjects/a", expiring);
  expect((await events.next()).data).toEqual({
    status: 401,
    message: "User Authentication Expired",
  });
}, 20_000);

test("an open server rejects proxies and foreign host names, whatever their credentials", async () => {
  await using gateway = await TestGateway.startDirect();
  expect(await gateway.status(publish)).toBe(200);
  for (const headers of [proxied, { host: "rebound.example" }, { ...proxied, ...basic("any") }]) {
    expect(await gateway.status(publish, headers)).toBe(401);
  }
});

test("the gateway's no_auth_user applies only to the gateway, until a reload removes it", async () => {
  await using gateway = await TestGateway.start(
    `${users("permissions { publish: a }")} http_gateway { no_auth_user: ann }`,
  );
  expect(await gateway.status(publish, proxied)).toBe(200);
  expect(await gateway.status("PUT /nats/subjects/b", proxied)).toBe(403);
  expect(await gateway.client().catch(String)).toContain("Authorization Violation");
  using events = await gateway.events("/nats/subjects/a", proxied);
  gateway.reload(`${users("permissions { publish: a }")} no_auth_user: admin`);
  expect((await events.next()).data["status"]).toBe(401);
  expect(await gateway.status(publish, proxied)).toBe(401);
});

test("only listed origins may call the gateway", async () => {
  const origin = "https://app.example";
  await using gateway = await TestGateway.start(
    `http_gateway { allowed_origins: ["${origin}:443"] }`,
  );
  expect((await gateway.call(publish, { origin })).headers.get("access-control-allow-origin")).toBe(
    origin,
  );
  for (const headers of [
    { origin: "null" },
    { origin: "http://app.example" },
    { origin: `${origin}.test` },
    { "sec-fetch-site": "cross-site" },
  ]) {
    expect(await gateway.status(publish, headers)).toBe(403);
  }
  using events = await gateway.events("/nats/subjects/a", { origin });
  gateway.reload("");
  expect((await events.next()).event).toBe("closed");
  expect(await gateway.status(publish, { origin })).toBe(403);
});

test("sessions are shared, limited and counted", async () => {
  await using gateway = await TestGateway.start("http_gateway { max_sessions: 1 }");
  await Promise.all([1, 2, 3].map(() => gateway.call(publish)));
  expect(JSON.parse(await gateway.monitor("/connz")).connections).toMatchObject([
    { name: "http-gateway", ip: "127.0.0.1", in_msgs: 3 },
  ]);
  using _events = await gateway.events("/nats/subjects/a");
  expect(await gateway.status(publish)).toBe(429);
  using resuming = await gateway.events("/streams/S/messages", { "last-event-id": "1" });
  expect([resuming.status, (await resuming.next()).data["status"]]).toEqual([200, 429]);
  expect(await gateway.monitor("/metrics")).toMatch(
    /^midge_http_gateway_responses_total\{.*status="429"\} 1$/m,
  );
  gateway.reload("max_connections: 1");
  expect(await gateway.call(publish)).toMatchObject({
    status: 429,
    json: { message: "maximum connections exceeded" },
  });
});

test("a throttled caller is refused, and a message that had to wait gets its own result", async () => {
  await using gateway = await TestGateway.start(
    users("rate_limit { messages: 1 }, permissions { publish: a }"),
  );
  const bodyEnd = Promise.withResolvers<void>();
  // The requests are admitted before their bodies end, so that all of them reach the backlog.
  const body = () =>
    new ReadableStream({
      start: (controller) => controller.enqueue(new Uint8Array(1)),
      pull: (controller) => bodyEnd.promise.then(() => controller.close()),
    });
  const waiting = ["a", "b", "c"].map((subject) =>
    gateway.status(`PUT /nats/subjects/${subject}`, basic("ann"), body()),
  );
  await waitUntil("the login", async () =>
    (await gateway.monitor("/connz")).includes("http-gateway"),
  );
  expect(await gateway.status(publish, basic("ann"))).toBe(200);
  bodyEnd.resolve();
  await waitUntil("throttling", async () =>
    (await gateway.monitor("/connz")).includes("throttled_by"),
  );
  expect(await gateway.call(publish, basic("ann"))).toMatchObject({
    status: 429,
    json: { may_be_stored: false },
  });
  expect(await Promise.all(waiting)).toEqual([200, 403, 403]);
}, 20_000);

test.each(["verify", "verify_and_map"])(
  "TLS certificates are reloaded, and %s on the client port excludes only anonymous callers",
  async (key) => {
    const config = `${users()} no_auth_user: ann, trace: true
    tls { ${serverFiles}, ${key}: true }
    http_gateway { listen: "localhost:-1", tls { ${serverFiles} } }`;
    await using server = await ServerProcess.start({ config, files: certificateFiles });
    const url = await waitUntil(
      "the URL",
      () => /gateway requests on (\S+)/.exec(server.log())?.[1],
    );
    const status = (headers = {}): Promise<number | string> =>
      fetch(`${url}/v1/nats/subjects/a`, {
        method: "PUT",
        headers,
        keepalive: false,
        tls: { ca: authority },
      }).then((response) => response.status, String);
    expect([await status(), await status(basic("admin"))]).toEqual([401, 200]);
    expect(server.log()).not.toContain("secret");
    writeFileSync(join(server.directory, "server.pem"), stranger.certificate);
    writeFileSync(join(server.directory, "server.key"), stranger.key);
    server.signal("SIGHUP");
    await waitUntil("the other certificate", async () => /certificate/i.test(`${await status()}`));
  },
  30_000,
);

test("settings that the gateway cannot honour are rejected", async () => {
  for (const [keys, error] of [
    ["tls { cert_file: c, key_file: k, verify: true }", "cannot verify client certificates"],
    [
      "tls { cert_file: c, key_file: k, verify_and_map: true }",
      "cannot verify client certificates",
    ],
    ["tls { cert_file: c, key_file: k, ocsp_peer: true }", "requires TLS verify"],
    ['allowed_origins: ["*"]', "unable to parse allowed origin"],
    ['trusted_proxies: ["proxy.example"]', "not an IP address"],
    ["no_auth_user: ann, require_credentials: true", "cannot have both"],
    ["no_auth_user: ann", "no_auth_user"],
  ] as const) {
    expect(await TestGateway.start(`http_gateway { ${keys} }`).catch(String)).toContain(error);
  }
  await using gateway = await TestGateway.start();
  expect(() => gateway.reload('http_gateway { listen: "localhost:-1" }')).toThrow(
    "not supported for HTTPGateway",
  );
});

test("a missing or silent auth callout service is 503, and locks no caller out", async () => {
  const callout = `auth_callout { issuer: ${createAccount().getPublicKey()}, auth_users: [auth] }`;
  await using gateway = await TestGateway.start(
    `authorization { users: [{ user: auth, password: secret }], ${callout} }`,
    false,
  );
  const statuses = async (): Promise<Set<number>> =>
    new Set(
      await Promise.all(
        Array.from({ length: 12 }, (_, at) => gateway.status(publish, bearer(`key${at}`))),
      ),
    );
  expect(await statuses()).toEqual(new Set([503]));
  const service = await gateway.client({ user: "auth", pass: "secret" });
  service.subscribe("$SYS.REQ.USER.AUTH");
  await service.flush();
  expect(await statuses()).toEqual(new Set([503]));
  service.subscribe("$SYS.REQ.USER.AUTH", { callback: (_, request) => void request.respond() });
  await service.flush();
  expect(await statuses()).toEqual(new Set([401, 429]));
}, 30_000);

test("a failing account server is 503, and an account that it does not know is 401", async () => {
  const operator = new TestOperator();
  const account = createAccount();
  let status = 502;
  await using accounts = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ url }) =>
      url.endsWith(account.getPublicKey())
        ? new Response("", { status })
        : new Response(operator.system.token()),
  });
  await using gateway = await TestGateway.start(
    `operator: ${operator.token()}\nresolver: "URL(${accounts.url})"`,
    false,
  );
  const subject = createUser().getPublicKey();
  const login = bearer(signToken(account, { kind: "user", subject, nats: { bearer_token: true } }));
  expect(await gateway.status(publish, login)).toBe(503);
  status = 404;
  expect(await gateway.status(publish, login)).toBe(401);
});
