// Makes one attempt to store a range of a stream's messages as an object: build it over several
// turns, upload it, verify it, and commit it in the stream's log.

import { assert } from "../../../base/assert.ts";
import { type RecordRange, recordLayout } from "../../../base/delivery-batch.ts";
import type { Gradual } from "../../../base/gradual.ts";
import type { JobQueue } from "../../../base/scheduler.ts";
import { MessageView } from "../../store/message-view.ts";
import type { Archive, RemoteObject, StoreTier } from "../../store/store-tier.ts";
import { attemptRead } from "../../store/unreadable.ts";
import { headerTraitsOf } from "../../stream/header-traits.ts";
import type { StreamCore } from "../../stream/stream-core.ts";
import type { ArchiveKeeper } from "../archive/archive-keeper.ts";
import { ObjectWriter, type WrittenObject } from "../format/object-format.ts";
import { objectKey, type TieredStorage } from "../tiered-storage.ts";
import { copyFromPeers } from "./peer-messages.ts";
import type { UploadTerm } from "./upload-term.ts";
import type { VerifiedWrites } from "./verified-writes.ts";

/** One step of building an object copies at most this much. */
const stepBytes = 256 * 1024;
/** An attempt fails after this many downloads in a row that did not bring the next message. */
const maxFruitlessDownloads = 3;
/** The pause before a read is repeated if no download is running. */
const rereadMillis = 50;

export interface UploadRange {
  readonly first: number;
  /**
   * Infinite for a new object that takes messages until it has the stream's last one, or is full.
   */
  readonly last: number;
  /** The memory to reserve. A new object ends early at this size. */
  readonly bytes: number;
  /** Whether the object replaces the ones in its range, and must therefore contain all of it. */
  readonly isRewrite: boolean;
  /**
   * The damaged object that it replaces. Its messages are taken from the replicas, not from the
   * bucket.
   */
  readonly damaged?: RemoteObject;
}

export interface UploadDeps {
  readonly stream: StreamCore;
  readonly tier: StoreTier;
  readonly storage: TieredStorage;
  readonly longWork: JobQueue;
  readonly term: UploadTerm;
  readonly archive: Archive;
  readonly keeper: ArchiveKeeper;
  readonly writes: VerifiedWrites;
}

/**
 * `id` is unique within the epoch. Resolves to the size of the committed object, to 0 if the range
 * contains no message any more, or to the reason for a failure. Rejects with SealError if the
 * server lacks the archive's key.
 */
export async function uploadObject(
  deps: UploadDeps,
  range: UploadRange,
  id: number,
): Promise<number | string> {
  const { stream, tier, storage, term, archive, keeper } = deps;
  const obstacle = await deps.writes.obstacle();
  term.check();
  if (obstacle !== null) {
    return obstacle;
  }
  const slot = await term.acquire((granted) => storage.uploads.take(range.bytes, granted));
  const name = keeper.uploading(range.first, id);
  let [mayExist, committed]: [boolean, RemoteObject | null] = [false, null];
  try {
    const built = await build(deps, range, name);
    if (built === null || typeof built === "string") {
      return built ?? 0;
    }
    const { object, index } = built;
    assert(
      range.isRewrite || object.firstSequence > tier.uploadedSequence,
      "a new object begins after the uploaded messages",
    );
    assert(
      object.lastSequence <= stream.store.state.lastSequence,
      "an object holds only stored messages",
    );
    // A crash must not take back a message that an object contains, because its sequence would be
    // used again.
    await term.after((done) => stream.store.whenSynced(done));
    mayExist = true;
    const failure = await deps.writes.put(objectKey(archive, name), built.bytes);
    term.check();
    if (failure !== null) {
      return failure;
    }
    slot[Symbol.dispose]();
    await term.commit({ kind: "tier", change: "object", epoch: archive.epoch, object, index });
    const isAccepted =
      tier.archive?.epoch === archive.epoch && tier.uploadedSequence >= object.lastSequence;
    committed = isAccepted ? object : null;
    return object.size;
  } finally {
    slot[Symbol.dispose]();
    if (!term.isOver) {
      keeper.settled(committed, mayExist);
    }
  }
}

async function build(
  deps: UploadDeps,
  range: UploadRange,
  name: string,
): Promise<WrittenObject | string | null> {
  const { stream, storage, term, archive, longWork } = deps;
  const { store } = stream;
  const writer = new ObjectWriter(storage.formatDeps, headerTraitsOf);
  const { compression } = stream.config;
  // Without a sealer, the writer saves one copy of every block.
  const isPlain = compression === "none" && archive.wrappedKey.length === 0;
  writer.begin(isPlain ? null : storage.sealerOf(archive, compression), range.bytes);
  const { damaged } = range;
  const failure =
    damaged && (await copyFromPeers({ ...deps, formatDeps: storage.formatDeps }, damaged, writer));
  if (typeof failure === "string") {
    return failure;
  }
  for (let fruitless = 0; ;) {
    const before = writer.messages;
    const isRead = await longWork.resultOf("upload", copyMessages(deps, range, writer));
    term.check();
    if (isRead) {
      break;
    }
    fruitless = writer.messages > before ? 0 : fruitless + 1;
    if (fruitless > maxFruitlessDownloads) {
      return `the messages after sequence ${Math.max(writer.lastSequence, range.first - 1)} cannot be read`;
    }
    await term.until((done) => store.whenReadable(done) ?? stream.timers.after(rereadMillis, done));
  }
  const last = range.isRewrite ? range.last : writer.lastSequence;
  // The reads may have found damage. Without those messages, the object would declare them removed.
  if (store.integrity?.awaits(range.first, last + 1) === true) {
    return "damaged messages are being fetched from other replicas";
  }
  return writer.messages === 0 ? null : writer.finish(name, range.first, last);
}

/** Continues after the writer's last message. Returns false if a message cannot be read now. */
function* copyMessages(
  { stream: { store }, term, keeper }: UploadDeps,
  range: UploadRange,
  writer: ObjectWriter,
): Gradual<boolean> {
  const view = new MessageView();
  const records: RecordRange = { layout: recordLayout.file, bytes: view.bytes, start: 0, end: 0 };
  let next = Math.max(range.first, writer.lastSequence + 1);
  while (!term.isOver) {
    const sequence = store.nextPresent(next);
    const last = Math.min(range.last, store.state.lastSequence);
    if (!range.isRewrite && sequence > store.state.lastSequence) {
      keeper.caughtUp();
    }
    if (sequence > last || (writer.isFull && !range.isRewrite)) {
      break;
    }
    const isFound = attemptRead(() => store.read(sequence, view));
    if (isFound === "unavailable") {
      return false;
    }
    if (isFound) {
      writer.add(view);
      const upTo = Math.min(last, store.index.nextAbsent(sequence) - 1);
      if (upTo > sequence) {
        store.readRecords(view, stepBytes, records);
        writer.addRecords(records, upTo);
      }
    }
    next = Math.max(sequence, writer.lastSequence) + 1;
    // A stream that gets a message in every turn could otherwise never be caught up with.
    if (store.nextPresent(next) <= last) {
      yield;
    }
  }
  return true;
}
