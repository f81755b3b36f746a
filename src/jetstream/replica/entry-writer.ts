// Encodes a stream's entries as bytes (entry-layout.ts). A standalone server applies its entries without encoding them.

import { unreachable } from "../../base/assert.ts";
import { type CopyBytes, copyBytes, utf8Bytes } from "../../base/bytes.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import type { MessageContent } from "../store/message-store.ts";
import { isFastBatchReplyAt } from "../stream/batch/fast-batch-reply.ts";
import { encodeStreamDescription } from "../stream/config/stream-config-json.ts";
import type { DraftRun } from "../stream/publish/draft-run.ts";
import type { MessageDraft } from "../stream/publish/message-draft.ts";
import type { Stream } from "../stream/stream.ts";
import type { StreamEntry } from "../stream/stream-entry.ts";
import { entryKind, entryVersion, messageFlag, purgeFlag, removeFlag } from "./entry-layout.ts";
import { writeRun } from "./run-entry.ts";

/** Encodes the stream's positions in its mirror and sources. Returns no entry if it has neither. */
export function originEntries({ origins, createdNanos }: Stream): readonly Uint8Array[] {
  const state = origins.state();
  return state === null ? [] : [new EntryWriter(createdNanos).write({ kind: "origins", state })];
}

export class EntryWriter {
  readonly #writer: VarintWriter;
  readonly #createdNanos: bigint;

  constructor(createdNanos: bigint, copy: CopyBytes = copyBytes) {
    this.#writer = new VarintWriter(copy);
    this.#createdNanos = createdNanos;
  }

  /** The returned bytes are valid until the next call. */
  write(entry: StreamEntry): Uint8Array {
    const writer = this.#writer;
    writer.clear();
    writer.byte(entryVersion);
    switch (entry.kind) {
      case "append":
        this.#begin(1);
        this.#draft(entry);
        break;
      case "batch":
        this.#begin(entry.drafts.length);
        for (const draft of entry.drafts) {
          this.#draft(draft);
        }
        break;
      case "run":
        if (entry.hasHeaders) {
          this.#run(entry);
        } else {
          writer.byte(entryKind.run);
          writeRun(writer, entry);
        }
        break;
      case "skip":
        writer.byte(entryKind.skip);
        writer.number(entry.next);
        break;
      case "remove":
        writer.byte(entryKind.remove);
        writer.byte(
          (entry.erases ? removeFlag.erases : 0) |
            (entry.isAcknowledged ? removeFlag.isAcknowledged : 0),
        );
        writer.number(entry.sequence);
        break;
      case "purge":
        writer.byte(entryKind.purge);
        writer.byte(
          (entry.isFew ? purgeFlag.isFew : 0) |
            (entry.isEviction === true ? purgeFlag.isEviction : 0),
        );
        writer.text(entry.filter);
        writer.number(entry.below);
        break;
      case "clear":
        writer.byte(entryKind.clear);
        writer.text(entry.filter);
        writer.number(entry.from);
        writer.number(entry.below);
        break;
      case "purged":
        writer.byte(entryKind.purged);
        writer.text(entry.filter);
        break;
      case "configure": {
        const { config } = entry;
        const description = encodeStreamDescription({ config, createdNanos: this.#createdNanos });
        writer.byte(entryKind.configure);
        writer.range(description, 0, description.length);
        break;
      }
      case "origins": {
        const state = utf8Bytes(JSON.stringify(entry.state));
        writer.byte(entryKind.origins);
        writer.range(state, 0, state.length);
        break;
      }
      default:
        unreachable(entry);
    }
    return writer.bytes;
  }

  #begin(count: number): void {
    this.#writer.byte(entryKind.messages);
    this.#writer.number(count);
  }

  #draft(draft: MessageDraft): void {
    const writer = this.#writer;
    const { rollup, purgesSchedule, isUnwanted } = draft;
    const { replyBytes, replyStart, replyLength } = draft;
    const isOfBatch = isFastBatchReplyAt(replyBytes, replyStart, replyLength);
    const rollupFlag = rollup === "all" ? messageFlag.rollsUpAll : messageFlag.rollsUpSubject;
    const flags =
      (isUnwanted ? messageFlag.isUnwanted : 0) |
      (rollup === "" ? 0 : rollupFlag) |
      (purgesSchedule === "" ? 0 : messageFlag.endsSchedule) |
      (isOfBatch ? messageFlag.isOfFastBatch : 0);
    this.#message(draft, draft.subject, flags);
    if (purgesSchedule !== "") {
      writer.text(purgesSchedule);
    }
    if (isOfBatch) {
      writer.range(replyBytes, replyStart, replyLength);
    }
    if (isUnwanted) {
      writer.text(draft.messageId);
    } else {
      this.#content(draft);
    }
  }

  #run(run: DraftRun): void {
    this.#begin(run.total);
    run.rewind();
    while (run.next()) {
      for (let index = 0; index < run.count; index++) {
        const message = run.select(index);
        this.#message(message, run.subject.text, index === 0 ? 0 : messageFlag.follows);
        this.#content(message);
      }
    }
  }

  #message(message: MessageContent, subject: string, flags: number): void {
    const writer = this.#writer;
    const { headerLength, expiresMicros } = message;
    writer.byte(
      flags |
        (headerLength > 0 ? messageFlag.hasHeaders : 0) |
        (expiresMicros > 0 ? messageFlag.expires : 0),
    );
    if ((flags & messageFlag.follows) === 0) {
      writer.number(message.sequence);
      writer.number(message.timeMicros);
      writer.number(message.restNanos);
      writer.text(subject);
    }
    if (expiresMicros > 0) {
      writer.number(expiresMicros);
    }
    writer.number(message.tags);
  }

  #content(message: MessageContent): void {
    const writer = this.#writer;
    if (message.headerLength > 0) {
      writer.range(message.headerBytes, message.headerStart, message.headerLength);
    }
    writer.range(message.bodyBytes, message.bodyStart, message.bodyLength);
  }
}
