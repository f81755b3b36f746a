// Measures pipelined publishes to an R3 stream, and the catch-up of a restarted replica, with 0, 80
// and 150 ms between all servers. Run `bun run bench distant-replicas PATH` with a server's
// command. Relays delay the routes; the publisher is next to the leader.

import { jetstreamManager } from "@nats-io/jetstream";
import { connect, createInbox, type NatsConnection } from "@nats-io/transport-node";
import { Relay } from "../../test/support/relay.ts";
import { ServerCluster, serverNames } from "../../test/support/server-cluster.ts";
import { commandInArguments } from "../support/arguments.ts";
import { until } from "../support/processes.ts";
import { amount, table } from "../support/table.ts";

const messageBytes = 4000;
/** The default of the Go client's asynchronous publishes. */
const maxPending = 4000;
/** Not measured. They open the windows and warm up the JIT compiler. */
const warmUpMessages = 10_000;
const publishedMessages = 50_000;
const missedMessages = 50_000;
const timeoutMillis = 120_000;

/** Resolves when all messages are acknowledged. */
function publish(connection: NatsConnection, count: number): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const body = crypto.getRandomValues(new Uint8Array(messageBytes));
  const reply = createInbox();
  let [sent, acknowledged] = [0, 0];
  const fill = (): void => {
    for (; sent < count && sent - acknowledged < maxPending; sent++) {
      connection.publish("S", body, { reply });
    }
  };
  connection.subscribe(reply, {
    max: count,
    callback: (error, message) => {
      if (error !== null || !message.string().startsWith('{"stream"')) {
        reject(error ?? new Error(`a publish failed: ${message.string()}`));
      } else if (++acknowledged === count) {
        resolve();
      }
      fill();
    },
  });
  fill();
  const timer = setTimeout(() => reject(new Error("acknowledgements are missing")), timeoutMillis);
  return promise.finally(() => clearTimeout(timer));
}

async function bytesPerSecond(messages: number, work: () => Promise<unknown>): Promise<string> {
  const began = performance.now();
  await work();
  return amount((messages * messageBytes * 1000) / (performance.now() - began));
}

async function measure(roundTripMillis: number): Promise<readonly string[]> {
  using relays = new DisposableStack();
  await using servers = new ServerCluster({ command: commandInArguments() });
  if (roundTripMillis > 0) {
    servers.routeThrough(
      servers.routePorts.map((port) => relays.use(new Relay(port, roundTripMillis / 2))),
    );
  }
  await servers.startAll();
  await servers.untilHealthy();
  const first = await connect({ servers: servers.urls });
  const { streams } = await until(() => jetstreamManager(first));
  await until(() => streams.add({ name: "S", num_replicas: serverNames.length }));
  const name = await until(async () => (await streams.info("S")).cluster?.leader || null);
  await first.close();
  const leader = serverNames.indexOf(name);
  const follower = (leader + 1) % serverNames.length;
  const untilHeld = (count: number): Promise<unknown> =>
    until(async () => {
      await Bun.sleep(50);
      const stats = await servers.servers[follower]?.page("/jsz");
      return Number(stats?.["messages"]) >= warmUpMessages + count || null;
    });
  const connection = await connect({ servers: servers.urls.slice(leader, leader + 1) });
  await publish(connection, warmUpMessages);
  const publishing = await bytesPerSecond(publishedMessages, () =>
    publish(connection, publishedMessages),
  );
  await untilHeld(publishedMessages);
  await servers.stop(follower, "SIGTERM");
  await publish(connection, missedMessages);
  await connection.close();
  const catchUp = await bytesPerSecond(missedMessages, () =>
    servers.start(follower).then(() => untilHeld(publishedMessages + missedMessages)),
  );
  return [`${roundTripMillis} ms`, publishing, catchUp];
}

const head = ["round trip", "publishes, bytes/s", "restart and catch-up, bytes/s"];
process.stdout.write(`${table(head, [await measure(0), await measure(80), await measure(150)])}\n`);
