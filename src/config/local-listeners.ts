// Chooses the host of the listeners whose blocks name none. On a server whose clients are local,
// those that nothing protects listen on loopback too.

import { isAnyAddress } from "../formats/address.ts";
import { requiresLogin } from "./options/client-logins.ts";
import type { LinkUrl, MeshOptions } from "./options/link-options.ts";
import {
  type ClientListenerOptions,
  isLoopbackHost,
  type ListenerBlock,
  type ListenOptions,
} from "./options/listen-options.ts";
import type { Options } from "./options/options.ts";

export function withLocalListeners(options: Options): Options {
  const { host } = options.client;
  if (!isLoopbackHost(host)) {
    return options;
  }
  const local = options.hostlessListeners.filter(
    (block) => !(isProtected(options, block) || namesOtherMachines(options, block)),
  );
  return local.reduce((moved, block) => withHost(moved, block, host), options);
}

/**
 * Lists the loopback listeners of a running server that the new options would open to the network,
 * because they add a login. A listener cannot move, and that must not prevent the reload.
 */
export function listenersStayingLocal(old: Options, next: Options): readonly ListenerBlock[] {
  return next.hostlessListeners.filter(
    (block) =>
      old.hostlessListeners.includes(block) &&
      isLoopbackHost(listenOf(old, block)?.host ?? "") &&
      isAnyAddress(listenOf(next, block)?.host ?? "localhost") &&
      !namesOtherMachines(next, block),
  );
}

/** Explains the refusal of a reload that leaves a public listener without its protection. */
export function unprotectedListeners(old: Options, next: Options): readonly string[] {
  return next.hostlessListeners
    .filter(
      (block) =>
        isLoopbackHost(old.client.host) &&
        isAnyAddress(listenOf(old, block)?.host ?? "localhost") &&
        isLoopbackHost(listenOf(next, block)?.host ?? ""),
    )
    .map(
      (block) =>
        `the ${block} port would stay open to the network: restart to move it to ${next.client.host}, or set host: 0.0.0.0 in its block`,
    );
}

/** Returns the options that a reload from `old` to `next` applies. */
export function keepingLocalListeners(old: Options, next: Options): Options {
  return listenersStayingLocal(old, next).reduce(
    (kept, block) => withHost(kept, block, old.client.host),
    next,
  );
}

/** The clients' logins also apply to leaf nodes, but not to routes and gateways. */
function isProtected(options: Options, block: ListenerBlock): boolean {
  switch (block) {
    case "websocket":
    case "mqtt":
      return requiresLogin(options) || hasOwnProtection(options[block]);
    case "leafnodes":
      return (
        requiresLogin(options) ||
        Boolean(options.leafnodes?.authorization ?? options.leafnodes?.tls)
      );
    default:
      return hasMeshProtection(options[block]);
  }
}

function hasOwnProtection(listener: ClientListenerOptions | null): boolean {
  return Boolean(listener?.user ?? listener?.token ?? listener?.tls);
}

function hasMeshProtection(mesh: MeshOptions | null): boolean {
  return Boolean(mesh?.login ?? mesh?.tls);
}

function namesOtherMachines(options: Options, block: ListenerBlock): boolean {
  const { cluster, gateway } = options;
  const urls: Partial<Record<ListenerBlock, readonly LinkUrl[] | undefined>> = {
    cluster: cluster?.routes,
    gateway: gateway?.gateways.flatMap((remote) => remote.urls),
  };
  const isAdvertised = block !== "mqtt" && Boolean(options[block]?.advertise);
  return isAdvertised || (urls[block] ?? []).some(({ host }) => !isLoopbackHost(host));
}

function listenOf(options: Options, block: ListenerBlock): ListenOptions | null {
  return block === "websocket" || block === "mqtt"
    ? options[block]
    : (options[block]?.listen ?? null);
}

function withHost(options: Options, block: ListenerBlock, host: string): Options {
  const listen = listenOf(options, block);
  if (listen === null) {
    return options;
  }
  const isFlat = block === "websocket" || block === "mqtt";
  const moved = isFlat ? { host } : { listen: { host, port: listen.port } };
  return { ...options, [block]: { ...options[block], ...moved } };
}
