// Lists the reasons for closing a connection, as worded in monitoring and in disconnect events.

import type { RejectionCause } from "../base/recent-rejections.ts";

export const closedReason = {
  clientClosed: "Client Closed",
  authenticationTimeout: "Authentication Timeout",
  authenticationViolation: "Authentication Failure",
  tlsHandshakeError: "TLS Handshake Failure",
  slowConsumerPendingBytes: "Slow Consumer (Pending Bytes)",
  slowConsumerWriteDeadline: "Slow Consumer (Write Deadline)",
  writeError: "Write Error",
  readError: "Read Error",
  parseError: "Parse Error",
  staleConnection: "Stale Connection",
  protocolViolation: "Protocol Violation",
  badClientProtocolVersion: "Bad Client Protocol Version",
  wrongPort: "Incorrect Port",
  maxConnectionsExceeded: "Maximum Connections Exceeded",
  maxAccountConnectionsExceeded: "Maximum Account Connections Exceeded",
  maxPayloadExceeded: "Maximum Message Payload Exceeded",
  maxControlLineExceeded: "Maximum Control Line Exceeded",
  maxSubscriptionsExceeded: "Maximum Subscriptions Exceeded",
  duplicateRoute: "Duplicate Route",
  routeRemoved: "Route Removed",
  serverShutdown: "Server Shutdown",
  authenticationExpired: "Authentication Expired",
  wrongGateway: "Wrong Gateway",
  missingAccount: "Missing Account",
  revocation: "Credentials Revoked",
  internalClient: "Internal Client",
  messageHeaderViolation: "Message Header Violation",
  noRespondersRequiresHeaders: "No Responders Requires Headers",
  clusterNameConflict: "Cluster Name Conflict",
  duplicateRemoteLeafnodeConnection: "Duplicate Remote LeafNode Connection",
  duplicateClientId: "Duplicate Client ID",
  duplicateServerName: "Duplicate Server Name",
  minimumVersionRequired: "Minimum Version Required",
  clusterNamesIdentical: "Cluster Names Identical",
  kicked: "Kicked",
  proxyNotTrusted: "Proxy Not Trusted",
  proxyRequired: "Proxy Required",
  loginUnavailable: "Login Temporarily Unavailable",
  /** The following reasons apply only to MQTT clients. */
  receiveMaximumExceeded: "Receive Maximum Exceeded",
  quotaExceeded: "Quota Exceeded",
  storageUnavailable: "Session Storage Unavailable",
} as const;

export type ClosedReason = (typeof closedReason)[keyof typeof closedReason];

/**
 * The reasons that the diagnosis reports. Timeouts and TLS errors are counted where they can be
 * told from health probes.
 */
export const causeOfClose: Readonly<Partial<Record<ClosedReason, RejectionCause>>> = {
  [closedReason.maxConnectionsExceeded]: "serverConnections",
  [closedReason.maxAccountConnectionsExceeded]: "accountConnections",
  [closedReason.maxSubscriptionsExceeded]: "subscriptions",
  [closedReason.maxPayloadExceeded]: "payload",
  [closedReason.maxControlLineExceeded]: "controlLine",
  [closedReason.authenticationViolation]: "credentials",
  [closedReason.loginUnavailable]: "loginTimeout",
  [closedReason.missingAccount]: "credentials",
  [closedReason.proxyRequired]: "credentials",
  [closedReason.proxyNotTrusted]: "credentials",
};
