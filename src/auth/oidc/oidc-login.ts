// Authenticates connections that present a token of a configured OpenID Connect issuer, and applies
// the issuer's rules to them, at login and again after a reload.

import { loggable } from "../../base/loggable.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import type { OidcIssuerOptions, OidcRule } from "../../config/options/oidc-options.ts";
import type { Options } from "../../config/options/options.ts";
import type { PermissionOptions } from "../../config/options/user-options.ts";
import { looksLikeJwt } from "../../formats/compact-jwt.ts";
import type { ConnectOptions } from "../../protocol/connect-options.ts";
import { violation } from "../../protocol/violation.ts";
import { type AuthResult, failed, violationOf } from "../auth-result.ts";
import { type Identity, isConnectionTypeAllowed } from "../identity.ts";
import type { TransportInfo } from "../transport-info.ts";
import { proxyRequired } from "../trusted-proxies.ts";
import { globalAccount } from "../user-list.ts";
import { expandGrants, expandList, expandPermissions, unmetCondition } from "./rules.ts";
import {
  entryFor,
  lacksAudience,
  quoted,
  readToken,
  type TokenClaims,
  type UnverifiedToken,
} from "./token.ts";
import type { TokenVerifier } from "./token-verifier.ts";

type Client = Pick<TransportInfo, "connectionType" | "proxy">;

export class OidcLogin {
  readonly #options: Options;
  readonly #verifier: TokenVerifier;
  /** By account. */
  readonly #defaultPermissions: Map<string, PermissionOptions | null> = new Map();

  constructor(options: Options, verifier: TokenVerifier) {
    this.#options = options;
    this.#verifier = verifier;
  }

  /** Null if the client did not present a token that names a configured issuer. */
  authenticate(
    request: ConnectOptions,
    client: Client,
    signal?: AbortSignal,
  ): Promise<AuthResult> | null {
    const token = this.#tokenIn(request);
    return token && this.#byToken(token, client, signal);
  }

  #tokenIn(request: ConnectOptions): UnverifiedToken | null {
    for (const secret of secretsOf(request)) {
      const token = readToken(secret);
      if (
        token.ok &&
        this.#options.oidc.some(({ issuer }) => issuer === token.value.claims["iss"])
      ) {
        return token.value;
      }
    }
    return null;
  }

  /**
   * For a login that `authenticate` did not take: why it was not an acceptable token. Null if it
   * was not meant as one.
   */
  explainIgnored(request: ConnectOptions): string | null {
    const isBareToken = request.user === "" && request.token !== "";
    const secret = secretsOf(request).find(looksLikeJwt) ?? (isBareToken ? request.token : null);
    if (secret === null) {
      return looksLikeJwt(request.user) ? rejection("it was sent as the user name") : null;
    }
    const token = readToken(secret);
    const entry = token.ok ? entryFor(token.value.claims, this.#options.oidc) : token;
    return entry.ok ? null : rejection(entry.refusal);
  }

  /** Applies the current issuers and rules to a token that was verified earlier. */
  renewed(token: TokenClaims, client: Client): Result<Identity, string> {
    const entry = entryFor(token.claims, this.#options.oidc);
    return entry.ok ? this.grant(token, entry.value, client) : entry;
  }

  /** Without a client, the restrictions on its connection are not checked. */
  grant(
    token: TokenClaims,
    { rules }: OidcIssuerOptions,
    client: Client | null,
  ): Result<Identity, string> {
    const rule = rules.find((one) => unmetCondition(one, token.claims) === null);
    if (rule === undefined) {
      return refused("no rule matches its claims");
    }
    if (
      lacksAudience(token.claims) &&
      !rule.conditions.some(({ claim }) => claim === "client_id")
    ) {
      return refused('it has no audience, and the rule that matches it does not name "client_id"');
    }
    const needsProxy = this.#options.authorization.needsProxy ?? false;
    if (client !== null && needsProxy && !client.proxy) {
      return refused(proxyRequired);
    }
    const { account, allowedConnectionTypes, limits, rateLimits } = rule;
    if (client && !isConnectionTypeAllowed(allowedConnectionTypes, client.connectionType)) {
      return refused(`its rule does not allow the connection type ${client.connectionType}`);
    }
    const permissions = this.#permissionsOf(rule, token);
    if (!permissions.ok) {
      return permissions;
    }
    const clientIds = expandList(rule.mqttClientIds ?? [], token.claims, false);
    if (!clientIds.ok) {
      return clientIds;
    }
    const user = loggable(token.subject);
    // A budget has one rate, so tokens of one subject whose rules set different rates cannot share
    // it.
    const rateKey = `oidc:${JSON.stringify([token.issuer, token.subject, rateLimits?.user])}`;
    return accepted({
      account,
      proof: "secret",
      claim: { kind: "user", name: user },
      user,
      nkey: null,
      permissions: permissions.value,
      limits: { ...limits, rateKey, ...(rateLimits && { rates: rateLimits }) },
      expiresAtMillis: token.expiresAtMillis,
      allowedConnectionTypes,
      needsProxy,
      token: null,
      oidc: token,
      ...(rule.mqttClientIds && { mqttClientIds: clientIds.value }),
    });
  }

  async #byToken(
    token: UnverifiedToken,
    client: Client,
    signal?: AbortSignal,
  ): Promise<AuthResult> {
    const entry = entryFor(token.claims, this.#options.oidc);
    if (!entry.ok) {
      return rejected(entry.refusal, null);
    }
    const verified = await this.#verifier.verify(token, entry.value, signal);
    if (!verified.ok) {
      const { reason, isTemporary } = verified.refusal;
      return isTemporary ? undecided(reason) : rejected(reason, null);
    }
    const identity = this.grant(verified.value, entry.value, client);
    return identity.ok ? identity : rejected(identity.refusal, verified.value);
  }

  #permissionsOf(
    { permissions, grants, account }: OidcRule,
    token: TokenClaims,
  ): Result<PermissionOptions | null, string> {
    if (grants !== undefined) {
      return expandGrants(grants, permissions, token);
    }
    if (permissions !== null) {
      return expandPermissions(permissions, token.claims);
    }
    return accepted(
      this.#defaultPermissions.getOrInsertComputed(account, () => {
        const { authorization, accounts } = this.#options;
        const owner =
          account === globalAccount ? authorization : accounts.find(({ name }) => name === account);
        return owner?.defaultPermissions ?? null;
      }),
    );
  }
}

/**
 * A client that logs in with an nkey, or with a name and an ordinary password, is not overruled by
 * a token in its cookies.
 */
function secretsOf({ nkey, user, password, token, jwt }: ConnectOptions): readonly string[] {
  if (nkey !== "") {
    return [];
  }
  const secrets = user !== "" && password !== "" ? [password] : [token, password, jwt];
  return secrets.filter((secret) => secret !== "");
}

/** The subject is named only if the token was verified, because nothing else vouches for it. */
export function rejection(reason: string, verified: TokenClaims | null = null): string {
  return `OIDC token${verified ? ` of ${quoted(verified.subject)}` : ""} rejected: ${reason}`;
}

function undecided(detail: string): AuthResult {
  const logText = `${failed} - OIDC token cannot be checked yet: ${detail}`;
  return refused({ violation: violation.loginUnavailable, logText, detail });
}

function rejected(detail: string, verified: TokenClaims | null): AuthResult {
  const logText = `${failed} - ${rejection(detail, verified)}`;
  return refused({ violation: violationOf(detail), logText, detail });
}
