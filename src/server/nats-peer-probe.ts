// Finds a nats-server with JetStream among the configured routes and gateways, by reading the INFO that each sends first. Midge
// cannot replicate streams with such a server, so a cluster's store must not be imported while one is running.

import { concatBytes } from "../base/bytes.ts";
import type { DialTlsOptions, LinkUrl } from "../config/options/link-options.ts";
import type { Options } from "../config/options/options.ts";
import { addressOf } from "../formats/address.ts";
import { dialTlsOf } from "../links/gateway/gateway-mesh.ts";
import { readLinkInfo } from "../links/link-info.ts";
import type { Host } from "../ports/host.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import { meshDialler } from "../tls/mesh-security.ts";
import type { ServerTls } from "../tls/server-tls.ts";

const timeoutMillis = 3000;
const maxInfoBytes = 1024 * 1024;
const lineFeed = 10;

/** Returns the addresses of such servers. A server that does not respond is taken to be stopped. */
export async function findNatsPeers(
  host: Host,
  tls: ServerTls,
  { cluster, gateway }: Options,
): Promise<readonly string[]> {
  const probeAll = (
    kind: "route" | "gateway",
    urls: readonly LinkUrl[],
    settings: DialTlsOptions | null,
  ): Promise<string | null>[] => {
    const dialler = meshDialler(host, tls, { kind, configured: urls, tls: () => settings });
    return urls.map((url) => probe(host, dialler, url));
  };
  const probes = [
    ...probeAll("route", cluster?.routes ?? [], cluster?.tls ?? null),
    ...(gateway?.gateways.flatMap(({ name, urls }) =>
      probeAll("gateway", urls, dialTlsOf(gateway, name)),
    ) ?? []),
  ];
  return (await Promise.all(probes)).filter((address) => address !== null);
}

async function probe(
  { timers }: Host,
  dialler: ReturnType<typeof meshDialler>,
  { host, port }: LinkUrl,
): Promise<string | null> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  using resources = new DisposableStack();
  let received: Uint8Array = new Uint8Array(0);
  const data = (chunk: Uint8Array): void => {
    received = concatBytes([received, chunk]);
    const end = received.indexOf(lineFeed);
    if (end >= 0 || received.length > maxInfoBytes) {
      const info = readLinkInfo(received.subarray("INFO ".length, Math.max(end, 0)));
      resolve(info.ok && info.value.jetstream && !info.value.hasReplicas);
    }
  };
  const open = (socket: Socket): SocketHandlers => {
    resources.defer(() => socket.end());
    return { data, drain: () => undefined, close: () => resolve(false) };
  };
  resources.use(timers.after(timeoutMillis, () => resolve(false)));
  resources.use(dialler.dial({ host, port, timeoutMillis }, open, () => resolve(false)));
  return (await promise) ? addressOf(host, port) : null;
}
