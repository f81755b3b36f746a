// Sets up simulated servers that share a bucket, with a tiered stream and the requests that tests
// of tiered storage repeat.

import { expect } from "bun:test";
import type { Options } from "../../../src/config/options/options.ts";
import {
  defaultTieredStorageOptions,
  type TieredStorageOptions,
} from "../../../src/config/options/tiered-storage-options.ts";
import type { StoreTier } from "../../../src/jetstream/store/store-tier.ts";
import type { Stream } from "../../../src/jetstream/stream/stream.ts";
import type { SimulatedObjectStore } from "../host/simulated-object-store.ts";
import { localReplicas } from "../streams/support/replica-comparison.ts";
import { filesOf, succeeded } from "../streams/support/stored-files.ts";
import { StreamCluster } from "../streams/support/stream-cluster.ts";

type JetStreamOptions = Partial<Options["jetStream"]>;

export function tierOptions(change: Partial<TieredStorageOptions> = {}): JetStreamOptions {
  const bucket = {
    bucket: "bucket",
    prefix: "p/",
    maxUploadDelayMillis: 1000,
    deletionDelayMillis: 0,
  };
  return { tieredStorage: { ...defaultTieredStorageOptions, ...bucket, ...change } };
}

/** With these settings, no uploaded message keeps its local copy. */
export const keepNothing: Readonly<Record<string, string>> = { "midge.tier.local_bytes": "1" };

/** After a crash, a server waits this long for another uploader to object. */
export const inquiryMillis = 10_000;

/** The body that `TierWorld.publish` gives to the message with this number. */
export function bodyOf(number: number): string {
  return `<message ${number}>`.padEnd(200, ".");
}

export function numbers(first: number, last: number): readonly number[] {
  return Array.from({ length: last - first + 1 }, (_, at) => first + at);
}

/** The stream is called S and has the subjects `s.>`. Requests go to the first running server. */
export class TierWorld {
  readonly cluster: StreamCluster;
  readonly bucket: SimulatedObjectStore;
  /** The number of messages that `publish` has stored. */
  published = 0;
  #config: object = {};

  constructor(cluster: StreamCluster) {
    this.cluster = cluster;
    this.bucket = cluster.simulation.objectStore;
  }

  /** One standalone server, or a cluster of three. */
  static of(servers: number, seed = 1, jetStream: JetStreamOptions = {}): TierWorld {
    const options = { ...tierOptions(), ...jetStream };
    return new TierWorld(
      servers === 1
        ? StreamCluster.standalone(seed, options)
        : new StreamCluster(seed, [0, 1, 2], options),
    );
  }

  get #at(): number {
    return this.cluster.alive[0] ?? 0;
  }

  /** Repeats an API request until it succeeds. */
  async api(subject: string, body: object | string = ""): Promise<string> {
    return await this.cluster.ask(this.#at, `$JS.API.${subject}`, body, succeeded);
  }

  /** Returns the description of the error that an API request gets. */
  async refusal(subject: string, body: object): Promise<string> {
    await this.api("INFO");
    const client = this.cluster.client(this.#at);
    const reply = await client.request(`$JS.API.${subject}`, JSON.stringify(body), "", 10_000);
    return reply === null ? "no reply" : (JSON.parse(reply.body).error?.description ?? "no error");
  }

  async create(config: object = {}): Promise<void> {
    this.#config = { name: "S", subjects: ["s.>"], metadata: keepNothing, ...config };
    await this.api("STREAM.CREATE.S", this.#config);
  }

  async update(change: object): Promise<void> {
    this.#config = { ...this.#config, ...change };
    await this.api("STREAM.UPDATE.S", this.#config);
  }

  /** Message n has the subject `s.<n % 3>`, the ID `id-<n>` and `bodyOf(n)`. */
  async publish(count: number): Promise<void> {
    const client = this.cluster.client(this.#at);
    let missing = numbers(this.published + 1, this.published + count);
    for (let tries = 0; tries < 20 && missing.length > 0; tries++) {
      const replies = await Promise.all(
        missing.map((n) => client.request(`s.${n % 3}`, bodyOf(n), `Nats-Msg-Id: id-${n}\r\n`)),
      );
      missing = missing.filter(
        (_, at) => !replies[at]?.body.includes('"seq"') || replies[at].body.includes('"error"'),
      );
      await this.cluster.pause(missing.length > 0 ? 500 : 0);
    }
    expect(missing).toEqual([]);
    this.published += count;
  }

  /**
   * Reads the stream through a new consumer, and checks that it has exactly the messages with these
   * numbers.
   */
  async expectMessages(wanted: readonly number[], stream = "S"): Promise<void> {
    const config = { ack_policy: "none" };
    const created = await this.api(`CONSUMER.CREATE.${stream}`, { stream_name: stream, config });
    const { name, num_pending: pending } = JSON.parse(created);
    expect(pending).toBe(wanted.length);
    const client = this.cluster.client(this.#at);
    const bodies: string[] = [];
    const inbox = `read.${name}`;
    using _ = client.subscribe(inbox, ({ body }) => body !== "" && bodies.push(body));
    client.publish(`$JS.API.CONSUMER.MSG.NEXT.${stream}.${name}`, `${pending + 1}`, inbox);
    await this.until("the consumer has all messages", () => bodies.length >= pending);
    expect(bodies).toEqual(wanted.map(bodyOf));
    await this.api(`CONSUMER.DELETE.${stream}.${name}`);
  }

  /** The running replicas of the stream, by server. */
  get replicas(): ReadonlyMap<number, Stream> {
    return localReplicas(this.cluster, "S");
  }

  get tiers(): readonly StoreTier[] {
    return [...this.replicas.values()].flatMap(({ store }) => store.tier ?? []);
  }

  /** The server that uploads for the stream, and its replica. */
  get leader(): readonly [at: number, stream: Stream] {
    const found = [...this.replicas].find(([, { tiering }]) => tiering?.status.isUploading);
    if (found === undefined) {
      throw new Error("no server uploads for the stream");
    }
    return found;
  }

  get objectKeys(): readonly string[] {
    return this.bucket.keys("/objects/");
  }

  /** The number of requests so far that downloaded a part of an object. */
  get downloads(): number {
    const { requests } = this.bucket;
    return requests.filter(
      ({ method, key }) => method.startsWith("get") && key.includes("/objects/"),
    ).length;
  }

  /** The keys of the objects that contain this text. */
  objectsWith(text: string): readonly string[] {
    const { objects } = this.bucket;
    return [...objects]
      .filter(([, bytes]) => Buffer.from(bytes).includes(text))
      .map(([key]) => key);
  }

  /** Whether a segment of a stream on this server contains the text. */
  hasLocally(at: number, text: string): boolean {
    const segments = filesOf(this.cluster, at, /\/messages\/\d+\.log$/);
    return [...segments.values()].some((bytes) => Buffer.from(bytes).includes(text));
  }

  async until(what: string, isTrue: () => boolean, maxMillis = 60_000): Promise<void> {
    for (let waited = 0; !isTrue(); waited += 100) {
      if (waited >= maxMillis) {
        const complaints = this.cluster.alive.flatMap((at) => this.cluster.complaintsOf(at));
        throw new Error(`timed out before ${what}\n${complaints.slice(-10).join("\n")}`);
      }
      await this.cluster.pause(100);
    }
  }

  /**
   * Waits until this many replicas agree on the last sequence, and have all their messages only in
   * the bucket.
   */
  async untilRemote(replicas: number): Promise<void> {
    await this.until("all messages are remote", () => {
      const stores = [...this.replicas.values()].map(({ store }) => store);
      const last = Math.max(...stores.map(({ state }) => state.lastSequence));
      return (
        stores.length === replicas &&
        stores.every(({ state, tier }) => state.lastSequence === last && tier?.localBytes === 0)
      );
    });
  }

  /** Waits until the bucket has exactly the objects that every replica lists. */
  async untilSwept(): Promise<void> {
    const stored = (): string =>
      this.objectKeys
        .map((key) => key.split("/").at(-1))
        .sort()
        .join();
    const listed = ({ objects }: StoreTier): string =>
      objects
        .map(({ name }) => name)
        .sort()
        .join();
    await this.until(
      "the bucket has only listed objects",
      () => this.tiers.length > 0 && this.tiers.every((tier) => listed(tier) === stored()),
      200_000,
    );
  }

  /** Cuts the power of all servers, starts them again, and waits until the stream has a leader. */
  async restartAll(): Promise<void> {
    const { alive } = this.cluster;
    for (const at of alive) {
      this.cluster.losePower(at);
    }
    for (const at of alive) {
      this.cluster.start(at);
    }
    await this.api("STREAM.INFO.S");
  }
}
