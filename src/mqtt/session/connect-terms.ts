// Derives the terms of a connection from its CONNECT packet and the server's options, and encodes
// what CONNACK says about them.

import { claimOf } from "../../auth/claim.ts";
import { type ConnectOptions, connectDefaults } from "../../protocol/connect-options.ts";
import { keptMessage } from "../message/message.ts";
import { messageOf } from "../message/message-properties.ts";
import { hasUnprintable } from "../message/topics.ts";
import type { Connect } from "../packet/client-packets.ts";
import { PacketError, reasonCode, type Version } from "../packet/codes.ts";
import { encodeProperty, property } from "../packet/properties.ts";
import { unsetExpiry, type Will } from "../store/operations.ts";
import type { ClientLimits } from "./device.ts";
import { grantedExpiry, type MqttDeps, storedExpiry, uniqueId } from "./mqtt-deps.ts";
import { maxIncomingAliases, maxUnreleasedMessages } from "./publisher.ts";

/** The limits of a client that sets none. The packet size is the largest that MQTT can encode. */
export const noClientLimits: ClientLimits = {
  receiveMaximum: 0xffff,
  maxPacketBytes: 2 ** 28 + 4,
  topicAliases: 0,
};

/**
 * The announced Maximum Packet Size leaves this much of max_payload for the headers that the server
 * adds to a message.
 */
const addedHeaderBytes = 256;

export interface ConnectTerms {
  readonly clientId: string;
  /** The user name that the client sent, or "" if it is a token, which changes between logins. */
  readonly userName: string;
  readonly cleanStart: boolean;
  readonly keepaliveSeconds: number;
  readonly expirySeconds: number;
  readonly limits: ClientLimits;
  readonly will: Will | null;
  /** The CONNACK properties that report where the server has not followed CONNECT. */
  readonly overrides: string;
}

export function credentialsOf({ user, password }: Connect): ConnectOptions {
  return {
    ...connectDefaults,
    user: user ?? "",
    password,
    token: password,
    protocol: 0,
  };
}

/** Throws PacketError. */
export function termsOfConnect(deps: MqttDeps, version: Version, connect: Connect): ConnectTerms {
  const { properties, cleanStart } = connect;
  const { maxKeepaliveSeconds } = deps.options();
  if (
    hasUnprintable(connect.clientId) ||
    (connect.clientId === "" && version === 4 && !cleanStart)
  ) {
    throw new PacketError(
      reasonCode.invalidClientId,
      connect.clientId === ""
        ? "when client ID is empty, clean session flag must be set to 1"
        : "invalid character in client ID",
    );
  }
  if (hasUnprintable(connect.user ?? "")) {
    throw new PacketError(reasonCode.badCredentials, "invalid character in user name");
  }
  const clientId = connect.clientId || uniqueId(deps);
  const isCapped =
    version === 5 &&
    maxKeepaliveSeconds > 0 &&
    (connect.keepaliveSeconds || Number.POSITIVE_INFINITY) > maxKeepaliveSeconds;
  const wanted = properties.number(property.sessionExpiry) ?? 0;
  const granted = grantedExpiry(deps, wanted);
  return {
    clientId,
    userName: connect.password === null ? "" : claimOf(credentialsOf(connect)).name,
    cleanStart,
    keepaliveSeconds: isCapped ? maxKeepaliveSeconds : connect.keepaliveSeconds,
    expirySeconds: version === 5 || cleanStart ? storedExpiry(deps, wanted) : unsetExpiry,
    limits: limitsOf(connect),
    will: willOf(deps, connect),
    overrides:
      encodeProperty(property.assignedClientId, connect.clientId === "" ? clientId : null) +
      encodeProperty(property.serverKeepalive, isCapped ? maxKeepaliveSeconds : null) +
      encodeProperty(property.sessionExpiry, granted === wanted ? null : granted),
  };
}

function limitsOf({ properties }: Connect): ClientLimits {
  return properties.values.size === 0
    ? noClientLimits
    : {
        receiveMaximum: properties.number(property.receiveMaximum) ?? noClientLimits.receiveMaximum,
        maxPacketBytes: Math.min(
          properties.number(property.maximumPacketSize) ?? Number.POSITIVE_INFINITY,
          noClientLimits.maxPacketBytes,
        ),
        topicAliases: properties.number(property.topicAliasMaximum) ?? 0,
      };
}

function willOf(deps: MqttDeps, { will }: Connect): Will | null {
  if (will?.qos === 2 && deps.options().rejectsQos2Publish) {
    throw new PacketError(
      reasonCode.qosNotSupported,
      "server does not accept QoS2 for Will messages",
    );
  }
  return (
    will && {
      message: keptMessage({ ...messageOf(will, will.topic, 0), expiresAtMillis: 0 }),
      delaySeconds: will.properties.number(property.willDelay) ?? 0,
      expirySeconds: will.properties.number(property.messageExpiry),
    }
  );
}

/** Encodes the CONNACK properties that state the server's limits. */
export function serverLimits(deps: MqttDeps, maxPayload: number, canRetain: boolean): string {
  return (
    encodeProperty(property.topicAliasMaximum, maxIncomingAliases) +
    encodeProperty(property.receiveMaximum, maxUnreleasedMessages) +
    encodeProperty(
      property.maximumPacketSize,
      Math.max(maxPayload - addedHeaderBytes, maxPayload >> 1, 1),
    ) +
    encodeProperty(property.maximumQos, deps.options().rejectsQos2Publish ? 1 : null) +
    encodeProperty(property.retainAvailable, canRetain ? null : 0)
  );
}
