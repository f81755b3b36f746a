// Nkeys drawn from a seed, and JWTs signed with them. It can sign any text as claims, including
// text that is not valid JSON.

import { encodePublicNkey, type NkeyRole } from "../../../src/formats/nkey.ts";
import { BunCrypto } from "../../../src/host/crypto/bun-crypto.ts";
import type { SimulatedRandom } from "../../simulation/host/simulated-random.ts";

const crypto = new BunCrypto();
const header = base64('{"typ":"JWT","alg":"ed25519-nkey"}');

export class KeyRing {
  readonly #random: SimulatedRandom;
  readonly #seeds: Map<string, Uint8Array> = new Map();

  constructor(random: SimulatedRandom) {
    this.#random = random;
  }

  /** Returns the public key. */
  create(role: NkeyRole): string {
    const seed = this.#random.bytes(32);
    const key = encodePublicNkey(role, crypto.ed25519PublicKey(seed));
    this.#seeds.set(key, seed);
    return key;
  }

  jwt(issuer: string, type: string, subject: string, nats: object, more: object = {}): string {
    const claims = { jti: "id", iat: 1, iss: issuer, sub: subject, name: type, ...more };
    return this.#sign(issuer, JSON.stringify({ ...claims, nats: { ...nats, type, version: 2 } }));
  }

  /** Whether `value` is a JWT whose issuer is on this ring. */
  isJwt(value: unknown): boolean {
    return (
      typeof value === "string" && value.startsWith(header) && this.#seeds.has(issuerOf(value))
    );
  }

  resign(jwt: string, change: (claims: string) => string): string {
    return this.#sign(issuerOf(jwt), change(claimsOf(jwt)));
  }

  #sign(issuer: string, claims: string): string {
    const text = `${header}.${base64(claims)}`;
    const seed = this.#seeds.get(issuer) ?? new Uint8Array(32);
    return `${text}.${base64(crypto.signEd25519(seed, Buffer.from(text)))}`;
  }
}

export function claimsOf(jwt: string): string {
  return Buffer.from(jwt.split(".")[1] ?? "", "base64url").toString();
}

function issuerOf(jwt: string): string {
  return /"iss":"(\w+)"/.exec(claimsOf(jwt))?.[1] ?? "";
}

function base64(content: string | Uint8Array): string {
  return Buffer.from(content).toString("base64url");
}
