// The public API of "midge/node" for Node.js programs.

/// <reference lib="esnext.disposable" />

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
  ClusterMember,
  CreateClusterOptions,
  CreateServerOptions,
  JetStreamSettings,
  JetStreamWishes,
  LocalCluster,
  SystemUser,
  TlsFiles,
};

export interface ServerProcess extends ServerFacts, AsyncDisposable {
  /** Reloads the configuration file. Rejects with ServerError if it is invalid or cannot be applied; the previous one then stays in effect. */
  reload(): Promise<void>;
  /** Closes every connection; resolves when the process has exited. */
  stop(): Promise<void>;
}

/** A server operation failed. The message names the operation, its target and the cause. */
export declare class ServerError extends Error {
  private constructor();
  readonly code: string;
}

/**
 * Starts a server in a child process and resolves when clients can connect. Rejects with ServerError if it cannot start.
 * The child process exits when this program exits, for any reason, and does not keep this program alive.
 */
export declare function startServer(options?: CreateServerOptions): Promise<ServerProcess>;

/** Starts a cluster in one child process, and resolves when it accepts replicated streams. Rejects with ServerError. */
export declare function startCluster(options?: CreateClusterOptions): Promise<LocalCluster>;
