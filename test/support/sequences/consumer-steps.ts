// Performs the steps of a sequence that concern a consumer, and records their effects in the model.

import type { Received } from "../../simulation/host/simulated-client.ts";
import type { Json } from "../nats-stores/api-session.ts";
import { type Connection, errorOf, statusOf, timeoutMillis } from "./connection.ts";
import { type ConsumerSettings, type ConsumerStep, hourNanos, secondNanos } from "./script.ts";
import { ascending, type ConsumerModel, nthOf, type StreamModel } from "./stream-model.ts";
import type { StepDeps } from "./stream-steps.ts";

/** A stream sequence and its delivery count. */
export type Delivery = readonly [number, number];

const wholeBatch = 200;
const maxDrainRounds = 100;
/** Less than the time after which a server ends a pull request without serving it. */
const maxPullDelayMillis = 500;
const maxLatePulls = 5;

function inSequence(deliveries: readonly Delivery[]): Delivery[] {
  return deliveries.toSorted((one, other) => one[0] - other[0] || one[1] - other[1]);
}

export class ConsumerSteps {
  readonly #connection: Connection;
  readonly #model: StreamModel;
  readonly #stream: string;
  /** The configuration that was last sent and accepted for each consumer. */
  readonly #requested: Map<string, object> = new Map();

  constructor({ connection, model, name }: StepDeps) {
    this.#connection = connection;
    this.#model = model;
    this.#stream = name;
  }

  /** Returns the result that is compared between runs. */
  async perform(step: ConsumerStep): Promise<unknown> {
    const consumer = this.#model.consumers.get(step.consumer);
    if (consumer === undefined) {
      return step.kind === "add" ? await this.#add(step.consumer, step.settings) : null;
    }
    switch (step.kind) {
      case "add":
        return null;
      case "edit":
        return await this.#edit(consumer, step.settings);
      case "delete":
        this.#model.noteLeaving(consumer);
        this.#model.consumers.delete(consumer.name);
        return errorOf(await this.#api("DELETE", consumer.name));
      case "pause":
      case "resume":
        return await this.#pause(consumer, step.kind === "pause");
      case "reset": {
        const nth = nthOf(this.#model.stored.keys(), step.nth) || 1;
        return await this.#reset(consumer, { floor: 0, first: 1, nth }[step.to]);
      }
      case "timeout":
        return await this.#timeOut(consumer);
      case "fetch":
        return await this.#fetch(consumer, step.batch, step.reply);
      default: {
        const sequence = nthOf(consumer.held.keys(), step.nth);
        await this.#reply(consumer, sequence, step.reply);
        return sequence;
      }
    }
  }

  info(name: string, fits?: (info: Json) => boolean): Promise<Json> {
    return this.#connection.required(`CONSUMER.INFO.${this.#stream}.${name}`, null, fits);
  }

  /**
   * Repeats the request for a consumer that states its replicas, as two instances of an application
   * do when they start. The stream may have been scaled since the first request.
   */
  async repeatCreation({ name, settings }: ConsumerModel, isRestored: boolean): Promise<void> {
    if (!settings.namesReplicas) {
      return;
    }
    const { num_replicas } = (await this.info(name)).config;
    // A restored consumer has the number that was adapted to its stream.
    const config = { ...this.#requested.get(name), ...(isRestored && { num_replicas }) };
    for (const repeated of [config, config]) {
      const { error } = await this.#put(name, repeated, "create");
      if (error !== undefined) {
        this.#model.report("not repeatable", `${name} rejects its creation: ${error.description}`);
      }
    }
  }

  /** Finishes the consumer's work. It must deliver all that it is owed. */
  async drain(consumer: ConsumerModel): Promise<readonly Delivery[]> {
    const { name, settings } = consumer;
    const { report } = this.#model;
    const { config } = await this.info(name);
    const { error } = await this.#put(name, config, "update");
    if (error !== undefined) {
      report("not editable", `${name} rejects its own configuration: ${error.description}`);
    }
    await this.#pause(consumer, false);
    await this.#edit(consumer, {
      max_ack_pending: 1000,
      ...(settings.order && { order: "continue" }),
    });
    const owed = this.#model.owedTo(consumer);
    const deliveries = await this.#timeOut(consumer);
    for (let round = 0, count = -1; round < maxDrainRounds && count < deliveries.length; round++) {
      count = deliveries.length;
      for (const sequence of ascending(consumer.held.keys())) {
        await this.#reply(consumer, sequence, "+ACK");
      }
      deliveries.push(...(await this.#fetch(consumer, wholeBatch, "+WPI")));
    }
    const missed = owed.filter((one) => !deliveries.some(([sequence]) => sequence === one));
    if (missed.length > 0) {
      report("undelivered", `${missed} to ${name}`);
    }
    const { num_pending: pending, num_ack_pending: unacknowledged } = await this.info(name);
    if (pending + unacknowledged > 0) {
      report("never done", `${name} has ${pending} pending, ${unacknowledged} unacknowledged`);
    }
    return inSequence(deliveries);
  }

  #api(verb: string, name: string, body: object | null = null): Promise<Json> {
    return this.#connection.api(`CONSUMER.${verb}.${this.#stream}.${name}`, body);
  }

  async #put(name: string, config: object, action: string): Promise<Json> {
    const reply = await this.#api("CREATE", name, { stream_name: this.#stream, config, action });
    if (reply.error === undefined) {
      this.#requested.set(name, config);
    }
    return reply;
  }

  #configOf(name: string, settings: ConsumerSettings): object {
    const { filters = [], order, isPush, hasDeadLetters, namesReplicas, ...others } = settings;
    const subjects = filters.map((filter) => `${this.#stream}.${filter}`);
    return {
      durable_name: name,
      ack_policy: "explicit",
      ack_wait: hourNanos,
      ...others,
      ...(subjects.length === 1 ? { filter_subject: subjects[0] } : { filter_subjects: subjects }),
      ...(isPush && { deliver_subject: `push.${this.#stream}.${name}` }),
      ...(namesReplicas && { num_replicas: this.#model.config.num_replicas }),
      metadata: {
        ...(order && { "midge.order.key": "subject", "midge.order.on_failure": order }),
        // An update that omits the key keeps the subject.
        ...(hasDeadLetters !== undefined && {
          "midge.dead_letter.subject": hasDeadLetters ? `dead.${this.#stream}` : "",
        }),
      },
    };
  }

  async #add(name: string, settings: ConsumerSettings): Promise<unknown> {
    const error = errorOf(await this.#put(name, this.#configOf(name, settings), "create"));
    if (error === null) {
      this.#model.addConsumer(name, settings);
    }
    return error;
  }

  async #edit(consumer: ConsumerModel, changes: ConsumerSettings): Promise<unknown> {
    const { name, settings } = consumer;
    const config = this.#configOf(name, { ...settings, ...changes });
    const error = errorOf(await this.#put(name, config, "update"));
    if (error === null) {
      if (changes.filters !== undefined) {
        this.#model.noteLeaving(consumer, changes.filters);
        this.#model.noteMoved();
      }
      consumer.edited(changes);
      await this.#awaitDeadLetters(consumer);
    }
    return error;
  }

  async #awaitDeadLetters({ name, settings, exhausted, deliveries }: ConsumerModel): Promise<void> {
    if (settings.hasDeadLetters) {
      const isRemoving = this.#model.config.retention !== "limits";
      this.#model.excuse(isRemoving ? exhausted.intersection(deliveries) : []);
      await this.info(name, (info) => !info.dead_letters);
    }
  }

  async #pause(consumer: ConsumerModel, isPaused: boolean): Promise<unknown> {
    consumer.isPaused = isPaused;
    const request = isPaused ? { pause_until: "2100-01-01T00:00:00Z" } : {};
    return errorOf(await this.#api("PAUSE", consumer.name, request));
  }

  async #reset(consumer: ConsumerModel, seq: number): Promise<unknown> {
    const reply = await this.#api("RESET", consumer.name, seq > 0 ? { seq } : null);
    if (reply.error === undefined) {
      consumer.reset(seq, reply.reset_seq, this.#model.last);
      this.#model.noteStart(consumer);
      this.#model.noteMoved();
    }
    return [seq, errorOf(reply)];
  }

  /** Lets the ack wait of all unacknowledged messages expire, and fetches them. */
  async #timeOut(consumer: ConsumerModel): Promise<Delivery[]> {
    const { name, settings, isPaused } = consumer;
    if (isPaused) {
      return [];
    }
    const brief = { ...settings, ack_wait: secondNanos / 20, backoff: null };
    await this.#put(name, this.#configOf(name, brief), "update");
    // No request shows that an ack wait has expired.
    await this.#connection.pause(500);
    await this.#edit(consumer, {});
    return inSequence(await this.#fetch(consumer, wholeBatch, "+WPI"));
  }

  /**
   * A pull request can expire before a busy server serves it, so a short batch is completed if the
   * server was late. The short batch of a punctual server is final.
   */
  async #pulled(consumer: ConsumerModel, batch: number): Promise<Received[]> {
    const { clock } = this.#connection.host;
    // A `no_wait` request does not end while the consumer is full or, on nats-server, paused.
    const mayWait = consumer.isPaused || consumer.settings["max_ack_pending"] < 1000;
    const messages: Received[] = [];
    for (let round = 0; round <= maxLatePulls && messages.length < batch; round++) {
      const start = clock.monotonicMillis();
      const pull = this.#pull(consumer.name, batch - messages.length, mayWait ? secondNanos : 0);
      // The duration of a pull that waits does not show a delay, but that of the next request does.
      await (mayWait ? this.info(consumer.name) : pull);
      const isLate = clock.monotonicMillis() - start > maxPullDelayMillis;
      messages.push(...(await pull));
      if (!isLate) {
        break;
      }
    }
    return messages;
  }

  async #pull(name: string, batch: number, expires: number): Promise<Received[]> {
    const connection = this.#connection;
    const inbox = connection.newInbox();
    const messages: Received[] = [];
    const { promise, resolve } = Promise.withResolvers<string>();
    using _timer = connection.host.timers.after(timeoutMillis, () => resolve("no response"));
    using _subscription = connection.client.subscribe(inbox, (message) => {
      if (message.reply === "" || messages.push(message) === batch) {
        resolve(statusOf(message));
      }
    });
    const request = JSON.stringify({ batch, no_wait: true, expires });
    connection.client.publish(`$JS.API.CONSUMER.MSG.NEXT.${this.#stream}.${name}`, request, inbox);
    const status = await promise;
    if (!["", "404", "408"].includes(status)) {
      this.#model.report("fetch failed", status);
    }
    return messages;
  }

  async #pushed({ name }: ConsumerModel): Promise<Received[]> {
    const messages: Received[] = [];
    {
      const subject = `push.${this.#stream}.${name}`;
      using _subscription = this.#connection.client.subscribe(subject, (one) => messages.push(one));
      await this.info(name, (info) => info.push_bound === true);
      for (let count = -1; count < messages.length;) {
        count = messages.length;
        await this.#connection.pause(300);
        await this.info(name);
      }
    }
    await this.info(name, (info) => !info.push_bound);
    return messages;
  }

  /** `reply` is sent for each message. Waiting for a `+WPI` makes the deliveries durable. */
  async #fetch(consumer: ConsumerModel, batch: number, reply: string): Promise<Delivery[]> {
    const model = this.#model;
    const { settings } = consumer;
    consumer.passed = Math.max(consumer.passed, model.last);
    const messages = await (settings.isPush
      ? this.#pushed(consumer)
      : this.#pulled(consumer, batch));
    const deliveries = messages.map((message): Delivery => {
      const [count = 0, sequence = 0] = message.reply.split(".").slice(-5).map(Number);
      model.noteDelivered(consumer, sequence, count, message.body);
      consumer.held.set(sequence, message.reply);
      return [sequence, count];
    });
    consumer.noteExhausted();
    for (const [at, [sequence]] of deliveries.entries()) {
      const isLast = at === deliveries.length - 1;
      if (settings["ack_policy"] === "none") {
        model.noteAcknowledged(consumer, sequence);
      } else if (isLast || reply !== "+WPI") {
        await this.#reply(consumer, sequence, reply, isLast);
      }
    }
    return deliveries;
  }

  async #reply(
    consumer: ConsumerModel,
    sequence: number,
    word: string,
    waits = true,
  ): Promise<void> {
    const { client } = this.#connection;
    const subject = consumer.held.get(sequence);
    if (subject === undefined) {
      return;
    }
    // The server does not confirm a `-NAK` that it ignores.
    const isNak = word.startsWith("-NAK");
    if (!waits) {
      client.publish(subject, word);
    } else if (
      !((await client.request(subject, word, "", isNak ? 3000 : timeoutMillis)) || isNak)
    ) {
      this.#model.report("unconfirmed", `${word} of ${sequence}`);
    }
    if (word === "+ACK" || word === "+TERM") {
      this.#noteAcknowledged(consumer, sequence);
    } else if (word === "-NAK") {
      consumer.held.delete(sequence);
      consumer.queued.add(sequence);
      consumer.rejected.add(sequence);
    } else if (isNak) {
      consumer.postponed.add(sequence);
    }
    if (waits && (isNak || word === "+TERM")) {
      await this.#awaitDeadLetters(consumer);
    }
  }

  #noteAcknowledged(consumer: ConsumerModel, sequence: number): void {
    const earlier = consumer.settings["ack_policy"] === "all" ? consumer.deliveries.keys() : [];
    for (const one of [...earlier, sequence].filter((other) => other <= sequence)) {
      if (one < sequence && consumer.exhausted.has(one)) {
        this.#model.lingering.add(one);
      }
      this.#model.noteAcknowledged(consumer, one);
    }
  }
}
