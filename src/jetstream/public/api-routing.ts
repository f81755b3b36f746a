// Exports the subjects and relays by which API requests reach another server or domain. Servers
// without JetStream use them too.

export { relayedRequests } from "../api/api-subjects.ts";
export { domainMappings, domainQueue } from "../api/domain-subjects.ts";
export { RelayedReplies } from "../api/relayed-replies.ts";
