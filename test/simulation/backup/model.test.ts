// Changes an account at random, takes points, replays and prunes them. Every remaining point must
// restore to what a model of the streams had at its time, a replay must append exactly the missing
// messages, and a prune must leave no other message on the disk.

import { expect, test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { BackupWorld, jsonIn, type StoredMessage, spare } from "./backup-world.ts";

const names = ["LOG", "KEYS", "CACHE"] as const;
const steps = 70;

interface ModelMessage {
  readonly seq: number;
  readonly subject: string;
  readonly data: string;
}

interface ModelStream {
  readonly messages: readonly ModelMessage[];
  readonly last: number;
  readonly maxMessages: number;
}

interface ModelPoint {
  readonly time: string;
  readonly streams: ReadonlyMap<string, ModelStream>;
  /** As the server reported them, with their timestamps. */
  readonly stored: ReadonlyMap<string, readonly StoredMessage[]>;
}

class ModelRun {
  readonly #world: BackupWorld;
  readonly #streams: Map<string, ModelStream> = new Map();
  #points: ModelPoint[] = [];
  #published = 0;
  /** An image of a standalone server's disk. */
  #image: { files: Map<string, Uint8Array>; streams: Map<string, ModelStream> } | null = null;

  constructor(world: BackupWorld) {
    this.#world = world;
  }

  async play(): Promise<void> {
    const { random } = this.#world.cluster.simulation;
    for (const name of names) {
      await this.#create(name);
    }
    const changes: readonly ((name: string) => Promise<void>)[] = [
      ...Array.from(
        { length: 6 },
        () => (name: string) => this.#publish(name, 1 + random.below(8)),
      ),
      (name) => this.#purge(name),
      (name) => this.#erase(name),
      (name) => this.#erase(name),
      (name) => this.#limit(name, 2 + random.below(20)),
      (name) => (random.isOne(2) ? this.#recreate(name) : this.#prune()),
      (name) => (this.#world.replicas > 1 ? this.#stepDown(name) : this.#setBack()),
      ...Array.from({ length: 3 }, () => () => this.#takePoint()),
      ...Array.from({ length: 3 }, () => (name: string) => this.#replay(name)),
    ];
    for (let step = 0; step < steps; step++) {
      await random.pick(changes)(random.pick(names));
    }
    await this.#takePoint();
    await this.#checkPoints();
    await this.#prune();
    await this.#checkPoints();
  }

  #stream(name: string): ModelStream {
    return this.#streams.get(name) ?? { messages: [], last: 0, maxMessages: 1000 };
  }

  #change(name: string, change: Partial<ModelStream>): void {
    const stream = { ...this.#stream(name), ...change };
    this.#streams.set(name, { ...stream, messages: stream.messages.slice(-stream.maxMessages) });
  }

  #configOf(name: string): object {
    return {
      name,
      subjects: [`${name}.*`],
      num_replicas: this.#world.replicas,
      max_msgs: this.#stream(name).maxMessages,
      max_msgs_per_subject: name === "KEYS" ? 1 : -1,
      storage: name === "CACHE" && this.#world.replicas > 1 ? "memory" : "file",
    };
  }

  async #create(name: string): Promise<void> {
    this.#change(name, { messages: [], last: 0 });
    await this.#world.api(`STREAM.CREATE.${name}`, this.#configOf(name));
  }

  async #recreate(name: string): Promise<void> {
    const { last } = this.#stream(name);
    await this.#world.api(`STREAM.DELETE.${name}`);
    await this.#create(name);
    await this.#publish(name, Math.min(last + 1, 20));
  }

  async #publish(name: string, count: number): Promise<void> {
    const { random } = this.#world.cluster.simulation;
    for (let left = count; left > 0; left--) {
      const subject = `${name}.${random.below(6)}`;
      // Some messages are large enough to fill a block.
      const data = `<${++this.#published}>${random.isOne(25) ? "x".repeat(400_000) : ""}`;
      const { messages, last } = this.#stream(name);
      const kept = messages.filter((one) => name !== "KEYS" || one.subject !== subject);
      this.#change(name, { messages: [...kept, { seq: last + 1, subject, data }], last: last + 1 });
      expect(await this.#world.put(subject, data)).toBe(last + 1);
    }
  }

  async #purge(name: string): Promise<void> {
    const { random } = this.#world.cluster.simulation;
    const filter = random.isOne(4) ? `${name}.*` : `${name}.${random.below(6)}`;
    await this.#world.api(`STREAM.PURGE.${name}`, { filter });
    const isKept = ({ subject }: ModelMessage): boolean =>
      subject !== filter && !filter.endsWith("*");
    this.#change(name, { messages: this.#stream(name).messages.filter(isKept) });
  }

  async #erase(name: string): Promise<void> {
    const { messages } = this.#stream(name);
    if (messages.length > 0) {
      const { seq } = this.#world.cluster.simulation.random.pick(messages);
      await this.#world.api(`STREAM.MSG.DELETE.${name}`, { seq });
      this.#change(name, { messages: messages.filter((one) => one.seq !== seq) });
    }
  }

  async #limit(name: string, maxMessages: number): Promise<void> {
    this.#change(name, { maxMessages });
    await this.#world.api(`STREAM.UPDATE.${name}`, this.#configOf(name));
  }

  /** The data of each publish is unique, so it identifies a message and its copies. */
  async #replay(name: string): Promise<void> {
    const world = this.#world;
    const { random } = world.cluster.simulation;
    if (this.#points.length === 0) {
      return;
    }
    const { time, streams } = random.pick(this.#points);
    const filter = random.isOne(3) ? `${name}.${random.below(6)}` : ">";
    const words = `replay ${name} --at ${time} --subject ${filter}`;
    const { messages, last, maxMessages } = this.#stream(name);
    const copies = (streams.get(name)?.messages ?? [])
      .filter(({ subject }) => filter === ">" || subject === filter)
      .filter(({ data }) => !messages.some((one) => one.data === data))
      .map((message, at) => ({ ...message, seq: last + 1 + at }));
    if (name === "KEYS") {
      expect(await world.failed(words)).toContain("has max_msgs_per_subject");
    } else {
      const needed = messages.length + copies.length;
      if (needed > maxMessages) {
        expect(await world.failed(words)).toContain(`raise it to at least ${needed},`);
        await this.#limit(name, needed);
      }
      expect(jsonIn(await world.done(`${words} --json`)).replayed).toBe(copies.length);
      this.#change(name, { messages: [...messages, ...copies], last: last + copies.length });
    }
    expect(plainMessages(await world.messages(name))).toEqual(this.#stream(name).messages);
  }

  async #stepDown(name: string): Promise<void> {
    await this.#world.api(`STREAM.LEADER.STEPDOWN.${name}`);
    await this.#world.api(`STREAM.INFO.${name}`);
  }

  /** Saves an image of the server's disk, or returns to the saved one and reuses its sequences. */
  async #setBack(): Promise<void> {
    const { cluster } = this.#world;
    const image = this.#image;
    await cluster.stop(0);
    this.#image = image ?? {
      files: cluster.machine(0).disk.files(),
      streams: new Map(this.#streams),
    };
    if (image !== null) {
      cluster.wipe(0);
      const { disk } = cluster.machine(0);
      for (const [path, bytes] of image.files) {
        disk.makeDirectory(path.slice(0, path.lastIndexOf("/")));
        using file = disk.openFile(path, "create");
        file.write(bytes, 0, bytes.length, 0);
      }
    }
    cluster.start(0);
    await this.#world.api("STREAM.NAMES");
    for (const [name, older] of image?.streams ?? []) {
      const { last } = this.#stream(name);
      this.#streams.set(name, older);
      await this.#publish(name, Math.min(20, last - older.last + 1));
    }
  }

  async #takePoint(): Promise<void> {
    const { time, consistent, streams } = await this.#world.create();
    expect([consistent, ...streams.map(({ exact }) => exact)]).not.toContain(false);
    const stored = new Map<string, readonly StoredMessage[]>();
    for (const name of names) {
      stored.set(name, await this.#world.messages(name));
    }
    this.#points.push({ time, streams: new Map(this.#streams), stored });
  }

  async #prune(): Promise<void> {
    const { cluster } = this.#world;
    if (this.#points.length === 0) {
      return;
    }
    const oldest = cluster.simulation.random.pick(this.#points);
    // The margin covers the fraction of a millisecond.
    const ageMillis = Math.ceil(cluster.simulation.time.wallMillis() - Date.parse(oldest.time)) + 1;
    await this.#world.done(`prune --keep ${ageMillis}ms`);
    this.#points = this.#points.slice(this.#points.indexOf(oldest));
    const needed = this.#points.flatMap(({ streams }) =>
      [...streams.values()].flatMap(({ messages }) => messages.map(({ data }) => idIn(data))),
    );
    expect(new Set(this.#world.storedText().match(/<\d+>/g))).toEqual(new Set(needed));
  }

  async #checkPoints(): Promise<void> {
    const world = this.#world;
    await world.done("verify");
    const times = (await world.points()).map(({ time }) => time);
    expect(times).toEqual(this.#points.map(({ time }) => time));
    for (const { time, streams, stored } of this.#points) {
      expect(await world.restore(time)).toEqual(names.toSorted());
      for (const [name, { messages, maxMessages }] of streams) {
        const last = Math.max(...this.#points.map((point) => point.streams.get(name)?.last ?? 0));
        const restored = await world.messages(name, spare);
        expect(plainMessages(restored)).toEqual(messages);
        expect(restored).toEqual(stored.get(name) ?? []);
        expect(await world.api(`STREAM.INFO.${name}`, "", spare)).toMatchObject({
          config: { max_msgs: maxMessages },
          state: { last_seq: last },
        });
      }
    }
  }
}

function plainMessages(stored: readonly StoredMessage[]): readonly ModelMessage[] {
  return stored.map(({ seq, subject, data }) => ({ seq, subject, data: atob(data ?? "") }));
}

function idIn(data: string): string {
  return data.slice(0, data.indexOf(">") + 1);
}

test.each(seeds(12))(
  "every point restores to the model (seed %d)",
  (seed) => BackupWorld.play(seed % 3 === 0 ? 3 : 1, seed, (world) => new ModelRun(world).play()),
  300_000,
);
