// Tracks how far a replica has applied the Raft log and how much of that is durable. It saves this
// progress, with the consumers, so that the log can be compacted, and checks it against the message
// store after a restart. replica-progress.ts has the file's format.

import { required } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { diverged, TermHistory } from "../../replication/replicated-state.ts";
import type { ReplacedFile } from "../../storage/file/replaced-file.ts";
import type { Scan } from "../stream/scans.ts";
import type { Stream } from "../stream/stream.ts";
import { ErasedMessages } from "./erased-messages.ts";
import { type Definitions, progressWithOnly } from "./kept-definitions.ts";
import { isConfiguration, isErasingPurge, isErasure } from "./log/entry-layout.ts";
import { originEntries } from "./log/entry-writer.ts";
import {
  noTier,
  type SavedProgress,
  type TierProgress,
  tierProgressOf,
  writeProgress,
} from "./replica-progress.ts";
import type { StreamReplica } from "./stream-replica.ts";
import type { WriteCaching } from "./write-caching.ts";

/**
 * Each second counts as this many applied bytes towards the next save. A smaller progress file is
 * saved whenever the log asks.
 */
const savedBytesPerSecond = 512 * 1024;
/** After a complete purge, even a large progress file is saved within this time. */
const maxPurgedSaveSeconds = 4;

export interface ProgressTrackerDeps {
  readonly stream: Stream;
  readonly replica: Pick<StreamReplica, "writeConsumers">;
  readonly caching: Pick<WriteCaching, "whenStored" | "writeWhenStored">;
  readonly group: () => Pick<ReplicaGroup, "error" | "purge" | "slowPurge"> | null;
  /** If null, the store is still synced, but no progress is written. */
  readonly openFile: ((content: () => Uint8Array) => ReplacedFile) | null;
  /** Whether damage was found, and the replica has not been compared with its peers since. */
  readonly isUnverified: () => boolean;
  /** Completes the installation of a snapshot's consumers, if one is in progress. */
  readonly finishSnapshot: () => void;
}

export class ProgressTracker {
  readonly erased: ErasedMessages = new ErasedMessages();
  /** The log may drop the entries up to this index. */
  durableIndex = 0;
  terms: TermHistory = new TermHistory();
  /**
   * At startup the store had messages whose removal had been synced. No checksum shows that, if the
   * file was cut between records.
   */
  hasLostRemovals = false;
  /**
   * The last `configure` entry and its log index. It is saved with the progress, because the log
   * drops it.
   */
  configuration: { readonly entry: Uint8Array; readonly index: number } | null = null;
  appliedIndex = 0;
  /**
   * The log index of the consumers that were loaded at the start, or from a snapshot whose sender
   * was replaying its log. Until the log is replayed up to it, they are ahead, and deleted ones may
   * exist again.
   */
  recoveredIndex = 0;
  /**
   * The log index up to which the message store is durable, and the stream's last sequence at that
   * index.
   */
  storedIndex = 0;
  storedSequence = 0;
  /** Synced message ids were missing at startup, and no snapshot has brought them since. */
  hasLostIds = false;
  readonly #deps: ProgressTrackerDeps;
  readonly #file: ReplacedFile | null;
  #storedRemovals = 0;
  #storedTier: TierProgress = noTier;
  #idsIndex = 0;
  #isSaving = false;
  #encoding: Scan | null = null;
  /** The content for the next write of the progress file. */
  #encoded: Uint8Array | null = null;
  /**
   * The size of the last progress file, and the bytes to apply before writing it again is worth its
   * cost.
   */
  #savedBytes = 0;
  #bytesUntilSave = 0;

  constructor(deps: ProgressTrackerDeps) {
    this.#deps = deps;
    this.#file = deps.openFile?.(() => this.#takeEncoded()) ?? null;
  }

  get isWriting(): boolean {
    return this.#file?.isWriting === true;
  }

  // --- tracking

  /** Call this once a second. */
  maintain(): void {
    this.#bytesUntilSave -= savedBytesPerSecond;
  }

  countApplied(bytes: number): void {
    this.#bytesUntilSave -= bytes;
  }

  /** Keeps the entries whose effect the message store does not record. */
  keepEntry(index: number, entry: Uint8Array): void {
    if (isErasure(entry)) {
      this.erased.add(entry);
      // The entry that stored the erased message must not stay readable in the journal.
      this.#deps.group()?.purge.upTo(index);
      this.#bytesUntilSave = 0;
    } else if (isErasingPurge(entry)) {
      this.#purgeSlowly(index);
    } else if (isConfiguration(entry)) {
      this.configuration = { entry: entry.slice(), index };
    }
  }

  #purgeSlowly(index: number): void {
    this.#deps.group()?.slowPurge.upTo(index);
    const maxBytes = maxPurgedSaveSeconds * savedBytesPerSecond;
    this.#bytesUntilSave = Math.min(this.#bytesUntilSave, maxBytes);
  }

  snapshotInstalled(index: number, terms: TermHistory, consumersIndex: number): void {
    this.appliedIndex = index;
    this.terms = terms;
    this.recoveredIndex = consumersIndex;
    this.hasLostIds = false;
    // The snapshot may replace a complete purge.
    this.#purgeSlowly(index);
  }

  // --- saving

  /** Replaces the progress with the definitions alone. */
  async discard(definitions: Definitions): Promise<void> {
    const file = this.#file;
    if (file !== null) {
      this.#encoded = progressWithOnly(definitions);
      await new Promise((resolve) => file.replace(resolve));
    }
  }

  saveIfDue(): void {
    if (this.appliedIndex >= this.recoveredIndex && !this.#isSaving && this.#bytesUntilSave <= 0) {
      this.save(() => undefined);
    }
  }

  /**
   * Syncs the message ids and the messages, then saves the replica's progress and consumers. The
   * log may then drop those entries.
   */
  save(onDone: (isDurable: boolean) => void): void {
    if (this.#deps.stream.failure !== null) {
      onDone(false);
      return;
    }
    this.#isSaving = true;
    const index = this.appliedIndex;
    const { state, integrity } = this.#deps.stream.store;
    const { lastSequence } = state;
    const removals = lastSequence - state.messages - (integrity?.lost.size ?? 0);
    const tier = tierProgressOf(this.#deps.stream);
    this.#sync(index, (idsIndex) => {
      this.storedIndex = Math.max(this.storedIndex, index);
      this.#idsIndex = idsIndex;
      this.#storedTier = tier;
      this.storedSequence = Math.max(this.storedSequence, lastSequence);
      this.#storedRemovals = Math.max(this.#storedRemovals, removals);
      this.#write((failure) => {
        this.#isSaving = false;
        if (failure === null) {
          this.durableIndex = Math.max(this.durableIndex, index);
        }
        onDone(failure === null);
      });
    });
  }

  /** Encodes the progress, which may take several turns, and replaces the file. */
  #write(onDone: (failure: string | null) => void): void {
    const file = this.#file;
    if (file === null) {
      onDone(null);
      return;
    }
    this.#deps.finishSnapshot();
    this.#encoding?.finish();
    this.#encoding = this.#deps.stream.scans.runNow(this.#content(), (result) => {
      const content = result === "unavailable" ? null : result;
      this.#encoding = null;
      this.#deps.caching.whenStored(() => {
        this.#encoded = content ?? this.#encoded;
        if (content === null || this.#deps.group()?.error === diverged) {
          onDone("the stream was closed");
        } else {
          file.replace(onDone);
        }
      });
    });
  }

  #sync(index: number, onSynced: (idsIndex: number) => void): void {
    const { store, ids } = this.#deps.stream;
    const { lastSequence } = store.state;
    const syncStore = (idsIndex: number): void => {
      store.whenSynced(() => onSynced(idsIndex));
      this.#deps.caching.writeWhenStored();
    };
    this.#deps.caching.whenStored(() =>
      ids.gone === null ? syncStore(0) : ids.gone.checkpoint(index, lastSequence, syncStore),
    );
  }

  #takeEncoded(): Uint8Array {
    const content = required(this.#encoded, "the content of the progress file");
    this.#encoded = null;
    return content;
  }

  *#content(): Gradual<Uint8Array> {
    const writer = new VarintWriter();
    writer.reserve(2 * this.#savedBytes);
    const isReplaying = this.appliedIndex < this.recoveredIndex;
    writeProgress(writer, {
      index: isReplaying ? this.recoveredIndex : this.appliedIndex,
      stored: this.storedIndex,
      lastSequence: this.storedSequence,
      idsIndex: this.#idsIndex,
      removals: this.#storedRemovals,
      tier: this.#storedTier,
      terms: this.terms,
      isUnverified: this.#deps.isUnverified(),
      configuration: this.configuration?.entry ?? null,
      entries: [...this.erased.entries, ...originEntries(this.#deps.stream)],
    });
    yield* this.#deps.replica.writeConsumers(writer, isReplaying ? this.recoveredIndex : 0);
    this.#savedBytes = writer.length;
    this.#bytesUntilSave = writer.length - savedBytesPerSecond;
    return writer.bytes;
  }

  // --- after a restart

  recover(saved: SavedProgress): void {
    const { index, stored, lastSequence, idsIndex, removals, erasures } = saved;
    this.terms = saved.terms;
    this.configuration = saved.configuration && { entry: saved.configuration, index };
    const { state } = this.#deps.stream.store;
    this.hasLostRemovals = saved.isUnverified || state.lastSequence - state.messages < removals;
    for (const erasure of erasures) {
      this.erased.add(erasure);
    }
    this.hasLostIds = (this.#deps.stream.ids.gone?.checkpointIndex ?? 0) < idsIndex;
    const { epoch, uploadedSequence } = tierProgressOf(this.#deps.stream);
    const hasLostTier = epoch < saved.tier.epoch || uploadedSequence < saved.tier.uploadedSequence;
    if (this.hasLostIds || hasLostTier || state.lastSequence < lastSequence) {
      // Synced data is missing from the files. The log is replayed from its start, or a snapshot is
      // requested.
      return;
    }
    this.appliedIndex = stored;
    this.storedIndex = stored;
    this.storedSequence = lastSequence;
    this.#storedRemovals = removals;
    this.#storedTier = saved.tier;
    this.#idsIndex = idsIndex;
    this.durableIndex = stored;
  }
}
