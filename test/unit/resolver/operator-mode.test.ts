import { expect, test } from "bun:test";
import { createAccount, createOperator, createUser } from "@nats-io/nkeys";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { loadOptionsFromText } from "../../../src/config/load.ts";
import type { Options } from "../../../src/config/options/options.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import type { Host } from "../../../src/ports/host.ts";
import { OperatorMode } from "../../../src/resolver/operator-mode.ts";
import { Server } from "../../../src/server/server.ts";
import { credentialsOf, signToken, TestAccount, TestOperator } from "../../support/tokens.ts";
import { registryOf } from "../accounts/account-options.ts";
import { fileName, memoryPorts } from "../config/loading.ts";

const hourSeconds = 3600;

function hostAhead(aheadMillis: () => number): Host {
  const bun = new BunHost();
  const { fabricModule, checksumModule, fabricBytes } = bun;
  const clock = {
    wallMillis: () => bun.clock.wallMillis() + aheadMillis(),
    wallNanos: () => bun.clock.wallNanos() + BigInt(aheadMillis()) * 1_000_000n,
    monotonicMillis: () => bun.clock.monotonicMillis(),
  };
  return { ...bun, fabricModule, checksumModule, fabricBytes, log: new SilentLog(), clock };
}

function optionsOf(operator: string, accounts: Readonly<Record<string, string>>): Options {
  const text = `listen: "127.0.0.1:-1"
    http: "127.0.0.1:-1"
    operator: ${operator}
    resolver: MEMORY
    resolver_preload: ${JSON.stringify(accounts)}`;
  return loadOptionsFromText(text, fileName, memoryPorts({})).options;
}

function login(server: Server, credentials: Uint8Array): Promise<NatsConnection> {
  const authenticator = credsAuthenticator(credentials);
  return connect({ servers: `127.0.0.1:${server.clientPort}`, reconnect: false, authenticator });
}

function lasting({ keys, system }: TestOperator, hours: number): string {
  const more = { exp: Math.floor(Date.now() / 1000) + hours * hourSeconds };
  const nats = { system_account: system.id };
  return signToken(keys, { kind: "operator", subject: keys.getPublicKey(), nats, more });
}

test("an expired operator accepts no new clients until a reload renews it", async () => {
  const operator = new TestOperator();
  const [account, system] = [operator.account("A"), operator.system];
  const tokens = { [account.id]: account.token(), [system.id]: system.token() };
  let token = lasting(operator, 1);
  let aheadMillis = 0;
  const read = (): Options => optionsOf(token, tokens);
  const server = new Server(
    read(),
    hostAhead(() => aheadMillis),
    function* () {
      yield;
      return read();
    },
  );
  await server.start();
  await using ending = new AsyncDisposableStack();
  ending.defer(() => server.stop());
  const health = (query: string): Promise<Response> =>
    fetch(`http://127.0.0.1:${server.monitorPort}/healthz${query}`);
  await using early = await login(server, system.credentials());
  await (await login(server, account.credentials())).close();
  expect((await health("?operators-valid=true")).status).toBe(200);

  aheadMillis = 2 * hourSeconds * 1000;
  await expect(login(server, account.credentials())).rejects.toThrow(/authorization/i);
  const update = `$SYS.REQ.ACCOUNT.${account.id}.CLAIMS.UPDATE`;
  expect((await early.request(update, account.token())).string()).toContain("JWT expired at");
  const unhealthy = await health("?operators-valid=true");
  expect([unhealthy.status, (await health("")).status]).toEqual([503, 200]);
  expect(await unhealthy.text()).toContain("JWT expired at");
  await server.reloads.add();

  token = lasting(new TestOperator(), 3);
  await expect(server.reloads.add()).rejects.toThrow(
    /TrustedOperators: the operator identity changed/,
  );
  token = lasting(operator, 3);
  await server.reloads.add();
  await (await login(server, account.credentials())).close();
  expect((await health("?operators-valid=true")).status).toBe(200);
  await early.flush();
});

test("an account of a strict operator cannot make its own key a signing key", async () => {
  const [operator, signer, role] = [createOperator(), createOperator(), createAccount()];
  const nats = { strict_signing_key_usage: true, signing_keys: [signer.getPublicKey()] };
  const token = signToken(operator, { kind: "operator", subject: operator.getPublicKey(), nats });
  const account = new TestAccount(signer, "A");
  const tokens = {
    [account.id]: account.token({ signing_keys: [account.id, role.getPublicKey()] }),
  };
  const server = new Server(
    optionsOf(token, tokens),
    hostAhead(() => 0),
  );
  await server.start();
  await using ending = new AsyncDisposableStack();
  ending.defer(() => server.stop());
  await expect(login(server, account.credentials())).rejects.toThrow(/authorization/i);
  const user = createUser();
  const grants = { subs: -1, data: -1, payload: -1, issuer_account: account.id };
  const byRole = signToken(role, { kind: "user", subject: user.getPublicKey(), nats: grants });
  await (await login(server, credentialsOf(byRole, user))).close();
});

test("a server that is stopped while it loads its accounts does not start JetStream", async () => {
  const operator = new TestOperator();
  const { system } = operator;
  const base = optionsOf(lasting(operator, 1), { [system.id]: system.token() });
  const jetStream = { ...base.jetStream, isEnabled: true, isInMemory: true };
  const server = new Server(
    { ...base, jetStream },
    hostAhead(() => 0),
  );
  await Promise.all([server.start(), server.stop()]);
  expect(server.jetStream.engine).toBeNull();
});

test("a pushed JWT takes effect if a login loads the former one while it is being stored", async () => {
  const operator = new TestOperator();
  const [account, system] = [operator.account("A"), operator.system];
  const tokens = { [account.id]: account.token(), [system.id]: system.token() };
  const opened = OperatorMode.open(
    optionsOf(lasting(operator, 1), tokens),
    hostAhead(() => 0),
    () => null,
  );
  using mode = opened?.ok ? opened.value : expect.unreachable();
  const pushed = account.token({ limits: { conn: 7 } });
  const store = async (): Promise<void> => void (await mode.logins.find(account.id));
  expect(await mode.exchange(account.id, pushed, store)).toBeNull();
  expect(mode.logins.loaded(account.id)).toMatchObject({ text: pushed });
});

test("an account with many exporters gets all imports without being compiled for each", async () => {
  const operator = new TestOperator();
  const [hub, system] = [operator.account("hub"), operator.system];
  const tenants = Array.from({ length: 14 }, (_, at) => operator.account(`T${at}`));
  const imports = tenants.map(({ id }) => ({ account: id, subject: "e", type: "stream" }));
  const tokens = {
    [system.id]: system.token(),
    [hub.id]: hub.token({ imports, exports: [{ subject: "q", type: "service" }] }),
  };
  // The last exporter cannot be found.
  for (const tenant of tenants.slice(0, -1)) {
    tokens[tenant.id] = tenant.token({
      exports: [{ subject: "e", type: "stream" }],
      imports: [{ account: hub.id, subject: "q", type: "service" }],
    });
  }
  const opened = OperatorMode.open(
    optionsOf(lasting(operator, 1), tokens),
    hostAhead(() => 0),
    () => null,
  );
  using mode = opened?.ok ? opened.value : expect.unreachable();
  const accounts = registryOf([]);
  let compilations = 0;
  mode.join({
    accounts,
    applyChanges: ({ rerouted }) => {
      compilations += rerouted.filter(({ name }) => name === hub.id).length;
      return Promise.resolve();
    },
    renewUsers: () => undefined,
    ask: () => null,
  });
  await mode.logins.find(hub.id);
  expect(accounts.find(hub.id)?.streamImports).toHaveLength(13);
  expect([...accounts.all].flatMap((one) => one.importsAndExports.serviceImports)).toHaveLength(13);
  expect(compilations).toBe(4);
});

test("an exporter that is pushed after its importer was loaded takes effect at once", async () => {
  const operator = new TestOperator();
  const [importer, exporter, system] = [
    operator.account("I"),
    operator.account("E"),
    operator.system,
  ];
  const news = { subject: "news", type: "stream" };
  const tokens = {
    [system.id]: system.token(),
    [importer.id]: importer.token({ imports: [{ ...news, account: exporter.id }] }),
  };
  const opened = OperatorMode.open(
    optionsOf(lasting(operator, 1), tokens),
    hostAhead(() => 0),
    () => null,
  );
  using mode = opened?.ok ? opened.value : expect.unreachable();
  const accounts = registryOf([]);
  const done = (): Promise<void> => Promise.resolve();
  mode.join({ accounts, applyChanges: done, renewUsers: () => undefined, ask: () => null });
  await mode.logins.find(importer.id);
  expect(accounts.find(importer.id)?.lacksImports).toBe(true);
  await mode.exchange(exporter.id, exporter.token({ exports: [news] }), done);
  expect(accounts.find(importer.id)?.lacksImports).toBe(false);
});
