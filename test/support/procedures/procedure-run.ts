// Runs seeded sequences of procedures on a hub and an edge, which are real or simulated. The seeds
// of a batch share the servers in separate accounts, and pass through restarts together. A seed
// draws the same sequence whether it runs alone or with its batch.

import type { Host } from "../../../src/ports/host.ts";
import { CopiedEstate, type EstateDeps } from "./copied-estate.ts";
import { type Address, Session } from "./session.ts";
import { addSubject, performProcedures, recreateMirror } from "./stream-procedures.ts";

export type Listener = "client" | "cluster" | "leafnodes";

/** A server or a cluster. */
export interface Site {
  address(index: number, listener: Listener): Address;
  storeDirectory(index: number): string;
  /** Starts one server for each configuration, and waits until all are healthy. */
  start(configs: readonly string[]): Promise<void>;
  stop(how: "gracefully" | "kill"): Promise<void>;
  /** Copies the stores of the stopped servers, and returns a function that puts the copies back. */
  takeImage(): () => void;
}

export interface RunDeps extends Pick<EstateDeps, "maxWaitMillis" | "log"> {
  /** The clients' host. */
  readonly host: Host;
  readonly hub: Site;
  readonly edge: Site;
}

const batchSize = 25;

export function batchOf(seed: number): number {
  return Math.ceil(seed / batchSize);
}

/** The number of servers at each site, and of each stream's replicas. */
export function replicasOf(batch: number): number {
  return batch % 4 === 0 ? 3 : 1;
}

export class ProcedureRun {
  readonly estates: readonly CopiedEstate[];
  readonly #deps: RunDeps;
  readonly #batch: number;
  #edgeDomain = "edge";

  /** The seeds must belong to one batch. */
  constructor(seeds: readonly number[], deps: RunDeps) {
    const { host, hub, edge } = deps;
    this.#deps = deps;
    this.#batch = batchOf(seeds[0] ?? 0);
    const replicas = replicasOf(this.#batch);
    this.estates = seeds.map((seed) => {
      const at = (site: Site, prefix: string): Session =>
        new Session(host, site.address(seed % replicas, "client"), `${prefix}${seed}`);
      const sessions = { hub: at(hub, "A"), edge: at(edge, "A"), partner: at(hub, "P") };
      return new CopiedEstate(seed, { ...deps, sessions, replicas });
    });
  }

  async setUp(): Promise<void> {
    await this.#start("hub");
    await this.#start("edge");
    await this.#each("set up", (estate) => estate.setUp());
  }

  /** Restarts the hub and then the edge, as for an upgrade. */
  async restart(): Promise<void> {
    for (const name of ["hub", "edge"] as const) {
      await this.#deps[name].stop("gracefully");
      await this.#start(name);
    }
    await this.#each("restart", (estate) => estate.work());
  }

  async perform(): Promise<void> {
    const events = [() => this.#crashHub(), () => this.#resetEdge(), () => this.#renameEdge()];
    for (const event of [...events.splice(this.#batch % events.length), ...events]) {
      await Promise.all(this.estates.map(performProcedures));
      await event();
    }
    await this.#each("finish", (estate) => estate.work());
  }

  async #each(
    name: string,
    action: (estate: CopiedEstate) => Promise<void>,
    estates: readonly CopiedEstate[] = this.estates,
  ): Promise<void> {
    await Promise.all(estates.map((estate) => estate.perform(name, action)));
  }

  get #onEdge(): readonly CopiedEstate[] {
    return this.estates.filter(({ origin }) => origin.place === "edge");
  }

  async #crashHub(): Promise<void> {
    const edited = this.estates.filter(({ dice }) => dice.onceIn(3));
    await this.#each("add a subject before a crash", addSubject, edited);
    await this.#deps.hub.stop("kill");
    await this.#start("hub");
    await this.#each("crash the hub", (estate) => estate.work());
  }

  async #resetEdge(): Promise<void> {
    const { hub, edge } = this.#deps;
    await edge.stop("gracefully");
    const reset = edge.takeImage();
    await this.#start("edge");
    const advance = async (estate: CopiedEstate): Promise<void> => {
      const { history } = estate;
      await estate.work();
      estate.rewind(history);
    };
    await this.#each("take an image of the edge", advance, this.#onEdge);
    await Promise.all([hub.stop("gracefully"), edge.stop("kill")]);
    reset();
    await this.#start("edge");
    await this.#each("publish on the reset edge", (estate) => estate.publish(), this.#onEdge);
    await this.#start("hub");
    await this.#each("reconnect the reset edge", (estate) => estate.work());
  }

  async #renameEdge(): Promise<void> {
    await this.#deps.edge.stop("gracefully");
    this.#edgeDomain = "shop";
    await this.#start("edge");
    const follow = async (estate: CopiedEstate): Promise<void> => {
      estate.edgeDomain = this.#edgeDomain;
      // The origin of a mirror cannot be edited.
      if (estate.mirrors.length > 0) {
        await recreateMirror(estate);
      }
      await estate.publish();
      for (const copy of estate.sources) {
        await estate.point(copy, estate.origin);
      }
      await estate.settle();
    };
    await this.#each("rename the edge's domain", follow, this.#onEdge);
  }

  #start(name: "hub" | "edge"): Promise<void> {
    const { hub, [name]: site } = this.#deps;
    const isHub = name === "hub";
    const indexes = Array.from({ length: replicasOf(this.#batch) }, (_, index) => index);
    const text = ({ host, port }: Address): string => `${host}:${port}`;
    const urls = (of: Site, listener: Listener, login = ""): string =>
      JSON.stringify(indexes.map((index) => `nats://${login}${text(of.address(index, listener))}`));
    const accounts = this.estates.map(({ seed }) =>
      isHub ? hubAccounts(seed) : account(`A${seed}`),
    );
    const remotes = this.estates.map(
      ({ seed }) =>
        `{ account: A${seed}, urls: ${urls(hub, "leafnodes", `A${seed}:A${seed}@`)}, first_info_timeout: "30s" }`,
    );
    const configOf = (index: number): string => {
      const listen = (listener: Listener): string =>
        `listen: "${text(site.address(index, listener))}"`;
      const cluster = `cluster { name: ${name}, ${listen("cluster")}, routes: ${urls(site, "cluster")} }`;
      const leafnodes = isHub
        ? `${listen("leafnodes")}, authorization { timeout: 30 }`
        : `remotes: [${remotes}]`;
      return `jetstream { store_dir: "${site.storeDirectory(index)}", domain: ${isHub ? name : this.#edgeDomain} }
        authorization { timeout: 30 }
        accounts { ${accounts.join("\n")} }
        leafnodes { ${leafnodes} }
        ${indexes.length > 1 ? cluster : ""}`;
    };
    return site.start(indexes.map(configOf));
  }
}

function account(name: string, more = ""): string {
  return `${name} { jetstream: enabled, users: [{ user: ${name}, password: ${name} }]\n${more} }`;
}

/** The partner account exports only what the manual lists for an origin in another account. */
function hubAccounts(seed: number): string {
  const exports = `exports: [{ service: "$JS.API.CONSUMER.>" }, { service: "$JS.FC.>" }, { stream: "copies.>" }]`;
  const imports = `imports: [
    { service: { account: P${seed}, subject: "$JS.API.CONSUMER.>" }, to: "partner.API.CONSUMER.>" }
    { service: { account: P${seed}, subject: "$JS.FC.>" } }
    { stream: { account: P${seed}, subject: "copies.>" } }
  ]`;
  return `${account(`P${seed}`, exports)}\n${account(`A${seed}`, imports)}`;
}
