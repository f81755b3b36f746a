// Relates the reasons for which the broker closes a connection to MQTT's reason codes.

import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { type ReasonCode, reasonCode } from "../packet/codes.ts";

/** In each direction, the first row that matches applies. */
const rows: readonly (readonly [ClosedReason, ReasonCode])[] = [
  [closedReason.protocolViolation, reasonCode.protocolError],
  [closedReason.authenticationViolation, reasonCode.notAuthorized],
  [closedReason.authenticationViolation, reasonCode.badCredentials],
  [closedReason.authenticationViolation, reasonCode.badAuthenticationMethod],
  [closedReason.authenticationTimeout, reasonCode.notAuthorized],
  [closedReason.authenticationExpired, reasonCode.notAuthorized],
  [closedReason.revocation, reasonCode.notAuthorized],
  [closedReason.missingAccount, reasonCode.notAuthorized],
  [closedReason.proxyRequired, reasonCode.notAuthorized],
  [closedReason.proxyNotTrusted, reasonCode.notAuthorized],
  [closedReason.tlsHandshakeError, reasonCode.notAuthorized],
  [closedReason.badClientProtocolVersion, reasonCode.unsupportedVersion],
  [closedReason.staleConnection, reasonCode.keepaliveTimeout],
  [closedReason.duplicateClientId, reasonCode.sessionTakenOver],
  [closedReason.duplicateClientId, reasonCode.connectionRateExceeded],
  [closedReason.maxPayloadExceeded, reasonCode.packetTooLarge],
  [closedReason.maxControlLineExceeded, reasonCode.invalidTopic],
  [closedReason.receiveMaximumExceeded, reasonCode.receiveMaximumExceeded],
  [closedReason.quotaExceeded, reasonCode.quotaExceeded],
  [closedReason.maxConnectionsExceeded, reasonCode.quotaExceeded],
  [closedReason.maxAccountConnectionsExceeded, reasonCode.quotaExceeded],
  [closedReason.maxSubscriptionsExceeded, reasonCode.quotaExceeded],
  [closedReason.serverShutdown, reasonCode.serverShuttingDown],
  [closedReason.storageUnavailable, reasonCode.serverUnavailable],
  [closedReason.kicked, reasonCode.administrativeAction],
];

/** Returns null if the client is not told anything. */
export function codeOfReason(reason: ClosedReason): ReasonCode | null {
  return rows.find(([known]) => known === reason)?.[1] ?? null;
}

export function reasonOfCode(code: ReasonCode): ClosedReason {
  const isViolation = code === reasonCode.invalidTopic;
  return (
    (isViolation ? null : rows.find(([, known]) => known === code)?.[0]) ??
    closedReason.protocolViolation
  );
}
