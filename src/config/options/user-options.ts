// Defines the options of a configured user and its permissions.

/** The permissions of a user. A subscribe entry may name a queue: "foo q1". A null allow list allows everything. */
export interface PermissionOptions {
  readonly publish: SubjectLists;
  readonly subscribe: SubjectLists;
  /** allow_responses. For both `max` and `millis`, -1 means no limit. */
  readonly responses: { readonly max: number; readonly millis: number } | null;
}

export interface SubjectLists {
  readonly allow: readonly string[] | null;
  readonly deny: readonly string[];
}

export type ConnectionType =
  | "STANDARD"
  | "WEBSOCKET"
  | "LEAFNODE"
  | "LEAFNODE_WS"
  | "MQTT"
  | "MQTT_WS"
  | "IN_PROCESS";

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
}
