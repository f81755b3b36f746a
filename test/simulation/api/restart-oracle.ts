// Plays one history twice: undisturbed, and with restarts, compacted logs, snapshots and leader
// changes between its chapters. Both runs must give the same replies and deliveries, and every
// replica must store the same messages under the same configuration.

import { streamConfigJson } from "../../../src/jetstream/stream/config/stream-config-json.ts";
import type { Stream } from "../../../src/jetstream/stream/stream.ts";
import { type DrawnLine, lineOfSeed } from "../host/drawn-line.ts";
import { hasLastingFailure } from "../host/partial-failure.ts";
import type { Received, SimulatedClient } from "../host/simulated-client.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { ClusterFaults, type FaultName } from "../streams/runs/cluster-faults.ts";
import { localReplicas, messagesOf } from "../streams/support/replica-comparison.ts";
import { lead } from "../streams/support/stored-files.ts";
import { StreamCluster } from "../streams/support/stream-cluster.ts";
import { Load, success } from "../streams/support/workload.ts";
import { type Json, streamNames } from "./api-script.ts";
import { type Chapter, HistoryGenerator, type HistoryStep } from "./history.ts";
import { differingPaths, ScriptPlayer } from "./script-player.ts";
import { type Scope, shortMillis } from "./settings.ts";

const localSettleMillis = 25;
/** Over a line, the effects of a step need this many round trips more. */
const settleRoundTrips = 3;
/** A chapter of a timed history must end well before anything in it expires. */
const maxChapterMillis = shortMillis - 2000;
const pollMillis = 250;
/** A follower subscribes to direct gets, or stops doing so, within this time. */
const followerTickMillis = 1000;
const maxPolls = 80;
/** An unreplicated consumer has written its unacknowledged deliveries after this time. */
const deliveryWriteMillis = 110;
/**
 * Timestamps other than those of the settings, and the consumer's creation time in a dead letter's
 * id.
 */
const times = /20(?!20)\d\d-[\d-]{5}T[\d:.]{8,}Z|dead-letter\.A\.\w\.\w+/g;
/** These fields measure time, or how far a mirror lags. */
const transientFields = new Set([
  "active",
  "lag",
  "pause_remaining",
  "seconds",
  "midge.order.longest_blocked",
  "longest_blocked",
]);

export const deployments = ["standalone", "R1", "R3"] as const;
export type DeploymentName = (typeof deployments)[number];

type Stores = readonly { readonly name: string; readonly replicas: readonly unknown[] }[];

export class RestartOracle {
  /** The steps and disturbances of the run that is under way, or that failed. */
  history: readonly string[] = [];
  readonly #seed: number;
  readonly #deployment: DeploymentName;
  readonly #line: DrawnLine | null;

  constructor(
    seed: number,
    deployment?: DeploymentName,
    line: DrawnLine | null = lineOfSeed(seed, 3),
  ) {
    this.#seed = seed;
    const random = new SimulatedRandom(seed).fork();
    this.#deployment = deployment ?? random.pick(["standalone", "R1", "R3", "R3"]);
    this.#line = this.#deployment === "standalone" ? null : line;
  }

  async run(): Promise<void> {
    const isTimed = new SimulatedRandom(-this.#seed).isOne(3);
    const scope = { replicas: this.#deployment === "R3" ? 3 : 1, isTimed };
    const chapters = new HistoryGenerator(this.#seed, scope).chapters();
    const undisturbed = new HistoryRun(this.#seed, this.#deployment, scope, this.#line, null);
    this.history = undisturbed.history;
    const decided = await undisturbed.play(chapters);
    const disturbed = new HistoryRun(
      this.#seed,
      this.#deployment,
      scope,
      this.#line,
      undisturbed.results,
    );
    this.history = disturbed.history;
    await disturbed.play(chapters.slice(0, decided));
  }
}

class HistoryRun {
  readonly results: unknown[] = [];
  readonly #cluster: StreamCluster;
  readonly #scope: Scope;
  readonly #settleMillis: number;
  /** The results of the undisturbed run. Null in that run itself. */
  readonly #expected: readonly unknown[] | null;
  readonly #faults: ClusterFaults;
  readonly #player: ScriptPlayer;
  /** The clients of the running servers. */
  readonly #clients: SimulatedClient[];
  /** The server that misses the current chapter. */
  #down: number | null = null;
  #isInMemory = false;
  #owesLastingFailure: boolean;
  #syncs = 0;
  #deliveriesWrittenMillis = 0;

  constructor(
    seed: number,
    deployment: DeploymentName,
    scope: Scope,
    line: DrawnLine | null,
    expected: readonly unknown[] | null,
  ) {
    const cluster =
      deployment === "standalone" ? StreamCluster.standalone(seed) : new StreamCluster(seed);
    this.#cluster = cluster;
    this.#scope = scope;
    this.#expected = expected;
    this.#owesLastingFailure = deployment !== "standalone" && hasLastingFailure(seed);
    this.#faults = new ClusterFaults(new Load(cluster, cluster.alive.length), {
      config: { name: "A" },
    });
    this.#faults.note(`${deployment}, ${expected === null ? "undisturbed" : "disturbed"}`);
    this.#settleMillis = localSettleMillis + settleRoundTrips * (line?.roundTripMillis ?? 0);
    if (line !== null) {
      cluster.moveAway(line.distant, line);
      this.#faults.note(`line: ${JSON.stringify(line)}`);
    }
    this.#clients = cluster.alive.map((at) => cluster.client(at));
    this.#player = new ScriptPlayer({
      clients: this.#clients,
      replicas: scope.replicas,
      timers: cluster.simulation.time,
      settleMillis: this.#settleMillis,
      reopensStreams: true,
      jsz: () => this.#jsz(),
    });
  }

  get history(): readonly string[] {
    return this.#faults.history;
  }

  /**
   * Returns the number of chapters that allow only one result. A timed chapter that takes too long
   * ends the history.
   */
  async play(chapters: readonly Chapter[]): Promise<number> {
    const { time } = this.#cluster.simulation;
    let decided = 0;
    await this.#cluster.play(async () => {
      await this.#player.ready();
      await this.#faults.untilHealthy();
      for (const { steps } of chapters) {
        const deadline = time.monotonicMillis() + maxChapterMillis;
        for (const step of steps) {
          this.#faults.note(shown(step));
          this.#record(await this.#do(step));
          if (this.#scope.isTimed && time.monotonicMillis() > deadline) {
            return;
          }
        }
        decided++;
        await this.#catchUp();
        await this.#takeBreak(chapters[decided]);
        await this.#compareStores();
      }
    });
    return decided;
  }

  #differences(result: unknown): readonly string[] {
    const expected = this.#expected?.[this.results.length];
    return this.#expected === null ? [] : differingPaths(expected, comparable(result));
  }

  #record(result: unknown): void {
    throwIfAny("the last step differs (undisturbed != disturbed)", this.#differences(result));
    this.results.push(comparable(result));
  }

  async #do(step: HistoryStep): Promise<unknown> {
    if (this.#scope.replicas === 1 && (step.kind === "push" || step.kind === "fetch")) {
      // An unreplicated consumer does not sync its deliveries, so a power failure may repeat them.
      this.#faults.endings = ["kill", "stop"];
    }
    if (step.kind === "push") {
      return this.#receivePushed();
    }
    if (step.kind === "follow") {
      await this.#catchUp();
      const replies = await this.#player.race([step.request], null);
      await this.#catchUp();
      return replies;
    }
    const { storage, persist_mode: persistMode } = step.kind === "create" ? step.config : {};
    this.#isInMemory ||= storage === "memory";
    if (persistMode === "async") {
      this.#faults.endings = ["kill", "stop"];
    }
    const [played] = await this.#player.play([step]);
    if (this.#scope.replicas === 1 && step.kind === "fetch") {
      this.#deliveriesWrittenMillis = this.#nowMillis + deliveryWriteMillis;
    }
    return played?.replies;
  }

  get #nowMillis(): number {
    return this.#cluster.simulation.time.monotonicMillis();
  }

  /** Acknowledges only after the subscription has ended, so that no delivery is lost with it. */
  async #receivePushed(): Promise<unknown> {
    const client = this.#client;
    const received: Received[] = [];
    const subscription = client.subscribe("push.*", (message) => received.push(message));
    await this.#cluster.pause(8 * this.#settleMillis);
    subscription[Symbol.dispose]();
    await this.#cluster.pause(this.#settleMillis);
    const messages = received.filter(({ reply }) => reply.startsWith("$JS.ACK."));
    await Promise.all(
      messages.map(({ reply }) => client.request(reply, "+ACK", "", 8 * this.#settleMillis)),
    );
    await this.#cluster.pause(2 * this.#settleMillis);
    return messages.map(({ subject, headers, body, reply }) => {
      return [subject, headers, body, reply.split(".").toSpliced(-2, 1).join(".")];
    });
  }

  get #client(): SimulatedClient {
    return this.#cluster.client(this.#cluster.alive[0] ?? 0);
  }

  /** Publishes to C, and waits until B has the message. */
  async #catchUp(): Promise<void> {
    const hasSynced = (text: string): boolean =>
      [...localReplicas(this.#cluster, "B").values()].every(
        (replica) => messagesOf(replica).at(-1)?.body === text,
      );
    if (localReplicas(this.#cluster, "B").size === 0) {
      return;
    }
    const [last] = [...localReplicas(this.#cluster, "C").values()];
    // The origin's first message may be before the start position.
    for (let left = last?.store.state.lastSequence === 0 ? 2 : 1; left > 0; left--) {
      await this.#cluster.ask(this.#client, "C.sync", `${++this.#syncs}`, success);
    }
    await this.#until(
      "B has caught up with C",
      () => hasSynced(`${this.#syncs}`),
      this.#settleMillis,
    );
  }

  async #takeBreak(next: Chapter | undefined): Promise<void> {
    if (this.#expected !== null) {
      if (this.#nowMillis < this.#deliveriesWrittenMillis) {
        await this.#cluster.pause(this.#deliveriesWrittenMillis - this.#nowMillis);
      }
      await this.#disturb(next);
      await this.#untilServing();
    }
    await this.#cluster.pause(this.#scope.isTimed ? shortMillis + 1000 : 0);
    await this.#catchUp();
  }

  async #disturb(next: Chapter | undefined): Promise<void> {
    const cluster = this.#cluster;
    const { random } = cluster.simulation;
    const isReplicated = this.#scope.replicas > 1;
    if (this.#down !== null) {
      await this.#returnBySnapshot(this.#down);
      return;
    }
    if (this.#owesLastingFailure) {
      this.#owesLastingFailure = false;
      await this.#watchingConfigs(() => this.#faults.lastingPartialFailure());
      await this.#faults.untilHealthy();
    }
    if (random.below(3) < (isReplicated ? 2 : 1)) {
      await this.#faults.idle();
    }
    if (isReplicated && next?.needsOnlyQuorum && random.isOne(2)) {
      this.#down = random.below(3);
      this.#faults.note(`kill ${this.#down}, which misses the next chapter`);
      cluster.kill(this.#down);
      await cluster.pause(1000);
      return;
    }
    const fault = random.pick(this.#disturbances);
    if (fault === "scale") {
      this.#faults.note("scale there and back");
      await this.#player.play([{ kind: "scale", stream: "A" }]);
    } else {
      await this.#watchingConfigs(() => this.#faults[fault]());
    }
    await this.#faults.untilHealthy();
    if (isReplicated && random.isOne(2)) {
      await this.#faults.stepdown();
    }
  }

  /**
   * An unreplicated stream has no log to replay, so it must never run with an earlier
   * configuration, even for a moment.
   */
  async #watchingConfigs(disturb: () => Promise<void>): Promise<void> {
    const configs = (): readonly unknown[] =>
      [...localReplicas(this.#cluster, "A").values()].map(configOf);
    const [before] = configs();
    const paths = new Set<string>();
    using _watch = this.#cluster.simulation.time.every(2 * pollMillis, () => {
      for (const config of this.#scope.replicas === 1 ? configs() : []) {
        for (const path of differingPaths(before, config, "A")) {
          paths.add(path);
        }
      }
    });
    await disturb();
    throwIfAny("the configuration changed during the disturbance", [...paths]);
  }

  /** A stream in memory survives only while one of its replicas keeps running. */
  get #disturbances(): readonly FaultName[] {
    if (this.#cluster.alive.length === 1) {
      return ["leaderCrash"];
    }
    const gentle: FaultName[] = ["leaderCrash", "rollingRestart", "rollingRestart", "metaStepdown"];
    const total: FaultName[] = this.#isInMemory ? [] : ["earlyReturn", "earlyReturn"];
    const replicated: FaultName[] = this.#scope.replicas > 1 ? ["wipe", "oneSidedReset"] : [];
    return [...gentle, ...total, ...replicated, "scale"];
  }

  /**
   * A leader keeps its log for a missing follower, but its successor has compacted its own. The
   * follower then has to lead.
   */
  async #returnBySnapshot(at: number): Promise<void> {
    await this.#faults.idle();
    await this.#faults.stepdown();
    await this.#cluster.pause(500);
    this.#faults.note(`start ${at}, and make it the leader`);
    this.#cluster.start(at);
    this.#down = null;
    await this.#faults.untilHealthy();
    await lead(this.#cluster, at, "A");
  }

  /** Waits until every stream responds through every running server. */
  async #untilServing(): Promise<void> {
    const cluster = this.#cluster;
    this.#clients.splice(0, Infinity, ...cluster.alive.map((at) => cluster.client(at)));
    await cluster.pause(500);
    for (const client of this.#clients) {
      await cluster.ask(client, "$JS.API.STREAM.NAMES", "", success);
      for (const name of streamNames.filter((one) => localReplicas(cluster, one).size > 0)) {
        await cluster.ask(client, `$JS.API.STREAM.INFO.${name}`, "", success);
      }
    }
  }

  /** Followers may lag for a moment. */
  async #compareStores(): Promise<void> {
    this.#faults.note("compare the stores, and read each key");
    await this.#cluster.pause(followerTickMillis + 100);
    const isSettled = (): boolean => {
      const stores = this.#stores();
      return disagreements(stores).length + this.#differences(firstOf(stores)).length === 0;
    };
    for (let polls = 0; polls < maxPolls / 4 && !isSettled(); polls++) {
      await this.#cluster.pause(pollMillis);
    }
    const stores = this.#stores();
    throwIfAny("the replicas differ", disagreements(stores));
    this.#record(firstOf(stores));
    const gets = [0, 1, 2, 3].map(async (key) => {
      const reply = await this.#client.request(`$JS.API.DIRECT.GET.A.A.${key}`);
      return [reply?.headers, reply?.body];
    });
    this.#record(await Promise.all(gets));
    this.#record(await this.#do({ kind: "request", subject: "STREAM.INFO.A", body: null }));
  }

  /** The configuration is the one in force, whatever the API reports. */
  #stores(): Stores {
    const contentsOf = (replica: Stream): unknown => {
      const messages = messagesOf(replica).map(({ sequence, subject, headers, body }) => {
        return [sequence, `${subject} ${body.slice(0, 20)} ${body.length} ${headers}`];
      });
      return comparable({ config: configOf(replica), messages: Object.fromEntries(messages) });
    };
    return streamNames.map((name) => ({
      name,
      replicas: [...localReplicas(this.#cluster, name).values()].map(contentsOf),
    }));
  }

  async #jsz(): Promise<readonly Json[]> {
    let left = this.#cluster.alive.length;
    const options = JSON.stringify({ accounts: true, streams: true });
    const administrator = this.#cluster.administrator(0);
    const pages = await administrator.requestMany("$SYS.REQ.SERVER.PING.JSZ", options, () => {
      return --left === 0;
    });
    return (pages ?? []).map(({ body }) => JSON.parse(body).data);
  }

  async #until(what: string, condition: () => boolean, firstMillis: number): Promise<void> {
    for (let polls = 0; !condition(); polls++) {
      if (polls === maxPolls) {
        throw new Error(`gave up waiting until ${what}`);
      }
      await this.#cluster.pause(Math.min(firstMillis * (1 + polls), 2 * pollMillis));
    }
  }
}

function configOf({ config }: Stream): unknown {
  return comparable(streamConfigJson(config));
}

function firstOf(stores: Stores): Json {
  return Object.fromEntries(stores.map(({ name, replicas }) => [name, replicas[0]]));
}

function disagreements(stores: Stores): readonly string[] {
  return stores.flatMap(({ name, replicas }) =>
    replicas.flatMap((replica) => differingPaths(replicas[0], replica, name)),
  );
}

function throwIfAny(what: string, paths: readonly string[]): void {
  if (paths.length > 0) {
    const lines = paths.slice(0, 8).map((path) => path.slice(0, 400));
    throw new Error(`${what}:\n  ${lines.join("\n  ")}`);
  }
}

function comparable(value: unknown): unknown {
  const text = JSON.stringify(value ?? null, (key, member) => {
    if (transientFields.has(key)) {
      return undefined;
    }
    if (member?.config?.deliver_policy === "last_per_subject") {
      // After a restart, such a consumer skips an initial value that has been superseded since.
      return { ...member, num_pending: undefined };
    }
    return typeof member === "bigint" ? String(member) : member;
  });
  return JSON.parse(text.replace(times, "time"));
}

function shown(step: HistoryStep): string {
  if (step.kind !== "publish") {
    return JSON.stringify(step);
  }
  const messages = step.messages.map(({ subject, body, headers }) =>
    [subject, body.length, headers.split("\r\n")[0]].join(" ").trim(),
  );
  return `publish ${messages.join(", ")}`;
}
