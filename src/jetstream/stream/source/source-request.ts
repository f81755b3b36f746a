// What a mirror or source asks of its origin, by the API that clients use, perhaps that of another account or domain:
// a consumer that delivers to it, that one again from its floor, or its end. And what the origin answers.

import { utf8Text } from "../../../base/bytes.ts";
import { Fields, parseJsonObject } from "../../../base/decode.ts";
import { goTime } from "../../../base/go-time.ts";
import { nanosPerSecond } from "../../../base/time-units.ts";
import { headerBlock, headerValue } from "../../../protocol/headers.ts";
import { isValidSubject } from "../../../subjects/subject.ts";
import type { ApiError } from "../../api-error.ts";
import { exactInteger } from "../../json/exact-json.ts";
import { isReservedExceptApi } from "../../reserved-destination.ts";
import type { StreamSourceConfig } from "../config/source-config.ts";
import { identityHeader, lastSequenceHeader } from "./stream-identity.ts";

const apiPrefix = "$JS.API";
/** Hears from its origin so often, even when nothing is to be delivered. */
const heartbeatNanos = nanosPerSecond;
/** The origin forgets a consumer that nobody listens to for so long. */
const inactiveNanos = 10 * nanosPerSecond;
const ackWaitNanos = 22 * 3600 * nanosPerSecond;

export type StartingPoint =
  | { readonly kind: "all" }
  | { readonly kind: "sequence"; readonly sequence: bigint }
  | { readonly kind: "time"; readonly nanos: bigint };

export interface OriginRequest {
  readonly subject: string;
  readonly body: string;
}

export interface OriginConsumerSpec {
  readonly source: StreamSourceConfig;
  readonly name: string;
  readonly deliverSubject: string;
  readonly from: StartingPoint;
  /** Who asks, for those who look at the origin. */
  readonly metadata: Readonly<Record<string, string>>;
  /** Says that it is for a stream, which servers of former years do not know. */
  readonly saysSourcing: boolean;
}

export interface OriginConsumer {
  readonly name: string;
  readonly deliverSubject: string;
  readonly ackPolicy: string;
  /** The stream's sequence up to which it delivered already. */
  readonly deliveredSequence: number;
  /** How many messages it has yet to deliver. */
  readonly pending: number;
}

/** What the headers of an answer say of the origin's stream. */
export interface OriginStream {
  /** "" when the origin does not say. */
  readonly identity: string;
  readonly lastSequence: number;
}

export type OriginAnswer =
  | { readonly kind: "consumer"; readonly consumer: OriginConsumer }
  | { readonly kind: "refusal"; readonly error: ApiError };

/** Behind what is there already; as configured, as long as there is nothing. */
export function startingPoint(source: StreamSourceConfig, position: number): StartingPoint {
  const { optStartSequence, optStartTimeNanos } = source;
  if (position > 0) {
    return { kind: "sequence", sequence: BigInt(position) + 1n };
  }
  if (optStartSequence > 0n) {
    return { kind: "sequence", sequence: optStartSequence };
  }
  return optStartTimeNanos === null ? { kind: "all" } : { kind: "time", nanos: optStartTimeNanos };
}

export function createRequest(wanted: OriginConsumerSpec): OriginRequest {
  const { source, name } = wanted;
  const filters = filtersOf(source);
  const [only] = filters;
  const isExtended = only !== undefined && filters.length === 1;
  const subject = isExtended
    ? `CONSUMER.CREATE.${source.name}.${name}.${only}`
    : `CONSUMER.CREATE.${source.name}`;
  const config = {
    name,
    deliver_subject: wanted.deliverSubject,
    ...startOf(wanted.from),
    ack_policy: "none",
    ack_wait: ackWaitNanos,
    max_deliver: 1,
    filter_subject: isExtended ? only : undefined,
    filter_subjects: filters.length > 1 ? filters : undefined,
    replay_policy: "instant",
    flow_control: true,
    idle_heartbeat: heartbeatNanos,
    inactive_threshold: inactiveNanos,
    num_replicas: 0,
    direct: true,
    sourcing: wanted.saysSourcing ? true : undefined,
    metadata: wanted.metadata,
  };
  return {
    subject: apiSubject(source, subject),
    body: JSON.stringify({ stream_name: source.name, config, action: "" }),
  };
}

/** Of a consumer that stands at the origin already: it delivers again what was not acknowledged. */
export function resetRequest(source: StreamSourceConfig, consumer: string): OriginRequest {
  return { subject: apiSubject(source, `CONSUMER.RESET.${source.name}.${consumer}`), body: "" };
}

export function deleteRequest(source: StreamSourceConfig, consumer: string): OriginRequest {
  return { subject: apiSubject(source, `CONSUMER.DELETE.${source.name}.${consumer}`), body: "" };
}

/** False: prefix and name, which a user chose, make a subject on which a request would be something else. */
export function mayAsk(source: StreamSourceConfig): boolean {
  const subject = apiSubject(source, `CONSUMER.CREATE.${source.name}`);
  return isValidSubject(subject) && !isReservedExceptApi(subject);
}

/** Which stream is expected, "" any, and what is here of it: an origin that has neither refuses. */
export function expectation(identity: string, position: number): Uint8Array {
  return headerBlock([
    [identityHeader, identity],
    ...(position > 0 ? [[lastSequenceHeader, String(position)] as const] : []),
  ]);
}

export function originStream(headers: Uint8Array): OriginStream {
  const lastSequence = Number(headerValue(headers, lastSequenceHeader) ?? 0);
  return {
    identity: headerValue(headers, identityHeader) ?? "",
    lastSequence: Number.isSafeInteger(lastSequence) ? Math.max(lastSequence, 0) : 0,
  };
}

/** Null: nothing that we understand. */
export function readAnswer(body: Uint8Array): OriginAnswer | null {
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
  const delivered = fields.object("delivered");
  const consumer = {
    name,
    deliverSubject: configured.string("deliver_subject", ""),
    ackPolicy: configured.string("ack_policy", ""),
    deliveredSequence: delivered === null ? 0 : new Fields(delivered).integer("stream_seq", 0),
    pending: fields.integer("num_pending", 0),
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

function startOf(from: StartingPoint): object {
  switch (from.kind) {
    case "sequence":
      return { deliver_policy: "by_start_sequence", opt_start_seq: exactInteger(from.sequence) };
    case "time":
      return { deliver_policy: "by_start_time", opt_start_time: goTime(from.nanos) };
    default:
      return { deliver_policy: "all" };
  }
}

function apiSubject(source: StreamSourceConfig, request: string): string {
  const prefix = source.external?.api || apiPrefix;
  return `${prefix}.${request}`.replaceAll("..", ".");
}
