// Describes the parts of a direct get's response, which the fabric builds from a stored message
// without an intermediate copy.

/** The most direct gets that are served as one run. */
export const maxStoredReplies = 128;

/** A stored message. Its subject, headers and body are contiguous in `bytes`. */
export interface StoredParts {
  readonly sequence: number;
  readonly timeMicros: number;
  readonly restNanos: number;
  readonly bytes: Uint8Array;
  readonly subjectStart: number;
  readonly subjectLength: number;
  readonly bodyStart: number;
  readonly bodyLength: number;
}

/**
 * The values of the headers Nats-Num-Pending and Nats-Last-Sequence, which end the header block of
 * each message in a batch.
 */
export interface BatchProgress {
  pending: number;
  /** The sequence last sent, or 0 if there is none. */
  lastSequence: number;
}

/** Locates the reply subject of a request. */
export interface ReplyTo {
  readonly bytes: Uint8Array;
  readonly replyStart: number;
  readonly replyLength: number;
  /** Present if the request is for a batch. */
  readonly batchProgress?: BatchProgress;
}
