// Tests which TCP options a link gets during an outage and after it, on kernels with and without a
// limit for the back-off.

import { afterEach, beforeEach, expect, jest, test } from "bun:test";
import { Retransmissions } from "../../../../src/host/network/retransmissions.ts";

const [info, userTimeout, maxTimeout] = [11, 18, 44];

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

/** The connection has just retransmitted, and its first timeout was 200 ms. */
function hastened({
  hasLimit = true,
  retransmits = 3,
  rttMillis = 1,
  undone = 0,
  lastAckMillis = 60_000,
}) {
  const options = new Map([[userTimeout, 0], ...(hasLimit ? [[maxTimeout, 60_000] as const] : [])]);
  const state = { retransmits };
  new Retransmissions({
    get: (name, { buffer }) => {
      const view = new DataView(buffer);
      view.setUint32(0, options.get(name) ?? 0, true);
      if (name === info) {
        view.setUint8(2, state.retransmits);
        view.setUint8(4, state.retransmits - undone);
        view.setUint32(8, 200_000 * 2 ** (state.retransmits - undone), true);
        view.setUint32(56, lastAckMillis, true);
        view.setUint32(68, rttMillis * 1000, true);
      }
      return name === info || options.has(name);
    },
    set: (name, value) => options.has(name) && options.set(name, Math.round(value)).has(name),
  }).hasten();
  const after = (millis: number): number[] => {
    jest.advanceTimersByTime(millis);
    return [...options.values()];
  };
  return { state, after };
}

test.each([
  [1, 1000],
  [4000, 8000],
])(
  "a round trip of %d ms limits the back-off to %d ms until the outage ends",
  (rttMillis, limit) => {
    const { state, after } = hastened({ rttMillis });
    expect(after(30_000)).toEqual([900_000, limit]);
    state.retransmits = 0;
    expect(after(250)).toEqual([0, 60_000]);
    expect(jest.getTimerCount()).toBe(0);
  },
);

test("a connection that loses no packets keeps its settings", () => {
  expect(hastened({ retransmits: 0 }).after(30_000)).toEqual([0, 60_000]);
});

test("an older kernel's deadline stays two seconds ahead of a long outage", () => {
  const { state, after } = hastened({ hasLimit: false });
  expect(after(5000)).toEqual([0]);
  expect(after(25_000)).toEqual([1200 + 30_000 + 2000]);
  state.retransmits = 0;
  expect(after(250)).toEqual([0]);
});

test.each([
  ["the peer's packets still arrive", 15, 0],
  ["several errors arrived together", 4, 3000],
])(
  "the deadline stays ahead if ICMP errors undid the back-off and %s",
  (_, count, lastAckMillis) => {
    const { after } = hastened({
      hasLimit: false,
      retransmits: count,
      undone: count,
      lastAckMillis,
    });
    expect(after(30_000)).toEqual([3000 + 30_000 + 2000]);
  },
);
