// Indexes the stream configurations of one account by name and by subject, and keeps their totals.
// The cost of a change or a lookup does not grow with the number of streams.

import type { OverlapBudget } from "../../subjects/overlap-budget.ts";
import { PatternTrie } from "../../subjects/pattern-trie.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { reservedBytesOf } from "../stream/config/tier-config.ts";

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
  /** Stream names, keyed by subject. */
  readonly #subjects: PatternTrie<string> = new PatternTrie();
  /** The names of mirrors, keyed by the name of their origin. */
  readonly #mirrors: Map<string, Set<string>> = new Map();
  /**
   * The last lookup. MQTT makes one for every QoS 1 and 2 message, and a publisher usually repeats
   * its subject.
   */
  #lastSubject = "";
  #lastOwner = "";

  /** Null removes the stream. */
  set(name: string, config: StreamConfig | null): void {
    const former = this.configs.get(name);
    this.#lastSubject = "";
    this.#lastOwner = "";
    if (former !== undefined) {
      count(this.totals, former, -1);
      this.#release(former);
      this.#removeMirror(former);
    }
    if (config === null) {
      this.configs.delete(name);
      return;
    }
    this.configs.set(name, config);
    count(this.totals, config, 1);
    this.#claim(config);
    if (config.mirror !== null) {
      this.#mirrors.getOrInsertComputed(config.mirror.name, () => new Set()).add(name);
    }
  }

  mirrorsOf(origin: string): Iterable<string> {
    return this.#mirrors.get(origin) ?? [];
  }

  /** Whether a stream with another name has one of these subjects, or the budget is exhausted. */
  overlaps({ name, subjects }: StreamConfig, budget?: OverlapBudget): boolean {
    const own = this.configs.get(name) ?? { name, subjects: [] };
    this.#release(own);
    const collides = this.#subjects.collides(subjects, budget);
    this.#claim(own);
    return collides;
  }

  /** Returns the configurations that have a subject which overlaps this valid pattern. */
  overlapping(pattern: string): StreamConfig[] {
    const names = new Set(this.#subjects.colliding(pattern));
    return [...names].flatMap((name) => this.configs.get(name) ?? []);
  }

  /** The name of the stream that stores messages published on this subject; "" if there is none. */
  ownerOf(subject: string): string {
    if (subject !== this.#lastSubject) {
      this.#lastSubject = subject;
      this.#lastOwner = this.#subjects.match(subject)[0] ?? "";
    }
    return this.#lastOwner;
  }

  #removeMirror({ name, mirror }: StreamConfig): void {
    if (mirror === null) {
      return;
    }
    const names = this.#mirrors.get(mirror.name);
    names?.delete(name);
    if (names?.size === 0) {
      this.#mirrors.delete(mirror.name);
    }
  }

  #claim({ name, subjects }: Pick<StreamConfig, "name" | "subjects">): void {
    for (const subject of subjects) {
      this.#subjects.add(subject, name);
    }
  }

  #release({ name, subjects }: Pick<StreamConfig, "name" | "subjects">): void {
    for (const subject of subjects) {
      this.#subjects.remove(subject, name);
    }
  }
}

/** The `totals` that an index of these configurations would have. */
export function totalsOf(configs: readonly StreamConfig[]): ReadonlyMap<number, StreamTotals> {
  const byReplicas = new Map<number, StreamTotals>();
  for (const config of configs) {
    count(byReplicas, config, 1);
  }
  return byReplicas;
}

function count(byReplicas: Map<number, StreamTotals>, config: StreamConfig, change: 1 | -1): void {
  const totals = byReplicas.getOrInsert(config.replicas, { streams: 0, memory: 0, file: 0 });
  totals.streams += change;
  totals[config.storage] += change * reservedBytesOf(config);
}
