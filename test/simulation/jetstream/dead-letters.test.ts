// Tests dead letters while the server loses power at any moment. Each abandoned message must be
// stored in the dead-letter stream exactly once, and none may be lost between the two streams.

import { expect, test } from "bun:test";
import { defaultOptions, type Options } from "../../../src/config/options/options.ts";
import { Server } from "../../../src/server/server.ts";
import { type Received, SimulatedClient } from "../host/simulated-client.ts";
import { Simulation } from "../host/simulation.ts";

const serverAddress = "10.0.0.1";
const clientAddress = "10.0.0.2";
const orders = 12;
const failures = 5;
/**
 * Twice the slowest sync, so that some failures occur before the dead letter is stored, and some
 * before the original is settled.
 */
const latestMillis = 40;
const metadata = { "midge.dead_letter.subject": "dead.orders" };

/** The duplicate window is either longer or shorter than the outage. */
test.each([
  [1, 0],
  [2, 0],
  [1, 500],
  [4, 500],
])(
  "dead letters survive a power failure while in flight (seed %d, power off for %d ms)",
  async (seed, downMillis) => {
    const run = new LetterRun(seed, downMillis);
    await run.simulation.time.until(() => run.isOver);
    expect(run.failure).toBeNull();
    expect(run.failures).toBeGreaterThan(2);
    expect(run.letters.toSorted()).toEqual(run.wanted);
    expect(run.left).toBe(0);
  },
);

class LetterRun {
  readonly simulation: Simulation;
  /** Bodies of dead letters, in order. */
  letters: string[] = [];
  /** Orders that are still in the work queue. */
  left = -1;
  failures = 0;
  isOver = false;
  failure: unknown = null;
  readonly #client: SimulatedClient;
  readonly #downMillis: number;
  #isFailing = false;

  constructor(seed: number, downMillis: number) {
    this.#downMillis = downMillis;
    this.simulation = new Simulation(seed);
    const { network, timers } = this.simulation.machine(clientAddress).begin();
    const server = { host: serverAddress, port: 4222 };
    this.#client = new SimulatedClient("C", { network, timers, server });
    this.#client.subscribe("dead.>", () => {
      if (!this.#isFailing && this.failures < failures) {
        void this.#losePower();
      }
    });
    this.#start();
    this.#work().catch((failure: unknown) => {
      this.failure = failure;
      this.isOver = true;
    });
  }

  get wanted(): string[] {
    return Array.from({ length: orders }, (_, at) => `order ${at}`).sort();
  }

  /** Cuts the power shortly after a dead letter was sent. */
  async #losePower(): Promise<void> {
    this.#isFailing = true;
    this.failures += 1;
    await this.#sleep(this.simulation.random.below(latestMillis));
    this.simulation.machine(serverAddress).losePower();
    await this.#sleep(this.#downMillis);
    this.#start();
    this.#isFailing = false;
  }

  #start(): void {
    const options: Options = {
      ...defaultOptions,
      client: { host: "0.0.0.0", port: 4222 },
      jetStream: { ...defaultOptions.jetStream, isEnabled: true, storeDir: "/data" },
    };
    const host = this.simulation.machine(serverAddress).begin();
    new Server(options, host).start().catch(() => undefined);
  }

  async #work(): Promise<void> {
    await this.#create("ORDERS", "orders.>", "workqueue");
    await this.#create("DEAD", "dead.>", "limits");
    const config = {
      durable_name: "W",
      ack_policy: "explicit",
      ack_wait: 200_000_000,
      max_deliver: 2,
      metadata,
    };
    await this.#insist(
      "$JS.API.CONSUMER.DURABLE.CREATE.ORDERS.W",
      JSON.stringify({ stream_name: "ORDERS", config }),
    );
    for (const order of this.wanted) {
      await this.#insist("orders.new", order, `Nats-Msg-Id: ${order}\r\n`);
    }
    const asked = JSON.stringify({ batch: 3, expires: 300_000_000 });
    for (let idle = 0; idle < 5;) {
      let given = 0;
      await this.#client.pull("$JS.API.CONSUMER.MSG.NEXT.ORDERS.W", asked, (message) => {
        given += message.reply === "" ? 0 : 1;
        if (given % 3 === 1) {
          this.#client.publish(message.reply, "+TERM");
        }
        return message.reply === "";
      });
      await this.#sleep(20);
      idle = given === 0 ? idle + 1 : 0;
    }
    await this.#read();
    this.isOver = true;
  }

  async #read(): Promise<void> {
    const { state } = await this.#insist("$JS.API.STREAM.INFO.ORDERS", "");
    this.left = state?.messages ?? -1;
    const dead = await this.#insist("$JS.API.STREAM.INFO.DEAD", "");
    for (let seq = 1; seq <= (dead.state?.last_seq ?? 0); seq++) {
      const { message } = await this.#insist(
        "$JS.API.STREAM.MSG.GET.DEAD",
        JSON.stringify({ seq }),
      );
      this.letters.push(atob(message?.data ?? ""));
    }
  }

  async #create(name: string, subject: string, retention: string): Promise<void> {
    const config = {
      name,
      subjects: [subject],
      retention,
      storage: "file",
      num_replicas: 1,
      duplicate_window: this.#downMillis === 0 ? 0 : 100_000_000,
    };
    await this.#insist(`$JS.API.STREAM.CREATE.${name}`, JSON.stringify(config));
  }

  /** Retries the request until it succeeds. */
  async #insist(subject: string, body: string, headers = ""): Promise<Answer> {
    for (;;) {
      const answer: Received | null = await this.#client.request(subject, body, headers);
      const said = JSON.parse(answer?.body || '{"error":{}}') as Answer;
      if (said.error === undefined) {
        return said;
      }
      await this.#sleep(50);
    }
  }

  #sleep(millis: number): Promise<void> {
    return new Promise((resolve) => {
      this.simulation.time.after(millis, resolve);
    });
  }
}

interface Answer {
  readonly error?: unknown;
  readonly state?: { readonly messages: number; readonly last_seq: number };
  readonly message?: { readonly data?: string };
}
