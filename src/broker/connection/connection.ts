// Manages one socket from open to close: it passes the socket's events to its input and its output,
// and decides when each of them ends. The session implements the protocol.

import { containedError } from "../../base/input-guard.ts";
import { loadKind } from "../../base/load-cause.ts";
import type { LoadMeter } from "../../base/load-meter.ts";
import type { RecentRejections, RejectionCause } from "../../base/recent-rejections.ts";
import type { Log } from "../../ports/log.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { TlsSession } from "../../ports/tls-session.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import {
  type ClosingViolation,
  causeOfViolation,
  errorLine,
  type Violation,
} from "../../protocol/violation.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { LimitedInput } from "../rate/limited-input.ts";
import type { ProtocolTrace } from "../session/protocol-trace.ts";
import type { ClosingBacklogs } from "./closing-backlogs.ts";
import type { ClosingSlots } from "./closing-slots.ts";
import { ConnectionInput, type InputDeps } from "./connection-input.ts";
import { connectionLabel } from "./connection-label.ts";
import { ConnectionLoad } from "./connection-load.ts";
import type { ConnectionOrigin } from "./connection-origin.ts";
import { ConnectionOutput, pingLength } from "./connection-output.ts";
import type { ConnectionSession, PendingHandshake } from "./connection-session.ts";
import type { DeadlineWheel, WheelItem } from "./deadline-wheel.ts";
import { FinalWrites, withoutFinalWrites } from "./final-writes.ts";
import type { FlushTarget } from "./flush-list.ts";
import {
  type LifeCycle,
  open,
  reasonAfterInput,
  recordedReason,
  toClosed,
  toEnding,
} from "./life-cycle.ts";
import type { ProxyAddress } from "./proxy-protocol.ts";
import type {
  BlockedState,
  LinkKind,
  Publisher,
  RecentReceivers,
  Speed,
  WriteLimits,
} from "./receiver.ts";
import { hasPaused } from "./stall-rule.ts";

const letterO = 0x4f;

/** The dependencies shared by all connections of a broker. */
export interface ConnectionDeps extends InputDeps {
  readonly log: Log;
  readonly load: LoadMeter;
  readonly serverId: string;
  readonly closingSlots: ClosingSlots;
  readonly closingBacklogs: ClosingBacklogs;
  readonly wheel: DeadlineWheel<Connection>;
  readonly rejections: RecentRejections;
  /**
   * Called while the slot is still open, so that its counters can be read. Returns a callback to
   * run after the slot is closed.
   */
  onClosing(connection: Connection, reason: ClosedReason): () => void;
  onSlowConsumer(connection: Connection, reason: ClosedReason): void;
}

export class Connection implements SocketHandlers, FlushTarget, Publisher, WheelItem {
  readonly cid: number;
  readonly slot: SlotIndex;
  readonly origin: ConnectionOrigin | null;
  readonly startWallMillis: number;
  readonly startMillis: number;
  /**
   * The monotonic time of the last input, or of the end of the last suspension. Keepalive measures
   * silence from here.
   */
  lastInMillis: number;
  /** The monotonic time at which more than a PING was last received or sent. */
  lastActiveMillis: number;
  /** The bytes that the socket has delivered. */
  receivedBytes = 0;
  /** Maintained by the deadline wheel. */
  dueTick = 0;
  /** Set while the socket is full. */
  blockedState: BlockedState | null = null;
  speed: Speed | null = null;
  recentReceivers: RecentReceivers | null = null;
  /** Set for a link, which has its own write limits. */
  writeLimits: WriteLimits | null = null;
  /** Replaced when the connection is upgraded to TLS. */
  socket: Socket;
  /** Null for plaintext. */
  tls: TlsSession | null;
  /** Whether INFO was sent after the TLS handshake. */
  isTlsFirst = false;
  /** The address from the PROXY protocol header. If null, the socket's address applies. */
  proxiedAddress: ProxyAddress | null = null;
  /** How often publishers had to wait for this connection. */
  stalls = 0;
  /** The last measured round trip; 0 before CONNECT. */
  roundTripMillis = 0;
  /** The monotonic time of the last PING sent; 0 if there was none. */
  pingedAtMillis = 0;
  /** The number of unanswered PINGs. */
  pingsOut = 0;
  /** Called after each part of the input has been processed. */
  afterInput: (() => void) | null = null;
  readonly #deps: ConnectionDeps;
  #session: ConnectionSession | null = null;
  #life: LifeCycle = open;
  readonly #input: ConnectionInput;
  readonly #output: ConnectionOutput;
  readonly #load: ConnectionLoad;
  /** Set until the PROXY and TLS phases are complete. */
  #handshake: PendingHandshake | null = null;

  constructor(
    deps: ConnectionDeps,
    socket: Socket,
    cid: number,
    slot: SlotIndex,
    origin: ConnectionOrigin | null = null,
  ) {
    this.#deps = deps;
    this.#output = new ConnectionOutput(this, deps);
    this.#input = new ConnectionInput(this, deps, this.#output);
    this.#load = new ConnectionLoad(this, deps.serverId);
    this.socket = socket;
    this.origin = origin;
    this.tls = origin?.tls ?? socket.tls ?? null;
    this.cid = cid;
    this.slot = slot;
    this.startWallMillis = deps.clock.wallMillis();
    this.startMillis = deps.clock.monotonicMillis();
    this.lastInMillis = this.startMillis;
    this.lastActiveMillis = this.startMillis;
  }

  /** To be called once, right after construction. */
  begin(
    session: ConnectionSession,
    handshake: PendingHandshake | null = null,
    trace: ProtocolTrace | null = null,
  ): void {
    this.#session = session;
    this.#input.decodeWith(session.decoder ?? this.#deps.fabric);
    this.#handshake = handshake;
    this.#output.trace = trace;
    if (handshake === null) {
      session.greet();
      if (this.isClosed) {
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
    return this.#life.kind === "closed";
  }

  /** Whether the peer was sent its last bytes, so that its further input is discarded. */
  get isDisconnected(): boolean {
    return this.#life.kind === "disconnected";
  }

  get linkKind(): LinkKind | null {
    const kind = this.#session?.kind;
    if (kind === "route" || kind === "gateway") {
      return "mesh";
    }
    return kind === "leafnode" ? kind : null;
  }

  get isSuspended(): boolean {
    return this.#input.isSuspended;
  }

  get session(): ConnectionSession | null {
    return this.#session;
  }

  get limited(): LimitedInput | null {
    return this.#input.limited;
  }

  /** Passes all further input through a rate limit. */
  limitBy(limited: LimitedInput): void {
    this.#input.limitBy(limited);
  }

  get lastActivityWallMillis(): number {
    return this.startWallMillis + (this.lastActiveMillis - this.startMillis);
  }

  /** The label in log messages: address, cid and the client details known to the session. */
  get label(): string {
    return connectionLabel(this, this.#session);
  }

  set trace(trace: ProtocolTrace | null) {
    this.#output.trace = trace;
  }

  // --- socket events

  data(chunk: Uint8Array): void {
    const span = this.#deps.load.sample(this.#load.inputKind, this.#load, null);
    try {
      this.#data(chunk);
    } finally {
      this.#deps.load.end(span);
    }
  }

  #data(chunk: Uint8Array): void {
    if (this.isClosed || this.isDisconnected) {
      this.limited?.discard(chunk);
      return;
    }
    const now = this.#deps.clock.monotonicMillis();
    this.receivedBytes += chunk.length;
    this.#deps.inputPauses.noteRunning(now);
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
        this.closeAfter(error);
      }
    } else {
      this.#input.receive(chunk, now);
    }
  }

  partialData(): void {
    this.lastInMillis = this.#deps.clock.monotonicMillis();
    this.lastActiveMillis = this.lastInMillis;
  }

  drain(): void {
    if (this.#output.hasFinalWrites) {
      this.#output.continueFinalWrites();
    } else if (!this.isClosed) {
      this.flush();
      this.#deps.slowConsumers.releaseReady();
    }
  }

  peerEnded(): boolean {
    return this.#endsAfterInput(closedReason.clientClosed);
  }

  /** Only the socket calls this. All other callers use `closeFor`. */
  close(error?: Error): void {
    this.#output.dropFinalWrites();
    this.#deps.lingering.forget(this.socket);
    if (this.isClosed) {
      return;
    }
    if (error !== undefined && this.kind === "websocket" && !this.#output.isEnded) {
      this.#deps.log.error(`${this.label} - read error: ${error.message}`);
    }
    const reason = error === undefined ? closedReason.clientClosed : closedReason.readError;
    this.#life = toEnding(this.#life, "socketClosed", reason);
    if (this.#endsAfterInput(reason)) {
      this.#output.end();
    } else {
      this.closeFor(reason);
    }
  }

  /**
   * Called when the socket accepts no more output. It still delivers the input that it has
   * received, and then reports its close.
   */
  writeFailed(): void {
    if (!this.#carriesMessages) {
      this.closeFor(closedReason.writeError);
    } else if (this.#life.kind === "open") {
      this.#life = toEnding(this.#life, "halfClosed", closedReason.writeError);
      this.#session?.onPeerClosed?.();
    }
  }

  /** A link sends no messages before it is registered, and must not replace a newer one later. */
  get #carriesMessages(): boolean {
    return this.#handshake === null && this.#session?.isRegistered !== false;
  }

  /** Whether the connection remains only to process its input. */
  get isEnding(): boolean {
    return reasonAfterInput(this.#life) !== null;
  }

  /** If input is waiting, postpones the close until that is processed, and returns true. */
  #endsAfterInput(reason: ClosedReason): boolean {
    if (!((this.isSuspended || this.limited?.hasBacklog) && this.#carriesMessages)) {
      return false;
    }
    if (!this.isEnding) {
      this.#life = toEnding(this.#life, "inputEnded", reason);
    }
    this.limited?.onDisconnected();
    this.#session?.onPeerClosed?.();
    return true;
  }

  // --- bytes in

  /** Stops processing input until resumeInput(), because an operation awaits a decision. */
  suspendInput(): void {
    this.#input.suspend();
  }

  /** Resumes processing input after suspendInput(). */
  resumeInput(): void {
    const span = this.#deps.load.sample(this.#load.inputKind, this.#load, null);
    try {
      this.#resumeInput();
    } finally {
      this.#deps.load.end(span);
    }
  }

  #resumeInput(): void {
    if (!this.#input.resume() || this.isClosed) {
      return;
    }
    const reason = reasonAfterInput(this.#life);
    if (reason === null) {
      this.#input.reviewPause();
    } else if (!this.#endsAfterInput(reason)) {
      this.closeFor(reason);
    }
  }

  /**
   * Continues with the backlog of a rate limit. A suspended connection does that when it is
   * resumed.
   */
  continueBacklog(): void {
    if (!this.isSuspended && !this.isClosed) {
      this.#input.suspendForBacklog();
      this.resumeInput();
    }
  }

  /** Closes the connection because its input has caused this exception. */
  closeAfter(error: unknown): void {
    this.#deps.log.error(`${this.label} - ${containedError(error)}`);
    this.closeFor(closedReason.protocolViolation);
  }

  /**
   * Ends the handshake and starts protocol processing. `rest` is input that has already arrived.
   */
  enter(rest: Uint8Array): void {
    this.#handshake = null;
    this.#session?.awaitPeer();
    if (rest.length > 0) {
      this.#input.process(rest, this.lastInMillis);
    }
  }

  // --- bytes out

  /** Appends to the outbox, which is flushed at the end of the turn. */
  write(bytes: Uint8Array): void {
    if (!this.isClosed) {
      this.#deps.fabric.write(this.slot, bytes);
      this.#deps.flushList.want();
    }
  }

  flushTouched(): void {
    // Only the periodic probe writes to a socket that has paused.
    const { blockedState } = this;
    if (blockedState === null || !hasPaused(blockedState, this.#deps.clock.monotonicMillis())) {
      this.#output.flush();
    }
  }

  flush(): void {
    this.#output.flush();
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

  // --- deadlines and closing

  /** Schedules `onDue` after this delay, replacing any earlier deadline. */
  dueAfter(millis: number): void {
    this.dueAt(this.#deps.clock.monotonicMillis() + millis);
  }

  dueAt(monotonicMillis: number): void {
    this.#deps.wheel.set(this, monotonicMillis);
  }

  onDue(nowMillis: number): void {
    if (this.#handshake !== null) {
      this.#handshake.onDue();
    } else if (!this.isClosed) {
      this.#session?.onDue(nowMillis);
    }
  }

  /** Sends the -ERR for a violation, and closes the connection if the violation requires it. */
  sendViolation(result: Violation): void {
    if ((!result.closes || result.isSent) && this.#session?.closingPacket === undefined) {
      this.write(errorLine(result));
    }
    if (result.closes) {
      this.closeFor(result.reason);
    } else {
      this.noteRejection(causeOfViolation(result));
    }
  }

  /**
   * Like `sendViolation`, but a throttled client's input that has already been read is still
   * processed, at the limited rate.
   */
  sendViolationKeepingInput(result: ClosingViolation): void {
    const isLimited = this.limited !== null;
    if (!(isLimited && this.disconnectKeepingInput(result.reason, errorLine(result)))) {
      this.sendViolation(result);
    }
  }

  /**
   * Disconnects the peer, and stays for its waiting input. If none waits, it returns false and
   * changes nothing.
   */
  disconnectKeepingInput(reason: ClosedReason, lastLine: Uint8Array | null = null): boolean {
    const stays = this.#endsAfterInput(reason);
    if (stays && this.#life.kind === "inputEnded" && !this.#output.isEnded) {
      const session = this.#session;
      const last = session?.closingPacket ? session.closingPacket(reason) : lastLine;
      if (last !== null) {
        this.write(last);
      }
      const finalBytes = this.#output.takeFinalWrites();
      this.#life = toEnding(this.#life, "disconnected", reason);
      this.#output.end();
      this.#input.readToEnd();
      this.#output.sendFinalWrites(new FinalWrites(finalBytes, reason));
    }
    return stays;
  }

  /**
   * Ends the output, and continues to process input until the peer closes the connection. Returns
   * false, and changes nothing, while the socket has not accepted all output.
   */
  halfClose(reason: ClosedReason): boolean {
    this.flush();
    if (this.#handshake !== null) {
      this.closeFor(reason);
    }
    if (this.isClosed || this.#output.isEnded || this.blockedState !== null) {
      return false;
    }
    const lastPacket = this.#session?.closingPacket?.(reason);
    if (lastPacket) {
      this.write(lastPacket);
      this.flush();
    }
    if (this.#life.kind === "open") {
      this.#life = toEnding(this.#life, "halfClosed", reason);
    }
    this.#output.end();
    this.socket.shutdown(reason);
    return true;
  }

  /**
   * Counts a rejection that leaves the connection open, or that its closed reason does not
   * identify. `account` is "" before a login.
   */
  noteRejection(
    cause: RejectionCause | null,
    account: string | undefined = this.#session?.account?.name,
  ): void {
    this.#deps.rejections.note(cause, account);
  }

  /** Whether an orderly close drops input. The reason of any other close explains the loss. */
  #dropsInput(reason: ClosedReason): boolean {
    const isOrderly =
      reason === closedReason.serverShutdown ||
      reason === closedReason.duplicateClientId ||
      (this.isEnding && this.linkKind !== null);
    const isWaiting = this.isSuspended || this.socket.hasUndelivered?.() === true;
    return isOrderly && isWaiting && this.#carriesMessages;
  }

  /**
   * Closes the connection: immediately for the rest of the server, and gracefully on the wire. Only
   * the first reason is recorded.
   */
  closeFor(given: ClosedReason): void {
    if (!this.isClosed) {
      const cause = { kind: loadKind.logins, client: this.#load, stream: null };
      this.#deps.load.charge(cause, () => this.#close(given));
      this.#load.detach();
    }
  }

  #close(given: ClosedReason): void {
    const former = this.#life;
    const reason = recordedReason(former, given);
    const deps = this.#deps;
    deps.wheel.clear(this);
    const lastPacket = this.#handshake === null ? this.#session?.closingPacket?.(reason) : null;
    if (lastPacket) {
      this.write(lastPacket);
    }
    this.#input.dropWaiting();
    if (this.#dropsInput(reason)) {
      deps.log.warn(`${this.label} - Dropped the input that was still waiting (${reason})`);
    }
    const onSlotClosed = deps.onClosing(this, reason);
    this.#life = toClosed(former);
    this.#input.close();
    this.#handshake?.end();
    this.#handshake = null;
    const ownsSocket = former.kind !== "socketClosed" && former.kind !== "disconnected";
    const isHandedOver = ownsSocket && reason === closedReason.serverShutdown && this.#handOver();
    const isMute = !ownsSocket || isHandedOver || withoutFinalWrites.has(reason);
    const finalBytes = isMute ? [] : this.#output.takeFinalWrites();
    deps.slowConsumers.onUnblocked(this);
    deps.closingSlots.close(this.slot);
    this.#session?.onClosed(reason);
    onSlotClosed();
    deps.flushList.want();
    if (!ownsSocket) {
      return;
    }
    if (withoutFinalWrites.has(reason) || (this.#output.isEnded && !isHandedOver)) {
      this.socket.end(reason);
      return;
    }
    // Keep reading: unread bytes in the kernel would turn the FIN into a reset, and the peer would
    // lose the final writes.
    this.#input.readToEnd();
    if (!isHandedOver) {
      this.#output.sendFinalWrites(new FinalWrites(finalBytes, reason));
    }
  }

  /** Returns whether the peer is behind, so that its socket stays open for its backlog. */
  #handOver(): boolean {
    this.#output.writeAvailable();
    return this.#deps.closingBacklogs.takeOver(this);
  }
}
