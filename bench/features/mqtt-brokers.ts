// Starts the brokers of the MQTT benchmark on loopback.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../../test/support/held-ports.ts";
import { ServerCluster, serverNames } from "../../test/support/server-cluster.ts";
import { until } from "../support/processes.ts";
import { Device } from "./mqtt-load.ts";

export const mosquittoPath: string | null =
  Bun.which("mosquitto") ?? Bun.which("mosquitto", { PATH: "/usr/sbin:/usr/local/sbin" });

export interface BenchBroker {
  readonly pid: number;
  readonly port: number;
  /** The port for NATS clients; 0 for Mosquitto. */
  readonly natsPort: number;
}

/**
 * Starts one server, or a cluster of several. Every acknowledgement waits for a sync, as it does by
 * default.
 */
export async function startMidge(
  stack: AsyncDisposableStack,
  command: readonly string[],
  count: number,
): Promise<BenchBroker[]> {
  const ports = freePorts(count);
  const config = (at: number): string => `mqtt { listen: "127.0.0.1:${ports[at]}" }`;
  const cluster = stack.use(
    new ServerCluster({ command, config, names: serverNames.slice(0, count) }),
  );
  await cluster.startAll();
  for (const port of ports) {
    (await until(() => Device.open(port, `probe${port}`))).close();
  }
  return cluster.servers.map(({ pid, port }, at) => ({
    pid,
    port: ports[at] ?? 0,
    natsPort: port,
  }));
}

/**
 * Mosquitto's persistence saves a snapshot now and then, and syncs no acknowledgement. Its window
 * is that of Midge. Nagle's algorithm is left on for QoS 0, where it saves packets, and is off for
 * QoS 1, where it would delay acknowledgements.
 */
export async function startMosquitto(
  stack: AsyncDisposableStack,
  command: readonly string[],
  isPersistent: boolean,
): Promise<BenchBroker> {
  const [port = 0] = freePorts(1);
  const directory = mkdtempSync(join(tmpdir(), "midge-mqtt-"));
  stack.defer(() => rmSync(directory, { recursive: true, force: true }));
  const path = join(directory, "broker.conf");
  const lines = [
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
  ];
  writeFileSync(path, lines.join("\n"));
  const child = stack.use(
    Bun.spawn([...command, "-c", path], { stdout: "ignore", stderr: "ignore" }),
  );
  const probe = await until<Device | "ended">(async () =>
    child.exitCode === null ? await Device.open(port, "probe") : "ended",
  );
  if (probe === "ended") {
    throw new Error(`Mosquitto has ended with code ${child.exitCode}`);
  }
  probe.close();
  return { pid: child.pid, port, natsPort: 0 };
}
