// Replaces a small file atomically: after a power failure, it has either the old or the new
// content. A checksum detects later damage.

import { concatBytes } from "../../base/bytes.ts";
import { messageOrRethrow, ServerError } from "../../base/server-error.ts";
import type { Disk, DiskFile } from "../../ports/disk.ts";
import type { Timers } from "../../ports/timers.ts";
import type { RecordChecksum } from "../log/record-checksum.ts";
import type { Directories } from "./directories.ts";
import { readAll } from "./open-files.ts";
import type { SyncGate } from "./sync-gate.ts";

/** The header contains the magic number "MDG1" (little-endian) and the content length. */
const headBytes = 8;
const tailBytes = 8;
/** Longer content is written without being copied into its frame. */
const maxCopiedBytes = 256 * 1024;
const magic = 0x3147444d;
/** The suffix of the temporary file that contains the new content until it is durable. */
export const temporarySuffix = ".tmp";

export interface AtomicDisk {
  readonly disk: Disk;
  readonly directories: Directories;
  readonly timers: Timers;
  readonly checksum: RecordChecksum;
  readonly gate: SyncGate;
}

/** `failure` is null on success. */
export type OnReplaced = (failure: string | null) => void;

/**
 * Replaces a file, creating its directory if needed. `onDone` is called asynchronously, once the
 * file is durable. The write is deferred while too many syncs are running, and is cancelled if
 * `isWanted` returns false by then.
 */
export function replaceFile(
  deps: AtomicDisk,
  directory: string,
  name: string,
  content: Uint8Array,
  onDone: OnReplaced,
  isWanted: () => boolean = () => true,
): void {
  const { gate, timers } = deps;
  gate.enter(() => {
    try {
      if (!isWanted()) {
        throw new ServerError("ECANCELED", `the write of ${directory}/${name} was cancelled`);
      }
      startReplace(deps, directory, name, content, onDone);
    } catch (failure) {
      gate.leave();
      // Report even an immediate failure asynchronously.
      timers.endOfTurn(() => onDone(messageOrRethrow(failure)));
    }
  });
}

/** Throws DiskError. */
function startReplace(
  { disk, directories, checksum, gate }: AtomicDisk,
  directory: string,
  name: string,
  content: Uint8Array,
  onDone: OnReplaced,
): void {
  const temporary = `${directory}/${name}${temporarySuffix}`;
  const above = directories.make(directory);
  const file = writeTemporary(disk, temporary, content, checksum);
  file.sync((failure) => {
    file[Symbol.dispose]();
    gate.leave();
    if (failure !== null) {
      onDone(failure.message);
      return;
    }
    try {
      disk.rename(temporary, `${directory}/${name}`);
      directories.syncAll([directory, ...above], onDone);
    } catch (thrown) {
      onDone(messageOrRethrow(thrown));
    }
  });
}

/** Replaces a file atomically for readers, without syncing it. Throws DiskError. */
export function replaceUnsynced(
  { disk, directories, checksum }: Pick<AtomicDisk, "disk" | "directories" | "checksum">,
  path: string,
  content: Uint8Array,
): void {
  directories.make(path.slice(0, path.lastIndexOf("/")));
  const temporary = `${path}${temporarySuffix}`;
  writeTemporary(disk, temporary, content, checksum)[Symbol.dispose]();
  disk.rename(temporary, path);
}

/** Like `replaceFile`, but blocks until the file is durable. Throws DiskError. */
export function replaceFileNow(
  { disk, directories, checksum }: Pick<AtomicDisk, "disk" | "directories" | "checksum">,
  directory: string,
  name: string,
  content: Uint8Array,
): void {
  const temporary = `${directory}/${name}${temporarySuffix}`;
  directories.make(directory);
  const file = writeTemporary(disk, temporary, content, checksum);
  try {
    file.syncNow();
  } finally {
    file[Symbol.dispose]();
  }
  disk.rename(temporary, `${directory}/${name}`);
  directories.settleNow(directory);
}

function writeTemporary(
  disk: Disk,
  path: string,
  content: Uint8Array,
  checksum: RecordChecksum,
): DiskFile {
  const parts =
    content.length > maxCopiedBytes ? frameParts(content, checksum) : [framed(content, checksum)];
  const file = disk.openFile(path, "create");
  try {
    let position = 0;
    for (const part of parts) {
      file.write(part, 0, part.length, position);
      position += part.length;
    }
  } catch (failure) {
    file[Symbol.dispose]();
    throw failure;
  }
  return file;
}

/**
 * Returns the content, or null if the file is missing or damaged. Throws DiskError if the read
 * fails.
 */
export function readWhole(
  { disk, checksum }: Pick<AtomicDisk, "disk" | "checksum">,
  path: string,
): Uint8Array | null {
  if (!disk.exists(path)) {
    return null;
  }
  const bytes = readAll(disk, path);
  const content = unframed(bytes, checksum);
  return content !== null && frameLength(content) === bytes.length ? content : null;
}

export function frameLength(content: Uint8Array): number {
  return headBytes + content.length + tailBytes;
}

/**
 * Returns the content of the frame at the start of the bytes, or null if it is incomplete or
 * damaged.
 */
export function unframed(bytes: Uint8Array, checksum: RecordChecksum): Uint8Array | null {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const end = headBytes + (bytes.length < headBytes ? 0 : view.getUint32(4, true));
  const isWhole =
    end + tailBytes <= bytes.length &&
    view.getUint32(0, true) === magic &&
    view.getBigUint64(end, true) === checksum.of(bytes.subarray(0, end));
  return isWhole ? bytes.subarray(headBytes, end) : null;
}

export function framed(content: Uint8Array, checksum: RecordChecksum): Uint8Array {
  return concatBytes(frameParts(content, checksum));
}

function frameParts(content: Uint8Array, checksum: RecordChecksum): readonly Uint8Array[] {
  const head = new Uint8Array(headBytes);
  const headView = new DataView(head.buffer);
  headView.setUint32(0, magic, true);
  headView.setUint32(4, content.length, true);
  const tail = new Uint8Array(tailBytes);
  new DataView(tail.buffer).setBigUint64(0, checksum.ofParts([head, content]), true);
  return [head, content, tail];
}
