// Serves the subjects `$JS.<domain>.API.…` that clients of other JetStream domains use. The API,
// streams and consumers subscribe to their own prefixed subjects; this file forwards pull requests
// and the subjects of key-value and object stores.

import { Timer } from "../../base/timer.ts";
import type { KeptMessage, PassingMessage } from "../../broker/message.ts";
import type { Host } from "../../ports/host.ts";
import type { AccountClient } from "../client/account-client.ts";
import { isOnlyDelayed, markedAsOfHub } from "../failover/pulls/resumed-pull.ts";

/**
 * Every server of a cluster subscribes. The queue group ensures that only one forwards each
 * message.
 */
export const domainQueue = "_midge_domain_";

/**
 * For this long after its start, a server keeps a hub's pull requests that find no consumer,
 * because its routes may not be up yet.
 */
const maxEarlyMillis = 10_000;
/** The pull requests of one account that a starting server keeps for a hub. */
const maxEarlyPulls = 4096;
/** A starting server keeps a hub's pull request only if its headers and body are no larger. */
const maxEarlyPullBytes = 4096;
const retryMillis = 50;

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

export interface DomainMapping {
  readonly source: string;
  readonly destination: string;
}

/**
 * Lists the domain's subject mappings. Monitoring reports them, and the resolver reverses them for
 * accounts with a default domain. "" means no domain.
 */
export function domainMappings(domain: string, isSystem: boolean): readonly DomainMapping[] {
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
 * Forwards pull requests under the domain's `prefix` to the consumers' plain subjects, keeping the
 * original sender. One subscription serves all consumers, so that they need no second one each.
 */
export function forwardPulls(
  { clock, timers }: Pick<Host, "clock" | "timers">,
  client: AccountClient,
  prefix: string,
): Disposable {
  const resources = new DisposableStack();
  const timer = new Timer();
  const startedMillis = clock.monotonicMillis();
  const isStarting = (): boolean => clock.monotonicMillis() < startedMillis + maxEarlyMillis;
  const liveServers = (): readonly string[] => client.liveServers ?? [];
  const early: Pick<KeptMessage, "subject" | "reply" | "headers" | "body">[] = [];
  // The number of receivers would also count a subscriber to ">", which serves no request.
  const mustWait = (subject: string): boolean => isStarting() && !client.hasListener(subject);
  const retry = (): void => {
    for (const one of early.splice(0)) {
      if (mustWait(one.subject)) {
        early.push(one);
      } else {
        client.publish(one.subject, one.body, one);
      }
    }
    if (early.length > 0) {
      timer.start(timers, retryMillis, retry);
    }
  };
  const deliver = (message: PassingMessage): void => {
    // Drop a repeated pull request if its original is still on its way to a live server.
    if (isOnlyDelayed(message, liveServers)) {
      return;
    }
    const { reply, origin } = message;
    const isOfHub = client.sourceOf?.(message) === "hub";
    const subject = `$JS.API.${message.subject.slice(prefix.length)}`;
    const headers = isOfHub ? markedAsOfHub(message.headers) : message.headers.slice();
    const body = message.body.slice();
    const fits = early.length < maxEarlyPulls && headers.length + body.length <= maxEarlyPullBytes;
    if (isOfHub && fits && mustWait(subject)) {
      early.push({ subject, reply, headers, body });
      timer.ensure(timers, retryMillis, retry);
    } else {
      client.publish(subject, body, { reply, headers, origin });
    }
  };
  resources.defer(() => timer.close());
  resources.use(client.subscribe(`${prefix}CONSUMER.MSG.NEXT.>`, { deliver }, domainQueue));
  return resources;
}
