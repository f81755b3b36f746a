// Consumes as an application would: before the move it finishes some jobs and leaves others open,
// and afterwards it finishes all.

import assert from "node:assert/strict";
import type { Msg } from "@nats-io/transport-node";
import { hashOf } from "../../fuzz/delivery-dice.ts";
import type { ApiSession, Json } from "../../support/nats-stores/api-session.ts";
import { hourNanos } from "./settings.ts";
import { eventually } from "./traffic.ts";

export interface Delivery {
  readonly sequence: number;
  readonly count: number;
  readonly reply: string;
}

const maxJobs = 500;
const delayedRetry = `-NAK {"delay":${hourNanos}}`;
const responses = ["+ACK", "+ACK", "+ACK", "+TERM", "+WPI", delayedRetry, "-NAK", "-NAK"] as const;

/**
 * The deliveries of the other consumers depend on timing, so only their settings and positions are
 * compared.
 */
export function isWorkable(config: Json): boolean {
  return config.replay_policy !== "original" && config.priority_policy !== "pinned_client";
}

export class Worker {
  readonly #config: Json;
  readonly #stream: string;
  /** The stream's and the consumer's name, as in API subjects. */
  readonly #path: string;
  /** The acknowledgement subjects of the jobs that are not finished, by sequence. */
  readonly #open: Map<number, string> = new Map();
  /** How many jobs were returned and may come again at once. */
  #returned = 0;

  constructor(stream: string, config: Json) {
    this.#config = config;
    this.#stream = stream;
    this.#path = `${stream}.${config.name}`;
  }

  get openJobs(): readonly number[] {
    return [...this.#open.keys()];
  }

  /**
   * Equal salts give equal responses to equal deliveries. A push consumer delivers all that it has.
   */
  async work(session: ApiSession, jobs: number, salt: number): Promise<void> {
    if (this.#config.pause_until) {
      return;
    }
    for await (const { sequence, count, reply } of this.#deliveries(session, jobs)) {
      const drawn = responses[hashOf(`${salt} ${sequence} ${count}`) % responses.length] ?? "+ACK";
      // Only nats-server keeps a last delivery pending during the delay of its -NAK.
      const isKept =
        drawn === delayedRetry
          ? count === this.#config.max_deliver
          : drawn === "-NAK" && this.#config.deliver_subject;
      const response = isKept ? "+WPI" : drawn;
      await this.#respond(session, reply, response);
      if (response === "+ACK" || response === "+TERM") {
        this.#open.delete(sequence);
      } else {
        this.#open.set(sequence, reply);
      }
    }
  }

  /**
   * Asks for the open jobs again, on the subjects with which they were delivered. Even one that was
   * returned already needs this: nats-server does not reveal that it was, so after a move it would
   * wait for `ack_wait`.
   */
  async returnOpenJobs(session: ApiSession): Promise<void> {
    for (const [seq, reply] of this.#open) {
      const { message } = await session.api(`STREAM.MSG.GET.${this.#stream}`, { seq });
      const { ack_floor, delivered } = await session.require(`CONSUMER.INFO.${this.#path}`);
      // nats-server ignores a NAK whose consumer sequence is not above its ack floor, which can
      // pass a job that is still open.
      const tokens = reply.split(".");
      const isPassed = Number(tokens.at(-3)) <= ack_floor.consumer_seq;
      const subject = isPassed ? tokens.with(-3, `${delivered.consumer_seq}`).join(".") : reply;
      await this.#respond(session, subject, message ? "-NAK" : "+ACK");
    }
  }

  async finishAll(session: ApiSession): Promise<readonly Delivery[]> {
    if (this.#config.pause_until) {
      await session.require(`CONSUMER.PAUSE.${this.#path}`, {});
    }
    const finished: Delivery[] = [];
    await eventually(async () => {
      // All available jobs are fetched first, because with the ack policy "all" one acknowledgement
      // could finish others.
      const fetch = (): Promise<Delivery[]> => Array.fromAsync(this.#deliveries(session, maxJobs));
      for (
        let batch = await fetch();
        batch.length > 0 && finished.length < maxJobs;
        batch = await fetch()
      ) {
        for (const delivery of batch) {
          finished.push(delivery);
          await this.#respond(session, delivery.reply, "+ACK");
        }
      }
      const info = await session.require(`CONSUMER.INFO.${this.#path}`);
      // nats-server can keep counting a job that is below its ack floor.
      const isAcknowledged = info.ack_floor.consumer_seq === info.delivered.consumer_seq;
      assert.equal(
        info.num_pending + (isAcknowledged ? 0 : info.num_ack_pending),
        0,
        `jobs remain: ${this.#path} ${JSON.stringify({ ...info, config: undefined })}`,
      );
    }, 10_000);
    return finished.sort((one, other) => one.sequence - other.sequence);
  }

  async #respond(session: ApiSession, reply: string, response: string): Promise<void> {
    if (this.#config.ack_policy !== "none") {
      await send(session, reply, response);
      this.#returned += response === "-NAK" ? 1 : 0;
    }
  }

  async *#deliveries(session: ApiSession, jobs: number): AsyncGenerator<Delivery> {
    if (this.#config.deliver_subject) {
      yield* await this.#pushed(session);
      return;
    }
    for (let job = 0; job < jobs; job++) {
      const delivery = await this.#pull(session);
      if (delivery === null) {
        this.#returned = 0;
        return;
      }
      this.#returned -= delivery.count > 1 ? 1 : 0;
      yield delivery;
    }
  }

  /**
   * At `max_ack_pending` a server keeps even a `no_wait` request, so one is sent only if a retry
   * may come, and it expires.
   */
  async #pull(session: ApiSession): Promise<Delivery | null> {
    const { max_ack_pending: limit, priority_groups: groups } = this.#config;
    const isFull =
      limit && (await session.require(`CONSUMER.INFO.${this.#path}`)).num_ack_pending >= limit;
    if (isFull && this.#returned <= 0) {
      return null;
    }
    const wait = isFull ? { expires: 1_000_000_000 } : { no_wait: true };
    const request = JSON.stringify({ batch: 1, group: groups?.[0], ...wait });
    const message = await send(session, `$JS.API.CONSUMER.MSG.NEXT.${this.#path}`, request);
    return message.reply ? deliveryOf(message) : null;
  }

  async #pushed(session: ApiSession): Promise<readonly Delivery[]> {
    const { deliver_subject: subject, deliver_group: queue } = this.#config;
    const info = (): Promise<Json> => session.require(`CONSUMER.INFO.${this.#path}`);
    const before = (await info()).delivered.consumer_seq;
    const received: Delivery[] = [];
    const subscription = session.connection.subscribe(subject, {
      queue,
      callback: (_, message) => {
        if (message.reply?.startsWith("$JS.ACK.")) {
          received.push(deliveryOf(message));
        } else {
          message.respond();
        }
      },
    });
    await eventually(async () => {
      const { push_bound, num_pending, delivered } = await info();
      assert.deepEqual(
        [this.#path, push_bound, num_pending, delivered.consumer_seq],
        [this.#path, true, 0, before + received.length],
      );
    });
    await subscription.drain();
    await eventually(async () => assert.ok(!(await info()).push_bound));
    return received;
  }
}

function deliveryOf({ reply = "" }: Msg): Delivery {
  const [count, sequence] = reply.split(".").slice(-5);
  return { sequence: Number(sequence), count: Number(count), reply };
}

function send({ connection }: ApiSession, subject: string, body: string): Promise<Msg> {
  return connection.request(subject, body, { timeout: 15_000, noMux: true }).catch((cause) => {
    throw new Error(`${subject} ${body}: ${cause}`);
  });
}
