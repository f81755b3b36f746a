// Fetches account JWTs on demand and at a reload, accepts pushed ones, and validates them before
// `LoadedAccounts` puts them into effect.

import { mappingError } from "../accounts/mappings.ts";
import { unanswered } from "../auth/auth-result.ts";
import type { AccountClaims } from "../auth/jwt/account-claims.ts";
import {
  type AccountJwtStatus,
  type AccountResolver,
  MemoryResolver,
  ResolverUnavailable,
} from "../auth/jwt/account-resolver.ts";
import { type Jwt, timeError } from "../auth/jwt/jwt.ts";
import type { Trust } from "../auth/jwt/trust.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { messageOf } from "../base/server-error.ts";
import { AccountHashes } from "../config/account-hashes.ts";
import type { OperatorModeOptions } from "../config/options/operator-mode-options.ts";
import { emptyAccount, type Options } from "../config/options/options.ts";
import { isAlgorithmAllowed, isNkeyId } from "../formats/ml-dsa-nkey.ts";
import type { Host } from "../ports/host.ts";
import type { TlsSettings } from "../ports/tls.ts";
import { AccountJwtReader } from "./account-jwt-reader.ts";
import { AwaitedAccounts } from "./awaited-accounts.ts";
import type { JwtDirectory } from "./jwt-directory.ts";
import { olderJwtError, type PushTarget, type Tolerance } from "./jwt-updates.ts";
import { LoadFailures } from "./load-failures.ts";
import { type AccountTarget, type KnownAccount, LoadedAccounts } from "./loaded-accounts.ts";
import { accountMissing, LoginAccounts, type Lookup } from "./login-accounts.ts";
import { operatorTrustOf, trustContextOf } from "./operator-trust.ts";
import { Resolvers } from "./resolvers.ts";

/**
 * An account's exporters are loaded in at most this many batches. All of its imports are compiled
 * after each batch, so that a slow lookup does not delay the imports of earlier batches.
 */
const maxExporterBatches = 4;

export class OperatorMode implements PushTarget, Disposable {
  readonly #host: Host;
  #trust: Trust;
  #jwts: AccountResolver;
  readonly #reader: AccountJwtReader;
  readonly #sources: Resolvers;
  readonly systemAccount: string;
  readonly failures: LoadFailures;
  readonly logins: LoginAccounts;
  readonly #loaded: LoadedAccounts;
  readonly #loading: Map<string, Promise<Lookup>> = new Map();
  readonly #awaited: AwaitedAccounts;
  #options: OperatorModeOptions;
  readonly #algorithms: Options["allowedAlgorithms"];

  private constructor(
    host: Host,
    options: OperatorModeOptions,
    { defaultJetStreamDomains, allowedAlgorithms }: Options,
    trust: Trust,
    system: string,
    resolverTls: () => TlsSettings | null,
  ) {
    this.#host = host;
    this.#reader = new AccountJwtReader(host.crypto);
    this.#options = options;
    this.#algorithms = allowedAlgorithms;
    this.#trust = trust;
    this.systemAccount = system;
    this.failures = new LoadFailures(host.log);
    const url = trust.accountServerUrl;
    this.#sources = new Resolvers(host, {
      resolver: options.resolver ?? (url === null ? { kind: "memory" } : { kind: "url", url }),
      tls: resolverTls,
      isGood: (publicKey, text) => {
        const error = this.errorOf(publicKey, text);
        if (error !== null) {
          this.failures.add(publicKey, error);
        }
        return error === null;
      },
      ask: (publicKey, timeoutMillis) =>
        isNkeyId(publicKey, "account")
          ? (this.#loaded.target?.ask(publicKey, timeoutMillis) ?? null)
          : null,
    });
    this.#jwts = this.#sources.jwtsWith(options);
    this.#loaded = new LoadedAccounts(host, {
      systemAccount: system,
      defaultDomains: defaultJetStreamDomains,
      isStrict: (issuer) => this.#trust.isStrict(issuer),
    });
    this.logins = new LoginAccounts(this.#loaded, {
      systemAccount: system,
      failures: this.failures,
      options: () => this.#options,
      load: (publicKey) => this.#load(publicKey),
      expiryError: (issuer) => this.expiryError(issuer),
      allows: (algorithm) => this.#allows(algorithm),
      hasCompleteDirectory: () => this.directory?.isComplete === true,
      hasStrictOperator: () => this.#trust.hasStrictOperator,
    });
    this.#awaited = new AwaitedAccounts({
      timers: host.timers,
      needed: () => this.#neededAccounts(),
      retry: (name) =>
        this.fetch(name)?.then(
          (found) => !found.ok && (name === system || mayAppear(found)),
          () => false,
        ) ?? Promise.resolve(false),
    });
  }

  /**
   * Returns null if the configuration does not use operator mode. On failure, returns a
   * configuration error.
   */
  static open(
    options: Options,
    host: Host,
    resolverTls: () => TlsSettings | null,
  ): Result<OperatorMode, string> | null {
    const { operatorMode } = options;
    if (operatorMode === null) {
      return null;
    }
    const believed = operatorTrustOf(operatorMode, options, host);
    if (!believed.ok) {
      return believed;
    }
    const { trust, systemAccount } = believed.value;
    const mode = new OperatorMode(host, operatorMode, options, trust, systemAccount, resolverTls);
    const error = mode.#openSystemAccount();
    return error === null ? accepted(mode) : refused(`error resolving system account: ${error}`);
  }

  /**
   * Adds the system account, as defined by its JWT, to the options. That account must exist from
   * startup.
   */
  withSystemAccount(options: Options): Options {
    const name = this.systemAccount;
    const known = this.#loaded.byKey.get(name);
    return name === ""
      ? options
      : {
          ...options,
          systemAccount: name,
          accounts: [
            known === undefined ? emptyAccount(name) : this.#loaded.definitionOf(known).options,
          ],
        };
  }

  join(target: AccountTarget): void {
    this.#loaded.target = target;
  }

  [Symbol.dispose](): void {
    this.#loaded[Symbol.dispose]();
    this.#awaited[Symbol.dispose]();
  }

  get directory(): JwtDirectory | null {
    return this.#sources.directory;
  }

  /** The JWT used for clients that present none. */
  get defaultSentinel(): string | null {
    return this.#options.defaultSentinel;
  }

  /** Without `issuer`, returns an error only if all operators have expired. */
  expiryError(issuer: string | null = null): string | null {
    return this.#trust.expiryError(this.#nowSeconds, issuer);
  }

  /** Null unless the account is loaded. */
  statusOf(publicKey: string): AccountJwtStatus | null {
    const known = this.#loaded.byKey.get(publicKey);
    return known === undefined
      ? null
      : {
          updatedNanos: known.updatedNanos,
          isExpired: this.#loaded.hasExpired(known),
          revokedUsers: known.claims.revocations,
        };
  }

  /**
   * Loads an account, which is in effect once the promise resolves successfully. Returns null if it
   * is already loaded.
   */
  fetch(publicKey: string): Promise<Lookup> | null {
    const isKnown = this.#loaded.byKey.has(publicKey);
    return this.#loading.get(publicKey) ?? (isKnown ? null : this.#load(publicKey));
  }

  /**
   * Does the setup that had to wait until after construction. Returns a startup error or null.
   * Rejects with DiskError.
   */
  async start(): Promise<string | null> {
    this.directory?.open();
    const name = this.systemAccount;
    const system = name === "" || this.#loaded.byKey.has(name) ? null : await this.#load(name);
    if (system === null || system.ok) {
      return null;
    }
    const isAwaited = this.#sources.isRemote
      ? !this.failures.has(name) && (await this.#isAccountServerUp())
      : system.refusal === accountMissing && this.directory !== null;
    if (!isAwaited) {
      return `error resolving system account: ${system.refusal}`;
    }
    // The account stays empty until its JWT arrives. A stand-in decides on its logins meanwhile.
    this.#host.log.notice("Using bootstrapping system account");
    this.#awaited.add(name);
    return null;
  }

  /** An account server responds to its base URL, which tells a wrong URL from a missing JWT. */
  async #isAccountServerUp(): Promise<boolean> {
    try {
      await this.#jwts.fetch("");
      return true;
    } catch {
      return false;
    }
  }

  /**
   * Loads accounts that have local state, such as streams, without waiting for a login. Yields to
   * the event loop between accounts.
   */
  async loadAll(names: Iterable<string>): Promise<void> {
    const { timers } = this.#host;
    for (const name of names) {
      if (isNkeyId(name, "account") && !this.#loaded.byKey.has(name)) {
        await new Promise<void>((resolve) => timers.endOfTurn(resolve));
        const loaded = await this.#load(name);
        if (!loaded.ok && !this.failures.has(name)) {
          this.#host.log.warn(`Account [${name}] could not be loaded: ${loaded.refusal}`);
        }
      }
    }
  }

  /**
   * Validates the operator JWTs of a reload and returns a function that applies them. On failure,
   * returns a configuration error.
   */
  prepareTrust({ operators }: OperatorModeOptions): Result<() => void, string> {
    const renewed = this.#trust.renewed(operators, trustContextOf(this.#host, this.#algorithms));
    if (!renewed.ok) {
      return renewed;
    }
    return accepted(() => {
      this.#trust = renewed.value;
    });
  }

  /**
   * Applies reloaded options, such as pinned accounts and preloaded JWTs, and refreshes all loaded
   * accounts.
   */
  applyOptions(options: OperatorModeOptions): Promise<void> {
    const former = this.#jwts;
    this.#options = options;
    this.#jwts = this.#sources.jwtsWith(options);
    this.failures.clear();
    return this.#refreshAll(former);
  }

  async #refreshAll(former: AccountResolver): Promise<void> {
    try {
      this.directory?.recount();
    } catch (failure) {
      this.#host.log.error(`The account JWT directory cannot be read: ${messageOf(failure)}`);
    }
    for (const [name, known] of [...this.#loaded.byKey]) {
      const error = await this.#refresh(name, known, former).catch(messageOf);
      if (error !== null) {
        this.#host.log.error(`Account [${name}] was not updated: ${error}`);
      }
    }
  }

  async #refresh(
    name: string,
    known: KnownAccount,
    former: AccountResolver,
  ): Promise<string | null> {
    const text = await this.#jwts.fetch(name);
    if (text === null) {
      await this.#loaded.remove(known);
      return null;
    }
    // A preloaded JWT that the operator has replaced applies even if it is older, as it would after
    // a restart. An unchanged one does not undo a push.
    const mayBeOlder = former instanceof MemoryResolver && former.fetch(name) !== text;
    const taken = text === known.text ? null : await this.#take(name, text, { mayBeOlder });
    return taken?.ok === false ? taken.refusal : null;
  }

  // --- JWT updates

  trusts(issuer: string): boolean {
    return this.#trust.trusts(issuer) && this.expiryError(issuer) === null;
  }

  keyOf(issuer: string): string | undefined {
    return this.#trust.keyOf(issuer);
  }

  preview(text: string): Result<Jwt, string> {
    return this.#reader.preview(text);
  }

  isKnown(publicKey: string): boolean {
    return this.#loaded.byKey.has(publicKey) || this.#awaited.has(publicKey);
  }

  runningFetch(publicKey: string): Promise<void> | null {
    // The logins that have waited for it are admitted first, so that an update reviews them.
    const nextTurn = () => new Promise<void>((resolve) => this.#host.timers.after(0, resolve));
    return this.#loading.get(publicKey)?.then(nextTurn, nextTurn) ?? null;
  }

  /** Returns the reason why an account JWT is unacceptable, or null. */
  errorOf(publicKey: string, text: string, tolerance?: Tolerance): string | null {
    const claims = this.#read(publicKey, text, tolerance);
    return claims.ok ? this.expiryError(claims.value.issuer) : claims.refusal;
  }

  /**
   * Also rejects an invalid mapping, as nats-server does at a push. The result does not depend on
   * whether this server has loaded the account, so that all servers keep the same JWT.
   */
  updateErrorOf(publicKey: string, text: string, tolerance?: Tolerance): string | null {
    const claims = this.#read(publicKey, text, tolerance);
    if (!claims.ok) {
      return claims.refusal;
    }
    const { crypto, random } = this.#host;
    const errors = new AccountHashes(crypto)
      .inMappings(claims.value.fixed.mappings, publicKey)
      .flatMap((mapping) => mappingError(mapping, random) ?? []);
    return errors[0] ?? this.expiryError(claims.value.issuer);
  }

  /**
   * Replaces the JWT in effect, and rolls back if `keep` fails to store the new one. An expired
   * JWT closes the account's connections. Returns an error or null.
   */
  async exchange(
    publicKey: string,
    text: string,
    keep: () => Promise<void>,
  ): Promise<string | null> {
    const former = this.#loaded.byKey.get(publicKey);
    const isInUse = former !== undefined || publicKey === this.systemAccount;
    const taken = isInUse ? await this.#take(publicKey, text, { mayBeExpired: true }) : null;
    if (taken?.ok === false) {
      return taken.refusal;
    }
    try {
      await keep();
      const hadFailed = this.failures.delete(publicKey);
      if (!isInUse && (hadFailed || this.isKnown(publicKey))) {
        // An importer may be waiting for the account, or a login has loaded it while the new JWT
        // was being stored, possibly from the former one.
        await this.#take(publicKey, text, { mayBeExpired: this.#loaded.byKey.has(publicKey) });
      }
      return null;
    } catch (failure) {
      if (former !== undefined) {
        await this.#install(former.claims, former.text);
      }
      return messageOf(failure);
    }
  }

  async drop(publicKey: string): Promise<void> {
    this.failures.delete(publicKey);
    const known = this.#loaded.byKey.get(publicKey);
    if (known !== undefined) {
      await this.#loaded.remove(known);
    }
  }

  // --- Loading accounts from JWTs

  /** Concurrent callers share one fetch. */
  #load(publicKey: string): Promise<Lookup> {
    const loading =
      this.#loading.get(publicKey) ??
      this.#fetch(publicKey).finally(() => this.#loading.delete(publicKey));
    this.#loading.set(publicKey, loading);
    return loading;
  }

  async #fetch(publicKey: string): Promise<Lookup> {
    let text: string | null;
    try {
      text = await this.#jwts.fetch(publicKey);
    } catch (failure) {
      const why = messageOf(failure);
      this.#host.log.warn(`Account fetch failed: ${why}`);
      return failure instanceof ResolverUnavailable ? unanswered(why) : refused(why);
    }
    if (text === null) {
      return refused(accountMissing);
    }
    const taken = await this.#take(publicKey, text);
    if (taken.ok) {
      this.failures.delete(publicKey);
    } else {
      this.failures.add(publicKey, taken.refusal);
    }
    return taken;
  }

  async #take(publicKey: string, text: string, tolerance: Tolerance = {}): Promise<Lookup> {
    const claims = this.#read(publicKey, text, tolerance);
    if (!claims.ok) {
      return claims;
    }
    const former = this.#loaded.byKey.get(publicKey);
    const isOlder =
      former !== undefined && former.text !== "" && former.claims.issuedAt > claims.value.issuedAt;
    return isOlder && !tolerance.mayBeOlder
      ? refused(olderJwtError)
      : await this.#install(claims.value, text);
  }

  #read(
    publicKey: string,
    text: string,
    { mayBeExpired }: Tolerance = {},
  ): Result<AccountClaims, string> {
    const jwt = this.#reader.decode(text, (issuer) => this.keyOf(issuer));
    if (!jwt.ok) {
      return jwt;
    }
    if (jwt.value.subject !== publicKey) {
      return refused("the JWT belongs to a different account");
    }
    if (!this.#trust.trusts(jwt.value.issuer)) {
      return refused("Account JWT not signed by trusted operator");
    }
    const error = timeError(
      mayBeExpired ? { ...jwt.value, expires: 0 } : jwt.value,
      this.#nowSeconds,
    );
    const claims = error === null ? this.#reader.claimsOf(jwt.value) : refused(error);
    const activations = claims.ok ? claims.value.imports.flatMap(({ token }) => token ?? []) : [];
    const barred = [jwt.value, ...activations].find(({ algorithm }) => !this.#allows(algorithm));
    return barred === undefined ? claims : refused(`algorithm ${barred.algorithm} is not allowed`);
  }

  #allows(algorithm: string): boolean {
    return isAlgorithmAllowed(this.#algorithms, algorithm);
  }

  get #nowSeconds(): number {
    return Math.floor(this.#host.clock.wallMillis() / 1000);
  }

  async #install(claims: AccountClaims, text: string): Promise<Lookup> {
    const installed = await this.#loaded.install(claims, text);
    if (installed.ok) {
      await this.#loadExporters(claims);
    }
    return installed;
  }

  async #loadExporters({ subject, imports }: AccountClaims): Promise<void> {
    const exporters = new Set(imports.map(({ option }) => option.account));
    const missing = [...exporters].filter((name) => !this.#loaded.byKey.has(name));
    const batchSize = Math.ceil(missing.length / maxExporterBatches);
    while (missing.length > 0) {
      if (batchSize > 1) {
        this.#loaded.postponed.add(subject);
      }
      try {
        for (const name of missing.splice(0, batchSize)) {
          await this.#loadExporter(name, subject);
        }
      } finally {
        // The importer may have been updated or removed meanwhile.
        const importer = this.#loaded.byKey.get(subject);
        if (this.#loaded.postponed.delete(subject) && importer !== undefined) {
          await this.#loaded.apply(importer);
        }
      }
    }
  }

  async #loadExporter(name: string, importer: string): Promise<void> {
    const exporter = this.#loaded.byKey.has(name) ? null : await this.#load(name);
    if (exporter?.ok === false) {
      const prefix = `Can't locate account [${name}] for import of [${importer}]`;
      this.#host.log.error(`${prefix}: ${exporter.refusal}`);
      if (mayAppear(exporter)) {
        this.#awaited.add(name);
      }
    }
  }

  #neededAccounts(): ReadonlySet<string> {
    const exporters = [...this.#loaded.byKey.values()].flatMap(({ claims }) =>
      claims.imports.map(({ option }) => option.account),
    );
    return new Set(
      [this.systemAccount, ...exporters].filter((name) => !this.#loaded.byKey.has(name)),
    );
  }

  // --- The system account

  /**
   * Returns an error if the system account cannot be loaded. Null if it was loaded, will be fetched
   * later, or is not configured.
   */
  #openSystemAccount(): string | null {
    const name = this.systemAccount;
    if (name === "" || this.#sources.isRemote) {
      return null;
    }
    const text = this.#jwts.fetch(name);
    if (text instanceof Promise || (text === null && this.directory !== null)) {
      return null;
    }
    const claims = text === null ? refused(accountMissing) : this.#read(name, text);
    if (!claims.ok) {
      return claims.refusal;
    }
    this.#loaded.keep(claims.value, text ?? "");
    return null;
  }
}

/** Whether a failed lookup is worth repeating, unlike an account server's 404 or an invalid JWT. */
function mayAppear({ refusal, isUnanswered }: Extract<Lookup, { readonly ok: false }>): boolean {
  return isUnanswered === true || refusal === accountMissing;
}
