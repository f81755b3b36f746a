// Implements the account resolvers, and creates the configured one. JWTs come from the
// configuration file, a directory, an account server, or other servers reached through the system
// account.

import {
  type AccountResolver,
  MemoryResolver,
  ResolverUnavailable,
} from "../auth/jwt/account-resolver.ts";
import { issueTimeOf, maxJwtBytes } from "../auth/jwt/jwt.ts";
import { messageOf } from "../base/server-error.ts";
import { withoutLogin } from "../config/options/link-url.ts";
import type {
  OperatorModeOptions,
  ResolverOptions,
} from "../config/options/operator-mode-options.ts";
import { nkeyIdOf } from "../formats/ml-dsa-nkey.ts";
import type { Host } from "../ports/host.ts";
import type { HttpClient } from "../ports/http-client.ts";
import type { TlsSettings } from "../ports/tls.ts";
import { JwtDirectory } from "./jwt-directory.ts";
import { compareJwts } from "./jwt-precedence.ts";

export interface ResolverDeps extends JwtLookup {
  readonly resolver: ResolverOptions;
  /** The TLS settings for requests to an account server. */
  readonly tls: () => TlsSettings | null;
}

const fetchTimeoutMillis = 1900;
const found = 200;
const serverError = 500;

type CacheOptions = Extract<ResolverOptions, { readonly kind: "cache" }>;

/** How a resolver with a directory gets a missing account JWT from other servers. */
interface JwtLookup {
  /** Whether a JWT is valid and may be stored. */
  isGood(publicKey: string, text: string): boolean;
  /** Requests a JWT from other servers. Null if none has it or no request can be sent. */
  ask(publicKey: string, timeoutMillis: number): Promise<string | null> | null;
}

export class Resolvers {
  readonly #host: Host;
  readonly #deps: ResolverDeps;
  /** Null if the resolver does not store JWTs. */
  readonly directory: JwtDirectory | null;
  /** The preloaded JWTs of the previous configuration, by account; null at the start. */
  #formerPreload: ReadonlyMap<string, string> | null = null;

  constructor(host: Host, deps: ResolverDeps) {
    const { resolver } = deps;
    this.#host = host;
    this.#deps = deps;
    this.directory =
      resolver.kind === "full" || resolver.kind === "cache"
        ? new JwtDirectory(host, resolver)
        : null;
  }

  /** Whether every lookup needs a network request. */
  get isRemote(): boolean {
    return this.#deps.resolver.kind === "url";
  }

  /**
   * Creates the resolver. With a directory, preloaded JWTs are saved to it unless the stored one
   * takes precedence or the account was deleted without `hard_delete`. Like a push, a JWT that a
   * reload has changed wins against one of the same second.
   */
  jwtsWith({ preload, resolver: reloaded }: OperatorModeOptions): AccountResolver {
    const resolver = reloaded?.kind === "url" ? reloaded : this.#deps.resolver;
    const { directory } = this;
    const { crypto } = this.#host;
    if (resolver.kind === "url") {
      return new UrlResolver(this.#host.httpClient, resolver.url, this.#deps.tls);
    }
    const byId = Object.entries(preload).map(
      ([key, text]) => [nkeyIdOf(key, crypto.mlDsa), text] as const,
    );
    if (directory === null || resolver.kind === "memory") {
      return new MemoryResolver(Object.fromEntries(byId));
    }
    for (const [name, text] of byId) {
      const there = directory.fetch(name);
      const isEdited = this.#formerPreload !== null && this.#formerPreload.get(name) !== text;
      const replaces = (stored: string): boolean =>
        isEdited
          ? issueTimeOf(text, crypto) >= issueTimeOf(stored, crypto)
          : compareJwts(text, stored, crypto) >= 0;
      const isWanted =
        there === null ? !directory.mustBeReissued(name, text) : there !== text && replaces(there);
      if (isWanted) {
        directory.saveNow(name, text);
      }
    }
    this.#formerPreload = new Map(byId);
    return resolver.kind === "cache"
      ? new CacheResolver(directory, resolver, this.#deps)
      : new FullResolver(directory, resolver.timeoutMillis, this.#deps);
  }
}

/**
 * Fetches account JWTs from an account server, with one GET of the base URL followed by the
 * account's public key.
 */
class UrlResolver implements AccountResolver {
  readonly #client: HttpClient;
  readonly #url: string;
  readonly #tls: () => TlsSettings | null;

  /** `tls` is called for each request, because certificates can be renewed. */
  constructor(client: HttpClient, url: string, tls: () => TlsSettings | null) {
    this.#client = client;
    this.#tls = tls;
    this.#url = url.endsWith("/") ? url : `${url}/`;
  }

  async fetch(publicKey: string): Promise<string> {
    const options = { timeoutMillis: fetchTimeoutMillis, maxBytes: maxJwtBytes, tls: this.#tls() };
    const { status, body } = await this.#client
      .get(`${this.#url}${publicKey}`, options)
      .catch((cause: unknown) => {
        throw new ResolverUnavailable(`could not fetch ${this.#loggedUrl}: ${messageOf(cause)}`, {
          cause,
        });
      });
    if (status !== found) {
      const message = `could not fetch ${this.#loggedUrl}: status ${status}`;
      throw status >= serverError ? new ResolverUnavailable(message) : new Error(message);
    }
    return body.trim();
  }

  /** The URL for messages, without user name and password. */
  get #loggedUrl(): string {
    return withoutLogin(this.#url);
  }
}

/**
 * Implements the cache resolver, which requests account JWTs from other servers and keeps each for
 * a limited time.
 */
class CacheResolver implements AccountResolver {
  readonly #directory: JwtDirectory;
  readonly #options: CacheOptions;
  readonly #others: JwtLookup;

  constructor(directory: JwtDirectory, options: CacheOptions, others: JwtLookup) {
    this.#directory = directory;
    this.#options = options;
    this.#others = others;
  }

  fetch(publicKey: string): string | null | Promise<string | null> {
    return this.#directory.fetchCached(publicKey, this.#options.ttlMillis) ?? this.#ask(publicKey);
  }

  async #ask(publicKey: string): Promise<string | null> {
    const text = (await this.#others.ask(publicKey, this.#options.timeoutMillis))?.trim() ?? "";
    const isDeleted = this.#directory.wasJustDeleted(publicKey);
    if (text === "" || isDeleted || !this.#others.isGood(publicKey, text)) {
      return null;
    }
    await this.#directory.save(publicKey, text);
    return text;
  }
}

/**
 * Implements the full resolver, which stores all account JWTs in a directory. A missing JWT is
 * requested from other servers, because it may have just been pushed to one of them.
 */
export class FullResolver implements AccountResolver {
  readonly #directory: JwtDirectory;
  readonly #timeoutMillis: number;
  readonly #others: JwtLookup;

  constructor(directory: JwtDirectory, timeoutMillis: number, others: JwtLookup) {
    this.#directory = directory;
    this.#timeoutMillis = timeoutMillis;
    this.#others = others;
  }

  fetch(publicKey: string): string | null | Promise<string | null> {
    const kept = this.#directory.fetch(publicKey);
    const asked = kept === null ? this.#others.ask(publicKey, this.#timeoutMillis) : null;
    return asked === null ? kept : this.#take(publicKey, asked);
  }

  async #take(publicKey: string, asked: Promise<string | null>): Promise<string | null> {
    const text = (await asked)?.trim() ?? "";
    return text !== "" && this.#others.isGood(publicKey, text)
      ? this.#directory.add(publicKey, text)
      : null;
  }
}
