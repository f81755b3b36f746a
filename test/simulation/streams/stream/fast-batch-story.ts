// Simulates a publisher of fast batches. If an acknowledgement is missing, it queries what was
// stored and resends from there.

import { expect } from "bun:test";
import { maxHoldMillis } from "../../../../src/jetstream/failover/timing.ts";
import type { Story, World } from "./feature-stories.ts";

const operations = { start: 0, append: 1, commit: 2, ping: 4 } as const;
const size = 6;
const waitMillis = 1000;

interface Answer {
  readonly type?: string;
  readonly seq?: number;
  readonly count?: number;
  readonly error?: { readonly err_code: number };
}

class FastPublisher {
  readonly #world: World;
  readonly #answers: Answer[] = [];
  #batches = 0;
  #stored = 0;

  constructor(world: World) {
    this.#world = world;
    for (const at of [0, 1, 2]) {
      world.cluster.client(at).subscribe("fast.answers.>", ({ body }) => {
        // If there is no leader, the reply is a status without a body.
        this.#answers.push(JSON.parse(body || "{}") as Answer);
      });
    }
  }

  get stored(): number {
    return this.#stored;
  }

  async publish(upTo: number): Promise<void> {
    while (this.#stored < upTo) {
      this.#batches++;
      await this.#batch(this.#stored, upTo - this.#stored);
    }
  }

  async #batch(before: number, count: number): Promise<void> {
    let next = 1;
    for (let tries = 0; tries < 30; tries++) {
      this.#answers.length = 0;
      for (let sequence = next; sequence <= count; sequence++) {
        const last = sequence === count ? "commit" : "append";
        this.#send(sequence === 1 ? "start" : last, sequence, `f${before + sequence}`);
      }
      // A batch that is sent again while the first is held would be stored twice.
      const isEnd = ({ count: whole, error }: Answer): boolean => (whole ?? error) !== undefined;
      const end = await this.#wait(isEnd, maxHoldMillis + waitMillis);
      if (end?.count !== undefined) {
        this.#stored = before + end.count;
        return;
      }
      if (end?.error !== undefined) {
        break;
      }
      this.#answers.length = 0;
      this.#send("ping", Math.max(next - 1, 1), "");
      const known = await this.#wait(({ type, error }) => (type ?? error) !== undefined);
      next = known?.type === "ack" ? (known.seq ?? 0) + 1 : next;
      if (known?.error !== undefined) {
        break;
      }
    }
    // The new leader does not know the batch, so the stream's state shows what was stored.
    await this.#world.cluster.pause(waitMillis);
    const { state } = await this.#world.info("FAST");
    this.#stored = state.last_seq;
  }

  #send(operation: keyof typeof operations, sequence: number, body: string): void {
    const reply = `fast.answers.b${this.#batches}.2.fail.${sequence}.${operations[operation]}.$FI`;
    const { cluster } = this.#world;
    cluster.client(cluster.alive[0] ?? 0).publish("fast", body, reply);
  }

  async #wait(isMeant: (answer: Answer) => boolean, millis = waitMillis): Promise<Answer | null> {
    for (let left = millis; left > 0; left -= 20) {
      const found = this.#answers.find(isMeant);
      if (found !== undefined) {
        return found;
      }
      await this.#world.cluster.pause(20);
    }
    return null;
  }
}

/** Each message must be stored once, in order. */
export function fastBatches(): Story {
  let publisher: FastPublisher | null = null;
  let next = 0;
  return {
    name: "FAST",
    config: { subjects: ["fast"], allow_batched: true },
    begin: async (world) => {
      await Promise.resolve();
      publisher = new FastPublisher(world);
    },
    step: async () => {
      next += size;
      await publisher?.publish(next);
    },
    check: async (world) => {
      expect((await world.info("FAST")).state.messages).toBe(next);
      for (let seq = 1; seq <= next; seq++) {
        const one = await world.api<{ message: { data: string } }>("STREAM.MSG.GET.FAST", { seq });
        expect(atob(one.message.data)).toBe(`f${seq}`);
      }
    },
  };
}
