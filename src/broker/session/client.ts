// What the broker asks of whoever uses the server as a client, in whichever protocol: it counts in an account and obeys
// the limits, reloads and farewells of clients.

import type { Account } from "../../accounts/account.ts";
import type { Identity } from "../../auth/identity.ts";
import type { ClientDetails } from "../connection/connection-record.ts";
import type { PermissionSet } from "./permission-sets.ts";
import type { AnySession } from "./session.ts";

export interface Client extends AnySession {
  readonly kind: "client" | "mqtt";
  readonly account: Account;
  readonly details: ClientDetails;
  /** Null until it is known who this is. */
  readonly identity: Identity | null;
  readonly permissionSet: PermissionSet | null;
  /** The listeners were told of it. */
  readonly isAnnounced: boolean;
  /** It gets what it publishes where it listens itself. */
  readonly hasEcho: boolean;
  /** Tells the client how the server has changed, if it takes that. */
  sendInfo(isLameDuck: boolean): boolean;
}
