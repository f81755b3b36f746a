// Compares a copy with the origin's stream, and deletes from the copy the messages that the origin
// has removed.

import { equalBytes } from "../base/bytes.ts";
import { fieldsIn } from "../client/account-survey.ts";
import { maxPending } from "../client/client-connection.ts";
import { eachConcurrently } from "../client/concurrency.ts";
import { headerEntries } from "../protocol/headers.ts";
import { migrationError, type Side, type StreamInfo } from "./side.ts";
import { isMirror } from "./stream-configs.ts";
import { expiresBefore, type Message, readMessage, readMessages } from "./stream-reader.ts";
import { withoutSourceIdentity } from "./stream-restore.ts";

/** Midge lists no more deleted sequences than this, and the client accepts no much larger reply. */
const maxListedGaps = 1_000_000;
/** Reading one message costs about as much as listing this many deleted sequences. */
const gapsPerRead = 200;
/** The target may expire a message this much earlier than the origin. */
const maxExpirySkewMillis = 2000;
const maxQueuedRemovals = 10_000;
/** A mirror drops these headers, which only instructed the origin. */
const droppedHeader = /^Nats-(?:Expected-|Batch-|Request-Info$)/;

export interface Sides {
  readonly origin: Side;
  readonly target: Side;
}

/**
 * Compares the messages from `from` to `to`, which the copy has received. Rejects if one is missing
 * or differs.
 */
export async function compareRange(
  sides: Sides,
  stream: StreamInfo,
  from: number,
  to: number,
  onProgress: (sequence: number) => void,
): Promise<void> {
  const { origin, target } = sides;
  const { name } = stream;
  const copies = readMessages(target, await target.stream(name), from, to);
  const removed: number[] = [];
  /** The unexamined messages of the copy's current page, last first. */
  let waiting: Message[] = [];
  const copyOf = async (sequence: number): Promise<Message | undefined> => {
    for (;;) {
      if (waiting.length === 0) {
        await remove(target, name, removed.length >= maxQueuedRemovals ? removed.splice(0) : []);
        waiting = ((await copies.next()).value ?? []).toReversed();
      }
      const next = waiting.at(-1);
      if (next === undefined || next.sequence >= sequence) {
        return next?.sequence === sequence ? waiting.pop() : undefined;
      }
      removed.push(next.sequence);
      waiting.pop();
    }
  };
  try {
    for await (const page of readMessages(origin, stream, from, to)) {
      for (const message of page) {
        const copy = await copyOf(message.sequence);
        if (copy === undefined) {
          await requireRemoved(origin, stream, message.sequence);
        } else if (!isSame(message, copy)) {
          throw difference(message.sequence, "differs");
        }
      }
      onProgress(page.at(-1)?.sequence ?? to);
    }
    await copyOf(to + 1);
  } finally {
    await copies.return();
  }
  await remove(target, name, removed);
}

/**
 * Removes the messages before the origin's first, which covers limits and most acknowledgements.
 */
export async function trimCopy(target: Side, stream: StreamInfo): Promise<void> {
  const copy = await target.stream(stream.name);
  if (copy.messages > 0 && copy.first < stream.first) {
    await target.api(`STREAM.PURGE.${stream.name}`, { seq: Math.min(stream.first, copy.last + 1) });
  }
}

/**
 * Compares which sequences the two sides have, where possible without reading messages. Rejects if
 * the copy lacks one.
 */
export async function applyRemovals(
  sides: Sides,
  stream: StreamInfo,
  copy: StreamInfo,
): Promise<void> {
  const { origin, target } = sides;
  const { name } = stream;
  const [kept, copied] =
    isListable(stream) && isListable(copy)
      ? await Promise.all([sequencesOf(origin, name), sequencesOf(target, name)])
      : [];
  if (!kept || !copied) {
    return compareRange(sides, stream, 1, copy.last, () => undefined);
  }
  const removed: number[] = [];
  for (let sequence = Math.min(stream.first, copy.first); sequence <= copy.last; sequence++) {
    const isKept = kept(sequence);
    if (isKept && !copied(sequence)) {
      await requireRemoved(origin, stream, sequence);
    } else if (!isKept && copied(sequence)) {
      removed.push(sequence);
    }
  }
  await remove(target, name, removed);
}

function isListable({ first, last, messages }: StreamInfo): boolean {
  return last - first - messages < Math.min(maxListedGaps, messages * gapsPerRead);
}

/**
 * Chooses where the copy of a stream that keeps growing ends, and returns the origin's state at
 * that moment. No later removal may be applied, because its cause, such as the firing of a
 * schedule, would be missing from the copy.
 */
export async function chooseEnd(
  { origin, target }: Sides,
  recent: StreamInfo,
): Promise<StreamInfo> {
  const { name } = recent;
  const copy = await target.stream(name);
  if (!(isListable(recent) && isListable(copy))) {
    // The copy derives the remaining removals from the new messages and its limits.
    return recent;
  }
  const [end, copied] = await Promise.all([
    origin.stream(name, { deleted_details: true }),
    sequencesOf(target, name),
  ]);
  const kept = presenceIn(end);
  const removed: number[] = [];
  for (
    let sequence = Math.max(copy.first, end.first);
    kept && copied && sequence <= copy.last;
    sequence++
  ) {
    if (copied(sequence) && !kept(sequence)) {
      removed.push(sequence);
    }
  }
  await remove(target, name, removed);
  return end;
}

/** A test for the presence of a sequence, or null if the server's list is incomplete. */
type Presence = ((sequence: number) => boolean) | null;

async function sequencesOf(side: Side, name: string): Promise<Presence> {
  return presenceIn(await side.stream(name, { deleted_details: true }));
}

function presenceIn({ first, last, messages, reply }: StreamInfo): Presence {
  const deleted = new Set(fieldsIn(reply, "state").array("deleted"));
  return last - first + 1 - deleted.size === messages
    ? (sequence): boolean => sequence >= first && sequence <= last && !deleted.has(sequence)
    : null;
}

/** A restored mirror already follows its own origin, whose newer messages evict older ones. */
async function requireRemoved(
  origin: Side,
  { name, config }: StreamInfo,
  sequence: number,
): Promise<void> {
  const message = isMirror(config) ? null : await readMessage(origin, name, sequence);
  const soon = origin.deps.clock.wallMillis() + maxExpirySkewMillis;
  if (message !== null && !(config["allow_msg_ttl"] && expiresBefore(message, soon))) {
    throw difference(sequence, "is missing");
  }
}

function difference(sequence: number, how: string): Error {
  return migrationError(
    `message ${sequence} ${how} at the target: undo the migration of this stream, and copy it again`,
  );
}

async function remove(target: Side, name: string, sequences: readonly number[]): Promise<void> {
  await eachConcurrently(sequences, maxPending, async (seq) => {
    const request = `STREAM.MSG.DELETE.${name}`;
    const reply = await target.attempt(request, { seq, no_erase: true });
    if (!reply.ok && (await readMessage(target, name, seq)) !== null) {
      throw target.failure(request, reply.refusal);
    }
  });
}

function isSame(one: Message, other: Message): boolean {
  return (
    one.subject === other.subject &&
    one.timeNanos === other.timeNanos &&
    equalBytes(one.payload, other.payload) &&
    (equalBytes(one.headers, other.headers) || keptHeaders(one) === keptHeaders(other))
  );
}

function keptHeaders(message: Message): string {
  const { headers } = withoutSourceIdentity(message);
  return JSON.stringify(headerEntries(headers).filter(([key]) => !droppedHeader.test(key)));
}
