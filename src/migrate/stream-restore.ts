// Creates a stream from messages by restoring them as a backup, which is the only way for a client
// to choose sequences and timestamps.

import { concatBytes } from "../base/bytes.ts";
import { utf8Bytes } from "../base/text.ts";
import { archiveHead, archiveMagic } from "../formats/archive-head.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { S2StreamWriter } from "../formats/s2-stream.ts";
import { headerValue, withOnlyHeader } from "../protocol/headers.ts";
import { migrationError, type Side } from "./side.ts";
import type { Message, MessagePages } from "./stream-reader.ts";

const maxChunkBytes: number = 256 * 1024;
const timeoutMillis = 30_000;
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
  const send = async (payload: Uint8Array): Promise<void> => {
    const reply = await target.send({ subject, payload, timeoutMillis });
    if (!reply.ok) {
      throw target.failure(request, reply.refusal);
    }
  };
  const compressed: Uint8Array[] = [];
  const { s2 } = target.deps.compression;
  const archive = new S2StreamWriter((bytes) => compressed.push(bytes.slice()), s2);
  const sendCompressed = async (): Promise<void> => {
    archive.flush();
    const bytes = concatBytes(compressed.splice(0));
    const size = Math.min(maxChunkBytes, target.client.maxPayload);
    for (let at = 0; at < bytes.length; at += size) {
      await send(bytes.subarray(at, at + size));
    }
  };
  archive.write(archiveMagic);
  write(archive, {
    ...blankMessage,
    subject: "state.json",
    payload: utf8Bytes(JSON.stringify({ ...state, midge_origins: origins })),
  });
  for await (const page of pages) {
    for (const message of page) {
      write(archive, message);
    }
    await sendCompressed();
  }
  write(archive, blankMessage);
  await sendCompressed();
  await send(noBytes);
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

function write(
  archive: S2StreamWriter,
  { subject, sequence, timeNanos, headers, payload }: Message,
): void {
  archive.write(
    archiveHead(utf8Bytes(subject), {
      sequence,
      timeNanos,
      headerLength: headers.length,
      bodyLength: payload.length,
    }),
  );
  archive.write(headers);
  archive.write(payload);
}
