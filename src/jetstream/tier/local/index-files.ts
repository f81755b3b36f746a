// Keeps the index of each remote object in a local file, and reads it through the block cache. A
// missing or damaged file is fetched again from the end of its object. Until then, the object's
// messages are unreadable, but not lost.

import { messageOrRethrow } from "../../../base/server-error.ts";
import { utf8Bytes } from "../../../base/text.ts";
import { Timer } from "../../../base/timer.ts";
import type { Cached } from "../../../storage/block/block-cache.ts";
import type { Sealer } from "../../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import type { Archive, RemoteObject } from "../../store/store-tier.ts";
import { ReadErrorLog, UnreadableError } from "../../store/unreadable.ts";
import { openIndex } from "../format/object-format.ts";
import { ObjectIndex } from "../format/object-index.ts";
import { objectKey, type TieredStorage } from "../tiered-storage.ts";
import { IndexDirectory } from "./index-directory.ts";

/** The pause after a failed attempt to fetch an index. */
const fetchPauseMillis = 1000;

export interface IndexFilesDeps {
  readonly deps: LogDeps;
  readonly directory: string;
  /** Identifies the stream in log lines. */
  readonly name: string;
  readonly sealer: Sealer | null;
  readonly storage: TieredStorage | null;
  readonly archive: () => Archive | null;
}

export interface UnsavedIndex {
  readonly object: RemoteObject;
  readonly index: ObjectIndex;
}

/** A file that belongs to none of the listed objects. The sequences are 0 if its name has none. */
export interface StrayFile {
  readonly path: string;
  readonly firstSequence: number;
  readonly lastSequence: number;
}

export class IndexFiles {
  /** Called when a fetched index has become available. */
  onFetched: () => void = () => {};
  readonly directory: IndexDirectory;
  readonly #deps: IndexFilesDeps;
  readonly #readErrors: ReadErrorLog;
  readonly #cached: Map<string, Cached & { readonly index: ObjectIndex }> = new Map();
  /** The indexes whose files are not written yet, by the object's name. */
  readonly #unsaved: Map<string, UnsavedIndex> = new Map();
  /** The objects whose index has to be fetched, in the order of the attempts. */
  readonly #missing: Map<string, RemoteObject> = new Map();
  #isFetching = false;
  readonly #retry = new Timer();
  #isClosed = false;

  constructor(deps: IndexFilesDeps) {
    this.#deps = deps;
    this.directory = new IndexDirectory(deps.deps, deps.directory, deps.sealer);
    this.#readErrors = new ReadErrorLog(deps.deps, deps.name);
  }

  get unsaved(): readonly UnsavedIndex[] {
    return [...this.#unsaved.values()];
  }

  /** Throws UnreadableError. */
  get(object: RemoteObject): ObjectIndex {
    const cached = this.#cached.get(object.name);
    if (cached !== undefined) {
      cached.wasUsed = true;
      return cached.index;
    }
    return this.#unsaved.get(object.name)?.index ?? this.#cache(object, this.#load(object));
  }

  /** True while the index waits to be fetched. */
  isMissing({ name }: RemoteObject): boolean {
    return this.#missing.has(name);
  }

  /** The index stays in memory until `write` has stored it. */
  add(object: RemoteObject, index: ObjectIndex): void {
    this.#unsaved.set(object.name, { object, index });
  }

  /** Drops the index from memory. Its file stays until `remove` is called. */
  forget({ name }: RemoteObject): void {
    const cached = this.#cached.get(name);
    if (cached !== undefined) {
      this.#deps.deps.cache.remove(cached);
    }
    this.#cached.delete(name);
    this.#unsaved.delete(name);
    this.#missing.delete(name);
  }

  /** Resolves when the files are durable. Rejects with DiskError. */
  async write(indexes: readonly UnsavedIndex[]): Promise<void> {
    await this.directory.write(
      indexes.map(({ object, index }) => ({ name: this.#fileName(object), index })),
    );
    for (const unsaved of indexes) {
      if (this.#unsaved.get(unsaved.object.name) === unsaved) {
        this.#unsaved.delete(unsaved.object.name);
      }
    }
  }

  pathOf(object: RemoteObject): string {
    return `${this.#deps.directory}/${this.#fileName(object)}`;
  }

  /** A file that cannot be deleted is found again at the next start. */
  remove(paths: readonly string[]): Promise<void> {
    return this.directory.remove(paths.map((path) => path.slice(path.lastIndexOf("/") + 1)));
  }

  /** Throws DiskError. */
  strayFiles(objects: readonly RemoteObject[]): readonly StrayFile[] {
    const { directory } = this.#deps;
    const listed = new Set(objects.map((object) => this.#fileName(object)));
    return this.directory
      .scan()
      .filter((name) => !listed.has(name))
      .map((name) => {
        const [, first = 0, last = 0] = /^(\d+)-(\d+)-[0-9a-f]+\.index$/.exec(name) ?? [];
        const path = `${directory}/${name}`;
        return { path, firstSequence: Number(first), lastSequence: Number(last) };
      });
  }

  /** Resolves when no file is being written any more. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#retry.close();
    for (const cached of this.#cached.values()) {
      this.#deps.deps.cache.remove(cached);
    }
    this.#cached.clear();
    await this.directory.close();
  }

  /** An object's name may come from a manifest, so only its hash is used in a path. */
  #fileName({ name, firstSequence, lastSequence }: RemoteObject): string {
    const hash = this.#deps.deps.checksum.of(utf8Bytes(name)).toString(16);
    return `${firstSequence}-${lastSequence}-${hash}.index`;
  }

  #load(object: RemoteObject): ObjectIndex {
    const path = this.pathOf(object);
    let content: Uint8Array | null = null;
    try {
      content = this.directory.read(this.#fileName(object));
    } catch (failure) {
      // A bad sector fails every read, so the file is replaced in this case too.
      this.#fetchLater(object);
      throw this.#readErrors.report(failure);
    }
    const index = content && ObjectIndex.decode(content);
    if (index?.messages !== object.messages) {
      this.#fetchLater(object);
      const reason = `${path} is missing or damaged, and has to be fetched from tiered storage`;
      throw this.#readErrors.report(new UnreadableError(reason));
    }
    this.#missing.delete(object.name);
    return index;
  }

  #cache({ name }: RemoteObject, index: ObjectIndex): ObjectIndex {
    const entry = {
      index,
      cachedBytes: index.memoryBytes,
      wasUsed: true,
      cacheSlot: -1,
      isTransient: false,
      isPinned: false,
      evict: (): void => void this.#cached.delete(name),
    };
    if (!this.#isClosed) {
      this.#cached.set(name, entry);
      this.#deps.deps.cache.add(entry);
    }
    return index;
  }

  #fetchLater(object: RemoteObject): void {
    this.#missing.set(object.name, object);
    this.#fetchNext();
  }

  #fetchNext(): void {
    const [object] = this.#missing.values();
    const { storage, deps } = this.#deps;
    const isBusy = this.#isFetching || this.#retry.isRunning || this.#isClosed;
    if (object === undefined || storage === null || isBusy) {
      return;
    }
    this.#isFetching = true;
    void this.#fetch(storage, object).then((failure) => {
      this.#isFetching = false;
      if (this.#isClosed) {
        return;
      }
      const isWanted = this.#missing.delete(object.name);
      if (failure === null || !isWanted) {
        this.onFetched();
        this.#fetchNext();
        return;
      }
      this.#missing.set(object.name, object);
      const reason = `cannot fetch the index of object ${object.name}: ${failure}`;
      this.#readErrors.report(new UnreadableError(reason));
      this.#retry.start(deps.timers, fetchPauseMillis, () => this.#fetchNext());
    });
  }

  /** Resolves with the reason of a failure, or with null. */
  async #fetch(storage: TieredStorage, object: RemoteObject): Promise<string | null> {
    const { deps, name } = this.#deps;
    const archive = this.#deps.archive();
    if (archive === null) {
      return "the stream has no archive";
    }
    const { size, indexSize } = object;
    const key = objectKey(archive, object.name);
    const tail = await storage.bucket.getRange(key, size - indexSize, indexSize);
    if (!(tail instanceof Uint8Array)) {
      return tail.reason;
    }
    try {
      const sealer = storage.sealerOf(archive, "none");
      const index = ObjectIndex.decode(openIndex(deps, sealer, object, tail));
      if (index === null || this.#isClosed || !this.#missing.has(object.name)) {
        return "it is no longer needed";
      }
      await this.write([{ object, index }]);
      deps.log.notice(`JetStream: ${name}: ${this.pathOf(object)} was fetched from tiered storage`);
      return null;
    } catch (failure) {
      return messageOrRethrow(failure);
    }
  }
}
