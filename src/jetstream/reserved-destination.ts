// Recognises subjects on which a message is a command to the server. JetStream publishes without
// permission checks, so it never sends to such a subject when a user chose it: that would make a
// request which the user may not be allowed to make.

import {
  gatewayReplyPrefix,
  oldGatewayReplyPrefix,
  serviceReplyPrefix,
} from "../subjects/reserved.ts";

const replyPrefixes: readonly string[] = [
  serviceReplyPrefix,
  gatewayReplyPrefix,
  oldGatewayReplyPrefix,
];
const ownRoots = /^\$JS\.(?:ACK|FC|SNAPSHOT|EVENT)(?:\.|$)/;
/** Matches API subjects with or without a domain. */
const apiRoots = /^\$JS\.(?:[^.]+\.)?API(?:\.|$)/;

/** Checks the destination of deliveries, republished messages and backups. */
export function isReservedDestination(subject: string): boolean {
  return isReservedExceptApi(subject) || apiRoots.test(subject);
}

/** Checks the destination for mirrors and sources, which do need to send API requests. */
export function isReservedExceptApi(subject: string): boolean {
  return ownRoots.test(subject) || replyPrefixes.some((prefix) => subject.startsWith(prefix));
}
