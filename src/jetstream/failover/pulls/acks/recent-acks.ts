// Remembers the acknowledgements that a replicated consumer has received directly, until they are
// committed. No other server can repeat them, so a leader that is replaced sends them to its
// successor.

import { textOfBytes, utf8Bytes } from "../../../../base/text.ts";
import type { Lease } from "../../../../replication/lease.ts";
import type { LeaderNotice, LeaderNotices } from "../../../stream/receiver-state.ts";
import { ackLoggedMillis, recentAckMillis } from "../../timing.ts";
import { repeatedAck } from "../repeated-ack.ts";

/**
 * The acknowledgements of one consumer that a former leader sends to its successor. The messages of
 * earlier ones are delivered again.
 */
const maxRecentAcks = 8192;
/**
 * The fields of a record: the time, the first stream sequence, the number of sequences, the
 * consumer sequence, and 1 for a `+TERM`.
 */
const recordLength = 5;
const ackBody: Uint8Array = utf8Bytes("+ACK");
const termBody: Uint8Array = utf8Bytes("+TERM");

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

  /**
   * `prefix` begins the consumer's acknowledgement subjects. Returns null if there is nothing to
   * send.
   */
  notices(prefix: string, stoppedMillis: number): LeaderNotices | null {
    const records = this.#older.concat(this.#newer);
    const lastMillis = records.at(-recordLength);
    if (lastMillis === undefined || stoppedMillis - lastMillis >= recentAckMillis) {
      return null;
    }
    return (now) => this.#encode(records, prefix, stoppedMillis, now);
  }

  /** Returns the newest acknowledgements, in their original order. */
  #encode(
    records: readonly number[],
    prefix: string,
    stoppedMillis: number,
    now: number,
  ): readonly LeaderNotice[] {
    const replies: Map<number, string> = new Map();
    for (const [to, sequence] of this.unconfirmed) {
      replies.set(sequence, textOfBytes(to));
    }
    const acks: LeaderNotice[] = [];
    for (let at = records.length - recordLength; at >= 0; at -= recordLength) {
      const record = records.slice(at, at + recordLength);
      const [millis = 0, first = 0, count = 0, consumerSequence, kind] = record;
      if (stoppedMillis - millis >= recentAckMillis || acks.length >= maxRecentAcks) {
        break;
      }
      const body = kind === 1 ? termBody : ackBody;
      for (let sequence = first + count - 1; sequence >= first; sequence--) {
        // The delivery count, the timestamp and the pending count are not recorded.
        const subject = `${prefix}1.${sequence}.${consumerSequence}.0.0`;
        const reply = replies.get(sequence) ?? "";
        acks.push(repeatedAck({ subject, reply, body }, now - millis));
      }
    }
    return acks.reverse();
  }
}
