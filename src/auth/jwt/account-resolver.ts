// Where the tokens of accounts are kept, or asked for. Whoever reads one judges it.

export interface AccountResolver {
  /** The newest token of an account; null when there is none. Rejects when nobody can say. */
  fetch(publicKey: string, signal?: AbortSignal): string | null | Promise<string | null>;
}

/** Those of the configuration and no others. */
export class MemoryResolver implements AccountResolver {
  readonly #jwts: ReadonlyMap<string, string>;

  constructor(preload: Readonly<Record<string, string>>) {
    this.#jwts = new Map(Object.entries(preload));
  }

  fetch(publicKey: string): string | null {
    return this.#jwts.get(publicKey) ?? null;
  }
}
