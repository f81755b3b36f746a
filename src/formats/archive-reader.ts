// Reads the entries of a version 2 backup, whose format is described in `archive-head.ts`.

import { ByteQueue } from "../base/byte-queue.ts";
import { equalBytes } from "../base/bytes.ts";
import { type ArchiveHead, archiveMagic } from "./archive-head.ts";
import { fromZigzag, readVarint } from "./wide-varint.ts";

const headFields = 5;
const maxHeadBytes = headFields * 10;
const maxNameBytes = 1 << 20;
/** Larger than any valid message. */
const maxContentBytes = 2 ** 30;

export class ArchiveError extends Error {
  override name = "ArchiveError";
}

export interface ArchiveEntry extends ArchiveHead {
  /** Raw bytes, because a subject need not be UTF-8. */
  readonly name: Uint8Array;
  /** The headers followed by the body. */
  readonly content: Uint8Array;
}

type EntryHead = ArchiveHead & { readonly nameLength: number };

export class ArchiveReader {
  readonly #queue: ByteQueue = new ByteQueue();
  readonly #onEntry: (entry: ArchiveEntry) => void;
  #hasMagic = false;
  #head: EntryHead | null = null;

  constructor(onEntry: (entry: ArchiveEntry) => void) {
    this.#onEntry = onEntry;
  }

  /**
   * Adds bytes and calls `onEntry` for each completed entry. The bytes are retained, not copied.
   * Throws ArchiveError.
   */
  write(bytes: Uint8Array): void {
    this.#queue.add(bytes);
    if (!this.#hasMagic) {
      if (this.#queue.length < archiveMagic.length) {
        return;
      }
      if (!equalBytes(this.#queue.take(archiveMagic.length), archiveMagic)) {
        throw new ArchiveError("archive: invalid archive stream");
      }
      this.#hasMagic = true;
    }
    for (;;) {
      this.#head ??= this.#readHead();
      const head = this.#head;
      const length = head ? head.nameLength + head.headerLength + head.bodyLength : 0;
      if (head === null || this.#queue.length < length) {
        return;
      }
      const entry = this.#queue.take(length);
      this.#head = null;
      const name = entry.subarray(0, head.nameLength);
      this.#onEntry({ ...head, name, content: entry.subarray(head.nameLength) });
    }
  }

  /** Returns null if the head is incomplete. */
  #readHead(): EntryHead | null {
    const bytes = this.#queue.peek(maxHeadBytes);
    const values: bigint[] = [];
    let at = 0;
    while (values.length < headFields) {
      const read = readVarint(bytes, at);
      if (read === "short") {
        return null;
      }
      if (read === "wrong") {
        throw new ArchiveError("archive: invalid archive stream");
      }
      values.push(read.value);
      at = read.end;
    }
    const [nameLength = 0n, time = 0n, sequence = 0n, headers = 0n, body = 0n] = values;
    if (nameLength > maxNameBytes || headers + body > maxContentBytes) {
      throw new ArchiveError("archive: invalid archive stream");
    }
    if (sequence > Number.MAX_SAFE_INTEGER) {
      throw new ArchiveError(`sequence ${sequence} exceeds the maximum that this server supports`);
    }
    this.#queue.take(at);
    return {
      nameLength: Number(nameLength),
      timeNanos: fromZigzag(time),
      sequence: Number(sequence),
      headerLength: Number(headers),
      bodyLength: Number(body),
    };
  }
}
