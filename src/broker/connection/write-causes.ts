// Charges the socket writes of a flush to the connections whose input caused them. The fabric lists
// outboxes in the order in which they were first written to, so each input accounts for one range
// of that list.

import type { LoadClient } from "../../base/load-cause.ts";
import type { LoadMeter, LoadSpan } from "../../base/load-meter.ts";

export class WriteCauses {
  readonly #load: LoadMeter;
  /** Only the first `#count` entries are in use. Each range ends before its entry in `#ends`. */
  readonly #kinds: string[] = [];
  readonly #clients: (LoadClient | null)[] = [];
  readonly #ends: number[] = [];
  #count = 0;
  #listed = 0;
  /** The state of a flush: the next range, the outboxes so far, and the open span. */
  #next = 0;
  #written = 0;
  #span: LoadSpan | null = null;

  constructor(load: LoadMeter) {
    this.#load = load;
  }

  /** The running work has caused the writes since the last call, up to this length of the list. */
  note(touchedCount: number): void {
    if (touchedCount > this.#listed) {
      const { kind, client } = this.#load.current;
      this.#kinds[this.#count] = kind;
      this.#clients[this.#count] = client;
      this.#ends[this.#count++] = touchedCount;
    }
    this.#listed = touchedCount;
  }

  /**
   * Call it before each outbox of a flush. Those after the last range are charged to its caller.
   */
  beforeWrite(): void {
    const next = this.#next;
    if (this.#written++ !== (next === 0 ? 0 : this.#ends[next - 1]) || next > this.#count) {
      return;
    }
    this.#endSpan();
    this.#next++;
    if (next < this.#count) {
      this.#span = this.#load.nest(this.#kinds[next] ?? "", this.#clients[next] ?? null, null);
    }
  }

  afterFlush(): void {
    this.#endSpan();
    for (let at = 0; at < this.#count; at++) {
      this.#clients[at] = null;
    }
    this.#count = 0;
    this.#listed = 0;
    this.#next = 0;
    this.#written = 0;
  }

  #endSpan(): void {
    if (this.#span !== null) {
      this.#load.end(this.#span);
      this.#span = null;
    }
  }
}
