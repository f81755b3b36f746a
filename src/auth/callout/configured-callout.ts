// Implements the auth callout of the configuration file: it decides which clients go to the service
// and derives their identity from its response.

import { withDenied } from "../../accounts/permissions.ts";
import { accepted, refused } from "../../base/result.ts";
import { sameValue } from "../../config/diff/same-value.ts";
import type { AuthCalloutOptions, PermissionOptions } from "../../config/options/user-options.ts";
import { nkeyIdOf } from "../../formats/ml-dsa-nkey.ts";
import { isPostQuantumNkey } from "../../formats/nkey.ts";
import type { MlDsa } from "../../ports/crypto.ts";
import type { ConnectOptions } from "../../protocol/connect-options.ts";
import { calloutSubject, calloutSubjects } from "../../subjects/reserved.ts";
import type { ServiceResult } from "../auth-result.ts";
import { type Claim, claimOf, claimText, displayUser } from "../claim.ts";
import type { Identity, Proof } from "../identity.ts";
import { calloutProof, identityOfJwt } from "../jwt/jwt-identity.ts";
import { isLeafnode, type TransportInfo } from "../transport-info.ts";
import { globalAccount } from "../user-list.ts";
import type { CalloutService } from "./callout-service.ts";

export interface ConfiguredCalloutDeps {
  readonly service: CalloutService;
  readonly mlDsa: MlDsa;
  readonly nowMillis: () => number;
  /** Undefined when there is no such account. */
  defaultPermissionsOf(account: string): PermissionOptions | null | undefined;
  readonly warn: (text: string) => void;
}

/**
 * How long a leaf node that does not need the service's approval waits for it. Shorter than the
 * default authentication timeout.
 */
const maxOptionalWaitMillis = 1000;

export class ConfiguredCallout {
  readonly #options: AuthCalloutOptions;
  readonly #deps: ConfiguredCalloutDeps;

  constructor(options: AuthCalloutOptions, deps: ConfiguredCalloutDeps) {
    this.#options = options;
    this.#deps = deps;
  }

  /** The account in which the service listens. */
  get account(): string {
    return this.#options.account;
  }

  isSame(other: ConfiguredCallout | null): boolean {
    return other !== null && sameValue(this.#options, other.#options);
  }

  /**
   * Whether the service authenticates this connection. `known` is its configured identity, or null
   * if the configuration rejects it. The service is never asked about its own users, and
   * `allowed_accounts` does not exempt leaf nodes.
   */
  decidesOn(known: Identity | null, request: ConnectOptions, client: TransportInfo): boolean {
    const { name } = known?.claim ?? claimOf(request);
    const isAsked = this.#isDelegated(known) || isLeafnode(client.connectionType);
    return isAsked && !this.#options.users.includes(name);
  }

  #isDelegated(known: Identity | null): boolean {
    const { accounts } = this.#options;
    const account = known?.account ?? globalAccount;
    return account === globalAccount || accounts.length === 0 || accounts.includes(account);
  }

  /** Adds the denials that protect callout traffic if the identity is in the service's account. */
  restricted(identity: Identity): Identity {
    const { account, users } = this.#options;
    const { claim, token: jwt } = identity;
    const isService = jwt?.isByCallout !== true && users.includes(claim.name);
    return identity.account === account ? withCalloutSubjectsDenied(identity, isService) : identity;
  }

  /**
   * `implied` contains credentials that the client did not send, but that the request to the
   * service contains. On failure, logs a warning and returns the reason for the debug log. A leaf
   * node that is configured outside `allowed_accounts` keeps its `known` identity instead, because
   * the services of existing deployments do not expect to be asked about it.
   */
  async ask(
    known: Identity | null,
    request: ConnectOptions,
    client: TransportInfo,
    implied: Partial<ConnectOptions>,
  ): Promise<ServiceResult<Identity>> {
    const fallback = this.#isDelegated(known) ? null : known;
    const validated = await this.#authenticate(
      { ...request, ...implied },
      client,
      calloutProof(request),
      fallback === null ? undefined : maxOptionalWaitMillis,
    );
    if (validated.ok) {
      return validated;
    }
    if (fallback === null) {
      this.#deps.warn(validated.refusal);
      return validated;
    }
    this.#deps.warn(
      `${validated.refusal}; accepting the leaf node as ${claimText(fallback.claim)} because account "${fallback.account}" is not in allowed_accounts`,
    );
    return accepted(fallback);
  }

  async #authenticate(
    request: ConnectOptions,
    client: TransportInfo,
    proof: Proof,
    maxWaitMillis: number | undefined,
  ): Promise<ServiceResult<Identity>> {
    const { account, issuer: key, xkey, users } = this.#options;
    const issuer = nkeyIdOf(key, this.#deps.mlDsa);
    const claimed = claimOf(request);
    const reply = await this.#deps.service.ask({
      account,
      issuer,
      isPostQuantum: isPostQuantumNkey(key) || users.every(isPostQuantumNkey),
      publicKeysOf: () => Promise.resolve(new Map([[issuer, key]])),
      xkey: xkey ?? "",
      request,
      client,
      user: displayUser(claimed),
      userName: "",
      userTags: [],
      maxWaitMillis,
    });
    if (!reply.ok) {
      return reply;
    }
    const { user, token, isSealed } = reply.value;
    // Encryption with the service's X25519 key already proves where the response came from.
    const needsSigner = !isSealed || [key, xkey ?? ""].some(isPostQuantumNkey);
    const isWrongSigner = needsSigner && token.issuer !== issuer;
    if (isWrongSigner || user.issuer !== issuer || user.account !== issuer) {
      return refused(`wrong issuer for auth callout response on account "${account}"`);
    }
    const defaultPermissions = this.#deps.defaultPermissionsOf(user.audience);
    if (defaultPermissions === undefined) {
      return refused(`no valid account "${user.audience}" for auth callout response`);
    }
    const claim: Claim = user.name === "" ? claimed : { kind: "user", name: user.name };
    const granted = {
      user,
      grants: user.grants,
      claim,
      account: user.audience,
      accountName: "",
      defaultPermissions,
      isByCallout: true,
      proof,
    };
    const identity = identityOfJwt(granted, client, this.#deps.nowMillis());
    return identity.ok ? accepted(this.restricted(identity.value)) : identity;
  }
}

/**
 * Keeps auth callout traffic private: only the server may send requests, and only the service may
 * receive them and reply. Adds the denials that apply to every user in the account of a callout
 * service.
 */
export function withCalloutSubjectsDenied(identity: Identity, isService: boolean): Identity {
  const permissions = withDenied(identity.permissions, {
    publish: isService ? [calloutSubject] : calloutSubjects,
    subscribe: isService ? [] : calloutSubjects,
  });
  return permissions === identity.permissions ? identity : { ...identity, permissions };
}
