// Serves direct gets (ADR-31), which return one raw message or a batch without going through the JetStream API. A message that is
// not durable yet is only sent once it is.

import { utf8Bytes } from "../../../base/bytes.ts";
import { OutgoingMessage } from "../../../base/outgoing-message.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { Subscriber } from "../../../broker/subscriber.ts";
import type { Log } from "../../../ports/log.ts";
import { reservedQueue } from "../../../subjects/reserved.ts";
import { hasWildcard } from "../../../subjects/subject.ts";
import type { AccountClient } from "../../client/account-client.ts";
import { apiLevel } from "../../engine-settings.ts";
import {
  type ReadResult,
  readLast,
  readLastOf,
  readMessage,
  readNext,
} from "../../store/message-reads.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { NatsHeaders, natsHeader } from "../publish/nats-headers.ts";
import type { AckQueue } from "../publish/publish-ack.ts";
import type { StreamSettings } from "../stream-deps.ts";
import {
  BatchRead,
  beginMetadata,
  type DirectAnswers,
  LastOfManyRead,
  missingStatus,
  startOf,
} from "./direct-batch.ts";
import {
  badRequest,
  type DirectGetRequest,
  readLastRequest,
  readRequest,
} from "./direct-get-request.ts";
import { MessageMetadata } from "./message-metadata.ts";

const none: Uint8Array = new Uint8Array(0);
const requiredLevel = "412 Required Api Level";
/** A replica that cannot serve a request responds as if it were absent. */
const noResponders = "503";

export interface DirectGetDeps {
  readonly name: string;
  readonly log: Log;
  readonly store: MessageStore;
  readonly accountClient: AccountClient;
  readonly settings: StreamSettings;
  readonly visibleSequence: number;
  readonly isReplicated: boolean;
}

/** The parts of a request message that a direct get uses. */
export type DirectRequest = Pick<
  PassingMessage,
  "bytes" | "replyStart" | "replyLength" | "headerStart" | "headerLength" | "body" | "bodyLength"
>;

/** Holds back the requests to a replica that may be out of date. */
export interface ReadGate {
  mustWait(): boolean;
  wait(onDone: (mayAnswer: boolean) => void): void;
}

export class DirectGet implements DirectAnswers {
  readonly #deps: DirectGetDeps;
  readonly #queue: AckQueue;
  readonly metadata: MessageMetadata;
  readonly #message: MessageView = new MessageView();
  readonly #headers: NatsHeaders = new NatsHeaders();
  readonly #outgoing: OutgoingMessage = new OutgoingMessage();
  #own: Disposable | null = null;
  #origin: { readonly name: string; readonly service: Disposable } | null = null;
  /** Null if the local store is always up to date. */
  gate: ReadGate | null = null;

  constructor(deps: DirectGetDeps, queue: AckQueue) {
    this.#deps = deps;
    this.#queue = queue;
    this.metadata = new MessageMetadata(deps.name);
  }

  get store(): MessageStore {
    return this.#deps.store;
  }

  /** Starts or stops serving requests under the stream's own name. */
  serveOwn(isServed: boolean): void {
    if (isServed) {
      this.#own ??= this.serve(this.#deps.name);
    } else {
      this.#own?.[Symbol.dispose]();
      this.#own = null;
    }
  }

  /** On a follower of a mirror, serves requests under the origin's name. An empty name stops that. */
  serveOrigin(name: string): void {
    if (name !== (this.#origin?.name ?? "")) {
      this.#origin?.service[Symbol.dispose]();
      this.#origin = name === "" ? null : { name, service: this.serve(name) };
    }
  }

  end(): void {
    this.serveOwn(false);
    this.serveOrigin("");
  }

  /** Serves requests under this stream name, which may be a mirror's origin, until the result is disposed. */
  serve(stream: string): Disposable {
    const { accountClient, settings } = this.#deps;
    const prefixes = ["$JS.API.DIRECT.GET."];
    if (settings.domain !== "") {
      prefixes.push(`$JS.${settings.domain}.API.DIRECT.GET.`);
    }
    const subscriptions = prefixes.flatMap((prefix) => [
      accountClient.subscribe(`${prefix}${stream}`, new RequestSubscriber(this), reservedQueue),
      accountClient.subscribe(
        `${prefix}${stream}.>`,
        new LastRequestSubscriber(this, prefix.length + stream.length + 1),
        reservedQueue,
      ),
    ]);
    return {
      [Symbol.dispose]: (): void => {
        for (const subscription of subscriptions.splice(0)) {
          subscription[Symbol.dispose]();
        }
      },
    };
  }

  /** Serves a request immediately, or once the read gate allows it. */
  take(passing: PassingMessage, lastOf: string | null): void {
    if (passing.replyLength > 0 && this.gate?.mustWait()) {
      const kept = keptRequest(passing);
      this.gate.wait((mayAnswer) =>
        mayAnswer ? this.answer(kept, lastOf) : this.#refuse(kept, noResponders),
      );
    } else {
      this.answer(passing, lastOf);
    }
  }

  /** `lastOf` is the subject appended to the API subject, or null if the request is entirely in the body. */
  answer(passing: DirectRequest, lastOf: string | null): void {
    if (passing.replyLength === 0) {
      return;
    }
    if (passing.headerLength > 0 && this.#lacksLevel(passing)) {
      this.#refuse(passing, requiredLevel);
      return;
    }
    if (lastOf !== null && passing.bodyLength === 0) {
      this.#sendLast(passing, lastOf);
      return;
    }
    const { log } = this.#deps;
    const request =
      lastOf === null ? readRequest(passing.body, log) : readLastRequest(passing.body, lastOf, log);
    if (typeof request === "string") {
      this.#refuse(passing, request);
      return;
    }
    this.#serve(passing, request);
  }

  refuseBad(passing: DirectRequest): void {
    if (passing.replyLength > 0) {
      this.#refuse(passing, badRequest);
    }
  }

  // --- operations for batches

  get maxBytes(): number {
    return this.#deps.settings.maxPending;
  }

  /** Whether a client's connection has too much buffered output. If so, `onWritable` is called once when it has space again. */
  mustWait(onWritable: () => void): boolean {
    return this.#deps.accountClient.mustWait(onWritable);
  }

  sendStatus(to: Uint8Array, status: string, isHeld: boolean): void {
    const block = utf8Bytes(`NATS/1.0 ${status}\r\n\r\n`);
    this.#send(to, 0, to.length, block, none, 0, 0, isHeld);
  }

  sendMessage(to: Uint8Array, message: MessageView, headers: Uint8Array, isHeld: boolean): void {
    this.#send(
      to,
      0,
      to.length,
      headers,
      message.bytes,
      message.bodyStart,
      message.bodyLength,
      isHeld,
    );
  }

  /** Whether the message must become durable before it is sent. */
  isHeld(sequence: number): boolean {
    return !this.#deps.isReplicated && sequence > this.#deps.visibleSequence;
  }

  #lacksLevel(passing: DirectRequest): boolean {
    this.#headers.read(passing.bytes, passing.headerStart, passing.headerLength);
    const needed = this.#headers.number(natsHeader.requiredApiLevel);
    return needed !== null && (needed < 0 || needed > apiLevel);
  }

  #serve(passing: DirectRequest, request: DirectGetRequest): void {
    if (request.multi_last.length > 0) {
      new LastOfManyRead(this, replyOf(passing), request).run();
      return;
    }
    if (request.batch > 0) {
      new BatchRead(this, replyOf(passing), request).run();
      return;
    }
    if (request.last_by_subj !== "" && !request.no_hdr) {
      this.#sendLast(passing, request.last_by_subj);
      return;
    }
    const message = this.#message;
    const result = this.#find(request, message);
    if (result === "found") {
      this.#sendFound(passing, message, !request.no_hdr);
    } else {
      this.#refuse(passing, missingStatus[result]);
    }
  }

  #find(request: DirectGetRequest, message: MessageView): ReadResult {
    const { store } = this.#deps;
    if (request.last_by_subj !== "") {
      return this.#readLast(request.last_by_subj, message);
    }
    const from = startOf(store, request);
    if (from === "unavailable") {
      return from;
    }
    if (request.next_by_subj !== "") {
      return readNext(store, new SubjectFilter([request.next_by_subj]), from, message);
    }
    return from > 0 ? readMessage(store, from, message) : "absent";
  }

  #sendLast(passing: DirectRequest, subject: string): void {
    const message = this.#message;
    const result = this.#readLast(subject, message);
    if (result === "found") {
      this.#sendFound(passing, message, true);
    } else {
      this.#refuse(passing, missingStatus[result]);
    }
  }

  #readLast(subject: string, message: MessageView): ReadResult {
    const { store } = this.#deps;
    return hasWildcard(subject)
      ? readLast(store, new SubjectFilter([subject]), store.state.lastSequence, message)
      : readLastOf(store, subject, message);
  }

  #sendFound(passing: DirectRequest, message: MessageView, hasMetadata: boolean): void {
    const { metadata } = this;
    if (hasMetadata) {
      beginMetadata(metadata, message, "get");
      metadata.end();
    }
    this.#send(
      passing.bytes,
      passing.replyStart,
      passing.replyLength,
      hasMetadata ? metadata.block : none,
      message.bytes,
      message.bodyStart,
      message.bodyLength,
      this.isHeld(message.sequence),
    );
  }

  #refuse(passing: DirectRequest, status: string): void {
    this.sendStatus(replyOf(passing), status, false);
  }

  #send(
    to: Uint8Array,
    toStart: number,
    toLength: number,
    headers: Uint8Array,
    body: Uint8Array,
    bodyStart: number,
    bodyLength: number,
    isHeld: boolean,
  ): void {
    const { accountClient, store } = this.#deps;
    if (isHeld && store.durable < store.written) {
      this.#queue.send(
        store.written,
        to.subarray(toStart, toStart + toLength),
        headers,
        body.subarray(bodyStart, bodyStart + bodyLength),
      );
      return;
    }
    const outgoing = this.#outgoing;
    outgoing.toBytes = to;
    outgoing.toStart = toStart;
    outgoing.toLength = toLength;
    outgoing.headerBytes = headers;
    outgoing.headerStart = 0;
    outgoing.headerLength = headers.length;
    outgoing.bodyBytes = body;
    outgoing.bodyStart = bodyStart;
    outgoing.bodyLength = bodyLength;
    accountClient.deliver(outgoing);
  }
}

class RequestSubscriber implements Subscriber {
  readonly #gets: DirectGet;

  constructor(gets: DirectGet) {
    this.#gets = gets;
  }

  deliver(passing: PassingMessage): void {
    this.#gets.take(passing, null);
  }
}

class LastRequestSubscriber implements Subscriber {
  readonly #gets: DirectGet;
  readonly #prefixLength: number;

  constructor(gets: DirectGet, prefixLength: number) {
    this.#gets = gets;
    this.#prefixLength = prefixLength;
  }

  deliver(passing: PassingMessage): void {
    const subject = passing.subject.slice(this.#prefixLength);
    if (subject === "") {
      this.#gets.refuseBad(passing);
    } else {
      this.#gets.take(passing, subject);
    }
  }
}

function keptRequest(passing: PassingMessage): DirectRequest {
  const { replyLength, headerLength, bodyLength } = passing;
  const bytes = new Uint8Array(replyLength + headerLength);
  bytes.set(replyOf(passing));
  bytes.set(passing.headers, replyLength);
  const header = { headerStart: replyLength, headerLength };
  return { bytes, replyStart: 0, replyLength, ...header, body: passing.body.slice(), bodyLength };
}

function replyOf(passing: DirectRequest): Uint8Array {
  return passing.bytes.slice(passing.replyStart, passing.replyStart + passing.replyLength);
}
