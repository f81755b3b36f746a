// Finds out whether the server has accepted each operation of a connection. A PING follows every
// operation, so an error belongs to the operation whose PONG is next. A PING can overtake a publish
// that a rate limit delays, and is then repeated.

import { Timer } from "../base/timer.ts";
import { goQuote } from "../formats/go-quote.ts";
import type { Host } from "../ports/host.ts";
import { HttpFailure } from "./http-failure.ts";

const repeatPingMillis = 20;

export interface Operation {
  /** The subjects that an error about this operation can name. */
  readonly subjects: readonly string[];
  /** Only the first call counts. */
  settle(failure: HttpFailure | null): void;
  /** False after a reply or a timeout. */
  isAwaited(): boolean;
}

export interface ConfirmationsDeps extends Pick<Host, "clock" | "timers"> {
  ping(): void;
  wasThrottledSince(millis: number): boolean;
}

export class Confirmations {
  readonly #deps: ConfirmationsDeps;
  /** One entry for each unanswered PING, oldest first. */
  readonly #pings: { readonly operation: Operation; readonly sentMillis: number }[] = [];
  /**
   * The operations that may still be in the backlog of a rate limit, although their first PONG has
   * arrived.
   */
  readonly #overtaken: Set<Operation> = new Set();
  readonly #toRepeat: Operation[] = [];
  readonly #timer = new Timer();

  constructor(deps: ConfirmationsDeps) {
    this.#deps = deps;
  }

  /** The caller sends the operation and its PING. */
  add(operation: Operation): void {
    this.#pings.push({ operation, sentMillis: this.#deps.clock.monotonicMillis() });
  }

  onPong(): void {
    const ping = this.#pings.shift();
    if (ping === undefined) {
      return;
    }
    const { operation, sentMillis } = ping;
    if (operation.isAwaited() && this.#deps.wasThrottledSince(sentMillis)) {
      this.#overtaken.add(operation);
      this.#toRepeat.push(operation);
      this.#timer.ensure(this.#deps.timers, repeatPingMillis, () => this.#repeat());
    } else {
      this.#overtaken.delete(operation);
      operation.settle(null);
    }
  }

  onRejected(failure: HttpFailure): void {
    const next = this.#pings.slice(0, 1).map(({ operation }) => operation);
    const named = [...new Set(next).union(this.#overtaken)].filter(({ subjects }) =>
      subjects.some((subject) => failure.message.includes(goQuote(subject))),
    );
    // If the error cannot be assigned to one operation, each candidate fails, although it may have
    // been accepted.
    const mayBeStored = named.length !== 1 && failure.status === 403;
    for (const operation of named.length > 0 ? named : next) {
      operation.settle(new HttpFailure(failure.status, failure.message, { mayBeStored }));
    }
  }

  close(): void {
    this.#timer.close();
  }

  #repeat(): void {
    for (const operation of this.#toRepeat.splice(0)) {
      this.add(operation);
      this.#deps.ping();
    }
  }
}
