// Serializes changes that have the same name. A change to a stream waits for the previous one, so
// that, for example, a name is not reused while its files are still being removed.

import { trampoline } from "../../base/lists.ts";

interface Changes {
  readonly waiting: (() => void)[];
  readonly startNext: () => void;
}

export class KeyedQueue {
  /** The waiting changes for each name. The running change is not in the list. */
  readonly #changes: Map<string, Changes> = new Map();

  /**
   * Calls `change` at once, or when the earlier changes for this name have finished. `change` must
   * call `done` when it has finished.
   */
  run(name: string, change: (done: () => void) => void): void {
    const changes = this.#changes.get(name);
    if (changes !== undefined) {
      changes.waiting.push(() => this.#begin(name, change));
      return;
    }
    const waiting: (() => void)[] = [];
    this.#changes.set(name, { waiting, startNext: trampoline(() => waiting.shift()?.()) });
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
    const changes = this.#changes.get(name);
    if (changes?.waiting.length) {
      changes.startNext();
    } else {
      this.#changes.delete(name);
    }
  }
}
