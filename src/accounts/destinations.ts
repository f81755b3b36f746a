// Follows a subject through service imports and the mappings of their exporters, to predict where a message can arrive.

import { byteTextOf } from "../base/byte-text.ts";
import type { Account } from "./account.ts";
import type { AccountRegistry } from "./account-registry.ts";
import type { ServiceImport } from "./imports.ts";

/** The most subjects that are followed for one message. Mappings can lead it in a circle. */
export const maxDestinations = 256;

export interface Destination {
  readonly account: Account;
  /** Byte text. */
  readonly subject: string;
}

/** Returns the subject in the exporting account, before that account's mappings. */
export function exportedSubject(one: ServiceImport, subject: string): string {
  return one.transform?.rewrite(subject) ?? (one.keepsSubject ? subject : byteTextOf(one.to));
}

/** `start` has the subject after mappings, and is part of the result. Returns null if there are too many destinations. */
export function destinationsFrom(
  accounts: Pick<AccountRegistry, "find">,
  start: Destination,
): readonly Destination[] | null {
  const found = [start];
  for (const from of found) {
    for (const next of nextDestinations(accounts, from)) {
      const isNew = !found.some(
        (one) => one.account === next.account && one.subject === next.subject,
      );
      if (isNew && found.push(next) > maxDestinations) {
        return null;
      }
    }
  }
  return found;
}

function nextDestinations(
  accounts: Pick<AccountRegistry, "find">,
  from: Destination,
): Destination[] {
  return from.account.serviceImportsOn(from.subject).flatMap((one) => {
    const account = accounts.find(one.exporter);
    return account === null
      ? []
      : account.mappings
          .destinationsOf(exportedSubject(one, from.subject))
          .map((subject) => ({ account, subject }));
  });
}
