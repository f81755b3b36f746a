// Implements ChaCha20 and ChaCha20-Poly1305, which Bun lacks, with the cipher module. A nonce of 24
// bytes selects XChaCha20.

import { timingSafeEqual } from "node:crypto";
import { assert } from "../../base/assert.ts";
import { utf8Bytes } from "../../base/text.ts";
import { loadNobleChaCha } from "../libraries.ts";

export const tagBytes = 16;
const keyBytes = 32;
const nonceBytes = 12;
const extendedNonceBytes = 24;
/** The offsets of the key, the block counter and the nonce in the state. */
const [keyAt, counterAt, nonceAt] = [16, 48, 52];
const constants: Uint8Array = utf8Bytes("expand 32-byte k");

export interface CipherExports {
  stateStart(): number;
  windowStart(): number;
  windowBytes(): number;
  applyKeyStream(length: number): void;
  beginTag(): void;
  addToTag(length: number): void;
  finishTag(): void;
}

export class WasmChaCha {
  readonly #exports: CipherExports;
  readonly #state: Uint8Array;
  readonly #window: Uint8Array;
  readonly #view: DataView;

  constructor(module: WebAssembly.Module) {
    const memory = new WebAssembly.Memory({ initial: 1, maximum: 1 });
    const { exports } = new WebAssembly.Instance(module, { env: { memory } });
    const cipher = exports as unknown as CipherExports;
    this.#exports = cipher;
    this.#state = new Uint8Array(memory.buffer, cipher.stateStart(), nonceAt + nonceBytes);
    this.#window = new Uint8Array(memory.buffer, cipher.windowStart(), cipher.windowBytes());
    this.#view = new DataView(memory.buffer, cipher.windowStart());
    this.#state.set(constants);
  }

  /** Encrypts or decrypts in place, without a tag. */
  applyKeyStream(key: Uint8Array, nonce: Uint8Array, bytes: Uint8Array): void {
    this.#setKey(key, nonce);
    this.#transform(bytes, bytes, (length) => this.#exports.applyKeyStream(length));
  }

  /** Writes the ciphertext and the tag to `sealed`. */
  seal(key: Uint8Array, nonce: Uint8Array, bytes: Uint8Array, sealed: Uint8Array): void {
    this.#beginTag(key, nonce);
    this.#transform(bytes, sealed, (length) => {
      this.#exports.applyKeyStream(length);
      this.#exports.addToTag(length);
    });
    sealed.set(this.#finishTag(bytes.length), bytes.length);
  }

  /**
   * Writes the plaintext to `bytes`, which must be shorter than `sealed` by a tag. Returns false if
   * the tag does not match.
   */
  open(key: Uint8Array, nonce: Uint8Array, sealed: Uint8Array, bytes: Uint8Array): boolean {
    this.#beginTag(key, nonce);
    this.#transform(sealed.subarray(0, bytes.length), bytes, (length) => {
      this.#exports.addToTag(length);
      this.#exports.applyKeyStream(length);
    });
    return timingSafeEqual(this.#finishTag(bytes.length), sealed.subarray(-tagBytes));
  }

  /** Also resets the block counter. */
  #setKey(key: Uint8Array, nonce: Uint8Array): void {
    const state = this.#state;
    const isExtended = nonce.length === extendedNonceBytes;
    assert(
      key.length === keyBytes && (isExtended || nonce.length === nonceBytes),
      "a ChaCha20 key or nonce has the wrong length",
    );
    state.set(key, keyAt);
    if (isExtended) {
      const words = (at: number, count: number): Uint32Array =>
        new Uint32Array(state.buffer, state.byteOffset + at, count);
      state.set(nonce.subarray(0, 16), counterAt);
      loadNobleChaCha().hchacha(words(0, 4), words(keyAt, 8), words(counterAt, 4), words(keyAt, 8));
    }
    state.fill(0, counterAt);
    state.set(isExtended ? nonce.subarray(16) : nonce, isExtended ? nonceAt + 4 : nonceAt);
  }

  /** Block 0 of the key stream is the tag's key, and the data begins with block 1. */
  #beginTag(key: Uint8Array, nonce: Uint8Array): void {
    this.#setKey(key, nonce);
    this.#window.fill(0, 0, keyBytes);
    this.#exports.applyKeyStream(keyBytes);
    this.#exports.beginTag();
    this.#state[counterAt] = 1;
  }

  /**
   * The last block contains the lengths of the associated data, which is empty, and of the
   * ciphertext.
   */
  #finishTag(length: number): Uint8Array {
    this.#view.setBigUint64(0, 0n, true);
    this.#view.setBigUint64(8, BigInt(length), true);
    this.#exports.addToTag(tagBytes);
    this.#exports.finishTag();
    return this.#window.subarray(0, tagBytes);
  }

  /**
   * Copies `from` to `to` through the window, and calls `change` for each part while it is there.
   */
  #transform(from: Uint8Array, to: Uint8Array, change: (length: number) => void): void {
    const window = this.#window;
    for (let at = 0; at < from.length; at += window.length) {
      const part = from.subarray(at, at + window.length);
      window.set(part);
      change(part.length);
      to.set(window.subarray(0, part.length), at);
    }
  }
}
