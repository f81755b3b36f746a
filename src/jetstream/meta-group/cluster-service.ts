// Runs the clustering of one server: it takes part in the meta group and keeps the replicas that
// the meta group assigns to it. The streams themselves are behind the ReplicaHost interface.

import type { PeerTransport } from "../../replication/peer-transport.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import { cachedPeerOf } from "../../replication/replica-id.ts";
import { Replicator } from "../../replication/replicator.ts";
import { Ticker } from "../../replication/ticker.ts";
import { MetaGroup } from "./meta-group.ts";
import type { MetaGroupDeps } from "./meta-group-deps.ts";
import { PlacedReplicas, type ReconcileScope, type ReplicaHost } from "./placed-replicas.ts";

const tickMillis = 200;
/**
 * The tick interval is multiplied by this, to one second, while the meta group has a leader and
 * this server is current.
 */
const restTicks = 5;
/**
 * Assignments are checked when they change, and also at this interval so that group leaders
 * continue unfinished changes.
 */
const reconcileTicks = 5;
/**
 * At this interval all assignments are checked, not only the new and unfinished ones, and a changed
 * meta state is saved.
 */
const allTicks = 15;

export interface ClusterServiceDeps
  extends Omit<MetaGroupDeps, "replicator" | "listener" | "clusterDirectory"> {
  /** Carries the Raft traffic of all groups. */
  readonly frames: PeerTransport;
  readonly host: ReplicaHost;
  /** Called when this server gains or loses the meta leadership. */
  readonly onLeading: (isLeading: boolean) => void;
  /** Called when the meta state has changed. */
  readonly onChanged: () => void;
  /** Called when an operator has removed this server from the cluster. */
  readonly onDismissed: () => void;
  /** Called for each heartbeat of a refused release, with the name that the meta group lists. */
  readonly onUnsupportedPeer: (peer: PeerId, name: string | undefined) => void;
  readonly segmentBytes?: number;
  /** Passed on to the Replicator. */
  readonly wantTurnEnd?: () => void;
}

export class ClusterService {
  readonly replicator: Replicator;
  readonly meta: MetaGroup;
  readonly #deps: ClusterServiceDeps;
  readonly #replicas: PlacedReplicas;
  readonly #ticker: Ticker;
  #ticks = 0;
  #isReconcileDue = false;
  #dueScope: ReconcileScope = "all";
  #wasCurrent = false;

  /**
   * Throws ServerError if the server's stored Raft state cannot be read. Unreadable state is never
   * treated as empty.
   */
  constructor(deps: ClusterServiceDeps) {
    const { storage, directory, frames, host } = deps;
    this.#deps = deps;
    this.replicator = new Replicator({
      ...deps,
      directory: `${directory}/journal`,
      transport: frames,
      onUnsupported: (peer) =>
        storage.timers.endOfTurn(() => deps.onUnsupportedPeer(peer, this.meta.nameOf(peer))),
      isNeighbour: (peer) => {
        const servers = this.meta.state?.servers;
        const cluster = servers?.get(peer)?.cluster;
        return cluster !== undefined && cluster === servers?.get(this.replicator.peer)?.cluster;
      },
    });
    const { replicator } = this;
    replicator.fitness.isMetaLeader = (): boolean => Boolean(this.meta.group?.followers);
    const listener = {
      changed: (): void => {
        this.scheduleReconcile();
        deps.onChanged();
      },
      leads: (isLeading: boolean): void => {
        if (isLeading) {
          this.scheduleReconcile();
        }
        deps.onLeading(isLeading);
      },
      dismissed: deps.onDismissed,
      settled: (): void => this.scheduleReconcile(),
      halted: (reason: string): void =>
        storage.log.error(
          `JetStream cluster: this server is not participating in the meta group: ${reason}`,
        ),
    };
    this.#ticker = new Ticker({
      timers: storage.timers,
      tickMillis,
      restTicks,
      restSchedule: "shared",
      isAtRest: () => this.meta.isSettled,
      onTick: () => this.#tick(),
    });
    this.meta = new MetaGroup({
      ...deps,
      clusterDirectory: directory,
      directory: `${directory}/meta`,
      replicator,
      listener,
    });
    const peerOf = cachedPeerOf();
    replicator.fitness.clocks.voters = () => this.meta.group?.members.voters.map(peerOf) ?? [];
    replicator.fitness.clocks.review();
    this.#replicas = new PlacedReplicas({
      replicator,
      meta: this.meta,
      host,
      scheduleReconcile: () => this.scheduleReconcile(),
    });
  }

  start(): void {
    this.replicator.start();
    this.#ticker.start();
    // A server with no peers to wait for bootstraps its meta group at once.
    this.meta.tick();
    this.scheduleReconcile();
  }

  /** Proposals in flight may or may not be committed. */
  async stop(): Promise<void> {
    this.#ticker[Symbol.dispose]();
    await this.replicator.stop();
    await this.meta.save();
  }

  #tick(): void {
    this.#ticks++;
    this.meta.tick();
    this.#noticeCurrent();
    if (this.#ticks % reconcileTicks === 0) {
      this.#schedule(this.#ticks % allTicks === 0 ? "all" : "changed");
    }
    if (this.#ticks % allTicks === 0 && this.meta.group?.error === null) {
      this.meta.settle();
    }
  }

  /**
   * Assignments are carried out, and stored streams served, only once the meta state is current.
   */
  #noticeCurrent(): void {
    const wasCurrent = this.#wasCurrent;
    this.#wasCurrent = this.meta.isCurrent;
    if (this.#wasCurrent && !wasCurrent) {
      this.#schedule("all");
      this.#deps.onChanged();
    }
  }

  /**
   * Schedules a check of the assignments for the end of the turn, so that it never runs inside a
   * Raft group's callback.
   */
  scheduleReconcile(): void {
    this.#schedule("changed");
  }

  #schedule(scope: ReconcileScope): void {
    if (scope === "all" || this.#dueScope === "rest") {
      this.#dueScope = scope;
    }
    if (!this.#isReconcileDue) {
      this.#isReconcileDue = true;
      this.#deps.storage.timers.endOfTurn(() => {
        this.#isReconcileDue = false;
        if (this.#ticker.isRunning) {
          this.meta.advance();
          this.#noticeCurrent();
          const due = this.#dueScope;
          this.#dueScope = "rest";
          if (!this.#replicas.reconcile(due)) {
            this.#schedule("rest");
          }
        }
      });
    }
  }
}
