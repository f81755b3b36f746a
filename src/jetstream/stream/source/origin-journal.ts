// Persists a stream's positions in its mirror or sources as one JSON array that is replaced as a
// whole. A new state is written only after the messages it accounts for are durable: otherwise a
// crash could skip messages of the origin.

import { assert } from "../../../base/assert.ts";
import { utf8Text } from "../../../base/bytes.ts";
import { utf8Bytes } from "../../../base/text.ts";
import { TicketQueue } from "../../../base/ticket-queue.ts";
import { parseJson } from "../../../formats/json-fields.ts";
import type { StateJournal } from "../../store/state-journal.ts";
import type { StreamCore } from "../stream-core.ts";

type SourcingStream = Pick<StreamCore, "whenDurable" | "failure" | "isReplicated" | "store">;

interface UnwrittenState {
  readonly state: readonly unknown[];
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
    journal.onDurable = (): void => this.#release(journal.durable);
    // After a journal failure, release the waiting callers anyway. Losing a position in a crash is
    // better than no longer following the origin.
    journal.onFailed = (): void => this.#release(Number.POSITIVE_INFINITY);
  }

  /** The latest state, as recovered or as last replaced. */
  get state(): readonly unknown[] {
    return this.#state;
  }

  replace(state: readonly unknown[]): void {
    this.#state = state;
    this.#unwritten.push({ state, ticket: this.#stream.store.written, waiting: [] });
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

  #writeOldest(): void {
    const oldest = this.#unwritten.shift();
    if (oldest !== undefined && this.#stream.failure === null) {
      this.#journal.replace(encodeOrigins(oldest.state));
    }
    for (const onDurable of oldest?.waiting ?? []) {
      this.#whenWritten(onDurable);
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
    if (journal.durable >= journal.written) {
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
    return this.#journal.close();
  }

  #release(upTo: number): void {
    for (const onDurable of this.#waiting.takeUpTo(upTo)) {
      onDurable();
    }
  }
}
