// Defines the packet types, protocol versions and reason codes of MQTT, and the error that rejects
// a packet.

/** The protocol level in CONNECT: 4 is MQTT 3.1.1. */
export type Version = 4 | 5;
export type Qos = 0 | 1 | 2;

export const packetType = {
  connect: 1,
  connack: 2,
  publish: 3,
  puback: 4,
  pubrec: 5,
  pubrel: 6,
  pubcomp: 7,
  subscribe: 8,
  suback: 9,
  unsubscribe: 10,
  unsuback: 11,
  pingreq: 12,
  pingresp: 13,
  disconnect: 14,
} as const;

/** The reason codes of version 5. Codes from `unspecified` on are failures. */
export const reasonCode = {
  success: 0x00,
  noSubscriptionExisted: 0x11,
  unspecified: 0x80,
  malformedPacket: 0x81,
  protocolError: 0x82,
  unsupportedVersion: 0x84,
  invalidClientId: 0x85,
  badCredentials: 0x86,
  notAuthorized: 0x87,
  serverUnavailable: 0x88,
  serverBusy: 0x89,
  serverShuttingDown: 0x8b,
  badAuthenticationMethod: 0x8c,
  keepaliveTimeout: 0x8d,
  sessionTakenOver: 0x8e,
  invalidFilter: 0x8f,
  invalidTopic: 0x90,
  packetIdNotFound: 0x92,
  receiveMaximumExceeded: 0x93,
  invalidTopicAlias: 0x94,
  packetTooLarge: 0x95,
  quotaExceeded: 0x97,
  administrativeAction: 0x98,
  retainNotSupported: 0x9a,
  qosNotSupported: 0x9b,
  connectionRateExceeded: 0x9f,
} as const;
export type ReasonCode = (typeof reasonCode)[keyof typeof reasonCode];

/**
 * A packet breaks the protocol. The connection is closed with this reason code; the message is for
 * the log.
 */
export class PacketError extends Error {
  readonly code: ReasonCode;

  constructor(code: ReasonCode, message: string) {
    super(message);
    this.code = code;
  }
}

export function malformed(message: string): PacketError {
  return new PacketError(reasonCode.malformedPacket, message);
}

export function protocolError(message: string): PacketError {
  return new PacketError(reasonCode.protocolError, message);
}

/** Returns the QoS in the lowest two bits, treating the invalid value 3 as 2. */
export function qosIn(bits: number): Qos {
  return Math.min(bits & 3, 2) as Qos;
}

export function lowerQos(first: Qos, second: Qos): Qos {
  return first < second ? first : second;
}
