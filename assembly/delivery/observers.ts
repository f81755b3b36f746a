// Reports a message that went on to other servers to the traffic log, and to the observers among
// its subscriptions. An observer's key says which messages it wants.

import { matchItems } from "../subject/match";
import { queueBytes } from "../subject/queue-name";
import { Match } from "../subject/subject-table";
import { SUB_OBSERVER, SUB_PATTERN, Subscription } from "../subject/subscription";
import { addRow } from "./handoff";
import { held } from "./holds";
import { KIND_HUB, KIND_LEAF, KIND_ROUTE } from "./hops";
import { message } from "./message";
import { expectsResponse, logSample, logSent } from "./traffic-log";

// These match `observed` in src/base/holds.ts.
const OBSERVES_ENTERED: u32 = 0;
const OBSERVES_SAMPLES: u32 = 1;
const OBSERVES_CROSSINGS: u32 = 2;

const SAMPLE_MILLIS: u64 = 1000;
/** `_midge_d` as a little-endian word. It begins the queue group of a JetStream domain. */
const DOMAIN_GROUP: u64 = 0x645f656764696d5f;

function subscriptionAt(items: usize, index: u32): Subscription {
  return changetype<Subscription>(<usize>load<u32>(items + ((<usize>index) << 2)));
}

/**
 * The current message, from this kind of source, was sent to the links of `count` subscriptions. A
 * gate has its own copy.
 */
export function reportForwarded(match: Match, kind: u32, chosen: usize, count: u32): void {
  if (held.count > 2 * held.isReleased) {
    return;
  }
  const hasEntered = logSent(kind, chosen, count);
  for (let index: u32 = 0; match.links & SUB_OBSERVER && index < match.plain; index++) {
    const observer = subscriptionAt(matchItems(match), index);
    if (!(observer.flags & SUB_OBSERVER)) {
      continue;
    }
    if (observer.sidEnd == OBSERVES_CROSSINGS) {
      reportCrossings(observer, chosen, count);
    } else if (hasEntered && observer.sidEnd == OBSERVES_ENTERED) {
      addRow(observer);
    } else if (hasEntered && !expectsResponse()) {
      sample(observer);
    }
  }
}

/** The upper bits of the key have the second of the last sample. */
function sample(observer: Subscription): void {
  const key = ((<u32>(<u64>message.nowMillis / SAMPLE_MILLIS) + 1) << 2) | OBSERVES_SAMPLES;
  if (observer.sidEnd != key) {
    observer.sidEnd = key;
    logSample();
  }
}

/** A wildcard subscription only monitors the subject, unless it serves a domain. */
function isResponder(subscription: Subscription): bool {
  const queue = subscription.queue;
  return queue == null
    ? (subscription.flags & SUB_PATTERN) == 0
    : queue.length >= 8 && load<u64>(queueBytes(queue)) == DOMAIN_GROUP;
}

function reportCrossings(observer: Subscription, chosen: usize, count: u32): void {
  const origin = message.origin;
  const isFromHub = origin != null && origin.kind == KIND_HUB;
  for (let index: u32 = 0; index < count; index++) {
    const subscription = subscriptionAt(chosen, index);
    const link = subscription.slot;
    const kind: u32 = link == null ? 0 : link.kind;
    const isCrossing = kind == KIND_LEAF || kind == KIND_HUB || (isFromHub && kind == KIND_ROUTE);
    if (isCrossing && isResponder(subscription)) {
      message.origin = link;
      addRow(observer);
    }
  }
  message.origin = origin;
}
