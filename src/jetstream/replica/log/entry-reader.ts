// Decodes log entries (entry-layout.ts) into the objects that apply.ts takes. Malformed input
// returns null and never throws.

import { utf8Text } from "../../../base/bytes.ts";
import { parseJson } from "../../../formats/json-fields.ts";
import { VarintReader } from "../../../formats/varint-reader.ts";
import { decodeStreamDescription } from "../../stream/config/stream-config-json.ts";
import { MessageDraft } from "../../stream/publish/message-draft.ts";
import type { StreamEntry } from "../../stream/stream-entry.ts";
import {
  entryKind,
  entryVersion,
  messageFlag,
  purgeFlag,
  removeFlag,
  runFlag,
} from "./entry-layout.ts";
import { readTierEntry } from "./tier-entries.ts";

export interface ConsumerEntry {
  readonly kind: "consumer";
  readonly name: string;
  /** A value of `consumerChange`, which determines the format of `bytes`. */
  readonly change: number;
  readonly bytes: Uint8Array;
}

/**
 * Returns null for a malformed entry or one of a later version. Decoded messages point into
 * `bytes`; they are not copied. A single message is decoded into `spare`, if given.
 */
export function readEntry(
  bytes: Uint8Array,
  spare?: MessageDraft,
): StreamEntry | ConsumerEntry | null {
  const reader = new VarintReader(bytes);
  if (reader.byte() !== entryVersion) {
    return null;
  }
  const entry = readKind(reader.byte(), reader, bytes, spare);
  return reader.isBroken || !reader.isAtEnd ? null : entry;
}

function readKind(
  kind: number,
  reader: VarintReader,
  bytes: Uint8Array,
  spare?: MessageDraft,
): StreamEntry | ConsumerEntry | null {
  switch (kind) {
    case entryKind.run:
      return readRun(reader, bytes);
    case entryKind.messages:
      return readMessages(reader, bytes, spare);
    case entryKind.skip:
      return { kind: "skip", next: reader.number() };
    case entryKind.remove: {
      const flags = reader.byte();
      return {
        kind: "remove",
        sequence: reader.number(),
        erases: (flags & removeFlag.erases) !== 0,
        isAcknowledged: (flags & removeFlag.isAcknowledged) !== 0,
      };
    }
    case entryKind.purge: {
      const flags = reader.byte();
      return {
        kind: "purge",
        filter: reader.text(),
        below: reader.number(),
        isFew: (flags & purgeFlag.isFew) !== 0,
        isEviction: (flags & purgeFlag.isEviction) !== 0,
        ...((flags & purgeFlag.erases) !== 0 && { erases: true }),
      };
    }
    case entryKind.clear:
      return {
        kind: "clear",
        filter: reader.text(),
        from: reader.number(),
        below: reader.number(),
      };
    case entryKind.purged:
      return { kind: "purged", filter: reader.text() };
    case entryKind.configure: {
      const description = decodeStreamDescription(reader.range());
      return description.ok ? { kind: "configure", config: description.value.config } : null;
    }
    case entryKind.origins: {
      const state = parseJson(utf8Text(reader.range()));
      return state.ok && Array.isArray(state.value)
        ? { kind: "origins", state: state.value }
        : null;
    }
    case entryKind.consumer:
      return {
        kind: "consumer",
        name: reader.text(),
        change: reader.byte(),
        bytes: reader.range(),
      };
    default:
      return readTierEntry(kind, reader);
  }
}

function readRun(reader: VarintReader, bytes: Uint8Array): MessageDraft | null {
  const run = new MessageDraft();
  run.begin(bytes);
  const total = reader.size();
  run.sequence = reader.number();
  run.timeMicros = reader.number();
  while (run.total < total && !reader.isBroken) {
    readGroup(reader, run, 0);
  }
  return total === 0 || run.total !== total ? null : run;
}

/**
 * Adds a subject's messages to the run, in the form that entries of kind `run` and `changes` share.
 * `flags` are `runFlag` values.
 */
export function readGroup(reader: VarintReader, run: MessageDraft, flags: number): void {
  const hasHeaders = (flags & runFlag.hasHeaders) !== 0;
  const hasIds = (flags & runFlag.hasIds) !== 0;
  const subjectLength = reader.size();
  const subject = reader.skip(subjectLength);
  const count = reader.size();
  reader.isBroken ||= count === 0;
  for (let left = count; left > 0 && !reader.isBroken; left--) {
    const idOffset = hasIds ? reader.size() : 0;
    const idLength = hasIds ? reader.size() : 0;
    const headerLength = hasHeaders ? reader.size() : 0;
    const header = reader.skip(headerLength);
    const bodyLength = reader.size();
    const body = reader.skip(bodyLength);
    run.add(subject, subjectLength, header, headerLength, body, bodyLength, idOffset, idLength);
    reader.isBroken ||= idOffset + idLength > headerLength || (hasHeaders && headerLength === 0);
  }
}

function readMessages(
  reader: VarintReader,
  bytes: Uint8Array,
  spare?: MessageDraft,
): StreamEntry | null {
  const count = reader.number();
  if (count === 1) {
    spare?.clear();
    return readMessage(reader, bytes, spare ?? new MessageDraft());
  }
  const drafts: MessageDraft[] = [];
  while (drafts.length < count && !reader.isBroken) {
    drafts.push(readMessage(reader, bytes, new MessageDraft(), drafts.at(-1)));
  }
  return { kind: "batch", drafts };
}

function readMessage(
  reader: VarintReader,
  bytes: Uint8Array,
  draft: MessageDraft,
  before?: MessageDraft,
): MessageDraft {
  const flags = reader.byte();
  const has = (flag: number): boolean => (flags & flag) !== 0;
  if (has(messageFlag.follows) && before !== undefined) {
    draft.sequence = before.sequence + 1;
    draft.timeMicros = before.timeMicros + 1;
    draft.subjectBytes.point(bytes, before.subjectBytes.start, before.subjectBytes.length);
  } else {
    draft.sequence = reader.number();
    draft.timeMicros = reader.number();
    draft.restNanos = reader.number();
    const length = reader.size();
    draft.subjectBytes.point(bytes, reader.skip(length), length);
  }
  draft.expiresMicros = has(messageFlag.expires) ? reader.number() : 0;
  draft.tags = reader.number();
  draft.rollup = has(messageFlag.rollsUpAll) ? "all" : has(messageFlag.rollsUpSubject) ? "sub" : "";
  draft.purgesSchedule = has(messageFlag.endsSchedule) ? reader.text() : "";
  if (has(messageFlag.isOfFastBatch)) {
    const replyLength = reader.size();
    draft.setReply(bytes, reader.skip(replyLength), reader.isBroken ? 0 : replyLength);
  }
  draft.isUnwanted = has(messageFlag.isUnwanted);
  if (draft.isUnwanted) {
    draft.id.set(reader.text());
    return draft;
  }
  // A view of a small entry would give it an ArrayBuffer, and freeing thousands of those lengthens
  // a garbage collection's pause.
  if (has(messageFlag.hasHeaders)) {
    const headerLength = reader.size();
    draft.setHeaders(bytes, reader.skip(headerLength), reader.isBroken ? 0 : headerLength);
  }
  const bodyLength = reader.size();
  draft.setBody(bytes, reader.skip(bodyLength), bodyLength);
  return draft;
}
