// Records which messages a file store has lost. The log alone cannot do that, because its
// tombstones and rewritten segments do not distinguish a lost message from a removed one. The
// record is the file `lost` next to the segments.

import type { ByteSource } from "../../../base/byte-snapshot.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { readWhole, replaceFileNow } from "../../../storage/file/atomic-file.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import type { MessageIndex } from "../index/message-index.ts";
import type { LostMessages } from "../message-store.ts";

const fileName = "lost";
/** Limits the list in the stream state and in a checkpoint. The store itself tracks any number. */
const maxListed = 65_536;

export class LostList implements LostMessages {
  /** The size of the damage that cost these messages. 0 while no message is lost. */
  bytes = 0;
  /** The messages that are currently lost. */
  readonly all: SequenceSet = new SequenceSet();
  /**
   * The messages that were lost at some time and have not been removed since: this is what the file
   * contains. Recovery ignores tombstones for them, and reports as lost those that it does not
   * find.
   */
  readonly kept: SequenceSet;
  /** True if `kept` differs from the file. */
  isChanged = false;
  /**
   * The file must be written before the log is, or a crash could turn a lost message into a removed
   * one.
   */
  isUrgent = false;
  #listed: readonly number[] | null = null;

  constructor(kept: SequenceSet = new SequenceSet()) {
    this.kept = kept;
  }

  /** Throws DiskError. */
  static read(deps: LogDeps, directory: string): LostList {
    const path = `${directory}/${fileName}`;
    if (!deps.disk.exists(path)) {
      return new LostList();
    }
    const bytes = readWhole(deps, path);
    const kept = bytes === null ? null : SequenceSet.load(bytes);
    const list = new LostList(kept ?? undefined);
    if (kept === null) {
      deps.log.error(`JetStream: ${path} is damaged: the list of lost messages may be incomplete`);
      list.isChanged = true;
    }
    return list;
  }

  get sequences(): readonly number[] {
    if (this.#listed === null) {
      const listed: number[] = [];
      let at = this.all.nextPresent(0);
      for (; at >= 0 && listed.length < maxListed; at = this.all.nextPresent(at + 1)) {
        listed.push(at);
      }
      this.#listed = listed;
    }
    return this.#listed;
  }

  add(first: number, last: number = first): void {
    const before = this.kept.size;
    this.all.addRange(first, last);
    this.kept.addRange(first, last);
    this.#listed = null;
    if (this.kept.size > before) {
      this.isChanged = true;
      this.isUrgent = true;
    }
  }

  restored(sequence: number): void {
    this.all.remove(sequence);
    this.#shrunk();
  }

  /** Records that these lost messages have been removed. */
  removed(first: number, last: number): void {
    this.all.removeRange(first, last);
    this.kept.removeRange(first, last);
    this.isChanged = true;
    this.#shrunk();
  }

  /** Records the removal of a readable message, which may have been restored earlier. */
  release(sequence: number): void {
    if (this.kept.size > 0 && this.kept.remove(sequence)) {
      this.isChanged = true;
    }
  }

  releaseAll(): void {
    this.isChanged ||= this.kept.size > 0;
    this.kept.clear();
  }

  /**
   * After recovery, the kept messages that the index lacks are the lost ones. Sequences after the
   * log's end will be used again.
   */
  reconcile(index: MessageIndex, damagedBytes: number): void {
    const { kept, all } = this;
    if (kept.removeRange(index.state.lastSequence + 1, Number.MAX_SAFE_INTEGER) > 0) {
      this.isChanged = true;
      this.isUrgent = true;
    }
    all.clear();
    kept.eachRun((first, last) => {
      for (let at = index.nextAbsent(first); at <= last;) {
        const present = index.nextPresent(at);
        const end = present > index.state.lastSequence ? last : Math.min(last, present - 1);
        all.addRange(at, end);
        at = index.nextAbsent(end + 1);
      }
      return true;
    });
    this.bytes += damagedBytes;
    this.#shrunk();
  }

  /** Throws DiskError. */
  save(deps: LogDeps, directory: string): void {
    const path = `${directory}/${fileName}`;
    if (this.kept.size > 0) {
      replaceFileNow(deps, directory, fileName, this.kept.dump());
    } else if (deps.disk.exists(path)) {
      deps.disk.remove(path);
      deps.disk.syncDirectoryNow(directory);
    }
    this.isChanged = false;
    this.isUrgent = false;
  }

  /** Serializes the list for a checkpoint; `loadLost` reads it. */
  dump(): Uint8Array {
    const numbers = Float64Array.from([this.bytes, this.sequences.length, ...this.sequences]);
    return new Uint8Array(numbers.buffer);
  }

  #shrunk(): void {
    this.#listed = null;
    this.bytes = this.all.size === 0 ? 0 : this.bytes;
  }
}

/** Returns null if the bytes were not written by `LostList.dump`. */
export function loadLost(source: ByteSource): LostMessages | null {
  const [bytes, count] = numbersOf(source.take(headNumbers * 8)) ?? [];
  if (bytes === undefined || count === undefined || !(count <= maxListed)) {
    return null;
  }
  const sequences = numbersOf(source.take(count * 8));
  return sequences === null ? null : { bytes, sequences: [...sequences] };
}

const headNumbers = 2;

function numbersOf(bytes: Uint8Array | null): Float64Array | null {
  return bytes === null ? null : new Float64Array(bytes.slice().buffer);
}
