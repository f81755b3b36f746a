// Records every state that the oracle of a tiered storage simulation has had: its last sequence and
// the messages that were present.

import type { MessageStore } from "../../../src/jetstream/store/message-store.ts";

export class StreamHistory {
  /** The lists of present sequences, by the last sequence. */
  readonly #states: Map<number, (readonly number[])[]> = new Map([[0, [[]]]]);
  /** Each message as a consumer of the simulation shows it, by sequence. */
  readonly #messages: Map<number, string> = new Map();

  published(sequence: number, subject: string, headers: string, body: string): void {
    const block = headers === "" ? "" : `NATS/1.0\r\n${headers}\r\n`;
    this.#messages.set(sequence, `${sequence} ${subject} ${block}${body}`);
  }

  record(store: MessageStore): void {
    const { lastSequence } = store.state;
    const present: number[] = [];
    for (let at = store.nextPresent(1); at <= lastSequence; at = store.nextPresent(at + 1)) {
      present.push(at);
    }
    this.#states.set(lastSequence, [...(this.#states.get(lastSequence) ?? []), present]);
  }

  /**
   * Records the states between the last one and the removal of all messages below a sequence,
   * because expiry takes one at a time.
   */
  expiring(lastSequence: number, below: number): void {
    const states = this.#states.get(lastSequence) ?? [];
    const present = states.at(-1) ?? [];
    states.push(...present.filter((one) => one < below).map((_, at) => present.slice(at + 1)));
  }

  /** `mayHaveExpired` allows for a restored stream that has already removed its oldest messages. */
  expectState(lastSequence: number, deliveries: readonly string[], mayHaveExpired: boolean): void {
    const sequences = deliveries.map((delivery) => Number.parseInt(delivery, 10));
    const isSame = (state: readonly number[]): boolean =>
      (mayHaveExpired ? state.slice(state.length - sequences.length) : state).join() ===
      sequences.join();
    const states = this.#states.get(lastSequence) ?? [];
    if (!states.some(isSame)) {
      const had = [...new Set(states.map((state) => `[${state}]`))].join(" or ");
      throw new Error(
        `the restored stream has a state that the stream never had: up to ${lastSequence} it has [${sequences}] instead of ${had}`,
      );
    }
    const changed = sequences.findIndex((one, at) => this.#messages.get(one) !== deliveries[at]);
    if (changed >= 0) {
      throw new Error(`the restored message differs: ${deliveries[changed]?.slice(0, 200)}`);
    }
  }
}
