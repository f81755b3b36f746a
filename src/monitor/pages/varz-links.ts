// Renders the cluster, gateway and leaf node configuration in /varz, without secrets.

import { millisPerSecond, nanosPerMilli } from "../../base/time-units.ts";
import { loginTimeoutMillis } from "../../config/options/auth-timeout.ts";
import type { LinkUrl, MeshOptions } from "../../config/options/link-options.ts";
import { type TlsOptions, tlsTimeoutMillis } from "../../config/options/tls-options.ts";
import { hostAndPort } from "../../formats/address.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import type { ServerView } from "../server-view.ts";

export function clusterJson(view: ServerView): object {
  const { cluster } = view.options();
  const name = omitEmpty(view.identity().cluster);
  if (cluster === null) {
    return { name };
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

export function gatewayJson(view: ServerView): object {
  const { gateway } = view.options();
  const running = view.gateways();
  return gateway === null
    ? {}
    : {
        name: gateway.name,
        host: gateway.listen?.host,
        port: omitEmpty(running?.port ?? gateway.listen?.port ?? 0),
        auth_timeout: seconds(loginTimeoutMillis(gateway.authTimeoutMillis, gateway.tls)),
        ...tlsJson(gateway.tls, gateway.tls !== null),
        advertise: omitEmpty(gateway.advertise ?? ""),
        connect_retries: omitEmpty(gateway.connectRetries),
        gateways: omitEmpty(
          gateway.gateways.map((remote) => {
            const urls = running?.urlsOf(remote.name) ?? [];
            return { ...remoteJson(remote), ...(urls.length > 0 && { urls }) };
          }),
        ),
        reject_unknown: omitEmpty(gateway.rejectsUnknown),
        ...writeLimitsJson(gateway),
      };
}

export function leafnodesJson(view: ServerView): object {
  const { leafnodes } = view.options();
  if (leafnodes === null) {
    return {};
  }
  const { listen, tls, authTimeoutMillis, remotes } = leafnodes;
  const listener =
    listen === null
      ? {}
      : {
          host: listen.host,
          port: omitEmpty(view.leafnodePort()),
          auth_timeout: seconds(loginTimeoutMillis(authTimeoutMillis, tls)),
          ...tlsJson(tls, tls?.verifiesClients ?? false),
        };
  const reportedRemotes = remotes.map(({ account, denyExports, denyImports, ...remote }) => ({
    local_account: account ?? "$G",
    ...remoteJson(remote),
    deny:
      denyExports.length + denyImports.length === 0
        ? undefined
        : { exports: omitEmpty(denyExports), imports: omitEmpty(denyImports) },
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
    write_deadline: omitEmpty(writeDeadlineMillis * nanosPerMilli),
    write_timeout: writeTimeout === "default" ? undefined : writeTimeout,
  };
}

function seconds(millis: number): number {
  return millis / millisPerSecond;
}
