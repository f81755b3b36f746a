import { expect, test } from "bun:test";
import { MemoryBudget } from "../../../src/base/memory-budget.ts";
import { MemoryWatch, type WatchHost } from "../../../src/broker/memory-watch.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { KeptLog } from "./broker-rig.ts";

const mebibyte = 2 ** 20;

function openScene() {
  const time = new SimulatedTime();
  const log = new KeptLog();
  const budget = new MemoryBudget(500 * mebibyte);
  const state = { live: 100, garbage: 0, sockets: 0, blockingCollections: 0, releases: 0 };
  const memory = {
    collect: () => {
      state.garbage = 0;
      state.blockingCollections++;
    },
    collectInBackground: () => {
      state.garbage = 0;
    },
  };
  const memoryUse = () => ({
    privateBytes: (state.live + state.garbage) * mebibyte,
    socketBytes: state.sockets * mebibyte,
  });
  const host = { timers: time, clock: time, log, memory, process: { memoryUse } };
  budget.onTight.add(() => state.releases++);
  return { time, log, budget, state, watch: new MemoryWatch(host as unknown as WatchHost, budget) };
}

test("garbage is collected before any message is rejected", () => {
  const { time, budget, state, log } = openScene();
  state.garbage = 390;
  time.advance(200);
  expect([state.blockingCollections, budget.isExhausted, log.lines]).toEqual([1, false, []]);
});

test("lasting exhaustion is logged once with its causes, and blocks the event loop once", () => {
  const { time, budget, state, log } = openScene();
  Object.assign(state, { live: 400, sockets: 70 });
  time.advance(30_000);
  expect([state.blockingCollections, budget.isExhausted]).toEqual([1, true]);
  expect(log.lines).toEqual([
    expect.stringContaining("470.00 MB of 500.00 MB are used (other 400.00 MB, sockets 70.00 MB)"),
  ]);
  state.sockets = 0;
  time.advance(20);
  expect(budget.isExhausted).toBe(false);
});

test("a purge of memory streams ends the exhaustion, although nothing is allocated", () => {
  const { time, budget, state } = openScene();
  using _gauge = budget.report("memory_streams", () => (state.live - 100) * mebibyte);
  state.live = 470;
  time.advance(1000);
  expect(budget.isExhausted).toBe(true);
  Object.assign(state, { live: 270, garbage: 200 });
  time.advance(100);
  expect(budget.isExhausted).toBe(false);
});

test("idle buffers are released early only while memory is tight", () => {
  const { time, state, watch } = openScene();
  time.advance(10_000);
  expect(state.releases).toBe(0);
  state.live = 400;
  time.advance(1000);
  const { releases } = state;
  expect(releases).toBeGreaterThan(4);
  watch[Symbol.dispose]();
  time.advance(1000);
  expect(state.releases).toBe(releases);
});
