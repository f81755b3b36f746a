// The admission contract: every rule applies to every kind of session that it can apply to.

import { describe, expect, spyOn, test } from "bun:test";
import { createPublicKey } from "node:crypto";
import { createAccount, createUser, type KeyPair } from "@nats-io/nkeys";
import { signToken, TestOperator } from "../../support/tokens.ts";
import { waitUntil } from "../../support/wait-until.ts";
import { client as ann } from "../host/certificates.ts";
import { AdmissionServer } from "./admission-server.ts";
import {
  allKinds,
  type Credentials,
  client,
  dashboard,
  leafnodeKinds,
  logInToDashboard,
  type Peer,
  postToDashboard,
  type SessionKind,
  subscribingKinds,
  tlsKinds,
} from "./session-kinds.ts";

type Claims = Readonly<Record<string, unknown>>;

const hourMillis = 3_600_000;
const calloutSubject = "$SYS.REQ.USER.AUTH";
/** The hash of "s3cret", at the lowest cost. */
const bcrypt = "$2a$04$iPmb9ha4/eFTH3Vvizumtegf0mQwTn4zJTi0nYm8xHsg337PxnArm";
const resolver = '{ type: full, dir: "STORE/jwt" }';
const userA = { user: "a", pass: "s3cret" };
const unlimited = { subs: -1, data: -1, payload: -1 };

function secondsFromNow(millis: number): number {
  return Math.floor((Date.now() + millis) / 1000);
}

function sign(key: KeyPair, nonce: string): string {
  return Buffer.from(key.sign(new TextEncoder().encode(nonce))).toString("base64url");
}

function byNkey(key: KeyPair, signer = key): Credentials {
  return (nonce) => ({ nkey: key.getPublicKey(), sig: sign(signer, nonce) });
}

/** Account A with the user "a". */
function withUser(settings = "", accountSettings = ""): string {
  return `accounts { A { users: [{ user: a, password: s3cret\n${settings} }]\n${accountSettings} }, B {} }`;
}

/** The account that the session joins, or null if it is refused. */
async function accountOf(
  ...login: [SessionKind, ...Parameters<SessionKind["connect"]>]
): Promise<string | null> {
  const [kind, ...rest] = login;
  return (await kind.connect(...rest))?.account ?? null;
}

async function connected<Kind>(connecting: Promise<Kind | null>): Promise<Kind> {
  const peer = await connecting;
  if (peer === null) {
    throw new Error("the login was refused");
  }
  return peer;
}

/** Collects "subject size" of the messages that arrive in the account, and replies to requests. */
function observe(to: AdmissionServer, account: string, pattern = "data.>"): readonly string[] {
  const seen: string[] = [];
  const inside = to.inside(account);
  inside.subscribe(pattern, {
    deliver: ({ subject, reply, body, headers }) => {
      // An MQTT peer shortens its payload by the header that the server adds.
      const headerLength = Buffer.from(headers).includes("Nmqtt-Pub") ? headers.length : 0;
      seen.push(`${subject} ${body.length === 0 ? 0 : headerLength + body.length}`);
      if (reply !== "") {
        inside.publish(reply, "");
      }
    },
  });
  return seen;
}

/** An operator with one account. */
class Operated {
  readonly operator = new TestOperator();
  readonly account = this.operator.account("A");

  start(nats: Claims = {}, more: Claims = {}, config = ""): Promise<AdmissionServer> {
    const tokens = { [this.account.id]: this.account.token(nats, more) };
    return AdmissionServer.start(`${this.operator.config(tokens, resolver)}${config}`);
  }

  jwt(
    nats: Claims = {},
    more: Claims = {},
    key = createUser(),
    issuer = this.account.keys,
  ): string {
    const parts = { subject: key.getPublicKey(), nats: { ...unlimited, ...nats }, more };
    return signToken(issuer, { kind: "user", ...parts });
  }

  user(
    nats: Claims = {},
    more: Claims = {},
    key = createUser(),
    issuer = this.account.keys,
  ): Credentials {
    // MQTT has no nonce, so its clients need bearer tokens.
    return (nonce) => ({
      jwt: this.jwt({ bearer_token: nonce === "", ...nats }, more, key, issuer),
      sig: sign(key, nonce),
    });
  }

  push(to: AdmissionServer, nats: Claims): Promise<void> {
    return to.push(this.operator.system.id, this.account.token(nats));
  }
}

/**
 * An auth callout in the global account, which puts a client with the password "tea" into account
 * A.
 */
class Callout {
  readonly issuer = createAccount();
  readonly clients: Claims[] = [];
  readonly config = `
    accounts { A {} }
    authorization {
      timeout: 15
      users: [{ user: auth, password: s3cret }]
      auth_callout { issuer: ${this.issuer.getPublicKey()}, auth_users: [auth] }
    }`;

  serve(to: AdmissionServer, grant: { nats?: Claims; more?: Claims } = {}): void {
    const inside = to.inside("$G");
    inside.subscribe(calloutSubject, {
      deliver: ({ body, reply }) => {
        const [, claims = ""] = new TextDecoder().decode(body).split(".");
        const { nats } = JSON.parse(Buffer.from(claims, "base64url").toString());
        this.clients.push(nats.client_info);
        const subject = nats.user_nkey;
        const more = { aud: "A", ...grant.more };
        const jwt = signToken(this.issuer, { kind: "user", subject, nats: grant.nats ?? {}, more });
        const response = signToken(this.issuer, {
          kind: "authorization_response",
          subject,
          nats: nats.connect_opts.pass === "tea" ? { jwt } : { error: "wrong password" },
          more: { aud: nats.server_id.id },
        });
        inside.publish(reply, response);
      },
    });
  }
}

describe.each([...allKinds])("$name", (kind) => {
  const isLeafnode = kind.type.startsWith("LEAFNODE");
  const isMqtt = kind.type.startsWith("MQTT");

  describe("credentials", () => {
    test("a password, plain or bcrypt, and an nkey select the account", async () => {
      const key = createUser();
      await using to = await AdmissionServer.start(`accounts {
        A { users: [{ user: a, password: s3cret }] }
        B { users: [{ user: b, password: "${bcrypt}" }] }
        C { users: [{ nkey: ${key.getPublicKey()} }] }
      }`);
      expect(await accountOf(kind, to, userA)).toBe("A");
      expect(await accountOf(kind, to, { user: "b", pass: "s3cret" })).toBe("B");
      expect(await accountOf(kind, to, byNkey(key))).toBe(isMqtt ? null : "C");
      const wrong = [{}, { user: "a" }, { user: "b", pass: bcrypt }, { user: "z", pass: "s3cret" }];
      for (const credentials of [...wrong, byNkey(key, createUser()), byNkey(createUser())]) {
        expect(await accountOf(kind, to, credentials)).toBeNull();
      }
    });

    test.each([
      ["token: s3cret", { auth_token: "s3cret" }, { auth_token: "x" }],
      ["user: a, password: s3cret", userA, { user: "b", pass: "s3cret" }],
    ])("a single secret is checked: %s", async (block, right, wrong) => {
      await using to = await AdmissionServer.start(`authorization { ${block} }`);
      expect(await accountOf(kind, to, right)).toBe("$G");
      expect(await accountOf(kind, to, wrong)).toBeNull();
    });

    test("no_auth_user applies only without credentials", async () => {
      await using to = await AdmissionServer.start(`${withUser()}\nno_auth_user: a`);
      expect(await accountOf(kind, to, {})).toBe("A");
      expect(await accountOf(kind, to, { user: "a", pass: "x" })).toBeNull();
    });

    test("a user JWT needs a trusted issuer, and a signature unless it is a bearer token", async () => {
      const operated = new Operated();
      await using to = await operated.start();
      const { id } = operated.account;
      expect(await accountOf(kind, to, operated.user())).toBe(id);
      expect(await accountOf(kind, to, { jwt: operated.jwt({ bearer_token: true }) })).toBe(id);
      expect(await accountOf(kind, to, { jwt: operated.jwt() })).toBeNull();
      expect(await accountOf(kind, to, new Operated().user())).toBeNull();
      expect(
        await accountOf(kind, to, operated.user({}, { exp: secondsFromNow(-5000) })),
      ).toBeNull();
    });

    test("a user that a certificate names on another listener is not accepted by name", async () => {
      const other = isLeafnode ? "client" : "leafnode";
      await using to = await AdmissionServer.start({
        config:
          'accounts { A { users: [{ user: "ann@example.com" }, { user: a, password: s3cret }] } }',
        tls: { [other]: "verify_and_map: true" },
      });
      expect(await accountOf(kind, to, { user: "ann@example.com" })).toBeNull();
      expect(await accountOf(kind, to, userA)).toBe("A");
    });

    test("a user that requires a proxy is refused without one", async () => {
      const proxies = `proxies { trusted: [{ key: ${createUser().getPublicKey()} }] }`;
      await using to = await AdmissionServer.start(
        `${withUser("proxy_required: true")}\n${proxies}`,
      );
      expect(await accountOf(kind, to, userA)).toBeNull();
    });
  });

  describe("restrictions", () => {
    const types = [
      "STANDARD",
      "WEBSOCKET",
      "IN_PROCESS",
      "LEAFNODE",
      "LEAFNODE_WS",
      "MQTT",
      "MQTT_WS",
    ];
    const otherTypes = types.filter((type) => type !== kind.type);

    test("allowed_connection_types applies to users, no_auth_user included", async () => {
      const config = (allowed: readonly string[]): string =>
        `${withUser(`allowed_connection_types: [${allowed.join()}]`)}\nno_auth_user: a`;
      await using to = await AdmissionServer.start(config([kind.type]));
      const peer = await connected(kind.connect(to, userA));
      to.reload(config(otherTypes));
      expect(await peer.isOpen()).toBeFalse();
      expect(await accountOf(kind, to, userA)).toBeNull();
      expect(await accountOf(kind, to, {})).toBeNull();
    });

    test("the connection types, source addresses and times of a JWT apply", async () => {
      const operated = new Operated();
      await using to = await operated.start();
      const clock = (millis: number): string =>
        new Date(Date.now() + millis).toISOString().slice(11, 19);
      const halves = [
        { start: "00:00:00", end: "12:00:00" },
        { start: "11:00:00", end: "01:00:00" },
      ];
      const rows: readonly (readonly [Claims, boolean])[] = [
        [{ allowed_connection_types: [kind.type] }, true],
        [{ allowed_connection_types: otherTypes }, false],
        [{ src: ["192.0.2.0/24", "127.0.0.0/8"] }, true],
        [{ src: ["192.0.2.0/24"] }, false],
        [{ src: "" }, true],
        [{ src: [] }, true],
        [{ src: ["127.0.0.0/8", "nonsense"] }, false],
        [
          {
            times: [{ start: clock(hourMillis), end: clock(2 * hourMillis) }],
            times_location: "UTC",
          },
          false,
        ],
        [{ times: halves, times_location: "Local" }, true],
        [{ subs: 0 }, false],
      ];
      for (const [claims, isAccepted] of rows) {
        const account = await accountOf(kind, to, operated.user(claims));
        expect([claims, account !== null]).toEqual([claims, isAccepted]);
      }
    });

    test("publish permissions apply", async () => {
      await using to = await AdmissionServer.start(
        withUser('permissions { publish { deny: "data.no" } }'),
      );
      const seen = observe(to, "A");
      const peer = await connected(kind.connect(to, userA));
      await peer.publish("data.yes");
      await peer.publish("data.no");
      expect(seen).toEqual(["data.yes 0"]);
    });
  });

  describe("limits", () => {
    test.each(["server", "account", "user"])(
      "the payload limit of the %s applies",
      async (whose) => {
        const operated = new Operated();
        const ofAccount = whose === "account" ? { limits: { payload: 100 } } : {};
        await using to = await operated.start(
          ofAccount,
          {},
          whose === "server" ? "max_payload: 100" : "",
        );
        const peer = await connected(
          kind.connect(to, operated.user(whose === "user" ? { payload: 100 } : {})),
        );
        const seen = observe(to, operated.account.id);
        await peer.publish("data.a", "x".repeat(100));
        await peer.publish("data.b", "x".repeat(101));
        expect(seen).toEqual(["data.a 100"]);
        // The dashboard rejects a message above the limit in INFO itself, and keeps its connection.
        expect(await peer.isOpen()).toBe(kind === dashboard);
      },
    );

    test("a payload limit that a reload lowers applies to the open session", async () => {
      await using to = await AdmissionServer.start(withUser());
      const peer = await connected(kind.connect(to, userA));
      const seen = observe(to, "A");
      to.reload(`${withUser()}\nmax_payload: 100`);
      await peer.publish("data.a", "x".repeat(100));
      await peer.publish("data.b", "x".repeat(101));
      expect(seen).toEqual(["data.a 100"]);
    });

    test("the account's connection limit refuses new sessions, and a lower one closes the newest", async () => {
      const operated = new Operated();
      const limit = (count: number): Claims => ({
        limits: { [isLeafnode ? "leaf" : "conn"]: count },
      });
      await using to = await operated.start(limit(2));
      const first = await connected(kind.connect(to, operated.user()));
      const second = await connected(kind.connect(to, operated.user()));
      expect(await accountOf(kind, to, operated.user())).toBeNull();
      await operated.push(to, limit(1));
      expect([await first.isOpen(), await second.isOpen()]).toEqual([true, false]);
    });
  });

  describe("rate limits", () => {
    /** The first message leaves a debt that takes a day to pay off. */
    const slow = "bytes: 1, byte_burst: 1";
    const large = "x".repeat(90_000);

    /** The second message waits until a reload removes the limit. A leaf node is never limited. */
    async function expectLimited(
      to: AdmissionServer,
      peer: Peer,
      withoutLimit: string,
    ): Promise<void> {
      const seen = observe(to, peer.account);
      await peer.publish("data.a", large);
      const second = peer.publish("data.b", large);
      if (!isLeafnode) {
        await waitUntil(
          "throttling",
          () => to.server.broker.rates.status().throttledConnections === 1,
          30_000,
        );
        expect(seen).toEqual(["data.a 90000"]);
        to.reload(withoutLimit);
      }
      await second;
      await waitUntil("the second message", () => seen.length > 1, 30_000);
      expect(seen).toEqual(["data.a 90000", "data.b 90000"]);
    }

    const limitedUser = withUser(
      `rate_limit { ${slow} }${isLeafnode ? ", allowed_connection_types: [LEAFNODE, LEAFNODE_WS]" : ""}`,
    );

    test.each([
      ["connection", `${withUser()}\nrate_limit { ${slow} }`],
      ["user", limitedUser],
      ["account", withUser("", `rate_limit { ${slow} }`)],
    ])("the limit of the %s delays messages, and a reload removes it", async (_scope, config) => {
      await using to = await AdmissionServer.start(config);
      await expectLimited(to, await connected(kind.connect(to, userA)), withUser());
    });

    test.if(kind.listener !== null)("a limit applies over TLS", async () => {
      const tls = { [kind.listener ?? "client"]: "" };
      await using to = await AdmissionServer.start({
        config: limitedUser,
        tls,
      });
      await expectLimited(to, await connected(kind.connect(to, userA)), withUser());
    });

    test("the server's block limits the users of an account in operator mode", async () => {
      const operated = new Operated();
      const { operator, account } = operated;
      const config = operator.config({ [account.id]: account.token() }, resolver);
      const limit = `rate_limit { accounts { ${account.id} { per_user { ${slow} } } } }`;
      await using to = await AdmissionServer.start(`${config}\n${limit}`);
      await expectLimited(to, await connected(kind.connect(to, operated.user())), config);
    });
  });

  describe("expiry and revocation", () => {
    test("the session ends when its user JWT expires or its time range ends", async () => {
      const operated = new Operated();
      await using to = await operated.start();
      const clock = (millis: number): string =>
        new Date(Date.now() + millis).toISOString().slice(11, 19);
      const times = [{ start: clock(-hourMillis), end: clock(600_000 + 60_000) }];
      const peers = [
        await connected(kind.connect(to, operated.user({}, { exp: secondsFromNow(660_000) }))),
        await connected(kind.connect(to, operated.user({ times, times_location: "UTC" }))),
        await connected(kind.connect(to, operated.user({}, { exp: secondsFromNow(hourMillis) }))),
      ];
      to.advance(720_000);
      expect(await Promise.all(peers.map((peer) => peer.isOpen()))).toEqual([false, false, true]);
    });

    test("the session ends when its account expires", async () => {
      const operated = new Operated();
      await using to = await operated.start({}, { exp: secondsFromNow(660_000) });
      const peer = await connected(kind.connect(to, operated.user()));
      to.advance(720_000);
      expect(await peer.isOpen()).toBeFalse();
      expect(await accountOf(kind, to, operated.user())).toBeNull();
    });

    test("the session ends when its user is revoked or its signing key is removed", async () => {
      const operated = new Operated();
      const [revoked, signer] = [createUser(), createAccount()];
      await using to = await operated.start({ signing_keys: [signer.getPublicKey()] });
      const signed = operated.user(
        { issuer_account: operated.account.id },
        {},
        createUser(),
        signer,
      );
      const peers = [
        await connected(kind.connect(to, operated.user({}, {}, revoked))),
        await connected(kind.connect(to, signed)),
        await connected(kind.connect(to, operated.user())),
      ];
      await operated.push(to, {
        revocations: { [revoked.getPublicKey()]: secondsFromNow(hourMillis) },
      });
      expect(await Promise.all(peers.map((peer) => peer.isOpen()))).toEqual([false, false, true]);
      expect(await accountOf(kind, to, operated.user({}, {}, revoked))).toBeNull();
    });

    test("permissions and limits of a new account JWT apply to the open session", async () => {
      const operated = new Operated();
      await using to = await operated.start();
      const limited = await connected(kind.connect(to, operated.user({ pub: { allow: [">"] } })));
      const denied = await connected(kind.connect(to, operated.user()));
      const seen = observe(to, operated.account.id);
      await operated.push(to, {
        limits: { payload: 50 },
        default_permissions: { pub: { deny: ["data.>"] } },
      });
      await denied.publish("data.denied");
      await limited.publish("data.a", "x".repeat(50));
      await limited.publish("data.b", "x".repeat(51));
      expect(seen).toEqual(["data.a 50"]);
    });
  });

  describe("reload", () => {
    test.each([
      ["its password changes", "accounts { A { users: [{ user: a, password: new }] }, B {} }"],
      ["its user is removed", "accounts { A { users: [{ user: b, password: s3cret }] }, B {} }"],
      [
        "its user moves to another account",
        "accounts { A {}, B { users: [{ user: a, password: s3cret }] } }",
      ],
      ["its account is removed", "accounts { B { users: [{ user: b, password: s3cret }] } }"],
    ])("the session survives other changes, and ends when %s", async (_, config) => {
      await using to = await AdmissionServer.start(withUser());
      const peer = await connected(kind.connect(to, userA));
      to.reload(withUser().replace("B {}", "B { users: [{ user: c, password: c }] }"));
      expect(await peer.isOpen()).toBeTrue();
      to.reload(config);
      expect(await peer.isOpen()).toBeFalse();
    });

    test("the session stays for as long as its password is right, in whatever form", async () => {
      const single = (secret: string): string => `authorization { user: a, password: "${secret}" }`;
      const listed = (secret: string): string =>
        `authorization { users: [{ user: a, password: "${secret}" }] }`;
      const [salted, wrong] = ["s3cret", "other"].map((secret) =>
        Bun.password.hashSync(secret, { algorithm: "bcrypt", cost: 4 }),
      );
      await using to = await AdmissionServer.start("");
      const peer = await connected(kind.connect(to, userA));
      for (const config of [
        single("s3cret"),
        listed("s3cret"),
        listed(bcrypt),
        single(`${salted}`),
      ]) {
        to.reload(config);
        await to.server.broker.admissions.whenRechecked();
        expect(await peer.isOpen()).toBeTrue();
      }
      to.reload(listed(`${wrong}`));
      // The second reload leaves the hash alone, but the first has not finished checking it.
      to.reload(`${listed(`${wrong}`)}\naccounts { B {} }`);
      await to.server.reloads.add();
      expect(await peer.isOpen()).toBeFalse();
    });

    test.each(isMqtt ? [{}] : [{}, { jwt: "x" }])(
      "an anonymous session ends when no_auth_user is removed: %j",
      async (fields) => {
        await using to = await AdmissionServer.start(`${withUser()}\nno_auth_user: a`);
        const peer = await connected(kind.connect(to, fields));
        to.reload(withUser());
        expect(await peer.isOpen()).toBeFalse();
      },
    );

    test("an anonymous session ends when authentication is turned on", async () => {
      await using to = await AdmissionServer.start("");
      const peer = await connected(kind.connect(to, userA));
      to.reload("authorization { user: a, password: other }");
      expect(await peer.isOpen()).toBeFalse();
    });

    test("narrower permissions apply to the open session", async () => {
      await using to = await AdmissionServer.start(withUser());
      const peer = await connected(kind.connect(to, userA));
      const seen = observe(to, "A");
      await peer.publish("data.a");
      to.reload(withUser('permissions { publish { deny: "data.>" } }'));
      await peer.publish("data.b");
      expect(seen).toEqual(["data.a 0"]);
    });

    test("while bcrypt checks a password, new permissions wait, and only a leaf node keeps withdrawn ones", async () => {
      const allowing = (subjects: string): string =>
        withUser(`permissions { publish { allow: [${subjects}] } }`);
      await using to = await AdmissionServer.start(allowing("data.old, data.kept"));
      const peer = await connected(kind.connect(to, userA));
      const seen = observe(to, "A");
      const check = Promise.withResolvers<boolean>();
      using hashes = spyOn(to.server.host.crypto, "verifyBcrypt").mockReturnValue(check.promise);
      to.reload(allowing("data.kept, data.new").replace("s3cret", () => `"${bcrypt}"`));
      const isLeaf = kind.type.startsWith("LEAFNODE");
      // A forbidden publish would close the link of a leaf node.
      for (const subject of ["data.old", ...(isLeaf ? [] : ["data.new"]), "data.kept"]) {
        await peer.publish(subject);
      }
      const meanwhile = isLeaf ? ["data.old 0", "data.kept 0"] : ["data.kept 0"];
      expect(seen).toEqual(meanwhile);
      check.resolve(true);
      await to.server.broker.admissions.whenRechecked();
      // A leaf node has to reconnect for other permissions, which needs no further check.
      expect(await peer.isOpen()).toBe(!isLeaf);
      const current = isLeaf ? await connected(kind.connect(to, userA)) : peer;
      await current.publish("data.new");
      await current.publish("data.old");
      expect(seen).toEqual([...meanwhile, "data.new 0"]);
      expect(hashes).toHaveBeenCalledTimes(1);
    });

    test("a session whose user moves to another account does not wait for bcrypt", async () => {
      await using to = await AdmissionServer.start(withUser());
      const peer = await connected(kind.connect(to, userA));
      const never = new Promise<boolean>(() => undefined);
      using _held = spyOn(to.server.host.crypto, "verifyBcrypt").mockReturnValue(never);
      to.reload(`accounts { A {}, B { users: [{ user: a, password: "${bcrypt}" }] } }`);
      expect(await peer.isOpen()).toBeFalse();
    });
  });

  describe("auth callout", () => {
    test("the service decides, and is told the kind of connection", async () => {
      const callout = new Callout();
      await using to = await AdmissionServer.start(callout.config);
      callout.serve(to);
      expect(await accountOf(kind, to, { user: "ann", pass: "tea" })).toBe("A");
      expect(await accountOf(kind, to, { user: "ann", pass: "x" })).toBeNull();
      const natsType = kind.type === "WEBSOCKET" ? "websocket" : "nats";
      const clientType = isMqtt ? "mqtt" : natsType;
      const [{ kind: told, type } = {}] = callout.clients;
      expect([told, type]).toEqual(isLeafnode ? ["Leafnode", undefined] : ["Client", clientType]);
    });

    test("the permissions, limits and expiry in its reply apply", async () => {
      const callout = new Callout();
      await using to = await AdmissionServer.start(callout.config);
      const nats = { payload: 50, pub: { deny: ["data.no"] } };
      callout.serve(to, { nats, more: { exp: secondsFromNow(660_000) } });
      const seen = observe(to, "A");
      const login = () => connected(kind.connect(to, { user: "ann", pass: "tea" }));
      await (await login()).publish("data.no");
      await (await login()).publish("data.large", "x".repeat(51));
      const peer = await login();
      await peer.publish("data.yes");
      expect(seen).toEqual(["data.yes 0"]);
      to.advance(720_000);
      expect(await peer.isOpen()).toBeFalse();
    });

    test("another user of its account cannot send it requests", async () => {
      const callout = new Callout();
      await using to = await AdmissionServer.start(callout.config);
      callout.serve(to, { more: { aud: "$G" } });
      const peer = await connected(kind.connect(to, { user: "ann", pass: "tea" }));
      const seen = observe(to, "$G", calloutSubject);
      await peer.publish(calloutSubject, "x.e30");
      expect(seen).toEqual([]);
    });
  });
});

describe.each([...subscribingKinds])("subscriptions of $name", (kind) => {
  test("subscribe permissions apply", async () => {
    await using to = await AdmissionServer.start(
      withUser('permissions { subscribe { deny: "data.no" } }'),
    );
    const peer = await connected(kind.connect(to, userA));
    await peer.subscribe("data.*");
    to.inside("A").publish("data.no", "");
    to.inside("A").publish("data.yes", "");
    expect(await peer.received()).toEqual(["data.yes"]);
  });

  test.each(["server", "account", "user"])(
    "the subscription limit of the %s applies",
    async (whose) => {
      const operated = new Operated();
      const ofAccount = whose === "account" ? { limits: { subs: 2 } } : {};
      await using to = await operated.start(
        ofAccount,
        {},
        whose === "server" ? "max_subscriptions: 2" : "",
      );
      // With permissions, subscriptions are decided outside the fabric.
      for (const permissions of [{}, { sub: { deny: ["other"] } }]) {
        const user = operated.user({ ...permissions, ...(whose === "user" ? { subs: 2 } : {}) });
        const peer = await connected(kind.connect(to, user));
        for (const subject of ["a", "b", "c"]) {
          await peer.subscribe(subject);
          to.inside(operated.account.id).publish(subject, "");
        }
        expect(await peer.received()).toEqual(["a", "b"]);
        expect(peer.errors).toEqual(["maximum subscriptions exceeded"]);
      }
    },
  );

  test("the session ends when the limit drops below what it has", async () => {
    const operated = new Operated();
    await using to = await operated.start();
    const peer = await connected(kind.connect(to, operated.user()));
    await peer.subscribe("a");
    await peer.subscribe("b");
    await operated.push(to, { limits: { subs: 1 } });
    expect(await peer.isOpen()).toBeFalse();
    expect(peer.errors).toEqual(["maximum subscriptions exceeded"]);
  });

  test("another user in the account of an auth callout receives neither requests nor replies", async () => {
    const callout = new Callout();
    await using to = await AdmissionServer.start(callout.config);
    callout.serve(to, { more: { aud: "$G" } });
    const peer = await connected(kind.connect(to, { user: "eve", pass: "tea" }));
    await peer.subscribe(">");
    await connected(client.connect(to, { user: "ann", pass: "tea" }));
    to.inside("$G").publish("data", "");
    expect((await peer.received()).filter((subject) => /AUTH|data/.test(subject))).toEqual([
      "data",
    ]);
  });
});

describe.each([...tlsKinds])("certificates of $name", (kind) => {
  const onAllListeners = (settings: string) => ({
    client: settings,
    websocket: settings,
    leafnode: settings,
    mqtt: settings,
  });
  const mapped = onAllListeners("verify_and_map: true");

  test("verify_and_map takes the user from the certificate, whatever CONNECT says", async () => {
    const config = (name: string): string =>
      `accounts { A { users: [{ user: "${name}" }] }, B { users: [{ user: bob }] } }`;
    await using to = await AdmissionServer.start({
      config: config("ann@example.com"),
      tls: mapped,
    });
    const peer = await connected(kind.connect(to, {}, ann));
    expect(peer.account).toBe("A");
    expect(await accountOf(kind, to, { user: "bob" }, ann)).toBe("A");
    expect(await accountOf(kind, to, { user: "bob" })).toBeNull();
    to.reload(config("eve@example.com"));
    expect(await peer.isOpen()).toBeFalse();
    expect(await accountOf(kind, to, { user: "bob" }, ann)).toBeNull();
  });

  test("verify_and_map that a reload turns on applies to open sessions", async () => {
    const config = "accounts { B { users: [{ user: bob }] } }";
    await using to = await AdmissionServer.start({ config, tls: onAllListeners("verify: true") });
    const peer = await connected(kind.connect(to, { user: "bob" }, ann));
    to.reload({ tls: { ...mapped, websocket: "verify: true" } });
    expect(await peer.isOpen()).toBeFalse();
    expect(await accountOf(kind, to, { user: "bob" }, ann)).toBeNull();
  });

  test("the session ends when a reload removes its key from pinned_certs", async () => {
    const der = createPublicKey(ann.key).export({ type: "spki", format: "der" });
    const own = new Bun.CryptoHasher("sha256").update(der).digest("hex");
    const other = "0".repeat(64);
    const pinning = (...keys: string[]) => ({
      [kind.listener ?? ""]: `verify: true, pinned_certs: ${JSON.stringify(keys)}`,
    });
    await using to = await AdmissionServer.start({ config: "", tls: pinning(own, other) });
    const peer = await connected(kind.connect(to, {}, ann));
    to.reload({ tls: pinning(own) });
    expect(await peer.isOpen()).toBeTrue();
    to.reload({ tls: pinning(other) });
    expect(await peer.isOpen()).toBeFalse();
    expect(await accountOf(kind, to, {}, ann)).toBeNull();
  });
});

describe.each([...leafnodeKinds])("$name with the users of the leafnodes block", (kind) => {
  test("they replace the users of clients, and are not valid for clients", async () => {
    const leafnodes = `authorization { users: [{ user: b, password: "${bcrypt}", account: B }] }`;
    await using to = await AdmissionServer.start({ config: withUser(), leafnodes });
    const peer = await connected(kind.connect(to, { user: "b", pass: "s3cret" }));
    expect(peer.account).toBe("B");
    for (const credentials of [{}, userA, { user: "b" }]) {
      expect(await accountOf(kind, to, credentials)).toBeNull();
    }
    expect(await accountOf(client, to, { user: "b", pass: "s3cret" })).toBeNull();
    to.reload(withUser("permissions { publish: x }"));
    expect(await peer.isOpen()).toBeTrue();
  });

  test("an account without a user applies if the server requires no credentials", async () => {
    const leafnodes = "authorization { account: B }";
    await using to = await AdmissionServer.start({ config: "accounts { A {}, B {} }", leafnodes });
    expect(await accountOf(kind, to, {})).toBe("B");
    expect(await accountOf(client, to, {})).toBe("$G");
    to.reload(withUser());
    expect(await accountOf(kind, to, {})).toBeNull();
  });

  test("an nkey must sign the nonce", async () => {
    const key = createUser();
    const leafnodes = `authorization { nkey: ${key.getPublicKey()}, account: B }`;
    await using to = await AdmissionServer.start({ config: withUser(), leafnodes });
    expect(await accountOf(kind, to, byNkey(key))).toBe("B");
    expect(await accountOf(kind, to, byNkey(key, createUser()))).toBeNull();
  });

  test.each([
    ['users: [{ user: "ann@example.com", account: A }, { user: bob, account: B }]', "A"],
    ["users: [{ user: bob, account: B }]", null],
    ["user: bob, account: B", null],
  ])("verify_and_map ignores the name in CONNECT: %s", async (users, account) => {
    await using to = await AdmissionServer.start({
      config: withUser(),
      leafnodes: `authorization { ${users} }`,
      tls: { leafnode: "verify_and_map: true", websocket: "verify: true" },
    });
    expect(await accountOf(kind, to, { user: "bob" }, ann)).toBe(account);
    expect(await accountOf(kind, to, {}, ann)).toBe(account);
  });

  test("they receive no auth callout requests", async () => {
    const callout = new Callout();
    const leafnodes = "authorization { user: edge, password: e }";
    await using to = await AdmissionServer.start({ config: callout.config, leafnodes });
    callout.serve(to);
    const peer = await connected(kind.connect(to, { user: "edge", pass: "e" }));
    await peer.subscribe(">");
    await peer.subscribe(calloutSubject);
    await connected(client.connect(to, { user: "ann", pass: "tea" }));
    to.inside("$G").publish("data", "");
    expect((await peer.received()).filter((subject) => /AUTH|data/.test(subject))).toEqual([
      "data",
    ]);
  });
});

test.each([calloutSubject, "$SYS.REQ.*.>", "_INBOX.$AUTH.>"])(
  "a stream on %s stores no auth callout traffic",
  async (pattern) => {
    const callout = new Callout();
    await using to = await AdmissionServer.start(
      `${callout.config.replace("accounts { A {} }", "")}\njetstream { store_dir: "STORE" }`,
    );
    callout.serve(to, { more: { aud: "$G" } });
    const api = (subject: string, body: object): Promise<Claims> =>
      new Promise((resolve) =>
        to
          .inside("$G")
          .request(`$JS.API.STREAM.${subject}.T`, JSON.stringify(body), 15_000, (reply) =>
            resolve(JSON.parse(new TextDecoder().decode(reply?.body))),
          ),
      );
    const config = { name: "T", subjects: [pattern, "data"], no_ack: true, storage: "memory" };
    expect(await api("CREATE", config)).not.toHaveProperty("error");
    const peer = await connected(client.connect(to, { user: "ann", pass: "tea" }));
    await peer.publish("data");
    expect(await api("INFO", {})).toMatchObject({ state: { messages: 1 } });
  },
);

describe("a dashboard login through a proxy", () => {
  const proxied = { "x-forwarded-for": "192.0.2.1" };
  const key = createUser().getPublicKey();

  test.each([
    ["no users", "", {}],
    ["no users, with a password", "", userA],
    ["no_auth_user, with a JWT", `${withUser()}\nno_auth_user: a`, { jwt: "x" }],
    ["no_auth_user, with an nkey", `${withUser()}\nno_auth_user: a`, { nkey: "x" }],
    [
      "an nkey as no_auth_user",
      `authorization { users: [{ nkey: ${key} }] }\nno_auth_user: ${key}`,
      { nkey: key, sig: "x" },
    ],
    ["system users only", "accounts { $SYS { users: [{ user: s, password: s }] } }", { jwt: "x" }],
    ["a user without a password", "authorization { users: [{ user: a }] }", { user: "a" }],
  ])("must prove a secret: %s", async (_, config, fields) => {
    await using to = await AdmissionServer.start(config);
    expect(await logInToDashboard(to, fields, proxied)).toMatchObject({ status: 403 });
    expect(await logInToDashboard(to, fields)).toMatchObject({ status: 200 });
  });

  test("must prove a secret: default_sentinel", async () => {
    const operated = new Operated();
    await using to = await operated.start(
      {},
      {},
      `default_sentinel: ${operated.jwt({ bearer_token: true })}`,
    );
    expect(await logInToDashboard(to, { jwt: "x" }, proxied)).toMatchObject({ status: 403 });
    expect(await logInToDashboard(to, operated.user(), proxied)).toMatchObject({ status: 200 });
  });

  test("succeeds with the password of no_auth_user", async () => {
    await using to = await AdmissionServer.start(`${withUser()}\nno_auth_user: a`);
    expect(await logInToDashboard(to, userA, proxied)).toMatchObject({ status: 200 });
  });
});

test("parallel dashboard logins cannot try more passwords than the rate limit allows", async () => {
  await using to = await AdmissionServer.start(`authorization { user: a, password: "${bcrypt}" }`);
  const wrong = { user: "a", pass: "x" };
  for (let attempt = 0; attempt < 9; attempt++) {
    expect(await accountOf(dashboard, to, wrong)).toBeNull();
  }
  const begun = await Promise.all(
    Array.from({ length: 8 }, () => postToDashboard(to, "login", {})),
  );
  const results = await Promise.all(
    begun.map(({ body }) => postToDashboard(to, "login", { login: body["login"], ...wrong })),
  );
  expect(results.map(({ status }) => status).toSorted()).toEqual([401, ...Array(7).fill(429)]);
});
