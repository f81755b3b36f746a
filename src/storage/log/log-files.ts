// Lists a log's segment files and reads their headers. Temporary files and segments superseded by
// compaction are deleted. Segments with an unreadable header are left for recovery to examine.

import { segmentNumber } from "../segment/segment.ts";
import { decodeHeader, headerBytes, type SegmentHeader } from "../segment/segment-header.ts";
import type { LogDeps } from "./log-deps.ts";
import { checksumBytes, fieldOffset, readUint64, recordKind, recordOverhead } from "./record.ts";

export interface FoundSegment {
  readonly number: number;
  readonly lastNumber: number;
  readonly path: string;
  readonly size: number;
  /** Null if the header is unreadable. */
  readonly header: SegmentHeader | null;
}

const unfinished = ".tmp";
/**
 * The name of an empty directory in a log that may keep its oldest messages elsewhere. Releases
 * without tiered storage take it for a temporary file, fail to delete it, and so refuse the log
 * instead of reporting those messages as lost.
 */
export const tieredMarker = "requires-tiered-storage.tmp";

/** Returns the segments in order. Throws DiskError. */
export function findSegments(deps: LogDeps, directory: string): FoundSegment[] {
  const { disk } = deps;
  if (!disk.isDirectory(directory)) {
    return [];
  }
  const found: FoundSegment[] = [];
  let previousNumber = 0;
  for (const name of disk.list(directory)) {
    const path = `${directory}/${name}`;
    const number = segmentNumber(name);
    if (number !== null && number <= previousNumber) {
      // A compacted segment supersedes this one.
      disk.remove(path);
    } else if (number !== null) {
      const segment = readHead(deps, path, number);
      previousNumber = segment.lastNumber;
      found.push(segment);
    } else if (name.endsWith(unfinished) && name !== tieredMarker) {
      disk.remove(path);
    }
  }
  return found;
}

function readHead(deps: LogDeps, path: string, number: number): FoundSegment {
  const { files } = deps;
  const bytes = new Uint8Array(headerBytes);
  const count = files.read(path, bytes, 0, headerBytes, 0);
  const header = decodeHeader(bytes.subarray(0, count), deps.checksum);
  const isOwn = header !== null && header.number === number;
  return {
    number,
    lastNumber: isOwn ? header.lastNumber : number,
    path,
    size: files.file(path).size(),
    header: isOwn ? header : null,
  };
}

/**
 * Finds the log's checksum salt in a segment header, or else derives it from a segment's first
 * record.
 */
export function findSalt(deps: LogDeps, found: readonly FoundSegment[]): bigint | null {
  for (const { header } of found) {
    if (header !== null) {
      return header.salt;
    }
  }
  for (const { path, size } of found) {
    const salt = saltOfFirst(deps, path, size);
    if (salt !== null) {
      return salt;
    }
  }
  return null;
}

/** Derives the salt from the checksum of the sync marker with which a segment normally starts. */
function saltOfFirst(deps: LogDeps, path: string, size: number): bigint | null {
  const bytes = new Uint8Array(Math.min(size, headerBytes + recordOverhead));
  deps.files.read(path, bytes, 0, bytes.length, 0);
  const record = bytes.subarray(headerBytes);
  const view = new DataView(record.buffer, record.byteOffset, record.byteLength);
  const end = recordOverhead - checksumBytes;
  const isMark =
    record.length === recordOverhead &&
    view.getUint32(0, true) === recordOverhead &&
    record[fieldOffset.kind] === recordKind.mark &&
    readUint64(view, fieldOffset.expiresMicros) === 0;
  return isMark ? view.getBigUint64(end, true) ^ deps.checksum.of(record.subarray(0, end)) : null;
}
