import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { defaultOptions } from "../../../src/config/options/options.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import type { Host } from "../../../src/ports/host.ts";
import { Server } from "../../../src/server/server.ts";
import { within } from "../../support/wait-until.ts";

const loopback = "127.0.0.1";

/** Every clock reading takes a second, so that each stream is recovered in a separate turn. */
function slowHost(): Host {
  const bun = new BunHost();
  const { fabricModule, checksumModule, fabricBytes, clock } = bun;
  let passed = 0;
  const slow = {
    wallMillis: () => clock.wallMillis(),
    wallNanos: () => clock.wallNanos(),
    monotonicMillis: () => clock.monotonicMillis() + 1000 * passed++,
  };
  return { ...bun, fabricModule, checksumModule, fabricBytes, log: new SilentLog(), clock: slow };
}

function makeServer(storeDir: string, host?: Host): Server {
  const anyPort = { host: loopback, port: 0 };
  const jetStream = { ...defaultOptions.jetStream, isEnabled: true, storeDir };
  return new Server({ ...defaultOptions, client: anyPort, jetStream }, host ?? slowHost());
}

test("a server that is stopped during stream recovery also ends its startup", async () => {
  const directory = mkdtempSync(join(tmpdir(), "midge-stop-"));
  try {
    const first = makeServer(directory);
    await first.start();
    const client = await connect({ servers: `${loopback}:${first.clientPort}` });
    const manager = await jetstreamManager(client);
    for (const name of ["A", "B", "C", "D"]) {
      await manager.streams.add({ name, subjects: [name] });
    }
    await client.close();
    await first.stop();

    const second = makeServer(directory);
    const started = second.start();
    const stopped = second.stop();
    expect(second.notReady).not.toBeNull();
    await within("the stop", stopped);
    await within("the start", started);
    expect(second.notReady).not.toBeNull();
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}, 20_000);
