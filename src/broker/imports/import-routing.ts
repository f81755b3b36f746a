// Defines the interface through which sessions apply an account's imports and mappings without
// knowing about other accounts. AccountImports implements it.

import type { Account } from "../../accounts/account.ts";
import type { AccountIndex, SlotIndex, SubscriptionRef } from "../../wasm/fabric-handles.ts";

export interface ImportRouting {
  /** Whether `addShadows` must be called for every SUB in this account. */
  hasStreamImports(account: AccountIndex): boolean;
  /** Adds the shadow subscriptions in the exporting accounts for a client's accepted SUB. */
  addShadows(primary: SubscriptionRef, account: AccountIndex, subject: string): void;
  /**
   * Performs the publish of an opKind.mapped. Returns the result of fabric.publishMapped: -1 if the
   * mapped subject is denied, -2 if the reply subject is denied.
   */
  publishMapped(slot: SlotIndex, account: AccountIndex, subject: string): number;
  /**
   * Applies the account's mappings, which may choose at random. Returns "" if they drop the
   * message.
   */
  mappedSubject(account: Account, subject: string): string;
  /** The subject selected by the last `publishMapped`. */
  readonly lastMappedSubject: string;
  /** Called before the slot closes, so that its pending responses can be dropped. */
  onSlotClosing(slot: SlotIndex): void;
}
