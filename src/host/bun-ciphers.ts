// Implements authenticated encryption: AES-GCM with Bun's crypto, and ChaCha20-Poly1305 and NaCl boxes, which Bun lacks, with
// libraries.

import { createCipheriv, createDecipheriv, createHmac } from "node:crypto";
import { chacha20poly1305, xchacha20, xchacha20poly1305 } from "@noble/ciphers/chacha.js";
import nacl from "tweetnacl";
import type { Boxes, CipherName, Ciphers } from "../ports/crypto.ts";

const tagBytes = 16;

export class BunCiphers implements Ciphers {
  seal(cipher: CipherName, key: Uint8Array, nonce: Uint8Array, bytes: Uint8Array): Uint8Array {
    if (cipher === "chacha20-poly1305") {
      return chacha20poly1305(key, nonce).encrypt(bytes);
    }
    const sealing = createCipheriv(cipher, key, nonce);
    const sealed = new Uint8Array(bytes.length + tagBytes);
    sealed.set(sealing.update(bytes));
    sealing.final();
    sealed.set(sealing.getAuthTag(), bytes.length);
    return sealed;
  }

  open(
    cipher: CipherName | "xchacha20-poly1305",
    key: Uint8Array,
    nonce: Uint8Array,
    sealed: Uint8Array,
  ): Uint8Array | null {
    if (sealed.length < tagBytes) {
      return null;
    }
    try {
      const chacha = cipher === "chacha20-poly1305" ? chacha20poly1305 : xchacha20poly1305;
      return cipher === "aes-256-gcm"
        ? openAes(key, nonce, sealed)
        : chacha(key, nonce).decrypt(sealed);
    } catch {
      // All ciphers throw when the authentication tag does not match.
      return null;
    }
  }

  decrypt(
    cipher: "xchacha20" | "aes-256-ctr",
    key: Uint8Array,
    nonce: Uint8Array,
    bytes: Uint8Array,
  ): Uint8Array {
    if (cipher === "xchacha20") {
      return xchacha20(key, nonce, bytes, bytes);
    }
    bytes.set(createDecipheriv(cipher, key, nonce).update(bytes));
    return bytes;
  }

  hmacSha256(key: Uint8Array, bytes: Uint8Array): Uint8Array {
    return new Uint8Array(createHmac("sha256", key).update(bytes).digest());
  }
}

function openAes(key: Uint8Array, nonce: Uint8Array, sealed: Uint8Array): Uint8Array {
  const end = sealed.length - tagBytes;
  const opening = createDecipheriv("aes-256-gcm", key, nonce, { authTagLength: tagBytes });
  opening.setAuthTag(sealed.subarray(end));
  const bytes = opening.update(sealed.subarray(0, end));
  opening.final();
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Implements NaCl boxes with a library, because Bun has the X25519 key exchange but not the XSalsa20 cipher. */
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
