// Defines the plain records that describe this server and its accounts in events, system requests
// and monitoring endpoints. They contain no secrets. Connection records are defined by the broker.

import type { MessageCount, SubscriptionRecord } from "../broker/connection/connection-record.ts";
import type { LinkShare } from "../broker/connection/link-share.ts";
import type { PacingReceiver } from "../broker/connection/pacing-report.ts";
import type { PermissionOptions } from "../config/options/user-options.ts";

/** The `server` part of every event and reply. */
export interface ServerIdentity {
  readonly id: string;
  readonly name: string;
  /** As configured. */
  readonly host: string;
  readonly version: string;
  /** "" is none. */
  readonly cluster: string;
  readonly domain: string;
  readonly tags: readonly string[];
  readonly metadata: Readonly<Record<string, string>>;
  readonly featureFlags: Readonly<Record<string, boolean>>;
}

export interface ProcessStats {
  readonly residentBytes: number;
  readonly cores: number;
  readonly cpuPercent: number;
  readonly cpuSeconds: number;
}

/** Rounds to one decimal, as CPU usage is commonly shown. */
export function roundedPercent(percent: number): number {
  return Math.round(percent * 10) / 10;
}

/** Received and sent are from the server's point of view. */
export interface TrafficStats {
  readonly connections: number;
  readonly totalConnections: number;
  /** Accounts that have a connection now. */
  readonly activeAccounts: number;
  readonly subscriptions: number;
  readonly received: MessageCount;
  readonly sent: MessageCount;
  readonly slowConsumers: number;
  readonly staleConnections: number;
  /** Number of times a publisher was stalled. */
  readonly stalledClients: number;
  readonly pacingReceivers?: readonly PacingReceiver[];
  /** The part of these totals that belongs to links to other servers. */
  readonly ofLinks?: LinkShare;
  /** Number of logins rejected because the account is not in `resolver_pinned_accounts`. */
  readonly pinnedFailures?: number;
}

export type Traffic = Pick<TrafficStats, "received" | "sent">;

export type LinkGroup = "gateways" | "routes" | "leafs";

export interface AccountTraffic
  extends Pick<TrafficStats, "subscriptions" | "received" | "sent" | "slowConsumers"> {
  readonly name: string;
  /** The name in the account's JWT, or else `name`. */
  readonly nameTag: string;
  /** Client connections only. */
  readonly connections: number;
  readonly leafnodes: number;
  /**
   * The part of `received` and `sent` that a group of links carried. It is read on demand, because
   * few callers need it. A server without links omits it.
   */
  readonly carriedBy?: ((links: LinkGroup) => Traffic) | undefined;
}

/** A subscription in an account. */
export interface InterestStats extends SubscriptionRecord {
  /**
   * The connection's account, which for a stream import differs from the account that owns the
   * subscription.
   */
  readonly account: string;
  /** 0 for a subscription from inside the server. */
  readonly connectionId: number;
}

/** The identity of the client that sent a request, as far as it is known. */
export interface RequesterDetails {
  readonly user: string;
  readonly permissions: PermissionOptions | null;
  /** The user and account names from the JWTs; "" without a JWT. */
  readonly userName: string;
  readonly accountName: string;
  /** Time until the credentials expire; 0 if they never do. */
  readonly secondsLeft: number;
}
