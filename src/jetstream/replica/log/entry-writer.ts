// Encodes a stream's entries as bytes (entry-layout.ts). A standalone server applies its entries
// without encoding them.

import { unreachable } from "../../../base/assert.ts";
import { type CopyBytes, copyBytes } from "../../../base/bytes.ts";
import { utf8Bytes } from "../../../base/text.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import type { MessageContent } from "../../../storage/log/record.ts";
import { encodeStreamDescription } from "../../stream/config/stream-config-json.ts";
import { isFastBatchReplyAt } from "../../stream/publish/fast-batch-reply.ts";
import type { MessageDraft } from "../../stream/publish/message-draft.ts";
import type { Stream } from "../../stream/stream.ts";
import type { StreamEntry } from "../../stream/stream-entry.ts";
import { entryKind, entryVersion, messageFlag, purgeFlag, removeFlag } from "./entry-layout.ts";
import { writeTierEntry } from "./tier-entries.ts";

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
        if (entry.total > 1 && entry.headerLength === 0) {
          this.#run(entry);
        } else {
          this.#begin(entry.total);
          this.#draft(entry);
        }
        break;
      case "batch":
        this.#begin(entry.drafts.length);
        for (const draft of entry.drafts) {
          this.#draft(draft);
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
            (entry.isEviction === true ? purgeFlag.isEviction : 0) |
            (entry.erases === true ? purgeFlag.erases : 0),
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
      case "tier":
      case "adopt":
        writeTierEntry(writer, entry);
        break;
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
    const flags = flagsOf(draft);
    for (const group = draft.groups(); group.next();) {
      for (let index = 0; index < group.count; index++) {
        const message = group.select(index);
        this.#message(message, group.subject, index === 0 ? flags : flags | messageFlag.follows);
        this.#decisions(draft, flags);
        if (!draft.isUnwanted) {
          this.#content(message);
        }
      }
    }
  }

  #decisions(draft: MessageDraft, flags: number): void {
    const writer = this.#writer;
    if ((flags & messageFlag.endsSchedule) !== 0) {
      writer.text(draft.purgesSchedule);
    }
    if ((flags & messageFlag.isOfFastBatch) !== 0) {
      writer.range(draft.replyBytes, draft.replyStart, draft.replyLength);
    }
    if (draft.isUnwanted) {
      writer.textBytes(draft.id);
    }
  }

  #run(run: MessageDraft): void {
    const writer = this.#writer;
    writer.byte(entryKind.run);
    writer.number(run.total);
    writer.number(run.sequence);
    writer.number(run.timeMicros);
    for (const group = run.groups(); group.next();) {
      writer.textBytes(group.subject);
      writer.number(group.count);
      for (let index = 0; index < group.count; index++) {
        this.#content(group.select(index));
      }
    }
  }

  #message(message: MessageContent, subject: TextBytes, flags: number): void {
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
      writer.textBytes(subject);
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

function flagsOf(draft: MessageDraft): number {
  const { rollup, purgesSchedule, isUnwanted, replyBytes, replyStart, replyLength } = draft;
  const rollupFlag = rollup === "all" ? messageFlag.rollsUpAll : messageFlag.rollsUpSubject;
  return (
    (isUnwanted ? messageFlag.isUnwanted : 0) |
    (rollup === "" ? 0 : rollupFlag) |
    (purgesSchedule === "" ? 0 : messageFlag.endsSchedule) |
    (isFastBatchReplyAt(replyBytes, replyStart, replyLength) ? messageFlag.isOfFastBatch : 0)
  );
}
