// Restores a stream from a copy of the bucket, on a server in a simulation of its own, and checks
// that the stream once had exactly the restored messages. The run under test does not notice it.

import type { Options } from "../../../src/config/options/options.ts";
import { succeeded } from "../streams/support/stored-files.ts";
import type { StreamHistory } from "./stream-history.ts";
import { StreamPair } from "./stream-pair.ts";
import { TierFaults } from "./tier-faults.ts";
import { TierWorld } from "./tier-world.ts";

export class RestoreProbe {
  readonly #world: TierWorld;
  readonly #pair: StreamPair;
  #keys: Pick<Options["jetStream"], "key" | "previousKey">;
  /** The keys of the bucket at the last check. No file's content ever changes. */
  #checked = "";

  constructor(seed: number, key: string | null) {
    this.#keys = { key, previousKey: null };
    // With the run's own seed, a restored stream could get the same random ID as the original.
    this.#world = TierWorld.of(1, seed + 0x5000_0000, this.#keys);
    const { cluster, bucket } = this.#world;
    bucket.latencyMillis = 0;
    cluster.machine(0).disk.maxSyncMillis = 1;
    this.#pair = new StreamPair(cluster, new TierFaults(cluster, [], new Map()), "probe");
  }

  /** The archive may be wrapped with either key until the rotation has reached the bucket. */
  rotate(key: string): void {
    const { cluster } = this.#world;
    this.#keys = { key, previousKey: this.#keys.key };
    cluster.wipe(0);
    cluster.start(0, { jetStream: { ...cluster.options(0).jetStream, ...this.#keys } });
  }

  /**
   * Returns false if there is nothing new to check. `lost` are the objects that the run has deleted
   * on purpose: a restore must fail while the manifest lists one.
   */
  async check(
    bucket: ReadonlyMap<string, Uint8Array>,
    copy: string,
    history: StreamHistory,
    lost: readonly string[],
  ): Promise<boolean> {
    const keys = [...bucket.keys()].sort();
    if (keys.join() === this.#checked || !keys.some((key) => key.includes(`/${copy}/root-`))) {
      return false;
    }
    this.#checked = keys.join();
    const { cluster, bucket: own } = this.#world;
    own.objects.clear();
    own.requests.length = 0;
    for (const [key, bytes] of bucket) {
      own.objects.set(key, bytes);
    }
    await cluster.play(async () => {
      const failure = await this.#restore(copy);
      if (failure === null) {
        const info = JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded));
        const deliveries = await this.#pair.consume(0, {});
        history.expectState(info.state.last_seq, deliveries, info.config.max_age > 0);
        await this.#pair.deleteStream(0);
      } else if (!lost.some((name) => failure.includes(name))) {
        throw new Error(`the bucket cannot be restored: ${failure}`);
      }
    });
    return true;
  }

  /** Returns the reason for a failure, or null. */
  async #restore(copy: string): Promise<string | null> {
    const request = (body: object) => this.#pair.api(0, "STREAM.TIER.RESTORE.S", body, () => true);
    let status = await request({ copy });
    while (status.done !== true && status.error === undefined) {
      status = await request({ restore: status.restore });
    }
    return status.error?.description ?? null;
  }
}
