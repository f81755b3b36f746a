// Gives read-only access to the files of one asset in a nats-server store: a stream, a consumer or
// a Raft log. It verifies checksums and decrypts. The cipher and key are chosen per file, because
// nats-server may have been stopped while changing them.

import { concatBytes, utf8Text } from "../../base/bytes.ts";
import { isStrayName } from "../../base/stray-names.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { S2Codec } from "../../ports/compression.ts";
import type { Ciphers } from "../../ports/crypto.ts";
import type { Disk } from "../../ports/disk.ts";
import { checkedContent, type NatsHashOf } from "../backup/message-block.ts";
import { hashBytes } from "../backup/nats-index.ts";
import { UnreadableFileError } from "./import-problem.ts";

/**
 * A larger file is reported as damaged. Blocks have 8 MiB or one long message; an index needs about
 * 40 bytes per subject.
 */
const maxFileBytes = 2 * 1024 * 1024 * 1024;
/**
 * A key file has a nonce, a sealed key of 32 bytes and a tag of 16. The length of the nonce
 * identifies the cipher.
 */
const sealedKeyBytes = 48;
const chachaNonceBytes = 24;
const aesNonceBytes = 16;

export type ReadOnlyDisk = Pick<Disk, "exists" | "isDirectory" | "list" | "size" | "openFile">;

export interface NatsStoreDeps {
  readonly disk: ReadOnlyDisk;
  readonly ciphers: Ciphers;
  readonly s2: S2Codec;
  readonly natsHashOf: NatsHashOf;
  /** The configured encryption key and the previous one. */
  readonly keys: readonly string[];
}

export interface FileKey {
  readonly key: Uint8Array;
  readonly nonce: Uint8Array;
}

export class NatsFiles {
  readonly deps: NatsStoreDeps;
  readonly directory: string;
  readonly #keyContext: string;
  #buffer: Uint8Array = new Uint8Array(0);

  /** `keyContext` is the account's name followed by `<stream>` or `<stream>.<consumer>`. */
  constructor(deps: NatsStoreDeps, directory: string, keyContext: string) {
    this.deps = deps;
    this.directory = directory;
    this.#keyContext = keyContext;
  }

  has(name: string): boolean {
    return this.deps.disk.exists(`${this.directory}/${name}`);
  }

  hasContent(name: string): boolean {
    return this.has(name) && this.size(name) > 0;
  }

  size(name: string): number {
    return this.deps.disk.size(`${this.directory}/${name}`);
  }

  list(name: string): readonly string[] {
    return namesIn(this.deps.disk, `${this.directory}/${name}`);
  }

  read(name: string): Uint8Array {
    return this.#read(name, (length) => new Uint8Array(length));
  }

  /** Like `read`, but the result is valid only until the next call. */
  borrow(name: string): Uint8Array {
    return this.#read(name, (length) => {
      this.#buffer = length > this.#buffer.length ? new Uint8Array(length) : this.#buffer;
      return this.#buffer;
    });
  }

  #read(name: string, allocate: (length: number) => Uint8Array): Uint8Array {
    using file = this.deps.disk.openFile(`${this.directory}/${name}`, "read");
    const size = file.size();
    if (size > maxFileBytes) {
      throw new UnreadableFileError(`${name} is too large: ${size} bytes`);
    }
    const bytes = allocate(size);
    return bytes.subarray(0, file.read(bytes, 0, size, 0));
  }

  /** Reads a file that ends with the hash of its content, and returns the content. */
  readChecked(name: string, hashName: string): Uint8Array {
    const content = checkedContent(this.read(name), this.deps.natsHashOf(hashName));
    if (content === null) {
      throw new UnreadableFileError(`${name} does not match its checksum`);
    }
    return content;
  }

  /** Whether `meta.sum` contains the hash of these bytes. */
  hasMetaSum(bytes: Uint8Array, hashName: string): boolean {
    const hash = new DataView(new ArrayBuffer(hashBytes));
    hash.setBigUint64(0, this.deps.natsHashOf(hashName).of(bytes), true);
    const text = hash
      .getBigUint64(0)
      .toString(16)
      .padStart(2 * hashBytes, "0");
    return this.has("meta.sum") && utf8Text(this.read("meta.sum")) === text;
  }

  /** Decrypts the content of `meta.inf`, `index.db` or `o.dat`, if the asset is encrypted. */
  decrypted(name: string, bytes: Uint8Array): Uint8Array {
    const found = this.keyIn("meta.key", "");
    return found === null ? bytes : this.#decrypt(name, found, bytes);
  }

  /** Reads a file that is sealed with the key and nonce of a block, if there is such a key. */
  readSealed(name: string, key: FileKey | null): Uint8Array {
    const bytes = this.read(name);
    return key === null ? bytes : this.#decrypt(name, key, concatBytes([key.nonce, bytes]));
  }

  #decrypt(name: string, { key, nonce }: FileKey, bytes: Uint8Array): Uint8Array {
    const plain = this.#open(key, nonce.length, bytes);
    if (plain === null) {
      throw new UnreadableFileError(`${name} cannot be decrypted`);
    }
    return plain;
  }

  /** Unwraps a key file. Returns null if there is none. */
  keyIn(name: string, contextEnding: string): FileKey | null {
    if (!this.has(name)) {
      return null;
    }
    const { ciphers, keys } = this.deps;
    const bytes = this.read(name);
    const nonceBytes = bytes.length - sealedKeyBytes;
    if (nonceBytes !== chachaNonceBytes && nonceBytes !== aesNonceBytes) {
      throw new UnreadableFileError(`${name} is malformed`);
    }
    const context = utf8Bytes(this.#keyContext + contextEnding);
    for (const secret of keys) {
      const key = this.#open(ciphers.hmacSha256(utf8Bytes(secret), context), nonceBytes, bytes);
      if (key !== null) {
        return { key, nonce: bytes.subarray(0, nonceBytes) };
      }
    }
    throw new UnreadableFileError(
      keys.length === 0
        ? "it is encrypted, and no encryption key is configured"
        : `${name} cannot be decrypted with the configured key`,
    );
  }

  /** Decrypts a message block, possibly in place. */
  decryptedBlock({ key, nonce }: FileKey, bytes: Uint8Array): Uint8Array {
    const cipher = nonce.length === aesNonceBytes ? "aes-256-ctr" : "xchacha20";
    return this.deps.ciphers.decrypt(cipher, key, nonce, bytes);
  }

  #open(key: Uint8Array, nonceBytes: number, bytes: Uint8Array): Uint8Array | null {
    const cipher = nonceBytes === aesNonceBytes ? "aes-256-gcm" : "xchacha20-poly1305";
    const [nonce, sealed] = [bytes.subarray(0, nonceBytes), bytes.subarray(nonceBytes)];
    return this.deps.ciphers.open(cipher, key, nonce, sealed);
  }
}

/**
 * The entries of a directory that are listed but do not exist, such as links to a volume that is
 * not mounted.
 */
export function brokenLinksIn(disk: ReadOnlyDisk, directory: string): readonly string[] {
  return namesIn(disk, directory).filter((name) => !disk.exists(`${directory}/${name}`));
}

/** Like `entriesIn`, without those that file systems and file managers leave behind. */
export function namesIn(disk: ReadOnlyDisk, directory: string): readonly string[] {
  // An account, a stream or a consumer may have such a name too.
  const isAsset = (name: string): boolean =>
    ["streams", "meta.inf"].some((entry) => disk.exists(`${directory}/${name}/${entry}`));
  return entriesIn(disk, directory).filter((name) => !isStrayName(name) || isAsset(name));
}

/** The sorted entries of a directory; none if it is missing or not a directory. */
export function entriesIn(disk: ReadOnlyDisk, directory: string): readonly string[] {
  return disk.isDirectory(directory) ? disk.list(directory).toSorted() : [];
}
