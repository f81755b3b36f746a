// Implements authenticated encryption: AES-GCM with Bun's crypto, ChaCha20-Poly1305 with a WASM
// module, and NaCl boxes with a library.

import { createCipheriv, createDecipheriv, createHmac } from "node:crypto";
import type { Boxes, CipherName, Ciphers, XWing } from "../../ports/crypto.ts";
import { loadNacl } from "../libraries.ts";
import { cipherModule } from "../wasm-modules.ts";
import { bunXWing } from "./bun-x-wing.ts";
import { tagBytes, WasmChaCha } from "./wasm-chacha.ts";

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
    headBytes = 0,
    tailBytes = 0,
  ): Uint8Array {
    const whole = new Uint8Array(headBytes + bytes.length + tagBytes + tailBytes);
    const sealed = whole.subarray(headBytes);
    if (cipher === "chacha20-poly1305") {
      chacha().seal(key, nonce, bytes, sealed);
    } else {
      const sealing = createCipheriv(cipher, key, nonce);
      sealed.set(sealing.update(bytes));
      sealing.final();
      sealed.set(sealing.getAuthTag(), bytes.length);
    }
    return whole;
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
    if (cipher !== "aes-256-gcm") {
      return chacha().open(key, nonce, sealed);
    }
    try {
      return openAes(key, nonce, sealed);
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

function openAes(key: Uint8Array, nonce: Uint8Array, sealed: Uint8Array): Uint8Array {
  const end = sealed.length - tagBytes;
  const opening = createDecipheriv("aes-256-gcm", key, nonce, { authTagLength: tagBytes });
  opening.setAuthTag(sealed.subarray(end));
  const bytes = opening.update(sealed.subarray(0, end));
  opening.final();
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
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
