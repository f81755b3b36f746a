// What the bytes of an entry mean. Whole numbers are varints (varint-writer.ts), texts and bytes stand behind their length.
//
//   version, kind, then
//   messages    how many, then of each: marks, and what they announce: sequence, time in microseconds, nanoseconds beyond;
//               subject; expiry; tags; subject of a schedule that ends; reply; message id of one that is not kept; headers;
//               then its body
//   run         run-entry.ts
//   skip        the next sequence
//   remove      marks, sequence
//   purge       marks, filter, the sequence below which all went
//   clear       filter, from, below
//   purged      filter
//   configure   the stream's description, as it stands on disk
//   origins     where it stands in mirror and sources, as it stands on disk
//   consumer    name, what changed, and that: its description or its state as they stand on disk
//
// A version is never changed: what an older one cannot say gets another kind, or another version.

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

export const messageMark = {
  /** Sequence and time are one more than those of the message before, and on the same subject. */
  follows: 1,
  hasHeaders: 2,
  /** Has a number and is not kept. */
  isUnwanted: 4,
  rollsUpSubject: 8,
  rollsUpAll: 16,
  endsSchedule: 32,
  expires: 64,
  /** Its reply tells which fast batch it is of, and who waits to hear of that. */
  isOfFastBatch: 128,
} as const;

export const removeMark = { erases: 1, isAcknowledged: 2 } as const;
export const purgeMark = { isFew: 1, isEviction: 2 } as const;

export const consumerChange = {
  /** Its description. */
  configured: 1,
  /** It stands elsewhere: a snapshot of its state. */
  moved: 2,
  /** Deliveries and acknowledgements: changes to its state. */
  ledger: 3,
  ended: 4,
} as const;
