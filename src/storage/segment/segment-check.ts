// Verifies a segment file piece by piece: its header, the checksum of every record, and its length.
// The file is opened for each piece and read into one reused buffer, so neither the block cache nor
// the cache of open files is disturbed.

import { equalBytes } from "../../base/bytes.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { recordOverhead } from "../log/record.ts";
import { isTorn } from "../log/torn.ts";
import type { Segment } from "./segment.ts";
import { decodeHeader, headerBytes } from "./segment-header.ts";

export class SegmentCheck {
  readonly #deps: LogDeps;
  readonly #pieceBytes: number;
  #buffer: Uint8Array | null = null;

  constructor(deps: LogDeps, pieceBytes: number) {
    this.#deps = deps;
    this.#pieceBytes = pieceBytes;
  }

  /**
   * Checks one piece from `offset`, which is 0 or a result of this method, but not past `end`.
   * Returns where the next piece begins, or `offset` at the end of the file. A deleted file is
   * replaced by an empty one, so that readers see its messages as missing instead of failing
   * forever. Throws DiskError.
   */
  step(segment: Segment, salt: bigint, offset: number, end: number): number | "damaged" {
    const { disk, files, directories } = this.#deps;
    const { path } = segment;
    if (!disk.exists(path)) {
      directories.make(path.slice(0, path.lastIndexOf("/")));
      files.file(path, "create");
      return "damaged";
    }
    using file = disk.openFile(path, "read");
    const size = file.size();
    if (size < segment.end) {
      return "damaged";
    }
    if (offset === 0) {
      return this.#isHeaderSound(this.#read(file, 0, headerBytes)) ? headerBytes : "damaged";
    }
    const next = this.#checkRecords(file, salt, offset, Math.min(end, size), offset >= segment.end);
    return next === offset && offset < segment.end ? "damaged" : next;
  }

  #isHeaderSound(bytes: Uint8Array): boolean {
    const half = headerBytes / 2;
    const areCopiesEqual = equalBytes(bytes.subarray(0, half), bytes.subarray(half));
    return areCopiesEqual && decodeHeader(bytes, this.#deps.checksum) !== null;
  }

  #checkRecords(
    file: DiskFile,
    salt: bigint,
    offset: number,
    end: number,
    isPastRecords: boolean,
  ): number | "damaged" {
    const left = Math.max(0, end - offset);
    let bytes = this.#read(file, offset, Math.min(left, this.#pieceBytes));
    const length = bytes.length < 4 ? 0 : viewOf(bytes).getUint32(0, true);
    if (length > bytes.length && length <= left) {
      bytes = this.#read(file, offset, length);
    }
    const { checksum } = this.#deps;
    const good = checksum.check(bytes, viewOf(bytes), 0, bytes.length, salt);
    const isWhole = (): boolean => checksum.isSoundButLength(bytes, salt, recordOverhead);
    const piece = { from: 0, to: bytes.length };
    // The heads and the footer are never synced, and readers do without them.
    if (good === 0 && isPastRecords && isTorn(bytes, piece, offset, recordOverhead, isWhole)) {
      return offset;
    }
    // A record that crosses the end of the piece is checked with the next piece. Zeros are
    // preallocated space, not records.
    return good > 0 || bytes.every((byte) => byte === 0) ? offset + good : "damaged";
  }

  #read(file: DiskFile, offset: number, length: number): Uint8Array {
    this.#buffer ??= new Uint8Array(this.#pieceBytes);
    const buffer = length > this.#buffer.length ? new Uint8Array(length) : this.#buffer;
    return buffer.subarray(0, file.read(buffer, 0, length, offset));
  }
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
