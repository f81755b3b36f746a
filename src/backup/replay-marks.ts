// Defines how `backup replay` identifies a message, and the headers of the copy that it publishes.
// A copy has a new sequence and timestamp, so a header names its original.

import type { ArchiveEntry } from "../formats/archive-reader.ts";
import { expectOnceHeader } from "../protocol/expectation-scope.ts";
import { headerEntries, headerValue, withHeaders, withoutHeaders } from "../protocol/headers.ts";
import type { BackupDeps } from "./backup-deps.ts";
import { headerOf } from "./message-blocks.ts";

const idHeader = "Nats-Msg-Id";
const markHeader = "Midge-Replayed";
const originalIdHeader = "Midge-Original-Msg-Id";
/**
 * These applied to the original publish. They would make the stream reject or divert the copy, or
 * end the schedule that has fired the original.
 */
const publishHeader =
  /^Nats-(?:Msg-Id$|Expected-|Batch-|Schedule|Trace-|Stream-Source$|Required-Api-Level$)/;

/** An identity is a sequence, a time in nanoseconds, and a digest of the subject and payload. */
export interface Identities {
  readonly own: string;
  /** That of the first original, for a copy. Otherwise null. */
  readonly original: string | null;
}

export function identitiesOf(
  { xxh64 }: Pick<BackupDeps, "xxh64">,
  message: ArchiveEntry,
): Identities {
  const { sequence, timeNanos, name, content, headerLength } = message;
  const digest = (xxh64(name) ^ xxh64(content.subarray(headerLength))).toString(16);
  const mark = headerOf(message, markHeader);
  // An application may have copied the header into a different message.
  const original = mark?.endsWith(` ${digest}`) ? mark : null;
  return { own: `${sequence} ${timeNanos} ${digest}`, original };
}

/** Whether a copy would remove messages or fire a schedule again. */
export function isRollupOrSchedule({ content, headerLength }: ArchiveEntry): boolean {
  return headerEntries(content.subarray(0, headerLength)).some(
    ([key]) => key === "Nats-Rollup" || key === "Nats-Schedule",
  );
}

/** Within the duplicate window, a stream stores one copy of a message for each `generation`. */
export function copyHeaders(
  { sequence, timeNanos, content, headerLength }: ArchiveEntry,
  { own, original }: Identities,
  generation: number,
): Uint8Array {
  const block = content.subarray(0, headerLength);
  const id = original === null ? headerValue(block, idHeader) : null;
  const isDropped = (key: string): boolean =>
    publishHeader.test(key) ||
    key === expectOnceHeader ||
    key === markHeader ||
    (key === originalIdHeader && id !== null);
  return withHeaders(withoutHeaders(block, isDropped), [
    [idHeader, `replay.${sequence}.${timeNanos}.${generation}`],
    [markHeader, original ?? own],
    ...(id === null ? [] : [[originalIdHeader, id] as const]),
  ]);
}
