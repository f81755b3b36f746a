// Encrypts and decrypts messages between post-quantum xkeys (XPQW...). A message consists of a
// version marker, an HPKE encapsulation and a ciphertext. The ciphertext contains the sender's
// ML-DSA-44 signature, followed by the payload.

import { concatBytes } from "../../base/bytes.ts";
import { utf8Bytes } from "../../base/text.ts";
import { decodeXWingNkey, encodeXWingNkey, type XWingNkey } from "../../formats/ml-dsa-nkey.ts";
import type { Crypto, HpkeContext, XWing } from "../../ports/crypto.ts";
import type { Random } from "../../ports/random.ts";

const versionPrefix: Uint8Array = utf8Bytes("xkv2");
const headBytes: number = versionPrefix.length + 1120;
const signatureBytes = 2420;
const algorithm = "ML-DSA-44";
const signatureContext = "NATS nkeys xkv2 sender";

export class XWingBox {
  readonly publicKey: string;
  readonly #crypto: Crypto;
  readonly #xWing: XWing;
  readonly #secret: Uint8Array;
  readonly #signingSeed: Uint8Array;
  readonly #own: XWingNkey;

  /** Generates a new key pair. */
  constructor(crypto: Crypto, xWing: XWing, random: Pick<Random, "bytes">) {
    this.#crypto = crypto;
    this.#xWing = xWing;
    this.#secret = random.bytes(96);
    this.#signingSeed = random.bytes(32);
    const signingKey = crypto.mlDsa.publicKey(algorithm, this.#signingSeed);
    const { text, key } = encodeXWingNkey(xWing.publicKey(this.#secret), signingKey);
    this.publicKey = text;
    this.#own = key;
  }

  /** Resolves to null if the recipient is not a valid X-Wing xkey. */
  async seal(bytes: Uint8Array, recipient: string): Promise<Uint8Array | null> {
    const peer = decodeXWingNkey(recipient);
    const sender = peer && (await this.#xWing.sender(peer.kemKey, this.#info(this.#own, peer)));
    if (sender === null) {
      return null;
    }
    const signature = await this.#crypto.mlDsa.signInContext(
      algorithm,
      this.#signingSeed,
      signatureContext,
      await this.#signedBytes(sender, bytes),
    );
    const head = concatBytes([versionPrefix, sender.encapsulated]);
    return concatBytes([head, await sender.seal(head, concatBytes([signature, bytes]))]);
  }

  /** Resolves to null unless the sender encrypted and signed the message for this key. */
  async open(sealed: Uint8Array, sender: string): Promise<Uint8Array | null> {
    const peer = decodeXWingNkey(sender);
    const isMarked = versionPrefix.every((byte, at) => sealed[at] === byte);
    if (peer === null || !isMarked || sealed.length < headBytes + signatureBytes) {
      return null;
    }
    const head = sealed.subarray(0, headBytes);
    const info = this.#info(peer, this.#own);
    const encapsulated = head.subarray(versionPrefix.length);
    const context = await this.#xWing.recipient(this.#secret, info, encapsulated);
    const inner = await context?.open(head, sealed.subarray(headBytes));
    if (!(context && inner)) {
      return null;
    }
    const bytes = inner.subarray(signatureBytes);
    const isSigned = await this.#crypto.mlDsa.verifyInContext(
      { algorithm, key: peer.signingKey },
      signatureContext,
      await this.#signedBytes(context, bytes),
      inner.subarray(0, signatureBytes),
    );
    return isSigned ? bytes : null;
  }

  /** Binds the encryption to both keys and to the direction. */
  #info(sender: XWingNkey, recipient: XWingNkey): Uint8Array {
    const digests = [sender, recipient].map(({ whole }) => this.#crypto.sha256(whole));
    return concatBytes([utf8Bytes("NATS nkeys xkv2 hpke v1"), ...digests]);
  }

  /**
   * Binds the signature to this encryption, so that the recipient cannot forward it as the
   * sender's.
   */
  async #signedBytes(context: HpkeContext, bytes: Uint8Array): Promise<Uint8Array> {
    const binding = await context.exportSecret(utf8Bytes("NATS nkeys xkv2 auth v1"));
    return concatBytes([binding, this.#crypto.sha256(bytes)]);
  }
}
