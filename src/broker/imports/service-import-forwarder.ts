// Forwards both directions of a service import: requests into the exporting account, and responses
// back to the requester. Each direction is an internal subscriber; their common state is in
// SharedServiceState.

import { type Account, mappedSubject, nowhere } from "../../accounts/account.ts";
import type { ServiceImport, StreamImport } from "../../accounts/imports.ts";
import { textAt, utf8Bytes } from "../../base/text.ts";
import { ackPrefix } from "../../subjects/reserved.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import type { SubjectTransform } from "../../subjects/transform.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import { noSlot, type SlotIndex, type SubscriptionRef } from "../../wasm/fabric-handles.ts";
import type { PassingMessage } from "../message.ts";
import type { Subscriber } from "../subscriber.ts";
import type { LatencyReporter, Measurement } from "./latency-reporter.ts";
import { isPullRequest } from "./pull-replies.ts";
import type { RedirectGuard } from "./redirect-guard.ts";
import type { Disclosure, Publisher, RequestInfo } from "./request-info.ts";
import { latencyStatus } from "./service-latency.ts";
import {
  type PendingResponse,
  type PendingResponses,
  type ResponseQueue,
  tokenLength,
} from "./service-response.ts";

/** The maximum number of rewritten subjects cached per import. */
const maxRememberedSubjects = 4096;
const fastBatchEnd = ".$FI";
const noBytes: Uint8Array = new Uint8Array(0);

/** Follows a traced message through imports and records the events. */
export interface ImportTrace {
  /** Records that the message passes through an import, or back, into `step.account`. */
  pass(step: TracedStep, headers: Uint8Array): Passage;
  /**
   * Calls `send`, records which subscribers of `subject` in `account` received the message, and
   * returns the result of `send`.
   */
  watch(account: Account, subject: string, send: () => number): number;
}

export interface TracedStep {
  readonly account: Account;
  readonly from: string;
  readonly to: string;
  readonly allowsTrace: boolean;
  /**
   * Returns a subject in `account` whose messages are forwarded to `subject` in the previous
   * account until the response threshold expires. For null, returns a subject whose messages go
   * nowhere.
   */
  readonly answersTo: (subject: string | null) => string;
}

/** The headers and trace with which a message continues. */
export interface Passage {
  readonly headers: Uint8Array | undefined;
  /** Null if the trace ends here. */
  readonly trace: ImportTrace | null;
}

/** One passage of a message through an import, or of a response back. */
export interface HopStart {
  /** Null if the message came directly from its publisher. */
  readonly previous: Hop | null;
  readonly trace: ImportTrace | null;
  /** The import that the message passes through; null for a response. */
  readonly forwarder: ServiceImportForwarder | null;
  /** The account in which the message was published. */
  readonly importer: Account;
  readonly pending: PendingResponse | null;
  /** The slot of the publisher or responder. */
  readonly origin: SlotIndex;
  readonly subject: string;
  readonly reply: string;
  readonly disclosure: Disclosure;
}

/** A hop whose rows in the next account are still waiting to pass through further imports. */
export interface Hop extends HopStart {
  /** The number of those rows that have not failed. */
  outstanding: number;
  /** Whether any other subscriber received the message. */
  readonly wasDelivered: boolean;
}

/**
 * Can delay the responses to JetStream API requests that were relayed through the system account.
 */
export interface ResponseGate {
  /**
   * Returns true if the gate has copied the response, and will itself publish it on `reply` in the
   * requester's account.
   */
  delay(request: string, response: PassingMessage, requester: Account, reply: string): boolean;
}

/**
 * Returns whether the requester waits for the acknowledgement of a stream in the exporting account,
 * and this response is not it.
 */
export type PrecedesStreamAck = (request: PendingResponse, response: PassingMessage) => boolean;

/** The state shared by all forwarders of a server. */
export interface SharedServiceState {
  readonly fabric: Fabric;
  readonly pending: PendingResponses;
  readonly info: RequestInfo;
  readonly latency: LatencyReporter;
  readonly clusterName: string;
  readonly guard: RedirectGuard | null;
  readonly gate: ResponseGate | null;
  readonly precedesStreamAck: PrecedesStreamAck | null;
  isSystem(account: Account): boolean;
  publisherOf(origin: SlotIndex, subject: string): Publisher;
  /** Returns the hop that produced this row, if forwarding produced it. Call once per row. */
  takeHop(row: number): Hop | null;
  /** Returns the trace that follows this row, which came through `previous`. */
  traceOf(row: number, previous: Hop | null): ImportTrace | null;
  /** Returns an `_R_` subject in this account that belongs to no request. */
  deadEnd(account: Account): string;
  /**
   * Whether the request came over a leaf node link whose other end has applied this import already.
   */
  isAppliedByPeer(origin: SlotIndex, forwarder: ServiceImportForwarder): boolean;
  /** Makes the interest in the response's `_R_` subject end when the response is dropped. */
  markAsPull(response: PendingResponse): void;
  /** The `_R_` subject of a pending response. */
  replySubjectOf(response: PendingResponse): string;
  /** Returns whether any subscriber may have received the message. A null subject reaches none. */
  forward(
    row: number,
    to: Account,
    subject: string | null,
    reply: string,
    hop: HopStart,
    headers?: Uint8Array,
  ): boolean;
  /** Reports that the hop reached no subscriber. */
  fail(hop: HopStart): void;
}

/**
 * Direct gets return raw messages, so an empty one can occur mid-batch. A status message marks the
 * end instead.
 */
const directGet = /^\$JS\.(?:[^.]+\.)?API\.DIRECT\.GET\./;

/**
 * Requests for a stream or consumer get one response. If they stayed pending until they expire,
 * every scan would visit them.
 */
const assetRequest = /^\$JS\.API\.(?:STREAM|CONSUMER)\./;

const acting = /^\$JS\.(?:ACK|FC|SNAPSHOT|EVENT|(?:[^.]*\.)?API)\./;
/** The prefix that a gateway adds to a reply subject, with two hashes of six characters each. */
const gatewayPrefix = "_GR_.cccccc.ssssss.";

export type ImportKind = "stream" | "service";

/** One service import of one account. */
export class ServiceImportForwarder implements Subscriber {
  readonly taken: ServiceImport;
  readonly importer: Account;
  readonly exporter: Account;
  /** Whether the server added this import itself, rather than the account definition. */
  isOfSystem = false;
  receiver = 0;
  subscription: SubscriptionRef = 0 as SubscriptionRef;
  readonly #shared: SharedServiceState;
  readonly #queue: ResponseQueue;
  readonly #isSingle: boolean;
  /** Null if the import has wildcards. */
  readonly #from: string | null;
  readonly #to: string;
  /**
   * The disclosure for requests that come directly from their publisher. It is one object, because
   * it is a key in the header cache.
   */
  readonly #disclosure: Disclosure;
  /** The disclosures for requests that came through another import, by that import's disclosure. */
  #furtherDisclosures: Map<Disclosure, Disclosure> | null = null;
  /** Created on first use, because every account has system imports and few use them. */
  #rewritten: Map<string, string> | null = null;
  #key: string | null = null;

  constructor(
    shared: SharedServiceState,
    importer: Account,
    exporter: Account,
    taken: ServiceImport,
    queue: ResponseQueue,
  ) {
    this.#shared = shared;
    this.importer = importer;
    this.exporter = exporter;
    this.taken = taken;
    this.#queue = queue;
    this.#isSingle = (taken.offer?.responseType ?? "stream") === "single";
    this.#from = hasWildcard(taken.from) ? null : taken.from;
    this.#to = taken.to;
    const namesServer = shared.isSystem(exporter);
    this.#disclosure = { isDetailed: taken.share, namesServer, service: "" };
  }

  get key(): string {
    this.#key ??= importKey("service", this.taken);
    return this.#key;
  }

  deliver(message: PassingMessage): void {
    const previous = this.#shared.takeHop(message.row);
    if (previous !== null || !this.#shared.isAppliedByPeer(message.origin, this)) {
      this.#forward(message, previous);
    }
  }

  #forward(message: PassingMessage, previous: Hop | null): void {
    const shared = this.#shared;
    const { rows } = shared.fabric;
    const row = message.row;
    const origin = previous === null ? message.origin : previous.origin;
    const disclosure = this.#disclosureAfter(previous);
    const subject =
      this.#from ?? textAt(rows.bytes, rows.subjectStart(row), rows.subjectLength(row));
    const reply = textAt(rows.bytes, rows.replyStart(row), rows.replyLength(row));
    const wentRound = previous !== null && this.#wasPassed(previous);
    const measurement = wentRound ? null : this.#measure(message, origin, disclosure);
    // An acknowledgement subject must be passed on unchanged.
    const isKept = wentRound || reply === "" || reply.startsWith(ackPrefix);
    const block = rows.headerLength(row) === 0 ? noBytes : message.headers;
    const wanted = wentRound ? null : this.#allowedTarget(subject, reply, origin, previous);
    const target = this.#guarded(message, block, previous, wanted);
    const pending = isKept ? null : this.#openPending(reply, origin, previous, measurement);
    if (pending !== null && target?.startsWith("$JS.")) {
      this.#adaptToJetStream(pending, target);
    }
    const forwarded = forwardedReply(previous === null ? reply : firstReply(previous));
    const headers =
      shared.info.headersFor(origin, disclosure, block, forwarded) ??
      (this.isOfSystem ? this.#headersInside(previous, origin, block) : undefined);
    const trace = shared.traceOf(row, previous);
    const passage =
      trace === null || target === null
        ? { headers, trace: null }
        : trace.pass(this.stepFor(subject, target), headers ?? block);
    const hop: HopStart = {
      previous,
      trace: passage.trace,
      forwarder: this,
      importer: this.importer,
      pending,
      origin,
      subject,
      reply,
      disclosure,
    };
    const isForwarded = shared.forward(
      row,
      this.exporter,
      target,
      pending === null ? reply : shared.replySubjectOf(pending),
      hop,
      passage.headers,
    );
    if (!isForwarded) {
      shared.fail(hop);
    }
    if (reply === "" && measurement !== null) {
      shared.latency.failed(measurement, latencyStatus.badRequest);
    }
  }

  /** Returns the target, or null if the guard denies the message. */
  #guarded(
    message: PassingMessage,
    block: Uint8Array,
    previous: Hop | null,
    target: string | null,
  ): string | null {
    const {
      guard,
      fabric: { rows },
    } = this.#shared;
    const { origin } = previous ?? message;
    if (target === null || this.isOfSystem || !guard?.applies(origin, target, block)) {
      return target;
    }
    const { row } = message;
    const { headers, body, reply } = message.keep();
    const first = previous === null ? null : firstOf(previous);
    const subject =
      first?.subject ?? textAt(rows.bytes, rows.subjectStart(row), rows.subjectLength(row));
    const from = { account: first?.importer ?? this.importer, subject };
    const to = { account: this.exporter, subject: target };
    return guard.permits({ origin, from, to, reply, headers, body }) ? target : null;
  }

  #adaptToJetStream(pending: PendingResponse, target: string): void {
    if (directGet.test(target)) {
      pending.mayBeEmpty();
    } else if (isPullRequest(target)) {
      this.#shared.markAsPull(pending);
    } else if (this.isOfSystem) {
      pending.relayedSubject = target;
      pending.isSingle ||= assetRequest.test(target);
    }
  }

  /**
   * Like `targetOf`, but also returns null for a JetStream request that its publisher did not
   * intend.
   */
  #allowedTarget(
    subject: string,
    reply: string,
    origin: SlotIndex,
    previous: Hop | null,
  ): string | null {
    const target = this.targetOf(subject);
    if (target === null || !actsOnStreams(target)) {
      return target;
    }
    let first = { subject, reply };
    let hop = previous;
    for (; hop !== null && hop.forwarder !== null; hop = hop.previous) {
      first = hop;
    }
    if (actsOnStreams(first.subject)) {
      return target;
    }
    // If `hop` is not null, the message began as a response that came back through an import.
    const publisher = hop === null ? this.#shared.publisherOf(origin, first.subject) : "answerer";
    return isBorrowed(publisher, first.reply) ? null : target;
  }

  /** Whether the exporting account has interest in the translated subject. */
  hasInterest(subject: string): boolean {
    const target = this.targetOf(subject);
    return target !== null && this.#shared.fabric.hasInterest(this.exporter.index, target);
  }

  /** The system account needs to know the requesting account even if no client sent the request. */
  #headersInside(previous: Hop | null, origin: SlotIndex, headers: Uint8Array): Uint8Array {
    const account = (previous === null ? this.importer : firstOf(previous).importer).name;
    const kind = origin === noSlot ? "Account" : "Leafnode";
    const service = previous === null ? "" : this.importer.name;
    return this.#shared.info.headersOfAccount(account, kind, service, headers);
  }

  #openPending(
    reply: string,
    origin: SlotIndex,
    previous: Hop | null,
    measurement: Measurement | null,
  ): PendingResponse {
    const pending = this.#shared.pending.open({
      queue: this.#queue,
      host: this.exporter,
      requester: this.importer,
      reply,
      origin,
      upstream: previous?.pending ?? null,
      isSingle: this.#isSingle,
    });
    if (measurement !== null) {
      pending.measurement = measurement;
    }
    return pending;
  }

  #measure(message: PassingMessage, origin: SlotIndex, disclosure: Disclosure): Measurement | null {
    const latency = this.taken.offer?.latency ?? null;
    return latency === null
      ? null
      : this.#shared.latency.measure(
          this.exporter,
          latency,
          origin,
          disclosure,
          () => message.headers,
        );
  }

  /** Describes a request on this subject for a message trace. */
  stepFor(subject: string, target: string): TracedStep {
    return {
      account: this.exporter,
      from: subject,
      to: target,
      allowsTrace: this.taken.offer?.allowsTrace ?? false,
      answersTo: (asked) =>
        asked === null ? this.#shared.deadEnd(this.exporter) : this.#openTraces(asked),
    };
  }

  /**
   * Returns the headers that a request directly from its publisher would have after this import.
   */
  headersAfter(origin: SlotIndex, headers: Uint8Array, reply: string): Uint8Array {
    const { info } = this.#shared;
    return info.headersFor(origin, this.#disclosure, headers, forwardedReply(reply)) ?? headers;
  }

  /** Several servers may send a trace for one request, so multiple responses are allowed. */
  #openTraces(destination: string): string {
    const pending = this.#shared.pending.open({
      queue: this.#queue,
      host: this.exporter,
      requester: this.importer,
      reply: destination,
      origin: noSlot,
      upstream: null,
      isSingle: false,
    });
    return this.#shared.replySubjectOf(pending);
  }

  /**
   * Whether both are the same import or use the same export. A request must not pass through both.
   */
  isSamePath(other: ServiceImportForwarder): boolean {
    const { offer } = this.taken;
    return other === this || (offer !== null && other.taken.offer === offer);
  }

  /**
   * Returns the subject in the exporting account, with its mappings applied, or null if a mapping
   * drops the message.
   */
  targetOf(subject: string): string | null {
    const { keepsSubject, transform } = this.taken;
    const unmapped = keepsSubject ? subject : this.#to;
    const target = transform === null ? unmapped : this.#rewrite(transform, subject);
    return this.exporter.mappings.isEmpty
      ? target
      : mappedSubject(this.exporter, target, this.#shared.clusterName);
  }

  #rewrite(transform: SubjectTransform, subject: string): string {
    this.#rewritten ??= new Map();
    const known = this.#rewritten.get(subject);
    if (known !== undefined) {
      return known;
    }
    const made = transform.rewrite(subject);
    if (this.#rewritten.size >= maxRememberedSubjects) {
      this.#rewritten.clear();
    }
    this.#rewritten.set(subject, made);
    return made;
  }

  /** Prevents loops: a request passes through each export at most once. */
  #wasPassed(previous: Hop): boolean {
    for (let hop: Hop | null = previous; hop !== null; hop = hop.previous) {
      if (hop.forwarder !== null && this.isSamePath(hop.forwarder)) {
        return true;
      }
    }
    return false;
  }

  /**
   * Keeps the level of detail chosen at the first import, and names the last account in the chain.
   */
  #disclosureAfter(previous: Hop | null): Disclosure {
    if (previous === null || previous.forwarder === null) {
      return this.#disclosure;
    }
    this.#furtherDisclosures ??= new Map();
    let further = this.#furtherDisclosures.get(previous.disclosure);
    if (further === undefined) {
      const { isDetailed, namesServer } = previous.disclosure;
      const mayName = this.taken.share || this.#disclosure.namesServer;
      further = { isDetailed, namesServer: namesServer || mayName, service: this.importer.name };
      this.#furtherDisclosures.set(previous.disclosure, further);
    }
    return further;
  }
}

/** Forwards the responses that arrive on the `_R_` subjects of one account. */
export class ReplyForwarder implements Subscriber {
  readonly account: Account;
  /** Has the form "_R_.xxxxxx.". */
  readonly prefix: string;
  receiver = 0;
  subscription: SubscriptionRef = 0 as SubscriptionRef;
  readonly #shared: SharedServiceState;

  constructor(shared: SharedServiceState, account: Account, prefix: string) {
    this.#shared = shared;
    this.account = account;
    this.prefix = prefix;
  }

  deliver(message: PassingMessage): void {
    const shared = this.#shared;
    const { rows } = shared.fabric;
    const row = message.row;
    // The prefix of a pull request's reply is longer than `this.prefix`.
    const skipped = Math.max(this.prefix.length, rows.subjectLength(row) - tokenLength);
    const start = rows.subjectStart(row) + skipped;
    const length = rows.subjectLength(row) - skipped;
    const previous = shared.takeHop(row);
    const answered = shared.pending.find(rows.bytes, start, length);
    if (answered === null || answered.host !== this.account) {
      return;
    }
    const origin = previous === null ? message.origin : previous.origin;
    if (answered.measurement !== null) {
      shared.latency.answered(answered.measurement, origin);
      answered.measurement = null;
    }
    const isFinal =
      answered.isAnswered || answered.isSingle || (answered.endsByEmpty && isBare(message));
    const isLast = isFinal && shared.precedesStreamAck?.(answered, message) !== true;
    if (answered.isAnswered && !isLast) {
      return;
    }
    answered.isAnswered = isFinal;
    const hop = this.#hopBack(message, answered, origin);
    const { requester } = answered;
    const target = this.#targetOf(answered);
    const newReply = hop.pending === null ? hop.reply : shared.replySubjectOf(hop.pending);
    const trace = target === null ? null : shared.traceOf(row, previous);
    const passage = trace?.pass(this.#stepTo(requester, message.subject, target), message.headers);
    const isForwarded =
      this.#isDelayed(message, answered, target) ||
      shared.forward(row, requester, target, newReply, hop, passage?.headers);
    if (!isForwarded) {
      shared.fail(hop);
    }
    if (!isForwarded || isLast) {
      shared.pending.drop(answered, isForwarded ? "answered" : "noDelivery");
    } else {
      shared.pending.touch(answered);
    }
  }

  #isDelayed(message: PassingMessage, answered: PendingResponse, target: string | null): boolean {
    const { relayedSubject, requester } = answered;
    if (relayedSubject === null || target === null || message.hasReply || !requester.isOpen) {
      return false;
    }
    return this.#shared.gate?.delay(relayedSubject, message, requester, target) ?? false;
  }

  /** Describes a trace-only response for a message trace, and drops the pending response. */
  giveUp(subject: string): TracedStep | null {
    const { pending } = this.#shared;
    const token = utf8Bytes(subject.slice(this.prefix.length));
    const answered = pending.find(token, 0, token.length);
    if (answered === null || answered.host !== this.account) {
      return null;
    }
    pending.drop(answered, "noDelivery");
    return this.#stepTo(answered.requester, subject, this.#targetOf(answered));
  }

  #targetOf({ requester, reply }: PendingResponse): string | null {
    return requester.mappings.isEmpty
      ? reply
      : mappedSubject(requester, reply, this.#shared.clusterName);
  }

  /** Traces do not follow responses into the requester's account. */
  #stepTo(account: Account, from: string, to: string | null): TracedStep {
    return { account, from, to: to ?? nowhere, allowsTrace: false, answersTo: () => nowhere };
  }

  /**
   * A response may itself have a reply subject, which then gets an `_R_` subject in the original
   * requester's account.
   */
  #hopBack(message: PassingMessage, answered: PendingResponse, origin: SlotIndex): HopStart {
    const { rows } = this.#shared.fabric;
    const row = message.row;
    const reply = textAt(rows.bytes, rows.replyStart(row), rows.replyLength(row));
    const isKept = reply === "" || reply.startsWith(ackPrefix);
    const pending = isKept
      ? null
      : this.#shared.pending.open({
          queue: answered.queue,
          host: answered.requester,
          requester: this.account,
          reply,
          origin,
          upstream: null,
          isSingle: answered.isSingle,
        });
    return {
      previous: null,
      trace: null,
      forwarder: null,
      importer: this.account,
      pending,
      origin,
      subject: reply === "" ? "" : message.subject,
      reply,
      disclosure: noDisclosure,
    };
  }
}

/**
 * Whether the message ends a streamed response. One with a reply subject does not: it is a stream
 * message awaiting acknowledgement.
 */
function isBare({ headerLength, bodyLength, replyLength }: PassingMessage): boolean {
  return headerLength === 0 && bodyLength === 0 && replyLength === 0;
}

/**
 * A fast batch publisher encodes batch details in its reply subject, so the stream in the exporting
 * account needs that subject.
 */
function forwardedReply(reply: string): string {
  return reply.endsWith(fastBatchEnd) ? reply : "";
}

/** The requester's original reply subject, before the first import replaced it. */
function firstReply(hop: Hop): string {
  return firstOf(hop).reply;
}

function firstOf(hop: Hop): Hop {
  let first = hop;
  while (first.previous !== null) {
    first = first.previous;
  }
  return first;
}

const noDisclosure: Disclosure = { isDetailed: false, namesServer: false, service: "" };

/**
 * Whether a message on this subject controls JetStream or poses as a JetStream event. An import can
 * expose `$JS.API.>` under another subject, which the checks on reply and deliver subjects do not
 * recognize. A client could use that subject to make the server or a service send a request on its
 * behalf.
 */
function actsOnStreams(subject: string): boolean {
  return subject.startsWith("$JS.") && acting.test(subject);
}

/**
 * Whether a message that reaches JetStream under an imported subject is an unintended request. A
 * server's own requests (mirrors, sources) and those it forwards for clients have a reply subject.
 * Its deliveries have none, or an acknowledgement subject.
 */
function isBorrowed(publisher: Publisher, reply: string): boolean {
  return publisher === "server" ? reply === "" || isForJetStream(reply) : publisher === "answerer";
}

function isForJetStream(reply: string): boolean {
  let at = 0;
  while (reply.startsWith("_GR_.", at)) {
    at += gatewayPrefix.length;
  }
  return reply.startsWith("$JS.", at);
}

/**
 * Identifies an import by its effect, so that two servers can tell whether they define the same
 * one. `exporter` replaces the exporting account's name, which may differ between a leaf node and
 * its hub.
 */
export function importKey(
  kind: ImportKind,
  one: StreamImport | ServiceImport,
  exporter: string = one.exporter,
): string {
  return JSON.stringify([kind, exporter, one.from, one.to, one.transform?.destination ?? ""]);
}
