// The public API of "midge" for Bun programs. The source imports these types, so the two cannot
// diverge.

/// <reference lib="esnext.disposable" />

import type {
  BucketDefinition,
  ConsumerDefinition,
  Definitions,
  ObjectStoreDefinition,
  StreamDefinition,
} from "./definitions.cjs";
import type {
  ClusterMember,
  CreateClusterOptions,
  CreateServerOptions,
  JetStreamSettings,
  JetStreamWishes,
  LocalCluster,
  ServerFacts,
  SystemUser,
  TlsFiles,
} from "./options.cjs";

export type {
  BucketDefinition,
  ClusterMember,
  ConsumerDefinition,
  CreateClusterOptions,
  CreateServerOptions,
  Definitions,
  JetStreamSettings,
  JetStreamWishes,
  LocalCluster,
  ObjectStoreDefinition,
  StreamDefinition,
  SystemUser,
  TlsFiles,
};

/**
 * @example
 * await using server = await createServer({ configFile: "midge.conf" });
 * // After editing the file:
 * server.reload();
 */
export interface EmbeddedServer extends ServerFacts, AsyncDisposable {
  /** Opens an in-process client connection, which uses no socket. */
  connect(): InProcessConnection;
  /**
   * Reloads the configuration file. Throws ServerError if it is rejected; the previous
   * configuration then stays in effect.
   */
  reload(): void;
  /**
   * Like `reload`, but spread over several event loop iterations so that a large file does not
   * delay clients. Rejects with ServerError.
   */
  reloadGradually(): Promise<void>;
  /** Closes every connection; resolves when the server has shut down completely. */
  stop(): Promise<void>;
}

/**
 * A client connection that carries the raw NATS protocol, like a socket, within the process.
 *
 * @example
 * await using connection = server.connect();
 * const { value } = await connection.readable.getReader().read();
 * console.log(new TextDecoder().decode(value)); // INFO {...}
 */
export interface InProcessConnection extends AsyncDisposable {
  readonly readable: ReadableStream<Uint8Array>;
  readonly writable: WritableStream<Uint8Array>;
  close(): void;
}

/**
 * A server operation failed. The message names the operation, its target and the cause.
 *
 * @example
 * try {
 *   await createServer({ configFile: "missing.conf" });
 * } catch (error) {
 *   console.error(error instanceof ServerError ? error.code : error);
 * }
 */
export declare class ServerError extends Error {
  /**
   * The kind of failure, such as "CONFIG" for an invalid configuration, "listen" for a port that
   * cannot be opened, or "definitions". docs/embedding.md lists the codes.
   */
  readonly code: string;
  constructor(code: string, message: string, cause?: unknown);
}

/**
 * Starts a server. Throws ServerError if it cannot start, for example because a port is in use or
 * the configuration is invalid.
 *
 * @example
 * const server = await createServer({ jetStream: true });
 * console.log(server.url);
 * await server.stop();
 */
export declare function createServer(wanted?: CreateServerOptions): Promise<EmbeddedServer>;

/**
 * Starts a cluster in this process, and resolves when it accepts replicated streams. Rejects with
 * ServerError.
 *
 * @example
 * const cluster = await createCluster();
 * console.log(cluster.urls);
 * await cluster.stop();
 */
export declare function createCluster(options?: CreateClusterOptions): Promise<LocalCluster>;
