// Builds the INFO that clients receive, with the addresses at which they can reach this server and
// the rest of its cluster.

import type { ConfigChange } from "../config/diff/changes.ts";
import type { ListenOptions } from "../config/options/listen-options.ts";
import { addressOf, isAnyAddress, isReachable, splitAddress } from "../formats/address.ts";
import { apiLevel } from "../jetstream/public/settings.ts";
import type { Cluster, ConnectUrls } from "../links/cluster.ts";
import { emptyServerInfo, type ServerInfo } from "../protocol/server-info.ts";
import { gitCommit, protocolVersion, serverVersion } from "../protocol/version.ts";
import type { JetStreamService } from "./jetstream-service.ts";
import type { ServerParts, Service } from "./service.ts";

/** The dependencies are read on each use. */
export interface ClientInfoDeps extends ServerParts {
  /** The broker needs its first INFO before JetStream has been created. */
  readonly jetStream: JetStreamService | undefined;
  readonly links: { readonly cluster: Cluster } | null;
  readonly clientPort: number;
  readonly websocketPort: number;
  readonly isLameDuck: boolean;
  readonly isStopping: boolean;
}

export class ClientInfoService implements Service {
  readonly #deps: ClientInfoDeps;

  constructor(deps: ClientInfoDeps) {
    this.#deps = deps;
  }

  /**
   * The INFO for TCP clients, from the current options and the port that the listener is bound to.
   */
  current(): ServerInfo {
    const { id, name, options, tls, clusterName, links, jetStream } = this.#deps;
    const { client, clientAdvertise } = options;
    const advertised = clientAdvertise === null ? null : splitAddress(clientAdvertise);
    const engine = jetStream?.engine ?? null;
    return {
      ...emptyServerInfo,
      serverId: id,
      serverName: name,
      version: serverVersion,
      protocol: protocolVersion,
      gitCommit: gitCommit(this.#deps.host.process),
      go: this.#deps.host.process.runtime,
      host: advertised?.host ?? client.host,
      port: advertised?.port ?? this.#deps.clientPort,
      cluster: clusterName.text,
      connectUrls: links?.cluster.connectUrls(this.#deps.isLameDuck).clients ?? [],
      ...tls.info,
      jetstream: engine !== null,
      domain: engine?.settings.domain ?? "",
      apiLevel,
    };
  }

  #forWebsockets(info: ServerInfo): ServerInfo {
    const { options, tls, links, websocketPort, isLameDuck } = this.#deps;
    return options.websocket === null
      ? info
      : {
          ...info,
          ...tls.websocketInfo,
          host: options.websocket.host,
          port: websocketPort,
          connectUrls: links?.cluster.connectUrls(isLameDuck).websockets ?? [],
        };
  }

  /** The client addresses of this server only. */
  ownUrls(): ConnectUrls {
    const { options, clientPort, websocketPort } = this.#deps;
    const { client, clientAdvertise, websocket } = options;
    return {
      clients: this.#urls(clientAdvertise, { host: client.host, port: clientPort }),
      websockets:
        websocket === null
          ? []
          : this.#urls(websocket.advertise, { host: websocket.host, port: websocketPort }),
    };
  }

  /**
   * A server that listens on a wildcard address advertises each reachable address of its machine.
   */
  #urls(advertise: string | null, { host, port }: ListenOptions): readonly string[] {
    if (advertise !== null) {
      const advertised = splitAddress(advertise);
      return [addressOf(advertised.host, advertised.port ?? port)];
    }
    const { network } = this.#deps.host;
    const hosts = isAnyAddress(host) ? network.interfaceAddresses().filter(isReachable) : [host];
    return hosts.map((address) => addressOf(address, port));
  }

  /** Rebuilds the INFO that the broker sends from now on. */
  apply(): void {
    const info = this.current();
    this.#deps.broker.applyServerInfo(info, this.#forWebsockets(info));
  }

  /**
   * Rebuilds INFO and sends it to connected clients. Skipped during shutdown, so that clients keep
   * the addresses they need to fail over.
   */
  broadcast(): void {
    if (!this.#deps.isStopping) {
      this.apply();
      this.#deps.broker.sendInfoToAll(false);
    }
  }

  reload({ kind }: ConfigChange): void {
    if (kind === "cluster-name" || kind === "client-advertise" || kind === "max-payload") {
      this.broadcast();
    }
  }

  /** Removes this server's own addresses from INFO. */
  drain(): void {
    this.apply();
  }
}
