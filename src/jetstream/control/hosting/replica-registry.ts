// Lists the stream replicas on a clustered server by id and by name, with the state of each.
// LocalReplicas makes the transitions.
//
//    assigned as R1                        assigned as R2 or more
//          |                                         |
//          v                scaled up                v       account disabled
//       opening ---> standalone ---> promoting ---> replicated <-----------> halted
//          ^          ^    ^                         |
//          |          |    +---> updating            | last replica of its group
//          |      recovered <-- found on disk        v
//          +------------------------------------ demoting
//
// Every state leads to `erasing` when the meta group releases the replica. A promotion or demotion
// that fails leads to `halted`.

import type { Gradual } from "../../../base/gradual.ts";
import type { ReplicaId } from "../../../replication/replica-id.ts";
import type { AccountAssets } from "../../assets/account-assets.ts";
import type { AccountDeps } from "../../assets/account-deps.ts";
import type { AccountStream } from "../../assets/account-stream.ts";
import type { LocalReplica } from "../../assets/local-replica.ts";
import type { CarriedBatches } from "../../failover/publishes/carried-batches.ts";
import { PullCheckpoint } from "../../failover/pulls/pull-checkpoint.ts";
import type { ClusterService } from "../../meta-group/cluster-service.ts";
import type { StoredReplicas } from "../../meta-group/stored-replicas.ts";
import type { StreamLocation } from "../../store/stores.ts";
import type { ReceiverState } from "../../stream/receiver-state.ts";
import { nameOf, type StreamName } from "../../stream/stream-name.ts";
import type { ClusterBasis } from "../cluster-deps.ts";
import type { RequestPauses } from "../request-pauses.ts";
import { keyOf, type ReplicaMarkers } from "./replica-markers.ts";

export interface LocalReplicasDeps
  extends Pick<
    ClusterBasis,
    "storage" | "directory" | "sealer" | "account" | "holding" | "systemClient"
  > {
  readonly accountDeps: AccountDeps;
  readonly service: () => ClusterService;
  readonly markers: ReplicaMarkers;
  readonly disposeOfFiles: StoredReplicas["dispose"];
  readonly pauses: RequestPauses;
  readonly batches: CarriedBatches;
  /** A replica became its group's leader. */
  readonly onLead: () => void;
  /** A transition ended, which assignments and requests may be waiting for. */
  readonly onChanged: () => void;
}

/** `description` is the assignment that it last applied. */
export type Standalone = {
  kind: "standalone";
  local: AccountStream;
  description: Uint8Array | null;
};
/**
 * An unreplicated stream recovered from disk. It may have been deleted or updated while this server
 * was down, so it takes no messages yet.
 */
export type Recovered = Omit<Standalone, "kind"> & { kind: "recovered" };
/**
 * `followed` is the assignment that it last applied as leader. What it proposed in an earlier term
 * may be lost.
 */
export type Replicated = {
  kind: "replicated";
  followed: { description: Uint8Array; term: number } | null;
} & LocalReplica;

type ReplicaState =
  | Standalone
  | Recovered
  | Replicated
  /** The stream's configuration or its marker file is being written. */
  | { kind: "updating"; local: AccountStream; from: Standalone | Recovered }
  | ({ kind: "demoting" } & LocalReplica)
  /** With a `group` it resumes when its account is enabled again; otherwise after a restart. */
  | { kind: "halted"; group: string | null }
  | { kind: "opening" | "promoting" | "erasing" };

export interface Replica {
  id: ReplicaId;
  readonly account: AccountAssets;
  /**
   * The stream's own directory. A replicated stream's files may be elsewhere, see ReplicaMarkers.
   */
  readonly location: StreamLocation;
  state: ReplicaState;
  nameClashes: number;
  /** Erases it, when the transition in progress has ended. */
  onSettled: (() => void) | null;
}

/** A stream that stops and starts again on this server. */
interface Reopening {
  readonly stream: StreamName;
  readonly hold: Disposable;
  /** Empty once its new consumers have taken them. */
  readonly receivers: ReceiverState[];
}

export class ReplicaRegistry {
  readonly deps: LocalReplicasDeps;
  readonly pulls: PullCheckpoint;
  /** Replicas that have just become leader, or whose assignment changed. */
  readonly changed: Set<ReplicaId> = new Set();
  /** Replicas whose consumers did something in this turn, once for each consumer. */
  readonly active: ReplicaId[] = [];
  /**
   * For each replica that is being recovered over several turns, a function that finishes at once.
   */
  readonly openings: Map<ReplicaId, () => void> = new Map();
  readonly #byId: Map<ReplicaId, Replica> = new Map();
  /** A name belongs to one replica until its state is gone, files included. */
  readonly #byName: Map<string, Replica> = new Map();
  /**
   * A hold outlasts its replica's entry, which is removed and added again in the middle of a
   * promotion or demotion.
   */
  readonly #held: Map<ReplicaId, Reopening> = new Map();
  #isStopped = false;

  constructor(deps: LocalReplicasDeps) {
    this.deps = deps;
    this.pulls = new PullCheckpoint(deps);
  }

  /** Unlike `get`, this includes replicas whose account has closed their stream. */
  get all(): ReadonlyMap<ReplicaId, Replica> {
    return this.#byId;
  }

  get(id: ReplicaId): Replica | null {
    return this.#ifOpen(this.#byId.get(id));
  }

  named(location: StreamLocation): Replica | null {
    return this.#ifOpen(this.#byName.get(keyOf(location)));
  }

  /** Disabling or removing an account closes its unreplicated streams without notice. */
  #ifOpen(replica: Replica | undefined): Replica | null {
    if (replica !== undefined && !("replicated" in replica.state) && isClosed(replica)) {
      this.remove(replica);
      return null;
    }
    return replica ?? null;
  }

  // --- transitions

  add(id: ReplicaId, account: AccountAssets, stream: string, state: ReplicaState): Replica {
    const location = { account: account.name, stream };
    const former = this.#byName.get(keyOf(location));
    if (former !== undefined) {
      this.remove(former);
    }
    const replica = { id, account, location, state, nameClashes: 0, onSettled: null };
    this.#byId.set(id, replica);
    this.#byName.set(keyOf(location), replica);
    this.#announce(replica);
    return replica;
  }

  remove(replica: Replica): void {
    if (this.#byId.get(replica.id) === replica) {
      this.#byId.delete(replica.id);
      this.#byName.delete(keyOf(replica.location));
    }
  }

  /** Gives the replica another id, unless it has been removed. */
  rename(replica: Replica, id: ReplicaId): void {
    if (this.#byId.delete(replica.id)) {
      replica.id = id;
      this.#byId.set(id, replica);
    }
  }

  /**
   * A replica that is half open cannot be closed, so it is opened completely before its account is
   * closed.
   */
  finishOpenings(): void {
    for (const finish of [...this.openings.values()]) {
      finish();
    }
  }

  /** Ends a transition. Null: the replica is closed, and what is left of it is on disk. */
  settle(replica: Replica, state: ReplicaState | null): void {
    const { onSettled } = replica;
    replica.onSettled = null;
    if (state === null) {
      this.remove(replica);
    } else {
      replica.state = state;
      this.#announce(replica);
    }
    onSettled?.();
    this.deps.onChanged();
  }

  /** Tells the other servers whenever the replica's stream starts or stops serving here. */
  #announce({ id, state }: Replica): void {
    const local = "local" in state ? state.local : null;
    const stream = local?.stream ?? null;
    if (stream === null || stream.ingest.onChanged !== null) {
      return;
    }
    const { holding, batches } = this.deps;
    stream.pullCluster = holding.orphanedPulls;
    const failover = "replicated" in state ? state.replicated.failover : null;
    holding.attach(stream, failover, () => {
      batches.restore(stream);
      local?.consumerSet.running.attachReceivers(this.#held.get(id)?.receivers.splice(0) ?? []);
    });
  }

  /** Stops the stream, and holds its messages until it serves again or `endHold` is called. */
  stopAndHold(id: ReplicaId, local: AccountStream): void {
    const { stream } = local;
    if (stream !== null && !this.#held.has(id)) {
      const hold = this.deps.holding.reopen(stream);
      const receivers = [...local.consumerSet.running.detachReceivers()];
      this.#held.set(id, { stream: nameOf(stream), hold, receivers });
      this.deps.batches.carry(stream);
    }
    stream?.stop();
    // Gets that wait for a read index are then passed on to the hold.
    stream?.direct.end();
  }

  endHold(id: ReplicaId): void {
    const held = this.#held.get(id);
    if (held !== undefined) {
      held.hold[Symbol.dispose]();
      this.deps.holding.orphanedPulls.passOn(
        held.stream,
        held.receivers.filter((state) => state.kind === "pull"),
      );
    }
    this.#held.delete(id);
  }

  /**
   * Runs a long part of a transition. If JetStream stops meanwhile, the transition ends there, and
   * the next start repeats it.
   */
  readonly overTurns = <T>(work: Gradual<T>): Promise<T> =>
    this.deps.accountDeps.longWork.resultOf("replica maintenance", work, () => !this.#isStopped);

  inTurns(work: Gradual<void>): void {
    this.deps.accountDeps.longWork.run("replica maintenance", work, () => !this.#isStopped);
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  stop(): void {
    this.#isStopped = true;
    this.finishOpenings();
    for (const id of this.#held.keys()) {
      this.endHold(id);
    }
  }

  fail(replica: Replica, reason: string): void {
    this.endHold(replica.id);
    this.logError(replica.location, `${reason}; it is not served until this server restarts`);
    this.settle(replica, { kind: "halted", group: null });
  }

  logError({ account, stream }: StreamLocation, text: string): void {
    this.deps.storage.log.error(`JetStream stream '${account} > ${stream}': ${text}`);
  }

  /** Runs a write during which the stream keeps working. The replica may be erased meanwhile. */
  update(replica: Replica, from: Standalone | Recovered, write: (done: () => void) => void): void {
    const state = { kind: "updating", local: from.local, from } as const;
    replica.state = state;
    write(() => replica.state === state && this.settle(replica, from));
  }
}

export function isIdle(state: ReplicaState): state is Standalone | Recovered {
  return state.kind === "standalone" || state.kind === "recovered";
}

export function isClosed({ account, state }: Replica): boolean {
  return "local" in state && account.stream(state.local.name) !== state.local;
}
