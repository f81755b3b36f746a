// Implements `Stores` in memory, for a server's memory streams, for embedding without a disk, and
// for tests. Like a disk, it keeps assets with file storage when their stores are closed and
// reopened; those with memory storage are discarded.

import { type CopyBytes, copyBytes } from "../../../base/bytes.ts";
import { Histogram } from "../../../base/histogram.ts";
import { syncMillisBounds } from "../../../storage/file/group-commit.ts";
import type { RecoveredState } from "../../../storage/file/journal-file.ts";
import type { MessageStore } from "../message-store.ts";
import type { StateJournal } from "../state-journal.ts";
import {
  byLocation,
  type FoundStream,
  type OnDone,
  type ReplicaMarker,
  type Stores,
  type StoresStatus,
  type StreamLocation,
  type StreamStoreOptions,
} from "../stores.ts";
import type { Pages } from "./block-slabs.ts";
import { MemoryStore } from "./memory-store.ts";

export interface MemoryStoresOptions {
  /** The host's fast byte copy (`Host.memory.copy`), if it has one. */
  readonly copyBytes?: CopyBytes;
  /** The host's page control (`Host.memory`), if it has one. */
  readonly pages?: Pages;
  /** Requests a `commitTurn` call at the end of this turn. */
  readonly wake: () => void;
}

interface KeptConsumer {
  description: Uint8Array | null;
  /** The most recently opened journal, whose contents the next one recovers. */
  journal: MemoryJournal | null;
}

interface KeptStream {
  readonly location: StreamLocation;
  description: Uint8Array | null;
  replica: ReplicaMarker | null;
  messages: MemoryStore | null;
  readonly consumers: Map<string, KeptConsumer>;
  readonly ids: KeptConsumer;
  readonly origins: KeptConsumer;
}

interface Settling {
  settle(): void;
}

const nothing: Uint8Array = new Uint8Array(0);

export class MemoryStores implements Stores {
  readonly status: StoresStatus = {
    failure: null,
    syncs: 0,
    waits: { waiters: 0, waits: 0, waitMillis: 0, maxWaitMillis: 0 },
    syncTimes: new Histogram(syncMillisBounds),
  };
  readonly #options: MemoryStoresOptions;
  readonly #streams: Map<string, KeptStream> = new Map();
  #dirty: Settling[] = [];
  #done: OnDone[] = [];

  constructor(options: MemoryStoresOptions) {
    this.#options = options;
  }

  find(account?: string): readonly FoundStream[] {
    const described = [...this.#streams.values()].filter(
      ({ description, location }) =>
        description !== null && (account === undefined || location.account === account),
    );
    const found = described.map(({ location, description, replica, consumers }) => ({
      location,
      description,
      replica,
      consumers: [...consumers]
        .filter(([, consumer]) => consumer.description !== null)
        .sort(([one], [other]) => (one < other ? -1 : 1))
        .map(([name, consumer]) => ({ name, description: consumer.description })),
    }));
    return found.sort(byLocation);
  }

  describeStream(location: StreamLocation, description: Uint8Array, onDone: OnDone): void {
    this.#streamAt(location).description = description.slice();
    this.#whenCommitted(onDone);
  }

  markReplica(location: StreamLocation, marker: ReplicaMarker, onDone: OnDone): void {
    this.#streamAt(location).replica = marker;
    this.#whenCommitted(onDone);
  }

  describeConsumer(
    location: StreamLocation,
    name: string,
    description: Uint8Array,
    onDone: OnDone,
  ): void {
    this.#consumerAt(location, name).description = description.slice();
    this.#whenCommitted(onDone);
  }

  openMessages(location: StreamLocation, options: StreamStoreOptions): MessageStore {
    const stream = this.#streamAt(location);
    const known = stream.messages;
    if (known !== null && options.storage === "file") {
      return known;
    }
    const made = new MemoryStore({
      firstSequence: options.firstSequence,
      cost: options.cost ?? options.storage,
      copyBytes: this.#options.copyBytes ?? copyBytes,
      pages: this.#options.pages ?? null,
      onWritten: this.#note,
    });
    stream.messages = options.storage === "file" ? made : null;
    return made;
  }

  openConsumer(location: StreamLocation, name: string): StateJournal {
    return this.#openJournal(this.#consumerAt(location, name), "file");
  }

  openOrigins(location: StreamLocation, storage: "file" | "memory"): StateJournal {
    return this.#openJournal(this.#streamAt(location).origins, storage);
  }

  openIds(
    location: StreamLocation,
    storage: "file" | "memory",
    isWanted: boolean,
  ): StateJournal | null {
    const { ids } = this.#streamAt(location);
    const isThere = (ids.journal?.contents ?? null) !== null;
    return storage === "file" && (isWanted || isThere) ? this.#openJournal(ids, storage) : null;
  }

  removeStream(location: StreamLocation, onDone: OnDone): void {
    this.#streams.delete(keyOf(location));
    this.#whenCommitted(onDone);
  }

  setAside(location: StreamLocation, _directory: string, onDone: OnDone): void {
    this.removeStream(location, onDone);
  }

  removeConsumer(location: StreamLocation, name: string, onDone: OnDone): void {
    this.#streams.get(keyOf(location))?.consumers.delete(name);
    this.#whenCommitted(onDone);
  }

  syncFound(onDone: () => void): void {
    onDone();
  }

  commitPart(): void {
    this.commitTurn();
  }

  commitTurn(): void {
    const dirty = this.#dirty;
    const done = this.#done;
    if (dirty.length + done.length === 0) {
      return;
    }
    this.#dirty = [];
    this.#done = [];
    for (const one of dirty) {
      one.settle();
    }
    for (const onDone of done) {
      onDone(null);
    }
  }

  close(): Promise<void> {
    this.commitTurn();
    return Promise.resolve();
  }

  readonly #note = (written: Settling): void => {
    this.#wakeOnce();
    this.#dirty.push(written);
  };

  #whenCommitted(onDone: OnDone): void {
    this.#wakeOnce();
    this.#done.push(onDone);
  }

  #wakeOnce(): void {
    if (this.#dirty.length === 0 && this.#done.length === 0) {
      this.#options.wake();
    }
  }

  #openJournal(consumer: KeptConsumer, storage: "file" | "memory"): StateJournal {
    const keeps = storage === "file";
    const recovered = keeps ? (consumer.journal?.contents ?? null) : null;
    const journal = new MemoryJournal({ keeps, recovered, onWritten: this.#note });
    consumer.journal = journal;
    return journal;
  }

  #streamAt(location: StreamLocation): KeptStream {
    const key = keyOf(location);
    const known = this.#streams.get(key);
    if (known !== undefined) {
      return known;
    }
    const made: KeptStream = {
      location,
      description: null,
      replica: null,
      messages: null,
      consumers: new Map(),
      origins: emptyConsumer(),
      ids: emptyConsumer(),
    };
    this.#streams.set(key, made);
    return made;
  }

  #consumerAt(location: StreamLocation, name: string): KeptConsumer {
    const { consumers } = this.#streamAt(location);
    const known = consumers.get(name);
    if (known !== undefined) {
      return known;
    }
    const made = emptyConsumer();
    consumers.set(name, made);
    return made;
  }
}

function emptyConsumer(): KeptConsumer {
  return { description: null, journal: null };
}

function keyOf(location: StreamLocation): string {
  return `${location.account.length}:${location.account}/${location.stream}`;
}

interface MemoryJournalOptions {
  /** Whether to keep the contents for `takeRecovered` after reopening. */
  readonly keeps: boolean;
  readonly recovered: RecoveredState | null;
  /** Requests a `settle` call at the end of this turn, after a write. */
  readonly onWritten: (journal: MemoryJournal) => void;
}

/**
 * Implements a state journal in memory. It can keep its contents, so that reopening it recovers
 * them; otherwise it only counts tickets.
 */
export class MemoryJournal implements StateJournal {
  readonly isDamaged = false;
  onDurable: () => void = () => {};
  onFailed: (reason: string) => void = () => {};
  readonly failure = null;
  readonly #options: MemoryJournalOptions;
  #recovered: RecoveredState | null;
  #snapshot: Uint8Array | null = null;
  #changes: Uint8Array[] = [];
  #changeBytes = 0;
  #written = 0;
  #durable = 0;

  constructor(options: MemoryJournalOptions) {
    this.#options = options;
    this.#recovered = options.recovered;
    this.#snapshot = options.recovered?.snapshot ?? null;
    this.#changes = [...(options.recovered?.changes ?? [])];
  }

  get written(): number {
    return this.#written;
  }

  get durable(): number {
    return this.#durable;
  }

  /** Stays 0 if the contents are not kept. */
  get changeBytes(): number {
    return this.#changeBytes;
  }

  /** The state that reopening would recover. */
  get contents(): RecoveredState | null {
    return this.#snapshot === null && this.#changes.length === 0
      ? null
      : { snapshot: this.#snapshot ?? nothing, changes: this.#changes };
  }

  takeRecovered(): RecoveredState | null {
    const recovered = this.#recovered;
    this.#recovered = null;
    return recovered;
  }

  append(change: Uint8Array): void {
    if (this.#options.keeps) {
      this.#changes.push(change.slice());
      this.#changeBytes += change.length;
    }
    this.#note();
  }

  replace(snapshot: Uint8Array): void {
    if (this.#options.keeps) {
      this.#snapshot = snapshot.slice();
      this.#changes = [];
      this.#changeBytes = 0;
    }
    this.#note();
  }

  wantDurable(): void {
    // Every write becomes durable at the end of the turn.
  }

  /** Called at the end of the turn to mark all writes as durable. */
  settle(): void {
    if (this.#durable < this.#written) {
      this.#durable = this.#written;
      this.onDurable();
    }
  }

  close(): Promise<void> {
    this.settle();
    return Promise.resolve();
  }

  #note(): void {
    this.#written++;
    if (this.#written === this.#durable + 1) {
      this.#options.onWritten(this);
    }
  }
}
