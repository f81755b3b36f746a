// Measures how long publishers to an R3 stream receive no acknowledgement during a leader change. Run `bun bench/failover.ts
// PATH` with a server's command. An official client publishes every 10 ms, and retries a rejected message after 10 ms.

import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { pauseMillis, serverNames, ThreeServers, until } from "./three-servers.ts";

const kills = 3;

class Publisher {
  #lastMillis = performance.now();
  #longest = 0;
  #isOver = false;

  async publish(to: NatsConnection): Promise<void> {
    const client = jetstream(to, { timeout: 1000 });
    const all: Promise<void>[] = [];
    for (let id = 1; !this.#isOver; id++) {
      const options = { msgID: `${id}`, retries: 0 };
      all.push(until(() => client.publish("s", "", options)).then(() => this.#acknowledged()));
      await Bun.sleep(pauseMillis);
    }
    await Promise.all(all);
  }

  #acknowledged(): void {
    const now = performance.now();
    this.#longest = Math.max(this.#longest, now - this.#lastMillis);
    this.#lastMillis = now;
  }

  end(): void {
    this.#isOver = true;
  }

  /** Measures the longest time without an acknowledgement while `happen` runs. */
  async during(what: string, happen: () => Promise<void>): Promise<void> {
    await Bun.sleep(1500);
    this.#longest = 0;
    await happen();
    await Bun.sleep(1500);
    process.stdout.write(
      `${what}: ${Math.max(this.#longest, performance.now() - this.#lastMillis).toFixed(0)} ms\n`,
    );
  }
}

await using servers = new ThreeServers(process.argv.slice(2));
servers.startAll();
await servers.areHealthy();
const { urls } = servers;
const connection = await connect({
  servers: urls,
  maxReconnectAttempts: -1,
  reconnectTimeWait: 20,
});
const manager = await until(() => jetstreamManager(connection));
await until(() =>
  manager.streams.add({ name: "S", subjects: ["s"], num_replicas: serverNames.length }),
);
const publisher = new Publisher();
const published = publisher.publish(connection);
const stepDown = async (): Promise<void> => {
  await until(() => connection.request("$JS.API.STREAM.LEADER.STEPDOWN.S"));
};
/** Returns the index of the stream leader, ensuring that it is not the server that the client is connected to. */
async function leaderElsewhere(): Promise<number> {
  const { cluster } = await until(() => manager.streams.info("S"));
  const at = serverNames.indexOf(cluster?.leader ?? "");
  if (at >= 0 && urls[at] !== connection.getServer()) {
    return at;
  }
  await stepDown();
  await Bun.sleep(500);
  return leaderElsewhere();
}
await publisher.during("nothing", () => Promise.resolve());
await publisher.during("step-down", stepDown);
for (let kill = 0; kill < kills; kill++) {
  const leader = await leaderElsewhere();
  await publisher.during("leader killed", async () => {
    await servers.end(leader, "SIGKILL");
    await Bun.sleep(8000);
  });
  servers.start(leader);
  await servers.areHealthy();
}
await publisher.during("restart of one server after the other", async () => {
  for (const at of serverNames.keys()) {
    await servers.end(at, "SIGTERM");
    servers.start(at);
    await servers.areHealthy();
  }
});
publisher.end();
await published;
await connection.close();
