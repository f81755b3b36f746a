// Where tokens of accounts come from, as the resolver of the configuration says: the file itself, a folder, an account server, or
// others that are asked in the system account.

import { type AccountResolver, MemoryResolver } from "../auth/jwt/account-resolver.ts";
import { issueTimeOf } from "../auth/jwt/jwt.ts";
import { UrlResolver } from "../auth/jwt/url-resolver.ts";
import type { ResolverOptions } from "../config/options/operator-mode-options.ts";
import type { Host } from "../ports/host.ts";
import type { TlsSettings } from "../ports/tls.ts";
import { CacheResolver } from "./cache-resolver.ts";
import { FullResolver } from "./full-resolver.ts";
import { JwtDirectory } from "./jwt-directory.ts";

export interface ResolverDeps {
  readonly resolver: ResolverOptions;
  /** Of requests to an account server. */
  readonly tls: () => TlsSettings | null;
  /** Whether a token is worth keeping. */
  isGood(publicKey: string, text: string): boolean;
  /** Null when nobody knows the account, or nobody can be asked. */
  ask(publicKey: string, timeoutMillis: number): Promise<string | null> | null;
}

export class Resolvers {
  readonly #host: Host;
  readonly #deps: ResolverDeps;
  /** Null where tokens are not kept. */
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

  /** Nothing is known before somebody was asked. */
  get isRemote(): boolean {
    return this.#deps.resolver.kind === "url";
  }

  /** Those of the configuration go into a folder, unless there are newer ones, or they were deleted since. */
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
