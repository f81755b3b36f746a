// Runs a cluster of embedded servers. Each member keeps its ports and its store when it is stopped
// and started again.

import type {
  ClusterMember,
  CreateClusterOptions,
  CreateServerOptions,
  LocalCluster,
  SystemUser,
} from "../../types/index.d.ts";
import { required } from "../base/assert.ts";
import { atOnce } from "../base/gradual.ts";
import { ServerError } from "../base/server-error.ts";
import { ConfigError } from "../config/config-error.ts";
import { applyFlags } from "../config/flags.ts";
import type { ListenOptions } from "../config/options/listen-options.ts";
import type { Options } from "../config/options/options.ts";
import { BunHost } from "../host/bun-host.ts";
import { replacingEarlier } from "../host/hot-reload.ts";
import { PortBlock } from "../host/network/port-block.ts";
import type { Host } from "../ports/host.ts";
import type { Listener } from "../ports/network.ts";
import { listenersOf, type StartedServer, startEmbedded, whenDefined } from "./embedded-server.ts";
import { temporaryStore } from "./temporary-store.ts";

export const maxClusterSize = 9;
export const defaultClusterSize = 3;
const loopback = "127.0.0.1";
const maxPort = 65_535;
const maxSettleMillis = 30_000;
const pollMillis = 10;
const secretBytes = 16;

interface MemberPorts {
  readonly port: number;
  readonly httpPort: number;
  readonly routePort: number;
  /** Free ports, for listeners whose configured port is -1. */
  readonly websocketPort: number;
  readonly mqttPort: number;
  readonly httpGatewayPort: number;
}

/**
 * Resolves when the cluster accepts replicated streams. Rejects with ServerError, leaving nothing
 * running.
 */
export function createCluster(wanted: CreateClusterOptions = {}): Promise<LocalCluster> {
  return replacingEarlier(() => startCluster(wanted));
}

async function startCluster(wanted: CreateClusterOptions): Promise<LocalCluster> {
  const { size = defaultClusterSize, definitions, ...shared } = wanted;
  if (!Number.isInteger(size) || size < 2 || size > maxClusterSize) {
    throw new ConfigError(`the size of a cluster must be from 2 to ${maxClusterSize}`);
  }
  const members = new Members(size, shared);
  const stop = (): Promise<void> => members.stop();
  try {
    const servers = await members.start(definitions);
    const dashboardUrl = servers[0]?.monitorUrl ?? "";
    return {
      servers,
      urls: servers.map(({ url }) => url),
      dashboardUrl,
      systemUser: members.systemUser,
      stop,
      [Symbol.asyncDispose]: stop,
    };
  } catch (failure) {
    await stop();
    throw failure;
  }
}

class Members {
  readonly #host: Host = new BunHost("midge");
  readonly #store: ReturnType<typeof temporaryStore> = temporaryStore(this.#host);
  /**
   * The password of the routes. It keeps two clusters apart if one takes over a stopped member's
   * port.
   */
  readonly #secret: string = this.#host.random.bytes(secretBytes).toHex();
  readonly #systemLogin: SystemUser = {
    user: "system",
    pass: this.#host.random.bytes(secretBytes).toHex(),
  };
  readonly #shared: CreateServerOptions;
  readonly #portBlock: PortBlock;
  readonly #ports: readonly MemberPorts[];
  /** By the member's index. */
  readonly #running: Map<number, StartedServer> = new Map();
  #lastChange: Promise<unknown> = Promise.resolve();
  #isStopped = false;

  constructor(size: number, shared: CreateServerOptions) {
    this.#shared = {
      ...shared,
      host: shared.host ?? loopback,
      jetStream: shared.jetStream ?? true,
    };
    using onFailure = new DisposableStack();
    this.#portBlock = onFailure.use(new PortBlock(configuredPorts(this.#host, size, this.#shared)));
    this.#ports = choosePorts(this.#host, this.#portBlock, size, shared);
    onFailure.move();
  }

  get systemUser(): SystemUser | null {
    return this.#running.get(0)?.server.options.systemLogin === undefined
      ? null
      : this.#systemLogin;
  }

  /** Only the last member gets the definitions, so that all others can host their streams. */
  async start(definitions: CreateServerOptions["definitions"]): Promise<readonly ClusterMember[]> {
    const last = this.#ports.length - 1;
    for (const at of this.#ports.keys()) {
      await this.#startMember(at, at === last && definitions ? { definitions } : {});
    }
    await this.#settle();
    if (definitions) {
      await whenDefined(required(this.#running.get(last), "the last member").server);
      await this.#settle();
    }
    return Array.from(this.#running, ([at, started]) => this.#memberOf(at, started));
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#change(async () => {
      await Promise.all(this.#ports.map((_, at) => this.#stopMember(at)));
      this.#portBlock[Symbol.dispose]();
      this.#store[Symbol.dispose]();
    });
  }

  #memberOf(
    at: number,
    {
      embedded: { name, url, host, port, monitorUrl, websocketUrl, mqttUrl, httpGatewayUrl },
    }: StartedServer,
  ): ClusterMember {
    const running = this.#running;
    return {
      name,
      url,
      host,
      port,
      monitorUrl: required(monitorUrl, "the monitoring URL of a member"),
      websocketUrl,
      mqttUrl,
      httpGatewayUrl,
      get isRunning(): boolean {
        return running.has(at);
      },
      stop: () => this.#change(() => this.#stopMember(at)),
      start: () => this.#change(() => this.#startMember(at)),
      restart: () => this.#change(() => this.#stopMember(at).then(() => this.#startMember(at))),
    };
  }

  /** Changes run one at a time, and each waits until the cluster has adjusted to it. */
  #change(work: () => Promise<void>): Promise<void> {
    const done = this.#lastChange.then(work).then(() => this.#settle());
    this.#lastChange = done.catch(() => undefined);
    return done;
  }

  async #startMember(at: number, own: CreateServerOptions = {}): Promise<void> {
    if (this.#isStopped) {
      throw new ServerError("ended", "the cluster has been stopped");
    }
    if (!this.#running.has(at)) {
      const { port, httpPort } = required(this.#ports[at], "the ports of a member");
      const wanted = { ...this.#shared, ...own, port, httpPort, name: `n${at + 1}` };
      this.#running.set(at, await startEmbedded(wanted, (options) => this.#clustered(options, at)));
    }
  }

  async #stopMember(at: number): Promise<void> {
    await this.#running.get(at)?.embedded.stop();
    this.#running.delete(at);
  }

  #clustered(options: Options, at: number): Options {
    const { routePort, websocketPort, mqttPort, httpGatewayPort } = required(
      this.#ports[at],
      "the ports of a member",
    );
    const urlOf = (port: number): string => `nats://route:${this.#secret}@${loopback}:${port}`;
    const others = this.#ports.map((ports) => ports.routePort).filter((port) => port !== routePort);
    const directory = options.jetStream.storeDir ?? this.#store.path;
    this.#checkStoredSize(directory);
    const { user, pass: password } = this.#systemLogin;
    const own: Options = {
      ...options,
      websocket: ownListener(options.websocket, at, websocketPort),
      mqtt: ownListener(options.mqtt, at, mqttPort),
      httpGateway: ownListener(options.httpGateway, at, httpGatewayPort),
      ...(options.operatorMode === null &&
        !options.noSystemAccount && { systemLogin: { user, password } }),
    };
    return applyFlags(own, {
      clusterName: this.#shared.name ?? options.clusterName ?? "local",
      clusterListen: urlOf(routePort),
      routes: others.map(urlOf).join(","),
      storeDir: `${directory}/${options.serverName}`,
    });
  }

  /** Half of a stored cluster, or less, could never elect a meta leader. */
  #checkStoredSize(directory: string): void {
    const size = this.#ports.length;
    let stored = 0;
    while (this.#host.disk.exists(`${directory}/n${stored + 1}`)) {
      stored++;
    }
    if (size <= stored / 2) {
      throw new ConfigError(
        `${directory} holds the stores of ${stored} servers, of which ${size} are no quorum: use the size ${stored}, or another directory`,
      );
    }
  }

  async #settle(): Promise<void> {
    const { clock, timers } = this.#host;
    const deadline = clock.monotonicMillis() + maxSettleMillis;
    while (!this.#isStopped) {
      const problems = [...this.#running.values()].flatMap((one) => {
        const problem = this.#problemOf(one);
        return problem === null ? [] : [`${one.server.name}: ${problem}`];
      });
      if (problems.length === 0) {
        return;
      }
      if (clock.monotonicMillis() > deadline) {
        throw new ServerError("timeout", `the cluster is not ready: ${problems.join("; ")}`);
      }
      await new Promise<void>((resolve) => timers.after(pollMillis, resolve));
    }
  }

  /**
   * Expects only what the running members can achieve: a meta leader needs a quorum, and a stream
   * may need any member.
   */
  #problemOf({ server }: StartedServer): string | null {
    const [running, size] = [this.#running.size, this.#ports.length];
    if ([...server.cluster.mesh.servers].length !== running - 1) {
      return "its routes do not match the running members";
    }
    const status = server.jetStream.engine?.context.cluster?.status;
    if (status === undefined || running <= size / 2) {
      return null;
    }
    const problem = status.problem();
    if (problem !== null || running < size) {
      return problem;
    }
    if (status.members().filter(({ silentMillis }) => silentMillis === null).length < size) {
      return "not all members have joined the meta group";
    }
    const [lagging] = atOnce(status.lagging());
    return lagging === undefined
      ? null
      : `stream '${lagging.stream}' is not current: ${lagging.reason}`;
  }
}

/** A configured port is the first of consecutive ones. */
function ownListener<Section extends ListenOptions>(
  listener: Section | null,
  at: number,
  freePort: number,
): Section | null {
  return listener && { ...listener, port: consecutivePort(listener.port, at) || freePort };
}

/** 0 means any free port. */
function consecutivePort(first: number, at: number): number {
  if (!Number.isInteger(first) || first + at > maxPort) {
    throw new ConfigError(`invalid port ${first + at}`);
  }
  return first > 0 ? first + at : 0;
}

/** The ports of all members that the options and the configuration name. */
function configuredPorts(host: Host, size: number, shared: CreateServerOptions): readonly number[] {
  const { port = 0, httpPort = 0, ...others } = shared;
  return [port, httpPort, ...listenersOf(others, host).map((listener) => listener.port)].flatMap(
    (first) => Array.from({ length: size }, (_, at) => consecutivePort(first, at)),
  );
}

/**
 * All ports are bound at once, so that they differ, and so that a port in use is reported before
 * any server starts.
 */
function choosePorts(
  { network }: Host,
  block: PortBlock,
  size: number,
  { host = loopback, port, httpPort }: CreateServerOptions,
): readonly MemberPorts[] {
  using listeners = new DisposableStack();
  const ignore = (): void => undefined;
  const bind = (address: string, at: number, first = 0): number => {
    const listen = (chosen: number): Listener =>
      network.listen({ host: address, port: chosen }, () => ({
        data: ignore,
        drain: ignore,
        close: ignore,
      }));
    const wanted = consecutivePort(first, at);
    return listeners.use(wanted === 0 ? block.listenOnNext(listen) : listen(wanted)).port;
  };
  return Array.from({ length: size }, (_, at) => ({
    port: bind(host, at, port),
    httpPort: bind(host, at, httpPort),
    routePort: bind(loopback, at),
    websocketPort: bind(host, at),
    mqttPort: bind(host, at),
    httpGatewayPort: bind(host, at),
  }));
}
