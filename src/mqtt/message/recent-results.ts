// Remembers the results of a function of a topic or subject, because a device sends the same few again and again.

/** When this many results are remembered, all are forgotten. */
const capacity = 4096;
const longestKey = 256;

export class RecentResults<Result extends object | string | null> {
  readonly #compute: (key: string) => Result;
  readonly #results: Map<string, Result> = new Map();

  constructor(compute: (key: string) => Result) {
    this.#compute = compute;
  }

  of(key: string): Result {
    const known = this.#results.get(key);
    if (known !== undefined) {
      return known;
    }
    const result = this.#compute(key);
    if (this.#results.size === capacity) {
      this.clear();
    }
    if (key.length <= longestKey) {
      this.#results.set(key, result);
    }
    return result;
  }

  clear(): void {
    if (this.#results.size > 0) {
      this.#results.clear();
    }
  }
}
