// One socket from open to closed: bytes in through the fabric, bytes out of its outbox, holding, draining and the last
// words. It knows no protocol beyond the outcomes of the fabric; its session does.

import { containedError } from "../../base/input-guard.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { TlsSession } from "../../ports/tls.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { errorLine, type Violation } from "../../protocol/violation.ts";
import { noSlot, type Outcome, outcome, type SlotIndex } from "../../wasm/fabric.ts";
import type { ProtocolTrace } from "../session/protocol-trace.ts";
import { type OpResult, opResult, type Session } from "../session/session.ts";
import { giveBack } from "./chunk-memory.ts";
import type { ConnectionDeps } from "./connection-deps.ts";
import { connectionLabel } from "./connection-label.ts";
import type { ConnectionOrigin } from "./connection-origin.ts";
import type { WheelItem } from "./deadline-wheel.ts";
import type { Decoder } from "./decoder.ts";
import { FinalWrites, takeFinalWrites, withoutFinalWrites } from "./final-writes.ts";
import type { FlushTarget } from "./flush-list.ts";
import type { ConnectionHandshake } from "./handshake.ts";
import type { ProxyAddress } from "./proxy-protocol.ts";
import type { BlockedState, Receiver, Waiter, WriteLimits } from "./slow-consumer.ts";

/** A chunk not longer than a PING keeps a connection from being pinged but is not activity; a PONG is neither. */
const pingLength = 6;
const letterO = 0x4f;

/** So many rows from one chunk are worth a flush before the rest of it is taken; who sent still more has enough to do. */
const firstPartRows = 128;
const laterPartRows = 1024;

export class Connection implements SocketHandlers, FlushTarget, Receiver, Waiter, WheelItem {
  readonly cid: number;
  readonly slot: SlotIndex;
  readonly cameBy: ConnectionOrigin | null;
  readonly startWallMillis: number;
  readonly startMillis: number;
  /** When bytes last came, of the monotonic clock: silence is measured from here. */
  lastInMillis: number;
  /** When it last said or was told more than a PING. */
  lastActiveMillis: number;
  /** For the wheel. */
  dueTick = 0;
  /** While the socket is full. */
  blockedState: BlockedState | null = null;
  /** Of a link that has its own. */
  writeLimits: WriteLimits | null = null;
  /** Another one when it turns to TLS. */
  socket: Socket;
  /** Null: it speaks in clear. */
  tls: TlsSession | null;
  /** The client was greeted behind the handshake. */
  isTlsFirst = false;
  /** As a proxy told it; null is the socket's own. */
  proxiedAddress: ProxyAddress | null = null;
  /** How often publishers had to wait for this connection. */
  stalls = 0;
  /** The last measured round trip; 0 before CONNECT. */
  roundTripMillis = 0;
  /** When the last PING was sent, of the monotonic clock; 0 is never. */
  pingedAtMillis = 0;
  /** PINGs that were not answered yet. */
  pingsOut = 0;
  readonly #deps: ConnectionDeps;
  #decoder: Decoder;
  #session: Session | null = null;
  /** Bytes stand in the slot, or wait here, until goOn(). */
  #isHeld = false;
  #isPutOff = false;
  #isPaused = false;
  #isClosed = false;
  #isGone = false;
  #mustSendViolation = false;
  #waiting: Uint8Array[] | null = null;
  #finalWrites: FinalWrites | null = null;
  #trace: ProtocolTrace | null = null;
  /** Until the client has entered. */
  #handshake: ConnectionHandshake | null = null;

  constructor(
    deps: ConnectionDeps,
    socket: Socket,
    cid: number,
    slot: SlotIndex,
    cameBy: ConnectionOrigin | null = null,
  ) {
    this.#deps = deps;
    this.socket = socket;
    this.#decoder = deps.fabric;
    this.cameBy = cameBy;
    this.tls = cameBy?.tls ?? socket.tls ?? null;
    this.cid = cid;
    this.slot = slot;
    this.startWallMillis = deps.clock.wallMillis();
    this.startMillis = deps.clock.monotonicMillis();
    this.lastInMillis = this.startMillis;
    this.lastActiveMillis = this.startMillis;
  }

  /** To be called once, right after construction. */
  begin(
    session: Session,
    handshake: ConnectionHandshake | null = null,
    trace: ProtocolTrace | null = null,
  ): void {
    this.#session = session;
    this.#decoder = session.decoder ?? this.#deps.fabric;
    this.#handshake = handshake;
    this.#trace = trace;
    if (handshake === null) {
      session.greet();
      if (this.#isClosed) {
        return;
      }
      session.awaitPeer();
    } else {
      handshake.begin();
    }
    this.#deps.flushList.want();
  }

  get host(): string {
    return this.proxiedAddress?.host ?? this.socket.remoteAddress;
  }

  get port(): number {
    return this.proxiedAddress?.port ?? this.socket.remotePort;
  }

  get kind(): Socket["kind"] {
    return this.socket.kind;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get isHeld(): boolean {
    return this.#isHeld;
  }

  get lastActivityWallMillis(): number {
    return this.startWallMillis + (this.lastActiveMillis - this.startMillis);
  }

  /** As log lines name it: address, cid and what the session knows of the client. */
  get label(): string {
    return connectionLabel(this, this.#session);
  }

  set trace(trace: ProtocolTrace | null) {
    this.#trace = trace;
  }

  // --- what the socket tells

  data(chunk: Uint8Array): void {
    if (this.#isClosed) {
      return;
    }
    const now = this.#deps.clock.monotonicMillis();
    if (chunk.length !== pingLength || chunk[1] !== letterO) {
      this.lastInMillis = now;
    }
    if (chunk.length > pingLength) {
      this.lastActiveMillis = now;
    }
    if (this.#handshake !== null) {
      try {
        this.#handshake.data(chunk);
      } catch (error) {
        this.#closeAfter(error);
      }
    } else if (this.#isHeld) {
      this.#waiting ??= [];
      this.#waiting.push(chunk);
    } else {
      this.#receive(chunk, now);
    }
  }

  drain(): void {
    if (this.#finalWrites !== null) {
      this.#sendFinalWrites(this.#finalWrites);
    } else if (!this.#isClosed) {
      this.flush();
      this.#deps.slowConsumers.releaseReady();
    }
  }

  /** For the socket alone; everybody else calls closeFor. */
  close(error?: Error): void {
    this.#isGone = true;
    this.#finalWrites = null;
    this.#deps.lingering.forget(this.socket);
    if (error !== undefined && this.kind === "websocket" && !this.#isClosed) {
      this.#deps.log.error(`${this.label} - read error: ${error.message}`);
    }
    this.closeFor(error === undefined ? closedReason.clientClosed : closedReason.readError);
  }

  // --- bytes in

  /** Takes no more bytes until goOn(): an op of this connection waits for a decision, or its receiver for room. */
  hold(): void {
    this.#decoder.hold(this.slot);
    this.#isHeld = true;
    this.#setPaused(true);
  }

  /** Goes on behind what held it. */
  goOn(): void {
    if (!this.#isHeld || this.#isClosed) {
      return;
    }
    this.#isHeld = false;
    this.#isPutOff = false;
    this.#run(this.#decoder.resume(this.slot));
    while (!this.#isHeld && !this.#isClosed && this.#waiting !== null) {
      const chunk = this.#waiting.shift();
      if (this.#waiting.length === 0) {
        this.#waiting = null;
      }
      if (chunk !== undefined) {
        this.#receive(chunk, this.#deps.clock.monotonicMillis());
      }
    }
    if (!this.#isHeld && !this.#isClosed) {
      this.#setPaused(false);
    }
  }

  #receive(chunk: Uint8Array, now: number): void {
    this.#trace?.received(chunk);
    const first = this.#decoder.ingest(this.slot, chunk, now);
    if (this.socket.kind === "tcp" && this.#decoder.keepsChunks !== true) {
      giveBack(chunk);
    }
    this.#run(first);
  }

  #run(first: Outcome): void {
    const { fabric, router, flushList } = this.#deps;
    let next = first;
    let goesOn = true;
    let rowsToPart = firstPartRows;
    router.linkReads.note(this.#session);
    while (goesOn) {
      const rows = fabric.rows.count;
      // Another decoder than the fabric says so when what it published is routed already.
      let mayStall = rows > 0 || next === outcome.rows;
      if (rows > 0) {
        router.route();
        rowsToPart -= rows;
      }
      if (rowsToPart <= 0 && next === outcome.rows) {
        flushList.flushPart();
        rowsToPart = laterPartRows;
      }
      goesOn = !this.#isClosed && next !== outcome.done && this.#actOn(next);
      if (next === outcome.op) {
        // A mapped or traced publish leaves rows as well, or has routed them.
        router.route();
        mayStall = true;
      }
      if ((mayStall && this.#waitsForRouted()) || (goesOn && this.#waitsForTurn(next))) {
        goesOn = false;
      }
      if (goesOn) {
        next = this.#decoder.resume(this.slot);
        if (this.#mustSendViolation) {
          this.#mustSendViolation = false;
          this.#session?.afterResume?.();
        }
      }
    }
    flushList.want();
  }

  /** Rows of this connection went on to others, perhaps into other accounts: it waits for who is full there too. */
  #waitsForRouted(): boolean {
    const full = this.#deps.fabric.takeStall();
    const mayWait = full !== noSlot && !this.#isClosed && !this.#isHeld && !this.#mustSendViolation;
    return mayWait && this.#waitsFor(full);
  }

  /** Whether the messages so far made work for the whole turn: others have theirs before the rest is taken. */
  #waitsForTurn(after: Outcome): boolean {
    const { publishing, flushList } = this.#deps;
    const isBehind = after === outcome.flush && flushList.isBehind;
    const isOver = isBehind || (after !== outcome.op && publishing.isSpent);
    if (isOver) {
      this.hold();
      this.#isPutOff = true;
      publishing.add(() => this.#isPutOff && this.goOn());
    }
    return isOver;
  }

  /** Whether the rest of the bytes may be taken. */
  #actOn(what: Outcome): boolean {
    if (what === outcome.op) {
      const result = this.#decide();
      this.#mustSendViolation = result === opResult.resumeAndReport;
      return result !== opResult.stop && !this.#isClosed;
    }
    if (what === outcome.flush) {
      this.#deps.flushList.flushFilled();
      return !this.#isClosed;
    }
    return what !== outcome.stalled || !this.#waitsFor(this.#deps.fabric.stalledBy);
  }

  /** The session decodes and validates the op: CONNECT, INFO and whatever else the fabric does not handle itself. */
  #decide(): OpResult {
    try {
      return this.#session?.decide?.(this.#deps.fabric.op) ?? opResult.stop;
    } catch (error) {
      this.#closeAfter(error);
      return opResult.stop;
    }
  }

  #closeAfter(error: unknown): void {
    this.#deps.log.error(`${this.label} - ${containedError(error)}`);
    this.closeFor(closedReason.protocolViolation);
  }

  /** Whether this connection now waits for that receiver, which was found full. */
  #waitsFor(slot: SlotIndex): boolean {
    const { slowConsumers } = this.#deps;
    const receiver = this.#deps.connectionOf(slot);
    if (receiver === undefined) {
      return false;
    }
    receiver.flush();
    if (this.#isClosed) {
      return true;
    }
    if (!slowConsumers.mustWait(receiver)) {
      return false;
    }
    receiver.stalls += 1;
    this.#deps.onStall();
    this.hold();
    slowConsumers.addWaiter(receiver, this);
    return true;
  }

  #setPaused(isPaused: boolean): void {
    if (this.#isPaused !== isPaused) {
      this.#isPaused = isPaused;
      isPaused ? this.socket.pause() : this.socket.resume();
    }
  }

  /** What the client says counts from now on; `rest` it said already. */
  enter(rest: Uint8Array): void {
    this.#handshake = null;
    this.#session?.awaitPeer();
    if (rest.length > 0) {
      this.#receive(rest, this.lastInMillis);
    }
  }

  // --- bytes out

  /** Behind all that waits; leaves with the flush at the end of the turn. */
  write(bytes: Uint8Array): void {
    if (!this.#isClosed) {
      this.#deps.fabric.write(this.slot, bytes);
      this.#deps.flushList.want();
    }
  }

  flushTouched(): void {
    if (
      this.blockedState === null ||
      !this.#deps.slowConsumers.isLeftAlone(this, this.blockedState)
    ) {
      this.flush();
    }
  }

  flush(): void {
    const { fabric, slowConsumers, flushList } = this.#deps;
    while (!this.#isClosed) {
      const waiting = fabric.outboxLength(this.slot);
      if (waiting === 0) {
        break;
      }
      const length = flushList.shareOf(this, waiting);
      if (length === 0) {
        slowConsumers.onPutOff(this);
        return;
      }
      const taken = this.#writeBlock(length);
      if (taken < 0) {
        this.closeFor(closedReason.writeError);
        return;
      }
      if (taken > 0) {
        fabric.took(this.slot, taken);
        flushList.wrote(taken);
        if (this.blockedState !== null) {
          slowConsumers.onProgress(this, this.blockedState, taken);
        }
      }
      if (taken < length) {
        slowConsumers.onShortWrite(this);
        return;
      }
    }
    if (this.blockedState !== null) {
      slowConsumers.onUnblocked(this);
    }
  }

  /** Gives the count taken, -1 when the socket is closed. */
  #writeBlock(length: number): number {
    const { fabric } = this.#deps;
    const bytes = fabric.outboxBytes(this.slot);
    const offset = fabric.outboxOffset(this.slot);
    const taken = this.socket.write(bytes, offset, length);
    if (taken > 0 && this.#trace !== null) {
      this.#trace.sent(bytes.subarray(offset, offset + taken));
    }
    if (taken > pingLength) {
      this.lastActiveMillis = this.#deps.clock.monotonicMillis();
    }
    return taken;
  }

  overflowed(): void {
    this.#deps.onSlowConsumer(this, closedReason.slowConsumerPendingBytes);
    this.closeFor(closedReason.slowConsumerPendingBytes);
  }

  missedDeadline(): void {
    this.#deps.onSlowConsumer(this, closedReason.slowConsumerWriteDeadline);
    this.closeFor(closedReason.slowConsumerWriteDeadline);
  }

  reportMissedDeadline(): void {
    this.#deps.onSlowConsumer(this, closedReason.slowConsumerWriteDeadline);
  }

  // --- the end

  /** The session is asked what to do after so long; a later call replaces an earlier one. */
  dueAfter(millis: number): void {
    this.#deps.wheel.set(this, this.#deps.clock.monotonicMillis() + millis);
  }

  onDue(nowMillis: number): void {
    if (this.#handshake !== null) {
      this.#handshake.onDue();
    } else if (!this.#isClosed) {
      this.#session?.onDue(nowMillis);
    }
  }

  /** Tells the client of its violation, and closes if the violation does. */
  sendViolation(result: Violation): void {
    if (!result.closes || result.isSent) {
      this.write(errorLine(result));
    }
    if (result.closes) {
      this.closeFor(result.reason);
    }
  }

  /** Ends the connection: at once for all who ask, and gently on the wire. The first reason counts. */
  closeFor(reason: ClosedReason): void {
    if (this.#isClosed) {
      return;
    }
    const deps = this.#deps;
    deps.wheel.clear(this);
    const onSlotClosed = deps.onClosing(this, reason);
    this.#isClosed = true;
    this.#isHeld = false;
    this.#waiting = null;
    this.#handshake?.end();
    this.#handshake = null;
    const isMute = this.#isGone || withoutFinalWrites.has(reason);
    const finalBytes = isMute ? [] : this.#takeFinalWrites();
    deps.slowConsumers.onUnblocked(this);
    deps.closingSlots.close(this.slot);
    this.#session?.onClosed(reason);
    onSlotClosed();
    deps.flushList.want();
    if (this.#isGone) {
      return;
    }
    if (withoutFinalWrites.has(reason)) {
      this.#isGone = true;
      this.socket.end(reason);
      return;
    }
    // Unread bytes in the kernel would turn our FIN into a reset, and the last words would be lost.
    this.#setPaused(false);
    this.#sendFinalWrites(new FinalWrites(finalBytes, reason));
  }

  /** What the socket does not take, since the slot will be gone. */
  #takeFinalWrites(): Uint8Array[] {
    const write = (length: number): number => this.#writeBlock(length);
    return takeFinalWrites(this.#deps.fabric, this.slot, this.blockedState !== null, write);
  }

  #sendFinalWrites(finalWrites: FinalWrites): void {
    if (finalWrites.write(this.socket)) {
      this.#finalWrites = null;
      this.#deps.lingering.finish(this.socket, finalWrites.reason);
    } else if (this.#finalWrites === null) {
      this.#finalWrites = finalWrites;
      this.#deps.lingering.giveUpLater(this.socket);
    }
  }
}
