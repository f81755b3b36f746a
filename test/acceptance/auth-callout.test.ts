// Tests auth callout with a service that responds in plaintext, encrypted, slowly, not at all, or
// with invalid data.

import { describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createAccount, createCurve, createServer, createUser, type KeyPair } from "@nats-io/nkeys";
import {
  type ConnectionOptions,
  connect,
  credsAuthenticator,
  type Msg,
  type NatsConnection,
} from "@nats-io/transport-node";
import { connectAsync } from "mqtt";
import { leafnodePortOf } from "../support/leafnode-pair.ts";
import { startMqttServer } from "../support/mqtt-server.ts";
import { RawClient } from "../support/raw-client.ts";
import { ServerProcess } from "../support/server-process.ts";
import { signToken, TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";

interface Request {
  readonly iss: string;
  readonly sub: string;
  readonly aud: string;
  readonly nats: {
    readonly user_nkey: string;
    readonly server_id: { readonly id: string; readonly xkey?: string };
    readonly connect_opts: {
      readonly user?: string;
      readonly pass?: string;
      readonly auth_token?: string;
    };
    readonly client_info: {
      readonly user?: string;
      readonly host: string;
      readonly kind: string;
      readonly type: string;
    };
  };
}

type Answer = { readonly jwt: string } | { readonly error: string };

const refused = /authorization violation/i;
const subject = "$SYS.REQ.USER.AUTH";

async function attempt(server: ServerProcess, options: ConnectionOptions): Promise<string> {
  try {
    const connection = await connect({ servers: server.url, reconnect: false, ...options });
    await connection.close();
    return "in";
  } catch (error) {
    return String(error);
  }
}

function claimsOf(token: string): Request {
  return JSON.parse(Buffer.from(token.split(".")[1] ?? "", "base64url").toString());
}

/** Wraps the service's result in the response to an authorization request. */
function respond(issuer: KeyPair, { nats }: Request, answer: Answer): string {
  return signToken(issuer, {
    kind: "authorization_response",
    subject: nats.user_nkey,
    nats: answer,
    more: { aud: nats.server_id.id },
  });
}

function userToken(issuer: KeyPair, request: Request, account: string, nats = {}): string {
  return signToken(issuer, {
    kind: "user",
    subject: request.nats.user_nkey,
    nats,
    more: { aud: account, name: request.nats.connect_opts.user ?? "" },
  });
}

describe("an auth callout in the configuration", () => {
  const issuer = createAccount();
  const config = (more = "", timeout = 1): string => `
    accounts {
      AUTH { users: [ { user: auth, password: a } ] }
      APP {}
    }
    authorization {
      timeout: ${timeout}
      auth_callout { issuer: ${issuer.getPublicKey()}, account: AUTH, auth_users: [ auth ] ${more} }
    }`;

  function decide(request: Request): string | null {
    const { user, pass } = request.nats.connect_opts;
    switch (user) {
      case "silent":
        return null;
      case "odd":
        return "nonsense";
      case "stranger":
        return respond(issuer, request, { jwt: userToken(createAccount(), request, "APP") });
      case "lost":
        return respond(issuer, request, { jwt: userToken(issuer, request, "NOWHERE") });
      case "neighbour":
        return respond(issuer, request, { jwt: userToken(issuer, request, "AUTH") });
      case "elsewhere": {
        const server_id = { ...request.nats.server_id, id: createServer().getPublicKey() };
        const other = { ...request, nats: { ...request.nats, server_id } };
        return respond(issuer, other, { jwt: userToken(issuer, request, "APP") });
      }
      case "replayed": {
        const other = {
          ...request,
          nats: { ...request.nats, user_nkey: createUser().getPublicKey() },
        };
        return respond(issuer, request, { jwt: userToken(issuer, other, "APP") });
      }
      default: {
        const nats = { pub: { allow: ["app.>"] }, sub: { allow: ["app.>", "_INBOX.>"] } };
        return pass === "right"
          ? respond(issuer, request, { jwt: userToken(issuer, request, "APP", nats) })
          : respond(issuer, request, { error: "wrong password" });
      }
    }
  }

  test("keeps the MQTT sessions of users with the same name apart", async () => {
    await using server = await startMqttServer(
      config("", 10).replace("APP {}", "APP { jetstream: enabled }"),
    );
    const responder = await connect({
      servers: server.process.url,
      user: "auth",
      pass: "a",
      reconnect: false,
    });
    responder.subscribe(subject, {
      callback: (_, message) => {
        const request = claimsOf(message.string());
        const nats = { sub: { allow: ["news"] }, tags: ["midge:confined"] };
        const more = { aud: "APP", name: "device" };
        const jwt = signToken(issuer, {
          kind: "user",
          subject: request.nats.user_nkey,
          nats,
          more,
        });
        message.respond(respond(issuer, request, { jwt }));
      },
    });
    await responder.flush();
    const visit = async (username: string): Promise<string> => {
      const options = {
        username,
        password: "p",
        clientId: "phone",
        clean: false,
        reconnectPeriod: 0,
      };
      const client = await connectAsync(`mqtt://127.0.0.1:${server.port}`, options);
      await client.subscribeAsync("news", { qos: 1 });
      await client.endAsync();
      return "in";
    };
    expect(await visit("ann")).toBe("in");
    expect(await visit("bob").catch(String)).toContain("Not authorized");
    expect(await visit("ann")).toBe("in");
    await responder.close();
  });

  test("can have the single user of the authorization block as its service", async () => {
    const callout = `auth_callout { issuer: ${issuer.getPublicKey()}, auth_users: [ auth ] }`;
    await using server = await ServerProcess.start({
      config: `authorization { user: auth, password: a, ${callout} }`,
    });
    expect(await attempt(server, { user: "auth", pass: "a" })).toBe("in");
    expect(await attempt(server, { user: "ann", pass: "a" })).toMatch(refused);
  });

  test("publishes the reason for a rejection in the service's account", async () => {
    await using server = await ServerProcess.start({ config: config("", 10) });
    const service = await connect({ servers: server.url, user: "auth", pass: "a" });
    service.subscribe(subject, {
      callback: (_, message) => void message.respond(decide(claimsOf(message.string())) ?? ""),
    });
    const events = service.subscribe("$SYS.ACCOUNT.CLIENT.AUTH.ERR", { max: 1 });
    await service.flush();
    expect(await attempt(server, { user: "ann", pass: "wrong" })).toMatch(refused);
    const [event] = await Array.fromAsync(events);
    expect(event?.json<object>()).toMatchObject({
      client: { acc: "AUTH", user: "ann" },
      reason: expect.stringContaining("wrong password"),
    });
    await service.close();
  });

  test("is asked about the no_auth_user, also without CONNECT, but never about its own user", async () => {
    const withGuest = config("", 10).replace(
      "APP {}",
      "APP { users: [{ user: guest, password: right }] }",
    );
    await using server = await ServerProcess.start({ config: `no_auth_user: guest${withGuest}` });
    await using service = await connect({ servers: server.url, user: "auth", pass: "a" });
    const asked: unknown[] = [];
    service.subscribe(subject, {
      callback: (_, message) => {
        const request = claimsOf(message.string());
        asked.push(request.nats.connect_opts.user);
        message.respond(decide(request) ?? "");
      },
    });
    await service.flush();
    expect(await attempt(server, { user: "auth", pass: "right" })).toMatch(refused);
    expect(await attempt(server, {})).toBe("in");
    using client = await RawClient.open(server.port, null);
    client.send("SUB app.a 1\r\nPUB app.a 2\r\nhi\r\n");
    await client.until("MSG app.a 1 2", 15_000);
    expect(asked).toEqual(["guest", "guest"]);
  });

  test("is asked about a leaf node that is configured outside allowed_accounts, but does not lock it out", async () => {
    const users = "{ user: ann, password: p }, { user: silent, password: p }";
    const accounts = config(", allowed_accounts: [APP]", 30).replace(
      "APP {}",
      `APP { users: [{ user: inside, password: p }] }\nEDGE { users: [${users}] }`,
    );
    await using server = await ServerProcess.start({
      config: `${accounts}\nleafnodes { listen: "127.0.0.1:-1", compression: off, authorization { timeout: 30 } }`,
      monitoring: true,
    });
    await using service = await connect({ servers: server.url, user: "auth", pass: "a" });
    const asked: unknown[] = [];
    service.subscribe(subject, {
      callback: (_, message) => {
        const request = claimsOf(message.string());
        asked.push(request.nats.connect_opts.user);
        const answer = decide(request);
        if (answer !== null) {
          message.respond(answer);
        }
      },
    });
    await service.flush();
    const port = await leafnodePortOf(server);
    const logIn = async (user: string, pass: string, expected: string): Promise<void> => {
      using leaf = await RawClient.open(port, null);
      leaf.send(`CONNECT ${JSON.stringify({ user, pass, name: user })}\r\n`);
      await leaf.until(expected, 15_000);
    };
    await logIn("ann", "p", '"remote_account":"EDGE"');
    await logIn("silent", "p", '"remote_account":"EDGE"');
    await logIn("ann", "wrong", "Authorization Violation");
    await logIn("inside", "p", "Authorization Violation");
    await logIn("stranger", "right", "Authorization Violation");
    await service.flush();
    expect(asked).toEqual(["ann", "silent", "ann", "inside", "stranger"]);
    await waitUntil("the warning", () => server.log().includes("is not in allowed_accounts"));
  });

  test("keeps its clients after a reload, unless the server's tags changed", async () => {
    await using server = await ServerProcess.start({ config: config("", 10) });
    await using service = await connect({ servers: server.url, user: "auth", pass: "a" });
    service.subscribe(subject, {
      callback: (_, message) => void message.respond(decide(claimsOf(message.string())) ?? ""),
    });
    await service.flush();
    const ann = await connect({
      servers: server.url,
      user: "ann",
      pass: "right",
      reconnect: false,
    });
    const reload = (more: string): void => {
      writeFileSync(join(server.directory, "server.conf"), more + config("", 10));
      server.signal("SIGHUP");
    };
    reload("ping_max: 5");
    await waitUntil("the reload", () => server.log().includes("Reloaded server"), 15_000);
    await ann.flush();
    reload("server_tags: [moved]");
    await ann.closed();
    expect(server.log()).toContain('authentication error - User "ann"');
  });

  test("accepts only the clients that the service approves, as the user it names", async () => {
    await using server = await ServerProcess.start({ config: config() });
    expect(await attempt(server, { user: "ann", pass: "right" })).toMatch(refused);
    const service = await connect({ servers: server.url, user: "auth", pass: "a" });
    const requests: Request[] = [];
    service.subscribe(subject, {
      callback: (_, message) => {
        const request = claimsOf(message.string());
        requests.push(request);
        const answer = decide(request);
        if (answer !== null) {
          message.respond(answer);
        }
      },
    });
    await service.flush();
    const waiting = attempt(server, { user: "silent", pass: "x" });
    const ann = await connect({ servers: server.url, user: "ann", pass: "right" });
    expect(requests.at(-1)).toMatchObject({
      aud: "nats-authorization-request",
      sub: issuer.getPublicKey(),
      nats: {
        connect_opts: { user: "ann", pass: "right" },
        client_info: { host: "127.0.0.1", kind: "Client", type: "nats" },
      },
    });
    const info = await ann.request("$SYS.REQ.USER.INFO").catch(String);
    expect(String(info)).toMatch(/permission/i);
    for (const user of ["ann", "odd", "stranger", "lost", "replayed", "elsewhere"]) {
      expect(await attempt(server, { user, pass: "wrong" })).toMatch(refused);
    }
    expect(await attempt(server, { user: "auth", pass: "wrong" })).toMatch(refused);
    expect(await waiting).toMatch(/authorization|authentication/i);
    // A client must not be able to impersonate the server's authorization requests.
    const errors = new Promise<string>((resolve) => {
      void (async (): Promise<void> => {
        for await (const status of service.status()) {
          if (status.type === "error") {
            resolve(status.error.message);
          }
        }
      })();
    });
    service.publish(subject, "x");
    expect(await errors).toMatch(/publish/i);
    await Promise.all([ann.close(), service.close()]);
    expect(server.log()).toContain("wrong password");
    expect(server.log()).toContain("auth callout response is not for server");
    expect(server.log()).not.toContain("eyJ");
  });

  test("sends requests only to the service, whichever other users are in its account", async () => {
    await using server = await ServerProcess.start({ config: config() });
    await using service = await connect({ servers: server.url, user: "auth", pass: "a" });
    service.subscribe(subject, {
      callback: (_, message) => void message.respond(decide(claimsOf(message.string())) ?? ""),
    });
    await service.flush();
    await using neighbour = await connect({ servers: server.url, user: "neighbour", pass: "x" });
    const heard: string[] = [];
    neighbour.subscribe(">", { callback: (_, message) => void heard.push(message.subject) });
    const refusal = Promise.withResolvers<unknown>();
    neighbour.subscribe(subject, { callback: (error) => refusal.resolve(error) });
    expect(String(await refusal.promise)).toMatch(/permission/i);
    expect(await attempt(server, { user: "ann", pass: "right" })).toBe("in");
    service.publish("later");
    await service.flush();
    await neighbour.flush();
    expect(heard).toEqual(["later"]);
  });

  test("accepts responses only from the service, even if another user knows the reply subject", async () => {
    await using server = await ServerProcess.start({ config: config("", 10) });
    await using service = await connect({ servers: server.url, user: "auth", pass: "a" });
    const questions = service.subscribe(subject)[Symbol.asyncIterator]();
    await service.flush();
    const entering = connect({ servers: server.url, user: "neighbour", pass: "x" });
    const first: Msg = (await questions.next()).value;
    first.respond(decide(claimsOf(first.string())) ?? "");
    await using neighbour = await entering;
    const outcome = attempt(server, { user: "ann", pass: "right" });
    const second: Msg = (await questions.next()).value;
    neighbour.publish(second.reply ?? "", "no");
    await neighbour.flush();
    second.respond(decide(claimsOf(second.string())) ?? "");
    expect(await outcome).toBe("in");
    expect(second.reply).toMatch(/^_INBOX\.\$AUTH\.\w{22}$/);
  });

  test.each(['publish: "_INBOX.>"', "allow_responses: true"])(
    "can be answered by a service whose permissions allow only %s",
    async (permission) => {
      const limited = config().replace("password: a", `password: a, permissions { ${permission} }`);
      await using server = await ServerProcess.start({ config: limited });
      await using service = await connect({ servers: server.url, user: "auth", pass: "a" });
      service.subscribe(subject, {
        callback: (_, message) => void message.respond(decide(claimsOf(message.string())) ?? ""),
      });
      await service.flush();
      expect(await attempt(server, { user: "ann", pass: "right" })).toBe("in");
    },
  );

  test("reaches a service on another server of the cluster", async () => {
    const cluster = (routes: string): string =>
      `${config("", 10)}\ncluster { name: c, listen: "127.0.0.1:-1", routes: [${routes}] }`;
    await using one = await ServerProcess.start({ config: cluster("") });
    await using service = await connect({ servers: one.url, user: "auth", pass: "a" });
    service.subscribe(subject, {
      callback: (_, message) => void message.respond(decide(claimsOf(message.string())) ?? ""),
    });
    await service.flush();
    const route = `"nats://127.0.0.1:${one.clusterPort}"`;
    await using other = await ServerProcess.start({ config: cluster(route) });
    const login = (): Promise<string> => attempt(other, { user: "ann", pass: "right" });
    await waitUntil("the route", async () => ((await login()) === "in" ? true : null));
    for (let times = 0; times < 20; times++) {
      expect(await login()).toBe("in");
    }
  });

  test.each([
    [false, refused],
    [true, /^in$/],
  ])(
    "accepts a response that another key signed only if it is encrypted: %p",
    async (isSealed, outcome) => {
      const curve = createCurve();
      const more = `, xkey: ${curve.getPublicKey()}`;
      await using server = await ServerProcess.start({ config: config(more, 10) });
      const service = await connect({ servers: server.url, user: "auth", pass: "a" });
      service.subscribe(subject, {
        callback: (_, message) => {
          const sender = message.headers?.get("Nats-Server-Xkey") ?? "";
          const request = claimsOf(
            new TextDecoder().decode(curve.open(message.data, sender) ?? undefined),
          );
          const answer = respond(createAccount(), request, {
            jwt: userToken(issuer, request, "APP"),
          });
          message.respond(isSealed ? curve.seal(new TextEncoder().encode(answer), sender) : answer);
        },
      });
      await service.flush();
      expect(await attempt(server, { user: "ann", pass: "right" })).toMatch(outcome);
      await service.close();
    },
  );

  test("is encrypted to the service's xkey", async () => {
    const curve = createCurve();
    const more = `, xkey: ${curve.getPublicKey()}`;
    await using server = await ServerProcess.start({ config: config(more, 10) });
    const service = await connect({ servers: server.url, user: "auth", pass: "a" });
    service.subscribe(subject, {
      callback: (_, message) => {
        const sender = message.headers?.get("Nats-Server-Xkey") ?? "";
        const opened = new TextDecoder().decode(curve.open(message.data, sender) ?? undefined);
        const answer = decide(claimsOf(opened)) ?? "";
        message.respond(curve.seal(new TextEncoder().encode(answer), sender));
      },
    });
    await service.flush();
    expect(await attempt(server, { user: "ann", pass: "right" })).toBe("in");
    expect(await attempt(server, { user: "ann", pass: "wrong" })).toMatch(refused);
    await service.close();
  });
});

test("in operator mode an account calls its own auth service, which can place users in other accounts", async () => {
  const operator = new TestOperator();
  const [home, target, closed] = ["HOME", "TARGET", "CLOSED"].map((name) => operator.account(name));
  if (!(home && target && closed)) {
    throw new Error("three accounts");
  }
  const serviceUser = createUser();
  const authorization = { auth_users: [serviceUser.getPublicKey()], allowed_accounts: [target.id] };
  const config = operator.config({
    [home.id]: home.token({ authorization }),
    [target.id]: target.token(),
    [closed.id]: closed.token(),
  });
  await using server = await ServerProcess.start({ config });
  const by = (credentials: Uint8Array, more: ConnectionOptions = {}): Promise<NatsConnection> => {
    const authenticator = credsAuthenticator(credentials);
    return connect({ servers: server.url, reconnect: false, ...more, authenticator });
  };
  let goesTo = target;
  const service = await by(home.credentials({}, {}, serviceUser));
  service.subscribe(subject, {
    callback: (_, message) => {
      const request = claimsOf(message.string());
      const account = goesTo;
      const limits = { subs: -1, data: -1, payload: -1 };
      const parts = { kind: "user", subject: request.nats.user_nkey, nats: limits };
      message.respond(respond(home.keys, request, { jwt: signToken(account.keys, parts) }));
    },
  });
  await service.flush();
  const sentinel = home.credentials({ pub: { deny: [">"] }, sub: { deny: [">"] } });
  const user = await by(sentinel);
  const answer = await user.request("$SYS.REQ.USER.INFO");
  expect(answer.json()).toMatchObject({ data: { account: target.id, account_name: "TARGET" } });
  goesTo = closed;
  await expect(by(sentinel)).rejects.toThrow(/authorization/i);
  await Promise.all([user.close(), service.close()]);
});

test("in operator mode a client without a JWT reaches the auth service through the default sentinel", async () => {
  const operator = new TestOperator();
  const [home, other] = [operator.account("HOME"), operator.account("OTHER")];
  const serviceUser = createUser();
  const authorization = { auth_users: [serviceUser.getPublicKey()] };
  const sentinel = signToken(home.keys, {
    kind: "user",
    subject: createUser().getPublicKey(),
    nats: { bearer_token: true, pub: { deny: [">"] }, sub: { deny: [">"] } },
  });
  const tokens = { [home.id]: home.token({ authorization }), [other.id]: other.token() };
  const config = `${operator.config(tokens)}
    default_sentinel: ${sentinel}
    resolver_pinned_accounts: [ ${home.id} ]`;
  await using server = await ServerProcess.start({ config, monitoring: true });
  const authenticator = credsAuthenticator(home.credentials({}, {}, serviceUser));
  const service = await connect({ servers: server.url, authenticator });
  let askedAbout: string | undefined;
  service.subscribe(subject, {
    callback: (_, message) => {
      const request = claimsOf(message.string());
      const { auth_token: token } = request.nats.connect_opts;
      askedAbout = request.nats.client_info.user;
      const parts = { kind: "user", subject: request.nats.user_nkey };
      const answer =
        token === "from elsewhere"
          ? { jwt: signToken(home.keys, parts) }
          : { error: "unknown token" };
      message.respond(respond(home.keys, request, answer));
    },
  });
  await service.flush();
  expect(await attempt(server, { token: "from elsewhere" })).toBe("in");
  expect(await attempt(server, { token: "x" })).toMatch(refused);
  expect(await attempt(server, {})).toMatch(refused);
  expect(await attempt(server, { user: "ann", pass: "x" })).toMatch(refused);
  expect(askedAbout).toBe("ann");
  const unpinned = credsAuthenticator(other.credentials());
  expect(await server.page("/varz")).not.toHaveProperty("pinned_account_fails");
  expect(await attempt(server, { authenticator: unpinned })).toMatch(refused);
  expect(await server.page("/varz")).toHaveProperty("pinned_account_fails", 1);
  await service.close();
});

test("in operator mode a response must be signed by a key of the service's account", async () => {
  const operator = new TestOperator();
  const home = operator.account("HOME");
  const [serviceUser, listed, scoped] = [createUser(), createAccount(), createAccount()];
  const scope = { kind: "user_scope", key: scoped.getPublicKey(), role: "r", template: {} };
  const token = home.token({
    authorization: { auth_users: [serviceUser.getPublicKey()] },
    signing_keys: [listed.getPublicKey(), scope],
  });
  await using server = await ServerProcess.start({ config: operator.config({ [home.id]: token }) });
  const authenticator = credsAuthenticator(home.credentials({}, {}, serviceUser));
  const service = await connect({ servers: server.url, authenticator });
  let signer = listed;
  service.subscribe(subject, {
    callback: (_, message) => {
      const request = claimsOf(message.string());
      const jwt = userToken(home.keys, request, "", { subs: -1, data: -1, payload: -1 });
      const answer = { jwt, issuer_account: home.id };
      message.respond(respond(signer, request, answer));
    },
  });
  await service.flush();
  const outcomes: string[] = [];
  for (signer of [listed, scoped, createAccount()]) {
    outcomes.push(await attempt(server, { authenticator: credsAuthenticator(home.credentials()) }));
  }
  expect(outcomes).toEqual(["in", "in", expect.stringMatching(refused)]);
  await service.close();
});
