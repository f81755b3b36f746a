// Defines the lifecycle that the parts of a server share, and the order in which they start and
// stop.

import type { AccountRegistry } from "../accounts/account-registry.ts";
import type { Broker } from "../broker/broker.ts";
import type { ConfigChange } from "../config/diff/changes.ts";
import type { Options } from "../config/options/options.ts";
import type { ClusterName } from "../links/route/cluster-name.ts";
import type { Host } from "../ports/host.ts";
import type { ServerTls } from "../tls/server-tls.ts";

/**
 * The parts of the server that most services use. `options` changes with a reload, so it is read on
 * each use.
 */
export interface ServerParts {
  readonly id: string;
  readonly name: string;
  readonly host: Host;
  readonly options: Options;
  readonly broker: Broker;
  readonly accounts: AccountRegistry;
  readonly tls: ServerTls;
  readonly clusterName: ClusterName;
}

/** Work that the server must wait for, or null if the step is already complete. */
export type Pending = Promise<void> | null;

export interface ServiceStatus {
  /** The reason why the server is not ready, or null. */
  readonly notReady: string | null;
}

/** A part of the server with a lifecycle. A service implements only the steps that concern it. */
export interface Service {
  /** The next service starts when this one is ready. Throws or rejects with ServerError. */
  start?(): Promise<void> | null | void;
  /**
   * Called for each change of a reload, when the new options are already in effect. Must not fail.
   */
  reload?(change: ConfigChange): void;
  /** Enters lame duck mode. Clients are asked to leave when every service has drained. */
  drain?(): Promise<void> | null | void;
  /**
   * The first step of the shutdown of a server with links: stops accepting connections and hands
   * work over to other servers. The clients are disconnected when every service has done so. It may
   * be called after `drain`.
   */
  leave?(): Promise<void> | null | void;
  /**
   * Called while connections are still open, unless they have left. It may be called twice, after
   * `drain`, or without `start`.
   */
  stop?(): Promise<void> | null | void;
  /** Releases what the connections needed. Called once, after the broker has closed them. */
  close?(): void;
  status?(): ServiceStatus;
}

/**
 * The stages of a shutdown. The system account announces it while the links are still up, and
 * storage stops last, when no new connection can arrive.
 */
const stopStages = [
  "background",
  "system",
  "clients",
  "leafnodes",
  "cluster",
  "monitoring",
  "storage",
] as const;

export type ServiceRow = readonly [service: Service, stopStage: (typeof stopStages)[number]];

/**
 * Services start in the order of their rows. They drain, leave, stop and close stage by stage, and
 * within a stage in reverse order.
 */
export class Services {
  readonly inStartOrder: readonly Service[];
  readonly #inStopOrder: readonly Service[];

  constructor(rows: readonly ServiceRow[]) {
    this.inStartOrder = rows.map(([service]) => service);
    this.#inStopOrder = rows
      .toReversed()
      .sort(([, a], [, b]) => stopStages.indexOf(a) - stopStages.indexOf(b))
      .map(([service]) => service);
  }

  reload(change: ConfigChange): void {
    for (const service of this.inStartOrder) {
      service.reload?.(change);
    }
  }

  /** Does not wait for one service before it calls the next. */
  drain(): Pending {
    return allOf(this.#inStopOrder.map((service) => service.drain?.() ?? null));
  }

  /** Does not wait for one service before it calls the next. */
  leave(): Pending {
    return allOf(this.#inStopOrder.map((service) => service.leave?.() ?? null));
  }

  /** Does not wait for one service before it calls the next. */
  stop(): Pending {
    return allOf(this.#inStopOrder.map((service) => service.stop?.() ?? null));
  }

  close(): void {
    for (const service of this.#inStopOrder) {
      service.close?.();
    }
  }

  /** Reports the first service that is not ready. */
  status(): ServiceStatus {
    const reasons = this.inStartOrder.map((service) => service.status?.().notReady ?? null);
    return { notReady: reasons.find((reason) => reason !== null) ?? null };
  }
}

/** A service for a task that runs from its creation until it is disposed of. */
export function backgroundTask(create: () => Disposable): Service {
  let task: Disposable | null = null;
  return {
    start: () => {
      task = create();
    },
    stop: () => {
      task?.[Symbol.dispose]();
      task = null;
    },
  };
}

/**
 * A service that exists only in some configurations. Each step is skipped while `current` returns
 * none.
 */
export function optionalService(current: () => Service | undefined): Required<Service> {
  return {
    start: () => current()?.start?.(),
    reload: (change) => current()?.reload?.(change),
    drain: () => current()?.drain?.(),
    leave: () => current()?.leave?.(),
    stop: () => current()?.stop?.(),
    close: () => current()?.close?.(),
    status: () => current()?.status?.() ?? { notReady: null },
  };
}

function allOf(steps: readonly Pending[]): Pending {
  const pending = steps.filter((step) => step !== null);
  return pending.length === 0 ? null : Promise.all(pending).then(() => undefined);
}
