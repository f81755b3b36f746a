// Encrypts and decrypts messages between xkeys (curve keys, X...). A message consists of a version
// marker, a nonce and a NaCl box.

import { concatBytes } from "../../base/bytes.ts";
import { decodePublicNkey, encodePublicNkey } from "../../formats/nkey.ts";
import type { Boxes } from "../../ports/crypto.ts";
import type { Random } from "../../ports/random.ts";

const versionPrefix: Uint8Array = new TextEncoder().encode("xkv1");
const nonceBytes = 24;
/** The number of callout services whose shared key is cached. The oldest key is evicted first. */
const maxSharedKeys = 1024;

export class CurveBox {
  readonly #boxes: Boxes;
  readonly #random: Random;
  readonly #secret: Uint8Array;
  /** Keyed by the peer's public xkey. */
  readonly #sharedKeys: Map<string, Uint8Array> = new Map();
  #publicKey = "";

  /** Generates a new secret key. */
  constructor(boxes: Boxes, random: Random) {
    this.#boxes = boxes;
    this.#random = random;
    this.#secret = random.bytes(32);
  }

  /**
   * The public xkey. It is derived on first use, because that takes as much CPU time as routing
   * thousands of messages and most servers never need it.
   */
  get publicKey(): string {
    this.#publicKey ||= encodePublicNkey("curve", this.#boxes.x25519PublicKey(this.#secret));
    return this.#publicKey;
  }

  /** Returns null if the recipient is not a valid xkey. */
  seal(bytes: Uint8Array, recipient: string): Uint8Array | null {
    const key = this.#sharedKey(recipient);
    const nonce = this.#random.bytes(nonceBytes);
    return key && concatBytes([versionPrefix, nonce, this.#boxes.sealBox(bytes, nonce, key)]);
  }

  /** Returns null unless the sender encrypted the message for this key. */
  open(sealed: Uint8Array, sender: string): Uint8Array | null {
    const key = this.#sharedKey(sender);
    const isMarked = versionPrefix.every((byte, at) => sealed[at] === byte);
    const nonce = sealed.subarray(versionPrefix.length, versionPrefix.length + nonceBytes);
    return key === null || !isMarked || nonce.length < nonceBytes
      ? null
      : this.#boxes.openBox(sealed.subarray(versionPrefix.length + nonceBytes), nonce, key);
  }

  /** Returns null if the peer is not a valid xkey. */
  #sharedKey(peer: string): Uint8Array | null {
    const cached = this.#sharedKeys.get(peer);
    if (cached !== undefined) {
      return cached;
    }
    const decoded = decodePublicNkey(peer);
    if (decoded?.role !== "curve") {
      return null;
    }
    const [oldest] = this.#sharedKeys.keys();
    if (oldest !== undefined && this.#sharedKeys.size >= maxSharedKeys) {
      this.#sharedKeys.delete(oldest);
    }
    const key = this.#boxes.sharedKey(decoded.key, this.#secret);
    this.#sharedKeys.set(peer, key);
    return key;
  }
}
