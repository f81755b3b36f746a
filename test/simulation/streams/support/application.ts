// Runs an application that never retries against the stream S and its consumer w, and records what
// it notices.

import { isStatus, type Received, type SimulatedClient } from "../../host/simulated-client.ts";
import type { StreamCluster } from "./stream-cluster.ts";

const stepMillis = 12;
const timeoutMillis = 5000;
const minPauseMillis = 1000;
const batch = 20;
const expiresMillis = 30_000;
const pullBody = JSON.stringify({ batch, expires: expiresMillis * 1e6 });

export class Application {
  /** Every error, timeout and unexpected status. */
  readonly errors: string[] = [];
  /** The pull requests that ended before their time. */
  earlyExpiries = 0;
  /** The bodies of all publishes in order, and the sequences of those that were acknowledged. */
  readonly published: string[] = [];
  readonly acknowledged: Map<string, number> = new Map();
  /** The bodies of the deliveries to its worker. */
  readonly jobs: string[] = [];
  /** The long waits for a response that came, or between two jobs. */
  readonly pauses: {
    readonly what: string;
    readonly millis: number;
    readonly endMillis: number;
  }[] = [];
  readonly #cluster: StreamCluster;
  readonly #client: SimulatedClient;
  readonly #requests: Promise<void>[] = [];
  readonly #running: Promise<void>;
  #isStopped = false;
  #wanted = 0;
  #expiresAt = 0;
  #jobMillis: number;

  constructor(cluster: StreamCluster, client: SimulatedClient) {
    this.#cluster = cluster;
    this.#client = client;
    this.#jobMillis = this.#now;
    client.subscribe(`_INBOX.jobs-${client.name}`, (message) => this.#work(message));
    this.#pull();
    this.#running = this.#run();
  }

  get #now(): number {
    return this.#cluster.simulation.time.monotonicMillis();
  }

  /** Resolves when every request has ended. The worker goes on. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
    await Promise.all(this.#requests);
  }

  async #run(): Promise<void> {
    const { name } = this.#client;
    for (let count = 1; !this.#isStopped; count++) {
      const body = `${name} ${count}`;
      const subject = `s.${name}-${count % 50}`;
      this.published.push(body);
      if (count % 3 === 0) {
        this.#client.publish(subject, body);
      } else {
        this.#request(subject, body, (reply) =>
          this.acknowledged.set(body, JSON.parse(reply.body).seq),
        );
      }
      if (count % 5 === 0) {
        this.#request(
          count % 2 === 0 ? "$JS.API.DIRECT.GET.S.s.fixed" : "$JS.API.CONSUMER.INFO.S.w",
          "",
        );
      }
      await this.#cluster.pause(stepMillis);
    }
  }

  #request(subject: string, body: string, onReply?: (reply: Received) => void): void {
    const since = this.#now;
    const conclude = (reply: Received | null): void => {
      if (reply !== null) {
        this.#waited(subject, since);
      }
      if (
        reply === null ||
        isStatus(reply) ||
        reply.body.startsWith('{"error"') ||
        reply.body.includes('"err_code"')
      ) {
        const code =
          reply === null
            ? "timeout"
            : (/"err_code":(\d+)/.exec(reply.body)?.[1] ?? reply.headers.slice(9, 12));
        this.errors.push(`${subject.startsWith("s.") ? "publish" : subject} ${code}`);
      } else {
        onReply?.(reply);
      }
    };
    this.#requests.push(this.#client.request(subject, body, "", timeoutMillis).then(conclude));
  }

  #waited(what: string, sinceMillis: number): void {
    const millis = this.#now - sinceMillis;
    if (millis >= minPauseMillis) {
      this.pauses.push({ what, millis, endMillis: this.#now });
    }
  }

  #pull(): void {
    this.#wanted = batch;
    this.#expiresAt = this.#now + expiresMillis;
    this.#client.publish(
      "$JS.API.CONSUMER.MSG.NEXT.S.w",
      pullBody,
      `_INBOX.jobs-${this.#client.name}`,
    );
  }

  /**
   * Like the official clients, it pulls again only after its batch, or after a 408 that counts the
   * missing messages.
   */
  #work(message: Received): void {
    if (!isStatus(message)) {
      if (!this.#isStopped) {
        this.#waited("job", this.#jobMillis);
      }
      this.#jobMillis = this.#now;
      this.jobs.push(message.body);
      this.#client.publish(message.reply, "+ACK");
      if (--this.#wanted === 0) {
        this.#pull();
      }
    } else if (/^NATS\/1\.0 408 .*Nats-Pending-Messages: [1-9]/s.test(message.headers)) {
      this.earlyExpiries += Number(this.#now < this.#expiresAt);
      this.#pull();
    } else {
      this.errors.push(`pull ${message.headers.slice(9, 12)}`);
    }
  }
}
