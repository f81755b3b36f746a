// Sends the requests of one background task to the bucket. It repeats a request a few times while
// the bucket is unreachable, and turns a failure into an exception, so that a task with many steps
// can be written in order.

import { backoffMillis } from "../../../base/backoff.ts";
import { ServerError } from "../../../base/server-error.ts";
import type { ObjectFailure, ObjectListing, ObjectStore } from "../../../ports/object-store.ts";
import type { Timers } from "../../../ports/timers.ts";

/** A failed bucket request. The code is an `ObjectFailure.failure`, "damaged" or "cancelled". */
export class BucketError extends ServerError {}

/** A task that is repeated as a whole gives up on a request after this many attempts. */
const defaultMaxAttempts = 5;
const firstRetryMillis = 100;
const maxRetryMillis = 2000;
const maxParallelRequests = 8;

/** Every method rejects with BucketError. */
export class BucketRequests implements Disposable {
  readonly #bucket: ObjectStore;
  readonly #timers: Timers;
  readonly #maxAttempts: number;
  /** Each function ends one wait. */
  readonly #waits: Set<() => void> = new Set();
  #isDisposed = false;

  constructor(bucket: ObjectStore, timers: Timers, maxAttempts: number = defaultMaxAttempts) {
    this.#maxAttempts = maxAttempts;
    this.#bucket = bucket;
    this.#timers = timers;
  }

  async put(key: string, bytes: Uint8Array): Promise<void> {
    await this.#send("write", key, () => this.#bucket.put(key, bytes));
  }

  get(key: string, maxBytes: number): Promise<Uint8Array> {
    return this.#send("read", key, () => this.#bucket.get(key, maxBytes));
  }

  getRange(key: string, start: number, length: number): Promise<Uint8Array> {
    return this.#send("read", key, () => this.#bucket.getRange(key, start, length));
  }

  exists(key: string): Promise<boolean> {
    return this.#send("read", key, async () => {
      const found = await this.#bucket.head(key);
      return !("failure" in found) || (found.failure !== "missing" && found);
    });
  }

  async delete(key: string): Promise<void> {
    await this.#send("delete", key, () => this.#bucket.delete(key));
  }

  /** Visits what follows `prefix` in each key, in order. */
  eachName(prefix: string, visit: (name: string) => void): Promise<void> {
    return this.#list(prefix, false, ({ objects }) => {
      for (const { key } of objects) {
        visit(key.slice(prefix.length));
      }
    });
  }

  /** Returns the path segments directly below `prefix` that have keys below them. */
  async directories(prefix: string): Promise<readonly string[]> {
    const names: string[] = [];
    await this.#list(prefix, true, ({ prefixes }) => {
      for (const found of prefixes) {
        names.push(found.slice(prefix.length, -1));
      }
    });
    return names;
  }

  /**
   * Waits for a callback, or for the task's end. What `begin` returns is disposed of afterwards.
   */
  async until<T>(begin: (timers: Timers, done: (result: T) => void) => Disposable): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const cancel = (): void => reject(cancelled());
    if (this.#isDisposed) {
      throw cancelled();
    }
    using _waiting = begin(this.#timers, resolve);
    this.#waits.add(cancel);
    return await promise.finally(() => this.#waits.delete(cancel));
  }

  /**
   * Ends the task: no further request is sent, and the results of those in flight are discarded.
   */
  [Symbol.dispose](): void {
    this.#isDisposed = true;
    for (const end of this.#waits) {
      end();
    }
  }

  async #list(
    prefix: string,
    isShallow: boolean,
    visit: (page: ObjectListing) => void,
  ): Promise<void> {
    let continuation: string | null = null;
    do {
      const options = { isShallow, continuation };
      const list = (): Promise<ObjectFailure | ObjectListing> => this.#bucket.list(prefix, options);
      const page: ObjectListing = await this.#send("list", prefix, list);
      visit(page);
      continuation = page.next;
    } while (continuation !== null);
  }

  async #send<T>(verb: string, key: string, send: () => Promise<T | ObjectFailure>): Promise<T> {
    for (let attempt = 1; !this.#isDisposed; attempt++) {
      const result = await send();
      if (this.#isDisposed) {
        break;
      }
      if (!isFailure(result)) {
        return result;
      }
      if (result.failure !== "unreachable" || attempt === this.#maxAttempts) {
        throw new BucketError(result.failure, `cannot ${verb} ${key}: ${result.reason}`);
      }
      const pauseMillis = backoffMillis(firstRetryMillis, maxRetryMillis, attempt - 1);
      await this.until<void>((timers, done) => timers.after(pauseMillis, done));
    }
    throw cancelled();
  }
}

function cancelled(): BucketError {
  return new BucketError("cancelled", "the operation was cancelled");
}

/**
 * Runs `request` for a few items at a time, and yields the results in order. After a failure, no
 * further item is started.
 */
export async function* inParallel<Item, T>(
  items: Iterable<Item>,
  request: (item: Item) => Promise<T>,
): AsyncGenerator<T> {
  const running: Promise<T>[] = [];
  for (const item of items) {
    const result = request(item);
    // Its failure is reported when its turn comes, unless an earlier one has ended the loop.
    result.catch(() => undefined);
    running.push(result);
    const oldest = running.length === maxParallelRequests ? running.shift() : undefined;
    if (oldest !== undefined) {
      yield await oldest;
    }
  }
  for (const result of running) {
    yield await result;
  }
}

function isFailure(result: unknown): result is ObjectFailure {
  return typeof result === "object" && result !== null && "failure" in result;
}
