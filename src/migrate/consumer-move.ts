// Moves the consumers of one stream. If the origin reveals a consumer's whole state and the target
// accepts it, that state moves. Otherwise the consumer continues at its oldest unacknowledged
// message.

import { fieldsIn } from "../client/account-survey.ts";
import { apiErrorCode } from "../client/api-request.ts";
import { eachConcurrently } from "../client/concurrency.ts";
import { parseGoTime } from "../formats/go-time.ts";
import { Fields, type JsonObject } from "../formats/json-fields.ts";
import { readConsumerRecords, revealsConsumers } from "./consumer-records.ts";
import type { Sides } from "./copy-check.ts";
import { migrationError, type Side, type StreamInfo } from "./side.ts";
import { ownMetadata } from "./stream-configs.ts";

const maxConcurrentConsumers = 16;
/** Identifies the pauses that a migration has set. */
const pausedUntil = "2200-01-01T00:00:00Z";
/** Workers get this long to acknowledge the messages that they have. */
const maxDrainMillis = 500;
/** The space that a request needs besides a consumer's record. */
const requestBytes = 100;

export interface Consumer {
  readonly name: string;
  readonly config: JsonObject;
  readonly unacknowledged: number;
  readonly info: Fields;
  /**
   * The consumer's record in a backup. Absent if `info` has the whole state, or if the record
   * cannot move.
   */
  readonly record?: JsonObject;
}

/** Omits ordered consumers, such as those of watches, which their clients recreate. */
export async function movingConsumers(side: Side, stream: string): Promise<readonly Consumer[]> {
  return (await side.consumers(stream))
    .map((info) => ({
      name: info.string("name", ""),
      config: info.object("config") ?? {},
      unacknowledged: info.number("num_ack_pending", 0),
      info,
    }))
    .filter(({ config }) => !isOrdered(config));
}

function isOrdered(config: JsonObject): boolean {
  const isTransient =
    config["mem_storage"] || config["flow_control"] || config["max_deliver"] === 1;
  return (
    !config["durable_name"] &&
    config["ack_policy"] === "none" &&
    Boolean(isTransient) &&
    !isLongLived(config)
  );
}

/** Like `movingConsumers`, with the records that can move. */
export async function consumersWithState(
  { origin, target }: Sides,
  stream: StreamInfo,
): Promise<readonly Consumer[]> {
  const consumers = await movingConsumers(origin, stream.name);
  if (!(target.keepsState && revealsConsumers(origin, stream))) {
    return consumers;
  }
  const detailed = consumers.filter((one) => !isSettled(one) || maxRetriedOf(one) > 0);
  const records = await readConsumerRecords(
    origin,
    stream.name,
    new Set(detailed.map(({ name }) => name)),
  );
  return consumers.map((consumer) => {
    const record = records.get(consumer.name);
    const fits = record && JSON.stringify(record).length + requestBytes <= target.client.maxPayload;
    return fits ? { ...consumer, record } : consumer;
  });
}

/**
 * With order per key, dead letters or passed messages, a message may be unfinished although no
 * acknowledgement is awaited.
 */
export function isSettled({ config, unacknowledged, info }: Consumer): boolean {
  return (
    unacknowledged === 0 &&
    !info.has("passed_messages") &&
    Object.keys(ownMetadata(config, "midge.")).length === 0
  );
}

/**
 * An interest stream keeps a message that has reached `max_deliver`, even below the ack floor.
 * Without the consumer's record, only starting again keeps the target from removing it.
 */
export function mayKeepExhausted({ retention }: JsonObject, consumer: Consumer): boolean {
  const isLimited = Number(JSON.stringify(consumer.config["max_deliver"])) > 0;
  return retention === "interest" && isLimited && maxRetriedOf(consumer) > 0;
}

/**
 * An upper bound for the messages that were redelivered or given up. With a `max_deliver` of 1,
 * servers report none.
 */
export function maxRetriedOf({ config, info }: Consumer): number {
  return config["max_deliver"] === 1 && config["ack_policy"] !== "none"
    ? fieldsIn(info, "delivered").number("consumer_seq", 0)
    : info.number("num_redelivered", 0);
}

/** Client libraries give their ordered consumers five minutes at most. */
function isLongLived({ inactive_threshold: nanos }: JsonObject): boolean {
  return Number(JSON.stringify(nanos)) > 300e9;
}

/** A consumer that was created before its start time delivers every message since its creation. */
export function predatesStartTime({ config, info }: Consumer): boolean {
  const start = parseGoTime(new Fields(config).string("opt_start_time", ""));
  return start !== null && start > (parseGoTime(info.string("created", "")) ?? 0n);
}

export class ConsumerMove {
  readonly #target: Side;
  readonly #stream: string;
  /** The configuration, as JSON, of each consumer that this run has created at the target. */
  readonly #created: Map<string, string> = new Map();

  constructor(target: Side, stream: string) {
    this.#target = target;
    this.#stream = stream;
  }

  /** Gives the copy these consumers, paused, and no others. */
  async create(consumers: readonly Consumer[]): Promise<void> {
    const wanted = new Map(consumers.map((one) => [one.name, JSON.stringify(pausedConfig(one))]));
    const existing = (await this.#target.consumers(this.#stream)).map((info) =>
      info.string("name", ""),
    );
    const current = new Set(
      existing.filter((name) => wanted.has(name) && wanted.get(name) === this.#created.get(name)),
    );
    await each(
      existing.filter((name) => !current.has(name)),
      (name) => this.#delete(name),
    );
    await each(
      consumers.filter(({ name }) => !current.has(name)),
      (one) => this.#create(one.name, pausedConfig(one)),
    );
  }

  /** The copy must be complete, and end where `stream` does. */
  position(consumers: readonly Consumer[], stream: StreamInfo): Promise<void> {
    // A work queue has only unfinished jobs, so its consumers can start at the beginning.
    const isQueue = stream.config["retention"] === "workqueue";
    return each(consumers, async (consumer) => {
      if (consumer.record !== undefined) {
        await this.#import(
          consumer,
          endingAt(consumer.record, Math.max(stream.last, startOf(consumer) - 1)),
        );
      } else if (this.#target.keepsState) {
        const restarts = isQueue && !isSettled(consumer);
        await this.#importPosition(
          consumer,
          restarts ? 1 : await this.#nextSequence(consumer, stream),
        );
      } else if (!isQueue) {
        await this.#reset(consumer, await this.#nextSequence(consumer, stream));
      }
    });
  }

  /** The sequence of the oldest message that may be unfinished. */
  async #nextSequence(consumer: Consumer, { config, last }: StreamInfo): Promise<number> {
    const finished = mayKeepExhausted(config, consumer)
      ? 0
      : finishedOf(consumer).number("stream_seq", 0);
    const done = finished || (await this.#sequenceBeforeStart(consumer, last));
    return Math.max(Math.min(done, last) + 1, startOf(consumer));
  }

  async #importPosition(consumer: Consumer, next: number): Promise<void> {
    const { name, config } = consumer;
    let done = next - 1;
    if (
      config["deliver_policy"] === "by_start_time" &&
      done === 0 &&
      !predatesStartTime(consumer)
    ) {
      // The origin does not report where the start time is, but the target's new consumer does.
      const created = await this.#target.api(`CONSUMER.INFO.${this.#stream}.${name}`);
      done = fieldsIn(created, "delivered").number("stream_seq", 0);
    }
    const position = {
      consumer_seq: finishedOf(consumer).number("consumer_seq", 0),
      stream_seq: done,
    };
    await this.#import(consumer, {
      config: {},
      state: { delivered: position, ack_floor: position },
    });
  }

  async #import(consumer: Consumer, record: JsonObject): Promise<void> {
    const { name, info } = consumer;
    const request = `CONSUMER.RESET.${this.#stream}.${name}`;
    const body = { ...record, midge_created: info.string("created", "") };
    let reply = await this.#target.api(request, body, apiErrorCode.noConsumer);
    if (!reply.has("type")) {
      // A change of leader has interrupted the replacement of the consumer.
      await this.#create(name, pausedConfig(consumer));
      reply = await this.#target.api(request, body);
    }
    if (!reply.boolean("midge_imported", false)) {
      throw migrationError(`a server of the target has ignored the state of consumer ${name}`);
    }
  }

  async #reset(consumer: Consumer, seq: number): Promise<void> {
    const { name, config, info } = consumer;
    const request = `CONSUMER.RESET.${this.#stream}.${name}`;
    const reply = await this.#target.attempt(request, { seq });
    const isBeforeStart = !reply.ok && reply.refusal.description.endsWith("below start time");
    if (reply.ok || (isBeforeStart && !(await this.#skipsMessages(consumer)))) {
      return;
    }
    if (!(isBeforeStart || reply.refusal.description.endsWith("not allowed"))) {
      throw this.#target.failure(request, reply.refusal);
    }
    // The target cannot reset a consumer with this deliver policy to that sequence.
    const isAtEnd =
      config["deliver_policy"] === "new" &&
      isSettled(consumer) &&
      info.number("num_pending", 0) === 0;
    const start = isAtEnd
      ? {}
      : { deliver_policy: "by_start_sequence", opt_start_seq: seq, opt_start_time: undefined };
    await this.#delete(name);
    await this.#create(name, { ...pausedConfig(consumer), ...start });
  }

  /**
   * Whether the target's consumer, which begins at its start time, may lack messages that the
   * origin's has not finished.
   */
  async #skipsMessages(consumer: Consumer): Promise<boolean> {
    if (!predatesStartTime(consumer)) {
      return false;
    }
    const { name, info, unacknowledged } = consumer;
    const moved = await this.#target.api(`CONSUMER.INFO.${this.#stream}.${name}`);
    return unacknowledged > 0 || moved.number("num_pending", 0) < info.number("num_pending", 0);
  }

  /**
   * Until its first acknowledgement, a consumer of nats-server may not report where it began. That
   * is found by counting back its deliveries, or else its pending messages. Redeliveries and
   * removals make the result too low, which loses nothing.
   */
  async #sequenceBeforeStart(consumer: Consumer, last: number): Promise<number> {
    const { config, info } = consumer;
    const delivered = fieldsIn(info, "delivered");
    const count = delivered.number("consumer_seq", 0) || info.number("num_pending", 0);
    const end = Math.min(last, delivered.number("stream_seq", 0) || last);
    if (
      !(["new", "last"].includes(String(config["deliver_policy"])) || predatesStartTime(consumer))
    ) {
      return 0;
    }
    const fields = new Fields(config);
    const filters = [
      fields.string("filter_subject", ""),
      ...fields.strings("filter_subjects"),
    ].filter(Boolean);
    // The server counts the pending messages of a trial consumer, which is much faster than reading
    // them.
    const countAfter = async (sequence: number): Promise<number> => {
      const name = `migrate-${this.#target.deps.random.bytes(6).toHex()}`;
      const trial = {
        name,
        deliver_policy: "by_start_sequence",
        opt_start_seq: sequence + 1,
        filter_subjects: filters,
        ack_policy: "none",
        num_replicas: 1,
        mem_storage: true,
      };
      const created = await this.#target.api(`CONSUMER.CREATE.${this.#stream}.${name}`, {
        stream_name: this.#stream,
        config: trial,
      });
      await this.#delete(name);
      return created.number("num_pending", 0);
    };
    const needed = count + (await countAfter(end));
    let [low, high] = [0, end - count];
    for (let middle = high; low < high; middle = Math.ceil((low + high) / 2)) {
      [low, high] = (await countAfter(middle)) >= needed ? [middle, high] : [low, middle - 1];
    }
    return low;
  }

  async #create(name: string, config: JsonObject): Promise<void> {
    await this.#target.api(`CONSUMER.CREATE.${this.#stream}.${name}`, {
      stream_name: this.#stream,
      config,
    });
    this.#created.set(name, JSON.stringify(config));
  }

  async #delete(name: string): Promise<void> {
    await this.#target.api(
      `CONSUMER.DELETE.${this.#stream}.${name}`,
      null,
      apiErrorCode.noConsumer,
    );
  }
}

function startOf({ config }: Consumer): number {
  return new Fields(config).number("opt_start_seq", 0);
}

/** The sequences up to which every message is finished. */
function finishedOf(consumer: Consumer): Fields {
  return fieldsIn(consumer.info, isSettled(consumer) ? "delivered" : "ack_floor");
}

/**
 * The origin's stream may have grown beyond the copy, which gives the sequences after `last` to
 * other messages.
 */
function endingAt(record: JsonObject, last: number): JsonObject {
  const fields = new Fields(record);
  const limited = (key: string): JsonObject | undefined => {
    const state = fieldsIn(fields, key);
    const pair = (name: string): JsonObject => ({
      ...state.object(name),
      stream_seq: Math.min(last, fieldsIn(state, name).number("stream_seq", 0)),
    });
    return fields.has(key)
      ? { ...fields.object(key), delivered: pair("delivered"), ack_floor: pair("ack_floor") }
      : undefined;
  };
  return {
    ...record,
    state: limited("state"),
    midge_state: limited("midge_state"),
    midge_fair_state: limited("midge_fair_state"),
  };
}

/** The pauses that the consumers' owners have set, by consumer. */
export function pausesOf(consumers: readonly Consumer[]): JsonObject {
  const paused = consumers.filter(
    ({ config, info }) => info.boolean("paused", false) && config["pause_until"] !== pausedUntil,
  );
  return Object.fromEntries(paused.map(({ name, config }) => [name, config["pause_until"]]));
}

export function canPause(side: Side): boolean {
  return side.isAtLeast(11);
}

export async function pauseConsumers(
  side: Side,
  stream: string,
  consumers: readonly Consumer[],
): Promise<void> {
  await each(canPause(side) ? consumers : [], ({ name }) => pause(side, stream, name, pausedUntil));
}

/** Waits briefly for the acknowledgements that are outstanding in these streams. */
export async function drainConsumers(side: Side, streams: readonly string[]): Promise<void> {
  const busy = new Set(streams);
  await side.waitFor(maxDrainMillis, async () => {
    await each(busy, async (stream) => {
      if (
        (await movingConsumers(side, stream)).every(({ unacknowledged }) => unacknowledged === 0)
      ) {
        busy.delete(stream);
      }
    });
    return busy.size === 0;
  });
}

export async function resumeConsumers(
  side: Side,
  stream: string,
  pauses: JsonObject,
): Promise<void> {
  const paused = (await movingConsumers(side, stream)).filter(
    ({ config }) => config["pause_until"] === pausedUntil,
  );
  await each(paused, ({ name }) =>
    pause(side, stream, name, Object.hasOwn(pauses, name) ? pauses[name] : undefined),
  );
}

async function pause(side: Side, stream: string, name: string, until: unknown): Promise<void> {
  await side.api(
    `CONSUMER.PAUSE.${stream}.${name}`,
    { pause_until: until },
    apiErrorCode.noConsumer,
  );
}

export function pausedConfig({ name, config }: Consumer): JsonObject {
  const { pause_until: _, metadata: __, ...settings } = config;
  return { ...settings, name, metadata: ownMetadata(config), pause_until: pausedUntil };
}

async function each<Item>(
  items: Iterable<Item>,
  work: (item: Item) => Promise<void>,
): Promise<void> {
  await eachConcurrently(items, maxConcurrentConsumers, work);
}
