// LinkSession is the base of all server links: it dispatches protocol lines, enforces the
// authentication deadline, pings the peer and closes the link. The route, gateway and leaf node
// sessions interpret INFO and CONNECT.

import type { Account } from "../accounts/account.ts";
import { utf8Text } from "../base/bytes.ts";
import type { Result } from "../base/result.ts";
import { textAt, textOfBytes } from "../base/text.ts";
import type { Broker } from "../broker/broker.ts";
import type { Connection } from "../broker/connection/connection.ts";
import { type ConnectionRecord, recordOf } from "../broker/connection/connection-record.ts";
import { type OpResult, opResult } from "../broker/connection/connection-session.ts";
import type { WriteLimits } from "../broker/connection/receiver.ts";
import { linkSlotOptions } from "../broker/connection/slot-options.ts";
import type { Requester } from "../broker/imports/request-info.ts";
import type { Link } from "../broker/session/session.ts";
import type { TraceLimits } from "../broker/trace/message-trace.ts";
import { goQuote } from "../formats/go-quote.ts";
import type { Host } from "../ports/host.ts";
import type { Log } from "../ports/log.ts";
import { accountOfField } from "../protocol/account-field.ts";
import { type ClosedReason, closedReason } from "../protocol/closed-reason.ts";
import { redactedInput } from "../protocol/redaction.ts";
import { type LinkInfo, linkInfoLine, readLinkInfo } from "../protocol/server-info.ts";
import { type ClosingViolation, violation } from "../protocol/violation.ts";
import type { SlotCounters, SlotOptions } from "../wasm/fabric.ts";
import type { AccountIndex, SlotIndex } from "../wasm/fabric-handles.ts";
import type { LinkMessage } from "../wasm/fabric-links.ts";
import { opKind, type PendingOp, parseError } from "../wasm/fabric-ops.ts";
import { AwaitedPongs, type OnPong } from "./awaited-pongs.ts";
import type { LinkCompression } from "./compression/link-compression.ts";
import { isHeartbeatTraffic } from "./heartbeat-traffic.ts";
import { type LinkConnect, readLinkConnect } from "./link-connect.ts";
import { PeerLiveness } from "./peer-liveness.ts";

/** The first PING measures the round-trip time. It is delayed at random by up to a fifth. */
const firstPingMillis = 1000;
const spreadShare = 0.2;
/**
 * A link is probed this long after the last PING or PONG sent on it. The accepting side waits
 * longer, so normally only one side probes.
 */
const diallerProbeMillis = 1000;
const acceptorProbeMillis = 1250;
/**
 * The side that only answers probes sends one too after this much output, because only a PING shows
 * its backlog.
 */
const bulkBytes = 64 * 1024;
/**
 * Input counts as flowing for this long after its last byte, which covers a few retransmissions.
 */
const maxInputGapMillis = 3000;
/**
 * A link that this server has suspended keeps probing for this long. After that, the peer's write
 * deadline can end a circular wait.
 */
const maxSuspendedProbingMillis = 5000;
/** A burst has ended when no input has arrived for this long. */
const burstGapMillis = 250;
/** A burst postpones a probe by at most this long, because only a PING shows a link's backlog. */
const maxProbeDelayMillis = 5000;
/** Servers with this protocol version or later report message traces. */
const tracingProtocol = 3;

const pingLine: Uint8Array = new TextEncoder().encode("PING\r\n");
const pongLine: Uint8Array = new TextEncoder().encode("PONG\r\n");
const moveLine: Uint8Array = new TextEncoder().encode("MOVE\r\n");
const syncLine: Uint8Array = new TextEncoder().encode("SYNC\r\n");
const syncedLine: Uint8Array = new TextEncoder().encode("SYNCED\r\n");
const nothing: Uint8Array = new Uint8Array(0);
const space = 0x20;
const tab = 0x09;

export interface LinkDeps extends Pick<Host, "clock" | "random"> {
  readonly broker: Broker;
  readonly log: Log;
}

export interface LinkTiming {
  /** The time that the peer has to identify itself. */
  readonly authTimeoutMillis: number;
  readonly pingIntervalMillis: number;
  readonly pingMax: number;
  /**
   * Whether the link is probed with a PING every second even if it is idle. A peer whose machine
   * has rebooted answers with a TCP reset, so the link is redialled at once. An unanswered probe
   * never closes the link.
   */
  readonly probesIdle: boolean;
  readonly writeLimits: WriteLimits;
}

export type MoveStep = "leaving" | "arrived";

interface NamedOrigin {
  /** "" when the link belongs to one account. */
  readonly account: string;
  /** The cluster of the leaf node where the message originated, or "". */
  readonly cluster: string;
}

const whitespace = /[ \t]+/;

export abstract class LinkSession implements Link {
  abstract readonly kind: Link["kind"];
  /** Null if the link has no account yet, or carries all accounts. */
  account: Account | null = null;
  /** The other server's name, or "" until it is known. */
  remoteName = "";
  /** The ID in the other server's first INFO, or "" if it has sent none. */
  remoteId = "";
  /** The protocol version that the peer advertised. */
  protected remoteProtocol = 0;
  /** Null if this link is never compressed. */
  compression: LinkCompression | null = null;
  /** Both ends announced `midge_moves`. */
  isMovable = false;
  /** A MOVE was sent or received. */
  isMoving = false;
  movesStreams = false;
  /** Called on a dialled link when the peer is about to stop, and another server can replace it. */
  onMove: (() => void) | null = null;
  #onSynced: (() => void) | null = null;
  readonly connection: Connection;
  /** Whether this server opened the connection. */
  readonly isDialled: boolean;
  protected readonly deps: LinkDeps;
  readonly #timing: LinkTiming;
  #isRegistered = false;
  #nextPingMillis = 0;
  /** When the last probe was due, or the last PING or PONG was sent. */
  #probedMillis = 0;
  /** Since when a burst has postponed the probe that is due. */
  #postponedMillis: number | null = null;
  /** The bytes that had been sent at the peer's last probe. */
  #probedOutBytes = 0;
  /** The counters when a probe of this route was last due. */
  #checkedCounters: SlotCounters | null = null;
  /** Since when PINGs have been unanswered without interruption. */
  #askedMillis = 0;
  #hasMeasured = false;
  /** Null until the peer is identified. */
  #liveness: PeerLiveness | null = null;
  readonly #awaitedPongs: AwaitedPongs = new AwaitedPongs();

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

  mayOnlyRespond(_subject: string): boolean {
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

  /** Sends whatever precedes the peer's first input. */
  abstract greet(): void;
  protected abstract onInfo(info: LinkInfo): void;
  protected abstract onConnect(connect: LinkConnect): void;
  /** Receives the text of an -ERR, without its quotes. The connection is still open. */
  protected abstract onError(text: string): void;
  /**
   * Handles interest that the fabric left undecided and lines specific to one kind of link. Returns
   * false for an unknown line.
   */
  protected abstract onLine(line: string): boolean;
  /** Called for a message that was dropped because the peer may not send it. */
  protected onDenied(_subject: string): void {
    // Routes and gateways drop it silently.
  }

  /**
   * Decides on a message that the fabric has selected for inspection or tracing. Returns null if it
   * is denied.
   */
  protected inspected(message: LinkMessage, _account: Account): LinkMessage | null {
    return message;
  }

  /** Removes any claims about the requester that the peer is not trusted to make. */
  protected sanitized(message: LinkMessage, _account: Account): LinkMessage {
    return message;
  }

  /** Applies local mappings. Returns null if the message is dropped. */
  protected mapped(message: LinkMessage, _account: Account): LinkMessage | null {
    // In a cluster, mappings are applied by the server where the message entered.
    return message;
  }

  /** Whether the peer may use this subject as a trace destination. */
  protected mayAskFor(_subject: string): boolean {
    return true;
  }

  /** Called for a message or interest from a peer that has not identified itself yet. */
  protected onEarly(): void {
    this.end(violation.unknownOperation);
  }

  awaitPeer(): void {
    this.startLoginDeadline(this.#timing.authTimeoutMillis);
  }

  protected startLoginDeadline(millis: number): void {
    this.connection.dueAfter(millis);
  }

  /**
   * Call this once the peer is identified. From then on messages and interest flow, and the peer is
   * pinged.
   */
  protected register(account: Account | null, options: Partial<SlotOptions> = {}): void {
    const { random } = this.deps;
    this.account = account;
    this.#isRegistered = true;
    this.applySlotOptions(options);
    this.#liveness ??= this.livenessOfPeer();
    this.#liveness.add(this.connection, this.remoteName);
    const spread = Math.floor(firstPingMillis * spreadShare);
    const soon = Math.min(firstPingMillis, this.#timing.pingIntervalMillis);
    const firstMillis = soon + random.below(spread);
    this.#nextPingMillis = this.deps.clock.monotonicMillis() + firstMillis;
    this.connection.dueAfter(firstMillis);
  }

  /** Links to the same server may share one. */
  protected livenessOfPeer(): PeerLiveness {
    return new PeerLiveness(this.deps.broker.silentPeers);
  }

  protected applySlotOptions(options: Partial<SlotOptions>): void {
    const { broker } = this.deps;
    const common = linkSlotOptions(this.account ?? broker.globalAccount);
    broker.fabric.setSlotOptions(this.connection.slot, { ...common, connected: true, ...options });
  }

  get isRegistered(): boolean {
    return this.#isRegistered;
  }

  // --- input from the peer

  decide(op: PendingOp): OpResult {
    switch (op.kind) {
      case opKind.linkLine:
        this.#take(op.bytes.subarray(op.bodyStart, op.bodyStart + op.bodyLength));
        // The line may have started an asynchronous check, which suspends the connection.
        return this.connection.isSuspended ? opResult.stop : opResult.resume;
      case opKind.publishDenied: {
        const { subjectStart, subjectLength } = op;
        this.onDenied(utf8Text(op.bytes.subarray(subjectStart, subjectStart + subjectLength)));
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
        this.#closeWithProtocolError(op);
        return opResult.stop;
      default:
        this.end(violation.unknownOperation);
        return opResult.stop;
    }
  }

  #pass(op: PendingOp, isTraced: boolean): void {
    const { broker } = this.deps;
    const named = originOf(op, this.account === null);
    const account = this.account ?? broker.accountNamed(accountOfField(named.account));
    if (account === null) {
      return;
    }
    const advertised = messageOf(op, this.connection.slot, account.index, named.cluster);
    const permitted = isTraced ? this.inspected(advertised, account) : advertised;
    if (permitted === null) {
      return;
    }
    const message = this.sanitized(permitted, account);
    const mapped = this.mapped(message, account);
    const { guard } = broker.imports.services;
    const origin = this.connection.slot;
    if (mapped !== null && guard?.applies(origin, mapped.subject, mapped.headers)) {
      const from = { account, subject: message.subject };
      if (!guard.permits({ ...mapped, origin, from, to: { account, subject: mapped.subject } })) {
        return;
      }
    }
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
    const verb = utf8Text(spaceAt < 0 ? line : line.subarray(0, spaceAt)).toUpperCase();
    const rest = spaceAt < 0 ? nothing : line.subarray(spaceAt);
    switch (verb) {
      case "":
      case "+OK":
        return;
      case "PING":
        this.#onPing();
        return;
      case "PONG":
        this.#onPong();
        return;
      case "INFO":
        this.#dispatch(readLinkInfo(rest), verb, (info) => this.onInfo(info));
        return;
      case "CONNECT":
        this.#dispatch(readLinkConnect(rest), verb, (connect) => this.onConnect(connect));
        return;
      case "-ERR":
        this.onError(utf8Text(rest).trim().replace(/^'|'$/g, ""));
        return;
      default:
        if (!(this.#takeMoveLine(verb) || this.onLine(textOfBytes(line)))) {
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

  #closeWithProtocolError(op: PendingOp): void {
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

  // --- moving to another server

  /** Whether the peer closes this connection together with another one. */
  get followsPartner(): boolean {
    return false;
  }

  get waitsForMoves(): boolean {
    return false;
  }

  /**
   * Whether a move can be hidden from the servers that learn this link's subscription interest.
   * Routes are never paused.
   */
  get keepsInterestInMove(): boolean {
    return true;
  }

  /** Whether the next link can carry what this server sends during a move. */
  get keepsMessagesInMove(): boolean {
    return true;
  }

  /**
   * Called on the dialling side: on the old link when a move begins, and on the next one when it
   * has exchanged its interest.
   */
  protected onMoveStep(_step: MoveStep): void {
    // Only leaf node links act on it.
  }

  /**
   * Asks the dialling side to pause its clients until it has a link to another server, or a hub to
   * prefer other queue members.
   */
  announceMove(): void {
    this.isMoving = true;
    this.connection.write(moveLine);
  }

  /**
   * Calls back when both ends have the other's initial interest. If the peer does not support SYNC,
   * it waits for a PONG instead.
   */
  exchangeInterest(onExchanged: () => void): void {
    const { connection, deps } = this;
    const onSynced = (): void => {
      this.#onSynced = null;
      onExchanged();
      this.onMoveStep("arrived");
    };
    this.#onSynced = onSynced;
    // The waits that follow the end of the old link depend on the distance.
    this.#sendPing(this.#measure);
    deps.broker.interests.whenAdvertised(connection.slot, () =>
      this.isMovable ? connection.write(syncLine) : this.flush(onSynced),
    );
  }

  protected get isExchangingInterest(): boolean {
    return this.#onSynced !== null;
  }

  #takeMoveLine(verb: string): boolean {
    const { connection, deps } = this;
    if (!(this.isMovable && this.#isRegistered)) {
      return false;
    }
    if (verb === "MOVE") {
      if (!this.isMoving) {
        this.onMoveStep("leaving");
      }
      this.isMoving = true;
      if (this.isDialled) {
        this.onMove?.();
      } else {
        deps.broker.fabric.setAvoided(connection.slot, true);
      }
    } else if (verb === "SYNC") {
      deps.broker.interests.whenAdvertised(connection.slot, () => connection.write(syncedLine));
    } else if (verb === "SYNCED") {
      this.#onSynced?.();
    } else {
      return false;
    }
    return true;
  }

  // --- keepalive

  #onPing(): void {
    const { connection, deps } = this;
    const now = deps.clock.monotonicMillis();
    const isProbe = now - this.#probedMillis >= diallerProbeMillis / 2;
    this.#probedMillis = now;
    this.#postponedMillis = null;
    connection.write(pongLine);
    deps.broker.slowConsumers.onPeerReading(connection);
    if (isProbe && this.#isRegistered && !connection.isClosed) {
      const { outBytes } = deps.broker.fabric.slotCounters(connection.slot);
      if (outBytes - this.#probedOutBytes >= bulkBytes) {
        this.#sendPing(null);
      }
      this.#probedOutBytes = outBytes;
    }
  }

  #onPong(): void {
    const { connection, deps } = this;
    connection.pingsOut = 0;
    this.#liveness?.onPong(deps.clock.monotonicMillis());
    deps.broker.slowConsumers.onPeerReading(connection);
    this.#awaitedPongs.answer();
  }

  /**
   * Probes do not measure the round trip: gateway order and compression level would change too
   * often.
   */
  readonly #measure: OnPong = (sentMillis) => {
    const spansOutage = this.#liveness !== null && sentMillis <= this.#liveness.silentMillis;
    if (!(spansOutage && this.#hasMeasured)) {
      this.#hasMeasured = true;
      this.connection.roundTripMillis = this.deps.clock.monotonicMillis() - sentMillis;
    }
    this.compression?.measured();
    this.onRoundTrip();
  };

  get backlogMillis(): number {
    const { isSuspended, lastInMillis } = this.connection;
    const now = this.deps.clock.monotonicMillis();
    const isFlowing = isSuspended || now - lastInMillis <= maxInputGapMillis;
    return isFlowing ? now - (this.#awaitedPongs.oldestMillis ?? now) : 0;
  }

  /**
   * Whether the PONG of the last keepalive PING may be queued after input that is arriving, or that
   * this server is not reading.
   */
  protected get hasInputSincePing(): boolean {
    const { isSuspended, lastInMillis, pingedAtMillis } = this.connection;
    return isSuspended || lastInMillis > pingedAtMillis;
  }

  /**
   * Negotiates compression from the first INFO. True means that the caller must ignore this INFO:
   * either compression has started, `sendInfo` has written this server's INFO and the peer will
   * send another, or the link was closed because of an unknown mode.
   */
  protected turnsToCompression(
    { compression: advertised }: LinkInfo,
    sendInfo: () => void,
  ): boolean {
    const { compression } = this;
    if (compression === null || compression.agreed !== null) {
      return false;
    }
    const agreed = compression.agree(advertised, this.isDialled, sendInfo);
    if (!agreed.ok) {
      this.log("error", agreed.refusal);
      this.endWith(agreed.refusal, closedReason.protocolViolation);
    } else if (agreed.value) {
      // The negotiation takes a round trip of its own, once per connection.
      this.awaitPeer();
    }
    return !agreed.ok || agreed.value;
  }

  /** Called after the round-trip time was measured. */
  protected onRoundTrip(): void {
    // The base class has no use for it.
  }

  sendInfo(info: LinkInfo): void {
    this.connection.write(linkInfoLine(info));
  }

  ping(): void {
    this.connection.pingedAtMillis = this.deps.clock.monotonicMillis();
    this.connection.pingsOut += 1;
    this.#sendPing(this.#measure);
  }

  #sendPing(onPong: OnPong | null): void {
    this.#probedMillis = this.deps.clock.monotonicMillis();
    this.#postponedMillis = null;
    if (this.#awaitedPongs.oldestMillis === null) {
      this.#askedMillis = this.#probedMillis;
    }
    this.#awaitedPongs.add(this.#probedMillis, onPong);
    this.connection.write(pingLine);
  }

  /**
   * Calls back when the peer has processed everything written so far; at once if too many PINGs are
   * unanswered.
   */
  flush(onFlushed: () => void): void {
    if (this.#awaitedPongs.isFull) {
      onFlushed();
      return;
    }
    this.#sendPing(onFlushed);
  }

  get unansweredSinceMillis(): number | null {
    return this.#awaitedPongs.oldestMillis;
  }

  protected get sendsProbes(): boolean {
    return true;
  }

  /**
   * Makes the peer's system reset the connection if it no longer knows it. One probe in flight is
   * enough for that: TCP resends it. More are sent while input arrives, to show that this server is
   * alive to a peer whose own PINGs wait behind a backlog.
   */
  probe(): void {
    const { isSuspended, lastInMillis } = this.connection;
    const now = this.deps.clock.monotonicMillis();
    const isReading =
      lastInMillis > (isSuspended ? now - maxSuspendedProbingMillis : this.#probedMillis);
    this.#probedMillis = now;
    if (isReading || this.#awaitedPongs.oldestMillis === null) {
      this.#sendPing(null);
    }
  }

  probeIfQuiet(): boolean {
    const isQuiet = this.#liveness?.hasHeardRecently(this.deps.clock.monotonicMillis()) === false;
    if (isQuiet && this.#awaitedPongs.oldestMillis === null) {
      this.probe();
    }
    return isQuiet;
  }

  onDue(nowMillis: number): void {
    const { connection } = this;
    const { pingMax, pingIntervalMillis } = this.#timing;
    if (!this.#isRegistered) {
      this.onLate();
      return;
    }
    if (nowMillis >= this.#nextPingMillis) {
      if (this.hasInputSincePing) {
        connection.pingsOut = 0;
      }
      if (connection.pingsOut + 1 > pingMax) {
        this.log("debug", "Stale Client Connection - Closing");
        this.end(violation.staleConnection);
        return;
      }
      if (connection.isSuspended) {
        // The peer's own PINGs are not answered now, so it needs other input in each interval.
        this.probe();
      } else {
        this.ping();
      }
      this.#nextPingMillis = nowMillis + pingIntervalMillis;
    }
    let dueMillis = Math.min(this.#nextPingMillis, this.#probeIfDue(nowMillis));
    if (this.#liveness !== null && this.#awaitedPongs.oldestMillis !== null) {
      dueMillis = Math.min(
        dueMillis,
        this.#liveness.check(connection, this.#askedMillis, nowMillis),
      );
    }
    if (!connection.isClosed) {
      connection.dueAt(Math.max(nowMillis + 1, dueMillis));
    }
  }

  /**
   * A link that carries messages is probed, unless they are heartbeats. Returns when the next probe
   * may be due.
   */
  #probeIfDue(nowMillis: number): number {
    const pauseMillis = this.isDialled ? diallerProbeMillis : acceptorProbeMillis;
    const dueMillis = this.#probedMillis + pauseMillis;
    if (nowMillis < dueMillis) {
      return dueMillis;
    }
    const isUsed =
      this.connection.isSuspended || this.connection.lastActiveMillis > this.#probedMillis;
    if (isUsed || (this.#timing.probesIdle && this.sendsProbes)) {
      const provenMillis = this.#provenAliveUntil(isUsed);
      if (nowMillis < provenMillis) {
        return provenMillis;
      }
      if (this.#waitsForBurst(nowMillis)) {
        return nowMillis + burstGapMillis;
      }
      this.probe();
      return nowMillis + pauseMillis;
    }
    // All unused links are checked in one wake-up.
    return (Math.floor(nowMillis / diallerProbeMillis) + 1) * diallerProbeMillis;
  }

  /** Whether the other server keeps this link open until its last messages are read. */
  protected get drainsBeforeStop(): boolean {
    return this.isMovable;
  }

  /**
   * A stopping nats-server closes its socket while the system still sends the end of a burst. A
   * probe would cause a reset, which discards that end.
   */
  #waitsForBurst(nowMillis: number): boolean {
    const { isSuspended, socket, lastInMillis } = this.connection;
    const isInBurst =
      !this.drainsBeforeStop &&
      (isSuspended || socket.hasUndelivered?.() || nowMillis - lastInMillis < burstGapMillis);
    const sinceMillis = this.#postponedMillis ?? nowMillis;
    const mustWait = isInBurst && nowMillis - sinceMillis < maxProbeDelayMillis;
    this.#postponedMillis = mustWait ? sinceMillis : null;
    return mustWait;
  }

  /**
   * Until when heartbeats replace the probes of this link. An unused route relies on those of
   * another route to the same server.
   */
  #provenAliveUntil(isUsed: boolean): number {
    const { connection } = this;
    const liveness = this.#liveness;
    if (this.kind !== "route" || liveness === null || connection.isSuspended) {
      return 0;
    }
    if (isUsed) {
      const before = this.#checkedCounters;
      const counters = this.deps.broker.fabric.slotCounters(connection.slot);
      this.#checkedCounters = counters;
      if (before === null || !isHeartbeatTraffic(before, counters)) {
        return 0;
      }
      liveness.heartbeatLink = connection;
    }
    return liveness.provenAliveUntilMillis;
  }

  /** Called if the peer has not identified itself in time. */
  protected onLate(): void {
    // The input is suspended while this server checks the credentials.
    const { loginUnavailable, authenticationTimeout } = violation;
    this.end(this.connection.isSuspended ? loginUnavailable : authenticationTimeout);
  }

  // --- closing

  /** Sends the error to the peer and closes. */
  end(advertised: ClosingViolation): void {
    this.connection.sendViolation(advertised);
  }

  /** Like `end`, with a custom error text. */
  endWith(text: string, reason: ClosedReason): void {
    this.end({ text, closes: true, isSent: true, reason });
  }

  /** Messages for a queue group must go to the members that can still receive them. */
  onPeerClosed(): void {
    this.deps.broker.fabric.setAvoided(this.connection.slot, true);
  }

  abstract onClosed(reason: ClosedReason): void;

  log(level: "error" | "warn" | "notice" | "debug", text: string): void {
    this.deps.log[level](`${this.connection.label} - ${text}`);
  }
}

/** Parses the fields of a link message that precede the subject. */
function originOf(op: PendingOp, namesAccount: boolean): NamedOrigin {
  const words = wordsAt(op, op.sidStart, op.sidLength);
  const account = namesAccount ? (words.pop() ?? "") : "";
  return { account, cluster: words[0] ?? "" };
}

/**
 * Extracts a link message that the fabric passed to TypeScript, so that it can be published again.
 * The result does not refer to the bytes of `op`.
 */
function messageOf(
  op: PendingOp,
  link: SlotIndex,
  account: AccountIndex,
  cluster: string,
): LinkMessage {
  const bodyStart = op.headerStart + op.headerLength;
  return {
    link,
    account,
    cluster,
    subject: textAt(op.bytes, op.subjectStart, op.subjectLength),
    reply: textAt(op.bytes, op.replyStart, op.replyLength),
    queues: wordsAt(op, op.queueStart, op.queueLength),
    headers: op.bytes.slice(op.headerStart, bodyStart),
    body: op.bytes.slice(bodyStart, op.headerStart + op.bodyLength),
  };
}

function wordsAt({ bytes }: PendingOp, start: number, length: number): string[] {
  return textAt(bytes, start, length)
    .split(whitespace)
    .filter((word) => word !== "");
}

/**
 * Calls back when all of the links have answered a PING, or at once if there are none. Each leaves
 * the result when it has.
 */
export function flushAll(
  links: readonly Pick<LinkSession, "flush">[],
  onFlushed?: () => void,
): ReadonlySet<unknown> {
  const awaited = new Set(links);
  if (links.length === 0) {
    onFlushed?.();
  }
  for (const link of [...awaited]) {
    link.flush(() => awaited.delete(link) && awaited.size === 0 && onFlushed?.());
  }
  return awaited;
}

export function maxRoundTripOf(...groups: Iterable<LinkSession>[]): number {
  const links = groups.flatMap((group) => [...group]);
  return links.reduce((max, { connection }) => Math.max(max, connection.roundTripMillis), 0);
}
