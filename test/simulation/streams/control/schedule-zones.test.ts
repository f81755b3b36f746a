// Schedules accept the names of time zones that Go knows besides the IANA names.

import { expect, test } from "bun:test";
import { createStream, lead } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const config = { subjects: ["s.*"], allow_msg_schedules: true };
const aliases = ["Local", "posix/Asia/Tokyo", "right/UTC"];

async function schedule(cluster: StreamCluster, zone: string): Promise<string> {
  const headers = `Nats-Schedule: @daily\r\nNats-Schedule-Target: s.out\r\nNats-Schedule-Time-Zone: ${zone}\r\n`;
  const reply = await cluster.client(0).request("s.timer", "m", headers);
  return JSON.parse(reply?.body ?? "").error?.description ?? "stored";
}

test("a cluster accepts time zone aliases, also while a server has been down since the start", () => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    await createStream(cluster, "S", { ...config, num_replicas: 3 });
    await Promise.all([0, 1, 2].map((at) => cluster.stop(at)));
    cluster.start(0);
    cluster.start(1);
    await lead(cluster, 0, "S");
    for (const zone of aliases) {
      expect(await schedule(cluster, zone)).toBe("stored");
    }
  });
});

test("a standalone server accepts time zone aliases", () => {
  const cluster = StreamCluster.standalone(1);
  return cluster.play(async () => {
    await createStream(cluster, "S", config);
    for (const zone of aliases) {
      expect(await schedule(cluster, zone)).toBe("stored");
    }
  });
});
