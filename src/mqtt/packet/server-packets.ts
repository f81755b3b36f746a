// Encodes the packets that the server sends.

import { byteCharacter, utf8Bytes, utf8Length } from "../../base/text.ts";
import { packetType, reasonCode, type Version } from "./codes.ts";
import { twoBytes, variableInteger } from "./properties.ts";

/**
 * The return codes of a 3.1.1 CONNACK, by reason code. Other failures have none, and the connection
 * is just closed.
 */
const returnCodes: Readonly<Record<number, number>> = {
  [reasonCode.success]: 0,
  [reasonCode.unsupportedVersion]: 1,
  [reasonCode.invalidClientId]: 2,
  [reasonCode.serverUnavailable]: 3,
  [reasonCode.quotaExceeded]: 3,
  [reasonCode.connectionRateExceeded]: 3,
  [reasonCode.retainNotSupported]: 3,
  [reasonCode.badCredentials]: 4,
  [reasonCode.notAuthorized]: 5,
  // Not in the standard: nats-server rejects a will with QoS 2 this way.
  [reasonCode.qosNotSupported]: 0x10,
};

export const pingResponse: Uint8Array = Uint8Array.of(packetType.pingresp << 4, 0);

function packet(type: number, body: string): Uint8Array {
  return utf8Bytes(byteCharacter(type << 4) + variableInteger(utf8Length(body)) + body);
}

/** Returns null if version 3.1.1 cannot express the reason. */
export function connack(
  version: Version,
  code: number,
  isSessionPresent = false,
  properties = "",
): Uint8Array | null {
  const sent = version === 5 ? code : returnCodes[code];
  const rest = version === 5 ? variableInteger(utf8Length(properties)) + properties : "";
  return sent === undefined
    ? null
    : packet(
        packetType.connack,
        byteCharacter(isSessionPresent ? 1 : 0) + byteCharacter(sent) + rest,
      );
}

/** Encodes PUBACK, PUBREC, PUBREL or PUBCOMP. */
export function acknowledgement(
  version: Version,
  type: number,
  packetId: number,
  code: number = reasonCode.success,
): Uint8Array {
  const hasCode = version === 5 && code !== reasonCode.success;
  const bytes = new Uint8Array(hasCode ? 5 : 4);
  bytes[0] = (type << 4) | (type === packetType.pubrel ? 2 : 0);
  bytes[1] = bytes.length - 2;
  bytes[2] = packetId >> 8;
  bytes[3] = packetId;
  if (hasCode) {
    bytes[4] = code;
  }
  return bytes;
}

export function suback(version: Version, packetId: number, codes: readonly number[]): Uint8Array {
  const sent = codes.map((code) =>
    byteCharacter(version === 5 ? code : Math.min(code, reasonCode.unspecified)),
  );
  return packet(
    packetType.suback,
    twoBytes(packetId) + (version === 5 ? "\0" : "") + sent.join(""),
  );
}

export function unsuback(version: Version, packetId: number, codes: readonly number[]): Uint8Array {
  const rest = version === 5 ? `\0${codes.map((code) => byteCharacter(code)).join("")}` : "";
  return packet(packetType.unsuback, twoBytes(packetId) + rest);
}

/** Only version 5 lets the server send DISCONNECT. */
export function disconnect(code: number): Uint8Array {
  return Uint8Array.of(packetType.disconnect << 4, 1, code);
}
