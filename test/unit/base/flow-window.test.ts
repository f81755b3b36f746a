import { expect, test } from "bun:test";
import { type FlowMark, FlowWindow } from "../../../src/base/flow-window.ts";

/** A sender that always has data, on a line with an unlimited queue. */
class Transfer {
  monotonicMillis = 0;
  readonly #window: FlowWindow = new FlowWindow(2 ** 25, this);
  readonly #inFlight: { mark: FlowMark; bytes: number; dueMillis: number }[] = [];
  #busyUntil = 0;

  /** Returns the share of the line that was used, and the longest wait in its queue. */
  run(millis: number, bytesPerMilli: number, roundTripMillis: number): [number, number] {
    const window = this.#window;
    const began = this.monotonicMillis;
    let [delivered, queueMillis] = [0, 0];
    while (this.monotonicMillis < began + millis) {
      while (window.freeBytes > 0) {
        const bytes = window.bytes >> 2;
        window.sent(bytes);
        queueMillis = Math.max(queueMillis, this.#busyUntil - this.monotonicMillis);
        this.#busyUntil = Math.max(this.#busyUntil, this.monotonicMillis) + bytes / bytesPerMilli;
        this.#inFlight.push({
          mark: window.mark(),
          bytes,
          dueMillis: this.#busyUntil + roundTripMillis,
        });
      }
      for (const { mark, bytes, dueMillis } of this.#inFlight.splice(0, 1)) {
        this.monotonicMillis = dueMillis;
        delivered += bytes;
        window.confirm(mark, dueMillis - mark.sentMillis);
      }
    }
    return [delivered / bytesPerMilli / (this.monotonicMillis - began), queueMillis];
  }
}

test.each([
  ["a thin line", 20, 300, 20, 300],
  ["a satellite link", 2500, 600, 2500, 600],
  ["a wide line", 50_000, 150, 50_000, 150],
  ["a line that became thinner", 2500, 80, 125, 80],
  ["a line that became wider", 125, 80, 2500, 80],
  ["a line on which other traffic adds a long delay", 2500, 80, 2500, 500],
  ["a line on which other traffic adds a short delay", 2500, 150, 2500, 345],
])(
  "the window fills %s and keeps its queue short",
  (_name, rate, millis, laterRate, laterMillis) => {
    const transfer = new Transfer();
    transfer.run(5000, rate, millis);
    transfer.run(20_000, laterRate, laterMillis);
    const [share, queueMillis] = transfer.run(10_000, laterRate, laterMillis);
    expect(share).toBeGreaterThan(0.85);
    expect(queueMillis).toBeLessThan(500);
  },
);

test("a pause of either server does not shrink the window, but a lasting queue does", () => {
  const clock = { monotonicMillis: 0 };
  const window = new FlowWindow(2 ** 22, clock);
  const bytesAfter = (roundTripMillis: number): number => {
    const marks = Array.from({ length: 4 }, () => {
      window.sent(window.bytes >> 2);
      return window.mark();
    });
    clock.monotonicMillis += roundTripMillis;
    for (const mark of marks) {
      window.confirm(mark, roundTripMillis);
    }
    return window.bytes;
  };
  expect([1, 1, 1].map(bytesAfter).at(-1)).toBe(2 ** 22);
  expect(Math.min(...[900, 150, 400, 600, 150].map(bytesAfter))).toBe(2 ** 22);
  expect([900, 900, 900].map(bytesAfter).at(-1)).toBeLessThan(2 ** 20);
});
