// Defines what the event loop's time is charged to: a kind of work, the client that asked for it
// and the stream that it concerns.

/**
 * The kinds of work other than API operations. They are label values in /metrics, so they must not
 * change.
 */
export const loadKind = {
  messaging: "messaging",
  storing: "storing",
  delivering: "delivering",
  logins: "logins",
  replication: "replication",
  monitoring: "monitoring",
  background: "background",
  /** Receiving API requests and replies, while their operation is not known. */
  apiRouting: "API routing",
} as const;

/** The kind of a JetStream API operation, such as STREAM.INFO. */
export function apiKind(operation: string): string {
  return `API ${operation}`;
}

/** A client or a stream. */
export interface LoadSource {
  /** The server that does the work, because the servers of a process share a loop. "" is any. */
  readonly serverId: string;
  /** "" if it has none. */
  readonly account: string;
  /** Identifies a source that several objects describe. */
  readonly key?: string;
}

export interface LoadStream extends LoadSource {
  readonly name: string;
}

export interface LoadClientDetails {
  /** "Client", "MQTT", "Route", "Gateway", "Leafnode" or "HTTP". */
  readonly kind: string;
  readonly name: string;
  /** 0 if it has none. */
  readonly cid: number;
  readonly user: string;
  readonly address: string;
  /** The name of the client's server, if the request has named it. */
  readonly server?: string | undefined;
}

export interface LoadClient extends LoadSource {
  /** Called for a report, possibly after the client has disconnected. */
  describe(): LoadClientDetails;
}

/** The work that a subscriber inside the server does for its messages. */
export interface LoadLabel {
  readonly kind: string;
  readonly stream: LoadStream | null;
  /** If absent or null, the client whose message is being delivered. */
  readonly client?: LoadClient | null;
}

export interface LoadCause extends LoadLabel {
  readonly client: LoadClient | null;
}

export const backgroundCause: LoadCause = { kind: loadKind.background, client: null, stream: null };
export const replicationLabel: LoadLabel = { kind: loadKind.replication, stream: null };
export const apiRoutingLabel: LoadLabel = { kind: loadKind.apiRouting, stream: null };
