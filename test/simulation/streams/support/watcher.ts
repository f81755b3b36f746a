// Opens a push consumer as the official clients do for a watch, and records its deliveries.

import { isStatus, type Received } from "../../host/simulated-client.ts";
import type { StreamCluster } from "./stream-cluster.ts";

export const success = ({ body }: Received): string | null =>
  body === "" || body.includes('"error"') ? null : body;

/** Creates the stream S on the subjects `k.*`, and returns its leader. */
export async function createBucket(cluster: StreamCluster, config: object): Promise<number> {
  const stream = { name: "S", subjects: ["k.*"], ...config };
  await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
  await cluster.pause(3000);
  const info = JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", success));
  return info.cluster === undefined ? 0 : cluster.at(info.cluster.leader);
}

export class Watcher {
  /** The stream sequence and the consumer sequence of each delivery. */
  readonly deliveries: [number, number][] = [];
  /** The subject that acknowledges each delivery. */
  readonly ackSubjects: string[] = [];
  readonly #cluster: StreamCluster;
  readonly #at: number;
  readonly #subscription: Disposable;

  constructor(cluster: StreamCluster, at: number) {
    this.#cluster = cluster;
    this.#at = at;
    this.#subscription = cluster.client(at).subscribe("watch", (message) => {
      if (!isStatus(message)) {
        const [stream, consumer] = message.reply.split(".").slice(-4);
        this.deliveries.push([Number(stream), Number(consumer)]);
        this.ackSubjects.push(message.reply);
      }
    });
  }

  async open(change: object = {}): Promise<void> {
    const config = {
      name: "W",
      deliver_subject: "watch",
      deliver_policy: "last_per_subject",
      filter_subject: "k.*",
      ack_policy: "none",
      flow_control: true,
      idle_heartbeat: 5e9,
      inactive_threshold: 300e9,
      num_replicas: 1,
      mem_storage: true,
      ...change,
    };
    const request = { stream_name: "S", config };
    await this.#cluster.ask(this.#at, "$JS.API.CONSUMER.CREATE.S.W", request, success);
  }

  /** Acknowledges a delivery, by default the last one, and waits for the confirmation. */
  async acknowledge(delivery = -1): Promise<void> {
    await this.#cluster.ask(this.#at, this.ackSubjects.at(delivery) ?? "", "+ACK", (reply) =>
      isStatus(reply) ? null : true,
    );
  }

  async close(): Promise<void> {
    this.#subscription[Symbol.dispose]();
    await this.#cluster.ask(this.#at, "$JS.API.CONSUMER.DELETE.S.W", "", success);
  }
}
