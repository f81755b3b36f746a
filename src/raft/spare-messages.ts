// Reuses the two messages of a steady group, the append request and its response. The caller that
// has encoded or handled a message recycles it. A message that is never recycled is an ordinary
// immutable object.

import { clearList } from "../base/lists.ts";
import { Spares } from "../base/spares.ts";
import type { Entry } from "./entry.ts";
import type { Append, Appended, Message } from "./message.ts";

export class SpareAppend implements Append {
  readonly kind = "append" as const;
  term = 0;
  previousIndex = 0;
  previousTerm = 0;
  committed = 0;
  round = 0;
  /** Empty when the message is taken. */
  readonly entries: Entry[] = [];
}

export class SpareAppended implements Appended {
  readonly kind = "appended" as const;
  term = 0;
  isAccepted = false;
  index = 0;
  hintIndex = 0;
  hintTerm = 0;
  committed = 0;
  round = 0;
}

export const spareAppends: Spares<SpareAppend> = new Spares(() => new SpareAppend());
export const spareResponses: Spares<SpareAppended> = new Spares(() => new SpareAppended());

/** Fills the place of a message in a spare object. */
export const noMessage: Message = { kind: "timeoutNow", term: 0 };

export function recycleMessage(message: Message): void {
  if (message instanceof SpareAppend) {
    clearList(message.entries);
    spareAppends.give(message);
  } else if (message instanceof SpareAppended) {
    spareResponses.give(message);
  }
}
