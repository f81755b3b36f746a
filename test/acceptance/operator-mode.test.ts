// Tests accounts and users that are defined by JWTs, with the official client.

import { describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createAccount, createUser, type KeyPair } from "@nats-io/nkeys";
import {
  connect,
  credsAuthenticator,
  jwtAuthenticator,
  type NatsConnection,
} from "@nats-io/transport-node";
import { ServerProcess } from "../support/server-process.ts";
import { credentialsOf, signToken, type TestAccount, TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";

async function login(server: ServerProcess, credentials: Uint8Array): Promise<NatsConnection> {
  return connect({
    servers: server.url,
    reconnect: false,
    authenticator: credsAuthenticator(credentials),
  });
}

async function attempt(server: ServerProcess, credentials: Uint8Array): Promise<string> {
  try {
    const connection = await login(server, credentials);
    await connection.flush();
    await connection.close();
    return "in";
  } catch (error) {
    return String(error);
  }
}

const refused = /authorization violation/i;

describe("accounts of a memory resolver", () => {
  test("accept their own users and are isolated from each other", async () => {
    const operator = new TestOperator();
    const [a, b] = [operator.account("A"), operator.account("B")];
    const config = operator.config({ [a.id]: a.token(), [b.id]: b.token() });
    await using server = await ServerProcess.start({ config });
    const one = await login(server, a.credentials());
    const two = await login(server, a.credentials());
    const other = await login(server, b.credentials());
    const heard: string[] = [];
    for (const [name, connection] of Object.entries({ two, other })) {
      connection.subscribe("x", { callback: () => void heard.push(name) });
      await connection.flush();
    }
    one.publish("x");
    await one.flush();
    await two.flush();
    await other.flush();
    expect(heard).toEqual(["two"]);
    await Promise.all([one, two, other].map((connection) => connection.close()));
    const stranger = new TestOperator().account("A");
    expect(await attempt(server, stranger.credentials())).toMatch(refused);
    const known = createUser();
    expect(await attempt(server, a.credentials({}, { exp: 1 }, known))).toMatch(refused);
    expect(server.log()).not.toContain("eyJ");
  });

  test("reject a user whose chain of trust is broken at any link", async () => {
    const operator = new TestOperator();
    const stranger = new TestOperator();
    const names = ["GOOD", "FOREIGN", "OLD", "EARLY", "NAMED"] as const;
    const all = names.map((name) => operator.account(name));
    const [good, foreign, old, early, named] = all;
    if (!(good && foreign && old && early && named)) {
      throw new Error("five accounts");
    }
    const now = Math.floor(Date.now() / 1000);
    const byStranger = signToken(stranger.keys, {
      kind: "account",
      subject: foreign.id,
      nats: { limits: { conn: -1, subs: -1 } },
    });
    const config = operator.config({
      [good.id]: good.token(),
      [foreign.id]: byStranger,
      [old.id]: old.token({}, { exp: now - 10 }),
      [early.id]: early.token({}, { nbf: now + 3600 }),
      [named.id]: good.token(),
    });
    await using server = await ServerProcess.start({ config });
    const [known, other] = [createUser(), createUser()];
    const parts = { kind: "user", subject: known.getPublicKey(), nats: { subs: -1 } };
    const claimsGood = signToken(foreign.keys, { ...parts, nats: { issuer_account: good.id } });
    const broken: Readonly<Record<string, Uint8Array>> = {
      "an account of another operator": foreign.credentials(),
      "an account that ran out": old.credentials(),
      "an account that has not begun": early.credentials(),
      "another account's token": named.credentials(),
      "an account that nobody knows": operator.account("NEW").credentials(),
      "a signer that the account does not know": credentialsOf(claimsGood, known),
      "somebody else's token": credentialsOf(signToken(good.keys, parts), other),
      "a token of an account": credentialsOf(good.token(), known),
    };
    for (const [name, credentials] of Object.entries(broken)) {
      expect([name, await attempt(server, credentials)]).toEqual([
        name,
        expect.stringMatching(refused),
      ]);
    }
    expect(await attempt(server, good.credentials())).toBe("in");
    expect(server.log()).not.toContain("eyJ");
  });

  test("accept each user according to its JWT", async () => {
    const operator = new TestOperator();
    const account = operator.account("A");
    const [signer, unknown] = [createAccount(), createAccount()];
    const revoked = createUser();
    const token = account.token({
      signing_keys: [signer.getPublicKey()],
      revocations: { [revoked.getPublicKey()]: Math.floor(Date.now() / 1000) + 60 },
    });
    await using server = await ServerProcess.start({
      config: operator.config({ [account.id]: token }),
    });
    const by = (keys: KeyPair, nats = {}): Uint8Array => {
      const user = createUser();
      const all = { subs: -1, data: -1, payload: -1, issuer_account: account.id, ...nats };
      const parts = { kind: "user", subject: user.getPublicKey(), nats: all };
      return credentialsOf(signToken(keys, parts), user);
    };
    const now = new Date();
    const hour = (offset: number): string =>
      `${String((now.getUTCHours() + 24 + offset) % 24).padStart(2, "0")}:00:00`;
    const cases: readonly (readonly [string, Uint8Array, boolean])[] = [
      ["by the signing key", by(signer), true],
      ["by another key", by(unknown), false],
      ["revoked", account.credentials({}, {}, revoked), false],
      ["from here", account.credentials({ src: ["10.0.0.0/8", "127.0.0.0/8"] }), true],
      ["from elsewhere", account.credentials({ src: ["10.0.0.0/8"] }), false],
      ["over TCP", account.credentials({ allowed_connection_types: ["standard", "MORSE"] }), true],
      ["over websockets", account.credentials({ allowed_connection_types: ["WEBSOCKET"] }), false],
      ["by unknown ways", account.credentials({ allowed_connection_types: ["MORSE"] }), false],
      [
        "at this time",
        account.credentials({ times: [{ start: hour(-1), end: hour(2) }], times_location: "UTC" }),
        true,
      ],
      [
        "at another time",
        account.credentials({ times: [{ start: hour(3), end: hour(5) }], times_location: "UTC" }),
        false,
      ],
      ["not yet", account.credentials({}, { nbf: Math.floor(Date.now() / 1000) + 60 }), false],
      ["only by a proxy", account.credentials({ proxy_required: true }), false],
    ];
    const seen: (readonly [string, boolean])[] = [];
    for (const [name, credentials] of cases) {
      seen.push([name, (await attempt(server, credentials)) === "in"]);
    }
    expect(seen).toEqual(cases.map(([name, , isIn]) => [name, isIn]));
  });

  test("need no signature for a bearer token, unless the account disallows bearer tokens", async () => {
    const operator = new TestOperator();
    const [a, b] = [operator.account("A"), operator.account("B")];
    const strict = b.token({ limits: { disallow_bearer: true } });
    const config = operator.config({ [a.id]: a.token(), [b.id]: strict });
    await using server = await ServerProcess.start({ config });
    const enter = async (account: TestAccount, nats: Record<string, unknown>): Promise<string> => {
      const user = createUser();
      const all = { subs: -1, data: -1, payload: -1, ...nats };
      const parts = { kind: "user", subject: user.getPublicKey(), nats: all };
      const authenticator = jwtAuthenticator(signToken(account.keys, parts));
      try {
        const connection = await connect({ servers: server.url, reconnect: false, authenticator });
        await connection.close();
        return "in";
      } catch (error) {
        return String(error);
      }
    };
    expect(await enter(a, { bearer_token: true })).toBe("in");
    expect(await enter(a, {})).toMatch(refused);
    expect(await enter(b, { bearer_token: true })).toMatch(refused);
  });

  test("enforce user permissions and limits, and disconnect users when their JWTs expire", async () => {
    const operator = new TestOperator();
    const account = operator.account("A");
    const permissions = { default_permissions: { pub: { deny: ["secret"] } } };
    const config = operator.config({ [account.id]: account.token(permissions) });
    await using server = await ServerProcess.start({ config });
    const exp = Math.floor(Date.now() / 1000) + 3;
    const raw = await login(server, account.credentials({ payload: 10, subs: 2 }, { exp }));
    const own = await login(server, account.credentials({ pub: { allow: ["secret"] } }));
    const errors: string[] = [];
    const note = async (connection: NatsConnection, name: string): Promise<void> => {
      for await (const status of connection.status()) {
        if (status.type === "error") {
          errors.push(`${name}: ${status.error.message}`);
        }
      }
    };
    void note(raw, "raw");
    void note(own, "own");
    expect(raw.info?.max_payload).toBe(10);
    raw.publish("secret");
    own.publish("secret");
    own.publish("open");
    await waitUntil("both refusals", () => errors.length === 2);
    expect(errors.sort()).toEqual([
      expect.stringMatching(/^own: .*publish to "open"/i),
      expect.stringMatching(/^raw: .*publish to "secret"/i),
    ]);
    expect(String(await raw.closed())).toMatch(/expired/i);
    await own.close();
  });

  test("import with activation tokens, and apply their mappings", async () => {
    const operator = new TestOperator();
    const [shop, web, thief] = ["SHOP", "WEB", "THIEF"].map((name) => operator.account(name));
    if (shop === undefined || web === undefined || thief === undefined) {
      throw new Error("three accounts");
    }
    const exports = [
      { name: "price", subject: "price.*", type: "service", token_req: true },
      { name: "news", subject: "news.>", type: "stream" },
    ];
    const activation = signToken(shop.keys, {
      kind: "activation",
      subject: web.id,
      nats: { subject: "price.*", kind: "service" },
    });
    const service = { subject: "price.*", account: shop.id, type: "service", local_subject: "p.*" };
    const news = { subject: "news.>", account: shop.id, type: "stream", local_subject: "n.>" };
    const config = operator.config({
      [shop.id]: shop.token({ exports }),
      [web.id]: web.token({
        imports: [{ ...service, token: activation }, news],
        mappings: { old: [{ subject: "p.tea" }] },
      }),
      [thief.id]: thief.token({ imports: [service] }),
    });
    await using server = await ServerProcess.start({ config });
    const client = await login(server, web.credentials());
    const robber = await login(server, thief.credentials());
    const keeper = await login(server, shop.credentials());
    keeper.subscribe("price.*", {
      callback: (_, message) => void message.respond(message.subject),
    });
    const heard = client.subscribe("n.>", { max: 1 });
    await keeper.flush();
    await client.flush();
    expect((await client.request("p.tea")).string()).toBe("price.tea");
    expect((await client.request("old")).string()).toBe("price.tea");
    await expect(robber.request("p.tea", "", { timeout: 500 })).rejects.toThrow();
    keeper.publish("news.today", "sun");
    for await (const message of heard) {
      expect(message.subject).toBe("n.today");
    }
    await Promise.all([client, robber, keeper].map((connection) => connection.close()));
  });

  test("are updated by a reload, which disconnects users that are no longer valid", async () => {
    const operator = new TestOperator();
    const [a, b] = [operator.account("A"), operator.account("B")];
    const config = operator.config({ [a.id]: a.token(), [b.id]: b.token() });
    await using server = await ServerProcess.start({ config });
    const [kept, revoked] = [createUser(), createUser()];
    const one = await login(server, a.credentials({}, {}, kept));
    const two = await login(server, a.credentials({}, {}, revoked));
    const three = await login(server, b.credentials());
    const revocations = { [revoked.getPublicKey()]: Math.floor(Date.now() / 1000) + 1 };
    const file = join(server.directory, "server.conf");
    writeFileSync(file, operator.config({ [a.id]: a.token({ revocations }) }));
    server.signal("SIGHUP");
    expect(String(await two.closed())).toMatch(/revoked/i);
    expect(String(await three.closed())).toMatch(/expired|violation/i);
    await one.flush();
    await one.close();
    expect(await attempt(server, b.credentials())).toMatch(refused);
  });

  test("apply the role of a scoped signing key, and reject users that set their own permissions", async () => {
    const operator = new TestOperator();
    const account = operator.account("A");
    const role = createAccount();
    const template = { pub: { allow: ["to.{{name()}}.>"] }, sub: { allow: ["_INBOX.>"] }, subs: 5 };
    const scope = { kind: "user_scope", key: role.getPublicKey(), role: "writer", template };
    const token = account.token({ signing_keys: [scope] });
    const config = operator.config({ [account.id]: token });
    await using server = await ServerProcess.start({ config });
    const user = (nats: Record<string, unknown>): Uint8Array => {
      const keys = createUser();
      const parts = { kind: "user", subject: keys.getPublicKey(), more: { name: "ann" } };
      const all = { issuer_account: account.id, ...nats };
      return credentialsOf(signToken(role, { ...parts, nats: all }), keys);
    };
    expect(await attempt(server, user({ subs: -1 }))).toMatch(refused);
    const all = await login(server, account.credentials());
    const writer = await login(server, user({}));
    const heard: string[] = [];
    all.subscribe("to.>", { callback: (_, message) => void heard.push(message.subject) });
    await all.flush();
    writer.publish("to.bob.x");
    writer.publish("to.ann.x");
    await writer.flush();
    await all.flush();
    expect(heard).toEqual(["to.ann.x"]);
    await Promise.all([all.close(), writer.close()]);
  });

  test("identify a websocket user by the JWT in its cookie", async () => {
    const operator = new TestOperator();
    const account = operator.account("A");
    const websocket = "websocket { port: -1, host: 127.0.0.1, no_tls: true, jwt_cookie: token }\n";
    const config = `${operator.config({ [account.id]: account.token() })}${websocket}`;
    await using server = await ServerProcess.start({ config });
    const tokenWith = (nats: Record<string, unknown>): string => {
      const all = { subs: -1, data: -1, payload: -1, ...nats };
      const subject = createUser().getPublicKey();
      return signToken(account.keys, { kind: "user", subject, nats: all });
    };
    const enter = async (cookie: string): Promise<string> => {
      const socket = new WebSocket(server.websocketUrl, { headers: { cookie } });
      socket.binaryType = "arraybuffer";
      const { promise, resolve } = Promise.withResolvers<string>();
      let heard = "";
      socket.onopen = (): void => socket.send('CONNECT {"verbose":false}\r\nPING\r\n');
      socket.onmessage = ({ data }): void => {
        heard += new TextDecoder().decode(data);
        const answer = /PONG|-ERR '[^']*'/.exec(heard)?.[0];
        if (answer !== undefined) {
          resolve(answer);
        }
      };
      const answer = await promise;
      socket.close();
      return answer;
    };
    expect(await enter(`token=${tokenWith({ bearer_token: true })}`)).toBe("PONG");
    expect(await enter(`token=${tokenWith({})}`)).toMatch(refused);
    expect(await enter("token=x")).toMatch(refused);
  });
});
