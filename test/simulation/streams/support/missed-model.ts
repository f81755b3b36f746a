// A plain model of a stream's removals, and of the messages that each of its consumers misses.

import { messageCost } from "../../../../src/jetstream/store/message-cost.ts";

/** The model's time advances only in jumps. A message expires in its second jump. */
export const jumpMillis = 12_000;
export const maxAgeMillis = 20_000;
/** A message with this header expires in its first jump. */
export const shortTtl = "Nats-TTL: 5s\r\n";
export const neverTtl = "Nats-TTL: never\r\n";
export const rollup = "Nats-Rollup: sub\r\n";

type Limit = "age" | "size";

/** A limit of 0 is not set. */
export interface ModelConfig {
  readonly retention: "limits" | "interest" | "workqueue";
  readonly storage: "file" | "memory";
  readonly max_age: number;
  readonly max_msgs: number;
  readonly max_bytes: number;
  readonly max_msgs_per_subject: number;
}

interface Message {
  readonly sequence: number;
  readonly subject: string;
  readonly headers: string;
  readonly bytes: number;
  jumps: number;
}

export interface ModelConsumer {
  /** An empty list means all subjects. */
  readonly subjects: readonly string[];
  readonly unfinished: Set<number>;
  readonly givenUp: Set<number>;
  missed: Record<Limit, number>;
}

export class MissedModel {
  config: ModelConfig;
  messages: Message[] = [];
  readonly consumers: Map<string, ModelConsumer> = new Map();
  #lastSequence = 0;

  constructor(config: ModelConfig) {
    this.config = config;
  }

  addConsumer(name: string, subjects: readonly string[], deliverPolicy: string): void {
    const matching = this.messages.filter(({ subject }) => wants({ subjects }, subject));
    const lasts = new Map(matching.map((message) => [message.subject, message]));
    const chosen = { all: matching, last_per_subject: [...lasts.values()] }[deliverPolicy] ?? [];
    const unfinished = new Set(chosen.map(({ sequence }) => sequence));
    this.consumers.set(name, {
      subjects,
      unfinished,
      givenUp: new Set(),
      missed: { age: 0, size: 0 },
    });
  }

  publish(subject: string, body: string, headers: string): void {
    const sequence = ++this.#lastSequence;
    const readers = [...this.consumers.values()].filter((consumer) => wants(consumer, subject));
    if (this.config.retention === "interest" && readers.length === 0) {
      return;
    }
    if (headers === rollup) {
      this.remove((message) => message.subject === subject);
    }
    const headerLength = headers === "" ? 0 : `NATS/1.0\r\n${headers}\r\n`.length;
    const bytes = messageCost(this.config.storage, subject.length, headerLength, body.length);
    this.messages.push({ sequence, subject, headers, bytes, jumps: 0 });
    for (const { unfinished } of readers) {
      unfinished.add(sequence);
    }
    const same = this.messages.filter((message) => message.subject === subject);
    const replaced = same.slice(0, -this.config.max_msgs_per_subject);
    this.remove((message) => replaced.includes(message));
    this.enforce();
  }

  enforce(): void {
    const { max_msgs: maxMessages, max_bytes: maxBytes } = this.config;
    while (
      (maxMessages > 0 && this.messages.length > maxMessages) ||
      (maxBytes > 0 && this.messages.reduce((sum, { bytes }) => sum + bytes, 0) > maxBytes)
    ) {
      this.remove((_, at) => at === 0, "size");
    }
  }

  jump(): void {
    this.remove(({ headers }) => headers === shortTtl);
    if (this.config.max_age > 0) {
      this.remove(({ headers, jumps }) => jumps > 0 && headers !== neverTtl, "age");
    }
    for (const message of this.messages) {
      message.jumps++;
    }
  }

  /** The consumer has acknowledged or terminated the message. */
  finish(consumer: ModelConsumer, sequence: number): void {
    const isNeeded = ({ unfinished, givenUp }: ModelConsumer): boolean =>
      unfinished.has(sequence) || givenUp.has(sequence);
    consumer.unfinished.delete(sequence);
    if (this.config.retention !== "limits" && !this.consumers.values().some(isNeeded)) {
      this.remove((message) => message.sequence === sequence);
    }
  }

  giveUp({ unfinished, givenUp }: ModelConsumer, sequence: number): void {
    if (unfinished.delete(sequence)) {
      givenUp.add(sequence);
    }
  }

  /** Only a removal for a limit counts. */
  remove(isRemoved: (message: Message, at: number) => boolean, limit?: Limit): void {
    const removed = new Set(this.messages.filter(isRemoved));
    this.messages = this.messages.filter((message) => !removed.has(message));
    for (const { sequence } of removed) {
      for (const { unfinished, missed } of this.consumers.values()) {
        if (unfinished.delete(sequence) && limit !== undefined) {
          missed[limit]++;
        }
      }
    }
  }

  /** The stream's leader has restarted or changed. */
  resetCounts(): void {
    for (const consumer of this.consumers.values()) {
      consumer.missed = { age: 0, size: 0 };
    }
  }
}

function wants({ subjects }: Pick<ModelConsumer, "subjects">, subject: string): boolean {
  return subjects.length === 0 || subjects.includes(subject);
}
