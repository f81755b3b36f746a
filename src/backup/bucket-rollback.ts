// Returns a key-value bucket to the values of a point. It writes new revisions, so watchers receive
// them, and each write expects the revision that was compared, so a concurrent update is not lost.

import { Semaphore } from "../base/semaphore.ts";
import { textOfBytes } from "../base/text.ts";
import { apiErrorCode, requestApi } from "../client/api-request.ts";
import type { ArchiveEntry } from "../formats/archive-reader.ts";
import { headerBlock, headerEntries } from "../protocol/headers.ts";
import type { BackupApi } from "./backup-api.ts";
import { backupError } from "./backup-deps.ts";
import { type BackupDirectory, type Point, timeText } from "./backup-directory.ts";
import { readLiveSet } from "./live-sets.ts";
import type { SavedStream } from "./manifest.ts";
import { liveMessages } from "./message-blocks.ts";
import { absenceText, earlierPointAdvice } from "./point-choice.ts";
import { downloadSnapshot } from "./snapshot-download.ts";

const maxConcurrentWrites = 16;
/** The deletions are sent in batches of this many keys. */
const maxDeletedKeys = 1024;
const timeoutMillis = 10_000;
const defaultApiPrefix = "$JS.API";
/** A clustered nats-server reports this while another write to the key is in flight. */
const wrongLastSequenceInFlight = 10_164;
const noBytes: Uint8Array = new Uint8Array(0);

type Headers = readonly (readonly [string, string])[];

export interface RollbackRequest {
  readonly point: Point;
  readonly bucket: string;
  readonly isDryRun: boolean;
  readonly onKey: (outcome: KeyOutcome) => void;
}

export interface KeyOutcome {
  readonly key: string;
  readonly action: "put" | "delete";
  /** Null if the key was written, or would be. */
  readonly error: string | null;
}

/** The last message of a key. */
interface Revision {
  readonly sequence: number;
  /** Of the payload. Null if the key is deleted. */
  readonly hash: bigint | null;
}

/** Returns the number of keys that already have their earlier value. Rejects with ServerError. */
export async function rollBackBucket(
  directory: BackupDirectory,
  api: BackupApi,
  request: RollbackRequest,
): Promise<number> {
  const { packs, deps } = directory;
  const saved = savedBucket(directory, request);
  const live = readLiveSet(packs, saved.live);
  const earlier = new Map<string, Revision>();
  // This also finds a damaged file before anything is written.
  for (const page of liveMessages(packs, saved, live)) {
    for (const message of page) {
      earlier.set(textOfBytes(message.name), revisionOf(api, message));
    }
  }
  const current = await api.retrying(() => currentRevisions(api, saved.name));
  const slots = new Semaphore(maxConcurrentWrites);
  const write = (subject: string, message: ArchiveEntry | null): Promise<void> =>
    slots.run(() => writeKey(api, request, subject, current.get(subject)?.sequence ?? 0, message));
  let unchanged = 0;
  let bytes = 0;
  for (const page of liveMessages(packs, saved, live)) {
    const writes = page.flatMap((message) => {
      const subject = textOfBytes(message.name);
      const { sequence, hash = null } = earlier.get(subject) ?? {};
      bytes += message.content.length;
      if (sequence !== message.sequence || hash === null) {
        return [];
      }
      const isSame = current.get(subject)?.hash === hash;
      unchanged += Number(isSame);
      return isSame ? [] : write(subject, message);
    });
    await Promise.all(writes);
    deps.progress(`rolling back ${request.bucket}`, bytes);
  }
  const added = [...current]
    .filter(([subject, { hash }]) => hash !== null && (earlier.get(subject)?.hash ?? null) === null)
    .map(([subject]) => subject);
  while (added.length > 0) {
    await Promise.all(added.splice(-maxDeletedKeys).map((subject) => write(subject, null)));
  }
  return unchanged;
}

function savedBucket(directory: BackupDirectory, { point, bucket }: RollbackRequest): SavedStream {
  const name = `KV_${bucket}`;
  const saved = directory.read(point).streams.find((stream) => stream.name === name);
  if (saved === undefined) {
    throw backupError(absenceText(directory, point, name));
  }
  if (!saved.exact) {
    const advice = earlierPointAdvice(directory, point, ({ streams }) =>
      streams.some((stream) => stream.name === name && stream.exact),
    );
    throw backupError(
      `the point from ${timeText(point)} is inexact, so a rollback would delete the keys that it lacks${advice}`,
    );
  }
  return saved;
}

/** By subject. */
async function currentRevisions(
  api: BackupApi,
  stream: string,
): Promise<ReadonlyMap<string, Revision>> {
  const revisions = new Map<string, Revision>();
  let messages = 0;
  const onMessage = (message: ArchiveEntry): void => {
    revisions.set(textOfBytes(message.name), revisionOf(api, message));
    messages++;
  };
  const wanted = { stream, after: 0, hasConsumers: false, onMessage };
  const { config, state, trailer } = await downloadSnapshot(api, wanted);
  if (config["mirror"] !== undefined) {
    throw backupError(`stream ${stream} is a mirror: roll back its origin`);
  }
  if (!(trailer?.isExact ?? messages === state.number("messages", 0))) {
    const description = "the bucket changes faster than it can be read: stop its writers";
    throw api.failure({ code: null, description }, true);
  }
  for (const [subject, { sequence }] of revisions) {
    if (trailer?.live.has(sequence) === false) {
      revisions.delete(subject);
    }
  }
  return revisions;
}

function revisionOf({ deps }: BackupApi, message: ArchiveEntry): Revision {
  const isDeleted = headersOf(message).some(
    ([key, value]) =>
      key === "Nats-Marker-Reason" ||
      (key === "KV-Operation" && (value === "DEL" || value === "PURGE")),
  );
  const hash = isDeleted ? null : deps.xxh64(message.content.subarray(message.headerLength));
  return { sequence: message.sequence, hash };
}

function headersOf({ content, headerLength }: ArchiveEntry): Headers {
  return headerLength === 0 ? [] : headerEntries(content.subarray(0, headerLength));
}

/** Deletes the key if `message` is null. */
async function writeKey(
  { login: { client, prefix } }: BackupApi,
  { bucket, isDryRun, onKey }: RollbackRequest,
  subject: string,
  expectedSequence: number,
  message: ArchiveEntry | null,
): Promise<void> {
  const start = `$KV.${bucket}.`;
  const key = subject.startsWith(start) ? subject.slice(start.length) : subject;
  const action = message === null ? "delete" : "put";
  if (isDryRun || key === subject) {
    onKey({ key, action, error: key === subject ? "it is not a key of the bucket" : null });
    return;
  }
  // The other headers of the server applied to the original publish only.
  const own: Headers =
    message === null
      ? [["KV-Operation", "DEL"]]
      : headersOf(message).filter(([name]) => !name.startsWith("Nats-") || name === "Nats-TTL");
  const reply = await requestApi(client, {
    subject: prefix === defaultApiPrefix ? subject : `${prefix}.${subject}`,
    headers: headerBlock([...own, ["Nats-Expected-Last-Subject-Sequence", `${expectedSequence}`]]),
    payload: message?.content.subarray(message.headerLength) ?? noBytes,
    timeoutMillis,
  });
  const { code = null, description = null } = reply.ok ? {} : reply.refusal;
  const isConflict = code === apiErrorCode.wrongLastSequence || code === wrongLastSequenceInFlight;
  onKey({ key, action, error: isConflict ? "it was changed during the rollback" : description });
}
