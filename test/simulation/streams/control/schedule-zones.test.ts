// A schedule is acknowledged only if every server that may come to lead its stream can fire it.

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

test("a time zone alias is rejected while a server is older, or its release is unknown", () => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    await createStream(cluster, "S", { ...config, num_replicas: 3 });
    await lead(cluster, 0, "S");
    // Servers report their protocol levels in heartbeats.
    await cluster.pause(1000);
    expect(await schedule(cluster, "Local")).toBe("stored");
    for (const [older, reason] of [
      [["old"], "upgrade, start or remove old"],
      [null, "try again"],
    ] as const) {
      const status = cluster.server(0)?.jetStream.engine?.cluster ?? {};
      Object.assign(status, { serversWithout: () => older });
      for (const zone of aliases) {
        expect(await schedule(cluster, zone)).toContain(reason);
      }
      expect(await schedule(cluster, "Asia/Tokyo")).toBe("stored");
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
