// Provides a hub of one or three servers, an optional edge in another domain, and the operator's
// procedures that change the origin of a mirror or source. Message bodies are consecutive numbers.

import { expect } from "bun:test";
import { bytesAsLatin1 } from "../../../../src/base/latin1-text.ts";
import { ip } from "../../cluster/configured-servers.ts";
import type { SimulatedClient } from "../../host/simulated-client.ts";
import { DiagnosedCluster, memberConfig, three } from "./diagnosed-cluster.ts";

export const edge = 3;

export interface Backup {
  readonly request: object;
  readonly chunks: readonly string[];
}

export function range(first: number, last: number): number[] {
  return Array.from({ length: last - first + 1 }, (_, at) => first + at);
}

function siteConfig(domain: string, isClustered: boolean, leafnodes: string): string {
  const config = memberConfig(`leafnodes { ${leafnodes} }`).replace(
    "/data",
    `/data, domain: ${domain}`,
  );
  return isClustered ? config : config.replace(/cluster \{.*/, "");
}

export class CopySites extends DiagnosedCluster {
  readonly #hub: number[] = [];
  #written = 0;
  readonly #configs: Map<string, object> = new Map();
  /** The bodies that the worker of each stream has received, by the stream's sequence. */
  readonly #jobs: Map<string, Map<number, number>> = new Map();

  static async of(replicas: number): Promise<CopySites> {
    const sites = new CopySites();
    sites.registerNames();
    sites.#hub.push(...three.slice(0, replicas));
    for (const index of sites.#hub) {
      sites.start(index, siteConfig("hub", replicas > 1, "port: 7422"));
    }
    await sites.run(4000);
    return sites;
  }

  async startEdge(domain = "edge", isLinked = true, remoteSettings = ""): Promise<void> {
    const remotes = `remotes: [{ url: "nats://a:a@${ip(0)}:7422", account: A, ${remoteSettings} }]`;
    this.start(edge, siteConfig(domain, false, isLinked ? remotes : ""));
    await this.run(1000);
  }

  async restartHub(): Promise<void> {
    for (const index of this.#hub) {
      this.losePower(index);
      this.start(index);
    }
    await this.run(1000);
    for (const name of this.#jobs.keys()) {
      await this.#startWorker(name);
    }
    await this.settle();
  }

  /** Waits until the copies have noticed a silent origin and caught up. */
  settle(): Promise<void> {
    return this.run(12_000);
  }

  async #connect(at: number): Promise<SimulatedClient> {
    const client = this.client(at, "a");
    await this.run(20);
    return client;
  }

  async api(subject: string, body: object | null = null, at = 0): Promise<Record<string, unknown>> {
    const client = await this.#connect(at);
    const text = body === null ? "" : bytesAsLatin1(JSON.stringify(body));
    const reply = await this.finish(client.request(`$JS.API.${subject}`, text, "", 5000));
    client.close();
    expect(reply?.body, subject).not.toMatch(/^$|_response","error"/);
    return JSON.parse(reply?.body ?? "");
  }

  async create(name: string, settings: object, at = 0): Promise<void> {
    const config = { name, num_replicas: at === edge ? 1 : this.#hub.length, ...settings };
    this.#configs.set(name, config);
    await this.api(`STREAM.CREATE.${name}`, config, at);
    await this.run(300);
  }

  async edit(name: string, changes: object): Promise<void> {
    await this.api(`STREAM.UPDATE.${name}`, { ...this.#configs.get(name), ...changes });
  }

  /** Creates a stream with a worker that acknowledges every message. */
  async createWorked(name: string, settings: object): Promise<void> {
    await this.create(name, settings);
    this.#jobs.set(name, new Map());
    await this.#startWorker(name);
    const config = { durable_name: "W", ack_policy: "explicit", deliver_subject: `jobs.${name}` };
    await this.api(`CONSUMER.CREATE.${name}.W`, { stream_name: name, config });
  }

  async #startWorker(name: string): Promise<void> {
    const client = await this.#connect(0);
    client.subscribe(`jobs.${name}`, ({ body, reply }) => {
      this.#jobs.get(name)?.set(Number(reply.split(".").at(-4)), Number(body));
      client.publish(reply, "+ACK");
    });
  }

  /** Creates a mirror and a sourcing stream that keep their messages, and two work queues. */
  async createCopies(origin: object): Promise<void> {
    await this.createWorked("M", { mirror: origin });
    await this.createWorked("ALL", { sources: [origin] });
    await this.createWorked("MQ", { mirror: origin, retention: "workqueue" });
    await this.createWorked("Q", { sources: [origin], retention: "workqueue" });
  }

  /** Publishes `count` messages to the subjects `s.<key>` in turn. */
  async write(count: number, keys = "a", at = 0, pauseMillis = 1500): Promise<void> {
    const client = await this.#connect(at);
    const replies = range(0, count - 1).map((index) =>
      client.request(
        bytesAsLatin1(`s.${keys[index % keys.length]}`),
        String(++this.#written),
        "",
        5000,
      ),
    );
    expect((await this.finish(Promise.all(replies))).at(-1)?.body).toMatch(/"seq":\s*[1-9]/);
    client.close();
    await this.run(pauseMillis);
  }

  async backUp(name = "S"): Promise<Backup> {
    const client = await this.#connect(0);
    const chunks: string[] = [];
    client.subscribe("backup", ({ body, reply }) => {
      chunks.push(body);
      if (reply !== "") {
        client.publish(reply, "");
      }
    });
    const { config, state } = await this.api(`STREAM.SNAPSHOT.${name}`, {
      deliver_subject: "backup",
    });
    await this.millisUntil(() => chunks.at(-1) === "");
    client.close();
    return { request: { config, state }, chunks };
  }

  async restore({ request, chunks }: Backup, name = "S"): Promise<void> {
    await this.api(`STREAM.DELETE.${name}`);
    const { deliver_subject: to } = await this.api(`STREAM.RESTORE.${name}`, request);
    const client = await this.#connect(0);
    for (const chunk of chunks) {
      const reply = await this.finish(client.request(String(to), chunk, "", 10_000));
      expect(reply?.body).not.toContain('"error"');
    }
    client.close();
    await this.run(1000);
  }

  jobsOf(name: string): readonly number[] {
    return [...(this.#jobs.get(name)?.values() ?? [])];
  }

  sequencesOf(name: string): readonly number[] {
    return [...(this.#jobs.get(name)?.keys() ?? [])];
  }

  /** Every worker has received these messages, which by default are all of them once. */
  async expectJobs(bodies: readonly number[] = range(1, this.#written)): Promise<void> {
    await this.settle();
    for (const name of this.#jobs.keys()) {
      expect(this.jobsOf(name).join(" "), name).toBe(bodies.join(" "));
    }
  }

  /** The names of the streams for which the doctor reports such a problem. */
  async diagnosed(problem: RegExp): Promise<readonly string[]> {
    const findings = (await this.doctor(0)).filter((one) => problem.test(one.problem));
    return findings.map(({ subject }) => /> (\w+)/.exec(subject)?.[1] ?? "").toSorted();
  }

  get log(): string {
    return this.#hub.flatMap((index) => this.complaints(index)).join("\n");
  }
}
