// Encrypts and decrypts messages between xkeys (curve keys, X...). A message consists of a version marker, a nonce and a NaCl
// box.

import { concatBytes } from "../../base/bytes.ts";
import { decodePublicNkey, encodePublicNkey } from "../../formats/nkey.ts";
import type { Boxes } from "../../ports/crypto.ts";
import type { Random } from "../../ports/random.ts";

const versionPrefix: Uint8Array = new TextEncoder().encode("xkv1");
const nonceBytes = 24;

export class CurveBox {
  readonly #boxes: Boxes;
  readonly #random: Random;
  readonly #secret: Uint8Array;
  #publicKey = "";

  /** Generates a new secret key. */
  constructor(boxes: Boxes, random: Random) {
    this.#boxes = boxes;
    this.#random = random;
    this.#secret = random.bytes(32);
  }

  /**
   * The public xkey. It is derived on first use, because that takes as much CPU time as routing thousands of messages and most
   * servers never need it.
   */
  get publicKey(): string {
    this.#publicKey ||= encodePublicNkey("curve", this.#boxes.x25519PublicKey(this.#secret));
    return this.#publicKey;
  }

  /** Returns null if the recipient is not a valid xkey. */
  seal(bytes: Uint8Array, recipient: string): Uint8Array | null {
    const key = curveKeyOf(recipient);
    const nonce = this.#random.bytes(nonceBytes);
    return (
      key &&
      concatBytes([versionPrefix, nonce, this.#boxes.sealBox(bytes, nonce, key, this.#secret)])
    );
  }

  /** Returns null unless the sender encrypted the message for this key. */
  open(sealed: Uint8Array, sender: string): Uint8Array | null {
    const key = curveKeyOf(sender);
    const isMarked = versionPrefix.every((byte, at) => sealed[at] === byte);
    const nonce = sealed.subarray(versionPrefix.length, versionPrefix.length + nonceBytes);
    return key === null || !isMarked || nonce.length < nonceBytes
      ? null
      : this.#boxes.openBox(
          sealed.subarray(versionPrefix.length + nonceBytes),
          nonce,
          key,
          this.#secret,
        );
  }
}

function curveKeyOf(text: string): Uint8Array | null {
  const decoded = decodePublicNkey(text);
  return decoded?.role === "curve" ? decoded.key : null;
}
