// Writes and reads a sequential file of checksummed chunks, so that the reader returns only
// verified bytes. With a sealer, each chunk is compressed or encrypted. The content is opaque.
//
//    +-----------------+---------------+--------+----------------+-----+---------------------+
//    | magic, 8 bytes  | length (u32)  | bytes  | checksum (u64) | ... | length 0 is the end |
//    +-----------------+---------------+--------+----------------+-----+---------------------+

import type { ByteSource } from "../../base/byte-snapshot.ts";
import type { Gradual } from "../../base/gradual.ts";
import type { DiskFile } from "../../ports/disk.ts";
import { openedOrNull, type Sealer } from "../crypto/sealing.ts";
import { checksumBytes } from "../log/record.ts";
import type { RecordChecksum } from "../log/record-checksum.ts";

const maxChunkBytes = 1 << 20;
/** The maximum size of a chunk, including the overhead of sealing. */
const maxSealedBytes = maxChunkBytes + (1 << 16);
const lengthBytes = 4;
/** "MIDGECHK" */
const magic = 0x4b4843454744494dn;
const magicBytes = 8;

export class ChunkedWriter {
  readonly #file: DiskFile;
  readonly #checksum: RecordChecksum;
  readonly #sealer: Sealer | null;
  readonly #chunk: Uint8Array<ArrayBuffer>;
  #used = lengthBytes;
  #offset = magicBytes;

  /** `file` must be empty. Throws DiskError. */
  constructor(
    file: DiskFile,
    checksum: RecordChecksum,
    chunkBytes: number = maxChunkBytes,
    sealer: Sealer | null = null,
  ) {
    this.#file = file;
    this.#checksum = checksum;
    this.#sealer = sealer;
    this.#chunk = new Uint8Array(lengthBytes + Math.min(chunkBytes, maxChunkBytes) + checksumBytes);
    new DataView(this.#chunk.buffer).setBigUint64(0, magic, true);
    file.write(this.#chunk, 0, magicBytes, 0);
  }

  write(bytes: Uint8Array): void {
    const capacity = this.#chunk.length - checksumBytes;
    for (let at = 0; at < bytes.length;) {
      const count = Math.min(bytes.length - at, capacity - this.#used);
      this.#chunk.set(bytes.subarray(at, at + count), this.#used);
      this.#used += count;
      at += count;
      if (this.#used === capacity) {
        this.#flush();
      }
    }
  }

  /** Finishes the file and returns its size. */
  end(): number {
    if (this.#used > lengthBytes) {
      this.#flush();
    }
    this.#flush();
    return this.#offset;
  }

  #flush(): void {
    const whole = this.#sealed();
    const used = whole.length - checksumBytes;
    const view = new DataView(whole.buffer, whole.byteOffset);
    view.setUint32(0, used - lengthBytes, true);
    view.setBigUint64(used, this.#checksum.ofLong(whole.subarray(0, used)), true);
    this.#file.write(whole, 0, whole.length, this.#offset);
    this.#offset += whole.length;
    this.#used = lengthBytes;
  }

  /**
   * Returns the sealed chunk, with space for its length and checksum. The empty chunk that ends the
   * file is not sealed.
   */
  #sealed(): Uint8Array {
    const plain = this.#chunk.subarray(0, this.#used + checksumBytes);
    if (this.#sealer === null || this.#used === lengthBytes) {
      return plain;
    }
    const content = this.#sealer.seal(plain.subarray(lengthBytes, this.#used));
    const whole = new Uint8Array(lengthBytes + content.length + checksumBytes);
    whole.set(content, lengthBytes);
    return whole;
  }
}

/** The file offset of a chunk, and an offset in its content. */
export interface ChunkPosition {
  readonly chunk: number;
  readonly at: number;
}

export class ChunkedReader implements ByteSource {
  readonly #file: DiskFile;
  readonly #checksum: RecordChecksum;
  readonly #sealer: Sealer | null;
  #chunk: Uint8Array = new Uint8Array(0);
  /** Buffers the current chunk as it is stored, and is reused for the next one. */
  #buffer: Uint8Array = new Uint8Array(0);
  #at = 0;
  /** The file offsets of the current chunk and of the next one. */
  #chunkOffset = magicBytes;
  #offset = magicBytes;

  /** Throws DiskError. */
  constructor(file: DiskFile, checksum: RecordChecksum, sealer: Sealer | null = null) {
    this.#file = file;
    this.#checksum = checksum;
    this.#sealer = sealer;
    const head = new Uint8Array(magicBytes);
    file.read(head, 0, magicBytes, 0);
    if (new DataView(head.buffer).getBigUint64(0, true) !== magic) {
      this.#offset = -1;
    }
  }

  /**
   * Returns the next `length` bytes, valid until the next call, or null if they are missing or
   * damaged.
   */
  take(length: number): Uint8Array | null {
    if (length <= this.#chunk.length - this.#at) {
      const taken = this.#chunk.subarray(this.#at, this.#at + length);
      this.#at += length;
      return taken;
    }
    // A sealed file can contain more than its size, so the length cannot be checked in advance.
    const taken = new Uint8Array(length);
    return this.takeInto(taken) ? taken : null;
  }

  takeInto(into: Uint8Array): boolean {
    for (let filled = 0; filled < into.length;) {
      if (!this.hasMore()) {
        return false;
      }
      const count = Math.min(into.length - filled, this.#chunk.length - this.#at);
      into.set(this.#chunk.subarray(this.#at, this.#at + count), filled);
      this.#at += count;
      filled += count;
    }
    return true;
  }

  /** Returns false if the next `length` bytes are missing or damaged. */
  *skip(length: number): Gradual<boolean> {
    for (let left = length; left > 0; yield) {
      if (!this.hasMore()) {
        return false;
      }
      const count = Math.min(left, this.#chunk.length - this.#at);
      this.#at += count;
      left -= count;
    }
    return true;
  }

  /** Returns whether at least one more byte can be read. */
  hasMore(): boolean {
    return this.#at < this.#chunk.length || this.#readChunk();
  }

  get position(): ChunkPosition {
    return { chunk: this.#chunkOffset, at: this.#at };
  }

  /**
   * Continues at the `position` of another reader of the same file. Returns false if that chunk is
   * damaged.
   */
  seek({ chunk, at }: ChunkPosition): boolean {
    this.#offset = chunk;
    const isRead = this.#readChunk() && at <= this.#chunk.length;
    this.#at = isRead ? at : this.#chunk.length;
    return isRead;
  }

  /** Returns false at the end of the file or at a damaged chunk. */
  #readChunk(): boolean {
    if (this.#offset < 0) {
      return false;
    }
    const head = new Uint8Array(lengthBytes);
    this.#file.read(head, 0, lengthBytes, this.#offset);
    const length = new DataView(head.buffer).getUint32(0, true);
    if (length === 0 || length > maxSealedBytes) {
      return false;
    }
    const wholeBytes = lengthBytes + length + checksumBytes;
    if (this.#buffer.length < wholeBytes) {
      this.#buffer = new Uint8Array(wholeBytes);
    }
    const whole = this.#buffer.subarray(0, wholeBytes);
    const count = this.#file.read(whole, 0, whole.length, this.#offset);
    const end = lengthBytes + length;
    const sum = this.#checksum.ofLong(whole.subarray(0, end));
    if (count < whole.length || new DataView(whole.buffer).getBigUint64(end, true) !== sum) {
      return false;
    }
    const content = openedOrNull(this.#sealer, whole.subarray(lengthBytes, end));
    if (content === null) {
      return false;
    }
    this.#chunkOffset = this.#offset;
    this.#offset += whole.length;
    this.#chunk = content;
    this.#at = 0;
    return true;
  }
}
