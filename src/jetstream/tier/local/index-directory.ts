// Reads, writes and deletes the index files of a store's tier, and knows their total size. The
// objects that begin in one span of sequences keep their subjects in a common file, so that a
// subject is stored once per span instead of once per object.

import type { Gradual } from "../../../base/gradual.ts";
import { DiskError, failureOf, messageOrRethrow } from "../../../base/server-error.ts";
import type { Cached } from "../../../storage/block/block-cache.ts";
import { openedOrNull, type Sealer } from "../../../storage/crypto/sealing.ts";
import { frameLength, readWhole, replaceFile } from "../../../storage/file/atomic-file.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import type { ObjectIndex } from "../format/object-index.ts";
import { isShortForm, SharedSubjects, shortFormOf } from "../format/shared-subjects.ts";

const spanSequences = 2 ** 21;
/** An index with fewer subjects is stored whole. */
const minSharedSubjects = 256;
/**
 * A subjects file is replaced whenever it grows, but not before new objects amount to this part of
 * its size.
 */
const minObjectShare = 1 / 16;
/** The number of index files that are written at a time. */
const maxWrites = 8;
/** One step reads files of this total size. A small file counts as `minReadBytes`. */
const stepBytes = 256 * 1024;
const minReadBytes = 8 * 1024;

export interface IndexFile {
  /** The file name begins with the object's first sequence, and ends in ".index". */
  readonly name: string;
  readonly index: ObjectIndex;
}

/**
 * Writes and deletions run one call at a time, so a subject is never removed while a new file
 * begins to refer to it.
 */
export class IndexDirectory {
  /** The total size of the files. */
  bytes = 0;
  onResized: () => void = () => {};
  readonly #deps: LogDeps;
  readonly #directory: string;
  readonly #sealer: Sealer | null;
  readonly #sizes: Map<string, number> = new Map();
  readonly #cached: Map<string, Cached & { readonly subjects: SharedSubjects }> = new Map();
  /** The size of the objects that were indexed since a subjects file last grew. */
  #objectBytes = 0;
  /** Settles after the calls so far. Null while none is running. */
  #running: Promise<unknown> | null = null;
  #isClosed = false;

  constructor(deps: LogDeps, directory: string, sealer: Sealer | null) {
    this.#deps = deps;
    this.#directory = directory;
    this.#sealer = sealer;
  }

  /**
   * Finds the existing files, and returns the names of the indexes and of temporary files. Throws
   * DiskError.
   */
  scan(): readonly string[] {
    const { disk } = this.#deps;
    const names = disk.list(this.#directory);
    for (const name of names.filter((one) => /\.(?:index|subjects)$/.test(one))) {
      this.#setSize(name, disk.size(`${this.#directory}/${name}`));
    }
    return names.filter((name) => /\.(?:index|tmp)$/.test(name));
  }

  /**
   * Returns the encoded index, or null if its file or its subjects are missing or damaged. Throws
   * DiskError.
   */
  read(name: string): Uint8Array | null {
    const content = this.#read(name);
    return content !== null && isShortForm(content)
      ? this.#subjectsIn(subjectsFileOf(name)).expand(content, this.#deps.checksum)
      : content;
  }

  /** Resolves when the files are durable. Rejects with DiskError. */
  write(files: readonly IndexFile[]): Promise<void> {
    return this.#inOrder(async () => {
      const whole = files.filter(({ index }) => index.subjects.count < minSharedSubjects);
      for (let at = 0; at < whole.length; at += maxWrites) {
        const some = whole.slice(at, at + maxWrites);
        const writes = some.map(({ name, index }) => this.#write(name, index.bytes));
        await Promise.allSettled(writes);
        await Promise.all(writes);
      }
      for (const file of files.filter(({ index }) => index.subjects.count >= minSharedSubjects)) {
        await this.#writeShort(file);
      }
    });
  }

  /**
   * Deletes files, and before that the subjects that only they refer to, which may be those of
   * erased messages. A file that stays after a failure is found again at the next start.
   */
  remove(names: readonly string[]): Promise<void> {
    return this.#inOrder(async () => {
      for (const [shared, leaving] of Map.groupBy(names, subjectsFileOf)) {
        try {
          if (this.#sizes.has(shared)) {
            await this.#dropSubjects(shared, new Set(leaving));
          }
          for (const name of leaving) {
            this.#remove(name);
          }
        } catch (failure) {
          this.#deps.log.warn(`JetStream: ${messageOrRethrow(failure)}`);
        }
      }
    });
  }

  /** Resolves when no file is being written any more. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#running;
    for (const name of [...this.#cached.keys()]) {
      this.#uncache(name);
    }
  }

  #inOrder(task: () => Promise<void>): Promise<void> {
    const result = this.#running?.then(task) ?? task();
    const running = Promise.allSettled([result]).then(() => {
      this.#running = this.#running === running ? null : this.#running;
    });
    this.#running = running;
    return result;
  }

  async #writeShort({ name, index }: IndexFile): Promise<void> {
    const shared = subjectsFileOf(name);
    let subjects = new SharedSubjects();
    const failure = failureOf(() => {
      subjects = this.#subjectsIn(shared);
    });
    if (failure !== null) {
      await this.#write(name, index.bytes);
      return;
    }
    const numbers = await this.#overTurns(subjects.numbersOf(index));
    this.#objectBytes += index.bytes.length + (index.blocks.offsets.at(-1) ?? 0);
    const mayGrow = this.#objectBytes >= subjects.bytes.length * minObjectShare;
    const next = mayGrow ? subjects.extended(index, numbers) : subjects;
    // After a crash between the two writes, the index file is a stray or is fetched again. In the
    // other order, subjects would leak.
    await this.#write(name, shortFormOf(index, numbers, this.#deps.checksum));
    if (next !== subjects) {
      this.#objectBytes = 0;
      await this.#write(shared, next.bytes).finally(() => this.#uncache(shared));
      this.#cache(shared, next);
    }
  }

  async #dropSubjects(shared: string, leaving: ReadonlySet<string>): Promise<void> {
    const subjects = this.#subjectsIn(shared);
    const staying = [...this.#sizes.keys()].filter(
      (name) => name.endsWith(".index") && !leaving.has(name) && subjectsFileOf(name) === shared,
    );
    const used = new Uint8Array(subjects.count);
    const count = await this.#overTurns(this.#markUsed(subjects, staying, used));
    if (count === 0) {
      this.#uncache(shared);
      this.#remove(shared);
    } else if (count < subjects.liveCount) {
      const reduced = await this.#overTurns(subjects.reducedTo(used));
      await this.#write(shared, reduced).finally(() => this.#uncache(shared));
    }
  }

  /** Returns the number of subjects that the files refer to. */
  *#markUsed(
    subjects: SharedSubjects,
    names: readonly string[],
    used: Uint8Array,
  ): Gradual<number> {
    let count = 0;
    let readBytes = 0;
    for (const name of names) {
      if (count === subjects.liveCount) {
        break;
      }
      const content = this.#read(name);
      count += content === null ? 0 : subjects.markUsed(content, used);
      readBytes += Math.max(minReadBytes, content?.length ?? 0);
      if (readBytes >= stepBytes) {
        readBytes = 0;
        yield;
      }
    }
    return count;
  }

  #overTurns<T>(work: Gradual<T>): Promise<T> {
    return this.#deps.timers.scheduler.background.resultOf("tier index", work);
  }

  /** A missing or damaged file counts as empty. Throws DiskError. */
  #subjectsIn(name: string): SharedSubjects {
    const cached = this.#cached.get(name);
    if (cached !== undefined) {
      cached.wasUsed = true;
      return cached.subjects;
    }
    return this.#cache(name, new SharedSubjects(this.#read(name) ?? undefined));
  }

  #cache(name: string, subjects: SharedSubjects): SharedSubjects {
    const entry = {
      subjects,
      cachedBytes: subjects.memoryBytes,
      wasUsed: true,
      cacheSlot: -1,
      isTransient: false,
      isPinned: false,
      evict: (): void => void this.#cached.delete(name),
    };
    this.#uncache(name);
    if (!this.#isClosed) {
      this.#cached.set(name, entry);
      this.#deps.cache.add(entry);
    }
    return subjects;
  }

  #uncache(name: string): void {
    const cached = this.#cached.get(name);
    if (cached !== undefined) {
      this.#deps.cache.remove(cached);
      this.#cached.delete(name);
    }
  }

  #read(name: string): Uint8Array | null {
    const content = readWhole(this.#deps, `${this.#directory}/${name}`);
    return content && openedOrNull(this.#sealer, content);
  }

  async #write(name: string, bytes: Uint8Array): Promise<void> {
    const content = this.#sealer?.seal(bytes) ?? bytes;
    const failure = await new Promise<string | null>((done) =>
      replaceFile(this.#deps, this.#directory, name, content, done),
    );
    if (failure !== null) {
      throw new DiskError("EIO", failure);
    }
    this.#setSize(name, frameLength(content));
  }

  #remove(name: string): void {
    const { disk } = this.#deps;
    const path = `${this.#directory}/${name}`;
    if (disk.exists(path)) {
      disk.remove(path);
    }
    this.#setSize(name, 0);
    this.#sizes.delete(name);
  }

  #setSize(name: string, size: number): void {
    this.bytes += size - (this.#sizes.get(name) ?? 0);
    this.#sizes.set(name, size);
    this.onResized();
  }
}

function subjectsFileOf(indexName: string): string {
  const firstSequence = Number.parseInt(indexName, 10);
  return `${firstSequence - (firstSequence % spanSequences)}.subjects`;
}
