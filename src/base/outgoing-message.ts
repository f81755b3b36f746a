// Describes a server-generated message as byte ranges in arbitrary buffers. The sender mutates and
// reuses the object, so the receiver must copy everything immediately.

const none: Uint8Array = new Uint8Array(0);

export class OutgoingMessage {
  /** The subject used to match subscriptions. */
  toBytes: Uint8Array = none;
  toStart = 0;
  toLength = 0;
  /** The subject delivered to subscribers. If its length is 0, the matched subject is used. */
  subjectBytes: Uint8Array = none;
  subjectStart = 0;
  subjectLength = 0;
  /** The reply subject; length 0 if there is none. */
  replyBytes: Uint8Array = none;
  replyStart = 0;
  replyLength = 0;
  /** A complete header block; length 0 if there is none. */
  headerBytes: Uint8Array = none;
  headerStart = 0;
  headerLength = 0;
  bodyBytes: Uint8Array = none;
  bodyStart = 0;
  bodyLength = 0;
  /**
   * A performance hint: the matched subject will not be used again, as with the inbox of a single
   * request.
   */
  isOnce = false;

  /** Builds a message from whole buffers, off the hot path. */
  static of(
    to: Uint8Array,
    headers: Uint8Array,
    body: Uint8Array,
    subject: Uint8Array = none,
    reply: Uint8Array = none,
  ): OutgoingMessage {
    const message = new OutgoingMessage();
    message.toBytes = to;
    message.toLength = to.length;
    message.subjectBytes = subject;
    message.subjectLength = subject.length;
    message.replyBytes = reply;
    message.replyLength = reply.length;
    message.headerBytes = headers;
    message.headerLength = headers.length;
    message.bodyBytes = body;
    message.bodyLength = body.length;
    return message;
  }
}
