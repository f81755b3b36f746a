// Queues items, usually callbacks, that each wait until a ticket is durable or committed. The owner
// adds them in ticket order and takes them out as its position advances.

const nothing: readonly never[] = [];

export class TicketQueue<Item> {
  readonly #tickets: number[] = [];
  readonly #items: Item[] = [];

  /** The waiting items, oldest first. */
  get items(): readonly Item[] {
    return this.#items;
  }

  add(ticket: number, item: Item): void {
    this.#tickets.push(ticket);
    this.#items.push(item);
  }

  /**
   * Removes and returns the items whose ticket is at most `last`, oldest first. The queue may be
   * changed while they are handled.
   */
  takeUpTo(last: number): readonly Item[] {
    const tickets = this.#tickets;
    let count = 0;
    while (count < tickets.length && (tickets[count] ?? 0) <= last) {
      count++;
    }
    if (count === 0) {
      return nothing;
    }
    if (count === 1) {
      // Unlike `splice`, this creates no array.
      tickets.shift();
    } else {
      tickets.splice(0, count);
    }
    return this.#items.splice(0, count);
  }

  /** Like `takeUpTo` for the oldest item only, without creating an array. */
  takeFirst(last: number): Item | undefined {
    if (this.#tickets.length === 0 || (this.#tickets[0] ?? 0) > last) {
      return undefined;
    }
    this.#tickets.shift();
    return this.#items.shift();
  }

  takeAll(): readonly Item[] {
    return this.takeUpTo(Number.POSITIVE_INFINITY);
  }
}
