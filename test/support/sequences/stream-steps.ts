// Performs the steps of a sequence that concern its stream, and records their effects in the model.

import type { Json } from "../nats-stores/api-session.ts";
import { type Connection, decoded, errorOf, timeoutMillis } from "./connection.ts";
import {
  hourNanos,
  type Message,
  type StreamStep,
  scheduleSubject,
  secondNanos,
} from "./script.ts";
import { nthOf, type StreamModel } from "./stream-model.ts";

export interface StepDeps {
  readonly connection: Connection;
  readonly model: StreamModel;
  /** The stream's name, which is also the first token of its subjects. */
  readonly name: string;
}

export function presentIn({ state }: Json): number[] {
  const length = state.messages === 0 ? 0 : state.last_seq - state.first_seq + 1;
  const all = Array.from({ length }, (_, at) => state.first_seq + at);
  return all.filter((sequence) => !state.deleted?.includes(sequence));
}

export function streamInfo(
  connection: Connection,
  name: string,
  fits?: (info: Json) => boolean,
): Promise<Json> {
  return connection.required(`STREAM.INFO.${name}`, { deleted_details: true }, fits);
}

function bodyOf({ id, headers, bytes = 0 }: Message): string {
  return "Nats-Incr" in headers ? "" : `m${id}`.padEnd(bytes, ` ${id}`);
}

export class StreamSteps {
  readonly #connection: Connection;
  readonly #model: StreamModel;
  readonly #name: string;
  readonly #replicas: number;
  /** The messages that a timer of the server is about to remove. */
  #expiring: readonly number[] = [];

  constructor({ connection, model, name }: StepDeps, replicas: number) {
    this.#connection = connection;
    this.#model = model;
    this.#name = name;
    this.#replicas = replicas;
  }

  /** Returns the result that is compared between runs. */
  perform(step: StreamStep): Promise<unknown> {
    switch (step.kind) {
      case "create":
        return this.#create(step.settings);
      case "update":
        return this.#update(step.settings);
      case "publish":
      case "batch":
        return this.#publish(step.messages, step.kind === "batch");
      case "expire":
        return this.#expire(step.message);
      case "schedule":
        return this.#schedule(step.message);
      case "age":
        return this.#age();
      case "purge":
        return this.#purge(step.filter, step.keep, step.nth);
      default:
        return this.#remove(step.nth, step.erases);
    }
  }

  /** Returns the stream's info, once its short TTLs have expired and its schedule has fired. */
  async settled(): Promise<Json> {
    const expiring = this.#expiring;
    this.#expiring = [];
    const isSettled = (info: Json): boolean =>
      expiring.length === 0 ||
      (info.state.last_seq >= this.#model.last &&
        !presentIn(info).some((sequence) => expiring.includes(sequence)));
    return await streamInfo(this.#connection, this.#name, isSettled);
  }

  #api(verb: string, body: object): Promise<Json> {
    return this.#connection.api(`STREAM.${verb}.${this.#name}`, body);
  }

  #absolute({ subjects, subject_transform: transform, republish, ...others }: Json): Json {
    const name = this.#name;
    const { src, dest } = transform ?? {};
    return {
      ...others,
      ...(subjects && { subjects: subjects.map((subject: string) => `${name}.${subject}`) }),
      ...(transform !== undefined && {
        subject_transform: transform && { src: `${name}.${src}`, dest: `${name}.${dest}` },
      }),
      ...(republish !== undefined && {
        republish: republish && { src: `${name}.>`, dest: `again.${name}.>` },
      }),
    };
  }

  async #create(settings: Json): Promise<null> {
    const config = this.#absolute({
      subjects: [">"],
      ...settings,
      name: this.#name,
      num_replicas: this.#replicas,
      duplicate_window: hourNanos,
    });
    config.discard_new_per_subject &&= config.max_msgs_per_subject > 0;
    const reply = await this.#connection.required(`STREAM.CREATE.${this.#name}`, config);
    this.#model.configured(reply.config);
    return null;
  }

  async #update(changes: Json): Promise<unknown> {
    const reply = await this.#api("UPDATE", { ...this.#model.config, ...this.#absolute(changes) });
    this.#model.configured(reply.config ?? this.#model.config);
    return errorOf(reply);
  }

  async #age(): Promise<unknown> {
    const age = secondNanos / 2;
    const error = await this.#update({ max_age: age, duplicate_window: age });
    if (error === null && this.#model.config.max_age > 0) {
      const aging = [...this.#model.stored].filter(([, { neverExpires }]) => !neverExpires);
      this.#willExpire(aging.map(([sequence]) => sequence));
      await this.settled();
    }
    return [error, await this.#update({ max_age: 0 })];
  }

  #willExpire(sequences: readonly number[]): void {
    this.#expiring = [...this.#expiring, ...sequences];
    this.#model.excuse(sequences);
  }

  async #expire(message: Message): Promise<unknown> {
    const model = this.#model;
    const { subject } = message;
    const { last, config } = model;
    const isOnly = config.max_msgs_per_subject === 1 || model.sequencesOf([subject]).length === 0;
    const result = await this.#publish([{ ...message, headers: { "Nats-TTL": "1s" } }], false);
    if (model.last > last) {
      this.#willExpire([model.last]);
      if (isOnly && config.subject_delete_marker_ttl > 0) {
        model.noteStored(model.last + 1, { subject, body: "" }, "sub");
        this.#willExpire(config.subject_delete_marker_ttl === secondNanos ? [model.last] : []);
      }
    }
    return result;
  }

  async #schedule(message: Message): Promise<unknown> {
    const model = this.#model;
    const { last } = model;
    const due = new Date(this.#connection.host.clock.wallMillis() + 1000);
    const headers = {
      "Nats-Schedule": `@at ${due.toISOString()}`,
      "Nats-Schedule-Target": `${this.#name}.${message.subject}`,
    };
    const result = await this.#publish([{ ...message, subject: scheduleSubject, headers }], false);
    if (model.last > last) {
      this.#willExpire([model.last]);
      model.noteStored(model.last + 1, { subject: message.subject, body: bodyOf(message) }, "");
    }
    return result;
  }

  #headersOf({ subject, headers, expects }: Message): Readonly<Record<string, unknown>> {
    const model = this.#model;
    const { of, offset = 0 } = expects ?? {};
    const lastOfSubject = model.sequencesOf([subject]).at(-1) ?? 0;
    return {
      ...(subject === scheduleSubject && { "Nats-Schedule-Target": `${this.#name}.a` }),
      ...headers,
      ...(of === "stream" && { "Nats-Expected-Last-Sequence": model.last + offset }),
      ...(of === "subject" && { "Nats-Expected-Last-Subject-Sequence": lastOfSubject + offset }),
    };
  }

  async #send(message: Message, more: object = {}): Promise<Json> {
    const headers = Object.entries({ ...this.#headersOf(message), ...more });
    const reply = await this.#connection.client.request(
      `${this.#name}.${message.subject}`,
      bodyOf(message),
      headers.map(([key, value]) => `${key}: ${value}\r\n`).join(""),
      timeoutMillis,
    );
    // The messages of a batch before its last one get an empty reply.
    return reply?.body === "" && reply.headers === "" ? null : decoded(reply);
  }

  /** Returns a reply for each message, or only the error. */
  async #sendBatch(messages: readonly Message[]): Promise<readonly Json[]> {
    for (const [at, message] of messages.entries()) {
      const reply = await this.#send(message, {
        "Nats-Batch-Id": `b${messages[0]?.id}`,
        "Nats-Batch-Sequence": at + 1,
        ...(at === messages.length - 1 && { "Nats-Batch-Commit": 1 }),
      });
      if (reply?.error !== undefined) {
        return [reply];
      }
      if (reply !== null) {
        return messages.map((_, index) => ({ seq: reply.seq - at + index }));
      }
    }
    return [];
  }

  async #publish(messages: readonly Message[], isAtomic: boolean): Promise<unknown> {
    const replies = await (isAtomic
      ? this.#sendBatch(messages)
      : Promise.all(messages.map((message) => this.#send(message))));
    for (const [at, { error, duplicate, seq }] of replies.entries()) {
      const message = messages[at];
      if (message !== undefined && error === undefined && !duplicate) {
        this.#noteStored(seq, message);
      }
    }
    return replies.map((reply) => errorOf(reply) ?? [reply.seq, reply.duplicate, reply.val]);
  }

  #noteStored(sequence: number, message: Message): void {
    const { subject, headers } = message;
    const stored = {
      subject: this.#model.config.subject_transform && subject === "c" ? "a" : subject,
      body: "Nats-Incr" in headers ? null : bodyOf(message),
      neverExpires: headers["Nats-TTL"] === "never",
    };
    const rollup = headers["Nats-Rollup"] ?? (subject === scheduleSubject ? "sub" : "");
    this.#model.noteStored(sequence, stored, rollup);
  }

  async #purge(filter: string, keep: number, nth: number | undefined): Promise<unknown> {
    const model = this.#model;
    const seq = nth === undefined ? 0 : nthOf(model.stored.keys(), nth) || 1;
    const reply = await this.#api("PURGE", {
      filter: filter && `${this.#name}.${filter}`,
      keep,
      seq,
    });
    if (reply.error === undefined) {
      const matching = model.sequencesOf([filter || ">"]).filter((one) => seq === 0 || one < seq);
      model.excuse(keep > 0 ? matching.slice(0, -keep) : matching);
    }
    return [seq, errorOf(reply), reply.purged];
  }

  async #remove(nth: number, erases: boolean): Promise<unknown> {
    const seq = nthOf(this.#model.stored.keys(), nth);
    const error = errorOf(await this.#api("MSG.DELETE", { seq, no_erase: !erases }));
    this.#model.excuse(error === null ? [seq] : []);
    return [seq, error];
  }
}
