// Provides a cluster of three whose volumes can be copied and mounted, with a workload that
// remembers what was acknowledged.

import { expect } from "bun:test";
import type { Stream } from "../../../../src/jetstream/stream/stream.ts";
import { ip } from "../../cluster/configured-servers.ts";
import { DiagnosedCluster, memberConfig, three } from "./diagnosed-cluster.ts";
import { messagesOf } from "./replica-comparison.ts";

export type Volume = ReadonlyMap<string, Uint8Array>;

const replicatedStreams: Readonly<Record<string, object>> = {
  LOG: {},
  JOBS: { retention: "workqueue" },
};
/** Above this size, the log of an idle group is compacted after ten seconds. */
const compactedBytes = 20_000;

export class VolumeCluster extends DiagnosedCluster {
  /** The acknowledged messages of each stream, as sequence and id. */
  readonly #acknowledged: Map<string, [number, number][]> = new Map();
  readonly #deliveredJobs: Set<number> = new Set();
  readonly #running: Set<number> = new Set();
  #lastId = 0;

  async form(more = ""): Promise<this> {
    this.registerNames();
    for (const index of three) {
      this.start(index, memberConfig(more));
    }
    expect(await this.becomesHealthy()).toBe(true);
    await this.createStreams();
    await this.publish(0, 4);
    return this;
  }

  // --- servers and volumes

  override start(
    ...parameters: Parameters<DiagnosedCluster["start"]>
  ): ReturnType<DiagnosedCluster["start"]> {
    this.#running.add(parameters[0]);
    return super.start(...parameters);
  }

  override kill(index: number): void {
    this.#running.delete(index);
    super.kill(index);
  }

  async stop(index: number): Promise<void> {
    await this.finish(this.at(index).stop());
    this.kill(index);
  }

  volumeOf(index: number): Volume {
    const files = this.simulation.machine(ip(index)).disk.files();
    return new Map([...files].map(([path, bytes]) => [path, bytes.slice()]));
  }

  mount(index: number, volume: Volume): void {
    const { disk } = this.simulation.machine(ip(index));
    if (disk.exists("/data")) {
      disk.removeDirectory("/data");
    }
    for (const [path, bytes] of volume) {
      disk.makeDirectory(path.slice(0, path.lastIndexOf("/")));
      using file = disk.openFile(path, "create");
      file.write(bytes, 0, bytes.length, 0);
    }
    disk.syncVolumeNow("/");
  }

  /** Takes the first step that the doctor names on any server, and returns that advice. */
  async followAdvice(): Promise<string> {
    const halted = await this.serverWithRivalLeader();
    return halted === null ? this.#followCommands() : this.#restartAsAdvised(halted);
  }

  async #restartAsAdvised(index: number): Promise<string> {
    const advice = await this.adviceFor(index, /^replica_damaged .*both lead/);
    expect(advice).toContain("restart the server");
    await this.stop(index);
    this.start(index);
    return `s${index}: ${advice}`;
  }

  async #followCommands(): Promise<string> {
    for (const index of three) {
      for (const { check, advice } of await this.doctor(index)) {
        const quorum = /cluster rescue with a quorum of (\d)/.exec(advice)?.[1];
        const peers = [...advice.matchAll(/peer-remove (s\d)/g)].map(([, peer = ""]) => peer);
        const lost = /nats stream rm (\w+)/.exec(advice)?.[1];
        if (check === "duplicate_peer" && this.at(index).jetStream.engine === null) {
          this.wipe(index);
          this.start(index);
        } else if (!three.every((one) => this.at(one).jetStream.engine !== null)) {
          continue;
        } else if (quorum !== undefined) {
          await this.request(index, "$JS.API.META.RESCUE", { quorum_needed: Number(quorum) }, "s");
        } else if (lost === "SCALED") {
          await this.deleteStream(index, lost);
        } else if (peers.length > 0) {
          await this.#removePeers(index, peers);
        } else {
          continue;
        }
        return `s${index}: ${advice}`;
      }
    }
    return "none";
  }

  /** The server that has halted a replica because another one leads in the same term, or null. */
  async serverWithRivalLeader(): Promise<number | null> {
    for (const index of this.#running) {
      if ((await this.get(index, "/healthz")).includes("both lead in term")) {
        return index;
      }
    }
    return null;
  }

  async #removePeers(index: number, peers: readonly string[]): Promise<void> {
    for (const peer of peers) {
      await this.request(index, "$JS.API.SERVER.REMOVE", { peer }, "s");
      await this.run(5000);
    }
  }

  // --- workload

  /** Creates the streams and the consumer, unless they exist. */
  async createStreams(): Promise<void> {
    for (const [name, config] of Object.entries({ ...replicatedStreams, SCALED: {} })) {
      await this.request(0, `$JS.API.STREAM.CREATE.${name}`, { name, num_replicas: 3, ...config });
    }
    const config = { durable_name: "worker", ack_policy: "explicit", ack_wait: 1e9 };
    await this.request(0, "$JS.API.CONSUMER.CREATE.JOBS.worker", { stream_name: "JOBS", config });
  }

  async createStream(index: number, name: string): Promise<void> {
    await this.request(index, `$JS.API.STREAM.CREATE.${name}`, { name, num_replicas: 3 });
    await this.publishTo(index, name);
  }

  async deleteStream(index: number, name: string): Promise<void> {
    this.#acknowledged.delete(name);
    await this.request(index, `$JS.API.STREAM.DELETE.${name}`);
  }

  async scale(index: number, replicas: number): Promise<void> {
    await this.request(index, "$JS.API.STREAM.UPDATE.SCALED", {
      name: "SCALED",
      num_replicas: replicas,
    });
    await this.publishTo(index, "SCALED");
  }

  /** Returns whether the message was acknowledged. */
  async publishTo(index: number, stream: string, paddingBytes = 0): Promise<boolean> {
    const id = ++this.#lastId;
    const { seq, error } = await this.request(index, stream, {
      id,
      padding: "x".repeat(paddingBytes),
    });
    if (typeof seq !== "number" || error !== undefined) {
      return false;
    }
    this.#acknowledged.set(stream, [...(this.#acknowledged.get(stream) ?? []), [seq, id]]);
    return true;
  }

  /** Stops at the first message that is not acknowledged, and then returns false. */
  async publish(index: number, count: number, paddingBytes = 0): Promise<boolean> {
    for (let left = count; left > 0; left--) {
      for (const stream of Object.keys(replicatedStreams)) {
        if (!(await this.publishTo(index, stream, paddingBytes))) {
          return false;
        }
      }
    }
    return true;
  }

  /**
   * While a server is down, the leader keeps a megabyte of its log, so it takes more to make that
   * server need a snapshot.
   */
  async compactLogs(index: number): Promise<void> {
    if (this.#running.size === three.length) {
      await this.publish(index, 1, compactedBytes);
      await this.run(12_000);
    } else {
      await this.publish(index, 2, 600_000);
      await this.run(3000);
    }
  }

  async takeJobs(index: number, batch: number): Promise<void> {
    const client = this.client(index, "a");
    client.subscribe("jobs", ({ body, reply }) => {
      if (reply !== "") {
        this.#deliveredJobs.add(JSON.parse(body).id);
        client.publish(reply, "+ACK");
      }
    });
    await this.run(20);
    client.publish(
      "$JS.API.CONSUMER.MSG.NEXT.JOBS.worker",
      JSON.stringify({ batch, expires: 2e8 }),
      "jobs",
    );
    await this.run(400);
    client.close();
  }

  async lead(index: number): Promise<void> {
    const placement = { preferred: `s${index}` };
    for (const stream of Object.keys(replicatedStreams)) {
      await this.request(index, `$JS.API.STREAM.LEADER.STEPDOWN.${stream}`, { placement });
    }
    await this.run(300);
  }

  /** A restore may lose what was acknowledged before it. */
  forgetAcknowledgements(): void {
    this.#acknowledged.clear();
    this.#deliveredJobs.clear();
  }

  // --- checks

  async becomesHealthy(): Promise<boolean> {
    for (let left = 40; left > 0; left--) {
      await this.run(500);
      if ((await this.#healthErrors()).length === 0) {
        return true;
      }
    }
    return false;
  }

  async expectOneCluster(): Promise<void> {
    const leaders: number[] = [];
    for (const index of this.#running) {
      if (new RegExp(`"leader":\\s*"s${index}"`).test(await this.get(index, "/jsz"))) {
        leaders.push(index);
      }
    }
    expect(leaders.length, "meta leaders").toBeLessThanOrEqual(1);
  }

  /**
   * Each server leads in turn. The worker then has every job, and every replica has every other
   * acknowledged message.
   */
  async expectConsistent(): Promise<void> {
    for (const index of three) {
      await this.lead(index);
      expect(await this.publish(index, 1), `a publish through s${index}`).toBe(true);
      await this.takeJobs(index, 100);
    }
    expect(await this.publishTo(0, "SCALED"), "a publish to SCALED").toBe(true);
    expect(await this.becomesHealthy(), "health").toBe(true);
    await this.expectOneCluster();
    const { streams } = await this.request(0, "$JS.API.STREAM.NAMES");
    expect(streams).toContainValues([...this.#acknowledged.keys()]);
    for (const name of streams as string[]) {
      this.#expectKept(name);
    }
  }

  replicaOf(index: number, name: string): Stream | null {
    return this.at(index).jetStream.engine?.account("A")?.stream(name)?.stream ?? null;
  }

  #expectKept(name: string): void {
    const replicas = three.flatMap((index) => this.replicaOf(index, name) ?? []);
    const contents = replicas.map((replica) => ({
      last: replica.store.state.lastSequence,
      messages: messagesOf(replica).map(({ sequence, body }) => [sequence, JSON.parse(body).id]),
    }));
    expect(contents, name).toEqual(Array(replicas[0]?.config.replicas ?? 1).fill(contents[0]));
    const acknowledged = this.#acknowledged.get(name) ?? [];
    if (name === "JOBS") {
      expect(
        acknowledged.filter(([, id]) => !this.#deliveredJobs.has(id)),
        "missed jobs",
      ).toEqual([]);
      expect(contents[0]?.messages, "unfinished jobs").toEqual([]);
    } else {
      expect(contents[0]?.messages, name).toEqual(expect.arrayContaining(acknowledged));
    }
  }

  async #healthErrors(): Promise<readonly string[]> {
    const errors: string[] = [];
    for (const index of this.#running) {
      const response = await this.get(index, "/healthz");
      if (!response.includes('"ok"')) {
        errors.push(`s${index} health: ${response.slice(response.indexOf("{"))}`);
      }
    }
    return errors;
  }

  /** The health errors, the doctor's findings and the logs, for the report of a failure. */
  async describe(): Promise<readonly string[]> {
    const lines = [...(await this.#healthErrors())];
    for (const index of this.#running) {
      const findings = (await this.doctor(index)).map(
        ({ check, problem }) => `${check}: ${problem}`,
      );
      const logged = this.complaints(index).filter((line) =>
        /^(?:JetStream|Replication)/.test(line),
      );
      for (const line of new Set([...findings, ...logged])) {
        lines.push(`s${index}: ${line}`);
      }
    }
    return lines;
  }
}
