import { describe, expect, test } from "bun:test";
import { defaultOptions } from "../../../src/config/options/options.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import type { Host } from "../../../src/ports/host.ts";
import type { Listener } from "../../../src/ports/network.ts";
import { Server } from "../../../src/server/server.ts";
import { lineSessions } from "../../support/line-protocol.ts";
import { RawClient } from "../../support/raw-client.ts";
import { waitUntil, within } from "../../support/wait-until.ts";

const loopback = "127.0.0.1";

function makeHost(): Host {
  const bun = new BunHost();
  const { fabricModule, checksumModule, fabricBytes } = bun;
  return { ...bun, fabricModule, checksumModule, fabricBytes, log: new SilentLog() };
}

async function startServer(): Promise<Server> {
  const anyPort = { host: loopback, port: 0 };
  const lameDuck = { lameDuckDurationMillis: 20, lameDuckGraceMillis: 10 };
  const server = new Server(
    { ...defaultOptions, client: anyPort, http: anyPort, ...lameDuck },
    makeHost(),
  );
  await server.start();
  return server;
}

/** Opens a listener for peers that use the test line protocol. */
function listenForLines({ host, broker, accounts }: Server): Listener {
  const sessions = lineSessions(broker, accounts.global);
  return host.network.listen({ host: loopback, port: 0 }, (socket) =>
    broker.open(socket, sessions),
  );
}

/** Dials the other server and subscribes to its messages on `news`. */
function dial({ host, broker, accounts }: Server, port: number): Promise<void> {
  const sessions = lineSessions(broker, accounts.global, "sub news\n");
  return new Promise((resolve, reject) => {
    const open = (socket: Parameters<typeof broker.open>[0]): ReturnType<typeof broker.open> => {
      resolve();
      return broker.open(socket, sessions);
    };
    host.network.dial({ host: loopback, port, timeoutMillis: 5000 }, open, reject);
  });
}

async function connectionsOf({ monitorPort }: Server): Promise<unknown> {
  const answer = await fetch(`http://${loopback}:${monitorPort}/connz`);
  const { num_connections: count } = (await answer.json()) as { readonly num_connections: number };
  return count;
}

describe("two servers linked by a custom protocol", () => {
  test("forward messages, count only clients, and disconnect when one leaves", async () => {
    const [near, far] = [await startServer(), await startServer()];
    const listener = listenForLines(near);
    await dial(far, listener.port);
    await waitUntil("the far server's interest", () =>
      near.broker.fabric.hasInterest(near.accounts.global.index, "news"),
    );
    using publisher = await RawClient.open(near.clientPort);
    using subscriber = await RawClient.open(far.clientPort);
    subscriber.send("SUB news 1\r\nPING\r\n");
    await subscriber.until("PONG\r\n");
    publisher.send("PUB news 5\r\nhello\r\n");
    await subscriber.until("MSG news 1 5\r\nhello\r\n");
    expect([near, far].map(({ broker }) => broker.connections.open.size)).toEqual([2, 2]);
    expect([await connectionsOf(near), await connectionsOf(far)]).toEqual([1, 1]);
    listener.stop();
    near.lameDuck();
    await within("the end of lame duck", near.whenStopped);
    await waitUntil("the end of the link", () => far.broker.connections.open.size === 1);
    await far.stop();
    expect(far.broker.connections.open.size).toBe(0);
  }, 20_000);
});
