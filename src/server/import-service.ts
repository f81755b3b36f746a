// Imports a nats-server store before JetStream starts, and on later starts checks that the original
// has not changed.

import { concatBytes } from "../base/bytes.ts";
import { DiskError, failureOf, ServerError } from "../base/server-error.ts";
import { nanosPerMilli } from "../base/time-units.ts";
import type { DialTlsOptions, LinkUrl } from "../config/options/link-options.ts";
import type { Options } from "../config/options/options.ts";
import { addressOf } from "../formats/address.ts";
import { goDuration } from "../formats/go-time.ts";
import { isNatsServerStore } from "../jetstream/public/engine.ts";
import type { Host } from "../ports/host.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import { readLinkInfo } from "../protocol/server-info.ts";
import { meshDialler } from "../tls/mesh-security.ts";
import type { ServerTls } from "../tls/server-tls.ts";
import { loadGatewayMesh, loadStoreImport } from "./on-demand.ts";
import type { Pending, ServerParts, Service, ServiceStatus } from "./service.ts";
import type { ImportListener, StoreImport } from "./store-import.ts";
import { storeLocationOf } from "./store-location.ts";

const timeoutMillis = 3000;
const maxInfoBytes = 1024 * 1024;
const lineFeed = 10;

export class ImportService implements Service {
  readonly #deps: ServerParts;
  #running: { readonly work: StoreImport; readonly ended: Promise<void> } | null = null;
  #isStopped = false;

  constructor(deps: ServerParts) {
    this.#deps = deps;
  }

  start(): Pending {
    const { host, options } = this.#deps;
    const { jetStream } = options;
    if (!jetStream.isEnabled || jetStream.isInMemory) {
      return null;
    }
    const { parent: directory } = storeLocationOf(options, host);
    if (!isNatsServerStore(host.disk, `${directory}/jetstream`)) {
      return null;
    }
    const work = new (loadStoreImport().StoreImport)({
      host,
      options: jetStream,
      directory,
      listener: this.#listener(),
      configuration: options,
    });
    if (work.isImported) {
      const failure = failureOf(() => work.requireUnchanged());
      if (failure !== null) {
        throw new ServerError(failure.code, `Can't start JetStream: ${failure.message}`, failure);
      }
      return null;
    }
    const done = this.#import(work).catch((failure: unknown) => this.#fail(work, failure));
    const end = (): void => {
      this.#running = null;
    };
    this.#running = { work, ended: done.then(end, end) };
    return done;
  }

  /** The next start begins the import again. */
  stop(): Pending {
    this.#isStopped = true;
    this.#running?.work.cancel();
    return this.#running?.ended ?? null;
  }

  status(): ServiceStatus {
    return { notReady: this.#running === null ? null : "importing the store of nats-server" };
  }

  async #import(work: StoreImport): Promise<void> {
    const { host, options, tls } = this.#deps;
    const { clock, log } = host;
    const began = clock.monotonicMillis();
    this.#requireFreePort();
    const warning = work.volumeWarning();
    if (warning !== null) {
      const command = `${host.process.executableName} import`;
      throw new ServerError(
        "import",
        `${warning}. Either move the data into a directory named "jetstream" on its volume and use that volume as store_dir, or accept the location by running "${command}" on the store_dir`,
      );
    }
    const peers = await findNatsPeers(host, tls, options);
    if (peers.length > 0) {
      throw new ServerError(
        "import",
        `nats-server is still running with JetStream at ${peers.join(", ")}. A JetStream cluster cannot be swapped one server at a time: stop every nats-server cleanly, then start Midge on all of them`,
      );
    }
    log.notice(`Importing the nats-server store "${work.original}" into "${work.imported}"`);
    await work.run(false);
    const { describeTotals } = loadStoreImport();
    const took = goDuration(Math.round(clock.monotonicMillis() - began) * nanosPerMilli);
    log.notice(
      `Imported and verified ${describeTotals(work.totals)} in ${took}; the original is unchanged`,
    );
  }

  /**
   * nats-server does not lock its store, but with the same configuration it occupies the client
   * port.
   */
  #requireFreePort(): void {
    const { host, port } = this.#deps.options.client;
    const failure = failureOf(() =>
      this.#deps.host.network
        .listen({ host, port }, (socket) => {
          socket.end();
          return { data: ignore, drain: ignore, close: ignore };
        })
        .stop(),
    );
    if (failure?.code === "EADDRINUSE") {
      throw new ServerError("import", `${addressOf(host, port)} is in use: stop nats-server first`);
    }
  }

  #fail(work: StoreImport, failure: unknown): void {
    if (!(failure instanceof ServerError)) {
      throw failure;
    }
    if (!this.#isStopped) {
      const isLocked = failure instanceof DiskError && failure.code === "EWOULDBLOCK";
      const why = isLocked ? "another process is importing it" : failure.message;
      throw new ServerError(
        "import",
        `Can't import the nats-server store "${work.original}", which is unchanged: ${why}`,
        failure,
      );
    }
  }

  #listener(): ImportListener {
    const { log } = this.#deps.host;
    const { describeStream } = loadStoreImport();
    return {
      note: (text) => log.notice(`  Import: ${text}`),
      stream: (summary) => log.notice(`  Import: ${describeStream(summary)}`),
      problem: ({ severity, subject, text }) =>
        log[severity === "error" ? "error" : "warn"](`  Import: ${subject}: ${text}`),
    };
  }
}

function ignore(): void {
  // The listener exists only for a moment.
}

/**
 * Finds a nats-server with JetStream among the configured routes and gateways, by reading the INFO
 * that each sends first. Midge cannot replicate streams with such a server, so a cluster's store
 * must not be imported while one is running. Returns the addresses of such servers. A server that
 * does not respond is taken to be stopped.
 */
async function findNatsPeers(
  host: Host,
  tls: ServerTls,
  { cluster, gateway }: Options,
): Promise<readonly string[]> {
  const probeAll = (
    kind: "route" | "gateway",
    urls: readonly LinkUrl[],
    settings: DialTlsOptions | null,
  ): Promise<string | null>[] => {
    const dialler = meshDialler(host, tls, { kind, configured: () => urls, tls: () => settings });
    return urls.map((url) => probe(host, dialler, url));
  };
  const probes = [
    ...probeAll("route", cluster?.routes ?? [], cluster?.tls ?? null),
    ...(gateway?.gateways.flatMap(({ name, urls }) =>
      probeAll("gateway", urls, loadGatewayMesh().dialTlsOf(gateway, name)),
    ) ?? []),
  ];
  return (await Promise.all(probes)).filter((address) => address !== null);
}

async function probe(
  { timers }: Host,
  dialler: ReturnType<typeof meshDialler>,
  { host, port }: LinkUrl,
): Promise<string | null> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  using resources = new DisposableStack();
  let received: Uint8Array = new Uint8Array(0);
  const data = (chunk: Uint8Array): void => {
    received = concatBytes([received, chunk]);
    const end = received.indexOf(lineFeed);
    if (end >= 0 || received.length > maxInfoBytes) {
      const info = readLinkInfo(received.subarray("INFO ".length, Math.max(end, 0)));
      resolve(info.ok && info.value.jetstream && !info.value.hasReplicas);
    }
  };
  const open = (socket: Socket): SocketHandlers => {
    resources.defer(() => socket.end());
    return { data, drain: () => undefined, close: () => resolve(false) };
  };
  resources.use(timers.after(timeoutMillis, () => resolve(false)));
  resources.use(dialler.dial({ host, port, timeoutMillis }, open, () => resolve(false)));
  return (await promise) ? addressOf(host, port) : null;
}
