// Describes an account to the JetStream engine: its name, its internal client and its limits.

import type { AccountUsageLimits } from "./api/api-context.ts";
import type { AccountClient } from "./client/account-client.ts";

export interface Tenant {
  readonly name: string;
  readonly isSystem: boolean;
  readonly accountClient: AccountClient;
  /** Null if JetStream is disabled for the account. */
  readonly limits: AccountUsageLimits | null;
  /** The account imports another account's JetStream API instead of having its own. */
  readonly isServedElsewhere: boolean;
}
