// Decides whether a user may connect with a client id. Using the id of another user's session would
// discard that session's messages.

import { type Identity, userKeyOf } from "../../auth/identity.ts";
import { digestToken } from "../../base/ids.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { Client } from "../../broker/session/client.ts";
import type { Crypto } from "../../ports/crypto.ts";
import { matches } from "../../subjects/overlap.ts";
import type { StoredSession } from "../store/stored-session.ts";

type User = Pick<Client, "identity" | "permissionSet">;

/** Identifies the user of a connection within its account. */
export interface SessionOwner {
  readonly user: string;
  /** The result of `loginOf`. */
  readonly login: readonly string[] | undefined;
}

/** A connection that asks for a client id. */
interface Claimant extends Pick<SessionOwner, "login"> {
  /** The result of `hasOwnName`. */
  readonly hasOwnName: boolean;
}

/** A longer publish allow list is stored as one digest. */
const maxLoginSubjects = 64;
const digestLength = 12;

/**
 * An auth callout can give several users one name. The server distinguishes them by digests of the
 * user name that the client sent and of the subjects to which it may publish. Returns undefined for
 * other users.
 */
export function loginOf(
  crypto: Pick<Crypto, "sha256">,
  identity: Identity | null,
  sentName: string,
): readonly string[] | undefined {
  if (!identity?.token?.isByCallout) {
    return undefined;
  }
  const subjects = identity.permissions?.publish.allow ?? [">"];
  return [`user ${sentName}`]
    .concat(subjects.length > maxLoginSubjects ? subjects.toSorted().join(" ") : subjects)
    .map((part) => digestToken(crypto.sha256(utf8Bytes(part)), digestLength));
}

/**
 * Whether the name from an auth callout confirms one that the client sent, and so is not a label
 * for several users.
 */
export function hasOwnName(identity: Identity | null, sentName: string, clientId: string): boolean {
  const name = identity?.token?.user.name ?? "";
  return name !== "" && (name === sentName || name === clientId);
}

/** Whether the user's rule allows a client id that the client has chosen. */
export function isClientIdAllowed({ mqttClientIds }: Identity, clientId: string): boolean {
  return mqttClientIds?.some((pattern) => matches(pattern, clientId)) ?? true;
}

/** Whether `mayTakeOver` can be false for this user. */
export function isRestricted({ permissionSet: set }: User): boolean {
  return set !== null && (set.limitsSubscriptions || set.permissions.isConfined);
}

/**
 * A user who is not confined may take over another user's session if it could have made all of its
 * subscriptions, so that a device keeps its session when its credentials are replaced. `connected`
 * has the client id on this server now.
 */
export function mayTakeOver(
  { identity, permissionSet }: User,
  claimant: Claimant,
  session: StoredSession | undefined,
  connected?: SessionOwner,
): boolean {
  const { user: owner, login: ownerLogin } =
    (session?.user === undefined ? connected : session) ?? {};
  if (permissionSet === null) {
    return true;
  }
  const { permissions } = permissionSet;
  const mayReceiveAll = (): boolean =>
    session?.subscriptions
      .values()
      .every(({ subject, queue }) => permissions.maySubscribe(subject, queue)) ?? true;
  const { login } = claimant;
  // Permissions can change, so they tell users apart only if the names may not.
  const mayBeAnother =
    login !== undefined && (permissions.isConfined ? !claimant.hasOwnName : owner === "");
  const compared = mayBeAnother ? ownerLogin : ownerLogin?.slice(0, 1);
  if (
    owner === userKeyOf(identity) &&
    (compared ?? []).every((part) => login?.includes(part) ?? true)
  ) {
    return !mayBeAnother || mayReceiveAll();
  }
  // A session of an earlier release has no user, and may be this user's own from before a change of
  // permissions.
  return owner === undefined
    ? !permissions.isConfined || mayReceiveAll()
    : !permissions.isConfined && mayReceiveAll();
}
