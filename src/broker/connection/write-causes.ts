// Charges the socket writes of a flush to the connections whose input caused them. The fabric lists
// outboxes in the order in which they were first written to, so each input accounts for one range
// of that list.

import type { LoadClient } from "../../base/load-cause.ts";
import type { LoadMeter, LoadSpan } from "../../base/load-meter.ts";

class WriteRange {
  kind = "";
  client: LoadClient | null = null;
  /** The range ends before this position in the list. */
  end = 0;
  next: WriteRange | null = null;
}

export class WriteCauses {
  readonly #load: LoadMeter;
  /** An empty range. Those after it are reused, and in use up to `#last`. */
  readonly #head: WriteRange = new WriteRange();
  #last: WriteRange = this.#head;
  /** The state of a flush: the current range, the outboxes so far, and the open span. */
  #current: WriteRange = this.#head;
  #written = 0;
  #span: LoadSpan | null = null;

  constructor(load: LoadMeter) {
    this.#load = load;
  }

  /** Whether a flush that begins now needs `beforeWrite`. */
  get isTimed(): boolean {
    return this.#load.isTiming;
  }

  /** The running work has caused the writes since the last call, up to this length of the list. */
  note(touchedCount: number): void {
    const last = this.#last;
    if (touchedCount > last.end) {
      last.next ??= new WriteRange();
      const range = last.next;
      const cause = this.#load.current;
      range.kind = cause.kind;
      range.client = cause.client;
      range.end = touchedCount;
      this.#last = range;
    }
  }

  /**
   * Call it before each outbox of a flush. Those after the last range are charged to its caller.
   */
  beforeWrite(): void {
    const current = this.#current;
    if (this.#written++ !== current.end) {
      return;
    }
    this.#endSpan();
    const next = current === this.#last ? null : current.next;
    if (next !== null) {
      this.#current = next;
      this.#span = this.#load.nest(next.kind, next.client, null);
    }
  }

  afterFlush(): void {
    this.#last = this.#head;
    if (this.#written > 0) {
      this.#endSpan();
      this.#current = this.#head;
      this.#written = 0;
    }
  }

  #endSpan(): void {
    if (this.#span !== null) {
      this.#load.end(this.#span);
      this.#span = null;
    }
  }
}
