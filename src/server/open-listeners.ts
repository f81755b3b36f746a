// Finds the listeners that admit a peer from the network without a secret. It sends anonymous
// logins through the code that authenticates real connections, instead of restating its rules.

import type { Authenticator } from "../auth/authenticator.ts";
import type { Identity } from "../auth/identity.ts";
import { readAccountClaims } from "../auth/jwt/account-claims.ts";
import { previewJwt } from "../auth/jwt/jwt.ts";
import { readUserClaims } from "../auth/jwt/user-claims.ts";
import { CurrentPassword } from "../auth/password.ts";
import type { Gradual } from "../base/gradual.ts";
import { ConfigError } from "../config/config-error.ts";
import type { MeshOptions } from "../config/options/link-options.ts";
import { isExposed, type ListenOptions } from "../config/options/listen-options.ts";
import type { OperatorModeOptions } from "../config/options/operator-mode-options.ts";
import type { Options } from "../config/options/options.ts";
import type { TlsOptions } from "../config/options/tls-options.ts";
import type { ConnectionType, EmptySecret } from "../config/options/user-options.ts";
import { goQuote } from "../formats/go-quote.ts";
import { authenticateServer } from "../links/mesh-login.ts";
import type { Crypto } from "../ports/crypto.ts";
import { connectDefaults } from "../protocol/connect-options.ts";
import { httpCallerNeedsSecret } from "./http-gateway-service.ts";

export interface OpenListener {
  /** The top-level configuration keys that can define the listener, separated by spaces. */
  readonly keys: string;
  /** The kind of peer that is admitted, such as "MQTT client". */
  readonly peer: string;
  readonly host: string;
  /**
   * The reason may name a user that needs no password, so only readers of the configuration may see
   * it.
   */
  readonly reason: string;
}

interface Endpoint {
  readonly keys: string;
  readonly type: ConnectionType;
  readonly peer: string;
  readonly listen: ListenOptions | null;
  /** Null if a peer can connect without TLS. */
  readonly tls: TlsOptions | null;
  readonly isHttpGateway?: boolean;
}

export function* openListeners(
  options: Options,
  authenticator: Authenticator,
  crypto: Crypto,
): Iterable<OpenListener> {
  const names = ["", ...namesWithoutPassword(options)];
  const reported = new Set<string>();
  for (const endpoint of entrancesOf(options)) {
    const { keys, peer, listen, tls } = endpoint;
    if (!isReachable(listen, tls) || reported.has(keys)) {
      continue;
    }
    const access =
      options.operatorMode === null
        ? accessWithoutSecret(authenticator, endpoint, names)
        : accessBySentinel(options.operatorMode, crypto);
    if (access !== null) {
      reported.add(keys);
      const reason = `any ${peer} that can reach port ${listen.port} ${access}`;
      yield { keys, peer, host: listen.host, reason };
    }
  }
  for (const [keys, mesh, peer, what] of [
    ["cluster", options.cluster, "route", "cluster"],
    ["gateway", options.gateway, "gateway", "supercluster"],
  ] as const) {
    if (mesh !== null && isReachable(mesh.listen, mesh.tls) && admitsAnyServer(mesh, crypto)) {
      const reason = `any server that can reach port ${mesh.listen.port} can join the ${what} and use every account: configure authorization or tls`;
      yield { keys, peer, host: mesh.listen.host, reason };
    }
  }
}

const emptySecretTexts: Readonly<
  Record<EmptySecret["kind"], readonly [problem: string, remedy: string]>
> = {
  token: ["is empty", "set it, or remove the token"],
  password: ["is empty", "set it, or remove the password"],
  user: ["has no user", "set a user, or remove the password"],
  users: ["is empty", "add a user, or remove the list"],
};

/**
 * Throws ConfigError if an empty password or token admits a peer without a secret, even on
 * loopback. An omitted one is deliberate.
 */
export function* refuseEmptySecrets(
  options: Options,
  authenticator: Authenticator,
  crypto: Crypto,
): Gradual<void> {
  for (const secret of options.emptySecrets) {
    const { block, kind, setting } = secret;
    const isOpen =
      block === "cluster" || block === "gateway"
        ? opensMesh(options[block], crypto)
        : opensListener(secret, options, authenticator);
    if (isOpen) {
      const [problem, remedy] = emptySecretTexts[kind];
      throw new ConfigError(
        `${setting} ${problem}, so no secret is needed to log in: ${remedy} to allow that`,
      );
    }
    yield;
  }
}

function opensMesh(mesh: MeshOptions | null, crypto: Crypto): boolean {
  return mesh !== null && needsNoCertificate(mesh) && admitsAnyServer(mesh, crypto);
}

const typesOfBlocks: Readonly<Record<string, RegExp>> = {
  websocket: /^WEBSOCKET$/,
  mqtt: /^MQTT/,
  leafnodes: /^LEAFNODE/,
};

function opensListener(
  { block, kind, user }: EmptySecret,
  options: Options,
  authenticator: Authenticator,
): boolean {
  const { authorization, websocket, mqtt, leafnodes, httpGateway } = options;
  const singleUsers: Readonly<Record<string, string | null | undefined>> = {
    clients: authorization.user,
    websocket: websocket?.user,
    mqtt: mqtt?.user,
    leafnodes: leafnodes?.authorization?.user?.name,
  };
  const name = user ?? (kind === "password" ? singleUsers[block] : null) ?? "";
  const isGuest = [options, websocket, mqtt, httpGateway].some((one) => one?.noAuthUser === name);
  // In operator mode, the configured secrets of clients are not used.
  const isUsed = options.operatorMode === null || (block === "leafnodes" && name !== "");
  const admits = (endpoint: Endpoint): boolean =>
    (typesOfBlocks[block]?.test(endpoint.type) ?? true) &&
    needsNoCertificate(endpoint) &&
    loginWithoutSecret(authenticator, endpoint, name)?.proof === (name === "" ? "none" : "name");
  return isUsed && !isGuest && entrancesOf(options).some(admits);
}

function needsNoCertificate({ listen, tls }: Pick<Endpoint, "listen" | "tls">): boolean {
  return listen !== null && tls?.verifiesClients !== true;
}

/**
 * The WebSocket port also serves leaf nodes and MQTT clients, which authenticate with the
 * credentials of the `leafnodes` or `mqtt` block.
 */
function entrancesOf(options: Options): readonly Endpoint[] {
  const { client, websocket, mqtt, leafnodes } = options;
  const leafListen = leafnodes?.listen ?? null;
  const endpoint = (
    keys: string,
    type: ConnectionType,
    peer: string,
    listen: ListenOptions | null,
    tls: TlsOptions | null = null,
  ): Endpoint => ({ keys, type, peer, listen, tls });
  const clientTls = options.allowsNonTls ? null : options.tls;
  return [
    endpoint("listen host net port", "STANDARD", "client", client, clientTls),
    endpoint("mqtt", "MQTT", "MQTT client", mqtt, mqtt?.tls),
    endpoint("leafnodes leaf", "LEAFNODE", "leaf node", leafListen, leafnodes?.tls),
    endpoint("websocket ws", "WEBSOCKET", "WebSocket client", websocket, websocket?.tls),
    endpoint("websocket ws", "MQTT_WS", "MQTT client", mqtt && websocket, websocket?.tls),
    endpoint("websocket ws", "LEAFNODE_WS", "leaf node", leafListen && websocket, websocket?.tls),
    {
      ...endpoint("http_gateway", "STANDARD", "HTTP client", anonymousHttpListener(options)),
      isHttpGateway: true,
    },
  ];
}

/**
 * Returns null if the HTTP gateway is off, or demands a secret from every caller on another
 * machine.
 */
function anonymousHttpListener(options: Options): ListenOptions | null {
  const { httpGateway, client } = options;
  const remoteCaller = { authorization: "", isDirect: isExposed(client) };
  if (httpGateway === null || httpCallerNeedsSecret(options, remoteCaller)) {
    return null;
  }
  return { host: httpGateway.host || client.host, port: httpGateway.port };
}

/** Whether a peer on another machine gets as far as authentication without a client certificate. */
function isReachable(
  listen: ListenOptions | null,
  tls: TlsOptions | null,
): listen is ListenOptions {
  return isExposed(listen) && needsNoCertificate({ listen, tls });
}

function namesWithoutPassword({
  authorization,
  accounts,
  leafnodes,
  websocket,
  mqtt,
}: Options): readonly string[] {
  const ofLeafnodes = leafnodes?.authorization;
  const singles = [authorization, websocket, mqtt].map((block) => ({
    name: block?.user,
    password: block?.password,
  }));
  const listed = [authorization, ...accounts, ofLeafnodes].flatMap((block) => block?.users ?? []);
  return [...singles, ofLeafnodes?.user, ...listed].flatMap((user) =>
    user?.name && !user.password ? [user.name] : [],
  );
}

function accessWithoutSecret(
  authenticator: Authenticator,
  endpoint: Endpoint,
  names: readonly string[],
): string | null {
  const logins = names.values().map((name) => loginWithoutSecret(authenticator, endpoint, name));
  const identity = logins.find((one) => one !== null);
  return identity ? accessOf(identity) : null;
}

/**
 * In operator mode, only the default sentinel admits a peer without a JWT. A real login would
 * contact the account resolver, so the JWTs are read instead. A sentinel that leads to an auth
 * callout, or that may do nothing, admits no peer by itself.
 */
function accessBySentinel(
  { defaultSentinel, preload }: OperatorModeOptions,
  crypto: Crypto,
): string | null {
  const jwt = previewJwt("user", defaultSentinel ?? "", crypto);
  const user = jwt.ok ? readUserClaims(jwt.value) : jwt;
  if (!user.ok) {
    return null;
  }
  const { account, grants } = user.value;
  const accountJwt = previewJwt("account", preload[account] ?? "", crypto);
  const claims = accountJwt.ok ? readAccountClaims(accountJwt.value, crypto) : accountJwt;
  const isPowerless = [grants.publish, grants.subscribe].every(({ deny }) => deny.includes(">"));
  return isPowerless || (claims.ok && claims.value.authorization !== null)
    ? null
    : `can use account ${goQuote(account)} as the default_sentinel, unless that account has an auth callout`;
}

/**
 * Returns null if the login is rejected, or if the result depends on a password hash or an auth
 * callout service.
 */
function loginWithoutSecret(
  authenticator: Authenticator,
  { type: connectionType, isHttpGateway = false }: Endpoint,
  user: string,
): Identity | null {
  const transport = { id: 0, host: "", nonce: "", connectionType, tls: null, certificate: null };
  const waiting = new AbortController();
  const result = authenticator.authenticate(
    { ...connectDefaults, user },
    { ...transport, isHttpGateway, isProbe: true },
    waiting.signal,
  );
  if (result instanceof Promise) {
    result.catch(() => undefined);
    waiting.abort();
    return null;
  }
  return result.ok ? result.value : null;
}

function accessOf({ proof, account, user }: Identity): string {
  if (proof === "none") {
    return `has full access to account ${goQuote(account)} without credentials: configure users, or listen on 127.0.0.1`;
  }
  const how =
    proof === "name" ? "which has no password" : "the user for logins without credentials";
  return `can use account ${goQuote(account)} as ${goQuote(user)}, ${how}`;
}

function admitsAnyServer(options: MeshOptions, crypto: Crypto): boolean {
  const login = { user: options.login?.user ?? "", password: "" };
  const rules = { options, urls: [], crypto, password: new CurrentPassword() };
  return (
    !options.login?.password && authenticateServer(login, { host: "", tls: null }, rules) === true
  );
}
