// Finds out whether another server uploads as the same owner. A copy of a store directory looks
// like the original after a crash, so a server asks before it first changes an owner's files, and a
// running uploader objects. An uploader that stops leaves a note, which spares one successor the
// wait.

import { equalBytes } from "../../../base/bytes.ts";
import { utf8Bytes } from "../../../base/text.ts";
import type { ObjectFailure } from "../../../ports/object-store.ts";
import type { TieredStorage } from "../tiered-storage.ts";
import { markerKey } from "./archive-owners.ts";
import { BucketError, type BucketRequests } from "./bucket-requests.ts";
import { currentRootKey, type ManifestLocation, ownerPrefix } from "./manifest.ts";

const maxNoteBytes = 4096;

function noteKey(at: ManifestLocation): string {
  return `${ownerPrefix(at)}stopped`;
}

/** Takes the note's place in a bucket that refuses to replace files. Each root has its own. */
function rootNoteKey(at: ManifestLocation, rootKey: string): string {
  return `${noteKey(at)}-${rootKey.slice(ownerPrefix(at).length)}`;
}

function claimKey(at: ManifestLocation): string {
  return `${ownerPrefix(at)}claim`;
}

function objectionKey(at: ManifestLocation, id: string): string {
  return `${ownerPrefix(at)}objection-${id}`;
}

/** The note is valid until a later root is written. A failure only makes the next uploader wait. */
export async function writeStopNote(
  { bucket }: TieredStorage,
  at: ManifestLocation,
  rootKey: string,
): Promise<void> {
  const note = noteOf(at, rootKey);
  if ((await bucket.put(noteKey(at), note))?.failure === "rejected") {
    await bucket.put(rootNoteKey(at, rootKey), note);
  }
}

/** Rejects with BucketError. */
export function writeObjection(
  requests: BucketRequests,
  at: ManifestLocation,
  id: string,
): Promise<void> {
  return requests.put(objectionKey(at, id), utf8Bytes(`${id}\n`));
}

/**
 * Also true if the bucket does not let this server ask. A caller that is about to upload passes its
 * `uploaderId`, which becomes the inquiry's ID. Rejects with BucketError.
 */
export async function hasOtherUploader(
  storage: TieredStorage,
  requests: BucketRequests,
  at: ManifestLocation,
  uploaderId: string | null = null,
): Promise<boolean> {
  if (storage.inquiries.exclusiveOwners.has(at.owner)) {
    return false;
  }
  for (;;) {
    const rootKey = await currentRootKey(requests, at);
    if (rootKey === null && !(await requests.exists(markerKey(at)))) {
      return false;
    }
    const note = await readOrEmpty(requests, noteKey(at));
    const hasStopped =
      rootKey !== null &&
      (equalBytes(note, noteOf(at, rootKey)) || (await requests.exists(rootNoteKey(at, rootKey))));
    if (hasStopped && (uploaderId === null || (await takeNote(requests, at, note, uploaderId)))) {
      return false;
    }
    if (await inquire(storage, requests, at, uploaderId ?? storage.newId())) {
      return true;
    }
    // If an uploader has stopped meanwhile, its successor may have started without asking.
    if (equalBytes(await readOrEmpty(requests, noteKey(at)), note)) {
      return false;
    }
  }
}

/** Resolves to whether the inquiry got an objection. */
async function inquire(
  { inquiries }: TieredStorage,
  requests: BucketRequests,
  at: ManifestLocation,
  id: string,
): Promise<boolean> {
  const failure = await requests.until<ObjectFailure | null>((timers, onEnded) =>
    inquiries.ask(timers, at.owner, id, onEnded),
  );
  if (failure?.failure === "unreachable") {
    throw new BucketError(failure.failure, `cannot ask for other uploaders: ${failure.reason}`);
  }
  if (failure !== null) {
    // This write fails too, unless the bucket only refuses the file of inquiries.
    await writeObjection(requests, at, id);
  }
  const hasObjection = await requests.exists(objectionKey(at, id));
  if (hasObjection) {
    // An objection that stays is deleted with the manifest.
    await requests.delete(objectionKey(at, id)).catch(() => undefined);
  }
  return hasObjection;
}

/**
 * Returns true for at most one of the uploaders that find the same note, without a conditional
 * write. This is Lamport's splitter: a rival either replaces the claim before it is read again, or
 * finds the note taken.
 */
async function takeNote(
  requests: BucketRequests,
  at: ManifestLocation,
  note: Uint8Array,
  uploaderId: string,
): Promise<boolean> {
  const claim = utf8Bytes(`${uploaderId}\n`);
  try {
    await requests.put(claimKey(at), claim);
    if (!equalBytes(await readOrEmpty(requests, noteKey(at)), note)) {
      return false;
    }
    await requests.put(noteKey(at), claim);
  } catch (failure) {
    // A bucket that refuses to replace a file also refuses the deletions that the claim guards
    // against. A server that may not even create a file could be given all rights later.
    if (failure instanceof BucketError && failure.code === "rejected") {
      await requests.put(`${claimKey(at)}-${uploaderId}`, claim);
      return true;
    }
    throw failure;
  }
  return equalBytes(await readOrEmpty(requests, claimKey(at)), claim);
}

async function readOrEmpty(requests: BucketRequests, key: string): Promise<Uint8Array> {
  try {
    return await requests.get(key, maxNoteBytes);
  } catch (failure) {
    if (failure instanceof BucketError && failure.code === "missing") {
      return new Uint8Array();
    }
    throw failure;
  }
}

function noteOf(at: ManifestLocation, rootKey: string): Uint8Array {
  return utf8Bytes(`${rootKey.slice(ownerPrefix(at).length)}\n`);
}
