// Checks that a planned change of leader loses and refuses no message when one of its steps is
// slow.

import { expect, spyOn, test } from "bun:test";
import { maxHoldMillis } from "../../../../src/jetstream/failover/timing.ts";
import { ReplicatedStream } from "../../../../src/jetstream/replica/replicated-stream.ts";
import { WaitingPublishes } from "../../../../src/jetstream/stream/publish/waiting-publishes.ts";
import { Leadership } from "../../../../src/raft/leadership.ts";
import { ReplicaGroup } from "../../../../src/replication/replica-group.ts";
import {
  clientsAt,
  leaderOf,
  prepare,
  runDuring,
  storedBodies,
} from "../support/maintained-stream.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

/**
 * Runs a step-down that `slowDown` delays, and checks that no message is lost or refused. Returns
 * whether the leader has changed.
 */
async function slowStepDown(
  slowDown: (cluster: StreamCluster, leader: number) => Disposable,
): Promise<boolean> {
  const cluster = new StreamCluster(599);
  let hasChanged = false;
  await cluster.play(async () => {
    await prepare(cluster, {}, { ack_wait: 8e9 });
    const leader = await leaderOf(cluster);
    const applications = await runDuring(cluster, clientsAt(cluster, [0, 1, 2]), async () => {
      using _slow = slowDown(cluster, leader);
      await cluster.client(leader).request("$JS.API.STREAM.LEADER.STEPDOWN.S");
      await cluster.pause(12_000);
    });
    const stored = await storedBodies(cluster, cluster.client(0));
    for (const { errors, published } of applications) {
      // API requests have their own queue and time limit.
      expect(errors.filter((error) => !error.includes("CONSUMER.INFO"))).toEqual([]);
      expect(stored.filter((body) => published.includes(body))).toEqual(published);
    }
    expect(applications.flatMap(({ jobs }) => jobs).sort()).toEqual(stored.slice(1).sort());
    hasChanged = (await leaderOf(cluster)) !== leader;
  });
  return hasChanged;
}

test.each([
  ["is abandoned and repeated", [10_000]],
  ["outlasts the hold in its last attempt", [10_000, 10_000, maxHoldMillis + 500]],
])(
  "nothing is lost if a slow handover %s",
  async (_, delays) => {
    const hasChanged = await slowStepDown((cluster) =>
      spyOn(WaitingPublishes.prototype, "whenEmpty").mockImplementation((onEmpty) => {
        void cluster.pause(delays.shift() ?? 0).then(onEmpty);
      }),
    );
    expect([hasChanged, delays]).toEqual([true, []]);
  },
  120_000,
);

test("nothing is lost if a server is late to hold messages for a handover", async () => {
  const hasChanged = await slowStepDown((cluster, leader) => {
    cluster.delayFrom((leader + 1) % 3, leader, 1200);
    void cluster.pause(600).then(() => cluster.delayFrom((leader + 1) % 3, leader, 0));
    return new DisposableStack();
  });
  expect(hasChanged).toBe(true);
}, 120_000);

test("the leader resumes only when Raft has given up a transfer", async () => {
  const hasChanged = await slowStepDown(() => {
    const { receiveMessage } = ReplicaGroup.prototype;
    const { tick } = Leadership.prototype;
    const spies = new DisposableStack();
    let ticks = 0;
    spies.use(spyOn(Leadership.prototype, "tick")).mockImplementation(function (this: Leadership) {
      if (this.refusal !== "transferring" || ++ticks % 3 === 0) {
        tick.call(this);
      }
    });
    spies.use(spyOn(ReplicaGroup.prototype, "receiveMessage")).mockImplementation(function (
      this: ReplicaGroup,
      from,
      message,
    ) {
      if (message.kind !== "timeoutNow") {
        receiveMessage.call(this, from, message);
      }
    });
    return spies;
  });
  expect(hasChanged).toBe(false);
}, 120_000);

test("nothing is lost if the next leader takes longer to start than a hold after a failure", async () => {
  const { lead } = ReplicatedStream.prototype;
  const hasChanged = await slowStepDown((cluster) =>
    spyOn(ReplicatedStream.prototype, "lead").mockImplementation(function (
      this: ReplicatedStream,
      term,
    ) {
      void cluster.pause(maxHoldMillis + 500).then(() => lead.call(this, term));
    }),
  );
  expect(hasChanged).toBe(true);
}, 120_000);

test.each([15, 45, 75])(
  "a server that stops %p ms after a step-down in its favour causes no election timeout",
  async (delayMillis) => {
    const cluster = new StreamCluster(599);
    await cluster.play(async () => {
      await prepare(cluster);
      const leader = await leaderOf(cluster);
      const [next, other] = [(leader + 1) % 3, (leader + 2) % 3];
      cluster.delayAll(15);
      const clients = clientsAt(cluster, [leader, other]);
      const applications = await runDuring(cluster, clients, async () => {
        const body = JSON.stringify({ placement: { preferred: cluster.options(next).serverName } });
        const reply = cluster.client(leader).request("$JS.API.STREAM.LEADER.STEPDOWN.S", body);
        await cluster.pause(delayMillis);
        await Promise.all([cluster.stop(next), reply]);
        await cluster.pause(1500);
      });
      expect(applications.flatMap(({ errors, pauses }) => [...errors, ...pauses])).toEqual([]);
    });
  },
  120_000,
);
