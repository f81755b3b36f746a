// Implements NaCl boxes with a library, because Bun has the X25519 key exchange but not the XSalsa20 cipher.

import nacl from "tweetnacl";
import type { Boxes } from "../ports/crypto.ts";

export class BunBoxes implements Boxes {
  x25519PublicKey(secret: Uint8Array): Uint8Array {
    return nacl.scalarMult.base(secret);
  }

  sealBox(
    bytes: Uint8Array,
    nonce: Uint8Array,
    recipient: Uint8Array,
    secret: Uint8Array,
  ): Uint8Array {
    return nacl.box(bytes, nonce, recipient, secret);
  }

  openBox(
    sealed: Uint8Array,
    nonce: Uint8Array,
    sender: Uint8Array,
    secret: Uint8Array,
  ): Uint8Array | null {
    return nacl.box.open(sealed, nonce, sender, secret);
  }
}
