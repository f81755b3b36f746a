import { expect, spyOn, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createAccount } from "@nats-io/nkeys";
import type { Flags } from "../../../src/config/flags.ts";
import { examineSettings } from "../../../src/host/tls/bun-tls-context.ts";
import { createServer } from "../../../src/index.ts";
import { Server } from "../../../src/server/server.ts";
import { ConfiguredServers } from "../../simulation/cluster/configured-servers.ts";
import { Simulation } from "../../simulation/host/simulation.ts";
import { meshFiles } from "../../support/mesh-certificates.ts";
import { temporaryDirectory } from "../../support/nats-stores/kept-stores.ts";
import { TestOperator } from "../../support/tokens.ts";
import { configured, messageOf } from "../config/loading.ts";

const host = new Simulation(1).machine("10.0.0.1").begin();
host.disk.writeText("/c", meshFiles["member.pem"] ?? "");
host.disk.writeText("/k", meshFiles["member.key"] ?? "");
spyOn(host.tls, "examine").mockImplementation(examineSettings);

const empty = 'user: u, password: ""';
const users = `accounts { A { users: [{ user: a, password: p }, { ${empty} }] } }\n`;
const websocket = (more = ""): string => `websocket { port: 8080, no_tls: true, ${more} }`;
const tls = (more: string): string => `tls { cert_file: "/c", key_file: "/k", ${more} }\n`;
const callout = (user: string): string =>
  `authorization { auth_callout { issuer: ${createAccount().getPublicKey()}, account: A, auth_users: [${user}] } }`;

function errorOf(text: string, flags: Flags = {}): string {
  return messageOf(() => new Server(configured(`debug: false\n${text}`, flags), host));
}

test("the refusal names the line, and what to write for each meaning", () => {
  expect(errorOf('authorization { token: "" }')).toBe(
    't.conf:2:17: "token" is empty, so no secret is needed to log in: set it, or remove the token to allow that',
  );
  expect(errorOf("", { password: "p" })).toBe(
    "the password (--pass) has no user, so no secret is needed to log in: set a user, or remove the password to allow that",
  );
});

test.each<[string, Flags]>([
  [`authorization { ${empty} }`, {}],
  ['authorization { user: "", password: "" }', {}],
  ['authorization { user: "", password: p }', {}],
  ["authorization { password: p }", {}],
  ['authorization { token: "" }\naccounts { $SYS { users: [{ user: s, password: p }] } }', {}],
  [`host: 127.0.0.1\nauthorization { users: [{ ${empty} }] }`, {}],
  [users, {}],
  ["authorization { users: [] }", {}],
  ["leafnodes { port: 7422, authorization { users: [] } }", {}],
  ['accounts { A { users: [{ user: 7, pass: "" }] } }', {}],
  [users + callout("u"), {}],
  [users + tls("verify: true") + websocket(), {}],
  [websocket('authorization { token: "" }'), {}],
  [`authorization { token: t }\n${websocket(`authentication { ${empty} }`)}`, {}],
  [`jetstream {}\nmqtt { port: 1883, authorization { ${empty} } }`, {}],
  [`leafnodes { port: 7422, authorization { ${empty} } }`, {}],
  [`leafnodes { port: 7422, authorization { users: [{ ${empty} }] } }`, {}],
  [`cluster { port: 6222, authorization { ${empty} } }`, {}],
  ['cluster { port: 6222, authorization { user: "", password: p } }', {}],
  [`gateway { name: g, port: 7222, authorization { ${empty} } }`, {}],
  ["", { token: "" }],
  ["", { user: "u", password: "" }],
  ["authorization { token: t }", { token: "" }],
  ["authorization { user: u, password: p }", { user: "" }],
])("%j with %j is refused", (text, flags) => {
  expect(errorOf(text, flags)).toContain("so no secret is needed to log in");
});

test.each<[string, Flags]>([
  ["authorization { user: u }", {}],
  ["accounts { A { users: [] } }", {}],
  ["authorization { users: [] }\naccounts { A { users: [{ user: a, password: p }] } }", {}],
  ["authorization { users: [{ user: u }] }", {}],
  ['authorization { user: u, password: p, token: "" }', {}],
  ['authorization { token: "" }', { token: "t" }],
  ["authorization { password: p }", { user: "u" }],
  ["", { user: "u", password: "p", token: "" }],
  ["", { user: "", password: "", token: "t" }],
  [`${users}no_auth_user: u`, {}],
  [users + callout("a"), {}],
  [users + tls("verify: true"), {}],
  [users + tls("verify_and_map: true") + websocket(), {}],
  [`authorization { token: t }\n${websocket('authorization { token: "" }')}`, {}],
  [`websocket { authorization { ${empty} } }`, {}],
  [`cluster { port: 6222, authorization { ${empty} } }`, { clusterListen: "nats://u:p@:6222" }],
  [`cluster { port: 6222, authorization { ${empty} }\n${tls("")} }`, {}],
])("%j with %j admits no stranger, and starts", (text, flags) => {
  expect(errorOf(text, flags)).toBe("");
});

test("operator mode does not use a token, so it may be empty", () => {
  expect(errorOf(new TestOperator().config({}), { token: "" })).toBe("");
});

test("a reload that empties a password is refused, and the former one stays", async () => {
  const servers = new ConfiguredServers();
  const config = (password: string): string =>
    `authorization { users: [{ user: u, password: "${password}" }] }`;
  servers.start(0, config("p"));
  await servers.run(10);
  expect(() => servers.reload(0, config(""))).toThrow('"password" is empty');
  expect(servers.at(0).options.authorization.users[0]?.password).toBe("p");
});

test("a reload of an empty file cannot remove the logins", async () => {
  using directory = temporaryDirectory();
  const configFile = join(directory.path, "server.conf");
  writeFileSync(configFile, "authorization { token: t }");
  await using server = await createServer({ configFile });
  writeFileSync(configFile, "");
  expect(() => server.reload()).toThrow("server.conf is empty");
  writeFileSync(configFile, "debug: false");
  server.reload();
});

test("an embedded server refuses an empty token", async () => {
  await expect(createServer({ token: "" })).rejects.toMatchObject({ code: "CONFIG" });
});
