// Defines the result of authentication: an identity, or the reason for rejection. Its log texts
// contain no secrets.

import { type Result, refused } from "../base/result.ts";
import type { ConnectOptions } from "../protocol/connect-options.ts";
import { type ClosingViolation, violation } from "../protocol/violation.ts";
import { claimOf, claimText } from "./claim.ts";
import type { Identity } from "./identity.ts";
import { proxyRequired } from "./trusted-proxies.ts";

export interface AuthRefusal {
  readonly violation: ClosingViolation;
  /** For the log: `authentication error - User "a"`. */
  readonly logText: string;
  /** The reason, for the debug log. */
  readonly detail: string;
  /** The account of the auth callout service, if the client was passed to one. */
  readonly calloutAccount?: string;
  /** An auth callout service or an account server did not respond. */
  readonly isUnanswered?: boolean | undefined;
}

export type AuthResult = Result<Identity, AuthRefusal>;

/** The result of a request to an auth callout service or a resolver. A refusal is a log text. */
export type ServiceResult<Value> = Result<Value, string> & Pick<AuthRefusal, "isUnanswered">;

export function unanswered(detail: string): ServiceResult<never> {
  return { ...refused(detail), isUnanswered: true };
}

/** Ends a login whose credentials may be right, with an error after which clients retry. */
export function unchecked(request: ConnectOptions, detail: string): AuthResult {
  const { loginUnavailable } = violation;
  const logText = `${loginUnavailable.text} - ${claimText(claimOf(request))}: ${detail}`;
  return refused({ violation: loginUnavailable, logText, detail });
}

export const failed = "authentication error";

export function refusal(
  request: ConnectOptions,
  detail: string,
  sent: ClosingViolation = violationOf(detail),
): { readonly ok: false; readonly refusal: AuthRefusal } {
  const claim = claimOf(request);
  const claimant = claim.kind === "none" ? "" : ` - ${claimText(claim)}`;
  return refused({ violation: sent, logText: `${failed}${claimant}`, detail });
}

/**
 * A client that bypassed a required proxy receives the ordinary authorization error; only
 * monitoring endpoints show the reason.
 */
export function violationOf(detail: string): ClosingViolation {
  return detail === proxyRequired ? violation.proxyRequired : violation.authorization;
}
