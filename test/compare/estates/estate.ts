// Draws an estate's streams and consumers, and creates each of them both in the control and in the
// deployment that will move.

import type { Dice } from "../../fuzz/delivery-dice.ts";
import type { Json } from "../../support/nats-stores/api-session.ts";
import type { Account, Servers, Sessions } from "./servers.ts";
import { choose, drawConsumer, drawStream, keys, past } from "./settings.ts";

export interface Input {
  readonly stream: Stream;
  /** The keys that pass the filter. */
  readonly keys: readonly string[];
  readonly config: Json;
}

export interface Stream {
  readonly account: Account;
  /** Unique in the estate. */
  readonly name: string;
  config: Json;
  readonly inputs: readonly Input[];
  readonly consumers: Json[];
}

const maxDraws = 30;

/** For each account, the others that it can read from. */
const externals: Readonly<Record<Account, Partial<Record<Account, object>>>> = {
  A: { leaf: { api: "$JS.edge.API" } },
  B: { A: { api: "ofA.API", deliver: "toB" } },
  leaf: { A: { api: "$JS.hub.API" } },
};

/** The stream and all streams whose messages reach it. */
export function upstreamOf(stream: Stream): readonly Stream[] {
  return [stream, ...stream.inputs.flatMap((input) => upstreamOf(input.stream))];
}

export class Estate {
  /** A stream is listed after its inputs. */
  streams: Stream[] = [];
  /** The origin, and after the move the target. */
  live: Sessions;
  readonly control: Sessions;
  readonly dice: Dice;
  readonly #size: number;
  #drawnConsumers = 0;

  constructor(dice: Dice, { origin, control, size }: Pick<Servers, "origin" | "control" | "size">) {
    this.dice = dice;
    this.live = origin;
    this.control = control;
    this.#size = size;
  }

  async createStreams(): Promise<void> {
    const { dice } = this;
    const writers: Account[] = ["A", "A", "B", "leaf", ...dice.many(0, 1, (): Account => "A")];
    for (const account of writers) {
      await this.#createStream(account, false);
    }
    for (const account of ["A", "B", dice.pick<Account>(["A", "B"]), "leaf"] as const) {
      await this.#createStream(account, true);
    }
  }

  /** Returns the settings, or null if the stream accepts no further consumer. */
  async createConsumer(stream: Stream): Promise<Json> {
    for (let draws = 0; draws < maxDraws; draws++) {
      // A cluster of nats-server may not respond if the name of a rejected consumer is used again.
      const name = `c${this.#drawnConsumers++}`;
      const offset = this.dice.below(20);
      // An interest stream stores the messages before a consumer's start, and removes them at a
      // moment that the server chooses.
      const sequence =
        (stream.config.first_seq ?? 1) + (stream.config.retention === "interest" ? 0 : offset);
      const config = drawConsumer(this.dice, stream.name, name, sequence);
      if (await this.#addConsumer(stream, config)) {
        stream.consumers.push(config);
        return config;
      }
    }
    return null;
  }

  /**
   * Sends a request to both deployments. Returns null, and leaves the live one alone, if the
   * control rejects it.
   */
  async request(account: Account, subject: string, body?: object): Promise<Json> {
    const reply = await this.control[account].api(subject, body);
    return reply.error ? null : this.live[account].require(subject, body);
  }

  /** The stream and all streams that its messages reach. */
  downstreamOf(stream: Stream): readonly Stream[] {
    return this.streams.filter((other) => upstreamOf(other).includes(stream));
  }

  /** Also deletes the streams that read from it. */
  async delete(stream: Stream): Promise<void> {
    for (const deleted of this.downstreamOf(stream).toReversed()) {
      await this.request(deleted.account, `STREAM.DELETE.${deleted.name}`);
      this.streams = this.streams.filter((other) => other !== deleted);
    }
  }

  #addConsumer({ account, name }: Stream, config: Json): Promise<Json> {
    return this.request(account, `CONSUMER.CREATE.${name}.${config.name}`, {
      stream_name: name,
      config,
    });
  }

  async #createStream(account: Account, isReader: boolean): Promise<void> {
    const { dice } = this;
    const name = `${dice.onceIn(4) ? "KV_" : ""}${account}${this.streams.length}`;
    const isMirror = dice.onceIn(3);
    const inputs = isReader ? await this.#drawInputs(account, name, isMirror) : [];
    for (let draws = 0; draws < maxDraws; draws++) {
      const config = drawStream(dice, name, account === "leaf" ? 1 : this.#size, isReader);
      const [first] = inputs;
      if (first !== undefined && isMirror) {
        config.subjects = undefined;
        config.mirror = first.config;
        config.mirror_direct = dice.onceIn(2);
      } else if (first !== undefined) {
        config.subjects = dice.pick([config.subjects, undefined]);
        config.sources = inputs.map((input) => input.config);
        config.allow_msg_counter = hasCounters(first.stream);
      }
      const created = await this.request(account, `STREAM.CREATE.${name}`, config);
      if (created !== null) {
        this.streams.push({ account, name, config: created.config, inputs, consumers: [] });
        return;
      }
    }
  }

  /** No message reaches a stream by two paths, because the order of its copies would vary. */
  async #drawInputs(account: Account, reader: string, isMirror: boolean): Promise<Input[]> {
    const inputs: Input[] = [];
    for (let wanted = isMirror ? 1 : this.dice.between(1, 3); wanted > 0; wanted--) {
      const used = inputs.flatMap((input) => upstreamOf(input.stream));
      const [first, ...others] = this.streams.filter(
        (stream) =>
          (stream.account in externals[account] ||
            (stream.account === account && account !== "leaf")) &&
          stream.config.retention === "limits" &&
          // With this limit, both servers reject the consumer that a mirror or source creates.
          !stream.config.consumer_limits.max_ack_pending &&
          used.every(
            (other) =>
              hasCounters(other) === hasCounters(stream) && !upstreamOf(stream).includes(other),
          ),
      );
      if (first !== undefined) {
        inputs.push(await this.#drawInput(account, reader, this.dice.pick([first, ...others])));
      }
    }
    return inputs;
  }

  async #drawInput(account: Account, reader: string, stream: Stream): Promise<Input> {
    const { dice } = this;
    const { name } = stream;
    if (account === stream.account && dice.onceIn(30)) {
      const consumer = { name: reader, deliver_subject: `feed.${name}.${reader}` };
      const durable = { ...consumer, durable_name: reader, ack_policy: "flow_control" };
      if (await this.#addConsumer(stream, durable)) {
        return { stream, keys, config: { name, consumer } };
      }
    }
    const config = choose(dice, [
      [1, { name, external: externals[account][stream.account] }],
      [4, dice.pick<object>([{ opt_start_seq: 1 }, { opt_start_time: past }])],
    ]);
    if (dice.onceIn(4)) {
      const key = dice.pick(keys);
      return { stream, keys: [key], config: { ...config, filter_subject: `*.*.${key}` } };
    }
    if (dice.onceIn(3)) {
      const passing = keys.slice(dice.below(keys.length));
      // In a bucket, the sourced values then compete with its own.
      const prefix = reader.startsWith("KV_") ? `$KV.${reader.slice(3)}` : `from.${name}`;
      const subject_transforms = passing.map((key) => ({
        src: `*.*.${key}`,
        dest: `${prefix}.${key}`,
      }));
      return { stream, keys: passing, config: { ...config, subject_transforms } };
    }
    return { stream, keys, config };
  }
}

function hasCounters(stream: Stream): boolean {
  return upstreamOf(stream).some(({ config }) => config.allow_msg_counter);
}
