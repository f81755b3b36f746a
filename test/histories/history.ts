// Runs one seeded history on nats-server, and compares what Midge makes of the resulting stores and backups with what the last
// nats-server makes of them.

import { appendFileSync, cpSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { SimulatedRandom } from "../simulation/host/simulated-random.ts";
import { type Backup, backUp, restore } from "../support/jetstream/backup-client.ts";
import type { Json } from "../support/nats-stores/api-session.ts";
import { runProgram } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { differences, type View, viewOf } from "./account-view.ts";
import { HistoryDeployment, type Settings } from "./history-deployment.ts";
import { Traffic } from "./traffic.ts";

/** Every seed that is a multiple of this runs on a cluster. */
export const clusterEvery = 8;

export interface NatsServer {
  /** The minor version: 10 for 2.10. */
  readonly version: number;
  readonly path: string;
}

export interface Outcome {
  readonly settings: Settings;
  readonly backups: Readonly<Record<string, Backup>>;
  /** What nats-server shows after a restart, and after it has restored the backups. */
  readonly view: View;
  /** The restored consumers whose deliveries are not compared. */
  readonly exempt: readonly string[];
}

export class History {
  /** The restarts and faults, and with an indent the operations between them. */
  readonly notes: string[] = [];
  readonly #root: string;
  readonly #random: SimulatedRandom;
  readonly #servers: readonly NatsServer[];
  readonly #isClustered: boolean;
  /** The names of the streams and consumers at the last stop. */
  #assets = "";

  /** `servers` ascend by version. The stores are left in `root`/original. */
  constructor(seed: number, servers: readonly NatsServer[], root: string) {
    this.#root = root;
    this.#random = new SimulatedRandom(seed);
    this.#servers = servers;
    this.#isClustered = seed % clusterEvery === 0;
  }

  /** Runs only nats-server. */
  async record(): Promise<Outcome> {
    const random = this.#random;
    const names = this.#isClustered ? ["s0", "s1", "s2"] : ["s0"];
    const original = join(this.#root, "original");
    await using deployment = new HistoryDeployment(original, { names, systemAccount: "$SYS" });
    let at = random.below(this.#servers.length);
    let backups: Record<string, Backup> = {};
    let command: string[] = [];
    let isRestorable = false;
    let lastVersion = 0;
    for (let left = 1 + random.below(this.#isClustered ? 2 : 4); left > 0; left--) {
      const { version = 0, path = "" } = this.#servers[at] ?? {};
      const { systemAccount } = deployment.settings;
      deployment.settings = this.#changed(deployment.settings, version, command.length === 0);
      [command, lastVersion] = [[path], version];
      // Another system account has another meta group, which starts empty.
      this.#assets = deployment.settings.systemAccount === systemAccount ? this.#assets : "";
      this.notes.push(`2.${version} ${JSON.stringify(deployment.settings)}`);
      await this.#start(deployment, command);
      await this.#use(deployment, version, command);
      // The restore of 2.15 resets a consumer whose ack floor is below the first message, so it cannot be the oracle.
      isRestorable = version < 15 && !this.#isClustered;
      backups = left === 1 && isRestorable ? await backupsOf(deployment) : {};
      await this.#stop(deployment);
      at = Math.min(at + random.pick([0, 1, 1, 2]), this.#servers.length - 1);
    }
    const { settings } = deployment;
    await using oracle = this.#copy("oracle", settings);
    await this.#start(oracle, command);
    if (isRestorable) {
      const view = await deploymentView(oracle, backups);
      return { settings, backups, view, exempt: lastVersion === 10 ? rewoundIn(view) : [] };
    }
    // Before 2.15, the backup of a cluster lacks the consumers that are not on the stream's leader.
    const hasBackups = lastVersion >= 15;
    backups = hasBackups ? await backupsOf(oracle) : {};
    const view = await deploymentView(oracle, {});
    return { settings, backups, view: { ...view, ...asRestored(hasBackups ? view : {}) }, exempt: [] };
  }

  /** Returns the differences between Midge and the recorded outcome. */
  async compare(outcome: Outcome): Promise<string[]> {
    const { settings, view } = outcome;
    await using midge = this.#copy("midge", settings);
    if (this.#isClustered && this.#random.isOne(2)) {
      await this.#damageReplica(midge, view);
    }
    try {
      await midge.start();
      await midge.replicated();
      return await differencesFrom(outcome, midge);
    } finally {
      writeFileSync(join(this.#root, "midge.log"), midge.log());
    }
  }

  #copy(name: string, settings: Settings): HistoryDeployment {
    cpSync(join(this.#root, "original"), join(this.#root, name), { recursive: true });
    return new HistoryDeployment(join(this.#root, name), settings);
  }

  #changed(old: Settings, version: number, isFirst: boolean): Settings {
    const random = this.#random;
    const { previousKey: _, ...settings } = old;
    const cipher = random.pick(["chacha", "aes"] as const);
    const roll = random.below(8);
    // 2.15 loses its consumers when the key changes.
    const canChangeKey = version >= 10 && version < 15;
    if (roll < 2 && (isFirst || !this.#isClustered)) {
      return { ...settings, cipher, key: old.key ?? "first key" };
    }
    if (roll === 2 && old.key !== undefined && canChangeKey && !this.#isClustered) {
      return { ...settings, key: `${old.key}, changed`, previousKey: old.key };
    }
    const accounts = (["SYS", "OPS"] as const).filter((name) => name !== old.systemAccount);
    return roll >= (isFirst ? 4 : 6)
      ? { ...settings, systemAccount: random.pick(accounts) }
      : settings;
  }

  async #start(deployment: HistoryDeployment, command: readonly string[]): Promise<void> {
    await Promise.all(deployment.routePorts.map((_, at) => deployment.startOne(at, command)));
    const [loss] = /Error (?:adding consumer|decrypting).*/.exec(deployment.log()) ?? [];
    if (loss !== undefined) {
      throw new Error(`nats-server cannot read its own store: ${loss}`);
    }
    await deployment.healthy();
    if (this.#isClustered) {
      // A server may be healthy before it has applied the meta group's log.
      const hasAssets = async (): Promise<boolean> =>
        this.#assets === (await assetsOf(deployment));
      await waitUntil("the streams and consumers of the last run", hasAssets, 30_000, deployment.pollMillis);
      await settled(deployment);
    }
  }

  async #use(deployment: HistoryDeployment, version: number, command: string[]): Promise<void> {
    const [random, isClustered] = [this.#random, this.#isClustered];
    await using session = await deployment.session("a");
    const note = (text: string): unknown => this.notes.push(text);
    const traffic = new Traffic({ session, random, version, isClustered, note });
    await traffic.addStreams(2 + random.below(2));
    await traffic.run(random.pick([3, 25, 50]));
    if (!isClustered) {
      return;
    }
    await settled(deployment);
    const fault = random.pick(["none", "outage", "new disk", "new server"] as const);
    if (fault !== "none") {
      const index = 1 + random.below(2);
      note(`${fault} of server ${index}`);
      await deployment.servers[index]?.[Symbol.asyncDispose]();
      await traffic.run(10, true);
      if (fault !== "outage") {
        await this.#replace(deployment, index, fault === "new server");
      }
      await deployment.startOne(index, command);
      await deployment.healthy();
      await settled(deployment);
      await traffic.run(10);
      await settled(deployment);
    }
  }

  /** Removing the old server from the meta group needs a user of the system account. */
  async #replace(deployment: HistoryDeployment, index: number, isRenamed: boolean): Promise<void> {
    const { settings } = deployment;
    rmSync(deployment.storeOf(index), { recursive: true });
    if (isRenamed && settings.systemAccount !== "$SYS") {
      const peer = settings.names[index];
      await using system = await deployment.session("s");
      await system.require("SERVER.REMOVE", { peer });
      deployment.settings = { ...settings, names: settings.names.with(index, `${peer}-new`) };
    }
  }

  async #stop(deployment: HistoryDeployment): Promise<void> {
    const random = this.#random;
    const signal = random.isOne(3) ? "SIGKILL" : "SIGTERM";
    this.notes.push(signal);
    this.#assets = await assetsOf(deployment);
    await deployment.stop(signal);
    const store = deployment.storeOf(0);
    const indexes = filesIn(store, "jetstream/A/streams/*/msgs/index.db");
    if (!this.#isClustered && indexes.length > 0 && random.isOne(6)) {
      // nats-server does not replace this file atomically.
      const path = random.pick(indexes);
      this.notes.push(`truncated ${path}`);
      truncateSync(join(store, path), random.pick([0, 20]));
    }
  }

  /** Damages one of three replicas. nats-server gets the intact stores, because it may elect the damaged replica. */
  async #damageReplica(deployment: HistoryDeployment, view: View): Promise<void> {
    const random = this.#random;
    const index = random.below(3);
    const store = deployment.storeOf(index);
    const blocks = filesIn(store, "jetstream/A/streams/*/msgs/*.blk").filter(
      (one) => view[`${one.split("/")[3]} config`]?.num_replicas === 3,
    );
    if (blocks.length === 0) {
      return;
    }
    const path = join(store, random.pick(blocks));
    const bytes = readFileSync(path);
    const at = random.below(bytes.length + 1);
    const [name, damage] = random.pick<readonly [string, () => void]>([
      ["deleted the stream of", () => rmSync(join(path, "../.."), { recursive: true })],
      ["deleted", () => rmSync(path)],
      ["truncated", () => truncateSync(path, at)],
      [
        "overwrote a part of",
        () => writeFileSync(path, bytes.fill(7, at, Math.min(at + 40, bytes.length))),
      ],
      ["appended zeros to", () => appendFileSync(path, new Uint8Array(100))],
    ]);
    this.notes.push(`${name} ${path.slice(this.#root.length)}`);
    damage();
    // This is the manual's remedy for a damaged replica.
    const config = join(this.#root, "damaged.conf");
    writeFileSync(config, deployment.configOf(index));
    await runProgram(["import", "--skip-damaged", store, "-c", config], this.#root, 60_000);
  }
}

function filesIn(directory: string, pattern: string): string[] {
  return [...new Bun.Glob(pattern).scanSync({ cwd: directory })].sort();
}

/** Waits until every stream and consumer has a leader and all of its replicas are current. */
async function settled(deployment: HistoryDeployment): Promise<void> {
  await using session = await deployment.session("a");
  const isCurrent = ({ cluster }: Json, replicas: number): boolean =>
    Boolean(cluster?.leader) &&
    (cluster.replicas ?? []).filter(({ current, lag }: Json) => current && !lag).length ===
      replicas - 1;
  const isSettled = async (): Promise<boolean> => {
    for (const name of (await session.require("STREAM.NAMES")).streams ?? []) {
      const stream = await session.api(`STREAM.INFO.${name}`);
      const replicas = stream.config?.num_replicas;
      let isReady = isCurrent(stream, replicas);
      for (const one of (await session.api(`CONSUMER.NAMES.${name}`)).consumers ?? []) {
        const consumer = await session.api(`CONSUMER.INFO.${name}.${one}`);
        isReady &&= isCurrent(consumer, consumer.config?.num_replicas || replicas);
      }
      if (!isReady) {
        return false;
      }
    }
    return true;
  };
  await waitUntil("current replicas", isSettled, 40_000, deployment.pollMillis);
}

async function assetsOf(deployment: HistoryDeployment): Promise<string> {
  await using session = await deployment.session("a");
  const names: string[] = [];
  for (const name of (await session.require("STREAM.NAMES")).streams ?? []) {
    names.push(name, ...((await session.api(`CONSUMER.NAMES.${name}`)).consumers ?? []));
  }
  return names.sort().join(" ");
}

async function backupsOf(deployment: HistoryDeployment): Promise<Record<string, Backup>> {
  await using session = await deployment.session("a");
  const backups: Record<string, Backup> = {};
  for (const name of (await session.require("STREAM.NAMES")).streams ?? []) {
    backups[name] = await backUp(session.connection, name);
  }
  return backups;
}

/** The restore of 2.10 gives an unused `last` consumer every message. Midge starts it where it was created. */
function rewoundIn(view: View): string[] {
  const isRewound = ({ config, delivered }: Json): boolean =>
    delivered === 0 && config.deliver_policy === "last" && config.filter_subject === undefined;
  return Object.keys(view).filter((key) => key.startsWith("restored") && isRewound(view[key]));
}

/** The deployment must have started on the stores of the outcome. */
export async function differencesFrom(
  { view, backups, exempt }: Outcome,
  deployment: HistoryDeployment,
): Promise<string[]> {
  return differences(view, await deploymentView(deployment, backups)).filter(
    (line) => !exempt.some((key) => line.startsWith(`${key} deliveries:`)),
  );
}

/** Reads the streams of the history, and then restores the backups in another account and reads those. */
export async function deploymentView(
  deployment: HistoryDeployment,
  backups: Outcome["backups"],
): Promise<View> {
  await using session = await deployment.session("a");
  await using other = await deployment.session("b");
  const view = await viewOf(session);
  for (const [name, backup] of Object.entries(backups)) {
    await restore(other.connection, name, backup);
  }
  await deployment.replicated();
  return { ...view, ...asRestored(await viewOf(other)) };
}

function asRestored(view: View): View {
  return Object.fromEntries(Object.entries(view).map(([key, value]) => [`restored ${key}`, value]));
}
