// Subscribes a mirror to the direct gets of its origin. A mirror lags, so it leaves them to an
// origin that is near enough to serve them, or that rules out outdated responses.

import { closureOf } from "../../../protocol/migration-copy.ts";
import { readModeOf } from "../config/read-config.ts";
import type { StreamCore } from "../stream-core.ts";

/** How often the origin is checked, because it may be on another server. */
const checkMillis = 1000;

export class OriginService implements Disposable {
  readonly #mirror: StreamCore;
  readonly #origin: string;
  readonly #subscribe: () => Disposable;
  readonly #timer: Disposable;
  #subscriptions: Disposable | null = null;

  constructor(mirror: StreamCore, origin: string, subscribe: () => Disposable) {
    this.#mirror = mirror;
    this.#origin = origin;
    this.#subscribe = subscribe;
    this.#timer = mirror.timers.every(checkMillis, () => this.check());
    this.check();
  }

  /**
   * Subscribes or unsubscribes according to the origin's current state. Returns whether
   * requests may be served.
   */
  check(): boolean {
    if (mayServe(this.#mirror, this.#origin)) {
      this.#subscriptions ??= this.#subscribe();
      return true;
    }
    this.#unsubscribe();
    return false;
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]();
    this.#unsubscribe();
  }

  #unsubscribe(): void {
    this.#subscriptions?.[Symbol.dispose]();
    this.#subscriptions = null;
  }
}

function mayServe(mirror: StreamCore, origin: string): boolean {
  const assignments = mirror.assignments();
  // After a restart, the stored meta state may be older than the origin's configuration.
  if (!mirror.config.mirror?.external && assignments?.isCurrent === false) {
    return false;
  }
  const config = mirror.configOf(origin);
  if (config === null) {
    return true;
  }
  if (closureOf(config.metadata)?.hasMoved) {
    return false;
  }
  const mode = readModeOf(config);
  if (mode !== "recent") {
    return mode === "stale";
  }
  return !(config.allowDirect && (assignments?.runsInOwnCluster(mirror.account, origin) ?? true));
}
