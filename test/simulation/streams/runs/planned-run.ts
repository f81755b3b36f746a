// One simulated run in which an operator works on a healthy cluster. Applications that never retry
// must see no error, no repeat and no pause of a second. In some runs, the cluster first routes
// around a partial failure, and leaders step down while a disk is still bad.

import { type DrawnLine, lineOfSeed } from "../../host/drawn-line.ts";
import { hasLastingFailure } from "../../host/partial-failure.ts";
import { Application } from "../support/application.ts";
import { failLastingly } from "../support/lasting-failure.ts";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { Conversations } from "./conversations.ts";

export const plannedEvents = [
  "stepDown",
  "metaStepDown",
  "restart",
  "lameDuck",
  "scale",
  "move",
] as const;
type PlannedEvent = (typeof plannedEvents)[number];

const eventsPerRun = 2;
/**
 * The server that is restarted. Its applications end before it stops, because simulated clients do
 * not move.
 */
const restarted = 0;
const spare = 3;
const ackWaitMillis = 2000;
/** A handover takes several round trips, and must stay below the limit on pauses. */
const maxRoundTripMillis = 30;
/** The applications alone saturate 2 Mbit/s if the distant server leads. */
const minBitsPerSecond = 5e6;

interface Replica {
  readonly name: string;
  readonly current: boolean;
  readonly pending?: boolean;
  readonly offline?: boolean;
}

interface Placement {
  readonly leader?: string;
  readonly replicas?: readonly Replica[];
}

export class PlannedRun {
  readonly history: string[] = [];
  readonly #cluster: StreamCluster;
  readonly #events: readonly PlannedEvent[];
  readonly #config: object;
  readonly #hasLastingFailure: boolean;
  readonly #line: DrawnLine | null;
  readonly #conversations: Conversations[] = [];

  constructor(seed: number, events?: readonly PlannedEvent[]) {
    this.#cluster = new StreamCluster(seed);
    const { random } = this.#cluster.simulation;
    this.#events = events ?? Array.from({ length: eventsPerRun }, () => random.pick(plannedEvents));
    this.#hasLastingFailure = events === undefined && hasLastingFailure(seed);
    const drawn = {
      storage: random.pick(["file", "file", "memory"]),
      metadata: random.pick([{}, {}, { "midge.reads": "linearizable" }]),
    };
    const features = { allow_direct: true, allow_atomic: true, allow_batched: true };
    this.#config = { name: "S", subjects: ["s.*", "b.*"], num_replicas: 3, ...features, ...drawn };
    const line = lineOfSeed(seed, spare);
    const roundTripMillis = Math.min(line?.roundTripMillis ?? 0, maxRoundTripMillis);
    const bitsPerSecond = Math.max(line?.bitsPerSecond ?? 0, minBitsPerSecond);
    this.#line = line && { ...line, roundTripMillis, bitsPerSecond };
    this.#note(`planned, seed ${seed}: ${JSON.stringify({ ...drawn, line: this.#line })}`);
  }

  run(): Promise<void> {
    const cluster = this.#cluster;
    return cluster.play(async () => {
      await this.#prepare();
      const repairDisk = this.#hasLastingFailure ? await this.#failPartially() : null;
      const clients = [1, cluster.alive.at(-1) ?? 0].map((at) => cluster.client(at));
      await cluster.pause(100);
      const applications = clients.map((client) => new Application(cluster, client));
      const conversations = this.#conversations;
      conversations.push(new Conversations(cluster, cluster.simulation.random.pick(clients), 0));
      if (repairDisk !== null) {
        await this.stepDown();
        await this.metaStepDown();
        this.#note("repair");
        repairDisk();
        await untilHealthy(cluster);
      }
      for (const event of this.#events) {
        await cluster.pause(100 + cluster.simulation.random.below(400));
        this.#note(event);
        await this[event]();
      }
      await cluster.pause(300);
      await Promise.all([...applications, ...conversations].map((one) => one.stop()));
      // A lost acknowledgement shows when its job comes again.
      await cluster.pause(ackWaitMillis + 500);
      await this.#checkConvergence();
      const complaints = complaintsOf(applications, conversations, await this.#storedBodies());
      if (complaints.length > 0) {
        throw new Error([...new Set(complaints)].slice(0, 8).join("\n"));
      }
    });
  }

  async #prepare(): Promise<void> {
    const cluster = this.#cluster;
    await this.#ask("STREAM.CREATE.S", this.#config);
    await cluster.ask(1, "s.fixed", "fixed", succeeded);
    const config = {
      durable_name: "w",
      filter_subject: "s.*",
      ack_policy: "explicit",
      ack_wait: ackWaitMillis * 1e6,
      deliver_policy: "new",
    };
    await this.#ask("CONSUMER.CREATE.S.w", { stream_name: "S", config });
    if (this.#events.includes("move")) {
      this.#cluster.start(spare);
    }
    await untilHealthy(cluster);
    await cluster.pause(1500);
    cluster.delayAll(cluster.simulation.random.pick([1, 1, 5]));
    if (this.#line !== null) {
      cluster.moveAway(this.#line.distant, this.#line);
    }
  }

  /**
   * Returns the repair of a bad disk. A partition is repaired here, because it leaves only one
   * server that can serve all clients.
   */
  async #failPartially(): Promise<(() => void) | null> {
    const cluster = this.#cluster;
    const { isPartition, repair } = await failLastingly(cluster, {
      servers: cluster.alive,
      victim: cluster.at((await this.#placement()).leader ?? ""),
      onFailure: ({ description }) => this.#note(description),
    });
    if (!isPartition) {
      return repair;
    }
    repair();
    await cluster.pause(3000);
    return null;
  }

  // --- events

  async stepDown(): Promise<void> {
    await this.#ask("STREAM.LEADER.STEPDOWN.S", "");
    await this.#cluster.pause(300);
  }

  async metaStepDown(): Promise<void> {
    await this.#administer("META.LEADER.STEPDOWN", {});
    await this.#cluster.pause(300);
  }

  async restart(): Promise<void> {
    const cluster = this.#cluster;
    await this.#leadAtRestarted();
    await this.#stopAndStart();
    await untilHealthy(cluster);
  }

  async lameDuck(): Promise<void> {
    const cluster = this.#cluster;
    await this.#leadAtRestarted();
    const guest = new Conversations(cluster, cluster.client(restarted), this.#conversations.length);
    this.#conversations.push(guest);
    await cluster.pause(cluster.simulation.random.below(200));
    cluster.server(restarted)?.lameDuck();
    await cluster.pause(700);
    await guest.stop();
    await this.#stopAndStart();
    await untilHealthy(cluster);
  }

  async scale(): Promise<void> {
    for (const replicas of [this.#cluster.simulation.random.pick([1, 1, 2]), 3]) {
      this.#note(`${replicas} replicas`);
      await this.#ask("STREAM.UPDATE.S", { ...this.#config, num_replicas: replicas });
      await this.#untilPlaced(replicas, "");
      await this.#cluster.pause(this.#cluster.simulation.random.below(2500));
    }
  }

  async move(): Promise<void> {
    const { leader = "" } = await this.#placement();
    await this.#administer("ACCOUNT.STREAM.MOVE.$G.S", { server: leader });
    await this.#untilPlaced(3, leader);
  }

  // --- the operator's tools

  #note(text: string): void {
    this.history.push(`${Math.round(this.#cluster.simulation.time.monotonicMillis())} ms: ${text}`);
  }

  #ask(api: string, body: object | string): Promise<string> {
    return this.#cluster.ask(1, `$JS.API.${api}`, body, succeeded);
  }

  #administer(api: string, body: object): Promise<string> {
    return this.#cluster.ask(this.#cluster.administrator(1), `$JS.API.${api}`, body, succeeded);
  }

  async #placement(): Promise<Placement> {
    return JSON.parse(await this.#ask("STREAM.INFO.S", "")).cluster;
  }

  /** The requests are refused if the server leads already, or has no replica. */
  async #leadAtRestarted(): Promise<void> {
    const cluster = this.#cluster;
    const preferred = cluster.options(restarted).serverName;
    const body = JSON.stringify({ placement: { preferred } });
    await cluster.client(1).request("$JS.API.STREAM.LEADER.STEPDOWN.S", body);
    await cluster.administrator(1).request("$JS.API.META.LEADER.STEPDOWN", body);
    await cluster.pause(cluster.simulation.random.below(400));
  }

  async #stopAndStart(): Promise<void> {
    this.#note("stop");
    await this.#cluster.stop(restarted);
    this.#note("stopped");
    this.#cluster.kill(restarted);
    await this.#cluster.pause(1200);
    this.#cluster.start(restarted);
  }

  async #untilPlaced(count: number, avoided: string): Promise<void> {
    let storedBefore = Number.POSITIVE_INFINITY;
    for (let polls = 0; polls < 200; polls++) {
      const { leader = avoided, replicas = [] } = await this.#placement();
      const areFit = replicas.every(
        (one) => this.#keepsUp(one, storedBefore) && one.name !== avoided,
      );
      if (leader !== avoided && replicas.length === count - 1 && areFit) {
        return;
      }
      storedBefore = this.#lastSequenceAt(leader) ?? Number.POSITIVE_INFINITY;
      await this.#cluster.pause(100);
    }
    throw new Error("the replicas do not follow the assignment");
  }

  /**
   * As in nats-server, "current" means no lag, which a replica of a busy stream never reaches if it
   * is farther away than the quorum. Such a replica must have stored all that the leader had at the
   * previous poll.
   */
  #keepsUp({ name, current, pending, offline }: Replica, sequence: number): boolean {
    const hasFollowed = this.#line !== null && (this.#lastSequenceAt(name) ?? 0) >= sequence;
    return current || (hasFollowed && !pending && !offline);
  }

  #lastSequenceAt(server: string): number | undefined {
    return localReplicas(this.#cluster, "S").get(this.#cluster.at(server))?.store.state
      .lastSequence;
  }

  async #checkConvergence(): Promise<void> {
    await untilReplicasAgree(this.#cluster, "S");
    if ((await this.#placement()).replicas?.some(({ current }) => !current)) {
      // The deletion of an inactive watch may be in flight.
      await this.#cluster.pause(100);
    }
    const { replicas = [] } = await this.#placement();
    if (replicas.filter(({ current }) => current).length !== 2) {
      throw new Error(`an idle stream lacks two current followers: ${JSON.stringify(replicas)}`);
    }
  }

  async #storedBodies(): Promise<readonly string[]> {
    const bodies: string[] = [];
    this.#cluster.client(1).subscribe("stored", ({ body }) => bodies.push(body));
    const config = { deliver_subject: "stored", ack_policy: "none" };
    await this.#ask("CONSUMER.CREATE.S", { stream_name: "S", config });
    await this.#cluster.pause(1000);
    return bodies;
  }
}

function complaintsOf(
  applications: readonly Application[],
  conversations: readonly Conversations[],
  stored: readonly string[],
): readonly string[] {
  const compare = (what: string, found: readonly string[], wanted: readonly string[]): string[] => {
    const at = [...wanted, undefined].findIndex((body, index) => body !== found[index]);
    return at < 0 ? [] : [`${what} has "${found[at]}" in place of "${wanted[at]}"`];
  };
  const storedOf = (published: readonly string[]): string[] => {
    const own = new Set(published);
    return stored.filter((body) => own.has(body));
  };
  return [
    ...conversations.flatMap(({ complaints, published }) => [
      ...complaints,
      ...compare("the stream", storedOf(published).sort(), published.toSorted()),
    ]),
    ...applications.flatMap(({ errors, pauses, published }) => [
      ...errors,
      ...pauses.slice(0, 1).map((pause) => `pause: ${JSON.stringify(pause)}`),
      ...compare("the stream", storedOf(published), published),
    ]),
    ...compare(
      "the list of jobs",
      applications.flatMap(({ jobs }) => jobs).sort(),
      applications.flatMap(({ published }) => published).sort(),
    ),
  ];
}
