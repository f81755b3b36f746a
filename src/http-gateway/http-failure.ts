// Defines the failure that ends a request, and translates the errors of the NATS protocol and the
// JetStream API into it.

import { violation } from "../protocol/violation.ts";

export const failureStatuses = {
  400: "Bad Request",
  401: "Unauthorized",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  409: "Conflict",
  412: "Precondition Failed",
  413: "Content Too Large",
  416: "Range Not Satisfiable",
  429: "Too Many Requests",
  500: "Internal Server Error",
  502: "Bad Gateway",
  503: "Service Unavailable",
  504: "Gateway Timeout",
} as const;

export type FailureStatus = keyof typeof failureStatuses;

interface FailureDetails extends ErrorOptions {
  /** By default, true for the statuses 500, 502 and 504. */
  readonly mayBeStored?: boolean;
  /** The `err_code` of the JetStream API. */
  readonly code?: number;
  /** Response headers. They must not contain a user's text. */
  readonly headers?: Readonly<Record<string, string>>;
}

export class HttpFailure extends Error {
  readonly status: FailureStatus;
  readonly details: FailureDetails;

  constructor(status: FailureStatus, message: string, details: FailureDetails = {}) {
    super(message, details);
    this.status = status;
    this.details = details;
  }

  withStatus(status: FailureStatus): HttpFailure {
    return new HttpFailure(status, this.message, this.details);
  }

  get mayBeStored(): boolean {
    return this.details.mayBeStored ?? (this.status >= 500 && this.status !== 503);
  }
}

export const reasonHeader = "x-nats-api-gateway-error";
export const noResponders: HttpFailure = new HttpFailure(503, "no responders for this subject");
export const shuttingDown: HttpFailure = new HttpFailure(503, "the server is shutting down");
export const callerLeft: HttpFailure = new HttpFailure(400, "the caller has disconnected");

/** Turns the exception of a decoder or a stream into a failure. */
export function causedBy(cause: unknown, status: FailureStatus, message: string): HttpFailure {
  return new HttpFailure(status, message, { cause });
}

export function hasStatus(error: unknown, status: FailureStatus): error is HttpFailure {
  return error instanceof HttpFailure && error.status === status;
}

/** Returns a failure as a value. Any other exception is a bug, and is thrown again. */
export function asFailure(error: unknown): HttpFailure {
  if (error instanceof HttpFailure) {
    return error;
  }
  throw error;
}

const statusOfViolation: ReadonlyMap<string, FailureStatus> = new Map([
  [violation.authorization.text, 401],
  [violation.secretRequired.text, 401],
  [violation.userExpired.text, 401],
  [violation.userRevoked.text, 401],
  [violation.accountExpired.text, 401],
  [violation.invalidSubject.text, 400],
  [violation.maxControlLine.text, 400],
  [violation.maxPayload.text, 413],
  [violation.maxConnections.text, 429],
  [violation.maxAccountConnections.text, 429],
  [violation.tooManySubscriptions.text, 429],
  [violation.throttled.text, 429],
]);

/** Translates the text of an -ERR line. */
export function protocolFailure(text: string): HttpFailure {
  const status = text.startsWith("Permissions Violation") ? 403 : statusOfViolation.get(text);
  return new HttpFailure(status ?? 503, text);
}

/** The JetStream errors whose own status would mislead an HTTP caller. */
const statusOfApiCode: ReadonlyMap<number, FailureStatus> = new Map([
  [10_002, 429], // account resources exceeded
  [10_005, 503], // no suitable peers
  [10_008, 504], // temporarily unavailable
  [10_023, 429], // insufficient resources
  [10_026, 429], // too many consumers
  [10_027, 429], // too many streams
  [10_028, 429], // insufficient memory
  [10_039, 503], // not enabled for the account
  [10_047, 429], // insufficient storage
  [10_052, 400], // invalid stream configuration
  [10_054, 413], // message too large
  [10_058, 409], // stream name in use
  [10_071, 409], // wrong last sequence
  [10_074, 400], // replicas without a cluster
  [10_076, 503], // not enabled
  [10_097, 413], // headers too large
  [10_158, 504], // a message with this ID is being stored
  [10_164, 409], // wrong last sequence, with another write in flight
]);

/** A full stream reports the same code as a failed disk. */
const fullStream = /^maximum (?:messages|bytes|messages per subject) exceeded$/;

export function apiFailure(status: number, code: number, description: string): HttpFailure {
  const own = status === 400 || status === 404 || status === 429 ? status : 502;
  const mapped = fullStream.test(description) ? 429 : statusOfApiCode.get(code);
  return new HttpFailure(mapped ?? own, description, { code });
}
