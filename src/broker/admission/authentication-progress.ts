// Tracks a connection's authentication: greeted, judging while a result is awaited, joined. It delivers only the result of the
// latest check, and none after the connection has closed.

/** A second CONNECT takes a joined connection back to "judging". */
export type AuthenticationState = "greeted" | "judging" | "joined";

/** A check that must complete before the connection continues. */
export interface AuthenticationCheck<Outcome> {
  /** `signal` is aborted when the result is no longer needed. */
  run(signal: AbortSignal): Outcome | Promise<Outcome>;
  /** Receives a result that was not available at once. */
  onResult(outcome: Outcome): void;
  /** The check was rejected with an exception. */
  failed(failure: unknown): void;
}

interface PendingCheck<Outcome> {
  readonly check: AuthenticationCheck<Outcome>;
  readonly waiting: AbortController;
}

export class AuthenticationProgress<Outcome> {
  #state: AuthenticationState = "greeted";
  #open: PendingCheck<Outcome> | null = null;

  get state(): AuthenticationState {
    return this.#state;
  }

  /** Returns an immediate result. Null means that `onResult` or `failed` will be called later. */
  run(check: AuthenticationCheck<Outcome>): Outcome | null {
    const waiting = new AbortController();
    const outcome = check.run(waiting.signal);
    if (!(outcome instanceof Promise)) {
      return outcome;
    }
    this.#state = "judging";
    this.#await({ check, waiting }, outcome);
    return null;
  }

  /**
   * Restarts a pending check after a reload and discards the earlier result. The new check starts in a microtask, so that it
   * sees the complete reload.
   */
  restart(): void {
    if (this.#open === null) {
      return;
    }
    const { check, waiting: former } = this.#open;
    const waiting = new AbortController();
    const outcome = Promise.resolve().then(() => check.run(waiting.signal));
    this.#await({ check, waiting }, outcome);
    former.abort();
  }

  joined(): void {
    this.#state = "joined";
  }

  /** Cancels a pending check. */
  end(): void {
    const former = this.#open;
    this.#open = null;
    former?.waiting.abort();
  }

  #await(pending: PendingCheck<Outcome>, outcome: Promise<Outcome>): void {
    this.#open = pending;
    const onResult = (notify: () => void): void => {
      if (this.#open === pending) {
        this.#open = null;
        notify();
      }
    };
    outcome.then(
      (value) => onResult(() => pending.check.onResult(value)),
      (failure: unknown) => onResult(() => pending.check.failed(failure)),
    );
  }
}
