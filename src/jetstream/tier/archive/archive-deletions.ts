// Deletes the manifests and objects of deleted streams in the background, after `deletion_delay`.
// The list of pending deletions is a file in the store directory, so it survives an outage of the
// bucket and a crash.
//
// An entry is "prepared" while it depends on a stream's files: before they are removed, or while a
// restore creates them. After a crash, such an entry is dropped if the stream exists, and carried
// out otherwise.

import { required } from "../../../base/assert.ts";
import { backoffMillis } from "../../../base/backoff.ts";
import { failureOf, messageOrRethrow } from "../../../base/server-error.ts";
import { Timer } from "../../../base/timer.ts";
import { readWhole, replaceFileNow } from "../../../storage/file/atomic-file.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import { configuredName, decode, encode, flag, list, record, text } from "../../codec.ts";
import type { DeletionStatus, PendingDeletions } from "../../store/pending-deletions.ts";
import type { CatalogEntry } from "../local/tier-catalog.ts";
import type { StreamName, TieredStorage } from "../tiered-storage.ts";
import {
  ArchiveSweeper,
  firstSweepMillis,
  maxSweepMillis,
  type Refused,
} from "./archive-sweeper.ts";
import { BucketRequests } from "./bucket-requests.ts";
import { erasuresOf, finishErasures, isContinued, markDeleted } from "./deleted-copy.ts";
import { type Delay, DeletionDelays } from "./deletion-delays.ts";
import type { ManifestLocation } from "./manifest.ts";
import { hasOtherUploader } from "./other-uploader.ts";

/** The account and stream say where its files are stored. They are empty for a released copy. */
interface Entry extends ManifestLocation, StreamName {
  readonly isConfirmed: boolean;
}

const fileName = ".deletions";
/** An entry ends with the sweep that follows a pause of this length. */
const lastSweepMillis = 16 * firstSweepMillis;
const maxRunningSweeps = 4;

const entriesCodec = list(
  record<Entry>({
    directory: text(),
    owner: text(),
    account: configuredName,
    stream: text(),
    isConfirmed: flag,
  }),
);

export class ArchiveDeletions implements PendingDeletions, Disposable {
  readonly #deps: LogDeps;
  readonly #directory: string;
  /** Null on a server without `tiered_storage`, which only records deletions. */
  readonly #storage: TieredStorage | null;
  readonly #requests: BucketRequests | null;
  /** By owner. */
  readonly #entries: Map<string, Entry> = new Map();
  readonly #delays: DeletionDelays;
  /** The owners whose entries have nothing to do until their timer fires or their delay ends. */
  readonly #waiting: Set<string> = new Set();
  /** The timer of each entry's next attempt or sweep, by owner. */
  readonly #timers: Map<string, Timer> = new Map();
  /** Each entry has at most one task here. */
  readonly #due: (() => Promise<void>)[] = [];
  /** Why each entry's latest sweep has failed, by owner. */
  readonly #problems: Map<string, string> = new Map();
  #running = 0;
  #isDisposed = false;

  constructor(deps: LogDeps, directory: string, storage: TieredStorage | null) {
    this.#deps = deps;
    this.#directory = directory;
    this.#storage = storage;
    this.#requests = storage && new BucketRequests(storage.bucket, deps.timers);
    this.#delays = new DeletionDelays({
      deps,
      directory,
      delayMillis: () => storage?.settings.deletionDelayMillis ?? 0,
      onOver: (owner) => this.#resume(owner),
      onUnsaved: () => this.#save(() => this.#delays.write()),
    });
  }

  get status(): DeletionStatus {
    const [failure = null] = this.#problems.values();
    const problem = this.#requests === null ? "this server has no tiered_storage block" : failure;
    return { streams: this.#entries.size, problem: this.#entries.size === 0 ? null : problem };
  }

  get delayedArchives(): ReadonlySet<string> {
    const delayed = this.#entries.values().filter(({ owner }) => !this.#delays.of(owner).isOver);
    return new Set(delayed.map(({ directory }) => directory));
  }

  stateOf(owner: string): "unmarked" | "unusable" | null {
    const entry = this.#entries.get(owner);
    if (entry === undefined) {
      return null;
    }
    const { isOver, isMarked } = this.#delays.of(owner);
    if (isOver || !entry.isConfirmed) {
      return "unusable";
    }
    return isMarked ? null : "unmarked";
  }

  /**
   * Reads the list at startup, and resumes the deletions. For a prepared entry, `keeps` returns
   * whether the stream exists, and otherwise removes what is left of its files.
   */
  recover(keeps: (files: StreamName) => boolean): void {
    const path = `${this.#directory}/${fileName}`;
    if (!this.#deps.disk.exists(path)) {
      return;
    }
    const content = readWhole(this.#deps, path);
    const entries = content && decode(entriesCodec, content);
    if (entries === null) {
      this.#deps.log.error(
        `JetStream: ${path} is damaged, so deleted streams may remain in the bucket: find them with the tier list command`,
      );
    }
    const pending = (entries ?? []).filter((entry) => entry.isConfirmed || !keeps(entry));
    this.#delays.recover(new Set(pending.map(({ owner }) => owner)));
    for (const entry of pending) {
      this.#begin(entry);
    }
    // An entry that was dropped must not come back after the stream has moved to another server.
    if (entries?.some(({ isConfirmed }) => !isConfirmed)) {
      this.#write();
    }
  }

  /** `catalog` is that of a deleted stream. Without one, the deletion does not wait. */
  prepare(
    { directory, owner }: ManifestLocation,
    { account, stream }: StreamName,
    catalog: CatalogEntry | null = null,
  ): string | null {
    if (!this.#entries.has(owner)) {
      this.#entries.set(owner, { directory, owner, account, stream, isConfirmed: false });
      const hasUploaded = this.#storage?.inquiries.exclusiveOwners.has(owner) === true;
      this.#delays.of(owner, {
        isOver: catalog === null,
        ownEpoch: hasUploaded ? (catalog?.archive?.epoch ?? 0) : 0,
        erasures: catalog && erasuresOf(catalog),
      });
    }
    return this.#save();
  }

  cancel(owner: string): string | null {
    const entry = this.#entries.get(owner);
    this.#entries.delete(owner);
    const failure = this.#save();
    if (failure !== null && entry !== undefined) {
      this.#entries.set(owner, entry);
    } else {
      this.#delays.remove(owner);
      this.#save(() => this.#delays.write());
    }
    return failure;
  }

  confirm(owner: string): void {
    const entry = this.#entries.get(owner);
    if (entry?.isConfirmed === false && !this.#isDisposed) {
      this.#begin(entry);
      this.#save();
    }
  }

  release({ directory, owner }: ManifestLocation): string | null {
    const released = { directory, owner, account: "", stream: "", isConfirmed: true };
    this.#delays.skip(this.#delays.of(owner));
    if (!this.#entries.has(owner)) {
      this.#begin(released);
    } else {
      this.#entries.set(owner, released);
      this.#resume(owner);
    }
    return this.#save();
  }

  [Symbol.dispose](): void {
    this.#delays[Symbol.dispose]();
    this.#isDisposed = true;
    this.#requests?.[Symbol.dispose]();
    for (const timer of this.#timers.values()) {
      timer.stop();
    }
  }

  #begin(entry: Entry): void {
    const { owner } = entry;
    this.#entries.set(owner, { ...entry, isConfirmed: true });
    if (this.#storage !== null) {
      this.#delays.start(this.#delays.of(owner, { isOver: entry.stream === "" }));
      this.#timers.set(owner, new Timer());
      void this.#advance(owner, 0);
    }
  }

  /** An entry that is busy notices the end of its delay by itself. */
  #resume(owner: string, refusals = 0): void {
    if (this.#waiting.delete(owner)) {
      this.#timers.get(owner)?.stop();
      void this.#advance(owner, refusals);
    }
  }

  /**
   * Marks the copy as deleted, waits, or begins the sweeps. A server that runs on a copy of a store
   * directory must leave the original's objects alone. An operator who releases a copy has decided
   * that it is unused.
   */
  async #advance(owner: string, refusals: number): Promise<void> {
    const storage = required(this.#storage, "deletions begin only with tiered storage");
    const requests = required(this.#requests, "tiered storage has a bucket");
    const entry = required(this.#entries.get(owner), "only its own task ends a deletion");
    const timer = required(this.#timers.get(owner), "a deletion that has begun has a timer");
    const delay = this.#delays.of(owner);
    if (delay.isMarked && delay.erasures === null && !delay.isOver) {
      this.#waiting.add(owner);
      return;
    }
    const findUser = async (): Promise<boolean> =>
      (delay.isMarked && (await isContinued(requests, entry))) ||
      (await hasOtherUploader(storage, requests, entry));
    const isInUse = entry.stream !== "" && (await findUser().catch(messageOrRethrow));
    if (this.#isDisposed) {
      return;
    }
    if (typeof isInUse === "string") {
      this.#report(entry, isInUse);
      this.#waiting.add(owner);
      timer.retry(this.#deps.timers, () => this.#resume(owner, refusals));
    } else if (isInUse) {
      this.#deps.log.warn(
        `JetStream stream '${entry.account} > ${entry.stream}' is deleted, but its copy ${owner} stays in the bucket, because another server may be using it`,
      );
      this.#end(owner);
    } else if (delay.isOver) {
      this.#enqueue(() => this.#sweep(requests, entry, timer, 0));
    } else {
      this.#enqueue(async () => {
        const marking = this.#mark(storage, requests, entry, delay);
        this.#afterMarking(entry, timer, await marking.catch(messageOrRethrow), refusals);
      });
    }
  }

  /**
   * Resolves to the erased objects that the bucket has refused to delete. Rejects with BucketError.
   */
  async #mark(
    storage: TieredStorage,
    requests: BucketRequests,
    entry: Entry,
    delay: Delay,
  ): Promise<Refused | null> {
    if (!delay.isMarked) {
      const rootEpoch = await markDeleted(requests, entry, delay.ownEpoch);
      if (rootEpoch === null) {
        // No store relies on objects that no manifest lists.
        this.#delays.skip(delay);
        return null;
      }
      if (rootEpoch < delay.ownEpoch) {
        // An original could continue in that epoch without making the marker lapse.
        storage.inquiries.exclusiveOwners.delete(entry.owner);
      }
      delay.isMarked = true;
    }
    const refused =
      delay.erasures && (await finishErasures(storage, requests, entry, delay.erasures));
    delay.erasures = refused === null ? null : delay.erasures;
    this.#delays.changed();
    return refused;
  }

  #afterMarking(
    entry: Entry,
    timer: Timer,
    result: Refused | string | null,
    refusals: number,
  ): void {
    const { timers } = this.#deps;
    const { owner } = entry;
    if (this.#isDisposed) {
      return;
    }
    this.#report(entry, typeof result === "string" ? result : (result?.reason ?? null));
    this.#waiting.add(owner);
    if (result === null || this.#delays.of(owner).isOver) {
      timer.succeeded();
      this.#resume(owner);
    } else if (typeof result === "string") {
      timer.retry(timers, () => this.#resume(owner, refusals));
    } else {
      const pauseMillis = backoffMillis(firstSweepMillis, maxSweepMillis, refusals);
      timer.start(timers, pauseMillis, () => this.#resume(owner, refusals + 1));
    }
  }

  #enqueue(task: () => Promise<void>): void {
    this.#due.push(task);
    this.#startSweeps();
  }

  #startSweeps(): void {
    while (this.#running < maxRunningSweeps && this.#due.length > 0 && !this.#isDisposed) {
      this.#running++;
      void this.#due
        .shift()?.()
        .then(() => {
          this.#running--;
          this.#startSweeps();
        });
    }
  }

  /** `sweeps` counts the earlier sweeps that did not fail. */
  async #sweep(
    requests: BucketRequests,
    entry: Entry,
    timer: Timer,
    sweeps: number,
  ): Promise<void> {
    const { timers } = this.#deps;
    const { owner } = entry;
    const sweeper = new ArchiveSweeper(requests, entry);
    const result = await sweeper.deleteOwner().catch(messageOrRethrow);
    const problem = typeof result === "string" ? result : (result?.reason ?? null);
    if (this.#isDisposed) {
      return;
    }
    this.#report(entry, problem);
    const pauseMillis = backoffMillis(firstSweepMillis, maxSweepMillis, sweeps);
    const sweep = (count: number): void =>
      this.#enqueue(() => this.#sweep(requests, entry, timer, count));
    const again = (): void => sweep(sweeps + 1);
    if (typeof result === "string") {
      timer.retry(timers, () => sweep(sweeps));
    } else if (result !== null) {
      // A retention lock lasts for days, so a refusal is not repeated as quickly as a failure.
      timer.start(timers, pauseMillis, again);
    } else if (pauseMillis <= lastSweepMillis) {
      timer.succeeded();
      timer.start(timers, pauseMillis, again);
    } else {
      this.#end(owner);
    }
  }

  #report({ owner, directory }: Entry, problem: string | null): void {
    if (problem !== null && this.#problems.size === 0) {
      this.#deps.log.warn(
        `JetStream cannot yet delete ${directory} from the bucket, and keeps trying: ${problem}`,
      );
    }
    if (problem === null) {
      this.#problems.delete(owner);
    } else {
      this.#problems.set(owner, problem);
    }
  }

  #end(owner: string): void {
    this.#timers.delete(owner);
    this.#delays.remove(owner);
    this.#problems.delete(owner);
    this.#entries.delete(owner);
    this.#storage?.inquiries.exclusiveOwners.delete(owner);
    this.#save();
  }

  #save(write: () => void = () => this.#write()): string | null {
    const reason = this.#isDisposed ? "JetStream has stopped" : failureOf(write)?.message;
    if (reason !== undefined) {
      this.#deps.log.warn(`JetStream cannot record pending deletions from the bucket: ${reason}`);
    }
    return reason ?? null;
  }

  /** Throws DiskError. */
  #write(): void {
    this.#delays.write();
    const content = encode(entriesCodec, [...this.#entries.values()]);
    replaceFileNow(this.#deps, this.#directory, fileName, content);
  }
}
