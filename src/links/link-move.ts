// Hides the planned stop of the server at the other end of an outbound gateway or a link to a hub. From that server's MOVE until
// the next link has exchanged its subscription interest, this server pauses its clients and its own leaf nodes, and keeps the old link's
// interest. Servers further away thus see only a delay, and need not know about the move.

import { assert } from "../base/assert.ts";
import { Timer } from "../base/timer.ts";
import type { Broker } from "../broker/broker.ts";
import type { Timers } from "../ports/timers.ts";
import { LinkBacklog, type MovingLink } from "./link-backlog.ts";
import type { LinkSession } from "./link-session.ts";

/** Clients are paused for at most this long while a link moves to another server. Their requests time out after five seconds. */
const maxMoveMillis = 3000;

export class LinkMove implements Disposable {
  readonly #broker: Broker;
  readonly #timers: Timers;
  #pause: Disposable | null = null;
  readonly #timer = new Timer();
  readonly #keptInterest: Disposable[] = [];
  #backlog: LinkBacklog | undefined;
  #failedDials = 0;

  constructor(broker: Broker, timers: Timers) {
    this.#broker = broker;
    this.#timers = timers;
  }

  /** Whether clients are waiting for the next link. */
  get isActive(): boolean {
    return this.#pause !== null;
  }

  /** Call this for each link when it is registered. */
  onJoined(link: LinkSession & MovingLink): void {
    let isLeaving = false;
    link.onMove = (): void => {
      if (!isLeaving) {
        isLeaving = true;
        this.#failedDials = 0;
        this.#pause ??= this.#broker.inputPauses.begin(link.account);
        if (link.keepsInterestInMove) {
          this.#keptInterest.push(this.#broker.closingSlots.keepInterest(link.connection.slot));
        }
        this.#timer.ensure(this.#timers, maxMoveMillis, () => this[Symbol.dispose]());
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
    assert(this.#pause !== null || this.#backlog === undefined, "a backlog needs paused clients");
    for (const kept of this.#keptInterest.splice(0)) {
      kept[Symbol.dispose]();
    }
    this.#backlog?.end();
    this.#backlog = undefined;
    this.#timer.stop();
    this.#pause?.[Symbol.dispose]();
    this.#pause = null;
  }
}
