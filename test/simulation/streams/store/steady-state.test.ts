// Checks that the disk use of every replica follows the data: it levels off under a steady load,
// and is given back afterwards.

import { expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const success = ({ body }: Received): string | null =>
  body === "" || body.includes('"error"') ? null : body;

/** The largest size of the files with this name on any server, without trailing zeros. */
function usedBytes(cluster: StreamCluster, name: RegExp): number {
  const sizes = [0, 1, 2].map((at) =>
    [...cluster.machine(at).disk.files()]
      .filter(([path]) => name.test(path))
      .reduce((sum, [, bytes]) => sum + bytes.findLastIndex(Boolean) + 1, 0),
  );
  return Math.max(...sizes);
}

test.each([1, 3])(
  "with %d replicas, message ids and log entries do not pile up",
  async (replicas) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      const config = {
        subjects: ["s"],
        num_replicas: replicas,
        max_msgs: 10,
        duplicate_window: 2e9,
      };
      await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { name: "S", ...config }, success);
      const body = "x".repeat(500);
      for (let round = 0; round < 24; round++) {
        const replies = await Promise.all(
          Array.from({ length: 300 }, (_, at) =>
            cluster.client(0).request("s", body, `NATS/1.0\r\nNats-Msg-Id: ${round}-${at}\r\n\r\n`),
          ),
        );
        expect(replies.at(-1)?.body).toContain(`"seq":${(round + 1) * 300}}`);
        await cluster.pause(500);
      }
      // 7,200 ids are 200 KB, and a sixth of them are in the window.
      expect(usedBytes(cluster, /\/ids\.\d$/)).toBeWithin(1, 150_000);
      await cluster.pause(70_000);
      expect(usedBytes(cluster, /\/ids\.\d$/)).toBeLessThan(60_000);
      // The messages were 4 MB.
      expect(usedBytes(cluster, /\.raft$/)).toBeLessThan(2_150_000);
    });
  },
);
