import { expect, test } from "bun:test";
import { messageCost } from "../../../../src/jetstream/store/message-cost.ts";

test("a message's size is counted as in nats-server", () => {
  // The sizes that `stream info` shows on nats-server for five bytes published to "foo".
  expect(messageCost("memory", 3, 0, 5)).toBe(24);
  expect(messageCost("file", 3, 0, 5)).toBe(38);
  expect(messageCost("memory", 3, 20, 5)).toBe(44);
  expect(messageCost("file", 3, 20, 5)).toBe(62);
});
