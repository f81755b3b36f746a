// Queues reads until a Raft group has applied a read index (replication/read-index.ts) that was
// requested after they arrived. One request is open at a time. It covers the reads that wait when
// it is sent, and later reads share the next one.

import { Timer } from "../../../base/timer.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { ReadIndex } from "../../../replication/read-index.ts";
import {
  failoverTravelMillis,
  maxExtraReadWaitMillis,
  maxReadWaitMillis,
  readRetryMillis,
} from "../../failover/timing.ts";
import type { WaitingSize } from "../../stream/read/read-gate.ts";

const maxWaitingReads = 100_000;
const maxWaitingBytes = 32 * 1024 * 1024;

/** One or more requests that arrived in the same turn. */
interface WaitingRead {
  readonly size: WaitingSize;
  /** The index that must be applied first. Infinite until a read index covers this read. */
  index: number;
  readonly deadlineMillis: number;
  readonly needsQuorum: boolean;
  readonly onDone: (mayAnswer: boolean) => void;
}

export interface ReadQueueDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  /** Called when a read index is requested. The result is called with the index. */
  readonly onRequest?: () => (index: number) => void;
  /** Called when reads have timed out. Returns whether they are served anyway. */
  readonly onLate?: () => boolean;
}

/** The parts of a Raft group that the queue uses. */
export interface ReadSource {
  readonly applied: number;
  readonly hasActiveQuorum?: boolean;
  readonly paths?: { readonly maxRoundTripMillis: number };
  readonly readIndex: Pick<ReadIndex, "request" | "retry">;
}

export class ReadQueue<Group extends ReadSource> {
  readonly #deps: ReadQueueDeps;
  #group: Group | null = null;
  /** The reads that the open request covers, or null if no request is open. */
  #covered: readonly WaitingRead[] | null = null;
  #waiting: WaitingRead[] = [];
  #waitingCount = 0;
  #waitingBytes = 0;
  readonly #timer = new Timer();

  constructor(deps: ReadQueueDeps) {
    this.#deps = deps;
  }

  get group(): Group | null {
    return this.#group;
  }

  set group(group: Group | null) {
    if (group !== this.#group) {
      this.#group = group;
      this.#covered = null;
    }
  }

  get isFull(): boolean {
    return this.#waitingCount >= maxWaitingReads || this.#waitingBytes >= maxWaitingBytes;
  }

  get isRequesting(): boolean {
    return this.#covered !== null;
  }

  /** With `index`, the reads wait for that entry instead of a read index. */
  add(
    size: WaitingSize,
    onDone: (mayAnswer: boolean) => void,
    index: number = Number.POSITIVE_INFINITY,
    waitMillis: number = maxReadWaitMillis,
  ): void {
    const { clock, timers } = this.#deps;
    const deadlineMillis = clock.monotonicMillis() + waitMillis;
    const read = { size, index, deadlineMillis, needsQuorum: !Number.isFinite(index), onDone };
    this.#waitingCount += size.count;
    this.#waitingBytes += size.byteLength;
    this.#waiting.push(read);
    if (!this.#timer.isRunning) {
      this.#timer.repeat(timers, readRetryMillis, () => this.#checkWaiting());
    }
    if (!isUncovered(read)) {
      this.applied();
    } else if (!this.isRequesting) {
      this.requestIndex();
    }
  }

  /** Serves the reads whose index has been applied. */
  applied(index: number = this.#group?.applied ?? 0): void {
    if (this.#waiting.length > 0) {
      this.#release((read) => read.index <= index, true);
    }
  }

  /** Ends all reads, and ignores the response to the open request. */
  clear(mayAnswer: boolean): void {
    this.#covered = null;
    this.#release(() => true, mayAnswer);
  }

  /** Requests a read index, or repeats the open request. */
  requestIndex(): void {
    if (this.#covered !== null) {
      this.#group?.readIndex.retry();
      return;
    }
    const { onRequest } = this.#deps;
    const onIndex = onRequest?.();
    const covered = this.#waiting.filter(isUncovered);
    this.#covered = covered;
    this.#group?.readIndex.request((index) => {
      if (this.#covered !== covered) {
        return;
      }
      this.#covered = null;
      onIndex?.(index);
      for (const read of covered) {
        read.index = index;
      }
      this.applied();
      if (!this.isRequesting && this.#waiting.some(isUncovered)) {
        this.requestIndex();
      }
    });
  }

  #checkWaiting(): void {
    const now = this.#deps.clock.monotonicMillis();
    const travelMillis = failoverTravelMillis(this.#group?.paths?.maxRoundTripMillis ?? 0);
    const extraMillis = this.#group?.hasActiveQuorum ? maxExtraReadWaitMillis + travelMillis : 0;
    const isLate = (read: WaitingRead): boolean =>
      read.deadlineMillis + (read.needsQuorum ? extraMillis : 0) <= now;
    this.applied();
    if (this.#waiting.some(isLate)) {
      this.#release(isLate, this.#deps.onLate?.() === true);
    }
    if (this.#waiting.some(isUncovered)) {
      this.requestIndex();
    } else if (this.#waiting.length === 0) {
      this.#timer.stop();
    }
  }

  #release(isDue: (read: WaitingRead) => boolean, mayAnswer: boolean): void {
    const due = this.#waiting.filter(isDue);
    if (due.length > 0) {
      this.#waiting = this.#waiting.filter((read) => !isDue(read));
      for (const { size, onDone } of due) {
        this.#waitingCount -= size.count;
        this.#waitingBytes -= size.byteLength;
        onDone(mayAnswer);
      }
    }
  }
}

function isUncovered({ index }: WaitingRead): boolean {
  return index === Number.POSITIVE_INFINITY;
}
