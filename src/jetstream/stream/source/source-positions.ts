// Tracks the position of a stream in each of its sources, from which it continues after a restart
// or a change of leader. The leader proposes the positions as an entry about once a second.
// Positions after the last such entry are read from the `Nats-Stream-Source` headers of the stored
// messages. If acknowledgements remove those messages, the entry is proposed at once.

import { bytesAsLatin1, textOfLatin1 } from "../../../base/latin1-text.ts";
import { Timer } from "../../../base/timer.ts";
import { omitEmpty } from "../../../formats/go-json.ts";
import { messageTag } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import { NatsHeaders, natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-core.ts";
import { maxSamples, OriginHistory } from "./origin-history.ts";
import type { OriginJournal } from "./origin-journal.ts";
import { fieldsOf, type OriginRecord, recordIn, recordJson } from "./origin-record.ts";
import {
  type HashOf,
  natsIndexName,
  parseSourceHeader,
  type SourcePosition,
  sourceIndexName,
} from "./source-header.ts";

/** The longest delay between a change and its entry. */
const writeAfterMillis = 1_000;
/** An entry lists all positions, so a stream with many sources waits longer between entries. */
const positionsPerMilli = 10;
/** The most positions kept, including those of sources that were removed from the configuration. */
const maxRemembered = 10_000;
/**
 * After a crash, this many of the newest headers are also searched for sources that were just
 * removed from the configuration.
 */
const maxExtraHeaders = 10_000;

/** The most removed sources whose history is kept and compared with the origin of a source. */
export const maxCandidates = 256;
/** The histories of a stream's sources share this many samples, because each entry has them all. */
const maxSharedSamples = 2048;
const minSamples = 6;

type Positions = Map<string, Position>;

export interface Position extends OriginRecord {
  /** The last origin sequence taken, or 0 if there is none. */
  sequence: number;
  /** The identity of the origin stream, or "" if it is unknown. */
  identity: string;
  /**
   * From a restore until the origin responds: the wall time at which the backed-up stream last
   * heard from it. Otherwise 0.
   */
  seenMillis: number;
  /**
   * After the restore of a backup without positions: the time from which the origin is read while
   * `sequence` is 0. Otherwise 0.
   */
  startMicros: number;
  /** The configured start from which the position was reached. Null if it is unknown. */
  start: string | null;
  /** The position belongs to no configured source. */
  isRemoved: boolean;
  /** With `isRemoved`: a user removed the source without putting another in its place. */
  isWithdrawn: boolean;
  /** The messages after `sequence` that were copied before an edit, in the order of `upTo`. */
  copied: readonly { readonly filter: SubjectFilter; readonly upTo: number }[];
}

/** `details` is the result of `detailsOf`. Whatever is absent or malformed gets its default. */
export function newPosition(sequence = 0, identity = "", details: unknown = null): Position {
  const fields = fieldsOf(details);
  const copied = fields
    .array("copied")
    .slice(-maxCandidates)
    .map(fieldsOf)
    .map((range) => ({
      filter: new SubjectFilter(textOfLatin1(range.string("filters", "")).split(" ")),
      upTo: range.integer("up_to", 0),
    }));
  const start = fields.has("start") ? fields.string("start", "") : null;
  const isRemoved = fields.boolean("removed", false);
  return {
    sequence,
    identity,
    seenMillis: 0,
    startMicros: 0,
    start,
    isRemoved,
    isWithdrawn: fields.boolean("withdrawn", false),
    copied,
    ...recordIn(fields),
  };
}

/** The parts of a position that releases before 1.8 do not have, as JSON. */
export function detailsOf(position: Position, samples?: number): object {
  const copied = position.copied.map(({ filter, upTo }) => ({
    filters: bytesAsLatin1(filter.patterns.join(" ")),
    up_to: upTo,
  }));
  return {
    ...recordJson(position, samples),
    ...(position.start !== null && { start: position.start }),
    removed: omitEmpty(position.isRemoved),
    withdrawn: omitEmpty(position.isRemoved && position.isWithdrawn),
    copied: omitEmpty(copied),
  };
}

/**
 * A search for the last header of each source. It may take many attempts, if the messages have to
 * be downloaded.
 */
interface HeaderSearch {
  /** The index names that are searched for, as JSON. */
  readonly wanted: string;
  readonly missing: Set<string>;
  readonly seen: Set<string>;
  extra: number;
  /** The highest sequence that has not been visited. */
  upTo: number;
}

export class SourcePositions {
  readonly #core: StreamCore;
  readonly #journal: OriginJournal;
  /** Translates the index names in the headers and positions of a stream from nats-server. */
  readonly #ownNames: ReadonlyMap<string, string>;
  /** By index name, according to the applied entries. */
  readonly #positions: Positions = new Map();
  /** While this server reads the sources: the positions including the proposed entries. */
  #ahead: Positions | null = null;
  /** Whether `#positions` reflects every stored message, so that no header has to be read. */
  #isFollowed: boolean;
  #search: HeaderSearch | null = null;
  readonly #timer = new Timer();
  #proposedAt = Number.NEGATIVE_INFINITY;
  /** `#ahead` has changed since it was last proposed. */
  #isDirty = false;
  /** `#positions` has changed since the last entry. */
  #isUnsaved = false;
  /** The last sequence of this stream that the journal accounts for. */
  #journaledUpTo: number | null = null;

  constructor(core: StreamCore, journal: OriginJournal, hashOf: HashOf) {
    this.#core = core;
    this.#ownNames = new Map(
      core.config.sources.map((one) => [natsIndexName(one, hashOf), sourceIndexName(one, hashOf)]),
    );
    this.#journal = journal;
    this.#isFollowed = core.store.state.lastSequence === 0;
  }

  /** Whether this server reads the sources, and knows all positions. */
  get isRecovered(): boolean {
    return this.#ahead !== null;
  }

  /** The positions according to the applied entries, in journal format. */
  get state(): readonly unknown[] {
    return positionsState(this.#positions, this.#core.store.state.lastSequence);
  }

  /**
   * Recovers the positions of these sources. `streamOf` maps an index name to the name that older
   * headers use. Returns false if a read failed; the next call continues from there.
   */
  recover(indexNames: readonly string[], streamOf: (indexName: string) => string): boolean {
    this.#journaledUpTo ??= this.#take(this.#journal.state);
    const after = this.#journaledUpTo;
    const search = this.#searchFor(indexNames);
    const { missing, seen } = search;
    const visit = (header: SourcePosition): boolean => {
      const isOf = (name: string): boolean => streamOf(name) === header.stream;
      const names =
        header.indexName === "" ? [...missing].filter(isOf) : [this.#ownName(header.indexName)];
      for (const name of names.filter(
        (one) => missing.has(one) || (search.extra > 0 && !seen.has(one)),
      )) {
        this.#found(name, header);
        missing.delete(name);
        seen.add(name);
        // The message with this header may be about to expire.
        this.#writeLater();
      }
      return --search.extra > 0 || missing.size > 0;
    };
    const isWhole = attemptRead(() => this.#scan(search, after, visit)) !== "unavailable";
    this.#search = isWhole ? null : search;
    if (isWhole) {
      this.#isFollowed = true;
      this.#ahead = new Map(
        [...this.#positions].map(([name, position]) => [
          name,
          { ...position, history: position.history.upTo(position.sequence) },
        ]),
      );
    }
    return isWhole;
  }

  /**
   * Gives a start time to those of these sources that no stored header names. The sources must not
   * have been started.
   */
  startUnknownAt(
    starts: ReadonlyMap<string, number>,
    streamOf: (indexName: string) => string,
  ): void {
    if (this.recover([...starts.keys()], streamOf)) {
      for (const [name, startMicros] of starts) {
        if (startMicros > 0 && this.of(name).sequence === 0) {
          this.#positions.set(name, { ...newPosition(), startMicros });
        }
      }
      this.#journal.replace(this.state);
    }
    this.#isDirty = false;
    this.stop();
  }

  #ownName(indexName: string): string {
    return this.#ownNames.get(indexName) ?? indexName;
  }

  #searchFor(indexNames: readonly string[]): HeaderSearch {
    const wanted = JSON.stringify(indexNames);
    if (this.#search?.wanted === wanted) {
      return this.#search;
    }
    return {
      wanted,
      missing: new Set(this.#isFollowed ? [] : indexNames),
      seen: new Set(),
      extra: this.#isFollowed ? 0 : maxExtraHeaders,
      upTo: this.#core.store.state.lastSequence,
    };
  }

  #found(indexName: string, { sequence, identity }: SourcePosition): void {
    const former = this.#positions.get(indexName);
    const isSameOrigin = former?.identity === identity || former?.identity === "";
    const position = isSameOrigin ? former : newPosition();
    position.sequence = Math.max(sequence, position.sequence);
    position.identity = identity;
    position.seenMillis = 0;
    position.startMicros = 0;
    position.isRemoved = false;
    this.#positions.delete(indexName);
    this.#positions.set(indexName, position);
  }

  /** The positions including the proposed entries, in order of last change. */
  get all(): ReadonlyMap<string, Position> {
    return this.#ahead ?? this.#positions;
  }

  of(indexName: string): Readonly<Position> {
    return this.all.get(indexName) ?? newPosition();
  }

  /** The positions according to the applied entries, by index name. */
  get applied(): ReadonlyMap<string, Position> {
    return this.#positions;
  }

  moved(indexName: string, sequence: number, timeMicros: number): void {
    const position = this.#touch(indexName);
    position.sequence = sequence;
    position.startMicros = 0;
    if (position.history.lastMicros === 0 && this.#positions.size < positionsPerMilli) {
      // The first sample is saved at once. Without any, a restart searches the whole origin.
      this.#proposedAt = Number.NEGATIVE_INFINITY;
      this.#timer.stop();
    }
    position.history.add(sequence, timeMicros);
    if (sequence >= (position.copied[0]?.upTo ?? Number.POSITIVE_INFINITY)) {
      position.copied = position.copied.slice(1);
    }
    this.#writeLater();
  }

  update(indexName: string, changes: Partial<Position>): void {
    const former = new Map(Object.entries(this.of(indexName)));
    if (Object.entries(changes).some(([key, value]) => former.get(key) !== value)) {
      Object.assign(this.#touch(indexName), changes);
      this.#writeLater();
    }
  }

  /** Proposes the positions now, and calls back when they are durable. */
  save(onDone: () => void): void {
    this.#propose(() => this.#journal.whenDurable(onDone));
  }

  /**
   * Returns a source's position and moves it to the end of the map, which is kept in order of last
   * change.
   */
  #touch(indexName: string): Position {
    const positions = this.#ahead ?? this.#positions;
    const position = positions.get(indexName) ?? newPosition();
    positions.delete(indexName);
    positions.set(indexName, position);
    return position;
  }

  /** The first message after a pause is saved at once. It reveals a reset to an image from then. */
  get #delayMillis(): number {
    const sinceMillis = Math.floor(this.#core.clock.monotonicMillis() - this.#proposedAt);
    return this.#core.config.retention === "limits"
      ? Math.max(0, writeAfterMillis - sinceMillis)
      : Math.min(Math.floor(this.#positions.size / positionsPerMilli), writeAfterMillis);
  }

  #writeLater(): void {
    this.#isDirty = true;
    if (!this.#timer.isRunning) {
      const { timers } = this.#core;
      this.#timer.start(timers, this.#delayMillis, () => {
        if (this.#isDirty) {
          this.#propose();
        }
      });
    }
  }

  #propose(onCommitted: () => void = (): void => {}): void {
    this.#isDirty = false;
    this.#proposedAt = this.#core.clock.monotonicMillis();
    const state = positionsState(this.#ahead ?? this.#positions, this.#core.view.lastSequence);
    this.#core.propose({ kind: "origins", state }, onCommitted);
  }

  /** Proposes the positions now. Returns false if they have not been recovered yet. */
  checkpoint(): boolean {
    if (this.#ahead !== null) {
      this.#propose();
    }
    return this.#ahead !== null;
  }

  stop(): void {
    this.#timer.stop();
    if (this.#isDirty && (this.#core.committer.refusal ?? "full") === "full") {
      this.#propose();
    }
    this.#ahead = null;
    this.#search = null;
    this.#isDirty = false;
  }

  /**
   * Saves the final positions. Called after the stream's store is closed, when its messages are
   * durable or never will be.
   */
  settle(): void {
    if (this.#isUnsaved) {
      this.#journal.replace(this.state);
    }
  }

  /** A message from a source was applied. */
  followed(header: SourcePosition): void {
    if (header.indexName !== "") {
      this.#journaledUpTo ??= this.#take(this.#journal.state);
      this.#found(header.indexName, header);
      this.#isUnsaved = this.#isFollowed;
    }
  }

  /** An entry with all positions was applied. */
  replaced(state: readonly unknown[]): void {
    this.#positions.clear();
    this.#journaledUpTo = this.#take(state);
    this.#isFollowed = true;
    this.#isUnsaved = false;
  }

  /**
   * Loads the positions from a journal state. Returns the last sequence of this stream that the
   * state accounts for.
   */
  #take([upTo, positions]: readonly unknown[]): number {
    if (typeof upTo !== "number" || !Array.isArray(positions)) {
      return 0;
    }
    for (const entry of positions) {
      const [name, sequence, identity = "", seen, start, details]: unknown[] = Array.isArray(entry)
        ? entry
        : [];
      if (
        typeof name === "string" &&
        typeof sequence === "number" &&
        typeof identity === "string"
      ) {
        const seenMillis = typeof seen === "number" ? seen : 0;
        const startMicros = typeof start === "number" ? start : 0;
        this.#positions.set(this.#ownName(textOfLatin1(name)), {
          ...newPosition(sequence, identity, details),
          seenMillis,
          startMicros,
        });
      }
    }
    return upTo;
  }

  /**
   * A tiered stream that gets its first source must not download all its messages in search of a
   * header.
   */
  #unsourcedUpTo(after: number): number {
    const { tier, index } = this.#core.store;
    let upTo = tier?.archive ? tier.firstLocalSequence - 1 : 0;
    if (upTo > after) {
      index.eachTagged(messageTag.sourced, after + 1, (sequence) => {
        upTo = Math.min(upTo, sequence - 1);
        return false;
      });
    }
    return upTo;
  }

  /**
   * Visits the source headers from the last message back to, but excluding, sequence `after`, until
   * `visit` returns false.
   */
  #scan(search: HeaderSearch, after: number, visit: (header: SourcePosition) => boolean): void {
    const { store } = this.#core;
    const view = new MessageView();
    const headers = new NatsHeaders();
    const last = Math.max(after, this.#unsourcedUpTo(after));
    while (search.upTo > last && store.describePrevious(SubjectFilter.all, search.upTo, view)) {
      if (view.sequence <= last) {
        return;
      }
      const { sequence } = view;
      const isPresent = store.read(sequence, view);
      search.upTo = sequence - 1;
      if (!isPresent) {
        continue;
      }
      headers.read(view.bytes, view.headerStart, view.headerLength);
      const header = parseSourceHeader(headers.text(natsHeader.streamSource));
      if (header !== null && header.stream !== "" && !visit(header)) {
        return;
      }
    }
  }
}

/** `upTo` is the last sequence of the stream that the positions account for. */
export function positionsState(positions: Positions, upTo: number): readonly unknown[] {
  for (const name of positions.keys()) {
    if (positions.size <= maxRemembered) {
      break;
    }
    positions.delete(name);
  }
  const removed = [...positions.values()].filter(({ isRemoved }) => isRemoved);
  for (const position of removed.slice(0, -maxCandidates)) {
    position.history = new OriginHistory();
  }
  const share = Math.floor(maxSharedSamples / positions.size);
  const samples = Math.max(minSamples, Math.min(share, maxSamples));
  const rows = [...positions].map(([name, position]) => {
    const { sequence, identity, seenMillis, startMicros } = position;
    return [
      bytesAsLatin1(name),
      sequence,
      identity,
      seenMillis,
      startMicros,
      detailsOf(position, samples),
    ];
  });
  return [upTo, rows];
}
