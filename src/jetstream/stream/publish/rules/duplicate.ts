// Checks whether a message with the same ID is already in the duplicate window. The result depends only on the message and the
// view.

import type { StreamView } from "../../stream-view.ts";
import type { MessageDraft } from "../message-draft.ts";
import { natsHeader } from "../nats-headers.ts";

/** Reads the ID into the draft. Returns the sequence of the original message, or 0 if there is none. */
export function duplicateOf(draft: MessageDraft, view: StreamView): number {
  draft.messageId = draft.headers.text(natsHeader.messageId);
  return draft.messageId === "" ? 0 : view.sequenceOfMessageId(draft.messageId);
}
