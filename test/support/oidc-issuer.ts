// Plays an OpenID Connect provider: it signs tokens, and serves its discovery document and keys
// over HTTP on loopback or through the HTTP client port. It signs with node:crypto, so that the
// tests do not check jose against itself.

import { constants, generateKeyPairSync, type KeyObject, sign } from "node:crypto";
import type { HttpClientResponse } from "../../src/ports/http-client.ts";

export type Claims = Readonly<Record<string, unknown>>;

type Algorithm = "ES256" | "RS256" | "PS256" | "EdDSA";

const pairs = {
  ES256: () => generateKeyPairSync("ec", { namedCurve: "P-256" }),
  RS256: () => generateKeyPairSync("rsa", { modulusLength: 2048 }),
  PS256: () => generateKeyPairSync("rsa", { modulusLength: 2048 }),
  EdDSA: () => generateKeyPairSync("ed25519"),
};

export function segment(value: unknown): string {
  return Buffer.from(JSON.stringify(value)).toString("base64url");
}

export class SigningKey {
  readonly id: string;
  readonly algorithm: Algorithm;
  readonly jwk: Claims;
  readonly privateKey: KeyObject;

  constructor(id: string, algorithm: Algorithm = "ES256") {
    const { publicKey, privateKey } = pairs[algorithm]();
    this.id = id;
    this.algorithm = algorithm;
    this.jwk = { ...publicKey.export({ format: "jwk" }), kid: id, use: "sig" };
    this.privateKey = privateKey;
  }

  sign(claims: Claims, header: Claims = {}): string {
    const { algorithm, id, privateKey: key } = this;
    const signed = `${segment({ alg: algorithm, kid: id, ...header })}.${segment(claims)}`;
    const padding = { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 };
    const signature = sign(algorithm === "EdDSA" ? null : "sha256", Buffer.from(signed), {
      key,
      dsaEncoding: "ieee-p1363",
      ...(algorithm === "PS256" && padding),
    });
    return `${signed}.${signature.toString("base64url")}`;
  }
}

export class TestIssuer implements Disposable {
  url: string;
  /** The published keys. The first one signs. */
  keys: SigningKey[] = [new SigningKey("first")];
  readonly requests: string[] = [];
  nowMillis: () => number = Date.now;
  /** Delays each response over HTTP. */
  beforeResponse: () => Promise<unknown> = () => Promise.resolve();
  isDown = false;
  readonly #resources = new DisposableStack();

  constructor(url = "https://login.example.com/realms/shop") {
    this.url = url;
  }

  /** Listens on a free loopback port. */
  static serve(tls?: Bun.TLSOptions): TestIssuer {
    const issuer = new TestIssuer();
    const server = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      ...(tls && { tls }),
      fetch: async ({ url }) => {
        await issuer.beforeResponse();
        const { body, status, location } = issuer.respond(url);
        return new Response(body, { status, headers: location ? { location } : {} });
      },
    });
    issuer.url = `${tls ? "https://localhost" : "http://127.0.0.1"}:${server.port}/realms/shop`;
    issuer.#resources.defer(() => void server.stop(true));
    return issuer;
  }

  get jwks(): string {
    return JSON.stringify({ keys: this.keys.map(({ jwk }) => jwk) });
  }

  /** An entry of the oidc block. */
  entry(rules: string, settings = ""): string {
    return `{ issuer: "${this.url}", audience: nats\n${settings}\nrules: [${rules}] }`;
  }

  /** By default, the token is for the subject "ann" and is valid for an hour. */
  token(
    claims: Claims = {},
    header: Claims = {},
    key: SigningKey | undefined = this.keys[0],
  ): string {
    const exp = Math.floor(this.nowMillis() / 1000) + 3600;
    return key?.sign({ iss: this.url, aud: "nats", sub: "ann", exp, ...claims }, header) ?? "";
  }

  respond(url: string): HttpClientResponse {
    this.requests.push(url);
    if (this.isDown) {
      return { status: 503, body: "" };
    }
    const path = url.slice(url.indexOf("/", "https://".length));
    if (path.endsWith("/.well-known/openid-configuration")) {
      const document = { issuer: this.url, jwks_uri: `${this.url.replace(/\/$/, "")}/keys` };
      return { status: 200, body: JSON.stringify(document) };
    }
    if (path.endsWith("/moved")) {
      return { status: 302, body: "", location: "keys" };
    }
    return path.endsWith("/keys") ? { status: 200, body: this.jwks } : { status: 404, body: "" };
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
