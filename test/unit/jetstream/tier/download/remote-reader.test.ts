import { describe, expect, test } from "bun:test";
import { SubjectFilter } from "../../../../../src/jetstream/store/subject-filter.ts";
import { maxDownloads } from "../../../../../src/jetstream/tier/download/download-cache.ts";
import { seeds } from "../../../../support/seeds.ts";
import { RemoteRig, range } from "./remote-rig.ts";

const mebibyte: number = 1024 * 1024;
/** Four of these messages fill a block. */
const bodyBytes = 16_000;

function rigWith(objects: number, messages: number, cacheBytes?: number): RemoteRig {
  const rig = new RemoteRig(cacheBytes);
  for (let count = 0; count < objects; count++) {
    rig.upload(messages, bodyBytes);
  }
  return rig;
}

const sizeOf = (rig: RemoteRig): number => rig.objects.reduce((sum, { size }) => sum + size, 0);
const logged = (rig: RemoteRig, text: string): number =>
  rig.log.lines.filter((line) => line.includes(text)).length;

describe("downloads", () => {
  test("of one message take one block, which all its readers share", async () => {
    const rig = rigWith(1, 100);
    await rig.finish(Promise.all([rig.read([49]), rig.read([50]), rig.read([50])]));
    expect(rig.tryRead(51)).toBe(true);
    expect(rig.bucket.requests.map(({ bytes }) => bytes < 66_000)).toEqual([true]);
  });

  test("run ahead of a sequential reader across objects, faster than 100 MB per simulated second", async () => {
    const rig = rigWith(8, 500);
    const start = rig.time.monotonicMillis();
    await rig.finish(rig.read(range(1, 4000)));
    expect((sizeOf(rig) / (rig.time.monotonicMillis() - start)) * 1000).toBeGreaterThan(100e6);
    expect(rig.reader.status.downloadedBytes).toBeLessThanOrEqual(sizeOf(rig));
    expect(rig.bucket.requests.length).toBeLessThan(100);
    // The cache keeps little of a replay, and nothing once it is idle.
    expect(rig.cache.bytes).toBeLessThan(20 * mebibyte);
    await rig.time.run(40_000);
    expect([rig.cache.bytes, rig.time.armedCount]).toEqual([0, 0]);
  });

  test("for a sparse filter run in parallel, and skip the blocks without a match", async () => {
    const rig = new RemoteRig();
    for (let count = 0; count < 4; count++) {
      rig.upload(400, bodyBytes, (sequence) => (sequence % 20 === 0 && count !== 2 ? "rare" : "s"));
    }
    const wanted = [...range(20, 800, 20), ...range(1220, 1600, 20)];
    const start = rig.time.monotonicMillis();
    await rig.finish(rig.read(wanted, new SubjectFilter(["rare"])));
    expect(rig.bucket.requests.length).toBe(wanted.length);
    expect(rig.reader.status.downloadedBytes).toBeLessThan(wanted.length * 66_000);
    expect(rig.time.monotonicMillis() - start).toBeLessThan((wanted.length * 30) / 4);
  });

  test("let many readers finish with a tiny cache, and stay within its minimum size", async () => {
    const rig = rigWith(2, 400, 1);
    let maxBytes = 0;
    rig.bucket.onRequest = () => {
      maxBytes = Math.max(maxBytes, rig.cache.bytes);
      return null;
    };
    const readers = [...range(1, 800, 20)].map((first) => rig.read(range(first, first + 19)));
    expect(await rig.finish(Promise.all(readers))).not.toContain(false);
    expect(maxBytes).toBeLessThanOrEqual(mebibyte);
    expect(rig.reader.status.downloadedBytes).toBeLessThan(sizeOf(rig) * 2);
  });

  test("that no reader waits for do not delay other readers", async () => {
    const rig = rigWith(1, 400, 1);
    for (const sequence of range(1, 300, 8)) {
      rig.tryRead(sequence);
    }
    const start = rig.time.monotonicMillis();
    await rig.finish(rig.read([400]));
    expect(rig.time.monotonicMillis() - start).toBeLessThan(1000);
  });

  test("that stall are requested a second time, well before a get would fail", async () => {
    const rig = rigWith(1, 4);
    rig.bucket.onRequest = () => (rig.bucket.requests.length === 1 ? "stall" : null);
    const start = rig.time.monotonicMillis();
    await rig.finish(rig.read([1]));
    expect(rig.time.monotonicMillis() - start).toBeLessThan(2100);
    await rig.time.run(15_000);
    expect([rig.tryRead(1), rig.bucket.requests.length, rig.reader.status.error]).toEqual([
      true,
      2,
      null,
    ]);
  });

  test("deliver a message that is larger than the cache", async () => {
    const rig = new RemoteRig(1);
    rig.upload(3, 2 * mebibyte);
    expect(await rig.finish(Promise.all([rig.read([1, 2]), rig.read([3])]))).toEqual([true, true]);
  });

  test("are limited in number, and skipped once their readers have left", async () => {
    const rig = rigWith(1, 800);
    const waits = [...range(1, 800, 8)].map((sequence) => {
      rig.tryRead(sequence);
      return rig.reader.whenReadable(() => undefined);
    });
    expect(rig.bucket.requests.length).toBe(maxDownloads);
    for (const wait of waits) {
      wait?.[Symbol.dispose]();
    }
    await rig.time.run(1000);
    expect(rig.bucket.requests.length).toBe(maxDownloads);
  });
});

describe("an outage", () => {
  test("makes a reader wait, with few requests and no damage", async () => {
    const rig = rigWith(1, 100);
    rig.bucket.isDown = true;
    const reading = rig.read(range(1, 100));
    await rig.time.run(60_000);
    expect(rig.bucket.requests.length).toBeWithin(10, 45);
    expect(rig.reader.status).toMatchObject({ error: "503 SlowDown", damaged: [], downloads: 0 });
    expect(logged(rig, "cannot read from tiered storage")).toBeWithin(1, 7);
    rig.bucket.isDown = false;
    expect(await rig.finish(reading)).toBe(true);
    expect(rig.reader.status.error).toBeNull();
  });

  test("is reported while a reader waits, and no longer once the readers have given up", async () => {
    const rig = rigWith(1, 100);
    rig.bucket.isDown = true;
    rig.tryRead(1);
    await rig.time.run(60_000);
    expect(rig.reader.status.error).toBe("503 SlowDown");
    await rig.time.run(70_000);
    expect(rig.reader.status.error).toBeNull();
    void rig.read([1]);
    await rig.time.run(300_000);
    expect(rig.reader.status.error).toBe("503 SlowDown");
  });

  test.each(seeds(6))("of random requests loses no message (seed %d)", async (seed) => {
    const rig = rigWith(3, 100, seed % 2 === 0 ? 1 : undefined);
    rig.random.bytes(seed);
    rig.bucket.faultOneIn = 4;
    const points = Array.from({ length: 20 }, () => rig.read([1 + rig.random.below(300)]));
    const readers = [rig.read(range(1, 300)), rig.read(range(150, 300)), ...points];
    expect(await rig.finish(Promise.all(readers))).not.toContain(false);
    expect(rig.reader.status.damaged).toEqual([]);
  });

  test("is what a server without a bucket has", () => {
    const rig = rigWith(1, 1);
    rig.reader = rig.readerOn(null);
    expect([rig.tryRead(1), rig.reader.whenReadable(() => undefined)]).toEqual([false, null]);
    expect(rig.reader.status).toMatchObject({
      error: expect.stringContaining("tiered_storage"),
      damaged: [],
    });
  });
});

describe("damage", () => {
  test.each(["missing", "corrupt", "truncated"])(
    "of a %s object is reported, and ends when it is put back",
    async (kind) => {
      const rig = new RemoteRig();
      const key = rig.upload(100, bodyBytes);
      const intact = rig.bucket.objects.get(key) ?? new Uint8Array(0);
      const offset = 50 * bodyBytes;
      rig.bucket.corrupt(key, offset);
      if (kind === "missing") {
        rig.bucket.objects.delete(key);
      } else if (kind === "truncated") {
        rig.bucket.objects.set(key, intact.slice(0, offset));
      }
      expect(await rig.finish(rig.read(range(1, 48)))).toBe(kind !== "missing");
      expect(await rig.finish(rig.read([50]))).toBe(false);
      expect(await rig.finish(rig.read([100]))).toBe(kind === "corrupt");
      expect(rig.reader.status.damaged.map(({ object }) => object.name)).toEqual(["o0"]);
      await rig.time.run(100_000);
      expect(rig.reader.status.damaged.length).toBe(1);
      expect(logged(rig, `${key} is damaged`)).toBe(1);
      rig.bucket.objects.set(key, intact);
      await rig.time.run(31_000);
      expect(rig.reader.status.damaged).toEqual([]);
      expect(await rig.finish(rig.read(range(1, 100)))).toBe(true);
    },
  );

  test("is not reported for one corrupt response", async () => {
    const rig = new RemoteRig();
    const key = rig.upload(4, bodyBytes);
    const intact = rig.bucket.objects.get(key) ?? new Uint8Array(0);
    rig.bucket.corrupt(key, 100);
    const reading = rig.read([1]);
    await rig.time.run(20);
    rig.bucket.objects.set(key, intact);
    expect(await rig.finish(reading)).toBe(true);
    expect([rig.bucket.requests.length, logged(rig, "damaged")]).toEqual([2, 0]);
  });

  test("is not reported for an object that was replaced during the download", async () => {
    const rig = new RemoteRig();
    rig.bucket.objects.delete(rig.upload(4, bodyBytes));
    const reading = rig.read([1]);
    await rig.time.run(500);
    rig.firstLocalSequence = 1;
    rig.upload(4, bodyBytes);
    for (const replaced of rig.objects.splice(0, 1)) {
      rig.reader.forget(replaced);
    }
    expect(await rig.finish(reading)).toBe(true);
    expect(logged(rig, "damaged")).toBe(0);
  });
});

describe("the key of an archive", () => {
  test("is opened with prev_key, and without it once a new epoch has wrapped it again", async () => {
    const rig = new RemoteRig(0, "old");
    rig.upload(4, 100);
    const canRead = (key: string, previousKey: string | null): Promise<boolean> => {
      rig.reader = rig.readerOn(rig.storageWith(key, previousKey));
      return rig.finish(rig.read([1]));
    };
    expect(await canRead("new", null)).toBe(false);
    expect(rig.reader.status).toMatchObject({
      error: expect.stringContaining("prev_key"),
      damaged: [],
    });
    expect(await canRead("new", "old")).toBe(true);
    const notRestarted = rig.readerOn(rig.storage);
    notRestarted.onArchive();
    rig.archive = rig
      .storageWith("new", "old")
      .nextArchive({ account: "A", stream: "S" }, rig.archive);
    expect(await canRead("new", null)).toBe(true);
    rig.reader = notRestarted;
    expect(await rig.finish(rig.read([1]))).toBe(true);
  });
});

test("a closed reader frees the cache and wakes no reader", async () => {
  const rig = rigWith(1, 100);
  await rig.finish(rig.read(range(1, 20)));
  let calls = 0;
  rig.tryRead(100);
  rig.reader.whenReadable(() => calls++);
  rig.reader.close();
  await rig.time.run(1000);
  expect([calls, rig.cache.bytes, rig.time.armedCount]).toEqual([0, 0, 0]);
});
