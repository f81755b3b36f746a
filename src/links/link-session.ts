// What sessions with other servers have in common: lines are told apart, the other side is pinged and must say who it is in
// time, and it ends with a reason. What INFO and CONNECT mean, routes, gateways and leaf nodes know.

import type { Account } from "../accounts/account.ts";
import { byteTextAt, readableText } from "../base/byte-text.ts";
import type { Result } from "../base/result.ts";
import type { Broker } from "../broker/broker.ts";
import type { Connection } from "../broker/connection/connection.ts";
import { type ConnectionRecord, recordOf } from "../broker/connection/connection-record.ts";
import { linkSlotOptions } from "../broker/connection/slot-options.ts";
import type { WriteLimits } from "../broker/connection/slow-consumer.ts";
import type { Requester } from "../broker/imports/request-info.ts";
import { type Link, type OpResult, opResult } from "../broker/session/session.ts";
import type { TraceLimits } from "../broker/trace/message-trace.ts";
import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";
import type { Random } from "../ports/random.ts";
import { type ClosedReason, closedReason } from "../protocol/closed-reason.ts";
import { goQuote } from "../protocol/go-quote.ts";
import { redactedInput } from "../protocol/redaction.ts";
import { type ClosingViolation, violation } from "../protocol/violation.ts";
import { opKind, type PendingOp, parseError, type SlotOptions } from "../wasm/fabric.ts";
import type { LinkMessage } from "../wasm/links.ts";
import type { LinkCompression } from "./compression/link-compression.ts";
import { type LinkConnect, readLinkConnect } from "./link-connect.ts";
import { type LinkInfo, readLinkInfo } from "./link-info.ts";
import { messageOf, originOf } from "./link-message.ts";

/** The first PING measures the round trip; it is put off by up to a fifth. */
const firstPingMillis = 1000;
const spreadShare = 0.2;
/** A link that has been idle this long is probed. The accepting side waits longer, so normally only one side probes. */
const diallerProbeMillis = 1000;
const acceptorProbeMillis = 1250;
const maxAwaitedPongs = 1024;
/** Who speaks this, or later, tells what became of traced messages. */
const tracingProtocol = 3;

const pingLine: Uint8Array = new TextEncoder().encode("PING\r\n");
const pongLine: Uint8Array = new TextEncoder().encode("PONG\r\n");
const decoder: TextDecoder = new TextDecoder();
const nothing: Uint8Array = new Uint8Array(0);
const space = 0x20;
const tab = 0x09;

export interface LinkDeps {
  readonly broker: Broker;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

export interface LinkTiming {
  /** For the other side to say who it is. */
  readonly authTimeoutMillis: number;
  readonly pingIntervalMillis: number;
  readonly pingMax: number;
  /**
   * Whether an idle link is probed with a PING every second. A peer whose machine has rebooted answers with a TCP reset,
   * so the link is redialled at once. An unanswered probe never closes the link.
   */
  readonly probesIdle: boolean;
  readonly writeLimits: WriteLimits;
}

export abstract class LinkSession implements Link {
  abstract readonly kind: Link["kind"];
  /** Null while it belongs to none, or to all. */
  account: Account | null = null;
  /** The other server's, as far as it is known. */
  remoteName = "";
  /** What it understands, as it said itself. */
  protected remoteProtocol = 0;
  /** Null: its lines are never compressed. */
  compression: LinkCompression | null = null;
  readonly connection: Connection;
  /** We began it. */
  readonly isDialled: boolean;
  protected readonly deps: LinkDeps;
  readonly #timing: LinkTiming;
  #isRegistered = false;
  #nextPingMillis = 0;
  /** When the last probe was sent. */
  #probedMillis = 0;
  /** One entry for each unanswered PING, in order: what its PONG triggers. Null marks a keepalive PING. */
  readonly #awaitedPongs: ((() => void) | null)[] = [];

  constructor(deps: LinkDeps, connection: Connection, isDialled: boolean, timing: LinkTiming) {
    this.deps = deps;
    this.connection = connection;
    this.isDialled = isDialled;
    this.#timing = timing;
    connection.writeLimits = timing.writeLimits;
  }

  get takesTraces(): boolean {
    return this.remoteProtocol >= tracingProtocol;
  }

  get requester(): Requester | null {
    return null;
  }

  mayOnlyAnswer(_subject: string): boolean {
    return false;
  }

  get logSuffix(): string {
    return "";
  }

  record(): ConnectionRecord {
    const details = {
      name: this.remoteName,
      language: "",
      version: "",
      user: "",
      account: this.account?.name ?? "",
    };
    const { connection, deps } = this;
    return recordOf(connection, details, deps.broker.fabric.slotCounters(connection.slot));
  }

  /** What is sent before anything was read. */
  abstract greet(): void;
  protected abstract onInfo(info: LinkInfo): void;
  protected abstract onConnect(connect: LinkConnect): void;
  /** The text of an -ERR, without its quotes. The connection still stands. */
  protected abstract onError(text: string): void;
  /** Interest that is ours to decide, and whatever only one kind of link says, in byte text. False: it is no such line. */
  protected abstract onLine(line: string): boolean;
  /** A message that its permissions do not let the other side send; it was dropped. */
  protected onDenied(_subject: string): void {
    // Routes and gateways are not told.
  }

  /** With no more of who asks than the other side is believed. */
  protected sanitized(message: LinkMessage, _account: Account): LinkMessage {
    return message;
  }

  /** As it is published here; null is lost. */
  protected mapped(message: LinkMessage, _account: Account): LinkMessage | null {
    // The servers of a cluster map where messages come in.
    return message;
  }

  /** Where the other side may have traces sent. */
  protected mayAskFor(_subject: string): boolean {
    return true;
  }

  /** A message, or interest, of somebody who has not said yet who he is. */
  protected onEarly(): void {
    this.end(violation.unknownOperation);
  }

  awaitPeer(): void {
    this.connection.dueAfter(this.#timing.authTimeoutMillis);
  }

  /** The other side has said who it is: messages and interest pass, and it is pinged from now on. */
  protected register(account: Account | null, options: Partial<SlotOptions> = {}): void {
    const { random } = this.deps;
    this.account = account;
    this.#isRegistered = true;
    this.applySlotOptions(options);
    const spread = Math.floor(firstPingMillis * spreadShare);
    const soon = Math.min(firstPingMillis, this.#timing.pingIntervalMillis);
    const firstMillis = soon + random.below(spread);
    this.#nextPingMillis = this.deps.clock.monotonicMillis() + firstMillis;
    this.connection.dueAfter(firstMillis);
  }

  protected applySlotOptions(options: Partial<SlotOptions>): void {
    const { broker } = this.deps;
    const common = linkSlotOptions(this.account ?? broker.globalAccount);
    broker.fabric.setSlotOptions(this.connection.slot, { ...common, connected: true, ...options });
  }

  get isRegistered(): boolean {
    return this.#isRegistered;
  }

  // --- what the other side says

  decide(op: PendingOp): OpResult {
    switch (op.kind) {
      case opKind.linkLine:
        this.#take(op.bytes.subarray(op.bodyStart, op.bodyStart + op.bodyLength));
        // Somebody may have to be asked first.
        return this.connection.isHeld ? opResult.stop : opResult.resume;
      case opKind.publishDenied: {
        const { subjectStart, subjectLength } = op;
        this.onDenied(
          decoder.decode(op.bytes.subarray(subjectStart, subjectStart + subjectLength)),
        );
        return opResult.resume;
      }
      case opKind.mapped:
        this.#pass(op, false);
        return opResult.resume;
      case opKind.traced:
        this.#pass(op, true);
        return opResult.resume;
      case opKind.early:
        this.onEarly();
        return opResult.stop;
      case opKind.error:
        this.#endByError(op);
        return opResult.stop;
      default:
        this.end(violation.unknownOperation);
        return opResult.stop;
    }
  }

  #pass(op: PendingOp, isTraced: boolean): void {
    const { broker } = this.deps;
    const named = originOf(op, this.account === null);
    const account = this.account ?? broker.accountNamed(readableText(named.account));
    if (account === null) {
      return;
    }
    const advertised = messageOf(op, this.connection.slot, account.index, named.cluster);
    const message = this.sanitized(advertised, account);
    const mapped = this.mapped(message, account);
    if (isTraced) {
      broker.traces.passOn(this, { account, message, mapped }, this.#traceLimits);
    } else if (mapped !== null) {
      broker.fabric.links.publish(mapped);
    }
  }

  readonly #traceLimits: TraceLimits = {
    mayPublish: (subject) => this.mayAskFor(subject),
    refusePublish: (subject) =>
      this.log("error", `Publish Violation - Subject ${goQuote(subject)}`),
    logError: (text) => this.log("error", text),
  };

  #take(line: Uint8Array): void {
    const spaceAt = line.findIndex((byte) => byte === space || byte === tab);
    const verb = decoder.decode(spaceAt < 0 ? line : line.subarray(0, spaceAt)).toUpperCase();
    const rest = spaceAt < 0 ? nothing : line.subarray(spaceAt);
    switch (verb) {
      case "":
      case "+OK":
        return;
      case "PING":
        this.connection.write(pongLine);
        return;
      case "PONG":
        this.#onPong();
        return;
      case "INFO":
        this.#dispatch(readLinkInfo(rest), verb, (info) => this.onInfo(info));
        return;
      case "CONNECT":
        this.#dispatch(readLinkConnect(rest), verb, (said) => this.onConnect(said));
        return;
      case "-ERR":
        this.onError(decoder.decode(rest).trim().replace(/^'|'$/g, ""));
        return;
      default:
        if (!this.onLine(byteTextAt(line, 0, line.length))) {
          this.log("error", `parser ERROR, proto='${redactedInput(line)}...'`);
          this.end(violation.unknownOperation);
        }
    }
  }

  #dispatch<T>(read: Result<T, string>, what: string, handle: (value: T) => void): void {
    if (read.ok) {
      handle(read.value);
      return;
    }
    this.log("error", `Error reading ${what}: ${read.refusal}`);
    this.connection.closeFor(closedReason.protocolViolation);
  }

  #endByError(op: PendingOp): void {
    const { maxPayload, maxControlLine } = violation;
    if (op.error === parseError.payloadTooLarge) {
      this.log("error", "maximum payload exceeded");
      this.end(maxPayload);
    } else if (op.error === parseError.controlLineTooLong) {
      this.end(maxControlLine);
    } else {
      const offence = op.bytes.subarray(op.bodyStart, op.bodyStart + op.bodyLength);
      this.log("error", `parser ERROR, proto='${redactedInput(offence)}...'`);
      this.end(violation.unknownOperation);
    }
  }

  // --- keepalive

  #onPong(): void {
    const { connection, deps } = this;
    connection.pingsOut = 0;
    const onFlushed = this.#awaitedPongs.shift();
    if (onFlushed) {
      // Probes do not measure the round trip: gateway order and compression level would change too often.
      onFlushed();
      return;
    }
    if (connection.pingedAtMillis > 0) {
      connection.roundTripMillis = deps.clock.monotonicMillis() - connection.pingedAtMillis;
    }
    this.compression?.measured();
    this.onRoundTrip();
  }

  /**
   * Asked with the first INFO. Then lines are compressed, this server's own INFO was written by `tell`, and another one comes in
   * the place of the first; or the link has ended, since the other side says something unknown.
   */
  protected turnsToCompression({ compression: advertised }: LinkInfo, tell: () => void): boolean {
    const { compression } = this;
    if (compression === null || compression.agreed !== null) {
      return false;
    }
    const agreed = compression.agree(advertised, this.isDialled, tell);
    if (!agreed.ok) {
      this.log("error", agreed.refusal);
      this.endWith(agreed.refusal, closedReason.protocolViolation);
    }
    return !agreed.ok || agreed.value;
  }

  /** The round trip was measured. */
  protected onRoundTrip(): void {
    // Nobody needs it here.
  }

  ping(): void {
    this.connection.pingedAtMillis = this.deps.clock.monotonicMillis();
    this.connection.pingsOut += 1;
    this.#awaitedPongs.push(null);
    this.connection.write(pingLine);
  }

  /** Calls back when the peer has processed everything written so far; at once if too many PINGs are unanswered. */
  flush(onFlushed: () => void): void {
    if (this.#awaitedPongs.length >= maxAwaitedPongs) {
      onFlushed();
      return;
    }
    this.#awaitedPongs.push(onFlushed);
    this.connection.write(pingLine);
  }

  protected get sendsProbes(): boolean {
    return true;
  }

  /** Makes the peer's system reset the connection if it no longer knows it. One probe in flight is enough: TCP resends it. */
  probe(): void {
    this.#probedMillis = this.deps.clock.monotonicMillis();
    if (this.#awaitedPongs.length === 0) {
      this.flush(() => undefined);
    }
  }

  onDue(nowMillis: number): void {
    const { connection } = this;
    const { pingMax, pingIntervalMillis, probesIdle } = this.#timing;
    if (!this.#isRegistered) {
      this.onLate();
      return;
    }
    if (nowMillis >= this.#nextPingMillis) {
      if (connection.pingsOut + 1 > pingMax) {
        this.log("debug", "Stale Client Connection - Closing");
        this.end(violation.staleConnection);
        return;
      }
      this.ping();
      this.#nextPingMillis = nowMillis + pingIntervalMillis;
    }
    const probeMillis =
      probesIdle && this.sendsProbes ? this.#probeIfIdle(nowMillis) : Number.POSITIVE_INFINITY;
    connection.dueAfter(Math.max(1, Math.min(this.#nextPingMillis, probeMillis) - nowMillis));
  }

  /** Returns when the next probe is due. */
  #probeIfIdle(nowMillis: number): number {
    const idleMillis = this.isDialled ? diallerProbeMillis : acceptorProbeMillis;
    const dueMillis = Math.max(this.connection.lastInMillis, this.#probedMillis) + idleMillis;
    if (nowMillis < dueMillis) {
      return dueMillis;
    }
    this.probe();
    return nowMillis + idleMillis;
  }

  /** The other side has not said in time who it is. */
  protected onLate(): void {
    this.end(violation.authenticationTimeout);
  }

  // --- the end

  /** Tells why, and closes. */
  end(advertised: ClosingViolation): void {
    this.connection.sendViolation(advertised);
  }

  /** The same with words of its own. */
  endWith(text: string, reason: ClosedReason): void {
    this.end({ text, closes: true, isSent: true, reason });
  }

  abstract onClosed(reason: ClosedReason): void;

  protected log(level: "error" | "warn" | "notice" | "debug", text: string): void {
    this.deps.log[level](`${this.connection.label} - ${text}`);
  }
}
