// Describes what the copy of a stream lacks if messages were removed before they could be read.

import { Fields, parseJsonObject } from "../formats/json-fields.ts";
import { replacesMessages } from "../protocol/replaced-messages.ts";
import type { SavedStream } from "./manifest.ts";

/** Whether keys or subjects that the stream had throughout the backup may be missing. */
export function mayLackSubjects({ exact, config, state, unread }: SavedStream): boolean {
  const parsed = parseJsonObject(config);
  const fields = new Fields(parsed.ok ? parsed.value : {});
  const limits = {
    retention: fields.string("retention", "limits"),
    discard: fields.string("discard", "old"),
    allowRollup: fields.boolean("allow_rollup_hdrs", false),
    maxMessagesPerSubject: fields.number("max_msgs_per_subject", 0),
    maxMessages: fields.number("max_msgs", 0),
    maxBytes: fields.number("max_bytes", 0),
  };
  const messages = state.messages + unread;
  const deleted = state.last_seq - state.first_seq + 1 - messages;
  return !exact && replacesMessages(limits, { messages, bytes: state.bytes, deleted });
}

export function inexactText(saved: SavedStream): string {
  const { name, state, unread } = saved;
  const count = unread > 0 ? `${unread} of its ${state.messages + unread}` : "some";
  return mayLackSubjects(saved)
    ? `stream ${name} is inexact: ${count} messages were replaced before they could be copied, so the point may have no value for their keys or subjects`
    : `stream ${name} is inexact: ${count} messages were removed before they could be copied, and the point lacks them`;
}
