// Runs the server of one cell, as a process or embedded, with every listener of a profile. In a
// cluster, a second process is its route peer.

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { required } from "../../src/base/assert.ts";
import { createServer, type EmbeddedServer } from "../../src/index.ts";
import type { InProcessConnection } from "../../types/index.d.ts";
import { freePort } from "../support/held-ports.ts";
import { meshFiles } from "../support/mesh-certificates.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil, within } from "../support/wait-until.ts";
import { patienceMillis } from "./line.ts";
import { hasAllListeners, listeners, type Ports, type Profile, type Target } from "./transports.ts";

export const serverEndings = ["SIGTERM", "lame duck mode", "stop()"] as const;
export type ServerEnding = (typeof serverEndings)[number];

export interface SiteOptions {
  readonly profile: Profile;
  readonly isEmbedded: boolean;
  readonly hasJetStream: boolean;
  readonly config: string;
  /** Replaces the further settings of the `mqtt` block. */
  readonly mqtt?: string;
  /** Returns the blocks of the links. It gets the `tls` block, or "" in a profile without TLS. */
  links?(ports: Ports, tls: string): string;
}

/** The cause that the log gives for disconnecting a peer before it has its backlog. */
export const stillPublishing = "the receiver is still publishing";

/** The first MQTT client waits while its streams are created, which is slow on a busy machine. */
const patientMqtt = 'js_api_timeout: "30s"';

const maxLeaseAttempts = 200;

export const at = (port: number): string => `listen: "127.0.0.1:${port}"`;

/** The ports of a site are free until it starts, and while it restarts. */
const leasedPorts: Set<number> = new Set();

function leasePort(): number {
  const port = Array.from({ length: maxLeaseAttempts })
    .values()
    .map(() => freePort())
    .find((one) => !leasedPorts.has(one));
  leasedPorts.add(required(port, "a free port"));
  return port ?? 0;
}

export class Site implements Target, AsyncDisposable {
  readonly name: string;
  readonly profile: Profile;
  readonly ports: Ports;
  readonly #options: SiteOptions;
  readonly #monitoringPort: number = leasePort();
  readonly #directory: string = mkdtempSync(join(tmpdir(), "midge-test-"));
  #process: ServerProcess | null = null;
  #embedded: EmbeddedServer | null = null;
  #isFrozenForTurn = false;

  constructor(name: string, options: SiteOptions) {
    this.name = name;
    this.profile = options.profile;
    this.ports = Object.fromEntries(listeners.map((one) => [one, leasePort()])) as Ports;
    this.#options = options;
    for (const [file, text] of Object.entries(meshFiles)) {
      writeFileSync(join(this.#directory, file), text);
    }
  }

  get connectInProcess(): (() => InProcessConnection) | null {
    return this.#embedded?.connect ?? null;
  }

  #config(): string {
    const { profile, ports, name } = this;
    const { hasJetStream, config, links, mqtt = patientMqtt } = this.#options;
    const path = (file: string): string => JSON.stringify(join(this.#directory, file));
    const identity = `cert_file: ${path("member.pem")}, key_file: ${path("member.key")}`;
    const files = `${identity}, ca_file: ${path("mesh-ca.pem")}, timeout: 30`;
    const tls = profile === "TLS" ? `tls { ${files} }` : "";
    const ofProfile: Record<Profile, string> = {
      plain: "",
      TLS: tls,
      "TLS first": `tls { ${files}, handshake_first: true }`,
      PROXY: "proxy_protocol: true",
    };
    const otherClients = [
      `websocket { ${at(ports.ws)}\n${tls || "no_tls: true"} }`,
      `mqtt { ${at(ports.mqtt)}\n${mqtt}\n${tls} }`,
      `http_gateway { ${at(ports.http)}\n${tls && `tls { ${identity} }`} }`,
    ];
    return [
      `server_name: ${name}, server_tags: [${name}], http: "127.0.0.1:${this.#monitoringPort}"`,
      `log_file: ${path("server.log")}, debug: true, write_deadline: "60s"`,
      'lame_duck_grace_period: "10ms", lame_duck_duration: "30s"',
      // A stream suspends its publishers when half of this waits for the disk.
      hasJetStream ? `jetstream { store_dir: ${path("store")}, max_buffered_size: 96KB }` : "",
      ofProfile[profile],
      ...(hasAllListeners(profile) ? otherClients : []),
      links?.(ports, tls) ?? "",
      config,
    ].join("\n");
  }

  /** Also restarts a server that has stopped. */
  async start(): Promise<void> {
    const [config, port] = [this.#config(), this.ports.client];
    await this.#process?.[Symbol.asyncDispose]();
    if (this.#options.isEmbedded) {
      this.#embedded = await createServer({ config, host: "127.0.0.1", port });
    } else {
      this.#process = await ServerProcess.start({ config, port, limitMillis: patienceMillis });
    }
  }

  async untilHealthy(): Promise<void> {
    const isHealthy = async (): Promise<boolean> =>
      (await this.page("/healthz"))["status"] === "ok";
    await waitUntil(`a healthy ${this.name}`, isHealthy, patienceMillis, 50);
  }

  async page(path: string): Promise<Record<string, unknown>> {
    const url = `http://127.0.0.1:${this.#monitoringPort}${path}`;
    return (await (await fetch(url, { keepalive: false })).json()) as Record<string, unknown>;
  }

  log(): string {
    const path = join(this.#directory, "server.log");
    return existsSync(path) ? readFileSync(path, "utf8") : "";
  }

  /** Resolves when the server has closed this peer's connection, though maybe not its socket. */
  async untilClosed({ logMark }: { readonly logMark: string }): Promise<void> {
    const isClosing = (line: string): boolean =>
      line.includes(logMark) && line.includes("connection closed");
    await waitUntil("the close", () => this.log().split("\n").some(isClosing), patienceMillis, 50);
  }

  /** The losses that the server has reported. */
  losses(): string[] {
    return this.log().match(/id:\d+ .*- (?:Discarded|Dropped|The last|Slow Consumer).*/g) ?? [];
  }

  /** Until `thaw`, the server reads nothing. It then finds a burst and its ending together. */
  freeze(): void {
    this.#process?.signal("SIGSTOP");
  }

  thaw(): void {
    this.#process?.signal("SIGCONT");
  }

  /**
   * On a busy machine, a turn in which this process parses the backlogs can take so long that the
   * server rightly gives up on its receivers. The server does not count the time of a freeze.
   */
  freezeForTurn(): void {
    if (!this.#isFrozenForTurn) {
      this.#isFrozenForTurn = true;
      this.freeze();
      setImmediate(() => {
        this.#isFrozenForTurn = false;
        this.thaw();
      });
    }
  }

  /** Resolves to the exit code. */
  end(ending: ServerEnding): Promise<number> {
    if (ending === "stop()") {
      const stopped = required(this.#embedded, "an embedded server").stop();
      return within("the stop", stopped, patienceMillis).then(() => 0);
    }
    const child = required(this.#process, "a process");
    child.signal(ending === "SIGTERM" ? ending : "SIGUSR2");
    return child.exited(patienceMillis);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#process?.isRunning) {
      this.#process.signal("SIGKILL");
      await this.#process.exited(patienceMillis);
    }
    await this.#process?.[Symbol.asyncDispose]();
    await this.#embedded?.stop();
    for (const port of [this.#monitoringPort, ...Object.values(this.ports)]) {
      leasedPorts.delete(port);
    }
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
