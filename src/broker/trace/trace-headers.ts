// Parses the message tracing headers (ADR-41) in the same way as nats-server. The caller decides
// whether to grant the request.

import { compareText, textOfBytes } from "../../base/text.ts";
import { trim } from "../../base/trim.ts";

export const traceDestination = "Nats-Trace-Dest";
/**
 * The destination value that disables tracing here and on later hops. It is not a valid subject.
 */
export const tracingDisabled = "trace disabled";

const versionLine = "NATS/1.0\r\n";
/** The path that a message took: the number of the link at each server, separated by dots. */
export const traceHop = "Nats-Trace-Hop";

export const traceOnly = "Nats-Trace-Only";
const originAccount = "Nats-Trace-Origin-Account";
const acceptEncoding = "Accept-Encoding";
const traceParent = /^traceparent$/i;
const lineEnd = "\r\n";
const yes = /^(?:1|true|on)$/i;
const flagBits = /^\+?([0-9a-f]{1,2})$/i;
const largestFlags = 0x7f;

export interface TraceRequest {
  /**
   * Null if a traceparent header triggered the trace, in which case the account's destination
   * applies.
   */
  readonly destination: string | null;
  /** The message itself is not to be delivered. */
  readonly isOnly: boolean;
  /** The hop header set by the previous server, or "". */
  readonly hop: string;
  /** A header that older servers set and that is no longer allowed; "" if absent. */
  readonly originAccount: string;
  /** The accepted encodings of the trace, in lower case, or "". */
  readonly encodings: string;
  /** All headers, as the trace shows them. */
  readonly headers: Readonly<Record<string, readonly string[]>>;
}

type Lines = readonly (readonly [key: string, value: string])[];

/** Returns null if the message requests no trace. */
export function readTraceRequest(block: Uint8Array): TraceRequest | null {
  const lines = linesOf(textOfBytes(block));
  const destination = firstOf(lines, traceDestination);
  if (destination === tracingDisabled || (destination === "" && !lines.some(isSampledElsewhere))) {
    return null;
  }
  return {
    destination: destination === "" ? null : destination,
    isOnly: destination !== "" && yes.test(firstOf(lines, traceOnly)),
    hop: firstOf(lines, traceHop),
    originAccount: firstOf(lines, originAccount),
    encodings: firstOf(lines, acceptEncoding).toLowerCase(),
    headers: readableHeaders(lines),
  };
}

/**
 * A line without a colon becomes part of the next key. A line with an empty key or value is
 * skipped.
 */
function linesOf(block: string): Lines {
  const lines: (readonly [string, string])[] = [];
  let at = block.startsWith(versionLine) ? versionLine.length : block.length;
  while (at < block.length) {
    const colon = block.indexOf(":", at);
    const end = colon < 0 ? -1 : block.indexOf(lineEnd, afterWhitespace(block, colon + 1));
    if (end < 0) {
      break;
    }
    const key = block.slice(at, colon);
    const value = trim(block.slice(colon + 1, end), " \t");
    if (key !== "" && value !== "") {
      lines.push([key, value]);
    }
    at = end + lineEnd.length;
  }
  return lines;
}

/** Sorts the keys, as Go's encoder does. The result has no prototype, so that any key is valid. */
function readableHeaders(lines: Lines): Readonly<Record<string, readonly string[]>> {
  const headers: Record<string, string[]> = Object.create(null);
  const sorted = lines.length > 1 ? lines.toSorted((a, b) => compareText(a[0], b[0])) : lines;
  for (const line of sorted) {
    const values = headers[line[0]] ?? [];
    values.push(line[1]);
    headers[line[0]] = values;
  }
  return headers;
}

function afterWhitespace(text: string, start: number): number {
  let at = start;
  while (text[at] === " " || text[at] === "\t") {
    at += 1;
  }
  return at;
}

function firstOf(lines: Lines, wanted: string): string {
  for (const line of lines) {
    if (line[0] === wanted) {
      return line[1];
    }
  }
  return "";
}

/**
 * The format is version-trace-parent-flags, and the lowest flag bit means sampled. nats-server
 * parses the flags as a signed byte.
 */
function isSampledElsewhere([key, value]: Lines[number]): boolean {
  if (!traceParent.test(key)) {
    return false;
  }
  const parts = value.split("-");
  const flags = parts[3] ?? "";
  const digits = parts.length === 4 && flags.length === 2 ? flagBits.exec(flags)?.[1] : undefined;
  const bits = Number.parseInt(digits ?? "0", 16);
  return bits <= largestFlags && bits % 2 === 1;
}
