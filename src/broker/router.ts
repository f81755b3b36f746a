// Delivers each handoff row (a message that the fabric passes to TypeScript) to the subscriber
// registered under its receiver number.

import { assert } from "../base/assert.ts";
import { markFatal } from "../base/input-guard.ts";
import { pushAll } from "../base/lists.ts";
import type { LoadLabel } from "../base/load-cause.ts";
import { LoadMeter, type LoadSpan } from "../base/load-meter.ts";
import type { Fabric } from "../wasm/fabric.ts";
import type { AccountIndex } from "../wasm/fabric-handles.ts";
import type { ConnectionSession } from "./connection/connection-session.ts";
import { PassingMessage } from "./message.ts";
import type { Backlog, Subscriber } from "./subscriber.ts";

export class Router {
  readonly linkReads: LinkReads = new LinkReads();
  /**
   * Set by a subscriber that is falling behind. The connection whose input is being processed takes
   * it.
   */
  highBacklog: Backlog | null = null;
  /** Set when a stream receives a message. It costs nothing until a reader clears it. */
  hasReachedStream = true;
  readonly #fabric: Fabric;
  readonly #message: PassingMessage;
  /** By receiver number. 0 is never assigned. */
  readonly #subscribers: (Subscriber | null)[] = [null];
  /** Their labels, which would be slow to read from objects of so many shapes. */
  readonly #labels: (LoadLabel | undefined)[] = [undefined];
  readonly #load: LoadMeter;
  readonly #free: number[] = [];
  /**
   * Numbers released while rows may still refer to them. They are reused only after the rows are
   * cleared.
   */
  #released: number[] = [];
  #isRouting = false;

  constructor(fabric: Fabric, load: LoadMeter = new LoadMeter()) {
    this.#load = load;
    this.#fabric = fabric;
    this.#message = new PassingMessage(fabric.rows);
  }

  /**
   * Returns the receiver number for fabric.subscribeInternal. A subscriber may use one number for
   * many subscriptions.
   */
  register(subscriber: Subscriber): number {
    const receiver = this.#free.pop() ?? this.#subscribers.length;
    this.#subscribers[receiver] = subscriber;
    this.#labels[receiver] = subscriber.loadLabel;
    return receiver;
  }

  /** The subscriber receives nothing more, not even from pending rows. */
  release(receiver: number): void {
    assert(this.#subscribers[receiver] !== null, "the receiver is not registered");
    this.#subscribers[receiver] = null;
    this.#labels[receiver] = undefined;
    this.#released.push(receiver);
    if (!this.#isRouting && this.#fabric.rows.count === 0) {
      this.#reclaim();
    }
  }

  /**
   * Delivers all rows, including those that the deliveries produce, and clears them. A nested call
   * does nothing, because the running call will reach the new rows.
   */
  route(): void {
    const rows = this.#fabric.rows;
    if (this.#isRouting || rows.count === 0) {
      return;
    }
    this.#isRouting = true;
    const message = this.#message;
    message.round += 1;
    let label: LoadLabel | undefined;
    let span: LoadSpan | null = null;
    try {
      for (let row = 0; row < rows.count; row++) {
        const receiver = rows.receiver(row);
        const subscriber = this.#subscribers[receiver];
        if (subscriber) {
          if (this.#labels[receiver] !== label) {
            label = this.#labels[receiver];
            span = this.#relabel(span, label);
          }
          this.hasReachedStream ||= subscriber.trace !== undefined;
          message.moveTo(row);
          subscriber.deliver(message);
          // The subscriber may have consumed further rows.
          row = message.row;
        }
      }
      this.#fabric.clearRows();
    } catch (error) {
      // A subscriber such as a stream may be half changed, and the remaining rows are undelivered.
      throw markFatal(error);
    } finally {
      this.#isRouting = false;
      this.#relabel(span, undefined);
    }
    this.#reclaim();
  }

  /** Ends the span of the former subscribers, and returns one for those with this label. */
  #relabel(former: LoadSpan | null, label: LoadLabel | undefined): LoadSpan | null {
    const load = this.#load;
    if (former !== null) {
      load.end(former);
    }
    return label === undefined
      ? null
      : load.nest(label.kind, label.client ?? load.current.client, label.stream);
  }

  #reclaim(): void {
    if (this.#released.length > 0) {
      pushAll(this.#free, this.#released);
      this.#released = [];
    }
  }
}

/**
 * Counts how often input from other servers was processed. While an account's count stays the same,
 * no client of that account on this server can have learned anything from another server, such as
 * the acknowledgement of a write.
 */
class LinkReads {
  /** The count for links that carry all accounts. */
  #shared = 0;
  readonly #byAccount: number[] = [];

  /** Called before the input of any connection is processed. */
  note(session: ConnectionSession | null): void {
    if (session === null || session.kind === "client" || session.kind === "mqtt") {
      return;
    }
    const { account } = session;
    if (account === null) {
      this.#shared++;
    } else {
      this.#byAccount[account.index] = (this.#byAccount[account.index] ?? 0) + 1;
    }
  }

  countFor(account: AccountIndex): number {
    return this.#shared + (this.#byAccount[account] ?? 0);
  }
}
