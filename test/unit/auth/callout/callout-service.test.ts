import { expect, test } from "bun:test";
import {
  type CalloutRequest,
  CalloutService,
} from "../../../../src/auth/callout/callout-service.ts";
import { decodeJwtOf } from "../../../../src/auth/jwt/jwt.ts";
import { makeServerIdentity } from "../../../../src/auth/server-identity.ts";
import type { TransportInfo } from "../../../../src/auth/transport-info.ts";
import { BunBoxes } from "../../../../src/host/crypto/bun-ciphers.ts";
import { connectDefaults } from "../../../../src/protocol/connect-options.ts";
import { seededRandom } from "../../accounts/account-options.ts";
import { TestCrypto } from "../test-crypto.ts";

const crypto = new TestCrypto();
const random = seededRandom();
const identity = makeServerIdentity(random, crypto);
const der = new Uint8Array(60).fill(7);
const tls = { version: "1.3", cipher: "TLS_AES_128_GCM_SHA256", verifiedChain: () => [] };
const client: TransportInfo = {
  id: 7,
  host: "10.0.0.1",
  nonce: "abc",
  connectionType: "WEBSOCKET",
  tls,
  certificate: { der, digest: "", publicKeyDigest: "", subject: [], alternativeNames: "" },
};
const question: CalloutRequest = {
  account: "AUTH",
  issuer: "A1",
  xkey: "",
  request: { ...connectDefaults, user: "ann", password: "tea" },
  client,
  user: "ann",
  userName: "",
  userTags: [],
};

/** These keys are slow to create, so none may be requested unless encryption is used. */
class UnusedBoxes extends BunBoxes {
  override x25519PublicKey(): Uint8Array {
    throw new Error("a key is made for nobody");
  }
}

/** Returns the request that the callout service received. */
async function askedOf(about: CalloutRequest): Promise<unknown> {
  const asked: Uint8Array[] = [];
  const service = new CalloutService({
    crypto,
    random,
    identity,
    boxes: new UnusedBoxes(),
    clock: { wallMillis: () => 1_700_000_000_000 },
    transport: () => ({
      timeoutMillis: 2000,
      server: { name: "s", host: "0.0.0.0", version: "2", cluster: "", tags: ["a"] },
      request: (_, body) => {
        asked.push(body);
        return Promise.resolve(null);
      },
    }),
  });
  expect(await service.ask(about)).toMatchObject({ ok: false });
  return decodeJwtOf("authorization_request", new TextDecoder().decode(asked[0]), crypto);
}

function pemOf(bytes: Uint8Array): string {
  const lines =
    Buffer.from(bytes)
      .toString("base64")
      .match(/.{1,64}/g) ?? [];
  return `-----BEGIN CERTIFICATE-----\n${lines.join("\n")}\n-----END CERTIFICATE-----\n`;
}

test("the service gets the client's connection details in a request signed by the server", async () => {
  expect(await askedOf(question)).toMatchObject({
    ok: true,
    value: {
      issuer: identity.id,
      subject: "A1",
      audience: "nats-authorization-request",
      expires: 1_700_000_002,
      nats: {
        server_id: { name: "s", id: identity.id, tags: ["a"] },
        client_info: { id: 7, host: "10.0.0.1", user: "ann", kind: "Client", type: "websocket" },
        connect_opts: { user: "ann", pass: "tea", protocol: 0 },
        client_tls: { version: "1.3", cipher: "TLS_AES_128_GCM_SHA256", certs: [pemOf(der)] },
      },
    },
  });
});

test("a verified certificate is sent with its chain, and not separately", async () => {
  const authority = new Uint8Array(50).fill(8);
  const verified = { ...tls, verifiedChain: () => [der, authority] };
  const asked = await askedOf({ ...question, client: { ...client, tls: verified } });
  const { version, cipher } = tls;
  expect(asked).toHaveProperty("value.nats.client_tls", {
    version,
    cipher,
    verified_chains: [[pemOf(der), pemOf(authority)]],
  });
});
