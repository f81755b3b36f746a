// Turns credentials and transport facts into an Identity or a refusal, for every kind of session. A
// new Authenticator is created when a reload changes users or accounts. Its texts for the log
// contain no secrets.

import { commonPermissions } from "../accounts/common-permissions.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { hasSameTags } from "../config/diff/changes.ts";
import { sameValue } from "../config/diff/same-value.ts";
import { authTimeoutMillis, maxLoginQueueMillis } from "../config/options/auth-timeout.ts";
import type { Options } from "../config/options/options.ts";
import type { ConnectionType } from "../config/options/user-options.ts";
import type { Crypto } from "../ports/crypto.ts";
import type { Random } from "../ports/random.ts";
import { closedReason } from "../protocol/closed-reason.ts";
import { type ConnectOptions, connectDefaults } from "../protocol/connect-options.ts";
import { type ClosingViolation, violation } from "../protocol/violation.ts";
import { type AuthResult, failed, refusal, violationOf } from "./auth-result.ts";
import { type ConfiguredCallout, withCalloutSubjectsDenied } from "./callout/configured-callout.ts";
import { ConfiguredLogin, globalIdentity } from "./configured-login.ts";
import { hasSecret, type Identity } from "./identity.ts";
import { previewJwt } from "./jwt/jwt.ts";
import type { JwtAuthResult, JwtUsers } from "./jwt/jwt-users.ts";
import { type OidcLogin, rejection } from "./oidc/oidc-login.ts";
import { isSameText } from "./password.ts";
import { defaultSystemAccount, KnownUsers, realmOf } from "./realm.ts";
import { isMqtt, type TransportInfo } from "./transport-info.ts";
import { proxyRequired, TrustedProxies } from "./trusted-proxies.ts";

export interface AuthenticatorDeps {
  /** In operator mode, user JWTs replace the configured users. */
  readonly jwtUsers: JwtUsers | null;
  /** Null or absent without an oidc block. */
  readonly oidc?: OidcLogin | null;
  /** The auth callout of the configuration file. */
  readonly callout: ConfiguredCallout | null;
  warn(text: string): void;
}

/** The authentication that a listener requires of new connections. */
export interface LoginRequirements {
  /** Nothing but CONNECT is accepted before authentication. */
  readonly isRequired: boolean;
  /** INFO contains auth_required. */
  readonly isAnnounced: boolean;
  /** INFO contains a nonce. */
  readonly needsNonce: boolean;
}

/** A way to log in that takes precedence over the configured users. */
interface LoginMethod {
  /** Null if the credentials are not meant for this method. */
  authenticate(
    request: ConnectOptions,
    transport: TransportInfo,
    signal?: AbortSignal,
  ): AuthResult | Promise<AuthResult> | null;
  /** Null if the identity does not come from this method. */
  renewed(identity: Identity, transport: TransportInfo): Result<Identity, ClosingViolation> | null;
}

/** The credentials of a CONNECT that can be checked again without the client. */
export type KeptCredentials = Pick<ConnectOptions, "user" | "password" | "token">;

const noDeps: AuthenticatorDeps = { jwtUsers: null, callout: null, warn: () => undefined };
const nonceBytes = 11;

export class Authenticator {
  readonly #options: Options;
  readonly #crypto: Crypto;
  readonly #deps: AuthenticatorDeps;
  readonly #users: KnownUsers;
  readonly #proxies: TrustedProxies;
  /** The first method that takes a login decides on it. */
  readonly #methods: readonly LoginMethod[];
  readonly #logins: Map<ConnectionType | "HTTP", ConfiguredLogin> = new Map();
  readonly #noAuthPasswords: Map<string, string> = new Map();

  /** `users` may have been prepared for these options. */
  constructor(
    options: Options,
    crypto: Crypto,
    deps: AuthenticatorDeps = noDeps,
    users: KnownUsers = new KnownUsers(crypto),
  ) {
    this.#options = options;
    this.#crypto = crypto;
    this.#deps = deps;
    this.#users = users;
    this.#proxies = new TrustedProxies(options.trustedProxies, crypto);
    this.#methods = [
      options.systemLogin ? this.#systemMethod(options.systemLogin) : null,
      deps.oidc ? this.#oidcMethod(deps.oidc) : null,
      deps.jwtUsers && this.#operatorMethod(deps.jwtUsers),
    ].filter((method) => method !== null);
  }

  requirementsFor(type: ConnectionType): LoginRequirements {
    const { hasCredentials, noAuthUser, users } = this.#loginFor({ connectionType: type }).realm;
    const usesTokens = this.#deps.jwtUsers !== null;
    const isRequired = usesTokens || hasCredentials;
    return {
      isRequired,
      isAnnounced: isRequired && noAuthUser === "",
      needsNonce: usesTokens || users.hasKeys || this.#proxies.areThere,
    };
  }

  /**
   * Whether a peer that sends no credentials is admitted, without a JWT or a callout's decision.
   */
  admitsAnonymous(connectionType: ConnectionType): boolean {
    const { realm } = this.#loginFor({ connectionType });
    const isDelegated = realm.isDelegated && (realm.hasCallout || this.#deps.jwtUsers !== null);
    const isOpen = !realm.hasCredentials || realm.allowsAnonymousGlobal || realm.noAuthUser !== "";
    return isOpen && !isDelegated;
  }

  get hasPlainPasswords(): boolean {
    const { users, single } = this.#loginFor({ connectionType: "STANDARD" }).realm;
    return users.hasPlainPasswords || single?.password.isBcrypt === false;
  }

  /** The value for `TransportInfo.proxy`. */
  proxyOf(signature: string, nonce: string): string | null | Promise<string | null> {
    return this.#proxies.signerOf(signature, nonce);
  }

  /** Whether auth callout requests are published in this account. */
  hasCalloutIn(account: string): boolean {
    const { callout, jwtUsers } = this.#deps;
    return callout?.account === account || jwtUsers?.hasCalloutIn(account) === true;
  }

  hasExpired(account: string): boolean {
    return this.#deps.jwtUsers?.hasExpired(account) ?? false;
  }

  /**
   * Returns a promise only if it must wait for bcrypt, ML-DSA, an OIDC token's check, an account
   * resolver or an auth callout. `signal` cancels that work.
   */
  authenticate(
    given: ConnectOptions,
    transport: TransportInfo,
    signal?: AbortSignal,
  ): AuthResult | Promise<AuthResult> {
    // In operator mode, an MQTT client sends its JWT as the password.
    const hasJwtAsPassword =
      this.#deps.jwtUsers !== null && isMqtt(transport.connectionType) && given.jwt === "";
    const request = hasJwtAsPassword ? { ...given, jwt: given.password } : given;
    if (transport.proxy === null) {
      return refusal(request, "proxy is not trusted", violation.proxyNotTrusted);
    }
    const { isDelegated } = this.#loginFor(transport).realm;
    const decided =
      firstOf(isDelegated ? this.#methods : [], (method) =>
        method.authenticate(request, transport, signal),
      ) ?? this.#byConfiguration(request, transport, signal);
    return andThen(decided, (result) => requiringSecret(result, request, transport));
  }

  /** How long `authenticate` may take. An auth callout may use a whole authentication timeout. */
  get maxCheckMillis(): number {
    return maxLoginQueueMillis + authTimeoutMillis(this.#options);
  }

  /**
   * Unlike a configured user, this one does not make an open server reject clients that send
   * unknown credentials.
   */
  #systemMethod({ user, password }: NonNullable<Options["systemLogin"]>): LoginMethod {
    const identity: Identity = {
      ...globalIdentity({ kind: "user", name: user }, "secret"),
      account: this.#options.systemAccount ?? defaultSystemAccount,
      isSystemLogin: true,
    };
    return {
      authenticate: (request) =>
        request.user === user && isSameText(request.password, password, this.#crypto)
          ? accepted(identity)
          : null,
      renewed: ({ isSystemLogin }) => (isSystemLogin ? accepted(identity) : null),
    };
  }

  #oidcMethod(oidc: OidcLogin): LoginMethod {
    const restricted = (identity: Identity): Identity =>
      // The subject of a token is never the callout service's user, even if it has the same name.
      this.hasCalloutIn(identity.account) ? withCalloutSubjectsDenied(identity, false) : identity;
    return {
      authenticate: (request, transport, signal) =>
        oidc
          .authenticate(request, transport, signal)
          ?.then((result) => (result.ok ? accepted(restricted(result.value)) : result)) ?? null,
      renewed: ({ oidc: token }, transport) => {
        const result = token === undefined ? null : oidc.renewed(token, transport);
        if (result?.ok === false) {
          this.#deps.warn(`After a reload: ${rejection(result.refusal, token)}`);
          return refused(violation.authorization);
        }
        return result && accepted(restricted(result.value));
      },
    };
  }

  #operatorMethod(jwtUsers: JwtUsers): LoginMethod {
    return {
      authenticate: (request, transport, signal) =>
        andThen(jwtUsers.authenticate(request, transport, signal), (result) =>
          this.#completed(byToken(request, result), request, transport),
        ),
      renewed: (identity, transport) => {
        const result = identity.token && jwtUsers.renewed(identity, identity.token.user, transport);
        return result?.ok === false ? refused(result.refusal.violation) : result;
      },
    };
  }

  /** Decides on the logins that no method takes, with the configured users and the auth callout. */
  #byConfiguration(
    request: ConnectOptions,
    transport: TransportInfo,
    signal?: AbortSignal,
  ): AuthResult | Promise<AuthResult> {
    const login = this.#loginFor(transport);
    const decided = andThen(login.authenticate(request, transport, signal), (known) =>
      this.#completed(known, request, transport),
    );
    return andThen(decided, (result) => {
      const note = result.ok ? null : this.#deps.oidc?.explainIgnored(request);
      return result.ok || !note
        ? result
        : refused({ ...result.refusal, logText: `${result.refusal.logText} - ${note}` });
    });
  }

  /**
   * Applies the proxy requirement and the auth callout to the result for a configured user or a
   * user JWT.
   */
  #completed(
    known: AuthResult,
    request: ConnectOptions,
    transport: TransportInfo,
  ): AuthResult | Promise<AuthResult> {
    if (known.ok && known.value.needsProxy && !transport.proxy) {
      return refusal(request, proxyRequired);
    }
    const { callout } = this.#deps;
    const result = known.ok ? accepted(this.#withoutCalloutAccess(known.value)) : known;
    return callout !== null && this.#loginFor(transport).realm.isDelegated
      ? this.#byCallout(callout, result, request, transport)
      : result;
  }

  /**
   * `known` is the result for the configured users. Every rejection is also published in the
   * service's account.
   */
  #byCallout(
    callout: ConfiguredCallout,
    known: AuthResult,
    request: ConnectOptions,
    transport: TransportInfo,
  ): AuthResult | Promise<AuthResult> {
    if (!known.ok && known.refusal.violation === violation.loginUnavailable) {
      return known;
    }
    const calloutAccount = callout.account;
    const identity = known.ok ? known.value : null;
    if (!callout.decidesOn(identity, request, transport)) {
      const detail = closedReason.authenticationViolation;
      return known.ok ? known : refused({ ...known.refusal, detail, calloutAccount });
    }
    if (transport.isProbe === true) {
      return refusal(request, "the auth callout service decides");
    }
    const implied = this.#impliedCredentials(identity, request, transport);
    return callout.ask(identity, request, transport, implied).then((reply) =>
      reply.ok
        ? reply
        : refused({
            ...refusal(request, reply.refusal).refusal,
            calloutAccount,
            isUnanswered: reply.isUnanswered,
          }),
    );
  }

  /**
   * The request to a callout service contains the credentials of the `no_auth_user`, and an MQTT
   * password that is a user JWT as `jwt`.
   */
  #impliedCredentials(
    known: Identity | null,
    { password }: ConnectOptions,
    { connectionType }: TransportInfo,
  ): Partial<ConnectOptions> {
    if (known?.proof === "default") {
      const { kind, name } = known.claim;
      return kind === "nkey" ? { nkey: name } : { user: name, password: this.#passwordOf(name) };
    }
    const isJwt = isMqtt(connectionType) && previewJwt("user", password, this.#crypto).ok;
    return isJwt ? { jwt: password } : {};
  }

  #passwordOf(noAuthUser: string): string {
    return this.#noAuthPasswords.getOrInsertComputed(noAuthUser, () => {
      const { authorization, accounts } = this.#options;
      const users = [authorization, ...accounts].flatMap((block) => block.users);
      return users.find(({ name }) => name === noAuthUser)?.password ?? "";
    });
  }

  /**
   * Whether a client whose first operation is not CONNECT goes to the auth callout service, as the
   * `no_auth_user`.
   */
  asksWithoutConnect(transport: TransportInfo): boolean {
    const { jwtUsers, callout } = this.#deps;
    const login = this.#loginFor(transport);
    return jwtUsers === null && callout !== null && login.withoutConnect(transport) !== null;
  }

  /**
   * The identity of a client whose first operation is not CONNECT. Null if it must authenticate.
   */
  withoutConnect(transport: TransportInfo): Identity | null {
    const { jwtUsers, callout } = this.#deps;
    if (jwtUsers !== null || callout !== null || transport.requiresSecret === true) {
      return null;
    }
    const identity = this.#loginFor(transport).withoutConnect(transport);
    return identity?.needsProxy === false ? identity : null;
  }

  /**
   * Checks a connection again after a reload or an account JWT update. `former` accepted it, and
   * may be this object. The result is its current identity, or the violation that closes it.
   */
  renewed(
    identity: Identity,
    former: Authenticator,
    transport: TransportInfo,
  ): Result<Identity, ClosingViolation> {
    const { callout } = this.#deps;
    const { proxy = "" } = transport;
    if (proxy === null || (proxy !== "" && !this.#proxies.has(proxy))) {
      return refused(violation.proxyNotTrusted);
    }
    const byMethod = firstOf(this.#methods, (method) => method.renewed(identity, transport));
    if (byMethod !== null) {
      return byMethod;
    }
    if (identity.oidc !== undefined) {
      // The reload has removed the oidc block.
      return refused(violation.authorization);
    }
    if (identity.token !== null) {
      // The decision of an auth callout stays valid as long as the same service is configured and
      // the server's tags are unchanged.
      const isSame =
        callout?.isSame(former.#deps.callout) === true &&
        hasSameTags(former.#options, this.#options);
      return isSame ? accepted(identity) : refused(violation.authorization);
    }
    const { realm } = former.#loginFor(transport);
    const now = this.#loginFor(transport).renewed(identity, realm, transport);
    if (
      now === null ||
      (now.needsProxy && !proxy) ||
      (transport.requiresSecret && !hasSecret(now))
    ) {
      return refused(violation.authorization);
    }
    return accepted(this.#withoutCalloutAccess(now));
  }

  /**
   * Checks the credentials of an open connection that `renewed` has not accepted. Only configured
   * users and secrets apply. Returns a promise only if it must wait for bcrypt.
   */
  recheck(
    kept: KeptCredentials,
    given: TransportInfo,
    signal: AbortSignal,
  ): AuthResult | Promise<AuthResult> {
    const request = { ...connectDefaults, ...kept };
    const transport = { ...given, isProbe: true, isRecheck: true };
    return andThen(this.#byConfiguration(request, transport, signal), (result) =>
      requiringSecret(result, request, transport),
    );
  }

  /**
   * The identity of a connection while `recheck` waits for bcrypt. Withdrawn permissions end at
   * once, and new ones wait for the result. Null if the user has moved to another account.
   */
  duringRecheck(
    identity: Identity,
    kept: KeptCredentials,
    transport: TransportInfo,
  ): Identity | null {
    const claimed = this.#withoutCalloutAccess(
      this.#loginFor(transport).claimedUser(kept.user, transport) ??
        globalIdentity(identity.claim, "none"),
    );
    if (claimed.account !== identity.account) {
      return null;
    }
    return sameValue(claimed.permissions, identity.permissions)
      ? identity
      : { ...identity, permissions: commonPermissions(identity.permissions, claimed.permissions) };
  }

  /** Identities that come from a JWT already have these denials. */
  #withoutCalloutAccess(identity: Identity): Identity {
    if (identity.token !== null || !this.hasCalloutIn(identity.account)) {
      return identity;
    }
    return this.#deps.callout?.restricted(identity) ?? withCalloutSubjectsDenied(identity, false);
  }

  #loginFor({
    connectionType,
    isHttpGateway,
  }: Pick<TransportInfo, "connectionType" | "isHttpGateway">): ConfiguredLogin {
    const key = isHttpGateway ? "HTTP" : connectionType;
    let login = this.#logins.get(key);
    if (login === undefined) {
      const realm = realmOf(this.#options, connectionType, this.#users, isHttpGateway);
      login = new ConfiguredLogin(realm, this.#crypto, this.#deps.warn);
      this.#logins.set(key, login);
    }
    return login;
  }
}

/** A new challenge for INFO. */
export function makeNonce(random: Random): string {
  return random.bytes(nonceBytes).toBase64({ alphabet: "base64url", omitPadding: true });
}

/** Returns null if the login does not rest on a configured user name, password or token. */
export function keptCredentials(
  { user, password, token, nkey }: ConnectOptions,
  identity: Identity,
): KeptCredentials | null {
  const isConfigured = identity.token === null && identity.oidc === undefined && nkey === "";
  return isConfigured && (user !== "" || password !== "" || token !== "")
    ? { user, password, token }
    : null;
}

function requiringSecret(
  result: AuthResult,
  request: ConnectOptions,
  transport: TransportInfo,
): AuthResult {
  return result.ok && transport.requiresSecret === true && !hasSecret(result.value)
    ? refusal(request, "anonymous logins are not allowed here", violation.secretRequired)
    : result;
}

function firstOf<Outcome>(
  methods: readonly LoginMethod[],
  ask: (method: LoginMethod) => Outcome | null,
): Outcome | null {
  for (const method of methods) {
    const outcome = ask(method);
    if (outcome !== null) {
      return outcome;
    }
  }
  return null;
}

/** Stays synchronous unless one of the steps is not. */
function andThen<Value>(
  value: Value | Promise<Value>,
  next: (value: Value) => AuthResult | Promise<AuthResult>,
): AuthResult | Promise<AuthResult> {
  return value instanceof Promise ? value.then(next) : next(value);
}

function byToken(request: ConnectOptions, result: JwtAuthResult): AuthResult {
  if (result.ok) {
    return result;
  }
  // The user named in a rejected JWT is not logged, because nothing vouches for it.
  const { detail } = result.refusal;
  const logText = request.jwt === "" ? refusal(request, detail).refusal.logText : failed;
  return refused({ ...result.refusal, violation: violationOf(detail), logText });
}
