// Sends the replies to system requests, with the server stamp and compressed on request. Only gzip
// is supported; a request that accepts only other encodings gets a reply marked as `identity`.

import { passingBytes, passingBytesOfPieces } from "../base/passing-bytes.ts";
import type { JobQueue } from "../base/scheduler.ts";
import type { InternalPublishOptions } from "../broker/internal-client.ts";
import type { PassingMessage } from "../broker/message.ts";
import type { Subscriber } from "../broker/subscriber.ts";
import { goJson } from "../formats/go-json.ts";
import { isGradual, jsonPieces } from "../formats/gradual-json.ts";
import type { Compression } from "../ports/compression.ts";
import type { Host } from "../ports/host.ts";
import { headerBlock, headerValue } from "../protocol/headers.ts";
import type { ReplyError, Stamps } from "./envelope.ts";
import type { EventIds } from "./event-id.ts";
import type { SystemView } from "./system-view.ts";

const noHeaders = new Uint8Array(0);
const acceptEncoding = "Accept-Encoding";

/** An error may be accompanied by `data: null`, as from an endpoint that has no result. */
export interface ReplyContent {
  readonly data?: unknown;
  readonly error?: ReplyError;
}

/** The part of a request that its reply depends on. */
export type Request = Pick<PassingMessage, "subject" | "reply" | "headers" | "body">;

/**
 * What the publishers of events and the handlers of requests share. Each picks the parts that it
 * uses.
 */
export interface SystemParts extends Pick<Host, "clock" | "timers"> {
  readonly channel: SystemChannel;
  readonly stamps: Stamps;
  readonly replies: Replies;
  readonly ids: EventIds;
  readonly view: SystemView;
}

/**
 * Defines access to the system account: an internal client in it, and a check for subscription
 * interest.
 */
export interface SystemChannel {
  /** Copies the body at once. Returns the number of receivers; each remote server counts as one. */
  publish(subject: string, body: Uint8Array | string, options?: InternalPublishOptions): number;
  /**
   * Whether a receiver was too full for what was published. If so, `onWritable` is called once,
   * when it drains or disconnects.
   */
  mustWait(onWritable: () => void): boolean;
  /** Disposing ends the subscription. */
  subscribe(subject: string, subscriber: Subscriber, queue?: string): Disposable;
  /**
   * Like `subscribe`, but not advertised to other servers. For requests that only this server may
   * answer.
   */
  subscribeHere(subject: string, subscriber: Subscriber): Disposable;
  /** Whether the subject has any subscriber. Events without subscribers are not built. */
  hasInterest(subject: string): boolean;
}

export class Replies {
  readonly #channel: SystemChannel;
  readonly #stamps: Stamps;
  readonly #compression: Pick<Compression, "gzip"> | null;
  readonly #work: JobQueue;

  constructor(
    channel: SystemChannel,
    stamps: Stamps,
    compression: Pick<Compression, "gzip"> | null,
    work: JobQueue,
  ) {
    this.#channel = channel;
    this.#stamps = stamps;
    this.#compression = compression;
    this.#work = work;
  }

  send({ reply, headers }: Pick<Request, "reply" | "headers">, content: ReplyContent): void {
    const encoding = content.error
      ? ""
      : (headerValue(headers, acceptEncoding) ?? "").toLowerCase();
    const server = this.#stamps.next();
    if (isGradual(content.data)) {
      this.#sendGradually(reply, encoding, goJson(server), jsonPieces(content.data));
    } else {
      this.#publish(reply, encoding, passingBytes(goJson({ server, ...content })));
    }
  }

  /** Serialises a large reply over several turns. */
  #sendGradually(
    reply: string,
    encoding: string,
    server: string,
    pieces: Iterator<string, unknown>,
  ): void {
    const work = this.#work;
    const text = [`{"server":${server},"data":`];
    work.begin("system reply", () => {
      for (let piece = pieces.next(); piece.done !== true; piece = pieces.next()) {
        if (piece.value !== "") {
          text.push(piece.value);
        }
        if (work.isSpent) {
          return true;
        }
      }
      text.push("}");
      this.#publish(reply, encoding, passingBytesOfPieces(text));
      return false;
    });
  }

  #publish(reply: string, encoding: string, body: Uint8Array): void {
    if (encoding === "") {
      this.#channel.publish(reply, body);
    } else if (encoding.includes("gzip") && this.#compression) {
      const packed = this.#compression.gzip(body);
      this.#channel.publish(reply, packed, { headers: encodedAs("gzip") });
    } else {
      this.#channel.publish(reply, body, { headers: encodedAs("identity") });
    }
  }

  /** A reply without the envelope. */
  sendBare(request: Request, body: string): void {
    this.#channel.publish(request.reply, body, { headers: noHeaders });
  }
}

function encodedAs(encoding: string): Uint8Array {
  return headerBlock([["Content-Encoding", encoding]]);
}
