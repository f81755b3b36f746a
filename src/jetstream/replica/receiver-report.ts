// Encodes the messages in which a leader reports the receiver state of its consumers. Times travel relative to the moment of sending,
// so the servers' clocks need not agree.

import { concatBytes, utf8Bytes, utf8Text } from "../../base/bytes.ts";
import type { Clock } from "../../ports/clock.ts";
import {
  bytes,
  type Codec,
  decode,
  encode,
  flag,
  limit,
  list,
  nullable,
  number,
  record,
  text,
  variants,
} from "../codec.ts";
import type {
  FlowState,
  PullPriority,
  ReceiverState,
  StreamStates,
} from "../stream/receiver-state.ts";

/** The prefix of repair messages and a byte with which none of them begins. */
const prefix: Uint8Array = Uint8Array.of(0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xc0);

export interface ReportedChange {
  readonly id: number;
  /** Null if it has ended. */
  readonly state: ReceiverState | null;
}

export interface Report {
  readonly kind: "report";
  readonly term: number;
  /** Consecutive, so that a follower notices a loss. */
  readonly serial: number;
  /** Begins a listing of the whole state, which replaces the follower's copy. */
  readonly isFirst: boolean;
  /** Ends a handover. */
  readonly isFinal: boolean;
  readonly changes: readonly ReportedChange[];
}

/** With "incomplete", a follower requests a listing. */
export type ReportMessage = Report | { readonly kind: "incomplete" };

/** The moment to which the times that are being encoded or decoded are relative. */
let originMillis = 0;

function mapped<T, Wire>(
  wire: Codec<Wire>,
  to: (value: T) => Wire,
  from: (value: Wire) => T,
): Codec<T> {
  return {
    write: (writer, value) => wire.write(writer, to(value)),
    read: (reader) => from(wire.read(reader)),
  };
}

/** Clients may send any number. Negative ones mean the same as 0. */
const amount: Codec<number> = mapped(
  limit,
  (value: number) => Math.max(0, Math.ceil(value)),
  Number,
);
const unicode: Codec<string> = mapped(bytes, utf8Bytes, utf8Text);
const nanos: Codec<bigint> = mapped(text(), String, (digits) =>
  /^\d+$/.test(digits) ? BigInt(digits) : 0n,
);
const time: Codec<number> = {
  write: (writer, at) => {
    flag.write(writer, at < originMillis);
    amount.write(writer, Math.abs(at - originMillis));
  },
  read: (reader) => {
    const sign = flag.read(reader) ? -1 : 1;
    const millis = amount.read(reader);
    return (
      originMillis + sign * (millis === Number.MAX_SAFE_INTEGER ? Number.POSITIVE_INFINITY : millis)
    );
  },
};

const priority = record<PullPriority>({
  group: unicode,
  minPending: amount,
  minAckPending: amount,
  id: unicode,
  priority: amount,
});
const flow = record<FlowState>({
  windowBytes: amount,
  bytesInFlight: amount,
  requestBytes: amount,
  unanswered: text(),
});
const consumer: Codec<string> = text();
const state = variants<ReceiverState>({
  pull: [
    1,
    {
      consumer,
      reply: text(),
      batch: amount,
      maxBytes: amount,
      delivered: amount,
      noWait: flag,
      expiresAt: time,
      heartbeatMillis: amount,
      heartbeatAt: time,
      priority: nullable(priority),
    },
  ],
  pin: [2, { consumer, id: text(), group: unicode, pinnedNanos: nanos, lastSeenAt: time }],
  push: [3, { consumer, sentAt: time, flow: nullable(flow) }],
  delivery: [4, { consumer, streamSequence: number, consumerSequence: number, deliveredAt: time }],
  continued: [5, { consumer, reply: text(), outdatedTerm: amount, untilMillis: time }],
});
const changes = list(record<ReportedChange>({ id: number, state: nullable(state) }));
const codec = variants<ReportMessage>({
  report: [1, { term: number, serial: number, isFirst: flag, isFinal: flag, changes }],
  incomplete: [2, {}],
});

export function encodeReport(message: ReportMessage, nowMillis: number): Uint8Array {
  originMillis = nowMillis;
  return concatBytes([prefix, encode(codec, message)]);
}

/** Returns null for another kind of message between replicas. */
export function decodeReport(encoded: Uint8Array, nowMillis: number): ReportMessage | null {
  originMillis = nowMillis;
  return prefix.every((byte, at) => encoded[at] === byte)
    ? decode(codec, encoded.subarray(prefix.length))
    : null;
}

const savedStreams = list(
  record<StreamStates>({ domain: unicode, account: unicode, name: unicode, states: list(state) }),
);
const savedFile = record<{ readonly wallMillis: number; readonly streams: Uint8Array }>({
  wallMillis: amount,
  streams: bytes,
});

export function encodeSavedStates(streams: readonly StreamStates[], clock: Clock): Uint8Array {
  originMillis = clock.monotonicMillis();
  return encode(savedFile, {
    wallMillis: clock.wallMillis(),
    streams: encode(savedStreams, streams),
  });
}

/** The time since they were saved counts against their deadlines. */
export function decodeSavedStates(
  encoded: Uint8Array,
  clock: Clock,
  maxAgeMillis: number,
): readonly StreamStates[] {
  const file = decode(savedFile, encoded);
  const ageMillis = Math.max(0, clock.wallMillis() - (file?.wallMillis ?? 0));
  originMillis = clock.monotonicMillis() - ageMillis;
  return file === null || ageMillis > maxAgeMillis
    ? []
    : (decode(savedStreams, file.streams) ?? []);
}
