// Within 30 seconds of a complete purge or a deletion, a stream's payloads are in no file of its
// store, while other streams keep the redo log busy.

import { expect, test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { RedoStage, type StagedStream } from "./redo-stage.ts";

/** The secrets fill more of a redo file than the later traffic overwrites. */
async function withSecrets(
  ...args: ConstructorParameters<typeof RedoStage>
): Promise<[RedoStage, StagedStream]> {
  const stage = new RedoStage(...args);
  const stream = stage.streams[0] as StagedStream;
  for (let round = 0; round < 150; round++) {
    stream.publish(`secret ${round}`);
    await stage.round("early");
  }
  expect(stage.filesWith("secret")).not.toEqual([]);
  return [stage, stream];
}

async function work(stage: RedoStage, millis: number, each = (): void => {}): Promise<void> {
  const end = stage.time.monotonicMillis() + millis;
  while (stage.time.monotonicMillis() < end) {
    each();
    await stage.round("later");
    await stage.time.run(Math.min(300, end - stage.time.monotonicMillis()));
  }
}

test.each([
  ["by default", {}],
  ["with a sync interval", { syncIntervalMillis: 120_000 }],
] as const)("purged payloads leave all files, and later messages stay: %s", async (_, variety) => {
  const [stage, stream] = await withSecrets(1, 6, variety);
  stream.purge();
  await work(stage, 29_000);
  expect(stage.filesWith("secret")).toEqual([]);
  expect(stage.filesWith("").filter((path) => path.endsWith("/purged"))).toEqual([]);
  stage.crash("killProcess");
  await stage.start();
  expect(stream.store.state.messages).toBeGreaterThan(50);
});

test("a deleted stream's payloads leave the redo log", async () => {
  const [stage, stream] = await withSecrets(1, 6);
  await stage.recreate(stream);
  await work(stage, 29_000);
  expect(stage.filesWith("secret")).toEqual([]);
});

test("frequent purges do not postpone the erasure, and share their new segments", async () => {
  const [stage, stream] = await withSecrets(1, 6);
  await work(stage, 29_000, () => stream.purge());
  expect(stage.filesWith("secret")).toEqual([]);
  const segments = stage.filesWith("").filter((path) => /\/S0\/.*\.log$/.test(path));
  expect(Math.max(...segments.map((path) => Number(path.slice(-14, -4))))).toBeLessThanOrEqual(4);
});

test("a purge that just misses the erasure of an earlier one is erased in time", async () => {
  const [stage, stream] = await withSecrets(1, 6, { syncIntervalMillis: 120_000 });
  stream.purge();
  await work(stage, 10_050);
  stream.publish("secret again");
  stream.purge();
  await work(stage, 29_000);
  expect(stage.filesWith("secret")).toEqual([]);
});

test("the erasure continues after a power failure, a kill or a shutdown at any time", async () => {
  for (const seed of seeds(30)) {
    const [stage, stream] = await withSecrets(seed, 4);
    const { random } = stage;
    stream.purge();
    await stage.settle();
    const millis = random.pick([0, 9950, 19_950, 20_150, 20_950]) + random.below(150);
    await (seed % 2 === 0 ? work(stage, millis) : stage.time.run(millis));
    if (seed % 5 === 0) {
      await stage.close();
    }
    stage.crash(random.isOne(4) ? "killProcess" : "losePower");
    await stage.start();
    await work(stage, 8000);
    stage.crash("losePower");
    expect(stage.filesWith("secret"), `seed ${seed}`).toEqual([]);
    await stage.start();
  }
}, 600_000);
