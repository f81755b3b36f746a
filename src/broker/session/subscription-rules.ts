// Decides which subjects a client of any protocol may subscribe to, and which messages its
// subscriptions must filter out.

import type { Account } from "../../accounts/account.ts";
import { type Permissions, withDenied } from "../../accounts/permissions.ts";
import type { Identity } from "../../auth/identity.ts";
import { goQuote } from "../../formats/go-quote.ts";
import {
  subscriptionViolation,
  tooManyTokensViolation,
  violation,
} from "../../protocol/violation.ts";
import { clusterSubjects, reservedQueue } from "../../subjects/reserved.ts";
import type { SubscribeOptions } from "../../wasm/fabric.ts";
import type { Admission } from "../admission/admission.ts";
import type { Connection } from "../connection/connection.ts";
import type { Client } from "./client.ts";
import type { PermissionSet } from "./permission-sets.ts";
import type { SessionDeps } from "./session-deps.ts";

type SubscribingClient = Client & {
  readonly connection: Connection;
  readonly admission: Admission;
};

/**
 * Raft frames travel in the system account and contain the messages of every account, so its
 * clients may not receive them.
 */
export function acquirePermissions(
  deps: SessionDeps,
  account: Account,
  identity: Identity | null,
): PermissionSet | null {
  const own = identity?.permissions ?? null;
  return deps.permissionSets.acquire(
    deps.isSystemAccount(account)
      ? withDenied(own, { publish: [], subscribe: [clusterSubjects] })
      : own,
  );
}

/** Returns the deny filter that must be applied to every message of a subscription. */
export function denials(
  permissions: Permissions | undefined,
  subject: string,
  queue: string,
): Pick<SubscribeOptions, "filtersDenied" | "alsoDenied"> {
  if (permissions?.needsDenyFilter(subject, queue) !== true) {
    return { filtersDenied: false };
  }
  return { filtersDenied: true, alsoDenied: permissions.deniedToQueue(queue) };
}

/** Sends the client an error if the subscription is not allowed. */
export function maySubscribe(
  deps: SessionDeps,
  session: SubscribingClient,
  subject: string,
  queue: string,
  sid: string,
): boolean {
  const { connection } = session;
  const { limits } = deps;
  const permissions = session.permissionSet?.permissions;
  if (queue === reservedQueue || permissions?.maySubscribe(subject, queue) === false) {
    connection.sendViolation(subscriptionViolation(subject, queue));
    const queueText = queue === "" ? "" : `, Queue: ${goQuote(queue)}`;
    const what = `Subject ${goQuote(subject)}${queueText}, SID ${sid}`;
    deps.log.error(`${connection.label} - Subscription Violation - ${what}`);
    return false;
  }
  const { maxSubscriptionTokens } = limits;
  if (maxSubscriptionTokens > 0 && subject.split(".").length > maxSubscriptionTokens) {
    connection.sendViolation(tooManyTokensViolation(subject));
    const what = `Subject ${goQuote(subject)}, SID ${sid}`;
    deps.log.error(`${connection.label} - Subscription Violation Too Many Tokens - ${what}`);
    return false;
  }
  if (session.admission.isAtSubscriptionLimit(session.account)) {
    session.admission.exceed(session.account, violation.tooManySubscriptions);
    return false;
  }
  return true;
}
