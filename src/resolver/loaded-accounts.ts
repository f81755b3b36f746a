// Keeps the account JWTs that are in effect, puts their definitions into the account registry, and
// applies their expiry times.

import type { Account } from "../accounts/account.ts";
import type { AccountChanges, AccountRegistry } from "../accounts/account-registry.ts";
import { usableDefinition } from "../accounts/usable-definition.ts";
import type { AccountClaims } from "../auth/jwt/account-claims.ts";
import { definitionAt } from "../auth/jwt/account-definition.ts";
import { decodeJwtOf, isMlDsa } from "../auth/jwt/jwt.ts";
import type { TrustedAccount } from "../auth/jwt/jwt-users.ts";
import { minOf } from "../base/lists.ts";
import { loggable } from "../base/loggable.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { Expiries } from "../broker/admission/expiries.ts";
import { AccountHashes } from "../config/account-hashes.ts";
import type { ExportOptions, Options } from "../config/options/options.ts";
import { goQuote } from "../formats/go-quote.ts";
import type { Host } from "../ports/host.ts";
import { systemExports } from "../system/system-imports.ts";
import { inDefaultDomain } from "./default-domains.ts";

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

export interface KnownAccount extends TrustedAccount {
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

export interface LoadedAccountsDeps {
  /** "" if there is none. */
  readonly systemAccount: string;
  readonly defaultDomains: Options["defaultJetStreamDomains"];
  /** Whether the operator that owns this key requires signing keys. */
  isStrict(issuer: string): boolean;
}

export class LoadedAccounts implements Disposable {
  /** Null until the server has an account registry. */
  target: AccountTarget | null = null;
  /** The accounts that are loading a batch of their exporters, and are compiled again after it. */
  readonly postponed: Set<string> = new Set();
  readonly #host: Host;
  readonly #deps: LoadedAccountsDeps;
  readonly #known: Map<string, KnownAccount> = new Map();
  readonly #names: Map<number, string> = new Map();
  readonly #expiries: Expiries;
  /**
   * The loaded accounts that have ML-DSA activations, which are verified again whenever their
   * exporter changes.
   */
  readonly #mlDsaImporters: Map<string, KnownAccount> = new Map();
  #lastNumber = 0;

  constructor(host: Host, deps: LoadedAccountsDeps) {
    this.#host = host;
    this.#deps = deps;
    this.#expiries = new Expiries({ ...host, onDue: (number) => this.#onDue(number) });
  }

  [Symbol.dispose](): void {
    this.#expiries[Symbol.dispose]();
  }

  get byKey(): ReadonlyMap<string, KnownAccount> {
    return this.#known;
  }

  /** Puts a JWT into effect. If it cannot be applied, the former one stays. */
  async install(claims: AccountClaims, text: string): Promise<Result<KnownAccount, string>> {
    const former = this.#known.get(claims.subject);
    const known = this.keep(claims, text);
    const applied = await this.apply(known);
    if (!applied.ok) {
      this.#forget(known);
      if (former !== undefined) {
        this.keep(former.claims, former.text);
      }
      return applied;
    }
    for (const [name, importer] of this.#mlDsaImporters) {
      const isPostponed = former === undefined && this.postponed.has(name);
      if (
        !isPostponed &&
        importer.claims.imports.some(({ option }) => option.account === claims.subject)
      ) {
        await this.apply(importer);
      }
    }
    return accepted(known);
  }

  async remove(known: KnownAccount): Promise<void> {
    const changes = this.target?.accounts.remove(known.claims.subject) ?? null;
    if (changes !== null) {
      this.#forget(known);
      await this.target?.applyChanges(changes);
    }
  }

  keep(claims: AccountClaims, text: string): KnownAccount {
    const former = this.#known.get(claims.subject);
    this.#lastNumber += former === undefined ? 1 : 0;
    const number = former?.number ?? this.#lastNumber;
    const isStrict = claims.requiresSigningKeys || this.#deps.isStrict(claims.issuer);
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
  async apply(known: KnownAccount): Promise<Result<null, string>> {
    const target = this.target;
    if (target === null) {
      return accepted(null);
    }
    const { accounts } = target;
    const { options, until } = this.definitionOf(known);
    const changes = accounts.put(options, this.postponed);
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

  definitionOf({ claims, isStrict }: KnownAccount): ReturnType<typeof definitionAt> {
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
    const accounts = this.target?.accounts;
    const usable = usableDefinition(hashes.inAccount(options), {
      formerMappings: accounts?.find(subject)?.options.mappings ?? [],
      // Only the system account is defined before the registry exists.
      hasSystemAccount: accounts?.system !== null,
      random: this.#host.random,
      warn,
    });
    const defined = { options: usable, until };
    hashes.errors.forEach(warn);
    if (subject === this.#deps.systemAccount) {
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
    const domain = this.#deps.defaultDomains[subject];
    if (domain !== undefined && defined.options.jetStream !== null) {
      this.#host.log.warn(
        `Skipping Default Domain ${goQuote(domain)}, set for JetStream enabled account ${goQuote(subject)}`,
      );
      return defined;
    }
    return { ...defined, options: inDefaultDomain(defined.options, this.#deps.defaultDomains) };
  }

  // --- Expiry

  get #nowSeconds(): number {
    return Math.floor(this.#host.clock.wallMillis() / 1000);
  }

  hasExpired({ claims }: TrustedAccount): boolean {
    return claims.expires > 0 && this.#nowSeconds >= claims.expires;
  }

  #watch({ claims, number }: KnownAccount, until: number): void {
    const ends = [claims.expires, until].filter((seconds) => seconds > this.#nowSeconds);
    this.#expiries.set(number, ends.length === 0 ? 0 : minOf(ends) * 1000);
  }

  #onDue(number: number): void {
    const known = this.#known.get(this.#names.get(number) ?? "");
    const account = this.target?.accounts.find(known?.claims.subject ?? "") ?? null;
    if (known === undefined || account === null) {
      return;
    }
    if (this.hasExpired(known)) {
      this.target?.renewUsers(account);
    } else {
      void this.apply(known);
    }
  }
}
