// Tests what clients observe when account JWTs are updated or expire, and when the server restarts.

import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { createAccount, createUser } from "@nats-io/nkeys";
import {
  connect,
  credsAuthenticator,
  jwtAuthenticator,
  type NatsConnection,
} from "@nats-io/transport-node";
import { ServerProcess } from "../support/server-process.ts";
import { credentialsOf, signToken, TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";

const home = mkdtempSync(join(tmpdir(), "midge-operator-"));
afterAll(() => rmSync(home, { recursive: true, force: true }));

function login(server: ServerProcess, credentials: Uint8Array): Promise<NatsConnection> {
  const authenticator = credsAuthenticator(credentials);
  return connect({ servers: server.url, reconnect: false, authenticator });
}

async function push(system: NatsConnection, token: string): Promise<void> {
  const reply = await system.request("$SYS.REQ.CLAIMS.UPDATE", token, { timeout: 5000 });
  expect(reply.json()).toMatchObject({ data: { code: 200 } });
}

test("changes to permissions, imports and signing keys apply to open connections", async () => {
  const operator = new TestOperator();
  const [shop, web] = [operator.account("SHOP"), operator.account("WEB")];
  const resolver = `{ type: full, dir: "${join(home, "changing")}" }`;
  await using server = await ServerProcess.start({ config: operator.config({}, resolver) });
  const system = await login(server, operator.system.credentials());
  const role = createAccount();
  const signing = { signing_keys: [role.getPublicKey()] };
  await push(system, shop.token());
  await push(system, web.token(signing));

  const seller = await login(server, shop.credentials());
  const buyer = await login(server, web.credentials());
  const keys = createUser();
  const parts = { kind: "user", subject: keys.getPublicKey() };
  const nats = { subs: -1, data: -1, payload: -1, issuer_account: web.id };
  const temp = await login(server, credentialsOf(signToken(role, { ...parts, nats }), keys));
  seller.subscribe("price", { callback: (_, message) => void message.respond("3") });
  await seller.flush();
  await expect(buyer.request("price", "", { timeout: 300 })).rejects.toThrow();

  await push(system, shop.token({ exports: [{ subject: "price", type: "service" }] }));
  const imports = [{ subject: "price", account: shop.id, type: "service" }];
  await push(system, web.token({ ...signing, imports }));
  expect((await buyer.request("price")).string()).toBe("3");

  const permissions = { default_permissions: { pub: { deny: ["price"] } } };
  await push(system, web.token({ ...signing, ...permissions, imports }));
  await expect(buyer.request("price", "", { timeout: 300 })).rejects.toThrow();

  await push(system, web.token({ imports }));
  await temp.closed();
  await push(system, web.token({ imports, limits: { conn: 0 } }));
  await buyer.closed();
  await Promise.all([system.close(), seller.close()]);
});

test("a changed role applies to the users that have it", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const resolver = `{ type: full, dir: "${join(home, "roles")}" }`;
  await using server = await ServerProcess.start({ config: operator.config({}, resolver) });
  const system = await login(server, operator.system.credentials());
  const role = createAccount();
  const tokenWith = (template: Record<string, unknown>): string => {
    const scope = { kind: "user_scope", key: role.getPublicKey(), role: "r", template };
    return account.token({ signing_keys: [scope] });
  };
  await push(system, tokenWith({ pub: { allow: ["a"] }, sub: { allow: [">"] } }));
  const keys = createUser();
  const parts = {
    kind: "user",
    subject: keys.getPublicKey(),
    nats: { issuer_account: account.id },
  };
  const client = await login(server, credentialsOf(signToken(role, parts), keys));
  const heard: string[] = [];
  client.subscribe(">", { callback: (_, message) => void heard.push(message.subject) });
  const publish = async (): Promise<void> => {
    client.publish("a");
    client.publish("b");
    await client.flush();
  };
  await publish();
  await push(system, tokenWith({ pub: { allow: ["b"] }, sub: { allow: [">"] } }));
  await publish();
  expect(heard).toEqual(["a", "b"]);
  await push(system, tokenWith({ subs: 0 }));
  expect(String(await client.closed())).toMatch(/subscriptions/i);
  await system.close();
});

test("a role that stops allowing bearer tokens closes the connections that signed no nonce", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const resolver = `{ type: full, dir: "${join(home, "bearers")}" }`;
  await using server = await ServerProcess.start({ config: operator.config({}, resolver) });
  await using system = await login(server, operator.system.credentials());
  const role = createAccount();
  const tokenWith = (template: Record<string, unknown>): string => {
    const scope = { kind: "user_scope", key: role.getPublicKey(), role: "r", template };
    return account.token({ signing_keys: [scope] });
  };
  await push(system, tokenWith({ bearer_token: true }));
  const keys = createUser();
  const nats = { issuer_account: account.id };
  const token = signToken(role, { kind: "user", subject: keys.getPublicKey(), nats });
  const authenticator = jwtAuthenticator(token);
  const unsigned = [
    await connect({ servers: server.url, reconnect: false, authenticator }),
    await login(server, credentialsOf(token, createUser())),
  ];
  await using signed = await login(server, credentialsOf(token, keys));
  await push(system, tokenWith({ bearer_token: true, pub: { deny: ["a"] } }));
  await Promise.all(unsigned.map((client) => client.flush()));
  await push(system, tokenWith({}));
  for (const client of unsigned) {
    expect(String(await client.closed())).toMatch(/authorization/i);
  }
  await signed.flush();
});

test("an account's connections are closed when it expires", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const exp = Math.floor(Date.now() / 1000) + 4;
  const config = operator.config({ [account.id]: account.token({}, { exp }) });
  await using server = await ServerProcess.start({ config });
  const client = await login(server, account.credentials());
  expect(String(await client.closed())).toMatch(/expired/i);
  await expect(login(server, account.credentials())).rejects.toThrow(/authorization/i);
});

test("an account's streams are loaded at startup, before any user connects and whatever its limits", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const limits = { disk_storage: 2 ** 50, mem_storage: -1, streams: 2, consumer: -1 };
  const tokens = { [account.id]: account.token({ limits }) };
  const streams = `jetstream { store_dir: "${join(home, "js")}" }\n`;
  const config = `${operator.config(tokens)}${streams}`;
  {
    await using server = await ServerProcess.start({ config });
    const client = await login(server, account.credentials());
    const manager = await jetstreamManager(client);
    await manager.streams.add({ name: "ONE", subjects: ["one"] });
    await manager.streams.add({ name: "TWO", subjects: ["two"] });
    await expect(manager.streams.add({ name: "THREE", subjects: ["three"] })).rejects.toThrow();
    await client.close();
  }
  await using server = await ServerProcess.start({ config, monitoring: true });
  const page = await waitUntil("the streams", async () => {
    const response = await fetch(`http://127.0.0.1:${server.monitoringPort}/jsz`);
    const found: unknown = await response.json();
    return JSON.stringify(found).includes('"streams":2') ? found : null;
  });
  expect(page).toMatchObject({ streams: 2 });
});

test("tiered limits are reported per tier, and apply to streams with that number of replicas", async () => {
  const operator = new TestOperator();
  const [account, other] = [operator.account("A"), operator.account("B")];
  const single = { disk_storage: 1_048_576, streams: 1, consumer: -1 };
  const triple = { disk_storage: 2_097_152, streams: 5 };
  const tokens = {
    [account.id]: account.token({ limits: { tiered_limits: { R1: single, R3: triple } } }),
    [other.id]: other.token({ limits: { tiered_limits: { R3: triple } } }),
  };
  const config = `${operator.config(tokens)}jetstream { store_dir: "${join(home, "tiers")}" }\n`;
  await using server = await ServerProcess.start({ config, monitoring: true });
  const client = await login(server, account.credentials());
  const manager = await jetstreamManager(client);
  await manager.streams.add({ name: "ONE", subjects: ["one"] });
  const info = await manager.getAccountInfo();
  expect(info).toMatchObject({ streams: 1, limits: { max_storage: 0, max_streams: 0 } });
  expect(info.tiers).toMatchObject({
    R1: { streams: 1, limits: { max_storage: 1_048_576, max_streams: 1, max_ack_pending: -1 } },
    R3: { streams: 0, limits: { max_storage: 2_097_152, max_streams: 5 } },
  });
  const two = { name: "TWO", subjects: ["two"] };
  await expect(manager.streams.add(two)).rejects.toThrow("maximum number of streams reached");
  await expect(manager.streams.add({ ...two, num_replicas: 3 })).rejects.toThrow("replicas > 1");
  await client.close();
  const without = await login(server, other.credentials());
  const none = "no JetStream default or applicable tiered limit present";
  await expect((await jetstreamManager(without)).streams.add(two)).rejects.toThrow(none);
  await without.close();
  expect(server.log()).not.toContain("no effect");
  const page = await server.page("/jsz?accounts=1");
  expect(page["account_details"]).toContainEqual(
    expect.objectContaining({ name: "A", id: account.id, reserved_storage: 0 }),
  );
});
