// An origin that says again and again that it waits for the same answer to its flow control: the answers do not reach it, mostly because
// its account does not export `$JS.FC.>`.

const maxStalledHeartbeats = 3;

export class FlowStall {
  #subject = "";
  #heartbeats = 0;

  get isStalled(): boolean {
    return this.#heartbeats >= maxStalledHeartbeats;
  }

  /** For the answer on this subject it waits; "" is none. True: it counts as stalled from now on. */
  onHeartbeat(subject: string): boolean {
    this.#heartbeats = subject === "" ? 0 : (subject === this.#subject ? this.#heartbeats : 0) + 1;
    this.#subject = subject;
    return this.#heartbeats === maxStalledHeartbeats;
  }
}
