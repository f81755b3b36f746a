// Turns a request to purge, which may say how many messages stay, into what it means for the messages that are there: all
// on these subjects below a sequence.

import { hasWildcard } from "../../subjects/subject.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { largestJump } from "./publish/rules/limits.ts";
import { maxIndividualNotifications } from "./removal.ts";
import type { PurgeRequest } from "./stream-access.ts";
import type { PurgeEntry } from "./stream-entry.ts";

/** Null: nothing would go. `lastSequence` is that of the last message, which may be on its way. */
export function purgeEntryOf(
  request: PurgeRequest,
  store: MessageStore,
  lastSequence: number,
): PurgeEntry | null {
  const { filter, sequence, keep } = request;
  const { messages } = store.state;
  const all = filter === "" || filter === ">";
  if (sequence === 1) {
    return null;
  }
  if (all && (sequence > 1 || keep === 0)) {
    const below = sequence > 1 ? Math.min(sequence, largestJump) : lastSequence + 1;
    return { kind: "purge", filter: "", below, isFew: false };
  }
  const wanted = new SubjectFilter(all ? [] : [filter]);
  const found = all ? messages : store.count(wanted, 1, false);
  if (found <= keep) {
    return null;
  }
  // What is stored later is not meant.
  const limit = sequence > 0 ? Math.min(sequence, lastSequence + 1) : lastSequence + 1;
  const { below } =
    keep === 0 ? { below: limit } : cutBehind(store, wanted, 1, found - keep, limit);
  const reported = keep > 0 && (all || hasWildcard(filter)) ? found - keep : found;
  return {
    kind: "purge",
    filter: all ? "" : filter,
    below,
    isFew: reported <= maxIndividualNotifications,
  };
}

export interface Cut {
  /** Behind the last of them. */
  readonly below: number;
  readonly messages: number;
}

/** Where to cut so that the first `most` wanted messages from `from` on lie before it, or fewer: all below `limit`. */
export function cutBehind(
  store: MessageStore,
  wanted: SubjectFilter,
  from: number,
  max: number,
  limit: number,
): Cut {
  const message = new MessageView();
  let below = from;
  let messages = 0;
  while (messages < max && store.next(wanted, below, message) && message.sequence < limit) {
    below = message.sequence + 1;
    messages++;
  }
  return { below, messages };
}
