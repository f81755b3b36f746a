// Derives ML-DSA nkeys from fixed seeds, and signs nonces and JWTs with them.

import { XWingBox } from "../../src/auth/callout/x-wing-box.ts";
import { encodeMlDsaNkey, type MlDsaSeed, nkeyIdOf } from "../../src/formats/ml-dsa-nkey.ts";
import { BunCrypto } from "../../src/host/crypto/bun-crypto.ts";
import { bunMlDsa } from "../../src/host/crypto/bun-ml-dsa.ts";
import { bunXWing } from "../../src/host/crypto/bun-x-wing.ts";
import type { MlDsaAlgorithm } from "../../src/ports/crypto.ts";
import { encodeMlDsaSeed } from "./nkey-seeds.ts";

function encoded(bytes: Uint8Array | string): string {
  return Buffer.from(bytes).toString("base64url");
}

export class MlDsaKeys {
  readonly key: string;
  readonly id: string;
  readonly seed: string;
  readonly #algorithm: MlDsaAlgorithm;
  readonly #secret: Uint8Array;

  /** The seed is `byte`, repeated. */
  constructor(role: MlDsaSeed["role"], byte: number, algorithm: MlDsaAlgorithm = "ML-DSA-44") {
    this.#algorithm = algorithm;
    this.#secret = new Uint8Array(32).fill(byte);
    const key = bunMlDsa.publicKey(algorithm, this.#secret);
    this.key = encodeMlDsaNkey({ role, algorithm, key });
    this.id = nkeyIdOf(this.key, bunMlDsa);
    this.seed = encodeMlDsaSeed({ role, algorithm, seed: this.#secret });
  }

  async signNonce(nonce: string, context = "NATS client auth nonce v1"): Promise<string> {
    const message = Buffer.from(nonce);
    return encoded(await bunMlDsa.signInContext(this.#algorithm, this.#secret, context, message));
  }

  /** `more` adds or replaces top-level claims. */
  signJwt(
    type: string,
    sub: string,
    nats: object,
    more: object = {},
    alg: string = this.#algorithm,
  ): string {
    const claims = { iat: 1000, iss: this.id, sub, nats: { type, version: 2, ...nats }, ...more };
    const text = `${encoded(JSON.stringify({ typ: "JWT", alg }))}.${encoded(JSON.stringify(claims))}`;
    return `${text}.${encoded(bunMlDsa.sign(this.#algorithm, this.#secret, Buffer.from(text)))}`;
  }
}

/** An X-Wing xkey whose secrets consist of the byte `fill`. */
export function xWingBoxOf(fill: number, crypto: BunCrypto = new BunCrypto()): XWingBox {
  return new XWingBox(crypto, bunXWing, { bytes: (count) => new Uint8Array(count).fill(fill) });
}
