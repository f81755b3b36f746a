// Manages a stream's mirror or sources according to its configuration. They are created on first
// use, so a stream without origins pays nothing. Their journal also has a work queue's reserved
// filters.

import { isMigrationCopy } from "../../../protocol/migration-copy.ts";
import { messageTag } from "../../store/message-store.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-core.ts";
import type { StreamDeps } from "../stream-deps.ts";
import type { StreamEntry } from "../stream-entry.ts";
import {
  keepingReservations,
  type Reservation,
  reservationsIn,
  reservedPatterns,
  withReservations,
} from "../work-queue/reserved-filters.ts";
import { migratedOrigins, restoredStartMicros } from "./carried-positions.ts";
import { Mirror } from "./mirror.ts";
import { isCopyIn, positionIn } from "./mirror-position.ts";
import { encodeOrigins, OriginJournal } from "./origin-journal.ts";
import { nameInHeaders, parseSourceHeader, sourceIndexName } from "./source-header.ts";
import { SourcePositions } from "./source-positions.ts";
import type { SourceReader, SourceStatus } from "./source-reader.ts";
import { Sources } from "./sources.ts";

type OriginDeps = Pick<StreamDeps, "hashOf" | "openOrigins">;

export class Origins {
  readonly #core: StreamCore;
  readonly #deps: OriginDeps;
  #mirror: Mirror | null = null;
  #sources: Sources | null = null;
  #journal: OriginJournal | null = null;
  #positions: SourcePositions | null = null;
  #isStarted = false;
  /** Returns the reservations that wait to be proposed, or null if they are obsolete. */
  #unproposed: (() => readonly Reservation[] | null) | null = null;

  constructor(core: StreamCore, deps: OriginDeps) {
    this.#core = core;
    this.#deps = deps;
    if (core.config.sources.length > 0) {
      this.#openPositions();
    } else if (core.config.retention === "workqueue") {
      this.#openJournal();
    }
  }

  /** According to the applied entries. */
  get reservations(): readonly Reservation[] {
    return reservationsIn(this.#journal?.state ?? []);
  }

  /**
   * Calls back when the reservations are durable or cannot be stored now. A replicated stream does
   * not wait, because its log has them before the change that caused them.
   */
  storeReservations(latest: () => readonly Reservation[] | null, onDone: () => void): void {
    this.#unproposed = latest;
    this.#proposeReservations();
    if (this.#core.isReplicated) {
      onDone();
    } else {
      this.whenDurable(onDone);
    }
  }

  /** The entry also replaces the positions, so it must repeat the latest ones. */
  #proposeReservations(): void {
    const positions = this.#unproposed && this.#proposedState();
    if (positions !== null) {
      const reservations = this.#unproposed?.() ?? null;
      this.#unproposed = null;
      if (reservations !== null) {
        this.#core.propose({ kind: "origins", state: withReservations(positions, reservations) });
      }
    }
  }

  /** Returns null while the positions are unknown. */
  #proposedState(): readonly unknown[] | null {
    const { sources, metadata } = this.#core.config;
    if (!this.#isStarted || isMigrationCopy(metadata)) {
      return null;
    }
    const running = this.#mirror?.proposedState ?? this.#positions?.proposedState;
    return running ?? (sources.length === 0 ? this.#openJournal().state : null);
  }

  /** Returns null if the stream is not a mirror. */
  mirrorStatus(): SourceStatus | null {
    return this.#mirror?.reader.status() ?? null;
  }

  sourceStatus(): readonly SourceStatus[] {
    return this.#sources?.readers.map((reader) => reader.status()) ?? [];
  }

  /**
   * On a follower, returns the name of the origin whose direct gets this replica may also serve, or
   * "" if there is none.
   */
  servedOrigin(): string {
    const { mirror, mirrorDirect } = this.#core.config;
    const isCopy = mirror !== null && mirrorDirect && isCopyIn(this.#openJournal().state);
    return isCopy ? mirror.name : "";
  }

  /** Called when a link to another server has been established. */
  linked(): void {
    for (const reader of this.#readers) {
      reader.linked();
    }
  }

  start(): void {
    this.#isStarted = true;
    this.#takeMigrated(this.#core.config);
    this.#startMissing(this.#core.config);
    this.#proposeReservations();
  }

  /**
   * Drops the mirror and the sources, because they will not reflect the entries that this server
   * applies as a follower.
   */
  stop(): void {
    this.#isStarted = false;
    this.#mirror?.stop();
    this.#sources?.stop();
    this.#mirror = null;
    this.#sources = null;
  }

  /** Applies the state from an `origins` entry, proposed by this server or by the leader. */
  applied(state: readonly unknown[]): void {
    const journal = this.#openJournal();
    journal.replace(state);
    this.#positions?.replaced(journal.state);
    if (!isCopyIn(state)) {
      // A follower must stop before it applies a message with another sequence than the origin's.
      this.#core.direct.serveOrigin("");
    }
  }

  /**
   * Called before `start` with the positions from the beginning of a backup. As after a crash, the
   * headers of any later messages advance them.
   */
  restored(state: readonly unknown[]): void {
    this.#openJournal().replace(state);
  }

  /**
   * Called before `start` if a backup has no positions. `lastMicros` is the time of the backed-up
   * stream's last message.
   */
  restoredWithoutPositions(lastMicros: number): void {
    const { config, store } = this.#core;
    const starts = new Map(
      config.sources.map((source) => [
        sourceIndexName(source, this.#deps.hashOf),
        restoredStartMicros(source, store.state.firstSequence, lastMicros),
      ]),
    );
    if (starts.size > 0) {
      this.#openPositions().startUnknownAt(starts, nameInHeaders);
    }
  }

  /**
   * Returns the state for an `origins` entry, based on the applied entries. Null if there is
   * nothing to record.
   */
  state(): readonly unknown[] | null {
    const { mirror, sources, metadata } = this.#core.config;
    if (sources.length > 0) {
      return keepingReservations(this.#openPositions().state, this.#openJournal().state);
    }
    const isEmpty = mirror === null && !isMigrationCopy(metadata) && this.reservations.length === 0;
    return isEmpty ? null : this.#openJournal().state;
  }

  /**
   * The reserved filters, and the positions that the stored messages may not show, as the JSON of
   * `BackedUpOrigins`. Undefined if there are none. `withHistory` adds the history of an empty
   * mirror, which has no messages by which to recognize its origin.
   */
  backedUp(withHistory = false): object | undefined {
    const positions = this.#backedUpPositions(withHistory);
    const patterns = reservedPatterns(this.#journal?.state ?? [], this.#core.clock.wallMillis());
    return patterns.length === 0 ? positions : { ...positions, reserved_filters: patterns };
  }

  #backedUpPositions(withHistory: boolean): object | undefined {
    const { config, store } = this.#core;
    if (config.mirror !== null) {
      const stored = positionIn(this.#openJournal().state);
      const { offset } = stored;
      const { history } = this.#mirror?.record ?? stored;
      if (withHistory && store.state.messages === 0 && history.lastMicros > 0) {
        return { mirror_offset: offset, mirror_history: history.encode() };
      }
      return offset > 0 ? { mirror_offset: offset } : undefined;
    }
    const sources = this.#sources?.backedUp() ?? [];
    // An empty list distinguishes sources that have delivered nothing from a backup that does not
    // record positions.
    return sources.length > 0 || this.#core.config.sources.length > 0 ? { sources } : undefined;
  }

  /**
   * Like `state`, on the leader and in the journal's format. Also null while the positions are
   * being recovered.
   */
  encoded(): Uint8Array | null {
    const isKnown = this.#core.config.sources.length === 0 || this.#openPositions().isRecovered;
    const state = isKnown ? this.state() : null;
    return state && encodeOrigins(state);
  }

  /**
   * Proposes the positions in the sources, so that no replica has to read the headers of the
   * messages stored so far. Returns false if they are not known yet.
   */
  checkpoint(): boolean {
    return this.#core.config.sources.length === 0 || this.#openPositions().checkpoint();
  }

  /** Calls back once the positions of the applied entries are durable. */
  whenDurable(onDurable: () => void): void {
    if (this.#journal === null) {
      onDurable();
    } else {
      this.#journal.whenDurable(onDurable);
    }
  }

  /** Observes each applied entry, because it may contain sourced messages. */
  followed(entry: StreamEntry): void {
    if (this.#core.config.sources.length === 0) {
      return;
    }
    for (const { tags, headers } of messagesOf(entry)) {
      const isSourced = (tags & messageTag.sourced) !== 0;
      const position = isSourced ? parseSourceHeader(headers.text(natsHeader.streamSource)) : null;
      if (position !== null) {
        this.#openPositions().followed(position);
      }
    }
  }

  /**
   * Deletes the consumers on the origins. Otherwise a later stream with the same name would inherit
   * their positions.
   */
  abandon(): void {
    this.#mirror?.reader.abandon();
    this.#sources?.abandon();
  }

  configured(current: StreamConfig): void {
    if (!this.#isStarted) {
      return;
    }
    this.#mirror?.configured(current);
    this.#sources?.configured(current);
    if (current.mirror === null) {
      this.#mirror = null;
    }
    this.#takeMigrated(current);
    this.#startMissing(current);
    this.#proposeReservations();
  }

  /**
   * The update that opens the copy removes the positions from its metadata, so they are recorded
   * before.
   */
  #takeMigrated(config: StreamConfig): void {
    const state = config.sources.length === 0 ? migratedOrigins(config, this.#deps.hashOf) : null;
    if (state !== null) {
      this.#core.propose({ kind: "origins", state });
    }
  }

  /** Called after the stream's store is closed. */
  async close(): Promise<void> {
    this.#positions?.settle();
    await this.#journal?.close();
  }

  get #readers(): readonly SourceReader[] {
    const readers = this.#sources?.readers ?? [];
    return this.#mirror === null ? readers : [this.#mirror.reader, ...readers];
  }

  #startMissing({ mirror, sources }: StreamConfig): void {
    if (mirror !== null && this.#mirror === null) {
      this.#mirror = new Mirror(this.#core, mirror, this.#deps.hashOf, this.#openJournal());
      this.#mirror.start();
    }
    if (sources.length > 0 && this.#sources === null) {
      this.#sources = new Sources(this.#core, this.#deps.hashOf, this.#openPositions());
      this.#sources.start();
    }
  }

  #openPositions(): SourcePositions {
    this.#positions ??= new SourcePositions(this.#core, this.#openJournal(), this.#deps.hashOf);
    return this.#positions;
  }

  #openJournal(): OriginJournal {
    this.#journal ??= new OriginJournal(this.#deps.openOrigins(), this.#core);
    return this.#journal;
  }
}

function messagesOf(entry: StreamEntry): readonly MessageDraft[] {
  if (entry.kind === "batch") {
    return entry.drafts;
  }
  return entry.kind === "append" ? [entry] : [];
}
