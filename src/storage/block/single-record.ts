// Reads one record out of a block that is not cached, verifying only that record. Overwriting a key
// of a large bucket removes a message at a random position, and loading, verifying and indexing its
// whole block would cost more than the rest of the publish.

import type { OpenFiles } from "../file/open-files.ts";
import { fieldOffset, readUint64, recordKind, recordOverhead } from "../log/record.ts";
import type { RecordChecksum } from "../log/record-checksum.ts";

/** Verified records, such as those of a block. */
export interface Records {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  /** Returns the offset of a message, or -1 if it is not among the records. */
  find(sequence: number): number;
}

/**
 * Twice the usual size of a block, because one that was built by scanning a segment may be a record
 * longer.
 */
export const maxSingleReadBytes: number = 16 * 1024;

/** All logs of a server share one instance, so its contents are valid only until the next read. */
export class SingleRecord implements Records {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly view: DataView;
  #length = 0;
  #at = -1;
  #sequence = 0;

  constructor(buffer: Uint8Array<ArrayBuffer>) {
    this.bytes = buffer;
    this.view = new DataView(buffer.buffer, buffer.byteOffset, buffer.byteLength);
  }

  find(sequence: number): number {
    return sequence === this.#sequence ? this.#at : -1;
  }

  /** Reads the bytes of a block, which are at most `maxSingleReadBytes`. Throws DiskError. */
  read(files: OpenFiles, path: string, start: number, length: number): void {
    this.#at = -1;
    this.#length = files.read(path, this.bytes, 0, length, start);
  }

  /** Returns false if the bytes do not contain the message with a valid checksum. */
  select(sequence: number, checksum: RecordChecksum, salt: bigint): boolean {
    const { bytes, view } = this;
    for (let at = 0; at + recordOverhead <= this.#length;) {
      const end = at + view.getUint32(at, true);
      if (end < at + recordOverhead || end > this.#length) {
        return false;
      }
      const isMessage = bytes[at + fieldOffset.kind] === recordKind.message;
      if (isMessage && readUint64(view, at + fieldOffset.sequence) === sequence) {
        this.#sequence = sequence;
        this.#at = checksum.check(bytes, view, at, end, salt) === end ? at : -1;
        return this.#at >= 0;
      }
      at = end;
    }
    return false;
  }
}
