// Records what the user of a dialog has agreed to, and decides when an action must ask again
// because it would now do more.

import { plural } from "./format.tsx";

/** An amount may grow by this factor before it counts as much more. */
const maxGrowth = 1.25;
/**
 * These apply after the user has accepted growth once. An amount that grows steadily soon takes
 * longer to double than the user takes to click, so an action on a busy stream can be finished.
 */
const maxLaterGrowth = 2;
const laterAllowance = 10;

/** The amounts that an action would delete, by singular noun. */
export type Losses = Readonly<Record<string, number>>;

/** What a dialog tells the user about an action. */
export interface Statement {
  /** A change in it needs new consent, so it has no figures that traffic changes. */
  readonly description: string;
  /** Sentences that each name something else that is affected. A new one needs new consent. */
  readonly notes?: readonly string[];
  readonly losses?: Losses;
}

export function lossesText(losses: Losses): string {
  return Object.entries(losses)
    .map(([noun, value]) => plural(value, noun))
    .join(" and ");
}

/** The text of a warning, which the dialog loads again so that its figures stay current. */
interface Details {
  readonly text: string;
  load(): Promise<string>;
}

/** Stops an action until the user has answered. */
export class Question extends Error {
  /** Records the user's consent. */
  readonly accept: () => void;
  readonly details: Details | undefined;

  constructor(text: string, accept: () => void, details?: Details) {
    super(text);
    this.accept = accept;
    this.details = details;
  }
}

interface Agreed extends Statement {
  readonly hasGrown?: boolean;
}

function growthOf({ losses = {}, hasGrown }: Agreed, now: Statement): string {
  const isMuchMore = Object.entries(now.losses ?? {}).some(([noun, value]) => {
    const before = losses[noun] ?? 0;
    return value > (hasGrown ? before * maxLaterGrowth + laterAllowance : before * maxGrowth);
  });
  const earlier = lossesText(losses) || "no amount";
  return isMuchMore ? `More would be deleted than this dialog said before (${earlier}).` : "";
}

export class Consent {
  readonly #agreed = new Map<string, Agreed>();

  /** Records a statement that the user has been shown, unless `key` has one already. */
  assume(key: string, statement: Statement): void {
    this.#agreed.set(key, this.#agreed.get(key) ?? statement);
  }

  /**
   * Returns what keeps the consent for `key` from covering this statement, or null if it does. The
   * reason is "" if the user has not been asked yet.
   */
  gapOf(key: string, now: Statement): { readonly reason: string; accept(): void } | null {
    const agreed = this.#agreed.get(key);
    const growth = agreed === undefined ? "" : growthOf(agreed, now);
    const accept = (): void =>
      void this.#agreed.set(key, { ...now, hasGrown: growth !== "" || agreed?.hasGrown === true });
    if (agreed === undefined) {
      return { reason: "", accept };
    }
    const added = (now.notes ?? []).filter((note) => !agreed.notes?.includes(note));
    const reason = [
      growth,
      now.description === agreed.description ? "" : "The effect of this action has changed.",
      added.length === 0 ? "" : `New since this dialog opened: ${added.join(" ")}`,
    ].filter(Boolean);
    return reason.length === 0 ? null : { reason: reason.join(" "), accept };
  }
}
