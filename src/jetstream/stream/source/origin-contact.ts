// Decides when a mirror or source has waited too long for its origin. Time during which the
// origin's messages are queued on a working link does not count.

import type { PassingMessage } from "../../../broker/message.ts";
import type { StreamCore } from "../stream-core.ts";

/** The limit on the time that slow responses add to each timeout. */
const maxExtraMillis = 600_000;
/**
 * The share of that time which remains after each check that finds the reader caught up or storing
 * steadily.
 */
const keptShare = 0.8;

export class OriginContact {
  /** Null if the origin has never been heard from. */
  lastSeenAt: number | null = null;
  /**
   * Allows for a thin line beyond this server's own link, which shows only in the time that
   * responses take.
   */
  extraMillis = 0;
  readonly #core: Pick<StreamCore, "clock" | "accountClient">;
  /** The connection on which the origin's last message arrived. */
  #link: PassingMessage["origin"] | null = null;
  #respondedAt = 0;

  constructor(core: Pick<StreamCore, "clock" | "accountClient">) {
    this.#core = core;
  }

  noteReceived(message: PassingMessage): void {
    this.lastSeenAt = this.#core.clock.monotonicMillis();
    this.#link = message.origin;
  }

  /**
   * The times add up, so that a message which needs longer than the timeout arrives at a later
   * attempt.
   */
  responded(response: PassingMessage, requestedAt: number): void {
    this.noteReceived(response);
    // Requests that were open together have waited in the same queue.
    if (requestedAt >= this.#respondedAt) {
      this.#respondedAt = this.#core.clock.monotonicMillis();
      const millis = this.#respondedAt - requestedAt;
      this.extraMillis = Math.min(this.extraMillis + 2 * millis, maxExtraMillis);
    }
  }

  relax(): void {
    this.extraMillis *= keptShare;
  }

  /** Whether something that takes at most `maxMillis` on a free line should have arrived by now. */
  isOverdue(sinceMillis: number, maxMillis: number): boolean {
    const { clock, accountClient } = this.#core;
    const backlogMillis = this.#link === null ? 0 : accountClient.linkBacklogMillis(this.#link);
    return clock.monotonicMillis() - sinceMillis >= maxMillis + this.extraMillis + backlogMillis;
  }
}
