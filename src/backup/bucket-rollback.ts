// Returns a key-value bucket to the values of a point. It writes new revisions, so watchers receive
// them. It deletes the added keys first, so that a flooded bucket has space for the values.
// A bucket with more keys than the table holds is read once or twice for each share of its keys.

import { textOfBytes } from "../base/text.ts";
import { apiErrorCode } from "../client/api-request.ts";
import { eachConcurrently, maxConcurrentRequests } from "../client/concurrency.ts";
import type { ArchiveEntry } from "../formats/archive-reader.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { matches } from "../subjects/overlap.ts";
import { isValidSubject } from "../subjects/subject.ts";
import { type BackupApi, RequestError } from "./backup-api.ts";
import { backupError } from "./backup-deps.ts";
import { type BackupDirectory, type Point, timeText } from "./backup-directory.ts";
import { KeyQueue, KeyTable, keyState } from "./key-table.ts";
import { hashOfValue, type KeyValue, valueIn } from "./key-values.ts";
import { conflict, isFull, KeyWriter } from "./key-writer.ts";
import { readLiveSet } from "./live-sets.ts";
import type { SavedStream } from "./manifest.ts";
import { liveMessages } from "./message-blocks.ts";
import { absenceText, earlierPointAdvice } from "./point-choice.ts";
import { downloadSnapshot } from "./snapshot-download.ts";

/** The deletions are prepared in batches of this many keys. */
const maxBatchKeys = 1024;

interface Pass {
  readonly maxRunning: number;
  readonly mayPurge: boolean;
}

/**
 * A write that finds the bucket full is repeated in the next pass. The other writes of the first
 * pass may free space without a purge, and in the last pass no other write takes the freed space.
 */
const passes: readonly Pass[] = [
  { maxRunning: maxConcurrentRequests, mayPurge: false },
  { maxRunning: maxConcurrentRequests, mayPurge: true },
  { maxRunning: 1, mayPurge: true },
];

/** The keys whose hashes leave `remainder` when they are divided by `divisor`. */
interface Share {
  readonly divisor: number;
  readonly remainder: number;
  readonly areDeletionsDone: boolean;
}

const allKeys: Share = { divisor: 1, remainder: 0, areDeletionsDone: false };

export interface RollbackRequest {
  readonly point: Point;
  readonly bucket: string;
  /** A pattern that selects the keys, or null for all. */
  readonly keyFilter: string | null;
  readonly isDryRun: boolean;
  readonly onKey: (outcome: KeyOutcome) => void;
}

export interface KeyOutcome {
  readonly key: string;
  readonly action: "put" | "delete";
  /** Null if the key was written, or would be. */
  readonly error: string | null;
}

interface KeyChange {
  readonly row: number;
  readonly subject: string;
  /** Null deletes the key. */
  readonly value: KeyValue | null;
}

export const isKeyFilter: (text: string) => boolean = isValidSubject;

/** Returns the number of keys that already have their earlier value. Rejects with ServerError. */
export function rollBackBucket(
  directory: BackupDirectory,
  api: BackupApi,
  request: RollbackRequest,
): Promise<number> {
  return new BucketRollback(directory, api, request).run();
}

class BucketRollback {
  readonly #directory: BackupDirectory;
  readonly #api: BackupApi;
  readonly #request: RollbackRequest;
  readonly #saved: SavedStream;
  readonly #prefix: string;
  readonly #keys: KeyTable = new KeyTable();
  /** The keys that may have to be deleted, with their rows. */
  #added: KeyQueue = new KeyQueue();
  #share: Share = allKeys;
  /** The last sequence of the bucket's first reading. A later message is a concurrent change. */
  #startSequence: number | null = null;
  #bytes = 0;

  constructor(directory: BackupDirectory, api: BackupApi, request: RollbackRequest) {
    this.#directory = directory;
    this.#api = api;
    this.#request = request;
    this.#saved = savedBucket(directory, request);
    this.#prefix = `$KV.${request.bucket}.`;
  }

  async run(): Promise<number> {
    const shares = [allKeys];
    let writer: KeyWriter | null = null;
    let unchanged = 0;
    for (let share = shares.shift(); share !== undefined; share = shares.shift()) {
      const config = await this.#readShare(share);
      if (config === null) {
        shares.unshift(...halvesOf(share));
        continue;
      }
      writer ??= new KeyWriter(this.#api, this.#saved.name, config);
      if (!share.areDeletionsDone) {
        await this.#writeInPasses(writer, () => this.#deletions());
      }
      const { saved, same } = this.#countKeys();
      if (same < saved && shares.some((other) => !other.areDeletionsDone)) {
        shares.push({ ...share, areDeletionsDone: true });
        continue;
      }
      if (same < saved) {
        await this.#writeInPasses(writer, () => this.#puts());
      }
      unchanged += same;
    }
    return unchanged;
  }

  /** Returns the bucket's configuration, or null if the share has too many keys. */
  async #readShare(share: Share): Promise<JsonObject | null> {
    this.#share = share;
    this.#keys.clear();
    // This also finds a damaged file before anything is written.
    this.#readPoint();
    if (this.#keys.isOverfull()) {
      return null;
    }
    const config = await this.#api
      .retrying(() => this.#readBucket())
      .catch((failure: unknown) => {
        throw failure instanceof RequestError && failure.apiCode === apiErrorCode.noStream
          ? backupError(
              `bucket ${this.#request.bucket} does not exist: use backup restore with its stream ${this.#saved.name}`,
            )
          : failure;
      });
    return this.#keys.isOverfull() ? null : config;
  }

  /** Counts the share's keys that have a value in the point, and those that still have it. */
  #countKeys(): { readonly saved: number; readonly same: number } {
    let [saved, same] = [0, 0];
    for (let row = 0; row < this.#keys.size; row++) {
      saved += Number(this.#keys.get(row, "earlier") > 0);
      same += Number(this.#keys.get(row, "state") === keyState.same);
    }
    return { saved, same };
  }

  #savedPages(): Iterable<readonly ArchiveEntry[]> {
    const { packs } = this.#directory;
    return liveMessages(packs, this.#saved, readLiveSet(packs, this.#saved.live));
  }

  /** Returns null for a key that the filter or the share excludes, or if the table is overfull. */
  #rowOf({ name }: ArchiveEntry): number | null {
    const { keyFilter } = this.#request;
    if (
      this.#keys.isOverfull() ||
      (keyFilter !== null && !matches(this.#prefix + keyFilter, textOfBytes(name)))
    ) {
      return null;
    }
    const hash = this.#api.deps.xxh64(name);
    const { divisor, remainder } = this.#share;
    // The table chooses a slot by the low half of the hash.
    return Number(hash >> 32n) % divisor === remainder ? this.#keys.rowOf(hash) : null;
  }

  #readPoint(): void {
    for (const page of this.#savedPages()) {
      for (const message of page) {
        const row = this.#rowOf(message);
        if (row !== null) {
          const value = valueIn(message);
          this.#keys.set(row, "earlier", value === null ? 0 : message.sequence);
          this.#keys.setEarlierHash(row, value === null ? 0n : hashOfValue(this.#api.deps, value));
        }
      }
    }
  }

  /** Returns the bucket's configuration. */
  async #readBucket(): Promise<JsonObject> {
    const stream = this.#saved.name;
    this.#added = new KeyQueue();
    this.#forgetRevisions(() => true);
    let [messages, lastSequence] = [0, 0];
    const onMessage = (message: ArchiveEntry): void => {
      messages++;
      lastSequence = message.sequence;
      this.#compare(message);
    };
    const wanted = { stream, after: 0, hasConsumers: false, onMessage };
    const { config, state, trailer } = await downloadSnapshot(this.#api, wanted);
    if (config["mirror"] !== undefined) {
      throw backupError(`stream ${stream} is a mirror: roll back its origin`);
    }
    if (!(trailer?.isExact ?? messages === state.number("messages", 0))) {
      const description = "the bucket changes faster than it can be read: stop its writers";
      throw this.#api.failure({ code: null, description }, true);
    }
    this.#forgetRevisions((sequence) => trailer?.live.has(sequence) === false);
    this.#startSequence ??= lastSequence;
    return config;
  }

  #forgetRevisions(isRemoved: (sequence: number) => boolean): void {
    for (let row = 0; row < this.#keys.size; row++) {
      if (isRemoved(this.#keys.get(row, "current"))) {
        this.#keys.set(row, "current", 0);
        this.#keys.set(row, "state", keyState.absent);
      }
    }
  }

  #compare(message: ArchiveEntry): void {
    const keys = this.#keys;
    const row = this.#rowOf(message);
    if (row === null) {
      return;
    }
    const value = valueIn(message);
    const wasAbsent = keys.get(row, "earlier") === 0;
    if (wasAbsent && keys.get(row, "current") === 0) {
      this.#added.add({ subject: textOfBytes(message.name), number: row });
    }
    keys.set(row, "current", message.sequence);
    if (value === null) {
      keys.set(row, "state", keyState.absent);
    } else {
      const isSame = !wasAbsent && keys.earlierHash(row) === hashOfValue(this.#api.deps, value);
      keys.set(row, "state", isSame ? keyState.same : keyState.different);
    }
  }

  /** Queues the keys again that a batch has left undeleted. */
  *#deletions(): Generator<readonly KeyChange[]> {
    const added = this.#added;
    const isDue = ({ row }: KeyChange): boolean =>
      this.#keys.get(row, "state") === keyState.different;
    this.#added = new KeyQueue();
    for (let key = added.take(); key !== null;) {
      const batch: KeyChange[] = [];
      for (; key !== null && batch.length < maxBatchKeys; key = added.take()) {
        batch.push({ row: key.number, subject: key.subject, value: null });
      }
      yield batch.filter(isDue);
      for (const { subject, row } of batch.filter(isDue)) {
        this.#added.add({ subject, number: row });
      }
    }
  }

  *#puts(): Generator<readonly KeyChange[]> {
    const keys = this.#keys;
    for (const page of this.#savedPages()) {
      yield page.flatMap((message) => {
        const row = this.#rowOf(message);
        if (row === null || keys.get(row, "earlier") !== message.sequence) {
          return [];
        }
        const state = keys.get(row, "state");
        return state === keyState.same || state === keyState.done
          ? []
          : { row, subject: textOfBytes(message.name), value: valueIn(message) };
      });
    }
  }

  async #writeInPasses(
    writer: KeyWriter,
    batches: () => Iterable<readonly KeyChange[]>,
  ): Promise<void> {
    for (const pass of passes) {
      if (await this.#writeAll(writer, batches(), pass)) {
        return;
      }
    }
  }

  /** Returns false if a write is left for the next pass. */
  async #writeAll(
    writer: KeyWriter,
    batches: Iterable<readonly KeyChange[]>,
    pass: Pass,
  ): Promise<boolean> {
    let isComplete = true;
    for (const batch of batches) {
      const done = await eachConcurrently(batch, pass.maxRunning, (change) =>
        this.#write(writer, change, pass),
      );
      isComplete &&= !done.includes(false);
      this.#api.deps.progress(`rolling back ${this.#request.bucket}`, this.#bytes);
    }
    return isComplete;
  }

  /** Returns false if the write is left for the next pass. */
  async #write(
    writer: KeyWriter,
    { row, subject, value }: KeyChange,
    pass: Pass,
  ): Promise<boolean> {
    const isKey = subject.startsWith(this.#prefix);
    let error = isKey ? null : "it is not a key of the bucket";
    if (isKey && !this.#request.isDryRun) {
      const write = { subject, value, expected: this.#keys.get(row, "current") };
      const isNewer = write.expected > (this.#startSequence ?? 0);
      const failure = isNewer ? conflict : await writer.write(write, pass.mayPurge);
      this.#keys.set(row, "current", write.expected);
      if (failure !== null && isFull(failure) && pass !== passes.at(-1)) {
        return false;
      }
      error = failure?.description ?? null;
    }
    this.#keys.set(row, "state", keyState.done);
    this.#bytes += subject.length + (value?.payload.length ?? 0);
    const key = isKey ? subject.slice(this.#prefix.length) : subject;
    this.#request.onKey({ key, action: value === null ? "delete" : "put", error });
    return true;
  }
}

function halvesOf(share: Share): readonly Share[] {
  const { divisor, remainder } = share;
  return [0, divisor].map((offset) => ({
    ...share,
    divisor: 2 * divisor,
    remainder: remainder + offset,
  }));
}

function savedBucket(directory: BackupDirectory, { point, bucket }: RollbackRequest): SavedStream {
  const name = `KV_${bucket}`;
  const { streams: all } = directory.read(point);
  const saved = all.find((stream) => stream.name === name);
  if (saved === undefined) {
    throw backupError(
      bucket.startsWith("KV_") && all.some((stream) => stream.name === bucket)
        ? `rollback takes the name of the bucket, which is ${bucket.slice("KV_".length)}`
        : absenceText(directory, point, name),
    );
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
