// Messages of a file store that were lost, when somebody else still has them: they are there again at once, and are written when
// nothing else is missing in their segment. After a restart before that they are lost once more.

import type { LogDeps } from "../../storage/log/log-deps.ts";
import { backUnknown, messageLength, writeMessage } from "../../storage/log/record.ts";
import type { SegmentedLog } from "../../storage/log/segmented-log.ts";
import type { Segment } from "../../storage/segment/segment.ts";
import type { FailedReads } from "./failed-reads.ts";
import type { FileCheckpoints } from "./file-checkpoints.ts";
import type { LostList } from "./lost-list.ts";
import { type CostKind, messageCost } from "./message-cost.ts";
import type { MessageIndex } from "./message-index.ts";
import type { NewMessage } from "./message-store.ts";

/** Then nobody seems to have what is lost, and readers go on without it. */
const awaitedMillis = 30_000;

export interface RestoringParts {
  readonly deps: LogDeps;
  readonly log: SegmentedLog;
  readonly index: MessageIndex;
  readonly lost: LostList;
  readonly checkpoints: FileCheckpoints;
  readonly failed: FailedReads;
  readonly cost: CostKind;
  /** Other replicas have the same messages. */
  readonly isRetold: boolean;
}

export class MessageRestoring {
  readonly #parts: RestoringParts;
  /** Lost since the store was opened: the index still counts them. */
  readonly #vanished: Set<number> = new Set();
  /** Of the monotonic clock: when something was found to be lost last, or came back. */
  #newsMillis: number;

  constructor(parts: RestoringParts) {
    this.#parts = parts;
    this.#newsMillis = parts.deps.clock.monotonicMillis();
  }

  /** It was stored, and cannot be read. True: the first message is another one now. */
  noteLost(sequence: number): boolean {
    const { deps, index, lost, checkpoints } = this.#parts;
    lost.add(sequence);
    checkpoints.forbid();
    const isMoved = index.vanished(sequence);
    this.#newsMillis = deps.clock.monotonicMillis();
    this.#vanished.add(sequence);
    if (index.state.messages === 0) {
      this.#vanished.clear();
    }
    return isMoved;
  }

  /** As of a store. */
  awaits(from: number, below: number): boolean {
    const { deps, lost, failed, isRetold } = this.#parts;
    const mayCome =
      isRetold &&
      lost.sequences.length > 0 &&
      from < below &&
      deps.clock.monotonicMillis() - this.#newsMillis < awaitedMillis;
    const isAwaited = mayCome && lost.hasBetween(from, below);
    failed.count += isAwaited ? 1 : 0;
    return isAwaited;
  }

  /** False: it was not lost, or its place is gone with it. */
  restore(message: NewMessage): boolean {
    const { deps, log, index, lost, checkpoints, cost } = this.#parts;
    const { sequence, subject, headerLength, bodyLength } = message;
    const segment = lost.has(sequence) ? log.list.segmentOf(sequence) : null;
    if (segment === null || log.failure !== null || index.isPresent(sequence)) {
      return false;
    }
    const record = this.#recordOf(message);
    segment.restored ??= new Map();
    segment.restored.set(sequence, record);
    const isCounted = this.#vanished.delete(sequence);
    if (!isCounted) {
      segment.live++;
      segment.liveBytes += record.length;
      log.liveBytes += record.length;
    }
    index.restored(message, messageCost(cost, subject.length, headerLength, bodyLength), isCounted);
    checkpoints.forbid();
    this.#newsMillis = deps.clock.monotonicMillis();
    lost.forget(sequence);
    segment.isMended = !lost.sequences.some((one) => log.list.segmentOf(one) === segment);
    this.#readAnew(segment);
    return true;
  }

  #readAnew(segment: Segment): void {
    const { log, index } = this.#parts;
    log.firstSequence = Math.min(log.firstSequence, index.state.firstSequence);
    log.list.reader.forgetBlocks(segment);
    log.list.forgetHint();
    if (segment.isMended) {
      // What takes the place of a segment waits for a sync: this brings one, also where nothing else is written.
      log.skipTo(index.state.lastSequence + 1);
      log.mended(segment);
    }
  }

  /** Who writes it makes its checksum. */
  #recordOf(message: NewMessage): Uint8Array {
    const length = messageLength(message);
    const record = new Uint8Array(length);
    const view = new DataView(record.buffer);
    const { copyBytes } = this.#parts.deps;
    writeMessage(record, view, 0, length, message, 0, backUnknown, copyBytes);
    return record;
  }
}
