// Corrects the subject totals and the byte count of an index after messages were permanently lost. The subject and size of an unreadable
// message are unknown, so the index still includes them. All remaining messages are counted again, a few in each step.

import { TextBytes } from "../../base/text-bytes.ts";
import { type CostKind, messageCost } from "./message-cost.ts";
import { type IndexedStore, MessageIndex } from "./message-index.ts";
import { emptyMessage } from "./message-store.ts";
import { MessageView } from "./message-view.ts";

const maxStepMessages = 2000;
const maxStepBytes = 512 * 1024;

export interface RecountSource {
  nextPresent(from: number): number;
  peek(sequence: number, into: MessageView): boolean;
}

/** Returns "done" when the index has taken the new totals, and "failed" when a message could not be read. */
export function recountStep(
  index: MessageIndex,
  store: IndexedStore,
  source: RecountSource,
  cost: CostKind,
): "done" | "more" | "failed" {
  index.recount ??= new MessageIndex(store, index.state.firstSequence);
  const { recount } = index;
  const view = new MessageView();
  const message = emptyMessage();
  const subject = new TextBytes();
  let bytes = 0;
  for (let count = 0; count < maxStepMessages && bytes < maxStepBytes; count++) {
    const sequence = source.nextPresent(recount.state.lastSequence + 1);
    if (sequence > index.state.lastSequence) {
      index.adopt(recount);
      return "done";
    }
    if (!source.peek(sequence, view)) {
      return "failed";
    }
    const size = messageCost(cost, view.subjectLength, view.headerLength, view.bodyLength);
    message.sequence = sequence;
    recount.added(message, subject.copy(view.bytes, view.subjectStart, view.subjectLength), size);
    bytes += size;
  }
  return "more";
}
