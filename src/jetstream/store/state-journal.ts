// Defines the interface of a journal for a small, frequently changing state, such as a consumer's.
// It contains a snapshot followed by changes, and only the owner interprets the bytes.

import type { RecoveredState } from "../../storage/file/journal-file.ts";

export interface StateJournal {
  /** Returns the state found on opening, or null for a new journal. Later calls return null. */
  takeRecovered(): RecoveredState | null;
  /**
   * True if some or all of the stored state was unreadable, so that the recovered state may be
   * older than the last durable one.
   */
  readonly isDamaged: boolean;
  /** Appends a change, which becomes durable later under its ticket. */
  append(change: Uint8Array): void;
  /**
   * The total size of the changes after the snapshot, by which the owner decides when to write a
   * new one.
   */
  readonly changeBytes: number;
  /** Atomically replaces the journal's contents with a snapshot. */
  replace(snapshot: Uint8Array): void;
  /** Writes the changes to the file before the end of the turn, without syncing them. */
  writeNow?(): void;
  readonly written: number;
  readonly durable: number;
  /**
   * Requests a sync of all changes up to `written`; without this call they may stay unsynced for a
   * while. All requests of one turn share a sync.
   */
  wantDurable(): void;
  onDurable: () => void;
  onFailed: (reason: string) => void;
  /**
   * The reason why the journal could not be read or can no longer be written; null if it is
   * healthy.
   */
  readonly failure: string | null;
  close(): Promise<void>;
}
