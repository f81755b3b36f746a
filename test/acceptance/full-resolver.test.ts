// Tests pushing, updating and deleting accounts at runtime through system account requests, as
// `nsc` does.

import { afterAll, expect, test } from "bun:test";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createAccount, createUser } from "@nats-io/nkeys";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { credentialsOf, signToken, type TestAccount, TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";

interface Answer {
  readonly data?: { readonly account?: string; readonly code: number; readonly message: string };
  readonly error?: {
    readonly account?: string;
    readonly code: number;
    readonly description: string;
  };
}

const home = mkdtempSync(join(tmpdir(), "midge-resolver-"));
afterAll(() => rmSync(home, { recursive: true, force: true }));

function login(server: ServerProcess, credentials: Uint8Array): Promise<NatsConnection> {
  const authenticator = credsAuthenticator(credentials);
  return connect({ servers: server.url, reconnect: false, authenticator });
}

async function ask(system: NatsConnection, subject: string, body = ""): Promise<Answer> {
  return (await system.request(subject, body, { timeout: 5000 })).json<Answer>();
}

const push = (system: NatsConnection, token: string): Promise<Answer> =>
  ask(system, "$SYS.REQ.CLAIMS.UPDATE", token);

const raise = (account: TestAccount, subject: string): Record<string, unknown> => ({
  exports: [{ subject, type: "stream", account: account.id }],
});

test("accounts are pushed, changed, listed, revoked and deleted", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const directory = join(home, "pushed");
  const config = operator.config({}, `{ type: full, dir: "${directory}", allow_delete: true }`);
  await using server = await ServerProcess.start({ config });
  const system = await login(server, operator.system.credentials());
  const user = createUser();
  const credentials = account.credentials({}, {}, user);
  await expect(login(server, credentials)).rejects.toThrow(/authorization/i);

  const pushed = await push(system, account.token());
  expect(pushed.data).toEqual({ account: account.id, code: 200, message: "jwt updated" });
  const client = await login(server, credentials);
  const update = `$SYS.REQ.ACCOUNT.${account.id}.CLAIMS.UPDATE`;
  const wrong = await ask(system, update, operator.account("B").token());
  expect(wrong.error?.description).toMatch(/subject does not match jwt content/);
  expect((await push(system, "eyJ.x.y")).error?.account).toBe("n/a");
  const stranger = new TestOperator().account("C");
  expect((await push(system, stranger.token())).error?.code).toBe(500);
  const bad = account.token(raise(account, "a..b"));
  expect((await push(system, bad)).error?.description).toMatch(/^jwt validation failed/);

  const listed = await system.request("$SYS.REQ.CLAIMS.LIST");
  const { data } = listed.json<{ data: string[] }>();
  expect(data.sort()).toEqual([account.id, operator.system.id].sort());
  const packs: string[] = [];
  for await (const pack of await system.requestMany("$SYS.REQ.CLAIMS.PACK", "", {
    maxMessages: 3,
  })) {
    packs.push(pack.string().split("|")[0] ?? "");
  }
  expect(packs.sort()).toEqual(["", account.id, operator.system.id].sort());

  const revocations = { [user.getPublicKey()]: Math.floor(Date.now() / 1000) };
  const revoked = account.token({ revocations });
  await push(system, revoked);
  expect(String(await client.closed())).toMatch(/revoked/i);
  const lookup = await system.request(`$SYS.REQ.ACCOUNT.${account.id}.CLAIMS.LOOKUP`);
  expect(lookup.string()).toBe(revoked);

  const other = await login(server, account.credentials());
  const subject = operator.keys.getPublicKey();
  const removal = { kind: "generic", subject, nats: { accounts: [account.id] } };
  const byStranger = signToken(new TestOperator().keys, removal);
  const remove = "$SYS.REQ.CLAIMS.DELETE";
  expect((await ask(system, remove, byStranger)).error?.description).toMatch(/not self signed/);
  const deleted = await ask(system, remove, signToken(operator.keys, removal));
  expect(deleted.data).toEqual({ code: 200, message: "deleted 1 accounts" });
  expect(String(await other.closed())).toMatch(/expired/i);
  await expect(login(server, account.credentials())).rejects.toThrow(/authorization/i);
  await system.close();
});

const secondsAgo = (seconds: number): { iat: number } => ({
  iat: Math.floor(Date.now() / 1000) - seconds,
});

function removalOf({ keys }: TestOperator, { id }: TestAccount, age: number): string {
  const parts = { kind: "generic", subject: keys.getPublicKey(), nats: { accounts: [id] } };
  return signToken(keys, { ...parts, more: secondsAgo(age) });
}

test.each(["full", "memory"])("an older JWT does not undo a revocation: %s", async (type) => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const old = account.token({}, secondsAgo(100));
  const resolver = type === "full" ? `{ type: full, dir: "${join(home, "older")}" }` : "MEMORY";
  const config = operator.config({ [account.id]: old }, resolver);
  await using server = await ServerProcess.start({ config });
  await using system = await login(server, operator.system.credentials());
  const credentials = account.credentials({}, secondsAgo(90));
  await (await login(server, credentials)).close();
  const update = `$SYS.REQ.ACCOUNT.${account.id}.CLAIMS.UPDATE`;
  await ask(system, update, account.token({ revocations: { "*": secondsAgo(50).iat } }));
  expect((await ask(system, update, old)).error?.description).toBe(
    "jwt update resulted in error - jwt is older than the stored jwt, it must be re-issued",
  );
  await expect(login(server, credentials)).rejects.toThrow(/authorization/i);
});

test("an older JWT does not replace that of an account which is not in use", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const resolver = `{ type: full, dir: "${join(home, "unused")}" }`;
  const config = operator.config({ [account.id]: account.token() }, resolver);
  await using server = await ServerProcess.start({ config });
  await using system = await login(server, operator.system.credentials());
  const answer = await push(system, account.token({}, secondsAgo(100)));
  expect(answer.error?.description).toMatch(/older than the stored/);
});

test("a deleted account is restored only by a JWT issued after the deletion, even after a restart", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const old = account.token({}, secondsAgo(100));
  const later = account.token({}, secondsAgo(70));
  const resolver = `{ type: full, dir: "${join(home, "deleted")}", allow_delete: true }`;
  const config = operator.config({ [account.id]: old }, resolver);
  const removal = removalOf(operator, account, 50);
  {
    await using server = await ServerProcess.start({ config });
    await using system = await login(server, operator.system.credentials());
    expect((await ask(system, "$SYS.REQ.CLAIMS.DELETE", removal)).data?.code).toBe(200);
  }
  await using server = await ServerProcess.start({ config });
  await using system = await login(server, operator.system.credentials());
  for (const token of [old, later]) {
    expect((await push(system, token)).error?.description).toBe(
      "jwt update resulted in error - jwt was deleted, it must be re-issued",
    );
  }
  await expect(login(server, account.credentials())).rejects.toThrow(/authorization/i);
  expect((await push(system, account.token())).data?.code).toBe(200);
  const again = await ask(system, "$SYS.REQ.CLAIMS.DELETE", removal);
  expect(again.error?.description).toMatch(/re-issued after the delete/);
  await (await login(server, account.credentials())).close();
});

test("a .jwt.deleted file counts as a deletion without its request, unless it is damaged or the account was restored", async () => {
  const operator = new TestOperator();
  const [gone, back, odd] = [operator.account("A"), operator.account("B"), operator.account("C")];
  const [ofGone, ofBack] = [gone.token(), back.token()];
  const directory = join(home, "former");
  mkdirSync(directory);
  writeFileSync(join(directory, `${gone.id}.jwt.deleted`), ofGone);
  writeFileSync(join(directory, `${back.id}.jwt.deleted`), ofBack);
  writeFileSync(join(directory, `${back.id}.jwt`), ofBack);
  writeFileSync(join(directory, `${odd.id}.jwt.deleted`), "damaged");
  const config = operator.config({}, `{ type: full, dir: "${directory}" }`);
  await using server = await ServerProcess.start({ config });
  await using system = await login(server, operator.system.credentials());
  expect((await push(system, ofGone)).error?.description).toMatch(/was deleted/);
  expect((await push(system, ofBack)).data?.code).toBe(200);
  expect((await push(system, odd.token())).data?.code).toBe(200);
});

test("pushed JWTs survive a crash, and damaged files do not affect other accounts", async () => {
  const operator = new TestOperator();
  const [a, b] = [operator.account("A"), operator.account("B")];
  const directory = join(home, "crashed");
  const config = operator.config({}, `{ type: full, dir: "${directory}" }`);
  {
    await using server = await ServerProcess.start({ config });
    const system = await login(server, operator.system.credentials());
    await push(system, a.token());
    server.signal("SIGKILL");
  }
  expect(existsSync(join(directory, `${a.id}.jwt`))).toBe(true);
  writeFileSync(join(directory, `${b.id}.jwt`), "eyJ not a token");
  for (const stray of ["notes.jwt", ".DS_Store", "Thumbs.db", `._${a.id}.jwt`]) {
    writeFileSync(join(directory, stray), "no account");
  }
  mkdirSync(join(directory, "lost+found"), { mode: 0 });
  await using server = await ServerProcess.start({ config });
  const client = await login(server, a.credentials());
  await client.close();
  await expect(login(server, b.credentials())).rejects.toThrow(/authorization/i);
});

test("a cache resolver looks up an account on other servers once, and stores the result", async () => {
  const operator = new TestOperator();
  const [a, unknown] = [operator.account("A"), operator.account("B")];
  const resolver = `{ type: cache, dir: "${join(home, "cached")}", timeout: "1s" }`;
  const config = operator.config({}, resolver);
  await using server = await ServerProcess.start({ config });
  const system = await login(server, operator.system.credentials());
  const asked: string[] = [];
  system.subscribe("$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP", {
    callback: (_, message) => {
      const name = message.subject.split(".")[3] ?? "";
      asked.push(name);
      message.respond(name === a.id ? a.token() : "");
    },
  });
  await system.flush();
  for (let times = 0; times < 2; times++) {
    await (await login(server, a.credentials())).close();
  }
  await expect(login(server, unknown.credentials())).rejects.toThrow(/authorization/i);
  expect(asked).toEqual([a.id, unknown.id]);
  expect(existsSync(join(home, "cached", `${a.id}.jwt`))).toBe(true);
  const skipped = await push(system, unknown.token());
  expect(skipped.data?.message).toBe("jwt update skipped");
  await system.close();
});

/** A cache for three JWTs, and a client of the system account that responds to its lookups. */
async function smallCache(operator: TestOperator, accounts: readonly TestAccount[]) {
  const directory = mkdtempSync(join(home, "small-"));
  const config = operator.config({}, `{ type: cache, dir: "${directory}", limit: 3 }`);
  const server = await ServerProcess.start({ config });
  const system = await login(server, operator.system.credentials());
  system.subscribe("$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP", {
    callback: (_, message) => {
      const account = accounts.find(({ id }) => message.subject.includes(id));
      message.respond(account?.token({}, secondsAgo(100)) ?? "");
    },
  });
  await system.flush();
  const stored = (): string[] => readdirSync(directory).map((file) => file.replace(".jwt", ""));
  return { server, system, stored, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

test("a full cache stores a revocation for a loaded account whose JWT it has evicted", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const others = ["B", "C", "D"].map((name) => operator.account(name));
  await using cache = await smallCache(operator, [account, ...others]);
  const user = createUser();
  const credentials = account.credentials({}, {}, user);
  const client = await login(cache.server, credentials);
  for (const other of others) {
    await (await login(cache.server, other.credentials())).close();
  }
  expect(cache.stored()).not.toContain(account.id);
  const revocations = { [user.getPublicKey()]: secondsAgo(0).iat };
  expect((await push(cache.system, account.token({ revocations }))).data?.code).toBe(200);
  expect(String(await client.closed())).toMatch(/revoked/i);
  await expect(login(cache.server, credentials)).rejects.toThrow(/authorization/i);
  expect(cache.stored().sort()).toEqual([account, ...others.slice(1)].map(({ id }) => id).sort());
});

test("a cache applies a revocation that is pushed while it fetches the account", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  await using server = await ServerProcess.start({
    config: operator.config({}, `{ type: cache, dir: "${join(home, "racing")}" }`),
  });
  await using system = await login(server, operator.system.credentials());
  const lookups = system.subscribe(`$SYS.REQ.ACCOUNT.${account.id}.CLAIMS.LOOKUP`, { max: 1 });
  await system.flush();
  const credentials = account.credentials();
  const first = login(server, credentials).then(
    (client) => client.closed(),
    (failure: unknown) => failure,
  );
  const [lookup] = await Array.fromAsync(lookups);
  const pushed = push(system, account.token({ revocations: { "*": secondsAgo(0).iat } }));
  // The waiting push does not delay that of another account.
  const other = await push(system, operator.account("B").token());
  expect(other.data?.message).toBe("jwt update skipped");
  lookup?.respond(account.token({}, secondsAgo(100)));
  expect((await pushed).data?.message).toBe("jwt updated");
  expect(String(await first)).toMatch(/revoked|authorization/i);
  await expect(login(server, credentials)).rejects.toThrow(/authorization/i);
});

test("a cache applies a revocation to a stored account that no client has used yet", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const directory = mkdtempSync(join(home, "unused-"));
  writeFileSync(join(directory, `${account.id}.jwt`), account.token({}, secondsAgo(100)));
  const config = operator.config({}, `{ type: cache, dir: "${directory}" }`);
  await using server = await ServerProcess.start({ config });
  await using system = await login(server, operator.system.credentials());
  const credentials = account.credentials();
  await push(system, account.token({ revocations: { "*": secondsAgo(0).iat } }));
  await expect(login(server, credentials)).rejects.toThrow(/authorization/i);
});

test("a cache admits more accounts at once than it can store", async () => {
  const operator = new TestOperator();
  const accounts = Array.from({ length: 12 }, (_, at) => operator.account(`A${at}`));
  await using cache = await smallCache(operator, accounts);
  const clients = await Promise.all(accounts.map((one) => login(cache.server, one.credentials())));
  expect(cache.stored()).toHaveLength(3);
  await Promise.all(clients.map((client) => client.close()));
});

test.each(["full", "cache"])("checking a configuration creates no directory: %s", (type) => {
  const directory = mkdtempSync(join(home, "checked-"));
  const config = new TestOperator().config({}, `{ type: ${type}, dir: "${directory}/jwt" }`);
  writeFileSync(join(directory, "server.conf"), config);
  const command = [...serverCommand(), "-t", "-c", "server.conf"];
  const checked = Bun.spawnSync(command, { cwd: directory });
  expect([checked.exitCode, readdirSync(directory)]).toEqual([0, ["server.conf"]]);
});

test("startup fails with an error if the directory cannot be created", async () => {
  const file = join(home, "file");
  writeFileSync(file, "");
  const config = new TestOperator().config({}, `{ type: full, dir: "${file}/jwt" }`);
  await expect(ServerProcess.start({ config })).rejects.toThrow(/mkdir .*file\/jwt/);
});

function emptyResolver(
  operatorToken: string,
  type = "full",
): { config: string; directory: string } {
  const directory = mkdtempSync(join(home, "empty-"));
  const config = `operator: ${operatorToken}\nresolver { type: ${type}, dir: "${directory}" }`;
  return { config, directory };
}

/** The credentials of a user that `signer` has signed on behalf of the account. */
function signedBy(signer: TestAccount["keys"], { id }: TestAccount): Uint8Array {
  const user = createUser();
  const nats = { subs: -1, data: -1, payload: -1, issuer_account: id };
  const token = signToken(signer, { kind: "user", subject: user.getPublicKey(), nats });
  return credentialsOf(token, user);
}

test("a server starts without the system account's JWT, and uses it once it is in the directory", async () => {
  const operator = new TestOperator();
  const { config, directory } = emptyResolver(operator.token());
  await using server = await ServerProcess.start({ config });
  const role = createAccount();
  const credentials = signedBy(role, operator.system);
  await expect(login(server, credentials)).rejects.toThrow(/authorization/i);
  const token = operator.system.token({ signing_keys: [role.getPublicKey()] });
  writeFileSync(join(directory, `${operator.system.id}.jwt`), token);
  await using system = await login(server, credentials);
  expect((await push(system, operator.account("A").token())).data?.code).toBe(200);
});

test("an empty full resolver admits only users signed by the system account's own key, until its JWT arrives", async () => {
  const operator = new TestOperator();
  const { system: sys } = operator;
  const account = operator.account("A");
  await using server = await ServerProcess.start(emptyResolver(operator.token()));
  const user = createUser();
  const ofUser = signToken(sys.keys, { kind: "user", subject: user.getPublicKey() });
  for (const invalid of [
    signedBy(account.keys, sys),
    signedBy(sys.keys, account),
    account.credentials(),
    credentialsOf(ofUser, createUser()),
    sys.credentials({}, { exp: 1 }),
  ]) {
    await expect(login(server, invalid)).rejects.toThrow(/authorization/i);
  }
  const credentials = sys.credentials({}, {}, user);
  const revoked = await login(server, credentials);
  await using system = await login(server, sys.credentials());
  expect((await push(system, account.token())).data?.code).toBe(200);
  await (await login(server, account.credentials())).close();
  const revocations = { [user.getPublicKey()]: secondsAgo(0).iat };
  expect((await push(system, sys.token({ revocations }))).data?.code).toBe(200);
  expect(String(await revoked.closed())).toMatch(/revoked/i);
  await expect(login(server, credentials)).rejects.toThrow(/authorization/i);
});

test.each(["a strict operator", "a cache", "an expired JWT"])(
  "the system account's own key admits no user with %s",
  async (what) => {
    const operator = new TestOperator();
    const { system } = operator;
    const token = operator.token({ strict_signing_key_usage: what === "a strict operator" });
    const { config, directory } = emptyResolver(token, what === "a cache" ? "cache" : "full");
    await using server = await ServerProcess.start({ config });
    if (what === "an expired JWT") {
      writeFileSync(join(directory, `${system.id}.jwt`), system.token({}, { exp: 1 }));
    }
    await expect(login(server, system.credentials())).rejects.toThrow(/authorization/i);
  },
);

test("a sync replaces a stored JWT with a newer one that has expired, unless that is invalid", async () => {
  const operator = new TestOperator();
  const [used, idle, kept] = [operator.account("U"), operator.account("I"), operator.account("K")];
  const stored = [used, idle, kept].map((one) => [one.id, one.token({}, secondsAgo(100))]);
  const resolver = `{ type: full, dir: "${join(home, "expired")}", interval: "100ms" }`;
  const config = operator.config(Object.fromEntries(stored), resolver);
  await using server = await ServerProcess.start({ config });
  await using system = await login(server, operator.system.credentials());
  const client = await login(server, used.credentials());
  const expired = { ...secondsAgo(50), exp: secondsAgo(40).iat };
  const lines = [
    `${kept.id}|${signToken(new TestOperator().keys, { kind: "account", subject: kept.id, more: expired })}`,
    `${kept.id}|${kept.token({}, { ...expired, ...secondsAgo(200) })}`,
    `${idle.id}|${idle.token({}, expired)}`,
    `${used.id}|${used.token({}, expired)}`,
  ];
  system.subscribe("$SYS.REQ.CLAIMS.PACK", {
    callback: (_, message) => void message.respond(lines.join("\n")),
  });
  expect(String(await client.closed())).toMatch(/expired/i);
  for (const account of [used, idle]) {
    await expect(login(server, account.credentials())).rejects.toThrow(/authorization/i);
  }
  await (await login(server, kept.credentials())).close();
  expect((await push(system, kept.token({}, expired))).error?.description).toMatch(/expired/);
  expect((await push(system, used.token())).data?.code).toBe(200);
  await (await login(server, used.credentials())).close();
});

test("a preloaded JWT does not undo a stored revocation of the same second", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const issued = secondsAgo(10);
  const directory = mkdtempSync(join(home, "tied-"));
  const revoking = account.token({ revocations: { "*": issued.iat } }, issued);
  writeFileSync(join(directory, `${account.id}.jwt`), revoking);
  const preload = { [account.id]: account.token({}, issued) };
  const config = operator.config(preload, `{ type: full, dir: "${directory}" }`);
  await using server = await ServerProcess.start({ config });
  await expect(login(server, account.credentials({}, issued))).rejects.toThrow(/authorization/i);
  await (await login(server, account.credentials())).close();
});

test("a preloaded JWT that a reload has changed lifts a revocation of the same second", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const issued = secondsAgo(10);
  const revoking = account.token({ revocations: { "*": issued.iat } }, issued);
  const resolver = `{ type: full, dir: "${join(home, "lifted")}" }`;
  const config = operator.config({ [account.id]: revoking }, resolver);
  await using server = await ServerProcess.start({ config });
  const edited = config.replace(revoking, account.token({}, issued));
  writeFileSync(join(server.directory, "server.conf"), edited);
  server.signal("SIGHUP");
  await waitUntil("the reload", () => server.log().includes("Reloaded server configuration"));
  await (await login(server, account.credentials({}, issued))).close();
});

test("a preloaded JWT restores a hard-deleted account, also on a server that was down", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const preload = { [account.id]: account.token({}, secondsAgo(10)) };
  const [first, second] = [join(home, "restoring"), join(home, "returning")];
  const start = (directory: string, jwts = {}, routes = ""): Promise<ServerProcess> => {
    const resolver = `{ type: full, dir: "${directory}", allow_delete: true, hard_delete: true, interval: "1s" }`;
    const cluster = `cluster { name: c, listen: "127.0.0.1:-1", routes: [${routes}] }`;
    return ServerProcess.start({ config: `${operator.config(jwts, resolver)}\n${cluster}` });
  };
  const parts = { subject: operator.keys.getPublicKey(), nats: { accounts: [account.id] } };
  const request = signToken(operator.keys, { kind: "generic", ...parts });
  for (const directory of [first, second]) {
    await using server = await start(directory, preload);
    const system = await login(server, operator.system.credentials());
    await ask(system, "$SYS.REQ.CLAIMS.DELETE", request);
    // Earlier releases must find no file that they take for a soft delete.
    const files = readdirSync(directory).filter((file) => file.startsWith(account.id));
    expect(files).toEqual([`${account.id}.jwt.removal`]);
  }
  await using restoring = await start(first, preload);
  await using returning = await start(second, {}, `"nats://127.0.0.1:${restoring.clusterPort}"`);
  await waitUntil("the sync", () => existsSync(join(second, `${account.id}.jwt`)));
  await (await login(returning, account.credentials())).close();
});

test("turning on hard_delete does not let a preload or a push undo an earlier deletion", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const jwt = account.token({}, secondsAgo(10));
  const directory = join(home, "switched");
  const start = (isHard: boolean): Promise<ServerProcess> => {
    const resolver = `{ type: full, dir: "${directory}", allow_delete: true, hard_delete: ${isHard} }`;
    return ServerProcess.start({ config: operator.config({ [account.id]: jwt }, resolver) });
  };
  {
    await using server = await start(false);
    const parts = { subject: operator.keys.getPublicKey(), nats: { accounts: [account.id] } };
    const request = signToken(operator.keys, { kind: "generic", ...parts });
    const system = await login(server, operator.system.credentials());
    await ask(system, "$SYS.REQ.CLAIMS.DELETE", request);
  }
  await using server = await start(true);
  const system = await login(server, operator.system.credentials());
  const response = await ask(system, "$SYS.REQ.CLAIMS.UPDATE", jwt);
  expect(JSON.stringify(response)).toContain("jwt was deleted, it must be re-issued");
  expect(existsSync(join(directory, `${account.id}.jwt`))).toBe(false);
});

test("an account can import its own system requests under another name, but not those of another account", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const imports = Object.entries({ mine: account.id, theirs: operator.system.id }).map(
    ([name, id]) => ({
      type: "service",
      account: operator.system.id,
      subject: `$SYS.REQ.ACCOUNT.${id}.CONNZ`,
      local_subject: name,
    }),
  );
  const config = operator.config({ [account.id]: account.token({ imports }) });
  await using server = await ServerProcess.start({ config });
  const client = await login(server, account.credentials());
  expect((await client.request("mine", "", { timeout: 5000 })).string()).toContain(
    "num_connections",
  );
  await expect(client.request("theirs")).rejects.toThrow(/no responders/i);
  await client.close();
});

test("stored JWTs load without their unusable parts, and a push of an invalid mapping is rejected", async () => {
  const operator = new TestOperator();
  const [sloppy, idle, broken] = [
    operator.account("S"),
    operator.account("I"),
    operator.account("B"),
  ];
  const mappings = { "a.*": [{ subject: "b.{{wildcard(2)}}" }], c: [{ subject: "d" }] };
  const latency = { sampling: 100, results: "orders.latency" };
  const exports = [{ subject: "orders.>", type: "service", service_latency: latency }];
  const good = idle.token();
  const tokens = {
    [sloppy.id]: sloppy.token({ mappings, exports }),
    [idle.id]: good,
    [broken.id]: broken.token(raise(broken, "a..b")),
  };
  const config = operator.config(tokens, `{ type: full, dir: "${join(home, "unusable")}" }`);
  await using server = await ServerProcess.start({ config, monitoring: true });
  const page = async (path: string): Promise<unknown> =>
    (await fetch(`http://127.0.0.1:${server.monitoringPort}${path}`)).json();
  await using system = await login(server, operator.system.credentials());
  expect((await push(system, idle.token({ mappings }))).error?.description).toMatch(/"a\.\*"/);
  expect((await system.request(`$SYS.REQ.ACCOUNT.${idle.id}.CLAIMS.LOOKUP`)).string()).toBe(good);

  await (await login(server, sloppy.credentials())).close();
  expect(await page(`/accountz?acc=${sloppy.id}`)).toMatchObject({
    account_detail: { mappings: { c: [{ subject: "d" }] }, exports: [{ subject: "orders.>" }] },
  });
  const pushedMillis = Date.now();
  const revocations = { "*": 1000, U: 1e300 };
  await push(system, sloppy.token({ revocations }));
  expect(await page(`/accountz?acc=${sloppy.id}`)).toMatchObject({
    account_detail: {
      revoked_user: { "*": "1970-01-01T00:16:40Z", U: "9999-12-31T23:59:59Z" },
    },
  });
  const updated = /"update_time":"([^"]+)/.exec(
    JSON.stringify(await page(`/accountz?acc=${sloppy.id}`)),
  );
  expect(Date.parse(updated?.[1] ?? "")).toBeGreaterThanOrEqual(pushedMillis - 1);

  await expect(login(server, broken.credentials())).rejects.toThrow(/authorization/i);
  await waitUntil("the error", () =>
    server.log().includes(`[ERR] Account [${broken.id}] could not`),
  );
  expect(server.log()).toMatch(/the mapping is ignored.*without latency tracking/s);
  const finding = {
    check: "account_jwt",
    severity: "error",
    problem: expect.stringContaining("a..b"),
  };
  expect(await page("/dashboard/cluster")).toMatchObject({
    findings: expect.arrayContaining([expect.objectContaining(finding)]),
  });
});
