// Sends pull requests with random options through random changes of leader. Each request must be
// served in full or end with one status that has a cause in its own options. Its client never
// repeats it.

import { expect, test } from "bun:test";
import { maxNoWaitMillis } from "../../../../src/jetstream/failover/timing.ts";
import { seeds } from "../../../support/seeds.ts";
import { isStatus, type Received } from "../../host/simulated-client.ts";
import { countRace, indirectHubsOf, isReplacingLink } from "../support/accepted-races.ts";
import { clientsAt, leaderOf, prepare, stream } from "../support/maintained-stream.ts";
import { untilHealthy } from "../support/server-health.ts";
import { succeeded } from "../support/stored-files.ts";
import { type Joint, StreamCluster } from "../support/stream-cluster.ts";

/** A simulated client has reconnected, and its interest has spread, within this time. */
const maxResubscribeMillis = 100;
/**
 * The notice of a leaf server's crash has reached all servers of the hub after two hops of 8 ms.
 */
const maxHubNoticeMillis = 17;
/** After a longer silence, a hub repeats a request that the returning server may pass on too. */
const maxSilenceMillis = 4000;

interface Responses {
  messages: number;
  readonly statuses: { readonly text: string; readonly afterMillis: number }[];
}

interface Pull extends Responses {
  readonly at: number;
  readonly sentMillis: number;
  readonly options: {
    readonly batch: number;
    readonly expires: number;
    readonly max_bytes: number;
    readonly idle_heartbeat: number;
    readonly no_wait: boolean;
  };
  /** What a wildcard subscriber got on the reply subject. */
  readonly overheard: Responses;
  wasWithoutLink: boolean;
}

class PullRun {
  readonly cluster: StreamCluster;
  readonly addresses: readonly object[];
  readonly #pulls: Pull[] = [];
  readonly #disconnections: { readonly at: number; readonly millis: number }[] = [];
  readonly #crashes: { readonly indirectHubs: readonly number[]; readonly millis: number }[] = [];
  readonly #longOutages: { readonly from: number; readonly to: number }[] = [];
  readonly #jobs: string[] = [];
  /** The clients that send requests. Each one that is sent must arrive. */
  senders: readonly number[];
  outageMillis: readonly number[] = [800, 1600, 2400, 3200, 4500];
  #published = 0;
  #hasObserver = false;

  readonly #prefixes: readonly string[];

  constructor(cluster: StreamCluster, prefixes: readonly string[]) {
    this.#prefixes = prefixes;
    this.cluster = cluster;
    this.addresses = cluster.alive.map((at) => cluster.client(at).server);
    this.senders = cluster.alive;
  }

  get #now(): number {
    return this.cluster.simulation.time.monotonicMillis();
  }

  /** There are fewer jobs than requested, so most requests wait, and many are partly served. */
  async trafficDuring(event: Promise<unknown>): Promise<void> {
    const { random } = this.cluster.simulation;
    const outcome = { isOver: false };
    const ended = event.finally(() => Object.assign(outcome, { isOver: true }));
    while (!outcome.isOver) {
      if (this.senders.length > 0) {
        const at = random.pick(this.senders);
        if (random.below(2) === 0) {
          this.#pull(at);
        } else {
          this.#publish(at);
        }
      }
      await this.cluster.pause(random.pick([1, 3, 20, 90]));
    }
    await ended;
  }

  #publish(at: number): void {
    this.cluster.client(at).publish("s.job", `job ${++this.#published}`);
  }

  #pull(at: number): void {
    const { random } = this.cluster.simulation;
    const client = this.cluster.client(at);
    const expires = random.pick([0, 0, 0.4e9, 1.5e9, 60e9]);
    const options = {
      batch: random.pick([1, 1, 2, 9]),
      expires,
      max_bytes: random.pick([0, 0, 0, 250]),
      idle_heartbeat: random.pick([0, expires / 4]),
      no_wait: random.below(6) === 0,
    };
    const pull: Pull = {
      at,
      sentMillis: this.#now,
      options,
      messages: 0,
      statuses: [],
      overheard: { messages: 0, statuses: [] },
      wasWithoutLink: false,
    };
    void isReplacingLink(this.cluster, at).then((wasWithoutLink) =>
      Object.assign(pull, { wasWithoutLink }),
    );
    const reply = `${random.pick(this.#prefixes)}r${this.#pulls.push(pull)}`;
    client.subscribe(reply, (message) => this.#receive(pull, message));
    const root = this.cluster.options(0).jetStream.domain ? "$JS.C" : "$JS";
    client.publish(`${root}.API.CONSUMER.MSG.NEXT.S.w`, JSON.stringify(options), reply);
  }

  #receive(pull: Pull, message: Received): void {
    this.#record(pull, pull, message);
    if (!isStatus(message)) {
      this.#jobs.push(message.body);
      this.cluster.client(pull.at).publish(message.reply, "+ACK");
    }
  }

  #record(pull: Pull, responses: Responses, message: Received): void {
    const text = message.headers.slice("NATS/1.0 ".length);
    if (!isStatus(message)) {
      responses.messages++;
    } else if (!text.startsWith("100")) {
      responses.statuses.push({ text, afterMillis: this.#now - pull.sentMillis });
    }
  }

  /** Adds a wildcard subscriber, which makes every matching subject look subscribed. */
  observe(at: number, pattern: string): void {
    this.#hasObserver = true;
    this.cluster.roamingClient(at).subscribe(pattern, (message) => {
      const pull = this.#pulls[Number(/\br(\d+)$/.exec(message.subject)?.[1]) - 1];
      if (pull !== undefined) {
        this.#record(pull, pull.overheard, message);
      }
    });
  }

  /** Names the accepted race that explains a request's wrong end, if one does. */
  #raceOf(pull: Pull, event: string): string | null {
    const codes = pull.statuses.map(({ text }) => text.slice(0, 3)).join();
    const isRefused = codes === "503" || (codes === "" && this.#hasObserver);
    if (pull.wasWithoutLink && pull.messages === 0 && isRefused && event !== "restarts") {
      return "a leaf node had no link for a pull request";
    }
    const hasCrossedNotice = this.#crashes.some(
      ({ indirectHubs, millis }) =>
        indirectHubs.includes(pull.at) &&
        pull.sentMillis >= millis &&
        pull.sentMillis <= millis + maxHubNoticeMillis,
    );
    if (hasCrossedNotice && pull.messages === 0 && codes === "" && event.endsWith("crashes")) {
      return "a pull request was on a hub's route when the leader's link closed";
    }
    const hasWaitedInLink =
      this.cluster.options(pull.at).clusterName === "H" &&
      this.#longOutages.some(({ from, to }) => pull.sentMillis >= from && pull.sentMillis <= to);
    if (hasWaitedInLink && hasEndedWellTwice(pull, event)) {
      return "a hub's pull request was served again after a long silence";
    }
    const { statuses } = pull.overheard;
    const endMillis = pull.sentMillis + (statuses[0]?.afterMillis ?? Number.NaN);
    const wasReconnecting = this.#disconnections.some(
      ({ at, millis }) =>
        at === pull.at && endMillis >= millis && endMillis <= millis + maxResubscribeMillis,
    );
    return codes === "" && wasReconnecting && hasEndedWell({ ...pull, statuses }, event)
      ? "a wildcard subscriber got the status of a reconnecting client"
      : null;
  }

  kill(leader: number): void {
    this.#crashes.push({ indirectHubs: indirectHubsOf(this.cluster, leader), millis: this.#now });
    this.cluster.kill(leader);
  }

  noteOutage(millis: number): void {
    if (millis > maxSilenceMillis) {
      this.#longOutages.push({ from: this.#now, to: this.#now + millis });
    }
  }

  noteDisconnection(at: number): void {
    this.#disconnections.push({ at, millis: this.#now });
  }

  /** Publishes more jobs than all requests can take. */
  async check(event: string): Promise<void> {
    for (let left = 9 * this.#pulls.length; left > 0; left--) {
      this.#publish(0);
    }
    await this.cluster.pause(4000);
    expect(this.#pulls.length).toBeGreaterThan(10);
    const wrong = this.#pulls.filter((pull) => !hasEndedWell(pull, event));
    const races = wrong.map((pull) => this.#raceOf(pull, event));
    expect(wrong.filter((_, at) => races[at] === null)).toEqual([]);
    races.filter((race) => race !== null).forEach(countRace);
    if (!event.endsWith("crashes")) {
      expect(new Set(this.#jobs).size).toBe(this.#jobs.length);
    }
  }
}

function hasEndedWell({ options, messages, statuses }: Pull, event: string): boolean {
  const [status, ...further] = statuses;
  if (status === undefined) {
    return messages === options.batch;
  }
  const { text, afterMillis } = status;
  const pending = /Pending-Messages: (\d+)/.exec(text)?.[1];
  const hasCause =
    (text.startsWith("408") && options.expires > 0 && afterMillis >= options.expires / 1e6 - 2) ||
    (text.startsWith("408") &&
      options.no_wait &&
      (messages > 0 || afterMillis >= maxNoWaitMillis)) ||
    (/^(404|408 Requests Pending)/.test(text) && options.no_wait) ||
    (/^409 (Message Size|Batch Completed)/.test(text) && options.max_bytes > 0);
  const isCounted = pending === undefined || messages + Number(pending) === options.batch;
  // A leader that is cut off also ends the requests that expire before it steps down.
  const hasExpiredTwice =
    event === "partitions" && options.expires > 0 && further[0]?.text === text;
  return hasCause && isCounted && further.length === (hasExpiredTwice ? 1 : 0);
}

/** Whether the responses are exactly those of two such requests. */
function hasEndedWellTwice(pull: Pull, event: string): boolean {
  const { messages, statuses } = pull;
  const upTo = (last: number): number[] => Array.from({ length: last + 1 }, (_, at) => at);
  return upTo(messages).some((first) =>
    upTo(statuses.length).some(
      (at) =>
        hasEndedWell({ ...pull, messages: first, statuses: statuses.slice(0, at) }, event) &&
        hasEndedWell({ ...pull, messages: messages - first, statuses: statuses.slice(at) }, event),
    ),
  );
}

type Step = (cluster: StreamCluster, leader: number) => unknown;
type Event = (run: PullRun, leader: number) => Promise<unknown>;

/**
 * The leader's clients have open requests, but send none that could be lost with their connection.
 */
const restart =
  (before?: Step): Event =>
  async (run, leader) => {
    const { cluster } = run;
    run.senders = [];
    await cluster.pause(150);
    const [address, next] = [run.addresses[leader], run.addresses[(leader + 1) % 3]];
    run.senders = cluster.alive.filter((at) => cluster.client(at).server !== address);
    const moving = cluster.alive.filter((at) => !run.senders.includes(at));
    for (const at of moving) {
      Object.assign(cluster.client(at), { server: next });
    }
    await before?.(cluster, leader);
    run.kill(leader);
    for (const at of moving) {
      run.noteDisconnection(at);
    }
    await cluster.pause(cluster.simulation.random.pick([100, 1500]));
    cluster.start(leader);
    await untilHealthy(cluster);
    await cluster.pause(2000);
    run.senders = cluster.alive;
  };

/**
 * A delivery that is under way would arrive after the outage, in addition to those of the
 * successor.
 */
const outage =
  (begin: Step, end: Step): Event =>
  async (run, leader) => {
    const { cluster } = run;
    run.senders = [];
    await cluster.pause(150);
    run.senders = cluster.alive;
    begin(cluster, leader);
    const millis = cluster.simulation.random.pick(run.outageMillis);
    run.noteOutage(millis);
    await cluster.pause(millis);
    end(cluster, leader);
    await untilHealthy(cluster);
    await cluster.pause(2000);
  };

const events: Record<string, Event> = {
  "step-downs": ({ cluster }) => cluster.ask(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", succeeded),
  scaling: async ({ cluster }) => {
    for (const replicas of [1, 3]) {
      await cluster.ask(
        0,
        "$JS.API.STREAM.UPDATE.S",
        { ...stream, num_replicas: replicas },
        succeeded,
      );
      await cluster.pause(2500);
    }
  },
  restarts: restart((cluster, leader) => cluster.stop(leader)),
  crashes: restart(),
  "freezes that end in crashes": restart((cluster, leader) => {
    cluster.machine(leader).freeze("running");
    return cluster.pause(cluster.simulation.random.pick([1000, 1900, 3000, 4100, 7000]));
  }),
  freezes: outage(
    (cluster, leader) => cluster.machine(leader).freeze("running"),
    (cluster, leader) => cluster.machine(leader).thaw(),
  ),
  partitions: outage(
    (cluster, leader) => cluster.cutOff(leader),
    (cluster) => cluster.simulation.network.healAll(),
  ),
};

/**
 * Each letter is the cluster of one server. C has the stream, H is its hub, and L is its leaf
 * cluster.
 */
const layouts: readonly (readonly [regions: string, joint: Joint])[] = [
  ["CCC", "gateways"],
  ["CCCD", "gateways"],
  ["CCCHH", "leafnodes"],
  ["CCCLL", "leafnodes"],
  ["CCCHH", "domains"],
  ["CCCLL", "domains"],
];

// Each combination has its own seed, so that half of them have a wildcard subscriber.
const cases = Object.keys(events)
  .flatMap((name) => layouts.map((layout) => [name, ...layout] as const))
  .flatMap((one, at) => seeds(1, at + 1).map((seed) => [...one, seed] as const));

test.each(cases)(
  "pull requests are served or ended through %s, in %s with %s: seed %d",
  async (name, [...regions], joint, seed) => {
    const cluster = new StreamCluster(seed, [...regions.keys()], {}, regions, joint);
    const { random } = cluster.simulation;
    await cluster.play(async () => {
      clientsAt(cluster, cluster.alive);
      cluster.delayAll(random.pick([0, 1, 8]));
      await prepare(cluster, {}, { ack_wait: 60e9, max_ack_pending: -1 });
      // A stopping server keeps the messages in flight only for inboxes.
      const run = new PullRun(
        cluster,
        name === "restarts" ? ["_INBOX."] : ["_INBOX.", "", "till.a.b."],
      );
      if (seed % 4 < 2 && name !== "restarts") {
        run.observe(random.pick(cluster.alive), random.pick([">", "$JS.>"]));
      }
      if (regions.includes("H") && name === "freezes") {
        // A longer freeze can serve a hub's request twice. leaf-pulls.test.ts covers it.
        run.outageMillis = [800, 1600, 2400, 3200, 3700];
      }
      for (let round = 0; round < 2; round++) {
        await run.trafficDuring(cluster.pause(600 + random.below(900)));
        await run.trafficDuring(leaderOf(cluster).then((leader) => events[name]?.(run, leader)));
      }
      await run.trafficDuring(cluster.pause(500));
      await run.check(name);
    });
  },
  120_000,
);
