// Generates the server's nkey. It is new at every start, and its public key is the server ID.

import { encodePublicNkey } from "../formats/nkey.ts";
import type { Crypto } from "../ports/crypto.ts";
import type { Random } from "../ports/random.ts";

export interface ServerIdentity {
  /** The public key (N...). */
  readonly id: string;
  readonly seed: Uint8Array;
}

export function makeServerIdentity(random: Random, crypto: Crypto): ServerIdentity {
  const seed = random.bytes(32);
  return { id: encodePublicNkey("server", crypto.ed25519PublicKey(seed)), seed };
}
