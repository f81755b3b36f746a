// Implements lame duck mode: tells clients to reconnect elsewhere, waits for the grace period, then
// closes the remaining connections gradually over the configured duration.

import { Timer } from "../base/timer.ts";
import type { Log } from "../ports/log.ts";
import type { Random } from "../ports/random.ts";
import type { Timers } from "../ports/timers.ts";
import type { Broker } from "./broker.ts";
import type { OpenClient } from "./connection/connection-registry.ts";

const longestPauseMillis = 1000;

export interface LameDuckDeps {
  readonly broker: Broker;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  readonly durationMillis: number;
  readonly graceMillis: number;
  /** Closes the client's connection, at once or soon. */
  readonly disconnect: (client: OpenClient) => void;
  /** Called when `disconnect` has been called for all clients. */
  readonly onDone: () => void;
}

export class LameDuck implements Disposable {
  readonly #deps: LameDuckDeps;
  readonly #timer = new Timer();

  constructor(deps: LameDuckDeps) {
    this.#deps = deps;
  }

  /** The client listeners must already be closed. */
  begin(): void {
    const { broker, timers, graceMillis, log, onDone } = this.#deps;
    if (broker.connections.clientCount === 0) {
      onDone();
      return;
    }
    broker.sendInfoToAll(true);
    this.#timer.start(timers, graceMillis, () => {
      log.notice("Closing existing clients");
      const clients = [...broker.connections.clients];
      this.#closeNext(clients, 0, clients.length);
    });
  }

  [Symbol.dispose](): void {
    this.#timer.stop();
  }

  // Timers have millisecond resolution, so clients are closed in batches when there is less than a
  // millisecond for each.
  #closeNext(clients: readonly OpenClient[], from: number, total: number): void {
    const { durationMillis, graceMillis, timers, random, disconnect, onDone } = this.#deps;
    const spread = Math.max(durationMillis - graceMillis, 1);
    const pause = Math.min(spread / Math.max(total, 1), longestPauseMillis);
    const batch = pause < 1 ? Math.ceil(1 / pause) : 1;
    for (const client of clients.slice(from, from + batch)) {
      disconnect(client);
    }
    const next = from + batch;
    if (next >= clients.length) {
      onDone();
      return;
    }
    const half = Math.max(Math.floor(pause / 2), 1);
    const wait = half + random.below(half);
    this.#timer.start(timers, wait, () => this.#closeNext(clients, next, total));
  }
}
