// Represents the identity that a client claims, verified or not, and formats it for display. Tokens
// and other secrets are never displayed.

import { looksLikeJwt } from "../formats/compact-jwt.ts";
import { goQuote } from "../formats/go-quote.ts";
import type { ConnectOptions } from "../protocol/connect-options.ts";

export interface Claim {
  readonly kind: "none" | "user" | "nkey" | "jwt" | "token";
  /** The user name or public key. "" for other kinds, and for a JWT that was not accepted. */
  readonly name: string;
}

const redacted = "[REDACTED]";

export function claimOf(request: ConnectOptions): Claim {
  if (request.nkey !== "") {
    return { kind: "nkey", name: request.nkey };
  }
  if (request.user !== "") {
    // A client may put its token in the wrong field.
    return looksLikeJwt(request.user)
      ? { kind: "token", name: "" }
      : { kind: "user", name: request.user };
  }
  if (request.jwt !== "") {
    return { kind: "jwt", name: "" };
  }
  return { kind: request.token === "" ? "none" : "token", name: "" };
}

/** The form used in monitoring and events. */
export function displayUser(claim: Claim): string {
  return claim.kind === "token" ? redacted : claim.name;
}

/** The form used in log messages: `User "a"`. */
export function claimText(claim: Claim): string {
  switch (claim.kind) {
    case "nkey":
      return `Nkey ${goQuote(claim.name)}`;
    case "user":
      return `User ${goQuote(claim.name)}`;
    case "jwt":
      return `JWT User ${goQuote(claim.name)}`;
    case "token":
      return `Token "${redacted}"`;
    default:
      return 'User "N/A"';
  }
}

/** The form used in a connection's log label: `user:a`, or "" without a claim. */
export function claimLabel(claim: Claim): string {
  switch (claim.kind) {
    case "nkey":
    case "jwt":
    case "user":
      return `${claim.kind}:${claim.name}`;
    case "token":
      return "token";
    default:
      return "";
  }
}
