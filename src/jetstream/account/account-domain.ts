// Serves the subjects `$JS.<domain>.API.…` that clients of other JetStream domains use. The API, streams and consumers subscribe
// to their own prefixed subjects; this file forwards those of key-value and object stores.

import type { PassingMessage } from "../../broker/message.ts";
import type { AccountClient } from "../client/account-client.ts";

const domainQueue = "_midge_domain_";

/** Subjects after `$JS.<domain>.API.` that are republished without that prefix. */
const ownRoots: readonly string[] = ["$KV.>", "$OBJ.>"];
const apiRoots: readonly string[] = [
  "INFO",
  "STREAM.>",
  "CONSUMER.>",
  "DIRECT.>",
  "META.>",
  "SERVER.>",
  "ACCOUNT.>",
];

export interface DomainName {
  readonly source: string;
  readonly destination: string;
}

/** Lists the domain's subject mappings for the monitoring endpoints. "" means no domain. */
export function domainNames(domain: string, isSystem: boolean): readonly DomainName[] {
  if (domain === "") {
    return [];
  }
  const prefix = `$JS.${domain}.API.`;
  return isSystem
    ? [{ source: `${prefix}>`, destination: "$JS.API.>" }]
    : [
        ...apiRoots.map((root) => ({ source: `${prefix}${root}`, destination: `$JS.API.${root}` })),
        ...ownRoots.map((root) => ({ source: `${prefix}${root}`, destination: root })),
      ];
}

/** Forwards messages published to buckets under the domain prefix. Dispose of the result to stop. */
export function serveDomain(domain: string, accountClient: AccountClient): Disposable {
  const subscriptions = new DisposableStack();
  const prefix = `$JS.${domain}.API.`;
  const deliver = (message: PassingMessage): void => {
    const { reply, headers, origin } = message;
    const subject = message.subject.slice(prefix.length);
    accountClient.publish(subject, message.body, { reply, headers, origin });
  };
  for (const root of ownRoots) {
    // Every server of a cluster subscribes. The queue group ensures that only one forwards each message.
    subscriptions.use(accountClient.subscribe(`${prefix}${root}`, { deliver }, domainQueue));
  }
  return subscriptions;
}
