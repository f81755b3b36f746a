// Tracks one attempt of an entry server to bring a stream's next leader up to date. An attempt
// takes several turns, during which the stream may lose its leader again. It is then cancelled and
// replaced, so that its remaining steps and callbacks do nothing.
//
//   pending ---> running <---> done        a leader may announce itself twice
//      |            |           |
//      +------> cancelled <-----+

import { assert } from "../../../base/assert.ts";

type State = "pending" | "running" | "done" | "cancelled";

const nextStates: Readonly<Record<State, readonly State[]>> = {
  pending: ["running", "cancelled"],
  running: ["done", "cancelled"],
  done: ["running", "cancelled"],
  cancelled: [],
};

export class Recovery {
  #state: State = "pending";

  is(state: State): boolean {
    return this.#state === state;
  }

  enter(state: State): void {
    assert(nextStates[this.#state].includes(state), `a ${this.#state} recovery cannot be ${state}`);
    this.#state = state;
  }
}
