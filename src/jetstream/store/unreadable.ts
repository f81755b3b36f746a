// Defines how a store reports that it cannot read a message at the moment. It throws, so that no
// caller can take the failure for an absent message or for the end of the stream. A successful read
// pays nothing for this.

import { messageOrRethrow, ServerError } from "../../base/server-error.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";

/** The minimum interval between two log lines. */
const logIntervalMillis = 10_000;

/**
 * The disk returned an error, or the result depends on a lost message that may still be restored. A
 * later attempt may succeed.
 */
export class UnreadableError extends ServerError {
  constructor(message: string) {
    super("read", message);
  }
}

/**
 * Thrown while a message is being loaded from disk. It is created once, because a stack trace costs
 * more than a read.
 */
export const loading: UnreadableError = new UnreadableError("the message is being read from disk");

/**
 * For a `catch` clause. Returns the sequence that is being loaded for the view, and throws any
 * other exception again.
 */
export function coldSequence(failure: unknown, view: { readonly sequence: number }): number {
  if (failure !== loading) {
    throw failure;
  }
  return view.sequence;
}

/**
 * For a `catch` clause around store reads. Any exception other than UnreadableError is thrown
 * again.
 */
export function unavailableOrRethrow(failure: unknown): "unavailable" {
  if (failure instanceof UnreadableError) {
    return "unavailable";
  }
  throw failure;
}

/**
 * Runs work that reads from a store. The hot path uses `unavailableOrRethrow` instead, which needs
 * no closure.
 */
export function attemptRead<T>(work: () => T): T | "unavailable" {
  try {
    return work();
  } catch (failure) {
    return unavailableOrRethrow(failure);
  }
}

/** Logs the disk errors of one store's reads at a limited rate. */
export class ReadErrorLog {
  readonly #deps: LogDeps;
  readonly #name: string;
  #loggedMillis = Number.NEGATIVE_INFINITY;

  /** `name` identifies the stream in log lines. */
  constructor(deps: LogDeps, name: string) {
    this.#deps = deps;
    this.#name = name;
  }

  /**
   * Returns the error that the store's caller receives. Rethrows anything other than a ServerError,
   * since that is a bug.
   */
  report(failure: unknown): UnreadableError {
    const reason = messageOrRethrow(failure);
    const { clock, log } = this.#deps;
    const now = clock.monotonicMillis();
    if (now - this.#loggedMillis >= logIntervalMillis) {
      this.#loggedMillis = now;
      log.error(`JetStream: ${this.#name}: messages are temporarily unreadable: ${reason}`);
    }
    return new UnreadableError(reason);
  }
}
