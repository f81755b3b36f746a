// How a connection comes to belong somewhere: greeted, judging while somebody is asked who it is, joined. What is asked,
// and what an answer means, it does not know; it sees to it that only an answer somebody still waits for is heard.

/** A connection that joined may be judged anew: it is joined again only when that is over. */
export type JoiningState = "greeted" | "judging" | "joined";

/** What must be known before a connection may go on. */
export interface Inquiry<Answer> {
  /** Answers at once, or later; when `signal` says that nobody waits any more, the work may be given up. */
  ask(signal: AbortSignal): Answer | Promise<Answer>;
  /** An answer that came later. */
  heard(answer: Answer): void;
  /** Whoever was asked gave no answer, and never will. */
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

  /** Gives an answer that is there at once. Null: the connection is judging now, and the inquiry will hear. */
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
   * Who judges goes by another configuration now: what was asked is asked again, and an answer to the earlier question
   * is not heard. Nothing is heard before this turn's work is done, since whoever changes one thing may change more.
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

  /** The connection ended: nobody waits for an answer any more. */
  end(): void {
    const former = this.#open;
    this.#open = null;
    former?.waiting.abort();
  }

  #await(asked: OpenInquiry<Answer>, answer: Promise<Answer>): void {
    this.#open = asked;
    const hear = (tell: () => void): void => {
      if (this.#open === asked) {
        this.#open = null;
        tell();
      }
    };
    answer.then(
      (value) => hear(() => asked.inquiry.heard(value)),
      (failure: unknown) => hear(() => asked.inquiry.failed(failure)),
    );
  }
}
