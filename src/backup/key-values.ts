// Interprets the messages of a key-value bucket for a rollback.

import type { ArchiveEntry } from "../formats/archive-reader.ts";
import { headerEntries, withoutHeaders } from "../protocol/headers.ts";
import type { BackupDeps } from "./backup-deps.ts";

const noBytes: Uint8Array = new Uint8Array(0);

export interface KeyValue {
  /** A header block, or no bytes. */
  readonly headers: Uint8Array;
  readonly payload: Uint8Array;
}

/** Returns null for the marker of a deleted key. */
export function valueIn({ content, headerLength }: ArchiveEntry): KeyValue | null {
  if (headerLength === 0) {
    return { headers: noBytes, payload: content };
  }
  const block = content.subarray(0, headerLength);
  const isMarker = headerEntries(block).some(
    ([key, value]) =>
      key === "Nats-Marker-Reason" ||
      (key === "KV-Operation" && (value === "DEL" || value === "PURGE")),
  );
  return isMarker
    ? null
    : { headers: withoutHeaders(block, isForOnePublish), payload: content.subarray(headerLength) };
}

/** The server's other headers applied to the original publish only. */
function isForOnePublish(key: string): boolean {
  return key.startsWith("Nats-") && key !== "Nats-TTL";
}

export function hashOfValue({ xxh64 }: BackupDeps, { headers, payload }: KeyValue): bigint {
  // The factor keeps equal headers and payloads from cancelling each other.
  return headers.length === 0
    ? xxh64(payload)
    : BigInt.asUintN(64, xxh64(payload) + 3n * xxh64(headers));
}
