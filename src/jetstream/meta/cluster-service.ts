// What a server does for streams that have replicas elsewhere, whatever streams are: it belongs to the meta group, and has the
// replicas that this one wants here.

import type { PeerTransport } from "../../replication/peer-transport.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import { Replicator } from "../../replication/replicator.ts";
import { Ticker } from "../../replication/ticker.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import type { MetaServer } from "./meta-entry.ts";
import { MetaGroup } from "./meta-group.ts";
import { PlacedReplicas, type ReplicaHost } from "./placed-replicas.ts";

const tickMillis = 200;
/** With a leader, and all known that others know, it is looked at once a second. */
const restTicks = 5;
/** What is wanted is looked at when it changes, and so often beside that: who leads a group sees to it then. */
const obeyTicks = 5;
/** So often all that is wanted, and not only what is new or not done. */
const allTicks = 15;

export interface ClusterServiceDeps {
  readonly storage: LogDeps;
  readonly directory: string;
  /** Of entries. */
  readonly sealer: Sealer | null;
  /** Of groups. */
  readonly frames: PeerTransport;
  /** Of the meta group, beside its frames. */
  readonly messages: PeerTransport;
  /** All others that the cluster is known to have; null: somebody of them cannot be reached. */
  readonly others: () => readonly PeerId[] | null;
  /** Servers of this cluster have a vote in the meta group. */
  readonly mayDecide: (cluster: string) => boolean;
  /** What others are to know of this server. */
  readonly describeServer: () => Omit<MetaServer, "peer">;
  readonly host: ReplicaHost;
  /** This server decides for all, or no longer. */
  readonly onLeading: (isLeading: boolean) => void;
  /** The meta group knows something new. */
  readonly onChanged: () => void;
  /** An administrator took this server out of the cluster. */
  readonly onDismissed: () => void;
  readonly segmentBytes?: number;
  /** As of a replicator. */
  readonly wantTurnEnd?: () => void;
}

export class ClusterService {
  readonly replicator: Replicator;
  readonly meta: MetaGroup;
  readonly #deps: ClusterServiceDeps;
  readonly #replicas: PlacedReplicas;
  readonly #ticker: Ticker;
  #ticks = 0;
  #isLookDue = false;
  #isAllDue = true;
  #wasCurrent = false;

  /** Throws ServerError when it cannot be read what this server has and promised: that is never taken for nothing. */
  constructor(deps: ClusterServiceDeps) {
    const {
      storage,
      directory,
      sealer,
      frames,
      messages,
      others,
      describeServer: facts,
      host,
    } = deps;
    const { segmentBytes, wantTurnEnd } = deps;
    this.#deps = deps;
    this.replicator = new Replicator({
      storage,
      directory: `${directory}/journal`,
      sealer,
      transport: frames,
      ...(segmentBytes === undefined ? {} : { segmentBytes }),
      ...(wantTurnEnd === undefined ? {} : { wantTurnEnd }),
    });
    const { replicator } = this;
    const listener = {
      changed: (): void => {
        this.lookSoon();
        deps.onChanged();
      },
      leads: (isLeading: boolean): void => {
        if (isLeading) {
          this.lookSoon();
        }
        deps.onLeading(isLeading);
      },
      dismissed: deps.onDismissed,
      settled: (): void => this.lookSoon(),
      halted: (reason: string): void =>
        storage.log.error(
          `JetStream cluster: this server is not participating in the meta group: ${reason}`,
        ),
    };
    this.#ticker = new Ticker({
      timers: storage.timers,
      tickMillis,
      restTicks,
      isAtRest: () => this.meta.isSettled,
      onTick: () => this.#tick(),
    });
    const metaDirectory = `${directory}/meta`;
    this.meta = new MetaGroup({
      storage,
      directory: metaDirectory,
      sealer,
      replicator,
      messages,
      others,
      describeServer: facts,
      listener,
      mayDecide: deps.mayDecide,
    });
    this.#replicas = new PlacedReplicas({
      replicator,
      meta: this.meta,
      host,
      lookSoon: () => this.lookSoon(),
    });
  }

  start(): void {
    this.replicator.start();
    this.#ticker.start();
    // A server that has nobody to wait for founds its cluster at once.
    this.meta.tick();
    this.lookSoon();
  }

  /** What was proposed may come, or not. */
  async stop(): Promise<void> {
    this.#ticker[Symbol.dispose]();
    await this.replicator.stop();
  }

  #tick(): void {
    this.#ticks++;
    this.meta.tick();
    this.#noticeCurrent();
    if (this.#ticks % obeyTicks === 0) {
      this.#isAllDue ||= this.#ticks % allTicks === 0;
      this.lookSoon();
    }
  }

  /** Assignments are carried out, and stored streams served, only once the meta state is current. */
  #noticeCurrent(): void {
    const wasCurrent = this.#wasCurrent;
    this.#wasCurrent = this.meta.isCurrent;
    if (this.#wasCurrent && !wasCurrent) {
      this.#isAllDue = true;
      this.lookSoon();
      this.#deps.onChanged();
    }
  }

  /** What is ordered. Not in the middle of what a group does. */
  lookSoon(): void {
    if (!this.#isLookDue) {
      this.#isLookDue = true;
      this.#deps.storage.timers.endOfTurn(() => {
        this.#isLookDue = false;
        if (this.#ticker.isRunning) {
          this.meta.advance();
          this.#noticeCurrent();
          this.#replicas.obey(this.#isAllDue);
          this.#isAllDue = false;
        }
      });
    }
  }
}
