// Completes an import in a cluster. Before JetStream recovers its streams, the servers exchange their inventories, and each keeps
// only the replicas that the plan chooses it for. Those join the meta group like the streams of a standalone server. Until all have
// joined, API requests are queued, so that no client finds a stream missing or creates an empty one in its place.

import { readableText } from "../../base/byte-text.ts";
import { failureOf, messageOf, messageOrRethrow, ServerError } from "../../base/server-error.ts";
import { goJson } from "../../formats/go-json.ts";
import type { ClusterStatus } from "../api/cluster-status.ts";
import { errorIn, type InternalRequest, requestApi } from "../api/internal-request.ts";
import {
  consumerConfigJson,
  decodeConsumerDescription,
} from "../consumer/config/consumer-config-json.ts";
import { type Codec, decode, encode, list, record, text } from "../meta-group/codec.ts";
import type { Stores, StreamLocation } from "../store/stores.ts";
import { decodeStreamDescription, streamConfigJson } from "../stream/config/stream-config-json.ts";
import { type PlannedStream, planCluster, type ServerInventory } from "./cluster-plan.ts";
import { emptyInventory, type Inventory, inventoryCodec } from "./inventory.ts";
import { type ExchangeDeps, InventoryCollector, offerInventory } from "./inventory-exchange.ts";
import { forEachConcurrently, writeConsumers, written } from "./stream-writer.ts";

const pollMillis = 50;
/** Requests are released if no further stream joins the meta group for this long, although there is a meta leader. */
const maxStalledMillis = 30_000;
const maxConcurrentStreams = 16;
const requestTimeoutMillis = 5000;
const requestRetryMillis = 500;
const maxRequestAttempts = 20;

type ApiRequest = Pick<InternalRequest, "account" | "subject" | "body">;

/** What remains to be done once the plan has been applied to this server's files. */
interface Remainder {
  readonly awaited: readonly StreamLocation[];
  /** They create the memory streams and their consumers. */
  readonly requests: readonly ApiRequest[];
}

const nothing: Remainder = { awaited: [], requests: [] };
const remainderCodec: Codec<Remainder> = record<Remainder>({
  awaited: list(record<StreamLocation>({ account: text(), stream: text() })),
  requests: list(record<ApiRequest>({ account: text(), subject: text(), body: text() })),
});

/** The import's own small files. The methods throw ServerError. */
export interface ImportFiles {
  /** Whether the operator has accepted a plan that may lose messages. */
  isAccepted(): boolean;
  /** Returns null if the file does not exist. */
  read(name: "inventory" | "remainder"): Uint8Array | null;
  write(name: "inventory" | "remainder", content: Uint8Array): void;
}

export interface ClusterImportDeps extends ExchangeDeps {
  readonly files: ImportFiles;
  readonly stores: Stores;
  readonly cluster: Pick<ClusterStatus, "groupOf" | "problem">;
  readonly clusterName: () => string;
  readonly isEnabled: (account: string) => boolean;
}

export class ClusterImport {
  /** Why the server is not ready; null once the import is complete. */
  notReady: string | null = null;
  #remainder: Remainder = nothing;
  #awaited: readonly StreamLocation[] = [];
  readonly #deps: ClusterImportDeps;
  readonly #resources: DisposableStack = new DisposableStack();
  #applying: Promise<void> | null = null;

  constructor(deps: ClusterImportDeps) {
    this.#deps = deps;
  }

  get holdsRequests(): boolean {
    return this.#awaited.length > 0;
  }

  /**
   * Calls `startEngine` when the files are ready. Returns false if that has to wait for the other servers, whose links must then
   * be started. Throws ServerError.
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
    this.#resources.use(offerInventory(this.#deps, () => this.#orEmpty(offer)));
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
      new InventoryCollector(this.#deps, own, (inventories) => {
        this.#applying = onComplete(inventories);
      }),
    );
  }

  /** After a crash it is repeated with the same result, until the remainder is saved. */
  async #apply(own: Inventory, inventories: readonly ServerInventory[]): Promise<Remainder> {
    const { stores, files, log, peer } = this.#deps;
    const { streams: plan, conflicts } = planCluster(
      inventories,
      ({ severity, subject, text: problem }) =>
        log[severity === "error" ? "error" : "warn"](`JetStream import: ${subject}: ${problem}`),
    );
    if (conflicts > 0 && !files.isAccepted()) {
      throw new ServerError(
        "import",
        `the choices listed above may lose messages of ${conflicts} streams, and need a decision on every server (see "import --help")`,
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
    // A new stream is placed in the cluster of the server that requests it, so a server that had the stream does that.
    const importing = inventories.flatMap((one) => (one.peers.length === 0 ? [] : one.peer)).sort();
    const isCreatedHere = ({ server, peers }: PlannedStream): boolean =>
      server === null && (importing.find((one) => peers.includes(one)) ?? importing[0]) === peer;
    const remainder = {
      awaited: plan.flatMap(({ account, name, server }) =>
        server === null ? [] : { account, stream: name },
      ),
      requests: plan.filter(isCreatedHere).flatMap(requestsToCreate),
    };
    files.write("remainder", encode(remainderCodec, remainder));
    log.notice(
      `JetStream import: this server provides ${chosen.size} of the cluster's ${plan.length} streams`,
    );
    return remainder;
  }

  #finish(remainder: Remainder, startEngine: () => void): void {
    const { cluster, timers, isEnabled, log } = this.#deps;
    this.#remainder = remainder;
    this.#awaited = remainder.awaited;
    startEngine();
    if (this.notReady === null && remainder.awaited.length + remainder.requests.length === 0) {
      return;
    }
    this.notReady = "JetStream import is waiting for its streams to join the cluster";
    let stalledMillis = 0;
    const poll = timers.every(pollMillis, () => {
      const left = this.#awaited.filter(
        ({ account, stream }) =>
          isEnabled(account) && cluster.groupOf(account, stream) === undefined,
      );
      const isCurrent = cluster.problem() === null;
      stalledMillis =
        isCurrent && left.length === this.#awaited.length ? stalledMillis + pollMillis : 0;
      this.#awaited = left;
      if (isCurrent && (left.length === 0 || stalledMillis > maxStalledMillis)) {
        for (const { account, stream } of left) {
          log.warn(
            `JetStream import: stream '${account} > ${readableText(stream)}' has not joined the cluster yet`,
          );
        }
        this.#awaited = [];
        poll[Symbol.dispose]();
        this.#send(0, 1);
      }
    });
    this.#resources.use(poll);
  }

  #send(index: number, attempt: number): void {
    const { timers, log, files } = this.#deps;
    const request = this.#remainder.requests[index];
    if (this.#resources.disposed) {
      return;
    }
    if (request === undefined) {
      const failure = failureOf(() => files.write("remainder", encode(remainderCodec, nothing)));
      log[failure === null ? "notice" : "error"](
        `JetStream import: ${failure?.message ?? "the cluster has taken over the imported streams"}`,
      );
      this.#remainder = nothing;
      this.notReady = null;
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
            `JetStream import: ${readableText(request.subject)} failed in account ${request.account}: ${error.description}`,
          );
        }
        this.#send(index + 1, 1);
      },
    );
  }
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
      body: goJson({ stream_name: readableText(name), config }),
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
