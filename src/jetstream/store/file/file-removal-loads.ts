// Probes the records of a file store's upcoming removals, and loads the cold ones. Only a sample of
// the removals is probed until one of them is cold.

import { required } from "../../../base/assert.ts";
import { messageOrRethrow } from "../../../base/server-error.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import { coldRead } from "../../../storage/segment/cold-reads.ts";
import type { MessageIndex } from "../index/message-index.ts";
import { backPointer, sequenceBack } from "../index/record-view.ts";
import type { PendingLoads, RemovalLoads } from "../removal-loads.ts";

/** After a cold record, this many further ones are probed in addition to the sample. */
const probesAfterCold = 256;
/** A store gets a few probes after this time, even if busier ones use up those of the server. */
const maxUnprobedMillis = 250;
const minProbes = 8;
/**
 * The longest history whose back links are followed. It is the longest that a key-value bucket can
 * have.
 */
const maxLoadedHistory = 64;
/** A record is in a block, which is found through a table whose footer may take two reads. */
const loadsPerRecord = 3;

export class FileRemovalLoads implements RemovalLoads {
  readonly #deps: LogDeps;
  readonly #log: SegmentedLog;
  readonly #index: MessageIndex;
  #isClosed = false;
  #pending: PendingLoads | null = null;
  #probesLeft = 0;
  #dueMillis: number = Number.NEGATIVE_INFINITY;

  constructor(deps: LogDeps, log: SegmentedLog, index: MessageIndex) {
    this.#deps = deps;
    this.#log = log;
    this.#index = index;
  }

  /** Later probes read nothing. Running loads still report their end. */
  close(): void {
    this.#isClosed = true;
  }

  takeProbe(): boolean {
    if (this.#probesLeft <= 0) {
      const { coldReads, clock } = this.#deps;
      const now = clock.monotonicMillis();
      const probes = now >= this.#dueMillis ? minProbes : coldReads.takeProbes(now);
      this.#probesLeft += probes;
      this.#dueMillis = probes > 0 ? now + maxUnprobedMillis : this.#dueMillis;
    }
    const isAllowed = this.#probesLeft > 0;
    this.#probesLeft -= isAllowed ? 1 : 0;
    return isAllowed;
  }

  probeMessage(sequence: number): void {
    if (this.#index.isPresent(sequence)) {
      this.#probe(sequence, sequence, 1, loadsPerRecord, null);
    }
  }

  /** A subject's oldest message is found through the back links of the others. */
  probeSubject(subject: TextBytes, min: number, max: number = maxLoadedHistory): void {
    const bounds = this.#index.boundsOf(subject);
    if (bounds !== null && bounds.messages >= min && bounds.messages <= max) {
      const { messages, first, last } = bounds;
      this.#probesLeft -= messages - 1;
      this.#probe(last, first, messages, messages * loadsPerRecord, null);
    }
  }

  takePending(): PendingLoads | null {
    const pending = this.#pending;
    this.#pending = null;
    return pending;
  }

  /**
   * Follows the back links from `last` to `first`. A disk error ends the probe, and is handled when
   * the removal meets it.
   */
  #probe(
    last: number,
    first: number,
    records: number,
    maxLoads: number,
    pending: PendingLoads | null,
  ): void {
    if (this.#isClosed || this.#log.failure !== null) {
      return;
    }
    let sequence = last;
    let left = records;
    try {
      for (; left > 1 && sequence > first; left--) {
        sequence = this.#backLink(sequence);
      }
      if (sequence >= first) {
        this.#log.list.probe(sequence);
      }
    } catch (failure) {
      if (failure !== coldRead) {
        messageOrRethrow(failure);
      } else if (maxLoads > 0) {
        this.#await(pending, (same) => this.#probe(sequence, first, left, maxLoads - 1, same));
      }
    }
  }

  #await(known: PendingLoads | null, resume: (pending: PendingLoads) => void): void {
    const load = required(this.#deps.coldReads.awaited, "the load of a cold read");
    const pending = known ?? this.#pending ?? { count: 0, onLoaded: null };
    if (known === null) {
      this.#pending = pending;
    }
    this.#probesLeft = probesAfterCold;
    pending.count++;
    load.waiters.add(() => {
      resume(pending);
      if (--pending.count === 0) {
        pending.onLoaded?.();
      }
    });
  }

  /** The result is not positive if the chain ends or is broken. */
  #backLink(sequence: number): number {
    const { list } = this.#log;
    const head = list.reader.heads.find(sequence);
    if (head !== null) {
      return sequenceBack(sequence, head.back);
    }
    const block = list.blockOf(sequence, "background");
    const at = block?.find(sequence) ?? -1;
    return block === null || at < 0 ? 0 : backPointer(block.view, at, sequence);
  }
}
