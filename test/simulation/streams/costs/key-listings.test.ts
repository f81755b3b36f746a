// Tests that a `headers_only` consumer reads no long value, and still delivers what was stored.

import { expect, test } from "bun:test";
import { isStatus } from "../../host/simulated-client.ts";
import { SimulatedRandom } from "../../host/simulated-random.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success } from "../support/watcher.ts";

/** The simulated client has one character for each byte. */
const nonAscii: string = Buffer.from("größe").toString("latin1");

interface Value {
  readonly headers: string;
  readonly body: string;
}

let listings = 0;

/** Starts a listing of each key's last value. The result grows as the messages arrive. */
async function list(cluster: StreamCluster, at: number, isHeadersOnly: boolean): Promise<string[]> {
  const [name, lines]: [string, string[]] = [`L${++listings}`, []];
  cluster.client(at).subscribe(name, (message) => {
    if (!isStatus(message)) {
      lines.push(`${message.subject} ${message.headers}${message.body}`);
    }
  });
  const config = {
    deliver_subject: name,
    deliver_policy: "last_per_subject",
    filter_subject: "k.*",
    ack_policy: "none",
    headers_only: isHeadersOnly,
    mem_storage: true,
  };
  await cluster.ask(at, `$JS.API.CONSUMER.CREATE.S.${name}`, { stream_name: "S", config }, success);
  return lines;
}

function expected(values: ReadonlyMap<string, Value>, isHeadersOnly: boolean): string[] {
  return [...values].map(([subject, { headers, body }]) => {
    const all = isHeadersOnly ? `${headers}Nats-Msg-Size: ${body.length}\r\n` : headers;
    return `${subject} ${all === "" ? "" : `NATS/1.0\r\n${all}\r\n`}${isHeadersOnly ? "" : body}`;
  });
}

test.each([
  [1, 1],
  [1, 5],
  [3, 1],
])(
  "listings with and without values agree with the writes (%i replicas, history %i)",
  async (replicas, history) => {
    const cluster = replicas === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);
    const random = new SimulatedRandom(history);
    const values = new Map<string, Value>();
    await cluster.play(async () => {
      await createBucket(cluster, { num_replicas: replicas, max_msgs_per_subject: history });
      for (let round = 0; round < 2; round++) {
        for (let put = 0; put < 80; put++) {
          const subject = `k.${random.isOne(3) ? nonAscii : ""}${random.below(40)}`;
          const body = `${put}`.padEnd([3, 4000, 5000, 20_000][random.below(4)] ?? 0, "v");
          const headers = random.isOne(4) ? `Put: ${put}\r\n` : "";
          expect((await cluster.client(0).request(subject, body, headers))?.body).toContain("seq");
          values.delete(subject);
          values.set(subject, { headers, body });
        }
        const lists = await Promise.all([list(cluster, 0, true), list(cluster, 0, false)]);
        await cluster.pause(500);
        expect(lists).toEqual([expected(values, true), expected(values, false)]);
        await cluster.stop(0);
        cluster.start(0);
        await cluster.pause(8000);
      }
    });
  },
);

test.each([1, 5])("listing the keys of 5 kB values reads no file (history %i)", async (history) => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createBucket(cluster, { max_msgs_per_subject: history });
    for (let put = 0; put < 600; put++) {
      await cluster.client(0).request(`k.${put % 500}`, "v".repeat(5000));
    }
    let reads = 0;
    cluster.machine(0).disk.fault = (action, path) => {
      reads += action === "read" && path.endsWith(".log") ? 1 : 0;
      return null;
    };
    const keys = await list(cluster, 0, true);
    await cluster.pause(100);
    expect([keys.length, reads]).toEqual([500, 0]);
    await list(cluster, 0, false);
    await cluster.pause(100);
    expect(reads).toBeGreaterThan(0);
  });
});
