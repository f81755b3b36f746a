// The rules for many logins at once, for every kind of session.

import { expect, spyOn, test } from "bun:test";
import { createAccount } from "@nats-io/nkeys";
import { RawClient } from "../../support/raw-client.ts";
import { waitUntil } from "../../support/wait-until.ts";
import { AdmissionServer, bunHost } from "./admission-server.ts";
import { allKinds, logInToDashboard } from "./session-kinds.ts";

/** The hash of "s3cret", at the lowest cost. */
const bcrypt = "$2a$04$iPmb9ha4/eFTH3Vvizumtegf0mQwTn4zJTi0nYm8xHsg337PxnArm";
const right = { user: "a", pass: "s3cret" };
const login = `user: a, password: "${bcrypt}"`;

async function timeOutSilentClient({ server }: AdmissionServer): Promise<void> {
  using silent = await RawClient.open(server.clientPort, null);
  expect(await silent.untilClosed()).toContain("Authentication Timeout");
}

test("sessions of all kinds share one hash check, which may outlast the authentication timeout", async () => {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  using hashes = spyOn(bunHost.crypto, "verifyBcrypt").mockReturnValue(promise);
  using digests = spyOn(bunHost.crypto, "keyedDigest");
  await using to = await AdmissionServer.start(`authorization { users: [{ ${login} }] }`);
  const peers = Promise.all(allKinds.map((kind) => kind.connect(to, right)));
  await waitUntil("all logins", () => digests.mock.calls.length === allKinds.length);
  await timeOutSilentClient(to);
  resolve(true);
  expect(await peers).not.toContain(null);
  expect(hashes).toHaveBeenCalledTimes(1);
}, 30_000);

test("the routes of a pool share one urgent hash check", async () => {
  using hashes = spyOn(bunHost.crypto, "verifyBcrypt");
  const cluster = (more: string): string => `cluster { name: c, listen: "127.0.0.1:-1", ${more} }`;
  await using seed = await AdmissionServer.start(cluster(`authorization { ${login} }`));
  const url = `nats://a:s3cret@127.0.0.1:${seed.server.cluster.port}`;
  await using _other = await AdmissionServer.start(cluster(`routes: ["${url}"]`));
  const registered = (): number =>
    [...seed.server.broker.connections.links].filter(
      ({ session }) => "isRegistered" in session && session.isRegistered,
    ).length;
  await waitUntil("the pool", () => registered() >= 3);
  expect(hashes.mock.calls.map(([, , , isUrgent]) => isUrgent)).toEqual([true]);
});

test.each([
  ["a listed user", 'users: [{ user: a, password: "HASH" }]', right],
  ["the single user", 'user: a, password: "HASH"', right],
  ["a token", 'token: "HASH"', { auth_token: "s3cret" }],
])("the secret of %s is remembered until a reload changes it", async (_, block, credentials) => {
  using hashes = spyOn(bunHost.crypto, "verifyBcrypt");
  const config = (hash: string): string => `authorization { ${block.replace("HASH", () => hash)} }`;
  await using to = await AdmissionServer.start(config(bcrypt));
  expect((await logInToDashboard(to, credentials)).status).toBe(200);
  to.reload(`${config(bcrypt)}\naccounts { B {} }`);
  expect((await logInToDashboard(to, credentials)).status).toBe(200);
  expect(hashes).toHaveBeenCalledTimes(1);
  to.reload(config(bcrypt.replace("iP", "Pi")));
  expect((await logInToDashboard(to, credentials)).status).toBe(401);
});

test("without its auth callout service, the dashboard responds with 503, counts no failure and checks no hash", async () => {
  const callout = `auth_callout { issuer: ${createAccount().getPublicKey()}, auth_users: [a] }`;
  const config = `authorization { users: [{ ${login} }], ${callout} }`;
  using hashes = spyOn(bunHost.crypto, "verifyBcrypt");
  await using to = await AdmissionServer.start(config);
  for (let attempt = 0; attempt < 12; attempt++) {
    expect((await logInToDashboard(to, { user: "b", pass: "x" })).status).toBe(503);
  }
  expect(hashes).not.toHaveBeenCalled();
});
