// Tests what an account can require of the keys that sign for it, and what a service learns about a
// requester's JWT.

import { expect, test } from "bun:test";
import { createAccount, createUser, type KeyPair } from "@nats-io/nkeys";
import { connect, jwtAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { ServerProcess } from "../support/server-process.ts";
import { signToken, TestAccount, TestOperator } from "../support/tokens.ts";

const unlimited = { subs: -1, data: -1, payload: -1 };
const operator = new TestOperator();
const shop = new TestAccount(operator.keys, "SHOP");
const web = new TestAccount(operator.keys, "WEB");
const role = createAccount();
const user = createUser();
const who = { subject: "who", type: "service" };

function start(ofShop: string, ofWeb: string): Promise<ServerProcess> {
  const { system } = operator;
  const config = `operator: ${operator.token()}
    resolver { type: full, dir: jwt }
    resolver_preload { ${system.id}: ${system.token()}, ${shop.id}: ${ofShop}, ${web.id}: ${ofWeb} }`;
  return ServerProcess.start({ config });
}

function userJwt(signer: KeyPair, nats: Record<string, unknown> = unlimited): string {
  return signToken(signer, {
    kind: "user",
    subject: user.getPublicKey(),
    nats,
    more: { name: "ann" },
  });
}

function login({ url }: ServerProcess, jwt: string): Promise<NatsConnection> {
  return connect({
    servers: url,
    reconnect: false,
    authenticator: jwtAuthenticator(jwt, user.getSeed()),
  });
}

async function serveRequestInfo(connection: NatsConnection): Promise<void> {
  connection.subscribe("who", {
    callback: (_, message) => void message.respond(message.headers?.get("Nats-Request-Info")),
  });
  await connection.flush();
}

test("a shared request names the JWT's claims, and has the JWT unless it is a bearer token", async () => {
  const bearerRole = createAccount();
  const template = { ...unlimited, bearer_token: true };
  const imported = { ...who, account: shop.id };
  await using server = await start(
    shop.token({ exports: [who] }),
    web.token({
      imports: [
        { ...imported, share: true },
        { ...imported, local_subject: "unshared" },
      ],
      signing_keys: [
        role.getPublicKey(),
        { kind: "user_scope", key: bearerRole.getPublicKey(), role: "web", template },
      ],
    }),
  );
  await serveRequestInfo(await login(server, userJwt(shop.keys)));
  const claimsSeen = async (token: string, subject: string): Promise<object> => {
    const reply = await (await login(server, token)).request(subject, "", { timeout: 5000 });
    const { jwt, issuer_key, name_tag, tags } = reply.json<Record<string, unknown>>();
    return { jwt, issuer_key, name_tag, tags };
  };
  const tags = ["role:admin"];
  const users = [
    { signer: web.keys, nats: unlimited, isBearer: false },
    { signer: web.keys, nats: template, isBearer: true },
    { signer: role, nats: { ...unlimited, issuer_account: web.id }, isBearer: false },
    { signer: bearerRole, nats: { issuer_account: web.id }, isBearer: true },
  ];
  for (const { signer, nats, isBearer } of users) {
    const token = userJwt(signer, { ...nats, tags });
    expect(await claimsSeen(token, "who")).toEqual({
      jwt: isBearer ? undefined : token,
      issuer_key: signer.getPublicKey(),
      name_tag: "ann",
      tags,
    });
    expect(await claimsSeen(token, "unshared")).toEqual({});
  }
});

test("strict_signing_key_usage in an account ends the users and activations of its identity key", async () => {
  const claims = { exports: [{ ...who, token_req: true }], signing_keys: [role.getPublicKey()] };
  const token = signToken(shop.keys, {
    kind: "activation",
    subject: web.id,
    nats: { subject: "who", kind: "service" },
  });
  await using server = await start(
    shop.token(claims),
    web.token({ imports: [{ ...who, account: shop.id, token }] }),
  );
  const system = await login(server, userJwt(operator.system.keys));
  const push = async (nats: Record<string, unknown>): Promise<string> =>
    (await system.request("$SYS.REQ.CLAIMS.UPDATE", shop.token(nats), { timeout: 5000 })).string();
  const byIdentity = await login(server, userJwt(shop.keys));
  const byRole = await login(server, userJwt(role, { ...unlimited, issuer_account: shop.id }));
  const importer = await login(server, userJwt(web.keys));
  await serveRequestInfo(byRole);
  await importer.request("who", "", { timeout: 5000 });

  expect(await push({ strict_signing_key_usage: true })).toContain("at least one signing key");
  expect(await push({ ...claims, strict_signing_key_usage: true })).toContain("jwt updated");
  await byIdentity.closed();
  await byRole.flush();
  await expect(login(server, userJwt(shop.keys))).rejects.toThrow(/authorization/i);
  await expect(importer.request("who", "", { timeout: 5000 })).rejects.toThrow(/no responders/);
});
