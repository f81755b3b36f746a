// Tests that a dashboard user has the same permissions as that user's clients, and that cross-site
// requests are rejected.

import { beforeEach, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { createUser } from "@nats-io/nkeys";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { signedLogin } from "../../frontend/session/nkey-login.ts";
import { createServer, type EmbeddedServer } from "../../src/index.ts";
import { blockKey, tenantsConfig } from "../support/blocked-tenants.ts";
import { certificateFiles } from "../support/certificate-files.ts";
import { TestOperator } from "../support/tokens.ts";

const key = createUser();
const config = `
  accounts {
    APP {
      jetstream: enabled
      users: [
        { user: app, password: secret }
        { nkey: ${key.getPublicKey()} }
        { user: reader, password: secret, permissions: {
          publish: ["$JS.API.STREAM.MSG.GET.ORDERS", "$JS.API.STREAM.INFO.*"], subscribe: ["_INBOX.>"] } }
        { user: deaf, password: secret, permissions: { subscribe: ["own.>"] } }
      ]
    }
  }
`;

interface Answer {
  readonly status: number;
  readonly body: Record<string, unknown>;
}

type Headers = Readonly<Record<string, string>>;

/** Sends the requests that the dashboard page sends from a browser. */
class Page {
  readonly #server: EmbeddedServer;
  session = "";

  constructor(server: EmbeddedServer) {
    this.#server = server;
  }

  async post(name: string, body: object, headers: Headers = {}): Promise<Answer> {
    const answer = await fetch(`${this.#server.monitorUrl}/dashboard/${name}`, {
      method: "POST",
      headers: { "content-type": "application/json", "midge-session": this.session, ...headers },
      body: JSON.stringify(body),
    });
    return { status: answer.status, body: (await answer.json()) as Answer["body"] };
  }

  async get(path: string): Promise<{ readonly status: number; readonly text: string }> {
    const answer = await fetch(`${this.#server.monitorUrl}/${path}`, {
      headers: { "midge-session": this.session },
    });
    return { status: answer.status, text: await answer.text() };
  }

  async login(
    credentials: object | ((nonce: string) => object),
    headers: Headers = {},
  ): Promise<Answer> {
    const { body } = await this.post("login", {});
    const given =
      typeof credentials === "function" ? credentials(String(body["nonce"])) : credentials;
    const answer = await this.post("login", { login: body["login"], ...given }, headers);
    this.session = String(answer.body["session"] ?? "");
    return answer;
  }

  async sequences(wanted: object): Promise<readonly unknown[]> {
    const { body } = await this.post("messages", { stream: "ORDERS", count: 3, ...wanted });
    return (body["messages"] as readonly { seq: number }[]).map(({ seq }) => seq);
  }
}

function start(more: string = config): Promise<EmbeddedServer> {
  return createServer({ config: `http: "127.0.0.1:-1"\n${more}`, jetStream: true });
}

/** Writes the test certificates to the directory that the configuration refers to. */
function certificateDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "midge-dashboard-"));
  for (const [name, text] of Object.entries(certificateFiles)) {
    writeFileSync(join(directory, name), text);
  }
  return directory;
}

describe("a user with credentials", () => {
  let server: EmbeddedServer;
  let page: Page;
  let middle: string;

  beforeEach(async () => {
    server = await start();
    page = new Page(server);
    const connection = await connect({ servers: server.url, user: "app", pass: "secret" });
    await (await jetstreamManager(connection)).streams.add({ name: "ORDERS", subjects: ["o.*"] });
    for (let order = 1; order <= 10; order++) {
      const { seq } = await jetstream(connection).publish(
        order % 5 ? "o.new" : "o.paid",
        `${order}`,
      );
      expect(seq).toBe(order);
    }
    const seventh = await (await jetstreamManager(connection)).streams.getMessage("ORDERS", {
      seq: 7,
    });
    middle = seventh?.timestamp ?? "";
    await connection.close();
  });

  test("can read messages by sequence, time and subject, unlike anyone else", async () => {
    await using _ = server;
    expect(await page.post("messages", { stream: "ORDERS" })).toMatchObject({ status: 401 });
    expect(await page.login({ user: "app", pass: "wrong" })).toEqual({
      status: 401,
      body: { error: "Authorization Violation" },
    });
    expect(await page.login({ user: "app", pass: "secret" })).toMatchObject({
      status: 200,
      body: { account: "APP", isSystem: false },
    });
    expect(await page.sequences({ from: 4 })).toEqual([4, 5, 6]);
    expect(await page.sequences({ since: middle })).toEqual([7, 8, 9]);
    expect(await page.sequences({ before: 11 })).toEqual([10, 9, 8]);
    expect(await page.sequences({ before: 11, subject: "o.paid" })).toEqual([10, 5]);
    expect(await page.sequences({ last: ["o.paid", "o.new", "o.none"] })).toEqual([10, 9]);
    const { body } = await page.post("messages", { stream: "ORDERS", from: 5, count: 1 });
    expect(body["messages"]).toMatchObject([{ subject: "o.paid", data: btoa("5"), size: 1 }]);
    await page.post("logout", {});
    expect(await page.post("messages", { stream: "ORDERS" })).toMatchObject({ status: 401 });
  });

  test("gets the definitions that the user may read, and learns what they lack", async () => {
    await using _ = server;
    const text = `${JSON.stringify({ streams: [{ name: "ORDERS", subjects: ["o.*"] }] }, null, 2)}\n`;
    expect(await page.post("definitions", {})).toMatchObject({ status: 401 });
    await page.login({ user: "app", pass: "secret" });
    expect((await page.post("definitions", {})).body).toEqual({ text, omissions: [] });
    expect(await page.post("definitions", { streams: ["a b"] })).toMatchObject({ status: 400 });
    await page.login({ user: "reader", pass: "secret" });
    expect(await page.post("definitions", {})).toMatchObject({ status: 502 });
    expect((await page.post("definitions", { streams: ["ORDERS"] })).body).toEqual({
      text,
      omissions: [expect.stringContaining("the consumers of ORDERS: Permissions Violation")],
    });
  });

  test("has exactly the permissions that the user has as a client", async () => {
    await using _ = server;
    const purge = { subject: "$JS.API.STREAM.PURGE.ORDERS" };
    await page.login({ user: "reader", pass: "secret" });
    expect(await page.sequences({ from: 1 })).toEqual([1, 2, 3]);
    expect(await page.post("request", purge)).toEqual({
      status: 502,
      body: { error: 'Permissions Violation for Publish to "$JS.API.STREAM.PURGE.ORDERS"' },
    });
    expect(await page.login({ user: "deaf", pass: "secret" })).toMatchObject({
      status: 401,
      body: { error: expect.stringContaining("Permissions Violation for Subscription") },
    });
    expect(await page.login({ user: "deaf", pass: "secret", inbox: "own" })).toMatchObject({
      status: 200,
    });
    await page.login({ user: "app", pass: "secret" });
    const { body } = await page.post("request", purge);
    const [answer] = body["answers"] as readonly { data: string }[];
    expect(JSON.parse(atob(answer?.data ?? ""))).toMatchObject({ success: true, purged: 10 });
  });

  test("can log in by signing with a key", async () => {
    await using _ = server;
    const seed = new TextDecoder().decode(key.getSeed());
    const signed = (nonce: string): object => signedLogin(seed, nonce) ?? {};
    expect(await page.login(signed)).toMatchObject({ status: 200, body: { account: "APP" } });
    expect(await page.login(() => signed("another"))).toMatchObject({ status: 401 });
  });

  test("is limited in the number of login attempts", async () => {
    await using _ = server;
    const wrong = { user: "app", pass: "wrong" };
    for (let attempt = 0; attempt < 10; attempt++) {
      expect(await page.login(wrong)).toMatchObject({ body: { error: "Authorization Violation" } });
    }
    expect(await page.login({ user: "app", pass: "secret" })).toMatchObject({ status: 429 });
  });
});

describe("requests from other sites", () => {
  test.each([
    ["another origin", { origin: "http://elsewhere.example" }],
    ["another site, as the browser says", { "sec-fetch-site": "cross-site" }],
    ["another port of this machine", { "sec-fetch-site": "same-site" }],
    ["a form", { "content-type": "text/plain" }],
  ])("are refused: %s", async (_, headers) => {
    await using server = await start();
    const page = new Page(server);
    expect(await page.post("login", {}, headers)).toMatchObject({ status: 403 });
  });

  test("cannot change anything by GET", async () => {
    await using server = await start();
    const answer = await fetch(`${server.monitorUrl}/dashboard/login`);
    expect(answer.status).toBe(404);
  });
});

describe("a server without authentication", () => {
  test.each([
    ["its own address", {}, 200],
    ["a name that was made to lead here", { host: "rebound.example" }, 403],
    ["a proxy", { "x-forwarded-for": "10.0.0.1" }, 403],
  ])("allows dashboard access at %s: %o", async (_, headers, status) => {
    await using server = await start("");
    expect(await new Page(server).login({}, headers)).toMatchObject({ status });
  });
});

describe("a server with special requirements for client connections", () => {
  test("allows a dashboard login despite proxy_protocol and TLS, because the connection is internal", async () => {
    const directory = certificateDirectory();
    const tls = `cert_file: "${directory}/server.pem", key_file: "${directory}/server.key"`;
    await using server = await start(`${config} proxy_protocol: true, tls { ${tls} }`);
    const page = new Page(server);
    expect(await page.login({ user: "app", pass: "secret" })).toMatchObject({ status: 200 });
    rmSync(directory, { recursive: true });
  });

  test("refuses dashboard logins if clients must present certificates", async () => {
    const directory = certificateDirectory();
    const tls = `cert_file: "${directory}/server.pem", key_file: "${directory}/server.key", ca_file: "${directory}/ca.pem"`;
    await using server = await start(`${config} tls { ${tls}, verify: true }`);
    const page = new Page(server);
    expect(await page.login({ user: "app", pass: "secret" })).toMatchObject({ status: 403 });
    rmSync(directory, { recursive: true });
  });

  test("accepts a credentials file, with the signature made in the page", async () => {
    const operator = new TestOperator();
    const account = operator.account("A");
    await using server = await start(operator.config({ [account.id]: account.token() }));
    // Use a JWT that contains a dash, as most do, to check that it is read in full.
    const file = (sources: readonly string[]): string => {
      const text = new TextDecoder().decode(account.credentials({ src: sources }));
      return /\w-\w/.test(text) ? text : file(sources);
    };
    const page = new Page(server);
    const here = file(["127.0.0.0/8"]);
    expect(await page.login((nonce) => signedLogin(here, nonce) ?? {})).toMatchObject({
      status: 200,
      body: { account: account.id },
    });
    const elsewhere = file(["192.0.2.0/24"]);
    expect(await page.login((nonce) => signedLogin(elsewhere, nonce) ?? {})).toMatchObject({
      status: 401,
    });
  });
});

test("ordering keys are shown only to their account and the system account, and a login narrows the view", async () => {
  await using server = await start(tenantsConfig);
  const connectAs = (user: string): Promise<NatsConnection> =>
    connect({ servers: server.url, user, pass: "secret", reconnect: false });
  await blockKey(await connectAs("red"), "APPLES", "alice");
  await blockKey(await connectAs("blue"), "PLUMS", "bob");
  const page = new Page(server);
  const red = "dashboard/stream?account=RED_INC&name=APPLES";
  const lists = [
    "cluster",
    "streams?account=RED_INC",
    "accounts",
    "connections?account=RED_INC",
  ].map((name) => `dashboard/${name}`);
  const paths = [red, `${red}&consumer=keyed`, ...lists, "jsz?consumers=1&config=1", "metrics"];
  for (const [user, withKey, withAccount] of [
    ["", [], paths],
    ["blue", [], paths.slice(-2)],
    ["red", paths.slice(0, 2), paths],
    ["admin", paths.slice(0, 2), paths],
  ] as const) {
    if (user !== "") {
      await page.login({ user, pass: "secret" });
    }
    const responses = await Promise.all(paths.map((path) => page.get(path)));
    const containing = (text: string): readonly string[] =>
      paths.filter((_, at) => responses[at]?.text.includes(text));
    expect([user, containing("alice")]).toEqual([user, withKey]);
    expect([user, containing("RED_INC")]).toEqual([user, withAccount]);
    const { status } = await page.get("dashboard/dependents?account=RED_INC&name=APPLES");
    expect([user, status]).toEqual([user, user === "blue" ? 403 : 200]);
  }
  const options = JSON.stringify({ streams: true, consumer: true, config: true });
  const jsz = await (await connectAs("admin")).request("$SYS.REQ.SERVER.PING.JSZ", options);
  expect(jsz.string()).toContain("alice");
  await page.post("logout", {});
  expect((await page.get(red)).status).toBe(401);
});
