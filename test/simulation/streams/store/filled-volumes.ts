// Provides servers on small volumes, and an application that fills them through a log, a queue,
// a key-value bucket and an object store. The application remembers what was acknowledged.

import { expect } from "bun:test";
import { untilHealthy } from "../support/server-health.ts";
import { createStream, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

export const mebibyte: number = 2 ** 20;
export const insufficientResources = 10023;
const noLeader = 10008;
const foreignFile = "/foreign";
const rollup = "Nats-Rollup: sub\r\n";

const configs = {
  LOG: { subjects: ["log.>"] },
  JOBS: { subjects: ["jobs.>"], retention: "workqueue" },
  KV_K: { subjects: ["$KV.K.>"], max_msgs_per_subject: 1, allow_rollup_hdrs: true },
  OBJ_O: { subjects: ["$O.O.C.>", "$O.O.M.>"], allow_rollup_hdrs: true },
} as const;

export type Kind = keyof typeof configs;
export const kinds: readonly Kind[] = ["LOG", "JOBS", "KV_K", "OBJ_O"];

interface Stored {
  readonly stream: Kind;
  readonly seq: number;
  readonly id: number;
  readonly bytes: number;
}

export class FilledVolumes {
  readonly cluster: StreamCluster;
  /** The acknowledged messages that no request has removed. */
  stored: Stored[] = [];
  readonly #replicas: number;
  #count = 0;

  /** The storage limit equals the volume's size, as in the Helm chart. */
  constructor(seed: number, mebibytes: readonly number[]) {
    const options = { maxStore: Math.max(...mebibytes) * mebibyte };
    const joint = mebibytes.length === 1 ? "standalone" : undefined;
    this.cluster = new StreamCluster(seed, [], options, undefined, joint);
    this.#replicas = mebibytes.length;
    for (const [at, size] of mebibytes.entries()) {
      const { disk } = this.cluster.machine(at);
      disk.capacity = size * mebibyte;
      disk.canPreallocate = true;
      this.cluster.start(at, { serverTags: [`t${at}`] });
    }
  }

  async create(streams: readonly Kind[], more: object = {}): Promise<void> {
    await untilHealthy(this.cluster);
    for (const name of streams) {
      const config = { ...configs[name], num_replicas: this.#replicas, ...more };
      await createStream(this.cluster, name, config);
    }
  }

  async api(subject: string, request: object | string = ""): Promise<ReturnType<JSON["parse"]>> {
    return JSON.parse(await this.cluster.ask(0, `$JS.API.${subject}`, request, succeeded));
  }

  /** Another program takes the volume's free space, except for `leftBytes`. */
  occupy(at: number, leftBytes = 0): void {
    const { disk } = this.cluster.machine(at);
    const bytes = disk.preallocation.allocatedBytes(foreignFile) + disk.space().free - leftBytes;
    disk.preallocation.grow(foreignFile, bytes);
    disk.syncDirectoryNow("/");
  }

  vacate(at: number): void {
    this.cluster.machine(at).disk.remove(foreignFile);
  }

  isFull(at: number): boolean {
    return this.cluster.server(at)?.jetStream.engine?.stores.status.space?.isFull === true;
  }

  /** Returns 0 for an acknowledgement, the code of an error, or null without a response. */
  async publish(stream: Kind, bytes: number): Promise<number | null> {
    const id = this.#count++;
    const subject = configs[stream].subjects[0].replace(">", `${id}`);
    const reply = await this.cluster.client(0).request(subject, bodyOf({ id, bytes }));
    const { seq, error } = JSON.parse(reply?.body || "{}");
    if (error !== undefined || seq === undefined) {
      return error?.err_code ?? null;
    }
    this.stored.push({ stream, seq, id, bytes });
    return 0;
  }

  /**
   * Publishes concurrently. Returns how many messages were acknowledged. During a crash, an object
   * store reports the missing leader as an error, where other streams send no response.
   */
  async burst(streams: readonly Kind[], count: number, isDuringCrash = false): Promise<number> {
    const { random } = this.cluster.simulation;
    const one = async (): Promise<number | null> => {
      const stream = random.pick(streams);
      const code = await this.publish(stream, 1000 + random.below(200_000));
      return isDuringCrash && stream === "OBJ_O" && code === noLeader ? null : code;
    };
    const codes = await Promise.all(Array.from({ length: count }, one));
    expect(codes.filter((code) => code && code !== insufficientResources)).toEqual([]);
    return codes.filter((code) => code === 0).length;
  }

  /** Publishes until the condition has stayed true during a pause, in which logs are compacted. */
  async fill(
    streams: readonly Kind[],
    isDone = (acks: number): boolean => acks === 0,
  ): Promise<void> {
    const width = this.cluster.simulation.random.pick([2, 4, 8]);
    for (let streak = 0; streak < 3;) {
      streak = isDone(await this.burst(streams, width)) ? streak + 1 : 0;
      await this.cluster.pause(streak === 0 ? 0 : 1500);
    }
  }

  /** Repeats the step until it succeeds, for at most 30 seconds. */
  async soon(what: string, step: () => Promise<boolean> | boolean): Promise<void> {
    const { time } = this.cluster.simulation;
    const endMillis = time.monotonicMillis() + 30_000;
    while (!(await step())) {
      if (time.monotonicMillis() > endMillis) {
        throw new Error(`not within 30 seconds: ${what}\n${this.complaints.join("\n")}`);
      }
      await this.cluster.pause(250);
    }
  }

  untilAccepted(streams: readonly Kind[]): Promise<void> {
    return this.soon("publishes are accepted", async () => {
      const codes = await Promise.all(streams.map((stream) => this.publish(stream, 50_000)));
      return codes.every((code) => code === 0);
    });
  }

  get complaints(): readonly string[] {
    const { cluster } = this;
    return cluster.alive.flatMap((at) => cluster.complaintsOf(at).map((line) => `${at}: ${line}`));
  }

  /** Every acknowledged message can be read, and no write has failed. */
  async verify(): Promise<void> {
    for (const one of this.stored) {
      const { message } = await this.api(`STREAM.MSG.GET.${one.stream}`, { seq: one.seq });
      expect(atob(message.data) === bodyOf(one)).toBe(true);
    }
    expect(this.complaints.filter((line) => /no space left|set aside|halted/.test(line))).toEqual(
      [],
    );
  }

  /** Removes the stream's messages. "drain" does it one by one, as an application would. */
  async empty(stream: Kind, way: "drain" | "purge" | "delete"): Promise<void> {
    const own = this.stored.filter((one) => one.stream === stream);
    this.stored = this.stored.filter((one) => one.stream !== stream);
    if (way === "purge") {
      await this.api(`STREAM.PURGE.${stream}`);
    } else if (way === "delete") {
      await this.api(`STREAM.DELETE.${stream}`);
      await createStream(this.cluster, stream, {
        ...configs[stream],
        num_replicas: this.#replicas,
      });
    } else if (stream === "LOG") {
      const { config } = await this.api("STREAM.INFO.LOG");
      await this.api("STREAM.UPDATE.LOG", { ...config, max_age: 1e9, duplicate_window: 0 });
      await this.soon("expiry", async () => (await this.api("STREAM.INFO.LOG")).state.bytes === 0);
      await this.api("STREAM.UPDATE.LOG", config);
    } else if (stream === "JOBS") {
      await this.#work(new Set(own.map(({ id }) => id)));
    } else {
      await Promise.all(own.map((one) => this.#delete(one)));
    }
  }

  async #delete({ stream, id }: Stored): Promise<void> {
    const client = this.cluster.client(0);
    await this.soon("a marker is stored", async () => {
      const reply = await (stream === "KV_K"
        ? client.request(`$KV.K.${id}`, "", "KV-Operation: DEL\r\n")
        : client.request(`$O.O.M.${id}`, '{"deleted":true}', rollup));
      return reply !== null && succeeded(reply) !== null;
    });
    if (stream === "OBJ_O") {
      await this.api("STREAM.PURGE.OBJ_O", { filter: `$O.O.C.${id}` });
    }
  }

  async #work(jobs: Set<number>): Promise<void> {
    const client = this.cluster.client(0);
    const config = { durable_name: "W", ack_policy: "explicit", ack_wait: 3e9 };
    await this.api("CONSUMER.CREATE.JOBS.W", { stream_name: "JOBS", config });
    await this.soon("the queue is drained", async () => {
      const request = '{"batch":1000,"expires":500000000}';
      await client.pull("$JS.API.CONSUMER.MSG.NEXT.JOBS.W", request, ({ body, reply }) => {
        if (body !== "") {
          jobs.delete(Number.parseInt(body, 10));
          client.publish(reply, "+ACK");
        }
        return body === "";
      });
      return (await this.api("STREAM.INFO.JOBS")).state.messages === 0;
    });
    expect([...jobs]).toEqual([]);
  }
}

function bodyOf({ id, bytes }: Pick<Stored, "id" | "bytes">): string {
  return `${id} `.padEnd(bytes, String.fromCharCode(97 + (id % 26)));
}
