// Delivers one message to the plain subscriptions in its match, and to one member of each queue
// group.

import { removeSpent } from "../subject/interest";
import { clearCollector, collector, matchGroups, matchItems, releaseMatch } from "../subject/match";
import { Match } from "../subject/subject-table";
import { Subscription } from "../subject/subscription";
import { deliverToOwnGroup, deliverWithLinks, isNamed } from "./deliver-links";
import { deliverTo, isAvoided, nextRandom, setShared } from "./deliver-one";
import { message } from "./message";
import { isFromLink } from "./source";

/** Tries the members in turn from a random one. Avoided members are tried in a second round. */
function deliverToGroup(items: usize, start: u32, count: u32): bool {
  if (count > 1 && isFromLink() && deliverToOwnGroup(items, start, count)) {
    return true;
  }
  let member: u32 = count == 1 ? 0 : nextRandom() % count;
  for (let tried: u32 = 0; tried < 2 * count; tried++) {
    const record: usize = load<u32>(items + ((<usize>(start + member)) << 2));
    const subscription = changetype<Subscription>(record);
    const isSecondRound = tried >= count;
    if (isAvoided(subscription) == isSecondRound && deliverTo(subscription)) {
      return true;
    }
    member++;
    if (member == count) {
      member = 0;
    }
  }
  return false;
}

let maxFanout: u32 = 0;
let fanoutSum: u64 = 0;
let fanoutCount: u64 = 0;

export function maxFanoutSeen(): u32 {
  return maxFanout;
}

export function averageFanout(): f64 {
  return fanoutCount == 0 ? 0 : <f64>fanoutSum / <f64>fanoutCount;
}

/** Delivers `message` to a match and releases the match. Returns the number of receivers. */
export function deliver(record: usize): u32 {
  const match = changetype<Match>(record);
  if (match.links != 0) {
    return deliverWithLinks(match);
  }
  const items = matchItems(match);
  const plain = match.plain;
  setShared(plain + match.groups > 1);
  message.number++;
  clearCollector();
  let receivers: u32 = 0;
  for (let index: u32 = 0; index < plain; index++) {
    if (deliverTo(changetype<Subscription>(<usize>load<u32>(items + ((<usize>index) << 2))))) {
      receivers++;
    }
  }
  if (match.groups > 0) {
    const groups = matchGroups(match);
    for (let group: u32 = 0; group < match.groups; group++) {
      const groupEntry = groups + ((<usize>group) << 3);
      const start = load<u32>(groupEntry);
      if (isNamed(items, start) && deliverToGroup(items, start, load<u32>(groupEntry, 4))) {
        receivers++;
      }
    }
  }
  const fanout = plain + match.groups;
  fanoutSum += fanout;
  fanoutCount++;
  if (fanout > maxFanout) {
    maxFanout = fanout;
  }
  if (collector.count > 0) {
    removeSpent(match);
  }
  releaseMatch(record);
  return receivers;
}
