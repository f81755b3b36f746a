// Tests logins with ML-DSA nkeys and JWTs against running servers.

import { expect, test } from "bun:test";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { createAccount, createUser } from "@nats-io/nkeys";
import {
  connect as connectClient,
  jwtAuthenticator,
  type Msg,
  type NatsConnection,
} from "@nats-io/transport-node";
import { decodeJwtOf } from "../../src/auth/jwt/jwt.ts";
import { utf8Text } from "../../src/base/bytes.ts";
import { utf8Bytes } from "../../src/base/text.ts";
import { BunCrypto } from "../../src/host/crypto/bun-crypto.ts";
import { startLeafnodePair, untilLinked } from "../support/leafnode-pair.ts";
import { MlDsaKeys, xWingBoxOf } from "../support/ml-dsa-keys.ts";
import { ServerProcess } from "../support/server-process.ts";
import { signToken } from "../support/tokens.ts";

const rejected = "-ERR 'Authorization Violation'";

/** Returns the server's first line after CONNECT and PING. */
async function login(
  { port }: ServerProcess,
  fields: object,
  keys: MlDsaKeys,
  context?: string,
  field = "sig",
): Promise<string> {
  const socket = connect(port, "127.0.0.1");
  try {
    for await (const line of createInterface({ input: socket })) {
      if (!line.startsWith("INFO ")) {
        return line;
      }
      const { nonce } = JSON.parse(line.slice(5));
      if (socket.bytesWritten === 0) {
        const sig = await keys.signNonce(nonce, context);
        socket.write(
          `CONNECT ${JSON.stringify({ verbose: false, ...fields, [field]: sig })}\r\nPING\r\n`,
        );
      }
    }
    return "";
  } finally {
    socket.destroy();
  }
}

test("an nkey user logs in only with its own signature for a client connection", async () => {
  const users = (["ML-DSA-44", "ML-DSA-65", "ML-DSA-87"] as const).map(
    (algorithm) => new MlDsaKeys("user", 1, algorithm),
  );
  const listed = users.map(({ key }) => `{ nkey: ${key} }`).join(",");
  await using server = await ServerProcess.start({
    config: `authorization { timeout: 60, users: [${listed}] }`,
  });
  for (const one of users) {
    const fields = { nkey: one.key };
    expect(await login(server, fields, one)).toBe("PONG");
    expect(await login(server, fields, new MlDsaKeys("user", 2))).toBe(rejected);
    expect(await login(server, fields, one, "NATS leaf auth nonce v1")).toBe(rejected);
    expect(await login(server, fields, one, "")).toBe(rejected);
    expect(await login(server, { nkey: one.id }, one)).toBe(rejected);
  }
});

test("a proxy is trusted only with a listed key and a signature for a proxy", async () => {
  const [first, second] = [new MlDsaKeys("user", 1), new MlDsaKeys("user", 2, "ML-DSA-87")];
  const keys = [first.key, createUser().getPublicKey(), second.key].map((key) => `{ key: ${key} }`);
  await using server = await ServerProcess.start({
    config: `proxies { trusted: [${keys}] }
      authorization { timeout: 60, users: [{ user: ann, password: secret, proxy_required: true }] }`,
  });
  const through = (proxy: MlDsaKeys, kind = "proxy", pass = "secret"): Promise<string> =>
    login(server, { user: "ann", pass }, proxy, `NATS ${kind} auth nonce v1`, "proxy_sig");
  expect(await through(first)).toBe("PONG");
  expect(await through(second)).toBe("PONG");
  expect(await through(second, "proxy", "wrong")).toBe(rejected);
  expect(await through(first, "client")).toBe(rejected);
  expect(await through(new MlDsaKeys("user", 3))).toBe(rejected);
});

test("a leaf node logs in with an ML-DSA seed", async () => {
  const leaf = new MlDsaKeys("user", 1, "ML-DSA-87");
  await using pair = await startLeafnodePair({
    hubLeafnodes: `authorization { nkey: ${leaf.key} }`,
    remote: `nkey: ${leaf.seed}`,
  });
  pair.atLeaf.subscribe("echo", { callback: (_, message) => void message.respond(message.data) });
  await untilLinked(pair.atHub, pair.atLeaf);
  expect((await pair.atHub.request("echo", "hi", { timeout: 30_000 })).string()).toBe("hi");
});

const operator = new MlDsaKeys("operator", 3);
const operatorSigner = new MlDsaKeys("operator", 5, "ML-DSA-65");
const account = new MlDsaKeys("account", 2, "ML-DSA-87");
const signer = new MlDsaKeys("account", 4);
const user = new MlDsaKeys("user", 1);
const unlimited = { subs: -1, data: -1, payload: -1 };
const limits = { ...unlimited, conn: -1, imports: -1, exports: -1 };

function accountJwt({ id, key }: Pick<MlDsaKeys, "id" | "key">, nats: object = {}): string {
  return operatorSigner.signJwt("account", id, { public_key: key, limits, ...nats });
}

function userJwt(issuer: MlDsaKeys, nats: object = {}, more: object = {}, alg?: string): string {
  return issuer.signJwt(
    "user",
    user.id,
    { public_key: user.key, ...unlimited, ...nats },
    more,
    alg,
  );
}

function startWith(accounts: Record<string, string>, more = ""): Promise<ServerProcess> {
  const claims = { public_key: operator.key, signing_keys: [operatorSigner.key] };
  const config = `operator: "${operator.signJwt("operator", operator.id, claims)}"
    resolver: MEMORY, resolver_preload: ${JSON.stringify(accounts)}, authorization { timeout: 60 }\n${more}`;
  return ServerProcess.start({ config });
}

test("a user JWT needs an unbroken chain of ML-DSA signatures", async () => {
  const stranger = new MlDsaKeys("account", 6);
  const revoked = new MlDsaKeys("user", 7);
  const forged = new MlDsaKeys("operator", 8, "ML-DSA-65").signJwt(
    "account",
    stranger.id,
    { public_key: stranger.key, limits },
    { iss: operatorSigner.id },
  );
  await using server = await startWith({
    [account.id]: accountJwt(account, {
      signing_keys: [signer.key],
      revocations: { [revoked.id]: 1000 },
    }),
    [stranger.id]: forged,
  });
  const inAccount = { issuer_account: account.id };
  expect(await login(server, { jwt: userJwt(account) }, user)).toBe("PONG");
  expect(await login(server, { jwt: userJwt(signer, inAccount) }, user)).toBe("PONG");
  const invalid = {
    "a forged account": userJwt(stranger),
    "an unlisted signing key": userJwt(stranger, inAccount),
    "a forged issuer": userJwt(stranger, inAccount, { iss: signer.id }),
    "a forged bearer JWT": userJwt(
      stranger,
      { ...inAccount, bearer_token: true },
      { iss: signer.id },
    ),
    "a full key as the issuer": userJwt(signer, inAccount, { iss: signer.key }),
    "another parameter set": userJwt(account, {}, {}, "ML-DSA-44"),
    "a lower-case algorithm": userJwt(account, {}, {}, "ml-dsa-87"),
    "an Ed25519 header": userJwt(account, {}, {}, "ed25519-nkey"),
    "version 1": userJwt(account, { version: 1 }),
    "another subject's key": userJwt(account, {}, { sub: new MlDsaKeys("user", 9).id }),
    "an ID as the key": userJwt(account, { public_key: user.id, bearer_token: true }),
  };
  for (const [fault, jwt] of Object.entries(invalid)) {
    expect([fault, await login(server, { jwt }, user)]).toEqual([fault, rejected]);
  }
  expect(await login(server, { jwt: userJwt(account) }, revoked)).toBe(rejected);
  const jwt = userJwt(account, { public_key: revoked.key }, { sub: revoked.id });
  expect(await login(server, { jwt }, revoked)).toBe(rejected);
});

test("an Ed25519 key signs neither a post-quantum user nor, once replaced, for its account", async () => {
  const [former, classical] = [createAccount(), createAccount()];
  const id = former.getPublicKey();
  await using server = await startWith({
    [id]: accountJwt({ id, key: account.key }, { signing_keys: [classical.getPublicKey()] }),
  });
  const nats = { ...unlimited, issuer_account: id, bearer_token: true };
  const parts = { kind: "user", subject: createUser().getPublicKey(), nats } as const;
  expect(await login(server, { jwt: userJwt(account, { issuer_account: id }) }, user)).toBe("PONG");
  expect(await login(server, { jwt: signToken(classical, parts) }, user)).toBe("PONG");
  expect(await login(server, { jwt: signToken(former, parts) }, user)).toBe(rejected);
  const jwt = signToken(classical, {
    ...parts,
    subject: user.id,
    nats: { ...nats, public_key: user.key },
  });
  expect(await login(server, { jwt }, user)).toBe(rejected);
});

test("an import takes effect only if the exporter signed its ML-DSA activation", async () => {
  const importer = new MlDsaKeys("account", 6);
  const importOf = (subject: string, issuer: MlDsaKeys): object => {
    const nats = { subject, kind: "stream", issuer_account: account.id };
    const token = issuer.signJwt("activation", importer.id, nats, { iss: signer.id });
    return { subject, type: "stream", account: account.id, token };
  };
  const exports = ["forged", "signed"].map((subject) => ({
    subject,
    type: "stream",
    token_req: true,
  }));
  await using server = await startWith({
    [account.id]: accountJwt(account, { signing_keys: [signer.key], exports }),
    [importer.id]: accountJwt(importer, {
      imports: [importOf("forged", importer), importOf("signed", signer)],
    }),
  });
  const open = (issuer: MlDsaKeys): ReturnType<typeof connectClient> =>
    connectClient({
      servers: server.url,
      reconnect: false,
      authenticator: jwtAuthenticator(userJwt(issuer, { bearer_token: true })),
    });
  const subscriber = await open(importer);
  const messages = subscriber.subscribe("*", { max: 1 });
  await subscriber.flush();
  const publisher = await open(account);
  publisher.publish("forged");
  publisher.publish("signed");
  expect((await Array.fromAsync(messages)).map(({ subject }) => subject)).toEqual(["signed"]);
  await Promise.all([subscriber.close(), publisher.close()]);
});

test("allowed_algorithms excludes keys and JWTs of other algorithms", async () => {
  const classical = createAccount();
  const excluded = new MlDsaKeys("user", 1, "ML-DSA-87");
  await using server = await startWith(
    { [account.id]: accountJwt(account, { signing_keys: [signer.key, classical.getPublicKey()] }) },
    "allowed_algorithms: [ML-DSA-44, ML-DSA-65]",
  );
  const inAccount = { issuer_account: account.id };
  const nats = { ...unlimited, ...inAccount, bearer_token: true };
  const bearer = signToken(classical, { kind: "user", subject: createUser().getPublicKey(), nats });
  const ofOther = userJwt(signer, { ...inAccount, public_key: excluded.key }, { sub: excluded.id });
  expect(await login(server, { jwt: userJwt(signer, inAccount) }, user)).toBe("PONG");
  expect(await login(server, { jwt: userJwt(account) }, user)).toBe(rejected);
  expect(await login(server, { jwt: bearer }, user)).toBe(rejected);
  expect(await login(server, { jwt: ofOther }, excluded)).toBe(rejected);

  const config = `allowed_algorithms: [ML-DSA-44], authorization { timeout: 60, users: [{ nkey: ${user.key} }, { nkey: ${excluded.key} }] }`;
  await using configured = await ServerProcess.start({ config, monitoring: true });
  const varz = await fetch(`http://127.0.0.1:${configured.monitoringPort}/varz`);
  expect(await varz.json()).toMatchObject({ allowed_algorithms: ["ML-DSA-44"] });
  expect(await login(configured, { nkey: user.key }, user)).toBe("PONG");
  expect(await login(configured, { nkey: excluded.key }, excluded)).toBe(rejected);
});

test("resolver_preload may name an account by its full key", async () => {
  await using server = await startWith({ [account.key]: accountJwt(account) });
  expect(await login(server, { jwt: userJwt(account) }, user)).toBe("PONG");
});

const serviceBox = xWingBoxOf(2);
/** The second case encrypts requests and responses. */
const xkeys: readonly (readonly [string, { xkey?: string }])[] = [
  ["in plaintext", {}],
  ["with X-Wing", { xkey: serviceBox.publicKey }],
];

/**
 * Approves every correctly signed ML-DSA request. The client's name selects the part of the
 * response that is forged.
 */
async function serveCallouts(service: NatsConnection, more: object, xkey?: string): Promise<void> {
  const forger = new MlDsaKeys("account", 9, "ML-DSA-87");
  const approve = async (message: Msg): Promise<void> => {
    const serverKey = message.headers?.get("Nats-Server-Xkey") ?? "";
    const plain = xkey ? await serviceBox.open(message.data, serverKey) : message.data;
    const text = utf8Text(plain ?? new Uint8Array(0));
    const { nats } = JSON.parse(Buffer.from(text.split(".")[1] ?? "", "base64url").toString());
    const request = decodeJwtOf(
      "authorization_request",
      text,
      new BunCrypto(),
      () => nats.server_id.public_key,
    );
    const keysOf = (part: string): MlDsaKeys =>
      nats.connect_opts.name === part ? forger : account;
    const jwt = keysOf("user").signJwt("user", nats.user_nkey, unlimited, {
      iss: account.id,
      ...more,
    });
    const claims = { iss: account.id, aud: nats.server_id.id };
    const response = keysOf("response").signJwt(
      "authorization_response",
      nats.user_nkey,
      { jwt },
      claims,
    );
    const reply = xkey ? await serviceBox.seal(utf8Bytes(response), nats.server_id.xkey) : response;
    message.respond((request.ok && request.value.algorithm === "ML-DSA-87" && reply) || "");
  };
  service.subscribe("$SYS.REQ.USER.AUTH", { callback: (_, message) => void approve(message) });
  await service.flush();
}

async function expectCallouts(server: ServerProcess, fields: object): Promise<void> {
  expect(await login(server, fields, user)).toBe("PONG");
  expect(await login(server, { ...fields, name: "user" }, user)).toBe(rejected);
  expect(await login(server, { ...fields, name: "response" }, user)).toBe(rejected);
}

test.each(xkeys)(
  "a configured auth callout exchanges ML-DSA JWTs with its issuer %s",
  async (_, { xkey }) => {
    const config = `authorization { timeout: 60, users: [{ user: service, password: secret }, { nkey: ${new MlDsaKeys("user", 7).key} }]
    auth_callout { issuer: ${account.key}, auth_users: [service], ${xkey ? `xkey: ${xkey}` : ""} } }`;
    await using server = await ServerProcess.start({ config });
    const service = await connectClient({
      servers: server.url,
      reconnect: false,
      user: "service",
      pass: "secret",
    });
    await serveCallouts(service, { aud: "$G" }, xkey);
    await expectCallouts(server, {});
    await service.close();
  },
);

test.each(xkeys)(
  "an account with a post-quantum auth user exchanges ML-DSA JWTs with it %s",
  async (_, { xkey }) => {
    const { id, key } = new MlDsaKeys("user", 7);
    await using server = await startWith({
      [account.id]: accountJwt(account, { authorization: { auth_users: [id], xkey } }),
    });
    const authenticator = jwtAuthenticator(
      userJwt(account, { public_key: key, bearer_token: true }, { sub: id }),
    );
    const service = await connectClient({ servers: server.url, reconnect: false, authenticator });
    await serveCallouts(service, {}, xkey);
    await expectCallouts(server, { jwt: userJwt(account) });
    await service.close();
  },
);
