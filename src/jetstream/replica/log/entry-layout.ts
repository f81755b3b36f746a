// Defines the binary format of a stream's log entries. Integers are varints
// (formats/varint-writer.ts); strings and byte ranges are prefixed with their length.
//
// An entry is a version byte, a kind byte, and then:
//   messages    the count, then for each message: flags; sequence, time in microseconds, remaining
//               nanoseconds; subject; expiry; tags; subject of the schedule that it ends; reply;
//               message ID if the message is not stored; headers; body. The flags say which fields
//               are present.
//   run         messages without headers, while a member cannot read `changes`: the count, sequence
//               and time of the first; then for each subject: the subject, its count and the bodies
//   skip        the next sequence
//   remove      flags, sequence
//   purge       flags, filter, the sequence below which messages are removed
//   clear       filter, from, below
//   purged      filter
//   configure   the stream's stored configuration, in its on-disk format
//   origins     the stream's positions in its mirror and sources, in their on-disk format
//   epoch       the archive's directory, owner, epoch and wrapped key
//   object      the epoch, then the object's name, first and last sequence, first and last time,
//               messages, message bytes, size and index size; then its index
//   adopt       an object and its index as above, then the removed sequences in its range
//               (SequenceSet.dump)
//   consumer    name, kind of change, and the consumer's configuration or state in its on-disk
//               format
//   changes     1 if a change is of kind `ledger`, otherwise 0; then changes up to the end, each a
//               kind byte and:
//                 run           flags; sequence and time of the first message; subject; count; and
//                               for each message: offset and length of its ID within the headers;
//                               headers; body
//                 remove        sequence
//                 acknowledged  sequence of a message that no consumer needs any more
//                 evict         filter, the sequence below which limits push messages out
//                 ledger        name of a consumer, its deliveries and acknowledgements in their
//                               on-disk format
//
// The format of a version never changes. Anything it cannot express needs a new kind or a new
// version.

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
  /** Requires the feature `changes` of every replica. */
  changes: 11,
  /** `epoch`, `object` and `adopt` require the feature `tier` of every replica. */
  epoch: 12,
  object: 13,
  adopt: 14,
} as const;

export function isConfiguration(entry: Uint8Array): boolean {
  return entry[1] === entryKind.configure && entry[0] === entryVersion;
}

export function isPurgeStep(entry: Uint8Array): boolean {
  return entry[1] === entryKind.clear && entry[0] === entryVersion;
}

export function isErasure(entry: Uint8Array): boolean {
  return (
    entry[1] === entryKind.remove &&
    entry[0] === entryVersion &&
    ((entry[2] ?? 0) & removeFlag.erases) !== 0
  );
}

export function isErasingPurge(entry: Uint8Array): boolean {
  return (
    entry[1] === entryKind.purge &&
    entry[0] === entryVersion &&
    ((entry[2] ?? 0) & purgeFlag.erases) !== 0
  );
}

export function isOfTier(entry: Uint8Array): boolean {
  const kind = entry[1] ?? 0;
  return kind >= entryKind.epoch && kind <= entryKind.adopt && entry[0] === entryVersion;
}

export const changeKind = { run: 1, remove: 2, acknowledged: 3, evict: 4, ledger: 5 } as const;

export const runFlag = {
  /**
   * The sequence and time are omitted. Each is one more than that of the entry's previous message.
   */
  follows: 1,
  hasHeaders: 2,
  hasIds: 4,
  /** The run's last message removes all earlier messages on its subject. */
  replaces: 8,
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
  /**
   * The reply subject follows. It identifies the message's fast batch and the publisher that awaits
   * acknowledgements.
   */
  isOfFastBatch: 128,
} as const;

export const removeFlag = { erases: 1, isAcknowledged: 2 } as const;
export const purgeFlag = { isFew: 1, isEviction: 2, erases: 4 } as const;

export const consumerChange = {
  /** The consumer was created or updated. The payload is its stored configuration. */
  configured: 1,
  /** The consumer's state was replaced. The payload is a snapshot of it. */
  snapshot: 2,
  /** The payload is incremental state changes: deliveries and acknowledgements. */
  ledger: 3,
  ended: 4,
} as const;
