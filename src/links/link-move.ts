// Hides the planned stop of the server at the other end of an outbound gateway or a link to a hub. This server's clients are paused
// from that server's MOVE until the next link has exchanged its subscription interest.

import type { ClientPauses } from "../broker/connection/client-pauses.ts";
import type { Timers } from "../ports/timers.ts";
import type { LinkSession } from "./link-session.ts";

/** Clients are paused for at most this long while a link moves to another server. Their requests time out after five seconds. */
const maxMoveMillis = 3000;

export class LinkMove implements Disposable {
  readonly #pauses: ClientPauses;
  readonly #timers: Timers;
  #pause: Disposable | null = null;
  #timer: Disposable | null = null;
  #failedDials = 0;

  constructor(pauses: ClientPauses, timers: Timers) {
    this.#pauses = pauses;
    this.#timers = timers;
  }

  /** Whether clients are waiting for the next link. */
  get isActive(): boolean {
    return this.#pause !== null;
  }

  /** Call this for each link when it is registered. */
  onJoined(link: LinkSession): void {
    let isLeaving = false;
    link.onMove = (): void => {
      if (!isLeaving) {
        isLeaving = true;
        this.#failedDials = 0;
        this.#pause ??= this.#pauses.begin(link.account);
        this.#timer ??= this.#timers.after(maxMoveMillis, () => this[Symbol.dispose]());
      }
    };
    if (this.isActive) {
      link.exchangeInterest(() => isLeaving || this[Symbol.dispose]());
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
    this.#timer?.[Symbol.dispose]();
    this.#pause?.[Symbol.dispose]();
    this.#timer = null;
    this.#pause = null;
  }
}
