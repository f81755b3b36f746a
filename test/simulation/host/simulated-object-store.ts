// Simulates one bucket that all machines share, with a log of requests and injected faults. A
// request takes effect after half of the latency, even if its process has ended by then.

import type {
  BucketSettings,
  ObjectFailure,
  ObjectListing,
  ObjectStores,
  OpenBucket,
} from "../../../src/ports/object-store.ts";
import type { Timers } from "../../../src/ports/timers.ts";
import type { SimulatedRandom } from "./simulated-random.ts";

export const objectFaults = ["unavailable", "lost reply", "late", "stall", "short body"] as const;

/**
 * "unavailable" is a 503 and "denied" a 403. After a "lost reply" the request has taken effect. A
 * "stall" ends in a timeout, and so does a "late" request, which takes effect afterwards. A "short
 * body" affects only reads.
 */
export type ObjectFault = (typeof objectFaults)[number] | "denied";

export interface ObjectRequest {
  readonly method: "put" | "get" | "getRange" | "head" | "list" | "delete";
  /** Includes the configured prefix. */
  readonly key: string;
  /** The address of the requesting machine. */
  readonly from: string;
  /** The length of an upload or of a requested range, or else 0. */
  readonly bytes: number;
}

const timedOut: ObjectFailure = { failure: "unreachable", reason: "the request timed out" };
const missing: ObjectFailure = { failure: "missing", reason: "404 NoSuchKey" };
const failures: Readonly<Record<ObjectFault, ObjectFailure>> = {
  unavailable: { failure: "unreachable", reason: "503 SlowDown" },
  denied: { failure: "rejected", reason: "403 AccessDenied" },
  "lost reply": { failure: "unreachable", reason: "ECONNRESET" },
  "short body": { failure: "unreachable", reason: "the response ended early" },
  late: timedOut,
  stall: timedOut,
};

export class SimulatedObjectStore {
  /** By key, including the configured prefix. A test may change, delete or copy them. */
  readonly objects: Map<string, Uint8Array> = new Map();
  readonly requests: ObjectRequest[] = [];
  latencyMillis = 10;
  timeoutMillis = 10_000;
  /** The longest time after its timeout at which a "late" request takes effect. */
  maxLateMillis = 60_000;
  pageSize = 1000;
  /** While true, every request fails. */
  isDown = false;
  /** If positive, one in this many requests has a random one of `objectFaults`. */
  faultOneIn = 0;
  /**
   * Called for each entry of a listing, with the listed prefix. If it returns true, the entry is
   * left out.
   */
  hidesEntry: (key: string, prefix: string) => boolean = () => false;
  /** Called for each request. It takes this much longer. */
  extraMillis: (request: ObjectRequest) => number = () => 0;
  /** Called as each request is sent. A fault that it returns is injected. */
  onRequest: (request: ObjectRequest) => ObjectFault | null = () => null;
  readonly #time: Timers;
  readonly #random: SimulatedRandom;

  constructor(time: Timers, random: SimulatedRandom) {
    this.#time = time;
    this.#random = random;
  }

  /** Returns the sorted keys that contain this text. */
  keys(part = ""): string[] {
    return [...this.objects.keys()].filter((key) => key.includes(part)).sort();
  }

  /** Flips one bit of an object. A negative offset counts from its end. */
  corrupt(key: string, offset: number): void {
    const bytes = this.objects.get(key)?.slice();
    if (bytes === undefined) {
      throw new Error(`no object ${key}`);
    }
    const at = offset < 0 ? bytes.length + offset : offset;
    bytes[at] = (bytes[at] ?? 0) ^ 1;
    this.objects.set(key, bytes);
  }

  /**
   * Returns the port of one process. Replies arrive through its timers, so an ended process
   * receives none.
   */
  portOf(from: string, timers: Timers): ObjectStores {
    return { open: (settings) => this.#open(from, timers, settings) };
  }

  #open(from: string, timers: Timers, settings: () => BucketSettings): OpenBucket {
    const pending = new Set<(failure: ObjectFailure) => void>();
    const closed: ObjectFailure = { failure: "unreachable", reason: "the server is stopping" };
    let isClosed = false;
    const send = <T>(
      method: ObjectRequest["method"],
      relative: string,
      bytes: number,
      execute: (key: string) => T,
    ): Promise<T | ObjectFailure> => {
      if (isClosed) {
        return Promise.resolve(closed);
      }
      const { promise, resolve } = Promise.withResolvers<T | ObjectFailure>();
      const key = `${settings().prefix}${relative}`;
      pending.add(resolve);
      this.#serve({ method, key, from, bytes }, execute, (millis, reply) => {
        timers.after(millis, () => {
          pending.delete(resolve);
          resolve(reply);
        });
      });
      return promise;
    };
    const { objects } = this;
    return {
      put: (relative, bytes) => {
        const copy = new Uint8Array(bytes);
        return send("put", relative, bytes.length, (key) => {
          objects.set(key, copy);
          return null;
        });
      },
      get: (relative, maxBytes) => send("get", relative, 0, (key) => this.#get(key, maxBytes)),
      getRange: (relative, start, length) =>
        send("getRange", relative, length, (key) => {
          const part = objects.get(key)?.slice(start, start + length);
          return part?.length === length ? part : missing;
        }),
      head: (relative) =>
        send("head", relative, 0, (key) => {
          const size = objects.get(key)?.length;
          return size === undefined ? missing : { key: relative, size };
        }),
      list: (relative, { isShallow, continuation }) =>
        send("list", relative, 0, (prefix) =>
          this.#list(prefix, prefix.length - relative.length, isShallow, continuation),
        ),
      delete: (relative) =>
        send("delete", relative, 0, (key) => {
          objects.delete(key);
          return null;
        }),
      [Symbol.dispose]: () => {
        isClosed = true;
        for (const fail of pending) {
          fail(closed);
        }
      },
    };
  }

  #serve<T>(
    request: ObjectRequest,
    execute: (key: string) => T,
    reply: (afterMillis: number, result: T | ObjectFailure) => void,
  ): void {
    this.requests.push(request);
    const fault = this.#faultOf(request);
    const half = (this.latencyMillis + this.extraMillis(request)) / 2;
    if (fault === null || fault === "lost reply") {
      this.#time.after(half, () => {
        const result = execute(request.key);
        reply(half, fault === null ? result : failures[fault]);
      });
      return;
    }
    if (fault === "late") {
      const delay = this.timeoutMillis + 1 + this.#random.below(this.maxLateMillis);
      this.#time.after(delay, () => execute(request.key));
    }
    const failure = failures[fault];
    reply(failure === timedOut ? this.timeoutMillis : this.latencyMillis, failure);
  }

  #faultOf(request: ObjectRequest): ObjectFault | null {
    const isRandom = this.faultOneIn > 0 && this.#random.isOne(this.faultOneIn);
    const chosen = this.onRequest(request) ?? (isRandom ? this.#random.pick(objectFaults) : null);
    const hasBody = request.method.startsWith("get") || request.method === "list";
    if (this.isDown) {
      return "unavailable";
    }
    return chosen === "short body" && !hasBody ? null : chosen;
  }

  #get(key: string, maxBytes: number): Uint8Array | ObjectFailure {
    const bytes = this.objects.get(key);
    return bytes !== undefined && bytes.length > maxBytes
      ? { failure: "rejected", reason: `the response exceeds ${maxBytes} bytes` }
      : (bytes?.slice() ?? missing);
  }

  #list(prefix: string, skipped: number, isShallow: boolean, after: string | null): ObjectListing {
    const entryOf = (key: string): string => {
      const end = isShallow ? key.indexOf("/", prefix.length) : -1;
      return end < 0 ? key : key.slice(0, end + 1);
    };
    const matching = this.keys().filter((key) => key.startsWith(prefix));
    const entries = [...new Set(matching.map(entryOf))].filter((entry) => entry > (after ?? ""));
    const whole = entries.slice(0, this.pageSize);
    const page = whole.filter((entry) => !this.hidesEntry(entry, prefix));
    return {
      objects: page.flatMap((key) => {
        const size = this.objects.get(key)?.length;
        return size === undefined ? [] : [{ key: key.slice(skipped), size }];
      }),
      prefixes: page.filter((key) => !this.objects.has(key)).map((key) => key.slice(skipped)),
      next: entries.length > whole.length ? (whole.at(-1) ?? null) : null,
    };
  }
}
