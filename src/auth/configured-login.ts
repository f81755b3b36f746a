// Authenticates a connection against the users, nkeys, token and certificate names of the
// configuration, and repeats the check after a reload. JWTs, the auth callout and proxies are
// handled by the Authenticator.

import { accepted } from "../base/result.ts";
import { goQuote } from "../formats/go-quote.ts";
import { algorithmOfNkey, isAlgorithmAllowed } from "../formats/ml-dsa-nkey.ts";
import { loginSignatureError } from "../formats/nonce-signature.ts";
import type { Crypto } from "../ports/crypto.ts";
import { type ConnectOptions, connectDefaults } from "../protocol/connect-options.ts";
import { type AuthResult, refusal, unchecked } from "./auth-result.ts";
import { userOfCertificate } from "./certificate-user.ts";
import { type Claim, claimOf, displayUser } from "./claim.ts";
import type { Claimant, SecretMatch } from "./hash-checks.ts";
import { type Identity, isConnectionTypeAllowed, type Proof } from "./identity.ts";
import { isSameText, type Password } from "./password.ts";
import type { Realm } from "./realm.ts";
import { nonceSignerOf, type TransportInfo } from "./transport-info.ts";
import { type ConfiguredUser, globalAccount } from "./user-list.ts";

type Login = AuthResult | Promise<AuthResult>;

export class ConfiguredLogin {
  readonly realm: Realm;
  readonly #crypto: Crypto;
  readonly #warn: (text: string) => void;

  constructor(realm: Realm, crypto: Crypto, warn: (text: string) => void) {
    this.realm = realm;
    this.#crypto = crypto;
    this.#warn = warn;
  }

  /** Returns a promise only if a bcrypt hash or an ML-DSA signature must be checked. */
  authenticate(request: ConnectOptions, transport: TransportInfo, signal?: AbortSignal): Login {
    const claimant = { address: transport.host, signal };
    const { hasCredentials, openAccount, users, mappedUsers, allowsAnonymousGlobal } = this.realm;
    if (!hasCredentials) {
      return accepted({ ...globalIdentity(claimOf(request), "none"), account: openAccount });
    }
    const byKey = users.hasKeys ? this.#byKey(request, transport) : null;
    if (byKey !== null) {
      return byKey;
    }
    if (mappedUsers !== null) {
      return this.#byCertificate(request, transport, claimant);
    }
    const byName =
      users.hasNames || allowsAnonymousGlobal ? this.#byName(request, transport, claimant) : null;
    return byName ?? this.#bySingleSecret(request, transport, claimant);
  }

  /**
   * The identity of a client whose first operation is not CONNECT, or null. A no_auth_user that is
   * an nkey does not apply.
   */
  withoutConnect({ connectionType }: TransportInfo): Identity | null {
    const { hasCredentials, allowsAnonymousGlobal, users, noAuthUser } = this.realm;
    if (!hasCredentials || allowsAnonymousGlobal) {
      return globalIdentity({ kind: "none", name: "" }, "none");
    }
    const user = users.byName(noAuthUser);
    return user !== null && isConnectionTypeAllowed(user.allowedConnectionTypes, connectionType)
      ? identityOf(user, "user", "default")
      : null;
  }

  /**
   * The current identity of a connection that `former` accepted. Null if it is no longer accepted,
   * or if that depends on its secret because the configured one has changed.
   */
  renewed(identity: Identity, former: Realm, transport: TransportInfo): Identity | null {
    const { mappedUsers, hasCredentials } = this.realm;
    const { proof, claim } = identity;
    if (mappedUsers !== null && claim.kind !== "nkey") {
      return this.#renewedByCertificate(former, transport);
    }
    if (!hasCredentials || proof === "default" || claim.kind === "none") {
      return this.#renewedWithoutCredentials(identity, transport);
    }
    return proof === "certificate" ? null : this.#renewedBySecret(identity, former, transport);
  }

  /**
   * The identity of the listed user whose password would be checked for these credentials, or null.
   * Nothing is verified, so the result must never grant anything.
   */
  claimedUser(name: string, transport: TransportInfo): Identity | null {
    const { mappedUsers, users } = this.realm;
    const user = mappedUsers === null ? users.byName(name) : this.#userOfCertificate(transport);
    return user && identityOf(user, "user", "none");
  }

  #renewedByCertificate(former: Realm, transport: TransportInfo): Identity | null {
    const user = this.#userOfCertificate(transport);
    if (user === null) {
      return null;
    }
    const before = former.users.byName(user.name);
    const isKnown = user.needsCertificate || before?.password.isSame(user.password);
    return isKnown ? identityOf(user, "user", "certificate") : null;
  }

  #renewedWithoutCredentials(
    { claim, user, nkey }: Identity,
    transport: TransportInfo,
  ): Identity | null {
    const result = this.authenticate(connectDefaults, transport);
    if (result instanceof Promise || !result.ok) {
      return null;
    }
    return result.value.proof === "none" ? { ...result.value, claim, user, nkey } : result.value;
  }

  #renewedBySecret(identity: Identity, former: Realm, transport: TransportInfo): Identity | null {
    const { claim, proof } = identity;
    const { kind, name } = claim;
    if (proof === "none") {
      // The credentials that it sent were never checked.
      return null;
    }
    const find = ({ users }: Realm): ConfiguredUser | null =>
      kind === "nkey" ? users.byKey(name) : users.byName(name);
    const user = kind === "token" ? null : find(this.realm);
    if (user !== null) {
      const isAllowed =
        find(former)?.password.isSame(user.password) &&
        !user.needsCertificate &&
        isConnectionTypeAllowed(user.allowedConnectionTypes, transport.connectionType);
      return isAllowed ? identityOf(user, kind, proof) : null;
    }
    const { token, single } = this.realm;
    const isUnchanged =
      kind === "token"
        ? isSameSecret(token, former.token)
        : single?.user === name &&
          former.single?.user === name &&
          single.password.isSame(former.single.password);
    return isUnchanged ? this.#singleIdentity(claim, proof) : null;
  }

  /** Null if no nkey is involved. */
  #byKey(request: ConnectOptions, transport: TransportInfo): Login | null {
    const { users, noAuthUser } = this.realm;
    const isDefault = hasNoCredentials(request) && request.nkey === "";
    const key = isDefault ? noAuthUser : request.nkey;
    const user = users.byKey(key);
    if (key === "" || (isDefault && user === null)) {
      return null;
    }
    if (user === null) {
      return refusal(request, "unknown nkey");
    }
    if (!isConnectionTypeAllowed(user.allowedConnectionTypes, transport.connectionType)) {
      return refusal(request, "connection type not allowed");
    }
    if (key === noAuthUser) {
      return accepted(identityOf(user, "nkey", "default"));
    }
    if (!isAlgorithmAllowed(this.realm.allowedAlgorithms, algorithmOfNkey(key))) {
      return refusal(request, "nkey algorithm not allowed");
    }
    const signed = { key, signature: request.signature };
    const outcome = loginSignatureError(
      this.#crypto,
      nonceSignerOf(transport),
      signed,
      transport.nonce,
    );
    const decide = (error: string | null): AuthResult =>
      error === null ? accepted(identityOf(user, "nkey", "secret")) : refusal(request, error);
    return outcome instanceof Promise ? outcome.then(decide) : decide(outcome);
  }

  #userOfCertificate({ certificate }: TransportInfo): ConfiguredUser | null {
    const { mappedUsers } = this.realm;
    return certificate && mappedUsers && userOfCertificate(certificate, mappedUsers);
  }

  /** A user that has a password must send it as well. */
  #byCertificate(request: ConnectOptions, transport: TransportInfo, claimant: Claimant): Login {
    const user = this.#userOfCertificate(transport);
    if (user === null) {
      return refusal(request, "no user matches the certificate");
    }
    if (request.user !== "") {
      const name = goQuote(request.user);
      this.#warn(`User ${name} found in connect proto, but user required from cert`);
    }
    const identity = identityOf(user, "user", "certificate");
    return checked(request, user.password.matches(request.password, claimant), identity);
  }

  /** Null if no user name is involved. */
  #byName(request: ConnectOptions, transport: TransportInfo, claimant: Claimant): Login | null {
    const { users, noAuthUser, allowsAnonymousGlobal } = this.realm;
    const isDefault = hasNoCredentials(request);
    if (isDefault && allowsAnonymousGlobal) {
      return accepted(globalIdentity(claimOf(request), "none"));
    }
    const name = isDefault ? noAuthUser : request.user;
    const user = users.byName(name);
    if (name === "" || (isDefault && user === null)) {
      return null;
    }
    if (
      user === null ||
      !isConnectionTypeAllowed(user.allowedConnectionTypes, transport.connectionType)
    ) {
      const detail = user === null ? "unknown user" : "connection type not allowed";
      return transport.isRecheck
        ? refusal(request, detail)
        : this.#refuseSlowly(request, detail, claimant);
    }
    if (isDefault || (name === noAuthUser && user.needsCertificate && request.password === "")) {
      return accepted(identityOf(user, "user", "default"));
    }
    if (user.needsCertificate) {
      return refusal(request, "user requires a client certificate");
    }
    const identity = identityOf(user, "user", request.password === "" ? "name" : "secret");
    return checked(request, user.password.matches(request.password, claimant), identity);
  }

  /**
   * Takes as long as a wrong password, so that timing does not reveal which users exist. With an
   * auth callout, most valid users are unknown here, and must not each wait for a hash.
   */
  #refuseSlowly(request: ConnectOptions, detail: string, claimant: Claimant): Login {
    const { hasCallout, users } = this.realm;
    const wasted = !hasCallout && users.decoy.matchesFor(false, request.password, claimant);
    return afterMatch(request, wasted, () => refusal(request, detail));
  }

  #bySingleSecret(request: ConnectOptions, transport: TransportInfo, claimant: Claimant): Login {
    const { token, single } = this.realm;
    if (token !== null) {
      const identity = this.#singleIdentity(claimOf(request), "secret");
      return checked(request, token.matches(request.token, claimant), identity);
    }
    if (single === null) {
      return refusal(request, "no credentials");
    }
    const isUser = isSameText(single.user, request.user, this.#crypto);
    if (!isUser && transport.isRecheck) {
      return refusal(request, "unknown user");
    }
    return checked(
      request,
      single.password.matchesFor(isUser, request.password, claimant),
      this.#singleIdentity(claimOf(request), request.password === "" ? "name" : "secret"),
    );
  }

  #singleIdentity(claim: Claim, proof: Proof): Identity {
    return { ...globalIdentity(claim, proof), needsProxy: this.realm.needsProxy };
  }
}

function checked(request: ConnectOptions, match: SecretMatch, identity: Identity): Login {
  return afterMatch(request, match, (isRight) =>
    isRight ? accepted(identity) : refusal(request, "wrong password or token"),
  );
}

function afterMatch(
  request: ConnectOptions,
  match: SecretMatch,
  decide: (isRight: boolean) => AuthResult,
): Login {
  if (match === null) {
    return unchecked(request, "too many wrong passwords or tokens are waiting for bcrypt");
  }
  return match instanceof Promise ? match.then(decide) : decide(match);
}

function isSameSecret(one: Password | null, other: Password | null): boolean {
  return one !== null && other !== null && one.isSame(other);
}

function hasNoCredentials(request: ConnectOptions): boolean {
  return request.user === "" && request.password === "" && request.token === "";
}

function identityOf(user: ConfiguredUser, kind: Claim["kind"], proof: Proof): Identity {
  const { name, account, permissions, allowedConnectionTypes, needsProxy, limits } = user;
  const identity = globalIdentity({ kind, name }, proof);
  return { ...identity, account, permissions, allowedConnectionTypes, needsProxy, limits };
}

export function globalIdentity(claim: Claim, proof: Proof): Identity {
  return {
    account: globalAccount,
    proof,
    claim,
    user: displayUser(claim),
    nkey: claim.kind === "nkey" ? claim.name : null,
    permissions: null,
    limits: null,
    expiresAtMillis: 0,
    allowedConnectionTypes: [],
    needsProxy: false,
    token: null,
  };
}
