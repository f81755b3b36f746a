// One stream as a replica of it lives on this server. Led elsewhere, it follows the log; led here, it decides, and what it decides
// goes into the log first. What only the leader knows ends with its leadership: the log alone says how the next one goes on.

import { assert } from "../../base/assert.ts";
import type { CopyBytes } from "../../base/bytes.ts";
import { VarintReader } from "../../base/varint-reader.ts";
import { VarintWriter } from "../../base/varint-writer.ts";
import type { ReplicaMessage } from "../../replication/frame.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import type {
  CommittedEntry,
  ReplicatedState,
  SnapshotSource,
  SnapshotTarget,
} from "../../replication/replicated-state.ts";
import type { ReplacedFile } from "../../storage/file/replaced-file.ts";
import type { ConsumerLog } from "../consumer/consumer-log.ts";
import type { StateClock } from "../consumer/state/consumer-state.ts";
import type { CommitRefusal, CommitTarget, Committer } from "../stream/committer.ts";
import type { Stream } from "../stream/stream.ts";
import { entryKind } from "./entry-layout.ts";
import { ErasedMessages, isErasure } from "./erased-messages.ts";
import { LogCommitter, type ReplicatedLog } from "./log-committer.ts";
import { lastSequenceIn } from "./log-coverage.ts";
import { ReplicaReads } from "./replica-reads.ts";
import { ReplicaRepair } from "./replica-repair.ts";
import { SnapshotReceiver } from "./snapshot-receiver.ts";
import { StreamReplica } from "./stream-replica.ts";
import { eachEntry, isOfEnd, StreamSnapshot } from "./stream-snapshot.ts";

/** Who runs the consumers of a stream that is led here. */
export interface ConsumerHost {
  /** They go on where the log has them. */
  lead(replica: StreamReplica, log: ConsumerLog): void;
  /** They are led elsewhere: nothing that they did and that is not in the log counts. */
  stopLeading(): void;
}

export interface ReplicatedStreamDeps {
  /** It does not run, and has this committer. */
  readonly makeStream: (makeCommitter: (target: CommitTarget) => Committer) => Stream;
  readonly createdNanos: bigint;
  readonly clock: StateClock;
  readonly copyBytes?: CopyBytes;
  readonly consumers: ConsumerHost;
  /** Where it is written down how far the replica is; null keeps nothing, and the replica begins anew after a restart. */
  readonly openFile: ((content: () => Uint8Array) => ReplacedFile) | null;
  readonly onHalted: (reason: string) => void;
}

export class ReplicatedStream implements ReplicatedState {
  readonly stream: Stream;
  readonly replica: StreamReplica;
  /** Given when the replica has its place in the group. */
  group: ReplicaGroup | null = null;
  durableIndex = 0;
  readonly #deps: ReplicatedStreamDeps;
  readonly #committer: LogCommitter;
  readonly #file: ReplacedFile | null;
  readonly #reads: ReplicaReads;
  readonly #repair: ReplicaRepair | null;
  readonly #erased: ErasedMessages = new ErasedMessages();
  #applied = 0;
  /** What the messages have for good, and the last sequence that was given by then. */
  #stored = 0;
  #storedSequence = 0;
  #idsIndex = 0;
  #isSaving = false;
  #isLeading = false;

  constructor(deps: ReplicatedStreamDeps) {
    this.#deps = deps;
    let committer: LogCommitter | null = null;
    this.stream = deps.makeStream((target) => {
      committer = new LogCommitter(target, this.#log(), deps.createdNanos, deps.copyBytes);
      return committer;
    });
    if (committer === null) {
      throw new TypeError("the stream did not create its committer");
    }
    this.#committer = committer;
    this.replica = new StreamReplica(this.stream, deps.clock);
    this.#reads = new ReplicaReads(this.stream);
    const { integrity } = this.stream.store;
    this.#repair = integrity === undefined ? null : new ReplicaRepair(this, integrity);
    this.#file = deps.openFile?.(() => this.#content()) ?? null;
    const bytes = this.#file?.read() ?? null;
    if (bytes !== null) {
      this.#recover(bytes);
    }
  }

  get isLeading(): boolean {
    return this.#isLeading;
  }

  /** Now and then. */
  tend(): void {
    this.#repair?.tick();
    if (!this.#isLeading) {
      this.#reads.tend(this.group);
    }
  }

  /** At the end of each turn: what consumers did goes into the log. */
  turnEnded(): void {
    if (this.#isLeading) {
      this.#committer.flush();
    }
  }

  #log(): ReplicatedLog {
    const refusalNow = (): CommitRefusal | null => {
      const refusal = this.group?.refusal ?? null;
      return refusal === null || refusal === "full" ? refusal : "leaving";
    };
    return {
      append: (entry) => {
        assert(this.group !== null, "the leader has no Raft group");
        return this.group.append(entry);
      },
      commitTogether: (first, last) => this.group?.commitTogether(first, last),
      get refusal() {
        return refusalNow();
      },
    };
  }

  // --- the log

  apply(entries: readonly CommittedEntry[], index: number): boolean {
    for (const { index: place, bytes } of entries) {
      // Of what was decided here the stream hears below, in one go.
      const isOurs = this.#isLeading && bytes[1] !== entryKind.consumer;
      if (!isOurs && !this.replica.apply(place, bytes)) {
        return false;
      }
      this.#noteErasure(place, bytes);
    }
    this.#applied = index;
    if (this.#isLeading) {
      this.#committer.committed(index);
    }
    this.#reads.applied(index);
    return this.stream.failure === null;
  }

  /** The entry that stored an erased message must not stay readable in the journal. */
  #noteErasure(index: number, entry: Uint8Array): void {
    if (isErasure(entry)) {
      this.#erased.add(entry);
      this.group?.purge(index);
    }
  }

  lead(_term: number): void {
    this.#isLeading = true;
    this.replica.isLocalLeader = true;
    this.#committer.settled = this.#applied;
    this.#deps.consumers.lead(this.replica, this.#committer.consumers);
    this.stream.start();
    // The previous leader may have committed an acknowledgement but not the removal that follows from it.
    this.stream.reconcile();
    this.#reads.lead(this.group);
  }

  stopLeading(): void {
    if (this.#isLeading) {
      this.#isLeading = false;
      this.replica.isLocalLeader = false;
      this.#committer.abandon();
      this.stream.stop();
      this.#deps.consumers.stopLeading();
      this.#reads.stopLeading();
      this.tend();
    }
  }

  get failure(): string | null {
    const { failure } = this.stream;
    return failure === null
      ? null
      : `this replica has stopped because its storage failed (${failure}); free space or repair the disk, then restart the server`;
  }

  halted(reason: string): void {
    this.#reads.stop();
    this.#deps.onHalted(reason);
  }

  // --- what survives a restart

  /** Of one that leads and takes nothing new: all is committed, and written down but for the messages. */
  async settle(): Promise<void> {
    const { consumers } = this.#committer;
    await new Promise<void>((resolve) => consumers.whenCommitted(resolve));
    await new Promise((resolve) => this.#save(resolve));
  }

  isAheadOf(lastIndex: number, entries: readonly CommittedEntry[]): boolean {
    const { messages, lastSequence } = this.stream.store.state;
    const isUnlogged =
      messages > 0 && lastSequence > Math.max(this.#storedSequence, lastSequenceIn(entries));
    return this.#stored > lastIndex || isUnlogged;
  }

  makeDurable(): void {
    if (!this.#isSaving) {
      this.#save(() => undefined);
    }
  }

  /** Syncs the message ids and the messages, then saves the replica's progress and consumers. The log may then drop those entries. */
  #save(onDone: (isDurable: boolean) => void): void {
    if (this.stream.failure !== null) {
      onDone(false);
      return;
    }
    const index = this.#applied;
    const { lastSequence } = this.stream.store.state;
    this.#isSaving = true;
    this.#sync(index, (idsIndex) => {
      this.#stored = Math.max(this.#stored, index);
      this.#idsIndex = idsIndex;
      this.#storedSequence = Math.max(this.#storedSequence, lastSequence);
      const finish = (failure: string | null): void => {
        this.#isSaving = false;
        this.durableIndex =
          failure === null ? Math.max(this.durableIndex, index) : this.durableIndex;
        onDone(failure === null);
      };
      if (this.#file === null) {
        finish(null);
      } else {
        this.#file.replace(finish);
      }
    });
  }

  #sync(index: number, onSynced: (idsIndex: number) => void): void {
    const { store, ids } = this.stream;
    if (ids.gone === null) {
      store.whenSynced(() => onSynced(0));
    } else {
      ids.gone.checkpoint(index, store.state.lastSequence, (idsIndex) =>
        store.whenSynced(() => onSynced(idsIndex)),
      );
    }
  }

  #content(): Uint8Array {
    const [index, stored, lastSequence] = [this.#applied, this.#stored, this.#storedSequence];
    const entries = [...this.#erased.entries, ...this.replica.entries()];
    return progressOf({ index, stored, lastSequence, idsIndex: this.#idsIndex, entries });
  }

  #recover(bytes: Uint8Array): void {
    const { index, stored, lastSequence, idsIndex = 0, entries, erasures } = readProgress(bytes);
    for (const erasure of erasures) {
      this.#erased.add(erasure);
    }
    this.replica.take(entries, index);
    const hasLostIds = (this.stream.ids.gone?.checkpointIndex ?? 0) < idsIndex;
    if (hasLostIds || this.stream.store.state.lastSequence < lastSequence) {
      // Synced data is missing from the files. The log is replayed from its start, or a snapshot is requested.
      return;
    }
    this.#applied = stored;
    this.#stored = stored;
    this.#storedSequence = lastSequence;
    this.#idsIndex = idsIndex;
    this.durableIndex = stored;
  }

  receive(talk: ReplicaMessage): void {
    this.#repair?.receive(talk);
  }

  // --- copies

  openSnapshot(): SnapshotSource {
    return this.#erased.prependTo(new StreamSnapshot(this.stream, this.replica.consumerEntries()));
  }

  /** What comes is applied to what is there: as much of it as came does no harm. */
  receiveSnapshot(index: number): SnapshotTarget {
    const { stream, replica } = this;
    this.#reads.stop();
    const receiver = new SnapshotReceiver(stream, (first, end) =>
      this.#repair?.confirmRemoval(first, end),
    );
    const last: Uint8Array[] = [];
    const take = (entry: Uint8Array): boolean => {
      if (isOfEnd(entry)) {
        last.push(entry.slice());
        return true;
      }
      this.#noteErasure(index, entry);
      return receiver.take(entry);
    };
    let isWhole = true;
    return {
      add: (piece) => {
        isWhole &&= eachEntry(piece, take);
        this.#repair?.snapshotArrived();
      },
      finish: (onDone) => {
        if (isWhole) {
          isWhole = replica.take(last, index);
        }
        if (isWhole) {
          this.#applied = index;
          this.#save(onDone);
        } else {
          onDone(false);
        }
      },
      abandon: () => undefined,
    };
  }
}

/** No version of entries. */
const sequenceMark = 0;

export interface ReplicaProgress {
  /** Of the log, as its consumers are. */
  readonly index: number;
  /** As its messages are, at least. */
  readonly stored: number;
  /** That the messages had by then. */
  readonly lastSequence: number;
  /** The index of the last synced checkpoint of message ids, if there is one. */
  readonly idsIndex?: number;
  /** What makes a replica that has the messages what it is. */
  readonly entries: readonly Uint8Array[];
}

export function readProgress(
  bytes: Uint8Array,
): ReplicaProgress & { readonly erasures: readonly Uint8Array[] } {
  const reader = new VarintReader(bytes);
  const [index, stored] = [reader.number(), reader.number()];
  const entries: Uint8Array[] = [];
  const erasures: Uint8Array[] = [];
  let lastSequence = 0;
  let idsIndex = 0;
  while (!reader.isAtEnd) {
    const entry = reader.range();
    if (entry[0] === sequenceMark) {
      const numbers = new VarintReader(entry.subarray(1));
      lastSequence = numbers.number();
      idsIndex = numbers.isAtEnd ? 0 : numbers.number();
    } else {
      (isErasure(entry) ? erasures : entries).push(entry);
    }
  }
  return { index, stored, lastSequence, idsIndex, entries, erasures };
}

/** What is written down of a replica. */
export function progressOf(progress: ReplicaProgress): Uint8Array {
  const { index, stored, lastSequence, idsIndex = 0, entries } = progress;
  const sequence = new VarintWriter();
  sequence.byte(sequenceMark);
  sequence.number(lastSequence);
  sequence.number(idsIndex);
  const writer = new VarintWriter();
  writer.number(index);
  writer.number(stored);
  writer.range(sequence.bytes, 0, sequence.length);
  for (const entry of entries) {
    writer.range(entry, 0, entry.length);
  }
  return writer.bytes.slice();
}
