// Decodes and validates the packets that a client sends. Each function reads one whole packet, or
// throws PacketError.

import {
  malformed,
  PacketError,
  packetType,
  protocolError,
  type Qos,
  qosIn,
  reasonCode,
  type Version,
} from "./codes.ts";
import { isValidString, type PacketReader } from "./packet-reader.ts";
import { noProperties, type Properties, property, readProperties } from "./properties.ts";

/** A PUBLISH packet or a will. */
export interface Publication {
  readonly topic: string;
  readonly qos: Qos;
  readonly retain: boolean;
  readonly properties: Properties;
  /** A view of the input. */
  readonly payload: Uint8Array;
}

export interface Publish extends Publication {
  /** 0 for QoS 0. */
  readonly packetId: number;
}

export interface Connect {
  readonly cleanStart: boolean;
  readonly keepaliveSeconds: number;
  readonly properties: Properties;
  readonly clientId: string;
  readonly will: Publication | null;
  readonly user: string | null;
  readonly password: string;
}

export interface Subscribe {
  readonly packetId: number;
  /** The subscription identifier, or 0. */
  readonly id: number;
  /** `options` is the byte that follows the filter. */
  readonly filters: readonly { readonly filter: string; readonly options: number }[];
}

export const subscriptionOption = {
  noLocal: 0x04,
  retainAsPublished: 0x08,
  retainHandlingShift: 4,
} as const;

const connectFlag = {
  reserved: 0x01,
  cleanStart: 0x02,
  will: 0x04,
  willRetain: 0x20,
  password: 0x40,
  user: 0x80,
} as const;
const willFlags = 0x38;
const duplicateFlag = 0x08;
const bridgeFlag = 0x80;

const ofMessages = [
  property.payloadFormat,
  property.messageExpiry,
  property.contentType,
  property.responseTopic,
  property.correlationData,
];
const ofPublish = [...ofMessages, property.topicAlias];
const ofWill = [...ofMessages, property.willDelay];
const ofConnect = [
  property.sessionExpiry,
  property.receiveMaximum,
  property.maximumPacketSize,
  property.topicAliasMaximum,
  property.requestResponseInformation,
  property.requestProblemInformation,
  property.authenticationMethod,
  property.authenticationData,
];
const ofAcknowledgement = [property.reasonString];
const ofDisconnect = [property.sessionExpiry, property.reasonString, property.serverReference];

const publishResults = [0x00, 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99];
const releaseResults = [0x00, 0x92];

/**
 * Checks that a client may send this type of packet after CONNECT. AUTH is not among them without
 * enhanced authentication.
 */
export function checkClientType(type: number): void {
  if (type === packetType.connect) {
    throw protocolError("received a second CONNECT packet");
  }
  const isServers =
    type === packetType.suback || type === packetType.unsuback || type === packetType.pingresp;
  if (type < packetType.publish || type > packetType.disconnect || isServers) {
    throw protocolError(`received unexpected packet type ${type}`);
  }
}

/**
 * Checks the flags in the first byte of any packet but PUBLISH. In MQTT 3.1, a repeated packet has
 * the DUP flag.
 */
export function checkFlags(first: number, isLegacy = false): void {
  const type = first >> 4;
  const isTwo =
    type === packetType.pubrel || type === packetType.subscribe || type === packetType.unsubscribe;
  if ((first & (isLegacy && isTwo ? 0x07 : 0x0f)) !== (isTwo ? 2 : 0)) {
    throw malformed(`invalid flags for packet type ${type}`);
  }
}

function propertiesOf(
  reader: PacketReader,
  version: Version,
  allowed: readonly number[],
): Properties {
  return version === 5 ? readProperties(reader, allowed) : noProperties;
}

export interface Protocol {
  readonly version: Version;
  /** MQTT 3.1, which is served like 3.1.1. */
  readonly isLegacy: boolean;
  /**
   * The client is a broker that asks, in Mosquitto's way, for retain flags and for no echo of its
   * own messages.
   */
  readonly isBridge: boolean;
}

/** Reads the beginning of CONNECT. Returns null for a protocol level that is not supported. */
export function readProtocol(reader: PacketReader): Protocol | null {
  const name = reader.binary();
  const isLegacy = name === "MQIsdp";
  if (name !== "MQTT" && !isLegacy) {
    throw malformed('expected connect packet with protocol name "MQTT"');
  }
  const level = reader.byte();
  if (level === 5 && !isLegacy) {
    return { version: 5, isLegacy, isBridge: false };
  }
  return (level & ~bridgeFlag) === (isLegacy ? 3 : 4)
    ? { version: 4, isLegacy, isBridge: level >= bridgeFlag }
    : null;
}

/** Reads the rest of CONNECT. */
export function readConnect(reader: PacketReader, version: Version): Connect {
  const flags = reader.byte();
  const has = (flag: number): boolean => (flags & flag) !== 0;
  const willQos = (flags >> 3) & 3;
  if (has(connectFlag.reserved) || willQos === 3 || (!has(connectFlag.will) && has(willFlags))) {
    throw malformed("invalid connect flags");
  }
  if (version === 4 && has(connectFlag.password) && !has(connectFlag.user)) {
    throw malformed("password flag set but username flag is not");
  }
  const keepaliveSeconds = reader.twoBytes();
  const properties = propertiesOf(reader, version, ofConnect);
  const clientId = readNamed(reader, version, reasonCode.invalidClientId);
  const will = has(connectFlag.will)
    ? {
        properties: propertiesOf(reader, version, ofWill),
        topic: reader.string(),
        payload: reader.view(reader.twoBytes()),
        qos: qosIn(willQos),
        retain: has(connectFlag.willRetain),
      }
    : null;
  const user = has(connectFlag.user) ? readNamed(reader, version, reasonCode.badCredentials) : null;
  const password = has(connectFlag.password) ? reader.binary() : "";
  reader.end();
  if (properties.text(property.authenticationMethod) !== null) {
    throw new PacketError(
      reasonCode.badAuthenticationMethod,
      "enhanced authentication is not supported",
    );
  }
  if (properties.text(property.authenticationData) !== null) {
    throw protocolError("authentication data without a method");
  }
  return {
    cleanStart: has(connectFlag.cleanStart),
    keepaliveSeconds,
    properties,
    clientId,
    will,
    user,
    password,
  };
}

/**
 * Reads a client identifier or user name. As in nats-server, the return code for 3.1.1 shows which
 * of them is not valid UTF-8.
 */
function readNamed(reader: PacketReader, version: Version, code: PacketError["code"]): string {
  const text = version === 5 ? reader.string() : reader.binary();
  if (!isValidString(text)) {
    throw new PacketError(code, "client identifier or user name is not valid UTF-8");
  }
  return text;
}

export function readPublish(reader: PacketReader, version: Version): Publish {
  const { first } = reader;
  const qos = qosIn(first >> 1);
  if ((first & 6) === 6 || (qos === 0 && (first & duplicateFlag) !== 0)) {
    throw malformed("invalid flags for PUBLISH");
  }
  const topic = reader.string();
  const packetId = qos === 0 ? 0 : reader.packetId();
  const properties = propertiesOf(reader, version, ofPublish);
  return {
    topic,
    qos,
    retain: (first & 1) === 1,
    properties,
    payload: reader.view(reader.remaining),
    packetId,
  };
}

/**
 * Reads the rest of PUBACK, PUBREC, PUBREL or PUBCOMP after the packet identifier, and returns the
 * reason code.
 */
export function readResult(reader: PacketReader, version: Version): number {
  const code = version === 5 && reader.remaining > 0 ? reader.byte() : reasonCode.success;
  if (version === 5 && reader.remaining > 0) {
    readProperties(reader, ofAcknowledgement);
  }
  reader.end();
  if (!(reader.first >> 4 <= packetType.pubrec ? publishResults : releaseResults).includes(code)) {
    throw protocolError(`invalid reason code ${code}`);
  }
  return code;
}

export function readSubscribe(reader: PacketReader, version: Version): Subscribe {
  const packetId = reader.packetId();
  const id =
    propertiesOf(reader, version, [property.subscriptionId]).number(property.subscriptionId) ?? 0;
  const filters: { filter: string; options: number }[] = [];
  do {
    const filter = readFilter(reader);
    const options = reader.byte();
    if (options > (version === 5 ? 0x3f : 2)) {
      throw malformed("reserved subscription options are set");
    }
    if ((options & 3) === 3 || options >> subscriptionOption.retainHandlingShift === 3) {
      throw protocolError("invalid subscription options");
    }
    if ((options & subscriptionOption.noLocal) !== 0 && filter.startsWith("$share/")) {
      throw protocolError("No Local is not allowed on a shared subscription");
    }
    filters.push({ filter, options });
  } while (reader.remaining > 0);
  return { packetId, id, filters };
}

export function readUnsubscribe(
  reader: PacketReader,
  version: Version,
): { readonly packetId: number; readonly filters: readonly string[] } {
  const packetId = reader.packetId();
  propertiesOf(reader, version, []);
  const filters: string[] = [];
  do {
    filters.push(readFilter(reader));
  } while (reader.remaining > 0);
  return { packetId, filters };
}

function readFilter(reader: PacketReader): string {
  const filter = reader.string();
  if (filter === "") {
    throw malformed("topic filter cannot be empty");
  }
  return filter;
}

export function readDisconnect(
  reader: PacketReader,
  version: Version,
): { readonly code: number; readonly expirySeconds: number | null } {
  const code = version === 5 && reader.remaining > 0 ? reader.byte() : reasonCode.success;
  const properties =
    reader.remaining > 0 ? propertiesOf(reader, version, ofDisconnect) : noProperties;
  reader.end();
  return { code, expirySeconds: properties.number(property.sessionExpiry) };
}
