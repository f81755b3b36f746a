// Tests streams that accept messages while their stored configuration is not yet durable.

import { expect, test } from "bun:test";
import {
  emptyMessage,
  type MessageStore,
  runOfOne,
} from "../../../src/jetstream/store/message-store.ts";
import type { Stores } from "../../../src/jetstream/store/stores.ts";
import { seeds } from "../../support/seeds.ts";
import { KeepingLog } from "../host/keeping-log.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, messagesDirectory, openStores } from "./store-stage.ts";

const description: Uint8Array = new TextEncoder().encode("{}");
const long = 100;

interface Scene {
  readonly disk: SimulatedDisk;
  readonly time: SimulatedTime;
  readonly random: SimulatedRandom;
  readonly stores: Stores;
  readonly store: MessageStore;
}

function begin(seed: number, syncIntervalMillis: number): Scene {
  const random = new SimulatedRandom(seed);
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  disk.syncDirectoryNow("/");
  const stores = openStores(disk, time, random, { syncIntervalMillis });
  const store = stores.openMessages(location, {
    storage: "file",
    compression: "none",
    firstSequence: 1,
    isAsync: false,
    isNew: true,
  });
  store.append(runOfOne({ ...emptyMessage(), sequence: 1, timeMicros: 1, subject: "s.early" }));
  stores.commitTurn();
  return { disk, time, random, stores, store };
}

test.each([0, 30])(
  "a new stream's messages become durable only after its configuration is stored (sync interval %p)",
  async (interval) => {
    const { disk, time, stores, store } = begin(1, interval);
    await time.run(long);
    expect([store.durable, disk.exists(messagesDirectory)]).toEqual([0, false]);
    const failures: (string | null)[] = [];
    stores.describeStream(location, description, (failure) => failures.push(failure));
    await time.until(() => failures.length > 0);
    stores.commitTurn();
    await time.run(long);
    expect([failures, store.durable]).toEqual([[null], store.written]);
  },
);

test("a new stream's messages are dropped and never acknowledged if its configuration cannot be stored", async () => {
  const { disk, time, stores, store } = begin(1, 0);
  const told: string[] = [];
  store.onDurable = () => told.push("durable");
  store.onFailed = () => told.push("failed");
  disk.fault = (action) => (action === "sync" ? "EIO" : null);
  const failures: (string | null)[] = [];
  stores.describeStream(location, description, (failure) => failures.push(failure));
  await time.until(() => failures.length > 0);
  disk.fault = () => null;
  stores.commitTurn();
  await time.run(long);
  await store.close();
  expect([told, disk.exists(messagesDirectory), failures[0] === null]).toEqual([[], false, false]);
});

test("a new stream's messages are not acknowledged if it is closed before its configuration is stored", async () => {
  const { disk, time, random, stores, store } = begin(1, 0);
  const told: string[] = [];
  store.onDurable = () => told.push("durable");
  const failures: (string | null)[] = [];
  stores.describeStream(location, description, (failure) => failures.push(failure));
  const closed = store.close();
  await time.until(() => failures.length > 0);
  stores.commitTurn();
  await time.run(long);
  await closed;
  expect([failures, told, disk.exists(messagesDirectory)]).toEqual([[null], [], false]);
  const later = new SimulatedTime();
  const found = openStores(disk.losePower(later), later, random, {}).find();
  expect(found.map((stream) => stream.description)).toEqual([description]);
});

test("a power failure during stream creation leaves no damaged stream", async () => {
  for (const seed of seeds(60)) {
    const { disk, time, random, stores, store } = begin(seed, 0);
    let isDescribed = false;
    stores.describeStream(location, description, () => {
      isDescribed = true;
    });
    for (let left = random.below(50); left > 0; left--) {
      await time.run(1);
      stores.commitTurn();
    }
    const { durable } = store;
    const later = new SimulatedTime();
    const found = openStores(disk.losePower(later), later, random, {});
    const streams = found.find();
    expect(streams.every((stream) => stream.description !== null)).toBe(true);
    expect(isDescribed || durable === 0).toBe(true);
    expect(streams.length).toBeGreaterThanOrEqual(isDescribed ? 1 : 0);
  }
});

test.each([
  { what: "made and not written to", size: 0, complaints: 0 },
  { what: "not written before the power went", size: 4096, complaints: 1 },
])("a first segment file that was $what is started again", async ({ size, complaints }) => {
  const random = new SimulatedRandom(1);
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory(messagesDirectory);
  const file = disk.openFile(`${messagesDirectory}/0000000001.log`, "create");
  file.write(new Uint8Array(size), 0, size, 0);
  file[Symbol.dispose]();
  const log = new KeepingLog();
  const stores = openStores(disk, time, random, { log });
  const store = stores.openMessages(location, {
    storage: "file",
    compression: "none",
    firstSequence: 1,
    isAsync: false,
  });
  store.append(runOfOne({ ...emptyMessage(), sequence: 1, timeMicros: 1, subject: "s.first" }));
  stores.commitTurn();
  await time.until(() => store.durable === store.written);
  expect([log.complaints.length, store.state.messages, store.lost]).toEqual([complaints, 1, null]);
});
