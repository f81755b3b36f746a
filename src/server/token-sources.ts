// Where tokens of accounts come from, as the resolver of the configuration says: the file itself, a folder, an account server, or
// others that are asked in the system account.

import { type AccountTokens, MemoryTokens } from "../auth/jwt/account-tokens.ts";
import { issueTimeOf } from "../auth/jwt/token.ts";
import { UrlTokens } from "../auth/jwt/url-tokens.ts";
import type { ResolverOptions } from "../config/operator-mode-options.ts";
import type { Host } from "../ports/host.ts";
import type { TlsSettings } from "../ports/tls.ts";
import { CachedTokens } from "./cached-tokens.ts";
import { FullTokens } from "./full-tokens.ts";
import { TokenFolder } from "./token-folder.ts";

export interface SourceParts {
  readonly resolver: ResolverOptions;
  /** Of requests to an account server. */
  readonly tls: () => TlsSettings | null;
  /** Whether a token is worth keeping. */
  isGood(publicKey: string, text: string): boolean;
  /** Null when nobody knows the account, or nobody can be asked. */
  ask(publicKey: string, timeoutMillis: number): Promise<string | null> | null;
}

export class TokenSources {
  readonly #host: Host;
  readonly #parts: SourceParts;
  /** Null where tokens are not kept. */
  readonly folder: TokenFolder | null;

  constructor(host: Host, parts: SourceParts) {
    const { resolver } = parts;
    this.#host = host;
    this.#parts = parts;
    this.folder =
      resolver.kind === "full" || resolver.kind === "cache"
        ? new TokenFolder(host, resolver)
        : null;
  }

  /** Nothing is known before somebody was asked. */
  get isRemote(): boolean {
    return this.#parts.resolver.kind === "url";
  }

  /** Those of the configuration go into a folder, unless there are newer ones, or they were deleted since. */
  tokensWith(preload: Readonly<Record<string, string>>): AccountTokens {
    const { resolver } = this.#parts;
    const { folder } = this;
    const { crypto } = this.#host;
    if (resolver.kind === "url") {
      return new UrlTokens(this.#host.httpClient, resolver.url, this.#parts.tls);
    }
    if (folder === null || resolver.kind === "memory") {
      return new MemoryTokens(preload);
    }
    for (const [name, text] of Object.entries(preload)) {
      const there = folder.fetch(name);
      const isWanted =
        there === null
          ? !folder.isDeleted(name, text)
          : there !== text && issueTimeOf(text, crypto) >= issueTimeOf(there, crypto);
      if (isWanted) {
        folder.saveNow(name, text);
      }
    }
    return resolver.kind === "cache"
      ? new CachedTokens(folder, resolver, this.#parts, this.#host.clock)
      : new FullTokens(folder, resolver.timeoutMillis, this.#parts);
  }
}
