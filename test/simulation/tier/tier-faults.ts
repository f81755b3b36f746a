// Injects the faults of a tiered storage simulation, and counts those that really occurred. Each
// fault ends with all servers running, the network healed and the bucket reachable.

import type { Options } from "../../../src/config/options/options.ts";
import type { Stream } from "../../../src/jetstream/stream/stream.ts";
import { drawPartialFailure, type PartialFailure } from "../host/partial-failure.ts";
import {
  type ObjectFault,
  type ObjectRequest,
  objectFaults,
} from "../host/simulated-object-store.ts";
import type { SimulatedRandom } from "../host/simulated-random.ts";
import { failLastingly } from "../streams/support/lasting-failure.ts";
import { localReplicas } from "../streams/support/replica-comparison.ts";
import { untilHealthy } from "../streams/support/server-health.ts";
import type { StreamCluster } from "../streams/support/stream-cluster.ts";

export type Ending = "kill" | "power loss";
export type Counts = Map<string, number>;

const bucketTimeoutMillis = 1000;
const maxLateMillis = 3000;
const fastSyncMillis = 20;

export class TierFaults {
  readonly history: string[] = [];
  /** The servers that have the bucket and suffer faults. */
  readonly servers: readonly number[];
  /** Increases whenever a server ends or starts, or the network changes. */
  disruptions = 0;
  /** The bucket requests and disk changes of the servers so far. */
  steps = 0;
  /** No request that has been sent so far takes effect after this time. */
  lateUntilMillis = 0;
  /** The names of the objects that `vanish` has deleted. */
  readonly vanished: string[] = [];
  readonly #cluster: StreamCluster;
  /** The keys of the servers whose key has been rotated. */
  readonly #keys: Map<number, Pick<Options["jetStream"], "key" | "previousKey">> = new Map();
  readonly #random: SimulatedRandom;
  readonly #counts: Counts;
  /** With slow syncs, the bucket can get ahead of the disk. */
  readonly #maxSyncMillis: number;
  #isolated: number | null = null;
  #stopping: number | null = null;
  #staleUntilMillis = 0;
  #faultOneIn = 0;
  #running: Promise<void> | null = null;
  #onStep: ((at: number, step: string) => void) | null = null;

  constructor(cluster: StreamCluster, servers: readonly number[], counts: Counts) {
    this.#cluster = cluster;
    this.servers = servers;
    this.#counts = counts;
    this.#random = cluster.simulation.random.fork();
    this.#maxSyncMillis = this.#random.pick([fastSyncMillis, fastSyncMillis, 250]);
    const bucket = cluster.simulation.objectStore;
    Object.assign(bucket, { timeoutMillis: bucketTimeoutMillis, maxLateMillis });
    bucket.onRequest = (request): ObjectFault | null => this.#onRequest(request);
    for (const at of servers) {
      this.#watchDisk(at);
    }
  }

  note(event: string): void {
    this.history.push(`${Math.round(this.#cluster.simulation.time.monotonicMillis())} ${event}`);
  }

  count(event: string): void {
    this.#counts.set(event, (this.#counts.get(event) ?? 0) + 1);
  }

  /** The running replicas of the tiered stream, by server. */
  get replicas(): readonly (readonly [at: number, stream: Stream])[] {
    return [...localReplicas(this.#cluster, "S")].filter(([at]) => this.servers.includes(at));
  }

  /** Whether a deposed leader may still answer requests from its old state. */
  get mayBeStale(): boolean {
    return this.#cluster.simulation.time.monotonicMillis() < this.#staleUntilMillis;
  }

  get isRunning(): boolean {
    return this.#running !== null;
  }

  /** A server through which a client can reach a quorum. */
  get reachable(): number {
    const isUp = (at: number): boolean => this.#cluster.server(at) !== null;
    return this.servers.find((at) => isUp(at) && at !== this.#isolated) ?? 0;
  }

  /** Starts a random fault in the background, unless one is running. */
  begin(): void {
    const crashes = [this.#crashAtStep, this.#crashAtStep, this.#crashAfterRequest, this.#restart];
    const anywhere = [
      ...crashes,
      this.#outage,
      this.#unreliableBucket,
      this.#unreliableBucket,
      this.#shortListings,
    ];
    const inCluster = [
      ...Array.from({ length: 6 }, () => this.#partition),
      this.#blackout,
      this.#blackout,
      this.#partialFailure,
      this.#partialFailure,
      this.#partialFailure,
    ];
    const fault = this.#random.pick(
      this.servers.length > 1 ? [...anywhere, ...inCluster] : anywhere,
    );
    this.#running ??= fault.call(this).then(() => {
      this.#running = null;
    });
  }

  async untilOver(): Promise<void> {
    await this.#running;
  }

  /**
   * Ends the server that takes the step with this number, within that step, and starts it again.
   */
  crashAt(step: number, ending: Ending, downMillis = 0): void {
    this.#onStep = (at, name): void => {
      if (this.steps >= step) {
        this.#onStep = null;
        this.count(`crash at ${name}`);
        this.note(`at ${name}:`);
        this.end(at, ending);
        this.#cluster.simulation.time.after(downMillis, () => this.start(at));
      }
    };
  }

  /** The stream must have three replicas. */
  async wipe(): Promise<void> {
    await this.untilOver();
    await untilHealthy(this.#cluster, this.servers);
    const at = this.#random.pick(this.servers);
    this.note(`wipe ${at}`);
    this.count("wipe");
    this.#cluster.wipe(at);
    this.start(at);
    this.#running = untilHealthy(this.#cluster, this.servers).then(() => {
      this.#running = null;
    });
  }

  end(at: number, ending: Ending): void {
    this.note(`${ending} ${at}`);
    this.count(ending);
    this.disruptions++;
    if (ending === "kill") {
      this.#cluster.kill(at);
    } else {
      this.#cluster.losePower(at);
    }
  }

  start(at: number): void {
    this.note(`start ${at}`);
    this.disruptions++;
    const { jetStream } = this.#cluster.options(at);
    this.#cluster.start(at, { jetStream: { ...jetStream, ...this.#keys.get(at) } });
    this.#watchDisk(at);
  }

  /** Each server completes both restarts of the rotation before the next one begins. */
  async rotateKey(previousKey: string, key: string): Promise<void> {
    await this.untilOver();
    this.count("key rotation");
    for (const at of this.servers) {
      for (const keys of [
        { key, previousKey },
        { key, previousKey: null },
      ]) {
        await untilHealthy(this.#cluster, this.servers);
        this.#keys.set(at, keys);
        await this.restart(at);
      }
    }
    await untilHealthy(this.#cluster, this.servers);
  }

  /**
   * Deletes an object from the bucket whose messages every replica still has. Returns false if
   * there is none.
   */
  vanish(): boolean {
    const tiers = this.replicas.flatMap(([, { store }]) => store.tier ?? []);
    const firstLocal = Math.max(...tiers.map(({ firstLocalSequence }) => firstLocalSequence));
    const local =
      tiers[0]?.objects.filter(({ firstSequence }) => firstSequence >= firstLocal) ?? [];
    if (local.length > 0) {
      const { name } = this.#random.pick(local);
      const { objectStore } = this.#cluster.simulation;
      this.note(`${name} vanishes`);
      this.count("vanished object");
      this.vanished.push(name);
      objectStore.objects.delete(objectStore.keys(name)[0] ?? "");
    }
    return local.length > 0;
  }

  /**
   * Until the result is disposed of, one in this many entries is missing from the bucket's
   * listings.
   */
  shortenListings(oneIn: number): Disposable {
    const bucket = this.#cluster.simulation.objectStore;
    this.note("listings are short");
    bucket.hidesEntry = (): boolean => {
      const isHidden = this.#random.isOne(oneIn);
      if (isHidden) {
        this.count("short listing");
      }
      return isHidden;
    };
    return {
      [Symbol.dispose]: (): void => {
        bucket.hidesEntry = (): boolean => false;
        this.note("listings are complete");
      },
    };
  }

  async #shortListings(): Promise<void> {
    using _ = this.shortenListings(1 + this.#random.below(3));
    await (this.#random.isOne(2) ? this.#crashAtStep() : this.#restart());
    await this.#cluster.pause(3000);
  }

  async #crashAtStep(): Promise<void> {
    const random = this.#random;
    const downMillis = random.pick([0, 300, 2500]);
    const ending = random.pick(["kill", "power loss"] as const);
    // Most steps are writes of new messages, so the count usually begins at a bucket request.
    const arm = (): void => this.crashAt(this.steps + random.below(25), ending, downMillis);
    this.#onStep = (_, step): void => {
      if (step.startsWith("bucket") || random.isOne(40)) {
        arm();
        this.#onStep?.(_, step);
      }
    };
    for (let waited = 0; this.#onStep !== null && waited < 3000; waited += 100) {
      await this.#cluster.pause(100);
    }
    this.#onStep = null;
    await this.#cluster.pause(downMillis + 1);
  }

  /**
   * Cuts the power just after an object was written or deleted. The disk must not be behind the
   * bucket then.
   */
  async #crashAfterRequest(): Promise<void> {
    const at = await this.#nextSender(this.#random.pick(["put", "delete"]));
    await this.#cluster.pause(this.#cluster.simulation.objectStore.latencyMillis);
    this.end(at, "power loss");
    this.start(at);
  }

  async #restart(): Promise<void> {
    await this.restart(await this.#nextSender("put"));
  }

  /** Stops the server cleanly, and starts it again. */
  async restart(at: number): Promise<void> {
    this.note(`stop ${at}`);
    this.count("clean stop");
    this.disruptions++;
    this.#stopping = at;
    await this.#cluster.stop(at);
    this.#stopping = null;
    this.#cluster.kill(at);
    this.start(at);
  }

  /**
   * Returns the next server that sends such a request for an object, or after a while any server.
   */
  async #nextSender(method: string): Promise<number> {
    const sent = Promise.withResolvers<number>();
    this.#onStep = (at, step): void => (step === `bucket ${method}` ? sent.resolve(at) : undefined);
    const fallback = this.#cluster.pause(2000).then(() => this.reachable);
    const sender = await Promise.race([sent.promise, fallback]);
    this.#onStep = null;
    return sender;
  }

  async #blackout(): Promise<void> {
    await this.#cluster.pause(this.#random.below(1500));
    this.count("blackout");
    for (const at of this.servers) {
      this.end(at, "power loss");
    }
    for (const at of this.servers) {
      this.start(at);
    }
  }

  /**
   * Isolates the uploader from its peers but not from the bucket, if possible while it sends a
   * request.
   */
  async #partition(): Promise<void> {
    const cluster = this.#cluster;
    const at = await this.#nextSender("put");
    this.note(`isolate ${at}`);
    this.count("partition");
    this.#isolated = at;
    this.disruptions++;
    cluster.cutOffUnaware(at);
    // A frozen uploader still takes itself for the leader when it resumes.
    const freezes = !this.#random.isOne(3);
    if (freezes) {
      cluster.machine(at).freeze("stopped");
    }
    await cluster.pause(1500 + this.#random.below(3500));
    if (this.#hasTwoUploaders) {
      this.count("two uploaders");
    }
    cluster.machine(at).thaw();
    await cluster.pause(freezes ? 500 : 0);
    this.#heal(at);
  }

  #heal(at: number): void {
    const cluster = this.#cluster;
    const { network, time } = cluster.simulation;
    // A request that was delayed in a connection must not take effect after its retry.
    for (const other of this.servers.filter((one) => one !== at)) {
      network.breakConnections(cluster.machine(at).address, cluster.machine(other).address);
    }
    network.healAll();
    this.#staleUntilMillis = time.monotonicMillis() + 1500;
    this.note("heal");
    this.#isolated = null;
    this.disruptions++;
  }

  /**
   * Gives the uploader a bad disk or cuts it off from one peer, if possible while it sends a
   * request.
   */
  async #partialFailure(): Promise<void> {
    const cluster = this.#cluster;
    const at = await this.#nextSender("put");
    const other = cluster.machine(this.#random.pick(this.servers.filter((one) => one !== at)));
    const failure = drawPartialFailure(
      cluster.simulation,
      cluster.machine(at).address,
      other.address,
    );
    this.#onPartialFailure(failure);
    await cluster.pause(1000 + this.#random.below(7000));
    this.#repair(at, failure);
  }

  /** The other disks are fast meanwhile, because a disk is only slow in comparison. */
  async lastingPartialFailure(): Promise<void> {
    const [cluster, { servers }] = [this.#cluster, this];
    await untilHealthy(cluster, servers);
    for (const at of servers) {
      cluster.machine(at).disk.maxSyncMillis = fastSyncMillis;
    }
    const victim = this.replicas.find(([, { tiering }]) => tiering?.status.isUploading)?.[0] ?? 0;
    const onFailure = (failure: PartialFailure): void => this.#onPartialFailure(failure);
    this.#repair(victim, await failLastingly(cluster, { servers, victim, onFailure }));
    this.count("lasting failure");
  }

  #onPartialFailure({ description }: PartialFailure): void {
    this.note(description);
    this.count("partial failure");
    this.disruptions++;
  }

  #repair(at: number, { isPartition, repair }: PartialFailure): void {
    this.note("repair");
    if (isPartition) {
      this.#heal(at);
    } else {
      repair();
    }
  }

  get #hasTwoUploaders(): boolean {
    return this.replicas.filter(([, { tiering }]) => tiering?.status.isUploading).length > 1;
  }

  async #outage(): Promise<void> {
    const bucket = this.#cluster.simulation.objectStore;
    this.note("the bucket is down");
    bucket.isDown = true;
    await this.#cluster.pause(500 + this.#random.below(5000));
    bucket.isDown = false;
    this.note("the bucket is up");
  }

  async #unreliableBucket(): Promise<void> {
    this.note("the bucket is unreliable");
    this.#faultOneIn = 2 + this.#random.below(3);
    await (this.#random.isOne(2) ? this.#crashAtStep() : this.#cluster.pause(3000));
    this.#faultOneIn = 0;
    this.note("the bucket is reliable");
  }

  #onRequest({ method, key, from }: ObjectRequest): ObjectFault | null {
    const cluster = this.#cluster;
    const at = this.servers.find((one) => cluster.machine(one).address === from);
    if (at === undefined) {
      return null;
    }
    if (cluster.server(at) === null && at !== this.#stopping) {
      // A process that ended within a step still runs to the end of its turn.
      return "unavailable";
    }
    const isFaulty = this.#faultOneIn > 0 && this.#random.isOne(this.#faultOneIn);
    // Downloads are rare, and would seldom coincide with an unreliable period.
    const isShort = method === "getRange" && this.#random.isOne(12);
    const otherwise = isShort ? "short body" : null;
    const fault = isFaulty ? this.#random.pick(objectFaults) : otherwise;
    const { objectStore, time } = cluster.simulation;
    if (objectStore.isDown) {
      this.count(`outage of ${method}`);
    } else if (fault !== null && (fault !== "short body" || method.startsWith("get"))) {
      this.count(`${fault} of ${method}`);
    }
    if (fault === "late") {
      this.lateUntilMillis = time.monotonicMillis() + bucketTimeoutMillis + maxLateMillis + 1;
    }
    if (method === "put" || method === "delete") {
      this.note(`  ${at}: ${method} ${key.split("/").slice(4).join("/")} ${fault ?? ""}`);
    }
    this.#step(at, `bucket ${method}${key.includes("/objects/") ? "" : " of a manifest"}`);
    return fault;
  }

  #watchDisk(at: number): void {
    this.#cluster.machine(at).disk.maxSyncMillis = this.#maxSyncMillis;
    this.#cluster.machine(at).disk.fault = (action): null => {
      if (action !== "read" && action !== "open") {
        this.#step(at, `disk ${action}`);
      }
      return null;
    };
  }

  #step(at: number, step: string): void {
    this.steps++;
    this.#onStep?.(at, step);
  }
}
