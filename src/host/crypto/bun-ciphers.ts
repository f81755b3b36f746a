// Implements authenticated encryption: AES-GCM with Bun's crypto, ChaCha20-Poly1305 with a WASM
// module, and NaCl boxes with a library.

import { createCipheriv, createDecipheriv, createHmac } from "node:crypto";
import { freeBuffer } from "../../base/bytes.ts";
import type { Boxes, CipherName, Ciphers, XWing } from "../../ports/crypto.ts";
import { loadNacl } from "../libraries.ts";
import { cipherModule } from "../wasm-modules.ts";
import { bunXWing } from "./bun-x-wing.ts";
import { tagBytes, WasmChaCha } from "./wasm-chacha.ts";

/** A shorter result is not worth freeing, and might share its buffer with others. */
const minFreedBytes = 8 * 1024;

let sharedChaCha: WasmChaCha | null = null;

/** One instance per process is enough, because each call sets all of its state. */
function chacha(): WasmChaCha {
  sharedChaCha ??= new WasmChaCha(cipherModule());
  return sharedChaCha;
}

export class BunCiphers implements Ciphers {
  seal(
    cipher: CipherName,
    key: Uint8Array,
    nonce: Uint8Array,
    bytes: Uint8Array,
    into: Uint8Array = new Uint8Array(bytes.length + tagBytes),
  ): Uint8Array {
    if (cipher === "chacha20-poly1305") {
      chacha().seal(key, nonce, bytes, into);
    } else {
      const sealing = createCipheriv(cipher, key, nonce);
      moveBytes(sealing.update(bytes), into);
      sealing.final();
      into.set(sealing.getAuthTag(), bytes.length);
    }
    return into;
  }

  open(
    cipher: CipherName | "xchacha20-poly1305",
    key: Uint8Array,
    nonce: Uint8Array,
    sealed: Uint8Array,
    into: Uint8Array = new Uint8Array(Math.max(0, sealed.length - tagBytes)),
  ): Uint8Array | null {
    if (sealed.length < tagBytes) {
      return null;
    }
    if (cipher !== "aes-256-gcm") {
      return chacha().open(key, nonce, sealed, into) ? into : null;
    }
    try {
      openAes(key, nonce, sealed, into);
      return into;
    } catch {
      // The cipher throws when the authentication tag does not match.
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
      chacha().applyKeyStream(key, nonce, bytes);
    } else {
      bytes.set(createDecipheriv(cipher, key, nonce).update(bytes));
    }
    return bytes;
  }

  hmacSha256(key: Uint8Array, bytes: Uint8Array): Uint8Array {
    return new Uint8Array(createHmac("sha256", key).update(bytes).digest());
  }
}

function openAes(key: Uint8Array, nonce: Uint8Array, sealed: Uint8Array, into: Uint8Array): void {
  const end = sealed.length - tagBytes;
  const opening = createDecipheriv("aes-256-gcm", key, nonce, { authTagLength: tagBytes });
  opening.setAuthTag(sealed.subarray(end));
  moveBytes(opening.update(sealed.subarray(0, end)), into);
  opening.final();
}

/**
 * The runtime's ciphers return each result in a new buffer. Freeing a large one at once lets the
 * next call reuse its pages, where waiting for the garbage collector would cause page faults.
 */
function moveBytes(result: Uint8Array, into: Uint8Array): void {
  into.set(result);
  if (result.length >= minFreedBytes) {
    freeBuffer(result.buffer);
  }
}

/**
 * Implements NaCl boxes with a library, because Bun has the X25519 key exchange but not the
 * XSalsa20 cipher.
 */
export class BunBoxes implements Boxes {
  readonly xWing: XWing = bunXWing;

  x25519PublicKey(secret: Uint8Array): Uint8Array {
    return loadNacl().scalarMult.base(secret);
  }

  sharedKey(peer: Uint8Array, secret: Uint8Array): Uint8Array {
    return loadNacl().box.before(peer, secret);
  }

  sealBox(bytes: Uint8Array, nonce: Uint8Array, sharedKey: Uint8Array): Uint8Array {
    return loadNacl().box.after(bytes, nonce, sharedKey);
  }

  openBox(sealed: Uint8Array, nonce: Uint8Array, sharedKey: Uint8Array): Uint8Array | null {
    return loadNacl().box.open.after(sealed, nonce, sharedKey);
  }
}
