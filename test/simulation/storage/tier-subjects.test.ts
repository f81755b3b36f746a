// Tests the index files of a tiered store with many subjects: their size, their common subjects
// file, and what crashes and damage do.

import { expect, test } from "bun:test";
import { BunCiphers } from "../../../src/host/crypto/bun-ciphers.ts";
import { KeyedSealers } from "../../../src/storage/crypto/keyed-sealers.ts";
import { framed } from "../../../src/storage/file/atomic-file.ts";
import { s2 } from "../../support/compression.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { messagesDirectory } from "./store-stage.ts";
import { formatDeps, TierStage, type TierVariety, tierDirectory } from "./tier-stage.ts";

const devices = 300;
const subjectsPath = `${tierDirectory}/0.subjects`;
const device = (number: number): string => `device.${number}.`.padEnd(100, "x");

async function addObject(stage: TierStage): Promise<void> {
  stage.append(devices);
  await stage.sync();
  stage.upload();
  await stage.sync();
}

/** Each object has one message of every device. */
async function deviceStage(
  objects: number,
  variety: TierVariety = {},
  seed = 1,
): Promise<TierStage> {
  const stage = new TierStage(seed, {
    segmentLimits: { minBytes: 50_000, maxBytes: 50_000, minMillis: 0 },
    ...variety,
  });
  let count = 0;
  stage.subjectOf = (): string => device(count++ % devices);
  stage.retain(1);
  for (let left = objects; left > 0; left--) {
    await addObject(stage);
  }
  await stage.time.run(1000);
  return stage;
}

function filesWith({ disk }: TierStage, text: string): readonly string[] {
  return [...disk.files()]
    .filter(([, bytes]) => Buffer.from(bytes).includes(text))
    .map(([path]) => path);
}

/**
 * Compares what the files expand to with the indexes that were committed, and their size with the
 * store's count.
 */
function expectIndexes(stage: TierStage): void {
  for (const { object, index } of stage.live) {
    expect(Buffer.from(stage.tier.indexOf(object)).equals(index)).toBe(true);
  }
  const files = [".index", ".subjects"].flatMap((suffix) => stage.files(tierDirectory, suffix));
  expect(stage.tier.indexBytes).toBe(files.reduce((sum, path) => sum + stage.disk.size(path), 0));
}

test.each([null, "key"])("a subject is stored once for many objects (key: %p)", async (key) => {
  const random = new SimulatedRandom(1);
  const sealing = {
    ciphers: new BunCiphers(),
    s2,
    random,
    previousKey: null,
    cipher: "aes-256-gcm",
  } as const;
  const stage = await deviceStage(
    8,
    key === null ? {} : { sealers: new KeyedSealers({ ...sealing, key }) },
  );
  const whole = stage.live.reduce((sum, { index }) => sum + index.length, 0);
  expect(stage.tier.indexBytes).toBeLessThan(whole / 4);
  // The redo log keeps copies of recent messages for some seconds.
  await stage.time.run(11_000);
  expect(filesWith(stage, device(7))).toEqual(key === null ? [subjectsPath] : []);
  await stage.restart(() => stage.disk.remove(`${messagesDirectory}/index`));
  expectIndexes(stage);
  stage.checkMetadata();
  await stage.checkContents();
  stage.removeBelow(stage.uploaded + 1);
  await stage.time.run(30_000);
  expect([stage.tier.indexBytes, stage.disk.exists(subjectsPath)]).toEqual([0, false]);
});

test("the whole indexes of an earlier release are read next to new ones", async () => {
  const stage = await deviceStage(2);
  await stage.restart(() => {
    stage.disk.remove(subjectsPath);
    for (const { object, index } of stage.live) {
      const [path = ""] = stage
        .files(tierDirectory, ".index")
        .filter((one) => one.includes(`/${object.firstSequence}-`));
      const bytes = framed(index, formatDeps.checksum);
      using file = stage.disk.openFile(path, "create");
      file.write(bytes, 0, bytes.length, 0);
    }
  });
  await addObject(stage);
  await stage.restart();
  expectIndexes(stage);
  expect(stage.bucket.requests).toEqual([]);
});

test("the subject of an erased message leaves the disk, wherever the power fails", async () => {
  for (let millis = 0; millis < 24; millis += 2) {
    const stage = await deviceStage(1, { isReplayable: true }, millis + 1);
    const secret = stage.oracle.state.lastSequence + 10;
    stage.subjectOf = (sequence): string =>
      sequence >= secret && sequence < secret + 3 ? "secret.name" : device(sequence % devices);
    await addObject(stage);
    await stage.time.run(1000);
    expect(filesWith(stage, "secret.name")).toContain(subjectsPath);
    for (let sequence = secret; sequence < secret + 3; sequence++) {
      stage.remove(sequence, true);
    }
    const { firstSequence = 0, lastSequence = 0 } = stage.live[1]?.object ?? {};
    stage.commit(stage.build(firstSequence, lastSequence));
    await stage.time.run(millis);
    stage.crash("power");
    await stage.time.run(1000);
    expect(
      filesWith(stage, "secret.name").filter((path) => path.startsWith(tierDirectory)),
    ).toEqual([]);
    expectIndexes(stage);
    expect(stage.bucket.requests).toEqual([]);
  }
});

test("a power failure while the subjects grow costs no download", async () => {
  for (let millis = 0; millis < 24; millis += 2) {
    const stage = await deviceStage(1, { isReplayable: true }, millis + 1);
    stage.subjectOf = (sequence): string => device(sequence);
    stage.append(devices);
    await stage.sync();
    stage.upload();
    await stage.time.run(millis);
    stage.crash("power");
    await addObject(stage);
    await stage.restart();
    expectIndexes(stage);
    stage.checkMetadata();
    expect(stage.bucket.requests).toEqual([]);
  }
});

test.each(["deleted", "emptied"])(
  "the indexes are fetched again if their subjects are %s",
  async (how) => {
    const stage = await deviceStage(3);
    await stage.restart(() =>
      how === "deleted" ? stage.disk.remove(subjectsPath) : stage.disk.writeText(subjectsPath, ""),
    );
    // The new list gives the same numbers to other subjects of the same length.
    stage.subjectOf = (sequence): string => device(sequence);
    await addObject(stage);
    await stage.checkContents();
    await stage.restart();
    expectIndexes(stage);
    stage.checkMetadata();
  },
);
