// Finds the boundaries and kinds of the operations of the NATS client protocol. The fabric
// validates them when their turn comes.

import { textAt } from "../../base/text.ts";
import { ackPrefix } from "../../subjects/reserved.ts";
import { type FrameKind, type Framing, isForConsumer } from "./framing.ts";

/** A longer operation is an ordinary message, whatever its subject. */
export const maxControlBytes = 1024;
export const maxCommandWaitMillis = 1000;
/** max_control_line does not include the verb and the line's end. */
const lineOverheadBytes = 16;
const maxSizeDigits = 9;

const lineFeed = 0x0a;
const carriageReturn = 0x0d;
const dollar = 0x24;
const dot = 0x2e;
const lowerCase = 0x20;
const pullInfix = ".CONSUMER.MSG.NEXT";
const purgeInfix = ".STREAM.PURGE";
const ackVerbs: readonly string[] = ["+ACK", "-NAK", "+WPI", "+TERM", "+NXT"];

export interface FramingLimits {
  readonly maxPayload: number;
  readonly maxControlLine: number;
}

export class ClientFraming implements Framing {
  length = 0;
  kind: FrameKind = "invalid";
  size = -1;
  readonly commandWaitMillis: number = maxCommandWaitMillis;
  /** A PONG would confirm a flush. */
  readonly heartbeat = null;
  readonly #limits: () => FramingLimits;

  constructor(limits: () => FramingLimits) {
    this.#limits = limits;
  }

  read(bytes: Uint8Array, start: number): boolean {
    let lineEnd = start;
    while (lineEnd < bytes.length && bytes[lineEnd] !== lineFeed) {
      lineEnd++;
    }
    this.size = -1;
    this.kind = "invalid";
    if (lineEnd === bytes.length) {
      const isTooLong = lineEnd - start > this.#limits().maxControlLine + lineOverheadBytes;
      this.length = isTooLong ? lineEnd - start : 0;
      return isTooLong;
    }
    this.length = lineEnd + 1 - start;
    const verbStart = hasVerb(bytes, start, "h") ? start + 1 : start;
    if (!hasVerb(bytes, verbStart, "pub")) {
      this.kind = kindOfLine(bytes, start);
      return true;
    }
    return this.#readPublish(bytes, verbStart + "pub".length, lineEnd, verbStart > start);
  }

  #readPublish(bytes: Uint8Array, from: number, lineEnd: number, hasHeaders: boolean): boolean {
    const stop = bytes[lineEnd - 1] === carriageReturn ? lineEnd - 1 : lineEnd;
    const subject = skipSpaces(bytes, from);
    const subjectEnd = tokenEnd(bytes, subject, stop);
    let laterTokens = 0;
    let last = 0;
    let lastEnd = 0;
    for (let at = skipSpaces(bytes, subjectEnd); at < stop; at = skipSpaces(bytes, lastEnd)) {
      last = at;
      lastEnd = tokenEnd(bytes, at, stop);
      laterTokens++;
    }
    const size = readSize(bytes, last, lastEnd);
    const isComplete = lineEnd + size + 3 <= bytes.length;
    if (size < 0 || (!isComplete && size > this.#limits().maxPayload)) {
      return true;
    }
    this.size = size;
    this.length += size + 2;
    const hasReply = laterTokens > (hasHeaders ? 2 : 1);
    this.kind = hasReply ? kindOfRequest(bytes, subject, subjectEnd) : "message";
    if (bytes[subject] === dollar && isConsumerReply(bytes, subject)) {
      const isPlain = !hasHeaders && (size === 0 || hasAckVerb(bytes, lineEnd + 1));
      this.kind = isPlain ? "control" : "countedControl";
    }
    if (this.length > maxControlBytes && isForConsumer(this.kind)) {
      this.kind = "message";
    }
    return isComplete;
  }
}

/** The parts of a publish. */
export interface PublishParts {
  readonly subject: string;
  readonly reply: string;
  readonly body: Uint8Array;
}

/** `bytes` begins with a complete PUB or HPUB. */
export function partsOfPublish(bytes: Uint8Array): PublishParts {
  const payload = bytes.indexOf(lineFeed) + 1;
  const [verb, subject = "", ...rest] = textAt(bytes, 0, payload)
    .split(/[ \t\r\n]/)
    .filter((token) => token !== "");
  const size = Number(rest.pop());
  const headerLength = verb?.length === "HPUB".length ? Number(rest.pop()) : 0;
  return {
    subject,
    reply: rest[0] ?? "",
    body: bytes.subarray(payload + headerLength, payload + size),
  };
}

function kindOfLine(bytes: Uint8Array, start: number): FrameKind {
  if (hasVerb(bytes, start, "sub") || hasVerb(bytes, start, "unsub")) {
    return "command";
  }
  if (hasVerb(bytes, start, "ping")) {
    return "ping";
  }
  return hasVerb(bytes, start, "pong") ? "response" : "barrier";
}

/** API subjects are recognised by their end, because a domain or an import changes their prefix. */
function kindOfRequest(bytes: Uint8Array, start: number, end: number): FrameKind {
  if (hasText(bytes, start, "$O.")) {
    return "upload";
  }
  const lastDot = dotBefore(bytes, start, end);
  const purgeAt = lastDot - purgeInfix.length;
  if (purgeAt > start && hasText(bytes, lastDot, ".OBJ_") && hasText(bytes, purgeAt, purgeInfix)) {
    return "purge";
  }
  const pullAt = dotBefore(bytes, start, lastDot) - pullInfix.length;
  if (pullAt <= start || !hasText(bytes, pullAt, pullInfix)) {
    return "request";
  }
  // Only `$JS.API` and `$JS.<domain>.API` cannot be the beginning of an application's subject or
  // key.
  const apiAt = pullAt - ".API".length;
  const isApi =
    hasText(bytes, start, "$JS.") &&
    hasText(bytes, apiAt, ".API") &&
    dotBefore(bytes, start, apiAt) <= start + "$JS".length;
  return isApi ? "pull" : "countedPull";
}

function isConsumerReply(bytes: Uint8Array, subject: number): boolean {
  return (
    hasText(bytes, subject, ackPrefix) ||
    hasText(bytes, subject, "$JS.FC.") ||
    hasText(bytes, subject, "$JS.SNAPSHOT.ACK.")
  );
}

function hasAckVerb(bytes: Uint8Array, start: number): boolean {
  for (const verb of ackVerbs) {
    if (hasText(bytes, start, verb)) {
      return true;
    }
  }
  return false;
}

export function hasText(bytes: Uint8Array, start: number, text: string, caseBit = 0): boolean {
  for (let at = 0; at < text.length; at++) {
    if (((bytes[start + at] ?? 0) | caseBit) !== text.charCodeAt(at)) {
      return false;
    }
  }
  return true;
}

function hasVerb(bytes: Uint8Array, start: number, verb: string): boolean {
  return hasText(bytes, start, verb, lowerCase);
}

/** Returns at most `start` if there is none. */
function dotBefore(bytes: Uint8Array, start: number, end: number): number {
  let at = end - 1;
  while (at > start && bytes[at] !== dot) {
    at--;
  }
  return at;
}

function isSpace(byte: number | undefined): boolean {
  return byte === 0x20 || byte === 0x09;
}

function skipSpaces(bytes: Uint8Array, start: number): number {
  let at = start;
  while (isSpace(bytes[at])) {
    at++;
  }
  return at;
}

function tokenEnd(bytes: Uint8Array, start: number, stop: number): number {
  let at = start;
  while (at < stop && !isSpace(bytes[at])) {
    at++;
  }
  return at;
}

/** Returns -1 if the fabric would not accept the text as a size. */
export function readSize(bytes: Uint8Array, start: number, end: number): number {
  let size = end > start && end - start <= maxSizeDigits ? 0 : -1;
  for (let at = start; at < end && size >= 0; at++) {
    const digit = (bytes[at] ?? 0) - 0x30;
    size = digit >= 0 && digit <= 9 ? size * 10 + digit : -1;
  }
  return size;
}

/** `bytes` consists of complete publishes. */
export function* publishesIn(bytes: Uint8Array, framing: Framing): Generator<PublishParts> {
  let at = 0;
  while (at < bytes.length && framing.read(bytes, at)) {
    const parts = partsOfPublish(bytes.subarray(at));
    at += framing.length;
    yield parts;
  }
}
