// Creates a stream from messages by restoring them as a backup, which is the only way for a client
// to choose sequences and timestamps.

import { concatBytes } from "../base/bytes.ts";
import { utf8Bytes } from "../base/text.ts";
import { ArchiveUpload } from "../client/archive-upload.ts";
import type { WholeEntry } from "../formats/archive-head.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { headerValue, withOnlyHeader } from "../protocol/headers.ts";
import { migrationError, type Side } from "./side.ts";
import type { Message, MessagePages } from "./stream-reader.ts";

export const sourceHeader = "Nats-Stream-Source";
const sourceFields = 5;
const noBytes: Uint8Array = new Uint8Array(0);

export const blankMessage: Message = {
  sequence: 0,
  timeNanos: 0n,
  subject: "",
  headers: noBytes,
  payload: noBytes,
};

/** `origins` is the offset of a mirror, as Midge reports it. */
export async function restoreStream(
  target: Side,
  config: JsonObject,
  range: { readonly first: number; readonly last: number },
  pages: MessagePages | readonly (readonly Message[])[],
  origins?: unknown,
): Promise<void> {
  const request = `STREAM.RESTORE.${config["name"]}`;
  const state = { first_seq: Math.max(1, range.first), last_seq: range.last };
  const subject = (await target.api(request, { config, state })).string("deliver_subject", "");
  const upload = new ArchiveUpload({
    maxPayload: target.client.maxPayload,
    s2: target.deps.compression.s2,
    subject,
    state: { ...state, midge_origins: origins },
    errorOf: (failure) => target.failure(request, failure),
    send: (chunk) => target.send(chunk),
  });
  for await (const page of pages) {
    await upload.send(page.map(entryOf));
  }
  await upload.finish();
}

/** Throws ServerError for a message that the target would reject or store differently. */
export function requireRestorable(
  target: Side,
  { sequence, subject, headers, payload }: Message,
): void {
  if (subject.toWellFormed().includes("\ufffd")) {
    throw migrationError(`the subject of message ${sequence} is not valid UTF-8`);
  }
  const size = headers.length + payload.length;
  if (size > target.client.maxPayload) {
    throw migrationError(`message ${sequence} has ${size} bytes: raise the target's max_payload`);
  }
}

/**
 * The last field of `Nats-Stream-Source` identifies the source by its creation time. A target that
 * cannot keep that time would conclude that the source was recreated, and read it again.
 */
export function withoutSourceIdentity(message: Message): Message {
  const fields =
    message.headers.length === 0
      ? []
      : (headerValue(message.headers, sourceHeader) ?? "").split(" ");
  return fields.length > sourceFields
    ? {
        ...message,
        headers: withOnlyHeader(
          message.headers,
          sourceHeader,
          fields.slice(0, sourceFields).join(" "),
        ),
      }
    : message;
}

function entryOf({ subject, sequence, timeNanos, headers, payload }: Message): WholeEntry {
  return {
    name: utf8Bytes(subject),
    content: headers.length === 0 ? payload : concatBytes([headers, payload]),
    sequence,
    timeNanos,
    headerLength: headers.length,
    bodyLength: payload.length,
  };
}
