// Runs this server's replica of one stream as a Raft state machine. A follower applies the log. The
// leader accepts changes and appends them to the log before applying them. Leader-only state is
// discarded when the leadership ends, so the next leader continues from the log alone.

import { assert, required } from "../../base/assert.ts";
import { entryBuffers } from "../../base/buffer-pool.ts";
import type { CopyBytes } from "../../base/bytes.ts";
import type { Gradual } from "../../base/gradual.ts";
import { haltReason } from "../../base/input-guard.ts";
import type { LoadStream } from "../../base/load-cause.ts";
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
import type { DiskBudget } from "../../storage/space/disk-budget.ts";
import type { StateClock } from "../consumer/state/consumer-state.ts";
import type { ConsumerLog } from "../consumer/state/consumer-store.ts";
import { ReplicaFailover } from "../failover/replica-failover.ts";
import type { CommitRefusal, CommitTarget, Committer } from "../stream/committer.ts";
import { usesCaching } from "../stream/config/caching-config.ts";
import { readModeOf } from "../stream/config/read-config.ts";
import type { Scan } from "../stream/scans.ts";
import type { Stream } from "../stream/stream.ts";
import { consumersOf, type Definitions, KeptDefinitions } from "./kept-definitions.ts";
import { hasMessages, isChanges, isChangesAt } from "./log/changes-reader.ts";
import { isConfiguration, isErasingPurge, isErasure } from "./log/entry-layout.ts";
import { loadForEntry, sliceShareOf } from "./log/entry-loads.ts";
import { LogCommitter, type ReplicatedLog } from "./log/log-committer.ts";
import { hasMessageOf, hasRemovalOf, hasUnloggedSequence } from "./log/stored-effects.ts";
import { ProgressTracker } from "./progress-tracker.ts";
import { ReplicaReads } from "./reads/replica-reads.ts";
import { ReplicaRepair } from "./repair/replica-repair.ts";
import type { SavedProgress } from "./replica-progress.ts";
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
  /**
   * Starts the consumers from the state that the log gives them. Many take several turns;
   * `stopLeading` cancels that.
   */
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
   * Opens the file that records the replica's progress. If null, nothing is saved and the replica
   * starts empty after a restart.
   */
  readonly openFile: ((content: () => Uint8Array) => ReplacedFile) | null;
  /** The contents of that file. If it has a configuration, `makeStream` must use it. */
  readonly saved: SavedProgress | null;
  /**
   * Set instead of `saved` if the replica is volatile, was so before this start, or has discarded
   * its state.
   */
  readonly definitions?: Definitions | null;
  /** The stream's store is in memory, and the file gets only the definitions. */
  readonly isVolatile?: boolean;
  readonly onConfigured?: () => void;
  readonly onHalted: (reason: string) => void;
}

/**
 * A replica is "starting" from its election until the entry servers hold and its consumers run.
 * Only then does it serve clients.
 */
type Role = "follower" | "starting" | "serving";

export class ReplicatedStream implements ReplicatedState {
  readonly appliesInSlices = true;
  readonly stream: Stream;
  readonly replica: StreamReplica;
  readonly caching: WriteCaching;
  readonly failover: ReplicaFailover;
  readonly isVolatile: boolean;
  readonly space: DiskBudget | undefined;
  /** Set once the replica has joined its Raft group. */
  group: ReplicaGroup | null = null;
  /** Called when this replica has become the leader and its stream accepts messages. */
  onStarted: (() => void) | null = null;
  readonly #deps: ReplicatedStreamDeps;
  readonly #committer: LogCommitter;
  readonly #progress: ProgressTracker;
  readonly #definitions: KeptDefinitions | null;
  readonly #reads: ReplicaReads;
  readonly #repair: ReplicaRepair | null;
  /** The term in which this replica was last elected. */
  #term = 0;
  /**
   * The index of the last snapshot that the store has received a part of. Below it, the store says
   * nothing about the local log.
   */
  #snapshotIndex = 0;
  /**
   * Takes over the consumers of a snapshot. Anything that uses the consumers completes it first.
   */
  #installing: Scan | null = null;
  #role: Role = "follower";
  #isTransferring = false;

  constructor(deps: ReplicatedStreamDeps) {
    const { definitions, openFile, isVolatile = false } = deps;
    this.#deps = deps;
    this.isVolatile = isVolatile;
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
    this.space = this.stream.store.space;
    this.failover = new ReplicaFailover(this);
    this.stream.publishing.receipts = this.failover.receipts;
    this.stream.ages.peerBehindMillis = (): number => this.group?.paths.maxClockBehindMillis ?? 0;
    this.replica = new StreamReplica(this.stream, deps.clock, (index) => this.#replayRuleAt(index));
    this.#reads = new ReplicaReads(this.stream, () => this.#repair?.isVerified !== false);
    this.#progress = new ProgressTracker({
      stream: this.stream,
      replica: this.replica,
      caching: this.caching,
      group: () => this.group,
      openFile: isVolatile ? null : openFile,
      isUnverified: () => this.#repair?.isVerified === false,
      finishSnapshot: () => this.#installing?.finish(),
    });
    this.#definitions =
      openFile && isVolatile && definitions ? new KeptDefinitions(definitions, openFile) : null;
    try {
      if (deps.saved !== null) {
        this.#progress.recover(deps.saved);
      }
    } catch (error) {
      this.contain(error);
    }
    const { integrity } = this.stream.store;
    this.#repair = integrity === undefined ? null : new ReplicaRepair(this, integrity);
  }

  /**
   * Loads the saved consumers and source positions. It must end before the replica joins its group.
   */
  *recoverEntries({ entries, index }: SavedProgress): Gradual<void> {
    this.#progress.recoveredIndex = index;
    try {
      yield* this.replica.take(entries, index);
    } catch (error) {
      this.contain(error);
    }
  }

  get isLeading(): boolean {
    return this.#role === "serving";
  }

  get #isElected(): boolean {
    return this.#role !== "follower";
  }

  get electionGrace(): ReplicaFailover["electionGrace"] {
    return this.failover.electionGrace;
  }

  /**
   * This replica has been elected and is starting its consumers. The stream does not serve clients
   * yet.
   */
  get isStarting(): boolean {
    return this.#role === "starting";
  }

  /** Periodic maintenance, called once a second. */
  maintain(): void {
    this.failover.maintain();
    if (this.stream.failure !== null) {
      // The group halts when it next does any work.
      this.group?.wantFlush();
      return;
    }
    this.stream.ages.compareClocks();
    this.caching.maintain();
    this.#definitions?.maintain();
    this.#keepDefinitions();
    this.#progress.maintain();
    this.#repair?.tick();
    this.#deps.consumers.maintain?.();
    this.#reads.checkVerified();
    if (!this.#isElected) {
      this.#reads.maintain(this.group);
    }
  }

  /** Called at the end of each turn to append the consumers' changes to the log. */
  turnEnded(): void {
    if (this.#isElected) {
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
    return {
      append: (entry) => {
        assert(this.group !== null, "the leader has no Raft group");
        return this.group.append(entry);
      },
      commitTogether: (first, last) => this.group?.commitTogether(first, last),
      memoryBytes: () => this.group?.memoryBytes ?? 0,
      wantAppend: () => this.group?.wantFlush(),
      get refusal() {
        return refusalNow();
      },
    };
  }

  // --- the log

  flush(mayWait: boolean): boolean {
    const group = this.#isElected ? this.group : null;
    this.#isTransferring = group?.refusal === "transferring";
    // A membership change may remove this leader, which then steps down without a transfer.
    if (group !== null && (this.#isTransferring || group.members.leaving.length > 0)) {
      this.#committer.consumers.handOver();
      return this.#committer.appendChanges();
    }
    return this.#committer.appendChanges(mayWait);
  }

  beforeSend(to: ReplicaId, message: Message): void {
    this.failover.beforeSend(to, message);
  }

  get needsCommitAtOnce(): boolean {
    return readModeOf(this.stream.config) === "stale";
  }

  addsData(entry: Uint8Array): boolean {
    return !this.isVolatile && hasMessages(entry);
  }

  erasesEarlier(entry: Uint8Array): boolean {
    return isErasure(entry) || isErasingPurge(entry);
  }

  sliceShare(entry: Uint8Array): number {
    return sliceShareOf(entry);
  }

  get loadStream(): LoadStream {
    return this.stream.load;
  }

  load(entry: Uint8Array, onLoaded: () => void): boolean {
    try {
      return loadForEntry(this.stream, entry, onLoaded);
    } catch (error) {
      this.contain(error);
      return false;
    }
  }

  apply(entries: readonly CommittedEntry[], index: number): boolean {
    this.#installing?.finish();
    const configuration = this.#progress.configuration;
    for (const { index: at, bytes } of entries) {
      if (!this.#isElected && isConfiguration(bytes) && at <= (configuration?.index ?? 0)) {
        // After a restart the log is replayed from before the saved configuration.
        continue;
      }
      // The leader's own stream entries are applied together below, by the committer.
      const isApplied = this.#isElected
        ? this.replica.applyToConsumers(at, bytes)
        : this.replica.apply(at, bytes);
      if (!isApplied) {
        return false;
      }
      this.#progress.keepEntry(at, bytes);
      this.#progress.countApplied(bytes.length);
    }
    this.#progress.appliedIndex = index;
    if (this.#isElected) {
      this.#committer.committed(index);
    }
    if (this.stream.failure !== null) {
      return false;
    }
    if (this.#progress.configuration !== configuration) {
      this.caching.configured();
      this.#deps.onConfigured?.();
    }
    this.#reads.applied(index);
    this.failover.applied(index);
    if (this.isVolatile) {
      this.#progress.durableIndex = index;
    }
    this.#keepDefinitions();
    return true;
  }

  #keepDefinitions(): void {
    if (
      this.#definitions !== null &&
      this.#progress.configuration !== null &&
      this.#installing === null &&
      this.group?.hasCaughtUp
    ) {
      this.#definitions.update(this.replica, this.#progress.configuration.entry);
    }
  }

  /**
   * Applying a `changes` entry copies everything that is kept. Other entries are rare, and are left
   * to the garbage collector.
   */
  release(entries: readonly CommittedEntry[]): void {
    for (const { bytes } of entries) {
      if (isChanges(bytes)) {
        entryBuffers.give(bytes);
      }
    }
  }

  lead(term: number): void {
    this.#term = term;
    this.#installing?.finish();
    // Entries that a leader lacks are permanently lost, so there is nothing more to replay.
    this.#progress.recoveredIndex = 0;
    this.#role = "starting";
    const group = required(this.group, "the leader has a Raft group");
    const { lease } = group;
    assert(lease !== null, "the leader has no lease");
    // Only the first leader of a log finds no configuration in it.
    const definitions = this.#progress.configuration === null ? this.#deps.definitions : null;
    this.replica.forgotten = definitions ? consumersOf(definitions) : [];
    const start = (): void =>
      this.#deps.consumers.lead(this.replica, this.#committer.consumers, lease, () =>
        this.#serve(group),
      );
    this.failover.elected(group, () => {
      if (this.#role === "starting" && this.#term === term) {
        group.guard(start);
      }
    });
  }

  #serve(group: ReplicaGroup): void {
    this.failover.beginServing(group, this.#term);
    this.#role = "serving";
    // Until now, the replicas of the consumers have kept the messages that they need.
    this.replica.isLocalLeader = true;
    this.stream.start();
    if (this.#progress.configuration === null) {
      // Each replica was opened with the assignment that its server had then, and those may differ.
      this.stream.update(this.stream.config);
    }
    // The previous leader may have committed an acknowledgement but not the removal that follows
    // from it.
    this.stream.reconcile();
    this.#reads.lead(this.group);
    this.onStarted?.();
  }

  stopLeading(): void {
    if (this.#isElected) {
      this.#role = "follower";
      this.replica.isLocalLeader = false;
      this.failover.stepDown(this.#term, this.#committer.abandon(), () => this.stream.stop());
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

  get durableIndex(): number {
    return this.#progress.durableIndex;
  }

  get terms(): TermHistory {
    return this.#progress.terms;
  }

  get hasLostRemovals(): boolean {
    return this.#progress.hasLostRemovals;
  }

  /**
   * Waits until all entries are committed and the replica's state is saved. For a leader that
   * accepts no new changes.
   */
  async settle(): Promise<void> {
    const { consumers } = this.#committer;
    await new Promise<void>((resolve) => consumers.whenCommitted(resolve));
    await new Promise((resolve) => this.#progress.save(resolve));
  }

  /**
   * Has a closed replica start empty next time, as a volatile one always does. If the write fails,
   * it keeps its state.
   */
  discard(definitions: Definitions): Promise<void> {
    return this.#progress.discard(definitions);
  }

  /** A write of the progress file is in progress, so the file cannot be moved. */
  get isWritingProgress(): boolean {
    return this.#progress.isWriting;
  }

  isAheadOf(lastIndex: number, entries: readonly CommittedEntry[]): boolean {
    const isUnlogged = hasUnloggedSequence(
      this.stream.store,
      entries,
      this.#progress.storedSequence,
    );
    // A replica that halted while it was being opened has not read its progress.
    return (
      this.stream.failure !== haltReason && (this.#progress.storedIndex > lastIndex || isUnlogged)
    );
  }

  hasApplied(index: number, entries: readonly CommittedEntry[], followsRestart: boolean): boolean {
    const { store } = this.stream;
    if (this.#hasPartialSnapshot) {
      return false;
    }
    return (
      index <= this.#progress.recoveredIndex ||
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
    // Without write caching, a leader is never rebuilt for its own log. It may have the last copy
    // of the stream.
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
    this.#progress.saveIfDue();
  }

  receive(received: ReplicaMessage): void {
    const isHandled =
      this.failover.receive(received.bytes) || this.#deps.consumers.receive?.(received);
    if (!isHandled) {
      this.#repair?.receive(received);
    }
  }

  // --- snapshots

  /**
   * The sequence up to which a snapshot need not carry messages. Stored messages are committed, so
   * they are the same on every replica.
   */
  get snapshotPosition(): number {
    const { state, integrity } = this.stream.store;
    const awaited = integrity?.awaited.nextPresent(0) ?? -1;
    if (this.#progress.hasLostIds) {
      return 0;
    }
    return awaited > 0 ? awaited - 1 : state.lastSequence;
  }

  openSnapshot(position: number, { index }: SnapshotPoint): SnapshotSource {
    const { stream, replica } = this;
    this.#installing?.finish();
    // The snapshot cannot wait for the replay, which may need the receiver for a quorum.
    const recovered = this.#progress.recoveredIndex;
    replica.hasSentAhead ||= index < recovered;
    // If the log has lost its end, other entries may take those indexes.
    const isAhead = index < recovered && recovered <= (this.group?.log.lastIndex ?? recovered);
    const consumers = replica.captureConsumers(new VarintWriter(), isAhead ? recovered : 0);
    const snapshot = new StreamSnapshot(stream, consumers, position);
    if (isAhead) {
      snapshot.setConsumersIndex(recovered);
    }
    const erasures = [...this.#progress.erased.entries];
    snapshot.prepend([termsRecord(this.terms), ...erasures]);
    return snapshot;
  }

  /**
   * The snapshot is applied on top of the existing messages, so a part of it does no harm while a
   * log has its entries.
   */
  receiveSnapshot(
    index: number,
    continuesLog: (history: TermHistory) => boolean = () => true,
  ): SnapshotTarget {
    const { stream, replica } = this;
    this.#reads.stop();
    const space = this.isVolatile ? null : this.group?.space;
    const wasWaiting = Boolean(space?.shortage);
    const receiver = new SnapshotReceiver(stream, space);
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
      this.#progress.keepEntry(isConfiguration(entry) ? consumersIndex() : index, entry);
      return receiver.take(entry);
    };
    let isWhole = true;
    return {
      get isRefused() {
        return receiver.isRefused;
      },
      add: (piece) => {
        isWhole &&= eachEntry(piece, take);
        if (receiver.isContradicted) {
          this.group?.withNode((node) => node.diverge());
        } else if (receiver.isRefused && !wasWaiting) {
          stream.log.warn(
            `JetStream stream '${stream.account} > ${stream.name}': this replica waits to catch up, because it ${space?.shortage}`,
          );
        }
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
              this.#progress.snapshotInstalled(index, terms, receiver.consumersIndex);
              this.#deps.onConfigured?.();
              this.#progress.save(onDone);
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
