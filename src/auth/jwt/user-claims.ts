// Parses and validates the claims of a user JWT: its identity, its issuer, and the permissions that
// apply unless a scoped signing key signed it.

import { guardedRead } from "../../base/input-guard.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { parseAddressRange } from "../../formats/address-range.ts";
import { isNkeyId } from "../../formats/ml-dsa-nkey.ts";
import { ClaimDiagnostics, nameSet } from "./claim-reader.ts";
import type { Jwt } from "./jwt.ts";
import { grantFields, readGrants, type UserGrants } from "./user-grants.ts";

export interface UserClaims
  extends Pick<
    Jwt,
    "algorithm" | "subjectKey" | "name" | "audience" | "tags" | "issuedAt" | "expires"
  > {
  /** The user's public key (U...), or its ID with ML-DSA. */
  readonly subject: string;
  /** The account, or one of its signing keys. */
  readonly issuer: string;
  readonly account: string;
  readonly grants: UserGrants;
  /** The encoded JWT, if the client sent it. It is a secret if it is a bearer token. */
  readonly presentedJwt?: string;
  /**
   * The client did not sign the nonce, which the JWT's scoped signing key permitted at the login.
   */
  readonly reliesOnBearerScope?: boolean;
  /** The names of fields that have no effect in this server. */
  readonly unknown: readonly string[];
  /** Describes the entries that are ignored or replaced. */
  readonly warnings: readonly string[];
}

const fields: ReadonlySet<string> = grantFields.union(
  nameSet("type version tags issuer_account public_key"),
);
const noLimit = -1;

export function readUserClaims(jwt: Jwt): Result<UserClaims, string> {
  return guardedRead(() => userClaimsIn(jwt));
}

function userClaimsIn(jwt: Jwt): Result<UserClaims, string> {
  const diagnostics = new ClaimDiagnostics();
  const { issuer, issuerAccount, subject, nats } = jwt;
  const grants = readGrants(nats, jwt.version === 1 ? noLimit : 0, diagnostics);
  const malformed = grants.sources.find((source) => parseAddressRange(source) === null);
  if (malformed !== undefined) {
    diagnostics.error(`src entry ${JSON.stringify(malformed.slice(0, 64))} is not a CIDR range`);
  }
  if (!isNkeyId(subject, "user")) {
    diagnostics.error("subject is not a user public key");
  }
  if (issuerAccount !== "" && !isNkeyId(issuerAccount, "account")) {
    diagnostics.error("account_id is not an account public key");
  }
  if (diagnostics.errors.length > 0) {
    return refused(diagnostics.errors.join("; "));
  }
  const unknown = Object.keys(nats).filter((name) => !fields.has(name.toLowerCase()));
  return accepted({
    subject,
    subjectKey: jwt.subjectKey,
    algorithm: jwt.algorithm,
    issuer,
    account: issuerAccount || issuer,
    name: jwt.name,
    audience: jwt.audience,
    tags: jwt.tags,
    issuedAt: jwt.issuedAt,
    expires: jwt.expires,
    grants,
    unknown: [...diagnostics.unknown, ...unknown].map((name) => name.slice(0, 64)),
    warnings: diagnostics.warnings,
  });
}
