// Represents a message that is not stored yet, while the admission rules check it and features rewrite it. A draft is mutable and
// points into the buffers that the message arrived in. Each stream reuses one for its publishes; code that stages messages
// creates its own.

import { NatsHeaders } from "./nats-headers.ts";

const noBytes: Uint8Array = new Uint8Array(0);

export type Rollup = "" | "sub" | "all";

export class MessageDraft {
  readonly kind = "append" as const;
  /** 0 until the message is committed. A mirrored message has the origin's sequence preset. */
  sequence = 0;
  /** If 0, the message is stamped when it is committed. */
  timeMicros = 0;
  restNanos = 0;
  /** Messages that arrived together share a round. 0 if the message arrived alone. */
  round = 0;
  /** The subject to store, after any subject transform, as byte text. */
  subject = "";
  replyBytes: Uint8Array = noBytes;
  replyStart = 0;
  replyLength = 0;
  /** The original reply subject of a fast batch that came through a service import, as byte text. Otherwise "". */
  publisherReply = "";
  headerBytes: Uint8Array = noBytes;
  headerStart = 0;
  headerLength = 0;
  bodyBytes: Uint8Array = noBytes;
  bodyStart = 0;
  bodyLength = 0;
  /** True for a message from a mirror, a source or the server itself. It may use headers that clients may not. */
  isFromOrigin = false;
  /** The headers that the server recognizes, parsed from the header block. */
  readonly headers: NatsHeaders = new NatsHeaders();

  // --- decisions of the admission rules. The entry carries all of them, so applying it needs no clock.
  messageId = "";
  /** 0 means no TTL, and -1 means that the message never expires. */
  ttlSeconds = 0;
  expiresMicros = 0;
  rollup: Rollup = "";
  /** The subject of a schedule to purge when this message is stored, or "". */
  purgesSchedule = "";
  /** A bit set of `messageTag` values. */
  tags = 0;
  /** The stream has interest retention and no consumer matches, so the message gets a sequence but is not stored. */
  isUnwanted = false;
  /** The new total of a counter as decimal text, or "" if the message is not a counter increment. */
  counterValue = "";

  /** Resets the draft for the next message. */
  clear(): void {
    this.sequence = 0;
    this.timeMicros = 0;
    this.restNanos = 0;
    this.round = 0;
    this.replyLength = 0;
    this.publisherReply = "";
    this.headerLength = 0;
    this.bodyLength = 0;
    this.isFromOrigin = false;
    this.messageId = "";
    this.ttlSeconds = 0;
    this.expiresMicros = 0;
    this.rollup = "";
    this.purgesSchedule = "";
    this.tags = 0;
    this.isUnwanted = false;
    this.counterValue = "";
    this.headers.clear();
  }

  setHeaders(block: Uint8Array): void {
    this.headerBytes = block;
    this.headerStart = 0;
    this.headerLength = block.length;
    this.headers.read(block, 0, block.length);
  }

  setBody(body: Uint8Array): void {
    this.bodyBytes = body;
    this.bodyStart = 0;
    this.bodyLength = body.length;
  }

  setReply(reply: Uint8Array): void {
    this.replyBytes = reply;
    this.replyStart = 0;
    this.replyLength = reply.length;
  }

  /** A view of the header block, not a copy. */
  get headerBlock(): Uint8Array {
    return this.headerBytes.subarray(this.headerStart, this.headerStart + this.headerLength);
  }

  get body(): Uint8Array {
    return this.bodyBytes.subarray(this.bodyStart, this.bodyStart + this.bodyLength);
  }

  get hasReply(): boolean {
    return this.replyLength > 0;
  }
}
