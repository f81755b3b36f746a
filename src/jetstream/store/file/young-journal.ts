// Implements a consumer's state journal that defers creating its files, since the consumer may
// never be used. The initial state is a small file that shares one sync with all others of the
// turn. The real journal starts with the first change.

import type { OnReplaced } from "../../../storage/file/atomic-file.ts";
import type { JournalFile, RecoveredState } from "../../../storage/file/journal-file.ts";
import type { StateJournal } from "../state-journal.ts";

/** A larger initial state goes directly to the journal. */
const smallBytes = 4096;

export interface FirstState {
  /** Returns null if the state is missing or unreadable. */
  read(): Uint8Array | null;
  write(state: Uint8Array, onDone: OnReplaced): void;
}

export class YoungJournal implements StateJournal {
  onDurable: () => void = () => {};
  onFailed: (reason: string) => void = () => {};
  readonly #journal: JournalFile;
  readonly #first: FirstState;
  #recovered: RecoveredState | null;
  /** The initial state. Null if there is none, or once the journal has taken it over. */
  #state: Uint8Array | null = null;
  #failure: string | null = null;
  #written = 0;
  #durable = 0;
  #isBegun: boolean;
  #settled: PromiseWithResolvers<void> | null = null;

  constructor(journal: JournalFile, first: FirstState) {
    this.#journal = journal;
    this.#first = first;
    this.#recovered = journal.takeRecovered();
    this.#isBegun = this.#recovered !== null;
    if (!this.#isBegun) {
      const snapshot = first.read();
      this.#state = snapshot;
      this.#recovered = snapshot === null ? null : { snapshot, changes: [] };
    }
    journal.onDurable = (): void => this.onDurable();
    journal.onFailed = (reason): void => this.onFailed(reason);
  }

  get isDamaged(): boolean {
    return this.#journal.isDamaged;
  }

  get failure(): string | null {
    return this.#failure ?? this.#journal.failure;
  }

  get changeBytes(): number {
    return this.#journal.changeBytes;
  }

  get written(): number {
    return this.#isBegun ? this.#journal.written : this.#written;
  }

  get durable(): number {
    return this.#isBegun ? this.#journal.durable : this.#durable;
  }

  takeRecovered(): RecoveredState | null {
    const recovered = this.#recovered;
    this.#recovered = null;
    return recovered;
  }

  append(change: Uint8Array): void {
    this.#begin();
    this.#journal.append(change);
  }

  replace(snapshot: Uint8Array): void {
    if (this.#isBegun || snapshot.length > smallBytes) {
      this.#begin();
      this.#journal.replace(snapshot);
      return;
    }
    this.#state = snapshot;
    this.#written++;
    const ticket = this.#written;
    this.#settled ??= Promise.withResolvers();
    this.#first.write(snapshot, (failure) => this.#onWritten(ticket, failure));
  }

  /** The initial state needs no request, because writing it already schedules a sync. */
  wantDurable(): void {
    if (this.#isBegun) {
      this.#journal.wantDurable();
    }
  }

  async close(): Promise<void> {
    await this.#settled?.promise;
    await this.#journal.close();
  }

  #onWritten(ticket: number, failure: string | null): void {
    if (ticket === this.#written) {
      this.#settled?.resolve();
      this.#settled = null;
    }
    if (this.#isBegun) {
      return;
    }
    if (failure !== null) {
      this.#failure = failure;
      this.onFailed(failure);
    } else if (ticket > this.#durable) {
      this.#durable = ticket;
      this.onDurable();
    }
  }

  /** Starts the journal, with the initial state as its snapshot. */
  #begin(): void {
    if (this.#isBegun) {
      return;
    }
    this.#isBegun = true;
    const journal = this.#journal;
    journal.continueTickets(this.#written, this.#durable);
    if (this.#state !== null) {
      // The initial state already has a ticket, so it must not take a new one.
      journal.written--;
      journal.replace(this.#state);
      this.#state = null;
    }
  }
}
