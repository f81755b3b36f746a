// What events and requests need to see of the server, and what they may make it do. The server implements both.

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

/** A cluster that messages go to. */
export interface GatewayStatus {
  readonly cluster: string;
  readonly outbound: ConnectionRecord;
  /** Connections by which its messages come. */
  readonly inbound: readonly ConnectionRecord[];
}

export interface SystemView {
  identity(): ServerIdentity;
  readonly startNanos: bigint;
  process(): ProcessStats;
  traffic(): TrafficStats;
  /** Connections to the other servers of the cluster. */
  routeConnections(): readonly ConnectionRecord[];
  /** Those by which messages leave for other clusters. */
  gatewayConnections(): readonly GatewayStatus[];
  /** Null: JetStream is off. */
  jetStreamStats(): JetStreamStats | null;
  /** Undefined when there is no such account. */
  accountTraffic(name: string): AccountTraffic | undefined;
  /** Who publishes from this slot; undefined for none and for the inside of the server. */
  requester(slot: PassingMessage["origin"]): RequesterDetails | undefined;
  /** Whose connection this is; undefined when it is not open. */
  requesterOf(connectionId: number): RequesterDetails | undefined;
  /** Subscriptions of an account that a message on this byte text would reach, all members of queues included. */
  matching(account: string, subject: string): readonly InterestStats[];
  /** Up to `limit` subscriptions of an account, in no order, each as it is when it is asked for. */
  interestIn(account: string, limit: number): Iterable<InterestStats>;
}

export interface SystemControls {
  /** Reads the configuration again, and tells null when it was taken over, else why not. */
  reload(respond: (refusal: string | null) => void): void;
  /** Closes a connection. Null, or why not. */
  kick(connectionId: number): string | null;
  /** Tells a client that the server is about to go. Null, or why not. */
  sendLameDuck(connectionId: number): string | null;
}
