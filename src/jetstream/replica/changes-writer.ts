// Collects a stream's frequent changes in one log entry of kind `changes` (entry-layout.ts). Each change is encoded when it is
// proposed, and these bytes are what the journal, the followers and the leader's own store receive.

import { entryBuffers } from "../../base/buffer-pool.ts";
import type { CopyBytes } from "../../base/bytes.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import type { MessageDraft, SubjectGroup } from "../stream/publish/message-draft.ts";
import type { PurgeEntry, RemoveEntry, StreamEntry } from "../stream/stream-entry.ts";
import { changeKind, entryKind, entryVersion, runFlag } from "./entry-layout.ts";

/** A larger buffer is released after its entry is taken. */
const maxKeptBytes = 1024 * 1024;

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

export class ChangesWriter {
  /** Whether the entry has a change of a consumer. */
  hasConsumers = false;
  readonly #writer: VarintWriter;
  /** The sequence and time of a message that directly follows the last one written. */
  #nextSequence = 0;
  #nextMicros = 0;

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

  add(change: FrequentChange): void {
    const writer = this.#writer;
    if (change.kind === "append") {
      for (const group = change.groups(); group.next(); ) {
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

  /** `ledger` holds deliveries and acknowledgements in their on-disk format. */
  addLedger(consumer: string, ledger: Uint8Array): void {
    this.#begin(changeKind.ledger);
    this.#writer.text(consumer);
    this.#writer.range(ledger, 0, ledger.length);
    this.hasConsumers = true;
  }

  /** Returns the entry and starts an empty one. */
  take(): Uint8Array {
    const entry = this.#writer.copy(entryBuffers);
    entry[2] = this.hasConsumers ? 1 : 0;
    this.clear();
    return entry;
  }

  clear(): void {
    this.#writer.trim(maxKeptBytes);
    this.hasConsumers = false;
    this.#nextSequence = 0;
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
