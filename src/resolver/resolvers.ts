// Creates the configured account resolver. JWTs come from the configuration file, a directory, an account server, or other
// servers reached through the system account.

import { type AccountResolver, MemoryResolver } from "../auth/jwt/account-resolver.ts";
import { issueTimeOf } from "../auth/jwt/jwt.ts";
import { UrlResolver } from "../auth/jwt/url-resolver.ts";
import type { ResolverOptions } from "../config/options/operator-mode-options.ts";
import type { Host } from "../ports/host.ts";
import type { TlsSettings } from "../ports/tls.ts";
import { CacheResolver } from "./cache-resolver.ts";
import { FullResolver } from "./full-resolver.ts";
import { JwtDirectory } from "./jwt-directory.ts";
import type { JwtLookup } from "./jwt-lookup.ts";

export interface ResolverDeps extends JwtLookup {
  readonly resolver: ResolverOptions;
  /** The TLS settings for requests to an account server. */
  readonly tls: () => TlsSettings | null;
}

export class Resolvers {
  readonly #host: Host;
  readonly #deps: ResolverDeps;
  /** Null if the resolver does not store JWTs. */
  readonly directory: JwtDirectory | null;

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
   * Creates the resolver. With a directory, preloaded JWTs are saved to it unless a newer one is stored or the account was
   * deleted since.
   */
  jwtsWith(preload: Readonly<Record<string, string>>): AccountResolver {
    const { resolver } = this.#deps;
    const { directory } = this;
    const { crypto } = this.#host;
    if (resolver.kind === "url") {
      return new UrlResolver(this.#host.httpClient, resolver.url, this.#deps.tls);
    }
    if (directory === null || resolver.kind === "memory") {
      return new MemoryResolver(preload);
    }
    for (const [name, text] of Object.entries(preload)) {
      const there = directory.fetch(name);
      const isWanted =
        there === null
          ? !directory.isDeleted(name, text)
          : there !== text && issueTimeOf(text, crypto) >= issueTimeOf(there, crypto);
      if (isWanted) {
        directory.saveNow(name, text);
      }
    }
    return resolver.kind === "cache"
      ? new CacheResolver(directory, resolver, this.#deps, this.#host.clock)
      : new FullResolver(directory, resolver.timeoutMillis, this.#deps);
  }
}
