// Passes a connection's input to its decoder and acts on the outcomes. It stops when the session, a
// full receiver or the turn's budget requires that, and keeps the input that arrives meanwhile.

import type { JobQueue } from "../../base/scheduler.ts";
import type { Socket } from "../../ports/network.ts";
import { type Outcome, outcome } from "../../wasm/fabric.ts";
import { noSlot, type SlotIndex } from "../../wasm/fabric-handles.ts";
import type { LimitedInput } from "../rate/limited-input.ts";
import type { Router } from "../router.ts";
import { freeChunk, minFreeableBytes } from "./chunk-memory.ts";
import type { ConnectionOrigin } from "./connection-origin.ts";
import type { ConnectionOutput, OutputDeps } from "./connection-output.ts";
import {
  type ConnectionSession,
  type Decoder,
  type OpResult,
  opResult,
} from "./connection-session.ts";
import type { FlushTarget } from "./flush-list.ts";
import type { InputPauses } from "./input-pauses.ts";
import type { Publisher, PublisherKind, Receiver } from "./receiver.ts";

/**
 * After this many handoff rows from one chunk, output is flushed before the rest is processed.
 * Later flushes are rarer, because a client that sent still more has enough to do.
 */
const firstPartRows = 128;
const laterPartRows = 1024;

/**
 * Input is processed only while it is `flowing`. In every other state the socket is paused, until
 * the connection's `resumeInput` is called:
 * - `suspended`: by the session or its rate limit, when it has made a decision such as a login.
 * - `stalled`: by back-pressure, when a receiver or a stream has caught up.
 * - `paused`: by `InputPauses`, when a link has moved or the server has recovered from a freeze.
 * - `deferred`: by the scheduler in a later turn, unless another state has replaced this one.
 */
type InputState = "flowing" | "suspended" | "stalled" | "paused" | "deferred";

export interface InputDeps extends OutputDeps {
  readonly router: Router;
  readonly inputPauses: InputPauses;
  /** Shares the time of a turn among publishers whose messages cause much work. */
  readonly publishing: JobQueue;
  connectionOf(slot: SlotIndex): (Receiver & FlushTarget) | undefined;
  /** Called when a publisher is stalled. */
  onStall(): void;
}

/** The part of a connection that its input uses. */
interface Reader extends Publisher {
  readonly socket: Socket;
  readonly origin: ConnectionOrigin | null;
  readonly session: ConnectionSession | null;
  readonly isDisconnected: boolean;
  readonly afterInput: (() => void) | null;
  lastInMillis: number;
  closeAfter(error: unknown): void;
}

export class ConnectionInput {
  readonly #connection: Reader;
  readonly #deps: InputDeps;
  readonly #output: Pick<ConnectionOutput, "trace">;
  #decoder: Decoder;
  /** Set once the connection has had a rate limit, which is then also the decoder. */
  #limited: LimitedInput | null = null;
  #state: InputState = "flowing";
  /** The chunks that follow the decoder's saved input. `resume` processes them in order. */
  #waiting: Uint8Array[] | null = null;
  /** Mirrors the socket, to save calls. */
  #isSocketPaused = false;
  /** The session has returned `resumeAndReport`, so the next outcome must follow at once. */
  #mustSendViolation = false;

  constructor(connection: Reader, deps: InputDeps, output: Pick<ConnectionOutput, "trace">) {
    this.#connection = connection;
    this.#deps = deps;
    this.#output = output;
    this.#decoder = deps.fabric;
  }

  get isSuspended(): boolean {
    return this.#state !== "flowing";
  }

  get limited(): LimitedInput | null {
    return this.#limited;
  }

  decodeWith(decoder: Decoder): void {
    this.#decoder = decoder;
  }

  limitBy(limited: LimitedInput): void {
    this.#limited = limited;
    this.#decoder = limited;
  }

  receive(chunk: Uint8Array, now: number): void {
    if (this.isSuspended || this.#waitsForLink()) {
      this.#waiting ??= [];
      this.#waiting.push(chunk);
    } else {
      this.process(chunk, now);
    }
  }

  // --- transitions

  suspend(): void {
    this.#interrupt("suspended");
  }

  /** Stops in the middle of a chunk, whose rest the decoder saves. */
  #interrupt(state: "suspended" | "stalled" | "deferred"): void {
    this.#decoder.saveInput(this.#connection.slot);
    this.#state = state;
    this.reviewPause();
  }

  /** Call this only between two parts of the input, when the decoder has nothing to set aside. */
  #waitsForLink(): boolean {
    if (!this.#deps.inputPauses.mustWait(this.#connection)) {
      return false;
    }
    this.#state = "paused";
    this.reviewPause();
    return true;
  }

  /** Lets the next `resume` continue with the backlog of a rate limit. */
  suspendForBacklog(): void {
    this.#state = "suspended";
  }

  /**
   * Processes the waiting input until it ends or has to wait again. Returns false if it could not
   * begin. Otherwise the caller must review the pause, or close the connection.
   */
  resume(): boolean {
    const connection = this.#connection;
    const { clock, slowConsumers } = this.#deps;
    if (!this.isSuspended || connection.isClosed || this.#waitsForLink()) {
      return false;
    }
    this.#state = "flowing";
    connection.lastInMillis = clock.monotonicMillis();
    slowConsumers.recorder.start(connection);
    this.#run(this.#decoder.resume(connection.slot));
    while (!this.isSuspended && !connection.isClosed && this.#waiting !== null) {
      const chunk = this.#waiting.shift();
      if (chunk === undefined) {
        this.#waiting = null;
      } else {
        this.process(chunk, clock.monotonicMillis());
      }
    }
    return true;
  }

  /** Drops the waiting chunks. A rate limit counts their messages. */
  dropWaiting(): void {
    for (const chunk of this.#waiting ?? []) {
      this.#limited?.discard(chunk);
    }
    this.#waiting = null;
  }

  /** Nothing waits on a closed connection. */
  close(): void {
    this.#state = "flowing";
    this.#waiting = null;
  }

  // --- the socket

  /**
   * A socket whose output has ended is read to its end, so that the peer receives the final bytes
   * instead of a reset.
   */
  reviewPause(): void {
    const mustWait = this.isSuspended || this.#limited?.isFull === true;
    this.#setPaused(mustWait && !this.#connection.isDisconnected);
  }

  readToEnd(): void {
    this.#setPaused(false);
  }

  #setPaused(isPaused: boolean): void {
    if (this.#isSocketPaused !== isPaused) {
      this.#isSocketPaused = isPaused;
      if (isPaused) {
        this.#connection.socket.pause();
      } else {
        this.#connection.socket.resume();
      }
    }
  }

  // --- the loop

  /** Processes a chunk now. No earlier input may be waiting. */
  process(chunk: Uint8Array, now: number): void {
    this.#output.trace?.received(chunk);
    this.#deps.slowConsumers.recorder.start(this.#connection);
    const first = this.#decoder.ingest(this.#connection.slot, chunk, now);
    const ownsChunk =
      this.#connection.socket.kind === "tcp" || this.#connection.origin?.httpGateway !== undefined;
    if (ownsChunk && this.#decoder.keepsChunks !== true) {
      freeChunk(chunk, minFreeableBytes);
    }
    this.#run(first);
  }

  #run(first: Outcome): void {
    const connection = this.#connection;
    const { fabric, router, flushList, slowConsumers } = this.#deps;
    let next = first;
    let shouldContinue = true;
    let rowsToPart = firstPartRows;
    router.linkReads.note(connection.session);
    router.highBacklog = null;
    while (shouldContinue) {
      const rows = fabric.rows.count;
      // A decoder other than the fabric returns `outcome.rows` even if its publishes have already
      // been routed.
      let mayStall = rows > 0 || next === outcome.rows;
      if (rows > 0) {
        router.route();
        rowsToPart -= rows;
      }
      if (rowsToPart <= 0 && next === outcome.rows) {
        // This also sends the deliveries of consumers, which are not this connection's messages.
        slowConsumers.recorder.stop();
        flushList.flushPart();
        slowConsumers.recorder.start(connection);
        rowsToPart = laterPartRows;
      }
      shouldContinue = !connection.isClosed && next !== outcome.done && this.#actOn(next);
      if (next === outcome.op) {
        // A mapped or traced publish also produces rows, or has already routed them.
        router.route();
        mayStall = true;
      }
      if (this.#waitsForReceiver(mayStall) || (shouldContinue && this.#waitsForTurn(next))) {
        shouldContinue = false;
      }
      if (shouldContinue) {
        next = this.#decodeMore();
      }
    }
    slowConsumers.recorder.stop();
    if (this.#limited?.isFull) {
      this.reviewPause();
    }
    connection.afterInput?.();
    flushList.wantForInput();
  }

  #decodeMore(): Outcome {
    const next = this.#decoder.resume(this.#connection.slot);
    if (this.#mustSendViolation) {
      this.#mustSendViolation = false;
      this.#connection.session?.afterResume?.();
    }
    return next;
  }

  /**
   * Stalls this connection if its messages filled a receiver that no outcome reports: one that
   * routing passed them to, possibly in another account, or a link that they were forwarded to.
   */
  #waitsForReceiver(wasRouted: boolean): boolean {
    const { fabric } = this.#deps;
    const full = wasRouted ? fabric.takeStall() : noSlot;
    const fullLink = this.#connection.linkKind === null ? noSlot : fabric.takeFullLink();
    if (this.#connection.isClosed || this.isSuspended || this.#mustSendViolation) {
      return false;
    }
    return (
      (full !== noSlot && this.#waitsFor(full, "indirect")) ||
      (fullLink !== noSlot && this.#waitsFor(fullLink, "forwarded")) ||
      this.#waitsForBacklog()
    );
  }

  /**
   * Stalls this connection if its messages went to an internal subscriber that is falling behind.
   */
  #waitsForBacklog(): boolean {
    const { router, slowConsumers } = this.#deps;
    const backlog = router.highBacklog;
    if (backlog === null) {
      return false;
    }
    router.highBacklog = null;
    const isShared = this.#connection.session?.sharesReplication === true;
    const mustWait = slowConsumers.mustWaitForBacklog(backlog, this.#connection, isShared);
    if (mustWait) {
      this.#interrupt("stalled");
    }
    return mustWait;
  }

  /**
   * If the turn's budget is used up, suspends the connection so that others run before the rest of
   * its input. Returns whether it did.
   */
  #waitsForTurn(after: Outcome): boolean {
    const { publishing, flushList } = this.#deps;
    const isBehind = after === outcome.flush && flushList.isBehind;
    const isOver = isBehind || (after !== outcome.op && publishing.isSpent);
    if (isOver) {
      this.#interrupt("deferred");
      publishing.add("publisher", () => {
        if (this.#state === "deferred") {
          this.#connection.resumeInput();
        }
      });
    }
    return isOver;
  }

  /** Returns whether the rest of the input may be processed. */
  #actOn(what: Outcome): boolean {
    if (what === outcome.op) {
      const result = this.#decide();
      this.#mustSendViolation = result === opResult.resumeAndReport;
      return result !== opResult.stop && !this.#connection.isClosed;
    }
    if (what === outcome.flush) {
      this.#deps.flushList.flushFilled();
      return !this.#connection.isClosed;
    }
    const kind = this.#connection.linkKind === null ? "direct" : "indirect";
    return what !== outcome.stalled || !this.#waitsFor(this.#deps.fabric.stalledBy, kind);
  }

  /**
   * The session decodes and validates the op: CONNECT, INFO and whatever else the fabric does not
   * handle itself.
   */
  #decide(): OpResult {
    try {
      return this.#connection.session?.decide?.(this.#deps.fabric.op) ?? opResult.stop;
    } catch (error) {
      this.#connection.closeAfter(error);
      return opResult.stop;
    }
  }

  /**
   * Stalls this connection, if necessary, for a receiver that was found full. Returns whether
   * processing must stop.
   */
  #waitsFor(slot: SlotIndex, kind: PublisherKind): boolean {
    const { slowConsumers } = this.#deps;
    const receiver = this.#deps.connectionOf(slot);
    if (receiver === undefined) {
      return false;
    }
    receiver.flushTouched();
    if (this.#connection.isClosed) {
      return true;
    }
    if (!slowConsumers.mustSuspend(receiver, kind, this.#connection)) {
      return false;
    }
    this.#deps.onStall();
    this.#interrupt("stalled");
    return true;
  }
}
