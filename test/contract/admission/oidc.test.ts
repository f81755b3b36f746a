// The admission contract for OpenID Connect tokens: the rules apply to every kind of session.

import { afterAll, describe, expect, test } from "bun:test";
import { createAccount } from "@nats-io/nkeys";
import { SigningKey, TestIssuer } from "../../support/oidc-issuer.ts";
import { handshake, RawWebsocket } from "../../support/raw-websocket.ts";
import { waitUntil } from "../../support/wait-until.ts";
import { AdmissionServer } from "./admission-server.ts";
import {
  allKinds,
  client,
  logInToDashboard,
  type SubscribingPeer,
  subscribingKinds,
} from "./session-kinds.ts";

const issuer = TestIssuer.serve();
afterAll(() => issuer[Symbol.dispose]());

const dayMillis = 86_400_000;
const shopRules = `
  { match: { groups: operators }, account: OPS }
  { match: { groups: customers }, account: SHOP, permissions: { publish: ["data.{{sub}}.>", probe], subscribe: ["data.{{sub}}.>", "_INBOX.>"] } }`;

function configOf(rules: string, authorization = ""): string {
  return `
    authorization { timeout: 15\n${authorization} }
    accounts { SHOP { users: [{ user: clerk, password: s3cret }] }, OPS {} }
    oidc: [${issuer.entry(rules)}]`;
}

function bearer(claims: Readonly<Record<string, unknown>> = {}): { auth_token: string } {
  return { auth_token: issuer.token({ groups: ["customers"], ...claims }) };
}

async function connected<Peer>(connecting: Promise<Peer | null>): Promise<Peer> {
  const peer = await connecting;
  if (peer === null) {
    throw new Error("the login was refused");
  }
  return peer;
}

/** Collects the subjects of the messages in the account, and replies to requests. */
function observe(to: AdmissionServer, account: string): readonly string[] {
  const seen: string[] = [];
  const inside = to.inside(account);
  inside.subscribe("data.>", {
    deliver: ({ subject, reply }) => {
      seen.push(subject);
      if (reply !== "") {
        inside.publish(reply, "");
      }
    },
  });
  return seen;
}

describe.each(allKinds.map((kind) => [kind.name, kind] as const))("%s", (_, kind) => {
  test("joins the account of the first matching rule, beside configured users", async () => {
    await using to = await AdmissionServer.start(configOf(shopRules));
    const accountOf = async (fields: Record<string, string>): Promise<string | null> =>
      (await kind.connect(to, fields))?.account ?? null;
    const manyGroups = Array.from({ length: 400 }, () => crypto.randomUUID());
    const forged = issuer.token({ groups: "operators" }, {}, new SigningKey("first"));
    expect({
      token: await accountOf(bearer()),
      password: await accountOf({ user: "any", pass: bearer().auth_token }),
      firstRule: await accountOf(bearer({ groups: ["customers", "operators"] })),
      long: await accountOf(bearer({ groups: [...manyGroups, "operators"] })),
      configured: await accountOf({ user: "clerk", pass: "s3cret" }),
      noRule: await accountOf(bearer({ groups: [] })),
      expired: await accountOf(bearer({ exp: 1 })),
      forged: await accountOf({ auth_token: forged }),
      anonymous: await accountOf({}),
    }).toEqual({
      token: "SHOP",
      password: "SHOP",
      firstRule: "OPS",
      long: "OPS",
      configured: "SHOP",
      noRule: null,
      expired: null,
      forged: null,
      anonymous: null,
    });
  });

  test("may publish only to the subjects of its own claim", async () => {
    await using to = await AdmissionServer.start(configOf(shopRules));
    const seen = observe(to, "SHOP");
    await (await connected(kind.connect(to, bearer({ sub: "*" })))).publish("data.ann.1");
    await (await connected(kind.connect(to, bearer({ sub: "*" })))).publish("data.%2A.1");
    await (await connected(kind.connect(to, bearer()))).publish("data.ann.2");
    expect(seen).toEqual(["data.%2A.1", "data.ann.2"]);
  });

  test("is disconnected when its token expires, also beyond the range of a timer", async () => {
    await using to = await AdmissionServer.start(configOf("{ account: SHOP }"));
    // A dashboard session would reach its idle timeout first.
    const millis = kind.name.includes("dashboard") ? 11 * 60_000 : 40 * dayMillis;
    const peer = await connected(kind.connect(to, bearer({ exp: (Date.now() + millis) / 1000 })));
    to.advance(millis - 10.5 * 60_000);
    expect(await peer.isOpen()).toBe(true);
    to.advance(11 * 60_000);
    expect(await peer.isOpen()).toBe(false);
  });

  const isLeafnode = kind.type.startsWith("LEAFNODE");
  /** One large message uses up the budget for a day. */
  const limitedRule = "{ account: SHOP, rate_limit: { bytes: 1, byte_burst: 1 } }";

  test.if(isLeafnode)("is not admitted by a rule with a rate limit", async () => {
    await using to = await AdmissionServer.start(
      configOf("{ account: SHOP, rate_limit: unlimited }"),
    );
    const peer = await connected(kind.connect(to, bearer()));
    to.reload(configOf(limitedRule));
    expect(await peer.isOpen()).toBe(false);
    expect(await kind.connect(to, bearer())).toBeNull();
  });

  test.if(!isLeafnode)("keeps a throttled message when its token expires", async () => {
    await using to = await AdmissionServer.start(configOf(limitedRule));
    const seen = observe(to, "SHOP");
    const peer = await connected(kind.connect(to, bearer({ exp: Date.now() / 1000 + 660 })));
    await peer.publish("data.a", "x".repeat(90_000));
    const second = peer.publish("data.b", "x".repeat(100)).catch(() => undefined);
    const isThrottled = (): boolean => to.server.broker.rates.status().throttledConnections > 0;
    await waitUntil("throttling", isThrottled, 15_000);
    to.advance(720_000);
    await second;
    expect(seen).toEqual(["data.a"]);
    to.reload(configOf("{ account: SHOP }"));
    await waitUntil("the message", () => seen.length > 1, 15_000);
    expect(seen).toEqual(["data.a", "data.b"]);
  });

  test("is admitted only if its rule allows the connection type", async () => {
    const other = kind.type === "MQTT" ? "STANDARD" : "MQTT";
    await using to = await AdmissionServer.start(
      configOf(`
        { match: { sub: ann }, account: SHOP, allowed_connection_types: [${kind.type}] }
        { account: SHOP, allowed_connection_types: [${other}] }`),
    );
    expect(await kind.connect(to, bearer())).not.toBeNull();
    expect(await kind.connect(to, bearer({ sub: "bob" }))).toBeNull();
  });

  test("gets the permissions of reloaded rules", async () => {
    const allowing = (subject: string): string =>
      configOf(`{ account: SHOP, permissions: { publish: "${subject}" } }`);
    await using to = await AdmissionServer.start(allowing("data.old.{{sub}}"));
    const seen = observe(to, "SHOP");
    const first = await connected(kind.connect(to, bearer()));
    to.reload(allowing("data.new.{{sub}}"));
    // A leaf node learns its permissions in the handshake, so it has to reconnect.
    const staysOpen = !kind.type.startsWith("LEAFNODE");
    expect(await first.isOpen()).toBe(staysOpen);
    const peer = staysOpen ? first : await connected(kind.connect(to, bearer()));
    await peer.publish("data.new.ann");
    await peer.publish("data.old.ann");
    expect(seen).toEqual(["data.new.ann"]);
  });

  test.each([
    ["its rule", configOf("{ match: { sub: bob }, account: SHOP }")],
    ["its account from the rule", configOf("{ account: OPS }")],
    ["its audience", configOf(shopRules).replace("audience: nats", "audience: other")],
    ["its issuer", configOf(shopRules).replace("realms/shop", "realms/other")],
    ["the oidc block", "accounts { SHOP { users: [{ user: clerk, password: s3cret }] } }"],
  ])("is disconnected by a reload that removes %s", async (_what, config) => {
    await using to = await AdmissionServer.start(configOf(shopRules));
    const peer = await connected(kind.connect(to, bearer()));
    to.reload(configOf(shopRules, "users: [{ user: new, password: s3cret }]"));
    expect(await peer.isOpen()).toBe(true);
    to.reload(config);
    expect(await peer.isOpen()).toBe(false);
  });
});

describe.each(subscribingKinds.map((kind) => [kind.name, kind] as const))("%s", (_, kind) => {
  test("receives nothing if the claim in its only subscribe permission is missing", async () => {
    await using to = await AdmissionServer.start(
      configOf('{ account: SHOP, permissions: { subscribe: "data.{{team}}" } }'),
    );
    const received = async (claims: Record<string, string>): Promise<readonly string[]> => {
      const peer = await connected(kind.connect(to, bearer(claims)));
      await peer.subscribe("data.red");
      to.inside("SHOP").publish("data.red", "");
      return await peer.received();
    };
    expect(await received({})).toEqual([]);
    expect(await received({ team: "red" })).toEqual(["data.red"]);
  });

  test("is limited to the max_payload and max_subscriptions of its rule", async () => {
    await using to = await AdmissionServer.start(
      configOf("{ account: SHOP, limits: { max_payload: 100, max_subscriptions: 1 } }"),
    );
    const seen = observe(to, "SHOP");
    const publisher = await connected(kind.connect(to, bearer()));
    await publisher.publish("data.small", "x".repeat(100));
    await publisher.publish("data.large", "x".repeat(101));
    expect(seen).toEqual(["data.small"]);
    const subscriber = await connected(kind.connect(to, bearer()));
    await subscriber.subscribe("one");
    await subscriber.subscribe("two");
    expect(subscriber.errors).toEqual(["maximum subscriptions exceeded"]);
  });
});

test("an expiry sends the error that makes official clients reconnect", async () => {
  await using to = await AdmissionServer.start(configOf(shopRules));
  const peer = await connected(client.connect(to, bearer()));
  to.advance(dayMillis);
  await peer.isOpen();
  expect(peer.errors).toEqual(["User Authentication Expired"]);
});

test("a token counts as a secret for a dashboard login through a proxy", async () => {
  await using to = await AdmissionServer.start(configOf(shopRules));
  const proxied = { "x-forwarded-for": "192.0.2.1" };
  expect(await logInToDashboard(to, bearer(), proxied)).toMatchObject({ status: 200 });
});

describe("a websocket client", () => {
  async function accountsAfter(key: string, fields: object): Promise<readonly string[]> {
    await using to = await AdmissionServer.start({
      config: configOf(shopRules),
      websocket: `${key}: login`,
    });
    const cookie = `theme=dark; login=${bearer({ groups: "operators" }).auth_token}`;
    using socket = await RawWebsocket.request(to.server.websocketPort, handshake({ cookie }));
    socket.say(`CONNECT ${JSON.stringify(fields)}\r\nPING\r\n`);
    await socket.until("PONG");
    return Array.from(to.server.broker.connections.clients, (one) => one.session.account.name);
  }

  test.each(["token_cookie", "pass_cookie", "jwt_cookie"])("logs in with a %s", async (key) => {
    expect(await accountsAfter(key, {})).toEqual(["OPS"]);
  });

  test("that sends a user and password is not overruled by its cookie", async () => {
    const clerk = { user: "clerk", pass: "s3cret" };
    expect(await accountsAfter("token_cookie", clerk)).toEqual(["SHOP"]);
  });
});

describe("beside oidc", () => {
  const oidc = `oidc: ${issuer.entry("{ match: { sub: [ann, auth] }, account: SHOP }")}`;
  const accountsOf = (to: AdmissionServer, ...logins: Record<string, string>[]): unknown =>
    Promise.all(logins.map(async (one) => (await client.connect(to, one))?.account ?? null));

  test("a configured token keeps working, even if it is a JWT", async () => {
    const token = issuer.token({ iss: "https://elsewhere.example" });
    await using to = await AdmissionServer.start(
      `accounts { SHOP {} }\nauthorization { token: "${token}", timeout: 15 }\n${oidc}`,
    );
    expect(await accountsOf(to, { auth_token: token }, bearer(), {})).toEqual(["$G", "SHOP", null]);
  });

  test("no_auth_user admits clients without credentials, but not a rejected token", async () => {
    await using to = await AdmissionServer.start(`
      accounts { SHOP {}, PUBLIC { users: [{ user: guest }] } }
      authorization { timeout: 15 }
      no_auth_user: guest\n${oidc}`);
    const rejected = [
      bearer({ sub: "bob" }),
      bearer({ iss: "x" }),
      { jwt: issuer.token({ exp: 1 }) },
    ];
    expect(await accountsOf(to, {}, bearer())).toEqual(["PUBLIC", "SHOP"]);
    expect(await accountsOf(to, ...rejected)).toEqual([null, null, null]);
  });

  test("a server with only a system account no longer admits anonymous clients", async () => {
    await using to = await AdmissionServer.start(
      `accounts { $SYS { users: [{ user: s, password: s }] } }\noidc: ${issuer.entry("{}")}`,
    );
    expect(await accountsOf(to, {})).toEqual([null]);
  });

  test("an auth callout gets only other logins, and a token cannot pose as its service", async () => {
    await using to = await AdmissionServer.start(`
      accounts { SHOP { users: [{ user: auth, password: s3cret }] } }
      authorization {
        timeout: 15
        auth_callout { issuer: ${createAccount().getPublicKey()}, account: SHOP, auth_users: [auth] }
      }\n${oidc}`);
    const inside = to.inside("SHOP");
    let requests = 0;
    inside.subscribe("$SYS.REQ.USER.AUTH", {
      deliver: ({ reply }) => {
        requests++;
        inside.publish(reply, "");
      },
    });
    const impostor = await connected(client.connect(to, bearer({ sub: "auth" })));
    await impostor.subscribe(">");
    expect(await accountsOf(to, bearer({ sub: "bob" }))).toEqual([null]);
    expect(requests).toBe(0);
    expect(await accountsOf(to, bearer({ iss: "https://elsewhere.example" }))).toEqual([null]);
    expect(requests).toBe(1);
    expect(await impostor.received()).not.toContain("$SYS.REQ.USER.AUTH");
  });
});

test("a token does not get the rate of another rule that matches the same subject", async () => {
  await using to = await AdmissionServer.start(
    configOf(`
      { match: { scope: bulk }, account: SHOP, rate_limit: { messages: 1000000 } }
      { account: SHOP, rate_limit: { bytes: 1, byte_burst: 1000 } }`),
  );
  const seen = observe(to, "SHOP");
  const slow = await connected(client.connect(to, bearer()));
  const fast = await connected(client.connect(to, bearer({ scope: "bulk" })));
  await slow.publish("data.first", "x".repeat(10_000));
  void slow.publish("data.second", "x".repeat(10_000));
  const isThrottled = (): boolean => to.server.broker.rates.status().throttledConnections > 0;
  await waitUntil("the publish", () => seen.length > 1 || isThrottled(), 15_000);
  await fast.publish("data.bulk", "x".repeat(10_000));
  expect(seen).toEqual(["data.first", "data.bulk"]);
});

test("the connections of one issuer and subject share the rate limit of their rule", async () => {
  const rule = "{ account: SHOP, rate_limit: { bytes: 1, byte_burst: 1000 } }";
  await using to = await AdmissionServer.start(`
    accounts { SHOP { users: [{ user: ann, password: s3cret, rate_limit: { bytes: 1, byte_burst: 1000 } }] } }
    authorization { timeout: 15 }
    oidc: [
      ${issuer.entry(rule)}
      { issuer: other, audience: nats, jwks_url: "${issuer.url}/keys", rules: [${rule}] }
    ]`);
  const seen = observe(to, "SHOP");
  const logins = {
    first: bearer(),
    sameUser: bearer({ jti: "another token" }),
    otherSubject: bearer({ sub: "bob" }),
    otherIssuer: bearer({ iss: "other" }),
    configured: { user: "ann", pass: "s3cret" },
  };
  const peers: { name: string; peer: SubscribingPeer }[] = [];
  for (const [name, login] of Object.entries(logins)) {
    peers.push({ name, peer: await connected(client.connect(to, login)) });
  }
  // Each message uses up its user's budget for more than an hour.
  const isThrottled = (index: number): boolean =>
    [...to.server.broker.connections.clients][index]?.session.record().throttling?.waitsFor ===
    "user";
  for (const [index, { name, peer }] of peers.entries()) {
    void peer.publish(`data.${name}`, "x".repeat(10_000));
    await waitUntil(
      "the publish",
      () => seen.includes(`data.${name}`) || isThrottled(index),
      15_000,
    );
  }
  expect(seen).toEqual(["data.first", "data.otherSubject", "data.otherIssuer", "data.configured"]);
});
