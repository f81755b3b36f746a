// Declares the view of a stream with which the admission rules validate the messages of a batch.

import type { StreamView } from "../stream-view.ts";
import type { MessageDraft } from "./message-draft.ts";

/** A view that also includes messages that are not stored yet. */
export interface StagedView extends StreamView {
  /** Returns null if the sequence is already stored or not assigned yet. */
  stagedAt(sequence: number): MessageDraft | null;
}

export function isStagedView(view: StreamView): view is StagedView {
  return "stagedAt" in view;
}
