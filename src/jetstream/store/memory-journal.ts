// Implements a state journal in memory. It can keep its contents, so that reopening it recovers them; otherwise it only counts
// tickets.

import type { RecoveredState, StateJournal } from "./state-journal.ts";

export interface MemoryJournalOptions {
  /** Whether to keep the contents for `takeRecovered` after reopening. */
  readonly keeps: boolean;
  readonly recovered: RecoveredState | null;
  /** Requests a `settle` call at the end of this turn, after a write. */
  readonly onWritten: (journal: MemoryJournal) => void;
}

const nothing: Uint8Array = new Uint8Array(0);

export class MemoryJournal implements StateJournal {
  readonly isDamaged = false;
  onDurable: () => void = () => {};
  onFailed: (reason: string) => void = () => {};
  readonly failure = null;
  readonly #options: MemoryJournalOptions;
  #recovered: RecoveredState | null;
  #snapshot: Uint8Array | null = null;
  #changes: Uint8Array[] = [];
  #changeBytes = 0;
  #written = 0;
  #durable = 0;

  constructor(options: MemoryJournalOptions) {
    this.#options = options;
    this.#recovered = options.recovered;
    this.#snapshot = options.recovered?.snapshot ?? null;
    this.#changes = [...(options.recovered?.changes ?? [])];
  }

  get written(): number {
    return this.#written;
  }

  get durable(): number {
    return this.#durable;
  }

  /** Stays 0 if the contents are not kept. */
  get changeBytes(): number {
    return this.#changeBytes;
  }

  /** The state that reopening would recover. */
  get contents(): RecoveredState | null {
    return this.#snapshot === null && this.#changes.length === 0
      ? null
      : { snapshot: this.#snapshot ?? nothing, changes: this.#changes };
  }

  takeRecovered(): RecoveredState | null {
    const recovered = this.#recovered;
    this.#recovered = null;
    return recovered;
  }

  append(change: Uint8Array): void {
    if (this.#options.keeps) {
      this.#changes.push(change.slice());
      this.#changeBytes += change.length;
    }
    this.#note();
  }

  replace(snapshot: Uint8Array): void {
    if (this.#options.keeps) {
      this.#snapshot = snapshot.slice();
      this.#changes = [];
      this.#changeBytes = 0;
    }
    this.#note();
  }

  wantDurable(): void {
    // Every write becomes durable at the end of the turn.
  }

  /** Called at the end of the turn to mark all writes as durable. */
  settle(): void {
    if (this.#durable < this.#written) {
      this.#durable = this.#written;
      this.onDurable();
    }
  }

  close(): Promise<void> {
    this.settle();
    return Promise.resolve();
  }

  #note(): void {
    this.#written++;
    if (this.#written === this.#durable + 1) {
      this.#options.onWritten(this);
    }
  }
}
