// Collects a stream's frequent changes in one log entry of kind `changes` (entry-layout.ts). Each change is encoded when it is
// proposed, and these bytes are what the journal, the followers and the leader's own store receive.

import type { CopyBytes } from "../../base/bytes.ts";
import { TextBytes } from "../../base/text-bytes.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import { type MessageContent, messageTag } from "../store/message-store.ts";
import { isFastBatchReplyAt } from "../stream/batch/fast-batch-reply.ts";
import type { DraftRun } from "../stream/publish/draft-run.ts";
import type { MessageDraft } from "../stream/publish/message-draft.ts";
import { natsHeader } from "../stream/publish/nats-headers.ts";
import type { PurgeEntry, RemoveEntry, StreamEntry } from "../stream/stream-entry.ts";
import { changeKind, entryKind, entryVersion, runFlag } from "./entry-layout.ts";

/** A larger buffer is released after its entry is taken. */
const maxKeptBytes = 1024 * 1024;

export type FrequentChange = MessageDraft | DraftRun | RemoveEntry | PurgeEntry;

/** Whether a `changes` entry can express the change. */
export function isFrequent(entry: StreamEntry): entry is FrequentChange {
  switch (entry.kind) {
    case "append":
      return isPlain(entry);
    case "run":
      return true;
    case "remove":
      return !entry.erases;
    case "purge":
      return entry.isEviction === true && entry.isFew;
    default:
      return false;
  }
}

function isPlain(draft: MessageDraft): boolean {
  const { messageId, headers } = draft;
  return (
    draft.rollup === "" &&
    draft.purgesSchedule === "" &&
    !draft.isUnwanted &&
    draft.expiresMicros === 0 &&
    draft.restNanos === 0 &&
    draft.tags === (messageId === "" ? 0 : messageTag.messageId) &&
    (messageId === "" || headers.isParsedFrom(draft.headerBytes)) &&
    !isFastBatchReplyAt(draft.replyBytes, draft.replyStart, draft.replyLength)
  );
}

export class ChangesWriter {
  /** Whether the entry has a change of a consumer. */
  hasConsumers = false;
  readonly #writer: VarintWriter;
  /** The sequence and time of a message that directly follows the last one written. */
  #nextSequence = 0;
  #nextMicros = 0;
  readonly #subject: TextBytes = new TextBytes();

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

  /** With `replaces`, each message removes the earlier ones on its subject. */
  add(change: FrequentChange, replaces: boolean): void {
    const writer = this.#writer;
    const flags = replaces ? runFlag.replaces : 0;
    if (change.kind === "append") {
      this.#draft(change, flags);
    } else if (change.kind === "run") {
      this.#run(change, flags);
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
    const entry = this.#writer.copy();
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

  #draft(draft: MessageDraft, flags: number): void {
    const hasId = draft.messageId !== "";
    const headerFlags =
      (draft.headerLength > 0 ? runFlag.hasHeaders : 0) | (hasId ? runFlag.hasIds : 0);
    this.#beginRun(flags | headerFlags, draft, this.#subject.set(draft.subject), 1);
    if (hasId) {
      this.#writer.number(draft.headers.startOf(natsHeader.messageId) - draft.headerStart);
      this.#writer.number(draft.messageId.length);
    }
    this.#content(draft);
  }

  #run(run: DraftRun, flags: number): void {
    const { hasHeaders, hasIds } = run;
    const headerFlags = (hasHeaders ? runFlag.hasHeaders : 0) | (hasIds ? runFlag.hasIds : 0);
    run.rewind();
    for (let row = 0; run.next(); ) {
      this.#beginRun(flags | headerFlags, run.select(0), run.subject, run.count);
      for (let index = 0; index < run.count; index++, row++) {
        if (hasIds) {
          this.#writer.number(run.idOffset(row));
          this.#writer.number(run.idLength(row));
        }
        this.#content(run.select(index));
      }
    }
  }

  #beginRun(
    flags: number,
    { sequence, timeMicros }: MessageContent,
    subject: TextBytes,
    count: number,
  ): void {
    const writer = this.#writer;
    const follows = sequence === this.#nextSequence && timeMicros === this.#nextMicros;
    this.#begin(changeKind.run);
    writer.byte(flags | (follows ? runFlag.follows : 0));
    if (!follows) {
      writer.number(sequence);
      writer.number(timeMicros);
    }
    writer.textBytes(subject);
    writer.number(count);
    this.#nextSequence = sequence + count;
    this.#nextMicros = timeMicros + count;
  }

  #content(message: MessageContent): void {
    if (message.headerLength > 0) {
      this.#writer.range(message.headerBytes, message.headerStart, message.headerLength);
    }
    this.#writer.range(message.bodyBytes, message.bodyStart, message.bodyLength);
  }
}
