// Reads and writes the archive format of version 2 backups: a sequence of entries, each with a name, a time, a sequence number
// and content. Which entries a backup contains is decided by the caller.
//
//   entry  name length | time, zigzag | sequence | header length | body length | name | headers | body

import { BackupError } from "./backup-error.ts";
import { ByteQueue } from "./byte-queue.ts";
import { fromZigzag, readVarint, toZigzag, writeVarint } from "./wide-varint.ts";

export const archiveMagic: Uint8Array = new TextEncoder().encode("NATSARC1");

const headFields = 5;
const maxHeadBytes = headFields * 10;
const maxNameBytes = 1 << 20;
/** Larger than any valid message. */
const maxContentBytes = 2 ** 30;

export interface ArchiveHead {
  readonly timeNanos: bigint;
  readonly sequence: number;
  readonly headerLength: number;
  readonly bodyLength: number;
}

export interface ArchiveEntry extends ArchiveHead {
  /** Raw bytes, because a subject need not be UTF-8. */
  readonly name: Uint8Array;
  /** The headers followed by the body. */
  readonly content: Uint8Array;
}

/** Encodes an entry up to, but not including, its content. */
export function archiveHead(name: Uint8Array, head: ArchiveHead): Uint8Array {
  const bytes: number[] = [];
  writeVarint(bytes, BigInt(name.length));
  writeVarint(bytes, toZigzag(head.timeNanos));
  writeVarint(bytes, BigInt(head.sequence));
  writeVarint(bytes, BigInt(head.headerLength));
  writeVarint(bytes, BigInt(head.bodyLength));
  const whole = new Uint8Array(bytes.length + name.length);
  whole.set(bytes);
  whole.set(name, bytes.length);
  return whole;
}

export class ArchiveReader {
  readonly #queue: ByteQueue = new ByteQueue();
  readonly #onEntry: (entry: ArchiveEntry) => void;
  #hasMagic = false;
  #head: (ArchiveHead & { readonly nameLength: number }) | null = null;

  constructor(onEntry: (entry: ArchiveEntry) => void) {
    this.#onEntry = onEntry;
  }

  get isBetweenEntries(): boolean {
    return this.#queue.length === 0 && this.#head === null;
  }

  /** Adds bytes and calls `onEntry` for each completed entry. The bytes are retained, not copied. Throws BackupError. */
  write(bytes: Uint8Array): void {
    this.#queue.add(bytes);
    if (!this.#hasMagic) {
      if (this.#queue.length < archiveMagic.length) {
        return;
      }
      const magic = this.#queue.take(archiveMagic.length);
      if (!magic.every((byte, index) => byte === archiveMagic[index])) {
        throw new BackupError("archive: invalid archive stream");
      }
      this.#hasMagic = true;
    }
    while (this.#readHead() && this.#readContent()) {
      // Repeats until the next entry is incomplete.
    }
  }

  #readHead(): boolean {
    if (this.#head !== null) {
      return true;
    }
    const bytes = this.#queue.peek(maxHeadBytes);
    const values: bigint[] = [];
    let at = 0;
    while (values.length < headFields) {
      const read = readVarint(bytes, at);
      if (read === "short") {
        return false;
      }
      if (read === "wrong") {
        throw new BackupError("archive: invalid archive stream");
      }
      values.push(read.value);
      at = read.end;
    }
    const [nameLength = 0n, time = 0n, sequence = 0n, headers = 0n, body = 0n] = values;
    if (nameLength > maxNameBytes || headers + body > maxContentBytes) {
      throw new BackupError("archive: invalid archive stream");
    }
    if (sequence > Number.MAX_SAFE_INTEGER) {
      throw new BackupError(`sequence ${sequence} exceeds the maximum that this server supports`);
    }
    this.#head = {
      nameLength: Number(nameLength),
      timeNanos: fromZigzag(time),
      sequence: Number(sequence),
      headerLength: Number(headers),
      bodyLength: Number(body),
    };
    this.#queue.take(at);
    return true;
  }

  #readContent(): boolean {
    const head = this.#head;
    if (head === null) {
      return false;
    }
    const length = head.nameLength + head.headerLength + head.bodyLength;
    if (this.#queue.length < length) {
      return false;
    }
    const bytes = this.#queue.take(length);
    this.#head = null;
    this.#onEntry({
      ...head,
      name: bytes.subarray(0, head.nameLength),
      content: bytes.subarray(head.nameLength),
    });
    return true;
  }
}
