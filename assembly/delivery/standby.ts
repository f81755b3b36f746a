// Decides which messages go to a stopping server that keeps the inbox of a reconnecting client: see
// `standbyGroup` in src/broker/leaving/kept-inboxes.ts.

import { equalBytes } from "../memory/copy";
import { findListeners, matchGroups, matchItems, releaseMatch } from "../subject/match";
import { isStandbyName, QueueName, queueBytes, STANDBY_LENGTH } from "../subject/queue-name";
import { Match } from "../subject/subject-table";
import { SUB_LINK, Subscription } from "../subject/subscription";
import { KIND_HUB, KIND_LEAF, KIND_ROUTE } from "./hops";
import { message } from "./message";

/** The length of `_midge_standby_leaf.`, which the name of the leaf cluster follows. */
const LEAF_PREFIX_LENGTH: u32 = 20;

function itemOf(match: Match, index: u32): Subscription {
  return changetype<Subscription>(<usize>load<u32>(matchItems(match) + ((<usize>index) << 2)));
}

function isOfLeaf(subscription: Subscription): bool {
  const slot = subscription.slot;
  return slot != null && slot.kind == KIND_LEAF;
}

export function isStandby(member: Subscription): bool {
  return isStandbyName(member.queue);
}

/**
 * Whether the inbox may be in the leaf cluster that has sent the current message. Earlier releases
 * name no cluster.
 */
function isOfSender(name: QueueName): bool {
  const origin = message.origin;
  const cluster: QueueName | null = origin == null ? null : origin.cluster;
  if (name.length <= LEAF_PREFIX_LENGTH || cluster == null) {
    return name.length > STANDBY_LENGTH;
  }
  return (
    cluster.length == name.length - LEAF_PREFIX_LENGTH &&
    equalBytes(queueBytes(cluster), queueBytes(name) + <usize>LEAF_PREFIX_LENGTH, cluster.length)
  );
}

/**
 * Whether a standby group gets a message from this kind of source. The sender need not have chosen
 * the group, because it may still have known the plain subscription. If a route or the stopping
 * server's hub has chosen it, only the subscriptions of this server and its leaf nodes count.
 */
export function isForStandby(match: Match, member: Subscription, kind: u32, isChosen: bool): bool {
  const name = member.queue;
  if (kind == KIND_LEAF && name != null && isOfSender(name)) {
    return false;
  }
  const isHere = member.slot == null;
  if (kind == KIND_ROUTE && !isChosen && !isHere && !isOfLeaf(member)) {
    return false;
  }
  const countsAll = !isChosen || !(kind == KIND_ROUTE || (kind == KIND_HUB && isHere));
  for (let index: u32 = 0; index < match.plain; index++) {
    const other = itemOf(match, index);
    if (other.list == member.list && (countsAll || !(other.flags & SUB_LINK) || isOfLeaf(other))) {
      return false;
    }
  }
  return true;
}

/** Whether a server keeps this inbox in the current message's account. */
export function hasStandby(subject: usize, length: usize): bool {
  const record = findListeners(message.account, subject, length);
  if (record == 0) {
    return false;
  }
  const match = changetype<Match>(record);
  let isFound = false;
  for (let group: u32 = 0; group < match.groups && !isFound; group++) {
    isFound = isStandby(itemOf(match, load<u32>(matchGroups(match) + ((<usize>group) << 3))));
  }
  releaseMatch(record);
  return isFound;
}
