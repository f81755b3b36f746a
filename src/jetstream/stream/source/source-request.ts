// Builds the JetStream API requests with which a mirror or source creates, resets and deletes its
// consumer on the origin, and parses the responses. The origin may be in another account or domain.

import { utf8Text } from "../../../base/bytes.ts";
import { bigNanosPerMicro, nanosPerMilli, nanosPerSecond } from "../../../base/time-units.ts";
import { exactInteger } from "../../../formats/exact-json.ts";
import { goTime, parseGoTime } from "../../../formats/go-time.ts";
import { Fields, parseJsonObject } from "../../../formats/json-fields.ts";
import { headerBlock, headerValue } from "../../../protocol/headers.ts";
import {
  parseRestoreGaps,
  type RestoreGap,
  restoreGapsHeader,
} from "../../../protocol/restore-extension.ts";
import { isValidSubject } from "../../../subjects/subject.ts";
import type { ApiError } from "../../api-error.ts";
import { isReservedExceptApi } from "../../reserved-destination.ts";
import { readsHeader } from "../config/read-config.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import type { MessageStamp } from "./origin-history.ts";
import {
  identityHeader,
  lastSequenceHeader,
  previousHeader,
  readerHeader,
  retentionHeader,
} from "./source-header.ts";

const apiPrefix = "$JS.API";
/** The idle heartbeat interval of the origin's consumer. */
const heartbeatNanos = nanosPerSecond;
/** The origin deletes the consumer after it has had no subscriber for this long. */
const inactiveNanos = 10 * nanosPerSecond;
/**
 * The usual threshold covers less extra time than this. A longer one may exceed the origin's
 * consumer limits.
 */
const slowMillis = 10_000;
const ackWaitNanos = 22 * 3600 * nanosPerSecond;

export interface OriginRequest {
  readonly subject: string;
  readonly body: string;
}

export interface OriginConsumerSpec {
  readonly source: StreamSourceConfig;
  readonly name: string;
  readonly deliverSubject: string;
  /** The first sequence to deliver, or 0 for the configured start. */
  readonly start: number;
  /** Identifies the requesting stream to operators of the origin. */
  readonly metadata: Readonly<Record<string, string>>;
  /** Added to the inactive threshold, so that the consumer outlives a slow response. */
  readonly extraMillis: number;
  /** Whether to set the `sourcing` flag, which older servers reject. */
  readonly setsSourcing: boolean;
}

export interface OriginConsumer {
  readonly name: string;
  readonly deliverSubject: string;
  readonly ackPolicy: string;
  readonly heartbeatMillis: number;
  readonly filters: readonly string[];
  /**
   * The last stream sequence that the consumer has delivered, not counting unacknowledged messages.
   */
  readonly deliveredSequence: number;
  /** The number of messages that the consumer has yet to deliver. */
  readonly pending: number;
  /** The origin's wall time, or Infinity if it is not reported. */
  readonly nowMicros: number;
}

/** The origin stream as described by the headers of a response. */
export interface OriginStream {
  /** "" if the origin does not report it. */
  readonly identity: string;
  /** See `previousHeader`. Null if the origin does not report it. */
  readonly previous: MessageStamp | null;
  readonly isLinearizable: boolean;
  readonly restoreGaps: readonly RestoreGap[];
  /** Also true if the origin does not report its retention, as nats-server does not. */
  readonly mayBeQueue: boolean;
}

export type OriginResponse =
  | { readonly kind: "consumer"; readonly consumer: OriginConsumer }
  | { readonly kind: "refusal"; readonly error: ApiError };

export function createRequest(wanted: OriginConsumerSpec): OriginRequest {
  const { source, name } = wanted;
  const filters = filtersOf(source);
  const [only] = filters;
  const isExtended = only !== undefined && filters.length === 1;
  const subject = isExtended
    ? `CONSUMER.CREATE.${source.name}.${name}.${only}`
    : `CONSUMER.CREATE.${source.name}`;
  const slowSeconds = wanted.extraMillis > slowMillis ? Math.ceil(wanted.extraMillis / 1000) : 0;
  const config = {
    name,
    deliver_subject: wanted.deliverSubject,
    ...startOf(source, wanted.start),
    ack_policy: "none",
    ack_wait: ackWaitNanos,
    max_deliver: 1,
    filter_subject: isExtended ? only : undefined,
    filter_subjects: filters.length > 1 ? filters : undefined,
    replay_policy: "instant",
    flow_control: true,
    idle_heartbeat: heartbeatNanos,
    inactive_threshold: inactiveNanos + slowSeconds * nanosPerSecond,
    num_replicas: 0,
    direct: true,
    sourcing: wanted.setsSourcing ? true : undefined,
    metadata: wanted.metadata,
  };
  return {
    subject: apiSubject(source, subject),
    body: JSON.stringify({ stream_name: source.name, config, action: "" }),
  };
}

/** Whether each request resets this same consumer, instead of creating another. */
export function isDurable({ ackPolicy }: OriginConsumer): boolean {
  return ackPolicy === "flow_control";
}

/**
 * Whether the consumer keeps its own position, on an origin whose history can be compared. See
 * `PositionCheck.start`.
 */
export function keepsPosition(consumer: OriginConsumer, identity: string): boolean {
  return isDurable(consumer) && identity !== "";
}

/** Resets an existing consumer on the origin, so that it redelivers its unacknowledged messages. */
export function resetRequest(source: StreamSourceConfig, consumer: string): OriginRequest {
  return { subject: apiSubject(source, `CONSUMER.RESET.${source.name}.${consumer}`), body: "" };
}

/** The name of the consumer that keeps an interest stream's messages while this one is replaced. */
export function placeholderName(consumer: string): string {
  return `${consumer}_EDIT`;
}

export function deleteRequest(source: StreamSourceConfig, consumer: string): OriginRequest {
  return { subject: apiSubject(source, `CONSUMER.DELETE.${source.name}.${consumer}`), body: "" };
}

/**
 * Returns false if the user-supplied API prefix and stream name form an invalid or reserved
 * subject.
 */
export function isRequestable(source: StreamSourceConfig): boolean {
  const subject = apiSubject(source, `CONSUMER.CREATE.${source.name}`);
  return isValidSubject(subject) && !isReservedExceptApi(subject);
}

/**
 * Builds the headers that give the expected stream identity ("" for any) and the last sequence
 * taken. An origin that does not match rejects the request. `reader` is the ID of this server, or
 * null for a consumer that is not paced.
 */
export function expectation(identity: string, position: number, reader: string | null): Uint8Array {
  return headerBlock([
    [identityHeader, identity],
    ...(position > 0 ? [[lastSequenceHeader, String(position)] as const] : []),
    ...(reader === null ? [] : [[readerHeader, reader] as const]),
  ]);
}

export function originStream(headers: Uint8Array): OriginStream {
  const [sequence = 0, timeMicros = Number.NaN] = (headerValue(headers, previousHeader) ?? "")
    .split(" ", 2)
    .map(Number);
  return {
    identity: headerValue(headers, identityHeader) ?? "",
    previous: [sequence, timeMicros].every(Number.isSafeInteger) ? { sequence, timeMicros } : null,
    isLinearizable: headerValue(headers, readsHeader) === "linearizable",
    restoreGaps: parseRestoreGaps(headerValue(headers, restoreGapsHeader) ?? ""),
    mayBeQueue: (headerValue(headers, retentionHeader) ?? "workqueue") === "workqueue",
  };
}

/** Returns null if the response is not understood. */
export function parseResponse(body: Uint8Array): OriginResponse | null {
  const parsed = parseJsonObject(utf8Text(body));
  if (!parsed.ok) {
    return null;
  }
  const fields = new Fields(parsed.value);
  const error = fields.object("error");
  if (error !== null) {
    return { kind: "refusal", error: errorIn(new Fields(error)) };
  }
  const config = fields.object("config");
  const name = fields.string("name", "");
  if (config === null || name === "") {
    return null;
  }
  const configured = new Fields(config);
  // The response to a repeated request can overtake the deliveries that it counts.
  const delivered = fields.object(
    fields.integer("num_ack_pending", 0) > 0 ? "ack_floor" : "delivered",
  );
  const nowNanos = parseGoTime(fields.string("ts", ""));
  const consumer = {
    name,
    deliverSubject: configured.string("deliver_subject", ""),
    ackPolicy: configured.string("ack_policy", ""),
    heartbeatMillis: configured.number("idle_heartbeat", 0) / nanosPerMilli,
    filters: [configured.string("filter_subject", ""), ...configured.array("filter_subjects")]
      .filter((filter) => typeof filter === "string")
      .filter(isValidSubject),
    deliveredSequence: delivered === null ? 0 : new Fields(delivered).integer("stream_seq", 0),
    pending: fields.integer("num_pending", 0),
    nowMicros: nowNanos === null ? Number.POSITIVE_INFINITY : Number(nowNanos / bigNanosPerMicro),
  };
  return { kind: "consumer", consumer };
}

function errorIn(fields: Fields): ApiError {
  return {
    code: fields.integer("code", 500),
    errCode: fields.integer("err_code", 0),
    description: fields.string("description", ""),
  };
}

function filtersOf(source: StreamSourceConfig): readonly string[] {
  return source.filterSubject === ""
    ? source.subjectTransforms.map(({ src }) => src).filter((src) => src !== "")
    : [source.filterSubject];
}

function startOf(source: StreamSourceConfig, start: number): object {
  const sequence = start > 0 ? BigInt(start) : source.optStartSequence;
  if (sequence > 0n) {
    return { deliver_policy: "by_start_sequence", opt_start_seq: exactInteger(sequence) };
  }
  return source.optStartTimeNanos === null
    ? { deliver_policy: "all" }
    : { deliver_policy: "by_start_time", opt_start_time: goTime(source.optStartTimeNanos) };
}

function apiSubject(source: StreamSourceConfig, request: string): string {
  const prefix = source.external?.api || apiPrefix;
  return `${prefix}.${request}`.replaceAll("..", ".");
}
