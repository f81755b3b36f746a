// Tracks a connection's authentication: greeted, judging while a result is awaited, joined. It delivers only the result of the
// latest check, and none after the connection has closed.

/** A second CONNECT takes a joined connection back to "judging". */
export type JoiningState = "greeted" | "judging" | "joined";

/** A check that must complete before the connection continues. */
export interface Inquiry<Answer> {
  /** `signal` is aborted when the result is no longer needed. */
  ask(signal: AbortSignal): Answer | Promise<Answer>;
  /** Receives a result that was not available at once. */
  onResult(answer: Answer): void;
  /** The check was rejected with an exception. */
  failed(failure: unknown): void;
}

interface OpenInquiry<Answer> {
  readonly inquiry: Inquiry<Answer>;
  readonly waiting: AbortController;
}

export class Joining<Answer> {
  #state: JoiningState = "greeted";
  #open: OpenInquiry<Answer> | null = null;

  get state(): JoiningState {
    return this.#state;
  }

  /** Returns an immediate result. Null means that `onResult` or `failed` will be called later. */
  ask(inquiry: Inquiry<Answer>): Answer | null {
    const waiting = new AbortController();
    const answer = inquiry.ask(waiting.signal);
    if (!(answer instanceof Promise)) {
      return answer;
    }
    this.#state = "judging";
    this.#await({ inquiry, waiting }, answer);
    return null;
  }

  /**
   * Restarts a pending check after a reload and discards the earlier result. The new check starts in a microtask, so that it
   * sees the complete reload.
   */
  askAgain(): void {
    if (this.#open === null) {
      return;
    }
    const { inquiry, waiting: former } = this.#open;
    const waiting = new AbortController();
    const answer = Promise.resolve().then(() => inquiry.ask(waiting.signal));
    this.#await({ inquiry, waiting }, answer);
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

  #await(asked: OpenInquiry<Answer>, answer: Promise<Answer>): void {
    this.#open = asked;
    const onResult = (notify: () => void): void => {
      if (this.#open === asked) {
        this.#open = null;
        notify();
      }
    };
    answer.then(
      (value) => onResult(() => asked.inquiry.onResult(value)),
      (failure: unknown) => onResult(() => asked.inquiry.failed(failure)),
    );
  }
}
