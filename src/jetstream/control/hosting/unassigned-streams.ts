// Reconciles the unreplicated streams that were recovered or restored on this server with the meta
// group. It starts those that are still assigned, reports unknown ones to the meta leader, and sets
// aside those whose name another stream has.

import { microsPerMilli, nanosPerMicro } from "../../../base/time-units.ts";
import { peerOf, type ReplicaId } from "../../../replication/replica-id.ts";
import type { AccountAssets } from "../../assets/account-assets.ts";
import { equivalentStreamConfig } from "../../assets/account-checks.ts";
import type { AssetFailure } from "../../assets/account-deps.ts";
import type { AccountStream } from "../../assets/account-stream.ts";
import type { MetaStream } from "../../meta-group/meta-entry.ts";
import type { PlacedStream } from "../../meta-group/meta-state.ts";
import type { StreamLocation } from "../../store/stores.ts";
import { decodeStreamDescription } from "../../stream/config/stream-config-json.ts";
import { descriptionOf, metaStreamOf } from "../cluster-streams.ts";
import {
  isIdle,
  type LocalReplicasDeps,
  type Recovered,
  type Replica,
  type ReplicaRegistry,
  type Standalone,
} from "./replica-registry.ts";
import { isUnused, StreamReclaims } from "./stream-reclaims.ts";

/**
 * Without a meta leader to confirm that it still exists, a recovered stream starts after this long,
 * unless its configuration is in doubt.
 */
const confirmationWaitMillis = 5000;
/** The most unassigned streams that are reported to the meta leader in one pass. */
const maxReportsPerPass = 1000;
/**
 * A local stream is set aside after this many passes in which the cluster has a different stream of
 * its name.
 */
const maxNameClashes = 3;
/** The measured difference from the meta leader's clock may be wrong by this much. */
const maxClockSkewMicros = 1_000_000;
const groupSuffixLength = 8;

export class UnassignedStreams {
  /** Streams that are not served because another stream has their name. */
  readonly failures: AssetFailure[] = [];
  readonly reclaims: StreamReclaims;
  readonly #registry: ReplicaRegistry;
  readonly #deps: LocalReplicasDeps;
  readonly #startMillis: number;
  /** Some unreplicated stream may be unknown to the meta group, or waiting for it. */
  #hasUnassigned = true;
  /**
   * The last assignment of each replica in this server's meta log, committed or not. It is read
   * once, when first needed.
   */
  #logged: ReadonlyMap<ReplicaId, MetaStream> | null = null;

  constructor(registry: ReplicaRegistry) {
    this.#registry = registry;
    this.reclaims = new StreamReclaims(registry);
    this.#deps = registry.deps;
    this.#startMillis = registry.deps.storage.clock.monotonicMillis();
  }

  /** Makes the next `reconcile` check every stream. */
  recheck(): void {
    this.#hasUnassigned = true;
  }

  /**
   * Whether this server has the stream without a Raft group, and reports it if it is unassigned.
   */
  has(location: StreamLocation): boolean {
    const state = this.#registry.named(location)?.state;
    return state !== undefined && (isIdle(state) || state.kind === "updating");
  }

  /** Takes over a stream that is open. One that the cluster has never known starts at once. */
  adopt(account: AccountAssets, local: AccountStream): void {
    const { replicator } = this.#deps.service();
    const marker = this.#deps.markers.at({ account: account.name, stream: local.name });
    const id = local.keptReplica ?? (marker?.id as ReplicaId | undefined);
    this.#hasUnassigned = true;
    if (id !== undefined && peerOf(id) === replicator.peer) {
      this.#registry.add(id, account, local.name, { kind: "recovered", local, description: null });
    } else {
      this.#registry.add(replicator.newReplica(), account, local.name, {
        kind: "standalone",
        local,
        description: null,
      });
      local.start();
    }
  }

  /**
   * Starts recovered streams that are still assigned, and reports unassigned streams to the meta
   * leader.
   */
  reconcile(): void {
    if (!this.#hasUnassigned) {
      return;
    }
    const { meta, replicator } = this.#deps.service();
    const mayReport = meta.isCurrent && meta.state?.servers.has(replicator.peer) === true;
    let reports = 0;
    this.#hasUnassigned = false;
    for (const replica of [...this.#registry.all.values()]) {
      const { id, location } = replica;
      if (
        this.#registry.get(id) === null ||
        !isIdle(replica.state) ||
        meta.state?.erasing.has(id)
      ) {
        continue;
      }
      const placed = meta.state?.find(location.account, location.stream);
      const isAssigned =
        placed !== undefined && [...placed.replicas, ...placed.leaving].includes(id);
      // A stream enforces its limits when it starts, so it gets the assigned configuration first.
      const { description, local } = replica.state;
      const isWanted = isAssigned
        ? description === placed.stream.description || local.stream === null
        : placed === undefined;
      const state = this.#startIfWanted(replica, replica.state, isWanted);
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
    const mayStart = (): boolean =>
      this.#deps.service().meta.isCurrent
        ? isWanted
        : waited > confirmationWaitMillis && !this.#mayBeOutdated(replica.id, state.local);
    if (state.kind === "standalone" || !mayStart()) {
      return state;
    }
    const started: Standalone = { ...state, kind: "standalone" };
    state.local.start();
    this.#registry.settle(replica, started);
    return started;
  }

  /**
   * Whether the meta log ends with another configuration than the stored one, whose limits might
   * then remove too much.
   */
  #mayBeOutdated(id: ReplicaId, { access }: AccountStream): boolean {
    this.#logged ??= new Map(
      (this.#deps.service().meta.history()?.streams ?? []).flatMap(({ stream, replicas }) =>
        replicas.map((replica) => [replica, stream] as const),
      ),
    );
    const logged = this.#logged.get(id);
    const config = logged && descriptionOf(logged)?.config;
    return config !== undefined && !equivalentStreamConfig(config, access.config);
  }

  #report(replica: Replica, state: Standalone | Recovered): void {
    const { id } = replica;
    const { account, config, createdNanos } = state.local.access;
    const isInMemory = config.storage === "memory";
    const group = `S-R1${isInMemory ? "M" : "F"}-${id.slice(-groupSuffixLength)}`;
    const stream = metaStreamOf({ group, account, initialMembers: [id] }, { config, createdNanos });
    if (!isInMemory && this.#deps.markers.locationOf(id) === null) {
      this.#writeMarker(replica, state, id);
    } else if (decodeStreamDescription(stream.description).ok) {
      this.#deps.service().meta.report({ kind: "brought", stream });
    }
  }

  /** Records in the stream's directory that it is this replica. */
  #writeMarker(replica: Replica, state: Standalone | Recovered, id: ReplicaId): void {
    this.#registry.update(replica, state, (done) =>
      this.#deps.markers.write(replica.location, { id, isShared: false }, (failure) => {
        if (failure !== null) {
          // The next periodic pass tries again.
          replica.state = replica.state.kind === "updating" ? state : replica.state;
          return;
        }
        this.#registry.rename(replica, id);
        this.#hasUnassigned = true;
        done();
      }),
    );
  }

  /**
   * The cluster has a stream of this name. It is the same stream if this server has only lost its
   * replica id.
   */
  #resolveClash(replica: Replica, state: Standalone | Recovered, placed: PlacedStream): void {
    const { stream, replicas } = placed;
    const { replicator } = this.#deps.service();
    const isSame = descriptionOf(stream)?.createdNanos === state.local.access.createdNanos;
    const [first = replica.id] = replicas;
    if (isSame && replicas.length === 1 && peerOf(first) === replicator.peer) {
      this.#writeMarker(replica, state, first);
      return;
    }
    if (isSame && !replicator.isActive(peerOf(first))) {
      return;
    }
    const mayReclaim = isSame && replicas.length === 1 && !isUnused(state.local);
    if (mayReclaim && this.reclaims.request(replica, placed)) {
      return;
    }
    if (++replica.nameClashes >= maxNameClashes) {
      void this.#setAsideClashing(replica, state.local, isSame);
    }
  }

  async #setAsideClashing(replica: Replica, local: AccountStream, isSame: boolean): Promise<void> {
    const isUnusedCopy = isSame && isUnused(local);
    const cause = isSame
      ? "the cluster has another copy of it, because this store was cloned or was replaced while it was away"
      : "the cluster has a different stream with the same name";
    const reason = await this.#setAside(replica, local, cause);
    if (!isUnusedCopy) {
      this.failures.push({ ...replica.location, consumer: "", reason, isOfName: true });
    }
    this.#registry.settle(replica, null);
  }

  /**
   * Sets a deleted stream aside if it has stored messages since the cluster created another of its
   * name, which a server that is cut off cannot know. Returns false if the stream may be erased.
   * Calls `onMoved` unless its files stay in place.
   */
  keepLateMessages(replica: Replica, local: AccountStream, onMoved: () => void): boolean {
    const { id, location } = replica;
    const { config, store } = local.access;
    const { meta, replicator } = this.#deps.service();
    const placed = meta.state?.find(location.account, location.stream);
    const createdNanos = placed && descriptionOf(placed.stream)?.createdNanos;
    // A mirror has no publishers, and its timestamps come from another clock.
    const hasOwnFiles = config.storage === "file" && config.mirror === null;
    if (createdNanos === undefined || local.stream === null || !hasOwnFiles) {
      return false;
    }
    const { messages, lastTimeMicros } = store.state;
    const leader = peerOf(meta.group?.leader || id);
    const aheadMicros = replicator.fitness.clocks.clock.millisAheadOf(leader) * microsPerMilli;
    const createdMicros = Number(createdNanos) / nanosPerMicro + aheadMicros;
    const isLate = lastTimeMicros - createdMicros > maxClockSkewMicros;
    // A migrated stream inherits its creation time.
    if (messages === 0 || !isLate || createdNanos <= local.access.createdNanos) {
      return false;
    }
    const cause =
      "it was deleted and created again while this server was cut off, and the new stream lacks the messages that this server has acknowledged since";
    void this.#setAside(replica, local, cause).then(() => {
      this.#registry.settle(replica, null);
      if (this.#deps.markers.locationOf(id) === null) {
        onMoved();
      }
    });
    return true;
  }

  /**
   * Stops serving the stream, and keeps its files where a standalone server can open them. Resolves
   * to the logged reason.
   */
  async #setAside(replica: Replica, local: AccountStream, cause: string): Promise<string> {
    const { accountDeps, markers } = this.#deps;
    const { log, stores } = accountDeps;
    const { id, account, location } = replica;
    const directory = `${this.#deps.directory}/aside/${id}`;
    replica.state = { kind: "erasing" };
    await account.host.close(local, "shutdown");
    let reason = cause;
    if (local.access.config.storage === "memory") {
      reason += ", and the local stream was in memory";
    } else {
      const failure = await new Promise<string | null>((done) =>
        stores.setAside(location, `${directory}/jetstream`, done),
      );
      if (failure === null) {
        markers.forget(location);
      }
      reason +=
        failure === null
          ? `; the local data was moved to ${directory}, which a standalone server can open with --store_dir`
          : `; its files could not be moved: ${failure}`;
    }
    log.error(
      `JetStream stream '${location.account} > ${location.stream}' is not served: ${reason}`,
    );
    return reason;
  }
}
