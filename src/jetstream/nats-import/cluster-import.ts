// Completes an import in a cluster. Before JetStream recovers its streams, the servers exchange
// their inventories, and each keeps only the replicas that the plan chooses it for. Those join the
// meta group like the streams of a standalone server. Until all have joined, API requests are
// queued, so that no client finds a stream missing or creates an empty one in its place.

import { plural } from "../../base/plural.ts";
import { failureOf, messageOf, messageOrRethrow, ServerError } from "../../base/server-error.ts";
import { goJson } from "../../formats/go-json.ts";
import type { ClusterStatus } from "../api/cluster-status.ts";
import { errorIn, type InternalRequest, requestApi } from "../api/internal-request.ts";
import {
  appendedList,
  type Codec,
  configuredName,
  decode,
  encode,
  list,
  number,
  record,
  text,
} from "../codec.ts";
import {
  consumerConfigJson,
  decodeConsumerDescription,
} from "../consumer/config/consumer-config-json.ts";
import type { FormerPlacement } from "../meta-group/placement.ts";
import type { Stores, StreamLocation } from "../store/stores.ts";
import { decodeStreamDescription, streamConfigJson } from "../stream/config/stream-config-json.ts";
import {
  type PlannedStream,
  planCluster,
  reportRemoved,
  type ServerInventory,
} from "./cluster-plan.ts";
import { emptyInventory, type Inventory, inventoryCodec } from "./inventory.ts";
import {
  type ExchangeDeps,
  InventoryCollector,
  type OperatorDecisions,
  offerInventory,
} from "./inventory-exchange.ts";
import { type OnProblem, streamLabel } from "./nats-store.ts";
import { forEachConcurrently, writeConsumers, written } from "./stream-writer.ts";

const pollMillis = 50;
const placementPollMillis = 1000;
/**
 * Requests are released if no further stream joins the meta group for this long, although there is
 * a meta leader.
 */
const maxStalledMillis = 30_000;
const maxConcurrentStreams = 16;
const requestTimeoutMillis = 5000;
const requestRetryMillis = 500;
const maxRequestAttempts = 20;

type ApiRequest = Pick<InternalRequest, "account" | "subject" | "body">;

interface Placed extends StreamLocation {
  readonly servers: readonly string[];
  readonly bytes: number;
}

/** What remains to be done once the plan has been applied to this server's files. */
interface Remainder {
  readonly awaited: readonly StreamLocation[];
  /** The API requests that create the memory streams and their consumers. */
  readonly requests: readonly ApiRequest[];
  /** The names of the servers that took part. */
  readonly servers: readonly string[];
  readonly placements: readonly Placed[];
  /**
   * Lost peers are kept permanently, so that a lost server that returns does not bring back old
   * data.
   */
  readonly lostPeers: readonly string[];
}

const nothing: Remainder = {
  awaited: [],
  requests: [],
  servers: [],
  placements: [],
  lostPeers: [],
};
const remainderCodec: Codec<Remainder> = record<Remainder>({
  awaited: list(record<StreamLocation>({ account: configuredName, stream: text() })),
  requests: list(
    record<ApiRequest>({ account: configuredName, subject: text(), body: configuredName }),
  ),
  servers: appendedList(configuredName),
  placements: appendedList(
    record<Placed>({
      account: configuredName,
      stream: text(),
      servers: list(configuredName),
      bytes: number,
    }),
  ),
  lostPeers: appendedList(text()),
});

/** The import's own small files. The methods throw ServerError. */
export interface ImportFiles extends OperatorDecisions {
  /** Returns null if the file does not exist. */
  read(name: "inventory" | "remainder"): Uint8Array | null;
  write(name: "inventory" | "remainder", content: Uint8Array): void;
}

export interface ClusterImportDeps extends ExchangeDeps {
  readonly files: ImportFiles;
  readonly stores: Stores;
  readonly cluster: Pick<ClusterStatus, "assignedStream" | "members" | "problem">;
  readonly clusterName: () => string;
  readonly isEnabled: (account: string) => boolean;
}

export class ClusterImport {
  /** Why the server is not ready; null once the import is complete. */
  notReady: string | null = null;
  #remainder: Remainder = nothing;
  /**
   * Whether API requests, and the meta leader's repairs, must wait for streams or servers to join
   * the meta group.
   */
  delaysRequests = false;
  /** The streams that still lack replicas, by account and name. */
  readonly #placements: Map<string, FormerPlacement> = new Map();
  readonly #lostPeers: Set<string> = new Set();
  readonly #deps: ClusterImportDeps;
  readonly #resources: DisposableStack = new DisposableStack();
  #applying: Promise<void> | null = null;

  constructor(deps: ClusterImportDeps) {
    this.#deps = deps;
  }

  formerPlacement(account: string, stream: string): FormerPlacement | undefined {
    return this.#placements.get(`${account} ${stream}`);
  }

  /**
   * Calls `startEngine` when the files are ready. Returns false if that has to wait for the other
   * servers, whose links must then be started. Throws ServerError.
   */
  start(startEngine: () => void): boolean {
    const { files } = this.#deps;
    let offered: Uint8Array | null = null;
    const offer = (): Uint8Array => {
      offered ??= files.read("inventory") ?? encode(inventoryCodec, emptyInventory);
      return offered;
    };
    const saved = files.read("remainder");
    const own = saved === null ? decode(inventoryCodec, offer()) : null;
    this.#resources.use(offerInventory(this.#deps, () => this.#orEmpty(offer), this.#lostPeers));
    if (own === null || (own.peers.length === 0 && own.streams.length === 0)) {
      this.#finish((saved && decode(remainderCodec, saved)) ?? nothing, startEngine);
      return true;
    }
    this.#collect(own, startEngine);
    return false;
  }

  /** An empty result is not a valid inventory, so the requester keeps waiting. */
  #orEmpty(read: () => Uint8Array): Uint8Array {
    try {
      return read();
    } catch (failure) {
      this.#deps.log.error(`JetStream import: ${messageOrRethrow(failure)}`);
      return new Uint8Array(0);
    }
  }

  /** Resolves when no write is in progress. Returns null if there is none. */
  stop(): Promise<void> | null {
    this.#resources.dispose();
    return this.#applying;
  }

  #collect(own: Inventory, startEngine: () => void): void {
    this.notReady = "JetStream import is waiting for the other servers";
    const onComplete = async (inventories: readonly ServerInventory[]): Promise<void> => {
      try {
        const remainder = await this.#apply(own, inventories);
        if (!this.#resources.disposed) {
          this.#finish(remainder, startEngine);
        }
      } catch (failure) {
        this.notReady = "JetStream import failed";
        this.#deps.log.error(
          `JetStream import failed: ${messageOf(failure)}: fix the cause, then restart the server`,
        );
      }
      this.#applying = null;
    };
    this.#resources.use(
      new InventoryCollector(this.#deps, {
        own,
        lostPeers: this.#lostPeers,
        decisions: this.#deps.files,
        onComplete: (inventories) => {
          this.#applying = onComplete(inventories);
        },
      }),
    );
  }

  /** After a crash it is repeated with the same result, until the remainder is saved. */
  async #apply(own: Inventory, inventories: readonly ServerInventory[]): Promise<Remainder> {
    const { stores, files, log, peer, serverName } = this.#deps;
    const onProblem: OnProblem = ({ severity, subject, text: problem }) =>
      log[severity === "error" ? "error" : "warn"](`JetStream import: ${subject}: ${problem}`);
    const common = planCluster(inventories, onProblem);
    const plan = common.streams;
    const conflicts = inventories.some((one) => one.peer === peer)
      ? common.conflicts
      : common.conflicts + reportRemoved({ ...own, peer, serverName }, common, onProblem);
    if (conflicts > 0 && !files.isAccepted()) {
      throw new ServerError(
        "import",
        `the choices listed above may lose messages of ${plural(conflicts, "stream")}, and need a decision on every server (see "import --help")`,
      );
    }
    const chosen = new Map(
      plan
        .filter(({ server }) => server?.peer === peer)
        .map((one) => [`${one.account} ${one.name}`, one]),
    );
    await forEachConcurrently(
      own.streams,
      maxConcurrentStreams,
      async ({ account, name, consumers }) => {
        const location = { account, stream: name };
        const planned = chosen.get(`${account} ${name}`);
        if (planned === undefined) {
          await written((done) => stores.removeStream(location, done));
          return;
        }
        const kept = new Set(
          planned.consumers.flatMap((one) => (one.snapshot === null ? [] : one.name)),
        );
        for (const consumer of consumers.filter((one) => !kept.has(one.name))) {
          await written((done) => stores.removeConsumer(location, consumer.name, done));
        }
        await written((done) => stores.describeStream(location, planned.description, done));
        await writeConsumers(stores, location, planned.consumers);
      },
    );
    const remainder = { ...remainderOf(plan, inventories, peer), lostPeers: [...this.#lostPeers] };
    files.write("remainder", encode(remainderCodec, remainder));
    log.notice(
      `JetStream import: this server provides ${chosen.size} of the cluster's ${plural(plan.length, "stream")}`,
    );
    return remainder;
  }

  #finish(remainder: Remainder, startEngine: () => void): void {
    const { awaited, requests, servers, placements, lostPeers } = remainder;
    this.#remainder = remainder;
    for (const peer of lostPeers) {
      this.#lostPeers.add(peer);
    }
    const importedBytes = new Map<string, number>();
    for (const { account, stream, servers: names, bytes } of placements) {
      this.#placements.set(`${account} ${stream}`, { servers: [...names], bytes, importedBytes });
      for (const name of names) {
        importedBytes.set(name, (importedBytes.get(name) ?? 0) + bytes);
      }
    }
    this.delaysRequests = awaited.length + requests.length + servers.length > 0;
    startEngine();
    if (this.notReady === null && !this.delaysRequests) {
      this.#watchPlacements();
      return;
    }
    this.notReady = "JetStream import is waiting for its streams to join the cluster";
    this.#whenJoined(awaited, servers, () => {
      this.delaysRequests = false;
      this.#send(0, 1);
    });
  }

  /**
   * Calls back when the meta group lists these streams and servers, or when none of them has joined
   * for a long time.
   */
  #whenJoined(
    streams: readonly StreamLocation[],
    servers: readonly string[],
    onJoined: () => void,
  ): void {
    const { cluster, timers, isEnabled, log } = this.#deps;
    let absent = streams;
    let before = -1;
    let stalledMillis = 0;
    const poll = timers.every(pollMillis, () => {
      const members = new Set(cluster.members().map(({ name }) => name));
      absent = absent.filter(({ account, stream }) => !cluster.assignedStream(account, stream));
      const left = [
        ...servers.filter((name) => !members.has(name)).map((name) => `server ${name}`),
        ...absent.filter(({ account }) => isEnabled(account)).map(labelOf),
      ];
      const isCurrent = cluster.problem() === null;
      stalledMillis = isCurrent && left.length === before ? stalledMillis + pollMillis : 0;
      before = left.length;
      if (isCurrent && (left.length === 0 || stalledMillis > maxStalledMillis)) {
        for (const label of left) {
          log.warn(`JetStream import: ${label} has not joined the cluster yet`);
        }
        poll[Symbol.dispose]();
        onJoined();
      }
    });
    this.#resources.use(poll);
  }

  /** Waits for the memory streams, which other servers may be creating. */
  #complete(): void {
    const { log, isEnabled } = this.#deps;
    const { awaited, placements, lostPeers } = this.#remainder;
    const onDisk = new Set(awaited.map(labelOf));
    this.#whenJoined(
      placements.filter((one) => !onDisk.has(labelOf(one))),
      [],
      () => {
        for (const one of placements.filter(({ account }) => !isEnabled(account))) {
          log.warn(
            `JetStream import: ${labelOf(one)} is not served, because its account has no JetStream`,
          );
        }
        this.#save({ ...nothing, placements, lostPeers });
        log.notice("JetStream import: the cluster has taken over the imported streams");
        this.notReady = null;
        this.#watchPlacements();
      },
    );
  }

  /** Forgets where each stream was once it has all its replicas, or has been deleted. */
  #watchPlacements(): void {
    const { cluster, timers } = this.#deps;
    const { placements, lostPeers } = this.#remainder;
    if (placements.length === 0) {
      return;
    }
    let lacking = placements;
    const seen = new Set<Placed>();
    const check = (): void => {
      lacking = lacking.filter((one) => {
        const assigned = cluster.assignedStream(one.account, one.stream);
        const isLacking = assigned
          ? assigned.servers().length < assigned.config.replicas
          : !seen.has(one);
        if (!isLacking) {
          this.#placements.delete(`${one.account} ${one.stream}`);
        } else if (assigned) {
          seen.add(one);
        }
        return isLacking;
      });
      if (lacking.length === 0) {
        poll[Symbol.dispose]();
        this.#save({ ...nothing, lostPeers });
      }
    };
    const poll = this.#resources.use(timers.every(placementPollMillis, check));
    check();
  }

  #save(remainder: Remainder): void {
    const { files, log } = this.#deps;
    this.#remainder = remainder;
    const failure = failureOf(() => files.write("remainder", encode(remainderCodec, remainder)));
    if (failure !== null) {
      log.error(`JetStream import: ${failure.message}`);
    }
  }

  #send(index: number, attempt: number): void {
    const { timers, log } = this.#deps;
    const request = this.#remainder.requests[index];
    if (this.#resources.disposed) {
      return;
    }
    if (request === undefined) {
      this.#complete();
      return;
    }
    const cluster = this.#deps.clusterName();
    requestApi(
      this.#deps,
      { ...request, cluster, timeoutMillis: requestTimeoutMillis },
      (reply) => {
        const error = errorIn(reply);
        if (error !== null && attempt < maxRequestAttempts) {
          timers.after(requestRetryMillis, () => this.#send(index, attempt + 1));
          return;
        }
        if (error !== null) {
          log.error(
            `JetStream import: ${request.subject} failed in account ${request.account}: ${error.description}`,
          );
        }
        this.#send(index + 1, 1);
      },
    );
  }
}

function labelOf({ account, stream }: StreamLocation): string {
  return streamLabel({ account, name: stream });
}

function remainderOf(
  plan: readonly PlannedStream[],
  inventories: readonly ServerInventory[],
  peer: string,
): Omit<Remainder, "lostPeers"> {
  // If a memory stream needs further servers, they are chosen in the requester's cluster, so a
  // server that had it creates it.
  const importing = inventories
    .filter(({ peers }) => peers.length > 0)
    .sort((one, other) => (one.peer < other.peer ? -1 : 1));
  const isCreatedHere = ({ server, formerServers }: PlannedStream): boolean =>
    server === null &&
    (importing.find(({ serverName }) => formerServers.includes(serverName)) ?? importing[0])
      ?.peer === peer;
  return {
    awaited: plan.flatMap(({ account, name, server }) =>
      server === null ? [] : { account, stream: name },
    ),
    requests: plan.filter(isCreatedHere).flatMap(requestsToCreate),
    servers: inventories.map(({ serverName }) => serverName),
    placements: plan.map(({ account, name, formerServers, bytes }) => ({
      account,
      stream: name,
      servers: formerServers,
      bytes,
    })),
  };
}

function requestsToCreate({
  account,
  name,
  description,
  consumers,
}: PlannedStream): readonly ApiRequest[] {
  const stream = decodeStreamDescription(description);
  const ofConsumers = consumers.flatMap((one) => {
    const consumer = decodeConsumerDescription(one.description);
    const config = consumer.ok ? consumerConfigJson(consumer.value.config) : null;
    return {
      account,
      subject: `CONSUMER.CREATE.${name}.${one.name}`,
      body: goJson({ stream_name: name, config }),
    };
  });
  return stream.ok
    ? [
        {
          account,
          subject: `STREAM.CREATE.${name}`,
          body: goJson(streamConfigJson(stream.value.config)),
        },
        ...ofConsumers,
      ]
    : [];
}
