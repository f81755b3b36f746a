// Lists the connections that receive a message while recording is on. Back-pressure records the
// input of a publisher to learn which receivers it would delay by suspending that publisher.

import { FLAG_RECORDED, Slot, slotAt } from "../connection/slot";

/** Callers test this before `recordReceiver`, which keeps a call off the hot path. */
export let isRecording: bool = false;
let firstRecorded: u32 = 0;

export function recordReceivers(isOn: u32): void {
  isRecording = isOn != 0;
}

export function recordReceiver(slot: Slot): void {
  if (!(slot.flags & FLAG_RECORDED)) {
    slot.flags |= FLAG_RECORDED;
    slot.nextRecorded = firstRecorded;
    firstRecorded = slot.index;
  }
}

/** Removes one slot from the list and returns it, or 0 if the list is empty. */
export function takeReceiver(): u32 {
  const index = firstRecorded;
  if (index != 0) {
    dropReceiver(slotAt(index));
  }
  return index;
}

export function dropReceiver(slot: Slot): void {
  if (!(slot.flags & FLAG_RECORDED)) {
    return;
  }
  slot.flags &= ~FLAG_RECORDED;
  if (firstRecorded == slot.index) {
    firstRecorded = slot.nextRecorded;
    return;
  }
  let previous = slotAt(firstRecorded);
  while (previous.nextRecorded != slot.index) {
    previous = slotAt(previous.nextRecorded);
  }
  previous.nextRecorded = slot.nextRecorded;
}
