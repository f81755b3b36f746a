// Writes and reads a sequential file of checksummed chunks, so that the reader returns only verified bytes. With a sealer, each
// chunk is compressed or encrypted. The content is opaque.
//
//    +-----------------+---------------+--------+----------------+-----+---------------------+
//    | magic, 8 bytes  | length (u32)  | bytes  | checksum (u64) | ... | length 0 is the end |
//    +-----------------+---------------+--------+----------------+-----+---------------------+

import { concatBytes } from "../../base/bytes.ts";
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
    for (let at = 0; at < bytes.length; ) {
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
    view.setBigUint64(used, this.#checksum.of(whole.subarray(0, used)), true);
    this.#file.write(whole, 0, whole.length, this.#offset);
    this.#offset += whole.length;
    this.#used = lengthBytes;
  }

  /** Returns the sealed chunk, with space for its length and checksum. The empty chunk that ends the file is not sealed. */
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

export class ChunkedReader {
  readonly #file: DiskFile;
  readonly #checksum: RecordChecksum;
  readonly #sealer: Sealer | null;
  #chunk: Uint8Array = new Uint8Array(0);
  #at = 0;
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

  /** Returns the next `length` bytes, valid until the next call, or null if they are missing or damaged. */
  take(length: number): Uint8Array | null {
    if (length <= this.#chunk.length - this.#at) {
      const taken = this.#chunk.subarray(this.#at, this.#at + length);
      this.#at += length;
      return taken;
    }
    return this.#gather(length);
  }

  #gather(length: number): Uint8Array | null {
    const parts: Uint8Array[] = [];
    for (let missing = length; missing > 0; ) {
      if (this.#at === this.#chunk.length && !this.#readChunk()) {
        return null;
      }
      const count = Math.min(missing, this.#chunk.length - this.#at);
      parts.push(this.#chunk.subarray(this.#at, this.#at + count));
      this.#at += count;
      missing -= count;
    }
    return concatBytes(parts);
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
    const whole = new Uint8Array(lengthBytes + length + checksumBytes);
    const count = this.#file.read(whole, 0, whole.length, this.#offset);
    const end = lengthBytes + length;
    const sum = this.#checksum.of(whole.subarray(0, end));
    if (count < whole.length || new DataView(whole.buffer).getBigUint64(end, true) !== sum) {
      return false;
    }
    // This copies the sealer's output, so bytes taken from this chunk stay valid until the next `take`.
    const content = openedOrNull(this.#sealer, whole.subarray(lengthBytes, end));
    if (content === null) {
      return false;
    }
    this.#offset += whole.length;
    this.#chunk = content;
    this.#at = 0;
    return true;
  }
}
