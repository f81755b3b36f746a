// Sits between a rate-limited connection and its decoder. It reads ahead into a backlog, and passes
// on whole frames: in order while the limits allow, and otherwise those that may overtake the
// waiting messages. See docs/decisions/0057-rate-limits-read-ahead.md.

import type { Account } from "../../accounts/account.ts";
import { Timer } from "../../base/timer.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { type Outcome, outcome } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import { freeChunk } from "../connection/chunk-memory.ts";
import type { Decoder, MeteredDecoder, Metering } from "../connection/connection-session.ts";
import { ClientFraming, partsOfPublish, publishesIn } from "./client-framing.ts";
import { ControlCredit, type ControlCreditDeps } from "./control-credit.ts";
import { FrameSplitter } from "./frame-splitter.ts";
import type { Framing } from "./framing.ts";
import { type BacklogTotal, InputBacklog, type Lane, type Span } from "./input-backlog.ts";
import { LatePublishes, type LatePublishesDeps } from "./late-publishes.ts";
import type { LimitedClient, LimitedConnection } from "./limited-client.ts";
import { OpenDeliveries, type OpenDeliveriesDeps } from "./open-deliveries.ts";
import type { RateBudget, RateBudgetDeps } from "./rate-budget.ts";
import { Throttle, type ThrottleDeps } from "./throttle.ts";

/** The drops of an open connection are reported together after this time. */
const dropReportMillis = 1000;
const never: number = Number.POSITIVE_INFINITY;

export interface LimitedInputDeps
  extends ThrottleDeps,
    LatePublishesDeps,
    ControlCreditDeps,
    OpenDeliveriesDeps,
    RateBudgetDeps {
  readonly total: BacklogTotal;
  onDisconnected(input: LimitedInput, cid: number): void;
  onDropped(connection: LimitedConnection, messages: number, cause: string): void;
}

export class LimitedInput implements Decoder, LimitedClient {
  readonly keepsChunks = true;
  readonly connection: LimitedConnection;
  readonly throttle: Throttle;
  /** Null for an MQTT client, whose messages are not redelivered while it is connected. */
  readonly deliveries: OpenDeliveries | null;
  account: Account;
  /** Identifies the user within the account. */
  user = "";
  clientId: string | null = null;
  isDisconnected = false;
  /** The socket must not be read. */
  isFull = false;
  readonly #deps: LimitedInputDeps;
  readonly #decoder: MeteredDecoder;
  readonly #framing: Framing;
  readonly #splitter: FrameSplitter;
  readonly #backlog: InputBacklog;
  readonly #credit: ControlCredit;
  readonly #late: LatePublishes;
  /**
   * - `direct`: the decoder gets all input, until it stops before a publish.
   * - `decoding`: the decoder has frames that it has not finished.
   * - `failing`: the same for an invalid frame.
   */
  #state: "direct" | "idle" | "decoding" | "failing" | "closed" = "direct";
  #hasSuspended = false;
  /** The input before this offset has had to wait. */
  #waitedOffset = 0;
  readonly #timer = new Timer();
  #timerMillis: number = never;
  #heartbeatMillis: number = never;
  #unreportedDrops = 0;
  /** No message is admitted before the backlog of `#former` is published. */
  #former: LimitedInput | null = null;
  #follower: LimitedInput | null = null;

  constructor(
    deps: LimitedInputDeps,
    connection: LimitedConnection,
    account: Account,
    { decoder, framing }: Metering,
  ) {
    this.#deps = deps;
    this.connection = connection;
    this.account = account;
    this.#decoder = decoder;
    this.#framing = framing;
    this.throttle = new Throttle(deps, () => this.#continue());
    this.#splitter = new FrameSplitter(framing);
    this.#backlog = new InputBacklog(deps.total, framing);
    this.#credit = new ControlCredit(deps, this);
    this.#late = new LatePublishes(deps, this, this.#backlog, framing);
    this.deliveries = framing instanceof ClientFraming ? new OpenDeliveries(deps, this) : null;
    this.deliveries?.scanner.skip(deps.fabric.pendingBytes(connection.slot));
    decoder.beginMetering(connection.slot);
  }

  get hasBacklog(): boolean {
    return this.#backlog.bytes > 0 || this.#state === "decoding";
  }

  get backlogBytes(): number {
    return this.#backlog.bytes;
  }

  setLogin(account: Account, user: string, tenant: BacklogTotal): void {
    this.#backlog.setTenant(tenant);
    if (account !== this.account) {
      this.#leaveAccount();
    }
    this.account = account;
    this.throttle.account = account.name;
    this.user = user;
  }

  #leaveAccount(): void {
    this.#late.linked.clear();
    this.deliveries?.clear();
  }

  setBudgets(budgets: readonly RateBudget[]): void {
    if (this.throttle.setBudgets(budgets)) {
      this.#continueLater();
    }
  }

  follow(former: LimitedInput): void {
    this.#former = former;
    former.#follower = this;
  }

  /**
   * Charges a message that is not a frame of the input. If it has to wait, suspends the connection
   * instead and returns true.
   */
  suspendsFor(bytes: number): boolean {
    this.#hasSuspended = !this.throttle.admit(bytes);
    if (this.#hasSuspended) {
      this.connection.suspendInput();
    } else {
      this.throttle.charge(1, bytes);
    }
    return this.#hasSuspended;
  }

  // --- decoding

  ingest(slot: SlotIndex, chunk: Uint8Array, nowMillis: number): Outcome {
    if (this.#state === "direct") {
      return this.#after(this.#decoder.ingest(slot, chunk, nowMillis));
    }
    this.#add(chunk, nowMillis);
    return this.#step(nowMillis);
  }

  resume(slot: SlotIndex): Outcome {
    return this.#state === "idle"
      ? this.#step(this.#deps.clock.monotonicMillis())
      : this.#after(this.#decoder.resume(slot));
  }

  saveInput(slot: SlotIndex): void {
    if (this.#state !== "idle") {
      this.#decoder.saveInput(slot);
    }
  }

  /**
   * Returning `rows` lets the connection route messages, and check its receivers and its time,
   * before the next step.
   */
  #after(result: Outcome): Outcome {
    const { connection } = this;
    if (result === outcome.beforePublish) {
      this.#state = "idle";
      this.#add(this.#decoder.takeInput(connection.slot), this.#deps.clock.monotonicMillis());
      return outcome.rows;
    }
    if (result !== outcome.done || connection.isSuspended) {
      return result;
    }
    if (this.#state === "failing") {
      connection.closeFor(closedReason.protocolViolation);
    } else if (this.#state === "decoding") {
      this.#state = "idle";
      return outcome.rows;
    }
    return result;
  }

  #add(chunk: Uint8Array, nowMillis: number): void {
    const backlog = this.#backlog;
    const { uploads } = this.#late;
    const mustWait = backlog.bytes > 0;
    this.#splitter.split(chunk, (kind, view, messages, size) => {
      const offset = backlog.endOffset;
      // A small part of a buffer would keep all of it in memory.
      const bytes =
        mustWait && 2 * view.length < view.buffer.byteLength ? new Uint8Array(view) : view;
      const sinceMillis =
        kind === "upload" || kind === "request"
          ? uploads.sentAtMillis(offset, nowMillis, mustWait)
          : nowMillis;
      if (kind === "purge") {
        uploads.onPurge(partsOfPublish(bytes), backlog.uploads.first !== null);
      }
      backlog.add({ kind, bytes, offset, messages, size, sinceMillis, next: null });
    });
  }

  #step(nowMillis: number): Outcome {
    const { connection } = this;
    let span = this.#takeOvertaking(nowMillis);
    if (span === null && this.#late.step(nowMillis)) {
      return outcome.rows;
    }
    span ??= this.#take(this.#backlog.oldest);
    if (span === null) {
      this.#waitedOffset = this.#backlog.endOffset;
      span = this.#takeOvertaking(nowMillis);
    }
    if (span === null) {
      this.#reviewReading(nowMillis);
      this.#setTimer(nowMillis);
      return outcome.done;
    }
    if (span.kind === "request") {
      this.#late.onAdmitted(span, nowMillis);
    } else if (span.kind === "control" || span.kind === "countedControl") {
      this.deliveries?.onAcknowledged(publishesIn(span.bytes, this.#framing));
    }
    this.#state = span.kind === "invalid" ? "failing" : "decoding";
    const result = this.#decoder.ingest(connection.slot, span.bytes, nowMillis);
    if (connection.kind === "tcp" && this.#decoder.keepsChunks !== true) {
      freeChunk(span.bytes);
    }
    return this.#after(result);
  }

  /**
   * A pull needs the subscription to its inbox, and a PONG confirms the subscriptions, so neither
   * overtakes a command.
   */
  #takeOvertaking(nowMillis: number): Span | null {
    const { urgent, commands, pings } = this.#backlog;
    const control =
      urgent.offset < this.#waitedOffset
        ? this.#take(commands.offset < urgent.offset ? commands : urgent)
        : null;
    const lane = commands.offset < pings.offset ? commands : pings;
    const isDue =
      this.throttle.isLimited &&
      lane.offset < this.#waitedOffset &&
      lane.sinceMillis + this.#framing.commandWaitMillis <= nowMillis;
    return control ?? (isDue ? this.#take(lane) : null);
  }

  /** Removes and charges as many of the lane's first frames as the limits allow. */
  #take(lane: Lane): Span | null {
    const { throttle } = this;
    const { first } = lane;
    if (first === null || (first.messages > 0 && this.#former !== null)) {
      return null;
    }
    if (first.messages === 0 || !throttle.isLimited) {
      return this.#backlog.take(lane);
    }
    const free = first.kind === "control" || first.kind === "pull" ? this.#credit.take(first) : 0;
    if (free > 0) {
      return this.#backlog.take(lane, free);
    }
    this.#framing.read(first.bytes, 0);
    if (!throttle.admit(this.#framing.size)) {
      return null;
    }
    const span = this.#backlog.take(lane, throttle.grantedMessages, throttle.grantedBytes);
    throttle.charge(span.messages, span.size);
    return span;
  }

  // --- waiting

  #reviewReading(nowMillis: number): void {
    const { isFull, endOffset } = this.#backlog;
    if (isFull !== this.isFull) {
      this.isFull = isFull;
      if (isFull) {
        this.#late.uploads.onPaused(endOffset, nowMillis);
      } else {
        this.#late.uploads.onResumed(nowMillis);
      }
    }
    if (isFull) {
      this.deliveries?.onPaused();
    }
    const isDue = nowMillis >= this.#heartbeatMillis;
    if (isDue || (isFull && this.#heartbeatMillis === never)) {
      const { heartbeat } = this.#framing;
      this.#heartbeatMillis = isFull ? nowMillis + (heartbeat?.intervalMillis ?? never) : never;
      if (isDue && heartbeat !== null) {
        this.connection.write(heartbeat.bytes);
      }
    }
  }

  #setTimer(nowMillis: number): void {
    const { commands, pings } = this.#backlog;
    const commandMillis = this.throttle.isLimited
      ? Math.min(commands.sinceMillis, pings.sinceMillis) + this.#framing.commandWaitMillis
      : never;
    this.#wakeAt(Math.min(commandMillis, this.#late.dueMillis, this.#heartbeatMillis), nowMillis);
  }

  #wakeAt(dueMillis: number, nowMillis: number): void {
    if (dueMillis >= this.#timerMillis) {
      return;
    }
    this.#timerMillis = dueMillis;
    this.#timer.start(this.#deps.timers, Math.max(1, Math.ceil(dueMillis - nowMillis)), () => {
      this.#timerMillis = never;
      this.#reportDrops(this.isDisconnected ? "Client Disconnected" : "Upload Abandoned");
      this.#continueLater();
    });
  }

  /** The caller may be in the middle of a reload, or of another connection's input. */
  #continueLater(): void {
    if (this.#state !== "closed") {
      this.#deps.publishing.add("publisher", () => this.#continue());
    }
  }

  #continue(): void {
    const { connection } = this;
    // The peer may not have been silent while the server did not read.
    connection.lastInMillis = this.#deps.clock.monotonicMillis();
    if (this.#hasSuspended) {
      connection.resumeInput();
    } else if (this.#state === "idle") {
      connection.continueBacklog();
    }
  }

  // --- closing

  /**
   * A connection that has not published yet is only suspended briefly, for example by its login.
   */
  onDisconnected(): void {
    if (!this.isDisconnected && this.hasBacklog) {
      this.isDisconnected = true;
      this.#deps.onDisconnected(this, this.connection.cid);
    }
  }

  /** Counts the messages in input that is no longer accepted. */
  discard(chunk: Uint8Array): void {
    if (this.#state !== "direct" && this.#state !== "closed") {
      this.#splitter.split(chunk, (_kind, _bytes, messages) => this.countDropped(messages));
    }
  }

  countDropped(messages: number): void {
    const nowMillis = this.#deps.clock.monotonicMillis();
    this.#unreportedDrops += messages;
    this.#wakeAt(messages > 0 ? nowMillis + dropReportMillis : never, nowMillis);
  }

  #reportDrops(cause: string): void {
    if (this.#unreportedDrops > 0) {
      this.#deps.onDropped(this.connection, this.#unreportedDrops, cause);
      this.#unreportedDrops = 0;
    }
  }

  close(reason: ClosedReason): void {
    this.#state = "closed";
    this.isFull = false;
    this.#timer.stop();
    this.#unreportedDrops += this.#backlog.messages;
    this.#reportDrops(reason);
    this.#backlog.clear();
    this.#leaveAccount();
    if (this.#former !== null) {
      this.#former.#follower = this.#follower;
    }
    if (this.#follower !== null) {
      this.#follower.#former = this.#former;
      this.#follower.#continueLater();
    }
    this.#former = null;
    this.#follower = null;
  }
}
