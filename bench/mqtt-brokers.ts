// Starts the brokers of the MQTT benchmark on loopback, and reads their CPU time and memory from /proc.

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Subprocess } from "bun";
import { HeldPorts } from "../test/support/held-ports.ts";
import { Device } from "./mqtt-load.ts";
import { until } from "./three-servers.ts";

export const mosquittoPath: string | null =
  Bun.which("mosquitto") ?? Bun.which("mosquitto", { PATH: "/usr/sbin:/usr/local/sbin" });

function freePorts(count: number): number[] {
  using held = new HeldPorts();
  return Array.from({ length: count }, () => held.take());
}

export class BenchBroker implements AsyncDisposable {
  readonly port: number;
  /** The port for NATS clients; 0 for Mosquitto. */
  natsPort = 0;
  readonly #directory: string = mkdtempSync(join(tmpdir(), "midge-mqtt-"));
  readonly #process: Subprocess;

  private constructor(
    command: readonly string[],
    port: number,
    config: (directory: string) => string,
  ) {
    const path = join(this.#directory, "broker.conf");
    writeFileSync(path, config(this.#directory));
    this.port = port;
    this.#process = Bun.spawn([...command, "-c", path], { stdout: "ignore", stderr: "ignore" });
  }

  /** Starts one server, or a cluster of several. Every acknowledgement waits for a sync, as it does by default. */
  static midge(command: readonly string[], count: number): BenchBroker[] {
    const ports = freePorts(3 * count);
    const routes = ports.slice(count, 2 * count).map((port) => `"nats://127.0.0.1:${port}"`);
    return ports.slice(0, count).map((port, at) => {
      const cluster = `cluster { name: C, listen: "127.0.0.1:${ports[count + at]}", routes: [${routes}] }`;
      const natsPort = ports[2 * count + at] ?? 0;
      const broker = new BenchBroker(
        command,
        port,
        (directory) => `
          server_name: n${at}, host: 127.0.0.1, port: ${natsPort}
          jetstream { store_dir: "${directory}" }
          mqtt { listen: "127.0.0.1:${port}" }
          ${count > 1 ? cluster : ""}`,
      );
      return Object.assign(broker, { natsPort });
    });
  }

  /**
   * Mosquitto's persistence saves a snapshot now and then, and syncs no acknowledgement. Its window is that of Midge. Nagle's
   * algorithm is left on for QoS 0, where it saves packets, and is off for QoS 1, where it would delay acknowledgements.
   */
  static mosquitto(path: string, isPersistent: boolean): BenchBroker {
    const [port = 0] = freePorts(1);
    return new BenchBroker([path], port, (directory) =>
      [
        // Started by root, it would otherwise change to a user who cannot write to the directory.
        "user root",
        `listener ${port} 127.0.0.1`,
        "allow_anonymous true",
        "log_dest none",
        "max_queued_messages 0",
        "max_inflight_messages 1024",
        `set_tcp_nodelay ${isPersistent}`,
        `persistence ${isPersistent}`,
        `persistence_location ${directory}/\n`,
      ].join("\n"),
    );
  }

  get pid(): number {
    return this.#process.pid;
  }

  async isReady(): Promise<void> {
    const probe = await until<Device | "ended">(async () =>
      this.#process.exitCode === null ? await Device.open(this.port, `probe${this.port}`) : "ended",
    );
    if (probe === "ended") {
      throw new Error(`the broker has ended with code ${this.#process.exitCode}`);
    }
    probe.close();
  }

  /** The CPU time of all threads. */
  cpuMillis(): number {
    const tasks = `/proc/${this.pid}/task`;
    const nanos = readdirSync(tasks).map((task) => {
      try {
        return Number.parseInt(readFileSync(`${tasks}/${task}/schedstat`, "utf8"), 10);
      } catch {
        return 0;
      }
    });
    return nanos.reduce((sum, one) => sum + one, 0) / 1e6;
  }

  memoryBytes(): number {
    const status = readFileSync(`/proc/${this.pid}/status`, "utf8");
    return Number(/^VmRSS:\s+(\d+) kB/m.exec(status)?.[1]) * 1024;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#process.kill("SIGKILL");
    await this.#process.exited;
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
