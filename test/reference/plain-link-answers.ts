// What permissions keep from a leaf node's link although lists forbid it: answers to what was sent over it.

import { type LinkOptions, linkKind } from "../../src/wasm/links.ts";
import { mayAsk } from "./plain-advertising.ts";
import type { PlainSlot, PlainState } from "./plain-state.ts";
import { matches } from "./plain-subject.ts";

function bare(subject: string): string {
  return subject.replace(/^_GR_\..{6}\..{6}\.(?=.)/s, "");
}

function barest(subject: string): string {
  return subject === bare(subject) ? subject : barest(bare(subject));
}

const givenOut = /^\$JS\.(?:ACK\.|FC\..|SNAPSHOT\.)/s;
const request = /^\$JS\.(?:[^.]*\.)?API\./s;

/** Whether the answer would ask something of streams that they did not ask for themselves. */
export function isForged(subject: string, reply: string): boolean {
  const [to, back] = [barest(subject), barest(reply)];
  return givenOut.test(back) ? givenOut.test(to) || request.test(to) : request.test(back);
}

/** Whether it is a request that tells who asks, of a link that may speak for no other account. */
export function claimsRequester(
  slot: PlainSlot,
  { reply, headers }: { readonly reply: string; readonly headers: string },
): boolean {
  return !slot.options.isSystem && reply !== "" && headers.includes("\nNats-Request-Info:");
}

/** Whether a message may come from there. */
export function mayCome(
  state: PlainState,
  slot: PlainSlot,
  link: LinkOptions,
  subject: string,
): boolean {
  if (link.kind !== linkKind.leaf) {
    return mayAsk(state, slot, link, subject);
  }
  const judged = barest(subject);
  const responses = state.permissionsOf(slot)?.spec.responses ?? null;
  return (
    mayAsk(state, slot, link, judged) ||
    (responses !== null && slot.replies.use(judged, state.now, responses))
  );
}

/** A message with this reply came from there. */
export function noteAsked(state: PlainState, slot: PlainSlot, reply: string): void {
  const permissions = state.permissionsOf(slot);
  const isForHub = slot.link?.kind === linkKind.hub && permissions?.spec.responses;
  if (isForHub && reply !== "" && permissions.deniesDelivery(bare(reply))) {
    slot.replies.remember(bare(reply), state.now);
  }
}

/** Whether the hub asked for it, and it is only missing in a list. */
export function wasAskedFor(state: PlainState, slot: PlainSlot, subject: string): boolean {
  const { responses = null, subscribeDeny = [] } = state.permissionsOf(slot)?.spec ?? {};
  return (
    slot.link?.kind === linkKind.hub &&
    responses !== null &&
    !subscribeDeny.some((pattern) => matches(pattern, bare(subject))) &&
    slot.replies.isAwaited(bare(subject), state.now, responses)
  );
}

/** A message was sent there. */
export function noteSent(
  state: PlainState,
  slot: PlainSlot,
  { subject, reply }: { readonly subject: string; readonly reply: string },
): void {
  const permissions = state.permissionsOf(slot);
  const responses = permissions?.spec.responses ?? null;
  const { link } = slot;
  if (permissions === null || responses === null || link === null) {
    return;
  }
  if (link.kind === linkKind.hub) {
    if (permissions.deniesDelivery(bare(subject))) {
      slot.replies.use(bare(subject), state.now, responses);
    }
  } else if (reply !== "" && !mayAsk(state, slot, link, bare(reply))) {
    slot.replies.remember(bare(reply), state.now);
  }
}
