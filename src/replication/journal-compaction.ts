// Reclaims the space of the Raft logs, which share one journal: it trims the groups' logs, copies
// idle logs out of old segments, and rewrites the journal when entries must disappear from its
// files.

import { entryBuffers } from "../base/buffer-pool.ts";
import type { RaftLog } from "../raft/log.ts";
import { fragmentBuffers } from "./fragments.ts";
import type { Journal } from "./journal/journal.ts";
import type { LogMemory } from "./log-memory.ts";
import { dataEntriesOf } from "./recovered-log.ts";
import type { ReplicaGroup } from "./replica-group.ts";

/** How often logs are checked for compaction. */
export const trimTicks = 10;
/** How often purges advance. Each step may rewrite the journal, which is shared by all groups. */
export const purgeTicks = 20;
/**
 * The entries of purged and deleted streams share one rewrite in this period, however many there
 * are. The purges advance in its first `slowPurgeTicks`, and the rewrite follows their last step.
 */
const slowRewriteTicks = 160;
const slowPurgeTicks = 4 * purgeTicks;
/** How often idle groups, whose state is not durable yet, are trimmed. */
const rareTicks = 600;
/** Limits the log bytes that one batch copies out of old segments. */
const maxRewriteBytes = 4 * 1024 * 1024;

export interface JournalCompactionDeps {
  /** The journal is replaced after a disk failure. */
  readonly journal: () => Journal;
  /**
   * The groups whose logs can be compacted now or later. `trim` removes those that have nothing
   * left.
   */
  readonly untrimmed: Set<ReplicaGroup>;
  readonly memory: Pick<LogMemory, "retainedBytes">;
  /** Returns a group's log, if the journal has seen all of its changes. */
  readonly settledLogOf: (name: string) => RaftLog | undefined;
}

export class JournalCompaction {
  readonly #deps: JournalCompactionDeps;
  #isRewriteDue = false;
  #isSlowRewriteDue = false;

  constructor(deps: JournalCompactionDeps) {
    this.#deps = deps;
  }

  /** Must be called every `trimTicks`, with the number of ticks since the start. */
  trim(ticks: number): void {
    const { journal, untrimmed, memory } = this.#deps;
    journal().rest();
    entryBuffers.releaseIdle();
    fragmentBuffers.releaseIdle();
    const isRare = ticks % rareTicks === 0;
    let busy = 1;
    for (const group of untrimmed) {
      busy += group.retention.isIdle ? 0 : 1;
    }
    for (const group of untrimmed) {
      if (isRare || !group.retention.isIdle) {
        group.retention.trim(trimTicks, busy, memory.retainedBytes(busy));
      }
      if (!group.needsTrimming) {
        untrimmed.delete(group);
      }
    }
  }

  /** Must be called every `purgeTicks`, with the number of ticks since the start. */
  purge(ticks: number): void {
    const phase = ticks % slowRewriteTicks;
    const isSlowStep = phase > 0 && phase <= slowPurgeTicks;
    for (const group of this.#deps.untrimmed) {
      if (group.purge.advance(purgeTicks)) {
        this.#isRewriteDue = true;
      }
      if (isSlowStep && group.slowPurge.advance(purgeTicks) && group.state.isVolatile !== true) {
        this.#isSlowRewriteDue = true;
      }
    }
    this.#isRewriteDue ||= this.#isSlowRewriteDue && phase === slowPurgeTicks;
    this.rewriteIfDue();
  }

  /**
   * Continues what an earlier process may have left unfinished. The entry that erases others may be
   * applied already, or even compacted.
   */
  resumed({ log, state, slowPurge }: ReplicaGroup): void {
    if (state.erasesEarlier !== undefined) {
      const last = dataEntriesOf(log).findLast(({ bytes }) => state.erasesEarlier?.(bytes));
      if (last !== undefined) {
        slowPurge.upTo(last.index);
      }
      this.#isSlowRewriteDue ||= log.snapshotPoint.index > 0;
    }
  }

  requestSlowRewrite(): void {
    this.#isSlowRewriteDue = true;
  }

  requestRewrite(): void {
    this.#isRewriteDue = true;
  }

  rewriteIfDue(): void {
    if (this.#isRewriteDue) {
      this.#isRewriteDue = false;
      this.#isSlowRewriteDue = false;
      this.#deps.journal().rewrite();
    }
  }

  /** Copies some of the logs that keep old segments alive into the next batch. */
  rewriteStragglers(): void {
    const journal = this.#deps.journal();
    let bytes = 0;
    for (const name of journal.stragglers()) {
      const log = this.#deps.settledLogOf(name);
      if (log !== undefined && bytes < maxRewriteBytes) {
        journal.complete(name, log);
        bytes += log.grossBytes;
      }
    }
  }
}
