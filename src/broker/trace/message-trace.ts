// Message path tracing (ADR-41): which publishes are traced, and where the record of each is sent. The message itself goes
// its way, unless only the trace is wanted. What the record says others write.

import type { Account } from "../../accounts/account.ts";
import { byteTextAt, byteTextOf, readableText } from "../../base/byte-text.ts";
import type { Clock } from "../../ports/clock.ts";
import { goQuote } from "../../protocol/go-quote.ts";
import { headerBlock, withOnlyHeader } from "../../protocol/headers.ts";
import { publishViolation, replyViolation } from "../../protocol/violation.ts";
import { isReservedForPublish, oldGatewayReplyPrefix } from "../../subjects/reserved.ts";
import { hasWildcard, isValidSubject } from "../../subjects/subject.ts";
import { noSlot, type PendingOp } from "../../wasm/fabric.ts";
import type { LinkMessage } from "../../wasm/links.ts";
import type { InternalDelivery } from "../internal-client.ts";
import type { ClientSession } from "../session/client-session.ts";
import type { Link } from "../session/session.ts";
import { DeliveryTrace, type TraceDeps, tracedLink } from "./delivery-trace.ts";
import {
  readTraceRequest,
  type TraceRequest,
  traceDestination,
  tracingDisabled,
} from "./trace-headers.ts";
import { connectionKind, type TracedConnection, TraceRecord } from "./trace-record.ts";

/** Who sends traces out. Without it nobody can tell where they come from, and none are sent. */
export interface TracePublisher {
  /** Who this server is, for one event. */
  stamp(): object;
  gzip(bytes: Uint8Array): Uint8Array;
}

/** What a traced publish meets beside the fabric. */
export interface TraceRouting {
  readonly clock: Clock;
  readonly deps: TraceDeps;
  /** Which subject a publish on this one gets. */
  mappedSubject(account: Account, subject: string): string;
  /** Routes what the publish left for receivers inside, followed by its trace. */
  routeTraced(trace: DeliveryTrace): void;
  isSystemAccount(account: Account): boolean;
}

/** How a session tells the other side, or its log. */
interface Refusals {
  refusePublish(subject: string): void;
  logError(text: string): void;
}

export interface PublishRefusals extends Refusals {
  refuseReply(reply: string): void;
}

/** Of a link. */
export interface TraceLimits extends Refusals {
  mayPublish(subject: string): boolean;
}

/** What another server sent. */
export interface Arrival {
  readonly account: Account;
  readonly message: LinkMessage;
  /** As it is published here; null is lost. */
  readonly mapped: LinkMessage | null;
}

interface Sender {
  readonly account: Account;
  /** It is decided here whether to trace what others trace; behind a link that was done. */
  readonly isFirst: boolean;
  mayPublish(subject: string): boolean;
}

type TraceDecision =
  | { readonly kind: "dropped" }
  /** It goes on untraced; with other headers, if given. */
  | { readonly kind: "untraced"; readonly headers?: Uint8Array }
  | Traced;

interface Traced {
  readonly kind: "traced";
  readonly wanted: TraceRequest;
  readonly destination: string;
}

const noHeaders: Uint8Array = new Uint8Array(0);
const encoder: TextEncoder = new TextEncoder();
/** A longer record, of a message with hundreds of thousands of receivers, is not sent. */
const maxRecordBytes = 64 * 1024 * 1024;
const payloadTooLarge = "maximum payload exceeded";

/** Before the subject of an answer across gateways. */
const wayBack = /^_GR_\..{6}\..{6}\.(?=.)/s;

export class MessageTraces {
  accountClient: TracePublisher | null = null;
  readonly #delivery: InternalDelivery;
  readonly #routing: TraceRouting;

  constructor(trace: InternalDelivery, routing: TraceRouting) {
    this.#delivery = trace;
    this.#routing = routing;
  }

  /** Takes an opKind.traced on, traced or not. */
  publish(session: ClientSession, op: PendingOp, refusals: PublishRefusals): void {
    const block = op.bytes.subarray(op.headerStart, op.headerStart + op.headerLength);
    const validated = this.#validate(this.#senderOf(session), block, refusals, true);
    const published = byteTextAt(op.bytes, op.subjectStart, op.subjectLength);
    const reply = byteTextAt(op.bytes, op.replyStart, op.replyLength);
    switch (validated.kind) {
      case "dropped":
        return;
      case "untraced": {
        const subject = this.#routing.mappedSubject(session.account, published);
        const { slot } = session.connection;
        const result = this.#delivery.fabric.publishTraced(slot, subject, true, validated.headers);
        this.#traceRefusal(result, subject, reply, refusals);
        return;
      }
      case "traced": {
        const record = this.#recordOf(
          tracedClient(session),
          validated.wanted,
          op.bodyLength,
          published,
        );
        this.#follow(session, record, validated, op, refusals);
        this.#send(session.account, validated, record, refusals);
        return;
      }
    }
  }

  /** A publish with headers was too large: so much is here of its block. */
  tooLarge(session: ClientSession, op: PendingOp, size: number, refusals: PublishRefusals): void {
    const block = op.bytes.subarray(op.headerStart, op.headerStart + op.headerLength);
    const validated = this.#validate(this.#senderOf(session), block, refusals, false);
    if (validated.kind === "traced") {
      const subject = byteTextAt(op.bytes, op.subjectStart, op.subjectLength);
      const record = this.#recordOf(tracedClient(session), validated.wanted, size, subject);
      record.refused(payloadTooLarge);
      this.#send(session.account, validated, record, refusals);
    }
  }

  /** Takes an opKind.traced of a link on, traced or not. */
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
        record.mapped(readableText(mapped.subject));
      }
      const { slot } = link.connection;
      const traced = { ...message, destination: validated.destination };
      const trace = new DeliveryTrace(this.#routing.deps, record, slot, traced);
      // An answer from beyond a gateway is delivered on its bare subject.
      const subject = mapped.subject.replace(wayBack, "");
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

  // --- whether it is traced

  #senderOf(session: ClientSession): Sender {
    const { account, permissionSet } = session;
    return {
      account,
      isFirst: true,
      mayPublish: (subject) => permissionSet?.permissions.mayPublish(subject) !== false,
    };
  }

  #validate(sender: Sender, block: Uint8Array, refusals: Refusals, goesOn: boolean): TraceDecision {
    const wanted = readTraceRequest(block);
    if (wanted === null) {
      return { kind: "untraced" };
    }
    const disabled = (): TraceDecision => ({
      kind: "untraced",
      ...(goesOn ? { headers: withOnlyHeader(block, traceDestination, tracingDisabled) } : {}),
    });
    if (wanted.originAccount !== "") {
      const shown = goQuote(wanted.originAccount);
      refusals.logError(
        `Message tracing disabled because of header "Nats-Trace-Origin-Account" with value=${shown}`,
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
    const destination = wanted.destination ?? byteTextOf(own?.destination ?? "");
    return this.#validateDestination(sender, wanted, destination, refusals);
  }

  #validateDestination(
    sender: Sender,
    wanted: TraceRequest,
    destination: string,
    refusals: Refusals,
  ): TraceDecision {
    const shown = readableText(destination);
    if (!isValidSubject(destination) || hasWildcard(destination)) {
      refusals.logError(
        `Destination ${goQuote(shown)} is not valid, won't be able to trace events`,
      );
      return wanted.isOnly ? { kind: "dropped" } : { kind: "untraced" };
    }
    if (!this.#mayPublish(sender, destination)) {
      refusals.refusePublish(shown);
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
      sender.mayPublish(readableText(destination))
    );
  }

  // --- what becomes of it

  #recordOf(
    origin: TracedConnection,
    wanted: TraceRequest,
    messageSize: number,
    subject: string,
  ): TraceRecord {
    return new TraceRecord(this.#routing.clock, wanted, messageSize, origin, readableText(subject));
  }

  #follow(
    session: ClientSession,
    record: TraceRecord,
    { wanted: { isOnly }, destination }: Traced,
    op: PendingOp,
    refusals: PublishRefusals,
  ): void {
    const { account } = session;
    const published = byteTextAt(op.bytes, op.subjectStart, op.subjectLength);
    const reply = byteTextAt(op.bytes, op.replyStart, op.replyLength);
    const bodyStart = op.headerStart + op.headerLength;
    const headers = op.bytes.slice(op.headerStart, bodyStart);
    const body = isOnly ? op.bytes.slice(bodyStart, op.headerStart + op.bodyLength) : noHeaders;
    const { slot } = session.connection;
    const { fabric } = this.#delivery;
    const subject = this.#routing.mappedSubject(account, published);
    if (account.mappings.maps(published)) {
      record.mapped(readableText(subject));
    }
    const traced = { destination, headers, reply, body };
    const trace = new DeliveryTrace(this.#routing.deps, record, slot, traced);
    const target = { account, subject, groups: null };
    const send = (): number => fabric.publishTraced(slot, subject, !isOnly);
    const result = isOnly ? send() : trace.watchPublish(target, send);
    if (result < 0) {
      const outcome =
        result === -1
          ? publishViolation(readableText(subject))
          : replyViolation(readableText(reply));
      record.refused(outcome.text);
      this.#traceRefusal(result, subject, reply, refusals);
    } else if (!isOnly) {
      this.#routing.routeTraced(trace);
    } else if (!trace.survey(target) && reply !== "") {
      fabric.sendNoResponders(slot, reply, subject);
    }
  }

  #traceRefusal(result: number, subject: string, reply: string, refusals: PublishRefusals): void {
    if (result === -1) {
      refusals.refusePublish(readableText(subject));
    } else if (result === -2) {
      refusals.refuseReply(readableText(reply));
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
    const plain = encoder.encode(record.json(this.accountClient.stamp()));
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

function tracedClient({ connection, details, account }: ClientSession): TracedConnection {
  const { cid } = connection;
  return { kind: connectionKind.client, cid, name: details.name, account: account.name };
}
