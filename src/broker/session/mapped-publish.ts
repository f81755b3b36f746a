// Selects the destination subject of a publish in an account with mappings. The caller checks permissions and delivers the
// message.

import type { Account } from "../../accounts/account.ts";
import { lost } from "../../accounts/mappings.ts";

/** A subject that matches nothing, so a message published to it is dropped. */
export const nowhere = "";

/** Returns the subject after the account's mappings, or null if a mapping drops the message. */
export function mappedSubject(account: Account, subject: string, cluster: string): string | null {
  const selected = account.mappings.select(subject, cluster);
  return selected === lost ? null : selected;
}
