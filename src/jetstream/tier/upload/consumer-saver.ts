// Saves a tiered stream's durable consumers in the bucket while this server is its uploader. A
// saved position is never ahead of the messages that a restore gets: a restored consumer may
// receive a message again, but it skips none that was not acknowledged.

import { equalBytes } from "../../../base/bytes.ts";
import type { Gradual } from "../../../base/gradual.ts";
import type { JobQueue } from "../../../base/scheduler.ts";
import { messageOrRethrow } from "../../../base/server-error.ts";
import type { Archive } from "../../store/store-tier.ts";
import type { StreamCore } from "../../stream/stream-core.ts";
import { BucketError, BucketRequests } from "../archive/bucket-requests.ts";
import {
  type ConsumerReading,
  consumerFileKey,
  consumerFileKeys,
  type SavedConsumer,
  writeConsumerFile,
} from "../archive/consumer-files.ts";
import type { ManifestSummary } from "../archive/manifest.ts";
import type { TieredStorage } from "../tiered-storage.ts";

/**
 * The pause between two saves, unless `max_upload_delay` is shorter, and its minimum for each
 * consumer.
 */
const saveIntervalMillis = 10_000;
const saveMillisPerConsumer = 5;
/** Files that a timeout or a refused deletion has left behind are looked for at this interval. */
const leftoverSearchMillis = 3_600_000;

interface Published {
  readonly archive: Archive;
  readonly summary: ManifestSummary;
}

export interface ConsumerSaverDeps {
  readonly stream: StreamCore;
  readonly storage: TieredStorage;
  readonly longWork: JobQueue;
  readonly consumers: () => readonly ConsumerReading[];
  /** The latest root of this uploader, or null before its first one. */
  readonly published: () => Published | null;
}

interface Positions {
  readonly consumers: readonly SavedConsumer[];
  /** The positions may be saved once a root reaches this sequence. */
  readonly lastSequence: number;
}

export class ConsumerSaver implements Disposable {
  /** Why the last save failed, or null. */
  problem: string | null = null;
  readonly #deps: ConsumerSaverDeps;
  readonly #requests: BucketRequests;
  /** The content of the current file. Null while that is unknown. */
  #saved: readonly SavedConsumer[] | null = null;
  /** The root that was the latest when the current file was last written or looked up. */
  #checkedAt: ManifestSummary | null = null;
  /** Positions that wait for a root. */
  #waiting: Positions | null = null;
  #serial = 0;
  #dueMillis = 0;
  #searchMillis = 0;
  #running: Promise<void> | null = null;
  #isDisposed = false;

  constructor(deps: ConsumerSaverDeps) {
    this.#deps = deps;
    this.#requests = new BucketRequests(deps.storage.bucket, deps.stream.timers);
  }

  /** Called about once a second. */
  tick(): void {
    if (this.#deps.stream.clock.monotonicMillis() >= this.#dueMillis) {
      void this.#saveOnce();
    }
  }

  /** Saves the current positions. Never rejects. */
  async flush(): Promise<void> {
    await this.#running;
    await this.#saveOnce();
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#requests[Symbol.dispose]();
  }

  #saveOnce(): Promise<void> {
    const { stream, published } = this.#deps;
    const root = this.#isDisposed ? null : published();
    if (root !== null) {
      this.#running ??= this.#save(root)
        .then(() => null, messageOrRethrow)
        .then((problem) => this.#report(problem))
        .catch((error: unknown) => stream.halt(error))
        .finally(() => {
          this.#running = null;
        });
    }
    return this.#running ?? Promise.resolve();
  }

  #report(reason: string | null): void {
    const { log, account, name } = this.#deps.stream;
    const problem = reason && `cannot save the stream's consumers: ${reason}`;
    if (problem !== null && this.problem === null && !this.#isDisposed) {
      log.warn(`JetStream stream '${account} > ${name}': ${problem}`);
    }
    this.problem = problem;
  }

  async #save({ archive, summary }: Published): Promise<void> {
    const { stream, storage, longWork } = this.#deps;
    const durable = this.#deps.consumers();
    const interval = Math.min(saveIntervalMillis, storage.settings.maxUploadDelayMillis);
    this.#dueMillis =
      stream.clock.monotonicMillis() + Math.max(interval, durable.length * saveMillisPerConsumer);
    const consumers = await longWork.resultOf("upload", this.#positionsFor(summary, durable));
    const former = consumerFileKey(archive, this.#serial);
    if (consumers === null || (this.#isSaved(consumers) && (await this.#isKept(former, summary)))) {
      return;
    }
    const key = consumerFileKey(archive, ++this.#serial);
    // A write that fails may take effect nevertheless.
    this.#saved = null;
    // A stream that has never had a durable consumer needs no file.
    const isNeeded =
      consumers.length > 0 ||
      this.#serial > 1 ||
      (await consumerFileKeys(this.#requests, archive)).length > 0;
    if (isNeeded) {
      await writeConsumerFile(this.#requests, key, storage.sealerOf(archive, "s2"), consumers);
    }
    [this.#saved, this.#checkedAt] = [consumers, summary];
    if (isNeeded) {
      await this.#deleteAll(async () => (this.#serial > 1 ? [former] : []));
      this.#searchLeftovers(archive, key);
    }
  }

  /**
   * No save waits for the listing, which is slow among the delete markers of a versioned bucket.
   */
  #searchLeftovers(archive: Archive, current: string): void {
    const { stream } = this.#deps;
    const now = stream.clock.monotonicMillis();
    if (now >= this.#searchMillis) {
      this.#searchMillis = now + leftoverSearchMillis;
      const older = async (): Promise<readonly string[]> =>
        (await consumerFileKeys(this.#requests, archive)).filter((one) => one < current);
      this.#deleteAll(older).catch((error: unknown) => stream.halt(error));
    }
  }

  /**
   * Returns the positions that fit the root, or null if there are none yet. Current positions fit
   * unless messages of the root have been removed since: a consumer may have passed those without
   * receiving them, because newer messages replaced them.
   */
  *#positionsFor(
    { firstSequence, lastSequence, messages }: ManifestSummary,
    durable: readonly ConsumerReading[],
  ): Gradual<readonly SavedConsumer[] | null> {
    const { store } = this.#deps.stream;
    const consumers: SavedConsumer[] = [];
    for (const read of durable) {
      if (this.#isDisposed) {
        return null;
      }
      consumers.push(read(store.state.lastSequence));
      yield;
    }
    const current = { consumers, lastSequence: store.state.lastSequence };
    const isIntact = (): boolean =>
      store.index.countBetween(firstSequence, lastSequence) === messages;
    if (this.#isDisposed || current.lastSequence <= lastSequence) {
      this.#waiting = null;
      return this.#isDisposed ? null : consumers;
    }
    const ready = this.#waiting?.lastSequence ?? Number.POSITIVE_INFINITY;
    const waited = ready <= lastSequence ? (this.#waiting?.consumers ?? null) : null;
    if (waited !== null || this.#waiting === null) {
      this.#waiting = current;
    }
    const limited: SavedConsumer[] = [];
    for (const read of durable) {
      if (this.#isDisposed || !isIntact()) {
        return waited;
      }
      limited.push(read(lastSequence));
      yield;
    }
    this.#waiting = current;
    return limited;
  }

  #isSaved(consumers: readonly SavedConsumer[]): boolean {
    return (
      this.#saved?.length === consumers.length &&
      this.#saved.every(({ name, created, record }, at) => {
        const other = consumers[at];
        return (
          other?.name === name && other.created === created && equalBytes(other.record, record)
        );
      })
    );
  }

  /**
   * Looks the file up once for each root, which is at least once an hour. Rejects with BucketError.
   */
  async #isKept(key: string, root: ManifestSummary): Promise<boolean> {
    const isDue = root !== this.#checkedAt && this.#saved?.length !== 0;
    if (isDue && !(await this.#requests.exists(key))) {
      return false;
    }
    this.#checkedAt = root;
    return true;
  }

  /** A file that cannot be deleted does no harm. */
  async #deleteAll(find: () => Promise<readonly string[]>): Promise<void> {
    try {
      for (const key of await find()) {
        await this.#requests.delete(key);
      }
    } catch (failure) {
      if (!(failure instanceof BucketError)) {
        throw failure;
      }
    }
  }
}
