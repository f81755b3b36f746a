// Runs this server's replica of one stream as a Raft state machine. A follower applies the log. The leader accepts changes and
// appends them to the log before applying them. Leader-only state is discarded when the leadership ends, so the next leader
// continues from the log alone.

import { assert, required } from "../../base/assert.ts";
import { entryBuffers } from "../../base/buffer-pool.ts";
import type { CopyBytes } from "../../base/bytes.ts";
import type { Gradual } from "../../base/gradual.ts";
import { haltReason } from "../../base/input-guard.ts";
import { featureLevels, hasFeature } from "../../formats/peer-features.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import type { ReplicaMessage } from "../../replication/frame.ts";
import type { Lease } from "../../replication/lease.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import type { ReplicaId } from "../../replication/replica-id.ts";
import {
  type CommittedEntry,
  diverged,
  type Message,
  type ReplicatedState,
  type SnapshotPoint,
  type SnapshotSource,
  type SnapshotTarget,
  TermHistory,
} from "../../replication/replicated-state.ts";
import type { ReplacedFile } from "../../storage/file/replaced-file.ts";
import type { StateClock } from "../consumer/state/consumer-state.ts";
import type { ConsumerLog } from "../consumer/state/consumer-store.ts";
import { termBefore } from "../failover/previous-term.ts";
import { ElectionGrace } from "../failover/publishes/election-grace.ts";
import { LateReplies } from "../failover/publishes/late-replies.ts";
import { ReceiptReports } from "../failover/publishes/receipt-reports.ts";
import { uncommittedPublishes } from "../failover/publishes/uncommitted-publishes.ts";
import type { CommitRefusal, CommitTarget, Committer } from "../stream/committer.ts";
import { usesCaching } from "../stream/config/caching-config.ts";
import { readModeOf } from "../stream/config/read-config.ts";
import type { Scan } from "../stream/scans.ts";
import type { Stream } from "../stream/stream.ts";
import {
  consumersOf,
  type Definitions,
  KeptDefinitions,
  progressWithOnly,
} from "./kept-definitions.ts";
import { isChanges, isChangesAt } from "./log/changes-reader.ts";
import { isConfiguration, isErasure, isOfTier, isPurgeStep } from "./log/entry-layout.ts";
import { loadForEntry } from "./log/entry-loads.ts";
import { readEntry } from "./log/entry-reader.ts";
import { originEntries } from "./log/entry-writer.ts";
import { LogCommitter, type ReplicatedLog } from "./log/log-committer.ts";
import { hasMessageOf, hasRemovalOf, hasUnloggedSequence } from "./log/stored-effects.ts";
import { ReplicaReads } from "./reads/replica-reads.ts";
import { ReplicaRepair } from "./repair/replica-repair.ts";
import {
  noTier,
  type SavedProgress,
  type TierProgress,
  tierProgressOf,
  writeProgress,
} from "./replica-progress.ts";
import { SnapshotReceiver } from "./snapshot/snapshot-receiver.ts";
import {
  eachEntry,
  isOfEnd,
  StreamSnapshot,
  termsIn,
  termsRecord,
} from "./snapshot/stream-snapshot.ts";
import { type ReplayRule, StreamReplica } from "./stream-replica.ts";
import { WriteCaching } from "./write-caching.ts";

/** Runs a stream's consumers while this server is the stream leader. */
export interface ConsumerHost {
  /** Starts the consumers from the state that the log gives them. Many take several turns; `stopLeading` cancels that. */
  lead(replica: StreamReplica, log: ConsumerLog, lease: Lease, onStarted: () => void): void;
  /** Stops the consumers. Changes that are not in the log are discarded. */
  stopLeading(): void;
  /** Called once a second. */
  maintain?(): void;
  turnEnded?(): void;
  /** Returns false if the message is not about consumers. */
  receive?(message: ReplicaMessage): boolean;
}

export interface ReplicatedStreamDeps {
  /** Creates the stream with the given committer, without starting it. */
  readonly makeStream: (makeCommitter: (target: CommitTarget) => Committer) => Stream;
  readonly createdNanos: bigint;
  readonly clock: StateClock;
  readonly copyBytes?: CopyBytes;
  readonly consumers: ConsumerHost;
  /**
   * Opens the file that records the replica's progress. If null, nothing is saved and the replica starts empty after a restart.
   */
  readonly openFile: ((content: () => Uint8Array) => ReplacedFile) | null;
  /** The contents of that file. If it has a configuration, `makeStream` must use it. */
  readonly saved: SavedProgress | null;
  /** Set instead of `saved` if the replica is volatile, was so before this start, or has discarded its state. */
  readonly definitions?: Definitions | null;
  /** The stream's store is in memory, and the file gets only the definitions. */
  readonly isVolatile?: boolean;
  readonly onConfigured?: () => void;
  readonly onHalted: (reason: string) => void;
}

/** A replica that missed more erasures than this removes the older messages without overwriting them. */
const maxErasures = 10_000;
/** Each second counts as this many applied bytes towards the next save. A smaller progress file is saved whenever the log asks. */
const savedBytesPerSecond = 512 * 1024;

export class ReplicatedStream implements ReplicatedState {
  readonly appliesInSlices = true;
  readonly stream: Stream;
  readonly replica: StreamReplica;
  readonly caching: WriteCaching;
  readonly electionGrace: ElectionGrace;
  readonly isVolatile: boolean;
  /** Set once the replica has joined its Raft group. */
  group: ReplicaGroup | null = null;
  /** Called when this replica has become the leader and its stream accepts messages. */
  onStarted: (() => void) | null = null;
  /** Called after an election. The replica starts at `onHeld`. With `wasReplaced`, it has served before another leader. */
  takeOver: (wasReplaced: boolean, onHeld: () => void) => void = (_, onHeld) => onHeld();
  /** Set while the stream stops because the leadership has ended. */
  uncommitted: ReturnType<typeof uncommittedPublishes> = null;
  durableIndex = 0;
  terms: TermHistory;
  /** At startup the store had messages whose removal had been synced. No checksum shows that, if the file was cut between records. */
  hasLostRemovals = false;
  /** Whether the log shows that no other server has led the stream since this one last served it. */
  isReelected = false;
  readonly #deps: ReplicatedStreamDeps;
  readonly #committer: LogCommitter;
  readonly #file: ReplacedFile | null;
  readonly #definitions: KeptDefinitions | null;
  readonly #reads: ReplicaReads;
  readonly #repair: ReplicaRepair | null;
  readonly #erased: ErasedMessages = new ErasedMessages();
  readonly #lateReplies: LateReplies = new LateReplies();
  readonly #reports: ReceiptReports = new ReceiptReports();
  /** The terms in which this replica was last elected, and in which it last served clients. */
  #term = 0;
  #servedTerm = -1;
  /** The last `configure` entry and its log index. It is saved with the progress, because the log drops it. */
  #configuration: { readonly entry: Uint8Array; readonly index: number } | null = null;
  #applied = 0;
  /**
   * The log index of the consumers that were loaded at the start, or from a snapshot whose sender was replaying its log. Until the log is
   * replayed up to it, they are ahead, and deleted ones may exist again.
   */
  #recoveredIndex = 0;
  /** The log index up to which the message store is durable, and the stream's last sequence at that index. */
  #stored = 0;
  #storedSequence = 0;
  #storedRemovals = 0;
  #storedTier: TierProgress = noTier;
  #idsIndex = 0;
  /** Synced message ids were missing at startup, and no snapshot has brought them since. */
  #hasLostIds = false;
  /** The index of the last snapshot that the store has received a part of. Below it, the store says nothing about the local log. */
  #snapshotIndex = 0;
  #isSaving = false;
  /** Takes over the consumers of a snapshot. Anything that uses the consumers completes it first. */
  #installing: Scan | null = null;
  #encoding: Scan | null = null;
  /** The content for the next write of the progress file. */
  #encoded: Uint8Array | null = null;
  /** The size of the last progress file, and the bytes to apply before writing it again is worth its cost. */
  #savedBytes = 0;
  #bytesUntilSave = 0;
  #isLeading = false;
  #isStarting = false;
  #isTransferring = false;

  constructor(deps: ReplicatedStreamDeps) {
    const { definitions, openFile, isVolatile = false } = deps;
    this.#deps = deps;
    this.isVolatile = isVolatile;
    this.terms = deps.saved?.terms ?? new TermHistory();
    this.caching = new WriteCaching(this, definitions ?? null);
    // `release` gives back only these entries.
    entryBuffers.isGivenBack = isChangesAt;
    let committer: LogCommitter | null = null;
    this.stream = deps.makeStream((target) => {
      committer = new LogCommitter(target, this.#log(), deps.createdNanos, deps.copyBytes);
      return committer;
    });
    if (committer === null) {
      throw new TypeError("the stream did not create its committer");
    }
    this.#committer = committer;
    this.stream.publishing.receipts = this.#reports.receipts;
    this.electionGrace = new ElectionGrace(this);
    this.#reports.receipts.onUnrepeatable = (): void => this.electionGrace.renew();
    this.stream.ages.peerBehindMillis = (): number => this.group?.paths.maxClockBehindMillis ?? 0;
    this.replica = new StreamReplica(this.stream, deps.clock, (index) => this.#replayRuleAt(index));
    this.#reads = new ReplicaReads(this.stream, () => this.#repair?.isVerified !== false);
    this.#file = openFile && !isVolatile ? openFile(() => this.#takeEncoded()) : null;
    this.#definitions =
      openFile && isVolatile && definitions ? new KeptDefinitions(definitions, openFile) : null;
    try {
      if (deps.saved !== null) {
        this.#recover(deps.saved);
      }
    } catch (error) {
      this.contain(error);
    }
    const { integrity } = this.stream.store;
    this.#repair = integrity === undefined ? null : new ReplicaRepair(this, integrity);
  }

  /** Loads the saved consumers and source positions. It must end before the replica joins its group. */
  *recoverEntries({ entries, index }: SavedProgress): Gradual<void> {
    this.#recoveredIndex = index;
    try {
      yield* this.replica.take(entries, index);
    } catch (error) {
      this.contain(error);
    }
  }

  get isLeading(): boolean {
    return this.#isLeading && !this.#isStarting;
  }

  /** This replica has been elected and is starting its consumers. The stream does not serve clients yet. */
  get isStarting(): boolean {
    return this.#isStarting;
  }

  /** Periodic maintenance, called once a second. */
  maintain(): void {
    this.#lateReplies.maintain();
    if (this.stream.failure !== null) {
      // The group halts when it next does any work.
      this.group?.wantFlush();
      return;
    }
    this.stream.ages.compareClocks();
    this.#sampleSequence();
    this.#reports.receipts.expire(this.stream.clock.monotonicMillis());
    this.electionGrace.maintain();
    this.caching.maintain();
    this.#definitions?.maintain();
    this.#keepDefinitions();
    this.#bytesUntilSave -= savedBytesPerSecond;
    this.#repair?.tick();
    this.#deps.consumers.maintain?.();
    this.#reads.checkVerified();
    if (!this.#isLeading) {
      this.#reads.maintain(this.group);
    }
  }

  #sampleSequence(): void {
    const { store, clock } = this.stream;
    this.#reports.receipts.applied(store.state.lastSequence, clock.monotonicMillis());
  }

  /** Called at the end of each turn to append the consumers' changes to the log. */
  turnEnded(): void {
    if (this.#isLeading) {
      try {
        this.#committer.flush();
        this.#deps.consumers.turnEnded?.();
      } catch (error) {
        this.contain(error);
      }
    }
  }

  #log(): ReplicatedLog {
    const refusalNow = (): CommitRefusal | null => {
      const refusal = this.group?.refusal ?? null;
      if (refusal === null || refusal === "full") {
        return refusal;
      }
      // A transferee is not serving yet when this leader learns of its term.
      return this.group?.term === this.#term || this.#isTransferring ? "leaving" : "replaced";
    };
    const commonLevel = (): number => this.group?.commonLevel ?? 0;
    return {
      append: (entry) => {
        assert(this.group !== null, "the leader has no Raft group");
        return this.group.append(entry);
      },
      commitTogether: (first, last) => this.group?.commitTogether(first, last),
      memoryBytes: () => this.group?.memoryBytes ?? 0,
      wantAppend: () => this.group?.wantFlush(),
      get takesChanges() {
        return hasFeature(commonLevel(), "changes");
      },
      get takesTier() {
        return hasFeature(commonLevel(), "tier");
      },
      get refusal() {
        return refusalNow();
      },
    };
  }

  // --- the log

  flush(mayWait: boolean): boolean {
    const group = this.#isLeading ? this.group : null;
    this.#isTransferring = group?.refusal === "transferring";
    // A membership change may remove this leader, which then steps down without a transfer.
    if (group !== null && (this.#isTransferring || group.members.leaving.length > 0)) {
      this.#committer.consumers.handOver();
      return this.#committer.appendChanges();
    }
    return this.#committer.appendChanges(mayWait);
  }

  beforeSend(to: ReplicaId, message: Message): void {
    const { group, stream } = this;
    if (group !== null && this.isLeading && stream.config.subjects.length > 0) {
      this.#reports.beforeSend(group, to, message, stream.view.lastSequence);
    }
  }

  get needsCommitAtOnce(): boolean {
    return readModeOf(this.stream.config) === "stale";
  }

  isCostly(entry: Uint8Array): boolean {
    return isPurgeStep(entry);
  }

  load(entry: Uint8Array, onLoaded: () => void): boolean {
    try {
      return loadForEntry(this.stream, entry, onLoaded);
    } catch (error) {
      this.contain(error);
      return false;
    }
  }

  levelOf(entry: Uint8Array): number {
    return isChanges(entry) ? featureLevels.changes : isOfTier(entry) ? featureLevels.tier : 0;
  }

  apply(entries: readonly CommittedEntry[], index: number): boolean {
    this.#installing?.finish();
    const configuration = this.#configuration;
    for (const { index: at, bytes } of entries) {
      if (!this.#isLeading && isConfiguration(bytes) && at <= (configuration?.index ?? 0)) {
        // After a restart the log is replayed from before the saved configuration.
        continue;
      }
      // The leader's own stream entries are applied together below, by the committer.
      const isApplied = this.#isLeading
        ? this.replica.applyToConsumers(at, bytes)
        : this.replica.apply(at, bytes);
      if (!isApplied) {
        return false;
      }
      this.#note(at, bytes);
      this.#bytesUntilSave -= bytes.length;
    }
    this.#applied = index;
    if (this.#isLeading) {
      this.#committer.committed(index);
    }
    if (this.stream.failure !== null) {
      return false;
    }
    if (this.#configuration !== configuration) {
      this.caching.configured();
      this.#deps.onConfigured?.();
    }
    this.#sampleSequence();
    this.#reads.applied(index);
    this.#lateReplies.applied(index, this.group);
    this.durableIndex = this.isVolatile ? index : this.durableIndex;
    this.#keepDefinitions();
    return true;
  }

  #keepDefinitions(): void {
    if (
      this.#definitions !== null &&
      this.#configuration !== null &&
      this.#installing === null &&
      this.group?.hasCaughtUp
    ) {
      this.#definitions.update(this.replica, this.#configuration.entry);
    }
  }

  /** Applying a `changes` entry copies everything that is kept. Other entries are rare, and are left to the garbage collector. */
  release(entries: readonly CommittedEntry[]): void {
    for (const { bytes } of entries) {
      if (isChanges(bytes)) {
        entryBuffers.give(bytes);
      }
    }
  }

  /** Keeps the entries whose effect the message store does not record. */
  #note(index: number, entry: Uint8Array): void {
    if (isErasure(entry)) {
      this.#erased.add(entry);
      // The entry that stored the erased message must not stay readable in the journal.
      this.group?.purge.upTo(index);
      this.#bytesUntilSave = 0;
    } else if (isConfiguration(entry)) {
      this.#configuration = { entry: entry.slice(), index };
    }
  }

  lead(term: number): void {
    this.#term = term;
    this.#installing?.finish();
    // Entries that a leader lacks are permanently lost, so there is nothing more to replay.
    this.#recoveredIndex = 0;
    this.#isLeading = true;
    this.#isStarting = true;
    const group = required(this.group, "the leader has a Raft group");
    const { lease } = group;
    assert(lease !== null, "the leader has no lease");
    // Only the first leader of a log finds no configuration in it.
    const definitions = this.#configuration === null ? this.#deps.definitions : null;
    this.replica.forgotten = definitions ? consumersOf(definitions) : [];
    this.isReelected = termBefore(group) === this.#servedTerm;
    const start = (): void =>
      this.#deps.consumers.lead(this.replica, this.#committer.consumers, lease, () =>
        this.#serve(group),
      );
    this.takeOver(
      this.#servedTerm >= 0 && !this.isReelected,
      () => this.#isStarting && this.#term === term && group.guard(start),
    );
  }

  #serve(group: ReplicaGroup): void {
    const { view, clock } = this.stream;
    this.#reports.lead(group, view.lastSequence, clock.monotonicMillis());
    this.#isStarting = false;
    // Until now, the replicas of the consumers have kept the messages that they need.
    this.replica.isLocalLeader = true;
    this.#servedTerm = this.#term;
    this.stream.start();
    if (this.#configuration === null) {
      // Each replica was opened with the assignment that its server had then, and those may differ.
      this.stream.update(this.stream.config);
    }
    // The previous leader may have committed an acknowledgement but not the removal that follows from it.
    this.stream.reconcile();
    this.#reads.lead(this.group);
    this.onStarted?.();
  }

  stopLeading(): void {
    if (this.#isLeading) {
      this.#isLeading = false;
      this.#isStarting = false;
      this.replica.isLocalLeader = false;
      const abandoned = this.#committer.abandon();
      this.#lateReplies.keep(this.#term, abandoned);
      // After a later term has begun, this server may have routed its last publishes to the successor too.
      const term = this.group?.term === this.#term ? this.#term : null;
      this.uncommitted = uncommittedPublishes(this.stream, abandoned, term);
      this.stream.stop();
      this.uncommitted = null;
      this.#deps.consumers.stopLeading();
      this.#reads.stopLeading();
      this.maintain();
    }
  }

  get failure(): string | null {
    const { failure } = this.stream;
    if (failure === null && this.replica.isContradicted) {
      return diverged;
    }
    return failure === null || failure === haltReason
      ? failure
      : `this replica has stopped because its storage failed (${failure}); free space or repair the disk, then restart the server`;
  }

  contain(error: unknown): void {
    this.stream.halt(error);
  }

  halted(reason: string): void {
    this.#reads.stop();
    this.#deps.onHalted(reason);
  }

  // --- persistence

  /** Waits until all entries are committed and the replica's state is saved. For a leader that accepts no new changes. */
  async settle(): Promise<void> {
    const { consumers } = this.#committer;
    await new Promise<void>((resolve) => consumers.whenCommitted(resolve));
    await new Promise((resolve) => this.#save(resolve));
  }

  /** Has a closed replica start empty next time, as a volatile one always does. If the write fails, it keeps its state. */
  async discard(definitions: Definitions): Promise<void> {
    const file = this.#file;
    if (file !== null) {
      this.#encoded = progressWithOnly(definitions);
      await new Promise((resolve) => file.replace(resolve));
    }
  }

  /** A write of the progress file is in progress, so the file cannot be moved. */
  get isWritingProgress(): boolean {
    return this.#file?.isWriting === true;
  }

  isAheadOf(lastIndex: number, entries: readonly CommittedEntry[]): boolean {
    const isUnlogged = hasUnloggedSequence(this.stream.store, entries, this.#storedSequence);
    // A replica that halted while it was being opened has not read its progress.
    return this.stream.failure !== haltReason && (this.#stored > lastIndex || isUnlogged);
  }

  hasApplied(index: number, entries: readonly CommittedEntry[], followsRestart: boolean): boolean {
    const { store } = this.stream;
    if (this.#hasPartialSnapshot) {
      return false;
    }
    return (
      index <= this.#recoveredIndex ||
      hasMessageOf(store, entries) ||
      (followsRestart && hasRemovalOf(store, entries))
    );
  }

  get #hasPartialSnapshot(): boolean {
    return this.#snapshotIndex > (this.group?.applied ?? 0);
  }

  #replayRuleAt(index: number): ReplayRule {
    const { group, stream } = this;
    if (group === null) {
      return "compare";
    }
    // Without write caching, a leader is never rebuilt for its own log. It may have the last copy of the stream.
    if (group.isLeading) {
      return usesCaching(stream.config, stream.settings.cachesWrites) ? "compare" : "accept";
    }
    const isNewerThanStore =
      this.#snapshotIndex === 0 && group.log.termAt(index) > group.termAtStart;
    return isNewerThanStore ? "reject" : "compare";
  }

  digest(): number | null {
    return this.#hasPartialSnapshot || this.#installing !== null ? null : this.replica.digest();
  }

  makeDurable(): void {
    if (this.#applied >= this.#recoveredIndex && !this.#isSaving && this.#bytesUntilSave <= 0) {
      this.#save(() => undefined);
    }
  }

  /** Syncs the message ids and the messages, then saves the replica's progress and consumers. The log may then drop those entries. */
  #save(onDone: (isDurable: boolean) => void): void {
    if (this.stream.failure !== null) {
      onDone(false);
      return;
    }
    this.#isSaving = true;
    const index = this.#applied;
    const { state, integrity } = this.stream.store;
    const { lastSequence } = state;
    const removals = lastSequence - state.messages - (integrity?.lost.size ?? 0);
    const tier = tierProgressOf(this.stream);
    this.#sync(index, (idsIndex) => {
      this.#stored = Math.max(this.#stored, index);
      this.#idsIndex = idsIndex;
      this.#storedTier = tier;
      this.#storedSequence = Math.max(this.#storedSequence, lastSequence);
      this.#storedRemovals = Math.max(this.#storedRemovals, removals);
      const finish = (failure: string | null): void => {
        this.#isSaving = false;
        this.durableIndex =
          failure === null ? Math.max(this.durableIndex, index) : this.durableIndex;
        onDone(failure === null);
      };
      if (this.#file === null) {
        finish(null);
      } else {
        this.#installing?.finish();
        this.#encoding?.finish();
        this.#encoding = this.stream.scans.runNow(this.#content(), (result) => {
          const content = result === "unavailable" ? null : result;
          this.#encoding = null;
          this.caching.whenStored(() => {
            this.#encoded = content ?? this.#encoded;
            if (content === null || this.group?.error === diverged) {
              finish("the stream was closed");
            } else {
              this.#file?.replace(finish);
            }
          });
        });
      }
    });
  }

  #sync(index: number, onSynced: (idsIndex: number) => void): void {
    const { store, ids } = this.stream;
    const { lastSequence } = store.state;
    const syncStore = (idsIndex: number): void => {
      store.whenSynced(() => onSynced(idsIndex));
      this.caching.writeWhenStored();
    };
    this.caching.whenStored(() =>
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
    const isReplaying = this.#applied < this.#recoveredIndex;
    writeProgress(writer, {
      index: isReplaying ? this.#recoveredIndex : this.#applied,
      stored: this.#stored,
      lastSequence: this.#storedSequence,
      idsIndex: this.#idsIndex,
      removals: this.#storedRemovals,
      tier: this.#storedTier,
      terms: this.terms,
      isUnverified: this.#repair?.isVerified === false,
      configuration: this.#configuration?.entry ?? null,
      entries: [...this.#erased.entries, ...originEntries(this.stream)],
    });
    yield* this.replica.writeConsumers(writer, isReplaying ? this.#recoveredIndex : 0);
    this.#savedBytes = writer.length;
    this.#bytesUntilSave = writer.length - savedBytesPerSecond;
    return writer.bytes;
  }

  #recover(saved: SavedProgress): void {
    const { index, stored, lastSequence, idsIndex, removals, erasures } = saved;
    this.#configuration = saved.configuration && { entry: saved.configuration, index };
    const { state } = this.stream.store;
    this.hasLostRemovals = saved.isUnverified || state.lastSequence - state.messages < removals;
    for (const erasure of erasures) {
      this.#erased.add(erasure);
    }
    this.#hasLostIds = (this.stream.ids.gone?.checkpointIndex ?? 0) < idsIndex;
    const { epoch, uploadedSequence } = tierProgressOf(this.stream);
    const hasLostTier = epoch < saved.tier.epoch || uploadedSequence < saved.tier.uploadedSequence;
    if (this.#hasLostIds || hasLostTier || state.lastSequence < lastSequence) {
      // Synced data is missing from the files. The log is replayed from its start, or a snapshot is requested.
      return;
    }
    this.#applied = stored;
    this.#stored = stored;
    this.#storedSequence = lastSequence;
    this.#storedRemovals = removals;
    this.#storedTier = saved.tier;
    this.#idsIndex = idsIndex;
    this.durableIndex = stored;
  }

  receive(received: ReplicaMessage): void {
    if (
      !(
        this.#reports.receive(received.bytes, this.isLeading) ||
        this.#deps.consumers.receive?.(received)
      )
    ) {
      this.#repair?.receive(received);
    }
  }

  // --- snapshots

  /** The sequence up to which a snapshot need not carry messages. Stored messages are committed, so they are the same on every replica. */
  get snapshotPosition(): number {
    const { state, integrity } = this.stream.store;
    const awaited = integrity?.awaited.nextPresent(0) ?? -1;
    return this.#hasLostIds ? 0 : awaited > 0 ? awaited - 1 : state.lastSequence;
  }

  openSnapshot(position: number, { index }: SnapshotPoint): SnapshotSource {
    const { stream, replica } = this;
    this.#installing?.finish();
    // The snapshot cannot wait for the replay, which may need the receiver for a quorum.
    const recovered = this.#recoveredIndex;
    replica.hasSentAhead ||= index < recovered;
    // If the log has lost its end, other entries may take those indexes.
    const isAhead = index < recovered && recovered <= (this.group?.log.lastIndex ?? recovered);
    const consumers = replica.captureConsumers(new VarintWriter(), isAhead ? recovered : 0);
    const snapshot = new StreamSnapshot(stream, consumers, position);
    if (isAhead) {
      snapshot.setConsumersIndex(recovered);
    }
    const erasures = [...this.#erased.entries];
    snapshot.prepend([termsRecord(this.terms), ...erasures]);
    return snapshot;
  }

  /** The snapshot is applied on top of the existing messages, so a part of it does no harm while a log has its entries. */
  receiveSnapshot(
    index: number,
    continuesLog: (history: TermHistory) => boolean = () => true,
  ): SnapshotTarget {
    const { stream, replica } = this;
    this.#reads.stop();
    const receiver = new SnapshotReceiver(stream, (first, end) =>
      this.#repair?.confirmRemoval(first, end),
    );
    const consumersIndex = (): number => Math.max(index, receiver.consumersIndex);
    const last: Uint8Array[] = [];
    let terms = new TermHistory();
    const take = (entry: Uint8Array): boolean => {
      const sentTerms = termsIn(entry);
      if (sentTerms !== null) {
        terms = sentTerms;
        return continuesLog(terms);
      }
      this.#snapshotIndex = index;
      if (isOfEnd(entry)) {
        last.push(entry.slice());
        return true;
      }
      this.#note(isConfiguration(entry) ? consumersIndex() : index, entry);
      return receiver.take(entry);
    };
    let isWhole = true;
    return {
      add: (piece) => {
        isWhole &&= eachEntry(piece, take);
        this.#repair?.snapshotArrived();
        // A snapshot can reflect entries after its index, which only a later read index covers.
        this.#reads.stop();
      },
      finish: (onDone) => {
        if (!isWhole) {
          onDone(false);
          return;
        }
        this.#installing?.finish();
        this.#installing = this.stream.scans.runNow(
          replica.take(last, consumersIndex()),
          (isTaken) => {
            this.#installing = null;
            if (isTaken === true) {
              this.#applied = index;
              this.terms = terms;
              this.#recoveredIndex = receiver.consumersIndex;
              this.#hasLostIds = false;
              this.#deps.onConfigured?.();
              this.#save(onDone);
            } else {
              onDone(false);
            }
          },
        );
      },
      abandon: () => undefined,
    };
  }
}

/**
 * Remembers the most recent erasures (secure deletes) of a replicated stream. An erasure is purged from the Raft log within
 * seconds, so a replica that was down receives a snapshot instead of the entry. The snapshot therefore begins with these
 * erasures.
 */
class ErasedMessages {
  /** The remove entries by sequence, oldest first. */
  readonly #entries: Map<number, Uint8Array> = new Map();

  get entries(): Iterable<Uint8Array> {
    return this.#entries.values();
  }

  add(erasure: Uint8Array): void {
    const entry = readEntry(erasure);
    if (entry?.kind === "remove") {
      this.#entries.set(entry.sequence, erasure.slice());
    }
    if (this.#entries.size > maxErasures) {
      const [oldest = 0] = this.#entries.keys();
      this.#entries.delete(oldest);
    }
  }
}
