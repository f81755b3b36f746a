// Compares a tiered file store with a memory store under random changes, uploads, snapshots,
// restarts and power failures.

import { describe, expect, test } from "bun:test";
import { pickedSeeds } from "../../support/seeds.ts";
import { messagesDirectory } from "./store-stage.ts";
import { TierStage, type TierVariety } from "./tier-stage.ts";

const varieties: Readonly<Record<string, TierVariety>> = {
  unreplicated: { checkpointBytes: 3000 },
  "sealed, with the redo log": { isSealed: true, minSharers: 1, blockCacheBytes: 40_000 },
  replica: { isReplayable: true, checkpointBytes: 3000, scrubRate: 1 << 20 },
};

function somewhere({ oracle: { state }, random }: TierStage): number {
  return state.firstSequence + random.below(state.lastSequence - state.firstSequence + 2);
}

/** Replaces one or two neighbouring objects. */
function rewrite(stage: TierStage): void {
  const { live, random } = stage;
  const at = random.below(live.length + 1);
  const merged = live.slice(at, at + 1 + random.below(2)).map(({ object }) => object);
  stage.commit(stage.build(merged[0]?.firstSequence ?? 1, merged.at(-1)?.lastSequence ?? 0));
}

function change(stage: TierStage): void {
  const { random, oracle } = stage;
  const dice = random.below(100);
  if (dice < 40) {
    stage.append(1 + random.below(random.isOne(15) ? 600 : 30));
  } else if (dice < 60) {
    const first = somewhere(stage);
    const last = Math.min(
      oracle.state.lastSequence,
      first + random.below(random.isOne(4) ? 60 : 2),
    );
    for (let at = first; at <= last; at++) {
      stage.remove(at, at === first && random.isOne(3));
    }
  } else if (dice < 65) {
    stage.removeBelow(Math.min(somewhere(stage), somewhere(stage)));
  } else if (dice < 66) {
    stage.removeBelow(oracle.state.lastSequence + 1);
  } else if (dice < 87) {
    stage.upload(1 + random.below(random.isOne(3) ? 1000 : 60));
  } else if (dice < 92) {
    const written = stage.build(stage.uploaded + 1, oracle.state.lastSequence);
    stage.removeBelow(Math.min(somewhere(stage), somewhere(stage)));
    stage.remove(Math.min(somewhere(stage), oracle.state.lastSequence), true);
    stage.commit(written);
  } else if (dice < 98) {
    rewrite(stage);
  } else {
    stage.nextEpoch();
  }
}

async function disturb(stage: TierStage): Promise<void> {
  const { random } = stage;
  const dice = random.below(100);
  const dropCheckpoint = (): void => {
    if (random.isOne(3) && stage.disk.exists(`${messagesDirectory}/index`)) {
      stage.disk.remove(`${messagesDirectory}/index`);
    }
  };
  if (dice < 55) {
    await stage.time.run(random.below(random.isOne(2) ? 8 : 250));
  } else if (dice < 58) {
    await stage.time.run(6000);
  } else if (dice < 66) {
    await stage.sweep();
  } else if (dice < 80) {
    await stage.time.run(random.isOne(2) ? random.below(20) : 100 + random.below(30));
    stage.crash(random.isOne(4) ? "kill" : "power", dropCheckpoint);
    expect(stage.store.failure).toBeNull();
  } else if (dice < 83) {
    await stage.restart(dropCheckpoint);
  } else if (dice < 87) {
    stage.isBehind = true;
    for (let left = random.below(12); left > 0; left--) {
      change(stage);
    }
    stage.installSnapshot();
  } else if (dice < 90) {
    stage.retain([1, 5000, 20_000][random.below(3)] ?? 0);
  }
}

for (const [name, variety] of Object.entries(varieties)) {
  describe(`a tiered store, ${name}`, () => {
    test.each(pickedSeeds([1, 2, 3, 4, 5, 6, 123, 135, 139, 171]))(
      "answers like a memory store (seed %d)",
      async (seed) => {
        const stage = new TierStage(seed, variety);
        stage.retain(3000);
        for (let step = 0; step < 80; step++) {
          change(stage);
          await disturb(stage);
          if (stage.random.isOne(4)) {
            stage.checkMetadata();
          }
        }
        stage.checkMetadata();
        await stage.checkContents();
        stage.append();
        stage.upload();
        stage.retain(1);
        await stage.time.run(2000);
        expect(stage.tier.localBytes).toBe(0);
        expect(stage.files(messagesDirectory, ".log")).toHaveLength(1);
        await stage.sweep();
        await stage.checkContents();
        expect(stage.log.lines.filter((line) => line.includes("lost"))).toEqual([]);
      },
    );
  });
}
