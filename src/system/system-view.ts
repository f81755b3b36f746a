// Defines the server state that system events and requests can read, and the actions they can
// trigger. The server implements both.

import type { ConnectionRecord } from "../broker/connection/connection-record.ts";
import type { PassingMessage } from "../broker/message.ts";
import type { JetStreamStats } from "./jetstream-stats.ts";
import type {
  AccountTraffic,
  InterestStats,
  ProcessStats,
  RequesterDetails,
  ServerIdentity,
  TrafficStats,
} from "./server-stats.ts";

/** A remote cluster with an outbound gateway connection. */
export interface GatewayStatus {
  readonly cluster: string;
  readonly outbound: ConnectionRecord;
  /** The connections on which that cluster's messages arrive. */
  readonly inbound: readonly ConnectionRecord[];
}

export interface SystemView {
  identity(): ServerIdentity;
  readonly startNanos: bigint;
  process(): ProcessStats;
  traffic(): TrafficStats;
  /** Connections to the other servers of the cluster. */
  routeConnections(): readonly ConnectionRecord[];
  /** One entry for each outbound gateway connection. */
  gatewayConnections(): readonly GatewayStatus[];
  hasJetStream(): boolean;
  /** Null if JetStream is disabled. */
  jetStreamStats(): JetStreamStats | null;
  /** Undefined when there is no such account. */
  accountTraffic(name: string): AccountTraffic | undefined;
  /** The client on this slot; undefined if there is none or the message is internal. */
  requester(slot: PassingMessage["origin"]): RequesterDetails | undefined;
  /** The client with this connection id; undefined if the connection is not open. */
  requesterOf(connectionId: number): RequesterDetails | undefined;
  /** The account's subscriptions that match this subject, including all queue group members. */
  matching(account: string, subject: string): readonly InterestStats[];
  /** Up to `limit` of an account's subscriptions, in no particular order, each read lazily. */
  interestIn(account: string, limit: number): Iterable<InterestStats>;
}

export interface SystemControls {
  /** Reloads the configuration, then calls `respond` with null on success or with the error. */
  reload(respond: (refusal: string | null) => void): void;
  /** Closes a connection. Returns null on success, or the error. */
  kick(connectionId: number): string | null;
  /** Sends a client the lame duck notice. Returns null on success, or the error. */
  sendLameDuck(connectionId: number): string | null;
}
