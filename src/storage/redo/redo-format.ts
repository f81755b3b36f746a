// Defines the format of a redo file, and replays its records. The header and the framing of records
// are those of a journal. The records are stored in stamped blocks after the header's block; in
// version 1, they follow the header directly.
//
//    record:   length (u32), zero (u32; batch start in version 1), offset (u64), identity, bytes,
//              checksum (u64) XORed with the salt
//    identity: checksums of the two copies of the file's header (u64 each), length of a copy (u16),
//              path length (u16), path

import { required } from "../../base/assert.ts";
import { equalBytes, utf8Text } from "../../base/bytes.ts";
import { failureOf, type ServerError } from "../../base/server-error.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { DiskFile } from "../../ports/disk.ts";
import { journalHeadBytes, readJournalHead } from "../file/journal-format.ts";
import { readAll } from "../file/open-files.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { checksumBytes, readUint64, writeUint64 } from "../log/record.ts";
import { findExtent, unstamp, walBlockBytes } from "../wal/wal-format.ts";

/** "MIDGERD2". The last character is the version of the format. */
export const redoMagic = 0x324452454744494dn;
const version1Magic = 0x314452454744494dn;

const at = { batchStart: 4, offset: 8, identity: 16 } as const;
/** Offsets within an identity. */
const identityAt = { sums: [0, 8], copyBytes: 16, pathLength: 18, path: 20 } as const;
/** The bytes of a record in addition to the file's identity and the written bytes. */
export const redoOverhead: number = at.identity + checksumBytes;
const minRecordBytes = redoOverhead + identityAt.path;
const manyFiles = 16;

export interface RedoRecord {
  /** The path relative to the redo log's directory. */
  readonly path: string;
  readonly identity: Uint8Array;
  readonly offset: number;
  readonly bytes: Uint8Array;
}

export interface FoundRedo {
  readonly records: readonly RedoRecord[];
  /** True if data that had been synced is unreadable. */
  readonly isDamaged: boolean;
}

/**
 * Identifies a file by its path and its header, which contains a random salt. A file that is later
 * created at the same path has another identity. Either copy of the header is enough to recognize
 * the file. Throws DiskError.
 */
export function identityOf(
  deps: LogDeps,
  file: DiskFile,
  relativePath: string,
  headBytes: number,
): Uint8Array {
  const name = utf8Bytes(relativePath);
  const identity = new Uint8Array(identityAt.path + name.length);
  const view = new DataView(identity.buffer);
  const sums = headerSums(deps, file, headBytes / 2);
  for (const [copy, offset] of identityAt.sums.entries()) {
    view.setBigUint64(offset, required(sums[copy], "a header has two copies"), true);
  }
  view.setUint16(identityAt.copyBytes, headBytes / 2, true);
  view.setUint16(identityAt.pathLength, name.length, true);
  identity.set(name, identityAt.path);
  return identity;
}

/** Writes the fields before the identity, and returns its position. */
export function writeRedoHead(
  view: DataView,
  start: number,
  length: number,
  offset: number,
): number {
  view.setUint32(start, length, true);
  view.setUint32(start + at.batchStart, 0, true);
  writeUint64(view, start + at.offset, offset);
  return start + at.identity;
}

/**
 * Returns the valid records before the first torn batch, so a replay leaves no gap in any file.
 * Throws DiskError.
 */
export function readRedo(deps: LogDeps, path: string): FoundRedo {
  const bytes = readAll(deps.disk, path);
  const head = readJournalHead(bytes, deps.checksum, redoMagic);
  if (head !== null) {
    const { end } = findExtent(bytes, walBlockBytes, head.generation);
    const content = unstamp(bytes.subarray(0, end), walBlockBytes, head.generation);
    const { records, firstGap } = findRecords(deps, content, 0, head.salt);
    return { records, isDamaged: firstGap < content.length };
  }
  const old = readJournalHead(bytes, deps.checksum, version1Magic);
  if (old === null) {
    return { records: [], isDamaged: bytes.subarray(0, journalHeadBytes).some((byte) => byte > 0) };
  }
  // Version 1 wrote one batch at a time, with at most one record per file, so the records of a torn
  // one are safe to replay too.
  const { records, firstGap, durableEnd } = findRecords(deps, bytes, journalHeadBytes, old.salt);
  return { records, isDamaged: firstGap < durableEnd };
}

function findRecords(
  { checksum }: LogDeps,
  bytes: Uint8Array,
  from: number,
  salt: bigint,
): { records: readonly RedoRecord[]; firstGap: number; durableEnd: number } {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const records: RedoRecord[] = [];
  let firstGap = Number.POSITIVE_INFINITY;
  let durableEnd = 0;
  for (let start = from; start + minRecordBytes <= bytes.length;) {
    const batchStart = view.getUint32(start + at.batchStart, true);
    const isValid =
      batchStart <= start &&
      checksum.isSound(bytes, view, start, bytes.length, salt, minRecordBytes);
    if (isValid) {
      records.push(recordAt(bytes, view, start));
      durableEnd = batchStart;
      start += view.getUint32(start, true);
    } else {
      firstGap = Math.min(firstGap, start);
      start++;
    }
  }
  return { records, firstGap, durableEnd };
}

/**
 * Writes the records into their files and syncs them. Skips files that have been deleted or
 * replaced. Returns the errors by relative path.
 */
export function replay(
  deps: LogDeps,
  directory: string,
  records: readonly RedoRecord[],
): Map<string, ServerError> {
  const { disk } = deps;
  const failures = new Map<string, ServerError>();
  const byPath = Map.groupBy(records, ({ path }) => path);
  const forEachFile = (work: (file: DiskFile, own: readonly RedoRecord[]) => void): void => {
    for (const [path, own] of byPath) {
      const failure = failureOf(() => {
        if (!failures.has(path) && disk.exists(`${directory}/${path}`)) {
          using file = disk.openFile(`${directory}/${path}`, "update");
          work(file, own);
        }
      });
      if (failure !== null) {
        failures.set(path, failure);
      }
    }
  };
  forEachFile((file, own) => {
    let checked: Uint8Array | null = null;
    let isSame = false;
    for (const { identity, offset, bytes } of own) {
      if (checked === null || !equalBytes(checked, identity)) {
        checked = identity;
        isSame = isSameFile(deps, file, identity);
      }
      if (isSame) {
        file.write(bytes, 0, bytes.length, offset);
      }
    }
  });
  if (byPath.size > manyFiles) {
    // One sync of the volume is much faster than thousands of file syncs, but only a file's own
    // sync reports its errors.
    failureOf(() => disk.syncVolumeNow(directory));
  }
  forEachFile((file) => file.syncNow());
  return failures;
}

function recordAt(bytes: Uint8Array, view: DataView, start: number): RedoRecord {
  const identity = start + at.identity;
  const path = identity + identityAt.path;
  const content = path + view.getUint16(identity + identityAt.pathLength, true);
  return {
    path: utf8Text(bytes.subarray(path, content)),
    identity: bytes.subarray(identity, content),
    offset: readUint64(view, start + at.offset),
    bytes: bytes.subarray(content, start + view.getUint32(start, true) - checksumBytes),
  };
}

function isSameFile(deps: LogDeps, file: DiskFile, identity: Uint8Array): boolean {
  const view = new DataView(identity.buffer, identity.byteOffset, identity.byteLength);
  const sums = headerSums(deps, file, view.getUint16(identityAt.copyBytes, true));
  return identityAt.sums.some((offset, copy) => view.getBigUint64(offset, true) === sums[copy]);
}

function headerSums({ checksum }: LogDeps, file: DiskFile, copyBytes: number): readonly bigint[] {
  const head = new Uint8Array(2 * copyBytes);
  file.read(head, 0, head.length, 0);
  return [checksum.of(head.subarray(0, copyBytes)), checksum.of(head.subarray(copyBytes))];
}
