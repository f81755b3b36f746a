// Types shared by createServer in "midge" and startServer in "midge/node".

/** All options are optional. By default the server listens on a free port of 127.0.0.1, without authentication or logging. */
export interface CreateServerOptions {
  /** The address to listen on. Default: the configured address, or "127.0.0.1". */
  readonly host?: string;
  /** The client port; 0 picks a free port. Default: the configured port, or 0. */
  readonly port?: number;
  /** The HTTP monitoring port; 0 picks a free port. Default: no HTTP monitoring. */
  readonly httpPort?: number;
  readonly name?: string;
  /** Configuration text, in configuration file syntax. The other options in this object override it. */
  readonly config?: string;
  /** Like `config`, but read from this file. */
  readonly configFile?: string;
  /** Enables JetStream (streams, key-value buckets, object stores). With `true`, data is kept in memory unless the configuration sets a store directory. */
  readonly jetStream?: boolean | JetStreamSettings;
  /** Enables TLS for client connections. Default: as configured. */
  readonly tls?: TlsFiles;
  readonly user?: string;
  readonly password?: string;
  readonly token?: string;
  /** "stderr" logs like the midge executable. By default, the server logs only if the configuration has a `log_file`. */
  readonly log?: "silent" | "stderr";
}

/** TLS settings. The files are given as paths and must be in PEM format. */
export interface TlsFiles {
  readonly certFile: string;
  readonly keyFile: string;
  /** The CA certificate for verifying clients. */
  readonly caFile?: string;
  /** Requires clients to present a certificate. */
  readonly verify?: boolean;
}

/** JetStream settings. Omitted settings are taken from the configuration. */
export interface JetStreamSettings {
  /** The storage directory. Without one, streams are kept in memory and are lost when the server stops. */
  readonly storeDir?: string;
  /** "always" (the default): messages are synced before they are acknowledged. A duration like "2m": files are synced at that interval. */
  readonly syncInterval?: string;
  /** The maximum total size of memory streams, in bytes. */
  readonly maxMemory?: number;
  /** The maximum total size of file streams, in bytes. */
  readonly maxStore?: number;
  /** The JetStream domain. The server also handles requests to $JS.<domain>.API.>. */
  readonly domain?: string;
}

/** The addresses and identity of a running server. */
export interface ServerFacts {
  /** The client URL, such as nats://127.0.0.1:PORT. The scheme is tls:// if TLS is required. */
  readonly url: string;
  readonly host: string;
  readonly port: number;
  /** The base URL of the monitoring endpoints, or null if monitoring is disabled. */
  readonly monitorUrl: string | null;
  readonly id: string;
  readonly name: string;
}

/** The former name of JetStreamSettings. */
export type JetStreamWishes = JetStreamSettings;
