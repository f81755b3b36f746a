// Counts how long each deleted stream has waited for `deletion_delay`. Only the time in which the
// server runs counts, so neither a clock step nor downtime shortens the delay. The counts are a
// separate file, so that earlier releases can read the list of deletions. If that file is lost,
// the delays begin again.

import { Timer } from "../../../base/timer.ts";
import { readWhole, replaceFileNow } from "../../../storage/file/atomic-file.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import { decode, encode, flag, list, nullable, number, record, text } from "../../codec.ts";
import { sequences } from "../local/tier-catalog.ts";
import type { Erasures } from "./deleted-copy.ts";
import type { Span } from "./object-ledger.ts";

/** The progress of one deletion. */
export interface Delay {
  readonly owner: string;
  waitedMillis: number;
  /** True once the delay has passed, or the copy was released. */
  isOver: boolean;
  /** True once the bucket has the marker of the deletion. */
  isMarked: boolean;
  /** The epoch in which this server may have written a root, or 0. */
  readonly ownEpoch: number;
  /** Null once no erasure can be unfinished. */
  erasures: Erasures | null;
}

const fileName = ".deletion-delays";
/** The delays are compared with the setting at this interval, because a reload may change it. */
const tickMillis = 10_000;
/** A crash loses this much of the waiting time, or a tenth of the delay if that is less. */
const maxUnsavedMillis = 600_000;
/** Beyond this number, the oldest delays end early. */
const maxDelayedDeletions = 16_384;

const delaysCodec = list(
  record<Delay>({
    owner: text(),
    waitedMillis: number,
    isOver: flag,
    isMarked: flag,
    ownEpoch: number,
    erasures: nullable(
      record<Erasures>({
        lastSequence: number,
        pending: sequences,
        objects: list(record<Span>({ name: text(), firstSequence: number, lastSequence: number })),
      }),
    ),
  }),
);

export interface DeletionDelaysDeps {
  readonly deps: LogDeps;
  readonly directory: string;
  readonly delayMillis: () => number;
  /** Called when a delay that was started has passed. */
  readonly onOver: (owner: string) => void;
  /** Called when `write` should be. */
  readonly onUnsaved: () => void;
}

export class DeletionDelays implements Disposable {
  readonly #deps: DeletionDelaysDeps;
  /** By owner. */
  readonly #delays: Map<string, Delay> = new Map();
  /** The monotonic time up to which each running delay is counted, oldest first. */
  readonly #running: Map<Delay, number> = new Map();
  readonly #timer = new Timer();
  #savedMillis: number;
  #hasChanged = false;

  constructor(deps: DeletionDelaysDeps) {
    this.#deps = deps;
    this.#savedMillis = deps.deps.clock.monotonicMillis();
  }

  /** Reads the file at startup. */
  recover(owners: ReadonlySet<string>): void {
    const { deps, directory } = this.#deps;
    const content = readWhole(deps, `${directory}/${fileName}`);
    for (const delay of (content && decode(delaysCodec, content)) ?? []) {
      if (owners.has(delay.owner)) {
        this.#delays.set(delay.owner, delay);
      }
    }
  }

  /** Returns the owner's delay. If it has none, one is created with these fields. */
  of(owner: string, fields: Partial<Delay> = {}): Delay {
    return this.#delays.getOrInsertComputed(owner, () => {
      this.#hasChanged = true;
      const progress = { waitedMillis: 0, isOver: false, isMarked: false };
      return { owner, ...progress, ownEpoch: 0, erasures: null, ...fields };
    });
  }

  /** Begins or resumes the count. */
  start(delay: Delay): void {
    const leftMillis = this.#deps.delayMillis() - delay.waitedMillis;
    delay.isOver ||= leftMillis <= 0;
    if (!delay.isOver) {
      this.#running.set(delay, this.#deps.deps.clock.monotonicMillis());
      this.#tickAfter(leftMillis);
    }
  }

  /** Ends the delay without a call of `onOver`. */
  skip(delay: Delay): void {
    delay.isOver = true;
    this.#running.delete(delay);
    this.#hasChanged = true;
  }

  /** Makes the next `write` include a change of a delay. One is requested with the next tick. */
  changed(): void {
    this.#hasChanged = true;
  }

  remove(owner: string): void {
    this.#running.delete(this.of(owner));
    this.#delays.delete(owner);
    // `recover` ignores the delay of an owner that has no deletion.
    this.#hasChanged ||= this.#delays.size === 0;
  }

  /** Writes the file if it has changed. Throws DiskError. */
  write(): void {
    const { deps, directory } = this.#deps;
    if (!this.#hasChanged) {
      return;
    }
    this.#savedMillis = this.#count();
    const path = `${directory}/${fileName}`;
    if (this.#delays.size > 0) {
      replaceFileNow(deps, directory, fileName, encode(delaysCodec, [...this.#delays.values()]));
    } else if (deps.disk.exists(path)) {
      deps.disk.remove(path);
    }
    this.#hasChanged = false;
  }

  [Symbol.dispose](): void {
    this.#timer.close();
    if (this.#running.size > 0) {
      this.#hasChanged = true;
      this.#deps.onUnsaved();
    }
  }

  #tickAfter(leftMillis: number): void {
    this.#timer.ensure(this.#deps.deps.timers, Math.min(leftMillis, tickMillis), () =>
      this.#tick(),
    );
  }

  #tick(): void {
    const { onOver, onUnsaved } = this.#deps;
    const [nowMillis, delayMillis] = [this.#count(), this.#deps.delayMillis()];
    let longestMillis = 0;
    for (const delay of this.#running.keys()) {
      if (delay.waitedMillis >= delayMillis || this.#running.size > maxDelayedDeletions) {
        this.skip(delay);
        onOver(delay.owner);
      } else {
        longestMillis = Math.max(longestMillis, delay.waitedMillis);
      }
    }
    if (this.#running.size > 0) {
      this.#hasChanged ||=
        nowMillis - this.#savedMillis >= Math.min(maxUnsavedMillis, delayMillis / 10);
      if (this.#hasChanged) {
        onUnsaved();
      }
      this.#tickAfter(delayMillis - longestMillis);
    }
  }

  /** Adds the time since the last count to the running delays, and returns the present time. */
  #count(): number {
    const nowMillis = this.#deps.deps.clock.monotonicMillis();
    for (const [delay, sinceMillis] of this.#running) {
      const millis = Math.floor(nowMillis - sinceMillis);
      delay.waitedMillis += millis;
      this.#running.set(delay, sinceMillis + millis);
    }
    return nowMillis;
  }
}
