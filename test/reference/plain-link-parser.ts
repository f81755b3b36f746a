// Parses the protocol of links into messages with their payloads. Other lines are returned
// unchanged.

import { type LinkOptions, linkKind } from "../../src/wasm/fabric-links.ts";
import { type ParseError, parseError } from "../../src/wasm/fabric-ops.ts";

export interface RoutedMessage {
  readonly cluster: string;
  /** The account name. "" means the link's own account. */
  readonly account: string;
  readonly subject: string;
  readonly reply: string;
  readonly queues: readonly string[];
  readonly headers: string;
  readonly body: string;
}

export type LinkOp =
  | { readonly kind: "incomplete" }
  | { readonly kind: "early" }
  | { readonly kind: "broken"; readonly error: ParseError }
  | { readonly kind: "line"; readonly text: string; readonly length: number }
  | { readonly kind: "message"; readonly message: RoutedMessage; readonly length: number };

interface Limits {
  readonly connected: boolean;
  readonly maxControlLine: number;
  readonly maxPayload: number;
}

const maxEnvelopeBytes = 8192;
const maxMqttBatchBytes = 1024 * 1024;
const incomplete: LinkOp = { kind: "incomplete" };
const broken = (error: ParseError): LinkOp => ({ kind: "broken", error });

/** Parses the operation at the start of the input. */
export function readLinkOp(input: string, link: LinkOptions, limits: Limits): LinkOp {
  const end = input.indexOf("\n");
  const text = (end < 0 ? input : input.slice(0, end)).replace(/\r$/, "");
  if (text.length > limits.maxControlLine) {
    return broken(parseError.controlLineTooLong);
  }
  if (end < 0) {
    return incomplete;
  }
  const verb = /^([RLH])MSG[ \t]/i.exec(text)?.[1]?.toUpperCase();
  if (verb === undefined) {
    return { kind: "line", text, length: end + 1 };
  }
  if (!limits.connected) {
    return { kind: "early" };
  }
  const isRouted = link.kind === linkKind.route || link.kind === linkKind.gateway;
  if ((verb === "R" && !isRouted) || (verb === "L" && link.kind === linkKind.gateway)) {
    return broken(parseError.unknownOperation);
  }
  const words = text.slice(5).split(/[ \t]+/);
  const line = readWords(
    words.filter((word) => word !== ""),
    link,
    verb,
  );
  if (line === null) {
    return broken(parseError.badArguments);
  }
  return withPayload(line, input, end + 1, limits.maxPayload, !isRouted);
}

interface MessageLine extends Omit<RoutedMessage, "headers" | "body"> {
  readonly headerLength: number;
  readonly size: number;
}

function readWords(words: string[], link: LinkOptions, verb: string): MessageLine | null {
  const namesCluster = verb === "L" && link.kind === linkKind.route;
  const size = words.pop();
  const headerLength = verb === "H" || namesCluster ? words.pop() : "0";
  const cluster = namesCluster ? words.shift() : "";
  const account = link.namesAccount ? words.shift() : "";
  const subject = words.shift();
  const isNumber = (word: string | undefined): word is string => /^\d{1,9}$/.test(word ?? "");
  if (
    !isNumber(size) ||
    !isNumber(headerLength) ||
    cluster === undefined ||
    account === undefined ||
    subject === undefined
  ) {
    return null;
  }
  const parsed = { cluster, account, subject, headerLength: +headerLength, size: +size };
  const [mark, ...rest] = words;
  if (mark === "|") {
    return { ...parsed, reply: "", queues: rest };
  }
  if (mark === "+") {
    const [reply, ...queues] = rest;
    return reply === undefined ? null : { ...parsed, reply, queues };
  }
  return rest.length > 0 ? null : { ...parsed, reply: mark ?? "", queues: [] };
}

function withPayload(
  line: MessageLine,
  input: string,
  start: number,
  max: number,
  isLeafnode: boolean,
): LinkOp {
  const { headerLength, size, ...parsed } = line;
  if (headerLength > size) {
    return broken(parseError.badHeaders);
  }
  const mayBeEnveloped =
    headerLength > 0
      ? size - headerLength <= max && size <= max + maxEnvelopeBytes
      : size <= max + Math.floor(max / 3) + maxEnvelopeBytes;
  const isMqttRecord =
    isLeafnode && line.subject.startsWith("$MQTT.") && size <= 2 * max + maxMqttBatchBytes;
  const isOverLimit = size > max && !isMqttRecord;
  if (isOverLimit && !(isLeafnode && mayBeEnveloped)) {
    return broken(parseError.payloadTooLarge);
  }
  const payload = input.slice(start, start + size);
  const end = input.slice(start + size, start + size + 2);
  if (end === "" || end === "\r") {
    return incomplete;
  }
  if (end !== "\r\n") {
    return broken(parseError.unknownOperation);
  }
  const parts = { headers: payload.slice(0, headerLength), body: payload.slice(headerLength) };
  const isEnveloped =
    headerLength > 0
      ? /\nNats-(?:Stream|Request-Info:)/.test(parts.headers)
      : payload.startsWith('{"type":"io.nats.jetstream.');
  if (isOverLimit && !isEnveloped) {
    return broken(parseError.payloadTooLarge);
  }
  return { kind: "message", message: { ...parsed, ...parts }, length: start + size + 2 };
}

/** A parsed interest update (RS+, RS-, LS+ or LS-). */
export interface ParsedInterest {
  readonly isWanted: boolean;
  readonly cluster: string;
  /** The account name. "" means the link's own account. */
  readonly account: string;
  readonly subject: string;
  readonly queue: string;
  readonly weight: number;
}

/** Returns null if the line is not an interest update, and an error code if it is malformed. */
export function readInterest(text: string, link: LinkOptions): ParsedInterest | ParseError | null {
  const [, letter, sign] = /^([RL])S([+-])[ \t]./is.exec(text) ?? [];
  if (letter === undefined) {
    return null;
  }
  const isRouted = link.kind === linkKind.route || link.kind === linkKind.gateway;
  const isOfLeaf = letter.toUpperCase() === "L";
  if (isOfLeaf ? link.kind === linkKind.gateway : !isRouted) {
    return parseError.unknownOperation;
  }
  const isWanted = sign === "+";
  const words = text.slice(4).split(/[ \t]+/);
  const rest = words.filter((word) => word !== "");
  const cluster = isOfLeaf && isRouted ? rest.shift() : "";
  const account = link.namesAccount ? rest.shift() : "";
  const [subject, queue = "", weight = "1", ...others] = rest;
  const isTooLong = others.length > 0 || (!isWanted && rest.length > 2);
  if (cluster === undefined || account === undefined || subject === undefined || isTooLong) {
    return parseError.badArguments;
  }
  if (!/^\d{1,9}$/.test(weight)) {
    return parseError.badArguments;
  }
  return { isWanted, cluster, account, subject, queue, weight: Number(weight) };
}
