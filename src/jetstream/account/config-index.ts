// Indexes the stream configurations of one account by name and by subject, and keeps their totals. The cost of a change or a
// lookup does not grow with the number of streams.

import { PatternTree } from "../../subjects/pattern-tree.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";

/** A number of streams, and the bytes of each storage type that one replica of each reserves. */
export interface StreamTotals {
  streams: number;
  memory: number;
  file: number;
}

export class ConfigIndex {
  readonly configs: Map<string, StreamConfig> = new Map();
  /** Keyed by replica count. */
  readonly totals: Map<number, StreamTotals> = new Map();
  readonly #subjects: PatternTree = new PatternTree();
  /** Stream names, keyed by subject. */
  readonly #owners: Map<string, string> = new Map();

  /** Null removes the stream. */
  set(name: string, config: StreamConfig | null): void {
    const former = this.configs.get(name);
    if (former !== undefined) {
      this.#count(former, -1);
      this.#subjects.remove(former.subjects);
      for (const subject of former.subjects) {
        this.#owners.delete(subject);
      }
    }
    if (config === null) {
      this.configs.delete(name);
      return;
    }
    this.configs.set(name, config);
    this.#count(config, 1);
    this.#subjects.add(config.subjects);
    for (const subject of config.subjects) {
      this.#owners.set(subject, name);
    }
  }

  /** Whether a stream with another name has one of these subjects. */
  overlaps({ name, subjects }: StreamConfig): boolean {
    const own = this.configs.get(name)?.subjects ?? [];
    this.#subjects.remove(own);
    const collides = this.#subjects.collides(subjects);
    this.#subjects.add(own);
    return collides;
  }

  /** The name of the stream that stores messages published on this subject; "" if there is none. */
  ownerOf(subject: string): string {
    return this.#owners.get(this.#subjects.patternFor(subject) ?? "") ?? "";
  }

  #count({ replicas, storage, maxBytes }: StreamConfig, change: 1 | -1): void {
    const totals = this.totals.get(replicas) ?? { streams: 0, memory: 0, file: 0 };
    totals.streams += change;
    totals[storage] += change * Math.max(maxBytes, 0);
    this.totals.set(replicas, totals);
  }
}
