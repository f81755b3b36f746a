// Tests the small containers of the MQTT module against what they stand in for.

import { expect, test } from "bun:test";
import { RecentResults } from "../../../src/mqtt/message/topics.ts";
import { SmallMap } from "../../../src/mqtt/session/subscriptions.ts";
import { Dice } from "../../fuzz/delivery-dice.ts";

test("a SmallMap behaves like a Map", () => {
  const dice = new Dice(1);
  for (let round = 0; round < 200; round++) {
    const maps = [new SmallMap<number, object>(), new Map<number, object>()];
    for (let step = 0; step < 8; step++) {
      const [key, isSet] = [dice.below(3), dice.onceIn(2)];
      const [actual, expected] = maps.map((map) => {
        if (isSet) {
          map.set(key, { step });
        } else {
          map.delete(key);
        }
        return [map.size, [...map.values()], [0, 1, 2].map((one) => map.get(one))];
      });
      expect(actual).toEqual(expected);
    }
  }
});

test("RecentResults computes a result once, and keeps neither long keys nor many", () => {
  let calls = 0;
  const results = new RecentResults(() => String(++calls));
  const long = "x".repeat(257);
  expect(["a", "a", long, long].map((key) => results.of(key))).toEqual(["1", "1", "2", "3"]);
  for (let key = 0; key < 4096; key++) {
    results.of(String(key));
  }
  expect(results.of("a")).toBe("4100");
});
