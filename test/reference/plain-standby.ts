// Decides which messages go to a standby group. It is the twin of assembly/delivery/standby.ts.

import { noSlot, type SlotIndex } from "../../src/wasm/fabric-handles.ts";
import { linkKind } from "../../src/wasm/fabric-links.ts";
import type { PlainSubscription } from "./plain-interest.ts";
import type { Message, PlainSlot, PlainState } from "./plain-state.ts";

const { route, leaf, hub } = linkKind;
/**
 * Members of this group, and of those with a longer name, are for subjects without a plain
 * subscription.
 */
const standbyGroup = "_midge_standby";

export function isForStandby(
  [member]: readonly PlainSubscription[],
  plain: readonly PlainSubscription[],
  { kind, cluster }: { readonly kind: number; readonly cluster: string },
  isChosen: boolean,
): boolean {
  const same = plain.filter(({ subject }) => subject === member?.subject);
  const isHere = member?.slot === noSlot;
  if (kind !== route && !(kind === hub && isHere && isChosen)) {
    const home = member?.queue.slice(`${standbyGroup}_leaf.`.length);
    const isElsewhere = home !== "" && cluster !== "" && home !== cluster;
    return same.length === 0 && (kind !== leaf || member?.queue === standbyGroup || isElsewhere);
  }
  return isChosen
    ? !same.some(({ link, source }) => link === undefined || source === leaf)
    : same.length === 0 && (isHere || member?.source === leaf);
}

/** A wrapped response may return on its route, if the inbox is kept or is subscribed there. */
export function originOfResponse(
  state: PlainState,
  from: PlainSlot,
  { account, subject }: Message,
): SlotIndex {
  const matched = state.interest.match(account, subject);
  const isThere = matched.some(({ slot, queue }) => slot === from.index && queue === "");
  return from.link?.kind === route && (isThere || hasStandby(matched)) ? noSlot : from.index;
}

export function hasStandby(matched: readonly PlainSubscription[]): boolean {
  return matched.some(({ queue }) => queue.startsWith(standbyGroup));
}
