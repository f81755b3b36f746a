// Authenticates clients by user JWT. The JWT must be signed for an account that a trusted operator
// signed, the client must sign the nonce, and the JWT's time and address restrictions must be met.
// Accounts are looked up through TrustedAccounts.

import { loggable } from "../../base/loggable.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { sameValue } from "../../config/diff/same-value.ts";
import { algorithmOfNkey } from "../../formats/ml-dsa-nkey.ts";
import { isPostQuantumNkey } from "../../formats/nkey.ts";
import { loginSignatureError, signatureError } from "../../formats/nonce-signature.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Crypto } from "../../ports/crypto.ts";
import type { ConnectOptions } from "../../protocol/connect-options.ts";
import { violation } from "../../protocol/violation.ts";
import type { AuthRefusal, ServiceResult } from "../auth-result.ts";
import type { CalloutResponse, CalloutService } from "../callout/callout-service.ts";
import { withCalloutSubjectsDenied } from "../callout/configured-callout.ts";
import { type Claim, claimOf } from "../claim.ts";
import type { Identity, Proof } from "../identity.ts";
import { nonceSignerOf, type TransportInfo } from "../transport-info.ts";
import type { AccountClaims, ExternalAuthorization } from "./account-claims.ts";
import { decodeJwtOf, isMlDsa, type Jwt, previewJwt, timeError } from "./jwt.ts";
import { calloutProof, identityOfJwt } from "./jwt-identity.ts";
import { expandTemplate } from "./permission-template.ts";
import { readUserClaims, type UserClaims } from "./user-claims.ts";
import { isUnspecified, type UserGrants } from "./user-grants.ts";
import { UserTerms } from "./user-terms.ts";

/** An account whose JWT has been validated. */
export interface TrustedAccount {
  readonly claims: AccountClaims;
  /** Only its signing keys may sign users, not its identity key. */
  readonly isStrict: boolean;
}

export interface TrustedAccounts {
  /**
   * Returns a promise if the account must be fetched first. On failure, returns the reason for the
   * debug log.
   */
  find(
    publicKey: string,
    signal?: AbortSignal,
  ): ServiceResult<TrustedAccount> | Promise<ServiceResult<TrustedAccount>>;
  /** The account if it is in use, even if it has expired. Fetches nothing. */
  loaded(publicKey: string): TrustedAccount | null;
  /** What `find` resolves to for an account that admits users before its JWT arrives, or null. */
  standInFor(publicKey: string): TrustedAccount | null;
  /**
   * Returns an error if the operator that owns this key has expired, which blocks new logins to its
   * accounts. Otherwise null.
   */
  expiryError(issuer: string): string | null;
  /** Whether `allowed_algorithms` permits this algorithm. */
  allows(algorithm: string): boolean;
}

export type JwtRefusal = Omit<AuthRefusal, "logText">;

export type JwtAuthResult = Result<Identity, JwtRefusal>;

export interface JwtUsersDeps {
  readonly accounts: TrustedAccounts;
  readonly crypto: Crypto;
  readonly clock: Pick<Clock, "wallMillis">;
  readonly callout: CalloutService;
  /** The JWT used for clients that present no user JWT. With null, they are rejected. */
  readonly defaultSentinel: () => string | null;
  /** Logs warnings, for example about JWT fields that have no effect. */
  readonly warn: (text: string) => void;
}

export const maxCachedJwts = 1024;
/** Longer JWTs are not cached. */
const maxLength: number = 8 * 1024;

const revoked: JwtAuthResult = refused({
  violation: violation.userRevoked,
  detail: "User authentication revoked",
});

export class JwtUsers {
  readonly #deps: JwtUsersDeps;
  readonly #recent: JwtCache = new JwtCache();
  readonly #terms: UserTerms = new UserTerms();

  constructor(deps: JwtUsersDeps) {
    this.#deps = deps;
  }

  authenticate(
    request: ConnectOptions,
    client: TransportInfo,
    signal?: AbortSignal,
  ): JwtAuthResult | Promise<JwtAuthResult> {
    const sentinel = this.#deps.defaultSentinel();
    const isOwn = sentinel === null || this.#decode(request.jwt).ok;
    if (!isOwn) {
      const proofs = { own: "default", ofCallout: calloutProof({ ...request, jwt: "" }) } as const;
      return this.#validateJwt({ ...request, jwt: sentinel }, client, proofs, signal);
    }
    return request.jwt === ""
      ? denied("Authentication requires a user JWT")
      : this.#validateJwt(request, client, { own: "secret", ofCallout: "secret" }, signal);
  }

  hasCalloutIn(account: string): boolean {
    return (this.#deps.accounts.loaded(account)?.claims.authorization ?? null) !== null;
  }

  hasExpired(account: string): boolean {
    const expires = this.#deps.accounts.loaded(account)?.claims.expires ?? 0;
    return expires > 0 && this.#nowSeconds >= expires;
  }

  #validateJwt(
    request: ConnectOptions,
    client: TransportInfo,
    proofs: { readonly own: Proof; readonly ofCallout: Proof },
    signal?: AbortSignal,
  ): JwtAuthResult | Promise<JwtAuthResult> {
    const user = this.#readUser(request.jwt);
    if (!user.ok) {
      return denied(`User JWT not valid: ${user.refusal}`);
    }
    const { crypto, accounts } = this.#deps;
    const { subjectKey: key } = user.value;
    const { signature } = request;
    const algorithm = algorithmOfNkey(key);
    const proceed = (nonceError: () => string | null): JwtAuthResult | Promise<JwtAuthResult> =>
      this.#validateUser({ request, client, user: user.value, nonceError }, proofs, signal);
    if (!accounts.allows(algorithm)) {
      return proceed(() => `User nkey algorithm ${algorithm} not allowed`);
    }
    if (!isMlDsa(algorithm)) {
      return proceed(() => signatureError(crypto, key, client.nonce, signature));
    }
    // This check is asynchronous. It comes first, so that the account cannot change between its
    // validation and the result.
    const error = loginSignatureError(
      crypto,
      nonceSignerOf(client),
      { key, signature },
      client.nonce,
    );
    return error instanceof Promise
      ? error.then((late) => proceed(() => late))
      : proceed(() => error);
  }

  #validateUser(
    { request, client, user, nonceError }: UserLogin,
    proofs: { readonly own: Proof; readonly ofCallout: Proof },
    signal?: AbortSignal,
  ): JwtAuthResult | Promise<JwtAuthResult> {
    const { subject, grants } = user;
    const prove = (validated: JwtAuthResult, isBearer: boolean): JwtAuthResult => {
      if (!validated.ok) {
        // A new login gets the generic error. Only established connections get the error that says
        // the user was revoked.
        return denied(validated.refusal.detail);
      }
      const error = isBearer ? null : nonceError();
      return error === null ? validated : denied(error);
    };
    const claim = claimOf(request);
    const loggedClaim: Claim = claim.kind === "jwt" ? { kind: "jwt", name: subject } : claim;
    const authenticate = (found: ServiceResult<TrustedAccount>): JwtAuthResult => {
      if (!found.ok) {
        return denied(`Account JWT lookup error: ${found.refusal}`, found.isUnanswered);
      }
      const { publicKeys } = found.value.claims;
      const verified = isMlDsa(user.algorithm)
        ? decodeJwtOf("user", request.jwt, this.#deps.crypto, (id) => publicKeys.get(id))
        : null;
      if (verified?.ok === false) {
        return denied(`User JWT not valid: ${verified.refusal}`);
      }
      const template = found.value.claims.signingKeys.get(user.issuer);
      const reliesOnBearerScope = template?.isBearer === true && nonceError() !== null;
      return prove(
        this.#validateInAccount(
          found.value,
          reliesOnBearerScope ? { ...user, reliesOnBearerScope } : user,
          { claim: loggedClaim, proof: proofs.own },
          client,
        ),
        (template ?? grants).isBearer,
      );
    };
    const decide = (
      found: ServiceResult<TrustedAccount>,
    ): JwtAuthResult | Promise<JwtAuthResult> => {
      const result = authenticate(found);
      const service = found.ok ? found.value.claims.authorization : null;
      return !found.ok || !result.ok || service === null || service.users.includes(subject)
        ? result
        : this.#callService(found.value, service, {
            request,
            client,
            user,
            proof: proofs.ofCallout,
          }).then((late) =>
            late.ok ? late : refused({ ...late.refusal, calloutAccount: user.account }),
          );
    };
    const account = this.#deps.accounts.find(user.account, signal);
    return account instanceof Promise
      ? account.then((found) => decide(this.#forNewLogins(found)))
      : decide(this.#forNewLogins(account));
  }

  /** When the operator expires, existing connections stay open but new logins are rejected. */
  #forNewLogins(found: ServiceResult<TrustedAccount>): ServiceResult<TrustedAccount> {
    const error = found.ok ? this.#deps.accounts.expiryError(found.value.claims.issuer) : null;
    if (error === null) {
      return found;
    }
    this.#deps.warn(`Logins are rejected: ${error}`);
    return refused(error);
  }

  /**
   * Authenticates through the account's auth callout service. The client's own JWT only selects
   * that service.
   */
  async #callService(
    serviceAccount: TrustedAccount,
    service: ExternalAuthorization,
    { request, client, user, proof }: CalloutLogin,
  ): Promise<JwtAuthResult> {
    const { claims } = serviceAccount;
    const sent = claimOf(request);
    const claimed: Claim = sent.name === "" ? { kind: "jwt", name: user.subject } : sent;
    const reply = await this.#deps.callout.ask({
      account: claims.subject,
      issuer: claims.subject,
      isPostQuantum: service.users.every(isPostQuantumNkey),
      publicKeysOf: async (account) => {
        const found = await this.#deps.accounts.find(account);
        return found.ok ? found.value.claims.publicKeys : undefined;
      },
      xkey: service.xkey,
      request,
      client,
      user: claimed.name,
      userName: user.name,
      userTags: user.tags,
    });
    const error = reply.ok ? answerError(reply.value, serviceAccount, service) : reply.refusal;
    if (error !== null || !reply.ok) {
      this.#deps.warn(error ?? "");
      return denied(error ?? "", reply.isUnanswered);
    }
    const granted = reply.value.user;
    const target = this.#forNewLogins(await this.#deps.accounts.find(granted.account));
    if (!target.ok) {
      return denied(
        `no valid account for auth callout response: ${target.refusal}`,
        target.isUnanswered,
      );
    }
    const claim: Claim = granted.name === "" ? claimed : { kind: "user", name: granted.name };
    const result = this.#validateInAccount(target.value, granted, { claim, proof }, client, true);
    if (!result.ok) {
      this.#deps.warn(
        `Auth callout response on account "${claims.subject}": ${result.refusal.detail}`,
      );
    }
    return result;
  }

  /** Revalidates an established connection after its account may have been updated or deleted. */
  renewed(identity: Identity, user: UserClaims, client: TransportInfo): JwtAuthResult {
    const standIn = this.#deps.accounts.standInFor(user.account);
    const account = standIn === null ? this.#deps.accounts.find(user.account) : accepted(standIn);
    if (account instanceof Promise || !account.ok) {
      return refused({
        violation: violation.accountExpired,
        detail: "the account no longer exists",
      });
    }
    if (this.#terms.areUnchanged(identity, account.value)) {
      return isRevoked(account.value.claims.revocations, user) ? revoked : accepted(identity);
    }
    const isByCallout = identity.token?.isByCallout ?? false;
    const result = this.#validateInAccount(account.value, user, identity, client, isByCallout);
    if (!result.ok || !sameValue(result.value, identity)) {
      return result;
    }
    this.#terms.record(identity, account.value);
    return accepted(identity);
  }

  #readUser(text: string): Result<UserClaims, string> {
    const jwt = this.#decode(text);
    if (!jwt.ok) {
      return jwt;
    }
    const error = timeError(jwt.value, this.#nowSeconds);
    const user = error === null ? readUserClaims(jwt.value) : refused(error);
    if (!user.ok && error === null) {
      this.#deps.warn(
        loggable(`The JWT of user ${jwt.value.subject} is not valid: ${user.refusal}`),
      );
    }
    return user.ok ? accepted({ ...user.value, presentedJwt: text }) : user;
  }

  /** An ML-DSA signature is verified later, when the account's keys are known. */
  #decode(text: string): Result<Jwt, string> {
    const recent = this.#recent.find(text);
    if (recent !== null) {
      return accepted(recent);
    }
    const jwt = previewJwt("user", text, this.#deps.crypto);
    if (jwt.ok) {
      this.#recent.keep(text, jwt.value);
    }
    return jwt;
  }

  get #nowSeconds(): number {
    return Math.floor(this.#deps.clock.wallMillis() / 1000);
  }

  /** Validates everything except the signature over the nonce. */
  #validateInAccount(
    account: TrustedAccount,
    user: UserClaims,
    { claim, proof }: Pick<Identity, "claim" | "proof">,
    client: TransportInfo,
    isByCallout = false,
  ): JwtAuthResult {
    if (!this.#deps.accounts.allows(user.algorithm)) {
      return denied(`User JWT algorithm ${user.algorithm} not allowed`);
    }
    const { claims, isStrict } = account;
    const granting = grantedTo(user, claims, isStrict);
    if (!granting.ok) {
      if (claims.signingKeys.has(user.issuer)) {
        this.#deps.warn(loggable(`User ${user.subject} is rejected: ${granting.refusal}`));
      }
      return denied(granting.refusal);
    }
    const grants = granting.value;
    if (isRevoked(claims.revocations, user)) {
      return revoked;
    }
    if (grants.isBearer && claims.refusesBearers) {
      return denied("Account does not allow bearer tokens");
    }
    if (user.reliesOnBearerScope && !grants.isBearer) {
      return denied("Signing key no longer allows bearer tokens");
    }
    this.#warnOf(user, grants);
    const granted = {
      user,
      grants,
      claim,
      proof,
      account: claims.subject,
      accountName: claims.name,
      defaultPermissions: claims.fixed.defaultPermissions,
      isByCallout,
    };
    const identity = identityOfJwt(granted, client, this.#deps.clock.wallMillis());
    if (!identity.ok) {
      return denied(identity.refusal);
    }
    this.#terms.record(identity.value, account);
    const { authorization } = claims;
    if (authorization === null) {
      return accepted(identity.value);
    }
    const isService = !isByCallout && authorization.users.includes(user.subject);
    return accepted(withCalloutSubjectsDenied(identity.value, isService));
  }

  #warnOf({ subject, unknown, warnings }: UserClaims, { maxData }: UserGrants): void {
    for (const warning of warnings) {
      this.#deps.warn(`The JWT of user ${subject}: ${warning}`);
    }
    const without = maxData > 0 ? [...unknown, "data"] : unknown;
    if (without.length > 0) {
      this.#deps.warn(
        `The JWT of user ${subject} contains fields that have no effect: ${without.join(", ")}`,
      );
    }
  }
}

interface UserLogin extends Omit<CalloutLogin, "proof"> {
  /** Returns the reason why the signature over the nonce is not accepted, or null. */
  readonly nonceError: () => string | null;
}

interface CalloutLogin {
  readonly request: ConnectOptions;
  readonly client: TransportInfo;
  readonly user: UserClaims;
  readonly proof: Proof;
}

/**
 * Checks that the service's account signed the response (unless it was encrypted) and allows the
 * account that the user is assigned to.
 */
function answerError(
  { token: jwt, isSealed, user }: CalloutResponse,
  { claims, isStrict }: TrustedAccount,
  { accounts, xkey }: ExternalAuthorization,
): string | null {
  const signer = jwt.issuerAccount || jwt.issuer;
  const isPostQuantum =
    claims.publicKeys.size > 0 || isMlDsa(jwt.algorithm) || isPostQuantumNkey(xkey);
  // In these cases the key must be an unscoped signing key, or the account's own if that may sign,
  // even in an encrypted response.
  const needsOwnKey = isPostQuantum || claims.requiresSigningKeys;
  const isOwnKey =
    jwt.issuer === claims.identityKey ? !isStrict : claims.signingKeys.get(jwt.issuer) === null;
  const isKnown = signer === claims.subject || claims.signingKeys.has(signer);
  // Any key can write `issuer_account`, so the key that signed must belong to the account too.
  const isListed = jwt.issuer === claims.identityKey || claims.signingKeys.has(jwt.issuer);
  if (needsOwnKey ? !(isOwnKey && isKnown) : !(isSealed || (isListed && isKnown))) {
    return "auth callout signing key is unknown";
  }
  const isAllowed =
    user.account === claims.subject || accounts[0] === "*" || accounts.includes(user.account);
  return isAllowed
    ? null
    : `Account "${user.account}" not permitted as valid account option for auth callout for account "${claims.subject}"`;
}

/** Returns the user's own permissions, or those of the scoped signing key that signed the user. */
function grantedTo(
  user: UserClaims,
  account: AccountClaims,
  isStrict: boolean,
): Result<UserGrants, string> {
  const template = account.signingKeys.get(user.issuer);
  const isKnown = user.issuer === account.identityKey ? !isStrict : template !== undefined;
  if (!isKnown) {
    return refused("User JWT issuer is not known");
  }
  if (template === undefined || template === null) {
    return accepted(user.grants);
  }
  return isUnspecified(user.grants)
    ? expandTemplate(template, user, account)
    : refused("scoped users require no permissions or limits set");
}

function isRevoked(revocations: AccountClaims["revocations"], user: UserClaims): boolean {
  return [user.subject, "*"].some((key) => (revocations.get(key) ?? -1) >= user.issuedAt);
}

function denied(
  detail: string,
  isUnanswered?: boolean,
): { readonly ok: false; readonly refusal: JwtRefusal } {
  return refused({ violation: violation.authorization, detail, isUnanswered });
}

/**
 * Caches recently verified JWTs. Many connections present the same JWT and most reconnect with it,
 * and verifying the signature is the most expensive part of processing it.
 */
export class JwtCache {
  /** Ordered from least to most recently used. */
  readonly #jwts: Map<string, Jwt> = new Map();

  find(text: string): Jwt | null {
    const jwt = this.#jwts.get(text);
    if (jwt === undefined) {
      return null;
    }
    this.#jwts.delete(text);
    this.#jwts.set(text, jwt);
    return jwt;
  }

  keep(text: string, jwt: Jwt): void {
    if (text.length > maxLength) {
      return;
    }
    const [oldest] = this.#jwts.keys();
    if (this.#jwts.size >= maxCachedJwts && oldest !== undefined) {
      this.#jwts.delete(oldest);
    }
    this.#jwts.set(text, jwt);
  }
}
