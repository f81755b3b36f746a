// The two ways of a service import: requests into the exporting account, and answers back to who asked. Each is one
// subscriber; what all of them share is at the desk.

import type { Account } from "../../accounts/account.ts";
import type { ServiceImport } from "../../accounts/imports.ts";
import { byteTextAt, byteTextOf } from "../../base/byte-text.ts";
import { ackPrefix } from "../../subjects/reserved.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import type { SubjectTransform } from "../../subjects/transform.ts";
import { type Fabric, noSlot, type SlotIndex, type SubscriptionRef } from "../../wasm/fabric.ts";
import type { PassingMessage } from "../message.ts";
import { mappedSubject, nowhere } from "../session/mapped-publish.ts";
import type { Subscriber } from "../subscriber.ts";
import { actsOnStreams, isBorrowed } from "./borrowed-requests.ts";
import { importKey } from "./import-key.ts";
import type { LatencyReporter, Measurement } from "./latency-reporter.ts";
import { isPullRequest } from "./pull-replies.ts";
import type { Disclosure, Publisher, RequestInfo } from "./request-info.ts";
import { latencyStatus } from "./service-latency.ts";
import {
  type PendingResponse,
  type PendingResponses,
  type ResponseQueue,
  tokenLength,
} from "./service-response.ts";

/** Rewritten subjects remembered per import. */
const maxRememberedSubjects = 4096;
const fastBatchEnd = ".$FI";
const noBytes: Uint8Array = new Uint8Array(0);

/** Who follows a message through imports and records what becomes of it. */
export interface ImportTrace {
  /** It goes through an import, or back, as `to` into `account`. */
  pass(step: TracedStep, headers: Uint8Array): Passage;
  /** Sends it to whoever listens to `subject` in `account`, and records who got it. Gives what `send` gives. */
  watch(account: Account, subject: string, send: () => number): number;
}

export interface TracedStep {
  readonly account: Account;
  readonly from: string;
  readonly to: string;
  readonly allowsTrace: boolean;
  /**
   * A subject in that account from which whatever comes goes to this one in the account before, as long as answers are waited
   * for; of null one that nobody listens on.
   */
  readonly answersTo: (subject: string | null) => string;
}

/** How a message goes on. */
export interface Passage {
  readonly headers: Uint8Array | undefined;
  /** Null when nobody follows it any more. */
  readonly trace: ImportTrace | null;
}

/** One message on its way through one import or back. */
export interface HopStart {
  /** Null when it came from its publisher. */
  readonly previous: Hop | null;
  readonly trace: ImportTrace | null;
  /** What it goes through; null for an answer. */
  readonly forwarder: ServiceImportForwarder | null;
  /** The account it was published in. */
  readonly importer: Account;
  readonly pending: PendingResponse | null;
  /** Who published it, or answered. */
  readonly origin: SlotIndex;
  readonly subject: string;
  readonly reply: string;
  readonly disclosure: Disclosure;
}

/** As long as rows that it caused in the next account still wait for further imports. */
export interface Hop extends HopStart {
  /** Rows that may yet fail. */
  outstanding: number;
  /** Others got it too. */
  readonly wasDelivered: boolean;
}

/** What the paths of a server share. */
export interface SharedServiceState {
  readonly fabric: Fabric;
  readonly pending: PendingResponses;
  readonly info: RequestInfo;
  readonly latency: LatencyReporter;
  readonly clusterName: string;
  isSystem(account: Account): boolean;
  publisherOf(origin: SlotIndex, subject: string): Publisher;
  /** What this row came through, if our own forwarding caused it. To be asked once per row. */
  takeHop(row: number): Hop | null;
  /** Who follows this row, which came through `previous`. */
  traceOf(row: number, previous: Hop | null): ImportTrace | null;
  /** An `_R_` subject in this account that was never given to anybody. */
  deadEnd(account: Account): string;
  /** Whether the request came over a leaf node link whose other end has applied this import already. */
  isAppliedByPeer(origin: SlotIndex, forwarder: ServiceImportForwarder): boolean;
  /** Makes the interest in the response's `_R_` subject end when the response is dropped. */
  markAsPull(response: PendingResponse): void;
  /** The `_R_` subject of a pending answer. */
  replySubjectOf(response: PendingResponse): string;
  /** Gives whether anybody may have got it; a null subject reaches nobody. */
  forward(
    row: number,
    to: Account,
    subject: string | null,
    reply: string,
    hop: HopStart,
    headers?: Uint8Array,
  ): boolean;
  /** The hop reached nobody. */
  fail(hop: HopStart): void;
}

/** Messages are read raw there: one without data may stand between others, and the end is told by a status. */
const directGet = /^\$JS\.(?:[^.]+\.)?API\.DIRECT\.GET\./;

/** One service import of one account. */
export class ServiceImportForwarder implements Subscriber {
  readonly taken: ServiceImport;
  readonly importer: Account;
  readonly exporter: Account;
  /** The server's own doing, not the definition's. */
  isOfSystem = false;
  receiver = 0;
  subscription: SubscriptionRef = 0 as SubscriptionRef;
  readonly #shared: SharedServiceState;
  readonly #queue: ResponseQueue;
  readonly #isSingle: boolean;
  /** Null when many subjects are imported at once. */
  readonly #from: string | null;
  readonly #to: string;
  /** Of requests that come from their publisher; the same object each time, so that headers can be kept by it. */
  readonly #disclosure: Disclosure;
  /** Of requests that came through another import, by what was disclosed there. */
  #furtherDisclosures: Map<Disclosure, Disclosure> | null = null;
  /** Made when they are needed: every account has imports of the system, and few use them. */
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
    this.#from = hasWildcard(taken.from) ? null : byteTextOf(taken.from);
    this.#to = byteTextOf(taken.to);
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
      this.#from ?? byteTextAt(rows.bytes, rows.subjectStart(row), rows.subjectLength(row));
    const reply = byteTextAt(rows.bytes, rows.replyStart(row), rows.replyLength(row));
    const wentRound = previous !== null && this.#wasPassed(previous);
    const measurement = wentRound ? null : this.#measure(message, origin, disclosure);
    // An acknowledgement subject must come back as it was given out.
    const isKept = wentRound || reply === "" || reply.startsWith(ackPrefix);
    const target = wentRound ? null : this.#allowedTarget(subject, reply, origin, previous);
    const pending = isKept ? null : this.#openPending(reply, origin, previous, measurement);
    if (pending !== null && target?.startsWith("$JS.")) {
      this.#adaptToJetStream(pending, target);
    }
    const block = rows.headerLength(row) === 0 ? noBytes : message.headers;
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

  #adaptToJetStream(pending: PendingResponse, target: string): void {
    if (directGet.test(target)) {
      pending.mayBeEmpty();
    } else if (isPullRequest(target)) {
      this.#shared.markAsPull(pending);
    }
  }

  /** As targetOf; null too for a request to streams that its publisher did not mean to make. */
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
    // A hop is left where it began as an answer that came back through an import.
    const publisher = hop === null ? this.#shared.publisherOf(origin, first.subject) : "answerer";
    return isBorrowed(publisher, first.reply) ? null : target;
  }

  /** Whether somebody listens in the exporting account to what this subject becomes there. */
  hasInterest(subject: string): boolean {
    const target = this.targetOf(subject);
    return target !== null && this.#shared.fabric.hasInterest(this.exporter.index, target);
  }

  /** The system account serves others: it has to know whom. */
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

  /** What a trace records of a request on this subject. */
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

  /** What a request would have as headers behind this import, if it came from its publisher. */
  headersBehind(origin: SlotIndex, headers: Uint8Array, reply: string): Uint8Array {
    const { info } = this.#shared;
    return info.headersFor(origin, this.#disclosure, headers, forwardedReply(reply)) ?? headers;
  }

  /** Several servers may tell of one request. */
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

  /** A request must not go through both: they are one, or take from one export. */
  isSameWay(other: ServiceImportForwarder): boolean {
    const { offer } = this.taken;
    return other === this || (offer !== null && other.taken.offer === offer);
  }

  /** The subject in the exporting account, its mappings applied; null is lost. */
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

  /** A request must not go round: through one export it passes once. */
  #wasPassed(previous: Hop): boolean {
    for (let hop: Hop | null = previous; hop !== null; hop = hop.previous) {
      if (hop.forwarder !== null && this.isSameWay(hop.forwarder)) {
        return true;
      }
    }
    return false;
  }

  /** What was told at the first import stays; the last account on the way is named. */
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

/** The answers that arrive in one account, on all its `_R_` subjects. */
export class ReplyForwarder implements Subscriber {
  readonly account: Account;
  /** "_R_.xxxxxx." */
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
    const isLast = answered.isSingle || (answered.endsByEmpty && isBare(message));
    const hop = this.#hopBack(message, answered, origin);
    const { requester } = answered;
    const target = this.#targetOf(answered);
    const newReply = hop.pending === null ? hop.reply : shared.replySubjectOf(hop.pending);
    const trace = target === null ? null : shared.traceOf(row, previous);
    const passage = trace?.pass(this.#stepTo(requester, message.subject, target), message.headers);
    const isForwarded = shared.forward(row, requester, target, newReply, hop, passage?.headers);
    if (!isForwarded) {
      shared.fail(hop);
    }
    if (!isForwarded || isLast) {
      shared.pending.drop(answered, isForwarded ? "answered" : "noDelivery");
    } else {
      shared.pending.touch(answered);
    }
  }

  /** What a trace records of an answer that is not sent; who waited for it waits no longer. */
  giveUp(subject: string): TracedStep | null {
    const { pending } = this.#shared;
    const token = Uint8Array.from(subject.slice(this.prefix.length), (one) => one.charCodeAt(0));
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

  /** No trace follows an answer. */
  #stepTo(account: Account, from: string, to: string | null): TracedStep {
    return { account, from, to: to ?? nowhere, allowsTrace: false, answersTo: () => nowhere };
  }

  /** An answer may ask back: its own reply gets a `_R_` subject too, in the account of who asked first. */
  #hopBack(message: PassingMessage, answered: PendingResponse, origin: SlotIndex): HopStart {
    const { rows } = this.#shared.fabric;
    const row = message.row;
    const reply = byteTextAt(rows.bytes, rows.replyStart(row), rows.replyLength(row));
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

/** The end of a streamed answer. What wants a reply itself is none: a message of a stream, to be acknowledged. */
function isBare({ headerLength, bodyLength, replyLength }: PassingMessage): boolean {
  return headerLength === 0 && bodyLength === 0 && replyLength === 0;
}

/** A publisher of a fast batch says in its reply what it sends: the stream behind the import must read it. */
function forwardedReply(reply: string): string {
  return reply.endsWith(fastBatchEnd) ? reply : "";
}

/** What the requester gave, before the first import gave another. */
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
