// Checks permissions for messages on leaf node links, including the responses that are allowed
// although the permission lists would deny them.

import { type LinkOptions, linkKind } from "../../src/wasm/fabric-links.ts";
import { mayPeerPublish } from "./plain-advertising.ts";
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

/**
 * Whether a response to this message would be a JetStream request that JetStream itself did not
 * solicit.
 */
export function isForged(subject: string, reply: string): boolean {
  const [to, back] = [barest(subject), barest(reply)];
  return givenOut.test(back) ? givenOut.test(to) || request.test(to) : request.test(back);
}

/**
 * Whether this is a request with a Nats-Request-Info header on a link that may not act for other
 * accounts.
 */
export function claimsRequester(
  slot: PlainSlot,
  { reply, headers }: { readonly reply: string; readonly headers: string },
): boolean {
  return !slot.options.isSystem && reply !== "" && headers.includes("\nNats-Request-Info:");
}

/** Whether the link may send this server a message on the subject. */
export function mayAccept(
  state: PlainState,
  slot: PlainSlot,
  link: LinkOptions,
  subject: string,
): boolean {
  if (link.kind !== linkKind.leaf) {
    return mayPeerPublish(state, slot, link, subject);
  }
  const judged = barest(subject);
  const responses = state.permissionsOf(slot)?.spec.responses ?? null;
  return (
    mayPeerPublish(state, slot, link, judged) ||
    (responses !== null && slot.replies.use(judged, state.now, responses))
  );
}

/** Remembers the reply subject of a request from the hub, so that the response is allowed. */
export function noteAsked(state: PlainState, slot: PlainSlot, reply: string): void {
  const permissions = state.permissionsOf(slot);
  const isForHub = slot.link?.kind === linkKind.hub && permissions?.spec.responses;
  if (isForHub && reply !== "" && permissions.deniesDelivery(bare(reply))) {
    slot.replies.remember(bare(reply), state.now);
  }
}

/** Whether the subject is a response that the hub awaits, and no deny list covers it. */
export function wasAskedFor(state: PlainState, slot: PlainSlot, subject: string): boolean {
  const { responses = null, subscribeDeny = [] } = state.permissionsOf(slot)?.spec ?? {};
  return (
    slot.link?.kind === linkKind.hub &&
    responses !== null &&
    !subscribeDeny.some((pattern) => matches(pattern, bare(subject))) &&
    slot.replies.isAwaited(bare(subject), state.now, responses)
  );
}

/** Records a message sent over the link, so that a response to it can be allowed. */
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
  } else if (reply !== "" && !mayPeerPublish(state, slot, link, bare(reply))) {
    slot.replies.remember(bare(reply), state.now);
  }
}
