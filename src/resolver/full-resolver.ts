// Implements the full resolver, which stores all account JWTs in a directory. A missing JWT is requested from other servers,
// because it may have just been pushed to one of them.

import type { AccountResolver } from "../auth/jwt/account-resolver.ts";
import type { JwtDirectory } from "./jwt-directory.ts";
import type { JwtLookup } from "./jwt-lookup.ts";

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
