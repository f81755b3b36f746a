// Manages accounts defined by JWTs: it fetches them on demand, validates them and adds them to the
// account registry. JwtUsers authenticates clients and looks up their accounts here.

import type { Account } from "../accounts/account.ts";
import type { AccountChanges, AccountRegistry } from "../accounts/account-registry.ts";
import { mappingError } from "../accounts/mappings.ts";
import { usableDefinition } from "../accounts/usable-definition.ts";
import { type ServiceResult, unanswered } from "../auth/auth-result.ts";
import {
  type AccountClaims,
  claimsWithoutJwt,
  readAccountClaims,
} from "../auth/jwt/account-claims.ts";
import { definitionAt } from "../auth/jwt/account-definition.ts";
import {
  type AccountJwtStatus,
  type AccountResolver,
  MemoryResolver,
  ResolverUnavailable,
} from "../auth/jwt/account-resolver.ts";
import { decodeJwtOf, isMlDsa, issueTimeOf, previewJwt, timeError } from "../auth/jwt/jwt.ts";
import type { TrustedAccount, TrustedAccounts } from "../auth/jwt/jwt-users.ts";
import { Trust, type TrustContext } from "../auth/jwt/trust.ts";
import { readUserClaims } from "../auth/jwt/user-claims.ts";
import { isUnspecified } from "../auth/jwt/user-grants.ts";
import { minOf } from "../base/lists.ts";
import { loggable } from "../base/loggable.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { messageOf } from "../base/server-error.ts";
import { Expiries } from "../broker/admission/expiries.ts";
import { AccountHashes } from "../config/account-hashes.ts";
import type { OperatorModeOptions } from "../config/options/operator-mode-options.ts";
import { type ExportOptions, emptyAccount, type Options } from "../config/options/options.ts";
import { goQuote } from "../formats/go-quote.ts";
import { isAlgorithmAllowed, isNkeyId } from "../formats/ml-dsa-nkey.ts";
import type { Crypto } from "../ports/crypto.ts";
import type { Host } from "../ports/host.ts";
import type { TlsSettings } from "../ports/tls.ts";
import { serverVersion } from "../protocol/version.ts";
import { systemExports } from "../system/system-imports.ts";
import { AwaitedAccounts } from "./awaited-accounts.ts";
import { inDefaultDomain } from "./default-domains.ts";
import type { JwtDirectory } from "./jwt-directory.ts";
import { olderJwtError, type PushTarget, type Tolerance } from "./jwt-updates.ts";
import { LoadFailures } from "./load-failures.ts";
import { Resolvers } from "./resolvers.ts";

/** The parts of the server to which account changes are applied. */
export interface AccountTarget {
  readonly accounts: AccountRegistry;
  /** Resolves when the account is operational, including its streams. */
  applyChanges(changes: AccountChanges): Promise<void>;
  /** Revalidates the account's connections after its JWT changed or expired. */
  renewUsers(account: Account): void;
  /**
   * Requests the account's JWT from other servers through the system account. Null if no request
   * can be sent.
   */
  ask(publicKey: string, timeoutMillis: number): Promise<string | null> | null;
}

interface KnownAccount extends TrustedAccount {
  readonly text: string;
  /** When this JWT took effect. */
  readonly updatedNanos: bigint;
  /** The key of the account in `#expiries`. */
  readonly number: number;
}

const ownRequestExports: readonly ExportOptions[] = systemExports
  .filter(({ accountTokenPosition }) => accountTokenPosition > 0)
  .map((offer) => ({
    ...offer,
    kind: "service",
    accounts: [],
    thresholdMillis: null,
    latency: null,
    allowTrace: false,
  }));

/**
 * An account's exporters are loaded in at most this many batches. All of its imports are compiled
 * after each batch, so that a slow lookup does not delay the imports of earlier batches.
 */
const maxExporterBatches = 4;

const accountMissing = "account missing";

type Lookup = ServiceResult<TrustedAccount>;

interface OperatorTrust {
  readonly trust: Trust;
  /** "" if there is none. */
  readonly systemAccount: string;
}

export class OperatorMode implements TrustedAccounts, PushTarget, Disposable {
  readonly #host: Host;
  #trust: Trust;
  #jwts: AccountResolver;
  readonly #sources: Resolvers;
  readonly systemAccount: string;
  readonly failures: LoadFailures;
  readonly #known: Map<string, KnownAccount> = new Map();
  readonly #names: Map<number, string> = new Map();
  readonly #loading: Map<string, Promise<Lookup>> = new Map();
  /** The accounts that are loading a batch of their exporters, and are compiled again after it. */
  readonly #postponed: Set<string> = new Set();
  readonly #expiries: Expiries;
  readonly #awaited: AwaitedAccounts;
  #options: OperatorModeOptions;
  readonly #defaultDomains: Options["defaultJetStreamDomains"];
  readonly #algorithms: Options["allowedAlgorithms"];
  /**
   * The loaded accounts that have ML-DSA activations, which are verified again whenever their
   * exporter changes.
   */
  readonly #mlDsaImporters: Map<string, KnownAccount> = new Map();
  #target: AccountTarget | null = null;
  #lastNumber = 0;

  private constructor(
    host: Host,
    options: OperatorModeOptions,
    { defaultJetStreamDomains, allowedAlgorithms }: Options,
    trust: Trust,
    system: string,
    resolverTls: () => TlsSettings | null,
  ) {
    this.#host = host;
    this.#options = options;
    this.#defaultDomains = defaultJetStreamDomains;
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
          ? (this.#target?.ask(publicKey, timeoutMillis) ?? null)
          : null,
    });
    this.#jwts = this.#sources.jwtsWith(options);
    this.#expiries = new Expiries({ ...host, onDue: (number) => this.#onDue(number) });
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
    const known = this.#known.get(name);
    return name === ""
      ? options
      : {
          ...options,
          systemAccount: name,
          accounts: [known === undefined ? emptyAccount(name) : this.#definitionOf(known).options],
        };
  }

  join(target: AccountTarget): void {
    this.#target = target;
  }

  [Symbol.dispose](): void {
    this.#expiries[Symbol.dispose]();
    this.#awaited[Symbol.dispose]();
  }

  get directory(): JwtDirectory | null {
    return this.#sources.directory;
  }

  /** The JWT used for clients that present none. */
  get defaultSentinel(): string | null {
    return this.#options.defaultSentinel;
  }

  // --- Account lookup for logins

  /** The number of lookups rejected because the account is not pinned. */
  pinnedFailures = 0;

  /** Whether the list of pinned accounts, if there is one, allows this account. */
  isPinned(publicKey: string): boolean {
    const { pinnedAccounts } = this.#options;
    return (
      pinnedAccounts === null ||
      pinnedAccounts.includes(publicKey) ||
      publicKey === this.systemAccount
    );
  }

  /** Without `issuer`, returns an error only if all operators have expired. */
  expiryError(issuer: string | null = null): string | null {
    return this.#trust.expiryError(this.#nowSeconds, issuer);
  }

  find(publicKey: string): Lookup | Promise<Lookup> {
    if (!this.isPinned(publicKey)) {
      this.pinnedFailures += 1;
      return refused("not listed as operator pinned account");
    }
    const known = this.#known.get(publicKey);
    return known !== undefined && !this.#hasExpired(known)
      ? accepted(known)
      : this.#load(publicKey).then((found) => {
          const isMissing = !found.ok && found.refusal === accountMissing;
          const standIn = isMissing ? this.standInFor(publicKey) : null;
          return standIn === null ? found : accepted(standIn);
        });
  }

  /**
   * A full resolver receives its JWTs from a user of the system account, so that account needs a
   * stand-in until its own JWT arrives. A JWT that was found but is not acceptable rules that out.
   */
  standInFor(publicKey: string): TrustedAccount | null {
    const isAwaited =
      publicKey === this.systemAccount &&
      this.directory?.isComplete === true &&
      !this.#known.has(publicKey) &&
      !this.failures.has(publicKey);
    return isAwaited && this.expiryError() === null
      ? { claims: claimsWithoutJwt(publicKey), isStrict: this.#trust.hasStrictOperator }
      : null;
  }

  allows(algorithm: string): boolean {
    return isAlgorithmAllowed(this.#algorithms, algorithm);
  }

  loaded(publicKey: string): TrustedAccount | null {
    return this.#known.get(publicKey) ?? null;
  }

  /** Null unless the account is loaded. */
  statusOf(publicKey: string): AccountJwtStatus | null {
    const known = this.#known.get(publicKey);
    return known === undefined
      ? null
      : {
          updatedNanos: known.updatedNanos,
          isExpired: this.#hasExpired(known),
          revokedUsers: known.claims.revocations,
        };
  }

  /**
   * Loads an account, which is in effect once the promise resolves successfully. Returns null if it
   * is already loaded.
   */
  fetch(publicKey: string): Promise<Lookup> | null {
    const isKnown = this.#known.has(publicKey);
    return this.#loading.get(publicKey) ?? (isKnown ? null : this.#load(publicKey));
  }

  /**
   * Does the setup that had to wait until after construction. Returns a startup error or null.
   * Rejects with DiskError.
   */
  async start(): Promise<string | null> {
    this.directory?.open();
    const name = this.systemAccount;
    const system = name === "" || this.#known.has(name) ? null : await this.#load(name);
    if (system === null || system.ok) {
      return null;
    }
    const isAwaited = this.#sources.isRemote
      ? !this.failures.has(name) && (await this.#isAccountServerUp())
      : system.refusal === accountMissing && this.directory !== null;
    if (!isAwaited) {
      return `error resolving system account: ${system.refusal}`;
    }
    // The account stays empty until its JWT arrives. `standInFor` decides on its logins meanwhile.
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
      if (isNkeyId(name, "account") && !this.#known.has(name)) {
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
    for (const [name, known] of [...this.#known]) {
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
      await this.#remove(known);
      return null;
    }
    // A preloaded JWT that the operator has replaced applies even if it is older, as it would after
    // a restart. An unchanged one does not undo a push.
    const mayBeOlder = former instanceof MemoryResolver && former.fetch(name) !== text;
    const taken = text === known.text ? null : await this.#take(name, text, { mayBeOlder });
    return taken?.ok === false ? taken.refusal : null;
  }

  async #remove(known: KnownAccount): Promise<void> {
    const changes = this.#target?.accounts.remove(known.claims.subject) ?? null;
    if (changes !== null) {
      this.#forget(known);
      await this.#target?.applyChanges(changes);
    }
  }

  // --- JWT updates

  trusts(issuer: string): boolean {
    return this.#trust.trusts(issuer) && this.expiryError(issuer) === null;
  }

  keyOf(issuer: string): string | undefined {
    return this.#trust.keyOf(issuer);
  }

  isKnown(publicKey: string): boolean {
    return this.#known.has(publicKey) || this.#awaited.has(publicKey);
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
    const former = this.#known.get(publicKey);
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
        await this.#take(publicKey, text, { mayBeExpired: this.#known.has(publicKey) });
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
    const known = this.#known.get(publicKey);
    if (known !== undefined) {
      await this.#remove(known);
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
    const { crypto } = this.#host;
    const former = this.#known.get(publicKey)?.text ?? "";
    const isOlder = former !== "" && issueTimeOf(former, crypto) > issueTimeOf(text, crypto);
    return isOlder && !tolerance.mayBeOlder
      ? refused(olderJwtError)
      : await this.#install(claims.value, text);
  }

  #read(
    publicKey: string,
    text: string,
    { mayBeExpired }: Tolerance = {},
  ): Result<AccountClaims, string> {
    const { crypto } = this.#host;
    const jwt = decodeJwtOf("account", text, crypto, (issuer) => this.keyOf(issuer));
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
    const claims = error === null ? readAccountClaims(jwt.value, crypto) : refused(error);
    const activations = claims.ok ? claims.value.imports.flatMap(({ token }) => token ?? []) : [];
    const barred = [jwt.value, ...activations].find(({ algorithm }) => !this.allows(algorithm));
    return barred === undefined ? claims : refused(`algorithm ${barred.algorithm} is not allowed`);
  }

  async #install(claims: AccountClaims, text: string): Promise<Lookup> {
    const former = this.#known.get(claims.subject);
    const known = this.#keep(claims, text);
    const applied = await this.#apply(known);
    if (!applied.ok) {
      this.#forget(known);
      if (former !== undefined) {
        this.#keep(former.claims, former.text);
      }
      return applied;
    }
    for (const [name, importer] of this.#mlDsaImporters) {
      const isPostponed = former === undefined && this.#postponed.has(name);
      if (
        !isPostponed &&
        importer.claims.imports.some(({ option }) => option.account === claims.subject)
      ) {
        await this.#apply(importer);
      }
    }
    await this.#loadExporters(claims);
    return accepted(known);
  }

  async #loadExporters({ subject, imports }: AccountClaims): Promise<void> {
    const exporters = new Set(imports.map(({ option }) => option.account));
    const missing = [...exporters].filter((name) => !this.#known.has(name));
    const batchSize = Math.ceil(missing.length / maxExporterBatches);
    while (missing.length > 0) {
      if (batchSize > 1) {
        this.#postponed.add(subject);
      }
      try {
        for (const name of missing.splice(0, batchSize)) {
          await this.#loadExporter(name, subject);
        }
      } finally {
        // The importer may have been updated or removed meanwhile.
        const importer = this.#known.get(subject);
        if (this.#postponed.delete(subject) && importer !== undefined) {
          await this.#apply(importer);
        }
      }
    }
  }

  async #loadExporter(name: string, importer: string): Promise<void> {
    const exporter = this.#known.has(name) ? null : await this.#load(name);
    if (exporter?.ok === false) {
      const prefix = `Can't locate account [${name}] for import of [${importer}]`;
      this.#host.log.error(`${prefix}: ${exporter.refusal}`);
      if (mayAppear(exporter)) {
        this.#awaited.add(name);
      }
    }
  }

  #neededAccounts(): ReadonlySet<string> {
    const exporters = [...this.#known.values()].flatMap(({ claims }) =>
      claims.imports.map(({ option }) => option.account),
    );
    return new Set([this.systemAccount, ...exporters].filter((name) => !this.#known.has(name)));
  }

  #keep(claims: AccountClaims, text: string): KnownAccount {
    const former = this.#known.get(claims.subject);
    this.#lastNumber += former === undefined ? 1 : 0;
    const number = former?.number ?? this.#lastNumber;
    const isStrict = claims.requiresSigningKeys || this.#trust.isStrict(claims.issuer);
    const known = { claims, text, number, isStrict, updatedNanos: this.#host.clock.wallNanos() };
    this.#known.set(claims.subject, known);
    this.#names.set(number, claims.subject);
    if (claims.imports.some(({ token }) => isMlDsa(token?.algorithm ?? ""))) {
      this.#mlDsaImporters.set(claims.subject, known);
    } else {
      this.#mlDsaImporters.delete(claims.subject);
    }
    if (claims.unknown.length > 0) {
      const without = claims.unknown.join(", ");
      this.#host.log.warn(
        `The JWT of account ${claims.subject} contains fields that have no effect: ${without}`,
      );
    }
    for (const warning of claims.warnings) {
      this.#host.log.warn(`Account ${goQuote(claims.subject)}: ${warning}`);
    }
    return known;
  }

  #forget({ claims, number }: KnownAccount): void {
    this.#known.delete(claims.subject);
    this.#mlDsaImporters.delete(claims.subject);
    this.#names.delete(number);
    this.#expiries.set(number, 0);
  }

  /** Puts the account into the registry, with the definition that applies at the current time. */
  async #apply(known: KnownAccount): Promise<Result<null, string>> {
    const target = this.#target;
    if (target === null) {
      return accepted(null);
    }
    const { accounts } = target;
    const { options, until } = this.#definitionOf(known);
    const changes = accounts.put(options, this.#postponed);
    if (!changes.ok) {
      return refused(changes.refusal.join("; "));
    }
    for (const text of changes.value.lackedImports) {
      this.#host.log.debug(text);
    }
    this.#watch(known, until);
    const done = target.applyChanges(changes.value);
    const account = accounts.find(known.claims.subject);
    if (account !== null) {
      target.renewUsers(account);
    }
    await done;
    return accepted(null);
  }

  #definitionOf({ claims, isStrict }: KnownAccount): ReturnType<typeof definitionAt> {
    const { options, until } = definitionAt(
      claims,
      isStrict,
      this.#nowSeconds,
      (exporter, text) => {
        const keys = this.#known.get(exporter)?.claims.publicKeys;
        return decodeJwtOf("activation", text, this.#host.crypto, (id) => keys?.get(id)).ok;
      },
    );
    const hashes = new AccountHashes(this.#host.crypto);
    const { subject } = claims;
    const warn = (text: string): void =>
      this.#host.log.warn(`Account ${goQuote(subject)}: ${loggable(text)}`);
    const accounts = this.#target?.accounts;
    const usable = usableDefinition(hashes.inAccount(options), {
      formerMappings: accounts?.find(subject)?.options.mappings ?? [],
      // Only the system account is defined before the registry exists.
      hasSystemAccount: accounts?.system !== null,
      random: this.#host.random,
      warn,
    });
    const defined = { options: usable, until };
    hashes.errors.forEach(warn);
    if (subject === this.systemAccount) {
      // The system account never has streams, and lets every account import the requests about
      // itself.
      const own = defined.options.exports;
      const implied = ownRequestExports.filter(
        (one) => !own.some((other) => other.subject === one.subject),
      );
      return {
        ...defined,
        options: { ...defined.options, jetStream: null, exports: [...own, ...implied] },
      };
    }
    const domain = this.#defaultDomains[subject];
    if (domain !== undefined && defined.options.jetStream !== null) {
      this.#host.log.warn(
        `Skipping Default Domain ${goQuote(domain)}, set for JetStream enabled account ${goQuote(subject)}`,
      );
      return defined;
    }
    return { ...defined, options: inDefaultDomain(defined.options, this.#defaultDomains) };
  }

  // --- Expiry

  get #nowSeconds(): number {
    return Math.floor(this.#host.clock.wallMillis() / 1000);
  }

  #hasExpired({ claims }: TrustedAccount): boolean {
    return claims.expires > 0 && this.#nowSeconds >= claims.expires;
  }

  #watch({ claims, number }: KnownAccount, until: number): void {
    const ends = [claims.expires, until].filter((seconds) => seconds > this.#nowSeconds);
    this.#expiries.set(number, ends.length === 0 ? 0 : minOf(ends) * 1000);
  }

  #onDue(number: number): void {
    const known = this.#known.get(this.#names.get(number) ?? "");
    const account = this.#target?.accounts.find(known?.claims.subject ?? "") ?? null;
    if (known === undefined || account === null) {
      return;
    }
    if (this.#hasExpired(known)) {
      this.#target?.renewUsers(account);
    } else {
      void this.#apply(known);
    }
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
    this.#keep(claims.value, text ?? "");
    return null;
  }
}

/** Whether a failed lookup is worth repeating, unlike an account server's 404 or an invalid JWT. */
function mayAppear({ refusal, isUnanswered }: Extract<Lookup, { readonly ok: false }>): boolean {
  return isUnanswered === true || refusal === accountMissing;
}

function trustContextOf(
  { crypto, clock }: Pick<Host, "crypto" | "clock">,
  allowedAlgorithms: readonly string[],
): TrustContext {
  return {
    crypto,
    nowSeconds: Math.floor(clock.wallMillis() / 1000),
    serverVersion,
    allowedAlgorithms,
  };
}

/**
 * Determines the trusted operators and the system account. On failure, returns a configuration
 * error.
 */
function operatorTrustOf(
  mode: OperatorModeOptions,
  { systemAccount: configuredSystem, allowedAlgorithms }: Options,
  host: Pick<Host, "crypto" | "clock">,
): Result<OperatorTrust, string> {
  const trust = Trust.open(mode, trustContextOf(host, allowedAlgorithms));
  if (!trust.ok) {
    return trust;
  }
  if (mode.resolver === null && trust.value.accountServerUrl === null) {
    return refused("operators require an account resolver to be configured");
  }
  const { defaultSentinel: sentinel } = mode;
  const sentinelText = sentinel === null ? null : sentinelError(sentinel, host.crypto);
  if (sentinelText !== null) {
    return refused(sentinelText);
  }
  const named = trust.value.systemAccounts;
  const systemAccount = configuredSystem ?? named[0] ?? "";
  return named.length > 0 && !named.includes(systemAccount)
    ? refused("system_account in config and operator JWT must be identical")
    : accepted({ trust: trust.value, systemAccount });
}

/**
 * Validates default_sentinel, the JWT used for clients that present none. It must be a bearer JWT,
 * because those clients cannot sign the nonce. Returns a configuration error, or null if the JWT is
 * usable.
 */
function sentinelError(text: string, crypto: Crypto): string | null {
  const jwt = previewJwt("user", text, crypto);
  const claims = jwt.ok ? readUserClaims(jwt.value) : jwt;
  if (!jwt.ok || !claims.ok) {
    return "default sentinel JWT not valid";
  }
  // The permissions of a scoped user are unknown until its account is loaded.
  const isScoped = jwt.value.issuerAccount !== "" && isUnspecified(claims.value.grants);
  return claims.value.grants.isBearer || isScoped
    ? null
    : "default sentinel must be a bearer token";
}
