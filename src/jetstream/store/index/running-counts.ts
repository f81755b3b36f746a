// Keeps unfinished counts exact while messages are stored and removed, and scans the records for
// all of them in one pass. It also reports the changes to searches and kept counts, so that a
// message is matched once for all of them.

import { required } from "../../../base/assert.ts";
import { compareText } from "../../../base/text.ts";
import { TextCache } from "../../../base/text-cache.ts";
import { PatternTrie } from "../../../subjects/pattern-trie.ts";
import type { WalkPosition } from "../../../subjects/subject-walk.ts";
import { KeptCounts, type OnChanged } from "../kept-counts.ts";
import type { MessageView } from "../message-view.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import { coldSequence } from "../unreadable.ts";
import { maxPositions } from "./match-positions.ts";
import type { IndexObserver } from "./message-index.ts";
import type { MessageSource, RemoteSearch } from "./message-source.ts";
import type { TotalledRange } from "./range-totals.ts";
import { maxStepCost, recordCost } from "./search-costs.ts";

/** Up to this many filters, a subject is compared with each of them. */
const maxComparedFilters = 4;
/** The number of subjects whose matching filters are cached. */
const maxMatchedSubjects = 8192;
/**
 * A remote object has at most this many subjects, and one step compares twice as many with a
 * filter.
 */
const maxObjectSubjects = 65_536;

/**
 * Gives repeated subjects the same string. It is created on first use, because only a pass for many
 * filters needs it.
 */
let subjectTexts: TextCache | null = null;

/**
 * A count of the matching messages from `from` on. `value` is exact for the part that has been
 * examined.
 */
export class RunningCount {
  readonly filter: SubjectFilter;
  readonly from: number;
  value = 0;
  /** A change could not be accounted for, so the count must begin again. */
  isStale = false;
  /**
   * While the subject tree is walked, the subjects up to this position are examined, and have
   * `total` messages.
   */
  walk: WalkPosition | null = null;
  total = 0;
  /**
   * Of the subject whose back links are being followed, only the messages from `chainFrom` on are
   * examined.
   */
  chainSubject = "";
  chainFrom = 0;
  /**
   * The sequences from `next` up to `below` have yet to be scanned. Those before `from` are part of
   * `value` until then.
   */
  next = 0;
  below = 0;
  /**
   * The first matches that a scan of the records from `from` on has found. Null unless it has read
   * all of those.
   */
  found: number[] | null = null;

  constructor(filter: SubjectFilter, from: number) {
    this.filter = filter;
    this.from = from;
  }

  get isScanning(): boolean {
    return this.next < this.below && !this.isStale;
  }

  /** `delta` messages of a matching subject, all from `first` to `last`, were added or removed. */
  changed(subject: string, first: number, last: number, delta: number): void {
    const { walk, from } = this;
    const isChained = walk !== null && subject === this.chainSubject;
    if (walk !== null && !isChained && !walk.isComplete && compareText(subject, walk.after) > 0) {
      return;
    }
    const includes = (sequence: number): boolean =>
      isChained
        ? sequence >= Math.max(from, this.chainFrom)
        : sequence >= from !== (sequence >= this.next && sequence < this.below);
    const edges = [from, this.next, this.below, isChained ? this.chainFrom : 0];
    this.isStale ||= edges.some((edge) => first < edge && edge <= last);
    this.total += delta;
    this.value += includes(first) ? delta : 0;
  }
}

/** The counts and other watchers with the same filter. */
interface Group {
  readonly filter: SubjectFilter;
  readonly watchers: Set<OnChanged>;
  /** The matches in the current step of the pass, and their sequences if a count wants them. */
  matches: number;
  found: number[] | null;
}

export class RunningCounts implements IndexObserver {
  readonly kept: KeptCounts = new KeptCounts(this);
  readonly #source: MessageSource;
  readonly #counts: Set<RunningCount> = new Set();
  readonly #groups: Map<string, Group> = new Map();
  readonly #patterns: PatternTrie<Group> = new PatternTrie();
  readonly #matched: Map<string, readonly Group[]> = new Map();
  readonly #view: MessageView;
  /**
   * The pass moves towards the end of the store, and then returns to the lowest sequence that a
   * count still needs.
   */
  #position = 0;

  /** A step of a scan ends early if a read into `view` is cold. */
  constructor(source: MessageSource, view: MessageView) {
    this.#view = view;
    this.#source = source;
  }

  get size(): number {
    return this.#counts.size;
  }

  /** The count runs until the result is disposed of. */
  add(count: RunningCount): Disposable {
    const watch = this.watch(count.filter, count.changed.bind(count));
    this.#counts.add(count);
    return {
      [Symbol.dispose]: (): void => {
        watch[Symbol.dispose]();
        this.#counts.delete(count);
        this.#position = this.#counts.size === 0 ? 0 : this.#position;
      },
    };
  }

  /** See `StoreSearch.watch`. */
  watch(filter: SubjectFilter, onChanged: OnChanged): Disposable {
    let group = this.#groups.get(filter.key);
    if (group === undefined) {
      group = { filter, watchers: new Set(), matches: 0, found: null };
      this.#groups.set(filter.key, group);
      for (const pattern of patternsOf(filter)) {
        this.#patterns.add(pattern, group);
      }
      this.#matched.clear();
    }
    group.watchers.add(onChanged);
    this.#source.index.observer = this;
    return { [Symbol.dispose]: () => this.#unwatch(group, onChanged) };
  }

  #unwatch(group: Group, onChanged: OnChanged): void {
    if (group.watchers.delete(onChanged) && group.watchers.size === 0) {
      this.#groups.delete(group.filter.key);
      for (const pattern of patternsOf(group.filter)) {
        this.#patterns.remove(pattern, group);
      }
      this.#matched.clear();
    }
    if (this.#groups.size === 0) {
      this.#source.index.observer = null;
    }
  }

  changed(subject: string, first: number, last: number, delta: number): void {
    for (const group of this.#matching(subject)) {
      for (const onChanged of group.watchers) {
        onChanged(subject, first, last, delta);
      }
    }
    this.kept.age();
  }

  invalidated(): void {
    this.kept.trim(0);
    for (const count of this.#counts) {
      count.isStale = true;
    }
  }

  /** Advances the shared pass by one step. Throws UnreadableError. */
  step(): void {
    const scanning = [...this.#counts].filter((count) => count.isScanning);
    const ahead = scanning.filter(({ next }) => next >= this.#position);
    const from = lowest((ahead.length > 0 ? ahead : scanning).map(({ next }) => next));
    const present = scanning.filter(({ next }) => next === from);
    // The step ends where another count joins the pass or leaves it.
    const ends = scanning.map(({ next, below }) => (next > from ? next : below));
    this.#position = this.scan(present, from, lowest(ends.filter((end) => end > from)));
  }

  /**
   * Scans for one step, for counts that all continue at `from`. Returns the sequence at which it
   * stopped. Throws UnreadableError.
   */
  scan(counts: readonly RunningCount[], from: number, below: number): number {
    const groups = [...new Set(counts.map(({ filter }) => this.#groupOf(filter)))];
    for (const group of groups) {
      group.matches = 0;
    }
    const collecting = counts.filter(({ found }) => found !== null && found.length < maxPositions);
    for (const { filter } of collecting) {
      this.#groupOf(filter).found = [];
    }
    const end = this.#scanPart(groups, from, below);
    for (const count of counts) {
      const { matches } = this.#groupOf(count.filter);
      count.value += from < count.from ? -matches : matches;
      count.next = end;
    }
    for (const count of collecting) {
      const { found } = this.#groupOf(count.filter);
      count.found = found && (count.found ?? []).concat(found);
    }
    for (const group of groups) {
      group.found = null;
    }
    return end;
  }

  #groupOf(filter: SubjectFilter): Group {
    return required(this.#groups.get(filter.key), "the group of a running count");
  }

  #scanPart(groups: readonly Group[], from: number, below: number): number {
    const { index, remote = null } = this.#source;
    const start = Math.min(index.nextPresent(from), below);
    const range = index.ranges.rangeFrom(start);
    const isCovered = range !== undefined && range.last < below;
    if (isCovered && range.first === start) {
      return this.#addRange(range);
    }
    const comparisons = groups.length * Math.min(index.state.subjects, maxObjectSubjects);
    return remote !== null &&
      start < remote.firstLocalSequence &&
      comparisons <= 2 * maxObjectSubjects
      ? this.#scanObject(remote, groups, start, below)
      : this.#scanRecords(groups, start, isCovered ? range.first : below);
  }

  #addRange({ counts, last }: TotalledRange): number {
    const { subjects } = this.#source.index.ranges;
    for (let at = Math.min(counts.length, subjects.length) - 1; at >= 0; at--) {
      const messages = counts[at] ?? 0;
      if (messages > 0) {
        for (const group of this.#matching(subjects[at] ?? "")) {
          group.matches += messages;
          group.found = null;
        }
      }
    }
    return last + 1;
  }

  /** Uses the totals per subject of one remote object. */
  #scanObject(remote: RemoteSearch, groups: readonly Group[], from: number, below: number): number {
    const last = remote.objectFrom(from)?.lastSequence ?? below;
    const end = Math.min(below, last + 1, remote.firstLocalSequence);
    for (const group of groups) {
      group.matches = remote.countMatches(this.#source.index, group.filter, from, end - 1);
      group.found = null;
    }
    return end;
  }

  #scanRecords(groups: readonly Group[], from: number, below: number): number {
    const source = this.#source;
    const view = this.#view;
    const pass = below - from > maxStepCost ? source.beginPass?.(from, view) : null;
    let sequence = from;
    try {
      for (let cost = 0; sequence < below && cost < maxStepCost; cost += recordCost(view)) {
        if (pass?.describe(sequence, view) || source.describePresent(sequence, view)) {
          this.#countRecord(groups, view);
        }
        sequence = source.index.nextPresent(sequence + 1);
      }
    } catch (failure) {
      return coldSequence(failure, view);
    }
    return Math.min(sequence, below);
  }

  #countRecord(groups: readonly Group[], view: MessageView): void {
    const { bytes, subjectStart, subjectLength } = view;
    if (groups.length <= maxComparedFilters) {
      for (const group of groups) {
        if (group.filter.matchesAt(bytes, subjectStart, subjectLength)) {
          group.matches++;
          group.found?.push(view.sequence);
        }
      }
    } else {
      subjectTexts ??= new TextCache();
      for (const group of this.#matching(subjectTexts.at(bytes, subjectStart, subjectLength))) {
        group.matches++;
        group.found?.push(view.sequence);
      }
    }
  }

  #matching(subject: string): readonly Group[] {
    let groups = this.#matched.get(subject);
    if (groups === undefined) {
      const found = this.#patterns.match(subject);
      groups = found.length > 1 ? [...new Set(found)] : found;
      if (this.#matched.size < maxMatchedSubjects) {
        this.#matched.set(subject, groups);
      }
    }
    return groups;
  }
}

function patternsOf({ isAll, patterns }: SubjectFilter): readonly string[] {
  return isAll ? [">"] : patterns;
}

function lowest(sequences: readonly number[]): number {
  return sequences.reduce((min, other) => Math.min(min, other), Number.POSITIVE_INFINITY);
}
