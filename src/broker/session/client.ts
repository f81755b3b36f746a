// Defines what the broker requires of a client session in any protocol. A client counts towards its
// account and is subject to client limits, reloads and lame duck mode.

import type { Account } from "../../accounts/account.ts";
import type { Identity } from "../../auth/identity.ts";
import type { ClientDetails, ConnectionRecord } from "../connection/connection-record.ts";
import type { ConnectionSession } from "../connection/connection-session.ts";
import type { PermissionSet } from "./permission-sets.ts";

export interface Client extends ConnectionSession {
  readonly kind: "client" | "mqtt";
  readonly account: Account;
  readonly details: ClientDetails;
  /** Null until the client has authenticated. */
  readonly identity: Identity | null;
  readonly permissionSet: PermissionSet | null;
  /** Whether the connection listeners were notified of this client. */
  readonly isAnnounced: boolean;
  /** Whether the client receives its own publishes on matching subscriptions. */
  readonly hasEcho: boolean;
  /** Must be called while the slot is open. */
  record(): ConnectionRecord;
  /** Sends an updated INFO. Returns false if the client does not accept asynchronous INFO. */
  sendInfo(isLameDuck: boolean): boolean;
}
