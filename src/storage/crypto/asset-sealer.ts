// Seals an asset's data: compresses it if that makes it smaller, and encrypts it if there is a key.
// A frame records how it was sealed, so it can be opened after the settings have changed.
//
// frame: flags (1 = compressed, cipher << 1) | if encrypted: salt (16 bytes), counter (6) | content
// | if encrypted: tag (16)

import { type Allocate, allocateBytes } from "../../base/bytes.ts";
import type { S2Codec } from "../../ports/compression.ts";
import type { CipherName, Ciphers } from "../../ports/crypto.ts";
import type { Random } from "../../ports/random.ts";
import { cipherNumbers, cipherOf, nonceBytes, tagBytes } from "./asset-key.ts";
import { SealError, type Sealer } from "./sealing.ts";

const compressedFlag = 1;
const saltBytes = 16;
const countBytes = 6;
const headBytes = 1 + saltBytes + countBytes;
/** The maximum number of frames that are encrypted with one salt. */
const maxFrames = 2 ** 32;
/** The number of salts whose derived keys are cached for reading. */
const maxSessions = 64;
/** The maximum size of an opened frame. */
const maxOpenedBytes = 2 ** 30;
/** Shorter data is not worth compressing. */
const minCompressedBytes = 64;

interface Session {
  readonly salt: Uint8Array;
  readonly key: Uint8Array;
}

export interface AssetSealerOptions {
  readonly ciphers: Ciphers;
  readonly random: Random;
  readonly s2: S2Codec;
  /** Null disables encryption of written data. */
  readonly encryption: { readonly cipher: CipherName; readonly key: Uint8Array } | null;
  readonly compresses: boolean;
  /** See `SealRequest.acceptsPlaintext`. */
  readonly acceptsPlaintext?: boolean;
}

export class AssetSealer implements Sealer {
  readonly #options: AssetSealerOptions;
  /**
   * The salt and derived key for writing. The salt is new each time the asset is opened, so the
   * frame counter never repeats a nonce.
   */
  #session: Session | null = null;
  #count = 0;
  readonly #known: Map<string, Session> = new Map();

  constructor(options: AssetSealerOptions) {
    this.#options = options;
  }

  seal(bytes: Uint8Array, before = 0, after = 0, allocate: Allocate = allocateBytes): Uint8Array {
    const { ciphers, s2, encryption, compresses } = this.#options;
    const compressed =
      compresses && bytes.length >= minCompressedBytes ? s2.encodeBlock(bytes) : null;
    const content = compressed ?? bytes;
    const mark = compressed === null ? 0 : compressedFlag;
    if (encryption === null) {
      const frame = allocate(before + 1 + content.length + after);
      frame[before] = mark;
      frame.set(content, before + 1);
      return frame;
    }
    const { cipher } = encryption;
    const { head, key } = this.#nextHead(cipher, encryption.key, mark);
    const frame = allocate(before + headBytes + content.length + tagBytes + after);
    ciphers.seal(cipher, key, nonceOf(head), content, frame.subarray(before + headBytes));
    frame.set(head, before);
    return frame;
  }

  open(bytes: Uint8Array, allocate: Allocate = allocateBytes): Uint8Array {
    const marks = bytes[0] ?? -1;
    const cipher = cipherOf(marks >> 1);
    if (this.#options.acceptsPlaintext) {
      // A checksum has already ruled out damage, so bytes that fail authentication were never
      // encrypted.
      return (cipher === null ? null : this.#decrypted(cipher, bytes, allocate)) ?? bytes;
    }
    if (marks > 1 && cipher === null) {
      throw damaged();
    }
    const content = cipher === null ? bytes.subarray(1) : this.#decrypted(cipher, bytes, allocate);
    if (content === null) {
      throw damaged();
    }
    return (marks & compressedFlag) === 0
      ? content
      : decompressed(content, this.#options.s2, allocate);
  }

  /** Returns the head of the next frame, which contains a new nonce, and the key for that frame. */
  #nextHead(
    cipher: CipherName,
    key: Uint8Array,
    mark: number,
  ): { head: Uint8Array; key: Uint8Array } {
    if (this.#session === null || this.#count === maxFrames) {
      const salt = this.#options.random.bytes(saltBytes);
      this.#session = { salt, key: this.#sessionKey(key, salt) };
      this.#count = 0;
    }
    this.#count++;
    const head = new Uint8Array(headBytes);
    head[0] = mark | (cipherNumbers[cipher] << 1);
    head.set(this.#session.salt, 1);
    const view = new DataView(head.buffer);
    view.setUint16(1 + saltBytes, Math.floor(this.#count / 2 ** 32));
    view.setUint32(3 + saltBytes, this.#count % 2 ** 32);
    return { head, key: this.#session.key };
  }

  /** Returns null if the bytes fail authentication. */
  #decrypted(cipher: CipherName, bytes: Uint8Array, allocate: Allocate): Uint8Array | null {
    const { encryption, ciphers } = this.#options;
    if (encryption === null) {
      throw new SealError("NO_KEY", "it is encrypted, but no key is configured");
    }
    if (bytes.length < headBytes + tagBytes) {
      return null;
    }
    const session = this.#sessionOf(encryption.key, bytes.subarray(1, 1 + saltBytes));
    const sealed = bytes.subarray(headBytes);
    return ciphers.open(
      cipher,
      session.key,
      nonceOf(bytes),
      sealed,
      allocate(sealed.length - tagBytes),
    );
  }

  #sessionOf(key: Uint8Array, salt: Uint8Array): Session {
    const name = String.fromCharCode(...salt);
    const known = this.#known.get(name);
    if (known !== undefined) {
      return known;
    }
    if (this.#known.size === maxSessions) {
      this.#known.clear();
    }
    const made = { salt: salt.slice(), key: this.#sessionKey(key, salt) };
    this.#known.set(name, made);
    return made;
  }

  #sessionKey(key: Uint8Array, salt: Uint8Array): Uint8Array {
    return this.#options.ciphers.hmacSha256(key, salt);
  }
}

/** Opens a frame that was sealed without a key. Throws SealError for an encrypted one. */
export function openUnencrypted(bytes: Uint8Array, s2: S2Codec, allocate?: Allocate): Uint8Array {
  const marks = bytes[0] ?? -1;
  if (marks !== 0 && marks !== compressedFlag) {
    throw new SealError("NO_KEY", "it is encrypted, but no key is configured");
  }
  const content = bytes.subarray(1);
  return marks === 0 ? content : decompressed(content, s2, allocate);
}

/**
 * The nonce consists of the frame's flags, zeros and its counter, so a frame with altered flags
 * fails authentication.
 */
function nonceOf(head: Uint8Array): Uint8Array {
  const nonce = new Uint8Array(nonceBytes);
  nonce[0] = head[0] ?? 0;
  nonce.set(head.subarray(1 + saltBytes, headBytes), nonceBytes - countBytes);
  return nonce;
}

function decompressed(content: Uint8Array, s2: S2Codec, allocate?: Allocate): Uint8Array {
  const plain = s2.decodeBlock(content, maxOpenedBytes, allocate);
  if (plain === null) {
    throw damaged();
  }
  return plain;
}

function damaged(): SealError {
  return new SealError("DAMAGED", "it is damaged or was encrypted with a different key");
}
