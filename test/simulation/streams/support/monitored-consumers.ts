// Runs consumers on a simulated server or cluster, and reads what the metrics, the doctor and the
// log report about them.

import { expect } from "bun:test";
import type { Finding } from "../../../../src/monitor/diagnosis/diagnostic.ts";
import { DiagnosedCluster, memberConfig, three } from "./diagnosed-cluster.ts";

/** One standalone server, or three. The stream T has the subjects `t.*`. */
export class MonitoredConsumers extends DiagnosedCluster {
  servers: readonly number[] = [0];

  static async with(stream: object, replicas = 1): Promise<MonitoredConsumers> {
    const world = new MonitoredConsumers(1);
    world.registerNames();
    world.servers = three.slice(0, replicas);
    for (const index of world.servers) {
      world.startMember(index);
    }
    await world.run(4000);
    const config = { name: "T", subjects: ["t.*"], num_replicas: replicas, ...stream };
    await world.api("STREAM.CREATE.T", config);
    return world;
  }

  /** The simulated page cache would count the scrubber's reads as blocking. */
  startMember(index: number): void {
    const config = memberConfig().replace("jetstream {", "jetstream { scrub_rate: 0,");
    this.start(index, this.servers.length === 1 ? config.replace(/cluster .*/, "") : config);
  }

  async api(subject: string, body: object = {}): Promise<void> {
    const reply = await this.request(0, `$JS.API.${subject}`, body);
    expect(reply).toHaveProperty("type");
    expect(reply).not.toHaveProperty("error");
  }

  consumer(name: string, more: object = {}): Promise<void> {
    const config = { name, durable_name: name, ack_policy: "explicit", ...more };
    return this.api(`CONSUMER.CREATE.T.${name}`, { stream_name: "T", config });
  }

  async publish(subject: string, count: number, headers = ""): Promise<void> {
    const client = this.client(0, "a");
    await this.run(20);
    client.inOneWrite(() => {
      for (let left = count; left > 0; left--) {
        client.publish(subject, "x".repeat(67), "", headers);
      }
    });
    await this.run(200);
    client.close();
  }

  /** Delivers messages, and acknowledges those whose position `isDone` selects. */
  async take(name: string, batch: number, isDone = (_at: number) => true): Promise<void> {
    const client = this.client(0, "a");
    let at = 0;
    client.subscribe("in", ({ reply }) => isDone(at++) && client.publish(reply, "+ACK"));
    await this.run(20);
    client.publish(`$JS.API.CONSUMER.MSG.NEXT.T.${name}`, `${batch}`, "in");
    await this.run(200);
    client.close();
    expect(at).toBe(batch);
  }

  /** A consumer's metric on the servers that report it, in ascending order. */
  async samples(metric: string, name: string): Promise<readonly number[]> {
    const values: number[] = [];
    for (const index of this.servers) {
      for (const line of (await this.get(index, "/metrics")).split("\n")) {
        if (line.startsWith(`${metric}{`) && line.includes(`consumer_name="${name}"`)) {
          values.push(Number(line.split(" ").at(-1)));
        }
      }
    }
    return values.sort((one, other) => one - other);
  }

  missed(name: string): Promise<readonly number[]> {
    return this.samples("midge_consumer_missed_messages_total", name);
  }

  /** Waits first, because a server reuses its last diagnosis for a moment. */
  override async doctor(index: number): Promise<readonly Finding[]> {
    await this.run(2000);
    return super.doctor(index);
  }

  async problems(check: string): Promise<readonly string[]> {
    const findings = (await this.doctor(0)).filter((finding) => finding.check === check);
    return findings.map(({ asset, problem }) => `${asset?.at(-1)}: ${problem}`);
  }

  warnings(pattern: RegExp): readonly string[] {
    return this.servers.flatMap((at) => this.complaints(at)).filter((line) => pattern.test(line));
  }
}
