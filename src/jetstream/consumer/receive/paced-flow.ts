// Implements flow control for the consumer of a mirror or source on another Midge server. It sends
// its messages in parts, each followed by an ordinary flow control request, and has as many parts
// in flight as the shared window allows.

import type { ConsumerCore } from "../consumer-core.ts";
import { OneShotTimer } from "../one-shot-timer.ts";
import type { FlowControl, FlowOwner } from "./flow-control.ts";
import type { Part, SharedWindow, WindowUser } from "./shared-window.ts";

/** The limit on the unanswered requests of one consumer. */
const maxUnansweredParts = 256;
/**
 * A consumer that waits for its turn sends only one in this many heartbeats, because many of them
 * would fill a thin line.
 */
const waitingHeartbeats = 3;
/**
 * The pause between two parts of a window. Compression and TLS deliver parts together if they were
 * written together. They would then be confirmed and replaced together, and the line would be idle
 * for a round trip each time.
 */
const partGapMillis = 1;

export class PacedFlow implements FlowControl, WindowUser, Disposable {
  /** The ID of the reading server. */
  readonly #reader: string;
  readonly #core: ConsumerCore;
  readonly #owner: FlowOwner;
  readonly #window: SharedWindow;
  readonly #gapTimer: OneShotTimer;
  /** Oldest first. */
  readonly #parts: { readonly subject: string; readonly part: Part }[] = [];
  /** The sum of `#parts`. */
  #unconfirmedBytes = 0;
  /** The part that has no request yet. */
  #openBytes = 0;
  #startedMillis = 0;
  #hasTurn = false;
  /** The consumer has caught up, so its next message need not wait for a turn. */
  #isDry = false;
  /**
   * Parts were in flight when the reader disappeared. If they are lost, it would discard everything
   * that follows.
   */
  #isInterrupted = false;
  #skippedHeartbeats = 0;

  constructor(core: ConsumerCore, owner: FlowOwner, reader: string) {
    this.#reader = reader;
    this.#core = core;
    this.#owner = owner;
    this.#gapTimer = new OneShotTimer(core.deps);
    this.#window = core.deps.windows.join(core.accountClient, reader, this);
  }

  get isOpen(): boolean {
    const window = this.#window;
    if (this.#hasTurn) {
      return true;
    }
    const isFull =
      this.#unconfirmedBytes >= window.bytes || this.#parts.length >= maxUnansweredParts;
    if (isFull || this.#isInterrupted) {
      return false;
    }
    if (window.hasSpace && (this.#isDry || (window.waiting.size === 0 && window.sender === null))) {
      return true;
    }
    window.waiting.add(this);
    return false;
  }

  get allowanceBytes(): number {
    return this.#window.partBytes - this.#openBytes;
  }

  get unanswered(): string {
    return this.#parts[0]?.subject ?? "";
  }

  /** Whether a message of this size may be on the line for a noticeable time. */
  isLong(bytes: number): boolean {
    return bytes > this.#window.partBytes;
  }

  takeTurn(): void {
    this.#hasTurn = true;
    this.#occupy();
    this.#owner.wantPump();
  }

  sent(bytes: number): void {
    if (this.#openBytes === 0) {
      this.#startedMillis = this.#core.now;
    }
    this.#openBytes += bytes;
    this.#skippedHeartbeats = 0;
    if (this.allowanceBytes <= 0 || this.#owner.needsAcks) {
      this.#isDry = false;
      this.#hasTurn = false;
      this.request();
      this.#occupy();
    }
  }

  ranDry(): void {
    this.#isDry = true;
    this.#endTurn();
  }

  /**
   * Keeps the other consumers waiting, but only briefly, because this one may be paused or waiting
   * for its storage.
   */
  #occupy(): void {
    this.#window.sender = this;
    this.#gapTimer.after(partGapMillis, () => this.#release());
  }

  #release(): void {
    if (this.#window.sender === this) {
      this.#window.sender = null;
    }
    this.#window.passTurn();
  }

  #endTurn(): void {
    this.#hasTurn = false;
    this.#gapTimer.stop();
    this.#release();
  }

  request(): void {
    const part = this.#window.addPart(this.#openBytes, this.#startedMillis, this.#core.now);
    this.#unconfirmedBytes += part.bytes;
    this.#openBytes = 0;
    this.#parts.push({ subject: this.#owner.sendRequest(), part });
  }

  /** A response also confirms the earlier parts. */
  answered(subject: string, arrivedMillis: number | null): boolean {
    const count = this.#parts.findIndex((sent) => sent.subject === subject) + 1;
    const confirmed = this.#parts.splice(0, count);
    const last = confirmed.at(-1);
    if (last === undefined) {
      return false;
    }
    this.#unconfirmedBytes -= confirmed.reduce((sum, { part }) => sum + part.bytes, 0);
    this.#isInterrupted = false;
    const { now, deps } = this.#core;
    if (this.#window.confirm(last.part, arrivedMillis, now, deps.clock.wallMillis())) {
      this.request();
    }
    this.#window.passTurn();
    return true;
  }

  /**
   * Called when a heartbeat is due. A consumer that only waits for others sends a request instead,
   * whose response frees the window even if their readers are stuck. Returns whether the heartbeat
   * is replaced.
   */
  replacesHeartbeat(): boolean {
    if (this.#parts.length > 0 || !this.#window.waiting.has(this)) {
      return false;
    }
    this.#skippedHeartbeats += 1;
    if (this.#skippedHeartbeats % waitingHeartbeats === 0) {
      this.request();
    }
    this.#window.passTurn();
    return true;
  }

  /** Called when the deliver subject has lost its subscriber. */
  interrupt(): void {
    this.#isInterrupted = this.#parts.length > 0;
    this.#window.waiting.delete(this);
    this.#endTurn();
  }

  [Symbol.dispose](): void {
    this.interrupt();
    this.#core.deps.windows.leave(this.#core.accountClient, this.#reader, this);
  }
}
