// Manages the stream replicas on a clustered server. The meta group's assignments move each one between the states of
// replica-state.ts, and the account's StreamHost does the work. A stream with one replica runs without a Raft group, as on a
// standalone server.

import { equalBytes } from "../../base/bytes.ts";
import { failureOf } from "../../base/server-error.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import type { ReplicatedState } from "../../replication/replicated-state.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import { ReplacedFile } from "../../storage/file/replaced-file.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import type { AccountAssets } from "../account/account-assets.ts";
import { sameStreamConfig } from "../account/account-checks.ts";
import type { AccountDeps, AssetFailure } from "../account/account-deps.ts";
import { recoverStream } from "../account/account-recovery.ts";
import type { AccountStream } from "../account/account-stream.ts";
import { hostReplica, type LocalReplica } from "../account/local-replica.ts";
import type { ClusterService } from "../meta/cluster-service.ts";
import type { MetaStream } from "../meta/meta-entry.ts";
import type { PlacedStream } from "../meta/meta-state.ts";
import type { ReplicaHost } from "../meta/placed-replicas.ts";
import { entriesOf } from "../replica/consumer-recorder.ts";
import { originEntries } from "../replica/entry-writer.ts";
import { progressOf, readProgress } from "../replica/replicated-stream.ts";
import { StreamSnapshot } from "../replica/stream-snapshot.ts";
import { writeConsumers } from "../replica/written-consumers.ts";
import { type OnDone, replicaFiles, type StreamLocation } from "../store/stores.ts";
import {
  decodeStreamDescription,
  encodeStreamDescription,
} from "../stream/config/stream-config-json.ts";
import { descriptionOf, type KnownStream } from "./cluster-streams.ts";
import { keyOf, type ReplicaMarkers } from "./replica-markers.ts";
import {
  isClosed,
  isIdle,
  type Recovered,
  type Replica,
  type ReplicaState,
  type Replicated,
  type Standalone,
} from "./replica-state.ts";

const replicasDirectory = "replicas";
/** The time that the other initial members get to open their replicas before the first one campaigns. */
const campaignDelayMillis = 40;
/** The log index of the state with which a promoted stream starts its group. */
const firstIndex = 1;
/** Without a meta leader to confirm that it still exists, a recovered stream starts after this long. */
const confirmationWaitMillis = 5000;
/** The most unassigned streams that are reported to the meta leader in one pass. */
const maxReportsPerPass = 1000;
/** A local stream is set aside after this many passes in which the cluster has a different stream of its name. */
const maxNameClashes = 3;
const groupSuffixLength = 8;

export interface LocalReplicasDeps {
  readonly storage: LogDeps;
  readonly directory: string;
  readonly sealer: Sealer | null;
  readonly accountDeps: AccountDeps;
  readonly account: (name: string) => AccountAssets | null;
  readonly service: () => ClusterService;
  readonly markers: ReplicaMarkers;
  /** A replica became its group's leader. */
  readonly onLead: () => void;
  /** A transition ended, which assignments and requests may be waiting for. */
  readonly onChanged: () => void;
}

export class LocalReplicas implements ReplicaHost {
  /** Streams that are not served because another stream has their name. */
  readonly failures: AssetFailure[] = [];
  readonly #deps: LocalReplicasDeps;
  readonly #byId: Map<ReplicaId, Replica> = new Map();
  /** A name belongs to one replica until its state is gone, files included. */
  readonly #byName: Map<string, Replica> = new Map();
  /** Replicas that have just become leader, or whose assignment changed. */
  readonly #news: Set<ReplicaId> = new Set();
  /** Replicas whose consumers did something in this turn. */
  readonly #active: Set<ReplicaId> = new Set();
  readonly #startMillis: number;
  /** Some unreplicated stream may be unknown to the meta group, or waiting for it. */
  #hasUnassigned = true;

  constructor(deps: LocalReplicasDeps) {
    this.#deps = deps;
    this.#startMillis = deps.storage.clock.monotonicMillis();
  }

  // --- lookups

  /** The replicas that have a Raft group. */
  *replicated(): Iterable<LocalReplica> {
    for (const { state } of this.#byId.values()) {
      if ("replicated" in state) {
        yield state;
      }
    }
  }

  withGroup(id: ReplicaId | undefined): LocalReplica | null {
    const state = id === undefined ? undefined : this.#byId.get(id)?.state;
    return state !== undefined && "replicated" in state ? state : null;
  }

  /** The stream, if it takes messages here without a Raft group. */
  unreplicated(account: string, stream: string): AccountStream | null {
    const replica = this.#named({ account, stream });
    const state = replica?.state.kind === "updating" ? replica.state.from : replica?.state;
    const isDeleted = replica && this.#deps.service().meta.state?.erasing.has(replica.id);
    return state?.kind === "standalone" && !isDeleted ? state.local : null;
  }

  isInTransition(account: string, stream: string): boolean {
    const kind = this.#named({ account, stream })?.state.kind;
    return kind === "opening" || kind === "promoting" || kind === "demoting";
  }

  /** The stream, if this server leads it and has applied this assignment. */
  configured({ placed: { stream }, config }: KnownStream): AccountStream | null {
    const state = this.#named({ account: stream.account, stream: stream.name })?.state;
    if (state?.kind === "standalone") {
      return state.description === stream.description ? state.local : null;
    }
    const isLeader = state?.kind === "replicated" && state.replicated.isLeading;
    return isLeader && sameStreamConfig(state.local.access.config, config) ? state.local : null;
  }

  /** No stream has this name here, and no files of one are left. */
  isFree(account: string, stream: string): boolean {
    const place = { account, stream };
    const isListed = (this.#deps.account(account)?.stream(stream) ?? null) !== null;
    return !isListed && this.#named(place) === null && this.#deps.markers.at(place) === null;
  }

  #get(id: ReplicaId): Replica | null {
    return this.#ifOpen(this.#byId.get(id));
  }

  #named(place: StreamLocation): Replica | null {
    return this.#ifOpen(this.#byName.get(keyOf(place)));
  }

  /** Disabling or removing an account closes its unreplicated streams without notice. */
  #ifOpen(replica: Replica | undefined): Replica | null {
    if (replica !== undefined && !("replicated" in replica.state) && isClosed(replica)) {
      this.#remove(replica);
      return null;
    }
    return replica ?? null;
  }

  // --- transitions

  #add(id: ReplicaId, account: AccountAssets, stream: string, state: ReplicaState): Replica {
    const place = { account: account.name, stream };
    const former = this.#byName.get(keyOf(place));
    if (former !== undefined) {
      this.#remove(former);
    }
    const replica = { id, account, place, state, nameClashes: 0, onSettled: null };
    this.#byId.set(id, replica);
    this.#byName.set(keyOf(place), replica);
    return replica;
  }

  #remove(replica: Replica): void {
    if (this.#byId.get(replica.id) === replica) {
      this.#byId.delete(replica.id);
      this.#byName.delete(keyOf(replica.place));
    }
  }

  /** Ends a transition. Null: the replica is closed, and what is left of it is on disk. */
  #settle(replica: Replica, state: ReplicaState | null): void {
    const { onSettled } = replica;
    replica.onSettled = null;
    if (state === null) {
      this.#remove(replica);
    } else {
      replica.state = state;
    }
    onSettled?.();
    this.#deps.onChanged();
  }

  #fail(replica: Replica, reason: string): void {
    this.#logError(replica.place, `${reason}; it is not served until this server restarts`);
    this.#settle(replica, { kind: "halted", group: null });
  }

  #logError({ account, stream }: StreamLocation, text: string): void {
    this.#deps.storage.log.error(`JetStream stream '${account} > ${stream}': ${text}`);
  }

  /** Runs a write during which the stream keeps working. The replica may be erased meanwhile. */
  #update(replica: Replica, from: Standalone | Recovered, write: (done: () => void) => void): void {
    const state = { kind: "updating", local: from.local, from } as const;
    replica.state = state;
    write(() => replica.state === state && this.#settle(replica, from));
  }

  // --- assignments with one replica

  serve(id: ReplicaId, stream: MetaStream, hasGroup: boolean): boolean {
    const { markers, service } = this.#deps;
    const replica = this.#get(id);
    if (replica !== null) {
      const { state } = replica;
      if (state.kind === "standalone") {
        this.#reconfigure(replica, state, stream);
      }
      return "local" in state ? !("replicated" in state) : !hasGroup;
    }
    const account = this.#deps.account(stream.account);
    const place = { account: stream.account, stream: stream.name };
    const marker = markers.at(place);
    const hadGroup = marker?.id === id && marker.isShared;
    if (hasGroup || (hadGroup && stream.isInMemory)) {
      return false;
    }
    if (account?.isEnabled && this.#named(place) === null) {
      if (hadGroup) {
        void this.#openDemoted(this.#add(id, account, stream.name, { kind: "opening" }), stream);
      } else if (service().meta.isCurrent && this.isFree(stream.account, stream.name)) {
        this.#create(id, account, stream);
      }
    }
    return true;
  }

  isSettled(id: ReplicaId, { description }: MetaStream): boolean {
    const state = this.#get(id)?.state;
    return state?.kind === "standalone" && state.description === description;
  }

  #create(id: ReplicaId, account: AccountAssets, stream: MetaStream): void {
    const { markers } = this.#deps;
    const wanted = descriptionOf(stream);
    if (wanted === null) {
      return;
    }
    const replica = this.#add(id, account, stream.name, { kind: "opening" });
    if (!stream.isInMemory) {
      markers.begin(replica.place, { id, isShared: false });
    }
    account.host.create(wanted, (local) => {
      if (local === null) {
        // The next periodic pass tries again.
        markers.gone(replica.place);
        this.#remove(replica);
        replica.onSettled?.();
      } else {
        account.advisories.created(stream.name, wanted.createdNanos);
        this.#settle(replica, { kind: "standalone", local, description: stream.description });
      }
    });
  }

  #reconfigure(replica: Replica, state: Standalone, stream: MetaStream): void {
    const { local } = state;
    const config = descriptionOf(stream)?.config;
    if (state.description === stream.description || config === undefined) {
      return;
    }
    this.#update(replica, { ...state, description: stream.description }, (done) => {
      if (local.stream === null || sameStreamConfig(local.access.config, config)) {
        done();
        return;
      }
      replica.account.host.reconfigure(local, config, (error) => {
        if (error !== null) {
          this.#logError(replica.place, error.description);
        }
        done();
      });
    });
  }

  // --- assignments with several replicas

  open(id: ReplicaId, stream: MetaStream): ReplicatedState | null {
    const replica = this.#get(id);
    if (replica !== null) {
      const { state } = replica;
      if (state.kind === "standalone") {
        void this.#promote(replica, state.local, stream);
      }
      return state.kind === "replicated" && state.replicated.group === null
        ? state.replicated
        : null;
    }
    const account = this.#deps.account(stream.account);
    const isNameFree =
      account?.stream(stream.name) === null &&
      this.#named({ account: stream.account, stream: stream.name }) === null;
    const opened =
      account?.isEnabled && isNameFree ? this.#openReplicated(id, account, stream) : null;
    if (account !== null && opened !== null) {
      this.#add(id, account, stream.name, opened);
    }
    return opened?.replicated ?? null;
  }

  #openReplicated(id: ReplicaId, account: AccountAssets, stream: MetaStream): Replicated | null {
    const { storage, accountDeps, markers } = this.#deps;
    const description = descriptionOf(stream);
    if (description === null) {
      return null;
    }
    const place = { account: stream.account, stream: stream.name };
    const files = markers.claim(id, stream) ?? filesOf(id);
    const isNew = !markers.isDescribed(files, stream.description);
    let opened: Replicated | null = null;
    const failure = failureOf(() => {
      const local = hostReplica(account, accountDeps, {
        description,
        files,
        isNew,
        copyBytes: storage.copyBytes,
        openFile: (content) => this.#progressFile(id, content),
        onLead: () => {
          this.#news.add(id);
          this.#deps.onLead();
        },
        onTurnEnded: () => this.#active.add(id),
        onHalted: (reason) => this.#logError(place, reason),
      });
      opened = { kind: "replicated", followed: null, ...local };
    });
    if (failure !== null) {
      this.#logError(place, `its replica cannot be opened: ${failure.message}`);
    } else if (isNew) {
      accountDeps.stores.describeStream(files, stream.description, () => undefined);
    }
    return opened;
  }

  /** Records a replica's log position and its consumers. */
  #progressFile(id: ReplicaId, content: () => Uint8Array): ReplacedFile {
    const { storage, directory, sealer } = this.#deps;
    return new ReplacedFile(storage, `${directory}/${replicasDirectory}`, id, content, sealer);
  }

  placed(group: ReplicaGroup): void {
    const replica = this.withGroup(group.id);
    const { stream } = this.#deps.service().meta.state?.streams.get(group.name) ?? {};
    const { voters } = group.members;
    if (replica !== null) {
      replica.replicated.group = group;
    }
    if (voters.length === 1 && voters[0] === group.id) {
      group.withNode((node) => node.campaign());
    } else if (stream?.initialMembers[0] === group.id && group.term === 0) {
      this.#deps.storage.timers.after(campaignDelayMillis, () => {
        if (group.leader.length === 0) {
          group.withNode((node) => node.campaign());
        }
      });
    }
  }

  /** The assignments of these groups changed; null is all groups. */
  assignmentsChanged(groups: Iterable<string> | null): void {
    const { meta, replicator } = this.#deps.service();
    const ids =
      groups === null
        ? this.#byId.keys()
        : [...groups].flatMap((group) => replicator.replicaOf(group) ?? []);
    for (const id of ids) {
      this.#news.add(id);
    }
    // A deleted stream stops taking messages at once, because another stream may soon have its subjects.
    for (const id of meta.state?.erasingAt(replicator.peer) ?? []) {
      const state = this.#byId.get(id)?.state;
      if (state !== undefined && "local" in state) {
        state.local.stream?.stop();
      }
    }
  }

  /** Has each leader apply its assignment. Returns the replicas that became leader or whose assignment changed. */
  followAssignments(): readonly LocalReplica[] {
    const { state: assigned } = this.#deps.service().meta;
    const news = [...this.#news].flatMap((id) => this.#byId.get(id) ?? []);
    this.#news.clear();
    return news.flatMap(({ account, state }) => {
      if (state.kind !== "replicated") {
        return [];
      }
      const {
        local,
        replicated: { group, isLeading },
        followed,
      } = state;
      const stream = group === null ? undefined : assigned?.streams.get(group.name)?.stream;
      if (isLeading && group !== null && stream !== undefined) {
        const isDone =
          followed?.term === group.term && equalBytes(followed.description, stream.description);
        const config = isDone ? undefined : descriptionOf(stream)?.config;
        state.followed = { description: stream.description, term: group.term };
        if (config !== undefined && !sameStreamConfig(local.latestConfig, config)) {
          account.host.reconfigure(local, config, () => this.#deps.onLead());
        }
      }
      return state;
    });
  }

  turnEnded(): void {
    for (const id of this.#active) {
      this.withGroup(id)?.replicated.turnEnded();
    }
    this.#active.clear();
  }

  // --- promotion and demotion

  /** The stream's present state becomes the first entry of its group. */
  async #promote(replica: Replica, local: AccountStream, stream: MetaStream): Promise<void> {
    const { id, account, place } = replica;
    replica.state = { kind: "promoting" };
    local.stream?.stop();
    await local.local.stop("leadership");
    if (stream.isInMemory) {
      account.host.unlist(local);
      const opened = this.#openReplicated(id, account, stream);
      const isCopied = opened !== null && (await this.#copy(local, opened));
      await account.host.close(local, "leadership");
      if (opened !== null && !isCopied) {
        await account.host.close(opened.local, "leadership");
      }
      isCopied
        ? this.#settle(replica, opened)
        : this.#fail(replica, "its messages cannot be copied to disk");
      return;
    }
    const origins = local.stream === null ? [] : originEntries(local.stream);
    const entries = [...origins, ...entriesOf(local.local.logged)];
    const { lastSequence } = local.access.store.state;
    const progress = progressOf({ index: firstIndex, stored: firstIndex, lastSequence, entries });
    let failure = await completion((done) => this.#progressFile(id, () => progress).replace(done));
    await account.host.close(local, "leadership");
    // From here on the files are only valid together with the log.
    failure ??= await completion((done) =>
      this.#deps.markers.write(place, { id, isShared: true }, done),
    );
    if (failure === null) {
      this.#settle(replica, null);
    } else {
      this.#logError(place, failure);
      this.#reopenStandalone(replica);
    }
  }

  /** Replicas of memory streams are kept in files. */
  #copy({ stream, local }: AccountStream, { replicated }: Replicated): Promise<boolean> {
    const target = replicated.receiveSnapshot(firstIndex);
    const copy = stream && new StreamSnapshot(stream, entriesOf(local.logged));
    return new Promise((resolve) => {
      this.#deps.accountDeps.longWork.add(() => {
        const piece = copy?.next() ?? null;
        piece === null ? target.finish(resolve) : target.add(piece);
        return piece !== null;
      });
    });
  }

  /** A memory stream keeps its group of one, because its messages are in the group's files. */
  separate(id: ReplicaId, onReady: () => void): void {
    const replica = this.#get(id);
    const state = replica?.state;
    const isOnDisk = state?.kind === "replicated" && state.local.access.config.storage === "file";
    if (replica !== null && isOnDisk && this.#deps.markers.canBeUnreplicated(id)) {
      void this.#demote(replica, state, onReady);
    }
  }

  async #demote(
    replica: Replica,
    { local, replicated }: Replicated,
    onReady: () => void,
  ): Promise<void> {
    const state = { kind: "demoting", local, replicated } as const;
    replica.state = state;
    local.stream?.stop();
    await local.local.stop("leadership");
    await replicated.settle();
    if (replica.state === state) {
      replica.state = { kind: "opening" };
      await replica.account.host.close(local, "leadership");
      onReady();
      this.#settle(replica, null);
    }
  }

  /** The second half of a demotion, which also runs after a crash: each consumer gets its own state files. */
  async #openDemoted(replica: Replica, { description }: MetaStream): Promise<void> {
    const { id, place } = replica;
    const {
      accountDeps: { stores },
      markers,
    } = this.#deps;
    const progress = this.#progressFile(id, () => new Uint8Array(0)).read();
    const failure =
      progress === null
        ? "the state of its consumers cannot be read"
        : ((await writeConsumers(stores, place, readProgress(progress).entries)) ??
          // Updates of a replicated stream are not written to its directory, whose older limits would remove messages.
          (await completion((done) => stores.describeStream(place, description, done))) ??
          (await completion((done) => markers.write(place, { id, isShared: false }, done))));
    failure === null ? this.#reopenStandalone(replica) : this.#fail(replica, failure);
  }

  #reopenStandalone(replica: Replica): void {
    const { account, place } = replica;
    const { accountDeps } = this.#deps;
    const found = accountDeps.stores
      .find(account.name)
      .find((one) => one.place.stream === place.stream);
    const local = found && account.isEnabled ? recoverStream(account, found, accountDeps) : null;
    local?.start();
    this.#settle(replica, local && { kind: "standalone", local, description: null });
  }

  // --- halting and erasing

  /** Call about once a second. */
  tend(): void {
    const { replicator } = this.#deps.service();
    this.#hasUnassigned = true;
    for (const replica of this.#byId.values()) {
      const { state, place } = replica;
      if (state.kind === "replicated") {
        isClosed(replica) ? this.#halt(replica, state) : state.replicated.tend();
      } else if (state.kind === "halted" && state.group !== null) {
        if (this.#deps.account(place.account)?.isEnabled && replicator.putBack(state.group)) {
          this.#remove(replica);
        }
      }
    }
  }

  /** The account is about to be removed from this server. The other replicas continue without it. */
  haltAll(account: AccountAssets): void {
    for (const replica of this.#byId.values()) {
      if (replica.account === account && "replicated" in replica.state) {
        this.#halt(replica, replica.state);
      }
    }
  }

  #halt(replica: Replica, { replicated: { group } }: LocalReplica): void {
    if (group === null) {
      this.#remove(replica);
    } else {
      replica.state = { kind: "halted", group: group.name };
      group.halt(
        "JetStream is not enabled for its account on this server; the replica resumes when it is enabled again",
      );
    }
  }

  /** Deletes a stream that the meta group does not know. False if there is none. */
  eraseUnassigned(account: string, stream: string, onDone: () => void): boolean {
    const replica = this.unreplicated(account, stream) && this.#named({ account, stream });
    if (replica !== null) {
      this.erase(replica.id, onDone);
    }
    return replica !== null;
  }

  erase(id: ReplicaId, onDone: () => void): void {
    const { storage, directory, accountDeps, markers } = this.#deps;
    const replica = this.#get(id);
    const state = replica?.state;
    if (replica !== null && state?.kind !== "halted" && !("local" in replica.state)) {
      replica.onSettled = (): void => this.erase(id, onDone);
      return;
    }
    const isUnreplicated =
      replica !== null && "local" in replica.state && !("replicated" in replica.state);
    const files = isUnreplicated ? replica.place : (markers.placeOf(id) ?? filesOf(id));
    const onRemoved: OnDone = (kept) => {
      const path = `${directory}/${replicasDirectory}/${id}`;
      const reason =
        kept ?? failureOf(() => storage.disk.exists(path) && storage.disk.remove(path))?.message;
      if (reason === undefined) {
        markers.gone(files);
        onDone();
      } else {
        storage.log.error(`JetStream: files of a replica cannot be removed: ${reason}`);
      }
      replica === null ? this.#deps.onChanged() : this.#settle(replica, null);
    };
    if (replica !== null) {
      replica.state = { kind: "erasing" };
    }
    if (replica !== null && state !== undefined && "local" in state) {
      replica.account.host.erase(state.local, onRemoved, files);
    } else {
      accountDeps.stores.removeStream(files, onRemoved);
    }
  }

  // --- unreplicated streams that were recovered or restored here

  /** Takes over a stream that is open. One that the cluster has never known starts at once. */
  adopt(account: AccountAssets, local: AccountStream): void {
    const { replicator } = this.#deps.service();
    const id = this.#deps.markers.at({ account: account.name, stream: local.name })?.id as
      | ReplicaId
      | undefined;
    this.#hasUnassigned = true;
    if (id !== undefined && peerOf(id) === replicator.peer) {
      this.#add(id, account, local.name, { kind: "recovered", local });
    } else {
      this.#add(replicator.newReplica(), account, local.name, {
        kind: "standalone",
        local,
        description: null,
      });
      local.start();
    }
  }

  /** Starts recovered streams that are still assigned, and reports unassigned streams to the meta leader. */
  reconcile(): void {
    if (!this.#hasUnassigned) {
      return;
    }
    const { meta, replicator } = this.#deps.service();
    const mayReport = meta.isCurrent && meta.state?.servers.has(replicator.peer) === true;
    let reports = 0;
    this.#hasUnassigned = false;
    for (const replica of [...this.#byId.values()]) {
      const { id, place } = replica;
      if (this.#get(id) === null || !isIdle(replica.state) || meta.state?.erasing.has(id)) {
        continue;
      }
      const placed = meta.state?.find(place.account, place.stream);
      const isAssigned =
        placed !== undefined && [...placed.replicas, ...placed.leaving].includes(id);
      const state = this.#startIfWanted(replica, replica.state, isAssigned || placed === undefined);
      this.#hasUnassigned ||= !isAssigned || state.kind === "recovered";
      if (isAssigned || !mayReport) {
        continue;
      }
      if (placed !== undefined) {
        this.#resolveClash(replica, state, placed);
      } else if (reports++ < maxReportsPerPass) {
        this.#report(replica, state);
      }
    }
  }

  #startIfWanted(
    replica: Replica,
    state: Standalone | Recovered,
    isWanted: boolean,
  ): Standalone | Recovered {
    const waited = this.#deps.storage.clock.monotonicMillis() - this.#startMillis;
    const mayStart = this.#deps.service().meta.isCurrent
      ? isWanted
      : waited > confirmationWaitMillis;
    if (state.kind === "standalone" || !mayStart) {
      return state;
    }
    const started: Standalone = { kind: "standalone", local: state.local, description: null };
    state.local.start();
    this.#settle(replica, started);
    return started;
  }

  #report(replica: Replica, state: Standalone | Recovered): void {
    const { id } = replica;
    const { account, name, config, createdNanos } = state.local.access;
    const isInMemory = config.storage === "memory";
    const description = encodeStreamDescription({ config, createdNanos });
    if (!isInMemory && this.#deps.markers.placeOf(id) === null) {
      this.#writeMarker(replica, state, id);
    } else if (decodeStreamDescription(description).ok) {
      const group = `S-R1${isInMemory ? "M" : "F"}-${id.slice(-groupSuffixLength)}`;
      const maxBytes = Math.max(config.maxBytes, 0);
      const stream = {
        group,
        account,
        name,
        initialMembers: [id],
        isInMemory,
        maxBytes,
        description,
      };
      this.#deps.service().meta.report({ kind: "brought", stream });
    }
  }

  /** Records in the stream's directory that it is this replica. */
  #writeMarker(replica: Replica, state: Standalone | Recovered, id: ReplicaId): void {
    this.#update(replica, state, (done) =>
      this.#deps.markers.write(replica.place, { id, isShared: false }, (failure) => {
        if (failure !== null) {
          // The next periodic pass tries again.
          replica.state = replica.state.kind === "updating" ? state : replica.state;
          return;
        }
        if (this.#byId.delete(replica.id)) {
          replica.id = id;
          this.#byId.set(id, replica);
        }
        this.#hasUnassigned = true;
        done();
      }),
    );
  }

  /** The cluster has a stream of this name. It is the same stream if this server has only lost its replica id. */
  #resolveClash(
    replica: Replica,
    state: Standalone | Recovered,
    { stream, replicas }: PlacedStream,
  ): void {
    const { replicator } = this.#deps.service();
    const isSame = descriptionOf(stream)?.createdNanos === state.local.access.createdNanos;
    const [first = replica.id] = replicas;
    if (isSame && replicas.length === 1 && peerOf(first) === replicator.peer) {
      this.#writeMarker(replica, state, first);
    } else if (
      (!isSame || replicator.isActive(peerOf(first))) &&
      ++replica.nameClashes >= maxNameClashes
    ) {
      void this.#setAside(replica, state.local);
    }
  }

  /** Stops serving the stream, and keeps its files where a standalone server can open them. */
  async #setAside(replica: Replica, local: AccountStream): Promise<void> {
    const {
      accountDeps: { log, stores },
      markers,
    } = this.#deps;
    const { id, account, place } = replica;
    const directory = `${this.#deps.directory}/aside/${id}`;
    replica.state = { kind: "erasing" };
    await account.host.close(local, "shutdown");
    let reason = "the cluster has a different stream with the same name";
    if (local.access.config.storage === "memory") {
      reason += ", and the local stream was in memory";
    } else {
      const failure = await completion((done) =>
        stores.setAside(place, `${directory}/jetstream`, done),
      );
      if (failure === null) {
        markers.gone(place);
      }
      reason +=
        failure === null
          ? `; the local data was moved to ${directory}, which a standalone server can open with --store_dir`
          : `; its files could not be moved: ${failure}`;
    }
    log.error(`JetStream stream '${place.account} > ${place.stream}' is not served: ${reason}`);
    this.failures.push({ ...place, consumer: "", reason, isOfName: true });
    this.#settle(replica, null);
  }
}

/** Where a replica's files go if its stream's own directory is taken. */
function filesOf(replica: ReplicaId): StreamLocation {
  return { account: replicaFiles, stream: replica };
}

function completion(begin: (done: OnDone) => void): Promise<string | null> {
  return new Promise(begin);
}
