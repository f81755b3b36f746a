// Copies a leader's receipts to its followers, outside the Raft log and ahead of the entries that
// they describe. A follower that misses a report only covers fewer sequences.
//
// A report is the prefix and then doubles: the term, the sequence after which it begins, its last
// sequence, and a receipt for each sequence. Those at the end are omitted if their messages had no
// reply subject. A negative value among the receipts is the negated sender of those that follow,
// less one.

import type { ReplicaGroup } from "../../../replication/replica-group.ts";
import type { ReplicaId } from "../../../replication/replica-id.ts";
import type { Message } from "../../../replication/replicated-state.ts";
import { unknownSender } from "../../stream/publish/message-draft.ts";
import { termBefore } from "../previous-term.ts";
import { Receipts } from "./receipts.ts";

/** The prefix of repair messages and a byte with which none of them begins. */
const prefix: Uint8Array = Uint8Array.of(0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xc2);
/** The prefix alone says that the stream needs an election grace. */
export const graceReport: Uint8Array = prefix;
const headValues = 3;
/** A follower gets no reports while it lacks more committed entries than this. */
const maxLagEntries = 64;
/** A follower that lacks more receipts than this gets only the latest. */
const maxReportReceipts = 32 * 1024;

/**
 * All reports are encoded and decoded here. The prefix ends where the doubles begin, which are
 * aligned.
 */
const valuesOffset = 16;
const buffer = new ArrayBuffer(valuesOffset + 8 * (headValues + 2 * maxReportReceipts));
const report: Uint8Array = new Uint8Array(buffer, valuesOffset - prefix.length);
const values: Float64Array = new Float64Array(buffer, valuesOffset);
report.set(prefix);

export class ReceiptReports {
  readonly receipts: Receipts = new Receipts();
  /** The term of the leader that assigned the last of the receipts. */
  #term = 0;
  /** On the leader: the last sequence that it has reported to each follower. */
  readonly #reported: Map<ReplicaId, number> = new Map();

  /** The receipts describe the log only if they are from the leader that wrote its end. */
  lead(group: ReplicaGroup, lastSequence: number, nowMillis: number): void {
    this.receipts.lead(lastSequence, termBefore(group) === this.#term, nowMillis);
    this.receipts.predecessor = { term: termBefore(group), lastSequence };
    this.#term = group.term;
    this.#reported.clear();
  }

  /**
   * `last` is the last sequence that the leader has proposed. A report goes only with entries, so
   * it shares their flow control.
   */
  beforeSend(group: ReplicaGroup, peer: ReplicaId, message: Message, last: number): void {
    const reported = this.#reported.get(peer) ?? this.receipts.predecessor.lastSequence;
    if (reported < last && hasRecentEntries(group, message) && group.isUp(peer)) {
      this.receipts.extendTo(last);
      const after = Math.max(reported, this.receipts.after, last - maxReportReceipts);
      group.sendToReplica("request", peer, this.#encode(after, last));
      this.#reported.set(peer, last);
    }
  }

  #encode(after: number, last: number): Uint8Array {
    const { receipts } = this;
    values[0] = this.#term;
    values[1] = after;
    values[2] = last;
    let end = headValues;
    let sender = unknownSender;
    for (let sequence = after + 1; sequence <= receipts.lastWithReceipt; sequence++) {
      if (receipts.senderAt(sequence) !== sender) {
        sender = receipts.senderAt(sequence);
        values[end++] = -sender - 1;
      }
      values[end++] = receipts.at(sequence);
    }
    return report.subarray(0, prefix.length + 8 * end);
  }

  /**
   * Returns false if the message is of another kind. A replica that still serves keeps its own
   * receipts.
   */
  receive(bytes: Uint8Array, isLeading: boolean): boolean {
    for (let at = 0; at < prefix.length; at++) {
      if (bytes[at] !== prefix[at]) {
        return false;
      }
    }
    const count = (bytes.length - prefix.length) / 8 - headValues;
    if (!isLeading && Number.isInteger(count) && count >= 0 && count <= 2 * maxReportReceipts) {
      report.set(bytes);
      this.#take(values[0] ?? 0, values[1] ?? 0, values[2] ?? 0, count);
    } else if (bytes.length === graceReport.length) {
      this.receipts.onUnrepeatable();
    }
    return true;
  }

  #take(term: number, after: number, last: number, valueCount: number): void {
    const { receipts } = this;
    const end = headValues + valueCount;
    let count = valueCount;
    for (let at = headValues; at < end; at++) {
      count -= (values[at] ?? 0) < 0 ? 1 : 0;
    }
    const isValid =
      Number.isSafeInteger(after) && Number.isSafeInteger(last + 1) && after + count <= last;
    if (!(isValid && term >= this.#term)) {
      return;
    }
    if (term > this.#term || after !== receipts.last) {
      receipts.restart(after);
    }
    this.#term = term;
    receipts.extendTo(after + count);
    let sequence = after;
    let sender = unknownSender;
    for (let at = headValues; at < end; at++) {
      const value = values[at] ?? 0;
      if (value < 0) {
        sender = -value - 1;
      } else {
        receipts.set(++sequence, value, sender);
      }
    }
    receipts.extendTo(last);
  }
}

/** A follower that is far behind cannot be elected, and needs its bandwidth for the entries. */
function hasRecentEntries({ applied }: ReplicaGroup, message: Message): boolean {
  const last = message.kind === "append" ? message.entries.at(-1) : undefined;
  return last !== undefined && last.index + maxLagEntries >= applied;
}
