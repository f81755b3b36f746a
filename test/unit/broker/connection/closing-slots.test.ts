import { describe, expect, test } from "bun:test";
import { shares } from "../../../../src/base/scheduler.ts";
import { ClosingSlots } from "../../../../src/broker/connection/closing-slots.ts";
import type { SlotIndex } from "../../../../src/wasm/fabric-handles.ts";
import { Loop } from "../../base/loop.ts";

/**
 * Creates slots that each take the given number of steps to close. A step takes one millisecond.
 */
function closing(parts: readonly number[]): { loop: Loop; left: number[]; slots: ClosingSlots } {
  const loop = new Loop();
  const left = [...parts];
  const closeSlot = (slot: SlotIndex): boolean => {
    loop.now += 1;
    left[slot] = (left[slot] ?? 0) - 1;
    return left[slot] === 0;
  };
  return {
    loop,
    left,
    slots: new ClosingSlots({ closeSlot, silenceSlot: () => undefined }, loop.work),
  };
}

describe("slots of closed connections", () => {
  test("are freed immediately, or incrementally if they have very many subscriptions", () => {
    const { loop, left, slots } = closing([1, 100, 3]);
    for (const slot of left.keys()) {
      slots.close(slot as SlotIndex);
    }
    expect(left).toEqual([0, 99, 2]);
    loop.finish();
    expect(left).toEqual([0, 0, 0]);
    expect(loop.longestMillis).toBeLessThanOrEqual(shares.background.maxMillis + 1);
  });

  test("are freed once when their interest is no longer kept", () => {
    const { left, slots } = closing([1, 1, 1]);
    {
      using _ofClosedAccount = slots.keepInterest(0 as SlotIndex);
      using _closed = slots.keepInterest(1 as SlotIndex);
      using _open = slots.keepInterest(2 as SlotIndex);
      slots.close(0 as SlotIndex);
      slots.finish();
      slots.close(1 as SlotIndex);
      expect(left).toEqual([0, 1, 1]);
    }
    expect(left).toEqual([0, 0, 1]);
  });

  test("are freed immediately when their account is closed", () => {
    const { loop, left, slots } = closing([100, 3]);
    slots.close(0 as SlotIndex);
    slots.close(1 as SlotIndex);
    slots.finish();
    expect(left).toEqual([0, 0]);
    loop.finish();
    expect(left).toEqual([0, 0]);
  });
});
