// Detects JetStream API requests that their publisher did not intend. An import can expose `$JS.API.>` under another subject,
// which the checks on reply and deliver subjects do not recognize. A client could use that subject to make the server or a
// service send a request on its behalf.

import type { Publisher } from "./request-info.ts";

const acting = /^\$JS\.(?:ACK|FC|SNAPSHOT|EVENT|(?:[^.]*\.)?API)\./;
/** The prefix that a gateway adds to a reply subject, with two hashes of six characters each. */
const gatewayPrefix = "_GR_.cccccc.ssssss.";

/** Whether a message on this subject controls JetStream or poses as a JetStream event. */
export function actsOnStreams(subject: string): boolean {
  return subject.startsWith("$JS.") && acting.test(subject);
}

/**
 * Whether a message that reaches JetStream under an imported subject is an unintended request. A server's own requests (mirrors,
 * sources) and those it forwards for clients have a reply subject. Its deliveries have none, or an acknowledgement subject.
 */
export function isBorrowed(publisher: Publisher, reply: string): boolean {
  return publisher === "server" ? reply === "" || isForJetStream(reply) : publisher === "answerer";
}

function isForJetStream(reply: string): boolean {
  let at = 0;
  while (reply.startsWith("_GR_.", at)) {
    at += gatewayPrefix.length;
  }
  return reply.startsWith("$JS.", at);
}
