// Reads the last message of a subject for the admission rules that depend on its contents. It may be stored, in flight or staged.

import { throwIfAwaited } from "../../../store/message-reads.ts";
import type { MessageStore } from "../../../store/message-store.ts";
import { MessageView } from "../../../store/message-view.ts";
import { isStagedView } from "../../batch/batch-view.ts";
import type { StreamView } from "../../stream-view.ts";
import { NatsHeaders } from "../nats-headers.ts";

const message: MessageView = new MessageView();
const headers: NatsHeaders = new NatsHeaders();

/** Returns null if the subject has no message. The result is valid until the next call. Throws UnreadableError. */
export function lastMessageOf(
  subject: string,
  view: StreamView,
  store: MessageStore,
): { readonly headers: NatsHeaders; readonly body: Uint8Array } | null {
  const sequence = view.lastSequenceOf(subject);
  const staged = sequence > 0 && isStagedView(view) ? view.stagedAt(sequence) : null;
  if (sequence === 0 || staged !== null) {
    return staged;
  }
  if (!store.read(sequence, message)) {
    // The read found the message damaged.
    throwIfAwaited(store, sequence);
    return null;
  }
  headers.read(message.bytes, message.headerStart, message.headerLength);
  return { headers, body: message.body };
}
