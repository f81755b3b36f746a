// Tracks the objects of a stream that are missing or corrupt. One bad response is only a suspicion,
// because bytes may be corrupted in transit, and a follower may learn late that the leader has
// replaced an object. A second one for the same block is damage.

import type { LogDeps } from "../../../storage/log/log-deps.ts";
import type { DamagedObject, RemoteObject } from "../../store/store-tier.ts";

/**
 * After a request has confirmed damage, reads of that block fail for this long without another
 * request.
 */
const refusalMillis = 5000;

interface Entry {
  readonly object: RemoteObject;
  /** Null while the damage is only suspected. */
  reason: string | null;
  /** For each bad block, the time until which reads are refused; 0 after the first bad response. */
  readonly blocks: Map<number, number>;
}

export class RemoteDamage {
  readonly #deps: Pick<LogDeps, "clock" | "log">;
  readonly #name: string;
  readonly #entries: Map<string, Entry> = new Map();

  /** `name` identifies the stream in log lines. */
  constructor(deps: Pick<LogDeps, "clock" | "log">, name: string) {
    this.#deps = deps;
    this.#name = name;
  }

  get objects(): DamagedObject[] {
    return [...this.#entries.values()].flatMap(({ object, reason }) =>
      reason === null ? [] : [{ object, reason }],
    );
  }

  /** Returns a block of the object whose damage is confirmed. */
  badBlockOf({ name }: RemoteObject): number | null {
    const blocks = this.#entries.get(name)?.blocks ?? [];
    return [...blocks].find(([, until]) => until > 0)?.[0] ?? null;
  }

  isSuspect({ name }: RemoteObject): boolean {
    return this.#entries.has(name);
  }

  /** Returns the error for a read of a block that was recently found damaged, or else null. */
  refusalOf({ name }: RemoteObject, block: number): string | null {
    const entry = this.#entries.get(name);
    const isRefused = (entry?.blocks.get(block) ?? 0) > this.#deps.clock.monotonicMillis();
    return isRefused ? `object ${name} in tiered storage is damaged: ${entry?.reason}` : null;
  }

  /**
   * Records a bad response, and returns whether it confirms damage. `url` locates the object for
   * the operator.
   */
  noteBad(object: RemoteObject, block: number, reason: string, url: string): boolean {
    const entry = this.#entries.get(object.name) ?? { object, reason: null, blocks: new Map() };
    this.#entries.set(object.name, entry);
    const isConfirmed = entry.blocks.has(block) || entry.reason !== null;
    entry.blocks.set(block, isConfirmed ? this.#deps.clock.monotonicMillis() + refusalMillis : 0);
    if (isConfirmed && entry.reason === null) {
      entry.reason = reason;
      this.#deps.log.error(
        `JetStream: ${this.#name}: object ${url} is damaged: ${reason}. It holds sequences ${object.firstSequence} to ${object.lastSequence}. Readers wait until the object is restored or the messages are removed`,
      );
    }
    return isConfirmed;
  }

  /**
   * Records that a block was verified. If it was damaged, the object has been replaced by a good
   * copy.
   */
  noteGood({ name }: RemoteObject, block: number): void {
    const entry = this.#entries.get(name);
    const until = entry?.blocks.get(block);
    if (entry === undefined || until === undefined) {
      return;
    }
    entry.blocks.delete(block);
    if (until > 0) {
      this.#deps.log.notice(`JetStream: ${this.#name}: object ${name} is readable again`);
    }
    if (until > 0 || entry.blocks.size === 0) {
      this.#entries.delete(name);
    }
  }

  forget({ name }: RemoteObject): void {
    this.#entries.delete(name);
  }
}
