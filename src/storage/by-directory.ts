// Maps file paths to values, with an index that finds the entries under any ancestor directory without scanning the others.

export class ByDirectory<Value> {
  readonly #values: Map<string, Value> = new Map();
  readonly #within: Map<string, Set<string>> = new Map();

  get(path: string): Value | undefined {
    return this.#values.get(path);
  }

  set(path: string, value: Value): void {
    if (!this.#values.has(path)) {
      for (const directory of directoriesAbove(path)) {
        const paths = this.#within.get(directory);
        if (paths === undefined) {
          this.#within.set(directory, new Set([path]));
        } else {
          paths.add(path);
        }
      }
    }
    this.#values.set(path, value);
  }

  delete(path: string): void {
    if (!this.#values.delete(path)) {
      return;
    }
    for (const directory of directoriesAbove(path)) {
      const paths = this.#within.get(directory);
      paths?.delete(path);
      if (paths?.size === 0) {
        this.#within.delete(directory);
      }
    }
  }

  values(): IterableIterator<Value> {
    return this.#values.values();
  }

  hasWithin(directory: string): boolean {
    return this.#within.has(directory);
  }

  deleteWithin(directory: string): void {
    for (const path of [...(this.#within.get(directory) ?? [])]) {
      this.delete(path);
    }
  }
}

/** Yields the ancestors of a path: "a/b" and "a" for "a/b/c". */
export function* directoriesAbove(path: string): Generator<string> {
  for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1)) {
    yield path.slice(0, end);
  }
}
