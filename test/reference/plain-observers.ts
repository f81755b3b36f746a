// Decides what an observer sees of a message that went on to other servers.

import { holdRole, observed } from "../../src/base/holds.ts";
import type { SlotIndex } from "../../src/wasm/fabric-handles.ts";
import { linkKind } from "../../src/wasm/fabric-links.ts";
import type { PlainSubscription } from "./plain-interest.ts";
import type { Message, PlainState } from "./plain-state.ts";

const { route, leaf, hub } = linkKind;
const sampleMillis = 1000;

export function observe(
  state: PlainState,
  observer: PlainSubscription,
  message: Message,
  chosen: readonly PlainSubscription[],
  hasEntered: boolean,
): void {
  const { hold, receiver, ref: subscription } = observer;
  if (hold?.role !== holdRole.observer || receiver === null) {
    return;
  }
  const kindAt = (slot: SlotIndex): number => state.slots.get(slot)?.link?.kind ?? 0;
  const kinds: number[] = kindAt(message.origin) === hub ? [leaf, hub, route] : [leaf, hub];
  const isCrossing = ({ slot, subject, queue }: PlainSubscription): boolean =>
    kinds.includes(kindAt(slot)) &&
    (queue === "" ? !/(^|\.)[*>](\.|$)/.test(subject) : queue.startsWith("_midge_d"));
  const expectsResponse = message.reply !== "" && !message.reply.startsWith("$JS.");
  const second = Math.floor(state.now / sampleMillis);
  if (hold.key === observed.crossings) {
    for (const { slot } of chosen.filter(isCrossing)) {
      state.rows.add({ ...message, receiver, subscription, origin: slot });
    }
  } else if (hasEntered && hold.key === observed.entered) {
    state.rows.add({ ...message, receiver, subscription });
  } else if (hasEntered && !expectsResponse && observer.sampledSecond !== second) {
    observer.sampledSecond = second;
    state.trafficLog.sample(message, state.now);
  }
}
