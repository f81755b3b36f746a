// Remembers the acknowledgements that a replicated consumer has received directly, until they are committed. No other server can repeat
// them, so a leader that is replaced sends them to its successor.

import { byteTextAt } from "../../../../base/byte-text.ts";
import { utf8Bytes } from "../../../../base/bytes.ts";
import type { Lease } from "../../../../replication/lease.ts";
import type { LeaderNotice, LeaderNotices } from "../../../stream/receiver-state.ts";
import { ackLoggedMillis, recentAckMillis } from "../../timing.ts";
import { repeatedAck } from "../repeated-ack.ts";

/** The acknowledgements of one consumer that a former leader sends to its successor. The messages of earlier ones are delivered again. */
const maxRecentAcks = 8192;
/** The time, the first stream sequence, the number of sequences, the consumer sequence, and the index of the body. */
const recordLength = 5;
const bodies = [utf8Bytes("+ACK"), utf8Bytes("+TERM")] as const;

export class RecentAcks {
  /** The stream sequences by the reply subjects that wait for a confirmation. */
  readonly unconfirmed: Map<Uint8Array, number> = new Map();
  readonly #lease: Pick<Lease, "isValidAt">;
  /** Two generations of records, of which the older is dropped as a whole. */
  #older: number[] = [];
  #newer: number[] = [];
  #swappedMillis = 0;

  constructor(lease: Pick<Lease, "isValidAt">) {
    this.#lease = lease;
  }

  /** A range needs no consumer sequence, because its ack policy is "explicit". */
  add(now: number, first: number, count: number, consumerSequence = 0, isTerm = false): void {
    const isFull = this.#newer.length >= recordLength * maxRecentAcks;
    if (isFull || this.#lease.isValidAt(this.#swappedMillis + ackLoggedMillis)) {
      this.#older = this.#newer;
      this.#newer = [];
      this.#swappedMillis = now;
    }
    this.#newer.push(now, first, count, consumerSequence, isTerm ? 1 : 0);
  }

  /** `prefix` begins the consumer's acknowledgement subjects. Returns null if there is nothing to send. */
  notices(prefix: string, stoppedMillis: number): LeaderNotices | null {
    const records = this.#older.concat(this.#newer);
    const isUseful = (at: number): boolean =>
      at >= 0 && stoppedMillis - (records[at] ?? 0) < recentAckMillis;
    const last = records.length - recordLength;
    const encode: LeaderNotices = (now) => {
      const replies = new Map(
        this.unconfirmed
          .entries()
          .map(([to, sequence]) => [sequence, byteTextAt(to, 0, to.length)]),
      );
      const acks: LeaderNotice[] = [];
      for (let at = last; isUseful(at) && acks.length < maxRecentAcks; at -= recordLength) {
        const [millis = 0, first = 0, count = 0, consumerSequence, kind] = records.slice(
          at,
          at + recordLength,
        );
        const body = bodies[kind === 1 ? 1 : 0];
        for (let sequence = first + count - 1; sequence >= first; sequence--) {
          const subject = `${prefix}1.${sequence}.${consumerSequence}.0.0`;
          acks.push(
            repeatedAck({ subject, reply: replies.get(sequence) ?? "", body }, now - millis),
          );
        }
      }
      return acks.reverse();
    };
    return isUseful(last) ? encode : null;
  }
}
