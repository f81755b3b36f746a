// Tracks the position of a stream in each of its sources, from which it continues after a restart
// or a change of leader. The leader proposes the positions as an entry about once a second.
// Positions after the last such entry are read from the `Nats-Stream-Source` headers of the stored
// messages. If acknowledgements remove those messages, the entry is proposed at once.

import { textOfLatin1 } from "../../../base/latin1-text.ts";
import { Timer } from "../../../base/timer.ts";
import { messageTag } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import { NatsHeaders, natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-core.ts";
import type { OriginJournal } from "./origin-journal.ts";
import {
  type HashOf,
  natsIndexName,
  parseSourceHeader,
  type SourcePosition,
  sourceIndexName,
} from "./source-header.ts";
import { newPosition, type Position, positionsState, rowsIn } from "./stored-position.ts";

/** The longest delay between a change and its entry. */
const writeAfterMillis = 1_000;
/** An entry lists all positions, so a stream with many sources waits longer between entries. */
const positionsPerMilli = 10;
/**
 * After a crash, this many of the newest headers are also searched for sources that were just
 * removed from the configuration.
 */
const maxExtraHeaders = 10_000;

type Positions = Map<string, Position>;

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
  /** The positions that have changed since the last proposal. Null before this leader's first. */
  #changed: Set<string> | null = null;
  /** The positions whose only change is new samples, which are proposed about once a second. */
  readonly #sampled: Set<string> = new Set();
  readonly #samplesTimer = new Timer();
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

  /** Like `state`, but including the proposed entries. Null unless `isRecovered`. */
  get proposedState(): readonly unknown[] | null {
    return this.#ahead && positionsState(this.#ahead, this.#core.view.lastSequence);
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
    (position.history.lastMicros === 0 ? this.#changed : this.#sampled)?.add(indexName);
    if (position.history.lastMicros === 0 && this.#positions.size < positionsPerMilli) {
      // The first sample is saved at once. Without any, a restart searches the whole origin.
      this.#proposedAt = Number.NEGATIVE_INFINITY;
      this.#timer.stop();
    }
    position.history.add(sequence, timeMicros);
    if (sequence >= (position.copied[0]?.upTo ?? Number.POSITIVE_INFINITY)) {
      position.copied = position.copied.slice(1);
      this.#changed?.add(indexName);
    }
    this.#writeLater();
  }

  update(indexName: string, changes: Partial<Position>): void {
    const former = new Map(Object.entries(this.of(indexName)));
    if (Object.entries(changes).some(([key, value]) => former.get(key) !== value)) {
      Object.assign(this.#touch(indexName), changes);
      this.#changed?.add(indexName);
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

  /**
   * The first message after a pause is saved at once. Its sample reveals whether the origin was
   * reset to a disk image that was taken during the pause.
   */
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
    const { view, timers, config } = this.#core;
    if (this.#sampled.size > 0 && !this.#samplesTimer.isRunning) {
      for (const name of this.#sampled) {
        this.#changed?.add(name);
      }
      this.#sampled.clear();
      if (config.retention !== "limits") {
        // Such a stream proposes its sequences for each message, which is too often for histories.
        this.#samplesTimer.start(timers, writeAfterMillis, () => this.#proposeSamples());
      }
    }
    const state = positionsState(this.#ahead ?? this.#positions, view.lastSequence, this.#changed);
    this.#changed = new Set();
    this.#core.propose({ kind: "origins", state }, onCommitted);
  }

  #proposeSamples(): void {
    if (this.#sampled.size > 0) {
      this.#propose();
    }
  }

  /** Proposes the positions now. Returns false if they have not been recovered yet. */
  checkpoint(): boolean {
    if (this.#ahead !== null) {
      this.#samplesTimer.stop();
      this.#propose();
    }
    return this.#ahead !== null;
  }

  stop(): void {
    this.#timer.stop();
    this.#samplesTimer.stop();
    const isUnproposed = this.#isDirty || this.#sampled.size > 0;
    if (isUnproposed && (this.#core.committer.refusal ?? "full") === "full") {
      this.#propose();
    }
    this.#samplesTimer.stop();
    this.#sampled.clear();
    this.#ahead = null;
    this.#changed = null;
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
  #take(state: readonly unknown[]): number {
    const [upTo] = state;
    if (typeof upTo !== "number") {
      return 0;
    }
    for (const [name, sequence, identity = "", seen, start, details] of rowsIn(state)) {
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
