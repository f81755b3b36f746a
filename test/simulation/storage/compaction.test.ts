// Checks that a compaction which is overtaken by removals leaves nothing behind.

import { expect, test } from "bun:test";
import { runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { newMessage } from "../../contract/message-store/message-store-contract.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, openStores } from "./store-stage.ts";

const options = { storage: "file", compression: "none", firstSequence: 1, isAsync: false } as const;
const segmentLimits = { minBytes: 10_000, maxBytes: 10_000, minMillis: 0 };

test("the temporary file is removed when the segment is emptied during its compaction", async () => {
  const time = new SimulatedTime();
  const random = new SimulatedRandom(1);
  const disk = new SimulatedDisk({ random, timers: time });
  const wake = (): void => void time.after(0, () => stores.commitTurn());
  const stores = openStores(disk, time, random, { segmentLimits, wake });
  const store = stores.openMessages(location, options);
  const temporary = (): readonly string[] =>
    [...disk.files().keys()].filter((path) => path.endsWith(".log.tmp"));
  const body = { bodyBytes: new Uint8Array(1000), bodyLength: 1000 };
  for (let sequence = 1; sequence <= 15; sequence++) {
    store.append(runOfOne(newMessage({ sequence, subject: "s", ...body })));
    await time.until(() => store.durable === store.written);
  }
  store.removeBelow(9);
  expect(await time.until(() => temporary().length > 0)).toBeTrue();
  store.removeBelow(14);
  await time.run(5000);
  expect(temporary()).toEqual([]);
});
