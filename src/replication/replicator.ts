// Drives all Raft groups of a server. At the end of each turn it performs their actions together,
// with one journal write, one sync and one frame per peer. Idle groups cost nothing.

import { containedError } from "../base/input-guard.ts";
import { clearList } from "../base/lists.ts";
import { type LoadStream, loadKind } from "../base/load-cause.ts";
import type { LoadSpan } from "../base/load-meter.ts";
import type { Scheduler, TimeSlice } from "../base/scheduler.ts";
import { failureOf } from "../base/server-error.ts";
import { Timer } from "../base/timer.ts";
import type { Changes } from "../raft/member-store.ts";
import { allOf, type MemberId } from "../raft/members.ts";
import type { Message } from "../raft/message.ts";
import { recycleMessage } from "../raft/spare-messages.ts";
import type { Sealer } from "../storage/crypto/sealing.ts";
import type { LogDeps } from "../storage/log/log-deps.ts";
import type { DiskBudget } from "../storage/space/disk-budget.ts";
import { type Beginning, bootstrapState } from "./bootstrap-state.ts";
import { ServerFitness } from "./fitness.ts";
import { fragmentBuffers } from "./fragments.ts";
import {
  type FrameItem,
  type GroupItem,
  type Heartbeat,
  type NotLeading,
  type RaftItem,
  raftItem,
  readFrame,
  recycleItem,
} from "./frame.ts";
import { GroupDemand } from "./group-demand.ts";
import { GroupTurns } from "./group-turns.ts";
import { Journal } from "./journal/journal.ts";
import { JournalCompaction, purgeTicks, trimTicks } from "./journal-compaction.ts";
import { lingerMillis } from "./linger.ts";
import { LogMemory } from "./log-memory.ts";
import type { PeerPath } from "./peer-channel.ts";
import { PeerGroups } from "./peer-groups.ts";
import type { PeerTransport } from "./peer-transport.ts";
import { heartbeatTicks, Peers, type Silence } from "./peers.ts";
import { dataEntriesOf, endsBeforeState } from "./recovered-log.ts";
import { ReplicaGroup } from "./replica-group.ts";
import { cachedPeerOf, newReplicaId, type PeerId, type peerOf } from "./replica-id.ts";
import { ReplicaLifecycle } from "./replica-lifecycle.ts";
import type { CommittedEntry, ReplicatedState } from "./replicated-state.ts";
import { SnapshotTransfers } from "./snapshot-transfers.ts";
import { StateComparison } from "./state-comparison.ts";
import { raftTickMillis, Ticker } from "./ticker.ts";
import { UnstoredChanges } from "./unstored-changes.ts";
import { blankOf, haltEndangeredCopy, withoutCopy } from "./volatile-log.ts";

/** How often the journal is reopened after a disk failure. */
const reopenTicks = 50;

export interface ReplicatorOptions {
  readonly storage: LogDeps;
  readonly directory: string;
  /** Encrypts log entries. */
  readonly sealer: Sealer | null;
  readonly transport: PeerTransport;
  readonly segmentBytes?: number;
  /** Whether a server is in this server's cluster. By default, all are. */
  readonly isNeighbour?: (peer: PeerId) => boolean;
  /** Called for each heartbeat of a server whose protocol level is too low. */
  readonly onUnsupported?: (peer: PeerId) => void;
  /**
   * Requests calls to `endTurn` and `writeJournal` at the end of this turn. If omitted, the
   * replicator schedules them itself.
   */
  readonly wantTurnEnd?: () => void;
}

const noSilence: Silence = { millis: 0, isSilent: false };

export class Replicator {
  /** The ID by which peers know this server. It changes if the journal is lost. */
  readonly peer: PeerId;
  readonly fitness: ServerFitness;
  readonly space: DiskBudget;
  readonly #options: ReplicatorOptions;
  readonly process: Pick<Peers, "hasJustResumed">;
  readonly #peers: Peers;
  readonly #snapshots: SnapshotTransfers;
  readonly #demand: GroupDemand = new GroupDemand();
  readonly #comparison: StateComparison = new StateComparison(this);
  readonly #memory: LogMemory;
  #journal: Journal;
  readonly #replicas: ReplicaLifecycle;
  readonly #peerGroups: PeerGroups;
  readonly #peerOf: typeof peerOf = cachedPeerOf();
  readonly #turns: GroupTurns<ReplicaGroup>;
  #isFlushDue = false;
  /** The items of the frame that is being delivered. */
  readonly #items: FrameItem[] = [];
  readonly #unstored: UnstoredChanges = new UnstoredChanges();
  #ticks = 0;
  #failedTicks = 0;
  readonly #compaction: JournalCompaction;
  readonly #ticker: Ticker;
  readonly #lingerTimer = new Timer();
  #isStopped = false;

  /**
   * Throws ServerError if the journal cannot be read; an unreadable journal is never treated as
   * empty.
   */
  constructor(options: ReplicatorOptions) {
    const { storage, transport } = options;
    this.#options = options;
    this.#turns = new GroupTurns(storage.timers.scheduler, this.#work.bind(this));
    this.#memory = new LogMemory(storage.budget, storage.space);
    this.space = storage.space;
    this.#journal = this.#open();
    this.#compaction = new JournalCompaction({
      journal: () => this.#journal,
      untrimmed: this.#demand.untrimmed,
      memory: this.#memory,
      // A group with pending work may have changes that the journal has not seen.
      settledLogOf: (name) =>
        this.group(name)?.isTouched ? undefined : this.#replicas.logOf(name),
    });
    this.peer = this.#journal.owner as PeerId;
    this.#replicas = new ReplicaLifecycle({
      journal: () => this.#journal,
      unstored: this.#unstored,
      onClosed: (group) => this.#forget(group),
    });
    const incarnation = 1 + storage.random.below(2 ** 32 - 1);
    this.#peers = new Peers(transport, this, incarnation, storage.budget);
    this.#peerGroups = new PeerGroups(this.#peers);
    this.fitness = new ServerFitness({
      self: this.peer,
      storage,
      neighbours: () => this.#peers.active.filter((peer) => options.isNeighbour?.(peer) ?? true),
      journal: () => this.#journal,
    });
    this.#ticker = new Ticker({
      timers: storage.timers,
      tickMillis: raftTickMillis,
      restTicks: heartbeatTicks,
      isAtRest: () => this.isAtRest && !this.fitness.isAlert && !this.#peers.isInGrace,
      onTick: () => this.#tick(),
    });
    this.process = this.#peers;
    storage.space.onChanged = (): void => this.nextTurn(() => this.#announceSpace());
    this.#snapshots = new SnapshotTransfers(this, storage);
    transport.listen(this.peer, {
      frame: (from, bytes) => this.#frame(from, bytes),
      connected: (peer) => this.#greet(peer),
      refused: (peer) => this.#peers.disconnect(peer),
    });
  }

  start(): void {
    this.#ticker.start();
    this.#announceSpace();
  }

  /** Stops replication. Pending proposals may or may not be committed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#ticker[Symbol.dispose]();
    this.#lingerTimer.close();
    this.#snapshots.close();
    for (const { group } of this.#replicas.open.values()) {
      group.closeCache();
    }
    this.#compaction.rewriteIfDue();
    await this.#journal.close();
    this.#memory.close();
  }

  // --- groups

  group(name: string): ReplicaGroup | undefined {
    return this.#replicas.open.get(name)?.group;
  }

  /** The groups with a local replica, whether or not it has been resumed. */
  get names(): readonly string[] {
    return this.#replicas.names;
  }

  /**
   * True if a replica that the journal does not list never existed here. False after the journal
   * lost batches, until `confirmGroups`.
   */
  get isComplete(): boolean {
    return !this.#journal.mayLackGroups;
  }

  /** Declares that every replica assigned to this server has been resumed or begun again. */
  confirmGroups(): void {
    this.#journal.confirmGroups();
  }

  /** The ID of the group's local replica, whether or not it has been resumed. */
  replicaOf(name: string): MemberId | undefined {
    return this.group(name)?.id ?? this.#journal.found.get(name)?.member;
  }

  /** True if the journal lists this group with the local replica as its only member. */
  isOnlyMember(name: string): boolean {
    const log = this.#replicas.logOf(name);
    return log !== undefined && allOf(log.members).join() === this.replicaOf(name);
  }

  /**
   * The index up to which the group's recovered log is compacted. A state below that index is not
   * intact.
   */
  snapshotIndex(name: string): number {
    return this.#journal.found.get(name)?.saved.log.snapshotPoint.index ?? 0;
  }

  /** Generates the ID for a new local replica. */
  newReplica(): MemberId {
    return newReplicaId(this.peer, this.#options.storage.random);
  }

  /**
   * Creates a replica. The replicas that bootstrap a group all pass the same `initialMembers`. A
   * replica that joins later passes none and learns the membership from the leader. A replica with
   * existing state bootstraps the group alone, and that state is the initial snapshot.
   */
  begin(
    name: string,
    id: MemberId,
    initialMembers: readonly MemberId[],
    state: ReplicatedState,
  ): ReplicaGroup {
    const index = state.durableIndex;
    const knownTerm = state.terms?.termAt(index) ?? null;
    return this.#begin(name, id, state, { initialMembers, index, knownTerm, lostTerm: 0 });
  }

  /**
   * Begins a replica that may have existed here before the journal lost batches. It does not vote
   * until it has caught up. `index` is where the group's log began; the state may be further.
   */
  beginRecovering(
    name: string,
    id: MemberId,
    state: ReplicatedState,
    origin: Omit<Beginning, "lostTerm">,
  ): ReplicaGroup {
    return this.#begin(name, id, state, { ...origin, lostTerm: this.#journal.termCeiling });
  }

  #begin(name: string, id: MemberId, state: ReplicatedState, beginning: Beginning): ReplicaGroup {
    const saved = bootstrapState(beginning);
    const group = new ReplicaGroup(name, id, state, { saved, isIntact: true }, this);
    this.#replicas.begin(group, beginning, saved);
    this.touch(group);
    return group;
  }

  /**
   * Resumes a replica from the journal. `isIntact` means that the state has at least what it had
   * reported as durable.
   */
  resume(name: string, state: ReplicatedState, isIntact: boolean): ReplicaGroup | "unknown" {
    const found = this.#journal.found.get(name);
    if (found === undefined) {
      return "unknown";
    }
    if (state.isVolatile === true) {
      // The replica may have had its entries in the journal until now.
      if (found.saved.log.lastIndex > 0) {
        this.#compaction.requestRewrite();
      }
      const blank = { saved: blankOf(found.saved), isIntact: true };
      return this.#resume(new ReplicaGroup(name, found.member, state, blank, this));
    }
    if (found.saved.state.hasPartialCopy === true && state.caching?.startsEmpty === true) {
      const saved = withoutCopy(found.saved);
      this.#journal.begin(name, found.member, saved);
      return this.#resume(new ReplicaGroup(name, found.member, state, { saved, isIntact }, this));
    }
    const isBehind = !this.#replicas.isReceiving(name) && endsBeforeState(found.saved, state);
    if (isBehind) {
      this.#options.storage.log.error(
        `Replication: the log of group ${name} ends before its stored state; this replica does not vote until it has caught up with its peers`,
      );
    }
    const saved = isBehind ? this.#journal.markTruncated(name, found.saved) : found.saved;
    const group = new ReplicaGroup(name, found.member, state, { saved, isIntact }, this);
    group.mayBeRestored();
    this.#comparison.add(group);
    return this.#resume(group);
  }

  /**
   * Empties the log of a halted replica whose state has been set aside. The replica can then be
   * resumed with an empty state. `initialMembers` is as for `begin`.
   */
  discardLog(group: ReplicaGroup, initialMembers: readonly MemberId[]): void {
    if (this.#replicas.isOpen(group)) {
      this.#replicas.discardLog(group, initialMembers);
      this.#flushLater();
    }
  }

  /** The data entries of a group's log, whether committed or not. */
  entriesOf(name: string): readonly CommittedEntry[] {
    const log = this.#replicas.logOf(name);
    return log === undefined ? [] : dataEntriesOf(log);
  }

  /**
   * Deletes a replica, including the entries that it acknowledged, so this requires an authorized
   * request. `onGone` is called once the removal is durable, and not at all if the disk fails
   * first.
   */
  remove(name: string, onGone: () => void): void {
    if (this.group(name)?.purge.isPending) {
      this.#compaction.requestRewrite();
    }
    this.#replicas.remove(name, () => {
      this.#compaction.requestSlowRewrite();
      onGone();
    });
    this.#flushLater();
  }

  /** Deletes the entries of removed groups from the journal's files within a few seconds. */
  purgeRemoved(): void {
    this.#compaction.requestRewrite();
  }

  /**
   * Makes a replica that was halted on request available to `resume`, as at startup. Returns false
   * while its changes are not yet durable.
   */
  putBack(name: string): boolean {
    return this.#replicas.putBack(name);
  }

  #forget(group: ReplicaGroup): void {
    this.#snapshots.forget(group);
    this.#demand.forget(group);
    this.#comparison.forget(group);
    this.#memory.forget(group);
    this.#peerGroups.forget(group);
  }

  /** True if no group needs ticks. */
  get isAtRest(): boolean {
    return this.#demand.ticking.size === 0;
  }

  // --- services for groups

  get draw(): LogDeps["random"] {
    return this.#options.storage.random;
  }

  get wallMillis(): number {
    return this.#options.storage.clock.wallMillis();
  }

  get wallNanos(): bigint {
    return this.#options.storage.clock.wallNanos();
  }

  get monotonicMillis(): number {
    return this.#options.storage.clock.monotonicMillis();
  }

  touch(group: ReplicaGroup): void {
    if (!group.isTouched && this.#replicas.isOpen(group)) {
      this.#turns.add(group);
      this.#flushLater();
    }
  }

  get scheduler(): Scheduler {
    return this.#options.storage.timers.scheduler;
  }

  get slice(): TimeSlice {
    return this.#turns.slice;
  }

  nextTurn(work: () => void): void {
    this.scheduler.replication.add("committed entries", () => {
      if (!this.#isStopped) {
        work();
      }
    });
  }

  change(group: ReplicaGroup, changes: Changes): void {
    if (group.state.isVolatile === true) {
      this.#replicas.open.get(group.name)?.volatile?.change(changes);
    } else {
      this.#unstored.addChanges(this.#journal.change(group.name, changes), group, changes);
    }
  }

  send(group: ReplicaGroup, to: MemberId, message: Message): void {
    const item = raftItem(group.name, group.id, to, message);
    this.post(to, item);
    recycleItem(item);
  }

  requestSnapshot(group: ReplicaGroup, from: MemberId): void {
    this.#replicas.beginReceiving(group.name);
    this.#snapshots.want(group, from);
  }

  post(to: MemberId, item: GroupItem): void {
    const peer = this.#peerOf(to);
    const channel = this.#peers.know(peer);
    if (this.#peers.isAdmitted(peer)) {
      channel.post(item);
      this.#flushLater();
    }
  }

  pathTo(id: MemberId): PeerPath {
    return this.#peers.know(this.#peerOf(id));
  }

  onDrained(name: string): void {
    this.group(name)?.wantFlush();
    this.#snapshots.wake();
  }

  // --- peer liveness

  notLeadingAt(peer: PeerId): readonly NotLeading[] {
    return this.#demand.notLeadingAmong(this.#peerGroups.sharedWith(peer));
  }

  /** Whether a heartbeat of the member's server has arrived since it was last down. */
  isUp(id: MemberId): boolean {
    return this.#peers.isUp(this.#peerOf(id));
  }

  /**
   * This server tracks itself once a group has listed its former replica, but it is never silent.
   */
  silenceOf(peer: PeerId): Silence {
    return peer === this.peer ? noSilence : this.#peers.silenceOf(peer);
  }

  /** The distance to a server: the shortest recent round trip, or 0 if none was measured. */
  roundTripMillis(peer: PeerId): number {
    return this.#peers.roundTripMillis(peer);
  }

  /** The current round trip to the slowest live server. Timeouts add a multiple of it. */
  get maxDelayMillis(): number {
    return this.#peers.maxDelayMillis;
  }

  /** Starts tracking the liveness of a server that may share no group with this one. */
  watch(peer: PeerId): void {
    if (peer !== this.peer) {
      this.#peers.know(peer);
    }
  }

  /**
   * True if this process has received a frame from the server, and the server has not fallen silent
   * since.
   */
  isActive(peer: PeerId): boolean {
    return peer === this.peer || this.#peers.isActive(peer);
  }

  silent(peer: PeerId, mayReturn: boolean): void {
    this.#snapshots.peerLost(peer);
    this.#peerGroups.eachMember(peer, (group, id) => group.silent(id, mayReturn));
  }

  onPeerActive(peer: PeerId): void {
    this.#peerGroups.eachMember(peer, (group, id) =>
      group.withNode((node) => node.onPeerActive(id)),
    );
  }

  onAdmitted(peer: PeerId): void {
    this.#greet(peer);
  }

  // --- internals

  /**
   * Sends a heartbeat, and lets the groups repeat what the peer may have missed. A peer that shares
   * no group yet gets one too, so that it is admitted before the first group needs it.
   */
  #greet(peer: PeerId): void {
    this.#peers.know(peer);
    this.#peers.postHeartbeat(peer);
    this.#flushLater();
    this.#peerGroups.eachMember(peer, (group, id) => group.connected(id));
  }

  #open(): Journal {
    const { storage: deps, directory, sealer, segmentBytes } = this.#options;
    return new Journal(
      { deps, directory, sealer, ...(segmentBytes === undefined ? {} : { segmentBytes }) },
      {
        onDurable: (ticket) => this.#onDurable(ticket),
        onFailed: (reason) => this.#onFailed(reason),
      },
    );
  }

  #resume(group: ReplicaGroup): ReplicaGroup {
    this.#replicas.resume(group);
    this.#compaction.resumed(group);
    this.touch(group);
    return group;
  }

  /** The items before the first one that cannot be decoded. */
  #decode(bytes: Uint8Array, items: FrameItem[] = []): readonly FrameItem[] {
    try {
      readFrame(bytes, items);
    } catch (error) {
      this.#options.storage.log.error(`Replication frame: ${containedError(error)}`);
    }
    return items;
  }

  #frame(from: PeerId, bytes: Uint8Array): void {
    // An unknown peer is tracked too: it expects heartbeats, and the local groups may not list it
    // yet.
    const channel = this.#peers.know(from);
    let isAdmitted = this.#peers.isAdmitted(from);
    if (isAdmitted) {
      this.#peers.markActive(from);
    }
    const items = this.#items.length === 0 ? this.#items : [];
    for (const item of this.#decode(bytes, items)) {
      if (item.kind === "heartbeat") {
        isAdmitted = this.#takeHeartbeat(from, item);
      } else if (isAdmitted && "group" in item) {
        this.#deliver(from, item);
      } else if (isAdmitted && !("group" in item)) {
        const frame = channel.receive(item);
        if (frame !== null) {
          this.#deliverJoined(from, frame);
        }
      }
    }
    clearList(items);
    if (channel.hasPosts) {
      this.#flushLater();
    }
  }

  #deliverJoined(from: PeerId, frame: Uint8Array): void {
    const [item] = this.#decode(frame);
    if (item?.kind === "message") {
      // Decoding has copied the entries. Other items refer to the frame.
      fragmentBuffers.giveLarge(frame);
    }
    if (item !== undefined && "group" in item) {
      this.#deliver(from, item);
    }
  }

  /** Returns whether the peer is admitted. */
  #takeHeartbeat(from: PeerId, heartbeat: Heartbeat): boolean {
    if (!this.#peers.admit(from, heartbeat.level)) {
      this.#options.onUnsupported?.(from);
      return false;
    }
    this.#peers.markActive(from);
    this.#peers.takeHeartbeat(from, heartbeat);
    if (this.#journal.hasWork) {
      this.#flushLater();
    }
    for (const { group, from: id, term } of heartbeat.notLeading) {
      this.group(group)?.withNode((node) => node.notLeading(id, term));
    }
    return true;
  }

  #deliver(from: PeerId, item: GroupItem): void {
    const group = this.group(item.group);
    if (group === undefined || group.id !== item.to || this.#peerOf(item.from) !== from) {
      return;
    }
    if (item.kind === "message") {
      this.#receive(group, item.from, item.message);
      recycleMessage(item.message);
      recycleItem(item);
    } else {
      this.#deliverBesideLog(group, item);
    }
  }

  #deliverBesideLog(group: ReplicaGroup, item: Exclude<GroupItem, RaftItem>): void {
    if ("snapshotId" in item) {
      this.#snapshots.receive(group, item);
    } else if ("digest" in item) {
      this.#comparison.receive(group, item);
    } else if ("id" in item) {
      group.stopLingering();
      group.readIndex.receive(item);
    } else {
      group.receive(item);
    }
  }

  #receive(group: ReplicaGroup, from: MemberId, message: Message): void {
    if (!this.#memory.mustDrop(group, message)) {
      haltEndangeredCopy(group, message);
      group.receiveMessage(from, message);
      this.#replicas.open.get(group.name)?.volatile?.received(message);
      this.#memory.update(group);
    }
  }

  #tick(): void {
    this.#ticks++;
    this.#peers.tick(this.#options.storage.clock.monotonicMillis());
    for (const group of this.#demand.ticking) {
      group.tick();
    }
    this.#snapshots.tick();
    if (this.#demand.untrimmed.size > 0) {
      this.#memory.relieve(this.#demand.untrimmed, this.#ticks);
    }
    if (this.#ticks % trimTicks === 0) {
      this.#replicas.reviewReceiving();
      this.#compaction.trim(this.#ticks);
      this.#comparison.requestDue();
    }
    if (this.#ticks % purgeTicks === 0) {
      this.#compaction.purge(this.#ticks);
    }
    if (this.#journal.failure !== null) {
      this.#reopen();
    }
    this.#flushLater();
  }

  /** Leaders must learn of a full disk at once, because they fill its reserve until then. */
  #announceSpace(): void {
    if (this.fitness.setFull(this.space.isFull)) {
      for (const peer of this.#peers.active) {
        this.#peers.postHeartbeat(peer);
      }
      this.#flushLater();
    }
  }

  /**
   * Runs `work` at the end of a turn, then flushes the resulting changes together with all other
   * pending work.
   */
  endTurn(work: () => void): void {
    const isDue = this.#isFlushDue;
    const span = this.#openSpan(null);
    this.#isFlushDue = true;
    work();
    const hasWork = isDue || !this.#turns.isEmpty || this.#peers.hasPosts;
    if (hasWork) {
      this.#flush();
    }
    this.#isFlushDue = false;
    if (hasWork && (!this.#turns.isEmpty || this.#peers.hasPosts)) {
      this.#flushLater();
    }
    this.scheduler.load.end(span);
  }

  /**
   * Must follow `endTurn`, after the sockets are written, so that frames and replies do not wait
   * for the disk.
   */
  writeJournal(): void {
    const span = this.#openSpan(null);
    if (!this.#turns.blocksJournal) {
      this.#journal.flush();
    }
    this.#turns.afterWrite();
    if (!this.#turns.isEmpty) {
      this.#flushLater();
    }
    this.scheduler.load.end(span);
  }

  #openSpan(stream: LoadStream | null): LoadSpan {
    return this.scheduler.load.nest(loadKind.replication, null, stream);
  }

  #work(group: ReplicaGroup, storesFirst: boolean): void {
    if (this.#replicas.isOpen(group)) {
      const span = this.#openSpan(group.state.loadStream ?? null);
      const volatile = this.#replicas.open.get(group.name)?.volatile ?? null;
      if (volatile === null) {
        group.work(this.#journal.isBusy, storesFirst);
      } else {
        volatile.work();
      }
      this.#updateTracking(group);
      this.scheduler.load.end(span);
    }
  }

  #flushLater(): void {
    if (!this.#isFlushDue) {
      this.#isFlushDue = true;
      const { storage, wantTurnEnd } = this.#options;
      if (wantTurnEnd === undefined) {
        storage.timers.endOfTurn(this.#endOwnTurn);
      } else {
        wantTurnEnd();
      }
    }
  }

  readonly #endOwnTurn = (): void => {
    this.endTurn(() => undefined);
    this.writeJournal();
  };

  #flush(): void {
    this.#turns.beforeWrite(!this.#journal.isBusy);
    this.#compaction.rewriteStragglers();
    this.#peers.flush();
    this.#ticker.wake();
    this.#watchLingering();
  }

  #watchLingering(): void {
    if (!this.#lingerTimer.isRunning && this.#demand.lingering.size > 0 && !this.#isStopped) {
      this.#lingerTimer.start(this.#options.storage.timers, lingerMillis, this.#expireLingering);
    }
  }

  readonly #expireLingering = (): void => {
    const nowMillis = this.monotonicMillis;
    for (const group of this.#demand.lingering) {
      if (group.linger.expire(nowMillis)) {
        this.touch(group);
      }
    }
    this.#watchLingering();
  };

  /** Updates the periodic work and the peers that are tracked for a group. */
  #updateTracking(group: ReplicaGroup): void {
    if (!this.#replicas.isOpen(group)) {
      return;
    }
    this.#demand.update(group);
    this.#memory.update(group);
    this.#peerGroups.update(group);
  }

  #onDurable(ticket: number): void {
    if (this.#journal.hasWork) {
      this.#flushLater();
    }
    if (this.#demand.awaitingJournal.size > 0) {
      for (const group of this.#demand.awaitingJournal) {
        this.touch(group);
      }
    }
    this.#unstored.onDurable(ticket);
  }

  /**
   * Halts all groups after a journal failure. Written data may be lost, so no replica may vote or
   * lead based on it.
   */
  #onFailed(reason: string): void {
    this.#unstored.clear();
    this.#compaction.requestSlowRewrite();
    this.#failedTicks = 0;
    this.#options.storage.log.error(`Replication: ${reason}`);
    for (const { group } of this.#replicas.open.values()) {
      group.withNode((node) => node.halt(reason));
    }
  }

  /**
   * Periodically tries to reopen the failed journal, and restarts the groups from the state on
   * disk.
   */
  #reopen(): void {
    this.#failedTicks++;
    if (this.#failedTicks % reopenTicks !== 0) {
      return;
    }
    const failure = failureOf(() => {
      this.#journal = this.#open();
    });
    if (failure !== null) {
      this.#options.storage.log.error(`Replication: ${failure.message}`);
      return;
    }
    // The new journal's tickets start from zero, so a leftover ticket of the old journal would
    // block all later ones.
    this.#unstored.clear();
    for (const state of this.#replicas.open.values()) {
      this.#snapshots.forget(state.group);
      this.#replicas.restart(state);
    }
  }
}
