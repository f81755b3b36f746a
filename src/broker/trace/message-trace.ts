// Implements message path tracing (ADR-41): it decides which publishes are traced and sends each
// trace to its destination. The message is delivered as usual unless it is trace-only.
// DeliveryTrace records the deliveries.

import type { Account } from "../../accounts/account.ts";
import { passingBytes } from "../../base/passing-bytes.ts";
import { textAt } from "../../base/text.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { Clock } from "../../ports/clock.ts";
import { headerBlock, withOnlyHeader } from "../../protocol/headers.ts";
import { publishViolation, replyViolation } from "../../protocol/violation.ts";
import { isReservedForPublish, oldGatewayReplyPrefix } from "../../subjects/reserved.ts";
import { hasWildcard, isValidSubject } from "../../subjects/subject.ts";
import { noSlot } from "../../wasm/fabric-handles.ts";
import type { LinkMessage } from "../../wasm/fabric-links.ts";
import type { PendingOp } from "../../wasm/fabric-ops.ts";
import type { Connection } from "../connection/connection.ts";
import type { InternalDelivery } from "../internal-client.ts";
import type { Client } from "../session/client.ts";
import type { Link } from "../session/session.ts";
import { DeliveryTrace, type TraceDeps, tracedLink } from "./delivery-trace.ts";
import {
  readTraceRequest,
  type TraceRequest,
  traceDestination,
  traceOnly,
  tracingDisabled,
} from "./trace-headers.ts";
import { connectionKind, type TracedConnection, TraceRecord } from "./trace-record.ts";

interface PublishingClient extends Client {
  readonly connection: Connection;
}

/** Supplies the server identity and compression for traces. Without it, no traces are sent. */
export interface TracePublisher {
  /** Returns this server's identification for one event. */
  stamp(): object;
  gzip(bytes: Uint8Array): Uint8Array;
}

/** The dependencies of a traced publish other than the fabric. */
export interface TraceRouting {
  readonly clock: Clock;
  readonly deps: TraceDeps;
  /** Routes the rows that the publish produced for internal receivers, with the trace attached. */
  routeTraced(trace: DeliveryTrace): void;
  isSystemAccount(account: Account): boolean;
}

/** Reports errors to the session's peer or to the log. */
interface Refusals {
  refusePublish(subject: string): void;
  logError(text: string): void;
}

export interface PublishRefusals extends Refusals {
  refuseReply(reply: string): void;
}

/** The permissions and error reporting of a link. */
export interface TraceLimits extends Refusals {
  mayPublish(subject: string): boolean;
}

/** A message received from another server. */
export interface Arrival {
  readonly account: Account;
  readonly message: LinkMessage;
  /** The message after local mappings; null if a mapping drops it. */
  readonly mapped: LinkMessage | null;
}

interface Sender {
  readonly account: Account;
  /**
   * Whether this is the first server, which makes the sampling decision for traceparent headers.
   * False for links.
   */
  readonly isFirst: boolean;
  mayPublish(subject: string): boolean;
}

type TraceDecision =
  | { readonly kind: "dropped" }
  /** The message continues untraced, with replaced headers if given. */
  | { readonly kind: "untraced"; readonly headers?: Uint8Array }
  | Traced;

interface Traced {
  readonly kind: "traced";
  readonly wanted: TraceRequest;
  readonly destination: string;
}

const noHeaders: Uint8Array = new Uint8Array(0);
/** A larger trace, as produced by hundreds of thousands of receivers, is not sent. */
const maxRecordBytes = 64 * 1024 * 1024;
const payloadTooLarge = "maximum payload exceeded";

/** The prefix of a reply subject that crosses gateways. */
const gatewayReplyPrefix = /^_GR_\..{6}\..{6}\.(?=.)/s;

/** A publish's subject after mappings, and its headers if they were changed. */
interface Rewritten {
  readonly subject: string;
  readonly headers: Uint8Array | undefined;
}

export class MessageTraces {
  accountClient: TracePublisher | null = null;
  readonly #delivery: InternalDelivery;
  readonly #routing: TraceRouting;

  constructor(trace: InternalDelivery, routing: TraceRouting) {
    this.#delivery = trace;
    this.#routing = routing;
  }

  /**
   * Performs a client's opKind.traced publish, whether or not it ends up being traced. Returns the
   * subject under which it was delivered, "" if it was not to be delivered, or null if it was
   * denied.
   */
  publish(
    session: PublishingClient,
    op: PendingOp,
    rewritten: Rewritten,
    refusals: PublishRefusals,
  ): string | null {
    const { subject, headers } = rewritten;
    const block = headers ?? op.bytes.subarray(op.headerStart, op.headerStart + op.headerLength);
    const validated = this.#validate(this.#senderOf(session), block, refusals, true);
    const published = textAt(op.bytes, op.subjectStart, op.subjectLength);
    const reply = textAt(op.bytes, op.replyStart, op.replyLength);
    switch (validated.kind) {
      case "dropped":
        return null;
      case "untraced": {
        const { slot } = session.connection;
        const result = this.#delivery.fabric.publishTraced(
          slot,
          subject,
          true,
          validated.headers ?? headers,
        );
        this.#traceRefusal(result, subject, reply, refusals);
        return result < 0 ? null : subject;
      }
      case "traced": {
        const record = this.#recordOf(
          tracedClient(session),
          validated.wanted,
          op.bodyLength,
          published,
        );
        const delivered = this.#follow(session, record, validated, op, rewritten, refusals);
        this.#send(session.account, validated, record, refusals);
        return delivered;
      }
    }
  }

  /** Traces an oversized publish, using the part of its header block that has arrived. */
  tooLarge(
    session: PublishingClient,
    op: PendingOp,
    size: number,
    refusals: PublishRefusals,
  ): void {
    const block = op.bytes.subarray(op.headerStart, op.headerStart + op.headerLength);
    const validated = this.#validate(this.#senderOf(session), block, refusals, false);
    if (validated.kind === "traced") {
      const subject = textAt(op.bytes, op.subjectStart, op.subjectLength);
      const record = this.#recordOf(tracedClient(session), validated.wanted, size, subject);
      record.refused(payloadTooLarge);
      this.#send(session.account, validated, record, refusals);
    }
  }

  /** Performs a link's opKind.traced publish, whether or not it ends up being traced. */
  passOn(link: Link, { account, message, mapped }: Arrival, limits: TraceLimits): void {
    const { links } = this.#delivery.fabric;
    const sender = { account, isFirst: false, mayPublish: limits.mayPublish };
    const validated = this.#validate(sender, message.headers, limits, true);
    if (validated.kind === "untraced" && mapped !== null) {
      links.publish({ ...mapped, headers: validated.headers ?? mapped.headers });
    }
    if (validated.kind !== "traced") {
      return;
    }
    const { wanted } = validated;
    const size = message.headers.length + message.body.length;
    const origin = { ...tracedLink(link), account: account.name };
    const record = this.#recordOf(origin, wanted, size, message.subject);
    if (mapped !== null) {
      if (mapped.subject !== message.subject) {
        record.mapped(mapped.subject);
      }
      const { slot } = link.connection;
      const traced = { ...message, destination: validated.destination };
      const trace = new DeliveryTrace(this.#routing.deps, record, slot, traced);
      // A reply that crossed a gateway is delivered on its subject without the prefix.
      const subject = mapped.subject.replace(gatewayReplyPrefix, "");
      const published = { account, subject, groups: mapped.queues };
      const send = (): number => links.publish(mapped);
      if (wanted.isOnly) {
        trace.survey(published, send);
      } else {
        trace.watchPublish(published, send);
        this.#routing.routeTraced(trace);
      }
    }
    this.#send(account, validated, record, limits);
  }

  /**
   * Sends a trace-only message for the server itself. Only the other servers on its path send their
   * traces to `destination`.
   */
  survey(account: Account, subject: string, destination: string): void {
    const headers = headerBlock([
      [traceDestination, destination],
      [traceOnly, "true"],
    ]);
    const wanted = readTraceRequest(headers);
    if (wanted !== null) {
      const origin = { kind: connectionKind.client, cid: 0, name: "", account: account.name };
      const record = this.#recordOf(origin, wanted, headers.length, subject);
      const message = { destination, headers, reply: "", body: noHeaders };
      const trace = new DeliveryTrace(this.#routing.deps, record, noSlot, message);
      trace.survey({ account, subject, groups: null });
      this.#delivery.wantFlush();
    }
  }

  // --- deciding whether to trace

  #senderOf(session: PublishingClient): Sender {
    const { account, permissionSet } = session;
    return {
      account,
      isFirst: true,
      mayPublish: (subject) => permissionSet?.permissions.mayPublish(subject) !== false,
    };
  }

  #validate(
    sender: Sender,
    block: Uint8Array,
    refusals: Refusals,
    isForwarded: boolean,
  ): TraceDecision {
    const wanted = readTraceRequest(block);
    if (wanted === null) {
      return { kind: "untraced" };
    }
    const disabled = (): TraceDecision => ({
      kind: "untraced",
      ...(isForwarded ? { headers: withOnlyHeader(block, traceDestination, tracingDisabled) } : {}),
    });
    if (wanted.originAccount !== "") {
      const printable = goQuote(wanted.originAccount);
      refusals.logError(
        `Message tracing disabled because of header "Nats-Trace-Origin-Account" with value=${printable}`,
      );
      return wanted.isOnly ? { kind: "dropped" } : disabled();
    }
    const own = sender.account.options.messageTrace;
    if (wanted.destination === null && own === null) {
      return { kind: "untraced" };
    }
    if (wanted.destination === null && sender.isFirst && !this.#isSampled(own?.sampling ?? 0)) {
      return disabled();
    }
    const destination = wanted.destination ?? own?.destination ?? "";
    return this.#validateDestination(sender, wanted, destination, refusals);
  }

  #validateDestination(
    sender: Sender,
    wanted: TraceRequest,
    destination: string,
    refusals: Refusals,
  ): TraceDecision {
    if (!isValidSubject(destination) || hasWildcard(destination)) {
      refusals.logError(
        `Destination ${goQuote(destination)} is not valid, won't be able to trace events`,
      );
      return wanted.isOnly ? { kind: "dropped" } : { kind: "untraced" };
    }
    if (!this.#mayPublish(sender, destination)) {
      refusals.refusePublish(destination);
      return { kind: "dropped" };
    }
    return { kind: "traced", wanted, destination };
  }

  #isSampled(percent: number): boolean {
    return percent >= 100 || this.#delivery.random.below(100) < percent;
  }

  #mayPublish(sender: Sender, destination: string): boolean {
    const isSystem = this.#routing.isSystemAccount(sender.account);
    return (
      !isReservedForPublish(destination, isSystem) &&
      !destination.startsWith(oldGatewayReplyPrefix) &&
      sender.mayPublish(destination)
    );
  }

  // --- recording and sending the trace

  #recordOf(
    origin: TracedConnection,
    wanted: TraceRequest,
    messageSize: number,
    subject: string,
  ): TraceRecord {
    return new TraceRecord(this.#routing.clock, wanted, messageSize, origin, subject);
  }

  #follow(
    session: PublishingClient,
    record: TraceRecord,
    { wanted: { isOnly }, destination }: Traced,
    op: PendingOp,
    { subject, headers: changed }: Rewritten,
    refusals: PublishRefusals,
  ): string | null {
    const { account } = session;
    const published = textAt(op.bytes, op.subjectStart, op.subjectLength);
    const reply = textAt(op.bytes, op.replyStart, op.replyLength);
    const bodyStart = op.headerStart + op.headerLength;
    const headers = changed ?? op.bytes.slice(op.headerStart, bodyStart);
    const body = isOnly ? op.bytes.slice(bodyStart, op.headerStart + op.bodyLength) : noHeaders;
    const { slot } = session.connection;
    const { fabric } = this.#delivery;
    if (account.mappings.maps(published)) {
      record.mapped(subject);
    }
    const traced = { destination, headers, reply, body };
    const trace = new DeliveryTrace(this.#routing.deps, record, slot, traced);
    const target = { account, subject, groups: null };
    const send = (): number => fabric.publishTraced(slot, subject, !isOnly, changed);
    const result = isOnly ? send() : trace.watchPublish(target, send);
    if (result < 0) {
      const outcome = result === -1 ? publishViolation(subject) : replyViolation(reply);
      record.refused(outcome.text);
      this.#traceRefusal(result, subject, reply, refusals);
      return null;
    }
    if (!isOnly) {
      this.#routing.routeTraced(trace);
    } else if (!trace.survey(target) && reply !== "") {
      fabric.sendNoResponders(slot, reply, subject);
    }
    return isOnly ? "" : subject;
  }

  #traceRefusal(result: number, subject: string, reply: string, refusals: PublishRefusals): void {
    if (result === -1) {
      refusals.refusePublish(subject);
    } else if (result === -2) {
      refusals.refuseReply(reply);
    }
  }

  #send(
    account: Account,
    { wanted, destination }: Traced,
    record: TraceRecord,
    refusals: Refusals,
  ): void {
    if (this.accountClient === null || !account.isOpen) {
      return;
    }
    const plain = passingBytes(record.json(this.accountClient.stamp()));
    if (plain.length > maxRecordBytes) {
      refusals.logError(`a trace of ${plain.length} bytes was not sent`);
      return;
    }
    const packed = wanted.encodings.includes("gzip") ? this.accountClient.gzip(plain) : null;
    const encoding = packed === null ? "identity" : "gzip";
    const { fabric, router, wantFlush } = this.#delivery;
    fabric.publish({
      account: account.index,
      origin: noSlot,
      subject: destination,
      reply: "",
      headers: wanted.encodings === "" ? noHeaders : headerBlock([["Content-Encoding", encoding]]),
      body: packed ?? plain,
    });
    wantFlush();
    router.route();
  }
}

function tracedClient({ connection, details, account }: PublishingClient): TracedConnection {
  const { cid } = connection;
  return { kind: connectionKind.client, cid, name: details.name, account: account.name };
}
