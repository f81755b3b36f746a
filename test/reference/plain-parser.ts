// Parses client input, a string with one character per byte, into control lines. It is stateless:
// each call receives all unconsumed input, starting at the beginning of an operation.

import { type ParseError, parseError } from "../../src/wasm/fabric-ops.ts";

/** These verbs must be followed by a space or a tab. */
const verbsWithSpace = ["PUB", "HPUB", "SUB", "UNSUB", "-ERR"] as const;
/** For these verbs, the rest of the line is the argument. */
const verbsWithText = ["CONNECT", "INFO"] as const;
/** For these verbs, the rest of the line is ignored. */
const verbsAlone = ["PING", "PONG", "+OK"] as const;

export type Verb =
  (typeof verbsWithSpace)[number] | (typeof verbsWithText)[number] | (typeof verbsAlone)[number];

const verbs: readonly Verb[] = [...verbsWithSpace, ...verbsWithText, ...verbsAlone];

export type Line =
  | { readonly kind: "incomplete" }
  | { readonly kind: "broken"; readonly error: ParseError }
  | {
      readonly kind: "line";
      readonly verb: Verb;
      readonly argument: string;
      /** The length of the line in bytes, including its terminator. */
      readonly length: number;
    };

const incomplete: Line = { kind: "incomplete" };

function broken(error: ParseError): Line {
  return { kind: "broken", error };
}

/** Converts only ASCII letters, because the Unicode rules would turn one 8-bit letter into two. */
function upperCase(text: string): string {
  return text.replace(/[a-z]/g, (letter) => letter.toUpperCase());
}

/**
 * Returns the verb at the start of the input, "incomplete" if more input may complete one, or null
 * otherwise.
 */
function readVerb(input: string): Verb | "incomplete" | null {
  for (const verb of verbs) {
    if (upperCase(input.slice(0, verb.length)) === verb) {
      return verb;
    }
  }
  const start = upperCase(input.slice(0, 7));
  return verbs.some((verb) => verb.startsWith(start)) ? "incomplete" : null;
}

function isWhitespace(character: string): boolean {
  return character === " " || character === "\t";
}

function includes<T extends string>(list: readonly T[], value: string): value is T {
  return (list as readonly string[]).includes(value);
}

/** A line ends at \n; one \r right before it does not belong to the argument. */
export function readLine(input: string, maxControlLine: number): Line {
  const verb = readVerb(input);
  if (verb === "incomplete") {
    return incomplete;
  }
  if (verb === null) {
    return broken(parseError.unknownOperation);
  }
  const lineEnd = input.indexOf("\n");
  if (includes(verbsAlone, verb)) {
    return lineEnd < 0 ? incomplete : { kind: "line", verb, argument: "", length: lineEnd + 1 };
  }
  if (includes(verbsWithSpace, verb) && input.length > verb.length) {
    if (!isWhitespace(input.charAt(verb.length))) {
      return broken(parseError.unknownOperation);
    }
  }
  let start = verb.length;
  while (isWhitespace(input.charAt(start))) {
    start += 1;
  }
  const text = lineEnd < 0 ? input.slice(start) : input.slice(start, lineEnd);
  const argument = text.endsWith("\r") ? text.slice(0, -1) : text;
  if (argument.length > maxControlLine) {
    return broken(parseError.controlLineTooLong);
  }
  return lineEnd < 0 ? incomplete : { kind: "line", verb, argument, length: lineEnd + 1 };
}

/**
 * A lone carriage return separates the arguments of SUB and UNSUB, but not those of PUB and HPUB,
 * as in nats-server.
 */
const separators = { publish: /[ \t]+/, subscribe: /[ \t\r]+/ } as const;

function splitArguments(argument: string, kind: keyof typeof separators): string[] {
  return argument.split(separators[kind]).filter((part) => part !== "");
}

/** Parses one to nine decimal digits. Returns -1 for anything else. */
export function readSize(text: string): number {
  return /^[0-9]{1,9}$/.test(text) ? Number(text) : -1;
}

/** A parsed control line of PUB or HPUB. */
export interface PublishLine {
  readonly subject: string;
  readonly reply: string;
  /** 0 without a header block. */
  readonly headerLength: number;
  /** The total size of the header block and the body. */
  readonly size: number;
  /**
   * The sizes as written. Outgoing frames repeat them, including leading zeros, as nats-server
   * does.
   */
  readonly headerText: string;
  readonly sizeText: string;
}

export function readPublishLine(argument: string, hasHeaders: boolean): PublishLine | ParseError {
  const parts = splitArguments(argument, "publish");
  const sizeText = parts.pop() ?? "";
  const headerText = hasHeaders ? (parts.pop() ?? "") : "0";
  const [subject, reply, tooMany] = parts;
  if (subject === undefined || tooMany !== undefined) {
    return parseError.badArguments;
  }
  const size = readSize(sizeText);
  const headerLength = readSize(headerText);
  if (size < 0 || headerLength < 0) {
    return parseError.badArguments;
  }
  if (headerLength > size) {
    return parseError.badHeaders;
  }
  return { subject, reply: reply ?? "", headerLength, size, headerText, sizeText };
}

export interface SubscribeLine {
  readonly subject: string;
  readonly queue: string;
  readonly sid: string;
}

export function readSubscribeLine(argument: string): SubscribeLine | null {
  const parts = splitArguments(argument, "subscribe");
  const sid = parts.pop();
  const [subject, queue, tooMany] = parts;
  if (sid === undefined || subject === undefined || tooMany !== undefined) {
    return null;
  }
  return { subject, queue: queue ?? "", sid };
}

export interface UnsubscribeLine {
  readonly sid: string;
  /**
   * The message limit. If it is 0 or unparsable, the subscription is removed at once, as in
   * nats-server.
   */
  readonly max: number;
}

export function readUnsubscribeLine(argument: string): UnsubscribeLine | null {
  const [sid, maxText, tooMany] = splitArguments(argument, "subscribe");
  if (sid === undefined || tooMany !== undefined) {
    return null;
  }
  return { sid, max: maxText === undefined ? 0 : Math.max(0, readSize(maxText)) };
}
