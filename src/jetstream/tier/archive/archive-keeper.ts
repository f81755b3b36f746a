// Keeps a stream's manifest in the bucket up to date, and deletes the objects and manifest files
// that are no longer needed. It runs next to the uploader, for one epoch. A round takes the newest
// state whose messages are all uploaded, writes the pages that changed, waits for the store's sync,
// writes a root, and only then deletes what that root neither lists nor keeps as retired.

import { assert } from "../../../base/assert.ts";
import { messageOrRethrow } from "../../../base/server-error.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Log } from "../../../ports/log.ts";
import type { Archive, RemoteObject } from "../../store/store-tier.ts";
import { objectsPrefix } from "../tiered-storage.ts";
import type { ArchiveListing } from "./archive-listing.ts";
import { registerOwners } from "./archive-owners.ts";
import { ArchiveOwnership, type OwnershipDeps } from "./archive-ownership.ts";
import { ArchiveSweeper, uploaderOf } from "./archive-sweeper.ts";
import { BucketError, BucketRequests } from "./bucket-requests.ts";
import type { ManifestSummary, ManifestWriter } from "./manifest.ts";
import { ManifestPublisher } from "./manifest-publisher.ts";
import { ObjectLedger } from "./object-ledger.ts";
import { writeStopNote } from "./other-uploader.ts";
import { RoundSchedule } from "./round-schedule.ts";
import { SweepListings } from "./sweep-listings.ts";
import { UploadedStates, type UploadedStatesDeps } from "./uploaded-states.ts";

export interface ArchiveKeeperDeps extends OwnershipDeps, UploadedStatesDeps {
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

/**
 * The least time between two rounds after an upload, and after other changes, which retention
 * causes all the time.
 */
const uploadIntervalMillis = 1000;
const changeIntervalMillis = 10_000;
/** The shortest time between manifest writes while local copies wait for one. */
const minIntervalMillis = 100;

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
  readonly #ownership: ArchiveOwnership;
  readonly #publisher: ManifestPublisher;
  readonly #states: UploadedStates;
  readonly #rounds: RoundSchedule;
  readonly #listings: SweepListings;
  /** Null until the takeover. */
  #writer: ManifestWriter | null = null;
  /** `runMillis` of the manifest, minus the monotonic time. */
  #runOffsetMillis: number;
  /** The objects whose deletion was refused. Only sweeps and flushes try them again. */
  readonly #refused: Set<string> = new Set();
  /** The flush that the next round completes, and the one that the running round does. */
  #nextFlush: PromiseWithResolvers<boolean> | null = null;
  #runningFlush: PromiseWithResolvers<boolean> | null = null;
  #isRegistrationDue = true;
  #isDisposed = false;

  constructor(deps: ArchiveKeeperDeps) {
    this.#deps = deps;
    this.#requests = new BucketRequests(deps.tieredStorage.bucket, deps.timers);
    this.#sweeper = new ArchiveSweeper(this.#requests, deps.archive);
    this.#ledger = new ObjectLedger(deps.tier);
    const diverged = (reason?: string): BucketError => this.#diverged(reason);
    this.#ownership = new ArchiveOwnership(deps, this.#requests, diverged);
    this.#publisher = new ManifestPublisher({
      store: deps.store,
      archive: deps.archive,
      clock: deps.clock,
      requests: this.#requests,
      sweeper: this.#sweeper,
      retired: this.#ledger.retired,
      runMillis: (): number => this.#runMillis,
      isStopped: (): boolean => this.#isDisposed,
      diverged,
    });
    this.#runOffsetMillis = -deps.clock.monotonicMillis();
    this.#states = new UploadedStates(deps, deps.archive.epoch === 1);
    this.#rounds = new RoundSchedule(deps, () => this.#start());
    this.#listings = new SweepListings(deps, this.#requests, () => this.#schedule(0));
    this.#schedule(0);
  }

  /** The last root that this keeper has written. */
  get published(): { readonly archive: Archive; readonly summary: ManifestSummary } | null {
    const { root } = this.#publisher;
    return root && { archive: this.#deps.archive, summary: root.summary };
  }

  /** The number of unused objects that may still be in the bucket, apart from the retired ones. */
  get pendingDeletions(): number {
    return Math.max(0, this.#ledger.pendingDeletions) + this.#refused.size;
  }

  get retiredObjects(): number {
    return this.#ledger.retired.size;
  }

  get hasState(): boolean {
    return this.#states.newest !== null;
  }

  /**
   * Whether the manifest cannot do without the backlog, which should therefore be uploaded at once.
   */
  get needsBacklog(): boolean {
    return this.#states.isBehind || this.hasCondemned;
  }

  /**
   * Whether only the manifest keeps an object with an erased message, or a damaged one, from being
   * deleted.
   */
  get hasCondemned(): boolean {
    return this.#ledger.hasCondemned(this.#states.newest?.objects ?? []);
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
    this.#ledger.uploading = `${owner}-${epoch}-${firstSequence}-${attempt}-${this.#ownership.uploaderId}`;
    return this.#ledger.uploading;
  }

  /** Called in the step in which the object in progress has taken the stream's last message. */
  caughtUp(): void {
    this.#states.caughtUp();
  }

  /**
   * The object has been committed, or never will be. `mayExist` is false if no request to write it
   * was sent.
   */
  settled(committed: RemoteObject | null, mayExist: boolean): void {
    if (!mayExist) {
      this.#ledger.uploading = null;
    }
    this.#ledger.settle(committed);
    this.#states.settle(committed);
    if (committed === null && mayExist) {
      this.#listings.expectLateWrites();
    }
    this.#schedule(this.#nextFlush === null ? uploadIntervalMillis : 0);
  }

  /**
   * Lets the manifest list the store's present objects although there is a backlog. The stream may
   * never have had that state, so this is only for what must not wait: an erasure, and an owner's
   * first root.
   */
  skipBacklog(): void {
    this.#states.takeUploaded();
    this.#schedule(0);
  }

  /** Runs a round as soon as possible, if that lets the manifest cover this sequence. */
  publishSoon(sequence: number): void {
    if ((this.#states.newest?.lastSequence ?? 0) >= sequence) {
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
    const { root } = this.#publisher;
    if (root !== null && !this.#isDisposed) {
      await writeStopNote(this.#deps.tieredStorage, this.#deps.archive, root.key);
    }
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#ownership[Symbol.dispose]();
    this.#requests[Symbol.dispose]();
    this.#rounds.close();
    this.#listings.close();
    this.#runningFlush?.resolve(false);
    this.#nextFlush?.resolve(false);
  }

  // --- scheduling

  get #runMillis(): number {
    return Math.floor(this.#deps.clock.monotonicMillis() + this.#runOffsetMillis);
  }

  get #delayMillis(): number {
    return this.#deps.tieredStorage.settings.deletionDelayMillis;
  }

  /** Requests a round, at least `intervalMillis` after the start of the last one. */
  #schedule(intervalMillis: number): void {
    const { settings } = this.#deps.tieredStorage;
    this.#rounds.request(Math.min(intervalMillis, settings.maxUploadDelayMillis));
  }

  #start(): void {
    this.#run().catch((error: unknown) => {
      if (!this.#isDisposed) {
        this.#deps.onBroken(error);
      }
    });
  }

  async #run(): Promise<void> {
    const { log, name } = this.#deps;
    const flush = this.#nextFlush;
    [this.#runningFlush, this.#nextFlush] = [flush, null];
    const result = await this.#round().catch(messageOrRethrow);
    const problem = typeof result === "string" ? result : null;
    this.#runningFlush = null;
    if (this.#isDisposed) {
      return;
    }
    if (problem === null) {
      const expiry = this.#ledger.retired.oldestMillis + this.#delayMillis - this.#runOffsetMillis;
      this.#rounds.succeeded(expiry + 1, changeIntervalMillis);
    } else {
      this.#listings.expectLateWrites();
      this.#rounds.failed();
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
      await this.#publisher.checkOwnRoot();
    }
    const listing = await this.#listings.take();
    const isSweep = listing !== null && typeof listing !== "string";
    if (isSweep) {
      await this.#findLeftovers(writer, listing);
      this.#listings.swept();
      [this.#publisher.isRootDue, this.#isRegistrationDue] = [true, true];
    }
    const isComplete = await this.#update(writer, isSweep);
    if (typeof listing === "string") {
      throw new BucketError("unreachable", listing);
    }
    return isComplete && !this.#listings.isListing;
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
    this.#states.refresh(this.ignoresBacklog);
    const state = this.#states.newest;
    if (state === null) {
      return false;
    }
    // These are read in one step with the state: an object that is due is in no root from now on.
    const due = ledger.review(this.#states.listsInUse, this.#runMillis, this.#delayMillis);
    const isComplete = !this.#states.listsInUse.some((objects) => ledger.hasCondemned(objects));
    await this.#publisher.publish(writer, state);
    if (this.#isRegistrationDue) {
      const uploaders = state.objects.flatMap(({ name }) => uploaderOf(name)?.owner ?? []);
      await registerOwners(this.#requests, this.#deps.archive, new Set(uploaders));
      this.#isRegistrationDue = false;
    }
    this.#deps.onPublished();
    await this.#delete(due);
    return isComplete;
  }

  async #takeOver(): Promise<ManifestWriter> {
    const { writer, former } = await this.#ownership.takeOver();
    if (former !== null) {
      this.#runOffsetMillis = former.runMillis - this.#deps.clock.monotonicMillis();
      this.#ledger.inherit(former.state.objects, former.retired);
      this.#states.inherit(former.state);
    }
    this.#deps.onTakenOver();
    return writer;
  }

  #diverged(reason = "its copy in the bucket has changes that this server lacks"): BucketError {
    this[Symbol.dispose]();
    this.#deps.onDiverged(reason);
    return new BucketError("cancelled", "another server has written the manifest");
  }

  /** A listing only adds candidates. What it lacks is looked up by its key. */
  async #findLeftovers(writer: ManifestWriter, { files, objects }: ArchiveListing): Promise<void> {
    const { archive, tier, onUnlisted } = this.#deps;
    await this.#ownership.checkListed(writer, files);
    await this.#publisher.reviewListed(files);
    const unlisted = new Map(tier.objects.map((object) => [object.name, object]));
    const ledger = this.#ledger;
    for (const name of objects) {
      const uploader = unlisted.delete(name) || ledger.isKept(name) ? null : uploaderOf(name);
      const isEarlier = uploader?.owner === archive.owner && uploader.epoch < archive.epoch;
      if (isEarlier && this.#ownership.isFormerUnknown && !ledger.suspects.has(name)) {
        const span = { firstSequence: 0, lastSequence: this.#ownership.firstLastSequence };
        ledger.retired.add({ name, ...span, retiredMillis: this.#runMillis });
      } else if (uploader !== null) {
        // This owner's other objects belong to a newer leader, or to a server that runs on a copy
        // of the store directory.
        const isOwn = name.endsWith(`-${this.#ownership.uploaderId}`);
        if (isEarlier || uploader.owner !== archive.owner || isOwn) {
          ledger.suspects.add(name);
        }
      }
    }
    onUnlisted([...unlisted.values()]);
  }

  /** A refused deletion delays nothing else. The next sweep finds its file again. */
  async #delete(due: readonly string[]): Promise<void> {
    const { archive, log, name } = this.#deps;
    await this.#publisher.deleteOutdated();
    assert(
      !due.some((one) => this.#ledger.isKept(one)),
      "no object is deleted while it is in use or retired",
    );
    assert(
      !this.#publisher.listsAny(new Set(due)),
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
