// The subjects on which a message is an order to the server. JetStream publishes without permissions, so it sends nothing
// there that a user addressed: that would be a request in his name which he may not be allowed to make.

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
/** With or without a domain. */
const apiRoots = /^\$JS\.(?:[^.]+\.)?API(?:\.|$)/;

/** For deliveries, copies and backups. */
export function isReservedDestination(subject: string): boolean {
  return isReservedExceptApi(subject) || apiRoots.test(subject);
}

/** For mirrors and sources, whose requests are meant for an API. */
export function isReservedExceptApi(subject: string): boolean {
  return ownRoots.test(subject) || replyPrefixes.some((prefix) => subject.startsWith(prefix));
}
