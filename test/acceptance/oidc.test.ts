// Tests OpenID Connect logins and the `oidc explain` command with the real program and a provider
// on loopback.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "@nats-io/transport-node";
import { authority, server as certified } from "../contract/host/certificates.ts";
import { SigningKey, TestIssuer } from "../support/oidc-issuer.ts";
import { RawClient } from "../support/raw-client.ts";
import { runProgram, ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const rules = `
  { match: { groups: operators }, account: SYS }
  { match: { groups: robots }, account: SHOP, limits: { max_payload: 1KB }, rate_limit: { messages: 10 } }
  { account: SHOP, permissions: { publish: "orders.{{sub}}.>", subscribe: ["updates.{{sub}}.>", "_INBOX.{{sub}}.>"] } }`;

function configOf(...entries: string[]): string {
  return `
    accounts { SYS {}, SHOP {} }
    system_account: SYS
    authorization { timeout: 15 }
    oidc: [${entries.join("\n")}]`;
}

async function isAccepted(server: ServerProcess, fields: object): Promise<boolean> {
  using client = await RawClient.open(server.port, null);
  client.send(`CONNECT ${JSON.stringify({ verbose: false, ...fields })}\r\nPING\r\n`);
  const isOver = (): boolean => client.isClosed || client.received.includes("PONG");
  await waitUntil("the result of the login", isOver, 15_000);
  return client.received.includes("PONG");
}

describe("with a provider", () => {
  const issuer = TestIssuer.serve();
  let server: ServerProcess;
  beforeAll(async () => {
    const config = configOf(issuer.entry(rules));
    server = await ServerProcess.start({ config, monitoring: true, flags: ["-DVV"] });
  });
  afterAll(async () => {
    await server[Symbol.asyncDispose]();
    issuer[Symbol.dispose]();
  });

  const explain = (...args: string[]): ReturnType<typeof runProgram> =>
    runProgram(["oidc", "explain", "server.conf", ...args], server.directory, 30_000);

  test("no token appears in the log, the monitoring endpoints or the events", async () => {
    const tokens = [{ groups: "operators" }, { sub: "bob\n[INF] x" }, { aud: "x" }, { sub: "eve" }];
    const [operator = "", bob = "", misdirected = "", misplaced = ""] = tokens.map((claims) =>
      issuer.token(claims),
    );
    const system = await connect({ servers: server.url, token: operator });
    const events: string[] = [];
    system.subscribe("$SYS.>", { callback: (_, message) => void events.push(message.string()) });
    await system.flush();
    expect(await isAccepted(server, { user: "x", pass: bob })).toBe(true);
    expect(await isAccepted(server, { auth_token: misdirected })).toBe(false);
    expect(await isAccepted(server, { user: misplaced })).toBe(false);
    await waitUntil("the events", () => events.join().split("Authentication Failure").length > 2);
    const connz = JSON.stringify(await server.page("/connz?auth=1&state=any"));
    await system.close();
    expect(connz).toContain('"authorized_user":"ann"');
    expect(server.log()).toContain('OIDC token rejected: its audience is "x", not "nats"');
    expect(server.log()).toContain("OIDC token rejected: it was sent as the user name");
    expect(server.log()).not.toContain("\n[INF] x");
    const shown = [server.log(), connz, ...events].join();
    const parts = [operator, bob, misdirected, misplaced].flatMap((token) => token.split("."));
    expect(parts.filter((part) => shown.includes(part))).toEqual([]);
  });

  test("oidc explain prints what a token is granted", async () => {
    const token = issuer.token({ sub: "a.b", groups: ["dev"], exp: 4_102_444_800 });
    expect(await explain(token)).toEqual({
      code: 0,
      stderr: "",
      stdout: `Rule 1 does not match: groups is ["dev"], not "operators"
Rule 2 does not match: groups is ["dev"], not "robots"
Rule 3 matches
The token is accepted.
  Issuer:            ${issuer.url}
  User:              a.b
  Expires:           2100-01-01T00:00:00Z
  Account:           SHOP
  Publish:           orders.a%2Eb.>
  Subscribe:         updates.a%2Eb.>, _INBOX.a%2Eb.>
`,
    });
    writeFileSync(join(server.directory, "token"), `${issuer.token({ groups: "robots" })}\n`);
    expect(JSON.parse((await explain("token", "--json")).stdout)).toMatchObject({
      accepted: true,
      grant: { account: "SHOP", max_payload: 1024, rate_limit: { per_user: { messages: 10 } } },
    });
  });

  test("oidc explain reads standard input, and says why a token is rejected", () => {
    const forged = issuer.token({}, {}, new SigningKey("first"));
    const child = Bun.spawn([...serverCommand(), "oidc", "explain", "server.conf"], {
      cwd: server.directory,
      stdin: Buffer.from(`${forged}\n`),
    });
    return expect(Promise.all([child.stdout.text(), child.exited])).resolves.toEqual([
      "The token is rejected: its signature is invalid\n",
      1,
    ]);
  });

  test("config check and a reload reject a missing key file", async () => {
    const broken = configOf(issuer.entry(rules, "jwks_file: missing.json"));
    writeFileSync(join(server.directory, "server.conf"), broken);
    const checked = await runProgram(["config", "check", "server.conf"], server.directory, 30_000);
    expect(checked).toMatchObject({ code: 1, stdout: expect.stringContaining("read jwks_file") });
    server.signal("SIGHUP");
    await waitUntil("the error", () => server.log().includes("cannot read jwks_file"), 15_000);
    expect(await isAccepted(server, { auth_token: issuer.token() })).toBe(true);
    writeFileSync(join(server.directory, "server.conf"), configOf(issuer.entry(rules)));
  });
});

test("a provider with a private CA needs ca_file, and faulty providers affect only their own tokens", async () => {
  using issuer = TestIssuer.serve({ cert: certified.certificate, key: certified.key });
  await using faulty = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: () => new Response(" ".repeat(2 ** 21)),
  });
  const entry = (name: string, settings: string): string =>
    `{ issuer: ${name}, audience: nats, ${settings}, rules: [{}] }`;
  await using server = await ServerProcess.start({
    files: { "ca.pem": authority },
    config: configOf(
      entry("trusted", `jwks_url: "${issuer.url}/moved", ca_file: ca.pem`),
      entry("untrusted", `jwks_url: "${issuer.url}/keys"`),
      entry("huge", `jwks_url: "http://127.0.0.1:${faulty.port}/keys"`),
    ),
  });
  const logins = ["trusted", "untrusted", "huge"].map((iss) =>
    isAccepted(server, { auth_token: issuer.token({ iss }) }),
  );
  expect(await Promise.all(logins)).toEqual([true, false, false]);
  expect(server.log()).toContain("the response exceeds 1048576 bytes");
});
