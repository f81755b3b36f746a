// Applies the cluster flags of the command line on top of the configuration file's cluster block.

import { ConfigError } from "./config-error.ts";
import {
  type ClusterOptions,
  defaultClusterOptions,
  defaultRoutePort,
} from "./options/cluster-options.ts";
import type { LinkLogin, LinkUrl } from "./options/link-options.ts";
import { parseLinkUrl } from "./options/link-url.ts";
import type { ListenOptions } from "./options/listen-options.ts";
import { defaultOptions } from "./options/options.ts";

export interface ClusterFlags {
  /** --cluster or --cluster_listen: a URL. An empty value disables the cluster configured in the file. */
  readonly clusterListen?: string;
  /** Comma-separated URLs. An empty value removes the routes configured in the file. */
  readonly routes?: string;
  readonly clusterAdvertise?: string;
  readonly noAdvertise?: boolean;
  readonly connectRetries?: number;
}

/** Returns null if there is no cluster port, in which case routes are neither accepted nor dialled. */
export function clusterOf(
  fromFile: ClusterOptions | null,
  flags: ClusterFlags,
): ClusterOptions | null {
  const { clusterListen, routes, clusterAdvertise, noAdvertise, connectRetries } = flags;
  const before = fromFile ?? defaultClusterOptions;
  const cluster: ClusterOptions = {
    ...before,
    ...(clusterListen === undefined ? {} : addressOf(clusterListen)),
    routes: routes === undefined ? before.routes : routesOf(routes),
    advertise: clusterAdvertise === undefined ? before.advertise : clusterAdvertise || null,
    noAdvertise: noAdvertise ?? before.noAdvertise,
    connectRetries: connectRetries ?? before.connectRetries,
  };
  if (cluster.listen !== null) {
    return cluster;
  }
  if (routes) {
    throw new ConfigError("solicited routes require cluster capabilities, e.g. --cluster");
  }
  return null;
}

/** The URL replaces the file's route credentials, even if it has none. */
function addressOf(text: string): {
  readonly listen: ListenOptions | null;
  readonly login: LinkLogin | null;
} {
  if (text === "") {
    return { listen: null, login: null };
  }
  const takesAnyPort = text.endsWith(":-1");
  const url = urlOf("cluster", takesAnyPort ? text.slice(0, -":-1".length) : text);
  if (url.user !== "" && url.password === "") {
    throw new ConfigError("expected cluster password to be set");
  }
  const host = url.host || defaultOptions.client.host;
  const port = takesAnyPort ? 0 : url.port;
  return {
    listen: port === 0 && !takesAnyPort ? null : { host, port },
    login: url.user === "" ? null : { user: url.user, password: url.password },
  };
}

function routesOf(text: string): readonly LinkUrl[] {
  return text === "" ? [] : text.split(",").map((route) => urlOf("routes", route));
}

/** The error message omits the text, which may contain a password. */
function urlOf(flag: string, text: string): LinkUrl {
  const url = parseLinkUrl(text, defaultRoutePort);
  if (url === null || (flag === "routes" && url.host === "")) {
    throw new ConfigError(`flag "-${flag}" takes a URL like nats://user:password@host:port`);
  }
  return url;
}
