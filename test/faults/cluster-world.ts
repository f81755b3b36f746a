// Runs three servers on loopback that are killed, paused, partitioned and restarted in turn, while
// official clients publish to and consume from replicated streams. Every acknowledged message is
// recorded and checked at the end.

import { type JsMsg, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { Dice } from "../fuzz/delivery-dice.ts";
import { mixedWord } from "../support/renaming/words.ts";
import { ServerCluster } from "../support/server-cluster.ts";
import { serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import type { MqttLoad } from "./mqtt-load.ts";
import type { RemoteServers } from "./remote-servers.ts";
import { RouteProxy, Ways } from "./route-proxy.ts";

const names = ["one", "two", "three"] as const;
const timeoutMillis = 60_000;
const burst = 50;

/** Acknowledgements that take longer than this are reported. */
const longMillis = 3000;

type Way = "kill" | "pause" | "cut" | "restart" | "stepdown" | "scale";
const ways: readonly [Way, ...Way[]] = [
  "kill",
  "kill",
  ...(["pause", "cut", "restart", "stepdown", "scale"] as const),
];

/**
 * The state of one publisher. Its messages are numbered, and are resent until they are
 * acknowledged.
 */
interface Published {
  readonly publisher: string;
  readonly acknowledged: Map<number, number>;
}

export class ClusterWorld implements AsyncDisposable {
  readonly faults: string[] = [];
  readonly history: string[] = [];
  readonly #dice: Dice;
  readonly #cluster: ServerCluster;
  readonly #mqtt: MqttLoad | null;
  readonly #remotes: RemoteServers | null;
  readonly #stream: string;
  readonly #consumer: string;
  readonly #published: Published[] = [];
  /** The stream sequences of the consumed messages. */
  readonly #consumed: Set<number> = new Set();
  readonly #ways: Ways = new Ways();
  readonly #proxies: RouteProxy[] = [];
  readonly #began: number = performance.now();
  #isOver = false;
  /**
   * Set once no publish is outstanding. Only then is it known which messages the consumer must
   * receive.
   */
  #isAllPublished = false;
  #longestGapMillis = 0;
  /** Until this time the stream has only one replica, so no other server can take over. */
  #aloneUntil = 0;

  /** With an MQTT load, the stream and the consumer also have non-ASCII names. */
  constructor(seed: number, mqtt: MqttLoad | null = null, remotes: RemoteServers | null = null) {
    const config = (at: number): string =>
      [mqtt && `mqtt { listen: "127.0.0.1:${mqtt.ports[at]}" }`, remotes?.hubConfig(at)].join("\n");
    this.#cluster = new ServerCluster({ names, limitMillis: timeoutMillis, config });
    this.#mqtt = mqtt;
    this.#remotes = remotes;
    this.#stream = mqtt === null ? "S" : "Küche";
    this.#consumer = mqtt === null ? "C" : mixedWord;
    this.#dice = new Dice(seed);
  }

  /**
   * The longest time that a publisher waited for its acknowledgement, while there were other
   * replicas.
   */
  get longestGapMillis(): number {
    return Math.round(this.#longestGapMillis);
  }

  get acknowledged(): number {
    return this.#published.reduce((sum, { acknowledged }) => sum + acknowledged.size, 0);
  }

  /** Injects random faults for this long. */
  play(millis: number, publishers: number): Promise<void> {
    return this.#underLoad(publishers, serverCommand(), () =>
      this.#fail(performance.now() + millis),
    );
  }

  /** Starts all servers with one command, and replaces them one at a time with the other. */
  upgrade(from: readonly string[], to: readonly string[], publishers: number): Promise<void> {
    return this.#underLoad(publishers, from, () => this.#upgrade(to));
  }

  async #underLoad(
    publishers: number,
    command: readonly string[],
    disturb: () => Promise<void>,
  ): Promise<void> {
    for (const [at, name] of names.entries()) {
      this.#proxies.push(
        await RouteProxy.start(this.#ways, name, this.#cluster.routePorts[at] ?? 0),
      );
    }
    this.#cluster.routeThrough(this.#proxies);
    await this.#cluster.startAll(command);
    for (const at of this.#remotes?.names.keys() ?? []) {
      await this.#remotes?.start(at, command);
    }
    const client = await this.#connect();
    client.subscribe(`$JS.EVENT.ADVISORY.STREAM.*.${this.#stream}`, {
      callback: (_failure, message) => this.#note(adviceOf(message.string())),
    });
    const manager = await again(() => jetstreamManager(client));
    await again(() =>
      manager.streams.add({
        name: this.#stream,
        subjects: ["s.*"],
        num_replicas: 3,
        allow_direct: true,
      }),
    );
    await again(() =>
      manager.consumers.add(this.#stream, {
        durable_name: this.#consumer,
        ack_policy: "explicit",
        ack_wait: 3_000_000_000,
      }),
    );
    await this.#mqtt?.start();
    const work = Array.from({ length: publishers }, (_, at) => this.#publish(`p${at}`));
    work.push(this.#publishBursts("bursts"));
    for (const [at, name] of this.#remotes?.names.entries() ?? []) {
      work.push(this.#publish(name, [`127.0.0.1:${this.#remotes?.ports[at]}`]));
    }
    const consuming = this.#consume();
    await disturb();
    this.#isOver = true;
    await Promise.all(work);
    this.#isAllPublished = true;
    await consuming;
    this.faults.push(...((await this.#mqtt?.finish()) ?? []));
    await this.#check(client);
    await client.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cluster[Symbol.asyncDispose]();
    for (const proxy of this.#proxies) {
      await proxy[Symbol.asyncDispose]();
    }
  }

  // --- servers

  /** Injects one fault at a time. The next begins only when all servers are back. */
  async #fail(end: number): Promise<void> {
    while (performance.now() < end) {
      await Bun.sleep(1000 + this.#dice.below(3000));
      const at = this.#dice.below(names.length);
      const way = this.#dice.pick(ways);
      this.#note(`${names[at]} ${way}`);
      if (way === "pause") {
        this.#cluster.servers[at]?.signal("SIGSTOP");
        await Bun.sleep(this.#dice.below(6000));
        this.#cluster.servers[at]?.signal("SIGCONT");
      } else if (way === "cut") {
        await this.#cut(at);
      } else if (way === "scale") {
        await this.#scale();
      } else if (way === "stepdown") {
        const client = await this.#connect();
        await client.request(`$JS.API.STREAM.LEADER.STEPDOWN.${this.#stream}`).catch(() => null);
        await client.close();
      } else {
        await this.#cluster.stop(at, way === "kill" ? "SIGKILL" : "SIGTERM");
        await Bun.sleep(this.#dice.below(3000));
        await this.#cluster.start(at);
      }
      await this.#whole();
    }
  }

  /**
   * After each step an old and a new server lead in turn, so that each version replicates to the
   * other.
   */
  async #upgrade(command: readonly string[]): Promise<void> {
    await this.#serveFrom(0);
    for (const [at, name] of names.entries()) {
      this.#note(`${name} upgrade`);
      await this.#cluster.stop(at, "SIGTERM");
      await this.#cluster.start(at, command);
      const isHealthy = async (): Promise<boolean> =>
        (await this.#cluster.servers[at]?.page("/healthz"))?.["status"] === "ok";
      await waitUntil(`${name} to be healthy`, isHealthy, timeoutMillis);
      const remote = this.#remotes?.names[at];
      if (remote !== undefined) {
        await this.#serveFrom(at);
        this.#note(`${remote} upgrade`);
        await this.#remotes?.start(at, command);
      }
      await this.#remotes?.untilHealthy();
      await this.#serveFrom((at + 1) % names.length);
      await this.#serveFrom(at);
    }
  }

  /**
   * Makes this server the leader. Publishes must then be acknowledged, and every server must answer
   * direct gets.
   */
  async #serveFrom(at: number): Promise<void> {
    const client = await this.#connect();
    const manager = await again(() => jetstreamManager(client));
    const request = JSON.stringify({ placement: { preferred: names[at] } });
    await again(async () => {
      if ((await manager.streams.info(this.#stream)).cluster?.leader !== names[at]) {
        await client.request(`$JS.API.STREAM.LEADER.STEPDOWN.${this.#stream}`, request);
        throw new Error(`${names[at]} does not become the leader`);
      }
    });
    await client.close();
    const wanted = this.acknowledged + 2 * burst;
    await waitUntil("acknowledgements", () => this.acknowledged >= wanted, timeoutMillis);
    for (const { publisher, acknowledged } of this.#published) {
      const { size } = acknowledged;
      await waitUntil(`a publish of ${publisher}`, () => acknowledged.size > size, timeoutMillis);
    }
    await this.#mqtt?.untilProgress();
    for (const port of this.#cluster.ports) {
      const reader = await again(() => connect({ servers: `127.0.0.1:${port}` }));
      await again(async () => {
        const reply = await reader.request(`$JS.API.DIRECT.GET.${this.#stream}`, '{"seq":1}');
        if (reply.data.length === 0) {
          throw new Error(`a direct get at port ${port} returned ${reply.headers?.code}`);
        }
      });
      await reader.close();
    }
  }

  #note(what: string): void {
    const seconds = ((performance.now() - this.#began) / 1000).toFixed(1);
    this.history.push(`${seconds} s: ${what}`);
  }

  /** Partitions this server from the others, possibly in one direction only. */
  async #cut(at: number): Promise<void> {
    const name = names[at] ?? "";
    const isDeaf = !this.#dice.onceIn(4);
    const isMute = !isDeaf || !this.#dice.onceIn(4);
    for (const other of names.filter((one) => one !== name)) {
      if (isDeaf) {
        this.#ways.cut(other, name);
      }
      if (isMute) {
        this.#ways.cut(name, other);
      }
    }
    await Bun.sleep(this.#dice.below(8000));
    this.#ways.healAll();
  }

  /** Scales the stream down to one replica, sometimes kills that server, and scales back up. */
  async #scale(): Promise<void> {
    this.#aloneUntil = Number.POSITIVE_INFINITY;
    const client = await this.#connect();
    const manager = await again(() => jetstreamManager(client));
    await again(() => manager.streams.update(this.#stream, { num_replicas: 1 }));
    await Bun.sleep(this.#dice.below(3000));
    const only = await again(() => manager.streams.info(this.#stream));
    const all: readonly string[] = names;
    const at = all.indexOf(only.cluster?.leader ?? "");
    if (at >= 0 && this.#dice.onceIn(2)) {
      await this.#cluster.stop(at, "SIGKILL");
      await this.#cluster.start(at);
    }
    await again(() => manager.streams.update(this.#stream, { num_replicas: names.length }));
    await this.#whole();
    this.#aloneUntil = performance.now();
    await client.close();
  }

  /** Waits until all replicas are current. */
  async #whole(): Promise<void> {
    const client = await this.#connect();
    const manager = await again(() => jetstreamManager(client));
    await waitUntil(
      "all replicas",
      async () => {
        const info = await manager.streams.info(this.#stream).catch(() => null);
        const replicas = info?.cluster?.replicas ?? [];
        return replicas.length === names.length - 1 && replicas.every(({ current }) => current);
      },
      timeoutMillis,
    );
    await client.close();
  }

  #connect(servers: string[] = this.#cluster.urls): Promise<NatsConnection> {
    return again(() =>
      connect({
        servers,
        reconnectTimeWait: 50,
        maxReconnectAttempts: -1,
        ignoreClusterUpdates: true,
        pingInterval: 2000,
        maxPingOut: 1,
        timeout: 3000,
      }),
    );
  }

  // --- clients

  async #publish(publisher: string, servers?: string[]): Promise<void> {
    const client = await this.#connect(servers);
    const streams = jetstream(client, { timeout: 2000 });
    const acknowledged: Map<number, number> = new Map();
    this.#published.push({ publisher, acknowledged });
    for (let count = 0; !this.#isOver; count++) {
      const began = performance.now();
      const msgID = `${publisher}-${count}`;
      const { seq } = await again(() => streams.publish(`s.${publisher}`, msgID, { msgID }));
      acknowledged.set(count, seq);
      const millis = performance.now() - began;
      if (began > this.#aloneUntil) {
        this.#longestGapMillis = Math.max(this.#longestGapMillis, millis);
      }
      if (millis > longMillis) {
        this.#note(`${msgID} was acknowledged after ${Math.round(millis)} ms`);
      }
    }
    await client.close();
  }

  /**
   * Publishes bursts without message ids. Unacknowledged messages are not resent, and may or may
   * not be stored.
   */
  async #publishBursts(publisher: string): Promise<void> {
    const client = await this.#connect();
    const streams = jetstream(client, { timeout: 3000 });
    const acknowledged: Map<number, number> = new Map();
    this.#published.push({ publisher, acknowledged });
    for (let first = 0; !this.#isOver; first += burst) {
      const numbers = Array.from({ length: burst }, (_, at) => first + at);
      const answers = await Promise.allSettled(
        numbers.map((count) => streams.publish(`s.${publisher}`, `${publisher}-${count}`)),
      );
      for (const [at, answer] of answers.entries()) {
        if (answer.status === "fulfilled") {
          acknowledged.set(first + at, answer.value.seq);
        }
      }
      await Bun.sleep(20);
    }
    await client.close();
  }

  async #consume(): Promise<void> {
    const client = await this.#connect();
    const found = await again(() => jetstream(client).consumers.get(this.#stream, this.#consumer));
    const end = { millis: 0 };
    const isMore = (): boolean => {
      end.millis ||= this.#isAllPublished ? performance.now() + timeoutMillis : 0;
      const isComplete = this.#isAllPublished && this.#missing().length === 0;
      return !isComplete && (end.millis === 0 || performance.now() < end.millis);
    };
    while (isMore()) {
      const batch = await found.fetch({ max_messages: 100, expires: 1000 }).catch(() => null);
      try {
        for await (const message of batch ?? []) {
          this.#take(message);
        }
      } catch {
        // The server is down, or the leader has changed.
      }
    }
    await client.close();
  }

  #take(message: JsMsg): void {
    this.#consumed.add(message.seq);
    message.ack();
  }

  #missing(): readonly number[] {
    return this.#published
      .flatMap(({ acknowledged }) => [...acknowledged.values()])
      .filter((sequence) => !this.#consumed.has(sequence));
  }

  // --- final checks

  async #check(client: NatsConnection): Promise<void> {
    const missing = this.#missing();
    if (missing.length > 0) {
      this.faults.push(`${missing.length} were never delivered: ${missing.slice(0, 10).join()}`);
    }
    const manager = await again(() => jetstreamManager(client));
    const { state } = await again(() => manager.streams.info(this.#stream));
    const stored = await this.#stored(client, state.last_seq);
    for (const { publisher, acknowledged } of this.#published) {
      const sequences = stored.get(publisher) ?? new Map<number, number>();
      let last = 0;
      for (const [count, sequence] of acknowledged) {
        if (sequences.get(count) !== sequence) {
          const where = `${publisher}-${count}`;
          this.faults.push(`${where}: acknowledged as ${sequence}, is ${sequences.get(count)}`);
        }
        if (sequence <= last) {
          this.faults.push(`${publisher}-${count}: ${sequence} is not behind ${last}`);
        }
        last = sequence;
      }
    }
  }

  /** Returns the position of each stored message, by publisher and message number. */
  async #stored(
    client: NatsConnection,
    last: number,
  ): Promise<ReadonlyMap<string, ReadonlyMap<number, number>>> {
    const stored = new Map<string, Map<number, number>>();
    const reader = await again(() => jetstream(client).consumers.get(this.#stream));
    for (let next = 1; next <= last;) {
      const before = next;
      for await (const message of await reader.fetch({ max_messages: 1000, expires: 2000 })) {
        const [publisher = "", count = ""] = message.string().split("-");
        const sequences = stored.get(publisher) ?? new Map<number, number>();
        stored.set(publisher, sequences);
        if (sequences.has(Number(count))) {
          this.faults.push(`${publisher}-${count} is there twice`);
        }
        sequences.set(Number(count), message.seq);
        next = message.seq + 1;
      }
      if (next === before) {
        this.faults.push(`nothing can be read from ${next} on, of ${last}`);
        break;
      }
    }
    return stored;
  }
}

function adviceOf(text: string): string {
  const { type, leader } = JSON.parse(text) as { readonly type: string; readonly leader?: string };
  return `${type.split(".").at(-1)} ${leader ?? ""}`;
}

/** Retries `work` until it succeeds. */
async function again<T>(work: () => Promise<T>): Promise<T> {
  const end = performance.now() + timeoutMillis;
  for (;;) {
    try {
      return await work();
    } catch (failure) {
      if (performance.now() > end) {
        throw failure;
      }
      await Bun.sleep(100);
    }
  }
}
