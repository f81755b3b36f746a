// Writes and removes the pid file and the ports file, which let other programs find a running server.

import type { Options } from "../config/options/options.ts";
import type { Disk } from "../ports/disk.ts";
import type { Network } from "../ports/network.ts";
import type { ProcessInfo } from "../ports/process.ts";

const ownerOnly = 0o600;
const worldReadable = 0o644;

/** The ports that the listeners are actually bound to. */
export interface OpenPorts {
  readonly client: number;
  readonly monitor: number;
  readonly websocket: number;
  readonly cluster: number;
}

export class DiscoveryFiles {
  readonly #disk: Disk;
  readonly #network: Network;
  readonly #process: ProcessInfo;
  #pidFile: string | null = null;
  #portsFile: string | null = null;

  constructor(disk: Disk, network: Network, process: ProcessInfo) {
    this.#disk = disk;
    this.#network = network;
    this.#process = process;
  }

  /** Throws DiskError when it cannot be written. */
  writePid(path: string): void {
    this.#disk.writeText(path, String(this.#process.pid), ownerOnly);
    this.#pidFile = path;
  }

  /** Throws DiskError when it cannot be written. */
  writePorts(directory: string, options: Options, ports: OpenPorts): void {
    const { client, tls, allowsNonTls, http, https, websocket, cluster } = options;
    const pages = http ?? https;
    const clientScheme = tls !== null && !allowsNonTls ? "tls" : "nats";
    const websocketScheme = websocket?.tls ? "wss" : "ws";
    const { executableName, pid } = this.#process;
    const path = `${directory}/${executableName}_${pid}.ports`;
    const body = {
      nats: this.#urls(clientScheme, client.host, ports.client),
      ...(pages && {
        monitoring: this.#urls(https === null ? "http" : "https", pages.host, ports.monitor),
      }),
      ...(websocket && {
        websocket: this.#urls(websocketScheme, websocket.host, ports.websocket),
      }),
      ...(cluster?.listen && {
        cluster: this.#urls(cluster.tls ? "tls" : "nats", cluster.listen.host, ports.cluster),
      }),
    };
    const draft = `${path}.new`;
    this.#disk.writeText(draft, JSON.stringify(body), worldReadable);
    this.#disk.rename(draft, path);
    this.#portsFile = path;
  }

  removePid(): void {
    this.#remove(this.#pidFile);
    this.#pidFile = null;
  }

  removePorts(): void {
    this.#remove(this.#portsFile);
    this.#portsFile = null;
  }

  #remove(path: string | null): void {
    if (path !== null && this.#disk.exists(path)) {
      this.#disk.remove(path);
    }
  }

  #urls(scheme: string, host: string, port: number): string[] {
    const isAny = host === "0.0.0.0" || host === "::" || host === "";
    const hosts = isAny ? this.#network.interfaceAddresses() : [host];
    return hosts.map((name) => `${scheme}://${bracketed(name)}:${port}`);
  }
}

function bracketed(host: string): string {
  return host.includes(":") ? `[${host}]` : host;
}
