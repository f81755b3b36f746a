// Makes up for what failed stream leaders have lost. Publishes without a response are never repeated, because they may be
// stored. Recent acknowledgements are repeated.

import { byteTextBytes } from "../../base/byte-text.ts";
import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { Timer } from "../../base/timer.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { KeptMessage } from "../../broker/message.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { type LostTenure, lostRequests, stepEntries } from "./lost-requests.ts";
import { failPublish } from "./refusals.ts";

/** The time for responses that are still on their way, and for the notice that the leader left in good order. */
export const graceMillis = 200;

export interface Failover extends LostTenure {
  /** Whether the failover has become unnecessary. */
  readonly isSettled: () => boolean;
  readonly repeat: (ack: KeptMessage, sentMillis: number, client: InternalClient) => void;
  /** Called afterwards, also if there was nothing to do. */
  readonly onDone: () => void;
}

export class Failovers implements Disposable {
  readonly #deps: HoldingDeps;
  /** Oldest first. */
  #waiting: Failover[] = [];
  readonly #timer = new Timer();

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
  }

  add(failover: Failover): void {
    if (!failover.isSettled() && failover.until > failover.from) {
      this.#waiting.push(failover);
      this.#timer.ensure(this.#deps.timers, graceMillis, () => this.#run());
    } else {
      failover.onDone();
    }
  }

  /** Handles those that have had at least half of their grace period, so that the streams of one server share a pass over the log. */
  #run(): void {
    const { clock, timers } = this.#deps;
    const now = clock.monotonicMillis();
    const isDue = ({ noticedMillis }: Failover): boolean => now - noticedMillis >= graceMillis / 2;
    const due = this.#waiting.filter(isDue);
    this.#waiting = this.#waiting.filter((one) => !isDue(one));
    if (this.#waiting.length > 0) {
      this.#timer.start(timers, graceMillis, () => this.#run());
    }
    for (const [account, failovers] of Map.groupBy(due, ({ stream }) => stream.account)) {
      this.#deps.recover(account, (client) => makeUp(failovers, client));
    }
  }

  [Symbol.dispose](): void {
    this.#timer.close();
    this.#waiting = [];
  }
}

function* makeUp(failovers: readonly Failover[], client: InternalClient): Gradual<void> {
  const unsettled = failovers.filter((one) => !one.isSettled());
  const lost = unsettled.length === 0 ? [] : yield* lostRequests(client, unsettled);
  yield* forEachInBatches(lost, stepEntries, ({ kind, tenure, logged }) => {
    const { subject, reply, body, millis } = logged;
    if (kind === "publish") {
      failPublish(client, tenure.stream, reply);
    } else {
      tenure.repeat(client.messageOf(subject, reply, byteTextBytes(body)), millis, client);
    }
  });
  for (const { onDone } of failovers) {
    onDone();
  }
}
