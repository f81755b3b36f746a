// Implements the tier of a file store: applies its changes, tracks which objects still contain
// messages, and reads remote messages. A store creates it with its first tier change, so that other
// stores pay nothing for it.

import { assert } from "../../../base/assert.ts";
import type { SequenceSet } from "../../../base/sequence-set.ts";
import { Timer } from "../../../base/timer.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import type { MessageIndex } from "../../store/index/message-index.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import type { SequenceView } from "../../store/store-integrity.ts";
import type { Archive, RemoteObject, StoreTier } from "../../store/store-tier.ts";
import type { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import { RemoteReader } from "../download/remote-reader.ts";
import { ObjectIndex } from "../format/object-index.ts";
import { withOwnKey } from "./archive-key.ts";
import { costOfSegment, LocalRetention } from "./local-retention.ts";
import { positionOf, type RemoteMessages } from "./remote-messages.ts";
import type { OpenedTier, TierContext } from "./tier-recovery.ts";
import { TierSaving } from "./tier-saving.ts";

/**
 * After objects were dropped or adopted, a checkpoint is requested after this delay, plus a
 * millisecond per KiB of the index.
 */
const tidyMillis = 5000;
const indexBytesPerMilli = 1024;

/** The part of the store's loss tracking that the tier takes part in. */
export interface TierIntegrity {
  readonly awaited: SequenceSet;
  /**
   * True while some awaited messages only lack their object's index, so that readers wait without a
   * time limit.
   */
  awaitsIndex: boolean;
  /** Wakes the readers that wait for lost messages. */
  reviewSoon(): void;
}

/** The part of the store's list of lost messages that the tier uses. */
interface TierLostList {
  readonly all: SequenceSet;
  restored(sequence: number): void;
}

/** The part of the store's checkpoints that the tier uses. */
interface TierCheckpoints {
  isTierSaved: () => boolean;
  request(): void;
}

export interface FileTierDeps {
  readonly context: TierContext & { readonly isReplayable: boolean };
  readonly log: SegmentedLog;
  readonly index: MessageIndex;
  readonly lost: TierLostList;
  readonly integrity: TierIntegrity;
  readonly checkpoints: TierCheckpoints;
  readonly store: Pick<MessageStore, "describe" | "remove" | "removeBelow" | "nextPresent">;
  readonly whenLogSynced: (onSynced: () => void) => void;
}

export class FileTier {
  readonly remote: RemoteMessages;
  readonly reader: RemoteReader;
  readonly saving: TierSaving;
  readonly retention: LocalRetention;
  /** The objects that still contain a present message. */
  objects: RemoteObject[];
  remoteBytes = 0;
  /** See `StoreTier.keyProblem`. */
  keyProblem: string | null = null;
  /** See `StoreTier.lastErasedSequence`. Null until `start` if the catalog does not have it. */
  lastErasedSequence: number | null;
  readonly #deps: FileTierDeps;
  readonly #owner: Pick<StoreTier, "onChanged" | "onErased" | "beforeEviction">;
  readonly #pendingErasures: SequenceSet;
  /** The parts of the stream's bytes that have no local copy, and that are uploaded. */
  #remoteCost = 0;
  #uploadedCost = 0;
  /** The objects that were without messages when the last checkpoint was requested. */
  #retiring: ReadonlySet<RemoteObject> = new Set();
  /** The archive of the latest "epoch" change, if the store had a higher epoch already. */
  #outdatedArchive: Archive | null = null;
  readonly #tidying = new Timer();
  #isNotifying = false;
  #isClosed = false;

  constructor(
    deps: FileTierDeps,
    { catalog, remote, saved }: OpenedTier,
    owner: Pick<StoreTier, "onChanged" | "onErased" | "beforeEviction" | "isCurrentAt"> & {
      readonly pendingErasures: SequenceSet;
    },
  ) {
    const { context, log, store } = deps;
    const { pendingErasures } = owner;
    this.#deps = deps;
    this.#owner = owner;
    this.#pendingErasures = pendingErasures;
    this.remote = remote;
    // If recovery fails, all objects must stay referenced.
    this.objects = [...remote.objects];
    const shared = { ...deps, deps: context.deps, remote };
    const firstSegment = saved?.firstSegment ?? 0;
    this.lastErasedSequence = saved === null ? 0 : saved.lastErasedSequence;
    this.saving = new TierSaving({
      ...shared,
      catalog,
      pendingErasures,
      firstSegment,
      lastErasedSequence: () => this.lastErasedSequence,
    });
    this.retention = new LocalRetention({
      ...shared,
      awaited: deps.integrity.awaited,
      ask: (below, proceed) => owner.beforeEviction(below, proceed),
      evict: (count) => this.#evict(count),
    });
    this.reader = new RemoteReader(context.tieredStorage, context.deps, {
      name: context.name,
      get archive(): Archive | null {
        return remote.archive;
      },
      get firstLocalSequence(): number {
        return remote.firstLocalSequence;
      },
      objectFrom: (sequence) => this.objects[positionOf(this.objects, sequence)] ?? null,
      decodedIndex: (object) => remote.indexes.get(object),
      nextPresent: (from) => store.nextPresent(from),
      isCurrentAt: (millis) => owner.isCurrentAt(millis),
    });
    log.remote = this.saving;
    deps.checkpoints.isTierSaved = (): boolean => this.saving.isLogExact;
  }

  /** Called once, when the store is usable. Recovery may have moved the first local sequence. */
  start(firstLocalSequence: number, wantsCheckpoint: boolean): void {
    this.lastErasedSequence ??= this.#deps.index.state.lastSequence;
    this.remote.indexes.onFetched = (): void => this.reclaimLost();
    this.remote.indexes.directory.onResized = (): void => this.#notify();
    if (this.remote.archive !== null) {
      this.#useArchive(this.remote.archive);
    }
    this.#giveUpLocalBelow(firstLocalSequence);
    this.#listObjects();
    this.reclaimLost();
    this.#measure();
    this.#uploadedCost = this.#costBelow(this.remote.uploadedSequence + 1);
    this.retention.reviewSoon();
    if (wantsCheckpoint) {
      this.#tidyLater();
    }
  }

  get localBytes(): number {
    const { bytes, firstSequence } = this.#deps.index.state;
    const isAllLocal = firstSequence >= this.remote.firstLocalSequence;
    return isAllLocal ? bytes : Math.max(0, bytes - this.#remoteCost);
  }

  get pendingBytes(): number {
    const { index, store } = this.#deps;
    const isUploaded =
      store.nextPresent(this.remote.uploadedSequence + 1) > index.state.lastSequence;
    return isUploaded ? 0 : Math.max(1, index.state.bytes - this.#uploadedCost);
  }

  setArchive(archive: Archive): void {
    const { remote } = this;
    this.#outdatedArchive = archive.epoch < (remote.archive?.epoch ?? -1) ? archive : null;
    if (archive.epoch > (remote.archive?.epoch ?? -1)) {
      this.#useArchive(archive);
      // The uploads of earlier epochs can no longer be committed.
      this.#pendingErasures.removeRange(remote.uploadedSequence + 1, Number.MAX_SAFE_INTEGER);
      this.saving.changed();
    }
  }

  /** Adds a committed object, unless it is an older version of one that covers more. */
  add(object: RemoteObject, encoded: Uint8Array, none: SequenceView): void {
    const { index } = this.#deps;
    const { firstSequence, lastSequence } = object;
    const isOutdated = this.remote
      .between(firstSequence, lastSequence)
      .some(
        (old) =>
          index.countBetween(old.firstSequence, firstSequence - 1) > 0 ||
          index.countBetween(lastSequence + 1, old.lastSequence) > 0,
      );
    const contents = isOutdated ? null : this.#decode(object, encoded);
    if (contents !== null) {
      this.#insert(object, contents, none);
    }
  }

  /** Throws UnreadableError if a message that has to be removed cannot be read. */
  adopt(object: RemoteObject, encoded: Uint8Array, removed: SequenceView): void {
    const { index, store } = this.#deps;
    const contents = this.#decode(object, encoded);
    if (contents === null) {
      return;
    }
    const { firstSequence, lastSequence } = object;
    if (this.#outdatedArchive !== null) {
      // The snapshot is older than the store. The changes after it are replayed, and must not be
      // ignored for their epoch.
      this.#useArchive(this.#outdatedArchive);
      this.#outdatedArchive = null;
      this.saving.changed();
    }
    const [overlapped] = this.remote.between(firstSequence, lastSequence);
    const start = Math.min(overlapped?.firstSequence ?? firstSequence, firstSequence);
    const from = Math.min(start, this.remote.uploadedSequence + 1);
    if (index.state.firstSequence >= from && index.state.firstSequence < firstSequence) {
      store.removeBelow(Math.min(firstSequence, index.state.lastSequence + 1));
    }
    if (overlapped?.name === object.name) {
      for (let at = removed.nextPresent(start); at >= 0 && at <= lastSequence;) {
        store.remove(at, false);
        at = removed.nextPresent(store.nextPresent(at + 1));
      }
    } else {
      for (let at = store.nextPresent(from); at <= lastSequence; at = store.nextPresent(at + 1)) {
        if (removed.has(at) || contents.find(at) < 0) {
          store.remove(at, false);
        }
      }
    }
    this.#insert(object, contents, removed);
  }

  // --- called by the store

  /** Reads a present remote message. Returns false if no object has it. Throws UnreadableError. */
  read(sequence: number, into: MessageView, filter: SubjectFilter | undefined): boolean {
    const object = this.remote.objectFrom(sequence);
    if (object === null || !this.remote.contains(sequence)) {
      return false;
    }
    this.reader.read(object, sequence, into, filter);
    return true;
  }

  /** Called after a message was removed. */
  onRemoved(sequence: number, cost: number): void {
    if (sequence > this.#deps.index.state.firstSequence) {
      this.saving.removed(sequence, sequence);
    }
    this.onHeadRemoved(sequence, cost);
  }

  /**
   * Called after the store's first messages were removed. They are all remote, unless there is only
   * one or none is left.
   */
  onHeadRemoved(first: number, cost: number): void {
    const { firstLocalSequence, uploadedSequence } = this.remote;
    if (first <= uploadedSequence) {
      this.#remoteCost = Math.max(0, this.#remoteCost - (first < firstLocalSequence ? cost : 0));
      this.#uploadedCost = Math.max(0, this.#uploadedCost - cost);
      this.dropEmptyFrom(first);
    }
  }

  /** Called after lost messages were removed. */
  onLostRemoved(first: number, last: number): void {
    if (first <= this.remote.uploadedSequence) {
      this.saving.removed(first, last);
      this.#listObjects();
      this.#notify();
      this.#deps.integrity.awaitsIndex &&=
        this.#deps.lost.all.countBetween(0, this.remote.uploadedSequence) > 0;
    }
  }

  /**
   * Drops the objects without messages, starting at the one with this sequence and ending before
   * the first one that has any.
   */
  dropEmptyFrom(sequence: number): void {
    const { objects } = this;
    const start = positionOf(objects, sequence);
    let end = start;
    while (end < objects.length && !this.#isLive(objects[end])) {
      end++;
    }
    if (end > start) {
      for (const object of objects.splice(start, end - start)) {
        this.#drop(object);
      }
    }
    this.#notify();
  }

  /** Records the erasure of a removed message. */
  onErased(sequence: number): void {
    this.#owner.onErased(sequence);
    this.assumeErased(sequence);
    if (this.#mayBeInObject(sequence) && this.#pendingErasures.add(sequence)) {
      this.saving.changed();
      this.#notify();
    } else if (sequence <= this.remote.uploadedSequence) {
      // A deletion of the stream learns from the catalog that the message's object is now empty.
      this.saving.changed();
    }
  }

  assumeErased(sequence: number): void {
    if (this.lastErasedSequence !== null && sequence > this.lastErasedSequence) {
      this.lastErasedSequence = sequence;
      this.saving.changed();
    }
  }

  /**
   * Switches to the uploaded copy of a message whose record is damaged. Returns false if there is
   * none.
   */
  switchToUploaded(sequence: number): boolean {
    const { remote } = this;
    if (
      sequence > remote.uploadedSequence ||
      attemptRead(() => remote.contains(sequence)) === false
    ) {
      return false;
    }
    this.#giveUpSegmentOf(sequence);
    return true;
  }

  /**
   * Makes lost messages present again if the objects contain them. While an object's index is being
   * fetched, readers wait for them.
   */
  reclaimLost(): void {
    const { index, lost, log, integrity } = this.#deps;
    const { remote } = this;
    const wasAwaiting = integrity.awaitsIndex;
    integrity.awaitsIndex = false;
    const from = log.failure === null ? lost.all.nextPresent(0) : -1;
    let last = 0;
    for (const object of from < 0 ? [] : remote.between(from, remote.uploadedSequence)) {
      last = Math.max(last, this.#reclaimFrom(object));
    }
    if (last > 0) {
      log.firstSequence = index.state.firstSequence;
      this.#uploadedCost = this.#costBelow(remote.uploadedSequence + 1);
      this.#giveUpSegmentOf(last);
      this.#listObjects();
      this.#measure();
      this.#notify();
    }
    if (last > 0 || wasAwaiting) {
      integrity.reviewSoon();
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#tidying.close();
    this.retention.close();
    this.reader.close();
    await this.saving.close();
    await this.remote.indexes.close();
  }

  // --- internals

  #useArchive(archive: Archive): void {
    const own = withOwnKey(this.#deps.context.sealers ?? null, archive, this.remote.archive);
    this.remote.archive = own.archive;
    this.keyProblem = own.problem;
    this.reader.onArchive();
  }

  /** Returns the last message that became present again, or 0. */
  #reclaimFrom(object: RemoteObject): number {
    const { index, lost, integrity, context } = this.#deps;
    const { remote } = this;
    const { firstSequence, lastSequence } = object;
    const { all } = lost;
    if (all.countBetween(firstSequence, lastSequence) === 0) {
      return 0;
    }
    const contents = remote.indexes.isMissing(object)
      ? "unavailable"
      : attemptRead(() => remote.indexes.get(object));
    if (contents === "unavailable") {
      integrity.awaitsIndex = true;
      all.eachRun((first, end) => {
        integrity.awaited.addRange(first, Math.min(end, lastSequence));
        return end < lastSequence;
      }, firstSequence);
      return 0;
    }
    let last = 0;
    for (let at = all.nextPresent(firstSequence); at >= 0 && at <= lastSequence;) {
      if (remote.restoreTo(index, at)) {
        lost.restored(at);
        integrity.awaited.remove(at);
        last = at;
      }
      const next = contents.findFrom(at + 1);
      at = next < contents.messages ? all.nextPresent(contents.sequenceAt(next)) : -1;
    }
    if (!context.isReplayable) {
      integrity.awaited.removeRange(firstSequence, lastSequence);
    }
    return last;
  }

  #decode(object: RemoteObject, encoded: Uint8Array): ObjectIndex | null {
    const contents = ObjectIndex.decode(encoded.slice());
    if (contents?.messages !== object.messages) {
      this.#deps.log.fail(`the index of object ${object.name} is malformed or of a newer release`);
      return null;
    }
    return contents;
  }

  #insert(object: RemoteObject, contents: ObjectIndex, removed: SequenceView): void {
    const { remote, objects } = this;
    const { index } = this.#deps;
    const { firstSequence, lastSequence } = object;
    const old = [...remote.between(firstSequence, lastSequence)];
    const isNew = old[0]?.name !== object.name;
    const from = Math.min(firstSequence, remote.uploadedSequence + 1);
    assert(
      firstSequence <= lastSequence && contents.sequenceAt(0) >= firstSequence,
      "an object's messages are within its range",
    );
    if (isNew) {
      remote.objects.splice(positionOf(remote.objects, firstSequence), old.length, object);
      remote.indexes.add(object, contents);
      remote.uploadedSequence = Math.max(remote.uploadedSequence, lastSequence);
      const start = positionOf(objects, firstSequence);
      const count = old.filter(
        (one) => objects[positionOf(objects, one.firstSequence)] === one,
      ).length;
      for (const replaced of objects.splice(start, count, object)) {
        this.remoteBytes -= replaced.size;
        this.reader.forget(replaced);
      }
      this.remoteBytes += object.size;
      for (const replaced of old) {
        this.#forget(replaced);
      }
    }
    if (lastSequence > index.state.lastSequence) {
      this.#append(object, contents, removed);
    }
    const isSettled = this.#settleErasures(from, lastSequence);
    if (isNew || isSettled) {
      this.saving.changed();
      this.reclaimLost();
      this.dropEmptyFrom(firstSequence);
      this.#uploadedCost = this.#costBelow(remote.uploadedSequence + 1);
      this.retention.reviewSoon();
    }
  }

  /** Makes the object's messages after the store's last sequence present. */
  #append(object: RemoteObject, contents: ObjectIndex, removed: SequenceView): void {
    const { index, log } = this.#deps;
    const { state } = index;
    this.saving.adopted();
    this.remote.appendContents(
      index,
      contents,
      state.lastSequence + 1,
      object.lastSequence,
      removed,
    );
    index.skipTo(object.lastSequence + 1);
    const last = new MessageView();
    contents.describe(contents.messages - 1, last);
    if (last.timeMicros > state.lastTimeMicros) {
      state.lastTimeMicros = last.timeMicros;
      state.lastRestNanos = last.restNanos;
    }
    log.skipAfter(state);
    log.firstSequence = state.firstSequence;
    log.uncountAll();
    this.#giveUpLocalBelow(object.lastSequence + 1);
    this.#tidyLater();
  }

  /**
   * Ends the pending erasures in the range whose messages are in no object. Returns true if there
   * were any.
   */
  #settleErasures(first: number, last: number): boolean {
    const pending = this.#pendingErasures;
    const { size } = pending;
    for (
      let at = pending.nextPresent(first);
      at >= 0 && at <= last;
      at = pending.nextPresent(at + 1)
    ) {
      if (!this.#mayBeInObject(at)) {
        pending.remove(at);
      }
    }
    return pending.size < size;
  }

  #mayBeInObject(sequence: number): boolean {
    const { remote, objects } = this;
    if (sequence > remote.uploadedSequence) {
      return sequence <= this.#deps.index.state.lastSequence;
    }
    const isListed =
      (objects[positionOf(objects, sequence)]?.firstSequence ?? sequence + 1) <= sequence;
    return isListed && attemptRead(() => remote.contains(sequence)) !== false;
  }

  /** An object that may contain a lost message is kept too. */
  #isLive(object: RemoteObject | undefined): boolean {
    const { store, lost } = this.#deps;
    return (
      object !== undefined &&
      (store.nextPresent(object.firstSequence) <= object.lastSequence ||
        (lost.all.size > 0 && lost.all.countBetween(object.firstSequence, object.lastSequence) > 0))
    );
  }

  #listObjects(): void {
    for (const object of this.objects.filter((one) => !this.#isLive(one))) {
      this.reader.forget(object);
    }
    this.objects = this.remote.objects.filter((object) => this.#isLive(object));
    this.remoteBytes = this.objects.reduce((sum, { size }) => sum + size, 0);
    this.#settleErasures(0, this.remote.uploadedSequence);
    if (this.objects.length < this.remote.objects.length) {
      this.#tidyLater();
    }
  }

  #drop(object: RemoteObject): void {
    this.remoteBytes -= object.size;
    this.reader.forget(object);
    this.#settleErasures(object.firstSequence, object.lastSequence);
    this.#tidyLater();
  }

  #forget(object: RemoteObject): void {
    this.remote.indexes.forget(object);
    this.saving.forgotten(object);
  }

  #tidyLater(): void {
    const { context, index } = this.#deps;
    if (!this.#tidying.isRunning && !this.#isClosed) {
      const millis = tidyMillis + Math.floor(index.memoryBytes / indexBytesPerMilli);
      this.#tidying.start(context.deps.timers, millis, () => this.#tidy());
    }
  }

  /**
   * Requests a checkpoint, so that recovery need not repeat the recent adoptions and removals. The
   * objects that were dropped before the previous request leave the catalog. If that checkpoint was
   * not written, a recovery takes longer but has the same result.
   */
  #tidy(): void {
    const { remote } = this;
    const { checkpoints, log } = this.#deps;
    const retired = new Set([...this.#retiring].filter((object) => !this.#isLive(object)));
    const before = remote.objects;
    remote.objects = before.filter((object) => !retired.has(object));
    for (const object of before.filter((one) => retired.has(one))) {
      this.#forget(object);
    }
    this.#retiring = new Set(remote.objects.filter((object) => !this.#isLive(object)));
    this.#listObjects();
    if (retired.size > 0) {
      this.saving.changed();
    }
    this.saving.whenSaved(() => !this.#isClosed && log.failure === null && checkpoints.request());
  }

  #evict(count: number): void {
    const { log, index } = this.#deps;
    const below = log.list.segments[count]?.firstSequence;
    assert(below !== undefined, "the active segment is never evicted");
    assert(
      this.remote.firstUncovered(index, this.remote.firstLocalSequence) >= below,
      "a message loses its local copy only if an object covers it",
    );
    this.saving.evicted(log.takeHead(count));
    this.#giveUpLocalBelow(log.list.segments[0]?.firstSequence ?? 0);
  }

  #giveUpSegmentOf(sequence: number): void {
    const { list } = this.#deps.log;
    if (sequence >= this.remote.firstLocalSequence) {
      const segment = list.segmentOf(sequence);
      const end = segment === null ? list.segments[0]?.firstSequence : list.sequenceAfter(segment);
      this.#giveUpLocalBelow(Math.min(end ?? sequence + 1, this.remote.uploadedSequence + 1));
    }
  }

  #giveUpLocalBelow(sequence: number): void {
    if (sequence > this.remote.firstLocalSequence) {
      this.remote.firstLocalSequence = sequence;
      this.saving.changed();
      this.retention.reviewSoon();
      this.#measure();
      this.#notify();
    }
  }

  #measure(): void {
    this.#remoteCost = this.#costBelow(this.remote.firstLocalSequence);
  }

  /**
   * Estimates the bytes of the messages below a sequence from the counts of the later segments,
   * without reading any.
   */
  #costBelow(sequence: number): number {
    const { index, log } = this.#deps;
    if (sequence <= index.state.firstSequence) {
      return 0;
    }
    const { segments } = log.list;
    let later = 0;
    for (const [at, segment] of segments.entries()) {
      const end = segments[at + 1]?.firstSequence ?? index.state.lastSequence + 1;
      const count = index.countBetween(Math.max(sequence, segment.firstSequence), end - 1);
      later += count === 0 ? 0 : (costOfSegment(segment) * count) / Math.max(count, segment.live);
    }
    return Math.max(0, index.state.bytes - Math.round(later));
  }

  #notify(): void {
    if (!this.#isNotifying) {
      this.#isNotifying = true;
      this.#deps.context.deps.timers.endOfTurn(() => {
        this.#isNotifying = false;
        if (!this.#isClosed) {
          this.#owner.onChanged();
        }
      });
    }
  }
}
