// Sends the same publishes, removals and updates to the control and to the live deployment. Each
// message is followed through all mirrors and sources before the next is sent, so that both store
// the same messages in the same order.

import assert from "node:assert/strict";
import type { ApiSession, Json } from "../../support/nats-stores/api-session.ts";
import type { Estate, Stream } from "./estate.ts";
import { waitMillis } from "./servers.ts";
import { ampleBytes, choose, future, hourNanos, keys, subjectPrefix } from "./settings.ts";

/** Repeats a check that throws, at growing intervals. The last failure is passed on. */
export async function eventually(
  check: () => Promise<void>,
  limitMillis: number = waitMillis,
): Promise<void> {
  const end = performance.now() + limitMillis;
  for (let attempt = 1; ; attempt++) {
    try {
      return await check();
    } catch (failure) {
      if (performance.now() > end) {
        throw failure;
      }
    }
    await Bun.sleep(Math.min(2 ** attempt, 1000));
  }
}

export class Traffic {
  /**
   * Streams that may store messages again, so that their sequences can differ from the control's.
   */
  readonly rereading: Set<Stream> = new Set();
  hasMoved = false;
  readonly #estate: Estate;
  /** The last sequence of each stream in the control. */
  readonly #last: Map<Stream, number> = new Map();
  readonly #lastIds: Map<Stream, { readonly id: string; readonly seq: number }> = new Map();
  #published = 0;

  constructor(estate: Estate) {
    this.#estate = estate;
  }

  async publish(stream: Stream, key: string): Promise<void> {
    const { dice, control, live } = this.#estate;
    const { account, name, config } = stream;
    if (!config.subjects || (config.no_ack && config.sealed)) {
      return;
    }
    const subject = `${subjectPrefix(name)}.${key}`;
    const id = `m${++this.#published}`;
    const body = config.allow_msg_counter || dice.onceIn(10) ? "" : id.padEnd(dice.below(150), "é");
    if (config.no_ack) {
      control[account].connection.publish(subject, body);
      live[account].connection.publish(subject, body);
      return this.#follow(stream, key);
    }
    const headers = this.#drawHeaders(stream, id, key);
    const expected = await control[account].publish(subject, body, headers);
    const actual = await live[account].publish(subject, body, headers);
    if (!this.rereading.has(stream)) {
      assert.deepEqual(resultOf(name, actual), resultOf(name, expected));
    }
    if (!expected.error) {
      this.#last.set(stream, expected.seq);
      if (headers["Nats-Msg-Id"]) {
        this.#lastIds.set(stream, { id, seq: expected.seq });
      }
      await this.#followReaders(stream, key);
    }
  }

  /**
   * Repeats the stream's last message ID, if the message still exists or `includesRemoved` is set.
   */
  async requireDuplicate(stream: Stream, includesRemoved: boolean): Promise<void> {
    const { account, name, config } = stream;
    const last = this.#lastIds.get(stream);
    if (last === undefined || config.duplicate_window !== hourNanos || config.sealed) {
      return;
    }
    const session = this.#estate.live[account];
    if (
      includesRemoved ||
      (await session.api(`STREAM.MSG.GET.${name}`, { seq: last.seq })).message
    ) {
      const reply = await session.publish(`${subjectPrefix(name)}.k0`, "", {
        "Nats-Msg-Id": last.id,
      });
      assert.deepEqual(resultOf(name, reply), resultOf(name, { seq: last.seq, duplicate: true }));
    }
  }

  async remove(stream: Stream): Promise<void> {
    const { dice } = this.#estate;
    const seq = Math.max(1, this.#lastOf(stream) - dice.below(6));
    const [action, body] = dice.pick<readonly [string, object]>([
      ["MSG.DELETE", { seq }],
      ["MSG.DELETE", { seq: this.#lastOf(stream), no_erase: true }],
      ["PURGE", { filter: `*.*.${dice.pick(keys)}` }],
      ["PURGE", dice.pick<object>([{}, { seq }, { keep: 3 }])],
    ]);
    await this.#estate.request(stream.account, `STREAM.${action}.${stream.name}`, body);
  }

  async update(stream: Stream): Promise<void> {
    const { dice } = this.#estate;
    const change = dice.pick<object>([
      { sealed: stream.inputs.length === 0 },
      { max_msgs: dice.between(3, 20) },
      { description: "updated", allow_direct: !stream.config.allow_direct },
    ]);
    const reply = await this.#estate.request(stream.account, `STREAM.UPDATE.${stream.name}`, {
      ...stream.config,
      ...change,
    });
    stream.config = reply?.config ?? stream.config;
  }

  #drawHeaders(stream: Stream, id: string, key: string): Record<string, string> {
    const { dice } = this.#estate;
    const { name, config } = stream;
    if (config.allow_msg_counter) {
      return { "Nats-Incr": `+${dice.between(1, 500)}` };
    }
    const reached = this.#estate.downstreamOf(stream);
    const ifAllowed = (setting: string, headers: object): object =>
      reached.every((other) => other.config[setting]) ? headers : {};
    // A move drops these headers, after which more messages would fit into a small max_bytes.
    if (!hasSmallStore(stream) && dice.onceIn(6)) {
      const batch = { "Nats-Batch-Id": id, "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1" };
      return { "Nats-Expected-Stream": name, ...ifAllowed("allow_atomic", batch) };
    }
    // Midge applies a rollup before the limits and nats-server after them, so the target and the
    // control would evict differently.
    const mayRollUp =
      !this.hasMoved ||
      reached.every((other) => other.config.max_msgs < 0 && !hasSmallStore(other));
    const rollup = (setting: string, headers: object): object =>
      mayRollUp ? ifAllowed(setting, headers) : {};
    const target = `${subjectPrefix(name)}.${key === "k0" ? "k1" : "k0"}`;
    return choose(dice, [
      [3, { "Nats-Msg-Id": id }],
      [4, { "Trace-Id": `a: ${id}` }],
      [8, { "KV-Operation": "DEL" }],
      [8, rollup("allow_rollup_hdrs", { "Nats-Rollup": "sub" })],
      [4, ifAllowed("allow_msg_ttl", { "Nats-TTL": dice.pick(["2h", "never"]) })],
      [
        4,
        rollup("allow_msg_schedules", {
          "Nats-Schedule": `@at ${future}`,
          "Nats-Schedule-Target": target,
        }),
      ],
    ]);
  }

  #lastOf(stream: Stream): number {
    return this.#last.get(stream) ?? (stream.config.first_seq ?? 1) - 1;
  }

  async #follow(stream: Stream, key: string): Promise<void> {
    const { control, live } = this.#estate;
    const { account, name, config, inputs } = stream;
    const sequence =
      config.mirror && inputs[0] ? this.#lastOf(inputs[0].stream) : this.#lastOf(stream) + 1;
    await untilStored(control[account], name, sequence, "the control");
    await untilStored(live[account], name, sequence, "the live side");
    this.#last.set(stream, sequence);
    await this.#followReaders(stream, key);
  }

  async #followReaders(stream: Stream, key: string): Promise<void> {
    for (const reader of this.#estate.streams) {
      if (reader.inputs.some((input) => input.stream === stream && input.keys.includes(key))) {
        await this.#follow(reader, key);
      }
    }
  }
}

function hasSmallStore({ config }: Stream): boolean {
  return config.max_bytes > 0 && config.max_bytes < ampleBytes;
}

function resultOf(stream: string, { error, seq, duplicate, val }: Json): object {
  return error ? { stream, error: error.err_code } : { stream, seq, duplicate, val };
}

/**
 * Waits until all inputs of a stream have responded after `since` and have no lag. `untilStored`
 * takes repeated messages for new ones, so traffic would otherwise run ahead of an input that is
 * still reconnecting, whose limits may then remove unread messages.
 */
export function untilCaughtUp(session: ApiSession, name: string, since: number): Promise<void> {
  return eventually(async () => {
    const elapsedNanos = (performance.now() - since) * 1e6;
    const { sources, mirror } = await session.require(`STREAM.INFO.${name}`);
    for (const input of sources ?? [mirror]) {
      assert.ok(
        input.active >= 0 && input.active < elapsedNanos && input.lag === 0 && !input.error,
        `${name} has not caught up with ${JSON.stringify(input)}`,
      );
    }
  });
}

function untilStored(
  session: ApiSession,
  name: string,
  sequence: number,
  side: string,
): Promise<void> {
  return eventually(async () => {
    const { state, sources, mirror } = await session.require(`STREAM.INFO.${name}`);
    if (state.last_seq < sequence) {
      throw new Error(
        `${name} of ${side} ends at ${state.last_seq} instead of ${sequence}: ${JSON.stringify(sources ?? mirror)}`,
      );
    }
  });
}
