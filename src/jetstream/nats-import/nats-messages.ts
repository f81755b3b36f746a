// Reads the messages of a nats-server stream or Raft log, one block at a time. If the index
// describes the blocks as they are, it decides which messages exist. Otherwise the tombstones
// decide, as in nats-server's own recovery, and the stream's limits remove the surplus when it
// starts. A store from before 2.10 has an index for each block and no tombstones.

import { equalBytes } from "../../base/bytes.ts";
import { atOnce } from "../../base/gradual.ts";
import { plural } from "../../base/plural.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import { failureOf } from "../../base/server-error.ts";
import { S2Error, S2StreamReader } from "../../formats/s2-stream.ts";
import type { S2Codec } from "../../ports/compression.ts";
import {
  type BlockRecord,
  type BlockVisitor,
  isTornRecord,
  readMessageBlock,
} from "../backup/message-block.ts";
import {
  decodeBlockIndex,
  decodeIndex,
  hashBytes,
  type IndexedBlock,
  type NatsIndex,
  removedIn,
} from "../backup/nats-index.ts";
import { fieldsOf, type Report, UnreadableFileError } from "./import-problem.ts";
import type { FileKey, NatsFiles } from "./nats-files.ts";

const blockName = /^(\d{1,10})\.blk$/;
const blockIndexName = /^(\d{1,10})\.idx$/;
const keyName = /^(\d{1,10})\.key$/;
/**
 * Other files that nats-server keeps next to its blocks. They contain nothing that the blocks and
 * the index lack.
 */
const otherName = /^(?:index\.db|thw\.db|sched\.db|\d+\.(?:key|idx|fss|new))$|\.tmp$/;
/** Exists if nats-server stopped in the middle of a purge. */
const purgedDirectory = "__new_msgs__";
/**
 * "cmp" and the method S2. A size follows as a varint, and then an S2 stream, which begins with its
 * identifier.
 */
const compressedMagic: Uint8Array = Uint8Array.of(0x63, 0x6d, 0x70, 1);
const s2Identifier: Uint8Array = Uint8Array.of(0xff, 6, 0, 0);
/** A block that decompresses to more is reported as damaged. */
const maxBlockBytes = 256 * 1024 * 1024;
const maxDecompressedBytes = 512 * 1024 * 1024;
/** Leaves room for later messages below 2^53. */
const maxSequence = 2 ** 53 - 2 ** 40;
const maxTimeNanos: bigint = BigInt(Number.MAX_SAFE_INTEGER) * 1000n;

interface FoundIndex {
  readonly index: NatsIndex | null;
  readonly problem: string;
  readonly missing: readonly number[];
}

export class NatsMessages {
  /** The index, if it is current. */
  readonly index: NatsIndex | null = null;
  /** Why the index is not used; "" if it is, or if there are no messages. */
  readonly indexProblem: string = "";
  /**
   * Blocks that an otherwise current index lists. nats-server removes a block when its last message
   * has expired.
   */
  readonly missingBlocks: readonly number[] = [];
  readonly unknownFiles: readonly string[];
  /** The size of the block files. */
  readonly fileBytes: number;
  /**
   * The highest sequence that was ever used, and its time if that is known. They are final after
   * `read`.
   */
  lastSequence = 0;
  lastTimeNanos = 0n;
  readonly #files: NatsFiles;
  readonly #name: string;
  readonly #directory: string;
  readonly #blocks: readonly number[];
  /** From the indexes of single blocks. Their removals apply even if a block has grown since. */
  readonly #oldBlocks: Map<number, IndexedBlock> = new Map();
  #plain: Uint8Array = new Uint8Array(0);

  /** Throws DiskError. */
  constructor(files: NatsFiles, name: string) {
    this.#files = files;
    this.#name = name;
    const afterPurge = files.list(purgedDirectory);
    const isPurged = numbersIn(afterPurge, blockName).length > 0;
    this.#directory = isPurged ? purgedDirectory : "msgs";
    const names = files.list(this.#directory);
    const dropped = isPurged ? [] : numbersIn(afterPurge, keyName);
    this.#blocks = numbersIn(names, blockName).filter((block) => !dropped.includes(block));
    this.unknownFiles = names.filter((one) => !blockName.test(one) && !otherName.test(one));
    this.fileBytes = this.#blocks.reduce((sum, block) => sum + files.size(this.#pathOf(block)), 0);
    const old = names.includes("index.db") ? [] : numbersIn(names, blockIndexName);
    const { index, problem, missing } =
      old.length > 0 ? this.#readBlockIndexes(old) : this.#readIndex();
    this.index = problem === "" ? index : null;
    this.indexProblem = this.fileBytes === 0 ? "" : problem;
    this.missingBlocks = missing;
  }

  #readIndex(): FoundIndex {
    const files = this.#files;
    const path = `${this.#directory}/index.db`;
    let result: FoundIndex = { index: null, problem: "", missing: [] };
    const failure = failureOf(() => {
      if (!files.has(path)) {
        throw new UnreadableFileError("index.db is missing");
      }
      const content = files.decrypted("index.db", files.readChecked(path, this.#name));
      const index = atOnce(decodeIndex(fieldsOf(content, "index.db")));
      this.#saw(index.lastSequence, index.lastTimeNanos);
      const present = new Set(this.#blocks);
      const isLatest = this.#blocks.at(-1) === index.lastBlock && this.#endsWith(index);
      const missing = [...index.blocks]
        .filter(([number, { bytes }]) => isLatest && bytes > 0 && !present.has(number))
        .map(([number]) => number);
      const isCurrent = isLatest && missing.length === 0;
      result = { index, missing, problem: isCurrent ? "" : "index.db is out of date" };
    });
    return failure === null ? result : { ...result, problem: failure.message };
  }

  /** Joins the indexes of a store from before 2.10. */
  #readBlockIndexes(numbers: readonly number[]): FoundIndex {
    const present = new Set(this.#blocks);
    const current = new Set<number>();
    const missing: number[] = [];
    let index: NatsIndex | null = null;
    for (const block of numbers) {
      failureOf(() => {
        const content = this.#files.readSealed(
          `${this.#directory}/${block}.idx`,
          this.#keyOf(block),
        );
        const one = decodeBlockIndex(fieldsOf(content, `${block}.idx`), block);
        this.#saw(one.lastSequence, one.lastTimeNanos);
        for (const [number, listed] of one.blocks) {
          this.#oldBlocks.set(number, listed);
        }
        const messages = one.messages + (index?.messages ?? 0);
        index = {
          ...one,
          messages,
          bytes: one.bytes + (index?.bytes ?? 0),
          blocks: this.#oldBlocks,
        };
        if (!present.has(block)) {
          missing.push(...(one.messages > 0 ? [block] : []));
        } else if (this.#endsWith(one)) {
          current.add(block);
        }
      });
    }
    const stale =
      missing[0] ??
      this.#blocks.find(
        (block) => !current.has(block) && this.#files.size(this.#pathOf(block)) > 0,
      );
    return {
      index,
      missing,
      problem: stale === undefined ? "" : `${stale}.idx is missing or out of date`,
    };
  }

  #endsWith({ lastBlock, lastHash }: NatsIndex): boolean {
    const bytes = this.#decrypted(lastBlock);
    const tail = bytes.length < hashBytes ? new Uint8Array(hashBytes) : bytes.subarray(-hashBytes);
    return equalBytes(tail, lastHash);
  }

  /**
   * Visits the existing messages in order. After each block, it yields the bytes of `fileBytes`
   * that it has completed. A record is valid only during its visit.
   */
  *read(visit: (record: BlockRecord) => void, report: Report): Generator<number, void> {
    const tombstones = new SequenceSet();
    for (const block of this.index === null ? this.#blocks : []) {
      const deleted = (sequence: number): unknown =>
        sequence <= maxSequence && tombstones.add(sequence);
      this.#readBlock(block, { message: ignore, deleted }, ignore);
      yield 0;
    }
    let previous = 0;
    for (const block of this.#blocks) {
      const listed = (this.index?.blocks ?? this.#oldBlocks).get(block);
      const isRemoved = listed && removedIn(listed);
      const last = this.index === null ? Number.POSITIVE_INFINITY : (listed?.lastSequence ?? -1);
      let invalid = 0;
      const message = (record: BlockRecord): void => {
        const { sequence, timeNanos } = record;
        if (sequence > last || isRemoved?.(sequence) || tombstones.has(sequence)) {
          return;
        }
        if (sequence <= previous || !isInRange(sequence, timeNanos)) {
          invalid++;
          return;
        }
        previous = sequence;
        this.#saw(sequence, timeNanos);
        visit(record);
      };
      const deleted = this.index === null ? this.#saw.bind(this) : ignore;
      this.#readBlock(block, { message, deleted }, report);
      if (invalid > 0) {
        // nats-server also ignores a record whose sequence does not rise. A current index shows
        // whether a message is missing.
        report(
          "warning",
          `block ${block}: ${plural(invalid, "record is", "records are")} ignored because of an invalid sequence or time`,
        );
      }
      yield this.#files.size(this.#pathOf(block));
    }
  }

  #saw(sequence: number, timeNanos: bigint): void {
    const isLater =
      sequence > this.lastSequence || (sequence === this.lastSequence && timeNanos > 0n);
    if (isLater && sequence <= maxSequence) {
      this.lastSequence = sequence;
      this.lastTimeNanos = isInRange(sequence, timeNanos) ? timeNanos : 0n;
    }
  }

  #readBlock(block: number, visitor: BlockVisitor, report: Report): void {
    let bytes: Uint8Array = new Uint8Array(0);
    const failure = failureOf(() => {
      bytes = this.#decompressed(this.#decrypted(block));
    });
    if (failure !== null) {
      report("error", `block ${block} cannot be read: ${failure.message}`);
      return;
    }
    const left = readMessageBlock(
      bytes,
      this.#files.deps.natsHashOf(`${this.#name}-${block}`),
      visitor,
    );
    if (left === 0) {
      return;
    }
    const isEnd = this.index === null && block === this.#blocks.at(-1);
    if (isEnd && isTornRecord(bytes.subarray(-left))) {
      report(
        "warning",
        `block ${block} ends with an unfinished write of ${plural(left, "byte")}, which is ignored`,
      );
    } else {
      report(
        "error",
        `block ${block} is damaged at offset ${bytes.length - left}: its last ${plural(left, "byte")} cannot be read`,
      );
    }
  }

  #pathOf(block: number): string {
    return `${this.#directory}/${block}.blk`;
  }

  #keyOf(block: number): FileKey | null {
    return this.#files.keyIn(`${this.#directory}/${block}.key`, `:${block}`);
  }

  #decrypted(block: number): Uint8Array {
    const files = this.#files;
    const bytes = files.borrow(this.#pathOf(block));
    const key = bytes.length === 0 ? null : this.#keyOf(block);
    return key === null ? bytes : files.decryptedBlock(key, bytes);
  }

  /** The last hash of a compressed block is stored after the S2 stream. */
  #decompressed(bytes: Uint8Array): Uint8Array {
    if (!equalBytes(bytes.subarray(0, compressedMagic.length), compressedMagic)) {
      return bytes;
    }
    const reader = fieldsOf(bytes.subarray(compressedMagic.length), "its header");
    // Some releases store the compressed size here instead of the original one.
    reader.number();
    const content = reader.rest();
    if (
      content.length > hashBytes &&
      !equalBytes(content.subarray(0, s2Identifier.length), s2Identifier)
    ) {
      // The length of a plain record can spell the magic bytes.
      return bytes;
    }
    let length = 0;
    const add = (part: Uint8Array): void => {
      this.#reserve(length + part.length);
      this.#plain.set(part, length);
      length += part.length;
    };
    asUnreadable(() => {
      const stream = new S2StreamReader(add, this.#files.deps.s2);
      stream.write(content.subarray(0, -hashBytes));
      stream.end();
    });
    add(content.subarray(-hashBytes));
    return this.#plain.subarray(0, length);
  }

  #reserve(length: number): void {
    if (length > maxBlockBytes) {
      throw new UnreadableFileError(`it decompresses to more than ${maxBlockBytes} bytes`);
    }
    if (length > this.#plain.length) {
      const grown = new Uint8Array(2 * length);
      grown.set(this.#plain);
      this.#plain = grown;
    }
  }
}

/** Converts an S2Error to UnreadableFileError. */
export function asUnreadable<T>(decompress: () => T): T {
  try {
    return decompress();
  } catch (failure) {
    throw failure instanceof S2Error ? new UnreadableFileError(failure.message) : failure;
  }
}

/** Decodes the S2 block of a Raft entry or snapshot. Throws UnreadableFileError. */
export function decompressed(block: Uint8Array, s2: S2Codec): Uint8Array {
  const plain = s2.decodeBlock(block, maxDecompressedBytes);
  if (plain === null) {
    throw new UnreadableFileError(
      `an S2 block is corrupt or decompresses to more than ${maxDecompressedBytes} bytes`,
    );
  }
  return plain;
}

function isInRange(sequence: number, timeNanos: bigint): boolean {
  return sequence <= maxSequence && timeNanos >= 0n && timeNanos <= maxTimeNanos;
}

function numbersIn(names: readonly string[], pattern: RegExp): number[] {
  return names
    .flatMap((name) => pattern.exec(name)?.slice(1).map(Number) ?? [])
    .sort((a, b) => a - b);
}

function ignore(): void {
  // This pass does not need the event.
}
