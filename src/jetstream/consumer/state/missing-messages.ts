// Messages that wait for an acknowledgement and are not in the stream any more.

import type { MessageStore } from "../../store/message-store.ts";
import type { ConsumerLedger } from "./consumer-ledger.ts";

/** `drop` must take the entry out, or leave the others where they are. */
export function dropMissing(
  { pending }: ConsumerLedger,
  store: MessageStore,
  drop: (index: number, sequence: number) => void,
): void {
  for (let index = pending.first(); index !== -1 && store.state.deleted > 0; ) {
    const sequence = pending.sequence(index);
    if (!store.isPresent(sequence) && !store.integrity?.awaited.has(sequence)) {
      drop(index, sequence);
    }
    index = pending.firstFrom(sequence + 1);
  }
}
