// Finds the streams of an account in the bucket, and keeps what the API requests about them share:
// the bounded set of running tasks, and the restores that clients can ask about.

import { utf8Text } from "../../../base/bytes.ts";
import { messageOrRethrow } from "../../../base/server-error.ts";
import { TimerSet } from "../../../base/timer.ts";
import { decodeText, plainText, shape, timeNanos } from "../../../formats/json-kinds.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { PendingDeletions } from "../../store/pending-deletions.ts";
import type { Archive } from "../../store/store-tier.ts";
import type { StreamLocation } from "../../store/stores.ts";
import {
  accountPrefix,
  isForkOf,
  isSuccessorOf,
  nameOfSegment,
  streamPrefix,
  type TieredStorage,
} from "../tiered-storage.ts";
import { markerKey, namedOwners, unlistedRootProblem } from "./archive-owners.ts";
import type { RestoreProgress } from "./archive-restore.ts";
import { BucketError, BucketRequests, inParallel } from "./bucket-requests.ts";
import {
  deletedKey,
  isMarkedDeleted,
  type ManifestLocation,
  type ManifestRoot,
  type ManifestSummary,
  summaryOf,
  withRoot,
} from "./manifest.ts";

/**
 * One owner's manifest. A stream has several if it was restored, or was created again after its
 * servers were lost.
 */
export interface StreamCopy extends ManifestLocation {
  /** A stream that was restored under another name stays in the directory of its source. */
  readonly stream: string;
  /** Or the reason why it cannot be read. */
  readonly summary: ManifestSummary | string;
  /** Null if the summary, or the configuration in it, cannot be read. */
  readonly createdNanos: bigint | null;
  /** The archive's key, in the form that has opened the summary. */
  readonly wrappedKey: Uint8Array;
  /** Whether another copy has continued this one after the loss of its server. */
  readonly isSuperseded: boolean;
  /** Whether the stream was deleted, and the copy only waits for `deletion_delay`. */
  readonly isDeleted: boolean;
  /** Whether the bucket has the deletion's marker, so no other server was found to use the copy. */
  readonly isMarked: boolean;
}

type Opened = Pick<StreamCopy, "summary" | "wrappedKey">;

export interface CopyPage {
  readonly copies: readonly StreamCopy[];
  /** The `after` of the next page, or null. */
  readonly next: string | null;
}

export interface RestoreJob extends StreamLocation {
  readonly progress: RestoreProgress;
  /** Resolves to the reason for a failure, or to null. */
  readonly ended: Promise<string | null>;
}

const maxTasks = 64;
/**
 * Servers look for other histories and lost copies of this many streams at a time, which leaves
 * tasks for the API.
 */
const maxSearches = 8;
/**
 * A client waits for these tasks and nothing repeats them, so their requests outlast about 20
 * seconds of errors.
 */
const maxPatientAttempts = 15;
const streamsPerPage = 64;
/** How long the result of a restore is kept for its client. */
const resultMillis = 60_000;

/** The fields of a stored configuration that identify its stream. */
const identityKind = shape("description", {
  created: timeNanos,
  config: shape("config", { name: plainText }),
});

export class ArchiveCatalog implements Disposable {
  readonly tieredStorage: TieredStorage;
  readonly deletions: PendingDeletions;
  readonly #timers: Timers;
  readonly #tasks: Set<BucketRequests> = new Set();
  /** By the restored stream's owner. */
  readonly #restores: Map<string, RestoreJob> = new Map();
  readonly #expiries = new TimerSet();
  /** Each search waits for the previous one of its lane. */
  readonly #searches: Promise<unknown>[] = [];
  #isDisposed = false;

  constructor(tieredStorage: TieredStorage, deletions: PendingDeletions, timers: Timers) {
    this.tieredStorage = tieredStorage;
    this.deletions = deletions;
    this.#timers = timers;
  }

  get isDisposed(): boolean {
    return this.#isDisposed;
  }

  /** Runs a task that ends when JetStream stops. Rejects with BucketError if there are too many. */
  async run<T>(task: (requests: BucketRequests) => Promise<T>): Promise<T> {
    if (this.#isDisposed || this.#tasks.size >= maxTasks) {
      throw new BucketError(
        "cancelled",
        "the server cannot take further requests for the bucket now",
      );
    }
    using requests = new BucketRequests(
      this.tieredStorage.bucket,
      this.#timers,
      maxPatientAttempts,
    );
    this.#tasks.add(requests);
    try {
      return await task(requests);
    } finally {
      this.#tasks.delete(requests);
    }
  }

  /** Rejects with BucketError. */
  list(account: string, after: string): Promise<CopyPage> {
    return this.run(async (requests) => {
      const segments = await requests.directories(accountPrefix(account));
      const rest = segments.filter((segment) => segment > after).sort();
      const page = rest.slice(0, streamsPerPage);
      const find = (segment: string): Promise<readonly StreamCopy[]> =>
        this.#copiesUnder(requests, { account, stream: nameOfSegment(segment) });
      const copies = (await Array.fromAsync(inParallel(page, find))).flat();
      return { copies, next: rest.length > page.length ? (page.at(-1) ?? null) : null };
    });
  }

  /**
   * Searches the stream's own directory. Unless `isSought` accepts a copy there, it also searches
   * the account's other directories for copies that were restored under this name. Rejects with
   * BucketError.
   */
  copiesOf(
    { account, stream }: StreamLocation,
    isSought: (copy: StreamCopy) => boolean,
  ): Promise<readonly StreamCopy[]> {
    return this.run(async (requests) => {
      const find = async (name: string): Promise<readonly StreamCopy[]> =>
        (await this.#copiesUnder(requests, { account, stream: name })).filter(
          (copy) => copy.stream === stream,
        );
      const near = await find(stream);
      if (near.some(isSought)) {
        return near;
      }
      const names = (await requests.directories(accountPrefix(account))).map(nameOfSegment);
      const others = names.filter((name) => name !== stream);
      return [near, ...(await Array.fromAsync(inParallel(others, find)))].flat();
    });
  }

  /**
   * Returns the forks of a running stream, and the earlier streams of its name that have messages
   * and were not deleted. A deleted fork counts, because its server may never remove it.
   * Rejects with BucketError.
   */
  otherHistories(location: StreamLocation, own: Archive): Promise<readonly StreamCopy[]> {
    const { stream } = location;
    const isEarlier = (copy: StreamCopy): boolean =>
      copy.stream === stream &&
      !copy.isDeleted &&
      (typeof copy.summary === "string" || copy.summary.messages > 0);
    const search = async (requests: BucketRequests): Promise<readonly StreamCopy[]> => {
      const isFork = (owner: string): boolean => isForkOf(own.owner, owner);
      const found = [await this.#copiesIn(requests, stream, own.directory, isFork)];
      // A stream that is often deleted and created again leaves an archive each time.
      const deleted = this.deletions.delayedArchives;
      for (const directory of await archivesUnder(requests, location)) {
        if (directory !== own.directory && !deleted.has(directory)) {
          found.push((await this.#copiesIn(requests, stream, directory)).filter(isEarlier));
        }
      }
      return found.flat();
    };
    return this.inTurn(() => this.run(search));
  }

  /** Runs work that the server begins by itself, for a few streams at a time. */
  inTurn<T>(work: () => Promise<T>): Promise<T> {
    const before = this.#searches.length < maxSearches ? undefined : this.#searches.shift();
    const result = Promise.resolve(before).then(work);
    this.#searches.push(result.catch(() => undefined));
    return result;
  }

  addRestore(owner: string, job: RestoreJob): void {
    this.#restores.set(owner, job);
    void job.ended.then(() => {
      this.#expiries.add(this.#timers, resultMillis, () => this.#restores.delete(owner));
    });
  }

  restoreOf({ account, stream }: StreamLocation, owner: string): RestoreJob | null {
    const job = this.#restores.get(owner);
    return job?.account === account && job.stream === stream ? job : null;
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#expiries.close();
    for (const resource of [...this.#tasks]) {
      resource[Symbol.dispose]();
    }
  }

  async #copiesUnder(requests: BucketRequests, location: StreamLocation): Promise<StreamCopy[]> {
    const directories = await archivesUnder(requests, location);
    const find = (directory: string): Promise<StreamCopy[]> =>
      this.#copiesIn(requests, location.stream, directory);
    return (await Array.fromAsync(inParallel(directories, find))).flat();
  }

  /** `stream` is the name under which the archive is stored. */
  async #copiesIn(
    requests: BucketRequests,
    stream: string,
    directory: string,
    isWanted: (owner: string) => boolean = () => true,
  ): Promise<StreamCopy[]> {
    const roots = new Map<string, ManifestRoot | string>();
    const [deleted, marked] = [new Set<string>(), new Set<string>()];
    for (const owner of await namedOwners(requests, { directory })) {
      const [at, state] = [{ directory, owner }, this.deletions.stateOf(owner)];
      const root = isWanted(owner) && state !== "unusable" ? await rootAt(requests, at) : null;
      if (root !== null) {
        roots.set(owner, root);
        if (await hasDeletedMarker(requests, at, root)) {
          marked.add(owner);
        }
        if (state === "unmarked" || marked.has(owner)) {
          deleted.add(owner);
        }
      }
    }
    const keys = [...roots.values()].flatMap((root) =>
      typeof root === "string" ? [] : [root.wrappedKey],
    );
    const opened = [...roots].map(([owner, root]) => ({
      owner,
      ...this.#open(directory, root, keys),
    }));
    const writtenMillis = ({ summary }: Opened): number =>
      typeof summary === "string" ? Number.NaN : summary.writtenMillis;
    return opened.map((copy) => {
      const { summary } = copy;
      const text = typeof summary === "string" ? "" : utf8Text(summary.description);
      const decoded = decodeText(text, identityKind);
      const { created, config } = decoded.ok ? decoded.value : identityKind.zero;
      const isSuperseded = opened.some(
        (other) =>
          isSuccessorOf(other.owner, copy.owner) && writtenMillis(other) >= writtenMillis(copy),
      );
      return {
        ...copy,
        directory,
        stream: config.name || stream,
        createdNanos: created,
        isSuperseded,
        isDeleted: deleted.has(copy.owner),
        isMarked: marked.has(copy.owner),
      };
    });
  }

  /**
   * The owners of an archive share its data key, so a copy that has missed a key rotation opens
   * with the root of one that has not.
   */
  #open(directory: string, root: ManifestRoot | string, keys: readonly Uint8Array[]): Opened {
    if (typeof root === "string") {
      return { summary: root, wrappedKey: new Uint8Array(0) };
    }
    let reason = "";
    for (const wrappedKey of [root.wrappedKey, ...keys]) {
      try {
        const sealer = this.tieredStorage.sealerOf({ directory, wrappedKey }, "none");
        return { summary: summaryOf(root, sealer), wrappedKey };
      } catch (failure) {
        reason ||= messageOrRethrow(failure);
      }
    }
    return { summary: reason, wrappedKey: root.wrappedKey };
  }
}

async function archivesUnder(
  requests: BucketRequests,
  location: StreamLocation,
): Promise<readonly string[]> {
  const prefix = streamPrefix(location);
  return (await requests.directories(prefix)).map((id) => `${prefix}${id}/`);
}

function hasDeletedMarker(
  requests: BucketRequests,
  at: ManifestLocation,
  root: ManifestRoot | string,
): Promise<boolean> {
  return typeof root === "string"
    ? isMarkedDeleted(requests, at)
    : requests.exists(deletedKey(at, root.epoch));
}

/**
 * Returns the reason if the root is damaged or no listing shows it, and null if the owner has none.
 */
async function rootAt(
  requests: BucketRequests,
  at: ManifestLocation,
): Promise<ManifestRoot | string | null> {
  const current = (): Promise<ManifestRoot | null> => withRoot(requests, at, (root) => root);
  try {
    const root = await current();
    // The marker is written after the first root, and is deleted before the last one.
    return root !== null || !(await requests.exists(markerKey(at)))
      ? root
      : ((await current()) ?? unlistedRootProblem(at));
  } catch (failure) {
    if (failure instanceof BucketError && failure.code === "damaged") {
      return failure.message;
    }
    throw failure;
  }
}
