// Encodes the messages in which a leader reports the receiver state of its consumers. Times travel
// relative to the moment of sending, so the servers' clocks need not agree.

import { concatBytes } from "../../../../base/bytes.ts";
import { bytesAsLatin1, textOfLatin1 } from "../../../../base/latin1-text.ts";
import type { Clock } from "../../../../ports/clock.ts";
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
} from "../../../codec.ts";
import {
  type FlowState,
  type PullOrigin,
  type PullPriority,
  type ReceiverState,
  type StreamStates,
  unknownOrigin,
} from "../../../stream/receiver-state.ts";

/** The prefix of repair messages and a byte with which none of them begins. */
const prefix: Uint8Array = Uint8Array.of(0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xc0);

export interface ReportedChange {
  readonly id: number;
  /** Null if the pull request or other reported item has ended. */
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

/**
 * A new leader asks a follower for a better copy than its own, which ends with the report that has
 * this term and serial.
 */
export interface CopyRequest {
  readonly kind: "copyRequest";
  readonly term: number;
  readonly serial: number;
  readonly isComplete: boolean;
}

/** A part of the response to a `CopyRequest`. */
export interface CopyPart {
  readonly kind: "copy";
  readonly term: number;
  readonly serial: number;
  readonly isFinal: boolean;
  /** The follower's term when the request arrived. */
  readonly leaderTerm: number;
  /** The number of states in all parts, or null if the follower's copy is no better. */
  readonly total: number | null;
  readonly states: readonly ReceiverState[];
}

/** With "incomplete", a follower requests a listing. */
export type ReportMessage = Report | CopyRequest | CopyPart | { readonly kind: "incomplete" };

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
  group: text(),
  minPending: amount,
  minAckPending: amount,
  id: text(),
  priority: amount,
});
const flow = record<FlowState>({
  windowBytes: amount,
  bytesInFlight: amount,
  requestBytes: amount,
  unanswered: text(),
});
const consumer: Codec<string> = text();

function stateOf(origin: Codec<PullOrigin>): Codec<ReceiverState> {
  return variants<ReceiverState>({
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
        origin,
      },
    ],
    pin: [2, { consumer, id: text(), group: text(), pinnedNanos: nanos, lastSeenAt: time }],
    push: [3, { consumer, sentAt: time, flow: nullable(flow) }],
    delivery: [
      4,
      { consumer, streamSequence: number, consumerSequence: number, deliveredAt: time },
    ],
    continued: [5, { consumer, reply: text(), outdatedTerm: amount, untilMillis: time }],
  });
}

const state = stateOf(
  record<PullOrigin>({
    entry: text(),
    uncounted: amount,
    uncountedBytes: amount,
    ordinal: amount,
    sinceAt: time,
  }),
);
/** The format of the files, which store no origins. */
const plainState = stateOf({ write: () => undefined, read: () => unknownOrigin });
const version = { term: number, serial: number };
const position = { ...version, isFirst: flag, isFinal: flag };
const codec = variants<ReportMessage>({
  incomplete: [2, {}],
  report: [
    3,
    { ...position, changes: list(record<ReportedChange>({ id: number, state: nullable(state) })) },
  ],
  copyRequest: [4, { ...version, isComplete: flag }],
  copy: [
    5,
    { ...version, isFinal: flag, leaderTerm: number, total: nullable(number), states: list(state) },
  ],
});

export function encodeReport(message: ReportMessage, nowMillis: number): Uint8Array {
  originMillis = nowMillis;
  return concatBytes([prefix, encode(codec, message)]);
}

/** Returns null for another kind of message between replicas. */
export function decodeReport(encoded: Uint8Array, nowMillis: number): ReportMessage | null {
  const rest = encoded.subarray(prefix.length);
  originMillis = nowMillis;
  return prefix.every((byte, at) => encoded[at] === byte) ? decode(codec, rest) : null;
}

const savedStreams = list(
  record<StreamStates>({
    domain: text(),
    account: text(),
    name: mapped(text(), bytesAsLatin1, textOfLatin1),
    states: list(plainState),
  }),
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

/** Decodes saved states. The time since they were saved counts against their deadlines. */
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
