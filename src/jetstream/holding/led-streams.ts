// Announces the streams that this server leads, and has all servers hold their messages before it gives one up.

import { idOf, type StreamName } from "../stream/stream-name.ts";
import type { HeldStream } from "./held-stream.ts";
import type { HoldNotices, Notice } from "./hold-notices.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { openPlaceholder } from "./placeholder.ts";

/** A leader waits this long and two round trips for the other servers to confirm that they hold a stream's messages. */
export const maxConfirmMillis = 1000;

interface Led {
  stream: HeldStream;
  readonly tenure: number;
  /** Set from the start of a handover. */
  handover: Handover | null;
}

interface Handover {
  readonly round: number;
  /** The servers that have yet to confirm. */
  readonly awaited: Set<string>;
  /** Whether a confirmation came from another cluster. */
  isFar: boolean;
  /** Null once it has been called. */
  onHeld: ((isLate: boolean) => void) | null;
  readonly timer: Disposable;
}

export class LedStreams {
  readonly #deps: HoldingDeps;
  readonly #notices: HoldNotices;
  readonly #led: Map<string, Led> = new Map();
  /** By round, for the streams that have stopped here without a complete handover. */
  readonly #deposed: Map<number, Handover> = new Map();
  #lastNumber = 0;
  #isSupported = true;

  constructor(deps: HoldingDeps, notices: HoldNotices) {
    this.#deps = deps;
    this.#notices = notices;
  }

  /** The stream has subscribed to its subjects, or its configuration has changed. */
  serving(stream: HeldStream): void {
    const id = idOf(stream);
    const led = this.#led.get(id) ?? { stream, tenure: ++this.#lastNumber, handover: null };
    led.stream = stream;
    this.#led.set(id, led);
    this.review();
    if (led.handover === null) {
      this.#notices.broadcast(this.#noticeOf(led));
    }
  }

  /** While an older server could become the next leader, the others must not hold the stream's messages. */
  #noticeOf({ stream, tenure, handover }: Led): Notice {
    if (!this.#isSupported) {
      return { kind: "gone", id: idOf(stream) };
    }
    return handover === null
      ? { kind: "leading", stream, tenure }
      : { kind: "leaving", stream, tenure, round: handover.round };
  }

  /** Announces all streams again if an older server has connected, or the last one has left. */
  review(): void {
    if (this.#isSupported !== this.#deps.isSupported()) {
      this.#isSupported = !this.#isSupported;
      for (const led of this.#led.values()) {
        this.#notices.broadcast(this.#noticeOf(led));
      }
    }
  }

  /**
   * Calls `onHeld` in a later turn, when the stream has received the last message that was not held, and never if the stream stops
   * first. Returns false, without a later call, if the messages cannot be held.
   */
  handOver(stream: StreamName, onHeld: (isLate: boolean) => void): boolean {
    const led = this.#led.get(idOf(stream));
    this.review();
    if (led === undefined || !this.#isSupported) {
      return false;
    }
    this.#cancel(led);
    led.handover = this.#begin(onHeld);
    this.#notices.broadcast(this.#noticeOf(led));
    return true;
  }

  #begin(onHeld: (isLate: boolean) => void): Handover {
    const { timers, isSilent, self } = this.#deps;
    const handover: Handover = {
      round: ++this.#lastNumber,
      awaited: new Set([self().id, ...this.#notices.servers].filter((id) => !isSilent(id))),
      isFar: false,
      onHeld,
      timer: timers.after(maxConfirmMillis + 2 * this.#deps.maxRoundTripMillis(), () =>
        this.#conclude(handover),
      ),
    };
    return handover;
  }

  /** The handover has failed, and this server remains the leader. */
  resume(stream: StreamName): void {
    const led = this.#led.get(idOf(stream));
    if (led?.handover) {
      this.#cancel(led);
      this.#notices.broadcast(this.#noticeOf(led));
    }
  }

  /** With `hasSuccessor`, another server is expected to lead the stream next, even without a handover. */
  stopped(stream: StreamName, hasSuccessor: boolean): void {
    const id = idOf(stream);
    const led = this.#led.get(id);
    if (led === undefined) {
      return;
    }
    const { tenure, handover } = led;
    const isHandedOver = handover?.onHeld === null && handover.awaited.size === 0;
    this.#cancel(led);
    this.#led.delete(id);
    if (!this.#isSupported || this.#deps.exists(stream) === false || !(hasSuccessor || handover)) {
      this.#notices.broadcast({ kind: "gone", id });
    } else if (isHandedOver) {
      this.#notices.broadcast({ kind: "left", id, tenure });
    } else {
      this.#depose(led.stream);
    }
  }

  /** Like `stopped`, after a handover for which leaf/move-holds.ts holds the messages. The next leader's notices may never arrive here. */
  moved(stream: StreamName): void {
    const id = idOf(stream);
    const led = this.#led.get(id);
    if (led !== undefined) {
      this.#notices.broadcast({ kind: "left", id, tenure: led.tenure });
      this.stopped(stream, false);
    }
  }

  #depose(stream: HeldStream): void {
    const client = this.#deps.clientOf(stream.account);
    const placeholder = client === null ? null : openPlaceholder(client, stream);
    const handover = this.#begin(() => {
      this.#deposed.delete(handover.round);
      placeholder?.[Symbol.dispose]();
    });
    this.#deposed.set(handover.round, handover);
    this.#notices.broadcast({ kind: "deposed", id: idOf(stream), round: handover.round });
  }

  /** Call before an account is closed. */
  dropPlaceholders(): void {
    for (const handover of this.#deposed.values()) {
      this.#conclude(handover);
    }
  }

  #cancel(led: Led): void {
    if (led.handover !== null) {
      led.handover.timer[Symbol.dispose]();
      led.handover.onHeld = null;
      led.handover = null;
    }
  }

  // --- other servers

  onJoined(server: string): void {
    this.review();
    for (const led of this.#isSupported ? this.#led.values() : []) {
      this.#notices.send(server, this.#noticeOf(led));
    }
  }

  onLost(server: string): void {
    for (const { handover } of this.#led.values()) {
      if (handover !== null) {
        this.#confirm(handover, server);
      }
    }
  }

  onWanted(server: string, id: string): void {
    const led = this.#led.get(id);
    if (led !== undefined) {
      this.#notices.send(server, this.#noticeOf(led));
    }
  }

  onHolding(server: string, isFar: boolean, id: string, round: number): void {
    const handover = this.#deposed.get(round) ?? this.#led.get(id)?.handover;
    if (handover?.round === round) {
      handover.isFar ||= isFar;
      this.#confirm(handover, server);
    }
  }

  /** The last messages of another cluster may still be on the route from the server at which they entered this one. */
  #confirm(handover: Handover, server: string): void {
    const { timers, flushLinks } = this.#deps;
    if (handover.awaited.delete(server) && handover.awaited.size === 0) {
      const conclude = (): unknown => timers.after(0, () => this.#conclude(handover));
      handover.isFar ? flushLinks(null, conclude) : conclude();
    }
  }

  #conclude(handover: Handover): void {
    const { onHeld, timer } = handover;
    timer[Symbol.dispose]();
    handover.onHeld = null;
    onHeld?.(handover.awaited.size > 0);
  }
}
