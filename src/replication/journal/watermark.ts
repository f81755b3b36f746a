// Records, outside the journal's directory, how far the journal was durable. A journal that was
// truncated on a batch boundary, or that lacks whole segments, looks complete from the inside;
// recovery detects the loss by comparing it with this file.
//
// The file is overwritten in place after every batch and synced about once a second. It is exact
// after a process crash, and a lower bound after a power failure. To detect truncation then too,
// the last segment is kept longer than its content, and that length is synced here in advance. The
// file contains the record twice, within one sector.

import { utf8Text } from "../../base/bytes.ts";
import { utf8Bytes } from "../../base/text.ts";
import { readAll } from "../../storage/file/open-files.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { readUint64, writeUint64 } from "../../storage/log/record.ts";
import type { HeaderFormat } from "../../storage/log/record-checksum.ts";

/** The magic number is "MIDGEWMK". */
const format: HeaderFormat = { magic: 0x4b4d_5745_4744_494dn, length: 104, copyAt: 104 };
const saltAt = 8;
const batchAt = 16;
const firstSegmentAt = 24;
const rewriteBelowAt = 32;
const termCeilingAt = 40;
const lastSegmentAt = 48;
const reservedBytesAt = 56;
const flagsAt = 64;
const ownerAt = 72;
const ownerBytes = 24;
const flag = { mayLackGroups: 1, isReceivingSnapshot: 2 } as const;

export interface Watermark {
  /** The journal's identity and checksum salt, as in each segment header. */
  readonly owner: string;
  readonly salt: bigint;
  /** The number of the last durable batch. */
  batch: number;
  /** The oldest segment in use. It is synced before older segments are deleted. */
  firstSegment: number;
  /** The segment being written, and a file length that it durably has. */
  lastSegment: number;
  reservedBytes: number;
  /** Segments below this number must be deleted once their live entries have been rewritten. */
  rewriteBelow: number;
  /**
   * No group has ever stored a higher term. It is synced before a batch with a higher term is
   * written.
   */
  termCeiling: number;
  /**
   * Batches were lost, so a group that the journal does not list may nevertheless have existed
   * here.
   */
  mayLackGroups: boolean;
  /** A snapshot is being installed, so a state may legitimately be ahead of its log. */
  isReceivingSnapshot: boolean;
}

export function watermarkPath(journalDirectory: string): string {
  return `${journalDirectory}.watermark`;
}

/** Throws DiskError. */
export function readWatermark(
  { disk, checksum }: LogDeps,
  path: string,
): Watermark | "missing" | "damaged" {
  if (!disk.exists(path)) {
    return "missing";
  }
  const view = checksum.findHeader(readAll(disk, path), format);
  if (view === null) {
    return "damaged";
  }
  const owner = new Uint8Array(view.buffer, view.byteOffset + ownerAt, ownerBytes);
  const flags = view.getUint8(flagsAt);
  return {
    owner: utf8Text(owner).replaceAll("\0", ""),
    salt: view.getBigUint64(saltAt, true),
    batch: readUint64(view, batchAt),
    firstSegment: readUint64(view, firstSegmentAt),
    lastSegment: readUint64(view, lastSegmentAt),
    reservedBytes: readUint64(view, reservedBytesAt),
    rewriteBelow: readUint64(view, rewriteBelowAt),
    termCeiling: readUint64(view, termCeilingAt),
    mayLackGroups: (flags & flag.mayLackGroups) !== 0,
    isReceivingSnapshot: (flags & flag.isReceivingSnapshot) !== 0,
  };
}

export class WatermarkFile {
  /** The owner changes the fields and then calls `write`. */
  readonly value: Watermark;
  readonly #deps: LogDeps;
  readonly #path: string;
  readonly #bytes: Uint8Array = new Uint8Array(2 * format.length);
  readonly #view: DataView = new DataView(this.#bytes.buffer);
  #isDirty = false;
  #isClosed = false;
  #syncing: Promise<void> | null = null;

  /** The value is durable when this returns. Throws DiskError. */
  constructor(deps: LogDeps, path: string, value: Watermark) {
    this.#deps = deps;
    this.#path = path;
    this.value = value;
    this.#view.setBigUint64(saltAt, value.salt, true);
    this.#bytes.set(utf8Bytes(value.owner).subarray(0, ownerBytes), ownerAt);
    deps.files.close(path);
    deps.files.file(path, deps.disk.exists(path) ? "update" : "create");
    this.writeAndSync();
    deps.disk.syncDirectoryNow(path.slice(0, path.lastIndexOf("/")));
  }

  /** True if something was written since the last sync began, and no sync is running. */
  get needsSync(): boolean {
    return this.#isDirty && this.#syncing === null;
  }

  /** Throws DiskError. */
  write(): void {
    const { value } = this;
    const bytes = this.#bytes;
    const view = this.#view;
    writeUint64(view, batchAt, value.batch);
    writeUint64(view, firstSegmentAt, value.firstSegment);
    writeUint64(view, lastSegmentAt, value.lastSegment);
    writeUint64(view, reservedBytesAt, value.reservedBytes);
    writeUint64(view, rewriteBelowAt, value.rewriteBelow);
    writeUint64(view, termCeilingAt, value.termCeiling);
    bytes[flagsAt] =
      (value.mayLackGroups ? flag.mayLackGroups : 0) |
      (value.isReceivingSnapshot ? flag.isReceivingSnapshot : 0);
    this.#deps.checksum.sealHeader(bytes, view, format);
    this.#deps.files.file(this.#path).write(bytes, 0, bytes.length, 0);
    this.#isDirty = true;
    this.#stayClosed();
  }

  /** Blocks until the value is durable. Throws DiskError. */
  writeAndSync(): void {
    this.write();
    this.#deps.files.file(this.#path).syncNow();
    this.#stayClosed();
  }

  /** Syncs in the background. Throws DiskError if the sync cannot start. */
  sync(onDone: (failure: string | null) => void): void {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#deps.files.sync(this.#path, (failure) => {
      this.#syncing = null;
      onDone(failure?.message ?? null);
      resolve();
    });
    this.#isDirty = false;
    this.#syncing = promise;
    this.#stayClosed();
  }

  /** Resolves when no background sync is running. */
  async synced(): Promise<void> {
    while (this.#syncing !== null) {
      await this.#syncing;
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#stayClosed();
  }

  /** A late change reopens the file. On Windows, that would block the removal of the store. */
  #stayClosed(): void {
    if (this.#isClosed) {
      this.#deps.files.close(this.#path);
    }
  }
}
