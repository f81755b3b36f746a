// Runs the operations of an application that take several requests, without retries: managing
// assets, listing keys, watching, and publishing batches. They use the stream S, whose subjects
// include `b.*`.

import { isStatus, type Received, type SimulatedClient } from "../../host/simulated-client.ts";
import type { StreamCluster } from "../support/stream-cluster.ts";

const timeoutMillis = 5000;
const maxPauseMillis = 1000;
const batchLength = 4;
const ordered = { ack_policy: "none", mem_storage: true, num_replicas: 1, max_deliver: 1 };

export class Conversations {
  /** Every error, wrong result and long pause, with its time. */
  readonly complaints: string[] = [];
  /** The bodies of all batch messages. */
  readonly published: string[] = [];
  readonly #cluster: StreamCluster;
  readonly #client: SimulatedClient;
  readonly #name: string;
  readonly #running: Promise<unknown>;
  #isStopped = false;

  /** `number` keeps the names of its assets apart from those of the same client before. */
  constructor(cluster: StreamCluster, client: SimulatedClient, number: number) {
    this.#name = `${client.name}${number}`;
    this.#cluster = cluster;
    this.#client = client;
    this.#running = Promise.all([
      this.#repeat(60, (id) => this.#addConsumer(id)),
      this.#repeat(300, (id) => this.#addStream(id)),
      this.#repeat(60, (id) => this.#listKeys(id)),
      this.#repeat(60, () => this.#read()),
      this.#repeat(20, (id) => this.#publishAtomic(id)),
      this.#repeat(20, (id) => this.#publishFast(id)),
      this.#watch(),
    ]);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  get #now(): number {
    return Math.round(this.#cluster.simulation.time.monotonicMillis());
  }

  #complain(text: string): void {
    this.complaints.push(`${this.#now} ms, ${this.#name}: ${text}`);
  }

  #rest(millis: number): Promise<void> {
    return this.#cluster.pause(1 + this.#cluster.simulation.random.below(2 * millis));
  }

  async #repeat(restMillis: number, operation: (id: string) => Promise<void>): Promise<void> {
    for (let count = 1; !this.#isStopped; count++) {
      await operation(`${this.#name}-${count}`);
      await this.#rest(restMillis);
    }
  }

  async #expect(what: string, pending: Promise<Received | null>, text = ""): Promise<void> {
    const since = this.#now;
    const timeout = Promise.withResolvers<null>();
    this.#cluster.simulation.time.after(timeoutMillis, () => timeout.resolve(null));
    const reply = await Promise.race([pending, timeout.promise]);
    if (reply === null) {
      this.#complain(`${what} timed out`);
    } else if (isStatus(reply) || reply.body.includes('"err_code"') || !reply.body.includes(text)) {
      this.#complain(`${what}: ${reply.headers.trim()}${reply.body}`);
    } else if (this.#now - since >= maxPauseMillis) {
      this.#complain(`${what} took ${this.#now - since} ms`);
    }
  }

  #call(api: string, body: object | null = null): Promise<void> {
    const text = body === null ? "" : JSON.stringify(body);
    return this.#expect(api, this.#client.request(`$JS.API.${api}`, text, "", timeoutMillis));
  }

  #create(name: string, config: object): Promise<void> {
    return this.#call(`CONSUMER.CREATE.S.${name}`, { stream_name: "S", config });
  }

  async #addConsumer(name: string): Promise<void> {
    await this.#create(name, { durable_name: name, ack_policy: "explicit" });
    await this.#call(`CONSUMER.DELETE.S.${name}`);
  }

  async #addStream(name: string): Promise<void> {
    await this.#call(`STREAM.CREATE.${name}`, { name, num_replicas: 3 });
    await this.#expect(`publish to ${name}`, this.#client.request(name, "", "", timeoutMillis));
    await this.#call(`STREAM.DELETE.${name}`);
  }

  async #read(): Promise<void> {
    await this.#call("STREAM.INFO.S");
    await this.#call("STREAM.MSG.GET.S", { seq: 1 });
    await this.#call("DIRECT.GET.S", { seq: 1 });
  }

  async #listKeys(id: string): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<Received>();
    const inbox = `_INBOX.keys-${id}`;
    using _subscription = this.#client.subscribe(inbox, resolve);
    const start = { deliver_policy: "last_per_subject", filter_subject: "s.fixed" };
    await this.#create(`keys-${id}`, { ...ordered, ...start, deliver_subject: inbox });
    await this.#expect(`key listing ${id}`, promise, "fixed");
    await this.#call(`CONSUMER.DELETE.S.keys-${id}`);
  }

  /** Like the official clients, it replaces its consumer after an unexpected consumer sequence. */
  async #watch(): Promise<void> {
    let [next, seenMillis] = [1, this.#now];
    for (let count = 1; !this.#isStopped; count++) {
      const name = `watch-${this.#name}-${count}`;
      let [delivered, isInOrder] = [0, true];
      using _subscription = this.#client.subscribe(`_INBOX.${name}`, ({ reply }) => {
        const [sequence, number] = reply.split(".").slice(-4).map(Number);
        isInOrder &&= number === ++delivered;
        if (isInOrder) {
          seenMillis = this.#now;
          if (sequence !== next) {
            this.#complain(`the watch got ${sequence} instead of ${next}`);
          }
          next = (sequence ?? 0) + 1;
        }
      });
      const start = { deliver_policy: "by_start_sequence", opt_start_seq: next };
      await this.#create(name, { ...ordered, ...start, deliver_subject: `_INBOX.${name}` });
      while (isInOrder && !this.#isStopped) {
        await this.#cluster.pause(20);
        if (this.#now - seenMillis >= maxPauseMillis) {
          this.#complain("the watch has stalled");
          return;
        }
      }
    }
  }

  async #publishAtomic(id: string): Promise<void> {
    for (let at = 1; at <= batchLength; at++) {
      const body = `atomic ${id} ${at}`;
      const commit = at === batchLength ? "Nats-Batch-Commit: 1\r\n" : "";
      const headers = `Nats-Batch-Id: ${id}\r\nNats-Batch-Sequence: ${at}\r\n${commit}`;
      this.published.push(body);
      if (at === 1 || at === batchLength) {
        await this.#expect(body, this.#client.request("b.atomic", body, headers, timeoutMillis));
      } else {
        this.#client.publish("b.atomic", body, "", headers);
      }
      await this.#rest(20);
    }
  }

  async #publishFast(id: string): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<Received>();
    using _subscription = this.#client.subscribe(
      `_INBOX.fast.${id}.>`,
      (reply) => reply.body.startsWith('{"type":"ack"') || resolve(reply),
    );
    for (let at = 1; at <= batchLength; at++) {
      const body = `fast ${id} ${at}`;
      const operation = at === 1 ? 0 : at < batchLength ? 1 : 2;
      await this.#rest(20);
      this.published.push(body);
      this.#client.publish("b.fast", body, `_INBOX.fast.${id}.10.fail.${at}.${operation}.$FI`);
    }
    await this.#expect(`fast ${id}`, promise, `"count":${batchLength}`);
  }
}
