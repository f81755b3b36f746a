// The faults of a simulated run. Each one ends with all servers running and the network healed. Any
// number of servers may be down at once, but only one disk at a time loses data, so no acknowledged
// message may be lost.

import { spyOn } from "bun:test";
import { LeadershipTransfer } from "../../../../src/jetstream/control/hosting/leadership-transfer.ts";
import { drawPartialFailure, type PartialFailure } from "../../host/partial-failure.ts";
import { failLastingly } from "../support/lasting-failure.ts";
import { localReplicas } from "../support/replica-comparison.ts";
import type { StreamCluster } from "../support/stream-cluster.ts";
import { type Load, success, type Workload } from "../support/workload.ts";
import { damageFile, damageRemovals } from "./file-damage.ts";

const names = ["one", "two", "three", "four", "five"] as const;
const initialMembers: readonly number[] = [0, 1, 2];
/** After this long without new entries, a follower trims its log. */
const trimMillis = 12_000;
const healthTimeoutMillis = 60_000;
const healthPollMillis = 400;
const balancePollMillis = 40;
const duringTransfer = [
  "leaderCrash",
  "crash",
  "partition",
  "oneSidedReset",
  "freeze",
  "blackout",
  "stepdown",
] as const;

/**
 * A server without a meta leader starts its unreplicated streams, or gives up on them, well within
 * this time.
 */
const aloneMillis = 6000;

export type FaultName = Exclude<
  keyof ClusterFaults,
  "history" | "endings" | "untilHealthy" | "note"
>;

type Target = Pick<Workload, "config" | "fill" | "recreate">;

export class ClusterFaults {
  readonly history: string[] = [];
  /** The ways in which a server may end. */
  endings: readonly ("kill" | "power" | "stop")[] = ["kill", "power", "stop"];
  readonly #load: Load;
  readonly #cluster: StreamCluster;
  readonly #workload: Target;
  /** Damage can stay unnoticed for a while, so all damage of a run hits the same server. */
  readonly #badDisk: number;
  #isScaledToOne = false;

  constructor(load: Load, workload: Target) {
    this.#load = load;
    this.#cluster = load.cluster;
    this.#workload = workload;
    this.#badDisk = this.#below(initialMembers.length);
  }

  note(event: string): void {
    this.history.push(`${Math.round(this.#cluster.simulation.time.monotonicMillis())} ${event}`);
  }

  /**
   * Waits until the health check of these servers passes, as an operator does before the next step.
   */
  async untilHealthy(servers: readonly number[] = this.#cluster.alive): Promise<void> {
    let problem = "";
    const { time } = this.#cluster.simulation;
    const deadline = time.monotonicMillis() + healthTimeoutMillis;
    for (const at of servers) {
      do {
        if (time.monotonicMillis() > deadline) {
          throw new Error(`server ${at} does not become healthy: ${problem}`);
        }
        problem = await this.#healthProblem(at);
        await this.#cluster.pause(problem === "" ? 0 : healthPollMillis);
      } while (problem !== "");
    }
  }

  // --- processes and the network

  async crash(at: number = this.#anyServer()): Promise<void> {
    await this.#end(at);
    await this.#pause(4000);
    await this.#start(at);
  }

  /** The server may be back before the others have elected a leader. */
  async leaderCrash(): Promise<void> {
    const at = await this.#likelyLeader();
    await this.#end(at);
    await this.#pause(this.#below(2) === 0 ? 20 : 2500);
    await this.#start(at);
  }

  /** Restarts each server in turn, and waits for its health check. */
  async rollingRestart(): Promise<void> {
    for (const at of this.#shuffled(this.#cluster.alive)) {
      await this.#end(at);
      await this.#start(at);
      await this.untilHealthy([at]);
    }
  }

  /** All servers end, and one is back long before the others. */
  async earlyReturn(): Promise<void> {
    const early = await this.#likelyLeader();
    const { alive } = this.#cluster;
    for (const at of this.#shuffled(alive)) {
      await this.#end(at);
    }
    await this.#start(early);
    await this.#cluster.pause(aloneMillis);
    await this.#run(1500);
    await this.#startAll(alive.filter((at) => at !== early));
  }

  /** A server restarts while it is cut off, and its clients use it. */
  async isolatedRestart(): Promise<void> {
    const at = this.#anyServer();
    await this.#end(at);
    this.note(`isolate ${at}`);
    this.#cluster.cutOff(at);
    await this.#start(at);
    await this.#cluster.pause(this.#below(4) === 0 ? 0 : aloneMillis);
    await this.#heal();
  }

  /** The clients rest until every replica has compacted its log. */
  async idle(): Promise<void> {
    this.note("idle until the logs are compacted");
    await this.#cluster.pause(trimMillis);
  }

  async blackout(): Promise<void> {
    const { alive } = this.#cluster;
    this.note("power cut on all servers");
    for (const at of alive) {
      this.#cluster.losePower(at);
    }
    await this.#startAll(alive);
  }

  async partition(): Promise<void> {
    const at = this.#anyServer();
    this.note(`isolate ${at}`);
    this.#cluster.cutOff(at);
    await this.#heal();
  }

  /**
   * The other servers see the connections of one server reset, while that server sees only silence.
   */
  async oneSidedReset(): Promise<void> {
    const at = await this.#likelyLeader();
    this.note(`reset the connections to ${at}, which does not notice`);
    this.#load.burst(1500);
    this.#cluster.cutOffUnaware(at);
    this.#load.unaware = at;
    await this.#heal();
    this.#load.unaware = null;
  }

  /**
   * A server is frozen. Its connections may be reset meanwhile, so that it resumes without news
   * from the others.
   */
  async freeze(): Promise<void> {
    const at = await this.#likelyLeader();
    const { random } = this.#cluster.simulation;
    const clock = random.pick(["running", "stopped"] as const);
    const isCutOff = random.isOne(2);
    this.note(
      `freeze ${at} with its clock ${clock}${isCutOff ? ", and reset its connections" : ""}`,
    );
    this.#cluster.machine(at).freeze(clock);
    this.#load.mayDelayMessages = true;
    this.#load.unaware = at;
    this.#load.hasClockStopped ||= clock === "stopped";
    if (isCutOff) {
      this.#cluster.cutOffUnaware(at);
    }
    await this.#pause(3000);
    await this.#run(1500);
    this.note(`thaw ${at}`);
    this.#cluster.machine(at).thaw();
    await this.#run(1000);
    if (isCutOff) {
      await this.#heal();
    }
    this.#load.unaware = null;
  }

  /** One direction between two servers fails or becomes slow. */
  async badLink(): Promise<void> {
    const [from = 0, to = 0] = this.#shuffled(initialMembers);
    const { network, random } = this.#cluster.simulation;
    const link = network.link(
      this.#cluster.machine(from).address,
      this.#cluster.machine(to).address,
    );
    if (random.isOne(2)) {
      this.note(`cut from ${from} to ${to}`);
      link.cut();
    } else {
      this.note(`jitter from ${from} to ${to}`);
      link.jitterMillis = 600;
    }
    await this.#heal();
    link.jitterMillis = 0;
  }

  async stepdown(): Promise<void> {
    this.note("stream leader steps down");
    await this.#load.anyClient().request(`$JS.API.STREAM.LEADER.STEPDOWN.${this.#stream}`);
  }

  /**
   * Restarts the stream's chosen leader, so that the balancer moves the stream back, and causes
   * another fault during that transfer.
   */
  async automaticTransfer(): Promise<void> {
    const leader = await this.#leader();
    this.note(`choose ${leader} as the leader, and restart it`);
    await this.#fixLeader(this.#stream, leader);
    await this.#cluster.pause(1000);
    await this.#cluster.stop(leader);
    await this.#cluster.pause(2000);
    this.#cluster.start(leader);
    using moves = spyOn(LeadershipTransfer.prototype, "beginBalancing");
    const isMoved = (): boolean =>
      moves.mock.calls.some(([{ local }]) => local.name === this.#stream);
    for (let waited = 0; !isMoved(); waited += balancePollMillis) {
      if (waited > healthTimeoutMillis) {
        throw new Error("the balancer does not move the stream");
      }
      this.#load.burst(500);
      await this.#cluster.pause(balancePollMillis);
    }
    this.note("the balancer moves the stream");
    await this.#pause(100);
    await this[this.#cluster.simulation.random.pick(duringTransfer)]();
  }

  /**
   * A step-down cannot name the current leader, so the leadership may have to go elsewhere first.
   */
  async #fixLeader(stream: string, at: number): Promise<void> {
    const subject = `$JS.API.STREAM.LEADER.STEPDOWN.${stream}`;
    const placement = { preferred: names[at] };
    const stepDown = (): Promise<string> =>
      this.#cluster.ask(0, subject, { placement }, (reply) =>
        reply.body.includes("already leader") ? "" : success(reply),
      );
    while ((await stepDown()) === "") {
      await this.#cluster.ask(0, subject, "", success);
      await this.#cluster.pause(200);
    }
  }

  async metaStepdown(): Promise<void> {
    this.note("meta leader steps down");
    await this.#administer(this.#anyServer(), "$JS.API.META.LEADER.STEPDOWN", {});
  }

  /** The jump stays within the duplicate window, which follows this clock. */
  async clockJump(): Promise<void> {
    const at = this.#anyServer();
    this.note(`clock of ${at} jumps`);
    this.#cluster.machine(at).wallOffsetMillis = this.#below(40_000) - 20_000;
    await this.#pause(500);
  }

  /** A server falls behind, and a server crashes while it catches up or just afterwards. */
  async interruptedCatchUp(): Promise<void> {
    const lagging = this.#anyServer();
    await this.#fallBehind(lagging);
    const behind = this.#lastSequence(lagging === 0 ? 1 : 0);
    this.note(`start ${lagging}`);
    this.#cluster.start(lagging);
    const wanted = this.#below(2) === 0 ? behind : this.#below(behind);
    for (let waited = 0; this.#lastSequence(lagging) < wanted && waited < 3000; waited += 25) {
      await this.#cluster.pause(25);
    }
    await this.#pause(this.#below(2) === 0 ? 30 : 900);
    const victim = this.#below(3) === 0 ? this.#anyServer() : lagging;
    await this.#end(victim);
    await this.#start(victim);
  }

  // --- partial failures

  /**
   * The failure may end at any step of the reaction to it, also with a crash of that server or
   * another.
   */
  async partialFailure(): Promise<void> {
    const cluster = this.#cluster;
    const at = await this.#likelyLeader();
    const other = cluster.machine((at + 1) % this.#load.size);
    const failure = drawPartialFailure(
      cluster.simulation,
      cluster.machine(at).address,
      other.address,
    );
    this.#onPartialFailure(failure);
    await this.#pause(this.#below(2) === 0 ? 2500 : 7000);
    await this.#run(500);
    const victim = this.#below(3) === 0 ? this.#anyServer() : at;
    // A crash takes effect at once, while the failure lasts. A clean stop needs the repair.
    const ending = this.#below(2) === 0 ? this.#end(victim) : null;
    this.note("repair");
    failure.repair();
    if (ending !== null) {
      await ending;
      await this.#start(victim);
    }
  }

  /**
   * While the failure lasts, the clients of all servers must be served quickly, and the leaders
   * must settle.
   */
  async lastingPartialFailure(): Promise<void> {
    const cluster = this.#cluster;
    // A server that was removed from the cluster has stopped its JetStream.
    const servers = cluster.alive.filter((at) => cluster.server(at)?.jetStream.engine);
    await this.untilHealthy(servers);
    const victim = await this.#likelyLeader();
    if (this.#below(2) === 0) {
      const placement = { preferred: names[victim] };
      await this.#administer(victim, "$JS.API.META.LEADER.STEPDOWN", { placement });
    }
    const onFailure = (failure: PartialFailure): void => this.#onPartialFailure(failure);
    const { repair } = await failLastingly(cluster, { servers, victim, onFailure });
    await this.#run(500);
    this.note("repair");
    repair();
  }

  #onPartialFailure({ description, isPartition }: PartialFailure): void {
    this.note(description);
    this.#load.mayDelayMessages ||= isPartition;
    this.#load.burst(2000);
  }

  // --- disks

  async damage(): Promise<void> {
    await this.#end(this.#badDisk);
    this.#damageFile();
    await this.#start(this.#badDisk);
  }

  /** The Raft log is compacted first, so that replaying it cannot repeat the removals. */
  async damagedRemovals(): Promise<void> {
    await this.idle();
    // Damage after the last sync marker would pass for a torn write. The next write adds a marker.
    await this.#run(600);
    await this.#end(this.#badDisk);
    const { disk } = this.#cluster.machine(this.#badDisk);
    this.note(`${this.#badDisk}: ${damageRemovals(disk)}`);
    await this.#start(this.#badDisk);
    this.#load.burst(2500);
    await this.#cluster.pause(2500);
  }

  /** One replica lags, another is damaged, and the only complete one may be down for a while. */
  async damageWhileLagging(): Promise<void> {
    const others = this.#shuffled(initialMembers.filter((at) => at !== this.#badDisk));
    const [lagging = 0, intact = 0] = others;
    await this.#fallBehind(lagging);
    await this.#end(this.#badDisk);
    this.#damageFile();
    if (this.#below(4) === 0) {
      await this.#startAll([this.#badDisk, lagging]);
      return;
    }
    await this.#end(intact);
    await this.#startAll([this.#badDisk, lagging]);
    await this.#pause(4000);
    await this.#start(intact);
  }

  /** The operator follows the manual: frees disk space, then restarts the server. */
  async fullDisk(): Promise<void> {
    const at = await this.#likelyLeader();
    const machine = this.#cluster.machine(at);
    const { capacity } = machine.disk;
    if (this.#below(2) === 0) {
      this.note(`disk of ${at} fills up`);
      machine.disk.capacity = capacity - machine.disk.space().free + this.#below(3000);
    } else {
      // On a real disk, other files still have free space in their last block.
      this.note(`disk of ${at} has no room for messages`);
      machine.disk.fault = (action, path) =>
        action === "write" && path.includes("/messages/") ? "ENOSPC" : null;
    }
    await this.#run(1500);
    await this.#pause(3000);
    this.#cluster.kill(at);
    machine.disk.capacity = capacity;
    await this.#start(at);
  }

  /**
   * One server loses its disk, possibly again while it rejoins. Another server may crash meanwhile.
   */
  async wipe(): Promise<void> {
    const at = this.#badDisk;
    for (let left = 1 + this.#below(3); left > 0; left--) {
      this.#wipe(at);
      await this.#pause(this.#below(2) === 0 ? 400 : 2500);
    }
    if (this.#below(3) === 0) {
      await this.crash();
    }
  }

  /**
   * Replaces every disk in turn, and waits only for the health check of the server that was
   * replaced last.
   */
  async rollingWipe(): Promise<void> {
    for (const at of this.#shuffled(initialMembers)) {
      this.#wipe(at);
      this.#load.burst(200);
      await this.untilHealthy([at]);
    }
  }

  // --- membership

  /** The stream is deleted and created again while its leader is cut off. */
  async recreate(): Promise<void> {
    const at = await this.#leader();
    this.note(`isolate ${at}, then delete the stream and create it again`);
    this.#cluster.cutOff(at);
    await this.#cluster.pause(2500);
    const recreated = this.#workload.recreate?.((at + 1) % this.#load.size);
    await Promise.race([recreated, this.#cluster.pause(aloneMillis)]);
    await this.#heal();
    await recreated;
  }

  async scale(): Promise<void> {
    const replicas = 1 + this.#below(3);
    const origins = this.#unreplicatedMemoryHosts();
    this.#isScaledToOne = replicas === 1;
    await this.#update({ num_replicas: replicas });
    await this.#interrupt(origins);
  }

  async move(): Promise<void> {
    this.note("move the stream");
    await this.#administer(this.#anyServer(), `$JS.API.ACCOUNT.STREAM.MOVE.$G.${this.#stream}`, {});
    await this.#interrupt();
  }

  async evacuate(): Promise<void> {
    const at = this.#anyServer();
    this.note(`evacuate ${at}`);
    await this.#administer((at + 1) % 3, "$JS.API.SERVER.EVACUATE", { peer: names[at] });
    await this.#interrupt();
  }

  async removeServer(): Promise<void> {
    const at = this.#anyServer();
    this.note(`kill and remove ${at}`);
    this.#cluster.kill(at);
    await this.#pause(4000);
    await this.#administer((at + 1) % 3, "$JS.API.SERVER.REMOVE", { peer: names[at] });
    await this.#pause(4000);
    await this.#start(at);
  }

  // --- two clusters

  async migrate(): Promise<void> {
    const cluster = this.#below(2) === 0 ? "east" : "west";
    await this.#update({ num_replicas: 2, placement: { cluster } });
    await this.#interrupt();
  }

  async splitClusters(): Promise<void> {
    this.note("cut off cluster west");
    this.#cluster.cutOffCluster("west");
    await this.#heal();
  }

  // --- steps

  get #stream(): string {
    return this.#workload.config.name;
  }

  #below(bound: number): number {
    return this.#cluster.simulation.random.below(bound);
  }

  #anyServer(): number {
    return this.#below(this.#load.size);
  }

  #shuffled(servers: readonly number[]): readonly number[] {
    const left = [...servers];
    return servers.flatMap(() => left.splice(this.#below(left.length), 1));
  }

  #pause(maxMillis: number): Promise<void> {
    return this.#cluster.pause(this.#below(maxMillis));
  }

  /** Lets the clients work for a while. They are still active when this resolves. */
  #run(maxMillis: number): Promise<void> {
    const millis = this.#below(maxMillis);
    this.#load.burst(millis + 100);
    return this.#cluster.pause(millis);
  }

  async #end(at: number): Promise<void> {
    const way = this.#cluster.simulation.random.pick(this.endings);
    this.note(`${way} ${at}`);
    if (way === "power") {
      const stream = localReplicas(this.#cluster, this.#stream).get(at);
      if (stream?.isReplicated === false) {
        const millis = this.#cluster.simulation.time.monotonicMillis();
        const { lastSequence } = stream.store.state;
        this.#load.unreplicatedPowerCuts.push({ millis, lastSequence });
      }
      this.#cluster.losePower(at);
      return;
    }
    if (way === "stop") {
      await this.#cluster.stop(at);
    }
    this.#cluster.kill(at);
  }

  async #start(at: number): Promise<void> {
    this.note(`start ${at}`);
    this.#cluster.start(at);
    await this.#run(300);
  }

  async #startAll(servers: readonly number[]): Promise<void> {
    for (const at of this.#shuffled(servers)) {
      await this.#pause(700);
      this.note(`start ${at}`);
      this.#cluster.start(at);
    }
    await this.#pause(1500);
    await this.#run(500);
  }

  async #heal(): Promise<void> {
    this.#load.mayDelayMessages = true;
    await this.#pause(3000);
    await this.#run(800);
    await this.#pause(3000);
    this.note("heal the network");
    this.#cluster.simulation.network.healAll();
    await this.#run(300);
  }

  /**
   * Takes a server down while the others continue, often until it can only catch up from a
   * snapshot.
   */
  async #fallBehind(at: number): Promise<void> {
    await this.#end(at);
    await this.#cluster.pause(2500);
    await this.#run(1000);
    const distance = this.#cluster.simulation.random.pick(["near", "near", "idle", "idle", "far"]);
    if (distance === "far") {
      this.note("publish more than the log keeps");
      await this.#workload.fill?.();
      await this.#cluster.pause(2500);
    } else if (distance === "idle") {
      await this.#cluster.pause(trimMillis);
      // A leader keeps its log for the missing follower, but its successor has trimmed its own.
      await this.stepdown();
      await this.#cluster.pause(500);
    }
  }

  async #likelyLeader(): Promise<number> {
    return this.#below(3) === 0 ? this.#anyServer() : await this.#leader();
  }

  /** The stream's leader, or any server if there is none. */
  async #leader(): Promise<number> {
    const reply = await this.#load.anyClient().request(`$JS.API.STREAM.INFO.${this.#stream}`);
    const at = this.#cluster.at(/"leader":\s*"(\w+)"/.exec(reply?.body ?? "")?.[1] ?? "");
    return at < 0 ? this.#anyServer() : at;
  }

  #lastSequence(at: number): number {
    return localReplicas(this.#cluster, this.#stream).get(at)?.store.state.lastSequence ?? 0;
  }

  #damageFile(): void {
    const { disk } = this.#cluster.machine(this.#badDisk);
    this.note(`${this.#badDisk}: ${damageFile(disk, this.#cluster.simulation.random)}`);
  }

  #wipe(at: number): void {
    this.note(`wipe and start ${at}`);
    this.#cluster.wipe(at);
    this.#cluster.start(at);
  }

  /** Often crashes a server in the middle of a membership change. */
  async #interrupt(spared: readonly number[] = []): Promise<void> {
    if (this.#below(2) === 0) {
      await this.#pause(this.#below(2) === 0 ? 150 : 1500);
      const at = this.#anyServer();
      if (![...spared, ...this.#unreplicatedMemoryHosts()].includes(at)) {
        await this.crash(at);
      }
    }
  }

  /** A memory stream with one replica is empty after its server restarts, by design. */
  #unreplicatedMemoryHosts(): readonly number[] {
    return this.#isScaledToOne && this.#load.streamSettings.storage === "memory"
      ? [...localReplicas(this.#cluster, this.#stream).keys()]
      : [];
  }

  async #update(change: object): Promise<void> {
    this.note(`update ${JSON.stringify(change)}`);
    const config = JSON.stringify({ ...this.#workload.config, ...change });
    await this.#load.anyClient().request(`$JS.API.STREAM.UPDATE.${this.#stream}`, config);
  }

  /** Sends a request in the system account, and returns the body of the response. */
  async #administer(at: number, subject: string, request: object): Promise<string | null> {
    const client = this.#cluster.administrator(at);
    client.reconnectMillis = 1000;
    for (let tries = 0; tries < 12 && !client.isConnected; tries++) {
      await this.#cluster.pause(100);
    }
    const reply = await client.request(subject, JSON.stringify(request));
    return reply?.body ?? null;
  }

  /** Returns "" for a healthy server. */
  async #healthProblem(at: number): Promise<string> {
    const subject = `$SYS.REQ.SERVER.${this.#cluster.server(at)?.id}.HEALTHZ`;
    const body = (await this.#administer(at, subject, {})) || "no response";
    return /"status":\s*"ok"/.test(body) ? "" : body.slice(Math.max(0, body.indexOf('"data"')));
  }
}
