// Provides a cluster with one replicated stream, for tests that cause a fault and then consult the
// doctor command.

import { expect } from "bun:test";
import { examineServer } from "../../../../src/doctor/server-examination.ts";
import type { Finding } from "../../../../src/monitor/diagnosis/diagnostic.ts";
import { ConfiguredServers, ip } from "../../cluster/configured-servers.ts";

export type Volume = ReadonlyMap<string, Uint8Array>;

export const three: readonly number[] = [0, 1, 2];

export function memberConfig(more = "", seeds: readonly number[] = three): string {
  const routes = seeds.map((index) => `"nats://n${index}.test:6222"`);
  return `http: 8222\njetstream { store_dir: /data }
    cluster { name: c, port: 6222, routes: [${routes}] }
    accounts { A { jetstream: enabled, users: [{ user: a, password: a }] }, $SYS { users: [{ user: s, password: s }] } }
    ${more}`;
}

/** A server repeats its last diagnosis for less than this. */
const freshDiagnosisMillis = 1100;

export class DiagnosedCluster extends ConfiguredServers {
  /** The stream S has one message, and s0 leads it. */
  static async formed(more = "", seed = 1): Promise<DiagnosedCluster> {
    const world = new DiagnosedCluster(seed);
    world.registerNames();
    for (const index of three) {
      world.start(index, memberConfig(`server_tags: [t${index}]\n${more}`));
    }
    await world.run(4000);
    await world.request(0, "$JS.API.STREAM.CREATE.S", { name: "S", num_replicas: 3 });
    await world.request(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", { placement: { preferred: "s0" } });
    await world.run(1000);
    expect(await world.request(0, "S")).toMatchObject({ seq: 1 });
    return world;
  }

  registerNames(): void {
    for (const index of three) {
      this.simulation.network.names.set(`n${index}.test`, [ip(index)]);
    }
  }

  /** Returns an empty object if there is no response. */
  async request(
    index: number,
    subject: string,
    body: object = {},
    user = "a",
  ): Promise<Record<string, unknown>> {
    const client = this.client(index, user);
    await this.run(20);
    const reply = await this.finish(client.request(subject, JSON.stringify(body), "", 5000));
    client.close();
    return JSON.parse(reply?.body || "{}");
  }

  /** The errors and warnings. */
  async doctor(index: number): Promise<readonly Finding[]> {
    const get = async (url: string) => ({
      status: 200,
      body: JSON.stringify(await this.fetchJson(index, url)),
    });
    const all = (await this.finish(Array.fromAsync(examineServer({ get }, "", 0)))) as Finding[];
    return all.filter(({ severity }) => severity !== "note");
  }

  /** Expects a finding whose "check subject: problem" matches, and returns its advice. */
  async adviceFor(index: number, pattern: RegExp): Promise<string> {
    const findings = await this.doctor(index);
    const lines = findings.map(({ check, subject, problem }) => `${check} ${subject}: ${problem}`);
    expect(lines).toContainEqual(expect.stringMatching(pattern));
    return findings[lines.findIndex((line) => pattern.test(line))]?.advice ?? "";
  }

  async checks(index: number): Promise<readonly string[]> {
    return (await this.doctor(index)).map(({ check }) => check);
  }

  /** Each server is healthy, finds nothing, and appends to the stream's earlier messages. */
  async expectHealthy(indexes: readonly number[] = three): Promise<void> {
    for (const index of indexes) {
      const findings = await this.doctor(index);
      // While the balancer moves a stream, it has no leader for a moment, and then one that is
      // still applying the earlier entries.
      const isMoving = findings.some(
        ({ check }) => check === "stream_no_quorum" || check === "replica_lagging",
      );
      if (isMoving) {
        await this.run(freshDiagnosisMillis);
      }
      expect(isMoving ? await this.doctor(index) : findings).toEqual([]);
      expect(await this.get(index, "/healthz")).toContain('"ok"');
      expect((await this.request(index, "S"))["seq"]).toBeGreaterThan(1);
    }
  }

  copyStore(from: number, to: number): void {
    this.#write(to, this.simulation.machine(ip(from)).disk.files());
  }

  #write(to: number, volume: Volume): void {
    const { disk } = this.simulation.machine(ip(to));
    for (const [path, bytes] of volume) {
      disk.makeDirectory(path.slice(0, path.lastIndexOf("/")));
      using file = disk.openFile(path, "create");
      file.write(bytes, 0, bytes.length, 0);
    }
    disk.syncVolumeNow("/");
  }

  /** Kills the server and returns its files, leaving an empty directory. */
  detach(index: number): Volume {
    this.kill(index);
    const volume = new Map(this.simulation.machine(ip(index)).disk.files());
    this.wipe(index);
    return volume;
  }

  /** Kills the server and replaces its files. */
  attach(index: number, volume: Volume): void {
    this.wipe(index);
    this.#write(index, volume);
  }

  wipe(index: number): void {
    this.kill(index);
    this.simulation.machine(ip(index)).disk.removeDirectory("/data");
  }
}
