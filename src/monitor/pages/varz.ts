// Renders /varz: general server information. Features that Midge does not implement are shown as
// disabled.

import { millisPerSecond, nanosOfMillis, nanosPerMilli } from "../../base/time-units.ts";
import { authTimeoutMillis, loginTimeoutMillis } from "../../config/options/auth-timeout.ts";
import { maxConnectLineOf } from "../../config/options/connect-line.ts";
import type { LinkUrl, MeshOptions } from "../../config/options/link-options.ts";
import { type TlsOptions, tlsTimeoutMillis } from "../../config/options/tls-options.ts";
import { hostAndPort } from "../../formats/address.ts";
import { omitEmpty, sortedMap } from "../../formats/go-json.ts";
import { goTime, goUptime } from "../../formats/go-time.ts";
import { clusterOfLeafnode } from "../../links/route/cluster-name.ts";
import { type JetStreamStats, jetStreamBody } from "../../system/jetstream-stats.ts";
import { roundedPercent, type TrafficStats } from "../../system/server-stats.ts";
import { clientTraffic, countsByKind } from "../../system/statistics.ts";
import type { ServerView } from "../server-view.ts";
import { reportedJetStreamStats } from "./jsz.ts";

/** Number of HTTP requests for each endpoint, by path. */
export type RequestCounts = Readonly<Record<string, number>>;

export function varz(view: ServerView, requests: RequestCounts): object {
  const traffic = view.traffic();
  return {
    ...general(view),
    ...limits(view),
    ...running(view, traffic),
    ...configured(view, traffic, requests),
  };
}

function general(view: ServerView): object {
  const identity = view.identity();
  const { software } = view;
  const options = view.options();
  return {
    server_id: identity.id,
    server_name: identity.name,
    version: identity.version,
    proto: software.protocol,
    git_commit: omitEmpty(software.gitCommit),
    go: software.runtime,
    host: identity.host,
    port: view.clientPort(),
    auth_required: omitEmpty(view.isAuthRequired()),
    tls_required: omitEmpty(options.tls !== null && !options.allowsNonTls),
    tls_verify: omitEmpty(options.tls?.verifiesClients ?? false),
    tls_ocsp_peer_verify: checksOcsp(options.tls),
    connect_urls: omitEmpty(view.connectUrls()),
  };
}

function limits(view: ServerView): object {
  const options = view.options();
  return {
    max_connections: options.maxConnections || -1,
    max_subscriptions: omitEmpty(options.maxSubscriptions),
    ping_interval: nanosOfMillis(options.pingIntervalMillis),
    ping_max: options.pingMax,
    http_host: (options.http ?? options.https)?.host ?? options.client.host,
    http_port: options.https === null ? view.monitorPort() : 0,
    http_base_path: options.httpBasePath,
    https_port: options.https === null ? 0 : view.monitorPort(),
    auth_timeout: authTimeoutMillis(options) / millisPerSecond,
    max_control_line: options.maxControlLine,
    max_connect_line: maxConnectLineOf(options),
    allowed_algorithms: omitEmpty(options.allowedAlgorithms),
    max_payload: options.maxPayload,
    max_pending: options.maxPending,
    cluster: clusterJson(view),
    gateway: gatewayJson(view),
    leaf: leafnodesJson(view),
    mqtt: mqtt(view),
    websocket: websocket(view),
    jetstream: jetStreamBody(reportedJetStreamStats(view)),
    tls_timeout: tlsTimeoutMillis(options.tls) / millisPerSecond,
    write_deadline: nanosOfMillis(options.writeDeadlineMillis),
    write_timeout: options.writeTimeout === "default" ? undefined : options.writeTimeout,
  };
}

function mqtt(view: ServerView): object {
  const { mqtt: options } = view.options();
  return options === null
    ? {}
    : {
        host: options.host,
        port: view.mqtt().port,
        no_auth_user: omitEmpty(options.noAuthUser ?? ""),
        auth_timeout: omitEmpty(options.authTimeoutMillis / millisPerSecond),
        tls_map: omitEmpty(options.tls?.mapsUsers ?? false),
        tls_timeout: tlsTimeoutMillis(options.tls) / millisPerSecond,
        tls_pinned_certs: omitEmpty(options.tls?.pinnedKeys ?? []),
        js_domain: omitEmpty(options.domain ?? ""),
        ack_wait: omitEmpty(nanosOfMillis(options.ackWaitMillis)),
        max_ack_pending: omitEmpty(options.maxAckPending),
        tls_ocsp_peer_verify: checksOcsp(options.tls),
        tls_cert_not_after: expiry(view, "mqtt"),
      };
}

function websocket(view: ServerView): object {
  const { websocket: options } = view.options();
  return options === null
    ? {}
    : {
        host: options.host,
        port: view.websocketPort(),
        advertise: omitEmpty(options.advertise ?? ""),
        no_auth_user: omitEmpty(options.noAuthUser ?? ""),
        jwt_cookie: omitEmpty(options.jwtCookie ?? ""),
        handshake_timeout: omitEmpty(nanosOfMillis(options.handshakeTimeoutMillis)),
        auth_timeout: omitEmpty(options.authTimeoutMillis / millisPerSecond),
        no_tls: omitEmpty(options.noTls),
        tls_map: omitEmpty(options.tls?.mapsUsers ?? false),
        tls_pinned_certs: omitEmpty(options.tls?.pinnedKeys ?? []),
        same_origin: omitEmpty(options.sameOrigin),
        allowed_origins: omitEmpty(options.allowedOrigins),
        compression: omitEmpty(options.compression),
        tls_ocsp_peer_verify: checksOcsp(options.tls),
        tls_cert_not_after: expiry(view, "websockets"),
      };
}

function running(view: ServerView, traffic: TrafficStats): object {
  const now = view.nowNanos();
  const process = view.process();
  const { received, sent } = traffic;
  const clients = clientTraffic(traffic);
  const routes = view.routes();
  return {
    start: goTime(view.startNanos),
    now: goTime(now),
    uptime: goUptime(now - view.startNanos),
    mem: process.residentBytes,
    cores: process.cores,
    gomaxprocs: process.cores,
    cpu: roundedPercent(process.cpuPercent),
    connections: traffic.connections,
    total_connections: traffic.totalConnections,
    routes: routes.length,
    remotes: new Set(routes.map(({ serverId }) => serverId)).size,
    leafnodes: view.leafnodeCount(),
    in_msgs: received.messages,
    in_bytes: received.bytes,
    in_client_msgs: clients.received.messages,
    in_client_bytes: clients.received.bytes,
    out_msgs: sent.messages,
    out_bytes: sent.bytes,
    out_client_msgs: clients.sent.messages,
    out_client_bytes: clients.sent.bytes,
    slow_consumers: traffic.slowConsumers,
    stale_connections: traffic.staleConnections,
    stalled_clients: traffic.stalledClients,
    subscriptions: traffic.subscriptions,
  };
}

function configured(view: ServerView, traffic: TrafficStats, requests: RequestCounts): object {
  const identity = view.identity();
  const { slowConsumers, staleConnections, ofLinks, pinnedFailures = 0 } = traffic;
  const { trustedProxies } = view.options();
  return {
    http_req_stats: sortedMap(requests),
    config_load_time: goTime(view.configLoadNanos()),
    config_digest: view.options().configDigest,
    tags: omitEmpty(identity.tags),
    metadata: omitEmpty(sortedMap(identity.metadata)),
    feature_flags: omitEmpty(sortedMap(identity.featureFlags)),
    system_account: omitEmpty(view.systemAccount() ?? ""),
    pinned_account_fails: omitEmpty(pinnedFailures),
    ocsp_peer_cache: ocspCacheJson(view),
    slow_consumer_stats: countsByKind(slowConsumers, ofLinks?.slow),
    stale_connection_stats: countsByKind(staleConnections, ofLinks?.stale),
    disk_io_wait_stats: diskWaits(view.jetStreamStats()),
    proxies:
      trustedProxies.length === 0 ? undefined : { trusted: trustedProxies.map((key) => ({ key })) },
    tls_cert_not_after: expiry(view, "clients"),
  };
}

/** The expiry time of the listener's first certificate. */
function expiry(view: ServerView, listener: "clients" | "websockets" | "mqtt"): string | undefined {
  const millis = view.certificateExpiryMillis(listener);
  return millis === null ? undefined : goTime(BigInt(millis) * BigInt(nanosPerMilli));
}

function checksOcsp(tls: TlsOptions | null): true | undefined {
  return tls?.ocspPeer ? true : undefined;
}

function ocspCacheJson(view: ServerView): object | undefined {
  const stats = view.ocspCacheStats();
  if (stats === null) {
    return undefined;
  }
  return {
    cache_type: "local",
    cache_hits: omitEmpty(stats.hits),
    cache_misses: omitEmpty(stats.misses),
    cached_responses: omitEmpty(stats.revoked + stats.good + stats.unknown),
    cached_revoked_responses: omitEmpty(stats.revoked),
    cached_good_responses: omitEmpty(stats.good),
    cached_unknown_responses: omitEmpty(stats.unknown),
  };
}

function diskWaits(stats: JetStreamStats | null): object {
  const waits = stats?.diskWaits;
  return {
    waiters: waits?.waiters ?? 0,
    waits: waits?.waits ?? 0,
    wait_time: nanosOfMillis(waits?.waitMillis ?? 0),
    max_wait_time: nanosOfMillis(waits?.maxWaitMillis ?? 0),
  };
}

/** This block and those for gateways and leaf nodes contain no secrets. */
function clusterJson(view: ServerView): object {
  const { cluster } = view.options();
  const name = omitEmpty(view.identity().cluster);
  if (cluster === null) {
    // A standalone leaf node uses its server name as its cluster name, but does not show it here.
    return { name: clusterOfLeafnode(view.options(), "") === null ? name : undefined };
  }
  return {
    name,
    addr: cluster.listen?.host,
    cluster_port: omitEmpty(view.clusterPort()),
    auth_timeout: seconds(loginTimeoutMillis(cluster.authTimeoutMillis, cluster.tls)),
    urls: omitEmpty(cluster.routes.map(hostAndPort)),
    ...tlsJson(cluster.tls, cluster.tls !== null),
    pool_size: omitEmpty(cluster.poolSize),
    ...writeLimitsJson(cluster),
  };
}

function gatewayJson(view: ServerView): object {
  const { gateway } = view.options();
  const status = view.gateways();
  return gateway === null
    ? {}
    : {
        name: gateway.name,
        host: gateway.listen?.host,
        port: omitEmpty(status?.port ?? gateway.listen?.port ?? 0),
        auth_timeout: seconds(loginTimeoutMillis(gateway.authTimeoutMillis, gateway.tls)),
        ...tlsJson(gateway.tls, gateway.tls !== null),
        advertise: omitEmpty(gateway.advertise ?? ""),
        connect_retries: omitEmpty(gateway.connectRetries),
        gateways: omitEmpty(
          gateway.gateways.map((remote) => {
            const urls = status?.urlsOf(remote.name) ?? [];
            return { ...remoteJson(remote), ...(urls.length > 0 && { urls }) };
          }),
        ),
        reject_unknown: omitEmpty(gateway.rejectsUnknown),
        ...writeLimitsJson(gateway),
      };
}

function leafnodesJson(view: ServerView): object {
  const { leafnodes } = view.options();
  if (leafnodes === null) {
    return {};
  }
  const { listen, tls, remotes } = leafnodes;
  const listener =
    listen === null
      ? {}
      : {
          host: listen.host,
          port: omitEmpty(view.leafnodePort()),
          auth_timeout: seconds(loginTimeoutMillis(leafnodes.authTimeoutMillis, tls)),
          ...tlsJson(tls, tls?.verifiesClients ?? false),
          tls_ocsp_peer_verify: checksOcsp(tls),
        };
  const reportedRemotes = remotes.map(({ account, denyExports, denyImports, ...remote }) => ({
    local_account: account ?? "$G",
    ...remoteJson(remote),
    deny:
      denyExports.length + denyImports.length === 0
        ? undefined
        : { exports: omitEmpty(denyExports), imports: omitEmpty(denyImports) },
    tls_ocsp_peer_verify: checksOcsp(remote.tls),
  }));
  return { ...listener, remotes: omitEmpty(reportedRemotes), ...writeLimitsJson(leafnodes) };
}

function remoteJson(remote: {
  readonly name?: string;
  readonly urls: readonly LinkUrl[];
  readonly tls: TlsOptions | null;
}): object {
  const { name, urls, tls } = remote;
  return {
    name,
    tls_timeout: tls === null ? undefined : seconds(tlsTimeoutMillis(tls)),
    urls: omitEmpty(urls.map(hostAndPort)),
  };
}

function tlsJson(tls: TlsOptions | null, isVerified: boolean): object {
  return {
    tls_timeout: seconds(tlsTimeoutMillis(tls)),
    tls_required: omitEmpty(tls !== null),
    tls_verify: omitEmpty(isVerified),
  };
}

function writeLimitsJson({
  writeDeadlineMillis,
  writeTimeout,
}: Pick<MeshOptions, "writeDeadlineMillis" | "writeTimeout">): object {
  return {
    write_deadline: omitEmpty(nanosOfMillis(writeDeadlineMillis)),
    write_timeout: writeTimeout === "default" ? undefined : writeTimeout,
  };
}

function seconds(millis: number): number {
  return millis / millisPerSecond;
}
