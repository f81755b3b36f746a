// Defines the ops: the protocol operations that the fabric (fabric.ts) passes to a session for a
// decision.

/** The kinds of operation that the fabric passes to TypeScript for a decision. */
export const opKind = {
  none: 0,
  /** CONNECT: body is the JSON. */
  connect: 1,
  /**
   * A SUB on a slot with `decidesSubscriptions`; not yet applied. Sets subject, queue (may be
   * empty) and sid.
   */
  subscribe: 2,
  /** A publish denied by the slot's permissions; nothing was delivered. Sets subject and reply. */
  publishDenied: 3,
  /**
   * A publish whose reply subject may not be used (reserved prefix, or denied); nothing was
   * delivered.
   */
  replyDenied: 4,
  /**
   * A publish whose subject matches one of the account's mappings; continue with `publishMapped`.
   * Sets subject and reply. From a leaf node or hub it also sets queue (groups separated by
   * spaces), headers and body; nothing has been done yet, so continue with `links.publish`. Their
   * requests with Nats-Request-Info also arrive this way, except in the system account.
   */
  mapped: 5,
  /**
   * A protocol error, described by `error`. The slot accepts no more input. Body is up to 64 bytes
   * of the offending input.
   */
  error: 6,
  /** A PONG, reported only while the slot awaits one (`awaitPong`). */
  pong: 7,
  /** The first PING on a slot opened with `reportsFirstPing`. Its PONG is written on resume. */
  firstPing: 8,
  /**
   * Any operation other than CONNECT, recognised by its first byte, while the slot is not
   * `connected`. Resume parses it again.
   */
  early: 9,
  /** A SUB with an invalid subject; not applied. Sets subject and sid. */
  invalidSubject: 10,
  /** A SUB that exceeds the slot's maxSubscriptions; not applied. */
  tooManySubscriptions: 11,
  /** INFO, +OK or -ERR from a client: body is the argument. */
  ignored: 12,
  /**
   * An HPUB that may request tracing: after the ten bytes of the `NATS/1.0` line, its headers
   * contain `Nats-Trace-Dest` (case-sensitive) or, if the account enables it, `traceparent` (any
   * case). The whole payload has been read, but the message has not been counted, mapped,
   * authorised or acknowledged, and it is dropped unless `publishTraced` continues it. Sets
   * subject, reply, headers and body. A message from a link is continued with `links.publish`. It
   * also sets queue to the groups, and sid to the fields before the subject: cluster and account.
   * Spaces and tabs separate the items of both.
   */
  traced: 13,
  /**
   * A link protocol line other than a message; body is the whole line. The fabric applies interest
   * lines itself, unless the slot is not `connected`, has `decidesSubscriptions`, denies the
   * subject in subscribeDeny, or the account is unknown. A link's messages are reported as `early`
   * before the slot is `connected`, and as publishDenied if its permissions deny the subject.
   */
  linkLine: 14,
} as const;

export type OpKind = (typeof opKind)[keyof typeof opKind];

/** The values of `op.error` for opKind.error. */
export const parseError = {
  /**
   * An unknown verb, bad separators, bad numbers or a missing CRLF: "Unknown Protocol Operation".
   */
  unknownOperation: 1,
  /** A control line above maxControlLine. */
  controlLineTooLong: 2,
  /** A payload above the slot's maxPayload. */
  payloadTooLarge: 3,
  /** An HPUB when the server or the client does not support headers. */
  headersNotSupported: 4,
  /**
   * The header size exceeds the total size. As in nats-server, the contents of the header block are
   * not validated.
   */
  badHeaders: 5,
  /**
   * A wrong number of arguments or an unreadable size. nats-server closes the connection as it does
   * for unknownOperation.
   */
  badArguments: 6,
  /** No memory left for this connection's bytes or interest. */
  outOfMemory: 7,
} as const;

export type ParseError = (typeof parseError)[keyof typeof parseError];

/**
 * The operation that needs a decision. Ranges refer to `bytes` and are valid until the next
 * `ingest` or `resume`.
 */
export interface PendingOp {
  readonly kind: OpKind;
  readonly error: ParseError | 0;
  readonly bytes: Uint8Array;
  readonly subjectStart: number;
  readonly subjectLength: number;
  readonly replyStart: number;
  readonly replyLength: number;
  readonly queueStart: number;
  readonly queueLength: number;
  readonly sidStart: number;
  readonly sidLength: number;
  readonly headerLength: number;
  /**
   * For a publish: where its header block begins; the body follows it. For CONNECT and errors: the
   * text.
   */
  readonly bodyStart: number;
  /** Length of header block and body together. */
  readonly bodyLength: number;
  /**
   * Start of the header block. It differs from bodyStart only for an HPUB rejected as
   * payloadTooLarge: body is then the offending input, and headerLength covers as much of the block
   * as arrived with the control line.
   */
  readonly headerStart: number;
}
