// Writes and removes the pid file and the ports file, which let other programs find a running
// server.

import { failureOf, messageOf } from "../base/server-error.ts";
import type { ConfigChange } from "../config/diff/changes.ts";
import type { Options } from "../config/options/options.ts";
import { addressOf, isAnyAddress } from "../formats/address.ts";
import type { ServerParts, Service } from "./service.ts";

const ownerOnly = 0o600;
const worldReadable = 0o644;

/** The ports are those that the listeners are actually bound to. */
export interface DiscoveryFilesDeps extends ServerParts {
  /** Whether the server accepts clients. */
  readonly isListening: boolean;
  readonly clientPort: number;
  readonly monitorPort: number;
  readonly websocketPort: number;
  readonly cluster: { readonly port: number };
  readonly httpGateway: { readonly port: number };
}

/** A file that cannot be written is logged and does not stop the server. */
export class DiscoveryFiles implements Service {
  readonly #deps: DiscoveryFilesDeps;
  #pidFile: string | null = null;
  #portsFile: string | null = null;

  constructor(deps: DiscoveryFilesDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#replacePid();
    this.#replacePorts();
  }

  reload({ kind }: ConfigChange): void {
    if (kind === "pid-file") {
      this.#replacePid();
    } else if (kind === "ports-file-dir") {
      this.#replacePorts();
    }
  }

  close(): void {
    this.#removePid();
    this.#removePorts();
  }

  #replacePid(): void {
    const { disk, process, log } = this.#deps.host;
    const { pidFile } = this.#deps.options;
    this.#removePid();
    if (pidFile === null) {
      return;
    }
    try {
      disk.writeText(pidFile, String(process.pid), ownerOnly);
      this.#pidFile = pidFile;
    } catch (failure) {
      log.error(`Could not write pid file: ${messageOf(failure)}`);
    }
  }

  #replacePorts(): void {
    const { options, isListening } = this.#deps;
    this.#removePorts();
    if (options.portsFileDir === null || !isListening) {
      return;
    }
    try {
      this.#writePorts(options.portsFileDir, options);
    } catch (failure) {
      this.#deps.host.log.error(`Could not write ports file: ${messageOf(failure)}`);
    }
  }

  #writePorts(directory: string, options: Options): void {
    const { disk, process } = this.#deps.host;
    const { clientPort, monitorPort, websocketPort } = this.#deps;
    const { client, tls, allowsNonTls, http, https, websocket, cluster, httpGateway } = options;
    const pages = http ?? https;
    const clientScheme = tls !== null && !allowsNonTls ? "tls" : "nats";
    const websocketScheme = websocket?.tls ? "wss" : "ws";
    const { executableName, pid } = process;
    const path = `${directory}/${executableName}_${pid}.ports`;
    const body = {
      nats: this.#urls(clientScheme, client.host, clientPort),
      ...(pages && {
        monitoring: this.#urls(https === null ? "http" : "https", pages.host, monitorPort),
      }),
      ...(websocket && {
        websocket: this.#urls(websocketScheme, websocket.host, websocketPort),
      }),
      ...(cluster?.listen && {
        cluster: this.#urls(
          cluster.tls ? "tls" : "nats",
          cluster.listen.host,
          this.#deps.cluster.port,
        ),
      }),
      ...(httpGateway && {
        http_gateway: this.#urls(
          httpGateway.tls ? "https" : "http",
          httpGateway.host || client.host,
          this.#deps.httpGateway.port,
        ),
      }),
    };
    const draft = `${path}.new`;
    disk.writeText(draft, JSON.stringify(body), worldReadable);
    disk.rename(draft, path);
    this.#portsFile = path;
  }

  /**
   * The next process may have started, and replaced the file, while this one wrote its backlogs.
   */
  #removePid(): void {
    const { disk, process } = this.#deps.host;
    const path = this.#pidFile;
    this.#pidFile = null;
    failureOf(() => {
      if (path !== null && disk.readText(path) === String(process.pid)) {
        disk.remove(path);
      }
    });
  }

  #removePorts(): void {
    const { disk } = this.#deps.host;
    const path = this.#portsFile;
    this.#portsFile = null;
    if (path !== null && disk.exists(path)) {
      disk.remove(path);
    }
  }

  #urls(scheme: string, host: string, port: number): string[] {
    const hosts = isAnyAddress(host) ? this.#deps.host.network.interfaceAddresses() : [host];
    return hosts.map((name) => `${scheme}://${addressOf(name, port)}`);
  }
}
