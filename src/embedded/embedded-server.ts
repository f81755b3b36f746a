// Runs a complete server inside a Bun program. Servers are independent of each other, and a program
// may run several.

import type {
  CreateServerOptions,
  EmbeddedServer,
  JetStreamSettings,
  TlsFiles,
} from "../../types/index.d.ts";
import { atOnce, type Gradual } from "../base/gradual.ts";
import { nearestWord } from "../base/nearest-word.ts";
import { ServerError } from "../base/server-error.ts";
import { ConfigError } from "../config/config-error.ts";
import { applyFlags, type Flags } from "../config/flags.ts";
import {
  type ConfigPorts,
  type LoadedOptions,
  loadOptionsFromBoth,
  loadOptionsFromFile,
  loadOptionsFromText,
} from "../config/load.ts";
import type { ClientListenerOptions, ListenOptions } from "../config/options/listen-options.ts";
import { defaultOptions, type Options } from "../config/options/options.ts";
import { parseDuration } from "../config/syntax/quantity.ts";
import { validateOptions } from "../config/validate.ts";
import type { AccountDefinitions } from "../definitions/definition.ts";
import { addressOf, hostAndPort } from "../formats/address.ts";
import { BunHost } from "../host/bun-host.ts";
import { replacingEarlier } from "../host/hot-reload.ts";
import { preloadUnlessCompiled } from "../host/libraries.ts";
import { SilentLog } from "../host/logging/silent-log.ts";
import { connectInProcess } from "../host/network/in-process-connection.ts";
import type { Host } from "../ports/host.ts";
import { mayBeClustered } from "../server/jetstream-settings.ts";
import { loadDefinitionsReader, loadRequestCode } from "../server/on-demand.ts";
import { Server } from "../server/server.ts";
import { storeLocationOf } from "../server/store-location.ts";
import { temporaryStore } from "./temporary-store.ts";

export interface StartedServer {
  readonly embedded: EmbeddedServer;
  readonly server: Server;
}

/** Changes the options whenever they have been read. */
type Adjustment = (options: Options) => Options;

/**
 * Starts a server. Throws ServerError if it cannot start, for example because a port is in use or
 * the configuration is invalid.
 */
export function createServer(wanted: CreateServerOptions = {}): Promise<EmbeddedServer> {
  return replacingEarlier(async () => (await startDefined(wanted, (options) => options)).embedded);
}

/** Like `startEmbedded`, but also waits for the definitions. */
export async function startDefined(
  wanted: CreateServerOptions,
  adjust: Adjustment,
): Promise<StartedServer> {
  const { embedded, server } = await startEmbedded(wanted, adjust);
  try {
    await whenDefined(server);
  } catch (failure) {
    await embedded.stop();
    throw failure;
  }
  return { embedded, server };
}

/** A member of a cluster keeps trying to create its definitions for this long. */
const maxDefineMillis = 30_000;

/** Resolves when everything that the server's definitions list exists. Rejects with ServerError. */
export async function whenDefined({ definitions, host }: Server): Promise<void> {
  if (definitions === null) {
    return;
  }
  const late = Promise.withResolvers<boolean>();
  using _timer = host.timers.after(maxDefineMillis, () => late.resolve(true));
  const isLate = await Promise.race([definitions.whenDone, late.promise]);
  const errors = [...definitions.errors, ...definitions.delays.map(({ problem }) => problem)];
  if (isLate || errors.length > 0) {
    throw new ServerError(
      "definitions",
      errors.join("\n") || "cannot create the definitions in time",
    );
  }
}

function definitionsOf(
  { definitions }: CreateServerOptions,
  host: Host,
): AccountDefinitions | null {
  if (!definitions) {
    return null;
  }
  const reader = loadDefinitionsReader();
  return typeof definitions === "string"
    ? reader.readDefinitionsFile(definitions, portsOf(host))
    : reader.readDefinitionsObject(definitions, portsOf(host));
}

function portsOf({ disk, process, crypto }: Host): ConfigPorts {
  return { disk, environment: (name) => process.environment(name), crypto };
}

export async function startEmbedded(
  wanted: CreateServerOptions,
  adjust: Adjustment,
): Promise<StartedServer> {
  const host = new BunHost("midge");
  const store = temporaryStore(host);
  const read = (): Gradual<Options> =>
    readOptions(wanted, host, (given) => withStore(adjust(given), store.path));
  const options = atOnce(read());
  // The log still writes to stderr here, so the warnings also reach the author of a program with a
  // silent server.
  for (const warning of warningsAbout(wanted, options, host)) {
    host.log.warn(warning);
  }
  const isLogged = wanted.log === undefined ? options.log.file !== null : wanted.log === "stderr";
  const log = isLogged ? host.log : new SilentLog();
  preloadUnlessCompiled(loadRequestCode);
  const server = new Server(options, withLog(host, log), read, definitionsOf(wanted, host));
  const cleanUp = (): void => {
    log.configure(defaultOptions.log);
    store[Symbol.dispose]();
  };
  log.configure(options.log);
  const stopped = server.whenStopped.then(cleanUp);
  const stop = (): Promise<void> => server.stop().then(() => stopped);
  try {
    await server.start();
  } catch (failure) {
    cleanUp();
    throw failure;
  }
  const address = { host: options.client.host, port: server.clientPort };
  const embedded: EmbeddedServer = {
    ...address,
    url: `${server.tls.info.tlsRequired ? "tls" : "nats"}://${hostAndPort(address)}`,
    monitorUrl: monitorUrlOf(options, server.monitorPort),
    websocketUrl: listenerUrl("ws", options.websocket, server.websocketPort),
    mqttUrl: listenerUrl("mqtt", options.mqtt, server.mqtt.port),
    httpGatewayUrl: server.httpGateway.url,
    id: server.id,
    name: server.name,
    connect: () => connectInProcess(host.timers, (socket) => server.accept(socket)),
    reload: () => server.reloads.now(),
    reloadGradually: () => server.reloads.add(),
    stop,
    [Symbol.asyncDispose]: stop,
  };
  return { embedded, server };
}

/** A server that replicates cannot keep everything in memory. */
function withStore(options: Options, temporaryPath: string): Options {
  const { jetStream } = options;
  const storeDir = jetStream.storeDir ?? temporaryPath;
  return jetStream.isInMemory && mayBeClustered(options)
    ? { ...options, jetStream: { ...jetStream, isInMemory: false, storeDir } }
    : options;
}

function monitorUrlOf({ http, https }: Options, port: number): string | null {
  const listen = http ?? https;
  return listen && `${https === null ? "http" : "https"}://${addressOf(listen.host, port)}`;
}

function listenerUrl(
  scheme: string,
  listener: ClientListenerOptions | null,
  port: number,
): string | null {
  return (
    listener && `${scheme}${listener.tls === null ? "" : "s"}://${addressOf(listener.host, port)}`
  );
}

/** The types require these tables to list every option. */
const serverKeys: Record<keyof CreateServerOptions, true> = {
  host: true,
  port: true,
  httpPort: true,
  httpGatewayPort: true,
  name: true,
  config: true,
  configFile: true,
  jetStream: true,
  definitions: true,
  tls: true,
  user: true,
  password: true,
  token: true,
  log: true,
};
const tlsKeys: Record<keyof TlsFiles, true> = {
  certFile: true,
  keyFile: true,
  caFile: true,
  verify: true,
};
const jetStreamKeys: Record<keyof JetStreamSettings, true> = {
  storeDir: true,
  syncInterval: true,
  maxMemory: true,
  maxStore: true,
  domain: true,
};

/** Finds the mistakes that would otherwise go unnoticed in a program without type checks. */
function* warningsAbout(
  wanted: CreateServerOptions,
  options: Options,
  host: Host,
): Iterable<string> {
  const { jetStream } = options;
  for (const [prefix, given, keys] of [
    ["", wanted, serverKeys],
    ["tls.", wanted.tls, tlsKeys],
    ["jetStream.", wanted.jetStream, jetStreamKeys],
  ] as const) {
    const known = Object.keys(keys);
    for (const key of Object.keys(given ?? {}).filter((one) => !known.includes(one))) {
      const meant =
        known.find((one) => one.toLowerCase() === key.toLowerCase()) ?? nearestWord(key, known);
      const hint = meant === null ? "" : ` (did you mean "${prefix}${meant}"?)`;
      yield `The unknown option "${prefix}${key}" is ignored${hint}`;
    }
  }
  if (jetStream.isEnabled && !jetStream.isInMemory && jetStream.storeDir === null) {
    yield `JetStream has no store directory, so this server shares its data with earlier and later ones in ${storeLocationOf(options, host).path}: pass "jetStream: true" to start empty, or set a store directory`;
  }
}

/**
 * Address space reserved for each embedded fabric. A process has space for about 60 of these. A
 * server in its own process reserves four times as much.
 */
const embeddedFabricBytes = 2 ** 30;

type ServerHost = ConstructorParameters<typeof Server>[1];

function withLog(host: BunHost, log: ServerHost["log"]): ServerHost {
  const { fabricModule, checksumModule } = host;
  return {
    ...host,
    log,
    fabricModule,
    checksumModule,
    fabricBytes: Math.min(embeddedFabricBytes, host.fabricBytes / 2),
  };
}

function* readOptions(
  wanted: CreateServerOptions,
  host: BunHost,
  adjust: Adjustment,
): Gradual<Options> {
  const loaded = yield* loadedOptions(wanted, portsOf(host));
  const configured = configuredOptions(wanted, loaded);
  const isImplied = Boolean(wanted.definitions) && !configured.jetStream.isEnabled;
  const jetStream = jetStreamOf(wanted.jetStream ?? (isImplied || undefined), configured.jetStream);
  const options = adjust({ ...configured, jetStream });
  validateOptions(options);
  return options;
}

/** The optional listeners of a server with these options. They have not been validated. */
export function listenersOf(wanted: CreateServerOptions, host: Host): readonly ListenOptions[] {
  const loaded = atOnce(loadedOptions(wanted, portsOf(host)));
  const { websocket, mqtt, httpGateway } = configuredOptions(wanted, loaded);
  return [websocket, mqtt, httpGateway].filter((listener) => listener !== null);
}

function jetStreamOf(
  wanted: CreateServerOptions["jetStream"],
  configured: Options["jetStream"],
): Options["jetStream"] {
  if (wanted === undefined) {
    return configured;
  }
  if (wanted === false) {
    return { ...configured, isEnabled: false };
  }
  const { storeDir, syncInterval, maxMemory, maxStore, domain } = wanted === true ? {} : wanted;
  const directory = storeDir ?? configured.storeDir;
  return {
    ...configured,
    isEnabled: true,
    storeDir: directory,
    isInMemory: directory === null,
    syncIntervalMillis:
      syncInterval === undefined ? configured.syncIntervalMillis : syncMillis(syncInterval),
    maxMemory: maxMemory ?? configured.maxMemory,
    maxStore: maxStore ?? configured.maxStore,
    domain: domain ?? configured.domain,
  };
}

function syncMillis(text: string): number {
  if (text === "always") {
    return 0;
  }
  const parsed = parseDuration(text);
  if (!parsed.ok) {
    throw new ConfigError(`error parsing sync_interval: ${parsed.refusal}`);
  }
  return parsed.value;
}

function* loadedOptions(
  { config, configFile }: CreateServerOptions,
  ports: ConfigPorts,
): Gradual<LoadedOptions> {
  if (config === undefined) {
    return yield* loadOptionsFromFile(configFile, ports);
  }
  return configFile
    ? yield* loadOptionsFromBoth(configFile, { text: config, textPath: "config" }, ports)
    : loadOptionsFromText(config, "midge.conf", ports);
}

function configuredOptions(wanted: CreateServerOptions, loaded: LoadedOptions): Options {
  const flags = flagsOf(wanted, loaded.namesClientAddress);
  const options = applyFlags(loaded.options, flags);
  // The host that the embedding API chose for clients also applies to the listeners that name none.
  const listener = <Kind extends "websocket" | "mqtt">(kind: Kind): Options[Kind] =>
    options[kind] !== null && flags.host && options.hostlessListeners.includes(kind)
      ? { ...options[kind], host: flags.host }
      : options[kind];
  return {
    ...options,
    configFile: wanted.configFile ? options.configFile : null,
    websocket: listener("websocket"),
    mqtt: listener("mqtt"),
  };
}

/** In the embedding API port 0 selects a free port. The equivalent on the command line is -1. */
function flagsOf(wanted: CreateServerOptions, isAddressConfigured: boolean): Flags {
  const { name, user, password, token, httpPort, httpGatewayPort, tls } = wanted;
  const port = wanted.port ?? (isAddressConfigured ? undefined : 0);
  const host = wanted.host ?? (isAddressConfigured ? undefined : "127.0.0.1");
  return {
    ...(host === undefined ? {} : { host }),
    ...(port === undefined ? {} : { port: port === 0 ? -1 : port }),
    ...(httpPort === undefined ? {} : { httpPort: httpPort === 0 ? -1 : httpPort }),
    ...(httpGatewayPort === undefined ? {} : { httpGatewayPort: httpGatewayPort || -1 }),
    ...(name === undefined ? {} : { serverName: name }),
    ...(user === undefined ? {} : { user }),
    ...(password === undefined ? {} : { password }),
    ...(token === undefined ? {} : { token }),
    ...(tls === undefined ? {} : { tlsCertificate: tls.certFile, tlsKey: tls.keyFile }),
    ...(tls?.caFile === undefined ? {} : { tlsAuthority: tls.caFile }),
    ...(tls?.verify === undefined ? {} : { tlsVerify: tls.verify }),
  };
}
