// Translates between the properties of a version 5 message and NATS headers. A user property
// becomes a header of the same name if a header can carry it unchanged, and otherwise travels in
// base64.

import { textOfBytes, utf8Bytes, utf8Length } from "../../base/text.ts";
import type { Publication } from "../packet/client-packets.ts";
import { PacketError, protocolError, reasonCode } from "../packet/codes.ts";
import { isValidString } from "../packet/packet-reader.ts";
import {
  encodeProperty,
  encodeUserProperty,
  noProperties,
  type Properties,
  property,
} from "../packet/properties.ts";
import { ackInboxPrefix, entriesOf, type Message, secondsLeft } from "./message.ts";
import { subjectOfTopic, topicOfSubject } from "./topics.ts";

const header = {
  format: "Nmqtt-Format",
  contentType: "Nmqtt-Content-Type",
  /** The content type in base64, if a header cannot carry it. */
  encodedContentType: "Nmqtt-Content-Type-Base64",
  correlation: "Nmqtt-Correlation",
  /** A user property as "name:value", both in base64. */
  user: "Nmqtt-User",
} as const;

const ownPrefix = "Nmqtt-";
const headerName = /^[!-9;-~]+$/;
const unfitValue = /[\r\n]|^[ \t]|[ \t]$/;
const maxBinaryBytes = 0xffff;

export function toBase64(text: string): string {
  return utf8Bytes(text).toBase64();
}

export function fromBase64(text: string): string | null {
  try {
    return textOfBytes(Uint8Array.fromBase64(text));
  } catch {
    return null;
  }
}

/** Converts a PUBLISH packet or a will. The payload is not copied. Throws PacketError. */
export function messageOf(publication: Publication, topic: string, nowMillis: number): Message {
  const { properties, payload, qos, retain } = publication;
  const subject = subjectOfTopic(topic);
  if (subject === null) {
    throw topic === ""
      ? protocolError("topic cannot be empty")
      : new PacketError(
          reasonCode.invalidTopic,
          "topic contains a wildcard or a control character",
        );
  }
  if (properties === noProperties) {
    return { subject, reply: "", lines: "", payload, qos, retain, expiresAtMillis: 0 };
  }
  const responseTopic = properties.text(property.responseTopic);
  const reply = responseTopic === null ? "" : subjectOfTopic(responseTopic);
  if (reply === null) {
    throw protocolError("invalid response topic");
  }
  const seconds = properties.number(property.messageExpiry);
  const expiresAtMillis = seconds === null ? 0 : Math.round(nowMillis) + seconds * 1000;
  return { subject, reply, lines: linesOf(properties), payload, qos, retain, expiresAtMillis };
}

function linesOf(properties: Properties): string {
  const format = properties.number(property.payloadFormat);
  const contentType = properties.text(property.contentType);
  const correlation = properties.text(property.correlationData);
  let lines = format === null ? "" : line(header.format, String(format));
  if (contentType !== null) {
    lines += unfitValue.test(contentType)
      ? line(header.encodedContentType, toBase64(contentType))
      : line(header.contentType, contentType);
  }
  if (correlation !== null) {
    lines += line(header.correlation, toBase64(correlation));
  }
  for (const [name, value] of properties.user) {
    const isReserved = name.startsWith(ownPrefix) || value.startsWith(ackInboxPrefix);
    const fits = headerName.test(name) && !isReserved && !unfitValue.test(value);
    lines += fits ? line(name, value) : line(header.user, `${toBase64(name)}:${toBase64(value)}`);
  }
  return lines;
}

function line(name: string, value: string): string {
  return `${name}: ${value}\r\n`;
}

/**
 * Encodes a message's properties for a version 5 subscriber. Headers that a packet cannot carry are
 * left out. `correlation` is used if the message has no correlation data.
 */
export function encodedPropertiesOf(
  message: Message,
  nowMillis: number,
  correlation: string | null,
): string {
  const responseTopic = message.reply === "" ? null : topicOfSubject(message.reply);
  const fixed =
    encodeProperty(property.messageExpiry, secondsLeft(message, nowMillis)) +
    encodeProperty(property.responseTopic, responseTopic);
  if (message.lines === "") {
    return fixed + encodeProperty(property.correlationData, correlation);
  }
  const single = new Map<number, number | string | null>([[property.correlationData, correlation]]);
  let user = "";
  for (const [name, value] of entriesOf(message.lines)) {
    if (name === header.user) {
      const [first = null, second = null] = value.split(":", 2).map(fromBase64);
      user += userProperty(first, second);
    } else if (name.startsWith(ownPrefix)) {
      readOwnHeader(name, value, single);
    } else if (!value.startsWith(ackInboxPrefix)) {
      user += userProperty(name, value);
    }
  }
  return fixed + [...single].map(([id, value]) => encodeProperty(id, value)).join("") + user;
}

function userProperty(name: string | null, value: string | null): string {
  return name !== null && value !== null && isValidString(name) && isValidString(value)
    ? encodeUserProperty(name, value)
    : "";
}

function readOwnHeader(
  name: string,
  value: string,
  into: Map<number, number | string | null>,
): void {
  if (name === header.format) {
    into.set(property.payloadFormat, value === "1" ? 1 : 0);
  } else if (name === header.correlation) {
    const data = fromBase64(value);
    into.set(
      property.correlationData,
      data !== null && utf8Length(data) <= maxBinaryBytes ? data : null,
    );
  } else if (name === header.contentType || name === header.encodedContentType) {
    const text = name === header.contentType ? value : fromBase64(value);
    into.set(property.contentType, text !== null && isValidString(text) ? text : null);
  }
}
