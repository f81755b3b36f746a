// Creates a point. It copies the bulk of the data first. It then pauses the retention of every
// queue and reads all consumers, and only then takes each stream's last increment. A job that a
// saved consumer has finished is thus in the next stream, and any other job is still in its own.

import { fieldsIn } from "../client/account-survey.ts";
import { apiErrorCode } from "../client/api-request.ts";
import { eachConcurrently } from "../client/concurrency.ts";
import { type BackupApi, type ListedStream, RequestError } from "./backup-api.ts";
import { backupError, DamagedFileError } from "./backup-deps.ts";
import type { BackupDirectory, Point } from "./backup-directory.ts";
import { isWhole, type Manifest, type SavedStream } from "./manifest.ts";
import { downloadSnapshot, type Snapshot } from "./snapshot-download.ts";
import { StreamCopier } from "./stream-copy.ts";
import { copiesBeforeOrigins } from "./stream-order.ts";

/** Larger increments are copied before the retention is paused. */
const maxPausedBytes: number = 8 * 1024 * 1024;
/** Larger increments are copied one at a time, so that none starves another on a slow link. */
const maxConcurrentBytes: number = 128 * 1024;
const maxConcurrentStreams = 8;
/** A change of leader ends a pause, and all streams are then read again. */
const maxPauseAttempts = 3;

export interface CreatedPoint {
  readonly point: Point;
  readonly manifest: Manifest;
  readonly storedBytes: number;
  /** The reason, by the name of each stream that could not be read. */
  readonly failures: ReadonlyMap<string, string>;
}

/**
 * `selection` has names or comma-separated lists, and is empty for all streams. Rejects with
 * ServerError if no point was created.
 */
export function createPoint(
  directory: BackupDirectory,
  api: BackupApi,
  selection: readonly string[],
): Promise<CreatedPoint> {
  return new PointCreation(directory, api, selection).run();
}

class PointCreation {
  readonly #directory: BackupDirectory;
  readonly #api: BackupApi;
  readonly #selection: readonly string[];
  readonly #copier: StreamCopier;
  /** The copies that can be continued, from earlier points and then from this one. */
  readonly #bases: Map<string, SavedStream> = new Map();
  readonly #saved: Map<string, SavedStream> = new Map();
  readonly #failures: Map<string, string> = new Map();

  constructor(directory: BackupDirectory, api: BackupApi, selection: readonly string[]) {
    this.#directory = directory;
    this.#api = api;
    this.#selection = selection;
    this.#copier = new StreamCopier(api, directory.packs);
  }

  async run(): Promise<CreatedPoint> {
    const { packs, deps } = this.#directory;
    const points = this.#directory.points();
    let streams = await this.#list();
    this.#findBases(points, streams);
    // A first copy also shows whether the server supports pauses.
    const bulk = streams.filter(
      (stream) =>
        this.#bases.get(stream.name)?.incremental !== true ||
        this.#newBytesOf(stream) > maxPausedBytes,
    );
    await this.#copyAll(bulk, new Map());
    if (bulk.length > 0) {
      streams = await this.#list();
    }
    let isConsistent = false;
    for (let left = maxPauseAttempts; left > 0 && !isConsistent; left--) {
      isConsistent = await this.#copyPaused(streams);
      if (!isConsistent) {
        streams = await this.#list();
      }
    }
    const timeMillis = Math.floor(deps.clock.wallMillis());
    const saved = streams.flatMap(({ name }) => this.#saved.get(name) ?? []);
    const [failure] = this.#failures;
    if (saved.length === 0 && failure !== undefined) {
      throw backupError(`cannot save stream ${failure[0]}: ${failure[1]}`);
    }
    const manifest = {
      account: this.#api.login.account,
      selected: this.#selection.length > 0,
      consistent:
        isConsistent && failure === undefined && saved.every(({ incremental }) => incremental),
      missing: [...this.#failures.keys()].filter((name) => !this.#saved.has(name)),
      rewritten_ms: 0,
      streams: saved,
    };
    packs.commit();
    const serial = (points.at(-1)?.serial ?? 0) + 1;
    const point = this.#directory.write({ serial, timeMillis }, manifest);
    return { point, manifest, storedBytes: packs.addedBytes, failures: this.#failures };
  }

  async #list(): Promise<readonly ListedStream[]> {
    const all = await this.#api.listStreams();
    const names = new Set(all.map(({ name }) => name));
    // A name may contain a comma.
    const wanted = this.#selection.flatMap((list) => (names.has(list) ? [list] : list.split(",")));
    const unknown = wanted.find((name) => !names.has(name));
    if (unknown !== undefined) {
      throw backupError(`the account has no stream ${unknown}`);
    }
    return all.filter(({ name }) => wanted.length === 0 || wanted.includes(name));
  }

  /** A chain never forks, so the search ends at a damaged point, which may have continued it. */
  #findBases(points: readonly Point[], streams: readonly ListedStream[]): void {
    const { root, deps } = this.#directory;
    const { account } = this.#api.login;
    const wanted = new Map(streams.map((stream) => [stream.name, stream]));
    for (const point of points.toReversed()) {
      const manifest = this.#directory.tryRead(point);
      if (manifest instanceof DamagedFileError) {
        deps.warn(`the streams are copied again, because ${manifest.message}`);
        return;
      }
      if (account !== "" && manifest.account !== "" && manifest.account !== account) {
        throw backupError(
          `${root} has the backups of account ${manifest.account}: use another directory for ${account}`,
        );
      }
      for (const saved of manifest.streams) {
        const listed = wanted.get(saved.name);
        const base = listed && this.#copier.usableBase(listed, saved);
        wanted.delete(saved.name);
        if (base) {
          this.#bases.set(saved.name, base);
        }
      }
      if (wanted.size === 0 || isWhole(manifest)) {
        return;
      }
    }
  }

  /** Estimates the size of the next transfer. */
  #newBytesOf({ name, info }: ListedStream): number {
    const base = this.#bases.get(name);
    const state = fieldsIn(info, "state");
    const [messages, bytes] = [state.number("messages", 0), state.number("bytes", 0)];
    if (base?.incremental !== true) {
      return bytes;
    }
    const added = state.number("last_seq", 0) - base.state.last_seq;
    return bytes * Math.min(1, added / Math.max(1, messages));
  }

  /** Returns false if a pause has ended too early. */
  async #copyPaused(all: readonly ListedStream[]): Promise<boolean> {
    const streams = all.filter(
      ({ name }) => this.#saved.get(name)?.incremental !== false && !this.#failures.has(name),
    );
    const positions = new Map<string, Snapshot>();
    using pauses = new DisposableStack();
    await this.#each(streams.filter(mayHaveConsumers), maxConcurrentStreams, async (stream) => {
      using unneeded = new DisposableStack();
      const pause = retentionOf(stream) === "limits" ? unneeded : pauses;
      const wanted = { stream: stream.name, after: 0, hasConsumers: true, pause };
      const snapshot = await this.#api.retrying(() => downloadSnapshot(this.#api, wanted));
      if (snapshot.trailer !== null) {
        positions.set(stream.name, snapshot);
      }
    });
    // The queues come first, so that their pauses are short.
    const isLog = (stream: ListedStream): number => Number(retentionOf(stream) === "limits");
    return await this.#copyAll(
      streams.toSorted((one, other) => isLog(one) - isLog(other)),
      positions,
    );
  }

  /** Returns whether every incremental copy fits its positions. */
  async #copyAll(
    streams: readonly ListedStream[],
    positions: ReadonlyMap<string, Snapshot>,
  ): Promise<boolean> {
    let fitsAll = true;
    const copy = async (listed: ListedStream): Promise<void> => {
      const { name } = listed;
      const base = this.#bases.get(name) ?? null;
      const request = { listed, base, positions: positions.get(name) ?? null };
      const { saved, fitsPositions } = await this.#copier.copy(request);
      this.#bases.set(name, saved);
      this.#saved.set(name, saved);
      fitsAll &&= fitsPositions || !saved.incremental;
    };
    for (const group of copiesBeforeOrigins(streams, ({ info }) => info.object("config") ?? {})) {
      const { small = [], large = [] } = Object.groupBy(group, (stream) =>
        this.#newBytesOf(stream) > maxConcurrentBytes ? "large" : "small",
      );
      await this.#each(small, maxConcurrentStreams, copy);
      await this.#each(large, 1, copy);
    }
    return fitsAll;
  }

  /**
   * Records the failure of a stream and continues. Any other failure rejects, once no work runs.
   */
  async #each(
    streams: readonly ListedStream[],
    maxRunning: number,
    work: (stream: ListedStream) => Promise<void>,
  ): Promise<void> {
    await eachConcurrently(streams, maxRunning, async (stream) => {
      try {
        if (!this.#failures.has(stream.name)) {
          await work(stream);
        }
      } catch (failure) {
        if (!(failure instanceof RequestError)) {
          throw failure;
        }
        if (failure.apiCode === apiErrorCode.noStream && this.#selection.length === 0) {
          this.#saved.delete(stream.name);
        } else {
          this.#failures.set(stream.name, failure.message);
        }
      }
    });
  }
}

/** "" if the stream had no leader when it was listed. */
function retentionOf({ info }: ListedStream): string {
  return fieldsIn(info, "config").string("retention", "");
}

function mayHaveConsumers(stream: ListedStream): boolean {
  const count = fieldsIn(stream.info, "state").number("consumer_count", 0);
  return count > 0 || retentionOf(stream) !== "limits";
}
