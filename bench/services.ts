// Generates the load of many small services: publishers that wait for each acknowledgement, and work queues whose workers
// acknowledge every message. Each publisher and each worker has its own connection.

import { Pulling } from "./pulling.ts";
import { JetStreamClient, Wire } from "./wire.ts";

export interface ServicesShape {
  readonly queues: number;
  readonly workersPerQueue: number;
  readonly publishers: number;
  readonly size: number;
}

export interface ServicesResult {
  /** The time from each publish to its acknowledgement, in milliseconds. */
  readonly latencies: readonly number[];
  /** Acknowledged messages that no worker received. */
  readonly lost: number;
  /** Replies that were not acknowledgements, and messages that were delivered twice. */
  readonly faults: number;
}

const subjectsPerQueue = 100_000;
const pullBatch = 500;
const drainMillis = 20_000;

export class Services implements Disposable {
  readonly #shape: ServicesShape;
  readonly #publishers: readonly Wire[];
  readonly #workers: readonly Pulling[];
  #sent = 0;
  /** The state of a generator with a fixed seed, so that every server gets the same subjects. */
  #random = 1;

  private constructor(shape: ServicesShape, publishers: Wire[], workers: Pulling[]) {
    this.#shape = shape;
    this.#publishers = publishers;
    this.#workers = workers;
  }

  /** Creates the streams and consumers, and connects the clients. */
  static async open(port: number, shape: ServicesShape): Promise<Services> {
    const client = await JetStreamClient.open(port);
    await client.callMany(shape.queues, 16, (at) => [
      `STREAM.CREATE.Q${at}`,
      { name: `Q${at}`, subjects: [`q${at}.>`], retention: "workqueue" },
    ]);
    await client.callMany(shape.queues, 16, (at) => [
      `CONSUMER.DURABLE.CREATE.Q${at}.w`,
      { stream_name: `Q${at}`, config: { durable_name: "w", ack_policy: "explicit" } },
    ]);
    client.close();
    const workers = Array.from({ length: shape.queues * shape.workersPerQueue }, (_, at) =>
      Pulling.start({
        port,
        stream: `Q${at % shape.queues}`,
        consumers: ["w"],
        batch: pullBatch,
        acknowledges: true,
        inbox: `_INBOX.worker${at}`,
      }),
    );
    const publishers = Array.from({ length: shape.publishers }, async (_, at) => {
      const wire = await Wire.open(port);
      wire.write(`SUB _INBOX.publisher${at} 1\r\n`);
      await wire.settle();
      return wire;
    });
    return new Services(shape, await Promise.all(publishers), await Promise.all(workers));
  }

  /** Publishes for this long, and then waits until the workers have received everything. */
  async run(millis: number): Promise<ServicesResult> {
    const before = this.#received;
    const until = performance.now() + millis;
    const latencies: number[] = [];
    const rejected = await Promise.all(
      this.#publishers.map((wire, at) => this.#publish(wire, at, until, latencies)),
    );
    const limit = performance.now() + drainMillis;
    while (this.#received - before < latencies.length && performance.now() < limit) {
      await Bun.sleep(1);
    }
    const surplus = this.#received - before - latencies.length;
    const faults = rejected.reduce((sum, count) => sum + count, Math.max(0, surplus));
    return { latencies, lost: Math.max(0, -surplus), faults };
  }

  [Symbol.dispose](): void {
    for (const connection of [...this.#publishers, ...this.#workers]) {
      connection.close();
    }
  }

  get #received(): number {
    return this.#workers.reduce((sum, worker) => sum + worker.received, 0);
  }

  /** Returns the number of publishes that were not acknowledged. */
  async #publish(wire: Wire, number: number, until: number, latencies: number[]): Promise<number> {
    const body = "x".repeat(this.#shape.size);
    const over = Promise.withResolvers<number>();
    let faults = 0;
    let sentAt = 0;
    const send = (): void => {
      const subject = `q${this.#below(this.#shape.queues)}.${this.#below(subjectsPerQueue)}`;
      const headers = `NATS/1.0\r\nNats-Msg-Id: ${this.#sent++}\r\n\r\n`;
      const lengths = `${headers.length} ${headers.length + body.length}`;
      sentAt = performance.now();
      wire.write(`HPUB ${subject} _INBOX.publisher${number} ${lengths}\r\n${headers}${body}\r\n`);
    };
    wire.onFrame = ({ bytes, payloadStart, payloadEnd }): void => {
      const now = performance.now();
      if (bytes.toString("latin1", payloadStart, payloadEnd).startsWith('{"stream":')) {
        latencies.push(now - sentAt);
      } else {
        faults++;
      }
      if (now < until) {
        send();
      } else {
        over.resolve(faults);
      }
    };
    const stalled = setTimeout(
      () => over.resolve(faults + 1),
      until - performance.now() + drainMillis,
    );
    send();
    return await Promise.race([over.promise, wire.lost]).finally(() => clearTimeout(stalled));
  }

  #below(limit: number): number {
    this.#random = (this.#random * 48_271) % 0x7fff_ffff;
    return this.#random % limit;
  }
}
