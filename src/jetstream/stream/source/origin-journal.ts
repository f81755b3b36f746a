// Persists a stream's positions in its mirror or sources as one JSON array. A state that omits
// unchanged details is appended, and any other replaces the journal. A new state is written only
// after the messages it accounts for are durable: otherwise a crash could skip messages of the
// origin.

import { assert } from "../../../base/assert.ts";
import { utf8Text } from "../../../base/bytes.ts";
import { utf8Bytes } from "../../../base/text.ts";
import { TicketQueue } from "../../../base/ticket-queue.ts";
import { parseJson } from "../../../formats/json-fields.ts";
import type { StateJournal } from "../../store/state-journal.ts";
import type { StreamCore } from "../stream-core.ts";
import { keepingReservations } from "../work-queue/reserved-filters.ts";
import { completeState } from "./stored-position.ts";

/** The journal is rewritten when its appended states exceed this. */
const maxChangeBytes = 256 * 1024;

type SourcingStream = Pick<StreamCore, "whenDurable" | "failure" | "isReplicated" | "store">;

interface UnwrittenState {
  readonly state: readonly unknown[];
  /** The state as it was given, which may omit details. */
  readonly change: readonly unknown[];
  /** The store's ticket for the messages that the state accounts for. */
  readonly ticket: number;
  readonly waiting: (() => void)[];
}

export function encodeOrigins(state: readonly unknown[]): Uint8Array {
  return utf8Bytes(JSON.stringify(state));
}

/** Malformed bytes count as an empty state. */
export function decodeOrigins(bytes: Uint8Array): readonly unknown[] {
  const parsed = parseJson(utf8Text(bytes));
  return parsed.ok && Array.isArray(parsed.value) ? parsed.value : [];
}

export class OriginJournal {
  readonly #journal: StateJournal;
  #state: readonly unknown[];
  /** The last state that was given to the journal, if it was appended. */
  #appended: readonly unknown[] | null = null;
  readonly #waiting: TicketQueue<() => void> = new TicketQueue();
  readonly #stream: SourcingStream;
  /**
   * States that wait for their messages, oldest first, each with the callers of `whenDurable` that
   * wait for it.
   */
  readonly #unwritten: UnwrittenState[] = [];

  constructor(journal: StateJournal, stream: SourcingStream) {
    this.#stream = stream;
    this.#journal = journal;
    const found = journal.takeRecovered();
    this.#state = found === null ? [] : decodeOrigins(found.snapshot);
    for (const change of found?.changes ?? []) {
      this.#state = this.#after(decodeOrigins(change));
      this.#appended = this.#state;
    }
    journal.onDurable = (): void => this.#release(journal.durable);
    // After a journal failure, release the waiting callers anyway. Losing a position in a crash is
    // better than no longer following the origin.
    journal.onFailed = (): void => this.#release(Number.POSITIVE_INFINITY);
  }

  /** The latest state, as recovered or as last replaced. */
  get state(): readonly unknown[] {
    return this.#state;
  }

  replace(change: readonly unknown[]): void {
    const state = this.#after(change);
    this.#state = state;
    this.#unwritten.push({ state, change, ticket: this.#stream.store.written, waiting: [] });
    this.#stream.whenDurable(() => {
      const { isReplicated, failure, store } = this.#stream;
      // A replica gets its unsynced messages back from the Raft log.
      assert(
        isReplicated || failure !== null || (this.#unwritten[0]?.ticket ?? 0) <= store.durable,
        "a position would be saved before its messages are durable",
      );
      this.#writeOldest();
    });
  }

  #after(change: readonly unknown[]): readonly unknown[] {
    return keepingReservations(completeState(change, this.#state), this.#state);
  }

  #writeOldest(): void {
    const oldest = this.#unwritten.shift();
    if (oldest !== undefined && this.#stream.failure === null) {
      this.#write(oldest);
    }
    for (const onDurable of oldest?.waiting ?? []) {
      this.#whenWritten(onDurable);
    }
  }

  #write({ state, change }: UnwrittenState): void {
    const journal = this.#journal;
    this.#appended = change !== state && journal.changeBytes < maxChangeBytes ? state : null;
    if (this.#appended === null) {
      journal.replace(encodeOrigins(state));
    } else {
      journal.append(encodeOrigins(change));
      journal.wantDurable();
    }
  }

  /** Calls `onDurable` once the latest state is durable, or when it can no longer be written. */
  whenDurable(onDurable: () => void): void {
    const newest = this.#unwritten.at(-1);
    if (newest === undefined) {
      this.#whenWritten(onDurable);
    } else {
      newest.waiting.push(onDurable);
    }
  }

  #whenWritten(onDurable: () => void): void {
    const journal = this.#journal;
    if (journal.durable >= journal.written || journal.failure !== null) {
      onDurable();
      return;
    }
    this.#waiting.add(journal.written, onDurable);
    journal.wantDurable();
  }

  /** The stream's store must be closed first. */
  close(): Promise<void> {
    while (this.#unwritten.length > 0) {
      this.#writeOldest();
    }
    if (this.#appended !== null && this.#stream.failure === null) {
      // Earlier releases read only the snapshot.
      this.#journal.replace(encodeOrigins(this.#appended));
    }
    return this.#journal.close();
  }

  #release(upTo: number): void {
    for (const onDurable of this.#waiting.takeUpTo(upTo)) {
      onDurable();
    }
  }
}
