// Runs one seed of the tiered storage simulation: random operations and faults on a tiered stream
// that is compared with its oracle. After each operation, a copy of the bucket must restore to a
// state that the oracle had. After the faults, it checks the bucket, restores the stream on another
// server, and deletes both copies.

import type { StoreTier } from "../../../src/jetstream/store/store-tier.ts";
import { ObjectIndex } from "../../../src/jetstream/tier/format/object-index.ts";
import { lineOfSeed } from "../host/drawn-line.ts";
import { hasLastingFailure } from "../host/partial-failure.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { untilHealthy } from "../streams/support/server-health.ts";
import type { StreamCluster } from "../streams/support/stream-cluster.ts";
import { RestoreProbe } from "./restore-probe.ts";
import { expectSame, oracleServer, StreamPair } from "./stream-pair.ts";
import { type Counts, type Ending, TierFaults } from "./tier-faults.ts";
import { TierWorkload } from "./tier-workload.ts";
import { keepNothing, TierWorld, tierOptions } from "./tier-world.ts";

const operations = 30;
const restoreServer = 4;
const uploadDelayMillis = 300;
/** Sweeps find late writes, at intervals that double from 30 seconds. */
const maxSweepMillis = 280_000;

export class TierRun {
  readonly faults: TierFaults;
  readonly #world: TierWorld;
  readonly #cluster: StreamCluster;
  readonly #pair: StreamPair;
  readonly #workload: TierWorkload;
  readonly #random: SimulatedRandom;
  readonly #seed: number;
  #probe: RestoreProbe | null = null;
  #key: string | null;

  /** The run adds the events that occur to `counts`. */
  constructor(seed: number, counts: Counts = new Map(), servers: 1 | 3 = seed % 3 === 0 ? 3 : 1) {
    const random = new SimulatedRandom(seed + 0x7000_0000);
    const cache = random.isOne(2) ? { cacheBytes: 1 } : {};
    const options = tierOptions({
      maxUploadDelayMillis: uploadDelayMillis,
      deletionDelayMillis: random.pick([0, 0, 15_000]),
      ...cache,
    });
    this.#seed = seed;
    this.#key = random.isOne(3) ? "secret" : null;
    this.#random = random;
    this.#world = TierWorld.of(servers, seed, {
      ...options,
      key: this.#key,
    });
    const { cluster, bucket } = this.#world;
    this.#cluster = cluster;
    const line = lineOfSeed(seed, servers);
    if (line !== null) {
      cluster.moveAway(line.distant, line);
    }
    Object.assign(bucket, {
      latencyMillis: random.pick([4, 30, 160]),
      pageSize: random.pick([3, 1000]),
    });
    this.faults = new TierFaults(cluster, [0, 1, 2].slice(0, servers), counts);
    this.#pair = new StreamPair(cluster, this.faults);
    this.#workload = new TierWorkload(cluster, this.#pair, this.faults);
    const { jetStream } = cluster.options(oracleServer);
    cluster.start(oracleServer, {
      cluster: null,
      jetStream: { ...jetStream, tieredStorage: null, key: null },
    });
    cluster.machine(oracleServer).disk.maxSyncMillis = 1;
  }

  get history(): readonly string[] {
    const { servers, history } = this.faults;
    return [
      ...history,
      ...servers.flatMap((at) => this.#cluster.complaintsOf(at).map((line) => `${at}: ${line}`)),
    ];
  }

  async run(): Promise<void> {
    const workload = this.#workload;
    this.#probe = new RestoreProbe(this.#seed, this.#key);
    await this.#cluster.play(async () => {
      await workload.create();
      await workload.publish();
    });
    for (let done = 0; done < operations; done++) {
      await this.#cluster.play(() => this.#operate());
      await this.#probeBucket();
    }
    await this.#cluster.play(async () => {
      await (workload.isTiered ? null : workload.editTier());
      // No later removal drops the object that contains this message.
      await this.#duringUpload(() => workload.remove(true));
      await this.faults.untilOver();
      if (this.faults.servers.length > 1 && hasLastingFailure(this.#seed)) {
        await this.faults.lastingPartialFailure();
      }
    });
    await this.#checkBucket();
    await this.#probeBucket();
    await this.#cluster.play(() => this.#checkRestore());
    await this.#checkDeletion();
  }

  /**
   * Runs a fixed story of uploads, evictions, an erasure and deletions, with one crash. Returns
   * false if it has fewer steps.
   */
  async runWithCrash(step: number, ending: Ending): Promise<boolean> {
    const workload = this.#workload;
    const untilEvicted = (): Promise<void> =>
      this.#until("the local copies are deleted", () =>
        this.#tiers.every(({ localBytes }) => localBytes === 0),
      );
    await this.#cluster.play(async () => {
      await workload.create(keepNothing);
      this.faults.crashAt(this.faults.steps + step, ending);
      for (const count of [4, 6]) {
        await workload.publish(count, false);
        await untilEvicted();
      }
      await workload.remove(true, 7);
      await workload.purge({ seq: 6 });
    });
    await this.#checkBucket();
    await this.#checkDeletion();
    return this.faults.disruptions > 0;
  }

  async #operate(): Promise<void> {
    const [workload, random, { faults }] = [this.#workload, this.#random, this];
    if (random.isOne(3)) {
      faults.begin();
    }
    const removals: readonly (() => Promise<void>)[] = [
      () => workload.remove(false),
      () => workload.remove(true),
      () => workload.remove(true),
      () => workload.purge(),
      () => workload.editLimits(),
      () => (random.isOne(2) ? workload.expire() : workload.purge()),
    ];
    const choices: readonly (readonly [weight: number, operation: () => Promise<void>])[] = [
      [10, () => workload.publish()],
      [2, () => workload.publishDuplicate()],
      [2, () => workload.publishWithoutHeaders()],
      [6, random.pick(removals)],
      [2, () => this.#duringUpload(random.pick(removals))],
      [workload.isTiered ? 1 : 5, () => workload.editTier()],
      [3, () => workload.get()],
      [3, () => workload.directGet()],
      [3, () => workload.consume()],
      [6, () => this.#cluster.pause(random.below(1500))],
      [1, () => (random.isOne(2) ? workload.recreate() : workload.consume())],
      [faults.servers.length > 1 ? 1 : 0, () => this.#scale()],
      [workload.replicas > 1 ? 1 : 0, () => this.#untilRepaired().then(() => faults.wipe())],
      [this.#key === "secret" ? 2 : 0, () => this.#rotateKey()],
      [1, () => (random.isOne(2) ? this.#loseObject() : workload.stepClock())],
    ];
    await random.pick(
      choices.flatMap(([weight, one]) => Array.from({ length: weight }, () => one)),
    )();
  }

  async #probeBucket(): Promise<void> {
    const { faults } = this;
    const leader = faults.replicas.find(([, { tiering }]) => tiering?.status.isUploading)?.[1];
    // A deposed leader may still have a stream that was deleted and created again.
    const isCurrent = leader !== undefined && leader.createdNanos === this.#workload.createdNanos;
    const copy = isCurrent ? leader.store.tier?.archive?.owner : undefined;
    const { objects } = this.#world.bucket;
    if (copy && (await this.#probe?.check(objects, copy, this.#pair.history, faults.vanished))) {
      faults.count("restore after a step");
    }
  }

  async #rotateKey(): Promise<void> {
    await (this.#workload.isTiered ? null : this.#workload.editTier());
    await this.#workload.publish();
    await this.#cluster.pause(1000);
    this.#key = "rotated";
    this.#probe?.rotate(this.#key);
    await this.faults.rotateKey("secret", this.#key);
  }

  /**
   * Deletes an object from the bucket while it has local copies, and then lets the stream delete
   * those.
   */
  async #loseObject(): Promise<void> {
    await this.faults.untilOver();
    await this.#workload.editTier({ "midge.tier.local_bytes": "1GB" });
    await this.#workload.publish();
    await this.#cluster.pause(1500);
    // No server can notice an object that vanishes between its lookup and the deletion that the
    // lookup has allowed.
    const { requests } = this.#world.bucket;
    for (let isLookedUp = true; isLookedUp;) {
      const known = requests.length;
      await this.#cluster.pause(500);
      isLookedUp = requests
        .slice(known)
        .some(({ method, key }) => method === "head" && key.includes("/objects/"));
    }
    this.faults.vanish();
    await this.#workload.editTier(keepNothing);
  }

  /** The replicas that are about to go may have the only copy of a vanished object's messages. */
  async #untilRepaired(): Promise<void> {
    const { faults } = this;
    await faults.untilOver();
    await this.#until(
      "the vanished objects are replaced",
      () =>
        this.#tiers.length > 0 &&
        this.#tiers.every(
          ({ objects }) => !objects.some(({ name }) => faults.vanished.includes(name)),
        ),
    );
  }

  async #scale(): Promise<void> {
    await this.#untilRepaired();
    await untilHealthy(this.#cluster, this.faults.servers);
    await this.#workload.scale();
    this.faults.count(`scaled to ${this.#workload.replicas}`);
  }

  /** Lets a removal overtake the upload of the messages that it removes. */
  async #duringUpload(remove: () => Promise<void>): Promise<void> {
    const { requests } = this.#world.bucket;
    await this.#workload.publish();
    const known = requests.length;
    const isUploading = (): boolean =>
      requests
        .slice(known)
        .some(({ method, key }) => method === "put" && key.includes("/objects/"));
    for (let waited = 0; waited < 2 * uploadDelayMillis && !isUploading(); waited += 10) {
      await this.#cluster.pause(10);
    }
    if (isUploading()) {
      this.faults.count("removal during an upload");
    }
    await remove();
  }

  get #tiers(): readonly StoreTier[] {
    return this.faults.replicas.flatMap(([, { store }]) => store.tier ?? []);
  }

  async #until(what: string, isTrue: () => boolean): Promise<void> {
    await this.#world.until(what, isTrue, maxSweepMillis);
  }

  async #untilLateWritesLanded(): Promise<void> {
    await this.#cluster.pause(
      this.faults.lateUntilMillis - this.#cluster.simulation.time.monotonicMillis(),
    );
  }

  /** Returns what distinguishes the replicas and the bucket from their final state, or null. */
  #unsettled(): string | null {
    const { replicas } = this.faults;
    const stored = this.#world.objectKeys.map((key) => key.split("/").at(-1)).sort();
    if (this.#tiers.length !== this.#workload.replicas) {
      return `${this.#tiers.length} replicas are running`;
    }
    const states = replicas.map(
      ([, { store }]) =>
        `${store.state.firstSequence}-${store.state.lastSequence}: ${store.state.messages}`,
    );
    for (const [at, { store, tiering }] of replicas) {
      const listed = store.tier?.objects.map(({ name }) => name).sort();
      const { lagMessages, pendingErasures } = tiering?.status ?? {};
      if (lagMessages !== 0 || pendingErasures !== 0 || listed?.join() !== stored.join()) {
        return `server ${at} has ${lagMessages} messages to upload and ${pendingErasures} to erase, and lists ${listed} while the bucket has ${stored}`;
      }
    }
    return new Set(states).size === 1 ? null : `the replicas have ${states.join(", ")}`;
  }

  async #checkBucket(): Promise<void> {
    await this.#cluster.play(async () => {
      this.faults.note("check the bucket");
      await this.#pair.compareState();
      await this.#untilLateWritesLanded();
      await this.#until("the bucket settles", () => this.#unsettled() === null).catch(() => {
        throw new Error(`the bucket does not settle: ${this.#unsettled()}`);
      });
      // The indexes also show what compressed and encrypted objects contain.
      const indexes = this.#tiers.flatMap((tier) =>
        tier.objects.map((object) => ObjectIndex.decode(tier.indexOf(object))),
      );
      for (const [sequence, marker] of this.#workload.erased) {
        if (
          this.#world.objectsWith(marker).length > 0 ||
          indexes.some((index) => (index?.find(sequence) ?? 0) >= 0)
        ) {
          throw new Error(`the erased message ${sequence} is still in the bucket`);
        }
        this.faults.count("erasure");
      }
      await this.#pair.compareConsumer({});
    });
  }

  /**
   * Restores the stream while its newest messages may not be uploaded yet. The original servers are
   * down or still running.
   */
  async #checkRestore(): Promise<void> {
    const [cluster, pair, { faults }] = [this.#cluster, this.#pair, this];
    const sequenceOf = (delivery = "0"): number => Number.parseInt(delivery, 10);
    await this.#workload.editLimits({});
    await cluster.pause(3000);
    const uploaded = sequenceOf((await pair.consume(oracleServer, {})).at(-1));
    await this.#workload.publish(5, false);
    await cluster.pause(this.#random.below(4 * uploadDelayMillis));
    const copy = this.#tiers[0]?.archive?.owner;
    const lost = this.#random.isOne(2) ? faults.servers : [];
    for (const at of lost) {
      faults.end(at, "power loss");
    }
    faults.note("restore");
    const jetStream = { ...cluster.options(restoreServer).jetStream, key: this.#key };
    cluster.start(restoreServer, { cluster: null, jetStream });
    let status = await pair.succeed(restoreServer, "STREAM.TIER.RESTORE.S", { copy });
    while (status.done !== true) {
      status = await pair.succeed(restoreServer, "STREAM.TIER.RESTORE.S", {
        restore: status.restore,
      });
    }
    const last = (await pair.succeed(restoreServer, "STREAM.INFO.S")).state?.last_seq ?? 0;
    const all = await pair.consume(oracleServer, {});
    const prefix = all.filter((one) => sequenceOf(one) <= Math.max(last, uploaded));
    await pair.consume(restoreServer, {}, prefix);
    faults.count(prefix.length < all.length ? "restore of a prefix" : "restore of everything");
    for (const at of lost) {
      faults.start(at);
    }
    {
      using _ = this.#random.isOne(2) ? faults.shortenListings(2) : null;
      await pair.deleteStream(restoreServer);
      await cluster.pause(1000 + 10 * this.#world.bucket.latencyMillis);
    }
    await pair.consume("tiered", {}, all);
  }

  async #checkDeletion(): Promise<void> {
    const { bucket } = this.#world;
    await this.#cluster.play(async () => {
      this.faults.note("delete the stream");
      await this.#pair.deleteStream("tiered");
      await this.#cluster.pause(bucket.latencyMillis);
      // An interrupted inquiry stays in its file until the next one.
      const left = (): string[] => bucket.keys().filter((key) => key !== "p/midge.inquiries");
      await this.#until("the bucket is empty", () => left().length === 0).catch(() => {
        expectSame("the bucket after the deletion", left(), []);
      });
    });
    const downloads = bucket.requests.filter(({ method }) => method === "getRange");
    this.faults.count(downloads.length > 0 ? "run with downloads" : "run without downloads");
  }
}
