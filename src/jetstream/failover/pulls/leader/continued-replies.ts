// Remembers the reply subjects whose pull requests have continued on this leader or an earlier one.
// A former leader that was frozen or cut off can return minutes later with its own copies of those
// requests, which must not be served a second time.

import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import { anyTerm, type ContinuedReply, type Reportable } from "../../../stream/receiver-state.ts";

/**
 * A consumer remembers this many continued reply subjects for each of its `max_waiting`, and then
 * forgets the oldest.
 */
const maxContinuedPerWaiting = 2;

interface Continued extends Reportable {
  /** False if only this leader remembers the reply subject. */
  hasState: boolean;
  state: ContinuedReply;
  /** The requests that waited in a link to the former leader were repeated to this one. */
  wasRepeated: boolean;
}

export class ContinuedReplies {
  readonly #core: ConsumerCore;
  /** Least recently continued first. */
  readonly #byReply: Map<string, Continued> = new Map();

  constructor(core: ConsumerCore) {
    this.#core = core;
  }

  /** Whether the requests that the leader of this term has for the reply subject are outdated. */
  isOutdated(reply: string, term: number): boolean {
    const continued = this.#byReply.get(reply);
    return continued !== undefined && term <= continued.state.outdatedTerm;
  }

  wasRepeated(reply: string): boolean {
    return this.#byReply.get(reply)?.wasRepeated === true;
  }

  /**
   * Marks all former leaders' requests for the reply subject as outdated. Leaders elected within
   * `reportedMillis` inherit the mark.
   */
  add(reply: string, reportedMillis: number): void {
    this.#merge(reply, anyTerm, this.#core.now + reportedMillis);
  }

  /**
   * Records that a request lost on a link was repeated. No former leader's request becomes
   * outdated.
   */
  addRepeated(reply: string): void {
    this.#merge(reply, 0, this.#core.now).wasRepeated = true;
  }

  inherit({ reply, outdatedTerm, untilMillis }: ContinuedReply): void {
    if (this.#core.now < untilMillis) {
      this.#merge(reply, outdatedTerm, untilMillis);
    }
  }

  forget(reply: string): void {
    const continued = this.#byReply.get(reply);
    if (continued !== undefined) {
      this.#byReply.delete(reply);
      continued.hasState = false;
      this.#core.deps.reporter?.changed(continued, true);
    }
  }

  clear(): void {
    for (const reply of this.#byReply.keys()) {
      this.forget(reply);
    }
  }

  get reportables(): Iterable<Reportable> {
    return this.#byReply.values();
  }

  /** Adds or updates a reply subject. Its `outdatedTerm` and `untilMillis` never decrease. */
  #merge(reply: string, outdatedTerm: number, untilMillis: number): Continued {
    const { config, deps, now } = this.#core;
    const known = this.#byReply.get(reply);
    const state: ContinuedReply = {
      kind: "continued",
      consumer: deps.name,
      reply,
      outdatedTerm: Math.max(outdatedTerm, known?.state.outdatedTerm ?? outdatedTerm),
      untilMillis: Math.max(untilMillis, known?.state.untilMillis ?? untilMillis),
    };
    const continued = known ?? { reportId: 0, hasState: false, state, wasRepeated: false };
    continued.state = state;
    continued.hasState = now < state.untilMillis;
    deps.reporter?.changed(continued, true);

    this.#byReply.delete(reply);
    this.#byReply.set(reply, continued);
    if (this.#byReply.size > maxContinuedPerWaiting * config.maxWaiting) {
      const [oldest = ""] = this.#byReply.keys();
      this.forget(oldest);
    }
    return continued;
  }
}
