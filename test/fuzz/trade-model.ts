// Models which messages may cross accounts, directly from the JWT claims and one message at a time.
// It uses neither subscriptions nor a fabric.

export interface Offer {
  readonly kind: "stream" | "service";
  readonly subject: string;
  readonly needsToken: boolean;
}

export interface Taking {
  readonly kind: "stream" | "service";
  /** The number of the exporting account. */
  readonly from: number;
  readonly subject: string;
  /** The importing account maps the subject to `here.<subject>`. */
  readonly isRenamed: boolean;
  /** Whether the activation JWT is signed by the exporter, signed by another key, or missing. */
  readonly token: "good" | "forged" | "none";
}

export interface Trader {
  readonly offers: readonly Offer[];
  readonly takings: readonly Taking[];
}

export interface Lists {
  readonly allow: readonly string[] | null;
  readonly deny: readonly string[];
}

export const renamed = "here.";

/** Whether a pattern matches a subject, or every subject that another pattern matches. */
export function covers(pattern: string, subject: string): boolean {
  const [wanted, given] = [pattern.split("."), subject.split(".")];
  for (const [at, token] of wanted.entries()) {
    if (token === ">") {
      return given.length > at;
    }
    const other = given[at];
    if (other === undefined || other === ">" || (token !== "*" && token !== other)) {
      return false;
    }
  }
  return wanted.length === given.length;
}

export function allows({ allow, deny }: Lists, subject: string): boolean {
  const isAllowed = allow === null || allow.some((pattern) => covers(pattern, subject));
  return isAllowed && !deny.some((pattern) => covers(pattern, subject));
}

function isGranted(traders: readonly Trader[], { kind, from, subject, token }: Taking): boolean {
  return (traders[from]?.offers ?? []).some(
    (offer) =>
      offer.kind === kind &&
      covers(offer.subject, subject) &&
      (!offer.needsToken || token === "good"),
  );
}

/**
 * All `account subject` under which a message may arrive that a client of `account` publishes on
 * `subject`.
 */
export function reachable(
  traders: readonly Trader[],
  account: number,
  subject: string,
): ReadonlySet<string> {
  const found = new Set<string>();
  const enter = (place: number, name: string): void => {
    if (found.has(`${place} ${name}`)) {
      return;
    }
    found.add(`${place} ${name}`);
    // A request goes to the account that exports the service, and follows that account's imports in
    // turn.
    for (const taking of traders[place]?.takings ?? []) {
      const there = taking.isRenamed ? name.slice(renamed.length) : name;
      const isMeant = !taking.isRenamed || name.startsWith(renamed);
      if (taking.kind === "service" && isMeant && covers(taking.subject, there)) {
        if (isGranted(traders, taking)) {
          enter(taking.from, there);
        }
      }
    }
  };
  enter(account, subject);
  for (const [importer, { takings }] of traders.entries()) {
    for (const taking of takings) {
      const isOurs = taking.kind === "stream" && taking.from === account;
      if (isOurs && covers(taking.subject, subject) && isGranted(traders, taking)) {
        found.add(`${importer} ${taking.isRenamed ? renamed : ""}${subject}`);
      }
    }
  }
  return found;
}
