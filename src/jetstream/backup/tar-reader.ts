// Reads the regular files of a tar stream, the format of version 1 backups. It reports their names
// and contents, skips directories and global headers, and rejects other entries.

import { ByteQueue } from "../../base/byte-queue.ts";
import { utf8Text } from "../../base/bytes.ts";
import { BackupError } from "./backup-error.ts";

const blockBytes = 512;
/** A nats-server message block is normally at most 8 MiB, but a larger message makes it larger. */
const maxFileBytes = 2 ** 30;
const nameField = { start: 0, length: 100 };
const sizeField = { start: 124, length: 12 };
const checksumField = { start: 148, length: 8 };
const kindAt = 156;
const prefixField = { start: 345, length: 155 };
const space = 0x20;

/** The type flags of tar entries. */
const plainFile: readonly string[] = ["0", "\0"];
const extendedHeader = "x";
const globalHeader = "g";
const directory = "5";

interface TarHead {
  readonly name: string;
  readonly kind: string;
  readonly size: number;
}

export class TarReader {
  readonly #queue: ByteQueue = new ByteQueue();
  readonly #onFile: (name: string, content: Uint8Array) => void;
  #head: TarHead | null = null;
  /** The records of the extended (PAX) header that applies to the next file. */
  #extended: ReadonlyMap<string, string> = new Map();
  #hasEnded = false;

  constructor(onFile: (name: string, content: Uint8Array) => void) {
    this.#onFile = onFile;
  }

  /** Whether the end-of-archive marker has been read. */
  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /**
   * Adds bytes and calls `onFile` for each completed file. The bytes are retained, not copied.
   * Throws BackupError.
   */
  write(bytes: Uint8Array): void {
    if (this.#hasEnded) {
      return;
    }
    this.#queue.add(bytes);
    for (;;) {
      this.#head ??= this.#readHead();
      const head = this.#head;
      const padded = Math.ceil((head?.size ?? 0) / blockBytes) * blockBytes;
      if (head === null || this.#queue.length < padded) {
        return;
      }
      this.#head = null;
      this.#takeEntry(head, this.#queue.take(padded).subarray(0, head.size));
    }
  }

  /** Returns null if the head is incomplete, or is the end-of-archive marker. */
  #readHead(): TarHead | null {
    if (this.#queue.length < blockBytes) {
      return null;
    }
    const block = this.#queue.take(blockBytes);
    if (block.every((byte) => byte === 0)) {
      this.#hasEnded = true;
      return null;
    }
    if (checksumOf(block) !== octal(block, checksumField)) {
      throw new BackupError("archive/tar: invalid tar header");
    }
    const size = Number(this.#extended.get("size") ?? octal(block, sizeField));
    if (!Number.isSafeInteger(size) || size < 0 || size > maxFileBytes) {
      throw new BackupError("archive/tar: invalid tar header");
    }
    const prefix = text(block, prefixField);
    const name = `${prefix === "" ? "" : `${prefix}/`}${text(block, nameField)}`;
    return { name, kind: String.fromCharCode(block[kindAt] ?? 0), size };
  }

  #takeEntry(head: TarHead, content: Uint8Array): void {
    if (head.kind === extendedHeader) {
      this.#extended = recordsOf(content);
    } else if (plainFile.includes(head.kind)) {
      const name = this.#extended.get("path") ?? head.name;
      this.#extended = new Map();
      this.#onFile(name, content);
    } else if (head.kind !== globalHeader && head.kind !== directory) {
      throw new BackupError(`unexpected content ${JSON.stringify(head.name)}`);
    }
  }
}

/**
 * Parses the records of an extended header. Each has the form "<length> <key>=<value>" and ends
 * with a newline.
 */
function recordsOf(content: Uint8Array): ReadonlyMap<string, string> {
  const records = new Map<string, string>();
  let at = 0;
  while (at < content.length) {
    const gap = content.indexOf(space, at);
    const length = gap < 0 ? 0 : Number(utf8Text(content.subarray(at, gap)));
    if (!Number.isSafeInteger(length) || length <= 0 || at + length > content.length) {
      throw new BackupError("archive/tar: invalid tar header");
    }
    const record = utf8Text(content.subarray(gap + 1, at + length - 1));
    const [key = "", ...value] = record.split("=");
    records.set(key, value.join("="));
    at += length;
  }
  return records;
}

interface Field {
  readonly start: number;
  readonly length: number;
}

function text(block: Uint8Array, { start, length }: Field): string {
  const field = block.subarray(start, start + length);
  const end = field.indexOf(0);
  return utf8Text(end < 0 ? field : field.subarray(0, end));
}

function octal(block: Uint8Array, field: Field): number {
  const digits = text(block, field).trim();
  return digits === "" ? 0 : Number.parseInt(digits, 8);
}

/** The sum of all header bytes, with the checksum field itself counted as spaces. */
function checksumOf(block: Uint8Array): number {
  const { start, length } = checksumField;
  return block.reduce(
    (sum, byte, at) => sum + (at >= start && at < start + length ? space : byte),
    0,
  );
}
