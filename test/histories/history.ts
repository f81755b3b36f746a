// Runs one seeded history on nats-server, and compares what Midge makes of the resulting stores and
// backups with what the last nats-server makes of them.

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

/**
 * How often nats-server restarts on the same stores to show that its cluster can also reach Midge's
 * result.
 */
const maxFurtherRestarts = 12;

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
  /** What the operator had to do because the import of a cluster stopped. */
  readonly remedies: string[] = [];
  /**
   * The differences from the first restart of a cluster that another restart of nats-server has
   * reproduced.
   */
  readonly reproduced: string[] = [];
  readonly #root: string;
  readonly #random: SimulatedRandom;
  readonly #servers: readonly NatsServer[];
  readonly #isClustered: boolean;
  /** The streams with their counts, and the consumers, at the last stop. */
  #assets = "";
  #hadFault = false;
  /** The servers that had to catch up with their cluster. */
  readonly #returned: Set<number> = new Set();
  /** The nats-server that ran last. */
  #command: readonly string[] = [];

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
    let isRestorable = false;
    let lastVersion = 0;
    for (let left = 1 + random.below(this.#isClustered ? 2 : 4); left > 0; left--) {
      const { version = 0, path = "" } = this.#servers[at] ?? {};
      const { systemAccount } = deployment.settings;
      deployment.settings = this.#changed(deployment.settings, version, lastVersion === 0);
      [this.#command, lastVersion] = [[path], version];
      // Another system account has another meta group, which starts empty.
      if (deployment.settings.systemAccount !== systemAccount) {
        this.#hadFault ||= this.#assets !== "";
        this.#assets = "";
      }
      this.notes.push(`2.${version} ${JSON.stringify(deployment.settings)}`);
      await this.#start(deployment);
      await this.#use(deployment, version);
      // The restore of 2.15 resets a consumer whose ack floor is below the first message, so it
      // cannot be the oracle.
      isRestorable = version < 15 && !this.#isClustered;
      backups = left === 1 && isRestorable ? await backupsOf(deployment) : {};
      await this.#stop(deployment, version);
      at = Math.min(at + random.pick([0, 1, 1, 2]), this.#servers.length - 1);
    }
    return await this.#restart(deployment.settings, lastVersion, isRestorable ? backups : null);
  }

  /**
   * With `earlier` backups, nats-server restores them. Otherwise it makes them now, and its streams
   * are the oracle for their contents.
   */
  async #restart(
    settings: Settings,
    lastVersion: number,
    earlier: Outcome["backups"] | null,
  ): Promise<Outcome> {
    await using oracle = this.#copy("oracle", settings);
    await this.#start(oracle);
    await waitUntil("equal replicas", () => hasEqualReplicas(oracle), 10_000, oracle.pollMillis);
    if (earlier !== null) {
      const backups = earlier;
      const view = await this.#restoredView(oracle, backups);
      for (const [name, { state }] of Object.entries<Json>(backups)) {
        const [restored] = view[`restored ${name} state`];
        if (restored > state.messages) {
          throw new Error(
            `nats-server restored ${restored} of ${state.messages} messages of ${name}`,
          );
        }
      }
      return { settings, backups, view, exempt: lastVersion === 10 ? rewoundIn(view) : [] };
    }
    // The backup of a cluster lacks some consumers, or their unacknowledged messages.
    const backups = this.#isClustered ? {} : await backupsOf(oracle);
    const view = await deploymentView(oracle, {});
    for (const [key, messages] of Object.entries(view)) {
      // The cluster may elect a replica that its own catch-up has damaged.
      const counted = key.endsWith(" messages") && view[key.replace(/messages$/, "state")][0];
      if (this.#isClustered && counted > messages.length) {
        throw new Error(`nats-server can read only ${messages.length} of ${counted} ${key}`);
      }
    }
    const restored = this.#isClustered ? {} : asRestored(view);
    return { settings, backups, view: { ...view, ...restored }, exempt: [] };
  }

  /**
   * Midge's restore removes the messages of an interest stream that no consumer needs. nats-server
   * removes them at its next start, so it is restarted after it has restored those streams.
   */
  async #restoredView(oracle: HistoryDeployment, backups: Outcome["backups"]): Promise<View> {
    const view = await accountView(oracle, "a");
    const { interest = [], others = [] } = Object.groupBy(Object.entries(backups), ([, backup]) =>
      (backup as Json).config.retention === "interest" ? "interest" : "others",
    );
    if (interest.length > 0) {
      await restoreAll(oracle, interest);
      await oracle.stop();
      await this.#start(oracle);
    }
    await restoreAll(oracle, others);
    return { ...view, ...asRestored(await accountView(oracle, "b")) };
  }

  /** Returns the differences between Midge and the recorded outcome. */
  async compare(outcome: Outcome): Promise<string[]> {
    const { settings, view } = outcome;
    await using midge = this.#copy("midge", settings);
    if (this.#isClustered && this.#hadFault) {
      await this.#applyRaftLogs(midge);
    }
    const damaged =
      this.#isClustered && this.#random.isOne(2) ? await this.#damageReplica(midge, view) : null;
    for (const index of this.#returned) {
      if (index !== damaged) {
        await this.#skipMiscounted(midge, index);
      }
    }
    let found: View;
    try {
      if (await needsDecision(midge)) {
        await this.#accept(midge);
      }
      await midge.replicated();
      if (!this.#isClustered) {
        return await differencesFrom(outcome, midge);
      }
      found = await deploymentView(midge, {});
    } finally {
      writeFileSync(join(this.#root, "midge.log"), midge.log());
    }
    await midge.stop();
    return await this.#unreproduced(outcome, found);
  }

  /**
   * What a nats-server cluster shows after a restart can depend on its elections. A stream or
   * consumer therefore also agrees if all of its aspects are equal to those of another restart on
   * the same stores. Returns the remaining differences.
   */
  async #unreproduced({ settings, view }: Outcome, found: View): Promise<string[]> {
    const linesOf = (asset: string, expected: View): string[] =>
      differences(aspectsOf(asset, expected), aspectsOf(asset, found));
    const assets = new Set([...Object.keys(view), ...Object.keys(found)].map(assetOf));
    let open = [...assets].filter((asset) => linesOf(asset, view).length > 0);
    for (let run = 1; run <= maxFurtherRestarts && open.length > 0; run++) {
      await using oracle = this.#copy(`oracle-${run}`, settings);
      const other = await startedView(oracle, this.#command).catch(() => view);
      const equal = open.filter((asset) => linesOf(asset, other).length === 0);
      this.reproduced.push(...equal.flatMap((asset) => linesOf(asset, view)));
      open = open.filter((asset) => !equal.includes(asset));
    }
    return open.flatMap((asset) => linesOf(asset, view));
  }

  /** Follows the remedy of the check, if it finds messages that are only in a Raft log. */
  async #applyRaftLogs(deployment: HistoryDeployment): Promise<void> {
    for (const index of deployment.routePorts.keys()) {
      if (/error: .* only in its Raft log/.test(await this.#import(deployment, index, "--check"))) {
        this.remedies.push("a clean stop of nats-server");
        await this.#start(deployment);
        await deployment.stop();
        return;
      }
    }
  }

  /**
   * A catch-up of nats-server can leave a replica with fewer messages than its index counts. This
   * follows the manual's remedy.
   */
  async #skipMiscounted(deployment: HistoryDeployment, index: number): Promise<void> {
    const errors =
      (await this.#import(deployment, index, "--check")).match(/^\s*error: .*/gm) ?? [];
    if (errors.length > 0 && errors.every((line) => line.includes("its index counts"))) {
      this.remedies.push(`import --skip-damaged on server ${index}`);
      this.#hadFault = true;
      await this.#import(deployment, index, "--skip-damaged");
    }
  }

  /**
   * The import may ask for a decision only after a kill, damage or a change of the meta group. The
   * result must then be the same as without the question.
   */
  async #accept(deployment: HistoryDeployment): Promise<void> {
    if (!this.#hadFault) {
      throw new Error("the import needs a decision, although the history has no fault");
    }
    this.remedies.push("import --accept");
    await deployment.stop();
    for (const index of deployment.routePorts.keys()) {
      await this.#import(deployment, index, "--accept");
    }
    await deployment.start();
  }

  async #import(deployment: HistoryDeployment, index: number, flag: string): Promise<string> {
    const config = join(this.#root, "import.conf");
    writeFileSync(config, deployment.configOf(index));
    const flags = ["import", flag, deployment.storeOf(index), "-c", config];
    const { stdout, stderr } = await runProgram(flags, this.#root, 60_000);
    return stdout + stderr;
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
    // Later versions lose their consumers when the key changes.
    const canChangeKey = version === 10 || version === 11;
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

  async #start(deployment: HistoryDeployment): Promise<void> {
    await deployment.launch(this.#command);
    const [loss] = /Error (?:adding consumer|decrypting).*/.exec(deployment.log()) ?? [];
    if (loss !== undefined) {
      throw new Error(`nats-server cannot read its own store: ${loss}`);
    }
    await deployment.healthy();
    if (this.#isClustered) {
      // A server may be healthy before it has applied its logs. A cluster that has lost data on its
      // own is no oracle.
      let assets = "";
      const hasAssets = async (): Promise<boolean> => {
        assets = await assetsOf(deployment);
        return assets === this.#assets;
      };
      await waitUntil(
        "the streams and consumers of the last run",
        hasAssets,
        20_000,
        deployment.pollMillis,
      ).catch((cause: unknown) => {
        throw new Error(`nats-server had [${this.#assets}], and after its restart [${assets}]`, {
          cause,
        });
      });
      await settled(deployment);
    }
  }

  async #use(deployment: HistoryDeployment, version: number): Promise<void> {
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
    // Before 2.11, a cluster often loses data when a server returns with an empty disk.
    const faults = ["none", "outage", "new server", version < 11 ? "outage" : "new disk"];
    const fault = random.pick(faults);
    if (fault !== "none") {
      const index = 1 + random.below(2);
      note(`${fault} of server ${index}`);
      this.#returned.add(index);
      await deployment.servers[index]?.[Symbol.asyncDispose]();
      await traffic.run(10, true);
      // Removing the old server from the meta group needs a user of the system account.
      const canRemove = deployment.settings.systemAccount !== "$SYS";
      if (fault === "new disk" || (fault === "new server" && canRemove)) {
        await this.#replace(deployment, index, fault === "new server");
      }
      await deployment.startOne(index, this.#command);
      await deployment.healthy();
      await settled(deployment);
      await traffic.run(10);
      await settled(deployment);
    }
  }

  async #replace(deployment: HistoryDeployment, index: number, isRenamed: boolean): Promise<void> {
    const { settings } = deployment;
    rmSync(deployment.storeOf(index), { recursive: true });
    if (isRenamed) {
      const peer = settings.names[index];
      await using system = await deployment.session("s");
      await system.require("SERVER.REMOVE", { peer });
      deployment.settings = { ...settings, names: settings.names.with(index, `${peer}-new`) };
    }
  }

  async #stop(deployment: HistoryDeployment, version: number): Promise<void> {
    const random = this.#random;
    // A cluster of 2.9 rarely becomes healthy after a kill.
    const signal = random.isOne(3) && (version >= 10 || !this.#isClustered) ? "SIGKILL" : "SIGTERM";
    this.notes.push(signal);
    this.#hadFault ||= signal === "SIGKILL";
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

  /**
   * Damages one of three replicas. nats-server gets the intact stores, because it may elect the
   * damaged replica. Returns its server.
   */
  async #damageReplica(deployment: HistoryDeployment, view: View): Promise<number | null> {
    const random = this.#random;
    const index = random.below(3);
    const store = deployment.storeOf(index);
    const blocks = filesIn(store, "jetstream/A/streams/*/msgs/*.blk").filter(
      (one) => view[`${one.split("/")[3]} config`]?.num_replicas === 3,
    );
    if (blocks.length === 0) {
      return null;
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
    this.#hadFault = true;
    // This is the manual's remedy for a damaged replica.
    await this.#import(deployment, index, "--skip-damaged");
    return index;
  }
}

/** The stream or consumer to which a key of a view belongs. */
function assetOf(key: string): string {
  return key.includes(" consumer ") ? key : key.slice(0, key.indexOf(" "));
}

function aspectsOf(asset: string, view: View): View {
  return Object.fromEntries(Object.entries(view).filter(([key]) => assetOf(key) === asset));
}

async function startedView(cluster: HistoryDeployment, command: readonly string[]): Promise<View> {
  await cluster.launch(command);
  await cluster.healthy();
  await settled(cluster);
  return await deploymentView(cluster, {});
}

/** Starts Midge, and waits until it is healthy or its import has stopped. */
async function needsDecision(deployment: HistoryDeployment): Promise<boolean> {
  await deployment.launch();
  const state = async (): Promise<string | false> => {
    const pages = await Promise.all(deployment.servers.map((server) => server.page("/healthz")));
    return deployment.log().includes("need a decision")
      ? "stopped"
      : pages.every(({ status }) => status === "ok") && "healthy";
  };
  return (await waitUntil("the import", state, 90_000, deployment.pollMillis)) === "stopped";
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

/**
 * After a kill, the replicas of nats-server may differ permanently. What it shows then depends on
 * the elections.
 */
async function hasEqualReplicas({ servers }: HistoryDeployment): Promise<boolean> {
  const states = new Map<string, string>();
  const isEqual = (name: string, ...state: readonly number[]): boolean =>
    (states.get(name) ?? states.set(name, `${state}`).get(name)) === `${state}`;
  const pages: Json[] = await Promise.all(servers.map((one) => one.page("/jsz?consumers=true")));
  return pages
    .flatMap((page) => page.account_details ?? [])
    .flatMap((account) => account.stream_detail ?? [])
    .every(
      ({ name, state, consumer_detail: consumers = [] }) =>
        isEqual(name, state.messages, state.bytes, state.last_seq) &&
        consumers.every((one: Json) => isEqual(`${name} ${one.name}`, one.delivered.consumer_seq)),
    );
}

async function assetsOf(deployment: HistoryDeployment): Promise<string> {
  await using session = await deployment.session("a");
  const names: string[] = [];
  for (const name of (await session.require("STREAM.NAMES")).streams ?? []) {
    const { state } = await session.api(`STREAM.INFO.${name}`);
    names.push(`${name}:${state?.messages}:${state?.last_seq}`);
    names.push(...((await session.api(`CONSUMER.NAMES.${name}`)).consumers ?? []));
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

/**
 * The restore of 2.10 gives an unused `last` consumer every message. Midge starts it where it was
 * created.
 */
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

/**
 * Reads the streams of the history, and then restores the backups in another account and reads
 * those.
 */
export async function deploymentView(
  deployment: HistoryDeployment,
  backups: Outcome["backups"],
): Promise<View> {
  const view = await accountView(deployment, "a");
  await restoreAll(deployment, Object.entries(backups));
  return { ...view, ...asRestored(await accountView(deployment, "b")) };
}

async function accountView(deployment: HistoryDeployment, user: "a" | "b"): Promise<View> {
  await using session = await deployment.session(user);
  return await viewOf(session);
}

async function restoreAll(
  deployment: HistoryDeployment,
  backups: readonly (readonly [name: string, Backup])[],
): Promise<void> {
  await using session = await deployment.session("b");
  for (const [name, backup] of backups) {
    await restore(session.connection, name, backup);
  }
  await deployment.replicated();
}

function asRestored(view: View): View {
  return Object.fromEntries(Object.entries(view).map(([key, value]) => [`restored ${key}`, value]));
}
