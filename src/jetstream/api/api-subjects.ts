// Lists the subjects that the JetStream API subscribes to. A server without JetStream needs them
// too, to relay requests.

/**
 * The API's subscriptions, after "API.". They cover as much as wildcards can while leaving out pull
 * requests and direct gets. Consumers and streams subscribe to those themselves, so that clients
 * get "no responders" when none exists. No two patterns may match the same subject, or a request
 * would be executed twice.
 */
const consumerSubjects: readonly string[] = [
  "CONSUMER.*.*",
  "CONSUMER.*.*.*",
  ...["CREATE", "DURABLE", "INFO", "DELETE", "LEADER", "PEER"].map(
    (verb) => `CONSUMER.${verb}.*.*.>`,
  ),
];
export const ownSubjects: readonly string[] = [
  "*",
  "*.*",
  "STREAM.*.>",
  "META.*.>",
  "ACCOUNT.*.>",
  ...consumerSubjects,
];
/** Under the domain prefix, only subjects with a known first token are accepted. */
export const domainSubjects: readonly string[] = [
  "INFO",
  "STREAM.>",
  "META.>",
  "SERVER.>",
  "ACCOUNT.>",
  "CONSUMER.*",
  ...consumerSubjects,
];
/**
 * The requests that a server without JetStream relays to the other servers of its cluster, through
 * the system account.
 */
export const relayedRequests: readonly string[] = ownSubjects.map(
  (subject) => `$JS.API.${subject}`,
);
