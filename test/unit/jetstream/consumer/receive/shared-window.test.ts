// Tests the windows of several origins that know nothing of each other, on one line with an
// unlimited queue.

import { expect, test } from "bun:test";
import {
  type Part,
  SharedWindow,
} from "../../../../../src/jetstream/consumer/receive/shared-window.ts";

const requestBytes = 60;
const runMillis = 200_000;

interface Scenario {
  readonly origins: number;
  readonly bytesPerMilli: number;
  readonly roundTripMillis: number;
  readonly messageBytes: number;
  /** The time between the starts of two origins. */
  readonly gapMillis: number;
}

/** Returns the share of the line that carried messages, and the longest wait in its queue. */
function run({
  origins,
  bytesPerMilli,
  roundTripMillis,
  messageBytes,
  gapMillis,
}: Scenario): [number, number] {
  const inFlight: { window: SharedWindow; part: Part; arrivedMillis: number }[] = [];
  let [now, busyUntil, started, delivered, queueMillis] = [0, 0, 0, 0, 0];
  const send = (window: SharedWindow, bytes: number): void => {
    busyUntil = Math.max(busyUntil, now) + (bytes + requestBytes) / bytesPerMilli;
    queueMillis = Math.max(queueMillis, busyUntil - now);
    const part = window.addPart(bytes, now, now);
    inFlight.push({ window, part, arrivedMillis: busyUntil + roundTripMillis / 2 });
  };
  while (now < runMillis) {
    for (; started < origins && started * gapMillis <= now; started++) {
      send(new SharedWindow(), 0);
    }
    const { window, part, arrivedMillis } = inFlight.shift() ?? expect.unreachable();
    now = arrivedMillis + roundTripMillis / 2;
    delivered += part.bytes;
    if (window.confirm(part, arrivedMillis, now, now)) {
      send(window, 0);
    }
    while (window.hasSpace) {
      send(window, Math.ceil(window.partBytes / messageBytes) * messageBytes);
    }
  }
  return [delivered / bytesPerMilli / now, queueMillis];
}

const variants = [50, 300, 600].flatMap((roundTripMillis) =>
  [200, 890, 1000].flatMap((messageBytes) =>
    [0, 5000].map((gapMillis) => ({ roundTripMillis, messageBytes, gapMillis })),
  ),
);

test.each([
  [1, 160],
  [1, 20_000],
  [3, 160],
  [3, 1000],
  [5, 1000],
  [10, 20_000],
])(
  "%d origins fill a line of %d kbit/s, and keep its queue below a second",
  (origins, kilobits) => {
    const results = variants.map((variant) =>
      run({ ...variant, origins, bytesPerMilli: kilobits / 8 }),
    );
    expect(Math.min(...results.map(([share]) => share))).toBeGreaterThan(0.85);
    expect(Math.max(...results.map(([, millis]) => millis))).toBeLessThan(1000);
  },
);

test.each([64, 160, 500])(
  "one origin fills a line of %d kbit/s with messages of any size",
  (kilobits) => {
    const line = { origins: 1, gapMillis: 0, bytesPerMilli: kilobits / 8 };
    const shares = [50, 300, 600].flatMap((roundTripMillis) =>
      [700, 1500, 2000, 2100, 3000, 4000, 10_000].map(
        (messageBytes) => run({ ...line, roundTripMillis, messageBytes })[0],
      ),
    );
    expect(Math.min(...shares)).toBeGreaterThan(0.85);
  },
);
