// Rejects the stream publishes of a backlog before their client gives up, so that it knows that they are not stored. Other requests
// stay in the backlog, because core NATS has no error that a client would not take for the reply.

import type { Account } from "../../accounts/account.ts";
import { byteTextBytes } from "../../base/byte-text.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import { type PublishParts, partsOfPublish } from "./client-framing.ts";
import type { InputBacklog, Lane } from "./input-backlog.ts";
import { type LimitedClient, type LimitedConnection, listenerOf } from "./limited-client.ts";
import { ObjectUploads } from "./object-uploads.ts";

/** The official clients wait five seconds for the acknowledgement of a stream. */
export const maxPublishWaitMillis = 4000;

/** The error of a stream that is overloaded. Status 503 would make clients send the message again, out of order. */
const rejection =
  '{"error":{"code":429,"err_code":10167,"description":"too many requests: rate limit exceeded"},"stream":"","seq":0}';

/** The streams of other domains are not known here, but a bucket's subjects identify it. */
function isKeySubject(subject: string): boolean {
  const [first, , third, fourth] = subject.split(".", 4);
  return first === "$KV" || (first === "$JS" && third === "API" && fourth === "$KV");
}

export interface LatePublishesDeps {
  readonly fabric: Fabric;
  isStreamSubject(account: Account, subject: string): boolean;
  onRejected(connection: LimitedConnection): void;
}

export class LatePublishes {
  readonly uploads: ObjectUploads = new ObjectUploads();
  readonly #deps: LatePublishesDeps;
  readonly #client: LimitedClient;
  readonly #backlog: InputBacklog;

  constructor(deps: LatePublishesDeps, client: LimitedClient, backlog: InputBacklog) {
    this.#deps = deps;
    this.#client = client;
    this.#backlog = backlog;
  }

  get dueMillis(): number {
    const { requests, uploads } = this.#backlog;
    return Math.min(requests.sinceMillis, uploads.sinceMillis) + maxPublishWaitMillis;
  }

  /** Handles one publish that cannot succeed in time. Returns false if there is none. */
  step(nowMillis: number): boolean {
    const backlog = this.#backlog;
    if (!this.#isLate(backlog.requests, nowMillis)) {
      return this.#rejectsUpload(nowMillis);
    }
    const span = backlog.take(backlog.requests, 1);
    const parts = partsOfPublish(span.bytes);
    const isForStream =
      isKeySubject(parts.subject) ||
      this.#deps.isStreamSubject(this.#client.account, parts.subject);
    if (!isForStream || !this.#reject(parts)) {
      backlog.append(backlog.late, span);
    }
    return true;
  }

  /** A client also fails its uploads when it is disconnected, and purges their chunks on its next connection. */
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

  /** Sends the error to the client only, because its reply subject has not been checked. Returns false if it does not subscribe to that. */
  #reject({ reply }: PublishParts): boolean {
    const { fabric, onRejected } = this.#deps;
    const { connection } = this.#client;
    const listener = listenerOf(fabric, this.#client, reply);
    if (listener === undefined) {
      return false;
    }
    connection.write(
      byteTextBytes(`MSG ${reply} ${listener.sid} ${rejection.length}\r\n${rejection}\r\n`),
    );
    if (listener.max === listener.delivered + 1) {
      fabric.unsubscribe(listener.ref);
    }
    onRejected(connection);
    return true;
  }
}
