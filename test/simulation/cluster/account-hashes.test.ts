// Tests `{{account-hash()}}` and its variants in every place that resolves them.

import { expect, test } from "bun:test";
import { createHash } from "node:crypto";
import { TestOperator } from "../../support/tokens.ts";
import { connect, dial, login, pub } from "../../unit/config/key-effects/probe.ts";
import { errorOf } from "../../unit/config/loading.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

function hash(name: string): string {
  const digest = createHash("sha256").update(name).digest().subarray(0, 8);
  return Array.from(digest, (byte) => digits[byte % digits.length]).join("");
}

/**
 * Publishes to each subject as one client, and returns the subjects that another client receives.
 */
async function received(
  servers: ConfiguredServers,
  from: readonly [server: number, connect: string],
  to: readonly [server: number, connect: string],
  subjects: readonly string[],
): Promise<readonly string[]> {
  const [publisher, subscriber] = [dial(servers, 4222, from[0]), dial(servers, 4222, to[0])];
  await subscriber.follow(servers, [100, `${to[1]}SUB > 1\r\n`]);
  await publisher.follow(servers, [from[1] + subjects.map((subject) => pub(subject)).join("")]);
  return [...subscriber.received.matchAll(/MSG (\S+)/g)].map(([, subject = ""]) => subject);
}

test("mappings, exports and imports of the configuration name accounts by their hash", async () => {
  const servers = new ConfiguredServers();
  servers.start(
    0,
    `accounts {
      A { users: [{ user: a, password: a }], exports: [{ stream: "of.{{account-hash()}}.*" }]
          mappings { "in.*": "of.{{ Account-Hash() }}.{{wildcard(1)}}" } }
      B { users: [{ user: b, password: b }]
          imports: [{ stream { account: A, subject: "of.{{account-hash-import()}}.*" }, to: "{{account-hash()}}.*" }] }
    }`,
  );
  const subjects = ["in.x", `of.${hash("A")}.y`, `of.${hash("B")}.z`];
  expect(await received(servers, [0, login("a")], [0, login("b")], subjects)).toEqual([
    `${hash("B")}.x`,
    `${hash("B")}.y`,
  ]);
});

test("an account JWT's mappings name the account by the hash of its key", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const mappings = { in: [{ subject: "of.{{account-hash()}}" }] };
  const credentials = new TextDecoder().decode(account.credentials({ bearer_token: true }));
  const user = [0, connect({ jwt: credentials.split("\n")[1] })] as const;
  const servers = new ConfiguredServers();
  servers.start(0, operator.config({ [account.id]: account.token({ mappings }) }));
  expect(await received(servers, user, user, ["in"])).toEqual([`of.${hash(account.id)}`]);
});

test("a remote's deny lists name its own account and the hub's", async () => {
  const servers = new ConfiguredServers();
  const denied = '["own.{{account-hash()}}", "hub.{{account-hash-leaf-remote()}}"]';
  servers.start(
    0,
    "accounts { H { users: [{ user: h, password: h }] } }, leafnodes { port: 7422 }",
  );
  servers.start(
    1,
    `leafnodes { remotes: [{ url: "nats://h:h@${ip(0)}:7422", deny_imports: ${denied}, deny_exports: ${denied} }] }`,
  );
  await servers.run(3000);
  const passing = [`own.${hash("H")}`, `hub.${hash("$G")}`];
  const subjects = [`own.${hash("$G")}`, `hub.${hash("H")}`, ...passing];
  const [hub, leaf] = [[0, login("h")] as const, [1, connect()] as const];
  expect(await received(servers, hub, leaf, subjects)).toEqual(passing);
  expect(await received(servers, leaf, hub, subjects)).toEqual(passing);
});

test.each([
  ['mappings { a: "{{account-hash-import()}}" }', "not available in this context"],
  ['accounts { A { exports: [{ stream: "{{account-hash(1)}}" }] } }', "too many arguments"],
  [
    'leaf { remotes: [{ url: "nats://h", deny_imports: "{{account-hash-import()}}", deny_exports: [] }] }',
    "not available in this context",
  ],
])("%s is rejected", (text, reason) => {
  expect(errorOf(text)).toMatch(new RegExp(`^t.conf:1:0: .*${reason}`));
});
