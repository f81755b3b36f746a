// Serves the subjects `$JS.<domain>.API.…` that clients of other JetStream domains use. The API, streams and consumers subscribe
// to their own prefixed subjects; this file forwards pull requests and the subjects of key-value and object stores.

import type { PassingMessage } from "../../broker/message.ts";
import type { AccountClient } from "../client/account-client.ts";

/** Every server of a cluster subscribes. The queue group ensures that only one forwards each message. */
const domainQueue = "_midge_domain_";

/** Subjects after `$JS.<domain>.API.` that are republished without that prefix. */
const bucketRoots: readonly string[] = ["$KV.>", "$OBJ.>"];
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
        ...bucketRoots.map((root) => ({ source: `${prefix}${root}`, destination: root })),
      ];
}

/** Forwards messages published to buckets under the domain's `prefix`. */
export function forwardBuckets(client: AccountClient, prefix: string): readonly Disposable[] {
  const deliver = (message: PassingMessage): void => {
    const { reply, headers, origin } = message;
    client.publish(message.subject.slice(prefix.length), message.body, { reply, headers, origin });
  };
  return bucketRoots.map((root) => client.subscribe(`${prefix}${root}`, { deliver }, domainQueue));
}

/**
 * Forwards pull requests under the domain's `prefix` to the consumers' plain subjects, keeping the original sender. One
 * subscription serves all consumers, so that they need no second one each.
 */
export function forwardPulls(client: AccountClient, prefix: string): Disposable {
  const deliver = (message: PassingMessage): void => {
    const { subject, reply, origin } = message;
    const options = { reply, headers: message.headers.slice(), origin };
    client.publish(`$JS.API.${subject.slice(prefix.length)}`, message.body.slice(), options);
  };
  return client.subscribe(`${prefix}CONSUMER.MSG.NEXT.>`, { deliver }, domainQueue);
}
