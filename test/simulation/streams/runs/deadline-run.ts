// Runs one seed of clients that replace, cancel, renew and acknowledge within one commit time of a
// deadline, while disks are slow or stalled and leaders change. `deadline-races.ts` has the clients
// and their checks.

import type { Received } from "../../host/simulated-client.ts";
import type { SimulatedRandom } from "../../host/simulated-random.ts";
import type { SeededRun } from "../../run-seeds.ts";
import {
  localReplicas,
  messagesOf,
  type StoredMessage,
  untilReplicasAgree,
} from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { success } from "../support/workload.ts";
import {
  type Check,
  deadlineSeconds,
  type Outcome,
  type Racer,
  racedStreams,
  races,
} from "./deadline-races.ts";

const layouts = ["three replicas", "standalone", "three replicas", "one replica"] as const;
const faults = ["slow disks", "stalled disks", "step-downs", "crash", "none"] as const;
type Fault = (typeof faults)[number];

const racersPerRace = 3;
/** The races begin within this time, so their deadlines are spread over it too. */
const spreadMillis = 800;
/**
 * Long enough for a stall, and then for a postponed schedule and two firings of a repeating one.
 */
const settleMillis = 22_000;
const replyMillis = 15_000;

export class DeadlineRun implements SeededRun {
  readonly history: string[] = [];
  readonly #cluster: StreamCluster;
  readonly #random: SimulatedRandom;
  readonly #servers: readonly number[];
  readonly #replicas: number;
  readonly #fault: Fault;
  readonly #syncMillis: number;
  readonly #commitMillis: number;

  /** Any 20 consecutive seeds combine every layout with every fault. */
  constructor(seed: number) {
    const layout = layouts[seed % layouts.length];
    const isStandalone = layout === "standalone";
    this.#cluster = isStandalone ? StreamCluster.standalone(seed) : new StreamCluster(seed);
    this.#random = this.#cluster.simulation.random;
    this.#servers = this.#cluster.alive;
    this.#replicas = layout === "three replicas" ? 3 : 1;
    this.#fault = faults[seed % faults.length] ?? "none";
    const isSlow = this.#fault === "slow disks" || this.#random.isOne(3);
    this.#syncMillis = isSlow ? this.#random.pick([20, 60, 200]) : 0;
    const delayMillis = isStandalone ? 0 : this.#random.pick([1, 3, 15]);
    this.#cluster.delayAll(delayMillis);
    this.#commitMillis = this.#syncMillis + 2 * delayMillis + 10;
    this.history.push(`${layout}, ${this.#fault}, commits of ${this.#commitMillis} ms`);
  }

  run(): Promise<void> {
    return this.#cluster.play(async () => {
      await this.#createStreams();
      const racing = Object.entries(races).flatMap(([name, race]) =>
        Array.from({ length: racersPerRace }, async (_, index) => {
          const id = `${name}-${index}`;
          await this.#cluster.pause(this.#random.below(spreadMillis));
          return [id, await race(this.#racer(id))] as const;
        }),
      );
      const [checks] = await Promise.all([Promise.all(racing), this.#disturb()]);
      await this.#cluster.pause(settleMillis);
      judge(checks, await this.#outcome());
    });
  }

  async #createStreams(): Promise<void> {
    for (const stream of racedStreams) {
      await this.#call(`STREAM.CREATE.${stream.name}`, { ...stream, num_replicas: this.#replicas });
    }
    await untilHealthy(this.#cluster);
  }

  async #call(request: string, body: object | string = ""): Promise<string> {
    return await this.#cluster.ask(0, `$JS.API.${request}`, body, success);
  }

  #racer(id: string): Racer {
    const cluster = this.#cluster;
    const client = cluster.client(this.#random.pick(this.#servers));
    const now = (): number => cluster.simulation.time.wallMillis();
    const send = async (subject: string, body: string | object, headers = "") => {
      const text = typeof body === "string" ? body : JSON.stringify(body);
      if (!subject.includes(".MSG.NEXT.")) {
        return await client.request(subject, text, headers, replyMillis);
      }
      const pulled: Received[] = [];
      await client.pull(subject, text, (message) => pulled.push(message) > 0);
      return pulled[0] ?? null;
    };
    return {
      id,
      now,
      keepsLeader: this.#fault === "none",
      prepare: async (subject, body, headers) => {
        const reply = await send(subject, body, headers);
        if (reply === null || success(reply) === null) {
          throw new Error(`${id} cannot begin: ${reply?.headers}${reply?.body}`);
        }
        return reply;
      },
      request: async (subject, body, headers) => {
        const reply = await send(subject, body, headers);
        this.history.push(
          `${id}: ${reply ? reply.headers + reply.body.slice(0, 150) : "no reply"}`,
        );
        return reply;
      },
      near: (deadlineMillis) => {
        const offset = this.#random.below(2 * this.#commitMillis) - this.#commitMillis;
        return cluster.pause(Math.max(0, deadlineMillis + offset - now()));
      },
    };
  }

  async #disturb(): Promise<void> {
    const cluster = this.#cluster;
    const { time } = cluster.simulation;
    const atMillis =
      time.monotonicMillis() + deadlineSeconds * 1000 + this.#random.below(spreadMillis);
    await cluster.pause(spreadMillis + 1000);
    // A message's TTL is at least that of the markers, which must last until the end.
    const [, keys] = racedStreams;
    const lasting = { ...keys, num_replicas: this.#replicas, subject_delete_marker_ttl: 3600e9 };
    await this.#call("STREAM.UPDATE.KEYS", lasting);
    const { name } = this.#random.pick(racedStreams);
    const info = JSON.parse(await this.#call(`STREAM.INFO.${name}`));
    const leader = Math.max(0, cluster.at(info.cluster?.leader));
    for (const at of this.#servers) {
      cluster.machine(at).disk.extraSyncMillis = this.#syncMillis;
    }
    await cluster.pause(Math.max(0, atMillis - time.monotonicMillis()));
    this.history.push(`the fault begins; server ${leader} leads ${name}`);
    await this.#inject(leader);
    await cluster.pause(2 * spreadMillis);
    for (const at of this.#servers) {
      cluster.machine(at).disk.resume();
    }
  }

  async #inject(leader: number): Promise<void> {
    const cluster = this.#cluster;
    if (this.#fault === "stalled disks") {
      const spared = this.#random.pick([-1, -1, leader]);
      for (const at of this.#servers.filter((one) => one !== spared)) {
        cluster.machine(at).disk.hang();
      }
      await cluster.pause(this.#random.pick([1000, 5000, 11_000]));
    } else if (this.#fault === "step-downs" && this.#replicas > 1) {
      for (const { name } of racedStreams) {
        cluster.client(0).publish(`$JS.API.STREAM.LEADER.STEPDOWN.${name}`, "", "ignored");
      }
    } else if (this.#fault === "step-downs" || this.#fault === "crash") {
      await this.#end(leader);
      await cluster.pause(this.#random.pick([100, 3000]));
      cluster.start(leader);
    }
  }

  /** A stream with one replica changes its leader by a restart. */
  async #end(at: number): Promise<void> {
    if (this.#fault === "step-downs") {
      await this.#cluster.stop(at);
    } else if (this.#random.isOne(2)) {
      this.#cluster.kill(at);
    } else {
      this.#cluster.losePower(at);
    }
  }

  async #outcome(): Promise<Outcome> {
    await untilHealthy(this.#cluster);
    const messages: StoredMessage[] = [];
    for (const { name } of racedStreams) {
      messages.push(...(await this.#messagesOf(name)));
    }
    return {
      messagesOn: (subject) => messages.filter((message) => message.subject === subject),
      consumers: JSON.parse(await this.#call("CONSUMER.NAMES.DEAD")).consumers ?? [],
    };
  }

  async #messagesOf(name: string): Promise<readonly StoredMessage[]> {
    const [stream] = localReplicas(this.#cluster, name).values();
    if (this.#replicas > 1 || stream === undefined) {
      return await untilReplicasAgree(this.#cluster, name);
    }
    return messagesOf(stream);
  }
}

/** Reports all failed races at once. */
function judge(checks: readonly (readonly [string, Check])[], outcome: Outcome): void {
  const failures: string[] = [];
  for (const [id, check] of checks) {
    try {
      check(outcome);
    } catch (failure) {
      failures.push(`${id}: ${String(failure).replaceAll(/\s+/g, " ")}`);
    }
  }
  if (failures.length > 0) {
    throw new Error(failures.join("\n"));
  }
}
