// Provides the steps of a story about one consumer, "C" on stream "S", of a simulated server or
// cluster.

import { isStatus, type Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "./stream-cluster.ts";

export const orderedByKey = { metadata: { "midge.order.key": "subject" } } as const;

export class ConsumerStory {
  readonly cluster: StreamCluster;
  readonly replicas: number;

  /** With one replica, the server is standalone. */
  constructor(replicas: 1 | 3, seed = 1) {
    this.replicas = replicas;
    this.cluster = new StreamCluster(seed, replicas === 1 ? [] : [0, 1, 2]);
    if (replicas === 1) {
      this.start(0);
    }
  }

  start(at: number): void {
    this.cluster.start(at, this.replicas === 1 ? { cluster: null } : {});
  }

  /** Returns the body of the first response that contains `expected`. */
  api(at: number, subject: string, request: object | string, expected: string): Promise<string> {
    return this.cluster.ask(at, `$JS.API.${subject}`, request, ({ body }) =>
      body.includes(expected) ? body : null,
    );
  }

  /** Creates the stream and the consumer, and returns the leader. */
  async create(consumer: object, stream: object = {}): Promise<number> {
    const streamConfig = { name: "S", subjects: ["s.*"], num_replicas: this.replicas, ...stream };
    await this.api(0, "STREAM.CREATE.S", streamConfig, "created");
    const config = { durable_name: "C", ack_policy: "explicit", ...consumer };
    await this.api(0, "CONSUMER.DURABLE.CREATE.S.C", { stream_name: "S", config }, "created");
    return this.leader(0);
  }

  /** Waits until the consumer runs on a server other than `former`, and returns that server. */
  async leader(at: number, former = -1): Promise<number> {
    const client = this.cluster.client(at);
    for (let tries = 0; tries < 400; tries++) {
      const reply = await client.request("$JS.API.CONSUMER.INFO.S.C", "", "", 50);
      const info = JSON.parse(reply?.body || "{}");
      const leader = this.replicas === 1 ? 0 : this.cluster.at(info.cluster?.leader);
      if (info.config !== undefined && leader !== -1 && leader !== former) {
        return leader;
      }
      await this.cluster.pause(10);
    }
    throw new Error("the consumer has no leader");
  }

  /** Cuts the power of the leader and starts it again. Returns the next leader. */
  async failOver(leader: number): Promise<number> {
    this.cluster.losePower(leader);
    if (this.replicas === 1) {
      this.start(leader);
      return this.leader(leader);
    }
    const next = await this.leader((leader + 1) % this.replicas, leader);
    this.start(leader);
    await this.cluster.pause(3000);
    return this.leader(next);
  }

  /** Stores one message for each body, all with the same subject. */
  async publish(at: number, ...bodies: readonly string[]): Promise<void> {
    for (const body of bodies) {
      await this.cluster.ask(at, "s.key", body, (reply) => reply.body.includes("seq") || null);
    }
  }

  /** Returns a list that collects the messages and statuses on this subject. */
  inbox(at: number, subject: string): Received[] {
    const received: Received[] = [];
    this.cluster.client(at).subscribe(subject, (message) => received.push(message));
    return received;
  }

  pull(at: number, inbox: string, request: object): void {
    const subject = "$JS.API.CONSUMER.MSG.NEXT.S.C";
    this.cluster.client(at).publish(subject, JSON.stringify(request), inbox);
  }

  async fetch(at: number, batch = 1, millis = 200): Promise<readonly Received[]> {
    const messages: Received[] = [];
    const request = JSON.stringify({ batch, expires: millis * 1e6 });
    await this.cluster
      .client(at)
      .pull(
        "$JS.API.CONSUMER.MSG.NEXT.S.C",
        request,
        (message) => isStatus(message) || messages.push(message) === batch,
      );
    return messages;
  }

  /** Returns whether the server confirms the acknowledgement. */
  async acknowledge(at: number, message: Received | undefined, verb = "+ACK"): Promise<boolean> {
    const reply = await this.cluster.client(at).request(message?.reply ?? "none", verb, "", 300);
    return reply !== null && !isStatus(reply);
  }

  /** Advances time in steps of a millisecond until the condition is true. */
  async until(isMet: () => boolean): Promise<void> {
    for (let millis = 0; !isMet(); millis++) {
      if (millis === 10_000) {
        throw new Error(`still false: ${isMet}`);
      }
      await this.cluster.pause(1);
    }
  }
}

export function bodiesOf(received: readonly Received[]): readonly string[] {
  return received.filter((message) => !isStatus(message)).map(({ body }) => body);
}
