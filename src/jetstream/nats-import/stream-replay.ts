// Compares the Raft log of a nats-server stream with its blocks. nats-server writes the blocks of a
// replicated stream in the background, and some purges leave no tombstones, so after a kill the
// latest messages and removals may be only in the log.

import { textAt } from "../../base/text.ts";
import type { JsonValue } from "../../formats/exact-json.ts";
import type { S2Codec } from "../../ports/compression.ts";
import type { BlockRecord } from "../backup/message-block.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { fieldsOf } from "./import-problem.ts";
import { objectIn } from "./nats-assets.ts";
import { decompressed } from "./nats-messages.ts";

/** The first byte of a log entry. */
const operation = {
  message: 4,
  purge: 5,
  deletion: 6,
  compressedMessage: 14,
  batchMessage: 16,
  batchCommit: 17,
} as const;

/** The time of the first message after an entry; null if the log has none. */
interface NextMessage {
  nanos: bigint | null;
}

/** The purges with one filter. */
interface Purges {
  readonly filter: SubjectFilter;
  /** The matching messages up to this sequence are removed. */
  lastSequence: number;
  /**
   * The latest purge that keeps a number of messages, and how many messages up to its sequence the
   * blocks have.
   */
  keeping: { readonly lastSequence: number; readonly keep: number; found: number } | null;
}

/**
 * Receives all entries of the log first, and then the stored messages. Entries that the blocks
 * already reflect change nothing.
 */
export class StreamReplay {
  readonly #s2: S2Codec;
  readonly #messageTimes: bigint[] = [];
  /** By sequence. */
  readonly #deletions: Map<number, NextMessage> = new Map();
  /**
   * By filter. A bucket's log may have a purge for each key, so literal filters are looked up
   * instead of matched.
   */
  readonly #literalPurges: Map<string, Purges> = new Map();
  readonly #wildcardPurges: Map<string, Purges> = new Map();
  #nextMessage: NextMessage = { nanos: null };

  constructor(s2: S2Codec) {
    this.#s2 = s2;
  }

  /** Throws UnreadableFileError for a malformed entry. */
  applyEntry(entry: Uint8Array): void {
    if (entry[0] === operation.deletion) {
      const sequence = countOf(objectIn(entry.subarray(1), "a deletion").get("seq"));
      this.#deletions.set(sequence, this.#nextMessage);
    } else if (entry[0] === operation.purge) {
      const json = objectIn(entry.subarray(1), "a purge");
      this.#addPurge(countOf(json.get("last_seq")), json.get("request"));
    } else {
      const nanos = messageTime(entry, this.#s2);
      if (nanos > 0n) {
        this.#messageTimes.push(nanos);
        this.#nextMessage.nanos = nanos;
        this.#nextMessage = { nanos: null };
      }
    }
  }

  /**
   * `lastSequence` was the stream's last one when the purge was requested. Later messages are never
   * removed.
   */
  #addPurge(lastSequence: number, request: JsonValue | undefined): void {
    const fields = request instanceof Map ? request : new Map<string, JsonValue>();
    const pattern = `${fields.get("filter") || ">"}`;
    const [before, keep] = [countOf(fields.get("seq")), countOf(fields.get("keep"))];
    const filter = new SubjectFilter([pattern]);
    const byFilter = filter.literal === null ? this.#wildcardPurges : this.#literalPurges;
    const purges = byFilter.get(pattern) ?? { filter, lastSequence: 0, keeping: null };
    byFilter.set(pattern, purges);
    if (keep > 0) {
      purges.keeping = { lastSequence, keep, found: 0 };
    } else {
      const last = before > 0 ? Math.min(before - 1, lastSequence) : lastSequence;
      purges.lastSequence = Math.max(purges.lastSequence, last);
    }
  }

  /**
   * Returns false if the log removes this message. It must be called once for each stored message.
   */
  retains(record: BlockRecord): boolean {
    const { sequence, timeNanos } = record;
    const next = this.#deletions.get(sequence);
    // The log also has the deletions that failed because their sequence did not exist yet.
    if (next !== undefined && (next.nanos === null || timeNanos < next.nanos)) {
      return false;
    }
    if (this.#literalPurges.size + this.#wildcardPurges.size === 0) {
      return true;
    }
    const matching = this.#purgesOf(record);
    if (matching.some(({ lastSequence }) => sequence <= lastSequence)) {
      return false;
    }
    for (const { keeping } of matching) {
      if (keeping !== null && sequence <= keeping.lastSequence) {
        keeping.found++;
      }
    }
    return true;
  }

  #purgesOf({ bytes, subjectStart, subjectLength }: BlockRecord): readonly Purges[] {
    const literal = this.#literalPurges.get(textAt(bytes, subjectStart, subjectLength));
    const matching = literal === undefined ? [] : [literal];
    for (const purges of this.#wildcardPurges.values()) {
      if (purges.filter.matchesAt(bytes, subjectStart, subjectLength)) {
        matching.push(purges);
      }
    }
    return matching;
  }

  /**
   * Counts the purges with `keep` that the retained messages do not reflect. They are not replayed:
   * the blocks may contain messages that a limit had removed, so the import cannot tell which
   * messages such a purge kept.
   */
  get unappliedPurges(): number {
    return [...this.#literalPurges.values(), ...this.#wildcardPurges.values()].filter(
      ({ keeping }) => keeping !== null && keeping.found > keeping.keep,
    ).length;
  }

  /** Counts the log's messages that are later than this time. */
  messagesAfter(timeNanos: bigint): number {
    return this.#messageTimes.reduce((sum, nanos) => sum + (nanos > timeNanos ? 1 : 0), 0);
  }
}

/** A request may have any 64-bit number. */
function countOf(value: JsonValue | undefined): number {
  return typeof value === "number" || typeof value === "bigint" ? Number(value) : 0;
}

/** Returns 0 for an entry that is not a message. */
function messageTime(entry: Uint8Array, s2: S2Codec): bigint {
  let reader = fieldsOf(entry, "an entry");
  let code = reader.byte();
  if (code === operation.batchMessage || code === operation.batchCommit) {
    reader.skip(reader.fixed(2));
    reader.number();
    code = reader.byte();
  }
  if (code === operation.compressedMessage) {
    reader = fieldsOf(decompressed(reader.rest(), s2), "an entry");
  } else if (code !== operation.message) {
    return 0n;
  }
  reader.skip(8);
  return reader.int64();
}
