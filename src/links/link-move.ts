// Hides the planned stop of the server at the other end of an outbound gateway or a link to a hub.
// From that server's MOVE until the next link has exchanged its subscription interest, this server
// pauses its clients and its own leaf nodes, and keeps the old link's interest. Servers further
// away thus see only a delay, and need not know about the move.

import { assert } from "../base/assert.ts";
import type { Broker } from "../broker/broker.ts";
import type { Timers } from "../ports/timers.ts";
import { LinkBacklog, type MovingLink } from "./link-backlog.ts";
import type { LinkSession } from "./link-session.ts";

/**
 * Clients are paused for at most this long while a link moves to another server. Their requests
 * time out after five seconds.
 */
const maxMoveMillis = 3000;

export class LinkMove implements Disposable {
  readonly #broker: Broker;
  readonly #timers: Timers;
  /** What ends with the running move. */
  #move: DisposableStack | null = null;
  #backlog: LinkBacklog | undefined;
  #failedDials = 0;

  constructor(broker: Broker, timers: Timers) {
    this.#broker = broker;
    this.#timers = timers;
  }

  /** Whether clients are waiting for the next link. */
  get isActive(): boolean {
    return this.#move !== null;
  }

  /** Call this for each link when it is registered. */
  onJoined(link: LinkSession & MovingLink): void {
    let isLeaving = false;
    link.onMove = (): void => {
      if (!isLeaving) {
        isLeaving = true;
        this.#failedDials = 0;
        if (this.#move === null) {
          this.#move = new DisposableStack();
          this.#move.use(this.#broker.inputPauses.begin(link.account));
          this.#move.use(this.#timers.after(maxMoveMillis, () => this[Symbol.dispose]()));
          this.#move.defer(() => this.#backlog?.end());
        }
        if (link.keepsInterestInMove) {
          this.#move.use(this.#broker.closingSlots.keepInterest(link.connection.slot));
        }
        if (link.keepsMessagesInMove) {
          this.#backlog ??= new LinkBacklog(this.#broker, link, () => this[Symbol.dispose]());
        }
      }
    };
    if (this.isActive) {
      this.#backlog?.onJoined(link);
      const finish = (): void => {
        if (isLeaving || link.connection.isClosed) {
          return;
        }
        if (this.#backlog?.sendSome() === true) {
          this.#timers.endOfTurn(finish);
        } else {
          this[Symbol.dispose]();
        }
      };
      link.exchangeInterest(finish);
    }
  }

  /** Ends the pause once every address has failed. */
  onDialFailed(addresses: number): void {
    this.#failedDials += 1;
    if (this.#failedDials >= addresses) {
      this[Symbol.dispose]();
    }
  }

  /** Resumes the clients. */
  [Symbol.dispose](): void {
    assert(this.#move !== null || this.#backlog === undefined, "a backlog needs paused clients");
    this.#move?.dispose();
    this.#move = null;
    this.#backlog = undefined;
  }
}
