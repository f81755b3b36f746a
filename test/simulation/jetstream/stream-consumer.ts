// Simulates the clients of one consumer. They pull or receive pushed messages, acknowledge some of
// them, and check every delivery against the ledgers.

import { isStatus, type Received, type SimulatedClient } from "../host/simulated-client.ts";
import { ConsumerLedger } from "./consumer-ledger.ts";
import { type ConsumerPlan, heartbeatMillis } from "./consumer-plans.ts";
import { fail, idOf } from "./stream-ledger.ts";
import type { StreamPlay } from "./stream-play.ts";

const groupMembers = 2;
const maxHeartbeatsMissed = 3;

interface Listener {
  readonly client: SimulatedClient;
  /**
   * The current connection, with the time and consumer sequence of the last message received on it.
   */
  connection: number;
  lastSeenAt: number;
  lastDelivered: number;
}

export class StreamConsumer {
  readonly #plan: ConsumerPlan;
  readonly #play: StreamPlay;
  readonly #ledger: ConsumerLedger;
  /** With AckAll, the sequence up to which all messages were acknowledged. */
  #ackedTo = 0;

  constructor(plan: ConsumerPlan, play: StreamPlay) {
    this.#plan = plan;
    this.#play = play;
    this.#ledger = new ConsumerLedger(plan.name, plan.delivery === "group");
    play.consumers.push({ plan, ledger: this.#ledger });
  }

  async run(): Promise<void> {
    await (this.#plan.delivery === "pull" ? this.#pull() : this.#listen());
    if (this.#plan.ackPolicy === "explicit") {
      this.#checkComplete();
    }
  }

  async #pull(): Promise<void> {
    const { name } = this.#plan;
    const client = this.#play.connect(name);
    const next = `$JS.API.CONSUMER.MSG.NEXT.S.${name}`;
    let idle = 0;
    while (idle < 3) {
      const batch = this.#play.random.pick([1, 5, 50]);
      const asked = JSON.stringify({ batch, expires: 500_000_000 });
      let given = 0;
      const isWhole = await client.pull(next, asked, (message) => {
        if (isStatus(message)) {
          return true;
        }
        given += 1;
        this.#take(client, message);
        return given === batch;
      });
      const isIdle = isWhole && given === 0;
      if (given === 0) {
        // A server whose stream is unavailable replies immediately, so pause before retrying.
        await this.#play.sleep(20);
      }
      // A delivered message may be redelivered if it was not acknowledged.
      idle = this.#play.isCalm && isIdle && !(await this.#hasPending(client)) ? idle + 1 : 0;
    }
  }

  async #listen(): Promise<void> {
    const { name, delivery } = this.#plan;
    const isGroup = delivery === "group";
    const listeners = Array.from({ length: isGroup ? groupMembers : 1 }, (_, at) => {
      const client = this.#play.connect(`${name}${at}`);
      const listener = { client, connection: 0, lastSeenAt: this.#play.now, lastDelivered: 0 };
      client.subscribe(`push.${name}${isGroup ? " g" : ""}`, (message) =>
        this.#hear(listener, message),
      );
      return listener;
    });
    const asking = this.#play.connect(`${name}-info`);
    for (let idle = 0; idle < 3;) {
      await this.#play.sleep(heartbeatMillis);
      for (const { client } of listeners) {
        client.ping();
      }
      if (!isGroup) {
        this.#checkHeartbeats(listeners);
      }
      idle = this.#play.isCalm && !(await this.#hasPending(asking)) ? idle + 1 : 0;
    }
  }

  #hear(listener: Listener, message: Received): void {
    this.#renew(listener);
    listener.lastSeenAt = this.#play.now;
    if (isStatus(message)) {
      this.#hearStatus(listener, message);
      return;
    }
    const previous = this.#take(listener.client, message);
    const [, , , , , sequence = 0, delivered = 0] = message.reply.split(".").map(Number);
    listener.lastDelivered = delivered;
    if (this.#plan.delivery === "push" && previous > 0) {
      this.#checkGap(previous, sequence);
    }
  }

  /** Checks that no message was skipped between two deliveries on one connection. */
  #checkGap(previous: number, sequence: number): void {
    for (let between = previous + 1; between < sequence; between++) {
      if (!(this.#ledger.has(between) || this.#play.ledger.mayBeSkipped(between))) {
        fail(`${this.#plan.name} is given ${sequence} after ${previous}, without ${between}`);
      }
    }
  }

  #hearStatus(listener: Listener, { headers, reply }: Received): void {
    const { said, random } = this.#play;
    const answerTo = reply || /Nats-Consumer-Stalled: (\S+)/.exec(headers)?.[1];
    if (answerTo !== undefined) {
      said.flowControl += 1;
      void this.#play.sleep(random.below(300)).then(() => listener.client.publish(answerTo, ""));
    }
    const last = /Nats-Last-Consumer: (\d+)/.exec(headers)?.[1];
    if (last !== undefined) {
      said.heartbeats += 1;
      if (listener.lastDelivered > 0 && Number(last) !== listener.lastDelivered) {
        fail(`${this.#plan.name} was sent ${last} messages, and heard ${listener.lastDelivered}`);
      }
    }
  }

  /** Resets the listener's state after a reconnect. */
  #renew(listener: Listener): void {
    if (listener.connection !== listener.client.connections) {
      listener.connection = listener.client.connections;
      listener.lastSeenAt = this.#play.now;
      listener.lastDelivered = 0;
    }
  }

  #checkHeartbeats(listeners: readonly Listener[]): void {
    const { now, isCalm } = this.#play;
    for (const listener of listeners) {
      this.#renew(listener);
      if (!isCalm) {
        // The server may have died without closing the connection.
        listener.lastSeenAt = now;
      } else if (now - listener.lastSeenAt > maxHeartbeatsMissed * heartbeatMillis) {
        fail(`${this.#plan.name} hears nothing since ${listener.lastSeenAt}`);
      }
    }
  }

  /**
   * For a first delivery, returns the previous sequence on the same connection. Otherwise returns
   * 0.
   */
  #take(client: SimulatedClient, message: Received): number {
    const { subject, body, reply } = message;
    const [, , , , deliveries, sequence] = reply.split(".").map(Number);
    if (sequence === undefined || deliveries === undefined) {
      fail(`a delivery without its place: ${reply}`);
    }
    const { name } = this.#plan;
    const play = this.#play;
    play.note(`${name} is given ${sequence}, ${idOf(body)}, time ${deliveries}`);
    play.counts.consumed += 1;
    play.ledger.promised(`given to ${name}`, { sequence, subject, body });
    const connection = `${client.name} ${client.connections}`;
    const previous = this.#ledger.delivered({
      sequence,
      deliveries,
      connection,
      millis: play.now,
    });
    if (this.#plan.ackPolicy !== "none") {
      this.#answer(client, reply, sequence);
    }
    return deliveries === 1 ? previous : 0;
  }

  #answer(client: SimulatedClient, reply: string, sequence: number): void {
    const { isCalm, random } = this.#play;
    const answers = ["plain", "confirmed", "none", "nak"] as const;
    switch (isCalm ? "confirmed" : random.pick(answers)) {
      case "plain":
        this.#acking(sequence);
        client.publish(reply, "+ACK");
        break;
      case "confirmed":
        this.#acking(sequence);
        void client.request(reply, "+ACK").then((answer) => {
          if (answer !== null && !isStatus(answer)) {
            this.#play.note(`${this.#plan.name} acknowledged ${sequence}`);
            this.#ledger.confirmed(sequence, this.#play.now);
          }
        });
        break;
      case "nak":
        client.publish(reply, "-NAK");
        break;
      default:
    }
  }

  #acking(sequence: number): void {
    const isAll = this.#plan.ackPolicy === "all";
    for (let one = isAll ? Math.min(this.#ackedTo, sequence) : sequence; one <= sequence; one++) {
      this.#play.acking(this.#plan.name, one);
    }
    this.#ackedTo = sequence;
  }

  async #hasPending(client: SimulatedClient): Promise<boolean> {
    const answer = await client.request(`$JS.API.CONSUMER.INFO.S.${this.#plan.name}`);
    const info = JSON.parse(answer?.body || "{}") as {
      readonly num_pending?: number;
      readonly num_ack_pending?: number;
    };
    return info.num_pending !== 0 || info.num_ack_pending !== 0;
  }

  #checkComplete(): void {
    const { ledger } = this.#play;
    for (const [sequence, { body }] of ledger.known) {
      if (!(this.#ledger.has(sequence) || ledger.mayBeSkipped(sequence))) {
        fail(`${this.#plan.name} was never given ${sequence}, ${idOf(body)}`);
      }
    }
  }
}
