// Writes the backlogs of the connections that a stopping server has closed. It then keeps each
// socket open until the peer closes it, because input that reaches a closed socket causes a reset,
// which discards the bytes that are still on their way. A client or an accepted leaf node that
// still publishes is disconnected at once instead, so that it moves to another server.

import { nanosPerMilli } from "../../base/time-units.ts";
import { Timer } from "../../base/timer.ts";
import { goDuration } from "../../formats/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { Timers } from "../../ports/timers.ts";
import { closedReason } from "../../protocol/closed-reason.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import { noSlot, type SlotIndex } from "../../wasm/fabric-handles.ts";
import type { ConnectionSession } from "./connection-session.ts";
import type { PublishDetector } from "./publish-detector.ts";
import type { WriteLimits } from "./receiver.ts";

/** A stopping server gives up on a receiver that has read nothing for this long. */
export const maxUnreadMillis = 2000;
/** The same for another server, which shows that it reads by a PING about every second. */
const maxSilentLinkMillis = 3000;
/** A socket accepts bytes long before it reports that it is writable. */
const probeMillis = 50;

export interface ClosingBacklogsDeps {
  readonly fabric: Fabric;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** Applies to the connections that have no write limits of their own. */
  writeDeadlineMillis(): number;
}

interface Closing {
  readonly socket: Socket;
  readonly slot: SlotIndex;
  readonly label: string;
  readonly lastInMillis: number;
  readonly writeLimits: WriteLimits | null;
  readonly session: Pick<ConnectionSession, "unansweredSinceMillis" | "detectPublishes"> | null;
}

class ClosingBacklog implements SocketHandlers {
  readonly #deps: ClosingBacklogsDeps;
  readonly #socket: Socket;
  readonly #label: string;
  /** Another server keeps sending while it reads. A client's input proves nothing. */
  readonly #isLink: boolean;
  readonly #hasPublish: PublishDetector | null;
  readonly #beganMillis: number;
  readonly #deadlineMillis: number;
  readonly #onEnded: () => void;
  /** Has only the outbox. It is `noSlot` when the socket has accepted all of that. */
  #slot: SlotIndex;
  #unsentBytes: number;
  /** Counts probes, because a pause of this process says nothing about the receiver. */
  #idleMillis: number;
  #state: "writing" | "awaitingClose" | "ended" = "writing";

  constructor(deps: ClosingBacklogsDeps, closing: Closing, unsent: number, onEnded: () => void) {
    const { fabric, clock } = deps;
    const hasOutbox = fabric.pendingBytes(closing.slot) > 0;
    this.#deps = deps;
    this.#socket = closing.socket;
    this.#label = closing.label;
    this.#isLink = closing.session?.unansweredSinceMillis !== undefined;
    this.#hasPublish = closing.session?.detectPublishes?.() ?? null;
    this.#beganMillis = clock.monotonicMillis();
    this.#deadlineMillis = closing.writeLimits?.writeDeadlineMillis ?? deps.writeDeadlineMillis();
    this.#onEnded = onEnded;
    this.#slot = hasOutbox ? fabric.detachOutbox(closing.slot) : noSlot;
    this.#unsentBytes = unsent;
    // An unused link is silent until it is sent a PING.
    const silentMillis = Math.max(
      closing.lastInMillis,
      closing.session?.unansweredSinceMillis ?? 0,
    );
    this.#idleMillis = hasOutbox || unsent > 0 ? 0 : this.#beganMillis - silentMillis;
    if (hasOutbox && this.#slot === noSlot) {
      this.#report(fabric.pendingBytes(closing.slot), "no connection slot is free");
    }
  }

  data(chunk: Uint8Array): void {
    if (this.#isLink) {
      this.#idleMillis = 0;
    }
    if (this.#state !== "ended" && this.#hasPublish?.(chunk)) {
      this.#abandon("the receiver is still publishing, and must reconnect");
      // A FIN or a close frame would wait behind the bytes that the socket has accepted.
      this.#socket.terminate();
    }
  }

  drain(): void {
    const { fabric } = this.#deps;
    const slot = this.#slot;
    while (slot !== noSlot && fabric.outboxLength(slot) > 0) {
      const length = fabric.outboxLength(slot);
      const taken = this.#socket.write(fabric.outboxBytes(slot), fabric.outboxOffset(slot), length);
      if (taken > 0) {
        fabric.took(slot, taken);
        this.#idleMillis = 0;
      }
      if (taken < length) {
        return;
      }
    }
    if (this.#state === "writing") {
      this.#state = "awaitingClose";
      this.#release();
      this.#socket.shutdown(closedReason.serverShutdown);
    }
  }

  /** A peer that has only ended its own output still gets its backlog. */
  peerEnded(): boolean {
    return this.#state === "writing";
  }

  close(): void {
    this.#end("the receiver closed the connection");
  }

  probe(nowMillis: number): void {
    this.#idleMillis += probeMillis;
    this.drain();
    const unsentBytes = this.#socket.unsentBytes?.() ?? 0;
    if (unsentBytes < this.#unsentBytes) {
      this.#idleMillis = 0;
    }
    this.#unsentBytes = unsentBytes;
    const maxIdleMillis = this.#isLink ? maxSilentLinkMillis : maxUnreadMillis;
    if (nowMillis - this.#beganMillis >= this.#deadlineMillis) {
      this.giveUp(`the write deadline of ${duration(this.#deadlineMillis)} has passed`);
    } else if (this.#idleMillis >= maxIdleMillis) {
      this.giveUp(`the receiver has read nothing for ${duration(maxIdleMillis)}`);
    }
  }

  giveUp(cause: string): void {
    this.#abandon(cause);
    this.#socket.end(closedReason.serverShutdown);
  }

  #abandon(cause: string): void {
    if (!this.#end(cause) && this.#isLink) {
      this.#deps.log.warn(`${this.#label} - The last messages were not confirmed: ${cause}`);
    }
  }

  /** Returns whether it has reported a loss. */
  #end(cause: string): boolean {
    const unsentBytes = this.#socket.unsentBytes?.() ?? 0;
    const bytes = this.#slot === noSlot ? 0 : this.#deps.fabric.pendingBytes(this.#slot);
    const isLoss = this.#state !== "ended" && bytes + unsentBytes > 0;
    if (isLoss) {
      this.#report(bytes, cause, unsentBytes);
    }
    this.#state = "ended";
    this.#release();
    this.#onEnded();
    return isLoss;
  }

  #release(): void {
    if (this.#slot !== noSlot) {
      this.#deps.fabric.closeSlot(this.#slot);
    }
    this.#slot = noSlot;
  }

  #report(bytes: number, cause: string, unsentBytes = 0): void {
    const more = unsentBytes > 0 ? `, and ${unsentBytes} more in the socket may not arrive` : "";
    this.#deps.log.warn(`${this.#label} - Discarded ${bytes} bytes of backlog${more}: ${cause}`);
  }
}

function duration(millis: number): string {
  return goDuration(millis * nanosPerMilli);
}

export class ClosingBacklogs {
  readonly #deps: ClosingBacklogsDeps;
  readonly #backlogs: Set<ClosingBacklog> = new Set();
  readonly #timer = new Timer();

  constructor(deps: ClosingBacklogsDeps) {
    this.#deps = deps;
  }

  get isEmpty(): boolean {
    return this.#backlogs.size === 0;
  }

  /**
   * Takes over the socket and the outbox of a connection whose slot is about to be closed. Returns
   * false, and changes nothing, if the peer is not known to be behind.
   */
  takeOver(closing: Closing): boolean {
    const { fabric, clock, timers } = this.#deps;
    const { socket, slot, session } = closing;
    const unsentBytes = socket.unsentBytes?.() ?? 0;
    // A proxy or the other server's system may buffer what a link has not confirmed.
    const isUnconfirmed = (session?.unansweredSinceMillis ?? null) !== null;
    if (fabric.pendingBytes(slot) + unsentBytes === 0 && !isUnconfirmed) {
      return false;
    }
    const backlog = new ClosingBacklog(this.#deps, closing, unsentBytes, () => {
      if (this.#backlogs.delete(backlog) && this.isEmpty) {
        this.#timer.stop();
      }
    });
    this.#backlogs.add(backlog);
    this.#timer.repeat(timers, probeMillis, () => {
      for (const one of this.#backlogs) {
        one.probe(clock.monotonicMillis());
      }
    });
    socket.redirect(backlog);
    backlog.drain();
    return true;
  }

  stop(): void {
    for (const backlog of this.#backlogs) {
      backlog.giveUp("the server has stopped");
    }
  }
}
