// Provides two clusters, east and west, that an operator can link and shrink. As leaf nodes, the
// servers of west extend east.

import { expect } from "bun:test";
import { ip } from "../../cluster/configured-servers.ts";
import { DiagnosedCluster } from "./diagnosed-cluster.ts";

/** With "one-way gateways", only east lists the other cluster. */
export type SiteLink = "none" | "gateways" | "one-way gateways" | "leaf nodes" | "routes";

export class TwoSites extends DiagnosedCluster {
  readonly east: readonly number[];
  readonly west: readonly number[];
  readonly all: readonly number[];
  readonly link: SiteLink;
  #probes = 0;

  constructor(link: SiteLink, eastSize: number, westSize: number, seed = 1) {
    super(seed);
    this.link = link;
    this.all = Array.from({ length: eastSize + westSize }, (_, index) => index);
    this.east = this.all.slice(0, eastSize);
    this.west = this.all.slice(eastSize);
  }

  /** Starts the servers, and waits for their meta groups. */
  async form(indexes: readonly number[] = this.all, link: SiteLink = "none"): Promise<this> {
    for (const index of indexes) {
      this.start(index, this.configOf(index, link));
    }
    expect(
      await this.millisUntil(() => indexes.every((one) => this.#isReady(one)), 20_000),
    ).toBeFinite();
    return this;
  }

  configOf(index: number, link: SiteLink = this.link): string {
    const isEast = this.east.includes(index);
    const name = isEast || this.link === "routes" ? "east" : "west";
    const urls = (indexes: readonly number[], port: number, login = ""): string =>
      `[${indexes.map((one) => `"nats://${login}${ip(one)}:${port}"`)}]`;
    const gateways = `gateways: [{ name: east, urls: ${urls(this.east, 7222)} }, { name: west, urls: ${urls(this.west, 7222)} }]`;
    const remotes = `remotes: [{ urls: ${urls(this.east, 7422, "s:s@")}, account: "$SYS" }, { urls: ${urls(this.east, 7422, "a:a@")}, account: A }]`;
    const links: Partial<Record<SiteLink, string>> = {
      gateways: `gateway { name: ${name}, port: 7222, ${gateways} }`,
      "one-way gateways": `gateway { name: ${name}, port: 7222, ${isEast ? gateways : ""} }`,
      "leaf nodes": `leafnodes { ${isEast ? "port: 7422" : remotes} }`,
    };
    const site = isEast ? this.east : this.west;
    return `http: 8222\njetstream { store_dir: /data }
      cluster { name: ${name}, port: 6222, routes: ${urls(link === "routes" ? this.all : site, 6222)} }
      accounts { A { jetstream: enabled, users: [{ user: a, password: a }] }, $SYS { users: [{ user: s, password: s }] } }
      ${links[link] ?? ""}`;
  }

  /** Restarts the servers one by one with the link in their configuration. */
  async connect(indexes: readonly number[] = this.all, pauseMillis = 1500): Promise<void> {
    for (const index of indexes) {
      this.kill(index);
      this.start(index, this.configOf(index));
      await this.run(pauseMillis);
    }
  }

  groupOf(index: number): string {
    return this.at(index).jetStream.engine?.cluster?.identity.presentGroup ?? "";
  }

  leaderAmong(indexes: readonly number[]): number {
    return indexes.find((one) => this.at(one).jetStream.engine?.cluster?.isLeading) ?? -1;
  }

  #isReady(index: number): boolean {
    return (
      this.at(index).jetStream.engine?.cluster?.problem() === null && this.groupOf(index) !== ""
    );
  }

  remove(through: number, index: number): Promise<Record<string, unknown>> {
    return this.request(through, "$JS.API.SERVER.REMOVE", { peer: `s${index}` }, "s");
  }

  /** Creates a stream with one message. */
  async fill(index: number, name: string, replicas = 1): Promise<void> {
    const config = { name, num_replicas: replicas };
    expect(await this.request(index, `$JS.API.STREAM.CREATE.${name}`, config)).toMatchObject({
      config,
    });
    expect(await this.request(index, name)).toMatchObject({ seq: 1 });
  }

  async expectKept(indexes: readonly number[], name: string): Promise<void> {
    for (const index of indexes) {
      expect(await this.request(index, `$JS.API.STREAM.INFO.${name}`)).toMatchObject({
        state: { messages: 1 },
      });
    }
  }

  /** The servers reach one meta group, in which a new stream is the same for all their clients. */
  async expectUnited(indexes: readonly number[] = this.all, maxMillis = 15_000): Promise<void> {
    const [first = 0] = indexes;
    const isUnited = (): boolean =>
      indexes.every((one) => this.#isReady(one) && this.groupOf(one) === this.groupOf(first));
    expect(await this.millisUntil(isUnited, maxMillis), "one meta group").toBeFinite();
    await this.run(2000);
    const name = `PROBE${this.#probes++}`;
    await this.fill(first, name);
    await this.expectKept(indexes, name);
    expect(await this.request(first, `$JS.API.STREAM.DELETE.${name}`)).toMatchObject({
      success: true,
    });
  }
}
