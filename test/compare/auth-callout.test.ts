// Compares with nats-server which connections an auth callout service is asked about, what it is
// told, and the outcome.

import { expect, test } from "bun:test";
import { createAccount, createUser } from "@nats-io/nkeys";
import { connect } from "@nats-io/transport-node";
import { leafnodePortOf } from "../support/leafnode-pair.ts";
import { RawClient } from "../support/raw-client.ts";
import { connectPacket, RawMqtt } from "../support/raw-mqtt.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { signToken } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const limitMillis = 30_000;
const issuer = createAccount();
const userKey = createUser().getPublicKey();
const userJwt = signToken(createAccount(), { kind: "user", subject: userKey });

const config = `server_name: same
jetstream { store_dir: data }
mqtt { listen: "127.0.0.1:-1" }
leafnodes { listen: "127.0.0.1:-1", compression: off }
no_auth_user: guest
accounts {
  AUTH { users: [{ user: auth, password: a }] }
  APP { jetstream: enabled, users: [{ user: guest, password: g }, { user: app, password: a }] }
  OWN { users: [{ user: own, password: o }] }
}
authorization {
  timeout: 30
  auth_callout { issuer: ${issuer.getPublicKey()}, account: AUTH, auth_users: [auth], allowed_accounts: [APP] }
}`;

interface Ports {
  readonly client: number;
  readonly leaf: number;
  readonly mqtt: number;
}

/** Resolves to whether the connection was accepted. */
type Login = (ports: Ports) => Promise<boolean>;

function sending(port: "client" | "leaf", fields: object | null): Login {
  return async (ports) => {
    using client = await RawClient.open(ports[port], null);
    const first = fields === null ? "" : `CONNECT ${JSON.stringify(fields)}\r\n`;
    client.send(`${first}PING\r\n`);
    await waitUntil("the result", () => /PONG|-ERR/.test(client.received), limitMillis);
    return client.received.includes("PONG");
  };
}

function mqtt(fields: Parameters<typeof connectPacket>[1]): Login {
  return async (ports) => {
    using device = await RawMqtt.open(ports.mqtt);
    device.send(connectPacket("device", fields));
    return (await device.next())?.endsWith("\0") ?? false;
  };
}

const program = { name: "n", lang: "l", version: "1", protocol: 1 };
const logins: Readonly<Record<string, Login>> = {
  "a configured user": sending("client", { user: "app", pass: "a", ...program }),
  "an unknown user": sending("client", { user: "stranger", pass: "s" }),
  "a rejected user": sending("client", { user: "bad", pass: "b" }),
  "the service's user": sending("client", { user: "auth", pass: "a" }),
  "the service's user with a wrong password": sending("client", { user: "auth", pass: "x" }),
  "a user of another account": sending("client", { user: "own", pass: "o" }),
  "that user with a wrong password": sending("client", { user: "own", pass: "x" }),
  "a token": sending("client", { auth_token: "t" }),
  "an nkey": sending("client", { nkey: userKey }),
  "no credentials": sending("client", {}),
  "no CONNECT": sending("client", null),
  "a leaf node": sending("leaf", { user: "stranger", pass: "s", name: "edge", version: "2.15.0" }),
  "a leaf node of another account": sending("leaf", { user: "own", pass: "o", name: "edge2" }),
  "a rejected leaf node": sending("leaf", { user: "bad", pass: "b", name: "edge3" }),
  "an MQTT user": mqtt({ user: "stranger", password: "s" }),
  "an MQTT client with a JWT": mqtt({ user: "u", password: userJwt }),
  "an MQTT client without credentials": mqtt({}),
  "a rejected MQTT user": mqtt({ user: "bad", password: "b" }),
};

async function observe(command: readonly string[]): Promise<object> {
  await using server = await ServerProcess.start({ command, config, limitMillis });
  const form = /Listening for MQTT clients on \S*:(\d+)/;
  const ports = {
    client: server.port,
    leaf: await leafnodePortOf(server),
    mqtt: Number(await waitUntil("the MQTT port", () => form.exec(server.log())?.[1] ?? null)),
  };
  const service = await connect({ servers: server.url, user: "auth", pass: "a" });
  const requests: object[] = [];
  const events: object[] = [];
  service.subscribe("$SYS.REQ.USER.AUTH", {
    callback: (_error, message) => {
      const { nats } = JSON.parse(
        Buffer.from(message.string().split(".")[1] ?? "", "base64url").toString(),
      );
      const { user_nkey: subject, server_id, client_info, connect_opts } = nats;
      requests.push({ client_info: { ...client_info, id: 0 }, connect_opts });
      const unlimited = { subs: -1, data: -1, payload: -1 };
      const jwt = signToken(issuer, {
        kind: "user",
        subject,
        nats: unlimited,
        more: { aud: "APP" },
      });
      const result = connect_opts.user === "bad" ? { error: "no" } : { jwt };
      const more = { aud: server_id.id };
      message.respond(
        signToken(issuer, { kind: "authorization_response", subject, nats: result, more }),
      );
    },
  });
  service.subscribe("$SYS.ACCOUNT.CLIENT.AUTH.ERR", {
    callback: (_error, message) => {
      const { client, reason } = JSON.parse(message.string());
      const { acc, user, kind, client_type, client_id } = client;
      events.push({ acc, user, kind, client_type, client_id, reason });
    },
  });
  await service.flush();
  const seen: Record<string, object> = {};
  for (const [name, login] of Object.entries(logins)) {
    const isAccepted = await login(ports);
    await waitUntil(`the event for ${name}`, () => isAccepted || events.length > 0, limitMillis);
    seen[name] = { isAccepted, requests: requests.splice(0), events: events.splice(0) };
  }
  await service.close();
  return seen;
}

test.skipIf(!hasReference)(
  `an auth callout service receives the requests and events that nats-server sends${skipNote}`,
  async () => {
    const theirs = await observe(referenceCommand);
    expect(await observe(serverCommand())).toEqual(theirs);
  },
  4 * limitMillis,
);
