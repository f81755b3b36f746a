// Tests that a publish which its failed leader has lost never gets the PubAck of an earlier one
// with the same reply subject and payload.

import { expect, spyOn, test } from "bun:test";
import { recentLogBytes } from "../../../../src/jetstream/failover/hold/log-search.ts";
import { Receipts } from "../../../../src/jetstream/failover/publishes/receipts.ts";
import { elect, kill, linked, othersOf, play } from "../support/leader-failures.ts";
import { storedBodies } from "../support/maintained-stream.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

/** Subscribes, publishes, and unsubscribes after `wait`. Returns the sequences in the PubAcks. */
async function publish(
  cluster: StreamCluster,
  at: number,
  wait: (sequences: readonly number[]) => Promise<void>,
): Promise<readonly number[]> {
  const client = cluster.client(at);
  const sequences: number[] = [];
  using _inbox = client.subscribe("ack.key", ({ body }) => sequences.push(JSON.parse(body).seq));
  client.publish("s.a", "same", "ack.key");
  await wait(sequences);
  return sequences;
}

async function publishTwice(
  cluster: StreamCluster,
  { leader, first, second }: Readonly<Record<"leader" | "first" | "second", number>>,
  between: () => void = () => undefined,
): Promise<void> {
  // The age of the second publish must not exclude the first. On real servers, that depends on when
  // the successor took its samples.
  using _samples = spyOn(Receipts.prototype, "lowestSequenceFor").mockReturnValue(2);
  const untilAcknowledged = async (received: readonly number[]): Promise<void> => {
    for (let millis = 0; received.length === 0 && millis < 1000; millis++) {
      await cluster.pause(1);
    }
  };
  expect(await publish(cluster, first, untilAcknowledged)).toEqual([2]);
  between();
  await cluster.pause(10);
  cluster.machine(leader).freeze("running");
  const sequences = await publish(cluster, second, async () => {
    await cluster.pause(10);
    await kill(cluster, leader);
  });
  const stored = await storedBodies(cluster, cluster.client(second));
  expect(sequences).toEqual(stored.length > 2 ? [3] : []);
}

const playFast = (story: Parameters<typeof play>[2]): Promise<void> =>
  play(new StreamCluster(1), {}, story, 1);

test.each([
  ["the leader", 0],
  ["the same server", 1],
  ["another server", 2],
])("a lost publish is not taken for an identical one through %s", (_, offset) =>
  playFast((cluster, leader) =>
    publishTwice(cluster, { leader, first: (leader + offset) % 3, second: (leader + 1) % 3 }),
  ),
);

test("a lost publish is not taken for an identical one from before the recent traffic log", () =>
  playFast(async (cluster, leader) => {
    const [entry = 0, other = 0] = othersOf(cluster, leader);
    const subject = "x".repeat(1000);
    const busy = cluster.client(entry);
    cluster.client(other).subscribe(subject, () => undefined);
    await cluster.pause(100);
    await publishTwice(cluster, { leader, first: entry, second: entry }, () => {
      for (let bytes = 0; bytes < recentLogBytes; bytes += 2 * subject.length) {
        busy.publish(subject, "", subject);
      }
    });
  }));

test.each([true, false])(
  "the two ends of a gateway do not share receipts: the far one is first: %p",
  (isFarFirst) =>
    play(
      linked(1, "gateways"),
      {},
      async (cluster) => {
        const [gateway] = cluster.server(0)?.gateways.mesh.outbound ?? [];
        const end = cluster.at(gateway?.remoteName ?? "");
        const leader = (end % 3) + 1;
        await elect(cluster, leader);
        await cluster.pause(1500);
        const [first, second] = isFarFirst ? [0, end] : [end, 0];
        await publishTwice(cluster, { leader, first, second });
      },
      1,
    ),
);

test("a server's first publish is acknowledged if the failed leader has replicated it", () =>
  play(
    new StreamCluster(1, [0, 1, 2]),
    {},
    async (cluster, leader) => {
      await cluster.pause(6000);
      const sequences = await publish(cluster, (leader + 1) % 3, async (early) => {
        for (const at of othersOf(cluster, leader)) {
          cluster.machine(at).disk.extraSyncMillis = 200;
        }
        await cluster.pause(100);
        expect(early).toEqual([]);
        await kill(cluster, leader);
      });
      expect(sequences).toEqual([2]);
      expect(await storedBodies(cluster, cluster.client((leader + 1) % 3))).toEqual([
        "fixed",
        "same",
      ]);
    },
    1,
  ));
