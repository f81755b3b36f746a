// Simulates one run of a cluster in which clients subscribe, unsubscribe and publish while servers
// and links fail. Without failures, each subscriber receives each message once and in its
// publisher's order, and each queue group receives it once. During failures messages may be lost
// but not duplicated, and the cluster must recover within a bounded time.

import { mixedBytes } from "../../support/renaming/words.ts";
import { type DrawnLine, layLine, lineOfSeed } from "../host/drawn-line.ts";
import { hasLastingFailure } from "../host/partial-failure.ts";
import { addressOf, ClusterWorld, type World } from "./cluster-world.ts";
import { partitionLastingly, probeSubject } from "./lasting-partition.ts";

const rounds = 8;
const subjects = ["a", "b", `b.${mixedBytes}`, "a.\xff.d"];
const patterns = ["a", "b", "b.*", "a.>", ">", `b.${mixedBytes}`, `*.${mixedBytes}`];
const groups = ["", "", "q", mixedBytes];
const maxMessages = 6;
const settleMillis = 400;
/**
 * Long enough for PINGs to detect lost connections, and for configured addresses to be redialled.
 */
const healMillis = 150_000;

interface Wish {
  readonly client: number;
  readonly pattern: string;
  /** Empty for a plain subscription. */
  readonly queue: string;
  readonly heard: string[];
  readonly subscription: Disposable;
}

interface Sent {
  readonly id: string;
  readonly subject: string;
}

class ClusterRun {
  readonly #world: World;
  readonly #wishes: Set<Wish> = new Set();
  readonly #line: DrawnLine | null;
  readonly #hasLastingFailure: boolean;
  /** The hub of each server before the latest failures. */
  #hubs: readonly (string | undefined)[] = [];
  #count = 0;

  constructor(world: World, seed: number) {
    this.#line = lineOfSeed(seed, world.size);
    this.#hasLastingFailure = hasLastingFailure(seed);
    this.#world = world;
  }

  async run(): Promise<void> {
    await this.#heal();
    for (let round = 0; round < rounds; round++) {
      await this.#exchange();
      await this.#fail();
      await this.#heal();
    }
    if (this.#hasLastingFailure) {
      await this.#failLastingly();
    }
  }

  async #failLastingly(): Promise<void> {
    const world = this.#world;
    await partitionLastingly(
      world.simulation,
      new Map(world.clients.entries()),
      (from, to) => world.relays?.(from, to) ?? [],
    );
    await this.#heal();
    await this.#exchange();
  }

  async #exchange(): Promise<void> {
    this.#wish();
    await this.#pass(settleMillis);
    const sent = this.#publish();
    await this.#pass(settleMillis);
    this.#checkAll(sent);
  }

  #pass(millis: number): Promise<void> {
    return this.#world.simulation.time.run(millis);
  }

  #below(bound: number): number {
    return this.#world.random.below(bound);
  }

  #pick<T>(list: readonly T[]): T {
    return list[this.#below(list.length)] as T;
  }

  #wish(): void {
    for (const wish of [...this.#wishes].filter(() => this.#below(3) === 0)) {
      wish.subscription[Symbol.dispose]();
      this.#wishes.delete(wish);
    }
    for (let left = this.#below(8); left > 0; left--) {
      const client = this.#below(this.#world.size);
      const [pattern, queue] = [this.#pick(patterns), this.#pick(groups)];
      const heard: string[] = [];
      const subscription = this.#world.clients[client]?.subscribe(
        `${pattern} ${queue}`.trim(),
        ({ subject, body }) => subject !== probeSubject && heard.push(body),
      );
      if (subscription !== undefined) {
        this.#wishes.add({ client, pattern, queue, heard, subscription });
      }
    }
  }

  #publish(): readonly Sent[] {
    return this.#world.clients.flatMap((client, index) =>
      Array.from({ length: this.#below(maxMessages) }, () => {
        this.#count += 1;
        const id = `${index} ${this.#count}`;
        const subject = this.#pick(subjects);
        client.publish(subject, id);
        return { id, subject };
      }),
    );
  }

  // --- invariants

  #checkAll(sent: readonly Sent[]): void {
    for (const wish of this.#wishes) {
      const wanted = sent.filter(({ subject }) => matches(wish.pattern, subject));
      if (wish.queue === "") {
        expectSame(
          wish,
          wish.heard,
          wanted.map(({ id }) => id),
        );
      }
    }
    for (const queue of new Set([...this.#wishes].map((wish) => wish.queue))) {
      this.#checkGroup(queue, sent);
    }
    this.#checkCrossings(sent);
    this.#checkOnce(false);
    this.#forget();
  }

  /**
   * Members with the same queue name form one group, even if they subscribe to different patterns.
   */
  #checkGroup(queue: string, sent: readonly Sent[]): void {
    const members = [...this.#wishes].filter((wish) => queue !== "" && wish.queue === queue);
    for (const { id, subject } of sent) {
      const fitting = members.filter(({ pattern }) => matches(pattern, subject));
      const got = fitting.flatMap(({ heard }) => heard).filter((one) => one === id).length;
      if (got !== Math.min(fitting.length, 1)) {
        throw new Error(`group ${queue} got ${id} on ${subject} ${got} times`);
      }
      const near = fitting.filter(({ client }) => this.#isNear(id, client));
      if (near.length > 0 && !near.some(({ heard }) => heard.includes(id))) {
        throw new Error(`group ${queue} got ${id} on ${subject} far away`);
      }
    }
  }

  /**
   * Checks that each cluster is sent a message at most once, and only if it has a subscriber for
   * it.
   */
  #checkCrossings(sent: readonly Sent[]): void {
    const subjectOf = new Map(sent.map(({ id, subject }) => [id, subject]));
    const seen = new Set<string>();
    for (const { cluster, body } of this.#world.crossings?.() ?? []) {
      const subject = subjectOf.get(body);
      if (subject === undefined) {
        continue;
      }
      const crossing = `${body} on ${subject} crossed into cluster ${cluster}`;
      const fitting = [...this.#wishes].filter(({ pattern }) => matches(pattern, subject));
      const there = fitting.filter(({ client }) => this.#clusterOf(client) === cluster);
      const isWanted = there.some(
        ({ queue }) =>
          queue === "" ||
          !fitting.some((wish) => wish.queue === queue && this.#isNear(body, wish.client)),
      );
      if (!isWanted || seen.has(crossing)) {
        throw new Error(isWanted ? `${crossing} twice` : `${crossing}, where nobody wants it`);
      }
      seen.add(crossing);
    }
  }

  #clusterOf(index: number): number {
    return this.#world.clusterOf?.(index) ?? 0;
  }

  /** Whether a message was published in the client's cluster. */
  #isNear(id: string, client: number): boolean {
    return this.#clusterOf(Number(id.split(" ")[0])) === this.#clusterOf(client);
  }

  /**
   * Checks for duplicates and order. Between clusters, a message may be overtaken by one that took
   * another path after a failure. So may a queue message that was meant for a lost leaf node.
   *
   * A leaf node that changes its hub is like a client that reconnects: messages that are still on
   * the hubs' route arrive after its newer ones, or reach it a second time.
   */
  #checkOnce(hadFailures: boolean): void {
    const hasMoved = (index: number): boolean =>
      hadFailures && this.#hubs[index] !== this.#world.hubOf?.(index);
    for (const { heard, client, pattern, queue } of this.#wishes) {
      if (hasMoved(client)) {
        continue;
      }
      if (new Set(heard).size < heard.length) {
        throw new Error(`client ${client} heard twice on ${pattern}: ${heard.join(", ")}`);
      }
      if (hadFailures && queue !== "" && this.#world.hasLeafNodes) {
        continue;
      }
      const keepsPath = (id: string): boolean =>
        this.#isNear(id, client) && !hasMoved(Number(id.split(" ")[0]));
      const ordered = hadFailures ? heard.filter(keepsPath) : heard;
      const inOrder = inPublishersOrder(ordered);
      if (inOrder.join() !== byPublisher(ordered).join()) {
        throw new Error(`client ${client} heard out of order on ${pattern}: ${heard.join(", ")}`);
      }
    }
  }

  #forget(): void {
    for (const { heard } of this.#wishes) {
      heard.length = 0;
    }
  }

  // --- failures

  async #fail(): Promise<void> {
    for (let left = this.#below(4); left > 0; left--) {
      this.#failOnce();
      this.#publish();
      await this.#pass(this.#below(4) === 0 ? 70_000 : 10 + this.#below(3000));
      this.#publish();
      await this.#pass(this.#below(100));
    }
  }

  #failOnce(): void {
    const world = this.#world;
    const { network } = world.simulation;
    const [one, other] = [this.#below(world.size), this.#below(world.size)];
    const [here, there] = [addressOf(one), addressOf(other)];
    const isKill = this.#below(10) === 0;
    const faults = [
      (): void => network.cut(here, there),
      (): void => network.link(here, there).cut(),
      (): void => network.breakConnections(here, there),
      (): void => {
        network.link(here, there).delayMillis = this.#below(200);
        network.link(here, there).jitterMillis = this.#below(50);
      },
    ];
    (isKill ? (): void => world.kill(one) : this.#pick(faults))();
  }

  async #heal(): Promise<void> {
    const world = this.#world;
    const { network, time } = world.simulation;
    network.healAll();
    for (let index = 0; index < world.size; index++) {
      for (let other = 0; other < world.size; other++) {
        const link = network.link(addressOf(index), addressOf(other));
        link.delayMillis = this.#below(3);
        link.jitterMillis = 0;
      }
      world.start(index);
    }
    layLine(
      network,
      Array.from({ length: world.size }, (_, index) => addressOf(index)),
      this.#line,
    );
    const latest = time.monotonicMillis() + healMillis;
    await time.until(() => this.#isWell || time.monotonicMillis() > latest);
    if (!this.#isWell) {
      throw new Error("the cluster did not come together again");
    }
    // Wait for messages in flight and for the remaining connections.
    await this.#pass(3000);
    this.#checkOnce(true);
    this.#forget();
    this.#hubs = world.clients.map((_, index) => world.hubOf?.(index));
  }

  get #isWell(): boolean {
    return this.#world.isWhole && this.#world.clients.every(({ isConnected }) => isConnected);
  }
}

function matches(pattern: string, subject: string): boolean {
  const [wanted, said] = [pattern.split("."), subject.split(".")];
  const fits = wanted.every(
    (token, at) =>
      token === ">" || (said[at] !== undefined && (token === "*" || token === said[at])),
  );
  return (
    fits && (wanted.at(-1) === ">" ? said.length >= wanted.length : said.length === wanted.length)
  );
}

function byPublisher(ids: readonly string[]): string[] {
  return ids.toSorted((one, other) => Number(one.split(" ")[0]) - Number(other.split(" ")[0]));
}

function inPublishersOrder(ids: readonly string[]): string[] {
  return byPublisher(
    ids.toSorted((one, other) => Number(one.split(" ")[1]) - Number(other.split(" ")[1])),
  );
}

function expectSame(wish: Wish, heard: readonly string[], wanted: readonly string[]): void {
  if (heard.toSorted().join() !== wanted.toSorted().join()) {
    const who = `client ${wish.client} on ${wish.pattern}`;
    throw new Error(`${who} heard [${heard.join(", ")}] of [${wanted.join(", ")}]`);
  }
}

export async function runCluster(
  seed: number,
  world: World = new ClusterWorld(seed),
): Promise<void> {
  try {
    await new ClusterRun(world, seed).run();
  } catch (cause) {
    throw new Error(`seed ${seed}: ${cause instanceof Error ? cause.message : String(cause)}`, {
      cause,
    });
  }
}
