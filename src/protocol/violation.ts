// Defines the protocol errors that a client can receive: the text of each, whether it closes the
// connection, and the close reason.

import type { RejectionCause } from "../base/recent-rejections.ts";
import { utf8Bytes } from "../base/text.ts";
import { goQuote, goQuoteBytes } from "../formats/go-quote.ts";
import { type ClosedReason, closedReason } from "./closed-reason.ts";

/** An error that leaves the connection open. */
export interface OpenViolation {
  readonly text: string;
  readonly closes: false;
  readonly isSent: true;
}

/**
 * An error that closes the connection. If `isSent` is false it is only logged, and the client just
 * sees the disconnect.
 */
export interface ClosingViolation {
  readonly text: string;
  readonly closes: true;
  readonly isSent: boolean;
  readonly reason: ClosedReason;
}

export type Violation = OpenViolation | ClosingViolation;

type ClosingName =
  | "unknownOperation"
  | "authorization"
  | "authenticationTimeout"
  | "loginUnavailable"
  | "secretRequired"
  | "proxyRequired"
  | "proxyNotTrusted"
  | "userExpired"
  | "userRevoked"
  | "accountExpired"
  | "staleConnection"
  | "maxPayload"
  | "maxConnections"
  | "maxAccountConnections"
  | "maxControlLine"
  | "maxSubscriptions"
  | "invalidClientProtocol"
  | "noRespondersRequiresHeaders"
  | "tlsRequired"
  | "throttled"
  | "routePort"
  | "leafnodePort"
  | "gatewayPort"
  | "wrongPort"
  | "headersNotSupported"
  | "badArguments";

type OpenName = "invalidSubject" | "tooManySubscriptions" | "failedAccountRegistration";

export const violation: Readonly<Record<ClosingName, ClosingViolation>> &
  Readonly<Record<OpenName, OpenViolation>> = {
  unknownOperation: closing("Unknown Protocol Operation", closedReason.protocolViolation),
  authorization: closing("Authorization Violation", closedReason.authenticationViolation),
  authenticationTimeout: closing("Authentication Timeout", closedReason.authenticationTimeout),
  /**
   * The credentials cannot be checked yet. Clients give up after two authentication errors, so the
   * text must not resemble one.
   */
  loginUnavailable: closing("Login Temporarily Unavailable", closedReason.loginUnavailable),
  /** Only sessions of the dashboard and the HTTP gateway receive it. */
  secretRequired: closing("Credentials Required", closedReason.authenticationViolation),
  proxyRequired: closing("Authorization Violation", closedReason.proxyRequired),
  proxyNotTrusted: closing("Authorization Violation", closedReason.proxyNotTrusted),
  userExpired: closing("User Authentication Expired", closedReason.authenticationExpired),
  userRevoked: closing("User Authentication Revoked", closedReason.revocation),
  accountExpired: closing("Account Authentication Expired", closedReason.authenticationExpired),
  staleConnection: closing("Stale Connection", closedReason.staleConnection),
  maxPayload: closing("Maximum Payload Violation", closedReason.maxPayloadExceeded),
  maxConnections: closing("maximum connections exceeded", closedReason.maxConnectionsExceeded),
  maxAccountConnections: closing(
    "maximum account active connections exceeded",
    closedReason.maxAccountConnectionsExceeded,
  ),
  maxControlLine: closing("maximum control line exceeded", closedReason.maxControlLineExceeded),
  /**
   * Sent when a lowered limit is below the client's subscription count. A SUB over the limit gets
   * `tooManySubscriptions`.
   */
  maxSubscriptions: closing(
    "maximum subscriptions exceeded",
    closedReason.maxSubscriptionsExceeded,
  ),
  invalidClientProtocol: closing("invalid client protocol", closedReason.badClientProtocolVersion),
  noRespondersRequiresHeaders: closing(
    "no responders requires headers support",
    closedReason.noRespondersRequiresHeaders,
  ),
  tlsRequired: closing("Secure Connection - TLS Required", closedReason.tlsHandshakeError),
  throttled: closing(
    "Connection throttling is active. Please try again later.",
    closedReason.maxConnectionsExceeded,
  ),
  routePort: closing("attempted to connect to route port", closedReason.wrongPort),
  leafnodePort: closing("attempted to connect to leaf node port", closedReason.wrongPort),
  gatewayPort: closing("attempted to connect to gateway port", closedReason.wrongPort),
  wrongPort: closing("attempted to connect to wrong port", closedReason.wrongPort),
  /** Not sent to the client, because nats-server only logs it. */
  headersNotSupported: silent("message headers not supported"),
  /** A wrong argument count or size, or an unparsable CONNECT. Not sent to the client. */
  badArguments: silent("bad or missing arguments"),

  invalidSubject: open("Invalid Subject"),
  tooManySubscriptions: open("maximum subscriptions exceeded"),
  failedAccountRegistration: open("Failed Account Registration"),
};

/** A subject may be passed as the client's raw bytes, which need not be valid UTF-8. */
type Text = string | Uint8Array;

export function publishViolation(subject: Text): OpenViolation {
  return open(`Permissions Violation for Publish to ${quoted(subject)}`);
}

export function replyViolation(reply: Text): OpenViolation {
  return open(`Permissions Violation for Publish with Reply of ${quoted(reply)}`);
}

/** `queue` is empty for a plain subscription. */
export function subscriptionViolation(subject: Text, queue: Text): OpenViolation {
  return open(`Permissions Violation for Subscription to ${quoted(subject)}${using(queue)}`);
}

/** The error for a subscription that a configuration reload no longer permits. */
export function revokedSubscriptionViolation(subject: Text, queue: Text, sid: Text): OpenViolation {
  return open(`${subscriptionViolation(subject, queue).text} (sid ${quoted(sid)})`);
}

export function tooManyTokensViolation(subject: Text): OpenViolation {
  return open(`Permissions Violation for Subscription to ${quoted(subject)}, too many tokens`);
}

/** Returns null for an error that the diagnosis does not report. */
export function causeOfViolation(sent: OpenViolation): RejectionCause | null {
  if (sent === violation.tooManySubscriptions) {
    return "subscriptions";
  }
  return sent.text.startsWith("Permissions Violation") ? "permissions" : null;
}

/** The line for the client: -ERR 'text'. */
export function errorLine(sent: Violation): Uint8Array {
  return utf8Bytes(`-ERR '${sent.text}'\r\n`);
}

function quoted(text: Text): string {
  return typeof text === "string" ? goQuote(text) : goQuoteBytes(text);
}

function using(queue: Text): string {
  return queue.length === 0 ? "" : ` using queue ${quoted(queue)}`;
}

function open(text: string): OpenViolation {
  return { text, closes: false, isSent: true };
}

function closing(text: string, reason: ClosedReason): ClosingViolation {
  return { text, closes: true, isSent: true, reason };
}

function silent(text: string): ClosingViolation {
  return { text, closes: true, isSent: false, reason: closedReason.protocolViolation };
}
