import { expect, test } from "bun:test";
import { TicketQueue } from "../../../src/base/ticket-queue.ts";

test("items leave in order once their ticket is reached, and only once", () => {
  const queue = new TicketQueue<string>();
  queue.add(2, "a");
  queue.add(2, "b");
  queue.add(5, "c");
  expect([1, 4, 4].map((last) => queue.takeUpTo(last))).toEqual([[], ["a", "b"], []]);
  expect(queue.items).toEqual(["c"]);
  expect([queue.takeAll(), queue.items]).toEqual([["c"], []]);
});

test("an item that is added while others are handled waits for the next call", () => {
  const queue = new TicketQueue<string>();
  queue.add(1, "a");
  for (const item of queue.takeUpTo(1)) {
    queue.add(1, `after ${item}`);
  }
  expect(queue.takeAll()).toEqual(["after a"]);
});
