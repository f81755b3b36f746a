// A durable pull consumer whose client checks what the server promises: a message never returns
// after its acknowledgement was confirmed, the ack floor never falls, and a message id always has
// the same sequence.

import type { Received, SimulatedClient } from "../../host/simulated-client.ts";
import { idOf, type Load, success } from "../support/workload.ts";

const batch = 25;
const drainPulls = 60;

export class CheckedConsumer {
  /** The stream sequence of each message id that was delivered. */
  readonly #delivered: Map<string, number> = new Map();
  /** When each message id was last received. */
  readonly receivedMillis: Map<string, number> = new Map();
  readonly #confirmed: Set<string> = new Set();
  readonly #load: Load;
  readonly #stream: string;
  readonly #name: string;
  #floor = 0;

  constructor(load: Load, stream: string, name: string) {
    this.#load = load;
    this.#stream = stream;
    this.#name = name;
  }

  get #path(): string {
    return `${this.#stream}.${this.#name}`;
  }

  async create(): Promise<void> {
    const config = { ack_policy: "explicit", durable_name: this.#name, ack_wait: 2_000_000_000 };
    const request = { stream_name: this.#stream, config };
    await this.#load.cluster.ask(0, `$JS.API.CONSUMER.CREATE.${this.#path}`, request, success);
  }

  async run(): Promise<void> {
    while (await this.#load.next(100)) {
      await this.#pull(200);
    }
  }

  /** Consumes until nothing is pending. Throws if one of these message ids was never delivered. */
  async drain(ids: Iterable<string>): Promise<void> {
    let info: ConsumerInfo | null = null;
    const isDrained = (): boolean => info?.num_pending === 0 && info.num_ack_pending === 0;
    for (let left = drainPulls; left > 0 && !isDrained(); left--) {
      await this.#pull(500);
      await this.#load.cluster.pause(200);
      info = await this.#info();
    }
    if (!isDrained()) {
      throw new Error(`consumer ${this.#path} does not drain: ${JSON.stringify(info)}`);
    }
    const missed = [...ids].filter((id) => !this.#delivered.has(id));
    if (missed.length > 0) {
      throw new Error(`consumer ${this.#path} never received ${missed.join(" ")}`);
    }
  }

  async #pull(expiresMillis: number): Promise<void> {
    const client = this.#load.anyClient();
    const taken: Received[] = [];
    const acknowledgesAtOnce = this.#load.cluster.simulation.random.isOne(2);
    const request = JSON.stringify({ batch, expires: expiresMillis * 1_000_000 });
    await client.pull(`$JS.API.CONSUMER.MSG.NEXT.${this.#path}`, request, (message) => {
      const isDelivery = message.reply.startsWith("$JS.ACK");
      if (isDelivery) {
        taken.push(message);
      }
      if (isDelivery && acknowledgesAtOnce) {
        client.publish(message.reply, "+ACK");
      }
      return !isDelivery || taken.length === batch;
    });
    for (const message of taken) {
      this.#note(message);
    }
    if (acknowledgesAtOnce) {
      return;
    }
    const last = taken.pop();
    for (const { reply } of taken) {
      client.publish(reply, "+ACK");
    }
    if (last !== undefined) {
      await this.#acknowledgeAndWait(client, last);
    }
  }

  #note({ reply, body }: Received): void {
    const id = idOf(body);
    const tokens = reply.split(".");
    const sequence = Number(tokens[tokens.length === 9 ? 5 : 7]);
    const earlier = this.#delivered.get(id) ?? sequence;
    if (earlier !== sequence) {
      throw new Error(`${id} was stored twice: delivered as ${earlier} and as ${sequence}`);
    }
    if (this.#confirmed.has(id) && !this.#load.hasClockStopped) {
      throw new Error(`${id} was redelivered after its acknowledgement was confirmed`);
    }
    this.#delivered.set(id, sequence);
    this.receivedMillis.set(id, this.#load.cluster.simulation.time.monotonicMillis());
  }

  async #acknowledgeAndWait(client: SimulatedClient, { reply, body }: Received): Promise<void> {
    const floor = (await this.#info())?.ack_floor.stream_seq ?? 0;
    const answer = await client.request(reply, "+ACK", "", 1000);
    if (answer !== null && answer.headers === "") {
      this.#confirmed.add(idOf(body));
      // A confirmation also covers all earlier acknowledgements.
      this.#floor = Math.max(this.#floor, floor);
    }
  }

  async #info(): Promise<ConsumerInfo | null> {
    const subject = `$JS.API.CONSUMER.INFO.${this.#path}`;
    const body = success(await this.#load.anyClient().request(subject, "", "", 300));
    const info = body === null ? null : (JSON.parse(body) as ConsumerInfo);
    if (this.#load.cluster.at(info?.cluster?.leader ?? "") === this.#load.unaware) {
      // A deposed leader lacks its successor's acknowledgements, and counts some that it can no
      // longer commit.
      return null;
    }
    if (info !== null && info.ack_floor.stream_seq < this.#floor) {
      throw new Error(`the ack floor fell from ${this.#floor} to ${info.ack_floor.stream_seq}`);
    }
    return info;
  }
}

interface ConsumerInfo {
  readonly cluster?: { readonly leader?: string };
  readonly num_pending: number;
  readonly num_ack_pending: number;
  readonly ack_floor: { readonly stream_seq: number };
}
