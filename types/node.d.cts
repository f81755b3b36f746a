// The public API of "midge/node" for Node.js programs.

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
 * const server = await startServer({ configFile: "midge.conf" });
 * // After editing the file:
 * await server.reload();
 * await server.stop();
 */
export interface ServerProcess extends ServerFacts, AsyncDisposable {
  /**
   * Reloads the configuration file. Rejects with ServerError if it is invalid or cannot be applied;
   * the previous one then stays in effect.
   */
  reload(): Promise<void>;
  /** Closes every connection; resolves when the process has exited. */
  stop(): Promise<void>;
}

/**
 * A server operation failed. The message names the operation, its target and the cause.
 *
 * @example
 * try {
 *   await startServer({ configFile: "missing.conf" });
 * } catch (error) {
 *   console.error(error instanceof ServerError ? error.code : error);
 * }
 */
export declare class ServerError extends Error {
  private constructor();
  /**
   * The kind of failure, such as "CONFIG" for an invalid configuration, "listen" for a port that
   * cannot be opened, or "definitions". docs/embedding.md lists the codes.
   */
  readonly code: string;
}

/**
 * Starts a server in a child process and resolves when clients can connect. Rejects with
 * ServerError if it cannot start. The child process exits when this program exits, for any reason,
 * and does not keep this program alive.
 *
 * @example
 * const server = await startServer({ jetStream: true });
 * console.log(server.url);
 * await server.stop();
 */
export declare function startServer(options?: CreateServerOptions): Promise<ServerProcess>;

/**
 * Starts a cluster in one child process, and resolves when it accepts replicated streams. Rejects
 * with ServerError.
 *
 * @example
 * const cluster = await startCluster();
 * console.log(cluster.urls);
 * await cluster.stop();
 */
export declare function startCluster(options?: CreateClusterOptions): Promise<LocalCluster>;
