// Deletes the manifests and objects of deleted streams in the background. The list of pending
// deletions is a file in the store directory, so it survives an outage of the bucket and a crash.
//
// An entry is "prepared" while it depends on a stream's files: before they are removed, or while a
// restore creates them. After a crash, such an entry is dropped if the stream exists, and carried
// out otherwise.

import { backoffMillis } from "../../../base/backoff.ts";
import { failureOf, messageOrRethrow } from "../../../base/server-error.ts";
import { Timer } from "../../../base/timer.ts";
import { readWhole, replaceFileNow } from "../../../storage/file/atomic-file.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import { configuredName, decode, encode, flag, list, record, text } from "../../codec.ts";
import type { DeletionStatus, PendingDeletions } from "../../store/pending-deletions.ts";
import type { StreamName, TieredStorage } from "../tiered-storage.ts";
import { ArchiveSweeper, firstSweepMillis, maxSweepMillis } from "./archive-sweeper.ts";
import { BucketRequests } from "./bucket-requests.ts";
import type { ManifestLocation } from "./manifest.ts";
import { hasOtherUploader } from "./other-uploader.ts";

/** The account and stream say where its files are stored. */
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
  /** The timer of each entry's next sweep, by owner. */
  readonly #timers: Map<string, Timer> = new Map();
  /** Each entry has at most one sweep here. */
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
  }

  get status(): DeletionStatus {
    const [failure = null] = this.#problems.values();
    const problem = this.#requests === null ? "this server has no tiered_storage block" : failure;
    return { streams: this.#entries.size, problem: this.#entries.size === 0 ? null : problem };
  }

  has(owner: string): boolean {
    return this.#entries.has(owner);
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
    for (const entry of entries ?? []) {
      if (entry.isConfirmed || !keeps(entry)) {
        this.#begin(entry);
      }
    }
    // An entry that was dropped must not come back after the stream has moved to another server.
    if (entries?.some(({ isConfirmed }) => !isConfirmed)) {
      this.#write();
    }
  }

  prepare({ directory, owner }: ManifestLocation, { account, stream }: StreamName): string | null {
    if (!this.#entries.has(owner)) {
      this.#entries.set(owner, { directory, owner, account, stream, isConfirmed: false });
    }
    return this.#save();
  }

  cancel(owner: string): string | null {
    const entry = this.#entries.get(owner);
    this.#entries.delete(owner);
    const failure = this.#save();
    if (failure !== null && entry !== undefined) {
      this.#entries.set(owner, entry);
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
    if (!this.#entries.has(owner)) {
      this.#begin({ directory, owner, account: "", stream: "", isConfirmed: true });
    }
    return this.#save();
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#requests?.[Symbol.dispose]();
    for (const timer of this.#timers.values()) {
      timer.stop();
    }
  }

  #begin(entry: Entry): void {
    this.#entries.set(entry.owner, { ...entry, isConfirmed: true });
    void this.#check(entry, new Timer());
  }

  /**
   * A server that runs on a copy of a store directory must leave the original's objects alone. An
   * operator who releases a copy has decided that it is unused.
   */
  async #check(entry: Entry, timer: Timer): Promise<void> {
    const [storage, requests] = [this.#storage, this.#requests];
    const { owner, account, stream } = entry;
    const isInUse =
      storage !== null &&
      requests !== null &&
      stream !== "" &&
      (await hasOtherUploader(storage, requests, entry).catch(messageOrRethrow));
    if (this.#isDisposed) {
      return;
    }
    if (typeof isInUse === "string") {
      this.#report(entry, isInUse);
      this.#timers.set(owner, timer);
      timer.retry(this.#deps.timers, () => void this.#check(entry, timer));
    } else if (isInUse) {
      this.#deps.log.warn(
        `JetStream stream '${account} > ${stream}' is deleted, but its copy ${owner} stays in the bucket, because another server may be using it`,
      );
      this.#end(owner);
    } else {
      this.#enqueue(entry, timer, 0);
    }
  }

  #enqueue(entry: Entry, timer: Timer, sweeps: number): void {
    const requests = this.#requests;
    if (requests !== null) {
      this.#due.push(() => this.#sweep(requests, entry, timer, sweeps));
      this.#startSweeps();
    }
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
    const again = (): void => this.#enqueue(entry, timer, sweeps + 1);
    this.#timers.set(owner, timer);
    if (typeof result === "string") {
      timer.retry(timers, () => this.#enqueue(entry, timer, sweeps));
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
    this.#problems.delete(owner);
    this.#entries.delete(owner);
    this.#storage?.inquiries.exclusiveOwners.delete(owner);
    this.#save();
  }

  #save(): string | null {
    const reason = this.#isDisposed
      ? "JetStream has stopped"
      : failureOf(() => this.#write())?.message;
    if (reason !== undefined) {
      this.#deps.log.warn(`JetStream cannot record pending deletions from the bucket: ${reason}`);
    }
    return reason ?? null;
  }

  /** Throws DiskError. */
  #write(): void {
    const content = encode(entriesCodec, [...this.#entries.values()]);
    replaceFileNow(this.#deps, this.#directory, fileName, content);
  }
}
