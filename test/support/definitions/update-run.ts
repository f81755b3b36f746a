// Applies generated updates without --force to filled streams, whose consumers and sources are
// behind. Whatever passes must keep every message, deliver and copy each of them once, and be
// reversible.

import { expect } from "bun:test";
import { matches } from "../../../src/subjects/overlap.ts";
import { Dice, hashOf } from "../../fuzz/delivery-dice.ts";
import { apply } from "../apply-scenario.ts";
import { ApiSession, type Json } from "../nats-stores/api-session.ts";
import { waitUntil } from "../wait-until.ts";
import { startAccounts, waitMillis } from "./accounts.ts";
import { consumerValues, drawUpdate, origin, sourceLists, streamValues } from "./drawn-updates.ts";

const copy = "COPY";
const consumer = "worker";
const updatesPerRun = 60;
const concurrentRuns = 8;
/** The copy rejects further messages, which keeps it behind its origin. */
const copyLimit = 3;

/** Each message's payload is its subject and a number. */
const payloads: readonly string[] = Array.from({ length: 6 }).flatMap((_, round) =>
  ["copied.a", "copied.b", "pulled.a", "pulled.b"].map((key) => `o.${key} ${round}`),
);

interface Applied {
  readonly stream: string;
  readonly isOfConsumer: boolean;
  /** The values that undo it. */
  readonly former: Json;
}

export async function checkUpdates(
  command: readonly string[],
  seeds: readonly number[],
): Promise<void> {
  const limits = Object.fromEntries(seeds.map((seed) => [`A${seed}`, {}]));
  await using accounts = await startAccounts(command, limits);
  const failures: string[] = [];
  const queue = seeds.values();
  const work = async (): Promise<void> => {
    for (const seed of queue) {
      await using session = await ApiSession.open(accounts.url, `A${seed}`);
      const run = new UpdateRun(seed, session, accounts.urlOf(`A${seed}`));
      await run.play().catch((error) => failures.push(`seed ${seed}:\n${run.log}\n${error}`));
    }
  };
  await Promise.all(Array.from({ length: concurrentRuns }, work));
  expect(failures.join("\n\n")).toBe("");
}

class UpdateRun {
  /** The definitions, and the updates that have passed. */
  log = "";
  readonly #dice: Dice;
  readonly #session: ApiSession;
  readonly #url: string;
  readonly #applied: Applied[] = [];
  /** The subjects and payloads that each stream's consumer has acknowledged. */
  readonly #acknowledged: Record<string, string[]> = { [origin]: [], [copy]: [] };

  constructor(seed: number, session: ApiSession, url: string) {
    this.#dice = new Dice(hashOf(`updates ${seed}`));
    this.#session = session;
    this.#url = url;
  }

  async play(): Promise<void> {
    const { filter, inputs } = await this.#create();
    const copied = inputs.flatMap(selectedBy);
    await this.#fill();
    const stored = await this.#storedIn(copy);
    const backlog = (await this.#storedIn(origin)).filter(
      (message) => !matches("o.copied.*", message.split(" ")[0] ?? ""),
    );
    for (let step = 0; step < updatesPerRun; step++) {
      await this.#update();
    }
    expect(this.#applied).not.toBeEmpty();
    expect(await this.#storedIn(origin)).toEqual(expect.arrayContaining(backlog));
    expect(await this.#storedIn(copy)).toEqual(expect.arrayContaining(stored));

    const { config } = await this.#session.require(`STREAM.INFO.${copy}`);
    await this.#session.require(`STREAM.UPDATE.${copy}`, { ...config, max_msgs: -1 });
    await this.#expectDeliveries(copy, copied);
    await this.#expectDeliveries(origin, selectedBy({ filter_subject: filter }));
    await this.#expectReversible();
  }

  async #create(): Promise<{ filter: string; inputs: readonly Json[] }> {
    const dice = this.#dice;
    const retention = dice.pick(["limits", "interest", "workqueue"] as const);
    const filter = dice.pick(["o.pulled.a", "o.pulled.*"]);
    // A full mirror on nats-server skips messages instead of falling behind.
    const isMidge = this.#session.connection.info?.git_commit?.startsWith("midge") === true;
    const isMirror = dice.onceIn(4) && isMidge;
    const inputs = isMirror ? sourceLists[0] : dice.pick(sourceLists);
    const common = {
      storage: dice.pick(["file", "memory"] as const),
      max_age: dice.pick(["0s", "1h"]),
    };
    const worker = { name: consumer, ack_wait: "1h", max_deliver: dice.pick([-1, 5]) };
    const streams = [
      {
        ...common,
        name: origin,
        subjects: ["o.>"],
        retention,
        max_msgs_per_subject: dice.pick([-1, 100]),
        consumers: [{ ...worker, filter_subject: filter }],
      },
      {
        ...common,
        name: copy,
        ...(isMirror ? { mirror: inputs[0] } : { sources: inputs }),
        max_msgs: copyLimit,
        discard: "new" as const,
        consumers: [worker],
      },
    ];
    this.log = `${JSON.stringify(streams)}\n`;
    expect(await apply(this.#url, { streams })).toEndWith("exit 0");
    const isRead = async (): Promise<boolean> =>
      retention === "limits" ||
      (await this.#session.require(`CONSUMER.NAMES.${origin}`)).total > inputs.length;
    await waitUntil("the consumers of the sources", isRead, waitMillis);
    return { filter, inputs };
  }

  /** Each consumer acknowledges one message, and has one to redeliver. */
  async #fill(): Promise<void> {
    for (const payload of payloads) {
      await this.#session.publish(payload.split(" ")[0] ?? "", payload);
    }
    const isFull = async () => (await this.#storedIn(copy)).length === copyLimit;
    await waitUntil("the first copies", isFull, waitMillis);
    for (const stream of [origin, copy]) {
      await this.#acknowledgeNext(stream);
      const failed = await this.#session.next(stream, consumer);
      await this.#session.connection.request(failed?.reply ?? "", "-NAK", { timeout: waitMillis });
    }
  }

  async #update(): Promise<void> {
    const dice = this.#dice;
    const [stream, isOfConsumer] = [dice.pick([origin, copy]), dice.onceIn(3)];
    const values: Json = isOfConsumer ? consumerValues : streamValues;
    const isOfSources = stream === copy && !isOfConsumer && dice.onceIn(5);
    const fields = drawUpdate(dice, isOfSources ? { sources: values.sources } : values);
    const { config } = await this.#session.require(
      isOfConsumer ? `CONSUMER.INFO.${stream}.${consumer}` : `STREAM.INFO.${stream}`,
    );
    const output = await apply(this.#url, fileOf(stream, isOfConsumer, fields));
    if (output.includes(" 1 updated")) {
      this.log += output.slice(0, output.indexOf("0 created"));
      const former = Object.keys(fields).map((key) => [key, config[key] ?? values[key][0]]);
      this.#applied.push({ stream, isOfConsumer, former: Object.fromEntries(former) });
    }
  }

  /** A wider filter may add messages, but no message may arrive twice. */
  async #expectDeliveries(stream: string, expected: readonly string[]): Promise<void> {
    const seen = this.#acknowledged[stream] ?? [];
    const missing = (): readonly string[] => expected.filter((one) => !seen.includes(one));
    const isDone = async (): Promise<boolean> => {
      while (await this.#acknowledgeNext(stream)) {
        // Continues until the consumer has no further message.
      }
      return missing().length === 0;
    };
    await waitUntil(`the deliveries of ${stream}`, isDone, waitMillis).catch(() => null);
    expect({ stream, missing: missing() }).toEqual({ stream, missing: [] });
    const received = seen.map((message) => message.slice(message.indexOf(" ")));
    expect(received).toEqual([...new Set(received)]);
  }

  async #expectReversible(): Promise<void> {
    for (const { stream, isOfConsumer, former } of this.#applied.toReversed()) {
      const output = await apply(this.#url, fileOf(stream, isOfConsumer, former), "--force");
      expect(output).not.toMatch(/can not|cannot be updated/);
    }
  }

  async #acknowledgeNext(stream: string): Promise<boolean> {
    const message = await this.#session.next(stream, consumer);
    if (message !== null) {
      this.#acknowledged[stream]?.push(`${message.subject} ${message.string()}`);
      await this.#session.connection.request(message.reply ?? "", "+ACK", { timeout: waitMillis });
    }
    return message !== null;
  }

  /** Returns the subject and payload of each message. */
  async #storedIn(stream: string): Promise<string[]> {
    const messages: string[] = [];
    for (let seq = 1; ;) {
      const request = { seq, next_by_subj: ">" };
      const { message } = await this.#session.api(`STREAM.MSG.GET.${stream}`, request);
      if (message === undefined) {
        return messages;
      }
      messages.push(`${message.subject} ${atob(message.data)}`);
      seq = message.seq + 1;
    }
  }
}

function fileOf(name: string, isOfConsumer: boolean, fields: Json): Json {
  return {
    streams: [
      { name, ...(isOfConsumer ? { consumers: [{ name: consumer, ...fields }] } : fields) },
    ],
  };
}

/** The subjects and payloads of the messages that a source or a filter passes on. */
function selectedBy({ filter_subject, subject_transforms: [transform] = [] }: Json): string[] {
  return payloads.flatMap((payload) => {
    const [subject = ""] = payload.split(" ");
    return matches(filter_subject ?? transform.src, subject)
      ? `${transform?.dest ?? subject} ${payload}`
      : [];
  });
}
