// Runs a publisher, a worker and a watcher that never stop, and records what each of them saw. They
// use the official client, and the stream, consumer and bucket of docs/backups.md.

import { type JetStreamClient, jetstream } from "@nats-io/jetstream";
import { type KV, Kvm } from "@nats-io/kv";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { waitUntil } from "../support/wait-until.ts";

const paceMillis = 50;
const limitMillis = 120_000;

export class ShopApplication implements AsyncDisposable {
  /** The orders that the stream has acknowledged, in order. */
  readonly orders: string[] = [];
  /** The keys whose puts the bucket has acknowledged, in order. */
  readonly ticks: string[] = [];
  /** The orders that the worker has received, with repetitions. */
  readonly worked: string[] = [];
  /** The watcher's view of the bucket. */
  readonly watched: Map<string, string> = new Map();
  readonly connection: NatsConnection;
  readonly #js: JetStreamClient;
  readonly #loops: readonly Promise<void>[];
  #next = 0;

  static async start(servers: string[]): Promise<ShopApplication> {
    const connection = await connect({ servers, maxReconnectAttempts: -1, reconnectTimeWait: 200 });
    return new ShopApplication(connection, await new Kvm(connection).open("flags"));
  }

  private constructor(connection: NatsConnection, bucket: KV) {
    this.connection = connection;
    this.#js = jetstream(connection);
    this.#loops = [
      this.#repeat(async () => void this.orders.push(await this.#order())),
      this.#repeat(async () => {
        const tick = `tick.${this.#next++}`;
        await bucket.put(tick, "");
        this.ticks.push(tick);
      }),
      this.#repeat(() => this.#work()),
    ];
    void this.#watch(bucket);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.connection.close();
    await Promise.all(this.#loops);
  }

  /** Returns a function that lists the acknowledged orders and ticks that were sent after now. */
  fromNow(): () => { readonly orders: readonly string[]; readonly ticks: readonly string[] } {
    const first = this.#next;
    const isLater = (name: string): boolean => Number(/\d+/.exec(name)?.[0]) >= first;
    return () => ({ orders: this.orders.filter(isLater), ticks: this.ticks.filter(isLater) });
  }

  /** Stores further orders at once, and returns them. */
  burst(count: number): Promise<readonly string[]> {
    return Promise.all(Array.from({ length: count }, () => this.#order()));
  }

  /** Resolves when both publishers have had a few more acknowledgements. */
  async progress(): Promise<void> {
    const [orders, ticks] = [this.orders.length + 4, this.ticks.length + 4];
    const hasProgressed = (): boolean => this.orders.length >= orders && this.ticks.length >= ticks;
    await waitUntil("the publishers", hasProgressed, limitMillis);
  }

  /** The orders in the stream, in its order. */
  async stored(): Promise<readonly string[]> {
    const orders: string[] = [];
    const consumer = await this.#js.consumers.get("ORDERS");
    for await (const message of await consumer.consume({ max_messages: 1000 })) {
      orders.push(message.string());
      if (message.info.pending === 0) {
        break;
      }
    }
    await consumer.delete();
    return orders;
  }

  async #order(): Promise<string> {
    const number = this.#next++;
    const order = `order-${number}`;
    await this.#js.publish(`orders.${number % 3 === 0 ? "eu" : "us"}.new`, order, { msgID: order });
    return order;
  }

  async #work(): Promise<void> {
    const consumer = await this.#js.consumers.get("ORDERS", "billing");
    for await (const message of await consumer.fetch({ max_messages: 1000, expires: 1000 })) {
      this.worked.push(message.string());
      message.ack();
    }
  }

  /** The watch is opened only once. */
  async #watch(bucket: KV): Promise<void> {
    for await (const entry of await bucket.watch()) {
      if (entry.operation === "PUT") {
        this.watched.set(entry.key, entry.string());
      } else {
        this.watched.delete(entry.key);
      }
    }
  }

  /** A step fails while its stream, consumer or server is missing. */
  async #repeat(step: () => Promise<void>): Promise<void> {
    while (!this.connection.isClosed()) {
      await step().catch(() => null);
      await Bun.sleep(paceMillis);
    }
  }
}
