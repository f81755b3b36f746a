// Runs a three-server JetStream cluster on loopback with any server executable, for benchmarks that stop and start servers.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Subprocess } from "bun";
import { HeldPorts } from "../test/support/held-ports.ts";
import { Relay } from "../test/support/relay.ts";

export const serverNames: readonly string[] = ["n1", "n2", "n3"];
export const pauseMillis = 10;
const timeoutMillis = 300_000;

export class ThreeServers implements AsyncDisposable {
  readonly #command: readonly string[];
  readonly #directory: string = mkdtempSync(join(tmpdir(), "midge-cluster-"));
  readonly #held: HeldPorts = new HeldPorts();
  readonly #ports: readonly Record<"client" | "route" | "monitor", number>[] = serverNames.map(
    () => ({ client: this.#held.take(), route: this.#held.take(), monitor: this.#held.take() }),
  );
  readonly #servers: Subprocess[] = [];
  readonly #relays: readonly Relay[];

  /** With a `roundTripMillis`, all routes lead through relays that delay them. */
  constructor(command: readonly string[], roundTripMillis = 0) {
    this.#relays =
      roundTripMillis > 0
        ? this.#ports.map(({ route }) => new Relay(route, roundTripMillis / 2))
        : [];
    this.#command = command;
    this.#held[Symbol.dispose]();
  }

  get urls(): string[] {
    return this.#ports.map(({ client }) => `127.0.0.1:${client}`);
  }

  get pids(): readonly number[] {
    return this.#servers.map(({ pid }) => pid);
  }

  start(at: number): void {
    const { client = 0, route = 0, monitor = 0 } = this.#ports[at] ?? {};
    const addresses = this.#ports.map(
      (ports, one) => `127.0.0.1:${this.#relays[one]?.port ?? ports.route}`,
    );
    const others = addresses.filter((_, other) => other !== at);
    const words = [
      ...["-js", "-a", "127.0.0.1", "-p", `${client}`, "-m", `${monitor}`],
      ...["-n", `${serverNames[at]}`, "-sd", join(this.#directory, `${at}`)],
      ...["--cluster_name", "C", "--cluster", `nats://127.0.0.1:${route}`],
      ...["--routes", others.map((one) => `nats://${one}`).join(",")],
      ...["--cluster_advertise", `${addresses[at]}`],
    ];
    this.#servers[at] = Bun.spawn([...this.#command, ...words], {
      stdout: "ignore",
      stderr: "ignore",
    });
  }

  startAll(): void {
    for (const at of serverNames.keys()) {
      this.start(at);
    }
  }

  async end(at: number, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    this.#servers[at]?.kill(signal);
    await this.#servers[at]?.exited;
  }

  async stopAll(): Promise<void> {
    await Promise.all(serverNames.map((_, at) => this.end(at, "SIGTERM")));
  }

  async areHealthy(): Promise<void> {
    for (const { monitor } of this.#ports) {
      await until(async () => (await fetch(`http://127.0.0.1:${monitor}/healthz`)).ok || null);
    }
  }

  /** The messages that this server itself stores. */
  async messagesAt(at: number): Promise<number> {
    const response = await fetch(`http://127.0.0.1:${this.#ports[at]?.monitor}/jsz`);
    return ((await response.json()) as { readonly messages: number }).messages;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stopAll();
    for (const relay of this.#relays) {
      relay[Symbol.dispose]();
    }
    rmSync(this.#directory, { recursive: true });
  }
}

/** Retries `ask` while it throws or returns null. */
export async function until<T>(ask: () => Promise<T | null>): Promise<T> {
  const end = performance.now() + timeoutMillis;
  while (performance.now() < end) {
    const answer = await ask().catch(() => null);
    if (answer !== null) {
      return answer;
    }
    await Bun.sleep(pauseMillis);
  }
  throw new Error("the cluster does not answer");
}
