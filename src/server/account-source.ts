// Manages the source of accounts and users, which is either the configuration file or operator
// JWTs. Creates the authenticator and the accounts for both, and applies JWT updates to the running
// server.

import type { AccountChanges, AccountRegistry } from "../accounts/account-registry.ts";
import { Authenticator } from "../auth/authenticator.ts";
import { CalloutService, type CalloutTransport } from "../auth/callout/callout-service.ts";
import {
  ConfiguredCallout,
  type ConfiguredCalloutDeps,
} from "../auth/callout/configured-callout.ts";
import type { AccountJwtStatus, AccountLoadFailure } from "../auth/jwt/account-resolver.ts";
import { JwtUsers } from "../auth/jwt/jwt-users.ts";
import type { IssuerStatus } from "../auth/oidc/issuer-keys.ts";
import { OidcLogin } from "../auth/oidc/oidc-login.ts";
import { TokenVerifier } from "../auth/oidc/token-verifier.ts";
import { KnownUsers } from "../auth/realm.ts";
import type { ServerIdentity } from "../auth/server-identity.ts";
import type { Gradual } from "../base/gradual.ts";
import { accepted, type Result } from "../base/result.ts";
import { ServerError } from "../base/server-error.ts";
import { StartError } from "../base/start-error.ts";
import type { Broker } from "../broker/broker.ts";
import { LogThrottle } from "../broker/log-throttle.ts";
import type { ConfigChange } from "../config/diff/changes.ts";
import { authTimeoutMillis } from "../config/options/auth-timeout.ts";
import type { Options } from "../config/options/options.ts";
import { isNkeyId } from "../formats/ml-dsa-nkey.ts";
import type { Host } from "../ports/host.ts";
import { serverVersion } from "../protocol/version.ts";
import { withDefaultDomains } from "../resolver/default-domains.ts";
import { JwtUpdates } from "../resolver/jwt-updates.ts";
import type { OperatorMode } from "../resolver/operator-mode.ts";
import { calloutReplyPrefix, calloutSubject } from "../subjects/reserved.ts";
import type { ClaimsStore } from "../system/claims-requests.ts";
import type { ServerTls } from "../tls/server-tls.ts";
import type { JetStreamService } from "./jetstream-service.ts";
import { loadOperatorMode } from "./on-demand.ts";
import type { Pending, Service } from "./service.ts";
import { storeIn, storeLocationOf } from "./store-location.ts";
import type { SystemService } from "./system-service.ts";

/** After a failed fetch, an account is not fetched again for this long. */
const missingMillis = 5000;
/** Maximum number of failed fetches remembered. */
const maxMissingAccounts = 1024;

interface CalloutTransportDeps {
  readonly name: string;
  readonly options: Options;
  readonly accounts: AccountRegistry;
  readonly broker: Broker;
  readonly clusterName: { readonly text: string };
}

/** The operator JWTs are invalid or cannot be trusted. */
export class OperatorError extends ServerError {}

/** The modules that use the accounts. They are created after the account source. */
export interface AccountModules extends CalloutTransportDeps {
  readonly jetStream: JetStreamService;
  readonly system: SystemService | null;
}

export class AccountSource implements Service {
  readonly #host: Host;
  /** Accounts that could not be fetched, each with the earliest time of the next attempt. */
  readonly #missing: Map<string, number> = new Map();
  readonly #operators: OperatorMode | null;
  readonly #jwtUsers: JwtUsers | null;
  readonly #users: KnownUsers;
  readonly #resources: DisposableStack = new DisposableStack();
  readonly #oidcTokens: TokenVerifier;
  readonly #callout: CalloutService;
  readonly #warn: (text: string) => void;
  #modules: AccountModules | null = null;

  /** Throws OperatorError or StartError. */
  constructor(options: Options, host: Host, identity: ServerIdentity, tls: ServerTls) {
    this.#host = host;
    this.#users = new KnownUsers(host.crypto);
    this.#oidcTokens = this.#resources.use(new TokenVerifier(host));
    this.checkOidcFiles(options);
    const { random, boxes } = host;
    const opened =
      options.operatorMode &&
      loadOperatorMode().OperatorMode.open(options, host, () => tls.resolver);
    if (opened?.ok === false) {
      throw new OperatorError("operator", opened.refusal);
    }
    this.#operators = opened?.value ?? null;
    const { crypto, clock, log } = host;
    const throttle = new LogThrottle(clock);
    const warn = (text: string): void => {
      if (throttle.allows(text)) {
        log.warn(text);
      }
    };
    const transport = (): CalloutTransport | null =>
      this.#modules && calloutTransport(this.#modules);
    const { allowedAlgorithms } = options;
    const callout = new CalloutService({
      crypto,
      boxes,
      random,
      clock,
      identity,
      transport,
      allowedAlgorithms,
    });
    this.#warn = warn;
    this.#callout = callout;
    const operators = this.#operators;
    this.#jwtUsers =
      operators === null
        ? null
        : new JwtUsers({
            accounts: operators.logins,
            callout,
            crypto,
            clock,
            warn,
            defaultSentinel: () => operators.defaultSentinel,
          });
  }

  /** Null when the configuration defines the accounts. */
  get claimsStore(): ClaimsStore | null {
    return this.#operators && new JwtUpdates(this.#operators, this.#host);
  }

  authenticatorFor(options: Options): Authenticator {
    const jwtUsers = this.#jwtUsers;
    const { crypto, clock } = this.#host;
    const { callout } = options.authorization;
    const deps: ConfiguredCalloutDeps = {
      service: this.#callout,
      mlDsa: crypto.mlDsa,
      nowMillis: () => clock.wallMillis(),
      defaultPermissionsOf: (name) => this.#modules?.accounts.find(name)?.defaultPermissions,
      warn: this.#warn,
    };
    const configured = callout && new ConfiguredCallout(callout, deps);
    const oidc = options.oidc.length === 0 ? null : new OidcLogin(options, this.#oidcTokens);
    const authenticators = { jwtUsers, oidc, callout: configured, warn: this.#warn };
    return new Authenticator(options, crypto, authenticators, this.#users);
  }

  /** Does the slow work in slices, so that `authenticatorFor` is fast for these options. */
  prepareUsers(options: Options): Gradual<void> {
    return this.#users.prepare(options);
  }

  /**
   * Returns a function that activates the renewed operator JWTs, or the reason why the reload must
   * be rejected.
   */
  prepareOperators({ operatorMode }: Options): Result<() => void, string> {
    return (
      (operatorMode && this.#operators?.prepareTrust(operatorMode)) ?? accepted(() => undefined)
    );
  }

  /** Throws StartError if a key file or CA file of an OIDC issuer is missing or invalid. */
  checkOidcFiles({ oidc }: Options): void {
    const error = this.#oidcTokens.filesError(oidc);
    if (error !== null) {
      throw new StartError("oidc", error);
    }
  }

  /**
   * Loads or refreshes the keys of the OIDC issuers in the background, so that a provider's outage
   * delays nothing.
   */
  loadOidcKeys(): void {
    const options = this.#modules?.options;
    const storeDir = options?.jetStream.storeDir ?? null;
    // Servers share the default directory. If it is temporary, other users could also add a key.
    const cacheDirectory = storeDir && `${storeIn(this.#host.disk, storeDir).parent}/oidc-keys`;
    this.#oidcTokens.load(options?.oidc ?? [], cacheDirectory);
  }

  get oidcIssuers(): readonly IssuerStatus[] {
    return this.#oidcTokens.status();
  }

  /** The expiry error; null while an operator JWT is still valid, or outside operator mode. */
  get operatorsExpiry(): string | null {
    return this.#operators?.expiryError() ?? null;
  }

  get loadFailures(): readonly AccountLoadFailure[] {
    return this.#operators?.failures.all ?? [];
  }

  /** Null unless a JWT defines the account. */
  jwtStatusOf(account: string): AccountJwtStatus | null {
    return this.#operators?.statusOf(account) ?? null;
  }

  reload({ kind }: ConfigChange): void {
    const operatorMode = this.#modules?.options.operatorMode ?? null;
    if (kind === "operator-mode" && operatorMode !== null) {
      void this.#operators?.applyOptions(operatorMode);
    }
  }

  /** Returns the options extended with the accounts that must exist at startup. */
  withAccounts(options: Options): Options {
    return this.#operators?.withSystemAccount(options) ?? withDefaultDomains(options);
  }

  get pinnedFailures(): number {
    return this.#operators?.logins.pinnedFailures ?? 0;
  }

  /**
   * Like `prefetch`, for a caller that must wait for the account. The promise never rejects.
   * Returns null if there is nothing to wait for: the account is already loaded, or a recent fetch
   * failed.
   */
  fetch(publicKey: string): Promise<unknown> | null {
    const operators = this.#operators;
    const now = this.#host.clock.monotonicMillis();
    const isMissing = now < (this.#missing.get(publicKey) ?? 0);
    const mayExist =
      isNkeyId(publicKey, "account") && operators?.logins.isPinned(publicKey) === true;
    const found = mayExist && !isMissing ? operators.fetch(publicKey) : null;
    const miss = (): void => {
      if (this.#missing.size >= maxMissingAccounts) {
        this.#missing.clear();
      }
      this.#missing.set(publicKey, now + missingMillis);
    };
    return found?.then(({ ok }) => ok || miss(), miss) ?? null;
  }

  /**
   * Starts loading a JWT-defined account in the background. If the fetch succeeds, the account is
   * registered later.
   */
  prefetch(publicKey: string): void {
    const logins = this.#operators?.logins;
    const found = logins?.isPinned(publicKey) ? logins.find(publicKey) : undefined;
    if (found instanceof Promise) {
      found.catch((failure: unknown) => this.#warn(`Account fetch failed: ${String(failure)}`));
    }
  }

  /** Called once all of the server's modules exist. */
  join(modules: AccountModules): void {
    const { accounts, broker } = modules;
    this.#modules = modules;
    if (this.#operators !== null) {
      this.#resources.use(this.#operators);
      this.#operators.join({
        accounts,
        applyChanges: (changes) => applyChanges(modules, changes),
        renewUsers: (account) => broker.applyJwts(new Set([account])),
        ask: (publicKey, timeoutMillis) =>
          modules.system?.lookUpClaims(publicKey, timeoutMillis) ?? null,
      });
    }
  }

  /** Rejects with OperatorError. */
  start(): Pending {
    this.loadOidcKeys();
    const options = this.#modules?.options;
    return this.#operators === null || options === undefined
      ? null
      : this.#loadAccounts(this.#operators, options);
  }

  /**
   * Loads the accounts that have streams in the store, so that those streams are available from
   * startup.
   */
  async #loadAccounts(operators: OperatorMode, options: Options): Promise<void> {
    const error = await operators.start();
    if (error !== null) {
      throw new OperatorError("operator", error);
    }
    const { disk } = this.#host;
    const { jetStream } = options;
    const directory = storeLocationOf(options, this.#host).path;
    if (jetStream.isEnabled && !jetStream.isInMemory && disk.isDirectory(directory)) {
      await operators.loadAll(disk.list(directory));
    }
  }

  stop(): void {
    this.#resources.dispose();
  }
}

/** Applies account changes in the same order as a reload does. */
function applyChanges(modules: AccountModules, changes: AccountChanges): Promise<void> {
  modules.jetStream.dropAccounts(changes.removed);
  modules.broker.applyAccounts(changes);
  modules.system?.importIntoAccounts([...changes.added, ...changes.changed, ...changes.rerouted]);
  return modules.jetStream.applyAccounts(changes);
}

/**
 * Sends auth callout requests to the callout service, as NATS requests in the account where it
 * subscribes.
 */
function calloutTransport({
  options,
  name,
  accounts,
  broker,
  clusterName,
}: CalloutTransportDeps): CalloutTransport {
  const timeoutMillis = authTimeoutMillis(options);
  return {
    timeoutMillis,
    server: {
      name,
      host: options.client.host,
      version: serverVersion,
      cluster: clusterName.text,
      tags: options.serverTags,
    },
    request: (where, body, headers, waitMillis) => {
      const account = accounts.find(where);
      if (account === null || !account.isOpen) {
        return Promise.resolve(null);
      }
      const client = broker.internalClient(account);
      return new Promise((resolve) => {
        const onReply = (reply: { readonly body: Uint8Array } | null): void =>
          resolve(reply?.body.slice() ?? null);
        client.request(calloutSubject, body, waitMillis, onReply, headers, calloutReplyPrefix);
      });
    },
  };
}
