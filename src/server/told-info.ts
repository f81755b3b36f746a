// What INFO tells clients of this server, from its options, the ports it was given and the other servers of its cluster.

import { apiLevel } from "../jetstream/engine-settings.ts";
import { emptyServerInfo, type ServerInfo } from "../protocol/server-info.ts";
import { splitAddress } from "./address.ts";
import type { ConnectUrls } from "./cluster.ts";
import { connectUrls } from "./connect-urls.ts";
import type { Server } from "./server.ts";
import { gitCommit, protocolVersion, runtime, serverVersion } from "./version.ts";

/** Also while the server is being made: the broker, which says this, comes before JetStream and the cluster. */
export function toldInfo(server: Server): ServerInfo {
  const { client, clientAdvertise } = server.options;
  const advertised = clientAdvertise === null ? null : splitAddress(clientAdvertise);
  const engine = (server.jetStream as Server["jetStream"] | undefined)?.engine ?? null;
  const cluster = server.cluster as Server["cluster"] | undefined;
  return {
    ...emptyServerInfo,
    serverId: server.id,
    serverName: server.name,
    version: serverVersion,
    protocol: protocolVersion,
    gitCommit,
    go: runtime,
    host: advertised?.host ?? client.host,
    port: advertised?.port ?? server.clientPort,
    cluster: server.clusterName.text,
    connectUrls: cluster?.connectUrls(server.isLameDuck).clients ?? [],
    ...server.tls.info,
    jetstream: engine !== null,
    domain: engine?.settings.domain ?? "",
    apiLevel,
  };
}

/** The same for those that come by websocket. */
export function toldWebsocketInfo(server: Server, info: ServerInfo): ServerInfo {
  const { websocket } = server.options;
  return websocket === null
    ? info
    : {
        ...info,
        ...server.tls.websocketInfo,
        ...{ host: websocket.host, port: server.websocketPort },
        connectUrls: server.cluster.connectUrls(server.isLameDuck).websockets,
      };
}

/** Where clients reach this server itself. */
export function ownUrls({ options, host, clientPort, websocketPort }: Server): ConnectUrls {
  const { client, clientAdvertise, websocket } = options;
  const addresses = (): readonly string[] => host.network.interfaceAddresses();
  return {
    clients: connectUrls(clientAdvertise, { ...client, port: clientPort }, addresses),
    websockets:
      websocket === null
        ? []
        : connectUrls(
            websocket.advertise,
            { host: websocket.host, port: websocketPort },
            addresses,
          ),
  };
}
