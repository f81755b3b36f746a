// Describes consecutive records of a store block that the fabric delivers for a consumer in one
// call, and receives the result. The object is reused for every call.

import { wholeNumber } from "./whole-number.ts";

/** The layouts of storage/log/record.ts and jetstream/store/memory/memory-block.ts. */
export const recordLayout = { file: 0, memory: 1 } as const;
export type RecordLayout = (typeof recordLayout)[keyof typeof recordLayout];

/**
 * The most destination subjects of one batch. With more waiting pull requests, a batch serves each
 * of the first ones once.
 */
export const maxBatchTargets = 16;
/** The most messages of one batch, and of one run of acknowledgements. */
export const maxBatchMessages = 1024;
/** An allowance that no batch can use up. */
export const maxAllowanceBytes = 0x7fff_ffff;

const none: Uint8Array = new Uint8Array(0);

/** Sequences as ranges, in order. */
export class SequenceRanges {
  count = 0;
  /** Two numbers per range: its first sequence and its length. */
  readonly numbers: Float64Array;

  constructor(numbers: Float64Array = new Float64Array(2 * maxBatchMessages)) {
    this.numbers = numbers;
  }

  first(range: number): number {
    return wholeNumber(this.numbers[2 * range] ?? 0);
  }

  length(range: number): number {
    return (this.numbers[2 * range + 1] ?? 0) | 0;
  }
}

/**
 * The records in bytes[start, end), in sequence order. The first one is a message; the last one may
 * be cut off.
 */
export interface RecordRange {
  layout: RecordLayout;
  bytes: Uint8Array;
  start: number;
  end: number;
}

export class DeliveryBatch implements RecordRange {
  layout: RecordLayout = recordLayout.file;
  bytes: Uint8Array = none;
  start = 0;
  end = 0;
  /** The sequence of the first record. */
  firstSequence = 0;
  /**
   * The number of consecutive sequences, from `firstSequence` on, that have a message and may be
   * delivered.
   */
  sequenceCount = 0;
  /**
   * Subject patterns separated by spaces. Messages that match none are skipped. Empty if all
   * messages are wanted.
   */
  filter: Uint8Array = none;

  /** The acknowledgement subject up to its numeric tokens. */
  ackPrefix: Uint8Array = none;
  /** The consumer sequence of the first message that is sent. */
  consumerSequence = 0;
  /**
   * The number of messages that the consumer has not delivered yet, including those of this batch.
   */
  pending = 0;

  /** At most `maxBatchMessages`. */
  maxMessages = 0;
  /** The subjects that receive the messages in rotation. Only the first `targetCount` are used. */
  readonly targets: Uint8Array[] = new Array<Uint8Array>(maxBatchTargets).fill(none);
  targetCount = 0;
  /**
   * Each target's messages must total less than this many bytes. A message counts with its subject,
   * reply subject, headers and body, plus `extraBytes`.
   */
  readonly allowances: Int32Array = new Int32Array(maxBatchTargets);
  extraBytes = 0;

  /** Result: the number of bytes that were counted for each target. */
  readonly usedBytes: Int32Array = new Int32Array(maxBatchTargets);
  /**
   * Result: the sequences that were sent. Valid until the next call to the fabric that returns
   * ranges.
   */
  sent: SequenceRanges = new SequenceRanges(new Float64Array(0));
}
