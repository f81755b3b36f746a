// Defines the command-line flags and applies them on top of the options from the file. Arguments are parsed in cli/arguments.ts.

import { trimEnd } from "../base/trim.ts";
import { parseSyslogAddress, syslogForm } from "../formats/syslog-address.ts";
import { ConfigError } from "./config-error.ts";
import {
  type ClusterOptions,
  defaultClusterOptions,
  defaultRoutePort,
} from "./options/cluster-options.ts";
import type { LinkLogin, LinkUrl } from "./options/link-options.ts";
import { parseLinkUrl } from "./options/link-url.ts";
import type { ListenOptions } from "./options/listen-options.ts";
import { defaultOptions, type LogOptions, type Options } from "./options/options.ts";
import { defaultTlsOptions, type TlsOptions } from "./options/tls-options.ts";
import { noProfiler } from "./sections/limits.ts";

/** Only what was given on the command line is present. Combined flags (-DV, -VV, -DVV) are given as their parts. */
export interface Flags extends ClusterFlags {
  readonly config?: string;
  /** -a, --addr, --net */
  readonly host?: string;
  /** -p, --port; -1 is any free port, 0 the default. */
  readonly port?: number;
  readonly serverName?: string;
  readonly clientAdvertise?: string;
  /** -m, --http_port; -1 is any free port, 0 none. */
  readonly httpPort?: number;
  /** -ms, --https_port; -1 is any free port, 0 none. */
  readonly httpsPort?: number;
  readonly user?: string;
  readonly password?: string;
  /** --auth */
  readonly token?: string;
  readonly debug?: boolean;
  readonly trace?: boolean;
  readonly traceVerbose?: boolean;
  readonly logTime?: boolean;
  readonly logTimeUtc?: boolean;
  readonly logFile?: string;
  /** text or json */
  readonly logFormat?: string;
  /** -s, --syslog */
  readonly syslog?: boolean;
  /** -r, --remote_syslog */
  readonly remoteSyslog?: string;
  readonly logSizeLimit?: number;
  readonly maxTracedMessageLength?: number;
  readonly pidFile?: string;
  readonly portsFileDir?: string;
  /** --cluster_name */
  readonly clusterName?: string;
  /** False disables TLS, overriding both the file and the four flags below. */
  readonly tls?: boolean;
  readonly tlsVerify?: boolean | "optional";
  /** --tlscert, --tlskey and --tlscacert: files. */
  readonly tlsCertificate?: string;
  readonly tlsKey?: string;
  readonly tlsAuthority?: string;
  /** -js, --jetstream. False does not disable JetStream if the file enables it. */
  readonly jetStream?: boolean;
  /** -sd, --store_dir */
  readonly storeDir?: string;
  /** --default_store_dir: applies only if neither -sd nor the file sets a store directory. */
  readonly defaultStoreDir?: string;
  /** --profile: the port of nats-server's Go profiler. It has no effect. */
  readonly profilePort?: number;
}

/** Defines one command-line flag. A flag that sets no field is handled by the CLI itself. */
export interface FlagDefinition {
  readonly names: readonly string[];
  readonly kind: "string" | "integer" | "port" | "boolean";
  /** A word that a boolean flag accepts besides true and false. */
  readonly word?: string;
  /** The fields of Flags that the value sets. */
  readonly fields: readonly (keyof Flags)[];
}

interface ClusterFlags {
  /** --cluster or --cluster_listen: a URL. An empty value disables the cluster configured in the file. */
  readonly clusterListen?: string;
  /** Comma-separated URLs. An empty value removes the routes configured in the file. */
  readonly routes?: string;
  readonly clusterAdvertise?: string;
  readonly noAdvertise?: boolean;
  readonly connectRetries?: number;
}

export const flagDefinitions: readonly FlagDefinition[] = [
  option("string", ["a", "addr", "net"], "host"),
  option("port", ["p", "port"], "port"),
  option("string", ["n", "name", "server_name"], "serverName"),
  option("string", ["P", "pid"], "pidFile"),
  option("port", ["m", "http_port"], "httpPort"),
  option("port", ["ms", "https_port"], "httpsPort"),
  option("string", ["c", "config"], "config"),
  option("string", ["client_advertise"], "clientAdvertise"),
  option("string", ["ports_file_dir"], "portsFileDir"),
  option("string", ["l", "log"], "logFile"),
  option("string", ["log_format"], "logFormat"),
  option("boolean", ["s", "syslog"], "syslog"),
  option("string", ["r", "remote_syslog"], "remoteSyslog"),
  option("boolean", ["T", "logtime"], "logTime"),
  option("boolean", ["logtime_utc"], "logTimeUtc"),
  option("boolean", ["D", "debug"], "debug"),
  option("boolean", ["V", "trace"], "trace"),
  option("boolean", ["VV"], "trace", "traceVerbose"),
  option("boolean", ["DV"], "debug", "trace"),
  option("boolean", ["DVV"], "debug", "trace", "traceVerbose"),
  option("integer", ["log_size_limit"], "logSizeLimit"),
  option("integer", ["max_traced_msg_len"], "maxTracedMessageLength"),
  option("string", ["user"], "user"),
  option("string", ["pass"], "password"),
  option("string", ["auth"], "token"),
  option("string", ["cluster_name"], "clusterName"),
  option("string", ["cluster", "cluster_listen"], "clusterListen"),
  option("string", ["routes"], "routes"),
  option("string", ["cluster_advertise"], "clusterAdvertise"),
  option("boolean", ["no_advertise"], "noAdvertise"),
  option("integer", ["connect_retries"], "connectRetries"),
  option("boolean", ["tls"], "tls"),
  { ...option("boolean", ["tlsverify"], "tlsVerify"), word: "optional" },
  option("string", ["tlscert"], "tlsCertificate"),
  option("string", ["tlskey"], "tlsKey"),
  option("string", ["tlscacert"], "tlsAuthority"),
  option("boolean", ["js", "jetstream"], "jetStream"),
  option("string", ["sd", "store_dir"], "storeDir"),
  option("string", ["default_store_dir"], "defaultStoreDir"),
  option("integer", ["profile"], "profilePort"),
  option("boolean", ["t"]),
  option("string", ["test_reload"]),
  option("string", ["sl", "signal"]),
  option("boolean", ["h", "help"]),
  option("boolean", ["v", "version"]),
  option("boolean", ["help_tls"]),
];

/** Overrides the file's options with the flags. Throws ConfigError for an invalid flag. */
export function applyFlags(options: Options, flags: Flags): Options {
  const client = clientListen(options, flags);
  return {
    ...options,
    client,
    clientAdvertise: given(flags.clientAdvertise, options.clientAdvertise),
    clusterName: given(flags.clusterName, options.clusterName) ?? (options.gateway?.name || null),
    cluster: clusterOf(options.cluster, flags),
    serverName: given(flags.serverName, options.serverName),
    http: pagesListen(options, options.http, flags.httpPort, client.host),
    https: pagesListen(options, options.https, flags.httpsPort, client.host),
    tls: tlsOf(options.tls, flags),
    pidFile: given(flags.pidFile, options.pidFile),
    portsFileDir: given(flags.portsFileDir, options.portsFileDir),
    authorization: {
      ...options.authorization,
      user: given(flags.user, options.authorization.user),
      password: given(flags.password, options.authorization.password),
      token: given(flags.token, options.authorization.token),
    },
    log: logOf(options.log, flags),
    jetStream: {
      ...options.jetStream,
      isEnabled: flags.jetStream || options.jetStream.isEnabled,
      storeDir: flags.storeDir || options.jetStream.storeDir || flags.defaultStoreDir || null,
    },
  };
}

/** Returns log lines about flags that may not do what the operator expects. `fromFile` is the options before `applyFlags`. */
export function notesOnFlags(fromFile: Options, { storeDir, profilePort }: Flags): string[] {
  const notes: string[] = [];
  const configured = fromFile.jetStream.storeDir;
  if (storeDir && configured && trimEnd(storeDir, "/") !== trimEnd(configured, "/")) {
    notes.push(
      `flag -sd ${JSON.stringify(storeDir)} overrides store_dir ${JSON.stringify(configured)} of the configuration file: streams stored there are not loaded`,
    );
  }
  if (profilePort) {
    notes.push(`flag -profile has no effect: ${noProfiler}`);
  }
  return notes;
}

function logOf(fromFile: LogOptions, flags: Flags): LogOptions {
  const { logFormat: format = fromFile.format, remoteSyslog } = flags;
  if (format !== "text" && format !== "json") {
    throw new ConfigError(`flag "-log_format" takes text or json, got ${JSON.stringify(format)}`);
  }
  if (remoteSyslog && parseSyslogAddress(remoteSyslog) === null) {
    throw new ConfigError(`flag "-remote_syslog" takes ${syslogForm}`);
  }
  return {
    ...fromFile,
    format,
    isDebug: flags.debug ?? fromFile.isDebug,
    isTrace: flags.trace ?? fromFile.isTrace,
    isTraceVerbose: flags.traceVerbose ?? fromFile.isTraceVerbose,
    logTime: flags.logTime ?? fromFile.logTime,
    logTimeUtc: flags.logTimeUtc ?? fromFile.logTimeUtc,
    file: given(flags.logFile, fromFile.file),
    syslog: flags.syslog ?? fromFile.syslog,
    remoteSyslog: given(remoteSyslog, fromFile.remoteSyslog),
    sizeLimit: flags.logSizeLimit ?? fromFile.sizeLimit,
    maxTracedMessageLength: flags.maxTracedMessageLength ?? fromFile.maxTracedMessageLength,
  };
}

/** TLS flags replace the certificates and verification, and reset ciphers, curves and minimum version. The rest is kept. */
function tlsOf(fromFile: TlsOptions | null, flags: Flags): TlsOptions | null {
  const { tls, tlsVerify, tlsCertificate, tlsKey, tlsAuthority } = flags;
  const isGiven = [tls, tlsVerify, tlsCertificate, tlsKey, tlsAuthority].some(
    (flag) => flag !== undefined,
  );
  if (tls === false) {
    return null;
  }
  if (!isGiven) {
    return fromFile;
  }
  if (!tlsCertificate) {
    throw new ConfigError("TLS Server certificate must be present and valid");
  }
  if (!tlsKey) {
    throw new ConfigError("TLS Server private key must be present and valid");
  }
  const { ciphers, curves, minVersion, location } = defaultTlsOptions;
  return {
    ...(fromFile ?? defaultTlsOptions),
    ciphers,
    curves,
    minVersion,
    location,
    certificates: [{ certificate: tlsCertificate, key: tlsKey }],
    authorityFile: tlsAuthority || null,
    verifiesClients: tlsVerify === true,
    verifiesIfGiven: tlsVerify === "optional",
  };
}

/** Returns the flag's value if given, and otherwise the file's. An empty flag value clears the file's setting. */
function given(flag: string | undefined, fromFile: string | null): string | null {
  if (flag === undefined) {
    return fromFile;
  }
  return flag === "" ? null : flag;
}

function clientListen(options: Options, flags: Flags): ListenOptions {
  return {
    host: flags.host === undefined ? options.client.host : flags.host || defaultOptions.client.host,
    port: flags.port === undefined ? options.client.port : clientPort(flags.port),
  };
}

/** Converts a port from a file or flag: 0 means the default port, and -1 means any free port, which Options stores as 0. */
export function clientPort(port: number): number {
  if (port === 0) {
    return defaultOptions.client.port;
  }
  return port === -1 ? 0 : port;
}

function pagesListen(
  { httpFollowsClientHost }: Options,
  listen: ListenOptions | null,
  port: number | undefined,
  clientHost: string,
): ListenOptions | null {
  const host = httpFollowsClientHost || listen === null ? clientHost : listen.host;
  if (port === undefined) {
    return listen === null ? null : { host, port: listen.port };
  }
  return port === 0 ? null : { host, port: port === -1 ? 0 : port };
}

function option(
  kind: FlagDefinition["kind"],
  names: readonly string[],
  ...fields: FlagDefinition["fields"][number][]
): FlagDefinition {
  return { names, kind, fields };
}

/**
 * Applies the cluster flags of the command line on top of the configuration file's cluster block. Returns null if there is no
 * cluster port, in which case routes are neither accepted nor dialled.
 */
function clusterOf(fromFile: ClusterOptions | null, flags: ClusterFlags): ClusterOptions | null {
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
