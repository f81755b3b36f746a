// Finds pending messages that are no longer in the stream.

import type { MessageStore } from "../../store/message-store.ts";
import type { ConsumerLedger } from "./consumer-ledger.ts";

/** `drop` may remove the entry that it is called for, but must not move other entries. */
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
