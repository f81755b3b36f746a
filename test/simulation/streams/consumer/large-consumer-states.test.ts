// Consumer states that take several turns to save, send, install or take over stay exact.

import { expect, test } from "bun:test";
import { stepPending } from "../../../../src/jetstream/consumer/ack/pending.ts";
import { LargeStream } from "../support/large-stream.ts";
import { untilHealthy } from "../support/server-health.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { VisitMeter } from "../support/visit-meter.ts";

async function moveLeader(stream: LargeStream, preferred: string): Promise<void> {
  const leader = async (): Promise<string> =>
    ((await stream.api("STREAM.INFO.S"))["cluster"] as { leader: string }).leader;
  while ((await leader()) !== preferred) {
    await stream.api("STREAM.LEADER.STEPDOWN.S", { placement: { preferred } });
    await stream.cluster.pause(1000);
  }
}

test("a snapshot of many consumers is installed in steps, and is saved", async () => {
  const count = 600;
  const stream = new LargeStream(new StreamCluster(1), 0, { num_replicas: 3 });
  const { cluster } = stream;
  using meter = new VisitMeter(cluster.simulation.time);
  await cluster.play(async () => {
    await stream.fill();
    await cluster.stop(2);
    await Promise.all(
      Array.from({ length: count }, (_, at) =>
        stream.consumer(`C${at}`, { filter_subject: `s.${at}` }),
      ),
    );
    await cluster.ask(0, `s.${count - 1}`, "x", succeeded);
    await stream.fetch(`C${count - 1}`, 1);
    // The log then no longer has the consumers.
    for (let left = 40; left > 0; left--) {
      await cluster.ask(0, "s.large", "x".repeat(50_000), succeeded);
    }
    await cluster.pause(3000);
    meter.reset();
    cluster.start(2);
    await untilHealthy(cluster);
    await stream.settled();
    expect(meter.longest).toBeLessThan(11_000);
    cluster.kill(2);
    cluster.start(2);
    await stream.settled();
    await moveLeader(stream, "three");
    expect(await stream.api("CONSUMER.NAMES.S")).toMatchObject({ total: count });
    expect(await stream.api(`CONSUMER.INFO.S.C${count - 1}`)).toMatchObject({ num_ack_pending: 1 });
  });
}, 300_000);

test("a new leader redelivers exactly the unacknowledged ones of many pending messages", async () => {
  const size = 5000;
  expect(size).toBeGreaterThan(stepPending);
  const stream = new LargeStream(new StreamCluster(1), size, {
    num_replicas: 3,
    retention: "workqueue",
  });
  const { cluster } = stream;
  await cluster.play(async () => {
    await stream.fill();
    await moveLeader(stream, "one");
    await stream.consumer("C", { max_ack_pending: -1, ack_wait: 5e9 });
    const subjects = await stream.fetch("C", size);
    await cluster.client(0).request("$JS.ACK.S.C.1.2.2.0.0", "");
    await moveLeader(stream, "two");
    expect(await stream.api("CONSUMER.INFO.S.C")).toMatchObject({ num_ack_pending: size - 1 });
    await cluster.pause(5000);
    expect(await stream.fetch("C", size - 1)).toEqual(subjects.toSpliced(1, 1));
  });
}, 300_000);
