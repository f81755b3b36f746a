// Moves an account there and back under publishers, workers, a watch and compare-and-set, and kills
// the command at each step. The applications use whichever side responds, so they would notice if
// both accepted writes.

import assert from "node:assert/strict";
import { Kvm } from "@nats-io/kv";
import { headers, type Msg } from "@nats-io/transport-node";
import type { Json } from "../nats-stores/api-session.ts";
import { waitUntil } from "../wait-until.ts";
import { type Deployment, isOpen, migrate, requireMigrate } from "./deployment.ts";
import { addConsumer, addStream } from "./varied-account.ts";

const retentions: Readonly<Record<string, string>> = {
  ORDERS: "limits",
  TASKS: "workqueue",
  EVENTS: "interest",
};
const streams: readonly string[] = Object.keys(retentions);
const key = "$KV.live.count";
/**
 * The command always runs from this source tree, also if MIDGE_SERVER names a build for the
 * servers.
 */
const main = `${import.meta.dir}/../../../src/cli/main.ts`;
const paceMillis = 10;

class Applications {
  /** By stream: the sequence of each acknowledged body. */
  readonly acknowledged: Map<string, Map<string, number>> = new Map();
  readonly finished: Set<string> = new Set();
  repeats = 0;
  /** The counter's value, which equals its revision. */
  count = 0;
  watched = 0;
  isPublishing = true;
  isWorking = true;
  readonly #sides: readonly Deployment[];

  constructor(sides: readonly Deployment[]) {
    this.#sides = sides;
  }

  async #request(
    turn: number,
    subject: string,
    body: string,
    name = "",
    value = "",
  ): Promise<Msg | undefined> {
    const block = headers();
    if (name !== "") {
      block.set(name, value);
    }
    const options = { timeout: 1000, ...(name === "" ? { noMux: true } : { headers: block }) };
    return await this.#sides[turn % 2]?.session.connection
      .request(subject, body, options)
      .catch(() => undefined);
  }

  async publish(stream: string, publisher: number): Promise<void> {
    const sequences = this.acknowledged.get(stream) ?? new Map();
    this.acknowledged.set(stream, sequences);
    for (let turn = 0, last = 0; this.isPublishing; turn++) {
      const body = `${stream} ${publisher} ${turn}`;
      const reply = (
        await this.#request(turn, `${stream}.a`, body, "Nats-Msg-Id", body)
      )?.json<Json>();
      if (reply?.seq) {
        assert.ok(reply.seq > last, `${body} got sequence ${reply.seq} after ${last}`);
        last = reply.seq;
        sequences.set(body, last);
      }
      await Bun.sleep(paceMillis);
    }
  }

  /** Abandons some jobs once, so that there are unfinished jobs among the finished ones. */
  async work(stream: string): Promise<void> {
    for (let turn = 0, received = 0; this.isWorking;) {
      const job = await this.#request(
        turn,
        `$JS.API.CONSUMER.MSG.NEXT.${stream}.worker`,
        '{"batch":1,"expires":100000000}',
      );
      if (!job?.reply) {
        turn++;
        await Bun.sleep(paceMillis);
      } else if (++received % 20 !== 0) {
        this.repeats += this.finished.has(job.string()) ? 1 : 0;
        this.finished.add(job.string());
        job.respond("+ACK");
      }
    }
  }

  /** The only possible conflict is with this writer's own update whose reply was lost. */
  async compareAndSet(): Promise<void> {
    for (let turn = 0; this.isPublishing; turn++) {
      const next = this.count + 1;
      const reply = (
        await this.#request(
          turn,
          key,
          `${next}`,
          "Nats-Expected-Last-Subject-Sequence",
          `${this.count}`,
        )
      )?.json<Json>();
      if (reply?.seq || reply?.error?.err_code === 10_071) {
        assert.equal(reply.seq || Number(reply.error.description.split(" ").at(-1)), next);
        this.count = next;
      }
      await Bun.sleep(paceMillis);
    }
  }

  /** Continues after the last revision that was seen on the other side. */
  async watch({ session }: Deployment): Promise<AsyncDisposable> {
    const watch = await (await new Kvm(session.connection).open("live")).watch({
      resumeFromRevision: this.watched + 1,
    });
    const seen: (readonly [number, number, string])[] = [];
    const reading = (async (): Promise<void> => {
      for await (const entry of watch) {
        seen.push([++this.watched, entry.revision, entry.string()]);
      }
    })();
    return {
      [Symbol.asyncDispose]: async (): Promise<void> => {
        watch.stop();
        await reading;
        assert.equal(
          seen.find(
            ([expected, revision, value]) => revision !== expected || value !== `${expected}`,
          ),
          undefined,
        );
      },
    };
  }
}

/** Kills the command when it has printed `text`. */
async function killAt(
  from: Deployment,
  to: Deployment,
  words: string,
  text: string,
): Promise<void> {
  const child = Bun.spawn(
    [process.execPath, main, "migrate", ...words.split(" "), "--from", from.url, "--to", to.url],
    { timeout: 120_000 },
  );
  let output = "";
  for await (const chunk of child.stdout) {
    output += new TextDecoder().decode(chunk);
    if (output.includes(text)) {
      child.kill("SIGKILL");
    }
  }
  await child.exited;
  assert.ok(output.includes(text), `no "${text}" in:\n${output}`);
  for (const subject of [key, ...streams.map((stream) => `${stream}.a`)]) {
    assert.ok(
      !((await isOpen(to, subject)) && (await isOpen(from, subject))),
      `both sides accept ${subject}`,
    );
  }
}

async function moveWithKills(from: Deployment, to: Deployment): Promise<void> {
  const cutover = "cutover --replace";
  await killAt(from, to, "copy --replace", "copying");
  await killAt(from, to, "copy --replace", "copied and verified");
  await killAt(from, to, cutover, "recording the move");
  await killAt(from, to, "undo", "open at the origin");
  await requireMigrate(from, to, "undo");
  assert.ok(await isOpen(from, key));
  for (const step of ["closing", "verifying the rest", "recording the move", "opening"]) {
    await killAt(from, to, cutover, step);
  }
  await requireMigrate(from, to, cutover);
  assert.match(await migrate(from, to, "undo"), /cannot undo/);
}

/** Returns a summary. */
export async function moveLive(
  first: Deployment,
  second: Deployment,
  kills: boolean,
): Promise<string> {
  for (const stream of streams) {
    await addStream(first, stream, { retention: retentions[stream] });
    await addConsumer(first, stream, "worker", { ack_wait: 1e9 });
  }
  await addStream(first, "KV_live", {
    subjects: ["$KV.live.>"],
    max_msgs_per_subject: 100_000,
    deny_delete: true,
    allow_direct: true,
  });
  const apps = new Applications([first, second]);
  const writers = Promise.all([
    apps.compareAndSet(),
    ...streams.flatMap((stream) => [apps.publish(stream, 1), apps.publish(stream, 2)]),
  ]);
  const workers = Promise.all(streams.map((stream) => apps.work(stream)));
  const advance = (goal = apps.count + 20): Promise<boolean> =>
    waitUntil("updates at the watch", () => apps.watched >= goal, 30_000);
  try {
    for (const [from, to] of [
      [first, second],
      [second, first],
    ] as const) {
      await using _watch = await apps.watch(from);
      await advance();
      await Promise.race([
        writers,
        kills ? moveWithKills(from, to) : requireMigrate(from, to, "cutover --replace"),
      ]);
    }
    await using _watch = await apps.watch(first);
    await advance();
    apps.isPublishing = false;
    await writers;
    await advance(apps.count);
    const bodies = [...apps.acknowledged.values()].flatMap((sequences) => [...sequences.keys()]);
    await waitUntil(
      "every job",
      () => bodies.every((body) => apps.finished.has(body)),
      60_000,
      100,
    );
    for (const sequences of apps.acknowledged.values()) {
      assert.ok(sequences.size > 0);
      assert.equal(new Set(sequences.values()).size, sequences.size);
    }
    for (const [body, seq] of apps.acknowledged.get("ORDERS") ?? []) {
      assert.equal(
        atob((await first.session.require("STREAM.MSG.GET.ORDERS", { seq })).message.data),
        body,
      );
    }
    return `${bodies.length} messages and ${apps.count} updates, none lost; ${apps.repeats} finished jobs came again`;
  } finally {
    apps.isPublishing = false;
    apps.isWorking = false;
    await workers;
  }
}
