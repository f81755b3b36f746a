// Collects a stream's frequent changes in one log entry of kind `changes` (entry-layout.ts). Each
// change is encoded when it is proposed, and these bytes are what the journal, the followers and
// the leader's own store receive. A long run is encoded directly in the pooled buffer that the log
// will keep; other entries are copied out of a buffer that is reused.

import { entryBuffers } from "../../../base/buffer-pool.ts";
import type { CopyBytes } from "../../../base/bytes.ts";
import { utf8Length } from "../../../base/text.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import type { MessageDraft, SubjectGroup } from "../../stream/publish/message-draft.ts";
import type { PurgeEntry, RemoveEntry, StreamEntry } from "../../stream/stream-entry.ts";
import { changeKind, entryKind, entryVersion, runFlag } from "./entry-layout.ts";

/** A larger buffer is released after its entry is taken. */
const maxKeptBytes = 1024 * 1024;
/** An entry of this size takes no further change. */
const maxChangesBytes = 256 * 1024;
/**
 * An entry with this many changes of subject takes no further message. An entry is applied in one
 * step, and each subject costs a search of the index.
 */
const maxSubjectGroups = 512;
/**
 * The content of a long run. Copying a shorter one costs less than the additional log entries
 * would.
 */
const minLongRunBytes = 64 * 1024;
/**
 * An upper bound on the encoding of a message or another change, apart from its subject and
 * content.
 */
const maxOverheadBytes = 48;
/** The space after a long run for the removals that it causes. */
const spareBytes = 1024;

export type FrequentChange = MessageDraft | RemoveEntry | PurgeEntry;

/** Whether a `changes` entry can express the change. */
export function isFrequent(entry: StreamEntry): entry is FrequentChange {
  switch (entry.kind) {
    case "append":
      return entry.isPlain;
    case "remove":
      return !entry.erases;
    case "purge":
      return entry.isEviction === true && entry.isFew;
    default:
      return false;
  }
}

function isLongRun(change: FrequentChange): boolean {
  return change.kind === "append" && change.contentBytes >= minLongRunBytes;
}

/**
 * The most bytes that a change adds to an entry. It omits a ledger's consumer name; if that does
 * not fit, the entry is copied.
 */
function estimatedBytes(change: FrequentChange | Uint8Array): number {
  if (change instanceof Uint8Array) {
    return maxOverheadBytes + change.length;
  }
  if (change.kind === "append") {
    return maxOverheadBytes * change.total + change.contentBytes;
  }
  return maxOverheadBytes + (change.kind === "purge" ? utf8Length(change.filter) : 0);
}

export class ChangesWriter {
  /** Whether the entry has a change of a consumer. */
  hasConsumers = false;
  readonly #writer: VarintWriter;
  /** The sequence and time of a message that directly follows the last one written. */
  #nextSequence = 0;
  #nextMicros = 0;
  #subjectGroups = 0;
  /**
   * Set if the entry has a long run: the buffer that the log will keep, and the writer's usual one.
   */
  #long: { readonly pooled: Uint8Array; readonly usual: Uint8Array } | null = null;

  constructor(copy?: CopyBytes) {
    this.#writer = new VarintWriter(copy);
  }

  /** 0 if no change has been added. */
  get length(): number {
    return this.#writer.length;
  }

  /** The entry so far, valid until the next change is added. */
  get bytes(): Uint8Array {
    return this.#writer.bytes;
  }

  /**
   * Whether the entry should be taken before this change or ledger is added. An entry ends early
   * rather than move a long run.
   */
  isFullFor(change: FrequentChange | Uint8Array): boolean {
    const { length } = this.#writer;
    if (length >= maxChangesBytes) {
      return true;
    }
    // Removals stay with the messages that have caused them.
    if (
      this.#subjectGroups >= maxSubjectGroups &&
      !(change instanceof Uint8Array) &&
      change.kind === "append"
    ) {
      return true;
    }
    if (length < minLongRunBytes) {
      return false;
    }
    return this.#long === null
      ? !(change instanceof Uint8Array) && isLongRun(change)
      : length + estimatedBytes(change) > this.#long.pooled.length;
  }

  add(change: FrequentChange): void {
    const writer = this.#writer;
    if (change.kind === "append") {
      if (this.#long === null && isLongRun(change)) {
        const pooled = entryBuffers.take(writer.length + estimatedBytes(change) + spareBytes);
        this.#long = { pooled, usual: writer.moveTo(pooled) };
      }
      for (const group = change.groups(); group.next();) {
        this.#addGroup(change, group);
      }
    } else if (change.kind === "remove") {
      this.#begin(change.isAcknowledged ? changeKind.acknowledged : changeKind.remove);
      writer.number(change.sequence);
    } else {
      this.#begin(changeKind.evict);
      writer.text(change.filter);
      writer.number(change.below);
    }
  }

  /** `ledger` contains deliveries and acknowledgements in their on-disk format. */
  addLedger(consumer: string, ledger: Uint8Array): void {
    this.#begin(changeKind.ledger);
    this.#writer.text(consumer);
    this.#writer.range(ledger, 0, ledger.length);
    this.hasConsumers = true;
  }

  /** Returns the entry and starts an empty one. */
  take(): Uint8Array {
    const writer = this.#writer;
    const pooled = this.#long?.pooled;
    // A run with long subjects can be far shorter than its estimate, and must not keep a nearly
    // empty buffer in the log.
    const isInPlace =
      pooled !== undefined && writer.isIn(pooled) && 2 * writer.length >= pooled.length;
    const entry = isInPlace ? writer.bytes : writer.copy(entryBuffers);
    entry[2] = this.hasConsumers ? 1 : 0;
    this.clear();
    if (pooled !== undefined && !isInPlace) {
      entryBuffers.give(pooled);
    }
    return entry;
  }

  clear(): void {
    if (this.#long !== null) {
      this.#writer.clear();
      this.#writer.moveTo(this.#long.usual);
      this.#long = null;
    }
    this.#writer.trim(maxKeptBytes);
    this.hasConsumers = false;
    this.#nextSequence = 0;
    this.#subjectGroups = 0;
  }

  #begin(kind: number): void {
    const writer = this.#writer;
    if (writer.length === 0) {
      writer.byte(entryVersion);
      writer.byte(entryKind.changes);
      writer.byte(0);
    }
    writer.byte(kind);
  }

  #addGroup(draft: MessageDraft, group: SubjectGroup): void {
    const writer = this.#writer;
    const { first, count } = group;
    const { hasId } = draft;
    const hasHeaders = draft.headerLength > 0;
    const sequence = draft.sequence + first;
    const timeMicros = draft.timeMicros + first;
    const follows = sequence === this.#nextSequence && timeMicros === this.#nextMicros;
    this.#subjectGroups++;
    this.#begin(changeKind.run);
    writer.byte(
      (follows ? runFlag.follows : 0) |
        (hasHeaders ? runFlag.hasHeaders : 0) |
        (hasId ? runFlag.hasIds : 0) |
        (draft.replaces ? runFlag.replaces : 0),
    );
    if (!follows) {
      writer.number(sequence);
      writer.number(timeMicros);
    }
    writer.textBytes(group.subject);
    writer.number(count);
    for (let index = 0; index < count; index++) {
      const message = group.select(index);
      if (hasId) {
        writer.number(draft.idStartOf(first + index) - message.headerStart);
        writer.number(draft.idLengthOf(first + index));
      }
      if (hasHeaders) {
        writer.range(message.headerBytes, message.headerStart, message.headerLength);
      }
      writer.range(message.bodyBytes, message.bodyStart, message.bodyLength);
    }
    this.#nextSequence = sequence + count;
    this.#nextMicros = timeMicros + count;
  }
}
