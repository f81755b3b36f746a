// Imports the nats-server store in a `store_dir`, or only checks it. The original is opened for
// reading only. The import is built under a temporary name and renamed when it is verified and
// durable, so the final directory is never partial.

import { plural } from "../base/plural.ts";
import { failureOf, ServerError } from "../base/server-error.ts";
import { nameHash } from "../config/account-hashes.ts";
import type { JetStreamOptions } from "../config/options/jetstream-options.ts";
import type { Options } from "../config/options/options.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import { isNatsServerStore } from "../jetstream/public/engine.ts";
import {
  changesSince,
  decode,
  describePeer,
  emptyInventory,
  encode,
  fingerprintOf,
  type ImportProblem,
  inventoryCodec,
  NatsCluster,
  NatsStore,
  namesByPeer,
  readStreams,
  reportOn,
  type StoreReadingDeps,
  type StoreSurvey,
  type StreamSummary,
  type StreamWriterDeps,
  survey,
} from "../jetstream/public/nats-import.ts";
import type { Host } from "../ports/host.ts";
import { reserveBytesOf } from "../storage/space/reserve-size.ts";
import {
  clusterImportFiles,
  markPeerLost,
  pendingIn,
  readFingerprint,
  serverNameHints,
  writeFingerprint,
} from "./import-directory.ts";
import { defaultMaxStore, mayBeClustered } from "./jetstream-settings.ts";
import { natsHashes, openStores } from "./jetstream-stores.ts";
import { importedName } from "./store-location.ts";

/** The import warns if the streams take more than this share of the default storage limit. */
const warnedShareOfLimit = 0.75;
const progressMillis = 5000;
const collectMillis = 1000;
const maxNamedChanges = 5;
const standaloneNote =
  "the store was once part of a cluster, but the configuration is standalone, so no other server takes part in the import";
const mqttNote =
  "MQTT sessions are converted when the account's first MQTT client connects, with their subscriptions and queued messages. " +
  "Packet identifiers of deliveries in flight are left behind, so a client may receive such a message twice, even with QoS 2";

export interface ImportListener {
  /** A line about the import as a whole. */
  note(text: string): void;
  stream(summary: StreamSummary): void;
  problem(problem: ImportProblem): void;
}

export interface StoreImportDeps {
  readonly host: Host;
  readonly options: JetStreamOptions;
  /** The absolute `store_dir`. */
  readonly directory: string;
  readonly listener: ImportListener;
  /** Null if the command was given no configuration. */
  readonly configuration: Options | null;
}

export interface ImportTotals {
  streams: number;
  messages: number;
  bytes: number;
  consumers: number;
  errors: number;
  warnings: number;
}

export function describeStream({
  account,
  name,
  messages,
  bytes,
  firstSequence,
  lastSequence,
  consumers,
  replicas,
}: StreamSummary): string {
  const range =
    messages === 0
      ? `last sequence ${lastSequence}`
      : `sequences ${firstSequence} to ${lastSequence}`;
  const copies = replicas > 1 ? `, ${replicas} replicas` : "";
  return `stream '${account} > ${name}': ${plural(messages, "message")}, ${friendlyBytes(bytes)}, ${range}, ${plural(consumers, "consumer")}${copies}`;
}

export function describeTotals({ streams, messages, bytes, consumers }: ImportTotals): string {
  return `${plural(streams, "stream")} with ${plural(messages, "message")} (${friendlyBytes(bytes)}) and ${plural(consumers, "consumer")}`;
}

/** One instance runs one check or import. Its methods throw ServerError. */
export class StoreImport {
  readonly totals: ImportTotals = {
    streams: 0,
    messages: 0,
    bytes: 0,
    consumers: 0,
    errors: 0,
    warnings: 0,
  };
  readonly original: string;
  readonly imported: string;
  readonly #deps: StoreImportDeps;
  readonly #store: NatsStore;
  #isCancelled = false;
  #collectedMillis = 0;

  constructor(deps: StoreImportDeps) {
    const { host, options, directory } = deps;
    this.#deps = deps;
    this.original = `${directory}/jetstream`;
    this.imported = `${directory}/${importedName}`;
    const keys = [options.key, options.previousKey].filter((key) => key !== null);
    const { disk, ciphers } = host;
    this.#store = new NatsStore(
      { disk, ciphers, s2: host.compression.s2, keys, natsHashOf: natsHashes(host) },
      this.original,
    );
  }

  get hasOriginal(): boolean {
    return isNatsServerStore(this.#deps.host.disk, this.original);
  }

  get isImported(): boolean {
    return this.#deps.host.disk.exists(`${this.imported}/jetstream`);
  }

  /**
   * Returns a warning if the original is a mount point or a link to another volume, and null
   * otherwise. In a container, the import would then be lost with the container, and the next one
   * would silently import the old data again.
   */
  volumeWarning(): string | null {
    const { host, directory } = this.#deps;
    return host.disk.volumeOf(this.original) === host.disk.volumeOf(directory)
      ? null
      : `"${this.original}" is on another volume than "${directory}", so Midge's data in "${this.imported}" would not be on the volume that holds the streams now`;
  }

  cancel(): void {
    this.#isCancelled = true;
  }

  /**
   * Throws if nats-server has used the original since the import: each store then has data that the
   * other lacks.
   */
  requireUnchanged(): void {
    const before = readFingerprint(this.#deps.host, this.imported);
    const changes = changesSince(before ?? {}, this.#store.deps, this.original);
    if (changes.length === 0) {
      return;
    }
    const more =
      changes.length > maxNamedChanges ? ` and ${changes.length - maxNamedChanges} more` : "";
    const what =
      before === null
        ? "may have changed since it was imported (the record of the import is unreadable)"
        : `has changed since it was imported (${changes.slice(0, maxNamedChanges).join(", ")}${more})`;
    throw new ServerError(
      "import",
      `the nats-server store "${this.original}" ${what}. Choose which data to keep. ` +
        `To import nats-server's data again and give up what Midge stored since, move or delete "${this.imported}". ` +
        `To continue with Midge's data and give up what nats-server stored since, move or delete "${this.original}". ` +
        "In a cluster, make the same choice on every server",
    );
  }

  /** Reads everything and writes nothing. */
  async check(): Promise<void> {
    const reading = this.#reading();
    const found = await survey(reading);
    await readStreams({ ...reading, onProgress: this.#progress(found) }, found.streams);
    const shortage = this.#shortage(found);
    this.#deps.listener.note(this.#space(found));
    if (shortage !== null && !this.isImported) {
      reading.onProblem({ severity: "error", subject: "disk", text: shortage });
    } else if (!this.isImported) {
      this.#warnAboutDisk(reading, found.neededBytes);
    }
  }

  /** With `skipsDamaged`, errors are reported but do not prevent the import of the rest. */
  async run(skipsDamaged: boolean): Promise<void> {
    const { disk } = this.#deps.host;
    const staging = `${this.imported}.tmp`;
    if (disk.exists(this.imported)) {
      throw new ServerError(
        "import",
        `"${this.imported}" exists already: move or delete it to import again`,
      );
    }
    // The lock is outside the directory, because Windows cannot rename one that has an open file.
    const lockPath = `${this.imported}.lock`;
    using _lock = disk.lock(lockPath);
    try {
      disk.removeDirectory(staging);
      disk.makeDirectory(staging);
      await this.#build(staging, skipsDamaged);
      disk.syncVolumeNow(staging);
      disk.rename(staging, this.imported);
    } catch (failure) {
      failureOf(() => disk.removeDirectory(staging));
      throw failure;
    } finally {
      failureOf(() => disk.remove(lockPath));
    }
    disk.syncDirectoryNow(this.#deps.directory);
  }

  async #build(staging: string, skipsDamaged: boolean): Promise<void> {
    const { host, options, listener } = this.#deps;
    const fingerprint = fingerprintOf(this.#store.deps, this.original);
    const reading = this.#reading();
    const found = await survey(reading);
    const shortage = this.#shortage(found);
    if (shortage !== null) {
      throw new ServerError("import", shortage);
    }
    listener.note(
      `${plural(found.streams.length, "stream")} in ${friendlyBytes(found.fileBytes)} of files; ${this.#space(found)}`,
    );
    const isDoomed = (): boolean => this.totals.errors > 0 && !skipsDamaged;
    const writer = this.#openTarget(`${staging}/jetstream`);
    // After an error the rest is still read, so that one attempt names every problem.
    const target = (): StreamWriterDeps | null => (isDoomed() ? null : writer);
    const streams = await readStreams(
      { ...reading, target, onProgress: this.#progress(found) },
      found.streams,
    ).finally(() => writer.stores.close());
    if (changesSince(fingerprint, this.#store.deps, this.original).length > 0) {
      throw new ServerError(
        "import",
        "the store changed during the import: stop nats-server first",
      );
    }
    if (isDoomed()) {
      const command = `${host.process.executableName} import --skip-damaged`;
      throw new ServerError(
        "import",
        `${plural(this.totals.errors, "error is", "errors are")} listed above, and nothing was imported. Fix them, or run "${command}" to import everything that is readable`,
      );
    }
    this.#warnAboutDisk(reading, 0);
    if (reading.cluster !== null) {
      const { peers, assignments } = reading.cluster;
      clusterImportFiles(host, options, staging).write(
        "inventory",
        encode(inventoryCodec, { peers, assignments, streams }),
      );
    }
    writeFingerprint(host, staging, fingerprint);
  }

  /** `unwrittenBytes` is the space that the import has yet to take. */
  #warnAboutDisk({ onProblem }: StoreReadingDeps, unwrittenBytes: number): void {
    const { host, options, directory } = this.#deps;
    const report = reportOn("disk", onProblem);
    const onVolume = this.volumeWarning();
    if (onVolume !== null) {
      report("warning", onVolume);
    }
    const limit = defaultMaxStore(host.disk.space(directory).free - unwrittenBytes);
    if (options.maxStore === null && this.totals.bytes > limit * warnedShareOfLimit) {
      report(
        "warning",
        `with both copies on the disk, the default storage limit is about ${friendlyBytes(limit)}, and the streams hold ${friendlyBytes(this.totals.bytes)}: set max_file_store, because publishes are rejected above the limit`,
      );
    }
  }

  #openTarget(directory: string): StreamWriterDeps {
    const { host, options } = this.#deps;
    let isCommitDue = false;
    const commit = (): void => {
      isCommitDue = false;
      stores.commitTurn();
    };
    const wake = (): void => {
      if (!isCommitDue) {
        isCommitDue = true;
        host.timers.endOfTurn(commit);
      }
    };
    const stores = openStores({
      host,
      options: { ...options, syncIntervalMillis: 0, scrubRate: 0 },
      directory,
      wake,
    });
    const nextTurn = (): Promise<void> => {
      // The end of a turn also recycles the buffers of blocks that were only read.
      wake();
      return this.#nextTurn();
    };
    return { stores, nextTurn };
  }

  #reading(): StoreReadingDeps {
    const { host, listener, configuration } = this.#deps;
    const { totals } = this;
    const onProblem = (problem: ImportProblem): void => {
      totals[problem.severity === "error" ? "errors" : "warnings"]++;
      listener.problem(problem);
    };
    const isStandalone = configuration !== null && !mayBeClustered(configuration);
    const cluster = NatsCluster.find(this.#store, onProblem);
    if (cluster !== null && cluster.peers.length > 0) {
      listener.note(isStandalone ? standaloneNote : this.#waitingNote(cluster));
    }
    return {
      store: this.#store,
      cluster,
      isStandalone,
      wallMillis: () => host.clock.wallMillis(),
      nextTurn: () => this.#nextTurn(),
      target: () => null,
      onProblem,
      onProgress: () => undefined,
      onStream: (summary) => {
        totals.streams++;
        totals.messages += summary.messages;
        totals.bytes += summary.bytes;
        totals.consumers += summary.consumers;
        listener.stream(summary);
        if (summary.name === "$MQTT_sess" && summary.messages > 0) {
          listener.note(mqttNote);
        }
      },
    };
  }

  #waitingNote({ peers, assignments }: NatsCluster): string {
    const { host, configuration } = this.#deps;
    const hints = configuration === null ? [] : serverNameHints(configuration);
    const names = namesByPeer(hints, (name) => nameHash(host.crypto, name));
    const each = peers.map((peer) => describePeer(peer, names, assignments));
    const condition = configuration === null ? "unless this server is now standalone, " : "";
    const servers = each.length === 1 ? "the only server" : `all ${each.length} servers`;
    return `${condition}the import waits for ${servers} of the meta group: ${each.join(", ")}. If one no longer exists, remove it from the nats-server cluster first, or use "import --without" once Midge is waiting`;
  }

  async #nextTurn(): Promise<void> {
    const { clock, memory } = this.#deps.host;
    if (clock.monotonicMillis() - this.#collectedMillis >= collectMillis) {
      // Left to itself, the runtime lets hundreds of megabytes of garbage accumulate.
      this.#collectedMillis = clock.monotonicMillis();
      memory.collectInBackground();
    }
    await new Promise<void>((resolve) => this.#deps.host.timers.endOfTurn(resolve));
    if (this.#isCancelled) {
      throw new ServerError("ECANCELED", "the server is stopping");
    }
  }

  #progress({ fileBytes }: StoreSurvey): (bytes: number) => void {
    const { host, listener } = this.#deps;
    let done = 0;
    let notedMillis = host.clock.monotonicMillis();
    return (bytes) => {
      done += bytes;
      if (host.clock.monotonicMillis() - notedMillis >= progressMillis) {
        notedMillis = host.clock.monotonicMillis();
        listener.note(`read ${friendlyBytes(done)} of ${friendlyBytes(fileBytes)}`);
      }
    };
  }

  #space({ neededBytes }: StoreSurvey): string {
    const { free, total } = this.#deps.host.disk.space(this.#deps.directory);
    return `the import needs about ${friendlyBytes(neededBytes + reserveBytesOf(total, neededBytes))} of disk space, and ${friendlyBytes(free)} are free`;
  }

  #shortage(found: StoreSurvey): string | null {
    const { free, total } = this.#deps.host.disk.space(this.#deps.directory);
    return free < found.neededBytes + reserveBytesOf(total, found.neededBytes)
      ? `not enough free space: ${this.#space(found)}`
      : null;
  }
}

/**
 * Makes the import stop waiting for a server, given by its name or peer ID. Returns a description
 * of it. Throws ServerError.
 */
export function declareServerLost(
  host: Host,
  options: JetStreamOptions,
  parent: string,
  server: string,
): string {
  const directory = pendingIn(host, parent);
  const content = clusterImportFiles(host, options, parent).read("inventory");
  const { peers, assignments } = (content && decode(inventoryCodec, content)) ?? emptyInventory;
  const names = new Map([[nameHash(host.crypto, server), server]]);
  const peer = peers.find((one) => one === server || names.has(one));
  if (peer === undefined) {
    throw new ServerError(
      "import",
      `the cluster had no server "${server}": its peer IDs are ${peers.join(", ")}`,
    );
  }
  markPeerLost(host, directory, peer);
  return describePeer(peer, names, assignments);
}
