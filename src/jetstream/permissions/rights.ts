// Translates a user's permissions into another account. They name the subjects of the user's own
// account, so they apply to an exporter's subject only as far as imports connect the two.

import type { Account } from "../../accounts/account.ts";
import type { AccountRegistry } from "../../accounts/account-registry.ts";
import {
  type Destination,
  subjectsArrivingFrom,
  subjectsLeadingTo,
} from "../../accounts/destinations.ts";
import { hasWildcard, isValidSubject } from "../../subjects/subject.ts";

/** What a user may do with the subjects of one account. `Permissions` defines the methods. */
export interface Rights {
  readonly isConfined: boolean;
  mayPublishAll(pattern: string): boolean;
  mayReadAll(pattern: string): boolean;
  /** `written` is the subject as the request names it, if an import has translated it. */
  mayDirectTo(subject: string, written?: string): boolean;
}

export interface RightsDeps {
  readonly accounts: Pick<AccountRegistry, "find">;
  /** Whether a stream of this server's JetStream stores and acknowledges the messages there. */
  isStored(destination: Destination): boolean;
}

/** `own` are the user's rights in `home`. */
export function rightsIn(deps: RightsDeps, own: Rights, home: Account, account: Account): Rights {
  if (account === home || (!own.isConfined && own.mayPublishAll(">"))) {
    return own;
  }
  const atHome = (translate: typeof subjectsLeadingTo, subject: string): string[] =>
    isValidSubject(subject) && !hasWildcard(subject)
      ? translate(deps.accounts, home, { account, subject })
      : [];
  return {
    isConfined: own.isConfined,
    mayPublishAll: (subject) =>
      atHome(subjectsLeadingTo, subject).some((one) => own.mayPublishAll(one)),
    mayReadAll: () => false,
    mayDirectTo: (subject) => {
      const arrivals = atHome(subjectsArrivingFrom, subject);
      return (
        arrivals.length > 0 &&
        arrivals.every((one) => own.mayDirectTo(one, subject)) &&
        !deps.isStored({ account, subject })
      );
    },
  };
}

/**
 * The rights of a user whose permissions are not known. Its own server has checked the deliver
 * subject as it is written.
 */
export function unknownRights(isConfined: boolean): Rights {
  return {
    isConfined,
    mayPublishAll: () => false,
    mayReadAll: () => false,
    mayDirectTo: (subject, written = subject) => subject === written,
  };
}
