// Decides when the group commit writes a log's batch. A busy log that the Raft log can replay
// collects the changes of several turns.

import { type Committed, maxWriteDelayMillis } from "../file/group-commit.ts";
import type { LogDeps } from "./log-deps.ts";

/**
 * A delayed batch of this size is written without further delay, but after the replies that its
 * entries caused have been sent.
 */
const maxDelayedBytes = 256 * 1024;

export class WriteSchedule {
  readonly #deps: LogDeps;
  readonly #log: Committed;
  readonly #isReplayable: boolean;
  #batchMillis = Number.NEGATIVE_INFINITY;
  /** True while the pending batch waits for `GroupCommit.markLater`. */
  #isDelayed = false;

  constructor(deps: LogDeps, log: Committed, isReplayable: boolean) {
    this.#deps = deps;
    this.#log = log;
    this.#isReplayable = isReplayable;
  }

  batchBegun(beginsSegment: boolean): void {
    const { group, clock } = this.#deps;
    const nowMillis = this.#isReplayable ? clock.monotonicMillis() : 0;
    this.#isDelayed =
      this.#isReplayable &&
      !beginsSegment &&
      nowMillis - this.#batchMillis < 2 * maxWriteDelayMillis;
    this.#batchMillis = nowMillis;
    if (this.#isDelayed) {
      group.markLater(this.#log);
    } else {
      group.mark(this.#log);
    }
  }

  batchGrown(bytes: number): void {
    if (this.#isDelayed && bytes >= maxDelayedBytes) {
      this.#isDelayed = false;
      this.#deps.group.soon(this.#log);
    }
  }
}
