// Tests the local side of tiered storage: retention, the cost of recovery, erasures, and damage to
// each kind of file.

import { describe, expect, test } from "bun:test";
import { BunCiphers } from "../../../src/host/crypto/bun-ciphers.ts";
import { readMessage, readNext } from "../../../src/jetstream/store/message-reads.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { KeyedSealers } from "../../../src/storage/crypto/keyed-sealers.ts";
import { s2 } from "../../support/compression.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { messagesDirectory } from "./store-stage.ts";
import { TierStage, type TierVariety, tierDirectory } from "./tier-stage.ts";

const checkpointPath = `${messagesDirectory}/index`;
const view = new MessageView();

async function addObjects(stage: TierStage, objects: number, messages = 40): Promise<void> {
  for (let left = objects; left > 0; left--) {
    stage.append(messages);
    await stage.sync();
    stage.upload();
  }
  await stage.time.run(1000);
}

/** Returns a store whose messages are all remote. */
async function remoteStage(objects = 5, variety: TierVariety = {}): Promise<TierStage> {
  const stage = new TierStage(1, variety);
  stage.retain(1);
  await addObjects(stage, objects);
  expect(stage.tier.localBytes).toBe(0);
  return stage;
}

function flip({ disk }: TierStage, path: string, share = 0.5): void {
  const bytes = disk.readBytes(path);
  const at = Math.floor(bytes.length * share);
  using file = disk.openFile(path, "update");
  file.write(Uint8Array.of((bytes[at] ?? 0) ^ 1), 0, 1, at);
  file.syncNow();
}

/** Collects the index files that are read from now on. */
function watchIndexReads({ disk }: TierStage): Set<string> {
  const paths = new Set<string>();
  disk.fault = (operation, path) => {
    if (operation === "read" && path.endsWith(".index")) {
      paths.add(path);
    }
    return null;
  };
  return paths;
}

function filesWith({ disk }: TierStage, text: string): readonly string[] {
  return [...disk.files()]
    .filter(([, bytes]) => Buffer.from(bytes).includes(text))
    .map(([path]) => path);
}

async function expectWhole(stage: TierStage): Promise<void> {
  await stage.checkContents();
  await stage.time.run(2000);
  stage.checkMetadata();
}

describe("local retention", () => {
  test("keeps the newest uploaded messages within the size limit, and all that are not uploaded", async () => {
    const stage = new TierStage(1);
    stage.retain(20_000);
    await addObjects(stage, 20);
    expect(stage.tier.localBytes).toBeGreaterThan(5000);
    expect(stage.tier.localBytes).toBeLessThanOrEqual(20_000);
    expect(stage.tier.pendingBytes).toBe(0);
    const { bytes } = stage.store.state;
    for (let left = 20; left > 0; left--) {
      stage.append(40);
      await stage.time.run(200);
    }
    expect(stage.tier.firstLocalSequence).toBeLessThanOrEqual(stage.uploaded + 1);
    expect(stage.tier.pendingBytes).toBe(stage.store.state.bytes - bytes);
    await expectWhole(stage);
  });

  test("frees the only segment of a quiet stream when its messages reach the age limit", async () => {
    const stage = new TierStage(1, { syncIntervalMillis: 120_000 });
    stage.retain(0, 10_000_000);
    await addObjects(stage, 1, 5);
    await stage.time.run(8000);
    expect(filesWith(stage, "body-1-")).toHaveLength(1);
    await stage.time.run(2000);
    expect(filesWith(stage, "body-1-")).toEqual([]);
    await expectWhole(stage);
  });

  test("counts all bytes as pending until the first upload, also after a restart", async () => {
    const stage = new TierStage(1);
    stage.append(100);
    await stage.restart();
    expect(stage.tier.pendingBytes).toBe(stage.store.state.bytes);
  });

  test("keeps the segments until the stream agrees", async () => {
    const stage = new TierStage(1);
    const requests: (() => void)[] = [];
    stage.tier.beforeEviction = (_below, proceed): void => void requests.push(proceed);
    stage.retain(1);
    await addObjects(stage, 3);
    await stage.time.run(6000);
    expect(stage.tier.localBytes).toBe(stage.store.state.bytes);
    requests.at(-1)?.();
    await stage.time.run(500);
    expect(stage.tier.localBytes).toBe(0);
  });

  test("keeps messages that no object covers, even if a later object was committed", async () => {
    const stage = new TierStage(1);
    stage.retain(1);
    stage.append(50);
    stage.commit(stage.build(30, stage.oracle.state.lastSequence));
    await stage.time.run(2000);
    await stage.checkContents();
  });
});

describe("recovery", () => {
  test("reads no index file after a clean shutdown", async () => {
    const stage = await remoteStage(30);
    const read = watchIndexReads(stage);
    await stage.restart();
    await stage.time.run(20_000);
    expect([...read]).toEqual([]);
    await expectWhole(stage);
  });

  test("reads only the indexes that are newer than the checkpoint after a kill", async () => {
    const stage = await remoteStage(30);
    await stage.restart();
    await addObjects(stage, 2);
    await stage.sync();
    let read = new Set<string>();
    stage.crash("kill", () => {
      read = watchIndexReads(stage);
    });
    expect(read.size).toBe(2);
    await stage.time.run(10_000);
    stage.crash("kill", () => {
      read = watchIndexReads(stage);
    });
    expect(read.size).toBe(0);
    await expectWhole(stage);
  });

  test("has a checkpoint soon after objects were adopted or dropped, and deletes the dropped indexes", async () => {
    const stage = new TierStage(1);
    stage.isBehind = true;
    for (let left = 20; left > 0; left--) {
      stage.append(20);
      stage.upload();
    }
    stage.installSnapshot();
    stage.removeBelow(200);
    await stage.time.run(15_000);
    await stage.sync();
    expect(stage.files(tierDirectory, ".index")).toHaveLength(stage.live.length);
    let read = new Set<string>();
    stage.crash("power", () => {
      read = watchIndexReads(stage);
    });
    expect([...read]).toEqual([]);
    await expectWhole(stage);
  });

  test("never finds an adopted range without its messages, whenever the power fails", async () => {
    for (let millis = 0; millis < 40; millis++) {
      const stage = new TierStage(millis, { isReplayable: millis % 2 === 0 });
      await addObjects(stage, 1, 10);
      stage.isBehind = true;
      stage.append(30);
      stage.upload();
      stage.installSnapshot();
      stage.append(3);
      await stage.time.run(millis);
      stage.crash("power");
      stage.checkMetadata();
    }
  });

  test.each([0, 1])(
    "finds every message if the power fails just as a segment is deleted (%d earlier objects)",
    async (objects) => {
      for (let seed = 0; seed < 12; seed++) {
        const stage = new TierStage(seed, { syncIntervalMillis: 120_000 });
        stage.retain(1);
        await addObjects(stage, objects);
        stage.append(100);
        await stage.sync();
        await stage.time.run(1000);
        const [oldest = ""] = stage.files(messagesDirectory, ".log");
        // The segments become due while the commit of their object is not durable yet.
        stage.disk.maxSyncMillis = 2000;
        stage.upload();
        await stage.time.until(() => !stage.disk.exists(oldest));
        stage.disk.syncDirectoryNow(messagesDirectory);
        stage.dropReplay();
        stage.crash("power");
        await expectWhole(stage);
        expect(stage.log.lines).toEqual([]);
      }
    },
  );

  test("keeps the catalog small while objects come and go", async () => {
    const stage = await remoteStage(1);
    for (let left = 300; left > 0; left--) {
      stage.removeBelow(stage.oracle.state.lastSequence);
      stage.append(2);
      stage.upload();
      await stage.time.run(200);
    }
    expect(stage.disk.size(`${tierDirectory}/catalog`)).toBeLessThan(40_000);
    await stage.restart(() => stage.disk.remove(checkpointPath));
    await expectWhole(stage);
  });

  test("works with encryption that was added later, and after a key rotation", async () => {
    const sealersOf = (key: string, previousKey: string | null): KeyedSealers =>
      new KeyedSealers({
        ciphers: new BunCiphers(),
        s2,
        random: new SimulatedRandom(key.length),
        key,
        previousKey,
        cipher: "aes-256-gcm",
      });
    const stage = await remoteStage(1);
    stage.variety = { ...stage.variety, sealers: sealersOf("one", null) };
    await stage.restart();
    await addObjects(stage, 1);
    stage.removeBelow((stage.written[0]?.object.lastSequence ?? 0) + 1);
    await stage.time.run(15_000);
    expect(filesWith(stage, "a.1")).toEqual([]);
    expect(filesWith(stage, stage.archive.owner)).toEqual([]);
    for (const previousKey of ["one", null]) {
      stage.variety = { ...stage.variety, sealers: sealersOf("second", previousKey) };
      await stage.restart(() => stage.disk.remove(checkpointPath));
      await expectWhole(stage);
    }
  });

  test("treats remote messages as unavailable on a server without tiered storage", async () => {
    const stage = await remoteStage();
    stage.variety = { ...stage.variety, tieredStorage: null };
    await stage.restart();
    stage.checkMetadata();
    expect(readMessage(stage.store, stage.store.state.firstSequence, view)).toBe("unavailable");
  });
});

describe("erasure", () => {
  test("stays pending across a power failure until an object without the message is committed", async () => {
    const stage = await remoteStage(2);
    const sequence = stage.oracle.nextPresent(5);
    const [oldIndex = ""] = stage
      .files(tierDirectory, ".index")
      .filter((path) => path.includes("/1-"));
    stage.remove(sequence, true);
    await stage.sync();
    stage.crash("power");
    expect(stage.tier.pendingErasures.has(sequence)).toBe(true);
    stage.commit(stage.build(1, stage.written[0]?.object.lastSequence ?? 0));
    expect(stage.tier.pendingErasures.size).toBe(0);
    await stage.sync();
    expect(stage.disk.exists(oldIndex)).toBe(false);
    stage.crash("power");
    expect(stage.tier.pendingErasures.size).toBe(0);
  });

  test("stays pending if an upload that was in progress contains the message", async () => {
    const stage = new TierStage(1);
    stage.append(10);
    const written = stage.build(1, stage.oracle.state.lastSequence);
    const sequence = stage.oracle.nextPresent(5);
    stage.remove(sequence, true);
    stage.commit(written);
    expect(stage.tier.pendingErasures.has(sequence)).toBe(true);
    await stage.sync();
    expect(filesWith(stage, `body-${sequence}-`)).toEqual([]);
  });
});

describe("damage", () => {
  const harms: Readonly<Record<string, (stage: TierStage, path: string) => void>> = {
    flipped: flip,
    deleted: (stage, path) => stage.disk.remove(path),
    emptied: (stage, path) => stage.disk.writeText(path, ""),
  };

  for (const [how, harm] of Object.entries(harms)) {
    test.each([true, false])(
      `any one ${how} file of the tier costs nothing (checkpoint: %p)`,
      async (hasCheckpoint) => {
        for (let file = 0; file < 5; file++) {
          const stage = await remoteStage(3);
          stage.remove(50);
          await addObjects(stage, 0);
          await stage.restart(() => {
            harm(stage, stage.files(tierDirectory, "")[file] ?? "");
            if (!hasCheckpoint) {
              stage.disk.remove(checkpointPath);
            }
          });
          expect(stage.store.lost).toBeNull();
          expect(stage.tier.objects).toHaveLength(3);
          await stage.time.run(1000);
          await expectWhole(stage);
          stage.remove(stage.oracle.nextPresent(60));
          await stage.sync();
          stage.crash("power");
          await expectWhole(stage);
        }
      },
    );

    test(`the store fails instead of forgetting its objects if both catalog files are ${how}`, async () => {
      const stage = await remoteStage();
      await stage.restart();
      stage.nextEpoch();
      await stage.restart(() => {
        harm(stage, `${tierDirectory}/catalog`);
        harm(stage, `${tierDirectory}/catalog.copy`);
      });
      expect(stage.store.failure).toContain("catalog");
      expect(stage.files(tierDirectory, ".index")).toHaveLength(5);
    });

    test.each([true, false])(
      `one ${how} segment loses nothing that was uploaded (checkpoint: %p)`,
      async (hasCheckpoint) => {
        for (const at of [0, 1, -1]) {
          const stage = new TierStage(1, { scrubRate: 1 << 20 });
          await addObjects(stage, 4);
          await stage.restart(() => {
            harm(stage, stage.files(messagesDirectory, ".log").at(at) ?? "");
            if (!hasCheckpoint) {
              stage.disk.remove(checkpointPath);
            }
          });
          await stage.time.run(at === 1 ? 10_000 : 0);
          await expectWhole(stage);
          stage.append(5);
          await stage.sync();
          stage.crash("power");
          await expectWhole(stage);
        }
      },
    );
  }

  test("the store fails if both catalog files have lost the entries of deleted segments", async () => {
    const stage = await remoteStage();
    await stage.restart(() => {
      flip(stage, `${tierDirectory}/catalog`, 0.3);
      flip(stage, `${tierDirectory}/catalog.copy`, 0.3);
    });
    expect(stage.store.failure).toContain("outdated");
    expect(stage.files(tierDirectory, ".index")).toHaveLength(5);
  });

  test("the store fails if both catalog files have lost the replacement of an object", async () => {
    const stage = await remoteStage(1);
    const path = `${tierDirectory}/catalog`;
    const size = stage.disk.size(path);
    stage.commit(stage.build(1, stage.uploaded));
    await stage.restart(() => {
      for (const copy of [path, `${path}.copy`]) {
        using file = stage.disk.openFile(copy, "update");
        file.truncate(size);
      }
    });
    expect(stage.store.failure).toContain("outdated");
  });

  test("the messages of a missing index are unavailable for as long as the bucket is down", async () => {
    const stage = await remoteStage(3);
    stage.bucket.isDown = true;
    await stage.restart(() => {
      for (const path of [checkpointPath, ...stage.files(tierDirectory, ".index")]) {
        stage.disk.remove(path);
      }
    });
    await stage.time.run(120_000);
    stage.nextEpoch();
    await stage.sweep();
    stage.crash("power");
    stage.bucket.isDown = true;
    await stage.time.run(60_000);
    expect(stage.store.lost).toBeNull();
    expect(readNext(stage.store, SubjectFilter.all, 0, view)).toBe("unavailable");
    expect(readMessage(stage.store, stage.oracle.nextPresent(50), view)).toBe("unavailable");
    let isWoken = false;
    stage.store.integrity?.whenRepaired(() => {
      isWoken = true;
    });
    stage.bucket.isDown = false;
    await stage.time.run(5000);
    expect(isWoken).toBe(true);
    await expectWhole(stage);
  });

  test("the loss of a message that is not uploaded is counted without a download", async () => {
    const stage = await remoteStage(3, { scrubRate: 1 << 20 });
    stage.append(30);
    await stage.restart(() => flip(stage, stage.files(messagesDirectory, ".log").at(-1) ?? ""));
    await stage.time.run(10_000);
    const lost = stage.store.lost?.sequences ?? [];
    expect(lost).toHaveLength(1);
    stage.remove(lost[0] ?? 0);
    stage.checkMetadata();
    expect(stage.bucket.requests).toEqual([]);
  });

  test("a failing disk operation at any step fails the store and loses nothing", async () => {
    for (let step = 0; step < 30; step++) {
      const stage = new TierStage(step);
      stage.retain(1);
      stage.append(60);
      await stage.sync();
      let left = step;
      stage.disk.fault = (): "EIO" | null => (left-- === 0 ? "EIO" : null);
      stage.upload();
      await stage.time.run(1000);
      stage.disk.fault = (): null => null;
      stage.crash("kill");
      await stage.time.run(step % 3 === 0 ? 0 : 500);
      stage.crash("power");
      await expectWhole(stage);
    }
  });
});
