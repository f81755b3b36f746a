// Decides whether a user may connect with a client id. Using the id of another user's session would discard that session's messages.

import { type Identity, isUnnamed, userKeyOf } from "../../auth/identity.ts";
import { readableText } from "../../base/byte-text.ts";
import type { Client } from "../../broker/session/client.ts";
import { matches } from "../../subjects/overlap.ts";
import type { StoredSession } from "../store/stored-session.ts";

type User = Pick<Client, "identity" | "permissionSet">;

/** Whether the user's rule allows a client id that the client has chosen. */
export function isClientIdAllowed({ mqttClientIds }: Identity, clientId: string): boolean {
  return mqttClientIds?.some((pattern) => matches(pattern, clientId)) ?? true;
}

/** Whether `mayTakeOver` can be false for this user. */
export function isRestricted({ permissionSet: set }: User): boolean {
  return set !== null && (set.limitsSubscriptions || set.permissions.isConfined);
}

/**
 * A user who is not confined may take over another user's session if it could have made all of its subscriptions, so that a device
 * keeps its session when its credentials are replaced. `connectedUser` has the client id on this server now.
 */
export function mayTakeOver(
  { identity, permissionSet }: User,
  session: StoredSession | undefined,
  connectedUser?: string,
): boolean {
  const holder = session?.user ?? connectedUser;
  if (permissionSet === null) {
    return true;
  }
  const { permissions } = permissionSet;
  const mayReceiveAll = (): boolean =>
    session?.subscriptions
      .values()
      .every(({ subject, queue }) =>
        permissions.maySubscribe(readableText(subject), readableText(queue)),
      ) ?? true;
  if (holder === userKeyOf(identity)) {
    const mayBeAnother = isUnnamed(identity) && (permissions.isConfined || holder === "");
    return !mayBeAnother || mayReceiveAll();
  }
  // A session of an earlier release has no user, and may be this user's own from before a change of permissions.
  return holder === undefined
    ? !permissions.isConfined || mayReceiveAll()
    : !permissions.isConfined && mayReceiveAll();
}
