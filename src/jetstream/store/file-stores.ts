// Where the assets of a server live on disk: opens the stores of streams and consumers below one folder, keeps their
// descriptions and finds them again. It knows no stream and no consumer.

import type { CopyBytes } from "../../base/bytes.ts";
import { utf8Bytes, utf8Text } from "../../base/bytes.ts";
import { failureOf, messageOrRethrow } from "../../base/server-error.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Log } from "../../ports/log.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import { directoryName, nameOfDirectory } from "../../storage/asset-names.ts";
import { keyName } from "../../storage/crypto/key-file.ts";
import type { Sealer, SealerSource } from "../../storage/crypto/sealing.ts";
import { asideEnding, type OnReplaced, readWhole } from "../../storage/file/atomic-file.ts";
import { beginAfter, endAfter } from "../../storage/file/clean-end.ts";
import { DirectoryRemoval } from "../../storage/file/directory-removal.ts";
import { JournalFile } from "../../storage/file/journal-file.ts";
import { journalPath } from "../../storage/file/journal-format.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { makeStorage } from "../../storage/make-storage.ts";
import type { SegmentLimits } from "../../storage/segment/segment-size.ts";
import { SmallFiles } from "../../storage/small-files.ts";
import { AssetSealers } from "./asset-sealers.ts";
import { FileStore } from "./file-store.ts";
import type { MessageStore } from "./message-store.ts";
import { Scrubber } from "./scrubber.ts";
import type { StateJournal } from "./state-journal.ts";
import type {
  FoundConsumer,
  FoundStream,
  OnDone,
  ReplicaMarker,
  Stores,
  StoresStatus,
  StreamLocation,
  StreamStoreOptions,
} from "./stores.ts";
import { YoungJournal } from "./young-journal.ts";

export interface FileStoresOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  /** host.checksumModule. */
  readonly checksumModule: WebAssembly.Module;
  /** Host.memory.copy, where there is one. */
  readonly copyBytes?: CopyBytes;
  /** `<store_dir>/jetstream`: made when it is missing, and locked for this process. */
  readonly directory: string;
  /** 0 is `sync_interval: always`: durable means synced. Else durable means written, and a sync follows this often. */
  readonly syncIntervalMillis: number;
  /** Syncs at the same time; 0 is the default. */
  readonly maxConcurrentIo?: number;
  /** Bytes per second that the scrubber reads. 0, or no value, turns it off. */
  readonly scrubRate?: number;
  /** Null keeps everything as it is: no compression, no encryption. */
  readonly sealers: SealerSource | null;
  /** Asks for a commitTurn() at the end of this turn. May be called often. */
  readonly wake: () => void;
  /** Serves streams and consumers of memory storage. */
  readonly memory: Stores;
  /** Smaller ones let tests see in little what happens in large. */
  readonly segmentLimits?: SegmentLimits;
  readonly blockCacheBytes?: number;
  readonly checkpointBytes?: number;
  readonly smallFilesBytes?: number;
}

/** Throws DiskError when the folder cannot be used, or is held by another process. */
export function openFileStores(options: FileStoresOptions): Stores {
  return new FileStores(options);
}

const lockName = ".lock";
const streamsDirectory = "streams";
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
  readonly #options: FileStoresOptions;
  readonly #deps: LogDeps;
  readonly #sealers: AssetSealers;
  readonly #removal: DirectoryRemoval;
  readonly #lock: Disposable;
  readonly #small: SmallFiles;
  readonly #scrubber: Scrubber | null;
  /** Of new streams, by their folders. */
  readonly #undescribed: Map<string, FileStore> = new Map();
  #failure: string | null = null;

  constructor(options: FileStoresOptions) {
    const { disk, directory, timers, log } = options;
    this.#options = options;
    this.#deps = makeStorage(options);
    if (!disk.syncsReachDisk) {
      const what = "acknowledged messages may be lost in a power failure";
      log.warn(`JetStream: on this system a sync may only reach the drive's cache: ${what}`);
    }
    this.#deps.directories.settleNow(directory);
    const lock = disk.lock(`${directory}/${lockName}`);
    this.#lock = lock;
    if (!lock.isExclusive) {
      options.log.warn(
        `JetStream: the file system of ${directory} does not support locks: make sure that no other server uses this directory`,
      );
    }
    beginAfter(this.#deps.assets, disk, directory, lockName);
    const { scrubRate = 0 } = options;
    this.#scrubber = scrubRate > 0 ? new Scrubber(this.#deps, directory, scrubRate) : null;
    this.#removal = new DirectoryRemoval(disk, timers);
    this.#small = new SmallFiles(this.#deps, directory, (path) => {
      const at = path.lastIndexOf("/");
      this.#removal.remove(path.slice(0, at), path.slice(at + 1), () => undefined);
    });
    this.#sealers = new AssetSealers(this.#deps, this.#small, options.sealers);
  }

  get status(): StoresStatus {
    const { group, gate } = this.#deps;
    return {
      failure: this.#failure,
      syncs: group.syncs,
      waits: gate.waits,
      syncTimes: group.syncTimes,
      scrub: this.#scrubber?.status ?? null,
    };
  }

  find(only?: string): readonly FoundStream[] {
    const { directory } = this.#options;
    const found: FoundStream[] = [];
    for (const account of only === undefined ? this.#namesIn(directory) : [only]) {
      const streams = `${directory}/${directoryName(account)}/${streamsDirectory}`;
      this.#sweep(streams);
      for (const stream of this.#finishedIn(streams)) {
        found.push(this.#findStream({ account, stream }));
      }
    }
    return found.sort(byPlace);
  }

  describeStream(place: StreamLocation, description: Uint8Array, onDone: OnDone): void {
    const directory = this.#streamDirectory(place);
    this.#replace(directory, descriptionName, contextOf(place), description, (failure) => {
      this.#undescribed.get(directory)?.described(failure);
      this.#undescribed.delete(directory);
      onDone(failure);
    });
  }

  markReplica(place: StreamLocation, { id, isShared }: ReplicaMarker, onDone: OnDone): void {
    const content = utf8Bytes(`${isShared ? replicatedMarker : unreplicatedMarker} ${id}`);
    this.#replace(this.#streamDirectory(place), replicaName, contextOf(place), content, onDone);
  }

  describeConsumer(
    place: StreamLocation,
    name: string,
    description: Uint8Array,
    onDone: OnDone,
  ): void {
    const directory = this.#consumerDirectory(place, name);
    this.#replace(directory, descriptionName, contextOf(place, name), description, onDone);
  }

  openMessages(place: StreamLocation, options: StreamStoreOptions): MessageStore {
    if (options.storage === "memory") {
      return this.#options.memory.openMessages(place, options);
    }
    const stream = this.#streamDirectory(place);
    const store = new FileStore({
      deps: this.#deps,
      directory: `${stream}/${messagesDirectory}`,
      name: contextOf(place),
      sealer: this.#sealerOf(stream, contextOf(place), options.compression),
      isRelaxed: options.isAsync || this.#options.syncIntervalMillis > 0,
      isReplayable: options.isReplayable ?? false,
      firstSequence: options.firstSequence,
      cost: options.cost ?? "file",
      scrubber: this.#scrubber,
    });
    if (options.isNew === true) {
      store.hold();
      this.#undescribed.set(stream, store);
    }
    return store;
  }

  openConsumer(place: StreamLocation, name: string, storage: "file" | "memory"): StateJournal {
    return storage === "memory"
      ? this.#options.memory.openConsumer(place, name, storage)
      : this.#youngJournal(this.#consumerDirectory(place, name), contextOf(place, name));
  }

  openOrigins(place: StreamLocation, storage: "file" | "memory"): StateJournal {
    return storage === "memory"
      ? this.#options.memory.openOrigins(place, storage)
      : this.#journal(this.#streamDirectory(place), originsName, contextOf(place));
  }

  openIds(
    place: StreamLocation,
    storage: "file" | "memory",
    isWanted: boolean,
  ): StateJournal | null {
    const directory = this.#streamDirectory(place);
    const isThere = (): boolean =>
      [0, 1].some((turn) => this.#options.disk.exists(journalPath(directory, idsName, turn)));
    // Replicas rely on this journal being synced whatever the sync interval is. Nothing waits for it but a replica's checkpoint.
    return storage === "file" && (isWanted || isThere())
      ? this.#journal(directory, idsName, contextOf(place), true)
      : null;
  }

  removeStream(place: StreamLocation, onDone: OnDone): void {
    const streams = `${this.#accountDirectory(place)}/${streamsDirectory}`;
    this.#options.memory.removeStream(place, () => undefined);
    this.#remove(streams, directoryName(place.stream), onDone);
  }

  removeConsumer(place: StreamLocation, name: string, onDone: OnDone): void {
    const consumers = `${this.#streamDirectory(place)}/${consumersDirectory}`;
    this.#options.memory.removeConsumer(place, name, () => undefined);
    this.#remove(consumers, directoryName(name), onDone);
  }

  setAside(place: StreamLocation, directory: string, onDone: OnDone): void {
    const { disk, directory: own } = this.#options;
    const from = this.#streamDirectory(place);
    const parent = `${directory}/${directoryName(place.account)}/${streamsDirectory}`;
    const move = (): void => {
      disk.rename(from, `${parent}/${directoryName(place.stream)}`);
      disk.syncVolumeNow(own);
    };
    const failure = failureOf(() => {
      this.#deps.directories.settleNow(parent);
      // Of small files only the journal may be durable, which is about to forget them.
      disk.syncVolumeNow(own);
    });
    if (failure !== null) {
      onDone(failure.message);
      return;
    }
    this.#small.forget(from, (kept) => onDone(kept ?? failureOf(move)?.message ?? null));
  }

  syncFound(onDone: () => void): void {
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
    await this.#options.memory.close();
    await this.#small.close();
    this.#deps.group.close();
    this.#deps.files.closeAll();
    this.#deps.cache.buffers.settle();
    endAfter(this.#deps.assets, this.#options.disk, this.#options.directory);
    this.#lock[Symbol.dispose]();
  }

  // --- inside

  #remove(parent: string, name: string, onDone: OnDone): void {
    this.#small.forget(`${parent}/${name}`, (failure) => {
      if (failure === null) {
        this.#removal.remove(parent, name, (kept) => {
          if (kept === null) {
            this.#small.isGone(`${parent}/${name}`);
          }
          onDone(kept);
        });
      } else {
        onDone(failure);
      }
    });
  }

  #sealerOf(
    directory: string,
    context: string,
    compression: "none" | "s2" | null = null,
  ): Sealer | null {
    const isNew = (): boolean => !this.#options.disk.exists(`${directory}/${descriptionName}`);
    return this.#sealers.of(directory, context, compression, isNew);
  }

  #accountDirectory(place: StreamLocation): string {
    return `${this.#options.directory}/${directoryName(place.account)}`;
  }

  #streamDirectory(place: StreamLocation): string {
    return `${this.#accountDirectory(place)}/${streamsDirectory}/${directoryName(place.stream)}`;
  }

  #consumerDirectory(place: StreamLocation, name: string): string {
    return `${this.#streamDirectory(place)}/${consumersDirectory}/${directoryName(name)}`;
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

  #replace(
    directory: string,
    name: string,
    context: string,
    content: Uint8Array,
    onDone: OnReplaced,
  ): void {
    const sealer = this.#sealerOf(directory, context);
    const sealed = sealer === null ? content : sealer.seal(content);
    this.#small.replace(`${directory}/${name}`, sealed, onDone);
  }

  /** Read when it is asked for: with many streams, all at once would be one long pause. */
  #findStream(place: StreamLocation): FoundStream {
    const description = (): Uint8Array | null =>
      this.#contentIn(this.#streamDirectory(place), descriptionName, contextOf(place));
    const consumers = (): readonly FoundConsumer[] => this.#consumersOf(place);
    const replica = (): ReplicaMarker | null => this.#replicaMarker(place);
    return {
      place,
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

  /** One that cannot be read is damaged, and nobody knows whether others have replicas: it is not served alone. */
  #replicaMarker(place: StreamLocation): ReplicaMarker | null {
    const directory = this.#streamDirectory(place);
    if (!this.#options.disk.exists(`${directory}/${replicaName}`)) {
      return null;
    }
    const content = this.#contentIn(directory, replicaName, contextOf(place));
    const [kind = "", id = ""] = content === null ? [] : utf8Text(content).split(" ");
    return { id, isShared: kind !== unreplicatedMarker };
  }

  #consumersOf(place: StreamLocation): readonly FoundConsumer[] {
    const directory = `${this.#streamDirectory(place)}/${consumersDirectory}`;
    this.#sweep(directory);
    return this.#finishedIn(directory).map((name) => {
      const own = this.#consumerDirectory(place, name);
      return { name, description: this.#contentIn(own, descriptionName, contextOf(place, name)) };
    });
  }

  /** Null when it cannot be read: it is told of, and stays. */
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

  /** Sorted. A folder that cannot be read hides only what is in it. */
  #namesIn(directory: string): readonly string[] {
    const { disk, log } = this.#options;
    try {
      return disk.isDirectory(directory)
        ? disk
            .list(directory)
            .filter((name) => this.#isAsset(`${directory}/${name}`))
            .map(nameOfDirectory)
            .filter((name) => name !== null)
            .sort()
        : [];
    } catch (failure) {
      log.error(`JetStream: ${directory}: ${messageOrRethrow(failure)}`);
      this.#failure ??= messageOrRethrow(failure);
      return [];
    }
  }

  /**
   * Takes away what a creation left that was never finished, and so never answered: its description was on its way, or
   * not even that, but perhaps a key. Where a description is missing otherwise, the asset stays and is told of.
   */
  #finishedIn(parent: string): readonly string[] {
    const { log } = this.#options;
    return this.#namesIn(parent).filter((name) => {
      const directory = `${parent}/${directoryName(name)}`;
      const isUnfinished = this.#isUnfinished(directory);
      if (isUnfinished) {
        log.notice(`JetStream: removing ${directory}, whose creation was never completed`);
        this.#removal.remove(parent, directoryName(name), () => undefined);
      }
      return !isUnfinished;
    });
  }

  /** Accounts have no description, most else has. */
  #isAsset(path: string): boolean {
    const { disk } = this.#options;
    return disk.exists(`${path}/${descriptionName}`) || disk.isDirectory(path);
  }

  #isUnfinished(directory: string): boolean {
    const { disk } = this.#options;
    if (disk.exists(`${directory}/${descriptionName}`)) {
      return false;
    }
    const names = disk.list(directory);
    const isEmpty = names.every((entry) => entry.startsWith(keyName) || entry === replicaName);
    const isUnderWay = names.includes(`${descriptionName}${asideEnding}`);
    const hasMore = names.includes(consumersDirectory) || names.includes(messagesDirectory);
    return (isUnderWay || isEmpty) && !hasMore;
  }

  #sweep(directory: string): void {
    if (this.#options.disk.isDirectory(directory)) {
      this.#removal.sweep(directory);
    }
  }
}

function contextOf(place: StreamLocation, consumer?: string): string {
  const stream = `${place.account}/${place.stream}`;
  return consumer === undefined ? stream : `${stream}/${consumer}`;
}

function byPlace({ place: one }: FoundStream, { place: other }: FoundStream): number {
  const [first, second] =
    one.account === other.account ? [one.stream, other.stream] : [one.account, other.account];
  return first < second ? -1 : 1;
}
