// Defines an application message, and its form as a NATS message. The QoS, the retain flag and the
// expiry travel in headers; the other properties of version 5 are kept as header lines, which
// message-properties.ts translates.

import { utf8Length } from "../../base/text.ts";
import { mqttAckPrefix } from "../../subjects/reserved.ts";
import { isValidLiteral } from "../../subjects/subject.ts";
import { type Qos, qosIn } from "../packet/codes.ts";

export interface Message {
  readonly subject: string;
  /** "" if there is none. */
  readonly reply: string;
  /** Header lines, each with its CRLF. */
  readonly lines: string;
  readonly payload: Uint8Array;
  readonly qos: Qos;
  readonly retain: boolean;
  /** Wall time; 0 if the message does not expire. */
  readonly expiresAtMillis: number;
}

/**
 * A message as it was read from NATS. Its payload is a view that the receiver must copy to keep.
 */
export interface ArrivedMessage extends Message {
  /** The session log in which the publisher's server stores the message, or "". */
  readonly log: string;
}

export const header = {
  qos: "Nmqtt-Pub",
  retain: "Nmqtt-Retain",
  expiry: "Nmqtt-Expiry",
  log: "Nmqtt-Log",
  /**
   * The response topic as a subject, if the reply subject is taken by the acknowledgement of a
   * stream.
   */
  reply: "Nmqtt-Reply",
  messageId: "Nats-Msg-Id",
} as const;

/**
 * The prefix of the reply subjects and message ids that the server adds for a capturing stream.
 * MQTT clients see neither.
 */
export const ackInboxPrefix: string = mqttAckPrefix;
/** Ends such a reply subject if the message is repeated for the stream. */
export const repeatSuffix = ".again";

const versionLine = "NATS/1.0\r\n";
/** The header blocks that state only a QoS, by QoS. */
export const plainBlocks: readonly string[] = [0, 1, 2].map(
  (qos) => `${versionLine}${header.qos}:${qos}\r\n\r\n`,
);
const maxExpirySeconds = 0xffffffff;

export function keptMessage({
  subject,
  reply,
  lines,
  payload,
  qos,
  retain,
  expiresAtMillis,
}: Message): Message {
  return { subject, reply, lines, payload: new Uint8Array(payload), qos, retain, expiresAtMillis };
}

export function messageBytes({ subject, reply, lines, payload }: Message): number {
  return utf8Length(subject) + utf8Length(reply) + utf8Length(lines) + payload.length;
}

export function hasExpired(message: Message, nowMillis: number): boolean {
  return message.expiresAtMillis !== 0 && message.expiresAtMillis < nowMillis;
}

/** Returns null if the message does not expire. */
export function secondsLeft(message: Message, nowMillis: number): number | null {
  const seconds = Math.ceil((message.expiresAtMillis - nowMillis) / 1000);
  return message.expiresAtMillis === 0 ? null : Math.min(Math.max(0, seconds), maxExpirySeconds);
}

/** Returns the header block. */
export function headerBlockOf(message: Message, nowMillis: number, log = ""): string {
  const seconds = secondsLeft(message, nowMillis);
  const isPlain = !message.retain && seconds === null && log === "" && message.lines === "";
  return (
    (isPlain ? plainBlocks[message.qos] : undefined) ??
    `${versionLine}${header.qos}:${message.qos}\r\n` +
      (message.retain ? `${header.retain}:1\r\n` : "") +
      (seconds === null ? "" : `${header.expiry}:${seconds}\r\n`) +
      (log === "" ? "" : `${header.log}:${log}\r\n`) +
      `${message.lines}\r\n`
  );
}

/** Splits header lines into names and values. A line without a name is left out. */
export function entriesOf(lines: string): (readonly [name: string, value: string])[] {
  const entries: (readonly [string, string])[] = [];
  for (const line of lines.split("\r\n")) {
    const colon = line.indexOf(":");
    if (colon > 0) {
      entries.push([line.slice(0, colon), line.slice(valueStart(line, colon))]);
    }
  }
  return entries;
}

function valueStart(text: string, colon: number): number {
  let start = colon + 1;
  while (text[start] === " " || text[start] === "\t") {
    start++;
  }
  return start;
}

/** Looks up single headers of a block, which is cheaper than splitting it. */
export class HeaderLookup {
  readonly #block: string;

  constructor(block: string) {
    this.#block = block;
  }

  /** Returns the last value, because JetStream adds its headers after the stored ones. */
  get(name: string): string | undefined {
    const block = this.#block;
    let colon = -1;
    for (let at = block.indexOf(name, 2); at >= 0; at = block.indexOf(name, at + 1)) {
      if (block[at - 1] === "\n" && block[at - 2] === "\r" && block[at + name.length] === ":") {
        colon = at + name.length;
      }
    }
    if (colon < 0) {
      return undefined;
    }
    const end = block.indexOf("\r\n", colon);
    return block.slice(valueStart(block, colon), end < 0 ? block.length : end);
  }
}

/** Reads a NATS message. `block` is its header block, and may be empty or malformed. */
export function arrivedMessage(
  subject: string,
  reply: string,
  block: string,
  payload: Uint8Array,
  nowMillis: number,
): ArrivedMessage {
  const plainQos = block === "" ? 0 : plainBlocks.indexOf(block);
  const message = {
    subject,
    reply: reply.startsWith(ackInboxPrefix) ? "" : reply,
    lines: "",
    payload,
    qos: qosIn(Math.max(plainQos, 0)),
    retain: false,
    expiresAtMillis: 0,
    log: "",
  };
  for (const [name, value] of plainQos < 0
    ? entriesOf(block.slice(block.indexOf("\r\n") + 2))
    : []) {
    if (name !== header.reply) {
      readHeader(message, name, value, nowMillis);
    } else if (reply.startsWith(ackInboxPrefix) && isValidLiteral(value)) {
      // After a service import, only the new reply subject leads back to the publisher's account.
      message.reply = value;
    }
  }
  return message;
}

function readHeader(
  message: { -readonly [Name in keyof ArrivedMessage]: ArrivedMessage[Name] },
  name: string,
  value: string,
  nowMillis: number,
): void {
  switch (name) {
    case header.qos:
      message.qos = /^[012]$/.test(value) ? qosIn(Number(value)) : 0;
      return;
    case header.retain:
      message.retain = value === "1" || value === "true";
      return;
    case header.expiry:
      message.expiresAtMillis = /^\d{1,10}$/.test(value)
        ? Math.round(nowMillis) + Number(value) * 1000
        : 0;
      return;
    case header.log:
      message.log = value;
      return;
    default:
      message.lines += `${name}: ${value}\r\n`;
  }
}
