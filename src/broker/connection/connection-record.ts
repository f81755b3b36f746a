// Defines the records that describe open and closed connections in monitoring and events. They
// contain no secrets.

import type { Identity } from "../../auth/identity.ts";
import type { TlsSession } from "../../ports/tls-session.ts";
import type { SlotCounters } from "../../wasm/fabric.ts";
import type { SubscriptionDetail } from "../../wasm/fabric-handles.ts";
import type { ThrottleStatus } from "../rate/throttle.ts";
import type { Connection } from "./connection.ts";

export interface MessageCount {
  readonly messages: number;
  readonly bytes: number;
}

/** `received` and `sent` are from the server's point of view. */
export interface ConnectionRecord extends ClientDetails {
  readonly id: number;
  /** Omitted for clients. */
  readonly kind?: "Leafnode";
  readonly type: "nats" | "websocket" | "mqtt";
  /** "" and 0 for a connection inside the process. */
  readonly address: string;
  readonly port: number;
  readonly startMicros: number;
  readonly lastActivityMicros: number;
  /** 0 until it has been measured. */
  readonly rttNanos: number;
  readonly pendingBytes: number;
  readonly received: MessageCount;
  readonly sent: MessageCount;
  readonly stalls: number;
  /** Set if the connection has or had a rate limit. */
  readonly throttling?: ThrottleStatus | undefined;
  readonly subscriptions: number;
  /** The MQTT client ID; "" for other protocols. */
  readonly mqttClient: string;
  /** Null for plaintext connections. */
  readonly tls: (TlsSession & { readonly isHandshakeFirst: boolean }) | null;
}

export interface SubscriptionRecord {
  readonly subject: string;
  /** "" for a plain subscription. */
  readonly queue: string;
  readonly sid: string;
  readonly delivered: number;
  /** The auto-unsubscribe limit; 0 means none. */
  readonly max: number;
}

export interface ClosedConnectionRecord extends ConnectionRecord {
  readonly stopMicros: number;
  readonly reason: string;
  /** The subscriptions that the connection had when it closed. */
  readonly subscriptionList: readonly SubscriptionRecord[];
}

/** Builds the final record of a connection, including its subscriptions. */
export function closedRecordOf(
  record: ConnectionRecord,
  subscriptions: readonly SubscriptionDetail[],
  stopMicros: number,
  reason: string,
): ClosedConnectionRecord {
  const subscriptionList = subscriptions
    .filter((subscription) => !subscription.isShadow)
    .map(({ subject, queue, sid, delivered, max }) => ({ subject, queue, sid, delivered, max }));
  return { ...record, stopMicros, reason, subscriptionList };
}

/** Details from the JWTs of a client and its account. */
export interface JwtDetails {
  readonly accountName: string;
  /** The key that signed the user. */
  readonly issuer: string;
  readonly tags: readonly string[];
}

/** The issuer is left empty for users authorized by an auth callout. */
export function jwtDetailsOf(identity: Identity | null): JwtDetails | undefined {
  const token = identity?.token ?? null;
  return token === null
    ? undefined
    : {
        accountName: token.accountName,
        issuer: token.isByCallout ? "" : token.user.issuer,
        tags: token.user.tags,
      };
}

/** The client details known to a session. */
export interface ClientDetails {
  readonly name: string;
  readonly language: string;
  readonly version: string;
  /** The user name or public nkey that the client sent; "[REDACTED]" for a token, "" for none. */
  readonly user: string;
  readonly account: string;
  /** Set only for clients authenticated by JWT. */
  readonly token?: JwtDetails | undefined;
  /** The key of the trusted proxy that the connection came through, or "". */
  readonly proxy?: string | undefined;
}

export function wallMicros(wallMillis: number): number {
  return Math.round(wallMillis * 1000);
}

export function wallNanos(wallMillis: number): bigint {
  return BigInt(wallMicros(wallMillis)) * 1000n;
}

export function recordOf(
  connection: Connection,
  client: ClientDetails,
  counters: SlotCounters,
): ConnectionRecord {
  const isInternal = connection.kind === "in-process" && !connection.origin?.httpGateway;
  return {
    id: connection.cid,
    type: connection.kind === "websocket" ? "websocket" : "nats",
    address: isInternal ? "" : connection.host,
    port: isInternal ? 0 : connection.port,
    startMicros: wallMicros(connection.startWallMillis),
    lastActivityMicros: wallMicros(connection.lastActivityWallMillis),
    rttNanos: Math.max(0, Math.round(connection.roundTripMillis * 1_000_000)),
    pendingBytes: counters.pendingBytes,
    received: { messages: counters.inMessages, bytes: counters.inBytes },
    sent: { messages: counters.outMessages, bytes: counters.outBytes },
    stalls: connection.stalls,
    throttling: connection.limited?.throttle.status,
    subscriptions: counters.subscriptions,
    name: client.name,
    language: client.language,
    token: client.token,
    proxy: client.proxy,
    version: client.version,
    user: client.user,
    account: client.account,
    mqttClient: "",
    tls: connection.tls && { ...connection.tls, isHandshakeFirst: connection.isTlsFirst },
  };
}
