// Requests to streams that nobody made himself. An import may give `$JS.API.>` another name, which no check of a reply or a deliver
// subject knows: who names it there would have the server, or a service, ask in his place.

import type { Publisher } from "./request-info.ts";

const acting = /^\$JS\.(?:ACK|FC|SNAPSHOT|EVENT|(?:[^.]*\.)?API)\./;
/** What a gateway puts before a reply subject: two hashes of six characters each. */
const gatewayPrefix = "_GR_.cccccc.ssssss.";

/** Whether a message on this subject makes streams do something, or speaks for them. */
export function actsOnStreams(subject: string): boolean {
  return subject.startsWith("$JS.") && acting.test(subject);
}

/**
 * Of a message that reaches streams by another name. What servers ask for themselves, as mirrors and sources do, or pass on for
 * their clients, wants an answer; what they deliver wants none, or an acknowledgement.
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
