// Types shared by createServer in "midge" and startServer in "midge/node".

/// <reference lib="esnext.disposable" />

import type { Definitions } from "./definitions.cjs";

/**
 * All options are optional. By default the server listens on a free port of 127.0.0.1, without
 * authentication or logging.
 *
 * @example
 * await startServer({ jetStream: true, httpPort: 0, config: "max_payload: 4MB" });
 */
export interface CreateServerOptions {
  /** The address to listen on. Default: the configured address, or "127.0.0.1". */
  readonly host?: string;
  /** The client port; 0 picks a free port. Default: the configured port, or 0. */
  readonly port?: number;
  /** The HTTP monitoring port; 0 picks a free port. Default: no HTTP monitoring. */
  readonly httpPort?: number;
  /**
   * The port of the HTTP gateway, in a cluster the first of consecutive ones; 0 picks a free port.
   * Default: as configured, or off.
   */
  readonly httpGatewayPort?: number;
  readonly name?: string;
  /**
   * Configuration text, in configuration file syntax. The other options in this object override it.
   */
  readonly config?: string;
  /** A configuration file. `config` is applied on top of it, and blocks are merged key by key. */
  readonly configFile?: string;
  /**
   * Enables JetStream (streams, key-value buckets, object stores). With `true`, data is kept in
   * memory (in a cluster, in a temporary directory) unless the configuration sets a store
   * directory.
   */
  readonly jetStream?: boolean | JetStreamSettings;
  /**
   * Streams, consumers and buckets to create if they are missing, or the path of a definitions
   * file. The start resolves when all of them exist. It enables JetStream unless that is
   * configured.
   */
  readonly definitions?: Definitions | string;
  /** Enables TLS for client connections. Default: as configured. */
  readonly tls?: TlsFiles;
  readonly user?: string;
  readonly password?: string;
  readonly token?: string;
  /**
   * "stderr" logs like the midge executable. By default, the server logs only if the configuration
   * has a `log_file`.
   */
  readonly log?: "silent" | "stderr";
}

/**
 * The options apply to every member. By default, three servers with JetStream listen on free ports
 * of 127.0.0.1.
 *
 * @example
 * await startCluster({ size: 5, jetStream: { storeDir: "data" } });
 */
export interface CreateClusterOptions extends CreateServerOptions {
  /** The number of servers, from 2 to 9. Default: 3. */
  readonly size?: number;
  /** The cluster's name. Default: "local". The servers are named n1, n2 and so on. */
  readonly name?: string;
  /** The first of consecutive client ports. Default: free ports. */
  readonly port?: number;
  /** The first of consecutive monitoring ports. Default: free ports. */
  readonly httpPort?: number;
  /**
   * Default: true. Each member uses a subdirectory of the store directory, or of a temporary one
   * that `stop` deletes.
   */
  readonly jetStream?: boolean | JetStreamSettings;
}

/**
 * @example
 * const cluster = await startCluster();
 * const client = await connect({ servers: cluster.urls });
 * await client.close();
 * await cluster.stop();
 */
export interface LocalCluster extends AsyncDisposable {
  readonly servers: readonly ClusterMember[];
  /** The client URLs of all members, for the `servers` option of a client. */
  readonly urls: string[];
  /** The monitoring URL of the first member. */
  readonly dashboardUrl: string;
  /**
   * A user of the system account, with a random password. Null in operator mode and with
   * `no_system_account`.
   */
  readonly systemUser: SystemUser | null;
  /** Stops all members. */
  stop(): Promise<void>;
}

/**
 * The properties have the names of the options of `connect` in the NATS client.
 *
 * @example
 * const admin = await connect({ servers: cluster.urls, ...cluster.systemUser });
 * const reply = await admin.request("$SYS.REQ.SERVER.PING");
 */
export interface SystemUser {
  readonly user: string;
  readonly pass: string;
}

/**
 * A member keeps its addresses and its data across restarts. If a quorum is running, each method
 * also waits for a meta leader.
 *
 * @example
 * for (const member of cluster.servers) {
 *   await member.restart();
 * }
 */
export interface ClusterMember extends Omit<ServerFacts, "id"> {
  readonly monitorUrl: string;
  readonly isRunning: boolean;
  /** Shuts the server down gracefully, if it is running. */
  stop(): Promise<void>;
  /** Starts the server, if it is stopped. */
  start(): Promise<void>;
  restart(): Promise<void>;
}

/**
 * TLS settings. The files are given as paths and must be in PEM format.
 *
 * @example
 * await startServer({ tls: { certFile: "server.pem", keyFile: "server-key.pem" } });
 */
export interface TlsFiles {
  readonly certFile: string;
  readonly keyFile: string;
  /** The CA certificate for verifying clients. */
  readonly caFile?: string;
  /** Requires clients to present a certificate. */
  readonly verify?: boolean;
}

/**
 * JetStream settings. Omitted settings are taken from the configuration.
 *
 * @example
 * await startServer({ jetStream: { storeDir: "data", maxStore: 1024 ** 3 } });
 */
export interface JetStreamSettings {
  /**
   * The storage directory. Without one, streams are kept in memory and are lost when the server
   * stops.
   */
  readonly storeDir?: string;
  /**
   * "always" (the default): messages are synced before they are acknowledged. A duration like "2m":
   * files are synced at that interval.
   */
  readonly syncInterval?: string;
  /** The maximum total size of memory streams, in bytes. */
  readonly maxMemory?: number;
  /** The maximum total size of file streams, in bytes. */
  readonly maxStore?: number;
  /** The JetStream domain. The server also handles requests to $JS.<domain>.API.>. */
  readonly domain?: string;
}

/**
 * The addresses and identity of a running server.
 *
 * @example
 * const { monitorUrl } = await startServer({ httpPort: 0 });
 * const health = await fetch(`${monitorUrl}/healthz`);
 */
export interface ServerFacts {
  /** The client URL, such as nats://127.0.0.1:PORT. The scheme is tls:// if TLS is required. */
  readonly url: string;
  readonly host: string;
  readonly port: number;
  /** The base URL of the monitoring endpoints, or null if monitoring is disabled. */
  readonly monitorUrl: string | null;
  /** The ws:// or wss:// URL, or null if the configuration has no WebSocket listener. */
  readonly websocketUrl: string | null;
  /** The mqtt:// or mqtts:// URL, or null if the configuration has no MQTT listener. */
  readonly mqttUrl: string | null;
  /** The http:// or https:// URL of the HTTP gateway, or null if it is off. */
  readonly httpGatewayUrl: string | null;
  readonly id: string;
  readonly name: string;
}

/**
 * The former name of JetStreamSettings.
 *
 * @example
 * const settings: JetStreamWishes = { storeDir: "data" };
 */
export type JetStreamWishes = JetStreamSettings;
