// Rebuilds a stream's duplicate window and schedules after a restart, from the store's checkpoint
// and the messages stored since, and finds the rollups that a crash left unfinished.

import type { ByteSource } from "../../base/byte-snapshot.ts";
import type { Gradual } from "../../base/gradual.ts";
import { TextBytes } from "../../base/text-bytes.ts";
import { bigNanosPerMicro } from "../../base/time-units.ts";
import { isProtected } from "../../formats/stream-protection.ts";
import { collectsSchedules } from "../../protocol/migration-copy.ts";
import { RecoveryProgress } from "../../storage/recovery-progress.ts";
import { type MessageStore, messageTag } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { checkpointSection } from "../store/store-checkpoints.ts";
import { attemptRead } from "../store/unreadable.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import { DuplicateWindow, writtenIdBytes } from "./publish/duplicate-window.ts";
import { IdHash } from "./publish/id-hash.ts";
import { encodedId, IdList } from "./publish/id-list.ts";
import { NatsHeaders, natsHeader } from "./publish/nats-headers.ts";
import { RemovedIds } from "./publish/removed-ids.ts";
import { mayRollUp } from "./publish/rules/headers.ts";
import { MessageAges } from "./removal/message-ages.ts";
import { recoverSchedules } from "./schedule/schedule-recovery.ts";
import { ScheduleTimes, scheduleEntryBytes } from "./schedule/schedule-times.ts";
import type { StreamDeps } from "./stream-deps.ts";
import type { PurgeEntry } from "./stream-entry.ts";

/**
 * After a crash, removed IDs and unfinished rollups are searched for among this many of the newest
 * sequences, in this many bytes.
 */
const maxSearchedSequences = 65_536;
const maxSearchedBytes = 32 * 1024 * 1024;
/**
 * Only the last write can be incomplete. Its messages are assumed to be at most this much older
 * than the stream's last one.
 */
const maxLastWriteMicros = 60_000_000;
/**
 * One step adds this many saved IDs, or reads messages of this total size. A message counts as at
 * least `minMessageBytes`.
 */
const stepIds = 4096;
const stepBytes = 1 << 19;
const minMessageBytes = 512;
/** One step of the searches after a crash covers this many sequences. */
const stepSequences = 16;

export type RecoveryDeps = Pick<
  StreamDeps,
  "store" | "config" | "location" | "clock" | "timers" | "log" | "openIds"
>;

/** The state that a stream keeps in memory besides its store's index. */
export interface RecoveredStream {
  readonly duplicates: DuplicateWindow;
  readonly gone: RemovedIds | null;
  readonly lastId: string;
  readonly schedules: ScheduleTimes;
  /** The purges that the stream must propose when it first starts. */
  readonly unfinishedRollups: readonly PurgeEntry[];
}

export function* recoverStreamState(
  deps: RecoveryDeps,
  isReplicated: boolean,
): Gradual<RecoveredStream> {
  const { store, config, timers, openIds, log } = deps;
  const ages = new MessageAges({
    store,
    clock: deps.clock,
    lastSequence: () => store.state.lastSequence,
    onStep: () => undefined,
    warn: () => undefined,
  });
  const nowMicros = ages.clock.nowMicros();
  const duplicates = new DuplicateWindow();
  const gone = openIds === undefined ? null : new RemovedIds(duplicates, timers, openIds);
  const journaled = gone?.takeRecovered(store.tier?.uploadedSequence) ?? new IdList([]);
  const ids = new IdRecovery(deps, duplicates, gone, journaled);
  const windowMicros = Number(config.duplicateWindowNanos / bigNanosPerMicro);
  // A clock that the cluster has not confirmed may be ahead, so the last IDs may still be needed.
  const endMicros = deps.clock.maxAheadMillis
    ? Math.min(nowMicros, store.state.lastTimeMicros)
    : nowMicros;
  const since = ages.lowestTimestampSince(endMicros - windowMicros + 1);
  const isComplete = windowMicros === 0 || (yield* ids.run(since));
  if (!isComplete) {
    log.error(
      `JetStream stream '${config.name}': some message IDs cannot be read: duplicates may be stored`,
    );
  }
  const schedules =
    config.allowSchedules || collectsSchedules(config.metadata)
      ? yield* recoverSchedules(store, nowMicros)
      : new ScheduleTimes();
  const unfinishedRollups = isReplicated ? [] : yield* findUnfinishedRollups(store, config);
  store.checkpoints?.attach({
    sectionBytes: () => duplicates.size * writtenIdBytes + schedules.size * scheduleEntryBytes,
    // An incomplete window is not saved, so that the next start reads the messages again.
    snapshotSections: () =>
      isComplete
        ? {
            sections: [duplicates.snapshot(), schedules.snapshot()],
            onSaved: gone?.saving(store.state.lastSequence),
          }
        : { sections: [], onSaved: undefined },
  });
  return { duplicates, gone, lastId: ids.lastId, schedules, unfinishedRollups };
}

/**
 * Returns the purges that finish the rollups of an unreplicated stream. Tombstones are written
 * after the messages of their batch, so a crash can keep a rollup without them. Sourced messages
 * are skipped: they keep the header even if it was ignored.
 */
function* findUnfinishedRollups(store: MessageStore, config: StreamConfig): Gradual<PurgeEntry[]> {
  const { state } = store;
  const first = Math.max(
    store.firstRemovedAfterCrash ?? Number.POSITIVE_INFINITY,
    store.tier?.archive ? store.tier.firstLocalSequence : 0,
    state.firstSequence + 1,
    (store.checkpoints?.recoveredSequence ?? 0) + 1,
    state.lastSequence - maxSearchedSequences + 1,
  );
  const purges: PurgeEntry[] = [];
  const [message, headers] = [new MessageView(), new NatsHeaders()];
  let bytesLeft = mayRollUp(config) ? maxSearchedBytes : 0;
  for (let below = state.lastSequence; below >= first && bytesLeft > 0; below--) {
    if (below % stepSequences === 0) {
      yield;
    }
    const isRead = attemptRead(() => store.read(below, message));
    if (isRead === false) {
      continue;
    }
    if (
      isRead === "unavailable" ||
      message.timeMicros < state.lastTimeMicros - maxLastWriteMicros
    ) {
      break;
    }
    bytesLeft -= message.headerLength + message.bodyLength;
    headers.read(message.bytes, message.headerStart, message.headerLength);
    const rollup = appliedRollup(headers, config);
    if (rollup === "all") {
      purges.push({ kind: "purge", filter: "", below, isFew: false });
      break;
    }
    if (rollup === "sub" && mayHaveEarlier(store, message)) {
      purges.push({ kind: "purge", filter: message.subject, below, isFew: false });
    }
  }
  return purges;
}

/** A protected mirror stores its origin's rollup of all messages without applying it. */
function appliedRollup(headers: NatsHeaders, { metadata }: StreamConfig): string {
  const rollup = headers.text(natsHeader.rollup).toLowerCase();
  const isIgnored =
    headers.has(natsHeader.streamSource) || (rollup === "all" && isProtected(metadata));
  return isIgnored ? "" : rollup;
}

function mayHaveEarlier(store: MessageStore, { subject, sequence }: MessageView): boolean {
  return attemptRead(() => store.subjectTotals(subject)?.first) !== sequence;
}

/**
 * Fills the window in sequence order from three sources: the checkpoint, the journal and the
 * messages after the checkpoint.
 */
class IdRecovery {
  lastId = "";
  readonly #store: MessageStore;
  readonly #duplicates: DuplicateWindow;
  readonly #gone: RemovedIds | null;
  #journaled: IdList;
  readonly #progress: RecoveryProgress;
  readonly #message: MessageView = new MessageView();
  readonly #headers: NatsHeaders = new NatsHeaders();
  readonly #id: TextBytes = new TextBytes();
  readonly #hash: IdHash = new IdHash();
  /** IDs with an earlier timestamp are outside the window. */
  #since = 0;
  /** The IDs of all lower sequences have been added. */
  #next = 1;

  constructor(
    deps: RecoveryDeps,
    duplicates: DuplicateWindow,
    gone: RemovedIds | null,
    journaled: IdList,
  ) {
    this.#store = deps.store;
    this.#duplicates = duplicates;
    this.#gone = gone;
    this.#journaled = journaled;
    this.#progress = new RecoveryProgress(
      deps,
      `${deps.location.account} > ${deps.location.stream}`,
    );
  }

  /** Returns false if a disk read failed. */
  *run(since: number): Gradual<boolean> {
    const store = this.#store;
    const { checkpoints, state, tier } = store;
    const { lastSequence } = state;
    this.#since = since;
    const load = this.#load.bind(this);
    if (checkpoints && (yield* checkpoints.readSection(checkpointSection.ids, load))) {
      this.#next = checkpoints.recoveredSequence + 1;
      this.#gone?.saving(checkpoints.recoveredSequence)();
    }
    const unjournaled: Uint8Array[] = [];
    const isSearched = yield* this.#findUnjournaled(unjournaled);
    this.#journaled = this.#journaled.with(unjournaled);
    const start = attemptRead(() => store.sequenceAt(since));
    // The journal has the IDs of the messages that exist only in the object store.
    const firstLocal = tier?.archive ? tier.firstLocalSequence : 0;
    const isRead = yield* this.#addStored(
      Math.max(this.#next, start === "unavailable" ? 1 : start, firstLocal),
    );
    while (this.#addJournaled(lastSequence + 1, stepIds)) {
      yield;
    }
    if (!this.#journaled.isAtEnd || unjournaled.length > 0) {
      // The journal lacks IDs, or has those of messages lost in a crash, whose sequences will be
      // reused.
      this.#gone?.rewrite();
    }
    return (
      attemptRead(() => this.#readLastId(firstLocal)) !== "unavailable" && isRead && isSearched
    );
  }

  *#load(source: ByteSource, byteLength: number): Gradual<boolean> {
    const last = this.#store.checkpoints?.recoveredSequence ?? 0;
    const buffer = new Uint8Array(Math.min(byteLength, stepIds * writtenIdBytes));
    for (let left = byteLength; left > 0; left -= buffer.length, yield) {
      const bytes = buffer.subarray(0, left);
      if (!source.takeInto(bytes)) {
        return false;
      }
      const ids = new IdList([bytes]);
      if (ids.timeMicros >= this.#since) {
        this.#duplicates.reserve(left / writtenIdBytes);
      }
      while (ids.sequence <= last) {
        this.#next = ids.sequence + 1;
        ids.moveTo(this.#duplicates, this.#since);
      }
      this.#progress.note("loading its message IDs", byteLength - left, byteLength);
    }
    return true;
  }

  /** Returns false if a disk read failed. */
  *#addStored(first: number): Gradual<boolean> {
    const { index, state } = this.#store;
    let from = first;
    let bytesLeft = 0;
    const visit = (sequence: number): boolean => {
      if (this.#addJournaled(sequence, stepIds)) {
        bytesLeft = 0;
      } else {
        bytesLeft -= this.#addMessage(sequence);
        from = sequence + 1;
      }
      return bytesLeft > 0;
    };
    while (bytesLeft <= 0) {
      bytesLeft = stepBytes;
      if (
        attemptRead(() => index.eachTagged(messageTag.messageId, from, visit)) === "unavailable"
      ) {
        return false;
      }
      this.#progress.note("reading its message IDs", from - first, state.lastSequence - first);
      yield;
    }
    return true;
  }

  /** Returns the cost of reading the message, in bytes. */
  #addMessage(sequence: number): number {
    const message = this.#message;
    if (!this.#store.read(sequence, message)) {
      return minMessageBytes;
    }
    if (this.#journaled.sequence === sequence) {
      this.#journaled.advance();
    }
    if (message.timeMicros >= this.#since && this.#hashId()) {
      this.#duplicates.addHashed(this.#hash, sequence, message.timeMicros);
    }
    return Math.max(minMessageBytes, message.headerLength + message.bodyLength);
  }

  /** Adds up to `max` journaled IDs below a sequence. Returns true if more remain. */
  #addJournaled(below: number, max: number): boolean {
    const ids = this.#journaled;
    const duplicates = this.#duplicates;
    for (let left = max; ids.sequence < below; left--) {
      if (left === 0) {
        return true;
      }
      const { sequence } = ids;
      const { size } = duplicates;
      ids.moveTo(duplicates, this.#since);
      if (duplicates.size > size) {
        this.#gone?.unsaved(sequence);
      }
    }
    return false;
  }

  /**
   * The last message is read regardless of its age, because publishers may name its ID in
   * Nats-Expected-Last-Msg-Id.
   */
  #readLastId(firstLocal: number): void {
    const store = this.#store;
    const { lastSequence } = store.state;
    if (lastSequence < firstLocal) {
      this.lastId = (store.isPresent(lastSequence) && this.#gone?.uploadedIdOf(lastSequence)) || "";
      return;
    }
    store.index.eachTagged(messageTag.messageId, lastSequence, () => {
      this.lastId = store.read(lastSequence, this.#message) && this.#hashId() ? this.#id.text : "";
      return false;
    });
  }

  /**
   * The journal is synced up to a second after a removal, so a power failure can keep the removal
   * and lose the ID. The record of the removed message is usually still stored, and has the ID.
   * Returns false if a disk read failed.
   */
  *#findUnjournaled(found: Uint8Array[]): Gradual<boolean> {
    const store = this.#store;
    const { lastSequence } = store.state;
    const first = Math.max(
      store.firstRemovedAfterCrash ?? Number.POSITIVE_INFINITY,
      lastSequence - maxSearchedSequences + 1,
      this.#next,
    );
    const message = this.#message;
    let bytesLeft = maxSearchedBytes;
    for (let sequence = lastSequence; sequence >= first && bytesLeft > 0; sequence--) {
      if (sequence % stepSequences === 0) {
        yield;
      }
      const isRead =
        !(store.isPresent(sequence) || this.#journaled.has(sequence)) &&
        attemptRead(() => store.readRemoved?.(sequence, message));
      if (isRead === "unavailable") {
        return false;
      }
      if (isRead !== true) {
        continue;
      }
      if (message.timeMicros < this.#since) {
        break;
      }
      bytesLeft -= message.headerLength + message.bodyLength;
      if (this.#hashId()) {
        found.push(encodedId(this.#hash, sequence, message.timeMicros));
      }
    }
    return true;
  }

  /** Hashes the ID of the message that was just read. Returns false if it has none. */
  #hashId(): boolean {
    const message = this.#message;
    const id = this.#id;
    this.#headers.read(message.bytes, message.headerStart, message.headerLength);
    this.#headers.locate(natsHeader.messageId, id);
    this.#hash.ofBytes(id.bytes, id.start, id.length);
    return id.length > 0;
  }
}
