// Notifies senders inside the server when a full receiver can accept messages again.

import type { Timers } from "../../ports/timers.ts";
import type { SlotIndex } from "../../wasm/fabric.ts";
import type { ConnectionRegistry } from "./connection-registry.ts";
import type { SlowConsumers } from "./slow-consumer.ts";

/** Returns a function that calls `onWritable` once, when the slot has space, stops making progress or is closed. */
export function writableWatch(
  connections: ConnectionRegistry,
  slowConsumers: SlowConsumers,
  timers: Timers,
): (slot: SlotIndex, onWritable: () => void) => void {
  return (slot, onWritable) => {
    const receiver = connections.at(slot)?.connection;
    receiver?.flush();
    if (receiver === undefined || !slowConsumers.mustWait(receiver)) {
      timers.endOfTurn(onWritable);
    } else {
      slowConsumers.addWaiter(receiver, { resumeInput: onWritable });
    }
  };
}
