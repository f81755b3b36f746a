// LinkSession is the base of all server links: it dispatches protocol lines, enforces the
// authentication deadline and closes the link. The route, gateway and leaf node sessions interpret
// INFO and CONNECT.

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
import type { SlotOptions } from "../wasm/fabric.ts";
import type { AccountIndex, SlotIndex } from "../wasm/fabric-handles.ts";
import type { LinkMessage } from "../wasm/fabric-links.ts";
import { opKind, type PendingOp, parseError } from "../wasm/fabric-ops.ts";
import type { LinkCompression } from "./compression/link-compression.ts";
import { type LinkConnect, readLinkConnect } from "./link-connect.ts";
import { LinkKeepalive, type PingTiming } from "./link-keepalive.ts";
import { PeerLiveness } from "./peer-liveness.ts";

/** Servers with this protocol version or later report message traces. */
const tracingProtocol = 3;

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

export interface LinkTiming extends PingTiming {
  /** The time that the peer has to identify itself. */
  readonly authTimeoutMillis: number;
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
  readonly #keepalive: LinkKeepalive;

  constructor(deps: LinkDeps, connection: Connection, isDialled: boolean, timing: LinkTiming) {
    this.deps = deps;
    this.connection = connection;
    this.isDialled = isDialled;
    this.#timing = timing;
    connection.writeLimits = timing.writeLimits;
    this.#keepalive = new LinkKeepalive(deps, timing, {
      connection,
      isDialled,
      isRoute: (): boolean => this.kind === "route",
      sendsProbes: (): boolean => this.sendsProbes,
      drainsBeforeStop: (): boolean => this.drainsBeforeStop,
      onRoundTrip: (): void => {
        this.compression?.measured();
        this.onRoundTrip();
      },
      onStale: (): void => {
        this.log("debug", "Stale Client Connection - Closing");
        this.end(violation.staleConnection);
      },
    });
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
    this.account = account;
    this.#isRegistered = true;
    this.applySlotOptions(options);
    const liveness = this.#keepalive.liveness ?? this.livenessOfPeer();
    liveness.add(this.connection, this.remoteName);
    this.#keepalive.start(liveness);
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
        this.#keepalive.onPing();
        return;
      case "PONG":
        this.#keepalive.onPong();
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
    this.#keepalive.measure();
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

  // --- the handshake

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

  sendInfo(info: LinkInfo): void {
    this.connection.write(linkInfoLine(info));
  }

  // --- PINGs, which LinkKeepalive implements

  ping(): void {
    this.#keepalive.ping();
  }

  probe(): void {
    this.#keepalive.probe();
  }

  probeIfQuiet(): boolean {
    const { liveness } = this.#keepalive;
    const isQuiet = liveness?.hasHeardRecently(this.deps.clock.monotonicMillis()) === false;
    if (isQuiet && this.unansweredSinceMillis === null) {
      this.probe();
    }
    return isQuiet;
  }

  flush(onFlushed: () => void): void {
    this.#keepalive.flush(onFlushed);
  }

  get backlogMillis(): number {
    return this.#keepalive.backlogMillis;
  }

  get unansweredSinceMillis(): number | null {
    return this.#keepalive.unansweredSinceMillis;
  }

  protected get hasInputSincePing(): boolean {
    return this.#keepalive.hasInputSincePing;
  }

  protected get sendsProbes(): boolean {
    return true;
  }

  /** Whether the other server keeps this link open until its last messages are read. */
  protected get drainsBeforeStop(): boolean {
    return this.isMovable;
  }

  /** Called after the round-trip time was measured. */
  protected onRoundTrip(): void {
    // The base class has no use for it.
  }

  onDue(nowMillis: number): void {
    if (this.#isRegistered) {
      this.#keepalive.onDue(nowMillis);
    } else {
      this.onLate();
    }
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
