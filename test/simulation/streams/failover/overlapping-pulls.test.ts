// Runs workers that overlap their pull requests on one inbox, and move between servers, through
// random changes of leader. Each worker must get all that it has requested, as messages or in
// statuses. It never repeats a request.

import { expect, test } from "bun:test";
import { required } from "../../../../src/base/assert.ts";
import { seeds } from "../../../support/seeds.ts";
import { isStatus, type Received, type SimulatedClient } from "../../host/simulated-client.ts";
import { clientsAt, leaderOf, prepare } from "../support/maintained-stream.ts";
import { untilHealthy } from "../support/server-health.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

type Address = SimulatedClient["server"];

/** Longer than any message is under way. A connection that ends loses those, with any server. */
const quietMillis = 120;

class Worker {
  readonly client: SimulatedClient;
  readonly countsBytes: boolean;
  /** In messages or in bytes. */
  readonly batch: number;
  /** What it has requested and not yet received. It is negative if it has got too much. */
  owed = 0;
  /** It has come back to a server whose tally has missed deliveries, so it may get too much. */
  hasReturned = false;
  readonly #visited: Set<Address> = new Set();

  constructor(client: SimulatedClient, countsBytes: boolean, batch: number) {
    this.client = client;
    this.countsBytes = countsBytes;
    this.batch = countsBytes ? 150 * batch : batch;
    client.subscribe(this.#inbox, (message) => this.#receive(message));
  }

  get #inbox(): string {
    return `_INBOX.jobs.${this.client.name}`;
  }

  /** Chooses its next server, if possible a new one. */
  choose(addresses: readonly Address[]): Address {
    this.#visited.add(this.client.server);
    const fresh = addresses.find((one) => !this.#visited.has(one));
    const next = fresh ?? addresses.find((one) => one === this.client.server) ?? addresses[0];
    this.hasReturned ||= fresh === undefined && next !== this.client.server;
    return required(next, "a server is up");
  }

  pull(): void {
    const { batch, client } = this;
    if (client.isConnected && this.owed <= 2 * batch) {
      const options = this.countsBytes ? { batch: 1e6, max_bytes: batch } : { batch };
      this.owed += batch;
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", JSON.stringify(options), this.#inbox);
    }
  }

  #receive(message: Received): void {
    const { subject, reply, headers, body } = message;
    if (isStatus(message)) {
      const pattern = this.countsBytes ? /Pending-Bytes: (\d+)/ : /Pending-Messages: (\d+)/;
      this.owed -= Number(pattern.exec(headers)?.[1]);
    } else {
      this.owed -= this.countsBytes ? subject.length + reply.length + body.length : 1;
      this.client.publish(reply, "+ACK");
    }
  }
}

class OverlapRun {
  readonly cluster: StreamCluster;
  readonly addresses: readonly Address[];
  readonly workers: readonly Worker[];
  /** The index of the server of the client that publishes. */
  publisher = 0;

  constructor(cluster: StreamCluster, entries: readonly number[]) {
    const { random } = cluster.simulation;
    this.cluster = cluster;
    this.addresses = entries.map((at) => cluster.roamingClient(at).server);
    this.workers = entries.map(
      (at) => new Worker(cluster.roamingClient(at), random.below(3) === 0, random.pick([1, 2, 5])),
    );
  }

  /** Undefined if the workers do not use this server. */
  addressOf(at: number): Address | undefined {
    return this.addresses.find(({ host }) => host === this.cluster.client(at).server.host);
  }

  /** There are fewer jobs than requested, so the requests overlap. */
  async work(millis: number, hasJobs = true): Promise<void> {
    const { random, time } = this.cluster.simulation;
    for (const end = time.monotonicMillis() + millis; time.monotonicMillis() < end;) {
      random.pick(this.workers).pull();
      if (hasJobs && random.below(3) === 0) {
        this.cluster.client(this.publisher).publish("s.job", "job");
      }
      await this.cluster.pause(random.pick([3, 20, 90]));
    }
  }

  /** Moves these workers to servers other than the one with this address. */
  async move(workers: readonly Worker[], avoided?: Address): Promise<void> {
    await this.cluster.pause(quietMillis);
    for (const worker of workers) {
      worker.client.moveTo(worker.choose(this.addresses.filter((one) => one !== avoided)));
    }
    await this.cluster.pause(2 * quietMillis);
  }

  /**
   * Returns what each worker is still owed when there are more than enough jobs. An excess does not
   * count after a return, or with `max_bytes`.
   */
  async finish(): Promise<readonly number[]> {
    for (let left = 300; left > 0; left--) {
      this.cluster.client(this.publisher).publish("s.job", "job");
    }
    await this.cluster.pause(4000);
    return this.workers.map(({ owed, hasReturned, countsBytes }) =>
      hasReturned || countsBytes ? Math.max(0, owed) : owed,
    );
  }
}

type Event = (run: OverlapRun, leader: number) => Promise<void>;

async function freeze(run: OverlapRun, leader: number): Promise<void> {
  const { cluster, workers } = run;
  const { random } = cluster.simulation;
  await cluster.pause(quietMillis);
  cluster.machine(leader).freeze("running");
  await run.work(random.pick([10, 300]), false);
  await run.move(
    workers.filter(() => random.below(2) === 0),
    run.addressOf(leader),
  );
  await run.work(random.pick([300, 1100, 1700, 2500, 4000]), false);
}

const events: Record<string, Event> = {
  "step-downs": async (run) => {
    await run.cluster.ask(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", succeeded);
    await run.work(1000);
  },
  crashes: async (run, leader) => {
    const { cluster, workers } = run;
    const server = run.addressOf(leader);
    const others = run.addresses.filter((one) => one !== server);
    for (const worker of workers.filter(({ client }) => client.server === server)) {
      worker.client.server = worker.choose(others);
      await cluster.pause(quietMillis);
    }
    cluster.kill(leader);
    await cluster.pause(quietMillis);
    await run.work(2000);
    cluster.start(leader);
  },
  freezes: async (run, leader) => {
    await freeze(run, leader);
    run.cluster.machine(leader).thaw();
  },
  "freezes that end in crashes": async (run, leader) => {
    await freeze(run, leader);
    run.cluster.kill(leader);
    await run.work(2000);
    run.cluster.start(leader);
  },
};

/**
 * A calm run has no failure soon after a move or a delivery. In a far one, the workers are in
 * another cluster.
 */
async function play(
  seed: number,
  names: readonly string[],
  kind: "calm" | "busy" | "far",
): Promise<readonly number[]> {
  const [isCalm, isFar] = [kind === "calm", kind === "far"];
  const regions = isFar ? ["C", "C", "C", "D", "D"] : ["C", "C", "C"];
  const cluster = new StreamCluster(seed, [...regions.keys()], {}, regions);
  const { random } = cluster.simulation;
  let owed: readonly number[] = [];
  await cluster.play(async () => {
    clientsAt(cluster, cluster.alive);
    cluster.delayAll(random.pick([0, 1]));
    await prepare(cluster, {}, { ack_wait: 600e9, max_ack_pending: -1 });
    const run = new OverlapRun(cluster, isFar ? [3, 4] : [0, 1, 2]);
    // For four seconds after a subscription, a gateway sends its replies to the same server.
    const minMillis = isFar ? 4500 : 0;
    for (const name of names) {
      await run.work(minMillis + 300 + random.below(2000));
      await run.move(run.workers.filter(() => random.below(2) === 0));
      const leader = await leaderOf(cluster);
      run.publisher = (leader + 1) % 3;
      await run.work(minMillis + (isCalm ? 5000 : random.pick([50, 1000, 3000])));
      // These jobs make the workers pull during the event.
      for (let left = 4; left > 0; left--) {
        cluster.client(run.publisher).publish("s.job", "job");
      }
      // The followers' copies of an absent client's requests are up to a second old.
      await cluster.pause(isCalm ? 1200 : 0);
      await events[name]?.(run, leader);
      await untilHealthy(cluster);
      await cluster.pause(2000);
    }
    owed = await run.finish();
  });
  return owed;
}

const stories = [
  ["crashes", "crashes"],
  ["freezes", "freezes"],
  ["step-downs", "crashes"],
  ["step-downs", "freezes"],
] as const;
const cases = stories.flatMap((story) => seeds(3).map((seed) => [story, seed] as const));

test.each(cases)(
  "calm workers get exactly what they have requested through %j: seed %d",
  async (story, seed) => {
    expect(await play(seed, story, "calm")).toEqual([0, 0, 0]);
  },
  120_000,
);

// If neither the copies nor the tallies are sure to be exact, the next leader serves the larger
// amount.
test.each(
  (["busy", "far"] as const).flatMap((kind) => cases.map((one) => [kind, ...one] as const)),
)(
  "%s workers get at least what they have requested through %j: seed %d",
  async (kind, story, seed) => {
    expect(Math.max(...(await play(seed, story, kind)))).toBeLessThanOrEqual(0);
  },
  120_000,
);

// A worker on the frozen server would lose its new requests with its connection.
test.each(seeds(4))(
  "far workers get at least what they have requested if a frozen leader crashes: seed %d",
  async (seed) => {
    const story = ["freezes that end in crashes", "freezes that end in crashes"];
    expect(Math.max(...(await play(seed, story, "far")))).toBeLessThanOrEqual(0);
  },
  120_000,
);
