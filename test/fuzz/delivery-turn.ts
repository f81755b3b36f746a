// Collects what a broker reads from the fabric at the end of a turn: touched slots, overflowing
// slots and interest changes.

import type { Fabric } from "../../src/wasm/fabric.ts";
import { noSlot, type SlotIndex } from "../../src/wasm/fabric-handles.ts";
import type { Transcript } from "./delivery-transcript.ts";

export function noteTurn(fabric: Fabric, transcript: Transcript): void {
  const names = (take: () => SlotIndex): string =>
    all(take, (slot) => slot === noSlot)
      .map((slot) => transcript.slotName(slot))
      .sort()
      .join(" ");
  transcript.note(`touched ${fabric.touchedCount}: ${names(() => fabric.takeTouched())}`);
  transcript.note(`overflowed ${names(() => fabric.takeOverflowed())}`);
  transcript.note(`received ${names(() => fabric.takeReceiver())}`);
  noteInterestChanges(fabric, transcript);
}

export function noteInterestChanges(fabric: Fabric, transcript: Transcript): void {
  const changes = all(
    () => fabric.takeInterestChange(),
    (change) => change === null,
  ).map((change) => {
    const owner = change === null ? "" : transcript.accountName(change.account);
    return `${owner} ${JSON.stringify(change, ["subject", "queue", "source", "weight", "isIncomplete"])}`;
  });
  transcript.note(`interest changed ${changes.sort().join(" ")}`);
}

function all<T>(take: () => T, isLast: (taken: T) => boolean): T[] {
  const taken: T[] = [];
  for (let next = take(); !isLast(next); next = take()) {
    taken.push(next);
  }
  return taken;
}
