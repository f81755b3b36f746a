// Overwrites removed messages on disk, once the removal is durable and a durable sync marker covers the message. Before that, a
// power failure could destroy a message whose removal is lost, or leave a half-overwritten record that looks like part of a torn
// batch.

import type { SegmentList } from "../segment/segment-list.ts";
import type { LogCompaction } from "./log-compaction.ts";
import type { LogDeps } from "./log-deps.ts";
import { eraseMessage } from "./record.ts";

interface Wanted {
  readonly sequence: number;
  readonly ticket: number;
}

export class LogErasing {
  readonly #deps: LogDeps;
  readonly #list: SegmentList;
  readonly #compaction: LogCompaction;
  #wanted: Wanted[] = [];

  constructor(deps: LogDeps, list: SegmentList, compaction: LogCompaction) {
    this.#deps = deps;
    this.#list = list;
    this.#compaction = compaction;
  }

  /**
   * Erases a message now if it is not yet written, and otherwise queues it. `ticket` is that of its removal. Throws DiskError.
   */
  want(sequence: number, ticket: number): void {
    const block = this.#list.blockOf(sequence);
    const at = block?.find(sequence) ?? -1;
    if (block !== null && at >= block.written) {
      eraseMessage(block.bytes, block.view, at);
      block.isSummed = false;
    } else if (at >= 0) {
      this.#wanted.push({ sequence, ticket });
    }
  }

  get isWaiting(): boolean {
    return this.#wanted.length > 0;
  }

  /** Erases the queued messages with tickets up to `durable`, and returns the paths of the changed files. Throws DiskError. */
  run(durable: number): readonly string[] {
    if (this.#wanted.length === 0) {
      return [];
    }
    const paths = new Set<string>();
    const kept: Wanted[] = [];
    for (const wanted of this.#wanted) {
      if (wanted.ticket > durable) {
        kept.push(wanted);
      } else {
        const path = this.#erase(wanted.sequence);
        if (path !== null) {
          paths.add(path);
        }
      }
    }
    this.#wanted = kept;
    return [...paths];
  }

  /** Erases one message. Returns the path of the changed file, or null if nothing was written. */
  #erase(sequence: number): string | null {
    const { reader } = this.#list;
    const segment = this.#list.segmentOf(sequence);
    if (segment === null) {
      return null;
    }
    if (segment.isSealed) {
      // A sealed frame cannot be changed in place, so the segment is rewritten.
      this.#compaction.want(segment);
      return null;
    }
    const table = reader.table(segment);
    const entry = table.find(sequence);
    const block = entry < 0 ? null : reader.block(segment, entry);
    const at = block?.find(sequence) ?? -1;
    if (block === null || at < 0 || !block.isAsOnDisk) {
      return null;
    }
    const { checksum, files } = this.#deps;
    const length = block.view.getUint32(at, true);
    const place = table.placeOf(entry) + at;
    eraseMessage(block.bytes, block.view, at);
    checksum.seal(block.bytes, block.view, at, at + length, reader.salt);
    files.file(segment.path).write(block.bytes, at, length, place);
    return segment.path;
  }
}
