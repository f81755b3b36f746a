// Keeps this server's replica of the meta state and writes it to a snapshot file from time to time.
// If the file is unreadable, the state is rebuilt from the log or fetched from a peer.

import { VarintReader } from "../../formats/varint-reader.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import {
  type CommittedEntry,
  type ReplicatedState,
  type SnapshotPoint,
  type SnapshotSource,
  type SnapshotTarget,
  TermHistory,
} from "../../replication/replicated-state.ts";
import { unorderedDigest } from "../../replication/state-digest.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import { ReplacedFile } from "../../storage/file/replaced-file.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { readMetaEntry } from "./meta-entry.ts";
import { MetaSnapshots } from "./meta-snapshots.ts";
import { MetaState, type PlacedStream } from "./meta-state.ts";

const fileName = "meta";
/** The snapshot file is rewritten after this many applied entries. */
const savedEvery = 50;

export interface MetaListener {
  /** The meta state has changed. */
  changed(): void;
  /** This server has gained or lost the meta leadership. */
  leads(isLeading: boolean): void;
  halted(reason: string): void;
  /** The meta state has become durable. Erasures of replicas may have been waiting for that. */
  settled(): void;
  /** An operator has removed this server from the cluster. */
  dismissed(): void;
}

export interface MetaHistory {
  /** The state after the last entry of the log. */
  readonly state: MetaState;
  readonly serverNames: ReadonlyMap<PeerId, string>;
  /** Includes streams that the log deletes. */
  readonly streams: readonly PlacedStream[];
}

export class MetaReplica implements ReplicatedState {
  state: MetaState = new MetaState();
  terms: TermHistory = new TermHistory();
  durableIndex = 0;
  isLeading = false;
  /**
   * This server has led in this process, so it has applied everything that was committed before the
   * process started.
   */
  hasBeenLeader = false;
  readonly #file: ReplacedFile;
  readonly #listener: MetaListener;
  readonly #snapshots: MetaSnapshots;
  #index = 0;
  /**
   * The last index that the log delivered. After a restart it is below `#index` until the replay
   * reaches the snapshot.
   */
  #replayedIndex = 0;
  #isSaving = false;
  /**
   * True while the state is that of a received snapshot, and the log is not yet compacted to it.
   */
  #isInstalling = false;
  readonly #disk: LogDeps["disk"];
  readonly #directory: string;
  readonly #checksum: LogDeps["checksum"];
  /**
   * When the state was last saved and how long that took; null if this process has not saved it.
   */
  saved: { readonly atNanos: bigint; readonly tookMillis: number } | null = null;
  readonly #clock: LogDeps["clock"];

  constructor(deps: LogDeps, directory: string, listener: MetaListener, sealer: Sealer | null) {
    this.#file = new ReplacedFile(deps, directory, fileName, () => this.#encode(), sealer);
    this.#listener = listener;
    this.#clock = deps.clock;
    this.#disk = deps.disk;
    this.#directory = directory;
    this.#checksum = deps.checksum;
    this.#snapshots = new MetaSnapshots(deps.checksum);
    const bytes = this.#file.read();
    if (bytes !== null && this.#become(bytes)) {
      this.durableIndex = this.#index;
    }
  }

  /**
   * Whether the whole current state would survive a restart. Replicas are erased only then: a
   * server that forgot the reason would recreate the replica without the votes that it had cast.
   */
  get isDurable(): boolean {
    return this.durableIndex >= this.#index;
  }

  /** The index of the last entry that `state` contains. */
  get index(): number {
    return this.#index;
  }

  isAheadOf(lastIndex: number): boolean {
    return this.#index > lastIndex;
  }

  hasApplied(index: number): boolean {
    return index <= this.#index && !this.#isInstalling;
  }

  digest(): number {
    const { servers, streams } = this.state;
    const assignments = streams
      .values()
      .map(
        ({ stream, replicas }) =>
          `${stream.group} ${replicas} ${this.#checksum.ofLong(stream.description)}`,
      );
    return unorderedDigest([...servers.keys(), ...assignments]);
  }

  /** True while the snapshot file is being written. */
  get isSaving(): boolean {
    return this.#file.isWriting;
  }

  /** Moves the snapshot file, if there is one, to this directory. Throws DiskError. */
  setAside(aside: string): void {
    const path = `${this.#directory}/${fileName}`;
    this.#disk.makeDirectory(aside);
    if (this.#disk.exists(path)) {
      this.#disk.rename(path, `${aside}/${fileName}`);
      this.#disk.syncVolumeNow(aside);
    }
  }

  makeDurable(): void {
    if (!this.isDurable && !this.#isSaving) {
      this.#save((isDurable) => {
        if (isDurable) {
          this.#listener.settled();
        }
      });
    }
  }

  /** Resolves when the current state is durable, or cannot be saved. */
  async save(): Promise<void> {
    if (!this.isDurable) {
      await new Promise((resolve) => this.#save(resolve));
    }
  }

  apply(entries: readonly CommittedEntry[], index: number): boolean {
    for (const entry of entries.filter((one) => one.index > this.#index)) {
      const fact = readMetaEntry(entry.bytes);
      if (fact === null) {
        return false;
      }
      this.state.apply(fact);
      this.#index = entry.index;
    }
    this.#index = Math.max(this.#index, index);
    this.#replayedIndex = index;
    this.#snapshots.applied(index);
    if (this.#index - this.durableIndex >= savedEvery) {
      this.makeDurable();
    }
    this.#listener.changed();
    return true;
  }

  lead(): void {
    if (this.#index > this.#replayedIndex) {
      // No surviving log reaches the snapshot, as on a single server with a truncated journal. New
      // entries reuse the lost indexes.
      this.#index = this.#replayedIndex;
      this.durableIndex = 0;
      this.makeDurable();
    }
    this.isLeading = true;
    this.hasBeenLeader = true;
    this.#listener.leads(true);
  }

  stopLeading(): void {
    this.isLeading = false;
    this.#listener.leads(false);
  }

  halted(reason: string): void {
    this.#listener.halted(reason);
  }

  get snapshotPosition(): number {
    return this.#snapshots.position;
  }

  openSnapshot(position: number, snapshotPoint: SnapshotPoint): SnapshotSource {
    return this.#snapshots.open({ snapshotPoint, bytes: this.#encode() }, position);
  }

  receiveSnapshot(_index: number, continuesLog: (history: TermHistory) => boolean): SnapshotTarget {
    let pieces = 0;
    return {
      add: (piece) => this.#snapshots.add(piece, pieces++ === 0),
      finish: (onDone) => {
        if (this.#become(this.#snapshots.takeReceived(), continuesLog)) {
          this.#isInstalling = true;
          this.#save((isDurable) => {
            this.#isInstalling = false;
            onDone(isDurable);
          });
          this.#listener.changed();
        } else {
          // The snapshot is invalid or of another log. The previous state is kept and saved again.
          this.#save(() => onDone(false));
        }
      },
      abandon: () => undefined,
    };
  }

  #encode(): Uint8Array {
    const writer = new VarintWriter();
    writer.number(this.#index);
    const state = this.state.encode();
    writer.range(state, 0, state.length);
    this.terms.write(writer);
    return writer.bytes.slice();
  }

  #become(bytes: Uint8Array, accepts: (history: TermHistory) => boolean = () => true): boolean {
    const reader = new VarintReader(bytes);
    const index = reader.number();
    const state = MetaState.decode(reader.range());
    const terms = TermHistory.read(reader);
    if (state === null || reader.isBroken || !accepts(terms)) {
      return false;
    }
    this.terms = terms;
    this.#index = index;
    this.state = state;
    return true;
  }

  #save(onDone: (isDurable: boolean) => void): void {
    this.#isSaving = true;
    const index = this.#index;
    const began = this.#clock.monotonicMillis();
    this.#file.replace((failure) => {
      this.#isSaving = false;
      const tookMillis = this.#clock.monotonicMillis() - began;
      this.saved = { atNanos: this.#clock.wallNanos(), tookMillis };
      if (failure === null) {
        this.durableIndex = Math.max(this.durableIndex, index);
      }
      onDone(failure === null);
    });
  }
}

/**
 * Reconstructs which servers and streams this server has ever heard of, from its meta snapshot and
 * the log after it. The log need not be committed, so the result serves only to identify things,
 * never as an assignment. It is available before there is a meta leader. `entries` are those that
 * `applied` does not contain yet.
 */
export function metaHistory(applied: MetaState, entries: readonly CommittedEntry[]): MetaHistory {
  const state = MetaState.decode(applied.encode()) ?? new MetaState();
  const deleted: PlacedStream[] = [];
  for (const { bytes } of entries) {
    const entry = readMetaEntry(bytes);
    const placed = entry?.kind === "streamGone" ? state.streams.get(entry.group) : undefined;
    if (placed !== undefined) {
      deleted.push(placed);
    }
    if (entry !== null) {
      state.apply(entry);
    }
  }
  return {
    state,
    serverNames: new Map([...state.servers].map(([peer, { name }]) => [peer, name])),
    streams: [...deleted, ...state.streams.values()],
  };
}
