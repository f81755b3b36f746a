// Reads a range of a stream's messages without consuming them. A temporary consumer is fastest, but
// would remove messages from work queues and interest streams. Those, and the end of every range,
// are read from the leader with get requests.

import { utf8Bytes } from "../base/text.ts";
import { bigNanosPerMilli, bigNanosPerSecond, nanosPerSecond } from "../base/time-units.ts";
import type { ReceivedMessage } from "../client/client-connection.ts";
import { parseGoDuration, parseGoTime } from "../formats/go-time.ts";
import { headerValue } from "../protocol/headers.ts";
import { migrationError, type Side, type StreamInfo } from "./side.ts";

/** A shorter range is not worth creating a consumer. */
const minPulledMessages = 2000;
const maxPullMessages = 5000;
const maxReadBytes: number = 1024 * 1024;
const pullSilenceMillis = 5000;
const maxGetters = 32;
const maxSequencesPerGetter = 32;

export interface Message {
  readonly sequence: number;
  readonly timeNanos: bigint;
  readonly subject: string;
  readonly headers: Uint8Array;
  readonly payload: Uint8Array;
}

export type MessagePages = AsyncGenerator<readonly Message[], void>;

/** Yields the messages from `from` to `to` inclusive, in order. No page is empty. */
export async function* readMessages(
  side: Side,
  stream: StreamInfo,
  from: number,
  to: number,
): MessagePages {
  let next = Math.max(from, stream.first, 1);
  const { retention, max_consumers: maxConsumers } = stream.config;
  const isLong = Math.min(stream.messages, to - next) >= minPulledMessages;
  if (isLong && retention === "limits" && !(Number(maxConsumers) > 0)) {
    for await (const page of pulled(side, stream.name, next, to)) {
      next = (page.at(-1)?.sequence ?? to) + 1;
      yield page;
    }
  }
  const fitting = Math.ceil(
    (maxReadBytes * (stream.messages + 1)) / (stream.bytes + 1) / maxGetters,
  );
  for (let getters = 4; next <= to;) {
    const span = Math.min(maxSequencesPerGetter, fitting, Math.ceil((to + 1 - next) / maxGetters));
    const starts = Array.from({ length: getters }, (_, at) => next + at * span).filter(
      (start) => start <= to,
    );
    const ranges = await Promise.all(
      starts.map((start) => getRange(side, stream.name, start, Math.min(start + span - 1, to))),
    );
    const page = ranges.flatMap(({ found }) => found);
    next = ranges.at(-1)?.next ?? to + 1;
    // In a sparse stream, most getters would receive the same distant message.
    getters = Math.min(maxGetters, 1 + 2 * page.length);
    if (page.length > 0) {
      yield page;
    }
  }
}

/** Returns null if there is no message with this sequence. */
export async function readMessage(
  side: Side,
  stream: string,
  sequence: number,
): Promise<Message | null> {
  return (await getRange(side, stream, sequence, sequence)).found[0] ?? null;
}

/** The sequence of the newest message up to `to`, or null if there is none. */
export async function lastSequenceUpTo(
  side: Side,
  { name, first }: StreamInfo,
  to: number,
): Promise<number | null> {
  let last: number | null = null;
  let [low, high] = [Math.max(1, first), to];
  for (let middle = high; low <= high; middle = low + Math.floor((high - low) / 2)) {
    const { found, next } = await getRange(side, name, middle, middle);
    const sequence = found[0]?.sequence ?? next;
    if (sequence <= to) {
      last = sequence;
      low = sequence + 1;
    } else {
      high = middle - 1;
    }
  }
  return last;
}

/** Whether the message's own TTL ends before this time. */
export function expiresBefore({ headers, timeNanos }: Message, wallMillis: number): boolean {
  const ttl = headers.length === 0 ? null : headerValue(headers, "Nats-TTL");
  if (ttl === null) {
    return false;
  }
  const seconds = /^\d+$/.test(ttl)
    ? BigInt(ttl)
    : BigInt(parseGoDuration(ttl) ?? 0) / bigNanosPerSecond;
  return (
    seconds > 0n &&
    Number((timeNanos + seconds * bigNanosPerSecond) / bigNanosPerMilli) < wallMillis
  );
}

/** There is no further message before the sequence `next`. */
async function getRange(
  side: Side,
  stream: string,
  from: number,
  to: number,
): Promise<{ found: Message[]; next: number }> {
  const found: Message[] = [];
  for (let seq = from; seq <= to;) {
    const message = await side.nextMessage(stream, seq, ">");
    const sequence = message.number("seq", Number.POSITIVE_INFINITY);
    if (sequence < seq) {
      throw migrationError(`stream ${stream}: the ${side.role} returned an earlier message`);
    }
    if (sequence > to) {
      return { found, next: sequence };
    }
    found.push({
      sequence,
      timeNanos: parseGoTime(message.string("time", "")) ?? 0n,
      subject: message.string("subject", ""),
      headers: Uint8Array.fromBase64(message.string("hdrs", "")),
      payload: Uint8Array.fromBase64(message.string("data", "")),
    });
    seq = sequence + 1;
  }
  return { found, next: to + 1 };
}

/**
 * Ends early, without a gap, if the consumer cannot be created, loses a delivery or stops
 * responding.
 */
async function* pulled(side: Side, stream: string, from: number, to: number): MessagePages {
  const name = `migrate-${side.deps.random.bytes(6).toHex()}`;
  const config = {
    name,
    deliver_policy: "by_start_sequence",
    opt_start_seq: from,
    ack_policy: "none",
    inactive_threshold: 60 * nanosPerSecond,
    num_replicas: 1,
    mem_storage: true,
  };
  const consumer = `${stream}.${name}`;
  if (!(await side.attempt(`CONSUMER.CREATE.${consumer}`, { stream_name: stream, config })).ok) {
    return;
  }
  try {
    for (let delivered = 0, hasMore = true; hasMore;) {
      const page: Message[] = [];
      for (const { subject, reply, header: headers, payload } of await pull(side, consumer)) {
        const tokens = reply.split(".");
        const at = tokens.length === 9 ? 5 : 7;
        const sequence = Number(tokens[at]);
        hasMore &&= Number(tokens[at + 1]) === ++delivered && sequence >= from && sequence <= to;
        if (hasMore) {
          page.push({
            sequence,
            timeNanos: BigInt(tokens[at + 2] ?? 0),
            subject,
            headers,
            payload,
          });
        }
      }
      if (page.length === 0) {
        return;
      }
      yield page;
    }
  } finally {
    await side.attempt(`CONSUMER.DELETE.${consumer}`);
  }
}

async function pull(
  { client, prefix, deps }: Side,
  consumer: string,
): Promise<readonly ReceivedMessage[]> {
  const received: ReceivedMessage[] = [];
  const { promise, resolve } = Promise.withResolvers<void>();
  const inbox = client.newInbox();
  using _subscription = client.subscribe(inbox, {
    onError: () => resolve(),
    onMessage: (message) => {
      if (message.reply === "" || received.push(message) === maxPullMessages) {
        resolve();
      }
    },
  });
  let counted = 0;
  using _silence = deps.timers.every(pullSilenceMillis, () => {
    if (received.length === counted) {
      resolve();
    }
    counted = received.length;
  });
  const request = {
    batch: maxPullMessages,
    max_bytes: maxReadBytes + client.maxPayload,
    no_wait: true,
  };
  client.post(
    {
      subject: `${prefix}.CONSUMER.MSG.NEXT.${consumer}`,
      payload: utf8Bytes(JSON.stringify(request)),
    },
    inbox,
  );
  await promise;
  return received;
}
