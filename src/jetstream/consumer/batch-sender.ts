// Sends first deliveries in batches: one call to the fabric turns the records that follow a message
// in the store into frames. A batch ends before anything that needs a decision, such as a gap in
// the stream, a byte limit or a missing subscriber, and delivery.ts sends that message alone.
// Clients receive the same bytes either way.

import { DeliveryBatch, maxBatchMessages } from "../../base/delivery-batch.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { MessageView } from "../store/message-view.ts";
import { ackPrefix } from "./ack/ack-subject.ts";
import type { ConsumerCore } from "./consumer-core.ts";
import type { Receiver } from "./receive/receiver.ts";

/** The most bytes of records that are copied for one batch. */
const maxBatchBytes = 256 * 1024;
/** Larger messages are sent alone, because copying them costs more than the rest of a delivery. */
const maxBatchedRecordBytes = 8 * 1024;
/**
 * The fabric tries a filter's patterns one by one, so consumers with longer filters send each
 * message alone.
 */
const maxBatchFilterBytes = 256;
/**
 * A batch scans every record. If the stream has more bytes than this per matching message, the
 * index finds them faster.
 */
const maxScannedBytesPerMessage = 16 * 1024;
/** The records after the first one may be somewhat longer. */
const sizeMargin = 1.125;
/** A record ends at most this many bytes after its body. */
const recordEndBytes = 8;
/** The most sequences that one batch spans. */
const maxBatchSequences = 0x1_0000;

/**
 * All consumers in the process share one batch, because it is only used within a call to `send`.
 */
const batch: DeliveryBatch = new DeliveryBatch();
const noBytes: Uint8Array = new Uint8Array(0);

export class BatchSender {
  /** The size of the last batch, as the receiver counted it. */
  sentBytes = 0;
  readonly #core: ConsumerCore;
  readonly #receiver: Receiver;
  readonly #ackPrefix: Uint8Array;

  constructor(core: ConsumerCore, receiver: Receiver) {
    this.#core = core;
    this.#receiver = receiver;
    this.#ackPrefix = utf8Bytes(ackPrefix(core.ackNames));
  }

  /**
   * Sends and records up to `max` messages, beginning with the one that the cursor has just read
   * into `view`. Returns their number. If that is 0, nothing has changed and the view is still
   * valid.
   */
  send(view: MessageView, max: number, pending: number, now: number): number {
    const core = this.#core;
    const wanted = this.#wanted(Math.min(max, pending, maxBatchMessages));
    if (wanted < 2 || !this.#selectRecords(view, wanted, pending, now)) {
      return 0;
    }
    batch.ackPrefix = this.#ackPrefix;
    batch.consumerSequence = core.ledger.deliveredConsumer + 1;
    batch.pending = pending;
    const count = core.accountClient.deliverBatch(batch);
    batch.bytes = noBytes;
    if (count > 0) {
      this.sentBytes = 0;
      for (let target = 0; target < batch.targetCount; target++) {
        this.sentBytes += batch.usedBytes[target] ?? 0;
      }
      this.#record(now);
      this.#receiver.deliveredBatch(batch, count, now);
    }
    return count;
  }

  /** Returns how many of `available` messages the consumer's settings allow in one batch. */
  #wanted(available: number): number {
    const { config, pacing, cursor, ledger } = this.#core;
    if (pacing !== null || config.headersOnly || !cursor.isSequential) {
      return 0;
    }
    const isLimited = config.maxAckPending > 0 && config.ackPolicy !== "none";
    return isLimited ? Math.min(available, config.maxAckPending - ledger.pending.size) : available;
  }

  /**
   * Fills in the batch's records and targets. Returns false if it could not take a second message.
   */
  #selectRecords(view: MessageView, wanted: number, pending: number, now: number): boolean {
    const { deps, owner } = this.#core;
    const { store, visibleSequence } = deps.stream;
    const { sequence } = view;
    const filter = owner.filter.joined;
    // The first record's size is an estimate for the others. If it is too low, the next batch sends
    // the rest.
    const recordBytes = view.bodyStart + view.bodyLength + recordEndBytes - view.recordStart;
    const stride = filter.length === 0 ? 1 : (store.state.lastSequence + 1 - sequence) / pending;
    if (
      recordBytes > maxBatchedRecordBytes ||
      filter.length > maxBatchFilterBytes ||
      stride * recordBytes > maxScannedBytesPerMessage
    ) {
      return false;
    }
    const sequences = Math.min(store.index.nextAbsent(sequence), visibleSequence + 1) - sequence;
    if (sequences < 2) {
      return false;
    }
    batch.maxMessages = wanted;
    this.#receiver.chooseBatch(batch, now);
    let allowance = 0;
    for (let target = 0; target < batch.targetCount; target++) {
      allowance += batch.allowances[target] ?? 0;
    }
    const messages = Math.min(batch.maxMessages, allowance / recordBytes);
    if (messages < 2) {
      return false;
    }
    const bytes = Math.min(messages * stride, sequences) * recordBytes * sizeMargin;
    store.readRecords(view, Math.ceil(Math.min(bytes, maxBatchBytes)), batch);
    batch.firstSequence = sequence;
    batch.sequenceCount = Math.min(sequences, maxBatchSequences);
    batch.filter = filter;
    return true;
  }

  #record(now: number): void {
    const core = this.#core;
    const { cursor, ledger } = core;
    const { sent } = batch;
    const awaitsAcks = core.config.ackPolicy !== "none";
    core.noteDelivered(now);
    for (let range = 0; range < sent.count; range++) {
      const first = sent.first(range);
      const count = sent.length(range);
      cursor.takeRange(first, count);
      if (awaitsAcks) {
        ledger.deliverRange(first, count, now);
      } else {
        core.deliverUnacknowledged(first, count);
      }
    }
    core.owner.touch();
  }
}
