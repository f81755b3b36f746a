// Groups the listeners of a stream by subject filter, with one group per distinct filter. Groups
// are looked up by a message's subject, so the cost of a message depends on the filters that match
// it, not on how many exist. An idle listener costs only a list element.

import type { TextBytes } from "../../base/text-bytes.ts";
import { TextCache } from "../../base/text-cache.ts";
import { collide } from "../../subjects/overlap.ts";
import { PatternTrie } from "../../subjects/pattern-trie.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import type { SubjectFilter } from "../store/subject-filter.ts";
import type { StreamListener } from "./stream-listener.ts";

/** The number of subjects in each of the two generations of the subject-to-groups cache. */
export const rememberedSubjects = 4096;

/**
 * Up to this many patterns, a subject is compared with each filter, which needs no string for it.
 */
const maxComparedPatterns = 6;

const noGroups: readonly FilterGroup[] = [];
/**
 * Gives repeated subjects the same string. It is created on first use, because only streams with
 * many filters need it.
 */
let subjectTexts: TextCache | null = null;

export class FilterGroup {
  readonly filter: SubjectFilter;
  readonly listeners: StreamListener[] = [];
  readonly awake: StreamListener[] = [];
  /** The number of matching messages stored since the group was created. */
  stored = 0;
  /**
   * The sequences of the last two matching messages. Both start as the stream's last sequence when
   * the group is created.
   */
  lastStored = 0;
  previousStored = 0;
  /** The awake listeners are notified once this sequence is visible. */
  wakesFrom = 0;
  isWaking = false;

  constructor(filter: SubjectFilter) {
    this.filter = filter;
  }
}

interface Membership {
  readonly group: FilterGroup;
  /** The group's `stored` count when the listener was added. */
  readonly base: number;
  /**
   * Indexes into the group's `listeners` and `awake` lists. `awakeIndex` is -1 if the listener is
   * not awake.
   */
  index: number;
  awakeIndex: number;
}

export class FilterGroups {
  readonly #members: Map<StreamListener, Membership> = new Map();
  readonly #byFilter: Map<string, FilterGroup> = new Map();
  readonly #literals: Map<string, readonly FilterGroup[]> = new Map();
  readonly #patterns: PatternTrie<FilterGroup> = new PatternTrie();
  #young: Map<string, readonly FilterGroup[]> = new Map();
  #old: Map<string, readonly FilterGroup[]> = new Map();
  /** All groups, if none of them has a filter. Otherwise null. */
  #unfiltered: readonly FilterGroup[] | null = noGroups;
  /** All groups, if they have few patterns together. Otherwise null. */
  #few: readonly FilterGroup[] | null = null;
  /** The subsets of `#few` that were needed so far, by a bit for each group. */
  #subsets: (readonly FilterGroup[] | undefined)[] = [];
  #waking: FilterGroup[] = [];
  /** The listeners without a filter, and those of mirrors and sources. */
  readonly #sharing: Set<StreamListener> = new Set();
  /** The listeners of mirrors and sources. */
  readonly #sourcing: Set<StreamListener> = new Set();

  get hasSourcing(): boolean {
    return this.#sourcing.size > 0;
  }

  /** Whether another listener of a work queue may want this job. Other filters never overlap. */
  mayShareJob(listener: StreamListener, sequence: number): boolean {
    return this.#sharing.size > 0
      ? this.#members.size > 1
      : this.#byFilter.size > 1 && sequence <= (listener.formerFilterUpTo ?? 0);
  }

  get listenerCount(): number {
    return this.#members.size;
  }

  get groupCount(): number {
    return this.#byFilter.size;
  }

  listeners(): MapIterator<StreamListener> {
    return this.#members.keys();
  }

  /** Whether any listener has a subject filter. */
  get isFiltering(): boolean {
    return this.#unfiltered === null;
  }

  /**
   * `storedUpTo` is the last stored sequence. The listener must also be woken for stored messages
   * that are not visible yet.
   */
  add(listener: StreamListener, storedUpTo = 0): void {
    const key = keyOf(listener.filter);
    let group = this.#byFilter.get(key);
    if (group === undefined) {
      group = new FilterGroup(listener.filter);
      group.lastStored = storedUpTo;
      group.previousStored = storedUpTo;
      this.#byFilter.set(key, group);
      this.#index(group);
      this.#forget();
    }
    const index = group.listeners.push(listener) - 1;
    this.#members.set(listener, { group, base: group.stored, index, awakeIndex: -1 });
    if (listener.filter.isAll || listener.isSourcing) {
      this.#sharing.add(listener);
    }
    if (listener.isSourcing) {
      this.#sourcing.add(listener);
    }
  }

  remove(listener: StreamListener): void {
    const member = this.#members.get(listener);
    if (member === undefined) {
      return;
    }
    this.setAwake(listener, false, 0);
    this.#members.delete(listener);
    this.#sharing.delete(listener);
    this.#sourcing.delete(listener);
    const { group } = member;
    const moved = takeOut(group.listeners, member.index);
    if (moved !== undefined) {
      this.#memberOf(moved).index = member.index;
    }
    if (group.listeners.length === 0) {
      this.#byFilter.delete(keyOf(group.filter));
      this.#unindex(group);
      this.#forget();
    }
  }

  /**
   * Messages up to this sequence were added without their subjects being seen, so any of them may
   * match. No consumer is running.
   */
  storedUnknown(lastSequence: number): void {
    for (const group of this.#byFilter.values()) {
      group.lastStored = lastSequence;
      group.previousStored = lastSequence;
    }
  }

  storedFor(listener: StreamListener): number {
    const member = this.#members.get(listener);
    return member === undefined ? 0 : member.group.stored - member.base;
  }

  /**
   * Returns a lower bound for the listener's next matching sequence at or after `from`, or Infinity
   * if there is none.
   */
  earliestFor(listener: StreamListener, from: number): number {
    const group = this.#members.get(listener)?.group;
    if (group === undefined || from <= group.previousStored) {
      return from;
    }
    return from <= group.lastStored ? group.lastStored : Number.POSITIVE_INFINITY;
  }

  setAwake(listener: StreamListener, isAwake: boolean, visibleSequence: number): void {
    const member = this.#members.get(listener);
    if (member === undefined || member.awakeIndex >= 0 === isAwake) {
      return;
    }
    const { group } = member;
    if (isAwake) {
      member.awakeIndex = group.awake.push(listener) - 1;
      if (group.lastStored > visibleSequence) {
        this.#willWake(group, group.lastStored);
      }
      return;
    }
    const moved = takeOut(group.awake, member.awakeIndex);
    if (moved !== undefined) {
      this.#memberOf(moved).awakeIndex = member.awakeIndex;
    }
    member.awakeIndex = -1;
  }

  /**
   * Counts `messages` messages, ending at `sequence`, for each matching group. Listeners are woken
   * when they become visible.
   */
  stored(subject: TextBytes, sequence: number, messages = 1): void {
    const groups = this.matchingBytes(subject);
    for (let at = 0; at < groups.length; at++) {
      const group = groups[at];
      if (group !== undefined) {
        group.stored += messages;
        group.previousStored = messages === 1 ? group.lastStored : sequence - 1;
        group.lastStored = sequence;
        if (!group.isWaking && group.awake.length > 0) {
          this.#willWake(group, sequence - messages + 1);
        }
      }
    }
  }

  /** Calls `onStored` once on each awake listener whose messages have become visible. */
  wake(visibleSequence: number): void {
    const waking = this.#waking;
    if (waking.length === 0) {
      return;
    }
    this.#waking = [];
    for (const group of waking) {
      group.isWaking = false;
      if (group.wakesFrom > visibleSequence) {
        this.#willWake(group, group.wakesFrom);
        continue;
      }
      if (group.lastStored > visibleSequence) {
        this.#willWake(group, group.lastStored);
      }
      // The list is copied because the callbacks may add, remove or suspend listeners.
      for (const listener of [...group.awake]) {
        listener.onStored(visibleSequence);
      }
    }
  }

  matching(subject: string): readonly FilterGroup[] {
    if (this.#unfiltered !== null) {
      return this.#unfiltered;
    }
    if (this.#patterns.isEmpty) {
      return this.#literals.get(subject) ?? noGroups;
    }
    if (this.#byFilter.size > 2 * rememberedSubjects) {
      // There are probably more subjects than the cache can store, and a miss costs more than the
      // match.
      return this.#match(subject);
    }
    const known = this.#young.get(subject) ?? this.#remembered(subject);
    return known ?? this.#remember(subject, this.#match(subject));
  }

  matchingBytes({ bytes, start, length }: TextBytes): readonly FilterGroup[] {
    const few = this.#few;
    if (this.#unfiltered !== null) {
      return this.#unfiltered;
    }
    if (few === null) {
      subjectTexts ??= new TextCache();
      return this.matching(subjectTexts.at(bytes, start, length));
    }
    let bits = 0;
    for (let at = 0; at < few.length; at++) {
      bits |= few[at]?.filter.matchesAt(bytes, start, length) === true ? 1 << at : 0;
    }
    return this.#subsets[bits] ?? this.#addSubset(few, bits);
  }

  #addSubset(few: readonly FilterGroup[], bits: number): readonly FilterGroup[] {
    const subset = few.filter((_, at) => (bits & (1 << at)) !== 0);
    this.#subsets[bits] = subset;
    return subset;
  }

  isWanted(subject: TextBytes): boolean {
    return this.matchingBytes(subject).length > 0;
  }

  /** Returns the groups whose filter overlaps the pattern. An empty pattern means all subjects. */
  touching(pattern: string): Iterable<FilterGroup> {
    if (pattern === "" || pattern === ">" || this.#unfiltered !== null) {
      return this.#byFilter.values();
    }
    if (!hasWildcard(pattern)) {
      return this.matching(pattern);
    }
    return [...this.#byFilter.values()].filter((group) =>
      patternsOf(group).some((wanted) => collide(wanted, pattern)),
    );
  }

  #memberOf(listener: StreamListener): Membership {
    return this.#members.get(listener) as Membership;
  }

  #willWake(group: FilterGroup, from: number): void {
    if (!group.isWaking) {
      group.isWaking = true;
      group.wakesFrom = from;
      this.#waking.push(group);
    }
  }

  #index(group: FilterGroup): void {
    for (const pattern of patternsOf(group)) {
      if (hasWildcard(pattern)) {
        this.#patterns.add(pattern, group);
      } else {
        this.#literals.set(pattern, [...(this.#literals.get(pattern) ?? noGroups), group]);
      }
    }
  }

  #unindex(group: FilterGroup): void {
    for (const pattern of patternsOf(group)) {
      if (hasWildcard(pattern)) {
        this.#patterns.remove(pattern, group);
      } else {
        const left = (this.#literals.get(pattern) ?? noGroups).filter((other) => other !== group);
        if (left.length === 0) {
          this.#literals.delete(pattern);
        } else {
          this.#literals.set(pattern, left);
        }
      }
    }
  }

  /** Invalidates the subject cache after a group was added or removed. */
  #forget(): void {
    this.#young.clear();
    this.#old.clear();
    const all = this.#byFilter.get("");
    const isUnfiltered = this.#byFilter.size === (all === undefined ? 0 : 1);
    this.#unfiltered = isUnfiltered ? [...this.#byFilter.values()] : null;
    const few = this.#byFilter.size <= maxComparedPatterns ? [...this.#byFilter.values()] : null;
    const patterns = few?.reduce((sum, group) => sum + patternsOf(group).length, 0) ?? 0;
    this.#few = patterns <= maxComparedPatterns ? few : null;
    this.#subsets = [];
  }

  #match(subject: string): readonly FilterGroup[] {
    const literal = this.#literals.get(subject) ?? noGroups;
    const found = this.#patterns.match(subject);
    if (found.length === 0) {
      return literal;
    }
    return literal.length + found.length === 1 ? found : [...new Set(literal.concat(found))];
  }

  #remembered(subject: string): readonly FilterGroup[] | undefined {
    const groups = this.#old.get(subject);
    return groups === undefined ? undefined : this.#remember(subject, groups);
  }

  #remember(subject: string, groups: readonly FilterGroup[]): readonly FilterGroup[] {
    if (this.#young.size >= rememberedSubjects) {
      this.#old = this.#young;
      this.#young = new Map();
    }
    this.#young.set(subject, groups);
    return groups;
  }
}

function keyOf(filter: SubjectFilter): string {
  return filter.isAll ? "" : [...filter.patterns].sort().join(" ");
}

function patternsOf(group: FilterGroup): readonly string[] {
  return group.filter.isAll ? [">"] : group.filter.patterns;
}

/** Removes an item by moving the last item into its position. Returns the moved item, if any. */
function takeOut<Item>(list: Item[], index: number): Item | undefined {
  const last = list.pop();
  if (last === undefined || index === list.length) {
    return undefined;
  }
  list[index] = last;
  return last;
}
