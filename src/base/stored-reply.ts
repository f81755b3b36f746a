// Describes the parts of a direct get's response, which the fabric builds from a stored message without an intermediate copy.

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

/** Locates the reply subject of a request. */
export interface ReplyTo {
  readonly bytes: Uint8Array;
  readonly replyStart: number;
  readonly replyLength: number;
}
