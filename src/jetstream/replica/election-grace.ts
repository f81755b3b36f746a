// Decides whether a replica gives a silent leader as long to return as nats-server does. An earlier election is optional, and would lose
// the messages that entry servers cannot repeat (docs/internals/repeated-publishes.md).

import { hasFeature } from "../../formats/peer-features.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import type { Stream } from "../stream/stream.ts";
import { graceReport } from "./receipt-reports.ts";

/** A publish that cannot be repeated gives its stream an election grace for this long. Seconds without a new message do not count. */
export const maxGraceSeconds = 600;
/** The traffic log must reach back to the start of a leader's silence, which is at most this long before the election. */
const loggedSeconds = 3;

export class ElectionGrace {
  readonly #stream: Stream;
  #secondsLeft = 0;
  #lastSequence = 0;
  #isReported = false;
  /** One sample of `logTurnover` for each recent second, oldest first. */
  readonly #turnovers: number[] = [];

  constructor(stream: Stream) {
    this.#stream = stream;
  }

  get isNeeded(): boolean {
    const { logTurnover = 0, isFedByHub = false } = this.#stream.accountClient;
    const isLogShort = logTurnover - (this.#turnovers[0] ?? logTurnover) > 1;
    return this.#secondsLeft > 0 || isFedByHub || isLogShort;
  }

  /** The stream has received a publish that cannot be repeated. A leader reports that at most once a second. */
  renew(group: ReplicaGroup | null): void {
    this.#secondsLeft = maxGraceSeconds;
    if (!this.#isReported && group?.isLeading) {
      this.#isReported = true;
      for (const peer of group.peers) {
        if (hasFeature(group.levelOf(peer), "receipts")) {
          group.sendToReplica("request", peer, graceReport);
        }
      }
    }
  }

  /** Call this once a second. */
  maintain(): void {
    const { accountClient, store } = this.#stream;
    this.#isReported = false;
    this.#secondsLeft -= store.state.lastSequence > this.#lastSequence ? 1 : 0;
    this.#lastSequence = store.state.lastSequence;
    if (this.#turnovers.push(accountClient.logTurnover ?? 0) > loggedSeconds) {
      this.#turnovers.shift();
    }
  }
}
