import { expect, test } from "bun:test";
import { DeletionDelays } from "../../../../../src/jetstream/tier/archive/deletion-delays.ts";
import { replaceFileNow } from "../../../../../src/storage/file/atomic-file.ts";
import { storageRig } from "../../../storage/storage-rig.ts";

/** The content of the file in its first format. */
const stored =
  "0102023061d209000102010718000000000000000000000000000014400000000000001440010b30612d312d312d312d6666010a0230620001000000";

function setUp() {
  const { deps, time } = storageRig();
  const state = { delayMillis: 3_600_000, over: [] as string[] };
  const delays: DeletionDelays = new DeletionDelays({
    deps,
    directory: "/data",
    delayMillis: () => state.delayMillis,
    onOver: (owner) => state.over.push(owner),
    onUnsaved: () => delays.write(),
  });
  return { deps, time, state, delays };
}

test("a stored file is read, except for the owners that have no deletion", () => {
  const { deps, delays } = setUp();
  replaceFileNow(deps, "/data", ".deletion-delays", Uint8Array.fromHex(stored));
  delays.recover(new Set(["0a"]));
  const objects = [{ name: "0a-1-1-1-ff", firstSequence: 1, lastSequence: 10 }];
  expect(delays.of("0a")).toMatchObject({
    waitedMillis: 1234,
    isOver: false,
    isMarked: true,
    ownEpoch: 2,
    erasures: { lastSequence: 7, objects },
  });
  expect(delays.of("0a").erasures?.pending.has(5)).toBe(true);
  expect(delays.of("0b").isOver).toBe(false);
});

test("a shorter setting applies to the running delays, and the file goes with the last one", () => {
  const { deps, time, state, delays } = setUp();
  delays.start(delays.of("0a"));
  time.advance(60_000);
  expect([state.over, deps.disk.exists("/data/.deletion-delays")]).toEqual([[], true]);
  state.delayMillis = 1000;
  time.advance(10_000);
  expect(state.over).toEqual(["0a"]);
  delays.remove("0a");
  delays.write();
  expect(deps.disk.exists("/data/.deletion-delays")).toBe(false);
});

test("beyond the limit, the oldest delays end early", () => {
  const { time, state, delays } = setUp();
  for (let count = 0; count < 16_386; count++) {
    delays.start(delays.of(String(count)));
  }
  time.advance(10_000);
  expect(state.over).toEqual(["0", "1"]);
});
