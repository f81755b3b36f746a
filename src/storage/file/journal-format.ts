// Defines the format of a journal file, and recovers the readable records from one.
//
//    0                8            16                 24              32        64
//    +----------------+------------+------------------+---------------+---------+------------
//    | magic, 8 bytes | salt (u64) | generation (u64) | checksum (u64)| copy    | records ...
//    +----------------+------------+------------------+---------------+---------+------------
//
//    record: total length (u32), kind (u32), bytes, checksum (u64) XORed with the salt

import { openedOrNull, type Sealer } from "../crypto/sealing.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { checksumBytes, readUint64, writeUint64 } from "../log/record.ts";
import type { RecordChecksum } from "../log/record-checksum.ts";
import { isTorn } from "../log/torn.ts";
import { readAll } from "./open-files.ts";

export const journalKind = {
  snapshot: 1,
  change: 2,
  /** A second copy of the snapshot. */
  copy: 3,
} as const;

export const journalHeadBytes = 64;
const headFormat = { length: 32, copyAt: 32 } as const;
const contentAt = 8;
export const journalRecordOverhead: number = contentAt + checksumBytes;
/** "MIDGEJNL" */
const journalMagic = 0x4c4e4a454744494dn;

export interface FoundJournal {
  readonly path: string;
  readonly salt: bigint;
  readonly generation: number;
  /** The offset at which the records end. */
  readonly end: number;
  readonly size: number;
  readonly snapshot: Uint8Array;
  readonly changes: readonly Uint8Array[];
  /** True if a completely written record is unreadable. */
  readonly isDamaged: boolean;
}

/** Generations alternate between two files. */
export function journalPath(directory: string, name: string, generation: number): string {
  return `${directory}/${name}.${generation % 2}`;
}

export function encodeJournalHead(
  salt: bigint,
  generation: number,
  checksum: RecordChecksum,
  magic: bigint = journalMagic,
): Uint8Array {
  const bytes = new Uint8Array(journalHeadBytes);
  const view = new DataView(bytes.buffer);
  view.setBigUint64(8, salt, true);
  writeUint64(view, 16, generation);
  checksum.sealHeader(bytes, view, { magic, ...headFormat });
  return bytes;
}

/** Writes a record at `at`, except for its checksum. */
export function writeJournalRecord(
  bytes: Uint8Array,
  view: DataView,
  at: number,
  kind: number,
  content: Uint8Array,
): void {
  view.setUint32(at, journalRecordOverhead + content.length, true);
  view.setUint32(at + 4, kind, true);
  bytes.set(content, at + contentAt);
}

/** Returns null if the header or the snapshot is unreadable. Throws DiskError. */
export function readJournal(
  { disk, checksum }: Pick<LogDeps, "disk" | "checksum">,
  path: string,
  sealer: Sealer | null,
): FoundJournal | null {
  const bytes = readAll(disk, path);
  const head = readJournalHead(bytes, checksum);
  if (head === null) {
    return null;
  }
  const walk = new JournalWalk(bytes, head.salt, checksum, sealer);
  walk.run();
  const { end, snapshot, changes, isDamaged } = walk;
  return snapshot && { path, ...head, end, size: bytes.length, snapshot, changes, isDamaged };
}

export function readJournalHead(
  bytes: Uint8Array,
  checksum: RecordChecksum,
  magic: bigint = journalMagic,
): { readonly salt: bigint; readonly generation: number } | null {
  const view = checksum.findHeader(bytes, { magic, ...headFormat });
  return view && { salt: view.getBigUint64(8, true), generation: readUint64(view, 16) };
}

class JournalWalk {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #salt: bigint;
  readonly #checksum: RecordChecksum;
  readonly #sealer: Sealer | null;
  snapshot: Uint8Array | null = null;
  readonly changes: Uint8Array[] = [];
  end: number = journalHeadBytes;
  isDamaged = false;

  constructor(bytes: Uint8Array, salt: bigint, checksum: RecordChecksum, sealer: Sealer | null) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#salt = salt;
    this.#checksum = checksum;
    this.#sealer = sealer;
  }

  run(): void {
    const view = this.#view;
    const { length } = this.#bytes;
    let at = journalHeadBytes;
    while (at < length) {
      const good = this.#checksum.check(
        this.#bytes,
        view,
        at,
        length,
        this.#salt,
        journalRecordOverhead,
      );
      for (; at < good; at += view.getUint32(at, true)) {
        this.#record(at);
      }
      this.end = good;
      if (good < length) {
        const next = this.#nextSound(good + 1);
        const isWhole = (): boolean =>
          this.#checksum.isSoundButLength(
            this.#bytes.subarray(good),
            this.#salt,
            journalRecordOverhead,
          );
        if (isTorn(this.#bytes, { from: good, to: next }, 0, journalRecordOverhead, isWhole)) {
          return;
        }
        this.isDamaged = true;
        this.end = next;
        at = next;
      }
    }
  }

  #record(at: number): void {
    const end = at + this.#view.getUint32(at, true) - checksumBytes;
    const content = openedOrNull(this.#sealer, this.#bytes.slice(at + contentAt, end));
    if (content === null) {
      this.isDamaged = true;
    } else if (this.#view.getUint32(at + 4, true) === journalKind.change) {
      this.changes.push(content);
    } else {
      this.snapshot ??= content;
    }
  }

  #nextSound(from: number): number {
    const { length } = this.#bytes;
    for (let at = from; at < length; at++) {
      if (
        this.#checksum.isSound(
          this.#bytes,
          this.#view,
          at,
          length,
          this.#salt,
          journalRecordOverhead,
        )
      ) {
        return at;
      }
    }
    return length;
  }
}
