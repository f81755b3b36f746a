// Defines the interfaces for cryptography: password hashes, Ed25519, ML-DSA, JSON Web Keys,
// digests, NaCl boxes, X-Wing, and ciphers for encryption at rest.

export interface Crypto {
  /**
   * Verifies a password, truncated to 72 bytes as usual for bcrypt. Resolves to false for a
   * malformed hash, and also if `signal` is aborted before the check starts. An urgent check goes
   * to the front of the queue.
   */
  verifyBcrypt(
    password: Uint8Array,
    hash: string,
    signal?: AbortSignal,
    isUrgent?: boolean,
  ): Promise<boolean>;
  verifyEd25519(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean;
  signEd25519(seed: Uint8Array, message: Uint8Array): Uint8Array;
  ed25519PublicKey(seed: Uint8Array): Uint8Array;
  readonly mlDsa: MlDsa;
  sha256(bytes: Uint8Array): Uint8Array;
  /** An HMAC with a random key that never leaves this object. */
  keyedDigest(bytes: Uint8Array): Uint8Array;
  /**
   * Compares in a time that does not depend on the contents. Returns false if the lengths differ.
   */
  equalInConstantTime(a: Uint8Array, b: Uint8Array): boolean;
}

/** "unusableKey" means that the key or the signature is malformed, or that the key is too short. */
export type JwtSignature = "valid" | "invalid" | "unknownKey" | "unusableKey";

/**
 * `keys` are the members of a JSON Web Key Set. Only signatures with one of the `algorithms` are
 * valid.
 */
export type OpenJwkSet = (keys: readonly object[], algorithms: readonly string[]) => JwkSet;

export interface JwkSet {
  /** Checks only the signature of a JWT in compact form. Never rejects. */
  verify(token: string): Promise<JwtSignature>;
}

export type MlDsaAlgorithm = "ML-DSA-44" | "ML-DSA-65" | "ML-DSA-87";

export interface MlDsaKey {
  readonly algorithm: MlDsaAlgorithm;
  readonly key: Uint8Array;
}

/** ML-DSA (FIPS 204). Seeds are 32 bytes. A malformed key or signature fails verification. */
export interface MlDsa {
  publicKey(algorithm: MlDsaAlgorithm, seed: Uint8Array): Uint8Array;
  /** The SHA-2 hash that matches the algorithm's strength: SHA-256, SHA-384 or SHA-512. */
  digest(algorithm: MlDsaAlgorithm, bytes: Uint8Array): Uint8Array;
  /** `sign` and `verify` use the empty context. */
  sign(algorithm: MlDsaAlgorithm, seed: Uint8Array, message: Uint8Array): Uint8Array;
  verify(key: MlDsaKey, message: Uint8Array, signature: Uint8Array): boolean;
  verifyInContext(
    key: MlDsaKey,
    context: string,
    message: Uint8Array,
    signature: Uint8Array,
  ): Promise<boolean>;
  signInContext(
    algorithm: MlDsaAlgorithm,
    seed: Uint8Array,
    context: string,
    message: Uint8Array,
  ): Promise<Uint8Array>;
}

/**
 * The keys for a single message. `seal` must be called at most once, because the nonce is fixed.
 */
export interface HpkeContext {
  /** Returns 32 bytes that only the two parties know. */
  exportSecret(label: Uint8Array): Promise<Uint8Array>;
}

export interface HpkeSender extends HpkeContext {
  readonly encapsulated: Uint8Array;
  seal(associated: Uint8Array, bytes: Uint8Array): Promise<Uint8Array>;
}

export interface HpkeRecipient extends HpkeContext {
  open(associated: Uint8Array, sealed: Uint8Array): Promise<Uint8Array | null>;
}

/**
 * HPKE with X-Wing (ML-KEM-768 and X25519). A secret is 96 random bytes. A malformed key or
 * encapsulation results in null.
 */
export interface XWing {
  publicKey(secret: Uint8Array): Uint8Array;
  sender(recipient: Uint8Array, info: Uint8Array): Promise<HpkeSender | null>;
  recipient(
    secret: Uint8Array,
    info: Uint8Array,
    encapsulated: Uint8Array,
  ): Promise<HpkeRecipient | null>;
}

/** NaCl boxes (X25519, XSalsa20-Poly1305). Keys are 32 bytes and nonces 24 bytes. */
export interface Boxes {
  /** The post-quantum alternative. */
  readonly xWing: XWing;
  x25519PublicKey(secret: Uint8Array): Uint8Array;
  /** Performs the key exchange, which takes about a millisecond. Both sides get the same key. */
  sharedKey(peer: Uint8Array, secret: Uint8Array): Uint8Array;
  /** A nonce must never be reused with the same key. */
  sealBox(bytes: Uint8Array, nonce: Uint8Array, sharedKey: Uint8Array): Uint8Array;
  /** Returns null unless the box was sealed with this key. */
  openBox(sealed: Uint8Array, nonce: Uint8Array, sharedKey: Uint8Array): Uint8Array | null;
}

export type CipherName = "chacha20-poly1305" | "aes-256-gcm";

/** Authenticated encryption. Keys are 32 bytes, nonces 12 bytes, and sealing adds a 16-byte tag. */
export interface Ciphers {
  /**
   * A nonce must never be used twice with a key. The result is written to the start of `into`, if
   * that is given.
   */
  seal(
    cipher: CipherName,
    key: Uint8Array,
    nonce: Uint8Array,
    bytes: Uint8Array,
    into?: Uint8Array,
  ): Uint8Array;
  /**
   * Returns null if authentication fails with this key and nonce. The files of nats-server have
   * longer nonces: 24 bytes with XChaCha20, and 16 with AES. `into` must have the length of the
   * result.
   */
  open(
    cipher: CipherName | "xchacha20-poly1305",
    key: Uint8Array,
    nonce: Uint8Array,
    sealed: Uint8Array,
    into?: Uint8Array,
  ): Uint8Array | null;
  /**
   * Decrypts without authentication, as the message blocks of nats-server require. It may overwrite
   * `bytes`.
   */
  decrypt(
    cipher: "xchacha20" | "aes-256-ctr",
    key: Uint8Array,
    nonce: Uint8Array,
    bytes: Uint8Array,
  ): Uint8Array;
  hmacSha256(key: Uint8Array, bytes: Uint8Array): Uint8Array;
}
