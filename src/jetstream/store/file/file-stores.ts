// Manages a server's assets on disk: opens the stores of streams and consumers under one directory,
// stores their configurations, and finds them at startup. It has no stream or consumer logic.

import { utf8Text } from "../../../base/bytes.ts";
import { atOnce, type Gradual } from "../../../base/gradual.ts";
import { bytesAsLatin1 } from "../../../base/latin1-text.ts";
import { failureOf, messageOrRethrow } from "../../../base/server-error.ts";
import { isStrayName } from "../../../base/stray-names.ts";
import { utf8Bytes } from "../../../base/text.ts";
import type { Memory } from "../../../ports/memory.ts";
import { AssetDirectories, directoryProblem } from "../../../storage/asset-directories.ts";
import {
  accountDirectoryName,
  accountOfDirectory,
  directoryName,
  nameOfDirectory,
} from "../../../storage/asset-names.ts";
import { releaseIdleBlocks } from "../../../storage/block/idle-blocks.ts";
import { keyName, readKeyFile, writeKeyCopy } from "../../../storage/crypto/key-file.ts";
import type { Sealer, SealerSource } from "../../../storage/crypto/sealing.ts";
import { repairDirectories } from "../../../storage/directory-repair.ts";
import {
  type OnReplaced,
  readWhole,
  replaceFileNow,
  temporarySuffix,
} from "../../../storage/file/atomic-file.ts";
import { checkCleanShutdown, markCleanShutdown } from "../../../storage/file/clean-end.ts";
import { DirectoryRemoval } from "../../../storage/file/directory-removal.ts";
import { JournalFile } from "../../../storage/file/journal-file.ts";
import { journalPath } from "../../../storage/file/journal-format.ts";
import { treeBytes } from "../../../storage/file/tree-size.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import { makeStorage, type StorageOptions } from "../../../storage/make-storage.ts";
import { RedoLog } from "../../../storage/redo/redo-log.ts";
import { SmallFiles } from "../../../storage/small-files.ts";
import type { StoreVolumes } from "../../../storage/space/store-volumes.ts";
import { ArchiveDeletions } from "../../tier/archive/archive-deletions.ts";
import { type CatalogEntry, readCatalog, tierDirectory } from "../../tier/local/tier-catalog.ts";
import type { TieredStorage } from "../../tier/tiered-storage.ts";
import type { MessageStore } from "../message-store.ts";
import { Scrubber } from "../scrubber.ts";
import type { StateJournal } from "../state-journal.ts";
import {
  byLocation,
  type FoundConsumer,
  type FoundStream,
  memoryStreamFiles,
  type OnDone,
  type ReplicaMarker,
  type Stores,
  type StoresStatus,
  type StreamLocation,
  type StreamStoreOptions,
} from "../stores.ts";
import { FileStore } from "./file-store.ts";
import { attemptRecovery, type FileStoreContext } from "./file-store-recovery.ts";
import { YoungJournal } from "./young-journal.ts";

export interface FileStoresOptions extends StorageOptions {
  /** Takes back the memory of cache blocks that are no longer used. If omitted, it is kept. */
  readonly pages?: Pick<Memory, "release">;
  /** `<store_dir>/jetstream`. It is created if missing, and locked for this process. */
  readonly directory: string;

  /** Finds the budgets of streams on other volumes than `space`. */
  readonly volumes?: StoreVolumes | undefined;

  /** Bytes per second that the scrubber reads. 0, or no value, turns it off. */
  readonly scrubRate?: number;
  /** Null disables compression and encryption. */
  readonly sealers: SealerSource | null;
  /** Null or omitted on a server without `tiered_storage`. */
  readonly tieredStorage?: TieredStorage | null;

  /**
   * Returns the name in a stream's or consumer's stored configuration, or null if it is invalid.
   */
  readonly storedNameOf?: (description: Uint8Array) => string | null;

  /** The stores for streams and consumers with memory storage. */
  readonly memory: Stores;
}

/** Throws DiskError if the directory is unusable or locked by another process. */
export function openFileStores(options: FileStoresOptions): Stores {
  return new FileStores(options);
}

/**
 * An unused cache block is evicted after one to two of these intervals, and its memory is released
 * after one more.
 */
const idleBlockMillis = 4000;

const lockName = ".lock";
const streamsDirectory = "streams";
const memoryStreamsDirectory = "replicas";
const consumersDirectory = "consumers";
const messagesDirectory = "messages";
const descriptionName = "meta";
const stateName = "state";
const firstStateName = "first";
const originsName = "origins";
const idsName = "ids";
const replicaName = "replica";
const replicatedMarker = "shared";
const unreplicatedMarker = "sole";

class FileStores implements Stores {
  readonly archiveDeletions: ArchiveDeletions;
  readonly #options: FileStoresOptions;
  readonly #deps: LogDeps;
  readonly #directories: AssetDirectories;
  readonly #removal: DirectoryRemoval;
  readonly #lock: Disposable;
  readonly #redo: RedoLog;
  readonly #small: SmallFiles;
  readonly #scrubber: Scrubber | null;
  readonly #releaseTimer: Disposable | undefined;
  /** The stores of new streams whose configuration is not yet durable, by directory. */
  readonly #undescribed: Map<string, FileStore> = new Map();
  #failure: string | null = null;

  constructor(options: FileStoresOptions) {
    const { disk, directory, timers, log } = options;
    this.#options = options;
    this.#deps = makeStorage(options);
    // If opening fails, the process may try again.
    using onFailure = new DisposableStack();
    onFailure.defer(() => this.#deps.files.closeAll());
    if (!disk.syncsReachDisk) {
      const what = "acknowledged messages may be lost in a power failure";
      log.warn(`JetStream: on this system a sync may only reach the drive's cache: ${what}`);
    }
    this.#deps.directories.settleNow(directory);
    const lock = disk.lock(`${directory}/${lockName}`);
    this.#lock = onFailure.use(lock);
    if (!lock.isExclusive) {
      options.log.warn(
        `JetStream: the file system of ${directory} does not support locks: make sure that no other server uses this directory`,
      );
    }
    checkCleanShutdown(this.#deps.assets, disk, directory, lockName);
    this.#redo = new RedoLog(this.#deps, directory);
    this.#deps.group.redo = this.#redo;
    const { scrubRate = 0 } = options;
    this.#scrubber = scrubRate > 0 ? new Scrubber(this.#deps, directory, scrubRate) : null;
    onFailure.defer(() => this.#scrubber?.close());
    this.#removal = new DirectoryRemoval(disk, timers);
    const ignoresCase = disk.exists(`${directory}/${lockName.toUpperCase()}`);
    this.#directories = new AssetDirectories(disk, ignoresCase, (parent, entries) =>
      this.#repair(parent, entries, ignoresCase),
    );
    this.#small = new SmallFiles(this.#deps, directory, (path) => {
      // After the deletion of "orders", the same path may lead to a new stream "ORDERS".
      if (this.#directories.isSpelledAs(directory, path)) {
        this.#removeDirectory(path);
      }
    });
    const { tieredStorage = null } = options;
    this.archiveDeletions = new ArchiveDeletions(this.#deps, directory, tieredStorage);
    this.archiveDeletions.recover((location) => this.#keepIfDescribed(location));
    this.#releaseTimer =
      options.pages && releaseIdleBlocks(this.#deps, options.pages, idleBlockMillis);
    onFailure.move();
  }

  get status(): StoresStatus {
    const { group, gate } = this.#deps;
    return {
      failure: this.#failure,
      syncs: group.syncs,
      waits: gate.waits,
      syncTimes: group.syncTimes,
      disk: this.#deps.progress,
      space: this.#options.volumes?.fullest,
      scrub: this.#scrubber?.status ?? null,
      deletions: this.archiveDeletions.status,
    };
  }

  find(only?: string): readonly FoundStream[] {
    const { directory } = this.#options;
    const found: FoundStream[] = [];
    for (const account of only === undefined
      ? this.#namesIn(directory, accountOfDirectory)
      : [only]) {
      const streams = `${this.#accountPath(directory, account)}/${streamsDirectory}`;
      this.#sweep(streams);
      for (const stream of this.#finishedIn(streams, true)) {
        found.push(this.#findStream({ account, stream }));
      }
    }
    return found.sort(byLocation);
  }

  sharedDirectory(account: string, owner: string): string | null {
    const { directory } = this.#options;
    const entry = accountDirectoryName(owner);
    return this.#directories.leadsTo(directory, accountDirectoryName(account), entry)
      ? `${directory}/${entry}`
      : null;
  }

  describeStream(location: StreamLocation, description: Uint8Array, onDone: OnDone): void {
    const directory = this.#streamDirectory(location);
    this.#replace(directory, descriptionName, contextOf(location), description, (failure) => {
      this.#undescribed.get(directory)?.described(failure);
      this.#undescribed.delete(directory);
      onDone(failure);
    });
  }

  markReplica(location: StreamLocation, { id, isShared }: ReplicaMarker, onDone: OnDone): void {
    const content = utf8Bytes(`${isShared ? replicatedMarker : unreplicatedMarker} ${id}`);
    this.#replace(
      this.#streamDirectory(location),
      replicaName,
      contextOf(location),
      content,
      onDone,
    );
  }

  describeConsumer(
    location: StreamLocation,
    name: string,
    description: Uint8Array,
    onDone: OnDone,
  ): void {
    const directory = this.#consumerDirectory(location, name);
    this.#replace(directory, descriptionName, contextOf(location, name), description, onDone);
  }

  openMessages(location: StreamLocation, options: StreamStoreOptions): MessageStore {
    return atOnce(this.openMessagesGradually(location, options));
  }

  *openMessagesGradually(
    location: StreamLocation,
    options: StreamStoreOptions,
  ): Gradual<MessageStore> {
    if (options.startsEmpty === true) {
      this.#discardMessages(this.#streamDirectory(location));
    }
    if (options.storage === "memory") {
      return this.#options.memory.openMessages(location, options);
    }
    const stream = this.#streamDirectory(location);
    const space = this.#options.volumes?.locate(stream) ?? this.#deps.space;
    const context: FileStoreContext = {
      deps: space === this.#deps.space ? this.#deps : { ...this.#deps, space },
      directory: `${stream}/${messagesDirectory}`,
      name: `${location.account}/${location.stream}`,
      sealer: this.#sealerOf(stream, contextOf(location), options.compression),
      isRelaxed: options.isAsync || this.#options.syncIntervalMillis > 0,
      isReplayable: options.isReplayable ?? false,
      firstSequence: options.firstSequence,
      cost: options.cost ?? "file",
      scrubber: this.#scrubber,
      tieredStorage: this.#options.tieredStorage ?? null,
      sealers: this.#options.sealers,
      smallFileSealer: () => this.#sealerOf(stream, contextOf(location)),
    };
    const store = new FileStore(context, yield* attemptRecovery(context));
    if (options.isNew === true) {
      store.pauseWrites();
      this.#undescribed.set(stream, store);
    }
    return store;
  }

  openConsumer(location: StreamLocation, name: string): StateJournal {
    return this.#youngJournal(this.#consumerDirectory(location, name), contextOf(location, name));
  }

  openOrigins(location: StreamLocation, storage: "file" | "memory"): StateJournal {
    return storage === "memory"
      ? this.#options.memory.openOrigins(location, storage)
      : this.#journal(this.#streamDirectory(location), originsName, contextOf(location));
  }

  openIds(
    location: StreamLocation,
    storage: "file" | "memory",
    isWanted: boolean,
  ): StateJournal | null {
    const directory = this.#streamDirectory(location);
    const isThere = (): boolean =>
      [0, 1].some((turn) => this.#options.disk.exists(journalPath(directory, idsName, turn)));
    // Replicas rely on this journal being synced regardless of the sync interval. Only a replica's
    // checkpoint waits for it.
    return storage === "file" && (isWanted || isThere())
      ? this.#journal(directory, idsName, contextOf(location), true)
      : null;
  }

  removeStream(location: StreamLocation, onDone: OnDone, isDeleted = false): void {
    const streams = this.#streamsDirectory(location);
    const catalog = isDeleted ? this.#catalogOf(location) : null;
    const archive = catalog?.archive ?? null;
    if (archive !== null) {
      // A failure does not stop the removal, which may be meant to free a full disk.
      this.archiveDeletions.prepare(archive, location, catalog);
    }
    this.#redo.expireCopies();
    this.#options.memory.removeStream(location, () => undefined);
    this.#remove(streams, directoryName(location.stream), (failure) => {
      if (archive !== null && failure === null) {
        this.archiveDeletions.confirm(archive.owner);
      }
      onDone(failure);
    });
  }

  removeConsumer(location: StreamLocation, name: string, onDone: OnDone): void {
    const consumers = `${this.#streamDirectory(location)}/${consumersDirectory}`;
    this.#remove(consumers, directoryName(name), onDone);
  }

  setAside(location: StreamLocation, directory: string, onDone: OnDone): void {
    const { disk, directory: own } = this.#options;
    const from = this.#streamDirectory(location);
    const parent = `${this.#accountPath(directory, location.account)}/${streamsDirectory}`;
    const move = (): void => {
      const to = this.#pathOf(parent, location.stream);
      disk.rename(from, to);
      disk.syncVolumeNow(own);
      // A standalone server does not open files that are marked as a replica of a group.
      if (disk.exists(`${to}/${replicaName}`)) {
        disk.remove(`${to}/${replicaName}`);
      }
    };
    const failure = failureOf(() => {
      this.#deps.directories.settleNow(parent);
      // Small files may be durable only in the journal, which is about to drop them.
      disk.syncVolumeNow(own);
    });
    if (failure !== null) {
      onDone(failure.message);
      return;
    }
    this.#small.forget(from, (kept) => onDone(kept ?? failureOf(move)?.message ?? null));
  }

  syncFound(onDone: () => void): void {
    this.#deps.assets.awaitsRecovery = false;
    this.#deps.rewriting.settle(this.#options.directory, onDone);
  }

  commitTurn(): void {
    this.#deps.group.commitTurn();
    this.#deps.cache.buffers.settle();
    this.#options.memory.commitTurn();
  }

  commitPart(): void {
    this.#deps.group.commitPart();
    this.#options.memory.commitPart();
  }

  async close(): Promise<void> {
    this.#scrubber?.close();
    this.archiveDeletions[Symbol.dispose]();
    this.#releaseTimer?.[Symbol.dispose]();
    await this.#options.memory.close();
    await this.#small.close();
    await this.#redo.close();
    this.#deps.group.close();
    this.#deps.files.closeAll();
    this.#deps.progress.rest();
    this.#deps.cache.buffers.settle();
    markCleanShutdown(this.#deps.assets, this.#options.disk, this.#options.directory);
    this.#lock[Symbol.dispose]();
  }

  // --- internals

  #repair(parent: string, entries: readonly string[], ignoresCase: boolean): boolean {
    const { disk, log, directory, storedNameOf } = this.#options;
    // Encrypted assets never shared a directory, because their keys are bound to their names.
    const storedNameIn = (path: string): string | null => {
      const content = ignoresCase ? readWhole(this.#deps, `${path}/${descriptionName}`) : null;
      return content && (storedNameOf?.(content) ?? null);
    };
    return (
      `${parent}/`.startsWith(`${directory}/`) &&
      repairDirectories({ disk, log, small: this.#small, storedNameIn }, parent, entries)
    );
  }

  /** Deletes the messages and ids that a replica has on disk. Throws DiskError. */
  #discardMessages(stream: string): void {
    const { disk } = this.#options;
    const messages = `${stream}/${messagesDirectory}`;
    const ids = [0, 1]
      .map((turn) => journalPath(stream, idsName, turn))
      .filter((path) => disk.exists(path));
    if (ids.length > 0 || disk.exists(messages)) {
      for (const path of ids) {
        this.#deps.files.remove(path);
      }
      disk.removeDirectory(messages);
      disk.syncDirectoryNow(stream);
    }
  }

  /** Returns null if the closed stream has no objects in the bucket, or if that cannot be read. */
  #catalogOf(location: StreamLocation): CatalogEntry | null {
    const { disk, log } = this.#options;
    const stream = this.#streamDirectory(location);
    const messages = `${stream}/${messagesDirectory}`;
    try {
      return disk.exists(tierDirectory(messages))
        ? readCatalog(this.#deps, messages, this.#sealerOf(stream, contextOf(location)))
        : null;
    } catch (failure) {
      log.warn(
        `JetStream: the objects of ${stream} stay in the bucket until they are released with the tier command: ${messageOrRethrow(failure)}`,
      );
      return null;
    }
  }

  /**
   * Returns whether the stream has a stored configuration, and otherwise removes what an
   * interrupted restore has left.
   */
  #keepIfDescribed(location: StreamLocation): boolean {
    const isDescribed = this.#options.disk.exists(
      `${this.#streamDirectory(location)}/${descriptionName}`,
    );
    if (!isDescribed) {
      this.#removeDirectory(this.#streamDirectory(location));
    }
    return isDescribed;
  }

  #remove(parent: string, name: string, onDone: OnDone): void {
    const path = this.#directories.pathOf(parent, name);
    const freeName = this.#directories.startRemoval(parent, name, consumersDirectory);
    this.#small.forget(path, (failure) => {
      if (failure === null) {
        this.#removeDirectory(path, (kept) => {
          if (kept === null) {
            this.#small.isGone(path);
            freeName();
          }
          onDone(kept);
        });
      } else {
        onDone(failure);
      }
    });
  }

  /**
   * Creates an asset's sealer, and stores a new wrapped key in its directory. Returns null for
   * plaintext. `compression` is null for everything but message segments: only those record whether
   * they are sealed. Throws DiskError or SealError.
   */
  #sealerOf(
    directory: string,
    context: string,
    compression: "none" | "s2" | null = null,
  ): Sealer | null {
    const { sealers, disk } = this.#options;
    if (sealers === null) {
      return null;
    }
    return sealers.sealerFor({
      context,
      compression: compression ?? "none",
      acceptsPlaintext: compression === null,
      savedKey: readKeyFile(this.#deps, directory),
      saveKey: (key) => {
        const path = `${directory}/${keyName}`;
        if (disk.exists(`${directory}/${descriptionName}`)) {
          replaceFileNow(this.#deps, directory, keyName, key);
          this.#small.renew(path, key);
        } else {
          // The asset is not acknowledged until its configuration is durable, and the journal
          // stores that after this key.
          this.#small.replaceSync(path, key);
        }
        writeKeyCopy(this.#deps, directory, key);
      },
    });
  }

  #removeDirectory(path: string, onDone: OnDone = () => undefined): void {
    const at = path.lastIndexOf("/");
    this.#removal.remove(path.slice(0, at), path.slice(at + 1), onDone);
  }

  #accountPath(parent: string, account: string): string {
    return this.#directories.pathOf(parent, accountDirectoryName(account));
  }

  #pathOf(parent: string, name: string): string {
    return this.#directories.pathOf(parent, directoryName(name));
  }

  #streamsDirectory({ account }: StreamLocation): string {
    const name = account === memoryStreamFiles ? memoryStreamsDirectory : streamsDirectory;
    return `${this.#accountPath(this.#options.directory, account)}/${name}`;
  }

  #streamDirectory(location: StreamLocation): string {
    return this.#pathOf(this.#streamsDirectory(location), location.stream);
  }

  #consumerDirectory(location: StreamLocation, name: string): string {
    return this.#pathOf(`${this.#streamDirectory(location)}/${consumersDirectory}`, name);
  }

  #youngJournal(directory: string, context: string): StateJournal {
    const path = `${directory}/${firstStateName}`;
    const sealer = this.#sealerOf(directory, context);
    return new YoungJournal(this.#journal(directory, stateName, context), {
      read: () =>
        this.#options.disk.exists(path)
          ? this.#contentIn(directory, firstStateName, context)
          : null,
      write: (state, onDone) => {
        this.#small.replace(path, sealer === null ? state : sealer.seal(state), onDone);
      },
    });
  }

  #journal(directory: string, name: string, context: string, alwaysSyncs = false): JournalFile {
    return new JournalFile({
      deps: this.#deps,
      directory,
      name,
      sealer: this.#sealerOf(directory, context),
      isRelaxed: !alwaysSyncs && this.#options.syncIntervalMillis > 0,
    });
  }

  /** If the asset's name or key is unusable, `onDone` gets the reason before this returns. */
  #replace(
    directory: string,
    name: string,
    context: string,
    content: Uint8Array,
    onDone: OnReplaced,
  ): void {
    const path = `${directory}/${name}`;
    let sealed = content;
    const failure =
      directoryProblem(directory) ??
      failureOf(() => {
        sealed = this.#sealerOf(directory, context)?.seal(content) ?? content;
      })?.message;
    if (failure === undefined) {
      this.#small.replace(path, sealed, onDone);
    } else {
      this.#options.log.error(`JetStream: cannot write ${path}: ${failure}`);
      onDone(failure);
    }
  }

  /**
   * Reads the stream's files lazily, because reading those of many streams at once would cause a
   * long pause.
   */
  #findStream(location: StreamLocation): FoundStream {
    const description = (): Uint8Array | null =>
      this.#contentIn(this.#streamDirectory(location), descriptionName, contextOf(location));
    const consumers = (): Iterable<FoundConsumer> => this.findConsumers(location);
    const replica = (): ReplicaMarker | null => this.#replicaMarker(location);
    return {
      location,
      get description() {
        return description();
      },
      get consumers() {
        return consumers();
      },
      get replica() {
        return replica();
      },
    };
  }

  /**
   * An unreadable marker counts as replicated: other replicas may exist, so the stream must not be
   * served standalone.
   */
  #replicaMarker(location: StreamLocation): ReplicaMarker | null {
    const directory = this.#streamDirectory(location);
    if (!this.#options.disk.exists(`${directory}/${replicaName}`)) {
      return null;
    }
    const content = this.#contentIn(directory, replicaName, contextOf(location));
    const [kind = "", id = ""] = content === null ? [] : utf8Text(content).split(" ");
    return { id, isShared: kind !== unreplicatedMarker };
  }

  findConsumers(location: StreamLocation): Iterable<FoundConsumer> {
    const directory = `${this.#streamDirectory(location)}/${consumersDirectory}`;
    this.#sweep(directory);
    return this.#finishedIn(directory).map((name) => {
      const own = this.#consumerDirectory(location, name);
      const read = (): Uint8Array | null =>
        this.#contentIn(own, descriptionName, contextOf(location, name));
      // Recovery reads the files one at a time, over several turns.
      let found: [Uint8Array | null] | null = null;
      return {
        name,
        get description() {
          found ??= [read()];
          return found[0];
        },
      };
    });
  }

  /**
   * Reads and opens a small file. If that fails, logs the error, leaves the file in place and
   * returns null.
   */
  #contentIn(directory: string, name: string, context: string): Uint8Array | null {
    const { log } = this.#options;
    const path = `${directory}/${name}`;
    try {
      const content = readWhole(this.#deps, path);
      if (content === null) {
        log.error(
          `JetStream: ${path} is missing or damaged: restore it from a backup of the directory`,
        );
        return null;
      }
      const sealer: Sealer | null = this.#sealerOf(directory, context);
      return sealer === null ? content : sealer.open(content).slice();
    } catch (failure) {
      log.error(`JetStream: ${path}: ${messageOrRethrow(failure)}`);
      return null;
    }
  }

  /**
   * Returns the sorted asset names in a directory. An unreadable directory hides only its own
   * contents.
   */
  *#namesIn(directory: string, nameOf = nameOfDirectory): Generator<string, void> {
    const { log } = this.#options;
    try {
      const entries = new Map(this.#directories.list(directory).map((one) => [nameOf(one), one]));
      for (const name of [...entries.keys()].sort()) {
        if (
          name !== null &&
          this.#isAsset(this.#directories.pathOf(directory, entries.get(name) ?? ""))
        ) {
          yield name;
        }
      }
    } catch (failure) {
      log.error(`JetStream: ${directory}: ${messageOrRethrow(failure)}`);
      this.#failure ??= messageOrRethrow(failure);
    }
  }

  /**
   * Lists the assets in `parent`, and deletes those whose creation was never completed and so never
   * acknowledged: they have a temporary configuration file, or at most a key and a replica marker.
   * Any other asset without a configuration is kept and reported.
   */
  #finishedIn(parent: string, areStreams = false): IteratorObject<string> {
    const { log } = this.#options;
    return this.#namesIn(parent).filter((name) => {
      const directory = this.#pathOf(parent, name);
      const isUnfinished =
        this.#isUnfinished(directory) || (areStreams && this.#isBlank(directory));
      if (isUnfinished) {
        log.notice(`JetStream: removing ${directory}, whose creation was never completed`);
        this.#removeDirectory(directory);
      }
      return !isUnfinished;
    });
  }

  /**
   * Most assets have a configuration file. Accounts do not, so any directory counts too, except one
   * such as `lost+found` that contains nothing of an asset.
   */
  #isAsset(path: string): boolean {
    const { disk } = this.#options;
    const has = (entry: string): boolean => disk.exists(`${path}/${entry}`);
    return (
      has(descriptionName) ||
      (isStrayName(path.slice(path.lastIndexOf("/") + 1))
        ? [streamsDirectory, messagesDirectory, firstStateName, keyName, replicaName].some(has)
        : disk.isDirectory(path))
    );
  }

  #isUnfinished(directory: string): boolean {
    const { disk } = this.#options;
    if (disk.exists(`${directory}/${descriptionName}`)) {
      return false;
    }
    const names = disk.list(directory);
    // The journal of small files gets a consumer's initial state just before its configuration, and
    // may end between the two.
    const isTorn = this.#small.isJournaled(`${directory}/${firstStateName}`);
    const isEmpty =
      isTorn || names.every((entry) => entry.startsWith(keyName) || entry === replicaName);
    const isInProgress = names.includes(`${descriptionName}${temporarySuffix}`);
    const hasMore = names.includes(consumersDirectory) || names.includes(messagesDirectory);
    return (isInProgress || isEmpty) && !hasMore;
  }

  /** Creating a stream on a full disk leaves files, but no byte in them. */
  #isBlank(directory: string): boolean {
    const { disk } = this.#options;
    const description = `${directory}/${descriptionName}`;
    const isEmpty = (path: string): boolean => atOnce(treeBytes(disk, path, 1)) === 0;
    return (!disk.exists(description) || isEmpty(description)) && isEmpty(directory);
  }

  #sweep(directory: string): void {
    if (this.#options.disk.isDirectory(directory)) {
      this.#removal.sweep(directory);
    }
  }
}

function contextOf(location: StreamLocation, consumer?: string): string {
  const stream = `${location.account}/${bytesAsLatin1(location.stream)}`;
  return consumer === undefined ? stream : `${stream}/${bytesAsLatin1(consumer)}`;
}
