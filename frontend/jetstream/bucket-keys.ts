// Lists, searches and writes the keys of a key-value bucket, in the format of the NATS client
// libraries.

import { errorMessage } from "../api/http.ts";
import { headerOf, type StoredMessage } from "../api/stored-messages.ts";
import { subjectCounts } from "../api/stream-subjects.ts";
import { store } from "../session/session.ts";

export const keysPerPage = 50;
/**
 * A search for a part of a key covers this many keys. A whole key is found in a bucket of any size.
 */
export const maxSearchedKeys = 2_000_000;
const keyPattern = /^[-/_=a-zA-Z0-9]+(?:\.[-/_=a-zA-Z0-9]+)*$/;

export interface Subjects {
  readonly total: number;
  readonly subjects: readonly string[];
  /** A search has not covered all keys. */
  readonly isPartial?: boolean;
}

/** The subjects of a mirror contain the name of its origin, so any bucket name is accepted. */
export function keyOf(subject: string): string {
  return subject.slice(subject.indexOf(".", "$KV.".length) + 1);
}

/**
 * Returns the subjects of the matching keys from `offset` on, as many as the server sends in one
 * reply.
 */
async function subjectsOf(stream: string, keys: string, offset: number): Promise<Subjects> {
  const { total, counts } = await subjectCounts(stream, `$KV.*.${keys}`, offset);
  return { total, subjects: counts.map(([subject]) => subject) };
}

/**
 * Returns the subjects of all keys that contain the text. A key that equals the text comes first.
 */
async function searchKeys(stream: string, text: string, signal: AbortSignal): Promise<Subjects> {
  const found = new Set(keyPattern.test(text) ? (await subjectsOf(stream, text, 0)).subjects : []);
  let isPartial = true;
  for (let offset = 0; isPartial && offset < maxSearchedKeys;) {
    signal.throwIfAborted();
    const { total, subjects } = await subjectsOf(stream, ">", offset);
    for (const subject of subjects.filter((one) => keyOf(one).includes(text))) {
      found.add(subject);
    }
    offset += subjects.length;
    isPartial = subjects.length > 0 && offset < total;
  }
  return { total: found.size, subjects: [...found], isPartial };
}

/** Returns the subjects of one page of keys. */
export async function pageOfKeys(
  stream: string,
  search: string,
  offset: number,
  signal: AbortSignal,
): Promise<Subjects> {
  const found = await (search === ""
    ? subjectsOf(stream, ">", offset)
    : searchKeys(stream, search, signal));
  const start = search === "" ? 0 : offset;
  return { ...found, subjects: found.subjects.slice(start, start + keysPerPage) };
}

/** Returns "deleted" or "purged" for a marker, and "" for an ordinary value. */
export function operationOf(message: StoredMessage): string {
  const word = headerOf(message, "KV-Operation") || headerOf(message, "Nats-Marker-Reason");
  return word === "" ? "" : word === "PURGE" ? "purged" : "deleted";
}

export class ConflictError extends Error {}

/**
 * Stores the value only if `revision` is still the key's latest, and otherwise rejects with
 * ConflictError. Revision 0 stands for a key that has no revisions. Resolves with the new revision.
 */
export async function compareAndSet(
  subject: string,
  revision: number,
  value: Uint8Array | string,
  ...more: readonly string[]
): Promise<number> {
  const headers = [`Nats-Expected-Last-Subject-Sequence: ${revision}`, ...more];
  const { seq } = await store(subject, value, headers).catch((failure: unknown) => {
    throw errorMessage(failure).startsWith("wrong last sequence")
      ? new ConflictError(
          `Nothing was changed, because another client has written it since revision ${revision}.`,
        )
      : failure;
  });
  return seq;
}
