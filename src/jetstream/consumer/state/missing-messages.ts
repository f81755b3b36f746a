// Finds the messages in a ledger that are no longer in the stream.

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
    if (isMissing(store, sequence)) {
      drop(index, sequence);
    }
    index = pending.firstFrom(sequence + 1);
  }
}

/** For a consumer with ordering per key, drops the missing held-back messages at or after `from`. */
export function dropMissingHeldBack(ledger: ConsumerLedger, store: MessageStore, from = 0): void {
  const heldBack = ledger.order?.heldBack;
  const { deleted, firstSequence } = store.state;
  const end = deleted > 0 ? store.state.lastSequence + 1 : firstSequence;
  for (let at = heldBack?.nextPresent(from) ?? -1; at >= 0 && at < end; ) {
    if (isMissing(store, at)) {
      ledger.dropHeldBack(at);
    }
    at = heldBack?.nextPresent(at + 1) ?? -1;
  }
}

/** For a consumer with ordering per key, drops the missing messages that are held back or were given up. */
export function dropMissingOrdered(ledger: ConsumerLedger, store: MessageStore): void {
  if (ledger.order !== null) {
    dropMissingHeldBack(ledger, store);
    for (const sequence of ledger.exceeded.keys()) {
      if (sequence <= store.state.lastSequence && isMissing(store, sequence)) {
        ledger.forget(sequence);
      }
    }
  }
}

function isMissing(store: MessageStore, sequence: number): boolean {
  return !store.isPresent(sequence) && !store.integrity?.awaited.has(sequence);
}
