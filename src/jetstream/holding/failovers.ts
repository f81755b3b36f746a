// Makes up for what failed stream leaders have lost, as the fabric's traffic log shows it. Publishes without a response are never
// repeated, because they may be stored. Recent acknowledgements are repeated.

import { byteTextBytes } from "../../base/byte-text.ts";
import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import type { LoggedMessage } from "../../base/holds.ts";
import { Timer } from "../../base/timer.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { KeptMessage } from "../../broker/message.ts";
import { PatternTrie } from "../../subjects/pattern-trie.ts";
import { ackPatternsOf, type HeldStream } from "./held-stream.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { failPublish } from "./refusals.ts";

/** The time for responses that are still on their way, and for the notice that the leader left in good order. */
export const graceMillis = 200;
/** Acknowledgements and direct gets are repeated from this long before the failure was noticed, which takes up to three seconds. */
export const maxRepeatedMillis = 4000;
/** The entries of the traffic log that one step handles. */
export const stepEntries = 512;
/** Repeating these has no further effect. */
const finalAcks: readonly string[] = ["", "+ACK", "+TERM"];

export interface Failover {
  readonly stream: HeldStream;
  /** The part of the log that was sent to the leader. */
  readonly from: number;
  readonly until: number;
  readonly noticedMillis: number;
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

/** Reads the log of one account once, for any number of its streams, and acts in the order of sending. */
function* makeUp(failovers: readonly Failover[], client: InternalClient): Gradual<void> {
  const wanted: PatternTrie<readonly [Failover, isAck: boolean]> = new PatternTrie();
  let first = Number.POSITIVE_INFINITY;
  for (const failover of failovers.filter((one) => !one.isSettled())) {
    const acks = ackPatternsOf(failover.stream);
    first = Math.min(first, failover.from);
    for (const pattern of [...failover.stream.subjects, ...acks]) {
      wanted.add(pattern, [failover, acks.includes(pattern)]);
    }
  }
  const answeredAt: Map<string, number> = new Map();
  const requests: LoggedMessage[] = [];
  const log = Number.isFinite(first) ? client.readLog(first) : [];
  yield* forEachInBatches(log, stepEntries, (logged) =>
    logged.isResponse ? answeredAt.set(logged.subject, logged.position) : requests.push(logged),
  );
  yield* forEachInBatches(requests, stepEntries, ({ subject, reply, body, millis, position }) => {
    const found = (answeredAt.get(reply) ?? -1) < position ? wanted.match(subject) : [];
    const lost = found.filter(([{ from, until }]) => from <= position && position < until);
    for (const [{ stream, noticedMillis, repeat }, isAck] of lost) {
      // Most messages of a fast batch get no response of their own.
      if (!(isAck || reply.endsWith(".$FI"))) {
        failPublish(client, stream, reply);
      } else if (isAck && millis >= noticedMillis - maxRepeatedMillis && finalAcks.includes(body)) {
        repeat(client.messageOf(subject, reply, byteTextBytes(body)), millis, client);
      }
    }
  });
  for (const { onDone } of failovers) {
    onDone();
  }
}
