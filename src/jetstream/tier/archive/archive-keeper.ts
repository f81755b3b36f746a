// Keeps a stream's manifest in the bucket up to date, and deletes the objects and manifest files
// that are no longer needed. It runs next to the uploader, for one epoch. A round takes the newest
// state whose messages are all uploaded, writes the pages that changed, waits for the store's sync,
// writes a root, and only then deletes what that root neither lists nor keeps as retired.

import { assert, required } from "../../../base/assert.ts";
import { backoffMillis } from "../../../base/backoff.ts";
import { equalBytes } from "../../../base/bytes.ts";
import { messageOrRethrow } from "../../../base/server-error.ts";
import { Timer } from "../../../base/timer.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Log } from "../../../ports/log.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { Archive, RemoteObject, StoreTier } from "../../store/store-tier.ts";
import { objectsPrefix, type TieredStorage } from "../tiered-storage.ts";
import { type ArchiveListing, listArchive } from "./archive-listing.ts";
import { registerOwners } from "./archive-owners.ts";
import { ArchiveSweeper, firstSweepMillis, maxSweepMillis, uploaderOf } from "./archive-sweeper.ts";
import { readFormerManifest, readMissedManifest, type TakeoverDeps } from "./archive-takeover.ts";
import {
  type ArchivedState,
  captureState,
  isOnlyAppendedTo,
  messagesIn,
  pageOf,
  summaryOfState,
} from "./archived-state.ts";
import { BucketError, BucketRequests } from "./bucket-requests.ts";
import { epochOfFile, type ManifestSummary, ManifestWriter, ownerPrefix } from "./manifest.ts";
import { ObjectLedger } from "./object-ledger.ts";
import { hasOtherUploader, writeObjection, writeStopNote } from "./other-uploader.ts";

export interface ArchiveKeeperDeps {
  readonly tieredStorage: TieredStorage;
  readonly store: MessageStore;
  readonly tier: StoreTier;
  /** The archive's epoch is committed and synced, and belongs to this uploader. */
  readonly archive: Archive;
  /** The stream's current configuration, in its on-disk format. */
  readonly description: () => Uint8Array;
  /**
   * The stream's positions in its mirror or sources after its last message. Null if it has none, or
   * does not know them yet.
   */
  readonly origins: () => Uint8Array | null;
  /**
   * Whether a state may end at any message, although the oldest messages have been removed since,
   * or have not.
   */
  readonly mayEndAnywhere: (isHeadRemoved: boolean) => boolean;
  /** Whether a replica still has the messages of the stream's newest object. */
  readonly hasNewestObject: () => Promise<boolean>;
  /** Resolves to true once a quorum has confirmed this server as the leader. */
  readonly confirmLeadership: () => Promise<boolean>;
  readonly timers: Timers;
  readonly clock: Clock;
  readonly log: Log;
  /** "account > stream", for the log. */
  readonly name: string;
  /**
   * Called when another server writes this owner's manifest; the keeper then stops. Unless
   * that server is a newer leader, one of the two runs on a copy of the store directory, and the
   * stream must continue with a new owner.
   */
  readonly onDiverged: (reason: string) => void;
  /**
   * Called once, when the bucket is known to be the stream's, and to contain no newer manifest of
   * its owner.
   */
  readonly onTakenOver: () => void;
  /** Called after each root. */
  readonly onPublished: () => void;
  /** Called with the store's objects that a listing did not show. */
  readonly onUnlisted: (objects: readonly RemoteObject[]) => void;
  /** Called with an exception that is not a failure of the bucket. */
  readonly onBroken: (error: unknown) => void;
}

interface WrittenPage {
  readonly key: string;
  readonly objects: readonly RemoteObject[];
  /** The number of messages that were present in the objects. */
  readonly messages: number;
  readonly isFull: boolean;
}

interface Written {
  readonly key: string;
  readonly summary: ManifestSummary;
  readonly pages: readonly WrittenPage[];
  /** The keys of all its pages, including those of retired objects. */
  readonly pageKeys: readonly string[];
}

const maxPageObjects = 256;
/**
 * The least time between two rounds after an upload, and after other changes, which retention
 * causes all the time.
 */
const uploadIntervalMillis = 1000;
const changeIntervalMillis = 10_000;
/** The shortest time between manifest writes while local copies wait for one. */
const minIntervalMillis = 100;
/**
 * A sweep collects about this many outdated manifest files. They pile up in a bucket that refuses
 * deletions.
 */
const maxOutdatedFiles = 65_536;
/** A round waits this long for a sweep's listing. A slower one is left to a later round. */
const maxListingWaitMillis = 2000;
const noBytes: Uint8Array = new Uint8Array(0);

export class ArchiveKeeper implements Disposable {
  /** Why the last round failed, or null if it succeeded. */
  problem: string | null = null;
  /** Why the bucket has refused to delete objects that are due, or null. */
  refusal: string | null = null;
  /** True while tiered storage is disabled, so that the backlog will never be uploaded. */
  ignoresBacklog = false;
  readonly #deps: ArchiveKeeperDeps;
  readonly #requests: BucketRequests;
  readonly #sweeper: ArchiveSweeper;
  readonly #ledger: ObjectLedger;
  readonly #retry = new Timer();
  readonly #firstLastSequence: number;
  /**
   * Ends the names of this keeper's objects, and identifies its inquiry. Servers that start from
   * copies of one store directory have the same owner and epoch.
   */
  readonly #uploaderId: string;
  #writer: ManifestWriter | null = null;
  #written: Written | null = null;
  /** The newest state whose messages are all uploaded. Null until one is known. */
  #state: ArchivedState | null = null;
  /** The state that the object in progress completes. */
  #captured: ArchivedState | null = null;
  /** Whether `#state` lacks messages that the stream had at the time. */
  #isInexact = false;
  /** The newest root of an earlier epoch that has been compared with the store. */
  #formerRoot = "";
  /**
   * True if the earlier manifest could not be read, so that any unknown object may be a retired
   * one.
   */
  #isFormerUnknown = false;
  /** `runMillis` of the manifest, minus the monotonic time. */
  #runOffsetMillis: number;
  /** The objects whose deletion was refused. Only sweeps and flushes try them again. */
  readonly #refused: Set<string> = new Set();
  /** The keys of manifest files to delete once this epoch has a root. */
  readonly #outdated: Set<string> = new Set();
  /** The keys of the written pages that have vanished from the bucket. */
  readonly #lostPages: Set<string> = new Set();
  /** The flush that the next round completes, and the one that the running round does. */
  #nextFlush: PromiseWithResolvers<boolean> | null = null;
  #runningFlush: PromiseWithResolvers<boolean> | null = null;
  #isRunning = false;
  #lastRoundMillis = Number.NEGATIVE_INFINITY;
  #dueMillis = Number.POSITIVE_INFINITY;
  readonly #timer = new Timer();
  readonly #sweepTimer = new Timer();
  /** The sweeps since late writes were last expected. */
  #sweeps = 0;
  #isSweepDue = true;
  /** The listing of the sweep in progress. `result` is the reason if it has failed. */
  #listing: { result: ArchiveListing | string | null } | null = null;
  /** Objects to inquiries about this owner, from the start of the takeover. */
  #watch: Disposable | null = null;
  /**
   * Set by a sweep, and by a root whose write has failed: that root may exist, and must be
   * superseded before its files are deleted.
   */
  #isRootDue = true;
  #isRegistrationDue = true;
  #isDisposed = false;

  constructor(deps: ArchiveKeeperDeps) {
    this.#deps = deps;
    this.#requests = new BucketRequests(deps.tieredStorage.bucket, deps.timers);
    this.#sweeper = new ArchiveSweeper(this.#requests, deps.archive);
    this.#ledger = new ObjectLedger(deps.tier);
    this.#firstLastSequence = deps.store.state.lastSequence;
    this.#uploaderId = deps.tieredStorage.newId();
    this.#runOffsetMillis = -deps.clock.monotonicMillis();
    if (deps.archive.epoch === 1 && deps.tier.uploadedSequence === 0) {
      this.#state = this.#capture(0, noBytes);
    }
    this.#sweepLater(0);
    this.#schedule(0);
  }

  /** The last root that this keeper has written. */
  get published(): { readonly archive: Archive; readonly summary: ManifestSummary } | null {
    return this.#written && { archive: this.#deps.archive, summary: this.#written.summary };
  }

  /** The number of unused objects that may still be in the bucket, apart from the retired ones. */
  get pendingDeletions(): number {
    return Math.max(0, this.#ledger.pendingDeletions) + this.#refused.size;
  }

  get retiredObjects(): number {
    return this.#ledger.retired.size;
  }

  get hasState(): boolean {
    return this.#state !== null;
  }

  /**
   * Whether the manifest cannot do without the backlog, which should therefore be uploaded at once.
   */
  get needsBacklog(): boolean {
    const state = this.#state;
    return (
      state === null ||
      state.lastSequence < this.#deps.tier.uploadedSequence ||
      this.#isInexact ||
      this.hasCondemned
    );
  }

  /**
   * Whether only the manifest keeps an object with an erased message, or a damaged one, from being
   * deleted.
   */
  get hasCondemned(): boolean {
    return this.#ledger.hasCondemned(this.#state?.objects ?? []);
  }

  /** The objects, the configuration or the removed messages have changed. */
  changed(): void {
    this.#schedule(changeIntervalMillis);
  }

  erased(sequence: number): void {
    this.#ledger.erased(sequence);
    this.#schedule(uploadIntervalMillis);
  }

  /** The object is damaged, so it is not retired after its replacement. */
  condemn(object: RemoteObject): void {
    this.#ledger.condemn(object);
  }

  /**
   * Starts an upload, and returns its object's name. `attempt` is unique within the epoch.
   * `settled` must follow.
   */
  uploading(firstSequence: number, attempt: number): string {
    const { owner, epoch } = this.#deps.archive;
    assert(this.#ledger.uploading === null, "an uploader writes one object at a time");
    this.#ledger.uploading = `${owner}-${epoch}-${firstSequence}-${attempt}-${this.#uploaderId}`;
    return this.#ledger.uploading;
  }

  /** Called in the step in which the object in progress has taken the stream's last message. */
  caughtUp(): void {
    this.#captured = this.#captureNow();
  }

  /**
   * The object has been committed, or never will be. `mayExist` is false if no request to write it
   * was sent.
   */
  settled(committed: RemoteObject | null, mayExist: boolean): void {
    const captured = this.#captured;
    this.#captured = null;
    if (!mayExist) {
      this.#ledger.uploading = null;
    }
    this.#ledger.settle(committed);
    if (committed !== null && captured !== null) {
      this.#state = { ...captured, objects: [...captured.objects, committed] };
      this.#isInexact = false;
    } else if (committed !== null) {
      this.#extendState();
    } else if (mayExist) {
      this.#expectLateWrites();
    }
    this.#schedule(this.#nextFlush === null ? uploadIntervalMillis : 0);
  }

  /**
   * Lets the manifest list the store's present objects although there is a backlog. The stream may
   * never have had that state, so this is only for what must not wait: an erasure, and an owner's
   * first root.
   */
  skipBacklog(): void {
    this.#takeUploaded();
    this.#schedule(0);
  }

  #takeUploaded(): void {
    const { store, tier } = this.#deps;
    const last = Math.max(
      tier.uploadedSequence,
      store.state.firstSequence - 1,
      this.#state?.lastSequence ?? 0,
    );
    this.#state = this.#capture(last, this.#state?.origins ?? noBytes);
    this.#isInexact = true;
  }

  /** Runs a round as soon as possible, if that lets the manifest cover this sequence. */
  publishSoon(sequence: number): void {
    if ((this.#state?.lastSequence ?? 0) >= sequence) {
      this.#schedule(minIntervalMillis);
    }
  }

  /**
   * Runs a round as soon as possible. Resolves to true when a root is written and all objects that
   * are due, or contain erased messages, are deleted.
   */
  flush(): Promise<boolean> {
    if (this.#isDisposed) {
      return Promise.resolve(false);
    }
    this.#nextFlush ??= Promise.withResolvers();
    this.#schedule(0);
    return this.#nextFlush.promise;
  }

  /** Tells the next uploader that it need not wait for this one to object. Never rejects. */
  async announceStop(): Promise<void> {
    if (this.#written !== null && !this.#isDisposed) {
      await writeStopNote(this.#deps.tieredStorage, this.#deps.archive, this.#written.key);
    }
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#watch?.[Symbol.dispose]();
    this.#requests[Symbol.dispose]();
    this.#retry.stop();
    this.#timer.close();
    this.#sweepTimer.close();
    this.#runningFlush?.resolve(false);
    this.#nextFlush?.resolve(false);
  }

  // --- states

  get #runMillis(): number {
    return Math.floor(this.#deps.clock.monotonicMillis() + this.#runOffsetMillis);
  }

  get #delayMillis(): number {
    return this.#deps.tieredStorage.settings.deletionDelayMillis;
  }

  get #listsInUse(): readonly (readonly RemoteObject[])[] {
    return [this.#state?.objects ?? [], this.#captured?.objects ?? []];
  }

  #capture(lastSequence: number, origins: Uint8Array): ArchivedState {
    const { store, description } = this.#deps;
    return captureState(store, lastSequence, { description: description(), origins });
  }

  /**
   * Returns null while other replicas are asked for damaged messages, which the state would declare
   * removed.
   */
  #captureNow(): ArchivedState | null {
    const { store, origins } = this.#deps;
    return (store.integrity?.awaited.size ?? 0) > 0
      ? null
      : this.#capture(store.state.lastSequence, origins() ?? this.#state?.origins ?? noBytes);
  }

  /** Takes the stream's present state if it has no backlog. */
  #refreshState(): void {
    const { store, tier } = this.#deps;
    const hasBacklog = store.nextPresent(tier.uploadedSequence + 1) <= store.state.lastSequence;
    const current = hasBacklog || this.#captured !== null ? null : this.#captureNow();
    if (current !== null) {
      this.#state = current;
      this.#isInexact = false;
    } else if (this.ignoresBacklog && this.#captured === null) {
      this.#takeUploaded();
    }
  }

  /**
   * While a large backlog is uploaded, the manifest of a stream that only grows follows each
   * object.
   */
  #extendState(): void {
    const { store, tier, mayEndAnywhere } = this.#deps;
    const state = this.#state;
    if (
      state !== null &&
      state.lastSequence < tier.uploadedSequence &&
      mayEndAnywhere(state.messages > 0 && store.state.firstSequence > state.firstSequence) &&
      isOnlyAppendedTo(state, store)
    ) {
      this.#state = this.#capture(tier.uploadedSequence, state.origins);
    }
  }

  // --- scheduling

  /** Requests a round, at least `intervalMillis` after the start of the last one. */
  #schedule(intervalMillis: number): void {
    const { settings } = this.#deps.tieredStorage;
    this.#scheduleAt(
      this.#lastRoundMillis + Math.min(intervalMillis, settings.maxUploadDelayMillis),
    );
  }

  #scheduleAt(dueMillis: number): void {
    if (dueMillis < this.#dueMillis) {
      this.#dueMillis = dueMillis;
      this.#arm();
    }
  }

  #arm(): void {
    this.#timer.stop();
    const isBusy = this.#isRunning || this.#retry.isRunning || this.#isDisposed;
    if (!isBusy && this.#dueMillis < Number.POSITIVE_INFINITY) {
      const delay = Math.max(0, this.#dueMillis - this.#deps.clock.monotonicMillis());
      this.#timer.start(this.#deps.timers, Math.min(delay, maxSweepMillis), () => this.#start());
    }
  }

  #expectLateWrites(): void {
    if (this.#sweeps > 0) {
      this.#sweepLater(0);
    }
  }

  #sweepLater(sweeps: number): void {
    this.#sweeps = sweeps;
    const millis = backoffMillis(firstSweepMillis, maxSweepMillis, sweeps);
    this.#sweepTimer.start(this.#deps.timers, millis, () => {
      this.#isSweepDue = true;
      this.#sweepLater(sweeps + 1);
      this.#schedule(0);
    });
  }

  #start(): void {
    this.#run().catch((error: unknown) => {
      if (!this.#isDisposed) {
        this.#deps.onBroken(error);
      }
    });
  }

  async #run(): Promise<void> {
    const { clock, log, name } = this.#deps;
    const flush = this.#nextFlush;
    [this.#runningFlush, this.#nextFlush, this.#isRunning] = [flush, null, true];
    this.#lastRoundMillis = clock.monotonicMillis();
    this.#dueMillis = Number.POSITIVE_INFINITY;
    const result = await this.#round().catch(messageOrRethrow);
    const problem = typeof result === "string" ? result : null;
    [this.#runningFlush, this.#isRunning] = [null, false];
    if (this.#isDisposed) {
      return;
    }
    if (problem === null) {
      this.#retry.succeeded();
      const expiry = this.#ledger.retired.oldestMillis + this.#delayMillis - this.#runOffsetMillis;
      this.#scheduleAt(Math.max(expiry + 1, this.#lastRoundMillis + changeIntervalMillis));
      this.#arm();
    } else {
      this.#expectLateWrites();
      this.#retry.retry(this.#deps.timers, () => this.#start());
    }
    if (problem !== null && this.problem === null) {
      log.warn(`JetStream stream '${name}' cannot update its manifest in the bucket: ${problem}`);
    }
    this.problem = problem;
    if (flush !== null && result === false) {
      // The flush ends with the round that follows the upload of the backlog.
      void this.#laterFlush().then(flush.resolve);
    } else {
      flush?.resolve(problem === null && this.#refused.size === 0);
    }
  }

  #laterFlush(): Promise<boolean> {
    this.#nextFlush ??= Promise.withResolvers();
    return this.#nextFlush.promise;
  }

  // --- one round

  /**
   * Resolves to false if the manifest still lacks a root, or lists a condemned object, because
   * there is a backlog, or if a sweep is still listing the archive.
   */
  async #round(): Promise<boolean> {
    const writer = this.#writer ?? (await this.#takeOver());
    this.#writer = writer;
    // While reads are refused, each round would otherwise leave its pages behind.
    if (this.problem !== null) {
      await this.#checkOwnRoot();
    }
    const listing = await this.#takeListing();
    const isSweep = listing !== null && typeof listing !== "string";
    if (isSweep) {
      await this.#findLeftovers(writer, listing);
      [this.#isSweepDue, this.#isRootDue, this.#isRegistrationDue] = [false, true, true];
    }
    const isComplete = await this.#update(writer, isSweep);
    if (typeof listing === "string") {
      throw new BucketError("unreachable", listing);
    }
    return isComplete && this.#listing === null;
  }

  /** Begins a listing if a sweep is due. Returns null unless one has ended. */
  async #takeListing(): Promise<ArchiveListing | string | null> {
    if (this.#isSweepDue && this.#listing === null) {
      const listing: { result: ArchiveListing | string | null } = { result: null };
      this.#listing = listing;
      const ended = listArchive(this.#requests, this.#deps.archive, maxOutdatedFiles)
        .catch(messageOrRethrow)
        .then((found) => {
          listing.result = found;
        }, this.#deps.onBroken);
      await this.#requests.until<void>((timers, done) => {
        void ended.then(done);
        return timers.after(maxListingWaitMillis, done);
      });
      if (listing.result === null) {
        void ended.then(() => this.#schedule(0));
      }
    }
    const result = this.#listing?.result ?? null;
    this.#listing = result === null ? this.#listing : null;
    return result;
  }

  /** Writes the manifest, and deletes what it no longer needs. Resolves as `#round` does. */
  async #update(writer: ManifestWriter, isSweep: boolean): Promise<boolean> {
    const ledger = this.#ledger;
    if (isSweep || this.#runningFlush !== null) {
      for (const name of this.#refused) {
        ledger.suspects.add(name);
      }
      this.#refused.clear();
    }
    this.#refreshState();
    const state = this.#state;
    if (state === null) {
      return false;
    }
    // These are read in one step with the state: an object that is due is in no root from now on.
    const due = ledger.review(this.#listsInUse, this.#runMillis, this.#delayMillis);
    const isComplete = !this.#listsInUse.some((objects) => ledger.hasCondemned(objects));
    await this.#publish(writer, state);
    if (this.#isRegistrationDue) {
      const uploaders = state.objects.flatMap(({ name }) => uploaderOf(name)?.owner ?? []);
      await registerOwners(this.#requests, this.#deps.archive, new Set(uploaders));
      this.#isRegistrationDue = false;
    }
    this.#deps.onPublished();
    await this.#delete(due);
    return isComplete;
  }

  get #takeoverDeps(): TakeoverDeps {
    const { tieredStorage, archive, store } = this.#deps;
    const sealer = tieredStorage.sealerOf(archive, "none");
    return {
      requests: this.#requests,
      archive,
      sealer,
      store,
      lastSequence: this.#firstLastSequence,
    };
  }

  /**
   * Continues from the manifest in the bucket, which must describe an earlier state of this store.
   */
  async #takeOver(): Promise<ManifestWriter> {
    const { archive, tier, tieredStorage, clock, hasNewestObject, onTakenOver } = this.#deps;
    const deps = this.#takeoverDeps;
    let former = await readFormerManifest(deps);
    const { inquiries } = tieredStorage;
    // Of two servers that ask at the same time, each must get the other's objection.
    if (!this.#isDisposed) {
      this.#watch ??= inquiries.watch(this.#deps.timers, archive.owner, (id) => this.#object(id));
    }
    const isExclusive = former.kind === "none" || inquiries.exclusiveOwners.has(archive.owner);
    if (former.kind !== "ahead" && !isExclusive) {
      if (await hasOtherUploader(tieredStorage, this.#requests, archive, this.#uploaderId)) {
        throw this.#diverged("another server may be using its copy in the bucket");
      }
      // An uploader that has begun meanwhile could not object yet.
      former = await readFormerManifest(deps);
    }
    if (former.kind === "ahead") {
      throw this.#diverged();
    }
    // After a start with the wrong url, new objects must not go to a different place than the only
    // copy of the older ones.
    if (
      former.kind === "none" &&
      archive.epoch > 1 &&
      tier.objects.length > 0 &&
      (await this.#requests.directories(archive.directory)).length === 0 &&
      !(await hasNewestObject())
    ) {
      throw new BucketError(
        "missing",
        `the stream's earlier objects are not in ${tieredStorage.url}; correct the url, or copy ${archive.directory} there`,
      );
    }
    this.#isFormerUnknown = former.kind === "unlisted" || former.kind === "damaged";
    if (former.kind === "found") {
      this.#formerRoot = former.key;
      this.#runOffsetMillis = former.runMillis - clock.monotonicMillis();
      this.#ledger.inherit(former.state.objects, former.retired);
      this.#state ??= former.state;
    }
    inquiries.exclusiveOwners.add(archive.owner);
    onTakenOver();
    return new ManifestWriter(this.#requests, archive, deps.sealer);
  }

  /** A leader that is cut off from its cluster must not object to its own successor. */
  async #object(id: string): Promise<boolean> {
    if (id === this.#uploaderId) {
      return true;
    }
    const { archive, confirmLeadership } = this.#deps;
    const write = (): Promise<void> => writeObjection(this.#requests, archive, id);
    return (await confirmLeadership()) && (await write().catch(() => false)) !== false;
  }

  async #checkOwnRoot(): Promise<void> {
    if (this.#written !== null && !(await this.#requests.exists(this.#written.key))) {
      throw this.#diverged();
    }
  }

  #diverged(reason = "its copy in the bucket has changes that this server lacks"): BucketError {
    this[Symbol.dispose]();
    this.#deps.onDiverged(reason);
    return new BucketError("cancelled", "another server has written the manifest");
  }

  /** A listing only adds candidates. What it lacks is looked up by its key. */
  async #findLeftovers(writer: ManifestWriter, { files, objects }: ArchiveListing): Promise<void> {
    const { archive, tier, onUnlisted } = this.#deps;
    await this.#findOutdatedFiles(writer, files);
    const unlisted = new Map(tier.objects.map((object) => [object.name, object]));
    const ledger = this.#ledger;
    for (const name of objects) {
      const uploader = unlisted.delete(name) || ledger.isKept(name) ? null : uploaderOf(name);
      const isEarlier = uploader?.owner === archive.owner && uploader.epoch < archive.epoch;
      if (isEarlier && this.#isFormerUnknown && !ledger.suspects.has(name)) {
        const span = { firstSequence: 0, lastSequence: this.#firstLastSequence };
        ledger.retired.add({ name, ...span, retiredMillis: this.#runMillis });
      } else if (uploader !== null) {
        // This owner's other objects belong to a newer leader, or to a server that runs on a copy
        // of the store directory.
        const isOwn = name.endsWith(`-${this.#uploaderId}`);
        if (isEarlier || uploader.owner !== archive.owner || isOwn) {
          ledger.suspects.add(name);
        }
      }
    }
    onUnlisted([...unlisted.values()]);
  }

  async #findOutdatedFiles(writer: ManifestWriter, files: readonly string[]): Promise<void> {
    const { archive } = this.#deps;
    const prefix = ownerPrefix(archive);
    const unlisted = new Set(this.#written?.pageKeys);
    const outdated: string[] = [];
    let formerRoot = this.#formerRoot;
    for (const name of files) {
      // A server that started at the same time from a copy of the store directory has written it.
      if (writer.isAhead(name)) {
        throw this.#diverged();
      }
      const [key, epoch] = [`${prefix}${name}`, epochOfFile(name) ?? Number.POSITIVE_INFINITY];
      const isCurrent = unlisted.delete(key) || key === this.#written?.key;
      if (epoch <= archive.epoch && !isCurrent) {
        outdated.push(key);
      }
      if (epoch < archive.epoch && name.startsWith("root-") && key > formerRoot) {
        formerRoot = key;
      }
    }
    if (formerRoot !== this.#formerRoot) {
      if ((await readMissedManifest(this.#takeoverDeps, formerRoot)).kind === "ahead") {
        throw this.#diverged();
      }
      this.#formerRoot = formerRoot;
    }
    for (const key of unlisted) {
      if (!(await this.#requests.exists(key))) {
        this.#lostPages.add(key);
        this.#ledger.retired.forgetPage(key);
      }
    }
    for (const key of outdated) {
      this.#outdated.add(key);
    }
  }

  /** Writes a root for the state, unless the last one says the same. */
  async #publish(writer: ManifestWriter, state: ArchivedState): Promise<void> {
    const summary = summaryOfState(state, Math.floor(this.#deps.clock.wallMillis()));
    const retiredKeys = await this.#ledger.retired.write(writer, (key) => this.#outdated.add(key));
    const pages = await this.#writePages(writer, state);
    const listingKeys = pages.map(({ key }) => key);
    const pageKeys = [...listingKeys, ...retiredKeys];
    const former = this.#written;
    const isSame =
      former !== null &&
      pageKeys.length === former.pageKeys.length &&
      pageKeys.every((key, at) => key === former.pageKeys[at]) &&
      summary.lastSequence === former.summary.lastSequence &&
      summary.firstSequence === former.summary.firstSequence &&
      equalBytes(summary.origins, former.summary.origins) &&
      equalBytes(summary.description, former.summary.description);
    await this.#synced();
    if (isSame && !this.#isRootDue) {
      return;
    }
    await this.#checkOwnRoot();
    assert(
      summary.lastSequence >= (former?.summary.lastSequence ?? 0),
      "a manifest never returns to an earlier state",
    );
    const runMillis = this.#runMillis;
    this.#isRootDue = true;
    const root = await writer.writeRoot(summary, listingKeys, { retiredKeys, runMillis });
    this.#written = { key: root, summary, pages, pageKeys };
    this.#isRootDue = false;
    this.#lostPages.clear();
    for (const old of former === null ? [] : [former.key, ...former.pageKeys]) {
      this.#outdated.add(old);
    }
    for (const current of pageKeys) {
      this.#outdated.delete(current);
    }
  }

  /**
   * Reuses each page whose objects and messages are unchanged, and writes new pages for the objects
   * between those.
   */
  async #writePages(writer: ManifestWriter, state: ArchivedState): Promise<readonly WrittenPage[]> {
    const { objects } = state;
    const former = new Map(this.#written?.pages.map((page) => [page.objects[0]?.name, page]));
    const reusableAt = (at: number): WrittenPage | null => {
      const page = former.get(objects[at]?.name);
      const isIntact =
        page?.objects.every(({ name }, offset) => objects[at + offset]?.name === name) === true &&
        (page.isFull || at + page.objects.length === objects.length) &&
        !this.#lostPages.has(page.key) &&
        page.messages === messagesIn(state, page.objects);
      return isIntact ? page : null;
    };
    const pages: WrittenPage[] = [];
    for (let at = 0; at < objects.length;) {
      let page = reusableAt(at);
      if (page === null) {
        let end = at + 1;
        while (end < objects.length && end - at < maxPageObjects && reusableAt(end) === null) {
          end++;
        }
        const content = pageOf(state, objects.slice(at, end));
        const messages = messagesIn(state, content.objects);
        // Only the last page takes further objects.
        const isFull = at + content.objects.length < objects.length;
        page = { key: await writer.writePage(content), objects: content.objects, messages, isFull };
        this.#outdated.add(page.key);
      }
      pages.push(page);
      at += page.objects.length;
    }
    return pages;
  }

  /**
   * After a crash, an unsynced change may be undone, and the objects that it dropped are needed
   * again.
   */
  async #synced(): Promise<void> {
    const { store } = this.#deps;
    if (!this.#isDisposed && store.failure === null) {
      await new Promise<void>((resolve) => store.whenSynced(resolve));
    }
    if (store.failure !== null) {
      throw new BucketError("cancelled", "the stream's storage has failed");
    }
  }

  /** A refused deletion delays nothing else. The next sweep finds its file again. */
  async #delete(due: readonly string[]): Promise<void> {
    const { archive, log, name } = this.#deps;
    const root = required(this.#written, "files are deleted only after a root is written");
    assert(
      ![root.key, ...root.pageKeys].some((key) => this.#outdated.has(key)),
      "no file of the current manifest is deleted",
    );
    const outdated = [...this.#outdated].sort();
    for (const kind of ["root-", "page-"]) {
      const prefix = `${ownerPrefix(archive)}${kind}`;
      await this.#sweeper.deleteKeys(outdated.filter((key) => key.startsWith(prefix)));
    }
    this.#outdated.clear();
    assert(
      !due.some((one) => this.#ledger.isKept(one)),
      "no object is deleted while it is in use or retired",
    );
    const names = new Set(due);
    assert(
      names.size === 0 ||
        !root.pages.some(({ objects }) => objects.some((one) => names.has(one.name))),
      "no object is deleted while the current manifest lists it",
    );
    const refused = await this.#sweeper.deleteUnshared(due, this.#ledger.urgent);
    for (const key of refused?.keys ?? []) {
      this.#refused.add(key.slice(objectsPrefix(archive).length));
    }
    for (const one of due) {
      this.#ledger.suspects.delete(one);
      if (!this.#refused.has(one)) {
        this.#ledger.urgent.delete(one);
      }
    }
    if (refused !== null && this.refusal === null) {
      log.warn(
        `JetStream stream '${name}': the bucket refuses to delete unused objects, which is tried again later: ${refused.reason}`,
      );
    }
    this.refusal = this.#refused.size === 0 ? null : (refused?.reason ?? this.refusal);
  }
}
