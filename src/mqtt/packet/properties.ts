// Reads and writes the properties of version 5 packets. An encoded property is a string whose
// bytes (base/text.ts) are those of the packet.

import { byteCharacter, utf8Length } from "../../base/text.ts";
import { malformed, PacketError, protocolError, reasonCode } from "./codes.ts";
import type { PacketReader } from "./packet-reader.ts";

export const property = {
  payloadFormat: 0x01,
  messageExpiry: 0x02,
  contentType: 0x03,
  responseTopic: 0x08,
  correlationData: 0x09,
  subscriptionId: 0x0b,
  sessionExpiry: 0x11,
  assignedClientId: 0x12,
  serverKeepalive: 0x13,
  authenticationMethod: 0x15,
  authenticationData: 0x16,
  requestProblemInformation: 0x17,
  willDelay: 0x18,
  requestResponseInformation: 0x19,
  serverReference: 0x1c,
  reasonString: 0x1f,
  receiveMaximum: 0x21,
  topicAliasMaximum: 0x22,
  topicAlias: 0x23,
  maximumQos: 0x24,
  retainAvailable: 0x25,
  user: 0x26,
  maximumPacketSize: 0x27,
} as const;

type Form = "flag" | "twoBytes" | "fourBytes" | "variable" | "string" | "binary";

const forms: Readonly<Record<number, Form>> = {
  [property.payloadFormat]: "flag",
  [property.messageExpiry]: "fourBytes",
  [property.contentType]: "string",
  [property.responseTopic]: "string",
  [property.correlationData]: "binary",
  [property.subscriptionId]: "variable",
  [property.sessionExpiry]: "fourBytes",
  [property.assignedClientId]: "string",
  [property.serverKeepalive]: "twoBytes",
  [property.authenticationMethod]: "string",
  [property.authenticationData]: "binary",
  [property.requestProblemInformation]: "flag",
  [property.willDelay]: "fourBytes",
  [property.requestResponseInformation]: "flag",
  [property.serverReference]: "string",
  [property.reasonString]: "string",
  [property.receiveMaximum]: "twoBytes",
  [property.topicAliasMaximum]: "twoBytes",
  [property.topicAlias]: "twoBytes",
  [property.maximumQos]: "flag",
  [property.retainAvailable]: "flag",
  [property.maximumPacketSize]: "fourBytes",
};

const neverZero: readonly number[] = [
  property.subscriptionId,
  property.receiveMaximum,
  property.maximumPacketSize,
  property.topicAlias,
];

/** The properties of one packet. */
export class Properties {
  readonly values: Map<number, number | string> = new Map();
  /** The user properties, in order. */
  readonly user: (readonly [name: string, value: string])[] = [];

  number(id: number): number | null {
    const value = this.values.get(id);
    return typeof value === "number" ? value : null;
  }

  text(id: number): string | null {
    const value = this.values.get(id);
    return typeof value === "string" ? value : null;
  }
}

/** Shared by all packets without properties, and never changed. */
export const noProperties: Properties = new Properties();

/** User properties are allowed in every packet, the others only if they are in `allowed`. */
export function readProperties(reader: PacketReader, allowed: readonly number[]): Properties {
  const length = reader.variableInteger();
  if (length === 0) {
    return noProperties;
  }
  const after = reader.remaining - length;
  const properties = new Properties();
  while (reader.remaining > after) {
    const id = reader.variableInteger();
    if (id === property.user) {
      properties.user.push([reader.string(), reader.string()]);
    } else if (!allowed.includes(id)) {
      const isIdentifier = id === property.subscriptionId;
      throw (isIdentifier ? protocolError : malformed)(
        `property ${id} is not allowed in this packet`,
      );
    } else if (properties.values.has(id)) {
      throw protocolError(`property ${id} is repeated`);
    } else {
      properties.values.set(id, checked(id, readValue(reader, forms[id])));
    }
  }
  if (reader.remaining !== after) {
    throw malformed("a property ends after the property length");
  }
  return properties;
}

function readValue(reader: PacketReader, form: Form | undefined): number | string {
  switch (form) {
    case "flag":
      return reader.byte();
    case "twoBytes":
      return reader.twoBytes();
    case "fourBytes":
      return reader.fourBytes();
    case "variable":
      return reader.variableInteger();
    case "string":
      return reader.string();
    default:
      return reader.binary();
  }
}

function checked(id: number, value: number | string): number | string {
  if (value === 0 ? neverZero.includes(id) : forms[id] === "flag" && value !== 1) {
    const code =
      id === property.topicAlias ? reasonCode.invalidTopicAlias : reasonCode.protocolError;
    throw new PacketError(code, `property ${id} cannot be ${value}`);
  }
  return value;
}

export function twoBytes(value: number): string {
  return byteCharacter((value >>> 8) & 0xff) + byteCharacter(value & 0xff);
}

export function variableInteger(value: number): string {
  return value < 0x80
    ? byteCharacter(value)
    : byteCharacter((value & 0x7f) | 0x80) + variableInteger(value >>> 7);
}

function withLength(text: string): string {
  return twoBytes(utf8Length(text)) + text;
}

/** Encodes one property. A null value is omitted. */
export function encodeProperty(id: number, value: number | string | null): string {
  if (value === null) {
    return "";
  }
  const name = byteCharacter(id);
  if (typeof value === "string") {
    return name + withLength(value);
  }
  switch (forms[id]) {
    case "flag":
      return name + byteCharacter(value);
    case "twoBytes":
      return name + twoBytes(value);
    case "fourBytes":
      return name + twoBytes(value >>> 16) + twoBytes(value);
    default:
      return name + variableInteger(value);
  }
}

export function encodeUserProperty(name: string, value: string): string {
  return byteCharacter(property.user) + withLength(name) + withLength(value);
}
