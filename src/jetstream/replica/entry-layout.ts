// Defines the binary format of a stream's log entries. Integers are varints (varint-writer.ts); strings and byte ranges are
// prefixed with their length.
//
// An entry is a version byte, a kind byte, and then:
//   messages    the count, then for each message: flags; sequence, time in microseconds, remaining nanoseconds; subject;
//               expiry; tags; subject of the schedule that it ends; reply; message ID if the message is not stored;
//               headers; body. The flags say which fields are present.
//   run         see run-entry.ts
//   skip        the next sequence
//   remove      flags, sequence
//   purge       flags, filter, the sequence below which messages are removed
//   clear       filter, from, below
//   purged      filter
//   configure   the stream's stored configuration, in its on-disk format
//   origins     the stream's positions in its mirror and sources, in their on-disk format
//   consumer    name, kind of change, and the consumer's configuration or state in its on-disk format
//
// The format of a version never changes. Anything it cannot express needs a new kind or a new version.

export const entryVersion = 1;

export const entryKind = {
  messages: 1,
  skip: 2,
  remove: 3,
  purge: 4,
  clear: 5,
  purged: 6,
  configure: 7,
  consumer: 8,
  origins: 9,
  run: 10,
} as const;

export const messageFlag = {
  /** The message has the previous message's subject, and its sequence and time plus one. */
  follows: 1,
  hasHeaders: 2,
  /** The message takes a sequence but is not stored. */
  isUnwanted: 4,
  rollsUpSubject: 8,
  rollsUpAll: 16,
  endsSchedule: 32,
  expires: 64,
  /** The reply subject follows. It identifies the message's fast batch and the publisher that awaits acknowledgements. */
  isOfFastBatch: 128,
} as const;

export const removeFlag = { erases: 1, isAcknowledged: 2 } as const;
export const purgeFlag = { isFew: 1, isEviction: 2 } as const;

export const consumerChange = {
  /** The consumer was created or updated. The payload is its stored configuration. */
  configured: 1,
  /** The consumer's state was replaced. The payload is a snapshot of it. */
  moved: 2,
  /** The payload is incremental state changes: deliveries and acknowledgements. */
  ledger: 3,
  ended: 4,
} as const;
