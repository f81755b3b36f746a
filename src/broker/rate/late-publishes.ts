// Rejects the stream publishes of a backlog before their client gives up, so that it knows that
// they are not stored. Other requests stay in the backlog, because core NATS has no error that a
// client would not take for the reply.

import type { Destination } from "../../accounts/destinations.ts";
import { utf8Bytes } from "../../base/text.ts";
import { type PublishParts, partsOfPublish, publishesIn } from "./client-framing.ts";
import type { Framing } from "./framing.ts";
import type { InputBacklog, Lane, Span } from "./input-backlog.ts";
import { type LimitedClient, type LimitedConnection, listenerOf } from "./limited-client.ts";
import { LinkedStreams, type LinkedStreamsDeps } from "./linked-streams.ts";
import { ObjectUploads } from "./object-uploads.ts";

/** The official clients wait five seconds for the acknowledgement of a stream. */
export const maxPublishWaitMillis = 4000;
/**
 * After these waits, the server begins to find out whether a request goes to a stream beyond a
 * link.
 */
const watchAfterMillis = 100;
const examineAfterMillis = 1500;
const minTraceMillis = 800;
const examineBatchSize = 64;

/**
 * The error of a stream that is overloaded. Status 503 would make clients send the message again,
 * out of order.
 */
const rejection =
  '{"error":{"code":429,"err_code":10167,"description":"too many requests: rate limit exceeded"},"stream":"","seq":0}';

/** The streams of other domains are not known here, but a bucket's subjects identify it. */
function isKeySubject(subject: string): boolean {
  const [first, , third, fourth] = subject.split(".", 4);
  return first === "$KV" || (first === "$JS" && third === "API" && fourth === "$KV");
}

export interface LatePublishesDeps extends LinkedStreamsDeps {
  isStreamSubject(destination: Destination): boolean;
  onRejected(connection: LimitedConnection): void;
}

export class LatePublishes {
  readonly uploads: ObjectUploads = new ObjectUploads();
  readonly linked: LinkedStreams;
  readonly #framing: Framing;
  readonly #deps: LatePublishesDeps;
  readonly #client: LimitedClient;
  readonly #backlog: InputBacklog;

  constructor(
    deps: LatePublishesDeps,
    client: LimitedClient,
    backlog: InputBacklog,
    framing: Framing,
  ) {
    this.linked = new LinkedStreams(deps, client);
    this.#framing = framing;
    this.#deps = deps;
    this.#client = client;
    this.#backlog = backlog;
  }

  get dueMillis(): number {
    const { requests, examined, uploads } = this.#backlog;
    return Math.min(
      requests.sinceMillis + examineAfterMillis,
      Math.min(examined.sinceMillis, uploads.sinceMillis) + maxPublishWaitMillis,
    );
  }

  /**
   * Examines some waiting requests, or handles one that cannot succeed in time. Returns false if
   * there is nothing to do.
   */
  step(nowMillis: number): boolean {
    const backlog = this.#backlog;
    if (backlog.requests.sinceMillis + examineAfterMillis <= nowMillis) {
      this.#examine(nowMillis);
      return true;
    }
    if (!this.#isLate(backlog.examined, nowMillis)) {
      return this.#rejectsUpload(nowMillis);
    }
    const span = backlog.take(backlog.examined, 1);
    const parts = partsOfPublish(span.bytes);
    const isForStream =
      this.#isKnownStream(parts.subject) || this.linked.acknowledges(parts.subject, nowMillis);
    if (!isForStream || !this.#reject(parts)) {
      backlog.append(backlog.late, span);
    }
    return true;
  }

  /** Call this before the span of requests is published. */
  onAdmitted({ bytes, sinceMillis }: Span, nowMillis: number): void {
    const parts = sinceMillis + watchAfterMillis <= nowMillis ? partsOfPublish(bytes) : null;
    if (parts !== null && !this.#isKnownStream(parts.subject)) {
      this.linked.watchResponse(parts, nowMillis);
    }
  }

  #examine(nowMillis: number): void {
    const backlog = this.#backlog;
    const span = backlog.take(backlog.requests, examineBatchSize);
    let { sinceMillis } = span;
    for (const subject of new Set(
      publishesIn(span.bytes, this.#framing).map((one) => one.subject),
    )) {
      if (!this.#isKnownStream(subject) && this.linked.trace(subject, nowMillis)) {
        // A request that was read late must still wait for the trace.
        sinceMillis = Math.max(sinceMillis, nowMillis + minTraceMillis - maxPublishWaitMillis);
      }
    }
    backlog.append(backlog.examined, { ...span, sinceMillis });
  }

  #isKnownStream(subject: string): boolean {
    const { destinationsOf, isStreamSubject } = this.#deps;
    return (
      isKeySubject(subject) || destinationsOf(this.#client.account, subject).some(isStreamSubject)
    );
  }

  /**
   * A client also fails its uploads when it is disconnected, and purges their chunks on its next
   * connection.
   */
  #rejectsUpload(nowMillis: number): boolean {
    const lane = this.#backlog.uploads;
    if (lane.first === null) {
      return false;
    }
    const parts = partsOfPublish(lane.first.bytes);
    const hasFailed =
      this.#client.isDisconnected || this.#isLate(lane, nowMillis) || this.uploads.hasFailed(parts);
    if (hasFailed) {
      this.#backlog.take(lane);
      this.uploads.fail(parts.subject);
      this.#client.countDropped(this.#reject(parts) ? 0 : 1);
    }
    return hasFailed;
  }

  /** A publish that only a slow receiver has delayed is treated as it would be without a limit. */
  #isLate({ sinceMillis }: Lane, nowMillis: number): boolean {
    return (
      sinceMillis + maxPublishWaitMillis <= nowMillis &&
      this.#client.throttle.hasWaitedSince(sinceMillis)
    );
  }

  /**
   * Sends the error to the client only, because its reply subject has not been checked. Returns
   * false if it does not subscribe to that.
   */
  #reject({ reply }: PublishParts): boolean {
    const { fabric, onRejected } = this.#deps;
    const { connection } = this.#client;
    const listener = listenerOf(fabric, this.#client, reply);
    if (listener === undefined) {
      return false;
    }
    connection.write(
      utf8Bytes(`MSG ${reply} ${listener.sid} ${rejection.length}\r\n${rejection}\r\n`),
    );
    if (listener.max === listener.delivered + 1) {
      fabric.unsubscribe(listener.ref);
    }
    onRejected(connection);
    return true;
  }
}
