import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { chacha20poly1305, xchacha20, xchacha20poly1305 } from "@noble/ciphers/chacha.js";
import { BunCiphers } from "../../../../src/host/crypto/bun-ciphers.ts";
import { tagBytes, WasmChaCha } from "../../../../src/host/crypto/wasm-chacha.ts";
import type { CipherName } from "../../../../src/ports/crypto.ts";
import { SimulatedRandom } from "../../../simulation/host/simulated-random.ts";

const ciphers = new BunCiphers();
const hex = (digits: string): Uint8Array => new Uint8Array(Buffer.from(digits, "hex"));
const text = (words: string): Uint8Array => new TextEncoder().encode(words);

/** Test vectors from other implementations. The second is from the standard. */
const known: readonly (readonly [CipherName, Uint8Array, Uint8Array, Uint8Array, Uint8Array])[] = [
  [
    "chacha20-poly1305",
    Uint8Array.from({ length: 32 }, (_, index) => 0x80 + index),
    hex("070000004041424344454647"),
    text("Ladies and Gentlemen"),
    hex("d31a8d34648e60db7b86afbc53ef7ec2a4aded51dbf3a3a6d05a122619b0d634be6b3475"),
  ],
  [
    "aes-256-gcm",
    new Uint8Array(32),
    new Uint8Array(12),
    new Uint8Array(16),
    hex("cea7403d4d606b6e074ec5d3baf39d18d0d1c8a799996bf0265b98b5d48ab919"),
  ],
];

describe.each(known)("the cipher %s", (cipher, key, nonce, bytes, sealed) => {
  test("encrypts like other implementations, and decrypts the result", () => {
    expect(ciphers.seal(cipher, key, nonce, bytes)).toEqual(sealed);
    expect(ciphers.open(cipher, key, nonce, sealed)).toEqual(bytes);
  });

  test("rejects ciphertext with a single changed bit", () => {
    for (let bit = 0; bit < sealed.length * 8; bit++) {
      const changed = sealed.slice();
      changed[bit >> 3] = (changed[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      expect(ciphers.open(cipher, key, nonce, changed)).toBeNull();
    }
    expect(ciphers.open(cipher, key, nonce, sealed.subarray(0, 15))).toBeNull();
    expect(ciphers.open(cipher, key, nonce, new Uint8Array(0))).toBeNull();
  });

  test("handles empty and large input", () => {
    for (const length of [0, 1, 1_000_000]) {
      const plain = new Uint8Array(length).fill(7);
      const made = ciphers.seal(cipher, key, nonce, plain);
      expect(made.length).toBe(length + 16);
      expect(ciphers.open(cipher, key, nonce, made)).toEqual(plain);
    }
  });
});

test("ChaCha20 agrees with another implementation around every block and window boundary", () => {
  const random = new SimulatedRandom(1);
  const large = [32_767, 32_768, 32_769, 65_536, 100_001];
  for (const length of [...Array.from({ length: 270 }, (_, at) => at), ...large]) {
    const [key, nonce, longNonce] = [random.bytes(32), random.bytes(12), random.bytes(24)];
    // A ciphertext of ones gives the largest carries in the tag.
    const ones = chacha20poly1305(key, nonce).encrypt(new Uint8Array(length).fill(0xff));
    for (const plain of [random.bytes(length), ones.subarray(0, length)]) {
      const sealed = chacha20poly1305(key, nonce).encrypt(plain);
      expect(ciphers.seal("chacha20-poly1305", key, nonce, plain)).toEqual(sealed);
      expect(ciphers.open("chacha20-poly1305", key, nonce, sealed)).toEqual(plain);
      const extended = xchacha20poly1305(key, longNonce).encrypt(plain);
      expect(ciphers.open("xchacha20-poly1305", key, longNonce, extended)).toEqual(plain);
      const block = xchacha20(key, longNonce, plain);
      expect(ciphers.decrypt("xchacha20", key, longNonce, block)).toEqual(plain);
    }
  }
});

test("the cipher module for CPUs without SIMD agrees with another implementation", () => {
  const path = join(import.meta.dir, "../../../../wasm/cipher.scalar.wasm");
  const scalar = new WasmChaCha(new WebAssembly.Module(readFileSync(path)));
  const random = new SimulatedRandom(2);
  for (const length of [0, 1, 63, 64, 65, 255, 256, 257, 32_768, 100_001]) {
    const [key, nonce, plain] = [random.bytes(32), random.bytes(12), random.bytes(length)];
    const sealed = new Uint8Array(length + tagBytes);
    scalar.seal(key, nonce, plain, sealed);
    expect(sealed).toEqual(chacha20poly1305(key, nonce).encrypt(plain) as typeof sealed);
  }
});

test("the HMAC matches the test vector of RFC 4231", () => {
  const digest = ciphers.hmacSha256(text("Jefe"), text("what do ya want for nothing?"));
  expect(Buffer.from(digest).toString("hex")).toBe(
    "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843",
  );
});
