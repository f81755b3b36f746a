// Builds deliveries from inside the server in varied buffer layouts, to catch ignored offsets. The
// parts are scattered by default. Every second delivery has subject, headers and body contiguous,
// as in a store, and every third has the reply subject directly after the target subject.

import { OutgoingMessage } from "../../src/base/outgoing-message.ts";
import { bytes } from "../contract/fabric/fabric-stage.ts";

export function outgoing(
  to: string,
  displaySubject: string,
  reply: string,
  headers: Uint8Array,
  body: Uint8Array,
): OutgoingMessage {
  const message = new OutgoingMessage();
  message.toBytes = bytes(`x${to}`);
  message.toStart = 1;
  message.toLength = to.length;
  message.subjectBytes = bytes(`xy${displaySubject}z`);
  message.subjectStart = 2;
  message.subjectLength = displaySubject.length;
  message.replyBytes = bytes(reply);
  message.replyLength = reply.length;
  message.headerBytes = headers;
  message.headerLength = headers.length;
  message.bodyBytes = body;
  message.bodyLength = body.length;
  if ((body.length + displaySubject.length) % 2 === 0) {
    layInOnePiece(message);
  }
  if ((body.length + reply.length) % 3 === 0) {
    message.replyBytes = bytes(`x${to}${reply}`);
    message.replyStart = 1 + to.length;
    message.toBytes = message.replyBytes;
  }
  return message;
}

function layInOnePiece(message: OutgoingMessage): void {
  const { subjectStart, subjectLength, headerLength, bodyLength } = message;
  const subject = message.subjectBytes.subarray(subjectStart, subjectStart + subjectLength);
  const start = 3;
  const all = new Uint8Array(start + subjectLength + headerLength + bodyLength + 1);
  all.set(subject, start);
  message.subjectBytes = all;
  message.subjectStart = start;
  message.headerStart = start + subjectLength;
  all.set(message.headerBytes, message.headerStart);
  message.headerBytes = all;
  message.bodyStart = message.headerStart + headerLength;
  all.set(message.bodyBytes, message.bodyStart);
  message.bodyBytes = all;
}
