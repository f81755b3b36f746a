import { expect, test } from "bun:test";
import { KeyedQueue } from "../../../../src/jetstream/assets/keyed-queue.ts";

test("any number of waiting changes that finish at once run in order", () => {
  const queue = new KeyedQueue();
  const slow = Promise.withResolvers<() => void>();
  const order: number[] = [];
  queue.run("S", slow.resolve);
  const all = Array.from({ length: 100_000 }, (_, at) => at);
  for (const at of all) {
    queue.run("S", (done) => {
      order.push(at);
      done();
    });
  }
  return slow.promise.then((done) => {
    expect(order).toEqual([]);
    done();
    expect(order).toEqual(all);
  });
});
