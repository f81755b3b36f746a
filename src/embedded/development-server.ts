// Starts the server of `midge dev`. It adds WebSocket and MQTT listeners, and lets the web pages of
// this machine use the WebSocket listener, the HTTP gateway and the dashboard.

import type { CreateServerOptions } from "../../types/index.d.ts";
import { defaultMqttOptions } from "../config/options/mqtt-options.ts";
import { defaultWebsocketOptions } from "../config/options/websocket-options.ts";
import { type StartedServer, startDefined } from "./embedded-server.ts";

/** 0 picks a free port, and null turns the listener off. */
export interface DevelopmentPorts {
  readonly websocket: number | null;
  readonly mqtt: number | null;
}

/**
 * The blocks of a configuration file apply, except for the addresses of client listeners. A leaf
 * node port without a host listens on the clients' host.
 */
export function createDevelopmentServer(
  wanted: CreateServerOptions,
  ports: DevelopmentPorts,
): Promise<StartedServer> {
  return startDefined({ jetStream: true, ...wanted }, (options) => {
    const { host } = options.client;
    const websocket = {
      ...(options.websocket ?? defaultWebsocketOptions),
      host,
      noTls: true,
      isForLocalPages: true,
    };
    const mqtt = { ...(options.mqtt ?? defaultMqttOptions), host };
    const { leafnodes } = options;
    return {
      ...options,
      leafnodes:
        leafnodes?.listen && options.hostlessListeners.includes("leafnodes")
          ? { ...leafnodes, listen: { ...leafnodes.listen, host } }
          : leafnodes,
      isDevelopment: true,
      serverName: options.serverName ?? "dev",
      http: options.http && { ...options.http, host },
      websocket: ports.websocket === null ? null : { ...websocket, port: ports.websocket },
      mqtt: ports.mqtt === null ? null : { ...mqtt, port: ports.mqtt },
      httpGateway:
        wanted.httpGatewayPort === undefined
          ? null
          : options.httpGateway && { ...options.httpGateway, host, isForLocalPages: true },
    };
  });
}
