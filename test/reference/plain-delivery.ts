// Delivers one message to all its subscribers: matching, queue groups, frames, rows, and the 503
// status if there are none. It does no parsing and checks no publish permissions.

import type { SlotIndex } from "../../src/wasm/fabric-handles.ts";
import { displaySubjectOf, type PlainSubscription, primaryOf } from "./plain-interest.ts";
import {
  fromHere,
  isLocalMatch,
  LinkDelivery,
  localOrder,
  respondsByGateway,
  returnsToHub,
  type Source,
  withSource,
} from "./plain-links.ts";
import { packetFor } from "./plain-mqtt.ts";
import type { Message, PlainSlot, PlainState } from "./plain-state.ts";
import { matches } from "./plain-subject.ts";

/**
 * The result of a delivery. `full` lists the receiving slots that are now above the stall limit, in
 * delivery order.
 */
export interface Delivery {
  readonly receivers: number;
  readonly full: readonly SlotIndex[];
}

/**
 * Delivers to plain subscriptions first, oldest first, and then to one member of each queue group,
 * oldest group first.
 */
export function deliver(state: PlainState, given: Message, source: Source = fromHere): Delivery {
  const full: SlotIndex[] = [];
  let message = given;
  let from = source;
  if (from.kind === 0 && from.isMapped !== true) {
    if (from.isUnwrapped !== true && respondsByGateway(state, message)) {
      return { receivers: 1, full };
    }
    from = { ...from, skipsHub: from.changedFrom === undefined && returnsToHub(state, message) };
    const wrap = state.gatewayReplies.wrapFor(message.account, message.reply);
    message = message.isWrapped === true ? message : { ...message, wrap };
  }
  state.servedSlots.clear();
  const matched = state.interest
    .match(message.account, message.subject)
    .filter(({ slot }) => !state.slots.get(slot)?.isSilenced);
  const isAcross = from.kind !== 0 || from.heldKeys !== undefined || !isLocalMatch(matched);
  if (from.isLogged === true && matched.length > 0) {
    state.trafficLog.arrived(message, state.now);
  }
  const sourced = withSource(message, from);
  const delivered = isAcross
    ? new LinkDelivery(state, sourced, from, (one) => offer(state, sourced, one, full)).deliver(
        matched,
        full,
      )
    : deliverHere(state, message, matched, full);
  const receivers = delivered + (from.skipsHub === true ? 1 : 0);
  // The publisher may have disconnected while rows that it caused are still being routed.
  const publisher = state.slots.get(message.origin);
  if (receivers === 0 && message.reply !== "" && publisher !== undefined) {
    writeNoResponders(state, publisher, message.reply, message.subject);
  }
  return { receivers, full };
}

function deliverHere(
  state: PlainState,
  message: Message,
  matched: readonly PlainSubscription[],
  full: SlotIndex[],
): number {
  let receivers = 0;
  const groups = new Map<string, PlainSubscription[]>();
  for (const subscription of matched) {
    if (subscription.queue !== "") {
      const group = groups.get(subscription.queue) ?? [];
      group.push(subscription);
      groups.set(subscription.queue, group);
    } else if (offer(state, message, subscription, full)) {
      receivers += 1;
    }
  }
  for (const members of groups.values()) {
    if (localOrder(state, members).some((member) => offer(state, message, member, full))) {
      receivers += 1;
    }
  }
  return receivers;
}

/** Returns false if this subscription does not accept the message. */
function offer(
  state: PlainState,
  message: Message,
  subscription: PlainSubscription,
  full: SlotIndex[],
): boolean {
  // This message may already have reached the subscription's limit through another of its shadows.
  if (subscription.isRemoved || (message.skipsShadows === true && subscription.primary !== null)) {
    return false;
  }
  const subject = displaySubjectOf(subscription, message.subject);
  if (subscription.receiver !== null) {
    primaryOf(subscription).delivered += 1;
    state.rows.add({
      ...message,
      subject,
      receiver: subscription.receiver,
      subscription: subscription.ref,
    });
    return true;
  }
  const slot = state.slot(subscription.slot);
  if (slot.index === message.origin && !slot.options.echo) {
    return false;
  }
  const permissions = state.permissionsOf(slot);
  if (subscription.filtersDenied && permissions?.deniesDelivery(subject)) {
    return false;
  }
  if (subscription.alsoDenied.some((pattern) => matches(pattern, subject))) {
    return false;
  }
  if (subscription.filtersDenied && permissions?.isBeyondGrant(message)) {
    return true;
  }
  if (state.refusesFrames(slot)) {
    return false;
  }
  const seen = message.displaySubject ?? subject;
  if (primaryOf(subscription).handedTo === undefined) {
    writeFrame(state, slot, message, seen, subscription.sid);
  } else {
    handOver(
      state,
      slot,
      subscription.show === null ? message : { ...message, displaySubject: seen },
      primaryOf(subscription),
    );
  }
  rememberReply(state, slot, message.reply);
  if (slot.outbox.pending > Math.max(state.stallBytes, slot.ceilingBytes)) {
    full.push(slot.index);
  }
  countDelivered(state, primaryOf(subscription));
  return true;
}

function countDelivered(state: PlainState, primary: PlainSubscription): void {
  primary.delivered += 1;
  if (primary.max > 0 && primary.delivered >= primary.max) {
    state.removeSubscription(primary);
  }
}

function handOver(
  state: PlainState,
  slot: PlainSlot,
  message: Message,
  primary: PlainSubscription,
): void {
  const packet = packetFor(state, slot, message);
  if (packet === null) {
    state.rows.add({ ...message, receiver: primary.handedTo ?? 0, subscription: primary.ref });
    state.handedSlots.add(slot.index);
  } else if (primary.queue !== "") {
    state.write(slot, packet);
  } else if (!state.servedSlots.has(slot.index)) {
    state.write(slot, packet);
    state.servedSlots.add(slot.index);
  }
  state.countMessageTo(slot, message.body.length);
  state.account(slot.options.account).counters.countOut(message.body.length);
  state.totals.countOut(message.body.length);
}

function writeFrame(
  state: PlainState,
  slot: PlainSlot,
  message: Message,
  subject: string,
  sid: string,
): void {
  const reply = message.reply === "" ? "" : `${message.reply} `;
  const showsHeaders = slot.options.headers && message.headers !== "";
  const payload = showsHeaders ? message.headers + message.body : message.body;
  const verb = showsHeaders ? "HMSG" : "MSG";
  const isCut = payload.length < message.headers.length + message.body.length;
  const sizeText = isCut ? `${payload.length}` : message.sizeText;
  const sizes = showsHeaders ? `${message.headerText} ${sizeText}` : sizeText;
  state.write(slot, `${verb} ${subject} ${sid} ${reply}${sizes}\r\n${payload}\r\n`);
  state.countMessageTo(slot, payload.length);
  state.account(slot.options.account).counters.countOut(payload.length);
  state.totals.countOut(payload.length);
}

function rememberReply(state: PlainState, slot: PlainSlot, reply: string): void {
  if (slot.isMetered && reply.length > 4 && reply.startsWith("$JS.")) {
    slot.consumerDeliveries += 1;
  }
  const permissions = state.permissionsOf(slot);
  if (reply !== "" && permissions?.spec.responses && !permissions.listsAllowPublish(reply)) {
    slot.replies.remember(reply, state.now);
  }
}

/**
 * Writes the 503 status, if the slot requested it and has a plain subscription that matches the
 * reply subject.
 */
export function writeNoResponders(
  state: PlainState,
  slot: PlainSlot,
  reply: string,
  subject: string,
): void {
  if (!slot.options.noResponders || !slot.options.headers) {
    return;
  }
  const listener = [...slot.subscriptions.values()].find(
    (subscription) =>
      subscription.queue === "" &&
      subscription.account === slot.options.account &&
      state.interest.isMatch(subscription, reply),
  );
  if (listener === undefined) {
    return;
  }
  if (!state.refusesFrames(slot)) {
    const block = `NATS/1.0 503\r\nNats-Subject: ${subject}\r\n\r\n`;
    const frame = `HMSG ${reply} ${listener.sid} ${block.length} ${block.length}\r\n${block}\r\n`;
    state.write(slot, frame);
  }
  countDelivered(state, listener);
}
