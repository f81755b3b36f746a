// Defines the options of configured users: their credentials and permissions, and the auth callout
// that can replace them.

import type { ListenerBlock } from "./listen-options.ts";
import type { RateLimits } from "./rate-limit-options.ts";

/**
 * The permissions of a user. A subscribe entry may name a queue: "foo q1". A null allow list allows
 * everything.
 */
export interface PermissionOptions {
  readonly publish: SubjectLists;
  readonly subscribe: SubjectLists;
  /** allow_responses. For both `max` and `millis`, -1 means no limit. */
  readonly responses: { readonly max: number; readonly millis: number } | null;
  /**
   * The publish permissions also apply to what the server writes for the user. Absent if the
   * configuration does not say.
   */
  readonly isConfined?: boolean;
  /**
   * Requires `isConfined`. The lists above already contain the user's inbox and the subjects that
   * the grants make writable.
   */
  readonly grants?: StreamGrants;
}

/** The parts of streams that a user may use through the JetStream API. */
export interface StreamGrants {
  /**
   * Begins the names of the user's consumers. It is ASCII, and not the beginning of another user's
   * prefix.
   */
  readonly consumerPrefix: string;
  readonly streams: readonly StreamGrant[];
}

export interface StreamGrant {
  readonly name: string;
  readonly read: readonly string[];
  readonly write: readonly string[];
}

export interface SubjectLists {
  readonly allow: readonly string[] | null;
  readonly deny: readonly string[];
}

export function isRestricting({ allow, deny }: SubjectLists): boolean {
  return deny.length > 0 || (allow !== null && !allow.includes(">"));
}

export const allSubjects: SubjectLists = { allow: null, deny: [] };

export const allPermissions: PermissionOptions = {
  publish: allSubjects,
  subscribe: allSubjects,
  responses: null,
};

export const connectionTypes = [
  "STANDARD",
  "WEBSOCKET",
  "LEAFNODE",
  "LEAFNODE_WS",
  "MQTT",
  "MQTT_WS",
  "IN_PROCESS",
] as const;

export type ConnectionType = (typeof connectionTypes)[number];

export interface UserOptions {
  /** Exactly one of name and nkey is given. */
  readonly name: string | null;
  readonly password: string | null;
  readonly nkey: string | null;
  readonly permissions: PermissionOptions | null;
  /** Empty allows every type. */
  readonly allowedConnectionTypes: readonly ConnectionType[];
  /** The user may connect only through a trusted proxy. */
  readonly needsProxy?: boolean;
  readonly rateLimits?: RateLimits;
}

/** With auth callout, an external service authenticates clients. */
export interface AuthCalloutOptions {
  /** The account public key (A...) that signs the service's responses. */
  readonly issuer: string;
  /** The account in which the service subscribes. */
  readonly account: string;
  /**
   * The names or public keys of the users that bypass the callout, including the service's own
   * user.
   */
  readonly users: readonly string[];
  /** The public xkey (X...) for encrypting requests. Null sends them in plaintext. */
  readonly xkey: string | null;
  /**
   * The accounts whose users go through the callout, in addition to users without an account. Empty
   * means all accounts.
   */
  readonly accounts: readonly string[];
}

/** A password, token or list of users that is written in the file or a flag, but checks nothing. */
export interface EmptySecret {
  /** The part that is empty. "user" means that a password has no user. */
  readonly kind: "token" | "password" | "user" | "users";
  readonly block: "clients" | ListenerBlock;
  /** The name of a user in a list, or null for the block's single login. */
  readonly user: string | null;
  /** The flag, or the key with its location. */
  readonly setting: string;
}
