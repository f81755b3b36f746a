// Tests deliveries that are recorded but never sent, because their worker leaves or their leader
// steps down before the commit. Their messages must arrive promptly and once, without using up an
// attempt.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import { isStatus, type SimulatedClient } from "../../host/simulated-client.ts";
import { orderedByKey } from "../support/consumer-story.ts";
import { clientsAt, leaderOf, prepare } from "../support/maintained-stream.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

class Run {
  readonly cluster: StreamCluster;
  readonly leader: number;
  /** Each has the inbox, the job, the delivery count and the consumer sequence. */
  readonly received: string[] = [];
  lastAckSubject = "";

  constructor(cluster: StreamCluster, leader: number) {
    this.cluster = cluster;
    this.leader = leader;
  }

  get followers(): readonly number[] {
    return [1, 2].map((distance) => (this.leader + distance) % 3);
  }

  /**
   * The worker is so many routes away from the first leader. With "" as `response`, it does not
   * acknowledge.
   */
  subscribe(
    inbox: string,
    response: string,
    distance = 0,
    onJob?: (reply: string) => void,
  ): Disposable {
    const worker = this.#worker(distance);
    return worker.subscribe(inbox, (message) => {
      if (!isStatus(message)) {
        const [deliveries, , consumerSequence] = message.reply.split(".").slice(-5);
        this.received.push(`${inbox} ${message.body} ${deliveries} ${consumerSequence}`);
        this.lastAckSubject = message.reply;
        onJob?.(message.reply);
        if (response !== "") {
          worker.publish(message.reply, response);
        }
      }
    });
  }

  pull(inbox: string, response: string, distance = 0, batch = 1000): Disposable {
    const subscription = this.subscribe(inbox, response, distance);
    this.#worker(distance).publish("$JS.API.CONSUMER.MSG.NEXT.S.w", String(batch), inbox);
    return subscription;
  }

  /**
   * Without ordering per key, the deliveries are deferred because a commit takes longer than the
   * lease.
   */
  async pullAndLeave(distance = 0): Promise<void> {
    this.cluster.delayAll(30);
    await this.cluster.pause(1000);
    using _subscription = this.pull("abandoned", "", distance);
    await this.cluster.pause(10);
  }

  async publish(...jobs: readonly string[]): Promise<void> {
    for (const job of jobs) {
      await this.cluster.ask(0, `s.${job}`, job, succeeded);
    }
  }

  async withFrozenFollowers(millis: number, act: () => unknown): Promise<void> {
    const machines = this.followers.map((at) => this.cluster.machine(at));
    for (const machine of machines) {
      machine.freeze("running");
    }
    await this.cluster.pause(100);
    await act();
    await this.cluster.pause(millis);
    for (const machine of machines) {
      machine.thaw();
    }
  }

  #worker(distance: number): SimulatedClient {
    return this.cluster.client((this.leader + distance) % 3);
  }
}

async function play(
  seed: number,
  config: object,
  story: (run: Run) => Promise<void>,
  streamConfig: object = {},
): Promise<readonly string[]> {
  const cluster = new StreamCluster(seed, [0, 1, 2]);
  let received: readonly string[] = [];
  await cluster.play(async () => {
    clientsAt(cluster, cluster.alive);
    await prepare(cluster, streamConfig, { ack_wait: 60e9, ...config });
    const run = new Run(cluster, await leaderOf(cluster));
    await story(run);
    await cluster.pause(5000);
    received = run.received;
  });
  return received;
}

test.each([{}, orderedByKey].flatMap((config) => [0, 1].map((away) => [config, away] as const)))(
  "the jobs of a worker that leaves go to the next request as first deliveries: %j, %d routes away",
  async (config, distance) => {
    const received = await play(1, { max_deliver: 1, ...config }, async (run) => {
      await run.publish("a", "b");
      await run.pullAndLeave(distance);
      await run.cluster.pause(1000);
      run.pull("next", "+ACK", distance);
      await run.cluster.pause(1000);
      const info = await run.cluster.ask(0, "$JS.API.CONSUMER.INFO.S.w", "", ({ body }) => body);
      expect(JSON.parse(info)).toMatchObject({
        num_ack_pending: 0,
        num_redelivered: 0,
        ack_floor: { consumer_seq: 2 },
      });
    });
    expect(received).toEqual(["next a 1 1", "next b 1 2"]);
  },
);

test("an unsent delivery that another one has replaced is not repeated", async () => {
  const received = await play(1, { backoff: [0.3e9, 60e9], max_deliver: 5 }, async (run) => {
    await run.publish("a");
    await run.withFrozenFollowers(500, async () => {
      using _subscription = run.pull("abandoned", "", 0, 1);
      await run.cluster.pause(10);
      run.pull("next", "");
    });
  });
  expect(received).toEqual(["next a 2 2"]);
});

test("a reset of the consumer forgets an unsent delivery", async () => {
  const received = await play(1, { max_deliver: 2 }, async (run) => {
    await run.publish("a");
    await run.pullAndLeave();
    await run.cluster.pause(1000);
    await run.cluster.ask(0, "$JS.API.CONSUMER.RESET.S.w", "", succeeded);
    run.pull("next", "-NAK");
  });
  expect(received).toEqual(["next a 1 1", "next a 2 2"]);
});

test.each(["-NAK", "+WPI"])(
  "a late %s does not make an unsent last attempt count",
  async (late) => {
    const received = await play(1, { max_deliver: 2, ack_wait: 0.8e9 }, async (run) => {
      await run.publish("a");
      run.pull("slow", "", 0, 1);
      await run.pullAndLeave();
      await run.cluster.pause(200);
      run.cluster.client(run.leader).publish(run.lastAckSubject, late);
      await run.cluster.pause(200);
      run.pull("next", "+ACK");
    });
    expect(received).toEqual(["slow a 1 1", "next a 2 1"]);
  },
);

test("with ack policy all, an acknowledgement covers all but the unsent deliveries", async () => {
  const config = { ack_policy: "all", ack_wait: 3e9 };
  const story = async (run: Run): Promise<void> => {
    const { cluster } = run;
    const ask = async (subject: string): Promise<unknown> =>
      JSON.parse(await cluster.ask(0, `$JS.API.${subject}`, "", ({ body }) => body));
    await run.publish("a", "b", "c");
    await run.withFrozenFollowers(300, async () => {
      using _subscription = run.pull("abandoned", "", 0, 1);
      run.pull("other", "", 0, 2);
      await cluster.pause(10);
    });
    await cluster.pause(500);
    cluster.client(run.leader).publish(run.lastAckSubject, "+ACK");
    await cluster.pause(500);
    expect(await ask("STREAM.INFO.S")).toMatchObject({ state: { messages: 1 } });
    run.pull("next", "+ACK");
    await cluster.pause(500);
    expect(await ask("STREAM.INFO.S")).toMatchObject({ state: { messages: 0 } });
    expect(await ask("CONSUMER.INFO.S.w")).toMatchObject({ ack_floor: { consumer_seq: 3 } });
  };
  expect(await play(1, config, story, { retention: "interest" })).toEqual([
    "other b 1 2",
    "other c 1 3",
    "next a 1 1",
  ]);
});

const backlog: readonly string[] = Array.from({ length: 150 }, (_, at) => `job${at}`);
const outages = [1500, 4000].flatMap((millis) => seeds(3).map((seed) => [millis, seed] as const));

test.each(outages)(
  "a worker gets the jobs that it pulls while there is no quorum for %d ms: seed %d",
  async (millis, seed) => {
    const received = await play(seed, { max_deliver: 1 }, async (run) => {
      await run.publish(...backlog);
      await run.withFrozenFollowers(millis, () => run.pull("worker", "+ACK"));
    });
    expect(received).toEqual(backlog.map((job, at) => `worker ${job} 1 ${at + 1}`));
  },
);

test.each(outages)(
  "so does the subscriber of a push consumer, without a quorum for %d ms: seed %d",
  async (millis, seed) => {
    const received = await play(seed, { max_deliver: 1, deliver_subject: "push" }, async (run) => {
      await run.publish("a", "b");
      await run.withFrozenFollowers(millis, () => run.subscribe("push", "+ACK"));
    });
    expect(received).toEqual(["push a 1 1", "push b 1 2"]);
  },
);

test.each([0, 1].flatMap((stepDowns) => seeds(2).map((seed) => [stepDowns, seed] as const)))(
  "a job that a successor has delivered is not repeated when the cut-off leader returns after %d step-downs: seed %d",
  async (stepDowns, seed) => {
    const received = await play(seed, {}, async (run) => {
      const { cluster, leader, followers } = run;
      await run.publish("a");
      cluster.cutOff(leader);
      await cluster.pause(100);
      run.pull("isolated", "");
      await cluster.pause(5000);
      run.pull("other", "", 1);
      await cluster.pause(1000);
      for (const at of followers.slice(0, stepDowns)) {
        await cluster.ask(at, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", succeeded);
      }
      await cluster.pause(3000);
      cluster.simulation.network.healAll();
      await cluster.pause(5000);
      await run.publish("b", "c");
    });
    expect(received.filter((one) => one.includes(" a "))).toEqual(["other a 1 1"]);
    expect(received.filter((one) => one.startsWith("isolated"))).toHaveLength(1);
  },
);

const busyRuns = ["explicit", "all"].flatMap((policy) =>
  [0, 1].flatMap((away) => outages.map((outage) => [policy, away, ...outage] as const)),
);

test.each(busyRuns)(
  "a busy worker with ack policy %s, %d routes away, gets each job once around %d ms without a quorum: seed %d",
  async (policy, distance, millis, seed) => {
    const config = { ack_policy: policy, max_ack_pending: 20 };
    const received = await play(seed, config, async (run) => {
      const { cluster, leader } = run;
      await run.publish(...backlog);
      cluster.delayAll(5);
      const worker = cluster.client((leader + distance) % 3);
      const pull = (): void => worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "1", "worker");
      const waiting: string[] = [];
      run.subscribe("worker", "", distance, (reply) => waiting.push(reply));
      using _work = cluster.simulation.time.every(15, () => {
        for (const reply of waiting.splice(0, 1)) {
          worker.publish(reply, "+ACK");
          pull();
        }
      });
      Array.from({ length: 10 }, pull);
      await cluster.pause(300 + cluster.simulation.random.below(300));
      await run.withFrozenFollowers(millis, () => undefined);
      await cluster.pause(8000);
      const info = await cluster.ask(0, "$JS.API.CONSUMER.INFO.S.w", "", ({ body }) => body);
      expect(JSON.parse(info)).toMatchObject({ num_ack_pending: 0, num_pending: 0 });
    });
    expect(received.map((one) => one.split(" ")[1]).sort()).toEqual(backlog.toSorted());
  },
);

test.each(outages)(
  "the publishes of a server that is frozen for %d ms reach the next leader: seed %d",
  async (millis, seed) => {
    const received = await play(seed, {}, async (run) => {
      await run.withFrozenFollowers(millis, async () => {
        for (const at of run.followers) {
          run.cluster.client(at).publish("s.job", "job");
        }
      });
      await run.cluster.pause(3000);
      run.pull("worker", "+ACK");
    });
    expect(received).toEqual(["worker job 1 1", "worker job 1 2"]);
  },
);
