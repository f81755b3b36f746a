// Changes of assets one after the other: what changes one stream on disk waits until the change before it is done, so
// that a name is not given anew while its files still go. It does not know what the changes are.

export class KeyedQueue {
  /** Who waits, by name; the one under way is not in the list. */
  readonly #changes: Map<string, (() => void)[]> = new Map();

  /** Calls `change` at once, or when those before it under this name are done. It calls `done` once. */
  run(name: string, change: (done: () => void) => void): void {
    const waiting = this.#changes.get(name);
    if (waiting !== undefined) {
      waiting.push(() => this.#begin(name, change));
      return;
    }
    this.#changes.set(name, []);
    this.#begin(name, change);
  }

  /** As `run`, for a change whose result goes to `onDone`. */
  runThen<Result extends unknown[]>(
    name: string,
    onDone: (...result: Result) => void,
    change: (done: (...result: Result) => void) => void,
  ): void {
    this.run(name, (leave) =>
      change((...result) => {
        // The result is reported first, while the asset is still as this change left it.
        onDone(...result);
        leave();
      }),
    );
  }

  #begin(name: string, change: (done: () => void) => void): void {
    let isDone = false;
    change(() => {
      if (!isDone) {
        isDone = true;
        this.#next(name);
      }
    });
  }

  #next(name: string): void {
    const next = this.#changes.get(name)?.shift();
    if (next === undefined) {
      this.#changes.delete(name);
    } else {
      next();
    }
  }
}
