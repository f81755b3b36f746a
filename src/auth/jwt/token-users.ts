// Judges clients that say who they are by the token of a user: signed for an account that an operator signed, proven by a
// signature over the nonce, within the times and places that it allows. Where accounts come from it does not know.

import { accepted, type Result, refused } from "../../base/result.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Crypto } from "../../ports/crypto.ts";
import type { ConnectOptions } from "../../protocol/connect-options.ts";
import { type ClosingViolation, violation } from "../../protocol/violation.ts";
import type { CalloutAnswer, CalloutService } from "../callout/callout-service.ts";
import { withoutAsking } from "../callout/callout-subject.ts";
import { type Claim, claimOf } from "../claim.ts";
import type { Identity, Proof } from "../identity.ts";
import { signatureFault } from "../nkey.ts";
import type { TransportFacts } from "../transport-facts.ts";
import type { AccountClaims, ExternalAuthorization } from "./account-claims.ts";
import { filledIn } from "./permission-template.ts";
import { RecentTokens } from "./recent-tokens.ts";
import { decodeTokenOf, type Token, timeFault } from "./token.ts";
import { calloutProof, identityOfToken } from "./token-identity.ts";
import { readUserClaims, type UserClaims } from "./user-claims.ts";
import { saysNothing, type UserGrants } from "./user-grants.ts";

/** An account that may be used now. */
export interface TrustedAccount {
  readonly claims: AccountClaims;
  /** Its own key signs no users, only its signing keys do. */
  readonly isStrict: boolean;
}

export interface TrustedAccounts {
  /** The refusal is for debug lines. A promise when it must be fetched first. */
  find(
    publicKey: string,
    signal?: AbortSignal,
  ): Result<TrustedAccount, string> | Promise<Result<TrustedAccount, string>>;
  /** The account if it is in use, even if it has expired. Fetches nothing. */
  loaded(publicKey: string): TrustedAccount | null;
  /** Why nobody new comes into accounts signed with this key: its operator has run out. Null while it holds. */
  expiryFault(issuer: string): string | null;
}

export interface TokenRefusal {
  readonly violation: ClosingViolation;
  readonly detail: string;
}

export type TokenVerdict = Result<Identity, TokenRefusal>;

export interface TokenUsersDeps {
  readonly accounts: TrustedAccounts;
  readonly crypto: Crypto;
  readonly clock: Pick<Clock, "wallMillis">;
  readonly callout: CalloutService;
  /** Of who brings no token of this kind; null refuses them. */
  readonly defaultSentinel: () => string | null;
  /** For what a token says to no effect. */
  readonly warn: (text: string) => void;
}

export class TokenUsers {
  readonly #deps: TokenUsersDeps;
  readonly #recent: RecentTokens = new RecentTokens();

  constructor(deps: TokenUsersDeps) {
    this.#deps = deps;
  }

  judge(
    request: ConnectOptions,
    client: TransportFacts,
    signal?: AbortSignal,
  ): TokenVerdict | Promise<TokenVerdict> {
    const sentinel = this.#deps.defaultSentinel();
    const isOwn = sentinel === null || this.#decode(request.jwt).ok;
    if (!isOwn) {
      const proofs = { own: "default", ofCallout: calloutProof({ ...request, jwt: "" }) } as const;
      return this.#judgeToken({ ...request, jwt: sentinel }, client, proofs, signal);
    }
    return request.jwt === ""
      ? denied("Authentication requires a user JWT")
      : this.#judgeToken(request, client, { own: "secret", ofCallout: "secret" }, signal);
  }

  hasCalloutIn(account: string): boolean {
    return (this.#deps.accounts.loaded(account)?.claims.authorization ?? null) !== null;
  }

  hasExpired(account: string): boolean {
    const expires = this.#deps.accounts.loaded(account)?.claims.expires ?? 0;
    return expires > 0 && this.#nowSeconds >= expires;
  }

  #judgeToken(
    request: ConnectOptions,
    client: TransportFacts,
    proofs: { readonly own: Proof; readonly ofCallout: Proof },
    signal?: AbortSignal,
  ): TokenVerdict | Promise<TokenVerdict> {
    const user = this.#readUser(request.jwt);
    if (!user.ok) {
      return denied(`User JWT not valid: ${user.refusal}`);
    }
    const { subject, grants } = user.value;
    const prove = (judged: TokenVerdict, isBearer: boolean): TokenVerdict => {
      if (!judged.ok) {
        // That it is revoked is told only to who was let in before.
        return denied(judged.refusal.detail);
      }
      const { crypto } = this.#deps;
      const fault = isBearer
        ? null
        : signatureFault(crypto, subject, client.nonce, request.signature);
      return fault === null ? judged : denied(fault);
    };
    const claim = claimOf(request);
    const shown: Claim = claim.kind === "jwt" ? { kind: "jwt", name: subject } : claim;
    const judge = (found: Result<TrustedAccount, string>): TokenVerdict => {
      if (!found.ok) {
        return denied(`Account JWT lookup error: ${found.refusal}`);
      }
      const template = found.value.claims.signingKeys.get(user.value.issuer);
      return prove(
        this.#judgeIn(found.value, user.value, { claim: shown, proof: proofs.own }, client),
        (template ?? grants).isBearer,
      );
    };
    const decide = (
      found: Result<TrustedAccount, string>,
    ): TokenVerdict | Promise<TokenVerdict> => {
      const verdict = judge(found);
      const service = found.ok ? found.value.claims.authorization : null;
      return !found.ok || !verdict.ok || service === null || service.users.includes(subject)
        ? verdict
        : this.#askService(found.value, service, {
            request,
            client,
            user: user.value,
            proof: proofs.ofCallout,
          });
    };
    const account = this.#deps.accounts.find(user.value.account, signal);
    return account instanceof Promise
      ? account.then((found) => decide(this.#forNewcomers(found)))
      : decide(this.#forNewcomers(account));
  }

  /** Who is in stays when the operator runs out; nobody else comes. */
  #forNewcomers(found: Result<TrustedAccount, string>): Result<TrustedAccount, string> {
    const fault = found.ok ? this.#deps.accounts.expiryFault(found.value.claims.issuer) : null;
    if (fault === null) {
      return found;
    }
    this.#deps.warn(`Logins are rejected: ${fault}`);
    return refused(fault);
  }

  /** The account has a service of its own that says who its users are; the token only leads there. */
  async #askService(
    home: TrustedAccount,
    service: ExternalAuthorization,
    { request, client, user, proof }: Asked,
  ): Promise<TokenVerdict> {
    const { claims } = home;
    const answer = await this.#deps.callout.ask({
      account: claims.subject,
      issuer: claims.subject,
      xkey: service.xkey,
      request,
      client,
      user: user.subject,
      userName: user.name,
      userTags: user.tags,
    });
    const fault = answer.ok ? answerFault(answer.value, home, service) : answer.refusal;
    if (fault !== null || !answer.ok) {
      this.#deps.warn(fault ?? "");
      return denied(fault ?? "");
    }
    const granted = answer.value.user;
    const target = this.#forNewcomers(await this.#deps.accounts.find(granted.account));
    if (!target.ok) {
      return denied(`no valid account for auth callout response: ${target.refusal}`);
    }
    const claim: Claim =
      granted.name === ""
        ? { kind: "jwt", name: user.subject }
        : { kind: "user", name: granted.name };
    const verdict = this.#judgeIn(target.value, granted, { claim, proof }, client, true);
    if (!verdict.ok) {
      this.#deps.warn(
        `Auth callout response on account "${claims.subject}": ${verdict.refusal.detail}`,
      );
    }
    return verdict;
  }

  /** What becomes of somebody who was let in, its account being perhaps another now, or gone. */
  renewed(identity: Identity, user: UserClaims, client: TransportFacts): TokenVerdict {
    const account = this.#deps.accounts.find(user.account);
    if (account instanceof Promise || !account.ok) {
      return refused({
        violation: violation.accountExpired,
        detail: "the account no longer exists",
      });
    }
    return this.#judgeIn(
      account.value,
      user,
      identity,
      client,
      identity.token?.isByCallout ?? false,
    );
  }

  #readUser(text: string): Result<UserClaims, string> {
    const token = this.#decode(text);
    if (!token.ok) {
      return token;
    }
    const fault = timeFault(token.value, this.#nowSeconds);
    return fault === null ? readUserClaims(token.value) : refused(fault);
  }

  #decode(text: string): Result<Token, string> {
    const recent = this.#recent.find(text);
    if (recent !== null) {
      return accepted(recent);
    }
    const token = decodeTokenOf("user", text, this.#deps.crypto);
    if (token.ok) {
      this.#recent.keep(text, token.value);
    }
    return token;
  }

  get #nowSeconds(): number {
    return Math.floor(this.#deps.clock.wallMillis() / 1000);
  }

  /** Everything but the signature over the nonce. */
  #judgeIn(
    { claims, isStrict }: TrustedAccount,
    user: UserClaims,
    { claim, proof }: Pick<Identity, "claim" | "proof">,
    client: TransportFacts,
    isByCallout = false,
  ): TokenVerdict {
    const granting = grantedTo(user, claims, isStrict);
    if (!granting.ok) {
      return denied(granting.refusal);
    }
    const grants = granting.value;
    if (isRevoked(claims.revocations, user)) {
      return refused({ violation: violation.userRevoked, detail: "User authentication revoked" });
    }
    if (grants.isBearer && claims.refusesBearers) {
      return denied("Account does not allow bearer tokens");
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
    const identity = identityOfToken(granted, client, this.#deps.clock.wallMillis());
    if (!identity.ok) {
      return denied(identity.refusal);
    }
    const { authorization } = claims;
    if (authorization === null) {
      return accepted(identity.value);
    }
    const isService = !isByCallout && authorization.users.includes(user.subject);
    return accepted(withoutAsking(identity.value, isService));
  }

  #warnOf({ subject, unknown }: UserClaims, { maxData }: UserGrants): void {
    const without = maxData > 0 ? [...unknown, "data"] : unknown;
    if (without.length > 0) {
      this.#deps.warn(
        `The JWT of user ${subject} contains fields that have no effect: ${without.join(", ")}`,
      );
    }
  }
}

interface Asked {
  readonly request: ConnectOptions;
  readonly client: TransportFacts;
  readonly user: UserClaims;
  readonly proof: Proof;
}

/** Whether the service may say this: only for accounts that its own allows, and signed by its own. */
function answerFault(
  { token, isSealed, user }: CalloutAnswer,
  { claims }: TrustedAccount,
  { accounts }: ExternalAuthorization,
): string | null {
  const signer = token.issuerAccount || token.issuer;
  if (!isSealed && signer !== claims.subject && !claims.signingKeys.has(signer)) {
    return "auth callout signing key is unknown";
  }
  const isAllowed =
    user.account === claims.subject || accounts[0] === "*" || accounts.includes(user.account);
  return isAllowed
    ? null
    : `account "${user.account}" not permitted as valid account option for auth callout for account "${claims.subject}"`;
}

/** Its own grants, or those of the key that signed it. */
function grantedTo(
  user: UserClaims,
  account: AccountClaims,
  isStrict: boolean,
): Result<UserGrants, string> {
  const template = account.signingKeys.get(user.issuer);
  const isKnown = user.issuer === account.subject ? !isStrict : template !== undefined;
  if (!isKnown) {
    return refused("User JWT issuer is not known");
  }
  if (template === undefined || template === null) {
    return accepted(user.grants);
  }
  return saysNothing(user.grants)
    ? filledIn(template, user, account)
    : refused("scoped users require no permissions or limits set");
}

function isRevoked(revocations: AccountClaims["revocations"], user: UserClaims): boolean {
  return [user.subject, "*"].some((key) => (revocations.get(key) ?? -1) >= user.issuedAt);
}

function denied(detail: string): { readonly ok: false; readonly refusal: TokenRefusal } {
  return refused({ violation: violation.authorization, detail });
}
