// Detects an origin whose heartbeats keep reporting the same unanswered flow control request. The responses are not reaching it,
// usually because its account does not export `$JS.FC.>`.

const maxStalledHeartbeats = 3;

export class FlowStall {
  #subject = "";
  #heartbeats = 0;

  get isStalled(): boolean {
    return this.#heartbeats >= maxStalledHeartbeats;
  }

  /** `subject` is the stalled flow control subject in the heartbeat, or "". Returns true when a stall is first detected. */
  onHeartbeat(subject: string): boolean {
    this.#heartbeats = subject === "" ? 0 : (subject === this.#subject ? this.#heartbeats : 0) + 1;
    this.#subject = subject;
    return this.#heartbeats === maxStalledHeartbeats;
  }
}
