// Decides which requests to exported services are sampled, and formats their latency metrics as
// JSON (ADR-3). The caller tracks the requests and supplies their times and outcomes.

import type { LatencyOptions } from "../../config/options/options.ts";
import { goJson, omitEmpty, sortedMap } from "../../formats/go-json.ts";
import { goTime } from "../../formats/go-time.ts";
import type { Random } from "../../ports/random.ts";
import { headerEntries } from "../../protocol/headers.ts";
import type { ClientInfo } from "./request-info.ts";

export type TriggerHeaders = Readonly<Record<string, readonly string[]>>;

const noTrigger: TriggerHeaders = {};

/** The status and description of a metric, with the same wording as nats-server. */
export const latencyStatus = {
  answered: { status: 200, description: "" },
  badRequest: { status: 400, description: "Bad Request" },
  interestLost: { status: 408, description: "Request Timeout" },
  unavailable: { status: 503, description: "Service Unavailable" },
  timedOut: { status: 504, description: "Service Timeout" },
} as const;
export type LatencyStatus = (typeof latencyStatus)[keyof typeof latencyStatus];

/**
 * Returns null if this request is not sampled, or else the tracing headers that triggered sampling
 * (none if it was chosen at random). `headers` is called only if the decision depends on them.
 */
export function sampled(
  latency: LatencyOptions,
  random: Random,
  headers: () => Uint8Array,
): TriggerHeaders | null {
  if (latency.sampling !== "headers" && random.below(100) < latency.sampling) {
    return noTrigger;
  }
  const block = headers();
  return block.length === 0 ? null : triggeredBy(canonical(block));
}

type Headers = ReadonlyMap<string, readonly string[]>;

function triggeredBy(headers: Headers): TriggerHeaders | null {
  const uber = headers.get("Uber-Trace-Id")?.[0];
  if (uber !== undefined) {
    const baggage = [...headers.keys()].filter((name) => name.startsWith("Uberctx-"));
    return isUberSampled(uber) ? pick(headers, ["Uber-Trace-Id", ...baggage]) : null;
  }
  const sampledB3 = headers.get("X-B3-Sampled")?.[0];
  if (sampledB3 === "1" || (sampledB3 !== "0" && headers.has("X-B3-Traceid"))) {
    return pick(headers, ["X-B3-Sampled", "X-B3-Traceid", "X-B3-Parentspanid", "X-B3-Spanid"]);
  }
  if (sampledB3 === "0") {
    return null;
  }
  const single = headers.get("B3")?.[0];
  if (single !== undefined) {
    const parts = single.split("-");
    const isDenied = parts.length === 1 ? parts[0] === "0" : parts[2] === "0";
    return isDenied ? null : pick(headers, ["B3"]);
  }
  const parent = headers.get("Traceparent")?.[0];
  return parent !== undefined && isParentSampled(parent)
    ? pick(headers, ["Traceparent", "Tracestate"])
    : null;
}

/**
 * The format is trace:span:parent:flags. The flags are one or two hexadecimal digits, and the
 * lowest bit means sampled.
 */
function isUberSampled(value: string): boolean {
  const flags = value.split(":")[3] ?? "";
  return value.split(":").length === 4 && /^[0-9a-fA-F]{1,2}$/.test(flags) && isOdd(flags);
}

/** The format is version-trace-parent-flags. The flags are two hexadecimal digits. */
function isParentSampled(value: string): boolean {
  const flags = value.split("-")[3] ?? "";
  return value.split("-").length === 4 && /^[0-9a-fA-F]{2}$/.test(flags) && isOdd(flags);
}

function isOdd(hexadecimal: string): boolean {
  return Number.parseInt(hexadecimal, 16) % 2 === 1;
}

function pick(headers: Headers, names: readonly string[]): TriggerHeaders {
  const picked: Record<string, readonly string[]> = {};
  for (const name of names) {
    const values = headers.get(name);
    if (values !== undefined) {
      picked[name] = values;
    }
  }
  return sortedMap(picked);
}

/** Parses headers with canonical HTTP names: "x-b3-TraceId" becomes X-B3-Traceid. */
function canonical(block: Uint8Array): Headers {
  const headers = new Map<string, string[]>();
  for (const [key, value] of headerEntries(block)) {
    const name = key
      .toLowerCase()
      .replace(
        /(^|-)([a-z])/g,
        (_, before: string, letter: string) => before + letter.toUpperCase(),
      );
    const values = headers.get(name);
    if (values === undefined) {
      headers.set(name, [value.trim()]);
    } else {
      values.push(value.trim());
    }
  }
  return headers;
}

/** The inputs of a metric. Times are wall clock nanoseconds. */
export interface Measured {
  readonly requestedAtNanos: bigint;
  readonly requestor: ClientInfo | null;
  readonly trigger: TriggerHeaders;
  /** Set only if there was a response. */
  readonly responder: ClientInfo | null;
  readonly answeredAtNanos: bigint | null;
}

/** The metric's JSON; `nowNanos` is when it is written. */
export function latencyMetric(
  id: string,
  nowNanos: bigint,
  { status, description }: LatencyStatus,
  measured: Measured,
): string {
  const { requestor, responder, requestedAtNanos, answeredAtNanos } = measured;
  const requestorRtt = requestor?.rtt ?? 0;
  const responderRtt = responder?.rtt ?? 0;
  const roundTrip = answeredAtNanos === null ? 0 : Number(answeredAtNanos - requestedAtNanos);
  const system =
    answeredAtNanos !== null && responderRtt > 0
      ? Math.max(0, Number(nowNanos - answeredAtNanos))
      : 0;
  return goJson({
    type: "io.nats.server.metric.v1.service_latency",
    id,
    timestamp: goTime(nowNanos),
    status,
    description: omitEmpty(description),
    requestor: requestor ?? undefined,
    responder: responder ?? undefined,
    header: omitEmpty(measured.trigger),
    start: goTime(requestedAtNanos - BigInt(requestorRtt)),
    service: answeredAtNanos === null ? 0 : Math.max(0, roundTrip - responderRtt),
    system,
    total: answeredAtNanos === null ? 0 : requestorRtt + roundTrip + system,
  });
}
