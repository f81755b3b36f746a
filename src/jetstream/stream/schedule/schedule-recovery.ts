// Lists a stream's schedules after a restart without reading a message: from the store's
// checkpoint, and from the tags of later messages. A listed schedule is unverified until the table
// reads its message, which it does when the saved time has come.

import type { ByteSource } from "../../../base/byte-snapshot.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { type MessageStore, messageTag } from "../../store/message-store.ts";
import { checkpointSection } from "../../store/store-checkpoints.ts";
import { ScheduleTimes, savedMicrosAt, scheduleEntryBytes } from "./schedule-times.ts";

const stepEntries = 4096;

export function* recoverSchedules(store: MessageStore, nowMicros: number): Gradual<ScheduleTimes> {
  const times = new ScheduleTimes();
  let from = 1;
  function* load(source: ByteSource, byteLength: number): Gradual<boolean> {
    const numbers = new Float64Array(Math.min(stepEntries * scheduleEntryBytes, byteLength) / 8);
    for (let left = byteLength; left > 0; left -= numbers.byteLength, yield) {
      const length = Math.min(left, numbers.byteLength);
      if (!source.takeInto(new Uint8Array(numbers.buffer, 0, length))) {
        return false;
      }
      for (let at = 0; at < length / 8; at += scheduleEntryBytes / 8) {
        const sequence = numbers[at] ?? 0;
        const due = savedMicrosAt(numbers, at);
        if (store.isPresent(sequence)) {
          times.add(sequence, due, {
            kind: "unverified",
            savedMicros: due > nowMicros ? due : null,
          });
        }
        from = sequence + 1;
      }
    }
    return true;
  }
  const { checkpoints } = store;
  if (checkpoints && (yield* checkpoints.readSection(checkpointSection.schedules, load))) {
    from = checkpoints.recoveredSequence + 1;
  }
  for (let left = 0; left === 0; yield) {
    left = stepEntries;
    store.index.eachTagged(messageTag.schedule, from, (sequence) => {
      // Schedules whose saved time has passed come first, because these may be due much later.
      times.add(sequence, nowMicros, { kind: "unverified", savedMicros: null });
      from = sequence + 1;
      return --left > 0;
    });
  }
  return times;
}
